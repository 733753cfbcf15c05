#include "cluster_status_private.h"

#include "tide/cluster/declaration.h"

const char *tide__node_state_name(enum tide_node_state state)
{
    static const char *const names[] = {"active", "draining", "drained", "removed"};

    return state <= TIDE_NODE_REMOVED ? names[state] : "unknown";
}

const char *tide__replica_state_name(enum tide_replica_state state)
{
    static const char *const names[] = {"voter", "voter", "joining", "leaving"};

    return state <= TIDE_REPLICA_LEAVING ? names[state] : "unknown";
}

/* ---- What the reports say ---- */

const Cluster__NodeStatus *tide__status_node(const struct tide_cluster_status *status,
                                             uint32_t node)
{
    for (size_t i = 0; i < status->known->n_nodes; i++)
        if (status->known->nodes[i]->id == node)
            return status->known->nodes[i];
    return NULL;
}

const Cluster__ShardReport *tide__report_of(const struct tide_cluster_status *status, uint32_t node,
                                            uint32_t shard)
{
    const Cluster__NodeStatus *n = tide__status_node(status, node);

    return n == NULL ? NULL : tide_report_find_shard(n->report, shard);
}

bool tide__node_alive(const struct tide_cluster_status *status, uint32_t node)
{
    const Cluster__NodeStatus *n = tide__status_node(status, node);

    return n != NULL && n->alive;
}

static uint32_t late_members(const struct tide_cluster_status *status, uint32_t leader,
                             uint32_t shard)
{
    const Cluster__ShardReport *report = tide__report_of(status, leader, shard);
    uint32_t count = 0;

    for (size_t i = 0; report != NULL && i < report->n_members; i++)
        count += report->members[i]->lagging &&
                 tide__node_alive(status, TIDE_RAFT_NODE_OF(report->members[i]->replica));
    return count;
}

struct tide_shard_state tide_shard_state(const struct tide_cluster_status *status, uint32_t shard)
{
    const struct tide_cluster_shard *wanted = &status->map->shards[shard];
    struct tide_shard_state out = {0};

    for (uint32_t i = 0; i < wanted->replica_count; i++) {
        const struct tide_cluster_replica *replica = &wanted->replicas[i];
        const uint32_t node = TIDE_RAFT_NODE_OF(replica->id);
        const Cluster__ShardReport *report = tide__report_of(status, node, shard);
        const bool live = tide__node_alive(status, node) && report != NULL;

        if (live && report->leads && report->term >= out.term) {
            out.leader = node;
            out.term = report->term;
            out.series = report->series;
            out.commit_index = report->commit_index;
        }
        if (replica->state == TIDE_REPLICA_JOINING || replica->state == TIDE_REPLICA_LEAVING) {
            out.moving = true;
            continue;
        }
        out.voters++;
        if (live && !report->fetching && !report->lost)
            out.voters_live++;
        out.stopped += live && report->stopped;
        out.under_replicated += live && report->blocks_under_replicated > 0;
        if (live && report->blocks == CLUSTER__SHARD_REPORT__BLOCKS__UNCHECKED)
            out.unchecked += report->leader != 0;
        else if (live && report->blocks != CLUSTER__SHARD_REPORT__BLOCKS__COMPLETE)
            out.incomplete++;
    }
    out.late = late_members(status, out.leader, shard);
    return out;
}

/* Appends "N WHAT" to the list of problems, unless count is 0. */
static void problem_add(struct tide_diag *problems, uint32_t count, const char *what)
{
    size_t len = strlen(problems->text);

    if (count > 0)
        snprintf(problems->text + len, sizeof(problems->text) - len, "%s%u %s", len > 0 ? ", " : "",
                 count, what);
}

/* The control group has at least so many voters, if there are as many ingesters. */
#define CONTROL_VOTERS_MIN 3u

/* Returns whether the control group is changing its members, or has yet to replace those that were
 * removed. Until it has, the loss of one more ingester can cost the cluster map. */
static bool is_control_group_changing(const struct tide_cluster_status *status)
{
    const struct tide_cluster_map *map = status->map;
    uint32_t voters = 0, candidates = 0;

    for (uint32_t i = 0; i < map->control.replica_count; i++) {
        const struct tide_cluster_replica *replica = &map->control.replicas[i];
        const struct tide_cluster_node *node =
            tide_cluster_map_node(map, TIDE_RAFT_NODE_OF(replica->id));

        if (replica->state == TIDE_REPLICA_JOINING || replica->state == TIDE_REPLICA_LEAVING)
            return true;
        voters += node != NULL && node->state != TIDE_NODE_REMOVED;
    }
    for (uint32_t i = 0; i < map->node_count; i++)
        candidates +=
            map->nodes[i].state == TIDE_NODE_ACTIVE && tide__node_alive(status, map->nodes[i].id);
    return voters < candidates && voters < CONTROL_VOTERS_MIN;
}

