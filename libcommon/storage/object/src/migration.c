#include "tide/object/migration.h"

#include "peer_caches_private.h"

#include "tide/base/mem.h"
#include "tide/object/backend.h"
#include "tide/signal/block_name.h"

#include <stdatomic.h>

struct migration {
    struct tide_objects objects;
    struct tide_objects *current, *previous, *cold; /* Stores that are opened lazily. */
    struct tide_disk_cache *cache;                  /* May be NULL. */
    struct tide_objects *_Atomic cluster;           /* The same. */
    _Atomic uint64_t cold_sets;
    /* The store ID of the previous store. 0: there is none, or the stores are being set. */
    _Atomic uint64_t store_id;
    _Atomic uint64_t sets; /* Raised before and after the stores are set, so it is odd meanwhile. */
};

static struct migration *migration_of(struct tide_objects *objects)
{
    return (struct migration *)objects;
}

static enum tide_err migration_put(struct tide_objects *objects, const char *name, const char *path,
                                   struct tide_diag *diag)
{
    struct tide_objects *store = migration_of(objects)->current;

    return store->kind->put(store, name, path, diag);
}

/* Only an object that the current store lacks is copied in the previous one. After any other error
 * the migration may have ended without this process knowing it, and the copy would be lost. */
static enum tide_err migration_copy(struct tide_objects *objects, const char *from, const char *to,
                                    struct tide_diag *diag)
{
    const struct migration *migration = migration_of(objects);
    struct tide_objects *current = migration->current, *previous = migration->previous;

    if (tide_objects_is_cold(objects, tide_slice_str(from)))
        return migration->cold->kind->copy(migration->cold, from, to, diag);
    while (true) {
        const uint64_t sets = atomic_load(&migration->sets);
        struct tide_diag why = {{0}};
        struct tide_blob original = {0};
        /* A copy to a link may succeed without the original. */
        enum tide_err err = tide_objects_is_configured(previous)
                                ? current->kind->get(current, from, &original, &why)
                                : TIDE_OK;

        if (err == TIDE_OK) {
            tide_blob_close(&original);
            err = current->kind->copy(current, from, to, &why);
        }

        if (err == TIDE_ERR_NOT_FOUND && tide_objects_is_configured(previous)) {
            why.text[0] = '\0';
            err = previous->kind->copy(previous, from, to, &why);
        }
        /* While the stores are being set, one of them may be missing from the pair. */
        if (sets % 2 == 0 && sets == atomic_load(&migration->sets))
            return err == TIDE_OK ? err : tide_diag_err(diag, err, "%s", why.text);
    }
}

/* Other objects than blocks, such as segments of the WAL archive, are read only once. */
static void cache_wrap(const struct migration *migration, const char *name, struct tide_blob *blob)
{
    uint32_t shard;

    if (!tide_block_name_shard(name, &shard))
        return;
    tide__peer_caches_wrap(&migration->cluster, name, blob);
    tide_disk_cache_wrap(migration->cache, blob);
}

static enum tide_err get_once(const struct migration *migration, const char *name,
                              struct tide_blob *out, struct tide_diag *diag)
{
    struct tide_objects *current = migration->current, *previous = migration->previous;
    struct tide_diag current_why = {{0}}, previous_why = {{0}};
    enum tide_err err = current->kind->get(current, name, out, &current_why), previous_err;

    if (err == TIDE_OK)
        return TIDE_OK;
    if (err != TIDE_ERR_CANCELED && tide_objects_is_configured(previous)) {
        previous_err = previous->kind->get(previous, name, out, &previous_why);
        if (previous_err == TIDE_OK)
            return TIDE_OK;
        if (err == TIDE_ERR_NOT_FOUND && previous_err != TIDE_ERR_NOT_FOUND)
            return tide_diag_err(diag, previous_err, "the previous block store: %s",
                                 previous_why.text);
    }
    return tide_diag_err(diag, err, "%s", current_why.text);
}

static enum tide_err migration_get(struct tide_objects *objects, const char *name,
                                   struct tide_blob *out, struct tide_diag *diag)
{
    const struct migration *migration = migration_of(objects);

    if (tide_objects_is_cold(objects, tide_slice_str(name)))
        return tide_objects_get(migration->cold, name, out, diag);
    while (true) {
        const uint64_t sets = atomic_load(&migration->sets);
        struct tide_diag why = {{0}};
        const enum tide_err err = get_once(migration, name, out, &why);

        if (err == TIDE_OK)
            return TIDE_OK;
        /* While the stores are being set, one of them may be missing from the pair. */
        if (err != TIDE_ERR_NOT_FOUND || (sets % 2 == 0 && sets == atomic_load(&migration->sets)))
            return tide_diag_err(diag, err, "%s", why.text);
    }
}

