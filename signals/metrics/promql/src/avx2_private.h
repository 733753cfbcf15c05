/* Loops that are compiled twice: for every processor, and for those with AVX2. */
#ifndef TIDE_PROMQL_AVX2_PRIVATE_H
#define TIDE_PROMQL_AVX2_PRIVATE_H

/* The body of both functions. */
#define TIDE__TWICE static inline __attribute__((always_inline))

#if defined(__x86_64__)
#define TIDE__AVX2 __attribute__((target("avx2,fma")))
static inline bool tide__has_avx2(void)
{
    return __builtin_cpu_supports("avx2") && __builtin_cpu_supports("fma");
}
#else
#define TIDE__AVX2
static inline bool tide__has_avx2(void)
{
    return false;
}
#endif

#endif
