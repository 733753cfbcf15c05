/* The one budget of memory of a process. docs/design/memory.md has its invariants.
 *
 * The budget measures what the process uses, so everything counts, also what no code reports.
 * Memory that can be taken back is known by its owner: caches register themselves, and queries
 * reserve before they allocate. All other memory is *pinned*: heads, write requests and background
 * work. The last two reserve as well, so that they begin only if there is room for them. Writes are
 * admitted by the pinned memory alone, so that no query and no cache makes them fail.
 * memory_policy.h has the thresholds, and the function that decides by them.
 *
 * Until tide_memory_budget_set() is called there is no limit. Threads: any, for all functions. */
#ifndef TIDE_BASE_MEMORY_BUDGET_H
#define TIDE_BASE_MEMORY_BUDGET_H

#include "tide/base/list.h"
#include "tide/base/memory_policy.h"

#include <stdatomic.h>
#include <stdint.h>

/* ---- The budget ---- */

struct tide_memory_budget_options {
    uint64_t capacity_bytes;    /* With more, the system may kill the process. 0: no limit. */
    uint64_t write_limit_bytes; /* With more pinned memory, all writes are rejected. */
    /* Returns the anonymous resident memory in bytes. It is called every few milliseconds. */
    uint64_t (*measure)(void);
    /* Makes the allocator return its free memory to the system. */
    void (*purge)(void);
};

/* Sets the budget, before any consumer exists. */
void tide_memory_budget_set(const struct tide_memory_budget_options *options);
void tide_memory_write_limit_set(uint64_t bytes);
/* Measures the memory, takes back what is needed, and renews the decision. Call it several times a
 * second. The budget cannot measure address_percent: see struct tide_memory_facts. */
void tide_memory_budget_tick(uint32_t address_percent);
/* Returns the decision of the last tick. It does not wait for a measurement. */
struct tide_memory_decision tide_memory_budget_decision(void);

/* In bytes. */
struct tide_memory_stats {
    uint64_t capacity_bytes, write_limit_bytes;
    uint64_t resident_bytes;            /* At the last measurement. */
    uint64_t reserved_bytes;            /* By queries and rules, now. */
    uint64_t work_bytes;                /* Reserved by writes and background work, now. */
    uint64_t cache_bytes, pinned_bytes; /* At the last tick. */
};

/* Takes no lock. */
struct tide_memory_stats tide_memory_budget_stats(void);

/* ---- Caches ---- */

/* Any thread that reserves memory may call these functions, with its own locks held. So they take
 * only locks under which no other lock is taken and nothing is reserved. */
struct tide_memory_cache {
    uint64_t (*bytes)(void *context);
    /* Evicts entries until at most bytes_max are left. The cache may grow again afterwards. */
    void (*shrink)(void *context, uint64_t bytes_max);
    void *context;
    struct tide_list_node node; /* For the budget. */
};

/* The cache is borrowed until it is removed. No call of its functions outlasts the removal. */
void tide_memory_cache_add(struct tide_memory_cache *cache);
void tide_memory_cache_remove(struct tide_memory_cache *cache);

/* ---- Reservations ---- */

enum tide_memory_priority {
    TIDE_MEMORY_QUERY, /* May be canceled to make room. */
    TIDE_MEMORY_RULE,  /* Is never canceled, and gets memory for longer. */
    /* Write requests. Queries give way to them, and large ones are refused before small ones. */
    TIDE_MEMORY_WRITE,
    /* Flushes, checkpoints and splits, without which memory or the disk would stay full. If there
     * is no room, one of them at a time gets what is left, and large queries give way. It may then
     * have less than it has asked for, which only tide_memory_consumer_end() releases. */
    TIDE_MEMORY_FLUSH,
    TIDE_MEMORY_COMPACTION, /* Displaces only caches, unless it has waited too long. */
};

/* The reservations of one query or job, from all its threads; or those of all requests of a server.
 * Only the budget changes the fields. */
struct tide_memory_consumer {
    struct tide_list_node node;
    _Atomic uint64_t bytes;
    enum tide_memory_priority priority;
    _Atomic int verdict; /* An enum tide_memory_verdict: why it was canceled. */
    _Atomic bool *canceled;
    uint64_t serial;              /* No other consumer of this process has had it. */
    _Atomic uint64_t asked_bytes; /* The sum of all calls of tide_memory_reserve_here(). */
};

enum tide_memory_verdict {
    TIDE_MEMORY_GRANTED,
    /* The consumer is the largest one, or would not fit even alone. It would burden another
     * process just as much. */
    TIDE_MEMORY_TOO_LARGE,
    /* The process is out of memory through no fault of the consumer, which may succeed later or
     * elsewhere. */
    TIDE_MEMORY_EXHAUSTED,
};

/* Initializes a consumer. To cancel it, the budget sets *canceled, which only a query has. Both
 * are borrowed until the end, which releases what the consumer has left. */
void tide_memory_consumer_begin(struct tide_memory_consumer *consumer,
                                enum tide_memory_priority priority, _Atomic bool *canceled);
void tide_memory_consumer_end(struct tide_memory_consumer *consumer);

/* Reserves memory that the caller is about to allocate. To make room, it shrinks caches and cancels
 * larger queries, but never waits for them. A refusal changes nothing for the consumer, which may
 * try again with less. bytes is at most 2^62. */
enum tide_memory_verdict tide_memory_reserve(struct tide_memory_consumer *consumer, uint64_t bytes);
/* Reserves memory for background work. Waits until it is granted, *stop is set or wait_ms have
 * passed, and then takes what is left, so no work waits for ever. stop may be NULL. */
void tide_memory_reserve_wait(struct tide_memory_consumer *consumer, uint64_t bytes,
                              int64_t wait_ms, const _Atomic bool *stop);
/* Returns about how many bytes background work can get at the cost of the caches alone, and without
 * exceeding the write limit. UINT64_MAX: there is no limit. Takes no lock. */
uint64_t tide_memory_room(void);
void tide_memory_release(struct tide_memory_consumer *consumer, uint64_t bytes);
/* Finds memory that was allocated without a reservation, and makes room if necessary. A consumer
 * calls this often while it works. It usually costs one reading of the clock. */
void tide_memory_poll(struct tide_memory_consumer *consumer);
/* Returns why the budget has canceled a consumer, or TIDE_MEMORY_GRANTED if it has not. */
enum tide_memory_verdict tide_memory_verdict(const struct tide_memory_consumer *consumer);

/* Sets the consumer for which the calling thread works, or NULL, and returns the previous one. The
 * helpers of a parallel loop inherit it. A large allocation of such a thread fails, and cancels a
 * query, if it would take the process beyond TIDE_MEMORY_RULES_PERCENT. So code that allocates
 * without a reservation cannot get the process killed. */
struct tide_memory_consumer *tide_memory_work_for(struct tide_memory_consumer *consumer);

/* What an object has reserved for a query that it may outlive. A zeroed one holds nothing. */
struct tide_memory_reservation {
    uint64_t serial, bytes;
};

/* Reserves memory that a library may take in small steps, if the calling thread works for a query.
 * The first few MiB of a query are free, as the margins cover them. Returns false if it is refused,
 * and then cancels the query. */
bool tide_memory_reserve_here(uint64_t bytes, struct tide_memory_reservation *out);
/* Releases it if the calling thread works for the same query. Otherwise the end of that does. */
void tide_memory_release_here(struct tide_memory_reservation reservation);

#endif
