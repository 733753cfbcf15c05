/* The endpoints for one trace, in JSON and in protobuf. */
#include "tempo_private.h"

#include "tide/codec/protobuf_writer.h"

#define PROTOBUF_TYPE "application/protobuf"

/* The fields of TraceByIDResponse, and its PartialStatus. */
enum { FIELD_TRACE = 1, FIELD_STATUS = 3, FIELD_MESSAGE = 4, STATUS_PARTIAL = 1 };

/* The trace may be NULL. */
static void respond_protobuf(struct call *call, const struct tide_trace *trace, bool is_v2)
{
    struct response response = {.call = call, .content_type = PROTOBUF_TYPE};
    const char *why = tide__trace_why_partial(call, trace);

    if (trace != NULL)
        tide__otlp_write(&response, is_v2 ? TIDE__OTLP_PROTOBUF_V2 : TIDE__OTLP_PROTOBUF, trace);
    else
        tide_protobuf_bytes(&response.buf, FIELD_TRACE, TIDE_SLICE(""));
    if (is_v2 && why != NULL) {
        tide_protobuf_uvarint(&response.buf, FIELD_STATUS, STATUS_PARTIAL);
        tide_protobuf_bytes(&response.buf, FIELD_MESSAGE, tide_slice_str(why));
    }
    tide__response_finish(&response);
}

static void respond_json(struct call *call, const struct tide_trace *trace, bool is_v2)
{
    struct response response;
    struct tide_json *json = &response.json;
    const char *why = tide__trace_why_partial(call, trace);

    tide__response_begin_bare(&response, call);
    if (is_v2)
        tide_json_field_object(json, "trace");
    tide_json_field_array(json, is_v2 ? "resourceSpans" : "batches");
    if (trace != NULL)
        tide__otlp_write(&response, TIDE__OTLP_TEMPO_JSON, trace);
    tide_json_array_end(json);
    if (is_v2)
        tide_json_object_end(json);
    if (is_v2 && why != NULL)
        tide__tempo_write_partial(json, why);
    tide__response_end(&response, NULL, 0, NULL, 0);
}

static enum tide_err respond(struct call *call, struct tide_traces_result *result, bool is_v2)
{
    const struct tide_trace *trace = result->trace_count > 0 ? result->traces : NULL;
    const bool is_protobuf =
        tide_slice_find(tide_http_header(call->x, "Accept"), TIDE_SLICE(PROTOBUF_TYPE)) != SIZE_MAX;
    const char *why = tide__trace_why_partial(call, trace);
    enum tide_err err = TIDE_OK;

    if (!is_v2 && trace != NULL && trace->is_truncated) /* The response could not say so. */
        err = tide_diag_err(&call->diag, TIDE_ERR_LIMIT,
                            "the trace exceeds " TIDE__TRACE_LIMITS
                            ": /api/v2/traces returns a part of it");
    else if (!is_v2 && is_protobuf && why != NULL)
        err = tide_diag_err(&call->diag, TIDE_ERR_UNAVAILABLE,
                            "%s: /api/v2/traces returns a part of the trace", why);
    else if (is_protobuf)
        respond_protobuf(call, trace, is_v2);
    else
        respond_json(call, trace, is_v2);
    tide_traces_result_free(result);
    return err;
}

enum tide_err tide__tempo_trace(struct call *call)
{
    struct tide_traces_result *result = NULL;
    enum tide_err err = tide__traces_get(call, &result);

    return err == TIDE_OK ? respond(call, result, false) : err;
}

/* An unknown trace is empty here, because Grafana takes 404 for a server without this endpoint. */
enum tide_err tide__tempo_trace_v2(struct call *call)
{
    struct tide_traces_result *result = NULL;
    enum tide_err err = tide__traces_lookup(call, tide_http_path_arg(call->x), &result);

    return err == TIDE_OK ? respond(call, result, true) : err;
}
