/* Chooses which moves to begin. The order is: replacing lost replicas, emptying nodes that drain,
 * spreading over zones, relieving full nodes, bringing replicas into the copyset of their shard,
 * balancing the load within each copyset.
 *
 * Moving comes to an end, because no move undoes one of the same or a more urgent kind: the
 * replicas of a shard never share more zones than before, a node that has got a replica for the
 * sake of another node has more room left than one that gives any away, and a load is evened only
 * between nodes of one copyset that differ by two or more. */
#include "placement_private.h"

#include "tide/base/assert.h"

#include "tide/raft/node.h"

/* ---- Beginning a move ---- */

static bool may_repair(const struct tide__placement *p, uint32_t number)
{
    const struct tide_cluster_shard *shard = tide__placement_shard(p, number);

    if (p->leaders[number].report == NULL)
        return false;
    for (uint32_t i = 0; i < shard->replica_count; i++)
        if (!tide__placement_is_voter(&shard->replicas[i]) || shard->replicas[i].replaced)
            return false;
    return shard->replica_count < TIDE_CLUSTER_REPLICAS_MAX && p->map->next_replica < UINT32_MAX;
}

bool tide__placement_is_idle(const struct tide__placement *p, uint32_t number)
{
    return may_repair(p, number) && !tide_cluster_map_is_splitting(p->map, number);
}

static bool may_begin(const struct tide__placement *p, uint32_t number)
{
    /* Group 0 is small, and there is only one. */
    return number == p->map->shard_count || p->moving < p->options.moves_max;
}

/* Returns the best node for a new replica of the shard, which replaces the replica without (0: it
 * replaces none). The zone of the node may have at most mates_max other replicas of the shard, and
 * the node must keep the headroom. Returns UINT32_MAX if no node fits. Unless
 * the move is urgent, it waits for a busy node of the copyset: from another node the replica would
 * have to move again. */
static uint32_t choose_target(const struct tide__placement *p, uint32_t number, uint64_t without,
                              uint32_t mates_max, enum tide__headroom headroom, bool urgent)
{
    const struct tide_cluster_shard *shard = tide__placement_shard(p, number);
    bool control = number == p->map->shard_count;
    uint64_t best_rank = UINT64_MAX;
    uint32_t best = UINT32_MAX;

    for (uint32_t n = 0; n < p->map->node_count; n++) {
        const struct tide__placement_node *node = &p->nodes[n];
        const bool busy = !control && node->joins >= p->options.node_moves_max;
        uint32_t mates;
        uint64_t rank;

        if (!node->target || tide_cluster_shard_replica_on(shard, p->map->nodes[n].id) != NULL ||
            (busy && urgent) || !tide__placement_fits(p, number, n, headroom))
            continue;
        mates = tide__placement_replicas_in_zone(p, shard, n, without);
        rank = (uint64_t)mates << 33 |
               (uint64_t)!tide__placement_fits(p, number, n, TIDE__HEADROOM_TARGET) << 32 |
               (uint64_t)!tide__placement_in_copyset(p, number, n) << 31 | (uint64_t)busy << 30 |
               node->load;
        if (mates <= mates_max && rank < best_rank) {
            best_rank = rank;
            best = busy ? UINT32_MAX : n;
        }
    }
    return best;
}

static void begin_move(struct tide__placement *p, uint32_t number, uint64_t without, uint32_t to)
{
    struct tide_cluster_shard *shard = tide__placement_shard(p, number);

    TIDE_ASSERT(shard->replica_count < TIDE_CLUSTER_REPLICAS_MAX);
    for (uint32_t i = 0; i < shard->replica_count; i++)
        if (shard->replicas[i].id == without)
            shard->replicas[i].replaced = true;
    shard->replicas[shard->replica_count++] = (struct tide_cluster_replica){
        .id = TIDE_RAFT_REPLICA(p->map->nodes[to].id, p->map->next_replica++),
        .state = TIDE_REPLICA_JOINING};
    p->changed = true;
    tide__placement_count(p);
}

