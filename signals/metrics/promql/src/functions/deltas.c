/* The functions of counters, for series of deltas. */
#include "histogram/hist_private.h"
#include "range_histograms_private.h"

#define SUM                                                                                        \
    {                                                                                              \
        .range = tide__fn_sum_over_time, .mixed = tide__mixed_sum,                                 \
        .slide = tide__slide_sum_over_time                                                         \
    }
#define LAST                                                                                       \
    {                                                                                              \
        .range = tide__fn_last_over_time, .mixed = tide__mixed_last                                \
    }

const struct tide__delta_function tide__deltas_total = {SUM, true, TIDE__PER_NOTHING};
const struct tide__delta_function tide__deltas_rate = {SUM, true, TIDE__PER_WINDOW};
const struct tide__delta_function tide__deltas_last = {LAST, false, TIDE__PER_NOTHING};
const struct tide__delta_function tide__deltas_last_rate = {LAST, false, TIDE__PER_LAST_DISTANCE};

bool tide__deltas_divide(const struct tide__delta_function *function,
                         const struct tide__range_args *args)
{
    const struct tide__windows *w = args->windows;

    for (size_t s = 0; function->divisor != TIDE__PER_NOTHING && s < w->step_count; s++) {
        int64_t divisor_ms = w->range_ms;

        if (!tide__bit(args->out_present, s))
            continue;
        if (function->divisor == TIDE__PER_LAST_DISTANCE) {
            if (!tide__bit(w->present2, s)) {
                tide__bit_clear(args->out_present, s);
                continue;
            }
            divisor_ms = w->times_ms[w->hi[s] - 1] - w->times_ms[w->hi[s] - 2];
        }
        if (args->out_histograms == NULL || args->out_histograms[s] == NULL) {
            args->out[s] /= (double)divisor_ms / 1000;
            continue;
        }
        args->out_histograms[s] =
            tide__hist_divide(args->out_histograms[s], (double)divisor_ms / 1000, args->arena);
        if (args->out_histograms[s] == NULL)
            return false;
    }
    return true;
}
