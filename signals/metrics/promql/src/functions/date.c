/* Calendar functions. They convert a Unix time in seconds to UTC. */
#include "numeric_private.h"

#define DAY_SECONDS 86400u
/* The Gregorian calendar repeats every 400 years. */
#define CYCLE_DAYS 146097u
/* Days are counted from March 1 of ZERO_YEAR. That is before any time that an int64 of seconds can
 * hold, so the arithmetic can be unsigned. A cycle starts there, and a leap day is the last day of
 * a year. */
#define ZERO_YEAR (-292277022400)
#define ZERO_CYCLES 730692556u
/* Days from March 1 of year 0 to January 1, 1970. */
#define EPOCH_DAYS 719468u

struct date {
    double year;
    unsigned month;    /* 1 to 12. */
    unsigned day;      /* 1 to 31. */
    unsigned year_day; /* 1 to 366. */
    unsigned week_day; /* 0 is Sunday. */
    unsigned month_days;
    unsigned hour;
    unsigned minute;
};

/* Rounds down, so that half a second before 1970 is in 1969. A value that int64 cannot hold gives
 * INT64_MIN, as Go's conversion does on amd64. */
static int64_t whole_seconds(double v)
{
    return v >= -0x1p63 && v < 0x1p63 ? (int64_t)floor(v) : INT64_MIN;
}

static bool is_leap(unsigned year_of_cycle)
{
    return year_of_cycle % 4 == 0 && (year_of_cycle % 100 != 0 || year_of_cycle == 0);
}

static struct date date_at(double v)
{
    static const uint8_t month_days[] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    uint64_t seconds = (uint64_t)whole_seconds(v) +
                       ((uint64_t)ZERO_CYCLES * CYCLE_DAYS + EPOCH_DAYS) * DAY_SECONDS;
    uint64_t days = seconds / DAY_SECONDS;
    uint64_t cycle = days / CYCLE_DAYS;
    unsigned second = (unsigned)(seconds % DAY_SECONDS);
    unsigned day_of_cycle = (unsigned)(days % CYCLE_DAYS);
    /* The year within the cycle, counted from March. Leap days are subtracted first. */
    unsigned year =
        (day_of_cycle - day_of_cycle / 1460 + day_of_cycle / 36524 - day_of_cycle / 146096) / 365;
    unsigned day_of_year = day_of_cycle - (365 * year + year / 4 - year / 100);
    /* From March on, five months always have 153 days: 31, 30, 31, 30, 31. */
    unsigned month = (5 * day_of_year + 2) / 153;
    struct date d;

    d.day = day_of_year - (153 * month + 2) / 5 + 1;
    d.month = month < 10 ? month + 3 : month - 9;
    if (d.month <= 2)
        year++;
    d.year = (double)(ZERO_YEAR + (int64_t)cycle * 400 + (int64_t)year);
    d.month_days = month_days[d.month - 1] + (d.month == 2 && is_leap(year % 400) ? 1u : 0u);
    d.year_day = d.day;
    for (unsigned m = 1; m < d.month; m++)
        d.year_day += month_days[m - 1] + (m == 2 && is_leap(year % 400) ? 1u : 0u);
    /* The first day of a cycle is a Wednesday, as March 1, 2000 was. */
    d.week_day = (unsigned)((day_of_cycle + 3) % 7);
    d.hour = second / 3600;
    d.minute = second / 60 % 60;
    return d;
}

#define MAP_DATE(name, expression)                                                                 \
    void tide__fn_##name(const struct tide__call *call, double *values, uint64_t *present)         \
    {                                                                                              \
        for (size_t s = 0; s < call->step_count; s++) {                                            \
            struct date d;                                                                         \
                                                                                                   \
            if (!tide__bit(present, s))                                                            \
                continue;                                                                          \
            d = date_at(values[s]);                                                                \
            values[s] = (expression);                                                              \
        }                                                                                          \
    }

MAP_DATE(minute, d.minute)
MAP_DATE(hour, d.hour)
MAP_DATE(day_of_week, d.week_day)
MAP_DATE(day_of_month, d.day)
MAP_DATE(day_of_year, d.year_day)
MAP_DATE(days_in_month, d.month_days)
MAP_DATE(month, d.month)
MAP_DATE(year, d.year)
