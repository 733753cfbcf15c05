/* A monotonic clock that stands still while the machine halts the test. Otherwise a halt of two
 * seconds would rightly end each connection, because its keepalives time out.
 *
 * This header replaces clock_gettime(), also for gRPC, so only the file with main() includes it. */
#ifndef TIDE_RPC_TEST_SUPPORT_CLOCK_H
#define TIDE_RPC_TEST_SUPPORT_CLOCK_H

#include "support_rpc.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"

#include <stdatomic.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define RIG_TICK_MS 10
/* A tick counts for no more than this, so the threads get 30 turns before a keepalive times out. */
#define RIG_TICK_NS_MAX (50 * 1000000)
#define RIG_NS_PER_S 1000000000

static _Atomic int64_t *_Atomic rig_now_ns; /* NULL: the clock is still that of the kernel. */
static void (*rig_await_others)(void);

int clock_gettime(clockid_t clock, struct timespec *time)
{
    int64_t ns;

    if (clock != CLOCK_MONOTONIC || rig_now_ns == NULL)
        return (int)syscall(SYS_clock_gettime, clock, time);
    ns = *rig_now_ns;
    *time = (struct timespec){.tv_sec = ns / RIG_NS_PER_S, .tv_nsec = ns % RIG_NS_PER_S};
    return 0;
}

static int64_t rig_kernel_ns(void)
{
    struct timespec now;

    (void)syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * RIG_NS_PER_S + now.tv_nsec;
}

static void *rig_tick(void *unused)
{
    for (;;) {
        const int64_t before_ns = rig_kernel_ns();

        rig_sleep_ms(RIG_TICK_MS);
        if (rig_await_others != NULL)
            rig_await_others();
        *rig_now_ns += tide_min_i64(rig_kernel_ns() - before_ns, RIG_TICK_NS_MAX);
    }
    return unused;
}

/* Stops the clock. Processes that are forked afterwards share it. */
static void rig_clock_init(void)
{
    _Atomic int64_t *shared =
        mmap(NULL, sizeof(*shared), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);

    TIDE_ASSERT(shared != MAP_FAILED);
    *shared = rig_kernel_ns();
    rig_now_ns = shared;
}

/* Lets the clock run until the process ends. Each tick waits for await_others(), if not NULL. */
static void rig_clock_run(void (*await_others)(void))
{
    pthread_t thread;

    rig_await_others = await_others;
    TIDE_ASSERT(pthread_create(&thread, NULL, rig_tick, NULL) == 0);
    TIDE_ASSERT(pthread_detach(thread) == 0);
}

#endif
