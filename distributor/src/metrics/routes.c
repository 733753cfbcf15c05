/* The routes that receive samples, in all protocols. */
#include "write_request_private.h"

static const struct write_route ROUTES[] = {
    {"POST", "/api/v1/write", tide__handle_remote_write},
    {"POST", "/api/v1/push", tide__handle_remote_write},
    /* OpenTelemetry: the paths of Prometheus and Mimir, and the one that SDKs use by default. */
    {"POST", "/api/v1/otlp/v1/metrics", tide__handle_otlp},
    {"POST", "/otlp/v1/metrics", tide__handle_otlp},
    {"POST", "/v1/metrics", tide__handle_otlp},
    {"POST", "/api/v1/import/prometheus", tide__handle_import},
    {"POST,PUT,DELETE", "/api/v1/import/prometheus/**", tide__handle_pushgateway},
    {"POST,PUT,DELETE", "/metrics/**", tide__handle_pushgateway},
    {"POST", "/write", tide__handle_influx},
    {"POST", "/api/v2/write", tide__handle_influx},
    {TIDE_HTTP_GRPC, "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export",
     tide__handle_otlp_grpc},
};

void tide_distributor_metric_routes(struct tide_distributor *distributor, size_t body_bytes_max,
                                    struct tide_http_routes *routes)
{
    tide__write_routes_add(distributor, ROUTES, sizeof(ROUTES) / sizeof(ROUTES[0]),
                           TIDE_HTTP_POOL_WRITE, body_bytes_max, routes);
}
