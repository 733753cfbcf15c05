/* Reads kubernetes_sd_configs. Each namespace becomes a configuration of its own. */
#include "kubernetes_private.h"

#include "tide/base/text.h"

struct fields {
    struct tide__provider_spec spec;
    struct tide_yaml_strings namespaces;
    bool own_namespace, attach_node, attach_namespace;
    const struct yaml_node_s *selectors;
};

#define AT(member) offsetof(struct fields, member)

static enum tide_err read_namespaces(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                     void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"names", tide_yaml_list, AT(namespaces)},
        {"own_namespace", tide_yaml_bool, AT(own_namespace)},
    };

    return TIDE_YAML_KEYS(yaml, node, keys, out);
}

static enum tide_err reject_owner(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    bool is_on = false;
    const enum tide_err err = tide_yaml_bool(yaml, node, &is_on);

    (void)out;
    return !is_on ? err
                  : tide_yaml_fail(yaml, node,
                                   "attach_metadata for deployment, job and cronjob is not "
                                   "supported: relabel " META "pod_controller_name");
}

static enum tide_err read_attach(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"node", tide_yaml_bool, AT(attach_node)},
        {"namespace", tide_yaml_bool, AT(attach_namespace)},
        {"deployment", reject_owner, 0},
        {"job", reject_owner, 0},
        {"cronjob", reject_owner, 0},
    };

    return TIDE_YAML_KEYS(yaml, node, keys, out);
}

static enum tide_err read_selector(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                   void *out)
{
    struct selector {
        struct tide_slice role, label, field;
    } from = {.role = TIDE_SLICE("")};
    static const struct tide_yaml_key keys[] = {
        {"role", tide_yaml_string, offsetof(struct selector, role)},
        {"label", tide_yaml_string, offsetof(struct selector, label)},
        {"field", tide_yaml_string, offsetof(struct selector, field)},
    };
    struct tide_sd_config *config = out;
    struct tide__provider_spec *spec = NULL;
    const enum tide_err err = TIDE_YAML_KEYS(yaml, node, keys, &from);

    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < TIDE__NAMESPACES; i++)
        if (config->specs[i].refresh != NULL && tide_slice_eq(config->specs[i].type, from.role))
            spec = &config->specs[i];
    /* As in Prometheus, pods take a selector of nodes, which needs attach_metadata to have an
     * effect. */
    if (spec == NULL && tide_slice_eq(from.role, TIDE_SLICE("node")) &&
        tide_slice_eq(config->specs[TIDE__TARGETS].type, TIDE_SLICE("pod")))
        return TIDE_OK;
    if (spec == NULL || tide__has_selectors(spec))
        return tide_yaml_fail(yaml, node, "selectors: the role \"%.*s\" %s",
                              TIDE_SLICE_ARGS(from.role),
                              spec == NULL ? "is not read by this configuration" : "occurs twice");
    spec->label_selector = from.label;
    spec->field_selector = from.field;
    return TIDE_OK;
}

static enum tide_err add_namespace(struct tide_yaml *yaml, const struct fields *from,
                                   struct tide_slice namespace, bool is_own, void *out)
{
    const struct tide__resource *resource = tide__resource_of(from->spec.type);
    const char *const roles[TIDE__PROVIDERS] = {
        [TIDE__TARGETS] = resource->role,
        [TIDE__SERVICES] = resource->service_label != NULL ? "service" : NULL,
        [TIDE__PODS] = resource->target_name_label != NULL ? "pod" : NULL,
        [TIDE__NODES] = from->attach_node && resource->node_label != NULL ? "node" : NULL,
        [TIDE__NAMESPACES] =
            from->attach_namespace && resource->is_namespaced ? "namespace" : NULL};
    struct tide_sd_config config = {.visit = tide__kubernetes_visit};
    enum tide_err err;

    for (size_t i = 0; i < TIDE__PROVIDERS; i++) {
        struct tide__provider_spec *spec = &config.specs[i];
        const struct tide__resource *watched;

        if (roles[i] == NULL)
            continue;
        *spec = from->spec;
        spec->type = tide_slice_str(roles[i]);
        watched = tide__resource_of(spec->type);
        spec->api = tide_slice_str(watched->api);
        spec->plural = tide_slice_str(watched->plural);
        if (watched->is_namespaced) {
            spec->namespace = namespace;
            spec->own_namespace = is_own;
        }
    }
    err = tide_yaml_each(yaml, from->selectors, read_selector, &config);
    return err == TIDE_OK ? tide__configs_add(yaml, out, &config) : err;
}

static enum tide_err read_config(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"api_server", tide_yaml_string, AT(spec.location)},
        {"role", tide_yaml_string, AT(spec.type)},
        {"namespaces", read_namespaces, 0},
        {"attach_metadata", read_attach, 0},
        {"selectors", tide_yaml_node, AT(selectors)},
        TIDE_HTTP_YAML_KEYS(AT(spec.http)),
    };
    struct fields from = {
        .spec = {.refresh = tide__kubernetes_refresh, .http = tide_http_yaml_defaults}};
    enum tide_err err = TIDE_YAML_KEYS(yaml, node, keys, &from);

    if (err == TIDE_OK)
        err = tide_http_client_config_validate(yaml, node, &from.spec.http);
    if (err != TIDE_OK)
        return err;
    if (tide__resource_of(from.spec.type)->role == NULL ||
        tide_slice_eq(from.spec.type, TIDE_SLICE("namespace")))
        return tide_yaml_fail(yaml, node,
                              "kubernetes_sd_configs: the role must be pod, service, endpoints, "
                              "endpointslice, node or ingress");
    if (from.spec.location.len == 0 && tide_http_client_config_hash(&from.spec.http) !=
                                           tide_http_client_config_hash(&tide_http_yaml_defaults))
        return tide_yaml_fail(yaml, node,
                              "kubernetes_sd_configs: settings of the HTTP client need api_server");
    from.spec.location.len -= tide_slice_ends(from.spec.location, TIDE_SLICE("/"));
    if (from.own_namespace || from.namespaces.count == 0)
        err = add_namespace(yaml, &from, TIDE_SLICE(""), from.own_namespace, out);
    for (size_t i = 0; i < from.namespaces.count && err == TIDE_OK; i++)
        err = add_namespace(yaml, &from, from.namespaces.list[i], false, out);
    return err;
}

enum tide_err tide_sd_yaml_kubernetes(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                      void *out)
{
    return tide_yaml_each(yaml, node, read_config, out);
}
