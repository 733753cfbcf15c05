/* Sends signed requests to a bucket, interprets their errors, and retries those that are transient.
 */
#include "bucket_private.h"

#include "tide/base/assert.h"
#include "tide/base/backoff.h"
#include "tide/base/clock.h"
#include "tide/base/cond.h"
#include "tide/base/metrics.h"
#include "tide/base/waiter.h"

#include <jansson.h>
#include <openssl/evp.h>
#include <stdio.h>

#define BACKOFF_MS_MIN 100
#define BACKOFF_MS_MAX 5000
#define CONNECT_MS 5000
/* An idle client is freed after this time, as with the default of Go's HTTP transport. */
#define IDLE_MS 90000
/* After a request has found the server stalled, others know it at once for this long. */
#define STALLED_MS 5000
/* The slowest connection with which a part or a range still arrives before its deadline. */
#define BYTES_PER_MS_MIN 128u

TIDE_COUNTER(requests_ok, "tide_object_s3_requests_total", "outcome=\"ok\"", "Requests to S3.");
TIDE_COUNTER(requests_failed, "tide_object_s3_requests_total", "outcome=\"failed\"",
             "Requests to S3.");
TIDE_COUNTER(retries, "tide_object_s3_retries_total", "", "Requests to S3 that were retried.");
TIDE_COUNTER(sent_bytes, "tide_object_s3_sent_bytes_total", "", "Bytes of bodies sent to S3.");
TIDE_COUNTER(received_bytes, "tide_object_s3_received_bytes_total", "",
             "Bytes of bodies received from S3.");
TIDE_HISTOGRAM_SECONDS(request_seconds, "tide_object_s3_request_duration_seconds", "",
                       "From sending a request to S3 to the last byte of its response.");

/* What all attempts of a request share. */
struct prepared {
    struct tide__bucket *bucket;
    const struct tide__bucket_request *request;
    struct tide_buf url;
    char md5[25];                  /* The body has this MD5, in Base64. */
    int64_t begin_ms, deadline_ms; /* On the monotonic clock. */
};

/* ---- Connections ---- */

static bool is_canceled(const struct prepared *prepared)
{
    return !prepared->request->even_canceled &&
           atomic_load_explicit(&prepared->bucket->canceled, memory_order_relaxed);
}

static void note_response(struct tide__bucket *bucket)
{
    atomic_store_explicit(&bucket->answered_ms, tide_clock_mono_ms(), memory_order_relaxed);
    atomic_store_explicit(&bucket->stalled_until_ms, 0, memory_order_relaxed);
}

/* Returns TIDE_OK if the request may go on waiting. Errors: TIDE_ERR_CANCELED, and those of
 * tide_waiter_check(). The caller holds no lock. */
static enum tide_err may_wait(const struct prepared *prepared)
{
    struct tide__bucket *bucket = prepared->bucket;
    const int64_t now_ms = tide_clock_mono_ms();
    const int64_t answered_ms = atomic_load_explicit(&bucket->answered_ms, memory_order_relaxed);

    if (now_ms - prepared->begin_ms >= TIDE_WAITER_STALL_MS &&
        now_ms - answered_ms >= TIDE_WAITER_STALL_MS)
        atomic_store_explicit(&bucket->stalled_until_ms, now_ms + STALLED_MS, memory_order_relaxed);
    if (prepared->request->even_canceled)
        return TIDE_OK;
    return is_canceled(prepared)
               ? TIDE_ERR_CANCELED
               : tide_waiter_check(now_ms < atomic_load_explicit(&bucket->stalled_until_ms,
                                                                 memory_order_relaxed));
}

/* Takes the idle client that was used last, because its connection is probably still open. Errors:
 * TIDE_ERR_UNAVAILABLE, none became idle in time; TIDE_ERR_NO_MEMORY; those of may_wait(). */
static enum tide_err acquire_client(const struct prepared *prepared, struct tide_http_client **out,
                                    struct tide_diag *diag)
{
    struct tide__bucket *bucket = prepared->bucket;
    enum tide_err err = TIDE_OK;

