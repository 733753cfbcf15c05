/* Temporary streams of records for an external sort. They are kept in memory up to a limit, and
 * then in one unlinked file, compressed. The disk space of what has been read is freed, so the file
 * shrinks while the result of the sort grows. One thread. */
#ifndef TIDE_BLOCKFILE_SPILL_FILE_H
#define TIDE_BLOCKFILE_SPILL_FILE_H

#include "tide/base/slice.h"

struct tide_spill;

/* The file, if one is needed, is created beside `path`. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_spill_new(const char *path, size_t memory_bytes_max,
                                               struct tide_spill **out);
void tide_spill_free(struct tide_spill *spill); /* NULL is allowed. */

/* Written once, and then read once. A zeroed one is empty. Functions that take one have the errors
 * of files, and TIDE_ERR_NO_MEMORY. */
struct tide_spill_stream {
    struct tide_buf buf;     /* The writer appends records here. */
    struct tide_reader rest; /* The reader takes them from here. */
    struct tide_spill_frame *frames;
    size_t frame_count, frame_capacity, next_frame;
    /* The range of the file that the last frames were read from, as far as it still takes space. */
    uint64_t read_from, read_end;
};
void tide_spill_stream_deinit(struct tide_spill_stream *stream);

/* A stream holds about this much in memory. */
#define TIDE_SPILL_FRAME_BYTES ((size_t)16 << 10)

/* Stores the records in stream->buf. */
TIDE_CHECK_RESULT enum tide_err tide_spill_flush(struct tide_spill *spill,
                                                 struct tide_spill_stream *stream,
                                                 struct tide_diag *diag);
/* Ends a record. */
TIDE_CHECK_RESULT static inline enum tide_err
tide_spill_put(struct tide_spill *spill, struct tide_spill_stream *stream, struct tide_diag *diag)
{
    return stream->buf.len < TIDE_SPILL_FRAME_BYTES ? TIDE_OK
                                                    : tide_spill_flush(spill, stream, diag);
}
/* Stores the last records, and frees the buffer. */
TIDE_CHECK_RESULT enum tide_err tide_spill_close(struct tide_spill *spill,
                                                 struct tide_spill_stream *stream,
                                                 struct tide_diag *diag);

/* Loads the next records into stream->rest. There must be some. */
TIDE_CHECK_RESULT enum tide_err
tide_spill_load(struct tide_spill *spill, struct tide_spill_stream *stream, struct tide_diag *diag);
/* Makes stream->rest begin with the next record. Slices of earlier ones become invalid. */
TIDE_CHECK_RESULT static inline enum tide_err
tide_spill_get(struct tide_spill *spill, struct tide_spill_stream *stream, struct tide_diag *diag)
{
    return stream->rest.rest.len > 0 ? TIDE_OK : tide_spill_load(spill, stream, diag);
}

#endif
