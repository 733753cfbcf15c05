/* Reads the settings: converts their YAML to JSON along a schema, and checks what a schema cannot
 * express. An unknown field is an error, because a misspelled restriction would have no effect. */
#include "settings_private.h"

#include "selector_private.h"

#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"
#include "tide/codec/json.h"

#define FILE_BYTES_MAX ((size_t)1 << 20)

/* ---- The schema ---- */

enum type { TEXT, BOOLEAN, NUMBER, DURATION, SIZE, TEXTS, TEXT_MAP, RECORD, RECORDS };

/* A list of fields ends with one that has no name. */
struct field {
    const char *name;
    enum type type;
    const struct field *fields; /* A RECORD has these fields, and so has each of RECORDS. */
    const char *choices;        /* For a TEXT or TEXTS, separated by commas. NULL: any text. */
};

#define FIELDS(...) ((const struct field[]){__VA_ARGS__, {.name = NULL}})
#define PROTOCOLS                                                                                  \
    "PrometheusProto,OpenMetricsText1.0.0,OpenMetricsText0.0.1,PrometheusText1.0.0,"               \
    "PrometheusText0.0.4"
#define VALUE(name, type)                                                                          \
    {                                                                                              \
        name, type, NULL, NULL                                                                     \
    }
#define NESTED(name, type, fields)                                                                 \
    {                                                                                              \
        name, type, fields, NULL                                                                   \
    }
#define CHOICE(name, type, choices)                                                                \
    {                                                                                              \
        name, type, NULL, choices                                                                  \
    }

/* clang-format off */
static const struct field selector[] = {
    VALUE("matchLabels", TEXT_MAP),
    NESTED("matchExpressions", RECORDS,
           FIELDS(VALUE("key", TEXT), VALUE("operator", TEXT), VALUE("values", TEXTS))),
    {.name = NULL},
};

static const struct field relabeling[] = {
    VALUE("sourceLabels", TEXTS),
    VALUE("separator", TEXT),
    VALUE("targetLabel", TEXT),
    VALUE("regex", TEXT),
    VALUE("modulus", NUMBER),
    VALUE("replacement", TEXT),
    VALUE("action", TEXT),
    {.name = NULL},
};

static const struct field authorization[] = {
    VALUE("type", TEXT),
    VALUE("credentialsFile", TEXT),
    {.name = NULL},
};

static const struct field tls[] = {
    VALUE("caFile", TEXT),
    VALUE("certFile", TEXT),
    VALUE("keyFile", TEXT),
    VALUE("serverName", TEXT),
    VALUE("insecureSkipVerify", BOOLEAN),
    {.name = NULL},
};

static const struct field class_fields[] = {
    VALUE("name", TEXT),
    VALUE("default", BOOLEAN),
    CHOICE("fallbackScrapeProtocol", TEXT, PROTOCOLS),
    NESTED("tlsConfig", RECORD, tls),
    NESTED("authorization", RECORD, authorization),
    NESTED("relabelings", RECORDS, relabeling),
    NESTED("metricRelabelings", RECORDS, relabeling),
    NESTED("attachMetadata", RECORD, FIELDS(VALUE("node", BOOLEAN))),
    {.name = NULL},
};

static const struct field object_reference[] = {
    CHOICE("group", TEXT, "monitoring.coreos.com"),
    CHOICE("resource", TEXT, "servicemonitors,podmonitors,probes,scrapeconfigs,prometheusrules"),
    VALUE("namespace", TEXT),
    VALUE("name", TEXT),
    {.name = NULL},
};

