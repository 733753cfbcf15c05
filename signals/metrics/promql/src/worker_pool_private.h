/* The engine's worker threads. A job is a function that several threads run at once; each takes
 * pieces of work until none are left. The calling thread takes part, so a busy pool never blocks a
 * query. */
#ifndef TIDE_PROMQL_WORKER_POOL_PRIVATE_H
#define TIDE_PROMQL_WORKER_POOL_PRIVATE_H

#include "tide/base/err.h"

struct tide__pool;

/* Creates a pool. `threads` is at least 1. It is the most threads that may work on one job, the
 * caller included. Errors: TIDE_ERR_NO_MEMORY, TIDE_ERR_UNAVAILABLE. */
TIDE_CHECK_RESULT enum tide_err tide__pool_new(unsigned threads, struct tide__pool **out);
void tide__pool_free(struct tide__pool *pool);
unsigned tide__pool_threads(const struct tide__pool *pool);

/* Runs job(context, slot) in the calling thread with slot 0, and in idle pool threads with other
 * slots below threads_max. Returns when all calls have returned. A job must return only if there is
 * no work left. */
void tide__pool_run(struct tide__pool *pool, unsigned threads_max,
                    void (*job)(void *context, unsigned slot), void *context);

#endif
