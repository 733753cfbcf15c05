/* Chooses which node should lead which shard, as evenly as the replicas allow.
 *
 * Only a voter can lead a shard. So balancing leadership may take a chain of changes: node A gives
 * up a shard to B, and B gives up another one to C. Chains are searched breadth first. When no
 * chain leads from a node to one with at least two leads fewer, no other choice is more even
 * (semi-matchings: Harvey, Ladner, Lovasz, Tamir 2003, theorem 3.1). */
#include "placement_private.h"

#include "tide/raft/node.h"

/* With a member that lacks more entries as leader, writers would wait until it has caught up. */
#define LAG_MAX 10000u

/* Returns whether the replica can lead the shard, or, with gain set, may become its leader now. */
static bool can_lead(const struct tide__placement *p, uint32_t number,
                     const struct tide_cluster_replica *replica, bool gain)
{
    const Cluster__ShardReport *leader = p->leaders[number].report;
    const Cluster__Member *member;
    uint32_t node = tide__placement_node_of(p->map, replica->id);

    if (node == UINT32_MAX || !p->nodes[node].target || !tide__placement_is_voter(replica))
        return false;
    if (!gain)
        return true; /* A replica that is being replaced may go on leading until it leaves. */
    if (replica->replaced)
        return false;
    if (leader == NULL || leader->replica == replica->id)
        return true;
    member = tide__placement_member(leader, replica->id);
    return member != NULL && member->voter && member->recent && member->lag <= LAG_MAX;
}

static void set_preferred(struct tide__placement *p, uint32_t number, uint32_t node)
{
    struct tide_cluster_shard *shard = &p->map->shards[number];
    uint32_t before = tide__placement_index(p->map, shard->preferred);

    if (before != UINT32_MAX)
        p->nodes[before].leads--;
    shard->preferred = p->map->nodes[node].id;
    p->nodes[node].leads++;
    p->changed = true;
}

/* Chooses another node for shards whose preferred one cannot lead. */
static void replace_lost(struct tide__placement *p)
{
    for (uint32_t s = 0; s < p->map->shard_count; s++) {
        const struct tide_cluster_shard *shard = &p->map->shards[s];
        const struct tide_cluster_replica *now =
            tide_cluster_shard_replica_on(shard, shard->preferred);
        uint32_t best = UINT32_MAX;

        if (shard->preferred != 0 && now != NULL && can_lead(p, s, now, false))
            continue;
        for (uint32_t i = 0; i < shard->replica_count; i++) {
            uint32_t node = tide__placement_node_of(p->map, shard->replicas[i].id);

            if (can_lead(p, s, &shard->replicas[i], true) &&
                (best == UINT32_MAX || p->nodes[node].leads < p->nodes[best].leads))
                best = node;
        }
        if (best != UINT32_MAX)
            set_preferred(p, s, best);
    }
}

/* Carries out one chain of changes from a node to one that leads at least two shards fewer. Returns
 * false if there is no such chain. Then it marks this node as hopeless, and all that were reached
 * and do not lead more, since no chain begins there either. */
static bool shift_chain(struct tide__placement *p, uint32_t from, bool *hopeless)
{
    uint32_t queue[TIDE_CLUSTER_NODES_MAX], by_shard[TIDE_CLUSTER_NODES_MAX];
    uint32_t before[TIDE_CLUSTER_NODES_MAX];
    bool seen[TIDE_CLUSTER_NODES_MAX] = {false};
    uint32_t head = 0, tail = 0, end = UINT32_MAX;

    queue[tail++] = from;
    seen[from] = true;
    while (head < tail && end == UINT32_MAX) {
        uint32_t at = queue[head++];

        for (uint32_t s = 0; s < p->map->shard_count && end == UINT32_MAX; s++) {
            const struct tide_cluster_shard *shard = &p->map->shards[s];

            if (shard->preferred != p->map->nodes[at].id)
                continue;
            for (uint32_t i = 0; i < shard->replica_count; i++) {
                uint32_t node = tide__placement_node_of(p->map, shard->replicas[i].id);

                if (node == UINT32_MAX || seen[node] || !can_lead(p, s, &shard->replicas[i], true))
                    continue;
                seen[node] = true;
                before[node] = at;
                by_shard[node] = s;
                queue[tail++] = node;
                if (p->nodes[node].leads + 2 <= p->nodes[from].leads) {
                    end = node;
                    break;
                }
            }
        }
    }
    if (end == UINT32_MAX) {
        for (uint32_t n = 0; n < p->map->node_count; n++)
            hopeless[n] = hopeless[n] || (seen[n] && p->nodes[n].leads <= p->nodes[from].leads);
        return false;
    }
    /* Begin at the end of the chain, where each shard is still led by the node before. */
    for (uint32_t at = end; at != from; at = before[at])
        set_preferred(p, by_shard[at], at);
    return true;
}

/* Returns how many shards the node leads that leads the fewest, among those that may lead. */
static uint32_t fewest_leads(const struct tide__placement *p)
{
    uint32_t fewest = UINT32_MAX;

    for (uint32_t n = 0; n < p->map->node_count; n++)
        if (p->nodes[n].target && p->nodes[n].leads < fewest)
            fewest = p->nodes[n].leads;
    return fewest;
}

/* Carries out one chain from the node that leads most, or else from the next one where a chain
 * begins. Returns false if there is none. */
static bool shift_any(struct tide__placement *p)
{
    bool hopeless[TIDE_CLUSTER_NODES_MAX] = {false};
    const uint32_t fewest = fewest_leads(p);

    for (;;) {
        uint32_t from = UINT32_MAX;

        for (uint32_t n = 0; n < p->map->node_count; n++)
            if (!hopeless[n] && p->nodes[n].leads >= 2 && p->nodes[n].leads - 2 >= fewest &&
                (from == UINT32_MAX || p->nodes[n].leads > p->nodes[from].leads))
                from = n;
        if (from == UINT32_MAX)
            return false;
        if (shift_chain(p, from, hopeless))
            return true;
    }
}

void tide__placement_leads(struct tide__placement *p, uint32_t paths_max)
{
    replace_lost(p);
    for (uint32_t done = 0; done < paths_max && shift_any(p);)
        done++;
}
