/* Integers as bytes in memory, at any alignment. Nothing here checks bounds; the buffer and the
 * reader of slice.h do. */
#ifndef TIDE_BASE_BINARY_H
#define TIDE_BASE_BINARY_H

#include <stdint.h>
#include <string.h>

static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "words are copied as they stand");

static inline uint32_t tide_load_le32(const uint8_t *from)
{
    uint32_t v;

    memcpy(&v, from, sizeof(v));
    return v;
}

static inline uint64_t tide_load_le64(const uint8_t *from)
{
    uint64_t v;

    memcpy(&v, from, sizeof(v));
    return v;
}

static inline void tide_store_le32(uint8_t *to, uint32_t v)
{
    memcpy(to, &v, sizeof(v));
}

static inline void tide_store_le64(uint8_t *to, uint64_t v)
{
    memcpy(to, &v, sizeof(v));
}

/* Maps 0, -1, 1, -2, ... to 0, 1, 2, 3, ... */
static inline uint64_t tide_zigzag(int64_t v)
{
    return ((uint64_t)v << 1) ^ (uint64_t)(v >> 63);
}

static inline int64_t tide_unzigzag(uint64_t v)
{
    return (int64_t)(v >> 1) ^ -(int64_t)(v & 1);
}

/* Returns the size of v in LEB128: 1 to 10 bytes. */
static inline size_t tide_uvarint_bytes(uint64_t v)
{
    return v < 0x80 ? 1 : (70u - (unsigned)__builtin_clzll(v)) / 7;
}

/* Writes v in LEB128, and returns its end. */
static inline uint8_t *tide_store_uvarint(uint8_t *to, uint64_t v)
{
    for (; v >= 0x80; v >>= 7)
        *to++ = (uint8_t)(v | 0x80);
    *to++ = (uint8_t)v;
    return to;
}

#endif
