/* Property: any bytes are frames up to where they are corrupt. What is read comes back when
 * written. */
#include "raft_wire_private.h"

#include "tide/base/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_frames(struct tide_slice bytes)
{
    struct tide_reader reader = tide_reader(bytes);
    struct tide_reader hedge;
    struct tide_buf again = {0};
    struct tide_slice frame, other;
    enum tide_err err;

    while ((err = tide__raft_wire_frame_next(&reader, &frame)) == TIDE_OK)
        tide_buf_bytes(&again, frame);
    TIDE_ASSERT(err == TIDE_END || err == TIDE_ERR_CORRUPT);
    reader = tide_reader(bytes);
    hedge = tide_reader(tide_buf_view(&again));
    while (tide__raft_wire_frame_next(&hedge, &other) == TIDE_OK) {
        TIDE_ASSERT(tide__raft_wire_frame_next(&reader, &frame) == TIDE_OK);
        TIDE_ASSERT(tide_slice_eq(frame, other));
    }
    TIDE_ASSERT(hedge.rest.len == 0);
    tide_buf_deinit(&again);
}

/* What is packed comes back, and what was not packed by us is corrupt or something. */
static void check_packed(struct tide_slice bytes)
{
    struct tide_buf message = {0};
    enum tide_err err;

    tide_buf_slice(&message, bytes);
    if (bytes.len > 0 && bytes.ptr[0] != 0) {
        tide__raft_wire_compress(&message);
        TIDE_ASSERT(tide__raft_wire_decompress(&message) == TIDE_OK);
        TIDE_ASSERT(tide_slice_eq(tide_buf_view(&message), bytes));
    } else {
        err = tide__raft_wire_decompress(&message);
        TIDE_ASSERT(err == TIDE_OK || err == TIDE_ERR_CORRUPT);
    }
    tide_buf_deinit(&message);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    check_frames((struct tide_slice){data, size});
    check_packed((struct tide_slice){data, size});
    return 0;
}
