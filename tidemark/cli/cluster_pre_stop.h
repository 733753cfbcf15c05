/* tidemark cluster pre-stop: the preStop hook of an ingester on Kubernetes. The ingester serves
 * until its hook returns, so this keeps the data safe whichever tool has changed the StatefulSet.
 */
#ifndef TIDEMARK_CLUSTER_PRE_STOP_H
#define TIDEMARK_CLUSTER_PRE_STOP_H

#include "tide/cluster/view.h"

/* Returns when the ingester in the pod POD_NAME of the namespace POD_NAMESPACE, two environment
 * variables, may stop. If the StatefulSet no longer has the pod's ordinal, it drains the ingester,
 * however long that takes. Otherwise it waits while the stop would cost a shard its quorum. Errors
 * with diag: TIDE_ERR_INVALID, a variable is missing; TIDE_ERR_TIMEOUT, it has waited timeout_ms
 * for other ingesters; TIDE_ERR_UNAVAILABLE, Kubernetes or the cluster did not respond. */
TIDE_CHECK_RESULT enum tide_err cluster_pre_stop(struct tide_cluster_view *view, int64_t timeout_ms,
                                                 struct tide_diag *diag);

#endif
