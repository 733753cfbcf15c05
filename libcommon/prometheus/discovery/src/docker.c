/* Discovers containers: a target for each network and TCP port. Source: Docker Engine API,
 * "List containers" and "List networks". */
#include "provider_private.h"

#include "tide/base/assert.h"
#include "tide/base/text.h"
#include "tide/codec/json.h"

#define META "__meta_docker_"
#define REFRESH_MS_DEFAULT 60000

/* Returns the item of a list that has this id, or NULL. */
static const struct tide_json_value *by_id(struct tide_label_builder *b,
                                           const struct tide_json_value *list, struct tide_slice id)
{
    TIDE_JSON_EACH_ITEM (item, list)
        if (tide_slice_eq(tide__json_text(b, item, "Id"), id))
            return item;
    return NULL;
}

/* endpoint is the container's place in the network. port may be NULL. */
static void add_target(struct tide__provider *p, const struct tide_json_value *networks,
                       const struct tide_json_value *endpoint, const struct tide_json_value *port,
                       bool is_host)
{
    struct tide_label_builder *b = &p->labels;
    const struct tide_json_value *network =
        by_id(b, networks, tide__json_text(b, endpoint, "NetworkID"));
    struct tide_slice ip = tide__json_text(b, endpoint, "IPAddress");

    if (ip.len == 0)
        ip = tide__json_text(b, endpoint, "GlobalIPv6Address");
    tide_label_builder_set(b, TIDE_SLICE(META "network_ip"), ip);
    tide__json_label(b, META "network_id", network, "Id");
    tide__json_label(b, META "network_name", network, "Name");
    tide__json_label(b, META "network_scope", network, "Scope");
    tide__json_label(b, META "network_internal", network, "Internal");
    tide__json_label(b, META "network_ingress", network, "Ingress");
    tide__json_map_labels(b, TIDE_SLICE(META "network_label_"), network, "Labels", NULL);
    tide__json_label(b, META "port_private", port, "PrivatePort");
    tide__json_label(b, META "port_public", port, "PublicPort");
    tide__json_label(b, META "port_public_ip", port, "IP");
    if (port != NULL)
        tide__set_address(b, ip, tide__json_text(b, port, "PrivatePort"));
    else if (is_host)
        tide_label_builder_set(b, TIDE_SLICE(TIDE_LABEL_ADDRESS), p->spec.host_networking_host);
    else
        tide__set_address(b, ip, TIDE_LABEL_PRINTF(b, "%u", p->spec.port));
    tide__provider_end_labels(p);
}

static void add_container(struct tide__provider *p, const struct tide_json_value *container,
                          const struct tide_json_value *containers,
                          const struct tide_json_value *networks)
{
    struct tide_label_builder *b = &p->labels;
    const struct tide_slice mode = tide__json_text(b, container, "HostConfig.NetworkMode");
    const struct tide_json_value *names = tide__json_at(container, "Names", TIDE_JSON_ARRAY);
    const struct tide_json_value *ports = tide__json_at(container, "Ports", TIDE_JSON_ARRAY);
    const struct tide_json_value *endpoints, *first = NULL;

    TIDE_ASSERT(p->group.len == 0); /* The common labels come first. */
    if (names->span == 1)
        return;
    tide__json_label(b, META "container_id", container, "Id");
    tide__json_label(b, META "container_name", names + 1, "");
    tide__json_label(b, META "container_image", container, "Image");
    tide__json_label(b, META "container_image_id", container, "ImageID");
    tide_label_builder_set(b, TIDE_SLICE(META "container_network_mode"), mode);
    tide__json_map_labels(b, TIDE_SLICE(META "container_label_"), container, "Labels", NULL);
    tide__provider_end_labels(p);

    if (tide_slice_starts(mode,
                          TIDE_SLICE("container:"))) /* It uses the networks of another one. */
        container = by_id(b, containers, tide_slice_from(mode, strlen("container:")));
    endpoints = tide__json_at(container, "NetworkSettings.Networks", TIDE_JSON_OBJECT);
    TIDE_JSON_EACH_KEY (name, endpoints)
        if (name[1].type == TIDE_JSON_OBJECT &&
            (first == NULL || tide_slice_cmp(name->as.text, first->as.text) < 0))
            first = name;
    TIDE_JSON_EACH_KEY (name, endpoints) {
        const size_t before = p->group.len;

        if (name[1].type != TIDE_JSON_OBJECT || (p->spec.match_first_network && name != first))
            continue;
        TIDE_JSON_EACH_ITEM (port, ports)
            if (tide_slice_eq(tide__json_text(b, port, "Type"), TIDE_SLICE("tcp")))
                add_target(p, networks, name + 1, port, false);
        if (p->group.len == before)
            add_target(p, networks, name + 1, NULL, tide_slice_eq(mode, TIDE_SLICE("host")));
    }
}

static enum tide_err get_list(struct tide__provider *p, const char *path, struct tide_slice query,
                              struct tide_json_reader *reader, const struct tide_json_value **out,
                              struct tide_diag *diag)
{
    struct tide_slice base = p->spec.location;
    struct tide_buf body = {0};
    struct tide_http_client_request request = {.into = &body};
    enum tide_err err;

