/* The routes of Jaeger's APIs. */
#include "jaeger_private.h"

const struct endpoint tide__jaeger_endpoints[] = {
    {"GET", "/jaeger/api/services", TIDE_HTTP_READ, tide__jaeger_services, NULL},
    {"GET", "/jaeger/api/services/*/operations", TIDE_HTTP_READ, tide__jaeger_service_operations,
     NULL},
    {"GET", "/jaeger/api/operations", TIDE_HTTP_READ, tide__jaeger_operations, NULL},
    {"GET", "/jaeger/api/traces", TIDE_HTTP_READ, tide__jaeger_traces, NULL},
    {"GET", "/jaeger/api/traces/*", TIDE_HTTP_READ, tide__jaeger_trace, NULL},
    {"GET", "/jaeger/api/dependencies", TIDE_HTTP_READ, tide__jaeger_dependencies, NULL},
    {"GET", "/jaeger/api/metrics/calls", TIDE_HTTP_READ, tide__jaeger_calls, NULL},
    {"GET", "/jaeger/api/metrics/errors", TIDE_HTTP_READ, tide__jaeger_errors, NULL},
    {"GET", "/jaeger/api/metrics/latencies", TIDE_HTTP_READ, tide__jaeger_latencies, NULL},
    {"GET", "/jaeger/api/metrics/minstep", TIDE_HTTP_READ, tide__jaeger_min_step, NULL},
    {"GET", "/jaeger/api/v3/services", TIDE_HTTP_READ, tide__jaeger_services, NULL},
    {"GET", "/jaeger/api/v3/operations", TIDE_HTTP_READ, tide__jaeger_operations, NULL},
    {"GET", "/jaeger/api/v3/traces", TIDE_HTTP_READ, tide__jaeger_v3_traces, NULL},
    {"GET", "/jaeger/api/v3/traces/*", TIDE_HTTP_READ, tide__jaeger_v3_trace, NULL},
    {"GET", "/jaeger/api/v3/trace-summaries", TIDE_HTTP_READ, tide__jaeger_v3_summaries, NULL},
    {"GET", "/jaeger/api/v3/dependencies", TIDE_HTTP_READ, tide__jaeger_dependencies, NULL},
    {NULL, NULL, TIDE_HTTP_UNDECLARED, NULL, NULL},
};
