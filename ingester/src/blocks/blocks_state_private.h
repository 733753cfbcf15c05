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

/* The least of some values in the present period, and in the one before. */
struct low_water {
    int64_t began_ms; /* 0: there is no value yet. */
    uint64_t bytes, before_bytes;
};

/* Times are monotonic. A zeroed struct has seen no push. */
struct sender_progress {
    int64_t noted_ms; /* This is the time of the last push. */
    int64_t period_began_ms;
    int64_t late_ms,
        late_before_ms; /* The most that a push was late in this period and the last. */
};

/* See census.c. Times are monotonic. */
struct census_state {
    pthread_mutex_t lock; /* Guards the next five fields. No lock is taken while it is held. */
    struct series_room room;
    struct sender_progress progress;
    bool is_running;
    int64_t taken_ms; /* 0: one is due. */
    uint32_t percent; /* That of the pinned memory then. */

    /* When a replica lost live series that are still awaited; 0: none are. Relaxed: a hint. */
    _Atomic int64_t live_evicted_ms;

    /* Only the thread that has set is_running uses these. */
    uint64_t head_bytes; /* The heads took so much at measured_ms. */
    int64_t measured_ms;
    struct low_water overhead, recent_overhead;
};

struct eviction_run {
    enum eviction_kind kind;
    int64_t began_ms;
};

/* See eviction.c. Times are monotonic, and 0 is never. The atomic fields order nothing. */
struct eviction {
    _Atomic unsigned requests; /* It has a bit for each kind that followers have asked for. */
    _Atomic int64_t waited_ms; /* When a sender was last told to wait for room. */

    /* Only the flusher uses these. */
    struct eviction_run run;
    int64_t ended_ms,
        all_ended_ms; /* When the last one has ended, and the last one of all series. */
    int64_t short_since_ms;
};

struct recent_blocks {
    struct tide_worker *_Atomic worker;
    struct tide_map blocks; /* Those of the last round. For the worker alone. */
};

struct blocks_state {
    struct flusher *flusher;     /* NULL: everything stays in memory. */
    struct migration *migration; /* The same. */
    /* Requested flushes do not wait for an HA replica that has been silent since before this time.
     */
    _Atomic int64_t away_before_ms;
    struct autovacuum *autovacuum;
    struct size_retention sizes;
    struct recent_blocks recent;
    struct census_state census;
    struct eviction eviction;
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

    struct log_growth growth; /* Guarded by the ingester's lock. */

    /* These are for reports while the object store is being changed. */
    struct {
        _Atomic uint64_t counted; /* The previous store's ID when the next two were counted. */
        _Atomic uint64_t blocks_left, bytes_left;
        _Atomic uint64_t done; /* The ID of the last store that is no longer needed. */
    } migration;
};

/* ---- sender_progress.c ---- */

/* Returns the time before which the last sample of a series shows that it has ended. Threads: any.
 */
int64_t tide__live_since(const struct tide_shard *shard, struct shard_state *state);
/* These are the pure parts of tide__senders_note() and tide__senders_behind_ms(). */
void tide__progress_note(struct sender_progress *progress, int64_t now_ms, int64_t late_ms);
int64_t tide__progress_behind_ms(const struct sender_progress *progress, int64_t now_ms);

/* ---- census.c ---- */

/* Implements shard_listeners.evicting. */
void tide__census_note_eviction(struct tide_ingester *ingester);
/* Makes a census due. */
void tide__census_expire(struct tide_ingester *ingester);

/* ---- eviction.c ---- */

struct eviction_facts {
    struct tide_memory_decision memory;
    struct census census;
    int64_t short_ms;               /* Senders have waited so long for room; 0: none does. */
    int64_t since_ms, since_all_ms; /* Since the last eviction, and the last one of all series. */
    int64_t behind_ms;              /* The slowest sender is so far behind. */
};
/* Returns which eviction this node needs. It is pure. */
enum eviction_kind tide__eviction_choose(const struct eviction_facts *facts);
/* Returns whether senders have waited for room, although there was time for evictions. */
bool tide__eviction_is_stuck(const struct tide_ingester *ingester);
/* Returns the eviction that the flusher is to begin or go on with. Only the flusher calls this
 * function, the one before and the next. */
struct eviction_run tide__eviction_update(struct tide_ingester *ingester);
/* Reports that the flusher has been through all shards. If it has failed in some, the eviction may
 * go on running for them. */
void tide__eviction_passed(struct tide_ingester *ingester, bool has_failed);

/* ---- flush_policy.c ---- */

/* Returns the time from which items are still in the heads, unless a flush is requested. */
int64_t tide__flush_active_since(const struct tide_shard *shard, struct shard_state *state,
                                 const struct tide_signal *signal);
/* Returns awaits_since_ms for a flush that need not put all samples into the store. */
int64_t tide__flush_awaits_since(const struct tide_shard *shard, struct shard_state *state);
struct flush_job;
/* Notes that a job has ended well. The caller holds flusher.lock. */
void tide__flush_note_open(const struct flush_job *job);
/* Sets the times of a job that has its shard and signal. With a cut of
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
    /* NULL, or a deletion that follows. For a bulk signal, only the head of its tenant is flushed.
     * For samples, only those that it matches are written, and they stay in the head. */
    const struct tide_tombstone *deletion;
    bool evicts;               /* See struct tide_flush_commit. */
    int64_t active_since_ms;   /* The same. */
    int64_t live_since_ms;     /* The same. Before format level 10 it counts as active_since_ms. */
    int64_t awaits_since_ms;   /* See store.Seal. */
    const char *dir;           /* The folder for blocks that are being written. */
    const _Atomic bool *stop;  /* Set to end early, with TIDE_ERR_CANCELED. */
    struct tide_upload upload; /* Its seal has announced it. */

    /* The result. The caller frees the buffer, also after a failure. */
    struct tide_buf blocks; /* store.Publish messages. Together they can be read as one. */
    uint32_t count;
};

static inline bool tide__flush_is_partial(const struct flush_job *job)
{
    return job->head_bytes_min > 0 || job->deletion != NULL;
}

/* Returns whether a flush leaves all items in the heads. */
static inline bool tide__flush_only_copies(const struct flush_job *job)
{
    return job->deletion != NULL && !tide__is_bulk(job->signal);
}

/* Makes the blocks of a shard, and puts them into the object store. Errors: those of
 * tide_objects_put() and tide_flush_ops.flush. */
TIDE_CHECK_RESULT enum tide_err tide__flush_upload(struct flush_job *job, struct tide_diag *diag);

/* ---- await_replicas.c ---- */

/* Waits until the preferred HA replicas have delivered the scrapes that were due at requested_ms,
 * or are away. Returns flush_job.awaits_since_ms for a flush that follows. */
int64_t tide__await_replicas(struct tide_shard *shard, int64_t requested_ms,
                             const _Atomic bool *stop);

#endif
