/* Finds the blocks in a directory or a bucket, and their deletion marks. Sources: the documentation
 * of Thanos ("Storage"), and of Cortex and Mimir ("Bucket index", "Tenant deletion"). */
#include "tsdb_private.h"

#include "tide/base/arena.h"
#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"
#include "tide/base/thread.h"
#include "tide/object/object.h"

#include <dirent.h>
#include <errno.h>

struct search {
    const struct tide_tsdb_location *location;
    /* It holds the names of all meta.json files and Thanos' markers, relative to the location. */
    struct tide_map names;
    struct tide_tsdb_folders folders;
    _Atomic bool is_out_of_memory; /* Several threads read the blocks of a bucket. */
};

static bool add_name(void *context, const char *text, uint64_t size, int64_t modified_ms)
{
    struct search *search = context;
    const struct tide_slice name = tide_slice_str(text);

    (void)size, (void)modified_ms;
    if ((tide_slice_ends(name, TIDE_SLICE("meta.json")) ||
         tide_slice_ends(name, TIDE_SLICE("deletion-mark.json"))) &&
        tide_map_get(&search->names, name) == NULL &&
        tide_map_add(&search->names, name, sizeof(struct tide_map_node)) == NULL)
        search->is_out_of_memory = true;
    return !search->is_out_of_memory;
}

static enum tide_err list_directory(struct search *search, const char *relative, unsigned levels,
                                    struct tide_diag *diag);

static enum tide_err list_entry(struct search *search, const char *parent, const char *entry,
                                unsigned levels, struct tide_diag *diag)
{
    const bool is_block = levels == 1 && strlen(entry) == TIDE_TSDB_ULID_LEN;
    const bool has_marks =
        levels == 1 && (strcmp(entry, "markers") == 0 || strcmp(parent, "__markers__") == 0);
    const bool is_tenant = levels == 2 && entry[0] != '.' && strcmp(entry, "lost+found") != 0;
    char *name = tide__tsdb_path(parent, entry), *meta = NULL;
    enum tide_err err = name != NULL && add_name(search, name, 0, 0) ? TIDE_OK : TIDE_ERR_NO_MEMORY;

    if (err == TIDE_OK && (is_block || has_marks || is_tenant))
        err = list_directory(search, name, levels - 1, is_block ? NULL : diag);
    if (is_block && err != TIDE_OK && err != TIDE_ERR_NO_MEMORY) {
        /* Reading this file fails in the same way, and then costs only this block. */
        meta = tide__tsdb_path(name, "meta.json");
        err = meta != NULL && add_name(search, meta, 0, 0) ? TIDE_OK : TIDE_ERR_NO_MEMORY;
    }
    tide_mem_free(meta);
    tide_mem_free(name);
    return err;
}

/* Lists a directory and at most two levels below it. An object store would not follow links, and
 * would fail at other programs' private directories. */
static enum tide_err list_directory(struct search *search, const char *relative, unsigned levels,
                                    struct tide_diag *diag)
{
    char *path = tide__tsdb_path(search->location->path, relative);
    const struct dirent *entry;
    enum tide_err err = TIDE_OK;
    DIR *dir;

    if (path == NULL)
        return TIDE_ERR_NO_MEMORY;
    dir = opendir(path);
    if (dir == NULL && (errno != ENOTDIR || relative[0] == '\0'))
        err = tide_file_failure(diag, "open", path, errno);
    while (err == TIDE_OK && dir != NULL && (entry = readdir(dir)) != NULL)
        err = list_entry(search, relative, entry->d_name, levels, diag);
    if (dir != NULL)
        closedir(dir);
    tide_mem_free(path);
    return err;
}

static enum tide_err find_marks(const struct search *search, struct tide_slice ulid,
                                struct tide_tsdb_folder *folder)
{
    const char *tenant = folder->tenant != NULL ? folder->tenant : "";
    const char *slash = folder->tenant != NULL ? "/" : "";
    struct tide_arena *arena = folder->arena;
    const char *const marks[] = {
        tide_arena_printf(arena, "%s%s%.*s%sdeletion-mark.json", tenant, slash,
                          TIDE_SLICE_ARGS(ulid), ulid.len > 0 ? "/" : ""),
        tide_arena_printf(arena, "%s%smarkers/%.*s-deletion-mark.json", tenant, slash,
                          TIDE_SLICE_ARGS(ulid)),
        tide_arena_printf(arena, "%s%smarkers/tenant-deletion-mark.json", tenant, slash),
        tide_arena_printf(arena, "__markers__/%s/tenant-deletion-mark.json", tenant)};

    for (size_t i = 0; i < sizeof(marks) / sizeof(marks[0]); i++) {
        if (marks[i] == NULL)
            return TIDE_ERR_NO_MEMORY;
        folder->is_deleted |= tide_map_get(&search->names, tide_slice_str(marks[i])) != NULL;
    }
    return TIDE_OK;
}

