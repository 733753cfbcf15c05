/* Encodes and decodes frames and the footer. */
#include "file_private.h"

#include "tide/base/binary.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"

#include <lz4.h>
#include <lz4hc.h>

#define LZ4HC_LEVEL 9
/* Zeros that give the footer the same length in all versions. */
#define FOOTER_UNUSED_BYTES 28u

enum codec { RAW = 0, LZ4 = 1 };

/* Compression must save 5 % to be worth the time for decompression, or 2 % in blocks that are kept
 * for years. */
static bool saves_enough(size_t raw, size_t compressed, bool high_compression)
{
    return compressed < raw - raw / (high_compression ? 50 : 20);
}

/* The state is used again, because clearing it takes longer than compressing a small page. */
static int compress_high(void *state, struct tide_slice raw, uint8_t *out, int room)
{
    LZ4_resetStreamHC_fast(state, LZ4HC_LEVEL);
    return LZ4_compress_HC_continue(state, (const char *)raw.ptr, (char *)out, (int)raw.len, room);
}

/* Completes the frame whose stored bytes are in the spare room of out. */
static void frame_end(struct tide_buf *out, size_t stored, size_t raw, enum codec codec)
{
    uint8_t *head = out->ptr + out->len;
    const size_t bytes = TIDE_PAGE_FRAME_HEAD_BYTES + stored;

    tide_store_le32(head + 4, (uint32_t)stored);
    tide_store_le32(head + 8, (uint32_t)raw);
    tide_store_le32(head + 12, codec);
    tide_store_le32(head, tide_crc32c(0, (struct tide_slice){head + 4, bytes - 4}));
    out->len += bytes;
}

enum tide_err tide__page_frame_write(struct tide_slice raw, void **high_state, struct tide_buf *out)
{
    int bound, stored = 0;
    uint8_t *room;
    enum codec codec = LZ4;

    if (raw.len > TIDE_PAGE_FRAME_RAW_MAX)
        return TIDE_ERR_TOO_LARGE;
    if (high_state != NULL && *high_state == NULL) {
        *high_state = tide_mem_alloc(sizeof(LZ4_streamHC_t));
        if (*high_state == NULL)
            return TIDE_ERR_NO_MEMORY;
        (void)LZ4_initStreamHC(*high_state, sizeof(LZ4_streamHC_t));
    }
    bound = LZ4_compressBound((int)raw.len);
    room = tide_buf_reserve(out, TIDE_PAGE_FRAME_HEAD_BYTES + (size_t)bound);
    if (room == NULL)
        return TIDE_ERR_NO_MEMORY;
    room += TIDE_PAGE_FRAME_HEAD_BYTES;
    if (raw.len > 0)
        stored = high_state != NULL ? compress_high(*high_state, raw, room, bound)
                                    : LZ4_compress_default((const char *)raw.ptr, (char *)room,
                                                           (int)raw.len, bound);
    if (stored <= 0 || !saves_enough(raw.len, (size_t)stored, high_state != NULL)) {
        codec = RAW;
        stored = (int)raw.len;
        tide_copy(room, raw.ptr, raw.len);
    }
    frame_end(out, (size_t)stored, raw.len, codec);
    return TIDE_OK;
}

enum tide_err tide__page_frame_store(struct tide_slice raw, struct tide_buf *out)
{
    uint8_t *room;

    if (raw.len > TIDE_PAGE_UNCOMPRESSED_BYTES_MAX)
        return TIDE_ERR_TOO_LARGE;
    room = tide_buf_reserve(out, TIDE_PAGE_FRAME_HEAD_BYTES + raw.len);
    if (room == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_copy(room + TIDE_PAGE_FRAME_HEAD_BYTES, raw.ptr, raw.len);
    frame_end(out, raw.len, raw.len, RAW);
    return TIDE_OK;
}

uint64_t tide__page_frame_bytes(const uint8_t *head)
{
    return (uint64_t)TIDE_PAGE_FRAME_HEAD_BYTES + tide_load_le32(head + 4);
}

bool tide__page_frame_is_intact(struct tide_slice in)
{
    return in.len >= TIDE_PAGE_FRAME_HEAD_BYTES && in.len <= TIDE_PAGE_FRAME_BYTES_MAX &&
           tide__page_frame_bytes(in.ptr) == in.len &&
           tide_load_le32(in.ptr) == tide_crc32c(0, (struct tide_slice){in.ptr + 4, in.len - 4});
}

enum tide_err tide__page_frame_read(struct tide_slice in, struct tide_buf *out)
{
    uint32_t stored, raw, codec;
    uint8_t *room;

