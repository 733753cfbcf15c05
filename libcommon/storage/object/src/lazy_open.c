/* A store that is opened by the first call that needs it. Its address can be set and changed while
 * it is in use. */
#include "object_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/object/claim.h"
#include "tide/object/migration.h"
#include "tide/signal/block_name.h"

#include <pthread.h>
#include <stdio.h>

/* After a failure, opening is tried again only after this time, because it may take long to
 * fail. */
#define RETRY_MS 1000

struct opened {
    /* Previously opened stores stay open, because their blobs may still be read. */
    struct opened *older;
    struct tide_objects *objects;
};

struct lazy {
    struct tide_objects objects;
    pthread_mutex_t lock; /* Guards the following fields. Not held while a store is used. */
    struct tide_arena *strings;
    struct tide_objects_options options; /* url is NULL if there is no address. */
    struct tide_objects *cluster;        /* Borrowed; NULL: none yet. */
    struct tide_objects *pinned;         /* Borrowed. Only a pin has it, and opens nothing. */
    struct opened *opened;               /* Newest first. */
    bool is_open;                        /* The newest one belongs to the current options. */
    bool canceled;
    enum tide_err err; /* Result of the last attempt to open the store. */
    struct tide_diag why;
    int64_t retry_ms;
};

static struct lazy *lazy_of(struct tide_objects *objects)
{
    return (struct lazy *)objects;
}

static bool is_cluster_locked(const struct lazy *lazy)
{
    return lazy->options.url != NULL && strcmp(lazy->options.url, TIDE_OBJECTS_CLUSTER) == 0;
}

static enum tide_err open_locked(struct lazy *lazy)
{
    struct tide_objects_options options = lazy->options;
    struct opened *opened = tide_mem_new(sizeof(*opened));
    enum tide_err err = opened == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    lazy->why.text[0] = '\0';
    /* If the server cannot be reached, the call itself will report it. */
    options.skip_check = true;
    if (err == TIDE_OK)
        err = tide__objects_open_now(&options, &opened->objects, &lazy->why);
    if (err != TIDE_OK) {
        tide_mem_free(opened);
        lazy->retry_ms = tide_clock_mono_ms() + RETRY_MS;
        return err;
    }
    opened->older = lazy->opened;
    lazy->opened = opened;
    lazy->is_open = true;
    return TIDE_OK;
}

static enum tide_err use_locked(struct lazy *lazy, struct tide_objects **out,
                                struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    if (lazy->pinned != NULL) {
        *out = lazy->pinned;
    } else if (lazy->canceled) {
        err = TIDE_ERR_CANCELED;
    } else if (lazy->options.url == NULL) {
        err = tide_diag_err(diag, TIDE_ERR_IO, "no object store is configured (blocks.store)");
    } else if (is_cluster_locked(lazy)) {
        *out = lazy->cluster;
        if (lazy->cluster == NULL)
            err = tide_diag_err(diag, TIDE_ERR_IO, "this process is not in a cluster yet");
    } else {
        if (!lazy->is_open && (lazy->err == TIDE_OK || tide_clock_mono_ms() >= lazy->retry_ms))
            lazy->err = open_locked(lazy);
        err = lazy->err;
        if (err == TIDE_OK)
            *out = lazy->opened->objects;
        else
            tide_diag_set(diag, "cannot open the object store: %s",
                          lazy->why.text[0] != '\0' ? lazy->why.text : tide_err_text(err));
    }
    /* Opening does not contact the server, so any failure is an error in the configuration that an
     * operator has to correct. */
    return err == TIDE_OK || err == TIDE_ERR_CANCELED ? err : TIDE_ERR_IO;
}

/* Gets the actual store, and opens it if necessary. It stays valid as long as the lazy store. */
static enum tide_err use(struct tide_objects *objects, struct tide_objects **out,
                         struct tide_diag *diag)
{
    struct lazy *lazy = lazy_of(objects);
    enum tide_err err;

    pthread_mutex_lock(&lazy->lock);
    err = use_locked(lazy, out, diag);
    pthread_mutex_unlock(&lazy->lock);
    return err;
}

/* Does the same for a call that changes the store. */
static enum tide_err use_writable(struct tide_objects *objects, struct tide_objects **out,
                                  struct tide_diag *diag)
{
    if (tide_objects_is_read_only(objects))
        return tide_diag_err(diag, TIDE_ERR_FORBIDDEN,
                             "the object store is read-only (blocks.read_only)");
    return use(objects, out, diag);
}

/* Gets the name of the object that holds `name` in the actual store. Returns whether they differ.
 */
static bool resolve(struct tide_objects *store, const char *name, struct tide_block_name *target)
{
    return !tide_objects_is_peerstore(store) &&
           tide_block_name_target(tide_slice_str(name), target);
}

/* A put would create its folders in an empty mount point, where the object is hidden later. */
static enum tide_err check_claimed(struct tide_objects *objects, const char *name,
                                   struct tide_diag *diag)
{
    struct tide_objects_claim claim;