    *out = NULL;
    while (*out == NULL && (err = may_wait(prepared)) == TIDE_OK) {
        const int64_t now_ms = tide_clock_mono_ms();

        pthread_mutex_lock(&bucket->lock);
        if (bucket->idle_count > 0) {
            *out = bucket->idle[--bucket->idle_count].client;
        } else if (bucket->handle_count < bucket->handles_max) {
            err = tide_http_client_new(out);
            bucket->handle_count += err == TIDE_OK;
        } else if (now_ms < prepared->deadline_ms) {
            tide_cond_wait_until(&bucket->idle_more, &bucket->lock, now_ms + TIDE_WAITER_POLL_MS);
        } else {
            err = tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "all connections are in use");
        }
        pthread_mutex_unlock(&bucket->lock);
        if (err != TIDE_OK)
            break;
    }
    return err;
}

/* Also frees the clients that have been idle for long. Each has buffers and three descriptors,
 * which the largest burst of requests would otherwise occupy forever. */
static void release_client(struct tide__bucket *bucket, struct tide_http_client *client)
{
    struct tide_http_client *expired[TIDE__CONNECTIONS_MAX];
    size_t count = 0;
    int64_t now_ms;

    pthread_mutex_lock(&bucket->lock);
    now_ms = tide_clock_mono_ms();
    TIDE_ASSERT(bucket->idle_count < bucket->handle_count);
    bucket->idle[bucket->idle_count++] = (struct tide__idle_client){client, now_ms};
    for (; now_ms - bucket->idle[count].since_ms >= IDLE_MS; count++) /* Ends at `client`. */
        expired[count] = bucket->idle[count].client;
    bucket->idle_count -= count;
    bucket->handle_count -= count;
    memmove(bucket->idle, bucket->idle + count, bucket->idle_count * sizeof(bucket->idle[0]));
    pthread_cond_signal(&bucket->idle_more);
    pthread_mutex_unlock(&bucket->lock);
    for (size_t i = 0; i < count; i++)
        tide_http_client_free(expired[i]);
}

/* Implements tide_http_client_request.check. */
static enum tide_err check_transfer(void *context, bool has_progressed)
{
    const struct prepared *prepared = context;

    if (has_progressed)
        note_response(prepared->bucket);
    return may_wait(prepared);
}

/* ---- Preparing a request ---- */

