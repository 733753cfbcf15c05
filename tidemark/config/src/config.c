/* Loads a configuration, and compares two of them. */
#include "resolve_private.h"

#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/memory_budget.h"
#include "tide/base/memory_limit.h"
#include "tide/base/number.h"
#include "tide/compactor/compactor.h"
#include "tide/http/server.h"
#include "tide/tenant/tenant.h"

#include <stdlib.h>
#include <unistd.h>

#define SELF_SCRAPE_MS_MIN 1000
/* With less memory than this needs, the memory budget shrinks the cache. */
#define BLOCKS_CACHE_BYTES_MIN ((uint64_t)256 << 20)
#define BULK_HEAD_BYTES_MAX ((uint64_t)128 << 20)

static uint32_t cores(void)
{
    return (uint32_t)tide_min_u64(tide_cpu_count(), 256);
}

/* Compaction has a low priority, so it may use all cores. A CPU quota ignores priorities, however:
 * once it is used up, all threads wait. */
static uint32_t compaction_cores(void)
{
    const uint64_t quota = tide_cpu_quota("");
    const bool is_limited = quota < (uint64_t)sysconf(_SC_NPROCESSORS_ONLN);
    const uint64_t count = is_limited ? tide_min_u64((quota + 1) / 2, cores()) : cores();

    return count < TIDE_COMPACTOR_THREADS_MAX ? (uint32_t)count : TIDE_COMPACTOR_THREADS_MAX;
}

/* Sets the defaults that depend on the machine, or on whether there is a cluster. */
static void set_computed_defaults(struct tide_config *c)
{
    const uint64_t memory = tide_memory_limit("");

    for (const struct tide_config_value *value = c->values->first; value != NULL;
         value = value->next)
        if (tide_slice_starts(tide_slice_str(value->key->name), TIDE_SLICE("cluster.")))
            c->in_cluster = true;
    c->shards = c->in_cluster ? 1 : 4;
    c->http_shutdown_delay_ms = c->in_cluster ? 2000 : 0;
    c->query_concurrent_max = cores() * 2;
    c->query_threads = cores();
    c->query_cache_bytes_max = memory / 64;
    c->blocks_cache_bytes_max = tide_max_u64(memory / 16, BLOCKS_CACHE_BYTES_MIN);
    c->memory_bytes_max = memory / 100 * TIDE_MEMORY_WRITE_LIMIT_PERCENT;
    c->logs_share.memory_bytes_max =
        memory / 16 < BULK_HEAD_BYTES_MAX ? memory / 16 : BULK_HEAD_BYTES_MAX;
    c->traces_share.memory_bytes_max = c->logs_share.memory_bytes_max;
    c->scraper_scrape_bytes_max =
        (uint64_t)tide_min_i64(tide_max_i64((int64_t)(memory / 3), 128 << 20), INT64_C(2) << 30);
    c->scraper_buffer_bytes =
        (uint64_t)tide_min_i64(tide_max_i64((int64_t)(memory / 16), 32 << 20), 512 << 20);
    c->blocks_compaction_concurrency = compaction_cores();
}

static enum tide_err resolve_otlp(struct tide_config *c, struct tide_diag *diag)
{
    const struct tide_config_strings *attributes =
        c->otlp.promote_all ? &c->otlp_ignored : &c->otlp_promoted;

    if (c->otlp.promote_all && c->otlp_promoted.count > 0)
        return tide__config_fail(c->values, "otlp.promote_resource_attributes", diag,
                                 "cannot be combined with otlp.promote_all_resource_attributes");
    if (!c->otlp.promote_all && c->otlp_ignored.count > 0)
        return tide__config_fail(c->values, "otlp.ignore_resource_attributes", diag,
                                 "requires otlp.promote_all_resource_attributes: true");
    c->otlp.attributes = attributes->items;
    c->otlp.attribute_count = attributes->count;
    return TIDE_OK;
}

/* An image names its address by the variable, so that it holds for every command and file. */
static enum tide_err resolve_listen(struct tide_config *c, struct tide_diag *diag)
{
    const char *variable = getenv("TIDEMARK_LISTEN");

    if (c->http_listen != NULL)
        return TIDE_OK;
    c->http_listen_is_default = variable == NULL || variable[0] == '\0';
    c->http_listen = c->http_listen_is_default ? ":9009" : variable;
    if (!tide__config_is_address(c->http_listen, false))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "TIDEMARK_LISTEN: \"%s\" is not HOST:PORT",
                             c->http_listen);
    return TIDE_OK;
}

/* Returns whether item i is NAME=VALUE, with a name that no earlier item has. */
static bool is_new_label(const struct tide_config_strings *labels, size_t i)
{
    const char *text = labels->items[i];
    const size_t name_len = strcspn(text, "=");

    if (name_len == 0 || strlen(text) <= name_len + 1)
        return false;
    for (size_t k = 0; k < i; k++)
        if (strncmp(labels->items[k], text, name_len + 1) == 0)
            return false;
    return true;
}

