/* Decides which calls are allowed: by the rights of the user or, if there are no users, by where
 * admin calls come from. Requests of other websites, which act through a user's browser, are
 * recognised by their Origin header. */
#include "server_private.h"

#include "tide/base/ascii.h"
#include "tide/base/listen.h"

struct authority {
    struct tide_slice host;
    struct tide_slice port; /* Empty if there is none. */
};

/* Splits HOST:PORT. */
static struct authority split(struct tide_slice text)
{
    struct authority a = {text, {NULL, 0}};

    for (size_t i = text.len; i-- > 0 && text.ptr[i] != ']';)
        if (text.ptr[i] == ':') {
            a.host.len = i;
            a.port = (struct tide_slice){text.ptr + i + 1, text.len - i - 1};
            break;
        }
    return a;
}

/* Returns the part after "http://" or "https://", or an empty slice for "null" and anything
 * else. */
static struct tide_slice authority_of(struct tide_slice origin)
{
    const size_t at = tide_slice_find(origin, TIDE_SLICE("://"));

    return at == SIZE_MAX ? (struct tide_slice){NULL, 0}
                          : (struct tide_slice){origin.ptr + at + 3, origin.len - at - 3};
}

bool tide__http_is_own_page(const struct tide_http_exchange *x)
{
    const struct tide_slice origin = tide_http_header(x, "Origin");
    const struct tide_slice from = authority_of(origin);
    const struct tide_slice host = tide_http_header(x, "Host");

    if (origin.len == 0 || from.len == 0)
        return origin.len == 0;
    return tide_equal_fold(from, host) ||
           (tide_host_is_loopback(split(from).host) && tide_host_is_loopback(split(host).host) &&
            tide_slice_eq(split(from).port, split(host).port));
}

/* Returns the name of a header that proxies add, or an empty slice. */
static struct tide_slice proxy_header(const struct tide_http_exchange *x)
{
    static const char *const names[] = {"Forwarded", "Via", "X-Real-IP"};
    const struct tide_slice family = TIDE_SLICE("X-Forwarded-");
    struct tide_slice fields = x->head.fields;
    struct tide_slice name;
    struct tide_slice value;

    while (tide__http_field_next(&fields, &name, &value)) {
        for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
            if (tide_equal_fold(name, tide_slice_str(names[i])))
                return name;
        if (name.len > family.len &&
            tide_equal_fold((struct tide_slice){name.ptr, family.len}, family))
            return name;
    }
    return (struct tide_slice){NULL, 0};
}

/* Returns whether the client is on this machine. Otherwise it sets `why`, which may be NULL. */
static bool is_local(const struct tide_http_exchange *x, struct tide_diag *why)
{
    const struct tide_slice host = tide_http_header(x, "Host");
    const struct tide_slice proxy = proxy_header(x);

    if (!tide_host_is_loopback(tide_http_peer(x)))
        tide_diag_set(why, "came from %.*s", TIDE_SLICE_ARGS(tide_http_peer(x)));
    else if (proxy.len > 0)
        tide_diag_set(why, "came through a proxy: it has the header %.*s", TIDE_SLICE_ARGS(proxy));
    else if (x->head.is_1_0) /* Nginx uses HTTP/1.0 by default and adds no header. */
        tide_diag_set(why, "uses HTTP/1.0 and may come from a proxy");
    else if (x->head.target.ptr[0] != '/' || !tide_host_is_loopback(split(host).host))
        tide_diag_set(why, "was sent to \"%.*s\", not to localhost", TIDE_SLICE_ARGS(host));
    else
        return true;
    return false;
}

static void check_local(struct tide_http_exchange *x)
{
    struct tide_diag why = {""};

    if (!is_local(x, &why))
        tide__http_refuse(
            x, 403,
            "admin calls are only allowed from this machine (http.admin: local): this request %s",
            why.text);
}

