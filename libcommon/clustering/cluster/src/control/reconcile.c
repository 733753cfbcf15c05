/* The reconciler thread: it carries out requests one after another, and moves replicas while this
 * node leads group 0. Only this thread proposes maps, so a leader never makes two decisions at
 * once. */
#include "control_private.h"
#include "map_private.h"

#include "tide/base/clock.h"
#include "tide/base/hash.h"
#include "tide/base/idle.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"
#include "tide/proto/proto.h"
#include "tide/rpc/authorize.h"

#define MAINTAIN_MS 100
/* The same while group 0 is quiescent. */
#define MAINTAIN_QUIESCENT_MS 500
#define STEP_MS 200
/* The same if the last step has changed nothing and there are many shards, which take long to look
 * through. */
#define STEP_MANY_MS 1000
#define MANY 256
/* With many shards, a step looks through them at least this often, also if nothing seems to have
 * changed: sizes of disks change all the time. */
#define STABLE_MS 10000
/* No proposal takes this long. If it passes between two turns, the process was halted and has heard
 * no reports. */
#define PAUSE_MS 8000
/* How often a request is tried. Another leader may have changed the map in the meantime. */
#define TRIES 5
/* Splits come in series, and each move between two of them would have the blocks rewritten. So
 * balancing waits this long for the next step of a split, and for the next split. */
#define SPLIT_STEP_MS 10000
#define SPLIT_GAP_MS 2000

TIDE_COUNTER(steps_total, "tide_cluster_map_changes_total", "source=\"placement\"",
             "Changes of the cluster map made by this node, by source.");
TIDE_COUNTER(requests_total, "tide_cluster_map_changes_total", "source=\"request\"",
             "Changes of the cluster map made by this node, by source.");
TIDE_GAUGE(control_is_leader, "tide_cluster_control_is_leader", "",
           "1 if this node leads the control group (Raft group 0), which decides placement.");
TIDE_GAUGE(unreachable_nodes, "tide_cluster_unreachable_nodes", "",
           "Nodes from which the control leader receives no reports.");
TIDE_GAUGE(moving_shards, "tide_cluster_moving_shards", "",
           "Shards with a joining or leaving replica, as seen by the control leader.");

/* Returns whether a forced recovery has left group 0 with a minority of its replicas as voters. The
 * lost ones soon are members again, but only learners. */
static bool is_recovered(struct tide_control *control, const struct tide_cluster_map *map)
{
    struct tide_raft_log_end end;
    uint32_t voters = 0;

    if (tide_raft_log_end(control->node, 0, &end) != TIDE_OK)
        return false;
    for (uint32_t i = 0; i < end.members.count; i++)
        voters += end.members.list[i].role == TIDE_RAFT_VOTER;
    return 2 * voters <= map->control.replica_count;
}

/* Replaces the map of group 0 by a later one. If the former was a forced decommission, it has the
 * higher version. The copy then gets that count of decommissions, too. */
static enum tide_err catch_up(struct tide_control *control, const struct tide_cluster_map *map,
                              const struct tide_cluster_map *later)
{
    const uint64_t version =
        map->version - tide__map_sequence(map->version) + tide__map_sequence(later->version);
    struct tide_cluster_map *copy;
    enum tide_err err = tide_cluster_map_copy(later, &copy);

    if (err != TIDE_OK)
        return err;
    copy->version = tide_max_u64(later->version, version);
    err = tide__group0_replace(control->group0, map->version, copy);
    tide_cluster_map_free(copy);
    return err;
}

/* Returns whether the view has a later map than a recovered group 0. */
static bool is_behind(struct tide_control *control, const struct tide_cluster_map *map,
                      const struct tide_cluster_map *newest)
{
    if (newest->version > map->version)
        return is_recovered(control, map);
    return tide__group0_is_superseded(control->group0, map) &&
           !tide__group0_is_superseded(control->group0, newest);
}

/* Returns the map from which this leader goes on, or NULL. The log of a recovered group 0 may lack
 * maps that the nodes already follow, and its own would take their replicas away again. So it
 * commits the newest one first. That need not follow its own, which a leader may have proposed just
 * before it failed, and only the recovery has committed. A cluster that is restored from copies
 * does go back to the map of its logs. */
