#include "config_private.h"

#include "tide/base/file.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/memory_limit.h"
#include "tide/base/number.h"
#include "tide/compactor/compactor.h"
#include "tide/http/server.h"

#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define ENDPOINT_BYTES_MAX 1000u

static uint32_t cores(void)
{
    long n = sysconf(_SC_NPROCESSORS_ONLN);

    return n < 1 ? 1 : n > 256 ? 256 : (uint32_t)n;
}

/* Compaction has a low priority, so it may use all cores. Priorities do not count towards a CPU
 * quota, however: once that is used up, all threads wait. */
static uint32_t compaction_cores(void)
{
    const uint64_t quota = tide_cpu_quota("");
    const uint64_t count = quota < cores() ? (quota + 1) / 2 : cores();

    return count < TIDE_COMPACTOR_THREADS_MAX ? (uint32_t)count : TIDE_COMPACTOR_THREADS_MAX;
}

/* ---- Numbers ---- */

struct number {
    const char *key;
    size_t text; /* Offset in struct config_file: char *. */
    /* int64_t ms; uint32_t s; uint64_t; uint32_t; uint64_t. */
    enum { DURATION, SECONDS, BYTES, COUNT, NUMBER } kind;
    size_t value; /* Offset in struct config; the type is that of the kind. */
    /* Used if the key is not given; for a COUNT also if it is 0. NULL: the value stays. */
    const char *fallback;
    uint64_t bound; /* The greatest COUNT or NUMBER, else the least value. */
};

#define KEY(field) #field, offsetof(struct config_file, field)
#define TO(field) offsetof(struct config, field)
static const struct number own_numbers[] = {
    {KEY(shards), COUNT, TO(shards), NULL, 1024},
    {KEY(format_after), DURATION, TO(format_after_ms), "1d", 0},
    {KEY(http.threads), COUNT, TO(http_threads), "1", 64},
    {KEY(http.connections_max), COUNT, TO(http_connections_max), "16384", 1000000},
    {KEY(http.idle_timeout), SECONDS, TO(http_idle_timeout_s), "5m", 1000},
    {KEY(http.request_timeout), SECONDS, TO(http_request_timeout_s), "1m", 1000},
    {KEY(http.drain_time), DURATION, TO(http_drain_ms), NULL, 0},
    {KEY(write.body_bytes_max), BYTES, TO(write_body_bytes_max), "16MiB", 1024},
    {KEY(write.decoded_bytes_max), BYTES, TO(write_decoded_bytes_max), "64MiB", 1024},
    {KEY(write.in_flight_bytes_max), BYTES, TO(write_in_flight_bytes_max), "256MiB", 1 << 20},
    {KEY(write.labels_per_series_max), COUNT, TO(labels_per_series_max), "64", 1024},
    {KEY(write.label_name_bytes_max), COUNT, TO(label_name_bytes_max), "1024", 65535},
    {KEY(write.label_value_bytes_max), COUNT, TO(label_value_bytes_max), "4096", 65535},
    {KEY(query.timeout), DURATION, TO(query_timeout_ms), "2m", 1},
    {KEY(query.lookback), DURATION, TO(query_lookback_ms), "5m", 1},
    {KEY(query.slow), DURATION, TO(query_slow_ms), "10s", 0},
    {KEY(query.concurrent_max), COUNT, TO(query_concurrent_max), NULL, 1024},
    {KEY(query.threads), COUNT, TO(query_threads), NULL, 256},
    {KEY(query.memory_bytes_max), BYTES, TO(query_memory_bytes_max), "1GiB", 1 << 20},
    {KEY(query.total_memory_bytes_max), BYTES, TO(query_total_memory_bytes_max), NULL, 1 << 20},
    {KEY(query.cache_bytes_max), BYTES, TO(query_cache_bytes_max), NULL, 0},
    {KEY(query.samples_max), NUMBER, TO(query_samples_max), "0", INT64_MAX},
    {KEY(query.series_max), NUMBER, TO(query_series_max), "0", INT64_MAX},
    {KEY(tracing.sample_percent), NUMBER, TO(tracing_sample_percent), "1", 100},
    {KEY(storage.checkpoint_log_bytes), BYTES, TO(checkpoint_log_bytes), "64MiB", 1 << 16},
    {KEY(storage.disk_free_bytes_min), BYTES, TO(disk_free_bytes_min), "256MiB", 1 << 20},
    {KEY(storage.copy_bytes_per_s), BYTES, TO(copy_bytes_per_s), "32MiB", 64 << 10},
    {KEY(storage.memory_bytes_max), BYTES, TO(memory_bytes_max), NULL, 64 << 20},
};
/* Settings that all processes of a cluster share. */
static const struct number common_numbers[] = {
    {KEY(limits.tenants_max), COUNT, TO(tenants_max), "10000", 1000000},
    {KEY(limits.exemplars_per_tenant_max), COUNT, TO(exemplars_per_tenant_max), "100000",
     100000000},
    {KEY(limits.series_per_tenant_max), COUNT, TO(limits.others.series_max), "0", UINT32_MAX},
    {KEY(limits.series_per_metric_max), COUNT, TO(limits.others.series_per_metric_max), "0",
     UINT32_MAX},
    {KEY(limits.samples_per_s_max), COUNT, TO(limits.others.samples_per_s_max), "0", UINT32_MAX},
    {KEY(limits.samples_burst_max), COUNT, TO(limits.others.samples_burst_max), "0", UINT32_MAX},
    {KEY(limits.ahead_max), DURATION, TO(ahead_max_ms), "10m", 0},
    {KEY(limits.query_range_max), DURATION, TO(limits.others.query_range_max_ms), "0s", 0},
    {KEY(blocks.after), DURATION, TO(blocks_after_ms), "1h", 0},
    {KEY(blocks.cache_bytes_max), BYTES, TO(blocks_cache_bytes_max), "256MiB", 1 << 20},
    {KEY(blocks.compaction_concurrency), COUNT, TO(blocks_compaction_concurrency), NULL,
     TIDE_COMPACTOR_THREADS_MAX},
    {KEY(blocks.merge_bytes_per_s), BYTES, TO(blocks_merge_bytes_per_s), NULL, 64 << 10},
};
#undef KEY
#undef TO