    return tide_objects_parse_claim(name, &claim) ? TIDE_OK
                                                  : tide__folder_check_claimed(objects, diag);
}

static enum tide_err lazy_put(struct tide_objects *objects, const char *name, const char *path,
                              struct tide_diag *diag)
{
    struct tide_objects *store = NULL;
    struct tide_block_name target;
    enum tide_err err = use_writable(objects, &store, diag);

    if (store == NULL)
        return err;
    err = check_claimed(objects, name, diag);
    if (err == TIDE_OK)
        err =
            store->kind->put(store, resolve(store, name, &target) ? target.text : name, path, diag);
    return err == TIDE_OK ? check_claimed(objects, name, diag)
                          : err; /* It may have gone meanwhile. */
}

static enum tide_err lazy_copy(struct tide_objects *objects, const char *from, const char *to,
                               struct tide_diag *diag)
{
    struct tide_objects *store = NULL;
    struct tide_block_name target;
    const enum tide_err err = use_writable(objects, &store, diag);

    if (store == NULL)
        return err;
    return resolve(store, to, &target) ? TIDE_OK : store->kind->copy(store, from, to, diag);
}

static enum tide_err lazy_get_sized(struct tide_objects *objects, const char *name, uint64_t size,
                                    struct tide_blob *out, struct tide_diag *diag)
{
    struct tide_objects *store = NULL;
    struct tide_block_name target;
    struct tide_diag why = {{0}};
    enum tide_err err = use(objects, &store, diag);

    if (store == NULL)
        return err;
    if (!resolve(store, name, &target))
        return tide_objects_backend_get(store, name, size, out, diag);
    err = tide_objects_backend_get(store, target.text, size, out, &why);
    /* A folder that was part of a peer store has links as files, perhaps without their targets. */
    if (err == TIDE_ERR_NOT_FOUND && !tide_objects_is_remote(store) &&
        tide_objects_backend_get(store, name, size, out, NULL) == TIDE_OK)
        return TIDE_OK;
    return err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, err, "%s", why.text);
}

static enum tide_err lazy_get(struct tide_objects *objects, const char *name, struct tide_blob *out,
                              struct tide_diag *diag)
{
    return lazy_get_sized(objects, name, 0, out, diag);
}

static enum tide_err lazy_remove(struct tide_objects *objects, const char *name,
                                 struct tide_diag *diag)
{
    struct tide_objects *store = NULL;
    const enum tide_err err = use_writable(objects, &store, diag);

    return store != NULL ? store->kind->remove(store, name, diag) : err;
}

static enum tide_err lazy_list(struct tide_objects *objects, const char *prefix,
                               tide_objects_sink sink, void *context, struct tide_diag *diag)
{
    struct tide_objects *store = NULL;
    const enum tide_err err = use(objects, &store, diag);

    return store != NULL ? store->kind->list(store, prefix, sink, context, diag) : err;
}

static void lazy_cancel(struct tide_objects *objects)
{
    struct lazy *lazy = lazy_of(objects);

    pthread_mutex_lock(&lazy->lock);
    lazy->canceled = true;
    for (struct opened *at = lazy->opened; at != NULL; at = at->older)
        tide_objects_cancel(at->objects);
    if (lazy->cluster != NULL)
        tide_objects_cancel(lazy->cluster);
    pthread_mutex_unlock(&lazy->lock);
}

static void lazy_close(struct tide_objects *objects)
{
    struct lazy *lazy = lazy_of(objects);

    while (lazy->opened != NULL) {
        struct opened *opened = lazy->opened;

        lazy->opened = opened->older;
        tide_objects_close(opened->objects);
        tide_mem_free(opened);
    }
    pthread_mutex_destroy(&lazy->lock);
    tide_arena_free(lazy->strings);
    tide_mem_free(lazy);
}

static bool lazy_exist(struct tide_objects *objects)
{
    struct lazy *lazy = lazy_of(objects);
    bool exists;

    pthread_mutex_lock(&lazy->lock);
    exists = lazy->options.url != NULL;
    pthread_mutex_unlock(&lazy->lock);
    return exists;
}

static bool lazy_own(struct tide_objects *objects)
{
    struct lazy *lazy = lazy_of(objects);
    bool own;

    pthread_mutex_lock(&lazy->lock);
    own = is_cluster_locked(lazy);
    pthread_mutex_unlock(&lazy->lock);
    return own;
}

static bool lazy_remote(struct tide_objects *objects)
{
    struct tide_objects *store = NULL;

    return use(objects, &store, NULL) == TIDE_OK && tide_objects_is_remote(store);
}

static const struct tide_objects_backend lazy_kind = {.put = lazy_put,
                                                      .copy = lazy_copy,
                                                      .get = lazy_get,
                                                      .remove = lazy_remove,
                                                      .list = lazy_list,
                                                      .cancel = lazy_cancel,
                                                      .close = lazy_close,
                                                      .exist = lazy_exist,
                                                      .own = lazy_own,
                                                      .remote = lazy_remote,
                                                      .get_sized = lazy_get_sized};

