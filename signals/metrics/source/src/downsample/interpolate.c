/* Restores from the aggregates of a series what rate(), increase() and delta() need of its raw
 * samples: those next to the edges of each window, and how many lie between them. The samples of an
 * interval are assumed to be evenly spaced between its first and its last one, and to change
 * linearly between those that are known. Nothing is assumed outside of these two, so a series that
 * begins or ends is extrapolated as far as its raw samples were. */
#include "downsample_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/search.h"
#include "tide/promql/histograms.h"

#include <math.h>

struct point {
    int64_t ts_ms, start_ms;
    double value;
    const struct tide_histogram *histogram;
    int64_t index; /* Among the raw samples of its interval. */
};

/* The samples of one aggregate. Those from `at` to end - 1 are in the current interval. */
struct cursor {
    const struct tide_series_samples *samples;
    size_t at, end;
};

struct interpolator {
    const struct tide__interpolation *options;
    struct tide_arena *arena;
    struct cursor lasts, firsts, resets, sums;
    size_t next_start, next_end; /* The first edges of windows that have not been passed. */
    struct point previous;       /* The last point that was put. */
    /* The result. */
    int64_t *times_ms, *starts_ms, *omitted;
    double *values;
    const struct tide_histogram **histograms;
    size_t count, capacity;
    enum tide_err err;
};

/* ---- Points ---- */

static struct point point_at(const struct cursor *c, size_t i)
{
    const struct tide_series_samples *s = c->samples;

    return (struct point){.ts_ms = s->times_ms[i],
                          .start_ms = s->starts_ms == NULL ? 0 : s->starts_ms[i],
                          .value = s->values[i],
                          .histogram = s->histograms == NULL ? NULL : s->histograms[i]};
}

static void put(struct interpolator *p, const struct point *point)
{
    if (point->ts_ms >= p->options->mint_ms && point->ts_ms <= p->options->maxt_ms) {
        TIDE_ASSERT(p->count < p->capacity);
        p->times_ms[p->count] = point->ts_ms;
        p->values[p->count] = point->value;
        if (p->histograms != NULL)
            p->histograms[p->count] = point->histogram;
        if (p->starts_ms != NULL)
            p->starts_ms[p->count] = point->start_ms;
        p->omitted[p->count++] = point->index - p->previous.index - 1;
    }
    p->previous = *point;
}

/* Returns the first edge of a window from ts_ms on, or INT64_MAX. ts_ms must not decrease. */
static int64_t edge_from(struct interpolator *p, int64_t ts_ms)
{
    const struct tide_window_edges *w = p->options->windows;

    while (p->next_start < w->count && w->start_ms[p->next_start] < ts_ms)
        p->next_start++;
    while (p->next_end < w->count && w->end_ms[p->next_end] < ts_ms)
        p->next_end++;
    return tide_min_i64(p->next_start < w->count ? w->start_ms[p->next_start] : INT64_MAX,
                        p->next_end < w->count ? w->end_ms[p->next_end] : INT64_MAX);
}

/* Returns whether the series may be interpolated between two points. */
static bool is_continuous(const struct interpolator *p, const struct point *a,
                          const struct point *b)
{
    if ((a->histogram == NULL) != (b->histogram == NULL) || !isfinite(b->value - a->value))
        return false;
    if (!p->options->is_counter)
        return true;
    if (tide_start_resets(a->start_ms, a->ts_ms, b->start_ms, b->ts_ms))
        return false;
    return a->histogram == NULL ? a->value <= b->value
                                : !tide_histograms_is_reset(a->histogram, b->histogram, p->arena);
}

/* Puts the k-th raw sample after a, if it lies before b and has not been put. */
static void put_between(struct interpolator *p, const struct point *a, const struct point *b,
                        int64_t k)
{
    const int64_t steps = b->index - a->index;
    const double part = (double)k / (double)steps;
    struct point point = {.ts_ms = a->ts_ms + ((b->ts_ms - a->ts_ms) * k + steps - 1) / steps,
                          .start_ms = a->start_ms,
                          .value = a->value + (b->value - a->value) * part,
                          .index = a->index + k};

    if (p->err != TIDE_OK || point.ts_ms <= p->previous.ts_ms || point.ts_ms >= b->ts_ms)
        return;
    if (a->histogram != NULL)
        p->err = tide_histograms_interpolate(a->histogram, b->histogram, part, p->arena,
                                             &point.histogram);
    if (a->histogram == NULL || point.histogram != NULL)
        put(p, &point);
}

