#include "stored_samples_private.h"

#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/search.h"
#include "tide/signal/consistency.h"

/* The sender then gets a response that makes it retry. */
#define TIMEOUT_MS 10000
/* A compaction can replace a block, and a flush can end, between the listing and the read. */
#define ATTEMPTS 3

TIDE_COUNTER(
    looked_up, "tide_ingester_block_lookups_total", "",
    "Series that were looked up in blocks, because a write had samples for a flushed time.");

static int compare_series(struct tide_wanted_series a, struct tide_wanted_series b)
{
    const int order = tide_slice_cmp(a.metric, b.metric);

    return order != 0 ? order : (a.key > b.key) - (a.key < b.key);
}

static int compare_lookups(const void *a, const void *b)
{
    return compare_series(((const struct tide__lookup *)a)->series,
                          ((const struct tide__lookup *)b)->series);
}

/* Reads series i of a set for each lookup that wants it. */
static enum tide_err read_series(const struct tide__lookups *lookups, struct tide_series_set *set,
                                 size_t i, struct tide_batch *batch)
{
    struct tide_wanted_series series;
    struct tide_hash128 identity;
    struct tide_labels labels;
    size_t low = 0, high = lookups->count;
    enum tide_err err = set->ops->labels(set, i, lookups->arena, &labels);

    if (err != TIDE_OK)
        return err;
    identity = tide_labels_identity(lookups->tenant, labels, lookups->identity_seed);
    series = (struct tide_wanted_series){tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_METRIC)),
                                         tide_identity_key(identity), labels};
    TIDE_SEARCH(low, high, mid, compare_series(lookups->list[mid].series, series) < 0);
    for (; err == TIDE_OK && low < lookups->count && lookups->list[low].series.key == series.key;
         low++) {
        const struct tide__lookup *lookup = &lookups->list[low];

        if (!tide_hash128_eq(lookup->identity, identity))
            continue;
        err = set->ops->read(set, i, 1, lookup->min_ms, lookup->max_ms, batch);
        if (err == TIDE_OK && batch->series[0].count > 0)
            err = lookups->found(lookup->context, &batch->series[0]);
    }
    return err;
}

static enum tide_err attempt(const struct tide__lookups *lookups, const struct tide_select *select,
                             struct tide_query_limits *limits)
{
    const struct tide_source source = tide_storage_source(lookups->blocks);
    struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = true};
    struct tide_series_set *set = NULL;
    enum tide_err err = batch.arena == NULL
                            ? TIDE_ERR_NO_MEMORY
                            : source.select(source.context, select, limits, &set, NULL);

    for (size_t i = 0; err == TIDE_OK && i < set->count; i++)
        err = read_series(lookups, set, i, &batch);
    tide_batch_end(&batch);
    if (set != NULL)
        set->ops->free(set);
    tide_arena_free(batch.arena);
    return err;
}

static bool give_up_waiting(void *)
{
    return false;
}

static void ignore_block(void *, uint32_t, enum tide_err, const char *)
{
}

static enum tide_err select_and_read(const struct tide__lookups *lookups,
                                     const struct tide_select *select)
{
    /* A leader has all that it has acknowledged, and a former one cannot log the result. */
    const struct tide_read_consistency any = {.consistency = TIDE_CONSISTENCY_ANY};
    struct tide_query_limits limits = {.deadline_mono_ms = tide_clock_mono_ms() + TIMEOUT_MS,
                                       .stalled = give_up_waiting,
                                       .read_consistency = &any};
    enum tide_err err = attempt(lookups, select, &limits);

    for (int i = 1; i < ATTEMPTS && err == TIDE_ERR_UNAVAILABLE; i++)
        err = attempt(lookups, select, &limits);
    if (err == TIDE_ERR_CORRUPT || (err != TIDE_OK && limits.block_missed_ms != 0)) {
        limits.missing = ignore_block;
        err = attempt(lookups, select, &limits);
    }
    return err == TIDE_OK || err == TIDE_ERR_NO_MEMORY || err == TIDE_ERR_NOT_LEADER
               ? err
               : TIDE_ERR_UNAVAILABLE;
}

enum tide_err tide__look_up(const struct tide__lookups *lookups)
{
    struct tide_wanted_series *wanted =
        tide_arena_new_array(lookups->arena, lookups->count, sizeof(*wanted));
    struct tide_select select = {.tenant = lookups->tenant,
                                 .mint_ms = INT64_MAX,
                                 .maxt_ms = INT64_MIN,
                                 .any_order = true,
                                 .shards = &lookups->shard,
                                 .shard_count = 1,
                                 .wanted = wanted,
                                 .wanted_count = lookups->count,
                                 .downsample.is_exact = true};

    if (wanted == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_sort(lookups->list, lookups->count, sizeof(*lookups->list), compare_lookups);
    for (size_t i = 0; i < lookups->count; i++) {
        wanted[i] = lookups->list[i].series;
        select.mint_ms = tide_min_i64(select.mint_ms, lookups->list[i].min_ms);
        select.maxt_ms = tide_max_i64(select.maxt_ms, lookups->list[i].max_ms);
    }
    tide_metric_add(&looked_up, (int64_t)lookups->count);
    return select_and_read(lookups, &select);
}
