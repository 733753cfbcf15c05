/* Packed chunks consist of fields of equal width, so a decoder knows where each field is without
 * having read the others. The fields are one of these, beginning with the cheapest to read:
 * - the bits of the values, minus the smallest;
 * - if all values are decimals, value = k / 10^e with integers k: k minus the smallest k;
 * - the differences of neighbouring k, minus the smallest difference.
 * Most metrics are integers or decimals with few digits, which take a few bits each. */
#include "pack_private.h"

#include "tide/base/assert.h"
#include "tide/base/binary.h"
#include "tide/base/integer.h"
#include "tide/model/sample.h"

#define WIDTH_MAX TIDE__PACK_WIDTH_MAX
#define EXPONENT_MAX 9u
#define MAGIC TIDE__PACK_MAGIC
#define WHOLE_MAX 2251799813685247.0
/* Length of the header: mode and exponent, width, base, and with MODE_DIFFERENCES also the smallest
 * difference. */
#define HEADER_BYTES 10u
#define HEADER_BYTES_MAX 14u

enum mode { MODE_BITS, MODE_DECIMALS, MODE_DIFFERENCES };

static const double powers[EXPONENT_MAX + 1] = {1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9};

/* ---- Packing ---- */

/* Gets the integer k with k / 10^e == v, to the bit. Returns false if there is none. */
static inline bool whole_of(double v, unsigned e, int64_t *k)
{
    double scaled = v * powers[e], rounded;

    if (!(scaled >= -WHOLE_MAX && scaled <= WHOLE_MAX))
        return false;
    rounded = (scaled + MAGIC) - MAGIC;
    *k = (int64_t)rounded;
    return tide_value_bits(rounded / powers[e]) == tide_value_bits(v);
}

/* Finds the smallest exponent that suits all values, and their integers. */
static bool wholes_of(const double *values, size_t n, unsigned *exponent, int64_t *wholes)
{
    unsigned e = 0;
    bool again = false;

    for (size_t i = 0; i < n; i++)
        while (!whole_of(values[i], e, &wholes[i])) {
            if (++e > EXPONENT_MAX)
                return false;
            again = i > 0;
        }
    /* The exponent was raised on the way, so earlier values have other integers now. */
    for (size_t i = 0; again && i < n; i++)
        if (!whole_of(values[i], e, &wholes[i]))
            return false;
    *exponent = e;
    return true;
}

/* The chosen way of packing. */
struct plan {
    enum mode mode;
    unsigned exponent;
    unsigned width;
    size_t fields;
    uint64_t base;  /* The smallest field, or the first integer. */
    int32_t lowest; /* The smallest difference. */
};

static size_t plan_bytes(const struct plan *plan)
{
    size_t header = plan->mode == MODE_DIFFERENCES ? HEADER_BYTES_MAX : HEADER_BYTES;

    return header + (plan->fields * plan->width + 7) / 8;
}

static struct plan plan_bits(const double *values, size_t n)
{
    uint64_t low = UINT64_MAX, high = 0;

    for (size_t i = 0; i < n; i++) {
        uint64_t bits = tide_value_bits(values[i]);

        low = bits < low ? bits : low;
        high = bits > high ? bits : high;
    }
    return (struct plan){
        .mode = MODE_BITS, .width = tide_bit_width(high - low), .fields = n, .base = low};
}

/* Plans to pack integers, or their differences if those take less space. */
static struct plan plan_wholes(const int64_t *wholes, size_t n, unsigned exponent)
{
    int64_t low = wholes[0], high = wholes[0], lowest = INT64_MAX, highest = INT64_MIN;
    struct plan plan;

    for (size_t i = 1; i < n; i++) {
        int64_t d = wholes[i] - wholes[i - 1];

        low = wholes[i] < low ? wholes[i] : low;
        high = wholes[i] > high ? wholes[i] : high;
        lowest = d < lowest ? d : lowest;
        highest = d > highest ? d : highest;
    }
    plan = (struct plan){.mode = MODE_DECIMALS,
                         .exponent = exponent,
                         .width = tide_bit_width((uint64_t)(high - low)),
                         .fields = n,
                         .base = (uint64_t)low};
    if (n > 1 && lowest >= INT32_MIN && lowest <= INT32_MAX) {
        struct plan other = {.mode = MODE_DIFFERENCES,
                             .exponent = exponent,
                             .width = tide_bit_width((uint64_t)(highest - lowest)),
                             .fields = n - 1,
                             .base = (uint64_t)wholes[0],
                             .lowest = (int32_t)lowest};

        if (plan_bytes(&other) < plan_bytes(&plan))
            plan = other;
    }
    return plan;
}

static uint64_t field_of(const struct plan *plan, const double *values, const int64_t *wholes,
                         size_t i)
{
    switch (plan->mode) {
    case MODE_BITS:
        return tide_value_bits(values[i]) - plan->base;
    case MODE_DECIMALS:
        return (uint64_t)wholes[i] - plan->base;
    default:
        return (uint64_t)(wholes[i + 1] - wholes[i] - plan->lowest);
    }
}

