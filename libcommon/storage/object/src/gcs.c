/* Google Cloud Storage. Source: Cloud Storage JSON API, "Objects", and "Perform resumable uploads".
 */
#include "bucket_private.h"

#include "tide/base/hash.h"
#include "tide/base/number.h"

#include <inttypes.h>
#include <jansson.h>
#include <openssl/evp.h>
#include <stdio.h>

/* All parts of an upload but the last are multiples of this. */
#define PART_UNIT_BYTES ((size_t)256 << 10)

static enum tide_err configure(struct tide__bucket *bucket,
                               const struct tide_objects_options *options, struct tide_diag *diag)
{
    const char *emulator = tide__setting(NULL, "STORAGE_EMULATOR_HOST", NULL);
    const char *endpoint = emulator != NULL ? emulator : "https://storage.googleapis.com";
    const enum tide_err err = tide__bucket_endpoint(bucket, &endpoint, diag);

    (void)options;
    if (err != TIDE_OK)
        return err;
    bucket->part_bytes =
        (bucket->part_bytes + PART_UNIT_BYTES - 1) / PART_UNIT_BYTES * PART_UNIT_BYTES;
    bucket->list_url =
        tide_arena_printf(bucket->strings, "%s/storage/v1/b/%s/o", endpoint, bucket->name);
    bucket->url =
        tide_arena_printf(bucket->strings, "%s/storage/v1/b/%s/o/", endpoint, bucket->name);
    bucket->upload_url =
        tide_arena_printf(bucket->strings, "%s/upload/storage/v1/b/%s/o", endpoint, bucket->name);
    if (bucket->list_url == NULL || bucket->url == NULL || bucket->upload_url == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (emulator != NULL && tide__setting(NULL, "GOOGLE_APPLICATION_CREDENTIALS", NULL) == NULL &&
        tide__setting(NULL, "GCE_METADATA_HOST", NULL) == NULL)
        return tide__credentials_new("", "", NULL, INT64_MAX, &bucket->keys);
    bucket->fetch_keys = tide__gcs_fetch_token;
    return TIDE_OK;
}

static enum tide_err authorize(const struct tide__bucket *bucket,
                               const struct tide__credentials *keys, struct tide__message *message)
{
    if (bucket->fetch_keys != NULL)
        TIDE__HEADER(message, "authorization: Bearer %s", keys->secret_key);
    return TIDE_OK;
}

/* ---- Reading ---- */

/* Returns a member that is a string, or else "". */
static struct tide_slice text_of(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));

    return tide_slice_str(text != NULL ? text : "");
}

/* Returns the number in a text, or -1. The API sends 64-bit numbers as strings. */
static int64_t number_of(struct tide_slice text)
{
    int64_t number;

    return tide_number_parse_i64(text, &number) && number >= 0 ? number : -1;
}

/* Sends a request. Always sets *json, which the caller frees, to its body or to NULL. */
static enum tide_err send_for_json(struct tide__bucket *bucket, struct tide__bucket_request request,
                                   struct tide__bucket_response *response, json_t **json,
                                   struct tide_diag *diag)
{
    struct tide_buf body = {0};
    enum tide_err err;

    request.into = &body;
    request.into_bytes_max = TIDE__RESPONSE_BYTES_MAX;
    err = tide__bucket_send(bucket, &request, response, diag);
    *json = json_loadb((const char *)body.ptr, body.len, 0, NULL);
    tide_buf_deinit(&body);
    return err;
}

static enum tide_err stat_object(struct tide__bucket *bucket, const char *name,
                                 struct tide__bucket_response *out, struct tide_diag *diag)
{
    json_t *json;
    const enum tide_err err = send_for_json(
        bucket, (struct tide__bucket_request){.method = "GET", .name = name}, out, &json, diag);
    const int64_t size = number_of(text_of(json, "size")),
                  generation = number_of(text_of(json, "generation"));

    json_decref(json);
    if (err == TIDE_OK && (size < 0 || generation < 0))
        return tide_diag_err(diag, TIDE_ERR_IO, "%s%s: the response has no size or generation",
                             bucket->place, name);
    out->size = (uint64_t)size;
    snprintf(out->etag, sizeof(out->etag), "%" PRId64, generation);
    return err;
}

