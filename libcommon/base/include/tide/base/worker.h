/* A worker is one or more threads that work in turns. A turn does the pending work. Then the thread
 * waits until it is woken or the time for the next turn has come.
 *
 * Threads: tide_worker_wake() and tide_worker_stopping() may be called from any thread, and with
 * any lock held. */
#ifndef TIDE_BASE_WORKER_H
#define TIDE_BASE_WORKER_H

#include "tide/base/err.h"

#include <stdint.h>

struct tide_worker;

/* Does the pending work. Returns the milliseconds until the next turn, unless the worker is woken
 * up earlier. Returns 0 if there is more work now. */
typedef int64_t (*tide_worker_fn)(void *context);
/* Returned by a turn: the next one is due when the worker is woken. */
#define TIDE_WORKER_IDLE INT64_MAX

/* Starts thread_count threads, each of which takes its first turn at once. *out is set before that,
 * so that turns may use it. Returns TIDE_ERR_NO_MEMORY, and *out is NULL, if they cannot all be
 * started. */
TIDE_CHECK_RESULT enum tide_err tide_worker_new(tide_worker_fn turn, void *context,
                                                uint32_t thread_count, struct tide_worker **out);
/* Makes every thread take another turn. A wake during a turn is not lost: another turn follows.
 * worker may be NULL. */
void tide_worker_wake(struct tide_worker *worker);
/* Returns whether the worker is being stopped, for turns that take long. */
bool tide_worker_stopping(const struct tide_worker *worker);
/* Waits within a turn, for wait_ms or until the worker is being stopped. */
void tide_worker_sleep(struct tide_worker *worker, int64_t wait_ms);
/* Stops the threads and waits for them. A turn that is under way ends; others follow only while
 * turns return 0 or the worker was woken, so that a queue is emptied. A second call has no effect.
 * worker may be NULL. Must not be called from a turn. */
void tide_worker_stop(struct tide_worker *worker);
/* Stops the worker if that was not done, and frees it. worker may be NULL. */
void tide_worker_free(struct tide_worker *worker);

#endif
