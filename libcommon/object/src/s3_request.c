/* Sends requests to S3: signs them with curl, repeats them when that can help, and interprets
 * failures. */
#include "s3_private.h"

#include "tide/base/clock.h"
#include "tide/base/cond.h"
#include "tide/base/hash.h"
#include "tide/base/metrics.h"
#include "tide/base/waiter.h"

#include <curl/curl.h>
#include <errno.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <strings.h>

/* Waiting time between tries, which doubles from MIN to MAX. Half of it is random, so that clients
 * that failed together do not return together. */
#define WAIT_MIN_MS 100
#define WAIT_MAX_MS 5000
#define CONNECT_MS 5000
/* After a request has found the server stalled, others know it at once for this long. */
#define STALLED_MS 5000
/* The slowest connection with which a part can still be sent before its deadline. */
#define SENT_BYTES_PER_MS_MIN 128u
#define ERROR_BYTES_MAX 65536u

TIDE_COUNTER(requests_ok, "tide_object_s3_requests_total", "outcome=\"ok\"", "Requests to S3.");
TIDE_COUNTER(requests_failed, "tide_object_s3_requests_total", "outcome=\"failed\"",
             "Requests to S3.");
TIDE_COUNTER(retries, "tide_object_s3_retries_total", "", "Requests to S3 that were sent again.");
TIDE_COUNTER(sent_bytes, "tide_object_s3_sent_bytes_total", "", "Bytes of bodies sent to S3.");
TIDE_COUNTER(received_bytes, "tide_object_s3_received_bytes_total", "",
             "Bytes of bodies received from S3.");
TIDE_HISTOGRAM_SECONDS(request_seconds, "tide_object_s3_request_duration_seconds", "",
                       "From sending a request to S3 to the last byte of its answer.");

/* The parts that all tries share. */
struct prepared {
    struct tide_buf url;
    struct curl_slist *headers;
    int64_t begin_ms, deadline_ms; /* On the monotonic clock. */
};

/* One try of a request. */
struct transfer {
    struct tide__s3 *s3;
    const struct tide__s3_request *request;
    const struct prepared *prepared;
    struct tide__s3_response *response;
    CURL *handle;
    struct tide__s3_credentials *keys;
    struct curl_slist token; /* Header with the session token, which precedes the other headers. */
    size_t sent;             /* Bytes of the request's body sent so far. */
    size_t into_len_before;  /* Length of request->into before this try. */
    struct tide_buf error;   /* Body of an answer whose status is not 2xx. */
    curl_off_t moved;        /* Bytes in both directions at the last progress report. */
    enum tide_err aborted;   /* Why the progress callback has ended the try. */
    bool too_long;
    char range[64]; /* Expected beginning of the Content-Range header, such as "bytes 0-9/". */
    bool range_seen;
    bool other_size; /* That header contradicts object_bytes of the request. */
};

/* ---- Connections ---- */

static bool canceled(struct tide__s3 *s3, const struct tide__s3_request *request)
{
    return !request->even_canceled && atomic_load_explicit(&s3->canceled, memory_order_relaxed);
}

static void note_response(struct tide__s3 *s3)
{
    atomic_store_explicit(&s3->answered_ms, tide_clock_mono_ms(), memory_order_relaxed);
    atomic_store_explicit(&s3->stalled_until_ms, 0, memory_order_relaxed);
}

/* Returns TIDE_OK if the request may go on waiting. Errors: TIDE_ERR_CANCELED, and those of
 * tide_waiter_check(). The caller holds no lock. */
static enum tide_err may_wait(struct tide__s3 *s3, const struct tide__s3_request *request,
                              const struct prepared *prepared)
{
    const int64_t now_ms = tide_clock_mono_ms();
    const int64_t answered_ms = atomic_load_explicit(&s3->answered_ms, memory_order_relaxed);

    if (now_ms - prepared->begin_ms >= TIDE_WAITER_STALL_MS &&
        now_ms - answered_ms >= TIDE_WAITER_STALL_MS)
        atomic_store_explicit(&s3->stalled_until_ms, now_ms + STALLED_MS, memory_order_relaxed);
    return canceled(s3, request)
               ? TIDE_ERR_CANCELED
               : tide_waiter_check(
                     now_ms < atomic_load_explicit(&s3->stalled_until_ms, memory_order_relaxed));
}

