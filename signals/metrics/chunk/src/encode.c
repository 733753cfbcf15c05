/* Appends float samples to open chunks; copies, loads and drops these chunks. */
#include "tide/chunk/chunk.h"

#include "tide/base/assert.h"

static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "words are copied as they stand");

#define WORDS (TIDE_SEGMENT_DATA_BYTES / 4)
/* The number of leading zeros is stored in 5 bits. */
#define LEAD_MAX 31
/* Bits that describe a new window: lead and width. */
#define WINDOW_BITS 11

static bool is_empty(const struct tide_chunk_open *chunk)
{
    return chunk->segment_count == 0 && chunk->fill == 0;
}

/* Moves the full words to a segment. */
static enum tide_err flush(struct tide_segments *pool, struct tide_chunk_open *chunk)
{
    struct tide_segment *segment;
    uint32_t id;
    enum tide_err err = tide_segments_take(pool, &id);

    chunk->fill &= 31; /* Also after an error, so that nothing is ever written past the words. */
    if (err != TIDE_OK)
        return err;
    segment = tide_segment_at(pool, id);
    segment->next = chunk->newest;
    memcpy(segment->data, chunk->words, TIDE_SEGMENT_DATA_BYTES);
    chunk->newest = id;
    chunk->segment_count++;
    return TIDE_OK;
}

/* Begins the next word with bits that did not fit into the one before. */
static enum tide_err carry(struct tide_segments *pool, struct tide_chunk_open *chunk, uint32_t bits)
{
    enum tide_err err = chunk->fill >> 5 == WORDS ? flush(pool, chunk) : TIDE_OK;

    chunk->words[chunk->fill >> 5] = bits;
    return err;
}

/* Appends the lower count bits of v, count <= 32. All other bits of v must be 0. */
static inline enum tide_err put(struct tide_segments *pool, struct tide_chunk_open *chunk,
                                uint64_t v, unsigned count)
{
    const unsigned word = chunk->fill >> 5, have = chunk->fill & 31;
    const uint64_t bits = chunk->words[word] | v << have;

    chunk->words[word] = (uint32_t)bits;
    chunk->fill = (uint8_t)(chunk->fill + count);
    return have + count < 32 ? TIDE_OK : carry(pool, chunk, (uint32_t)(bits >> 32));
}

static inline enum tide_err put_wide(struct tide_segments *pool, struct tide_chunk_open *chunk,
                                     uint64_t v, unsigned count)
{
    if (count > 32) {
        enum tide_err err = put(pool, chunk, v & UINT32_MAX, 32);

        if (err != TIDE_OK)
            return err;
        v >>= 32;
        count -= 32;
    }
    return put(pool, chunk, v, count);
}

/* Encodes a value as in Gorilla, section 4.1.2: '0' repeats the value; '10' is followed by the bits
 * of the XOR within the previous window; '11' by a new window and its bits. Unlike in the paper, a
 * window is also replaced if it is too wide by more bits than a new one costs. */
static enum tide_err put_value(struct tide_segments *pool, struct tide_chunk_open *chunk,
                               uint64_t bits)
{
    uint64_t xor = bits ^ chunk->last;
    unsigned lead, trail, width, low;
    enum tide_err err;

    if (xor == 0)
        return put(pool, chunk, 0, 1);
    chunk->last = bits;
    lead = (unsigned)__builtin_clzll(xor);
    trail = (unsigned)__builtin_ctzll(xor);
    if (lead > LEAD_MAX)
        lead = LEAD_MAX;
    width = 64 - lead - trail;
    low = 64u - chunk->lead - chunk->width; /* Trailing zeros of the previous window. */
    if (chunk->width != 0 && lead >= chunk->lead && trail >= low &&
        chunk->width <= width + WINDOW_BITS) {
        xor >>= low;
        width = chunk->width;
        if (width <= 30)
            return put(pool, chunk, xor << 2 | 1, width + 2);
        err = put(pool, chunk, 1, 2);
    } else {
        chunk->lead = (uint8_t)lead;
        chunk->width = (uint8_t)width;
        xor >>= trail;
        if (width <= 32 - 2 - WINDOW_BITS)
            return put(pool, chunk, xor << 13 | (uint64_t)(width - 1) << 7 | lead << 2 | 3,
                       width + 13);
        err = put(pool, chunk, (width - 1) << 7 | lead << 2 | 3, 13);
    }
    if (err != TIDE_OK)
        return err;
    return put_wide(pool, chunk, xor, width);
}

static enum tide_err put_first(struct tide_segments *pool, struct tide_chunk_open *chunk,
                               uint64_t bits)
{
    chunk->last = bits;
    chunk->width = 0;
    return put_wide(pool, chunk, bits, 64);
}

