#include "config_private.h"

#define TIMEOUT_MS_DEFAULT 10000
#define DNS_REFRESH_MS_DEFAULT 30000
/* Files are small, so changes are found by reading them often. */
#define FILE_REFRESH_MS_MAX 5000
#define REFRESH_MS_MIN 1000

/* ---- Addresses ---- */

/* Fails because an address has the wrong form. One with a password is not repeated. */
static enum tide_err bad_address(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                 struct tide_slice text, const char *form)
{
    if (text.len > 0 && memchr(text.ptr, '@', text.len) != NULL)
        return tide_yaml_fail(yaml, node,
                              "an address must not have a user or a password: set basic_auth");
    return tide_yaml_fail(yaml, node, "\"%.*s\" is not %s", TIDE_SLICE_ARGS(text), form);
}

static enum tide_err read_target_group(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                       void *group)
{
    static const struct tide_yaml_key keys[] = {
        {"targets", tide_yaml_list, offsetof(struct tide__target_group, targets)},
        {"labels", tide__yaml_labels, offsetof(struct tide__target_group, labels)},
    };
    struct tide__target_group *out = group;
    enum tide_err err = tide_yaml_keys(yaml, node, keys, sizeof(keys) / sizeof(keys[0]), out);

    for (size_t i = 0; i < out->targets.count && err == TIDE_OK; i++) {
        const struct tide_slice target = out->targets.list[i];

        if (target.len == 0 || memchr(target.ptr, '/', target.len) != NULL ||
            memchr(target.ptr, '@', target.len) != NULL)
            err = bad_address(yaml, node, target, "an address like host:9093");
    }
    return err;
}

enum tide_err tide__target_groups_read(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                       void *out)
{
    struct tide__target_groups *groups = out;

    return tide__yaml_array(yaml, node, read_target_group, sizeof(*groups->list),
                            (void **)&groups->list, &groups->count);
}

/* ---- Lookups ---- */

static enum tide_err read_dns(struct tide_yaml *yaml, const struct yaml_node_s *node,
                              struct tide__sd_config *out)
{
    static const struct tide_yaml_key keys[] = {
        {"names", tide_yaml_list, offsetof(struct tide__sd_config, names)},
        {"type", tide_yaml_string, offsetof(struct tide__sd_config, type)},
        {"port", tide_yaml_number, offsetof(struct tide__sd_config, port)},
        {"refresh_interval", tide_yaml_duration, offsetof(struct tide__sd_config, refresh_ms)},
    };
    enum tide_err err;

    *out =
        (struct tide__sd_config){.type = TIDE_SLICE("SRV"), .refresh_ms = DNS_REFRESH_MS_DEFAULT};
    err = tide_yaml_keys(yaml, node, keys, sizeof(keys) / sizeof(keys[0]), out);
    if (err != TIDE_OK)
        return err;
    if (out->names.count == 0)
        return tide_yaml_fail(yaml, node, "dns_sd_configs: there are no names");
    if (tide_slice_eq(out->type, TIDE_SLICE("SRV")))
        return TIDE_OK;
    if (!tide_slice_eq(out->type, TIDE_SLICE("A")) && !tide_slice_eq(out->type, TIDE_SLICE("AAAA")))
        return tide_yaml_fail(yaml, node, "dns_sd_configs: the type must be SRV, A or AAAA");
    if (out->port == 0 || out->port > 65535)
        return tide_yaml_fail(yaml, node, "dns_sd_configs: type %.*s needs a port",
                              TIDE_SLICE_ARGS(out->type));
    return TIDE_OK;
}

static enum tide_err read_files(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                struct tide__sd_config *out)
{
    static const struct tide_yaml_key keys[] = {
        {"files", tide_yaml_globs, offsetof(struct tide__sd_config, files)},
        {"refresh_interval", tide_yaml_duration, offsetof(struct tide__sd_config, refresh_ms)},
    };
    enum tide_err err;

