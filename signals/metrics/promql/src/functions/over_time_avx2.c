/* Computes sums, means, extremes and variances of four windows at a time. Each lane does the
 * additions of one window in their original order, without fused multiply-add. The results
 * therefore equal those of the scalar code bit for bit. */
#include "numeric_private.h"

#if defined(__x86_64__)
#include <immintrin.h>

#define LANES 4
#define TARGET __attribute__((target("avx2")))
#define TARGET_INLINE static inline __attribute__((target("avx2"), always_inline))

/* Four consecutive steps. None of their windows is empty. */
struct group {
    const double *values;
    const double *start[LANES]; /* The first sample of each window. */
    __m128i lo;
    __m128i last; /* hi - 1 for each window. */
    __m128i counts;
    uint32_t first; /* `lo` of lane 0. */
    /* Length of the shortest window. For a regular series all have this length. */
    uint32_t count_min;
    uint32_t count_max;
    bool is_contiguous; /* Each window starts one sample after the previous one. */
};

/* Compensated sums, or extremes in `sum`. */
struct lanes {
    __m256d sum;
    __m256d lost;
};

TARGET_INLINE bool group_init(struct group *g, const struct tide__windows *w, const double *values,
                              size_t s)
{
    uint32_t counts[LANES];

    g->values = values;
    g->first = w->lo[s];
    g->count_min = UINT32_MAX;
    g->count_max = 0;
    g->is_contiguous = true;
    for (size_t i = 0; i < LANES; i++) {
        counts[i] = w->hi[s + i] - w->lo[s + i];
        if (counts[i] < g->count_min)
            g->count_min = counts[i];
        if (counts[i] > g->count_max)
            g->count_max = counts[i];
        g->is_contiguous &= w->lo[s + i] == w->lo[s] + i;
        g->start[i] = values + w->lo[s + i];
    }
    g->lo = _mm_loadu_si128((const __m128i *)(const void *)(w->lo + s));
    g->last = _mm_sub_epi32(_mm_loadu_si128((const __m128i *)(const void *)(w->hi + s)),
                            _mm_set1_epi32(1));
    g->counts = _mm_loadu_si128((const __m128i *)(const void *)counts);
    return g->count_min > 0;
}

/* Loads sample k of each window, or the last sample of a shorter one. Indices are below 2^31,
 * because the limit on a query's samples is far lower. */
TARGET_INLINE __m256d group_load(const struct group *g, uint32_t k)
{
    __m128i at;

    if (g->is_contiguous && k < g->count_min)
        return _mm256_loadu_pd(g->values + g->first + k);
    at = _mm_min_epu32(_mm_add_epi32(g->lo, _mm_set1_epi32((int)k)), g->last);
    return _mm256_i32gather_pd(g->values, at, 8);
}

/* Loads samples k to k + 3, which all windows must have. Four loads and a transposition are faster
 * than a gather if the windows are far apart. */
TARGET_INLINE void group_load_4(const struct group *g, uint32_t k, __m256d out[4])
{
    __m256d a = _mm256_loadu_pd(g->start[0] + k), b = _mm256_loadu_pd(g->start[1] + k);
    __m256d c = _mm256_loadu_pd(g->start[2] + k), d = _mm256_loadu_pd(g->start[3] + k);
    __m256d ab_even = _mm256_unpacklo_pd(a, b), ab_odd = _mm256_unpackhi_pd(a, b);
    __m256d cd_even = _mm256_unpacklo_pd(c, d), cd_odd = _mm256_unpackhi_pd(c, d);

    out[0] = _mm256_permute2f128_pd(ab_even, cd_even, 0x20);
    out[1] = _mm256_permute2f128_pd(ab_odd, cd_odd, 0x20);
    out[2] = _mm256_permute2f128_pd(ab_even, cd_even, 0x31);
    out[3] = _mm256_permute2f128_pd(ab_odd, cd_odd, 0x31);
}

TARGET_INLINE __m256d absolute(__m256d v)
{
    return _mm256_andnot_pd(_mm256_set1_pd(-0.0), v);
}

