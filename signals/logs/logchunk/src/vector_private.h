/* Tests of 16 bytes at once. The result of each has a bit for each byte, from the lowest on. */
#ifndef TIDE_LOGCHUNK_VECTOR_PRIVATE_H
#define TIDE_LOGCHUNK_VECTOR_PRIVATE_H

#include "tide/base/slice.h"

#ifdef __SSE2__
#include <emmintrin.h>
#endif

#define VECTOR_BYTES 16u

typedef uint8_t byte_vector __attribute__((vector_size(VECTOR_BYTES)));

static inline byte_vector vector_load(const uint8_t *from)
{
    byte_vector bytes;

    memcpy(&bytes, from, sizeof(bytes));
    return bytes;
}

/* Each byte of `test` is 0 or 255. */
static inline uint64_t vector_bits(byte_vector test)
{
#ifdef __SSE2__
    return (uint32_t)_mm_movemask_epi8((__m128i)test);
#else
    /* The product gathers the highest bit of each byte in the highest byte. */
    const uint64_t highest = UINT64_C(0x8080808080808080), gather = UINT64_C(0x0002040810204081);
    uint64_t words[2];

    memcpy(words, &test, sizeof(words));
    return (words[0] & highest) * gather >> 56 | (words[1] & highest) * gather >> 56 << 8;
#endif
}

static inline uint64_t vector_equal(byte_vector bytes, uint8_t value)
{
    return vector_bits((byte_vector)(bytes == value));
}

static inline uint64_t vector_at_least(byte_vector bytes, uint8_t value)
{
    return vector_bits((byte_vector)(bytes >= value));
}

/* Digits and a to f. */
static inline uint64_t vector_hex(byte_vector bytes)
{
    const byte_vector digit = bytes - '0', letter = bytes - 'a';

    return vector_bits((byte_vector)((digit <= 9) | (letter <= 5)));
}

#endif
