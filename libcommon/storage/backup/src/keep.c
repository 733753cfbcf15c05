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

/* Only an earlier period counts. A later one comes from a wrong clock, and the period before it
 * would then count twice. */
static void count_period(bool is_first, int64_t period, int64_t *last, uint32_t *left)
{
    if (!is_first && period >= *last)
        return;
    *last = period;
    if (*left > 0)
        (*left)--;
}

void tide_backup_rotation_count(struct tide_backup_rotation *rotation, int64_t taken_ms)
{
    const bool is_first = !rotation->has_counted;

    if (rotation->left.last > 0)
        rotation->left.last--;
    count_period(is_first, week_of(taken_ms), &rotation->week, &rotation->left.weekly);
    count_period(is_first, month_of(taken_ms), &rotation->month, &rotation->left.monthly);
    rotation->has_counted = true;
}
