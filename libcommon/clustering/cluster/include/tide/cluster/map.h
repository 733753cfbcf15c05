/* The cluster map lists the ingesters of a cluster and says which of them hold the replicas of each
 * shard. It is the state of Raft group 0, and each change makes a new version of the whole map.
 *
 * The map says what is wanted. The leaders of shards change their groups to match it, and their
 * reports say how far they are. A leader with an old map must not undo what a newer one requires.
 * So it removes a member that is not in its map only if the number of the member is below
 * next_replica.
 *
 * Encoding: the message Map of proto/cluster.proto. The enumerations there have the same numbers as
 * those here. A map may have values that only a newer version knows.
 *
 * Threads: a map does not change once it is shared. */
#ifndef TIDE_CLUSTER_MAP_H
#define TIDE_CLUSTER_MAP_H

#include "tide/base/format.h"
#include "tide/cluster/settings.h"
#include "tide/signal/routing.h"

#define TIDE_CLUSTER_NODES_MAX 256
/* Stands for group 0 where a function or message takes the number of a shard. */
#define TIDE_CLUSTER_CONTROL UINT32_MAX
#define TIDE_CLUSTER_REPLICAS_MAX 8 /* Replicas of one shard, with those that join and leave. */
#define TIDE_CLUSTER_ADDRESS_BYTES 256
#define TIDE_CLUSTER_ZONE_BYTES 64
#define TIDE_CLUSTER_PROGRAM_BYTES 32
/* The longest encoded map. 4096 shards of 3 replicas take at most 250 KiB, 256 nodes 90 KiB, and
 * settings 384 KiB. The patch of the declared settings gets most of the rest. */
#define TIDE_CLUSTER_MAP_BYTES_MAX ((size_t)1 << 20)
#define TIDE_CLUSTER_PATCH_BYTES_MAX ((size_t)256 << 10)

enum tide_node_state {
    TIDE_NODE_ACTIVE,
    TIDE_NODE_DRAINING, /* Its replicas are moved away. */
    TIDE_NODE_DRAINED,  /* It has no replicas, and no blocks that other nodes need. It may be
                           stopped or made active again. */
    TIDE_NODE_REMOVED   /* It is decommissioned: the cluster refuses it and never uses its id again.
                         */
};

/* An ingester. Processes of other roles follow the map but are not in it. */
struct tide_cluster_node {
    uint32_t id; /* From 1, never used again. */
    enum tide_node_state state;
    char address[TIDE_CLUSTER_ADDRESS_BYTES]; /* HOST:PORT of its RPC server, as others reach it. */
    char zone[TIDE_CLUSTER_ZONE_BYTES];       /* "" when there are no zones. */
    uint32_t copyset;                         /* See placement.h. Below TIDE_CLUSTER_NODES_MAX. */
    uint32_t level;                           /* The highest format level that it reads. */
    uint64_t token; /* A random number that the node has joined with. A node that retries with the
                       same token gets the same id. 0: the node is one of the initial nodes. */
    const void *unknown_fields; /* Fields that only a newer version knows; NULL: none. Copies of the
                          node keep the pointer. */
};

/* Returns whether the file of an ingester counts for the settings of the cluster. */
static inline bool tide_cluster_node_declares(const struct tide_cluster_node *node)
{
    return node->state != TIDE_NODE_DRAINED && node->state != TIDE_NODE_REMOVED;
}

enum tide_replica_state {
    TIDE_REPLICA_VOTER,   /* It votes. If it loses its log, it must not come back. */
    TIDE_REPLICA_INITIAL, /* An initial voter, which may not have started yet. */
    TIDE_REPLICA_JOINING, /* The leader adds it as a learner, then makes it a voter. */
    TIDE_REPLICA_LEAVING  /* The leader removes it from the group. Then it is dropped from the map,
                             and its node deletes it or sets it aside. */
};

struct tide_cluster_replica {
    uint64_t id; /* TIDE_RAFT_REPLICA(node, number) */
    enum tide_replica_state state;
    bool replaced; /* A voter that will leave once the joining replica has become a voter. */
    const void *unknown_fields;
};

struct tide_cluster_shard {
    uint32_t preferred; /* The node that should lead whenever it can; 0: any. */
    uint32_t copyset;   /* Its replicas belong on the nodes with this copyset. */
    uint32_t replica_count;
    struct tide_cluster_replica replicas[TIDE_CLUSTER_REPLICAS_MAX];
    /* The initial voters of the group, each of which bootstraps with this list. Empty once all have
     * started. */
    uint32_t initial_count;
    uint64_t initial[TIDE_CLUSTER_REPLICAS_MAX]; /* Replica ids. */
    struct tide_split split; /* The split that has created it, unless it is an initial shard. */
    /* Not 0: the initial voters begin from the manifests in the object store. The shard then has
     * its range in the routing with so many shards. */
    uint32_t attach_routing;
    /* Not 0: the number of the next replica at the last forced recovery. The shard may lack data of
     * those with lower numbers. */
    uint32_t recovery_replica;
    const void *unknown_fields;
};

