/* A bucket of any service as object store. */
#include "bucket_private.h"

#include "tide/base/hash.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"

/* If the server is down when a process starts, it should report that soon. */
#define CHECK_DEADLINE_MS 15000
/* An upload begins at most so often. Each time may send the whole object, so it is not repeated
 * until a deadline as a request is. */
#define UPLOADS_MAX 3u
#define PAGE_OBJECTS 1000
/* Keys have up to 1,024 bytes; the rest of an element has some hundred. */
#define PAGE_BYTES_MAX ((size_t)8 << 20)

static struct tide__bucket *bucket_of(struct tide_objects *objects)
{
    return (struct tide__bucket *)objects;
}

/* ---- Reading ---- */

struct object {
    struct tide__bucket *bucket;
    uint64_t size;
    char etag[TIDE__ETAG_BYTES_MAX + 1];
    const char *name; /* Points into label. */
    char label[];     /* "s3://BUCKET/PREFIX/NAME" */
};

static enum tide_err object_read(void *context, uint64_t offset, size_t len, struct tide_buf *out,
                                 struct tide_diag *diag)
{
    const struct object *object = context;
    const struct tide__bucket_request request = {
        .method = "GET",
        .name = object->name,
        .if_match = object->etag[0] != '\0' ? object->etag : NULL,
        .offset = offset,
        .range_bytes = len,
        .object_bytes = object->etag[0] == '\0' ? object->size : 0,
        .into = out,
        .into_bytes_max = len,
    };
    struct tide__bucket_response response;

    if (offset > object->size || len > object->size - offset)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s ends before byte %llu", object->label,
                             (unsigned long long)offset + len);
    if (len == 0)
        return TIDE_OK;
    /* Reserved at once, so that the buffer does not double while data arrives. */
    if (tide_buf_reserve(out, len) == NULL)
        return TIDE_ERR_NO_MEMORY;
    return object->bucket->service->read(object->bucket, &request, &response, diag);
}