/* Takes the idle handle that was used last, because its connection is probably still open. Errors:
 * TIDE_ERR_UNAVAILABLE, none became idle in time; TIDE_ERR_NO_MEMORY; those of may_wait(). */
static enum tide_err take_handle(struct tide__s3 *s3, const struct tide__s3_request *request,
                                 const struct prepared *prepared, CURL **out,
                                 struct tide_diag *diag)
{
    enum tide_err err;

    *out = NULL;
    while (*out == NULL && (err = may_wait(s3, request, prepared)) == TIDE_OK) {
        const int64_t now_ms = tide_clock_mono_ms();

        pthread_mutex_lock(&s3->lock);
        if (s3->idle_count > 0) {
            *out = s3->idle[--s3->idle_count];
        } else if (s3->handle_count < s3->handles_max) {
            *out = curl_easy_init();
            s3->handle_count += *out != NULL;
            err = *out == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
        } else if (now_ms < prepared->deadline_ms) {
            tide_cond_wait_until(&s3->idle_more, &s3->lock, now_ms + TIDE_WAITER_POLL_MS);
        } else {
            err = tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "all connections are in use");
        }
        pthread_mutex_unlock(&s3->lock);
        if (err != TIDE_OK)
            break;
    }
    return err;
}

static void give_handle(struct tide__s3 *s3, CURL *handle)
{
    curl_easy_reset(handle); /* Clears all options, but keeps the connection. */
    pthread_mutex_lock(&s3->lock);
    s3->idle[s3->idle_count++] = handle;
    pthread_cond_signal(&s3->idle_more);
    pthread_mutex_unlock(&s3->lock);
}

/* ---- Callbacks of curl ---- */

static size_t on_send(char *out, size_t one, size_t room, void *context)
{
    struct transfer *transfer = context;
    struct tide_slice body = transfer->request->body;
    size_t len = body.len - transfer->sent;

    if (len > one * room)
        len = one * room;
    if (len > 0)
        memcpy(out, body.ptr + transfer->sent, len);
    transfer->sent += len;
    tide_metric_add(&sent_bytes, (int64_t)len);
    return len;
}

/* Called when the connection was closed and curl must send the body again on another one. */
static int on_seek(void *context, curl_off_t offset, int origin)
{
    struct transfer *transfer = context;

    if (origin != SEEK_SET || offset < 0 || (uint64_t)offset > transfer->request->body.len)
        return CURL_SEEKFUNC_FAIL;
    transfer->sent = (size_t)offset;
    return CURL_SEEKFUNC_OK;
}

static bool is_header(struct tide_slice line, const char *name, struct tide_slice *value)
{
    size_t len = strlen(name);

    if (line.len <= len || line.ptr[len] != ':' ||
        strncasecmp((const char *)line.ptr, name, len) != 0)
        return false;
    line = (struct tide_slice){line.ptr + len + 1, line.len - len - 1};
    while (line.len > 0 && line.ptr[0] <= ' ')
        line = (struct tide_slice){line.ptr + 1, line.len - 1};
    while (line.len > 0 && line.ptr[line.len - 1] <= ' ')
        line.len--;
    *value = line;
    return true;
}

