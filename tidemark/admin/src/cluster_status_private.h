/* Shared by the two forms of the cluster's state. */
#ifndef TIDE_ADMIN_CLUSTER_STATUS_PRIVATE_H
#define TIDE_ADMIN_CLUSTER_STATUS_PRIVATE_H

#include "tide/admin/cluster_status.h"

#include "cluster.pb-c.h"

const char *tide__node_state_name(enum tide_node_state state);
const char *tide__replica_state_name(enum tide_replica_state state);
/* Returns what is known of a node, or NULL. */
const Cluster__NodeStatus *tide__status_node(const struct tide_cluster_status *status,
                                             uint32_t node);
/* Returns what a node has reported of its replica of shard, or NULL. */
const Cluster__ShardReport *tide__report_of(const struct tide_cluster_status *status, uint32_t node,
                                            uint32_t shard);
bool tide__node_alive(const struct tide_cluster_status *status, uint32_t node);
/* Return how many replicas a node has by the map, and how many shards it leads. */
uint32_t tide__node_replicas(const struct tide_cluster_map *map, uint32_t node);
uint32_t tide__node_leads(const struct tide_cluster_status *status, uint32_t node);

/* How far blocks are copied from the previous block store into the new one. */
struct tide__store_migration {
    bool some; /* The store is being changed. */
    struct tide_slice from, to;
    uint32_t shards_left;
    uint64_t blocks_left, bytes_left; /* In the shards that have been counted. */
    const char *failure;              /* Why a node cannot copy blocks; "" if all can. */
};
struct tide__store_migration tide__store_migration(const struct tide_cluster_status *status);
/* Calls visit with the effective and the declared value of each override. */
void tide__overrides_visit(const struct tide_cluster_map *map,
                           void (*visit)(const struct tide_setting_pair *pair, void *context),
                           void *context);

#endif
