#include "control_private.h"

#include "tide/base/cond.h"
#include "tide/base/hash.h"
#include "tide/base/idle.h"
#include "tide/base/mem.h"
#include "tide/base/random.h"
#include "tide/base/text.h"
#include "tide/proto/proto.h"
#include "tide/rpc/proxy.h"

#include <stdlib.h>

static int compare_text(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

/* Copies the seeds, sorted and each once, since their order must not matter. */
static enum tide_err seeds_copy(struct tide_control *control,
                                const struct tide_control_options *options)
{
    uint32_t kept = 0;

    control->seeds = tide_mem_array(options->seed_count, sizeof(char *));
    if (control->seeds == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (uint32_t i = 0; i < options->seed_count; i++) {
        control->seeds[i] = tide_strdup(options->seeds[i]);
        control->seed_count = i + 1;
        if (control->seeds[i] == NULL)
            return TIDE_ERR_NO_MEMORY;
    }
    tide_sort(control->seeds, control->seed_count, sizeof(char *), compare_text);
    for (uint32_t i = 0; i < control->seed_count; i++) {
        if (kept > 0 && strcmp(control->seeds[kept - 1], control->seeds[i]) == 0)
            tide_mem_free(control->seeds[i]);
        else
            control->seeds[kept++] = control->seeds[i];
    }
    control->seed_count = kept;
    return TIDE_OK;
}

/* Hashes the seeds. Those that do not have the same list would begin another cluster. */
static enum tide_err hash_seeds(struct tide_control *control)
{
    struct tide_buf bytes = {0};
    enum tide_err err;

    for (uint32_t i = 0; i < control->seed_count; i++)
        tide_buf_bytes(&bytes, tide_slice_str(control->seeds[i]));
    err = tide_buf_ok(&bytes);
    control->seeds_hash = tide_hash64(tide_buf_view(&bytes), 0);
    tide_buf_deinit(&bytes);
    return err;
}

static enum tide_err check_options(const struct tide_control_options *options,
                                   struct tide_diag *diag)
{
    if (strlen(options->data_dir) + 32 > TIDE__PATH_BYTES)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "%s: path is too long", options->data_dir);
    if (options->advertise[0] == 0 || strlen(options->advertise) >= TIDE_CLUSTER_ADDRESS_BYTES)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "advertise must have 1 to %d bytes",
                             TIDE_CLUSTER_ADDRESS_BYTES - 1);
    if (strlen(options->zone) >= TIDE_CLUSTER_ZONE_BYTES)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "zone must have at most %d bytes",
                             TIDE_CLUSTER_ZONE_BYTES - 1);
    if (options->seed_count == 0 || options->seed_count > TIDE_CLUSTER_NODES_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "1 to %d seeds are needed",
                             TIDE_CLUSTER_NODES_MAX);
    for (uint32_t i = 0; i < options->seed_count; i++)
        if (options->seeds[i][0] == 0 || strlen(options->seeds[i]) >= TIDE_CLUSTER_ADDRESS_BYTES)
            return tide_diag_err(diag, TIDE_ERR_INVALID, "a seed must have 1 to %d bytes",
                                 TIDE_CLUSTER_ADDRESS_BYTES - 1);
    if (options->shard_count == 0 || options->shard_count > TIDE_SHARDS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "shards must be 1 to %d", TIDE_SHARDS_MAX);
    if (!tide_settings_valid(options->settings))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "cluster settings must not exceed %zu KiB",
                             TIDE_SETTINGS_BYTES_MAX >> 10);
    if (options->replication == 0 || options->replication >= TIDE_CLUSTER_REPLICAS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the replication factor must be 1 to %d",
                             TIDE_CLUSTER_REPLICAS_MAX - 1);
    return TIDE_OK;
}

static enum tide_err init(struct tide_control *control, const struct tide_control_options *options,
                          struct tide_diag *diag)
{
    enum tide_err err;

    control->view = options->view;
    control->env = options->env;
    control->shard_count = options->shard_count;
    control->replication = options->replication;
    control->validate_settings = options->validate_settings;
    control->describe_store = options->describe_store;
    control->placement = options->placement;
    control->only_joins = options->only_joins;
    control->dead_after_ms = options->dead_after_ms;
    control->report = options->report;
    control->context = options->context;
    control->data_dir = tide_strdup(options->data_dir);
    control->advertise = tide_strdup(options->advertise);
    control->zone = tide_strdup(options->zone);
    tide_buf_slice(&control->settings, options->settings);
    if (control->data_dir == NULL || control->advertise == NULL || control->zone == NULL ||
        tide_buf_ok(&control->settings) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    err = tide_control_declare(control, options->settings, options->replication);
    if (err == TIDE_OK)
        err = seeds_copy(control, options);
    if (err == TIDE_OK)
        err = hash_seeds(control);
    if (err == TIDE_OK)
        err = tide__group0_new(control, &control->group0);
    if (err == TIDE_OK)
        err = tide__cluster_view_dir(control->view, control->data_dir);
    if (err == TIDE_OK)
        err = tide__join_load(control, diag);
    if (err == TIDE_OK)
        tide__cluster_view_hook(control->view, tide__watch_map, control);
    return err;
}

enum tide_err tide_control_new(const struct tide_control_options *options,
                               struct tide_control **out, struct tide_diag *diag)
{
    struct tide_control *control;
    enum tide_err err = check_options(options, diag);

