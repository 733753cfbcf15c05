/* The object stores of the installation: the buckets "hot" and "cold" of the simulated server. */
#ifndef SIM_STORES_H
#define SIM_STORES_H

#include "os/os.h"

/* Configures a bucket for either tier or both, before the cluster is created. */
void stores_configure(bool has_hot_bucket, bool has_cold_bucket);
bool stores_have_hot_bucket(void);
bool stores_have_bucket(void);
/* Flushes and compacts, waits until the buckets alone have all that was acknowledged before, and
 * tells the model so. Without a hot bucket the wait may be in vain; the model then expects less. */
void stores_flush(void);
/* Returns the time before which `tidemark store` promises all writes, or 0. The command is "show",
 * or "check" if a segment of the WAL archive has a fault. */
int64_t stores_recovery_point(const char *command);
/* Makes stores_flush() also wait for a tenant that has no client in the model. */
void stores_add_tenant(const char *tenant);

#endif