/* ---- Reasons ---- */

/* Returns whether a split is under way, and only this replica can still create the new shard. */
static bool is_needed_for_split(const struct tide_cluster_map *map, uint32_t number,
                                uint64_t replica)
{
    const struct tide_cluster_shard *child = &map->shards[map->shard_count - 1];

    if (!map->is_splitting || child->split.parent != number)
        return false;
    for (uint32_t i = 0; i < child->replica_count; i++) {
        const struct tide_cluster_replica *other = tide_cluster_shard_replica_on(
            &map->shards[number], TIDE_RAFT_NODE_OF(child->replicas[i].id));

        if (other != NULL && other->id != replica)
            return false;
    }
    return true;
}

/* Returns a replica of the shard on a node that is gone, 0 if there is none. */
static uint64_t on_gone_node(const struct tide__placement *p, uint32_t number)
{
    const struct tide_cluster_shard *shard = tide__placement_shard(p, number);

    for (uint32_t i = 0; i < shard->replica_count; i++) {
        uint32_t node = tide__placement_node_of(p->map, shard->replicas[i].id);

        if (node == UINT32_MAX || p->map->nodes[node].state == TIDE_NODE_REMOVED ||
            (p->nodes[node].gone && !is_needed_for_split(p->map, number, shard->replicas[i].id)))
            return shard->replicas[i].id;
    }
    return 0;
}

/* Returns a replica of the shard on a node that drains, 0 if there is none. A node in a state that
 * only a newer version knows keeps its replicas. */
static uint64_t on_draining_node(const struct tide__placement *p,
                                 const struct tide_cluster_shard *shard)
{
    for (uint32_t i = 0; i < shard->replica_count; i++) {
        uint32_t node = tide__placement_node_of(p->map, shard->replicas[i].id);

        if (node != UINT32_MAX && !p->nodes[node].gone &&
            (p->map->nodes[node].state == TIDE_NODE_DRAINING ||
             p->map->nodes[node].state == TIDE_NODE_DRAINED))
            return shard->replicas[i].id;
    }
    return 0;
}

/* Returns the replica that shares its zone with most others of the shard, 0 if none does. Of
 * several it is the one on the fullest node. */
static uint64_t in_shared_zone(const struct tide__placement *p,
                               const struct tide_cluster_shard *shard, uint32_t *mates)
{
    uint64_t replica = 0;
    uint32_t load = 0;

    *mates = 0;
    for (uint32_t i = 0; i < shard->replica_count; i++) {
        uint32_t node = tide__placement_node_of(p->map, shard->replicas[i].id);
        uint32_t count;

        if (node == UINT32_MAX)
            continue;
        count = tide__placement_replicas_in_zone(p, shard, node, shard->replicas[i].id);
        if (count > *mates || (count == *mates && count > 0 && p->nodes[node].load > load)) {
            *mates = count;
            replica = shard->replicas[i].id;
            load = p->nodes[node].load;
        }
    }
    return replica;
}

static void repair(struct tide__placement *p, uint32_t number)
{
    const struct tide_cluster_shard *shard = tide__placement_shard(p, number);
    uint64_t without = on_gone_node(p, number);
    uint32_t to;

    if (without == 0 && shard->replica_count >= tide__placement_wanted(p, number))
        return;
    to = choose_target(p, number, without, UINT32_MAX, TIDE__HEADROOM_MIN, true);
    if (to != UINT32_MAX)
        begin_move(p, number, without, to);
}

static void drain(struct tide__placement *p, uint32_t number)
{
    uint64_t without = on_draining_node(p, tide__placement_shard(p, number));
    uint32_t to;

    if (without == 0)
        return;
    to = choose_target(p, number, without, UINT32_MAX, TIDE__HEADROOM_MIN, false);
    if (to != UINT32_MAX)
        begin_move(p, number, without, to);
}

