#include "config_private.h"

#include "tide/base/file.h"
#include "tide/codec/yaml.h"

#include <cyaml/cyaml.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <yaml.h>

#define CONFIG_FILE_BYTES_MAX (1u << 20)

/* ---- The schema ---- */

#define TEXT(structure, key)                                                                       \
    CYAML_FIELD_STRING_PTR(#key, CYAML_FLAG_OPTIONAL, struct structure, key, 1, 4096)
#define SWITCH(structure, key) CYAML_FIELD_BOOL(#key, CYAML_FLAG_OPTIONAL, struct structure, key)
#define LIST(structure, key, items, count, schema, min, max)                                       \
    CYAML_FIELD_SEQUENCE_COUNT(#key, CYAML_FLAG_OPTIONAL | CYAML_FLAG_POINTER, struct structure,   \
                               items, count, schema, min, max)
#define SECTION(key)                                                                               \
    CYAML_FIELD_MAPPING(#key, CYAML_FLAG_OPTIONAL, struct config_file, key, key##_fields)

static const cyaml_schema_field_t log_fields[] = {TEXT(config_file_log, level),
                                                  TEXT(config_file_log, format), CYAML_FIELD_END};
static const cyaml_schema_field_t http_fields[] = {
    TEXT(config_file_http, listen),
    TEXT(config_file_http, threads),
    TEXT(config_file_http, connections_max),
    TEXT(config_file_http, idle_timeout),
    TEXT(config_file_http, request_timeout),
    TEXT(config_file_http, drain_time),
    TEXT(config_file_http, admin),
    TEXT(config_file_http, cors_origins),
    TEXT(config_file_http, web_config_file),
    CYAML_FIELD_BOOL("tenant_required", CYAML_FLAG_OPTIONAL, struct config_file_http,
                     tenant_required),
    CYAML_FIELD_BOOL("status_flags", CYAML_FLAG_OPTIONAL, struct config_file_http, status_flags),
    CYAML_FIELD_END};
static const cyaml_schema_field_t write_fields[] = {TEXT(config_file_write, body_bytes_max),
                                                    TEXT(config_file_write, decoded_bytes_max),
                                                    TEXT(config_file_write, in_flight_bytes_max),
                                                    TEXT(config_file_write, labels_per_series_max),
                                                    TEXT(config_file_write, label_name_bytes_max),
                                                    TEXT(config_file_write, label_value_bytes_max),
                                                    CYAML_FIELD_END};
static const cyaml_schema_value_t attribute_schema = {
    CYAML_VALUE_STRING(CYAML_FLAG_POINTER, char, 1, 4096)};
static const cyaml_schema_field_t otlp_fields[] = {
    TEXT(config_file_otlp, translation_strategy),
    CYAML_FIELD_SEQUENCE("promote_resource_attributes", CYAML_FLAG_OPTIONAL | CYAML_FLAG_POINTER,
                         struct config_file_otlp, promote_resource_attributes, &attribute_schema, 0,
                         CONFIG_ATTRIBUTES_MAX),
    SWITCH(config_file_otlp, promote_all_resource_attributes),
    CYAML_FIELD_SEQUENCE("ignore_resource_attributes", CYAML_FLAG_OPTIONAL | CYAML_FLAG_POINTER,
                         struct config_file_otlp, ignore_resource_attributes, &attribute_schema, 0,
                         CONFIG_ATTRIBUTES_MAX),
    SWITCH(config_file_otlp, keep_identifying_resource_attributes),
    SWITCH(config_file_otlp, promote_scope_metadata),
    SWITCH(config_file_otlp, convert_histograms_to_nhcb),
    TEXT(config_file_otlp, delta),
    TEXT(config_file_otlp, grpc_listen),
    CYAML_FIELD_END};
static const cyaml_schema_field_t query_fields[] = {TEXT(config_file_query, timeout),
                                                    TEXT(config_file_query, lookback),
                                                    TEXT(config_file_query, max_source_resolution),
                                                    TEXT(config_file_query, concurrent_max),
                                                    TEXT(config_file_query, threads),
                                                    TEXT(config_file_query, memory_bytes_max),
                                                    TEXT(config_file_query, total_memory_bytes_max),
                                                    TEXT(config_file_query, cache_bytes_max),
                                                    TEXT(config_file_query, samples_max),
                                                    TEXT(config_file_query, series_max),
                                                    TEXT(config_file_query, slow),
                                                    SWITCH(config_file_query, use_start_timestamps),
                                                    CYAML_FIELD_END};
/* Texts of rules may be empty, and a regular expression may be long. */
#define RULE_TEXT(key)                                                                             \
    CYAML_FIELD_STRING_PTR(#key, CYAML_FLAG_OPTIONAL, struct tide_relabel_rule, key, 0,            \
                           CONFIG_FILE_BYTES_MAX)
static const cyaml_schema_value_t label_schema = {
    CYAML_VALUE_STRING(CYAML_FLAG_POINTER, char, 0, 4096)};
static const cyaml_schema_field_t rule_fields[] = {
    CYAML_FIELD_SEQUENCE("source_labels", CYAML_FLAG_OPTIONAL | CYAML_FLAG_POINTER,
                         struct tide_relabel_rule, source_labels, &label_schema, 0,
                         CONFIG_RULE_LABELS_MAX),
    RULE_TEXT(separator),
    RULE_TEXT(regex),
    RULE_TEXT(modulus),
    RULE_TEXT(target_label),
    RULE_TEXT(replacement),
    RULE_TEXT(action),
    CYAML_FIELD_END};
static const cyaml_schema_value_t rule_schema = {
    CYAML_VALUE_MAPPING(CYAML_FLAG_DEFAULT, struct tide_relabel_rule, rule_fields)};
/* A tenant may have an empty name, so that its series are not merged. */
static const cyaml_schema_field_t ha_fields[] = {
    CYAML_FIELD_STRING_PTR("replica_label", CYAML_FLAG_OPTIONAL, struct config_file_ha,
                           replica_label, 0, 4096),
    CYAML_FIELD_STRING_PTR("cluster_label", CYAML_FLAG_OPTIONAL, struct config_file_ha,
                           cluster_label, 0, 4096),
    CYAML_FIELD_END};
static const cyaml_schema_field_t selector_fields[] = {
    CYAML_FIELD_STRING_PTR("match", CYAML_FLAG_DEFAULT, struct config_file_selector, match, 1,
                           4096),
    CYAML_FIELD_STRING_PTR("retention", CYAML_FLAG_DEFAULT, struct config_file_selector, retention,
                           1, 64),
    CYAML_FIELD_END};
static const cyaml_schema_value_t selector_schema = {
    CYAML_VALUE_MAPPING(CYAML_FLAG_DEFAULT, struct config_file_selector, selector_fields)};
static const cyaml_schema_field_t blocked_fields[] = {
    CYAML_FIELD_STRING_PTR("pattern", CYAML_FLAG_DEFAULT, struct config_file_blocked, pattern, 1,
                           65536),
    SWITCH(config_file_blocked, regex), CYAML_FIELD_END};
static const cyaml_schema_value_t blocked_schema = {
    CYAML_VALUE_MAPPING(CYAML_FLAG_DEFAULT, struct config_file_blocked, blocked_fields)};
/* The lists of a tenant replace those for all tenants. An empty one would look like none, and the
 * common list would apply: it is refused. */
static const cyaml_schema_field_t tenant_fields[] = {
    CYAML_FIELD_STRING_PTR("name", CYAML_FLAG_DEFAULT, struct config_file_tenant, name, 1, 4096),
    TEXT(config_file_tenant, retention),
    TEXT(config_file_tenant, retention_5m),
    TEXT(config_file_tenant, retention_1h),
    TEXT(config_file_tenant, retention_bytes),
    LIST(config_file_tenant, retention_selectors, retention_selectors.list,
         retention_selectors.count, &selector_schema, 1, CONFIG_SELECTORS_MAX),
    TEXT(config_file_tenant, series_max),
    TEXT(config_file_tenant, series_per_metric_max),
    TEXT(config_file_tenant, samples_per_s_max),
    TEXT(config_file_tenant, samples_burst_max),
    TEXT(config_file_tenant, labels_per_series_max),
    TEXT(config_file_tenant, label_name_bytes_max),
    TEXT(config_file_tenant, label_value_bytes_max),
    TEXT(config_file_tenant, query_concurrent_max),
    TEXT(config_file_tenant, query_threads),
    TEXT(config_file_tenant, query_memory_bytes_max),
    TEXT(config_file_tenant, query_samples_max),
    TEXT(config_file_tenant, query_series_max),
    TEXT(config_file_tenant, query_range_max),
    LIST(config_file_tenant, blocked_queries, blocked_queries.list, blocked_queries.count,
         &blocked_schema, 1, CONFIG_BLOCKED_MAX),
    CYAML_FIELD_SEQUENCE("write_relabel_configs", CYAML_FLAG_OPTIONAL | CYAML_FLAG_POINTER,
                         struct config_file_tenant, write_relabel_configs, &rule_schema, 0,
                         CONFIG_RULES_MAX),
    CYAML_FIELD_MAPPING("ha", CYAML_FLAG_OPTIONAL, struct config_file_tenant, ha, ha_fields),
    CYAML_FIELD_END};
static const cyaml_schema_value_t tenant_schema = {
    CYAML_VALUE_MAPPING(CYAML_FLAG_DEFAULT, struct config_file_tenant, tenant_fields)};
static const cyaml_schema_field_t limits_fields[] = {
    CYAML_FIELD_SEQUENCE("tenants", CYAML_FLAG_OPTIONAL | CYAML_FLAG_POINTER,
                         struct config_file_limits, tenants, &tenant_schema, 0, CONFIG_TENANTS_MAX),
    TEXT(config_file_limits, tenants_max),
    TEXT(config_file_limits, series_per_tenant_max),
    TEXT(config_file_limits, series_per_metric_max),
    TEXT(config_file_limits, samples_per_s_max),
    TEXT(config_file_limits, samples_burst_max),
    TEXT(config_file_limits, exemplars_per_tenant_max),
    TEXT(config_file_limits, ahead_max),
    TEXT(config_file_limits, query_range_max),
    LIST(config_file_limits, blocked_queries, blocked_queries.list, blocked_queries.count,
         &blocked_schema, 0, CONFIG_BLOCKED_MAX),
    CYAML_FIELD_END};
static const cyaml_schema_field_t metrics_fields[] = {TEXT(config_file_metrics, interval),
                                                      CYAML_FIELD_END};
static const cyaml_schema_field_t tracing_fields[] = {TEXT(config_file_tracing, endpoint),
                                                      TEXT(config_file_tracing, sample_percent),
                                                      CYAML_FIELD_END};
static const cyaml_schema_field_t storage_fields[] = {
    TEXT(config_file_storage, checkpoint_log_bytes), TEXT(config_file_storage, disk_free_bytes_min),
    TEXT(config_file_storage, copy_bytes_per_s), TEXT(config_file_storage, memory_bytes_max),
    CYAML_FIELD_END};
static const cyaml_schema_field_t s3_fields[] = {
    TEXT(config_file_s3, endpoint),
    TEXT(config_file_s3, region),
    TEXT(config_file_s3, access_key),
    TEXT(config_file_s3, secret_key),
    CYAML_FIELD_BOOL("path_style", CYAML_FLAG_OPTIONAL, struct config_file_s3, path_style),
    CYAML_FIELD_END};
static const cyaml_schema_field_t blocks_fields[] = {
    TEXT(config_file_blocks, store),
    TEXT(config_file_blocks, after),
    TEXT(config_file_blocks, cache_bytes_max),
    TEXT(config_file_blocks, compaction_concurrency),
    TEXT(config_file_blocks, merge_bytes_per_s),
    CYAML_FIELD_BOOL("downsample", CYAML_FLAG_OPTIONAL, struct config_file_blocks, downsample),
    TEXT(config_file_blocks, retention_5m),
    TEXT(config_file_blocks, retention_1h),
    CYAML_FIELD_MAPPING("s3", CYAML_FLAG_OPTIONAL, struct config_file_blocks, s3, s3_fields),
    CYAML_FIELD_END};
static const cyaml_schema_value_t seed_schema = {
    CYAML_VALUE_STRING(CYAML_FLAG_POINTER, char, 1, TIDE_CLUSTER_ADDRESS_BYTES - 1)};
static const cyaml_schema_value_t name_schema = {
    CYAML_VALUE_STRING(CYAML_FLAG_POINTER, char, 1, 1024)};
static const cyaml_schema_field_t client_names_fields[] = {
    CYAML_FIELD_SEQUENCE("ingester", CYAML_FLAG_OPTIONAL | CYAML_FLAG_POINTER,
                         struct config_file_names, ingester, &name_schema, 0, CONFIG_NAMES_MAX),
    CYAML_FIELD_SEQUENCE("operator", CYAML_FLAG_OPTIONAL | CYAML_FLAG_POINTER,
                         struct config_file_names, operator, & name_schema, 0, CONFIG_NAMES_MAX),
    CYAML_FIELD_SEQUENCE("other", CYAML_FLAG_OPTIONAL | CYAML_FLAG_POINTER,
                         struct config_file_names, other, &name_schema, 0, CONFIG_NAMES_MAX),
    CYAML_FIELD_END};
static const cyaml_schema_field_t tls_fields[] = {
    TEXT(config_file_tls, ca),
    TEXT(config_file_tls, cert),
    TEXT(config_file_tls, key),
    TEXT(config_file_tls, server_name),
    CYAML_FIELD_MAPPING("client_names", CYAML_FLAG_OPTIONAL, struct config_file_tls, client_names,
                        client_names_fields),
    CYAML_FIELD_END};
static const cyaml_schema_field_t cluster_fields[] = {
    CYAML_FIELD_SEQUENCE("seeds", CYAML_FLAG_OPTIONAL | CYAML_FLAG_POINTER,
                         struct config_file_cluster, seeds, &seed_schema, 0, CONFIG_SEEDS_MAX),
    TEXT(config_file_cluster, listen),
    TEXT(config_file_cluster, stream_port),
    TEXT(config_file_cluster, advertise),
    CYAML_FIELD_STRING_PTR("zone", CYAML_FLAG_OPTIONAL, struct config_file_cluster, zone, 0,
                           TIDE_CLUSTER_ZONE_BYTES),
    TEXT(config_file_cluster, replication),
    TEXT(config_file_cluster, dead_after),
    TEXT(config_file_cluster, moves_max),
    TEXT(config_file_cluster, node_moves_max),
    TEXT(config_file_cluster, join_token_file),
    CYAML_FIELD_MAPPING("tls", CYAML_FLAG_OPTIONAL, struct config_file_cluster, tls, tls_fields),
    CYAML_FIELD_END};
static const cyaml_schema_field_t file_fields[] = {
    TEXT(config_file, data_dir),
    TEXT(config_file, shards),
    TEXT(config_file, retention),
    TEXT(config_file, retention_bytes),
    LIST(config_file, retention_selectors, retention_selectors.list, retention_selectors.count,
         &selector_schema, 0, CONFIG_SELECTORS_MAX),
    TEXT(config_file, format_after),
    CYAML_FIELD_SEQUENCE("write_relabel_configs", CYAML_FLAG_OPTIONAL | CYAML_FLAG_POINTER,
                         struct config_file, write_relabel_configs, &rule_schema, 0,
                         CONFIG_RULES_MAX),
    SECTION(ha),
    SECTION(log),
    SECTION(http),
    SECTION(write),
    SECTION(otlp),
    SECTION(query),
    SECTION(limits),
    SECTION(metrics),
    SECTION(tracing),
    SECTION(storage),
    SECTION(blocks),
    CYAML_FIELD_IGNORE("ruler", CYAML_FLAG_OPTIONAL), /* The ruler reads it: tide/ruler/ruler.h. */
    TEXT(config_file, role),
    CYAML_FIELD_MAPPING_PTR("cluster", CYAML_FLAG_OPTIONAL, struct config_file, cluster,
                            cluster_fields),
    CYAML_FIELD_END};
static const cyaml_schema_value_t file_schema = {
    CYAML_VALUE_MAPPING(CYAML_FLAG_POINTER, struct config_file, file_fields)};

/* ---- Reading ---- */

struct yaml_complaints {
    char text[384];
    size_t len;
};

/* libcyaml tells what is wrong, and then where, in several lines: they become one. */
static void yaml_log(cyaml_log_t level, void *context, const char *format, va_list args)
{
    struct yaml_complaints *complaints = context;
    char *at = complaints->text + complaints->len;
    size_t room = sizeof(complaints->text) - complaints->len;
    int n;

    (void)level;
    if (room <= 3)
        return;
    if (complaints->len > 0) {
        memcpy(at, "; ", 3);
        at += 2;
        room -= 2;
        complaints->len += 2;
    }
    n = vsnprintf(at, room, format, args);
    if (n < 0)
        return;
    complaints->len += (size_t)n < room ? (size_t)n : room - 1;
    while (complaints->len > 0 && strchr("\n ", complaints->text[complaints->len - 1]) != NULL)
        complaints->text[--complaints->len] = '\0';
}

static const struct cyaml_config *yaml_config(struct yaml_complaints *complaints,
                                              struct cyaml_config *out)
{
    *out = (struct cyaml_config){.log_fn = yaml_log,
                                 .log_ctx = complaints,
                                 .log_level = CYAML_LOG_ERROR,
                                 .mem_fn = cyaml_mem,
                                 .flags = CYAML_CFG_DEFAULT};
    return out;
}

/* ---- YAML that libcyaml lacks ---- */

/* Writes a document again without aliases, merge keys and empty sections. Each text stays in its
 * line, so that libcyaml's messages name the lines of the file. */
struct rewriter {
    struct tide_yaml yaml;
    struct tide_buf text;
    size_t line;       /* The current one of the text, from 0. */
    enum tide_err err; /* Of the first unknown key. libcyaml would name the line before it. */
};

static void write_quoted(struct tide_slice text, struct tide_buf *out)
{
    tide_buf_byte(out, '"');
    for (size_t i = 0; i < text.len; i++) {
        const uint8_t c = text.ptr[i];

        if (c == 0xc2 && i + 1 < text.len && text.ptr[i + 1] < 0xa0) /* U+0080 to U+009F. */
            tide_buf_printf(out, "\\x%02x", text.ptr[++i]);
        else if (c < 0x20 || c == 0x7f)
            tide_buf_printf(out, "\\x%02x", c);
        else
            tide_buf_printf(out, "%s%c", c == '"' || c == '\\' ? "\\" : "", c);
    }
    tide_buf_byte(out, '"');
}

/* Returns the schema of the value of a key, or NULL if it is not known. */
static const cyaml_schema_value_t *schema_of(const cyaml_schema_value_t *mapping,
                                             const yaml_node_t *key)
{
    if (mapping == NULL || mapping->type != CYAML_MAPPING || key->type != YAML_SCALAR_NODE)
        return NULL;
    for (const cyaml_schema_field_t *field = mapping->mapping.fields; field->key != NULL; field++)
        if (strcmp(field->key, (const char *)key->data.scalar.value) == 0)
            return &field->value;
    return NULL;
}

/* Returns whether a key without a value means the same as no key. That is not so for texts, nor for
 * lists that must have items: a value that was forgotten there could delete data. */
static bool may_be_empty(const cyaml_schema_value_t *schema)
{
    return schema != NULL && (schema->type == CYAML_MAPPING ||
                              (schema->type == CYAML_SEQUENCE && schema->sequence.min == 0));
}

static void go_to_line(struct rewriter *r, const yaml_node_t *node)
{
    for (; r->line < node->start_mark.line; r->line++)
        tide_buf_byte(&r->text, '\n');
}

/* schema may be NULL. */
static void rewrite(struct rewriter *r, const yaml_node_t *node, const cyaml_schema_value_t *schema)
{
    if (node->type == YAML_SCALAR_NODE) {
        write_quoted((struct tide_slice){node->data.scalar.value, node->data.scalar.length},
                     &r->text);
    } else if (node->type == YAML_SEQUENCE_NODE) {
        const bool is_known = schema != NULL && schema->type == CYAML_SEQUENCE;

        tide_buf_byte(&r->text, '[');
        for (size_t i = 0; &node->data.sequence.items.start[i] < node->data.sequence.items.top;
             i++) {
            const yaml_node_t *item = tide_yaml_item(&r->yaml, node, i);

            go_to_line(r, item);
            rewrite(r, item, is_known ? schema->sequence.entry : NULL);
            tide_buf_byte(&r->text, ',');
        }
        tide_buf_byte(&r->text, ']');
    } else {
        tide_buf_byte(&r->text, '{');
        for (size_t i = 0; &node->data.mapping.pairs.start[i] < node->data.mapping.pairs.top; i++) {
            const yaml_node_t *key;
            const yaml_node_t *value = tide_yaml_pair(&r->yaml, node, i, &key);

            if (r->err == TIDE_OK && schema != NULL && schema->type == CYAML_MAPPING &&
                key->type == YAML_SCALAR_NODE && schema_of(schema, key) == NULL)
                r->err = tide_yaml_fail(&r->yaml, key, "unknown key \"%.100s\"",
                                        (const char *)key->data.scalar.value);
            if (tide_yaml_is_null(value) && may_be_empty(schema_of(schema, key)))
                continue;
            go_to_line(r, key);
            rewrite(r, key, NULL);
            tide_buf_str(&r->text, ": ");
            rewrite(r, value, schema_of(schema, key));
            tide_buf_byte(&r->text, ',');
        }
        tide_buf_byte(&r->text, '}');
    }
}

/* ---- The file ---- */

static enum tide_err load(struct tide_slice text, struct config_file **out, struct tide_diag *diag)
{
    struct yaml_complaints complaints = {{0}, 0};
    struct rewriter r = {.yaml = {.diag = diag}};
    struct cyaml_config config;
    const yaml_node_t *root;
    enum tide_err err = tide_yaml_open(&r.yaml, text, &root);

    if (err == TIDE_OK && !tide_yaml_is_null(root)) {
        rewrite(&r, root, &file_schema);
        err = r.err != TIDE_OK ? r.err : tide_buf_ok(&r.text);
    }
    if (err == TIDE_OK && r.text.len > 0) {
        const cyaml_err_t failure =
            cyaml_load_data(r.text.ptr, r.text.len, yaml_config(&complaints, &config), &file_schema,
                            (cyaml_data_t **)out, NULL);

        if (failure != CYAML_OK)
            err = tide_diag_err(diag, TIDE_ERR_INVALID, "%s",
                                complaints.len > 0 ? complaints.text : cyaml_strerror(failure));
    }
    tide_yaml_close(&r.yaml);
    tide_buf_deinit(&r.text);
    return err;
}

/* Puts the directory of the configuration file before a relative path, which may be NULL. */
static enum tide_err resolve(const char *config_path, char **path)
{
    const char *slash = strrchr(config_path, '/');
    size_t folder_len, bytes;
    char *whole;

    if (*path == NULL || (*path)[0] == '/' || slash == NULL)
        return TIDE_OK;
    folder_len = (size_t)(slash - config_path) + 1;
    bytes = strlen(*path) + 1;
    whole = cyaml_mem(NULL, *path, folder_len + bytes);
    if (whole == NULL)
        return TIDE_ERR_NO_MEMORY;
    memmove(whole + folder_len, whole, bytes);
    memcpy(whole, config_path, folder_len);
    *path = whole;
    return TIDE_OK;
}

/* Resolves the paths of all files that are read. Directories of data are not among them: like the
 * flags for them, they start at the working directory. */
static enum tide_err resolve_all(const char *config_path, struct config_file *file)
{
    enum tide_err err = resolve(config_path, &file->http.web_config_file);

    if (file->cluster != NULL) {
        char **const paths[] = {&file->cluster->join_token_file, &file->cluster->tls.ca,
                                &file->cluster->tls.cert, &file->cluster->tls.key};

        for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]) && err == TIDE_OK; i++)
            err = resolve(config_path, paths[i]);
    }
    return err;
}

