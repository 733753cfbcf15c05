/* Recovers shards that have lost most of their replicas permanently. This file has both sides: the
 * ingester that handles a RecoverRequest, and the command that finds the best replica of each
 * shard.
 *
 * Of the replicas that are left, the one with the most advanced log is chosen (tide/raft/node.h).
 * It goes on as the only member of its group, and the cluster map brings it new ones. If it has
 * missed a split, it repeats that, and so also recovers a new shard of which nothing is left. Any
 * other shard without a replica is created again from its manifests.
 *
 * The plan follows the newest map that the command finds. A survivor that was down has an older
 * one, also in its log of group 0, and may know no node that is left. So all survivors get that map
 * first, and the recovered group 0 goes on from it (reconcile.c). */
#include "control_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/proto/proto.h"

/* Time limit for a response. Nodes that are alive respond much sooner. */
#define REQUEST_TIMEOUT_MS 3000
#define POLL_MS 50
/* A view publishes a map within a second. */
#define FOLLOW_MS 2000
/* How long all nodes together may take to open their replicas. */
#define OPEN_MS 10000
/* An ingester gives no status until it has missed the control leader for some seconds. */
#define STATUS_MS 10000
/* A plan is made again if a newer map has arrived meanwhile. Only a control leader could go on
 * making new ones for ever. */
#define PLANS_MAX 3

/* ---- Handling requests ---- */

/* Returns whether this node has given up opening its replica of a shard. */
static bool reports_lost(const struct tide_control *control, uint32_t shard)
{
    struct tide_arena *arena = tide_arena_new(0);
    const Cluster__ShardReport *own = NULL;
    Cluster__Report report;
    bool is_lost;

    cluster__report__init(&report);
    if (arena != NULL && control->report(control->context, arena, &report) == TIDE_OK)
        own = tide_report_find_shard(&report, shard);
    is_lost = own != NULL && own->lost;
    tide_arena_free(arena);
    return is_lost;
}

/* Gets the end of a log. Errors: TIDE_ERR_BUSY, the replica is not open yet; TIDE_ERR_NOT_FOUND and
 * TIDE_ERR_CORRUPT, there is none, or none that can be used. */
static enum tide_err find_end(const struct tide_control *control, uint32_t group,
                              struct tide_raft_log_end *end, struct tide_diag *diag)
{
    enum tide_err err = tide_raft_log_end(control->node, group, end);
    uint64_t replica;

    if (err == TIDE_ERR_NOT_FOUND)
        err = tide_raft_node_group(control->node, group, &replica);
    else if (err != TIDE_ERR_UNAVAILABLE)
        return err;
    if (err == TIDE_OK && reports_lost(control, group - 1))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "its replica is damaged");
    return err == TIDE_ERR_NOT_FOUND
               ? err
               : tide_diag_err(diag, TIDE_ERR_BUSY, "it has not opened its replica yet");
}

static enum tide_err add_epoch(const struct tide_control *control, uint32_t shard,
                               Cluster__LogEnd *out)
{
    struct tide_arena *arena = tide_arena_new(0);
    Cluster__Report report;
    const Cluster__ShardReport *own;
    enum tide_err err;

    cluster__report__init(&report);
    err = arena == NULL ? TIDE_ERR_NO_MEMORY : control->report(control->context, arena, &report);
    own = err == TIDE_OK ? tide_report_find_shard(&report, shard) : NULL;
    if (own != NULL) {
        out->routing_epoch = own->routing_epoch;
        out->map_version = report.map_version;
    }
    tide_arena_free(arena);
    return err == TIDE_OK && own == NULL ? TIDE_ERR_BUSY : err;
}

static enum tide_err follow_map(const struct tide_control *control, struct tide_slice bytes,
                                struct tide_diag *diag)
{
    struct tide_cluster_map *map;
    enum tide_err err = tide_cluster_map_decode(bytes, &map, diag);

