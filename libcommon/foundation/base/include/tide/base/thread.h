/* Parallel loops, and the priorities of threads.
 *
 * There are two ways to use more threads. Work that the caller waits for is a parallel loop. Work
 * that goes on in the background belongs to a worker (worker.h). */
#ifndef TIDE_BASE_THREAD_H
#define TIDE_BASE_THREAD_H

#include "tide/base/err.h"

#include <stddef.h>

/* ---- Priorities ---- */

/* Lowers the priority of the calling thread, for long work that competes with latency-sensitive
 * work. Repeating the call needs no system call, so a worker may make it in each iteration. Does
 * nothing on systems other than Linux, where priorities belong to processes. */
void tide_thread_lower_priority(void);
/* Lowers the priority further, for background work such as compaction. */
void tide_thread_background_priority(void);

/* ---- Pools ---- */

/* A pool provides the helpers of a parallel loop: the threads that work beside its caller. */
struct tide_thread_pool;

/* These two pools start new threads for each loop, which have the priority of the caller.
 *
 * The default pool is for long calls. It runs up to TIDE_THREAD_PARALLEL_MAX calls of each loop at
 * the same time, whatever other loops do.
 *
 * The pool for I/O is for calls that mostly wait for a remote store. All loops of a process share
 * TIDE_THREAD_IO_MAX helpers with stacks of 1 MiB, and one loop gets at most
 * TIDE_THREAD_IO_LOOP_MAX of them. A loop that finds them taken gets more as they become free. One
 * that had helpers counts as a wait of its caller (tide_waiter_count_wait()). */
extern struct tide_thread_pool tide_thread_pool_default, tide_thread_pool_io;
#define TIDE_THREAD_PARALLEL_MAX 16u
#define TIDE_THREAD_IO_MAX 512u
#define TIDE_THREAD_IO_LOOP_MAX 64u

/* Creates a pool for queries, whose loops are too short to start threads for them. Its helpers run
 * all the time with a lower priority, and idle ones join the newest loop.
 *
 * threads  At least 1. The most threads that work on one loop, the caller included.
 *
 * Errors:  TIDE_ERR_NO_MEMORY, also if a thread cannot be started. */
TIDE_CHECK_RESULT enum tide_err tide_thread_pool_new(unsigned threads,
                                                     struct tide_thread_pool **out);
/* Frees a pool of tide_thread_pool_new(). No loop may be using it. NULL is allowed. */
void tide_thread_pool_free(struct tide_thread_pool *pool);
/* Returns the most threads that work on one loop, the caller included. */
unsigned tide_thread_pool_threads(const struct tide_thread_pool *pool);

/* ---- Loops ---- */

/* The body of a loop. Returns true to continue. Returns false to break: indexes that no thread has
 * taken yet are skipped. */
typedef bool (*tide_thread_loop_fn)(void *context, size_t index);

/* Calls body(context, index) once for each index below count, on several threads, and returns when
 * all calls have ended. The caller then sees all that they have written.
 *
 * The calling thread runs index 0, and then every index that no helper has taken. So a loop cannot
 * fail, never waits for a free thread, and may be nested. For the same reason, a call must not wait
 * for another call to begin.
 *
 * Helpers have the waiter (waiter.h) and the crash note (crash.h) of the caller.
 *
 * If each thread needs its own state, pass the number of threads as count. Let the body take work
 * from a shared queue, and break when that is empty.
 *
 * Threads: any. */
void tide_thread_parallel_for(struct tide_thread_pool *pool, size_t count, tide_thread_loop_fn body,
                              void *context);

#endif