enum tide_err config_file_read(const char *path, struct config_file **out, struct tide_diag *diag)
{
    struct tide_diag why = {{0}};
    struct tide_buf text = {0};
    enum tide_err err = tide_file_read(path, CONFIG_FILE_BYTES_MAX, &text, diag);

    if (err == TIDE_OK)
        err = load(tide_buf_view(&text), out, &why);
    if (err == TIDE_OK && *out != NULL)
        err = resolve_all(path, *out);
    tide_buf_deinit(&text);
    return why.text[0] == '\0' ? err : tide_diag_err(diag, err, "%s: %s", path, why.text);
}

void config_file_free(struct config_file *file)
{
    struct yaml_complaints complaints = {{0}, 0};
    struct cyaml_config yaml;

    if (file != NULL)
        cyaml_free(yaml_config(&complaints, &yaml), &file_schema, file, 0);
}

/* ---- Lists in settings ---- */

/* Memory of an arena, whose size must be known to enlarge it. */
struct piece {
    size_t bytes;
    max_align_t memory[];
};

/* Implements cyaml_mem_fn_t. */
static void *arena_mem(void *arena, void *memory, size_t bytes)
{
    struct piece *piece =
        bytes == 0 ? NULL : tide_arena_alloc(arena, offsetof(struct piece, memory) + bytes);
    const struct piece *before =
        memory == NULL ? NULL
                       : (const void *)((const char *)memory - offsetof(struct piece, memory));

    if (piece == NULL)
        return NULL;
    piece->bytes = bytes;
    if (before != NULL)
        memcpy(piece->memory, memory, before->bytes < bytes ? before->bytes : bytes);
    return piece->memory;
}

