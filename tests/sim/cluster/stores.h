/* The object store of the installation: a bucket of the simulated server. */
#ifndef SIM_STORES_H
#define SIM_STORES_H

#include "os/os.h"

#define STORES_BUCKET "store"

/* Configures it as blocks.store or as tiering.store, before the cluster is created. */
void stores_configure(void);
/* Configures another store in its place: the disks, or another bucket. */
void stores_configure_before_tiering(void);
/* Makes the bucket tiering.store of a running installation, and does not wait for the migration. */
void stores_begin_tiering(void);
bool stores_have_bucket(void);
bool stores_have_tiering(void);
/* Flushes and compacts, and tells the model that the bucket alone has all that was acknowledged
 * before. */
void stores_flush(void);
/* Returns the time before which `tidemark store` promises all writes, or 0. The command is "show",
 * or "check" if a segment of the WAL archive has a fault. */
int64_t stores_recovery_point(const char *command);

#endif
