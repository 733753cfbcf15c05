/* Parses request bodies in the chunked transfer coding of HTTP/1.1. */
#include "parse_private.h"

#include "tide/base/hex.h"

/* Maximum number of bytes in the extensions of one chunk, or in all trailers. They are ignored. */
#define OVERHEAD_BYTES_MAX 4096u
/* Maximum number of digits in a size, leading zeros included: they always fit into 64 bits. */
#define DIGITS_MAX 16u

static bool is_text(uint8_t c)
{
    return (c >= ' ' && c != 0x7f) || c == '\t';
}

/* Processes one byte of a line with a size: digits, blanks, then extensions after a semicolon. */
static bool size_byte(struct tide__http_chunks *chunks, uint8_t c)
{
    const int digit = tide_hex_digit(c);

    if (chunks->state == TIDE__CHUNK_SIZE_FIRST)
        chunks->digits = chunks->overhead = 0;
    if (chunks->state <= TIDE__CHUNK_SIZE && digit >= 0) {
        chunks->left = chunks->left * 16 + (uint64_t)digit;
        chunks->state = TIDE__CHUNK_SIZE;
        return ++chunks->digits <= DIGITS_MAX;
    }
    if (chunks->state == TIDE__CHUNK_SIZE_FIRST)
        return false;
    if (c == '\r') {
        chunks->state = TIDE__CHUNK_SIZE_END;
        return true;
    }
    if (c == ';')
        chunks->state = TIDE__CHUNK_EXTENSION;
    else if (chunks->state != TIDE__CHUNK_EXTENSION)
        chunks->state = TIDE__CHUNK_SIZE_BLANK;
    if (chunks->state == TIDE__CHUNK_SIZE_BLANK && c != ' ' && c != '\t')
        return false;
    return is_text(c) && ++chunks->overhead <= OVERHEAD_BYTES_MAX;
}

/* Processes one byte outside the data. Returns false if it is malformed. */
static bool line_byte(struct tide__http_chunks *chunks, uint8_t c)
{
    switch (chunks->state) {
    case TIDE__CHUNK_SIZE_FIRST:
    case TIDE__CHUNK_SIZE:
    case TIDE__CHUNK_SIZE_BLANK:
    case TIDE__CHUNK_EXTENSION:
        return size_byte(chunks, c);
    case TIDE__CHUNK_SIZE_END:
        chunks->state = chunks->left > 0 ? TIDE__CHUNK_DATA : TIDE__CHUNK_TRAILER_FIRST;
        return c == '\n';
    case TIDE__CHUNK_DATA_CR:
        chunks->state = TIDE__CHUNK_DATA_END;
        return c == '\r';
    case TIDE__CHUNK_DATA_END:
        chunks->state = TIDE__CHUNK_SIZE_FIRST;
        return c == '\n';
    case TIDE__CHUNK_TRAILER_FIRST:
    case TIDE__CHUNK_TRAILER:
        if (c == '\r') {
            chunks->state = chunks->state == TIDE__CHUNK_TRAILER_FIRST ? TIDE__CHUNK_LAST_END
                                                                       : TIDE__CHUNK_TRAILER_END;
            return true;
        }
        chunks->state = TIDE__CHUNK_TRAILER;
        return is_text(c) && ++chunks->overhead <= OVERHEAD_BYTES_MAX;
    case TIDE__CHUNK_TRAILER_END:
        chunks->state = TIDE__CHUNK_TRAILER_FIRST;
        return c == '\n';
    default:
        return c == '\n';
    }
}

enum tide__http_chunk_result tide__http_chunks_next(struct tide__http_chunks *chunks,
                                                    struct tide_slice bytes, size_t *used,
                                                    struct tide_slice *data)
{
    *used = 0;
    while (*used < bytes.len) {
        const bool last = chunks->state == TIDE__CHUNK_LAST_END;

        if (chunks->state == TIDE__CHUNK_DATA) {
            const size_t there = bytes.len - *used;

            *data = (struct tide_slice){bytes.ptr + *used,
                                        there < chunks->left ? there : (size_t)chunks->left};
            *used += data->len;
            chunks->left -= data->len;
            if (chunks->left == 0)
                chunks->state = TIDE__CHUNK_DATA_CR;
            return TIDE__HTTP_CHUNK_DATA;
        }
        if (!line_byte(chunks, bytes.ptr[*used]))
            return TIDE__HTTP_CHUNK_BAD;
        ++*used;
        if (last)
            return TIDE__HTTP_CHUNK_END;
    }
    return TIDE__HTTP_CHUNK_MORE;
}
