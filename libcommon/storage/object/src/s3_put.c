/* Uploads objects: small ones with one request, others in parts, with one part in memory at a time.
 * Compares what the server received with what was sent. Also copies objects. */
#include "bucket_private.h"

#include "tide/base/clock.h"
#include "tide/base/hex.h"
#include "tide/base/mem.h"
#include "tide/signal/block_name.h"

#include <openssl/evp.h>
#include <stdio.h>
#include <strings.h>

/* Source: Amazon S3 User Guide, "Amazon S3 multipart upload limits". */
#define PARTS_MAX 10000u
/* Cleaning up on the server gets only this much time, because the server may be what failed. */
#define CLEAN_UP_MS 5000
/* The server copies objects of up to so many parts, 1 GiB by default. CopyObject takes at most
 * 5 GiB, and some servers send nothing until it is done. */
#define COPY_PARTS_MAX 64u
#define COPY_BYTES_MAX (UINT64_C(5) << 30)
/* The slowest server that still copies an object before the deadline. */
#define COPIED_BYTES_PER_MS_MIN 16384u
/* The slowest server that still joins the parts of an upload before the deadline. */
#define JOINED_BYTES_PER_MS_MIN 1024u

/* A cheaper class bills each object for a month or more, so only blocks that stay get it. Those of
 * metrics are compacted beyond a day, and the others to one day. */
static const char *const *headers_of(const struct tide__bucket *s3, const char *name)
{
    const int64_t day_ms = INT64_C(86400000);
    const int64_t full_ms =
        tide_block_name_signal(name) == TIDE_SIGNAL_METRICS ? day_ms : day_ms / 2;
    int64_t min_ms, max_ms;
    const bool stays = tide_block_name_times(name, &min_ms, &max_ms) &&
                       (max_ms < tide_clock_wall_ms() - s3->keep_ms || min_ms < max_ms - full_ms);

    return s3->keep_ms == 0 || stays ? s3->creation_headers : s3->standard_headers;
}

struct upload {
    struct tide__bucket *s3;
    const char *name;
    struct tide_blob file;
    struct tide_buf part;
    char id[2048];
    /* Body of the request that completes the upload: an element for each part. */
    struct tide_buf parts;
    struct tide_buf digests; /* MD5 digests of the parts, 16 bytes each. */
    bool has_odd_part;       /* The ETag of a part is not its digest. */
};

/* ---- Comparing with what the server received ---- */

/* Returns whether the ETag matches the digest. parts is 0 if the object was sent in one request.
 * Source: Amazon S3 User Guide, "Checking object integrity". */
static bool etag_matches(const struct tide__bucket_response *response, const uint8_t md5[16],
                         size_t parts)
{
    char wanted[64];
    size_t len = 32;
    const char *etag = response->etag;
    size_t etag_len = strlen(etag);

    if (etag[0] == '"' && etag_len >= 2) {
        etag++;
        etag_len -= 2;
    }
    tide_hex_encode(md5, 16, wanted);
    if (parts > 0)
        len += (size_t)snprintf(wanted + len, sizeof(wanted) - len, "-%zu", parts);
    /* An ETag in another form is not a digest: some servers choose random ones. */
    if (!response->etag_is_digest || etag_len != len ||
        strspn(etag, "0123456789abcdefABCDEF") != 32)
        return true;
    return strncasecmp(etag, wanted, len) == 0;
}

static void remove_corrupt(struct tide__bucket *s3, const char *name)
{
    const struct tide__bucket_request request = {
        .method = "DELETE", .name = name, .deadline_ms = CLEAN_UP_MS, .even_canceled = true};
    struct tide__bucket_response response;
    enum tide_err err = tide__bucket_send(s3, &request, &response, NULL);

    (void)err; /* If this fails, readers of the object will notice the damage. */
}

static enum tide_err corrupt_upload(const struct upload *upload, struct tide_diag *diag)
{
    return tide_diag_err(diag, TIDE_ERR_IO,
                         "%s%s: the checksum of the uploaded data does not match",
                         upload->s3->place, upload->name);
}

/* Reads the object, and deletes it if it is not what was sent. An ETag that differs from our digest
 * proves nothing, because many servers compute it in their own way. */
static enum tide_err read_back(struct upload *upload, struct tide_diag *diag)
{
    struct tide__bucket *s3 = upload->s3;
    struct tide_blob stored = {0};
    struct tide_buf part = {0};
    enum tide_err err = s3->objects.kind->get(&s3->objects, upload->name, &stored, diag);
    bool is_equal = stored.size == upload->file.size;

    for (uint64_t at = 0; err == TIDE_OK && is_equal && at < stored.size; at += s3->part_bytes) {
        err = tide__read_part(&stored, at, s3->part_bytes, &part, diag);
        if (err == TIDE_OK)
            err = tide__read_part(&upload->file, at, s3->part_bytes, &upload->part, diag);
        is_equal = tide_slice_eq(tide_buf_view(&part), tide_buf_view(&upload->part));
    }
    tide_buf_deinit(&part);
    tide_blob_close(&stored);
    if (err != TIDE_OK || is_equal)
        return err;
    remove_corrupt(s3, upload->name);
    return corrupt_upload(upload, diag);
}

