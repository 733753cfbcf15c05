/* Unpacks four fields at a time with AVX2. It uses only integer operations and one exact division
 * per value, so the results equal those of the scalar code. */
#include "pack_private.h"

#if defined(__x86_64__)
#include <immintrin.h>

#define LANES 4
#define TARGET __attribute__((target("avx2")))
#define TARGET_INLINE static inline __attribute__((target("avx2"), always_inline))

/* Returns the four fields at these bit positions. */
TARGET_INLINE __m256i fields_at(const uint8_t *fields, __m256i pos, __m256i mask)
{
    const __m256i seven = _mm256_set1_epi64x(7);
    __m256i bytes = _mm256_srli_epi64(pos, 3);
    __m256i words = _mm256_i64gather_epi64((const long long *)(const void *)fields, bytes, 1);

    return _mm256_and_si256(_mm256_srlv_epi64(words, _mm256_and_si256(pos, seven)), mask);
}

/* Returns a, a+b, a+b+c, a+b+c+d. */
TARGET_INLINE __m256i running_sum(__m256i v)
{
    const __m256i zero = _mm256_setzero_si256();
    /* Adds to each lane the one below it, then the sum two lanes below. */
    __m256i one = _mm256_blend_epi32(_mm256_permute4x64_epi64(v, 0x90), zero, 0x03);
    __m256i two;

    v = _mm256_add_epi64(v, one);
    two = _mm256_blend_epi32(_mm256_permute4x64_epi64(v, 0x40), zero, 0x0f);
    return _mm256_add_epi64(v, two);
}

TARGET static void unpack(struct tide__packed *p, size_t pos, size_t n, double *values)
{
    const __m256d magic = _mm256_set1_pd(TIDE__PACK_MAGIC);
    const __m256d divisor = _mm256_set1_pd(p->divisor);
    const __m256i mask = _mm256_set1_epi64x((long long)(((uint64_t)1 << p->width) - 1));
    const __m256i step = _mm256_set1_epi64x((long long)p->step);
    const __m256i stride = _mm256_set1_epi64x((long long)LANES * p->width);
    const bool divides = p->divisor != 1;
    __m256i at = _mm256_add_epi64(
        _mm256_set1_epi64x((long long)pos),
        _mm256_setr_epi64x(0, p->width, 2 * (long long)p->width, 3 * (long long)p->width));
    __m256i base = _mm256_set1_epi64x((long long)p->base);

    for (size_t i = 0; i + LANES <= n; i += LANES) {
        __m256i whole = fields_at(p->fields, at, mask);
        __m256d value;

        if (p->is_differences) {
            whole = _mm256_add_epi64(base, running_sum(_mm256_add_epi64(whole, step)));
            base = _mm256_permute4x64_epi64(whole, 0xff);
        } else {
            whole = _mm256_add_epi64(base, whole);
        }
        at = _mm256_add_epi64(at, stride);
        value = _mm256_sub_pd(
            _mm256_castsi256_pd(_mm256_add_epi64(whole, _mm256_castpd_si256(magic))), magic);
        if (divides)
            value = _mm256_div_pd(value, divisor);
        _mm256_storeu_pd(values + i, value);
    }
    if (p->is_differences)
        p->base = (uint64_t)_mm256_extract_epi64(base, 0);
}

size_t tide__unpack_avx2(struct tide__packed *p, size_t *pos, size_t n, double *values)
{
    n = n / LANES * LANES;
    if (n == 0 || !__builtin_cpu_supports("avx2"))
        return 0;
    unpack(p, *pos, n, values);
    *pos += n * p->width;
    return n;
}

#else

size_t tide__unpack_avx2(struct tide__packed *p, size_t *pos, size_t n, double *values)
{
    (void)p;
    (void)pos;
    (void)n;
    (void)values;
    return 0;
}

#endif
