/* The worker threads of queries. A job is a function that several threads run at once; each takes
 * pieces of work until none are left. The calling thread takes part, so a busy pool never blocks a
 * query. Threads: any. */
#ifndef TIDE_BASE_THREAD_POOL_H
#define TIDE_BASE_THREAD_POOL_H

#include "tide/base/err.h"

struct tide_thread_pool;

/* Creates a pool. `threads` is at least 1. It is the most threads that may work on one job, the
 * caller included. Errors: TIDE_ERR_NO_MEMORY, TIDE_ERR_UNAVAILABLE. */
TIDE_CHECK_RESULT enum tide_err tide_thread_pool_new(unsigned threads,
                                                     struct tide_thread_pool **out);
/* No job may be running. NULL is allowed. */
void tide_thread_pool_free(struct tide_thread_pool *pool);
unsigned tide_thread_pool_threads(const struct tide_thread_pool *pool);

/* Runs job(context, slot) in the calling thread with slot 0, and in idle pool threads with other
 * slots below threads_max. Returns when all calls have returned. A job must return only if there is
 * no work left. */
void tide_thread_pool_run(struct tide_thread_pool *pool, unsigned threads_max,
                          void (*job)(void *context, unsigned slot), void *context);

#endif