static enum tide_err settle_number(const struct number *n, const struct config_file *file,
                                   struct config *c, struct tide_diag *diag)
{
    void *value = (char *)c + n->value;
    uint32_t *count = value;
    int64_t ms;
    char *text;
    enum tide_err err;

    memcpy(&text, (const char *)file + n->text, sizeof(text));
    if (text == NULL && n->fallback == NULL)
        return TIDE_OK;
    switch (n->kind) {
    case DURATION:
        return config_settle_duration(n->key, text, n->fallback, (int64_t)n->bound, value, diag);
    case SECONDS:
        err = config_settle_duration(n->key, text, n->fallback, (int64_t)n->bound, &ms, diag);
        if (err == TIDE_OK)
            *count = (uint32_t)(ms / 1000);
        return err;
    case BYTES:
        return config_settle_bytes(n->key, text, n->fallback, n->bound, value, diag);
    case COUNT:
        if (n->fallback != NULL)
            *count = (uint32_t)strtoul(n->fallback, NULL, 10);
        return config_settle_count(n->key, text, *count, (uint32_t)n->bound, count, diag);
    case NUMBER:
        return config_settle_number(n->key, text, n->bound, value, diag);
    }
    return TIDE_OK;
}

static enum tide_err settle_numbers(const struct number *numbers, size_t count,
                                    const struct config_file *file, struct config *c,
                                    struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = settle_number(&numbers[i], file, c, diag);
    return err;
}

static enum tide_err settle_own_numbers(const struct config_file *file, struct config *c,
                                        struct tide_diag *diag)
{
    const char *row = file->query.max_source_resolution;
    enum tide_err err;