static size_t on_header(char *bytes, size_t one, size_t count, void *context)
{
    struct transfer *transfer = context;
    struct tide__s3_response *response = transfer->response;
    const struct tide_slice line = {(const uint8_t *)bytes, one * count};
    struct tide_slice value;

    /* The final status line, or one after "100 Continue". */
    if (tide_slice_starts(line, TIDE_SLICE("HTTP/"))) {
        response->etag[0] = '\0';
        response->etag_is_digest = true;
    } else if (is_header(line, "ETag", &value) && value.len <= TIDE__S3_ETAG_BYTES_MAX) {
        memcpy(response->etag, value.ptr, value.len);
        response->etag[value.len] = '\0';
    } else if (is_header(line, "x-amz-server-side-encryption", &value)) {
        response->etag_is_digest = tide_slice_eq(value, TIDE_SLICE("AES256"));
    } else if (is_header(line, "Content-Range", &value)) {
        char size[32];

        snprintf(size, sizeof(size), "/%llu", (unsigned long long)transfer->request->object_bytes);
        transfer->range_seen = tide_slice_starts(value, tide_slice_str(transfer->range));
        transfer->other_size = !tide_slice_ends(value, tide_slice_str(size)) &&
                               !tide_slice_ends(value, TIDE_SLICE("/*"));
    }
    return line.len;
}

static long status_of(CURL *handle)
{
    long status = 0;

    curl_easy_getinfo(handle, CURLINFO_RESPONSE_CODE, &status);
    return status;
}

static size_t on_body(char *bytes, size_t one, size_t count, void *context)
{
    struct transfer *transfer = context;
    const struct tide__s3_request *request = transfer->request;
    const struct tide_slice piece = {(const uint8_t *)bytes, one * count};
    struct tide_buf *into = request->into;

    tide_metric_add(&received_bytes, (int64_t)piece.len);
    if (status_of(transfer->handle) / 100 != 2) {
        if (piece.len <= ERROR_BYTES_MAX - transfer->error.len)
            tide_buf_slice(&transfer->error, piece);
        return piece.len;
    }
    if (into == NULL)
        return piece.len;
    if (piece.len > request->into_bytes_max - (into->len - transfer->into_len_before)) {
        transfer->too_long = true;
        return 0;
    }
    tide_buf_slice(into, piece);
    return into->failed ? 0 : piece.len;
}

static int on_progress(void *context, curl_off_t download_total, curl_off_t downloaded,
                       curl_off_t upload_total, curl_off_t uploaded)
{
    struct transfer *transfer = context;

    (void)download_total;
    (void)upload_total;
    if (downloaded + uploaded > transfer->moved && transfer->error.len == 0)
        note_response(transfer->s3);
    transfer->moved = downloaded + uploaded;
    transfer->aborted = may_wait(transfer->s3, transfer->request, transfer->prepared);
    return transfer->aborted != TIDE_OK;
}

/* ---- Preparing a request ---- */

void tide__s3_encode(struct tide_buf *out, const char *text, bool keep_slash)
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

static enum tide_err make_url(const struct tide__s3 *s3, const struct tide__s3_request *request,
                              struct tide_buf *out)
{
    tide_buf_str(out, s3->url);
    if (request->name != NULL) {
        tide__s3_encode(out, s3->prefix, true);
        tide__s3_encode(out, request->name, true);
    }
    if (request->query != NULL)
        tide_buf_printf(out, "?%s", request->query);
    tide_buf_byte(out, '\0');
    return tide_buf_ok(out);
}

/* Adds a short header. If there is no memory, sets *failed and leaves the list unchanged. */
static void add_header(struct curl_slist **list, bool *failed, const char *name, const char *value)
{
    char line[256 + TIDE__S3_ETAG_BYTES_MAX];
    struct curl_slist *longer;

    snprintf(line, sizeof(line), "%s: %s", name, value);
    longer = curl_slist_append(*list, line);
    if (longer == NULL)
        *failed = true;
    else
        *list = longer;
}

/* Creates the headers, including two digests of the body, which S3 compares with what it
 * receives. */
static enum tide_err make_headers(const struct tide__s3_request *request,
                                  struct tide__s3_response *response, struct curl_slist **out)
{
    const char hex[] = "0123456789abcdef";
    uint8_t sha[32];
    char text[80];
    bool failed = false;

