/* Compressed bodies come from untrusted senders. A claimed size is checked before memory is spent
 * on it, and the output buffer grows only as fast as output really appears. */
#include "tide/codec/compression.h"

#include "snappy_private.h"

#include "tide/base/assert.h"
#include "tide/base/binary.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"
#include "tide/codec/decompressor.h"

#include <isa-l/igzip_lib.h>
#include <lz4frame.h>
#include <snappy-c.h>
#include <zstd.h>

/* First buffer for output of unknown size. It doubles whenever it is full. */
#define GROW_BYTES_MIN (64u << 10)
/* Larger zstd windows are rejected, because the sender chooses the size and the receiver pays the
 * memory. RFC 8878, 3.1.1.1.2, recommends that every decoder support 8 MiB. */
#define ZSTD_WINDOW_LOG_MAX 23

static enum tide_err too_large(size_t bytes_max, struct tide_diag *diag)
{
    return tide_diag_err(diag, TIDE_ERR_TOO_LARGE,
                         "the body is larger than %zu bytes when decompressed", bytes_max);
}

static enum tide_err copy_plain(struct tide_slice body, size_t bytes_max, struct tide_buf *out,
                                struct tide_diag *diag)
{
    if (body.len > bytes_max)
        return too_large(bytes_max, diag);
    tide_buf_slice(out, body);
    return tide_buf_ok(out);
}

/* A Snappy body begins with its length as a varint of 32 bits. */
#define SNAPPY_LENGTH_BYTES_MAX 5

/* Returns whether a Snappy body of this length can hold as much as it claims. No element produces
 * more than 64 bytes from 3 (copy with a 2-byte offset). The other copies produce 11 from 2 or 64
 * from 5, and literals less than they take. Source: Snappy format_description.txt, section 2. */
static bool snappy_plausible(size_t claimed, size_t compressed)
{
    return claimed / 64 <= compressed / 3 + 1;
}

static enum tide_err decompress_snappy(struct tide_slice body, size_t bytes_max,
                                       struct tide_buf *out, struct tide_diag *diag)
{
    struct tide_reader reader = tide_reader(body);
    const uint64_t len = tide_get_uvarint(&reader);
    uint8_t *to;

    if (reader.failed || len > UINT32_MAX || body.len - reader.rest.len > SNAPPY_LENGTH_BYTES_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the body is not in Snappy block format");
    if (len > bytes_max)
        return too_large(bytes_max, diag);
    if (!snappy_plausible(len, body.len))
        return tide_diag_err(
            diag, TIDE_ERR_INVALID,
            "the Snappy body of %zu bytes declares an impossible decompressed size of %zu",
            body.len, len);
    to = tide_buf_reserve(out, len);
    if (to == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (!tide__snappy_decode(reader.rest, to, len))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the Snappy body is corrupt");
    out->len += len;
    return TIDE_OK;
}

/* The stream identifier of Snappy's framing format. No valid block begins with these bytes.
 * Source: Snappy framing_format.txt. */
#define SNAPPY_STREAM TIDE_SLICE("\xff\x06\0\0sNaPpY")
enum { SNAPPY_COMPRESSED, SNAPPY_UNCOMPRESSED, SNAPPY_SKIPPABLE = 0x80 };

/* Appends the data of a chunk, which begins with their masked checksum. */
static enum tide_err snappy_chunk(uint8_t type, struct tide_slice chunk, size_t bytes_max,
                                  struct tide_buf *out)
{
    const size_t start = out->len;
    uint32_t crc = 0;
    enum tide_err err;

    if (type > SNAPPY_UNCOMPRESSED || chunk.len < sizeof(crc))
        return TIDE_ERR_INVALID;
    err = (type == SNAPPY_COMPRESSED ? decompress_snappy : copy_plain)(
        tide_slice_from(chunk, sizeof(crc)), bytes_max, out, NULL);
    if (err != TIDE_OK)
        return err;
    if (out->len > start)
        crc = tide_crc32c(0, tide_slice_from(tide_buf_view(out), start));
    return (crc >> 15 | crc << 17) + 0xa282ead8u == tide_load_le32(chunk.ptr) ? TIDE_OK
                                                                              : TIDE_ERR_INVALID;
}

static enum tide_err decompress_snappy_stream(struct tide_slice body, size_t bytes_max,
                                              struct tide_buf *out, struct tide_diag *diag)
{
    const size_t start = out->len;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && body.len > 0) {
        const size_t len = body.len < 4 ? 0 : tide_load_le32(body.ptr) >> 8;

        if (4 + len > body.len)
            return tide_diag_err(diag, TIDE_ERR_INVALID, "the Snappy stream is truncated");
        if (body.ptr[0] < SNAPPY_SKIPPABLE)
            err = snappy_chunk(body.ptr[0], (struct tide_slice){body.ptr + 4, len},
                               bytes_max - (out->len - start), out);
        body = tide_slice_from(body, 4 + len);
    }
    if (err == TIDE_ERR_INVALID)
        tide_diag_set(diag, "the Snappy stream is corrupt");
    return err == TIDE_ERR_TOO_LARGE ? too_large(bytes_max, diag) : err;
}

/* Makes room for more output: as much as there is already, up to the limit plus one byte. That byte
 * shows whether the output ends at the limit or continues. */
static enum tide_err more_room(struct tide_buf *out, size_t start, size_t bytes_max,
                               struct tide_diag *diag, uint8_t **to, size_t *room)
{
    size_t made = out->len - start;
    size_t want = made > GROW_BYTES_MIN ? made : GROW_BYTES_MIN;

