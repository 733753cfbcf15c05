/* How a replica moves from one node to another:
 *
 *   1. The new replica is JOINING, and the old one is marked as replaced.
 *   2. When the leader of the shard reports that the new one votes, the new one becomes VOTER and
 *      the old one LEAVING.
 *   3. When a leader that knows this map reports that the old one is no member any more, it is
 *      dropped.
 *
 * Each step is one change of the map. Any leader of group 0 can take it, since the map has all that
 * is needed. */
#include "tide/cluster/placement.h"

#include "map_private.h"
#include "placement_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/raft/node.h"

/* ---- Finding things ---- */

uint32_t tide__placement_index(const struct tide_cluster_map *map, uint32_t node)
{
    const struct tide_cluster_node *found = tide_cluster_map_node(map, node);

    return found == NULL ? UINT32_MAX : (uint32_t)(found - map->nodes);
}

uint32_t tide__placement_node_of(const struct tide_cluster_map *map, uint64_t replica)
{
    return tide__placement_index(map, TIDE_RAFT_NODE_OF(replica));
}

const Cluster__Member *tide__placement_member(const Cluster__ShardReport *leader, uint64_t replica)
{
    for (size_t i = 0; i < leader->n_members; i++)
        if (leader->members[i]->replica == replica)
            return leader->members[i];
    return NULL;
}

bool tide__placement_healthy(const struct tide__placement *p, uint32_t shard, uint64_t replica)
{
    const Cluster__ShardReport *leader = p->leaders[shard].report;
    const Cluster__Member *member;
    uint32_t node = tide__placement_node_of(p->map, replica);

    if (leader == NULL || node == UINT32_MAX || !p->nodes[node].alive)
        return false;
    if (leader->replica == replica)
        return true;
    member = tide__placement_member(leader, replica);
    return member != NULL && member->voter && member->recent;
}

struct tide_cluster_shard *tide__placement_shard(const struct tide__placement *p, uint32_t shard)
{
    return shard == p->map->shard_count ? &p->map->control : &p->map->shards[shard];
}

uint32_t tide__placement_wanted(const struct tide__placement *p, uint32_t shard)
{
    uint32_t usable = 0, staying;

    if (shard < p->map->shard_count)
        return p->map->replication;
    for (uint32_t i = 0; i < p->map->node_count; i++)
        usable += p->nodes[i].usable;
    if (usable >= TIDE__CONTROL_LARGE_NODES)
        return TIDE__CONTROL_REPLICAS_LARGE;
    /* Group 0 must not hold up a drain. But while shards keep their replicas on draining nodes, it
     * must survive as many failures as they do. */
    staying = tide__cluster_map_staying_count(p->map);
    return (uint32_t)tide_min_u64(TIDE__CONTROL_REPLICAS,
                                  tide_max_u64(staying, p->map->replication));
}

uint32_t tide__placement_replicas_in_zone(const struct tide__placement *p,
                                          const struct tide_cluster_shard *shard, uint32_t node,
                                          uint64_t without)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < shard->replica_count; i++) {
        const struct tide_cluster_replica *replica = &shard->replicas[i];
        uint32_t other = tide__placement_node_of(p->map, replica->id);

        if (replica->id == without || replica->state == TIDE_REPLICA_LEAVING || replica->replaced ||
            other == UINT32_MAX)
            continue;
        count += p->nodes[other].zone == p->nodes[node].zone;
    }
    return count;
}

void tide__placement_count(struct tide__placement *p)
{
    for (uint32_t i = 0; i < p->map->node_count; i++) {
        struct tide__placement_node *node = &p->nodes[i];

        node->load = node->joins = node->leads = node->leaves = 0;
        for (int r = 0; r < TIDE_RESOURCES; r++)
            node->usage[r].staying = node->usage[r].leaving = 0;
    }
    p->moving = 0;
    for (uint32_t s = 0; s <= p->map->shard_count; s++) {
        const struct tide_cluster_shard *shard = tide__placement_shard(p, s);
        uint32_t leader = tide__placement_index(p->map, shard->preferred);
        uint32_t joining = UINT32_MAX;

        for (uint32_t i = 0; i < shard->replica_count; i++) {
            const struct tide_cluster_replica *replica = &shard->replicas[i];
            uint32_t node = tide__placement_node_of(p->map, replica->id);
            const bool leaves = replica->state == TIDE_REPLICA_LEAVING || replica->replaced;

            if (node == UINT32_MAX)
                continue;
            p->nodes[node].leaves += leaves;
            for (int r = 0; r < TIDE_RESOURCES; r++) {
                struct tide__placement_usage *usage = &p->nodes[node].usage[r];

                *(leaves ? &usage->leaving : &usage->staying) += p->sizes[s][r];
            }
            if (replica->state == TIDE_REPLICA_LEAVING)
                continue;
            if (replica->state == TIDE_REPLICA_JOINING) {
                joining = node;
                p->nodes[node].joins++;
            }
            if (!replica->replaced && s < p->map->shard_count)
                p->nodes[node].load++;
        }
        if (joining != UINT32_MAX && s < p->map->shard_count)
            p->moving++;
        if (leader != UINT32_MAX)
            p->nodes[leader].leads++;
    }
}

