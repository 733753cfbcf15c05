#include "ingester_node.h"

#include "attach.h"
#include "exemplar_traces.h"
#include "memory_management.h"
#include "process.h"
#include "pushdown_setup.h"
#include "store_migration.h"
#include "supported_signals.h"
#include "tide/admin/cluster_status.h"
#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"
#include "tide/base/metrics.h"
#include "tide/base/worker.h"
#include "tide/cluster/conversion.h"
#include "tide/cluster/declaration.h"
#include "tide/ingest/ingest.h"
#include "tide/ingester/attach.h"
#include "tide/ingester/shard_service.h"
#include "tide/logengine/read_ops.h"
#include "tide/logingest/logingest.h"
#include "tide/peerstore/peerstore.h"
#include "tide/shardrpc/client.h"
#include "tide/shardrpc/fetch.h"
#include "tide/shardrpc/push.h"
#include "tide/shardrpc/raft_transport.h"
#include "tide/traceengine/read_ops.h"
#include "tide/traceingest/traceingest.h"

#include "tide/shardrpc/read_server.h"

#include "cluster.pb-c.h"

#include <stdio.h>

/* Time limit for transferring leadership before this node stops. It takes one or two rounds of
 * messages for each shard. If it fails, the writers of that shard wait for an election. */
#define HAND_OVER_MS 3000
/* Calls under way may take this long to end. Then they are canceled. */
#define SERVER_GRACE_MS 300

/* Time limit for the cluster to agree on a block store. */
#define MARK_MS 5000
#define MARK_POLL_MS 50
/* Time limit for the status of the cluster in a readiness probe. Kubernetes waits for a second. */
#define STATUS_MS 800
/* Pause after that has failed, so that such probes do not hold up those for liveness. */
#define STATUS_RETRY_MS 1500
#define JOIN_CHECK_MS 5000

struct node {
    const struct tide_config *config;
    struct cluster_settings *cluster_settings;
    struct tide_rpc_env *env;
    struct tide_cluster_view *view;
    struct tide_peerstore *blocks;
    struct tide_node_identity identity;
    int64_t joined_ms; /* By tide_clock_mono_ms(). */
    struct tide_control *control;
    struct tide_rpc_server *server;
    struct tide_raft_rpc *peers;
    struct tide_fetch_server *fetch;
    struct tide_push_server *push;
    struct tide_read_server *read;
    struct tide_shard_service *shard_service;
    struct tide_ingester_readiness readiness;
    struct tide_source heads; /* Reads through the readiness check. */
    struct pushdown *pushdown;
    struct tide_logs_source logs_source; /* Reads through the readiness check. */
    struct tide_logs_local logs;
    struct tide_traces_source traces_source; /* Reads through the readiness check. */
    struct tide_traces_local traces;
    bool control_started;
    _Atomic bool was_complete;       /* It has had all its blocks since it started. */
    _Atomic int64_t status_retry_ms; /* By tide_clock_mono_ms(). */
    struct tide_worker *join_check;  /* NULL unless the node was joining at its start. */
    struct tide_alarms *alarms;
    struct tide_ingester *ingester;
    struct tide_compactor *compactor;
    struct exemplar_traces exemplar_traces; /* For the compactor. */
    struct tide_shard_compactor shard_compactor;
};

/* ---- What control, the ingester and the peers call ---- */

static bool reads_are_suspect(void *context)
{
    const struct node *self = context;

    return tide_peerstore_reads(self->blocks) != TIDE_PEERSTORE_READS_OK;
}

static enum tide_err report(void *context, struct tide_arena *arena, Cluster__Report *out)
{
    struct node *self = context;
    struct tide_ingester *ingester = tide_ingester_readiness_get(&self->readiness);
    const enum tide_err err =
        ingester == NULL ? TIDE_ERR_UNAVAILABLE : tide_ingester_report(ingester, arena, out);

