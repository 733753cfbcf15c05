/* Sixteen bytes at once. The compiler's vector types become SSE2 or NEON, which every x86-64 and
 * arm64 processor has. A comparison of two vectors gives 0xff in each lane where it holds. */
#ifndef TIDE_LOGQL_BYTE_VECTOR_PRIVATE_H
#define TIDE_LOGQL_BYTE_VECTOR_PRIVATE_H

#include <stdint.h>
#include <string.h>

#if defined(__SSE2__)
#include <emmintrin.h>
#endif

#define TIDE__LANES 16u
typedef int8_t tide__bytes __attribute__((vector_size(TIDE__LANES)));

static inline tide__bytes tide__bytes_load(const uint8_t *from)
{
    tide__bytes v;

    memcpy(&v, from, sizeof(v));
    return v;
}

/* Loads the bytes at `at` of a text from `start` to `end`. If fewer than a vector's are left, they
 * are in the last lanes, and *shift receives the number of lanes before them. Otherwise it is 0. */
static inline tide__bytes tide__bytes_within(const uint8_t *start, const uint8_t *at,
                                             const uint8_t *end, uint32_t *shift)
{
    uint8_t copy[TIDE__LANES];

    *shift = end - at >= TIDE__LANES ? 0 : TIDE__LANES - (uint32_t)(end - at);
    if (end - start >= TIDE__LANES)
        return tide__bytes_load(at - *shift);
    memset(copy, 0, sizeof(copy));
    memcpy(copy + *shift, at, (size_t)(end - at));
    return tide__bytes_load(copy);
}

static inline tide__bytes tide__bytes_repeat(uint8_t byte)
{
    return (tide__bytes){0} + (int8_t)byte;
}

/* Returns the highest bit of each lane, that of the first lane as bit 0. */
static inline uint32_t tide__bytes_mask(tide__bytes v)
{
#if defined(__SSE2__)
    return (uint32_t)_mm_movemask_epi8((__m128i)v);
#else
    /* The product gathers the eight bits of a little-endian word in its highest byte. */
    const uint64_t high_bits = UINT64_C(0x8080808080808080), gather = UINT64_C(0x0002040810204081);
    uint64_t words[2];

    memcpy(words, &v, sizeof(words));
    return (uint32_t)((words[0] & high_bits) * gather >> 56 |
                      (words[1] & high_bits) * gather >> 56 << 8);
#endif
}

#endif
