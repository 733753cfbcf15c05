#include "process.h"

#include "attach.h"
#include "build_info.h"
#include "memory_management.h"
#include "supported_signals.h"
#include "tide/auth/oidc.h"
#include "tide/base/file.h"
#include "tide/base/log.h"
#include "tide/base/memory_budget.h"
#include "tide/base/metrics.h"
#include "tide/blockfile/disk_reserve.h"
#include "tide/http/client.h"
#include "tide/ingest/ingest.h"
#include "tide/logingest/logingest.h"
#include "tide/object/migration.h"
#include "tide/traceingest/traceingest.h"

/* References the distributor remembers: 16-byte slots, so at most 4 GiB, if there is room. */
#define CACHE_SERIES_MAX (192u << 20)

/* Returns the number of threads for the Raft groups. These do about half of an ingester's work, and
 * each of them sends frames of its own. With a thread for each core, a sample of a cluster cost a
 * tenth more CPU time. The Raft node has at most 16. */
static uint32_t loop_threads(uint32_t cores)
{
    return cores < 32 ? (cores + 1) / 2 : 16;
}

struct tide_ingester_options process_ingester_options(const struct tide_config *config,
                                                      struct tide_objects *objects)
{
    static const char *const durable_keys[] = {TIDE_RULER_MANAGED_KEYS, TIDE_DASHBOARDS_KEYS, NULL};

    return (struct tide_ingester_options){
        .data_dir = config->data_dir,
        .shard_count = config->shards,
        .loop_threads = loop_threads(config->query_threads),
        .retention = config->retention,
        .tenants = config->tenants,
        .tenant_count = config->tenant_count,
        .selectors = config->selectors,
        .downsamples = config->blocks_downsample && tide_config_store(config).url != NULL,
        .cache_interval_ms = config->tiering_interval_ms,
        .deletion_delay_ms = config->blocks_deletion_delay_ms,
        .archive_interval_ms = config->blocks_archive_interval_ms,
        .take_over = (uint32_t)config->blocks_take_over,
        .durable_keys = durable_keys,
        .backup_title = config->blocks_backup,
        .checkpoint_log_bytes = config->checkpoint_log_bytes,
        .disk_free_bytes_min = config->disk_free_bytes_min,
        .bulk[TIDE_SIGNAL_LOGS] = config->logs_share,
        .bulk[TIDE_SIGNAL_TRACES] = config->traces_share,
        .format_upgrade_delay_ms = config->format_upgrade_delay_ms,
        /* One more for TIDE_TENANT_INTERNAL. */
        .tenants_max = config->tenants_max + 1,
        .future_skew_ms_max = config->future_skew_ms_max,
        .limits = config->limits,
        .signals = *process_signals(),
        .exemplars_max = config->exemplars_per_tenant_max,
        .objects = objects,
        .flush_delay_ms = config->blocks_flush_delay_ms,
        .query_timeout_ms = config->query_timeout_ms,
        .copy_bytes_per_s = config->copy_bytes_per_s,
        .memory = tide_memory_budget_decision};
}

struct tide_compactor_options process_compactor_options(const struct tide_config *config,
                                                        struct cluster_settings *cluster_settings,
                                                        uint64_t identity_seed)
{
    return (struct tide_compactor_options){.signals = *process_signals(),
                                           .objects = cluster_settings_objects(cluster_settings),
                                           .identity_seed = identity_seed,
                                           .threads = config->blocks_compaction_concurrency,
                                           .bytes_per_s = config->blocks_compaction_bytes_per_s,
                                           .downsamples = cluster_settings_downsamples,
                                           .downsamples_hourly_only =
                                               cluster_settings_downsamples_hourly_only,
                                           .tenant_bytes_max = cluster_settings_tenant_bytes_max,
                                           .oldest_exemplar = cluster_settings_oldest_exemplar,
                                           .context = cluster_settings};
}