    if (err != TIDE_OK)
        return err;
    tide_cluster_view_offer(control->view, map);
    err = tide__cluster_view_await(control->view, map->version, FOLLOW_MS);
    tide_cluster_map_free(map);
    return err;
}

static enum tide_err answer(const struct tide_control *control,
                            const Cluster__RecoverRequest *request, struct tide_buf *response,
                            struct tide_diag *diag)
{
    const uint32_t group = request->shard + 1; /* Group 0 for TIDE_CLUSTER_CONTROL. */
    uint64_t voters[TIDE_RAFT_MEMBERS_MAX];
    struct tide_raft_log_end end = {.replica = 0};
    Cluster__LogEnd message;
    enum tide_err err =
        request->map.len == 0 ? TIDE_OK : follow_map(control, tide_proto_slice(request->map), diag);

    if (err != TIDE_OK)
        return err;
    if (request->alone != NULL) {
        end.replica = request->alone->replica;
        end.last_term = request->alone->last_term;
        end.last_index = request->alone->last_index;
        if (request->shard == TIDE_CLUSTER_CONTROL)
            tide__group0_note_recovery(control->group0);
        err = tide_raft_recover(control->node, group, &end);
        return err == TIDE_ERR_INVALID ? tide_diag_err(diag, err, "the shard has a leader")
               : err == TIDE_ERR_BUSY
                   ? tide_diag_err(diag, err, "the Raft log has changed: try again")
                   : err;
    }
    err = find_end(control, group, &end, diag);
    if (err != TIDE_OK)
        return err;
    cluster__log_end__init(&message);
    message.replica = end.replica;
    message.last_term = end.last_term;
    message.last_index = end.last_index;
    message.leader = end.leader;
    message.voters = voters;
    for (uint32_t i = 0; i < end.members.count; i++)
        if (end.members.list[i].role == TIDE_RAFT_VOTER)
            voters[message.n_voters++] = end.members.list[i].replica;
    if (request->wants_epoch)
        err = add_epoch(control, request->shard, &message);
    tide_proto_write(&message, response);
    return err == TIDE_OK ? tide_buf_ok(response) : err;
}

void tide__recover_handle(struct tide_control *control, struct tide__job *job)
{
    struct tide_buf response = {0};
    struct tide_diag diag = {""};
    const enum tide_err err = answer(control, job->recover, &response, &diag);

    tide__job_reply(job, err, diag.text[0] != '\0' ? diag.text : tide_err_text(err), &response);
    tide_buf_deinit(&response);
}

/* ---- Sending requests ---- */

/* What a replica knows of splits. */
struct epoch {
    uint32_t routing_epoch;
    uint64_t map_version; /* 0: its node is too old to say, and to repeat a split. */
};

/* out and epoch may be NULL. */
static enum tide_err ask(struct tide_cluster_view *view, const Cluster__RecoverRequest *request,
                         struct tide_raft_log_end *out, struct epoch *epoch, struct tide_diag *diag)
{
    struct tide_rpc_channel *channel = tide_cluster_view_channel(view, request->node);
    struct tide_buf bytes = {0}, response = {0};
    struct tide_arena *arena = NULL;
    const Cluster__LogEnd *end = NULL;
    enum tide_err err;

    if (channel == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_proto_write(request, &bytes);
    err = tide_buf_ok(&bytes);
    if (err == TIDE_OK)
        err = tide_rpc_call_wait(channel, TIDE__CLUSTER_RECOVER, &bytes, REQUEST_TIMEOUT_MS,
                                 &response, diag);
    if (err == TIDE_OK)
        end = tide_proto_read_new(&cluster__log_end__descriptor, tide_buf_view(&response), &arena,
                                  &err);
    if (end != NULL && epoch != NULL)
        *epoch = (struct epoch){end->routing_epoch, end->map_version};
    if (end != NULL && out != NULL) {
        *out = (struct tide_raft_log_end){
            end->replica, end->last_term, end->last_index, end->leader, {.count = 0}};
        for (size_t i = 0; i < end->n_voters && i < TIDE_RAFT_MEMBERS_MAX; i++)
            out->members.list[out->members.count++] =
                (struct tide_raft_member){.replica = end->voters[i], .role = TIDE_RAFT_VOTER};
    }
    tide_arena_free(arena);
    tide_buf_deinit(&bytes);
    tide_buf_deinit(&response);
    return err;
}

static enum tide_err ask_end(struct tide_cluster_view *view, uint32_t node, uint32_t shard,
                             struct tide_raft_log_end *out, struct tide_diag *diag)
{
    Cluster__RecoverRequest request;

