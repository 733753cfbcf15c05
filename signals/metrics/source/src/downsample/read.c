/* Series sets that present one aggregate of a downsampled block as samples. */
#include "downsample_private.h"

#include "tide/base/mem.h"

/* Series that share timestamps are near each other. This many earlier series are searched for an
 * array that was shifted already. */
#define SHIFTED_LOOKED_THROUGH 64u

struct view {
    struct tide_series_set base;
    struct tide_series_set *inner;
    enum tide_downsample_aggregate aggregate;
};

static struct view *view_of(struct tide_series_set *set)
{
    return (struct view *)set; /* base is its first member. */
}

/* ---- Calls that are passed on ---- */

static enum tide_err view_labels(struct tide_series_set *set, size_t i, struct tide_arena *arena,
                                 struct tide_labels *out)
{
    struct tide_series_set *inner = view_of(set)->inner;

    return inner->ops->labels(inner, i, arena, out);
}

static enum tide_err view_label_values(struct tide_series_set *set, size_t first, size_t count,
                                       struct tide_slice name, struct tide_slice *out)
{
    return tide_series_label_values(view_of(set)->inner, first, count, name, out);
}

static void view_free(struct tide_series_set *set)
{
    struct tide_series_set *inner = view_of(set)->inner;

    inner->ops->free(inner);
    tide_mem_free(set);
}

static enum tide_err view_sort(struct tide_series_set *set)
{
    struct tide_series_set *inner = view_of(set)->inner;

    return inner->ops->sort(inner);
}

static enum tide_err view_hashes(struct tide_series_set *set, size_t first, size_t count,
                                 uint64_t seed, uint32_t *keys, uint64_t *fingerprints)
{
    struct tide_series_set *inner = view_of(set)->inner;

    return inner->ops->hashes(inner, first, count, seed, keys, fingerprints);
}

/* ---- Reading ---- */

int64_t tide_downsampled_time(int64_t ts_ms, enum tide_downsample_aggregate aggregate)
{
    const int64_t most_ms = TIDE_DOWNSAMPLE_SHIFT_MS / 2 - 1;

    return (ts_ms < -most_ms  ? -most_ms
            : ts_ms > most_ms ? most_ms
                              : ts_ms) +
           (int64_t)aggregate * TIDE_DOWNSAMPLE_SHIFT_MS;
}

void tide_downsampled_widen_tombstone(const struct tide_block_entry *downsampled,
                                      struct tide_tombstone *t)
{
    const int64_t resolution_ms = tide_level_resolution_ms(downsampled->level);

    t->min_ms = tide_downsample_interval_start(
        t->min_ms > downsampled->min_ms ? t->min_ms : downsampled->min_ms, resolution_ms);
    t->max_ms = tide_downsample_interval_end(
        t->max_ms < downsampled->max_ms ? t->max_ms : downsampled->max_ms, resolution_ms);
}

size_t tide_downsampled_tombstones(const struct tide_block_entry *downsampled,
                                   const struct tide_tombstone *tombstone,
                                   struct tide_tombstone out[TIDE_DOWNSAMPLE_AGGREGATES])
{
    struct tide_tombstone t = *tombstone;

    if (t.step_ms != 0 || t.min_ms > downsampled->max_ms || t.max_ms < downsampled->min_ms)
        return 0;
    tide_downsampled_widen_tombstone(downsampled, &t);
    for (unsigned aggregate = 0; aggregate < TIDE_DOWNSAMPLE_AGGREGATES; aggregate++) {
        out[aggregate] = t;
        out[aggregate].min_ms =
            tide_downsampled_time(t.min_ms, (enum tide_downsample_aggregate)aggregate);
        out[aggregate].max_ms =
            tide_downsampled_time(t.max_ms, (enum tide_downsample_aggregate)aggregate);
    }
    return TIDE_DOWNSAMPLE_AGGREGATES;
}

/* Shifts the timestamps back. Series that share timestamps go on sharing them. */
static enum tide_err times_shift(struct tide_batch *batch, int64_t by_ms)
{
    const int64_t **before = tide_arena_alloc(batch->arena, batch->count * sizeof(int64_t *));

    if (before == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < batch->count; i++) {
        struct tide_series_samples *s = &batch->series[i];
        const size_t from = i < SHIFTED_LOOKED_THROUGH ? 0 : i - SHIFTED_LOOKED_THROUGH;
        size_t same = from;
        int64_t *times_ms;

        before[i] = s->times_ms;
        while (same < i && (before[same] != s->times_ms || batch->series[same].count != s->count))
            same++;
        if (same < i) {
            s->times_ms = batch->series[same].times_ms;
            continue;
        }
        times_ms = tide_arena_alloc(batch->arena, s->count * sizeof(*times_ms));
        if (times_ms == NULL)
            return TIDE_ERR_NO_MEMORY;
        for (size_t k = 0; k < s->count; k++)
            times_ms[k] = s->times_ms[k] - by_ms;
        s->times_ms = times_ms;
    }
    return TIDE_OK;
}

static enum tide_err aggregate_read(struct tide_series_set *set, size_t first, size_t count,
                                    int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    const struct view *view = view_of(set);
    enum tide_err err;

    batch->edges = NULL; /* The aggregate has other timestamps. */
    err = view->inner->ops->read(view->inner, first, count,
                                 tide_downsampled_time(mint_ms, view->aggregate),
                                 tide_downsampled_time(maxt_ms, view->aggregate), batch);

    if (err != TIDE_OK || view->aggregate == 0)
        return err;
    batch->times_kept = false;
    return times_shift(batch, (int64_t)view->aggregate * TIDE_DOWNSAMPLE_SHIFT_MS);
}

static enum tide_err aggregate_count(struct tide_series_set *set, size_t first, size_t count,
                                     int64_t mint_ms, int64_t maxt_ms, struct tide_read_size *size,
                                     struct tide_diag *diag)
{
    const struct view *view = view_of(set);

    return view->inner->ops->count(view->inner, first, count,
                                   tide_downsampled_time(mint_ms, view->aggregate),
                                   tide_downsampled_time(maxt_ms, view->aggregate), size, diag);
}

static void aggregate_prefetch(struct tide_series_set *set, size_t first, size_t count,
                               int64_t mint_ms, int64_t maxt_ms)
{
    const struct view *view = view_of(set);

    view->inner->ops->prefetch(view->inner, first, count,
                               tide_downsampled_time(mint_ms, view->aggregate),
                               tide_downsampled_time(maxt_ms, view->aggregate));
}

/* The sets of blocks have all of these functions. */
static const struct tide_series_set_ops aggregate_ops = {.labels = view_labels,
                                                         .label_values = view_label_values,
                                                         .read = aggregate_read,
                                                         .free = view_free,
                                                         .sort = view_sort,
                                                         .hashes = view_hashes,
                                                         .count = aggregate_count,
                                                         .prefetch = aggregate_prefetch};

enum tide_err tide_downsampled_set(struct tide_series_set *downsampled,
                                   enum tide_downsample_aggregate aggregate,
                                   struct tide_series_set **out)
{
    struct view *view = tide_mem_new(sizeof(*view));

    if (view == NULL) {
        downsampled->ops->free(downsampled);
        return TIDE_ERR_NO_MEMORY;
    }
    *view = (struct view){
        .base = {&aggregate_ops, downsampled->count}, .inner = downsampled, .aggregate = aggregate};
    *out = &view->base;
    return TIDE_OK;
}