void tide__bucket_encode(struct tide_buf *out, const char *text, bool keep_slash)
{
    for (; *text != '\0'; text++) {
        uint8_t c = (uint8_t)*text;

        if ((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
            strchr("-._~", c) != NULL || (c == '/' && keep_slash))
            tide_buf_byte(out, c);
        else
            tide_buf_printf(out, "%%%02X", c);
    }
}

static enum tide_err make_url(const struct tide__bucket *bucket,
                              const struct tide__bucket_request *request, struct tide_buf *out)
{
    tide_buf_str(out, request->url != NULL ? request->url : bucket->url);
    if (request->url == NULL) {
        tide__bucket_encode(out, bucket->prefix, !bucket->service->escapes_slashes);
        tide__bucket_encode(out, request->name, !bucket->service->escapes_slashes);
    }
    if (request->query != NULL)
        tide_buf_printf(out, "?%s", request->query);
    tide_buf_byte(out, '\0');
    return tide_buf_ok(out);
}

static struct tide_slice header_name(const char *line)
{
    return (struct tide_slice){(const uint8_t *)line, strcspn(line, ":")};
}

void tide__message_add(struct tide__message *message, const char *line)
{
    size_t at = message->header_count;

    TIDE_ASSERT(at < TIDE__MESSAGE_HEADERS_MAX);
    if (line == NULL) {
        message->failed = true;
        return;
    }
    for (; at > 0 && tide_slice_cmp(header_name(message->headers[at - 1]), header_name(line)) > 0;
         at--)
        message->headers[at] = message->headers[at - 1];
    message->headers[at] = line;
    message->header_count++;
}

void tide__message_canonical(const struct tide__message *message, const char *prefix,
                             struct tide_buf *out)
{
    for (size_t i = 0; i < message->header_count; i++) {
        const struct tide_slice name = header_name(message->headers[i]);

        if (tide_slice_starts(name, tide_slice_str(prefix)))
            tide_buf_printf(out, "%.*s:%s\n", TIDE_SLICE_ARGS(name),
                            message->headers[i] + name.len + strlen(": "));
    }
}

/* The caller frees out->arena, also after an error. */
static enum tide_err make_message(const struct prepared *p, const struct tide__credentials *keys,
                                  struct tide__message *out)
{
    const struct tide__bucket_request *request = p->request;
    const char *host = strstr((const char *)p->url.ptr, "://") + 3,
               *path = host + strcspn(host, "/");
    const time_t now_s = (time_t)(tide_clock_wall_ms() / 1000);
    enum tide_err err;

    *out = (struct tide__message){.request = request,
                                  .host = {(const uint8_t *)host, (size_t)(path - host)},
                                  .path = {(const uint8_t *)path, strcspn(path, "?")},
                                  .md5 = request->body.len > 0 ? p->md5 : NULL,
                                  .arena = tide_arena_new(0)};
    if (out->arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    gmtime_r(&now_s, &out->time);
    for (size_t i = 0; request->headers != NULL && i < TIDE__REQUEST_HEADERS; i++)
        if (request->headers[i] != NULL)
            tide__message_add(out, request->headers[i]);
    if (request->range_bytes > 0)
        TIDE__HEADER(out, "range: bytes=%llu-%llu", (unsigned long long)request->offset,
                     (unsigned long long)(request->offset + request->range_bytes - 1));
    if (request->if_match != NULL)
        TIDE__HEADER(out, "if-match: %s", request->if_match);
    err = p->bucket->service->authorize(p->bucket, keys, out);
    return out->failed ? TIDE_ERR_NO_MEMORY : err;
}

/* ---- Interpreting the result ---- */

/* Gets the message of an error in JSON, as Google sends it. */
static void read_json_error(struct tide_slice body, char *out, size_t out_bytes)
{
    json_t *json = json_loadb((const char *)body.ptr, body.len, 0, NULL);
    const char *text =
        json_string_value(json_object_get(json_object_get(json, "error"), "message"));

    snprintf(out, out_bytes, "%s", text != NULL ? text : "");
    json_decref(json);
}

/* Interprets an error response. Sets *again if the request may be repeated. Source: Amazon S3 API
 * Reference, "Error responses". */
static enum tide_err judge_error(int status, struct tide_slice xml, bool *again,
                                 struct tide_diag *diag)
{
    /* After these errors the request may be repeated, whatever the status. */
    static const char *const transient[] = {
        "RequestTimeout",   "SlowDown",      "BadDigest",          "XAmzContentSHA256Mismatch",
        "OperationAborted", "InternalError", "ServiceUnavailable", "IncompleteBody",
        "Md5Mismatch"};
    char code[64] = "";
    char message[300] = "";
    enum tide_err err = TIDE_ERR_IO;

    tide__xml_element(xml, "Error/Code", code, sizeof(code));
    if (!tide__xml_element(xml, "Error/Message", message, sizeof(message)))
        read_json_error(xml, message, sizeof(message));
    message[strcspn(message, "\r\n")] = '\0'; /* Azure adds lines with an id and the time. */
    *again = tide_http_status_is_retryable(status);
    for (size_t i = 0; i < sizeof(transient) / sizeof(transient[0]); i++)
        *again |= strcmp(code, transient[i]) == 0;
    if (*again)
        err = TIDE_ERR_UNAVAILABLE;
    else if (status == 412)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND,
                             "the object was replaced after it had been opened");
    else if (status == 404 && strcmp(code, "NoSuchBucket") != 0 &&
             strcmp(code, "ContainerNotFound") != 0)
        err = TIDE_ERR_NOT_FOUND;
    return tide_diag_err(diag, err, "HTTP %d%s%s%s%s", status, code[0] != '\0' ? " " : "", code,
                         message[0] != '\0' ? ": " : "", message);
}

/* Interprets a response. Sets *again if the request may be retried. */
static enum tide_err judge_response(const struct tide__bucket_request *request,
                                    struct tide_http_client *client,
                                    const struct tide_http_client_response *http, bool *again,
                                    struct tide_diag *diag)
{
    const struct tide_slice range =
        tide_slice_str(tide_http_client_header(client, "Content-Range"));
    const int status = http->status;
    char text[64];

    snprintf(text, sizeof(text), "/%llu", (unsigned long long)request->object_bytes);
    if (request->object_bytes > 0 &&
        (status == 416 ||
         (status == 206 && range.len > 0 && !tide_slice_ends(range, tide_slice_str(text)) &&
          !tide_slice_ends(range, TIDE_SLICE("/*")))))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "the object does not have the expected %llu bytes",
                             (unsigned long long)request->object_bytes);
    if (status / 100 != 2 && !(status == 308 && request->accepts_308))
        return judge_error(status, http->error_body, again, diag);
    if (request->range_bytes > 0) {
        snprintf(text, sizeof(text), "bytes %llu-%llu/", (unsigned long long)request->offset,
                 (unsigned long long)(request->offset + request->range_bytes - 1));
        *again =
            http->received_bytes != request->range_bytes ||
            (status == 206 ? !tide_slice_starts(range, tide_slice_str(text)) : request->offset > 0);
        if (*again)
            return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                                 "HTTP %d with %llu bytes that are not the %zu at %llu", status,
                                 (unsigned long long)http->received_bytes, request->range_bytes,
                                 (unsigned long long)request->offset);
    }
    /* Joining parts or copying may take long, so S3 sends status 200 before it knows the result. */
    if (request->into != NULL &&
        (strcmp(request->method, "POST") == 0 || request->copy_source != NULL) &&
        tide__xml_element(tide_buf_view(request->into), "Error/Code", text, sizeof(text)))
        return judge_error(status, tide_buf_view(request->into), again, diag);
    return TIDE_OK;
}

