/* Downsamples one series: computes one aggregate after the other, each in one pass over the
 * samples. */
#include "downsample_private.h"

#include "tide/base/assert.h"
#include "tide/promql/histograms.h"

#include <math.h>

#define NONE SIZE_MAX

struct maker {
    const struct tide_series_samples *in;
    int64_t aggregate_ms; /* The aggregate's times are shifted by it. */
    int64_t *times_ms;
    double *values;
    const struct tide_histogram **histograms; /* NULL: there are none. */
    int64_t *starts_ms;
    size_t count, capacity;
    struct tide_arena *arena, *scratch; /* scratch is for the histograms of one interval. */
    enum tide_err err;
};

/* ---- Samples ---- */

static const struct tide_histogram *histogram_at(const struct maker *m, size_t i)
{
    return m->in->histograms == NULL ? NULL : m->in->histograms[i];
}

static int64_t start_at(const struct maker *m, size_t i)
{
    return m->in->starts_ms == NULL ? 0 : m->in->starts_ms[i];
}

static bool is_stale(const struct maker *m, size_t i)
{
    const struct tide_histogram *h = histogram_at(m, i);

    return h != NULL ? tide_histogram_is_stale(h) : tide_value_is_stale(m->in->values[i]);
}

static void put(struct maker *m, int64_t ts_ms, double value, const struct tide_histogram *h,
                int64_t start_ms)
{
    TIDE_ASSERT(m->count < m->capacity);
    m->times_ms[m->count] = ts_ms + m->aggregate_ms;
    m->values[m->count] = value;
    if (m->histograms != NULL)
        m->histograms[m->count] = h;
    m->starts_ms[m->count++] = start_ms;
}

static void put_sample(struct maker *m, size_t i)
{
    put(m, m->in->times_ms[i], m->in->values[i], histogram_at(m, i), start_at(m, i));
}

/* Returns the first sample from i on that is no stale marker, or end. */
static size_t next_live(const struct maker *m, size_t i, size_t end)
{
    while (i < end && is_stale(m, i))
        i++;
    return i;
}

static size_t last_live(const struct maker *m, size_t first, size_t end)
{
    while (end > first && is_stale(m, end - 1))
        end--;
    return end == first ? NONE : end - 1;
}

/* ---- Aggregates. Each function appends its value for the samples first … end-1 ---- */

static void put_last(struct maker *m, size_t first, size_t end, int64_t row_time_ms)
{
    const size_t last = last_live(m, first, end);

    (void)row_time_ms;
    if (last != NONE)
        put_sample(m, last);
    if (last != end - 1)
        put_sample(m, end - 1);
}

static void put_first(struct maker *m, size_t first, size_t end, int64_t row_time_ms)
{
    const size_t live = next_live(m, first, end);

    (void)row_time_ms;
    if (live < end && live != last_live(m, first, end))
        put_sample(m, live);
}

/* Returns whether the values of two samples show that their counter was reset. */
static bool is_value_reset(const struct maker *m, size_t before, size_t i)
{
    const struct tide_histogram *was = histogram_at(m, before), *is = histogram_at(m, i);

    if ((was == NULL) != (is == NULL))
        return false;
    if (is != NULL)
        return tide_histograms_is_reset(was, is, m->scratch);
    return m->in->values[i] < m->in->values[before];
}

static bool is_start_reset(const struct maker *m, size_t before, size_t i)
{
    return (histogram_at(m, before) == NULL) == (histogram_at(m, i) == NULL) &&
           tide_start_resets(start_at(m, before), m->in->times_ms[before], start_at(m, i),
                             m->in->times_ms[i]);
}

/* Returns whether an interval has a reset that only start timestamps show. live is its first sample
 * that is not a stale marker. */
static bool has_start_only_reset(const struct maker *m, size_t live, size_t end)
{
    if (m->in->starts_ms == NULL)
        return false;
    for (size_t before = live, i; (i = next_live(m, before + 1, end)) < end; before = i)
        if (is_start_reset(m, before, i) && !is_value_reset(m, before, i))
            return true;
    return false;
}

/* The growth of a counter is the sum of its values before each reset, among others. For floats this
 * sum is one sample right after the first of the interval; the next sample is less, or a zero
 * follows. So a gauge, which falls all the time, has one more sample per interval, not all of them.
 * For histograms the samples on both sides of a reset stay. So they do if the sum depends on start
 * timestamps, because each query decides whether it uses them. */