/* ---- What the reports say has happened ---- */

static void drop_replica(struct tide__placement *p, struct tide_cluster_shard *shard, uint32_t i)
{
    shard->replica_count--;
    memmove(&shard->replicas[i], &shard->replicas[i + 1],
            (shard->replica_count - i) * sizeof(shard->replicas[0]));
    memset(&shard->replicas[shard->replica_count], 0, sizeof(shard->replicas[0]));
    p->changed = true;
}

static void set_leaving(struct tide__placement *p, struct tide_cluster_replica *replica)
{
    replica->state = TIDE_REPLICA_LEAVING;
    replica->replaced = false;
    p->changed = true;
}

/* Returns whether a recovery has taken the vote from a replica on a removed node. The map has it as
 * a voter until it is replaced, but no majority of the group includes it. */
static bool was_lost(const struct tide__placement *p, uint32_t number, uint64_t replica)
{
    const Cluster__ShardReport *leader = p->leaders[number].report;
    const uint32_t node = tide__placement_node_of(p->map, replica);
    const Cluster__Member *member;

    if (leader == NULL || node == UINT32_MAX || p->map->nodes[node].state != TIDE_NODE_REMOVED)
        return false;
    member = tide__placement_member(leader, replica);
    return member != NULL && !member->voter;
}

/* Returns whether the shard can do without the replica: a majority of the voters that stay is
 * healthy, as its leader reports. Without such a report no replica leaves. */
static bool may_leave(const struct tide__placement *p, uint32_t number, uint64_t replica)
{
    const struct tide_cluster_shard *shard = tide__placement_shard(p, number);
    uint32_t voters = 0, healthy = 0;

    for (uint32_t i = 0; i < shard->replica_count; i++) {
        if (shard->replicas[i].state == TIDE_REPLICA_LEAVING)
            return false; /* One at a time. */
        if (shard->replicas[i].id == replica || !tide__placement_is_voter(&shard->replicas[i]) ||
            was_lost(p, number, shard->replicas[i].id))
            continue;
        voters++;
        healthy += tide__placement_healthy(p, number, shard->replicas[i].id);
    }
    return voters > 0 && healthy >= voters / 2 + 1;
}

/* Returns the index of the voter that the shard needs least, UINT32_MAX if it has no voter. */
static uint32_t least_needed(const struct tide__placement *p, uint32_t number)
{
    const struct tide_cluster_shard *shard = tide__placement_shard(p, number);
    uint64_t best_rank = 0;
    uint32_t best = UINT32_MAX;

    for (uint32_t i = 0; i < shard->replica_count; i++) {
        const struct tide_cluster_replica *replica = &shard->replicas[i];
        uint32_t node = tide__placement_node_of(p->map, replica->id);
        uint64_t rank;

        if (!tide__placement_is_voter(replica) || node == UINT32_MAX)
            continue;
        rank = (uint64_t)p->nodes[node].gone << 60 |
               (uint64_t)(p->map->nodes[node].state != TIDE_NODE_ACTIVE) << 59 |
               (uint64_t)!tide__placement_healthy(p, number, replica->id) << 58 |
               (uint64_t)tide__placement_replicas_in_zone(p, shard, node, replica->id) << 40 |
               (uint64_t)(tide__placement_overload(p, node) != TIDE_RESOURCES) << 39 |
               (uint64_t)!tide__placement_in_copyset(p, number, node) << 38 |
               (uint64_t)p->nodes[node].load << 1 | 1;
        /* Rather not the leader, which would first have to transfer leadership. */
        if (p->leaders[number].report == NULL || p->leaders[number].report->replica != replica->id)
            rank |= 1u << 30;
        if (rank > best_rank) {
            best_rank = rank;
            best = i;
        }
    }
    return best;
}

