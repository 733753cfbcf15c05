/* Translates where the targets of an object come from. */
#include "selector_private.h"
#include "translation_private.h"

/* Each namespace, URL, file and DNS name needs a thread, and the scraper has a limit for all of
 * them. One object may take only a small part of that. */
#define SOURCES_MAX 200u

static void count_sources(struct tide__translation *t, size_t count)
{
    t->source_count += count;
    if (t->source_count > SOURCES_MAX)
        TIDE__REJECT(t, "it discovers targets in more than %u namespaces, URLs, files and names",
                     SOURCES_MAX);
}

/* Returns the number of texts in a list. */
static size_t length_of(const struct tide_json_value *from, const char *path)
{
    return tide__field_list(from, path)->span - 1;
}

/* ---- Monitors and Probes ---- */

const char *tide__discovery_role(const struct tide__translation *t)
{
    const struct tide_json_value *from =
        tide__field_is_set(t->spec, "serviceDiscoveryRole") ? t->spec : t->in.settings;

    if (t->in.kind == TIDE__POD_MONITOR)
        return "pod";
    if (t->in.kind == TIDE__PROBE)
        return "ingress";
    return tide__field_is(from, "serviceDiscoveryRole", "EndpointSlice") ? "endpointslice"
                                                                         : "endpoints";
}

static void write_namespaces(struct tide__translation *t, const struct tide_json_value *selector)
{
    if (tide__field_bool(t->in.settings, "ignoreNamespaceSelectors", false))
        selector = NULL;
    if (tide__field_bool(selector, "any", false))
        return;
    tide_json_field_object(&t->json, "namespaces");
    if (length_of(selector, "matchNames") > 0) {
        count_sources(t, length_of(selector, "matchNames"));
        tide__write_field(t, selector, "matchNames", "names");
    } else {
        tide_json_field_array(&t->json, "names");
        tide_json_str(&t->json, t->namespace);
        tide_json_array_end(&t->json);
    }
    tide_json_object_end(&t->json);
}

/* Lets the API server apply the selector of a monitor. */
static void write_role_selectors(struct tide__translation *t)
{
    const struct tide_json_value *selector = tide__field(t->spec, "selector");
    const char *const roles[] = {tide__discovery_role(t), "service"};
    const char *error = tide__selector_error(selector);
    struct tide_buf text = {0};

    if (error != NULL)
        TIDE__REJECT(t, "selector: %s", error);
    tide__selector_print(selector, &text);
    tide_json_field_array(&t->json, "selectors");
    for (size_t i = 0; i < (t->in.kind == TIDE__SERVICE_MONITOR ? 2u : 1u); i++) {
        tide_json_object_begin(&t->json);
        tide_json_field_str(&t->json, "role", roles[i]);
        tide_json_field_string(&t->json, "label", tide_buf_view(&text));
        tide_json_object_end(&t->json);
    }
    tide_json_array_end(&t->json);
    t->text.failed |= text.failed;
    tide_buf_deinit(&text);
}

static void write_attach_metadata(struct tide__translation *t, const struct tide_json_value *from)
{
    if (!tide__field_bool(from, "attachMetadata.node", false))
        return;
    tide_json_field_object(&t->json, "attach_metadata");
    tide_json_field_bool(&t->json, "node", true);
    tide_json_object_end(&t->json);
}

/* Discovers in the cluster that has the object. `from` has the namespaceSelector. */
static void write_own_cluster(struct tide__translation *t, const struct tide_json_value *from)
{
    const struct tide_json_value *server = tide__field(t->in.settings, "apiserverConfig");
    const bool attaches = tide__field(t->spec, "attachMetadata") != NULL;

    tide_json_field_array(&t->json, "kubernetes_sd_configs");
    tide_json_object_begin(&t->json);
    tide_json_field_str(&t->json, "role", tide__discovery_role(t));
    write_namespaces(t, tide__field(from, "namespaceSelector"));
    tide__write_field(t, server, "host", "api_server");
    tide__write_http_client(t, NULL, server);
    if (t->in.kind != TIDE__PROBE) {
        write_attach_metadata(t, attaches ? t->spec : t->scrape_class);
        if (tide__field_is(t->spec, "selectorMechanism", "RoleSelector"))
            write_role_selectors(t);
    }
    tide_json_object_end(&t->json);
    tide_json_array_end(&t->json);
}

