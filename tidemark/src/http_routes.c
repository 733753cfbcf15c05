/* Assembles the HTTP routes of a process, handles its own ones, and starts the server. */
#include "process.h"

#include "config_reload.h"
#include "tide/admin/admin.h"
#include "tide/admin/cluster_status.h"
#include "tide/base/clock.h"
#include "tide/base/memory_limit.h"
#include "tide/base/metrics.h"
#include "tide/base/number.h"
#include "tide/base/rfc3339.h"
#include "tide/base/text.h"
#include "tide/codec/json.h"
#include "tide/distributor/influxql.h"
#include "tide/http/label_policy.h"
#include "tide/shardrpc/client.h"
#include "tide/web/web.h"

#include <limits.h>
#include <unistd.h>

/* The longest body of a request that needs none. Some clients send one with each request. */
#define IGNORED_BYTES_MAX 65536u
/* How long status/cluster waits for the control leader. */
#define STATUS_TIMEOUT_MS 5000
/* The longest retention of Prometheus. Its clients would take 0s for its default of 15 days. */
#define RETENTION_FOREVER "100y"
#define DURATION_BYTES 65
#define LOWEST_TIME "prometheus_tsdb_lowest_timestamp_seconds"

static void respond_text(struct tide_http_exchange *x, int status, const char *text)
{
    struct tide_buf body = {0};

    tide_buf_str(&body, text);
    tide_http_respond(x, status, "text/plain; charset=utf-8", &body);
}

/* ---- Requests that InfluxDB clients send before they write ---- */

#define INFLUX_VERSION "1.8.10" /* The version whose protocol Tidemark speaks. */

static void handle_influx_ping(void *context, struct tide_http_exchange *x)
{
    (void)context;
    tide_http_add_header(x, "X-Influxdb-Version", INFLUX_VERSION);
    respond_text(x, 204, "");
}

static void handle_influx_health(void *context, struct tide_http_exchange *x)
{
    struct tide_diag diag = {{0}};
    const bool ready = process_ready(context, &diag) == TIDE_OK;
    struct tide_buf body = {0};
    struct tide_json json = tide_json(&body);

    tide_json_object_begin(&json);
    tide_json_field_str(&json, "name", "tidemark");
    tide_json_field_str(&json, "status", ready ? "pass" : "fail");
    tide_json_field_str(&json, "message", ready ? "ready for writes" : diag.text);
    tide_json_field_str(&json, "version", INFLUX_VERSION);
    tide_json_object_end(&json);
    tide_http_respond(x, ready ? 200 : 503, "application/json", &body);
}

static void handle_influx_query(void *context, struct tide_http_exchange *x)
{
    tide_http_add_header(x, "X-Influxdb-Version", INFLUX_VERSION);
    tide_influxql_handle(&((struct process *)context)->stale_kv, x);
}

static void handle_healthy(void *context, struct tide_http_exchange *x)
{
    (void)context;
    respond_text(x, 200, "Tidemark is healthy.\n");
}

static void handle_ready(void *context, struct tide_http_exchange *x)
{
    struct tide_diag diag = {{0}};
    struct tide_buf body = {0};
    const bool is_ready = process_ready(context, &diag) == TIDE_OK;

    tide_buf_printf(&body, "Tidemark %s\n",
                    is_ready && diag.text[0] == '\0' ? "is ready." : diag.text);
    tide_http_respond(x, is_ready ? 200 : 503, "text/plain; charset=utf-8", &body);
}