    cluster__recover_request__init(&request);
    request.node = node;
    request.shard = shard;
    return ask(view, &request, out, NULL, diag);
}

static enum tide_err ask_epoch(struct tide_cluster_view *view, uint32_t node, uint32_t shard,
                               struct epoch *out, struct tide_diag *diag)
{
    Cluster__RecoverRequest request = CLUSTER__RECOVER_REQUEST__INIT;

    request.node = node;
    request.shard = shard;
    request.wants_epoch = true;
    return ask(view, &request, NULL, out, diag);
}

/* Returns whether the node itself has responded, also with a refusal. INVALID comes from another
 * node that has got its address. */
static bool has_responded(enum tide_err err)
{
    return err != TIDE_ERR_UNAVAILABLE && err != TIDE_ERR_TIMEOUT && err != TIDE_ERR_CANCELED &&
           err != TIDE_ERR_INVALID;
}

/* ---- The plan ---- */

struct planner {
    struct tide_cluster_view *view;
    const struct tide_cluster_map *map;
    const uint32_t *lost;
    uint32_t lost_count;
    uint32_t silent[TIDE_CLUSTER_NODES_MAX]; /* They do not respond, but may come back. */
    uint32_t silent_count;
    int64_t until_ms; /* tide_clock_mono_ms() until which replicas may be opened. */
    /* For each shard so far: the node with its best replica, or 0, and whether that is yet to be
     * split off. */
    uint32_t best_nodes[TIDE_SHARDS_MAX];
    bool splits_again[TIDE_SHARDS_MAX];
    struct tide_recovery *out;
};

static bool is_in(const uint32_t *nodes, uint32_t count, uint32_t node)
{
    for (uint32_t i = 0; i < count; i++)
        if (nodes[i] == node)
            return true;
    return false;
}

static bool is_lost(const struct planner *planner, uint32_t node)
{
    return is_in(planner->lost, planner->lost_count, node);
}

static bool is_silent(const struct planner *planner, uint32_t node)
{
    return is_in(planner->silent, planner->silent_count, node);
}

static const char *address_of(const struct planner *planner, uint32_t node)
{
    const struct tide_cluster_node *known = tide_cluster_map_node(planner->map, node);

    return known == NULL ? "" : known->address;
}

static enum tide_err fail_silent(const struct planner *planner, uint32_t node,
                                 struct tide_diag *diag)
{
    return tide_diag_err(
        diag, TIDE_ERR_UNAVAILABLE,
        "node %u (%s) is unreachable and may have newer data: start it, or list it as lost too",
        node, address_of(planner, node));
}

/* Returns whether most voters respond: they have a leader, or will have one soon. The nodes in
 * `without` respond, but have lost their logs. A stale log also has voters that the map has
 * dropped. */
static bool has_majority(const struct planner *planner, const struct tide_cluster_shard *replicas,
                         const struct tide_raft_members *voters, const uint32_t *without,
                         uint32_t without_count)
{
    uint32_t there = 0;

    for (uint32_t i = 0; i < voters->count; i++) {
        const uint64_t id = voters->list[i].replica;
        const uint32_t node = TIDE_RAFT_NODE_OF(id);
        const struct tide_cluster_replica *in_map = tide_cluster_shard_replica_on(replicas, node);
        const bool is_dropped =
            (uint32_t)id < planner->map->next_replica && (in_map == NULL || in_map->id != id);

        there += !is_dropped && !is_lost(planner, node) && !is_silent(planner, node) &&
                 !is_in(without, without_count, node);
    }
    return there * 2 > voters->count;
}

static bool is_better(const struct tide_raft_log_end *a, const struct tide_raft_log_end *b)
{
    return a->last_term != b->last_term ? a->last_term > b->last_term
                                        : a->last_index > b->last_index;
}

/* Polls a node for the end of its log, until it has opened the replica. */
static enum tide_err await_end(const struct planner *planner, uint32_t node, uint32_t shard,
                               struct tide_raft_log_end *out, struct tide_diag *diag)
{
    enum tide_err err;