uint32_t tide_cluster_nodes_missing_for_drain(const struct tide_cluster_map *map)
{
    uint32_t active = 0;
    bool is_draining = false;

    for (uint32_t i = 0; i < map->node_count; i++) {
        active += map->nodes[i].state == TIDE_NODE_ACTIVE;
        is_draining = is_draining || map->nodes[i].state == TIDE_NODE_DRAINING;
    }
    return is_draining && active < map->replication ? map->replication - active : 0;
}

static bool is_on_disks(struct tide_slice store)
{
    return tide_slice_eq(store, TIDE_SLICE("cluster"));
}

/* While blocks migrate from or to the ingesters' disks, they are not repaired there. So a new
 * ingester does not make up for a lost one, although its reports say that it lacks nothing. */
static bool is_repair_paused(const struct tide_cluster_map *map)
{
    return map->previous_store_id != 0 && (is_on_disks(tide_cluster_map_previous_store(map)) ||
                                           is_on_disks(tide_cluster_map_store(map)));
}

bool tide_cluster_is_stable(const struct tide_cluster_status *status, struct tide_diag *diag)
{
    const struct tide_cluster_map *map = status->map;
    uint32_t leaderless = 0, few = 0, moving = 0, misled = 0, draining = 0, late = 0, stopped = 0;
    uint32_t under_replicated = 0, unchecked = 0;
    struct tide_diag problems = {{0}};

    for (uint32_t shard = 0; shard < tide_cluster_map_settled_count(map); shard++) {
        const struct tide_shard_state state = tide_shard_state(status, shard);

        leaderless += state.leader == 0;
        misled += state.leader != 0 && map->shards[shard].preferred != 0 &&
                  state.leader != map->shards[shard].preferred;
        few += state.voters_live < map->replication;
        moving += state.moving;
        stopped += state.stopped;
        late += state.late;
        under_replicated += state.under_replicated;
        unchecked += state.unchecked;
    }
    for (uint32_t i = 0; i < map->node_count; i++)
        draining += map->nodes[i].state == TIDE_NODE_DRAINING;
    problem_add(&problems, leaderless, "shards without a leader");
    problem_add(&problems, few, "under-replicated shards");
    problem_add(&problems, status->known->unplaced_for_disk,
                "replicas for which no ingester has the disk space");
    problem_add(&problems, status->known->unplaced_for_memory,
                "replicas for which no ingester has the memory");
    problem_add(&problems, stopped, "replicas that need a newer version of Tidemark");
    problem_add(&problems, late, "lagging replicas");
    problem_add(&problems, under_replicated, "replicas with missing blocks");
    problem_add(&problems, unchecked, "replicas that have not checked their blocks");
    problem_add(&problems, is_repair_paused(map),
                "migration of blocks from or to the ingesters' disks");
    problem_add(&problems, moving, "shards being moved");
    problem_add(&problems, is_control_group_changing(status), "control group being moved");
    problem_add(&problems, map->is_splitting || map->planned_split != 0, "shards being split");
    problem_add(&problems, misled, "shards not led by their preferred leader");
    problem_add(&problems, draining, "draining nodes");
    problem_add(&problems, tide_cluster_nodes_missing_for_drain(map),
                "nodes too few for the replication factor, so the drain cannot finish");
    tide_diag_set(diag, "%s", problems.text);
    return problems.text[0] == '\0';
}

static bool depends_on(const struct tide_cluster_status *status,
                       const struct tide_cluster_shard *group, uint32_t node)
{
    uint32_t voters = 0, alive = 0;
    bool has_node = false;

    for (uint32_t i = 0; i < group->replica_count; i++) {
        const struct tide_cluster_replica *replica = &group->replicas[i];

        if (replica->state == TIDE_REPLICA_JOINING || replica->state == TIDE_REPLICA_LEAVING)
            continue;
        voters++;
        if (!tide__node_alive(status, TIDE_RAFT_NODE_OF(replica->id)))
            continue;
        alive++;
        has_node = has_node || TIDE_RAFT_NODE_OF(replica->id) == node;
    }
    return has_node && alive < voters && alive == voters / 2 + 1;
}

