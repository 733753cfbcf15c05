/* Downsampling. Instead of raw samples, a downsampled block has aggregates (maximum, sum, last
 * sample …) for every interval of 5 minutes or 1 hour in which a series has samples. The length of
 * the intervals is its resolution. Each aggregate is stored separately, so that a query reads only
 * those that it needs. Layout: docs/format/block.md, "Downsampled blocks".
 *
 * At resolution r, the interval at time t covers the samples in (t - r, t], where t is a multiple
 * of r. PromQL windows that begin and end at such times consist of whole intervals. Like blocks,
 * intervals also end with the day: a sample exactly at midnight has its own interval. */
#ifndef TIDE_MODEL_DOWNSAMPLE_H
#define TIDE_MODEL_DOWNSAMPLE_H

#include "tide/model/sample.h"
#include "tide/signal/catalog.h"

#include <stdint.h>

enum tide_downsample_aggregate {
    /* Unchanged samples with their own timestamps: */
    /* the last sample of each interval, and a stale marker that follows it, */
    TIDE_DOWNSAMPLE_LAST,
    TIDE_DOWNSAMPLE_FIRST, /* the first sample, unless it is also the last, */
    /* and further samples that make the increase of a counter correct if it was reset within the
     * interval. */
    TIDE_DOWNSAMPLE_RESETS,
    /* Computed from all samples of an interval except stale markers, with the interval's
     * timestamp: */
    TIDE_DOWNSAMPLE_MIN, /* minimum and maximum of the floats, */
    /* and the sum. A block stores the number of samples in its start timestamp (see
     * tide_downsample_count()), and a reader gets it as tide_series_samples.weights.
     * If an interval has floats and histograms, the sum of the histograms is stored 1 ms
     * earlier. */
    TIDE_DOWNSAMPLE_MAX,
    TIDE_DOWNSAMPLE_SUM,
    TIDE_DOWNSAMPLE_AGGREGATES
};
#define TIDE_DOWNSAMPLE_BIT(aggregate) (1u << (aggregate))
/* Returns "last", "first", "resets", "min", "max" or "sum". */
const char *tide_downsample_aggregate_name(enum tide_downsample_aggregate aggregate);
/* In a block, the timestamps of aggregate n are shifted by n times this, so that an aggregate is
 * read as a time range. It is a multiple of the block range. Intervals can be up to half of it
 * before and after 1970. */
#define TIDE_DOWNSAMPLE_SHIFT_MS (INT64_C(14) * 86400000 << 20)

/* What a reader needs of each of its windows. Where an interval is too long for that, the source
 * estimates its raw samples: docs/design/downsampling.md. */
enum tide_downsample_need {
    /* The growth. The reader gets no stale markers of downsampled data, but interpolated samples
     * next to each edge of a window, and the numbers of those that are omitted. */
    TIDE_DOWNSAMPLE_NEEDS_GROWTH,
    /* The samples next to the edges. Floats within an interval keep its mean. */
    TIDE_DOWNSAMPLE_NEEDS_ENDS,
    /* All samples. They have the same values, or all have the minimum, maximum or mean of their
     * interval if that is the aggregate that is read. */
    TIDE_DOWNSAMPLE_NEEDS_VALUES,
    /* All samples, with interpolated values. */
    TIDE_DOWNSAMPLE_NEEDS_SLOPES
};

/* Describes which downsampled data a reader accepts. If it is zeroed, downsampled data never
 * replaces existing raw samples; where there are none, the FIRST and LAST aggregates are
 * returned. */
struct tide_downsample_hints {
    unsigned aggregates; /* Any of TIDE_DOWNSAMPLE_BIT(). 0 means FIRST and LAST. */
    /* Resolutions up to this one may be used even if the raw samples still exist. */
    int64_t resolution_max_ms;
    /* Only data of exactly that resolution is read, or with 0 only raw samples. */
    bool is_exact;
    /* The reader's windows. Without any, it gets the aggregates as they are stored. With them,
     * `aggregates` is one of MIN, MAX and SUM, or else FIRST and LAST, and for counters RESETS. The
     * series set borrows the arrays. start_ms is set, and may be the same as end_ms. */
    struct tide_window_edges windows;
    enum tide_downsample_need need;
    int64_t window_ms; /* The length of the windows, or the lookback. */
    /* NULL, or a set for each case in downsample_overlap.h. Bit i is set if that case holds where
     * selected series have only tide_resolutions_ms[i], and that is above resolution_max_ms. */
    unsigned *resolutions_read;
    /* No block is opened. In resolutions_read, each counts as if it had selected series. */
    bool only_lists_blocks;
};

/* Base of the number of samples in the start timestamp of a sum. No real sample starts this
 * early. */
#define TIDE_DOWNSAMPLE_COUNT_BASE INT64_MIN
static inline bool tide_downsample_is_count(int64_t start_ms)
{
    return start_ms < TIDE_DOWNSAMPLE_COUNT_BASE + (INT64_C(1) << 40);
}
/* Returns how many samples were added up to a value with this start timestamp. */
static inline double tide_downsample_count(int64_t start_ms)
{
    return tide_downsample_is_count(start_ms) ? (double)(start_ms - TIDE_DOWNSAMPLE_COUNT_BASE) : 1;
}

/* Return the last and the first timestamp of the interval that contains ts_ms. The last one
 * identifies the interval. Times must be within 2^62 of 1970. */
int64_t tide_downsample_interval_end(int64_t ts_ms, int64_t resolution_ms);
int64_t tide_downsample_interval_start(int64_t ts_ms, int64_t resolution_ms);

#endif