/* Does the same as tide__kahan_add(), without its special case for infinities. This is safe because
 * an infinite or NaN sum stays so, and `lost` is then ignored. */
TARGET_INLINE struct lanes add(struct lanes k, __m256d v)
{
    __m256d sum = _mm256_add_pd(k.sum, v);
    __m256d swap = _mm256_cmp_pd(absolute(k.sum), absolute(v), _CMP_GE_OQ);
    __m256d large = _mm256_blendv_pd(v, k.sum, swap);
    __m256d small = _mm256_blendv_pd(k.sum, v, swap);
    __m256d lost = _mm256_add_pd(_mm256_sub_pd(large, sum), small);

    return (struct lanes){sum, _mm256_add_pd(k.lost, lost)};
}

TARGET_INLINE struct lanes extreme(struct lanes k, __m256d v, bool is_max)
{
    __m256d better =
        is_max ? _mm256_cmp_pd(v, k.sum, _CMP_GT_OQ) : _mm256_cmp_pd(v, k.sum, _CMP_LT_OQ);
    __m256d nothing_yet = _mm256_cmp_pd(k.sum, k.sum, _CMP_UNORD_Q);

    return (struct lanes){_mm256_blendv_pd(k.sum, v, _mm256_or_pd(better, nothing_yet)), k.lost};
}

TARGET_INLINE struct lanes advance(enum tide__reduction reduction, struct lanes k, __m256d v)
{
    if (reduction == TIDE__REDUCE_SUM || reduction == TIDE__REDUCE_AVG)
        return add(k, v);
    return extreme(k, v, reduction == TIDE__REDUCE_MAX);
}

TARGET_INLINE struct lanes blend(struct lanes a, struct lanes b, __m256d take_b)
{
    return (struct lanes){_mm256_blendv_pd(a.sum, b.sum, take_b),
                          _mm256_blendv_pd(a.lost, b.lost, take_b)};
}

TARGET_INLINE struct lanes group_reduce(enum tide__reduction reduction, const struct group *g)
{
    __m256d zero = _mm256_setzero_pd();
    bool from_zero = reduction == TIDE__REDUCE_SUM;
    struct lanes k = {from_zero ? zero : group_load(g, 0), zero};
    uint32_t i = from_zero ? 0 : 1;

    for (; !g->is_contiguous && i + 4 <= g->count_min; i += 4) {
        __m256d v[4];

        group_load_4(g, i, v);
        for (size_t j = 0; j < 4; j++)
            k = advance(reduction, k, v[j]);
    }
    for (; i < g->count_min; i++)
        k = advance(reduction, k, group_load(g, i));
    for (; i < g->count_max; i++) {
        __m128i longer = _mm_cmpgt_epi32(g->counts, _mm_set1_epi32((int)i));
        __m256d mask = _mm256_castsi256_pd(_mm256_cvtepi32_epi64(longer));

        k = blend(k, advance(reduction, k, group_load(g, i)), mask);
    }
    return k;
}

/* Returns false if a lane needs the scalar code, which is the case for a mean whose sum is not
 * finite. */
TARGET_INLINE bool group_finish(enum tide__reduction reduction, const struct group *g,
                                struct lanes k, double *out)
{
    __m256d infinity = _mm256_set1_pd(INFINITY);
    __m256d size = absolute(k.sum);
    __m256d result = k.sum;

    if (reduction == TIDE__REDUCE_SUM) {
        result = _mm256_blendv_pd(_mm256_add_pd(k.sum, k.lost), k.sum,
                                  _mm256_cmp_pd(size, infinity, _CMP_EQ_OQ));
    } else if (reduction == TIDE__REDUCE_AVG) {
        __m256d n = _mm256_cvtepi32_pd(g->counts);

        if (_mm256_movemask_pd(_mm256_cmp_pd(size, infinity, _CMP_LT_OQ)) != (1 << LANES) - 1)
            return false;
        result = _mm256_add_pd(_mm256_div_pd(k.sum, n), _mm256_div_pd(k.lost, n));
    }
    _mm256_storeu_pd(out, result);
    return true;
}

