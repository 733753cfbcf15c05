/* What the worker of flush.c shares with the requests of flush_requests.c. */
#ifndef TIDE_INGESTER_FLUSH_PRIVATE_H
#define TIDE_INGESTER_FLUSH_PRIVATE_H

#include "blocks_state_private.h"

/* Most shards that are flushed at a time on request. Each takes a core, and memory for its series.
 */
#define REQUESTS_MAX 4u
/* No item is before this cut, so a flush that only copies holds up no write. */
#define EARLIEST_CUT_MS (INT64_MIN / 2)

/* The pause after failed flushes. */
struct retry {
    uint32_t failures; /* Consecutive ones. */
    int64_t at_ms;     /* tide_clock_mono_ms() before which nothing is due. */
};

struct flusher {
    struct tide_ingester *ingester;
    struct tide_objects *objects;
    char dir[4096]; /* The folder for blocks that are being written. */

    /* Level 0. The worker holds it for writing. A request holds it for reading, and then the lock
     * at its shard's number modulo REQUESTS_MAX. */
    pthread_rwlock_t lock;
    pthread_mutex_t requests[REQUESTS_MAX];
    _Atomic bool stop; /* Relaxed: it orders nothing. */
    struct tide_worker *worker;

    /* Guarded by the lock. */
    uint32_t next, next_bulk[TIDE_SIGNALS]; /* The shard that is looked at next. */
    uint32_t next_evicted;                  /* The same, for a running eviction. */
    bool has_eviction_failed;               /* It has failed in a shard before that one. */
    struct dirty_tracker dirty;
    struct retry retry, eviction_retry, bulk_retry[TIDE_SIGNALS];
};

/* Moves the items before m.cut_ms from the heads of a shard into blocks. The caller holds the locks
 * of the flusher. */
TIDE_CHECK_RESULT enum tide_err tide__flush_shard(struct flusher *flusher, struct flush_job m,
                                                  struct tide_diag *diag);

#endif
