#include "cluster_member.h"

#include "ingester_node.h"
#include "standalone_conversion.h"
#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/model/push_compression.h"
#include "tide/object/migration.h"
#include "tide/peerstore/peerstore.h"
#include "tide/readrpc/readrpc.h"
#include "tide/shardrpc/push.h"

#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* How long one wait for a map takes, between checks of the stop flag. */
#define WAIT_MS 500
/* How long the last writes may take when the process stops. */
#define END_MS 1000
/* While the format level is too low, it is checked and the reason is logged at these intervals. */
#define LEVEL_POLL_MS 100
#define LEVEL_LOG_MS 5000
/* Time limit for one attempt to activate this node. */
#define ACTIVATE_MS 3000

struct member {
    const struct tide_config *config;
    struct cluster_settings *cluster_settings;
    struct tide_rpc_env *env;
    struct tide_cluster_view *view;
    struct tide_peerstore *blocks;
    struct node *node;    /* NULL: the process is no ingester. */
    pthread_mutex_t lock; /* Held while node changes or gets a new map, and until view is set. */
    bool open;            /* Under the lock. */
    uint64_t identity_seed;
    uint32_t shard_count;
    struct tide_push_client *sink;
    /* Logs and spans have their own, so that samples never wait behind them, on a stream or for a
     * retry. */
    struct tide_push_client *bulk_sink;
    struct tide_cluster_source *source;
};

enum tide_err member_declare(struct member *member, const struct tide_config *config)
{
    return member->node == NULL ? TIDE_OK : node_declare(member->node, config);
}

/* With the lock, a count from before a reload cannot overwrite the one after it. */
static void report_mismatches_locked(struct member *member)
{
    tide_cluster_view_set_mismatched_settings(
        member->view, cluster_settings_mismatches(member->cluster_settings));
}

void member_report_mismatches(struct member *member)
{
    pthread_mutex_lock(&member->lock);
    report_mismatches_locked(member);
    pthread_mutex_unlock(&member->lock);
}

/* Stops the process if the cluster has begun a format level that this program does not support,
 * which happens to processes that the cluster had lost and forgotten, or if it is an ingester with
 * a copied directory. The next start reports the same error. */
static void end_if_excluded(struct member *member)
{
    struct tide_diag why = {{0}};

    if (!member->open || !tide_cluster_view_excluded(member->view, &why))
        return;
    tide_log(TIDE_LOG_ERROR, "tidemark", "cannot be a member of the cluster; shutting down",
             "error=%s", why.text);
    member->open = false; /* Do this only once. */
    kill(getpid(), SIGTERM);
}

static void settings_apply(const struct member *member, const struct tide_cluster_map *map)
{
    cluster_settings_apply_map(member->cluster_settings, map);
    tide_cluster_view_set_bucket_age(member->view,
                                     cluster_settings_bucket_age_ms(member->cluster_settings));
}

static void changed(void *context)
{
    struct member *member = context;
    const struct tide_cluster_map *map;

    pthread_mutex_lock(&member->lock);
    end_if_excluded(member);
    map = tide_cluster_view_saved_map(member->view);
    if (map != NULL)
        settings_apply(member, map);
    tide_cluster_view_release(member->view, map);
    report_mismatches_locked(member);
    if (member->node != NULL)
        node_map_changed(member->node);
    pthread_mutex_unlock(&member->lock);
}

/* Sets the node that gets new maps, and returns the one that got them before. */
static struct node *node_set(struct member *member, struct node *node)
{
    struct node *before;

    pthread_mutex_lock(&member->lock);
    before = member->node;
    member->node = node;
    pthread_mutex_unlock(&member->lock);
    return before;
}

/* ---- Opening ---- */

