/* Thread priorities and parallel loops. */
#ifndef TIDE_BASE_THREAD_H
#define TIDE_BASE_THREAD_H

#include <stddef.h>

/* Lowers the priority of the calling thread, for long work that competes with latency-sensitive
 * work. Does nothing on systems other than Linux, where priorities belong to processes. */
void tide_thread_lower_priority(void);
/* Lowers the priority further, for background work such as compaction. */
void tide_thread_background_priority(void);

/* Maximum count of tide_thread_parallel_for(). */
#define TIDE_THREAD_PARALLEL_MAX 16u
/* Calls call(context, i) for each i below count at the same time, and returns when all calls have
 * ended. The first call is made on the calling thread, and so are others if no thread can be
 * started for them. New threads have the priority of the caller. */
void tide_thread_parallel_for(unsigned count, void (*call)(void *context, unsigned i),
                              void *context);

/* Maximum number of threads of all concurrent tide_thread_parallel_for_io() calls in a process. */
#define TIDE_THREAD_IO_MAX 128u
/* Calls call(context, i) for each i below count, for calls that mostly wait for a remote store, and
 * returns when all have ended. The calling thread takes part, so this works without a free thread,
 * and may be nested. All calls have the caller's waiter (waiter.h). */
void tide_thread_parallel_for_io(size_t count, void (*call)(void *context, size_t i),
                                 void *context);

#endif
