/* Parses the parameters of query strings and form bodies, and decodes percent escapes. */
#include "server_private.h"

#include "tide/base/ascii.h"
#include "tide/base/hex.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"

int tide__http_percent(struct tide_slice text)
{
    const int high = text.len > 2 ? tide_hex_digit(text.ptr[1]) : -1;
    const int low = text.len > 2 ? tide_hex_digit(text.ptr[2]) : -1;

    return high < 0 || low < 0 ? -1 : high * 16 + low;
}

bool tide_http_decode(struct tide_slice text, bool plus_is_blank, struct tide_buf *out)
{
    uint8_t *to = tide_buf_reserve(out, text.len);
    size_t len = 0;

    if (to == NULL) /* The buffer remembers the failure. */
        return true;
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.ptr[i];

        if (c == '%') {
            const int code = tide__http_percent((struct tide_slice){text.ptr + i, text.len - i});

            if (code < 0)
                return false;
            c = (uint8_t)code;
            i += 2;
        } else if (c == '+' && plus_is_blank) {
            c = ' ';
        }
        to[len++] = c;
    }
    out->len += len;
    return true;
}

static size_t count_pairs(struct tide_slice text)
{
    size_t count = 1;

    for (size_t i = 0; i < text.len; i++)
        count += text.ptr[i] == '&';
    return text.len > 0 ? count : 0;
}

/* Appends a decoded name or value to param_text, which has enough room and does not move. */
static bool decode_part(struct tide_http_exchange *x, struct tide_slice part,
                        struct tide_slice *out)
{
    size_t start = x->param_text.len;

    if (!tide_http_decode(part, true, &x->param_text))
        return false;
    *out = (struct tide_slice){x->param_text.ptr + start, x->param_text.len - start};
    return true;
}

/* A malformed name is none that a handler reads. A malformed value is an error only if it is read.
 */
static void parse(struct tide_http_exchange *x, struct tide_slice text)
{
    while (text.len > 0) {
        const struct tide_slice pair = tide_slice_split(&text, '&');
        struct tide_slice value = pair;
        const struct tide_slice name = tide_slice_split(&value, '=');
        struct tide__http_param *param = &x->params[x->param_count];

        if (pair.len == 0)
            continue;
        if (!decode_part(x, name, &param->name))
            param->name = TIDE_SLICE("%");
        param->is_malformed = !decode_part(x, value, &param->value);
        if (param->is_malformed)
            param->value = TIDE_SLICE("%");
        x->param_count++;
    }
}

/* Returns true if the Content-Type is `wanted`, with or without parameters. */
static bool has_type(const struct tide_http_exchange *x, const char *wanted)
{
    struct tide_slice type = tide_http_header(x, "Content-Type");
    size_t len = strlen(wanted);

    if (type.len < len ||
        !tide_equal_fold((struct tide_slice){type.ptr, len}, tide_slice_str(wanted)))
        return false;
    return type.len == len || type.ptr[len] == ';' || type.ptr[len] == ' ';
}

enum tide_err tide__http_params_parse(struct tide_http_exchange *x)
{
    struct tide_slice form = {NULL, 0};
    size_t count;

    /* Bodies of writes are no forms: curl calls everything a form unless told otherwise. */
    if (x->body.len > 0 && tide__http_body_quota(x) == TIDE__HTTP_QUOTA_OTHERS) {
        if (has_type(x, "multipart/form-data"))
            return TIDE_ERR_MEDIA_TYPE;
        if (has_type(x, "application/x-www-form-urlencoded"))
            form = tide_buf_view(&x->body);
    }
    count = count_pairs(x->query) + count_pairs(form);
    if (count == 0)
        return TIDE_OK;
    if (count > TIDE__HTTP_PARAMS_MAX)
        return TIDE_ERR_TOO_LARGE;
    x->params = tide_mem_array(count, sizeof(*x->params));
    if (x->params == NULL || tide_buf_reserve(&x->param_text, x->query.len + form.len) == NULL)
        return TIDE_ERR_NO_MEMORY;
    /* The form comes first, as in Go, so that it takes precedence over the query string. */
    parse(x, form);
    parse(x, x->query);
    return TIDE_OK;
}

void tide__http_params_unread(struct tide_http_exchange *x)
{
    for (size_t i = 0; i < x->param_count; i++)
        x->params[i].was_read = false;
}

enum tide_err tide_http_params_check(const struct tide_http_exchange *x, struct tide_diag *diag)
{
    for (size_t i = 0; i < x->param_count; i++)
        if (x->params[i].was_read)
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "malformed percent-encoding in the parameter %.*s",
                                 TIDE_SLICE_ARGS(x->params[i].name));
    return TIDE_OK;
}

