#include "tide/base/number.h"

#include "tide/base/ascii.h"
#include "tide/base/assert.h"

#include <math.h>

#include "cxx_shim_private.h"

/* ---- float64 to text ---- */

/* A finite value as 0.DDDD times 10^point. */
struct digits {
    char text[20]; /* 1 to 17 digits. Neither the first nor the last is '0', except for zero itself.
                    */
    int count;
    int point;
};

static void digits_of(double magnitude, struct digits *out)
{
    char text[32] = ""; /* D.DDDe+XX or De+XX; the exponent has two or three digits. */
    const size_t len = tide__double_to_text(magnitude, text);
    size_t at = text[len - 4] == 'e' ? len - 4 : len - 5;
    int exponent = 0;
    bool negative;

    out->count = at == 1 ? 1 : (int)at - 1;
    out->text[0] = text[0];
    memcpy(out->text + 1, text + 2, 16); /* A fixed size is fastest. */
    at++;
    negative = text[at++] == '-';
    for (; at < len; at++)
        exponent = exponent * 10 + (text[at] - '0');
    out->point = (negative ? -exponent : exponent) + 1;
}

static size_t digit_count(uint64_t v)
{
    size_t count = 1;

    for (; v >= 10000; v /= 10000)
        count += 4;
    return count + (v >= 10) + (v >= 100) + (v >= 1000);
}

char *tide_number_put_u64(char *to, uint64_t v)
{
    static const char pairs[] = "00010203040506070809101112131415161718192021222324"
                                "25262728293031323334353637383940414243444546474849"
                                "50515253545556575859606162636465666768697071727374"
                                "75767778798081828384858687888990919293949596979899";
    char *const end = to + digit_count(v), *at = end;

    for (; v >= 10; v /= 100) {
        at -= 2;
        memcpy(at, pairs + 2 * (v % 100), 2);
    }
    if (at > to)
        *to = (char)('0' + v);
    return end;
}

static char *put_zeros(char *to, int count)
{
    if (count > 0) {
        memset(to, '0', (size_t)count);
        to += count;
    }
    return to;
}

static char *put_digits(char *to, const struct digits *digits, int from, int until)
{
    memcpy(to, digits->text + from, (size_t)(until - from));
    return to + (until - from);
}

static char *put_plain(char *to, const struct digits *digits)
{
    if (digits->point <= 0) {
        *to++ = '0';
        *to++ = '.';
        to = put_zeros(to, -digits->point);
        return put_digits(to, digits, 0, digits->count);
    }
    if (digits->point >= digits->count) {
        to = put_digits(to, digits, 0, digits->count);
        return put_zeros(to, digits->point - digits->count);
    }
    to = put_digits(to, digits, 0, digits->point);
    *to++ = '.';
    return put_digits(to, digits, digits->point, digits->count);
}

static char *put_exponent(char *to, const struct digits *digits)
{
    int exponent = digits->point - 1;

    *to++ = digits->text[0];
    if (digits->count > 1) {
        *to++ = '.';
        to = put_digits(to, digits, 1, digits->count);
    }
    *to++ = 'e';
    *to++ = exponent < 0 ? '-' : '+';
    if (exponent < 0)
        exponent = -exponent;
    if (exponent < 10)
        *to++ = '0';
    return tide_number_put_u64(to, (uint64_t)exponent);
}

static size_t put_special(double v, char *text)
{
    struct tide_slice special = TIDE_SLICE("NaN");

    if (isinf(v))
        special = v > 0 ? TIDE_SLICE("+Inf") : TIDE_SLICE("-Inf");
    memcpy(text, special.ptr, special.len);
    return special.len;
}

/* Formats v, with an 'e' if the exponent of its first digit is below exponent_low or at least
 * exponent_high. */
