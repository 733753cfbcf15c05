#include "over_time_private.h"

#define EXTREME_LANES 8u

/* ---- One window ---- */

static double window_sum(const double *values, size_t count)
{
    struct tide__kahan k = {0};

    for (size_t i = 0; i < count; i++)
        tide__kahan_add(&k, values[i]);
    return isinf(k.sum) ? k.sum : k.sum + k.lost;
}

/* Returns the sum divided by the count. If the sum would overflow, continues with a running mean
 * from that sample on. */
static double window_avg(const double *values, size_t count)
{
    struct tide__kahan sum = {values[0], 0};
    struct tide__kahan mean;
    size_t i = 1;
    double n;

    for (; i < count; i++) {
        struct tide__kahan next = sum;

        tide__kahan_add(&next, values[i]);
        if (isinf(next.sum))
            break;
        sum = next;
    }
    n = (double)i;
    if (i == count)
        return sum.sum / n + sum.lost / n;
    mean = (struct tide__kahan){sum.sum / n, sum.lost / n};
    for (; i < count; i++) {
        double share;

        n = (double)(i + 1);
        share = (n - 1) / n;
        mean = (struct tide__kahan){share * mean.sum, share * mean.lost};
        tide__kahan_add(&mean, values[i] / n);
    }
    return mean.sum + mean.lost;
}

/* Returns the greatest value, or the least one if sign is -1, and NaN only if all values are NaN.
 * Comparisons with a single result would wait for each other, so there are several. */
static double window_extreme(const double *values, size_t count, double sign)
{
    double best[EXTREME_LANES];
    size_t i = 0;

    while (i + 1 < count && isnan(values[i]))
        i++;
    for (size_t k = 0; k < EXTREME_LANES; k++)
        best[k] = sign * values[i];
    for (; count - i >= EXTREME_LANES; i += EXTREME_LANES)
        for (size_t k = 0; k < EXTREME_LANES; k++)
            best[k] = sign * values[i + k] > best[k] ? sign * values[i + k] : best[k];
    for (; i < count; i++)
        best[0] = sign * values[i] > best[0] ? sign * values[i] : best[0];
    for (size_t k = 1; k < EXTREME_LANES; k++)
        best[0] = best[k] > best[0] ? best[k] : best[0];
    /* 0 and -0 are equal. The first one counts, as if the values were compared in their order. */
    for (i = 0; best[0] == 0 && i < count; i++)
        if (values[i] == 0)
            return values[i];
    return sign * best[0];
}

double tide__window_reduce(enum tide__reduction reduction, const double *values, size_t count)
{
    switch (reduction) {
    case TIDE__REDUCE_SUM:
        return window_sum(values, count);
    case TIDE__REDUCE_AVG:
        return window_avg(values, count);
    case TIDE__REDUCE_MIN:
        return window_extreme(values, count, -1);
    case TIDE__REDUCE_MAX:
        break;
    }
    return window_extreme(values, count, 1);
}

/* Uses Welford's method with compensated sums for both running values. */
double tide__window_variance(const double *values, size_t count)
{
    struct tide__kahan mean = {0};
    struct tide__kahan squares = {0};

    for (size_t i = 0; i < count; i++) {
        double difference = values[i] - (mean.sum + mean.lost);

        tide__kahan_add(&mean, difference / (double)(i + 1));
        tide__kahan_add(&squares, difference * (values[i] - (mean.sum + mean.lost)));
    }
    return (squares.sum + squares.lost) / (double)count;
}

/* ---- All windows ---- */

static void set_present1(const struct tide__range_args *args)
{
    const struct tide__windows *w = args->windows;

    memcpy(args->out_present, w->present1, w->word_count * sizeof(*w->present1));
}

static void reduce(const struct tide__range_args *args, enum tide__reduction reduction)
{
    const struct tide__windows *w = args->windows;

    set_present1(args);
    if (tide__windows_reduce_avx2(reduction, w, args->values, args->out))
        return;
    for (size_t s = 0; s < w->step_count; s++)
        if (w->hi[s] > w->lo[s])
            args->out[s] =
                tide__window_reduce(reduction, args->values + w->lo[s], w->hi[s] - w->lo[s]);
}

void tide__fn_sum_over_time(const struct tide__range_args *args)
{
    reduce(args, TIDE__REDUCE_SUM);
}

