/* The metrics of the HTTP server. */
#include "server_private.h"

/* Labels are the pool and the class of the status. The last row counts requests that matched no
 * route. */
#define POOL_ROW(pool_)                                                                            \
    {                                                                                              \
        REQUESTS(pool_, "2xx"), REQUESTS(pool_, "3xx"), REQUESTS(pool_, "4xx"),                    \
            REQUESTS(pool_, "5xx")                                                                 \
    }
#define REQUESTS(pool_, code_)                                                                     \
    {                                                                                              \
        .name = "tide_http_requests_total", .labels = "pool=\"" pool_ "\",code=\"" code_ "\"",     \
        .help = "HTTP requests by pool and status class.", .type = TIDE_METRIC_COUNTER             \
    }
#define CLASS_COUNT 4

static struct tide_metric requests[TIDE_HTTP_POOL_COUNT + 1][CLASS_COUNT] = {
    POOL_ROW("write"), POOL_ROW("query"), POOL_ROW("admin"),
    POOL_ROW("probe"), POOL_ROW("logs"),  POOL_ROW("none"),
};

#define QUEUE_FULL(pool_)                                                                          \
    {                                                                                              \
        .name = "tide_http_queue_full_total", .labels = "pool=\"" pool_ "\"",                      \
        .help = "HTTP requests rejected with 503 because the queue of their pool was full.",       \
        .type = TIDE_METRIC_COUNTER                                                                \
    }
#define QUEUE_SECONDS(pool_)                                                                       \
    {                                                                                              \
        .name = "tide_http_queue_duration_seconds", .labels = "pool=\"" pool_ "\"",                \
        .help = "Time that HTTP requests waited in the queue of their pool.",                      \
        .type = TIDE_METRIC_HISTOGRAM, .bounds = tide_metric_seconds,                              \
        .bound_count = TIDE_METRIC_SECONDS_COUNT                                                   \
    }

struct tide_metric tide__http_queue_full[TIDE_HTTP_POOL_COUNT] = {
    QUEUE_FULL("write"), QUEUE_FULL("query"), QUEUE_FULL("admin"), QUEUE_FULL("probe"),
    QUEUE_FULL("logs")};
struct tide_metric tide__http_queue_seconds[TIDE_HTTP_POOL_COUNT] = {
    QUEUE_SECONDS("write"), QUEUE_SECONDS("query"), QUEUE_SECONDS("admin"), QUEUE_SECONDS("probe"),
    QUEUE_SECONDS("logs")};
struct tide_metric tide__http_connections = {.name = "tide_http_connections",
                                             .labels = "",
                                             .help = "Open HTTP connections.",
                                             .type = TIDE_METRIC_GAUGE};
struct tide_metric tide__http_connections_refused = {
    .name = "tide_http_connections_refused_total",
    .labels = "",
    .help = "HTTP connections refused because of a connection limit or a lack of file descriptors.",
    .type = TIDE_METRIC_COUNTER};
struct tide_metric tide__http_timeouts = {
    .name = "tide_http_request_timeouts_total",
    .labels = "",
    .help = "HTTP connections closed because reading a request timed out.",
    .type = TIDE_METRIC_COUNTER};
struct tide_metric tide__http_handshakes_failed = {
    .name = "tide_http_tls_handshake_failures_total",
    .labels = "",
    .help = "Failed TLS handshakes of HTTPS connections.",
    .type = TIDE_METRIC_COUNTER};
struct tide_metric tide__http_clients_disconnected = {
    .name = "tide_http_client_disconnects_total",
    .labels = "",
    .help = "HTTP clients that disconnected before their response was complete.",
    .type = TIDE_METRIC_COUNTER};

void tide__http_metrics_register(void)
{
    for (int pool = 0; pool <= TIDE_HTTP_POOL_COUNT; pool++)
        for (int class = 0; class < CLASS_COUNT; class ++)
            tide_metric_register(&requests[pool][class]);
    for (int pool = 0; pool < TIDE_HTTP_POOL_COUNT; pool++) {
        tide_metric_register(&tide__http_queue_full[pool]);
        tide_metric_register(&tide__http_queue_seconds[pool]);
    }
    tide_metric_register(&tide__http_connections);
    tide_metric_register(&tide__http_connections_refused);
    tide_metric_register(&tide__http_timeouts);
    tide_metric_register(&tide__http_handshakes_failed);
    tide_metric_register(&tide__http_clients_disconnected);
    tide_metrics_register("tide_auth_");
}

void tide__http_count_response(const struct tide_http_exchange *x, int status)
{
    int row = x->route == NULL ? TIDE_HTTP_POOL_COUNT : (int)x->route->route.pool;
    int column = status / 100 - 2;

    if (column >= 0 && column < CLASS_COUNT)
        tide_metric_add(&requests[row][column], 1);
}