/* Adds a block if the name is that of its meta.json. Blocks that Prometheus is writing or deleting
 * have longer names than a ULID. */
static enum tide_err add_block(struct search *search, struct tide_slice name)
{
    const bool has_tenants = search->location->has_tenants;
    struct tide_slice rest = name, tenant = TIDE_SLICE(""), ulid = TIDE_SLICE("");
    struct tide_tsdb_folder *folder;
    const char *relative;

    if (has_tenants)
        tenant = tide_slice_split(&rest, '/');
    if (has_tenants || !tide_slice_eq(rest, TIDE_SLICE("meta.json"))) {
        ulid = tide_slice_split(&rest, '/');
        if (ulid.len != TIDE_TSDB_ULID_LEN || !tide_slice_eq(rest, TIDE_SLICE("meta.json")))
            return TIDE_OK;
    }
    TIDE_ASSERT(search->folders.count < search->names.count); /* A name adds at most one. */
    folder = &search->folders.items[search->folders.count++];
    folder->arena = tide_arena_new_small();
    if (folder->arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (has_tenants)
        folder->tenant = tide_arena_printf(folder->arena, "%.*s", TIDE_SLICE_ARGS(tenant));
    relative = tide_arena_printf(folder->arena, "%.*s", (int)(tenant.len + has_tenants + ulid.len),
                                 (const char *)name.ptr);
    folder->path = relative == NULL ? NULL : tide__tsdb_path(search->location->path, relative);
    if (folder->path == NULL || (has_tenants && folder->tenant == NULL))
        return TIDE_ERR_NO_MEMORY;
    return find_marks(search, ulid, folder);
}

static bool read_meta(void *context, size_t i)
{
    struct search *search = context;

    if (tide__tsdb_meta_read(search->location->bucket, &search->folders.items[i]) != TIDE_OK)
        search->is_out_of_memory = true;
    return true;
}

static enum tide_err read_blocks(struct search *search, struct tide_diag *diag)
{
    struct tide_tsdb_folders *folders = &search->folders;

    folders->items = tide_mem_array(search->names.count + 1, sizeof(*folders->items));
    if (folders->items == NULL || search->is_out_of_memory)
        return TIDE_ERR_NO_MEMORY;
    TIDE_MAP_EACH (struct tide_map_node, name, &search->names)
        if (add_block(search, name->key) != TIDE_OK)
            return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; search->location->bucket == NULL && i < folders->count; i++)
        read_meta(search, i);
    if (search->location->bucket != NULL) {
        tide__tsdb_meta_init();
        tide_thread_parallel_for(&tide_thread_pool_io, folders->count, read_meta, search);
    }
    if (search->is_out_of_memory)
        return TIDE_ERR_NO_MEMORY;
    if (tide_map_get(&search->names, TIDE_SLICE("meta.json")) != NULL &&
        folders->items[0].damage.text[0] != '\0')
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s", folders->items[0].damage.text);
    return TIDE_OK;
}

static int compare(const void *a, const void *b)
{
    const struct tide_tsdb_folder *x = a, *y = b;

    if (x->meta.start_ms != y->meta.start_ms)
        return x->meta.start_ms < y->meta.start_ms ? -1 : 1;
    return strcmp(x->path, y->path);
}

enum tide_err tide_tsdb_find_at(const struct tide_tsdb_location *location,
                                struct tide_tsdb_folders *out, struct tide_diag *diag)
{
    struct search search = {.location = location};
    enum tide_err err = location->bucket != NULL
                            ? tide_objects_list(location->bucket, "", add_name, &search, diag)
                            : list_directory(&search, "", location->has_tenants ? 2 : 1, diag);

    if (err == TIDE_OK)
        err = read_blocks(&search, diag);
    tide_map_clear(&search.names, tide_mem_free);
    if (err != TIDE_OK) {
        tide_tsdb_folders_deinit(&search.folders);
        return err;
    }
    tide_sort(search.folders.items, search.folders.count, sizeof(*out->items), compare);
    *out = search.folders;
    return TIDE_OK;
}

enum tide_err tide_tsdb_find(const char *path, struct tide_tsdb_folders *out,
                             struct tide_diag *diag)
{
    return tide_tsdb_find_at(&(struct tide_tsdb_location){.path = path}, out, diag);
}

void tide_tsdb_folders_deinit(struct tide_tsdb_folders *folders)
{
    for (size_t i = 0; i < folders->count; i++) {
        tide_mem_free(folders->items[i].path);
        tide_arena_free(folders->items[i].arena);
    }
    tide_mem_free(folders->items);
    *folders = (struct tide_tsdb_folders){NULL, 0};
}
