/* Reads meta.json, and finds out which folders are blocks. Sources: Prometheus'
 * tsdb/docs/format/README.md; Thanos' documentation, "Storage": the object `thanos` in meta.json,
 * and deletion-mark.json. */
#include "tsdb_private.h"

#include "tide/base/mem.h"

#include <dirent.h>
#include <errno.h>
#include <jansson.h>
#include <sys/stat.h>

/* The file lists all blocks that the block was merged from, so it can be long. */
#define META_BYTES_MAX ((size_t)64 << 20)
#define META_VERSION 1

char *tide__tsdb_path(const char *dir, const char *name)
{
    struct tide_buf path = {0};

    tide_buf_str(&path, dir);
    if (name != NULL)
        tide_buf_printf(&path, "/%s", name);
    tide_buf_byte(&path, 0);
    if (tide_buf_ok(&path) == TIDE_OK)
        return (char *)path.ptr;
    tide_buf_deinit(&path);
    return NULL;
}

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
    folder->arena = tide_arena_new(0);
    pairs = folder->arena == NULL
                ? NULL
                : tide_arena_alloc(folder->arena, json_object_size(labels) * sizeof(*pairs));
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

/* Sets *out to whether the folder has a file with this name. */
static enum tide_err has_file(const char *dir, const char *name, bool *out)
{
    char *path = tide__tsdb_path(dir, name);
    struct stat info;

    if (path == NULL)
        return TIDE_ERR_NO_MEMORY;
    *out = stat(path, &info) == 0;
    tide_mem_free(path);
    return TIDE_OK;
}

static void folder_deinit(struct tide_tsdb_folder *folder)
{
    tide_mem_free(folder->path);
    tide_arena_free(folder->arena);
}

/* Adds dir if it is a block, and sets *found to whether it is. */
static enum tide_err add_block(const char *dir, struct tide_tsdb_folders *folders, size_t *capacity,
                               bool *found)
{
    struct tide_tsdb_folder folder = {.path = NULL};
    char *path = tide__tsdb_path(dir, "meta.json");
    struct tide_buf text = {0};
    enum tide_err err = path == NULL ? TIDE_ERR_NO_MEMORY : has_file(dir, "meta.json", found);

    if (err != TIDE_OK || !*found)
        goto done;
    err = tide_file_read(path, META_BYTES_MAX, &text, &folder.damage);
    if (err == TIDE_OK)
        err = parse(path, tide_buf_view(&text), &folder, &folder.damage);
    if (err != TIDE_OK && err != TIDE_ERR_NO_MEMORY) {
        tide_diag_set(&folder.damage, "%s: %s", path, tide_err_text(err));
        folder.meta = (struct tide_tsdb_meta){.series = 0};
        err = TIDE_OK;
    }
    if (err == TIDE_OK)
        err = has_file(dir, "deletion-mark.json", &folder.is_deleted);
    if (err == TIDE_OK)
        err = tide_mem_grow((void **)&folders->items, capacity, folders->count + 1,
                            sizeof(*folders->items));
    if (err != TIDE_OK)
        goto done;
    path[strlen(path) - strlen("/meta.json")] = '\0';
    folder.path = path;
    path = NULL;
    folders->items[folders->count++] = folder;
    folder = (struct tide_tsdb_folder){.path = NULL};

done:
    folder_deinit(&folder);
    tide_buf_deinit(&text);
    tide_mem_free(path);
    return err;
}

static int compare(const void *a, const void *b)
{
    const struct tide_tsdb_folder *x = a, *y = b;

    if (x->meta.start_ms != y->meta.start_ms)
        return x->meta.start_ms < y->meta.start_ms ? -1 : 1;
    return strcmp(x->path, y->path);
}

/* Adds the blocks in a data folder. Blocks that are being written or deleted have longer names. */
static enum tide_err scan(const char *path, struct tide_tsdb_folders *folders, size_t *capacity,
                          struct tide_diag *diag)
{
    DIR *dir = opendir(path);
    struct dirent *entry;
    enum tide_err err = TIDE_OK;
    bool found;

    if (dir == NULL)
        return tide_diag_err(diag, errno == ENOENT ? TIDE_ERR_NOT_FOUND : TIDE_ERR_IO,
                             "cannot open %s: %s", path, strerror(errno));
    while (err == TIDE_OK && (entry = readdir(dir)) != NULL) {
        char *block;

        if (strlen(entry->d_name) != TIDE_TSDB_ULID_LEN)
            continue;
        block = tide__tsdb_path(path, entry->d_name);
        err = block == NULL ? TIDE_ERR_NO_MEMORY : add_block(block, folders, capacity, &found);
        tide_mem_free(block);
    }
    closedir(dir);
    return err;
}

enum tide_err tide_tsdb_find(const char *path, struct tide_tsdb_folders *out,
                             struct tide_diag *diag)
{
    struct tide_tsdb_folders folders = {NULL, 0};
    size_t capacity = 0;
    bool is_block;
    enum tide_err err = add_block(path, &folders, &capacity, &is_block);

    if (err == TIDE_OK && !is_block)
        err = scan(path, &folders, &capacity, diag);
    else if (err == TIDE_OK && folders.items[0].damage.text[0] != '\0')
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s", folders.items[0].damage.text);
    if (err != TIDE_OK) {
        tide_tsdb_folders_deinit(&folders);
        return err;
    }
    tide_sort(folders.items, folders.count, sizeof(*folders.items), compare);
    *out = folders;
    return TIDE_OK;
}

void tide_tsdb_folders_deinit(struct tide_tsdb_folders *folders)
{
    for (size_t i = 0; i < folders->count; i++)
        folder_deinit(&folders->items[i]);
    tide_mem_free(folders->items);
    *folders = (struct tide_tsdb_folders){NULL, 0};
}
