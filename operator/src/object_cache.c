/* Keeps the selected objects in a file, so that a scraper that starts while the API server is
 * unreachable has its jobs. Secrets are never written. docs/format/store.md describes the file. */
#include "controller_private.h"

#include "tide/base/file.h"
#include "tide/base/log.h"

#define MAGIC "tidemark operator objects 1\n"
/* More than the largest etcd that Kubernetes recommends has of such objects. */
#define FILE_BYTES_MAX ((size_t)1 << 30)

void tide__object_cache_save(const struct tide__controller *c)
{
    struct tide_diag diag = {""};
    struct tide_buf bytes = {0};
    enum tide_err err;

    tide_buf_str(&bytes, MAGIC);
    for (size_t i = 0; i < TIDE__COLLECTIONS; i++)
        TIDE_MAP_EACH (const struct tide__object, object, &c->collections[i].objects) {
            if (object->state == TIDE__IGNORED)
                continue;
            tide_buf_bytes(&bytes, tide_slice_str(tide__collection_kind(i)));
            tide_buf_bytes(&bytes, object->namespace);
            tide_buf_bytes(&bytes, object->name);
            tide_buf_bytes(&bytes, tide_buf_view(&object->json));
        }
    err = tide_file_save_checksummed(c->cache_path, &bytes, &diag);
    if (err != TIDE_OK)
        tide_log(TIDE_LOG_WARN, "operator",
                 "failed to save a local copy of the objects; will retry after their next change",
                 "error=%s", diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    tide_buf_deinit(&bytes);
}

static enum tide_err load_object(struct tide__controller *c, struct tide_reader *r)
{
    const struct tide_slice kind = tide_get_bytes(r);
    struct tide_kubernetes_object object;

    object.namespace = tide_get_bytes(r);
    object.name = tide_get_bytes(r);
    object.json = tide_get_bytes(r);
    for (size_t i = 0; i < TIDE__COLLECTIONS && !r->failed; i++) {
        struct tide__collection *collection = &c->collections[i];
        const struct tide_slice watched = collection->watch.namespace;

        /* The settings may have selected more when the file was written. */
        if (collection->is_watched &&
            tide_slice_eq(kind, tide_slice_str(tide__collection_kind(i))) &&
            (watched.len == 0 || tide_slice_eq(watched, object.namespace)))
            return tide__collection_put(collection, &object);
    }
    return tide_get_ok(r);
}

void tide__object_cache_load(struct tide__controller *c)
{
    struct tide_buf bytes = {0};
    enum tide_err err = tide_file_read_checksummed(c->cache_path, FILE_BYTES_MAX, &bytes, NULL);
    struct tide_reader r = tide_reader(tide_buf_view(&bytes));

    if (err == TIDE_OK && !tide_slice_eq(tide_get_slice(&r, strlen(MAGIC)), TIDE_SLICE(MAGIC)))
        err = TIDE_ERR_CORRUPT;
    while (err == TIDE_OK && r.rest.len > 0)
        err = load_object(c, &r);
    if (err != TIDE_OK && err != TIDE_ERR_NOT_FOUND)
        tide_log(TIDE_LOG_WARN, "operator",
                 "failed to read the local copy of the objects; waiting for the API server",
                 "path=%s error=%s", c->cache_path, tide_err_text(err));
    tide_buf_deinit(&bytes);
}
