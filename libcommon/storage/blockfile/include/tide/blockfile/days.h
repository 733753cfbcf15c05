/* Cuts the data of a size-tiered signal into blocks: one for each UTC day, but days with little
 * data share a block, so that there are at most 65. Times are in nanoseconds since the Unix epoch,
 * and not negative. Threads: one. */
#ifndef TIDE_BLOCKFILE_DAYS_H
#define TIDE_BLOCKFILE_DAYS_H

#include "tide/base/units.h"
#include "tide/signal/block_ops.h"

#define TIDE_DAY_NS (INT64_C(86400000) * TIDE_NS_PER_MS)

static inline int64_t tide_day_of(int64_t time_ns)
{
    return time_ns / TIDE_DAY_NS;
}

/* The size of each day's data before compression. */
struct tide_days {
    int64_t min_ns, max_ns;
    uint64_t *day_bytes;
    size_t count, next;
    uint64_t bytes;
};

/* The days of one block. Both times are inclusive. */
struct tide_day_group {
    int64_t min_ns, max_ns;
    uint64_t bytes; /* May be 0. */
};

/* Prepares for data from min_ns to max_ns, both inclusive. Deinit *days also on failure.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_days_init(struct tide_days *days, int64_t min_ns,
                                               int64_t max_ns);
void tide_days_deinit(struct tide_days *days);
void tide_days_add(struct tide_days *days, int64_t time_ns, uint64_t bytes);
/* Gets the next group once all data was added, or returns false. The groups cover the whole time
 * range. */
bool tide_days_next(struct tide_days *days, struct tide_day_group *out);

/* Returns the level of the blocks that a merge writes, and gets whether it cuts them at days. Only
 * the first merge of a block does, so that merging comes to an end. */
uint32_t tide_days_merge_level(const struct tide_block_input *input, bool *cuts);

#endif