bool tide_cluster_needs_node_for_quorum(const struct tide_cluster_status *status, uint32_t node)
{
    for (uint32_t shard = 0; shard < tide_cluster_map_settled_count(status->map); shard++)
        if (depends_on(status, &status->map->shards[shard], node))
            return true;
    return depends_on(status, &status->map->control, node);
}

/* Entries that a replica may lack and still follow closely: under load there are always some. */
#define LAG_MAX 100

enum tide_err tide_replicas_ready(const struct tide_cluster_map *map, uint32_t node,
                                  const Cluster__Report *report, struct tide_diag *diag)
{
    const struct tide_cluster_node *in_map = tide_cluster_map_node(map, node);
    uint32_t behind = 0, wanted = 0;

    if (in_map == NULL || in_map->state == TIDE_NODE_REMOVED)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                             "is not ready: node %u is decommissioned, stop it", node);
    for (uint32_t shard = 0; shard < tide_cluster_map_settled_count(map); shard++) {
        const struct tide_cluster_replica *replica =
            tide_cluster_shard_replica_on(&map->shards[shard], node);
        const Cluster__ShardReport *r = tide_report_find_shard(report, shard);

        if (replica == NULL || replica->state == TIDE_REPLICA_LEAVING)
            continue;
        wanted++;
        behind += r == NULL || r->leader == 0 || r->fetching ||
                  r->commit_index > r->applied_index + LAG_MAX;
    }
    if (behind == 0)
        return TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                         "is not ready: %u of %u local replicas have not caught up with a leader",
                         behind, wanted);
}

enum tide_err tide_blocks_ready(const struct tide_cluster_map *map, uint32_t node,
                                const Cluster__Report *report, bool *is_complete,
                                struct tide_diag *diag)
{
    uint32_t waiting = 0, unreachable = 0;
    uint64_t bytes = 0;

    for (uint32_t shard = 0; shard < tide_cluster_map_settled_count(map); shard++) {
        const struct tide_cluster_replica *replica =
            tide_cluster_shard_replica_on(&map->shards[shard], node);
        const Cluster__ShardReport *r = tide_report_find_shard(report, shard);

        if (replica == NULL || replica->state == TIDE_REPLICA_LEAVING)
            continue;
        if (r != NULL && r->blocks == CLUSTER__SHARD_REPORT__BLOCKS__UNREACHABLE)
            unreachable++;
        else if (r == NULL || r->blocks != CLUSTER__SHARD_REPORT__BLOCKS__COMPLETE)
            waiting++;
        bytes += r == NULL ? 0 : r->blocks_under_replicated_bytes;
    }
    *is_complete = waiting + unreachable == 0;
    if (waiting == 0)
        return TIDE_OK;
    if (bytes > 0 && report->disk_bytes > 0 &&
        bytes + report->disk_reserve_bytes > report->disk_free_bytes)
        return tide_diag_err(
            diag, TIDE_ERR_UNAVAILABLE,
            "is not ready: its missing blocks do not fit on its disk: free %llu MiB, or add an "
            "ingester",
            ((unsigned long long)(bytes + report->disk_reserve_bytes - report->disk_free_bytes) >>
             20) +
                1);
    return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                         "is not ready: %u local replicas are checking or copying their blocks, "
                         "%llu MiB are missing",
                         waiting, (unsigned long long)bytes >> 20);
}

/* Returns how many voters of a shard have reported lately that they have all blocks they can get.
 */
static uint32_t complete_voters(const struct tide_cluster_status *status, uint32_t shard,
                                uint64_t ms_ago_max)
{
    const struct tide_cluster_shard *in_map = &status->map->shards[shard];
    uint32_t count = 0;

    for (uint32_t i = 0; i < in_map->replica_count; i++) {
        const struct tide_cluster_replica *replica = &in_map->replicas[i];
        const Cluster__NodeStatus *node = tide__status_node(status, TIDE_RAFT_NODE_OF(replica->id));
        const Cluster__ShardReport *r =
            node == NULL ? NULL : tide_report_find_shard(node->report, shard);

        if (r == NULL || !node->alive || node->reported_ms_ago > ms_ago_max ||
            replica->state == TIDE_REPLICA_JOINING || replica->state == TIDE_REPLICA_LEAVING)
            continue;
        count += !r->fetching && !r->lost &&
                 (r->blocks == CLUSTER__SHARD_REPORT__BLOCKS__COMPLETE ||
                  r->blocks == CLUSTER__SHARD_REPORT__BLOCKS__UNREACHABLE);
    }
    return count;
}

