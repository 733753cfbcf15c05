/* The routes that receive samples, in all protocols. */
#include "write_request_private.h"

static const struct {
    const char *methods, *path;
    void (*handler)(void *context, struct tide_http_exchange *x);
} ROUTES[TIDE_DISTRIBUTOR_METRIC_ROUTES_MAX] = {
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
    /* The last one, because it is left out without a port for gRPC. */
    {TIDE_HTTP_GRPC, "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export",
     tide__handle_otlp_grpc},
};

size_t tide_distributor_metric_routes(struct tide_distributor *distributor, size_t body_bytes_max,
                                      bool with_grpc, struct tide_http_route *routes)
{
    const size_t count = TIDE_DISTRIBUTOR_METRIC_ROUTES_MAX - !with_grpc;

    for (size_t i = 0; i < count; i++)
        routes[i] = (struct tide_http_route){
            ROUTES[i].methods, ROUTES[i].path,    TIDE_HTTP_WRITE, TIDE_HTTP_POOL_WRITE,
            body_bytes_max,    ROUTES[i].handler, distributor,     TIDE_HTTP_REFUSES};
    return count;
}
