/* Rows of downsampled blocks. Instead of samples, such a block has one row for every 5 minutes or
 * every hour in which a series has samples. A row has several values (maximum, sum, last sample …),
 * stored in separate lanes, so that a query reads only the lanes it needs. Layout:
 * docs/format/block.md, "Rows".
 * A row of length r at time t stands for the samples in (t - r, t], where t is a multiple of r.
 * PromQL windows that begin and end at such times consist of whole rows. Rows also end with the
 * day, as blocks do: a sample exactly at midnight is a row of its own. */
#ifndef TIDE_MODEL_DOWNSAMPLE_H
#define TIDE_MODEL_DOWNSAMPLE_H

#include <stdbool.h>
#include <stdint.h>

#define TIDE_RESOLUTIONS 2
extern const int64_t tide_resolutions_ms[TIDE_RESOLUTIONS]; /* 5 minutes, 1 hour. */

enum tide_downsample_aggregate {
    /* Unchanged samples with their own timestamps: */
    TIDE_DOWNSAMPLE_LAST,  /* the last sample of each row, and a stale marker that follows it, */
    TIDE_DOWNSAMPLE_FIRST, /* the first sample, unless it is also the last, */
    /* and further samples that make the increase of a counter right if it was reset within the
     * row. */
    TIDE_DOWNSAMPLE_RESETS,
    /* Computed from all samples of a row except stale markers, with the row's timestamp: */
    TIDE_DOWNSAMPLE_MIN, /* minimum and maximum of the floats, */
    /* and the sum, whose start timestamp holds the number of samples: see tide_downsample_count().
     * If a row has floats and histograms, the sum of the histograms stands 1 ms earlier. */
    TIDE_DOWNSAMPLE_MAX,
    TIDE_DOWNSAMPLE_SUM,
    TIDE_DOWNSAMPLE_AGGREGATES
};
#define TIDE_DOWNSAMPLE_BIT(lane) (1u << (lane))
/* In a block the times of lane n are shifted by n times this, so that a lane is read as a range of
 * time. It is a multiple of a fortnight. Rows can have times up to half of it before and after
 * 1970. */
#define TIDE_DOWNSAMPLE_SHIFT_MS (INT64_C(14) * 86400000 << 20)

/* Says which rows a reader can use. If it is zeroed, rows are never used in place of existing
 * samples; where only rows exist, their FIRST and LAST samples are returned. */
struct tide_downsample_hints {
    unsigned lanes; /* Any of TIDE_DOWNSAMPLE_BIT(). 0 means FIRST and LAST. */
    int64_t
        resolution_max_ms; /* Rows up to this length may be used even if the samples still exist. */
    /* The windows of the reader begin and end where rows of up to this length do. Otherwise it gets
     * only one sample per row of a counter: if a window began between the first and the last sample
     * of a row, the rate of a short moment would be taken for that of the whole window. */
    int64_t aligned_ms;
    /* The length of the reader's windows; 0: it has none. Where only longer rows are left, their
     * minima, maxima and sums are left out, because they stand for more than a window. */
    int64_t window_ms;
    /* If selected series have such rows, *too_coarse_ms is raised to their length. May be NULL. */
    int64_t *too_coarse_ms;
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

/* Returns the level of a block with rows: their length in minutes times 2^16. */
static inline uint32_t tide_resolution_level(int64_t resolution_ms)
{
    return (uint32_t)(resolution_ms / 60000) << 16;
}
/* Returns the length of a block's rows, or 0 if it has samples. */
static inline int64_t tide_level_resolution_ms(uint32_t level)
{
    return (int64_t)(level >> 16) * 60000;
}

/* Return the timestamp of the row that a sample belongs to, and the earliest timestamp that belongs
 * to the same row. Times must be within 2^62 of 1970. */
int64_t tide_downsample_interval_end(int64_t ts_ms, int64_t resolution_ms);
int64_t tide_downsample_interval_start(int64_t ts_ms, int64_t resolution_ms);

#endif
