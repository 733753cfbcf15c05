/* Encodes values. Finds the domain in which they take the fewest bytes. */
#include "values_private.h"

#include "tide/base/binary.h"
#include "tide/base/integer.h"
#include "tide/model/sample.h"

#include <math.h>

/* Number of values that are examined to find a domain. */
#define SAMPLE 64u
/* Largest correction in units of the last place. Values that were rounded two or three times need a
 * small one; larger ones would be noise. */
#define ULPS_MAX 127

/* ---- Decimals ---- */

/* Gets the integer nearest to v * 10^e. Returns false if v is not finite or the integer is too
 * large. */
static bool scaled(double v, unsigned e, int64_t *out)
{
    double x = v * tide__powers_of_ten[e];

    if (!(x > -(double)TIDE__DECIMAL_LIMIT && x < (double)TIDE__DECIMAL_LIMIT))
        return false;
    *out = (int64_t)(x < 0 ? x - 0.5 : x + 0.5);
    return *out > -TIDE__DECIMAL_LIMIT && *out < TIDE__DECIMAL_LIMIT;
}

static bool is_decimal(uint64_t bits, unsigned e, int64_t *out)
{
    return scaled(tide_value(bits), e, out) &&
           tide_value_bits((double)*out / tide__powers_of_ten[e]) == bits;
}

static bool is_special(uint64_t bits)
{
    return !isfinite(tide_value(bits)) || bits == UINT64_C(1) << 63;
}

/* Finds the smallest exponent with which most of the examined values are decimals. A decimal at one
 * exponent is one at all higher exponents. */
static bool exponent_find(const uint64_t *bits, size_t count, unsigned *out)
{
    const size_t step = count / SAMPLE + 1;
    unsigned e = 0;
    size_t seen = 0, failed = 0;

    for (size_t i = 0; i < count; i += step) {
        unsigned tried = e;
        int64_t x;

        if (is_special(bits[i]))
            continue;
        seen++;
        while (tried <= TIDE__EXPONENT_MAX && !is_decimal(bits[i], tried, &x))
            tried++;
        if (tried <= TIDE__EXPONENT_MAX)
            e = tried;
        else if (++failed > 2)
            return false;
    }
    *out = e;
    return seen > 0 && failed * 8 <= seen;
}

static int64_t ulps_between(uint64_t bits, int64_t x, unsigned e)
{
    return tide_wrapping_sub((int64_t)bits,
                             (int64_t)tide_value_bits((double)x / tide__powers_of_ten[e]));
}

/* Finds the smallest exponent with which all examined values are decimals, apart from small
 * corrections. */
static bool exponent_find_near(const uint64_t *bits, size_t count, unsigned *out)
{
    const size_t step = count / SAMPLE + 1;

    for (unsigned e = 0; e <= TIDE__EXPONENT_MAX; e++) {
        size_t seen = 0, near = 0;

        for (size_t i = 0; i < count && seen == near; i += step) {
            int64_t x;

            if (is_special(bits[i]))
                continue;
            seen++;
            if (scaled(tide_value(bits[i]), e, &x)) {
                int64_t ulps = ulps_between(bits[i], x, e);

                near += ulps >= -ULPS_MAX && ulps <= ULPS_MAX;
            }
        }
        if (seen > 0 && seen == near) {
            *out = e;
            return true;
        }
    }
    return false;
}

/* ---- A chunk ---- */

struct exceptions {
    uint16_t at[TIDE_VALUES_MAX];
    size_t count;
};

static size_t exceptions_bytes(const struct exceptions *e)
{
    return e->count == 0 ? 0 : 1 + e->count * 10;
}

static void exceptions_write(const struct exceptions *e, const uint64_t *bits, struct tide_buf *out)
{
    size_t last = 0;

    if (e->count == 0)
        return;
    tide_buf_uvarint(out, e->count);
    for (size_t i = 0; i < e->count; i++) {
        tide_buf_uvarint(out, e->at[i] - last);
        tide_buf_u64(out, bits[e->at[i]]);
        last = e->at[i];
    }
}

/* Gets the integers of all values. Values that are not decimals become exceptions and repeat the
 * previous integer. */
static void decimals_take(const uint64_t *bits, size_t count, unsigned e, int64_t *x, int64_t *ulps,
                          struct exceptions *exceptions)
{
    size_t first = count;

