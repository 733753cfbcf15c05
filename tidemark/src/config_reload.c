#include "config_reload.h"

#include "memory_management.h"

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

void process_reload_metrics_register(void)
{
    tide_metric_set(&reload_successful, 1);
    tide_metric_set(&reload_time, tide_clock_wall_ms() / 1000);
    tide_metric_set(&restart_keys, 0);
}

struct process_reload_status process_reload_status(void)
{
    return (struct process_reload_status){.success_ms = 1000 * atomic_load(&reload_time.value),
                                          .is_successful =
                                              atomic_load(&reload_successful.value) != 0};
}

/* Applies the keys that are marked CONFIG_RELOADS. */
static void apply(struct process *process, const struct tide_config *config)
{
    const struct tide_write_limits write = process_write_limits(config);
    const struct tide_querier_limits query = process_query_limits(config);

    tide_log_setup((enum tide_log_level)config->log_level,
                   (enum tide_log_format)config->log_format);
    memory_limit_set(config->memory_bytes_max);
    if (process->writer != NULL) {
        tide_distributor_limits_set(process->writer, &write);
        tide_distributor_relabel_set(process->writer, config->tenant_relabel);
    }
    if (process->engine != NULL)
        tide_engine_set_lookback(process->engine, config->query_lookback_ms);
    if (process->querier != NULL)
        tide_querier_limits_set(process->querier, &query);
}

/* Reports the keys that have changed since the start and need a restart. */
static void report(const struct process *process, const struct tide_config *config)
{
    struct tide_buf keys = {0};
    const size_t count = tide_config_restart_keys(process->config, config, &keys);

    tide_metric_set(&restart_keys, (int64_t)count);
    if (count > 0 && tide_buf_ok(&keys) == TIDE_OK)
        tide_log(TIDE_LOG_WARN, "tidemark", "some changed keys need a restart", "keys=%.*s",
                 TIDE_SLICE_ARGS(tide_buf_view(&keys)));
    tide_buf_deinit(&keys);
}

/* Other keys that need a restart keep their values until then. But the store of a single process
 * follows a reload, and its default depends on these, so blocks would go elsewhere at once. */
static enum tide_err check_same_place(const struct tide_config *running,
                                      const struct tide_config *next, struct tide_diag *diag)
{
    if (running->in_cluster)
        return TIDE_OK;
    if (next->in_cluster)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "cluster: joining one needs a restart");
    if (strcmp(running->data_dir, next->data_dir) != 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "data_dir: a change needs a restart");
    return TIDE_OK;
}

enum tide_err process_reload(struct process *process, struct tide_diag *diag)
{
    struct tide_scrape_config *jobs = NULL;
    struct tide_config config;
    enum tide_err err;

    pthread_mutex_lock(&process->reload_lock);
    err = tide_config_load(process->flags, &config, diag);
    if (err == TIDE_OK) {
        config.roles = process->config->roles; /* These need a restart. */
        config.ruler.prometheus_tenant = process->config->scraper_tenant;
        /* A failed template or a full disk leaves such a file, which would reset even the store. */
        if ((process->config->has_keys_in_file || process->has_reloaded_keys) &&
            !config.has_keys_in_file)
            err = tide_diag_err(diag, TIDE_ERR_INVALID,
                                "the file is empty; to remove all keys, restart");
        if (err == TIDE_OK)
            err = check_same_place(process->config, &config, diag);
        if (err == TIDE_OK)
            err = process_load_jobs(&config, &jobs, diag);
        /* Its file is reloaded whenever it changes, so this needs no undoing, as the rules would.
         */
        if (err == TIDE_OK && process->auth != NULL)
            err = tide_auth_reload(process->auth, diag);
        if (err == TIDE_OK)
            err = process_reload_rules(process, &config, diag);
        if (err == TIDE_OK && process->scraper != NULL)
            err = process_apply_file_jobs_locked(process, jobs);
        if (err == TIDE_OK && process->member != NULL)
            err = member_declare(process->member, &config);
        tide_scrape_config_unref(jobs);
        if (err != TIDE_OK)
            tide_config_deinit(&config);
    }
    if (err == TIDE_OK) {
        process->has_reloaded_keys = config.has_keys_in_file;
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
