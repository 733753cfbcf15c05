#include "notifier_private.h"

#include "tide/base/file.h"

#define SECRET_BYTES_MAX ((size_t)1 << 20)

/* A request that is being prepared. */
struct request {
    CURL *curl;
    const struct tide__alertmanager_config *config;
    struct tide_arena *arena;
    struct curl_slist *headers, *connect_to;
    struct tide_diag *why;
};

/* ---- Secrets and certificates ---- */

/* Returns the text, which is NUL-terminated and without white space at its end, or NULL with `why`.
 */
static char *read_secret(const struct request *r, const struct tide__secret *material)
{
    struct tide_buf bytes = {0};
    char *text = NULL;
    enum tide_err err = TIDE_OK;

    if (material->path.len > 0) {
        const char *path = tide_arena_printf(r->arena, "%.*s", TIDE_SLICE_ARGS(material->path));

        err = path == NULL ? TIDE_ERR_NO_MEMORY
                           : tide_file_read(path, SECRET_BYTES_MAX, &bytes, r->why);
    } else {
        tide_buf_slice(&bytes, material->text);
    }
    while (bytes.len > 0 && strchr(" \t\r\n", bytes.ptr[bytes.len - 1]) != NULL)
        bytes.len--;
    if (err == TIDE_OK)
        text = tide_arena_printf(r->arena, "%.*s", TIDE_SLICE_ARGS(tide_buf_view(&bytes)));
    tide_buf_deinit(&bytes);
    return text;
}

static bool is_given(const struct tide__secret *material)
{
    return material->text.len > 0 || material->path.len > 0;
}

/* Sets an option to the content of a certificate or a key. */
static bool set_pem(const struct request *r, CURLoption option, const struct tide__secret *material)
{
    struct curl_blob blob = {.flags = CURL_BLOB_COPY};
    char *text;

    if (!is_given(material))
        return true;
    text = read_secret(r, material);
    if (text == NULL)
        return false;
    blob.data = text;
    blob.len = strlen(text);
    return curl_easy_setopt(r->curl, option, &blob) == CURLE_OK;
}

/* ---- Options ---- */

static bool add_header(struct request *r, const char *text)
{
    struct curl_slist *headers = text == NULL ? NULL : curl_slist_append(r->headers, text);

    if (headers != NULL)
        r->headers = headers;
    return headers != NULL;
}

static bool set_authorization(struct request *r)
{
    const struct tide__alertmanager_config *c = r->config;
    const char *secret;

    if (is_given(&c->username)) {
        const char *name = read_secret(r, &c->username);

        secret = read_secret(r, &c->password);
        return name != NULL && secret != NULL &&
               curl_easy_setopt(r->curl, CURLOPT_HTTPAUTH, CURLAUTH_BASIC) == CURLE_OK &&
               curl_easy_setopt(r->curl, CURLOPT_USERNAME, name) == CURLE_OK &&
               curl_easy_setopt(r->curl, CURLOPT_PASSWORD, secret) == CURLE_OK;
    }
    if (!is_given(&c->credentials))
        return true;
    secret = read_secret(r, &c->credentials);
    if (secret == NULL)
        return false;
    if (strpbrk(secret, "\r\n") != NULL) {
        tide_diag_set(r->why, "the credentials have more than one line");
        return false;
    }
    return add_header(r, tide_arena_printf(r->arena, "Authorization: %.*s %s",
                                           TIDE_SLICE_ARGS(c->credentials_type), secret));
}

/* Returns the version as curl counts it: 4 for TLS 1.0. 0: any. */
static long tls_version(struct tide_slice text)
{
    return text.len == 0 ? CURL_SSLVERSION_DEFAULT : CURL_SSLVERSION_TLSv1_0 + text.ptr[4] - '0';
}

static bool set_tls(struct request *r)
{
    const struct tide__alertmanager_config *c = r->config;
    const long versions = tls_version(c->tls_min) | tls_version(c->tls_max) << 16;

    if (c->insecure) {
        curl_easy_setopt(r->curl, CURLOPT_SSL_VERIFYPEER, 0L);
        curl_easy_setopt(r->curl, CURLOPT_SSL_VERIFYHOST, 0L);
    }
    if (is_given(&c->ca)) { /* Instead of the authorities of the system. */
        curl_easy_setopt(r->curl, CURLOPT_CAINFO, NULL);
        curl_easy_setopt(r->curl, CURLOPT_CAPATH, NULL);
    }
    return curl_easy_setopt(r->curl, CURLOPT_SSLVERSION, versions) == CURLE_OK &&
           set_pem(r, CURLOPT_CAINFO_BLOB, &c->ca) &&
           set_pem(r, CURLOPT_SSLCERT_BLOB, &c->certificate) &&
           set_pem(r, CURLOPT_SSLKEY_BLOB, &c->key);
}

/* Sets the URL. If the certificate has another name, the URL has that name, and curl connects to
 * the address all the same. */