static void spread(struct tide__placement *p, uint32_t number)
{
    uint32_t mates, to;
    uint64_t without = in_shared_zone(p, tide__placement_shard(p, number), &mates);

    if (mates == 0)
        return;
    to = choose_target(p, number, without, mates - 1, TIDE__HEADROOM_TARGET, false);
    if (to != UINT32_MAX)
        begin_move(p, number, without, to);
}

enum tide_resource tide__placement_shortage(const struct tide__placement *p, uint32_t number)
{
    const struct tide_cluster_shard *shard = tide__placement_shard(p, number);
    enum tide_resource lacking = TIDE_RESOURCES;

    if (!may_repair(p, number) ||
        (on_gone_node(p, number) == 0 && on_draining_node(p, shard) == 0 &&
         shard->replica_count >= tide__placement_wanted(p, number)))
        return TIDE_RESOURCES;
    for (uint32_t n = 0; n < p->map->node_count; n++) {
        if (!p->nodes[n].usable || !p->nodes[n].alive ||
            tide_cluster_shard_replica_on(shard, p->map->nodes[n].id) != NULL)
            continue;
        if (tide__placement_fits(p, number, n, TIDE__HEADROOM_MIN))
            return TIDE_RESOURCES;
        lacking = tide__placement_has_room(p, number, n, TIDE_RESOURCE_DISK, TIDE__HEADROOM_MIN)
                      ? TIDE_RESOURCE_MEMORY
                      : TIDE_RESOURCE_DISK;
    }
    return lacking;
}

/* ---- Evenness ---- */

bool tide__placement_all_healthy(const struct tide__placement *p, uint32_t number, uint64_t without)
{
    const struct tide_cluster_shard *shard = tide__placement_shard(p, number);

    for (uint32_t i = 0; i < shard->replica_count; i++)
        if (shard->replicas[i].id != without &&
            !tide__placement_healthy(p, number, shard->replicas[i].id))
            return false;
    return true;
}

/* Returns whether a replica may move between two nodes although it could stay. */
static bool may_move(const struct tide__placement *p, uint32_t number, uint64_t replica,
                     uint32_t from, uint32_t to)
{
    const struct tide_cluster_shard *shard = &p->map->shards[number];

    return tide__placement_in_copyset(p, number, to) &&
           tide_cluster_shard_replica_on(shard, p->map->nodes[to].id) == NULL &&
           tide__placement_may_balance(p, number, from, to) &&
           tide__placement_replicas_in_zone(p, shard, to, replica) <=
               tide__placement_replicas_in_zone(p, shard, from, replica);
}

/* Moves a replica into the copyset of its shard, if the node that it leaves has at least gap_min
 * more replicas than the one that gets it. */
static void gather(struct tide__placement *p, uint32_t number, int64_t gap_min)
{
    const struct tide_cluster_shard *shard = &p->map->shards[number];
    uint64_t without = 0;
    uint32_t best = UINT32_MAX;

    for (uint32_t i = 0; i < shard->replica_count; i++) {
        const uint32_t from = tide__placement_node_of(p->map, shard->replicas[i].id);

        if (from == UINT32_MAX || !p->nodes[from].usable ||
            tide__placement_in_copyset(p, number, from))
            continue;
        for (uint32_t to = 0; to < p->map->node_count; to++) {
            const int64_t gap = (int64_t)p->nodes[from].load - p->nodes[to].load;

            if (gap < gap_min || !p->nodes[to].target ||
                p->nodes[to].joins >= p->options.node_moves_max ||
                !may_move(p, number, shard->replicas[i].id, from, to))
                continue;
            gap_min = gap + 1;
            without = shard->replicas[i].id;
            best = to;
        }
    }
    if (best != UINT32_MAX && tide__placement_is_idle(p, number) &&
        tide__placement_all_healthy(p, number, 0))
        begin_move(p, number, without, best);
}

/* Begins a move into a copyset that does not even the load. These can wait: they go one at a time,
 * and not during an upgrade, in which each restart waits until nothing moves. */
