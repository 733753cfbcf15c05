/* Decides which node should hold which replica, and which should lead which shard.
 *
 * The functions are pure: from a map and the nodes' reports they make the next map, one step at a
 * time. Replicas and leaders are spread so that no node has more than one above its share. The
 * replicas of a shard are in different zones if there are enough zones, and never two on one node.
 * A step changes as little as it can, and only a few shards move at a time.
 *
 * The nodes form copysets: disjoint groups of as many nodes as a shard has replicas, with the spare
 * nodes added to some of them. All replicas of a shard are in one copyset, unless nodes are full.
 * So a node replicates to a few others, however large the cluster is.
 *
 * Capacity comes before all of this: no replica goes to a node that lacks the disk space or the
 * memory for it, even if its shard then stays under-replicated. */
#ifndef TIDE_CLUSTER_PLACEMENT_H
#define TIDE_CLUSTER_PLACEMENT_H

#include "tide/cluster/report.h"

/* No move fills a node beyond this part of its memory limit. From 85 %, it refuses new series. */
#define TIDE_PLACEMENT_MEMORY_PERCENT_MAX 80u

/* A shard is split if its blocks take more than one part in so many of a disk, so that a replica
 * fits into the free space of other nodes, or more than so many bytes. In a bucket, no replica has
 * to copy them, so that size counts only if it is in many small blocks, as those of logs are. */
#define TIDE_PLACEMENT_SHARDS_PER_DISK 8u
#define TIDE_PLACEMENT_SHARD_BYTES_MAX (UINT64_C(2) << 40)

/* The default of cluster.split_series. The pauses of checkpoints and splits grow with a shard. */
#define TIDE_PLACEMENT_SPLIT_SERIES_DEFAULT 4000000

enum tide_resource { TIDE_RESOURCE_DISK, TIDE_RESOURCE_MEMORY, TIDE_RESOURCES };

struct tide_placement_options {
    uint32_t moves_max; /* How many shards of the cluster may have a joining replica at a time. */
    uint32_t node_moves_max; /* How many replicas may join on one node at a time. */
    /* A shard with more series is split, however much memory its nodes have. 0: no shard is split
     * automatically. */
    uint32_t split_series;
    bool defers_balancing; /* No move begins that only evens the load. */
};

/* The state of a node, as the control leader knows it. */
struct tide_placement_node {
    uint32_t id;
    bool alive;  /* It has reported within the last seconds. */
    bool dead;   /* It has been unreachable for so long that other nodes get its replicas. */
    bool failed; /* It has been unhealthy for so long that other nodes get its replicas. */
    /* It has been above TIDE_PLACEMENT_MEMORY_PERCENT_MAX for longer than a query takes. */
    bool memory_pressure;
    const Cluster__Report *report; /* Its last report; NULL: none has come. */
};

/* Makes the first map of a new cluster, with all shards and group 0 spread over these nodes. Their
 * ids are 1 to node_count. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide_placement_initial(const struct tide_cluster_node *nodes, uint32_t node_count,
                       uint32_t shard_count, uint32_t replication, const uint8_t cluster_id[16],
                       uint64_t identity_seed, struct tide_cluster_map **out);
/* Makes the next map, whose version is one higher. Sets *out to NULL if nothing is to be done.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_placement_step(const struct tide_cluster_map *map,
                                                    const struct tide_placement_node *nodes,
                                                    uint32_t node_count,
                                                    const struct tide_placement_options *options,
                                                    struct tide_cluster_map **out);
/* Counts the shards that need a replica for a repair or a drain, and get none because no node has
 * room. Each counts once, for a resource that is lacking. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_placement_unplaced(const struct tide_cluster_map *map,
                                                        const struct tide_placement_node *nodes,
                                                        uint32_t node_count,
                                                        uint32_t counts[TIDE_RESOURCES]);

/* Returns the number of series above which a shard is split. It is at most split_series.
 *
 * split_series        As in the options, and not 0.
 * memory_limit_bytes  The lowest memory limit among the nodes of the shard. 0: it is not known.
 * series_bytes        The memory that one of its series takes, on average. */
double tide_placement_shard_series_max(uint32_t split_series, double memory_limit_bytes,
                                       double series_bytes);
/* Makes the next map, which begins to split a shard at the position that halves its bytes.
 * Errors with diag: TIDE_ERR_UNAVAILABLE, not now; TIDE_ERR_NOT_FOUND, TIDE_ERR_INVALID,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_placement_split(const struct tide_cluster_map *map,
                                                     const struct tide_placement_node *nodes,
                                                     uint32_t node_count, uint32_t shard,
                                                     struct tide_cluster_map **out,
                                                     struct tide_diag *diag);
/* Like tide_placement_step(), but ends a split whose new shard has a leader, or begins to split a
 * shard that has too many series, blocks or stored bytes, or more series or writes than the share
 * of one node. The split that a reader reports from its store comes before those. */
TIDE_CHECK_RESULT enum tide_err
tide_placement_split_step(const struct tide_cluster_map *map,
                          const struct tide_placement_node *nodes, uint32_t node_count,
                          const struct tide_placement_options *options,
                          struct tide_cluster_map **out);

#endif
