#include "tide/base/waiter.h"

#include "tide/base/clock.h"

#include <stddef.h>

static thread_local struct tide_waiter current;
static thread_local uint64_t waits;

struct tide_waiter tide_waiter_set(struct tide_waiter waiter)
{
    const struct tide_waiter before = current;

    current = waiter;
    return before;
}

struct tide_waiter tide_waiter_get(void)
{
    return current;
}

int64_t tide_waiter_deadline(int64_t latest_ms)
{
    return current.deadline_mono_ms != 0 && current.deadline_mono_ms < latest_ms
               ? current.deadline_mono_ms
               : latest_ms;
}

enum tide_err tide_waiter_check(bool stalled)
{
    if (current.deadline_mono_ms != 0 && tide_clock_mono_ms() >= current.deadline_mono_ms)
        return TIDE_ERR_TIMEOUT;
    return current.check == NULL ? TIDE_OK : current.check(current.context, stalled);
}

void tide_waiter_yield(void)
{
    if (current.yield != NULL)
        current.yield(current.context);
}

void tide_waiter_count_wait(void)
{
    waits++;
}

uint64_t tide_waiter_waits(void)
{
    return waits;
}
