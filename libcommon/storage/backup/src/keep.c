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

static bool is_for_week(const struct tide_backup_keeper *keeper, int64_t taken_ms)
{
    return keeper->left.weekly > 0 && (!keeper->has_counted || week_of(taken_ms) != keeper->week);
}

static bool is_for_month(const struct tide_backup_keeper *keeper, int64_t taken_ms)
{
    return keeper->left.monthly > 0 &&
           (!keeper->has_counted || month_of(taken_ms) != keeper->month);
}

bool tide_backup_keeper_wants(const struct tide_backup_keeper *keeper, int64_t taken_ms)
{
    return keeper->left.last > 0 || is_for_week(keeper, taken_ms) || is_for_month(keeper, taken_ms);
}

void tide_backup_keeper_count(struct tide_backup_keeper *keeper, int64_t taken_ms)
{
    if (keeper->left.last > 0)
        keeper->left.last--;
    if (is_for_week(keeper, taken_ms))
        keeper->left.weekly--;
    if (is_for_month(keeper, taken_ms))
        keeper->left.monthly--;
    keeper->has_counted = true;
    keeper->week = week_of(taken_ms);
    keeper->month = month_of(taken_ms);
}
