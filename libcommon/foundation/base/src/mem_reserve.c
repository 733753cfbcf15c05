/* The reserve is address space that is never touched, so it costs no memory. It helps where address
 * space or committed memory is limited, because allocations then fail. Where only memory in use is
 * limited, allocations never fail and the system kills the process instead; for that case there is
 * tide_mem_pressure_set(). */
#define _DEFAULT_SOURCE /* MAP_ANONYMOUS */

#include "cxx_shim_private.h"
#include "mem_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/mem_retry.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>

/* More than applying one log entry needs, growing tables included. */
#define RESERVE_BYTES ((size_t)64 << 20)
#define WAIT_MS 20

static thread_local bool nofail;

/* Guards reserve. No other lock is taken while it is held. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static void *reserve;
/* Relaxed, like the next two: where certainty matters, the lock is taken. */
static atomic_bool whole;
static atomic_bool under_pressure;
static atomic_bool logged; /* Whether the shortage of memory was logged. */

static void *reserve_map(void)
{
    void *memory =
        mmap(NULL, RESERVE_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    return memory == MAP_FAILED ? NULL : memory;
}

static bool reserve_is_whole(void)
{
    bool is;

    if (atomic_load_explicit(&whole, memory_order_relaxed))
        return true;
    pthread_mutex_lock(&lock);
    if (reserve == NULL)
        reserve = reserve_map();
    is = reserve != NULL;
    atomic_store_explicit(&whole, is, memory_order_relaxed);
    pthread_mutex_unlock(&lock);
    return is;
}

void tide_mem_pressure_set(bool on)
{
    atomic_store_explicit(&under_pressure, on, memory_order_relaxed);
}

/* Logs when the result of tide_mem_is_available() changes. */
static void log_change(bool is)
{
    if (atomic_load_explicit(&logged, memory_order_relaxed) != is ||
        atomic_exchange(&logged, !is) != is)
        return;
    if (is)
        tide_log(TIDE_LOG_INFO, "memory",
                 "memory is available again: applying the Raft logs continues", "reserve_bytes=%zu",
                 RESERVE_BYTES);
    else
        tide_log(
            TIDE_LOG_ERROR, "memory",
            "out of memory: new writes stay in the Raft logs and are applied when there is memory",
            "reserve_bytes=%zu", RESERVE_BYTES);
}

bool tide_mem_is_available(void)
{
    const bool is =
        !atomic_load_explicit(&under_pressure, memory_order_relaxed) && reserve_is_whole();

    log_change(is);
    return is;
}

bool tide_mem_nofail(bool on)
{
    const bool before = nofail;

    nofail = on;
    return before;
}

static bool reserve_release(void)
{
    bool released;

    pthread_mutex_lock(&lock);
    released = reserve != NULL;
    if (released)
        munmap(reserve, RESERVE_BYTES);
    reserve = NULL;
    atomic_store_explicit(&whole, false, memory_order_relaxed);
    pthread_mutex_unlock(&lock);
    return released;
}

void tide__mem_wait(void)
{
    if (reserve_release())
        return;
    log_change(false);
    tide_clock_sleep_ms(WAIT_MS);
}

bool tide__mem_is_nofail(void)
{
    return nofail;
}

bool tide_mem_should_retry(void)
{
    if (nofail)
        tide__mem_wait();
    return nofail;
}

void tide_mem_thread_init(void)
{
    void *volatile memory = malloc(1); /* Volatile, or the compiler removes both calls. */

    free(memory);
}

void tide_mem_nofail_cxx(void)
{
    tide__cxx_nofail();
}
