#include "response_private.h"

#include "tide/base/assert.h"
#include "tide/base/text.h"

#include <zstd.h>

/* Compressing so much holds up the other requests for about 2 ms. */
#define FRAME_BYTES ((size_t)1 << 20)
#define ZSTD_LEVEL 1
/* The window fits into the processor's cache, and most responses fit into the window. */
#define WINDOW_BYTES ((size_t)256 << 10)

/* ---- While it arrives ---- */

/* The headers are read only at the end, so the first bytes have to tell. No metrics begin so.
 * Sources: RFC 1952, 2.3.1; RFC 8878, 3.1.1. */
static bool looks_compressed(struct tide_slice start)
{
    return tide_slice_starts(start, TIDE_SLICE("\x1f\x8b")) ||
           tide_slice_starts(start, TIDE_SLICE("\x28\xb5\x2f\xfd"));
}

/* Moves the plain bytes into a frame. */
static enum tide_err compress(struct tide__scrape_response *r)
{
    const size_t room = ZSTD_compressBound(r->bytes.len);
    uint8_t *to = tide_buf_reserve(&r->frames, room);
    size_t len;

    if (to == NULL)
        return TIDE_ERR_NO_MEMORY;
    len = ZSTD_compress(to, room, r->bytes.ptr, r->bytes.len, ZSTD_LEVEL);
    if (ZSTD_isError(len))
        return TIDE_ERR_NO_MEMORY;
    r->frames.len += len;
    tide_buf_deinit(&r->bytes);
    return TIDE_OK;
}

enum tide_err tide__scrape_response_add(struct tide__scrape_response *r, struct tide_slice bytes,
                                        size_t plain_bytes_max)
{
    tide_buf_slice(&r->bytes, bytes);
    r->received_bytes += bytes.len;
    if (r->bytes.failed)
        return TIDE_ERR_NO_MEMORY;
    if (r->frames.len > 0)
        return r->bytes.len > plain_bytes_max || r->bytes.len > FRAME_BYTES ? compress(r) : TIDE_OK;
    if (r->bytes.len <= plain_bytes_max || looks_compressed(tide_buf_view(&r->bytes)))
        return TIDE_OK;
    return compress(r);
}

enum tide_err tide__scrape_response_complete(struct tide__scrape_response *r,
                                             enum tide_write_encoding encoding,
                                             struct tide_diag *diag)
{
    r->encoding = encoding;
    if (r->frames.len > 0 && encoding != TIDE_ENCODING_IDENTITY)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the body is not compressed as its Content-Encoding says");
    return r->frames.len > 0 && r->bytes.len > 0 ? compress(r) : TIDE_OK;
}

void tide__scrape_response_deinit(struct tide__scrape_response *r)
{
    tide_buf_deinit(&r->frames);
    tide_buf_deinit(&r->bytes);
}

enum tide_err tide__scrape_response_too_large(uint64_t bytes_max, struct tide_diag *diag)
{
    return tide_diag_err(
        diag, TIDE_ERR_TOO_LARGE,
        "body size limit exceeded: the response has more than %llu bytes (body_size_limit)",
        (unsigned long long)bytes_max);
}

/* ---- While it is parsed ---- */

static enum tide_err read_more(struct tide__body *body, struct tide_diag *diag)
{
    struct tide__response_reader *reader =
        TIDE_CONTAINER_OF(body, struct tide__response_reader, body);
    struct tide_buf *window = &reader->window;
    const size_t kept = body->rest.len;
    enum tide_err err;

    TIDE_ASSERT(body->has_more);
    if (kept > 0)
        memmove(window->ptr, body->rest.ptr, kept);
    window->len = kept;
    /* The window doubles for a long line, so that searching for its end takes linear time. */
    err = tide_decompressor_read(reader->decompressor, kept > WINDOW_BYTES ? kept : WINDOW_BYTES,
                                 window, diag);
    reader->read_bytes += window->len - kept;
    body->rest = tide_buf_view(window);
    body->has_more = err == TIDE_OK;
    if (err != TIDE_OK && err != TIDE_END)
        return err;
    if (reader->bytes_max > 0 && reader->read_bytes > reader->bytes_max)
        return tide__scrape_response_too_large(reader->bytes_max, diag);
    return TIDE_OK;
}

enum tide_err tide__scrape_response_open(const struct tide__scrape_response *r, uint64_t bytes_max,
                                         struct tide__response_reader *reader,
                                         struct tide_diag *diag)
{
    const bool has_frames = r->frames.len > 0;
    enum tide_err err;

    TIDE_ASSERT(reader->decompressor == NULL);
    TIDE_ASSERT(!has_frames || r->bytes.len == 0);
    tide_buf_reset(&reader->window);
    reader->bytes_max = bytes_max;
    reader->read_bytes = 0;
    reader->body.read_more = read_more;
    reader->body.has_more = has_frames || r->encoding != TIDE_ENCODING_IDENTITY;
    if (!reader->body.has_more) {
        reader->body.rest = tide_buf_view(&r->bytes);
        reader->read_bytes = r->bytes.len;
        return TIDE_OK;
    }
    reader->body.rest = (struct tide_slice){0};
    err = tide_decompressor_new(has_frames ? TIDE_ENCODING_ZSTD : r->encoding,
                                tide_buf_view(has_frames ? &r->frames : &r->bytes),
                                &reader->decompressor, diag);
    return err == TIDE_OK ? read_more(&reader->body, diag) : err;
}

void tide__scrape_response_close(struct tide__response_reader *reader)
{
    tide_decompressor_free(reader->decompressor);
    reader->decompressor = NULL;
}
