/* An ingester of a cluster: its RPC server with all services, its identity and its shards, opened
 * in the order in which they need each other. */
#ifndef TIDE_TIDEMARK_INGESTER_NODE_H
#define TIDE_TIDEMARK_INGESTER_NODE_H

#include "cluster_settings.h"

#include "tide/cluster/control.h"
#include "tide/ingester/readiness.h"
#include "tide/logengine/engine.h"
#include "tide/object/object.h"
#include "tide/traceengine/engine.h"

struct node;
struct tide_peerstore;

/* Starts the RPC server, joins the cluster and opens the shards. Blocks; returns TIDE_ERR_CANCELED
 * once *stop is set. env, view and blocks are borrowed until close. Errors with diag. */
TIDE_CHECK_RESULT enum tide_err node_open(const struct tide_config *config,
                                          struct cluster_settings *cluster_settings,
                                          struct tide_rpc_env *env, struct tide_cluster_view *view,
                                          struct tide_peerstore *blocks, const _Atomic bool *stop,
                                          struct node **out, struct tide_diag *diag);
/* Transfers the leadership of its shards to other nodes, then stops. node_map_changed() must not be
 * called any more. NULL is allowed. */
void node_close(struct node *self);

/* Return the readiness check of its shards, and the source that also evaluates pushed-down
 * subexpressions. A distributor or querier of the same process uses them without RPC. */
const struct tide_ingester_readiness *node_readiness(const struct node *self);
const struct tide_source *node_source(const struct node *self);
/* Return its logs and its traces, for the same purpose. */
struct tide_logs_local node_logs(const struct node *self);
struct tide_traces_local node_traces(const struct node *self);
const struct tide_node_identity *node_identity(const struct node *self);
/* Applies the new map of the view. Threads: any. */
void node_map_changed(struct node *self);
/* Returns TIDE_OK if it takes writes and all its replicas follow a leader closely. */
enum tide_err node_ready(struct node *self, struct tide_diag *diag);
/* Offers the cluster the settings of a configuration that was read again. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err node_declare(struct node *node, const struct tide_config *config);

#endif
