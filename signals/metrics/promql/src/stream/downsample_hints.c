/* Decides whether a selector can use downsampled rows instead of samples, and which of their values
 * the enclosing function needs.
 * If the borders of the windows are also borders of rows, the result is the same as with samples.
 * Otherwise a window includes a part of a row too much or too little at each end. That is accepted
 * only if the window is much longer than a row. */
#include "stream_private.h"

/* Least number of rows in a window whose borders are not borders of rows. */
#define ROWS_MIN 100
/* The same limit for functions that extrapolate to the window's borders. Rows keep the times of the
 * first and last sample, so a shorter window is enough. This allows rate(x[$__rate_interval]),
 * whose range is a little more than a step. */
#define ROWS_MIN_GUESSED 10

struct need {
    unsigned lanes;
    bool answered; /* Rows give the same result as samples. If false, rows are used only where no
                      samples are left. */
    bool guesses;
};

static struct need need_of(const struct tide__stream *stream)
{
    const unsigned ends =
        TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_LAST) | TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_FIRST);

    if (stream->kind != TIDE__STREAM_RANGE)
        return (struct need){ends, !stream->smoothed, false};
    switch (stream->call.expr->u.call.fn) {
    case TIDE_FN_RATE:
    case TIDE_FN_INCREASE:
        return (struct need){ends | TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_RESETS), !stream->extended,
                             true};
    case TIDE_FN_DELTA:
        return (struct need){ends, !stream->extended, true};
    case TIDE_FN_FIRST_OVER_TIME:
    case TIDE_FN_LAST_OVER_TIME:
    case TIDE_FN_PRESENT_OVER_TIME:
    case TIDE_FN_TS_OF_FIRST_OVER_TIME:
    case TIDE_FN_TS_OF_LAST_OVER_TIME:
        return (struct need){ends, true, false};
    case TIDE_FN_MIN_OVER_TIME:
        return (struct need){TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_MIN), true, false};
    case TIDE_FN_MAX_OVER_TIME:
        return (struct need){TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_MAX), true, false};
    case TIDE_FN_SUM_OVER_TIME:
    case TIDE_FN_COUNT_OVER_TIME:
    case TIDE_FN_AVG_OVER_TIME:
        return (struct need){TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_SUM), true, false};
    default:
        return (struct need){ends, false, false};
    }
}

static bool all_multiples(const int64_t *times_ms, size_t count, int64_t resolution_ms)
{
    for (size_t i = 0; i < count; i++)
        if (times_ms[i] % resolution_ms != 0)
            return false;
    return true;
}

struct tide_downsample_hints tide__rows_use(const struct tide__stream *stream)
{
    const struct need need = need_of(stream);
    struct tide_downsample_hints use = {.lanes = need.lanes,
                                        .window_ms = stream->kind == TIDE__STREAM_RANGE
                                                         ? stream->range_ms
                                                         : stream->eval->lookback_ms};

    for (size_t i = 0; i < TIDE_RESOLUTIONS; i++) {
        const int64_t resolution_ms = tide_resolutions_ms[i];
        const bool ends = all_multiples(stream->end_ms, stream->grid->step_count, resolution_ms);
        const bool aligned =
            ends && all_multiples(stream->start_ms, stream->grid->step_count, resolution_ms);
        bool may;

        if (stream->kind != TIDE__STREAM_RANGE) /* Only the last sample before the end matters. */
            may = ends;
        else if (need.guesses)
            may = stream->range_ms / resolution_ms >= ROWS_MIN_GUESSED;
        else
            may = aligned || stream->range_ms / resolution_ms >= ROWS_MIN;
        if (aligned)
            use.aligned_ms = resolution_ms;
        if (may && need.answered && resolution_ms <= stream->eval->resolution_max_ms)
            use.resolution_max_ms = resolution_ms;
    }
    return use;
}
