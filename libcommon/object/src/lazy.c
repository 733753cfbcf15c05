/* A store that is opened by the first call that needs it. Its address can be set and changed while
 * it is in use. */
#include "object_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

#include <pthread.h>

/* After a failure, opening is tried again only after this time, because it may take long to
 * fail. */
#define RETRY_MS 1000

struct opened {
    /* Previously opened stores stay open, because their blobs may still be read. */
    struct opened *older;
    struct tide_objects *objects;
};

struct late {
    struct tide_objects objects;
    pthread_mutex_t lock; /* Guards the following fields. Not held while a store is used. */
    struct tide_arena *strings;
    struct tide_objects_options options; /* url is NULL if there is no address. */
    struct tide_objects *cluster;        /* Borrowed; NULL: none yet. */
    struct opened *opened;               /* Newest first. */
    bool is_open;                        /* The newest one belongs to the current options. */
    bool canceled;
    enum tide_err err; /* Result of the last attempt to open the store. */
    struct tide_diag why;
    int64_t retry_ms;
};

static struct late *late_of(struct tide_objects *objects)
{
    return (struct late *)objects;
}

static bool is_cluster_locked(const struct late *late)
{
    return late->options.url != NULL && strcmp(late->options.url, TIDE_OBJECTS_CLUSTER) == 0;
}

static enum tide_err open_locked(struct late *late)
{
    struct tide_objects_options options = late->options;
    struct opened *opened = tide_mem_new(sizeof(*opened));
    enum tide_err err = opened == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    late->why.text[0] = '\0';
    /* If the server cannot be reached, the call itself will report it. */
    options.unproven = true;
    if (err == TIDE_OK)
        err = tide__objects_open_now(&options, &opened->objects, &late->why);
    if (err != TIDE_OK) {
        tide_mem_free(opened);
        late->retry_ms = tide_clock_mono_ms() + RETRY_MS;
        return err;
    }
    opened->older = late->opened;
    late->opened = opened;
    late->is_open = true;
    return TIDE_OK;
}

/* Gets the actual store, and opens it if necessary. It stays valid as long as the late store. */
static enum tide_err use(struct tide_objects *objects, struct tide_objects **out,
                         struct tide_diag *diag)
{
    struct late *late = late_of(objects);
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&late->lock);
    if (late->canceled) {
        err = TIDE_ERR_CANCELED;
    } else if (late->options.url == NULL) {
        err = tide_diag_err(diag, TIDE_ERR_IO, "no object store is configured (blocks.store)");
    } else if (is_cluster_locked(late)) {
        *out = late->cluster;
        if (late->cluster == NULL)
            err = tide_diag_err(diag, TIDE_ERR_IO, "this process is not in a cluster yet");
    } else {
        if (!late->is_open && (late->err == TIDE_OK || tide_clock_mono_ms() >= late->retry_ms))
            late->err = open_locked(late);
        err = late->err;
        if (err == TIDE_OK)
            *out = late->opened->objects;
        else
            tide_diag_set(diag, "cannot open the object store: %s",
                          late->why.text[0] != '\0' ? late->why.text : tide_err_text(err));
    }
    pthread_mutex_unlock(&late->lock);
    /* Opening does not contact the server, so any failure is an error in the configuration that
     * somebody has to correct. */
    return err == TIDE_OK || err == TIDE_ERR_CANCELED ? err : TIDE_ERR_IO;
}

static enum tide_err late_put(struct tide_objects *objects, const char *name, const char *path,
                              struct tide_diag *diag)
{
    struct tide_objects *store = NULL;
    const enum tide_err err = use(objects, &store, diag);

    return store != NULL ? store->kind->put(store, name, path, diag) : err;
}

static enum tide_err late_get_sized(struct tide_objects *objects, const char *name, uint64_t size,
                                    struct tide_blob *out, struct tide_diag *diag)
{
    struct tide_objects *store = NULL;
    const enum tide_err err = use(objects, &store, diag);

    return store != NULL ? tide_objects_kind_get(store, name, size, out, diag) : err;
}

static enum tide_err late_get(struct tide_objects *objects, const char *name, struct tide_blob *out,
                              struct tide_diag *diag)
{
    return late_get_sized(objects, name, 0, out, diag);
}

static enum tide_err late_remove(struct tide_objects *objects, const char *name,
                                 struct tide_diag *diag)
{
    struct tide_objects *store = NULL;
    const enum tide_err err = use(objects, &store, diag);

