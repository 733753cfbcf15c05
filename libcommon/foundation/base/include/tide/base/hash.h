/* Hashes and checksums. */
#ifndef TIDE_BASE_HASH_H
#define TIDE_BASE_HASH_H

#include "tide/base/slice.h"

struct tide_hash128 {
    uint64_t hi;
    uint64_t lo;
};

static inline bool tide_hash128_eq(struct tide_hash128 a, struct tide_hash128 b)
{
    return a.hi == b.hi && a.lo == b.lo;
}

/* XXH3 of xxhash 0.8 with a seed, in 64 and 128 bits. */
uint64_t tide_hash64(struct tide_slice s, uint64_t seed);
struct tide_hash128 tide_hash128(struct tide_slice s, uint64_t seed);
/* XXH3 with a random key that is chosen when the process starts. For hash tables whose keys come
 * from clients. Never store or send the result, or let it decide an order. */
uint64_t tide_hash_keyed(struct tide_slice s);
/* XXH64 with seed 0. Only for third-party formats that require it. */
uint64_t tide_hash_xxh64(struct tide_slice s);

/* CRC-32C (Castagnoli), as in RFC 3720. Start with crc 0; pass the previous result to continue.
 * Computed by ISA-L. */
uint32_t tide_crc32c(uint32_t crc, struct tide_slice s);

#endif