struct tide_storage_options process_source_options(const struct tide_config *config,
                                                   struct cluster_settings *cluster_settings)
{
    const uint32_t both = TIDE_CONFIG_ROLE_QUERIER | TIDE_CONFIG_ROLE_INGESTER;
    const uint64_t share = config->in_cluster && (config->roles & both) == both ? 2 : 1;

    return (struct tide_storage_options){.objects = cluster_settings_objects(cluster_settings),
                                         .cache_bytes_max = config->blocks_cache_bytes_max / share,
                                         .oldest_exemplar =
                                             cluster_settings_oldest_visible_exemplar,
                                         .context = cluster_settings};
}

static enum tide_err open_standalone(struct process *process, struct tide_diag *diag)
{
    struct tide_ingester_options options = process_ingester_options(
        process->config, cluster_settings_objects(process->cluster_settings));
    enum tide_err err;

    options.store_copied = cluster_settings_store_migrated;
    options.store_context = process->cluster_settings;
    err = attach_standalone(process->config, process->stop, &options.shard_count, diag);
    if (err == TIDE_OK)
        err = tide_ingester_open(&options, &process->ingester, diag);
    if (err != TIDE_OK)
        return err;
    cluster_settings_ingester_set(process->cluster_settings, process->ingester);
    process->sink = tide_ingester_sink(process->ingester);
    process->source = tide_ingest_source(process->ingester);
    process->identity_seed = tide_ingester_identity_seed(process->ingester);
    process->shard_count = process->sink->routing(process->sink->context).shard_count;
    return TIDE_OK;
}

static enum tide_err open_member(struct process *process, struct tide_diag *diag)
{
    enum tide_err err = member_open(process->config, process->cluster_settings, process->stop,
                                    &process->member, diag);

    if (err != TIDE_OK)
        return err;
    process->sink = member_sink(process->member);
    process->source = member_source(process->member);
    process->identity_seed = member_identity_seed(process->member);
    process->shard_count = member_shard_count(process->member);
    return TIDE_OK;
}

/* Checks access to the block store, unless it is a folder or the settings of a cluster name it. If
 * the server refuses access, the configuration is wrong and the process does not start. If the
 * server cannot be reached the process starts all the same, because writes and recent queries need
 * no blocks. */
static enum tide_err try_store(const struct tide_config *c, struct tide_diag *diag)
{
    const struct tide_objects_options options = tide_config_store(c);
    struct tide_objects *objects;
    struct tide_diag cause = {{0}};
    enum tide_err err;

    if (c->in_cluster || options.url == NULL || strstr(options.url, "://") == NULL)
        return TIDE_OK;
    err = tide_objects_open(&options, &objects, &cause);
    if (err == TIDE_OK) {
        tide_objects_close(objects);
        return TIDE_OK;
    }
    if (err != TIDE_ERR_UNAVAILABLE)
        return tide_diag_err(diag, err, "%s", cause.text);
    tide_log(TIDE_LOG_WARN, "tidemark", "the block store is unavailable; starting without it",
             "error=%s", cause.text);
    return TIDE_OK;
}

enum tide_err process_open_store(struct process *process, struct tide_diag *diag)
{
    const struct tide_config *c = process->config;
    enum tide_err err = tide_file_mkdirs(c->data_dir, diag);

    tide_disk_reserve_set(process->config->disk_free_bytes_min);
    if (err == TIDE_OK)
        err = tide_file_lock(c->data_dir, &process->lock, diag);
    if (err == TIDE_OK && (!c->in_cluster || (c->roles & TIDE_CONFIG_ROLE_INGESTER) != 0))
        err = memory_spill_start(c->data_dir, c->disk_free_bytes_min);
    if (err == TIDE_OK)
        err = try_store(c, diag);
    if (err == TIDE_OK)
        err = cluster_settings_new(c, &process->cluster_settings);
    if (err == TIDE_OK)
        err = c->in_cluster ? open_member(process, diag) : open_standalone(process, diag);
    return err;
}

static enum tide_err admit(void *context, struct tide_diag *diag)
{
    const struct process *process = context;
    enum tide_err err = memory_admit(diag);