static void write_probe_list(struct tide__translation *t, const struct tide_json_value *from)
{
    const struct tide_json_value *labels = tide__field_map(from, "labels");

    tide_json_field_array(&t->json, "static_configs");
    tide_json_object_begin(&t->json);
    tide__write_field(t, from, "static", "targets");
    tide_json_field_object(&t->json, "labels");
    TIDE_JSON_EACH_KEY (key, labels) {
        tide_json_key(&t->json, key->as.text);
        tide__write_value(t, key + 1);
    }
    if (tide_json_member(labels, TIDE_SLICE("namespace")) == NULL)
        tide_json_field_str(&t->json, "namespace", t->namespace);
    tide_json_object_end(&t->json);
    tide_json_object_end(&t->json);
    tide_json_array_end(&t->json);
}

/* ---- ScrapeConfigs. Each function writes one item of a list into the open object. ---- */

#define REFRESH_INTERVAL                                                                           \
    {                                                                                              \
        "refreshInterval", "refresh_interval", TIDE__INTERVAL                                      \
    }

static void write_static(struct tide__translation *t, const struct tide_json_value *from)
{
    tide__write_field(t, from, "targets", "targets");
    tide__write_field(t, from, "labels", "labels");
}

static void write_files(struct tide__translation *t, const struct tide_json_value *from)
{
    static const struct tide__mapping fields[] = {
        {"files", "files", TIDE__COPY}, REFRESH_INTERVAL, {0}};

    tide__require_file_access(t, "this kind of discovery");
    count_sources(t, length_of(from, "files"));
    tide__write_fields(t, from, fields);
}

static void write_http(struct tide__translation *t, const struct tide_json_value *from)
{
    static const struct tide__mapping fields[] = {
        {"url", "url", TIDE__COPY}, REFRESH_INTERVAL, {0}};

    tide__require_network_url(t, from, "url");
    count_sources(t, 1);
    tide__write_fields(t, from, fields);
    tide__write_http_client(t, from, NULL);
}

static void write_dns(struct tide__translation *t, const struct tide_json_value *from)
{
    static const struct tide__mapping fields[] = {{"names", "names", TIDE__COPY},
                                                  {"type", "type", TIDE__COPY},
                                                  {"port", "port", TIDE__COPY},
                                                  REFRESH_INTERVAL,
                                                  {0}};

    count_sources(t, length_of(from, "names"));
    tide__write_fields(t, from, fields);
}

static void write_docker(struct tide__translation *t, const struct tide_json_value *from)
{
    static const struct tide__mapping fields[] = {
        {"host", "host", TIDE__COPY},
        {"port", "port", TIDE__COPY},
        {"hostNetworkingHost", "host_networking_host", TIDE__COPY},
        {"matchFirstNetwork", "match_first_network", TIDE__COPY},
        {"filters", "filters", TIDE__COPY},
        REFRESH_INTERVAL,
        {0}};

    tide__require_network_url(t, from, "host");
    count_sources(t, 1);
    tide__write_fields(t, from, fields);
    tide__write_http_client(t, from, NULL);
}

static void write_consul(struct tide__translation *t, const struct tide_json_value *from)
{
    static const struct tide__mapping fields[] = {
        {"server", "server", TIDE__COPY},
        {"pathPrefix", "path_prefix", TIDE__COPY},
        {"scheme", "scheme", TIDE__LOWER_CASE},
        {"datacenter", "datacenter", TIDE__COPY},
        {"namespace", "namespace", TIDE__COPY},
        {"partition", "partition", TIDE__COPY},
        {"services", "services", TIDE__COPY},
        {"tags", "tags", TIDE__COPY},
        {"tagSeparator", "tag_separator", TIDE__COPY_EMPTY},
        {"nodeMeta", "node_meta", TIDE__COPY},
        {"filter", "filter", TIDE__COPY},
        {"healthFilter", "health_filter", TIDE__COPY},
        {"allowStale", "allow_stale", TIDE__COPY},
        REFRESH_INTERVAL,
        {0}};

    tide__require_network_url(t, from, "server");
    count_sources(t, 1);
    tide__write_fields(t, from, fields);
    tide__write_secret(t, from, "tokenRef", "token");
    tide__write_http_client(t, from, NULL);
}