    if (err != TIDE_OK)
        return err;
    tide_raft_node_set_reads_stalled(tide_ingester_raft(ingester),
                                     tide_peerstore_reads(self->blocks) ==
                                         TIDE_PEERSTORE_READS_STALLED);
    out->memory_limit_bytes = tide_memory_budget_stats().write_limit_bytes;
    out->settings_mismatched = cluster_settings_mismatches(self->cluster_settings);
    out->no_compactor =
        tide_objects_is_configured(cluster_settings_objects(self->cluster_settings)) &&
        !cluster_settings_ingesters_compact(self->cluster_settings) &&
        tide_shard_service_lacks_compactor(self->shard_service);
    return TIDE_OK;
}

static void led(void *context, uint32_t shard, uint64_t term, bool leads)
{
    struct node *self = context;

    tide_control_set_leadership(self->control, shard, term, leads);
}

static bool clock_of(void *context, uint32_t node, int64_t *clock_ms)
{
    struct node *self = context;

    if (node != self->identity.node)
        return tide_raft_rpc_clock(self->peers, node, clock_ms);
    *clock_ms = tide_clock_wall_ms();
    return true;
}

/* Returns whether the name of a file is that of a block, and not of a checkpoint. */
static bool is_block(const char *name)
{
    return strchr(name, '/') != NULL;
}

static enum tide_err fetch(void *context, uint32_t node, uint32_t shard, const char *name,
                           const char *path, const _Atomic bool *stop, struct tide_diag *diag)
{
    struct node *self = context;

    return tide_fetch(self->view, node, shard, name, path,
                      is_block(name) ? self->config->copy_bytes_per_s : 0, stop, diag);
}

static enum tide_err blocks_status(void *context, uint32_t node, uint32_t shard,
                                   const struct tide_block_file *files, size_t count,
                                   enum tide_block_presence *claims, struct tide_diag *diag)
{
    struct node *self = context;

    return tide_shard_blocks_held(self->view, node, shard, files, count, claims, diag);
}

static uint32_t leader(void *context, uint32_t shard)
{
    const struct node *self = context;

    return tide_cluster_view_leader(self->view, shard, NULL);
}

static bool is_leaderless(void *context, uint32_t shard)
{
    const struct node *self = context;

    return tide_cluster_view_is_leaderless(self->view, shard);
}

static enum tide_err list_blocks(void *context, uint32_t shard,
                                 const struct tide_catalog_sink *sink,
                                 const struct tide_catalog_sink *claims, uint32_t *routing_epoch,
                                 struct tide_diag *diag)
{
    const struct node *self = context;
    const struct tide_cluster_catalog from = {.view = self->view};
    uint64_t index;

    return tide_cluster_catalog_list(&from, shard, sink, claims, &index, routing_epoch, diag);
}

static enum tide_err quotas(void *context, uint32_t node, bool more,
                            const struct tide_quotas *request, struct tide_arena *arena,
                            struct tide_quotas *answer, struct tide_diag *diag)
{
    const struct node *self = context;

    return tide_shard_quotas(self->view, node, more, request, arena, answer, diag);
}

static enum tide_err evict(void *context, uint32_t node, bool spares_live, struct tide_diag *diag)
{
    const struct node *self = context;

    return tide_shard_evict(self->view, node, spares_live, diag);
}

static void block_suspect(void *context, const char *name)
{
    struct node *self = context;
    struct tide_ingester *ingester = tide_ingester_readiness_get(&self->readiness);

    if (ingester != NULL)
        tide_ingester_block_suspect(ingester, name);
}

/* Opens a checkpoint or a block for another node. Only names of blocks have a '/'. */
static enum tide_err open_file(void *context, uint32_t shard, const char *name,
                               struct tide_fragment_reader **out)
{
    struct node *self = context;
    struct tide_ingester *ingester = tide_ingester_readiness_get(&self->readiness);

    if (is_block(name)) {
        uint64_t size = 0;
        int fd = -1;
        const enum tide_err err = tide_peerstore_open(self->blocks, name, &fd, &size);

        return err == TIDE_OK ? tide_fragment_reader_adopt(fd, size, name, out) : err;
    }
    return ingester == NULL ? TIDE_ERR_UNAVAILABLE
                            : tide_ingester_checkpoint_file(ingester, shard, name, out);
}