/* The lists that may be in settings. Each item is a mapping of texts and switches. */
static const struct {
    cyaml_schema_value_t list;
    const char *example;
} lists[] = {
    [CONFIG_SELECTORS] = {{CYAML_VALUE_SEQUENCE(CYAML_FLAG_POINTER, struct config_file_selector,
                                                &selector_schema, 0, CONFIG_SELECTORS_MAX)},
                          "[{match: '{a=\"b\"}', retention: 3d}]"},
    [CONFIG_BLOCKED] = {{CYAML_VALUE_SEQUENCE(CYAML_FLAG_POINTER, struct config_file_blocked,
                                              &blocked_schema, 0, CONFIG_BLOCKED_MAX)},
                        "[{pattern: 'topk.*', regex: true}]"},
};
/* All of them have the form of this structure. */
struct list {
    char *items;
    unsigned count;
};

enum tide_err config_list_read(enum config_list kind, const char *key, const char *text,
                               struct tide_arena *arena, void *out, struct tide_diag *diag)
{
    struct yaml_complaints complaints = {{0}, 0};
    struct cyaml_config yaml;
    struct list list = {NULL, 0};
    cyaml_err_t err;

    yaml_config(&complaints, &yaml);
    yaml.mem_fn = arena_mem;
    yaml.mem_ctx = arena;
    err = cyaml_load_data((const uint8_t *)text, strlen(text), &yaml, &lists[kind].list,
                          (cyaml_data_t **)&list.items, &list.count);
    if (err != CYAML_OK)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "%s: %s; an example of the form is %s", key,
                             complaints.len > 0 ? complaints.text : cyaml_strerror(err),
                             lists[kind].example);
    memcpy(out, &list, sizeof(list));
    return TIDE_OK;
}