static void put_resets(struct maker *m, size_t first, size_t end, int64_t row_time_ms)
{
    const size_t live = next_live(m, first, end), put_before = m->count;
    const bool keeps_sides = has_start_only_reset(m, live, end);
    size_t before = live;
    bool was_reset = false;
    double lost = 0;

    (void)row_time_ms;
    for (size_t i = live + 1; i < end; i++) {
        if (is_stale(m, i))
            continue;
        if (is_value_reset(m, before, i) || is_start_reset(m, before, i)) {
            if (histogram_at(m, i) == NULL && !keeps_sides) {
                was_reset = true;
                lost += m->in->values[before];
            } else {
                if (m->count == put_before ||
                    m->times_ms[m->count - 1] != m->in->times_ms[before] + m->aggregate_ms)
                    put_sample(m, before);
                put_sample(m, i);
            }
        }
        before = i;
    }
    if (!was_reset || m->count > put_before || m->in->times_ms[before] - m->in->times_ms[live] <= 2)
        return;
    put(m, m->in->times_ms[live] + 1, lost, NULL, 0);
    if (!(m->in->values[before] < lost))
        put(m, m->in->times_ms[live] + 2, 0, NULL, 0);
}

/* Puts the least or the largest value. NaN only counts if there is no other, as in min_over_time.
 */
static void put_extreme(struct maker *m, size_t first, size_t end, int64_t row_time_ms, double sign)
{
    size_t best = NONE;

    for (size_t i = first; i < end; i++) {
        if (histogram_at(m, i) != NULL || is_stale(m, i))
            continue;
        if (best == NONE || sign * m->in->values[i] > sign * m->in->values[best] ||
            isnan(m->in->values[best]))
            best = i;
    }
    if (best != NONE)
        put(m, row_time_ms, m->in->values[best], NULL, 0);
}

static void put_min(struct maker *m, size_t first, size_t end, int64_t row_time_ms)
{
    put_extreme(m, first, end, row_time_ms, -1);
}

static void put_max(struct maker *m, size_t first, size_t end, int64_t row_time_ms)
{
    put_extreme(m, first, end, row_time_ms, 1);
}

/* Puts the sum of the interval's histograms. Histograms that cannot be added stay single; none of
 * them is later than ts_ms, since floats may follow. */
static void put_histogram_sum(struct maker *m, size_t first, size_t end, int64_t ts_ms)
{
    const struct tide_histogram *sum;
    const struct tide_histogram **list;
    size_t count = 0;

    list = tide_arena_alloc(m->scratch, (end - first) * sizeof(struct tide_histogram *));
    if (list == NULL) {
        m->err = TIDE_ERR_NO_MEMORY;
        return;
    }
    for (size_t i = first; i < end; i++)
        if (histogram_at(m, i) != NULL && !is_stale(m, i))
            list[count++] = histogram_at(m, i);
    if (count == 0)
        return;
    m->err = tide_histograms_sum(list, count, m->scratch, m->arena, &sum);
    if (m->err != TIDE_OK)
        return;
    if (sum != NULL && tide_histogram_check(sum, NULL) != TIDE_OK)
        sum = NULL; /* It has more buckets than a block can store. */
    if (sum != NULL)
        put(m, ts_ms, 0, sum, TIDE_DOWNSAMPLE_COUNT_BASE + (int64_t)count);
    for (size_t i = first; sum == NULL && i < end; i++) {
        int64_t latest_ms;

        if (histogram_at(m, i) == NULL || is_stale(m, i))
            continue;
        latest_ms = ts_ms - (int64_t)--count;
        put(m, m->in->times_ms[i] < latest_ms ? m->in->times_ms[i] : latest_ms, 0,
            histogram_at(m, i), TIDE_DOWNSAMPLE_COUNT_BASE + 1);
    }
}

