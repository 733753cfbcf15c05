/* Times and durations as text. Source: Go documentation of package time, "Constants". */
#include "value_private.h"

#include <inttypes.h>
#include <stdio.h>
#include <strings.h>
#include <time.h>

static const char *const months[] = {"January",   "February", "March",    "April",
                                     "May",       "June",     "July",     "August",
                                     "September", "October",  "November", "December"};
static const char *const days[] = {"Sunday",   "Monday", "Tuesday", "Wednesday",
                                   "Thursday", "Friday", "Saturday"};

const char *tide__month_name(int64_t month)
{
    return months[month - 1];
}

const char *tide__weekday_name(int64_t day)
{
    return days[day];
}

/* Appends the decimals that ".000" or ".999" stand for; the latter without zeros at the end. */
static void put_decimals(int64_t ns, struct tide_slice format, struct tide_buf *out)
{
    char text[16];
    int len = snprintf(text, sizeof(text), ".%09lld", (long long)ns);

    text[0] = (char)format.ptr[0];
    if ((size_t)len > format.len)
        len = (int)format.len;
    while (format.ptr[1] == '9' && len > 0 && (text[len - 1] == '0' || len == 1))
        len--;
    tide_buf_add(out, text, (size_t)len);
}

/* Returns the length of ".000…" or ".999…" at the beginning of a layout, or 0. */
static size_t decimals_at(struct tide_slice layout)
{
    size_t len = 1;

    if (layout.len < 2 || (layout.ptr[0] != '.' && layout.ptr[0] != ',') ||
        (layout.ptr[1] != '0' && layout.ptr[1] != '9'))
        return 0;
    while (len < layout.len && layout.ptr[len] == layout.ptr[1])
        len++;
    return len < layout.len && layout.ptr[len] >= '0' && layout.ptr[len] <= '9' ? 0 : len;
}

struct piece {
    const char *text;
    enum {
        MONTH_NAME,
        MONTH_SHORT,
        MONTH,
        MONTH_2,
        DAY_NAME,
        DAY_SHORT,
        DAY,
        DAY_2,
        DAY_BLANK,
        YEAR_DAY,
        YEAR,
        YEAR_2,
        HOUR_24,
        HOUR,
        HOUR_2,
        MINUTE,
        MINUTE_2,
        SECOND,
        SECOND_2,
        NOON,
        NOON_SMALL,
        ZONE_NAME,
        ZONE_Z,
        ZONE_OFFSET,
        YEAR_DAY_BLANK,
        UNDERSCORE_YEAR
    } kind;
};
/* Longer pieces come before those that they begin with. */
static const struct piece pieces[] = {
    {"January", MONTH_NAME},
    {"Jan", MONTH_SHORT},
    {"Monday", DAY_NAME},
    {"Mon", DAY_SHORT},
    {"MST", ZONE_NAME},
    {"002", YEAR_DAY},
    {"01", MONTH_2},
    {"02", DAY_2},
    {"03", HOUR_2},
    {"04", MINUTE_2},
    {"05", SECOND_2},
    {"06", YEAR_2},
    {"15", HOUR_24},
    {"1", MONTH},
    {"2006", YEAR},
    {"_2006", UNDERSCORE_YEAR},
    {"__2", YEAR_DAY_BLANK},
    {"_2", DAY_BLANK},
    {"2", DAY},
    {"3", HOUR},
    {"4", MINUTE},
    {"5", SECOND},
    {"PM", NOON},
    {"pm", NOON_SMALL},
    {"Z07:00:00", ZONE_Z},
    {"Z070000", ZONE_Z},
    {"Z07:00", ZONE_Z},
    {"Z0700", ZONE_Z},
    {"Z07", ZONE_Z},
    {"-07:00:00", ZONE_OFFSET},
    {"-070000", ZONE_OFFSET},
    {"-07:00", ZONE_OFFSET},
    {"-0700", ZONE_OFFSET},
    {"-07", ZONE_OFFSET},
};

/* Appends an offset in the form of a piece such as "-07:00". */
static void put_offset(int64_t offset_s, const char *form, struct tide_buf *out)
{
    const int size = (int)llabs(offset_s), parts[] = {size / 3600, size / 60 % 60, size % 60};

    tide_buf_byte(out, offset_s < 0 ? '-' : '+');
    form++;
    for (size_t i = 0; i < 3 && *form != '\0'; i++, form += 2) {
        if (*form == ':')
            tide_buf_byte(out, (uint8_t)*form++);
        tide_buf_printf(out, "%02d", parts[i]);
    }
}

