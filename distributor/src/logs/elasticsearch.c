/* The part of Elasticsearch's API that senders of logs use. Indices, aliases, templates, policies
 * and pipelines are all said to exist, so that clients have nothing to set up. Source:
 * Elasticsearch's documentation, "Document APIs" and "Index APIs". */
#include "routes_private.h"

#include "tide/base/text.h"

#define JSON "application/json"
#define ACKNOWLEDGED "{\"acknowledged\":true}"

/* A path has the form [INDEX[/TYPE]]/_ENDPOINT[/ID], or only INDEX. */
struct path {
    struct tide_buf index, id; /* Decoded. */
    struct tide_slice endpoint;
};

static bool is(struct tide_slice text, const char *comma_list)
{
    return text.len > 0 && tide_comma_list_has(tide_slice_str(comma_list), text);
}

/* Errors: TIDE_ERR_INVALID, TIDE_ERR_NO_MEMORY. The caller frees the buffers in any case. */
static enum tide_err read_path(struct tide_slice rest, struct path *out)
{
    struct tide_slice index = TIDE_SLICE("");

    (void)tide_slice_split(&rest, '/');
    out->endpoint = tide_slice_split(&rest, '/');
    if (is(out->endpoint, "elasticsearch"))
        out->endpoint = tide_slice_split(&rest, '/');
    if (!tide_slice_starts(out->endpoint, TIDE_SLICE("_")) || is(rest, "_bulk,_refresh")) {
        index = out->endpoint;
        out->endpoint = tide_slice_split(&rest, '/');
    }
    if (is(rest, "_bulk")) /* After a type, as before version 7. */
        out->endpoint = tide_slice_split(&rest, '/');
    if (!tide_http_decode(index, false, &out->index) || !tide_http_decode(rest, false, &out->id))
        return TIDE_ERR_INVALID;
    return out->index.failed || out->id.failed ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

/* ---- Responses ---- */

/* Elastic's clients reject a response without this header. */
static void add_product_header(struct tide_http_exchange *x)
{
    tide_http_add_header(x, "X-Elastic-Product", "Elasticsearch");
}

static const char *write_error(int status, const char *text, struct tide_buf *body)
{
    struct tide_json json = tide_json(body);

    tide_json_object_begin(&json);
    tide_json_field_object(&json, "error");
    tide_json_field_str(&json, "type",
                        status >= 500 || status == 429   ? "es_rejected_execution_exception"
                        : status == 401 || status == 403 ? "security_exception"
                                                         : "illegal_argument_exception");
    tide_json_field_str(&json, "reason", text);
    tide_json_object_end(&json);
    tide_json_field_i64(&json, "status", status);
    tide_json_object_end(&json);
    return JSON;
}

const char *tide__elasticsearch_error(struct tide_http_exchange *x, int status, const char *text,
                                      struct tide_buf *body)
{
    add_product_header(x);
    return write_error(status, text, body);
}

static const char *respond_bulk(int status, const char *text,
                                const struct tide__bulk_outcome *outcome, struct tide_buf *body)
{
    if (status != 200)
        return write_error(status, text, body);
    tide_buf_printf(body, "{\"took\":0,\"errors\":%s,\"items\":[",
                    outcome->rejected > 0 ? "true" : "false");
    tide_buf_slice(body, tide_buf_view(&outcome->items));
    tide_buf_str(body, "]}");
    return JSON;
}

static const char *respond_document(int status, const char *text,
                                    const struct tide__bulk_outcome *outcome, struct tide_buf *body)
{
    if (status != 201)
        return write_error(status, text, body);
    tide_buf_slice(body, tide_buf_view(&outcome->items));
    return JSON;
}

/* ---- What clients ask before and after they write ---- */

static void write_index(struct tide_slice index, bool creates, struct tide_buf *body)
{
    struct tide_json json = tide_json(body);

    tide_json_object_begin(&json);
    if (creates) {
        tide_json_field_bool(&json, "acknowledged", true);
        tide_json_field_bool(&json, "shards_acknowledged", true);
        tide_json_field_string(&json, "index", index);
    } else {
        tide_json_key(&json, index);
        tide_json_raw(&json, TIDE_SLICE("{\"aliases\":{},\"mappings\":{},\"settings\":{}}"));
    }
    tide_json_object_end(&json);
}

/* Returns the response of an endpoint that stores nothing, or NULL if there is none. */
static const char *fixed_response(const struct path *path, bool reads)
{
    if (path->endpoint.len == 0 && path->index.len == 0)
        return "{\"name\":\"tidemark\",\"cluster_name\":\"tidemark\",\"version\":{"
               "\"number\":\"8.19.0\",\"build_flavor\":\"default\"},"
               "\"tagline\":\"You Know, for Search\"}";
    if (is(path->endpoint, "_license"))
        return "{\"license\":{\"uid\":\"tidemark\",\"type\":\"basic\",\"status\":\"active\"}}";
    if (is(path->endpoint, "_cluster,_cat") &&
        tide_slice_starts(tide_buf_view(&path->id), TIDE_SLICE("health")))
        return "{\"cluster_name\":\"tidemark\",\"status\":\"green\"}";
    /* An entry is durable and visible as soon as it is acknowledged. */
    if (is(path->endpoint, "_refresh,_flush"))
        return "{\"_shards\":{\"total\":1,\"successful\":1,\"failed\":0}}";
    if (is(path->endpoint, "_alias,_aliases,_component_template,_data_stream,_ilm,_index_template,"
                           "_ingest,_mapping,_nodes,_settings,_template,_xpack"))
        return reads ? "{}" : ACKNOWLEDGED;
    return NULL;
}

static void respond_setup(void *context, struct tide_http_exchange *x, const struct path *path,
                          bool reads)
{
    const char *response = fixed_response(path, reads);
    struct tide_buf body = {0};
    int status = 200;

    if (response != NULL) {
        tide_buf_str(&body, response);
    } else if (path->endpoint.len == 0 && !is(tide_http_method(x), "POST")) {
        write_index(tide_buf_view(&path->index), !reads, &body);
    } else {
        const struct tide_http_rejection rejection = {
            .status = 404,
            .is_authorized = true,
            .message = "Tidemark has only a part of Elasticsearch's API: send documents to _bulk "
                       "or INDEX/_doc, and query them with LogQL"};

        status = rejection.status;
        tide__rejection_report(context, x, &rejection);
        (void)write_error(status, rejection.message, &body);
    }
    tide_http_respond(x, status, JSON, &body);
}

void tide__handle_elasticsearch(void *context, struct tide_http_exchange *x)
{
    static const struct tide__bulk_protocol bulk = {respond_bulk, 200, TIDE__STATUSES_OTLP_HTTP};
    static const struct tide__bulk_protocol document = {respond_document, 201,
                                                        TIDE__STATUSES_PLAIN};
    struct path path = {.endpoint = {NULL, 0}};
    const enum tide_err err = read_path(tide_http_path(x), &path);
    const bool reads = is(tide_http_method(x), "GET,HEAD"), is_bulk = is(path.endpoint, "_bulk");

    add_product_header(x);
    if (err != TIDE_OK) {
        const int status = tide_err_http_status(err);
        struct tide_buf body = {0};

        tide_http_respond(x, status, write_error(status, tide_err_text(err), &body), &body);
    } else if (!reads && (is_bulk || is(path.endpoint, "_doc,_create"))) {
        tide__logs_take_documents(
            context, x,
            (struct tide__logs_body){
                .base.protocol = is_bulk ? &bulk : &document,
                .decode = is_bulk ? tide__logs_decode_bulk : tide__logs_decode_document,
                .params = {.index = tide_buf_view(&path.index), .id = tide_buf_view(&path.id)}});
    } else {
        respond_setup(context, x, &path, reads);
    }
    tide_buf_deinit(&path.index);
    tide_buf_deinit(&path.id);
}
