/* Lists of targets with labels: in the configuration, in files, and from an HTTP server. */
#include "provider_private.h"

#include "tide/base/file.h"

#include <glob.h>
#include <stdio.h>

/* Changes of files are found by reading them often. */
#define FILE_REFRESH_MS_MAX 5000
#define HTTP_REFRESH_MS_DEFAULT 60000
/* Each target has a copy of its labels. */
#define LIST_BYTES_MAX (4 * TIDE__INPUT_BYTES_MAX)

struct list {
    const struct tide_sd_configs *configs; /* NULL if it is not in the configuration. */
    struct tide_buf *group;
};

static enum tide_err read_entry(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    struct entry {
        struct tide_yaml_strings targets;
        struct tide_labels labels;
    } entry = {0};
    static const struct tide_yaml_key keys[] = {
        {"targets", tide_yaml_list, offsetof(struct entry, targets)},
        {"labels", tide_yaml_labels, offsetof(struct entry, labels)},
    };
    const struct list *list = out;
    struct tide_label_builder b;
    enum tide_err err = TIDE_YAML_KEYS(yaml, node, keys, &entry);

    if (!tide_label_builder_init(entry.labels, 1, yaml->arena, &b))
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < entry.targets.count && err == TIDE_OK; i++) {
        if (list->configs != NULL && list->configs->check_address != NULL)
            err = list->configs->check_address(yaml, node, entry.targets.list[i]);
        tide_label_builder_set(&b, TIDE_SLICE(TIDE_LABEL_ADDRESS), entry.targets.list[i]);
        tide_labels_pack(tide_label_builder_view(&b), list->group);
        if (list->group->len > LIST_BYTES_MAX)
            err = tide_yaml_fail(yaml, node, "the labels of all targets exceed %zu MiB",
                                 LIST_BYTES_MAX >> 20);
    }
    return err;
}

enum tide_err tide_sd_yaml_static(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    struct tide_buf group = {0};
    struct tide_sd_config config = {0};
    enum tide_err err;

    tide_labels_pack((struct tide_labels){0}, &group);
    err = tide_yaml_each(yaml, node, read_entry, &(struct list){out, &group});
    config.static_group = tide_arena_copy(yaml->arena, tide_buf_view(&group));
    if (err == TIDE_OK)
        err = group.failed || config.static_group.ptr == NULL
                  ? TIDE_ERR_NO_MEMORY
                  : tide__configs_add(yaml, out, &config);
    tide_buf_deinit(&group);
    return err;
}

/* Stores a list in YAML or JSON. origin is a label for all its targets, and its value is the key.
 */
static enum tide_err put_list(struct tide__provider *p, struct tide_label origin,
                              struct tide_slice text, struct tide_diag *diag)
{
    struct tide_yaml yaml = {.arena = p->labels.arena, .diag = diag};
    struct tide__group *group = tide_map_get(&p->groups, origin.value);
    const uint64_t hash = tide_hash_keyed(text);
    const struct yaml_node_s *root = NULL;
    enum tide_err err;

    if (group != NULL && group->input_hash == hash)
        return TIDE_OK;
    tide_buf_reset(&p->group);
    tide_labels_pack((struct tide_labels){&origin, 1}, &p->group);
    err = tide_yaml_open(&yaml, text, &root);
    if (err == TIDE_OK)
        err = tide_yaml_each(&yaml, root, read_entry, &(struct list){NULL, &p->group});
    tide_yaml_close(&yaml);
    if (err == TIDE_OK)
        err = tide__provider_put(p, origin.value);
    if (err == TIDE_OK) {
        group = tide_map_get(&p->groups, origin.value);
        group->input_hash = hash;
    }
    return err;
}

/* ---- Files ---- */

static enum tide_err read_file(struct tide__provider *p, const char *path, struct tide_diag *diag)
{
    const struct tide_label origin = {TIDE_SLICE("__meta_filepath"), tide_slice_str(path)};
    struct tide__group *group = tide_map_get(&p->groups, origin.value);
    struct tide_buf text = {0};
    struct tide_diag why = {""};
    enum tide_err err = tide_file_read(path, TIDE__INPUT_BYTES_MAX, &text, &why);

    if (group != NULL) /* A file that is invalid keeps its last targets. */
        group->is_listed = true;
    /* JSON is never empty, so such a file is being written. */
    if (err == TIDE_OK && text.len == 0 && tide_slice_ends(origin.value, TIDE_SLICE(".json")))
        err = tide_diag_err(&why, TIDE_ERR_INVALID, "the file is empty");
    if (err == TIDE_OK)
        err = put_list(p, origin, tide_buf_view(&text), &why);
    tide_buf_deinit(&text);
    return why.text[0] == '\0' ? err : tide_diag_err(diag, err, "%s: %s", path, why.text);
}

