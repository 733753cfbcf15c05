/* Finding work in a shard, and doing one merge. */
#ifndef TIDE_COMPACTOR_JOB_PRIVATE_H
#define TIDE_COMPACTOR_JOB_PRIVATE_H

#include "compaction_policy_private.h"

#include "tide/compactor/compactor.h"
#include "tide/signal/block_name.h"

/* ---- read_throttle.c: limits the read rate ---- */

struct tide__throttle {
    uint64_t bytes_per_s;    /* 0 means no limit. */
    _Atomic int64_t free_ns; /* When the next read may start. */
};
/* Replaces a blob by one whose reads wait for the throttle, and are added to *bytes_read. They also
 * have the errors of tide_query_check(). Errors: TIDE_ERR_NO_MEMORY; the blob is closed then. */
TIDE_CHECK_RESULT enum tide_err tide__throttle_wrap(struct tide__throttle *throttle,
                                                    const struct tide_query_limits *limits,
                                                    _Atomic uint64_t *bytes_read,
                                                    struct tide_blob *blob);

/* ---- planner.c: the blocks of one shard and their history ---- */

/* Kept for a block or tombstone between listings. */
struct tide__block_history {
    uint64_t key;      /* Hash of a block's name or of a tombstone's index. */
    int64_t seen_ms;   /* When it was first seen, in monotonic time. */
    uint64_t index;    /* The log index of a block when it was first seen. Its current index may be
                          higher. */
    int64_t retry_ms;  /* After a failed merge: do not try again before this monotonic time. */
    uint32_t failures; /* Consecutive failed merges. */
    uint64_t searched; /* The retention tombstones for which a search of the block found nothing, as
                          a hash. 0: none. */
    bool was_downsampled; /* By this compactor. */
    uint32_t share;       /* That of a block at the last listing, */
    int64_t split_ms;     /* and when it was first seen with it, in monotonic time. */
};

struct tide__new_block {
    struct tide_block_entry entry; /* Borrows its tenant from the job, and its name from below. */
    struct tide_block_name name;
    const char *path; /* Its temporary file. NULL after the job. */
};

struct tide__planner_block {
    struct tide_block_entry entry;
    struct tide__block_history history;
};
struct tide__planner_tombstone {
    struct tide_tombstone tombstone;
    struct tide__block_history history;
};

/* The blocks of a shard at one time. Initialise it with zeros. */
struct tide__planner {
    struct tide_arena *arena;           /* Memory of the entries and tombstones. */
    struct tide__planner_block *blocks; /* Blocks of the same tenant are adjacent. */
    size_t block_count, block_capacity;
    struct tide__planner_tombstone *tombstones; /* Sorted by tenant, like the blocks. */
    size_t tombstone_count, tombstone_capacity;
    uint64_t bytes; /* Size of all blocks. */
    bool all;       /* To merge everything now. */
    uint64_t index; /* For blocks that are made of these: see tide_catalog.list. */
    struct tide__block_history *outputs; /* Entries for blocks that were created since. */
    size_t output_count, output_capacity;
};
void tide__planner_deinit(struct tide__planner *planner);
/* Reads the shard's blocks from the catalog. Keeps the history of blocks that still exist. all:
 * everything is to be merged now. Errors: those of tide_catalog.list; TIDE_ERR_NO_MEMORY. On an
 * error the planner does not change. */
TIDE_CHECK_RESULT enum tide_err tide__planner_refresh(struct tide__planner *planner,
                                                      const struct tide_catalog *catalog,
                                                      uint32_t shard, int64_t mono_ms, bool all,
                                                      struct tide_diag *diag);

