/* The sums and means of overlapping windows, with the bits that Prometheus computes.
 *
 * Prometheus adds the values of a window in their order, which gives the plain sum s. It also adds
 * up the rounding error of each addition, which gives c. A sum is s + c, and a mean s / n + c / n.
 * Subtracting old values from s and c would round differently. But c is usually exact, and then
 * s + c is the true sum, rounded once. The true sum can slide.
 *
 * Let the magnitudes of all values add up to less than 2^a, and let no window have more than 2^b
 * values. Each value is split into three parts:
 *
 *   high   a multiple of 2^(a - 51);
 *   low    a multiple of q = 2^(a + b - 103), of at most 2^(a - 52);
 *   rest   at most q / 2.
 *
 * A sum of the high parts of a window is a multiple of their unit, and less than 2^53 units. So it
 * is exact in any order, and parts can be subtracted again. The same holds for the low parts.
 *
 * If no value of a window has a rest, then high + low is its true sum. All plain sums and their
 * errors are multiples of q, too. An error is at most 2^(a - 53), so their sum c is at most 2^50 q,
 * and exact. Therefore the sum is high + low, and c is (high - s) + low. If no value has a low part
 * either, as with integers, no addition is rounded, and s is high.
 *
 * Otherwise the rests add up to at most 2^b q / 2, and the roundings of c to at most 2^b q / 8. So
 * the results for low - 2^(b + 1) q and low + 2^(b + 1) q enclose that of Prometheus, because
 * rounding is monotonic. If they differ, which is rare, the window is computed from its values.
 *
 * Source of the splitting: Rump, Ogita and Oishi, "Accurate Floating-Point Summation Part I:
 * Faithful Rounding", SIAM J. Sci. Comput. 31 (2008). */
#include "over_time_private.h"

#include "avx2_private.h"
#include "range_eval_private.h"

#include "tide/base/assert.h"

/* Within these limits of 2^a, no sum overflows, and q is a normal number. */
#define MAGNITUDE_MIN 0x1p-900
#define MAGNITUDE_MAX 0x1p900
/* Shorter windows are added up faster than their values are split. */
#define WINDOW_MIN 160u
/* Independent sums in a loop over values, so that it is vectorized. */
#define LANES ((size_t)4)
/* Windows whose plain sums are computed together. They fill eight registers of AVX2. */
#define GROUP 32u

/* Adding a shift and subtracting it again rounds a number to a multiple of the shift's last bit. */
struct scale {
    double high_shift, low_shift;
    double error; /* 2^(b + 1) q. */
};

/* The sums of the parts of some values. The counts are doubles, so that one vector has them. */
struct parts {
    double high, low;
    double fine;    /* The number of values with a low part or a rest. */
    double inexact; /* The number of those with a rest. */
    double nans;    /* The number of NaNs, which have no parts. */
};

/* ---- Loops over values ---- */

TIDE__TWICE double magnitude(const double *values, size_t count)
{
    double lanes[2 * LANES] = {0}, sum = 0;
    size_t i = 0;

    for (; count - i >= 2 * LANES; i += 2 * LANES)
        for (size_t k = 0; k < 2 * LANES; k++)
            lanes[k] += isnan(values[i + k]) ? 0 : fabs(values[i + k]);
    for (; i < count; i++)
        sum += isnan(values[i]) ? 0 : fabs(values[i]);
    for (size_t k = 0; k < 2 * LANES; k++)
        sum += lanes[k];
    return sum;
}

TIDE__TWICE struct parts split(struct scale scale, double value)
{
    const double number = isnan(value) ? 0 : value;
    const double high = (number + scale.high_shift) - scale.high_shift;
    const double below = number - high;
    const double low = (below + scale.low_shift) - scale.low_shift;

    return (struct parts){.high = high,
                          .low = low,
                          .fine = below != 0 ? 1 : 0,
                          .inexact = low != below ? 1 : 0,
                          .nans = isnan(value) ? 1 : 0};
}

/* Adds parts to a sum, or subtracts them if sign is -1. */
TIDE__TWICE void parts_add(struct parts *sum, struct parts more, double sign)
{
    sum->high += sign * more.high;
    sum->low += sign * more.low;
    sum->fine += sign * more.fine;
    sum->inexact += sign * more.inexact;
    sum->nans += sign * more.nans;
}