static void gather_slowly(struct tide__placement *p)
{
    /* Those that disturb the balance least go first. */
    static const int64_t gaps[] = {1, 0, INT64_MIN};

    if (p->map->format.level < tide_format_supported())
        return;
    for (uint32_t n = 0; n < p->map->node_count; n++)
        if (p->nodes[n].leaves > 0)
            return;
    for (size_t i = 0; i < sizeof(gaps) / sizeof(gaps[0]); i++)
        for (uint32_t s = 0; s < p->map->shard_count && p->moving == 0 && may_begin(p, s); s++)
            gather(p, s, gaps[i]);
}

/* Finds a shard to move from one node to the other. If from also has more leads, a shard that it
 * leads is preferred. Returns false if there is none. */
static bool balance_between(const struct tide__placement *p, uint32_t from, uint32_t to,
                            bool gentle, uint32_t *number, uint64_t *replica)
{
    const struct tide_cluster_map *map = p->map;
    bool led = p->nodes[from].leads > p->nodes[to].leads + 1;
    bool found = false;

    for (uint32_t s = 0; s < map->shard_count; s++) {
        const struct tide_cluster_shard *shard = &map->shards[s];
        const struct tide_cluster_replica *here =
            tide_cluster_shard_replica_on(shard, map->nodes[from].id);
        bool liked = (shard->preferred == map->nodes[from].id) == led;

        if (here == NULL || (found && !liked) || !may_move(p, s, here->id, from, to) ||
            (gentle && (!tide__placement_is_idle(p, s) || !tide__placement_all_healthy(p, s, 0))))
            continue;
        *number = s;
        *replica = here->id;
        found = true;
        if (liked)
            break;
    }
    return found;
}

bool tide__placement_find_balancing_move(const struct tide__placement *p, bool gentle,
                                         uint32_t *number, uint64_t *replica, uint32_t *to)
{
    uint32_t most = 0, least = UINT32_MAX;

    for (uint32_t n = 0; n < p->map->node_count; n++) {
        if (p->nodes[n].usable && p->nodes[n].load > most)
            most = p->nodes[n].load;
        if (p->nodes[n].target && p->nodes[n].load < least)
            least = p->nodes[n].load;
    }
    /* Begin with the widest gap. */
    for (uint32_t gap = most > least ? most - least : 0; gap >= 2; gap--) {
        for (uint32_t lo = 0; lo < p->map->node_count; lo++) {
            const struct tide__placement_node *low = &p->nodes[lo];

            if (!low->target || (gentle && low->joins >= p->options.node_moves_max))
                continue;
            for (uint32_t hi = 0; hi < p->map->node_count; hi++) {
                if (!p->nodes[hi].usable || p->nodes[hi].load != low->load + gap ||
                    p->map->nodes[hi].copyset != p->map->nodes[lo].copyset ||
                    !balance_between(p, hi, lo, gentle, number, replica))
                    continue;
                *to = lo;
                return true;
            }
        }
    }
    return false;
}

void tide__placement_moves(struct tide__placement *p)
{
    static void (*const reasons[])(struct tide__placement *, uint32_t) = {repair, drain, spread};
    uint32_t number, to;
    uint64_t replica;

    for (size_t i = 0; i < sizeof(reasons) / sizeof(reasons[0]); i++)
        /* Group 0 comes first, since everything else depends on it. */
        for (uint32_t s = p->map->shard_count + 1; s-- > 0;)
            if (may_begin(p, s) &&
                (reasons[i] == repair ? may_repair(p, s) : tide__placement_is_idle(p, s)))
                reasons[i](p, s);
    for (uint32_t n = 0; n < p->map->node_count && p->moving < p->options.moves_max; n++)
        if (tide__placement_find_shedding_move(p, n, &number, &replica, &to))
            begin_move(p, number, replica, to);
    if (p->options.defers_balancing)
        return;
    for (uint32_t s = 0; s < p->map->shard_count && p->moving < p->options.moves_max; s++)
        gather(p, s, 2);
    while (p->moving < p->options.moves_max &&
           tide__placement_find_balancing_move(p, true, &number, &replica, &to))
        begin_move(p, number, replica, to);
    gather_slowly(p);
}
