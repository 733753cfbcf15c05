/* Lists of targets with labels: in the configuration, in files, and from an HTTP server. */
#include "provider_private.h"

#include "tide/base/ascii.h"
#include "tide/base/assert.h"
#include "tide/base/file.h"
#include "tide/base/text.h"

#include <glob.h>
#include <stdio.h>

/* Changes of files are found by reading them often. */
#define FILE_REFRESH_MS_MAX 5000
#define HTTP_REFRESH_MS_DEFAULT 60000
/* Each target has a copy of its labels. */
#define LIST_BYTES_MAX TIDE__INPUT_BYTES_MAX
/* A few bytes of text make a target of about 1 KiB, or a parsed value of 40 bytes. */
#define LIST_TARGETS_MAX 100000u
#define JSON_VALUES_MAX 4000000u
/* Limits the labels of one entry. Keeping them sorted takes quadratic time. */
#define JSON_LABELS_MAX 1000u

struct list {
    const struct tide_sd_configs *configs; /* NULL if it is not in the configuration. */
    struct tide_buf *group;
    size_t target_count;
};

/* Appends a target with the labels of b. Returns what is wrong, or NULL. */
static const char *add_target(struct list *list, struct tide_label_builder *b,
                              struct tide_slice address)
{
    tide_label_builder_set(b, TIDE_SLICE(TIDE_LABEL_ADDRESS), address);
    tide_labels_pack(tide_label_builder_view(b), list->group);
    return ++list->target_count > LIST_TARGETS_MAX || list->group->len > LIST_BYTES_MAX
               ? "a list may have 100,000 targets, with 64 MiB of labels"
               : NULL;
}

/* ---- YAML ---- */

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
    struct list *list = out;
    struct tide_label_builder b;
    enum tide_err err = TIDE_YAML_KEYS(yaml, node, keys, &entry);

    if (!tide_label_builder_init(entry.labels, 1, yaml->arena, &b))
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < entry.targets.count && err == TIDE_OK; i++) {
        const char *why = add_target(list, &b, entry.targets.list[i]);

        if (why != NULL)
            err = tide_yaml_fail(yaml, node, "%s", why);
        else if (list->configs != NULL && list->configs->check_address != NULL)
            err = list->configs->check_address(yaml, node, entry.targets.list[i]);
    }
    return err;
}

enum tide_err tide_sd_yaml_static(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    struct tide_buf group = {0};
    struct tide_sd_config config = {0};
    enum tide_err err;

    tide_labels_pack((struct tide_labels){0}, &group);
    err = tide_yaml_each(yaml, node, read_entry, &(struct list){out, &group, 0});
    config.static_group = tide_arena_copy(yaml->arena, tide_buf_view(&group));
    if (err == TIDE_OK)
        err = group.failed || config.static_group.ptr == NULL
                  ? TIDE_ERR_NO_MEMORY
                  : tide__configs_add(yaml, out, &config);
    tide_buf_deinit(&group);
    return err;
}

static enum tide_err read_yaml(struct tide__provider *p, struct tide_slice file,
                               struct tide_slice text, struct tide_diag *diag)
{
    struct tide_yaml yaml = {.arena = p->labels.arena, .diag = diag};
    const struct yaml_node_s *root = NULL;
    enum tide_err err;

    yaml.path = tide_arena_printf(yaml.arena, "%.*s", TIDE_SLICE_ARGS(file));
    err = yaml.path == NULL ? TIDE_ERR_NO_MEMORY : tide_yaml_open(&yaml, text, &root);
    if (err == TIDE_OK)
        err = tide_yaml_each(&yaml, root, read_entry, &(struct list){.group = &p->group});
    tide_yaml_close(&yaml);
    return err;
}

/* ---- JSON. Libyaml rejects some of it, such as escaped surrogate pairs. ---- */

/* Go writes null for an empty list or map. */
static bool is_or_null(const struct tide_json_value *value, enum tide_json_type type)
{
    return value->type == type || value->type == TIDE_JSON_NULL;
}

/* These two return what is wrong, or NULL. */
static const char *read_json_labels(const struct tide_json_value *labels,
                                    struct tide_label_builder *b)
{
    TIDE_JSON_EACH_KEY (key, labels) {
        const struct tide_slice value = tide__json_text(b, key + 1, "");

        if (value.len == 0 && !is_or_null(key + 1, TIDE_JSON_STRING))
            return "the value of a label is not a string";
        if (key->as.text.len == 0 || b->count == JSON_LABELS_MAX)
            return "a label has no name, or there are more than 1,000";
        tide_label_builder_set(b, key->as.text, value);
    }
    return NULL;
}

static const char *read_json_entry(struct list *list, const struct tide_json_value *entry,
                                   struct tide_label_builder *b)
{
    const char *const shape =
        "expected an object with a list of strings \"targets\", and an object \"labels\"";
    const struct tide_json_value *targets = NULL;
    const char *why = NULL;

