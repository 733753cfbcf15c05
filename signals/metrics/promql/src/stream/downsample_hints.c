/* Decides which downsampled data suits the steps of a scan, up to the resolution that its plan
 * allows (passes/reads.c), and which aggregates the enclosing function needs. If the windows are
 * aligned to the downsampling intervals, the result is the same as with raw samples. Otherwise a
 * window is off by less than one interval at each end. That is accepted only if the window is much
 * longer than the resolution. Where no raw samples are left, the source estimates those that the
 * windows need, so nothing else in the engine knows the resolution: docs/design/downsampling.md. */
#include "stream_private.h"

/* Minimum number of downsampling intervals in a window that is not aligned with them. */
#define ROWS_MIN 100
/* The same limit for functions that get interpolated samples at the window's edges. This allows
 * rate(x[$__rate_interval]), whose range is a little more than a step. */
#define ROWS_MIN_INTERPOLATED 10

struct need {
    unsigned aggregates;
    enum tide_downsample_need samples;
};

static struct need need_of(const struct tide__stream *stream)
{
    const unsigned edges =
        TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_LAST) | TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_FIRST);
    const unsigned counter = edges | TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_RESETS);
    const struct tide_fn_properties *function;

    if (stream->kind != TIDE__STREAM_RANGE && stream->smoothed)
        return (struct need){edges, TIDE_DOWNSAMPLE_NEEDS_SLOPES};
    if (stream->kind != TIDE__STREAM_RANGE)
        return (struct need){edges, TIDE_DOWNSAMPLE_NEEDS_ENDS};
    function = tide_call_properties(stream->call.expr);
    switch (function->reads) {
    case TIDE_READS_COUNTER:
        return (struct need){counter, TIDE_DOWNSAMPLE_NEEDS_GROWTH};
    case TIDE_READS_DIFFERENCE:
        return (struct need){edges, TIDE_DOWNSAMPLE_NEEDS_GROWTH};
    case TIDE_READS_ENDS:
    case TIDE_READS_END_TIMES:
        return (struct need){edges, TIDE_DOWNSAMPLE_NEEDS_ENDS};
    case TIDE_READS_MIN:
        return (struct need){TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_MIN),
                             TIDE_DOWNSAMPLE_NEEDS_VALUES};
    case TIDE_READS_MAX:
        return (struct need){TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_MAX),
                             TIDE_DOWNSAMPLE_NEEDS_VALUES};
    case TIDE_READS_SUM:
    case TIDE_READS_COUNT:
        return (struct need){TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_SUM),
                             TIDE_DOWNSAMPLE_NEEDS_VALUES};
    case TIDE_READS_RESETS:
        return (struct need){counter, TIDE_DOWNSAMPLE_NEEDS_SLOPES};
    case TIDE_READS_SAMPLES:
        /* A function that counts changes would count each interpolated sample. */
        if (function->trend != TIDE_TREND_COUNTS)
            return (struct need){edges, TIDE_DOWNSAMPLE_NEEDS_SLOPES};
        return (struct need){edges, TIDE_DOWNSAMPLE_NEEDS_VALUES};
    default:
        return (struct need){edges, TIDE_DOWNSAMPLE_NEEDS_VALUES};
    }
}

static bool all_multiples(const int64_t *times_ms, size_t count, int64_t resolution_ms)
{
    for (size_t i = 0; i < count; i++)
        if (times_ms[i] % resolution_ms != 0)
            return false;
    return true;
}

struct tide_downsample_hints tide__downsample_hints(const struct tide__stream *stream)
{
    const struct need need = need_of(stream);
    const bool is_range = stream->kind == TIDE__STREAM_RANGE;
    /* For an instant selector, only the samples next to the end of its lookback matter. */
    struct tide_downsample_hints use = {
        .aggregates = need.aggregates,
        .windows = {.start_ms = is_range ? stream->start_ms : stream->end_ms,
                    .end_ms = stream->end_ms,
                    .count = stream->grid->step_count},
        .need = need.samples,
        .window_ms = stream->range_ms};

    for (size_t i = 0; i < TIDE_RESOLUTIONS; i++) {
        const int64_t resolution_ms = tide_resolutions_ms[i];
        const bool edges = all_multiples(stream->end_ms, stream->grid->step_count, resolution_ms);
        const bool aligned =
            edges && all_multiples(stream->start_ms, stream->grid->step_count, resolution_ms);
        bool may;

        if (!is_range)
            may = edges;
        else if (need.samples == TIDE_DOWNSAMPLE_NEEDS_GROWTH)
            may = stream->range_ms / resolution_ms >= ROWS_MIN_INTERPOLATED;
        else
            may = aligned || stream->range_ms / resolution_ms >= ROWS_MIN;
        if (may && resolution_ms <= stream->scan->resolution_max_ms)
            use.resolution_max_ms = resolution_ms;
    }
    return use;
}