static void joining_progress(struct tide__placement *p, uint32_t number)
{
    struct tide_cluster_shard *shard = tide__placement_shard(p, number);
    const Cluster__ShardReport *leader = p->leaders[number].report;

    for (uint32_t i = 0; i < shard->replica_count; i++) {
        struct tide_cluster_replica *replica = &shard->replicas[i];
        uint32_t node = tide__placement_node_of(p->map, replica->id);
        const Cluster__Member *member =
            leader == NULL ? NULL : tide__placement_member(leader, replica->id);

        if (replica->state != TIDE_REPLICA_JOINING)
            continue;
        if (member != NULL && member->voter && leader->settled) {
            replica->state = TIDE_REPLICA_VOTER;
            p->changed = true;
        } else if (node == UINT32_MAX || !p->nodes[node].usable || p->nodes[node].full) {
            /* The move is given up. A later one chooses another node. */
            set_leaving(p, replica);
            for (uint32_t j = 0; j < shard->replica_count; j++)
                shard->replicas[j].replaced = false;
        }
    }
}

/* Ends the moves of the survivors of a recovery. A leader removes no voter while it has fewer than
 * the map, and no repair begins while a replica is leaving, so each would wait for the other. */
static void keep_survivors(struct tide__placement *p, uint32_t number)
{
    struct tide_cluster_shard *shard = tide__placement_shard(p, number);
    bool has_lost_voter = false;

    for (uint32_t i = 0; i < shard->replica_count; i++)
        has_lost_voter = has_lost_voter || (tide__placement_is_voter(&shard->replicas[i]) &&
                                            was_lost(p, number, shard->replicas[i].id));
    for (uint32_t i = 0; has_lost_voter && i < shard->replica_count; i++) {
        struct tide_cluster_replica *replica = &shard->replicas[i];

        if ((replica->state != TIDE_REPLICA_LEAVING && !replica->replaced) ||
            !tide__placement_healthy(p, number, replica->id))
            continue;
        replica->state = TIDE_REPLICA_VOTER;
        replica->replaced = false;
        p->changed = true;
    }
}

/* Drops replicas that have left. This runs before others become LEAVING, since a leader must first
 * have seen a map in which a replica is LEAVING. */
static void left_progress(struct tide__placement *p, uint32_t number)
{
    struct tide_cluster_shard *shard = tide__placement_shard(p, number);
    const struct tide__placement_leader *leader = &p->leaders[number];

    for (uint32_t i = 0; i < shard->replica_count;) {
        /* A leader with an older map might still add it as a member. */
        if (shard->replicas[i].state == TIDE_REPLICA_LEAVING && leader->report != NULL &&
            leader->report->settled && leader->map_version >= p->map->version &&
            tide__placement_member(leader->report, shard->replicas[i].id) == NULL)
            drop_replica(p, shard, i);
        else
            i++;
    }
}

static void leaving_progress(struct tide__placement *p, uint32_t number)
{
    struct tide_cluster_shard *shard = tide__placement_shard(p, number);
    uint32_t voters = 0, replaced = UINT32_MAX;
    bool moving = false;

    for (uint32_t i = 0; i < shard->replica_count; i++) {
        moving = moving || !tide__placement_is_voter(&shard->replicas[i]);
        voters += tide__placement_is_voter(&shard->replicas[i]);
        if (shard->replicas[i].replaced)
            replaced = i;
    }
    if (moving)
        return;
    if (replaced == UINT32_MAX && voters > tide__placement_wanted(p, number) &&
        !tide_cluster_map_is_splitting(p->map, number))
        replaced = least_needed(p, number);
    if (replaced != UINT32_MAX && may_leave(p, number, shard->replicas[replaced].id))
        set_leaving(p, &shard->replicas[replaced]);
}

/* Makes first voters that have begun ordinary voters. If one of them came back without its log, it
 * must not begin again as if it had never voted or acknowledged anything. */
