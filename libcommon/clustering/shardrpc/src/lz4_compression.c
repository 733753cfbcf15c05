#include "lz4_compression_private.h"

#include "tide/base/knobs.h"

#include <lz4.h>

/* The longest message that RPC accepts. */
#define DECOMPRESSED_BYTES_MAX ((size_t)80 << 20)
/* LZ4 makes at most 255 bytes of one. */
#define RATIO_MAX 255
/* Repeated bytes stand close together in messages. Searching harder costs more time than it saves
 * bytes. */
#define ACCELERATION 2
/* For messages from this length on, a part from the middle is compressed first
 * (tide__is_compressible()). */
#define LONG_BYTES ((size_t)64 << 10)
#define PROBE_BYTES 8192

bool tide__is_compressible(struct tide_slice message)
{
    char packed[PROBE_BYTES / 2];

    return message.len < LONG_BYTES ||
           LZ4_compress_fast((const char *)message.ptr + message.len / 2, packed, PROBE_BYTES,
                             sizeof(packed), ACCELERATION) > 0;
}

void tide__compress(struct tide_buf *message, uint8_t mark)
{
    const size_t raw = message->len;
    struct tide_buf packed = {0};
    size_t worth;
    int bytes;

    if (raw < tide_knobs.message_compress_bytes_min || raw > DECOMPRESSED_BYTES_MAX ||
        tide_buf_ok(message) != TIDE_OK)
        return;
    tide_buf_byte(&packed, mark);
    tide_buf_uvarint(&packed, raw);
    worth = raw / 8 * 7;
    if (tide_buf_reserve(&packed, worth) == NULL) {
        tide_buf_deinit(&packed);
        return;
    }
    /* Returns 0 if the result would be larger. */
    bytes = LZ4_compress_fast((const char *)message->ptr, (char *)packed.ptr + packed.len, (int)raw,
                              (int)worth, ACCELERATION);
    if (bytes <= 0) {
        tide_buf_deinit(&packed);
        return;
    }
    packed.len += (size_t)bytes;
    tide_buf_deinit(message);
    *message = packed;
}

enum tide_err tide__decompress(struct tide_buf *message, uint8_t mark)
{
    struct tide_reader r = tide_reader(tide_buf_view(message));
    struct tide_buf raw = {0};
    uint64_t len;
    uint8_t *room;

    if (message->len == 0 || tide_get_byte(&r) != mark)
        return TIDE_OK;
    len = tide_get_uvarint(&r);
    if (len == 0 || len > DECOMPRESSED_BYTES_MAX || len / RATIO_MAX > r.rest.len ||
        r.rest.len > DECOMPRESSED_BYTES_MAX)
        return TIDE_ERR_CORRUPT;
    room = tide_buf_reserve(&raw, (size_t)len);
    if (room == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (LZ4_decompress_safe((const char *)r.rest.ptr, (char *)room, (int)r.rest.len, (int)len) !=
        (int)len) {
        tide_buf_deinit(&raw);
        return TIDE_ERR_CORRUPT;
    }
    raw.len = (size_t)len;
    tide_buf_deinit(message);
    *message = raw;
    return TIDE_OK;
}
