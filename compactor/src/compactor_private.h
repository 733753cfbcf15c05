#ifndef TIDE_COMPACTOR_COMPACTOR_PRIVATE_H
#define TIDE_COMPACTOR_COMPACTOR_PRIVATE_H

#include "job_private.h"

#include "tide/base/worker.h"

#include <pthread.h>

/* The state of one shard. At most one thread works on a shard at a time. */
struct tide__shard {
    uint32_t number;
    bool busy;           /* A thread works on the shard and owns the members from `planner` on. */
    int64_t next_ms;     /* When to check the shard again, in monotonic time. */
    bool is_empty;       /* It had no blocks at the last check, or another process served it. */
    bool is_done;        /* Its last check has found no work, and no merge that has failed. */
    uint64_t idle_check; /* The last idle check (tide/base/idle.h) that has made it due. */
    uint32_t seen;       /* See tide_catalog.changed. */
    uint32_t errors;     /* Consecutive errors of the catalog. */
    uint64_t requested;  /* Everything up to this index is to be merged now; see
                        tide_compactor_merge(). */
    uint64_t merged;     /* Everything up to this index is merged, or has failed. */
    bool clear_backoff;  /* Failed merges are to be tried again. */
    bool unserved;       /* The last request came for a shard that this process does not serve. */
    /* Its position in the queue of shards that wait for other merges to end, or 0. Lower numbers
     * come first. */
    uint64_t ticket;
    uint64_t disk_bytes;   /* Additional disk space that its next or running turn needs. */
    uint64_t stored_bytes; /* Size of its blocks at the last check. */
    uint64_t waiting_merges, waiting_bytes;
    enum tide_err failure; /* The last error, or TIDE_OK. */
    struct tide_diag failure_text;

    struct tide__planner planner;
    struct tide__work work;
    /* The tenant of the last large job. Tenants take turns. */
    char served[TIDE_TENANT_BYTES_MAX + 1];
    uint64_t until; /* `asked` at the last check; 0 if no merge was requested. */
};

/* The per-job state of a running job. */
struct tide__slot {
    struct tide_compactor *compactor;
    bool busy;                       /* Protected by the compactor's lock. */
    struct tide_query_limits limits; /* Used to cancel the merge. */
    _Atomic uint64_t bytes_read;
    struct tide_compactor_merge merge; /* `blocks` is 0 if no merge is running. */
};

struct tide_compactor {
    struct tide_compactor_options options; /* With defaults applied. */
    char temp_dir[TIDE__TEMP_PATH_BYTES / 2 + 1];
    unsigned small_jobs_max; /* Most small jobs of one shard at a time. */
    struct tide__job_env env;
    int folder_lock;

    /* Protects the members below, except those that belong to the thread that works on a shard. */
    pthread_mutex_t lock;
    pthread_cond_t changed; /* Wakes up calls of tide_compactor_compact_all(). */
    bool stopping;
    uint64_t changes; /* Counts what tide_compactor_compact_all() waits for. */
    struct tide__shard *shards[TIDE_SHARDS_MAX];
    uint32_t shard_count; /* 0 if not known yet. It rises when shards split. */
    struct tide_compactor_failure failures[TIDE_COMPACTOR_FAILURES_KEPT]; /* A ring buffer. */
    uint64_t failure_count;
    uint32_t placement_version; /* The last result of options.placement_version. */
    int64_t moving_until_ms;    /* Until this monotonic time, shards are checked more often. */
    unsigned merging;           /* Shards whose jobs are running. At most options.threads. */
    uint64_t disk_bytes;        /* The sum of their disk_bytes. */
    uint64_t tickets;           /* The last ticket that was given to a shard. */
    struct tide__slot slots[TIDE_COMPACTOR_THREADS_MAX];
    struct tide_worker *threads;
};

/* Returns the free shard that has been due longest, or NULL. It may be due only after now_ms. */
struct tide__shard *tide__shard_next_locked(struct tide_compactor *compactor, int64_t now_ms);

/* Schedules the next check after a failed merge (is_failure), or after the catalog returned an
 * error or rejected the merge. Keeps the error for tide_compactor_compact_all(); the error of a
 * merge has priority. */
void tide__shard_retry_locked(struct tide__shard *shard, bool is_failure, enum tide_err err,
                              const struct tide_diag *diag);

/* ---- scheduler.c ---- */

/* Prefix of temporary files. No other files in the directory have it. */
#define TIDE__TEMP_PREFIX "merge-"

/* Returns the shard that has waited longest for its turn, if that may begin now. Otherwise returns
 * NULL. */
struct tide__shard *tide__schedule_next_locked(const struct tide_compactor *compactor);
/* Runs one turn of the shard's jobs, of which there is at least one. Returns false if the shard
 * must wait for other merges; it then has a ticket. Call it without holding the lock. */
bool tide__schedule_turn(struct tide_compactor *compactor, struct tide__shard *shard);

/* ---- status.c ---- */

/* Record the start and the end of a merge. Call them without holding the lock. */
void tide__status_begin(struct tide__slot *slot, const struct tide__shard *shard,
                        const struct tide__job *job);
void tide__status_end(struct tide__slot *slot, const struct tide__job_result *made,
                      enum tide_err err);
/* Records and logs a failure. Call it without holding the lock. `tenant` may be empty. */
void tide__status_failure(struct tide_compactor *compactor, uint32_t shard,
                          struct tide_slice tenant, const char *text);
/* Updates the gauges of waiting merges with the total of all shards. */
void tide__status_waiting_locked(const struct tide_compactor *compactor);

#endif
