/* Temporary streams of records for an external sort. They are kept in memory up to a limit, and
 * then in one unlinked file, compressed. One thread. */
#ifndef TIDE_BLOCK_INDEX_SPILL_FILE_PRIVATE_H
#define TIDE_BLOCK_INDEX_SPILL_FILE_PRIVATE_H

#include "tide/base/slice.h"

struct tide__spill;

/* The file, if one is needed, is created beside `path`. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__spill_new(const char *path, size_t memory_bytes_max,
                                                struct tide__spill **out);
void tide__spill_free(struct tide__spill *spill); /* NULL is allowed. */

/* Written once, and then read once. A zeroed one is empty. Functions that take one have the errors
 * of files, and TIDE_ERR_NO_MEMORY. */
struct tide__spill_stream {
    struct tide_buf buf;     /* The writer appends records here. */
    struct tide_reader rest; /* The reader takes them from here. */
    struct tide__spill_frame *frames;
    size_t frame_count, frame_capacity, next_frame;
};
void tide__spill_stream_deinit(struct tide__spill_stream *stream);

/* A stream holds about this much in memory. */
#define TIDE__SPILL_FRAME_BYTES ((size_t)16 << 10)

/* Stores the records in stream->buf. */
TIDE_CHECK_RESULT enum tide_err tide__spill_flush(struct tide__spill *spill,
                                                  struct tide__spill_stream *stream,
                                                  struct tide_diag *diag);
/* Ends a record. */
TIDE_CHECK_RESULT static inline enum tide_err tide__spill_put(struct tide__spill *spill,
                                                              struct tide__spill_stream *stream,
                                                              struct tide_diag *diag)
{
    return stream->buf.len < TIDE__SPILL_FRAME_BYTES ? TIDE_OK
                                                     : tide__spill_flush(spill, stream, diag);
}
/* Stores the last records, and frees the buffer. */
TIDE_CHECK_RESULT enum tide_err tide__spill_close(struct tide__spill *spill,
                                                  struct tide__spill_stream *stream,
                                                  struct tide_diag *diag);

/* Loads the next records into stream->rest. There must be some. */
TIDE_CHECK_RESULT enum tide_err tide__spill_load(struct tide__spill *spill,
                                                 struct tide__spill_stream *stream,
                                                 struct tide_diag *diag);
/* Makes stream->rest begin with the next record. Slices of earlier ones become invalid. */
TIDE_CHECK_RESULT static inline enum tide_err tide__spill_get(struct tide__spill *spill,
                                                              struct tide__spill_stream *stream,
                                                              struct tide_diag *diag)
{
    return stream->rest.rest.len > 0 ? TIDE_OK : tide__spill_load(spill, stream, diag);
}

#endif
