/* A worker is one or more background threads that call a function in a loop. Each iteration does
 * the pending work; then the thread sleeps until it is woken or the next iteration is due. Work
 * that the caller waits for is a parallel loop instead (thread.h).
 *
 * Threads: the functions that wake a worker, and tide_worker_stopping(), may be called from any
 * thread, and with any lock held. */
#ifndef TIDE_BASE_WORKER_H
#define TIDE_BASE_WORKER_H

#include "tide/base/err.h"

#include <stdint.h>

struct tide_worker;

/* Does the pending work. Returns the milliseconds until the next iteration, unless the worker is
 * woken up earlier. Returns 0 if there is more work now. */
typedef int64_t (*tide_worker_fn)(void *context);
/* Returned by the function to sleep until the worker is woken. */
#define TIDE_WORKER_IDLE INT64_MAX

/* Starts thread_count threads, each of which calls the function at once. *out is set before that,
 * so the function may use it. Returns TIDE_ERR_NO_MEMORY, and *out is NULL, if they cannot all be
 * started. */
TIDE_CHECK_RESULT enum tide_err tide_worker_new(tide_worker_fn fn, void *context,
                                                uint32_t thread_count, struct tide_worker **out);
/* Starts one more thread. Errors: TIDE_ERR_NO_MEMORY; TIDE_ERR_CANCELED, the worker is being
 * stopped. Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide_worker_add_thread(struct tide_worker *worker);
/* Makes every thread run another iteration. A wake during an iteration is not lost: another one
 * follows. worker may be NULL. */
void tide_worker_wake(struct tide_worker *worker);
/* Like the above, but wakes only one of the idle threads, for a queue that has got one more item.
 * The function of such a worker must not call tide_worker_sleep(), which could swallow the wake. */
void tide_worker_wake_one(struct tide_worker *worker);
/* Returns whether the worker is being stopped, for long iterations. */
bool tide_worker_stopping(const struct tide_worker *worker);
/* Sleeps within an iteration, for wait_ms or until the worker is being stopped. */
void tide_worker_sleep(struct tide_worker *worker, int64_t wait_ms);
/* Stops the threads and waits for them. The current iteration finishes; more follow only while the
 * function returns 0 or the worker was woken, so that a queue is drained. A second call has no
 * effect. worker may be NULL. Must not be called from the worker's own threads. */
void tide_worker_stop(struct tide_worker *worker);
/* Stops the worker if that was not done, and frees it. worker may be NULL. */
void tide_worker_free(struct tide_worker *worker);

#endif
