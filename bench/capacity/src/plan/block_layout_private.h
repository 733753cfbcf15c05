/* How blocks are laid out, for the two parts of the model. */
#ifndef TIDE_CAPACITY_BLOCK_LAYOUT_PRIVATE_H
#define TIDE_CAPACITY_BLOCK_LAYOUT_PRIVATE_H

#include "model_private.h"

#define CAPACITY_DAY_S 86400.0
/* The head is flushed into blocks of two hours. Compaction merges them into days, and days into
 * block ranges, each a quarter of its length after its end. */
#define CAPACITY_FLUSH_S 7200.0
#define CAPACITY_BLOCK_RANGE_S (14 * CAPACITY_DAY_S)
/* So on average, samples are in flushed blocks and in those of days until these ages. */
#define CAPACITY_FLUSHED_AGE_S (0.75 * CAPACITY_DAY_S)
#define CAPACITY_DAYS_AGE_S (0.75 * CAPACITY_BLOCK_RANGE_S)

#define CAPACITY_CACHE_BYTES (256.0 * 1024 * 1024) /* The default of blocks.cache_size. */
#define CAPACITY_S3_READ_BYTES (512.0 * 1024) /* Adjacent pages are read together up to this. */

extern const double tide__capacity_row_lengths_s[CAPACITY_RESOLUTIONS];

double tide__capacity_created_per_s(const struct capacity_load *load);
/* Returns the time that a full chunk covers. */
double tide__capacity_slice_s(const struct capacity_load *load);
/* Returns the time that a fully merged block covers. */
double tide__capacity_merged_s(const struct capacity_load *load, const struct capacity_costs *costs,
                               double shards);

/* Calculates the long query of a load that has series. `nodes` nodes evaluate it together. */
struct capacity_query tide__capacity_long_query(const struct capacity_load *load,
                                                const struct capacity_costs *costs, double shards,
                                                double nodes);

#endif
