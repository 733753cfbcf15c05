/* The HTTP and gRPC side of the protocols for logs: paths, headers, parameters and responses. */
#include "routes_private.h"

#include "content_negotiation_private.h"
#include "otlp/response_private.h"
#include "write_request_private.h"

#define JSON "application/json"
/* The highest number of parameters extra_label, and the longest list of fields. */
#define EXTRA_LABELS_MAX 64u
#define FIELDS_BYTES_MAX 2048u

/* ---- Requests ---- */

static bool has_type(const struct tide_http_exchange *x, const char *type)
{
    return tide__is_media_type(tide_http_header(x, "Content-Type"), type);
}

/* Takes a request whose protocol and decoder are chosen, or which is rejected with err. */
static void take(void *context, struct tide_http_exchange *x, struct tide__logs_body *body,
                 enum tide_err err, struct tide_diag *diag)
{
    const struct tide__write_caller caller = tide__bulk_http_caller(x);
    const enum tide_err read_err = tide__bulk_read_http(x, &body->base, diag);

    /* Loki's protobuf is always in Snappy, whether the header says so or not. */
    if (body->base.encoding == TIDE_ENCODING_SNAPPY &&
        body->decode == tide__logs_decode_loki_protobuf)
        body->base.encoding = TIDE_ENCODING_IDENTITY;
    tide__bulk_write(context, &tide__bulk_logs, &caller, &body->base,
                     err != TIDE_OK ? err : read_err, diag);
}

void tide__logs_take_documents(void *context, struct tide_http_exchange *x,
                               struct tide__logs_body body)
{
    struct tide_label labels[EXTRA_LABELS_MAX];
    struct tide__logs_params *params = &body.params;
    struct tide_diag diag = {{0}};
    struct tide_label label;
    size_t at = 0, count = 0;
    enum tide_err err;

    (void)tide_http_param(x, "time_field", &params->time_field);
    (void)tide_http_param(x, "label_fields", &params->label_fields);
    while ((err = tide__next_extra_label(x, &at, &label, &diag)) == TIDE_OK &&
           count < EXTRA_LABELS_MAX)
        labels[count++] = label;
    params->extra_labels = (struct tide_labels){labels, count};
    if (err == TIDE_OK)
        err = tide_diag_err(&diag, TIDE_ERR_INVALID, "more than %u parameters extra_label",
                            EXTRA_LABELS_MAX);
    else if (params->time_field.len + params->label_fields.len > FIELDS_BYTES_MAX)
        err =
            tide_diag_err(&diag, TIDE_ERR_INVALID,
                          "time_field and label_fields have more than %u bytes", FIELDS_BYTES_MAX);
    else if (err == TIDE_END)
        err = tide_http_params_check(x, &diag);
    take(context, x, &body, err, &diag);
}

/* ---- Loki, and plain lines ---- */

static const struct tide__bulk_protocol text_protocol = {tide__bulk_respond_text, 204,
                                                         TIDE__STATUSES_PLAIN};

static void handle_loki(void *context, struct tide_http_exchange *x)
{
    struct tide__logs_body body = {.base.protocol = &text_protocol,
                                   .decode = has_type(x, JSON) ? tide__logs_decode_loki_json
                                                               : tide__logs_decode_loki_protobuf};
    struct tide_diag diag = {{0}};

    take(context, x, &body, tide__reject_extra_label(x, &diag), &diag);
}

static void handle_lines(void *context, struct tide_http_exchange *x)
{
    tide__logs_take_documents(context, x,
                              (struct tide__logs_body){.base.protocol = &text_protocol,
                                                       .decode = tide__logs_decode_lines});
}

/* ---- OTLP ---- */

static const char *respond_otlp_json(int status, const char *text,
                                     const struct tide__bulk_outcome *outcome,
                                     struct tide_buf *body)
{
    return tide__otlp_respond_json(status, text, "rejectedLogRecords", outcome->rejected, body);
}

static void handle_otlp(void *context, struct tide_http_exchange *x)
{
    static const struct tide__bulk_protocol json = {respond_otlp_json, 200,
                                                    TIDE__STATUSES_OTLP_HTTP};
    struct tide__logs_body body = {.decode = tide__logs_decode_otlp_protobuf};
    struct tide_diag diag = {{0}};
    const enum tide_err err = tide__bulk_negotiate_otlp(x, &json, &body.base.protocol, &diag);

    if (body.base.protocol == &json)
        body.decode = tide__logs_decode_otlp_json;
    take(context, x, &body, err, &diag);
}

static void handle_otlp_grpc(void *context, struct tide_http_exchange *x)
{
    struct tide__logs_body body = {.base.protocol = &tide__bulk_otlp_grpc,
                                   .decode = tide__logs_decode_otlp_protobuf};
    struct tide_diag diag = {{0}};

    take(context, x, &body, TIDE_OK, &diag);
}

/* ---- Routes ---- */

void tide_distributor_log_routes(struct tide_distributor *distributor, size_t body_bytes_max,
                                 struct tide_http_routes *routes)
{
    static const struct write_route table[] = {
        {"POST", "/loki/api/v1/push", handle_loki},
        {"POST", "/api/prom/push", handle_loki},
        /* The paths of Loki, of SDKs by default, and beside the one for metrics. */
        {"POST", "/otlp/v1/logs", handle_otlp},
        {"POST", "/v1/logs", handle_otlp},
        {"POST", "/api/v1/otlp/v1/logs", handle_otlp},
        {"POST", "/api/v1/import/logs", handle_lines},
        /* The first route that fits is taken. At the root, / is the web application. */
        {"POST,PUT", "/elasticsearch/_bulk", tide__handle_elasticsearch},
        {"POST,PUT", "/elasticsearch/*/_bulk", tide__handle_elasticsearch},
        {"GET,POST", "/elasticsearch/*/_refresh", tide__handle_elasticsearch},
        {"POST", "/elasticsearch/*/_doc", tide__handle_elasticsearch},
        {"GET", "/elasticsearch", tide__handle_elasticsearch},
        {"GET", "/elasticsearch/", tide__handle_elasticsearch},
        {"GET,POST,PUT", "/elasticsearch/**", tide__handle_elasticsearch},
        {"POST,PUT", "/_bulk", tide__handle_elasticsearch},
        {"POST,PUT", "/*/_bulk", tide__handle_elasticsearch},
        {"POST", "/*/_doc", tide__handle_elasticsearch},
        {"GET,POST", "/*/_refresh", tide__handle_elasticsearch},
        {TIDE_HTTP_GRPC, "/opentelemetry.proto.collector.logs.v1.LogsService/Export",
         handle_otlp_grpc},
    };

    tide__write_routes_add(distributor, table, sizeof(table) / sizeof(table[0]),
                           TIDE_HTTP_POOL_LOGS, body_bytes_max, routes);
}
