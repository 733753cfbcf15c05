#include "alertmanager_config_private.h"

#define TIMEOUT_MS_DEFAULT 10000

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

bool tide__is_address(struct tide_slice text)
{
    return text.len > 0 && memchr(text.ptr, '/', text.len) == NULL &&
           memchr(text.ptr, '@', text.len) == NULL;
}

static enum tide_err check_address(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                   struct tide_slice text)
{
    return tide__is_address(text) ? TIDE_OK
                                  : bad_address(yaml, node, text, "an address like host:9093");
}

/* ---- One kind of Alertmanagers ---- */

/* Keys whose values need more than one step to read. */
struct config_node {
    struct tide__alertmanager_config config;
    struct tide_slice api_version;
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
    if (c->discovery.first == NULL)
        return tide_yaml_fail(yaml, node,
                              "there are no addresses: set static_configs, dns_sd_configs or "
                              "file_sd_configs");
    return TIDE_OK;
}

static enum tide_err read_config(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                 struct tide__alertmanager_config *out)
{
    static const struct tide_yaml_key keys[] = {
        {"scheme", tide_yaml_string, AT(scheme)},
        {"path_prefix", tide_yaml_string, AT(path_prefix)},
        {"timeout", tide_yaml_duration, AT(timeout_ms)},
        {"api_version", tide_yaml_string, offsetof(struct config_node, api_version)},
        {"relabel_configs", tide_yaml_relabel, AT(relabel)},
        {"alert_relabel_configs", tide_yaml_relabel, AT(alert_relabel)},
        TIDE_SD_YAML_KEYS(AT(discovery)),
        TIDE_HTTP_YAML_KEYS(AT(http)),
    };
    struct config_node from = {.config = *out, .api_version = TIDE_SLICE("v2")};
    enum tide_err err = tide_yaml_keys(yaml, node, keys, sizeof(keys) / sizeof(keys[0]), &from);

    if (err == TIDE_OK)
        err = check_config(yaml, node, &from);
    *out = from.config; /* Its rules are freed after an error, too. */
    return err;
}

/* Reads the short form, which is a URL without the path of the API. */
static enum tide_err read_url(struct tide_yaml *yaml, const struct yaml_node_s *node,
                              struct tide__alertmanager_config *out)
{
    struct tide_slice url = {0}, *target = &out->address;
    size_t at;
    enum tide_err err = tide_yaml_string(yaml, node, &url);

    if (err != TIDE_OK)
        return err;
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
    if (!tide__is_address(*target) || (!tide_slice_eq(out->scheme, TIDE_SLICE("http")) &&
                                       !tide_slice_eq(out->scheme, TIDE_SLICE("https"))))
        return bad_address(yaml, node, url, "a URL like http://host:9093");
    return TIDE_OK;
}

/* ---- All Alertmanagers ---- */

static enum tide_err read_item(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    *(struct tide__alertmanager_config *)out =
        (struct tide__alertmanager_config){.scheme = TIDE_SLICE("http"),
                                           .discovery.check_address = check_address,
                                           .http = tide_http_yaml_defaults,
                                           .timeout_ms = TIMEOUT_MS_DEFAULT};
    return tide_yaml_scalar(node, NULL) ? read_url(yaml, node, out) : read_config(yaml, node, out);
}

enum tide_err tide__alertmanager_configs_read(struct tide_yaml *yaml,
                                              const struct yaml_node_s *node, void *out)
{
    struct tide__alertmanager_configs *configs = out;

    return tide_yaml_array(yaml, node, read_item, sizeof(*configs->list), (void **)&configs->list,
                           &configs->count);
}

void tide__alertmanager_configs_deinit(struct tide__alertmanager_configs *configs)
{
    for (size_t i = 0; i < configs->count; i++) {
        tide_relabel_free(configs->list[i].relabel);
        tide_relabel_free(configs->list[i].alert_relabel);
    }
}