    if (err == TIDE_OK && process->ingester != NULL) {
        err = tide_ingester_health(process->ingester);
        if (err != TIDE_OK)
            tide_diag_set(diag, "writes are refused: %s", tide_err_text(err));
    }
    return err;
}

/* A request is in memory as it has come, unpacked, and as pushes in buffers that double. */
size_t process_write_bytes_max(uint64_t configured_bytes)
{
    const uint64_t capacity = tide_memory_budget_stats().capacity_bytes;

    return capacity > 0 && capacity / 5 < configured_bytes ? capacity / 5 : configured_bytes;
}

struct tide_write_limits process_write_limits(const struct tide_config *config)
{
    struct tide_write_limits limits = tide_write_limits_default;

    limits.decoded_bytes_max = process_write_bytes_max(config->write_decoded_bytes_max);
    limits.labels_per_series_max = config->labels_per_series_max;
    limits.label_name_bytes_max = config->label_name_bytes_max;
    limits.label_value_bytes_max = config->label_value_bytes_max;
    return limits;
}

struct tide_querier_limits process_query_limits(const struct tide_config *config)
{
    return (struct tide_querier_limits){.timeout_ms = config->query_timeout_ms,
                                        .lookback_ms = config->query_lookback_ms,
                                        .resolution_max_ms = config->query_source_resolution_ms_max,
                                        .memory_bytes_max = config->query_memory_bytes_max,
                                        .samples_max = config->query_samples_max,
                                        .series_max = config->query_series_max,
                                        .slow_ms = config->query_slow_ms};
}

static enum tide_err make_distributor(struct process *process, uint32_t cache_series_max,
                                      struct tide_distributor **out)
{
    const struct tide_distributor_options options = {
        .sink = process->sink,
        .bulk_sink = process->member == NULL ? NULL : member_bulk_sink(process->member),
        .identity_seed = process->identity_seed,
        .limits = process_write_limits(process->config),
        .tenant_limits = cluster_settings_limits(process->cluster_settings),
        .usage = process->tenant_usage,
        .tenant_relabel = process->config->tenant_relabel,
        .cache_series_max = cache_series_max,
        .admit = admit,
        .admit_context = process,
        .otlp = &process->config->otlp,
        .logs_discovery = process->config->logs_discovery,
        .logs_promoted = process->config->logs_promoted.items,
        .logs_promoted_count = process->config->logs_promoted.count,
        .exports_accounting = out != &process->own_spans,
        .window = cluster_settings_write_window,
        .window_context = process->cluster_settings};

    return tide_distributor_new(&options, out);
}

static enum tide_err make_jaeger_agent(struct process *process, struct tide_diag *diag)
{
    const struct tide_config *c = process->config;
    const struct tide_jaeger_agent_options options = {
        .distributor = process->distributor,
        .tenant = c->jaeger_tenant,
        .listen = {c->jaeger_compact_listen, c->jaeger_binary_listen}};

    if (process->distributor == NULL || (options.listen[0] == NULL && options.listen[1] == NULL))
        return TIDE_OK;
    return tide_jaeger_agent_new(&options, &process->jaeger_agent, diag);
}

/* Makes the source that reads heads and blocks. If this process has no store, queries that need a
 * block fail. */
static enum tide_err make_storage(struct process *process)
{
    struct tide_storage_options options =
        process_source_options(process->config, process->cluster_settings);
    enum tide_err err;

    options.recent = process->source;
    options.identity_seed = process->identity_seed;
    err = tide_storage_new(&options, &process->storage);
    if (err != TIDE_OK)
        return err;
    process->storage_source = tide_storage_source(process->storage);
    process->source = &process->storage_source;
    return TIDE_OK;
}

/* Implements tide_compactor_options.on_demand for the role of a compactor: an ingester that keeps
 * blocks itself merges those that it leads, without fetching them from others. */
static bool skips_compaction(void *context)
{
    const struct process *process = context;

    return process->member != NULL && (process->config->roles & TIDE_CONFIG_ROLE_INGESTER) != 0 &&
           cluster_settings_ingesters_compact(process->cluster_settings);
}

