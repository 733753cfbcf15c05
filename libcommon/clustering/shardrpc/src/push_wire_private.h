/* The messages of "/tide.Push/Stream". Layout: docs/format/push-rpc.md. Pure. */
#ifndef TIDE_SHARDRPC_PUSH_WIRE_PRIVATE_H
#define TIDE_SHARDRPC_PUSH_WIRE_PRIVATE_H

#include "tide/signal/push_sink.h"

/* ---- From the client: pushes ---- */

/* Begins a frame. Its pushes have the ids first_id, first_id + 1, … */
void tide__push_frame_begin(struct tide_buf *frame, uint64_t first_id);
void tide__push_frame_add(struct tide_buf *frame, uint32_t shard, struct tide_slice push);

/* Compresses a complete frame, if that makes it smaller. */
void tide__push_frame_compress(struct tide_buf *frame);
/* Decompresses a frame. One that is not compressed does not change. Errors: TIDE_ERR_CORRUPT,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__push_frame_decompress(struct tide_buf *frame);

struct tide__push_frame_item {
    uint64_t id;
    uint32_t shard;
    struct tide_slice bytes; /* Borrowed from the frame. */
};
struct tide__push_frame {
    struct tide_reader rest;
    uint64_t next_id;
};
/* Begins to read a frame, which must not be compressed. Errors: TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__push_frame_open(struct tide_slice bytes,
                                                      struct tide__push_frame *out);
/* Gets the next push. Returns TIDE_END after the last one. Errors: TIDE_ERR_CORRUPT, also if a push
 * is longer than the limit. */
TIDE_CHECK_RESULT enum tide_err tide__push_frame_next(struct tide__push_frame *frame,
                                                      struct tide__push_frame_item *out);

/* ---- From the server: responses ---- */

/* Appends one response to a message, which may be empty. The caller keeps *last_id, and sets it to
 * 0 before each message. */
void tide__push_response_add(struct tide_buf *message, uint64_t *last_id, uint64_t id,
                             const struct tide_push_result *result);

struct tide__push_responses {
    struct tide_reader rest;
    uint64_t last_id;
};
TIDE_CHECK_RESULT enum tide_err tide__push_responses_open(struct tide_slice bytes,
                                                          struct tide__push_responses *out);
/* Gets the next response. Arrays of *out are in arena, and its text in the message. Returns
 * TIDE_END after the last one. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__push_responses_next(struct tide__push_responses *responses,
                                                          struct tide_arena *arena, uint64_t *id,
                                                          struct tide_push_result *out);

/* ---- What a response means for its push ---- */

/* How long a push waits for another leader while its leader's disk or memory is full. */
#define TIDE__PUSH_DISK_FULL_MS 2000

static inline bool tide__push_is_full(enum tide_err err)
{
    return err == TIDE_ERR_DISK_FULL || err == TIDE_ERR_NO_MEMORY;
}

/* Returns whether a push that has failed with err is sent again. full_ms: for how long its leader's
 * disk or memory has been full; 0: this is the first response that says so. */
bool tide__push_is_retryable(enum tide_err err, int64_t full_ms);
/* Returns how long a shard waits before it is tried again, after this many failures in a row. */
int64_t tide__retry_delay_ms(uint32_t failures);

#endif
