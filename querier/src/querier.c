#include "querier_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/model/tenant_federation.h"

enum tide_err tide_querier_new(const struct tide_querier_options *options,
                               struct tide_querier **out)
{
    struct tide_querier *querier = tide_mem_new(sizeof(*querier));

    if (querier == NULL)
        return TIDE_ERR_NO_MEMORY;
    querier->options = *options;
    querier->source = tide_tenant_federation_source(options->source);
    querier->options.source = &querier->source;
    querier->bounds = options->bounds;
    querier->budget.memory_bytes_max = options->total_memory_bytes_max;
    pthread_mutex_init(&querier->share_lock, NULL);
    tide__active_init(querier);
    querier->query_routes = tide_arena_new(0);
    if (tide__top_queries_init(querier) != TIDE_OK || querier->query_routes == NULL) {
        tide_querier_free(querier);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = querier;
    return TIDE_OK;
}

void tide_querier_free(struct tide_querier *querier)
{
    if (querier == NULL)
        return;
    tide__active_deinit(querier);
    tide__top_queries_deinit(querier);
    pthread_mutex_destroy(&querier->share_lock);
    tide_arena_free(querier->query_routes);
    tide_mem_free(querier);
}

/* ---- Routes ---- */

static void handle_query_route(void *context, struct tide_http_exchange *x)
{
    const struct query_route *route = context;
    struct call call;
    enum tide_err err;

    if (tide__query_begin(&call, route->querier, x) != TIDE_OK)
        return;
    err = route->serve(&call);
    if (err != TIDE_OK)
        tide__call_fail(&call, err);
    tide__call_finish(&call);
}

static void add_endpoints(struct tide_querier *querier, const struct endpoint *endpoints,
                          struct tide_http_routes *routes)
{
    for (const struct endpoint *e = endpoints; e->methods != NULL; e++) {
        struct tide_http_route route = {
            e->methods,           e->path,    e->needs, TIDE_HTTP_POOL_QUERY,
            TIDE__FORM_BYTES_MAX, e->handler, querier,  e->restricted};

        if (e->serve != NULL) {
            struct query_route *context = tide_arena_alloc(querier->query_routes, sizeof(*context));

            if (context == NULL) {
                routes->failed = true;
                return;
            }
            *context = (struct query_route){querier, e->serve};
            route.handler = handle_query_route;
            route.context = context;
        }
        tide_http_routes_add(routes, &route, 1);
    }
}

void tide_querier_routes(struct tide_querier *querier, struct tide_http_routes *routes)
{
    static const struct {
        const char *methods;
        const char *path;
        enum tide_http_permission needs;
        enum tide_http_pool pool;
        void (*handler)(void *context, struct tide_http_exchange *x);
        enum tide_http_restricted restricted;
    } table[] = {
        {"GET,POST", "/api/v1/query", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, tide__handle_query,
         TIDE_HTTP_FILTERS},
        {"GET,POST", "/api/v1/query_range", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY,
         tide__handle_query_range, TIDE_HTTP_FILTERS},
        {"GET,POST", "/api/v1/explain", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, tide__handle_explain,
         TIDE_HTTP_REFUSES},
        {"GET,POST", "/api/v1/query_exemplars", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY,
         tide__handle_exemplars, TIDE_HTTP_FILTERS},
        {"GET,POST", "/api/v1/format_query", TIDE_HTTP_AUTHENTICATED, TIDE_HTTP_POOL_QUERY,
         tide__handle_format, TIDE_HTTP_SHARED},
        {"GET,POST", "/api/v1/parse_query", TIDE_HTTP_AUTHENTICATED, TIDE_HTTP_POOL_QUERY,
         tide__handle_parse, TIDE_HTTP_SHARED},
        {"POST", "/api/v1/read", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, tide__handle_remote_read,
         TIDE_HTTP_FILTERS},
        {"GET", "/federate", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, tide__handle_federate,
         TIDE_HTTP_FILTERS},
        {"GET,POST", "/api/v1/series", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, tide__handle_series,
         TIDE_HTTP_FILTERS},
        {"GET,POST", "/api/v1/labels", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, tide__handle_labels,
         TIDE_HTTP_FILTERS},
        {"GET", "/api/v1/label/*/values", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY,
         tide__handle_label_values, TIDE_HTTP_FILTERS},
        /* It is empty for restricted users. Clients such as Grafana work without it. */
        {"GET", "/api/v1/metadata", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, tide__handle_metadata,
         TIDE_HTTP_SHARED},
        {"GET", "/version", TIDE_HTTP_AUTHENTICATED, TIDE_HTTP_POOL_ADMIN, tide__handle_version,
         TIDE_HTTP_SHARED},
        {"GET", "/api/v1/status/buildinfo", TIDE_HTTP_AUTHENTICATED, TIDE_HTTP_POOL_ADMIN,
         tide__handle_buildinfo, TIDE_HTTP_SHARED},
        {"GET", "/api/v1/status/active_queries", TIDE_HTTP_READ, TIDE_HTTP_POOL_PROBE,
         tide__handle_active_queries, TIDE_HTTP_REFUSES},
        {"DELETE,POST", "/api/v1/status/active_queries/*", TIDE_HTTP_READ, TIDE_HTTP_POOL_PROBE,
         tide__handle_cancel, TIDE_HTTP_REFUSES},
        {"GET", "/api/v1/status/top_queries", TIDE_HTTP_READ, TIDE_HTTP_POOL_PROBE,
         tide__handle_top_queries, TIDE_HTTP_REFUSES},
        {"GET", "/api/v1/status/unused_metrics", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY,
         tide__handle_unused_metrics, TIDE_HTTP_REFUSES},
        {"GET", "/api/v1/status/ha_pairs", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY,
         tide__handle_ha_pairs, TIDE_HTTP_FILTERS},
        {"GET", "/api/v1/status/tsdb", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, tide__handle_tsdb,
         TIDE_HTTP_FILTERS},
        {"POST,DELETE", "/api/v1/alerts", TIDE_HTTP_AUTHENTICATED, TIDE_HTTP_POOL_ADMIN,
         tide__handle_unsupported, TIDE_HTTP_REFUSES},
        {"POST", "/api/v1/upload/block/**", TIDE_HTTP_AUTHENTICATED, TIDE_HTTP_POOL_ADMIN,
         tide__handle_unsupported, TIDE_HTTP_REFUSES},
        {"POST", "/api/v1/backfill/**", TIDE_HTTP_AUTHENTICATED, TIDE_HTTP_POOL_ADMIN,
         tide__handle_unsupported, TIDE_HTTP_REFUSES},
        {"GET", "/api/v1/slos", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, tide__handle_slos,
         TIDE_HTTP_FILTERS},
        {"GET", "/api/v1/notifications", TIDE_HTTP_AUTHENTICATED, TIDE_HTTP_POOL_ADMIN,
         tide__handle_unused, TIDE_HTTP_SHARED},
        {"GET", "/api/v1/status/walreplay", TIDE_HTTP_AUTHENTICATED, TIDE_HTTP_POOL_ADMIN,
         tide__handle_unused, TIDE_HTTP_SHARED},
        {"GET", "/api/v1/features", TIDE_HTTP_AUTHENTICATED, TIDE_HTTP_POOL_ADMIN,
         tide__handle_features, TIDE_HTTP_SHARED},
        {"POST", "/api/v1/admin/compact?wait", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         tide__handle_compact, TIDE_HTTP_REFUSES},
        {"POST", "/api/v1/admin/await_idle?timeout", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         tide__handle_await_idle, TIDE_HTTP_REFUSES},
        {"POST,PUT", "/api/v1/admin/tsdb/delete_series?match[]+&start&end&dry_run", TIDE_HTTP_ADMIN,
         TIDE_HTTP_POOL_QUERY, tide__handle_delete_series, TIDE_HTTP_REFUSES},
        {"POST,PUT", "/api/v1/admin/tsdb/clean_tombstones?", TIDE_HTTP_ADMIN_ALL,
         TIDE_HTTP_POOL_QUERY, tide__handle_clean_tombstones, TIDE_HTTP_REFUSES},
    };

    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        const struct tide_http_route route = {
            table[i].methods,     table[i].path,    table[i].needs, table[i].pool,
            TIDE__FORM_BYTES_MAX, table[i].handler, querier,        table[i].restricted};

        tide_http_routes_add(routes, &route, 1);
    }
    if (querier->options.logs != NULL)
        add_endpoints(querier, tide__loki_endpoints, routes);
    if (querier->options.traces != NULL) {
        add_endpoints(querier, tide__jaeger_endpoints, routes);
        add_endpoints(querier, tide__tempo_endpoints, routes);
    }
}