static bool set_url(struct request *r, const char *url)
{
    const struct tide_slice name = r->config->server_name;
    const char *host = strstr(url, "://") + 3;
    const size_t address_len = strcspn(host, "/");
    size_t host_len = host[0] == '[' ? strcspn(host, "]") + 1 : strcspn(host, ":/");
    const char *text;

    if (name.len == 0)
        return curl_easy_setopt(r->curl, CURLOPT_URL, url) == CURLE_OK;
    if (host_len > address_len)
        host_len = address_len;
    text = tide_arena_printf(r->arena, "%.*s::%.*s:", TIDE_SLICE_ARGS(name), (int)host_len, host);
    r->connect_to = text == NULL ? NULL : curl_slist_append(NULL, text);
    text = tide_arena_printf(r->arena, "%.*s%.*s%s", (int)(host - url), url, TIDE_SLICE_ARGS(name),
                             host + host_len);
    return r->connect_to != NULL && text != NULL &&
           curl_easy_setopt(r->curl, CURLOPT_CONNECT_TO, r->connect_to) == CURLE_OK &&
           curl_easy_setopt(r->curl, CURLOPT_URL, text) == CURLE_OK &&
           add_header(r, tide_arena_printf(r->arena, "Host: %.*s", (int)address_len, host));
}

static bool set_proxy(const struct request *r)
{
    const struct tide__alertmanager_config *c = r->config;
    const char *url = tide_arena_printf(r->arena, "%.*s", TIDE_SLICE_ARGS(c->proxy_url));
    const char *none = tide_arena_printf(r->arena, "%.*s", TIDE_SLICE_ARGS(c->no_proxy));

    if (c->proxy_of_environment)
        return true;
    return url != NULL && none != NULL &&
           curl_easy_setopt(r->curl, CURLOPT_PROXY, url) == CURLE_OK &&
           curl_easy_setopt(r->curl, CURLOPT_NOPROXY, none) == CURLE_OK;
}

static size_t ignore_body(char *bytes, size_t size, size_t count, void *context)
{
    (void)bytes;
    (void)context;
    return size * count;
}

static bool prepare(struct request *r, const char *url, struct tide_slice body)
{
    const struct tide__alertmanager_config *c = r->config;

    if (!set_url(r, url) || !set_authorization(r) || !set_tls(r) || !set_proxy(r) ||
        !add_header(r, "Content-Type: application/json"))
        return false;
    curl_easy_setopt(r->curl, CURLOPT_PROTOCOLS_STR, "http,https");
    curl_easy_setopt(r->curl, CURLOPT_HTTP_VERSION,
                     (long)(c->no_http2 ? CURL_HTTP_VERSION_1_1 : CURL_HTTP_VERSION_2TLS));
    curl_easy_setopt(r->curl, CURLOPT_FOLLOWLOCATION, c->no_redirects ? 0L : 1L);
    curl_easy_setopt(r->curl, CURLOPT_REDIR_PROTOCOLS_STR, "http,https");
    curl_easy_setopt(r->curl, CURLOPT_MAXREDIRS, 10L);
    curl_easy_setopt(r->curl, CURLOPT_POSTREDIR, (long)CURL_REDIR_POST_ALL);
    curl_easy_setopt(r->curl, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(r->curl, CURLOPT_TIMEOUT_MS, (long)c->timeout_ms);
    curl_easy_setopt(r->curl, CURLOPT_HTTPHEADER, r->headers);
    curl_easy_setopt(r->curl, CURLOPT_USERAGENT, "tidemark");
    curl_easy_setopt(r->curl, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)body.len);
    curl_easy_setopt(r->curl, CURLOPT_POSTFIELDS, (const char *)body.ptr);
    curl_easy_setopt(r->curl, CURLOPT_WRITEFUNCTION, ignore_body);
    return true;
}

long tide__alerts_post(CURL *curl, const struct tide__alertmanager_target *target,
                       struct tide_slice body, struct tide_diag *why)
{
    struct request r = {
        .curl = curl, .config = target->config, .arena = tide_arena_new(0), .why = why};
    char reason[CURL_ERROR_SIZE] = "";
    long status = 0;

    why->text[0] = '\0';
    curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, reason);
    if (r.arena != NULL && prepare(&r, target->url, body)) {
        const CURLcode code = curl_easy_perform(curl);

        if (code == CURLE_OK)
            curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
        else
            tide_diag_set(why, "%s", reason[0] != '\0' ? reason : curl_easy_strerror(code));
    } else if (why->text[0] == '\0') {
        tide_diag_set(why, "%s", reason[0] != '\0' ? reason : "cannot prepare the request");
    }
    curl_easy_reset(curl); /* It has pointers to what goes now. */
    curl_slist_free_all(r.headers);
    curl_slist_free_all(r.connect_to);
    tide_arena_free(r.arena);
    return status;
}
