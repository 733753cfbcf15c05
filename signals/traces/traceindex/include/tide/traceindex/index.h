/* The index of trace ids of a node: which chunks of its blocks have spans of a trace, and which
 * traces of a chunk have spans in other chunks. It is derived from the blocks, stored in RocksDB,
 * and rebuilt if it is lost or damaged. Layout: docs/format/trace-index.md.
 *
 * It stores hashes of ids, so both answers may have false positives, but never miss anything. All
 * waits obey the thread's waiter (tide/base/waiter.h). Threads: any. */
#ifndef TIDE_TRACEINDEX_INDEX_H
#define TIDE_TRACEINDEX_INDEX_H

#include "tide/base/list.h"
#include "tide/traceblock/block.h"

struct tide_traces_index;

/* Creates the index without opening it: the directory is made when the first block is seen.
 *
 * blocks        Borrowed. It opens the blocks.
 * memory_bytes  For write buffers and the cache together.
 *
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_traces_index_new(const char *dir,
                                                      struct tide_open_blocks *blocks,
                                                      uint64_t memory_bytes,
                                                      struct tide_traces_index **out);
/* Writes what is in memory to the disk. All views must be closed. NULL is allowed. */
void tide_traces_index_free(struct tide_traces_index *index);

/* The catalog of one shard. */
struct tide_traces_catalog {
    uint32_t shard;
    void *context;
    /* Passes the present blocks and tombstones of traces of a tenant, or of all if it is empty. */
    void (*list)(void *context, struct tide_slice tenant, const struct tide_catalog_sink *sink);
};

/* ---- Reading ---- */

struct tide_indexed_block {
    struct tide_block_entry entry; /* Its name is NUL-terminated. */
    uint64_t number;               /* 0: it is not in the index. */
};

/* The blocks and tombstones of a tenant in a shard at one moment. The index keeps what it has of
 * these blocks while the view is open. Of indexed copies of one file it has the one with the
 * highest catalog index. It must not be moved. All zeros is a closed one. */
struct tide_traces_index_view {
    struct tide_indexed_block *blocks; /* By rising number, and then those without one. */
    size_t block_count, indexed_count;
    struct tide_tombstone
        *tombstones; /* Those of deletions. Only indexes, ids and times are set. */
    size_t tombstone_count;

    /* The rest belongs to the index. */
    struct tide_traces_index *index; /* NULL: the view does not use the database. */
    struct tide_list_node node;
    uint64_t ticket; /* When it got its numbers; 0: not yet. */
    uint64_t seed;   /* For the hashes of the tenant's traces. */
    struct tide_arena *names;
    size_t block_capacity, tombstone_capacity;
    bool failed;
};

/* Returns whether a block is within a day of a time range. A block that is not in the index may
 * have fragments of any trace, but only scans that come so near read it, and only such reads fail
 * with it. */
static inline bool tide_traces_block_is_near(const struct tide_block_entry *entry, int64_t min_ns,
                                             int64_t max_ns)
{
    const int64_t day_ms = 86400000;

    return entry->max_ms >= tide_span_ms(min_ns) - day_ms &&
           entry->min_ms <= tide_span_ms(max_ns) + day_ms;
}

/* Opens a view, which must be closed also after an error. The tenant is borrowed until then.
 * It adds no block to the index. No block has a number if `index` is NULL, or if the database has
 * failed, which is opened again once all views are closed. Errors: TIDE_ERR_NO_MEMORY, those of the
 * waiter. */
TIDE_CHECK_RESULT enum tide_err
tide_traces_index_view_open(struct tide_traces_index *index,
                            const struct tide_traces_catalog *catalog, struct tide_slice tenant,
                            struct tide_traces_index_view *view);
void tide_traces_index_view_close(struct tide_traces_index_view *view);

/* Receives a chunk of view->blocks[block]. An error ends the call. */
typedef enum tide_err (*tide_trace_location_sink)(void *context, size_t block, uint32_t chunk);
/* Passes the chunks that have spans of a trace, among the blocks with a number. `scratch` is a
 * buffer for reuse. Errors: those of sink, TIDE_ERR_NO_MEMORY; TIDE_ERR_UNAVAILABLE with diag. */
TIDE_CHECK_RESULT enum tide_err tide_traces_index_find(const struct tide_traces_index_view *view,
                                                       struct tide_trace_id id,
                                                       struct tide_buf *scratch,
                                                       tide_trace_location_sink sink, void *context,
                                                       struct tide_diag *diag);

/* Replaces the content of `set` by the traces of a chunk that have spans in other indexed blocks of
 * the view, in an opaque form. It is empty if there are none. The block has a number. Errors:
 * TIDE_ERR_NO_MEMORY; TIDE_ERR_UNAVAILABLE with diag. */
TIDE_CHECK_RESULT enum tide_err
tide_traces_index_split_traces(const struct tide_traces_index_view *view, size_t block,
                               uint32_t chunk, struct tide_buf *set, struct tide_diag *diag);
bool tide_traces_index_is_split(const struct tide_traces_index_view *view,
                                const struct tide_buf *set, struct tide_trace_id id);

/* ---- In the background. Threads: one at a time. ---- */

/* Adds the blocks of all tenants of a shard, and removes those that have left its catalog. Errors:
 * those of a view; TIDE_ERR_UNAVAILABLE with diag, the database has failed; TIDE_ERR_BUSY, each
 * tenant has had a turn, and blocks may be left. */
TIDE_CHECK_RESULT enum tide_err tide_traces_index_update(struct tide_traces_index *index,
                                                         const struct tide_traces_catalog *catalog,
                                                         struct tide_diag *diag);
/* Writes recent changes to the disk, and frees the space of removed blocks, if that is due or `now`
 * is set. Each call does a bounded part of the work, and returns whether more is left. */
bool tide_traces_index_maintain(struct tide_traces_index *index, bool now);

struct tide_traces_index_usage {
    bool is_open; /* If not, the rest is 0. */
    uint64_t blocks, disk_bytes, memory_bytes;
};
struct tide_traces_index_usage tide_traces_index_usage(struct tide_traces_index *index);

#endif