    if (made > bytes_max)
        return too_large(bytes_max, diag);
    if (want - 1 > bytes_max - made)
        want = bytes_max - made + 1;
    if (want > 1u << 30) /* ISA-L counts in 32 bits. */
        want = 1u << 30;
    *to = tide_buf_reserve(out, want);
    *room = want;
    return *to == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

struct zstd_state {
    ZSTD_DCtx *context;
    ZSTD_inBuffer in;
    size_t left; /* Expected bytes of the current frame; 0 between frames. */
};

/* The caller frees the context, also after an error. */
static enum tide_err zstd_init(struct tide_slice body, struct zstd_state *z)
{
    *z = (struct zstd_state){ZSTD_createDCtx(), {body.ptr, body.len, 0}, 1};
    if (z->context == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (ZSTD_isError(ZSTD_DCtx_setParameter(z->context, ZSTD_d_windowLogMax, ZSTD_WINDOW_LOG_MAX)))
        return TIDE_ERR_INTERNAL;
    return TIDE_OK;
}

/* After TIDE_ERR_TOO_LARGE, it has appended bytes_max + 1 bytes, and another call continues. */
static enum tide_err zstd_stream(struct zstd_state *z, size_t bytes_max, struct tide_buf *out,
                                 struct tide_diag *diag)
{
    const size_t start = out->len;

    while (z->in.pos < z->in.size || z->left != 0) {
        ZSTD_outBuffer to = {0};
        uint8_t *ptr = NULL;
        size_t room = 0;
        enum tide_err err = more_room(out, start, bytes_max, diag, &ptr, &room);

        if (err != TIDE_OK)
            return err;
        to.dst = ptr;
        to.size = room;
        z->left = ZSTD_decompressStream(z->context, &to, &z->in);
        if (ZSTD_isError(z->left))
            return tide_diag_err(diag, TIDE_ERR_INVALID, "the zstd body is corrupt: %s",
                                 ZSTD_getErrorName(z->left));
        out->len += to.pos;
        if (z->in.pos == z->in.size && z->left != 0 && to.pos < to.size)
            return tide_diag_err(diag, TIDE_ERR_INVALID, "the zstd body is truncated");
    }
    return out->len - start > bytes_max ? too_large(bytes_max, diag) : TIDE_OK;
}

static enum tide_err decompress_zstd(struct tide_slice body, size_t bytes_max, struct tide_buf *out,
                                     struct tide_diag *diag)
{
    unsigned long long claimed =
        body.len == 0 ? ZSTD_CONTENTSIZE_ERROR : ZSTD_getFrameContentSize(body.ptr, body.len);
    struct zstd_state z;
    enum tide_err err;