static void write_kubernetes(struct tide__translation *t, const struct tide_json_value *from)
{
    static const struct tide__mapping fields[] = {
        {"apiServer", "api_server", TIDE__COPY}, {"role", "role", TIDE__LOWER_CASE}, {0}};
    static const struct tide__mapping selector_fields[] = {{"role", "role", TIDE__LOWER_CASE},
                                                           {"label", "label", TIDE__COPY},
                                                           {"field", "field", TIDE__COPY},
                                                           {0}};
    const struct tide_json_value *selectors = tide__field_list(from, "selectors");

    if (tide__field_text(from, "apiServer").len == 0)
        tide__require_file_access(t, "discovery without apiServer");
    if (tide__field_is_set(from, "namespaces.ownNamespace") &&
        tide__field_bool(from, "namespaces.ownNamespace", true))
        tide__require_file_access(t, "ownNamespace");
    tide__require_network_url(t, from, "apiServer");
    count_sources(t, 1 + length_of(from, "namespaces.names"));
    tide__write_fields(t, from, fields);
    tide_json_field_object(&t->json, "namespaces");
    tide__write_field(t, from, "namespaces.names", "names");
    tide__write_field(t, from, "namespaces.ownNamespace", "own_namespace");
    tide_json_object_end(&t->json);
    tide_json_field_array(&t->json, "selectors");
    TIDE_JSON_EACH_ITEM (selector, selectors) {
        tide_json_object_begin(&t->json);
        tide__write_fields(t, selector, selector_fields);
        tide_json_object_end(&t->json);
    }
    tide_json_array_end(&t->json);
    write_attach_metadata(t, from);
    tide__write_http_client(t, from, NULL);
}

static const struct mechanism {
    const char *field, *key;
    void (*write)(struct tide__translation *t, const struct tide_json_value *from);
} mechanisms[] = {
    {"staticConfigs", "static_configs", write_static},
    {"fileSDConfigs", "file_sd_configs", write_files},
    {"httpSDConfigs", "http_sd_configs", write_http},
    {"dnsSDConfigs", "dns_sd_configs", write_dns},
    {"dockerSDConfigs", "docker_sd_configs", write_docker},
    {"consulSDConfigs", "consul_sd_configs", write_consul},
    {"kubernetesSDConfigs", "kubernetes_sd_configs", write_kubernetes},
};
#define MECHANISM_COUNT (sizeof(mechanisms) / sizeof(mechanisms[0]))

static bool is_supported(struct tide_slice field)
{
    for (size_t i = 0; i < MECHANISM_COUNT; i++)
        if (tide_slice_eq(field, tide_slice_str(mechanisms[i].field)))
            return true;
    return false;
}

static void write_mechanism(struct tide__translation *t, const struct mechanism *mechanism)
{
    const struct tide_json_value *configs = tide__field_list(t->spec, mechanism->field);
    size_t index = 0;

    if (!tide__field_is_set(configs, ""))
        return;
    tide_json_field_array(&t->json, mechanism->key);
    TIDE_JSON_EACH_ITEM (config, configs) {
        if (!tide__translation_has_room(t))
            break;
        t->where = TIDE__FORMAT(t, "%s[%zu]: ", mechanism->field, index++);
        tide_json_object_begin(&t->json);
        mechanism->write(t, config);
        tide_json_object_end(&t->json);
    }
    t->where = "";
    tide_json_array_end(&t->json);
}

static void write_scrape_config(struct tide__translation *t)
{
    TIDE_JSON_EACH_KEY (key, t->spec)
        if (tide_slice_ends(key->as.text, TIDE_SLICE("SDConfigs")) &&
            tide__field_is_set(key + 1, "") && !is_supported(key->as.text))
            TIDE__REJECT(t, "%.*s is not supported: list these targets through httpSDConfigs",
                         TIDE_SLICE_ARGS(key->as.text));
    for (size_t i = 0; i < MECHANISM_COUNT; i++)
        write_mechanism(t, &mechanisms[i]);
}

void tide__write_discovery(struct tide__translation *t)
{
    const struct tide_json_value *list = tide__field(t->spec, "targets.staticConfig");
    const struct tide_json_value *ingress = tide__field(t->spec, "targets.ingress");

    t->source_count = 0; /* The jobs of a monitor all have the same sources. */
    if (t->in.kind == TIDE__SCRAPE_CONFIG)
        write_scrape_config(t);
    else if (t->in.kind != TIDE__PROBE)
        write_own_cluster(t, t->spec);
    else if (list != NULL)
        write_probe_list(t, list);
    else if (ingress != NULL)
        write_own_cluster(t, ingress);
    else
        TIDE__REJECT(t, "targets needs staticConfig or ingress");
}