    if (err != TIDE_OK)
        return err;
    control = tide_mem_new(sizeof(*control));
    if (control == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&control->lock, NULL);
    pthread_mutex_init(&control->watch_lock, NULL);
    tide_cond_init(&control->wake);
    err = init(control, options, diag);
    if (err != TIDE_OK) {
        tide_control_free(control);
        return err;
    }
    *out = control;
    return TIDE_OK;
}

enum tide_err tide_control_register(struct tide_control *control, struct tide_rpc_server *server)
{
    enum tide_err err = tide__watch_register(control, server);

    if (err == TIDE_OK)
        err = tide__relay_register(control, server);
    if (err == TIDE_OK)
        err = tide__join_register(control, server);
    if (err == TIDE_OK)
        err = tide__services_register(control, server);
    if (err == TIDE_OK)
        err = tide_rpc_server_proxy(server, tide__cluster_view_resolve, control->view);
    return err;
}

void tide__control_join_request(struct tide_control *control, Cluster__JoinRequest *out)
{
    cluster__join_request__init(out);
    out->cluster_id = tide_proto_bytes(
        (struct tide_slice){control->identity.cluster_id, sizeof(control->identity.cluster_id)});
    out->node = control->identity.node;
    out->token = control->identity.token;
    out->level = tide_format_supported();
    out->address = control->advertise;
    out->zone = control->zone;
}

enum tide_err tide_control_start(struct tide_control *control, struct tide_raft_node *node,
                                 struct tide_diag *diag)
{
    enum tide_err err;

    control->node = node;
    control->reporter.control = control;
    /* The control leader may still have a report from before a restart of this process. */
    err = tide_random_bytes(&control->reporter.number, sizeof(control->reporter.number), diag);
    if (err != TIDE_OK)
        return err;
    tide__reconcile_metrics_register();
    pthread_mutex_lock(&control->lock);
    control->running = true;
    err = tide_worker_new(tide__reconcile, control, 1, &control->reconciler);
    pthread_mutex_unlock(&control->lock);
    if (err == TIDE_OK)
        err = tide_worker_new(tide__report, &control->reporter, 1, &control->reporter_worker);
    tide_worker_watch(control->reconciler, "placement");
    tide_worker_watch(control->reporter_worker, "reports");
    if (err == TIDE_OK)
        return TIDE_OK;
    tide_control_stop(control);
    return tide_diag_err(diag, err, "failed to start the cluster control threads");
}

void tide_control_stop(struct tide_control *control)
{
    bool running;

    pthread_mutex_lock(&control->lock);
    running = control->running;
    control->running = false;
    pthread_mutex_unlock(&control->lock);
    if (running) {
        tide_worker_stop(control->reconciler);
        tide__jobs_refuse(control);
        tide__group0_transfer_leadership(control->group0);
        tide_worker_stop(control->reporter_worker);
    }
    tide__watch_end(control);
}

void tide_control_free(struct tide_control *control)
{
    if (control == NULL)
        return;
    tide__cluster_view_hook(control->view, NULL, NULL);
    tide_worker_free(control->reconciler);
    tide_worker_free(control->reporter_worker);
    tide_worker_free(control->relay_worker);
    pthread_mutex_lock(&control->watch_lock);
    tide__processes_forget_locked(control, 0); /* All watchers are gone by now. */
    pthread_mutex_unlock(&control->watch_lock);
    tide__group0_free(control->group0);
    tide_cluster_map_free(control->bootstrap_map);
    tide_cluster_map_free(control->proposed_map);
    pthread_mutex_lock(&control->lock);
    tide__reports_drop_locked(control);
    pthread_mutex_unlock(&control->lock);
    for (uint32_t i = 0; i < control->seed_count; i++)
        tide_mem_free(control->seeds[i]);
    tide_mem_free(control->seeds);
    tide_mem_free(control->data_dir);
    tide_mem_free(control->advertise);
    tide_mem_free(control->zone);
    tide_buf_deinit(&control->settings);
    tide_buf_deinit(&control->declaration);
    pthread_cond_destroy(&control->wake);
    pthread_mutex_destroy(&control->watch_lock);
    pthread_mutex_destroy(&control->lock);
    tide_mem_free(control);
}
