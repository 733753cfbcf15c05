/* Decodes the sample values in blocks. */
#include "values_private.h"

#include <math.h>

const double tide__powers_of_ten[TIDE__EXPONENT_MAX + 1] = {1e0,  1e1,  1e2,  1e3,  1e4,  1e5,
                                                            1e6,  1e7,  1e8,  1e9,  1e10, 1e11,
                                                            1e12, 1e13, 1e14, 1e15, 1e16, 1e17};

/* Adds the corrections of decimals, which are in units of the last place. */
static enum tide_err ulps_add(const struct tide__kernels *kernels, struct tide_reader *r,
                              size_t count, uint64_t *bits)
{
    uint64_t ulps[TIDE__VALUES_ROOM];

    for (size_t at = 0; at < count; at += TIDE__MINI) {
        enum tide_err err = tide__mini_decode(
            kernels, r, count - at < TIDE__MINI ? count - at : TIDE__MINI, ulps + at);

        if (err != TIDE_OK)
            return err;
    }
    for (size_t i = 0; i < count; i++)
        bits[i] += ulps[i];
    return TIDE_OK;
}

static enum tide_err exceptions_apply(struct tide_reader *r, size_t count, uint64_t *bits)
{
    const size_t exceptions = tide_get_count(r, 9);
    size_t at = 0;

    for (size_t i = 0; i < exceptions; i++) {
        const uint64_t gap = tide_get_uvarint(r), value = tide_get_u64(r);

        if (gap >= count - at)
            return TIDE_ERR_CORRUPT;
        at += (size_t)gap;
        bits[at] = value;
    }
    return tide_get_ok(r);
}

static enum tide_err constant_decode(struct tide_reader *r, uint8_t head, size_t count,
                                     uint64_t *bits)
{
    const unsigned exponent = head >> 2;
    uint64_t value;

    if (exponent > TIDE__CONSTANT_RAW)
        return TIDE_ERR_CORRUPT;
    if (exponent == TIDE__CONSTANT_RAW) {
        value = tide_get_u64(r);
    } else {
        const double v = (double)tide_get_varint(r) / tide__powers_of_ten[exponent];

        memcpy(&value, &v, sizeof(value));
    }
    if (r->failed)
        return TIDE_ERR_CORRUPT;
    for (size_t i = 0; i < count; i++)
        bits[i] = value;
    return TIDE_OK;
}

enum tide_err tide__values_decode(const struct tide__kernels *kernels, struct tide_slice in,
                                  size_t count, uint64_t *bits, size_t *used)
{
    struct tide_reader r = tide_reader(in);
    uint64_t x[TIDE__VALUES_ROOM];
    uint8_t head, exponent = 0;
    enum tide__domain domain;
    enum tide_err err;

    if (count < 1 || count > TIDE_VALUES_MAX)
        return TIDE_ERR_CORRUPT;
    head = tide_get_byte(&r);
    domain = (enum tide__domain)(head & TIDE__DOMAIN_MASK);
    if (domain == TIDE__CONSTANT) {
        err = constant_decode(&r, head, count, bits);
        *used = in.len - r.rest.len;
        return err;
    }
    if ((head & ~TIDE__FLAGS_KNOWN) != 0)
        return TIDE_ERR_CORRUPT;
    if (domain != TIDE__BITS)
        exponent = tide_get_kind(&r, TIDE__EXPONENT_MAX);
    err = tide__integers_decode(kernels, &r, head, count, x);
    if (err != TIDE_OK)
        return err;
    if (domain == TIDE__BITS) {
        for (size_t i = 0; i < count; i++)
            bits[i] = tide__ordered(x[i]);
    } else {
        kernels->decimals(x, count, tide__powers_of_ten[exponent], bits);
    }
    if (domain == TIDE__DECIMAL_ULPS)
        err = ulps_add(kernels, &r, count, bits);
    if (err == TIDE_OK && (head & TIDE__EXCEPTIONS) != 0)
        err = exceptions_apply(&r, count, bits);
    *used = in.len - r.rest.len;
    return err;
}

enum tide_err tide_values_decode(struct tide_slice in, size_t count, uint64_t *bits, size_t *used)
{
    return tide__values_decode(tide__kernels(), in, count, bits, used);
}

bool tide__values_integers(struct tide_slice in, size_t count, uint64_t *x, unsigned *exponent)
{
    struct tide_reader r = tide_reader(in);
    const uint8_t head = tide_get_byte(&r);

    if ((head & TIDE__DOMAIN_MASK) == TIDE__CONSTANT && head >> 2 < TIDE__CONSTANT_RAW) {
        const uint64_t value = (uint64_t)tide_get_varint(&r);

        for (size_t i = 0; i < count; i++)
            x[i] = value;
        *exponent = head >> 2;
        return tide_get_end(&r) == TIDE_OK;
    }
    if ((head & ~(TIDE__DELTA | TIDE__MULTIPLIER)) != TIDE__DECIMAL)
        return false;
    *exponent = tide_get_kind(&r, TIDE__EXPONENT_MAX);
    return tide__integers_decode(tide__kernels(), &r, head, count, x) == TIDE_OK &&
           tide_get_end(&r) == TIDE_OK;
}

static bool values_rise(const uint64_t *bits, size_t count)
{
    double before = -INFINITY;

    for (size_t i = 0; i < count; i++) {
        double v;

        memcpy(&v, &bits[i], sizeof(v));
        if (!(v >= before))
            return false;
        before = v;
    }
    return true;
}

enum tide_err tide_values_pick(struct tide_slice in, size_t count,
                               const struct tide_value_picks *picks, uint64_t *picked, bool *rises)
{
    struct tide_reader r = tide_reader(in);
    const uint8_t head = tide_get_byte(&r);
    uint64_t bits[TIDE_VALUES_MAX];
    size_t used;
    enum tide_err err;

    if (count < 1 || count > TIDE_VALUES_MAX)
        return TIDE_ERR_CORRUPT;
    if ((head & ~(TIDE__DELTA | TIDE__MULTIPLIER)) == TIDE__DECIMAL) { /* Without corrections. */
        const double divisor = tide__powers_of_ten[tide_get_kind(&r, TIDE__EXPONENT_MAX)];
        int64_t *integers = (int64_t *)bits;

        err = tide__integers_pick(tide__kernels(), &r, head, count, picks, integers, rises);
        for (size_t i = 0; err == TIDE_OK && i < picks->count; i++) {
            const double v = (double)integers[i] / divisor;

            memcpy(&picked[i], &v, sizeof(v));
        }
        return err == TIDE_OK && r.rest.len > 0 ? TIDE_ERR_CORRUPT : err;
    }
    err = tide_values_decode(in, count, bits, &used);
    if (err != TIDE_OK || used != in.len)
        return err == TIDE_OK ? TIDE_ERR_CORRUPT : err;
    for (size_t i = 0; i < picks->count; i++)
        picked[i] = bits[picks->places[i] - picks->first];
    if (rises != NULL)
        *rises = values_rise(bits, count);
    return TIDE_OK;
}

bool tide_values_have_no_nan(struct tide_slice in)
{
    const unsigned head = in.len == 0 ? 0 : in.ptr[0], domain = head & TIDE__DOMAIN_MASK;

    /* Integers divided by a power of ten are never NaN. Other values would be exceptions. */
    return in.len > 0 && ((domain == TIDE__CONSTANT && head >> 2 != TIDE__CONSTANT_RAW) ||
                          (domain == TIDE__DECIMAL && (head & TIDE__EXCEPTIONS) == 0));
}
