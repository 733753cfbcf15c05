/* What the ingester offers to others: it admits pushes, and reports on this node. */
#ifndef TIDE_INGESTER_SERVICE_PRIVATE_H
#define TIDE_INGESTER_SERVICE_PRIVATE_H

#include "blocks/blocks_private.h"
#include "quota/quota_private.h"
#include "repair/repair_private.h"

#include "tide/base/forecast.h"

/* ---- service_state.c ---- */

/* The size of tide_shard.service_part. */
extern const size_t tide__service_part_bytes;
/* Creates the state of this folder, before a shard is opened. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__service_new(struct tide_ingester *ingester);
/* Frees it, if there is one. The Raft node must be closed, which completes all pushes. */
void tide__service_free(struct tide_ingester *ingester);

/* ---- write.c ---- */

/* A push on its way into the Raft log. */
struct write {
    const struct tide_signal *signal; /* NULL: this process does not store it, or it is no push. */
    uint32_t shard;
    struct tide_buf bytes;
    tide_push_done done;
    void *done_context;
    bool is_checked; /* The summary is valid, except for its tenant once the bytes have changed. */
    struct tide_push_summary summary;
};

/* Replaces an abbreviated push by the whole one, and leaves others as they are. After an error, the
 * bytes can only be freed. Errors: those of tide_reference_ops.expand; TIDE_ERR_NOT_LEADER. */
TIDE_CHECK_RESULT enum tide_err tide__write_expand(struct tide_ingester *ingester,
                                                   struct write *write);
/* Proposes or rejects a push, and takes over its bytes. Threads: any. */
void tide__write_submit(struct tide_ingester *ingester, struct write *write);

/* ---- write_check.c ---- */

/* Checks that every replica will be able to apply a push, and fills its summary. A valid push is
 * decoded only by the first call. Errors with diag: TIDE_ERR_CORRUPT; TIDE_ERR_NEWER;
 * TIDE_ERR_INVALID: only the leader itself may write such an item. TIDE_ERR_NO_MEMORY, without
 * diag. */
TIDE_CHECK_RESULT enum tide_err tide__write_check(const struct tide_ingester *ingester,
                                                  struct write *write, struct tide_diag *diag);

/* ---- memory_admission.c ---- */

/* Prints the metrics of room_report.c. */
void tide__room_print(struct tide_ingester *ingester, struct tide_buf *out);

/* Who gets the result of an admitted push. */
struct admitted {
    tide_push_done done;
    void *done_context;
};
/* Returns TIDE_OK if a push may be proposed. While memory is short, it may take new series out of
 * the write, and then replaces *out by a callback that adds their rejects to the result. It returns
 * TIDE_END if nothing is left, and that callback must then get an empty result.
 * Errors, after which nothing has changed: TIDE_ERR_NO_MEMORY and TIDE_ERR_UNAVAILABLE, try later;
 * TIDE_ERR_STALE_ROUTING; TIDE_ERR_CORRUPT. Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide__admit(struct tide_shard *shard, struct write *write,
                                            struct admitted *out);
/* Returns whether a push, which may be abbreviated, has Tidemark's own metrics. Threads: any. */
bool tide__is_own_push(const struct tide_ingester *ingester, struct tide_slice push);

/* ---- omitted_series.c ---- */

/* What was taken out of a push before it entered the log. */
struct omitted {
    const struct tide_series_candidate *series; /* NULL: all are left. */
    uint32_t series_count;
    const struct tide_push_reject *items; /* They are sorted. TIDE_OK stands for a duplicate. */
    uint32_t item_count, exemplar_count;
    struct tide_slice refusal; /* The sentence about the first series that is refused for good. */
};
/* Copies that, and replaces *receiver by tide__omission_done(). Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__omission_new(const struct omitted *omitted,
                                                   struct admitted *receiver);
/* Takes the result of the shorter push, calls `done` with that of the whole one, and frees the
 * omission, which is the context. */
void tide__omission_done(void *context, const struct tide_push_result *shorter);

/* ---- comparisons.c ---- */

