/* What the leader of a shard does about its blocks: it flushes heads, publishes compactions, and
 * migrates blocks to another object store. */
#ifndef TIDE_INGESTER_BLOCKS_BLOCKS_PRIVATE_H
#define TIDE_INGESTER_BLOCKS_BLOCKS_PRIVATE_H

#include "history/history_private.h"

/* ---- flush.c ---- */

/* Starts moving samples into blocks; does nothing without an object store. The shards must be
 * open. */
TIDE_CHECK_RESULT enum tide_err tide__flusher_start(struct tide_ingester *ingester,
                                                    struct tide_diag *diag);
void tide__flusher_stop(struct tide_ingester *ingester);
/* Makes the flusher look for due shards now. Threads: any. */
void tide__flusher_wake(struct tide_ingester *ingester);

/* ---- autovacuum.c ---- */

/* The shards must be open. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__autovacuum_start(struct tide_ingester *ingester);
void tide__autovacuum_stop(struct tide_ingester *ingester);

/* ---- flush_policy.c ---- */

/* Returns the time from which items are still in the heads, unless a flush is requested. */
int64_t tide__flush_active_since(const struct tide_shard *shard, struct shard_state *state,
                                 const struct tide_signal *signal);
/* Returns the time before which samples should go into blocks now; INT64_MIN: none should. Sets
 * *soon to whether samples are due, or may become due before the shard changes, and *evicts to
 * whether this flush has to evict idle series (idle_series.c). The caller holds flusher.lock. */
int64_t tide__flush_cut(struct tide_shard *shard, const struct tide_signal *signal, bool *soon,
                        bool *evicts);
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

/* Returns how much memory the heads of a bulk signal may have on this node now. Threads: any. */
uint64_t tide__bulk_share(const struct tide_ingester *ingester, enum tide_signal_id signal);
/* Returns the size at which the heads of a bulk signal in one shard are flushed. Threads: any. */
uint64_t tide__bulk_flush_bytes(const struct tide_ingester *ingester, enum tide_signal_id signal);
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

/* ---- compactor_catalog.c ---- */

struct tide_catalog tide__compaction_catalog(struct tide_ingester *ingester);
/* Where the marked blocks of a listing go. NULL: they are left out. */
struct mark_sinks {
    const struct tide_catalog_sink *pending;    /* Those whose objects the shard still needs. */
    const struct tide_catalog_sink *restorable; /* Those that can be undeleted. */
};
/* Lists a shard as tide_catalog.list does, but also if it may not be compacted. */
TIDE_CHECK_RESULT enum tide_err tide__catalog_list_led(struct tide_ingester *ingester,
                                                       uint32_t shard,
                                                       const struct tide_catalog_sink *sink,
                                                       struct mark_sinks marks, uint64_t *index,
                                                       struct tide_diag *diag);
/* Announces an upload as tide_catalog.announce does, with more time for so many bytes. */
TIDE_CHECK_RESULT enum tide_err tide__catalog_announce(struct tide_ingester *ingester,
                                                       uint32_t shard, uint64_t upload,
                                                       uint64_t bytes, struct tide_diag *diag);

/* ---- forget.c ---- */

/* Gives up a lost block, live or restorable, of a shard that this node leads. Errors with diag:
 * TIDE_ERR_INVALID, the store has the block; TIDE_ERR_NOT_FOUND,
 * the shard does not list it; TIDE_ERR_NOT_LEADER; those of the store and of the log. */
TIDE_CHECK_RESULT enum tide_err tide__block_forget(struct tide_ingester *ingester, uint32_t shard,
                                                   const char *name, struct tide_diag *diag);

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

/* ---- object_store_migration.c ---- */

/* Starts copying blocks from the previous store, and to the cold store, whenever there is one. The
 * shards must be open. */
TIDE_CHECK_RESULT enum tide_err tide__migration_start(struct tide_ingester *ingester);
void tide__migration_stop(struct tide_ingester *ingester);

/* ---- size_retention.c ---- */

/* Starts ingester->size_worker. The shards must be open. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__size_retention_start(struct tide_ingester *ingester);
/* Adds a struct tenant_size to an empty map for each tenant whose total the last round has found,
 * as far as there is memory. Free them with tide_mem_free(). Threads: any. */
void tide__tenant_sizes_copy(struct tide_ingester *ingester, struct tide_map *out);

#endif