static void put_piece(const struct piece *piece, const struct tm *tm,
                      const struct tide__local_time_type *local, struct tide_buf *out)
{
    const int hour = tm->tm_hour % 12 == 0 ? 12 : tm->tm_hour % 12;

    switch (piece->kind) {
    case MONTH_NAME:
    case MONTH_SHORT:
        tide_buf_printf(out, "%.*s", piece->kind == MONTH_SHORT ? 3 : 9, months[tm->tm_mon]);
        break;
    case DAY_NAME:
    case DAY_SHORT:
        tide_buf_printf(out, "%.*s", piece->kind == DAY_SHORT ? 3 : 9, days[tm->tm_wday]);
        break;
    case MONTH:
    case MONTH_2:
        tide_buf_printf(out, "%0*d", piece->kind == MONTH ? 1 : 2, tm->tm_mon + 1);
        break;
    case DAY:
    case DAY_2:
        tide_buf_printf(out, "%0*d", piece->kind == DAY ? 1 : 2, tm->tm_mday);
        break;
    case DAY_BLANK:
        tide_buf_printf(out, "%2d", tm->tm_mday);
        break;
    case YEAR_DAY:
        tide_buf_printf(out, "%03d", tm->tm_yday + 1);
        break;
    case YEAR_DAY_BLANK:
        tide_buf_printf(out, "%3d", tm->tm_yday + 1);
        break;
    case YEAR:
    case UNDERSCORE_YEAR:
        tide_buf_printf(out, "%s%.4d", piece->kind == YEAR ? "" : "_", tm->tm_year + 1900);
        break;
    case YEAR_2:
        tide_buf_printf(out, "%02d", tm->tm_year < -1900 ? 0 : (tm->tm_year + 1900) % 100);
        break;
    case HOUR_24:
        tide_buf_printf(out, "%02d", tm->tm_hour);
        break;
    case HOUR:
    case HOUR_2:
        tide_buf_printf(out, "%0*d", piece->kind == HOUR ? 1 : 2, hour);
        break;
    case MINUTE:
    case MINUTE_2:
        tide_buf_printf(out, "%0*d", piece->kind == MINUTE ? 1 : 2, tm->tm_min);
        break;
    case SECOND:
    case SECOND_2:
        tide_buf_printf(out, "%0*d", piece->kind == SECOND ? 1 : 2, tm->tm_sec);
        break;
    case NOON:
        tide_buf_str(out, tm->tm_hour < 12 ? "AM" : "PM");
        break;
    case NOON_SMALL:
        tide_buf_str(out, tm->tm_hour < 12 ? "am" : "pm");
        break;
    case ZONE_NAME:
        if (local->abbreviation.len > 0)
            tide_buf_slice(out, local->abbreviation);
        else
            put_offset(local->offset_s, "-0700", out);
        break;
    case ZONE_Z:
    case ZONE_OFFSET:
        if (piece->kind == ZONE_Z && local->offset_s == 0)
            tide_buf_str(out, "Z");
        else
            put_offset(local->offset_s, piece->text, out);
        break;
    }
}

/* Returns whether a layout begins with the piece. "Jan" and "Mon" are none in "Janet" and "Month".
 */
static bool begins_with(struct tide_slice layout, const struct piece *piece)
{
    if (!tide_slice_starts(layout, tide_slice_str(piece->text)))
        return false;
    return (piece->kind != MONTH_SHORT && piece->kind != DAY_SHORT) || layout.len == 3 ||
           layout.ptr[3] < 'a' || layout.ptr[3] > 'z';
}

/* Returns the piece that a layout begins with, or NULL. The layout is not empty. */
static const struct piece *piece_at(struct tide_slice layout)
{
    for (size_t i = 0; i < sizeof(pieces) / sizeof(pieces[0]); i++)
        if (layout.ptr[0] == (uint8_t)pieces[i].text[0] && begins_with(layout, &pieces[i]))
            return &pieces[i];
    return NULL;
}

void tide__time_format(struct tide__time time, struct tide_slice layout, struct tide_buf *out)
{
    const struct tide__local_time_type local = tide__zone_at(time.zone, time.s);
    const time_t seconds = (time_t)(time.s + local.offset_s);
    struct tm tm = {0};

    (void)gmtime_r(&seconds, &tm);
    while (layout.len > 0 && !tide__text_is_full(out)) {
        const struct piece *piece = piece_at(layout);
        size_t used = decimals_at(layout);

        if (used > 0) {
            put_decimals(time.ns, (struct tide_slice){layout.ptr, used}, out);
        } else if (piece != NULL) {
            put_piece(piece, &tm, &local, out);
            used = strlen(piece->text);
        } else {
            tide_buf_byte(out, layout.ptr[0]);
            used = 1;
        }
        layout = (struct tide_slice){layout.ptr + used, layout.len - used};
    }
}

/* ---- Reading times ---- */

struct reading {
    struct tide_reader text;
    int64_t year, month, day, year_day, hour, minute, second, ns, offset_s;
    int noon; /* 1 for AM, 2 for PM, 0 if the time has neither. */
    bool has_offset;
    struct tide_slice abbreviation;
};

