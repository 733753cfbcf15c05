/* The routes of Jaeger's APIs, and the envelopes of their responses. */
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

bool tide__jaeger_is_v3(const struct tide_http_exchange *x)
{
    return tide_slice_starts(tide_http_path(x), TIDE_SLICE("/jaeger/api/v3/"));
}

void tide__jaeger_respond_error(struct tide_http_exchange *x, int status, const char *message)
{
    struct tide_buf body = {0};
    struct tide_json json = tide_json(&body);

    tide_json_object_begin(&json);
    if (tide__jaeger_is_v3(x)) {
        tide_json_field_object(&json, "error");
        tide_json_field_i64(&json, "httpCode", status);
        tide_json_field_str(&json, "message", message);
        tide_json_object_end(&json);
    } else {
        tide_json_key_str(&json, "data");
        tide_json_null(&json);
        tide_json_field_array(&json, "errors");
        tide_json_object_begin(&json);
        tide_json_field_i64(&json, "code", status);
        tide_json_field_str(&json, "msg", message);
        tide_json_object_end(&json);
        tide_json_array_end(&json);
    }
    tide_json_object_end(&json);
    tide_http_respond(x, status, "application/json", &body);
}

void tide__jaeger_list_begin(struct response *response, struct call *call, const char *v3_key)
{
    tide__response_begin_bare(response, call);
    tide_json_field_array(&response->json, tide__jaeger_is_v3(call->x) ? v3_key : "data");
}

enum tide_err tide__jaeger_list_end(struct response *response, struct tide_traces_result *result)
{
    tide_json_array_end(&response->json);
    tide__traces_response_end(response, result);
    tide_traces_result_free(result);
    return TIDE_OK;
}
