/* Estimates from the aggregates of a series the raw samples that the windows of a reader need.
 *
 * The samples of an interval are assumed to be evenly spaced between its first and its last one,
 * whose times are known, as is their number. Nothing is assumed outside of these two, so a series
 * begins and ends when its raw samples did. The values depend on the reader's need:
 *
 *     growth, slopes   They change linearly between those that are known.
 *     ends, values     Floats keep their mean, so that a graph keeps its level: see fit_to_mean().
 *                      The first sample would not do: it is taken right after the full hour, when
 *                      scheduled jobs run. Histograms repeat the first one.
 *     an aggregate     All have the minimum, the maximum or the mean of their interval.
 *
 * The k-th sample of an interval depends only on that interval. The windows merely decide which
 * samples are put: those next to their edges, or all within them. */
#include "downsample_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/search.h"
#include "tide/promql/histograms.h"

#include <math.h>

/* The stored sum of an interval is trusted to this part of its value. */
#define SUM_TOLERANCE 1e-12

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
    struct cursor aggregate;     /* That of options->values_from, unless that is LAST. */
    size_t next_start, next_end; /* The first edges of windows that have not been passed. */
    struct point previous;       /* The last point that was put. */
    /* The result. */
    int64_t *times_ms, *starts_ms;
    uint32_t *weights;
    double *values;
    const struct tide_histogram **histograms;
    size_t count, capacity;
    enum tide_err err;
};

static bool needs_all(const struct interpolator *p)
{
    return p->options->need == TIDE_DOWNSAMPLE_NEEDS_VALUES ||
           p->options->need == TIDE_DOWNSAMPLE_NEEDS_SLOPES;
}

static bool needs_slopes(const struct interpolator *p)
{
    return p->options->need == TIDE_DOWNSAMPLE_NEEDS_GROWTH ||
           p->options->need == TIDE_DOWNSAMPLE_NEEDS_SLOPES;
}

/* ---- Points ---- */

static struct point point_at(const struct cursor *c, size_t i)
{
    const struct tide_series_samples *s = c->samples;

    return (struct point){.ts_ms = s->times_ms[i],
                          .start_ms = s->starts_ms == NULL ? 0 : s->starts_ms[i],
                          .value = s->values[i],
                          .histogram = s->histograms == NULL ? NULL : s->histograms[i]};
}

/* Returns a column with the new capacity, and the items of the old one, which may be NULL. */
static void *column_new(struct interpolator *p, const void *old, size_t item_bytes)
{
    void *column = tide_arena_alloc(p->arena, p->capacity * item_bytes);

    if (column == NULL)
        p->err = TIDE_ERR_NO_MEMORY;
    else if (old != NULL)
        memcpy(column, old, p->count * item_bytes);
    return column;
}

/* Doubles the capacity. Only readers of all samples need more than result_begin() allocates. */
static void result_grow(struct interpolator *p)
{
    const uint64_t bytes_max = p->options->arena_bytes_max;

    TIDE_ASSERT(needs_all(p));
    if (bytes_max > 0 && tide_arena_bytes(p->arena) > bytes_max) {
        p->err = TIDE_ERR_LIMIT;
        return;
    }
    p->capacity *= 2;
    p->times_ms = column_new(p, p->times_ms, sizeof(*p->times_ms));
    p->values = column_new(p, p->values, sizeof(*p->values));
    if (p->histograms != NULL)
        p->histograms = column_new(p, p->histograms, sizeof(struct tide_histogram *));
    if (p->starts_ms != NULL)
        p->starts_ms = column_new(p, p->starts_ms, sizeof(*p->starts_ms));
}

