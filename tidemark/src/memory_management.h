/* How much memory the process uses, by purpose, and a watermark that refuses writes before the
 * machine runs out. */
#ifndef TIDE_TIDEMARK_MEMORY_MANAGEMENT_H
#define TIDE_TIDEMARK_MEMORY_MANAGEMENT_H

#include "tide/base/err.h"

#include <stdint.h>

/* Makes the allocator return address space that it does not use, if the process has a limit of it.
 * This must be set before a program starts, so the process executes its program a second time. Call
 * it before anything else is open. */
void memory_prepare(char **argv);
/* Starts the thread that reads the resident memory several times a second, and the address space if
 * that has a limit. Adds the memory metrics. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err memory_watch_start(uint64_t bytes_max);
void memory_watch_stop(void);
/* Changes the limit. Threads: any. */
void memory_limit_set(uint64_t bytes_max);
/* Registers a callback that frees caches. It is called every second while memory is nearly full. At
 * most four can be registered; further ones are ignored. Threads: any. */
void memory_reclaimer_add(void (*relieve)(void *context), void *context);
/* Unregisters a callback. No call with this context is in progress when it returns. NULL is
 * allowed. */
void memory_reclaimer_remove(const void *context);
/* Returns TIDE_ERR_UNAVAILABLE, and the reason, while more memory is in use than the limit allows.
 * Cheap. */
enum tide_err memory_admit(struct tide_diag *diag);
/* Returns the memory in use, in percent of the limit. Cheap. */
uint32_t memory_percent(void);
/* Returns the resident memory above which writes are rejected, in bytes. */
uint64_t memory_limit(void);
/* Returns the bytes that are left below the limit. Cheap. */
uint64_t memory_available(void);

#endif
