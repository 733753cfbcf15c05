/* rate, increase and delta of `anchored` and `smoothed` selectors. They use samples outside the
 * window instead of extrapolation. With `anchored`, the last sample at or before the start gives
 * the value at the start. With `smoothed`, the values at both borders are interpolated. Source:
 * Prometheus proposal PROM-52; for start timestamps, Prometheus 3.16, promql/functions.go. */
#include "rate_private.h"

bool tide__reach_of(const struct tide__windows *w, size_t s, bool smoothed, struct tide__reach *out)
{
    uint32_t lo = w->lo[s];
    uint32_t hi = w->hi[s]; /* The first sample after the end. */
    bool before = tide__anchor(w, s) < lo;
    bool after = smoothed && hi < w->count && w->times_ms[hi] <= w->end_ms[s] + w->lookback_ms;
    bool ends_on_sample = hi > lo && w->times_ms[hi - 1] == w->end_ms[s];

    if (hi == lo && !(before && after))
        return false;
    out->first = tide__anchor(w, s);
    out->last = after && !ends_on_sample ? hi : hi - 1;
    return true;
}

struct point {
    int64_t ts_ms;
    int64_t start_ms; /* 0: unknown. */
    double value;
};

struct window {
    const struct tide__range_args *args;
    bool is_counter, smoothed;
    int64_t start_ms, end_ms;
    struct tide__reach reach;
};

static struct point sample_at(const struct window *w, uint32_t i)
{
    const struct tide__range_args *args = w->args;

    return (struct point){args->windows->times_ms[i],
                          w->is_counter && args->starts_ms != NULL ? args->starts_ms[i] : 0,
                          args->values[i]};
}

static bool has_new_start(struct point before, struct point sample)
{
    return tide_start_resets(before.start_ms, before.ts_ms, sample.start_ms, sample.ts_ms);
}

/* Returns whether the counter of a sample is known to have started after ts_ms. */
static bool starts_after(struct point sample, int64_t ts_ms)
{
    return sample.start_ms != 0 && sample.start_ms > ts_ms && sample.start_ms < sample.ts_ms;
}

static bool starts_within_lookback(const struct window *w, struct point sample)
{
    return starts_after(sample, w->start_ms - w->args->windows->lookback_ms);
}

/* Returns the value at a time between two points. If a counter was reset between them,
 * interpolation starts from 0. */
static double value_between(const struct window *w, struct point from, struct point to,
                            int64_t at_ms)
{
    if (!w->smoothed)
        return from.value;
    if (w->is_counter && to.value < from.value)
        from.value = 0;
    return from.value +
           (to.value - from.value) * (double)(at_ms - from.ts_ms) / (double)(to.ts_ms - from.ts_ms);
}

/* Returns the point at a border of the window. `outer` is the first or the last sample that the
 * window uses. The start of a counter counts as a sample with the value 0. */
static struct point border_at(const struct window *w, int64_t at_ms, uint32_t outer)
{
    const struct point sample = sample_at(w, outer);
    const uint32_t next = sample.ts_ms > at_ms ? outer : outer + 1;
    struct point border = {at_ms, sample.start_ms > at_ms ? 0 : sample.start_ms, sample.value};
    struct point before, after, zero;

    if (sample.ts_ms == at_ms)
        return sample;
    if (next > w->reach.last)
        return border;
    after = sample_at(w, next);
    zero = (struct point){after.start_ms, after.start_ms, 0};
    if (next == w->reach.first) {
        if (starts_within_lookback(w, after))
            border.value = zero.ts_ms > at_ms ? 0 : value_between(w, zero, after, at_ms);
        return border;
    }
    before = sample_at(w, next - 1);
    if (starts_after(after, at_ms)) {
        after = zero;
        border.start_ms = before.start_ms > at_ms ? 0 : before.start_ms;
    } else if (has_new_start(before, after)) {
        before = zero;
        border.start_ms = zero.start_ms;
    }
    border.value = value_between(w, before, after, at_ms);
    return border;
}

/* Returns what a counter reset has subtracted between two points. */
static double lost_between(struct point before, struct point sample)
{
    return sample.value < before.value || has_new_start(before, sample) ? before.value : 0;
}

static double difference(const struct window *w)
{
    const struct point left = border_at(w, w->start_ms, w->reach.first),
                       right = border_at(w, w->end_ms, w->reach.last);
    struct point before = left;
    double lost = 0;

    if (!w->is_counter)
        return right.value - left.value;
    for (uint32_t i = w->reach.first; i <= w->reach.last; i++) {
        const struct point sample = sample_at(w, i);

        if (sample.ts_ms <= w->start_ms || sample.ts_ms >= w->end_ms)
            continue;
        lost += lost_between(before, sample);
        before = sample;
    }
    return right.value - left.value + (lost + lost_between(before, right));
}

/* Sets the samples of window s. Returns false if it has no result. */
static bool reach_find(struct window *w, size_t s)
{
    const struct tide__windows *all = w->args->windows;
    const uint32_t next = all->hi[s];

    if (tide__reach_of(all, s, w->smoothed, &w->reach))
        return true;
    /* One sample after the window is enough if its counter had started by the window's end. */
    w->reach = (struct tide__reach){next, next};
    return w->smoothed && next < all->count &&
           all->times_ms[next] <= w->end_ms + all->lookback_ms &&
           starts_within_lookback(w, sample_at(w, next)) &&
           !starts_after(sample_at(w, next), w->end_ms);
}

void tide__rate_extended(const struct tide__range_args *args, struct tide__rate_kind kind,
                         bool smoothed)
{
    const struct tide__windows *w = args->windows;
    double range_seconds = tide__seconds(w->range_ms);

    for (size_t s = 0; s < w->step_count; s++) {
        struct window window = {.args = args,
                                .is_counter = kind.is_counter,
                                .smoothed = smoothed,
                                .start_ms = w->start_ms[s],
                                .end_ms = w->end_ms[s]};
        double v;

        if (!reach_find(&window, s))
            continue;
        v = difference(&window);
        args->out[s] = kind.is_rate ? v / range_seconds : v;
        tide__bit_set(args->out_present, s);
    }
}

/* Interpolates between samples i and i + 1. */
static double line(const int64_t *t, const double *v, size_t i, int64_t at_ms)
{
    return v[i] + (v[i + 1] - v[i]) * (double)(at_ms - t[i]) / (double)(t[i + 1] - t[i]);
}

size_t tide__extend(int64_t *times_ms, double *values, size_t count, int64_t start_ms,
                    int64_t end_ms, bool smoothed)
{
    size_t first = 0;
    size_t last = count - 1;
    size_t between;
    double left;
    double right;

    if (count == 0)
        return 0;
    while (first + 1 < count && times_ms[first + 1] <= start_ms)
        first++;
    while (smoothed && last > 0 && times_ms[last - 1] >= end_ms)
        last--;
    if (times_ms[last] <= start_ms)
        return 0;
    left = smoothed && times_ms[first] < start_ms ? line(times_ms, values, first, start_ms)
                                                  : values[first];
    right = times_ms[last] > end_ms && last > 0 ? line(times_ms, values, last - 1, end_ms)
                                                : values[last];
    if (times_ms[first] <= start_ms)
        first++;
    between = last + (times_ms[last] < end_ms ? 1 : 0);
    between = between > first ? between - first : 0;
    memmove(times_ms + 1, times_ms + first, between * sizeof(*times_ms));
    memmove(values + 1, values + first, between * sizeof(*values));
    times_ms[0] = start_ms;
    values[0] = left;
    times_ms[between + 1] = end_ms;
    values[between + 1] = right;
    return between + 2;
}