void member_address_write(const char *listen, char out[TIDE_CLUSTER_ADDRESS_BYTES])
{
    const char *port = strrchr(listen, ':');
    const size_t host_bytes = (size_t)(port - listen);
    char machine[128] = "";

    if (host_bytes == 0 || strncmp(listen, "0.0.0.0:", 8) == 0 || strncmp(listen, "[::]:", 5) == 0)
        (void)gethostname(machine, sizeof(machine) - 1);
    snprintf(out, TIDE_CLUSTER_ADDRESS_BYTES, "%s%s", machine, machine[0] != '\0' ? port : listen);
}

static enum tide_err open_view(struct member *member, struct tide_diag *diag)
{
    char address[TIDE_CLUSTER_ADDRESS_BYTES];
    const struct tide_config *c = member->config;
    const struct tide_cluster_view_options view = {.env = member->env,
                                                   .seeds = c->seeds.items,
                                                   .seed_count = (uint32_t)c->seeds.count,
                                                   .roles = c->role_names,
                                                   .address = address,
                                                   .zone = c->zone,
                                                   .dir = c->data_dir,
                                                   .changed = changed,
                                                   .context = member};
    enum tide_err err;

    member_address_write(c->advertise != NULL ? c->advertise : c->http_listen, address);
    pthread_mutex_lock(&member->lock);
    err = tide_cluster_view_new(&view, &member->view, diag);
    pthread_mutex_unlock(&member->lock);
    return err;
}

/* Opens the block store on the disks of the ingesters. */
static enum tide_err open_blocks(struct member *member, struct tide_diag *diag)
{
    const struct tide_config *c = member->config;
    char folder[4096];
    const struct tide_peerstore_options options = {
        .view = member->view,
        .folder = (c->roles & TIDE_CONFIG_ROLE_INGESTER) != 0 ? folder : NULL,
        .bucket = cluster_settings_objects(member->cluster_settings),
        .disk_free_bytes_min = c->disk_free_bytes_min};
    enum tide_err err;

    snprintf(folder, sizeof(folder), "%s/blocks", c->data_dir);
    err = tide_peerstore_new(&options, &member->blocks, diag);
    if (err == TIDE_OK)
        tide_objects_migration_set_peerstore(cluster_settings_objects(member->cluster_settings),
                                             tide_peerstore_objects(member->blocks));
    return err;
}

static enum tide_err open_node(struct member *member, const _Atomic bool *stop,
                               struct tide_diag *diag)
{
    struct node *node;
    enum tide_err err = node_open(member->config, member->cluster_settings, member->env,
                                  member->view, member->blocks, stop, &node, diag);

    if (err != TIDE_OK)
        return err;
    if (tide_config_rpc_is_open(member->config))
        tide_log(TIDE_LOG_WARN, "tidemark",
                 "the RPC port is unauthenticated until the join token or TLS is required, so "
                 "anyone who can reach it can read, write and join the cluster",
                 "listen=%s", member->config->rpc_listen);
    (void)node_set(member, node);
    changed(member); /* The map may have changed since the shards were opened. */
    return TIDE_OK;
}

/* Waits for a map, saying why there is none. */
static enum tide_err await_map(struct member *member, const _Atomic bool *stop,
                               struct tide_diag *diag)
{
    const struct tide_cluster_map *map;

    for (uint32_t waits = 0;; waits++) {
        struct tide_diag why = {{0}};
        enum tide_err err = tide_cluster_view_wait(member->view, WAIT_MS, &why);

        if (err == TIDE_OK)
            break;
        if (err != TIDE_ERR_TIMEOUT)
            return tide_diag_err(diag, err, "%s", why.text);
        if (atomic_load(stop))
            return TIDE_ERR_CANCELED;
        if (waits % 10 == 1)
            tide_log(TIDE_LOG_WARN, "tidemark", "waiting for an ingester to send the cluster map",
                     "error=%s", why.text);
    }
    map = tide_cluster_view_saved_map(member->view);
    member->identity_seed = map->identity_seed;
    member->shard_count = map->shard_count;
    settings_apply(member, map); /* This must come before the first use of blocks. */
    tide_cluster_view_release(member->view, map);
    return TIDE_OK;
}

