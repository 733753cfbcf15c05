/* Sets that show the rows of a block as the samples of one lane. */
#include "downsample_private.h"

#include "tide/base/mem.h"

/* Series that share timestamps stand near each other. This many earlier series are searched for an
 * array that was shifted already. */
#define SHIFTED_LOOKED_THROUGH 64u

struct view {
    struct tide_series_set base;
    struct tide_series_set *inner;
    enum tide_downsample_aggregate lane;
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

int64_t tide_downsampled_time(int64_t ts_ms, enum tide_downsample_aggregate lane)
{
    const int64_t most_ms = TIDE_DOWNSAMPLE_SHIFT_MS / 2 - 1;

    return (ts_ms < -most_ms  ? -most_ms
            : ts_ms > most_ms ? most_ms
                              : ts_ms) +
           (int64_t)lane * TIDE_DOWNSAMPLE_SHIFT_MS;
}

void tide_downsampled_widen_tombstone(const struct tide_block_entry *rows, struct tide_tombstone *t)
{
    const int64_t resolution_ms = tide_level_resolution_ms(rows->level);

    t->min_ms = tide_downsample_interval_start(t->min_ms > rows->min_ms ? t->min_ms : rows->min_ms,
                                               resolution_ms);
    t->max_ms = tide_downsample_interval_end(t->max_ms < rows->max_ms ? t->max_ms : rows->max_ms,
                                             resolution_ms);
}

size_t tide_downsampled_tombstones(const struct tide_block_entry *rows,
                                   const struct tide_tombstone *tombstone,
                                   struct tide_tombstone out[TIDE_DOWNSAMPLE_AGGREGATES])
{
    struct tide_tombstone t = *tombstone;

    if (t.step_ms != 0 || t.min_ms > rows->max_ms || t.max_ms < rows->min_ms)
        return 0;
    tide_downsampled_widen_tombstone(rows, &t);
    for (unsigned lane = 0; lane < TIDE_DOWNSAMPLE_AGGREGATES; lane++) {
        out[lane] = t;
        out[lane].min_ms = tide_downsampled_time(t.min_ms, (enum tide_downsample_aggregate)lane);
        out[lane].max_ms = tide_downsampled_time(t.max_ms, (enum tide_downsample_aggregate)lane);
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

static enum tide_err lane_read(struct tide_series_set *set, size_t first, size_t count,
                               int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    const struct view *view = view_of(set);
    enum tide_err err;

    batch->ends = NULL; /* The lane has other timestamps. */
    err = view->inner->ops->read(view->inner, first, count,
                                 tide_downsampled_time(mint_ms, view->lane),
                                 tide_downsampled_time(maxt_ms, view->lane), batch);

    if (err != TIDE_OK || view->lane == 0)
        return err;
    batch->times_kept = false;
    return times_shift(batch, (int64_t)view->lane * TIDE_DOWNSAMPLE_SHIFT_MS);
}

static enum tide_err lane_count(struct tide_series_set *set, size_t first, size_t count,
                                int64_t mint_ms, int64_t maxt_ms, struct tide_read_size *size,
                                struct tide_diag *diag)
{
    const struct view *view = view_of(set);

    return view->inner->ops->count(view->inner, first, count,
                                   tide_downsampled_time(mint_ms, view->lane),
                                   tide_downsampled_time(maxt_ms, view->lane), size, diag);
}

static void lane_prefetch(struct tide_series_set *set, size_t first, size_t count, int64_t mint_ms,
                          int64_t maxt_ms)
{
    const struct view *view = view_of(set);

    view->inner->ops->prefetch(view->inner, first, count,
                               tide_downsampled_time(mint_ms, view->lane),
                               tide_downsampled_time(maxt_ms, view->lane));
}

/* The sets of blocks have all of these functions. */
static const struct tide_series_set_ops lane_ops = {.labels = view_labels,
                                                    .label_values = view_label_values,
                                                    .read = lane_read,
                                                    .free = view_free,
                                                    .sort = view_sort,
                                                    .hashes = view_hashes,
                                                    .count = lane_count,
                                                    .prefetch = lane_prefetch};

enum tide_err tide_downsampled_set(struct tide_series_set *rows,
                                   enum tide_downsample_aggregate lane,
                                   struct tide_series_set **out)
{
    struct view *view = tide_mem_new(sizeof(*view));

    if (view == NULL) {
        rows->ops->free(rows);
        return TIDE_ERR_NO_MEMORY;
    }
    *view = (struct view){.base = {&lane_ops, rows->count}, .inner = rows, .lane = lane};
    *out = &view->base;
    return TIDE_OK;
}