static void handle_reload(void *context, struct tide_http_exchange *x)
{
    struct tide_diag diag = {{0}};
    struct tide_buf body = {0};
    enum tide_err err = process_reload(context, &diag);

    if (err == TIDE_OK) {
        respond_text(x, 200, "");
        return;
    }
    tide_buf_printf(&body, "failed to reload the configuration: %s\n",
                    diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    tide_http_respond(x, 500, "text/plain; charset=utf-8", &body);
}

static void handle_metrics(void *context, struct tide_http_exchange *x)
{
    const struct process *process = context;
    struct tide_buf body = {0};

    process_note_scrape(context, x);
    tide_metrics_write(&body);
    /* A Thanos sidecar asks for nothing before this time. Old samples may arrive at any moment. */
    if (process->config->http_status_external_labels.count > 0)
        tide_buf_str(&body, "# HELP " LOWEST_TIME " The time from which there may be samples.\n"
                            "# TYPE " LOWEST_TIME " gauge\n" LOWEST_TIME " 0\n");
    if (tide_buf_ok(&body) != TIDE_OK) {
        tide_buf_deinit(&body);
        respond_text(x, 503, "out of memory\n");
        return;
    }
    tide_http_respond(x, 200, "text/plain; version=0.0.4; charset=utf-8", &body);
}

/* Takes body over. */
static void respond_json(struct tide_http_exchange *x, enum tide_err err,
                         const struct tide_diag *diag, struct tide_buf *body)
{
    const char *content_type;

    if (err == TIDE_OK) {
        tide_http_respond(x, 200, "application/json", body);
        return;
    }
    tide_buf_deinit(body);
    tide_http_api_error_body(tide_err_http_status(err),
                             diag->text[0] != '\0' ? diag->text : tide_err_text(err), body,
                             &content_type);
    tide_http_respond(x, tide_err_http_status(err), content_type, body);
}

/* Responds with the data that `write` gives, in Prometheus' envelope. */
static void respond_data(struct tide_http_exchange *x,
                         void (*write)(const struct tide_http_exchange *x, struct tide_json *json))
{
    const struct tide_diag diag = {{0}};
    struct tide_buf body = {0};
    struct tide_json json = tide_json(&body);

    tide_json_object_begin(&json);
    tide_json_field_str(&json, "status", "success");
    tide_json_key_str(&json, "data");
    write(x, &json);
    tide_json_object_end(&json);
    respond_json(x, tide_buf_ok(&body), &diag, &body);
}

/* Lists the calls that this process serves, and what they need. */
static void handle_routes(void *context, struct tide_http_exchange *x)
{
    (void)context;
    respond_data(x, tide_http_routes_write);
}

static void handle_identity(void *context, struct tide_http_exchange *x)
{
    (void)context;
    respond_data(x, tide_http_identity_write);
}

static void handle_cluster(void *context, struct tide_http_exchange *x)
{
    const struct process *process = context;
    struct tide_buf body = {0};
    struct tide_diag diag = {{0}};
    enum tide_err err;

    if (process->member == NULL) { /* No cluster. */
        tide_buf_str(&body, "{\"status\":\"success\",\"data\":null}");
        err = tide_buf_ok(&body);
    } else {
        err = tide_cluster_status_response(member_view(process->member), STATUS_TIMEOUT_MS, &body,
                                           &diag);
    }
    respond_json(x, err, &diag, &body);
}

/* Responds with the blocks of a tenant. If tenant is empty, with those of all. */
static void answer_blocks(const struct process *process, struct tide_slice tenant,
                          struct tide_http_exchange *x)
{
    struct tide_cluster_catalog everything = {.view = NULL};
    struct tide_catalog catalog;
    struct tide_buf body = {0};
    const struct tide_diag diag = {{0}};
    enum tide_err err;

    if (!tide_objects_is_configured(cluster_settings_objects(process->cluster_settings))) {
        tide_buf_str(&body, "{\"status\":\"success\",\"data\":null}");
        err = tide_buf_ok(&body);
    } else {
        if (process->member != NULL) {
            everything.view = member_view(process->member);
            catalog = tide_cluster_catalog(&everything);
        } else {
            catalog = tide_ingester_read_only_catalog(process->ingester);
        }
        err = tide_block_status(&catalog, tenant, everything.view,
                                tide_admin_compactor(process->admin), &body);
    }
    respond_json(x, err, &diag, &body);
}

static void handle_blocks(void *context, struct tide_http_exchange *x)
{
    struct tide_slice tenant;
    struct tide_buf body = {0};
    struct tide_diag diag = {{0}};
    enum tide_err err = tide_tenant_of(x, &tenant, &diag);

    if (err == TIDE_OK)
        answer_blocks(context, tenant, x);
    else
        respond_json(x, err, &diag, &body);
}

static void handle_limits(void *context, struct tide_http_exchange *x)
{
    struct tide_slice tenant;
    struct tide_diag diag = {{0}};
    struct tide_buf body = {0};
    struct tide_json json = tide_json(&body);
    enum tide_err err = tide_tenant_of(x, &tenant, &diag);

    if (err == TIDE_OK) {
        tide_json_object_begin(&json);
        tide_json_field_str(&json, "status", "success");
        tide_json_key_str(&json, "data");
        err = process_limits_show(context, tenant, &json, &diag);
        tide_json_object_end(&json);
    }
    respond_json(x, err == TIDE_OK ? tide_buf_ok(&body) : err, &diag, &body);
}

static void handle_owners(void *context, struct tide_http_exchange *x)
{
    struct tide_slice tenant, owner = {NULL, 0};
    struct tide_diag diag = {{0}};
    struct tide_buf body = {0};
    struct tide_json json = tide_json(&body);
    enum tide_err err = tide_tenant_of(x, &tenant, &diag);

    if (err == TIDE_OK) {
        (void)tide_http_param(x, "owner", &owner);
        tide_json_object_begin(&json);
        tide_json_field_str(&json, "status", "success");
        tide_json_key_str(&json, "data");
        err = process_owners_show(context, tide_http_restrict(x, tenant), owner, &json, &diag);
    }
    if (err == TIDE_OK)
        tide_json_object_end(&json);
    respond_json(x, err == TIDE_OK ? tide_buf_ok(&body) : err, &diag, &body);
}

static void handle_blocks_of_all(void *context, struct tide_http_exchange *x)
{
    answer_blocks(context, (struct tide_slice){NULL, 0}, x);
}

/* These routes need no right for the tenant, so only its readers get its own retention. */
static struct tide_signal_retention visible_retention(const struct process *process,
                                                      const struct tide_http_exchange *x)
{
    return cluster_settings_retention(process->cluster_settings,
                                      tide_http_has_right(x, TIDE_RIGHT_READ) ? tide_http_tenant(x)
                                                                              : TIDE_SLICE(""));
}

static const char *duration_text(int64_t ms, char text[DURATION_BYTES])
{
    text[tide_duration_format(ms, text)] = '\0';
    return text;
}

static const char *retention_text(const struct process *process, const struct tide_http_exchange *x,
                                  char text[DURATION_BYTES])
{
    const int64_t time_ms = visible_retention(process, x).time_ms;

    return time_ms == 0 ? RETENTION_FOREVER : duration_text(time_ms, text);
}

/* Writes the key external_labels, if there are any. An object of JSON is a mapping of YAML. */
static void write_external_labels(const struct tide_config_strings *labels, struct tide_buf *yaml)
{
    if (labels->count == 0)
        return;
    tide_buf_str(yaml, "  external_labels: ");
    struct tide_json json = tide_json(yaml);

    tide_json_object_begin(&json);
    for (size_t i = 0; i < labels->count; i++) {
        const struct tide_slice text = tide_slice_str(labels->items[i]);
        const size_t name_len = strcspn(labels->items[i], "=");

        tide_json_key(&json, (struct tide_slice){text.ptr, name_len});
        tide_json_string(&json, tide_slice_from(text, name_len + 1));
    }
    tide_json_object_end(&json);
    tide_buf_byte(yaml, '\n');
}

/* Serves /api/v1/status/config for tools that take this for a Prometheus. The text is made of a few
 * values, and has nothing of the real files, which may hold secrets. */
static void handle_config(void *context, struct tide_http_exchange *x)
{
    const struct process *process = context;
    const int64_t given_ms = process->config->http_status_scrape_interval_ms;
    const int64_t interval_ms = given_ms > 0 ? given_ms : atomic_load(&process->scrape_interval_ms);
    const struct tide_diag diag = {{0}};
    struct tide_buf body = {0}, yaml = {0};
    struct tide_json json = tide_json(&body);
    char interval[DURATION_BYTES], retention[DURATION_BYTES];

    tide_buf_printf(&yaml, "global:\n  scrape_interval: %s\n",
                    duration_text(interval_ms, interval));
    write_external_labels(&process->config->http_status_external_labels, &yaml);
    tide_buf_printf(&yaml, "storage:\n  tsdb:\n    retention:\n      time: %s\n",
                    retention_text(process, x, retention));
    tide_json_object_begin(&json);
    tide_json_field_str(&json, "status", "success");
    tide_json_field_object(&json, "data");
    tide_json_field_string(&json, "yaml", tide_buf_view(&yaml));
    tide_json_object_end(&json);
    tide_json_object_end(&json);
    respond_json(x, yaml.failed ? TIDE_ERR_NO_MEMORY : tide_buf_ok(&body), &diag, &body);
    tide_buf_deinit(&yaml);
}

/* Serves /api/v1/status/flags for tools that take this for a Prometheus: how long samples are kept,
 * and which calls are allowed. */
static void handle_flags(void *context, struct tide_http_exchange *x)
{
    const struct process *process = context;
    const struct tide_config *c = process->config;
    const struct tide_diag diag = {{0}};
    struct tide_buf body = {0};
    char retention[DURATION_BYTES];

    tide_buf_printf(&body,
                    "{\"status\":\"success\",\"data\":{\"query.max-concurrency\":\"%u\","
                    "\"storage.tsdb.retention.time\":\"%s\",\"web.enable-admin-api\":\"%s\","
                    "\"web.enable-remote-write-receiver\":\"true\"}}",
                    c->query_concurrent_max, retention_text(process, x, retention),
                    c->http_admin == TIDE_HTTP_ADMIN_OFF ? "false" : "true");
    respond_json(x, tide_buf_ok(&body), &diag, &body);
}

/* Writes a retention in the form of Prometheus, such as "15d or 1024B". No limit is "". */
static void write_retention(struct tide_json *json, struct tide_signal_retention retention)
{
    char time[DURATION_BYTES] = "";
    char text[100];

    if (retention.time_ms > 0)
        (void)duration_text(retention.time_ms, time);
    if (retention.bytes_max > 0)
        (void)snprintf(text, sizeof(text), "%s%s%lluB", time, retention.time_ms > 0 ? " or " : "",
                       (unsigned long long)retention.bytes_max);
    tide_json_field_str(json, "storageRetention", retention.bytes_max > 0 ? text : time);
}

static void write_time(struct tide_json *json, const char *key, int64_t ms)
{
    char text[TIDE_RFC3339_TEXT_MAX];

    tide_json_field_str(json, key, tide_rfc3339_write(ms, 1000, 0, text));
}

/* Serves /api/v1/status/runtimeinfo. Clients that require Prometheus' fields about Go, and about
 * repairs of its write-ahead log, get them with the values that say "none". */
static void handle_runtimeinfo(void *context, struct tide_http_exchange *x)
{
    const struct process *process = context;
    const struct process_reload_status reload = process_reload_status();
    const struct tide_diag diag = {{0}};
    struct tide_buf body = {0};
    struct tide_json json = tide_json(&body);
    char directory[PATH_MAX];
    char host[256] = "";

    if (getcwd(directory, sizeof(directory)) == NULL)
        directory[0] = '\0';
    if (gethostname(host, sizeof(host) - 1) != 0)
        host[0] = '\0';
    tide_json_object_begin(&json);
    tide_json_field_str(&json, "status", "success");
    tide_json_field_object(&json, "data");
    write_time(&json, "startTime", process->started_ms);
    tide_json_field_str(&json, "CWD", directory);
    tide_json_field_str(&json, "hostname", host);
    write_time(&json, "serverTime", tide_clock_wall_ms());
    tide_json_field_bool(&json, "reloadConfigSuccess", reload.is_successful);
    write_time(&json, "lastConfigTime", reload.success_ms);
    write_retention(&json, visible_retention(process, x));
    tide_json_field_u64(&json, "corruptionCount", 0);
    tide_json_field_u64(&json, "goroutineCount", 0);
    tide_json_field_u64(&json, "GOMAXPROCS", 0);
    tide_json_field_u64(&json, "GOMEMLIMIT", 0);
    tide_json_field_str(&json, "GOGC", "");
    tide_json_field_str(&json, "GODEBUG", "");
    tide_json_object_end(&json);
    tide_json_object_end(&json);
    respond_json(x, tide_buf_ok(&body), &diag, &body);
}

static void handle_request_metrics(void *context, struct tide_http_exchange *x)
{
    const struct process *process = context;
    const struct tide_diag diag = {{0}};
    struct tide_buf body = {0};

    tide_buf_printf(&body, "{\"status\":\"success\",\"data\":%.*s}",
                    TIDE_SLICE_ARGS(process->config->request_metrics_json));
    respond_json(x, tide_buf_ok(&body), &diag, &body);
}

/* Links of alerts and of Grafana lead to Prometheus' page: ours reads the same parameters. */
static void handle_graph(void *context, struct tide_http_exchange *x)
{
    struct tide_buf location = {0};
    struct tide_slice influxql;

    if (tide_http_param(x, "q", &influxql)) {
        handle_influx_query(context, x);
        return;
    }
    tide_buf_str(&location, "./?"); /* Below the same prefix. */
    tide_buf_slice(&location, tide_http_query_string(x));
    tide_buf_byte(&location, '\0');
    if (tide_buf_ok(&location) == TIDE_OK) {
        tide_http_add_header(x, "Location", (const char *)location.ptr);
        respond_text(x, 302, "");
    } else {
        respond_text(x, 503, "out of memory\n");
    }
    tide_buf_deinit(&location);
}

/* Everything comes from this server. Scripts and styles must be files of their own. */
#define PAGE_POLICY                                                                                \
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src "        \
    "'self'; "                                                                                     \
    "base-uri 'none'; form-action 'none'; frame-ancestors 'self'"

static void handle_web(void *context, struct tide_http_exchange *x)
{
    const struct tide_web_file *file = context;
    /* The names of these files change with their content. */
    const bool forever = strncmp(file->path, "/assets/", 8) == 0;
    struct tide_buf body = {0};

    tide_buf_add(&body, file->bytes, file->len);
    tide_http_add_header(x, "Cache-Control",
                         forever ? "public, max-age=31536000, immutable" : "no-cache");
    tide_http_add_header(x, "Content-Security-Policy", PAGE_POLICY);
    tide_http_add_header(x, "X-Content-Type-Options", "nosniff");
    tide_http_add_header(x, "Referrer-Policy", "same-origin");
    tide_http_respond(x, 200, file->content_type, &body);
}

static void add_admin_routes(struct process *process, struct tide_http_routes *routes)
{
    const struct tide_http_route admin[] = {
        {"GET,HEAD", "/-/healthy", TIDE_HTTP_PUBLIC, TIDE_HTTP_POOL_PROBE, IGNORED_BYTES_MAX,
         handle_healthy, NULL, TIDE_HTTP_SHARED},
        {"GET,HEAD", "/-/ready", TIDE_HTTP_PUBLIC, TIDE_HTTP_POOL_PROBE, IGNORED_BYTES_MAX,
         handle_ready, process, TIDE_HTTP_SHARED},
        /* The path of Loki and Mimir. */
        {"GET,HEAD", "/ready", TIDE_HTTP_PUBLIC, TIDE_HTTP_POOL_PROBE, IGNORED_BYTES_MAX,
         handle_ready, process, TIDE_HTTP_SHARED},
        {"POST,PUT", "/-/reload", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_ADMIN, IGNORED_BYTES_MAX,
         handle_reload, process, TIDE_HTTP_REFUSES},
        {"GET", "/metrics", TIDE_HTTP_READ_ALL, TIDE_HTTP_POOL_ADMIN, IGNORED_BYTES_MAX,
         handle_metrics, process, TIDE_HTTP_REFUSES},
        /* These wait for other nodes, so they do not share threads with the health checks. */
        {"GET", "/api/v1/status/cluster", TIDE_HTTP_READ_ALL, TIDE_HTTP_POOL_QUERY,
         IGNORED_BYTES_MAX, handle_cluster, process, TIDE_HTTP_REFUSES},
        {"GET", "/api/v1/status/installation", TIDE_HTTP_READ_ALL, TIDE_HTTP_POOL_QUERY,
         IGNORED_BYTES_MAX, process_handle_installation, process, TIDE_HTTP_REFUSES},
        {"GET", "/api/v1/status/routes", TIDE_HTTP_AUTHENTICATED, TIDE_HTTP_POOL_ADMIN,
         IGNORED_BYTES_MAX, handle_routes, NULL, TIDE_HTTP_SHARED},
        {"GET", "/api/v1/status/runtimeinfo", TIDE_HTTP_AUTHENTICATED, TIDE_HTTP_POOL_ADMIN,
         IGNORED_BYTES_MAX, handle_runtimeinfo, process, TIDE_HTTP_REFUSES},
        {"GET", "/api/v1/status/request_metrics", TIDE_HTTP_AUTHENTICATED, TIDE_HTTP_POOL_ADMIN,
         IGNORED_BYTES_MAX, handle_request_metrics, process, TIDE_HTTP_SHARED},
        {"GET", "/api/v1/status/identity", TIDE_HTTP_AUTHENTICATED, TIDE_HTTP_POOL_ADMIN,
         IGNORED_BYTES_MAX, handle_identity, NULL, TIDE_HTTP_SHARED},
        {"GET", "/api/v1/status/blocks", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, IGNORED_BYTES_MAX,
         handle_blocks, process, TIDE_HTTP_REFUSES},
        {"GET", "/api/v1/status/limits", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, IGNORED_BYTES_MAX,
         handle_limits, process, TIDE_HTTP_REFUSES},
        {"GET", "/api/v1/status/owners", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, IGNORED_BYTES_MAX,
         handle_owners, process, TIDE_HTTP_FILTERS},
        {"GET", "/api/v1/status/senders", TIDE_HTTP_READ, TIDE_HTTP_POOL_ADMIN, IGNORED_BYTES_MAX,
         process_handle_ha_status, process, TIDE_HTTP_REFUSES},
        {"GET", "/api/v1/admin/blocks", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         IGNORED_BYTES_MAX, handle_blocks_of_all, process, TIDE_HTTP_REFUSES},
    };

    TIDE_HTTP_ROUTES_ADD(routes, admin);
}

static void add_pages(struct process *process, struct tide_http_routes *routes)
{
    const struct tide_http_route graph[] = {
        {"GET,HEAD", "/graph", TIDE_HTTP_AUTHENTICATED, TIDE_HTTP_POOL_QUERY, IGNORED_BYTES_MAX,
         handle_graph, process, TIDE_HTTP_SHARED},
        {"GET,HEAD", "/query", TIDE_HTTP_AUTHENTICATED, TIDE_HTTP_POOL_QUERY, IGNORED_BYTES_MAX,
         handle_graph, process, TIDE_HTTP_SHARED},
    };
    const struct tide_http_route flags = {"GET",
                                          "/api/v1/status/flags",
                                          TIDE_HTTP_AUTHENTICATED,
                                          TIDE_HTTP_POOL_ADMIN,
                                          IGNORED_BYTES_MAX,
                                          handle_flags,
                                          process,
                                          TIDE_HTTP_SHARED};
    const struct tide_http_route config = {"GET",
                                           "/api/v1/status/config",
                                           TIDE_HTTP_AUTHENTICATED,
                                           TIDE_HTTP_POOL_ADMIN,
                                           IGNORED_BYTES_MAX,
                                           handle_config,
                                           process,
                                           TIDE_HTTP_SHARED};

    TIDE_HTTP_ROUTES_ADD(routes, graph);
    if (process->querier != NULL)
        tide_http_routes_add(routes, &config, 1);
    if (process->config->http_status_flags)
        tide_http_routes_add(routes, &flags, 1);
    for (const struct tide_web_file *file = tide_web_files; file->path != NULL; file++) {
        const struct tide_http_route page = {
            "GET,HEAD",        file->path, TIDE_HTTP_AUTHENTICATED, TIDE_HTTP_POOL_ADMIN,
            IGNORED_BYTES_MAX, handle_web, (void *)(uintptr_t)file, TIDE_HTTP_SHARED};

        tide_http_routes_add(routes, &page, 1);
    }
}

static void add_influx_routes(struct process *process, struct tide_http_routes *routes)
{
    const struct tide_http_route influx[] = {
        {"GET", "/ping", TIDE_HTTP_PUBLIC, TIDE_HTTP_POOL_PROBE, IGNORED_BYTES_MAX,
         handle_influx_ping, NULL, TIDE_HTTP_SHARED},
        {"GET", "/health", TIDE_HTTP_PUBLIC, TIDE_HTTP_POOL_PROBE, IGNORED_BYTES_MAX,
         handle_influx_health, process, TIDE_HTTP_SHARED},
        {"POST", "/query", TIDE_HTTP_AUTHENTICATED, TIDE_HTTP_POOL_QUERY, IGNORED_BYTES_MAX,
         handle_influx_query, process, TIDE_HTTP_REFUSES},
    };

    TIDE_HTTP_ROUTES_ADD(routes, influx);
}

/* Adds the routes of all roles of this process. The first route that matches is taken. */
static void add_routes(struct process *process, struct tide_http_routes *routes)
{
    const struct tide_config *c = process->config;
    const size_t body_bytes_max = process_write_bytes_max(c->write_body_bytes_max);

    add_admin_routes(process, routes);
    if (process->distributor != NULL) {
        tide_distributor_metric_routes(process->distributor, body_bytes_max, routes);
        add_influx_routes(process, routes);
    }
    if (process->querier != NULL) {
        tide_querier_routes(process->querier, routes);
        tide_dashboards_routes(&process->dashboards, routes);
    }
    if (process->scraper != NULL)
        tide_scraper_routes(process->scraper, routes);
    if (process->prometheus_operator != NULL)
        tide_operator_routes(process->prometheus_operator, routes);
    if (process->backup != NULL)
        tide_backup_api_routes(process->backup, routes);
    if (process->blocks_api.client != NULL)
        tide_blocks_api_routes(&process->blocks_api, routes);
    if (process->ruler != NULL)
        tide_ruler_routes(process->ruler, routes);
    if (process->distributor != NULL && !c->metrics_only) {
        tide_distributor_trace_routes(process->distributor, body_bytes_max, routes);
        /* These come after the others, because some of them begin with a wildcard. */
        tide_distributor_log_routes(process->distributor, body_bytes_max, routes);
    }
    add_pages(process, routes);
}

/* Returns where calls go that this process lacks because of its roles; NULL: it has all. */
static const char *other_calls(const struct process *process)
{
    if (process->distributor == NULL && process->querier == NULL)
        return "samples to a distributor, and queries to a querier";
    if (process->distributor == NULL)
        return "samples to a distributor";
    return process->querier == NULL ? "queries to a querier" : NULL;
}

/* Returns the error for an unknown path, which says why this process may lack it. */
static struct tide_diag not_found_message(const struct process *process)
{
    const struct tide_config *c = process->config;
    const char *others = other_calls(process);
    struct tide_diag message = {{0}};

    if (others == NULL)
        tide_diag_set(&message, "not found");
    else
        tide_diag_set(&message, "not found: this process only has the role %s. Send %s",
                      c->role_names, others);
    return message;
}

/* Implements tide_http_options.not_found_hint for metrics_only. */
static const char *hint_at_metrics_only(struct tide_slice path)
{
    static const char *const parts[] = {"/loki/",  "/tempo/", "/jaeger/",       "/elasticsearch",
                                        "/_bulk",  "/_doc",   "/_refresh",      "/logs",
                                        "/traces", "/spans",  "/api/prom/push", "/api/prom/rules"};

    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++)
        if (tide_slice_find(path, tide_slice_str(parts[i])) < path.len)
            return ". Logs and traces are turned off by metrics_only";
    return "";
}

