/* The state of blocks/, and what its files call of each other. No other folder includes this. */
#ifndef TIDE_INGESTER_BLOCKS_BLOCKS_STATE_PRIVATE_H
#define TIDE_INGESTER_BLOCKS_BLOCKS_STATE_PRIVATE_H

#include "blocks_private.h"

struct size_retention {
    struct tide_worker *_Atomic worker; /* NULL until it starts. Appliers wake it. */
    int64_t round_ms; /* For the worker: no round begins before this monotonic time. */

    pthread_mutex_t lock;         /* Level 5; nothing is taken under it. Guards the map. */
    struct tide_map tenant_sizes; /* It holds the struct tenant_size of the last round. */
};

/* See eviction.c. Times are monotonic. Only ended_ms orders other accesses. */
struct eviction {
    _Atomic bool is_requested;
    _Atomic bool is_follower_full;
    _Atomic bool is_suggested; /* Another leader has evicted while this node was under pressure. */
    _Atomic int64_t ended_ms, settled_ms; /* See struct eviction_times. */
    _Atomic bool is_partial;              /* The same. */
    _Atomic int64_t active_ms; /* When a replica last lost active series; 0: none are awaited. */
    _Atomic int64_t keys_taken_ms; /* 0: there are no keys, or new ones are due. */

    /* Only the flusher uses these three. */
    int64_t ask_ms;        /* While it is full, it next asks other leaders at this time. */
    int64_t full_since_ms; /* The series alone have filled the memory since then; 0: they do not. */
    int64_t began_ms;      /* When the running eviction has begun; 0: none is running. */

    pthread_mutex_t lock;       /* Guards the keys. No lock is taken while it is held. */
    struct tide_buf keys;       /* These are sorted uint32_t. */
    struct tide_buf saved_keys; /* Unsorted keys of series that are gone, for the next `keys`. */
    uint64_t saved_generation;  /* Counts the times that they were emptied. */
};

/* Times are monotonic. A zeroed struct has seen no push. */
struct sender_progress {
    int64_t noted_ms; /* This is the time of the last push. */
    int64_t period_began_ms;
    int64_t late_ms,
        late_before_ms; /* The most that a push was late in this period and the last. */
};

struct recent_blocks {
    struct tide_worker *_Atomic worker;
    struct tide_map blocks; /* Those of the last round. For the worker alone. */
};

struct blocks_state {
    struct flusher *flusher;     /* NULL: everything stays in memory. */
    struct migration *migration; /* The same. */
    struct autovacuum *autovacuum;
    struct size_retention sizes;
    struct recent_blocks recent;
    struct eviction eviction;
    pthread_mutex_t progress_lock; /* Guards the next field. No lock is taken while it is held. */
    struct sender_progress progress;
    struct dirty_tracker checkpoint_dirty; /* Guarded by the ingester's lock. */
    _Atomic uint32_t copy_err; /* See tide__migration_error(). Relaxed: it is for reports. */
};

/* The last change in the number of a shard's old samples. */
struct flush_wait {
    uint64_t samples;   /* Their number when it last changed considerably. */
    int64_t changed_ms; /* Monotonic time of that change. */
};

/* The last considerable change in the size of a shard's log. Times are monotonic. */
struct log_growth {
    uint64_t bytes;
    int64_t changed_ms;
    int64_t again_ms;   /* Being idle causes no checkpoint before this. */
    int64_t waiting_ms; /* Since when a checkpoint waits for memory; 0: none does. */
};

/* What the leader remembers about the flushes of one signal in a shard. */
struct flush_timing {
    int64_t first_seen_ms; /* When the policy first looked at it, monotonic; 0: it has not. */
    struct flush_wait wait;
    uint64_t open_samples; /* About so many have stayed at the last flush, for an HA replica. */
};

/* What this folder keeps for each replica. */
struct blocks_part {
    /* The next three are guarded by the lock of the flusher. */
    struct flush_timing flushes[TIDE_SIGNALS];
    int64_t eviction_began_ms; /* The last eviction that has succeeded in this shard began then. */
    /* The time of the log when tide__seal_is_abandoned() first saw the seal; 0: there was none. */
    int64_t sealed_ms;

    /* When an evicting flush was last applied, monotonic; 0: never. Relaxed: a hint. */
    _Atomic int64_t evicted_ms;
    /* Only the applier uses these three. */
    int64_t evicted_log_ms;         /* The log had this time then. */
    bool evicted_under_pressure;    /* The pressure was high then. */
    uint64_t next_saved_generation; /* The first one that lacks its keys: see struct eviction. */

    struct log_growth growth; /* Guarded by the ingester's lock. */

    /* These are for reports while the object store is being changed. */
    struct {
        _Atomic uint64_t counted; /* The previous store's ID when the next two were counted. */
        _Atomic uint64_t blocks_left, bytes_left;
        _Atomic uint64_t done; /* The ID of the last store that is no longer needed. */
    } migration;
};

/* ---- sender_progress.c ---- */