/* Tells the operator what keeps the cluster at a level that this program cannot write. */
static void log_level_wait(const struct member *member, const struct tide_cluster_map *map)
{
    /* The map has the level of this node's previous program until the control leader hears of it.
     */
    const uint32_t self = member->node != NULL ? node_identity(member->node)->node : 0;

    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct tide_cluster_node *node = &map->nodes[i];

        if (node->id == self || node->state == TIDE_NODE_REMOVED ||
            node->level >= TIDE_FORMAT_WRITABLE_MIN)
            continue;
        tide_log(TIDE_LOG_ERROR, "tidemark",
                 "waiting for an ingester that last ran a version which is too old to run beside "
                 "this one: start it with this version, or go back (docs/how-to/upgrading.md)",
                 "node=%u address=%s", node->id, node->address);
        return;
    }
    tide_log(TIDE_LOG_WARN, "tidemark",
             "cannot write the format level of the cluster; waiting for the next one: if this "
             "lasts, run: tidemark cluster set format_upgrade_delay=0s",
             "level=%u", map->format.level);
}

/* Waits until the saved map has a format level that this program can write.
 *
 * Until then the process has no role, and an ingester runs only its replica of the control group.
 * So it stores and sends nothing that an older program cannot read, and can still be replaced by
 * one. The control leader raises the level once all processes support it: at once if it runs this
 * program, and otherwise after format_upgrade_delay. */
static enum tide_err await_writable_level(struct member *member, const _Atomic bool *stop,
                                          struct tide_diag *diag)
{
    int64_t log_at_ms = tide_clock_mono_ms();

    while (!atomic_load(stop)) {
        const struct tide_cluster_map *map = tide_cluster_view_saved_map(member->view);
        const bool is_writable = map->format.level >= TIDE_FORMAT_WRITABLE_MIN;

        if (!is_writable && tide_clock_mono_ms() >= log_at_ms) {
            log_level_wait(member, map);
            log_at_ms = tide_clock_mono_ms() + LEVEL_LOG_MS;
        }
        tide_cluster_view_release(member->view, map);
        if (is_writable)
            return TIDE_OK;
        if (tide_cluster_view_excluded(member->view, diag))
            return TIDE_ERR_NEWER;
        tide_clock_sleep_ms(LEVEL_POLL_MS);
    }
    return TIDE_ERR_CANCELED;
}

/* Ends the drain of an ingester that was stopped for a scale-in, and is wanted again. */
static enum tide_err activate(struct member *member, const _Atomic bool *stop,
                              struct tide_diag *diag)
{
    const struct tide_cluster_command command = {.what = TIDE_CLUSTER_ACTIVATE,
                                                 .node = node_identity(member->node)->node};
    const struct tide_cluster_map *map = tide_cluster_view_map(member->view);
    const struct tide_cluster_node *self = tide_cluster_map_node(map, command.node);
    const bool is_leaving =
        self != NULL && (self->state == TIDE_NODE_DRAINING || self->state == TIDE_NODE_DRAINED);

    tide_cluster_view_release(member->view, map);
    while (is_leaving) {
        struct tide_diag why = {{0}};
        const enum tide_err err = tide_cluster_command(member->view, &command, ACTIVATE_MS, &why);

        if (err == TIDE_OK)
            break;
        if (err == TIDE_ERR_INVALID || err == TIDE_ERR_NOT_FOUND)
            return tide_diag_err(diag, err, "cluster.activate_on_start: %s", why.text);
        if (atomic_load(stop))
            return TIDE_ERR_CANCELED;
        tide_log(TIDE_LOG_WARN, "tidemark", "cannot activate this node yet; retrying", "error=%s",
                 why.text);
        tide_clock_sleep_ms(WAIT_MS);
    }
    return TIDE_OK;
}