static enum tide_err refresh_files(struct tide__provider *p, struct tide_diag *diag)
{
    const char *pattern =
        tide_arena_printf(p->labels.arena, "%.*s", TIDE_SLICE_ARGS(p->spec.location));
    enum tide_err err = TIDE_OK;
    glob_t paths = {0};

    if (pattern == NULL || glob(pattern, 0, NULL, &paths) == GLOB_NOSPACE)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < paths.gl_pathc; i++) {
        const enum tide_err file_err = read_file(p, paths.gl_pathv[i], diag);

        err = err != TIDE_OK ? err : file_err;
    }
    globfree(&paths);
    tide__provider_sweep(p);
    return err;
}

static enum tide_err read_file_config(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                      void *out)
{
    struct fields {
        struct tide_yaml_strings files;
        int64_t refresh_ms;
    } from = {.refresh_ms = FILE_REFRESH_MS_MAX};
    static const struct tide_yaml_key keys[] = {
        {"files", tide_yaml_globs, offsetof(struct fields, files)},
        {"refresh_interval", tide_yaml_duration, offsetof(struct fields, refresh_ms)},
    };
    enum tide_err err = TIDE_YAML_KEYS(yaml, node, keys, &from);
    struct tide_sd_config config = {.specs[0] = {.refresh = refresh_files,
                                                 .refresh_ms = from.refresh_ms < FILE_REFRESH_MS_MAX
                                                                   ? from.refresh_ms
                                                                   : FILE_REFRESH_MS_MAX}};

    if (err == TIDE_OK && from.files.count == 0)
        return tide_yaml_fail(yaml, node, "file_sd_configs: there are no files");
    for (size_t i = 0; i < from.files.count && err == TIDE_OK; i++) {
        config.specs[0].location = from.files.list[i];
        err = tide__configs_add(yaml, out, &config);
    }
    return err;
}

enum tide_err tide_sd_yaml_file(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    return tide_yaml_each(yaml, node, read_file_config, out);
}

/* ---- HTTP ---- */

static enum tide_err refresh_http(struct tide__provider *p, struct tide_diag *diag)
{
    char interval[80];
    const char *const headers[] = {"Accept: application/json", interval};
    struct tide_buf body = {0};
    const struct tide_http_client_request request = {
        .url = tide_arena_printf(p->labels.arena, "%.*s", TIDE_SLICE_ARGS(p->spec.location)),
        .headers = headers,
        .header_count = 2,
        .into = &body};
    enum tide_err err;

    snprintf(interval, sizeof(interval), "X-Prometheus-Refresh-Interval-Seconds: %g",
             (double)p->spec.refresh_ms / 1000);
    err = tide__provider_get(p, request, diag);
    if (err == TIDE_OK && body.len == 0)
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "the response is empty");
    if (err == TIDE_OK)
        err = put_list(p, (struct tide_label){TIDE_SLICE("__meta_url"), p->spec.location},
                       tide_buf_view(&body), diag);
    tide_buf_deinit(&body);
    return err;
}

static enum tide_err read_http_config(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                      void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"url", tide_yaml_string, offsetof(struct tide__provider_spec, location)},
        {"refresh_interval", tide_yaml_duration, offsetof(struct tide__provider_spec, refresh_ms)},
        TIDE_HTTP_YAML_KEYS(offsetof(struct tide__provider_spec, http)),
    };
    struct tide_sd_config config = {.specs[0] = {.refresh = refresh_http,
                                                 .refresh_ms = HTTP_REFRESH_MS_DEFAULT,
                                                 .http = tide_http_yaml_defaults}};
    enum tide_err err = TIDE_YAML_KEYS(yaml, node, keys, &config.specs[0]);

    if (err == TIDE_OK)
        err = tide_http_client_config_validate(yaml, node, &config.specs[0].http);
    if (err == TIDE_OK && !tide_slice_starts(config.specs[0].location, TIDE_SLICE("http://")) &&
        !tide_slice_starts(config.specs[0].location, TIDE_SLICE("https://")))
        return tide_yaml_fail(yaml, node,
                              "http_sd_configs: url must begin with http:// or https://");
    return err == TIDE_OK ? tide__configs_add(yaml, out, &config) : err;
}

enum tide_err tide_sd_yaml_http(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    return tide_yaml_each(yaml, node, read_http_config, out);
}