static bool is_current_cached(const struct migration *migration)
{
    return !tide_objects_is_peerstore(migration->current);
}

static enum tide_err migration_get_sized(struct tide_objects *objects, const char *name,
                                         uint64_t size, struct tide_blob *out,
                                         struct tide_diag *diag)
{
    const struct migration *migration = migration_of(objects);
    const uint64_t sets = atomic_load(&migration->sets);

    if (tide_objects_is_cold(objects, tide_slice_str(name)))
        return tide_objects_get_sized(migration->cold, name, size, out, diag);
    if (sets % 2 == 0 && !tide_objects_is_configured(migration->previous)) {
        const enum tide_err err =
            tide_objects_backend_get(migration->current, name, size, out, diag);

        if (err == TIDE_OK && is_current_cached(migration))
            cache_wrap(migration, name, out);
        if (sets == atomic_load(&migration->sets))
            return err;
        if (err == TIDE_OK)
            tide_blob_close(out);
    }
    return migration_get(objects, name, out, diag); /* It finds out which store has the object. */
}

static enum tide_err migration_remove(struct tide_objects *objects, const char *name,
                                      struct tide_diag *diag)
{
    struct tide_objects *store = migration_of(objects)->current;

    return store->kind->remove(store, name, diag);
}

static enum tide_err migration_list(struct tide_objects *objects, const char *prefix,
                                    tide_objects_sink sink, void *context, struct tide_diag *diag)
{
    struct tide_objects *current = migration_of(objects)->current;

    return current->kind->list(current, prefix, sink, context, diag);
}

static void migration_cancel(struct tide_objects *objects)
{
    tide_objects_cancel(migration_of(objects)->current);
    tide_objects_cancel(migration_of(objects)->previous);
    tide_objects_cancel(migration_of(objects)->cold);
}

static void migration_close(struct tide_objects *objects)
{
    tide_disk_cache_close(migration_of(objects)->cache); /* Its thread lists the stores. */
    tide_objects_close(migration_of(objects)->current);
    tide_objects_close(migration_of(objects)->previous);
    tide_objects_close(migration_of(objects)->cold);
    tide_mem_free(objects);
}

static bool migration_exist(struct tide_objects *objects)
{
    return tide_objects_is_configured(migration_of(objects)->current);
}

static bool migration_own(struct tide_objects *objects)
{
    return tide_objects_is_peerstore(migration_of(objects)->current);
}

static bool migration_remote(struct tide_objects *objects)
{
    return tide_objects_is_remote(migration_of(objects)->current) ||
           tide_objects_is_remote(migration_of(objects)->previous) ||
           tide_objects_is_remote(migration_of(objects)->cold);
}

static const struct tide_objects_backend migration_kind = {.put = migration_put,
                                                           .copy = migration_copy,
                                                           .get = migration_get,
                                                           .remove = migration_remove,
                                                           .list = migration_list,
                                                           .cancel = migration_cancel,
                                                           .close = migration_close,
                                                           .exist = migration_exist,
                                                           .own = migration_own,
                                                           .remote = migration_remote,
                                                           .get_sized = migration_get_sized};

enum tide_err tide_objects_migration(struct tide_objects **out)
{
    struct migration *migration = tide_mem_new(sizeof(*migration));
    enum tide_err err;

    if (migration == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_objects_lazy(&migration->current);
    if (err == TIDE_OK)
        err = tide_objects_lazy(&migration->cold);
    if (err == TIDE_OK)
        err = tide_objects_lazy(&migration->previous);
    if (err != TIDE_OK) {
        migration_close(&migration->objects);
        return err;
    }
    migration->objects.kind = &migration_kind;
    *out = &migration->objects;
    return TIDE_OK;
}

enum tide_err tide_objects_migration_set(struct tide_objects *objects,
                                         const struct tide_objects_options *current,
                                         const struct tide_objects_options *previous,
                                         uint64_t store_id)
{
    struct migration *migration = migration_of(objects);
    enum tide_err err;

    atomic_store(&migration->store_id, 0);
    atomic_fetch_add(&migration->sets, 1);
    err = tide_objects_lazy_set(migration->previous, previous);
    if (err == TIDE_OK && current != NULL)
        err = tide_objects_lazy_set(migration->current, current);
    atomic_fetch_add(&migration->sets, 1);
    if (err == TIDE_OK)
        atomic_store(&migration->store_id, store_id);
    return err;
}

enum tide_err tide_objects_migration_set_cold(struct tide_objects *objects,
                                              const struct tide_objects_options *cold)
{
    enum tide_err err;

    /* Also before, so that nobody uses the new store and then sees the old generation. */
    atomic_fetch_add(&migration_of(objects)->cold_sets, 1);
    err = tide_objects_lazy_set(migration_of(objects)->cold, cold);
    atomic_fetch_add(&migration_of(objects)->cold_sets, 1);
    return err;
}

static enum tide_err list_cached(void *context, tide_objects_sink sink, void *sink_context)
{
    const struct migration *migration = context;