    if (entry->type != TIDE_JSON_OBJECT)
        return shape;
    b->count = 0;
    TIDE_JSON_EACH_KEY (key, entry) { /* Prometheus ignores the case of these keys. */
        if (tide_equal_fold_str(key->as.text, "targets") && is_or_null(key + 1, TIDE_JSON_ARRAY))
            targets = key + 1;
        else if (tide_equal_fold_str(key->as.text, "labels") &&
                 is_or_null(key + 1, TIDE_JSON_OBJECT))
            why = read_json_labels(key + 1, b);
        else
            why = shape;
        if (why != NULL)
            return why;
    }
    if (targets != NULL)
        TIDE_JSON_EACH_ITEM (target, targets)
            if (why == NULL)
                why =
                    target->type == TIDE_JSON_STRING ? add_target(list, b, target->as.text) : shape;
    return why;
}

static enum tide_err parse_json(struct tide_json_reader *reader, struct tide_slice text,
                                const struct tide_json_value **out, struct tide_diag *diag)
{
    size_t count = 0;

    for (size_t i = 0; i < text.len; i++) /* Each value follows one of these. */
        count += tide_is_one_of(text.ptr[i], ",:[{");
    if (count > JSON_VALUES_MAX)
        return tide_diag_err(diag, TIDE_ERR_TOO_LARGE, "the JSON has more than %u values",
                             JSON_VALUES_MAX);
    if (!tide_slice_is_utf8(text))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the JSON is not valid UTF-8");
    return reader == NULL ? TIDE_ERR_NO_MEMORY : tide_json_read(reader, text, out, diag);
}

static enum tide_err read_json(struct tide__provider *p, struct tide_slice text,
                               struct tide_diag *diag)
{
    struct tide_json_reader *reader = tide_json_reader_new();
    const struct tide_json_value *root = NULL;
    struct list list = {.group = &p->group};
    size_t number = 0;
    enum tide_err err = parse_json(reader, text, &root, diag);

    if (err == TIDE_OK && tide_json_is(root, TIDE_JSON_ARRAY)) {
        TIDE_JSON_EACH_ITEM (entry, root) {
            const char *why = read_json_entry(&list, entry, &p->labels);

            number++;
            if (p->labels.failed) { /* `why` may only be due to a text that is missing. */
                err = TIDE_ERR_NO_MEMORY;
                break;
            }
            if (why != NULL) {
                err = tide_diag_err(diag, TIDE_ERR_INVALID, "entry %zu: %s", number, why);
                break;
            }
        }
    } else if (err == TIDE_OK && !tide_json_is(root, TIDE_JSON_NULL)) {
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "expected a list");
    }
    tide_json_reader_free(reader);
    return err;
}

/* ---- Providers ---- */

/* Stores a list. origin is a label for all its targets, and its value is the key. */
static enum tide_err put_list(struct tide__provider *p, struct tide_label origin,
                              struct tide_slice text, bool is_json, struct tide_diag *diag)
{
    struct tide__group *group = tide_map_get(&p->groups, origin.value);
    const uint64_t hash = tide_hash_keyed(text);
    enum tide_err err;

    TIDE_ASSERT(origin.value.len > 0);
    if (group != NULL && group->input_hash == hash)
        return TIDE_OK;
    tide_buf_reset(&p->group);
    tide_labels_pack((struct tide_labels){&origin, 1}, &p->group);
    err = is_json ? read_json(p, text, diag) : read_yaml(p, origin.value, text, diag);
    if (err == TIDE_OK)
        err = tide__provider_put(p, origin.value);
    if (err == TIDE_OK) {
        group = tide_map_get(&p->groups, origin.value);
        TIDE_ASSERT(group != NULL); /* Even a list without targets has the label `origin`. */
        group->input_hash = hash;
    }
    return err;
}

/* ---- Files ---- */

static enum tide_err read_file(struct tide__provider *p, const char *path, struct tide_diag *diag)
{
    const struct tide_label origin = {TIDE_SLICE("__meta_filepath"), tide_slice_str(path)};
    const bool is_json = tide_slice_ends(origin.value, TIDE_SLICE(".json"));
    struct tide__group *group = tide_map_get(&p->groups, origin.value);
    struct tide_buf text = {0};
    struct tide_diag why = {""};
    enum tide_err err = tide_file_read(path, TIDE__INPUT_BYTES_MAX, &text, &why);

    if (group != NULL) /* A file that is invalid keeps its last targets. */
        group->is_listed = true;
    if (err == TIDE_OK)
        err = put_list(p, origin, tide_buf_view(&text), is_json, &why);
    tide_buf_deinit(&text);
    return why.text[0] == '\0' ? err : tide_diag_err(diag, err, "%s: %s", path, why.text);
}

enum tide_err tide__files_refresh(struct tide__provider *p, struct tide_diag *diag)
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
    struct tide_sd_config config = {.specs[0] = {.refresh = tide__files_refresh,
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
    if (err == TIDE_OK)
        err = put_list(p, (struct tide_label){TIDE_SLICE("__meta_url"), p->spec.location},
                       tide_buf_view(&body), true, diag);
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
