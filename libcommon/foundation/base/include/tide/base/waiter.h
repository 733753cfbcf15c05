/* The deadline and cancellation of the query that the current thread works for, so that they can
 * end a wait for a remote store. It is thread-local, like a Go context that is passed implicitly,
 * because the blobs in between are shared by all queries. */
#ifndef TIDE_BASE_WAITER_H
#define TIDE_BASE_WAITER_H

#include "tide/base/err.h"

#include <stdint.h>

/* A store has stalled if it has not responded for this long. */
#define TIDE_WAITER_STALL_MS 1000
/* Waits call tide_waiter_check() this often, if they can. */
#define TIDE_WAITER_POLL_MS 100

/* All zeros, as in a new thread: only the store's own limits end a wait. */
struct tide_waiter {
    int64_t deadline_mono_ms; /* A time of tide_clock_mono_ms(). 0: none. */
    /* Returns TIDE_OK to keep waiting, or the error that ends the wait. stalled: the wait
     * will probably be long. Called without locks. May be NULL. */
    enum tide_err (*check)(const void *context, bool stalled);
    /* Called when a wait for a bucket begins, so that the query can yield its place to others.
     * Called without locks. May be NULL. */
    void (*yield)(const void *context);
    const void *context;
};

/* Sets the waiter of this thread. Returns the previous one, which the caller restores later. */
struct tide_waiter tide_waiter_set(struct tide_waiter waiter);
/* Returns the waiter of this thread. */
struct tide_waiter tide_waiter_get(void);
/* Returns the deadline of this thread's waiter, or latest_ms if that is earlier. */
int64_t tide_waiter_deadline(int64_t latest_ms);
/* Returns TIDE_ERR_TIMEOUT from the deadline of this thread's waiter on, else what its check
 * returns. */
TIDE_CHECK_RESULT enum tide_err tide_waiter_check(bool stalled);
/* Calls `yield` of this thread's waiter, if it has that. */
void tide_waiter_yield(void);

/* Count and return how often this thread has waited for a remote store. Callers use this to start
 * more threads only after a cache miss. */
void tide_waiter_count_wait(void);
uint64_t tide_waiter_waits(void);

#endif