uint32_t process_placement_version(struct cluster_settings *cluster_settings,
                                   struct tide_cluster_view *view)
{
    const struct tide_cluster_map *map;
    uint32_t version;

    if (!tide_objects_is_peerstore(cluster_settings_objects(cluster_settings)))
        return 0;
    map = tide_cluster_view_map(view);
    if (map == NULL)
        return 0;
    version = map->split_count == 0 || tide_cluster_map_is_colocated(map) ? 0 : map->next_replica;
    tide_cluster_view_release(view, map);
    return version;
}

static uint32_t placement_version(void *context)
{
    const struct process *process = context;

    return process_placement_version(process->cluster_settings, member_view(process->member));
}

static enum tide_err make_admin(struct process *process, struct tide_diag *diag)
{
    const struct tide_config *c = process->config;
    struct tide_admin_options options = {
        .ingester = process->ingester,
        .view = process->member == NULL ? NULL : member_view(process->member),
        .compacts = (c->roles & TIDE_CONFIG_ROLE_COMPACTOR) != 0,
        .data_dir = c->data_dir,
        .compactor =
            process_compactor_options(c, process->cluster_settings, process->identity_seed)};

    process->exemplar_traces = (struct exemplar_traces){
        process->cluster_settings, process->identity_seed, options.view, process->source};
    options.compactor.exemplar_traces =
        (struct tide_exemplar_traces){&process->exemplar_traces, exemplar_traces_list};
    options.compactor.on_demand = skips_compaction;
    if (process->member != NULL)
        options.compactor.placement_version = placement_version;
    options.compactor.on_demand_context = process;
    return tide_admin_new(&options, &process->admin, diag);
}

/* Makes the client of the KV store in the shards. */
static void make_kv(struct process *process)
{
    process->kv_client = process->member == NULL
                             ? tide_ingester_shard_client(process->ingester)
                             : (struct tide_shard_client){.view = member_view(process->member)};
    process->kv = tide_shard_client_kv(&process->kv_client);
    process->stale_kv_client = process->kv_client;
    process->stale_kv_client.allows_stale = true;
    process->stale_kv = tide_shard_client_kv(&process->stale_kv_client);
}

static enum tide_err make_engine(struct process *process)
{
    const struct tide_config *c = process->config;
    const struct tide_engine_options options = {.threads = c->query_threads,
                                                .lookback_ms = c->query_lookback_ms,
                                                .uses_pushdown = c->in_cluster,
                                                .uses_optimizer = c->query_optimizer,
                                                .cache_bytes_max = c->query_cache_bytes_max,
                                                .selects = tide_metric_usage_record,
                                                .selects_context = process->usage,
                                                .use_start_timestamps =
                                                    c->query_use_start_timestamps};

    return tide_engine_new(&options, &process->engine);
}

static enum tide_err make_logs_engine(struct process *process)
{
    struct tide_logs_engine_options options = {.local.engine = process->engine};

    if (process->member != NULL)
        options = member_logs(process->member);
    else
        options.local.source = tide_logs_ingester_source(process->ingester);
    options.promql = process->engine;
    return tide_logs_engine_new(&options, &process->logs_engine);
}

static enum tide_err make_traces_engine(struct process *process)
{
    struct tide_traces_engine_options options = {.local.pool = tide_engine_pool(process->engine)};

    if (process->member != NULL)
        options = member_traces(process->member);
    else
        options.local.source = tide_traces_ingester_source(process->ingester);
    return tide_traces_engine_new(&options, &process->traces_engine);
}

static enum tide_err make_querier(struct process *process)
{
    const struct tide_config *c = process->config;
    const bool may_split = process->member != NULL || c->blocks_read_only;
    const struct tide_querier_options options = {
        .engine = process->engine,
        .source = process->source,
        .logs = process->logs_engine,
        .traces = process->traces_engine,
        .tenant = tide_tenants_of,
        .tokens = {process->identity_seed, may_split ? TIDE_SHARDS_MAX : process->shard_count},
        .bounds = process_query_limits(c),
        .tenant_limits = cluster_settings_limits(process->cluster_settings),
        .tenant_usage = process->tenant_usage,
        .total_memory_bytes_max = c->query_total_memory_bytes_max,
        .version = TIDE_VERSION,
        .revision = build_revision,
        .build_date = build_date,
        .admin = process->admin == NULL ? NULL : tide_admin_api(process->admin),
        .usage = process->usage,
        .sink = process->sink,
        .identity_seed = process->identity_seed,
        .others = process_peers(process)};

