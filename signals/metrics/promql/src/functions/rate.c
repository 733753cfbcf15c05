#include "rate_private.h"

#include "avx2_private.h"

/* The fast check in counter_step() is used only above this value. Below, subnormal numbers
 * invalidate its error bound. */
#define SCALED_MIN 1e-290

/* ---- Extrapolation ---- */

/* Returns the factor that extrapolates the difference between the first and last sample to the
 * whole window. */
static double extrapolation(double sampled, double to_start, double to_end, bool is_rate,
                            double range_seconds)
{
    double factor = (sampled + to_start + to_end) / sampled;

    return is_rate ? factor / range_seconds : factor;
}

/* Begins a plan with what has to be looked up for each step. Times are still milliseconds, and
 * `factor` is the number of intervals between the samples. Steps without a result are computed like
 * the others, which is cheaper than a branch, so they get harmless inputs. */
static void plan_windows(const struct tide__windows *w, const struct tide__rate_plan *plan)
{
    for (size_t s = 0; s < w->step_count; s++) {
        const uint32_t first = w->lo[s], last = w->hi[s] - 1;

        if (!tide__bit(w->present2, s)) {
            plan->first[s] = plan->last[s] = 0;
            plan->sampled[s] = plan->to_start[s] = plan->to_end[s] = plan->factor[s] = 0;
            continue;
        }
        plan->first[s] = first;
        plan->last[s] = last;
        plan->sampled[s] = (double)(w->times_ms[last] - w->times_ms[first]);
        plan->to_start[s] = (double)(w->times_ms[first] - w->start_ms[s]);
        plan->to_end[s] = (double)(w->end_ms[s] - w->times_ms[last]);
        plan->factor[s] = tide__intervals(w, first, last);
    }
}

/* Completes what plan_windows() began, in place. `divisor` is the range in seconds for rate(), and
 * otherwise 1. A step needs six divisions, so this loop has no branches and is vectorized. */
TIDE__TWICE void plan_factors(double *restrict sampled, double *restrict to_start,
                              double *restrict to_end, double *restrict factor,
                              double *restrict limit, size_t count, double divisor)
{
    for (size_t s = 0; s < count; s++) {
        const double intervals = factor[s], seconds = sampled[s] / 1000;
        const double between = seconds / intervals;
        /* If the border is at most 1.1 average sample intervals away, extrapolate to the border.
         * Otherwise extrapolate by half an interval. Without intervals, `near` is NaN. */
        const double near = between * 1.1;
        double before = to_start[s] / 1000, after = to_end[s] / 1000, whole;

        before = before >= near ? between / 2 : before;
        after = after >= near ? between / 2 : after;
        whole = extrapolation(seconds, before, after, true, divisor);
        sampled[s] = seconds;
        to_start[s] = before;
        to_end[s] = after;
        factor[s] = intervals > 0 ? whole : 0;
        limit[s] = before * (1 + 1e-9);
    }
}

TIDE__AVX2 static void plan_factors_avx2(const struct tide__rate_plan *plan, size_t count,
                                         double divisor)
{
    plan_factors(plan->sampled, plan->to_start, plan->to_end, plan->factor, plan->limit, count,
                 divisor);
}

static void *prepare(const struct tide__windows *w, struct tide_arena *arena, bool is_rate)
{
    size_t n = w->step_count;
    struct tide__rate_plan *plan = tide_arena_alloc(arena, sizeof(*plan));
    double *doubles = tide_arena_alloc(arena, n * 5 * sizeof(*doubles));
    uint32_t *indices = tide_arena_alloc(arena, n * 2 * sizeof(*indices));
    const double divisor = is_rate ? tide__seconds(w->range_ms) : 1;

    if (plan == NULL || doubles == NULL || indices == NULL)
        return NULL;
    *plan = (struct tide__rate_plan){.first = indices,
                                     .last = indices + n,
                                     .sampled = doubles,
                                     .to_start = doubles + n,
                                     .to_end = doubles + 2 * n,
                                     .factor = doubles + 3 * n,
                                     .limit = doubles + 4 * n};
    plan_windows(w, plan);
    if (n > 1 && tide__has_avx2())
        plan_factors_avx2(plan, n, divisor);
    else
        plan_factors(plan->sampled, plan->to_start, plan->to_end, plan->factor, plan->limit, n,
                     divisor);
    return plan;
}

void *tide__rate_prepare(const struct tide__windows *w, struct tide_arena *arena)
{
    return prepare(w, arena, true);
}