    c->shards = c->in_cluster ? 16 : 4;
    c->http_drain_ms = c->in_cluster ? 2000 : 0;
    c->query_concurrent_max = cores() * 2;
    c->query_threads = cores();
    c->blocks_compaction_concurrency = compaction_cores();
    c->query_use_start_timestamps = file->query.use_start_timestamps;
    c->query_total_memory_bytes_max = tide_memory_limit("") / 4;
    c->query_cache_bytes_max = tide_memory_limit("") / 64;
    c->memory_bytes_max = tide_memory_limit("") / 100 * 85;
    err = settle_numbers(own_numbers, sizeof(own_numbers) / sizeof(own_numbers[0]), file, c, diag);
    if (err == TIDE_OK && row != NULL && strcmp(row, "auto") == 0)
        c->query_row_max_ms = tide_resolutions_ms[TIDE_RESOLUTIONS - 1];
    else if (err == TIDE_OK)
        err = config_settle_duration("query.max_source_resolution", row, "0s", 0,
                                     &c->query_row_max_ms, diag);
    return err;
}

/* ---- The rest ---- */

static enum tide_err settle_server(const struct config_file *file, const struct config_flags *flags,
                                   struct config *c, struct tide_diag *diag)
{
    static const char *const levels[] = {"debug", "info", "warn", "error"};
    static const char *const admins[] = {"off", "local", "on"}; /* As enum tide_http_admin. */
    static const char *const formats[] = {"logfmt", "json"};
    enum tide_err err;

    c->data_dir = flags->data_dir != NULL  ? flags->data_dir
                  : file->data_dir != NULL ? file->data_dir
                                           : "data";
    c->http_listen = flags->http_listen != NULL  ? flags->http_listen
                     : file->http.listen != NULL ? file->http.listen
                                                 : ":9009";
    err = config_settle_address("http.listen", c->http_listen, false, diag);
    if (err != TIDE_OK)
        return err;
    err = config_settle_word("log.level",
                             flags->log_level != NULL ? flags->log_level : file->log.level, levels,
                             4, TIDE_LOG_INFO, &c->log_level, diag);
    if (err == TIDE_OK)
        err = config_settle_word("log.format",
                                 flags->log_format != NULL ? flags->log_format : file->log.format,
                                 formats, 2, TIDE_LOG_LOGFMT, &c->log_format, diag);
    if (err == TIDE_OK)
        err = config_settle_word("http.admin", file->http.admin, admins, 3, TIDE_HTTP_ADMIN_LOCAL,
                                 &c->http_admin, diag);
    if (err != TIDE_OK)
        return err;
    c->http_cors_origins = file->http.cors_origins;
    if (c->http_cors_origins != NULL && !tide_http_origins_ok(c->http_cors_origins))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "http.cors_origins: \"%s\" is not *, nor SCHEME://HOST:PORT without a "
                             "path, nor several of these with commas",
                             c->http_cors_origins);
    c->http_status_flags = file->http.status_flags;
    c->http_tenant_required = file->http.tenant_required;
    c->web_config_file =
        flags->web_config_file != NULL ? flags->web_config_file : file->http.web_config_file;
    err = config_settle_otlp(&file->otlp, &c->otlp, diag);
    c->otlp_grpc_listen = file->otlp.grpc_listen;
    if (err == TIDE_OK && c->otlp_grpc_listen != NULL)
        err = config_settle_address("otlp.grpc_listen", c->otlp_grpc_listen, false, diag);
    return err == TIDE_OK ? settle_own_numbers(file, c, diag) : err;
}

static enum tide_err settle_telemetry(const struct config_file *file,
                                      const struct config_flags *flags, struct config *c,
                                      struct tide_diag *diag)
{
    const char *key = flags->metrics_interval != NULL ? "--metrics-interval" : "metrics.interval";
    const char *endpoint = file->tracing.endpoint;
    const char *interval =
        flags->metrics_interval != NULL ? flags->metrics_interval : file->metrics.interval;
    enum tide_err err =
        config_settle_duration(key, interval, "15s", 0, &c->metrics_interval_ms, diag);

