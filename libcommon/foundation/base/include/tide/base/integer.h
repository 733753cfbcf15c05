/* Integer arithmetic without undefined overflow. */
#ifndef TIDE_BASE_INTEGER_H
#define TIDE_BASE_INTEGER_H

#include <stdckdint.h>
#include <stdint.h>

/* These two compute modulo 2^64, so a difference can always be added back. */
static inline int64_t tide_wrapping_add(int64_t a, int64_t b)
{
    return (int64_t)((uint64_t)a + (uint64_t)b);
}

static inline int64_t tide_wrapping_sub(int64_t a, int64_t b)
{
    return (int64_t)((uint64_t)a - (uint64_t)b);
}

/* Returns the sum, or the limit of int64_t that it exceeds. */
static inline int64_t tide_saturating_add(int64_t a, int64_t b)
{
    int64_t sum;

    if (ckd_add(&sum, a, b))
        return b < 0 ? INT64_MIN : INT64_MAX;
    return sum;
}

/* Divides and rounds towards minus infinity. divisor is positive. */
static inline int64_t tide_floor_div(int64_t v, int64_t divisor)
{
    return v / divisor - (v % divisor < 0);
}

/* Returns the absolute value, also of INT64_MIN. */
static inline uint64_t tide_magnitude(int64_t v)
{
    return v < 0 ? 0 - (uint64_t)v : (uint64_t)v;
}

static inline int64_t tide_max_i64(int64_t a, int64_t b)
{
    return a > b ? a : b;
}

static inline int64_t tide_min_i64(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

static inline uint64_t tide_max_u64(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static inline uint64_t tide_min_u64(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* Returns a - b, or 0 if b is larger. */
static inline uint64_t tide_excess_u64(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

/* Returns the number of significant bits: 0 for 0. */
static inline unsigned tide_bit_width(uint64_t v)
{
    return v == 0 ? 0 : 64 - (unsigned)__builtin_clzll(v);
}

/* Returns the greatest common divisor. If one number is 0, that is the other one. */
static inline uint64_t tide_gcd(uint64_t a, uint64_t b)
{
    while (b != 0) {
        const uint64_t rest = a % b;

        a = b;
        b = rest;
    }
    return a;
}

#endif
