/* A bucket of S3, or of a compatible server, as object store. */
#include "s3_private.h"

#include "tide/base/mem.h"

/* If the server is down when a process starts, it should report that soon. */
#define CHECK_DEADLINE_MS 15000
#define PAGE_OBJECTS 1000
/* Keys have up to 1,024 bytes; the rest of an element has some hundred. */
#define PAGE_BYTES_MAX ((size_t)8 << 20)

static struct tide__s3 *s3_of(struct tide_objects *objects)
{
    return (struct tide__s3 *)objects;
}

/* ---- Reading ---- */

struct object {
    struct tide__s3 *s3;
    uint64_t size;
    char etag[TIDE__S3_ETAG_BYTES_MAX + 1];
    const char *name; /* Points into label. */
    char label[];     /* "s3://BUCKET/PREFIX/NAME" */
};

static enum tide_err object_read(void *context, uint64_t offset, size_t len, struct tide_buf *out,
                                 struct tide_diag *diag)
{
    const struct object *object = context;
    const struct tide__s3_request request = {
        .method = "GET",
        .name = object->name,
        .if_match = object->etag[0] != '\0' ? object->etag : NULL,
        .offset = offset,
        .range_bytes = len,
        .object_bytes = object->etag[0] == '\0' ? object->size : 0,
        .into = out,
        .into_bytes_max = len,
    };
    struct tide__s3_response response;

    if (offset > object->size || len > object->size - offset)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s ends before byte %llu", object->label,
                             (unsigned long long)offset + len);
    if (len == 0)
        return TIDE_OK;
    /* Reserved at once, so that the buffer does not double while data arrives. */
    if (tide_buf_reserve(out, len) == NULL)
        return TIDE_ERR_NO_MEMORY;
    return tide__s3_send(object->s3, &request, &response, diag);
}

/* etag is empty if it is not known. */
static enum tide_err object_open(struct tide__s3 *s3, const char *name, uint64_t size,
                                 const char *etag, struct tide_blob *out)
{
    const size_t place_len = strlen(s3->place), name_len = strlen(name);
    struct object *object = tide_mem_alloc(sizeof(*object) + place_len + name_len + 1);

    if (object == NULL)
        return TIDE_ERR_NO_MEMORY;
    object->s3 = s3;
    object->size = size;
    memcpy(object->etag, etag, strlen(etag) + 1);
    memcpy(object->label, s3->place, place_len);
    memcpy(object->label + place_len, name, name_len + 1);
    object->name = object->label + place_len;
    *out = (struct tide_blob){.context = object,
                              .size = size,
                              .read = object_read,
                              .close = tide_mem_free,
                              .name = object->label,
                              .remote = true};
    return TIDE_OK;
}

static enum tide_err s3_get(struct tide_objects *objects, const char *name, struct tide_blob *out,
                            struct tide_diag *diag)
{
    struct tide__s3 *s3 = s3_of(objects);
    const struct tide__s3_request request = {.method = "HEAD", .name = name};
    struct tide__s3_response response;
    const enum tide_err err = tide__s3_send(s3, &request, &response, diag);

    if (err != TIDE_OK)
        return err;
    if (response.size == UINT64_MAX)
        return tide_diag_err(diag, TIDE_ERR_IO, "%s%s: the response has no Content-Length",
                             s3->place, name);
    return object_open(s3, name, response.size, response.etag, out);
}

static enum tide_err s3_get_sized(struct tide_objects *objects, const char *name, uint64_t size,
                                  struct tide_blob *out, struct tide_diag *diag)
{
    (void)diag;
    return object_open(s3_of(objects), name, size, "", out);
}

static bool s3_remote(struct tide_objects *objects)
{
    (void)objects;
    return true;
}

static enum tide_err s3_put(struct tide_objects *objects, const char *name, const char *path,
                            struct tide_diag *diag)
{
    return tide__s3_put(s3_of(objects), name, path, diag);
}

static enum tide_err s3_copy(struct tide_objects *objects, const char *from, const char *to,
                             struct tide_diag *diag)
{
    return tide__s3_copy(s3_of(objects), from, to, diag);
}

static enum tide_err s3_remove(struct tide_objects *objects, const char *name,
                               struct tide_diag *diag)
{
    const struct tide__s3_request request = {.method = "DELETE", .name = name};
    struct tide__s3_response response;
    struct tide_diag why = {""};
    enum tide_err err = tide__s3_send(s3_of(objects), &request, &response, &why);

    if (err == TIDE_ERR_NOT_FOUND)
        return TIDE_OK;
    if (err != TIDE_OK)
        tide_diag_set(diag, "%s", why.text);
    return err;
}

/* ---- Listing ---- */