/* Start and stop the threads that compare pushes with blocks. No push may come after the stop. */
TIDE_CHECK_RESULT enum tide_err tide__comparisons_start(struct tide_ingester *ingester);
void tide__comparisons_stop(struct tide_ingester *ingester);
void tide__comparisons_free(struct tide_ingester *ingester);
/* Proposes a push. If it has items for a flushed time, another thread compares it with the blocks
 * first. Takes over the bytes, unless there is an error: TIDE_ERR_OVERLOADED, or one of
 * tide__write_check(). Threads: any. */
TIDE_CHECK_RESULT enum tide_err
tide__propose_compared(struct tide_shard *shard, struct write *write, struct admitted receiver);

/* ---- bulk_admission.c ---- */

/* Does the same for a bulk signal. Errors: TIDE_ERR_OVERLOADED: try again soon; TIDE_ERR_DISK_FULL.
 * Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide__admit_bulk(struct tide_shard *shard,
                                                 const struct tide_signal *signal,
                                                 struct tide_slice push);

/* ---- backfill_throttle.c ---- */

/* Starts the thread that releases pushes. Comes before the shards are opened. */
TIDE_CHECK_RESULT enum tide_err tide__throttle_start(struct tide_ingester *ingester);
/* Releases all pushes. No further ones may come. */
void tide__throttle_stop(struct tide_ingester *ingester);
/* For tide__service_free(). */
void tide__throttle_free(struct tide_ingester *ingester);
/* Takes over a backfill if it has to wait for queries. Returns false if it need not. Threads: any.
 */
bool tide__throttle_hold(struct tide_ingester *ingester, struct write *write);

/* ---- series_counts.c ---- */

/* Appends a metric with the series of each tenant that has a limit. */
void tide__series_counts_print(struct tide_ingester *ingester, struct tide_buf *out);

/* ---- last_backup.c ---- */

/* Appends a metric with the time of the last complete backup. */
void tide__last_backup_print(struct tide_ingester *ingester, struct tide_buf *out);

/* ---- retention_report.c ---- */

/* Appends a backup.Backup with the settings of a shard that this node leads. Errors with diag:
 * those of tide__confirmed_state(); TIDE_ERR_NO_MEMORY. Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide__settings_report(struct tide_ingester *ingester,
                                                      uint32_t shard, struct tide_buf *out,
                                                      struct tide_diag *diag);

/* Appends a backup.Backup with the retention of a tenant for each signal, and the current time.
 * Errors: TIDE_ERR_NO_MEMORY. Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide__retention_report(struct tide_ingester *ingester,
                                                       struct tide_slice tenant,
                                                       struct tide_buf *out);

/* ---- memory_forecast.c ---- */

/* Estimates when memory will be full, if there is no object store. For the background worker. */
void tide__memory_forecast_update(struct tide_ingester *ingester);

/* ---- disk_forecast.c ---- */

/* The growth of some blocks. */
struct blocks_growth {
    uint64_t bytes;   /* Their size, also of those that are not on the disk yet. */
    uint64_t missing; /* The part of it that this node has yet to copy from others. */
    double bytes_per_ms;
    double ending_per_ms; /* The part of it that ends, because retention deletes as much … */
    double ending_bytes;  /* … after this many more bytes. */
};

/* Adds the blocks of one shard. The sizes in settings are for all shards together, of which
 * `shards` are initial ones. tenant_sizes is from tide__tenant_sizes_copy(). */
void tide__blocks_growth_add(const struct catalog *blocks, const struct shard_settings *settings,
                             const struct tide_shard_range *range, uint32_t shards,
                             const struct tide_map *tenant_sizes, struct blocks_growth *sum);
/* Returns how long it takes until room_bytes more are in use; INT64_MAX: not in the foreseeable
 * future. */
int64_t tide__disk_full_in_ms(const struct tide_forecast *others,
                              const struct blocks_growth *blocks, uint64_t room_bytes);
/* Returns whether this node keeps blocks in its data directory. */
bool tide__disk_has_blocks(const struct tide_ingester *ingester);
/* Notes how much of the disk is free, and estimates once a minute when it will be full. For the
 * background worker. */
void tide__disk_forecast_update(struct tide_ingester *ingester);

/* ---- wal_purge.c ---- */

/* Continues the purge of checkpoints and of the Raft log, if it is due. The background worker calls
 * it with ingester->lock. */
void tide__wal_purge_turn(struct tide_ingester *ingester);

#endif
