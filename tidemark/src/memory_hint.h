/* The file `memory-hint` in the data directory tells the next start how much memory the heads will
 * need. If they do not fit, it can spill early: see tide_memory_spill_expect(). A hint that is
 * missing or wrong costs only time. */
#ifndef TIDE_TIDEMARK_MEMORY_HINT_H
#define TIDE_TIDEMARK_MEMORY_HINT_H

#include "tide/base/err.h"

/* Reads the hint, and starts the thread that keeps it up to date. That thread also does the
 * other periodic work of spilling that may wait for the disk. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err memory_hint_start(const char *data_dir);
/* Stops that thread, if it runs. */
void memory_hint_stop(void);

#endif
