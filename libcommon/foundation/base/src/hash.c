#include "tide/base/hash.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/random.h"

#include <isa-l/crc.h>
#define XXH_INLINE_ALL
#include <xxhash.h>

/* ISA-L takes the length as an int. */
#define CRC_BYTES_MAX ((size_t)1 << 30)

static uint64_t process_key;

__attribute__((constructor)) static void process_key_init(void)
{
    if (tide_random_bytes(&process_key, sizeof(process_key), NULL) != TIDE_OK)
        process_key = (uint64_t)tide_clock_mono_ns() ^ (uintptr_t)&process_key;
}

uint64_t tide_hash64(struct tide_slice s, uint64_t seed)
{
    return XXH3_64bits_withSeed(s.ptr, s.len, seed);
}

struct tide_hash128 tide_hash128(struct tide_slice s, uint64_t seed)
{
    XXH128_hash_t hash = XXH3_128bits_withSeed(s.ptr, s.len, seed);

    return (struct tide_hash128){hash.high64, hash.low64};
}

uint64_t tide_hash_keyed(struct tide_slice s)
{
    return tide_hash64(s, process_key);
}

uint64_t tide_hash_xxh64(struct tide_slice s)
{
    TIDE_ASSERT(s.ptr != NULL || s.len == 0);
    return XXH64(s.ptr, s.len, 0);
}

uint32_t tide_crc32c(uint32_t crc, struct tide_slice s)
{
    /* ISA-L leaves the inversions to the caller, and only reads the buffer. */
    for (size_t at = 0; at < s.len; at += CRC_BYTES_MAX) {
        const size_t len = s.len - at < CRC_BYTES_MAX ? s.len - at : CRC_BYTES_MAX;

        crc = ~crc32_iscsi((unsigned char *)(uintptr_t)(s.ptr + at), (int)len, ~crc);
    }
    return crc;
}
