#include "cluster_time_private.h"

#include "tide/base/assert.h"
#include "tide/base/compare.h"
#include "tide/base/integer.h"

#include <stdlib.h>

/* An earlier time is believed after this long and this many messages. A process that was halted
 * reads old messages in a burst, and one that hears rarely must not depend on a single message. */
#define WINDOW_MS 5000
#define WINDOW_COUNT_MIN 3u
/* No sum or difference of a few such times overflows. */
#define CLOCK_MS_MAX ((int64_t)1 << 60)

bool tide__clock_is_valid(int64_t clock_ms)
{
    return clock_ms > 0 && clock_ms <= CLOCK_MS_MAX;
}

int64_t tide__cluster_time_vote(int64_t *clocks_ms, size_t count, size_t all, int64_t previous_ms)
{
    int64_t lower_ms, upper_ms;

    TIDE_ASSERT(count <= all);
    if (count <= all / 2)
        return 0;
    qsort(clocks_ms, count, sizeof(*clocks_ms), tide_compare_i64);
    lower_ms = clocks_ms[(count - 1) / 2];
    upper_ms = clocks_ms[count / 2];
    if (upper_ms - lower_ms < TIDE__CLOCK_RIGHT_MS)
        return upper_ms;
    /* Half of the clocks disagree with the other half. */
    if (previous_ms != 0)
        return llabs(lower_ms - previous_ms) < llabs(upper_ms - previous_ms) ? lower_ms : upper_ms;
    /* If no other ingester can decide, an alarm about the wrong half is better than none. */
    return count == all ? upper_ms : 0;
}

void tide__cluster_time_observe(struct tide__cluster_time *time, int64_t cluster_ms,
                                int64_t mono_ms)
{
    int64_t offset_ms;

    if (!tide__clock_is_valid(cluster_ms))
        return;
    offset_ms = cluster_ms - mono_ms;
    if (!time->is_known || offset_ms > time->offset_ms)
        time->offset_ms = offset_ms;
    time->is_known = true;

    if (time->window_count == 0) {
        time->window_start_ms = mono_ms;
        time->window_offset_ms = offset_ms;
    }
    time->window_count++;
    time->window_offset_ms = tide_max_i64(time->window_offset_ms, offset_ms);
    TIDE_ASSERT(time->window_offset_ms <= time->offset_ms);
    if (time->window_count >= WINDOW_COUNT_MIN && mono_ms - time->window_start_ms >= WINDOW_MS) {
        time->offset_ms = time->window_offset_ms;
        time->window_count = 0;
    }
}

int64_t tide__cluster_time_check(struct tide__cluster_time *time, int64_t wall_ms, int64_t mono_ms)
{
    const int64_t error_ms = time->is_known ? wall_ms - (mono_ms + time->offset_ms) : 0;
    const int64_t limit_ms = time->is_own_clock_wrong ? TIDE__CLOCK_RIGHT_MS : TIDE__CLOCK_WRONG_MS;

    time->is_own_clock_wrong = llabs(error_ms) >= limit_ms;
    return time->is_own_clock_wrong ? error_ms : 0;
}