static struct tide_cluster_map *current_map(struct tide_control *control)
{
    const struct tide_cluster_map *newest = tide_cluster_view_map(control->view);
    struct tide_cluster_map *map = tide__group0_map(control->group0);

    if (map != NULL && newest != NULL && is_behind(control, map, newest)) {
        const enum tide_err err = catch_up(control, map, newest);

        tide_cluster_map_free(map);
        map = err == TIDE_OK ? tide__group0_map(control->group0) : NULL;
    }
    tide_cluster_view_release(control->view, newest);
    return map;
}

/* ---- Requests ---- */

static enum tide_err split(struct tide_control *control, const struct tide_cluster_command *command,
                           const struct tide_cluster_map *map, struct tide_cluster_map **out,
                           struct tide_diag *diag)
{
    struct tide_placement_node known[TIDE_CLUSTER_NODES_MAX];
    struct tide__shared_report *kept[TIDE_CLUSTER_NODES_MAX];
    int64_t ms_ago[TIDE_CLUSTER_NODES_MAX];
    enum tide_err err;

    if (tide_cluster_map_child(map, command->shard, command->shard_count) != 0 ||
        (map->planned_split != 0 && map->planned.parent == command->shard))
        return TIDE_OK; /* The same command came twice. */
    (void)tide__reports_known(control, map, known, kept, ms_ago);
    err = tide_placement_split(map, known, map->node_count, command->shard, out, diag);
    tide__reports_release(control, kept, map->node_count);
    return err;
}

static enum tide_err job_apply(struct tide_control *control, const struct tide__job *job,
                               const struct tide_cluster_map *map, uint32_t *node,
                               struct tide_cluster_map **out, struct tide_diag *diag)
{
    if (job->join == NULL) {
        if (job->command.force && tide__control_is_new_leader(control))
            return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                                 "the control leader does not know yet which nodes are alive");
        if (job->command.what == TIDE_CLUSTER_SPLIT)
            return split(control, &job->command, map, out, diag);
        if (job->command.what == TIDE_CLUSTER_SET)
            return tide__settings_command(control, map, &job->command, out, diag);
        return tide__command_apply(map, &job->command, tide__control_node_liveness, control, out,
                                   diag);
    }
    if (job->join->node == 0 && tide__control_is_new_leader(control))
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                             "the control leader does not know yet which nodes are alive");
    return tide__join_apply(map, job->join, control->dead_after_ms > 0, tide__control_node_liveness,
                            control, node, out, diag);
}

/* Logs a join that has added a node, or has changed its address, zone or format level. */
static void audit_join(const struct tide__job *job, uint32_t node)
{
    const struct tide_rpc_caller caller =
        job->call != NULL ? tide_rpc_call_caller(job->call) : (struct tide_rpc_caller){"", ""};

    tide_log(TIDE_LOG_INFO, "audit", job->join->node == 0 ? "added a node" : "changed a node",
             "user=%s address=%s node=%u advertise=%s zone=%s forwarded=%d", caller.name,
             caller.address, node, job->join->address, job->join->zone, job->join->forwarded);
}

/* Carries out a job once. Sets *map to the map that is then in force. */
static enum tide_err job_try(struct tide_control *control, const struct tide__job *job,
                             uint32_t *node, struct tide_cluster_map **map, struct tide_diag *diag)
{
    struct tide_cluster_map *now = current_map(control), *next = NULL;
    enum tide_err err;

    if (now == NULL)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "this node is not the control leader");
    err = job_apply(control, job, now, node, &next, diag);
    if (err == TIDE_OK && next != NULL) {
        err = tide__group0_propose(control->group0, now, next);
        if (err == TIDE_OK) {
            tide_metric_add(&requests_total, 1);
            tide__settings_audit(now, next, "command");
            if (job->join != NULL)
                audit_join(job, *node);
        } else if (err != TIDE_ERR_EXISTS) {
            err = tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "group 0: %s", tide_err_text(err));
        }
    }
    if (err == TIDE_OK) {
        *map = next != NULL ? next : now;
        tide_cluster_map_free(next != NULL ? now : NULL);
    } else {
        tide_cluster_map_free(next);
        tide_cluster_map_free(now);
    }
    return err;
}

