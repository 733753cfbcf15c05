/* The C library has only one zone for a whole process, so its files are read here. Source: RFC
 * 9636, "The Time Zone Information Format (TZif)"; POSIX, the variable TZ. */
#include "time_zone_private.h"

#include "value_private.h"

#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

#include <ctype.h>
#include <stdio.h>
#include <time.h>

#define DIRECTORY "/usr/share/zoneinfo/"
/* The database has about 600 zones, of up to 4 KiB and with names of up to 32 bytes. */
#define ZONES_MAX 1000u
#define FILE_BYTES_MAX 16384u
#define NAME_BYTES_MAX 64u
#define TYPE_BYTES 6u

/* ---- The rule at the end of a file, such as CET-1CEST,M3.5.0,M10.5.0/3 ---- */

static int peek(const struct tide_reader *r)
{
    return r->rest.len > 0 ? r->rest.ptr[0] : 0;
}

static bool take(struct tide_reader *r, int c)
{
    return peek(r) == c && tide_get_byte(r) == c;
}

static int64_t read_number(struct tide_reader *r)
{
    int64_t number = 0;

    while (number < 100 && isdigit(peek(r)))
        number = number * 10 + (tide_get_byte(r) - '0');
    return number;
}

static int64_t read_seconds(struct tide_reader *r)
{
    const bool is_negative = !take(r, '+') && take(r, '-');
    int64_t seconds = 3600 * read_number(r);

    for (int64_t unit = 60; unit > 0 && take(r, ':'); unit /= 60)
        seconds += unit * read_number(r);
    return is_negative ? -seconds : seconds;
}

static struct tide_slice read_abbreviation(struct tide_reader *r)
{
    const bool is_quoted = take(r, '<');
    struct tide_slice name = {r->rest.ptr, 0};

    for (; is_quoted ? !r->failed && !take(r, '>') : isalpha(peek(r)) != 0; name.len++)
        (void)tide_get_byte(r);
    return name;
}

/* No zone of the database has a rule with a Julian day. */
static void read_rule(struct tide_reader *r, struct tide__zone_rule *out)
{
    if (!take(r, ',') || !take(r, 'M'))
        tide_get_fail(r);
    out->month = read_number(r);
    out->week = take(r, '.') ? read_number(r) : 1;
    out->weekday = take(r, '.') ? read_number(r) : 0;
    out->second = take(r, '/') ? read_seconds(r) : 7200;
}

static bool read_footer(struct tide_reader *r, struct tide__zone *zone)
{
    (void)take(r, '\n');
    zone->standard.abbreviation = read_abbreviation(r);
    zone->standard.offset_s = -read_seconds(r);
    if (peek(r) != '\n') {
        zone->daylight.is_dst = true;
        zone->daylight.abbreviation = read_abbreviation(r);
        zone->daylight.offset_s =
            peek(r) == ',' ? zone->standard.offset_s + 3600 : -read_seconds(r);
        read_rule(r, &zone->dst_start);
        read_rule(r, &zone->dst_end);
    }
    return take(r, '\n') && zone->standard.abbreviation.len > 0;
}

/* ---- Files ---- */

static void read_tables(struct tide_reader *r, uint64_t time_bytes, struct tide__zone *zone)
{
    enum { UT_FLAGS, STANDARD_FLAGS, LEAP_SECONDS, TIMES, TYPES, CHARACTERS, COUNTS };
    uint64_t counts[COUNTS];

    if (!tide_slice_starts(tide_get_slice(r, 20), TIDE_SLICE("TZif")))
        tide_get_fail(r);
    for (size_t i = 0; i < COUNTS; i++)
        counts[i] = __builtin_bswap32(tide_get_u32(r));
    zone->times = tide_get_slice(r, counts[TIMES] * time_bytes);
    zone->type_indexes = tide_get_slice(r, counts[TIMES]);
    zone->types = tide_get_slice(r, counts[TYPES] * TYPE_BYTES);
    zone->abbreviations = tide_get_slice(r, counts[CHARACTERS]);
    (void)tide_get_slice(r, counts[LEAP_SECONDS] * (time_bytes + 4) + counts[STANDARD_FLAGS] +
                                counts[UT_FLAGS]);
}

struct cached_zone {
    struct tide_map_node node;
    struct tide_buf file;
    struct tide__zone zone;
};

static void cached_free(void *entry)
{
    tide_buf_deinit(&((struct cached_zone *)entry)->file);
    tide_mem_free(entry);
}

void tide__zone_cache_clear(struct tide_map *cache)
{
    tide_map_clear(cache, cached_free);
}

static enum tide_err read_zone(struct tide_slice name, struct cached_zone *out)
{
    char path[sizeof(DIRECTORY) + NAME_BYTES_MAX];
    struct tide_diag ignored = {{0}};
    struct tide_reader r;
    enum tide_err err;

