#include "tide/backup/keep.h"

#include <time.h>

#define DAY_MS INT64_C(86400000)
/* The first of January 1970 was a Thursday. */
#define DAYS_SINCE_MONDAY 3

static int64_t week_of(int64_t ms)
{
    return (ms / DAY_MS + DAYS_SINCE_MONDAY) / 7;
}

static int64_t month_of(int64_t ms)
{
    const time_t seconds = (time_t)(ms / 1000);
    struct tm date;

    return gmtime_r(&seconds, &date) == NULL ? 0 : (int64_t)date.tm_year * 12 + date.tm_mon;
}

static bool is_for_week(const struct tide_backup_rotation *rotation, int64_t taken_ms)
{
    return rotation->left.weekly > 0 &&
           (!rotation->has_counted || week_of(taken_ms) != rotation->week);
}

static bool is_for_month(const struct tide_backup_rotation *rotation, int64_t taken_ms)
{
    return rotation->left.monthly > 0 &&
           (!rotation->has_counted || month_of(taken_ms) != rotation->month);
}

bool tide_backup_rotation_keeps(const struct tide_backup_rotation *rotation, int64_t taken_ms)
{
    return rotation->left.last > 0 || is_for_week(rotation, taken_ms) ||
           is_for_month(rotation, taken_ms);
}

void tide_backup_rotation_count(struct tide_backup_rotation *rotation, int64_t taken_ms)
{
    if (rotation->left.last > 0)
        rotation->left.last--;
    if (is_for_week(rotation, taken_ms))
        rotation->left.weekly--;
    if (is_for_month(rotation, taken_ms))
        rotation->left.monthly--;
    rotation->has_counted = true;
    rotation->week = week_of(taken_ms);
    rotation->month = month_of(taken_ms);
}
