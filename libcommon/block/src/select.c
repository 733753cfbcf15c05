/* Selects series of a block, and lists names and values of labels. */
#include "read_private.h"

#include "tide/base/log.h"
#include "tide/base/mem.h"

#define FINGERPRINTS_AT_ONCE 64u

static struct tide__block_set *set_of(struct tide_series_set *set)
{
    return (struct tide__block_set *)set; /* base is its first member. */
}

static enum tide_err set_labels(struct tide_series_set *set, size_t i, struct tide_arena *arena,
                                struct tide_labels *out)
{
    return tide_index_labels(set_of(set)->block->index, set_of(set)->refs.refs[i], arena, out);
}

static struct tide_slice set_label(struct tide_series_set *set, size_t i, struct tide_slice name)
{
    return tide_index_label(set_of(set)->block->index, set_of(set)->refs.refs[i], name);
}

/* Returns whether an error is due to the block, not to the query. */
static bool is_of_block(enum tide_err err)
{
    return err != TIDE_OK && err != TIDE_ERR_NO_MEMORY && err != TIDE_ERR_LIMIT &&
           err != TIDE_ERR_TIMEOUT && err != TIDE_ERR_CANCELED;
}

/* Reports why the block cannot be read. Returns TIDE_OK if the query continues without it. */
static enum tide_err fail(struct tide__block_set *s, enum tide_err err, const char *why,
                          struct tide_diag *out)
{
    const struct tide_block_info *info = &s->block->info;
    const char *name = s->block->file.name == NULL ? "?" : s->block->file.name;
    struct tide_diag diag = {""};

    if (why[0] == '\0')
        why = tide_err_text(err);
    tide_diag_set(&diag, "block %s of tenant %s, shard %u: %s", name, info->tenant,
                  (unsigned)info->shard, why);
    if (!atomic_exchange_explicit(&s->failed, true, memory_order_relaxed))
        tide_log(TIDE_LOG_ERROR, "block", "cannot read samples from a block",
                 "tenant=%s shard=%u name=%s error=%s", info->tenant, (unsigned)info->shard, name,
                 why);
    if (s->limits == NULL || s->limits->missing == NULL) {
        tide_diag_set(out, "%s", diag.text);
        return err;
    }
    s->limits->missing(s->limits->missing_context, info->shard, err, diag.text);
    return TIDE_OK;
}

static enum tide_err set_read(struct tide_series_set *set, size_t first, size_t count,
                              int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    struct tide__block_set *s = set_of(set);
    struct tide_diag diag;
    enum tide_err err;

    tide_arena_reuse(batch->arena);
    batch->series = tide_arena_new_array(batch->arena, count, sizeof(*batch->series));
    batch->count = count;
    if (batch->series == NULL)
        return TIDE_ERR_NO_MEMORY;
    /* Already reported as missing, so do not ask the store again. */
    if (atomic_load_explicit(&s->failed, memory_order_relaxed) && s->limits != NULL &&
        s->limits->missing != NULL)
        return tide_query_check(s->limits);
    diag.text[0] = '\0';
    err = tide__block_read(s, first, count, mint_ms, maxt_ms, batch, &diag);
    /* The block was removed in the meantime, so the catalog has a replacement. */
    if (err == TIDE_ERR_NOT_FOUND)
        err = TIDE_ERR_UNAVAILABLE;
    if (!is_of_block(err))
        return err;
    memset(batch->series, 0, count * sizeof(*batch->series));
    return fail(s, err, diag.text, batch->diag);
}

static enum tide_err set_count(struct tide_series_set *set, size_t first, size_t count,
                               int64_t mint_ms, int64_t maxt_ms, struct tide_read_size *size,
                               struct tide_diag *diag)
{
    struct tide__block_set *s = set_of(set);
    struct tide_diag why = {""};
    enum tide_err err = tide__block_count(s, first, count, mint_ms, maxt_ms, size, &why);

    if (err == TIDE_ERR_NOT_FOUND) /* As in set_read(). */
        err = TIDE_ERR_UNAVAILABLE;
    return is_of_block(err) ? fail(s, err, why.text, diag) : err;
}

static void set_prefetch(struct tide_series_set *set, size_t first, size_t count, int64_t mint_ms,
                         int64_t maxt_ms)
{
    /* The read that follows reports errors. */
    (void)!tide__block_prefetch(set_of(set), first, count, mint_ms, maxt_ms, NULL);
}

void tide__set_numbers(const struct tide__block_set *set, size_t first, size_t count, uint32_t *out)
{
    memcpy(out, set->refs.refs + first, count * sizeof(*out));
}

static void set_free(struct tide_series_set *set)
{
    struct tide__block_set *s = set_of(set);

    if (s == NULL)
        return;
    tide_index_refs_deinit(&s->refs, s->limits);
    tide__set_end(s);
    tide_mem_free(s);
}

static uint32_t set_order_key(const struct tide_series_set *set, size_t i)
{
    const struct tide__block_set *s = (const struct tide__block_set *)set;

    return tide_index_order_key(s->block->index, s->refs.refs[i]);
}

/* Returns whether the block stores fingerprints with this seed. It stores those of the first seed
 * requested. */
