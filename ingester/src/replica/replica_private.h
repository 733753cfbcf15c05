/* The replicas on this node. They are opened and destroyed as the cluster map says, and their
 * leaders change the members of the Raft groups. */
#ifndef TIDE_INGESTER_REPLICA_PRIVATE_H
#define TIDE_INGESTER_REPLICA_PRIVATE_H

#include "shard/shard_private.h"

struct Cluster__ShardReport;

/* ---- standalone_open.c ---- */

/* Opens all shards of a process without a cluster in parallel, and waits until they can be used. */
TIDE_CHECK_RESULT enum tide_err tide__shards_open(struct tide_ingester *ingester,
                                                  struct tide_diag *diag);

/* Makes the split that creates the next shard of such a process, which is a reader. After an error,
 * call it again with the same split. Errors with diag: TIDE_ERR_EXISTS, the process cannot have
 * another shard; TIDE_ERR_CONFLICT, the parent is busy; those of files and of the log. Threads: one
 * at a time. */
TIDE_CHECK_RESULT enum tide_err tide__standalone_split(struct tide_ingester *ingester,
                                                       struct tide_split split,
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

/* Returns a copy of the map that this node follows, which the caller frees. Returns NULL if it is
 * not newer than the given one (NULL: none), or if this node has followed a newer one before. */
struct tide_cluster_map *tide__map_newer(struct tide_ingester *ingester,
                                         const struct tide_cluster_map *than);

/* ---- status.c. Only in a cluster. Threads: any, unless stated. ---- */

/* The size of tide_shard.replica_part. */
extern const size_t tide__replica_part_bytes;

/* Returns the version of the map that this node follows; 0: there is none yet. */
uint64_t tide__map_version(const struct tide_ingester *ingester);
/* Returns whether that map is splitting a shard. */
bool tide__map_is_splitting(const struct tide_ingester *ingester, uint32_t shard);
/* Appends the cluster settings of that map. */
void tide__map_settings_write(const struct tide_ingester *ingester, struct tide_buf *out);
/* Returns the replica of a shard that the map has on this node although it can never be opened; 0:
 * there is none. */
uint64_t tide__lost_replica(const struct tide_ingester *ingester, uint32_t shard);
/* Returns whether a shard may have changed since the last call, or other replicas are here now.
 * Threads: one at a time. */
bool tide__replicas_have_changed(struct tide_ingester *ingester);
/* Has the reports of this node ask for the split that has created `child` in the store of a reader.
 */
void tide__split_request(struct tide_ingester *ingester, uint32_t child, struct tide_split split);
/* Adds to a report how far the replica is with a planned split. */
void tide__replica_report_splits(const struct tide_shard *shard, struct Cluster__ShardReport *out);

/* Returns whether the map has a replica on this node that has files, but is not open yet. */
bool tide__replica_is_opening(struct tide_ingester *ingester, uint32_t shard);

#endif
