/* Reads consul_sd_configs. */
#include "consul_private.h"

#include "tide/base/text.h"

#define REFRESH_MS_DEFAULT 30000

struct fields {
    struct tide__provider_spec spec;
    struct tide_slice server, scheme, path_prefix, namespace, partition;
    struct tide_slice token, username, password;
    const struct yaml_node_s *node_meta;
    bool allow_stale;
};

#define AT(member) offsetof(struct fields, member)

/* Moves the content of a buffer into the arena of the YAML. */
static enum tide_err keep(struct tide_yaml *yaml, struct tide_buf *buf, struct tide_slice *out)
{
    const bool failed = buf->failed;

    *out = tide_arena_copy(yaml->arena, tide_buf_view(buf));
    tide_buf_deinit(buf);
    return failed || out->ptr == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

/* Reads a list of strings as one text, which a spec can hash and copy. */
static enum tide_err read_list(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    struct tide_yaml_strings strings = {0};
    struct tide_buf list = {0};
    const enum tide_err err = tide_yaml_list(yaml, node, &strings);

    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < strings.count; i++)
        tide_buf_bytes(&list, strings.list[i]);
    return keep(yaml, &list, out);
}

static void add_parameter(struct tide_buf *query, const char *name, struct tide_slice value)
{
    if (value.len == 0)
        return;
    tide_buf_printf(query, "&%s=", name);
    tide_buf_query_escaped(query, value);
}

static enum tide_err add_node_meta(struct tide_yaml *yaml, const struct yaml_node_s *node_meta,
                                   size_t index, struct tide_buf *query)
{
    const struct yaml_node_s *key = NULL;
    struct tide_slice name = {0}, value = {0};
    enum tide_err err =
        tide_yaml_string(yaml, tide_yaml_pair(yaml, node_meta, index, &key), &value);

    if (err == TIDE_OK)
        err = tide_yaml_string(yaml, key, &name);
    tide_buf_str(query, "&node-meta=");
    tide_buf_query_escaped(query, name);
    tide_buf_str(query, "%3A");
    tide_buf_query_escaped(query, value);
    return err;
}

/* Sets the parameters that the requests for the catalog and for services have in common. */
static enum tide_err set_query(struct tide_yaml *yaml, struct fields *from)
{
    struct tide_buf query = {0};
    size_t count = 0;
    enum tide_err err = tide_yaml_pairs(yaml, from->node_meta, &count);

    add_parameter(&query, "dc", from->spec.datacenter);
    add_parameter(&query, "ns", from->namespace);
    add_parameter(&query, "partition", from->partition);
    if (from->allow_stale)
        tide_buf_str(&query, "&stale=");
    for (size_t i = 0; i < count && err == TIDE_OK; i++)
        err = add_node_meta(yaml, from->node_meta, i, &query);
    if (err == TIDE_OK)
        return keep(yaml, &query, &from->spec.query);
    tide_buf_deinit(&query);
    return err;
}

/* Sets the URL of the API. The server may be HOST:PORT, a URL, or unix://PATH. */
static enum tide_err set_location(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                  struct fields *from)
{
    const size_t scheme_len = tide_slice_find(from->server, TIDE_SLICE("://"));
    struct tide_slice scheme = from->scheme, server = from->server;
    struct tide_buf url = {0};

    if (scheme_len != SIZE_MAX) {
        const struct tide_slice own_scheme = {server.ptr, scheme_len};

        server = tide_slice_from(server, scheme_len + strlen("://"));
        if (tide_slice_eq(own_scheme, TIDE_SLICE("unix"))) {
            from->spec.unix_socket = server;
            server = TIDE_SLICE("consul");
        } else if (!tide_slice_eq(own_scheme, TIDE_SLICE("http"))) {
            scheme = own_scheme; /* As in Consul's client, http:// does not override `scheme`. */
        }
    }
    if (tide_slice_trim(server).len == 0)
        return tide_yaml_fail(yaml, node, "consul_sd_configs: server is empty");
    if (!tide_slice_eq(scheme, TIDE_SLICE("http")) && !tide_slice_eq(scheme, TIDE_SLICE("https")))
        return tide_yaml_fail(yaml, node, "consul_sd_configs: the scheme must be http or https");
    server.len -= tide_slice_ends(server, TIDE_SLICE("/"));
    tide_buf_printf(&url, "%.*s://%.*s", TIDE_SLICE_ARGS(scheme), TIDE_SLICE_ARGS(server));
    if (from->path_prefix.len > 0 && from->path_prefix.ptr[0] != '/')
        tide_buf_byte(&url, '/');
    from->path_prefix.len -= tide_slice_ends(from->path_prefix, TIDE_SLICE("/"));
    tide_buf_slice(&url, from->path_prefix);
    return keep(yaml, &url, &from->spec.location);
}