static void reduce_steps(enum tide__reduction reduction, const struct tide__windows *w,
                         const double *values, size_t step, size_t end, double *out)
{
    for (size_t s = step; s < end; s++)
        if (w->hi[s] > w->lo[s])
            out[s] = tide__window_reduce(reduction, values + w->lo[s], w->hi[s] - w->lo[s]);
}

TARGET_INLINE void reduce_all(enum tide__reduction reduction, const struct tide__windows *w,
                              const double *values, double *out)
{
    size_t s = 0;

    for (; s + LANES <= w->step_count; s += LANES) {
        struct group g;

        if (!group_init(&g, w, values, s) ||
            !group_finish(reduction, &g, group_reduce(reduction, &g), out + s))
            reduce_steps(reduction, w, values, s, s + LANES, out);
    }
    reduce_steps(reduction, w, values, s, w->step_count, out);
}

/* Expands the loops once for each reduction, so that the compiler can inline the operation. */
TARGET static void reduce_avx2(enum tide__reduction reduction, const struct tide__windows *w,
                               const double *values, double *out)
{
    switch (reduction) {
    case TIDE__REDUCE_SUM:
        reduce_all(TIDE__REDUCE_SUM, w, values, out);
        break;
    case TIDE__REDUCE_AVG:
        reduce_all(TIDE__REDUCE_AVG, w, values, out);
        break;
    case TIDE__REDUCE_MIN:
        reduce_all(TIDE__REDUCE_MIN, w, values, out);
        break;
    case TIDE__REDUCE_MAX:
        reduce_all(TIDE__REDUCE_MAX, w, values, out);
        break;
    }
}

/* The running mean of four windows, and the sum of the squared distances from it. */
struct spread {
    struct lanes mean;
    struct lanes squares;
};

/* Adds sample n of each window like tide__window_variance(). */
TARGET_INLINE struct spread spread_add(struct spread s, __m256d v, __m256d n)
{
    const __m256d difference = _mm256_sub_pd(v, _mm256_add_pd(s.mean.sum, s.mean.lost));
    const struct lanes mean = add(s.mean, _mm256_div_pd(difference, n));
    const __m256d rest = _mm256_sub_pd(v, _mm256_add_pd(mean.sum, mean.lost));

    return (struct spread){mean, add(s.squares, _mm256_mul_pd(difference, rest))};
}

/* Adds the samples from i on, and computes the variances. Returns false if a result is not finite;
 * an intermediate value may then have been infinite, and the scalar code must decide. */
TARGET_INLINE bool spread_finish(const struct group *g, uint32_t i, struct spread s, double *out)
{
    const __m256d infinity = _mm256_set1_pd(INFINITY);
    __m256d result;

    for (; i < g->count_max; i++) {
        const struct spread next = spread_add(s, group_load(g, i), _mm256_set1_pd((double)(i + 1)));
        const __m128i longer = _mm_cmpgt_epi32(g->counts, _mm_set1_epi32((int)i));
        const __m256d mask = _mm256_castsi256_pd(_mm256_cvtepi32_epi64(longer));

        s.mean = blend(s.mean, next.mean, mask);
        s.squares = blend(s.squares, next.squares, mask);
    }
    result =
        _mm256_div_pd(_mm256_add_pd(s.squares.sum, s.squares.lost), _mm256_cvtepi32_pd(g->counts));
    if (_mm256_movemask_pd(_mm256_cmp_pd(absolute(result), infinity, _CMP_LT_OQ)) !=
        (1 << LANES) - 1)
        return false;
    _mm256_storeu_pd(out, result);
    return true;
}

/* Computes the variances of two groups. Each sample waits for the division of the one before it, so
 * the groups take turns. */
