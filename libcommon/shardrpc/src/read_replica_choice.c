/* Chooses the replica that serves each shard in a round of a read. */
#include "read_round_private.h"

#include <stdatomic.h>

/* The nodes that a round sends requests to: the first `count` items of round->shards. */
static bool is_chosen(const struct tide__read_round *round, size_t count, uint32_t node)
{
    for (size_t i = 0; i < count; i++)
        if (round->shards[i] == node)
            return true;
    return false;
}

static bool may_response(const struct tide_cluster_replica *replica)
{
    return replica->state == TIDE_REPLICA_VOTER || replica->state == TIDE_REPLICA_INITIAL;
}

/* Returns the position of a replica that was not tried yet; replica_count: there is none. A node
 * that gets a request anyway comes first, then the leader if another replica has failed, and then
 * the others in turn. */
static uint32_t untried(const struct tide__read_round *round, size_t chosen,
                        const struct tide__read_shard *wanted,
                        const struct tide_cluster_shard *shard, uint32_t turn)
{
    const uint32_t leader =
        wanted->tried == 0 ? 0 : tide_cluster_view_leader(round->fan->view, wanted->shard, NULL);
    uint32_t best = shard->replica_count;
    unsigned best_rank = 0;

    for (uint32_t k = 0; k < shard->replica_count; k++) {
        const uint32_t at = (turn + k) % shard->replica_count;
        const uint32_t node = TIDE_RAFT_NODE_OF(shard->replicas[at].id);
        const unsigned rank = node == leader ? 3 : is_chosen(round, chosen, node) ? 2 : 1;

        if ((wanted->tried >> at & 1) != 0 || !may_response(&shard->replicas[at]) ||
            rank <= best_rank)
            continue;
        best = at;
        best_rank = rank;
    }
    return best;
}

static uint32_t choose_replica(const struct tide__read_round *round, size_t chosen,
                               struct tide__read_shard *wanted,
                               const struct tide_cluster_shard *shard, uint32_t turn)
{
    uint32_t at = untried(round, chosen, wanted, shard, turn);

    if (at == shard->replica_count) { /* All have failed: begin again. */
        wanted->tried = 0;
        at = untried(round, chosen, wanted, shard, turn);
    }
    if (at == shard->replica_count)
        return 0;
    wanted->tried |= 1u << at;
    return TIDE_RAFT_NODE_OF(shard->replicas[at].id);
}

static bool votes_suffice(const struct tide__read_round *round, size_t chosen,
                          const struct tide_cluster_map *map)
{
    const uint32_t here = round->fan->local_node;

    for (size_t i = 0; i < round->wanted_count; i++) {
        const struct tide__read_shard *wanted = &round->wanted[i];

        if (!wanted->answered && wanted->node != 0 && wanted->node != here &&
            !tide__read_votes_suffice(&map->shards[wanted->shard], round->shards, chosen))
            return false;
    }
    return true;
}

void tide__read_choose_replicas(struct tide__read_round *round)
{
    static atomic_uint turns; /* Relaxed: any number will do. */
    const struct tide_read_fanout *fan = round->fan;
    const struct tide_cluster_map *map = tide_cluster_view_map(fan->view);
    const bool any = map != NULL && tide__read_any_replica(round->fan);
    const uint32_t turn = any ? atomic_fetch_add_explicit(&turns, 1, memory_order_relaxed) : 0;
    size_t chosen = 0;
    bool here = false;

    for (size_t i = 0; i < round->wanted_count; i++) {
        struct tide__read_shard *wanted = &round->wanted[i];

        wanted->asked = false;
        if (wanted->answered)
            continue;
        wanted->node =
            any ? choose_replica(round, chosen, wanted, &map->shards[wanted->shard], turn)
                : tide_cluster_view_leader(fan->view, wanted->shard, NULL);
        here = here || (wanted->node != 0 && wanted->node == fan->local_node);
        if (wanted->node != 0 && wanted->node != fan->local_node &&
            !is_chosen(round, chosen, wanted->node))
            round->shards[chosen++] = wanted->node;
    }
    round->node_count = chosen + here;
    round->by_votes = !any && !round->unproven && !round->sequential && map != NULL &&
                      votes_suffice(round, chosen, map);
    round->unproven = false;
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
        const struct tide_cluster_shard *shard = &map->shards[wanted->shard];

        found = !wanted->answered && wanted->tried != 0 &&
                untried(round, 0, wanted, shard, 0) < shard->replica_count;
    }
    if (map != NULL)
        tide_cluster_view_release(view, map);
    return found;
}
