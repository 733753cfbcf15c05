/* What the leader of a shard does about its blocks: it flushes heads, publishes compactions,
 * removes unused objects, and migrates blocks to another object store. */
#ifndef TIDE_INGESTER_BLOCKS_BLOCKS_PRIVATE_H
#define TIDE_INGESTER_BLOCKS_BLOCKS_PRIVATE_H

#include "replica/replica_private.h"

/* ---- flush.c ---- */

/* Starts moving samples into blocks; does nothing without an object store. The shards must be
 * open. */
TIDE_CHECK_RESULT enum tide_err tide__flusher_start(struct tide_ingester *ingester,
                                                    struct tide_diag *diag);
void tide__flusher_stop(struct tide_ingester *ingester);
/* Makes the flusher look for due shards now. Threads: any. */
void tide__flusher_wake(struct tide_ingester *ingester);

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

/* Returns the end of the last whole block range of a backfill, if series of a tenant that take at
 * least bytes_min, which is above 0, have ended before it. Otherwise returns INT64_MIN. */
int64_t tide__flush_backfill_cut(struct shard_state *state, const struct tide_signal *signal,
                                 int64_t old_ms, uint64_t bytes_min);
/* Returns whether more old samples will probably follow, because their number still changes.
 * samples: their present number. */
bool tide__flush_waits(struct flush_wait *wait, uint64_t samples, int64_t mono_ms);

/* ---- flush_policy_bulk.c ---- */

/* Returns how much memory the heads of a bulk signal may have on this node now. Threads: any. */
uint64_t tide__bulk_share(const struct tide_ingester *ingester, enum tide_signal_id signal);
/* Returns the size at which the heads of a bulk signal in one shard are flushed. Threads: any. */
uint64_t tide__bulk_flush_bytes(const struct tide_ingester *ingester, enum tide_signal_id signal);
/* Returns the size of these heads, and sets *heads to the number with items. Threads: any. */
uint64_t tide__bulk_shard_bytes(struct shard_state *state, const struct tide_signal *signal,
                                uint64_t *heads);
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

    /* The result. The caller frees the buffer, also after a failure. */
    struct tide_buf blocks; /* store.Publish messages. Together they can be read as one. */
    uint32_t count;
};

/* Makes the blocks of a shard, and puts them into the object store. Errors: those of
 * tide_objects_put() and tide_signal.flush. */
TIDE_CHECK_RESULT enum tide_err tide__flush_upload(struct flush_job *job, struct tide_diag *diag);

/* ---- compactor_catalog.c ---- */

struct tide_catalog tide__compaction_catalog(struct tide_ingester *ingester);

/* ---- forget.c ---- */

/* Removes a lost block from the catalog of a shard that this node leads. Errors with diag:
 * TIDE_ERR_INVALID, the store has the block; TIDE_ERR_NOT_FOUND,
 * the shard does not list it; TIDE_ERR_NOT_LEADER; those of the store and of the log. */
TIDE_CHECK_RESULT enum tide_err tide__block_forget(struct tide_ingester *ingester, uint32_t shard,
                                                   const char *name, struct tide_diag *diag);

/* ---- gc_links.c ---- */

/* What one sweep has learned about the links of other shards. Threads: one at a time. */
struct links;
/* Returns NULL without a cluster, or if there is no memory. The functions below allow that. */
struct links *tide__links_new(struct tide_ingester *ingester, const _Atomic bool *stop);
void tide__links_free(struct links *links);
/* Returns false only if no shard has a link to a block, which its own shard did not list in this
 * routing epoch. May send requests to other shards. */
bool tide__links_may_exist(struct links *links, uint32_t shard, uint32_t routing_epoch,
                           const char *name);

/* ---- cold_fence.c ---- */

/* The permission for one sweep of the cold store. */
struct cold_fence {
    struct tide_ingester *ingester;
    struct tide_objects *store;
    uint64_t generation;
    struct fence_marker *markers;
    size_t count, capacity;
    enum tide_err err;     /* Why no further shard passes. */
    enum tide_err put_err; /* A marker is not stored. Shards pass, because the store may be full. */
    struct tide_diag *diag; /* Explains these. */
};

/* Checks that the store is ours, and reads its markers. Call tide__fence_deinit() also after an
 * error. Errors: TIDE_ERR_IO, copies have diverged; those of tide__ownership_check_cold(). */
TIDE_CHECK_RESULT enum tide_err
tide__fence_init(struct cold_fence *fence, struct tide_ingester *ingester, struct tide_diag *diag);
void tide__fence_deinit(struct cold_fence *fence);
/* Returns whether the shard may be swept, and renews its marker. Call it after listing the store.
 */
bool tide__fence_pass(struct cold_fence *fence, uint32_t shard);

/* ---- gc.c ---- */

/* Age at which an object that no log names is removed. Until then a node may be about to publish
 * it; publishing gives up after half of this time. */
#define TIDE__ORPHAN_MS (2 * TIDE_BLOCK_PUBLISH_MS)

struct candidate {
    uint32_t shard;
    int64_t modified_ms;
    uint64_t bytes;          /* Only of replaced blocks, like epoch. */
    uint64_t epoch;          /* Queries that began later do not read it (struct readers). */
    bool is_dropped;         /* The catalog has listed it, and no longer does. That is final. */
    uint32_t unshared_epoch; /* A routing epoch of the shard in which it had no links, or 0. */
    char name[TIDE_BLOCK_NAME_BYTES_MAX + 1];
};

