/* Reads downsampled blocks (tide/model/downsample.h). block_merge.h computes their content. */
#ifndef TIDE_SOURCE_DOWNSAMPLED_H
#define TIDE_SOURCE_DOWNSAMPLED_H

#include "tide/model/source.h"

/* Intervals in a time slice of a block. The block range has a whole number of slices, and a slice
 * fits into one chunk. */
#define TIDE_DOWNSAMPLE_INTERVALS_PER_SLICE 336

/* Creates a set of one aggregate, with its real timestamps, from the set of a downsampled block.
 * Takes ownership of that set, also on failure. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_downsampled_set(struct tide_series_set *downsampled,
                                                     enum tide_downsample_aggregate aggregate,
                                                     struct tide_series_set **out);
/* Returns whether a reader gets estimated raw samples of a resolution, and not its aggregates. */
bool tide_downsampled_is_interpolated(const struct tide_downsample_hints *hints,
                                      int64_t resolution_ms);
/* Like tide_downsampled_set(), for the samples that hints->windows and hints->need ask for. limits
 * is borrowed, and may be NULL. */
TIDE_CHECK_RESULT enum tide_err
tide_downsampled_interpolated_set(struct tide_series_set *downsampled, int64_t resolution_ms,
                                  const struct tide_downsample_hints *hints,
                                  struct tide_query_limits *limits, struct tide_series_set **out);
/* Returns the stored timestamp of ts_ms for an aggregate. Times out of range are clamped. */
int64_t tide_downsampled_time(int64_t ts_ms, enum tide_downsample_aggregate aggregate);
/* Widens a tombstone to whole intervals of a downsampled block, and clips it to the block's time
 * range. */
void tide_downsampled_widen_tombstone(const struct tide_block_entry *downsampled,
                                      struct tide_tombstone *tombstone);
/* Writes the tombstones that delete the same time range in each aggregate of a downsampled block,
 * and returns their number: 0 or TIDE_DOWNSAMPLE_AGGREGATES. Tombstones of replaced results
 * (step_ms above 0) do not apply to downsampled data. The result borrows from `tombstone`. */
size_t tide_downsampled_tombstones(const struct tide_block_entry *downsampled,
                                   const struct tide_tombstone *tombstone,
                                   struct tide_tombstone out[TIDE_DOWNSAMPLE_AGGREGATES]);

#endif
