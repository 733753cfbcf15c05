#include "fixed_point_private.h"

#include <math.h>

#define RADIX (INT64_C(1) << 32)
#define DIGIT_BITS ((size_t)32)
#define FRACTION_BITS (TIDE__WIDE_FRACTION_DIGITS * DIGIT_BITS)
/* The position of the last bit of the smallest double, 2^-1074. */
#define DOUBLE_LAST_BIT (FRACTION_BITS - 1074)
#define DOUBLE_BITS 53
/* Digits of a quotient. Two divisions may lose one each, and the first may have a single bit. */
#define QUOTIENT_DIGITS 5

/* ---- Additions ---- */

/* Adds v, which is below 2^34, to digit i. What lies above the highest digit is lost; only corrupt
 * numbers from other processes have that much. */
static void digit_add(struct tide__wide *w, size_t i, int64_t v)
{
    if (v == 0)
        return;
    if (w->low == w->high)
        w->low = w->high = (uint32_t)i;
    if (i < w->low)
        w->low = (uint32_t)i;
    for (; v != 0 && i < TIDE__WIDE_DIGITS; i++) {
        v += w->digit[i];
        w->digit[i] = v % RADIX;
        v /= RADIX;
        if (i >= w->high)
            w->high = (uint32_t)i + 1;
    }
}

/* Adds v * 2^bit, or subtracts it. */
static void bits_add(struct tide__wide *w, uint64_t v, size_t bit, bool negative)
{
    const size_t i = bit / DIGIT_BITS;
    const uint64_t lower = (v & UINT32_MAX) << (bit % DIGIT_BITS);
    const uint64_t upper = (v >> DIGIT_BITS) << (bit % DIGIT_BITS);
    const int64_t sign = negative ? -1 : 1;

    digit_add(w, i, sign * (int64_t)(lower & UINT32_MAX));
    digit_add(w, i + 1, sign * (int64_t)((lower >> DIGIT_BITS) + (upper & UINT32_MAX)));
    digit_add(w, i + 2, sign * (int64_t)(upper >> DIGIT_BITS));
}

/* Splits a finite double into an integer below 2^53 and the position of its last bit. */
static uint64_t split(double v, size_t *bit)
{
    int exponent;
    double fraction = frexp(fabs(v), &exponent);
    int last = exponent - DOUBLE_BITS + 1074; /* Counts from the last bit of all doubles. */

    if (last < 0) { /* A subnormal number has fewer bits. */
        fraction = ldexp(fraction, last);
        last = 0;
    }
    *bit = DOUBLE_LAST_BIT + (size_t)last;
    return (uint64_t)ldexp(fraction, DOUBLE_BITS);
}

void tide__wide_add(struct tide__wide *w, double v)
{
    size_t bit;
    uint64_t integer = split(v, &bit);

    bits_add(w, integer, bit, v < 0);
}

void tide__wide_add_square(struct tide__wide *w, double v)
{
    size_t bit;
    uint64_t integer = split(v, &bit);
    uint64_t lower = integer & UINT32_MAX;
    uint64_t upper = integer >> DIGIT_BITS;

    bit = 2 * bit - FRACTION_BITS;
    bits_add(w, lower * lower, bit, false);
    bits_add(w, 2 * lower * upper, bit + DIGIT_BITS, false);
    bits_add(w, upper * upper, bit + 2 * DIGIT_BITS, false);
}

void tide__wide_merge(struct tide__wide *w, const struct tide__wide *other)
{
    for (size_t i = other->low; i < other->high; i++)
        digit_add(w, i, other->digit[i]);
}

/* ---- Bytes ---- */

void tide__wide_write(const struct tide__wide *w, struct tide_buf *out)
{
    tide_buf_uvarint(out, w->low);
    tide_buf_uvarint(out, w->high - w->low);
    for (size_t i = w->low; i < w->high; i++)
        tide_buf_varint(out, w->digit[i]);
}

void tide__wide_read(struct tide__wide *w, struct tide_reader *in)
{
    *w = (struct tide__wide){0};
    w->low = (uint32_t)tide_get_uvarint_max(in, TIDE__WIDE_DIGITS);
    w->high = w->low + (uint32_t)tide_get_uvarint_max(in, TIDE__WIDE_DIGITS - w->low);
    for (size_t i = w->low; i < w->high; i++) {
        w->digit[i] = tide_get_varint(in);
        if (w->digit[i] >= RADIX || w->digit[i] <= -RADIX) {
            w->digit[i] = 0;
            tide_get_fail(in);
        }
    }
}

/* ---- Results ---- */

/* An absolute value and its sign. The first and the last digit of [low, high) are not 0. */
struct magnitude {
    uint32_t digit[TIDE__WIDE_DIGITS];
    size_t low;
    size_t high;
    bool negative;
    bool inexact; /* The true absolute value is larger, by less than 1 in digit `low`. */
};

static uint32_t digit_at(const struct magnitude *m, size_t i)
{
    return i >= m->low && i < m->high ? m->digit[i] : 0;
}

