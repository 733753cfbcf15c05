/* Writes a block of logs in bounded memory. It collects batches, sorts them by stream, and writes
 * them as chunks of neighbouring streams. So batches should come roughly in order of time. They
 * must not have duplicates of each other's entries.
 *
 * Errors with diag: TIDE_ERR_LIMIT, too many streams or chunks; those of files. TIDE_ERR_NO_MEMORY.
 * After an error, only aborting is allowed. Threads: one. */
#ifndef TIDE_LOGBLOCK_WRITER_H
#define TIDE_LOGBLOCK_WRITER_H

#include "tide/logblock/block.h"

struct tide_logs_writer;

struct tide_logs_writer_options {
    struct tide_slice tenant; /* Borrowed until the writer is freed, and by its entry. */
    uint32_t shard, level;
    /* Batches of a stream may become one run, which has the sequence of the last. They must then
     * come in the order of their sequences, and no other block may have a sequence between them. */
    bool joins_batches;
    /* Approximate, and without the buffers for one chunk. Beyond it, the writer takes about 100
     * bytes for each chunk and 4 for each stream. Less memory gives smaller chunks. */
    size_t memory_bytes_max;
};

/* Nothing exists under path until the block is finished. Errors: also TIDE_ERR_INVALID, the name of
 * the tenant is too long. */
TIDE_CHECK_RESULT enum tide_err tide_logs_writer_new(const struct tide_logs_writer_options *options,
                                                     const char *path,
                                                     struct tide_logs_writer **out,
                                                     struct tide_diag *diag);
/* Frees the writer and leaves no file. NULL is allowed. */
void tide_logs_writer_abort(struct tide_logs_writer *writer);

/* Copies a batch with all its columns, which fits into a chunk. key: the upper 32 bits of the
 * stream's identity. */
TIDE_CHECK_RESULT enum tide_err tide_logs_writer_add(struct tide_logs_writer *writer, uint32_t key,
                                                     const struct tide_logs_batch *batch,
                                                     struct tide_diag *diag);
/* Adds a chunk of another block as it is, and indexes it again. Errors: also those of
 * reading that block. */
TIDE_CHECK_RESULT enum tide_err tide_logs_writer_copy(struct tide_logs_writer *writer,
                                                      const struct tide_block_index_reader *from,
                                                      const struct tide_logs_chunk_info *chunk);
/* Returns about the most bytes that the file would have if it were finished now. */
uint64_t tide_logs_writer_bytes(const struct tide_logs_writer *writer);

/* Writes the rest of the file, gives it its name, and describes it in *out, without a name or an
 * index. It is not synced. Returns TIDE_END, and leaves no file, if there were no entries. Frees
 * the writer in any case. */
TIDE_CHECK_RESULT enum tide_err tide_logs_writer_finish(struct tide_logs_writer *writer,
                                                        struct tide_block_entry *out,
                                                        struct tide_diag *diag);

#endif
