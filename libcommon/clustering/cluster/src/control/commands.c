/* Makes the next map from the current one and a request. Placement and the leaders of shards then
 * carry out what the map says. */
#include "control_private.h"

#include "tide/raft/node.h"

#include <stdio.h>

/* The bits of a map's version from this one on count the nodes that were decommissioned by force.
 * The lower bits are at least the term of the leader that made the map, in milliseconds since 1970.
 */
#define LOST_VERSIONS ((uint64_t)1 << 44)

static enum tide_err unknown_node(uint32_t node, struct tide_diag *diag)
{
    return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "there is no node %u", node);
}

static struct tide_cluster_node *node_in(struct tide_cluster_map *map, uint32_t id)
{
    return (struct tide_cluster_node *)(uintptr_t)tide_cluster_map_node(map, id);
}

static bool is_voter(const struct tide_cluster_replica *replica)
{
    return replica->state == TIDE_REPLICA_INITIAL || replica->state == TIDE_REPLICA_VOTER;
}

/* ---- Commands ---- */

static enum tide_err set_state(struct tide_cluster_map *map, uint32_t id, enum tide_node_state to,
                               bool *changed, struct tide_diag *diag)
{
    struct tide_cluster_node *node = node_in(map, id);

    if (node == NULL)
        return unknown_node(id, diag);
    if (node->state == TIDE_NODE_REMOVED)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "node %u is decommissioned", id);
    if (to == TIDE_NODE_DRAINING && node->state == TIDE_NODE_DRAINED)
        return TIDE_OK;
    *changed = node->state != to;
    node->state = to;
    return TIDE_OK;
}

static enum tide_err decommission(struct tide_cluster_map *map,
                                  const struct tide_cluster_command *command,
                                  tide__node_liveness_fn ask, void *context, bool *changed,
                                  struct tide_diag *diag)
{
    struct tide_cluster_node *node = node_in(map, command->node);

    if (node == NULL)
        return unknown_node(command->node, diag);
    if (node->state == TIDE_NODE_REMOVED)
        return TIDE_OK;
    if (node->state != TIDE_NODE_DRAINED) {
        if (!command->force)
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "node %u still has replicas, or blocks that other nodes need: "
                                 "drain it first, or decommission it with --force if it is lost",
                                 command->node);
        if (ask(context, command->node).alive)
            return tide_diag_err(diag, TIDE_ERR_INVALID, "node %u is alive: drain it first",
                                 command->node);
    }
    node->state = TIDE_NODE_REMOVED;
    *changed = true;
    return TIDE_OK;
}

static enum tide_err move(struct tide_cluster_map *map, const struct tide_cluster_command *command,
                          bool *changed, struct tide_diag *diag)
{
    const struct tide_cluster_node *to = tide_cluster_map_node(map, command->to_node);
    struct tide_cluster_shard *shard;
    struct tide_cluster_replica *from = NULL;

    if (command->shard >= map->shard_count)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "there is no shard %u", command->shard);
    if (tide_cluster_map_is_splitting(map, command->shard))
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "shard %u is being split", command->shard);
    if (to == NULL)
        return unknown_node(command->to_node, diag);
    shard = &map->shards[command->shard];
    for (uint32_t i = 0; i < shard->replica_count; i++)
        if (TIDE_RAFT_NODE_OF(shard->replicas[i].id) == command->node &&
            shard->replicas[i].state != TIDE_REPLICA_LEAVING)
            from = &shard->replicas[i];
    if (tide_cluster_shard_replica_on(shard, command->to_node) != NULL) {
        /* The same command came twice. */
        if (from == NULL || from->replaced)
            return TIDE_OK;
        return tide_diag_err(diag, TIDE_ERR_INVALID, "shard %u has a replica on node %u already",
                             command->shard, command->to_node);
    }
    if (from == NULL)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "shard %u has no replica on node %u",
                             command->shard, command->node);
    for (uint32_t i = 0; i < shard->replica_count; i++)
        if (!is_voter(&shard->replicas[i]) || shard->replicas[i].replaced)
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "another replica of shard %u is being moved", command->shard);
    if (to->state != TIDE_NODE_ACTIVE)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "node %u is not active", command->to_node);
    if (shard->replica_count == TIDE_CLUSTER_REPLICAS_MAX || map->next_replica == UINT32_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "shard %u has too many replicas",
                             command->shard);
    from->replaced = true;
    shard->replicas[shard->replica_count++] = (struct tide_cluster_replica){
        .id = TIDE_RAFT_REPLICA(command->to_node, map->next_replica++),
        .state = TIDE_REPLICA_JOINING};
    *changed = true;
    return TIDE_OK;
}

