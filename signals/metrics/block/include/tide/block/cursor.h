/* Reads the series of a block one after the other, in the order of tide_series_cmp(), with memory
 * that does not depend on their number. Pages go through the cache that the block was opened with,
 * so give background jobs their own cache. One thread for each cursor. */
#ifndef TIDE_BLOCK_CURSOR_H
#define TIDE_BLOCK_CURSOR_H

#include "tide/block/block.h"

struct tide_block_cursor;

struct tide_block_series {
    uint32_t key; /* The top 32 bits of its identity. */
    /* Times of its first and last sample. In a downsampled block, they do not include the offsets
     * of the aggregates. */
    int64_t min_ms, max_ms;
};

/* Creates a cursor before the first series. Of the selection, which is borrowed, it obeys the
 * matchers, the keys, and the time range without `present`. It holds a reference to the block.
 * limits may be NULL. Errors: those of tide_block_select(). */
TIDE_CHECK_RESULT enum tide_err tide_block_cursor_new(struct tide_block *block,
                                                      const struct tide_select *select,
                                                      struct tide_query_limits *limits,
                                                      struct tide_block_cursor **out);
void tide_block_cursor_free(struct tide_block_cursor *cursor); /* NULL is allowed. */
/* Moves to the next series. The labels are valid until the next call. Returns TIDE_END after the
 * last one. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY, those of the file. */
TIDE_CHECK_RESULT enum tide_err tide_block_cursor_next(struct tide_block_cursor *cursor,
                                                       struct tide_labels *labels,
                                                       struct tide_block_series *series,
                                                       struct tide_diag *diag);
/* Reads the samples of the current series from min_ms to max_ms, both inclusive. They are valid
 * until the next read. Errors: those above, and those of the limits; TIDE_ERR_TOO_LARGE, without a
 * message, if they are in more than a few chunks and may take more memory than bytes_max, which is
 * above 0. A shorter time range can be read then. */
TIDE_CHECK_RESULT enum tide_err
tide_block_cursor_read(struct tide_block_cursor *cursor, int64_t min_ms, int64_t max_ms,
                       uint64_t bytes_max, struct tide_series_samples *out, struct tide_diag *diag);
/* Writes the same as tide_block_builder_add(), but faster where the samples include whole chunks
 * that one of the cursors has read last: these are copied without being encoded again. */
TIDE_CHECK_RESULT enum tide_err tide_block_builder_add_merged(
    struct tide_block_builder *builder, const struct tide_series_samples *samples,
    struct tide_block_cursor *const *cursors, size_t count, struct tide_diag *diag);

#endif