    if (tide_slice_starts(base, TIDE_SLICE("unix://"))) {
        request.unix_socket = tide_slice_from(base, strlen("unix://"));
        base = TIDE_SLICE("http://docker");
    } else if (tide_slice_starts(base, TIDE_SLICE("tcp://"))) {
        base = TIDE_LABEL_PRINTF(&p->labels, "http%.*s",
                                 TIDE_SLICE_ARGS(tide_slice_from(base, strlen("tcp"))));
    }
    base.len -= tide_slice_ends(base, TIDE_SLICE("/"));
    request.url = tide_arena_printf(p->labels.arena, "%.*s%s%.*s", TIDE_SLICE_ARGS(base), path,
                                    TIDE_SLICE_ARGS(query));
    err = reader == NULL ? TIDE_ERR_NO_MEMORY : tide__provider_get(p, request, diag);
    if (err == TIDE_OK)
        err = tide_json_read(reader, tide_buf_view(&body), out, diag);
    tide_buf_deinit(&body);
    if (err == TIDE_OK && !tide_json_is(*out, TIDE_JSON_ARRAY)) {
        tide_diag_set(diag, "the response is not a list");
        return TIDE_ERR_INVALID;
    }
    return err;
}

static enum tide_err refresh(struct tide__provider *p, struct tide_diag *diag)
{
    struct tide_json_reader *readers[] = {tide_json_reader_new(), tide_json_reader_new()};
    const struct tide_json_value *containers = NULL, *networks = NULL;
    enum tide_err err =
        get_list(p, "/containers/json?all=0", p->spec.query, readers[0], &containers, diag);

    if (err == TIDE_OK)
        err = get_list(p, "/networks", TIDE_SLICE(""), readers[1], &networks, diag);
    if (err == TIDE_OK)
        TIDE_JSON_EACH_ITEM (container, containers) {
            add_container(p, container, containers, networks);
            err = tide__provider_put(p, tide__json_text(&p->labels, container, "Id"));
            if (err != TIDE_OK)
                break;
        }
    if (err == TIDE_OK)
        tide__provider_sweep(p);
    tide_json_reader_free(readers[0]);
    tide_json_reader_free(readers[1]);
    return err;
}

/* ---- Configuration ---- */

struct filter {
    struct tide_slice name;
    struct tide_yaml_strings values;
};

static enum tide_err read_filter(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"name", tide_yaml_string, offsetof(struct filter, name)},
        {"values", tide_yaml_list, offsetof(struct filter, values)},
    };

    return TIDE_YAML_KEYS(yaml, node, keys, out);
}

/* Makes the parameter `filters`, a JSON object with the values of each name. */
static enum tide_err read_filters(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    struct tide_buf text = {0}, query = {0};
    struct tide_json json = tide_json(&text);
    struct tide_slice *copy = out;
    struct filter *filters = NULL;
    size_t count = 0;
    enum tide_err err =
        tide_yaml_array(yaml, node, read_filter, sizeof(*filters), (void **)&filters, &count);

    if (err != TIDE_OK) /* The last filter may be incomplete. */
        return err;
    tide_json_object_begin(&json);
    for (size_t i = 0; i < count; i++) {
        const struct tide_slice name = filters[i].name;

        if (name.len == 0)
            continue;
        tide_json_key(&json, name);
        tide_json_array_begin(&json);
        for (struct filter *same = &filters[i]; same < filters + count; same++)
            if (tide_slice_eq(same->name, name)) {
                for (size_t k = 0; k < same->values.count; k++)
                    tide_json_string(&json, same->values.list[k]);
                same->name.len = 0;
            }
        tide_json_array_end(&json);
    }
    tide_json_object_end(&json);
    tide_buf_str(&query, "&filters=");
    tide_buf_query_escaped(&query, tide_buf_view(&text));
    *copy = tide_arena_copy(yaml->arena, tide_buf_view(&query));
    if (text.failed || query.failed || copy->ptr == NULL)
        err = TIDE_ERR_NO_MEMORY;
    tide_buf_deinit(&text);
    tide_buf_deinit(&query);
    return err;
}

#define AT(member) offsetof(struct tide__provider_spec, member)

static enum tide_err read_config(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"host", tide_yaml_string, AT(location)},
        {"port", tide_yaml_number, AT(port)},
        {"host_networking_host", tide_yaml_string, AT(host_networking_host)},
        {"match_first_network", tide_yaml_bool, AT(match_first_network)},
        {"filters", read_filters, AT(query)},
        {"refresh_interval", tide_yaml_duration, AT(refresh_ms)},
        TIDE_HTTP_YAML_KEYS(AT(http)),
    };
    struct tide_sd_config config = {.specs[0] = {.refresh = refresh,
                                                 .refresh_ms = REFRESH_MS_DEFAULT,
                                                 .port = 80,
                                                 .host_networking_host = TIDE_SLICE("localhost"),
                                                 .match_first_network = true,
                                                 .http = tide_http_yaml_defaults}};
    enum tide_err err = TIDE_YAML_KEYS(yaml, node, keys, &config.specs[0]);

    if (err == TIDE_OK)
        err = tide_http_client_config_validate(yaml, node, &config.specs[0].http);
    if (err == TIDE_OK && tide_slice_find(config.specs[0].location, TIDE_SLICE("://")) == SIZE_MAX)
        return tide_yaml_fail(
            yaml, node, "docker_sd_configs: host must be a URL like unix:///var/run/docker.sock");
    return err == TIDE_OK ? tide__configs_add(yaml, out, &config) : err;
}

enum tide_err tide_sd_yaml_docker(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    return tide_yaml_each(yaml, node, read_config, out);
}