    if (claimed == ZSTD_CONTENTSIZE_ERROR)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the body is not a zstd frame");
    if (claimed != ZSTD_CONTENTSIZE_UNKNOWN && claimed > bytes_max)
        return too_large(bytes_max, diag);
    err = zstd_init(body, &z);
    if (err == TIDE_OK)
        err = zstd_stream(&z, bytes_max, out, diag);
    ZSTD_freeDCtx(z.context);
    return err;
}

/* Returns ISA-L's state for a body of less than 4 GiB, or NULL if there is no memory. wrapper is
 * ISAL_GZIP, ISAL_ZLIB or ISAL_DEFLATE. */
static struct inflate_state *inflate_new(uint32_t wrapper, struct tide_slice body)
{
    struct inflate_state *z = tide_mem_alloc(sizeof(*z));

    if (z == NULL)
        return NULL;
    isal_inflate_init(z);
    z->crc_flag = wrapper;
    z->next_in = (uint8_t *)body.ptr;
    z->avail_in = (uint32_t)body.len;
    return z;
}

/* After TIDE_ERR_TOO_LARGE, it has appended bytes_max + 1 bytes, and another call continues. */
static enum tide_err gzip_stream(struct inflate_state *z, const char *name, size_t bytes_max,
                                 struct tide_buf *out, struct tide_diag *diag)
{
    size_t start = out->len;

    while (z->block_state != ISAL_BLOCK_FINISH || z->avail_in > 0) {
        size_t room = 0;
        int status;
        enum tide_err err = more_room(out, start, bytes_max, diag, &z->next_out, &room);

        if (err != TIDE_OK)
            return err;
        if (z->block_state == ISAL_BLOCK_FINISH) /* Another gzip member follows: RFC 1952, 2.2. */
            isal_inflate_reset(z);
        z->avail_out = (uint32_t)room;
        status = isal_inflate(z);
        out->len += room - z->avail_out;
        if (status != ISAL_DECOMP_OK ||
            (z->block_state != ISAL_BLOCK_FINISH && z->avail_out == room))
            return tide_diag_err(diag, TIDE_ERR_INVALID, "the %s body is %s", name,
                                 status == ISAL_DECOMP_OK ? "cut off" : "broken");
    }
    return out->len - start > bytes_max ? too_large(bytes_max, diag) : TIDE_OK;
}

/* Returns the size that the end of a gzip body claims, modulo 2^32 (ISIZE: RFC 1952, 2.3.1). With
 * several members it is that of the last. */
static uint32_t gzip_claim(struct tide_slice body)
{
    return body.len < 18 ? 0 : tide_load_le32(body.ptr + body.len - 4);
}

/* Returns whether a body begins with zlib's header. Source: RFC 1950, 2.2. */
static bool has_zlib_header(struct tide_slice body)
{
    return body.len >= 2 && (body.ptr[0] & 0x8f) == 8 && (body.ptr[0] << 8 | body.ptr[1]) % 31 == 0;
}

static enum tide_err decompress_deflate(bool is_gzip, struct tide_slice body, size_t bytes_max,
                                        struct tide_buf *out, struct tide_diag *diag)
{
    const char *name = is_gzip ? "gzip" : "deflate";
    struct inflate_state *z;
    enum tide_err err;

    if (body.len > UINT32_MAX)
        return tide_diag_err(diag, TIDE_ERR_TOO_LARGE, "the %s body is over 4 GiB", name);
    z = inflate_new(is_gzip ? ISAL_GZIP : has_zlib_header(body) ? ISAL_ZLIB : ISAL_DEFLATE, body);
    err = z == NULL ? TIDE_ERR_NO_MEMORY : gzip_stream(z, name, bytes_max, out, diag);
    tide_mem_free(z);
    return err;
}

static enum tide_err lz4_stream(LZ4F_dctx *context, struct tide_slice body, size_t bytes_max,
                                struct tide_buf *out, struct tide_diag *diag)
{
    const size_t start = out->len;