/* Writes a field, unless it has its default value. */
static void write_field(const cyaml_schema_field_t *field, const char *item, bool first,
                        struct tide_buf *out)
{
    const char *text = NULL;
    bool on = false;

    if (field->value.type == CYAML_BOOL)
        memcpy(&on, item + field->data_offset, sizeof(on));
    else
        memcpy(&text, item + field->data_offset, sizeof(text));
    if (text == NULL && !on)
        return;
    tide_buf_printf(out, "%s%s: ", first ? "" : ", ", field->key);
    if (on)
        tide_buf_str(out, "true");
    else
        write_quoted(tide_slice_str(text), out);
}

void config_list_write(enum config_list kind, const void *from, struct tide_buf *out)
{
    const cyaml_schema_value_t *item = lists[kind].list.sequence.entry;
    struct list list;

    memcpy(&list, from, sizeof(list));
    tide_buf_byte(out, '[');
    for (unsigned i = 0; i < list.count; i++) {
        tide_buf_str(out, i > 0 ? ", {" : "{");
        for (const cyaml_schema_field_t *field = item->mapping.fields; field->key != NULL; field++)
            write_field(field, list.items + (size_t)i * item->data_size,
                        field == item->mapping.fields, out);
        tide_buf_byte(out, '}');
    }
    tide_buf_byte(out, ']');
}