/* ---- One request ---- */

static enum tide_err put_whole(struct upload *upload, struct tide_diag *diag)
{
    const struct tide__bucket_request request = {.method = "PUT",
                                                 .name = upload->name,
                                                 .headers = headers_of(upload->s3, upload->name),
                                                 .body = tide_buf_view(&upload->part)};
    struct tide__bucket_response response;
    enum tide_err err = tide__bucket_send(upload->s3, &request, &response, diag);

    if (err != TIDE_OK || etag_matches(&response, response.md5, 0))
        return err;
    return read_back(upload, diag);
}

/* ---- Parts ---- */

static enum tide_err begin(struct upload *upload, struct tide_diag *diag)
{
    struct tide_buf body = {0};
    const struct tide__bucket_request request = {.method = "POST",
                                                 .name = upload->name,
                                                 .query = "uploads=",
                                                 .headers = headers_of(upload->s3, upload->name),
                                                 .into = &body,
                                                 .into_bytes_max = TIDE__RESPONSE_BYTES_MAX};
    struct tide__bucket_response response;
    enum tide_err err = tide__bucket_send(upload->s3, &request, &response, diag);

    if (err == TIDE_OK &&
        !tide__xml_element(tide_buf_view(&body), "InitiateMultipartUploadResult/UploadId",
                           upload->id, sizeof(upload->id)))
        err = tide_diag_err(diag, TIDE_ERR_IO,
                            "%s%s: the response to CreateMultipartUpload has no upload id",
                            upload->s3->place, upload->name);
    tide_buf_deinit(&body);
    return err;
}

/* Makes the query "partNumber=7&uploadId=…"; if number is 0, without the part number. */
static enum tide_err make_query(const struct upload *upload, size_t number, struct tide_buf *out)
{
    if (number > 0)
        tide_buf_printf(out, "partNumber=%zu&", number);
    tide_buf_str(out, "uploadId=");
    tide__bucket_encode(out, upload->id, false);
    tide_buf_byte(out, '\0');
    return tide_buf_ok(out);
}

static enum tide_err put_part(struct upload *upload, size_t number, struct tide_diag *diag)
{
    struct tide_buf query = {0};
    struct tide__bucket_request request = {
        .method = "PUT", .name = upload->name, .body = tide_buf_view(&upload->part)};
    struct tide__bucket_response response;
    enum tide_err err = make_query(upload, number, &query);

    request.query = (const char *)query.ptr;
    if (err == TIDE_OK)
        err = tide__bucket_send(upload->s3, &request, &response, diag);
    tide_buf_deinit(&query);
    if (err != TIDE_OK)
        return err;
    /* The ETag is inserted into XML as it is. */
    if (response.etag[0] == '\0' || strpbrk(response.etag, "<>&") != NULL)
        return tide_diag_err(diag, TIDE_ERR_IO, "%s%s: the response for part %zu has no ETag",
                             upload->s3->place, upload->name, number);
    upload->has_odd_part |= !etag_matches(&response, response.md5, 0);
    tide_buf_printf(&upload->parts, "<Part><PartNumber>%zu</PartNumber><ETag>%s</ETag></Part>",
                    number, response.etag);
    tide_buf_add(&upload->digests, response.md5, sizeof(response.md5));
    return TIDE_OK;
}

/* Checks that the object exists and has the right size and content. */
static enum tide_err check_whole(struct upload *upload, struct tide_diag *diag)
{
    const struct tide__bucket_request request = {.method = "HEAD", .name = upload->name};
    struct tide__bucket_response response;
    uint8_t md5[16];
    enum tide_err err = tide__bucket_send(upload->s3, &request, &response, diag);

    if (err != TIDE_OK)
        return err;
    if (EVP_Digest(upload->digests.ptr, upload->digests.len, md5, NULL, EVP_md5(), NULL) != 1)
        return TIDE_ERR_NO_MEMORY;
    if (response.size == upload->file.size && !upload->has_odd_part &&
        etag_matches(&response, md5, upload->digests.len / sizeof(md5)))
        return TIDE_OK;
    return read_back(upload, diag);
}

static enum tide_err complete(struct upload *upload, struct tide_diag *diag)
{
    struct tide_buf query = {0};
    struct tide_buf body = {0};
    struct tide__bucket_request request = {.method = "POST",
                                           .name = upload->name,
                                           .into = &body,
                                           .into_bytes_max = TIDE__RESPONSE_BYTES_MAX};
    struct tide__bucket_response response = {0};
    struct tide_diag why = {""};
    enum tide_err err = make_query(upload, 0, &query);