static size_t format(double v, char *text, int exponent_low, int exponent_high)
{
    char *to = text;
    double magnitude = fabs(v);
    struct digits digits = {.count = 0};
    int exponent;

    if (!isfinite(v))
        return put_special(v, text);
    if (signbit(v))
        *to++ = '-';
    /* Most counters are whole numbers under 10^15, whose digits are exact. Zero is handled here,
     * too. */
    if (magnitude < 1e15 && (exponent_high >= 15 || magnitude < 1e6)) {
        uint64_t whole = (uint64_t)magnitude;

        if ((double)whole == magnitude)
            return (size_t)(tide_number_put_u64(to, whole) - text);
    }
    digits_of(magnitude, &digits);
    exponent = digits.point - 1;
    if (exponent < exponent_low || exponent >= exponent_high)
        to = put_exponent(to, &digits);
    else
        to = put_plain(to, &digits);
    TIDE_ASSERT(to - text <= TIDE_NUMBER_TEXT_MAX);
    return (size_t)(to - text);
}

size_t tide_number_format(double v, char *text)
{
    return format(v, text, -400, 400);
}

size_t tide_number_format_api(double v, char *text)
{
    return format(v, text, -6, 21);
}

size_t tide_number_format_g(double v, char *text)
{
    return format(v, text, -4, 6);
}

size_t tide_number_format_e(double v, char *text)
{
    struct digits digits = {.text = "0", .count = 1, .point = 1};
    char *to = text;

    if (!isfinite(v))
        return put_special(v, text);
    if (signbit(v))
        *to++ = '-';
    if (v != 0)
        digits_of(fabs(v), &digits);
    return (size_t)(put_exponent(to, &digits) - text);
}

/* ---- Text to numbers ---- */

/* Returns infinity or 0 for a well-formed number that is out of range, depending on the power of
 * ten of its first nonzero digit. */
static double overflow_or_zero(const uint8_t *text, size_t len)
{
    int64_t first = 0; /* Power of ten of the first nonzero digit, plus 1, without the exponent. */
    int64_t exponent = 0;
    bool seen_point = false;
    bool seen_digit = false;
    bool negative = false;
    size_t at = 0;

    for (; at < len && (tide_is_digit(text[at]) || text[at] == '.'); at++) {
        if (text[at] == '.') {
            seen_point = true;
            continue;
        }
        seen_digit = seen_digit || text[at] != '0';
        if (!seen_point && seen_digit)
            first++;
        else if (seen_point && !seen_digit)
            first--;
    }
    if (at < len) { /* 'e' */
        at++;
        negative = text[at] == '-';
        if (!tide_is_digit(text[at]))
            at++;
        for (; at < len; at++)
            if (exponent < INT64_MAX / 100)
                exponent = exponent * 10 + (text[at] - '0');
    }
    return (negative ? first - exponent : first + exponent) > 0 ? (double)INFINITY : 0.0;
}

bool tide_number_parse(struct tide_slice text, double *out)
{
    const uint8_t *at = text.ptr;
    size_t len = text.len;
    bool has_sign = len > 0 && (at[0] == '+' || at[0] == '-');
    bool negative = has_sign && at[0] == '-';
    double v;

    if (has_sign) {
        at++;
        len--;
    }
    if (len == 0)
        return false;
    if (tide_equal_fold_str((struct tide_slice){at, len}, "inf") ||
        tide_equal_fold_str((struct tide_slice){at, len}, "infinity")) {
        v = (double)INFINITY;
    } else if (!has_sign && tide_equal_fold_str((struct tide_slice){at, len}, "nan")) {
        /* Go's math.NaN(), which Prometheus uses as its normal NaN. */
        uint64_t bits = 0x7ff8000000000001U;

        memcpy(&v, &bits, sizeof(v));
    } else {
        if (!tide_is_digit(at[0]) && at[0] != '.')
            return false;
        switch (tide__double_from_text((const char *)at, len, &v)) {
        case TIDE__DOUBLE_OK:
            break;
        case TIDE__DOUBLE_OUT_OF_RANGE:
            v = overflow_or_zero(at, len);
            break;
        default:
            return false;
        }
    }
    *out = negative ? -v : v;
    return true;
}

