/* The HTTP and gRPC side of OTLP for traces, and the HTTP side of Zipkin. */
#include "tide/distributor/traces.h"

#include "content_negotiation_private.h"
#include "otlp/response_private.h"
#include "trace_request_private.h"

static void take(void *context, struct tide_http_exchange *x, struct tide__traces_body *body,
                 enum tide_err err, struct tide_diag *diag)
{
    const struct tide__write_caller caller = tide__bulk_http_caller(x);
    const enum tide_err read_err = tide__bulk_read_http(x, &body->base, diag);

    tide__bulk_write(context, &tide__bulk_traces, &caller, &body->base,
                     err != TIDE_OK ? err : read_err, diag);
}

static const char *respond_json(int status, const char *text,
                                const struct tide__bulk_outcome *outcome, struct tide_buf *body)
{
    return tide__otlp_respond_json(status, text, "rejectedSpans", outcome->rejected, body);
}

static void handle_http(void *context, struct tide_http_exchange *x)
{
    static const struct tide__bulk_protocol json = {respond_json, 200, TIDE__STATUSES_OTLP_HTTP};
    struct tide__traces_body body = {.decode = tide__traces_decode_otlp_protobuf};
    struct tide_diag diag = {{0}};
    const enum tide_err err = tide__bulk_negotiate_otlp(x, &json, &body.base.protocol, &diag);

    if (body.base.protocol == &json)
        body.decode = tide__traces_decode_otlp_json;
    take(context, x, &body, err, &diag);
}

static void handle_grpc(void *context, struct tide_http_exchange *x)
{
    struct tide__traces_body body = {.base.protocol = &tide__bulk_otlp_grpc,
                                     .decode = tide__traces_decode_otlp_protobuf};
    struct tide_diag diag = {{0}};

    take(context, x, &body, TIDE_OK, &diag);
}

static void handle_zipkin(void *context, struct tide_http_exchange *x)
{
    static const struct tide__bulk_protocol protocol = {tide__bulk_respond_text, 202,
                                                        TIDE__STATUSES_PLAIN};
    struct tide__traces_body body = {.base.protocol = &protocol,
                                     .decode = tide__traces_decode_zipkin};
    struct tide_diag diag = {{0}};
    const enum tide_err err =
        tide__is_media_type(tide_http_header(x, "Content-Type"), "application/x-protobuf")
            ? tide_diag_err(&diag, TIDE_ERR_MEDIA_TYPE, "Zipkin's spans must be in JSON")
            : TIDE_OK;

    take(context, x, &body, err, &diag);
}

void tide_distributor_trace_routes(struct tide_distributor *distributor, size_t body_bytes_max,
                                   struct tide_http_routes *routes)
{
    static const struct write_route table[] = {
        /* The default of SDKs, and the paths beside those for metrics and logs. */
        {"POST", "/v1/traces", handle_http},
        {"POST", "/otlp/v1/traces", handle_http},
        {"POST", "/api/v1/otlp/v1/traces", handle_http},
        {"POST", "/api/v2/spans", handle_zipkin},
        {TIDE_HTTP_GRPC, "/opentelemetry.proto.collector.trace.v1.TraceService/Export",
         handle_grpc},
    };

    tide__write_routes_add(distributor, table, sizeof(table) / sizeof(table[0]),
                           TIDE_HTTP_POOL_LOGS, body_bytes_max, routes);
}