static void begun_progress(struct tide__placement *p, const Cluster__Report *report)
{
    for (size_t i = 0; i < report->n_shards; i++) {
        const Cluster__ShardReport *reported = report->shards[i];
        const uint32_t number =
            reported->shard == TIDE_CLUSTER_CONTROL ? p->map->shard_count : reported->shard;
        const bool is_split_off =
            number < p->map->shard_count && number >= p->map->shard_count - p->map->split_count;
        struct tide_cluster_shard *shard;

        /* The first checkpoint counts as applied before it is durable. */
        if (number > p->map->shard_count ||
            reported->applied_index <= (is_split_off ? TIDE_RAFT_FIRST_CHECKPOINT : 0))
            continue;
        shard = tide__placement_shard(p, number);
        for (uint32_t j = 0; j < shard->replica_count; j++) {
            if (shard->replicas[j].id != reported->replica ||
                shard->replicas[j].state != TIDE_REPLICA_INITIAL)
                continue;
            shard->replicas[j].state = TIDE_REPLICA_VOTER;
            p->changed = true;
        }
    }
}

/* Lets replicas leave that have lost their log. A replica that has forgotten what it acknowledged
 * must not vote: its successor, perhaps on the same node, begins as a learner. */
static void lost_progress(struct tide__placement *p, const Cluster__Report *report)
{
    for (size_t i = 0; i < report->n_shards; i++) {
        const Cluster__ShardReport *reported = report->shards[i];
        const uint32_t number =
            reported->shard == TIDE_CLUSTER_CONTROL ? p->map->shard_count : reported->shard;
        struct tide_cluster_shard *shard;

        if (number > p->map->shard_count || !reported->lost)
            continue;
        shard = tide__placement_shard(p, number);
        for (uint32_t j = 0; j < shard->replica_count; j++)
            if (shard->replicas[j].id == reported->replica &&
                may_leave(p, number, reported->replica))
                set_leaving(p, &shard->replicas[j]);
    }
}

/* Drops the list of first voters once all have begun. Until then a replica that begins needs the
 * whole list. */
static void forget_initial(struct tide_cluster_shard *shard)
{
    for (uint32_t i = 0; i < shard->replica_count; i++)
        if (shard->replicas[i].state == TIDE_REPLICA_INITIAL)
            return;
    shard->initial_count = 0;
    memset(shard->initial, 0, sizeof(shard->initial));
}

/* Notes which nodes have been drained: they have no replicas, and no blocks that others need. */
static void drained_progress(struct tide__placement *p)
{
    for (uint32_t n = 0; n < p->map->node_count; n++) {
        struct tide_cluster_node *node = &p->map->nodes[n];
        bool empty = !p->nodes[n].needed;

        if (node->state != TIDE_NODE_DRAINING)
            continue;
        for (uint32_t s = 0; s <= p->map->shard_count && empty; s++)
            empty = tide_cluster_shard_replica_on(tide__placement_shard(p, s), node->id) == NULL;
        if (empty) {
            node->state = TIDE_NODE_DRAINED;
            p->changed = true;
        }
    }
}

/* ---- One step ---- */

static void nodes_init(struct tide__placement *p, const struct tide_placement_node *known,
                       uint32_t known_count)
{
    for (uint32_t i = 0; i < p->map->node_count; i++) {
        const struct tide_cluster_node *node = &p->map->nodes[i];
        struct tide__placement_node *out = &p->nodes[i];

        out->zone = i;
        for (uint32_t j = 0; j < i; j++)
            if (strcmp(p->map->nodes[j].zone, node->zone) == 0) {
                out->zone = p->nodes[j].zone;
                break;
            }
        out->gone = node->state == TIDE_NODE_REMOVED;
        out->needed = true;
        for (uint32_t j = 0; j < known_count; j++) {
            if (known[j].id != node->id || node->state == TIDE_NODE_REMOVED)
                continue;
            out->gone = known[j].dead || known[j].failed;
            out->memory_pressure = known[j].memory_pressure;
            out->needed = known[j].report == NULL || known[j].report->blocks_needed;
            out->alive = known[j].alive && !known[j].dead;
            out->full =
                out->alive && known[j].report != NULL && known[j].report->write_failure[0] != 0;
            out->target = out->alive && node->state == TIDE_NODE_ACTIVE && !out->full &&
                          (known[j].report == NULL || known[j].report->fault[0] == 0);
        }
        out->usable = !out->gone && node->state == TIDE_NODE_ACTIVE;
    }
}

