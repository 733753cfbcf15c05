#include "tide/http/api.h"

#include "tide/base/number.h"
#include "tide/codec/json.h"

#define JSON_TYPE "application/json"

/* ---- Errors ---- */

struct error_kind {
    const char *type; /* errorType of the API. */
    int status;
};

static struct error_kind kind_of(enum tide_err err)
{
    switch (err) {
    case TIDE_ERR_INVALID:
    case TIDE_ERR_TOO_LARGE:
        return (struct error_kind){"bad_data", 400};
    case TIDE_ERR_FORBIDDEN:
        return (struct error_kind){"bad_data", 403};
    case TIDE_ERR_EXECUTION:
    case TIDE_ERR_UNSUPPORTED:
    case TIDE_ERR_EXISTS:
    case TIDE_ERR_LIMIT:
        return (struct error_kind){"execution", 422};
    case TIDE_ERR_TIMEOUT:
        return (struct error_kind){"timeout", 503};
    case TIDE_ERR_CANCELED:
        return (struct error_kind){"canceled", 503};
    case TIDE_ERR_NOT_FOUND:
        return (struct error_kind){"not_found", 404};
    case TIDE_ERR_NO_MEMORY:
    case TIDE_ERR_UNAVAILABLE:
    case TIDE_ERR_NOT_LEADER:
    case TIDE_ERR_DISK_FULL:
    case TIDE_ERR_BUSY:
    case TIDE_ERR_CONFLICT:
    case TIDE_ERR_OVERLOADED:
    case TIDE_ERR_NEWER:
        return (struct error_kind){"unavailable", 503};
    default:
        return (struct error_kind){"internal", 500};
    }
}

static void write_error(struct tide_buf *out, const char *type, const char *message)
{
    struct tide_json json = tide_json(out);

    tide_json_object_begin(&json);
    tide_json_field_str(&json, "status", "error");
    tide_json_field_str(&json, "errorType", type);
    tide_json_field_str(&json, "error", message);
    tide_json_object_end(&json);
}

void tide_http_api_error_body(int status, const char *message, struct tide_buf *out,
                              const char **content_type)
{
    write_error(out,
                status == 404                   ? "not_found"
                : status >= 400 && status < 500 ? "bad_data"
                : status == 503                 ? "unavailable"
                                                : "internal",
                message);
    *content_type = JSON_TYPE;
}

int tide_http_api_status(enum tide_err err)
{
    return kind_of(err).status;
}

void tide_http_api_respond_error(struct tide_http_exchange *x, enum tide_err err,
                                 const char *message)
{
    const struct error_kind kind = kind_of(err);
    struct tide_buf body = {0};

    write_error(&body, kind.type, message[0] != '\0' ? message : tide_err_text(err));
    if (kind.status == 503)
        tide_http_add_header(x, "Retry-After", "1");
    tide_http_respond(x, kind.status, JSON_TYPE, &body);
}

/* ---- Parameters ---- */

bool tide_http_api_parse_bool(struct tide_slice text, bool *out)
{
    static const char *const words[] = {"1", "t", "T", "TRUE",  "true",  "True",
                                        "0", "f", "F", "FALSE", "false", "False"};
    const size_t count = sizeof(words) / sizeof(words[0]);

    for (size_t i = 0; i < count; i++) {
        if (!tide_slice_eq(text, tide_slice_str(words[i])))
            continue;
        *out = i < count / 2;
        return true;
    }
    return false;
}

enum tide_err tide_http_api_param_bool(const struct tide_http_exchange *x, const char *name,
                                       bool *out, struct tide_diag *diag)
{
    struct tide_slice text;

    if (!tide_http_param(x, name, &text) || text.len == 0 || tide_http_api_parse_bool(text, out))
        return TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_INVALID, "invalid parameter \"%s\": neither true nor false",
                         name);
}

enum tide_err tide_http_api_param_limit(const struct tide_http_exchange *x, const char *name,
                                        uint64_t *out, struct tide_diag *diag)
{
    struct tide_slice text = {NULL, 0};
    int64_t limit;

    *out = 0;
    if (!tide_http_param(x, name, &text) || text.len == 0)
        return TIDE_OK;
    if (!tide_number_parse_i64(text, &limit))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "invalid parameter \"%s\": cannot parse \"%.*s\" to a number", name,
                             (int)(text.len > 100 ? 100 : text.len), (const char *)text.ptr);
    if (limit < 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "invalid parameter \"%s\": limit must be non-negative", name);
    *out = (uint64_t)limit;
    return TIDE_OK;
}