    while (true) {
        diag->text[0] = '\0';
        err = ask_end(planner->view, node, shard, out, diag);
        if (err != TIDE_ERR_BUSY || tide_clock_mono_ms() >= planner->until_ms)
            return err;
        tide_clock_sleep_ms(POLL_MS);
    }
}

/* Gets the node whose replica of the parent still has the data of a shard; 0: there is none. */
static enum tide_err find_unsplit(const struct planner *planner, uint32_t shard, uint32_t *node,
                                  struct tide_diag *diag)
{
    const struct tide_cluster_map *map = planner->map;
    struct epoch epoch = {0, 0};
    uint32_t parent;
    enum tide_err err;

    *node = 0;
    if (shard >= map->shard_count || shard < map->shard_count - map->split_count)
        return TIDE_OK;
    parent = map->shards[shard].split.parent;
    *node = planner->best_nodes[parent];
    if (*node == 0 || planner->splits_again[parent])
        return TIDE_OK;
    err = ask_epoch(planner->view, *node, parent, &epoch, diag);
    if (epoch.map_version == 0 || epoch.routing_epoch >= shard)
        *node = 0;
    return err;
}

/* Returns the node that creates a shard again: the one that responds and has the fewest steps so
 * far. Returns 0 if there is none, or if the group has no manifests. */
static uint32_t find_host(struct planner *planner, uint32_t shard,
                          const struct tide_cluster_shard *replicas)
{
    uint32_t best = 0, best_steps = UINT32_MAX;

    if (shard == TIDE_CLUSTER_CONTROL)
        return 0;
    /* An earlier run has chosen one, which has not opened the replica yet. */
    if (replicas->replica_count == 1 && replicas->replicas[0].state == TIDE_REPLICA_INITIAL &&
        !is_lost(planner, TIDE_RAFT_NODE_OF(replicas->replicas[0].id)))
        return TIDE_RAFT_NODE_OF(replicas->replicas[0].id);
    for (uint32_t i = 0; i < planner->map->node_count; i++) {
        const uint32_t node = planner->map->nodes[i].id;
        uint32_t steps = 0;

        if (planner->map->nodes[i].state != TIDE_NODE_ACTIVE || is_lost(planner, node) ||
            is_silent(planner, node) || tide_cluster_shard_replica_on(replicas, node) != NULL)
            continue;
        for (uint32_t s = 0; s < planner->out->count; s++)
            steps += planner->out->steps[s].node == node;
        if (steps >= best_steps)
            continue;
        if (has_responded(ask_end(planner->view, node, TIDE_CLUSTER_CONTROL, NULL, NULL))) {
            best = node;
            best_steps = steps;
        } else {
            planner->silent[planner->silent_count++] = node;
        }
    }
    return best;
}

/* Handles a shard of which no replica was found. One that is being split off is still in the log of
 * its parent, which is on the same nodes. */
static enum tide_err plan_missing(struct planner *planner, uint32_t shard,
                                  const struct tide_cluster_shard *replicas, struct tide_diag *diag)
{
    const bool is_splitting = shard == tide_cluster_map_settled_count(planner->map);
    struct tide_recovery *out = planner->out;
    uint32_t left = 0, node = 0;
    enum tide_err err;

    for (uint32_t i = 0; i < replicas->replica_count; i++)
        left += !is_lost(planner, TIDE_RAFT_NODE_OF(replicas->replicas[i].id));
    if (is_splitting && 2 * left > replicas->replica_count)
        return TIDE_OK;
    err = find_unsplit(planner, shard, &node, diag);
    if (node != 0) {
        planner->best_nodes[shard] = node;
        planner->splits_again[shard] = true;
        out->steps[out->count++] = (struct tide_recovery_step){
            .shard = shard, .node = node, .method = TIDE_RECOVERY_SPLIT_AGAIN};
    } else if (is_splitting && left > 0) {
        out->splitting = shard;
    } else if ((node = find_host(planner, shard, replicas)) != 0) {
        out->steps[out->count++] = (struct tide_recovery_step){
            .shard = shard, .node = node, .method = TIDE_RECOVERY_RECREATE};
    } else {
        out->gone++;
    }
    return err;
}

static enum tide_err plan_shard(struct planner *planner, uint32_t shard,
                                const struct tide_cluster_shard *replicas, struct tide_diag *diag)
{
    struct tide_recovery_step best = {.shard = shard};
    uint32_t silent = 0, unsure = 0; /* The last node that was silent, and the last unsure one. */
    struct tide_diag why = {""};     /* The reason of the unsure node. */
    uint32_t without[TIDE_CLUSTER_REPLICAS_MAX], without_count = 0;

    for (uint32_t i = 0; i < replicas->replica_count; i++) {
        const uint32_t node = TIDE_RAFT_NODE_OF(replicas->replicas[i].id);
        struct tide_diag cause = {""};
        struct tide_raft_log_end end;
        enum tide_err err;

        if (is_lost(planner, node))
            continue;
        /* Calling an unreachable node takes long, so once is enough. */
        err = is_silent(planner, node) ? TIDE_ERR_UNAVAILABLE
                                       : await_end(planner, node, shard, &end, &cause);
        if (!has_responded(err))
            silent = node;
        else if (err == TIDE_ERR_NOT_FOUND || err == TIDE_ERR_CORRUPT)
            without[without_count++] = node;
        else if (err != TIDE_OK)
            unsure = node;
        if (unsure == node)
            why = cause;
        if (silent == node && !is_silent(planner, node))
            planner->silent[planner->silent_count++] = node;
        if (err == TIDE_OK && end.last_index > 0 && (best.node == 0 || is_better(&end, &best.end)))
            best = (struct tide_recovery_step){shard, node, end, TIDE_RECOVERY_SURVIVOR};
    }
    if (shard != TIDE_CLUSTER_CONTROL)
        planner->best_nodes[shard] = best.node;
    if (best.node != 0 &&
        has_majority(planner, replicas, &best.end.members, without, without_count))
        return TIDE_OK;
    if (silent != 0)
        return fail_silent(planner, silent, diag);
    if (unsure != 0)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                             "node %u (%s) may have newer data, but returned an error: %s. Try "
                             "again, and check its log if this persists",
                             unsure, address_of(planner, unsure), why.text);
    if (best.node == 0)
        return plan_missing(planner, shard, replicas, diag);
    planner->out->steps[planner->out->count++] = best;
    return TIDE_OK;
}