/* Implements tide_fetch_response_func. */
static bool slowest_response(void *context, int64_t *response_ms)
{
    struct node *self = context;
    struct tide_ingester *ingester = tide_ingester_readiness_get(&self->readiness);

    if (ingester == NULL)
        return false;
    *response_ms = tide_raft_node_slowest_response_ms(tide_ingester_raft(ingester));
    return true;
}

static void receive(void *context, uint32_t from, struct tide_buf *frame)
{
    struct node *self = context;
    struct tide_ingester *ingester = tide_ingester_readiness_get(&self->readiness);

    if (ingester == NULL)
        tide_buf_deinit(frame); /* Raft sends again what matters. */
    else if (tide_raft_receive(tide_ingester_raft(ingester), from, frame) != TIDE_OK)
        tide_log(TIDE_LOG_WARN, "tidemark", "dropped an unreadable Raft frame", "from=%u", from);
}

/* Implements tide_ingester_cluster.store_id: all ingesters of the cluster agree on one store by
 * its map. */
static enum tide_err store_id(void *context, uint64_t proposed, uint64_t *store_id,
                              struct tide_diag *diag)
{
    struct node *self = context;
    const struct tide_cluster_command order = {.what = TIDE_CLUSTER_SET_STORE_ID,
                                               .store_id = proposed};
    const int64_t deadline_ms = tide_clock_mono_ms() + MARK_MS;
    enum tide_err err = TIDE_OK;

    while (true) {
        const struct tide_cluster_map *map = tide_cluster_view_saved_map(self->view);

        *store_id = map->store_id;
        tide_cluster_view_release(self->view, map);
        if (*store_id != 0 || proposed == 0)
            return TIDE_OK;
        err = tide_cluster_command(self->view, &order, MARK_MS, diag);
        if (err != TIDE_OK)
            return err;
        if (tide_clock_mono_ms() >= deadline_ms)
            return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                                 "the cluster has not agreed on a block store yet");
        tide_clock_sleep_ms(MARK_POLL_MS); /* Wait until the new map has arrived. */
    }
}

/* Implements tide_control_options.validate_settings. */
static enum tide_err validate_settings(void *context, const struct tide_cluster_map *map,
                                       const struct tide_cluster_command *command,
                                       struct tide_cluster_map *next, struct tide_diag *diag)
{
    const struct node *self = context;
    struct tide_buf normalized = {0};
    enum tide_err err =
        tide_config_settings_normalize(tide_buf_view(&next->settings), &normalized, diag);

    tide_buf_deinit(&next->settings);
    next->settings = normalized;
    if (err == TIDE_OK)
        err = store_migration_check_requested(map, command, tide_buf_view(&normalized), diag);
    if (err == TIDE_OK && map->has_cold_store && !next->has_cold_store &&
        tide_cluster_map_has_tiering(next))
        err = tide_ingester_check_cold_store(self->ingester, diag);
    if (err != TIDE_OK)
        return err;
    return store_migration_plan(self->config, map, command != NULL && command->force, next, diag);
}

/* Implements tide_control_options.describe_store. */
static enum tide_err describe_store(void *context, struct tide_store_description *out,
                                    struct tide_diag *diag)
{
    const struct node *self = context;

    return attach_describe(self->config, out, diag);
}

/* Implements tide_ingester_cluster.answered. */
static void answered(void *context)
{
    const struct node *self = context;

    tide_push_server_flush(self->push);
}

/* ---- Opening ---- */

static enum tide_err make_control(struct node *self, struct tide_diag *diag)
{
    const struct tide_config *c = self->config;
    const struct tide_control_options options = {.view = self->view,
                                                 .env = self->env,
                                                 .data_dir = c->data_dir,
                                                 .advertise = c->advertise,
                                                 .zone = c->zone,
                                                 .seeds = c->seeds.items,
                                                 .seed_count = (uint32_t)c->seeds.count,
                                                 .shard_count = c->shards,
                                                 .replication = c->replication,
                                                 .settings = tide_buf_view(&c->cluster_settings),
                                                 .describe_store = describe_store,
                                                 .validate_settings = validate_settings,
                                                 .placement = {.moves_max = c->moves_max,
                                                               .node_moves_max = c->node_moves_max,
                                                               .split_series = c->split_series},
                                                 .only_joins = !attach_may_bootstrap(c),
                                                 .dead_after_ms = c->dead_after_ms,
                                                 .report = report,
                                                 .context = self};