static enum tide_err resolve_server(struct tide_config *c, struct tide_diag *diag)
{
    const char *resolution = c->query_max_source_resolution, *endpoint = c->tracing_endpoint;
    const struct tide_slice tenant = tide_slice_str(c->jaeger_tenant);
    const struct tide_slice scraped = tide_slice_str(c->scraper_tenant);
    struct tide_diag why = {""};

    if (c->http_cors_origins != NULL && !tide_http_origins_ok(c->http_cors_origins))
        return tide__config_fail(
            c->values, "http.cors_origins", diag,
            "\"%s\" is neither * nor a comma-separated list of SCHEME://HOST:PORT "
            "without a path",
            c->http_cors_origins);
    for (size_t i = 0; i < c->http_status_external_labels.count; i++)
        if (!is_new_label(&c->http_status_external_labels, i))
            return tide__config_fail(c->values, "http.status_external_labels", diag,
                                     "\"%s\" is not NAME=VALUE, or repeats a name",
                                     c->http_status_external_labels.items[i]);
    for (size_t i = 0; i < c->http_allowed_hosts.count; i++)
        if (strpbrk(c->http_allowed_hosts.items[i], "/* ") != NULL)
            return tide__config_fail(c->values, "http.allowed_hosts", diag,
                                     "\"%s\" is not a host name, such as metrics.example.org",
                                     c->http_allowed_hosts.items[i]);
    if (strcmp(resolution, "auto") == 0)
        c->query_source_resolution_ms_max = tide_resolutions_ms[TIDE_RESOLUTIONS - 1];
    else if (!tide_duration_parse_months(tide_slice_str(resolution),
                                         &c->query_source_resolution_ms_max))
        return tide__config_fail(c->values, "query.max_source_resolution", diag,
                                 "\"%s\" is not a duration, such as 5m or 1h, or auto", resolution);
    if (c->self_scrape_interval_ms > 0 && c->self_scrape_interval_ms < SELF_SCRAPE_MS_MIN)
        return tide__config_fail(c->values, "self_scrape.interval", diag,
                                 "\"%s\" is neither 0s nor at least 1s",
                                 tide__config_given(c->values, "self_scrape.interval")->text);
    if (c->self_scrape_evaluation_interval_ms > 0 &&
        c->self_scrape_evaluation_interval_ms < SELF_SCRAPE_MS_MIN)
        return tide__config_fail(
            c->values, "self_scrape.evaluation_interval", diag,
            "\"%s\" is neither 0s nor at least 1s",
            tide__config_given(c->values, "self_scrape.evaluation_interval")->text);
    if (endpoint != NULL && strncmp(endpoint, "http://", 7) != 0 &&
        strncmp(endpoint, "https://", 8) != 0)
        return tide__config_fail(c->values, "tracing.endpoint", diag,
                                 "\"%s\" is not a URL such as http://HOST:4318",
                                 tide_log_url(endpoint));
    if (tide_tenant_check("the name", tenant, &why) != TIDE_OK ||
        tide_tenant_writable(tenant, &why) != TIDE_OK)
        return tide__config_fail(c->values, "jaeger.tenant", diag, "%s", why.text);
    if (tide_tenant_check("the name", scraped, &why) != TIDE_OK ||
        tide_tenant_writable(scraped, &why) != TIDE_OK)
        return tide__config_fail(c->values, "scraper.tenant", diag, "%s", why.text);
    if (tide_tenant_check("the name", tide_slice_str(c->dashboards_tenant), &why) != TIDE_OK)
        return tide__config_fail(c->values, "dashboards.tenant", diag, "%s", why.text);
    return resolve_otlp(c, diag);
}

/* Refuses the keys that would take in spans although traces are turned off. */
static enum tide_err check_metrics_only(const struct tide_config *c, struct tide_diag *diag)
{
    const char *key = NULL;

    if (c->jaeger_compact_listen != NULL)
        key = "jaeger.thrift_compact_listen";
    else if (c->jaeger_binary_listen != NULL)
        key = "jaeger.thrift_binary_listen";
    else if (c->tracing_store)
        key = "tracing.store";
    if (!c->metrics_only || key == NULL)
        return TIDE_OK;
    return tide__config_fail(c->values, key, diag, "it needs traces, which metrics_only turns off");
}

/* Collects the keys of `ruler` that the command line gives. Those in the file are not among the
 * values. */
static enum tide_err resolve_ruler(struct tide_config *c)
{
    struct tide_buf yaml = {0};
    enum tide_err err;

