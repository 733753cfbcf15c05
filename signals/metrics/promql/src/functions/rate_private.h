/* Shared by the files that compute rate, increase, delta and similar functions. */
#ifndef TIDE_PROMQL_FUNCTIONS_RATE_PRIVATE_H
#define TIDE_PROMQL_FUNCTIONS_RATE_PRIVATE_H

#include "numeric_private.h"

/* Selects one of the three functions, which all compute the difference over a window. */
struct tide__rate_kind {
    bool is_counter; /* Decreasing values are counter resets. */
    bool is_rate;    /* Divide by the window's length in seconds. */
};

/* Values that depend only on timestamps. They are computed once for all series with the same
 * timestamps, usually those of one scrape target. The arrays have one entry for each step, which is
 * 0 if the window has fewer than two samples. */
struct tide__rate_plan {
    uint32_t *first; /* Index of the first and the last sample in the window. */
    uint32_t *last;
    double *sampled;  /* Seconds between the first and the last sample. */
    double *to_start; /* Seconds to extrapolate before the first and after the last sample. */
    double *to_end;
    /* Multiplier of the difference, unless the counter's zero point shortens the extrapolation. */
    double *factor;
    double *limit; /* A value slightly above to_start. */
};

/* Returns the number of scrape intervals between two samples, with those of omitted samples. */
static inline double tide__intervals(const struct tide__windows *w, uint32_t first, uint32_t last)
{
    return w->raw_before == NULL ? last - first
                                 : (double)(w->raw_before[last + 1] - w->raw_before[first + 1]);
}

void *tide__rate_prepare(const struct tide__windows *w, struct tide_arena *arena);
void *tide__increase_prepare(const struct tide__windows *w, struct tide_arena *arena);

/* Returns the selector of the call's range vector if it is `anchored` or `smoothed`, otherwise
 * NULL. */
const struct tide_selector *tide__extended_selector(const struct tide__call *call);
/* Returns the index of the sample that gives the value at the start of window s, for an `anchored`
 * or `smoothed` selector. This is the last sample at or before the start, if it is within the
 * lookback; otherwise the first sample in the window. */
static inline uint32_t tide__anchor(const struct tide__windows *w, size_t s)
{
    uint32_t lo = w->lo[s];

    return lo > 0 && w->times_ms[lo - 1] > w->start_ms[s] - w->lookback_ms ? lo - 1 : lo;
}
/* The first and last sample that a window of an `anchored` or `smoothed` selector uses. */
struct tide__reach {
    uint32_t first;
    uint32_t last;
};
/* Finds the samples for window s. Returns false if no sample is close enough. */
bool tide__reach_of(const struct tide__windows *w, size_t s, bool smoothed,
                    struct tide__reach *out);
/* Computes the functions with exact values at the borders instead of extrapolation. */
void tide__rate_extended(const struct tide__range_args *args, struct tide__rate_kind kind,
                         bool smoothed);

/* Replaces the samples of a window by the points that an `anchored` or `smoothed` selector returns:
 * one at each border and the samples between them. Both arrays need room for two more entries.
 * Returns the new number of points, which is 0 or at least 2. Source: Prometheus, promql/engine.go,
 * extendFloats. */
size_t tide__extend(int64_t *times_ms, double *values, size_t count, int64_t start_ms,
                    int64_t end_ms, bool smoothed);

/* Returns the result for a counter whose window starts at `first` and grows by `growth`. */
double tide__counter_step(const struct tide__rate_plan *plan, size_t s, double first, double growth,
                          bool is_rate, double range_seconds);

/* rate_start_timestamps.c. args->starts_ms must not be NULL, except for tide__starts_inside(). */

/* Returns true if sample i > 0 has a start time before the previous sample that contradicts it. */
bool tide__start_overlaps(const struct tide__range_args *args, uint32_t i);
void tide__warn_start_overlap(const struct tide__range_args *args);
/* Returns true if the first sample of window s has a start time inside the window. The window must
 * have a sample. */
bool tide__starts_inside(const struct tide__range_args *args, size_t s);
/* Returns the factor that extrapolates the growth since that start time to the whole window. */
double tide__factor_from_start(const struct tide__range_args *args, size_t s, bool is_rate);
void tide__counter_from_starts(const struct tide__range_args *args, bool is_rate);

#endif
