/* Thread priorities, and work on several threads at once. */
#ifndef TIDE_BASE_THREAD_H
#define TIDE_BASE_THREAD_H

#include <stddef.h>

/* Lowers the priority of the calling thread, for long work that competes with work somebody waits
 * for. Does nothing on systems other than Linux, where priorities belong to processes. */
void tide_thread_lower_priority(void);
/* The same for work that nobody waits for: its thread also gives way to those above. */
void tide_thread_background_priority(void);

/* Most calls of tide_thread_parallel_for(). */
#define TIDE_THREAD_PARALLEL_MAX 16u
/* Calls call(context, i) for each i below count at the same time, and returns when all calls have
 * ended. The first call is made on the calling thread, and so are others if no thread can be
 * started for them. New threads have the priority of the caller. */
void tide_thread_parallel_for(unsigned count, void (*call)(void *context, unsigned i),
                              void *context);

/* Most threads that all calls of tide_thread_parallel_for_io() in a process have at a time. */
#define TIDE_THREAD_IO_MAX 128u
/* Calls call(context, i) for each i below count, for calls that mostly wait for a remote store, and
 * returns when all have ended. The calling thread takes part, so this works without a free thread,
 * and may be nested. All calls have the caller's waiter (waiter.h). */
void tide_thread_parallel_for_io(size_t count, void (*call)(void *context, size_t i),
                                 void *context);

#endif
