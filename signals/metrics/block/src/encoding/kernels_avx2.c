/* Kernels for processors with AVX2, which process four values at a time. */
#include "kernels_private.h"

#if defined(__x86_64__)
#include <immintrin.h>

#define TARGET __attribute__((target("avx2")))

/* How to extract four neighbouring values from a group of eight, which takes `width` bytes. */
struct quad {
    unsigned at[2]; /* Offset from which each half of the vector is loaded; it holds two values. */
    __m256i bytes;  /* For each value: the eight bytes that it begins in. */
    __m256i shifts;
};

TARGET static inline struct quad quad_of(unsigned width, unsigned first)
{
    const __m256i numbers =
        _mm256_add_epi64(_mm256_setr_epi64x(0, 1, 2, 3), _mm256_set1_epi64x((long long)first));
    const __m256i bits = _mm256_mul_epu32(numbers, _mm256_set1_epi64x((long long)width));
    const unsigned at[2] = {first * width / 8, (first + 2) * width / 8};
    const __m256i from = _mm256_setr_epi64x(at[0], at[0], at[1], at[1]);
    /* Repeats the lowest byte of each lane eight times. */
    const __m256i spread = _mm256_setr_epi64x(0, 0x0808080808080808, 0, 0x0808080808080808);

    return (struct quad){
        .at = {at[0], at[1]},
        .bytes = _mm256_add_epi8(
            _mm256_shuffle_epi8(_mm256_sub_epi64(_mm256_srli_epi64(bits, 3), from), spread),
            _mm256_set1_epi64x(0x0706050403020100)),
        .shifts = _mm256_and_si256(bits, _mm256_set1_epi64x(7))};
}

TARGET static inline __m256i quad_take(const struct quad *quad, const uint8_t *in, __m256i mask,
                                       __m256i bases)
{
    const __m128i low = _mm_loadu_si128((const __m128i *)(const void *)(in + quad->at[0]));
    const __m128i high = _mm_loadu_si128((const __m128i *)(const void *)(in + quad->at[1]));
    __m256i v = _mm256_inserti128_si256(_mm256_castsi128_si256(low), high, 1);

    v = _mm256_srlv_epi64(_mm256_shuffle_epi8(v, quad->bytes), quad->shifts);
    return _mm256_add_epi64(_mm256_and_si256(v, mask), bases);
}

TARGET static void unpack(const uint8_t *in, unsigned width, size_t count, uint64_t base,
                          uint64_t *out)
{
    const __m256i bases = _mm256_set1_epi64x((long long)base);
    struct quad first, second;
    __m256i mask;

    if (width == 0 || width == 64) {
        tide__kernels_scalar.unpack(in, width, count, base, out);
        return;
    }
    first = quad_of(width, 0);
    second = quad_of(width, 4);
    mask = _mm256_set1_epi64x((1LL << width) - 1);
    for (size_t i = 0; i < count; i += 8, in += width) {
        _mm256_storeu_si256((__m256i *)(void *)(out + i), quad_take(&first, in, mask, bases));
        _mm256_storeu_si256((__m256i *)(void *)(out + i + 4), quad_take(&second, in, mask, bases));
    }
}

TARGET static void sums(uint64_t *x, size_t count, uint64_t first, uint64_t multiplier)
{
    const __m256i zero = _mm256_setzero_si256();
    __m256i before = _mm256_set1_epi64x((long long)first);

    if (multiplier != 1) { /* AVX2 cannot multiply 64-bit integers. */
        tide__kernels_scalar.sums(x, count, first, multiplier);
        return;
    }
    for (size_t i = 0; i < count; i += 4) {
        __m256i v = _mm256_loadu_si256((const __m256i *)(const void *)(x + i));

        /* First sums within each half, then across. */
        v = _mm256_add_epi64(v, _mm256_slli_si256(v, 8));
        v = _mm256_add_epi64(v, _mm256_blend_epi32(zero, _mm256_permute4x64_epi64(v, 0x55), 0xf0));
        _mm256_storeu_si256((__m256i *)(void *)(x + i), _mm256_add_epi64(v, before));
        before = _mm256_add_epi64(before, _mm256_permute4x64_epi64(v, 0xff));
    }
}

/* Converts four integers to doubles with a single rounding. The two halves of each integer become
 * mantissas of 2^52 and 2^84, whose difference is exact, so only the final sum rounds. */
TARGET static inline __m256d doubles_of(__m256i x)
{
    const __m256i low_magic = _mm256_set1_epi64x(0x4330000000000000);
    const __m256i high_magic = _mm256_set1_epi64x(0x4530000080000000);
    const __m256d both_magic = _mm256_castsi256_pd(_mm256_set1_epi64x(0x4530000080100000));
    const __m256i low = _mm256_blend_epi32(low_magic, x, 0x55);
    const __m256i high = _mm256_xor_si256(_mm256_srli_epi64(x, 32), high_magic);

    return _mm256_add_pd(_mm256_sub_pd(_mm256_castsi256_pd(high), both_magic),
                         _mm256_castsi256_pd(low));
}

TARGET static void decimals(const uint64_t *x, size_t count, double divisor, uint64_t *out)
{
    const __m256d divisors = _mm256_set1_pd(divisor);
    size_t i = 0;

    for (; i + 4 <= count; i += 4) {
        __m256d v = doubles_of(_mm256_loadu_si256((const __m256i *)(const void *)(x + i)));

        if (divisor != 1) /* Division takes longer than all other steps together. */
            v = _mm256_div_pd(v, divisors);
        _mm256_storeu_pd((double *)(void *)(out + i), v);
    }
    tide__kernels_scalar.decimals(x + i, count - i, divisor, out + i);
}

const struct tide__kernels *tide__kernels_avx2(void)
{
    static const struct tide__kernels kernels = {unpack, sums, decimals};

    return __builtin_cpu_supports("avx2") ? &kernels : NULL;
}

#else

const struct tide__kernels *tide__kernels_avx2(void)
{
    return NULL;
}

#endif