static enum tide_err lead(struct tide_cluster_map *map, const struct tide_cluster_command *command,
                          bool *changed, struct tide_diag *diag)
{
    const struct tide_cluster_node *node = tide_cluster_map_node(map, command->node);
    const struct tide_cluster_replica *replica;

    if (command->shard >= map->shard_count)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "there is no shard %u", command->shard);
    if (node == NULL)
        return unknown_node(command->node, diag);
    replica = tide_cluster_shard_replica_on(&map->shards[command->shard], command->node);
    if (replica == NULL || !is_voter(replica) || replica->replaced ||
        node->state != TIDE_NODE_ACTIVE)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "node %u has no replica of shard %u that could lead", command->node,
                             command->shard);
    *changed = map->shards[command->shard].preferred != command->node;
    map->shards[command->shard].preferred = command->node;
    return TIDE_OK;
}

static enum tide_err cancel_split(struct tide_cluster_map *map, uint32_t shard, bool *changed,
                                  struct tide_diag *diag)
{
    if (shard >= map->shard_count)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "there is no shard %u", shard);
    if (!tide_cluster_map_is_splitting(map, shard))
        return TIDE_OK; /* The same command may have come twice. */
    if (map->is_splitting)
        return tide_diag_err(
            diag, TIDE_ERR_INVALID,
            "the split of shard %u can no longer be canceled: the new shard may have taken writes",
            shard);
    map->planned_split = 0;
    *changed = true;
    return TIDE_OK;
}

/* Replaces all replicas of a shard that has lost its quorum by a new one on the command's node. */
static enum tide_err replace_replicas(struct tide_cluster_map *map,
                                      const struct tide_cluster_command *command,
                                      uint32_t attach_routing, bool *changed,
                                      struct tide_diag *diag)
{
    struct tide_cluster_shard *shard = &map->shards[command->shard];
    uint32_t voters = 0;

    if (shard->replica_count == 1 && TIDE_RAFT_NODE_OF(shard->replicas[0].id) == command->node)
        return TIDE_OK; /* The same command came twice. */
    for (uint32_t i = 0; i < shard->replica_count; i++) {
        const struct tide_cluster_node *node =
            node_in(map, TIDE_RAFT_NODE_OF(shard->replicas[i].id));

        voters += shard->replicas[i].state == TIDE_REPLICA_VOTER && node != NULL &&
                  node->state != TIDE_NODE_REMOVED;
    }
    if (2 * voters > shard->replica_count)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "shard %u has not lost its quorum",
                             command->shard);
    if (map->next_replica == UINT32_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the cluster has used all ids of replicas");
    *shard = (struct tide_cluster_shard){.copyset = shard->copyset,
                                         .replica_count = 1,
                                         .initial_count = 1,
                                         .split = shard->split,
                                         .attach_routing = attach_routing,
                                         .recovery_replica = map->next_replica,
                                         .unknown_fields = shard->unknown_fields};
    shard->initial[0] = TIDE_RAFT_REPLICA(command->node, map->next_replica++);
    shard->replicas[0] =
        (struct tide_cluster_replica){.id = shard->initial[0], .state = TIDE_REPLICA_INITIAL};
    *changed = true;
    return TIDE_OK;
}

static enum tide_err split_again(struct tide_cluster_map *map,
                                 const struct tide_cluster_command *command, bool *changed,
                                 struct tide_diag *diag)
{
    const struct tide_cluster_shard *parent;

    if (command->shard >= map->shard_count || command->shard < map->shard_count - map->split_count)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "no split has created shard %u",
                             command->shard);
    parent = &map->shards[map->shards[command->shard].split.parent];
    if (tide_cluster_shard_replica_on(parent, command->node) == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "node %u has no replica of the parent of shard %u", command->node,
                             command->shard);
    return replace_replicas(map, command, 0, changed, diag);
}

static enum tide_err recreate_shard(struct tide_cluster_map *map,
                                    const struct tide_cluster_command *command, bool *changed,
                                    struct tide_diag *diag)
{
    const struct tide_cluster_node *node = node_in(map, command->node);

    if (command->shard >= map->shard_count)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "there is no shard %u", command->shard);
    if (node == NULL || node->state == TIDE_NODE_REMOVED)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "there is no node %u", command->node);
    return replace_replicas(map, command, map->shard_count, changed, diag);
}

static enum tide_err note_recovery(struct tide_cluster_map *map, uint32_t shard, bool *changed,
                                   struct tide_diag *diag)
{
    if (shard >= map->shard_count)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "there is no shard %u", shard);
    *changed = map->shards[shard].recovery_replica != map->next_replica;
    map->shards[shard].recovery_replica = map->next_replica;
    return TIDE_OK;
}