static bool next_is(const struct reading *r, uint8_t low, uint8_t high)
{
    return r->text.rest.len > 0 && r->text.rest.ptr[0] >= low && r->text.rest.ptr[0] <= high;
}

static bool take(struct reading *r, uint8_t c)
{
    return next_is(r, c, c) && tide_get_byte(&r->text) == c;
}

static void expect(struct reading *r, bool condition)
{
    if (!condition)
        tide_get_fail(&r->text);
}

static int64_t read_number(struct reading *r, size_t digits_min, size_t digits_max, int64_t max)
{
    int64_t number = 0;
    size_t digits = 0;

    for (; digits < digits_max && next_is(r, '0', '9'); digits++)
        number = number * 10 + (tide_get_byte(&r->text) - '0');
    expect(r, digits >= digits_min && number <= max);
    return number;
}

/* Reads one of the names in any case, or its first three letters. Returns its index. */
static int64_t read_name(struct reading *r, const char *const *names, size_t count, bool is_short)
{
    for (size_t i = 0; i < count; i++) {
        const size_t len = is_short ? 3 : strlen(names[i]);

        if (r->text.rest.len >= len &&
            strncasecmp((const char *)r->text.rest.ptr, names[i], len) == 0) {
            (void)tide_get_slice(&r->text, len);
            return (int64_t)i;
        }
    }
    expect(r, false);
    return 0;
}

/* Reads the fraction of a second, if there is one. */
static void read_decimals(struct reading *r)
{
    const struct tide_slice rest = r->text.rest;

    if (rest.len < 2 || rest.ptr[1] < '0' || rest.ptr[1] > '9' || (!take(r, '.') && !take(r, ',')))
        return;
    r->ns = 0;
    for (int64_t unit = 100000000; next_is(r, '0', '9'); unit /= 10)
        r->ns += unit * (tide_get_byte(&r->text) - '0');
}

/* Reads an offset in the form of a piece such as "-07:00". */
static void read_offset(struct reading *r, const char *form)
{
    const bool negative = take(r, '-');
    int64_t unit_s = 3600;

    expect(r, negative || take(r, '+'));
    r->offset_s = 0;
    r->has_offset = true;
    for (form++; *form != '\0'; form += 2, unit_s /= 60) {
        if (*form == ':')
            expect(r, take(r, (uint8_t)*form++));
        r->offset_s += (negative ? -unit_s : unit_s) * read_number(r, 2, 2, 60);
    }
}

static void read_piece(struct reading *r, const struct piece *piece)
{
    static const char *const halves[] = {"AM", "PM"};
    const size_t digits_min = piece->text[0] == '0' ? 2 : 1;

    switch (piece->kind) {
    case MONTH_NAME:
    case MONTH_SHORT:
        r->month = 1 + read_name(r, months, 12, piece->kind == MONTH_SHORT);
        break;
    case DAY_NAME:
    case DAY_SHORT:
        (void)read_name(r, days, 7, piece->kind == DAY_SHORT);
        break;
    case MONTH:
    case MONTH_2:
        r->month = read_number(r, digits_min, 2, 12);
        break;
    case DAY:
    case DAY_2:
    case DAY_BLANK:
        (void)(piece->kind == DAY_BLANK && take(r, ' '));
        r->day = read_number(r, digits_min, 2, 31);
        break;
    case YEAR_DAY:
    case YEAR_DAY_BLANK:
        (void)(piece->kind == YEAR_DAY_BLANK && take(r, ' ') && take(r, ' '));
        r->year_day = read_number(r, 1, 3, 366);
        break;
    case YEAR:
    case UNDERSCORE_YEAR:
        expect(r, piece->kind == YEAR || take(r, '_'));
        r->year = read_number(r, 4, 4, 9999);
        break;
    case YEAR_2:
        r->year = read_number(r, 2, 2, 99);
        r->year += r->year >= 69 ? 1900 : 2000;
        break;
    case HOUR_24:
    case HOUR:
    case HOUR_2:
        r->hour = read_number(r, digits_min, 2, piece->kind == HOUR_24 ? 23 : 12);
        break;
    case MINUTE:
    case MINUTE_2:
        r->minute = read_number(r, digits_min, 2, 59);
        break;
    case SECOND:
    case SECOND_2:
        r->second = read_number(r, digits_min, 2, 59);
        read_decimals(r);
        break;
    case NOON:
    case NOON_SMALL:
        r->noon = 1 + (int)read_name(r, halves, 2, false);
        break;
    case ZONE_NAME:
        expect(r, next_is(r, 'A', 'Z'));
        r->abbreviation = (struct tide_slice){r->text.rest.ptr, 0};
        for (; next_is(r, 'A', 'Z'); r->abbreviation.len++)
            (void)tide_get_byte(&r->text);
        break;
    case ZONE_Z:
    case ZONE_OFFSET:
        if (piece->kind == ZONE_OFFSET || !take(r, 'Z'))
            read_offset(r, piece->text);
        else
            r->abbreviation = TIDE_SLICE("UTC");
        break;
    }
}

