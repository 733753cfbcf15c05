/* The pages of exemplars, and their table, whose keys are series. */
#ifndef TIDE_BLOCK_EXEMPLARS_PRIVATE_H
#define TIDE_BLOCK_EXEMPLARS_PRIVATE_H

#include "block_private.h"

#include "tide/block/exemplars.h"

/* Zero it at first. */
struct tide__exemplars_writer {
    struct tide__table_writer table;
    struct tide_buf page, list;
    struct tide__table_entry entry; /* This describes the open page. */
};

/* Adds the exemplars of a series that comes after all before, and has samples from first_ms to
 * last_ms. */
TIDE_CHECK_RESULT enum tide_err tide__exemplars_add(struct tide__exemplars_writer *w,
                                                    struct tide_page_writer *pages, uint32_t series,
                                                    int64_t first_ms, int64_t last_ms,
                                                    const struct tide_exemplar *list, size_t count,
                                                    struct tide_diag *diag);
/* Writes the rest. *root borrows from the writer, and is empty if there are no exemplars. */
TIDE_CHECK_RESULT enum tide_err tide__exemplars_finish(struct tide__exemplars_writer *w,
                                                       struct tide_page_writer *pages,
                                                       struct tide_slice *root,
                                                       struct tide_diag *diag);
void tide__exemplars_writer_deinit(struct tide__exemplars_writer *w);

/* Reads series in rising order. Set table.block and table.root, which may be NULL, and zero the
 * rest. One thread. */
struct tide__exemplars_reader {
    struct tide__table_cursor table;
    struct tide_cached_page *page; /* May be NULL. */
    uint64_t offset;               /* The page begins here. */
    struct tide_slice rest;        /* The series of the page that have not been passed. */
};

/* Implements tide_block_cursor_exemplars(). */
TIDE_CHECK_RESULT enum tide_err tide__exemplars_read(struct tide__exemplars_reader *reader,
                                                     uint32_t series, int64_t min_ms,
                                                     int64_t max_ms, struct tide_arena *arena,
                                                     struct tide_buf *out, struct tide_diag *diag);
void tide__exemplars_reader_deinit(struct tide__exemplars_reader *reader);
/* Decodes all exemplars of a block. Errors: those of tide_block_verify(). */
TIDE_CHECK_RESULT enum tide_err tide__exemplars_verify(struct tide_block *block,
                                                       struct tide_diag *diag);

#endif