    for (const struct tide_config_value *value = c->values->first; value != NULL;
         value = value->next) {
        if ((value->key->properties & CONFIG_RULER) == 0)
            continue;
        tide_buf_printf(&yaml, "%s: ", strchr(value->key->name, '.') + 1);
        if (value->key->type == CONFIG_STRING)
            tide__config_write_quoted(value->text, &yaml);
        else
            tide__config_value_write(value->key, value, &yaml);
        tide_buf_byte(&yaml, '\n');
    }
    c->ruler.prometheus_tenant = c->scraper_tenant;
    c->ruler.overrides = tide_arena_copy(c->arena, tide_buf_view(&yaml));
    err = yaml.len > 0 && c->ruler.overrides.ptr == NULL ? TIDE_ERR_NO_MEMORY : tide_buf_ok(&yaml);
    tide_buf_deinit(&yaml);
    return err;
}

static enum tide_err resolve(struct tide_config *c, struct tide_diag *diag)
{
    enum tide_err err;

    set_computed_defaults(c);
    tide__config_values_store(c->values, 0, c);
    /* This binds only where the limit was lowered to leave memory to other programs. */
    if (tide__config_given(c->values, "query.max_total_memory") == NULL)
        c->query_total_memory_bytes_max = c->memory_bytes_max;
    c->logs_share.cache_bytes_max = c->blocks_cache_bytes_max / 4;
    c->traces_share.cache_bytes_max = c->logs_share.cache_bytes_max;
    c->blocks_disk_cache_is_default =
        tide__config_given(c->values, "blocks.disk_cache_size") == NULL;
    err = resolve_listen(c, diag);
    if (err == TIDE_OK)
        err = tide__config_resolve_cluster(c, diag);
    if (err == TIDE_OK)
        err = resolve_server(c, diag);
    if (err == TIDE_OK)
        err = check_metrics_only(c, diag);
    if (err == TIDE_OK)
        err = tide__config_resolve_shared(c, diag);
    if (err == TIDE_OK)
        err = tide__config_resolve_relabeling(c, diag);
    if (err == TIDE_OK)
        err = tide__config_resolve_request_metrics(c, diag);
    if (err == TIDE_OK)
        err = tide__config_settings_write(c->values, false, &c->cluster_settings_given);
    if (err == TIDE_OK)
        err = tide__config_settings_write(c->values, true, &c->cluster_settings);
    return err == TIDE_OK ? resolve_ruler(c) : err;
}

enum tide_err tide_config_load(const struct tide_config_flags *flags, struct tide_config *out,
                               struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_config_values *root = arena == NULL ? NULL : tide__config_values_new(arena);
    enum tide_err err = root == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    *out = (struct tide_config){.arena = arena, .values = root};
    out->ruler.path = flags->config_path;
    out->ruler.expand_env = flags->expand_env;
    if (err == TIDE_OK && flags->config_path != NULL)
        err = tide__config_read_file(root, flags->config_path, flags->expand_env, diag);
    out->has_keys_in_file = err == TIDE_OK && root->first != NULL;
    if (err == TIDE_OK)
        err = tide__config_flags_apply(flags, root, diag);
    if (err == TIDE_OK)
        err = resolve(out, diag);
    if (err != TIDE_OK)
        tide_config_deinit(out);
    return err;
}

void tide_config_deinit(struct tide_config *config)
{
    tide_tenant_relabel_unref(config->tenant_relabel);
    tide__config_selectors_release(config->parsed_selectors);
    tide_buf_deinit(&config->cluster_settings_given);
    tide_buf_deinit(&config->cluster_settings);
    tide_arena_free(config->arena);
    *config = (struct tide_config){.arena = NULL};
}

static bool is_reloaded(const struct config_key *key, bool in_cluster)
{
    if ((key->properties & CONFIG_RELOADS) != 0)
        return true;
    if (!in_cluster)
        return (key->properties & CONFIG_RELOADS_STANDALONE) != 0;
    /* The cluster's value applies, which follows the files of the ingesters. */
    return (key->properties & CONFIG_CLUSTER_WIDE) != 0 &&
           (key->properties & CONFIG_READ_AT_START) == 0;
}

size_t tide_config_restart_keys(const struct tide_config *running, const struct tide_config *next,
                                struct tide_buf *out)
{
    struct tide_buf before = {0}, after = {0};
    size_t count = 0;

    for (size_t i = 0; i < tide__config_root_table.count; i++) {
        const struct config_key *key = &tide__config_root_table.keys[i];

        if (key->name == NULL || is_reloaded(key, next->in_cluster))
            continue;
        tide_buf_reset(&before);
        tide_buf_reset(&after);
        tide__config_value_write(key, tide__config_value_of(running->values, key), &before);
        tide__config_value_write(key, tide__config_value_of(next->values, key), &after);
        if (!tide_slice_eq(tide_buf_view(&before), tide_buf_view(&after)))
            tide_buf_printf(out, "%s%s", count++ > 0 ? "," : "", key->name);
    }
    tide_buf_deinit(&before);
    tide_buf_deinit(&after);
    return count;
}