static enum tide_err read_range(struct tide__bucket *bucket,
                                const struct tide__bucket_request *request,
                                struct tide__bucket_response *response, struct tide_diag *diag)
{
    struct tide__bucket_request media = *request;
    char query[32 + TIDE__ETAG_BYTES_MAX] = "alt=media";

    if (request->if_match != NULL)
        snprintf(query, sizeof(query), "alt=media&generation=%s", request->if_match);
    media.query = query;
    media.names_generation = request->if_match != NULL;
    media.if_match = NULL;
    return tide__bucket_send(bucket, &media, response, diag);
}

static void page_query(const char *prefix, const char *token, int objects_max, struct tide_buf *out)
{
    tide_buf_printf(out, "maxResults=%d%s%s&prefix=%s", objects_max,
                    token[0] != '\0' ? "&pageToken=" : "", token, prefix);
}

static enum tide_err read_page(struct tide_slice body, struct tide__bucket_page *page)
{
    json_t *json = json_loadb((const char *)body.ptr, body.len, 0, NULL);
    const json_t *items = json_object_get(json, "items");
    const struct tide_slice next = text_of(json, "nextPageToken");
    bool ok = tide_slice_eq(text_of(json, "kind"), TIDE_SLICE("storage#objects")) &&
              (items == NULL || json_is_array(items));

    page->objects.len = page->next.len = 0;
    for (size_t i = 0; ok && i < json_array_size(items); i++) {
        const json_t *item = json_array_get(items, i);
        const int64_t size = number_of(text_of(item, "size"));
        int64_t modified_ms = 0;

        ok = size >= 0 && text_of(item, "name").len > 0 &&
             tide__read_time(text_of(item, "updated"), &modified_ms);
        tide_buf_uvarint(&page->objects, (uint64_t)size);
        tide_buf_varint(&page->objects, modified_ms);
        tide_buf_bytes(&page->objects, text_of(item, "name"));
    }
    if (next.len > 0)
        tide_buf_add(&page->next, next.ptr, next.len + 1);
    json_decref(json);
    if (page->objects.failed || page->next.failed)
        return TIDE_ERR_NO_MEMORY;
    return ok ? TIDE_OK : TIDE_ERR_CORRUPT;
}

/* ---- Uploads. The server deletes an unfinished one after a week. ---- */

struct upload {
    struct tide__bucket *bucket;
    const char *name;
    const struct tide_blob *content;
    struct tide_buf part, query;
    uint64_t offset; /* The server has stored the bytes before it. */
    char crc[9];     /* CRC-32C of the content, big-endian, in Base64. */
};

static enum tide_err failure(const struct upload *upload, const char *why, struct tide_diag *diag)
{
    return tide_diag_err(diag, TIDE_ERR_IO, "%s%s: %s", upload->bucket->place, upload->name, why);
}

static enum tide_err find_crc(struct upload *upload, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;
    uint32_t crc = 0;

    for (uint64_t at = 0; err == TIDE_OK && at < upload->content->size; at += upload->part.len) {
        err = tide__read_part(upload->content, at, upload->bucket->part_bytes, &upload->part, diag);
        crc = tide_crc32c(crc, tide_buf_view(&upload->part));
    }
    crc = __builtin_bswap32(crc);
    EVP_EncodeBlock((uint8_t *)upload->crc, (const uint8_t *)&crc, sizeof(crc));
    return err;
}

/* Announces the checksum, so that the server creates no object from other bytes. Of the session's
 * URL only the id is used, so that the token goes to no other host. */
static enum tide_err begin(struct upload *upload, struct tide_diag *diag)
{
    static const char *const headers[TIDE__REQUEST_HEADERS] = {"content-type: application/json"};
    struct tide__bucket_request request = {.method = "POST",
                                           .name = upload->name,
                                           .url = upload->bucket->upload_url,
                                           .headers = headers,
                                           .wanted_header = "Location"};
    struct tide_buf *query = &upload->query;
    struct tide__bucket_response response;
    char metadata[32];
    const char *id;
    enum tide_err err;

