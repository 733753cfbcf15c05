/* A hash of long keys by the CPU's instruction for a round of AES, which mixes 16 bytes at once.
 * Four lanes take turns with blocks of 16 bytes, because a round has a latency of several cycles.
 *
 * Two rounds spread each bit over a whole lane, but for a few differences between two keys it would
 * be likely that the next block cancels them. So each lane also adds up its blocks. A collision
 * would have to cancel in both, by chance of about 2^-128. This is no protection against an
 * attacker who knows the seed. */
#include "tide/base/hash_local.h"

#if defined(__x86_64__)
#include <immintrin.h>

#define HARDWARE __attribute__((target("aes,sse4.1")))
#define BLOCK_BYTES 16
#define LANES_BYTES ((size_t)4 * BLOCK_BYTES)

struct lane {
    __m128i state;
    __m128i sum;
};

struct round_keys {
    __m128i first;
    __m128i second;
};

HARDWARE static inline __m128i two_rounds(__m128i state, const struct round_keys *keys)
{
    return _mm_aesenc_si128(_mm_aesenc_si128(state, keys->first), keys->second);
}

HARDWARE static inline void add(struct lane *lane, const uint8_t *block,
                                const struct round_keys *keys)
{
    const __m128i bytes = _mm_loadu_si128((const __m128i *)(const void *)block);

    lane->sum = _mm_add_epi64(lane->sum, bytes);
    lane->state = two_rounds(_mm_xor_si128(lane->state, bytes), keys);
}

HARDWARE static inline void join(struct lane *lane, const struct lane *other,
                                 const struct round_keys *keys)
{
    const __m128i state = two_rounds(_mm_xor_si128(lane->state, other->sum), keys);

    lane->sum = two_rounds(_mm_xor_si128(lane->sum, other->state), keys);
    lane->state = state;
}

HARDWARE static struct tide_hash128 hardware(struct tide_slice s, uint64_t seed)
{
    const uint64_t spread = seed * 0x9e3779b97f4a7c15; /* Digits of the golden ratio, and of pi. */
    const struct round_keys keys = {_mm_set_epi64x((long long)(seed ^ s.len), (long long)spread),
                                    _mm_set_epi64x(0x243f6a8885a308d3, 0x13198a2e03707344)};
    const uint8_t *at = s.ptr, *last = s.ptr + s.len - LANES_BYTES;
    struct lane a = {keys.first, keys.second}, b = {keys.second, keys.first};
    struct lane c = {keys.first, keys.first}, d = {keys.second, keys.second};

    for (;;) {
        add(&a, at, &keys);
        add(&b, at + BLOCK_BYTES, &keys);
        add(&c, at + (size_t)2 * BLOCK_BYTES, &keys);
        add(&d, at + (size_t)3 * BLOCK_BYTES, &keys);
        if (at == last)
            break;
        /* The last blocks may overlap those before. */
        at = (size_t)(last - at) > LANES_BYTES ? at + LANES_BYTES : last;
    }
    join(&a, &b, &keys);
    join(&c, &d, &keys);
    join(&a, &c, &keys);
    a.state = two_rounds(_mm_xor_si128(a.state, a.sum), &keys);
    return (struct tide_hash128){(uint64_t)_mm_cvtsi128_si64(a.state),
                                 (uint64_t)_mm_extract_epi64(a.state, 1)};
}

struct tide_hash128 tide_hash_local(struct tide_slice s, uint64_t seed)
{
    if (s.len >= LANES_BYTES && __builtin_cpu_supports("aes"))
        return hardware(s, seed);
    return tide_hash128(s, seed);
}

#else

struct tide_hash128 tide_hash_local(struct tide_slice s, uint64_t seed)
{
    return tide_hash128(s, seed);
}

#endif
