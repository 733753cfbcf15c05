#ifndef TIDE_LOGINGEST_PRIVATE_H
#define TIDE_LOGINGEST_PRIVATE_H

#include "tide/logchunk/push.h"
#include "tide/logingest/logingest.h"
#include "tide/logsource/view.h"
#include "tide/pushhead/head.h"

/* Records that have just left the heads of an ingester (flushed.c). */
struct flushed {
    pthread_mutex_t lock;           /* Level 4 in docs/design/locks.md. Guards the rest. */
    struct flushed_record *records; /* In the order of the flushes. */
    size_t count, capacity, bytes;
};

/* The signal's state for an ingester. */
struct logs {
    struct tide_push_heads heads;         /* Must be first. */
    struct tide_open_blocks *blocks;      /* NULL without an object store. */
    struct tide_ingester_readiness ready; /* Always has the ingester. The context of `source`. */
    struct tide_logs_source source;

    struct flushed flushed;

    pthread_mutex_t decoder_lock; /* Only ever tried. Guards the decoder. */
    struct tide_logs_decoder *decoder;
};

/* ---- source.c ---- */

/* Adds the records to a view, which borrows them. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__snapshot_fill(const struct tide_push_snapshot *snapshot,
                                                    uint32_t shard, struct tide_logs_view *view);

/* ---- flushed.c ---- */

/* Keeps the newest of the first `sealed` records of a head, and the tombstones after them, unless
 * there is no memory. The applier calls it before it drops them. */
void tide__flushed_keep(struct tide_push_head *head, size_t sealed);
void tide__flushed_forget(struct tide_push_head *head);
/* Returns whether a push with late entries has arrived since a time, and is now only in blocks. */
bool tide__flushed_has_lost(const struct tide_push_head *head, int64_t received_from_ms);
/* Adds the selected ones to a snapshot of their head. Since that was taken before, no push is
 * missed, but one may be there twice. Errors: TIDE_ERR_NO_MEMORY. Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide__flushed_take(const struct tide_push_head *head,
                                                   const struct tide_push_filter *filter,
                                                   struct tide_push_snapshot *snapshot);

/* ---- rewrite.c ---- */

/* Implement tide_head_ops.split and tide_archive_ops.import_record. */
enum tide_err tide__log_head_split(void *head, uint32_t key, bool upper);
enum tide_err tide__logs_import_record(void *context, struct tide_record_import *request);

#endif