    return tide_control_new(&options, &self->control, diag);
}

/* Sets up what evaluates the parts of queries over this node's shards. */
static enum tide_err open_readers(struct node *self)
{
    enum tide_err err;

    self->heads = tide_ingest_source_when_ready(&self->readiness);
    self->logs_source = tide_logs_ingester_source_when_ready(&self->readiness);
    self->traces_source = tide_traces_ingester_source_when_ready(&self->readiness);
    err = pushdown_open(self->config, self->cluster_settings, &self->heads, &self->pushdown);
    if (err == TIDE_OK) {
        self->logs = (struct tide_logs_local){&self->logs_source, pushdown_engine(self->pushdown)};
        self->traces = (struct tide_traces_local){
            &self->traces_source, tide_engine_pool(pushdown_engine(self->pushdown))};
    }
    tide_metrics_register("tide_logs_query_");
    return err;
}

static enum tide_err serve(struct node *self, struct tide_diag *diag)
{
    /* A query of years may take seconds. Short ones share the processors with it. */
    const struct tide_read_server_options read = {
        .services[TIDE_SIGNAL_METRICS] = {process_signals()->of[TIDE_SIGNAL_METRICS]->reads,
                                          pushdown_source(self->pushdown)},
        .services[TIDE_SIGNAL_LOGS] = {&tide_logs_read_ops, &self->logs},
        .services[TIDE_SIGNAL_TRACES] = {&tide_traces_read_ops, &self->traces},
        .threads = 4 * self->config->query_threads,
        .is_stalled = reads_are_suspect,
        .memory_bytes_max = self->config->query_total_memory_bytes_max,
        .context = self};
    struct tide_rpc_server *server;
    enum tide_err err = tide_rpc_server_new(self->env, &self->server);

    if (err != TIDE_OK)
        return err;
    server = self->server;
    err = tide_control_register(self->control, server);
    if (err == TIDE_OK)
        err = tide_raft_rpc_serve(server, self->peers);
    if (err == TIDE_OK)
        err = tide_fetch_serve(server, open_file, slowest_response, self, &self->fetch);
    if (err == TIDE_OK)
        err = tide_peerstore_serve(self->blocks, server);
    if (err == TIDE_OK)
        err = tide_push_serve(server, self->view, &self->readiness.sink, &self->push);
    if (err == TIDE_OK)
        err = tide_read_serve(server, &read, &self->read);
    if (err == TIDE_OK)
        err = tide_shard_service_new(server, &self->readiness, &self->shard_service);
    if (err == TIDE_OK)
        err = tide_rpc_server_start(server, self->config->rpc_listen, diag);
    return err;
}

/* Returns the configuration with which the shards are opened. The caller calls
 * tide_config_deinit(). */
static enum tide_err start_config(const struct node *self, const struct tide_cluster_map *map,
                                  struct tide_config *out, struct tide_diag *diag)
{
    struct tide_buf declared = {0};
    const enum tide_err err = cluster_settings_config(self->cluster_settings, out, diag);

    /* In a rollout, the map gets new values only after this process has started. */
    if (err == TIDE_OK && tide_cluster_map_declared(map, &declared) == TIDE_OK)
        tide_config_keep_own_start_keys(out, self->config, tide_buf_view(&map->settings),
                                        tide_buf_view(&declared));
    tide_buf_deinit(&declared);
    return err;
}

