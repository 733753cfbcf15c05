/* Handles the RPCs for reports, joins, commands and the status. An ingester that does not lead
 * group 0 passes joins, commands and requests on to the one that does, once. */
#include "control_private.h"

#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"
#include "tide/cluster/settings.h"
#include "tide/proto/proto.h"
#include "tide/rpc/authorize.h"

#define FORWARD_MS 3000

/* ---- Passing on ---- */

static void forward_done(void *context, enum tide_err err, const char *detail,
                         struct tide_buf *response)
{
    tide_rpc_reply(context, err, detail, response);
}

/* Passes a message on to the control leader, and its response back. Frees arena, which holds the
 * message. */
static void forward(struct tide_control *control, struct tide_rpc_call *call, const char *method,
                    const void *message, struct tide_arena *arena)
{
    uint32_t leader = tide_cluster_view_leader(control->view, TIDE_CLUSTER_CONTROL, NULL);
    struct tide_rpc_channel *channel = NULL;
    int64_t left_ms = tide_rpc_call_left_ms(call);
    struct tide_buf request = {0};

    tide_proto_write(message, &request);
    tide_arena_free(arena);
    if (leader != 0 && leader != control->identity.node)
        channel = tide_cluster_view_channel(control->view, leader);
    if (channel == NULL || tide_buf_ok(&request) != TIDE_OK) {
        tide_buf_deinit(&request);
        tide_rpc_reply(call, TIDE_ERR_UNAVAILABLE, "the control group has no known leader", NULL);
        return;
    }
    tide_rpc_call(channel, method, &request, left_ms < FORWARD_MS ? left_ms : FORWARD_MS,
                  forward_done, call);
}

static bool leads(struct tide_control *control)
{
    bool is_leader;

    pthread_mutex_lock(&control->lock);
    is_leader = control->running && tide__control_leads_locked(control);
    pthread_mutex_unlock(&control->lock);
    return is_leader;
}

/* ---- The audit log ---- */

/* Logs a command, with a line for each of its settings. Each node that gets a command does so: only
 * the first one sees the caller, and a caller could claim that its command was passed on. */
static void audit_command(const struct tide_rpc_call *call, const Cluster__Command *command)
{
    const struct tide_rpc_caller caller = tide_rpc_call_caller(call);
    const ProtobufCEnumDescriptor *types = &cluster__command__what__descriptor;
    const unsigned what = (unsigned)command->what; /* The types are numbered from 0. */
    struct tide_slice settings = tide_proto_slice(command->settings);
    struct tide_setting setting;

    tide_log(TIDE_LOG_INFO, "audit", "received a cluster command",
             "user=%s address=%s command=%s node=%u to_node=%u shard=%u replication=%u force=%d "
             "forwarded=%d",
             caller.name, caller.address,
             what < types->n_values ? types->values[what].name : "unknown", command->node,
             command->to_node, command->shard, command->replication, command->force,
             command->forwarded);
    while (tide_settings_next(&settings, &setting))
        tide_log(
            TIDE_LOG_INFO, "audit", "received a cluster setting",
            "user=%s address=%s key=%.*s value=%.*s", caller.name, caller.address,
            TIDE_SLICE_ARGS(setting.key),
            TIDE_SLICE_ARGS(tide_slice_cut_utf8(setting.value, TIDE__AUDITED_VALUE_BYTES_MAX)));
}

static void audit_recovery(const struct tide_rpc_call *call, uint32_t shard)
{
    const struct tide_rpc_caller caller = tide_rpc_call_caller(call);

    tide_log(TIDE_LOG_INFO, "audit", "received a cluster command",
             "user=%s address=%s command=RECOVER shard=%u", caller.name, caller.address, shard);
}

/* ---- Jobs ---- */

void tide__job_reply(struct tide__job *job, enum tide_err err, const char *detail,
                     struct tide_buf *response)
{
    if (job->call != NULL)
        tide_rpc_reply(job->call, err, detail, response);
    tide_arena_free(job->arena);
}

/* Puts a job into the queue, which takes it over. Returns false if the queue is full or the
 * reconciler thread does not run. */
static bool job_push(struct tide_control *control, struct tide__job *job)
{
    bool pushed;

    pthread_mutex_lock(&control->lock);
    pushed = control->running && control->job_count < TIDE__JOBS_MAX;
    if (pushed) {
        if (control->last_job == NULL)
            control->first_job = job;
        else
            control->last_job->next = job;
        control->last_job = job;
        control->job_count++;
        tide_worker_wake(control->reconciler);
    }
    pthread_mutex_unlock(&control->lock);
    return pushed;
}