void *tide__increase_prepare(const struct tide__windows *w, struct tide_arena *arena)
{
    return prepare(w, arena, false);
}

/* A counter is never negative. If its line reaches zero within the window, extrapolation stops
 * there. */
static double counter_factor(const struct tide__rate_plan *plan, size_t s, double first,
                             double growth, bool is_rate, double range_seconds)
{
    double to_start = plan->to_start[s];
    double to_zero = plan->sampled[s] * (first / growth);

    if (to_zero < to_start)
        to_start = to_zero;
    return extrapolation(plan->sampled[s], to_start, plan->to_end[s], is_rate, range_seconds);
}

static inline double counter_step(const struct tide__rate_plan *plan, size_t s, double first,
                                  double growth, bool is_rate, double range_seconds)
{
    double scaled = plan->limit[s] * growth;

    /* This avoids two divisions in most cases. If sampled * first / growth exceeds the slightly
     * enlarged limit, it also exceeds to_start. Otherwise use the exact formula. All conditions are
     * one branch, because whether a counter grows cannot be predicted. */
    if ((growth > 0) & (first >= 0) &
        !((scaled >= SCALED_MIN) & (plan->sampled[s] * first > scaled)))
        return growth * counter_factor(plan, s, first, growth, is_rate, range_seconds);
    return growth * plan->factor[s];
}

double tide__counter_step(const struct tide__rate_plan *plan, size_t s, double first, double growth,
                          bool is_rate, double range_seconds)
{
    return counter_step(plan, s, first, growth, is_rate, range_seconds);
}

/* ---- Counters ---- */

#define BLOCK 64

/* Returns 0 unless one of the values is less than the value before it. Resets are rare, so this
 * loop has no branches, and is vectorized with AVX2. */
TIDE__TWICE uint64_t falls(const double *values, size_t count)
{
    const double *before = values - 1;
    uint64_t any = 0;

    for (size_t i = 0; i < count; i++)
        any |= values[i] < before[i] ? UINT64_MAX : 0;
    return any;
}

TIDE__AVX2 static uint64_t falls_avx2(const double *values, size_t count)
{
    return falls(values, count);
}

/* Finds the indices i with values[i] < values[i - 1], terminated by UINT32_MAX. Returns their
 * number. */
static size_t find_resets(const double *values, size_t count, uint32_t *resets)
{
    const bool has_avx2 = tide__has_avx2();
    size_t reset_count = 0;

    for (size_t i = 1, end; i < count; i = end) {
        end = count - i < BLOCK ? count : i + BLOCK;
        if ((has_avx2 ? falls_avx2(values + i, end - i) : falls(values + i, end - i)) == 0)
            continue;
        for (size_t at = i; at < end; at++) {
            /* Always written, but kept only if the count grows. This avoids a branch. */
            resets[reset_count] = (uint32_t)at;
            reset_count += values[at] < values[at - 1];
        }
    }
    resets[reset_count] = UINT32_MAX;
    return reset_count;
}

/* Computes all steps of a counter without resets as if extrapolation never had to stop at its zero
 * point, and returns 0 if that is right. The check is that of counter_step(). The loop has no
 * branches, so that it is vectorized. */
TIDE__TWICE uint64_t grow_steps(const struct tide__rate_plan *plan, const double *values,
                                size_t count, double *restrict out)
{
    const uint32_t *restrict firsts = plan->first, *restrict lasts = plan->last;
    const double *restrict sampled = plan->sampled, *restrict factor = plan->factor,
                           *restrict limit = plan->limit;
    uint64_t near_zero = 0;

    for (size_t s = 0; s < count; s++) {
        const double first = values[firsts[s]], growth = values[lasts[s]] - first;
        const double scaled = limit[s] * growth;
        const bool is_far = (scaled >= SCALED_MIN) & (sampled[s] * first > scaled);

        out[s] = growth * factor[s];
        near_zero |= ((growth > 0) & (first >= 0) & !is_far) ? UINT64_MAX : 0;
    }
    return near_zero;
}

TIDE__AVX2 static uint64_t grow_steps_avx2(const struct tide__rate_plan *plan, const double *values,
                                           size_t count, double *restrict out)
{
    return grow_steps(plan, values, count, out);
}

