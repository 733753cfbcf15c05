/* Finds the label policies of a request: that of its user, or those that a trusted proxy has sent.
 * Source of the header's format: Grafana Mimir, "label-based access control". */
#include "tide/http/label_policy.h"

#include "server_private.h"

#include "tide/auth/label_policy.h"
#include "tide/base/ascii.h"
#include "tide/base/text.h"
#include "tide/codec/json.h"
#include "tide/labels/policy.h"
#include "tide/tenant/tenant.h"

#define HEADER "X-Prom-Label-Policy"
/* The most bytes of all such headers together. They are parsed on an event loop. */
#define HEADER_BYTES_MAX 65536u
/* The most selectors that they have for one tenant. */
#define SELECTORS_MAX 1000u

/* ---- The header ---- */

/* Appends the values of all such headers, with commas between them. Returns false if there is none.
 * An empty one counts: a proxy has then failed to find the policy. */
static bool join_headers(const struct tide_http_exchange *x, struct tide_buf *out)
{
    struct tide_slice fields = x->head.fields, name, value;
    bool has_one = false;

    while (tide__http_field_next(&fields, &name, &value)) {
        if (!tide_equal_fold(name, TIDE_SLICE(HEADER)))
            continue;
        tide_buf_str(out, has_one ? "," : "");
        tide_buf_slice(out, value);
        has_one = true;
    }
    return has_one;
}

/* Returns whether one such header is not empty. The first may be an empty one of the client. */
static bool has_filled_header(const struct tide_http_exchange *x)
{
    struct tide_slice fields = x->head.fields, name, value;

    while (tide__http_field_next(&fields, &name, &value))
        if (value.len > 0 && tide_equal_fold(name, TIDE_SLICE(HEADER)))
            return true;
    return false;
}

/* Decodes a selector of the header into arena. */
static enum tide_err decode_selector(struct tide_slice encoded, struct tide_arena *arena,
                                     struct tide_slice *out, struct tide_diag *diag)
{
    struct tide_buf text = {0};
    enum tide_err err = tide_http_decode(encoded, false, &text)
                            ? tide_buf_ok(&text)
                            : tide_diag_err(diag, TIDE_ERR_INVALID, "malformed percent-encoding");

    if (err == TIDE_OK) {
        *out = tide_arena_copy(arena, tide_buf_view(&text));
        err = out->ptr == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    }
    tide_buf_deinit(&text);
    return err;
}

/* Appends the policy of a tenant. `items` is a list of TENANT:SELECTOR. */
static enum tide_err append_policy(struct tide_slice items, struct tide_slice tenant,
                                   struct tide_arena *arena, struct tide_buf *out,
                                   struct tide_diag *diag)
{
    struct tide_slice *selectors = tide_arena_new_array(arena, SELECTORS_MAX, sizeof(*selectors));
    size_t count = 0;
    enum tide_err err = selectors == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (items.len > HEADER_BYTES_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "it is too long");
    while (err == TIDE_OK && items.len > 0) {
        struct tide_slice selector = tide_slice_trim(tide_slice_split(&items, ','));
        const struct tide_slice name = tide_slice_split(&selector, ':');

        if (selector.len == 0)
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "expected TENANT:SELECTOR, with a percent-encoded selector");
        if (!tide_slice_eq(name, tenant))
            continue;
        if (count == SELECTORS_MAX)
            return tide_diag_err(diag, TIDE_ERR_INVALID, "it has too many selectors");
        err = decode_selector(selector, arena, &selectors[count++], diag);
    }
    /* A typing error in the name of a tenant must not show all of its data. */
    if (err == TIDE_OK && count == 0)
        return tide_diag_err(diag, TIDE_ERR_FORBIDDEN, "it has no selector for tenant \"%.*s\"",
                             TIDE_SLICE_ARGS(tenant));
    return err == TIDE_OK ? tide_policy_encode(selectors, count, out, diag) : err;
}

static enum tide_err append_header_policy(struct tide_slice items, struct tide_slice tenant,
                                          struct tide_buf *out, struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_diag cause = {""};
    const enum tide_err err =
        arena == NULL ? TIDE_ERR_NO_MEMORY : append_policy(items, tenant, arena, out, &cause);

    tide_arena_free(arena);
    if (err == TIDE_OK || err == TIDE_ERR_NO_MEMORY)
        return err;
    return tide_diag_err(diag, err, "the header " HEADER " is not accepted: %s", cause.text);
}

/* ---- Authorization ---- */

/* Sets x->restricted_tenants, with the user's own policy or else with those in `items`. */
static enum tide_err restrict_tenants(struct tide_http_exchange *x, struct tide_slice items,
                                      struct tide_diag *diag)
{
    const struct tide_slice own = tide_identity_policy(x->identity);
    struct tide_buf *out = &x->restricted_tenants;
    struct tide_slice rest = x->tenant, tenant;
    /* A name with braces would bring selectors of its own. */
    enum tide_err err = tide_tenants_check("X-Scope-OrgID", x->tenant, diag);

    while (err == TIDE_OK && tide_tenant_next(&rest, &tenant)) {
        tide_buf_str(out, out->len > 0 ? "|" : "");
        tide_buf_slice(out, tenant);
        if (own.len > 0)
            tide_buf_slice(out, own);
        else
            err = append_header_policy(items, tenant, out, diag);
    }
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}