static enum tide_err open_shards(struct node *self, struct tide_diag *diag)
{
    const struct tide_cluster_map *map = tide_cluster_view_saved_map(self->view);
    const struct tide_ingester_cluster cluster = {
        .node = self->identity.node,
        .identity_seed = self->identity.seed,
        .writer_id = tide_cluster_writer_id(self->identity.cluster_id),
        .transport = tide_raft_rpc_transport(self->peers, self->identity.node),
        .context = self,
        .fetch = fetch,
        .own_blocks = tide_peerstore_local(self->blocks),
        .blocks_status = blocks_status,
        .clock_of = clock_of,
        .store_id = store_id,
        .leader = leader,
        .is_leaderless = is_leaderless,
        .list_blocks = list_blocks,
        .quotas = quotas,
        .evict = evict,
        .led = led,
        .answered = answered};
    struct tide_ingester_options options;
    struct tide_config config;
    enum tide_err err;

    pushdown_identity_seed_set(self->pushdown, self->identity.seed);
    tide_peerstore_node_set(self->blocks, self->identity.node);
    tide_peerstore_suspect_handler_set(self->blocks, block_suspect, self);
    cluster_settings_apply_map(self->cluster_settings, map);
    err = start_config(self, map, &config, diag);
    if (err == TIDE_OK) {
        options =
            process_ingester_options(&config, cluster_settings_objects(self->cluster_settings));
        options.cluster = &cluster;
        options.shard_count = map->shard_count;
        err = tide_ingester_open(&options, &self->ingester, diag);
        tide_config_deinit(&config);
    }
    tide_cluster_view_release(self->view, map);
    if (err != TIDE_OK)
        return err;
    cluster_settings_ingester_set(self->cluster_settings, self->ingester);
    tide_ingester_readiness_set(&self->readiness, self->ingester);
    node_map_changed(self);
    err = tide_control_start(self->control, tide_ingester_raft(self->ingester), diag);
    self->control_started = err == TIDE_OK;
    return err == TIDE_OK ? tide_alarms_new(self->control, &self->alarms) : err;
}

/* Implements tide_compactor_options.on_demand. Ingesters that keep the blocks merge them, too,
 * unless there are processes for that. */
static bool on_demand(void *context)
{
    const struct node *self = context;

    return !cluster_settings_ingesters_compact(self->cluster_settings) ||
           tide_shard_service_has_compactor(self->shard_service);
}

static uint32_t placement_version(void *context)
{
    const struct node *self = context;

    return process_placement_version(self->cluster_settings, self->view);
}

/* Starts merging the blocks of the shards that this node leads. */
static enum tide_err start_compactor(struct node *self, struct tide_diag *diag)
{
    struct tide_compactor_options options =
        process_compactor_options(self->config, self->cluster_settings, self->identity.seed);
    char dir[4096];
    enum tide_err err;

    snprintf(dir, sizeof(dir), "%s/merge-led", self->config->data_dir);
    options.catalog = tide_ingester_catalog(self->ingester);
    self->exemplar_traces =
        (struct exemplar_traces){self->cluster_settings, self->identity.seed, self->view, NULL};
    options.exemplar_traces =
        (struct tide_exemplar_traces){&self->exemplar_traces, exemplar_traces_list};
    options.temp_dir = dir;
    options.on_demand = on_demand;
    options.placement_version = placement_version;
    options.on_demand_context = self;
    err = tide_compactor_new(&options, &self->compactor, diag);
    if (err != TIDE_OK)
        return err;
    self->shard_compactor = tide_admin_shard_compactor(self->compactor);
    tide_shard_service_compactor_set(self->shard_service, &self->shard_compactor);
    return TIDE_OK;
}

/* Implements tide_worker_fn. A join ends when the node is ready, also if nobody probes that. */
static int64_t check_join(void *context)
{
    struct node *self = context;

    (void)!node_ready(self, NULL);
    return atomic_load(&self->was_complete) ? TIDE_WORKER_IDLE : JOIN_CHECK_MS;
}

enum tide_err node_open(const struct tide_config *config, struct cluster_settings *cluster_settings,
                        struct tide_rpc_env *env, struct tide_cluster_view *view,
                        struct tide_peerstore *blocks, const _Atomic bool *stop, struct node **out,
                        struct tide_diag *diag)
{
    struct node *self = tide_mem_new(sizeof(*self));
    enum tide_err err;

