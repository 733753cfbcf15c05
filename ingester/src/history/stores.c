/* What kind of store an ingester has. */
#define _GNU_SOURCE /* realpath() */
#include "history_private.h"

#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/ingester/data_dir.h"
#include "tide/manifest/backups.h"
#include "tide/object/migration.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

/* A disk lacks space if less than one part in so many is free, or less than so many reserves. */
#define FREE_PART_MIN 10u
#define FREE_RESERVES_MIN 4u
/* Tries follow each other much sooner than this. */
#define CACHE_IDLE_MS 600000
/* One try asks for no more blocks than a catalog and a manifest have. */
#define CACHE_BLOCKS_MAX (2 * (TIDE__MARKS_MAX + TIDE__BLOCKS_MAX))

struct tide_objects *tide__store(const struct tide_ingester *ingester)
{
    struct tide_objects *objects = ingester->options.objects;

    if (objects == NULL || !tide_objects_is_configured(objects))
        return NULL;
    return tide_objects_current(objects);
}

bool tide__store_is_replicated(const struct tide_ingester *ingester)
{
    struct tide_objects *store = tide__store(ingester);

    return store != NULL && tide_objects_is_peerstore(store);
}

bool tide__store_is_migrating(const struct tide_ingester *ingester)
{
    uint64_t store_id;

    return ingester->options.objects != NULL &&
           tide_objects_previous(ingester->options.objects, &store_id) != NULL;
}

bool tide__store_awaits_blocks(const struct tide_ingester *ingester)
{
    return tide__store_is_migrating(ingester) &&
           tide_objects_keep_ms(ingester->options.objects) > 0;
}

bool tide__store_leaves_peerstore(const struct tide_ingester *ingester)
{
    struct tide_objects *previous = NULL;
    uint64_t store_id;

    if (ingester->options.objects != NULL)
        previous = tide_objects_previous(ingester->options.objects, &store_id);
    return previous != NULL && tide_objects_is_peerstore(previous);
}

struct tide_objects *tide__manifest_store(const struct tide_ingester *ingester)
{
    struct tide_objects *store = tide__store(ingester);

    if (store == NULL || !tide_objects_is_peerstore(store))
        return store;
    return ingester->replicas == NULL ? NULL : ingester->cluster.own_blocks;
}

bool tide__store_has_manifests(const struct tide_ingester *ingester)
{
    return tide__manifest_store(ingester) != NULL;
}

/* Returns whether a folder is a symbolic link, or on another file system than dir. */
static bool leads_elsewhere(const char *folder, const char *dir)
{
    struct stat inner, outer;

    return lstat(folder, &inner) == 0 && stat(dir, &outer) == 0 &&
           (S_ISLNK(inner.st_mode) || inner.st_dev != outer.st_dev);
}

static bool is_below(const char *path, const char *dir)
{
    const size_t len = strlen(dir);

    return strncmp(path, dir, len) == 0 && path[len] == '/';
}

bool tide_ingester_dir_contains(const char *dir, const char *folder)
{
    char real_dir[PATH_MAX], real_folder[PATH_MAX];

    if (leads_elsewhere(folder, dir))
        return false;
    /* A store's folder is only created when it is first used. */
    if (realpath(dir, real_dir) == NULL || realpath(folder, real_folder) == NULL)
        return is_below(folder, dir);
    return is_below(real_folder, real_dir);
}

bool tide__objects_are_private(const struct tide_ingester *ingester, struct tide_objects *store)
{
    char folder[TIDE_OBJECT_PATH_BYTES];

    if (store == NULL || tide_objects_is_peerstore(store))
        return true;
    return tide_objects_folder(store, folder) &&
           tide_ingester_dir_contains(ingester->data_dir, folder);
}

bool tide__store_is_private(const struct tide_ingester *ingester)
{
    return tide__objects_are_private(ingester, tide__store(ingester));
}

struct tide_objects *tide__replay_store(const struct tide_ingester *ingester)
{
    struct tide_objects *store = NULL;
    uint64_t store_id;