/* etag is empty if it is not known. */
static enum tide_err object_open(struct tide__bucket *bucket, const char *name, uint64_t size,
                                 const char *etag, struct tide_blob *out)
{
    const size_t place_len = strlen(bucket->place), name_len = strlen(name);
    struct object *object = tide_mem_alloc(sizeof(*object) + place_len + name_len + 1);

    if (object == NULL)
        return TIDE_ERR_NO_MEMORY;
    object->bucket = bucket;
    object->size = size;
    memcpy(object->etag, etag, strlen(etag) + 1);
    memcpy(object->label, bucket->place, place_len);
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

enum tide_err tide__bucket_head(struct tide__bucket *bucket, const char *name,
                                struct tide__bucket_response *out, struct tide_diag *diag)
{
    const struct tide__bucket_request request = {.method = "HEAD", .name = name};

    return tide__bucket_send(bucket, &request, out, diag);
}

static enum tide_err bucket_get(struct tide_objects *objects, const char *name,
                                struct tide_blob *out, struct tide_diag *diag)
{
    struct tide__bucket *bucket = bucket_of(objects);
    struct tide__bucket_response response;
    const enum tide_err err = bucket->service->stat(bucket, name, &response, diag);

    if (err != TIDE_OK)
        return err;
    if (response.size == UINT64_MAX)
        return tide_diag_err(diag, TIDE_ERR_IO, "%s%s: the response has no Content-Length",
                             bucket->place, name);
    return object_open(bucket, name, response.size, response.etag, out);
}

static enum tide_err bucket_get_sized(struct tide_objects *objects, const char *name, uint64_t size,
                                      struct tide_blob *out, struct tide_diag *diag)
{
    (void)diag;
    return object_open(bucket_of(objects), name, size, "", out);
}

static bool bucket_remote(struct tide_objects *objects)
{
    (void)objects;
    return true;
}

/* ---- Writing ---- */

enum tide_err tide__read_part(const struct tide_blob *blob, uint64_t offset, size_t bytes,
                              struct tide_buf *out, struct tide_diag *diag)
{
    if (bytes > blob->size - offset)
        bytes = (size_t)(blob->size - offset);
    out->len = 0;
    return bytes == 0 ? TIDE_OK : blob->read(blob->context, offset, bytes, out, diag);
}

enum tide_err tide__bucket_upload(struct tide__bucket *bucket, const char *name,
                                  const struct tide_blob *content, struct tide_diag *diag)
{
    for (uint32_t uploads = 1;; uploads++) {
        struct tide_diag why = {""};
        const enum tide_err err = bucket->service->put(bucket, name, content, &why);

        if (err == TIDE_OK)
            return TIDE_OK;
        if (err != TIDE_END || uploads == UPLOADS_MAX)
            return tide_diag_err(diag, err == TIDE_END ? TIDE_ERR_UNAVAILABLE : err, "%s",
                                 why.text);
    }
}

static enum tide_err bucket_put(struct tide_objects *objects, const char *name, const char *path,
                                struct tide_diag *diag)
{
    struct tide__bucket *bucket = bucket_of(objects);
    struct tide_blob file = {0};
    enum tide_err err = tide_blob_open_file(path, &file, diag);

    if (err == TIDE_OK)
        err = tide__bucket_upload(bucket, name, &file, diag);
    tide_blob_close(&file);
    return err;
}

static enum tide_err bucket_copy(struct tide_objects *objects, const char *from, const char *to,
                                 struct tide_diag *diag)
{
    struct tide__bucket *bucket = bucket_of(objects);
    struct tide_blob source = {0};
    enum tide_err err = bucket_get(objects, from, &source, diag);

    if (err == TIDE_OK)
        err = bucket->service->copy != NULL ? bucket->service->copy(bucket, from, &source, to, diag)
                                            : tide__bucket_upload(bucket, to, &source, diag);
    tide_blob_close(&source);
    return err;
}

static enum tide_err bucket_remove(struct tide_objects *objects, const char *name,
                                   struct tide_diag *diag)
{
    const struct tide__bucket_request request = {.method = "DELETE", .name = name};
    struct tide__bucket_response response;
    struct tide_diag why = {""};
    enum tide_err err = tide__bucket_send(bucket_of(objects), &request, &response, &why);

    if (err == TIDE_ERR_NOT_FOUND)
        return TIDE_OK;
    if (err != TIDE_OK)
        tide_diag_set(diag, "%s", why.text);
    return err;
}

/* ---- Listing ---- */

/* Gets one page of a listing, beginning at page->next. */
static enum tide_err get_page(struct tide__bucket *bucket, const char *prefix, int objects_max,
                              int64_t deadline_ms, struct tide__bucket_page *page,
                              struct tide_diag *diag)
{
    struct tide_buf query = {0}, start = {0}, token = {0};
    struct tide_buf body = {0};
    struct tide__bucket_request request = {.method = "GET",
                                           .url = bucket->list_url,
                                           .into = &body,
                                           .into_bytes_max = PAGE_BYTES_MAX,
                                           .deadline_ms = deadline_ms};
    struct tide__bucket_response response;
    enum tide_err err;

    if (page->next.len > 0)
        tide__bucket_encode(&token, (const char *)page->next.ptr, false);
    tide_buf_byte(&token, '\0');
    tide__bucket_encode(&start, bucket->prefix, false);
    tide__bucket_encode(&start, prefix, false);
    tide_buf_byte(&start, '\0');
    query.failed = start.failed || token.failed;
    if (!query.failed)
        bucket->service->page_query((const char *)start.ptr, (const char *)token.ptr, objects_max,
                                    &query);
    tide_buf_byte(&query, '\0');
    err = tide_buf_ok(&query);
    request.query = (const char *)query.ptr;
    if (err == TIDE_OK)
        err = tide__bucket_send(bucket, &request, &response, diag);
    if (err == TIDE_OK) {
        err = bucket->service->read_page(tide_buf_view(&body), page);
        if (err == TIDE_ERR_CORRUPT)
            err = tide_diag_err(diag, TIDE_ERR_IO, "%s: the response is not a list of objects",
                                bucket->place);
    }
    tide_buf_deinit(&query);
    tide_buf_deinit(&start);
    tide_buf_deinit(&token);
    tide_buf_deinit(&body);
    return err == TIDE_ERR_NOT_FOUND ? TIDE_ERR_IO : err; /* There is no such bucket. */
}

/* Passes the objects of a page to sink. Returns false if sink wants no more. */
static bool emit_page(const struct tide__bucket *bucket, const struct tide__bucket_page *page,
                      tide_objects_sink sink, void *context)
{
    struct tide_reader reader = tide_reader(tide_buf_view(&page->objects));
    const struct tide_slice prefix = tide_slice_str(bucket->prefix);

    while (reader.rest.len > 0) {
        char name[TIDE_OBJECT_NAME_BYTES_MAX + 1];
        /* No failure is possible: read_page wrote these bytes. */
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

static enum tide_err bucket_list(struct tide_objects *objects, const char *prefix,
                                 tide_objects_sink sink, void *context, struct tide_diag *diag)
{
    struct tide__bucket *bucket = bucket_of(objects);
    struct tide__bucket_page page = {0};
    uint64_t pages = 0, earlier_token = 0;
    enum tide_err err;

    do {
        err = get_page(bucket, prefix, PAGE_OBJECTS, 0, &page, diag);
        /* A proxy may ignore the token. Brent's algorithm finds a cycle of any length. */
        if (err == TIDE_OK && page.next.len > 0) {
            const uint64_t token = tide_hash64(tide_buf_view(&page.next), 0);

            if (token == earlier_token)
                err = tide_diag_err(diag, TIDE_ERR_IO, "%s: the list of objects repeats a page",
                                    bucket->place);
            pages++;
            if ((pages & (pages - 1)) == 0)
                earlier_token = token;
        }
    } while (err == TIDE_OK && emit_page(bucket, &page, sink, context) && page.next.len > 0);
    tide_buf_deinit(&page.objects);
    tide_buf_deinit(&page.next);
    return err;
}

/* ---- The kind ---- */

static void bucket_cancel(struct tide_objects *objects)
{
    struct tide__bucket *bucket = bucket_of(objects);

    atomic_store_explicit(&bucket->canceled, true, memory_order_relaxed);
    /* Takes the lock, so that no thread misses the signal between checking and waiting. */
    pthread_mutex_lock(&bucket->lock);
    pthread_cond_broadcast(&bucket->idle_more);
    pthread_cond_broadcast(&bucket->stopping);
    pthread_mutex_unlock(&bucket->lock);
}

static void bucket_close(struct tide_objects *objects)
{
    tide__bucket_free(bucket_of(objects));
}

const struct tide_objects_backend tide__bucket_backend = {.put = bucket_put,
                                                          .copy = bucket_copy,
                                                          .get = bucket_get,
                                                          .get_sized = bucket_get_sized,
                                                          .remote = bucket_remote,
                                                          .remove = bucket_remove,
                                                          .list = bucket_list,
                                                          .cancel = bucket_cancel,
                                                          .close = bucket_close};

enum tide_err tide__bucket_check_access(struct tide__bucket *bucket, struct tide_diag *diag)
{
    struct tide__bucket_page page = {0};
    enum tide_err err =
        get_page(bucket, "", 1, tide_min_i64(bucket->deadline_ms, CHECK_DEADLINE_MS), &page, diag);

    tide_buf_deinit(&page.objects);
    tide_buf_deinit(&page.next);
    return err;
}
