/* Writes the index of a block in bounded memory. One thread. */
#ifndef TIDE_BLOCKFILE_INDEX_WRITER_H
#define TIDE_BLOCKFILE_INDEX_WRITER_H

#include "tide/blockfile/file.h"

struct tide_block_index_writer;

struct tide_block_index_options {
    const struct tide_block_format *format; /* Gives the order of the series. */
    bool has_fingerprints;
    uint64_t seed;           /* The fingerprints are computed with this seed. */
    size_t memory_bytes_max; /* Approximate; 0 means 32 MiB. */
};

/* What exceeds the memory goes to an unlinked file beside `path`. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide_block_index_writer_new(const struct tide_block_index_options *options, const char *path,
                            struct tide_block_index_writer **out);
void tide_block_index_writer_free(struct tide_block_index_writer *writer); /* NULL is allowed. */
/* Sets the seed of the fingerprints, unless series have been added. */
void tide_block_index_writer_seed(struct tide_block_index_writer *writer, uint64_t seed);
/* Adds the next series. Errors: TIDE_ERR_EXISTS, TIDE_ERR_INVALID, it does not come after the one
 * before, and nothing has changed; TIDE_ERR_LIMIT; those of tide_spill_flush(). */
TIDE_CHECK_RESULT enum tide_err
tide_block_index_writer_series(struct tide_block_index_writer *writer, uint32_t key,
                               struct tide_labels labels, struct tide_diag *diag);
/* Extends the time range of that series. Each series must get one. */
void tide_block_index_writer_times(struct tide_block_index_writer *writer,
                                   const struct tide_block_time_range *times);
/* Writes the pages of the index and its header, and sets *bytes to their size. Errors: those above,
 * and those of tide_page_writer_add(). */
TIDE_CHECK_RESULT enum tide_err
tide_block_index_writer_finish(struct tide_block_index_writer *writer,
                               struct tide_page_writer *file, struct tide_buf *header,
                               uint64_t *bytes, struct tide_diag *diag);

/* ---- Copying an index ---- */

/* An existing block that probably has the same series as one or more new ones. If a writer gets
 * exactly its series, it copies its index with new times. Otherwise it builds the index as usual.
 */
struct tide_block_index_base;

/* Borrows block and limits, which may be NULL. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_block_index_base_new(struct tide_blockfile *block,
                                                          struct tide_query_limits *limits,
                                                          struct tide_block_index_base **out);
void tide_block_index_base_free(struct tide_block_index_base *base); /* NULL is allowed. */
/* Announces a series. It must be called once before any writer of this base gets that series.
 * Errors: those of tide_block_index_reader, which these writers can then return, too. */
TIDE_CHECK_RESULT enum tide_err tide_block_index_base_next(struct tide_block_index_base *base,
                                                           uint32_t key, struct tide_labels labels,
                                                           struct tide_diag *diag);
/* Gives a base to a writer that has no series yet. It is borrowed until the writer is finished. */
void tide_block_index_writer_follow(struct tide_block_index_writer *writer,
                                    struct tide_block_index_base *base);

#endif
