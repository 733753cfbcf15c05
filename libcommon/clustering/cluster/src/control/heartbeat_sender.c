/* The reporting thread. Once or twice a second it reports to the control leader, and once a second
 * it gives all watchers a keepalive. While no shard changes, reports leave out the shards, which
 * the leader knows from an earlier one. If the map has another address for this node, it reports
 * the right one to the cluster, unless a process there has the same identity. */
#include "control_private.h"
#include "health_peers_private.h"

#include "tide/base/clock.h"
#include "tide/base/hash.h"
#include "tide/base/idle.h"
#include "tide/base/log.h"
#include "tide/proto/proto.h"
#include "tide/raft/node.h"

#define REPORT_MS 450
/* The same for a node with many replicas, for which reports cost more. Less than LOST_MS
 * (report_table.c). */
#define REPORT_MANY_MS 900
#define MANY 256
/* Shortest time between two unchanged reports, and between two keepalives. With the pauses
 * above, the thread sends them every 900 ms. gRPC pings after a second of silence, so this saves
 * the pings of watchers. */
#define RETRY_MS 800
#define CALL_MS 1000
/* An ingester that is refused calls again within this time. */
#define FOREIGN_MS 5000
#define LOG_INTERVAL_MS 10000

static void log_failure(struct tide__reporter *reporter, const char *what, enum tide_err err,
                        const char *reason)
{
    int64_t now_ms = tide_clock_mono_ms();

    if (now_ms < reporter->log_at_ms)
        return;
    reporter->log_at_ms = now_ms + LOG_INTERVAL_MS;
    tide_log(TIDE_LOG_WARN, "cluster", what, "error=%s",
             reason[0] != '\0' ? reason : tide_err_text(err));
}

/* Returns the connection to the control leader, or to a node that might lead it. NULL: it is this
 * node, or there is no such node. */
static struct tide_rpc_channel *leader_channel(struct tide__reporter *reporter,
                                               const struct tide_cluster_map *map)
{
    struct tide_control *control = reporter->control;
    uint32_t leader = tide_cluster_view_leader(control->view, TIDE_CLUSTER_CONTROL, NULL);

    if (leader == 0 && map->control.replica_count > 0)
        leader = TIDE_RAFT_NODE_OF(
            map->control.replicas[reporter->turn++ % map->control.replica_count].id);
    if (leader == 0 || leader == control->identity.node)
        return NULL;
    return tide_cluster_view_channel(control->view, leader);
}

static uint64_t state_of(const Cluster__ShardReport *group0)
{
    struct tide_buf bytes = {0};
    uint64_t hash;

    if (group0 == NULL)
        return 0;
    tide_proto_write(group0, &bytes);
    hash = tide_hash64(tide_buf_view(&bytes), 0);
    tide_buf_deinit(&bytes);
    return hash;
}