/* Returns whether a response is sure to come from the object store, and not from a gateway. */
static bool is_from_store(struct tide_http_client *client)
{
    static const char *const request_ids[] = {"x-amz-request-id", "x-amzn-requestid",
                                              "x-ms-request-id", "x-guploader-uploadid"};

    for (size_t i = 0; i < sizeof(request_ids) / sizeof(request_ids[0]); i++)
        if (tide_http_client_header(client, request_ids[i])[0] != '\0')
            return true;
    return false;
}

/* Returns whether an error says what has failed. That of a HEAD request has no body for it. */
static bool has_error_code(struct tide_http_client *client,
                           const struct tide_http_client_response *http)
{
    char code[64];

    return tide__xml_element(http->error_body, "Error/Code", code, sizeof(code)) ||
           strcmp(tide_http_client_header(client, "x-ms-error-code"), "BlobNotFound") == 0;
}

/* Judges a success that may come from a gateway, such as a login page. Otherwise an upload would
 * count as stored, or the page as the content of an object. Some stores send no request id, but
 * each has an ETag for an upload, unless it describes the result in the body. */
static enum tide_err judge_origin(const struct tide__bucket_request *request,
                                  struct tide_http_client *client, int status, bool *again,
                                  struct tide_diag *diag)
{
    const bool lacks_etag = strcmp(request->method, "PUT") == 0 && request->into == NULL &&
                            tide_http_client_header(client, "ETag")[0] == '\0';

    *again = lacks_etag || tide_http_client_is_html(client);
    return *again
               ? tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "HTTP %d %s: it may come from a proxy",
                               status, lacks_etag ? "without an ETag" : "with a web page")
               : TIDE_OK;
}

/* Returns whether the server refused the keys because they have expired. Source: Amazon S3 API
 * Reference, "Error responses". */