static bool keeps_fingerprints(struct tide_block *block, uint64_t seed)
{
    uint64_t first = 0; /* Seed plus 1; 0 if there is none yet. */

    return seed != UINT64_MAX &&
           (atomic_compare_exchange_strong_explicit(&block->fingerprint_seed, &first, seed + 1,
                                                    memory_order_relaxed, memory_order_relaxed) ||
            first == seed + 1);
}

/* Gets fingerprints, and stores them, because every query over several blocks needs them. Relaxed:
 * a thread that does not see them computes the same ones. */
static void set_fingerprints(const struct tide_series_set *set, size_t first, size_t count,
                             uint64_t seed, uint64_t *out)
{
    const struct tide__block_set *s = (const struct tide__block_set *)set;
    _Atomic uint64_t *kept = s->block->fingerprints;
    const uint32_t *refs = s->refs.refs + first;

    if (!keeps_fingerprints(s->block, seed)) {
        tide_index_fingerprints(s->block->index, refs, count, seed, out);
        return;
    }
    for (size_t from = 0, end; from < count; from = end) {
        bool complete = true;

        end = count - from < FINGERPRINTS_AT_ONCE ? count : from + FINGERPRINTS_AT_ONCE;
        for (size_t i = from; i < end; i++) {
            out[i] = atomic_load_explicit(&kept[refs[i]], memory_order_relaxed);
            complete = complete && out[i] != 0;
        }
        if (complete)
            continue;
        tide_index_fingerprints(s->block->index, refs + from, end - from, seed, out + from);
        for (size_t i = from; i < end; i++)
            atomic_store_explicit(&kept[refs[i]], out[i], memory_order_relaxed);
    }
}

static enum tide_err set_hashes(struct tide_series_set *set, size_t first, size_t count,
                                uint64_t seed, uint32_t *keys, uint64_t *fingerprints)
{
    for (size_t i = 0; keys != NULL && i < count; i++)
        keys[i] = set_order_key(set, first + i);
    if (fingerprints != NULL)
        set_fingerprints(set, first, count, seed, fingerprints);
    return TIDE_OK;
}

static const struct tide_series_set_ops set_ops = {
    .labels = set_labels,
    .label = set_label,
    .read = set_read,
    .free = set_free,
    .order_key = set_order_key,
    .hashes = set_hashes,
    .count = set_count,
    .prefetch = set_prefetch,
};

/* Removes the series that a tombstone matches. */
static enum tide_err refs_without(struct tide__block_set *set,
                                  const struct tide_tombstone *tombstone)
{
    struct tide_index_refs hidden = {.count = 0};
    size_t kept = 0, at = 0;
    enum tide_err err = tide_index_select(set->block->index, tombstone->matchers,
                                          tombstone->matcher_count, set->limits, NULL, &hidden);

    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < set->refs.count; i++) { /* Both arrays are sorted. */
        while (at < hidden.count && hidden.refs[at] < set->refs.refs[i])
            at++;
        if (at == hidden.count || hidden.refs[at] != set->refs.refs[i])
            set->refs.refs[kept++] = set->refs.refs[i];
    }
    set->refs.count = kept;
    tide_index_refs_deinit(&hidden, set->limits);
    return TIDE_OK;
}

enum tide_err tide_block_select_without(struct tide_block *block, const struct tide_select *select,
                                        const struct tide_tombstone *const *tombstones,
                                        size_t tombstone_count, struct tide_query_limits *limits,
                                        struct tide_series_set **out)
{
    struct tide__block_set *set = tide_mem_new(sizeof(*set));
    enum tide_err err = TIDE_OK;

    if (set == NULL)
        return TIDE_ERR_NO_MEMORY;
    set->base.ops = &set_ops;
    tide__set_begin(set, block, limits);
    if (select->mint_ms <= block->info.max_ms && select->maxt_ms >= block->info.min_ms)
        err = tide_index_select(block->index, select->matchers, select->matcher_count, limits, NULL,
                                &set->refs);
    for (size_t i = 0; err == TIDE_OK && set->refs.count > 0 && i < tombstone_count; i++)
        err = refs_without(set, tombstones[i]);
    if (err == TIDE_OK)
        err = tide_index_sort(block->index, set->refs.refs, set->refs.count, limits);
    if (err != TIDE_OK) {
        set_free(&set->base);
        return err;
    }
    if (select->limit > 0 && set->refs.count > select->limit)
        set->refs.count = select->limit;
    set->base.count = set->refs.count;
    *out = &set->base;
    return TIDE_OK;
}

enum tide_err tide_block_select(struct tide_block *block, const struct tide_select *select,
                                struct tide_query_limits *limits, struct tide_series_set **out)
{
    return tide_block_select_without(block, select, NULL, 0, limits, out);
}

enum tide_err tide_block_list(struct tide_block *block, const struct tide_select *select,
                              struct tide_slice name, struct tide_query_limits *limits,
                              tide_string_sink sink, void *sink_context)
{
    return tide_index_list(block->index, name, select->matchers, select->matcher_count, limits,
                           NULL, sink, sink_context);
}
