/* Writes the file of a block from traces that are joined and sorted. Errors with diag: those of
 * files. TIDE_ERR_NO_MEMORY. After an error, only freeing is allowed. */
#ifndef TIDE_TRACEBLOCK_WRITER_PRIVATE_H
#define TIDE_TRACEBLOCK_WRITER_PRIVATE_H

#include "block_private.h"

/* A larger trace is cut into pieces. */
#define TIDE__TRACE_BYTES_MAX ((size_t)4 << 20)
/* Each chunk may store its resources and scopes again. Traces are cut into chunks by time only
 * while these copies take at most this many times the size of the spans. */
#define TIDE__SHARED_FACTOR 4u

struct tide__traces_writer;

/* Takes the tenant, which it borrows, the shard and the level from `entry`. Nothing exists under
 * path until the block is finished. Errors: also TIDE_ERR_INVALID, the tenant's name is too long.
 */
TIDE_CHECK_RESULT enum tide_err tide__traces_writer_new(const struct tide_block_entry *entry,
                                                        const char *path,
                                                        struct tide__traces_writer **out,
                                                        struct tide_diag *diag);
/* Frees the writer, and leaves no file unless it was finished. NULL is allowed. */
void tide__traces_writer_free(struct tide__traces_writer *writer);

/* The traces that are left to be written, as tide_traces_builder_finish() gives them. */
struct tide__trace_queue {
    const struct tide_trace *traces;
    size_t count;
    size_t spans_written; /* So many spans of the first trace have been written. */
    bool is_piece;        /* There is one trace, and it has more spans before or after these. */
    bool is_one_chunk;    /* They are not cut. They must fit into a chunk. */
};

/* Returns whether traces should be one chunk, because cutting them would multiply their resources
 * and scopes. `bytes` is their size as one chunk. */
bool tide__traces_prefer_one_chunk(struct tide__trace_queue queue, size_t bytes);

/* Writes the next chunk, and takes its spans from a queue that is not empty. */
TIDE_CHECK_RESULT enum tide_err tide__traces_writer_add(struct tide__traces_writer *writer,
                                                        struct tide__trace_queue *queue,
                                                        struct tide_diag *diag);
/* Returns about the size that the file would have if it were finished now. */
uint64_t tide__traces_writer_bytes(const struct tide__traces_writer *writer);
/* Completes a block that has a chunk, and describes it without a name or an index. */
TIDE_CHECK_RESULT enum tide_err tide__traces_writer_finish(struct tide__traces_writer *writer,
                                                           struct tide_block_entry *out,
                                                           struct tide_diag *diag);

#endif
