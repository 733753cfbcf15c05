/* What a process does about its memory. One pure function takes what is measured and reserved, and
 * says what is admitted, shrunk, flushed or spilled. memory_budget.h gathers the facts and carries
 * out the decision, and docs/design/memory.md has the reasons. Threads: any. */
#ifndef TIDE_BASE_MEMORY_POLICY_H
#define TIDE_BASE_MEMORY_POLICY_H

#include <stdint.h>

/* The thresholds of pinned memory, in percent of the write limit. enum tide_memory_pressure says
 * what happens at each. */
enum {
    TIDE_MEMORY_MODERATE_PERCENT = 50,
    TIDE_MEMORY_HIGH_PERCENT = 75,
    TIDE_MEMORY_CRITICAL_PERCENT = 95,
};

/* The thresholds of all memory, in percent of the capacity. */
enum {
    /* This is the default of the write limit. */
    TIDE_MEMORY_WRITE_LIMIT_PERCENT = 85,
    /* Background work waits, the largest query is canceled, and large write requests fail. */
    TIDE_MEMORY_LARGE_QUERIES_PERCENT = 90,
    /* No query gets more memory. */
    TIDE_MEMORY_QUERIES_PERCENT = 93,
    /* No rule gets more memory. Large allocations of queries and rules fail, and others spill. */
    TIDE_MEMORY_RULES_PERCENT = 95,
    /* Small write requests fail, too, and the Raft logs are not applied. */
    TIDE_MEMORY_APPLY_PERCENT = 97,
};

/* How near the pinned memory is to the write limit. Each level includes those before it. */
enum tide_memory_pressure {
    TIDE_PRESSURE_NONE,
    /* Old samples no longer wait for more of their kind before they are flushed. */
    TIDE_PRESSURE_MODERATE,
    /* Items of any age are flushed, ended series are evicted, and the senders of new series share
     * the room that is left. */
    TIDE_PRESSURE_HIGH,
    /* Only rules and the process itself get new series, and the caches are empty. */
    TIDE_PRESSURE_CRITICAL,
    /* All writes are rejected, except those of the process itself. */
    TIDE_PRESSURE_FULL,
};

/* All sizes are in bytes, and at most 2^56. */
struct tide_memory_facts {
    uint64_t capacity_bytes;    /* With more, the system may kill the process. 0: no limit. */
    uint64_t write_limit_bytes; /* With more pinned memory, writes are rejected. */
    uint64_t resident_bytes, spilled_bytes; /* These two are measured. */
    uint64_t cache_bytes;
    /* The most that was reserved since the allocator last returned its free pages, by queries and
     * rules, and by writes and background work. So much of the resident memory may be theirs. */
    uint64_t query_peak_bytes, work_peak_bytes;
    uint64_t work_bytes; /* What writes and background work have reserved now. */
    /* How much of a limit of address space is in use. It counts like that part of the write limit.
     */
    uint32_t address_percent;
    bool expects_spill; /* The heads are known not to fit. */
};

/* A room says how many more bytes may be taken. It is UINT64_MAX if there is no limit. */
struct tide_memory_decision {
    /* What nobody can take back: all memory but that of caches, queries and rules. */
    uint64_t pinned_bytes;
    uint32_t percent; /* The same in percent of the write limit, or address_percent if higher. */
    enum tide_memory_pressure pressure;
    uint64_t write_limit_bytes; /* That of the facts. 0: there is no limit. */

    /* New series have this room until the pressure is critical. Below a high pressure it stays at
     * series_reserve_bytes, which is the distance between the two. */
    uint64_t series_room_bytes, series_reserve_bytes;
    /* They will have about this room once the running requests and background work have ended. */
    uint64_t series_room_after_work_bytes;
    uint64_t write_room_bytes; /* Pinned memory has this room until the write limit. */
    /* Allocations with a reservation, and all others, spill when their room is used up. */
    uint64_t reserved_room_bytes, heap_room_bytes;

    /* The allocator should return its free pages, and the caches should then shrink until no more
     * than reclaim_to_bytes are resident. */
    bool reclaims;
    uint64_t reclaim_to_bytes;
    bool applies_logs; /* The Raft logs may be applied. */
};

struct tide_memory_decision tide_memory_decide(const struct tide_memory_facts *facts);

#endif