void tide__fn_avg_over_time(const struct tide__range_args *args)
{
    const bool divides = args->windows->raw_before != NULL; /* The values are sums already. */

    reduce(args, divides ? TIDE__REDUCE_SUM : TIDE__REDUCE_AVG);
    for (size_t s = 0; divides && s < args->windows->step_count; s++)
        if (args->windows->hi[s] > args->windows->lo[s])
            args->out[s] /= tide__raw_count(args->windows, s);
}

void tide__fn_min_over_time(const struct tide__range_args *args)
{
    reduce(args, TIDE__REDUCE_MIN);
}

void tide__fn_max_over_time(const struct tide__range_args *args)
{
    reduce(args, TIDE__REDUCE_MAX);
}

void tide__fn_count_over_time(const struct tide__range_args *args)
{
    const struct tide__windows *w = args->windows;

    for (size_t s = 0; s < w->step_count; s++)
        args->out[s] = tide__raw_count(w, s);
    set_present1(args);
}

void tide__fn_first_over_time(const struct tide__range_args *args)
{
    const struct tide__windows *w = args->windows;

    for (size_t s = 0; s < w->step_count; s++)
        if (w->hi[s] > w->lo[s])
            args->out[s] = args->values[w->lo[s]];
    set_present1(args);
}

void tide__fn_last_over_time(const struct tide__range_args *args)
{
    const struct tide__windows *w = args->windows;

    for (size_t s = 0; s < w->step_count; s++)
        if (w->hi[s] > w->lo[s])
            args->out[s] = args->values[w->hi[s] - 1];
    set_present1(args);
}

void tide__fn_present_over_time(const struct tide__range_args *args)
{
    for (size_t s = 0; s < args->windows->step_count; s++)
        args->out[s] = 1;
    set_present1(args);
}

static void variance(const struct tide__range_args *args, bool root)
{
    const struct tide__windows *w = args->windows;

    set_present1(args);
    if (!tide__windows_variance_avx2(w, args->values, args->out))
        for (size_t s = 0; s < w->step_count; s++)
            if (w->hi[s] > w->lo[s])
                args->out[s] = tide__window_variance(args->values + w->lo[s], w->hi[s] - w->lo[s]);
    for (size_t s = 0; root && s < w->step_count; s++)
        if (tide__bit(w->present1, s))
            args->out[s] = sqrt(args->out[s]);
}

void tide__fn_stdvar_over_time(const struct tide__range_args *args)
{
    variance(args, false);
}

void tide__fn_stddev_over_time(const struct tide__range_args *args)
{
    variance(args, true);
}

/* ---- Times of samples ---- */

static double seconds_at(const struct tide__windows *w, uint32_t i)
{
    return (double)w->times_ms[i] / 1000;
}

void tide__fn_ts_of_first_over_time(const struct tide__range_args *args)
{
    const struct tide__windows *w = args->windows;

    for (size_t s = 0; s < w->step_count; s++)
        if (w->hi[s] > w->lo[s])
            args->out[s] = seconds_at(w, w->lo[s]);
    set_present1(args);
}

void tide__fn_ts_of_last_over_time(const struct tide__range_args *args)
{
    const struct tide__windows *w = args->windows;

    for (size_t s = 0; s < w->step_count; s++)
        if (w->hi[s] > w->lo[s])
            args->out[s] = seconds_at(w, w->hi[s] - 1);
    set_present1(args);
}

uint32_t tide__last_extreme(const double *values, uint32_t lo, uint32_t hi, double sign)
{
    uint32_t best = lo;

    for (uint32_t i = lo; i < hi; i++)
        if (sign * values[i] >= sign * values[best] || isnan(values[best]))
            best = i;
    return best;
}

static void ts_of_extreme(const struct tide__range_args *args, double sign)
{
    const struct tide__windows *w = args->windows;

    for (size_t s = 0; s < w->step_count; s++)
        if (w->hi[s] > w->lo[s])
            args->out[s] =
                seconds_at(w, tide__last_extreme(args->values, w->lo[s], w->hi[s], sign));
    set_present1(args);
}

void tide__fn_ts_of_min_over_time(const struct tide__range_args *args)
{
    ts_of_extreme(args, -1);
}

void tide__fn_ts_of_max_over_time(const struct tide__range_args *args)
{
    ts_of_extreme(args, 1);
}