static void counter(const struct tide__range_args *args, bool is_rate)
{
    const struct tide__windows *w = args->windows;
    const struct tide__rate_plan *plan = w->prepared;
    const double *values = args->values;
    uint32_t *resets = args->scratch;
    size_t at = 0; /* The first reset after the window's first sample. */
    double range_seconds = tide__seconds(w->range_ms);

    if (args->starts_ms != NULL) {
        tide__counter_from_starts(args, is_rate);
        return;
    }
    memcpy(args->out_present, w->present2, w->word_count * sizeof(*w->present2));
    if (w->count < 2)
        return;
    if (find_resets(values, w->count, resets) == 0) {
        const bool has_avx2 = w->step_count > 1 && tide__has_avx2();

        if ((has_avx2 ? grow_steps_avx2(plan, values, w->step_count, args->out)
                      : grow_steps(plan, values, w->step_count, args->out)) == 0)
            return;
        for (size_t s = 0; s < w->step_count; s++) {
            double first = values[plan->first[s]];

            args->out[s] =
                counter_step(plan, s, first, values[plan->last[s]] - first, is_rate, range_seconds);
        }
        return;
    }
    for (size_t s = 0; s < w->step_count; s++) {
        double first = values[plan->first[s]];
        double growth = values[plan->last[s]] - first;

        while (resets[at] <= plan->first[s])
            at++;
        /* Add them one by one, as Prometheus does. Partial sums would round differently. */
        for (size_t r = at; resets[r] <= plan->last[s]; r++)
            growth += values[resets[r] - 1];
        args->out[s] = counter_step(plan, s, first, growth, is_rate, range_seconds);
    }
}

/* ---- The functions ---- */

const struct tide_selector *tide__extended_selector(const struct tide__call *call)
{
    const struct tide_expr *arg = tide_expr_unparen(call->expr->u.call.args[0]);
    const struct tide_selector *selector;

    if (arg->kind != TIDE_EXPR_MATRIX)
        return NULL;
    selector = &arg->u.matrix.selector->u.selector;
    return selector->anchored || selector->smoothed ? selector : NULL;
}

void tide__fn_rate(const struct tide__range_args *args)
{
    const struct tide_selector *extended = tide__extended_selector(args->call);

    if (extended != NULL)
        tide__rate_extended(args, (struct tide__rate_kind){true, true}, extended->smoothed);
    else
        counter(args, true);
}

void tide__fn_increase(const struct tide__range_args *args)
{
    const struct tide_selector *extended = tide__extended_selector(args->call);

    if (extended != NULL)
        tide__rate_extended(args, (struct tide__rate_kind){true, false}, extended->smoothed);
    else
        counter(args, false);
}

void tide__fn_delta(const struct tide__range_args *args)
{
    const struct tide_selector *extended = tide__extended_selector(args->call);
    const struct tide__windows *w = args->windows;
    const struct tide__rate_plan *plan = w->prepared;

    if (extended != NULL) {
        tide__rate_extended(args, (struct tide__rate_kind){false, false}, extended->smoothed);
        return;
    }
    memcpy(args->out_present, w->present2, w->word_count * sizeof(*w->present2));
    if (w->count < 2)
        return;
    for (size_t s = 0; s < w->step_count; s++)
        args->out[s] =
            (args->values[plan->last[s]] - args->values[plan->first[s]]) * plan->factor[s];
}

/* Computes irate and idelta from the last two samples of each window. */
static void instant(const struct tide__range_args *args, bool is_rate)
{
    const struct tide__windows *w = args->windows;
    const int64_t *starts = is_rate ? args->starts_ms : NULL;

    for (size_t s = 0; s < w->step_count; s++) {
        uint32_t i = w->hi[s] - 1;
        double before, last, difference;
        int64_t between_ms;
        bool was_reset;

        if (!tide__bit(w->present2, s))
            continue;
        before = args->values[i - 1];
        last = args->values[i];
        between_ms = w->times_ms[i] - w->times_ms[i - 1];
        /* After a reset the counter started at 0. A NaN is not a reset. */
        was_reset =
            is_rate && (last < before ||
                        (starts != NULL && tide_start_resets(starts[i - 1], w->times_ms[i - 1],
                                                             starts[i], w->times_ms[i])));
        difference = was_reset ? last : last - before;
        args->out[s] = is_rate ? difference / ((double)between_ms / 1000) : difference;
        tide__bit_set(args->out_present, s);
    }
}

void tide__fn_irate(const struct tide__range_args *args)
{
    instant(args, true);
}

void tide__fn_idelta(const struct tide__range_args *args)
{
    instant(args, false);
}