/* Sets the store ID of the object store. The first one counts, and later ones change nothing. */
static enum tide_err store_id(struct tide_cluster_map *map,
                              const struct tide_cluster_command *command, bool *changed,
                              struct tide_diag *diag)
{
    if (command->store_id == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the identity of an object store must not be 0");
    if (map->store_id != 0)
        return TIDE_OK;
    map->store_id = command->store_id;
    *changed = true;
    return TIDE_OK;
}

enum tide_err tide__command_apply(const struct tide_cluster_map *map,
                                  const struct tide_cluster_command *command,
                                  tide__node_liveness_fn ask, void *context,
                                  struct tide_cluster_map **out, struct tide_diag *diag)
{
    struct tide_cluster_map *next;
    bool changed = false;
    enum tide_err err = tide_cluster_map_copy(map, &next);

    if (err != TIDE_OK)
        return err;
    switch (command->what) {
    case TIDE_CLUSTER_DRAIN:
        err = set_state(next, command->node, TIDE_NODE_DRAINING, &changed, diag);
        break;
    case TIDE_CLUSTER_ACTIVATE:
        err = set_state(next, command->node, TIDE_NODE_ACTIVE, &changed, diag);
        break;
    case TIDE_CLUSTER_DECOMMISSION:
        err = decommission(next, command, ask, context, &changed, diag);
        break;
    case TIDE_CLUSTER_MOVE:
        err = move(next, command, &changed, diag);
        break;
    case TIDE_CLUSTER_LEAD:
        err = lead(next, command, &changed, diag);
        break;
    case TIDE_CLUSTER_CANCEL_SPLIT:
        err = cancel_split(next, command->shard, &changed, diag);
        break;
    case TIDE_CLUSTER_SPLIT_AGAIN:
        err = split_again(next, command, &changed, diag);
        break;
    case TIDE_CLUSTER_RECREATE_SHARD:
        err = recreate_shard(next, command, &changed, diag);
        break;
    case TIDE_CLUSTER_NOTE_RECOVERY:
        err = note_recovery(next, command->shard, &changed, diag);
        break;
    case TIDE_CLUSTER_SET_STORE_ID:
        err = store_id(next, command, &changed, diag);
        break;
    default:
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "unknown command");
    }
    if (err == TIDE_OK && changed) {
        /* Lost nodes may be alive after all, and may have changed the map on their own. If they
         * come back, this map must win. */
        next->version +=
            command->what == TIDE_CLUSTER_DECOMMISSION && command->force ? LOST_VERSIONS : 1;
        *out = next;
        return TIDE_OK;
    }
    tide_cluster_map_free(next);
    if (err == TIDE_OK)
        *out = NULL;
    return err;
}

uint64_t tide__map_sequence(uint64_t version)
{
    return version % LOST_VERSIONS;
}

enum tide_err tide__map_renew(const struct tide_cluster_map *map, uint64_t term,
                              struct tide_cluster_map **out)
{
    const uint64_t version = map->version / LOST_VERSIONS * LOST_VERSIONS + term;
    enum tide_err err;

    *out = NULL;
    if (map->version >= version || term >= LOST_VERSIONS)
        return TIDE_OK;
    err = tide_cluster_map_copy(map, out);
    if (err == TIDE_OK)
        (*out)->version = version;
    return err;
}

/* ---- Joins ---- */

/* Checks whether another node has the address of the one that joins. A dead one is replaced if that
 * is allowed. */
static enum tide_err address_taken(struct tide_cluster_map *map, const Cluster__JoinRequest *join,
                                   uint32_t self, bool dead_is_replaced, tide__node_liveness_fn ask,
                                   void *context, struct tide_diag *diag)
{
    for (uint32_t i = 0; i < map->node_count; i++) {
        struct tide_cluster_node *node = &map->nodes[i];
        struct tide__node_liveness known;

        if (node->id == self || node->state == TIDE_NODE_REMOVED ||
            strcmp(node->address, join->address) != 0)
            continue;
        known = ask(context, node->id);
        if (known.alive || self != 0 || !dead_is_replaced)
            return tide_diag_err(diag, known.alive ? TIDE_ERR_BUSY : TIDE_ERR_INVALID,
                                 "node %u has the address %s: decommission it with --force if it "
                                 "has lost its data directory",
                                 node->id, join->address);
        if (!known.dead)
            return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                                 "node %u has the address %s and may come back: decommission it "
                                 "with --force if it has lost its data directory",
                                 node->id, join->address);
        node->state = TIDE_NODE_REMOVED;
    }
    return TIDE_OK;
}

/* Makes room for one more node by dropping the oldest decommissioned one. Its id stays refused,
 * since it is below next_node and not in the map. Returns false if there is no room. */