/* Puts a later point of the same interval, after the samples on both sides of each edge before
 * it. */
static void put_line_to(struct interpolator *p, const struct point *b)
{
    const struct point a = p->previous;
    const int64_t steps = b->index - a.index;
    int64_t edge_ms = edge_from(p, a.ts_ms);

    if (edge_ms < b->ts_ms && steps > 1 && is_continuous(p, &a, b)) {
        for (; edge_ms < b->ts_ms; edge_ms = edge_from(p, edge_ms + 1)) {
            const int64_t k = (edge_ms - a.ts_ms) * steps / (b->ts_ms - a.ts_ms);

            put_between(p, &a, b, k);
            put_between(p, &a, b, k + 1);
        }
    }
    put(p, b);
}

/* ---- Counter resets ---- */

/* Puts the resets of an interval that has only `lost`, the sum of the values before them. They
 * become one reset, at the time at which a steady counter would have reached that sum. */
static void put_summed_resets(struct interpolator *p, const struct point *first,
                              const struct point *last, double lost)
{
    const int64_t length_ms = last->ts_ms - first->ts_ms;
    /* A start timestamp in the interval has the time of the last reset. */
    const double part = last->start_ms > first->ts_ms && last->start_ms <= last->ts_ms
                            ? (double)(last->start_ms - first->ts_ms) / (double)length_ms
                            : (lost - first->value) / (lost - first->value + last->value);
    const int64_t index =
        (int64_t)fmin(fmax(part * (double)last->index, 1), (double)(last->index - 1));
    const int64_t ts_ms = first->ts_ms + tide_max_i64(length_ms * index / last->index, 2);

    put_line_to(p, &(struct point){ts_ms - 1, first->start_ms, lost, NULL, index});
    put_line_to(p, &(struct point){ts_ms, last->start_ms, 0, NULL, index});
}

/* Returns whether the resets of an interval are stored as a sum, and not as samples. */
static bool are_resets_summed(const struct cursor *resets, const struct point *first)
{
    for (size_t i = resets->at; i < resets->end; i++) {
        const struct point point = point_at(resets, i);

        if (point.ts_ms != first->ts_ms + 1 + (int64_t)(i - resets->at) ||
            point.histogram != NULL || point.start_ms != 0)
            return false;
    }
    return true;
}

static void put_resets(struct interpolator *p, const struct point *first, const struct point *last)
{
    const struct cursor *resets = &p->resets;
    const int64_t length_ms = last->ts_ms - first->ts_ms;

    if (resets->at == resets->end || last->index < 2)
        return;
    if (length_ms > 2 && are_resets_summed(resets, first)) {
        put_summed_resets(p, first, last, resets->samples->values[resets->at]);
        return;
    }
    for (size_t i = resets->at; i < resets->end; i++) {
        struct point point = point_at(resets, i);

        if (point.ts_ms <= first->ts_ms || point.ts_ms >= last->ts_ms)
            continue;
        point.index = ((point.ts_ms - first->ts_ms) * last->index + length_ms / 2) / length_ms;
        point.index =
            tide_min_i64(tide_max_i64(point.index, p->previous.index + 1), last->index - 1);
        put_line_to(p, &point);
    }
}

/* ---- Intervals ---- */

/* Moves a cursor to the next interval, which ends at end_ms. */
static void cursor_advance(struct cursor *c, int64_t end_ms)
{
    c->at = c->end;
    while (c->end < c->samples->count && c->samples->times_ms[c->end] <= end_ms)
        c->end++;
}

