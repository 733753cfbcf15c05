/* The endpoints for traces and their summaries, in both of Jaeger's APIs. */
#include "jaeger_private.h"

/* ---- The old API ---- */

static enum tide_err respond_traces(struct call *call, struct tide_traces_result *result)
{
    struct response response;

    tide__jaeger_list_begin(&response, call, NULL);
    for (size_t i = 0; i < result->trace_count; i++)
        tide__jaeger_write_trace(&response, &result->traces[i]);
    return tide__jaeger_list_end(&response, result);
}

enum tide_err tide__jaeger_trace(struct call *call)
{
    struct tide_traces_result *result = NULL;
    enum tide_err err = tide__traces_get(call, &result);

    return err == TIDE_OK ? respond_traces(call, result) : err;
}

static void write_missing(struct tide_json *json, const struct list *missing)
{
    const struct tide_slice *ids = missing->items;

    tide_json_field_array(json, "errors");
    for (size_t i = 0; i < missing->count; i++) {
        tide_json_object_begin(json);
        tide_json_field_str(json, "msg", "trace not found");
        tide_json_field_string(json, "traceID", ids[i]);
        tide_json_object_end(json);
    }
    tide_json_array_end(json);
}

/* Responds with the traces that the parameters traceID name. Only one is in memory at a time. */
static void respond_listed(struct call *call)
{
    struct list missing = {.call = call, .item_bytes = sizeof(struct tide_slice)};
    struct response response;
    struct tide_slice id;
    size_t at = 0;

    tide__jaeger_list_begin(&response, call, NULL);
    while (response.err == TIDE_OK && tide_http_param_next(call->x, "traceID", &at, &id)) {
        struct tide_traces_result *result = NULL;

        response.err = tide__traces_lookup(call, id, &result);
        if (response.err == TIDE_OK && result->trace_count > 0)
            tide__jaeger_write_trace(&response, result->traces);
        else if (response.err == TIDE_OK && !tide__list_add(&missing, &id))
            response.err = missing.err;
        tide_traces_result_free(result);
    }
    tide_json_array_end(&response.json);
    if (missing.count > 0)
        write_missing(&response.json, &missing);
    tide__response_end(&response, NULL, 0, NULL, 0);
    tide__list_deinit(&missing);
}

enum tide_err tide__jaeger_traces(struct call *call)
{
    struct tide_traces_result *result = NULL;
    enum tide_err err;

    if (tide__param_text(call, "traceID").len > 0) {
        respond_listed(call);
        return TIDE_OK;
    }
    err = tide__jaeger_search(call, false, true, &result);
    return err == TIDE_OK ? respond_traces(call, result) : err;
}

/* ---- /api/v3 ---- */

static enum tide_err respond_otlp(struct call *call, struct tide_traces_result *result)
{
    struct response response;

    if (result->trace_count == 0 && !tide__missing_any(call)) { /* An error has no warnings. */
        tide_traces_result_free(result);
        return tide_diag_err(&call->diag, TIDE_ERR_NOT_FOUND, "No traces found");
    }
    tide__response_begin_bare(&response, call);
    tide_json_field_object(&response.json, "result");
    tide_json_field_array(&response.json, "resourceSpans");
    for (size_t i = 0; i < result->trace_count; i++)
        tide__otlp_write(&response, TIDE__OTLP_JSON, &result->traces[i]);
    tide_json_array_end(&response.json);
    tide_json_object_end(&response.json);
    tide__traces_response_end(&response, result);
    tide_traces_result_free(result);
    return TIDE_OK;
}

enum tide_err tide__jaeger_v3_trace(struct call *call)
{
    struct tide_traces_result *result = NULL;
    enum tide_err err = tide__traces_get(call, &result);

    return err == TIDE_OK ? respond_otlp(call, result) : err;
}

enum tide_err tide__jaeger_v3_traces(struct call *call)
{
    struct tide_traces_result *result = NULL;
    enum tide_err err = tide__jaeger_search(call, true, true, &result);

    return err == TIDE_OK ? respond_otlp(call, result) : err;
}

static void write_summary(struct tide_json *json, const struct tide_traces_summary *summary)
{
    tide_json_object_begin(json);
    tide__json_trace_id(json, "traceId", summary->id, true);
    tide_json_field_string(json, "rootServiceName", summary->root_service);
    tide_json_field_string(json, "rootOperationName", summary->root_name);
    tide__json_field_int64(json, "minStartTimeUnixNano", summary->start_ns);
    tide__json_field_int64(json, "maxEndTimeUnixNano", summary->start_ns + summary->duration_ns);
    tide_json_field_u64(json, "spanCount", summary->span_count);
    tide_json_field_u64(json, "errorSpanCount", summary->error_count);
    tide_json_field_u64(json, "orphanSpanCount", summary->orphan_count);
    tide_json_field_array(json, "services");
    for (size_t i = 0; i < summary->service_count; i++) {
        tide_json_object_begin(json);
        tide_json_field_string(json, "name", summary->services[i].service);
        tide_json_field_u64(json, "spanCount", summary->services[i].span_count);
        tide_json_field_u64(json, "errorSpanCount", summary->services[i].error_count);
        tide_json_object_end(json);
    }
    tide_json_array_end(json);
    tide_json_object_end(json);
}

enum tide_err tide__jaeger_v3_summaries(struct call *call)
{
    struct tide_traces_result *result = NULL;
    struct response response;
    enum tide_err err = tide__jaeger_search(call, true, false, &result);

    if (err != TIDE_OK)
        return err;
    tide__jaeger_list_begin(&response, call, "summaries");
    for (size_t i = 0; i < result->summary_count; i++) {
        write_summary(&response.json, &result->summaries[i]);
        tide__response_flush(&response);
    }
    return tide__jaeger_list_end(&response, result);
}