    process->dashboards = (struct tide_dashboards){&process->kv, &process->stale_kv,
                                                   c->dashboards_directory, c->dashboards_tenant};
    return tide_querier_new(&options, &process->querier);
}

static enum tide_err make_backup(struct process *process)
{
    const struct tide_backup_api_options options = {
        .store = {.client = &process->kv_client,
                  .objects = cluster_settings_objects(process->cluster_settings),
                  .signals = *process_signals(),
                  .identity_seed = process->identity_seed,
                  .reserve_bytes = process->config->disk_free_bytes_min,
                  .temp_dir = process->config->data_dir},
        .kv = &process->kv,
        .rules = TIDE_SLICE(TIDE_RULER_MANAGED_KEYS),
        .dashboards = TIDE_SLICE(TIDE_DASHBOARDS_KEYS),
        .rule_states = TIDE_SLICE(TIDE_RULER_STATE_KEYS),
        .leases = TIDE_SLICE(TIDE_RULER_RESTORE_KEYS),
        /* Only the heads: the exemplars of blocks are copied with them. */
        .source = process->member == NULL ? tide_ingest_source(process->ingester)
                                          : member_source(process->member),
        .sink = process->sink};

    process->blocks_api = (struct tide_blocks_api){options.store.client, options.store.objects};
    return tide_backup_api_new(&options, &process->backup);
}

enum tide_err process_start_backups(struct process *process)
{
    const struct tide_config *c = process->config;
    struct tide_backup_schedule_options options = {
        .repository = {.store = c->backup_store, .temp_dir = c->data_dir},
        .backup = {.signals = *process_signals(),
                   .verify_bytes_min = TIDE_BACKUP_VERIFY_BYTES,
                   .reserve_bytes = c->disk_free_bytes_min,
                   .bytes_per_s = c->backup_bytes_per_s,
                   .keep = {(uint32_t)c->backup_keep, (uint32_t)c->backup_keep_weekly,
                            (uint32_t)c->backup_keep_monthly}},
        .kv = &process->kv,
        .objects = cluster_settings_objects(process->cluster_settings),
        .interval_ms = c->backup_interval_ms,
        .is_alone = process->member == NULL};

    tide_metrics_register("tide_backup_");
    if (c->backup_store.url == NULL || process->backup == NULL)
        return TIDE_OK;
    options.backup.store = tide_backup_api_store(process->backup);
    return tide_backup_schedule_new(&options, &process->backup_schedule);
}

/* Creates the query engines, and the ruler, which also serves the rules API on queriers. */
static enum tide_err make_reader(struct process *process, struct tide_diag *diag)
{
    enum tide_err err = make_storage(process);

    if (err == TIDE_OK)
        err = tide_metric_usage_new(&process->kv, &process->usage);
    if (err == TIDE_OK)
        err = make_engine(process);
    if (err == TIDE_OK && !process->config->metrics_only)
        err = make_logs_engine(process);
    return err == TIDE_OK ? process_make_ruler(process, diag) : err;
}