static enum tide_err joined_write(uint32_t node, const struct tide_cluster_map *map,
                                  struct tide_buf *out)
{
    struct tide_buf bytes = {0};
    Cluster__JoinResponse joined;

    tide_cluster_map_encode(map, &bytes);
    cluster__join_response__init(&joined);
    joined.node = node;
    joined.map = tide_proto_bytes(tide_buf_view(&bytes));
    tide_proto_write(&joined, out);
    out->failed = out->failed || bytes.failed;
    tide_buf_deinit(&bytes);
    return tide_buf_ok(out);
}

static void job_do(struct tide_control *control, struct tide__job *job)
{
    struct tide_cluster_map *map = NULL;
    struct tide_diag diag = {""};
    struct tide_buf response = {0};
    enum tide_err err = TIDE_ERR_EXISTS;
    uint32_t node = 0;
    bool lost = job->call != NULL && tide_rpc_call_left_ms(job->call) <= 0;

    for (int i = 0; i < TRIES && err == TIDE_ERR_EXISTS && !lost; i++)
        err = job_try(control, job, &node, &map, &diag);
    if (err == TIDE_ERR_EXISTS)
        err = tide_diag_err(&diag, TIDE_ERR_UNAVAILABLE,
                            "too many concurrent changes of the cluster map");
    if (err == TIDE_OK && job->join != NULL)
        err = joined_write(node, map, &response);
    if (err == TIDE_OK && job->join != NULL && job->join->node == 0)
        tide_log(TIDE_LOG_INFO, "cluster", "node joined the cluster", "node=%u address=%s zone=%s",
                 node, job->join->address, job->join->zone);
    tide_cluster_map_free(map);
    tide__job_reply(job, err, diag.text, &response);
    tide_buf_deinit(&response);
}

/* ---- Placement ---- */

/* Proposes the first map of a new cluster as the first entry. */
static void propose_initial_map(struct tide_control *control)
{
    const struct tide_cluster_map *map = tide_cluster_view_map(control->view);

    if (map == NULL)
        return;
    if (tide__group0_propose(control->group0, NULL, map) == TIDE_OK)
        tide_log(TIDE_LOG_INFO, "cluster", "bootstrapping a new cluster", "nodes=%u shards=%u",
                 map->node_count, map->shard_count);
    tide_cluster_view_release(control->view, map);
}

/* Sets the metrics that an operator wants alerts for. */
static void count(const struct tide_cluster_map *map, const struct tide_placement_node *known)
{
    int64_t silent = 0, moving = 0;

    for (uint32_t i = 0; i < map->node_count; i++)
        silent += map->nodes[i].state != TIDE_NODE_REMOVED && !known[i].alive;
    for (uint32_t s = 0; s < map->shard_count; s++)
        for (uint32_t i = 0; i < map->shards[s].replica_count; i++)
            if (map->shards[s].replicas[i].state == TIDE_REPLICA_JOINING ||
                map->shards[s].replicas[i].state == TIDE_REPLICA_LEAVING) {
                moving++;
                break;
            }
    tide_metric_set(&unreachable_nodes, silent);
    tide_metric_set(&moving_shards, moving);
}

/* Does the same on a node that does not lead group 0. It counts only if the group has no leader. */
static void count_lost(struct tide_control *control)
{
    struct tide_placement_node known[TIDE_CLUSTER_NODES_MAX];
    struct tide__shared_report *kept[TIDE_CLUSTER_NODES_MAX];
    int64_t ms_ago[TIDE_CLUSTER_NODES_MAX];
    const struct tide_cluster_map *map;

    tide_metric_set(&unreachable_nodes, 0);
    tide_metric_set(&moving_shards, 0);
    if (!tide__control_lost_quorum(control))
        return;
    map = tide_cluster_view_map(control->view);
    if (map == NULL)
        return;
    (void)tide__reports_known(control, map, known, kept, ms_ago);
    count(map, known);
    tide__reports_release(control, kept, map->node_count);
    tide_cluster_view_release(control->view, map);
}

