#include "client_private.h"

#include "tide/base/arena.h"
#include "tide/base/ascii.h"
#include "tide/base/assert.h"
#include "tide/base/backoff.h"
#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"

#include <pthread.h>
#include <stdio.h>
#include <sys/socket.h>

#define BACKOFF_MS_MIN 200
#define BACKOFF_MS_MAX 10000
/* How often `check` is called between two attempts. */
#define POLL_MS 100
/* An error response that goes on after so many bytes may never end. */
#define ERROR_RESPONSE_BYTES_MAX (16u << 20)
/* For headers and trailers. curl keeps both in memory, but limits only the headers. */
#define HEADER_BYTES_MAX (1u << 20)
#define INVALID_PROXY "the URL of the proxy is invalid; special characters in a password need %%XX"

static void init_curl(void)
{
    curl_global_init(CURL_GLOBAL_DEFAULT);
}

void tide__curl_init(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, init_curl);
}

enum tide_err tide_http_client_new(struct tide_http_client **out)
{
    struct tide_http_client *client = tide_mem_new(sizeof(*client));

    if (client == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide__curl_init();
    client->curl = curl_easy_init();
    client->arena = tide_arena_new_small();
    if (client->curl == NULL || client->arena == NULL) {
        tide_http_client_free(client);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = client;
    return TIDE_OK;
}

void tide_http_client_free(struct tide_http_client *client)
{
    if (client == NULL)
        return;
    curl_easy_cleanup(client->curl);
    tide_arena_free(client->arena);
    tide_buf_deinit(&client->error_body);
    tide_mem_free(client);
}

/* ---- Callbacks of curl ---- */

static int status_of(CURL *curl)
{
    long status = 0;

    curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
    return (int)status;
}

static size_t on_upload(char *out, size_t size, size_t count, void *context)
{
    struct tide__attempt *a = context;
    const size_t left = a->request->body.len - a->uploaded;
    const size_t len = left < size * count ? left : size * count;

    if (len > 0)
        memcpy(out, a->request->body.ptr + a->uploaded, len);
    a->uploaded += len;
    return len;
}

/* Called if a reused connection was closed, so that the body must be sent again on a new one. */
static int on_seek(void *context, curl_off_t offset, int origin)
{
    struct tide__attempt *a = context;

    if (origin != SEEK_SET || offset < 0 || (uint64_t)offset > a->request->body.len)
        return CURL_SEEKFUNC_FAIL;
    a->uploaded = (size_t)offset;
    return CURL_SEEKFUNC_OK;
}

/* NOLINTNEXTLINE(readability-non-const-parameter): curl defines the signature. */
static int on_request(void *context, char *peer_ip, char *local_ip, int peer_port, int local_port)
{
    struct tide__attempt *a = context;

    (void)peer_ip, (void)local_ip, (void)peer_port, (void)local_port;
    a->request_count += a->request == a->original;
    a->active_ms = tide_clock_mono_ms();
    return CURL_PREREQFUNC_OK;
}

/* NOLINTNEXTLINE(readability-non-const-parameter): curl defines the signature. */
static size_t on_header(char *line, size_t size, size_t count, void *context)
{
    struct tide__attempt *a = context;

    (void)line;
    a->active_ms = tide_clock_mono_ms();
    a->header_bytes += size * count;
    if (a->header_bytes <= HEADER_BYTES_MAX)
        return size * count;
    a->err = tide_diag_err(a->diag, TIDE_ERR_TOO_LARGE,
                           "the headers and trailers of the response exceed %u MiB",
                           HEADER_BYTES_MAX >> 20);
    return CURL_WRITEFUNC_ERROR;
}

static size_t on_download(char *bytes, size_t size, size_t count, void *context)
{
    struct tide__attempt *a = context;
    const struct tide_http_client_request *request = a->request;
    const struct tide_slice part = {(const uint8_t *)bytes, size * count};

    a->received_bytes += part.len;
    if (status_of(a->client->curl) / 100 != 2) {
        const size_t room = TIDE_HTTP_CLIENT_ERROR_BYTES_MAX - a->client->error_body.len;

        tide_buf_add(&a->client->error_body, bytes, part.len < room ? part.len : room);
        if (a->received_bytes > ERROR_RESPONSE_BYTES_MAX)
            a->err = tide_diag_err(a->diag, TIDE_ERR_TOO_LARGE,
                                   "HTTP status %d, with a body of over %u MiB",
                                   status_of(a->client->curl), ERROR_RESPONSE_BYTES_MAX >> 20);
    } else if (request->into != NULL && a->received_bytes > request->into_bytes_max) {
        a->err = tide_diag_err(a->diag, TIDE_ERR_TOO_LARGE, "the response is larger than %zu bytes",
                               request->into_bytes_max);
    } else if (request->into != NULL) {
        tide_buf_slice(request->into, part);
        a->err = tide_buf_ok(request->into);
    } else if (request->on_body != NULL) {
        a->err = request->on_body(request->context, part, a->diag);
    }
    return a->err == TIDE_OK ? part.len : CURL_WRITEFUNC_ERROR;
}

/* curl's own limit is a least speed. But a server that is busy may show life with one byte every
 * few seconds. */
static void check_idle(struct tide__attempt *a, bool has_transferred)
{
    const int64_t now_ms = tide_clock_mono_ms(), limit_ms = a->request->idle_timeout_ms;

    if (has_transferred)
        a->active_ms = now_ms;
    if (a->err != TIDE_OK || limit_ms <= 0 || a->active_ms == 0 || now_ms - a->active_ms < limit_ms)
        return;
    a->err = tide_diag_err(a->diag, TIDE_ERR_UNAVAILABLE, "no byte was transferred for %.0f s",
                           (double)limit_ms / 1000);
    a->is_transport_error = true;
}

static int on_progress(void *context, curl_off_t download_total, curl_off_t downloaded,
                       curl_off_t upload_total, curl_off_t uploaded)
{
    struct tide__attempt *a = context;
    const bool has_progressed =
        downloaded + uploaded > a->transferred && a->client->error_body.len == 0;

    (void)download_total;
    (void)upload_total;
    check_idle(a, downloaded + uploaded > a->transferred);
    a->transferred = downloaded + uploaded;
    if (a->err == TIDE_OK && a->request->check != NULL)
        a->err = a->request->check(a->request->context, has_progressed);
    if (a->err == TIDE_ERR_CANCELED) /* Otherwise curl would wait for a DNS lookup to end. */
        curl_easy_setopt(a->client->curl, CURLOPT_QUICK_EXIT, 1L);
    return a->err != TIDE_OK;
}

/* ---- Options ---- */

/* Remembers the failure of an option. A request is never sent without one of its options. */
static void check_option(struct tide__attempt *a, CURLcode code)
{
    if (code != CURLE_OK && a->err == TIDE_OK)
        a->err = code == CURLE_OUT_OF_MEMORY
                     ? TIDE_ERR_NO_MEMORY
                     : tide_diag_err(a->diag, TIDE_ERR_IO, "failed to prepare the request: %s",
                                     curl_easy_strerror(code));
}

#define SET(a, option, value) check_option(a, curl_easy_setopt((a)->client->curl, option, value))

/* Returns a text from the arena, or "" if its allocation has failed. */
static const char *checked(struct tide__attempt *a, const char *text)
{
    check_option(a, text == NULL ? CURLE_OUT_OF_MEMORY : CURLE_OK);
    return text == NULL ? "" : text;
}

#define FORMAT(a, ...) checked(a, tide_arena_printf((a)->client->arena, __VA_ARGS__))

static const char *terminated(struct tide__attempt *a, struct tide_slice text)
{
    return text.len == 0 ? "" : FORMAT(a, "%.*s", TIDE_SLICE_ARGS(text));
}

static struct curl_slist *prepend(struct tide__attempt *a, const char *text,
                                  struct curl_slist *list)
{
    struct curl_slist *node = tide_arena_alloc(a->client->arena, sizeof(*node));

    check_option(a, node == NULL ? CURLE_OUT_OF_MEMORY : CURLE_OK);
    if (node != NULL)
        *node = (struct curl_slist){(char *)text, list};
    return node;
}

static void add_header(struct tide__attempt *a, const char *line)
{
    /* The value may be a secret, so only the name is reported. */
    if (strpbrk(line, "\r\n") != NULL && a->err == TIDE_OK)
        a->err = tide_diag_err(a->diag, TIDE_ERR_IO, "the header %.*s has more than one line",
                               (int)strcspn(line, ":\r\n"), line);
    a->headers = prepend(a, line, a->headers);
}

/* curl checks the certificate against the host of the URL. So with a server_name, the URL gets that
 * name, while the connection and the Host header keep the real address. */
static void set_url(struct tide__attempt *a, const char *url, struct tide_slice name)
{
    const char *host = strstr(url, "://");
    size_t address_len, host_len;

    if (name.len == 0 || host == NULL) {
        SET(a, CURLOPT_URL, url);
        return;
    }
    host += 3;
    address_len = strcspn(host, "/?#");
    for (const char *at; (at = memchr(host, '@', address_len)) != NULL; host = at + 1)
        address_len -= (size_t)(at + 1 - host);
    host_len = host[0] == '[' ? strcspn(host, "]") + 1 : strcspn(host, ":/");
    if (host_len > address_len)
        host_len = address_len;
    SET(a, CURLOPT_CONNECT_TO,
        prepend(a, FORMAT(a, "%.*s::%.*s:", TIDE_SLICE_ARGS(name), (int)host_len, host), NULL));
    SET(a, CURLOPT_URL,
        FORMAT(a, "%.*s%.*s%s", (int)(host - url), url, TIDE_SLICE_ARGS(name), host + host_len));
    add_header(a, FORMAT(a, "Host: %.*s", (int)address_len, host));
}

static void set_pem(struct tide__attempt *a, CURLoption option, const struct tide_secret *secret)
{
    struct curl_blob blob = {(void *)secret->text.ptr, secret->text.len, CURL_BLOB_COPY};

    if (tide_secret_is_set(secret))
        SET(a, option, &blob);
}

/* Sets all that tells a server who we are. */
static void set_credentials(struct tide__attempt *a, const struct tide_http_client_config *c)
{
    const struct tide_slice type =
        c->authorization_type.len > 0 ? c->authorization_type : TIDE_SLICE("Bearer");

    for (size_t i = c->header_count; i-- > 0;)
        add_header(a, FORMAT(a, "%.*s: %s", TIDE_SLICE_ARGS(c->headers[i].name),
                             terminated(a, c->headers[i].value.text)));
    set_pem(a, CURLOPT_SSLCERT_BLOB, &c->tls.cert);
    set_pem(a, CURLOPT_SSLKEY_BLOB, &c->tls.key);
    if (c->oauth2 != NULL) {
        add_header(a, FORMAT(a, "Authorization: Bearer %s", terminated(a, a->oauth2.token)));
    } else if (tide_secret_is_set(&c->username) || tide_secret_is_set(&c->password)) {
        SET(a, CURLOPT_USERNAME, terminated(a, c->username.text));
        SET(a, CURLOPT_PASSWORD, terminated(a, c->password.text));
    } else if (tide_secret_is_set(&c->credentials)) {
        add_header(a, FORMAT(a, "Authorization: %.*s %s", TIDE_SLICE_ARGS(type),
                             terminated(a, c->credentials.text)));
    }
}

static long tls_version(enum tide_tls_version version)
{
    return version == TIDE_TLS_DEFAULT ? CURL_SSLVERSION_DEFAULT
                                       : CURL_SSLVERSION_TLSv1_0 + (long)(version - TIDE_TLS_1_0);
}

static void set_tls(struct tide__attempt *a, const struct tide_http_client_config *c)
{
    if (c->insecure_skip_verify) {
        SET(a, CURLOPT_SSL_VERIFYPEER, 0L);
        SET(a, CURLOPT_SSL_VERIFYHOST, 0L);
    }
    if (tide_secret_is_set(&c->tls.ca)) {
        SET(a, CURLOPT_CAINFO, NULL);
        SET(a, CURLOPT_CAPATH, NULL);
    } else if (c->ca_bundle_path != NULL) {
        SET(a, CURLOPT_CAINFO, c->ca_bundle_path);
    }
    SET(a, CURLOPT_SSLVERSION, tls_version(c->tls_min) | tls_version(c->tls_max) << 16);
    set_pem(a, CURLOPT_CAINFO_BLOB, &c->tls.ca);
}

static void set_proxy(struct tide__attempt *a, const struct tide_http_client_config *c)
{
    const char *url = terminated(a, c->proxy_url);
    const char *scheme_end = strstr(url, "://");
    const char *address = scheme_end != NULL ? scheme_end + strlen("://") : url;

    /* curl would take the beginning of such a password for a port, and name it in its errors. */
    if (strchr(address + strcspn(address, "/?#"), '@') != NULL && a->err == TIDE_OK)
        a->err = tide_diag_err(a->diag, TIDE_ERR_IO, INVALID_PROXY);
    SET(a, CURLOPT_PROXY, url);
    SET(a, CURLOPT_NOPROXY, terminated(a, c->no_proxy));
}

/* Returns the timeout of the next transfer. 0: none. */
static int64_t timeout_ms_of(const struct tide__attempt *a)
{
    const int64_t left_ms = a->deadline_ms - tide_clock_mono_ms();

    if (a->request == a->original)
        return a->deadline_ms == INT64_MAX ? 0 : tide_max_i64(left_ms, 1);
    /* If the previous token can serve, the request for the next one leaves time for that. */
    return tide_max_i64(
        tide_min_i64(a->oauth2.has_fallback ? left_ms / 2 : left_ms, a->request->timeout_ms), 1);
}

static void set_connection(struct tide__attempt *a, const struct tide_http_client_config *c)
{
    const struct tide_http_client_request *request = a->request;

    SET(a, CURLOPT_PROTOCOLS_STR, "http,https");
    SET(a, CURLOPT_NOSIGNAL, 1L);
    SET(a, CURLOPT_TIMEOUT_MS, (long)timeout_ms_of(a));
    SET(a, CURLOPT_CONNECTTIMEOUT_MS, (long)request->connect_timeout_ms);
    if (request->unix_socket.len > 0)
        SET(a, CURLOPT_UNIX_SOCKET_PATH, terminated(a, request->unix_socket));
    if (c->disable_http2)
        SET(a, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    if (c->ignore_proxy_environment)
        set_proxy(a, c);
}

static void set_method(struct tide__attempt *a)
{
    const char *method = a->request->method != NULL ? a->request->method : "GET";
    const struct tide_slice body = a->request->body;

    if (strcmp(method, "HEAD") == 0) {
        SET(a, CURLOPT_NOBODY, 1L);
    } else if (a->request->is_upload) {
        SET(a, CURLOPT_CUSTOMREQUEST, method);
        SET(a, CURLOPT_UPLOAD, 1L);
        SET(a, CURLOPT_INFILESIZE_LARGE, (curl_off_t)body.len);
        SET(a, CURLOPT_READFUNCTION, on_upload);
        SET(a, CURLOPT_READDATA, a);
        SET(a, CURLOPT_SEEKFUNCTION, on_seek);
        SET(a, CURLOPT_SEEKDATA, a);
    } else if (strcmp(method, "POST") == 0) {
        SET(a, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)body.len);
        SET(a, CURLOPT_POSTFIELDS, body.len > 0 ? (const char *)body.ptr : "");
        add_header(a, "Expect:"); /* Sends a large body without waiting for "100 Continue". */
    } else if (strcmp(method, "GET") != 0) {
        SET(a, CURLOPT_CUSTOMREQUEST, method);
    }
}

/* Makes the client ready for a transfer. The secrets of the config are loaded. */
static enum tide__step prepare(struct tide__attempt *a,
                               const struct tide_http_client_request *request, const char *url,
                               const struct tide_http_client_config *config)
{
    curl_easy_reset(a->client->curl); /* Keeps the connections. */
    tide_buf_reset(&a->client->error_body);
    a->client->reason[0] = '\0';
    a->request = request;
    a->headers = NULL;
    a->uploaded = 0;
    a->transferred = 0;
    a->active_ms = 0;
    a->received_bytes = 0;
    a->header_bytes = 0;
    for (size_t i = request->header_count; i-- > 0;)
        if (request->headers[i] != NULL && request->headers[i][0] != '\0')
            add_header(a, request->headers[i]);
    /* Monitors, discovery and redirects choose URLs, which may lead to this machine. Unlike with
     * `Via`, servers do not take this header for a reason to stop compressing. */
    if (!request->is_from_user)
        add_header(a, "X-Forwarded-By: tidemark");
    set_url(a, url, config->tls.server_name);
    if (!a->is_anonymous)
        set_credentials(a, config);
    set_tls(a, config);
    set_connection(a, config);
    set_method(a);
    SET(a, CURLOPT_HTTPHEADER, a->headers);
    SET(a, CURLOPT_USERAGENT, "tidemark");
    SET(a, CURLOPT_ERRORBUFFER, a->client->reason);
    SET(a, CURLOPT_PREREQFUNCTION, on_request);
    SET(a, CURLOPT_PREREQDATA, a);
    SET(a, CURLOPT_WRITEFUNCTION, on_download);
    SET(a, CURLOPT_WRITEDATA, a);
    SET(a, CURLOPT_HEADERFUNCTION, on_header);
    SET(a, CURLOPT_HEADERDATA, a);
    SET(a, CURLOPT_XFERINFOFUNCTION, on_progress);
    SET(a, CURLOPT_XFERINFODATA, a);
    SET(a, CURLOPT_NOPROGRESS, (long)(request->check == NULL && request->idle_timeout_ms <= 0));
    return a->err == TIDE_OK ? TIDE__STEP_TRANSFER : TIDE__STEP_END;
}

/* ---- Attempts ---- */

static enum tide_err transport_error(const struct tide__attempt *a, CURLcode code)
{
    const char *reason = a->client->reason;
    const bool is_permanent = code == CURLE_URL_MALFORMAT || code == CURLE_UNSUPPORTED_PROTOCOL ||
                              code == CURLE_PEER_FAILED_VERIFICATION ||
                              code == CURLE_SSL_CACERT_BADFILE;

    if (code == CURLE_OUT_OF_MEMORY)
        return TIDE_ERR_NO_MEMORY;
    if (strstr(reason, "Unsupported proxy") != NULL) /* curl quotes the URL with its password. */
        return tide_diag_err(a->diag, TIDE_ERR_IO, INVALID_PROXY);
    return tide_diag_err(a->diag, is_permanent ? TIDE_ERR_IO : TIDE_ERR_UNAVAILABLE, "%s",
                         reason[0] != '\0' ? reason : curl_easy_strerror(code));
}

/* Passes on how the request for a token has ended. Its error need not be that of the attempt. */
static void receive_token(struct tide__attempt *a)
{
    const struct tide_diag why = *a->diag;
    const struct tide__token_response response = {.err = a->err,
                                                  .why = why.text,
                                                  .status = status_of(a->client->curl),
                                                  .error_body =
                                                      tide_buf_view(&a->client->error_body)};

    a->diag->text[0] = '\0';
    a->is_transport_error = false;
    a->err = tide__token_receive(&a->oauth2, &response, a->diag);
}

/* Prepares the transfer that comes next, if the attempt need not wait for another one's token. */
static enum tide__step step(struct tide__attempt *a)
{
    struct tide_http_client_request *token_request = &a->oauth2.request;

    if (a->err != TIDE_OK)
        return TIDE__STEP_END;
    if (a->oauth2.is_fetching) {
        token_request->check = a->original->check;
        token_request->context = a->original->context;
        if (prepare(a, token_request, token_request->url, token_request->config) ==
            TIDE__STEP_TRANSFER)
            return TIDE__STEP_TRANSFER;
        receive_token(a);
        if (a->err != TIDE_OK)
            return TIDE__STEP_END;
    }
    if (a->config.oauth2 != NULL && a->oauth2.token.len == 0)
        return TIDE__STEP_WAIT;
    return prepare(a, a->original, a->url, &a->config);
}

enum tide__step tide__attempt_begin(struct tide__attempt *a)
{
    const struct tide_http_client_request *request = a->original;

    tide_arena_reset(a->client->arena);
    a->url = request->url;
    a->deadline_ms =
        request->timeout_ms > 0 ? tide_clock_mono_ms() + request->timeout_ms : INT64_MAX;
    a->into_len = request->into != NULL ? request->into->len : 0;
    if (request->config != NULL)
        a->config = *request->config;
    a->err = tide_http_client_config_load(&a->config, a->client->arena, a->diag);
    if (a->err == TIDE_OK && a->config.oauth2 != NULL) {
        a->oauth2.oauth2 = a->config.oauth2;
        a->oauth2.arena = a->client->arena;
        a->err = tide__token_get(&a->oauth2, a->diag);
    }
    return step(a);
}

enum tide__step tide__attempt_resume(struct tide__attempt *a)
{
    if (tide_clock_mono_ms() >= a->deadline_ms)
        a->err =
            tide_diag_err(a->diag, TIDE_ERR_UNAVAILABLE,
                          "cannot get an OAuth2 token: its endpoint has not responded in time");
    else if (a->original->check != NULL)
        a->err = a->original->check(a->original->context, false);
    if (a->err == TIDE_OK)
        a->err = tide__token_get(&a->oauth2, a->diag);
    return step(a);
}

static bool is_redirect(int status)
{
    return status == 301 || status == 302 || status == 303 || status == 307 || status == 308;
}

enum tide__step tide__attempt_next(struct tide__attempt *a, CURLcode code)
{
    const char *location;

    if (a->err == TIDE_OK && code != CURLE_OK) {
        a->err = transport_error(a, code);
        a->is_transport_error = a->err != TIDE_ERR_NO_MEMORY;
    }
    if (a->oauth2.is_fetching) {
        receive_token(a);
        return step(a);
    }
    if (a->err != TIDE_OK || !a->config.follow_redirects ||
        !is_redirect(status_of(a->client->curl)))
        return TIDE__STEP_END;
    location = tide_http_client_header(a->client, "Location");
    if (location[0] == '\0')
        return TIDE__STEP_END;
    a->err = tide__redirect_follow(a, location);
    return step(a);
}

/* After a timeout, curl closes a connection of HTTP/1.1, but keeps one of HTTP/2. If the peer has
 * vanished, each later request would time out on that, until the kernel gives up after a quarter of
 * an hour. curl has no call to close it, but finds it dead once its socket is shut down. */
void tide__close_if_silent(CURL *curl, CURLcode code)
{
    curl_socket_t fd = CURL_SOCKET_BAD;

    if (code == CURLE_OPERATION_TIMEDOUT &&
        curl_easy_getinfo(curl, CURLINFO_ACTIVESOCKET, &fd) == CURLE_OK && fd != CURL_SOCKET_BAD)
        shutdown(fd, SHUT_RDWR);
}

static curl_off_t number_of(CURL *curl, CURLINFO info)
{
    curl_off_t number = 0;

    curl_easy_getinfo(curl, info, &number);
    return number;
}

enum tide_err tide__attempt_end(struct tide__attempt *a, struct tide_http_client_response *out)
{
    CURL *curl = a->client->curl;

    curl_easy_setopt(curl, CURLOPT_NOPROGRESS, 1L); /* The attempt is about to go out of scope. */
    if (a->oauth2.is_fetching) { /* Other attempts must not wait for this one any longer. */
        TIDE_ASSERT(a->err == TIDE_ERR_CANCELED);
        receive_token(a);
    }
    *out = (struct tide_http_client_response){.content_length = UINT64_MAX,
                                              .is_transport_error = a->is_transport_error,
                                              .is_retryable = a->is_transport_error &&
                                                              a->err == TIDE_ERR_UNAVAILABLE,
                                              .was_resent = a->request_count > 1};
    if (a->request == a->original) {
        out->sent_bytes = (uint64_t)number_of(curl, CURLINFO_SIZE_UPLOAD_T);
        out->received_bytes = a->received_bytes;
    }
    if (a->err == TIDE_OK) {
        const curl_off_t length = number_of(curl, CURLINFO_CONTENT_LENGTH_DOWNLOAD_T);
        const curl_off_t after_s = number_of(curl, CURLINFO_RETRY_AFTER);

        out->status = status_of(curl);
        out->error_body = tide_buf_view(&a->client->error_body);
        out->content_length = length < 0 ? UINT64_MAX : (uint64_t)length;
        out->retry_after_ms = after_s > 0 && after_s < INT32_MAX ? after_s * 1000 : 0;
        out->is_retryable = tide_http_status_is_retryable(out->status);
    } else if (a->original->into != NULL) {
        a->original->into->len = a->into_len;
    }
    return a->err;
}

/* ---- The blocking client ---- */

static enum tide_err send_once(struct tide_http_client *client,
                               const struct tide_http_client_request *request,
                               struct tide_http_client_response *out, struct tide_diag *diag)
{
    struct tide__attempt a = {.client = client, .original = request, .diag = diag};
    enum tide__step next = tide__attempt_begin(&a);

    while (next != TIDE__STEP_END) {
        if (next == TIDE__STEP_TRANSFER) {
            const CURLcode code = curl_easy_perform(client->curl);

            /* So far only check_idle() can have seen an error of the connection. */
            tide__close_if_silent(client->curl,
                                  a.is_transport_error ? CURLE_OPERATION_TIMEDOUT : code);
            next = tide__attempt_next(&a, code);
        } else {
            tide_clock_sleep_ms(TIDE__WAIT_MS);
            next = tide__attempt_resume(&a);
        }
    }
    return tide__attempt_end(&a, out);
}

static enum tide_err sleep_until(const struct tide_http_client_request *request, int64_t until_ms)
{
    enum tide_err err = TIDE_OK;

    for (int64_t left_ms; err == TIDE_OK && (left_ms = until_ms - tide_clock_mono_ms()) > 0;) {
        tide_clock_sleep_ms(left_ms < POLL_MS ? left_ms : POLL_MS);
        if (request->check != NULL)
            err = request->check(request->context, false);
    }
    return err;
}

enum tide_err tide_http_client_do(struct tide_http_client *client,
                                  const struct tide_http_client_request *request,
                                  struct tide_http_client_response *out, struct tide_diag *diag)
{
    const int64_t deadline_ms = tide_clock_mono_ms() + request->retry_for_ms;

    for (uint32_t failures = 0;; failures++) {
        struct tide_diag why = {""};
        enum tide_err err = send_once(client, request, out, &why);
        const int64_t next_ms =
            tide_clock_mono_ms() +
            (out->retry_after_ms > 0 ? out->retry_after_ms
                                     : tide_backoff_ms(failures, BACKOFF_MS_MIN, BACKOFF_MS_MAX));

        if (!out->is_retryable || next_ms > deadline_ms)
            return err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, err, "%s", why.text);
        err = request->on_retry == NULL
                  ? TIDE_OK
                  : request->on_retry(request->context, out->status,
                                      err == TIDE_OK ? out->error_body : tide_slice_str(why.text),
                                      diag);
        if (err == TIDE_OK)
            err = sleep_until(request, next_ms);
        if (err != TIDE_OK) {
            *out = (struct tide_http_client_response){.content_length = UINT64_MAX};
            return err;
        }
    }
}

const char *tide_http_client_header(struct tide_http_client *client, const char *name)
{
    struct curl_header *header;

    return curl_easy_header(client->curl, name, 0, CURLH_HEADER, -1, &header) == CURLHE_OK
               ? header->value
               : "";
}

void tide_buf_query_escaped(struct tide_buf *out, struct tide_slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        const uint8_t c = text.ptr[i];

        if (tide_is_alnum(c) || tide_is_one_of(c, "-_.~ "))
            tide_buf_byte(out, c == ' ' ? '+' : c);
        else
            tide_buf_printf(out, "%%%02X", c);
    }
}
