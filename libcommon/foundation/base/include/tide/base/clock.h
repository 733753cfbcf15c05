/* The wall clock and the monotonic clock. Code that the simulator drives never calls them: its
 * callers pass the time in. */
#ifndef TIDE_BASE_CLOCK_H
#define TIDE_BASE_CLOCK_H

#include <stdint.h>

int64_t tide_clock_wall_ms(void); /* Milliseconds since 1970, UTC. */
int64_t tide_clock_wall_ns(void); /* The same in nanoseconds. */
int64_t tide_clock_mono_ns(void); /* Only differences are meaningful. */
static inline int64_t tide_clock_mono_ms(void)
{
    return tide_clock_mono_ns() / 1000000;
}

/* Sleeps for at least ms, also if a signal arrives. Returns at once if ms is not positive. */
void tide_clock_sleep_ms(int64_t ms);

#endif