    if (err == TIDE_OK && c->metrics_interval_ms > 0 && c->metrics_interval_ms < 1000)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "%s: \"%s\" is neither 0s nor at least 1s",
                             key, interval);
    c->tracing_endpoint = endpoint;
    if (err == TIDE_OK && endpoint != NULL &&
        ((strncmp(endpoint, "http://", 7) != 0 && strncmp(endpoint, "https://", 8) != 0) ||
         strlen(endpoint) > ENDPOINT_BYTES_MAX))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "tracing.endpoint: \"%s\" is not a URL such as http://HOST:4318",
                             tide_log_url(endpoint));
    return err;
}

/* Without a cluster, blocks go into the data directory by default. In a cluster all ingesters and
 * queriers must reach the same store, so it has to be named. */
struct tide_objects_options config_store(const struct config *config)
{
    return (struct tide_objects_options){.url = config->blocks_store,
                                         .endpoint = config->s3.endpoint,
                                         .region = config->s3.region,
                                         .access_key = config->s3.access_key,
                                         .secret_key = config->s3.secret_key,
                                         .path_style = config->s3.path_style};
}

static size_t length_without_slashes(const char *path)
{
    size_t len = strlen(path);

    while (len > 1 && path[len - 1] == '/')
        len--;
    return len;
}

/* Checks blocks.store. It need not be reachable yet: a folder may be mounted later. In a cluster
 * the keys may be missing, since not every process needs them. */
static enum tide_err check_store(const struct config *c, struct tide_diag *diag)
{
    struct tide_objects_options options = config_store(c);
    struct tide_diag cause = {{0}};
    enum tide_err err;

    if (options.url == NULL)
        return TIDE_OK;
    if (strcmp(options.url, TIDE_OBJECTS_CLUSTER) == 0)
        return c->in_cluster
                   ? TIDE_OK
                   : tide_diag_err(diag, TIDE_ERR_INVALID,
                                   "blocks.store: \"cluster\" is for processes of a cluster; leave "
                                   "it out to keep blocks in the data directory");
    if (length_without_slashes(options.url) == length_without_slashes(c->data_dir) &&
        strncmp(options.url, c->data_dir, length_without_slashes(options.url)) == 0)
        return tide_diag_err(
            diag, TIDE_ERR_INVALID,
            "blocks.store: %s is the data directory, which has other files: name a "
            "folder in it, such as %s/blocks",
            options.url, options.url);
    if (strstr(options.url, "://") == NULL && c->in_cluster && options.url[0] != '/')
        return tide_diag_err(
            diag, TIDE_ERR_INVALID,
            "blocks.store: \"%s\" is neither cluster nor none, nor begins with / or "
            "s3://",
            options.url);
    if (strstr(options.url, "://") == NULL)
        return TIDE_OK;
    if (c->in_cluster)
        options.access_key = options.secret_key = "unknown";
    err = tide_objects_check(&options, &cause);
    return err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, err, "blocks.store: %s", cause.text);
}

static enum tide_err settle_blocks(const struct config_file *file, struct config *c,
                                   struct tide_diag *diag)
{
    const char *store = file->blocks.store;

    c->s3 = file->blocks.s3;
    c->blocks_downsample = file->blocks.downsample;
    if (store == NULL && !c->in_cluster) {
        const size_t bytes = strlen(c->data_dir) + sizeof("/blocks");

        c->blocks_folder = tide_mem_alloc(bytes);
        if (c->blocks_folder == NULL)
            return TIDE_ERR_NO_MEMORY;
        snprintf(c->blocks_folder, bytes, "%s/blocks", c->data_dir);
        store = c->blocks_folder;
    }
    if (store != NULL && strcmp(store, "none") != 0)
        c->blocks_store = store;
    return check_store(c, diag);
}

/* Settles the keys that all processes of a cluster share. */
static enum tide_err settle_common(const struct config_file *file, const struct config_flags *flags,
                                   struct config *c, struct tide_diag *diag)
{
    enum tide_err err = settle_numbers(
        common_numbers, sizeof(common_numbers) / sizeof(common_numbers[0]), file, c, diag);