    if (EVP_Digest(request->body.ptr, request->body.len, sha, NULL, EVP_sha256(), NULL) != 1 ||
        EVP_Digest(request->body.ptr, request->body.len, response->md5, NULL, EVP_md5(), NULL) != 1)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < sizeof(sha); i++) {
        text[2 * i] = hex[sha[i] >> 4];
        text[2 * i + 1] = hex[sha[i] & 15];
    }
    text[2 * sizeof(sha)] = '\0';
    add_header(out, &failed, "x-amz-content-sha256", text);
    if (request->body.len > 0) {
        EVP_EncodeBlock((uint8_t *)text, response->md5, sizeof(response->md5));
        add_header(out, &failed, "Content-MD5", text);
    }
    if (request->range_bytes > 0) {
        snprintf(text, sizeof(text), "bytes=%llu-%llu", (unsigned long long)request->offset,
                 (unsigned long long)(request->offset + request->range_bytes - 1));
        add_header(out, &failed, "Range", text);
    }
    if (request->if_match != NULL)
        add_header(out, &failed, "If-Match", request->if_match);
    return failed ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static void set_up(struct transfer *transfer, const struct prepared *prepared, char *reason)
{
    const struct tide__s3_credentials *keys = transfer->keys;
    int64_t left_ms = prepared->deadline_ms - tide_clock_mono_ms();
    const struct tide__s3 *s3 = transfer->s3;
    const struct tide__s3_request *request = transfer->request;
    CURL *h = transfer->handle;

    curl_easy_setopt(h, CURLOPT_URL, (const char *)prepared->url.ptr);
    curl_easy_setopt(h, CURLOPT_PATH_AS_IS, 1L);
    curl_easy_setopt(h, CURLOPT_PROTOCOLS_STR, "http,https");
    curl_easy_setopt(h, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    curl_easy_setopt(h, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(h, CURLOPT_ERRORBUFFER, reason);
    curl_easy_setopt(h, CURLOPT_AWS_SIGV4, s3->signing);
    curl_easy_setopt(h, CURLOPT_USERNAME, keys->access_key);
    curl_easy_setopt(h, CURLOPT_PASSWORD, keys->secret_key);
    if (s3->ca_file != NULL)
        curl_easy_setopt(h, CURLOPT_CAINFO, s3->ca_file);
    transfer->token = (struct curl_slist){keys->token_header, prepared->headers};
    curl_easy_setopt(h, CURLOPT_HTTPHEADER,
                     keys->token_header != NULL ? &transfer->token : prepared->headers);
    curl_easy_setopt(h, CURLOPT_CONNECTTIMEOUT_MS, (long)CONNECT_MS);
    /* 0 would mean no limit. */
    curl_easy_setopt(h, CURLOPT_TIMEOUT_MS, (long)(left_ms > 0 ? left_ms : 1));
    curl_easy_setopt(h, CURLOPT_LOW_SPEED_LIMIT, 1L);
    curl_easy_setopt(h, CURLOPT_LOW_SPEED_TIME, (long)((s3->stall_ms + 999) / 1000));
    curl_easy_setopt(h, CURLOPT_NOPROGRESS, 0L);
    curl_easy_setopt(h, CURLOPT_XFERINFOFUNCTION, on_progress);
    curl_easy_setopt(h, CURLOPT_XFERINFODATA, transfer);
    curl_easy_setopt(h, CURLOPT_HEADERFUNCTION, on_header);
    curl_easy_setopt(h, CURLOPT_HEADERDATA, transfer);
    curl_easy_setopt(h, CURLOPT_WRITEFUNCTION, on_body);
    curl_easy_setopt(h, CURLOPT_WRITEDATA, transfer);
    if (strcmp(request->method, "HEAD") == 0) {
        curl_easy_setopt(h, CURLOPT_NOBODY, 1L);
    } else if (strcmp(request->method, "GET") != 0) {
        curl_easy_setopt(h, CURLOPT_CUSTOMREQUEST, request->method);
        if (request->method[0] == 'P') {
            curl_easy_setopt(h, CURLOPT_UPLOAD, 1L);
            curl_easy_setopt(h, CURLOPT_INFILESIZE_LARGE, (curl_off_t)request->body.len);
            curl_easy_setopt(h, CURLOPT_READFUNCTION, on_send);
            curl_easy_setopt(h, CURLOPT_READDATA, transfer);
            curl_easy_setopt(h, CURLOPT_SEEKFUNCTION, on_seek);
            curl_easy_setopt(h, CURLOPT_SEEKDATA, transfer);
        }
    }
}

/* ---- Interpreting the result ---- */

/* Interprets a failed transfer. Sets *again if the request may be repeated. */
static enum tide_err judge_failure(const struct transfer *transfer, CURLcode code,
                                   const char *reason, bool *again, struct tide_diag *diag)
{
    switch (code) {
    case CURLE_OUT_OF_MEMORY:
        return TIDE_ERR_NO_MEMORY;
    case CURLE_ABORTED_BY_CALLBACK:
        return transfer->aborted;
    case CURLE_WRITE_ERROR:
        return transfer->too_long ? tide_diag_err(diag, TIDE_ERR_IO, "the answer is too long")
                                  : TIDE_ERR_NO_MEMORY;
    case CURLE_URL_MALFORMAT:
    case CURLE_UNSUPPORTED_PROTOCOL:
    case CURLE_PEER_FAILED_VERIFICATION:
    case CURLE_SSL_CACERT_BADFILE:
        break;
    default:
        *again = true;
    }
    return tide_diag_err(diag, *again ? TIDE_ERR_UNAVAILABLE : TIDE_ERR_IO, "%s",
                         reason[0] != '\0' ? reason : curl_easy_strerror(code));
}

/* Interprets an error answer. Sets *again if the request may be repeated. Source: Amazon S3 API
 * Reference, "Error responses". */
static enum tide_err judge_error(long status, struct tide_slice xml, bool *again,
                                 struct tide_diag *diag)
{
    /* After these errors the request may be repeated, whatever the status. */
    static const char *const passing[] = {
        "RequestTimeout",   "SlowDown",      "BadDigest",          "XAmzContentSHA256Mismatch",
        "OperationAborted", "InternalError", "ServiceUnavailable", "IncompleteBody"};
    char code[64] = "";
    char message[300] = "";
    enum tide_err err = TIDE_ERR_IO;

    tide__s3_read_element(xml, "Error/Code", code, sizeof(code));
    tide__s3_read_element(xml, "Error/Message", message, sizeof(message));
    *again = status == 408 || status == 429 || (status >= 500 && status != 501);
    for (size_t i = 0; i < sizeof(passing) / sizeof(passing[0]); i++)
        *again |= strcmp(code, passing[i]) == 0;
    if (*again)
        err = TIDE_ERR_UNAVAILABLE;
    else if (status == 412)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND,
                             "the object was replaced after it had been opened");
    else if (status == 404 && strcmp(code, "NoSuchBucket") != 0)
        err = TIDE_ERR_NOT_FOUND;
    return tide_diag_err(diag, err, "HTTP %ld%s%s%s%s", status, code[0] != '\0' ? " " : "", code,
                         message[0] != '\0' ? ": " : "", message);
}

static enum tide_err judge_response(const struct transfer *transfer, bool *again,
                                    struct tide_diag *diag)
{
    const struct tide__s3_request *request = transfer->request;
    long status = status_of(transfer->handle);
    char code[64];

    if (request->object_bytes > 0 && (status == 416 || (status == 206 && transfer->other_size))) {
        *again = false;
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "the object does not have the expected %llu bytes",
                             (unsigned long long)request->object_bytes);
    }
    if (status / 100 != 2)
        return judge_error(status, tide_buf_view(&transfer->error), again, diag);
    if (request->range_bytes > 0) {
        size_t got = request->into->len - transfer->into_len_before;

        *again = got != request->range_bytes ||
                 (status == 206 ? !transfer->range_seen : request->offset > 0);
        if (*again)
            return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                                 "HTTP %ld with %zu bytes that are not the %zu at %llu", status,
                                 got, request->range_bytes, (unsigned long long)request->offset);
    }
    /* Joining parts may take long, so S3 sends status 200 before it knows the result. */
    if (strcmp(request->method, "POST") == 0 &&
        tide__s3_read_element(tide_buf_view(request->into), "Error/Code", code, sizeof(code)))
        return judge_error(status, tide_buf_view(request->into), again, diag);
    return TIDE_OK;
}