    exceptions->count = 0;
    for (size_t i = 0; i < count; i++) {
        bool fits = !is_special(bits[i]) && scaled(tide_value(bits[i]), e, &x[i]);
        /* NOLINTNEXTLINE(clang-analyzer-core.CallAndMessage): scaled() has set x[i]. */
        int64_t rest = fits ? ulps_between(bits[i], x[i], e) : 0;

        if (fits && ulps == NULL)
            fits = rest == 0;
        else if (fits)
            fits = rest >= -ULPS_MAX && rest <= ULPS_MAX;
        if (ulps != NULL)
            ulps[i] = fits ? rest : 0;
        if (fits) {
            first = first == count ? i : first;
            continue;
        }
        exceptions->at[exceptions->count++] = (uint16_t)i;
        x[i] = first < i ? x[i - 1] : 0;
    }
    for (size_t i = 0; i < first && first < count; i++)
        x[i] = x[first];
}

static bool constant_write(const uint64_t *bits, size_t count, struct tide_buf *out)
{
    int64_t x;

    for (size_t i = 1; i < count; i++)
        if (bits[i] != bits[0])
            return false;
    for (unsigned e = 0; e < TIDE__CONSTANT_RAW; e++) {
        if (is_decimal(bits[0], e, &x) && tide_uvarint_bytes(tide_zigzag(x)) < 8) {
            tide_buf_byte(out, (uint8_t)(TIDE__CONSTANT | e << 2));
            tide_buf_varint(out, x);
            return true;
        }
    }
    tide_buf_byte(out, (uint8_t)(TIDE__CONSTANT | TIDE__CONSTANT_RAW << 2));
    tide_buf_u64(out, bits[0]);
    return true;
}

/* One way to encode a chunk. */
struct candidate {
    enum tide__domain domain;
    unsigned exponent;
    struct tide__integers integers;
    int64_t ulps[TIDE_VALUES_MAX];
    struct tide__minis ulps_plans;
    struct exceptions exceptions;
    size_t bytes;
};

static void candidate_decimal(const uint64_t *bits, size_t count, enum tide__domain domain,
                              unsigned exponent, struct candidate *c)
{
    int64_t x[TIDE_VALUES_MAX];

    c->domain = domain;
    c->exponent = exponent;
    decimals_take(bits, count, exponent, x, domain == TIDE__DECIMAL_ULPS ? c->ulps : NULL,
                  &c->exceptions);
    tide__integers_plan(x, count, false, &c->integers);
    c->bytes = 2 + c->integers.bytes + exceptions_bytes(&c->exceptions);
    if (domain == TIDE__DECIMAL_ULPS) {
        tide__minis_plan(c->ulps, count, &c->ulps_plans);
        c->bytes += c->ulps_plans.bytes;
    }
}

static void candidate_bits(const uint64_t *bits, size_t count, struct candidate *c)
{
    int64_t x[TIDE_VALUES_MAX];

    c->domain = TIDE__BITS;
    c->exceptions.count = 0;
    for (size_t i = 0; i < count; i++)
        x[i] = (int64_t)tide__ordered(bits[i]);
    tide__integers_plan(x, count, true, &c->integers);
    c->bytes = 1 + c->integers.bytes;
}

static void candidate_write(const struct candidate *c, const uint64_t *bits, size_t count,
                            struct tide_buf *out)
{
    unsigned head = c->domain | tide__integers_flags(&c->integers);

    head |= c->exceptions.count > 0 ? TIDE__EXCEPTIONS : 0;
    tide_buf_byte(out, (uint8_t)head);
    if (c->domain != TIDE__BITS)
        tide_buf_byte(out, (uint8_t)c->exponent);
    tide__integers_write(&c->integers, count, out);
    if (c->domain == TIDE__DECIMAL_ULPS)
        tide__minis_write(&c->ulps_plans, c->ulps, count, out);
    exceptions_write(&c->exceptions, bits, out);
}

void tide_values_encode(const uint64_t *bits, size_t count, struct tide_buf *out)
{
    struct candidate best, other;
    bool found = true;
    unsigned exponent;

    if (constant_write(bits, count, out))
        return;
    if (exponent_find(bits, count, &exponent))
        candidate_decimal(bits, count, TIDE__DECIMAL, exponent, &best);
    else if (exponent_find_near(bits, count, &exponent))
        candidate_decimal(bits, count, TIDE__DECIMAL_ULPS, exponent, &best);
    else
        found = false;
    /* If decimals are long or have many exceptions, raw bits may be smaller. */
    if (!found) {
        candidate_bits(bits, count, &best);
    } else if (best.domain == TIDE__DECIMAL_ULPS || best.exceptions.count > 8 ||
               best.bytes > 3 * count) {
        candidate_bits(bits, count, &other);
        if (other.bytes < best.bytes)
            best = other;
    }
    candidate_write(&best, bits, count, out);
}
