/* The layout of a block of traces, shared by its writer and its readers:
 * docs/format/trace-block.md. */
#ifndef TIDE_TRACEBLOCK_BLOCK_PRIVATE_H
#define TIDE_TRACEBLOCK_BLOCK_PRIVATE_H

#include "tide/blockfile/dictionary.h"
#include "tide/traceblock/block.h"

struct tide__traces_block {
    struct tide_blockfile file;
    char tenant[TIDE_BLOCK_TENANT_BYTES_MAX];
    uint32_t chunk_count;
    struct tide_btree chunks;
    struct tide_extent *operation_pages;
    size_t operation_page_count;
};

static inline const struct tide__traces_block *tide__traces_block(const struct tide_blockfile *file)
{
    return (const struct tide__traces_block *)file;
}

/* Does what tide_traces_block_verify() does after it has checked the checksums. */
TIDE_CHECK_RESULT enum tide_err tide__traces_content_verify(struct tide_blockfile *block,
                                                            struct tide_diag *diag);

/* ---- The table of chunks (format.c) ---- */

/* Writes the table, and appends its root. Errors: those of tide_page_writer_add(). */
TIDE_CHECK_RESULT enum tide_err
tide__traces_chunks_write(struct tide_page_writer *file,
                          const struct tide_traces_chunk_info *chunks, size_t count,
                          struct tide_buf *root, struct tide_diag *diag);
/* Updates what *chunk says about durations, errors and first spans for another of its traces. */
void tide__traces_chunk_describe(struct tide_traces_chunk_info *chunk,
                                 const struct tide_trace *trace);

/* ---- Bloom filters and ranges (filter.c) ---- */

/* Adds the items of the chunk that the decoder has open. For a typed chunk, it also appends its
 * ranges with their length. Errors: those of the decoder. */
TIDE_CHECK_RESULT enum tide_err tide__traces_items_add(struct tide_traces_decoder *decoder,
                                                       const struct tide_traces_chunk_info *chunk,
                                                       struct tide_bloom_items *items,
                                                       struct tide_buf *ranges,
                                                       struct tide_diag *diag);
/* Gets the ranges of a typed chunk, borrowed from *page, which the caller releases also after an
 * error. Errors: those of tide_page_load(). */
TIDE_CHECK_RESULT enum tide_err
tide__traces_ranges_load(const struct tide_block_index_reader *reader,
                         const struct tide_traces_chunk_info *chunk, struct tide_cached_page **page,
                         struct tide_slice *out);

/* ---- The list of operations (operations.c) ---- */

/* The operations of the next page. */
struct tide__operations {
    struct tide_dictionary services, operations;
};

void tide__operations_init(struct tide__operations *operations);
/* Frees the memory. The list is empty then, and may be used again. */
void tide__operations_deinit(struct tide__operations *operations);
/* A tide_span_operation_sink whose context is the list. Errors: TIDE_ERR_NO_MEMORY. */
enum tide_err tide__operations_add(void *operations, const struct tide_span_operation *operation);
/* Returns whether it is time to write the page. */
bool tide__operations_are_many(const struct tide__operations *operations);
/* Writes a page unless the list is empty, appends its extent for the header, and empties the list.
 * Errors: those of tide_page_writer_add(). */
TIDE_CHECK_RESULT enum tide_err tide__operations_write(struct tide__operations *operations,
                                                       struct tide_page_writer *file,
                                                       struct tide_buf *extents,
                                                       struct tide_diag *diag);
/* The bytes of an extent in the header. */
#define TIDE__EXTENT_BYTES 12u

#endif