static void leaders_init(struct tide__placement *p, const struct tide_placement_node *known,
                         uint32_t known_count)
{
    for (uint32_t i = 0; i < known_count; i++) {
        const Cluster__Report *report = known[i].report;
        uint32_t node = tide__placement_index(p->map, known[i].id);

        if (report == NULL || node == UINT32_MAX || !p->nodes[node].alive)
            continue;
        for (size_t j = 0; j < report->n_shards; j++) {
            const Cluster__ShardReport *shard = report->shards[j];
            struct tide__placement_leader *leader;

            if (!shard->leads ||
                (shard->shard >= p->map->shard_count && shard->shard != TIDE_CLUSTER_CONTROL))
                continue;
            leader = &p->leaders[shard->shard == TIDE_CLUSTER_CONTROL ? p->map->shard_count
                                                                      : shard->shard];
            if (leader->report == NULL || leader->report->term < shard->term)
                *leader = (struct tide__placement_leader){shard, report->map_version};
        }
    }
}

static void placement_free(struct tide__placement *p)
{
    tide_cluster_map_free(p->map);
    tide_mem_free(p->leaders);
    tide_mem_free(p);
}

/* Returns the state before a step, with a copy of the map, or NULL if there is no memory. */
static struct tide__placement *placement_new(const struct tide_cluster_map *map,
                                             const struct tide_placement_node *nodes,
                                             uint32_t node_count)
{
    struct tide__placement *p = tide_mem_new(sizeof(*p));

    if (p == NULL)
        return NULL;
    p->leaders = tide_mem_array(map->shard_count + 1u, sizeof(*p->leaders));
    if (p->leaders == NULL || tide_cluster_map_copy(map, &p->map) != TIDE_OK) {
        placement_free(p);
        return NULL;
    }
    nodes_init(p, nodes, node_count);
    leaders_init(p, nodes, node_count);
    tide__placement_resources(p, nodes, node_count);
    tide__placement_count(p);
    return p;
}

enum tide_err tide_placement_unplaced(const struct tide_cluster_map *map,
                                      const struct tide_placement_node *nodes, uint32_t node_count,
                                      uint32_t counts[TIDE_RESOURCES])
{
    struct tide__placement *p = placement_new(map, nodes, node_count);

    if (p == NULL)
        return TIDE_ERR_NO_MEMORY;
    memset(counts, 0, TIDE_RESOURCES * sizeof(counts[0]));
    for (uint32_t s = 0; s < map->shard_count; s++) {
        const enum tide_resource lacking = tide__placement_shortage(p, s);

        if (lacking != TIDE_RESOURCES)
            counts[lacking]++;
    }
    placement_free(p);
    return TIDE_OK;
}

enum tide_err tide_placement_step(const struct tide_cluster_map *map,
                                  const struct tide_placement_node *nodes, uint32_t node_count,
                                  const struct tide_placement_options *options,
                                  struct tide_cluster_map **out)
{
    struct tide__placement *p = placement_new(map, nodes, node_count);

    if (p == NULL)
        return TIDE_ERR_NO_MEMORY;
    p->options = *options;
    for (uint32_t i = 0; i < node_count; i++)
        if (nodes[i].report != NULL)
            begun_progress(p, nodes[i].report);
    for (uint32_t s = 0; s <= map->shard_count; s++) {
        keep_survivors(p, s);
        left_progress(p, s);
        joining_progress(p, s);
        leaving_progress(p, s);
    }
    for (uint32_t i = 0; i < node_count; i++)
        if (nodes[i].report != NULL)
            lost_progress(p, nodes[i].report);
    tide__placement_count(p);
    tide__placement_copysets(p);
    tide__placement_moves(p);
    tide__placement_count(p);
    tide__placement_leads(p, options->moves_max > 0 ? options->moves_max : 1);
    drained_progress(p);
    for (uint32_t s = 0; s <= map->shard_count; s++)
        forget_initial(tide__placement_shard(p, s));
    *out = NULL;
    if (p->changed) {
        p->map->version++;
        *out = p->map;
        p->map = NULL;
    }
    placement_free(p);
    return TIDE_OK;
}

/* ---- A new cluster ---- */