    if (self == NULL)
        return TIDE_ERR_NO_MEMORY;
    self->config = config;
    self->cluster_settings = cluster_settings;
    self->env = env;
    self->view = view;
    self->blocks = blocks;
    tide_ingester_readiness_init(&self->readiness, memory_admit);
    err = make_control(self, diag);
    if (err == TIDE_OK)
        err = open_readers(self);
    if (err == TIDE_OK)
        err = tide_raft_rpc_new(env, view, receive, self, &self->peers);
    if (err == TIDE_OK)
        err = serve(self, diag);
    if (err == TIDE_OK)
        err = tide_control_join(self->control, stop, &self->identity, diag);
    self->joined_ms = tide_clock_mono_ms();
    if (err == TIDE_OK) {
        tide_rpc_server_set_node(self->server, self->identity.node);
        err = open_shards(self, diag);
    }
    if (err == TIDE_OK)
        err = start_compactor(self, diag);
    if (err == TIDE_OK && self->identity.is_joining)
        err = tide_worker_new(check_join, self, 1, &self->join_check);
    if (err != TIDE_OK) {
        node_close(self);
        return err;
    }
    tide_log(TIDE_LOG_INFO, "tidemark", "started the cluster node", "node=%u advertise=%s zone=%s",
             self->identity.node, config->advertise, config->zone);
    *out = self;
    return TIDE_OK;
}

void node_close(struct node *self)
{
    if (self == NULL)
        return;
    tide_worker_free(self->join_check);
    tide_alarms_free(self->alarms);
    if (self->compactor != NULL)
        tide_compactor_stop(self->compactor);
    if (self->ingester != NULL)
        tide_ingester_transfer_leadership(self->ingester, HAND_OVER_MS);
    tide_rpc_server_stop(self->server, SERVER_GRACE_MS);
    if (self->control_started)
        tide_control_stop(self->control);
    /* The compactor's threads ask the service until they end. The service uses the compactor only
     * for calls, and all of these have been answered. */
    tide_compactor_free(self->compactor);
    tide_shard_service_free(self->shard_service);
    tide_read_server_free(self->read);
    pushdown_close(self->pushdown);
    tide_fetch_server_free(self->fetch);
    tide_ingester_readiness_set(&self->readiness, NULL);
    cluster_settings_ingester_set(self->cluster_settings, NULL);
    tide_peerstore_suspect_handler_set(self->blocks, NULL, NULL);
    tide_ingester_close(self->ingester);
    tide_push_server_free(self->push); /* The ingester used it to the end. */
    tide_raft_rpc_free(self->peers);
    tide_control_free(self->control);
    tide_mem_free(self);
}

/* ---- Afterwards ---- */

const struct tide_ingester_readiness *node_readiness(const struct node *self)
{
    return &self->readiness;
}

const struct tide_source *node_source(const struct node *self)
{
    return pushdown_source(self->pushdown);
}

struct tide_logs_local node_logs(const struct node *self)
{
    return self->logs;
}

struct tide_traces_local node_traces(const struct node *self)
{
    return self->traces;
}

const struct tide_node_identity *node_identity(const struct node *self)
{
    return &self->identity;
}

enum tide_err node_declare(struct node *self, const struct tide_config *config)
{
    return tide_control_declare(self->control, tide_buf_view(&config->cluster_settings),
                                config->replication);
}

void node_map_changed(struct node *self)
{
    const struct tide_cluster_map *map = tide_cluster_view_saved_map(self->view);

    if (map == NULL)
        return;
    /* The ingester opens its replicas when it gets a map. See await_writable_level(). */
    if (map->format.level >= TIDE_FORMAT_WRITABLE_MIN)
        tide_ingester_map_set(self->ingester, map);
    tide_cluster_view_release(self->view, map);
}

/* Returns whether this node may be the replacement of a lost one: it has joined an existing
 * cluster, and has never been complete or has no replica. */