/* Adds the parts of some values of one window to a sum, or subtracts them if sign is -1. */
TIDE__TWICE void values_add(struct parts *sum, struct scale scale, const double *values,
                            size_t count, double sign)
{
    size_t i = 0;

    if (count >= 2 * LANES) {
        double high[LANES] = {0}, low[LANES] = {0}, fine[LANES] = {0}, inexact[LANES] = {0},
               nans[LANES] = {0};

        for (; count - i >= LANES; i += LANES) {
#pragma GCC unroll 1 /* The compiler would not vectorize the unrolled loop. */
            for (size_t k = 0; k < LANES; k++) {
                const struct parts parts = split(scale, values[i + k]);

                high[k] += parts.high;
                low[k] += parts.low;
                fine[k] += parts.fine;
                inexact[k] += parts.inexact;
                nans[k] += parts.nans;
            }
        }
        for (size_t k = 0; k < LANES; k++)
            parts_add(sum, (struct parts){high[k], low[k], fine[k], inexact[k], nans[k]}, sign);
    }
    for (; i < count; i++)
        parts_add(sum, split(scale, values[i]), sign);
}

/* Adds each value to all sums, in their order. */
TIDE__TWICE void add_to_all(double *restrict sums, const double *restrict values, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const double value = values[i];

        for (size_t k = 0; k < GROUP; k++)
            sums[k] += value;
    }
}

/* Computes the plain sums of at most GROUP windows in one pass over their values. All sums get each
 * value. One is set to 0 where its window begins, and is read where it ends. */
TIDE__TWICE void plain_sums(const double *values, const uint32_t *lo, const uint32_t *hi,
                            size_t count, double *out)
{
    double sums[GROUP] = {0};
    uint32_t at = lo[0];
    size_t begun = 0, ended = 0;

    while (ended < count) {
        const bool begins = begun < count && lo[begun] <= hi[ended];
        const uint32_t border = begins ? lo[begun] : hi[ended];

        add_to_all(sums, values + at, border - at);
        at = border;
        if (begins) {
            sums[begun++] = 0;
        } else {
            out[ended] = sums[ended];
            ended++;
        }
    }
}

/* ---- Windows ---- */

struct slider {
    const struct tide__range_args *args;
    enum tide__reduction reduction; /* SUM or AVG. */
    struct scale scale;
    uint32_t lo, hi;  /* The current window, */
    struct parts sum; /* and the sum of its parts. */
    struct tide__work work;
};

/* Chooses the shifts for a series. Returns false if its values are too large or too small, or its
 * windows too short. */
TIDE__TWICE bool scale_init(const struct tide__range_args *args, struct scale *out)
{
    const uint32_t longest = tide__longest_window(args->windows);
    double total;
    int a, b;

    if (longest < WINDOW_MIN)
        return false;
    /* The factor covers the rounding errors of this sum and of the plain sums. */
    total = 1.001 * magnitude(args->values, args->windows->count);
    if (total > MAGNITUDE_MAX || (total < MAGNITUDE_MIN && total != 0))
        return false;
    (void)frexp(total, &a);
    (void)frexp(longest, &b);
    *out = (struct scale){.high_shift = ldexp(1.5, a - 51 + 52),
                          .low_shift = ldexp(1.5, a + b - 103 + 52),
                          .error = ldexp(1, b + 1 + a + b - 103)};
    return true;
}

/* Moves the window to the samples from lo to hi - 1. */
TIDE__TWICE void slider_move(struct slider *slider, uint32_t lo, uint32_t hi)
{
    const double *values = slider->args->values;

    TIDE_ASSERT_SLOW(lo >= slider->lo && hi >= slider->hi);
    if (lo >= slider->hi) {
        slider->sum = (struct parts){0};
        slider->lo = slider->hi = lo;
    }
    /* Old values leave first, so that the sum never has more values than a window. */
    values_add(&slider->sum, slider->scale, values + slider->lo, lo - slider->lo, -1);
    values_add(&slider->sum, slider->scale, values + slider->hi, hi - slider->hi, 1);
    slider->lo = lo;
    slider->hi = hi;
}

