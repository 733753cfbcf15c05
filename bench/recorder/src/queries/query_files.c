#include "query_files_private.h"

#include "dashboard_schema_private.h"
#include "tide/base/file.h"
#include "tide/base/user_text.h"
#include "tide/codec/yaml.h"

#include <glob.h>
#include <stdio.h>
#include <sys/stat.h>

#define FILE_BYTES_MAX ((size_t)64 << 20)
#define PATTERN_BYTES_MAX 4096

/* Appends what the text of a file has to a list. */
typedef enum tide_err file_reader(struct tide_slice text, json_t *list, struct tide_diag *diag);

static enum tide_err append(json_t *list, json_t *item)
{
    return json_array_append_new(list, item) == 0 ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}

/* Calls `read` for each document of a YAML text, or for its items if it is a Kubernetes list. */
static enum tide_err read_resources(struct tide_slice text, tide_yaml_reader *read, json_t *list,
                                    struct tide_diag *diag)
{
    struct tide_yaml yaml = {.arena = tide_arena_new(0), .diag = diag, .reads_all_documents = true};
    const struct yaml_node_s *root = NULL;
    enum tide_err err =
        yaml.arena == NULL ? TIDE_ERR_NO_MEMORY : tide_yaml_open(&yaml, text, &root);

    while (err == TIDE_OK && root != NULL) {
        const struct yaml_node_s *items = tide_yaml_member(&yaml, root, "items");

        err = items != NULL ? tide_yaml_each(&yaml, items, read, list) : read(&yaml, root, list);
        if (err == TIDE_OK)
            err = tide_yaml_next(&yaml, &root);
    }
    tide_yaml_close(&yaml);
    tide_arena_free(yaml.arena);
    return err;
}

/* ---- Rules ---- */

/* Gets a member that must be there as a JSON string. */
static enum tide_err read_text(struct tide_yaml *yaml, const struct yaml_node_s *node,
                               const char *key, json_t **out)
{
    const struct yaml_node_s *member = tide_yaml_member(yaml, node, key);
    struct tide_slice text;
    enum tide_err err;

    if (member == NULL)
        return tide_yaml_fail(yaml, node, "%s is missing", key);
    err = tide_yaml_string(yaml, member, &text);
    if (err == TIDE_OK)
        *out = json_stringn(text.len > 0 ? (const char *)text.ptr : "", text.len);
    return err;
}

static enum tide_err read_rule(struct tide_yaml *yaml, const struct yaml_node_s *node, void *rules)
{
    const bool is_alert = tide_yaml_member(yaml, node, "alert") != NULL;
    json_t *name = NULL, *query = NULL;
    enum tide_err err = read_text(yaml, node, is_alert ? "alert" : "record", &name);

    if (err == TIDE_OK)
        err = read_text(yaml, node, "expr", &query);
    if (err == TIDE_OK)
        err = append(rules, json_pack("{s:O,s:O}", "name", name, "query", query));
    json_decref(name);
    json_decref(query);
    return err;
}

static enum tide_err read_group(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                void *groups)
{
    const struct yaml_node_s *interval = tide_yaml_member(yaml, node, "interval");
    json_t *name = NULL, *rules = json_array();
    int64_t interval_ms = 0;
    enum tide_err err = read_text(yaml, node, "name", &name);

    if (err == TIDE_OK && interval != NULL)
        err = tide_yaml_duration(yaml, interval, &interval_ms);
    if (err == TIDE_OK)
        err = tide_yaml_each(yaml, tide_yaml_member(yaml, node, "rules"), read_rule, rules);
    if (err == TIDE_OK)
        err = append(groups, json_pack("{s:O,s:f,s:O}", "name", name, "interval",
                                       (double)interval_ms / 1000, "rules", rules));
    json_decref(name);
    json_decref(rules);
    return err;
}

static enum tide_err read_groups(struct tide_yaml *yaml, const struct yaml_node_s *resource,
                                 void *groups)
{
    const struct yaml_node_s *spec = tide_yaml_member(yaml, resource, "spec");

    return tide_yaml_each(yaml, tide_yaml_member(yaml, spec != NULL ? spec : resource, "groups"),
                          read_group, groups);
}

static enum tide_err read_rule_file(struct tide_slice text, json_t *groups, struct tide_diag *diag)
{
    return read_resources(text, read_groups, groups, diag);
}

/* ---- Dashboards ---- */

/* JSON that is no dashboard is skipped. */
static enum tide_err read_json(struct tide_slice text, json_t *dashboards, struct tide_diag *diag)
{
    json_error_t error;
    json_t *root = json_loadb((const char *)text.ptr, text.len, 0, &error);