/* Returns the time at which clocks show local_s, by what the text says about its zone. */
static struct tide__time locate(const struct reading *r, int64_t local_s,
                                const struct tide__zone *zone, struct tide__zone *fixed)
{
    /* An abbreviation may be that of the season before or after. */
    static const int64_t distances_s[] = {0, -86400, 86400, -15768000, 15768000};
    const struct tide_slice name = r->abbreviation;
    const struct tide__local_time_type local = tide__zone_at(zone, local_s - r->offset_s);

    if (!r->has_offset && name.len == 0)
        return (struct tide__time){tide__zone_to_utc(zone, local_s), r->ns, zone};
    if (r->has_offset && local.offset_s == r->offset_s &&
        (name.len == 0 || tide_slice_eq(name, local.abbreviation)))
        return (struct tide__time){local_s - r->offset_s, r->ns, zone};
    for (size_t i = 0; !r->has_offset && i < sizeof(distances_s) / sizeof(distances_s[0]); i++) {
        const struct tide__local_time_type near = tide__zone_at(zone, local_s + distances_s[i]);

        if (tide_slice_eq(name, near.abbreviation))
            return (struct tide__time){local_s - near.offset_s, r->ns, zone};
    }
    /* Another abbreviation does not determine the offset. Go takes it as 0, too. */
    *fixed = (struct tide__zone){.name = name, .standard = {r->offset_s, false, name}};
    return (struct tide__time){local_s - r->offset_s, r->ns, fixed};
}

bool tide__time_parse(struct tide_slice layout, struct tide_slice text,
                      const struct tide__zone *zone, struct tide__zone *fixed,
                      struct tide__time *out)
{
    struct reading r = {
        .text = tide_reader(text), .abbreviation = TIDE_SLICE(""), .month = 1, .day = 1};
    int64_t month, day;

    while (layout.len > 0 && !r.text.failed) {
        const struct piece *piece = piece_at(layout);
        size_t used = decimals_at(layout);

        if (used > 0) {
            read_decimals(&r);
        } else if (piece != NULL) {
            read_piece(&r, piece);
            used = strlen(piece->text);
        } else {
            expect(&r, take(&r, layout.ptr[0]));
            while (layout.ptr[0] == ' ' && (layout.len == 1 || layout.ptr[1] != ' ') &&
                   take(&r, ' '))
                continue;
            used = 1;
        }
        layout = (struct tide_slice){layout.ptr + used, layout.len - used};
    }
    month = r.year * 12 + r.month - 1;
    day = r.year_day > 0 ? tide__days_until(r.year * 12) + r.year_day - 1
                         : tide__days_until(month) + r.day - 1;
    if (tide_get_end(&r.text) != TIDE_OK || r.month == 0 || r.day == 0 ||
        day >= tide__days_until(r.year_day > 0 ? (r.year + 1) * 12 : month + 1))
        return false;
    if (r.noon != 0)
        r.hour = r.hour % 12 + (r.noon == 2 ? 12 : 0);
    *out = locate(&r, day * 86400 + r.hour * 3600 + r.minute * 60 + r.second, zone, fixed);
    return true;
}

/* ---- Durations ---- */

/* Appends a number of units of `unit_ns`, a power of ten up to a second, with its decimals. */
static void put_units(uint64_t ns, uint64_t unit_ns, const char *unit, struct tide_buf *out)
{
    tide_buf_printf(out, "%" PRIu64, ns / unit_ns);
    put_decimals((int64_t)(ns % unit_ns * (1000000000 / unit_ns)), TIDE_SLICE(".999999999"), out);
    tide_buf_str(out, unit);
}

void tide__duration_format(int64_t ns, struct tide_buf *out)
{
    const uint64_t minute_ns = UINT64_C(60000000000);
    const uint64_t size = ns < 0 ? 0 - (uint64_t)ns : (uint64_t)ns;

    if (ns < 0)
        tide_buf_byte(out, '-');
    if (size >= 60 * minute_ns)
        tide_buf_printf(out, "%" PRIu64 "h", size / minute_ns / 60);
    if (size >= minute_ns)
        tide_buf_printf(out, "%" PRIu64 "m", size / minute_ns % 60);
    if (size >= 1000000000 || size == 0)
        put_units(size % minute_ns, 1000000000, "s", out);
    else if (size >= 1000000)
        put_units(size, 1000000, "ms", out);
    else if (size >= 1000)
        put_units(size, 1000, "µs", out);
    else
        put_units(size, 1, "ns", out);
}
