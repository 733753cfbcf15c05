/* Watches the clocks of the nodes of a cluster, from which leaders take the time of their shards.
 */
#include "replica_state_private.h"

#include "tide/base/clock.h"

/* Larger differences between two readings of a clock mean that it was set. */
#define SET_MS 500

bool tide__clocks_were_set(struct tide_ingester *ingester)
{
    struct replicas *replicas = ingester->replicas;
    const struct tide_ingester_cluster *cluster = &ingester->cluster;
    const struct tide_cluster_map *map = replicas->map;
    bool were_set = false;

    for (uint32_t i = 0; i < map->node_count; i++) {
        int64_t *before_ms = &replicas->clock_offsets_ms[i], clock_ms, offset_ms = 0;

        if (cluster->clock_of(cluster->context, map->nodes[i].id, &clock_ms))
            offset_ms = clock_ms - tide_clock_mono_ms();
        if (offset_ms > *before_ms + SET_MS || offset_ms < *before_ms - SET_MS) {
            *before_ms = offset_ms;
            were_set = true;
        }
    }
    return were_set;
}

void tide__clock_learn(struct tide_shard *shard, const struct tide_raft_members *members)
{
    const struct tide_ingester_cluster *cluster = &shard->ingester->cluster;
    int64_t clocks_ms[TIDE_RAFT_MEMBERS_MAX], most_ms;
    size_t count = 0, all = 0;

    for (uint32_t i = 0; i < members->count; i++) {
        const uint64_t replica = members->list[i].replica;

        if (members->list[i].role != TIDE_RAFT_VOTER)
            continue;
        all++;
        count += cluster->clock_of(cluster->context, TIDE_RAFT_NODE_OF(replica), &clocks_ms[count]);
    }
    most_ms = tide__time_of_quorum(clocks_ms, count, all);
    atomic_store_explicit(&shard->clock_offset_ms,
                          most_ms == INT64_MIN ? INT64_MIN : most_ms - tide_clock_mono_ms(),
                          memory_order_relaxed);
}
