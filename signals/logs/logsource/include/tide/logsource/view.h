/* A view: the pushes, blocks and tombstones of one tenant at one moment. It is read as one set of
 * entries, without duplicates and deleted entries, for a query or into new blocks.
 *
 * The owner of the heads creates a view, fills it, and calls one of the functions under "Reading".
 * Threads: one at a time for each view. A scan has the rules of tide_logs_scan. */
#ifndef TIDE_LOGSOURCE_VIEW_H
#define TIDE_LOGSOURCE_VIEW_H

#include "tide/logblock/block.h"
#include "tide/logmodel/source.h"
#include "tide/signal/push_index.h"
#include "tide/signal/signal.h"

/* A push in a head. */
struct tide_logs_head_push {
    struct tide_slice bytes; /* As in tide/logchunk/push.h. Borrowed until the view is freed. */
    /* The order of arrival in the shard. It rises with each push, also across flushes. */
    uint64_t sequence;
    int64_t min_ns, max_ns; /* As in its header. */
    uint32_t shard;
    struct tide_push_indexes *indexes; /* Reads may add to them. They live as long as the bytes. */
};

struct tide_logs_view;

struct tide_logs_view_options {
    /* Copied, but what it points to is borrowed until the view is freed. `shards` is ignored. */
    const struct tide_logs_select *select;
    /* Opens the blocks, and must have the format tide_logs_block_format. May be NULL if no block is
     * added. */
    struct tide_open_blocks *blocks;
    /* Called when the view is freed, on any thread, to release the pushes. May be NULL. */
    void (*release)(void *context);
    void *context;
};

/* Errors: TIDE_ERR_NO_MEMORY, and `release` is not called. */
TIDE_CHECK_RESULT enum tide_err tide_logs_view_new(const struct tide_logs_view_options *options,
                                                   struct tide_logs_view **out);
void tide_logs_view_free(struct tide_logs_view *view); /* NULL is allowed. */

/* ---- Filling. These functions copy, ignore what the selection does not need, and do no I/O, so
 * they may be called with a lock. If they run out of memory, reading fails. ---- */

/* Returns a sink for the catalogs of the selected shards. It lives as long as the view. Of their
 * tombstones, only those of retention apply to pushes as well. */
const struct tide_catalog_sink *tide_logs_view_catalog(struct tide_logs_view *view);
/* Adds a push. Any order is allowed. */
void tide_logs_view_add_push(struct tide_logs_view *view, const struct tide_logs_head_push *push);
/* Adds a tombstone for the pushes of its shard whose sequence is below its index. */
void tide_logs_view_add_tombstone(struct tide_logs_view *view,
                                  const struct tide_tombstone *tombstone);

/* ---- Reading. Each of these frees the view, also on failure; a scan when it is closed. They
 * implement tide_logs_source, and have its errors. If limits->missing is set, it gets the shard of
 * a block that cannot be read, and the read goes on. ---- */

TIDE_CHECK_RESULT enum tide_err tide_logs_view_scan(struct tide_logs_view *view,
                                                    struct tide_logs_scan *out,
                                                    struct tide_diag *diag);
/* Both decode only the runs for which the indexes do not suffice. */
TIDE_CHECK_RESULT enum tide_err tide_logs_view_streams(struct tide_logs_view *view,
                                                       tide_logs_stream_sink sink, void *context,
                                                       struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err tide_logs_view_labels(struct tide_logs_view *view,
                                                      struct tide_slice name, tide_string_sink sink,
                                                      void *context, struct tide_diag *diag);

/* Writes the selected entries of a view with the pushes of one shard into blocks, and uploads them:
 * one for each UTC day, but days with few entries share a block, so that there are at most 65.
 * Ignores flush->cut_ms. Takes about 48 MiB, and some 100 bytes for each push and each of its
 * streams. For the order of arrival to be kept, the view must have all pushes of the head up to
 * some sequence. Errors with diag: TIDE_ERR_CANCELED, TIDE_ERR_CORRUPT, those of files and of
 * `upload`. */
TIDE_CHECK_RESULT enum tide_err tide_logs_view_flush(struct tide_logs_view *view,
                                                     const struct tide_flush *flush,
                                                     struct tide_diag *diag);

#endif