enum tide_err tide_replication_ready(const struct tide_cluster_status *status, uint32_t node,
                                     uint64_t joined_ms_ago, bool *is_complete,
                                     struct tide_diag *diag)
{
    const struct tide_cluster_map *map = status->map;
    uint32_t wanted = 0, waiting = 0, down = 0;

    /* The new node itself may not have reported yet. */
    for (uint32_t i = 0; i < map->node_count && wanted < map->replication; i++)
        wanted += map->nodes[i].state == TIDE_NODE_ACTIVE &&
                  (tide__node_alive(status, map->nodes[i].id) || map->nodes[i].id == node);
    *is_complete = true;
    for (uint32_t shard = 0; shard < tide_cluster_map_settled_count(map); shard++) {
        const struct tide_shard_state state = tide_shard_state(status, shard);

        if (complete_voters(status, shard, joined_ms_ago) >= wanted)
            continue;
        *is_complete = false;
        if (state.leader == 0 && state.voters_live <= state.voters / 2)
            continue;
        waiting++;
        down += state.voters_live < state.voters && !state.moving;
    }
    if (status->known->control_leader == 0)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                             "is not ready: the control group has no leader");
    if (is_repair_paused(map))
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                             "is not ready: it gets no copies of blocks while these are being "
                             "migrated from or to the ingesters' disks");
    if (waiting == 0)
        return TIDE_OK;
    return tide_diag_err(
        diag, TIDE_ERR_UNAVAILABLE, "is not ready: waiting for %u under-replicated shards: %s",
        waiting,
        status->known->unplaced_for_disk > 0     ? "no ingester has the disk space for a replica"
        : status->known->unplaced_for_memory > 0 ? "no ingester has the memory for a replica"
        : down > 0 ? "an ingester is down; start it, decommission it with --force, or wait for "
                     "cluster.dead_node_timeout"
                   : "replicas are being created or are copying their blocks");
}

struct tide__store_migration tide__store_migration(const struct tide_cluster_status *status)
{
    const struct tide_cluster_map *map = status->map;
    struct tide__store_migration out = {.some = map->previous_store_id != 0,
                                        .from = tide_cluster_map_previous_store(map),
                                        .to = tide_cluster_map_store(map),
                                        .failure = ""};

    for (uint32_t shard = 0; shard < map->shard_count && out.some; shard++) {
        const struct tide_shard_state state = tide_shard_state(status, shard);
        const Cluster__ShardReport *report = tide__report_of(status, state.leader, shard);
        const bool counted = report != NULL && report->previous_store_id == map->previous_store_id;

        out.shards_left += !counted || !report->store_done;
        out.blocks_left += counted ? report->blocks_left : 0;
        out.bytes_left += counted ? report->bytes_left : 0;
    }
    for (size_t i = 0; i < status->known->n_nodes && out.some; i++)
        if (status->known->nodes[i]->alive && status->known->nodes[i]->report != NULL &&
            status->known->nodes[i]->report->copy_failure[0] != '\0')
            out.failure = status->known->nodes[i]->report->copy_failure;
    return out;
}

uint32_t tide__node_replicas(const struct tide_cluster_map *map, uint32_t node)
{
    uint32_t count = 0;

    for (uint32_t shard = 0; shard < map->shard_count; shard++)
        for (uint32_t i = 0; i < map->shards[shard].replica_count; i++)
            count += TIDE_RAFT_NODE_OF(map->shards[shard].replicas[i].id) == node;
    return count;
}

uint32_t tide__node_leads(const struct tide_cluster_status *status, uint32_t node)
{
    uint32_t count = 0;

    for (uint32_t shard = 0; shard < status->map->shard_count; shard++) {
        const struct tide_shard_state state = tide_shard_state(status, shard);

        count += state.leader == node;
    }
    return count;
}

void tide__overrides_visit(const struct tide_cluster_map *map,
                           void (*visit)(const struct tide_setting_pair *pair, void *context),
                           void *context)
{
    struct tide_buf effective = {0}, declared = {0};

    tide_cluster_map_effective(map, &effective);
    if (tide_buf_ok(&effective) == TIDE_OK &&
        tide_cluster_map_declared(map, &declared) == TIDE_OK) {
        struct tide_slice left = tide_buf_view(&effective), right = tide_buf_view(&declared);
        struct tide_setting_pair pair;

        while (tide_settings_next_difference(&left, &right, &pair))
            visit(&pair, context);
    }
    tide_buf_deinit(&effective);
    tide_buf_deinit(&declared);
}
