/* A chunk of columns, of logs or of traces, in adjacent pages, so that a query reads only those
 * with its columns. The pages are not compressed again, so the sizes of their frames say where each
 * begins in the chunk. Threads: one at a time for each structure. */
#ifndef TIDE_BLOCKFILE_CHUNK_PAGES_H
#define TIDE_BLOCKFILE_CHUNK_PAGES_H

#include "tide/blockfile/index.h"
#include "tide/blockfile/page.h"
#include "tide/codec/column_frames.h"

#define TIDE_CHUNK_PAGES_MAX 32u

/* Appends `count` pages that end at the given offsets in a chunk, and gets the size of each frame.
 * A page that ends no later than an earlier one is not stored, and has the size 0. The first page
 * is not empty; *offset is its place in the file. Errors: those of tide_page_writer_add(). */
TIDE_CHECK_RESULT enum tide_err tide_chunk_pages_write(struct tide_page_writer *file,
                                                       const uint8_t *chunk, const size_t *ends,
                                                       size_t count, uint64_t *offset,
                                                       uint32_t *frame_bytes,
                                                       struct tide_diag *diag);

/* The caller sets all but `loaded`, which is zeroed. The place and the sizes may be unchecked. */
struct tide_chunk_pages {
    struct tide_block_index_reader reader;
    uint64_t offset;
    const uint32_t *frame_bytes; /* Borrowed. */
    size_t count;                /* From 1 to TIDE_CHUNK_PAGES_MAX. */
    struct tide_cached_page *loaded[TIDE_CHUNK_PAGES_MAX];
};

/* Loads the first page, and gets a pager for the others. Both borrow `pages`. Close these
 * afterwards, also on failure. Errors, also of the pager: those of tide_page_load(). */
TIDE_CHECK_RESULT enum tide_err tide_chunk_pages_open(struct tide_chunk_pages *pages,
                                                      struct tide_slice *first,
                                                      struct tide_pager *pager);
void tide_chunk_pages_close(struct tide_chunk_pages *pages); /* A zeroed one is allowed. */

/* For tide_page_prefetch(): gets the extents of the stored pages whose bit is set in `wanted`, and
 * returns their number. */
size_t tide_chunk_pages_extents(const struct tide_chunk_pages *pages, uint32_t wanted,
                                struct tide_extent *out);
extern const struct tide_page_type tide_chunk_page_type;

#endif