enum tide_err process_make_roles(struct process *process, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    make_kv(process);
    if ((process->config->roles & TIDE_CONFIG_ROLE_DISTRIBUTOR) != 0)
        err = make_distributor(process, CACHE_SERIES_MAX, &process->distributor);
    process->writer = process->distributor;
    if (err == TIDE_OK && process->distributor == NULL &&
        (process->config->roles & TIDE_CONFIG_ROLE_SCRAPER) != 0)
        err = make_distributor(process, CACHE_SERIES_MAX, &process->writer);
    if (err == TIDE_OK &&
        (process->config->roles & (TIDE_CONFIG_ROLE_SCRAPER | TIDE_CONFIG_ROLE_QUERIER)) != 0)
        err = process_make_scraper(process);
    if (err == TIDE_OK && process->config->tracing_store) /* Processes of all roles have spans. */
        err = make_distributor(process, 1, &process->own_spans);
    if (err == TIDE_OK)
        err = make_jaeger_agent(process, diag);
    if (err == TIDE_OK &&
        (process->config->roles & (TIDE_CONFIG_ROLE_QUERIER | TIDE_CONFIG_ROLE_COMPACTOR)) != 0)
        err = make_admin(process, diag);
    if (err == TIDE_OK &&
        (process->config->roles & (TIDE_CONFIG_ROLE_QUERIER | TIDE_CONFIG_ROLE_RULER)) != 0)
        err = make_reader(process, diag);
    if (err == TIDE_OK && (process->config->roles & TIDE_CONFIG_ROLE_QUERIER) != 0 &&
        !process->config->metrics_only)
        err = make_traces_engine(process);
    if (err == TIDE_OK && (process->config->roles & TIDE_CONFIG_ROLE_QUERIER) != 0)
        err = make_querier(process);
    if (err == TIDE_OK && (process->config->roles & TIDE_CONFIG_ROLE_QUERIER) != 0)
        err = make_backup(process);
    return err;
}

enum tide_err process_ready(const struct process *process, struct tide_diag *diag)
{
    enum tide_err err;
    uint32_t stopped;

    if (atomic_load(process->stop))
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "is not ready: it is stopping");
    if (process->member != NULL)
        return member_ready(process->member, diag);
    err = tide_ingester_health(process->ingester);
    if (err != TIDE_OK)
        /* Queries are served; only writes are not ready. */
        tide_diag_set(diag, "answers queries but refuses writes: %s", tide_err_text(err));
    stopped = err == TIDE_OK ? tide_ingester_stopped_shards(process->ingester) : 0;
    if (stopped > 0)
        return tide_diag_err(diag, TIDE_ERR_NEWER,
                             "is not ready: the logs of %u shards need a newer version of Tidemark",
                             stopped);
    return err == TIDE_OK ? tide_ingester_check_history(process->ingester, diag) : err;
}

/* Implements tide_auth_downloader. */
static enum tide_err download(const struct tide_auth_download *d, struct tide_buf *out,
                              struct tide_diag *diag)
{
    const struct tide_http_client_config config = {.tls.ca.text = d->ca};
    const struct tide_http_client_request request = {.url = d->url,
                                                     .config = &config,
                                                     .timeout_ms = d->timeout_ms,
                                                     .into = out,
                                                     .into_bytes_max = d->bytes_max,
                                                     .check = d->check,
                                                     .context = d->context};
    struct tide_http_client_response response = {0};
    struct tide_http_client *client = NULL;
    enum tide_err err = tide_http_client_new(&client);

    if (err == TIDE_OK)
        err = tide_http_client_do(client, &request, &response, diag);
    if (err == TIDE_OK && response.status != 200)
        err = tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "%s: status %d", d->url, response.status);
    tide_http_client_free(client);
    return err;
}

enum tide_err process_open_access(struct process *process, struct tide_diag *diag)
{
    const struct tide_config *c = process->config;
    const char *path = c->web_config_file;
    const enum tide_err err =
        path == NULL ? TIDE_OK : tide_auth_open_with_oidc(path, download, &process->auth, diag);

    /* No reload takes the users away, so what is decided here stays safe. */
    process->http_listen = c->http_listen;
    if (err != TIDE_OK || !c->http_listen_is_default || tide_auth_is_required(process->auth))
        return err;
    process->http_listen = "127.0.0.1:9009";
    tide_log(TIDE_LOG_INFO, "tidemark",
             "there are no users, so only this machine is served; for others, run `tidemark user "
             "add` and restart with its --web.config.file, or name an address in http.listen",
             "listen=%s", process->http_listen);
    return TIDE_OK;
}