/* Blocks of one tenant to merge, downsample or clean. It borrows from the planner. */
struct tide__job {
    size_t *blocks; /* Indices into the planner's blocks. */
    size_t count;
    struct tide_slice tenant;
    enum tide_signal_id signal;
    const struct tide__planner_tombstone *tombstones; /* Those of the tenant. */
    size_t tombstone_count;
    uint64_t bytes;
    enum tide_compaction_kind kind;
    /* Downsampling is disabled, but the downsampled blocks that go with these must be made again.
     */
    bool stays_downsampled;
    /* The last compaction of its tenant and signal had this index; 0: none. */
    uint64_t compacted_index;
};
/* The work in a shard. Initialise it with zeros. */
struct tide__work {
    /* The next job of each tenant that has any, sorted by tenant. They can run in any order, or at
     * once. A tenant has only one, because the catalog accepts one change of a tenant for each
     * listing. Downsampling comes late, because a merge drops the downsampled blocks of its
     * sources. Rewriting shared blocks comes last. */
    struct tide__job *jobs;
    size_t job_count, job_capacity;
    size_t *blocks;         /* Memory of the jobs' blocks. */
    uint64_t merges, bytes; /* Totals of all tenants, also of later jobs. */
    size_t failed; /* Number of blocks that are skipped for now, because merging them failed. */
};
void tide__work_deinit(struct tide__work *work);
/* Plans the work of all tenants.
 * until  Ignores blocks of heads and deletions after this log index. A request to merge everything
 *        can thus finish while new data arrives.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__planner_plan(const struct tide__planner *planner,
                                                   const struct tide_compactor_options *compactor,
                                                   const struct tide__plan_options *options,
                                                   uint64_t until, struct tide__work *work);
/* Records that a job's blocks were replaced by new ones. */
void tide__planner_merged(struct tide__planner *planner, const struct tide__job *job,
                          const struct tide__new_block *made, size_t count);
/* Records that a job to erase samples found none. */
void tide__planner_searched(struct tide__planner *planner, const struct tide__job *job);
/* Records a failed job. Its blocks are skipped for a while, which doubles with each failure. `bad`
 * is the block that caused the error, and only it is skipped. NULL means unknown. */
void tide__planner_failed(struct tide__planner *planner, const struct tide__job *job,
                          const struct tide_block_entry *bad, int64_t mono_ms);
/* Clears all delays after failed merges. */
void tide__planner_clear_backoff(struct tide__planner *planner);

/* ---- job.c: one merge ---- */

#define TIDE__TEMP_PATH_BYTES 4096u

/* Shared by all merges of a compactor. */
struct tide__job_env {
    const struct tide_catalog *catalog;
    struct tide_objects *objects;
    struct tide_signals signals;
    uint64_t identity_seed;
    struct tide_exemplar_traces exemplar_traces;
    struct tide__throttle throttle;
    int64_t (*oldest_exemplar)(void *context, struct tide_slice tenant); /* May be NULL. */
    bool (*downsamples_hourly_only)(void *context);                      /* May be NULL. */
    void *context;
};

struct tide__job_result {
    /* The new blocks in order of time. None if no data was left. The caller frees the array. */
    struct tide__new_block *blocks;
    size_t count, capacity;
    uint32_t skipped_resolutions; /* See struct tide_block_entry. */
    bool from_catalog; /* The catalog has returned the result. List the shard's blocks again. */
    const struct tide_block_entry *bad; /* The planner's entry of an unreadable block, or NULL. */
    struct tide_conflicts conflicts;
};

/* Carries out a job. A merge replaces the blocks with one for each block range that has samples.
 * Downsampling adds downsampled blocks next to the raw one.
 * path          Prefix of the temporary files. They are removed before the function returns.
 * memory_bytes  About how much memory the job may use.
 * Returns TIDE_END if a job to erase samples found none; the catalog then has recorded that.
 * Errors, with a message in diag: any. The catalog is then unchanged, except after
 * TIDE_ERR_UNAVAILABLE with out->from_catalog set, where its state is unknown. */
TIDE_CHECK_RESULT enum tide_err
tide__job_run(struct tide__job_env *env, const struct tide__planner *planner,
              const struct tide__job *job, const char *path, uint64_t memory_bytes,
              struct tide_query_limits *limits, _Atomic uint64_t *bytes_read,
              struct tide__job_result *out, struct tide_diag *diag);

#endif