struct tide_cluster_map {
    uint64_t version; /* Each change raises it; 0: there is no map yet. */
    uint8_t cluster_id[16];
    uint64_t identity_seed; /* Seeds the hash that identifies series. A secret of the cluster. */
    uint32_t replication;   /* Replicas wanted for each shard. */
    uint32_t next_node;
    uint32_t next_replica; /* The number of the next new replica. Numbers are never used twice. */
    uint64_t store_id;     /* Identifies the object store that the cluster uses; 0: none yet. A
                                store with another store ID belongs to another cluster. */
    struct tide_format_state format;
    char
        format_program[TIDE_CLUSTER_PROGRAM_BYTES]; /* Version of a program that reads its level. */
    struct tide_buf settings; /* Settings that all processes share: see settings.h. */
    /* What the files of the ingesters declare. Use the functions of declaration.h. */
    struct tide_buf declared_patch;
    uint64_t declared_hash;
    /* While the object store is being changed: the settings of the store that blocks are copied
     * from, and its store ID, which also identifies the change. Else empty and 0. */
    struct tide_buf previous_store;
    uint64_t previous_store_id;
    /* tiering.store is set, but the migration that makes it the store has not begun. */
    bool has_cold_store;
    uint32_t node_count;
    struct tide_cluster_node *nodes; /* In rising order of their ids. */
    uint32_t shard_count;            /* It only rises. */
    uint32_t split_count;            /* So many shards at the end were created by splits. */
    /* The last shard is being split from its parent, which may still own its range. It is routed to
     * once it has had a leader. */
    bool is_splitting;
    /* A split that is being prepared, and can still be canceled. Its new shard will be shard_count.
     */
    uint64_t planned_split; /* The version of the map that began it; 0: there is none. */
    struct tide_split planned;
    struct tide_cluster_shard *shards;
    struct tide_cluster_shard control; /* Group 0 itself. */
    const void *unknown_fields;
    struct tide__map_memory *memory; /* Holds the memory of the unknown fields in the map. */
};

/* Copies a map to the heap. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_cluster_map_copy(const struct tide_cluster_map *map,
                                                      struct tide_cluster_map **out);
void tide_cluster_map_free(
    struct tide_cluster_map *map); /* Frees a map that was copied or decoded. NULL is allowed. */
/* Appends the encoded map. It must keep the rules of docs/format/cluster-map.md. */
void tide_cluster_map_encode(const struct tide_cluster_map *map, struct tide_buf *out);
/* Reads a map and checks the rules of docs/format/cluster-map.md. Errors with diag:
 * TIDE_ERR_CORRUPT; those of tide_format_check();
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_cluster_map_decode(struct tide_slice bytes,
                                                        struct tide_cluster_map **out,
                                                        struct tide_diag *diag);
/* Returns whether a shard is being split, or is the new half. Only repair may move its
 * replicas. */
static inline bool tide_cluster_map_is_splitting(const struct tide_cluster_map *map, uint32_t shard)
{
    if (map->planned_split != 0)
        return shard == map->planned.parent;
    return map->is_splitting && (shard == map->shard_count - 1 ||
                                 shard == map->shards[map->shard_count - 1].split.parent);
}
/* Returns the first shard from `from` on that was split from `parent`; 0: there is none. */
uint32_t tide_cluster_map_child(const struct tide_cluster_map *map, uint32_t parent, uint32_t from);
/* Adds the splits of the map to a table, and returns the routing with all of its shards, including
 * one that is being created. */
struct tide_routing tide_cluster_map_routing(const struct tide_cluster_map *map,
                                             struct tide_split_table *table);
/* Returns the number of shards without one that is being split off. That one need not have replicas
 * or a leader yet. */
static inline uint32_t tide_cluster_map_settled_count(const struct tide_cluster_map *map)
{
    return map->shard_count - map->is_splitting;
}
/* Returns whether all shards have their replicas on the same nodes. */
bool tide_cluster_map_is_colocated(const struct tide_cluster_map *map);
/* Returns the node with this id, NULL if the map does not have it. */
const struct tide_cluster_node *tide_cluster_map_node(const struct tide_cluster_map *map,
                                                      uint32_t id);
/* Returns the replica of the shard on the node, or NULL. One that is not leaving comes before one
 * that is. */
const struct tide_cluster_replica *
tide_cluster_shard_replica_on(const struct tide_cluster_shard *shard, uint32_t node);

/* Return the address of the store, and of the previous one. It is empty if there is none. */
struct tide_slice tide_cluster_map_store(const struct tide_cluster_map *map);
struct tide_slice tide_cluster_map_previous_store(const struct tide_cluster_map *map);
bool tide_cluster_map_has_tiering(const struct tide_cluster_map *map);

#endif