static enum tide_err open_remote(struct member *member)
{
    const struct node *node = member->node;
    const struct tide_ingester_readiness *readiness = node != NULL ? node_readiness(node) : NULL;
    const uint32_t number = node != NULL ? node_identity(node)->node : 0;
    const struct tide_push_client_options sink = {.view = member->view,
                                                  .local =
                                                      readiness != NULL ? &readiness->sink : NULL,
                                                  .local_node = number,
                                                  .abbreviate = tide_push_abbreviate};
    const struct tide_cluster_source_options source = {.view = member->view,
                                                       .local =
                                                           node != NULL ? node_source(node) : NULL,
                                                       .local_node = number};
    enum tide_err err = TIDE_OK;

    /* Queriers backfill rules, and restore metadata and exemplars. Ingesters write span metrics.
     * Each process may write its own metrics. */
    if ((member->config->roles &
         (TIDE_CONFIG_ROLE_DISTRIBUTOR | TIDE_CONFIG_ROLE_RULER | TIDE_CONFIG_ROLE_QUERIER |
          TIDE_CONFIG_ROLE_INGESTER | TIDE_CONFIG_ROLE_SCRAPER)) != 0 ||
        member->config->self_scrape_interval_ms > 0 || member->config->tracing_store)
        err = tide_push_client_new(&sink, &member->sink);
    if (err == TIDE_OK && ((member->config->roles & TIDE_CONFIG_ROLE_DISTRIBUTOR) != 0 ||
                           member->config->tracing_store))
        err = tide_push_client_new(&sink, &member->bulk_sink);
    /* Ingesters look for the span metrics of Collectors. */
    if (err == TIDE_OK &&
        (member->config->roles & (TIDE_CONFIG_ROLE_QUERIER | TIDE_CONFIG_ROLE_RULER |
                                  TIDE_CONFIG_ROLE_INGESTER | TIDE_CONFIG_ROLE_SCRAPER)) != 0)
        err = tide_cluster_source_new(&source, &member->source);
    return err;
}

enum tide_err member_open(const struct tide_config *config,
                          struct cluster_settings *cluster_settings, const _Atomic bool *stop,
                          struct member **out, struct tide_diag *diag)
{
    const bool is_ingester = (config->roles & TIDE_CONFIG_ROLE_INGESTER) != 0;
    const struct tide_rpc_options rpc = tide_config_rpc(config);
    struct member *member = tide_mem_new(sizeof(*member));
    enum tide_err err;

    if (member == NULL)
        return TIDE_ERR_NO_MEMORY;
    member->config = config;
    member->cluster_settings = cluster_settings;
    pthread_mutex_init(&member->lock, NULL);
    err = tide_rpc_env_new(&rpc, &member->env, diag);
    if (err == TIDE_OK && is_ingester)
        err = standalone_convert(config, member->env, stop, diag);
    if (err == TIDE_OK)
        err = open_view(member, diag);
    if (err == TIDE_OK)
        err = open_blocks(member, diag);
    if (err == TIDE_OK && is_ingester)
        err = open_node(member, stop, diag);
    if (err == TIDE_OK)
        err = await_map(member, stop, diag);
    if (err == TIDE_OK)
        err = await_writable_level(member, stop, diag);
    if (err == TIDE_OK && is_ingester && config->activates_on_start)
        err = activate(member, stop, diag);
    if (err == TIDE_OK)
        err = open_remote(member);
    if (err != TIDE_OK) {
        member_close(member);
        return err;
    }
    pthread_mutex_lock(&member->lock);
    member->open = true;
    end_if_excluded(member);
    pthread_mutex_unlock(&member->lock);
    *out = member;
    return TIDE_OK;
}

void member_end_writes(struct member *member)
{
    if (member != NULL && member->sink != NULL)
        tide_push_client_shutdown(member->sink, END_MS);
    if (member != NULL && member->bulk_sink != NULL)
        tide_push_client_shutdown(member->bulk_sink, END_MS);
}