    if (err == TIDE_OK)
        err = settle_blocks(file, c, diag);
    if (err == TIDE_OK)
        err = config_settle_retention(file, flags, c, diag);
    if (err == TIDE_OK)
        err = config_settle_limits(&file->limits, c, diag);
    return err;
}

static enum tide_err write_common(const struct config_file *file, const struct config_flags *flags,
                                  struct config *c, struct tide_diag *diag)
{
    struct config_file given = *file;
    enum tide_err err;

    if (flags->retention != NULL)
        given.retention = (char *)(uintptr_t)flags->retention; /* Only read. */
    err = config_common_write(&given, false, &c->cluster_settings_given, diag);
    if (file->shards != NULL)
        tide_buf_printf(&c->cluster_settings_given, "shards=%u\n", c->shards);
    if (file->cluster != NULL && file->cluster->replication != NULL)
        tide_buf_printf(&c->cluster_settings_given, "cluster.replication=%u\n", c->replication);
    return err == TIDE_OK ? config_common_write(&given, true, &c->cluster_settings, diag) : err;
}

enum tide_err config_with_settings(const struct config *own, struct tide_slice settings,
                                   struct config *out, struct tide_diag *diag)
{
    static const struct config_flags no_flags;
    struct config_file file = {0};
    struct config config = *own;
    enum tide_err err;

    if (own->file != NULL)
        file = *own->file;
    /* The caller frees the file. */
    config.file = NULL;
    config.seeds_memory = NULL;
    config.tenant_relabel = NULL;
    config.tenants = NULL;
    config.tenant_count = 0;
    config.selectors = (struct tide_selectors){.list = NULL};
    config.selectors_memory = NULL;
    config.lists_memory = NULL;
    config.limits = (struct tide_limits_table){.count = 0};
    config.blocks_folder = NULL;
    config.blocks_store = NULL;
    config.cluster_settings = config.cluster_settings_given = (struct tide_buf){0};
    config.common_memory = tide_arena_new(0);
    err = config.common_memory == NULL
              ? TIDE_ERR_NO_MEMORY
              : config_common_read(settings, false, config.common_memory, &file, diag);
    if (err == TIDE_OK)
        err = settle_common(&file, &no_flags, &config, diag);
    if (err == TIDE_OK)
        *out = config;
    else
        config_deinit(&config);
    return err;
}

enum tide_err config_settings_normalize(struct tide_slice settings, struct tide_buf *out,
                                        struct tide_diag *diag)
{
    static const struct config nothing = {.in_cluster = true, .data_dir = ""};
    struct tide_arena *arena = tide_arena_new(0);
    struct config_file file = {0};
    struct config config;
    enum tide_err err =
        arena == NULL ? TIDE_ERR_NO_MEMORY : config_common_read(settings, true, arena, &file, diag);

    if (err == TIDE_OK)
        err = config_with_settings(&nothing, settings, &config, diag);
    if (err == TIDE_OK) {
        err = config_common_write(&file, true, out, diag);
        config_deinit(&config);
    }
    tide_arena_free(arena);
    return err;
}

/* Returns what is done to the labels of one tenant's series, or of everybody's. */
static struct tide_tenant_relabel_config sieve_tenant(const char *name,
                                                      const struct tide_relabel_rule *rules,
                                                      unsigned count,
                                                      const struct config_file_ha *ha)
{
    return (struct tide_tenant_relabel_config){.name = name,
                                               .rules = rules,
                                               .count = count,
                                               .replica_label = ha->replica_label,
                                               .cluster_label = ha->cluster_label};
}

/* A cluster label alone would do nothing. */
static enum tide_err check_ha(const struct config_file_ha *ha, const char *prefix,
                              struct tide_diag *diag)
{
    if (ha->cluster_label != NULL && ha->replica_label == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "%sha.cluster_label needs ha.replica_label beside it", prefix);
    if (ha->replica_label != NULL && strcmp(ha->replica_label, TIDE_LABEL_METRIC) == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "%sha.replica_label cannot be %s", prefix,
                             ha->replica_label);
    return TIDE_OK;
}

