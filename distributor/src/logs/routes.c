/* The HTTP and gRPC side of the protocols for logs: paths, headers, parameters and responses. */
#include "log_request_private.h"

#include "otlp/response_private.h"
#include "prometheus/content_negotiation_private.h"
#include "write_request_private.h"

#include "tide/base/assert.h"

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

    if (err == TIDE_OK)
        err = tide__bulk_read_http(x, &body->base, diag);
    /* Loki's protobuf is always in Snappy, whether the header says so or not. */
    if (body->base.encoding == TIDE_ENCODING_SNAPPY &&
        body->decode == tide__logs_decode_loki_protobuf)
        body->base.encoding = TIDE_ENCODING_IDENTITY;
    tide__bulk_write(context, &tide__bulk_logs, &caller, &body->base, err, diag);
}

/* Takes a request with lines or documents, which its parameters describe. */
static void take_documents(void *context, struct tide_http_exchange *x,
                           const struct tide__bulk_protocol *protocol, tide__logs_decoder decode)
{
    struct tide_label labels[EXTRA_LABELS_MAX];
    struct tide__logs_body body = {
        .base.protocol = protocol, .decode = decode, .params.index = tide_http_path_arg(x)};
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

static const char *respond_text(int status, const char *text,
                                const struct tide__bulk_outcome *outcome, struct tide_buf *body)
{
    (void)status, (void)outcome;
    if (text != NULL)
        tide_buf_printf(body, "%s\n", text);
    return "text/plain; charset=utf-8";
}

static const struct tide__bulk_protocol text_protocol = {respond_text, 204, 400, 429};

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
    take_documents(context, x, &text_protocol, tide__logs_decode_lines);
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
    static const struct tide__bulk_protocol json = {respond_otlp_json, 200, 200, 429};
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

/* ---- Elasticsearch ---- */

static void write_elasticsearch_error(int status, const char *text, struct tide_buf *body)
{
    struct tide_json json = tide_json(body);

    tide_json_object_begin(&json);
    tide_json_field_object(&json, "error");
    tide_json_field_str(&json, "type",
                        status >= 500 || status == 429 ? "es_rejected_execution_exception"
                                                       : "illegal_argument_exception");
    tide_json_field_str(&json, "reason", text);
    tide_json_object_end(&json);
    tide_json_field_i64(&json, "status", status);
    tide_json_object_end(&json);
}

static const char *respond_bulk(int status, const char *text,
                                const struct tide__bulk_outcome *outcome, struct tide_buf *body)
{
    if (status != 200) {
        write_elasticsearch_error(status, text, body);
        return JSON;
    }
    tide_buf_printf(body, "{\"took\":0,\"errors\":%s,\"items\":[",
                    outcome->rejected > 0 ? "true" : "false");
    tide_buf_slice(body, tide_buf_view(&outcome->items));
    tide_buf_str(body, "]}");
    return JSON;
}

/* Elastic's clients reject a response without this header. */
static void add_product_header(struct tide_http_exchange *x)
{
    tide_http_add_header(x, "X-Elastic-Product", "Elasticsearch");
}

static void handle_bulk(void *context, struct tide_http_exchange *x)
{
    static const struct tide__bulk_protocol bulk = {respond_bulk, 200, 200, 429};

    add_product_header(x);
    take_documents(context, x, &bulk, tide__logs_decode_bulk);
}

/* Returns the response to a request that clients make before or after they write, or NULL.
 * Policies, templates and pipelines are said to exist, so that clients have nothing to set up. */
static const char *setup_response(struct tide_slice path)
{
    static const char *const acknowledged[] = {"_component_template", "_data_stream", "_ilm",
                                               "_index_template",     "_ingest",      "_nodes",
                                               "_template",           "_xpack"};

    if (path.len == 0)
        return "{\"name\":\"tidemark\",\"cluster_name\":\"tidemark\",\"version\":{\"number\":\"8."
               "19.0\","
               "\"build_flavor\":\"default\"},\"tagline\":\"You Know, for Search\"}";
    if (tide_slice_eq(path, TIDE_SLICE("_license")))
        return "{\"license\":{\"uid\":\"tidemark\",\"type\":\"basic\",\"status\":\"active\"}}";
    if (tide_slice_eq(path, TIDE_SLICE("_cluster/health")) ||
        tide_slice_eq(path, TIDE_SLICE("_cat/health")))
        return "{\"cluster_name\":\"tidemark\",\"status\":\"green\"}";
    for (size_t i = 0; i < sizeof(acknowledged) / sizeof(acknowledged[0]); i++)
        if (tide_slice_starts(path, tide_slice_str(acknowledged[i])))
            return "{}";
    return NULL;
}

static void respond_elasticsearch(struct tide_http_exchange *x, const char *response)
{
    struct tide_buf body = {0};

    if (response != NULL)
        tide_buf_str(&body, response);
    else
        write_elasticsearch_error(404,
                                  "of Elasticsearch's API, Tidemark has only _bulk: send documents "
                                  "in bulk, and query them with LogQL",
                                  &body);
    add_product_header(x);
    tide_http_respond(x, response != NULL ? 200 : 404, JSON, &body);
}

static void handle_setup(void *context, struct tide_http_exchange *x)
{
    (void)context;
    respond_elasticsearch(x, setup_response(tide_http_path_arg(x)));
}

/* An entry is visible as soon as it is acknowledged, so there is nothing to do. */
static void handle_refresh(void *context, struct tide_http_exchange *x)
{
    (void)context;
    respond_elasticsearch(x, "{}");
}

/* ---- Routes ---- */

size_t tide_distributor_log_routes(struct tide_distributor *distributor, size_t body_bytes_max,
                                   bool with_grpc, struct tide_http_route *routes)
{
    static const struct {
        const char *methods, *path;
        void (*handler)(void *context, struct tide_http_exchange *x);
    } table[] = {{"POST", "/loki/api/v1/push", handle_loki},
                 {"POST", "/api/prom/push", handle_loki},
                 /* The paths of Loki, of SDKs by default, and beside the one for metrics. */
                 {"POST", "/otlp/v1/logs", handle_otlp},
                 {"POST", "/v1/logs", handle_otlp},
                 {"POST", "/api/v1/otlp/v1/logs", handle_otlp},
                 {"POST", "/api/v1/import/logs", handle_lines},
                 /* The first route that fits is taken. At the root, / is the web application. */
                 {"POST,PUT", "/elasticsearch/_bulk", handle_bulk},
                 {"POST,PUT", "/elasticsearch/*/_bulk", handle_bulk},
                 {"GET,POST", "/elasticsearch/*/_refresh", handle_refresh},
                 {"GET", "/elasticsearch", handle_setup},
                 {"GET", "/elasticsearch/", handle_setup},
                 {"GET,POST,PUT", "/elasticsearch/**", handle_setup},
                 {"POST,PUT", "/_bulk", handle_bulk},
                 {"POST,PUT", "/*/_bulk", handle_bulk},
                 {"GET,POST", "/*/_refresh", handle_refresh},
                 {TIDE_HTTP_GRPC, "/opentelemetry.proto.collector.logs.v1.LogsService/Export",
                  handle_otlp_grpc}};
    const size_t count = sizeof(table) / sizeof(table[0]) - !with_grpc;

    TIDE_ASSERT(count <= TIDE_DISTRIBUTOR_LOG_ROUTES_MAX);
    for (size_t i = 0; i < count; i++)
        routes[i] = (struct tide_http_route){table[i].methods,    table[i].path,  TIDE_HTTP_WRITE,
                                             TIDE_HTTP_POOL_LOGS, body_bytes_max, table[i].handler,
                                             distributor};
    return count;
}
