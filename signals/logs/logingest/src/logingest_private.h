#ifndef TIDE_LOGINGEST_PRIVATE_H
#define TIDE_LOGINGEST_PRIVATE_H

#include "tide/ingester/shard.h"
#include "tide/logchunk/push.h"
#include "tide/logingest/logingest.h"
#include "tide/logsource/view.h"
#include "tide/signal/changes.h"

#include <stdatomic.h>

/* Records that have just left the heads of an ingester (flushed.c). */
struct flushed {
    pthread_mutex_t lock;           /* Level 4 in docs/LOCKS.md. Guards the rest. */
    struct flushed_record *records; /* In the order of the flushes. */
    size_t count, capacity, bytes;
};

/* The signal's state for an ingester. */
struct logs {
    struct tide_open_blocks *blocks;      /* NULL without an object store. */
    struct tide_ingester_readiness ready; /* Always has the ingester. The context of `source`. */
    struct tide_logs_source source;

    /* Of all heads on this node. Relaxed: they order nothing. */
    _Atomic uint64_t head_bytes, head_lines;
    _Atomic uint64_t applied_lines, flushed_lines;

    struct flushed flushed;

    pthread_mutex_t decoder_lock; /* Only ever tried. Guards the decoder. */
    struct tide_logs_decoder *decoder;
};

/* ---- record.c ---- */

/* These numbers are stored. */
enum record_kind { RECORD_PUSH, RECORD_TOMBSTONE };

/* A push, or a deletion that applies to the pushes before it. Immutable and reference-counted. */
struct record {
    atomic_uint_fast32_t refs;
    enum record_kind kind;
    uint64_t sequence;
    uint64_t lines;         /* 0 for a tombstone. */
    int64_t min_ns, max_ns; /* Both inclusive. */
    int64_t received_ms;    /* For live tail, by this node's clock. Not replicated. */
    uint64_t weight;        /* The bytes that it counts as in the memory of its head. */
    size_t len;
    uint8_t bytes[]; /* The push, or a message store.Catalog with the tombstone. */
};

static inline struct tide_slice tide__record_bytes(const struct record *record)
{
    return (struct tide_slice){record->bytes, record->len};
}

/* Relaxed: the caller, or a list that it has locked, has a reference. */
static inline struct record *tide__record_ref(struct record *record)
{
    atomic_fetch_add_explicit(&record->refs, 1, memory_order_relaxed);
    return record;
}

static inline bool tide__record_is_selected(const struct record *record,
                                            const struct tide_logs_select *select)
{
    return record->max_ns >= select->start_ns && record->min_ns < select->end_ns &&
           (record->kind == RECORD_TOMBSTONE || record->received_ms >= select->received_from_ms);
}

/* Both return a record with one reference and without a sequence, or NULL if there is no memory. */
struct record *tide__record_of_push(struct tide_slice bytes, const struct tide_logs_push *push);
struct record *tide__record_of_tombstone(const struct tide_tombstone *tombstone);
/* Does the same for the bytes of a record. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__record_read(enum record_kind kind, struct tide_slice bytes,
                                                  struct record **out);
void tide__record_unref(struct record *record); /* NULL is allowed. */
/* Returns the nanosecond at which a millisecond begins or ends, within those that entries can have.
 */
int64_t tide__first_ns(int64_t time_ms);
int64_t tide__last_ns(int64_t time_ms);

/* ---- head.c ---- */

/* The recent logs of one tenant in one shard. Only the applier changes it. */
struct log_head {
    struct logs *logs;
    struct tide_slice tenant;

    pthread_mutex_t lock;    /* Level 4 in docs/LOCKS.md. Guards the rest. */
    struct record **records; /* By rising sequence. The first is a push. */
    size_t count, capacity;
    size_t tombstone_count;
    uint64_t bytes, lines;
    uint64_t last_sequence; /* It outlives the records, so that sequences rise across flushes. */
    /* The first record that came after the seal, which a flush leaves alone. 0: there is none. */
    uint64_t deferred_sequence;
    struct tide_changes changes;
};

/* The records of a head at one moment, with a reference to each. */
struct snapshot {
    struct record **records;
    size_t count;
    uint64_t last_sequence, deferred_sequence;
};

enum tide_err tide__log_head_new(const struct tide_head_owner *owner, void **out);
void tide__log_head_free(void *head);
/* Appends a record, whose sequence is above all earlier ones. Takes over its reference, also after
 * an error. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__log_head_append(struct log_head *head, struct record *record,
                                                      bool deferred);
/* Removes the records for which `drops` is true, and the tombstones that no push precedes then. */
void tide__log_head_drop(struct log_head *head,
                         bool (*drops)(const struct record *record, const void *context),
                         const void *context);
void tide__log_head_invalidate(void *head, int64_t min_ms, int64_t max_ms);
/* Takes the records that overlap the time range of `select`, or all if it is NULL. Errors:
 * TIDE_ERR_NO_MEMORY. Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide__snapshot_take(struct log_head *head,
                                                    const struct tide_logs_select *select,
                                                    struct snapshot *out);
void tide__snapshot_deinit(struct snapshot *snapshot);
/* Adds the first `count` records to a view, which borrows them. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__snapshot_fill(const struct snapshot *snapshot, size_t count,
                                                    uint32_t shard, struct tide_logs_view *view);

/* ---- flushed.c ---- */

/* Keeps the newest of the first `sealed` records of a head, and the tombstones after them, unless
 * there is no memory. The applier calls it before it drops them. */
void tide__flushed_keep(const struct log_head *head, size_t sealed);
void tide__flushed_forget(const struct log_head *head);
/* Adds the selected ones to a snapshot of their head. Since that was taken before, no push is
 * missed, but one may be there twice. Errors: TIDE_ERR_NO_MEMORY. Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide__flushed_take(const struct log_head *head,
                                                   const struct tide_logs_select *select,
                                                   struct snapshot *snapshot);

/* ---- checkpoint.c: the operations of tide_signal with these names ---- */

enum tide_err tide__log_head_freeze(void *head, void **frozen);
void tide__log_head_frozen_free(void *frozen);
enum tide_err tide__log_head_checkpoint_write(const void *frozen, struct tide_file_writer *writer,
                                              struct tide_diag *diag);
enum tide_err tide__log_head_checkpoint_read(const struct tide_head_owner *owner,
                                             struct tide_reader *reader, void **head,
                                             struct tide_diag *diag);
enum tide_err tide__log_head_digest(void *head, struct tide_hash128 *out);

/* ---- split.c ---- */

enum tide_err tide__log_head_split(void *head, uint32_t key, bool upper);

#endif
