/* Resets, changes, linear regression and double exponential smoothing of windows. */
#include "over_time_private.h"

#include "rate_private.h"

/* ---- Resets and changes ---- */

static bool is_reset(double before, double v)
{
    return v < before;
}

static bool is_change(double before, double v)
{
    return v != before && !(isnan(v) && isnan(before));
}

/* Counts events between neighbouring samples. A window's count is the difference of two running
 * counts, which is exact. Resets that `starts` reveals count as well; `starts` may be NULL. */
static void count_events(const struct tide__range_args *args, const int64_t *starts,
                         bool (*is_event)(double before, double v))
{
    const struct tide__windows *w = args->windows;
    const int64_t *t = w->times_ms;
    bool anchored = tide__extended_selector(args->call) != NULL;
    uint32_t *events = args->scratch; /* The number of events among the first i + 1 samples. */

    memcpy(args->out_present, w->present1, w->word_count * sizeof(*w->present1));
    if (w->count == 0)
        return;
    events[0] = 0;
    for (size_t i = 1; i < w->count; i++) {
        bool is = is_event(args->values[i - 1], args->values[i]);

        if (starts != NULL)
            is = is || tide_start_resets(starts[i - 1], t[i - 1], starts[i], t[i]);
        events[i] = events[i - 1] + (is ? 1 : 0);
    }
    for (size_t s = 0; s < w->step_count; s++)
        if (w->hi[s] > w->lo[s])
            args->out[s] =
                (double)(events[w->hi[s] - 1] - events[anchored ? tide__anchor(w, s) : w->lo[s]]);
}

void tide__fn_resets(const struct tide__range_args *args)
{
    count_events(args, args->starts_ms, is_reset);
}

void tide__fn_changes(const struct tide__range_args *args)
{
    count_events(args, NULL, is_change);
}

/* The running counts make both functions slide as they are, if they get all steps at once. */
static enum tide_err count_all_steps(const struct tide__function *function,
                                     const struct tide__range_args *args)
{
    if (args->histograms != NULL)
        return function->mixed(function, args) ? TIDE_OK : TIDE_ERR_NO_MEMORY;
    function->range(args);
    return TIDE_OK;
}

enum tide_err tide__slide_resets(const struct tide__function *function,
                                 const struct tide__range_args *args)
{
    return count_all_steps(function, args);
}

enum tide_err tide__slide_changes(const struct tide__function *function,
                                  const struct tide__range_args *args)
{
    return count_all_steps(function, args);
}

/* ---- Linear regression ---- */

struct line {
    double slope;
    double intercept; /* The value at at_ms. */
};

static struct tide__regression_sums regression_sums(const int64_t *times_ms, const double *values,
                                                    size_t count, int64_t at_ms)
{
    struct tide__kahan x = {0}, y = {0}, xy = {0}, xx = {0};

    for (size_t i = 0; i < count; i++) {
        double seconds = (double)(times_ms[i] - at_ms) / 1e3;

        tide__kahan_add(&x, seconds);
        tide__kahan_add(&y, values[i]);
        tide__kahan_add(&xy, seconds * values[i]);
        tide__kahan_add(&xx, seconds * seconds);
    }
    return (struct tide__regression_sums){x.sum + x.lost, y.sum + y.lost, xy.sum + xy.lost,
                                          xx.sum + xx.lost};
}

/* Fits a line to at least two samples by least squares. x is the time in seconds since at_ms. */
static struct line regression(const int64_t *times_ms, const double *values, size_t count,
                              int64_t at_ms)
{
    const double n = (double)count;
    struct tide__regression_sums sums;
    size_t equal = 1;
    double slope;

    while (equal < count && values[equal] == values[0])
        equal++;
    if (equal == count)
        return isinf(values[0]) ? (struct line){NAN, NAN} : (struct line){0, values[0]};
    if (!tide__regression_sums_avx2(times_ms, values, count, at_ms, &sums))
        sums = regression_sums(times_ms, values, count, at_ms);
    slope = (sums.xy - sums.x * sums.y / n) / (sums.xx - sums.x * sums.x / n);
    return (struct line){slope, sums.y / n - slope * sums.x / n};
}

void tide__fn_deriv(const struct tide__range_args *args)
{
    const struct tide__windows *w = args->windows;

    for (size_t s = 0; s < w->step_count; s++) {
        uint32_t lo = w->lo[s];

        if (!tide__bit(w->present2, s))
            continue;
        /* A time near the window keeps x and the rounding errors small. */
        args->out[s] =
            regression(w->times_ms + lo, args->values + lo, w->hi[s] - lo, w->times_ms[lo]).slope;
        tide__bit_set(args->out_present, s);
    }
}

void tide__fn_predict_linear(const struct tide__range_args *args)
{
    const struct tide__windows *w = args->windows;
    const double *ahead_seconds = args->call->args[1].scalar;

    for (size_t s = 0; s < w->step_count; s++) {
        uint32_t lo = w->lo[s];
        struct line line;

        if (!tide__bit(w->present2, s))
            continue;
        line = regression(w->times_ms + lo, args->values + lo, w->hi[s] - lo, w->step_ms[s]);
        args->out[s] = line.slope * ahead_seconds[s] + line.intercept;
        tide__bit_set(args->out_present, s);
    }
}

/* ---- Double exponential smoothing ---- */

enum tide_err tide__fn_double_exponential_smoothing_check(const struct tide__range_args *args)
{
    const struct tide__call *call = args->call;

    for (size_t s = 0; s < call->step_count; s++) {
        double smoothing = call->args[1].scalar[s];
        double trend = call->args[2].scalar[s];

        if (!tide__bit(args->windows->present1, s))
            continue;
        if (smoothing <= 0 || smoothing >= 1)
            return tide__eval_fail(call->eval, TIDE_ERR_EXECUTION,
                                   "invalid smoothing factor. Expected: 0 < sf < 1, got: %f",
                                   smoothing);
        if (trend <= 0 || trend >= 1)
            return tide__eval_fail(call->eval, TIDE_ERR_EXECUTION,
                                   "invalid trend factor. Expected: 0 < tf < 1, got: %f", trend);
    }
    return TIDE_OK;
}

static double smooth(const double *values, size_t count, double smoothing, double trend_factor)
{
    double before = 0;
    double level = values[0];
    double trend = values[1] - values[0];

    for (size_t i = 1; i < count; i++) {
        double observed = smoothing * values[i];
        double expected;

        if (i > 1)
            trend = trend_factor * (level - before) + (1 - trend_factor) * trend;
        expected = (1 - smoothing) * (level + trend);
        before = level;
        level = observed + expected;
    }
    return level;
}

void tide__fn_double_exponential_smoothing(const struct tide__range_args *args)
{
    const struct tide__windows *w = args->windows;

    for (size_t s = 0; s < w->step_count; s++) {
        if (!tide__bit(w->present2, s))
            continue;
        args->out[s] = smooth(args->values + w->lo[s], w->hi[s] - w->lo[s],
                              args->call->args[1].scalar[s], args->call->args[2].scalar[s]);
        tide__bit_set(args->out_present, s);
    }
}