/* Returns whether the server refused the keys because they have expired. Source: Amazon S3 API
 * Reference, "Error responses". */
static bool keys_expired(const struct transfer *transfer)
{
    static const char *const codes[] = {"ExpiredToken", "ExpiredTokenException", "InvalidToken",
                                        "TokenRefreshRequired", "InvalidAccessKeyId"};
    const char *method = transfer->request->method;
    char code[64] = "";

    if (strcmp(method, "HEAD") == 0) /* Its answer has no body that could tell the reason. */
        return status_of(transfer->handle) == 400;
    tide__s3_read_element(tide_buf_view(&transfer->error), "Error/Code", code, sizeof(code));
    for (size_t i = 0; i < sizeof(codes) / sizeof(codes[0]); i++) {
        if (strcmp(code, codes[i]) == 0)
            return true;
    }
    return false;
}

/* ---- Trying ---- */

static enum tide_err try_once(struct tide__s3 *s3, const struct tide__s3_request *request,
                              const struct prepared *prepared, struct tide__s3_credentials *keys,
                              struct tide__s3_response *response, bool *again,
                              struct tide_diag *diag)
{
    struct transfer transfer = {
        .s3 = s3, .request = request, .prepared = prepared, .response = response, .keys = keys};
    char reason[CURL_ERROR_SIZE] = "";
    curl_off_t size = -1;
    enum tide_err err;
    int64_t begin_ns;
    CURLcode code;