static bool keys_expired(const char *method, const struct tide_http_client_response *http)
{
    static const char *const codes[] = {"ExpiredToken", "ExpiredTokenException", "InvalidToken",
                                        "TokenRefreshRequired", "InvalidAccessKeyId"};
    char code[64] = "";

    if (http->status == 401) /* A bearer token. */
        return true;
    if (strcmp(method, "HEAD") == 0) /* Its response has no body that could give the reason. */
        return http->status == 400;
    tide__xml_element(http->error_body, "Error/Code", code, sizeof(code));
    for (size_t i = 0; i < sizeof(codes) / sizeof(codes[0]); i++) {
        if (strcmp(code, codes[i]) == 0)
            return true;
    }
    return false;
}

/* Adds the bucket's region to an error, if the request was made for another one. */
static void name_region(const struct tide__bucket *bucket, struct tide_http_client *client,
                        struct tide_diag *diag)
{
    const char *region = tide_http_client_header(client, "x-amz-bucket-region");
    const struct tide_diag why = *diag;

    if (bucket->region == NULL || !tide__token_is_plain(region) ||
        strcmp(region, bucket->region) == 0)
        return;
    diag->text[0] = '\0';
    tide_diag_set(diag, "the bucket is in the region %.40s, not %s: set that, or AWS_REGION. %s",
                  region, bucket->region, why.text);
}

/* ---- Attempts ---- */

static enum tide_err transfer(const struct prepared *p, const struct tide__message *message,
                              struct tide_http_client *client,
                              struct tide_http_client_response *out, struct tide_diag *diag)
{
    const int64_t begin_ns = tide_clock_mono_ns();
    const int64_t left_ms = p->deadline_ms - begin_ns / 1000000;
    const struct tide_http_client_config config = {.ca_bundle_path = p->bucket->ca_file,
                                                   .disable_http2 = true};
    const struct tide_http_client_request request = {.method = p->request->method,
                                                     .url = (const char *)p->url.ptr,
                                                     .headers = message->headers,
                                                     .header_count = message->header_count,
                                                     .body = p->request->body,
                                                     .config = &config,
                                                     .is_upload = p->request->method[0] == 'P',
                                                     .timeout_ms = left_ms > 0 ? left_ms : 1,
                                                     .connect_timeout_ms = CONNECT_MS,
                                                     .idle_timeout_ms = p->bucket->stall_ms,
                                                     .into = p->request->into,
                                                     .into_bytes_max = p->request->into_bytes_max,
                                                     .check = check_transfer,
                                                     .context = (void *)p};
    const enum tide_err err = tide_http_client_do(client, &request, out, diag);

    tide_metric_observe(&request_seconds, (double)(tide_clock_mono_ns() - begin_ns) / 1e9);
    tide_metric_add(&sent_bytes, (int64_t)out->sent_bytes);
    tide_metric_add(&received_bytes, (int64_t)out->received_bytes);
    return err == TIDE_ERR_TOO_LARGE ? TIDE_ERR_IO : err;
}

static void read_etag(struct tide_http_client *client, struct tide__bucket_response *out)
{
    const char *encryption = tide_http_client_header(client, "x-amz-server-side-encryption");
    const char *etag;

    out->etag_is_digest = encryption[0] == '\0' || strcmp(encryption, "AES256") == 0;
    etag = tide_http_client_header(client, "ETag");
    snprintf(out->etag, sizeof(out->etag), "%s", strlen(etag) < sizeof(out->etag) ? etag : "");
}

static enum tide_err try_once(const struct prepared *prepared, struct tide__credentials *keys,
                              struct tide__bucket_response *response, bool *again,
                              struct tide_diag *diag)
{
    const struct tide__bucket_request *request = prepared->request;
    const size_t len_before = request->into != NULL ? request->into->len : 0;
    struct tide_http_client_response http = {.status = 0};
    struct tide__message message;
    struct tide_http_client *client;
    enum tide_err err = acquire_client(prepared, &client, diag);

