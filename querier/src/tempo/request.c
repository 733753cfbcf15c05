/* What all calls of Tempo's API share: their parameters and statistics. */
#include "tempo_private.h"

#include <stdio.h>

#define WARNING_BYTES_MAX 256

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

static bool is_incomplete(const struct call *call, const struct tide_traces_result *result)
{
    return result->is_partial || result->stats.truncated > 0 || tide__missing_any(call);
}

static void add_warning(struct call *call, const char *text)
{
    char header[WARNING_BYTES_MAX];

    /* 199 is "miscellaneous warning" (RFC 7234, section 5.5). */
    (void)snprintf(header, sizeof(header), "199 tidemark \"%s\"", text);
    tide_http_add_header(call->x, "Warning", header);
}

void tide__tempo_response_begin(struct response *response, struct call *call,
                                const struct tide_traces_result *result, const char *if_partial)
{
    if (result->is_partial)
        add_warning(call, if_partial);
    if (result->stats.truncated > 0)
        add_warning(call, TIDE__TRACES_TRUNCATED);
    if (tide__missing_any(call))
        add_warning(call, "some shards are missing");
    tide__response_begin_bare(response, call);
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
    if (is_incomplete(response->call, result)) { /* As when Tempo ends a search early. */
        tide_json_field_u64(json, "totalJobs", 1);
        tide_json_field_u64(json, "completedJobs", 0);
    }
    tide_json_object_end(json);
    tide__response_end(response, NULL, 0, NULL, 0);
    tide_traces_result_free(result);
    return TIDE_OK;
}