/* Refuses a name that the operator has not given this server. A website can make its own name
 * resolve to this machine, and its pages would then be of the same origin. Browsers always send the
 * header, and cannot make calls of gRPC. */
static void check_host(struct tide_http_exchange *x)
{
    const struct tide_http_options *options = &x->server->options;
    const struct tide_slice host = split(tide_http_header(x, "Host")).host;

    if (!x->server->checks_host || x->route->is_grpc || host.len == 0 ||
        tide_host_is_loopback(host) || x->route->route.needs == TIDE_HTTP_PUBLIC)
        return;
    for (size_t i = 0; i < options->host_count; i++)
        if (tide_equal_fold(host, split(tide_slice_str(options->hosts[i])).host))
            return;
    tide__http_refuse(x, 403,
                      "this server has no users, and \"%.*s\" is not one of its names: use "
                      "localhost, or add the name to http.allowed_hosts",
                      TIDE_SLICE_ARGS(host));
}

static bool is_admin(const struct tide_http_exchange *x)
{
    return x->route->route.needs >= TIDE_HTTP_ADMIN;
}

/* Returns whether the request could do harm if a page of another site sent it. Queries are
 * harmless, because the browser does not show the response to the page; and honest pages behind a
 * proxy that changes the Host header look the same. */
static bool changes_something(const struct tide_http_exchange *x)
{
    const bool reads = tide_slice_eq(x->head.method, TIDE_SLICE("GET")) ||
                       tide_slice_eq(x->head.method, TIDE_SLICE("HEAD"));

    return !reads && (is_admin(x) || x->route->route.pool != TIDE_HTTP_POOL_QUERY);
}

/* Refuses the request unless its user has the right that the route needs. */
static void check_rights(struct tide_http_exchange *x)
{
    static const struct {
        const char *name;
        enum tide_right right; /* 0: any. */
        bool all_tenants;
    } needs[TIDE_HTTP_PERMISSION_COUNT] = {
        [TIDE_HTTP_READ] = {"read", TIDE_RIGHT_READ, false},
        [TIDE_HTTP_READ_ALL] = {"read", TIDE_RIGHT_READ, true},
        [TIDE_HTTP_WRITE] = {"write", TIDE_RIGHT_WRITE, false},
        [TIDE_HTTP_CHANGE_RULES] = {"rules", TIDE_RIGHT_RULES, false},
        [TIDE_HTTP_DASHBOARDS] = {"dashboards", TIDE_RIGHT_DASHBOARDS, false},
        [TIDE_HTTP_ADMIN] = {"admin", TIDE_RIGHT_ADMIN, false},
        [TIDE_HTTP_ADMIN_ALL] = {"admin", TIDE_RIGHT_ADMIN, true}};
    const enum tide_http_permission need = x->route->route.needs;

    if (needs[need].right != 0 && !tide_identity_has_right(x->identity, needs[need].right))
        tide__http_refuse(x, 403, "user \"%.*s\" lacks the right \"%s\"",
                          TIDE_SLICE_ARGS(tide_http_user(x)), needs[need].name);
    else if (needs[need].all_tenants && !tide_identity_has_all_tenants(x->identity))
        tide__http_refuse(
            x, 403,
            "this endpoint requires access to all tenants, which user \"%.*s\" does not have",
            TIDE_SLICE_ARGS(tide_http_user(x)));
}

static bool concerns_a_tenant(const struct tide_http_exchange *x)
{
    const enum tide_http_permission need = x->route->route.needs;

    return need == TIDE_HTTP_READ || need == TIDE_HTTP_WRITE || need == TIDE_HTTP_CHANGE_RULES ||
           need == TIDE_HTTP_DASHBOARDS || need == TIDE_HTTP_ADMIN;
}

/* Sets x->tenant. Refuses the request if its sender may not use the tenant. This holds for calls
 * that concern no tenant, too: they count against the named tenant's queue share and memory quota.
 */