static struct tide__http_param *find_next(const struct tide_http_exchange *x, const char *name,
                                          size_t *at)
{
    const struct tide_slice wanted = tide_slice_str(name);

    while (*at < x->param_count) {
        struct tide__http_param *param = &x->params[(*at)++];

        if (tide_slice_eq(param->name, wanted))
            return param;
    }
    return NULL;
}

bool tide_http_param_next(const struct tide_http_exchange *x, const char *name, size_t *at,
                          struct tide_slice *out)
{
    struct tide__http_param *param = find_next(x, name, at);

    if (param == NULL)
        return false;
    if (param->is_malformed)
        param->was_read = true;
    *out = param->value;
    return true;
}

bool tide_http_param_peek(const struct tide_http_exchange *x, const char *name,
                          struct tide_slice *out)
{
    size_t at = 0;
    const struct tide__http_param *param = find_next(x, name, &at);

    if (param != NULL)
        *out = param->value;
    return param != NULL;
}

bool tide_http_param(const struct tide_http_exchange *x, const char *name, struct tide_slice *out)
{
    size_t at = 0;

    return tide_http_param_next(x, name, &at, out);
}

/* ---- Requests that destroy data ---- */

bool tide__http_changes_something(const struct tide_http_exchange *x)
{
    return x->route != NULL && x->route->route.needs >= TIDE_HTTP_CHANGE_RULES &&
           !tide_slice_eq(x->head.method, TIDE_SLICE("GET")) &&
           !tide_slice_eq(x->head.method, TIDE_SLICE("HEAD"));
}

static bool destroys_data(const struct tide_http_exchange *x)
{
    return tide__http_changes_something(x) &&
           (x->route->params != NULL || x->route->route.needs == TIDE_HTTP_ADMIN ||
            tide_slice_eq(x->head.method, TIDE_SLICE("DELETE")));
}

/* Returns the route's declaration of a parameter with its suffix, or an empty slice. */
static struct tide_slice declaration_of(const struct tide_http_exchange *x, struct tide_slice name)
{
    struct tide_slice rest = tide_slice_str(x->route->params == NULL ? "" : x->route->params);

    while (rest.len > 0) {
        const struct tide_slice declared = tide_slice_split(&rest, '&');
        const size_t name_len = strcspn((const char *)declared.ptr, "+=&");

        if (tide_slice_eq((struct tide_slice){declared.ptr, name_len}, name))
            return declared;
    }
    return TIDE_SLICE("");
}

bool tide__http_param_is_declared(const struct tide_http_exchange *x, struct tide_slice name)
{
    return declaration_of(x, name).len > 0;
}

/* Returns what is wrong with parameter i, or NULL. */
static const char *param_fault(const struct tide_http_exchange *x, size_t i)
{
    const struct tide__http_param *param = &x->params[i];
    const struct tide_slice declared = declaration_of(x, param->name);

    if (declared.len == 0)
        return "this endpoint does not take";
    if (param->is_malformed)
        return "malformed percent-encoding in";
    if (param->value.len == 0 && !tide_slice_ends(declared, TIDE_SLICE("=")))
        return "there is no value for";
    for (size_t k = 0; !tide_slice_ends(declared, TIDE_SLICE("+")) && k < i; k++)
        if (tide_slice_eq(x->params[k].name, param->name))
            return "there are several values for";
    return NULL;
}

void tide__http_params_restrict(struct tide_http_exchange *x)
{
    struct tide_slice value;

    /* Any change would be made in earnest. */
    if (tide__http_changes_something(x) && tide_http_param(x, "dry_run", &value) &&
        !tide__http_param_is_declared(x, TIDE_SLICE("dry_run")))
        tide__http_refuse(x, 400,
                          "this endpoint does not take the parameter dry_run; nothing was changed");
    if (!destroys_data(x))
        return;
    value = tide_http_header(x, "X-Scope-OrgID");
    if (value.ptr != NULL && value.len == 0)
        tide__http_refuse(x, 400, "the header X-Scope-OrgID is empty; nothing was changed");
    for (size_t i = 0; x->refused == 0 && i < x->param_count; i++) {
        const char *fault = param_fault(x, i);

        if (fault != NULL)
            tide__http_refuse(x, 400, "%s the parameter %.*s; nothing was changed", fault,
                              TIDE_SLICE_ARGS(tide_slice_cut_utf8(x->params[i].name, 100)));
    }
    if (x->body.len > 0 && !has_type(x, "application/x-www-form-urlencoded"))
        tide__http_refuse(
            x, 400,
            "the body must be a form (application/x-www-form-urlencoded); nothing was changed");
}