    *again = false;
    err = take_handle(s3, request, prepared, &transfer.handle, diag);
    if (err != TIDE_OK)
        return err;
    if (request->into != NULL)
        transfer.into_len_before = request->into->len;
    if (request->range_bytes > 0)
        snprintf(transfer.range, sizeof(transfer.range), "bytes %llu-%llu/",
                 (unsigned long long)request->offset,
                 (unsigned long long)(request->offset + request->range_bytes - 1));
    begin_ns = tide_clock_mono_ns();
    set_up(&transfer, prepared, reason);
    code = curl_easy_perform(transfer.handle);
    tide_metric_observe(&request_seconds, (double)(tide_clock_mono_ns() - begin_ns) / 1e9);
    if (code == CURLE_OK) {
        curl_easy_getinfo(transfer.handle, CURLINFO_CONTENT_LENGTH_DOWNLOAD_T, &size);
        err = judge_response(&transfer, again, diag);
        if (err == TIDE_ERR_IO && keys_expired(&transfer))
            *again = tide__s3_credentials_refused(s3, keys);
        if (!*again)
            note_response(s3);
    } else {
        err = judge_failure(&transfer, code, reason, again, diag);
    }
    response->size = size < 0 ? UINT64_MAX : (uint64_t)size;
    tide_metric_add(err == TIDE_OK ? &requests_ok : &requests_failed, 1);
    if (err != TIDE_OK && request->into != NULL)
        request->into->len = transfer.into_len_before;
    tide_buf_deinit(&transfer.error);
    give_handle(s3, transfer.handle);
    return err;
}

static enum tide_err try_with_keys(struct tide__s3 *s3, const struct tide__s3_request *request,
                                   const struct prepared *prepared,
                                   struct tide__s3_response *response, bool *again,
                                   struct tide_diag *diag)
{
    struct tide__s3_credentials *keys = NULL;
    enum tide_err err = tide__s3_credentials_get(s3, prepared->deadline_ms, &keys, diag);

