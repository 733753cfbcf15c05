/* A view, and the chunks that a read finds in its blocks and pushes. */
#ifndef TIDE_LOGSOURCE_VIEW_PRIVATE_H
#define TIDE_LOGSOURCE_VIEW_PRIVATE_H

#include "tide/logsource/view.h"
#include "tide/signal/block_ops.h"
#include "tide/signal/item_ids.h"

/* ---- The view (view.c) ---- */

struct tide__view_tombstone {
    struct tide_tombstone tombstone;
    bool hits_blocks, hits_pushes;
};

struct tide_logs_view {
    struct tide_logs_view_options options;
    struct tide_logs_select select;
    struct tide_catalog_sink sink;
    struct tide_arena *arena;
    enum tide_err err;               /* This is the result of filling the view. */
    struct tide_block_entry *blocks; /* Names are NUL-terminated. */
    size_t block_count, block_capacity;
    struct tide_logs_head_push *pushes;
    size_t push_count, push_capacity;
    struct tide__view_tombstone *tombstones;
    size_t tombstone_count, tombstone_capacity;
    struct tide_query_memory memory; /* For the ids of the tombstones. */

    const _Atomic bool *stop; /* Cancels a flush. May be NULL. */
    /* If this is not NULL, it opens the blocks, which are its entries in their order. */
    const struct tide_block_input *input;
    struct tide_block_cache *cache;
    const struct tide_block_entry *bad; /* The entry of `input` that has caused an error. */
};

/* Creates a view of all entries of some blocks, for one thread. limits may be NULL. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__view_of_input(const struct tide_block_input *input,
                                                    uint64_t cache_bytes,
                                                    struct tide_query_limits *limits,
                                                    struct tide_logs_view **out);
/* Errors: TIDE_ERR_CANCELED, TIDE_ERR_TIMEOUT. */
TIDE_CHECK_RESULT enum tide_err tide__view_check(const struct tide_logs_view *view);

/* Both ends are inclusive. It is empty if min_ns is above max_ns. */
struct tide__time_span {
    int64_t min_ns, max_ns;
};
#define TIDE__SPAN_EMPTY ((struct tide__time_span){INT64_MAX, -1})

static inline struct tide__time_span tide__span_intersect(struct tide__time_span a,
                                                          struct tide__time_span b)
{
    return (struct tide__time_span){a.min_ns > b.min_ns ? a.min_ns : b.min_ns,
                                    a.max_ns < b.max_ns ? a.max_ns : b.max_ns};
}
static inline struct tide__time_span tide__span_join(struct tide__time_span a,
                                                     struct tide__time_span b)
{
    return (struct tide__time_span){a.min_ns < b.min_ns ? a.min_ns : b.min_ns,
                                    a.max_ns > b.max_ns ? a.max_ns : b.max_ns};
}
static inline bool tide__spans_overlap(struct tide__time_span a, struct tide__time_span b)
{
    const struct tide__time_span both = tide__span_intersect(a, b);

    return both.min_ns <= both.max_ns;
}
/* Returns the valid timestamps within a range of milliseconds, which may have any ends. */
struct tide__time_span tide__span_of_ms(int64_t min_ms, int64_t max_ms);
/* Returns the time range of the selection. */
struct tide__time_span tide__view_span(const struct tide_logs_view *view);

/* ---- Blocks and chunks (chunks.c) ---- */

/* A block in one read. It is closed with the last reference, and the read has the first. */
struct tide__read_block {
    const struct tide_block_entry *entry;
    struct tide__time_span span; /* What is read of it. */
    atomic_uint refs;
    bool is_tried;
    struct tide_blockfile *file; /* NULL until it is opened, and if its shard is missing. */
    struct tide_logs_selection selection;
};

/* A selected run. */
struct tide__run {
    struct tide__time_span span;  /* Cut to the time range of the read. */
    struct tide__time_span whole; /* Not cut: that of `count` and `bytes`. */
    uint64_t sequence;
    uint32_t index;  /* In its chunk. */
    uint32_t stream; /* In its block. */
    uint32_t key;
    uint32_t count, bytes;
    struct tide_slice labels; /* Packed; only in a push. */
};

/* A chunk with selected runs. Threads: any; it is immutable but for the first two fields. */
struct tide__chunk {
    atomic_uint refs;
    bool is_own; /* For the scan: it belongs to the part that is being planned. */
    /* Numbers the blocks and pushes of the view. Chunks of one origin have no duplicates. */
    size_t origin;
    uint32_t shard;
    struct tide__read_block *block; /* NULL for a push. */
    const struct tide_logs_chunk_info *info;
    const struct tide_logs_head_push *push;
    struct tide_slice encoded; /* Only the chunk of a push has this. */
    struct tide__time_span span;
    size_t bytes;                    /* Its size, with the runs that are not selected. */
    bool is_whole;                   /* All its entries are selected. */
    struct tide_query_memory memory; /* Owns the chunk itself. */
    size_t run_count;
    struct tide__run runs[];
};

