/* Functions that make, share, check and save cluster maps. */
#ifndef TIDE_CLUSTER_MAP_PRIVATE_H
#define TIDE_CLUSTER_MAP_PRIVATE_H

#include "tide/cluster/map.h"

/* Makes a map with this many nodes and shards, all zero. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__cluster_map_new(uint32_t node_count, uint32_t shard_count,
                                                      struct tide_cluster_map **out);
/* Copies a map and leaves room for more nodes and shards, which are all zero. Errors:
 * TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err tide__cluster_map_copy_room(const struct tide_cluster_map *map,
                                                            uint32_t extra_nodes,
                                                            uint32_t extra_shards,
                                                            struct tide_cluster_map **out);
/* Adds a holder of a shared map and returns it. Each holder calls tide_cluster_map_free(). */
const struct tide_cluster_map *tide__cluster_map_ref(const struct tide_cluster_map *map);

/* Checks the rules of docs/format/cluster-map.md. A map that breaks one is neither written nor
 * accepted. Errors with diag: TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__cluster_map_check(const struct tide_cluster_map *map,
                                                        struct tide_diag *diag);

/* Returns whether `next` may replace `map`; both must be valid. The cluster keeps its identity and
 * its shards, versions and format levels only rise, node ids and replica numbers are never reused,
 * and a decommissioned node stays so. Nodes that act on maps of different versions rely on this. */
bool tide__cluster_map_follows(const struct tide_cluster_map *map,
                               const struct tide_cluster_map *next);

/* Saves a map durably, and loads it again: docs/format/cluster-map.md. Errors with diag. */
TIDE_CHECK_RESULT enum tide_err tide__cluster_map_save(const char *path,
                                                       const struct tide_cluster_map *map,
                                                       struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err
tide__cluster_map_load(const char *path, struct tide_cluster_map **out, struct tide_diag *diag);

/* Returns how many nodes are neither draining, drained nor decommissioned. They may be down. */
uint32_t tide__cluster_map_staying_count(const struct tide_cluster_map *map);

#endif