/* These are the pure parts of tide__senders_note() and tide__senders_behind_ms(). */
void tide__progress_note(struct sender_progress *progress, int64_t now_ms, int64_t late_ms);
int64_t tide__progress_behind_ms(const struct sender_progress *progress, int64_t now_ms);

/* ---- eviction.c ---- */

/* Implements shard_listeners.evicting. */
void tide__eviction_applied(struct tide_shard *shard);
/* Notes that a replica of this node is losing its active series. Threads: any. */
void tide__eviction_note_active(struct tide_ingester *ingester);
/* Returns whether the series keep all writes out, although there was time for an eviction. */
bool tide__eviction_is_stuck(const struct tide_ingester *ingester);
/* Takes or drops the keys of the series. Returns since when the flusher is to evict all series, or
 * 0 if it is not. Only the flusher calls this function, the one before and the next. */
int64_t tide__eviction_update(struct tide_ingester *ingester);
/* Reports that the flusher has been through all shards. If it has failed in some, the eviction may
 * go on running for them. For is_partial, see struct eviction_times. */
void tide__eviction_passed(struct tide_ingester *ingester, bool has_failed, bool is_partial);

/* ---- flush_policy.c ---- */

/* Returns the time from which items are still in the heads, unless a flush is requested. */
int64_t tide__flush_active_since(const struct tide_shard *shard, struct shard_state *state,
                                 const struct tide_signal *signal);
/* Returns awaits_since_ms for a flush that need not put all samples into the store. */
int64_t tide__flush_awaits_since(const struct tide_shard *shard, struct shard_state *state);
struct flush_job;
/* Notes that a job has ended well. Returns whether it has left samples for an HA replica. The
 * caller holds flusher.lock. */
bool tide__flush_note_open(const struct flush_job *job);
/* Sets the times and `evicts` of a job that has its shard and signal. With a cut of
 * INT64_MIN, no flush is due. Returns whether one is due, or may become due before the shard
 * changes. The caller holds flusher.lock. */
bool tide__flush_plan(struct flush_job *job);
/* Does the same for a flush that only the WAL archive needs. Returns whether one is due. */
bool tide__flush_plan_for_archive(struct flush_job *job);
/* Returns whether the shard has a seal of a leader that has died, or that no longer leads it. Until
 * such a seal ends, samples are kept apart, and at some point rejected. The caller holds
 * flusher.lock, so no blocks are being built. */
bool tide__seal_is_abandoned(struct tide_shard *shard);
/* Returns whether the shard has so many old samples that they go into blocks within minutes. May be
 * called for any replica, without a lock. */
bool tide__flush_is_near(struct tide_shard *shard);

enum checkpoint_due { CHECKPOINT_NOT_DUE, CHECKPOINT_WHEN_IDLE, CHECKPOINT_NOW };
/* Returns when a shard needs a checkpoint, if its log has log_bytes since the last one
 * (checkpoint_policy.c). The caller holds the ingester's lock. */
enum checkpoint_due tide__checkpoint_due(struct tide_shard *shard, uint64_t log_bytes,
                                         uint64_t threshold, int64_t mono_ms);

/* Returns whether more old samples will probably follow, because their number still changes.
 * samples: their present number. */
bool tide__flush_waits(struct flush_wait *wait, uint64_t samples, int64_t mono_ms);

/* ---- flush_policy_bulk.c ---- */

/* Returns whether heads of a bulk signal should be flushed now: those with at least
 * *head_bytes_min. */
bool tide__bulk_is_due(struct tide_shard *shard, const struct tide_signal *signal,
                       uint64_t *head_bytes_min);

/* ---- flush_upload.c ---- */

struct flush_job {
    struct tide_shard *shard;
    const struct tide_signal *signal;
    struct shard_state *state; /* The state at the seal, or a later one. */
    int64_t cut_ms;            /* Samples before it go into blocks. */
    uint64_t head_bytes_min;   /* Smaller heads are left out. Only for bulk signals. */
    bool evicts;               /* See struct tide_flush_commit. */
    int64_t active_since_ms;   /* The same. */
    int64_t awaits_since_ms;   /* See store.Seal. */
    const char *dir;           /* The folder for blocks that are being written. */
    const _Atomic bool *stop;  /* Set to end early, with TIDE_ERR_CANCELED. */
    struct tide_upload upload; /* Its seal has announced it. */

    /* The result. The caller frees the buffer, also after a failure. */
    struct tide_buf blocks; /* store.Publish messages. Together they can be read as one. */
    uint32_t count;
};

/* Makes the blocks of a shard, and puts them into the object store. Errors: those of
 * tide_objects_put() and tide_flush_ops.flush. */
TIDE_CHECK_RESULT enum tide_err tide__flush_upload(struct flush_job *job, struct tide_diag *diag);

/* ---- tiering.c ---- */

/* Threads: one at a time. */
struct tiering {
    struct tide_ingester *ingester;
    struct tide_mover mover;
    struct tide_map due; /* The blocks to move, by name. Free them with tide_mem_free(). */
    int64_t scanned_ms;  /* By tide_clock_mono_ms(). */
};

/* Moves one block to the cold store. Returns the milliseconds until the next step. */
int64_t tide__tiering_step(struct tiering *tiering);

#endif
