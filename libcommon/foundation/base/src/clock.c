#include "tide/base/clock.h"

#include "tide/base/clock_offset.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <time.h>

#define OFFSET_UNREAD INT64_MIN

/* Returns the offset of clock_offset.h. */
static int64_t offset_s(void)
{
    /* Relaxed: threads that race store the same value. */
    static _Atomic int64_t known = OFFSET_UNREAD;
    int64_t seconds = atomic_load_explicit(&known, memory_order_relaxed);

    if (seconds == OFFSET_UNREAD) {
        const char *text = getenv("TIDEMARK_TEST_CLOCK_OFFSET_S");

        /* With 32 bits, no time overflows. */
        seconds = text == NULL ? 0 : (int32_t)strtol(text, NULL, 10);
        atomic_store_explicit(&known, seconds, memory_order_relaxed);
    }
    return seconds;
}

int64_t tide_clock_wall_ms_of(struct timespec kernel_time)
{
    return ((int64_t)kernel_time.tv_sec + offset_s()) * 1000 + kernel_time.tv_nsec / 1000000;
}

int64_t tide_clock_wall_ms(void)
{
    struct timespec now;

    clock_gettime(CLOCK_REALTIME, &now);
    return tide_clock_wall_ms_of(now);
}

int64_t tide_clock_wall_ns(void)
{
    struct timespec now;

    clock_gettime(CLOCK_REALTIME, &now);
    return ((int64_t)now.tv_sec + offset_s()) * 1000000000 + now.tv_nsec;
}

int64_t tide_clock_mono_ns(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000000000 + now.tv_nsec;
}

void tide_clock_sleep_ms(int64_t ms)
{
    struct timespec left = {.tv_sec = (time_t)(ms / 1000), .tv_nsec = (long)(ms % 1000) * 1000000};

    while (ms > 0 && nanosleep(&left, &left) != 0 && errno == EINTR) {
    }
}
