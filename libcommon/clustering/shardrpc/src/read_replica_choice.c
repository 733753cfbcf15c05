/* Chooses the replica that serves each shard in a round of a read. */
#include "read_round_private.h"

#include "tide/base/hash.h"
#include "tide/labels/policy.h"
#include "tide/raft/node.h"

#include <stdatomic.h>

/* The nodes that a round sends requests to: the first round->node_count items of round->shards. */
static bool is_chosen(const struct tide__read_round *round, uint32_t node)
{
    for (size_t i = 0; i < round->node_count; i++)
        if (round->shards[i] == node)
            return true;
    return false;
}

static bool is_in_zone(const struct tide_cluster_map *map, uint32_t node, const char *zone)
{
    const struct tide_cluster_node *in_map =
        zone[0] == '\0' ? NULL : tide_cluster_map_node(map, node);

    return in_map != NULL && strcmp(in_map->zone, zone) == 0;
}

/* Returns the weight of a node for the blocks of a shard, by rendezvous hashing (Thaler and
 * Ravishankar, 1998). All queriers agree on it, and it lasts through restarts. */
static uint32_t cache_weight(struct tide_slice tenant, uint32_t shard, uint32_t node)
{
    return (uint32_t)tide_hash64(tide_policy_tenant_name(tenant), (uint64_t)shard << 32 | node);
}

/* Returns a higher number for a better node. Each criterion outweighs all later ones. The leader
 * waits for no other replica to catch up, so it is preferred once something has failed. Blocks in a
 * bucket are always read on the same replica, so that no other has to fetch them. The queries of a
 * rule group stay in their process if they can, since rulers have spread the groups already. */
static uint64_t rank_of(const struct tide__read_round *round, const struct tide_cluster_map *map,
                        const struct tide__read_shard *wanted, uint32_t node)
{
    struct tide_cluster_view *view = round->fan->view;
    const bool is_suspect = tide_cluster_view_is_suspect(view, node);
    uint64_t rank = is_suspect ? 0 : 2;

    if ((is_suspect || wanted->why != TIDE_OK || round->fan->prefers_leaders) &&
        tide_cluster_view_leader(view, wanted->shard, NULL) == node)
        rank += 1;
    rank <<= 32;
    if (round->fan->age_ms > tide_cluster_view_bucket_age_ms(view))
        return rank + cache_weight(round->fan->tenant, wanted->shard, node);
    if (is_in_zone(map, node, tide_cluster_view_zone(view)))
        rank += 4;
    if (round->begun_ns != 0 && round->fan->has_local && node == round->fan->local_node)
        rank += 2;
    return rank + is_chosen(round, node);
}

/* Returns the bits of the replicas that may serve the read and were not tried yet. */
static unsigned untried(const struct tide_cluster_map *map, const struct tide__read_shard *wanted)
{
    const struct tide_cluster_shard *shard =
        tide__read_map_has(map, wanted->shard) ? &map->shards[wanted->shard] : NULL;
    unsigned bits = 0;

    for (uint32_t i = 0; shard != NULL && i < shard->replica_count; i++)
        if (shard->replicas[i].state == TIDE_REPLICA_VOTER ||
            shard->replicas[i].state == TIDE_REPLICA_INITIAL)
            bits |= 1u << i;
    return bits & ~wanted->tried;
}

/* Chooses the best replica that was not tried yet. `turn` decides among equal ones. */
static void choose_replica(const struct tide__read_round *round, const struct tide_cluster_map *map,
                           struct tide__read_shard *wanted, uint32_t turn)
{
    const struct tide_cluster_shard *shard = &map->shards[wanted->shard];
    uint64_t best_rank = 0;
    unsigned candidates;

    if (untried(map, wanted) == 0) /* All have failed: begin again. */
        wanted->tried = 0;
    candidates = untried(map, wanted);
    for (uint32_t k = 0; k < shard->replica_count; k++) {
        const uint32_t at = (turn % shard->replica_count + k) % shard->replica_count;
        const uint32_t node = TIDE_RAFT_NODE_OF(shard->replicas[at].id);
        const uint64_t rank =
            (candidates >> at & 1) == 0 ? 0 : 1 + rank_of(round, map, wanted, node);

        if (rank <= best_rank)
            continue;
        best_rank = rank;
        wanted->node = node;
        wanted->replica_bit = 1u << at;
    }
}