/* Checks that the nodes are known, and that none of them responds. */
static enum tide_err check_lost(const struct planner *planner, struct tide_diag *diag)
{
    for (uint32_t i = 0; i < planner->lost_count; i++) {
        const uint32_t node = planner->lost[i];
        struct tide_raft_log_end end;

        if (tide_cluster_map_node(planner->map, node) == NULL)
            return tide_diag_err(diag, TIDE_ERR_INVALID, "there is no node %u", node);
        if (has_responded(ask_end(planner->view, node, TIDE_CLUSTER_CONTROL, &end, NULL)))
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "node %u (%s) is not lost: it is reachable", node,
                                 address_of(planner, node));
    }
    return TIDE_OK;
}

static bool has_address(const struct tide_cluster_map *map, const char *address)
{
    for (uint32_t i = 0; i < map->node_count; i++)
        if (map->nodes[i].state != TIDE_NODE_REMOVED && strcmp(map->nodes[i].address, address) == 0)
            return true;
    return false;
}

/* Checks that the ingester at an address that the map lacks is no member of the cluster. It may be
 * an empty one that waits to join, or one that was decommissioned. */
static enum tide_err check_no_member(const struct planner *planner, const char *address,
                                     struct tide_diag *diag)
{
    const struct tide_cluster_map *map = planner->map;
    struct tide_rpc_channel *channel = tide__cluster_view_channel_at(planner->view, address);
    struct tide_arena *arena = tide_arena_new(0);
    const Cluster__Hello *hello;
    enum tide_err err = TIDE_OK;

