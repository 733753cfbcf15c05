/* The table of the metrics signal, and those of its operations that are short. */
#include "ingest_private.h"
#include "legacy/flush_at_once_private.h"

#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/compact/block_ops.h"
#include "tide/model/push_compression.h"
#include "tide/readrpc/readrpc.h"

/* The pages that late samples are compared with. */
#define BLOCK_CACHE_BYTES (UINT64_C(32) << 20)

/* ---- The state for an ingester ---- */

/* The file leaves twice the usual reserve free, so that it stops growing before writes are
 * rejected. */
static enum tide_err open_chunk_file(const struct tide_ingester_options *options,
                                     struct tide_chunk_file **out)
{
    const uint64_t reserve = options->disk_free_bytes_min;

    if (tide_chunk_file_saves_memory(options->data_dir))
        return tide_chunk_file_open(options->data_dir,
                                    reserve < UINT64_MAX / 2 ? 2 * reserve : UINT64_MAX, out);
    tide_log(TIDE_LOG_INFO, "ingester", "memory mapping of head chunks is disabled", "reason=%s",
             "the data directory is in memory, or the address space has a limit");
    return TIDE_OK;
}

static enum tide_err open_blocks(struct ingest *ingest, struct tide_objects *objects)
{
    const struct tide_storage_options options = {.recent = &ingest->source,
                                                 .objects = objects,
                                                 .identity_seed = ingest->identity_seed,
                                                 .cache_bytes_max = BLOCK_CACHE_BYTES};

    return objects == NULL ? TIDE_OK : tide_storage_new(&options, &ingest->blocks);
}

static void ingest_close(void *context)
{
    struct ingest *ingest = context;

    tide_storage_free(ingest->blocks);
    tide_chunk_file_close(ingest->chunk_file);
    tide__ha_counters_deinit(&ingest->ha_counters);
    tide_mem_free(ingest);
}

static enum tide_err ingest_open(struct tide_ingester *ingester,
                                 const struct tide_ingester_options *options, void **context)
{
    struct ingest *ingest = tide_mem_new(sizeof(*ingest));
    enum tide_err err =
        ingest == NULL ? TIDE_ERR_NO_MEMORY : open_chunk_file(options, &ingest->chunk_file);

    if (err != TIDE_OK) {
        tide_mem_free(ingest);
        return err;
    }
    ingest->ingester = ingester;
    ingest->identity_seed = tide_ingester_identity_seed(ingester);
    ingest->exemplars_max = options->exemplars_max;
    ingest->source = tide__source(ingest);
    tide__ha_counters_init(&ingest->ha_counters);
    err = open_blocks(ingest, options->objects);
    if (err == TIDE_OK)
        *context = ingest;
    else
        ingest_close(ingest);
    return err;
}

/* ---- Heads ---- */

static void usage(void *head, struct tide_head_usage *out)
{
    const struct tenant *tenant = head;

    *out = (struct tide_head_usage){.items = tide_head_sample_count(tenant->head),
                                    .series = tide_head_series_count(tenant->head),
                                    .refs = tide_head_ref_count(tenant->head),
                                    .bytes = tide_head_bytes(tenant->head),
                                    .mapped_bytes = tide_head_mapped_bytes(tenant->head)};
}

static void set_ref_base(void *head, uint32_t ref_base)
{
    ((struct tenant *)head)->ref_base = ref_base;
}

static bool is_empty(void *head, bool keeps_metadata, bool keeps_exemplars)
{
    struct tenant *tenant = head;

    return tenant->deferred == NULL && tenant->vacuum == NULL && tenant->evicted.count == 0 &&
           tide_head_series_count(tenant->head) == 0 &&
           (!keeps_exemplars || tide_exemplars_count(atomic_load(&tenant->exemplars)) == 0) &&
           (!keeps_metadata || tide_metadata_table_count(atomic_load(&tenant->metadata)) == 0);
}

static bool count_before(void *head, int64_t before_ms, bool exact, uint64_t *items)
{
    const struct tenant *tenant = head;
    const bool has = tide_head_has_before(tenant->head, before_ms, items);

    if (!exact)
        return has;
    /* The head's estimate depends on its chunks. Count all samples of series that begin earlier. */
    *items = 0;
    for (uint32_t ref = 0; has && tide_head_next(tenant->head, &ref); ref++) {
        struct tide_head_extent extent;

        tide_head_extent(tenant->head, ref, &extent);
        *items += extent.samples > 0 && extent.first_ms < before_ms ? extent.samples : 0;
    }
    return *items > 0;
}