    for (size_t at = 0;;) {
        uint8_t *to = NULL;
        size_t room = 0, taken = body.len - at, made, left;
        const enum tide_err err = more_room(out, start, bytes_max, diag, &to, &room);

        if (err != TIDE_OK)
            return err;
        made = room;
        left = LZ4F_decompress(context, to, &made, body.ptr + at, &taken, NULL);
        if (LZ4F_isError(left))
            return tide_diag_err(diag, TIDE_ERR_INVALID, "the LZ4 body is corrupt: %s",
                                 LZ4F_getErrorName(left));
        out->len += made;
        at += taken;
        if (at == body.len && left == 0)
            break;
        if (at == body.len && made < room)
            return tide_diag_err(diag, TIDE_ERR_INVALID, "the LZ4 body is truncated");
    }
    return out->len - start > bytes_max ? too_large(bytes_max, diag) : TIDE_OK;
}

static enum tide_err decompress_lz4(struct tide_slice body, size_t bytes_max, struct tide_buf *out,
                                    struct tide_diag *diag)
{
    LZ4F_dctx *context;
    enum tide_err err;

    if (body.len == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the body is not an LZ4 frame");
    if (LZ4F_isError(LZ4F_createDecompressionContext(&context, LZ4F_VERSION)))
        return TIDE_ERR_NO_MEMORY;
    err = lz4_stream(context, body, bytes_max, out, diag);
    LZ4F_freeDecompressionContext(context);
    return err;
}

/* ---- Piece by piece ---- */

struct tide_decompressor {
    struct inflate_state *gzip; /* NULL: the body is zstd. */
    struct zstd_state zstd;
};

enum tide_err tide_decompressor_new(enum tide_write_encoding encoding, struct tide_slice body,
                                    struct tide_decompressor **out, struct tide_diag *diag)
{
    struct tide_decompressor *d;
    enum tide_err err;

    TIDE_ASSERT(encoding == TIDE_ENCODING_GZIP || encoding == TIDE_ENCODING_ZSTD);
    if (encoding == TIDE_ENCODING_GZIP && body.len > UINT32_MAX)
        return tide_diag_err(diag, TIDE_ERR_TOO_LARGE, "the gzip body is over 4 GiB");
    d = tide_mem_new(sizeof(*d));
    if (d == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (encoding == TIDE_ENCODING_GZIP) {
        d->gzip = inflate_new(ISAL_GZIP, body);
        err = d->gzip == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    } else {
        err = zstd_init(body, &d->zstd);
    }
    if (err == TIDE_OK)
        *out = d;
    else
        tide_decompressor_free(d);
    return err;
}

void tide_decompressor_free(struct tide_decompressor *d)
{
    if (d == NULL)
        return;
    tide_mem_free(d->gzip);
    ZSTD_freeDCtx(d->zstd.context);
    tide_mem_free(d);
}

enum tide_err tide_decompressor_read(struct tide_decompressor *d, size_t bytes,
                                     struct tide_buf *out, struct tide_diag *diag)
{
    struct tide_diag why = {""};
    enum tide_err err;