static const struct field spec_fields[] = {
    VALUE("namespace", TEXT),
    NESTED("serviceMonitorSelector", RECORD, selector),
    NESTED("serviceMonitorNamespaceSelector", RECORD, selector),
    NESTED("podMonitorSelector", RECORD, selector),
    NESTED("podMonitorNamespaceSelector", RECORD, selector),
    NESTED("probeSelector", RECORD, selector),
    NESTED("probeNamespaceSelector", RECORD, selector),
    NESTED("scrapeConfigSelector", RECORD, selector),
    NESTED("scrapeConfigNamespaceSelector", RECORD, selector),
    NESTED("ruleSelector", RECORD, selector),
    NESTED("ruleNamespaceSelector", RECORD, selector),
    NESTED("apiserverConfig", RECORD,
           FIELDS(VALUE("host", TEXT), NESTED("authorization", RECORD, authorization),
                  NESTED("tlsConfig", RECORD, tls))),

    VALUE("scrapeInterval", DURATION),
    VALUE("scrapeTimeout", DURATION),
    VALUE("evaluationInterval", DURATION),
    VALUE("ruleQueryOffset", DURATION),
    CHOICE("scrapeProtocols", TEXTS, PROTOCOLS),
    VALUE("scrapeNativeHistograms", BOOLEAN),
    VALUE("scrapeClassicHistograms", BOOLEAN),
    VALUE("convertClassicHistogramsToNHCB", BOOLEAN),
    CHOICE("nameValidationScheme", TEXT, "UTF8,Legacy"),
    CHOICE("nameEscapingScheme", TEXT, "AllowUTF8,Underscores,Dots,Values"),
    CHOICE("serviceDiscoveryRole", TEXT, "Endpoints,EndpointSlice"),
    VALUE("podTargetLabels", TEXTS),
    NESTED("scrapeClasses", RECORDS, class_fields),

    VALUE("bodySizeLimit", SIZE),
    VALUE("sampleLimit", NUMBER),
    VALUE("targetLimit", NUMBER),
    VALUE("labelLimit", NUMBER),
    VALUE("labelNameLengthLimit", NUMBER),
    VALUE("labelValueLengthLimit", NUMBER),
    VALUE("keepDroppedTargets", NUMBER),
    VALUE("enforcedBodySizeLimit", SIZE),
    VALUE("enforcedSampleLimit", NUMBER),
    VALUE("enforcedTargetLimit", NUMBER),
    VALUE("enforcedLabelLimit", NUMBER),
    VALUE("enforcedLabelNameLengthLimit", NUMBER),
    VALUE("enforcedLabelValueLengthLimit", NUMBER),
    VALUE("enforcedKeepDroppedTargets", NUMBER),
    VALUE("enforcedMinScrapeInterval", DURATION),
    VALUE("enforcedMinEvaluationInterval", DURATION),

    NESTED("arbitraryFSAccessThroughSMs", RECORD,
           FIELDS(VALUE("deny", BOOLEAN), VALUE("exceptNamespaces", TEXTS))),
    VALUE("overrideHonorLabels", BOOLEAN),
    VALUE("overrideHonorTimestamps", BOOLEAN),
    VALUE("ignoreNamespaceSelectors", BOOLEAN),
    VALUE("enforcedNamespaceLabel", TEXT),
    NESTED("excludedFromEnforcement", RECORDS, object_reference),
    {.name = NULL},
};
/* clang-format on */

/* ---- From YAML to JSON ---- */

struct converter {
    struct tide_yaml yaml;
    struct tide_json json;
};

static enum tide_err convert_record(struct converter *c, const struct yaml_node_s *node,
                                    const struct field *fields);

static enum tide_err convert_text(struct converter *c, const struct yaml_node_s *node,
                                  const struct field *field)
{
    struct tide_slice text = {0};
    int64_t ms = 0;
    uint64_t bytes = 0;
    enum tide_err err = tide_yaml_string(&c->yaml, node, &text);

    if (err == TIDE_OK && field->type == DURATION)
        err = tide_yaml_duration(&c->yaml, node, &ms);
    if (err != TIDE_OK)
        return err;
    if (field->type == SIZE && !tide_scrape_size_parse(text, &bytes))
        return tide_yaml_fail(&c->yaml, node, "expected a size such as 10MB");
    if (field->choices != NULL &&
        (text.len == 0 || !tide_comma_list_has(tide_slice_str(field->choices), text)))
        return tide_yaml_fail(&c->yaml, node, "expected one of %s", field->choices);
    tide_json_string(&c->json, text);
    return TIDE_OK;
}

static enum tide_err convert_list(struct converter *c, const struct yaml_node_s *node,
                                  const struct field *field)
{
    size_t count = 0;
    enum tide_err err = tide_yaml_items(&c->yaml, node, &count);

    tide_json_array_begin(&c->json);
    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        const struct yaml_node_s *item = tide_yaml_item(&c->yaml, node, i);

        err = field->type == RECORDS ? convert_record(c, item, field->fields)
                                     : convert_text(c, item, field);
    }
    if (err == TIDE_OK)
        tide_json_array_end(&c->json);
    return err;
}

