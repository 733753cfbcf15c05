/* Plans the migration when a command changes the block store. Ingesters then copy the blocks from
 * the previous store into the new one (ingester/src/blocks/object_store_migration.c), while all
 * processes read from both (tide/object/migration.h). */
#ifndef TIDE_TIDEMARK_STORE_MIGRATION_H
#define TIDE_TIDEMARK_STORE_MIGRATION_H

#include "tide/config/config.h"

#include "tide/cluster/control.h"
#include "tide/object/claim.h"

/* Refuses settings that would start a migration from the store of map, unless a command asks for it
 * by naming a new location, or by force. command is NULL for a change of the files. Errors with
 * diag: TIDE_ERR_INVALID. */
TIDE_CHECK_RESULT enum tide_err
store_migration_check_requested(const struct tide_cluster_map *map,
                                const struct tide_cluster_command *command,
                                struct tide_slice settings, struct tide_diag *diag);
/* Completes next, the map that results from applying a command to map. If its settings name another
 * block store, the old one becomes the previous store, and the new one is marked as the cluster's
 * own. With force the blocks in the old store are abandoned. own is the configuration of this
 * process, which may have the credentials of the store. Errors with diag: TIDE_ERR_INVALID, there
 * are blocks and no new store for them, the last change is not complete, or the new store cannot be
 * used or belongs to another Tidemark. Blocks for some seconds if the store does not respond. */
TIDE_CHECK_RESULT enum tide_err store_migration_plan(const struct tide_config *own,
                                                     const struct tide_cluster_map *map, bool force,
                                                     struct tide_cluster_map *next,
                                                     struct tide_diag *diag);
/* Checks that the store in settings does not belong to another Tidemark, and puts the claim
 * there, unless that is 0: then the store need not be available. own may have the credentials of
 * the store. Errors with diag: TIDE_ERR_EXISTS, the store belongs to another Tidemark; errors of
 * the store. Blocks for some seconds if the store does not respond. */
TIDE_CHECK_RESULT enum tide_err store_prepare(const struct tide_config *own,
                                              struct tide_slice settings, bool is_read_only,
                                              const struct tide_objects_claim *claim,
                                              struct tide_diag *diag);

#endif
