#include "log_time_private.h"

/* Clocks of machines that run NTP differ by less. */
#define DIFFERENCE_MS_MAX 60000
/* 2026-01-01. Any clock that shows an earlier time is wrong: there was no Tidemark yet. */
#define EARLIEST_MS INT64_C(1767225600000)
/* Far from the ends of the range, so that no sum of the times here overflows. */
#define CLOCK_MS_MAX ((int64_t)1 << 61)

static int64_t within(int64_t value, int64_t low, int64_t high)
{
    return value < low ? low : value > high ? high : value;
}

/* Updates newest_ms after now_ms has changed. */
static void follow(struct shard_time *time, int64_t passed_ms)
{
    if (time->newest_ms != INT64_MIN) {
        time->newest_ms += passed_ms;
        time->behind_ms += passed_ms;
        /* NTP sets clocks back by a little now and then. */
        if (time->now_ms < time->newest_ms - DIFFERENCE_MS_MAX / 2 &&
            time->behind_ms < TIDE__TIME_BEHIND_MS)
            return;
    }
    time->newest_ms = time->now_ms;
    time->behind_ms = 0;
}

void tide__time_update(struct shard_time *time, int64_t clock_ms, int64_t passed_ms)
{
    clock_ms = within(clock_ms, -CLOCK_MS_MAX, CLOCK_MS_MAX);
    passed_ms = within(passed_ms, 0, TIDE__TIME_STEP_MS_MAX);
    time->pause_ms -= passed_ms < time->pause_ms ? passed_ms : time->pause_ms;
    if (time->now_ms == INT64_MIN)
        time->now_ms = clock_ms;
    time->now_ms += passed_ms;
    if (clock_ms <= time->now_ms) {
        time->now_ms = clock_ms;
        time->ahead_ms = time->held_ms = 0;
    } else {
        const int64_t ahead_ms = clock_ms - time->now_ms;

        /* A jump that begins now has not held for the time before this reading. */
        if (time->ahead_ms == 0)
            time->held_ms = 0;
        else
            time->held_ms += passed_ms;
        if (time->ahead_ms == 0 || ahead_ms < time->ahead_ms)
            time->ahead_ms = ahead_ms;
        if (time->held_ms >= TIDE__TIME_HELD_MS) {
            time->now_ms += time->ahead_ms;
            time->ahead_ms = time->held_ms = 0;
        }
    }
    follow(time, passed_ms);
}

void tide__time_forget_drift(struct shard_time *time, int64_t clock_ms)
{
    if (time->ahead_ms > 0 &&
        clock_ms > time->now_ms + time->ahead_ms + TIDE__TIME_STEP_MS_MAX + DIFFERENCE_MS_MAX)
        time->ahead_ms = time->held_ms = 0;
}

void tide__time_pause(struct shard_time *time)
{
    time->pause_ms = TIDE__TIME_HELD_MS;
}

bool tide__time_is_behind(const struct shard_time *time, int64_t clock_ms)
{
    const int64_t newest_ms = time->newest_ms > EARLIEST_MS ? time->newest_ms : EARLIEST_MS;

    return clock_ms < newest_ms - DIFFERENCE_MS_MAX;
}

int64_t tide__time_of_quorum(int64_t *clocks_ms, size_t count, size_t all)
{
    /* From the latest to the earliest; there are at most a handful. */
    for (size_t i = 1; i < count; i++) {
        const int64_t clock_ms = clocks_ms[i];
        size_t k = i;

        for (; k > 0 && clocks_ms[k - 1] < clock_ms; k--)
            clocks_ms[k] = clocks_ms[k - 1];
        clocks_ms[k] = clock_ms;
    }
    return count > all / 2 ? clocks_ms[all / 2] : INT64_MIN;
}
