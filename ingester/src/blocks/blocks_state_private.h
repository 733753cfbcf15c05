/* The state of blocks/, and what its files call of each other. */
#ifndef TIDE_INGESTER_BLOCKS_BLOCKS_STATE_PRIVATE_H
#define TIDE_INGESTER_BLOCKS_BLOCKS_STATE_PRIVATE_H

#include "history/history_private.h"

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
