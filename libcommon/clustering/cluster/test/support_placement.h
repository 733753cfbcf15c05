/* A cluster that carries out what placement decides: groups with members and leaders, nodes that
 * follow the map late or at once, and reports as old as they are. */
#ifndef TIDE_CLUSTER_SUPPORT_PLACEMENT_H
#define TIDE_CLUSTER_SUPPORT_PLACEMENT_H

#include "tide/cluster/placement.h"

#include "cluster.pb-c.h"

#define MODEL_NODES_MAX (TIDE_CLUSTER_NODES_MAX + 1)
#define MODEL_MEMBERS_MAX 16
#define MODEL_MAPS_MAX 64

struct model_member {
    uint64_t replica;
    bool voter;
};
struct model_group {
    uint32_t member_count;
    struct model_member members[MODEL_MEMBERS_MAX];
    uint64_t leader; /* 0: none. */
    uint64_t term;
};
struct model_node {
    bool up;
    uint64_t map_version; /* It works by. */
    uint32_t silent_ticks;
    bool reported;
    bool failed;              /* It has long been unhealthy. */
    bool memory_pressure;     /* If it uses too much memory, that has lasted. */
    uint64_t memory_limit;    /* 0: none. Needs model_disks(). */
    uint64_t other_memory;    /* What it uses besides its replicas. */
    bool blocks_needed;       /* It reports that other nodes need its blocks. */
    Cluster__Report report;   /* The last one that came. */
    struct tide_arena *arena; /* Holds its lists. */
};
struct model {
    uint64_t random;
    bool slow;
    uint32_t dead_ticks; /* A node that is unreachable for this long is dead; 0: never. */
    struct tide_placement_options options;
    struct tide_cluster_map *map;
    struct tide_cluster_map *old[MODEL_MAPS_MAX]; /* By version. */
    struct model_node nodes[MODEL_NODES_MAX];     /* By id. */
    struct model_group *groups; /* Each shard has a group, and group 0 follows them. */
    /* Disks, after model_disks(). A replica that joins copies copy_bytes in each tick. A node keeps
     * what it has of a shard until all members have everything. */
    uint64_t disk_bytes[MODEL_NODES_MAX]; /* By id. */
    uint64_t others_bytes;                /* Bytes that other programs take on each disk. */
    uint64_t copy_bytes;
    struct model_shard_disk {
        uint64_t bytes;
        uint64_t memory_bytes;        /* On each member. */
        uint64_t on[MODEL_NODES_MAX]; /* By id. */
    } * disks;                        /* Each shard has one; NULL: disks have no end. */
    uint64_t steps;
    struct tide_placement_node known[MODEL_NODES_MAX]; /* The input of the last step. */
};

uint64_t model_random(struct model *model, uint64_t bound);
void model_init(struct model *model, uint64_t seed, uint32_t nodes, uint32_t zones, uint32_t shards,
                uint32_t replication);
void model_deinit(struct model *model);
/* Nodes act, elections happen, reports come, and placement takes a step, which is checked. */
void model_tick(struct model *model);
/* Gives each node a disk of this size, and each shard these bytes. */
void model_disks(struct model *model, uint64_t node_bytes, uint64_t shard_bytes);
/* Writes more bytes to all replicas of a shard. */
void model_write(struct model *model, uint32_t shard, uint64_t bytes);
/* Returns what is in use on the disk of a node. */
uint64_t model_used(const struct model *model, uint32_t node);
/* Ticks until nothing changed for 40 of them; false when that does not come in ticks_max. */
bool model_settle(struct model *model, uint32_t ticks_max);
/* Changes the map as a command would. */
uint32_t model_join(struct model *model, const char *zone);
void model_set_state(struct model *model, uint32_t node, enum tide_node_state state);
/* Every voter of every group is up. */
bool model_is_well(const struct model *model);
/* The most and the fewest replicas, and leads, of active nodes. */
void model_spread(const struct model *model, uint32_t *load_gap, uint32_t *lead_gap);

#endif