/* Puts the sum of the interval, with a correction for rounding (Neumaier, 1974). */
static void put_sum(struct maker *m, size_t first, size_t end, int64_t row_time_ms)
{
    double sum = 0, lost = 0;
    int64_t count = 0;

    for (size_t i = first; i < end; i++) {
        const double value = m->in->values[i], next = sum + value;

        if (histogram_at(m, i) != NULL || is_stale(m, i))
            continue;
        lost += fabs(sum) >= fabs(value) ? (sum - next) + value : (value - next) + sum;
        sum = next;
        count++;
    }
    if (m->histograms != NULL && m->err == TIDE_OK)
        put_histogram_sum(m, first, end, count > 0 ? row_time_ms - 1 : row_time_ms);
    if (count > 0)
        put(m, row_time_ms, isfinite(sum) ? sum + lost : sum, NULL,
            TIDE_DOWNSAMPLE_COUNT_BASE + count);
}

static void (*const put_aggregate[TIDE_DOWNSAMPLE_AGGREGATES])(struct maker *m, size_t first,
                                                               size_t end, int64_t row_time_ms) = {
    [TIDE_DOWNSAMPLE_LAST] = put_last,     [TIDE_DOWNSAMPLE_FIRST] = put_first,
    [TIDE_DOWNSAMPLE_RESETS] = put_resets, [TIDE_DOWNSAMPLE_MIN] = put_min,
    [TIDE_DOWNSAMPLE_MAX] = put_max,       [TIDE_DOWNSAMPLE_SUM] = put_sum,
};

/* ---- All aggregates ---- */

static size_t interval_end(const struct tide_series_samples *in, size_t first, int64_t row_time_ms)
{
    size_t end = first + 1;

    while (end < in->count && in->times_ms[end] <= row_time_ms)
        end++;
    return end;
}

enum tide_err tide__downsample(const struct tide_series_samples *samples, int64_t resolution_ms,
                               unsigned aggregates, struct tide_arena *arena,
                               struct tide_series_samples *out)
{
    struct maker m = {.in = samples, .arena = arena};
    size_t intervals = 0;

    if (samples->count == 0) {
        *out = (struct tide_series_samples){.count = 0};
        return TIDE_OK;
    }
    for (size_t i = 0; i < samples->count; intervals++)
        i = interval_end(samples, i,
                         tide_downsample_interval_end(samples->times_ms[i], resolution_ms));
    /* An interval has up to two samples in the aggregates of last values, resets and sums, and one
     * in each other aggregate. Histograms may add both sides of each reset, and those that cannot
     * be added; start timestamps may add samples at resets, too. */
    m.capacity = intervals * (TIDE_DOWNSAMPLE_AGGREGATES + 3);
    if (samples->histograms != NULL)
        m.capacity += 2 * samples->count;
    else if (samples->starts_ms != NULL)
        m.capacity += samples->count;
    m.times_ms = tide_arena_alloc(arena, m.capacity * sizeof(*m.times_ms));
    m.values = tide_arena_alloc(arena, m.capacity * sizeof(*m.values));
    m.starts_ms = tide_arena_alloc(arena, m.capacity * sizeof(*m.starts_ms));
    if (samples->histograms != NULL)
        m.histograms = tide_arena_alloc(arena, m.capacity * sizeof(struct tide_histogram *));
    if (m.times_ms == NULL || m.values == NULL || m.starts_ms == NULL ||
        (samples->histograms != NULL && m.histograms == NULL))
        return TIDE_ERR_NO_MEMORY;
    if (samples->histograms != NULL) {
        m.scratch = tide_arena_new(0);
        if (m.scratch == NULL)
            return TIDE_ERR_NO_MEMORY;
    }
    for (unsigned aggregate = 0; aggregate < TIDE_DOWNSAMPLE_AGGREGATES; aggregate++) {
        if ((aggregates & TIDE_DOWNSAMPLE_BIT(aggregate)) == 0)
            continue;
        m.aggregate_ms = aggregate * TIDE_DOWNSAMPLE_SHIFT_MS;
        for (size_t first = 0, end; first < samples->count; first = end) {
            const int64_t row_time_ms =
                tide_downsample_interval_end(samples->times_ms[first], resolution_ms);

            end = interval_end(samples, first, row_time_ms);
            if (m.scratch != NULL)
                tide_arena_reuse(m.scratch);
            put_aggregate[aggregate](&m, first, end, row_time_ms);
        }
    }
    tide_arena_free(m.scratch);
    *out = (struct tide_series_samples){.times_ms = m.times_ms,
                                        .values = m.values,
                                        .histograms = m.histograms,
                                        .count = m.count,
                                        .starts_ms = m.starts_ms};
    return m.err;
}
