/* The head of a bulk signal: the list of its pushes and deletions, in the order of the Raft log.
 * Nothing in it is decompressed or changed, so readers, flushes and checkpoints all work on
 * snapshots of the list.
 *
 * A signal's context begins with a struct tide_push_heads, and each of its heads with a struct
 * tide_push_head. The functions with the name of an operation of struct tide_signal then implement
 * that operation, and have its errors and threads. */
#ifndef TIDE_PUSHHEAD_HEAD_H
#define TIDE_PUSHHEAD_HEAD_H

#include "tide/ingester/shard.h"
#include "tide/pushhead/record.h"
#include "tide/signal/archive_ops.h"
#include "tide/signal/changes.h"

/* All heads of one signal in an ingester. */
struct tide_push_heads {
    const struct tide_record_format *format;
    _Atomic uint64_t bytes, items; /* Relaxed, like the next two: they order nothing. */
    _Atomic uint64_t flushed_items;
};

/* The recent items of one tenant in one shard. Only the applier changes it. */
struct tide_push_head {
    struct tide_push_heads *heads;
    struct tide_slice tenant;

    pthread_mutex_t lock;              /* Level 4 in docs/design/locks.md. Guards the rest. */
    struct tide_push_record **records; /* By rising sequence. The first is a push. */
    size_t count, capacity;
    size_t tombstone_count;
    uint64_t bytes, items;
    uint64_t last_sequence; /* It outlives the records, so that sequences rise across flushes. */
    /* The first record that came after the seal, which a flush leaves alone. 0: there is none. */
    uint64_t deferred_sequence;
    uint64_t generation; /* Rises when records are removed. Not replicated. */
    struct tide_changes changes;

    /* For tails of logs, under the lock of their flushed pushes: when the last push with late
     * entries arrived that is now only in blocks. Not replicated. */
    int64_t late_lost_ms;
};

void tide_push_head_init(struct tide_push_head *head, const struct tide_head_spec *spec);
void tide_push_head_deinit(struct tide_push_head *head);

/* ---- Pushes ---- */

uint64_t tide_push_heads_bulk_bytes(void *context);
/* Free the applier with tide_mem_free(). */
enum tide_err tide_push_head_applier_new(void *context, struct tide_shard *shard, void **applier);
enum tide_err tide_push_head_decode(void *applier, struct tide_apply *apply);
enum tide_err tide_push_head_apply(void *applier, void *head, struct tide_apply *apply);
/* Returns whether the decoded push is a retry of one of the last ones in the head, or after a
 * rollback of any. All replicas get the same answer. Call it before the push is applied. */
bool tide_push_head_is_retry(const void *applier, const struct tide_push_head *head,
                             const struct tide_apply *apply);

/* ---- Size, retention and deletion ---- */

void tide_push_head_usage(void *head, struct tide_head_usage *out);
bool tide_push_head_is_empty(void *head, bool keeps_metadata, bool keeps_exemplars);
/* Counts all items of the pushes that have an earlier one. */
bool tide_push_head_count_before(void *head, int64_t before_ms, bool exact, uint64_t *items);
void tide_push_head_invalidate(void *head, int64_t min_ms, int64_t max_ms);
/* A push stays until all its items have expired. Readers must hide those that have. */
enum tide_err tide_push_head_truncate(void *head, int64_t before_ms);
/* Keeps the tombstone beside the pushes until their flush. Steps are for all keys. */
enum tide_err tide_push_head_delete_step(void *head, const struct tide_deletion *deletion);
enum tide_err tide_push_head_delete_plan(void *head, const struct tide_tombstone *tombstone,
                                         const struct tide_deletion_sink *sink);
/* Looks only at the times of the pushes. */
bool tide_push_head_has_items(void *head, const struct tide_tombstone *tombstone);

/* Appends a push with those items of `push` that stay in a split head, or nothing if none do. */
typedef enum tide_err (*tide_push_cut_fn)(void *context, struct tide_slice push,
                                          struct tide_buf *out);
/* Does the work of tide_head_ops.split. Only pushes with keys on both sides are passed to `cut`. */
TIDE_CHECK_RESULT enum tide_err tide_push_head_split(struct tide_push_head *head, uint32_t key,
                                                     bool upper, tide_push_cut_fn cut,
                                                     void *context);

/* ---- The WAL archive ---- */

void tide_push_head_record(void *applier, const struct tide_apply *apply, struct tide_buf *out);
enum tide_err tide_push_heads_export_record(void *context, struct tide_record_export *request);
/* Returns TIDE_ERR_CORRUPT, because pushes need no definitions. */
enum tide_err tide_push_heads_define(void *context, struct tide_archive_dictionary *dictionary,
                                     struct tide_slice tenant, struct tide_slice definitions);
/* Does the work of tide_archive_ops.import_record. It passes a push to `cut` only if some of its
 * items may be of other keys, or deleted. */
TIDE_CHECK_RESULT enum tide_err tide_push_heads_import_record(const struct tide_push_heads *heads,
                                                              struct tide_record_import *request,
                                                              tide_push_cut_fn cut, void *context);

/* ---- Snapshots. Threads: any. ---- */

/* The records of a head at one moment, with a reference to each. All zeros is an empty one. */
struct tide_push_snapshot {
    struct tide_push_record **records;
    size_t count;
    uint64_t last_sequence, deferred_sequence;
    /* If two complete snapshots of a head have the same generation, one begins with the other. */
    uint64_t generation;
};

/* Takes the records that the filter selects, or all if it is NULL. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_push_snapshot_take(struct tide_push_head *head,
                                                        const struct tide_push_filter *filter,
                                                        struct tide_push_snapshot *out);
void tide_push_snapshot_deinit(struct tide_push_snapshot *snapshot);

/* ---- Checkpoints (docs/format/checkpoint.md) ---- */

enum tide_err tide_push_head_freeze(void *head, void **frozen);
void tide_push_head_frozen_free(void *frozen);
enum tide_err tide_push_head_checkpoint_write(const void *frozen, struct tide_file_writer *writer,
                                              struct tide_diag *diag);
/* Reads that into an empty head, which must be freed after an error. Errors: TIDE_ERR_CORRUPT,
 * which may have diag; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_push_head_restore(struct tide_push_head *head,
                                                       struct tide_reader *reader,
                                                       struct tide_diag *diag);
enum tide_err tide_push_head_digest(void *head, struct tide_hash128 *out);

/* ---- Flushes ---- */

/* Writes the items of some records, the first of which is a push, into blocks and uploads them. */
typedef enum tide_err (*tide_push_write_fn)(const struct tide_push_head *head,
                                            const struct tide_push_snapshot *sealed,
                                            const struct tide_flush *flush, struct tide_diag *diag);
/* Does the work of tide_flush_ops.flush: passes all records before the seal to `write`, whatever
 * their timestamps, unless there are none. */
TIDE_CHECK_RESULT enum tide_err tide_push_head_flush(struct tide_push_head *head,
                                                     const struct tide_flush *flush,
                                                     tide_push_write_fn write,
                                                     struct tide_diag *diag);
/* Returns how many of the first records tide_push_head_flush_commit() drops. On the applier. */
size_t tide_push_head_sealed_count(const struct tide_push_head *head);
enum tide_err tide_push_head_flush_commit(void *head, const struct tide_flush_commit *commit);
void tide_push_head_unseal(void *head);

#endif
