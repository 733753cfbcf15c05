/* Shares the threads of a ruler among tenants, so that slow rules of one do not delay those of
 * others: of all groups that are due, the next one is of the tenant that has used the threads
 * least. Pure. Sources: McKenney, "Stochastic fairness queueing" (1990): tenants share buckets;
 * Goyal et al., "Start-time fair queueing" (1996): a tenant cannot save up time while it has no
 * work.
 *
 * A second queue does the same for the owners within a tenant, which are the namespaces of
 * Kubernetes whose groups the Operator writes. */
#ifndef TIDE_RULER_FAIR_QUEUE_PRIVATE_H
#define TIDE_RULER_FAIR_QUEUE_PRIVATE_H

#include "tide/base/assert.h"
#include "tide/base/hash.h"

struct tide__rule_queue {
    uint64_t used_ns[256]; /* For each bucket. */
    uint64_t clock_ns;     /* Where the last group began, on the scale of used_ns. */
    uint32_t busy[256];    /* Threads that each bucket has now, */
    uint32_t busy_all;     /* and all of them. */
};

static inline uint8_t tide__rule_queue_bucket(struct tide_slice tenant)
{
    return (uint8_t)tide_hash64(tenant, 0);
}

/* Returns where a group of the bucket would begin. The lowest one is next. */
static inline uint64_t tide__rule_queue_start(const struct tide__rule_queue *fair_queue,
                                              uint8_t bucket)
{
    return fair_queue->used_ns[bucket] > fair_queue->clock_ns ? fair_queue->used_ns[bucket]
                                                              : fair_queue->clock_ns;
}

static inline void tide__rule_queue_begin(struct tide__rule_queue *fair_queue, uint8_t bucket)
{
    fair_queue->clock_ns = fair_queue->used_ns[bucket] = tide__rule_queue_start(fair_queue, bucket);
    fair_queue->busy[bucket]++;
    fair_queue->busy_all++;
}

static inline void tide__rule_queue_end(struct tide__rule_queue *fair_queue, uint8_t bucket,
                                        uint64_t took_ns)
{
    TIDE_ASSERT(fair_queue->busy[bucket] > 0 && fair_queue->busy_all >= fair_queue->busy[bucket]);
    fair_queue->used_ns[bucket] += took_ns;
    fair_queue->busy[bucket]--;
    fair_queue->busy_all--;
}

/* A rule group that needs a thread. */
struct tide__queue_item {
    int64_t due_ns;
    uint8_t bucket;
    bool backfills;          /* It only backfills. */
    uint64_t owner_start_ns; /* Where it would begin in the queue of owners. */
};

/* Returns whether a group goes before another one: by the time when they are due, but among groups
 * that are due already, tenants take turns, and each of them has its rules evaluated before it
 * backfills. Otherwise many new objectives would delay all its alerts. Then its owners take turns.
 */
static inline bool tide__rule_queue_before(const struct tide__rule_queue *fair_queue,
                                           struct tide__queue_item a, struct tide__queue_item b,
                                           int64_t now_ns)
{
    const uint64_t a_start = tide__rule_queue_start(fair_queue, a.bucket);
    const uint64_t b_start = tide__rule_queue_start(fair_queue, b.bucket);

    if (a.due_ns <= now_ns && b.due_ns <= now_ns) {
        if (a_start != b_start)
            return a_start < b_start;
        if (a.backfills != b.backfills)
            return b.backfills;
        if (a.bucket == b.bucket && a.owner_start_ns != b.owner_start_ns)
            return a.owner_start_ns < b.owner_start_ns;
    }
    return a.due_ns < b.due_ns;
}

#endif
