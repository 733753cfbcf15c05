/* tidemark cluster recover: continues a cluster that has lost most replicas of some shards
 * permanently. */
#ifndef TIDE_ADMIN_CLUSTER_RECOVER_H
#define TIDE_ADMIN_CLUSTER_RECOVER_H

#include "tide/cluster/control.h"

/* Prints which shards have lost their majority with these nodes, and what continuing means. If acts
 * is set, decommissions the lost nodes, and continues the shards with the most advanced replicas
 * that are left. If some shards fail, the others continue, and the call may be repeated. Errors
 * with diag: those of tide_recovery_plan(), tide_recovery_run() and tide_cluster_command();
 * TIDE_ERR_INVALID, no shard has lost its majority; TIDE_ERR_UNAVAILABLE, some shards failed. */
TIDE_CHECK_RESULT enum tide_err tide_admin_recover_cluster(struct tide_cluster_view *view,
                                                           const uint32_t *lost,
                                                           uint32_t lost_count, bool acts,
                                                           struct tide_diag *diag);

#endif
