/* Lets a test choose the memory pressure that an ingester sees. */
#ifndef TIDE_TESTS_SUPPORT_MEMORY_H
#define TIDE_TESTS_SUPPORT_MEMORY_H

#include "tide/base/memory_policy.h"

/* Returns the decision for a process that has pinned this percentage of a write limit of 1 MiB. */
static inline struct tide_memory_decision memory_at(uint32_t percent)
{
    const uint64_t limit = 1 << 20;

    return tide_memory_decide(
        &(struct tide_memory_facts){.capacity_bytes = 2 * limit,
                                    .write_limit_bytes = limit,
                                    .resident_bytes = (limit * percent + 99) / 100});
}

#endif
