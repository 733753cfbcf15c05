#include "tide/base/units.h"

#include "tide/base/ascii.h"
#include "tide/base/hex.h"
#include "tide/base/number.h"

#include <math.h>
#include <stdckdint.h>
#include <stdlib.h>

/* Longest number with separators or in hexadecimal, which is copied to be read. */
#define COPY_BYTES_MAX 127

/* Reads the rare forms: underscores between digits, and hexadecimal numbers with an exponent. */
static bool parse_rare_number(struct tide_slice text, double *out)
{
    const size_t sign = text.ptr[0] == '+' || text.ptr[0] == '-';
    const bool is_hex =
        text.len > sign + 2 && text.ptr[sign] == '0' && (text.ptr[sign + 1] | 0x20) == 'x';
    const int base = is_hex ? 16 : 10;
    char copy[COPY_BYTES_MAX + 1];
    size_t len = 0;
    char *end;

    if (text.len > COPY_BYTES_MAX)
        return false;
    for (size_t i = 0; i < text.len; i++) {
        if (text.ptr[i] != '_')
            copy[len++] = (char)text.ptr[i];
        else if (i == 0 || i + 1 == text.len ||
                 (unsigned)tide_hex_digit(text.ptr[i - 1]) >= (unsigned)base ||
                 (unsigned)tide_hex_digit(text.ptr[i + 1]) >= (unsigned)base)
            return false;
    }
    copy[len] = '\0';
    if (!is_hex)
        return len < text.len &&
               tide_number_parse((struct tide_slice){(const uint8_t *)copy, len}, out);
    *out = strtod(copy, &end);
    return end == copy + len && strpbrk(copy, "pP") != NULL;
}

bool tide_units_parse_number(struct tide_slice text, double *out)
{
    double v;

    if (text.len == 0 || (!tide_number_parse(text, &v) && !parse_rare_number(text, &v)))
        return false;
    if (isinf(v) && (tide_is_digit(text.ptr[text.len - 1]) || text.ptr[text.len - 1] == '.'))
        return false;
    *out = v;
    return true;
}

/* Reads the unit at *at, up to the next number. Returns its nanoseconds, or 0 if it is unknown. */
static uint64_t read_time_unit(struct tide_slice text, size_t *at)
{
    static const struct {
        char name[4];
        uint8_t len;
        uint64_t ns;
    } units[] = {{"ms", 2, 1000000},
                 {"s", 1, 1000000000},
                 {"\xc2\xb5s", 3, 1000}, /* The micro sign. */
                 {"\xce\xbcs", 3, 1000}, /* The Greek letter. */
                 {"us", 2, 1000},
                 {"ns", 2, 1},
                 {"m", 1, UINT64_C(60000000000)},
                 {"h", 1, UINT64_C(3600000000000)}};
    const size_t start = *at;

    while (*at < text.len && text.ptr[*at] != '.' && !tide_is_digit(text.ptr[*at]))
        (*at)++;
    for (size_t i = 0; i < sizeof(units) / sizeof(units[0]); i++)
        if (*at - start == units[i].len &&
            memcmp(text.ptr + start, units[i].name, units[i].len) == 0)
            return units[i].ns;
    return 0;
}

/* Reads a decimal number with its unit at *at, and adds its nanoseconds to *sum. */
static bool add_time_part(struct tide_slice text, size_t *at, uint64_t *sum)
{
    uint64_t whole = 0, fraction = 0, scale = 1, unit;
    size_t digits = 0;

    for (; *at < text.len && tide_is_digit(text.ptr[*at]); (*at)++, digits++)
        if (ckd_mul(&whole, whole, 10u) || ckd_add(&whole, whole, (unsigned)(text.ptr[*at] - '0')))
            return false;
    if (*at < text.len && text.ptr[*at] == '.')
        for ((*at)++; *at < text.len && tide_is_digit(text.ptr[*at]); (*at)++, digits++)
            if (scale < UINT64_C(1000000000000000000)) {
                fraction = fraction * 10 + (unsigned)(text.ptr[*at] - '0');
                scale *= 10;
            }
    unit = read_time_unit(text, at);
    fraction = (uint64_t)((double)fraction * ((double)unit / (double)scale));
    return digits > 0 && unit > 0 && !ckd_mul(&whole, whole, unit) &&
           !ckd_add(&whole, whole, fraction) && !ckd_add(sum, *sum, whole);
}

bool tide_units_parse_duration(struct tide_slice text, int64_t *out_ns)
{
    const bool negative = text.len > 0 && text.ptr[0] == '-';
    size_t at = negative || (text.len > 0 && text.ptr[0] == '+');
    uint64_t ns = 0;

    if (at == text.len)
        return false;
    if (at + 1 == text.len && text.ptr[at] == '0')
        at++;
    while (at < text.len)
        if (!add_time_part(text, &at, &ns))
            return false;
    if (ns > INT64_MAX)
        return false;
    *out_ns = negative ? -(int64_t)ns : (int64_t)ns;
    return true;
}

double tide_units_size_factor(struct tide_slice unit)
{
    static const char prefixes[] = "kmgtpe";
    const char *prefix;
    double bytes = 1;

    if (unit.len > 0 && (unit.ptr[unit.len - 1] | 0x20) == 'b')
        unit.len--;
    if (unit.len == 0)
        return 1;
    prefix = strchr(prefixes, unit.ptr[0] | 0x20);
    if (prefix == NULL || unit.len > 2 || (unit.len == 2 && (unit.ptr[1] | 0x20) != 'i'))
        return 0;
    for (const char *p = prefixes; p <= prefix; p++)
        bytes *= unit.len == 2 ? 1024 : 1000;
    return bytes;
}

bool tide_units_parse_bytes(struct tide_slice text, uint64_t *out)
{
    uint8_t copy[COPY_BYTES_MAX];
    size_t at = 0, len = 0;
    double number, unit;

    for (; at < text.len &&
           (tide_is_digit(text.ptr[at]) || text.ptr[at] == '.' || text.ptr[at] == ',');
         at++) {
        if (len == sizeof(copy))
            return false;
        if (text.ptr[at] != ',')
            copy[len++] = text.ptr[at];
    }
    if (len == 0 || !tide_number_parse((struct tide_slice){copy, len}, &number))
        return false;
    unit =
        tide_units_size_factor(tide_slice_trim((struct tide_slice){text.ptr + at, text.len - at}));
    if (unit == 0 || number * unit >= 0x1p64)
        return false;
    *out = (uint64_t)(number * unit);
    return true;
}
