/* Condition variables with timed waits on the monotonic clock, so that setting the wall clock
 * neither shortens nor lengthens a wait. All timed waits go through this header. */
#ifndef TIDE_BASE_COND_H
#define TIDE_BASE_COND_H

#include "tide/base/clock.h"

#include <pthread.h>
#include <stdint.h>

/* Initialises a condition variable for the waits below. Destroy it with pthread_cond_destroy(). */
void tide_cond_init(pthread_cond_t *cond);

/* Waits for a signal until until_ms, on the clock of tide_clock_mono_ms(). Returns false on
 * timeout. As with pthread_cond_wait(), the caller holds the lock, and the wait may end without a
 * signal. */
bool tide_cond_wait_until(pthread_cond_t *cond, pthread_mutex_t *lock, int64_t until_ms);

/* Waits at most wait_ms from now; otherwise the same as tide_cond_wait_until(). */
static inline bool tide_cond_wait_ms(pthread_cond_t *cond, pthread_mutex_t *lock, int64_t wait_ms)
{
    return tide_cond_wait_until(cond, lock, tide_clock_mono_ms() + wait_ms);
}

#endif