static enum tide_err convert_map(struct converter *c, const struct yaml_node_s *node,
                                 const struct field *field)
{
    size_t count = 0;
    enum tide_err err = tide_yaml_pairs(&c->yaml, node, &count);

    tide_json_object_begin(&c->json);
    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        const struct yaml_node_s *key;
        const struct yaml_node_s *value = tide_yaml_pair(&c->yaml, node, i, &key);
        struct tide_slice name = {0};

        err = tide_yaml_key_name(&c->yaml, key, &name);
        if (err != TIDE_OK)
            return err;
        tide_json_key(&c->json, name);
        err = convert_text(c, value, field);
    }
    if (err == TIDE_OK)
        tide_json_object_end(&c->json);
    return err;
}

static enum tide_err convert_value(struct converter *c, const struct yaml_node_s *node,
                                   const struct field *field)
{
    uint32_t number = 0;
    bool boolean = false;
    enum tide_err err;

    switch (field->type) {
    case BOOLEAN:
        err = tide_yaml_bool(&c->yaml, node, &boolean);
        tide_json_bool(&c->json, boolean);
        return err;
    case NUMBER:
        err = tide_yaml_number(&c->yaml, node, &number);
        tide_json_u64(&c->json, number);
        return err;
    case TEXTS:
    case RECORDS:
        return convert_list(c, node, field);
    case TEXT_MAP:
        return convert_map(c, node, field);
    case RECORD:
        return convert_record(c, node, field->fields);
    default:
        return convert_text(c, node, field);
    }
}

static enum tide_err convert_record(struct converter *c, const struct yaml_node_s *node,
                                    const struct field *fields)
{
    size_t count = 0;
    enum tide_err err = tide_yaml_pairs(&c->yaml, node, &count);

    tide_json_object_begin(&c->json);
    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        const struct yaml_node_s *key;
        const struct yaml_node_s *value = tide_yaml_pair(&c->yaml, node, i, &key);
        const struct field *field = fields;
        struct tide_slice name = {0};

        err = tide_yaml_key_name(&c->yaml, key, &name);
        if (err != TIDE_OK)
            return err;
        while (field->name != NULL && !tide_slice_eq(name, tide_slice_str(field->name)))
            field++;
        if (field->name == NULL)
            return tide_yaml_fail(&c->yaml, key, "the field \"%.*s\" is unknown or not supported",
                                  TIDE_SLICE_ARGS(name));
        if (tide_yaml_member(&c->yaml, node, field->name) != value)
            return tide_yaml_fail(&c->yaml, key, "the field %s occurs twice", field->name);
        if (tide_yaml_is_null(value))
            continue;
        tide_json_key(&c->json, name);
        err = convert_value(c, value, field);
    }
    if (err == TIDE_OK)
        tide_json_object_end(&c->json);
    return err;
}

static enum tide_err convert(struct tide_slice text, struct tide_buf *out, struct tide_diag *diag)
{
    struct converter c = {.yaml = {.arena = tide_arena_new(0), .diag = diag},
                          .json = tide_json(out)};
    const struct yaml_node_s *root = NULL;
    enum tide_err err =
        c.yaml.arena == NULL ? TIDE_ERR_NO_MEMORY : tide_yaml_open(&c.yaml, text, &root);

    if (err == TIDE_OK)
        err = convert_record(&c, root, spec_fields);
    tide_yaml_close(&c.yaml);
    tide_arena_free(c.yaml.arena);
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}

/* ---- Checks ---- */

static enum tide_err check_selectors(const struct tide_json_value *spec,
                                     const struct tide__kind_names *names, struct tide_diag *diag)
{
    const char *const fields[] = {names->selector, names->namespace_selector};

    for (size_t i = 0; i < 2; i++) {
        const char *error = tide__selector_error(tide__field(spec, fields[i]));

        if (error != NULL)
            return tide_diag_err(diag, TIDE_ERR_INVALID, "%s: %s", fields[i], error);
    }
    if (tide__field(spec, names->selector) != NULL &&
        tide__field(spec, names->namespace_selector) == NULL &&
        !tide__field_is_set(spec, "namespace"))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "%s needs either %s, where {} selects all namespaces, or namespace",
                             names->selector, names->namespace_selector);
    return TIDE_OK;
}

static enum tide_err check_classes(const struct tide_json_value *spec, struct tide_diag *diag)
{
    const struct tide_json_value *classes = tide__field_list(spec, "scrapeClasses");
    size_t default_count = 0;

