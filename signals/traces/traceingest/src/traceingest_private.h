#ifndef TIDE_TRACEINGEST_PRIVATE_H
#define TIDE_TRACEINGEST_PRIVATE_H

#include "tide/pushhead/head.h"
#include "tide/tracechunk/push.h"
#include "tide/traceindex/index.h"
#include "tide/traceingest/traceingest.h"
#include "tide/tracemodel/deletion.h"

/* The signal's state for an ingester. */
struct traces {
    struct tide_push_heads heads; /* Must be first. */
    struct tide_ingester *ingester;
    struct tide_open_blocks *blocks; /* NULL without an object store. */
    struct tide_traces_index *index;
    struct tide_ingester_readiness ready; /* Always has the ingester. The context of `source`. */
    struct tide_traces_source source;
    uint64_t scan_ids_max; /* How many ids of unindexed blocks a scan should keep at a time. */

    struct tide_worker *indexer;
    /* For the indexer alone. For each shard: since when this node has had no current replica, by
     * tide_clock_mono_ms(); 0 if it has one. */
    int64_t absent_ms[TIDE_SHARDS_MAX];

    pthread_mutex_t decoder_lock; /* Only ever tried. Guards the decoder. */
    struct tide_traces_decoder *decoder;
};

struct trace_head {
    struct tide_push_head pushes; /* Must be first. */
    struct head_index *index;     /* Guarded by pushes.lock. NULL until a query needs it. */
    struct tide_span_metrics *span_metrics;
};

/* Returns the header of a record that is a push, which was read before. */
struct tide_traces_push tide__push_of(const struct tide_push_record *record);

/* ---- head_index.c ---- */

/* The trace ids, Bloom filters and operations of the pushes of a head. Queries build it, so
 * followers and tenants that nobody reads spend nothing on it. It is reference-counted, and belongs
 * to one generation of the head. Threads: any. */
struct head_index;

/* About what it takes for each fragment. */
#define HEAD_INDEX_FRAGMENT_BYTES 56u
/* The Bloom filter of a push takes this part of its size, and some of each record's overhead. */
#define HEAD_INDEX_FILTER_DIVISOR 8u

/* Returns a reference to the index for a complete snapshot of the head. NULL: no memory. */
struct head_index *tide__head_index_get(struct trace_head *head,
                                        const struct tide_push_snapshot *snapshot);
void tide__head_index_unref(struct head_index *index); /* NULL is allowed. */
/* Frees the head's index once no query uses it. */
void tide__head_index_drop(struct trace_head *head);
/* Adds the ids of the pushes that it lacks. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__head_index_add_ids(struct head_index *index,
                                                         const struct tide_push_snapshot *snapshot);
/* Calls visit for each record of the snapshot with spans of a trace, the newest first, until it
 * returns an error. Its ids must have been added. */
TIDE_CHECK_RESULT enum tide_err
tide__head_index_find(struct head_index *index, const struct tide_push_snapshot *snapshot,
                      struct tide_trace_id id,
                      enum tide_err (*visit)(void *context, uint32_t record), void *context);
/* Returns a tag for a set of blocks, which is not 0, and is the same only for the same digest. */
uint32_t tide__head_index_tag(struct head_index *index, uint64_t digest);
/* Remember and return that no block of a set has a trace of the head. This saves later scans a read
 * of the node's index for most traces. */
void tide__head_index_set_absent(struct head_index *index, struct tide_trace_id id, uint32_t tag);
bool tide__head_index_is_absent(struct head_index *index, struct tide_trace_id id, uint32_t tag);
/* Returns the filter of a record whose ids were added, or NULL. It lives as long as the index. */
const struct tide_traces_filter *tide__head_index_filter(struct head_index *index, uint32_t record);
/* Takes over the filter for such a record, unless it has one by now. */
void tide__head_index_set_filter(struct head_index *index, uint32_t record,
                                 struct tide_traces_filter *filter);
/* Passes the operations of the first records to sink, and sets *covered to their number. That is
 * less than the snapshot has if there are too many operations to remember. Errors: those of the
 * decoder and of sink. */
TIDE_CHECK_RESULT enum tide_err
tide__head_index_operations(struct head_index *index, const struct tide_push_snapshot *snapshot,
                            struct tide_traces_decoder *decoder, tide_span_operation_sink sink,
                            void *context, size_t *covered, struct tide_diag *diag);

/* ---- rewrite.c ---- */

/* Returns what the record of a tombstone deletes. It borrows from the record. */
struct tide_span_deletion tide__deletion_of(const struct tide_push_record *record);

/* Implement tide_head_ops.split, tide_archive_ops.import_record and tide_flush_ops.flush. */
enum tide_err tide__trace_head_split(void *head, uint32_t key, bool upper);
enum tide_err tide__traces_import_record(void *context, struct tide_record_import *request);
enum tide_err tide__trace_head_flush(void *head, const struct tide_flush *flush,
                                     struct tide_diag *diag);

/* ---- span_metrics.c: the operations of tide_signal with these names ---- */

enum tide_err tide__trace_applier_new(void *context, struct tide_shard *shard, void **applier);
void tide__trace_applier_free(void *applier);
enum tide_err tide__trace_decode(void *applier, struct tide_apply *apply);
enum tide_err tide__trace_apply(void *applier, void *head, struct tide_apply *apply);
bool tide__trace_head_is_empty(void *head, bool keeps_metadata, bool keeps_exemplars);
enum tide_err tide__trace_head_expire(void *head, int64_t now_ms, bool *removed);
enum tide_err tide__trace_head_digest(void *head, struct tide_hash128 *out);
enum tide_err tide__trace_head_freeze(void *head, void **frozen);
void tide__trace_head_frozen_free(void *frozen);
enum tide_err tide__trace_head_checkpoint_write(const void *frozen, struct tide_file_writer *writer,
                                                struct tide_diag *diag);

/* ---- indexer.c ---- */

/* The function of traces.indexer. */
int64_t tide__indexer_turn(void *traces);

/* ---- span_owners.c ---- */

/* The owners of the resources in one chunk. Only `table` is set at first. */
struct span_owners {
    struct tide_owners *table;
    struct {
        const struct tide_span_resource *resource;
        struct tide_owner *owner;
    } cache[UINT8_MAX + 1]; /* By tide_address_slot(). */
};
/* Counts the spans of a trace of that chunk. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__span_owners_count(struct span_owners *owners,
                                                        const struct tide_trace *trace);

#endif
