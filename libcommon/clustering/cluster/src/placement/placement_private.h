/* The state of one placement step, shared by the placement files. */
#ifndef TIDE_CLUSTER_PLACEMENT_PLACEMENT_PRIVATE_H
#define TIDE_CLUSTER_PLACEMENT_PLACEMENT_PRIVATE_H

#include "tide/cluster/placement.h"

#include "cluster.pb-c.h"

#define TIDE__CONTROL_REPLICAS 3u
#define TIDE__CONTROL_REPLICAS_LARGE 5u
/* With this many nodes or more, group 0 has five replicas, so that it survives the loss of two. */
#define TIDE__CONTROL_LARGE_NODES 7u

/* One resource of a node, in bytes. */
struct tide__placement_usage {
    double capacity; /* What the node may use; 0: unknown, and it counts as empty. */
    double spare;    /* What would be free if the node had no replicas. */
    double staying;  /* What its replicas take when all moves have ended. */
    double leaving;  /* What those take that are leaving or being replaced. */
    double handoff;  /* What it keeps of replicas that have left. */
};

struct tide__placement_node {
    bool alive;
    bool gone;       /* It is dead, failed or removed: others get its replicas. */
    bool usable;     /* It is active and not gone: it gets its share of replicas. */
    bool full;       /* It is alive, and its disk takes no writes. */
    bool target;     /* It is usable and alive and not full: it may get replicas and leads. */
    bool needed;     /* Other nodes may need blocks on its disk, or it has not reported yet. */
    uint32_t zone;   /* Nodes of one zone have the same number. */
    uint32_t load;   /* Replicas of shards it will have when all moves have ended. */
    uint32_t joins;  /* Replicas that are joining here. */
    uint32_t leads;  /* Shards that this node should lead. */
    uint32_t leaves; /* Replicas that are leaving or being replaced here. */

    bool memory_pressure;
    struct tide__placement_usage usage[TIDE_RESOURCES];
};

/* The last report of a shard's leader. */
struct tide__placement_leader {
    const Cluster__ShardReport *report; /* NULL: no living node reports that it leads. */
    uint64_t map_version;
};

/* Nodes are named by their index in map->nodes. */
struct tide__placement {
    struct tide_cluster_map *map; /* The next map. Its version is raised at the end. */
    struct tide_placement_options options;
    struct tide__placement_node nodes[TIDE_CLUSTER_NODES_MAX];
    struct tide__placement_leader *leaders; /* One for each shard, then that of group 0. */
    /* Size of a whole replica of each shard: that of the largest one now. */
    double sizes[TIDE_SHARDS_MAX + 1][TIDE_RESOURCES];
    uint32_t moving; /* Shards with a joining replica. */
    bool changed;
};

/* Both return UINT32_MAX if the map does not have the node. */
uint32_t tide__placement_index(const struct tide_cluster_map *map, uint32_t node);
uint32_t tide__placement_node_of(const struct tide_cluster_map *map, uint64_t replica);
static inline bool tide__placement_is_voter(const struct tide_cluster_replica *replica)
{
    return replica->state == TIDE_REPLICA_INITIAL || replica->state == TIDE_REPLICA_VOTER;
}
/* Returns what the leader reports about a member of its group, NULL if the replica is not a
 * member. */
const Cluster__Member *tide__placement_member(const Cluster__ShardReport *leader, uint64_t replica);
/* Returns whether the replica is a voter that its leader hears from, on a node that is alive. */
bool tide__placement_healthy(const struct tide__placement *p, uint32_t shard, uint64_t replica);
/* Returns a shard of the map. The number after the last shard stands for group 0, here and in all
 * functions below. */
struct tide_cluster_shard *tide__placement_shard(const struct tide__placement *p, uint32_t shard);
uint32_t tide__placement_wanted(const struct tide__placement *p, uint32_t shard);
/* Returns how many replicas of the shard are in the zone of node, not counting the replica without.
 */