    if (!tide__page_frame_is_intact(in))
        return TIDE_ERR_CORRUPT;
    stored = tide_load_le32(in.ptr + 4);
    raw = tide_load_le32(in.ptr + 8);
    codec = tide_load_le32(in.ptr + 12);
    if (raw > (codec == RAW ? stored : TIDE_PAGE_FRAME_RAW_MAX))
        return TIDE_ERR_CORRUPT;
    tide_buf_reset(out);
    room = tide_buf_reserve(out, (size_t)raw + TIDE_PAGE_PADDING);
    if (room == NULL)
        return TIDE_ERR_NO_MEMORY;
    in.ptr += TIDE_PAGE_FRAME_HEAD_BYTES;
    if (codec == RAW) {
        if (stored != raw)
            return TIDE_ERR_CORRUPT;
        memcpy(room, in.ptr, raw);
    } else if (codec != LZ4 || LZ4_decompress_safe((const char *)in.ptr, (char *)room, (int)stored,
                                                   (int)raw) != (int)raw) {
        return TIDE_ERR_CORRUPT;
    }
    memset(room + raw, 0, TIDE_PAGE_PADDING);
    out->len = raw;
    return TIDE_OK;
}

/* ---- Footer ---- */

void tide__footer_write(const struct tide_block_format *format,
                        const struct tide_block_footer *footer, struct tide_buf *out)
{
    static const uint8_t unused[FOOTER_UNUSED_BYTES];
    const size_t start = out->len;

    tide_buf_u64(out, footer->header.offset);
    tide_buf_u32(out, footer->header.bytes);
    tide_buf_u64(out, footer->content_hash);
    tide_buf_add(out, unused, sizeof(unused));
    tide_buf_u32(out, format->version);
    if (!out->failed)
        tide_buf_u32(out, tide_crc32c(0, (struct tide_slice){out->ptr + start, out->len - start}));
    tide_buf_add(out, format->magic, TIDE_BLOCK_MAGIC_BYTES);
}

enum tide_err tide__footer_read(const struct tide_block_format *format, struct tide_slice in,
                                uint64_t size, struct tide_block_footer *out,
                                struct tide_diag *diag)
{
    struct tide_reader r = tide_reader(in);
    uint32_t version, crc;

    if (in.len != TIDE_BLOCK_FOOTER_BYTES || memcmp(in.ptr + in.len - TIDE_BLOCK_MAGIC_BYTES,
                                                    format->magic, TIDE_BLOCK_MAGIC_BYTES) != 0)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "block: the footer is missing");
    out->header.offset = tide_get_u64(&r);
    out->header.bytes = tide_get_u32(&r);
    out->content_hash = tide_get_u64(&r);
    (void)tide_get_slice(&r, FOOTER_UNUSED_BYTES);
    version = tide_get_u32(&r);
    crc = tide_get_u32(&r);
    if (tide_get_ok(&r) != TIDE_OK ||
        crc != tide_crc32c(0, (struct tide_slice){in.ptr, in.len - TIDE_BLOCK_MAGIC_BYTES - 4}))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "block: the checksum of the footer does not match");
    if (version != format->version)
        return tide_diag_err(diag, TIDE_ERR_UNSUPPORTED,
                             "block: version %u is not supported, only %u", version,
                             format->version);
    if (out->header.offset < TIDE_BLOCK_MAGIC_BYTES || out->header.offset > size ||
        out->header.bytes > TIDE_PAGE_FRAME_BYTES_MAX ||
        size - out->header.offset != (uint64_t)out->header.bytes + TIDE_BLOCK_FOOTER_BYTES)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "block: the file size does not match the footer");
    return TIDE_OK;
}