    if (root == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "line %d of the JSON: %s", error.line,
                             error.text);
    if (tide__dashboard_unwrap(root) != NULL)
        return append(dashboards, root);
    json_decref(root);
    return TIDE_OK;
}

static enum tide_err read_embedded(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                   json_t *dashboards)
{
    struct tide_diag cause = {""};
    struct tide_slice text;
    enum tide_err err = tide_yaml_string(yaml, node, &text);

    if (err != TIDE_OK)
        return err;
    err = read_json(text, dashboards, &cause);
    return err == TIDE_ERR_INVALID ? tide_yaml_fail(yaml, node, "%s", cause.text) : err;
}

/* Reads a GrafanaDashboard, or the keys of a ConfigMap that end in .json. */
static enum tide_err read_dashboard_resource(struct tide_yaml *yaml,
                                             const struct yaml_node_s *resource, void *dashboards)
{
    const struct yaml_node_s *json =
        tide_yaml_member(yaml, tide_yaml_member(yaml, resource, "spec"), "json");
    const struct yaml_node_s *data = tide_yaml_member(yaml, resource, "data");
    size_t count = 0;
    enum tide_err err;

    if (json != NULL)
        return read_embedded(yaml, json, dashboards);
    err = tide_yaml_pairs(yaml, data, &count);
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        const struct yaml_node_s *key, *value = tide_yaml_pair(yaml, data, i, &key);
        struct tide_slice name;

        if (tide_yaml_scalar(key, &name) && tide_slice_ends(name, TIDE_SLICE(".json")))
            err = read_embedded(yaml, value, dashboards);
    }
    return err;
}

static enum tide_err read_dashboard_file(struct tide_slice text, json_t *dashboards,
                                         struct tide_diag *diag)
{
    size_t first = 0;

    while (first < text.len && text.ptr[first] <= ' ')
        first++;
    if (first < text.len && text.ptr[first] == '{')
        return read_json(text, dashboards, diag);
    return read_resources(text, read_dashboard_resource, dashboards, diag);
}

/* ---- Files ---- */

static enum tide_err read_file(const char *path, file_reader *read, json_t *list,
                               struct tide_diag *diag)
{
    struct tide_diag cause = {""};
    struct tide_buf text = {0};
    enum tide_err err = tide_user_text_read(path, FILE_BYTES_MAX, &text, diag);

    if (err == TIDE_OK && text.len > 0) {
        err = read(tide_buf_view(&text), list, &cause);
        if (err != TIDE_OK)
            tide_diag_set(diag, "%s: %s", path, cause.text);
    }
    tide_buf_deinit(&text);
    return err;
}

static void find_files(const char *given, glob_t *out)
{
    static const char *const suffixes[] = {"json", "yaml", "yml"};
    struct stat status;

    if (stat(given, &status) != 0 || !S_ISDIR(status.st_mode)) {
        (void)glob(given, 0, NULL, out);
        return;
    }
    for (size_t i = 0; i < sizeof(suffixes) / sizeof(suffixes[0]); i++) {
        char pattern[PATTERN_BYTES_MAX];

        (void)snprintf(pattern, sizeof(pattern), "%s/*.%s", given, suffixes[i]);
        (void)glob(pattern, i > 0 ? GLOB_APPEND : 0, NULL, out);
    }
}

static enum tide_err read_all(const struct tide_option_texts *given, const char *what,
                              file_reader *read, json_t *list, struct tide_diag *diag)
{
    enum tide_err err = list == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < given->count; i++) {
        const size_t before = json_array_size(list);
        glob_t paths = {0};

        find_files(given->items[i], &paths);
        if (paths.gl_pathc == 0)
            err = tide_diag_err(diag, TIDE_ERR_INVALID, "no file matches %s", given->items[i]);
        for (size_t k = 0; err == TIDE_OK && k < paths.gl_pathc; k++)
            err = read_file(paths.gl_pathv[k], read, list, diag);
        if (err == TIDE_OK && json_array_size(list) == before)
            err = tide_diag_err(diag, TIDE_ERR_INVALID, "%s has no %s", given->items[i], what);
        globfree(&paths);
    }
    return err;
}

enum tide_err tide__query_files_read(const struct tide_option_texts *rules,
                                     const struct tide_option_texts *dashboards,
                                     struct query_files *out, struct tide_diag *diag)
{
    enum tide_err err;

    *out = (struct query_files){.groups = json_array(), .dashboards = json_array()};
    err = read_all(rules, "rule groups", read_rule_file, out->groups, diag);
    if (err != TIDE_OK)
        return err;
    return read_all(dashboards, "dashboards", read_dashboard_file, out->dashboards, diag);
}

void tide__query_files_deinit(struct query_files *files)
{
    json_decref(files->groups);
    json_decref(files->dashboards);
}
