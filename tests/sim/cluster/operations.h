/* What happens to an installation with buckets in its ordinary life. Each function begins and ends
 * with a stable cluster. */
#ifndef SIM_OPERATIONS_H
#define SIM_OPERATIONS_H

#include "os/os.h"

/* Runs so many random operations, and compares the cluster with the model after each. */
void operations_run(int count);
/* Deletes some data, and flushes and compacts. */
void operations_delete_and_flush(void);
/* Flushes, deletes some data, and waits until the manifests have the tombstones. */
void operations_leave_tombstones(void);
/* Reverts all deletions. */
void operations_undelete(void);

#endif