    if (!is_current_cached(migration) || !tide_objects_is_remote(migration->current))
        return TIDE_OK;
    return tide_objects_list(migration->current, "", sink, sink_context, NULL);
}

void tide_objects_migration_set_cache(struct tide_objects *objects, struct tide_disk_cache *cache)
{
    migration_of(objects)->cache = cache;
    if (cache != NULL)
        tide_disk_cache_set_lister(cache, list_cached, objects);
}

uint64_t tide_objects_keep_bytes_max(struct tide_objects *objects)
{
    const struct migration *migration = migration_of(objects);

    if (objects->kind != &migration_kind || !is_current_cached(migration) ||
        !tide_objects_is_remote(migration->current))
        return 0;
    /* Queries need the rest. */
    return tide_disk_cache_bytes_max(migration->cache) / 4 *
           (tide_objects_keep_ms(objects) > 0 ? 3 : 2);
}

/* Opens a block that the cache may keep, which takes no request. Errors: TIDE_ERR_NOT_FOUND, it may
 * not; those of a store that is not open. */
static enum tide_err get_keepable(struct tide_objects *objects, const char *name, uint64_t size,
                                  struct tide_blob *out)
{
    if (size == 0 || size > tide_objects_keep_bytes_max(objects))
        return TIDE_ERR_NOT_FOUND;
    return tide_objects_backend_get(migration_of(objects)->current, name, size, out, NULL);
}

enum tide_err tide_objects_keep(struct tide_objects *objects, const char *name, uint64_t size,
                                enum tide_keep_source source, const char *path)
{
    struct tide_blob remote, file = {0};
    enum tide_err err = get_keepable(objects, name, size, &remote);

    if (err != TIDE_OK)
        return err == TIDE_ERR_NOT_FOUND ? TIDE_OK : err;
    if (source == TIDE_KEEP_FROM_FILE)
        err = tide_blob_open_file(path, &file, NULL);
    else
        tide__peer_caches_wrap(&migration_of(objects)->cluster, name, &remote);
    if (err == TIDE_OK)
        err = tide_disk_cache_keep(migration_of(objects)->cache, &remote,
                                   source == TIDE_KEEP_FROM_FILE    ? &file
                                   : source == TIDE_KEEP_FROM_STORE ? &remote
                                                                    : NULL);
    tide_blob_close(&file);
    tide_blob_close(&remote);
    return err;
}

enum tide_err tide_objects_read_cached(struct tide_objects *objects, const char *name,
                                       uint64_t size, uint64_t offset, size_t len,
                                       struct tide_buf *out)
{
    struct tide_blob remote;
    enum tide_err err = get_keepable(objects, name, size, &remote);

    if (err != TIDE_OK)
        return TIDE_ERR_NOT_FOUND;
    err = tide_disk_cache_read(migration_of(objects)->cache, &remote, offset, len, out);
    tide_blob_close(&remote);
    return err;
}

void tide_objects_migration_set_peerstore(struct tide_objects *objects,
                                          struct tide_objects *cluster)
{
    atomic_store(&migration_of(objects)->cluster, cluster);
    tide_objects_lazy_set_peerstore(migration_of(objects)->current, cluster);
    tide_objects_lazy_set_peerstore(migration_of(objects)->previous, cluster);
}

struct tide_objects *tide_objects_current(struct tide_objects *objects)
{
    return objects->kind == &migration_kind ? migration_of(objects)->current : objects;
}

struct tide_objects *tide_objects_previous(struct tide_objects *objects, uint64_t *store_id)
{
    if (objects->kind != &migration_kind)
        return NULL;
    *store_id = atomic_load(&migration_of(objects)->store_id);
    return *store_id != 0 ? migration_of(objects)->previous : NULL;
}

struct tide_objects *tide_objects_cold(struct tide_objects *objects)
{
    return objects->kind == &migration_kind &&
                   tide_objects_is_configured(migration_of(objects)->cold)
               ? migration_of(objects)->cold
               : NULL;
}

bool tide_objects_is_cold(struct tide_objects *objects, struct tide_slice name)
{
    return tide_block_name_is_cold(name) && tide_objects_cold(objects) != NULL;
}

uint64_t tide_objects_generation(struct tide_objects *objects)
{
    return objects->kind == &migration_kind ? atomic_load(&migration_of(objects)->sets) +
                                                  atomic_load(&migration_of(objects)->cold_sets)
                                            : 0;
}
