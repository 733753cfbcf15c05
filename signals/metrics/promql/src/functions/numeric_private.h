/* Helpers that the functions share. Each function does the
 * same operations in the same order as Prometheus 3.16 (promql/functions.go), so that results are
 * equal to the last bit. */
#ifndef TIDE_PROMQL_FUNCTIONS_NUMERIC_PRIVATE_H
#define TIDE_PROMQL_FUNCTIONS_NUMERIC_PRIVATE_H

#include "functions_private.h"
#include "kahan_private.h"

#include <math.h>

/* Converts milliseconds to seconds with the rounding of Go's Duration.Seconds(). */
static inline double tide__seconds(int64_t ms)
{
    int64_t whole = ms / 1000;
    int64_t nanoseconds = ms % 1000 * 1000000;

    return (double)whole + (double)nanoseconds / 1e9;
}

/* Returns the quantile of unsorted values, and sorts them. Returns NaN if q is NaN, -Inf if q is
 * below 0, and +Inf if q is above 1. */
double tide__quantile(double q, double *values, size_t count);

/* The place of a quantile between the values with the ranks low and low + 1. Ranks begin with 0. */
struct tide__rank {
    size_t low;
    double weight; /* Share of the second value in the quantile, from 0 to 1. */
};
/* Returns the place of the quantile q in [0, 1] among `count` values, at least one. */
static inline struct tide__rank tide__rank_of(double q, size_t count)
{
    const double rank = q * (double)(count - 1);
    const double lower = floor(rank);

    return (struct tide__rank){(size_t)lower, rank - lower};
}
static inline double tide__rank_value(struct tide__rank rank, const double pair[2])
{
    /* Infinity times 0 would be NaN, and the shares of equal values may not add up to them. */
    if (rank.weight == 0 || (pair[0] == pair[1] && pair[0] != 0))
        return pair[0];
    return pair[0] * (1 - rank.weight) + pair[1] * rank.weight;
}
/* Returns whether a value comes before another in the order of ranks: NaN first, -0 before 0. */
static inline bool tide__ranks_before(double a, double b)
{
    return a < b || (isnan(a) && !isnan(b)) || (a == 0 && b == 0 && signbit(a) > signbit(b));
}
/* Finds the values with the ranks `low` and low + 1, or the first one twice if it is the last.
 * Changes the order of the values. */
void tide__rank_pair(double *values, size_t count, size_t low, double pair[2]);
/* Moves the values with the ranks from `first` to end - 1 to these places, in any order. */
void tide__select_ranks(double *values, size_t count, size_t first, size_t end);

static inline bool tide__quantile_is_valid(double q)
{
    return q >= 0 && q <= 1; /* False for NaN. */
}
/* Adds the warning that q is outside [0, 1]. */
void tide__quantile_warn(const struct tide__call *call, size_t arg, double q);

/* ---- Windows of plain reductions ---- */

enum tide__reduction { TIDE__REDUCE_SUM, TIDE__REDUCE_AVG, TIDE__REDUCE_MIN, TIDE__REDUCE_MAX };

/* Reduces one window of at least one value. This is the reference implementation. */
double tide__window_reduce(enum tide__reduction reduction, const double *values, size_t count);

/* Reduces all windows that are not empty, four at a time. The results equal those of
 * tide__window_reduce() bit for bit, except for the payload of a NaN. Returns false and does
 * nothing if the processor has no AVX2. */
bool tide__windows_reduce_avx2(enum tide__reduction reduction, const struct tide__windows *w,
                               const double *values, double *out);

/* Returns the population variance of at least one value. tide__windows_variance_avx2() computes it
 * for all windows and returns false if the processor has no AVX2. */
double tide__window_variance(const double *values, size_t count);
bool tide__windows_variance_avx2(const struct tide__windows *w, const double *values, double *out);

/* The compensated sums for a linear regression: x is a time in seconds, and y a value. */
struct tide__regression_sums {
    double x, y, xy, xx;
};
/* Computes them with times since at_ms. Returns false if the processor has no AVX2, or if a sum is
 * not finite. */
bool tide__regression_sums_avx2(const int64_t *times_ms, const double *values, size_t count,
                                int64_t at_ms, struct tide__regression_sums *out);

/* These equal Go's math.Min and math.Max: NaN wins over everything except the infinity that the
 * function looks for, and -0 is less than 0. */
static inline double tide__go_min(double a, double b)
{
    if (a == -INFINITY || b == -INFINITY)
        return -INFINITY;
    if (isnan(a) || isnan(b))
        return NAN;
    if (a == 0 && a == b)
        return signbit(a) ? a : b;
    return a < b ? a : b;
}

static inline double tide__go_max(double a, double b)
{
    if (isinf(a) && a > 0)
        return a;
    if (isinf(b) && b > 0)
        return b;
    if (isnan(a) || isnan(b))
        return NAN;
    if (a == 0 && b == 0)
        return signbit(a) ? b : a;
    return a > b ? a : b;
}

#endif