    *out = (struct tide__sd_config){.refresh_ms = FILE_REFRESH_MS_MAX};
    err = tide_yaml_keys(yaml, node, keys, sizeof(keys) / sizeof(keys[0]), out);
    if (err == TIDE_OK && out->files.count == 0)
        return tide_yaml_fail(yaml, node, "file_sd_configs: there are no files");
    if (out->refresh_ms > FILE_REFRESH_MS_MAX)
        out->refresh_ms = FILE_REFRESH_MS_MAX;
    return err;
}

/* ---- One kind of Alertmanagers ---- */

/* Keys whose values need more than one step to read. */
struct config_node {
    struct tide__alertmanager_config config;
    struct tide_slice api_version;
    bool http2, proxy_from_environment;
    const struct yaml_node_s *files, *dns;
};

#define AT(member) offsetof(struct tide__alertmanager_config, member)

static enum tide_err check_config(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                  const struct config_node *from)
{
    const struct tide__alertmanager_config *c = &from->config;
    const enum tide_err err = tide_http_client_config_validate(yaml, node, &c->http);

    if (err != TIDE_OK)
        return err;
    if (!tide_slice_eq(c->scheme, TIDE_SLICE("http")) &&
        !tide_slice_eq(c->scheme, TIDE_SLICE("https")))
        return tide_yaml_fail(yaml, node, "the scheme must be http or https");
    if (!tide_slice_eq(from->api_version, TIDE_SLICE("v2")))
        return tide_yaml_fail(yaml, node, "only api_version v2 is supported");
    if (c->timeout_ms <= 0)
        return tide_yaml_fail(yaml, node, "the timeout must be above 0");
    if (c->static_configs.count == 0 && c->lookup_count == 0)
        return tide_yaml_fail(yaml, node,
                              "there are no addresses: set static_configs, dns_sd_configs or "
                              "file_sd_configs");
    return TIDE_OK;
}

static enum tide_err read_lookups(struct tide_yaml *yaml, struct config_node *from)
{
    struct tide__alertmanager_config *c = &from->config;
    size_t files = 0, names = 0;
    enum tide_err err = tide_yaml_items(yaml, from->files, &files);

    if (err == TIDE_OK)
        err = tide_yaml_items(yaml, from->dns, &names);
    if (err != TIDE_OK)
        return err;
    c->lookups = tide_arena_new_array(yaml->arena, files + names + 1, sizeof(*c->lookups));
    if (c->lookups == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < files && err == TIDE_OK; i++)
        err =
            read_files(yaml, tide_yaml_item(yaml, from->files, i), &c->lookups[c->lookup_count++]);
    for (size_t i = 0; i < names && err == TIDE_OK; i++)
        err = read_dns(yaml, tide_yaml_item(yaml, from->dns, i), &c->lookups[c->lookup_count++]);
    for (size_t i = 0; i < c->lookup_count; i++)
        if (c->lookups[i].refresh_ms < REFRESH_MS_MIN)
            c->lookups[i].refresh_ms = REFRESH_MS_MIN;
    return err;
}

static enum tide_err read_config(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                 struct tide__alertmanager_config *out)
{
    static const struct tide_yaml_key keys[] = {
        {"scheme", tide_yaml_string, AT(scheme)},
        {"path_prefix", tide_yaml_string, AT(path_prefix)},
        {"timeout", tide_yaml_duration, AT(timeout_ms)},
        {"api_version", tide_yaml_string, offsetof(struct config_node, api_version)},
        {"static_configs", tide__target_groups_read, AT(static_configs)},
        {"file_sd_configs", tide_yaml_node, offsetof(struct config_node, files)},
        {"dns_sd_configs", tide_yaml_node, offsetof(struct config_node, dns)},
        {"relabel_configs", tide__yaml_relabel, AT(relabel)},
        {"alert_relabel_configs", tide__yaml_relabel, AT(alert_relabel)},
        {"basic_auth", tide_http_yaml_basic_auth, AT(http)},
        {"authorization", tide_http_yaml_authorization, AT(http)},
        {"bearer_token", tide_yaml_string, AT(http.credentials.text)},
        {"bearer_token_file", tide_yaml_path, AT(http.credentials.path)},
        {"tls_config", tide_http_yaml_tls_config, AT(http)},
        {"follow_redirects", tide_yaml_bool, AT(http.follow_redirects)},
        {"enable_http2", tide_yaml_bool, offsetof(struct config_node, http2)},
        {"proxy_url", tide_yaml_string, AT(http.proxy_url)},
        {"no_proxy", tide_yaml_string, AT(http.no_proxy)},
        {"proxy_from_environment", tide_yaml_bool,
         offsetof(struct config_node, proxy_from_environment)},
    };
    struct config_node from = {.config = *out, .api_version = TIDE_SLICE("v2"), .http2 = true};
    enum tide_err err = tide_yaml_keys(yaml, node, keys, sizeof(keys) / sizeof(keys[0]), &from);

