/* Keeps the files of flushes and compactions out of the reserve of their disk. Below the reserve
 * all writes are rejected, so one large block would stop every tenant. Threads: any. */
#ifndef TIDE_BLOCKFILE_DISK_RESERVE_H
#define TIDE_BLOCKFILE_DISK_RESERVE_H

#include "tide/base/err.h"

#include <stdint.h>

/* Sets the reserve for all page writers and spill files of this process. 0, as at first: none. */
void tide_disk_reserve_set(uint64_t bytes);
/* Checks that the file at `path`, which need not exist, may grow from from_bytes to to_bytes. It
 * looks at the disk once for each MiB, so small files always pass. Errors with diag:
 * TIDE_ERR_DISK_FULL, TIDE_ERR_IO. */
TIDE_CHECK_RESULT enum tide_err tide_disk_reserve_check(const char *path, uint64_t from_bytes,
                                                        uint64_t to_bytes, struct tide_diag *diag);

#endif