    if (channel == NULL || arena == NULL) {
        tide_arena_free(arena);
        return TIDE_ERR_NO_MEMORY;
    }
    hello = tide__ask_hello(channel, address, arena, NULL);
    if (hello == NULL)
        err = tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                            "the ingester %s has contacted a survivor and may have newer data, but "
                            "does not respond: try again, or stop it if it has no data",
                            address);
    else if (hello->state == CLUSTER__HELLO__STATE__MEMBER &&
             memcmp(hello->cluster_id.data, map->cluster_id, sizeof(map->cluster_id)) == 0 &&
             tide_cluster_map_node(map, hello->node) == NULL)
        err = tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                            "node %u (%s) has newer data, but has joined while those at --address "
                            "were down: add it to their --seeds, restart them, and try again",
                            hello->node, address);
    tide_arena_free(arena);
    return err;
}

/* A survivor that was down has an old map, which lacks the nodes that have joined since. It cannot
 * find them, but they watch it, and so its status lists them as processes. */
static enum tide_err check_map_is_complete(const struct planner *planner, struct tide_diag *diag)
{
    struct tide_cluster_status status = {0};
    enum tide_err err = tide_cluster_status(planner->view, STATUS_MS, &status, diag);

    for (size_t i = 0; err == TIDE_OK && i < status.known->n_processes; i++) {
        const Cluster__Process *process = status.known->processes[i];

        if (process->id != 0 && tide__has_role(process->roles, "ingester") &&
            !has_address(planner->map, process->address))
            err = check_no_member(planner, process->address, diag);
    }
    if (err == TIDE_OK) /* If there is a control leader, this is the newest map. */
        (void)!tide__cluster_view_await(planner->view, status.map->version, FOLLOW_MS);
    tide_cluster_status_deinit(&status);
    return err;
}

/* Without a control leader, any node may have the newest map, and by that map any replica. So each
 * must respond, and this process waits for the map of each. */
static enum tide_err await_newest_map(const struct planner *planner, struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (uint32_t i = 0; err == TIDE_OK && i < planner->map->node_count; i++) {
        const struct tide_cluster_node *node = &planner->map->nodes[i];
        struct tide_rpc_channel *channel;
        const Cluster__Hello *hello;

        if (node->state == TIDE_NODE_REMOVED || is_lost(planner, node->id))
            continue;
        channel = tide_cluster_view_channel(planner->view, node->id);
        hello = channel == NULL ? NULL : tide__ask_hello(channel, node->address, arena, NULL);
        if (hello == NULL || hello->node != node->id ||
            tide__cluster_view_await(planner->view, hello->map_version, STATUS_MS) != TIDE_OK)
            err = fail_silent(planner, node->id, diag);
    }
    tide_arena_free(arena);
    return err;
}

static enum tide_err plan_by(struct tide_cluster_view *view, const struct tide_cluster_map *map,
                             const uint32_t *lost, uint32_t lost_count, struct tide_recovery *out,
                             struct tide_diag *diag)
{
    struct planner planner = {.view = view,
                              .map = map,
                              .lost = lost,
                              .lost_count = lost_count,
                              .until_ms = tide_clock_mono_ms() + OPEN_MS,
                              .out = out};
    enum tide_err err;

