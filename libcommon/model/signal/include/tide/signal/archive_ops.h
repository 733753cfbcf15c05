/* What a signal does for the WAL archive (docs/design/wal-archive.md). The ingester keeps, uploads
 * and fetches the bytes, and the signal knows what they mean.
 *
 *   record      A push that has only what a head has stored of an applied one. Replaying it twice
 *               has the same effect as once.
 *   definition  What a record leaves out because its head has it, such as the labels of a series.
 *
 * Records are valid pushes for tide_push_ops.peek. */
#ifndef TIDE_SIGNAL_ARCHIVE_OPS_H
#define TIDE_SIGNAL_ARCHIVE_OPS_H

#include "tide/base/sparse_array.h"
#include "tide/signal/signal.h"

/* What one period of the archive has defined for one head. The ingester creates and frees it, and
 * the signal decides what its items are. Threads: one at a time. */
struct tide_archive_dictionary {
    uint32_t ref_base; /* See struct tide_head_spec. */
    struct tide_sparse_array items;
    struct tide_arena *arena; /* For what the items point to. */
};

/* A record on its way into the archive. */
struct tide_record_export {
    struct tide_slice record;
    void *head; /* The head that has stored it. NULL: it is gone. */
    struct tide_archive_dictionary *dictionary;
    struct tide_arena *arena; /* For temporary memory. */

    /* The result. */
    struct tide_buf *definitions; /* Gets those that the record needs and the dictionary lacks. */
    int64_t min_ms, max_ms;       /* The times of its items; min_ms > max_ms without items. */
};

/* A record on its way from the archive into a shard. */
struct tide_record_import {
    struct tide_slice record;
    struct tide_archive_dictionary *dictionary;
    struct tide_arena *arena; /* For temporary memory. */
    void *head;               /* The tenant's head in that shard. NULL: it has none yet. */
    uint32_t ref_base;        /* That of this head. */
    /* A push has just named a reference that the head had lost, so this one must name none. */
    bool distrusts_refs;
    int64_t clock_ms;

    /* Only items with one of these keys count, and only those from from_ms on. A signal whose heads
     * are flushed whole may ignore from_ms. */
    struct tide_key_range keys;
    int64_t from_ms;
    /* The deletions of this signal and tenant that came after the record. */
    const struct tide_tombstone *const *tombstones;
    size_t tombstone_count;

    /* The items before this one are left out. It is set to 0, or to the first item of the next push
     * if they do not fit into one. */
    uint64_t next_item;

    /* The result. */
    struct tide_buf *push;    /* Gets the push, or nothing if no item counts. */
    uint64_t undefined_items; /* Is raised for each item whose definition the dictionary lacks. */
    bool overwrites; /* Is set if the items replace others, so that the order of pushes matters. */
};

/* Only `record` runs on the applier. `context` is from tide_lifecycle_ops.open. The others have the
 * errors TIDE_ERR_CORRUPT and TIDE_ERR_NO_MEMORY. */
struct tide_archive_ops {
    /* Appends the record of the push that has just been applied with tide_apply.is_archived, or
     * nothing if it needs none. Sets out->failed if that is not possible. */
    void (*record)(void *applier, const struct tide_apply *apply, struct tide_buf *out);
    enum tide_err (*export_record)(void *context, struct tide_record_export *request);
    /* Adds definitions from `export_record` to a dictionary. They may be repeated. */
    enum tide_err (*define)(void *context, struct tide_archive_dictionary *dictionary,
                            struct tide_slice tenant, struct tide_slice definitions);
    enum tide_err (*import_record)(void *context, struct tide_record_import *request);
};

#endif