uint32_t tide__placement_replicas_in_zone(const struct tide__placement *p,
                                          const struct tide_cluster_shard *shard, uint32_t node,
                                          uint64_t without);
/* Counts loads, joins and leads of all nodes again. */
void tide__placement_count(struct tide__placement *p);

/* Divides the usable nodes into copysets, and the shards among these. Moves no replica. */
void tide__placement_copysets(struct tide__placement *p);
/* Returns whether the node is in the copyset of the shard. Group 0 may use any node. */
static inline bool tide__placement_in_copyset(const struct tide__placement *p, uint32_t shard,
                                              uint32_t node)
{
    return shard == p->map->shard_count ||
           p->map->shards[shard].copyset == p->map->nodes[node].copyset;
}

/* Starts as many moves as the options allow. The most urgent come first: replacing lost replicas,
 * emptying nodes that drain, spreading over zones, relieving full nodes, bringing replicas into the
 * copyset of their shard, then balancing the load within each copyset. */
void tide__placement_moves(struct tide__placement *p);
/* Returns the resource for lack of which the shard gets no replica that it needs, or
 * TIDE_RESOURCES. */
enum tide_resource tide__placement_shortage(const struct tide__placement *p, uint32_t shard);
/* Returns whether a move of this shard may begin: no other move and no split is under way, and
 * the shard has a leader to carry it out. */
bool tide__placement_is_idle(const struct tide__placement *p, uint32_t shard);
/* Returns whether all replicas of the shard are healthy, not counting the replica without. */
bool tide__placement_all_healthy(const struct tide__placement *p, uint32_t shard, uint64_t without);
/* Finds the single move that balances the load of a copyset most. Returns false if there is none.
 * With gentle set, only shards whose voters are all healthy may move. */
bool tide__placement_find_balancing_move(const struct tide__placement *p, bool gentle,
                                         uint32_t *shard, uint64_t *replica, uint32_t *to);
/* Chooses the preferred leader of each shard. At most paths_max changes are made only to balance
 * leadership. */
void tide__placement_leads(struct tide__placement *p, uint32_t paths_max);

/* ---- resources.c ---- */

/* How much of a resource stays free. The gap between the two keeps replicas from oscillating. */
enum tide__headroom {
    TIDE__HEADROOM_MIN,    /* After any move. A node with less gives replicas away. */
    TIDE__HEADROOM_TARGET, /* After the move of a replica that could stay where it is. */
    TIDE__HEADROOMS
};

/* Notes the resources of the nodes, and what shards take of them. */
void tide__placement_resources(struct tide__placement *p, const struct tide_placement_node *known,
                               uint32_t known_count);
/* Return whether the node keeps the headroom with a new replica of the shard: of one resource, and
 * of all. */
bool tide__placement_has_room(const struct tide__placement *p, uint32_t shard, uint32_t node,
                              enum tide_resource resource, enum tide__headroom headroom);
bool tide__placement_fits(const struct tide__placement *p, uint32_t shard, uint32_t node,
                          enum tide__headroom headroom);
/* Returns whether a replica may move only to balance the load. It must fit, and afterwards all
 * replicas on `to` can double in size, or its disk is no fuller than that of `from` now. Otherwise
 * the disk would soon be full, and the replica would move on. */
bool tide__placement_may_balance(const struct tide__placement *p, uint32_t shard, uint32_t from,
                                 uint32_t to);
/* Returns the resource for which a node should give replicas away, or TIDE_RESOURCES. */
enum tide_resource tide__placement_overload(const struct tide__placement *p, uint32_t node);
/* Finds the move that helps an overloaded node most: that of the largest shard that fits elsewhere.
 * Returns false if there is none. */
bool tide__placement_find_shedding_move(const struct tide__placement *p, uint32_t from,
                                        uint32_t *shard, uint64_t *replica, uint32_t *to);

#endif
