/* Immutable blocks of logs: one file with the entries of one tenant in one shard over a time range.
 * It has chunks (tide/logchunk/chunk.h), a list of runs for each, Bloom filters of metadata and
 * text, and an index of the streams' labels, all read in place. Layout: docs/format/log-block.md.
 *
 * A block has no duplicates. A stream may have any number of runs, also in one chunk, and they may
 * overlap in time. Entries of a stream with equal times arrived in the order of their runs'
 * sequences, which can be compared across blocks.
 *
 * Errors, unless stated otherwise: those of tide_page_load() and of the reader's limits. Threads:
 * any. */
#ifndef TIDE_LOGBLOCK_BLOCK_H
#define TIDE_LOGBLOCK_BLOCK_H

#include "tide/blockfile/bloom_filter.h"
#include "tide/blockfile/chunk_pages.h"
#include "tide/blockfile/label_reader.h"
#include "tide/blockfile/open_blocks.h"
#include "tide/logchunk/chunk.h"

/* For tide_blockfile_open(). All blocks below were opened with it. In their catalog entries,
 * `series` counts streams and `samples` entries. */
extern const struct tide_block_format tide_logs_block_format;

/* What the Bloom filter has of a chunk's lines. Each level includes the one before it. */
enum tide_logs_text_index { TIDE_LOGS_INDEX_NONE, TIDE_LOGS_INDEX_TRIGRAMS, TIDE_LOGS_INDEX_WORDS };

struct tide_logs_chunk_info {
    uint32_t number;
    uint32_t bytes;            /* Its size, as tide/logchunk/chunk.h defines it. */
    int64_t min_ns, max_ns;    /* Both inclusive. */
    struct tide_range streams; /* Its runs belong to some of these. */
    uint64_t offset;           /* Its first page begins here. The others follow it. */
    /* The frame of each page has this size, or 0. The first may have the whole chunk. */
    uint32_t frame_bytes[TIDE_LOGS_PAGES];
    struct tide_extent runs;
    struct tide_bloom_filter filter; /* Shared with some neighbouring chunks. */
    enum tide_logs_text_index text_index;
};

/* ---- Selecting ---- */

struct tide_logs_block_query {
    const struct tide_matcher *matchers;
    size_t matcher_count;
    int64_t min_ns, max_ns;                 /* Both inclusive. */
    const struct tide_key_range *keys;      /* Only streams with these keys. NULL: all. */
    const struct tide_predicate *predicate; /* As in tide_logs_hints. */
};

/* Its memory is charged to the reader's limits. */
struct tide_logs_selection {
    struct tide_ranges streams; /* Those that satisfy the matchers and have the keys. */
    struct tide_logs_chunk_info *chunks;
    size_t chunk_count, chunk_capacity;
    struct tide_query_memory memory; /* For the chunks. */
};

/* Gets the streams of a query. Deinit *out afterwards, also on failure. */
TIDE_CHECK_RESULT enum tide_err
tide_logs_select_streams(const struct tide_block_index_reader *reader,
                         const struct tide_logs_block_query *query,
                         struct tide_logs_selection *out);
/* Adds the chunks that may have entries of these streams and of the query, in their order. */
TIDE_CHECK_RESULT enum tide_err
tide_logs_select_chunks(const struct tide_block_index_reader *reader,
                        const struct tide_logs_block_query *query,
                        struct tide_logs_selection *selection);
void tide_logs_selection_deinit(struct tide_logs_selection *selection);

/* ---- Pages. Release them with tide_page_unref(). ---- */

struct tide_logs_block_run {
    struct tide_logs_run_stats stats; /* `stream` is its number in the block. */
    uint64_t sequence;
};

/* Item i describes run i of the chunk. */
struct tide_logs_runs_page {
    struct tide_cached_page base;
    size_t count;
    struct tide_logs_block_run runs[];
};

TIDE_CHECK_RESULT enum tide_err tide_logs_runs_load(const struct tide_block_index_reader *reader,
                                                    const struct tide_logs_chunk_info *chunk,
                                                    struct tide_logs_runs_page **out);
/* For tide_page_prefetch(). */
extern const struct tide_page_type tide_logs_runs_page_type;

/* ---- Chunks ---- */

/* Gets the pages of a chunk for tide_page_prefetch(), and returns their number. Without has_text,
 * it leaves out those that only rebuilding lines needs. */
size_t tide_logs_chunk_extents(const struct tide_logs_chunk_info *chunk, bool has_text,
                               struct tide_extent out[TIDE_LOGS_PAGES]);

/* The pages of a chunk that a decoder has asked for. Set the first two fields, which are borrowed,
 * and zero the rest. Threads: one. */
struct tide_logs_chunk_pages {
    const struct tide_block_index_reader *reader;
    const struct tide_logs_chunk_info *chunk;
    struct tide_chunk_pages stored;
};

/* Opens the chunk in a decoder, which borrows `pages`. Close them afterwards, also on failure. */
TIDE_CHECK_RESULT enum tide_err tide_logs_chunk_open(struct tide_logs_chunk_pages *pages,
                                                     struct tide_logs_decoder *decoder,
                                                     const struct tide_logs_hints *hints);
void tide_logs_chunk_close(struct tide_logs_chunk_pages *pages);
/* Replaces `out` by a whole chunk. */
TIDE_CHECK_RESULT enum tide_err tide_logs_chunk_read(const struct tide_block_index_reader *reader,
                                                     const struct tide_logs_chunk_info *chunk,
                                                     struct tide_buf *out);

/* ---- Streams ---- */

/* Gets the labels of a stream, which are valid until the next call, and its key. Both results may
 * be NULL. */
TIDE_CHECK_RESULT enum tide_err tide_logs_stream_read(struct tide_block_labels *reader,
                                                      uint32_t stream, struct tide_labels *labels,
                                                      uint32_t *key);

/* ---- Checking ---- */

/* Reads and decodes the whole block, and checks that its parts agree. It does not search for
 * duplicates. Errors with diag: TIDE_ERR_CORRUPT, TIDE_ERR_NEWER, those of the blob. */
TIDE_CHECK_RESULT enum tide_err tide_logs_block_verify(struct tide_blockfile *block,
                                                       struct tide_diag *diag);

#endif
