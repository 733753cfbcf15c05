/* What all calls of Tempo's API share: their parameters and statistics. */
#include "tempo_private.h"

#include <stdio.h>

#define WARNING_BYTES_MAX 768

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

/* Appends to the list in a header. Some clients would show only the first of several headers. */
static void add_warning(char header[WARNING_BYTES_MAX], const char *text)
{
    const size_t len = strlen(header);

    /* 199 is "miscellaneous warning" (RFC 7234, section 5.5). */
    (void)snprintf(header + len, WARNING_BYTES_MAX - len, "%s199 tidemark \"%s\"",
                   len > 0 ? ", " : "", text);
}

void tide__tempo_response_begin(struct response *response, struct call *call,
                                const struct tide_traces_result *result, const char *if_partial)
{
    char header[WARNING_BYTES_MAX] = "";

    if (result->is_partial)
        add_warning(header, if_partial);
    if (result->stats.truncated > 0)
        add_warning(header, TIDE__TRACES_TRUNCATED);
    if (atomic_load(&call->limits.is_incomplete))
        add_warning(header, TIDE__STILL_REPLAYING);
    else if (tide__missing_any(call))
        add_warning(header, "some shards are missing");
    if (header[0] != '\0')
        tide_http_add_header(call->x, "Warning", header);
    tide__response_begin_bare(response, call);
}

enum tide_err tide__tempo_response_end(struct response *response, struct tide_traces_result *result)
{
    static const struct tide_traces_stats none;
    const struct tide_traces_stats *stats =
        tide__call_is_restricted(response->call) ? &none : &result->stats;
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