static void find_tenant(struct tide_http_exchange *x)
{
    const struct tide_slice named = tide_http_header(x, "X-Scope-OrgID");
    const bool needs_one = x->route != NULL && concerns_a_tenant(x);
    struct tide_diag diag = {""};
    enum tide_err err;

    x->tenant = TIDE_SLICE("anonymous");
    if (x->route == NULL || x->route->route.needs == TIDE_HTTP_PUBLIC)
        return;
    err = tide_auth_tenant(x->identity, named, needs_one && x->server->options.tenant_required,
                           &x->tenant, &diag);
    if (err != TIDE_OK && (needs_one || named.len > 0))
        tide__http_refuse(x, tide_err_http_status(err), "%s", diag.text);
}

void tide__http_authorize(struct tide_http_exchange *x)
{
    const enum tide_http_admin admin = x->server->options.admin;

    find_tenant(x);
    if (x->route == NULL)
        return;
    if (is_admin(x) && admin == TIDE_HTTP_ADMIN_OFF)
        tide__http_refuse(x, 403, "admin calls are disabled (http.admin: off)");
    else if (x->identity != NULL)
        check_rights(x);
    else if (is_admin(x) && admin == TIDE_HTTP_ADMIN_LOCAL)
        check_local(x);
    if (x->identity == NULL && x->refused == 0)
        check_host(x);
    tide__http_authorize_labels(x);
    if (x->refused == 0 && changes_something(x) && !tide__http_is_own_page(x) &&
        (is_admin(x) || !tide__http_cors_allows(x)))
        tide__http_refuse(x, 403,
                          "cross-origin requests from %.*s are not allowed for this endpoint",
                          TIDE_SLICE_ARGS(tide_http_header(x, "Origin")));
}

bool tide_http_has_right(const struct tide_http_exchange *x, enum tide_right right)
{
    const enum tide_http_admin admin = x->server->options.admin;
    struct tide_slice tenant;

    if (x->restricted_tenants.len > 0) /* It has no right to the whole tenant. */
        return false;
    if (right == TIDE_RIGHT_ADMIN &&
        (admin == TIDE_HTTP_ADMIN_OFF || !tide__http_is_own_page(x) ||
         (admin == TIDE_HTTP_ADMIN_LOCAL && x->identity == NULL && !is_local(x, NULL))))
        return false;
    return (x->identity == NULL || tide_identity_has_right(x->identity, right)) &&
           (tide__http_is_own_page(x) || tide__http_cors_allows(x)) &&
           tide_auth_tenant(x->identity, tide_http_header(x, "X-Scope-OrgID"),
                            x->server->options.tenant_required, &tenant, NULL) == TIDE_OK;
}

/* A proxy in front of VictoriaMetrics or VictoriaLogs adds these parameters to keep a user to some
 * data. If they were ignored, that user would see or delete all data.
 * Handlers of writes decide about extra_label themselves, because some of them add the label. */
void tide__http_authorize_params(struct tide_http_exchange *x)
{
    static const char *const prefixes[] = {"extra_label", "extra_filters", "extra_stream_filters",
                                           "hidden_fields_filters"};
    static const char hint[] = "use label matchers in the query, or give the user selectors";
    const enum tide_http_permission need = x->route->route.needs;

    if (need <= TIDE_HTTP_AUTHENTICATED)
        return;
    tide__http_refuse_untrusted_policy(x);
    for (size_t i = 0; i < x->param_count; i++) {
        const struct tide_slice name = x->params[i].name;

        if (x->params[i].value.len == 0 ||
            (need == TIDE_HTTP_WRITE && tide_slice_eq(name, TIDE_SLICE("extra_label"))))
            continue;
        for (size_t k = 0; k < sizeof(prefixes) / sizeof(prefixes[0]); k++)
            if (tide_slice_starts(name, tide_slice_str(prefixes[k])))
                tide__http_refuse(x, 400, "the parameter %s is not supported: %s", prefixes[k],
                                  hint);
    }
}