/* Returns TIDE_END if the request is not restricted. */
static enum tide_err find_policies(struct tide_http_exchange *x, struct tide_buf *items,
                                   struct tide_diag *diag)
{
    const enum tide_policy_header use = tide_identity_policy_header(x->identity);
    const bool has_header = use != TIDE_POLICY_HEADER_REFUSED && join_headers(x, items);

    if (use == TIDE_POLICY_HEADER_REQUIRED && !has_header)
        return tide_diag_err(diag, TIDE_ERR_FORBIDDEN, "user \"%.*s\" must send the header " HEADER,
                             TIDE_SLICE_ARGS(tide_http_user(x)));
    if (!has_header && tide_identity_policy(x->identity).len == 0)
        return TIDE_END;
    if (x->route->route.restricted == TIDE_HTTP_REFUSES)
        return tide_diag_err(
            diag, TIDE_ERR_FORBIDDEN,
            "this endpoint is not available to users who are restricted by label selectors");
    return items->failed ? TIDE_ERR_NO_MEMORY : restrict_tenants(x, tide_buf_view(items), diag);
}

void tide__http_authorize_labels(struct tide_http_exchange *x)
{
    struct tide_buf items = {0};
    struct tide_diag diag;
    enum tide_err err;

    tide_buf_reset(&x->restricted_tenants); /* A subscription is authorized for each message. */
    if (x->identity == NULL || x->refused != 0)
        return;
    diag.text[0] = '\0';
    err = find_policies(x, &items, &diag);
    if (err != TIDE_OK && err != TIDE_END)
        tide__http_refuse(x, tide_err_http_status(err), "%s",
                          diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    tide_buf_deinit(&items);
}

void tide__http_refuse_untrusted_policy(struct tide_http_exchange *x)
{
    if (has_filled_header(x) && (x->identity == NULL || tide_identity_policy_header(x->identity) ==
                                                            TIDE_POLICY_HEADER_REFUSED))
        tide__http_refuse(x, 400,
                          "the header " HEADER " is only accepted from users with "
                          "label_policy_header in the web configuration file");
}

/* ---- For handlers ---- */

struct tide_slice tide_http_restrict(const struct tide_http_exchange *x, struct tide_slice names)
{
    return x->restricted_tenants.len > 0 ? tide_buf_view(&x->restricted_tenants) : names;
}

static void write_selectors(struct tide_slice tenant, struct tide_json *json)
{
    struct tide_policy policy;
    struct tide_buf text = {0};

    json->out->failed |= tide_policy_init(&policy, tenant, NULL) != TIDE_OK;
    for (size_t i = 0; i < policy.selector_count; i++) {
        text.len = 0;
        tide_policy_print_selector(&policy.selectors[i], &text);
        tide_json_string(json, tide_buf_view(&text));
    }
    json->out->failed |= text.failed;
    tide_buf_deinit(&text);
    tide_policy_deinit(&policy);
}

/* Writes the tenants of the sender, and what it may change in the tenant of the request. */
static void write_access(const struct tide_http_exchange *x, struct tide_json *json)
{
    static const struct {
        const char *name;
        enum tide_right right;
    } changes[] = {{"write", TIDE_RIGHT_WRITE},
                   {"rules", TIDE_RIGHT_RULES},
                   {"dashboards", TIDE_RIGHT_DASHBOARDS},
                   {"admin", TIDE_RIGHT_ADMIN}};
    const bool has_all = x->identity == NULL || tide_identity_has_all_tenants(x->identity);
    size_t count = 0;
    const struct tide_slice *tenants = has_all ? NULL : tide_identity_tenants(x->identity, &count);

    tide_json_field_array(json, "tenants");
    if (has_all)
        tide_json_str(json, "*");
    for (size_t i = 0; i < count; i++)
        tide_json_string(json, tenants[i]);
    tide_json_array_end(json);
    tide_json_field_array(json, "rights");
    if (x->identity == NULL || tide_identity_has_right(x->identity, TIDE_RIGHT_READ))
        tide_json_str(json, "read");
    for (size_t i = 0; i < sizeof(changes) / sizeof(changes[0]); i++)
        if (tide_http_has_right(x, changes[i].right))
            tide_json_str(json, changes[i].name);
    tide_json_array_end(json);
}

void tide_http_identity_write(const struct tide_http_exchange *x, struct tide_json *json)
{
    struct tide_slice tenants = tide_buf_view(&x->restricted_tenants), previous = {NULL, 0};

    tide_json_object_begin(json);
    tide_json_field_string(json, "user", tide_http_user(x));
    write_access(x, json);
    tide_json_field_bool(json, "restricted", tenants.len > 0);
    tide_json_field_array(json, "selectors");
    while (tenants.len > 0) {
        const struct tide_slice tenant = tide_slice_split(&tenants, '|');
        const struct tide_slice policy =
            tide_slice_from(tenant, tide_policy_tenant_name(tenant).len);

        if (!tide_slice_eq(policy, previous)) /* Most users have the same for all tenants. */
            write_selectors(tenant, json);
        previous = policy;
    }
    tide_json_array_end(json);
    tide_json_object_end(json);
}