/* Queues a copy of the job, or refuses it. Takes over arena, which holds all that the job points
 * to. */
static void job_take(struct tide_control *control, const struct tide__job *job,
                     struct tide_arena *arena)
{
    struct tide__job *kept = tide_arena_alloc(arena, sizeof(*kept));

    if (kept == NULL) {
        if (job->call != NULL)
            tide_rpc_reply(job->call, TIDE_ERR_NO_MEMORY, NULL, NULL);
        tide_arena_free(arena);
        return;
    }
    *kept = *job;
    kept->arena = arena;
    /* The error must not look like that of a lost node, or `recover` would give this one up. */
    if (!job_push(control, kept))
        tide__job_reply(kept, job->recover != NULL ? TIDE_ERR_BUSY : TIDE_ERR_UNAVAILABLE,
                        "this node cannot accept requests now", NULL);
}

static void refuse(struct tide_rpc_call *call, enum tide_err err, const char *detail,
                   struct tide_arena *arena)
{
    if (call != NULL)
        tide_rpc_reply(call, err == TIDE_ERR_NO_MEMORY ? err : TIDE_ERR_INVALID, detail, NULL);
    tide_arena_free(arena);
}

void tide__join_submit(struct tide_control *control, struct tide_rpc_call *call,
                       struct tide_slice request)
{
    struct tide_arena *arena;
    enum tide_err err;
    Cluster__JoinRequest *join =
        tide_proto_read_new(&cluster__join_request__descriptor, request, &arena, &err);

    if (join == NULL || !tide__join_valid(join)) {
        refuse(call, err, "malformed join request", arena);
    } else if (call != NULL && !join->forwarded && !leads(control)) {
        join->forwarded = true;
        forward(control, call, TIDE__CLUSTER_JOIN, join, arena);
    } else {
        job_take(control, &(struct tide__job){.call = call, .join = join}, arena);
    }
}

static void handle_join(void *context, struct tide_rpc_call *call, struct tide_buf *request)
{
    tide__join_submit(context, call, tide_buf_view(request));
}

static void handle_admin(void *context, struct tide_rpc_call *call, struct tide_buf *request)
{
    struct tide_control *control = context;
    struct tide__job job = {.call = call};
    struct tide_arena *arena;
    enum tide_err err;
    Cluster__Command *command =
        tide_proto_read_new(&cluster__command__descriptor, tide_buf_view(request), &arena, &err);

    if (command != NULL)
        audit_command(call, command);
    if (command != NULL && !command->forwarded && !leads(control)) {
        command->forwarded = true;
        forward(control, call, TIDE__CLUSTER_ADMIN, command, arena);
    } else if (command == NULL || !tide__command_read(command, &job.command)) {
        refuse(call, err,
               "malformed command, or one that this version of Tidemark does not support", arena);
    } else {
        job_take(control, &job, arena);
    }
}

/* Returns whether this is the node. It may also be an empty one that has got its address. */
static bool is_node(struct tide_control *control, uint32_t node)
{
    bool same;

    pthread_mutex_lock(&control->lock);
    same = control->state == CLUSTER__HELLO__STATE__MEMBER && control->identity.node == node;
    pthread_mutex_unlock(&control->lock);
    return same;
}

static void handle_recover(void *context, struct tide_rpc_call *call, struct tide_buf *request)
{
    struct tide_control *control = context;
    struct tide_arena *arena;
    enum tide_err err;
    const Cluster__RecoverRequest *recover = tide_proto_read_new(
        &cluster__recover_request__descriptor, tide_buf_view(request), &arena, &err);

    if (recover != NULL &&
        (recover->alone != NULL || recover->map.len > 0)) /* Otherwise it only asks. */
        audit_recovery(call, recover->shard);
    if (recover == NULL)
        refuse(call, err, "malformed recovery request", arena);
    else if (!is_node(control, recover->node))
        refuse(call, TIDE_ERR_INVALID, "the request is addressed to a different node", arena);
    else
        job_take(control, &(struct tide__job){.call = call, .recover = recover}, arena);
}

/* ---- Reports ---- */