void member_close(struct member *member)
{
    if (member == NULL)
        return;
    tide_cluster_source_free(member->source);
    tide_push_client_free(member->sink);
    tide_push_client_free(member->bulk_sink);
    node_close(node_set(member, NULL));
    tide_objects_migration_set_peerstore(cluster_settings_objects(member->cluster_settings), NULL);
    tide_peerstore_free(member->blocks);
    tide_cluster_view_free(member->view);
    tide_rpc_env_free(member->env);
    pthread_mutex_destroy(&member->lock);
    tide_mem_free(member);
}

/* ---- Accessors ---- */

const struct tide_push_sink *member_bulk_sink(const struct member *member)
{
    return tide_push_client_sink(member->bulk_sink);
}

const struct tide_push_sink *member_sink(const struct member *member)
{
    return member->sink != NULL ? tide_push_client_sink(member->sink) : NULL;
}

const struct tide_source *member_source(const struct member *member)
{
    return member->source != NULL ? tide_cluster_source(member->source) : NULL;
}

struct tide_logs_engine_options member_logs(const struct member *member)
{
    struct tide_logs_engine_options options = {.view = member->view};

    if (member->node != NULL) {
        options.local = node_logs(member->node);
        options.local_node = node_identity(member->node)->node;
    }
    return options;
}

struct tide_traces_engine_options member_traces(const struct member *member)
{
    struct tide_traces_engine_options options = {.view = member->view};

    if (member->node != NULL) {
        options.local = node_traces(member->node);
        options.local_node = node_identity(member->node)->node;
    }
    return options;
}

struct tide_ingester *member_ingester(const struct member *member)
{
    return member->node == NULL ? NULL : atomic_load(&node_readiness(member->node)->ingester);
}

struct tide_cluster_view *member_view(const struct member *member)
{
    return member->view;
}

uint64_t member_identity_seed(const struct member *member)
{
    return member->identity_seed;
}

uint32_t member_shard_count(const struct member *member)
{
    return member->shard_count;
}

/* All processes lack the same shards, so a load balancer would be left with none for the tenants of
 * the other shards. Without any shard, a querier still serves the status and the web UI. */
static enum tide_err leaders_ready(const struct member *member, struct tide_diag *diag)
{
    const struct tide_cluster_map *map = tide_cluster_view_map(member->view);
    const uint32_t shards = tide_cluster_map_settled_count(map);
    uint32_t missing = 0, first = 0;
    bool is_ready;

    for (uint32_t shard = shards; shard-- > 0;) {
        if (tide_cluster_view_leader(member->view, shard, NULL) != 0)
            continue;
        missing++;
        first = shard;
    }
    tide_cluster_view_release(member->view, map);
    if (missing == 0)
        return TIDE_OK;
    is_ready =
        (missing < shards ||
         (member->config->roles & (TIDE_CONFIG_ROLE_DISTRIBUTOR | TIDE_CONFIG_ROLE_RULER)) == 0) &&
        tide_cluster_view_connected(member->view);
    tide_diag_set(diag, "%s %u of %u shards have no known leader, the first is shard %u",
                  is_ready ? "is ready, but" : "is not ready:", missing, shards, first);
    return is_ready ? TIDE_OK : TIDE_ERR_UNAVAILABLE;
}

enum tide_err member_ready(const struct member *member, struct tide_diag *diag)
{
    const uint32_t needs_leaders =
        TIDE_CONFIG_ROLE_DISTRIBUTOR | TIDE_CONFIG_ROLE_QUERIER | TIDE_CONFIG_ROLE_RULER;
    struct node *node = member->node;
    enum tide_err err = node != NULL ? node_ready(node, diag) : TIDE_OK;

    if (err == TIDE_OK && (member->config->roles & needs_leaders) != 0)
        err = leaders_ready(member, diag);
    return err;
}