/* Makes the token a header of the configuration, which no redirect takes to another host. */
static enum tide_err set_token(struct tide_yaml *yaml, const struct yaml_node_s *node,
                               struct fields *from)
{
    struct tide_http_client_config *http = &from->spec.http;
    struct tide_http_config_header *headers;

    if (tide_secret_is_set(&http->credentials) || http->oauth2 != NULL)
        return tide_yaml_fail(yaml, node, "only one of token, authorization and oauth2 may be set");
    if (http->header_count == TIDE_HTTP_CONFIG_HEADERS_MAX)
        return tide_yaml_fail(yaml, node, "there are too many headers");
    headers = tide_arena_new_array(yaml->arena, http->header_count + 1, sizeof(*headers));
    if (headers == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_copy(headers, http->headers, http->header_count * sizeof(*headers));
    headers[http->header_count++] = (struct tide_http_config_header){
        .name = TIDE_SLICE("X-Consul-Token"), .value.text = from->token};
    http->headers = headers;
    return TIDE_OK;
}

static enum tide_err set_credentials(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                     struct fields *from)
{
    struct tide_http_client_config *http = &from->spec.http;

    if (from->username.len > 0 || from->password.len > 0) {
        if (tide_secret_is_set(&http->username) || tide_secret_is_set(&http->password))
            return tide_yaml_fail(yaml, node, "only one of username and basic_auth may be set");
        http->username.text = from->username;
        http->password.text = from->password;
    }
    return from->token.len > 0 ? set_token(yaml, node, from) : TIDE_OK;
}

static enum tide_err read_config(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"server", tide_yaml_string, AT(server)},
        {"scheme", tide_yaml_string, AT(scheme)},
        {"path_prefix", tide_yaml_string, AT(path_prefix)},
        {"token", tide_yaml_string, AT(token)},
        {"username", tide_yaml_string, AT(username)},
        {"password", tide_yaml_string, AT(password)},
        {"datacenter", tide_yaml_string, AT(spec.datacenter)},
        {"namespace", tide_yaml_string, AT(namespace)},
        {"partition", tide_yaml_string, AT(partition)},
        {"services", read_list, AT(spec.services)},
        {"tags", read_list, AT(spec.tags)},
        {"node_meta", tide_yaml_node, AT(node_meta)},
        {"filter", tide_yaml_string, AT(spec.filter)},
        {"health_filter", tide_yaml_string, AT(spec.health_filter)},
        {"tag_separator", tide_yaml_string, AT(spec.tag_separator)},
        {"allow_stale", tide_yaml_bool, AT(allow_stale)},
        {"refresh_interval", tide_yaml_duration, AT(spec.refresh_ms)},
        TIDE_HTTP_YAML_KEYS(AT(spec.http)),
    };
    struct fields from = {.spec = {.refresh = tide__consul_refresh,
                                   .refresh_ms = REFRESH_MS_DEFAULT,
                                   .tag_separator = TIDE_SLICE(","),
                                   .http = tide_http_yaml_defaults},
                          .server = TIDE_SLICE("localhost:8500"),
                          .scheme = TIDE_SLICE("http"),
                          .allow_stale = true};
    enum tide_err err = TIDE_YAML_KEYS(yaml, node, keys, &from);

    if (err == TIDE_OK)
        err = set_location(yaml, node, &from);
    if (err == TIDE_OK)
        err = set_query(yaml, &from);
    if (err == TIDE_OK)
        err = set_credentials(yaml, node, &from);
    if (err == TIDE_OK)
        err = tide_http_client_config_validate(yaml, node, &from.spec.http);
    if (err != TIDE_OK)
        return err;
    return tide__configs_add(yaml, out, &(struct tide_sd_config){.specs[0] = from.spec});
}

enum tide_err tide_sd_yaml_consul(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    return tide_yaml_each(yaml, node, read_config, out);
}
