/* The table of routes: finds the route for the method and path of a request. */
#include "server_private.h"

#include "tide/base/ascii.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"
#include "tide/codec/json.h"

static struct tide_slice until(struct tide_slice s, size_t at)
{
    return (struct tide_slice){s.ptr, at};
}

/* ---- The table of routes ---- */

static char *copy_text(char **to, const char *text)
{
    size_t bytes = strlen(text) + 1;
    char *copy = *to;

    memcpy(copy, text, bytes);
    *to += bytes;
    return copy;
}

enum tide_err tide__http_routes_init(struct tide_http_server *server,
                                     const struct tide_http_options *options,
                                     struct tide_diag *diag)
{
    size_t bytes = 1;
    char *to;

    for (size_t i = 0; i < options->route_count; i++) {
        const struct tide_http_route *route = &options->routes[i];

        if (route->path[0] != '/' || route->handler == NULL ||
            (unsigned)route->pool >= TIDE_HTTP_POOL_COUNT ||
            (unsigned)route->restricted > TIDE_HTTP_SHARED)
            return tide_diag_err(diag, TIDE_ERR_INVALID, "route \"%s\" is not usable", route->path);
        if (route->needs <= TIDE_HTTP_UNDECLARED || route->needs >= TIDE_HTTP_PERMISSION_COUNT)
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "route \"%s\" does not declare what it needs", route->path);
        bytes += strlen(route->path) + strlen(route->methods) + 2;
    }
    server->routes = tide_mem_array(options->route_count, sizeof(*server->routes));
    server->route_text = tide_mem_alloc(bytes);
    if (server->routes == NULL || server->route_text == NULL)
        return TIDE_ERR_NO_MEMORY;
    to = server->route_text;
    for (size_t i = 0; i < options->route_count; i++) {
        struct tide__http_route *route = &server->routes[i];
        struct tide_slice path;
        char *pattern = copy_text(&to, options->routes[i].path), *question = strchr(pattern, '?');
        size_t star;

        route->route = options->routes[i];
        route->route.path = pattern;
        if (question != NULL) {
            *question = '\0';
            route->params = question + 1;
        }
        route->route.methods = copy_text(&to, options->routes[i].methods);
        path = tide_slice_str(route->route.path);
        star = tide_slice_find(path, TIDE_SLICE("/*"));
        route->is_grpc = strcmp(route->route.methods, TIDE_HTTP_GRPC) == 0;
        route->has_star = star != SIZE_MAX;
        route->before = route->has_star ? until(path, star + 1) : path;
        route->after = route->has_star ? tide_slice_from(path, star + 2) : TIDE_SLICE("");
        route->is_deep = tide_slice_eq(route->after, TIDE_SLICE("*"));
        if (route->is_deep)
            route->after.len = 0;
    }
    return TIDE_OK;
}

void tide__http_routes_deinit(struct tide_http_server *server)
{
    tide_mem_free(server->routes);
    tide_mem_free(server->route_text);
}

void tide_http_routes_write(const struct tide_http_exchange *x, struct tide_json *json)
{
    const struct tide_http_server *server = x->server;
    static const char *const needs[TIDE_HTTP_PERMISSION_COUNT] = {
        "",      "nothing", "user",       "read",  "read of all tenants",
        "write", "rules",   "dashboards", "admin", "admin of all tenants"};
    static const char *const restricted[] = {[TIDE_HTTP_REFUSES] = "refuses",
                                             [TIDE_HTTP_FILTERS] = "filters",
                                             [TIDE_HTTP_SHARED] = "shared"};

    tide_json_array_begin(json);
    for (size_t i = 0; i < server->options.route_count; i++) {
        const struct tide_http_route *route = &server->routes[i].route;

        tide_json_object_begin(json);
        tide_json_field_str(json, "methods", route->methods);
        tide_json_field_str(json, "path", route->path);
        tide_json_field_str(json, "permission", needs[route->needs]);
        tide_json_field_str(json, "restricted", restricted[route->restricted]);
        tide_json_object_end(json);
    }
    tide_json_array_end(json);
}

/* ---- Routing a request ---- */

/* Returns whether a path matches a route. *arg is what `*` stands for. */
static bool path_fits(const struct tide__http_route *route, struct tide_slice path,
                      struct tide_slice *arg)
{
    *arg = (struct tide_slice){NULL, 0};
    if (!route->has_star)
        return tide_slice_eq(route->before, path);
    if (path.len <= route->before.len + route->after.len ||
        !tide_slice_starts(path, route->before) || !tide_slice_ends(path, route->after))
        return false;
    *arg = (struct tide_slice){path.ptr + route->before.len,
                               path.len - route->before.len - route->after.len};
    return route->is_deep || memchr(arg->ptr, '/', arg->len) == NULL;
}

/* Returns whether a list such as "GET,POST" contains the method. HEAD is treated like GET. */
static bool method_fits(const char *methods, struct tide_slice method)
{
    if (tide_slice_eq(method, TIDE_SLICE("HEAD")))
        method = TIDE_SLICE("GET");
    while (*methods != '\0') {
        size_t name_len = strcspn(methods, ",");

        if (tide_slice_eq((struct tide_slice){(const uint8_t *)methods, name_len}, method))
            return true;
        methods += name_len;
        if (*methods == ',')
            methods++;
    }
    return false;
}