    out->steps = tide_mem_array(map->shard_count + 1, sizeof(*out->steps));
    err = out->steps == NULL ? TIDE_ERR_NO_MEMORY : check_lost(&planner, diag);
    if (err == TIDE_OK)
        err = check_map_is_complete(&planner, diag);
    if (err == TIDE_OK)
        err = plan_shard(&planner, TIDE_CLUSTER_CONTROL, &map->control, diag);
    if (err == TIDE_OK && (out->count > 0 || out->gone > 0))
        err = await_newest_map(&planner, diag);
    for (uint32_t i = 0; err == TIDE_OK && i < map->shard_count; i++)
        err = plan_shard(&planner, i, &map->shards[i], diag);
    return err;
}

enum tide_err tide_recovery_plan(struct tide_cluster_view *view, const uint32_t *lost,
                                 uint32_t lost_count, struct tide_recovery *out,
                                 struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;
    uint64_t planned_version = 0;

    *out = (struct tide_recovery){.count = 0};
    for (int i = 0; i < PLANS_MAX; i++) {
        const struct tide_cluster_map *map = tide_cluster_view_map(view);

        if (map == NULL)
            return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "there is no cluster map yet");
        if (map->version > planned_version) {
            tide_recovery_deinit(out);
            *out = (struct tide_recovery){.count = 0};
            if (diag != NULL)
                diag->text[0] = '\0';
            planned_version = map->version;
            err = plan_by(view, map, lost, lost_count, out, diag);
        }
        tide_cluster_view_release(view, map);
    }
    return err;
}

void tide_recovery_deinit(struct tide_recovery *recovery)
{
    tide_mem_free(recovery->steps);
    recovery->steps = NULL;
}

/* Returns whether the node follows a map from this version on. */
static bool follows_map(struct tide_cluster_view *view, uint32_t node,
                        const struct tide_cluster_map *map, uint32_t shard)
{
    struct epoch epoch = {0, 0};

    /* Only an open replica responds, and the parent may be split off again, too. */
    while (epoch.map_version == 0 && shard < map->shard_count &&
           shard >= map->shard_count - map->split_count) {
        shard = map->shards[shard].split.parent;
        (void)ask_epoch(view, node, shard, &epoch, NULL);
    }
    return epoch.map_version >= map->version;
}

enum tide_err tide_recovery_replace_replicas(struct tide_cluster_view *view,
                                             const struct tide_recovery_step *step,
                                             int64_t timeout_ms, struct tide_diag *diag)
{
    const struct tide_cluster_command command = {.what = step->method == TIDE_RECOVERY_RECREATE
                                                             ? TIDE_CLUSTER_RECREATE_SHARD
                                                             : TIDE_CLUSTER_SPLIT_AGAIN,
                                                 .shard = step->shard,
                                                 .node = step->node};
    const int64_t until_ms = tide_clock_mono_ms() + timeout_ms;
    struct tide_cluster_status status = {0};
    enum tide_err err = tide_cluster_command(view, &command, timeout_ms, diag);

    TIDE_ASSERT(step->method != TIDE_RECOVERY_SURVIVOR);
    if (err != TIDE_OK || step->method == TIDE_RECOVERY_RECREATE)
        return err;
    /* The node must know of the split before the parent goes on. */
    err = tide_cluster_status(view, timeout_ms, &status, diag);
    if (err != TIDE_OK)
        return err;
    if (status.known->control_leader == 0) /* Its map may be older than the command. */
        err = tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "there is no control leader: try again");
    while (err == TIDE_OK && !follows_map(view, step->node, status.map, step->shard)) {
        if (tide_clock_mono_ms() >= until_ms)
            err = tide_diag_err(diag, TIDE_ERR_TIMEOUT,
                                "node %u has not received the new cluster map: try again",
                                step->node);
        tide_clock_sleep_ms(POLL_MS);
    }
    tide_cluster_status_deinit(&status);
    return err;
}