    snprintf(metadata, sizeof(metadata), "{\"crc32c\":\"%s\"}", upload->crc);
    tide_buf_str(query, "uploadType=resumable&name=");
    tide__bucket_encode(query, upload->bucket->prefix, false);
    tide__bucket_encode(query, upload->name, false);
    tide_buf_byte(query, '\0');
    request.query = (const char *)query->ptr;
    request.body = tide_slice_str(metadata);
    err = query->failed ? TIDE_ERR_NO_MEMORY
                        : tide__bucket_send(upload->bucket, &request, &response, diag);
    if (err != TIDE_OK)
        return err;
    id = strstr(response.header, "upload_id=");
    if (id == NULL)
        return failure(upload, "the response has no upload id", diag);
    query->len--;
    tide_buf_printf(query, "&%.*s", (int)strcspn(id, "&"), id);
    tide_buf_byte(query, '\0');
    return tide_buf_ok(query);
}

/* The server may have stored only the beginning of a part. `range` is "bytes=0-LAST". */
static enum tide_err advance(struct upload *upload, const char *range, struct tide_diag *diag)
{
    const char *dash = strchr(range, '-');
    const uint64_t stored = dash == NULL ? 0 : (uint64_t)number_of(tide_slice_str(dash + 1)) + 1;

    if (stored <= upload->offset || stored > upload->offset + upload->part.len)
        return failure(upload, "the server has not stored a part of the upload", diag);
    upload->offset = stored;
    return TIDE_OK;
}

/* Sends upload->part. Returns TIDE_END if the object is complete, and TIDE_ERR_NOT_FOUND if the
 * server has ended the session. */
static enum tide_err send_part(struct upload *upload, struct tide_diag *diag)
{
    char range[96];
    const char *const headers[TIDE__REQUEST_HEADERS] = {range};
    const struct tide__bucket_request request = {.method = "PUT",
                                                 .name = upload->name,
                                                 .url = upload->bucket->upload_url,
                                                 .query = (const char *)upload->query.ptr,
                                                 .headers = headers,
                                                 .wanted_header = "Range",
                                                 .body = tide_buf_view(&upload->part),
                                                 .accepts_308 = true};
    struct tide__bucket_response response;
    json_t *json;
    bool has_checksum, matches;
    enum tide_err err;

    if (upload->part.len == 0)
        snprintf(range, sizeof(range), "content-range: bytes */%" PRIu64, upload->content->size);
    else
        snprintf(range, sizeof(range), "content-range: bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64,
                 upload->offset, upload->offset + upload->part.len - 1, upload->content->size);
    err = send_for_json(upload->bucket, request, &response, &json, diag);
    has_checksum = text_of(json, "crc32c").len > 0;
    matches = tide_slice_eq(text_of(json, "crc32c"), tide_slice_str(upload->crc));
    json_decref(json);
    if (err != TIDE_OK)
        return response.status == 410 ? TIDE_ERR_NOT_FOUND : err;
    if (response.status == 308)
        return advance(upload, response.header, diag);
    if (matches)
        return TIDE_END;
    if (!has_checksum) /* It may come from a proxy, and then an earlier object is still good. */
        return failure(upload, "the response to the upload has no checksum", diag);
    (void)tide__bucket_backend.remove(&upload->bucket->objects, upload->name, NULL);
    return failure(upload, "the checksum of the uploaded data does not match", diag);
}

static enum tide_err put(struct tide__bucket *bucket, const char *name,
                         const struct tide_blob *content, struct tide_diag *diag)
{
    struct upload upload = {.bucket = bucket, .name = name, .content = content};
    enum tide_err err = find_crc(&upload, diag);

    if (err == TIDE_OK)
        err = begin(&upload, diag);
    while (err == TIDE_OK) {
        err = tide__read_part(content, upload.offset, bucket->part_bytes, &upload.part, diag);
        if (err == TIDE_OK)
            err = send_part(&upload, diag);
    }
    tide_buf_deinit(&upload.part);
    tide_buf_deinit(&upload.query);
    if (err == TIDE_ERR_NOT_FOUND) /* Another session may work. */
        return TIDE_END;
    return err == TIDE_END ? TIDE_OK : err;
}

const struct tide__service tide__gcs_service = {.scheme = "gs://",
                                                .ca_variable = "SSL_CERT_FILE",
                                                .escapes_slashes = true,
                                                .configure = configure,
                                                .authorize = authorize,
                                                .stat = stat_object,
                                                .read = read_range,
                                                .page_query = page_query,
                                                .read_page = read_page,
                                                .put = put};