enum tide_err tide_objects_lazy(struct tide_objects **out)
{
    struct lazy *lazy = tide_mem_new(sizeof(*lazy));

    if (lazy == NULL)
        return TIDE_ERR_NO_MEMORY;
    lazy->objects.kind = &lazy_kind;
    pthread_mutex_init(&lazy->lock, NULL);
    tide_metrics_register("tide_object_operations_");
    *out = &lazy->objects;
    return TIDE_OK;
}

/* Copies text, or sets *out to NULL if text is NULL. Returns false if there is no memory. */
static bool copy_text(struct tide_arena *arena, const char *text, const char **out)
{
    *out = text == NULL ? NULL : tide_arena_printf(arena, "%s", text);
    return text == NULL || *out != NULL;
}

enum tide_err tide_objects_lazy_set(struct tide_objects *objects,
                                    const struct tide_objects_options *options)
{
    struct lazy *lazy = lazy_of(objects);
    struct tide_objects_options copy = *options;
    struct tide_arena *strings = tide_arena_new(0), *before;

    if (strings == NULL || !copy_text(strings, options->url, &copy.url) ||
        !copy_text(strings, options->endpoint, &copy.endpoint) ||
        !copy_text(strings, options->region, &copy.region) ||
        !copy_text(strings, options->access_key, &copy.access_key) ||
        !copy_text(strings, options->secret_key, &copy.secret_key) ||
        !copy_text(strings, options->session_token, &copy.session_token) ||
        !copy_text(strings, options->sse, &copy.sse) ||
        !copy_text(strings, options->sse_kms_key_id, &copy.sse_kms_key_id) ||
        !copy_text(strings, options->storage_class, &copy.storage_class) ||
        !copy_text(strings, options->ca_file, &copy.ca_file)) {
        tide_arena_free(strings);
        return TIDE_ERR_NO_MEMORY;
    }
    pthread_mutex_lock(&lazy->lock);
    before = lazy->strings;
    lazy->strings = strings;
    lazy->options = copy;
    lazy->is_open = false;
    lazy->err = TIDE_OK;
    pthread_mutex_unlock(&lazy->lock);
    tide_arena_free(before);
    return TIDE_OK;
}

enum tide_err tide_objects_pin(struct tide_objects *objects, struct tide_objects **out,
                               struct tide_diag *diag)
{
    struct lazy *lazy = lazy_of(objects);
    struct tide_objects *pin;
    enum tide_err err;

    if (objects->kind != &lazy_kind) {
        *out = objects;
        return TIDE_OK;
    }
    err = tide_objects_lazy(&pin);
    if (err != TIDE_OK)
        return err;
    pthread_mutex_lock(&lazy->lock);
    err = use_locked(lazy, &lazy_of(pin)->pinned, diag);
    if (err == TIDE_OK)
        err = tide_objects_lazy_set(pin, &lazy->options);
    pthread_mutex_unlock(&lazy->lock);
    if (err == TIDE_OK)
        *out = pin;
    else
        lazy_close(pin);
    return err;
}

void tide_objects_unpin(struct tide_objects *objects)
{
    if (objects != NULL && objects->kind == &lazy_kind && lazy_of(objects)->pinned != NULL)
        lazy_close(objects);
}

void tide_objects_lazy_set_peerstore(struct tide_objects *objects, struct tide_objects *cluster)
{
    struct lazy *lazy = lazy_of(objects);

    pthread_mutex_lock(&lazy->lock);
    lazy->cluster = cluster;
    pthread_mutex_unlock(&lazy->lock);
}

bool tide_objects_is_read_only(struct tide_objects *objects)
{
    struct lazy *lazy = lazy_of(objects);
    bool is_read_only;

    if (objects->kind != &lazy_kind)
        return false;
    pthread_mutex_lock(&lazy->lock);
    is_read_only = lazy->options.is_read_only;
    pthread_mutex_unlock(&lazy->lock);
    return is_read_only;
}

int64_t tide_objects_keep_ms(struct tide_objects *objects)
{
    struct lazy *lazy = lazy_of(tide_objects_current(objects));
    int64_t keep_ms;

    if (lazy->objects.kind != &lazy_kind)
        return 0;
    pthread_mutex_lock(&lazy->lock);
    keep_ms = lazy->options.keep_ms;
    pthread_mutex_unlock(&lazy->lock);
    return keep_ms;
}

bool tide_objects_folder(struct tide_objects *objects, char out[TIDE_OBJECT_PATH_BYTES])
{
    struct lazy *lazy = lazy_of(objects);
    bool is_folder;

    if (objects->kind != &lazy_kind)
        return false;
    pthread_mutex_lock(&lazy->lock);
    is_folder = lazy->options.url != NULL && !is_cluster_locked(lazy) &&
                strstr(lazy->options.url, "://") == NULL;
    if (is_folder)
        snprintf(out, TIDE_OBJECT_PATH_BYTES, "%s", lazy->options.url);
    pthread_mutex_unlock(&lazy->lock);
    return is_folder;
}