    if (err != TIDE_OK)
        return err;
    err = make_message(prepared, keys, &message);
    if (err == TIDE_OK)
        err = transfer(prepared, &message, client, &http, diag);
    tide_arena_free(message.arena);
    response->status = http.status;
    response->repeated |= http.was_resent;
    tide_metric_add(&retries, http.was_resent);
    *again = http.is_retryable && err != TIDE_OK;
    response->size = http.content_length;
    if (err == TIDE_OK) {
        read_etag(client, response);
        if (request->wanted_header != NULL)
            snprintf(response->header, sizeof(response->header), "%s",
                     tide_http_client_header(client, request->wanted_header));
        err = judge_response(request, client, &http, again, diag);
        response->may_be_from_gateway = !is_from_store(client);
        response->has_error_code = has_error_code(client, &http);
        if (err == TIDE_OK && response->may_be_from_gateway)
            err = judge_origin(request, client, http.status, again, diag);
        if (err == TIDE_ERR_IO)
            name_region(prepared->bucket, client, diag);
        if (err == TIDE_ERR_IO && keys_expired(request->method, &http)) {
            if (tide__credentials_are_late(prepared->bucket, diag))
                err = TIDE_ERR_UNAVAILABLE;
            *again = tide__credentials_refused(prepared->bucket, keys) || err != TIDE_ERR_IO;
        }
        if (!*again) {
            note_response(prepared->bucket);
            tide__bucket_clear_failure(prepared->bucket);
        }
    }
    if (*again)
        tide__bucket_note_failure(prepared->bucket);
    tide_metric_add(err == TIDE_OK ? &requests_ok : &requests_failed, 1);
    if (err != TIDE_OK && request->into != NULL)
        request->into->len = len_before;
    release_client(prepared->bucket, client);
    return err;
}

/* Implements tide_objects_sink. The context has a name, which becomes NULL if it is the first. */
static bool match_first(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    const char **wanted = context;

    (void)size, (void)modified_ms;
    if (strcmp(name, *wanted) == 0)
        *wanted = NULL;
    return false;
}

/* Returns whether a response says that an object is missing, in a way that can have other causes.
 */
static bool is_doubtful(const struct tide__bucket_request *request,
                        const struct tide__bucket_response *response, enum tide_err err)
{
    const bool removes = strcmp(request->method, "DELETE") == 0 && request->query == NULL;

    if (request->name == NULL)
        return false;
    if (err == TIDE_ERR_NOT_FOUND)
        return response->status == 404 && !response->has_error_code;
    return err == TIDE_OK && removes && response->status == 200 && response->may_be_from_gateway;
}

/* A gateway that has no route to the store responds with 404, too, and so does a store that has
 * started without its bucket. Callers would take data for lost or deleted, so a listing must
 * confirm that the object is missing. A listing may lag, so for the store's own response it only
 * has to work. */
static enum tide_err confirm_missing(const struct prepared *prepared,
                                     const struct tide__bucket_response *response, bool *again,
                                     struct tide_diag *diag)
{
    struct tide_objects *objects = &prepared->bucket->objects;
    const char *missing = prepared->request->name;
    const enum tide_err err = objects->kind->list(objects, missing, match_first, &missing, NULL);

    if (err == TIDE_OK &&
        (missing != NULL || !response->may_be_from_gateway || prepared->request->names_generation))
        return TIDE_ERR_NOT_FOUND;
    if (err != TIDE_OK && err != TIDE_ERR_IO && err != TIDE_ERR_UNAVAILABLE)
        return err;
    *again = true;
    return tide_diag_err(
        diag, TIDE_ERR_UNAVAILABLE,
        "HTTP %d, which no listing confirms: it may come from a proxy, or concern the bucket",
        response->status);
}

static enum tide_err try_with_keys(const struct prepared *prepared,
                                   struct tide__bucket_response *response, bool *again,
                                   struct tide_diag *diag)
{
    struct tide__bucket *bucket = prepared->bucket;
    struct tide__credentials *keys = NULL;
    enum tide_err err = tide__credentials_get(bucket, prepared->deadline_ms, &keys, diag);

