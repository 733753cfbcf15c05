/* An idle check finds out when the workers of this process have done the work that is due.
 *
 * A check wakes each watched worker. A worker has passed the check once it has finished an
 * iteration that began after the check, did not return 0, and did not call tide_idle_note_busy().
 * Until then it goes on at its own pace.
 *
 * Many workers look for work only from time to time, because looking costs something. In an
 * iteration for a check they look at once. They still keep the delays that have another purpose,
 * such as the pause after a failure.
 *
 * One check does not prove that the process is idle, because a worker may get new work from another
 * one after it has passed. tidemark/admin/src/await_idle.c repeats checks until nothing changes. */
#ifndef TIDE_BASE_IDLE_H
#define TIDE_BASE_IDLE_H

#include "tide/base/err.h"

#include <stdint.h>

struct tide_worker;

/* ---- For workers ---- */

/* Makes checks wait for a worker, until it is stopped. Call it at most once for a worker.
 *
 * worker   NULL is allowed, so that the result of tide_worker_new() need not be tested first.
 * name     A literal that says what the worker does, such as "flushes". Errors show it.
 * Threads: any, but not with the lock of a worker held. */
void tide_worker_watch(struct tide_worker *worker, const char *name);

/* Returns the number of the check that the present iteration of the calling thread answers. Returns
 * 0 if there is none, also on threads that belong to no worker. Later checks have higher numbers.
 */
uint64_t tide_idle_check(void);

/* Says that work will be left after the present iteration, and what it is. The first call in an
 * iteration counts. Does nothing if tide_idle_check() is 0. */
void tide_idle_note_busy(const char *format, ...) TIDE_PRINTF(1, 2);

/* ---- For those who wait. Threads: any. Checks may overlap. ---- */

/* Begins a check, and returns its number, which is not 0. */
uint64_t tide_idle_check_begin(void);

/* Returns TIDE_OK if all watched workers have passed a check. Does not wait.
 *
 * Errors with diag: TIDE_ERR_BUSY, with the names of the other workers and what they have noted;
 *                   TIDE_ERR_NOT_FOUND, this process has not begun a check with that number. */
TIDE_CHECK_RESULT enum tide_err tide_idle_check_poll(uint64_t check, struct tide_diag *diag);

#endif