    tide_buf_str(&upload->parts, "</CompleteMultipartUpload>");
    if (err == TIDE_OK)
        err = tide_buf_ok(&upload->parts);
    request.query = (const char *)query.ptr;
    request.body = tide_buf_view(&upload->parts);
    request.deadline_ms =
        upload->s3->deadline_ms + (int64_t)(upload->file.size / JOINED_BYTES_PER_MS_MIN);
    if (err == TIDE_OK)
        err = tide__bucket_send(upload->s3, &request, &response, &why);
    /* If the response to an earlier try was lost, the upload may already be complete. Then it does
     * not exist any more, but the object does. */
    if (err == TIDE_OK || (err == TIDE_ERR_NOT_FOUND && response.repeated))
        err = check_whole(upload, diag);
    else
        tide_diag_set(diag, "%s", why.text);
    tide_buf_deinit(&body);
    tide_buf_deinit(&query);
    return err;
}

/* Deletes the parts that were sent, because they cost money. */
static void abort_upload(struct upload *upload)
{
    struct tide_buf query = {0};
    struct tide__bucket_request request = {.method = "DELETE",
                                           .name = upload->name,
                                           .deadline_ms = CLEAN_UP_MS,
                                           .even_canceled = true};
    struct tide__bucket_response response;
    enum tide_err err = make_query(upload, 0, &query);

    request.query = (const char *)query.ptr;
    if (err == TIDE_OK)
        err = tide__bucket_send(upload->s3, &request, &response, NULL);
    /* If this fails, a rule of the bucket deletes the parts later: docs/how-to/object-store.md. */
    (void)err;
    tide_buf_deinit(&query);
}

static enum tide_err put_in_parts(struct upload *upload, struct tide_diag *diag)
{
    uint64_t size = upload->file.size;
    size_t part_bytes = upload->s3->part_bytes;
    size_t number = 0;
    enum tide_err err = begin(upload, diag);

    if (err != TIDE_OK)
        return err;
    if (size / PARTS_MAX >= part_bytes)
        part_bytes = (size_t)(size / PARTS_MAX) + 1;
    tide_buf_str(&upload->parts, "<CompleteMultipartUpload>");
    for (uint64_t offset = 0; err == TIDE_OK && offset < size; offset += part_bytes) {
        err = tide__read_part(&upload->file, offset, part_bytes, &upload->part, diag);
        if (err == TIDE_OK)
            err = put_part(upload, ++number, diag);
    }
    if (err == TIDE_OK)
        err = complete(upload, diag);
    if (err != TIDE_OK)
        abort_upload(upload);
    return err;
}

enum tide_err tide__s3_put(struct tide__bucket *s3, const char *name, const struct tide_blob *file,
                           struct tide_diag *diag)
{
    struct upload *upload = tide_mem_new(sizeof(*upload));
    enum tide_err err;

    if (upload == NULL)
        return TIDE_ERR_NO_MEMORY;
    upload->s3 = s3;
    upload->name = name;
    upload->file = *file;
    if (file->size <= s3->part_bytes) {
        err = tide__read_part(file, 0, s3->part_bytes, &upload->part, diag);
        if (err == TIDE_OK)
            err = put_whole(upload, diag);
    } else {
        err = put_in_parts(upload, diag);
    }
    tide_buf_deinit(&upload->part);
    tide_buf_deinit(&upload->parts);
    tide_buf_deinit(&upload->digests);
    tide_mem_free(upload);
    /* The blob was found, but the server or another client has ended the upload. */
    return err == TIDE_ERR_NOT_FOUND ? TIDE_END : err;
}

/* ---- Copies ---- */

static bool has_object(struct tide__bucket *s3, const char *name, uint64_t size)
{
    const struct tide__bucket_request request = {.method = "HEAD", .name = name};
    struct tide__bucket_response response;

    return tide__bucket_send(s3, &request, &response, NULL) == TIDE_OK && response.size == size;
}

static enum tide_err copy_on_server(struct tide__bucket *s3, const char *from, const char *to,
                                    uint64_t size, struct tide_diag *diag)
{
    struct tide_buf body = {0};
    const struct tide__bucket_request request = {
        .method = "PUT",
        .name = to,
        .copy_source = from,
        .headers = headers_of(s3, to),
        .into = &body,
        .into_bytes_max = TIDE__RESPONSE_BYTES_MAX,
        .deadline_ms = s3->deadline_ms + (int64_t)(size / COPIED_BYTES_PER_MS_MIN)};
    struct tide__bucket_response response;
    const enum tide_err err = tide__bucket_send(s3, &request, &response, diag);

    tide_buf_deinit(&body);
    /* Status 200 comes before the result, which may be cut off. */
    if (err == TIDE_OK && !has_object(s3, to, size))
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                             "%s%s: no object of %llu bytes was found after CopyObject", s3->place,
                             to, (unsigned long long)size);
    return err;
}

/* Large objects are downloaded and uploaded, instead of using UploadPartCopy. */
enum tide_err tide__s3_copy(struct tide__bucket *s3, const char *from,
                            const struct tide_blob *source, const char *to, struct tide_diag *diag)
{
    if (has_object(s3, to, source->size))
        return TIDE_OK;
    return source->size <= COPY_BYTES_MAX &&
                   source->size <= (uint64_t)s3->part_bytes * COPY_PARTS_MAX
               ? copy_on_server(s3, from, to, source->size, diag)
               : tide__bucket_upload(s3, to, source, diag);
}