    TIDE_ASSERT(bytes > 0);
    err = d->gzip != NULL ? gzip_stream(d->gzip, "gzip", bytes - 1, out, &why)
                          : zstd_stream(&d->zstd, bytes - 1, out, &why);
    if (err == TIDE_ERR_TOO_LARGE)
        return TIDE_OK;
    return err == TIDE_OK ? TIDE_END : tide_diag_err(diag, err, "%s", why.text);
}

/* ---- Checks before decompression ---- */

/* Gets the first decompressed byte, and returns how many there are: 1, or 0 if the body is broken.
 * tide_write_decompress() reports such bodies. */
static size_t first_of_gzip(struct tide_slice body, uint8_t *first)
{
    /* ISA-L decodes ahead, so it gets little more than the longest header of a block. */
    struct inflate_state *z =
        inflate_new(ISAL_GZIP, (struct tide_slice){body.ptr, body.len < 512 ? body.len : 512});
    size_t made;

    if (z == NULL)
        return 0;
    z->next_out = first;
    z->avail_out = 1;
    (void)isal_inflate(z);
    made = 1 - z->avail_out;
    tide_mem_free(z);
    return made;
}

static size_t first_of_zstd(struct tide_slice body, uint8_t *first)
{
    ZSTD_DCtx *context = ZSTD_createDCtx();
    ZSTD_inBuffer in = {body.ptr, body.len, 0};
    ZSTD_outBuffer to = {first, 1, 0};

    if (context == NULL)
        return 0;
    if (!ZSTD_isError(ZSTD_DCtx_setParameter(context, ZSTD_d_windowLogMax, ZSTD_WINDOW_LOG_MAX)))
        (void)!ZSTD_isError(ZSTD_decompressStream(context, &to, &in));
    ZSTD_freeDCtx(context);
    return to.pos;
}

static bool zstd_claims_more(struct tide_slice body, size_t bytes_max)
{
    const unsigned long long claimed = ZSTD_getFrameContentSize(body.ptr, body.len);

    return claimed != ZSTD_CONTENTSIZE_ERROR && claimed != ZSTD_CONTENTSIZE_UNKNOWN &&
           claimed > bytes_max;
}

enum tide_err tide_write_check_start(enum tide_write_encoding encoding, struct tide_slice body,
                                     size_t bytes_max, struct tide_diag *diag)
{
    uint8_t first = 0;
    size_t made;

    if (body.len == 0 || (encoding != TIDE_ENCODING_GZIP && encoding != TIDE_ENCODING_ZSTD))
        return TIDE_OK;
    if (encoding == TIDE_ENCODING_ZSTD && zstd_claims_more(body, bytes_max))
        return too_large(bytes_max, diag);
    /* Most bodies that are cut off, or not gzip at all, also end with such a claim. Only
     * decompressing distinguishes them from a body that is too large. */
    if (encoding == TIDE_ENCODING_GZIP && gzip_claim(body) > bytes_max)
        return TIDE_OK;
    made =
        encoding == TIDE_ENCODING_GZIP ? first_of_gzip(body, &first) : first_of_zstd(body, &first);
    /* A protobuf tag: the field number, from 1 on, then three bits of wire type, at most 5. */
    if (made == 0 || (first >> 3 != 0 && (first & 7) <= 5))
        return TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_INVALID,
                         "the body begins with byte 0x%02x, which is not valid for a write request",
                         first);
}

enum tide_err tide_write_decompress(enum tide_write_encoding encoding, struct tide_slice body,
                                    size_t bytes_max, struct tide_buf *out, struct tide_diag *diag)
{
    switch (encoding) {
    case TIDE_ENCODING_SNAPPY:
        return tide_slice_starts(body, SNAPPY_STREAM)
                   ? decompress_snappy_stream(body, bytes_max, out, diag)
                   : decompress_snappy(body, bytes_max, out, diag);
    case TIDE_ENCODING_ZSTD:
        return decompress_zstd(body, bytes_max, out, diag);
    case TIDE_ENCODING_GZIP:
    case TIDE_ENCODING_DEFLATE:
        return decompress_deflate(encoding == TIDE_ENCODING_GZIP, body, bytes_max, out, diag);
    case TIDE_ENCODING_LZ4:
        return decompress_lz4(body, bytes_max, out, diag);
    case TIDE_ENCODING_IDENTITY:
        break;
    }
    return copy_plain(body, bytes_max, out, diag);
}

enum tide_err tide_write_compress(struct tide_slice body, struct tide_buf *out)
{
    size_t len = snappy_max_compressed_length(body.len);
    uint8_t *to = tide_buf_reserve(out, len);

    if (to == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (snappy_compress((const char *)body.ptr, body.len, (char *)to, &len) != SNAPPY_OK)
        return TIDE_ERR_INTERNAL;
    out->len += len;
    return TIDE_OK;
}