static void put_interval(struct interpolator *p)
{
    struct point first, last = point_at(&p->lasts, p->lasts.at);
    double count = 0;

    if (last.histogram != NULL ? tide_histogram_is_stale(last.histogram)
                               : tide_value_is_stale(last.value))
        return;
    first = p->firsts.at < p->firsts.end ? point_at(&p->firsts, p->firsts.at) : last;
    /* Only a block that another program has written can have it outside of the interval. */
    if (first.ts_ms > last.ts_ms || last.ts_ms - first.ts_ms > p->options->resolution_ms)
        first = last;
    p->previous.index = -1;
    put(p, &first);
    if (first.ts_ms == last.ts_ms)
        return;
    for (size_t i = p->sums.at; i < p->sums.end; i++)
        count += tide_downsample_count(point_at(&p->sums, i).start_ms);
    last.index = (int64_t)fmin(fmax(count - 1, 1), (double)(last.ts_ms - first.ts_ms));
    put_resets(p, &first, &last);
    put_line_to(p, &last);
}

/* Returns how many of the sorted edges are from min_ms on and before max_ms, and sets *first. */
static size_t edges_find(const int64_t *edges_ms, size_t count, int64_t min_ms, int64_t max_ms,
                         size_t *first)
{
    *first = tide_search_steps(edges_ms, count, min_ms);
    return tide_search_steps(edges_ms, count, max_ms) - *first;
}

static void *column_new(struct interpolator *p, size_t item_bytes)
{
    void *column = tide_arena_alloc(p->arena, p->capacity * item_bytes);

    if (column == NULL)
        p->err = TIDE_ERR_NO_MEMORY;
    return column;
}

static void result_begin(struct interpolator *p)
{
    const struct tide_window_edges *w = p->options->windows;
    const struct tide_series_samples *lasts = p->lasts.samples, *firsts = p->firsts.samples,
                                     *resets = p->resets.samples;
    const int64_t min_ms = lasts->times_ms[0] - p->options->resolution_ms,
                  max_ms = lasts->times_ms[lasts->count - 1];

    p->capacity = lasts->count + firsts->count + 2 * resets->count +
                  2 * edges_find(w->start_ms, w->count, min_ms, max_ms, &p->next_start) +
                  2 * edges_find(w->end_ms, w->count, min_ms, max_ms, &p->next_end);
    p->times_ms = column_new(p, sizeof(*p->times_ms));
    p->values = column_new(p, sizeof(*p->values));
    p->omitted = column_new(p, sizeof(*p->omitted));
    if (lasts->histograms != NULL || firsts->histograms != NULL || resets->histograms != NULL)
        p->histograms = column_new(p, sizeof(struct tide_histogram *));
    if (lasts->starts_ms != NULL || firsts->starts_ms != NULL || resets->starts_ms != NULL)
        p->starts_ms = column_new(p, sizeof(*p->starts_ms));
}

enum tide_err tide__downsample_interpolate(
    const struct tide_series_samples aggregates[TIDE_DOWNSAMPLE_AGGREGATES],
    const struct tide__interpolation *options, struct tide_arena *arena,
    struct tide_series_samples *out)
{
    const struct tide_series_samples *lasts = &aggregates[TIDE_DOWNSAMPLE_LAST];
    struct interpolator p = {.options = options,
                             .arena = arena,
                             .lasts.samples = lasts,
                             .firsts.samples = &aggregates[TIDE_DOWNSAMPLE_FIRST],
                             .resets.samples = &aggregates[TIDE_DOWNSAMPLE_RESETS],
                             .sums.samples = &aggregates[TIDE_DOWNSAMPLE_SUM]};

    if (lasts->count > 0)
        result_begin(&p);
    while (p.err == TIDE_OK && p.lasts.end < lasts->count) {
        const int64_t end_ms =
            tide_downsample_interval_end(lasts->times_ms[p.lasts.end], options->resolution_ms);

        cursor_advance(&p.lasts, end_ms);
        cursor_advance(&p.firsts, end_ms);
        cursor_advance(&p.resets, end_ms);
        cursor_advance(&p.sums, end_ms);
        put_interval(&p);
    }
    *out = (struct tide_series_samples){.times_ms = p.times_ms,
                                        .values = p.values,
                                        .histograms = p.histograms,
                                        .starts_ms = p.starts_ms,
                                        .omitted = p.omitted,
                                        .count = p.count};
    return p.err;
}