/* Returns a hash of what a step decides by, without the sizes of disks; 0: a report without a
 * number does not show whether its shards have changed. */
static uint64_t hash_seen(const struct tide_cluster_map *map, uint64_t term,
                          const struct tide_placement_node *known)
{
    const uint64_t of_map[] = {map->version, term};
    uint64_t hash = tide_hash64((struct tide_slice){(const uint8_t *)of_map, sizeof(of_map)}, 0);

    for (uint32_t i = 0; i < map->node_count; i++) {
        const Cluster__Report *report = known[i].report;
        uint64_t of_node[9] = {known[i].id, known[i].alive, known[i].dead};

        if (report != NULL && report->number == 0)
            return 0;
        if (report != NULL) {
            of_node[3] = report->number;
            of_node[4] = report->map_version;
            of_node[5] = report->blocks_needed != 0;
            of_node[6] = report->write_failure[0] != 0;
            of_node[7] = report->fault[0] != 0;
            of_node[8] = report->declaration_hash;
        }
        hash = tide_hash64((struct tide_slice){(const uint8_t *)of_node, sizeof(of_node)}, hash);
    }
    return hash;
}

/* Returns when to take the next step. */
static int64_t step(struct tide_control *control)
{
    struct tide_placement_node known[TIDE_CLUSTER_NODES_MAX];
    struct tide__shared_report *kept[TIDE_CLUSTER_NODES_MAX];
    int64_t ms_ago[TIDE_CLUSTER_NODES_MAX];
    const uint64_t term = tide__group0_term(control->group0);
    struct tide_cluster_map *map = current_map(control), *next = NULL;
    enum tide_err err;
    struct tide_placement_options options = control->placement;
    int64_t wait_ms = STEP_MS;
    uint64_t seen;
    bool is_known, is_stable;

    tide_metric_set(&control_is_leader, map != NULL);
    if (map == NULL) {
        count_lost(control);
        if (term != 0)
            propose_initial_map(control);
        return wait_ms;
    }
    is_known = tide__reports_known(control, map, known, kept, ms_ago);
    if (!is_known)
        tide_idle_note_busy("the control leader is new, and waits for reports");
    seen = hash_seen(map, term, known);
    is_stable = map->shard_count > MANY && seen != 0 && seen == control->stable_hash &&
                tide_clock_mono_ms() < control->stable_until_ms;
    err = is_stable ? TIDE_OK : tide__map_renew(map, term, &next);
    if (is_known && !is_stable && err == TIDE_OK && next == NULL) {
        count(map, known);
        err = tide_placement_split_step(map, known, map->node_count, &control->placement, &next);
        if (next != NULL)
            control->split_ms = tide_clock_mono_ms();
        options.defers_balancing =
            control->split_ms != 0 &&
            tide_clock_mono_ms() - control->split_ms <
                (map->is_splitting || map->planned_split != 0 ? SPLIT_STEP_MS : SPLIT_GAP_MS);
        if (err == TIDE_OK && next == NULL)
            err = tide__settings_decide(control, map, known, &next);
        if (err == TIDE_OK && next == NULL)
            err = tide_placement_step(map, known, map->node_count, &options, &next);
        if (err == TIDE_OK && next == NULL)
            err = tide__format_decide(control, map, &next);
        if (err == TIDE_OK && next == NULL)
            err = tide__store_migration_decide(map, known, &next);
        control->stable_hash = err == TIDE_OK && next == NULL ? seen : 0;
        control->stable_until_ms = tide_clock_mono_ms() + STABLE_MS;
    }
    tide__reports_release(control, kept, map->node_count);
    if (err == TIDE_OK && next != NULL)
        err = tide__group0_propose(control->group0, map, next);
    if (err == TIDE_OK && next != NULL) {
        tide_metric_add(&steps_total, 1);
        tide__format_decided(control, map, next);
        tide__settings_audit(map, next, "files");
        if (map->planned_split != 0 && next->planned_split == 0 && !next->is_splitting)
            tide_log(TIDE_LOG_WARN, "cluster",
                     "canceled a split: its leader could not link the blocks, or a replica is not "
                     "healthy",
                     "shard=%u", map->planned.parent);
        if (map->is_splitting && !next->is_splitting)
            tide_log(TIDE_LOG_INFO, "cluster", "split a shard", "shard=%u new_shard=%u",
                     next->shards[next->shard_count - 1].split.parent, next->shard_count - 1);
        if (map->previous_store_id != 0 && next->previous_store_id == 0)
            tide_log(TIDE_LOG_INFO, "cluster",
                     "object store migration complete; the previous store is no longer used",
                     "former=%.*s", TIDE_SLICE_ARGS(tide_cluster_map_previous_store(map)));
    }
    /* The next leader tries again. */
    if (err != TIDE_OK && err != TIDE_ERR_EXISTS && err != TIDE_ERR_NOT_LEADER)
        tide_log(TIDE_LOG_WARN, "cluster", "failed to update the cluster map; retrying", "error=%s",
                 tide_err_name(err));
    if (next == NULL && map->shard_count > MANY)
        wait_ms = STEP_MANY_MS;
    tide_cluster_map_free(next);
    tide_cluster_map_free(map);
    return wait_ms;
}