enum tide_err tide_chunk_append(struct tide_segments *pool, struct tide_chunk_open *chunk,
                                uint64_t bits)
{
    if (is_empty(chunk))
        return put_first(pool, chunk, bits);
    return put_value(pool, chunk, bits);
}

/* Encodes a timestamp as in Gorilla, section 4.1.1, but with wider ranges, because timestamps are
 * milliseconds: '0' repeats the delta; '10', '110' and '1110' are followed by its change in 8, 14
 * or 20 bits; '1111' by the delta itself in 32 bits. */
static enum tide_err put_offset(struct tide_segments *pool, struct tide_chunk_open *chunk,
                                struct tide_chunk_clock *clock, uint32_t offset)
{
    uint32_t delta = offset - clock->last;
    int64_t change = (int64_t)delta - clock->delta;
    enum tide_err err;

    TIDE_ASSERT(offset > clock->last);
    clock->last = offset;
    clock->delta = delta;
    if (change == 0)
        return put(pool, chunk, 0, 1);
    if (change >= -(1 << 7) && change < 1 << 7)
        return put(pool, chunk, ((uint64_t)change & 0xff) << 2 | 1, 10);
    if (change >= -(1 << 13) && change < 1 << 13)
        return put(pool, chunk, ((uint64_t)change & 0x3fff) << 3 | 3, 17);
    if (change >= -(1 << 19) && change < 1 << 19)
        return put(pool, chunk, ((uint64_t)change & 0xfffff) << 4 | 7, 24);
    err = put(pool, chunk, 15, 4);
    if (err != TIDE_OK)
        return err;
    return put(pool, chunk, delta, 32);
}

enum tide_err tide_chunk_append_timed(struct tide_segments *pool, struct tide_chunk_open *chunk,
                                      struct tide_chunk_clock *clock, uint32_t offset,
                                      uint64_t bits)
{
    enum tide_err err;

    if (is_empty(chunk)) {
        *clock = (struct tide_chunk_clock){.last = offset};
        err = put(pool, chunk, offset, 32);
        return err != TIDE_OK ? err : put_first(pool, chunk, bits);
    }
    err = put_offset(pool, chunk, clock, offset);
    return err != TIDE_OK ? err : put_value(pool, chunk, bits);
}

size_t tide_chunk_bits(const struct tide_chunk_open *chunk)
{
    return (size_t)chunk->segment_count * TIDE_SEGMENT_DATA_BYTES * 8 + chunk->fill;
}

size_t tide_chunk_bytes(const struct tide_chunk_open *chunk)
{
    return (tide_chunk_bits(chunk) + 7) / 8;
}

size_t tide_chunk_copy(const struct tide_segments *pool, const struct tide_chunk_open *chunk,
                       uint8_t *out, size_t bytes_max)
{
    const size_t len = tide_chunk_bytes(chunk);
    size_t at = (size_t)chunk->segment_count * TIDE_SEGMENT_DATA_BYTES;

    TIDE_ASSERT(len <= bytes_max);
    memcpy(out + at, chunk->words, len - at);
    for (uint32_t id = chunk->newest; id != 0;) {
        const struct tide_segment *segment = tide_segment_at(pool, id);

        at -= TIDE_SEGMENT_DATA_BYTES;
        memcpy(out + at, segment->data, TIDE_SEGMENT_DATA_BYTES);
        id = segment->next;
    }
    return len;
}

void tide_chunk_drop(struct tide_segments *pool, struct tide_chunk_open *chunk)
{
    tide_segments_give(pool, chunk->newest);
    *chunk = (struct tide_chunk_open){.owner = chunk->owner};
}

enum tide_err tide_chunk_load(struct tide_segments *pool, struct tide_slice bytes, size_t bit_count,
                              struct tide_chunk_open *chunk)
{
    enum tide_err err = TIDE_OK;

    chunk->newest = chunk->segment_count = 0;
    chunk->fill = 0;
    if (bit_count < 64 || bytes.len != (bit_count + 7) / 8 || chunk->lead > LEAD_MAX ||
        chunk->lead + chunk->width > 64)
        return TIDE_ERR_CORRUPT;
    for (size_t at = 0; err == TIDE_OK && at < bytes.len; at += sizeof(uint32_t)) {
        const size_t left = bit_count - at * 8;
        uint32_t word = 0;

        memcpy(&word, bytes.ptr + at,
               bytes.len - at < sizeof(word) ? bytes.len - at : sizeof(word));
        /* Bits past the end must be 0, because appending adds to them. */
        if (left < 32)
            word &= (1u << left) - 1;
        err = put(pool, chunk, word, left < 32 ? (unsigned)left : 32);
    }
    if (err != TIDE_OK)
        tide_chunk_drop(pool, chunk);
    return err;
}
