/* Immutable blocks of traces: one file with spans of one tenant in one shard. It has chunks
 * (tide/tracechunk/chunk.h), a table of them, Bloom filters and a list of operations, all read in
 * place. Layout: docs/format/trace-block.md.
 *
 * The spans that a block has of a trace are one fragment in one chunk. The exception is a trace of
 * several MiB: it has consecutive chunks to itself, which may repeat each other's spans. And spans
 * whose resources are too large for one chunk together stay in several, in any order. Chunks are
 * roughly in the order of their first spans. A block has no index of trace ids.
 *
 * Errors, unless stated otherwise: those of tide_page_load() and of the reader's limits. Threads:
 * any. */
#ifndef TIDE_TRACEBLOCK_BLOCK_H
#define TIDE_TRACEBLOCK_BLOCK_H

#include "tide/blockfile/bloom_filter.h"
#include "tide/blockfile/chunk_pages.h"
#include "tide/blockfile/open_blocks.h"
#include "tide/blockfile/prefetch_buffer.h"
#include "tide/tracechunk/chunk.h"

/* For tide_blockfile_open(). All blocks below were opened with it. In their catalog entries,
 * `series` counts fragments and `samples` spans, and the times are those of the spans' starts. */
extern const struct tide_block_format tide_traces_block_format;

/* Returns whether readers may see a trace of a block. In a shared block, some belong to another
 * shard. */
static inline bool tide_traces_block_owns(const struct tide_block_entry *entry,
                                          struct tide_trace_id id, uint64_t identity_seed)
{
    return entry->share == 0 || tide_keys_have(entry->keys, tide_trace_id_key(id, identity_seed));
}

/* ---- The table of chunks ---- */

struct tide_traces_chunk_info {
    uint32_t number; /* From 0. */
    uint32_t fragment_count, span_count;
    uint32_t bytes;         /* Its size, as tide/tracechunk/chunk.h defines it. */
    int64_t min_ns, max_ns; /* The earliest and the latest start of a span. */
    int64_t last_first_ns;  /* No fragment's first span starts later. */
    int64_t duration_max_ns;
    bool has_error;
    bool is_piece; /* Its only trace may have more spans in the chunks before and after it. */
    bool is_typed;
    /* For a typed chunk: its place in `ranges`, and two pages that it shares with others. */
    uint32_t ranges_start;
    struct tide_extent resources, ranges;
    struct tide_extent table;
    /* These are the sizes of its columns, which follow the table. */
    uint32_t frame_bytes[TIDE_CHUNK_PAGES_MAX];
    struct tide_bloom_filter filter;
};

uint32_t tide_traces_block_chunk_count(const struct tide_blockfile *block);
/* Gets a chunk. Errors: also TIDE_ERR_CORRUPT if the block has none with this number. */
TIDE_CHECK_RESULT enum tide_err
tide_traces_block_chunk(const struct tide_block_index_reader *reader, uint32_t number,
                        struct tide_traces_chunk_info *out);
/* Calls visit for each chunk in order, until it returns an error. */
TIDE_CHECK_RESULT enum tide_err tide_traces_block_chunks(
    const struct tide_block_index_reader *reader,
    enum tide_err (*visit)(void *context, const struct tide_traces_chunk_info *), void *context);

/* Gets whether a chunk may have a span that satisfies a condition. It does not read the chunk, but
 * a page of the Bloom filter for each service, name and attribute, and a page with ranges
 * of numbers. Many chunks share these pages. */
TIDE_CHECK_RESULT enum tide_err
tide_traces_chunk_may_match(const struct tide_block_index_reader *reader,
                            const struct tide_traces_chunk_info *chunk,
                            const struct tide_predicate *condition, bool *out);

/* A Bloom filter with the same values, in memory, for a chunk that is in no block. Immutable. */
struct tide_traces_filter;
/* Builds a filter of the open chunk with `bytes` of bits, at least 1. Free it with tide_mem_free().
 * Errors: those of the decoder. */
TIDE_CHECK_RESULT enum tide_err tide_traces_filter_new(struct tide_traces_decoder *decoder,
                                                       uint32_t bytes,
                                                       struct tide_traces_filter **out,
                                                       struct tide_diag *diag);
bool tide_traces_filter_may_match(const struct tide_traces_filter *filter,
                                  const struct tide_predicate *condition);

/* ---- Chunks ---- */

/* The loaded pages of a chunk. A zeroed one has none. */
struct tide_traces_chunk_pages {
    struct tide_traces_chunk chunk; /* Borrows from the pages. */
    struct tide_cached_page *table;
    struct tide_chunk_pages columns;
    struct tide_cached_page *resources;
};

/* Releases what *pages had, and loads the table of a chunk, for tide_traces_table_open(). It takes
 * about 25 bytes for each trace, and has been checked. With `columns`, it also loads what
 * tide_traces_decoder_open() needs. The decoder then loads further pages, so *chunk and the block
 * and diag of the reader are borrowed, and *pages must not move. */
TIDE_CHECK_RESULT enum tide_err tide_traces_chunk_load(const struct tide_block_index_reader *reader,
                                                       const struct tide_traces_chunk_info *chunk,
                                                       bool columns,
                                                       struct tide_traces_chunk_pages *pages);
void tide_traces_chunk_release(struct tide_traces_chunk_pages *pages);
/* Fetches all that tide_traces_chunk_load() and a decoder may read of a chunk, unless its first
 * columns are at hand. Errors: those of tide_prefetch_buffer_fill(). */
TIDE_CHECK_RESULT enum tide_err
tide_traces_chunk_prefetch(const struct tide_block_index_reader *reader,
                           const struct tide_traces_chunk_info *chunk,
                           struct tide_prefetch_buffer *buffer);
/* For tide_page_prefetch(). */
extern const struct tide_page_type tide_traces_table_page_type;

typedef enum tide_err (*tide_traces_table_sink)(void *context,
                                                const struct tide_traces_chunk_info *chunk,
                                                struct tide_traces_table table);
/* Passes the tables of the chunks from `first` to before `end` in order, and reads ahead. Each is
 * borrowed during the call. Errors: also those of sink and of the thread's waiter. */
TIDE_CHECK_RESULT enum tide_err
tide_traces_block_tables(const struct tide_block_index_reader *reader, uint32_t first, uint32_t end,
                         tide_traces_table_sink sink, void *context);

/* ---- Operations ---- */

/* Passes the operations of a service, or of all services if `service` is empty. Some may be passed
 * several times. It reads no chunk, so a shared block also passes those of the other shard. Errors:
 * also those of sink. */
TIDE_CHECK_RESULT enum tide_err
tide_traces_block_operations(const struct tide_block_index_reader *reader,
                             struct tide_slice service, tide_span_operation_sink sink,
                             void *context);

/* ---- Deletions ---- */

/* Returns whether a tombstone of a block's tenant may delete spans of that block that start from
 * its min_ms to its max_ms. Spans have no labels, so its matchers must match the empty set. */
bool tide_traces_tombstone_applies(const struct tide_tombstone *tombstone,
                                   const struct tide_block_entry *block);

/* ---- Checking ---- */

/* Reads and decodes the whole block, and checks that its parts agree. It does not search for traces
 * in several chunks. Errors with diag: TIDE_ERR_CORRUPT, those of the blob. */
TIDE_CHECK_RESULT enum tide_err tide_traces_block_verify(struct tide_blockfile *block,
                                                         struct tide_diag *diag);

#endif
