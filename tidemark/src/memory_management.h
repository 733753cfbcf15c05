/* Connects the memory budget (tide/base/memory_budget.h) to the system and the allocator, and
 * refuses writes before the machine runs out. */
#ifndef TIDE_TIDEMARK_MEMORY_MANAGEMENT_H
#define TIDE_TIDEMARK_MEMORY_MANAGEMENT_H

#include "tide/base/err.h"

#include <stdint.h>

/* Makes the allocator return address space that it does not use, if the process has a limit of it.
 * This must be set before a program starts, so the process executes its program a second time. Call
 * it before anything else is open. */
void memory_prepare(char **argv);
/* Sets the budget, with a write limit of bytes_max. Starts the thread that updates it several times
 * a second, and reads the address space if that has a limit. Adds the memory metrics.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err memory_watch_start(uint64_t bytes_max);
void memory_watch_stop(void);
/* Changes the write limit. Like the first one, it is lowered if the process has too little memory.
 */
void memory_limit_set(uint64_t bytes_max);
/* Lets the process spill what exceeds its memory to a file in dir, unless dir is in memory itself.
 * The file leaves free_bytes_min of the disk free. Call it before heads are restored, and
 * memory_hint_stop() before they are freed. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err memory_spill_start(const char *dir, uint64_t free_bytes_min);
/* Returns TIDE_ERR_UNAVAILABLE, and the reason, while more memory is pinned than the limit allows.
 * Cheap. */
enum tide_err memory_admit(struct tide_diag *diag);

#endif
