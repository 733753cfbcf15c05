/* The replicas on this node. They are opened and destroyed as the cluster map says, and their
 * leaders change the members of the Raft groups. */
#ifndef TIDE_INGESTER_REPLICA_PRIVATE_H
#define TIDE_INGESTER_REPLICA_PRIVATE_H

#include "replica_state_private.h"

/* ---- standalone_open.c ---- */

/* Opens all shards of a process without a cluster in parallel, and waits until they can be used. */
TIDE_CHECK_RESULT enum tide_err tide__shards_open(struct tide_ingester *ingester,
                                                  struct tide_diag *diag);

/* ---- lifecycle.c ---- */

/* Prepares the part for a cluster; the Raft node is not open yet. After a failure, too, the caller
 * calls tide__replicas_free(). Errors with diag: TIDE_ERR_CORRUPT, TIDE_ERR_IO, TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err tide__replicas_new(struct tide_ingester *ingester,
                                                   const struct tide_ingester_cluster *cluster,
                                                   struct tide_diag *diag);
/* Starts the threads; nothing is open before the first map. */
TIDE_CHECK_RESULT enum tide_err tide__replicas_start(struct tide_ingester *ingester);
/* Ends the threads: nothing is opened, destroyed, changed or fetched after it. NULL replicas are
 * allowed. */
void tide__replicas_stop(struct tide_ingester *ingester);
void tide__replicas_free(struct tide_ingester *ingester);

/* ---- reconcile.c ---- */

#endif