    if (err != TIDE_OK && is_canceled(prepared))
        err = TIDE_ERR_CANCELED;
    /* A provider of keys that is away is waited for like the bucket itself. */
    *again = err == TIDE_ERR_UNAVAILABLE;
    if (*again)
        tide__bucket_note_failure(bucket);
    if (err != TIDE_OK)
        return err;
    err = try_once(prepared, keys, response, again, diag);
    tide__credentials_release(bucket, keys);
    if (is_doubtful(prepared->request, response, err))
        err = confirm_missing(prepared, response, again, diag);
    return err;
}

/* Waits for wait_ms / 2 to wait_ms. Errors: those of may_wait(). */
static enum tide_err back_off(const struct prepared *prepared, int64_t wait_ms)
{
    struct tide__bucket *bucket = prepared->bucket;
    const int64_t until_ms = tide_clock_mono_ms() + tide_backoff_jitter_ms(wait_ms);
    enum tide_err err;

    while ((err = may_wait(prepared)) == TIDE_OK && tide_clock_mono_ms() < until_ms) {
        const int64_t soon_ms = tide_clock_mono_ms() + TIDE_WAITER_POLL_MS;

        pthread_mutex_lock(&bucket->lock);
        if (!is_canceled(prepared))
            tide_cond_wait_until(&bucket->stopping, &bucket->lock,
                                 soon_ms < until_ms ? soon_ms : until_ms);
        pthread_mutex_unlock(&bucket->lock);
    }
    return err;
}

static enum tide_err try_with_retries(const struct prepared *prepared,
                                      struct tide__bucket_response *response,
                                      struct tide_diag *diag)
{
    const struct tide__bucket *bucket = prepared->bucket;
    /* A waiter gets its own timeout error, and so does not try again. */
    const bool is_waiters = tide_waiter_deadline(INT64_MAX) == prepared->deadline_ms;

    for (uint32_t tries = 1;; tries++) {
        const int64_t wait_ms = tide_backoff_ms(tries - 1, BACKOFF_MS_MIN, BACKOFF_MS_MAX);
        struct tide_diag why = {""};
        char effort[48] = "";
        bool again;
        enum tide_err err = try_with_keys(prepared, response, &again, &why);

        if (err == TIDE_OK)
            return TIDE_OK;
        if (again && (is_waiters || tide_clock_mono_ms() + wait_ms < prepared->deadline_ms)) {
            err = back_off(prepared, wait_ms);
            response->repeated = true;
        }
        if (err == TIDE_OK) {
            tide_metric_add(&retries, 1);
            continue;
        }
        if (tries > 1)
            snprintf(effort, sizeof(effort), " (%u tries in %.1f s)", tries,
                     (double)(tide_clock_mono_ms() - prepared->begin_ms) / 1000);
        return tide_diag_err(diag, err, "%s%s: %s%s", bucket->place,
                             prepared->request->name != NULL ? prepared->request->name : "",
                             why.text[0] != '\0' ? why.text : tide_err_text(err), effort);
    }
}

enum tide_err tide__bucket_send(struct tide__bucket *bucket,
                                const struct tide__bucket_request *request,
                                struct tide__bucket_response *response, struct tide_diag *diag)
{
    int64_t wait_ms = request->deadline_ms > 0 ? request->deadline_ms : bucket->deadline_ms;
    const int64_t now_ms = tide_clock_mono_ms();
    const size_t bytes = request->body.len + request->range_bytes;
    struct prepared prepared = {.bucket = bucket,
                                .request = request,
                                .begin_ms = now_ms,
                                .deadline_ms = tide_waiter_deadline(
                                    now_ms + wait_ms + (int64_t)(bytes / BYTES_PER_MS_MIN))};
    enum tide_err err = make_url(bucket, request, &prepared.url);

    *response = (struct tide__bucket_response){0};
    tide_waiter_yield();
    if (EVP_Digest(request->body.ptr, request->body.len, response->md5, NULL, EVP_md5(), NULL) != 1)
        err = TIDE_ERR_NO_MEMORY;
    EVP_EncodeBlock((uint8_t *)prepared.md5, response->md5, sizeof(response->md5));
    if (err == TIDE_OK)
        err = try_with_retries(&prepared, response, diag);
    tide_buf_deinit(&prepared.url);
    return err;
}
