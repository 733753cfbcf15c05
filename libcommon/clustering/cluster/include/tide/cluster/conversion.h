/* Bootstraps a cluster from the data directory of a single process. The first map has only this
 * node, with the only replica of every shard. The other seeds then join as new nodes, and placement
 * adds replicas on them as after any loss.
 *
 * It all happens before the RPC server starts. Empty seeds bootstrap no cluster while one of them
 * is unreachable, so they wait, and the first that they hear of this node is that it is a member.
 */
#ifndef TIDE_CLUSTER_CONVERSION_H
#define TIDE_CLUSTER_CONVERSION_H

#include "tide/cluster/map.h"
#include "tide/rpc/rpc.h"

/* Everything is borrowed. */
struct tide_cluster_conversion {
    /* As in tide_control_options. */
    struct tide_rpc_env *env;
    const char *data_dir, *advertise, *zone;
    const char *const *seeds;
    uint32_t seed_count;
    uint32_t replication;
    struct tide_slice settings;
    /* What the cluster takes over from the directory. */
    uint32_t shard_count, format_level;
    uint64_t identity_seed, store_id;
    uint64_t writer_id; /* See tide_cluster_writer_id(). 0: the directory has none. */
};

/* Returns the id under which a cluster writes to its stores (tide/manifest/writers.h), which is not
 * 0. It is a part of the cluster's id, so that a conversion can keep that of the directory. */
uint64_t tide_cluster_writer_id(const uint8_t cluster_id[16]);

/* Waits until all other seeds have responded that they are empty, and logs every few seconds what
 * it waits for. Then saves the first map and the identity of its node in the directory, and returns
 * the map. If an earlier call has done so, it only returns the map. Errors with diag:
 * TIDE_ERR_INVALID, this node is no seed, or it or a seed belongs to another cluster, and nothing
 * was changed; TIDE_ERR_CANCELED, *stop is set; those of files. */
TIDE_CHECK_RESULT enum tide_err
tide_cluster_convert(const struct tide_cluster_conversion *conversion, const _Atomic bool *stop,
                     struct tide_cluster_map **out, struct tide_diag *diag);

#endif
