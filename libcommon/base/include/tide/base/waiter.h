/* Tells code that waits for a remote store on whose behalf the current thread works, so that a
 * query's deadline and its cancellation end the wait. It is a property of the thread, because the
 * blobs in between are shared by all queries. */
#ifndef TIDE_BASE_WAITER_H
#define TIDE_BASE_WAITER_H

#include "tide/base/err.h"

#include <stdbool.h>
#include <stdint.h>

/* A store has stalled if it has answered nothing for this long. */
#define TIDE_WAITER_STALL_MS 1000
/* Waits call tide_waiter_check() this often, if they can. */
#define TIDE_WAITER_POLL_MS 100

/* All zeros, as in a new thread: only the store's own limits end a wait. */
struct tide_waiter {
    int64_t deadline_mono_ms; /* A time of tide_clock_mono_ms(). 0: none. */
    /* Returns TIDE_OK to go on waiting, or the error with which the wait ends. stalled: the wait
     * will probably be long. Called without locks. May be NULL. */
    enum tide_err (*check)(const void *context, bool stalled);
    const void *context;
};

/* Sets the waiter of this thread. Returns the one before, which the caller sets again later. */
struct tide_waiter tide_waiter_set(struct tide_waiter waiter);
/* Returns the waiter of this thread. */
struct tide_waiter tide_waiter_get(void);
/* Returns the deadline of this thread's waiter, or latest_ms if that is earlier. */
int64_t tide_waiter_deadline(int64_t latest_ms);
/* Returns TIDE_ERR_TIMEOUT from the deadline of this thread's waiter on, else what its check
 * returns. */
TIDE_CHECK_RESULT enum tide_err tide_waiter_check(bool stalled);

/* Count and return how often this thread has waited for a remote store. Work whose data may be
 * cached uses this to start threads only if it is not. */
void tide_waiter_count_wait(void);
uint64_t tide_waiter_waits(void);

#endif