static void handle_report(void *context, struct tide_rpc_call *call, struct tide_buf *request)
{
    struct tide_control *control = context;
    struct tide_cluster_map *map = tide__group0_map(control->group0);
    const bool leading = map != NULL && leads(control);
    const struct tide_cluster_node *node;
    struct tide_arena *arena;
    struct tide_diag diag = {""};
    enum tide_err err;
    struct tide_buf response = {0};
    Cluster__ReportResponse reported;
    Cluster__Report *report =
        tide_proto_read_new(&cluster__report__descriptor, tide_buf_view(request), &arena, &err);

    if (err == TIDE_OK)
        err = tide__report_check(report, &diag);
    if (err == TIDE_ERR_CORRUPT)
        err = tide_diag_err(&diag, TIDE_ERR_INVALID, "malformed report");
    if (err == TIDE_OK && leading) {
        node = tide_cluster_map_node(map, report->node);
        if (node == NULL || node->state == TIDE_NODE_REMOVED)
            err = tide_diag_err(&diag, TIDE_ERR_INVALID, "this node is decommissioned");
    }
    cluster__report_response__init(&reported);
    if (err == TIDE_OK && (leading || tide__control_lost_quorum(control)))
        reported.number = tide__reports_store(control, report, arena);
    else
        tide_arena_free(arena);
    tide_proto_write(&reported, &response);
    tide_rpc_reply(call, err == TIDE_OK && !leading ? TIDE_ERR_NOT_LEADER : err, diag.text,
                   &response);
    tide_cluster_map_free(map);
}

/* ---- Status ---- */

static bool misses_reports(const struct tide_cluster_map *map,
                           const struct tide_placement_node *known)
{
    bool silent = false;

    for (uint32_t i = 0; i < map->node_count; i++)
        silent = silent || (map->nodes[i].state != TIDE_NODE_REMOVED && !known[i].alive);
    return silent;
}

/* Appends a Status message. Reports are borrowed from known. */
static void status_write(struct tide_control *control, const struct tide_cluster_map *map,
                         uint32_t leader, const struct tide_placement_node *known,
                         const int64_t *ms_ago, struct tide_buf *out)
{
    struct tide__process *processes = NULL;
    size_t process_count = 0;
    Cluster__NodeStatus nodes[TIDE_CLUSTER_NODES_MAX], *list[TIDE_CLUSTER_NODES_MAX];
    Cluster__Status status;
    struct tide_buf bytes = {0};
    uint32_t unplaced[TIDE_RESOURCES] = {0};
    struct tide_diag refusal = tide__settings_refusal(control);

    if (tide_placement_unplaced(map, known, map->node_count, unplaced) != TIDE_OK)
        out->failed = true;
    cluster__status__init(&status);
    status.unplaced_for_disk = unplaced[TIDE_RESOURCE_DISK];
    status.unplaced_for_memory = unplaced[TIDE_RESOURCE_MEMORY];
    status.control_leader = leader;
    if (leader != 0)
        status.settings_refusal = refusal.text;
    status.format_left_ms = (uint64_t)tide__format_left_ms(control, map);
    status.nodes = list;
    for (uint32_t i = 0; i < map->node_count; i++) {
        Cluster__NodeStatus *node = status.nodes[status.n_nodes++] = &nodes[i];

        cluster__node_status__init(node);
        node->id = known[i].id;
        node->alive = known[i].alive;
        node->alive_ms = (uint64_t)tide__control_node_liveness(control, node->id).alive_ms;
        node->report = (Cluster__Report *)(uintptr_t)known[i].report;
        node->reported_ms_ago = ms_ago[i] > 0 ? (uint64_t)ms_ago[i] : 0;
    }
    if (tide__processes(control, map, &processes, &process_count) == TIDE_OK)
        status.processes = tide_mem_array(process_count + 1, sizeof(Cluster__Process *));
    for (size_t i = 0; i < process_count && status.processes != NULL; i++)
        status.processes[status.n_processes++] = &processes[i].message;
    tide_cluster_map_encode(map, &bytes);
    status.map = tide_proto_bytes(tide_buf_view(&bytes));
    tide_proto_write(&status, out);
    out->failed = out->failed || bytes.failed || status.processes == NULL;
    tide_mem_free(status.processes);
    tide_mem_free(processes);
    tide_buf_deinit(&bytes);
}

/* Appends the status of the cluster. Errors: TIDE_ERR_UNAVAILABLE: the control leader does not know
 * yet which nodes are alive; TIDE_ERR_NO_MEMORY. */