/* ---- Comparing ---- */

static unsigned count_of(const cyaml_schema_field_t *field, const char *data)
{
    unsigned count = 0;

    if (field->value.type == CYAML_SEQUENCE)
        memcpy(&count, data + field->count_offset, sizeof(count));
    return count;
}

/* Appends text that is the same for equal values only. count: of the items of a sequence. */
static void value_write(const cyaml_schema_value_t *schema, const char *data, unsigned count,
                        struct tide_buf *out)
{
    if ((schema->flags & CYAML_FLAG_POINTER) != 0)
        memcpy(&data, data, sizeof(data));
    tide_buf_byte(out, data != NULL);
    if (data == NULL)
        return;
    if (schema->type == CYAML_STRING) {
        tide_buf_add(out, data, strlen(data) + 1);
    } else if (schema->type == CYAML_MAPPING) {
        for (const cyaml_schema_field_t *field = schema->mapping.fields; field->key != NULL;
             field++)
            value_write(&field->value, data + field->data_offset, count_of(field, data), out);
    } else if (schema->type == CYAML_SEQUENCE) {
        const cyaml_schema_value_t *item = schema->sequence.entry;
        const size_t item_bytes =
            (item->flags & CYAML_FLAG_POINTER) != 0 ? sizeof(void *) : item->data_size;

        for (unsigned i = 0; i < count; i++)
            value_write(item, data + i * item_bytes, 0, out);
    } else {
        tide_buf_add(out, data, schema->data_size);
    }
}