    return store != NULL ? store->kind->remove(store, name, diag) : err;
}

static enum tide_err late_list(struct tide_objects *objects, const char *prefix,
                               tide_objects_sink sink, void *context, struct tide_diag *diag)
{
    struct tide_objects *store = NULL;
    const enum tide_err err = use(objects, &store, diag);

    return store != NULL ? store->kind->list(store, prefix, sink, context, diag) : err;
}

static void late_cancel(struct tide_objects *objects)
{
    struct late *late = late_of(objects);

    pthread_mutex_lock(&late->lock);
    late->canceled = true;
    for (struct opened *at = late->opened; at != NULL; at = at->older)
        tide_objects_cancel(at->objects);
    if (late->cluster != NULL)
        tide_objects_cancel(late->cluster);
    pthread_mutex_unlock(&late->lock);
}

static void late_close(struct tide_objects *objects)
{
    struct late *late = late_of(objects);

    while (late->opened != NULL) {
        struct opened *opened = late->opened;

        late->opened = opened->older;
        tide_objects_close(opened->objects);
        tide_mem_free(opened);
    }
    pthread_mutex_destroy(&late->lock);
    tide_arena_free(late->strings);
    tide_mem_free(late);
}

static bool late_exist(struct tide_objects *objects)
{
    struct late *late = late_of(objects);
    bool exists;

    pthread_mutex_lock(&late->lock);
    exists = late->options.url != NULL;
    pthread_mutex_unlock(&late->lock);
    return exists;
}

static bool late_own(struct tide_objects *objects)
{
    struct late *late = late_of(objects);
    bool own;

    pthread_mutex_lock(&late->lock);
    own = is_cluster_locked(late);
    pthread_mutex_unlock(&late->lock);
    return own;
}

static bool late_remote(struct tide_objects *objects)
{
    struct tide_objects *store = NULL;

    return use(objects, &store, NULL) == TIDE_OK && tide_objects_remote(store);
}

static const struct tide_objects_kind late_kind = {.put = late_put,
                                                   .get = late_get,
                                                   .remove = late_remove,
                                                   .list = late_list,
                                                   .cancel = late_cancel,
                                                   .close = late_close,
                                                   .exist = late_exist,
                                                   .own = late_own,
                                                   .remote = late_remote,
                                                   .get_sized = late_get_sized};

enum tide_err tide_objects_late(struct tide_objects **out)
{
    struct late *late = tide_mem_new(sizeof(*late));

    if (late == NULL)
        return TIDE_ERR_NO_MEMORY;
    late->objects.kind = &late_kind;
    pthread_mutex_init(&late->lock, NULL);
    tide_metrics_register("tide_object_operations_");
    *out = &late->objects;
    return TIDE_OK;
}

/* Copies text, or sets *out to NULL if text is NULL. Returns false if there is no memory. */
static bool copy_text(struct tide_arena *arena, const char *text, const char **out)
{
    *out = text == NULL ? NULL : tide_arena_printf(arena, "%s", text);
    return text == NULL || *out != NULL;
}

enum tide_err tide_objects_late_set(struct tide_objects *objects,
                                    const struct tide_objects_options *options)
{
    struct late *late = late_of(objects);
    struct tide_objects_options copy = *options;
    struct tide_arena *strings = tide_arena_new(0), *before;

    if (strings == NULL || !copy_text(strings, options->url, &copy.url) ||
        !copy_text(strings, options->endpoint, &copy.endpoint) ||
        !copy_text(strings, options->region, &copy.region) ||
        !copy_text(strings, options->access_key, &copy.access_key) ||
        !copy_text(strings, options->secret_key, &copy.secret_key) ||
        !copy_text(strings, options->session_token, &copy.session_token) ||
        !copy_text(strings, options->ca_file, &copy.ca_file)) {
        tide_arena_free(strings);
        return TIDE_ERR_NO_MEMORY;
    }
    pthread_mutex_lock(&late->lock);
    before = late->strings;
    late->strings = strings;
    late->options = copy;
    late->is_open = false;
    late->err = TIDE_OK;
    pthread_mutex_unlock(&late->lock);
    tide_arena_free(before);
    return TIDE_OK;
}

void tide_objects_late_cluster(struct tide_objects *objects, struct tide_objects *cluster)
{
    struct late *late = late_of(objects);

    pthread_mutex_lock(&late->lock);
    late->cluster = cluster;
    pthread_mutex_unlock(&late->lock);
}
