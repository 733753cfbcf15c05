/* The compaction policy selects which blocks of one tenant in one shard to merge. It is a pure
 * function without clock, I/O or memory of its own. Time ranges are days and block ranges, aligned
 * to multiples since 1970. After its end, a range becomes one block. A block that spans several
 * block ranges is split into one block for each block range, or for several block ranges with
 * little data. README.md, "Write amplification", explains how the cost is limited. */
#ifndef TIDE_COMPACTOR_COMPACTION_POLICY_PRIVATE_H
#define TIDE_COMPACTOR_COMPACTION_POLICY_PRIVATE_H

#include "tide/base/err.h"
#include "tide/signal/block_name.h"
#include "tide/signal/block_ops.h"

#include <stddef.h>
#include <stdint.h>

#define TIDE__DAY_MS (INT64_C(24) * 3600 * 1000)

struct tide__plan_block {
    size_t id; /* An identifier for the caller. */
    int64_t min_ms, max_ms;
    uint64_t bytes;
    uint64_t index; /* Tombstones up to this log index do not apply to the block. */
    /* When this block, or the first of the blocks it was merged from, was first seen. Monotonic
     * time. */
    int64_t seen_ms;
    bool merged; /* A merge created the block. If it spans block ranges, it is sparse. */

    /* Result: the number of the merge that includes the block, from 1. 0 if the block stays. */
    uint32_t merge;

    int64_t ranges[2]; /* Private to the planner. */
};

struct tide__plan_tombstone {
    int64_t min_ms, max_ms;
    uint64_t index;
    int64_t seen_ms; /* Monotonic time. */
};

struct tide__plan_options {
    int64_t now_ms;     /* Unix time. Decides which ranges are over. */
    int64_t mono_ms;    /* Monotonic time. Decides how long blocks have waited. */
    bool all;           /* Merge everything now, whatever it costs. */
    uint64_t bytes_max; /* Most bytes in one merge. */
    /* The blocks of one day become one up to this size, even above bytes_max. */
    uint64_t day_bytes_max;
    size_t blocks_max; /* Most blocks in one merge, at least 2. */
    bool downsamples;  /* Overlapping blocks then keep each other from expiring. */
    bool size_tiered;  /* See tide_block_ops.is_size_tiered. */
    bool unshares;     /* Shared blocks do not wait. */
};

struct tide__plan {
    uint32_t merges; /* Number of merges. Each block belongs to at most one. */
    uint64_t bytes;  /* Bytes that all merges will read. */
    uint32_t next;   /* The merge to start with. 0 if there is none. */
    uint64_t next_bytes;
    bool next_erases; /* The merge rewrites one block to erase deleted samples. */
};

/* Returns true if a tombstone applies to the block and is old enough to be processed. */
bool tide__plan_deleted(const struct tide__plan_block *block,
                        const struct tide__plan_tombstone *tombstones, size_t count,
                        const struct tide__plan_options *options);
/* Sets `merge` of each block. Changes the order of the blocks. */
void tide__plan(struct tide__plan_block *blocks, size_t count,
                const struct tide__plan_tombstone *tombstones, size_t tombstone_count,
                const struct tide__plan_options *options, struct tide__plan *out);

#endif
