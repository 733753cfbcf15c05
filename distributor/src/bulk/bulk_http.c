#include "bulk_request_private.h"

#include "content_negotiation_private.h"
#include "otlp/response_private.h"
#include "write_request_private.h"

static void respond_http(void *context, int status, const char *content_type, struct tide_buf *body)
{
    if (status >= 500 || status == 429)
        tide_http_add_header(context, "Retry-After", "1");
    tide_http_respond(context, status, content_type, body);
}

struct tide__write_caller tide__bulk_http_caller(struct tide_http_exchange *x)
{
    struct tide__write_caller caller = tide__http_caller(x);

    caller.respond = respond_http;
    caller.connection = tide_http_connection(x);
    return caller;
}

enum tide_err tide__bulk_read_http(const struct tide_http_exchange *x, struct tide__bulk_body *body,
                                   struct tide_diag *diag)
{
    const struct tide_slice encoding = body->protocol == &tide__bulk_otlp_grpc
                                           ? tide_http_grpc_encoding(x)
                                           : tide_http_header(x, "Content-Encoding");
    enum tide_err err = tide_tenant_of(x, &body->tenant, diag);

    body->bytes = tide_http_body(x);
    if (err == TIDE_OK)
        err = tide_http_require_length(x, diag);
    return err == TIDE_OK ? tide__negotiate_encoding(encoding, &body->encoding, diag) : err;
}

/* ---- OTLP ---- */

static const char *respond_protobuf(int status, const char *text,
                                    const struct tide__bulk_outcome *outcome, struct tide_buf *body)
{
    return tide__otlp_respond_protobuf(status, text, outcome->rejected, body);
}

static const char *respond_grpc(int status, const char *text,
                                const struct tide__bulk_outcome *outcome, struct tide_buf *body)
{
    return tide__otlp_respond_grpc(status, text, outcome->rejected, body);
}

const struct tide__bulk_protocol tide__bulk_otlp_grpc = {respond_grpc, 200,
                                                         TIDE__STATUSES_OTLP_GRPC};

enum tide_err tide__bulk_negotiate_otlp(const struct tide_http_exchange *x,
                                        const struct tide__bulk_protocol *json,
                                        const struct tide__bulk_protocol **out,
                                        struct tide_diag *diag)
{
    static const struct tide__bulk_protocol protobuf = {respond_protobuf, 200,
                                                        TIDE__STATUSES_OTLP_HTTP};
    bool is_json;
    const enum tide_err err =
        tide__negotiate_otlp_type(tide_http_header(x, "Content-Type"), &is_json, diag);

    *out = is_json ? json : &protobuf;
    return err == TIDE_OK ? tide__reject_extra_label(x, diag) : err;
}

const char *tide__bulk_respond_text(int status, const char *text,
                                    const struct tide__bulk_outcome *outcome, struct tide_buf *body)
{
    (void)status, (void)outcome;
    if (text != NULL)
        tide_buf_printf(body, "%s\n", text);
    return "text/plain; charset=utf-8";
}