    TIDE_JSON_EACH_ITEM (scrape_class, classes) {
        if (!tide__field_is_set(scrape_class, "name"))
            return tide_diag_err(diag, TIDE_ERR_INVALID, "scrapeClasses: a class has no name");
        default_count += tide__field_bool(scrape_class, "default", false);
    }
    if (default_count > 1)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "scrapeClasses: only one can be the default");
    return TIDE_OK;
}

static enum tide_err check(const struct tide_json_value *spec, struct tide_diag *diag)
{
    const struct tide_json_value *exclusions = tide__field_list(spec, "excludedFromEnforcement");
    const struct tide_slice label = tide__field_text(spec, "enforcedNamespaceLabel");
    enum tide_err err = check_classes(spec, diag);

    for (size_t kind = 0; kind < TIDE__KINDS && err == TIDE_OK; kind++)
        err = check_selectors(spec, &tide__object_kinds[kind], diag);
    if (err != TIDE_OK)
        return err;
    /* Targets lose labels that begin with two underscores, and relabeling expands a dollar sign. */
    if (tide_slice_starts(label, TIDE_SLICE("__")) ||
        tide_slice_find(label, TIDE_SLICE("$")) != SIZE_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "enforcedNamespaceLabel must be a label name such as namespace");
    TIDE_JSON_EACH_ITEM (exclusion, exclusions)
        if (!tide__field_is_set(exclusion, "resource") ||
            !tide__field_is_set(exclusion, "namespace"))
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "excludedFromEnforcement: each item needs resource and namespace");
    if (tide__field_is_set(spec, "apiserverConfig") &&
        !tide__field_is_set(spec, "apiserverConfig.host"))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "apiserverConfig needs a host");
    return TIDE_OK;
}

/* ---- Settings ---- */

static struct tide_http_client_config http_config_of(const struct tide_json_value *server)
{
    struct tide_http_client_config http = tide_http_yaml_defaults;

    http.authorization_type = tide__field_text(server, "authorization.type");
    http.credentials.path = tide__field_text(server, "authorization.credentialsFile");
    http.tls.ca.path = tide__field_text(server, "tlsConfig.caFile");
    http.tls.cert.path = tide__field_text(server, "tlsConfig.certFile");
    http.tls.key.path = tide__field_text(server, "tlsConfig.keyFile");
    http.tls.server_name = tide__field_text(server, "tlsConfig.serverName");
    http.insecure_skip_verify = tide__field_bool(server, "tlsConfig.insecureSkipVerify", false);
    return http;
}

enum tide_err tide__operator_settings_read(struct tide_slice text,
                                           struct tide_operator_settings **out,
                                           struct tide_diag *diag)
{
    struct tide_operator_settings *settings = tide_mem_new(sizeof(*settings));
    struct tide_buf json = {0};
    enum tide_err err;

    if (settings == NULL)
        return TIDE_ERR_NO_MEMORY;
    settings->reader = tide_json_reader_new();
    err = settings->reader == NULL ? TIDE_ERR_NO_MEMORY : convert(text, &json, diag);
    if (err == TIDE_OK)
        err = tide_json_read(settings->reader, tide_buf_view(&json), &settings->spec, diag);
    if (err == TIDE_OK)
        err = check(settings->spec, diag);
    tide_buf_deinit(&json);
    if (err != TIDE_OK) {
        tide_operator_settings_free(settings);
        return err;
    }
    settings->http = http_config_of(tide__field(settings->spec, "apiserverConfig"));
    *out = settings;
    return TIDE_OK;
}

enum tide_err tide_operator_settings_load(const char *path, struct tide_operator_settings **out,
                                          struct tide_diag *diag)
{
    struct tide_diag why = {""};
    struct tide_buf text = {0};
    enum tide_err err = tide_file_read(path, FILE_BYTES_MAX, &text, diag);

    if (err == TIDE_OK)
        err = tide__operator_settings_read(tide_buf_view(&text), out, &why);
    tide_buf_deinit(&text);
    return why.text[0] == '\0' ? err : tide_diag_err(diag, err, "%s: %s", path, why.text);
}

void tide_operator_settings_free(struct tide_operator_settings *settings)
{
    if (settings == NULL)
        return;
    tide_json_reader_free(settings->reader);
    tide_mem_free(settings);
}
