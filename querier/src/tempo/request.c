/* What all calls of Tempo's API share: their routes, parameters and statistics. */
#include "tempo_private.h"

static void handle_echo(void *querier, struct tide_http_exchange *x)
{
    struct tide_buf body = {0};

    (void)querier;
    tide_buf_str(&body, "echo\n");
    tide_http_respond(x, 200, "text/plain; charset=utf-8", &body);
}

/* Grafana does not escape the slashes in the name of a tag, so its paths end in **. Its test of a
 * data source calls echo, which therefore needs the same permission as queries. */
const struct endpoint tide__tempo_endpoints[] = {
    {"GET", "/tempo/api/echo", TIDE_HTTP_READ, NULL, handle_echo},
    {"GET", "/tempo/api/status/buildinfo", TIDE_HTTP_AUTHENTICATED, NULL, tide__handle_version},
    {"GET", "/tempo/api/traces/*", TIDE_HTTP_READ, tide__tempo_trace, NULL},
    {"GET", "/tempo/api/v2/traces/*", TIDE_HTTP_READ, tide__tempo_trace_v2, NULL},
    {"GET,POST", "/tempo/api/search", TIDE_HTTP_READ, tide__tempo_search, NULL},
    {"GET,POST", "/tempo/api/search/tags", TIDE_HTTP_READ, tide__tempo_tags, NULL},
    {"GET,POST", "/tempo/api/v2/search/tags", TIDE_HTTP_READ, tide__tempo_tags_v2, NULL},
    {"GET,POST", "/tempo/api/search/tag/**", TIDE_HTTP_READ, tide__tempo_values, NULL},
    {"GET,POST", "/tempo/api/v2/search/tag/**", TIDE_HTTP_READ, tide__tempo_values_v2, NULL},
    {"GET,POST", "/tempo/api/metrics/query", TIDE_HTTP_READ, tide__tempo_query, NULL},
    {"GET,POST", "/tempo/api/metrics/query_range", TIDE_HTTP_READ, tide__tempo_query_range, NULL},
    {"POST,PUT", "/api/v1/admin/traces/delete?query&trace_id+&start&end&dry_run", TIDE_HTTP_ADMIN,
     NULL, tide__handle_delete_spans},
    {NULL, NULL, TIDE_HTTP_UNDECLARED, NULL, NULL},
};

enum tide_err tide__tempo_params(struct call *call, struct tide_traces_params *out)
{
    out->expr = tide__param_text(call, "q");
    if (out->expr.len == 0)
        out->expr = tide__param_text(call, "query");
    return tide__param_range_ns(call, &out->start_ns, &out->end_ns);
}

enum tide_err tide__tempo_count(struct call *call, const char *name, uint32_t *count)
{
    uint64_t value = 0;
    enum tide_err err = tide_http_api_param_limit(call->x, name, &value, &call->diag);

    if (err == TIDE_OK && tide__param_text(call, name).len > 0)
        *count = value < TIDE_TRACES_LIMIT_MAX ? (uint32_t)value : TIDE_TRACES_LIMIT_MAX;
    return err;
}

void tide__tempo_write_partial(struct tide_json *json, const char *message)
{
    tide_json_field_str(json, "status", "PARTIAL");
    tide_json_field_str(json, "message", message);
}

enum tide_err tide__tempo_response_end(struct response *response, struct tide_traces_result *result)
{
    const struct tide_traces_stats *stats = &result->stats;
    struct tide_json *json = &response->json;

    tide_json_field_object(json, "metrics");
    tide__json_field_int64(json, "inspectedBytes", (int64_t)stats->bytes);
    if (result->summary_count > 0 || result->series_count > 0) { /* Not in lists of tags. */
        tide_json_field_u64(json, "inspectedTraces",
                            stats->traces < UINT32_MAX ? stats->traces : UINT32_MAX);
        tide__json_field_int64(json, "inspectedSpans", (int64_t)stats->spans);
    }
    tide_json_object_end(json);
    tide__response_end(response, NULL, 0, NULL, 0);
    tide_traces_result_free(result);
    return TIDE_OK;
}
