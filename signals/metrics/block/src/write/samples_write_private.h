/* Writes the samples of a block, in memory that does not depend on the number of series. One
 * thread. After an error, the writers can only be freed. */
#ifndef TIDE_BLOCK_WRITE_SAMPLES_WRITE_PRIVATE_H
#define TIDE_BLOCK_WRITE_SAMPLES_WRITE_PRIVATE_H

#include "query/read_private.h"

/* ---- Samples (samples.c) ---- */

struct tide__samples_writer;

/* Borrows writer and info. It reads slice_ms from info, and counts there all that is about samples.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__samples_writer_new(struct tide_page_writer *writer,
                                                         struct tide_block_info *info,
                                                         struct tide__samples_writer **out);
void tide__samples_writer_free(struct tide__samples_writer *w); /* NULL is allowed. */
/* Appends at least one sample to the series of the last call, or to the next one. The first is 0.
 * Values that equal a whole chunk of a source are copied in its encoding. The sources are used up.
 * Errors: TIDE_ERR_INVALID, timestamps do not increase; those of tide_page_writer_add(). */
TIDE_CHECK_RESULT enum tide_err tide__samples_add(struct tide__samples_writer *w, uint32_t series,
                                                  const struct tide_series_samples *samples,
                                                  struct tide__source_chunks *sources,
                                                  size_t source_count, struct tide_diag *diag);
/* Says that the next series is of another metric, and so is rarely read with those before it.
 * Errors: those of tide_page_writer_add(). */
TIDE_CHECK_RESULT enum tide_err tide__samples_metric_ends(struct tide__samples_writer *w,
                                                          struct tide_diag *diag);
/* Divides the limit of known columns between this writer and so many others. */
void tide__samples_share_memory(struct tide__samples_writer *w, size_t others);
/* Returns the size of the chunks that are in no page yet. */
size_t tide__samples_buffered_bytes(const struct tide__samples_writer *w);
/* Writes what is left. Sets the roots `samples`, `columns` and `summaries`, which live as long as
 * w. */
TIDE_CHECK_RESULT enum tide_err tide__samples_finish(struct tide__samples_writer *w,
                                                     struct tide__roots *roots,
                                                     struct tide_diag *diag);

/* ---- Timestamp columns (timestamp_columns.c) ---- */

/* Set writer and info, and zero the rest. */
struct tide__columns_writer {
    struct tide_page_writer *writer;
    struct tide_block_info *info;
    struct tide__known_column *known; /* A hash table of the columns that were stored. */
    size_t known_count, known_slots;
    size_t others;                   /* Writers with which it shares the limit of that table. */
    struct tide__open_columns *open; /* The pages that are being filled, in the order of numbers. */
    size_t open_count, open_capacity;
    uint16_t *open_of_slice; /* 1 + an index of `open`, or 0, by a hash of the slice. */
    size_t open_bytes;
    uint32_t written; /* Number of pages in the file. */
    struct tide__table_writer table;
};

/* Gets the reference to a column, and stores the column unless it is known. Errors: TIDE_ERR_LIMIT,
 * the block has too many; those of tide_page_writer_add(). */
TIDE_CHECK_RESULT enum tide_err tide__columns_intern(struct tide__columns_writer *w, int64_t slice,
                                                     const int64_t *times_ms, size_t count,
                                                     uint32_t *ref, struct tide_diag *diag);
/* Writes what is left. *root lives as long as w. */
TIDE_CHECK_RESULT enum tide_err tide__columns_finish(struct tide__columns_writer *w,
                                                     struct tide_slice *root,
                                                     struct tide_diag *diag);
void tide__columns_writer_deinit(struct tide__columns_writer *w);

/* ---- The encoding of a page of samples (sample_page.c) ---- */

/* A chunk that waits for its page. */
struct tide__new_chunk {
    int64_t slice;
    int64_t min_ms, max_ms;
    uint64_t step_ms; /* A regular column has this step; otherwise it is 0. */
    size_t at;        /* Offset of the bytes in the content of the group. */
    uint32_t len;
    uint32_t series; /* Index in the group. */
    uint32_t ref;    /* A stored column has this reference; otherwise it is 0. */
    uint16_t count;
    uint8_t kind;
};

/* Scratch space. Zero it at first. */
struct tide__page_build {
    struct tide_buf lists[8], raw;
    struct tide__page_column *slots;
    size_t slot_capacity;
};

/* Encodes a page into build->raw. The chunks are sorted by series and time; entry has their group.
 * Adds the size of the columns to *times_bytes. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__page_encode(struct tide__page_build *build,
                                                  const struct tide__table_entry *entry,
                                                  const struct tide__new_chunk *chunks,
                                                  size_t count, const uint8_t *content,
                                                  uint64_t *times_bytes);
void tide__page_build_deinit(struct tide__page_build *build);
/* Appends the bytes of a chunk with the samples first to first + *count - 1, which are of one kind,
 * and sets *kind. Reduces *count, to 1 at least, if histograms need several chunks. `encoded` is
 * empty, or has the encoding of these floats. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__chunk_encode(const struct tide_series_samples *samples,
                                                   size_t first, uint16_t *count,
                                                   struct tide_slice encoded, struct tide_buf *out,
                                                   uint8_t *kind);

#endif
