/* Seeded random numbers for unit tests. */
#ifndef TIDE_SUPPORT_SUPPORT_RANDOM_H
#define TIDE_SUPPORT_SUPPORT_RANDOM_H

#include "tide/base/slice.h"

/* splitmix64. */
static inline uint64_t random_next(uint64_t *state)
{
    uint64_t z = *state += 0x9e3779b97f4a7c15ULL;

    z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9ULL;
    z = (z ^ (z >> 27)) * 0x94d049bb133111ebULL;
    return z ^ (z >> 31);
}

static inline size_t random_below(uint64_t *state, size_t bound)
{
    return bound == 0 ? 0 : (size_t)(random_next(state) % bound);
}

/* The bytes of s as a test string. */
static inline const char *text_of(struct tide_buf *buf)
{
    tide_buf_byte(buf, 0);
    return (const char *)buf->ptr;
}

#endif
