#include "raft_wire_private.h"

#include "lz4_compression_private.h"

/* First byte of a compressed message. Other messages begin with the length of a frame, which is
 * never 0. */
#define COMPRESSED 0
#define CLOCK_MAGIC "TRC"

enum tide_err tide__raft_wire_frame_next(struct tide_reader *message, struct tide_slice *frame)
{
    if (message->rest.len == 0)
        return TIDE_END;
    *frame = tide_get_bytes(message);
    return tide_get_ok(message);
}

void tide__raft_wire_clock_add(struct tide_buf *message, int64_t clock_ms)
{
    tide_buf_uvarint(message, sizeof(CLOCK_MAGIC) - 1 + sizeof(uint64_t));
    tide_buf_slice(message, TIDE_SLICE(CLOCK_MAGIC));
    tide_buf_u64(message, (uint64_t)clock_ms);
}

bool tide__raft_wire_clock_read(struct tide_slice frame, int64_t *clock_ms)
{
    struct tide_reader r = tide_reader(frame);
    const struct tide_slice magic = tide_get_slice(&r, sizeof(CLOCK_MAGIC) - 1);
    const uint64_t bits = tide_get_u64(&r);

    if (!tide_slice_eq(magic, TIDE_SLICE(CLOCK_MAGIC)) || tide_get_end(&r) != TIDE_OK)
        return false;
    *clock_ms = (int64_t)bits;
    return true;
}

void tide__raft_wire_compress(struct tide_buf *message)
{
    tide__compress(message, COMPRESSED);
}

enum tide_err tide__raft_wire_decompress(struct tide_buf *message)
{
    return tide__decompress(message, COMPRESSED);
}
