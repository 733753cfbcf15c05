/* Turns the windows of Thanos into the aggregates of a downsampled block of Tidemark, as
 * docs/format/block.md describes them. A window [t, t + r) becomes the interval (t, t + r]. */
#include "import_private.h"

#include "tide/base/integer.h"
#include "tide/base/mem.h"

struct columns {
    int64_t *times_ms, *starts_ms;
    double *values;
    const struct tide_histogram **histograms;
    size_t count;
    bool has_histograms;
};

static void put(struct columns *c, int64_t time_ms, double value, const struct tide_histogram *h)
{
    c->times_ms[c->count] = time_ms;
    c->values[c->count] = h == NULL ? value : 0;
    c->histograms[c->count++] = h;
    c->has_histograms = c->has_histograms || h != NULL;
}

/* Puts the sum of the values before the resets, and a 0 if the last value would not be a drop. */
static void put_resets(struct columns *c, const struct tide_tsdb_window *w)
{
    if (w->lost == 0 || w->last_ms - w->first_ms <= 2)
        return;
    put(c, w->first_ms + 1, w->lost, NULL);
    if (!(w->last < w->lost))
        put(c, w->first_ms + 2, 0, NULL);
}

static void put_window(struct columns *c, const struct tide_tsdb_window *w, int64_t resolution_ms,
                       enum tide_downsample_aggregate aggregate)
{
    const int64_t end_ms = tide_downsample_interval_end(w->last_ms, resolution_ms);
    const bool is_float = w->sum_histogram == NULL;

    TIDE_ASSERT(tide_downsample_interval_end(w->first_ms, resolution_ms) == end_ms);
    if (aggregate == TIDE_DOWNSAMPLE_LAST) {
        put(c, w->last_ms, w->last, w->last_histogram);
    } else if (aggregate == TIDE_DOWNSAMPLE_FIRST && w->first_ms < w->last_ms) {
        put(c, w->first_ms, w->first, w->first_histogram);
    } else if (aggregate == TIDE_DOWNSAMPLE_RESETS && is_float) {
        put_resets(c, w);
    } else if (aggregate == TIDE_DOWNSAMPLE_MIN && is_float) {
        put(c, end_ms, w->min, NULL);
    } else if (aggregate == TIDE_DOWNSAMPLE_MAX && is_float) {
        put(c, end_ms, w->max, NULL);
    } else if (aggregate == TIDE_DOWNSAMPLE_SUM) {
        c->starts_ms[c->count] = TIDE_DOWNSAMPLE_COUNT_BASE + w->count;
        put(c, end_ms, w->sum, w->sum_histogram);
    }
}

enum tide_err tide__import_aggregate(const struct import_windows *windows,
                                     enum tide_downsample_aggregate aggregate,
                                     struct tide_arena *arena, struct tide_series_samples *out)
{
    /* Only resets may have two samples in a window. */
    const size_t capacity = (aggregate == TIDE_DOWNSAMPLE_RESETS ? 2 : 1) * windows->count;
    struct columns c = {.times_ms = tide_arena_new_array(arena, capacity, sizeof(int64_t)),
                        .starts_ms = tide_arena_new_array(arena, capacity, sizeof(int64_t)),
                        .values = tide_arena_new_array(arena, capacity, sizeof(double)),
                        .histograms =
                            tide_arena_new_array(arena, capacity, sizeof(struct tide_histogram *))};

    TIDE_ASSERT(windows->count > 0);
    if (c.times_ms == NULL || c.starts_ms == NULL || c.values == NULL || c.histograms == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < windows->count; i++)
        put_window(&c, &windows->items[i], windows->resolution_ms, aggregate);
    TIDE_ASSERT(c.count <= capacity);
    *out = (struct tide_series_samples){.times_ms = c.times_ms,
                                        .values = c.values,
                                        .histograms = c.has_histograms ? c.histograms : NULL,
                                        .starts_ms =
                                            aggregate == TIDE_DOWNSAMPLE_SUM ? c.starts_ms : NULL,
                                        .count = c.count};
    return TIDE_OK;
}

struct tide_import_range tide__import_intervals_of(struct tide_import_range range,
                                                   int64_t resolution_ms)
{
    const int64_t first_ms = tide_floor_div(range.start_ms, resolution_ms) * resolution_ms + 1;
    const int64_t last_ms = tide_floor_div(range.end_ms - 1, resolution_ms) * resolution_ms + 1;

    return (struct tide_import_range){first_ms,
                                      tide_downsample_interval_end(last_ms, resolution_ms) + 1};
}
