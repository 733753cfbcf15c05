#include "health_peers_private.h"

/* A verdict needs the votes of so many nodes. */
#define PEERS_MIN 2

/* Marks the nodes that have a replica of the group, if `node` has one. */
static void mark_members(const struct tide_cluster_map *map, const struct tide_cluster_shard *group,
                         uint32_t node, bool marks[TIDE_CLUSTER_NODES_MAX])
{
    if (tide_cluster_shard_replica_on(group, node) == NULL)
        return;
    for (uint32_t i = 0; i < group->replica_count; i++) {
        const struct tide_cluster_node *member =
            tide_cluster_map_node(map, TIDE_RAFT_NODE_OF(group->replicas[i].id));

        if (member != NULL && member->id != node && member->state != TIDE_NODE_REMOVED)
            marks[member - map->nodes] = true;
    }
}

/* Marks the nodes that share a group with map->nodes[index]. */
static void mark_partners(const struct tide_cluster_map *map, uint32_t index,
                          bool marks[TIDE_CLUSTER_NODES_MAX])
{
    mark_members(map, &map->control, map->nodes[index].id, marks);
    for (uint32_t i = 0; i < map->shard_count; i++)
        mark_members(map, &map->shards[i], map->nodes[index].id, marks);
}

static bool lacks_partners(const struct tide_cluster_map *map, uint32_t index)
{
    bool marks[TIDE_CLUSTER_NODES_MAX] = {false};
    uint32_t count = 0;

    mark_partners(map, index, marks);
    for (uint32_t i = 0; i < map->node_count; i++)
        count += marks[i];
    return count < PEERS_MIN;
}

/* Marks the next node in the ring of those that are not removed, if one of the two lacks partners.
 * step is 1 to go forwards, and node_count - 1 to go backwards. */
static void mark_neighbor(const struct tide_cluster_map *map, uint32_t index, uint32_t step,
                          bool marks[TIDE_CLUSTER_NODES_MAX])
{
    uint32_t neighbor = (index + step) % map->node_count;

    while (map->nodes[neighbor].state == TIDE_NODE_REMOVED)
        neighbor = (neighbor + step) % map->node_count;
    if (neighbor != index && (lacks_partners(map, index) || lacks_partners(map, neighbor)))
        marks[neighbor] = true;
}

uint32_t tide__health_peers(const struct tide_cluster_map *map, uint32_t node,
                            uint32_t out[TIDE_RAFT_PEERS_MAX])
{
    const struct tide_cluster_node *self = tide_cluster_map_node(map, node);
    bool marks[TIDE_CLUSTER_NODES_MAX] = {false};
    uint32_t index, count = 0;

    if (self == NULL || self->state == TIDE_NODE_REMOVED || map->replication <= PEERS_MIN)
        return 0;
    index = (uint32_t)(self - map->nodes);
    mark_partners(map, index, marks);
    mark_neighbor(map, index, 1, marks);
    mark_neighbor(map, index, map->node_count - 1, marks);
    for (uint32_t i = 0; i < map->node_count && count < TIDE_RAFT_PEERS_MAX; i++)
        if (marks[i])
            out[count++] = map->nodes[i].id;
    return count;
}