/* One pass over a view. Errors of its functions, with diag: those of tide_logs_source. The caller
 * sets the thread's waiter. */
struct tide__read {
    struct tide_logs_view *view;
    struct tide__time_span span;
    struct tide__read_block *blocks; /* Those in the time range, in the order of the selection. */
    size_t block_count;
    /* Returns whether the chunks of an open block are needed. NULL: always. Threads: any. */
    bool (*needs_chunks)(const struct tide__read *read, const struct tide__read_block *block);
    size_t open_ahead; /* Blocks that are opened at once. */
    struct tide_arena *arena;
    struct tide__run *runs; /* The chunk that is being loaded has these runs. */
    size_t run_capacity;
    struct tide_query_memory memory;
};

/* Deinit it afterwards, also on failure. */
TIDE_CHECK_RESULT enum tide_err
tide__read_init(struct tide__read *read, struct tide_logs_view *view, struct tide__time_span span);
/* Release all chunks first. */
void tide__read_deinit(struct tide__read *read);
/* Opens block i and makes its selection, unless that has been done. If the store is remote, it does
 * the same for some of the following blocks, in parallel. */
TIDE_CHECK_RESULT enum tide_err tide__read_open(struct tide__read *read, size_t i,
                                                struct tide_diag *diag);
void tide__read_block_unref(struct tide__read_block *block);
/* Returns the error of the read after a block has failed, or TIDE_OK if the read goes on without
 * its shard. For a push, block is NULL. Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide__read_failed(const struct tide__read *read,
                                                  const struct tide__read_block *block,
                                                  enum tide_err err, const struct tide_diag *why,
                                                  struct tide_diag *diag);

/* Get chunk i of a block's selection, and the chunk of push i, without the runs that are
 * deleted entirely. *out is NULL if no run is left. */
TIDE_CHECK_RESULT enum tide_err tide__chunk_of_block(struct tide__read *read,
                                                     struct tide__read_block *block, size_t i,
                                                     struct tide__chunk **out,
                                                     struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err tide__chunk_of_push(struct tide__read *read, size_t i,
                                                    struct tide__chunk **out,
                                                    struct tide_diag *diag);
static inline struct tide__chunk *tide__chunk_ref(struct tide__chunk *chunk)
{
    atomic_fetch_add_explicit(&chunk->refs, 1, memory_order_relaxed);
    return chunk;
}
void tide__chunk_unref(struct tide__chunk *chunk); /* NULL is allowed. */

/* Reads the labels of the streams of a block, or of pushes if it is NULL. It must not move. */
struct tide__stream_reader {
    const struct tide__read_block *block;
    struct tide_block_labels labels;
    struct tide_ranges pairs;
    struct tide_arena *arena; /* Borrowed. */
};
void tide__stream_reader_init(struct tide__stream_reader *reader, const struct tide__read *read,
                              const struct tide__read_block *block, struct tide_arena *arena,
                              struct tide_diag *why);
void tide__stream_reader_deinit(struct tide__stream_reader *reader);
/* Gets the labels of a run's stream, valid until the next call. Errors: those of the block. */
TIDE_CHECK_RESULT enum tide_err tide__stream_reader_get(struct tide__stream_reader *reader,
                                                        const struct tide__run *run,
                                                        struct tide_labels *out);

/* ---- The indexes of pushes. After an error of the query, these set view->err. ---- */

enum tide__push_index_kind { TIDE__INDEX_STREAMS, TIDE__INDEX_TEXT };

/* Takes the pushes out of a view that have no selected stream (push_streams.c). If the read only
 * lists streams, it also takes out those whose streams other pushes show. Call it before a read
 * begins, like the next one. */
void tide__pushes_prune_by_streams(struct tide_logs_view *view, bool only_lists);
/* Takes out those whose text index rules out the predicate (push_text.c). */
void tide__pushes_prune_by_text(struct tide_logs_view *view);
/* Gives a text index to the pushes among some chunks, if the query could have used one. Without
 * memory, they stay without. Returns false if that has ruled out all chunks. Threads: any. */
bool tide__pushes_index_text(const struct tide_logs_view *view, struct tide__chunk *const *chunks,
                             size_t count);

/* ---- Tombstones (view.c). Threads: any. ---- */

/* Returns whether a tombstone applies to a time range of a block, or else of a push. */
bool tide__tombstones_apply(const struct tide_logs_view *view, const struct tide__read_block *block,
                            const struct tide_logs_head_push *push, struct tide__time_span span);

enum tide__deletion { TIDE__DELETES_NONE, TIDE__DELETES_SOME, TIDE__DELETES_ALL };
/* Returns how much of a run may be deleted. If that is some of it, and `out` is not NULL, it gets
 * the tombstones and then NULL. */
enum tide__deletion tide__run_deletion(const struct tide_logs_view *view,
                                       const struct tide__chunk *chunk, const struct tide__run *run,
                                       struct tide_labels labels,
                                       const struct tide_tombstone **out);

#endif
