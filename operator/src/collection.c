#include "collection_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"

/* An API server that is starting, or a proxy before it, can respond with 404 for a kind that
 * exists. So the objects are given up only after this time. Removing a definition deletes its
 * objects first, so a watch that is running does not have to wait. */
#define UNDEFINED_GRACE_MS 300000

static void object_free(void *entry)
{
    struct tide__object *object = entry;

    tide_buf_deinit(&object->json);
    tide_buf_deinit(&object->references);
    tide_buf_deinit(&object->groups);
    tide_scrape_config_unref(object->jobs);
    tide_mem_free(object->reason);
    tide_mem_free(object);
}

bool tide__object_set_state(struct tide__object *object, enum tide__state state, const char *reason)
{
    if (object->state == state && strcmp(object->reason != NULL ? object->reason : "", reason) == 0)
        return false;
    tide_mem_free(object->reason);
    object->state = state;
    object->reason = reason[0] == '\0' ? NULL : tide_strdup(reason);
    return true;
}

/* Returns the object with these names, which is new if there was none, or NULL without memory. */
static struct tide__object *find_or_add(struct tide__collection *collection,
                                        const struct tide_kubernetes_object *from)
{
    struct tide__object *object = NULL;
    struct tide_buf key = {0};

    tide_buf_slice(&key, from->namespace);
    tide_buf_byte(&key, '/');
    tide_buf_slice(&key, from->name);
    if (!key.failed)
        object = tide_map_get(&collection->objects, tide_buf_view(&key));
    if (!key.failed && object == NULL) {
        object = tide_map_add(&collection->objects, tide_buf_view(&key), sizeof(*object));
        if (object != NULL) {
            object->namespace = (struct tide_slice){object->node.key.ptr, from->namespace.len};
            object->name = tide_slice_from(object->node.key, from->namespace.len + 1);
            object->state = TIDE__PENDING;
        }
    }
    tide_buf_deinit(&key);
    return object;
}

enum tide_err tide__collection_put(void *context, const struct tide_kubernetes_object *from)
{
    struct tide__collection *collection = context;
    struct tide__object *object = find_or_add(collection, from);
    struct tide_buf json = {0};

    if (object == NULL)
        return TIDE_ERR_NO_MEMORY;
    object->is_listed = true;
    if (tide_slice_eq(tide_buf_view(&object->json), from->json))
        return TIDE_OK;
    tide_buf_slice(&json, from->json);
    if (json.failed)
        return TIDE_ERR_NO_MEMORY;
    tide_buf_deinit(&object->json);
    object->json = json;
    object->is_outdated = true;
    collection->has_changed = true;
    return TIDE_OK;
}

static void remove_unlisted(struct tide__collection *collection)
{
    TIDE_MAP_EACH (struct tide__object, object, &collection->objects) {
        if (object->is_listed)
            continue;
        tide_map_remove(&collection->objects, &object->node);
        object_free(object);
        collection->has_changed = true;
        collection->has_lost_objects = true;
    }
}

bool tide__collection_take_status(struct tide__collection *collection,
                                  const struct tide_discovery_status *status, int64_t now_ms)
{
    /* A watch that fails after a 404 is still undefined, but that time proves nothing. */
    const bool was_undefined = tide__collection_state(collection) == TIDE__NOT_INSTALLED;

    collection->status = *status;
    if (status->is_undefined && !was_undefined)
        collection->undefined_since_ms = now_ms;
    if (status->is_pending || status->error.text[0] != '\0')
        return false;
    return !status->is_undefined || now_ms - collection->undefined_since_ms >= UNDEFINED_GRACE_MS;
}

/* Reads the status of the watch, and returns whether its objects can be believed. */
static bool check_watch(struct tide__collection *collection, struct tide_discovery *discovery,
                        int64_t now_ms)
{
    const struct tide_discovery_status status =
        tide_kubernetes_status(discovery, &collection->watch);

    return tide__collection_take_status(collection, &status, now_ms);
}

enum tide_err tide__collection_update(struct tide__collection *collection,
                                      struct tide_discovery *discovery, int64_t now_ms)
{
    const bool was_current = collection->is_current;
    enum tide_err err;

    TIDE_ASSERT(collection->is_watched);
    err = tide_kubernetes_require(discovery, &collection->watch);
    collection->is_current = check_watch(collection, discovery, now_ms);
    if (!collection->is_current ||
        (was_current && collection->copied_version == collection->status.version))
        return err;
    collection->copied_version = collection->status.version;
    TIDE_MAP_EACH (struct tide__object, object, &collection->objects)
        object->is_listed = false;
    err = tide_kubernetes_objects(discovery, &collection->watch, tide__collection_put, collection);
    /* A 404 may have emptied the watch since its status was read. */
    collection->is_current = err == TIDE_OK && check_watch(collection, discovery, now_ms);
    if (collection->is_current)
        remove_unlisted(collection);
    return err;
}

enum tide__state tide__collection_state(const struct tide__collection *collection)
{
    if (collection->status.error.text[0] != '\0')
        return TIDE__FAILING;
    if (collection->status.is_undefined)
        return TIDE__NOT_INSTALLED;
    return collection->is_current ? TIDE__READY : TIDE__PENDING;
}

void tide__collection_deinit(struct tide__collection *collection)
{
    tide_map_clear(&collection->objects, object_free);
}
