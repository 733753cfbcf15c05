#include "tide/model/sample.h"

#include <math.h>

const char *tide_metric_kind_text(enum tide_metric_kind kind)
{
    static const char *const text[TIDE_KIND_COUNT] = {
        [TIDE_KIND_UNKNOWN] = "unknown",
        [TIDE_KIND_COUNTER] = "counter",
        [TIDE_KIND_GAUGE] = "gauge",
        [TIDE_KIND_HISTOGRAM] = "histogram",
        [TIDE_KIND_GAUGE_HISTOGRAM] = "gaugehistogram",
        [TIDE_KIND_SUMMARY] = "summary",
        [TIDE_KIND_INFO] = "info",
        [TIDE_KIND_STATESET] = "stateset",
    };

    /* Kinds come from clients. Unknown ones, negative ones included, are "unknown". */
    if ((unsigned)kind >= TIDE_KIND_COUNT)
        return text[TIDE_KIND_UNKNOWN];
    return text[kind];
}

bool tide_start_resets(int64_t start_before_ms, int64_t before_ms, int64_t start_ms, int64_t at_ms)
{
    /* No start timestamp, an unchanged one, or an impossible one. */
    if (start_ms == 0 || start_ms == start_before_ms || start_ms >= at_ms)
        return false;
    if (start_ms != before_ms)
        return start_ms > before_ms;
    /* The second sample starts exactly at the first. That is a reset for deltas, each of which
     * starts from zero. But it also happens without a reset: if the true start of a counter is
     * unknown, all its samples start at the first one, which itself has no start or its own
     * time. */
    return start_before_ms != 0 && start_before_ms < before_ms;
}

bool tide_values_add_exactly(const double *values, size_t count, double *sum)
{
    /* Added to this, a natural number below it becomes the low bits of the result. */
    const double shift = 0x1p52;
    uint64_t total = (uint64_t)*sum;

    /* The inner loop has no branches, so that it is vectorized. Its sum cannot overflow. */
    for (size_t from = 0; from < count; from += 1024) {
        const size_t end = count - from < 1024 ? count : from + 1024;
        uint64_t too_large = 0, differs = 0;

        for (size_t i = from; i < end; i++) {
            /* Adding 0 turns -0 into 0. */
            const double value = (isnan(values[i]) ? 0 : values[i]) + 0.0;
            const uint64_t number = tide_value_bits(value + shift) - tide_value_bits(shift);

            total += number;
            too_large |= number;
            differs |= tide_value_bits(value + shift - shift) ^ tide_value_bits(value);
        }
        if (differs != 0 || (too_large | total) >> 52 != 0)
            return false;
    }
    *sum = (double)total;
    return true;
}

bool tide_metric_is_counter(struct tide_slice name)
{
    return tide_slice_ends(name, TIDE_SLICE("_total")) ||
           tide_slice_ends(name, TIDE_SLICE("_sum")) ||
           tide_slice_ends(name, TIDE_SLICE("_count")) ||
           tide_slice_ends(name, TIDE_SLICE("_bucket"));
}