/* Compiles what is done to labels. The settings are those of this process, also in a cluster. */
static enum tide_err settle_sieve(const struct config_file *file, struct config *c,
                                  struct tide_diag *diag)
{
    const struct config_file_limits *limits = &file->limits;
    const struct tide_tenant_relabel_config all = sieve_tenant(
        NULL, file->write_relabel_configs, file->write_relabel_configs_count, &file->ha);
    struct tide_tenant_relabel_config *tenants =
        tide_mem_array(limits->tenants_count, sizeof(*tenants));
    struct tide_diag cause = {{0}};
    enum tide_err err = tenants == NULL ? TIDE_ERR_NO_MEMORY : check_ha(&file->ha, "", diag);

    for (unsigned i = 0; err == TIDE_OK && i < limits->tenants_count; i++) {
        const struct config_file_tenant *tenant = &limits->tenants[i];
        char prefix[64];

        snprintf(prefix, sizeof(prefix), "limits.tenants[%u].", i);
        err = check_ha(&tenant->ha, prefix, diag);
        tenants[i] = sieve_tenant(tenant->name, tenant->write_relabel_configs,
                                  tenant->write_relabel_configs_count, &tenant->ha);
    }
    if (err == TIDE_OK) {
        err = tide_tenant_relabel_new(&all, tenants, limits->tenants_count, &c->tenant_relabel,
                                      &cause);
        if (err != TIDE_OK)
            err = tide_diag_err(diag, err, "write_relabel_configs: %s", cause.text);
    }
    tide_mem_free(tenants);
    return err;
}

enum tide_err config_load(const struct config_flags *flags, struct config *out,
                          struct tide_diag *diag)
{
    static const struct config_file nothing;
    const struct config_file *file = &nothing;
    struct tide_diag cause = {{0}};
    enum tide_err err = TIDE_OK;

    *out = (struct config){0};
    if (flags->config_path != NULL) {
        err = config_file_read(flags->config_path, &out->file, diag);
        if (err != TIDE_OK)
            return err;
        if (out->file != NULL)
            file = out->file;
    }
    err = config_settle_cluster(file, flags, out, &cause);
    if (err == TIDE_OK)
        err = settle_server(file, flags, out, &cause);
    if (err == TIDE_OK)
        err = settle_telemetry(file, flags, out, &cause);
    if (err == TIDE_OK)
        err = config_check_ports(out, &cause);
    if (err == TIDE_OK)
        err = settle_common(file, flags, out, &cause);
    if (err == TIDE_OK)
        err = settle_sieve(file, out, &cause);
    if (err == TIDE_OK)
        err = write_common(file, flags, out, &cause);
    if (err == TIDE_OK)
        return TIDE_OK;
    config_deinit(out);
    return tide_diag_err(diag, err, "%s%s%s", flags->config_path != NULL ? flags->config_path : "",
                         flags->config_path != NULL ? ": " : "", cause.text);
}

void config_deinit(struct config *config)
{
    config_file_free(config->file);
    config->file = NULL;
    tide_mem_free(config->seeds_memory);
    config->seeds_memory = NULL;
    tide_mem_free(config->join_tokens);
    config->join_tokens = NULL;
    tide_tenant_relabel_unref(config->tenant_relabel);
    config->tenant_relabel = NULL;
    tide_mem_free(config->tenants);
    config->tenants = NULL;
    config_selectors_free(config->selectors_memory);
    config->selectors_memory = NULL;
    tide_arena_free(config->lists_memory);
    config->lists_memory = NULL;
    tide_mem_free((void *)(uintptr_t)config->limits.tenants);
    config->limits.tenants = NULL;
    tide_mem_free(config->blocks_folder);
    config->blocks_folder = NULL;
    tide_buf_deinit(&config->cluster_settings_given);
    tide_buf_deinit(&config->cluster_settings);
    tide_arena_free(config->common_memory);
    config->common_memory = NULL;
}
