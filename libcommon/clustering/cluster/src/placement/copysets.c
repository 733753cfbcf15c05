/* Divides the nodes into copysets, and the shards among the copysets (Cidon et al. 2013, "Copysets:
 * Reducing the Frequency of Data Loss in Cloud Storage").
 *
 * A set of nodes is complete if it can spread a shard over zones as well as the whole cluster can.
 * The nodes that a complete copyset needs for this are its core, and they stay in it. All other
 * nodes are spare. They form new copysets while they can, and the rest is added to existing ones.
 *
 * A map without copysets has all nodes and shards in copyset 0, and so has a node that joins. */
#include "placement_private.h"

#include <math.h>

#define SETS TIDE_CLUSTER_NODES_MAX

/* Nodes by their index in the map. */
struct node_list {
    uint32_t count;
    uint32_t nodes[TIDE_CLUSTER_NODES_MAX];
};

struct core {
    uint32_t count;
    uint32_t nodes[TIDE_CLUSTER_REPLICAS_MAX];
    uint32_t zone_pairs; /* Pairs of them that share a zone. */
};

struct copysets {
    struct core ideal; /* Chosen from all usable nodes. */
    uint32_t zone_count;
    bool complete[SETS];
    bool in_core[TIDE_CLUSTER_NODES_MAX];
};

/* ---- Nodes ---- */

/* Chooses nodes for the replicas of one shard, in as many zones as possible. Earlier ones go first.
 */
static struct core choose_core(const struct tide__placement *p, const struct node_list *list)
{
    uint8_t in_zone[TIDE_CLUSTER_NODES_MAX] = {0};
    bool taken[TIDE_CLUSTER_NODES_MAX] = {false};
    struct core core = {0};

    while (core.count < p->map->replication && core.count < list->count) {
        uint32_t best = 0, fewest = UINT32_MAX;

        for (uint32_t i = 0; i < list->count; i++) {
            const uint32_t node = list->nodes[i];

            if (taken[node] || in_zone[p->nodes[node].zone] >= fewest)
                continue;
            best = node;
            fewest = in_zone[p->nodes[node].zone];
        }
        taken[best] = true;
        core.zone_pairs += in_zone[p->nodes[best].zone]++;
        core.nodes[core.count++] = best;
    }
    return core;
}

static void set_copyset(struct tide__placement *p, uint32_t *copyset, uint32_t to)
{
    p->changed = p->changed || *copyset != to;
    *copyset = to;
}

/* Makes core that of the copyset, if it is complete. Returns whether it is. */
static bool take_core(struct tide__placement *p, struct copysets *sets, const struct core *core,
                      uint32_t set)
{
    if (core->count < sets->ideal.count || core->zone_pairs > sets->ideal.zone_pairs)
        return false;
    sets->complete[set] = true;
    for (uint32_t i = 0; i < core->count; i++) {
        sets->in_core[core->nodes[i]] = true;
        set_copyset(p, &p->map->nodes[core->nodes[i]].copyset, set);
    }
    return true;
}

static void list_members(const struct tide__placement *p, uint32_t set, struct node_list *out)
{
    out->count = 0;
    for (uint32_t n = 0; n < p->map->node_count; n++)
        if (p->nodes[n].usable && p->map->nodes[n].copyset == set)
            out->nodes[out->count++] = n;
}

/* Lists the spare nodes. Those of incomplete copysets come first, so that they keep their shards.
 */
static void list_spares(const struct tide__placement *p, const struct copysets *sets,
                        struct node_list *out)
{
    out->count = 0;
    for (int pass = 0; pass < 2; pass++)
        for (uint32_t n = 0; n < p->map->node_count; n++)
            if (p->nodes[n].usable && !sets->in_core[n] &&
                sets->complete[p->map->nodes[n].copyset] == (pass == 1))
                out->nodes[out->count++] = n;
}

/* Makes a copyset of spare nodes. Returns false if they are not enough. */
static bool form_copyset(struct tide__placement *p, struct copysets *sets)
{
    struct node_list spares;
    struct core core;
    uint32_t set;

    list_spares(p, sets, &spares);
    if (spares.count == 0)
        return false;
    core = choose_core(p, &spares);
    /* Each complete copyset has a node that is not spare, so a number is free. */
    for (set = p->map->nodes[core.nodes[0]].copyset; sets->complete[set];)
        set = (set + 1) % SETS;
    return take_core(p, sets, &core, set);
}

/* Adds a spare node to the copyset with the fewest nodes of its zone, and else to the largest one.
 * With spare nodes in one copyset only, no two nodes differ by more than one replica. */
static void place_spare(struct tide__placement *p, const struct copysets *sets, uint32_t node)
{
    uint32_t size[SETS] = {0}, in_zone[SETS] = {0};
    uint32_t best = p->map->nodes[node].copyset;

    for (uint32_t n = 0; n < p->map->node_count; n++) {
        if (n == node || !p->nodes[n].usable)
            continue;
        size[p->map->nodes[n].copyset]++;
        in_zone[p->map->nodes[n].copyset] +=
            sets->zone_count > 1 && p->nodes[n].zone == p->nodes[node].zone;
    }
    for (uint32_t set = 0; set < SETS; set++)
        if (sets->complete[set] && (!sets->complete[best] || in_zone[set] < in_zone[best] ||
                                    (in_zone[set] == in_zone[best] && size[set] > size[best])))
            best = set;
    set_copyset(p, &p->map->nodes[node].copyset, best);
}

