/* The compactor merges the blocks of each tenant in each shard until every time range is one block.
 * It also erases deleted samples and creates downsampled blocks. Several compactors, also in
 * different processes, may work on the same blocks. The shard's log decides which result counts, so
 * a conflict wastes work but never loses samples. */
#ifndef TIDE_COMPACTOR_COMPACTOR_H
#define TIDE_COMPACTOR_COMPACTOR_H

#include "tide/object/object.h"
#include "tide/signal/block_ops.h"
#include "tide/signal/signal.h"
#include "tide/tenant/tenant.h"

#define TIDE_COMPACTOR_THREADS_MAX 16u

struct tide_compactor;

struct tide_compactor_options {
    const struct tide_catalog *catalog; /* Borrowed until tide_compactor_free(), like `objects`. */
    struct tide_objects *objects;
    struct tide_signals signals; /* Blocks of other signals are left alone. */
    uint64_t identity_seed;      /* The identity seed of the store or the cluster. */
    /* Directory for blocks that are being written. It is created if necessary, and files of an
     * earlier process are removed. Only one compactor may use it at a time. */
    const char *temp_dir;
    /* Most shards that are merged at a time, up to TIDE_COMPACTOR_THREADS_MAX. 0 means 1. Fewer are
     * merged if memory is short, or if their merges would take more than a quarter of the
     * blocks' disk space. Small merges mostly wait, so several of them run in each shard. */
    unsigned threads;
    /* Most bytes of blocks that all merges together read in a second. They write about as many. 0
     * means no limit. */
    uint64_t bytes_per_s;
    /* Returns whether to merge only on request, because other compactors do the regular merges. The
     * result may change. NULL means no. Threads: called from any thread. */
    bool (*on_demand)(void *on_demand_context);
    /* Returns 0 if a shared block takes its space only once. Otherwise shards keep their blocks on
     * different disks, and it returns a number that changes with each new replica. Shared blocks
     * are then rewritten at once, because new replicas wait for that. NULL means 0. Threads: any.
     */
    uint32_t (*placement_version)(void *on_demand_context);
    void *on_demand_context;
    /* Returns whether to downsample completed block ranges. The result may change. NULL means no.
     * Threads: called from any thread. */
    bool (*downsamples)(void *context);
    /* Returns whether downsampling writes only the coarsest resolution. The same rules apply. */
    bool (*downsamples_hourly_only)(void *context);
    /* Returns a shard's part of the size limit for a tenant's blocks of a signal. 0 means no limit.
     * Merges create blocks of at most an eighth of it, so that little is dropped at once. NULL
     * means that no tenant has a limit. Threads: called from any thread. */
    uint64_t (*tenant_bytes_max)(void *context, struct tide_slice tenant,
                                 enum tide_signal_id signal);
    /* Returns the time before which a tenant's exemplars have expired. NULL means that none do.
     * Threads: called from any thread. */
    int64_t (*oldest_exemplar)(void *context, struct tide_slice tenant);
    void *context; /* Passed to the functions above. */
    /* Tiered retention keeps these traces. Without them it deletes nothing. */
    struct tide_exemplar_traces exemplar_traces;
};

/* Creates a compactor and starts its threads. Errors, with a message in diag: TIDE_ERR_INVALID;
 * TIDE_ERR_BUSY if another compactor uses temp_dir; TIDE_ERR_NO_MEMORY; errors of file
 * operations. */
TIDE_CHECK_RESULT enum tide_err tide_compactor_new(const struct tide_compactor_options *options,
                                                   struct tide_compactor **out,
                                                   struct tide_diag *diag);
/* Signals the compactor to stop, without waiting. Current merges are abandoned, which loses no
 * data. Waiting and later calls return TIDE_ERR_CANCELED. Threads: safe to call from any thread. */
void tide_compactor_stop(struct tide_compactor *compactor);
/* Stops the compactor, waits for its threads and frees it. This takes at most as long as one call
 * of the catalog or the object store. No other call may be running. NULL is allowed. */
void tide_compactor_free(struct tide_compactor *compactor);

/* Merges everything now, even blocks that are not due yet. On TIDE_OK each time range is one block,
 * unless its signal has size tiers, and everything that was deleted before the call is erased.
 * deadline_mono_ms  A time of tide_clock_mono_ms().
 * Errors, with a message in diag: TIDE_ERR_TIMEOUT; TIDE_ERR_CANCELED; the error of a merge that
 * failed, after all others are done. Threads: safe to call from any thread. */
TIDE_CHECK_RESULT enum tide_err tide_compactor_compact_all(struct tide_compactor *compactor,
                                                           int64_t deadline_mono_ms,
                                                           struct tide_diag *diag);

/* Merges everything in one shard in the same way, without waiting.
 * index  Pass 0 first: it is set to the index up to which blocks and deletions are included (see
 *        tide_catalog.list). Pass it to later calls, also to other compactors of the shard.
 * Errors, with a message in diag: TIDE_ERR_BUSY, it is not finished yet; TIDE_ERR_NOT_LEADER,
 * another process serves the shard; TIDE_ERR_CANCELED; the error of a merge that failed, after all
 * others are done. Threads: safe to call from any thread. */
TIDE_CHECK_RESULT enum tide_err tide_compactor_merge(struct tide_compactor *compactor,
                                                     uint32_t shard, uint64_t *index,
                                                     struct tide_diag *diag);

/* ---- Status ---- */

struct tide_compactor_merge {
    char tenant[TIDE_TENANT_BYTES_MAX + 1];
    uint32_t shard;
    uint32_t blocks;
    int64_t min_ms, max_ms; /* Time range of the samples. */
    uint64_t bytes;         /* Size of the blocks. */
    /* Bytes read so far. Can exceed `bytes`, because some parts are read twice. */
    uint64_t bytes_read;
    int64_t since_ms; /* Start time, as Unix time in milliseconds. */
};

#define TIDE_COMPACTOR_FAILURES_KEPT 8u
struct tide_compactor_failure {
    int64_t at_ms;
    uint32_t shard;
    /* Empty if the failure concerns the whole shard. */
    char tenant[TIDE_TENANT_BYTES_MAX + 1];
    char text[256];
};

struct tide_compactor_status {
    bool on_demand; /* It merges only on request. */
    struct tide_compactor_merge running[TIDE_COMPACTOR_THREADS_MAX];
    size_t running_count;
    /* Merges that are due in the shards of this process, as of the last check. Running merges are
     * included. */
    uint64_t waiting_merges;
    uint64_t waiting_bytes;
    struct tide_compactor_failure failures[TIDE_COMPACTOR_FAILURES_KEPT]; /* The newest first. */
    size_t failure_count;
};
/* Gets the current status. Threads: safe to call from any thread. */
void tide_compactor_status(struct tide_compactor *compactor, struct tide_compactor_status *out);

#endif