static void put(struct interpolator *p, const struct point *point)
{
    const bool is_wanted =
        point->ts_ms >= p->options->mint_ms && point->ts_ms <= p->options->maxt_ms;

    if (p->err == TIDE_OK && is_wanted && p->count == p->capacity)
        result_grow(p);
    if (p->err == TIDE_OK && is_wanted) {
        TIDE_ASSERT(p->count < p->capacity);
        p->times_ms[p->count] = point->ts_ms;
        p->values[p->count] = point->value;
        if (p->histograms != NULL)
            p->histograms[p->count] = point->histogram;
        if (p->starts_ms != NULL)
            p->starts_ms[p->count] = point->start_ms;
        if (p->weights != NULL)
            p->weights[p->count] = (uint32_t)tide_max_i64(point->index - p->previous.index, 0);
        p->count++;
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

/* The raw samples between two points of an interval. */
struct line {
    struct point from, to;
    bool is_flat;         /* They repeat the value of `from`, */
    int64_t jumped_count; /* except for so many at the end, which have that of `to`. */
};

/* Returns the number of the last raw sample up to a time, counted from the start of the line. */
static int64_t line_index(const struct line *line, int64_t ts_ms)
{
    const int64_t within_ms = tide_max_i64(line->from.ts_ms, tide_min_i64(ts_ms, line->to.ts_ms));

    return (within_ms - line->from.ts_ms) * (line->to.index - line->from.index) /
           (line->to.ts_ms - line->from.ts_ms);
}

/* Puts the k-th raw sample of a line, if it lies before its end and has not been put. */
static void put_between(struct interpolator *p, const struct line *line, int64_t k)
{
    const struct point *a = &line->from, *b = &line->to;
    const int64_t steps = b->index - a->index;
    const double part = (double)k / (double)steps;
    struct point point = *a;

    point.ts_ms += ((b->ts_ms - a->ts_ms) * k + steps - 1) / steps;
    point.index += k;
    if (p->err != TIDE_OK || point.ts_ms <= p->previous.ts_ms || point.ts_ms >= b->ts_ms)
        return;
    if (k >= steps - line->jumped_count)
        point.value = b->value;
    else if (!line->is_flat && a->histogram == NULL)
        point.value += (b->value - a->value) * part;
    else if (!line->is_flat)
        p->err = tide_histograms_interpolate(a->histogram, b->histogram, part, p->arena,
                                             &point.histogram);
    if (a->histogram == NULL || point.histogram != NULL)
        put(p, &point);
}

/* Puts the samples on both sides of each edge. */
static void put_at_edges(struct interpolator *p, const struct line *line)
{
    for (int64_t edge_ms = edge_from(p, line->from.ts_ms); edge_ms < line->to.ts_ms;
         edge_ms = edge_from(p, edge_ms + 1)) {
        put_between(p, line, line_index(line, edge_ms));
        put_between(p, line, line_index(line, edge_ms) + 1);
    }
}

/* Puts the samples in each window, and the next one on each side. */
static void put_in_windows(struct interpolator *p, const struct line *line)
{
    const struct tide_window_edges *w = p->options->windows;
    const int64_t steps = line->to.index - line->from.index;
    int64_t k = 1;

    for (size_t i = p->next_end; i < w->count && w->start_ms[i] < line->to.ts_ms && k < steps;
         i++) {
        const int64_t last = line_index(line, w->end_ms[i]) + 1;

        for (k = tide_max_i64(k, line_index(line, w->start_ms[i])); k <= last && p->err == TIDE_OK;
             k++)
            put_between(p, line, k);
    }
}

/* Returns whether any sample from one time to another may be needed. min_ms must not decrease. */
static bool is_needed(struct interpolator *p, int64_t min_ms, int64_t max_ms)
{
    const struct tide_window_edges *w = p->options->windows;
    const bool has_edge = edge_from(p, min_ms) < max_ms;

    return has_edge ||
           (needs_all(p) && p->next_end < w->count && w->start_ms[p->next_end] < max_ms);
}

/* Returns the mean of the samples between the first and the last one of the current interval, or
 * the first value if the interval has histograms, NaN or infinities. */
static double inner_mean(const struct interpolator *p, const struct point *first,
                         const struct point *last)
{
    struct point sum;
    double count, inner_sum, tolerance;

    if (p->sums.end - p->sums.at != 1 || first->histogram != NULL || last->histogram != NULL)
        return first->value;
    sum = point_at(&p->sums, p->sums.at);
    count = (double)tide_samples_raw(p->sums.samples, p->sums.at) - 2;
    inner_sum = sum.value - first->value - last->value;
    if (sum.histogram != NULL || count < 1 || !isfinite(inner_sum))
        return first->value;
    /* Rounding must not change a constant or a zero, which queries compare with `==`. */
    tolerance = SUM_TOLERANCE * fmax(fabs(sum.value), fmax(fabs(first->value), fabs(last->value)));
    if (fabs(inner_sum - count * first->value) <= tolerance)
        return first->value;
    if (fabs(inner_sum - count * last->value) <= tolerance)
        return last->value;
    return fabs(inner_sum) <= tolerance ? 0 : inner_sum / count;
}

/* Gives the samples of a flat line, which spans the current interval, the mean of the raw ones.
 *
 * They must not rise or fall more often than the raw samples did, because a function above, also
 * above a subquery, may count the changes or take each fall for a counter reset. A mean above or
 * below both ends proves a rise and a fall, so all samples get that value. A mean between the ends
 * proves only one change. The line then jumps from the first value to the last one, at the sample
 * that comes closest to the mean. */
static void fit_to_mean(const struct interpolator *p, struct line *line)
{
    const double mean = inner_mean(p, &line->from, &line->to);
    const double first = line->from.value, last = line->to.value;
    const double inner_count = (double)(line->to.index - line->from.index - 1);

    if ((first < mean && mean < last) || (last < mean && mean < first))
        line->jumped_count = llround(fmin((mean - first) / (last - first), 1) * inner_count);
    else
        line->from.value = mean;
}

/* Puts a later point of the same interval, after the samples before it that are needed. */
static void put_line_to(struct interpolator *p, const struct point *to)
{
    const enum tide_downsample_need need = p->options->need;
    struct line line = {.from = p->previous, .to = *to, .is_flat = true};

    if (to->index - line.from.index > 1 && line.from.ts_ms < to->ts_ms &&
        is_needed(p, line.from.ts_ms, to->ts_ms)) {
        if (needs_slopes(p))
            line.is_flat = !is_continuous(p, &line.from, to);
        else if (p->options->values_from == TIDE_DOWNSAMPLE_LAST)
            fit_to_mean(p, &line);
        if (needs_all(p))
            put_in_windows(p, &line);
        else if (need == TIDE_DOWNSAMPLE_NEEDS_ENDS || !line.is_flat)
            put_at_edges(p, &line);
    }
    put(p, to);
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
    const struct point zero = {ts_ms, last->start_ms, 0, NULL, index};

    put_line_to(p, &(struct point){ts_ms - 1, first->start_ms, lost, NULL, index});
    /* The 0 is no raw sample, and would be a slope of 0. The next sample shows the reset, too. */
    if (needs_all(p))
        p->previous = zero;
    else
        put_line_to(p, &zero);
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

static bool is_stale(const struct point *point)
{
    return point->histogram != NULL ? tide_histogram_is_stale(point->histogram)
                                    : tide_value_is_stale(point->value);
}

/* Gives the first and last point of an interval the value of the aggregate that is read. Returns
 * false if it has none: histograms have no minimum. Of several sums, the last one counts. */
static bool take_aggregate(struct interpolator *p, struct point *first, struct point *last)
{
    struct point aggregate;

    if (p->aggregate.at == p->aggregate.end)
        return false;
    aggregate = point_at(&p->aggregate, p->aggregate.end - 1);
    if (p->options->values_from == TIDE_DOWNSAMPLE_SUM) {
        const double count = fmax(tide_samples_raw(p->aggregate.samples, p->aggregate.end - 1), 1);

        aggregate.value /= count;
        if (aggregate.histogram != NULL)
            p->err =
                tide_histograms_divide(aggregate.histogram, count, p->arena, &aggregate.histogram);
    }
    first->value = last->value = aggregate.value;
    first->histogram = last->histogram = aggregate.histogram;
    return p->err == TIDE_OK;
}

/* Puts the samples of the current interval, but no stale marker. */
static void put_interval(struct interpolator *p)
{
    struct point first, last = point_at(&p->lasts, p->lasts.at);
    double count = 0;

    if (is_stale(&last))
        return;
    first = p->firsts.at < p->firsts.end ? point_at(&p->firsts, p->firsts.at) : last;
    /* Only a block that another program has written can have it outside of the interval. */
    if (first.ts_ms > last.ts_ms || last.ts_ms - first.ts_ms > p->options->resolution_ms)
        first = last;
    if (p->options->values_from != TIDE_DOWNSAMPLE_LAST && !take_aggregate(p, &first, &last))
        return;
    p->previous.index = -1;
    put(p, &first);
    if (first.ts_ms == last.ts_ms)
        return;
    for (size_t i = p->sums.at; i < p->sums.end; i++)
        count += tide_samples_raw(p->sums.samples, i);
    last.index = (int64_t)fmin(fmax(count - 1, 1), (double)(last.ts_ms - first.ts_ms));
    put_resets(p, &first, &last);
    put_line_to(p, &last);
}

/* Puts the marker that ends a series in the current interval. Only a selector of the last sample
 * looks at it. */
static void put_stale_marker(struct interpolator *p)
{
    const struct point point = point_at(&p->lasts, p->lasts.end - 1);

    if (p->options->need == TIDE_DOWNSAMPLE_NEEDS_ENDS && is_stale(&point))
        put(p, &point);
}

/* Returns how many of the sorted edges are from min_ms on and before max_ms, and sets *first. */
static size_t edges_find(const int64_t *edges_ms, size_t count, int64_t min_ms, int64_t max_ms,
                         size_t *first)
{
    *first = tide_search_steps(edges_ms, count, min_ms);
    return tide_search_steps(edges_ms, count, max_ms) - *first;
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
    p->times_ms = column_new(p, NULL, sizeof(*p->times_ms));
    p->values = column_new(p, NULL, sizeof(*p->values));
    if (p->options->need == TIDE_DOWNSAMPLE_NEEDS_GROWTH)
        p->weights = column_new(p, NULL, sizeof(*p->weights));
    if (p->options->values_from != TIDE_DOWNSAMPLE_LAST) {
        if (p->aggregate.samples->histograms != NULL)
            p->histograms = column_new(p, NULL, sizeof(struct tide_histogram *));
        return;
    }
    if (lasts->histograms != NULL || firsts->histograms != NULL || resets->histograms != NULL)
        p->histograms = column_new(p, NULL, sizeof(struct tide_histogram *));
    if (lasts->starts_ms != NULL || firsts->starts_ms != NULL || resets->starts_ms != NULL)
        p->starts_ms = column_new(p, NULL, sizeof(*p->starts_ms));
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
                             .sums.samples = &aggregates[TIDE_DOWNSAMPLE_SUM],
                             .aggregate.samples = &aggregates[options->values_from]};

    if (lasts->count > 0)
        result_begin(&p);
    while (p.err == TIDE_OK && p.lasts.end < lasts->count) {
        const int64_t end_ms =
            tide_downsample_interval_end(lasts->times_ms[p.lasts.end], options->resolution_ms);

        cursor_advance(&p.lasts, end_ms);
        cursor_advance(&p.firsts, end_ms);
        cursor_advance(&p.resets, end_ms);
        cursor_advance(&p.sums, end_ms);
        cursor_advance(&p.aggregate, end_ms);
        put_interval(&p);
        put_stale_marker(&p);
    }
    *out = (struct tide_series_samples){.times_ms = p.times_ms,
                                        .values = p.values,
                                        .histograms = p.histograms,
                                        .starts_ms = p.starts_ms,
                                        .weights = p.weights,
                                        .count = p.count};
    return p.err;
}