bool tide_number_parse_i64(struct tide_slice text, int64_t *out)
{
    bool negative = text.len > 0 && text.ptr[0] == '-';
    size_t at = text.len > 0 && (text.ptr[0] == '-' || text.ptr[0] == '+') ? 1 : 0;
    uint64_t limit = (uint64_t)INT64_MAX + (negative ? 1 : 0);
    uint64_t v = 0;

    if (at == text.len)
        return false;
    for (; at < text.len; at++) {
        uint64_t digit = (uint64_t)text.ptr[at] - '0';

        if (!tide_is_digit(text.ptr[at]) || v > (limit - digit) / 10)
            return false;
        v = v * 10 + digit;
    }
    if (negative)
        *out = v == limit ? INT64_MIN : -(int64_t)v;
    else
        *out = (int64_t)v;
    return true;
}

/* ---- Durations ---- */

static const struct unit {
    const char *name;
    int64_t ms;
    bool exact; /* Only used if nothing is left over: 90d reads better than 12w6d. */
} units[] = {
    {"y", 365LL * 86400000, true},
    {"mo", 31LL * 86400000, true},
    {"w", 7LL * 86400000, true},
    {"d", 86400000, false},
    {"h", 3600000, false},
    {"m", 60000, false},
    {"s", 1000, false},
    {"ms", 1, false},
};
#define UNIT_COUNT (sizeof(units) / sizeof(units[0]))
#define UNIT_MONTHS 1u

/* Prometheus stores durations in nanoseconds: about 292 years. */
#define DURATION_MS_MAX (INT64_MAX / 1000000)

static bool duration_parse(struct tide_slice text, bool months, int64_t *out_ms)
{
    int64_t total = 0;
    size_t next_unit = 0;
    size_t at = 0;

    if (text.len == 0)
        return false;
    if (text.len == 1 && text.ptr[0] == '0') {
        *out_ms = 0;
        return true;
    }
    while (at < text.len) {
        size_t name_at = at;
        size_t name_end;
        int64_t count;
        size_t unit;

        while (name_at < text.len && tide_is_digit(text.ptr[name_at]))
            name_at++;
        name_end = name_at;
        while (name_end < text.len && !tide_is_digit(text.ptr[name_end]))
            name_end++;
        if (!tide_number_parse_i64((struct tide_slice){text.ptr + at, name_at - at}, &count))
            return false;
        for (unit = next_unit; unit < UNIT_COUNT; unit++)
            if (tide_slice_eq((struct tide_slice){text.ptr + name_at, name_end - name_at},
                              tide_slice_str(units[unit].name)))
                break;
        if (unit == UNIT_COUNT || (unit == UNIT_MONTHS && !months) ||
            count > (DURATION_MS_MAX - total) / units[unit].ms)
            return false;
        total += count * units[unit].ms;
        next_unit = unit + 1;
        at = name_end;
    }
    *out_ms = total;
    return true;
}

bool tide_duration_parse(struct tide_slice text, int64_t *out_ms)
{
    return duration_parse(text, false, out_ms);
}

bool tide_duration_parse_months(struct tide_slice text, int64_t *out_ms)
{
    return duration_parse(text, true, out_ms);
}

bool tide_duration_is_minutes(struct tide_slice text)
{
    int64_t count;

    return text.len > 1 && text.ptr[text.len - 1] == 'm' &&
           tide_number_parse_i64((struct tide_slice){text.ptr, text.len - 1}, &count) && count > 0;
}

size_t tide_duration_format(int64_t ms, char *text)
{
    char *to = text;

    TIDE_ASSERT(ms >= 0);
    for (size_t i = 0; i < UNIT_COUNT && ms > 0; i++) {
        int64_t count = ms / units[i].ms;

        if (count == 0 || i == UNIT_MONTHS || (units[i].exact && ms % units[i].ms != 0))
            continue;
        to = tide_number_put_u64(to, (uint64_t)count);
        for (const char *name = units[i].name; *name != '\0'; name++)
            *to++ = *name;
        ms -= count * units[i].ms;
    }
    if (to == text) {
        *to++ = '0';
        *to++ = 's';
    }
    return (size_t)(to - text);
}