struct candidates {
    struct candidate *list;
    size_t count, capacity;
    int64_t before_ms;   /* Objects that are younger are never removed. */
    bool whole;          /* The list has all objects of the store. */
    bool is_cold;        /* The store is the cold one. */
    bool again;          /* They were removed before. */
    struct links *links; /* NULL: blocks that may have links stay. */
};

/* Removes those of the objects that belong to the shard and that its catalog does not list. Returns
 * how many of the shard's blocks are missing from the store, if the list is complete. */
uint64_t tide__gc_shard(struct tide_ingester *ingester, uint32_t shard, const struct candidates *c);
/* Removes unused objects, and counts blocks missing from the hot or the cold store, for the shards
 * that this node leads. `cold` is NULL for the hot store, which must be ours. */
void tide__gc(struct tide_ingester *ingester, struct cold_fence *cold, const _Atomic bool *stop);

/* ---- gc_compacted_blocks.c ---- */

TIDE_CHECK_RESULT enum tide_err tide__replaced_new(struct replaced **out);
void tide__replaced_free(struct replaced *replaced); /* NULL is allowed. */
/* Adds the blocks that the change will replace to out. */
void tide__replaced_find(struct tide_shard *shard, const Store__Replace *change,
                         struct candidates *out);
/* Adds one block, without its downsampled blocks. */
void tide__replaced_find_one(struct tide_shard *shard, const char *name, struct candidates *out);
/* Takes over these blocks after the change. */
void tide__replaced_add(struct tide_shard *shard, struct candidates *found);
struct replaced_use {
    bool in_cluster, in_peerstore;
    bool is_read_here;     /* A query on this node may read the block. */
    bool takes_much_space; /* Together with the other replaced blocks. */
    int64_t query_timeout_ms;
};
/* Returns how long a block stays after it was replaced. Pure. */
int64_t tide__replaced_wait_ms(const struct replaced_use *use);
/* Removes those that no query reads any more, or that have waited for long. */
void tide__replaced_gc(struct tide_ingester *ingester);

/* ---- object_store_ownership.c ---- */

/* Checks that the object store is ours and the one that was used before. A store that was never
 * used becomes ours. Errors with diag: TIDE_ERR_EXISTS: it belongs to another Tidemark;
 * TIDE_ERR_IO: it is another store than before; errors of the store itself. */
TIDE_CHECK_RESULT enum tide_err tide__ownership_check(const struct tide_ingester *ingester,
                                                      struct tide_diag *diag);
/* Does the same for the cold store. The leader of shard 0 makes it ours, unless a shard has cold
 * blocks. Further error: TIDE_ERR_NOT_LEADER, that leader may not have done so yet. */
TIDE_CHECK_RESULT enum tide_err tide__ownership_check_cold(struct tide_ingester *ingester,
                                                           struct tide_diag *diag);

/* ---- block_copy.c ---- */

/* Copies blocks between object stores, one at a time, on the thread of its worker. */
struct copier {
    struct tide_ingester *ingester;
    struct tide_worker *worker;
    int64_t ready_ns; /* When the rate limit allows the next piece, by tide_clock_mono_ns(). */
    char path[4200];  /* The file of the block that is being copied. */
    _Atomic bool stop;
};

struct block_copy {
    struct tide_objects *from, *to;
    const char *name, *new_name;
    uint32_t shard;
    bool reads_back; /* The copy is downloaded again, and compared with the original. */
};

/* Verifies a block and copies it. Errors with diag: TIDE_ERR_NOT_FOUND and TIDE_ERR_CORRUPT, of the
 * original; TIDE_ERR_IO, also if the copy differs; TIDE_ERR_CANCELED; those of files and stores. */
TIDE_CHECK_RESULT enum tide_err
tide__block_copy(struct copier *copier, const struct block_copy *copy, struct tide_diag *diag);

/* ---- tiering.c ---- */

/* All zeros at first. Times are by tide_clock_mono_ms(). Threads: that of the copier. */
struct tiering {
    struct tide_map due; /* The blocks to move, by name. Free them with tide_mem_free(). */
    int64_t scanned_ms, retry_ms;
    uint64_t sweeps;   /* That of the ingester at the last sweep of the cold store. */
    uint32_t failures; /* Consecutive ones. */
};

/* Moves one block to the cold store, or sweeps that. Returns the milliseconds until the next step.
 */
int64_t tide__tiering_step(struct tiering *tiering, struct copier *copier);

/* ---- object_store_migration.c ---- */

/* Starts copying blocks from the previous store, and to the cold store, whenever there is one. The
 * shards must be open. */
TIDE_CHECK_RESULT enum tide_err tide__migration_start(struct tide_ingester *ingester);
void tide__migration_stop(struct tide_ingester *ingester);

/* ---- size_retention.c ---- */

/* Starts ingester->size_worker. The shards must be open. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__size_retention_start(struct tide_ingester *ingester);

/* ---- verify.c ---- */

/* Reads the whole file of a block, and closes it. Errors with diag: TIDE_ERR_CORRUPT, it is
 * corrupted or is another block; TIDE_ERR_UNSUPPORTED, this process lacks its signal; those of
 * reading. */
TIDE_CHECK_RESULT enum tide_err tide__block_verify(struct tide_ingester *ingester, uint32_t shard,
                                                   const char *name, struct tide_blob *file,
                                                   struct tide_diag *diag);

#endif