/* ---- The thread ---- */

static struct tide__job *job_next(struct tide_control *control)
{
    struct tide__job *job;

    pthread_mutex_lock(&control->lock);
    job = control->first_job;
    if (job != NULL) {
        control->first_job = job->next;
        if (job->next == NULL)
            control->last_job = NULL;
        control->job_count--;
    }
    pthread_mutex_unlock(&control->lock);
    return job;
}

void tide__jobs_refuse(struct tide_control *control)
{
    struct tide__job *job;

    while ((job = job_next(control)) != NULL)
        tide__job_reply(job, TIDE_ERR_UNAVAILABLE, "this node is stopping", NULL);
}

static void detect_pause(struct tide_control *control)
{
    const int64_t now_ms = tide_clock_mono_ms();

    if (control->reconciled_ms != 0 && now_ms - control->reconciled_ms > PAUSE_MS) {
        pthread_mutex_lock(&control->lock);
        if (control->leading_since_ms != 0)
            control->leading_since_ms = now_ms;
        pthread_mutex_unlock(&control->lock);
    }
    control->reconciled_ms = now_ms;
}

/* Looks after the replica of group 0. Returns the milliseconds until that is due again. */
static int64_t maintain(struct tide_control *control)
{
    const struct tide_cluster_map *map = tide_cluster_view_saved_map(control->view);
    const bool is_quiet = tide__group0_maintain(control->group0, map);

    tide_cluster_view_release(control->view, map);
    return is_quiet ? MAINTAIN_QUIESCENT_MS : MAINTAIN_MS;
}

void tide__reconcile_metrics_register(void)
{
    tide_metric_register(&steps_total);
    tide_metric_register(&requests_total);
    tide_metric_register(&control_is_leader);
    tide_metric_register(&unreachable_nodes);
    tide_metric_register(&moving_shards);
}

int64_t tide__reconcile(void *context)
{
    struct tide_control *control = context;
    struct tide__job *job;
    int64_t maintain_ms, step_ms;

    if (tide_worker_stopping(control->reconciler))
        return MAINTAIN_MS;
    detect_pause(control);
    maintain_ms = maintain(control);
    job = job_next(control);
    if (job != NULL && job->recover != NULL)
        tide__recover_handle(control, job);
    else if (job != NULL)
        job_do(control, job);
    if (tide_clock_mono_ms() >= control->step_at_ms || tide_idle_check() != 0) {
        const int64_t wait_ms = step(control);

        control->step_at_ms = tide_clock_mono_ms() + wait_ms;
    }
    if (job != NULL)
        return 0;
    step_ms = control->step_at_ms - tide_clock_mono_ms();
    /* Only the leader wakes for its next step. On other nodes, steps just set metrics. */
    if (tide__group0_term(control->group0) == 0 || step_ms >= maintain_ms)
        return maintain_ms;
    return step_ms > 0 ? step_ms : 1;
}