static uint32_t count_series(void *head, struct tide_label label)
{
    return tide__limited_series(head, label);
}

struct label_visitor {
    void (*visit)(void *context, struct tide_label label);
    void *context;
};

static bool visit_pair(void *context, const union tide_source_response *response)
{
    const struct label_visitor *visitor = context;

    visitor->visit(visitor->context, response->pair.pair);
    return true;
}

static enum tide_err each_metric(void *head, void (*visit)(void *context, struct tide_label label),
                                 void *context)
{
    const struct tenant *tenant = head;
    struct label_visitor visitor = {visit, context};

    return tide_head_count_pairs(tenant->head, TIDE_SLICE(TIDE_LABEL_METRIC),
                                 (struct tide_response_sink){&visitor, visit_pair});
}

static void invalidate(void *head, int64_t min_ms, int64_t max_ms)
{
    tide_head_mark_changed(((struct tenant *)head)->head, min_ms, max_ms);
}

static enum tide_err truncate_before(void *head, int64_t before_ms)
{
    struct tenant *tenant = head;
    enum tide_err err;

    if (tide__is_truncating(tenant)) /* Retention asks again in ten minutes. */
        return TIDE_OK;
    err = tide__tenant_truncate(tenant, before_ms);
    if (err == TIDE_OK)
        err = tide_head_repack(tenant->head);
    if (err == TIDE_OK)
        err = tide_exemplars_delete(atomic_load(&tenant->exemplars), NULL, 0, INT64_MIN,
                                    before_ms - 1);
    return err;
}

/* The copy has the labels that stay, and their postings, which take about half as much. */
static uint64_t repack_bytes(void *head)
{
    const struct tenant *tenant = head;

    return tide_head_series_bytes(tenant->head).labels * 3 / 2;
}

static bool needs_repack(void *head)
{
    return tide_head_needs_compaction(((struct tenant *)head)->head);
}

static enum tide_err repack(void *head, const struct tide_applier_call *applier)
{
    return tide_head_compact_index(((struct tenant *)head)->head, applier);
}

/* ---- The head as the dictionary of pushes ---- */

static void dictionary_find(void *head, const struct tide_push_series *series, size_t count,
                            uint32_t *refs)
{
    tide_head_find_all(head, series, count, refs);
}

static size_t dictionary_find_key(void *head, uint32_t key, uint32_t *refs, size_t refs_max)
{
    return tide_head_find_key(head, key, refs, refs_max);
}

static uint32_t dictionary_find_pair(void *head, struct tide_label pair)
{
    return tide_head_find_pair(head, pair);
}

static bool dictionary_key(void *head, uint32_t ref, uint32_t *out)
{
    return tide_head_series_key(head, ref, out);
}

static enum tide_err dictionary_labels(void *head, uint32_t ref, struct tide_arena *arena,
                                       struct tide_labels *out)
{
    return tide_head_labels(head, ref, arena, out);
}

static struct tide_series_dictionary dictionary_of(const struct tenant *tenant)
{
    if (tenant == NULL)
        return (struct tide_series_dictionary){0};
    return (struct tide_series_dictionary){.context = tenant->head,
                                           .find = dictionary_find,
                                           .find_key = dictionary_find_key,
                                           .find_pair = dictionary_find_pair,
                                           .key = dictionary_key,
                                           .labels = dictionary_labels};
}

static enum tide_err expand(void *context, void *head, struct tide_slice abbreviated,
                            struct tide_buf *out)
{
    const struct ingest *ingest = context;
    const struct tide_series_dictionary dictionary = dictionary_of(head);

    return tide_push_expand(abbreviated, &dictionary, ingest->identity_seed, out);
}

static enum tide_err compress(void *head, struct tide_slice push, struct tide_buf *out)
{
    const struct tide_series_dictionary dictionary = dictionary_of(head);

    return tide_push_compress(push, &dictionary, out);
}

/* Returns whether applying a push may need the labels or the identities of series that the head
 * has: for an exemption from the limits, or for a saved state. tenant may be NULL. */
static bool needs_known_labels(const struct tenant *tenant, uint8_t kind)
{
    return kind == TIDE_PUSH_GENERATED || kind == TIDE_PUSH_SERIES_STATES ||
           (tenant != NULL && (tenant->exempt.series > 0 || tenant->evicted.count > 0));
}