/* Returns false if there is no usable node. */
static bool divide_nodes(struct tide__placement *p, struct copysets *sets)
{
    bool has_zone[TIDE_CLUSTER_NODES_MAX] = {false};
    struct node_list list;

    list_spares(p, sets, &list); /* These are all usable nodes so far. */
    if (list.count == 0)
        return false;
    sets->ideal = choose_core(p, &list);
    for (uint32_t i = 0; i < list.count; i++) {
        sets->zone_count += !has_zone[p->nodes[list.nodes[i]].zone];
        has_zone[p->nodes[list.nodes[i]].zone] = true;
    }
    for (uint32_t set = 0; set < SETS; set++) {
        struct core core;

        list_members(p, set, &list);
        core = choose_core(p, &list);
        (void)take_core(p, sets, &core, set);
    }
    while (form_copyset(p, sets))
        ;
    list_spares(p, sets, &list);
    for (uint32_t i = 0; i < list.count; i++)
        place_spare(p, sets, list.nodes[i]);
    return true;
}

/* ---- Shards ---- */

/* How many shards a complete copyset should have. */
struct share {
    uint32_t shards;
    /* Its busiest nodes, this many, share this many replicas of each shard. */
    uint32_t nodes, replicas;
};

/* Returns the replicas that the busiest node of the copyset has with `more` further shards. */
static double load_of(const struct share *share, uint32_t more)
{
    return (double)((share->shards + more) * share->replicas) / share->nodes;
}

/* A zone takes only its part of the replicas of a shard, however many nodes it has. So the nodes
 * outside the largest zones may be busier than the average. */
static struct share share_of(const struct tide__placement *p, const struct copysets *sets,
                             uint32_t set)
{
    const uint32_t per_zone = (sets->ideal.count + sets->zone_count - 1) / sets->zone_count;
    uint32_t in_zone[TIDE_CLUSTER_NODES_MAX] = {0};
    struct node_list members;
    struct share share;

    list_members(p, set, &members);
    share = (struct share){.nodes = members.count, .replicas = sets->ideal.count};
    for (uint32_t i = 0; i < members.count; i++)
        in_zone[p->nodes[members.nodes[i]].zone]++;
    for (;;) {
        uint32_t largest = 0;

        for (uint32_t zone = 1; zone < p->map->node_count; zone++)
            if (in_zone[zone] > in_zone[largest])
                largest = zone;
        if (in_zone[largest] * share.replicas <= share.nodes * per_zone)
            return share;
        share.nodes -= in_zone[largest];
        share.replicas -= per_zone;
        in_zone[largest] = 0;
    }
}

/* Evens the shares, after adding the shards whose copyset is gone. */
static void even_shares(const struct copysets *sets, struct share *shares, uint32_t unassigned)
{
    for (;;) {
        uint32_t from = 0, to = 0;
        double most = -1, least = INFINITY;

        for (uint32_t set = 0; set < SETS; set++) {
            if (!sets->complete[set])
                continue;
            if (load_of(&shares[set], 0) > most) {
                most = load_of(&shares[set], 0);
                from = set;
            }
            if (load_of(&shares[set], 1) < least) {
                least = load_of(&shares[set], 1);
                to = set;
            }
        }
        if (unassigned > 0)
            unassigned--;
        else if (least < most)
            shares[from].shards--;
        else
            return;
        shares[to].shards++;
    }
}

/* Gives a shard to a copyset that lacks some, if that has at least gain more of its replicas than
 * its own has. excess: how many shards each copyset has above its share. */
static void reassign(struct tide__placement *p, struct tide_cluster_shard *shard, int32_t gain,
                     int32_t *excess)
{
    int8_t replicas[SETS] = {0};

    for (uint32_t i = 0; i < shard->replica_count; i++) {
        const uint32_t node = tide__placement_node_of(p->map, shard->replicas[i].id);

        if (node != UINT32_MAX && p->nodes[node].usable && !shard->replicas[i].replaced &&
            shard->replicas[i].state != TIDE_REPLICA_LEAVING)
            replicas[p->map->nodes[node].copyset]++;
    }
    for (uint32_t set = 0; set < SETS; set++) {
        if (excess[set] >= 0 || replicas[set] - replicas[shard->copyset] < gain)
            continue;
        excess[shard->copyset]--;
        excess[set]++;
        set_copyset(p, &shard->copyset, set);
        return;
    }
}

static void divide_shards(struct tide__placement *p, const struct copysets *sets)
{
    struct tide_cluster_map *map = p->map;
    struct share shares[SETS] = {{0}};
    int32_t excess[SETS] = {0};
    uint32_t unassigned = map->shard_count;

    for (uint32_t s = 0; s < map->shard_count; s++)
        excess[map->shards[s].copyset]++;
    for (uint32_t set = 0; set < SETS; set++) {
        if (!sets->complete[set])
            continue;
        shares[set] = share_of(p, sets, set);
        shares[set].shards = (uint32_t)excess[set];
        unassigned -= shares[set].shards;
    }
    even_shares(sets, shares, unassigned);
    for (uint32_t set = 0; set < SETS; set++)
        excess[set] -= (int32_t)shares[set].shards;
    /* The shards that need the fewest moves go first, and of these the newest. */
    for (int32_t gain = TIDE_CLUSTER_REPLICAS_MAX; gain >= -TIDE_CLUSTER_REPLICAS_MAX; gain--)
        for (uint32_t s = map->shard_count; s-- > 0;)
            if (excess[map->shards[s].copyset] > 0)
                reassign(p, &map->shards[s], gain, excess);
}

void tide__placement_copysets(struct tide__placement *p)
{
    struct copysets sets = {.zone_count = 0};

    if (divide_nodes(p, &sets))
        divide_shards(p, &sets);
}