static bool differs(const cyaml_schema_field_t *field, const char *a, const char *b)
{
    struct tide_buf text_a = {0}, text_b = {0};
    bool differs;

    value_write(&field->value, a + field->data_offset, count_of(field, a), &text_a);
    value_write(&field->value, b + field->data_offset, count_of(field, b), &text_b);
    differs = !tide_slice_eq(tide_buf_view(&text_a), tide_buf_view(&text_b));
    tide_buf_deinit(&text_a);
    tide_buf_deinit(&text_b);
    return differs;
}

static void fields_compare(const cyaml_schema_field_t *fields, const char *prefix, const char *a,
                           const char *b, void (*changed)(void *context, const char *key),
                           void *context)
{
    for (const cyaml_schema_field_t *field = fields; field->key != NULL; field++) {
        const bool section =
            field->value.type == CYAML_MAPPING && (field->value.flags & CYAML_FLAG_POINTER) == 0;
        char key[128];

        snprintf(key, sizeof(key), "%s%s%s", prefix, prefix[0] == '\0' ? "" : ".", field->key);
        if (section)
            fields_compare(field->value.mapping.fields, key, a + field->data_offset,
                           b + field->data_offset, changed, context);
        else if (differs(field, a, b))
            changed(context, key);
    }
}

void config_file_compare(const struct config_file *a, const struct config_file *b,
                         void (*changed)(void *context, const char *key), void *context)
{
    static const struct config_file nothing;

    fields_compare(file_fields, "", (const char *)(a != NULL ? a : &nothing),
                   (const char *)(b != NULL ? b : &nothing), changed, context);
}
