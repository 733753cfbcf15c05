/* Decodes Snappy's block format. remote_write bodies repeat their labels, so most of their elements
 * are copies of some dozen bytes. libsnappy calls memmove() for each, and takes a third more time.
 * Source: Snappy format_description.txt. */
#include "snappy_private.h"

#include <string.h>

#include "tide/base/binary.h"

/* The kind of an element: the lower 2 bits of its first byte. */
enum { LITERAL = 0, COPY_1 = 1, COPY_2 = 2, COPY_4 = 3 };

/* No copy is longer, and no literal whose length stands in the first byte. */
#define SHORT_MAX 64
/* An element is copied in blocks of this size, whatever its length. */
#define BLOCK_BYTES ((size_t)16)

struct decoder {
    const uint8_t *in;
    const uint8_t *in_end;
    uint8_t *out;
    const uint8_t *out_start;
    const uint8_t *out_end;
};

static inline void copy_block(uint8_t *to, const uint8_t *from)
{
    uint8_t block[BLOCK_BYTES];

    memcpy(block, from, BLOCK_BYTES);
    memcpy(to, block, BLOCK_BYTES);
}

/* Copies SHORT_MAX bytes. Each block may have been written by the copy of those before it. */
static inline void copy_short(uint8_t *to, const uint8_t *from)
{
    copy_block(to, from);
    copy_block(to + BLOCK_BYTES, from + BLOCK_BYTES);
    copy_block(to + 2 * BLOCK_BYTES, from + 2 * BLOCK_BYTES);
    copy_block(to + 3 * BLOCK_BYTES, from + 3 * BLOCK_BYTES);
}

/* Returns whether whole blocks can be copied from so far back. */
static inline bool is_usual(const struct decoder *d, const uint8_t *out, size_t offset)
{
    return offset >= BLOCK_BYTES && offset <= (size_t)(out - d->out_start);
}

/* Decodes usual elements, until there is another one, or until one of the buffers may be too short
 * for copying whole blocks. Each kind stores as little as it can, because the next copy often reads
 * what was just stored, and has to wait for it. */
static void decode_usual(struct decoder *d)
{
    const uint8_t *in = d->in;
    uint8_t *out = d->out;

    while (d->in_end - in > SHORT_MAX && d->out_end - out >= SHORT_MAX) {
        const uint32_t word = tide_load_le32(in);
        size_t len = (word >> 2 & 63) + 1, offset;

        if ((word & 3) == COPY_2) {
            offset = word >> 8 & 0xffff;
            if (!is_usual(d, out, offset))
                break;
            copy_short(out, out - offset);
            in += 3;
        } else if ((word & 3) == LITERAL) {
            if (len > 60)
                break;
            copy_block(out, in + 1);
            if (len > BLOCK_BYTES)
                copy_short(out, in + 1);
            in += 1 + len;
        } else if ((word & 3) == COPY_1) {
            len = (word >> 2 & 7) + 4;
            offset = (word & 0xe0) << 3 | (word >> 8 & 0xff);
            if (!is_usual(d, out, offset))
                break;
            copy_block(out, out - offset);
            in += 2;
        } else {
            break;
        }
        out += len;
    }
    d->in = in;
    d->out = out;
}

/* Reads a little-endian number of 1 to 4 bytes. */
static bool read_number(struct decoder *d, unsigned bytes, size_t *out)
{
    size_t number = 0;

    if ((size_t)(d->in_end - d->in) < bytes)
        return false;
    for (unsigned i = 0; i < bytes; i++)
        number |= (size_t)*d->in++ << (8 * i);
    *out = number;
    return true;
}

static bool decode_literal(struct decoder *d, size_t len)
{
    if (len > 60) { /* The length, less 1, stands in up to 4 bytes. */
        if (!read_number(d, (unsigned)len - 60, &len))
            return false;
        len++;
    }
    if (len > (size_t)(d->in_end - d->in) || len > (size_t)(d->out_end - d->out))
        return false;
    memcpy(d->out, d->in, len);
    d->in += len;
    d->out += len;
    return true;
}

/* Decodes an element of any kind. Returns false if it is invalid. */
static bool decode_one(struct decoder *d)
{
    const unsigned tag = *d->in++;
    size_t len = (tag >> 2) + 1, offset = 0;

    if ((tag & 3) == LITERAL)
        return decode_literal(d, len);
    if (!read_number(d, (tag & 3) == COPY_4 ? 4 : tag & 3, &offset))
        return false;
    if ((tag & 3) == COPY_1) {
        len = (tag >> 2 & 7) + 4;
        offset |= (size_t)(tag >> 5) << 8;
    }
    if (offset == 0 || offset > (size_t)(d->out - d->out_start) ||
        len > (size_t)(d->out_end - d->out))
        return false;
    for (; len > 0; len--, d->out++) /* The copy may overlap what it copies. */
        *d->out = *(d->out - offset);
    return true;
}

bool tide__snappy_decode(struct tide_slice elements, uint8_t *out, size_t len)
{
    struct decoder d = {elements.ptr, elements.ptr + elements.len, out, out, out + len};

    while (d.in < d.in_end) {
        decode_usual(&d);
        if (d.in < d.in_end && !decode_one(&d))
            return false;
    }
    return d.out == d.out_end;
}