static enum tide_err decompress(void *context, void *head, struct tide_slice compressed,
                                struct tide_buf *out)
{
    const struct ingest *ingest = context;
    const struct tide_series_dictionary dictionary = dictionary_of(head);
    const enum tide_known_series known = needs_known_labels(head, compressed.ptr[0])
                                             ? TIDE_KNOWN_SERIES_RESTORED
                                             : TIDE_KNOWN_SERIES_RESOLVED;

    return tide_push_decompress(compressed, &dictionary, ingest->identity_seed, known, out);
}

static enum tide_err flush_commit(void *head, const struct tide_flush_commit *commit)
{
    return commit->vacuums ? tide__flush_commit(head, commit)
                           : tide__flush_commit_at_once(head, commit);
}

static const struct tide_lifecycle_ops lifecycle_ops = {
    .open = ingest_open,
    .close = ingest_close,
    .collect = tide__ingest_collect,
    .applier_new = tide__applier_new,
    .applier_free = tide__applier_free,
};

static const struct tide_push_ops push_ops = {
    .push_kind_last = tide_push_kind_last,
    .peek = tide_push_peek,
    .check = tide__push_check,
    .set_clock = tide_push_now_set,
    .decode = tide__decode,
    .apply = tide__apply,
};

static const struct tide_head_ops head_ops = {
    .head_new = tide__tenant_new,
    .head_free = tide__tenant_free,
    .usage = usage,
    .is_empty = is_empty,
    .count_before = count_before,
    .invalidate = invalidate,
    .digest = tide__tenant_digest,
    .split = tide__tenant_split,
};

static const struct tide_deletion_ops deletion_ops = {
    .truncate = truncate_before,
    .delete_step = tide__delete_step,
    .delete_plan = tide__delete_plan,
    .has_items = tide__delete_has_items,
};

static const struct tide_checkpoint_ops checkpoint_ops = {
    .freeze = tide__freeze,
    .frozen_free = tide__frozen_free,
    .checkpoint_write = tide__frozen_write,
    .checkpoint_read = tide__tenant_restore,
};

static const struct tide_flush_ops flush_ops = {
    .flush = tide__flush,
    .flush_commit = flush_commit,
    .unseal = tide__unseal,
};

static const struct tide_reference_ops reference_ops = {
    .expand = expand,
    .compress = compress,
    .decompress = decompress,
    .set_ref_base = set_ref_base,
};

static const struct tide_series_ops series_ops = {
    .count_series = count_series,
    .each_limited_label = each_metric,
};

static const struct tide_owner_ops owner_ops = {
    .assign_owners = tide__assign_owners,
    .owner_growth = tide__owner_growth,
};

static const struct tide_expiry_ops expiry_ops = {
    .expire = tide__expire,
};

static const struct tide_backfill_ops backfill_ops = {
    .count_full = tide__count_full,
    .ended_before = tide__ended_before,
};

static const struct tide_vacuum_ops vacuum_ops = {
    .is_vacuuming = tide__is_vacuuming,
    .vacuum = tide__vacuum_step,
    .defer_open = tide__defer_open,
    .awaited_ms = tide__awaited_ms,
};

static const struct tide_split_copy_ops split_copy_ops = {
    .copy_new = tide__copy_new,
    .copy_update = tide__copy_update,
    .copy_take = tide__copy_take,
    .copy_free = tide__copy_free,
    .frozen_restrict = tide__frozen_restrict,
};

static const struct tide_repack_ops repack_ops = {
    .needs_repack = needs_repack,
    .repack_bytes = repack_bytes,
    .repack = repack,
};

const struct tide_signal tide_metrics_signal = {
    .id = TIDE_SIGNAL_METRICS,
    .name = "metrics",
    .partition_ms = TIDE_HEAD_PARTITION_MS,
    .lifecycle = &lifecycle_ops,
    .pushes = &push_ops,
    .heads = &head_ops,
    .deletions = &deletion_ops,
    .checkpoints = &checkpoint_ops,
    .flushes = &flush_ops,
    .blocks = &tide_metrics_block_ops,
    .references = &reference_ops,
    .series = &series_ops,
    .owners = &owner_ops,
    .admission = &tide__admission_ops,
    .expiry = &expiry_ops,
    .comparisons = &tide__comparison_ops,
    .backfills = &backfill_ops,
    .vacuums = &vacuum_ops,
    .split_copies = &split_copy_ops,
    .repacking = &repack_ops,
    .archive = &tide__archive_ops,
    .reads = &tide_metrics_read_ops,
};