    (void)snprintf(path, sizeof(path), DIRECTORY "%.*s", TIDE_SLICE_ARGS(name));
    err = tide_file_read(path, FILE_BYTES_MAX, &out->file, &ignored);
    if (err != TIDE_OK)
        return err == TIDE_ERR_NO_MEMORY ? err : TIDE_ERR_NOT_FOUND;
    r = tide_reader(tide_buf_view(&out->file));
    read_tables(&r, 4, &out->zone); /* Those of version 1, which the next ones replace. */
    read_tables(&r, 8, &out->zone);
    out->zone.name = name;
    return read_footer(&r, &out->zone) ? TIDE_OK : TIDE_ERR_NOT_FOUND;
}

/* Names come from queries. Without dots they cannot leave the directory. */
static bool is_name(struct tide_slice name)
{
    for (size_t i = 0; i < name.len; i++)
        if (!isalnum(name.ptr[i]) && (name.ptr[i] == 0 || strchr("/_+-", name.ptr[i]) == NULL))
            return false;
    return name.len <= NAME_BYTES_MAX && isupper(name.ptr[0]);
}

enum tide_err tide__zone_load(struct tide_map *cache, struct tide_slice name,
                              const struct tide__zone **out)
{
    struct cached_zone *cached;
    enum tide_err err = TIDE_OK;

    *out = NULL;
    /* All processes of a cluster must agree, whatever their own zone is. */
    if (name.len == 0 || tide_slice_eq(name, TIDE_SLICE("UTC")) ||
        tide_slice_eq(name, TIDE_SLICE("Local")))
        return TIDE_OK;
    cached = tide_map_get(cache, name);
    if (cached == NULL) {
        if (!is_name(name) || cache->count == ZONES_MAX)
            return TIDE_ERR_NOT_FOUND;
        cached = tide_map_add(cache, name, sizeof(*cached));
        if (cached == NULL)
            return TIDE_ERR_NO_MEMORY;
        err = read_zone(cached->node.key, cached);
    }
    if (err == TIDE_OK) {
        *out = &cached->zone;
    } else {
        tide_map_remove(cache, &cached->node);
        cached_free(cached);
    }
    return err;
}

/* ---- Lookups ---- */

static struct tide_reader reader_at(struct tide_slice table, size_t offset)
{
    struct tide_reader r = tide_reader(table);

    (void)tide_get_slice(&r, offset);
    return r;
}

static int64_t transition_of(const struct tide__zone *zone, size_t index)
{
    struct tide_reader r = reader_at(zone->times, 8 * index);

    return (int64_t)__builtin_bswap64(tide_get_u64(&r));
}

static struct tide__local_time_type type_of(const struct tide__zone *zone, size_t index)
{
    struct tide_reader r = reader_at(zone->types, TYPE_BYTES * index);
    struct tide__local_time_type type = {.offset_s = (int32_t)__builtin_bswap32(tide_get_u32(&r))};

    type.is_dst = tide_get_byte(&r) != 0;
    r = reader_at(zone->abbreviations, tide_get_byte(&r));
    type.abbreviation = tide_get_slice(&r, tide_slice_find(r.rest, TIDE_SLICE("\0")));
    return type;
}

/* Returns the local time of a rule in a year. 1970 began on a Thursday. */
static int64_t rule_time(const struct tide__zone_rule *rule, int64_t year)
{
    const int64_t month = year * 12 + rule->month - 1, first = tide__days_until(month);
    const int64_t day = first + ((rule->weekday - 4 - first) % 7 + 7) % 7 + 7 * (rule->week - 1);

    return (day < tide__days_until(month + 1) ? day : day - 7) * 86400 + rule->second;
}

static bool rules_give_dst(const struct tide__zone *zone, int64_t time_s)
{
    const time_t seconds = (time_t)time_s;
    struct tm tm = {0};
    int64_t start_s, end_s;

    (void)gmtime_r(&seconds, &tm);
    start_s = rule_time(&zone->dst_start, tm.tm_year + 1900) - zone->standard.offset_s;
    end_s = rule_time(&zone->dst_end, tm.tm_year + 1900) - zone->daylight.offset_s;
    return start_s < end_s ? time_s >= start_s && time_s < end_s
                           : time_s >= start_s || time_s < end_s;
}

struct tide__local_time_type tide__zone_at(const struct tide__zone *zone, int64_t time_s)
{
    size_t passed = 0, high;

    if (zone == NULL)
        return (struct tide__local_time_type){.abbreviation = TIDE_SLICE("UTC")};
    high = zone->type_indexes.len;
    TIDE_SEARCH(passed, high, mid, transition_of(zone, mid) <= time_s);
    if (passed < zone->type_indexes.len)
        return type_of(zone, passed == 0 ? 0 : zone->type_indexes.ptr[passed - 1]);
    return zone->daylight.is_dst && rules_give_dst(zone, time_s) ? zone->daylight : zone->standard;
}

int64_t tide__zone_to_utc(const struct tide__zone *zone, int64_t local_s)
{
    return local_s - tide__zone_at(zone, local_s - tide__zone_at(zone, local_s).offset_s).offset_s;
}