static bool may_be_replacement(const struct node *self, const struct tide_cluster_map *map,
                               const Cluster__Report *here)
{
    const struct tide_cluster_node *in_map = tide_cluster_map_node(map, self->identity.node);

    return in_map != NULL && in_map->token != 0 && in_map->state == TIDE_NODE_ACTIVE &&
           (self->identity.is_joining || here->n_shards == 0);
}

static enum tide_err replication_ready(struct node *self, bool *is_complete, struct tide_diag *diag)
{
    const uint64_t joined_ms_ago = (uint64_t)(tide_clock_mono_ms() - self->joined_ms);
    struct tide_cluster_status status = {0};
    enum tide_err err = TIDE_ERR_UNAVAILABLE;

    if (tide_clock_mono_ms() >= atomic_load(&self->status_retry_ms)) {
        err = tide_cluster_status(self->view, STATUS_MS, &status, NULL);
        if (err != TIDE_OK)
            atomic_store(&self->status_retry_ms, tide_clock_mono_ms() + STATUS_RETRY_MS);
    }
    if (err != TIDE_OK)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                             "is not ready: the control leader does not respond");
    err = tide_replication_ready(&status, self->identity.node, joined_ms_ago, is_complete, diag);
    tide_cluster_status_deinit(&status);
    return err;
}

/* A node that starts is not ready until it has its blocks, so that nobody replaces the next one too
 * early. Later gaps only raise an alarm: a repair gives replicas to many nodes at once, and a load
 * balancer would be left with none. */
static enum tide_err blocks_ready(struct node *self, const struct tide_cluster_map *map,
                                  const Cluster__Report *here, struct tide_diag *diag)
{
    bool is_complete, all_placed = true;
    struct tide_diag why = {{0}};
    enum tide_err err = tide_ingester_check_history(self->ingester, &why);

    /* A fenced node, or a reader that cannot follow its store, would only fall further behind. */
    if (atomic_load(&self->was_complete) && err != TIDE_ERR_CONFLICT)
        return TIDE_OK;
    if (err != TIDE_OK)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "%s", why.text);
    err = tide_blocks_ready(map, self->identity.node, here, &is_complete, diag);
    if (err == TIDE_OK && may_be_replacement(self, map, here))
        err = replication_ready(self, &all_placed, diag);
    if (err == TIDE_OK && is_complete && all_placed && !atomic_exchange(&self->was_complete, true))
        tide_control_finish_joining(self->control);
    return err;
}

enum tide_err node_ready(struct node *self, struct tide_diag *diag)
{
    const struct tide_cluster_map *map;
    struct tide_arena *arena;
    Cluster__Report here;
    const enum tide_raft_fault fault = tide_raft_node_fault(tide_ingester_raft(self->ingester));
    enum tide_err err = tide_ingester_health(self->ingester);

    /* A whole zone may be slow for good, and must not hold up rolling restarts. */
    if (tide_raft_fault_is_active(fault) && fault != TIDE_RAFT_FAULT_NETWORK_SLOW)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "is not ready: node %u is unhealthy: %s",
                             self->identity.node, tide_raft_fault_name(fault));
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "answers queries but refuses writes: %s",
                             tide_err_text(err));
    /* All replicas are busy with the same entry, and their state cannot be read meanwhile. */
    if (fault == TIDE_RAFT_FAULT_APPLY_SLOW && atomic_load(&self->was_complete))
        return TIDE_OK;
    cluster__report__init(&here);
    arena = tide_arena_new(0);
    err = arena == NULL ? TIDE_ERR_NO_MEMORY : tide_ingester_report(self->ingester, arena, &here);
    map = tide_cluster_view_map(self->view);
    if (err == TIDE_OK)
        err = tide_replicas_ready(map, self->identity.node, &here, diag);
    else
        tide_diag_set(diag, "is not ready: %s", tide_err_text(err));
    if (err == TIDE_OK)
        err = blocks_ready(self, map, &here, diag);
    tide_cluster_view_release(self->view, map);
    tide_arena_free(arena);
    return err;
}