enum tide_err process_start_server(struct process *process, struct tide_diag *diag)
{
    const struct tide_config *c = process->config;
    const uint32_t cores = tide_cpu_count();
    const struct tide_diag not_found = not_found_message(process);
    struct tide_http_options options = {
        .listen = process->http_listen,
        .grpc_listen = process->distributor != NULL ? c->otlp_grpc_listen : NULL,
        .prefix = "/prometheus",
        .loop_threads = c->http_threads,
        .pool_threads = {[TIDE_HTTP_POOL_WRITE] = cores,
                         [TIDE_HTTP_POOL_QUERY] = c->query_concurrent_max,
                         [TIDE_HTTP_POOL_ADMIN] = 1,
                         [TIDE_HTTP_POOL_PROBE] = 2,
                         [TIDE_HTTP_POOL_LOGS] = cores},
        .pool_queue_max = {[TIDE_HTTP_POOL_WRITE] = 1024,
                           [TIDE_HTTP_POOL_QUERY] = 1024,
                           [TIDE_HTTP_POOL_ADMIN] = 256,
                           [TIDE_HTTP_POOL_PROBE] = 256,
                           [TIDE_HTTP_POOL_LOGS] = 1024},
        .connections_max = c->http_connections_max,
        .idle_timeout_s = (uint32_t)(c->http_idle_timeout_ms / 1000),
        .request_timeout_s = (uint32_t)(c->http_read_timeout_ms / 1000),
        .bodies_bytes_max = c->write_in_flight_bytes_max,
        .admin = (enum tide_http_admin)c->http_admin,
        .auth = process->auth,
        .tenant_required = c->http_tenant_required,
        .origins = c->http_cors_origins,
        .hosts = c->http_allowed_hosts.items,
        .host_count = c->http_allowed_hosts.count,
        .not_found = not_found.text,
        .not_found_hint = c->metrics_only ? hint_at_metrics_only : NULL,
        .error_body = tide_http_api_error_body,
        .plain_errors_prefix = "/loki/",
        .starts_paused = true};
    struct tide_http_routes routes = {.has_grpc = options.grpc_listen != NULL};
    enum tide_err err;

    if (process->distributor != NULL) {
        options.rejected = tide_distributor_http_rejected;
        options.rejected_context = process->distributor;
    }
    if (process->querier != NULL) {
        options.queue_timeout_ms = tide_querier_timeout_ms;
        options.queue_timed_out = tide_querier_respond_timed_out;
        options.queue_timeout_context = process->querier;
        options.concurrent_max = tide_querier_concurrent_max;
        options.concurrent_context = process->querier;
    }
    add_routes(process, &routes);
    options.routes = routes.list;
    options.route_count = routes.count;
    err = routes.failed ? TIDE_ERR_NO_MEMORY
                        : tide_http_server_start(&options, &process->server, diag);
    tide_http_routes_deinit(&routes);
    return err;
}