static bool make_room(struct tide_cluster_map *map)
{
    for (uint32_t i = 0; i < map->node_count && map->node_count >= TIDE_CLUSTER_NODES_MAX; i++) {
        const uint32_t id = map->nodes[i].id;
        bool used = map->nodes[i].state != TIDE_NODE_REMOVED ||
                    tide_cluster_shard_replica_on(&map->control, id) != NULL;

        for (uint32_t s = 0; s < map->shard_count && !used; s++)
            used = tide_cluster_shard_replica_on(&map->shards[s], id) != NULL ||
                   map->shards[s].preferred == id;
        if (used)
            continue;
        map->node_count--;
        memmove(&map->nodes[i], &map->nodes[i + 1], (map->node_count - i) * sizeof(map->nodes[0]));
        break;
    }
    return map->node_count < TIDE_CLUSTER_NODES_MAX && map->next_node < UINT32_MAX;
}

static bool node_update(struct tide_cluster_node *node, const Cluster__JoinRequest *join)
{
    if (strcmp(node->address, join->address) == 0 && strcmp(node->zone, join->zone) == 0 &&
        node->level == join->level)
        return false;
    snprintf(node->address, sizeof(node->address), "%s", join->address);
    snprintf(node->zone, sizeof(node->zone), "%s", join->zone);
    node->level = join->level;
    return true;
}

/* Updates a node that has an id already, or that has not received the response to its first
 * request.
 */
static enum tide_err rejoin(struct tide_cluster_map *map, struct tide_cluster_node *node,
                            const Cluster__JoinRequest *join, tide__node_liveness_fn ask,
                            void *context, bool *changed, struct tide_diag *diag)
{
    enum tide_err err;

    if (node->state == TIDE_NODE_REMOVED)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "node %u is decommissioned", node->id);
    if (node->token != join->token)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the token is not that of node %u", node->id);
    err = address_taken(map, join, node->id, false, ask, context, diag);
    if (err == TIDE_OK)
        *changed = node_update(node, join);
    return err;
}

static enum tide_err join_new_node(struct tide_cluster_map *map, const Cluster__JoinRequest *join,
                                   bool dead_is_replaced, tide__node_liveness_fn ask, void *context,
                                   struct tide_diag *diag)
{
    struct tide_cluster_node *node;
    enum tide_err err = address_taken(map, join, 0, dead_is_replaced, ask, context, diag);

    if (err != TIDE_OK)
        return err;
    if (!make_room(map))
        return tide_diag_err(diag, TIDE_ERR_LIMIT, "a cluster has at most %d nodes",
                             TIDE_CLUSTER_NODES_MAX);
    node = &map->nodes[map->node_count++];
    memset(node, 0, sizeof(*node));
    node->id = map->next_node++;
    node->token = join->token;
    (void)node_update(node, join);
    return TIDE_OK;
}

enum tide_err tide__join_apply(const struct tide_cluster_map *map, const Cluster__JoinRequest *join,
                               bool dead_is_replaced, tide__node_liveness_fn ask, void *context,
                               uint32_t *node, struct tide_cluster_map **out,
                               struct tide_diag *diag)
{
    struct tide_cluster_map *next;
    struct tide_cluster_node *found = NULL;
    bool changed = false;
    enum tide_err err;

    if (join->node != 0 &&
        memcmp(join->cluster_id.data, map->cluster_id, sizeof(map->cluster_id)) != 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "node %u belongs to another cluster",
                             join->node);
    if (join->level < map->format.level)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the cluster uses format level %u, but this node supports only up to "
                             "%u: start Tidemark %s or a later one",
                             map->format.level, join->level, map->format_program);
    err = tide__cluster_map_copy_room(map, 1, 0, &next);
    if (err != TIDE_OK)
        return err;
    for (uint32_t i = 0; i < next->node_count; i++)
        if (join->node != 0 ? next->nodes[i].id == join->node
                            : join->token != 0 && next->nodes[i].token == join->token)
            found = &next->nodes[i];
    if (found != NULL) {
        err = rejoin(next, found, join, ask, context, &changed, diag);
        *node = found->id;
    } else if (join->node != 0) {
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "node %u is decommissioned", join->node);
    } else if (join->token == 0) {
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "a new node needs a token");
    } else {
        err = join_new_node(next, join, dead_is_replaced, ask, context, diag);
        *node = next->next_node - 1;
        changed = true;
    }
    if (err == TIDE_OK && changed) {
        next->version++;
        *out = next;
        return TIDE_OK;
    }
    tide_cluster_map_free(next);
    if (err == TIDE_OK)
        *out = NULL;
    return err;
}
