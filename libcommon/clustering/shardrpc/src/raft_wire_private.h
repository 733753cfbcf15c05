/* The messages of "/tide.Raft/Frames". Layout: docs/format/peers-rpc.md. Pure. */
#ifndef TIDE_SHARDRPC_RAFT_WIRE_PRIVATE_H
#define TIDE_SHARDRPC_RAFT_WIRE_PRIVATE_H

#include "tide/base/slice.h"

/* Gets the next frame, which borrows from the message. Returns TIDE_END after the last one. Errors:
 * TIDE_ERR_CORRUPT. Frames are appended with tide_buf_bytes(). */
TIDE_CHECK_RESULT enum tide_err tide__raft_wire_frame_next(struct tide_reader *message,
                                                           struct tide_slice *frame);
/* Appends the sender's wall clock as a frame that no Raft frame can look like. */
void tide__raft_wire_clock_add(struct tide_buf *message, int64_t clock_ms);
/* Returns whether the frame has a clock, and gets it. */
bool tide__raft_wire_clock_read(struct tide_slice frame, int64_t *clock_ms);
/* Compresses a complete message, if that makes it smaller. */
void tide__raft_wire_compress(struct tide_buf *message);
/* Decompresses a message. One that is not compressed does not change. Errors: TIDE_ERR_CORRUPT,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__raft_wire_decompress(struct tide_buf *message);

#endif
