/* Writes the spans of sources into new blocks. Flushes, merges and resharding all do this. */
#ifndef TIDE_TRACEBLOCK_REWRITE_PRIVATE_H
#define TIDE_TRACEBLOCK_REWRITE_PRIVATE_H

#include "sampling_private.h"

#include "tide/signal/signal.h"

struct tide__rewrite {
    struct tide__sources *sources;
    size_t memory_bytes; /* Approximate. */
    /* The tenant, shard and level of the new blocks. */
    struct tide_block_entry entry;
    /* One of the two receives the blocks. */
    const struct tide_flush *flush;
    const struct tide_block_output *output;
    /* If it is set, each trace goes to its shard, and blocks are small enough to be sent. */
    const struct tide_sharding *sharding;
    struct tide__sampler *sampler; /* May be NULL. It allows only one time range to be written. */
    bool only_if_changed;          /* Return TIDE_END if nothing is deleted or sampled out. */

    size_t block_count;  /* Written so far. */
    uint64_t duplicates; /* Dropped so far. */
};

/* Writes the spans that start in a time range, if there are any. Errors with sources->diag: those
 * of the sources, of files and of the receiver. */
TIDE_CHECK_RESULT enum tide_err tide__rewrite_range(struct tide__rewrite *rewrite,
                                                    struct tide__time_range range);
/* Writes all spans into blocks that are cut at days (tide/blockfile/days.h). */
TIDE_CHECK_RESULT enum tide_err tide__rewrite_days(struct tide__rewrite *rewrite);

#endif