/* Adds group 0 to the report, after all shards. */
static enum tide_err add_group0(struct tide_arena *arena, Cluster__ShardReport *group0,
                                Cluster__Report *report)
{
    Cluster__ShardReport **shards;

    if (group0 == NULL)
        return TIDE_OK;
    shards = tide_arena_new_array(arena, report->n_shards + 1, sizeof(Cluster__ShardReport *));
    if (shards == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_copy(shards, report->shards, report->n_shards * sizeof(Cluster__ShardReport *));
    shards[report->n_shards++] = group0;
    report->shards = shards;
    return TIDE_OK;
}

/* Returns the number in a response to a report; 0: it has none. */
static uint64_t number_read(struct tide_slice response)
{
    struct tide_arena *arena;
    enum tide_err err;
    const Cluster__ReportResponse *reported =
        tide_proto_read_new(&cluster__report_response__descriptor, response, &arena, &err);
    const uint64_t number = reported == NULL ? 0 : reported->number;

    tide_arena_free(arena);
    return number;
}

/* Sends a report, or keeps it if this node leads group 0. Takes over arena, which holds it. */
static void send_report(struct tide__reporter *reporter, const struct tide_cluster_map *map,
                        Cluster__Report *report, struct tide_arena *arena)
{
    struct tide_control *control = reporter->control;
    const bool leads = tide__group0_term(control->group0) != 0;
    /* The leader asks, too: if its Raft thread gets stuck, no step-down marks the end of its term.
     */
    const bool lost_quorum = tide__control_lost_quorum(control);
    const uint64_t number =
        report->shards_unchanged_since != 0 ? report->shards_unchanged_since : report->number;
    struct tide_rpc_channel *channel;
    struct tide_buf request = {0}, response = {0};
    struct tide_diag diag = {""};
    enum tide_err err;

    reporter->known = 0;
    if (!leads)
        tide_proto_write(report, &request);
    if (leads)
        reporter->known = tide__reports_store(control, report, arena);
    else if (lost_quorum)
        (void)tide__reports_store(control, report, arena);
    else
        tide_arena_free(arena);
    if (leads)
        return;
    channel = leader_channel(reporter, map);
    err = channel == NULL ? TIDE_ERR_UNAVAILABLE : tide_buf_ok(&request);
    if (err == TIDE_OK)
        err =
            tide_rpc_call_wait(channel, TIDE__CLUSTER_REPORT, &request, CALL_MS, &response, &diag);
    if (err == TIDE_OK && number_read(tide_buf_view(&response)) == number)
        reporter->known = number;
    if (err == TIDE_ERR_INVALID)
        log_failure(reporter, "the cluster rejects reports from this node", err, diag.text);
    tide_buf_deinit(&request);
    tide_buf_deinit(&response);
}

static void add_foreign_caller(struct tide_control *control, struct tide_arena *arena,
                               Cluster__Report *out)
{
    const char *address = NULL;

    pthread_mutex_lock(&control->lock);
    if (control->caller_is_foreign && tide_clock_mono_ms() < control->called_ms + FOREIGN_MS)
        address = tide_arena_printf(arena, "%s", control->caller);
    pthread_mutex_unlock(&control->lock);
    if (address != NULL)
        out->foreign_caller = (char *)(uintptr_t)address;
}

/* Fills a report. It leaves out the shards if the leader knows them and they have not changed. */
static enum tide_err fill(struct tide__reporter *reporter, struct tide_arena *arena,
                          Cluster__Report *out)
{
    struct tide_control *control = reporter->control;
    const uint32_t leader = tide_cluster_view_leader(control->view, TIDE_CLUSTER_CONTROL, NULL);
    Cluster__ShardReport *group0 = tide__group0_report(control->group0, arena);
    const uint64_t group0_state = state_of(group0);
    enum tide_err err;

    atomic_store(&control->is_deposed,
                 leader != control->identity.node &&
                     tide_raft_fault_blocks_loop(tide_raft_node_fault(control->node)));
    cluster__report__init(out);
    out->number = ++reporter->number;
    if (leader == reporter->known_to && group0_state == reporter->group0_state)
        out->shards_unchanged_since = reporter->known;
    reporter->known_to = leader;
    err = control->report(control->context, arena, out);
    out->node = control->identity.node;
    out->clock_ms = tide_clock_wall_ms();
    out->declaration_hash = tide__declaration_get(control, NULL);
    add_foreign_caller(control, arena, out);
    if (err == TIDE_OK && out->shards_unchanged_since != 0)
        return TIDE_OK;
    reporter->known = 0; /* Until this report has arrived. */
    if (err != TIDE_OK)
        return err;
    reporter->group0_state = group0_state;
    return add_group0(arena, group0, out);
}

/* Returns when the next report is due. */
static int64_t report(struct tide__reporter *reporter)
{
    struct tide_control *control = reporter->control;
    const struct tide_cluster_map *map = tide_cluster_view_map(control->view);
    struct tide_arena *arena = tide_arena_new(0);
    Cluster__Report *out = arena == NULL ? NULL : tide_arena_alloc(arena, sizeof(*out));
    const enum tide_err err =
        out == NULL || map == NULL ? TIDE_ERR_UNAVAILABLE : fill(reporter, arena, out);
    const int64_t now_ms = tide_clock_mono_ms();
    int64_t wait_ms = REPORT_MS;

    if (err == TIDE_OK &&
        (out->shards_unchanged_since == 0 || now_ms - reporter->sent_ms >= RETRY_MS)) {
        if (out->n_shards > MANY)
            wait_ms = REPORT_MANY_MS;
        reporter->sent_ms = now_ms;
        send_report(reporter, map, out, arena);
    } else {
        tide_arena_free(arena); /* The next report is due soon. */
    }
    if (reporter->known == 0)
        tide_idle_note_busy("the control leader has not got the last one");
    tide_cluster_view_release(control->view, map);
    return wait_ms;
}

/* Reports to the cluster the address of this node and what has changed with its program. */
static void announce_address(struct tide__reporter *reporter, const struct tide_cluster_map *map)
{
    struct tide_control *control = reporter->control;
    struct tide_buf request = {0}, response = {0};
    struct tide_rpc_channel *channel;
    struct tide_diag diag = {""};
    Cluster__JoinRequest join;
    enum tide_err err;

    tide__control_join_request(control, &join);
    tide_proto_write(&join, &request);
    err = tide_buf_ok(&request);
    channel = leader_channel(reporter, map);
    if (err == TIDE_OK && tide__group0_term(control->group0) != 0)
        tide__join_submit(control, NULL, tide_buf_view(&request));
    else if (err == TIDE_OK && channel != NULL)
        err = tide_rpc_call_wait(channel, TIDE__CLUSTER_JOIN, &request, CALL_MS, &response, &diag);
    if (err != TIDE_OK)
        log_failure(reporter, "failed to announce this node's address to the cluster; retrying",
                    err, diag.text);
    tide_buf_deinit(&request);
    tide_buf_deinit(&response);
}

/* Returns whether another process that runs at this address has the identity of this one. */
static bool has_duplicate(struct tide__reporter *reporter, const char *address)
{
    const struct tide_control *control = reporter->control;
    struct tide_buf request = {0}, response = {0};
    struct tide_rpc_channel *channel = NULL;
    struct tide_arena *arena = NULL;
    const Cluster__Hello *hello = NULL;
    enum tide_err err = tide_rpc_channel_new(control->env, address, &channel);
    bool same;

    if (err == TIDE_OK)
        err = tide_rpc_call_wait(channel, TIDE__CLUSTER_HELLO, &request, CALL_MS, &response, NULL);
    if (err == TIDE_OK)
        hello = tide_proto_read_new(&cluster__hello__descriptor, tide_buf_view(&response), &arena,
                                    &err);
    same = err == TIDE_OK && tide__hello_valid(hello) &&
           hello->state == CLUSTER__HELLO__STATE__MEMBER && hello->node == control->identity.node &&
           hello->process != tide_cluster_view_process_id(control->view) &&
           memcmp(hello->cluster_id.data, control->identity.cluster_id,
                  sizeof(control->identity.cluster_id)) == 0;
    tide_arena_free(arena);
    tide_buf_deinit(&request);
    tide_buf_deinit(&response);
    tide_rpc_channel_free(channel);
    return same;
}

/* Two processes with one identity would both vote and acknowledge, and could lose samples. */
static void exit_as_duplicate(struct tide__reporter *reporter, const char *address)
{
    struct tide_diag why = {""};

    tide_diag_set(&why,
                  "%s is a copy of the data directory of node %u, which runs at %s: start with an "
                  "empty directory",
                  reporter->control->data_dir, reporter->control->identity.node, address);
    tide__cluster_view_exclude(reporter->control->view, &why);
}

/* Tells the Raft node with which other nodes it exchanges probes, if the map has changed. */
static void update_peers(struct tide__reporter *reporter, const struct tide_cluster_map *map)
{
    struct tide_control *control = reporter->control;
    uint32_t peers[TIDE_RAFT_PEERS_MAX];
    uint32_t count;

    if (map == NULL || map->version == reporter->peers_version)
        return;
    reporter->peers_version = map->version;
    count = tide__health_peers(map, control->identity.node, peers);
    tide_raft_node_set_peers(control->node, peers, count);
}

static void update(struct tide__reporter *reporter)
{
    struct tide_control *control = reporter->control;
    const struct tide_cluster_map *map = tide_cluster_view_map(control->view);
    const struct tide_cluster_node *self =
        map == NULL ? NULL : tide_cluster_map_node(map, control->identity.node);

    update_peers(reporter, map);
    if (map != NULL && (self == NULL || self->state == TIDE_NODE_REMOVED))
        log_failure(reporter, "this node is decommissioned: stop it", TIDE_ERR_INVALID, "");
    else if (map != NULL && strcmp(self->address, control->advertise) != 0 &&
             has_duplicate(reporter, self->address))
        exit_as_duplicate(reporter, self->address);
    else if (map != NULL &&
             (strcmp(self->address, control->advertise) != 0 ||
              strcmp(self->zone, control->zone) != 0 || self->level != tide_format_supported()))
        announce_address(reporter, map);
    tide_cluster_view_release(control->view, map);
}

int64_t tide__report(void *context)
{
    struct tide__reporter *reporter = context;
    const int64_t now_ms = tide_clock_mono_ms();
    int64_t wait_ms;
    const bool is_due = now_ms >= reporter->alive_at_ms;

    if (is_due) {
        tide__watch_alive(reporter->control);
        reporter->alive_at_ms = now_ms + RETRY_MS;
    }
    wait_ms = report(reporter);
    if (is_due)
        update(reporter);
    wait_ms -= tide_clock_mono_ms() - now_ms;
    /* Never 0, because a worker does not stop then. Calls may take longer than the pauses. */
    return wait_ms > 0 ? wait_ms : 1;
}