static uint8_t *put(uint8_t *out, uint64_t word, unsigned bytes)
{
    for (unsigned i = 0; i < bytes; i++)
        *out++ = (uint8_t)(word >> (8 * i));
    return out;
}

size_t tide_chunk_pack(const double *values, size_t n, uint8_t *out, size_t bytes_max)
{
    int64_t wholes[TIDE_CHUNK_SAMPLES_MAX];
    struct plan plan;
    unsigned exponent = 0, have = 0;
    uint64_t acc = 0;
    uint8_t *at = out;

    TIDE_ASSERT(n > 0 && n <= TIDE_CHUNK_SAMPLES_MAX);
    plan = wholes_of(values, n, &exponent, wholes) ? plan_wholes(wholes, n, exponent)
                                                   : plan_bits(values, n);
    if (plan.width > WIDTH_MAX || plan_bytes(&plan) > bytes_max)
        return 0;
    *at++ = (uint8_t)(plan.mode | plan.exponent << 2);
    *at++ = (uint8_t)plan.width;
    at = put(at, plan.base, 8);
    if (plan.mode == MODE_DIFFERENCES)
        at = put(at, (uint32_t)plan.lowest, 4);
    for (size_t i = 0; i < plan.fields && plan.width > 0; i++) {
        /* have is below 8 here, so all bits fit into 64. */
        acc |= field_of(&plan, values, wholes, i) << have;
        have += plan.width;
        for (; have >= 8; have -= 8, acc >>= 8)
            *at++ = (uint8_t)acc;
    }
    if (have > 0)
        *at++ = (uint8_t)acc;
    return (size_t)(at - out);
}

/* ---- Unpacking ---- */

static inline uint64_t field(const uint8_t *fields, size_t pos, uint64_t mask)
{
    return tide_load_le64(fields + (pos >> 3)) >> (pos & 7) & mask;
}

/* Converts an integer below 2^51 to a double. Larger ones occur only in corrupt streams, and give
 * any value. */
static inline double number(uint64_t whole)
{
    return tide_value(whole + tide_value_bits(MAGIC)) - MAGIC;
}

/* Unpacks integers or their differences. */
static void unpack_wholes(struct tide__packed *p, size_t first, size_t n, double *values)
{
    uint64_t mask = ((uint64_t)1 << p->width) - 1;
    size_t pos = 0, i = 0;

    if (p->is_differences) {
        for (; first > 0; first--, pos += p->width)
            p->base += p->step + field(p->fields, pos, mask);
        values[i++] = number(p->base) / p->divisor;
    } else {
        pos = first * p->width;
    }
    i += tide__unpack_avx2(p, &pos, n - i, values + i);
    for (; i < n; i++, pos += p->width) {
        uint64_t whole = p->base + p->step + field(p->fields, pos, mask);

        if (p->is_differences)
            p->base = whole;
        values[i] = number(whole) / p->divisor;
    }
}

enum tide_err tide_chunk_unpack(struct tide_slice bytes, size_t first, size_t n, double *values)
{
    struct tide__packed p = {0};
    size_t header = HEADER_BYTES;
    unsigned exponent;
    enum mode mode;

    if (bytes.len < HEADER_BYTES || n == 0)
        return TIDE_ERR_CORRUPT;
    mode = bytes.ptr[0] & 3;
    exponent = bytes.ptr[0] >> 2;
    p.width = bytes.ptr[1];
    p.base = tide_load_le64(bytes.ptr + 2);
    p.is_differences = mode == MODE_DIFFERENCES;
    if (mode > MODE_DIFFERENCES || exponent > EXPONENT_MAX || p.width > WIDTH_MAX)
        return TIDE_ERR_CORRUPT;
    p.divisor = powers[exponent];
    if (p.is_differences) {
        header = HEADER_BYTES_MAX;
        p.step = (uint64_t)(int64_t)(int32_t)(uint32_t)(tide_load_le64(bytes.ptr + HEADER_BYTES) &
                                                        UINT32_MAX);
    }
    p.fields = bytes.ptr + header;
    /* The last load begins within the stream or at its end, so it reads only padding beyond
     * that. */
    if (bytes.len < header ||
        (uint64_t)(first + n - p.is_differences) * p.width > 8 * (uint64_t)(bytes.len - header))
        return TIDE_ERR_CORRUPT;
    if (mode != MODE_BITS) {
        unpack_wholes(&p, first, n, values);
        return TIDE_OK;
    }
    for (size_t i = 0, pos = first * p.width; i < n; i++, pos += p.width)
        values[i] = tide_value(p.base + field(p.fields, pos, ((uint64_t)1 << p.width) - 1));
    return TIDE_OK;
}
