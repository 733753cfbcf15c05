#include "line_times_private.h"

#include "tide/base/ascii.h"
#include "tide/base/number.h"
#include "tide/base/text.h"

#define DAY_S INT64_C(86400)
/* A time of day that goes back by less than this is out of order, and not of the next day. */
#define DISORDER_S INT64_C(3600)
/* A jump of the time of day was none if the time is back within RETURN_S after so many lines. */
#define STRAY_LINES_MAX 20
#define RETURN_S 300
#define DATE_BYTES 11u /* With the character that follows it. */
#define CLOCK_BYTES 8u
#define UNIX_SECONDS_DIGITS 10u
#define UNIX_NANOSECONDS_DIGITS 19u

enum form { DATE_AND_TIME, TIME_OF_DAY, UNIX_TIME, FORM_COUNT };

/* Returns whether a text begins like a pattern in which 0 stands for any digit. */
static bool begins_like(struct tide_slice text, const char *pattern)
{
    for (size_t i = 0; pattern[i] != '\0'; i++) {
        if (i == text.len)
            return false;
        if (pattern[i] == '0' ? !tide_is_digit(text.ptr[i]) : text.ptr[i] != (uint8_t)pattern[i])
            return false;
    }
    return true;
}

static int64_t number_at(const uint8_t *digits, size_t count)
{
    int64_t number = 0;

    for (size_t i = 0; i < count; i++)
        number = number * 10 + (digits[i] - '0');
    return number;
}

static enum form read_clock(struct tide_slice line, size_t at, int64_t *seconds)
{
    const uint8_t *clock = line.ptr + at;
    int64_t time_ns;

    if (at >= DATE_BYTES) {
        const struct tide_slice both = {clock - DATE_BYTES, DATE_BYTES + CLOCK_BYTES};

        if (tide_time_parse_iso8601_ns(both, &time_ns)) {
            *seconds = time_ns / 1000000000;
            return DATE_AND_TIME;
        }
    }
    *seconds = number_at(clock, 2) * 3600 + number_at(clock + 3, 2) * 60 + number_at(clock + 6, 2);
    return TIME_OF_DAY;
}

/* Unix times from 2001 to 2033 begin with 1. A number that ends a name, such as blk_123, is none.
 */
static bool is_unix_time(struct tide_slice line, size_t at, size_t digits)
{
    if (at > 0 && (tide_is_word_char(line.ptr[at - 1]) || line.ptr[at - 1] == '-'))
        return false;
    return digits >= UNIX_SECONDS_DIGITS && digits <= UNIX_NANOSECONDS_DIGITS && digits % 3 == 1 &&
           line.ptr[at] == '1';
}

/* Returns the form of the first time in a line, or FORM_COUNT if it has none. */
static enum form find_time(struct tide_slice line, int64_t *seconds)
{
    size_t at = 0;

    while (at < line.len) {
        size_t digits = 0;

        while (at + digits < line.len && tide_is_digit(line.ptr[at + digits]))
            digits++;
        if (digits == 2 && begins_like(tide_slice_from(line, at), "00:00:00"))
            return read_clock(line, at, seconds);
        if (is_unix_time(line, at, digits)) {
            *seconds = number_at(line.ptr + at, UNIX_SECONDS_DIGITS);
            return UNIX_TIME;
        }
        at += digits + 1;
    }
    return FORM_COUNT;
}

/* The times of one form so far. */
struct clock {
    int64_t count, previous_s, duration_s;
    /* The three fields above as they were before the latest jump of the time of day. The count is 0
     * if there has been none. */
    int64_t jump_count, jump_previous_s, jump_duration_s;
};

/* Returns how far the time of day has gone on, from -DISORDER_S to less than a day. */
static int64_t step_of_day_s(int64_t from_s, int64_t to_s)
{
    const int64_t step_s = to_s - from_s;

    return step_s < -DISORDER_S          ? step_s + DAY_S
           : step_s > DAY_S - DISORDER_S ? step_s - DAY_S
                                         : step_s;
}

/* A duration such as "took 00:00:03" looks like a time of day. The jumps to it and back would add a
 * day, so they are undone if the time soon returns to where it was. */
static void advance_time_of_day(struct clock *clock, int64_t seconds)
{
    const int64_t step_s = step_of_day_s(clock->previous_s, seconds);
    const int64_t return_s = step_of_day_s(clock->jump_previous_s, seconds);
    const bool may_return =
        clock->jump_count > 0 && clock->count - clock->jump_count <= STRAY_LINES_MAX;

    if (may_return && step_s > DISORDER_S && llabs(return_s) <= RETURN_S) {
        clock->duration_s = clock->jump_duration_s + return_s;
        clock->jump_count = 0;
        return;
    }
    if (!may_return && step_s > DISORDER_S) {
        clock->jump_count = clock->count;
        clock->jump_previous_s = clock->previous_s;
        clock->jump_duration_s = clock->duration_s;
    }
    clock->duration_s += step_s;
}

int64_t tide__lines_duration_s(struct tide_slice lines)
{
    struct clock clocks[FORM_COUNT] = {{0}};
    enum form commonest = DATE_AND_TIME;

    while (lines.len > 0) {
        int64_t seconds = 0;
        const enum form form = find_time(tide_slice_split(&lines, '\n'), &seconds);
        struct clock *clock;

        if (form == FORM_COUNT)
            continue;
        clock = &clocks[form];
        if (clock->count > 0 && form == TIME_OF_DAY)
            advance_time_of_day(clock, seconds);
        else if (clock->count > 0)
            clock->duration_s += seconds - clock->previous_s;
        clock->previous_s = seconds;
        if (++clock->count > clocks[commonest].count)
            commonest = form;
    }
    /* Some tools export the newest line first. */
    return llabs(clocks[commonest].duration_s);
}
