/* Reads meta.json. Sources: Prometheus' tsdb/docs/format/README.md; Thanos' documentation,
 * "Storage", for the object `thanos`. */
#include "tsdb_private.h"

#include <jansson.h>

#define META_VERSION 1

static uint64_t count_of(const json_t *stats, const char *key)
{
    const json_int_t count = json_integer_value(json_object_get(stats, key));

    return count < 0 ? 0 : (uint64_t)count;
}

static enum tide_err take_meta(const char *path, const json_t *root, struct tide_tsdb_meta *out,
                               struct tide_diag *diag)
{
    const json_t *stats = json_object_get(root, "stats");
    const char *ulid = json_string_value(json_object_get(root, "ulid"));
    const json_t *start = json_object_get(root, "minTime"), *end = json_object_get(root, "maxTime");
    const json_int_t version = json_integer_value(json_object_get(root, "version"));

    if (version != META_VERSION)
        return tide_diag_err(diag, TIDE_ERR_UNSUPPORTED,
                             "%s: version %lld of blocks is not supported, only %d", path,
                             (long long)version, META_VERSION);
    if (ulid == NULL || strlen(ulid) != TIDE_TSDB_ULID_LEN || !json_is_integer(start) ||
        !json_is_integer(end))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s: ulid, minTime or maxTime is missing",
                             path);
    *out = (struct tide_tsdb_meta){.start_ms = json_integer_value(start),
                                   .end_ms = json_integer_value(end),
                                   .series = count_of(stats, "numSeries"),
                                   .samples = count_of(stats, "numSamples")};
    memcpy(out->ulid, ulid, TIDE_TSDB_ULID_LEN);
    return TIDE_OK;
}

/* Copies the labels that all series of the block have into folder->arena. */
static enum tide_err take_labels(const char *path, json_t *labels, struct tide_tsdb_folder *folder,
                                 struct tide_diag *diag)
{
    struct tide_label *pairs;
    const char *name;
    json_t *value;
    size_t count = 0;

    if (json_object_size(labels) == 0)
        return TIDE_OK;
    pairs = tide_arena_alloc(folder->arena, json_object_size(labels) * sizeof(*pairs));
    if (pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    json_object_foreach(labels, name, value)
    {
        if (!json_is_string(value))
            return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                                 "%s: label \"%s\" of Thanos is not a string", path, name);
        if (strncmp(name, "__", 2) == 0 || name[0] == '\0' || json_string_length(value) == 0)
            continue;
        pairs[count++] = (struct tide_label){
            tide_slice_str(name),
            {(const uint8_t *)json_string_value(value), json_string_length(value)}};
    }
    tide_labels_sort(pairs, count);
    return tide_labels_copy(folder->arena, (struct tide_labels){pairs, count}, &folder->labels);
}

/* Returns whether a value is missing or has this type. */
static bool is_or_none(const json_t *value, json_type type)
{
    return value == NULL || json_is_null(value) || json_typeof(value) == type;
}

/* Reads the properties from Thanos. Malformed ones are an error, because they say whose series
 * these are. */
static enum tide_err take_thanos(const char *path, const json_t *root,
                                 struct tide_tsdb_folder *folder, struct tide_diag *diag)
{
    const json_t *thanos = json_object_get(root, "thanos");
    const json_t *downsample = json_object_get(thanos, "downsample");
    const json_t *resolution = json_object_get(downsample, "resolution");
    json_t *labels = json_object_get(thanos, "labels");

    folder->resolution_ms = json_integer_value(resolution);
    if (!is_or_none(thanos, JSON_OBJECT) || !is_or_none(labels, JSON_OBJECT) ||
        !is_or_none(downsample, JSON_OBJECT) || !is_or_none(resolution, JSON_INTEGER) ||
        folder->resolution_ms < 0)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "%s: the labels or the resolution of Thanos are malformed", path);
    return take_labels(path, labels, folder, diag);
}

static enum tide_err parse(const char *path, struct tide_slice text, struct tide_tsdb_folder *out,
                           struct tide_diag *diag)
{
    json_error_t error = {.text = ""};
    json_t *root = json_loadb((const char *)text.ptr, text.len, 0, &error);
    enum tide_err err;

    if (root == NULL)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s, line %d: %s", path, error.line,
                             error.text);
    err = take_meta(path, root, &out->meta, diag);
    if (err == TIDE_OK)
        err = take_thanos(path, root, out, diag);
    json_decref(root);
    return err;
}

void tide__tsdb_meta_init(void)
{
    json_object_seed(0);
}

enum tide_err tide__tsdb_meta_read(struct tide_objects *bucket, struct tide_tsdb_folder *folder)
{
    struct tsdb_file file;
    struct tide_slice text;
    enum tide_err err =
        tide__tsdb_file_open(bucket, folder->path, "meta.json", 1, &file, &folder->damage);

    if (err == TIDE_OK)
        err = tide__tsdb_peek(&file, 0, file.blob.size, &text, &folder->damage);
    if (err == TIDE_OK)
        err = parse(file.path, text, folder, &folder->damage);
    if (err != TIDE_OK) {
        tide_diag_set(&folder->damage, "%s/meta.json: %s", folder->path, tide_err_text(err));
        folder->meta = (struct tide_tsdb_meta){.series = 0};
    }
    tide__tsdb_file_close(&file);
    return err == TIDE_ERR_NO_MEMORY ? err : TIDE_OK;
}