static void trim(struct magnitude *m)
{
    while (m->high > m->low && m->digit[m->high - 1] == 0)
        m->high--;
    /* If the number is inexact, its lowest digit has a meaning even if it is 0. */
    while (!m->inexact && m->low < m->high && m->digit[m->low] == 0)
        m->low++;
}

static void negate(struct magnitude *m)
{
    uint64_t carry = 1;

    m->negative = true;
    for (size_t i = m->low; i < m->high; i++) {
        carry += UINT32_MAX - m->digit[i];
        m->digit[i] = (uint32_t)carry;
        carry >>= DIGIT_BITS;
    }
    if (carry != 0 && m->high < TIDE__WIDE_DIGITS)
        m->digit[m->high++] = 1;
}

static void magnitude_of(const struct tide__wide *w, struct magnitude *m)
{
    int64_t carry = 0;

    *m = (struct magnitude){.low = w->low, .high = w->high};
    for (size_t i = m->low; i < m->high; i++) {
        int64_t v = w->digit[i] + carry;

        carry = v >= RADIX ? 1 : v < 0 ? -1 : 0;
        m->digit[i] = (uint32_t)(v - carry * RADIX);
    }
    if (carry > 0 && m->high < TIDE__WIDE_DIGITS)
        m->digit[m->high++] = 1;
    else if (carry < 0)
        negate(m);
    trim(m);
}

/* Divides by n and rounds down, if the quotient has too many digits. A number that is already
 * inexact gets no further digits, so that rounding down twice is the same as rounding once. */
static void divide(struct magnitude *m, uint32_t n)
{
    const size_t end = m->high > QUOTIENT_DIGITS ? m->high - QUOTIENT_DIGITS : 0;
    size_t i = m->high;
    uint64_t rest = 0;

    while (i > end && (i > m->low || (rest != 0 && !m->inexact))) {
        i--;
        rest = rest << DIGIT_BITS | digit_at(m, i);
        m->digit[i] = (uint32_t)(rest / n);
        rest %= n;
    }
    m->inexact = m->inexact || rest != 0 || i > m->low;
    m->low = i;
    trim(m);
}

/* Returns the 64 bits from a position on. */
static uint64_t bits_from(const struct magnitude *m, size_t bit)
{
    const size_t i = bit / DIGIT_BITS;
    const size_t shift = bit % DIGIT_BITS;
    uint64_t bits = (uint64_t)digit_at(m, i + 1) << DIGIT_BITS | digit_at(m, i);

    if (shift == 0)
        return bits;
    return bits >> shift | (uint64_t)digit_at(m, i + 2) << (2 * DIGIT_BITS - shift);
}

/* Returns true if a bit below the position is set. */
static bool any_below(const struct magnitude *m, size_t bit)
{
    const size_t end = bit / DIGIT_BITS;

    for (size_t i = m->low; i < end && i < m->high; i++)
        if (m->digit[i] != 0)
            return true;
    return m->inexact || (digit_at(m, end) & ((1U << (bit % DIGIT_BITS)) - 1)) != 0;
}

static double nearest(const struct magnitude *m)
{
    size_t top = m->high * DIGIT_BITS;
    size_t last;
    uint64_t integer;
    double v;

    if (m->high == m->low)
        return 0;
    for (uint32_t digit = m->digit[m->high - 1]; digit <= UINT32_MAX / 2; digit *= 2)
        top--;
    last = top > DOUBLE_LAST_BIT + DOUBLE_BITS ? top - DOUBLE_BITS : DOUBLE_LAST_BIT;
    integer = bits_from(m, last);
    if ((bits_from(m, last - 1) & 1) != 0 && ((integer & 1) != 0 || any_below(m, last - 1)))
        integer++;
    v = ldexp((double)integer, (int)last - (int)FRACTION_BITS);
    return m->negative && v != 0 ? -v : v;
}

double tide__wide_mean(const struct tide__wide *w, uint32_t n)
{
    struct magnitude m;

    magnitude_of(w, &m);
    if (n != 1)
        divide(&m, n);
    return nearest(&m);
}

/* The variance is (n * squares - sum^2) / n^2. */
double tide__wide_variance(const struct tide__wide *sum, const struct tide__wide *squares,
                           uint32_t n)
{
    struct tide__wide w = {0};
    struct magnitude m;

    magnitude_of(squares, &m);
    for (size_t i = m.low; i < m.high; i++)
        bits_add(&w, (uint64_t)m.digit[i] * n, i * DIGIT_BITS, false);
    magnitude_of(sum, &m);
    for (size_t i = m.low; i < m.high; i++)
        for (size_t j = m.low; j < m.high; j++)
            if (i + j >= TIDE__WIDE_FRACTION_DIGITS) /* Always, as the last bit is 2^-1074. */
                bits_add(&w, (uint64_t)m.digit[i] * m.digit[j],
                         (i + j - TIDE__WIDE_FRACTION_DIGITS) * DIGIT_BITS, true);
    magnitude_of(&w, &m);
    divide(&m, n);
    divide(&m, n);
    return nearest(&m);
}
