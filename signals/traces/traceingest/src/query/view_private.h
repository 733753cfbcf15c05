/* What a query reads: the pushes, blocks and deletions of a tenant at one moment. */
#ifndef TIDE_TRACEINGEST_VIEW_PRIVATE_H
#define TIDE_TRACEINGEST_VIEW_PRIVATE_H

#include "traceingest_private.h"

#include "tide/labels/policy.h"

/* The place of a chunk in a shard: a push in the head, or a chunk of a block. */
struct place {
    uint32_t block;  /* The position in shard_view.catalog.blocks, or IN_HEAD. */
    uint32_t number; /* That of the chunk, or the position of the record. */
};
#define IN_HEAD UINT32_MAX

/* Places are ordered by this number, so indexed blocks come first, then the others, then pushes. */
static inline uint64_t tide__place_order(struct place place)
{
    return (uint64_t)place.block << 32 | place.number;
}

struct deletion {
    bool is_in_head; /* It applies to pushes, else to blocks. */
    uint64_t before; /* To those with a lower position or index. */
    struct tide_span_deletion spans;
};

struct shard_view {
    const struct view *view;
    size_t pin;
    struct tide_push_snapshot head;
    struct head_index *head_index; /* NULL if the head is empty. */
    struct tide_traces_index_view catalog;
    struct deletion *deletions;
    size_t deletion_count, deletion_capacity;

    /* For a scan. */
    uint32_t blocks_tag;  /* See tide__head_index_tag(). 0 without a head or indexed blocks. */
    bool skips_unindexed; /* It may leave out pushes or probed chunks, because of their times. */
};

/* Immutable once it is open. */
struct view {
    struct traces *traces;
    struct tide_traces_select select; /* Without the time that is past the retention. */
    struct tide_policy policy; /* That of a restricted tenant, of which `select` has the name. */
    int64_t oldest_ns;         /* Earlier spans are past the retention. */
    struct tide_pinned pinned;
    struct shard_view *shards; /* One for each pinned shard. */
    /* For a lookup: the error of each damaged block that is not in the index, which then does not
     * fail the read. NULL for other reads. */
    enum tide_err *damages;
    struct tide_query_memory memory; /* For the ids of the catalogs' tombstones. */
};

/* Returns whether an error of a block says that it is damaged or lost. */
static inline bool tide__is_damage(enum tide_err err)
{
    return err == TIDE_ERR_CORRUPT || err == TIDE_ERR_NOT_FOUND || err == TIDE_ERR_IO;
}

/* ---- view.c ---- */

/* Opens a view, which must be closed also after an error. Only with finds_ids does it use the
 * indexes of the heads and of the node. Errors: those of tide_traces_source. */
TIDE_CHECK_RESULT enum tide_err tide__view_open(struct tide_ingester *ingester,
                                                const struct tide_traces_select *select,
                                                bool finds_ids, struct view *view,
                                                struct tide_diag *diag);
void tide__view_close(struct view *view);

enum hidden { HIDDEN_NONE, HIDDEN_SOME, HIDDEN_ALL };
/* Returns how many spans at a place that start in a range may be deleted, past the retention,
 * or hidden by the policy. For a block, the number of the chunk is ignored. */
enum hidden tide__view_hides(const struct shard_view *shard, struct place place, int64_t min_ns,
                             int64_t max_ns);
/* Returns whether the policy allows the spans of a resource. */
bool tide__view_allows(const struct view *view, const struct tide_span_resource *resource);
/* Returns whether a deletion may have spans of a fragment at a place. */
bool tide__view_may_delete(const struct shard_view *shard, struct place place,
                           const struct tide_trace *fragment);
/* Returns whether a deletion has a span at a place. The span has all its columns. */
bool tide__view_deletes(const struct shard_view *shard, struct place place, struct tide_trace_id id,
                        const struct tide_span *span);
/* Returns whether a scan reads a chunk with spans in this range. If it does not, none of them is
 * both visible and in the selected time. */
bool tide__view_scans(const struct shard_view *shard, struct place place, int64_t min_ns,
                      int64_t max_ns);
/* Do the same for a record of the head, and for all of a block. */
bool tide__view_scans_record(const struct shard_view *shard, uint32_t record);
bool tide__view_scans_block(const struct shard_view *shard, uint32_t block);
/* Returns whether a scan looks for its traces in a block, because that is not in the index. */
bool tide__view_probes_block(const struct shard_view *shard, uint32_t block);

/* Opens a block into out->block, which the caller releases. out->diag is `cause`. */
TIDE_CHECK_RESULT enum tide_err tide__view_open_block(const struct shard_view *shard,
                                                      uint32_t block,
                                                      struct tide_block_index_reader *out,
                                                      struct tide_diag *cause);
/* Returns the error for the query after reading a block, or the head, has ended with `err`. That is
 * TIDE_OK if it accepts partial results. */
TIDE_CHECK_RESULT enum tide_err tide__view_failure(const struct shard_view *shard, uint32_t block,
                                                   enum tide_err err, const struct tide_diag *cause,
                                                   struct tide_diag *diag);

/* ---- id_table.c ---- */

/* The places of traces in the blocks of a shard that a scan probes. It is immutable,
 * reference-counted and charged to the query. */
struct id_table;

/* The most that it takes for each id. */
#define ID_TABLE_FRAGMENT_BYTES 44u

/* What a thread of a scan reads at once: a run of pushes, or a chunk of a block. */
struct part {
    int64_t bound_ns;
    const struct shard_view *shard;
    struct place place;   /* The first. */
    uint32_t count;       /* This counts its records in the head; else it is 1. */
    uint64_t fragments;   /* At most. */
    struct id_table *ids; /* A reference, or NULL. */
};

/* Builds a table for the traces of some parts, which it reorders, or for all traces if count is 0.
 * Errors: those of tide_traces_source. */
TIDE_CHECK_RESULT enum tide_err tide__id_table_new(const struct shard_view *shard,
                                                   struct part *parts, size_t count,
                                                   struct id_table **out, struct tide_diag *diag);
struct id_table *tide__id_table_ref(struct id_table *table);
void tide__id_table_unref(struct id_table *table); /* NULL is allowed. */
/* Passes the chunks that have spans of such a trace, and rarely others. Errors: those of sink. */
TIDE_CHECK_RESULT enum tide_err tide__id_table_find(const struct id_table *table,
                                                    struct tide_trace_id id,
                                                    tide_trace_location_sink sink, void *context);

/* ---- scan.c ---- */

TIDE_CHECK_RESULT enum tide_err tide__scan_open(struct tide_ingester *ingester,
                                                const struct tide_traces_select *select,
                                                struct tide_traces_scan *out,
                                                struct tide_diag *diag);

#endif