    if (err == TIDE_OK)
        err = read_lookups(yaml, &from);
    if (err == TIDE_OK)
        err = check_config(yaml, node, &from);
    *out = from.config; /* Its rules are freed after an error, too. */
    out->http.ignore_proxy_environment = !from.proxy_from_environment;
    out->http.disable_http2 = !from.http2;
    return err;
}

/* Reads the short form, which is a URL without the path of the API. */
static enum tide_err read_url(struct tide_yaml *yaml, const struct yaml_node_s *node,
                              struct tide__alertmanager_config *out)
{
    struct tide__target_group *group = tide_arena_new_array(yaml->arena, 1, sizeof(*group));
    struct tide_slice *target = tide_arena_new_array(yaml->arena, 1, sizeof(*target));
    struct tide_slice url = {0};
    size_t at;
    enum tide_err err = tide_yaml_string(yaml, node, &url);

    if (err != TIDE_OK || group == NULL || target == NULL)
        return err == TIDE_OK ? TIDE_ERR_NO_MEMORY : err;
    at = tide_slice_find(url, TIDE_SLICE("://"));
    if (at != SIZE_MAX) {
        out->scheme = (struct tide_slice){url.ptr, at};
        *target = (struct tide_slice){url.ptr + at + 3, url.len - at - 3};
        at = tide_slice_find(*target, TIDE_SLICE("/"));
        if (at != SIZE_MAX) {
            out->path_prefix = (struct tide_slice){target->ptr + at, target->len - at};
            target->len = at;
        }
    }
    if (target->len == 0 || memchr(target->ptr, '@', target->len) != NULL ||
        (!tide_slice_eq(out->scheme, TIDE_SLICE("http")) &&
         !tide_slice_eq(out->scheme, TIDE_SLICE("https"))))
        return bad_address(yaml, node, url, "a URL like http://host:9093");
    group->targets = (struct tide_yaml_strings){target, 1};
    out->static_configs = (struct tide__target_groups){group, 1};
    return TIDE_OK;
}

/* ---- All Alertmanagers ---- */

static enum tide_err read_item(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    *(struct tide__alertmanager_config *)out = (struct tide__alertmanager_config){
        .scheme = TIDE_SLICE("http"),
        .http = {.follow_redirects = true, .ignore_proxy_environment = true},
        .timeout_ms = TIMEOUT_MS_DEFAULT};
    return tide_yaml_scalar(node, NULL) ? read_url(yaml, node, out) : read_config(yaml, node, out);
}

enum tide_err tide__alertmanager_configs_read(struct tide_yaml *yaml,
                                              const struct yaml_node_s *node, void *out)
{
    struct tide__alertmanager_configs *configs = out;

    return tide__yaml_array(yaml, node, read_item, sizeof(*configs->list), (void **)&configs->list,
                            &configs->count);
}

void tide__alertmanager_configs_deinit(struct tide__alertmanager_configs *configs)
{
    for (size_t i = 0; i < configs->count; i++) {
        tide_relabel_free(configs->list[i].relabel);
        tide_relabel_free(configs->list[i].alert_relabel);
    }
}
