/* Kernels for processors with AVX-512 and VBMI, which process eight values at a time. */
#include "kernels_private.h"

#if defined(__x86_64__)
#include <immintrin.h>

#define TARGET __attribute__((target("avx512f,avx512bw,avx512dq,avx512vl,avx512vbmi")))

TARGET static void unpack(const uint8_t *in, unsigned width, size_t count, uint64_t base,
                          uint64_t *out)
{
    const __m512i bases = _mm512_set1_epi64((long long)base);

    if (width == 0) {
        for (size_t i = 0; i < count; i += 8)
            _mm512_storeu_si512(out + i, bases);
    } else if (width == 64) {
        for (size_t i = 0; i < count; i += 8)
            _mm512_storeu_si512(out + i, _mm512_add_epi64(bases, _mm512_loadu_si512(in + i * 8)));
    } else {
        /* Value k of eight begins at bit k * width. Selects the eight bytes from there on, and the
         * number of bits to shift. */
        const __m512i at =
            _mm512_mullo_epi64(_mm512_setr_epi64(0, 1, 2, 3, 4, 5, 6, 7), _mm512_set1_epi64(width));
        const __m512i shifts = _mm512_and_si512(at, _mm512_set1_epi64(7));
        const __m512i bytes = _mm512_add_epi8(
            _mm512_mullo_epi64(_mm512_srli_epi64(at, 3), _mm512_set1_epi64(0x0101010101010101)),
            _mm512_set1_epi64(0x0706050403020100));
        const __m512i mask = _mm512_set1_epi64((1LL << width) - 1);

        for (size_t i = 0; i < count; i += 8, in += width) {
            __m512i v = _mm512_permutexvar_epi8(bytes, _mm512_loadu_si512(in));

            v = _mm512_and_si512(_mm512_srlv_epi64(v, shifts), mask);
            _mm512_storeu_si512(out + i, _mm512_add_epi64(v, bases));
        }
    }
}

TARGET static void sums(uint64_t *x, size_t count, uint64_t first, uint64_t multiplier)
{
    const __m512i zero = _mm512_setzero_si512(), last = _mm512_set1_epi64(7);
    const __m512i by = _mm512_set1_epi64((long long)multiplier);
    __m512i before = _mm512_set1_epi64((long long)first);

    for (size_t i = 0; i < count; i += 8) {
        __m512i v = _mm512_loadu_si512(x + i);

        if (multiplier != 1)
            v = _mm512_mullo_epi64(v, by);
        v = _mm512_add_epi64(v, _mm512_alignr_epi64(v, zero, 7));
        v = _mm512_add_epi64(v, _mm512_alignr_epi64(v, zero, 6));
        v = _mm512_add_epi64(v, _mm512_alignr_epi64(v, zero, 4));
        _mm512_storeu_si512(x + i, _mm512_add_epi64(v, before));
        /* Depends only on the previous sum, so consecutive vectors wait for each other by just one
         * addition. */
        before = _mm512_add_epi64(before, _mm512_permutexvar_epi64(last, v));
    }
}

TARGET static void decimals(const uint64_t *x, size_t count, double divisor, uint64_t *out)
{
    const __m512d divisors = _mm512_set1_pd(divisor);
    size_t i = 0;

    if (divisor == 1) /* Division takes longer than all other steps together. */
        for (; i + 8 <= count; i += 8)
            _mm512_storeu_si512(out + i,
                                _mm512_castpd_si512(_mm512_cvtepi64_pd(_mm512_loadu_si512(x + i))));
    for (; i + 8 <= count; i += 8) {
        __m512d v = _mm512_cvtepi64_pd(_mm512_loadu_si512(x + i));

        _mm512_storeu_si512(out + i, _mm512_castpd_si512(_mm512_div_pd(v, divisors)));
    }
    tide__kernels_scalar.decimals(x + i, count - i, divisor, out + i);
}

const struct tide__kernels *tide__kernels_avx512(void)
{
    static const struct tide__kernels kernels = {unpack, sums, decimals};

    return __builtin_cpu_supports("avx512f") && __builtin_cpu_supports("avx512bw") &&
                   __builtin_cpu_supports("avx512dq") && __builtin_cpu_supports("avx512vl") &&
                   __builtin_cpu_supports("avx512vbmi")
               ? &kernels
               : NULL;
}

#else

const struct tide__kernels *tide__kernels_avx512(void)
{
    return NULL;
}

#endif
