/* Parses times, as seconds, RFC 3339 or ISO 8601, into milliseconds or nanoseconds since 1970. */
#include "tide/base/number.h"

#include "tide/base/text.h"

#include <math.h>

static bool digits(struct tide_slice *rest, size_t count, int64_t max, int64_t *out)
{
    int64_t v = 0;

    if (rest->len < count)
        return false;
    for (size_t i = 0; i < count; i++) {
        if (rest->ptr[i] < '0' || rest->ptr[i] > '9')
            return false;
        v = v * 10 + (rest->ptr[i] - '0');
    }
    *rest = (struct tide_slice){rest->ptr + count, rest->len - count};
    *out = v;
    return v <= max;
}

static bool byte(struct tide_slice *rest, char a, char b)
{
    if (rest->len == 0 || (rest->ptr[0] != (uint8_t)a && rest->ptr[0] != (uint8_t)b))
        return false;
    *rest = (struct tide_slice){rest->ptr + 1, rest->len - 1};
    return true;
}

/* Returns the days from 1970-01-01 in the proleptic Gregorian calendar. Years begin in March here,
 * so that a leap day is the last day of its year; eras have 400 years. */
static int64_t days_from_civil(int64_t year, int64_t month, int64_t day)
{
    const int64_t y = month <= 2 ? year - 1 : year;
    const int64_t era = (y >= 0 ? y : y - 399) / 400;
    const int64_t of_era = y - era * 400;
    const int64_t of_year = (153 * (month + (month > 2 ? -3 : 9)) + 2) / 5 + day - 1;

    return era * 146097 + of_era * 365 + of_era / 4 - of_era / 100 + of_year - 719468;
}

static bool fraction_ns(struct tide_slice *rest, char other_point, int64_t *out)
{
    int64_t scale = 100000000;

    *out = 0;
    if (!byte(rest, '.', other_point))
        return true;
    if (rest->len == 0 || rest->ptr[0] < '0' || rest->ptr[0] > '9')
        return false;
    while (rest->len > 0 && rest->ptr[0] >= '0' && rest->ptr[0] <= '9') {
        *out += (rest->ptr[0] - '0') * scale;
        scale /= 10;
        *rest = (struct tide_slice){rest->ptr + 1, rest->len - 1};
    }
    return true;
}

static int64_t days_of_month(int64_t year, int64_t month)
{
    static const uint8_t days[] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    const bool leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);

    return days[month - 1] + (month == 2 && leap);
}

/* Source: RFC 3339, section 5.6. */
static bool rfc3339_parse(struct tide_slice rest, int64_t *out_s, int64_t *out_fraction_ns)
{
    int64_t year, month, day, hour, minute, second, ns, zone_hour = 0, zone_minute = 0;
    bool west = false;

    if (!digits(&rest, 4, 9999, &year) || !byte(&rest, '-', '-') || !digits(&rest, 2, 12, &month) ||
        month == 0 || !byte(&rest, '-', '-') ||
        !digits(&rest, 2, days_of_month(year, month), &day) || day == 0 || !byte(&rest, 'T', 't') ||
        !digits(&rest, 2, 23, &hour) || !byte(&rest, ':', ':') || !digits(&rest, 2, 59, &minute) ||
        !byte(&rest, ':', ':') || !digits(&rest, 2, 59, &second) || !fraction_ns(&rest, '.', &ns))
        return false;
    if (!byte(&rest, 'Z', 'z')) {
        west = rest.len > 0 && rest.ptr[0] == '-';
        if (!byte(&rest, '+', '-') || !digits(&rest, 2, 23, &zone_hour) || !byte(&rest, ':', ':') ||
            !digits(&rest, 2, 59, &zone_minute))
            return false;
    }
    if (rest.len > 0)
        return false;
    second += (days_from_civil(year, month, day) * 24 + hour) * 3600 + minute * 60;
    second -= (west ? -1 : 1) * (zone_hour * 3600 + zone_minute * 60);
    *out_s = second;
    *out_fraction_ns = ns;
    return true;
}

static int64_t saturated_ns(int64_t seconds, int64_t ns)
{
    const int64_t seconds_max = INT64_MAX / 1000000000 - 1;

    return seconds > seconds_max    ? INT64_MAX
           : seconds < -seconds_max ? -INT64_MAX
                                    : seconds * 1000000000 + ns;
}

