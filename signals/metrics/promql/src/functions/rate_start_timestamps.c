/* rate and increase of counters with start timestamps. A start after the previous sample is a
 * counter reset, whatever the values are. A start inside the window counts as a sample with value 0
 * at that time. Source: Prometheus 3.16, promql/functions.go, extrapolatedRate. */
#include "rate_private.h"

bool tide__start_overlaps(const struct tide__range_args *args, uint32_t i)
{
    int64_t start_ms = args->starts_ms[i];

    return start_ms != 0 && !tide_start_is_reserved(start_ms) &&
           start_ms < args->windows->times_ms[i - 1] && start_ms != args->starts_ms[i - 1];
}

void tide__warn_start_overlap(const struct tide__range_args *args)
{
    tide__call_warn(args->call, 0,
                    "sample has start time that overlaps with previous sample timestamp for metric "
                    "\"%.*s\"",
                    TIDE_SLICE_ARGS(args->name));
}

bool tide__starts_inside(const struct tide__range_args *args, size_t s)
{
    const struct tide__windows *w = args->windows;
    int64_t start_ms;

    if (args->starts_ms == NULL)
        return false;
    start_ms = args->starts_ms[w->lo[s]];
    return start_ms != 0 && start_ms > w->start_ms[s] && start_ms < w->times_ms[w->lo[s]];
}

double tide__factor_from_start(const struct tide__range_args *args, size_t s, bool is_rate)
{
    const struct tide__windows *w = args->windows;
    uint32_t first = w->lo[s];
    uint32_t last = w->hi[s] - 1;
    double between = (double)(w->times_ms[last] - w->times_ms[first]) / 1000 /
                     fmax(tide__intervals(w, first, last), 1);
    double sampled = (double)(w->times_ms[last] - args->starts_ms[first]) / 1000;
    double to_end = (double)(w->end_ms[s] - w->times_ms[last]) / 1000;
    double factor;

    if (to_end >= between * 1.1)
        to_end = between / 2;
    factor = (sampled + to_end) / sampled;
    return is_rate ? factor / tide__seconds(w->range_ms) : factor;
}

/* Finds the samples that follow a reset and those whose start overlaps the previous sample. Both
 * lists end with UINT32_MAX, like that of find_resets() in rate.c. */
static void find(const struct tide__range_args *args, uint32_t *resets, uint32_t *overlaps)
{
    const int64_t *times = args->windows->times_ms;
    size_t reset_count = 0;
    size_t overlap_count = 0;

    for (uint32_t i = 1; i < args->windows->count; i++) {
        if (args->values[i] < args->values[i - 1] ||
            tide_start_resets(args->starts_ms[i - 1], times[i - 1], args->starts_ms[i], times[i]))
            resets[reset_count++] = i;
        if (tide__start_overlaps(args, i))
            overlaps[overlap_count++] = i;
    }
    resets[reset_count] = UINT32_MAX;
    overlaps[overlap_count] = UINT32_MAX;
}

void tide__counter_from_starts(const struct tide__range_args *args, bool is_rate)
{
    const struct tide__windows *w = args->windows;
    const struct tide__rate_plan *plan = w->prepared;
    uint32_t *resets = args->scratch;
    uint32_t *overlaps = resets + w->count + 1;
    size_t reset = 0; /* The first reset after the window's first sample. */
    size_t overlap = 0;

    if (w->count == 0)
        return;
    find(args, resets, overlaps);
    for (size_t s = 0; s < w->step_count; s++) {
        uint32_t first = w->lo[s];
        uint32_t last = w->hi[s] - 1;
        bool starts_inside;
        double growth;

        if (!tide__bit(w->present1, s))
            continue;
        growth = args->values[last] - args->values[first];
        while (resets[reset] <= first)
            reset++;
        while (overlaps[overlap] <= first)
            overlap++;
        for (size_t r = reset; resets[r] <= last; r++)
            growth += args->values[resets[r] - 1];
        if (overlaps[overlap] <= last)
            tide__warn_start_overlap(args);
        starts_inside = tide__starts_inside(args, s);
        if (!starts_inside && first == last)
            continue;
        if (starts_inside) {
            growth += args->values[first];
            args->out[s] = growth * tide__factor_from_start(args, s, is_rate);
        } else {
            args->out[s] = tide__counter_step(plan, s, args->values[first], growth, is_rate,
                                              tide__seconds(w->range_ms));
        }
        tide__bit_set(args->out_present, s);
    }
}