static void initial_shard(struct tide__placement *p, uint32_t number, uint32_t replicas)
{
    struct tide_cluster_shard *shard = tide__placement_shard(p, number);

    while (shard->replica_count < replicas) {
        uint64_t best_rank = UINT64_MAX;
        uint32_t best = 0;

        for (uint32_t n = 0; n < p->map->node_count; n++) {
            /* In a copyset with spare nodes, shards should have different sets of them. */
            uint32_t spread = ((number + 1) * 2654435761u) ^ ((n + 1) * 2246822519u);
            uint64_t rank = (uint64_t)tide__placement_replicas_in_zone(p, shard, n, 0) << 48 |
                            (uint64_t)p->nodes[n].load << 32 | (spread * 3266489917u) >> 8;

            if (!tide__placement_in_copyset(p, number, n) ||
                tide_cluster_shard_replica_on(shard, p->map->nodes[n].id) != NULL ||
                rank >= best_rank)
                continue;
            best_rank = rank;
            best = n;
        }
        p->nodes[best].load += number < p->map->shard_count;
        shard->replicas[shard->replica_count++] = (struct tide_cluster_replica){
            .id = TIDE_RAFT_REPLICA(p->map->nodes[best].id, p->map->next_replica++),
            .state = TIDE_REPLICA_INITIAL};
    }
}

static void initial_all(struct tide__placement *p)
{
    struct tide_cluster_map *map = p->map;
    uint32_t number, to;
    uint64_t replica;

    tide__placement_copysets(p);
    for (uint32_t s = 0; s <= map->shard_count; s++) {
        uint32_t wanted = tide__placement_wanted(p, s);

        initial_shard(p, s, wanted < map->node_count ? wanted : map->node_count);
    }
    /* Spreading over zones can make the loads uneven. Moving some replicas often mends that. */
    while (tide__placement_find_balancing_move(p, false, &number, &replica, &to)) {
        struct tide_cluster_shard *shard = &map->shards[number];

        for (uint32_t i = 0; i < shard->replica_count; i++)
            if (shard->replicas[i].id == replica)
                shard->replicas[i].id = TIDE_RAFT_REPLICA(map->nodes[to].id, (uint32_t)replica);
        tide__placement_count(p);
    }
    for (uint32_t s = 0; s <= map->shard_count; s++) {
        struct tide_cluster_shard *shard = tide__placement_shard(p, s);

        shard->initial_count = shard->replica_count;
        for (uint32_t i = 0; i < shard->replica_count; i++)
            shard->initial[i] = shard->replicas[i].id;
    }
    tide__placement_leads(p, UINT32_MAX);
}

enum tide_err tide_placement_initial(const struct tide_cluster_node *nodes, uint32_t node_count,
                                     uint32_t shard_count, uint32_t replication,
                                     const uint8_t cluster_id[16], uint64_t identity_seed,
                                     struct tide_cluster_map **out)
{
    struct tide__placement *p;
    struct tide_cluster_map *map;
    enum tide_err err;

    TIDE_ASSERT(node_count > 0);
    TIDE_ASSERT(node_count <= TIDE_CLUSTER_NODES_MAX);
    TIDE_ASSERT(shard_count <= TIDE_SHARDS_MAX);
    TIDE_ASSERT(replication > 0 && replication < TIDE_CLUSTER_REPLICAS_MAX);
    err = tide__cluster_map_new(node_count, shard_count, &map);
    if (err != TIDE_OK)
        return err;
    p = tide_mem_new(sizeof(*p));
    if (p != NULL)
        p->leaders = tide_mem_array(shard_count + 1u, sizeof(*p->leaders));
    if (p == NULL || p->leaders == NULL) {
        tide_mem_free(p);
        tide_cluster_map_free(map);
        return TIDE_ERR_NO_MEMORY;
    }
    map->version = 1;
    memcpy(map->cluster_id, cluster_id, sizeof(map->cluster_id));
    map->identity_seed = identity_seed;
    map->replication = replication;
    memcpy(map->nodes, nodes, node_count * sizeof(*nodes));
    map->next_node = nodes[node_count - 1].id + 1;
    map->next_replica = 1;
    p->map = map;
    nodes_init(p, NULL, 0);
    for (uint32_t i = 0; i < node_count; i++)
        p->nodes[i].alive = p->nodes[i].usable = p->nodes[i].target = true;
    initial_all(p);
    tide_mem_free(p->leaders);
    tide_mem_free(p);
    *out = map;
    return TIDE_OK;
}
