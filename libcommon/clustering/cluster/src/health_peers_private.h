/* Chooses the nodes that vote on the health of a node (docs/design/health.md). Pure. */
#ifndef TIDE_CLUSTER_HEALTH_PEERS_PRIVATE_H
#define TIDE_CLUSTER_HEALTH_PEERS_PRIVATE_H

#include "tide/cluster/map.h"
#include "tide/raft/node.h"

/* Gets the ids of the peers of a node in rising order, and returns their number. They are the nodes
 * with which it shares a Raft group. A node with fewer than two of those could not be judged, so it
 * is also a peer of its two neighbors in the map. The relation is symmetric, unless a node has more
 * than TIDE_RAFT_PEERS_MAX peers. A node that is not in the map, or is removed, has none. Nor has
 * any node with a replication factor below 3, because each shard then needs all its replicas. */
uint32_t tide__health_peers(const struct tide_cluster_map *map, uint32_t node,
                            uint32_t out[TIDE_RAFT_PEERS_MAX]);

#endif