bool tide_time_parse_rfc3339_ns(struct tide_slice text, int64_t *out_ns)
{
    int64_t seconds, ns;

    if (!rfc3339_parse(text, &seconds, &ns))
        return false;
    *out_ns = saturated_ns(seconds, ns);
    return true;
}

/* Reads two digits, which may follow the separator a or b. Changes nothing if they are not next. */
static bool optional_part(struct tide_slice *rest, char a, char b, int64_t max, int64_t *out)
{
    struct tide_slice after = *rest;
    int64_t value;

    (void)byte(&after, a, b);
    if (!digits(&after, 2, max, &value))
        return false;
    *rest = after;
    *out = value;
    return true;
}

/* Reads a zone, which is all of the text and may be empty, as seconds east of UTC. */
static bool iso8601_zone(struct tide_slice rest, int64_t *out_s)
{
    int64_t hour, minute = 0, second = 0;
    bool west;

    *out_s = 0;
    (void)byte(&rest, ' ', ' ');
    if (tide_slice_starts(rest, TIDE_SLICE("UTC")) || tide_slice_starts(rest, TIDE_SLICE("GMT")))
        rest = tide_slice_from(rest, 3);
    if (rest.len == 0 || byte(&rest, 'Z', 'z'))
        return rest.len == 0;
    west = rest.ptr[0] == '-';
    if (!byte(&rest, '+', '-') || !digits(&rest, 2, 23, &hour))
        return false;
    if (optional_part(&rest, ':', ':', 59, &minute))
        (void)optional_part(&rest, ':', ':', 59, &second);
    *out_s = (west ? -1 : 1) * (hour * 3600 + minute * 60 + second);
    return rest.len == 0;
}

bool tide_time_parse_iso8601_ns(struct tide_slice rest, int64_t *out_ns)
{
    int64_t year, month = 1, day = 1, hour = 0, minute = 0, second = 0, ns = 0, zone_s = 0;

    if (!digits(&rest, 4, 9999, &year))
        return false;
    if (optional_part(&rest, '-', '/', 12, &month))
        (void)optional_part(&rest, '-', '/', 31, &day);
    if (month == 0 || day == 0 || day > days_of_month(year, month))
        return false;
    if (rest.len > 0) {
        if (!(byte(&rest, 'T', 't') || byte(&rest, ' ', ' ')) || !digits(&rest, 2, 23, &hour))
            return false;
        /* A leap second counts as the second after it. */
        if (optional_part(&rest, ':', ':', 59, &minute) &&
            optional_part(&rest, ':', ':', 60, &second) && !fraction_ns(&rest, ',', &ns))
            return false;
        if (!iso8601_zone(rest, &zone_s))
            return false;
    }
    second += (days_from_civil(year, month, day) * 24 + hour) * 3600 + minute * 60;
    *out_ns = saturated_ns(second - zone_s, ns);
    return true;
}

int64_t tide_seconds_to_ms(double seconds)
{
    const double ms = round(seconds * 1000);

    return ms >= (double)TIDE_TIME_MS_MAX    ? TIDE_TIME_MS_MAX
           : ms <= -(double)TIDE_TIME_MS_MAX ? -TIDE_TIME_MS_MAX
                                             : (int64_t)ms;
}

/* Reads the earliest and the latest time of Prometheus, which some clients send for all time. RFC
 * 3339 has only years with four digits. */
static bool bound_parse(struct tide_slice text, int64_t *out_ms)
{
    const bool latest = tide_slice_eq(text, TIDE_SLICE("292277025-08-18T07:12:54.999999999Z"));

    *out_ms = latest ? TIDE_TIME_MS_MAX : -TIDE_TIME_MS_MAX;
    return latest || tide_slice_eq(text, TIDE_SLICE("-292273086-05-16T16:47:06Z"));
}

bool tide_time_parse(struct tide_slice text, int64_t *out_ms)
{
    double seconds;
    int64_t whole_s, ns;

    if (tide_number_parse(text, &seconds)) {
        if (isnan(seconds))
            return false;
        *out_ms = tide_seconds_to_ms(seconds);
        return true;
    }
    if (!rfc3339_parse(text, &whole_s, &ns))
        return bound_parse(text, out_ms);
    *out_ms = whole_s * 1000 + ns / 1000000;
    return true;
}
