/* Creates the ruler of a process, and reloads its rules. */
#include "process.h"

#include "tide/object/migration.h"

#include <stdio.h>

/* The alerts and results of a tenant may take this part of the memory. While they are evaluated,
 * stored and sent, there are several copies. */
#define TENANT_MEMORY_PART 16

static void report_rules(void *member, bool has_rules)
{
    tide_cluster_view_set_has_rules(member_view(member), has_rules);
}

static bool write_outage(void *member, int64_t *start_ms, int64_t *end_ms)
{
    return tide_cluster_view_distributor_outage(member_view(member), start_ms, end_ms);
}

static bool scrapes_are_pending(void *watch, struct tide_slice tenant, int64_t until_ms,
                                int64_t patience_ms, bool *is_stalled)
{
    return tide_scraper_watch_is_pending(watch, tenant, until_ms, patience_ms, is_stalled);
}

/* Returns the interval of the built-in rules, or 0. A read-only installation has none, because it
 * reads the metrics of its original and would repeat the alerts of that one. */
static int64_t builtin_interval_ms(const struct process *process)
{
    const struct tide_config *c = process->config;
    struct tide_objects *store = cluster_settings_objects(process->cluster_settings);

    if (c->self_scrape_interval_ms == 0 || c->blocks_read_only ||
        tide_objects_is_read_only(tide_objects_current(store)))
        return 0;
    return c->self_scrape_evaluation_interval_ms;
}

enum tide_err process_make_ruler(struct process *process, struct tide_diag *diag)
{
    const struct tide_config *c = process->config;
    const bool is_shared = process->member != NULL;
    const bool has_tls = process->auth != NULL && tide_auth_has_tls(process->auth);
    char address[TIDE_CLUSTER_ADDRESS_BYTES], crash_path[4200], cache_path[4200];
    struct tide_ruler_settings *settings = NULL;
    struct tide_ruler_options options = {
        .engine = process->engine,
        .logs = process->logs_engine,
        .refuses_logql = c->metrics_only,
        .source = process->source,
        .sink = process->sink,
        .identity_seed = process->identity_seed,
        .tenant_limits = cluster_settings_limits(process->cluster_settings),
        .kv = &process->kv,
        .rules_kv = &process->kv,
        .stale_rules_kv = is_shared ? &process->stale_kv : NULL,
        .cache_path = is_shared && (c->roles & TIDE_CONFIG_ROLE_RULER) != 0 ? cache_path : NULL,
        .cluster = is_shared ? member_view(process->member) : NULL,
        .auth = process->auth,
        .is_shared = is_shared,
        .evaluates = (c->roles & TIDE_CONFIG_ROLE_RULER) != 0,
        .takes_over = c->blocks_take_over > 0 && !c->blocks_read_only,
        .builtin_interval_ms = builtin_interval_ms(process),
        /* In a cluster, evaluations mostly wait for others. One more is kept for other tenants. */
        .threads = c->query_threads * (is_shared ? 4 : 1) + 1,
        .query_timeout_ms = c->query_timeout_ms,
        .query_memory_bytes_max = c->query_memory_bytes_max,
        .tenant_memory_bytes_max = c->memory_bytes_max / TENANT_MEMORY_PART,
        .crash_path = (c->roles & TIDE_CONFIG_ROLE_RULER) != 0 ? crash_path : NULL,
        .tenant = tide_tenant_of,
        .report_rules = is_shared ? report_rules : NULL,
        .write_outage = is_shared ? write_outage : NULL,
        .context = process->member};
    enum tide_err err = tide_ruler_settings_load(&c->ruler, &settings, diag);

    if (err != TIDE_OK)
        return err;
    process->evaluates_builtin_alerts = options.evaluates && options.builtin_interval_ms > 0;
    (void)snprintf(crash_path, sizeof(crash_path), "%s/ruler-crash", c->data_dir);
    (void)snprintf(cache_path, sizeof(cache_path), "%s/ruler-groups", c->data_dir);
    member_address_write(process->http_listen, address);
    (void)snprintf(options.url, sizeof(options.url), "%s://%s", has_tls ? "https" : "http",
                   address);
    if (options.evaluates)
        err = tide_scraper_watch_new(process->scraper, options.cluster, &process->scraper_watch);
    if (process->scraper_watch != NULL)
        options.scrapers =
            (struct tide_ruler_scrapers){process->scraper_watch, scrapes_are_pending};
    if (err == TIDE_OK && is_shared)
        err = tide_kv_failover_new(member_view(process->member), &process->kv_failover);
    if (process->kv_failover != NULL)
        options.kv = tide_kv_failover_kv(process->kv_failover);
    if (err == TIDE_OK)
        err = tide_ruler_new(&options, settings, &process->ruler, diag);
    if (err != TIDE_OK)
        tide_ruler_settings_free(settings);
    return err;
}

enum tide_err process_reload_rules(struct process *process, const struct tide_config *config,
                                   struct tide_diag *diag)
{
    struct tide_ruler_settings *settings = NULL;
    enum tide_err err;

    if (process->ruler == NULL)
        return TIDE_OK;
    err = tide_ruler_settings_load(&config->ruler, &settings, diag);
    if (err != TIDE_OK)
        return err;
    err = tide_ruler_reload(process->ruler, settings, diag);
    if (err != TIDE_OK)
        tide_ruler_settings_free(settings);
    return err;
}