/* Sends a request for group 0 together with the newest map. */
static enum tide_err ask_with_map(struct tide_cluster_view *view, Cluster__RecoverRequest request,
                                  struct tide_diag *diag)
{
    const struct tide_cluster_map *map = tide_cluster_view_map(view);
    struct tide_buf bytes = {0};
    enum tide_err err;

    tide_cluster_map_encode(map, &bytes);
    tide_cluster_view_release(view, map);
    request.map = tide_proto_bytes(tide_buf_view(&bytes));
    err = tide_buf_ok(&bytes);
    if (err == TIDE_OK)
        err = ask(view, &request, NULL, NULL, diag);
    tide_buf_deinit(&bytes);
    return err;
}

/* Sends the newest map to each node that responds. One that misses it holds up nobody else. */
static void spread_map(struct tide_cluster_view *view)
{
    const struct tide_cluster_map *map = tide_cluster_view_map(view);
    Cluster__RecoverRequest request = CLUSTER__RECOVER_REQUEST__INIT;

    request.shard = TIDE_CLUSTER_CONTROL;
    for (uint32_t i = 0; i < map->node_count; i++) {
        request.node = map->nodes[i].id;
        if (map->nodes[i].state != TIDE_NODE_REMOVED &&
            tide_cluster_view_is_reachable(view, request.node))
            (void)ask_with_map(view, request, NULL);
    }
    tide_cluster_view_release(view, map);
}

/* Has the replica go on alone from this end of its log. */
static enum tide_err force_new_group(struct tide_cluster_view *view,
                                     const struct tide_recovery_step *step,
                                     const struct tide_raft_log_end *end, struct tide_diag *diag)
{
    Cluster__RecoverRequest request;
    Cluster__LogEnd alone;

    cluster__log_end__init(&alone);
    alone.replica = end->replica;
    alone.last_term = end->last_term;
    alone.last_index = end->last_index;
    cluster__recover_request__init(&request);
    request.node = step->node;
    request.shard = step->shard;
    request.alone = &alone;
    return step->shard == TIDE_CLUSTER_CONTROL ? ask_with_map(view, request, diag)
                                               : ask(view, &request, NULL, NULL, diag);
}

enum tide_err tide_recovery_run(struct tide_cluster_view *view,
                                const struct tide_recovery_step *step, int64_t timeout_ms,
                                struct tide_diag *diag)
{
    bool is_new_group = step->method != TIDE_RECOVERY_SURVIVOR;
    struct tide_diag why = {""};
    int64_t until_ms;

    if (step->shard == TIDE_CLUSTER_CONTROL)
        spread_map(view);
    until_ms = tide_clock_mono_ms() + timeout_ms;
    /* The replica may still take a lost one for its leader, and store its last entries. */
    do {
        struct tide_raft_log_end end = {.replica = 0};
        enum tide_err err = ask_end(view, step->node, step->shard, &end, NULL);
        const bool is_alone =
            err == TIDE_OK && end.members.count == 1 && end.members.list[0].replica == end.replica;

        /* The new group may have got further members already. */
        if (err == TIDE_OK &&
            (is_new_group ? end.leader != 0 : is_alone && end.leader == end.replica))
            return TIDE_OK;
        if (err == TIDE_OK && !is_new_group && !is_alone && end.leader == 0 &&
            !is_better(&step->end, &end)) {
            why.text[0] = '\0';
            err = force_new_group(view, step, &end, &why);
            is_new_group = err == TIDE_OK;
            if (err == TIDE_ERR_UNSUPPORTED || err == TIDE_ERR_FORBIDDEN)
                return tide_diag_err(diag, err, "node %u: %s", step->node, why.text);
        }
        tide_clock_sleep_ms(POLL_MS);
    } while (tide_clock_mono_ms() < until_ms);
    return tide_diag_err(diag, TIDE_ERR_TIMEOUT, "node %u is not the leader yet%s%s: try again",
                         step->node, why.text[0] != '\0' ? ": " : "", why.text);
}
