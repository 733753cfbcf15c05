/* Computes a hash of a head that depends on its contents and not on its chunks, which differ
 * between replicas. Each block of bytes is hashed together with the hash of those before it. */
#include "ingest_private.h"

#define BLOCK_BYTES 65536u
#define BATCH_SERIES 64u

struct digest {
    struct tide_buf block;
    struct tide_hash128 hash;
};

static enum tide_err block_end(struct digest *digest)
{
    enum tide_err err = tide_buf_ok(&digest->block);

    if (err != TIDE_OK)
        return err;
    digest->hash = tide_hash128(tide_buf_view(&digest->block), 0);
    digest->block.len = 0;
    tide_buf_u64(&digest->block, digest->hash.hi);
    tide_buf_u64(&digest->block, digest->hash.lo);
    return TIDE_OK;
}

static enum tide_err block_check(struct digest *digest)
{
    return digest->block.len >= BLOCK_BYTES ? block_end(digest) : tide_buf_ok(&digest->block);
}

static void add_labels(struct digest *digest, struct tide_labels labels)
{
    tide_buf_uvarint(&digest->block, labels.count);
    for (size_t i = 0; i < labels.count; i++) {
        tide_buf_bytes(&digest->block, labels.pairs[i].name);
        tide_buf_bytes(&digest->block, labels.pairs[i].value);
    }
}

/* Adds the reference of each series, because later items of the Raft log use it. */
static enum tide_err add_references(struct digest *digest, struct tide_head *head)
{
    const uint32_t count = tide_head_ref_count(head);
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    tide_buf_u32(&digest->block, count);
    for (uint32_t ref = 0; err == TIDE_OK && tide_head_next(head, &ref); ref++) {
        struct tide_labels labels;

        tide_arena_reset(arena);
        err = tide_head_labels(head, ref, arena, &labels);
        if (err != TIDE_OK)
            break;
        tide_buf_u32(&digest->block, ref);
        add_labels(digest, labels);
        err = block_check(digest);
    }
    tide_arena_free(arena);
    return err;
}

static enum tide_err add_samples(struct digest *digest, const struct tide_series_samples *samples)
{
    enum tide_err err = TIDE_OK;

    tide_buf_uvarint(&digest->block, samples->count);
    for (size_t i = 0; err == TIDE_OK && i < samples->count; i++) {
        const struct tide_histogram *h =
            samples->histograms == NULL ? NULL : samples->histograms[i];

        tide_buf_u64(&digest->block, (uint64_t)samples->times_ms[i]);
        tide_buf_u64(&digest->block,
                     samples->starts_ms == NULL ? 0 : (uint64_t)samples->starts_ms[i]);
        tide_buf_byte(&digest->block, h != NULL);
        if (h != NULL)
            tide_histogram_encode(h, &digest->block);
        else
            tide_buf_u64(&digest->block, tide_value_bits(samples->values[i]));
        err = block_check(digest);
    }
    return err;
}

/* Adds the labels and samples of all series, in the order of their identities. */
static enum tide_err add_series(struct digest *digest, struct tide_series_set *set)
{
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = batch.arena == NULL || arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    tide_buf_uvarint(&digest->block, set->count);
    for (size_t first = 0, count; err == TIDE_OK && first < set->count; first += count) {
        count = set->count - first < BATCH_SERIES ? set->count - first : BATCH_SERIES;
        tide_arena_reset(arena);
        err = set->ops->read(set, first, count, INT64_MIN, INT64_MAX, &batch);
        for (size_t i = 0; err == TIDE_OK && i < count; i++) {
            struct tide_labels labels;

            err = set->ops->labels(set, first + i, arena, &labels);
            if (err == TIDE_OK) {
                add_labels(digest, labels);
                err = add_samples(digest, &batch.series[i]);
            }
        }
    }
    tide_arena_free(batch.arena);
    tide_arena_free(arena);
    return err;
}

static enum tide_err add_head(struct digest *digest, struct tide_slice tenant,
                              struct tide_head *head)
{
    const struct tide_select all = {.tenant = tenant, .mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
    struct tide_query_limits limits = {.deadline_mono_ms = 0};
    struct tide_series_set *set;
    enum tide_err err = add_references(digest, head);

    if (err == TIDE_OK)
        err = tide_head_select(head, &all, &limits, &set);
    if (err == TIDE_OK) {
        err = add_series(digest, set);
        set->ops->free(set);
    }
    return err;
}

static enum tide_err add_tenant(struct digest *digest, struct tenant *tenant)
{
    enum tide_err err;

    tide_exemplars_write(atomic_load(&tenant->exemplars), &digest->block);
    tide_metadata_table_write(atomic_load(&tenant->metadata), &digest->block);
    for (size_t i = 0; i < TENANT_TABLES; i++)
        tide__series_table_write(&tenant->tables[i], &digest->block);
    tide__evicted_write(tenant, &digest->block);
    tide_buf_byte(&digest->block, tenant->deferred != NULL);
    err = block_end(digest);
    if (err == TIDE_OK)
        err = add_head(digest, tenant->name, tenant->head);
    if (err == TIDE_OK && tenant->deferred != NULL)
        err = add_head(digest, tenant->name, tenant->deferred->head);
    return err;
}

enum tide_err tide__tenant_digest(void *head, struct tide_hash128 *out)
{
    struct digest digest = {.hash = {0, 0}};
    enum tide_err err = add_tenant(&digest, head);

    if (err == TIDE_OK)
        err = block_end(&digest);
    tide_buf_deinit(&digest.block);
    *out = digest.hash;
    return err;
}
