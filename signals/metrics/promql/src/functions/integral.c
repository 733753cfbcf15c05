/* The function integral(): the area under the samples of each window. Source: Prometheus 3.16,
 * promql/functions.go, funcIntegral. */
#include "over_time_private.h"

#include "tide/base/number.h"

/* How the curve between two samples is estimated. The second argument selects the rule. */
enum rule { RULE_LEFT, RULE_RIGHT, RULE_TRAPEZOID };

static double nan_as_zero(double v)
{
    return isnan(v) ? 0 : v;
}

static struct tide__kahan mean_of(double left, double right)
{
    struct tide__kahan mean = {.sum = left};

    tide__kahan_add(&mean, right);
    if (isinf(mean.sum) && !isinf(left) && !isinf(right)) {
        mean = (struct tide__kahan){.sum = left / 2};
        tide__kahan_add(&mean, right / 2);
        return mean;
    }
    return (struct tide__kahan){mean.sum / 2, mean.lost / 2};
}

static double area(const int64_t *times_ms, const double *values, size_t count, enum rule rule)
{
    struct tide__kahan sum = {0};

    for (size_t i = 1; i < count; i++) {
        double left = nan_as_zero(values[i - 1]);
        double right = nan_as_zero(values[i]);
        double seconds = (double)(times_ms[i] - times_ms[i - 1]) / 1000;
        struct tide__kahan height = {.sum = rule == RULE_LEFT ? left : right};

        if (rule == RULE_TRAPEZOID)
            height = mean_of(left, right);
        if (height.sum == 0 && height.lost == 0)
            continue;
        sum.lost += height.lost * seconds;
        tide__kahan_add(&sum, height.sum * seconds);
    }
    return isinf(sum.sum) ? sum.sum : sum.sum + sum.lost;
}

static enum rule rule_at(const struct tide__range_args *args, size_t s)
{
    double v = args->call->arg_count < 2 ? RULE_TRAPEZOID : args->call->args[1].scalar[s];
    char text[TIDE_NUMBER_TEXT_MAX];

    if (v == RULE_LEFT || v == RULE_RIGHT || v == RULE_TRAPEZOID)
        return (enum rule)v;
    tide__call_warn(args->call, 1, "strategy should be 0, 1, or 2 (default), using 2, got %.*s",
                    (int)tide_number_format_g(v, text), text);
    return RULE_TRAPEZOID;
}

void tide__fn_integral(const struct tide__range_args *args)
{
    const struct tide__windows *w = args->windows;

    for (size_t s = 0; s < w->step_count; s++)
        if (w->hi[s] > w->lo[s])
            args->out[s] = area(w->times_ms + w->lo[s], args->values + w->lo[s],
                                w->hi[s] - w->lo[s], rule_at(args, s));
    memcpy(args->out_present, w->present1, w->word_count * sizeof(*w->present1));
}