/* Returns path and query string. The request target may be a whole URL (RFC 9112, section
 * 3.2.2). */
static struct tide_slice path_and_query(struct tide_slice uri)
{
    size_t at;
    const uint8_t *slash;

    if (uri.len == 0 || uri.ptr[0] == '/')
        return uri;
    at = tide_slice_find(uri, TIDE_SLICE("://"));
    if (at == SIZE_MAX)
        return uri;
    uri = tide_slice_from(uri, at + 3);
    slash = uri.len > 0 ? memchr(uri.ptr, '/', uri.len) : NULL;
    return slash == NULL ? TIDE_SLICE("/") : tide_slice_from(uri, (size_t)(slash - uri.ptr));
}

/* These characters have the same meaning with and without percent-encoding (RFC 3986, section
 * 2.3). */
static bool is_unreserved(uint8_t c)
{
    return tide_is_alnum(c) || tide_is_one_of(c, "-._~");
}

/* Normalises a path: removes repeated slashes, which appear when clients join a base URL and a
 * path, and unnecessary percent-encoding. The request is served directly, because a redirected POST
 * would lose its body. Dots are left alone. */
static struct tide_slice clean(struct tide_http_exchange *x, struct tide_slice path)
{
    struct tide_buf *out = &x->path_text;

    if (tide_slice_find(path, TIDE_SLICE("//")) == SIZE_MAX &&
        (path.len == 0 || memchr(path.ptr, '%', path.len) == NULL))
        return path;
    for (size_t i = 0; i < path.len; i++) {
        const int code = path.ptr[i] == '%' ? tide__http_percent(tide_slice_from(path, i)) : -1;

        if (code >= 0 && is_unreserved((uint8_t)code)) {
            tide_buf_byte(out, (uint8_t)code);
            i += 2;
        } else if (path.ptr[i] != '/' || i == 0 || path.ptr[i - 1] != '/') {
            tide_buf_byte(out, path.ptr[i]);
        }
    }
    if (tide_buf_ok(out) != TIDE_OK)
        tide__http_refuse(x, 503, "out of memory");
    return tide_buf_view(out);
}

static struct tide_slice without_prefix(const char *prefix, struct tide_slice path)
{
    struct tide_slice p;

    if (prefix == NULL)
        return path;
    p = tide_slice_str(prefix);
    if (!tide_slice_starts(path, p))
        return path;
    if (path.len == p.len)
        return TIDE_SLICE("/");
    return path.ptr[p.len] == '/' ? tide_slice_from(path, p.len) : path;
}

/* Returns the first matching route with or without `**`, or NULL. Adds to x->allow the methods of
 * those that match only the path. */
static const struct tide__http_route *find_route(struct tide_http_exchange *x, bool is_deep,
                                                 struct tide_slice *arg)
{
    for (size_t i = 0; i < x->server->options.route_count; i++) {
        const struct tide__http_route *route = &x->server->routes[i];

        if (route->is_deep != is_deep || route->is_grpc != (x->stream != NULL) ||
            !path_fits(route, x->path, arg))
            continue;
        if (method_fits(route->route.methods, x->head.method))
            return route;
        if (x->allow.len > 0)
            tide_buf_byte(&x->allow, ',');
        tide_buf_str(&x->allow, route->route.methods);
    }
    return NULL;
}

void tide__http_route(struct tide_http_exchange *x)
{
    struct tide_slice target = path_and_query(x->head.target);
    const uint8_t *question = target.len > 0 ? memchr(target.ptr, '?', target.len) : NULL;
    struct tide_slice raw_arg = {NULL, 0};

    tide__http_cors(x);
    x->path = target;
    if (question != NULL) {
        x->path = until(target, (size_t)(question - target.ptr));
        x->query = tide_slice_from(target, x->path.len + 1);
    }
    x->path = without_prefix(x->server->prefix, clean(x, x->path));

    x->route = find_route(x, false, &raw_arg);
    if (x->route == NULL)
        x->route = find_route(x, true, &raw_arg);
    if (x->route != NULL) {
        if (raw_arg.len == 0)
            return;
        if (!tide_http_decode(raw_arg, false, &x->path_arg_text))
            tide__http_refuse(x, 400, "malformed percent-encoding in the path");
        else if (tide_buf_ok(&x->path_arg_text) != TIDE_OK)
            tide__http_refuse(x, 503, "out of memory");
        x->path_arg = tide_buf_view(&x->path_arg_text);
        return;
    }
    if (x->stream != NULL) {
        tide__http_refuse(x, 404, "unknown method %.*s", TIDE_SLICE_ARGS(x->path));
    } else if (x->allow.len == 0) {
        const struct tide_http_options *options = &x->server->options;

        tide__http_refuse(x, 404, "%s%s", x->server->not_found,
                          options->not_found_hint != NULL ? options->not_found_hint(x->path) : "");
    } else if (tide_slice_eq(x->head.method, TIDE_SLICE("OPTIONS"))) {
        tide__http_cors_preflight(x);
        tide__http_refuse(x, 204, "%s", "");
    } else {
        tide__http_refuse(x, 405, "method not allowed");
    }
}