TARGET_INLINE bool groups_variance(const struct group g[2], double *out)
{
    const __m256d zero = _mm256_setzero_pd();
    const uint32_t count = g[0].count_min < g[1].count_min ? g[0].count_min : g[1].count_min;
    struct spread a = {{zero, zero}, {zero, zero}}, b = a;
    uint32_t i = 0;

    for (; i + 4 <= count; i += 4) {
        __m256d x[4], y[4];

        group_load_4(&g[0], i, x);
        group_load_4(&g[1], i, y);
        for (uint32_t k = 0; k < 4; k++) {
            const __m256d n = _mm256_set1_pd((double)(i + k + 1));

            a = spread_add(a, x[k], n);
            b = spread_add(b, y[k], n);
        }
    }
    return spread_finish(&g[0], i, a, out) && spread_finish(&g[1], i, b, out + LANES);
}

static void variance_steps(const struct tide__windows *w, const double *values, size_t step,
                           size_t end, double *out)
{
    for (size_t s = step; s < end; s++)
        if (w->hi[s] > w->lo[s])
            out[s] = tide__window_variance(values + w->lo[s], w->hi[s] - w->lo[s]);
}

TARGET static void variance_avx2(const struct tide__windows *w, const double *values, double *out)
{
    const size_t both = 2 * (size_t)LANES;
    size_t s = 0;

    for (; s + both <= w->step_count; s += both) {
        struct group g[2];

        if (!group_init(&g[0], w, values, s) || !group_init(&g[1], w, values, s + LANES) ||
            !groups_variance(g, out + s))
            variance_steps(w, values, s, s + both, out);
    }
    variance_steps(w, values, s, w->step_count, out);
}

/* Here the lanes are the four sums of one window, so that instant queries gain as well. */
TARGET static bool regression_avx2(const int64_t *times_ms, const double *values, size_t count,
                                   int64_t at_ms, struct tide__regression_sums *out)
{
    const __m256d one = _mm256_set1_pd(1);
    struct lanes k = {_mm256_setzero_pd(), _mm256_setzero_pd()};
    double sums[LANES];

    for (size_t i = 0; i < count; i++) {
        const __m256d x = _mm256_set1_pd((double)(times_ms[i] - at_ms) / 1e3);

        /* (x, y, y, x) * (1, 1, x, x) */
        k = add(k, _mm256_mul_pd(_mm256_blend_pd(x, _mm256_broadcast_sd(values + i), 6),
                                 _mm256_blend_pd(one, x, 12)));
    }
    _mm256_storeu_pd(sums, _mm256_add_pd(k.sum, k.lost));
    *out = (struct tide__regression_sums){sums[0], sums[1], sums[2], sums[3]};
    return isfinite(out->y) && isfinite(out->xy);
}

bool tide__regression_sums_avx2(const int64_t *times_ms, const double *values, size_t count,
                                int64_t at_ms, struct tide__regression_sums *out)
{
    return __builtin_cpu_supports("avx2") && regression_avx2(times_ms, values, count, at_ms, out);
}

bool tide__windows_variance_avx2(const struct tide__windows *w, const double *values, double *out)
{
    if (!__builtin_cpu_supports("avx2"))
        return false;
    variance_avx2(w, values, out);
    return true;
}

bool tide__windows_reduce_avx2(enum tide__reduction reduction, const struct tide__windows *w,
                               const double *values, double *out)
{
    if (!__builtin_cpu_supports("avx2"))
        return false;
    reduce_avx2(reduction, w, values, out);
    return true;
}

#else

bool tide__regression_sums_avx2(const int64_t *times_ms, const double *values, size_t count,
                                int64_t at_ms, struct tide__regression_sums *out)
{
    (void)times_ms;
    (void)values;
    (void)count;
    (void)at_ms;
    (void)out;
    return false;
}

bool tide__windows_reduce_avx2(enum tide__reduction reduction, const struct tide__windows *w,
                               const double *values, double *out)
{
    (void)reduction;
    (void)w;
    (void)values;
    (void)out;
    return false;
}

bool tide__windows_variance_avx2(const struct tide__windows *w, const double *values, double *out)
{
    (void)w;
    (void)values;
    (void)out;
    return false;
}

#endif
