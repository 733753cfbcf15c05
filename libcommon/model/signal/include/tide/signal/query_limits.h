/* The deadline, memory budget and other limits of a query, for all signals. */
#ifndef TIDE_SIGNAL_QUERY_LIMITS_H
#define TIDE_SIGNAL_QUERY_LIMITS_H

#include "tide/base/trace_context.h"
#include "tide/base/waiter.h"
#include "tide/signal/consistency.h"
#include "tide/signal/routing.h"

#include <stdatomic.h>

struct tide_memory_consumer;

/* A configured limit on the memory that several queries use together, such as those of a tenant.
 * Whether the process has that memory is decided by tide/base/memory_budget.h. Threads: any. */
struct tide_query_budget {
    /* 0: no limit. It may change; memory in use stays charged. */
    _Atomic uint64_t memory_bytes_max;
    _Atomic uint64_t memory_bytes;
    /* The parent budget, which is charged as well. May be NULL. */
    struct tide_query_budget *above;
};

/* The shards that a querier reads on one node, and the range that each has in the
 * querier's routing. Around a split, either the querier or the replica may be behind. */
struct tide_query_shards {
    const uint32_t *shards; /* In ascending order. */
    const struct tide_shard_range *ranges;
    size_t count;
};

/* The nodes that have gone away while they served a query. Further ones are not noted. */
struct tide_query_lost_nodes {
    _Atomic uint32_t count;
    _Atomic uint32_t nodes[8];
};

/* The limits of one query and what it has used, shared by all threads that work for it. Threads:
 * any. */
struct tide_query_limits {
    int64_t deadline_mono_ms; /* A time of tide_clock_mono_ms(). 0 means no deadline. */
    _Atomic bool canceled;    /* Set to end the query. */
    /* The limits of the parent query, or NULL. Canceling the parent cancels this query as well. */
    const struct tide_query_limits *whole;
    uint64_t memory_bytes_max;     /* 0: none. */
    _Atomic uint64_t memory_bytes; /* Charged now, through query_memory.h. */
    _Atomic uint64_t memory_peak_bytes;
    struct tide_query_budget *budget; /* Charged too; NULL: none. */
    /* Reserves each charge from the memory of the process. A child query has that of its parent.
     * NULL: nothing is reserved. */
    struct tide_memory_consumer *consumer;
    /* The last rejected charge, and the memory that all queries of the budget used at that time.
     * They explain the failure. 0 if no charge was rejected. */
    _Atomic uint64_t refused_bytes;
    _Atomic uint64_t refused_budget_bytes;
    _Atomic int refused_verdict; /* What the process said to it: an enum tide_memory_verdict. */
    uint64_t samples_max;        /* Samples that the query may read; 0: no limit. */
    _Atomic uint64_t samples;
    uint64_t series_max; /* Series that the query may select; 0: no limit. */
    _Atomic uint64_t series;
    /* Called for each unavailable shard, and the query continues without it. It may be called
     * several times for one shard, and from several threads. If it is NULL, the query fails with
     * TIDE_ERR_UNAVAILABLE or TIDE_ERR_NOT_LEADER, and diag names the shard. */
    void (*missing)(void *context, uint32_t shard, enum tide_err why, const char *detail);
    void *missing_context;
    /* Called whenever the query begins to wait for a bucket, here or on an ingester, from any of
     * its threads. The query then yields its place to others, if it can. NULL: `whole` decides. */
    void (*yield)(void *context);
    void *yield_context;
    /* Called while the query waits for an object store that has stalled: repeatedly, and from any
     * of its threads. Returns whether the query keeps waiting; if not, reading the block fails with
     * TIDE_ERR_UNAVAILABLE. NULL: `whole` decides, or else it waits until its deadline. */
    bool (*stalled)(void *context);
    void *stalled_context;
    /* Otherwise `stalled` is also asked whether the query waits for a shard without a leader. */
    bool waits_only_for_stores;
    /* How recent the data must be. NULL: all samples acknowledged before the query are seen. */
    const struct tide_read_consistency *read_consistency;
    /* A replica with other keys of the tenant than these ranges have is unavailable, with
     * TIDE_ERR_STALE_ROUTING. */
    struct tide_query_shards expected;
    /* Any replica may serve the read, after it has confirmed that it has all acknowledged
     * writes. */
    bool anywhere;
    /* When the read began here, by tide_clock_mono_ns(); queries may share it. A confirmation that
     * began later is not repeated, here or on other nodes. 0: each selection has its own. */
    int64_t received_mono_ns;
    /* Set if the query fails because a shard will not be available soon. The query is then not
     * retried. */
    _Atomic bool shard_lost;
    struct tide_query_lost_nodes lost; /* They are kept when the query is retried. */
    /* A shard has not replayed the WAL archive for some of the time that the query reads. */
    _Atomic bool is_incomplete;
    /* When a block was first missing, as a time of tide_clock_mono_ms(), or 0. It is kept when the
     * query is retried. If blocks stay missing, the query fails with TIDE_ERR_IO. */
    _Atomic int64_t block_missed_ms;
    struct tide_trace_context trace; /* The span of the query. */
};

/* Checks whether the query must end. Call it once for each batch. Errors: TIDE_ERR_CANCELED,
 * TIDE_ERR_TIMEOUT. */
TIDE_CHECK_RESULT enum tide_err tide_query_check(const struct tide_query_limits *limits);
/* Sets is_incomplete of a query. limits may be NULL. It is const like those of all reads, because
 * the flag is a result and no limit. */
void tide_query_note_incomplete(const struct tide_query_limits *limits);
/* Note and say that a node has gone away during a query. limits may be NULL. */
void tide_query_note_lost(const struct tide_query_limits *limits, uint32_t node);
bool tide_query_has_lost(const struct tide_query_limits *limits, uint32_t node);
/* Sets shard_lost. */
void tide_query_give_up(const struct tide_query_limits *limits);
/* Calls `yield` of a query, or of the nearest parent that has it. limits may be NULL. */
void tide_query_yield(const struct tide_query_limits *limits);
/* Returns the waiter for a thread that reads blocks for the query. It borrows limits, which may be
 * NULL. */
struct tide_waiter tide_query_waiter(const struct tide_query_limits *limits);
/* Counts samples that were read. If they are read again, count 0 - samples first. Errors:
 * TIDE_ERR_LIMIT. */
TIDE_CHECK_RESULT enum tide_err tide_query_count_samples(struct tide_query_limits *limits,
                                                         uint64_t samples);
TIDE_CHECK_RESULT enum tide_err tide_query_count_series(struct tide_query_limits *limits,
                                                        uint64_t series);
/* Takes back at most so many series that were counted. limits may be NULL. */
void tide_query_uncount_series(struct tide_query_limits *limits, uint64_t series);

#endif
