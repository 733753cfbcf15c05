/* Decides which downsampled data suits the steps of a scan, up to the resolution that its plan
 * allows (passes/reads.c), and which aggregates the enclosing function needs. If the windows are
 * aligned to the downsampling intervals, the result is the same as with raw samples. Otherwise a
 * window is off by less than one interval at each end. That is accepted only if the window is much
 * longer than the resolution. Where no raw samples are left, the source estimates those that the
 * windows need, so nothing else in the engine knows the resolution: docs/design/downsampling.md.
 * This file also decides whether such a result is an estimate, of which the query must be told. */
#include "stream_private.h"

#include "tide/base/assert.h"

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

/* The sum of deltas must be exact, so only windows of whole intervals do without raw samples. */
struct tide_downsample_hints tide__downsample_hints_of_sums(const struct tide__stream *stream)
{
    const size_t steps = stream->grid->step_count;
    struct tide_downsample_hints use = {
        .aggregates = TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_SUM),
        .windows = {.start_ms = stream->start_ms, .end_ms = stream->end_ms, .count = steps},
        .need = TIDE_DOWNSAMPLE_NEEDS_VALUES,
        .window_ms = stream->range_ms};

    for (size_t i = 0; i < TIDE_RESOLUTIONS; i++)
        if (tide_resolutions_ms[i] <= stream->scan->resolution_max_ms &&
            all_multiples(stream->start_ms, steps, tide_resolutions_ms[i]) &&
            all_multiples(stream->end_ms, steps, tide_resolutions_ms[i]))
            use.resolution_max_ms = tide_resolutions_ms[i];
    return use;
}

/* ---- Whether a result is an estimate ---- */

/* A window of this many intervals cuts at most two, which are a small part of a total. */
#define LONG_WINDOW_INTERVALS_MIN 10

/* The column `determined` of function_table.h: the windows for which the stored aggregates
 * determine the result of a function. An edge outside of downsampled data counts as a border. */
enum determined {
    DETERMINED_INPUT, /* It has no window, so it is as exact as its arguments. */
    DETERMINED_NEVER, /* None, because it needs every sample. */
    DETERMINED_WHOLE, /* Those of whole intervals. One sample of a cut interval could decide it. */
    DETERMINED_LONG,  /* Those, and long ones, where each end is off by less than one interval. */
    DETERMINED_END,   /* Those that end with an interval, whose last sample is stored. */
    /* Those that contain the border of two intervals, because the samples next to it are stored. */
    DETERMINED_BORDER
};

#define ROW(id, name, args, variadic, result, status, series, depends, reads, modifiers,           \
            histograms, notes, trend, events, determined, code)                                    \
    DETERMINED_##determined,
static const enum determined determined_of[TIDE_FN_ROWS] = {TIDE_PROMQL_FUNCTION_MAP(ROW)};

bool tide__is_estimate(const struct tide__stream *stream,
                       const unsigned resolutions_read[TIDE_OVERLAPS], size_t resolution)
{
    const unsigned bit = 1u << resolution;
    const bool overlaps = (resolutions_read[TIDE_OVERLAP_ANY] & bit) != 0;
    const bool cuts_start = (resolutions_read[TIDE_OVERLAP_CUT_START] & bit) != 0;
    const bool cuts_end = (resolutions_read[TIDE_OVERLAP_CUT_END] & bit) != 0;
    int64_t intervals;

    if (stream == NULL)
        return overlaps;
    /* A selector needs the last sample. If it is smoothed, it also needs the next one, which is
     * then the first of its interval. */
    if (stream->kind != TIDE__STREAM_RANGE)
        return cuts_end;
    intervals = stream->range_ms / tide_resolutions_ms[resolution];
    switch (determined_of[stream->call.expr->u.call.fn]) {
    case DETERMINED_NEVER:
        return overlaps;
    case DETERMINED_WHOLE:
        return cuts_start || cuts_end;
    case DETERMINED_LONG:
        return (cuts_start || cuts_end) && intervals < LONG_WINDOW_INTERVALS_MIN;
    case DETERMINED_END:
        return cuts_end;
    case DETERMINED_BORDER:
        return cuts_end && intervals < 1;
    case DETERMINED_INPUT:
        break;
    }
    TIDE_ASSERT(false); /* Only functions with a range vector have such a stream. */
    return true;
}