static enum tide_err status_make(struct tide_control *control, const struct tide_cluster_map *map,
                                 uint32_t leader, struct tide_buf *out)
{
    struct tide_placement_node known[TIDE_CLUSTER_NODES_MAX];
    struct tide__shared_report *kept[TIDE_CLUSTER_NODES_MAX];
    int64_t ms_ago[TIDE_CLUSTER_NODES_MAX];
    const bool is_established = tide__reports_known(control, map, known, kept, ms_ago);
    enum tide_err err = TIDE_OK;

    /* A node that has just begun or ceased to lead also lacks the reports of live nodes. */
    if (leader != 0 && !is_established && misses_reports(map, known))
        err = TIDE_ERR_UNAVAILABLE;
    else
        status_write(control, map, leader, known, ms_ago, out);
    tide__reports_release(control, kept, map->node_count);
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}

/* An empty ingester at the address of a lost one has a map, too. But the survivors may not report
 * to it, so its status would hide them. */
static bool is_member(struct tide_control *control)
{
    bool has_joined;

    pthread_mutex_lock(&control->lock);
    has_joined = control->state == CLUSTER__HELLO__STATE__MEMBER;
    pthread_mutex_unlock(&control->lock);
    return has_joined;
}

/* Appends the status of the cluster if this node knows it. Errors: TIDE_ERR_NOT_LEADER: another
 * node knows it; those of status_make(). */
static enum tide_err status_here(struct tide_control *control, struct tide_buf *out)
{
    struct tide_cluster_map *map = tide__group0_map(control->group0);
    const struct tide_cluster_map *seen;
    enum tide_err err = TIDE_ERR_NOT_LEADER;

    if (map != NULL) {
        err = status_make(control, map, control->identity.node, out);
    } else if (is_member(control) && tide__control_lost_quorum(control)) {
        seen = tide_cluster_view_map(control->view);
        err = seen == NULL ? TIDE_ERR_UNAVAILABLE : tide_cluster_map_copy(seen, &map);
        tide_cluster_view_release(control->view, seen);
        if (err == TIDE_OK)
            err = status_make(control, map, 0, out);
    }
    tide_cluster_map_free(map);
    return err;
}

enum tide_err tide_control_status(struct tide_control *control, struct tide_cluster_status *out,
                                  struct tide_diag *diag)
{
    struct tide_buf bytes = {0};
    enum tide_err err =
        tide__control_is_new_leader(control)
            ? tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                            "the control leader does not know yet which nodes are alive")
            : status_here(control, &bytes);

    if (err == TIDE_OK)
        err = tide__status_read(tide_buf_view(&bytes), out, diag);
    tide_buf_deinit(&bytes);
    return err;
}

static void handle_status(void *context, struct tide_rpc_call *call, struct tide_buf *request)
{
    struct tide_control *control = context;
    struct tide_buf response = {0};
    struct tide_arena *arena;
    enum tide_err err;
    Cluster__StatusRequest *asked = tide_proto_read_new(&cluster__status_request__descriptor,
                                                        tide_buf_view(request), &arena, &err);

    if (asked == NULL) {
        refuse(call, err, "malformed status request", arena);
        return;
    }
    err = status_here(control, &response);
    if (err == TIDE_ERR_NOT_LEADER && !asked->forwarded) {
        asked->forwarded = true;
        forward(control, call, TIDE__CLUSTER_STATUS, asked, arena);
        return;
    }
    tide_arena_free(arena);
    tide_rpc_reply(call, err, err == TIDE_OK ? NULL : tide_err_text(err), &response);
}

enum tide_err tide__services_register(struct tide_control *control, struct tide_rpc_server *server)
{
    const struct tide_rpc_unary methods[] = {
        {.method = TIDE__CLUSTER_JOIN, .handle = handle_join, .context = control},
        {.method = TIDE__CLUSTER_ADMIN, .handle = handle_admin, .context = control},
        {.method = TIDE__CLUSTER_RECOVER, .handle = handle_recover, .context = control},
        {.method = TIDE__CLUSTER_REPORT, .handle = handle_report, .context = control},
        {.method = TIDE__CLUSTER_STATUS, .handle = handle_status, .context = control}};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < sizeof(methods) / sizeof(methods[0]) && err == TIDE_OK; i++)
        err = tide_rpc_server_unary(server, &methods[i]);
    return err;
}