/* Gets one page of a listing, beginning at page->next. */
static enum tide_err get_page(struct tide__s3 *s3, const char *prefix, int objects_max,
                              int64_t deadline_ms, struct tide__s3_page *page,
                              struct tide_diag *diag)
{
    struct tide_buf query = {0};
    struct tide_buf body = {0};
    struct tide__s3_request request = {.method = "GET",
                                       .into = &body,
                                       .into_bytes_max = PAGE_BYTES_MAX,
                                       .deadline_ms = deadline_ms};
    struct tide__s3_response response;
    enum tide_err err;

    if (page->next.len > 0) {
        tide_buf_str(&query, "continuation-token=");
        tide__s3_encode(&query, (const char *)page->next.ptr, false);
        tide_buf_byte(&query, '&');
    }
    tide_buf_printf(&query, "list-type=2&max-keys=%d&prefix=", objects_max);
    tide__s3_encode(&query, s3->prefix, false);
    tide__s3_encode(&query, prefix, false);
    tide_buf_byte(&query, '\0');
    err = tide_buf_ok(&query);
    request.query = (const char *)query.ptr;
    if (err == TIDE_OK)
        err = tide__s3_send(s3, &request, &response, diag);
    if (err == TIDE_OK) {
        err = tide__s3_read_page(tide_buf_view(&body), page);
        if (err == TIDE_ERR_CORRUPT)
            err = tide_diag_err(diag, TIDE_ERR_IO, "%s: the response is not a list of objects",
                                s3->place);
    }
    tide_buf_deinit(&query);
    tide_buf_deinit(&body);
    return err;
}

/* Passes the objects of a page to sink. Returns false if sink wants no more. */
static bool emit_page(const struct tide__s3 *s3, const struct tide__s3_page *page,
                      tide_objects_sink sink, void *context)
{
    struct tide_reader reader = tide_reader(tide_buf_view(&page->objects));
    const struct tide_slice prefix = tide_slice_str(s3->prefix);

    while (reader.rest.len > 0) {
        char name[TIDE_OBJECT_NAME_BYTES_MAX + 1];
        /* No failure is possible: tide__s3_read_page() wrote these bytes. */
        const uint64_t size = tide_get_uvarint(&reader);
        const int64_t modified_ms = tide_get_varint(&reader);
        const struct tide_slice key = tide_get_bytes(&reader);

        if (!tide_slice_starts(key, prefix) || key.len - prefix.len >= sizeof(name))
            continue;
        memcpy(name, key.ptr + prefix.len, key.len - prefix.len);
        name[key.len - prefix.len] = '\0';
        if (tide_object_name_ok(name) && !sink(context, name, size, modified_ms))
            return false;
    }
    return true;
}

static enum tide_err s3_list(struct tide_objects *objects, const char *prefix,
                             tide_objects_sink sink, void *context, struct tide_diag *diag)
{
    struct tide__s3 *s3 = s3_of(objects);
    struct tide__s3_page page = {0};
    enum tide_err err;

    do {
        err = get_page(s3, prefix, PAGE_OBJECTS, 0, &page, diag);
    } while (err == TIDE_OK && emit_page(s3, &page, sink, context) && page.next.len > 0);
    tide_buf_deinit(&page.objects);
    tide_buf_deinit(&page.next);
    return err;
}

/* ---- The kind ---- */

static void s3_cancel(struct tide_objects *objects)
{
    struct tide__s3 *s3 = s3_of(objects);

    atomic_store_explicit(&s3->canceled, true, memory_order_relaxed);
    /* Takes the lock, so that no thread misses the signal between checking and waiting. */
    pthread_mutex_lock(&s3->lock);
    pthread_cond_broadcast(&s3->idle_more);
    pthread_cond_broadcast(&s3->stopping);
    pthread_mutex_unlock(&s3->lock);
}

static void s3_close(struct tide_objects *objects)
{
    tide__s3_free(s3_of(objects));
}

const struct tide_objects_backend tide__s3_backend = {.put = s3_put,
                                                      .copy = s3_copy,
                                                      .get = s3_get,
                                                      .get_sized = s3_get_sized,
                                                      .remote = s3_remote,
                                                      .remove = s3_remove,
                                                      .list = s3_list,
                                                      .cancel = s3_cancel,
                                                      .close = s3_close};

enum tide_err tide__s3_check_access(struct tide__s3 *s3, struct tide_diag *diag)
{
    struct tide__s3_page page = {0};
    enum tide_err err = get_page(s3, "", 1, CHECK_DEADLINE_MS, &page, diag);

    tide_buf_deinit(&page.objects);
    tide_buf_deinit(&page.next);
    return err;
}