/* Makes this and later reads avoid the nodes that have failed in the last round. Those that only
 * needed more memory, or know of a split, have not. */
static void suspect_failed(const struct tide__read_round *round)
{
    for (size_t i = 0; !round->fan->leaders_only && !round->sequential && i < round->wanted_count;
         i++)
        if (round->wanted[i].asked && !round->wanted[i].answered &&
            round->wanted[i].why != TIDE_ERR_STALE_ROUTING)
            tide_cluster_view_suspect(round->fan->view, round->wanted[i].node);
}

void tide__read_choose_replicas(struct tide__read_round *round)
{
    static atomic_uint turns; /* Relaxed: any number will do. */
    const struct tide_read_fanout *fan = round->fan;
    const struct tide_cluster_map *map = tide_cluster_view_map(fan->view);
    const uint32_t turn = fan->affinity != 0
                              ? (uint32_t)fan->affinity
                              : atomic_fetch_add_explicit(&turns, 1, memory_order_relaxed);

    suspect_failed(round);
    round->node_count = 0;
    for (size_t i = 0; i < round->wanted_count; i++) {
        struct tide__read_shard *wanted = &round->wanted[i];

        wanted->asked = false;
        if (wanted->answered)
            continue;
        wanted->node = 0;
        if (fan->leaders_only)
            wanted->node = tide_cluster_view_leader(fan->view, wanted->shard, NULL);
        else if (tide__read_map_has(map, wanted->shard))
            choose_replica(round, map, wanted, turn);
        if (wanted->node != 0 && !is_chosen(round, wanted->node))
            round->shards[round->node_count++] = wanted->node;
    }
    if (map != NULL)
        tide_cluster_view_release(fan->view, map);
}

bool tide__read_has_untried_replica(const struct tide__read_round *round)
{
    struct tide_cluster_view *view = round->fan->view;
    const struct tide_cluster_map *map = tide_cluster_view_map(view);
    bool found = false;

    for (size_t i = 0; map != NULL && !found && i < round->wanted_count; i++) {
        const struct tide__read_shard *wanted = &round->wanted[i];

        found = !wanted->answered && wanted->tried != 0 && untried(map, wanted) != 0;
    }
    if (map != NULL)
        tide_cluster_view_release(view, map);
    return found;
}

bool tide__read_is_last_resort(const struct tide__read_round *round, uint32_t node)
{
    struct tide_cluster_view *view = round->fan->view;
    const struct tide_cluster_map *map = tide_cluster_view_map(view);
    bool found = false;

    for (size_t i = 0; map != NULL && !found && i < round->wanted_count; i++) {
        const struct tide__read_shard *wanted = &round->wanted[i];

        found = wanted->asked && wanted->node == node &&
                (round->fan->leaders_only || wanted->why != TIDE_OK || untried(map, wanted) == 0) &&
                tide_cluster_view_leader(view, wanted->shard, NULL) == node;
    }
    if (map != NULL)
        tide_cluster_view_release(view, map);
    return found;
}

const struct tide__read_shard *tide__read_find_endangered(const struct tide__read_round *round)
{
    const struct tide_query_limits *limits = round->fan->limits;
    const struct tide_cluster_map *map = tide_cluster_view_map(round->fan->view);
    const struct tide__read_shard *found = NULL;

    for (size_t i = 0; found == NULL && i < round->wanted_count; i++) {
        const struct tide__read_shard *wanted = &round->wanted[i];
        uint32_t lost = 0;

        if (wanted->answered || !tide__read_map_has(map, wanted->shard))
            continue;
        for (uint32_t k = 0; k < map->shards[wanted->shard].replica_count; k++)
            lost += tide_query_has_lost(
                limits, TIDE_RAFT_NODE_OF(map->shards[wanted->shard].replicas[k].id));
        found = lost >= 2 ? wanted : NULL;
    }
    if (map != NULL)
        tide_cluster_view_release(round->fan->view, map);
    return found;
}