/* Returns the result for a window of `count` values with the true sum high + low. */
static inline double result_of(enum tide__reduction reduction, double high, double low,
                               double plain, double count)
{
    if (reduction == TIDE__REDUCE_SUM)
        return high + low;
    return plain / count + ((high - plain) + low) / count;
}

/* Sets the result of step s, whose window is not empty. Errors: those of tide__work_add(). */
static inline enum tide_err step_finish(struct slider *slider, size_t s, const struct parts *sum,
                                        double plain)
{
    const struct tide__range_args *args = slider->args;
    const uint32_t lo = args->windows->lo[s], count = args->windows->hi[s] - lo;
    const double error = sum->inexact > 0 ? slider->scale.error : 0;

    if (sum->nans > 0) {
        args->out[s] = NAN;
        return TIDE_OK;
    }
    args->out[s] = result_of(slider->reduction, sum->high, sum->low + error, plain, count);
    if (error == 0 ||
        args->out[s] == result_of(slider->reduction, sum->high, sum->low - error, plain, count))
        return TIDE_OK;
    args->out[s] = tide__window_reduce(slider->reduction, args->values + lo, count);
    return tide__work_add(&slider->work, count);
}

/* Computes at most GROUP steps, beginning with `first`. */
TIDE__TWICE enum tide_err group_run(struct slider *slider, size_t first, size_t count)
{
    const uint32_t *lo = slider->args->windows->lo + first, *hi = slider->args->windows->hi + first;
    struct parts sums[GROUP];
    double plain[GROUP];
    bool is_rounded = false;
    enum tide_err err = TIDE_OK;

    for (size_t k = 0; k < count; k++) {
        slider_move(slider, lo[k], hi[k]);
        sums[k] = slider->sum;
        plain[k] = sums[k].high;
        is_rounded = is_rounded || (sums[k].fine > 0 && sums[k].nans == 0);
    }
    if (slider->reduction == TIDE__REDUCE_AVG && is_rounded) {
        plain_sums(slider->args->values, lo, hi, count, plain);
        err = tide__work_add(&slider->work, hi[count - 1] - lo[0]);
    }
    for (size_t k = 0; err == TIDE_OK && k < count; k++)
        if (hi[k] > lo[k])
            err = step_finish(slider, first + k, &sums[k], plain[k]);
    return err;
}

TIDE__TWICE enum tide_err all_steps(const struct tide__range_args *args,
                                    enum tide__reduction reduction)
{
    const size_t steps = args->windows->step_count;
    struct slider slider = {.args = args, .reduction = reduction, .work.eval = args->call->eval};
    enum tide_err err = TIDE_OK;

    if (args->histograms != NULL || !scale_init(args, &slider.scale))
        return TIDE_ERR_UNSUPPORTED;
    for (size_t s = 0; err == TIDE_OK && s < steps; s += GROUP)
        err = group_run(&slider, s, steps - s < GROUP ? steps - s : GROUP);
    memcpy(args->out_present, args->windows->present1,
           args->windows->word_count * sizeof(*args->out_present));
    return err;
}

TIDE__AVX2 static enum tide_err all_steps_avx2(const struct tide__range_args *args,
                                               enum tide__reduction reduction)
{
    return all_steps(args, reduction);
}

static enum tide_err slide(const struct tide__range_args *args, enum tide__reduction reduction)
{
    return tide__has_avx2() ? all_steps_avx2(args, reduction) : all_steps(args, reduction);
}

enum tide_err tide__slide_sum_over_time(const struct tide__function *function,
                                        const struct tide__range_args *args)
{
    (void)function;
    return slide(args, TIDE__REDUCE_SUM);
}

enum tide_err tide__slide_avg_over_time(const struct tide__function *function,
                                        const struct tide__range_args *args)
{
    const struct tide__windows *w = args->windows;
    const bool divides = w->raw_before != NULL; /* The values are sums already. */
    const enum tide_err err = slide(args, divides ? TIDE__REDUCE_SUM : TIDE__REDUCE_AVG);

    (void)function;
    for (size_t s = 0; err == TIDE_OK && divides && s < w->step_count; s++)
        if (w->hi[s] > w->lo[s])
            args->out[s] /= tide__raw_count(w, s);
    return err;
}