    /* Without keys the call fails at once, so that a process without them starts quickly. */
    *again = false;
    if (err != TIDE_OK)
        return canceled(s3, request) ? TIDE_ERR_CANCELED : err;
    err = try_once(s3, request, prepared, keys, response, again, diag);
    tide__s3_credentials_release(s3, keys);
    return err;
}

/* Waits for wait_ms / 2 to wait_ms. Errors: those of may_wait(). */
static enum tide_err rest(struct tide__s3 *s3, const struct tide__s3_request *request,
                          const struct prepared *prepared, int64_t wait_ms)
{
    int64_t now_ns = tide_clock_mono_ns();
    uint64_t chance = tide_hash64((struct tide_slice){(const uint8_t *)&now_ns, sizeof(now_ns)},
                                  (uintptr_t)request);
    int64_t until_ms =
        now_ns / 1000000 + wait_ms / 2 + (int64_t)(chance % (uint64_t)(wait_ms / 2 + 1));
    enum tide_err err;

    while ((err = may_wait(s3, request, prepared)) == TIDE_OK && tide_clock_mono_ms() < until_ms) {
        const int64_t soon_ms = tide_clock_mono_ms() + TIDE_WAITER_POLL_MS;

        pthread_mutex_lock(&s3->lock);
        if (!canceled(s3, request))
            tide_cond_wait_until(&s3->stopping, &s3->lock, soon_ms < until_ms ? soon_ms : until_ms);
        pthread_mutex_unlock(&s3->lock);
    }
    return err;
}

static enum tide_err try_until_answered(struct tide__s3 *s3, const struct tide__s3_request *request,
                                        const struct prepared *prepared,
                                        struct tide__s3_response *response, struct tide_diag *diag)
{
    /* A waiter is told by its own error that its time is over, and so does not try again. */
    const bool is_waiters = tide_waiter_deadline(INT64_MAX) == prepared->deadline_ms;
    int64_t wait_ms = WAIT_MIN_MS;

    for (int tries = 1;; tries++) {
        struct tide_diag why = {""};
        char effort[48] = "";
        bool again;
        enum tide_err err = try_with_keys(s3, request, prepared, response, &again, &why);

        if (err == TIDE_OK)
            return TIDE_OK;
        if (again && (is_waiters || tide_clock_mono_ms() + wait_ms < prepared->deadline_ms)) {
            err = rest(s3, request, prepared, wait_ms);
            wait_ms = wait_ms * 2 < WAIT_MAX_MS ? wait_ms * 2 : WAIT_MAX_MS;
            response->repeated = true;
        }
        if (err == TIDE_OK) {
            tide_metric_add(&retries, 1);
            continue;
        }
        if (tries > 1)
            snprintf(effort, sizeof(effort), " (%d tries in %.1f s)", tries,
                     (double)(tide_clock_mono_ms() - prepared->begin_ms) / 1000);
        return tide_diag_err(diag, err, "%s%s: %s%s", s3->place,
                             request->name != NULL ? request->name : "",
                             why.text[0] != '\0' ? why.text : tide_err_text(err), effort);
    }
}

enum tide_err tide__s3_send(struct tide__s3 *s3, const struct tide__s3_request *request,
                            struct tide__s3_response *response, struct tide_diag *diag)
{
    int64_t wait_ms = request->deadline_ms > 0 ? request->deadline_ms : s3->deadline_ms;
    const int64_t now_ms = tide_clock_mono_ms();
    struct prepared prepared = {
        .begin_ms = now_ms,
        .deadline_ms = tide_waiter_deadline(now_ms + wait_ms +
                                            (int64_t)(request->body.len / SENT_BYTES_PER_MS_MIN))};
    enum tide_err err = make_url(s3, request, &prepared.url);

    *response = (struct tide__s3_response){0};
    if (err == TIDE_OK)
        err = make_headers(request, response, &prepared.headers);
    if (err == TIDE_OK)
        err = try_until_answered(s3, request, &prepared, response, diag);
    curl_slist_free_all(prepared.headers);
    tide_buf_deinit(&prepared.url);
    return err;
}