    if (ingester->options.objects != NULL)
        store = tide_objects_previous(ingester->options.objects, &store_id);
    if (tide__objects_are_private(ingester, store))
        store = tide__store(ingester);
    if (store != NULL && tide__objects_are_private(ingester, store))
        store = tide_objects_cold(ingester->options.objects);
    return tide__objects_are_private(ingester, store) ? NULL : store;
}

enum tide_err tide__store_manifests(const struct tide_ingester *ingester,
                                    struct tide_objects *store, uint32_t shard,
                                    struct tide_manifest_list *out, struct tide_diag *diag)
{
    const uint64_t identity_seed = ingester->identity_seed;
    const struct tide_backup_choice choice = {.title = ingester->options.backup_title,
                                              .identity_seed = &identity_seed};

    return tide_manifests_list_chosen(store, choice, shard, out, diag);
}

bool tide__store_is_bucket(const struct tide_ingester *ingester)
{
    struct tide_objects *store = tide__store(ingester);

    return store != NULL && tide_objects_is_remote(store) && !tide_objects_is_peerstore(store);
}

bool tide__store_lacks_space(const struct tide_ingester *ingester)
{
    struct tide_objects *store = tide__store(ingester);
    char folder[TIDE_OBJECT_PATH_BYTES];
    uint64_t size, free_bytes;

    if (store == NULL)
        return false;
    if (tide_objects_is_peerstore(store))
        snprintf(folder, sizeof(folder), "%s", ingester->data_dir);
    else if (!tide_objects_folder(store, folder))
        return false;
    if (tide_file_disk_bytes(folder, &size, &free_bytes, NULL) != TIDE_OK)
        return false;
    return free_bytes < size / FREE_PART_MIN ||
           free_bytes / FREE_RESERVES_MIN < ingester->options.disk_free_bytes_min;
}

enum tide_err tide__block_exists(const struct tide_ingester *ingester, struct tide_slice name,
                                 bool *exists, struct tide_diag *diag)
{
    struct tide_diag why = {{0}};
    struct tide_block_name own;
    struct tide_blob blob;
    enum tide_err err;

    snprintf(own.text, sizeof(own.text), "%.*s", TIDE_SLICE_ARGS(name));
    err = tide_objects_get(ingester->options.objects, own.text, &blob, &why);
    if (err != TIDE_OK && err != TIDE_ERR_NOT_FOUND)
        return tide_diag_err(diag, err, "cannot tell whether %s exists: %s", own.text, why.text);
    if (err == TIDE_OK)
        tide_blob_close(&blob);
    *exists = err == TIDE_OK;
    return TIDE_OK;
}

struct known_block {
    struct tide_map_node node;
    bool exists;
};

void tide__existence_cache_clear(struct existence_cache *cache)
{
    tide_map_clear(&cache->blocks, tide_mem_free);
}

enum tide_err tide__block_exists_cached(const struct tide_ingester *ingester,
                                        struct existence_cache *cache, struct tide_slice name,
                                        bool may_arrive, bool *exists, struct tide_diag *diag)
{
    const int64_t now_ms = tide_clock_mono_ms();
    struct known_block *known;
    enum tide_err err;

    if (now_ms - cache->used_ms > CACHE_IDLE_MS || cache->blocks.count > CACHE_BLOCKS_MAX)
        tide__existence_cache_clear(cache);
    cache->used_ms = now_ms;
    known = tide_map_get(&cache->blocks, name);
    if (known != NULL) {
        TIDE_CODE_PROBE("manifest: a retry knows whether a block exists");
        *exists = known->exists;
        return TIDE_OK;
    }
    err = tide__block_exists(ingester, name, exists, diag);
    if (err != TIDE_OK || (!*exists && may_arrive))
        return err;
    known = tide_map_add(&cache->blocks, name, sizeof(*known));
    if (known == NULL)
        return tide_diag_err(diag, TIDE_ERR_NO_MEMORY, "out of memory");
    known->exists = *exists;
    return TIDE_OK;
}
