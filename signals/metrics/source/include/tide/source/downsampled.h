/* Reads the rows of downsampled blocks (tide/model/downsample.h). block_merge.h makes them. */
#ifndef TIDE_SOURCE_DOWNSAMPLED_H
#define TIDE_SOURCE_DOWNSAMPLED_H

#include "tide/model/source.h"

/* Rows in a slice of a block: a fortnight has a whole number of slices, and a chunk has room for
 * one. */
#define TIDE_DOWNSAMPLE_INTERVALS_PER_SLICE 336

/* Makes a set of one lane, with its real times, from the set of a block of rows. Takes over rows,
 * also when it fails. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_downsampled_set(struct tide_series_set *rows,
                                                     enum tide_downsample_aggregate lane,
                                                     struct tide_series_set **out);
/* Returns the time that ts_ms has in a lane. Times that no lane can hold become its first or last.
 */
int64_t tide_downsampled_time(int64_t ts_ms, enum tide_downsample_aggregate lane);
/* Widens a tombstone to whole rows of this block, and cuts it at the ends of the block. */
void tide_downsampled_widen_tombstone(const struct tide_block_entry *rows,
                                      struct tide_tombstone *tombstone);
/* Writes the tombstones that hide the same in each lane of this block, and returns their number: 0
 * or TIDE_DOWNSAMPLE_AGGREGATES. Tombstones of replaced results (step_ms above 0) hide no rows. The
 * result borrows from `tombstone`. */
size_t tide_downsampled_tombstones(const struct tide_block_entry *rows,
                                   const struct tide_tombstone *tombstone,
                                   struct tide_tombstone out[TIDE_DOWNSAMPLE_AGGREGATES]);

#endif
