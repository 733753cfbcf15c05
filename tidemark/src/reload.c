#include "reload.h"

#include "memory.h"
#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"
#include "tide/base/slice.h"

TIDE_GAUGE(reload_successful, "tide_config_last_reload_successful", "",
           "1 if the last configuration reload succeeded, else 0.");
TIDE_GAUGE(reload_time, "tide_config_last_reload_success_timestamp_seconds", "",
           "Unix time of the last successful configuration reload.");
TIDE_GAUGE(restart_keys, "tide_config_keys_pending_restart", "",
           "Changed configuration keys that take effect only after a restart.");

/* Keys that apply() applies. */
static const char *const live_keys[] = {
    "log.level",
    "log.format",
    "write_relabel_configs",
    "ha.replica_label",
    "ha.cluster_label",
    "write.decoded_bytes_max",
    "write.labels_per_series_max",
    "write.label_name_bytes_max",
    "write.label_value_bytes_max",
    "query.timeout",
    "query.lookback",
    "query.max_source_resolution",
    "query.memory_bytes_max",
    "query.samples_max",
    "query.series_max",
    "query.slow",
    "storage.memory_bytes_max",
};
/* Keys that cluster_settings_reload() applies if there is no cluster. */
static const char *const alone_keys[] = {
    "retention",
    "retention_bytes",
    "retention_selectors",
    "limits.tenants",
    "limits.tenants_max",
    "limits.query_range_max",
    "limits.blocked_queries",
    "limits.ahead_max",
    "limits.series_per_tenant_max",
    "limits.series_per_metric_max",
    "limits.samples_per_s_max",
    "limits.samples_burst_max",
    "blocks.downsample",
    "blocks.retention_5m",
    "blocks.retention_1h",
    "blocks.store",
    "blocks.s3.endpoint",
    "blocks.s3.region",
    "blocks.s3.path_style",
    "blocks.s3.access_key",
    "blocks.s3.secret_key",
};

void process_reload_metrics_register(void)
{
    tide_metric_set(&reload_successful, 1);
    tide_metric_set(&reload_time, tide_clock_wall_ms() / 1000);
    tide_metric_set(&restart_keys, 0);
}

static void apply(struct process *process, const struct config *config)
{
    const struct tide_write_limits write = process_write_limits(config);
    const struct tide_querier_limits query = process_query_limits(config);

    tide_log_setup((enum tide_log_level)config->log_level,
                   (enum tide_log_format)config->log_format);
    memory_limit_set(config->memory_bytes_max);
    if (process->distributor != NULL) {
        tide_distributor_limits_set(process->distributor, &write);
        tide_distributor_relabel_set(process->distributor, config->tenant_relabel);
    }
    if (process->engine != NULL)
        tide_engine_set_lookback(process->engine, config->query_lookback_ms);
    if (process->querier != NULL)
        tide_querier_limits_set(process->querier, &query);
}

struct waiting_keys {
    bool in_cluster;
    struct tide_buf names;
    int64_t count;
};

static bool is_among(const char *key, const char *const *keys, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (strcmp(key, keys[i]) == 0)
            return true;
    return false;
}

/* In a cluster the keys that it shares wait for no restart: cluster_settings_reload() tells which
 * differ. */
static void note_changed(void *context, const char *key)
{
    struct waiting_keys *keys = context;

    if (is_among(key, live_keys, sizeof(live_keys) / sizeof(live_keys[0])) ||
        (keys->in_cluster ? config_is_common(key)
                          : is_among(key, alone_keys, sizeof(alone_keys) / sizeof(alone_keys[0]))))
        return;
    if (keys->count++ > 0)
        tide_buf_str(&keys->names, ",");
    tide_buf_str(&keys->names, key);
}

/* Tells which keys differ from those that the process was started with and are not applied. */
static void report(const struct process *process, const struct config *config)
{
    struct waiting_keys keys = {.in_cluster = config->in_cluster};

    config_file_compare(process->config->file, config->file, note_changed, &keys);
    tide_metric_set(&restart_keys, keys.count);
    if (keys.count > 0 && tide_buf_ok(&keys.names) == TIDE_OK)
        tide_log(TIDE_LOG_WARN, "tidemark", "some changed keys need a restart", "keys=%.*s",
                 TIDE_SLICE_ARGS(tide_buf_view(&keys.names)));
    tide_buf_deinit(&keys.names);
}

enum tide_err process_reload(struct process *process, struct tide_diag *diag)
{
    struct config config;
    enum tide_err err;

    pthread_mutex_lock(&process->reload_lock);
    err = config_load(process->flags, &config, diag);
    if (err == TIDE_OK) {
        err = process_reload_rules(process, diag);
        if (err == TIDE_OK && process->auth != NULL)
            err = tide_auth_reload(process->auth, diag);
        if (err != TIDE_OK)
            config_deinit(&config);
    }
    if (err == TIDE_OK) {
        apply(process, &config);
        report(process, &config);
        err = cluster_settings_reload(process->cluster_settings, &config);
        if (process->member != NULL)
            member_report_mismatches(process->member);
    }
    tide_metric_set(&reload_successful, err == TIDE_OK);
    if (err == TIDE_OK) {
        tide_metric_set(&reload_time, tide_clock_wall_ms() / 1000);
        tide_log(TIDE_LOG_INFO, "tidemark", "reloaded the configuration", "file=%s",
                 process->flags->config_path != NULL ? process->flags->config_path : "none");
    } else {
        tide_log(TIDE_LOG_ERROR, "tidemark", "the configuration is invalid, keeping the old one",
                 "error=%s", diag->text[0] != '\0' ? diag->text : tide_err_text(err));
    }
    pthread_mutex_unlock(&process->reload_lock);
    return err;
}
