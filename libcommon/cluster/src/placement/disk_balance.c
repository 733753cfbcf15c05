/* Weighs disks: replicas come to nodes with room, and leave nodes whose disk is nearly full. */
#include "placement_private.h"

#include <math.h>

void tide__placement_disks(struct tide__placement *p, const struct tide_placement_node *known,
                           uint32_t known_count)
{
    for (uint32_t i = 0; i < known_count; i++) {
        const Cluster__Report *report = known[i].report;
        const uint32_t index = tide__placement_index(p->map, known[i].id);

        if (report == NULL || index == UINT32_MAX ||
            report->disk_bytes <= report->disk_reserve_bytes)
            continue;
        p->nodes[index].disk_bytes = (double)(report->disk_bytes - report->disk_reserve_bytes);
        p->nodes[index].spare_bytes = (double)report->disk_free_bytes -
                                      (double)report->disk_reserve_bytes +
                                      (double)report->blocks_moved_bytes;
        for (size_t j = 0; j < report->n_shards; j++) {
            const Cluster__ShardReport *shard = report->shards[j];

            /* Group 0 is small and counts as a part of everything else on the disk. */
            if (shard->shard >= p->map->shard_count)
                continue;
            p->nodes[index].spare_bytes += (double)shard->disk_bytes;
            if ((double)shard->disk_bytes > p->sizes[shard->shard])
                p->sizes[shard->shard] = (double)shard->disk_bytes;
        }
    }
}

/* Returns what the replicas on the node will take when all moves have ended. */
static double taken(const struct tide__placement_node *node)
{
    return node->spare_bytes - node->room_bytes;
}

bool tide__placement_has_free(const struct tide__placement *p, uint32_t node, double more,
                              uint32_t percent)
{
    const struct tide__placement_node *n = &p->nodes[node];

    return n->disk_bytes == 0 || n->room_bytes - more >= fmin(n->disk_bytes / 100 * percent,
                                                              (taken(n) + more) / 10 * percent);
}

/* Returns the free part of the node's disk once it has got more bytes. */
static double free_part(const struct tide__placement_node *node, double more)
{
    return node->disk_bytes == 0 ? 1 : (node->room_bytes - more) / node->disk_bytes;
}

bool tide__placement_may_balance(const struct tide__placement *p, double bytes, uint32_t from,
                                 uint32_t to)
{
    const struct tide__placement_node *n = &p->nodes[to];

    return n->disk_bytes == 0 || n->room_bytes - bytes >= taken(n) + bytes ||
           (tide__placement_has_free(p, to, bytes, TIDE__DISK_FREE_PERCENT_TARGET) &&
            free_part(n, bytes) >= free_part(&p->nodes[from], 0));
}

/* Returns the node with the largest free part that can take the replica; UINT32_MAX: none can. */
static uint32_t taker_of(const struct tide__placement *p, uint32_t number, uint32_t from,
                         uint64_t replica)
{
    const struct tide_cluster_shard *shard = tide__placement_shard(p, number);
    const double bytes = p->sizes[number];
    const uint32_t mates = tide__placement_replicas_in_zone(p, shard, from, replica);
    uint32_t best = UINT32_MAX;

    for (uint32_t n = 0; n < p->map->node_count; n++)
        if (p->nodes[n].target && p->nodes[n].joins < p->options.node_moves_max &&
            tide_cluster_shard_replica_on(shard, p->map->nodes[n].id) == NULL &&
            tide__placement_has_free(p, n, bytes, TIDE__DISK_FREE_PERCENT_TARGET) &&
            tide__placement_replicas_in_zone(p, shard, n, replica) <= mates &&
            (best == UINT32_MAX ||
             free_part(&p->nodes[n], bytes) > free_part(&p->nodes[best], bytes)))
            best = n;
    return best;
}

bool tide__placement_find_disk_move(const struct tide__placement *p, uint32_t *number,
                                    uint64_t *replica, uint32_t *to)
{
    double most = 0;
    bool found = false;

    for (uint32_t n = 0; n < p->map->node_count; n++) {
        /* A node gives one replica away at a time. */
        if (!p->nodes[n].usable || p->nodes[n].leaves > 0 ||
            tide__placement_has_free(p, n, 0, TIDE__DISK_FREE_PERCENT_MIN))
            continue;
        for (uint32_t s = 0; s < p->map->shard_count; s++) {
            const struct tide_cluster_replica *here =
                tide_cluster_shard_replica_on(&p->map->shards[s], p->map->nodes[n].id);
            uint32_t taker;

            if (here == NULL || (found && p->sizes[s] <= most) || !tide__placement_is_idle(p, s) ||
                !tide__placement_all_healthy(p, s, here->id))
                continue;
            taker = taker_of(p, s, n, here->id);
            if (taker == UINT32_MAX)
                continue;
            *number = s;
            *replica = here->id;
            *to = taker;
            most = p->sizes[s];
            found = true;
        }
    }
    return found;
}
