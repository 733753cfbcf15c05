/* Fetches temporary keys from the services that Amazon's pods, containers and machines have.
 * Sources: AWS SDKs and Tools Reference Guide, "Standardized credential providers"; AWS STS API
 * Reference, "AssumeRoleWithWebIdentity"; Amazon EC2 User Guide, "Retrieve security credentials
 * from instance metadata". */
#include "s3_private.h"

#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/log.h"

#include <curl/curl.h>
#include <jansson.h>
#include <stdlib.h>
#include <strings.h>

#define IMDS_URL "http://169.254.169.254"
#define CONTAINER_URL "http://169.254.170.2"
#define RESPONSE_BYTES_MAX 65536u
#define TOKEN_BYTES_MAX 16384u
/* Outside of Amazon's machines nobody answers, and a process should start quickly there. */
#define METADATA_MS 2000
#define METADATA_CONNECT_MS 1000
#define STS_MS 5000
/* Keys are renewed at least this often, whatever the service says. */
#define LIFETIME_MS_MAX ((int64_t)12 * 3600 * 1000)

/* Returns an environment variable, or NULL if it is empty or not set. */
static const char *variable(const char *name)
{
    const char *value = getenv(name);

    return value != NULL && value[0] != '\0' ? value : NULL;
}

/* Returns whether the store is Amazon's. */
static bool is_amazon(const struct tide__s3 *s3)
{
    const char *host = strstr(s3->url, "://") + 3;
    const struct tide_slice name = {(const uint8_t *)host, strcspn(host, ":/")};
    const struct tide_slice ends[] = {TIDE_SLICE(".amazonaws.com"),
                                      TIDE_SLICE(".amazonaws.com.cn")};

    for (size_t i = 0; i < sizeof(ends) / sizeof(ends[0]); i++) {
        if (name.len > ends[i].len &&
            memcmp(name.ptr + name.len - ends[i].len, ends[i].ptr, ends[i].len) == 0)
            return true;
    }
    return false;
}

enum tide__s3_role tide__s3_find_role(const struct tide__s3 *s3)
{
    const char *disabled = variable("AWS_EC2_METADATA_DISABLED");

    if (variable("AWS_WEB_IDENTITY_TOKEN_FILE") != NULL && variable("AWS_ROLE_ARN") != NULL)
        return TIDE__S3_ROLE_WEB_IDENTITY;
    if (variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") != NULL ||
        variable("AWS_CONTAINER_CREDENTIALS_FULL_URI") != NULL)
        return TIDE__S3_ROLE_CONTAINER;
    if ((disabled == NULL || strcasecmp(disabled, "true") != 0) &&
        (variable("AWS_EC2_METADATA_SERVICE_ENDPOINT") != NULL || is_amazon(s3)))
        return TIDE__S3_ROLE_INSTANCE;
    return TIDE__S3_ROLE_NONE;
}

/* ---- Asking ---- */

struct asking {
    struct tide__s3 *s3;
    int64_t deadline_ms;      /* For all requests together. */
    struct tide_buf url;      /* NUL-terminated. */
    struct tide_buf header;   /* Empty, or one header, NUL-terminated. */
    struct tide_buf form;     /* Body of a POST. If it is empty, the method is GET. */
    struct tide_buf response; /* NUL-terminated after ask(). */
};

static void deinit(struct asking *asking)
{
    tide_buf_deinit(&asking->url);
    tide_buf_deinit(&asking->header);
    tide_buf_deinit(&asking->form);
    tide_buf_deinit(&asking->response);
}

static size_t on_response(char *bytes, size_t one, size_t count, void *context)
{
    struct tide_buf *response = context;
    const size_t len = one * count;

    if (len > RESPONSE_BYTES_MAX - response->len)
        return 0;
    tide_buf_add(response, bytes, len);
    return response->failed ? 0 : len;
}

static int on_progress(void *context, curl_off_t download_total, curl_off_t downloaded,
                       curl_off_t upload_total, curl_off_t uploaded)
{
    const struct tide__s3 *s3 = context;

    (void)download_total;
    (void)downloaded;
    (void)upload_total;
    (void)uploaded;
    return atomic_load_explicit(&s3->canceled, memory_order_relaxed);
}

static CURLcode perform(struct asking *asking, CURL *h, const char *method, char *reason)
{
    const int64_t left_ms = asking->deadline_ms - tide_clock_mono_ms();
    const bool is_sts = asking->s3->role == TIDE__S3_ROLE_WEB_IDENTITY;
    struct curl_slist header = {(char *)asking->header.ptr, NULL};

    curl_easy_setopt(h, CURLOPT_URL, (const char *)asking->url.ptr);
    curl_easy_setopt(h, CURLOPT_PROTOCOLS_STR, "http,https");
    curl_easy_setopt(h, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(h, CURLOPT_ERRORBUFFER, reason);
    if (method != NULL)
        curl_easy_setopt(h, CURLOPT_CUSTOMREQUEST, method);
    if (asking->header.len > 0)
        curl_easy_setopt(h, CURLOPT_HTTPHEADER, &header);
    if (asking->form.len > 0) {
        curl_easy_setopt(h, CURLOPT_POSTFIELDSIZE, (long)asking->form.len);
        curl_easy_setopt(h, CURLOPT_POSTFIELDS, (const char *)asking->form.ptr);
    }
    if (!is_sts) {
        /* Other services are on this machine, and a proxy must not see their secrets. */
        curl_easy_setopt(h, CURLOPT_NOPROXY, "*");
        curl_easy_setopt(h, CURLOPT_CONNECTTIMEOUT_MS, (long)METADATA_CONNECT_MS);
    }
    if (asking->s3->ca_file != NULL)
        curl_easy_setopt(h, CURLOPT_CAINFO, asking->s3->ca_file);
    curl_easy_setopt(h, CURLOPT_TIMEOUT_MS, (long)(left_ms > 0 ? left_ms : 1));
    curl_easy_setopt(h, CURLOPT_NOPROGRESS, 0L);
    curl_easy_setopt(h, CURLOPT_XFERINFOFUNCTION, on_progress);
    curl_easy_setopt(h, CURLOPT_XFERINFODATA, asking->s3);
    curl_easy_setopt(h, CURLOPT_WRITEFUNCTION, on_response);
    curl_easy_setopt(h, CURLOPT_WRITEDATA, &asking->response);
    return curl_easy_perform(h);
}

/* Sends a request and gets its answer. method is NULL for the usual one. Errors name the URL but
 * repeat nothing of the answer except the code of an error, because it may have secrets. */
static enum tide_err ask(struct asking *asking, const char *method, struct tide_diag *diag)
{
    CURL *handle = curl_easy_init();
    char reason[CURL_ERROR_SIZE] = "";
    char code[64] = "";
    long status = 0;
    CURLcode result;

    asking->response.len = 0;
    if (handle == NULL || tide_buf_ok(&asking->url) != TIDE_OK ||
        tide_buf_ok(&asking->header) != TIDE_OK || tide_buf_ok(&asking->form) != TIDE_OK) {
        curl_easy_cleanup(handle);
        return TIDE_ERR_NO_MEMORY;
    }
    result = perform(asking, handle, method, reason);
    curl_easy_getinfo(handle, CURLINFO_RESPONSE_CODE, &status);
    curl_easy_cleanup(handle);
    if (result == CURLE_OUT_OF_MEMORY || asking->response.failed)
        return TIDE_ERR_NO_MEMORY;
    if (result != CURLE_OK)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "%s: %s",
                             tide_log_url((const char *)asking->url.ptr),
                             reason[0] != '\0' ? reason : curl_easy_strerror(result));
    if (status != 200) {
        tide__s3_read_element(tide_buf_view(&asking->response), "ErrorResponse/Error/Code", code,
                              sizeof(code));
        return tide_diag_err(diag,
                             status >= 500 || status == 429 || status == 408 ? TIDE_ERR_UNAVAILABLE
                                                                             : TIDE_ERR_IO,
                             "%s: HTTP %ld%s%s", tide_log_url((const char *)asking->url.ptr),
                             status, code[0] != '\0' ? " " : "", code);
    }
    tide_buf_byte(&asking->response, '\0');
    return tide_buf_ok(&asking->response);
}

/* Joins two texts. If the first one ends with a slash and the second begins with one, it keeps
 * only one of them. */
static void set_text(struct tide_buf *buf, const char *first, const char *second)
{
    size_t len = strlen(first);

    if (len > 0 && first[len - 1] == '/' && second[0] == '/')
        len--;
    buf->len = 0;
    tide_buf_printf(buf, "%.*s%s", (int)len, first, second);
    tide_buf_byte(buf, '\0');
}

/* ---- Checking what was received ---- */

/* Returns whether a text can be a key or a token in a header: printable ASCII without blanks. */
static bool is_plain(const char *text)
{
    const char *at = text;

    while (at != NULL && *at > ' ' && *at <= '~')
        at++;
    return at != NULL && at > text && *at == '\0';
}

/* Ends a text before the blanks and line ends at its end. */
static void trim(char *text)
{
    size_t len = strlen(text);

    while (len > 0 && (uint8_t)text[len - 1] <= ' ')
        text[--len] = '\0';
}

/* Reads a file with a token, which may be replaced at any time. */
static enum tide_err read_token(const char *path, struct tide_buf *out, struct tide_diag *diag)
{
    enum tide_err err = tide_file_read(path, TOKEN_BYTES_MAX, out, diag);

    tide_buf_byte(out, '\0');
    if (err == TIDE_OK)
        err = tide_buf_ok(out);
    if (err == TIDE_ERR_NO_MEMORY)
        return err;
    if (err != TIDE_OK) /* Not TIDE_ERR_NOT_FOUND, which would mean that there is no such object. */
        return TIDE_ERR_IO;
    trim((char *)out->ptr);
    return is_plain((const char *)out->ptr)
               ? TIDE_OK
               : tide_diag_err(diag, TIDE_ERR_IO, "%s: this file has no token", path);
}

static enum tide_err make_keys(const struct asking *asking, const char *access_key,
                               const char *secret_key, const char *token, const char *expires,
                               struct tide__s3_credentials **out, struct tide_diag *diag)
{
    const char *url = tide_log_url((const char *)asking->url.ptr);
    int64_t expires_ms, left_ms;

    if (!is_plain(access_key) || !is_plain(secret_key) || !is_plain(token) || expires == NULL ||
        !tide__s3_read_time(tide_slice_str(expires), &expires_ms))
        return tide_diag_err(diag, TIDE_ERR_IO, "%s: the answer has no valid keys", url);
    left_ms = expires_ms - tide_clock_wall_ms();
    if (left_ms <= 0)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                             "%s: the received keys have already expired, or the clock is wrong",
                             url);
    if (left_ms > LIFETIME_MS_MAX)
        left_ms = LIFETIME_MS_MAX;
    return tide__s3_credentials_new(access_key, secret_key, token, tide_clock_mono_ms() + left_ms,
                                    out);
}

/* Reads keys as containers and machines get them. */
static enum tide_err read_json(const struct asking *asking, struct tide__s3_credentials **out,
                               struct tide_diag *diag)
{
    json_t *json = json_loads((const char *)asking->response.ptr, JSON_REJECT_DUPLICATES, NULL);
    enum tide_err err =
        make_keys(asking, json_string_value(json_object_get(json, "AccessKeyId")),
                  json_string_value(json_object_get(json, "SecretAccessKey")),
                  json_string_value(json_object_get(json, "Token")),
                  json_string_value(json_object_get(json, "Expiration")), out, diag);

    json_decref(json);
    return err;
}

/* ---- The services ---- */

static enum tide_err ask_sts(struct asking *asking, struct tide__s3_credentials **out,
                             struct tide_diag *diag)
{
#define CREDENTIALS "AssumeRoleWithWebIdentityResponse/AssumeRoleWithWebIdentityResult/Credentials/"
    const char *arn = variable("AWS_ROLE_ARN");
    const char *session = variable("AWS_ROLE_SESSION_NAME");
    const char *endpoint = variable("AWS_ENDPOINT_URL_STS");
    struct tide_buf token = {0};
    char access_key[256] = "", secret_key[256] = "", session_token[8192] = "", expires[64] = "";
    enum tide_err err = read_token(variable("AWS_WEB_IDENTITY_TOKEN_FILE"), &token, diag);

    if (endpoint == NULL)
        endpoint = variable("AWS_ENDPOINT_URL");
    if (endpoint != NULL) {
        set_text(&asking->url, endpoint, "");
    } else {
        tide_buf_printf(&asking->url, "https://sts.%s.amazonaws.com/", asking->s3->region);
        tide_buf_byte(&asking->url, '\0');
    }
    if (err == TIDE_OK) {
        tide_buf_str(&asking->form, "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=");
        tide__s3_encode(&asking->form, arn, false);
        tide_buf_str(&asking->form, "&RoleSessionName=");
        tide__s3_encode(&asking->form, session != NULL ? session : "tidemark", false);
        tide_buf_str(&asking->form, "&WebIdentityToken=");
        tide__s3_encode(&asking->form, (const char *)token.ptr, false);
        err = ask(asking, NULL, diag);
    }
    tide_buf_deinit(&token);
    if (err == TIDE_OK) {
        const struct tide_slice xml = {asking->response.ptr, asking->response.len - 1};

        tide__s3_read_element(xml, CREDENTIALS "AccessKeyId", access_key, sizeof(access_key));
        tide__s3_read_element(xml, CREDENTIALS "SecretAccessKey", secret_key, sizeof(secret_key));
        tide__s3_read_element(xml, CREDENTIALS "SessionToken", session_token,
                              sizeof(session_token));
        tide__s3_read_element(xml, CREDENTIALS "Expiration", expires, sizeof(expires));
        err = make_keys(asking, access_key, secret_key, session_token, expires, out, diag);
    }
    return err;
#undef CREDENTIALS
}

/* Returns whether a container's token may be sent to this URL: with TLS, or to this machine. */
static bool is_safe(const char *url)
{
    static const char *const hosts[] = {"127.0.0.1",     "localhost",      "[::1]",
                                        "169.254.170.2", "169.254.170.23", "[fd00:ec2::23]"};

    if (strncmp(url, "https://", 8) == 0)
        return true;
    if (strncmp(url, "http://", 7) != 0 || strchr(url, '@') != NULL)
        return false;
    for (size_t i = 0; i < sizeof(hosts) / sizeof(hosts[0]); i++) {
        const size_t len = strlen(hosts[i]);

        if (strncmp(url + 7, hosts[i], len) == 0 && strchr(":/", url[7 + len]) != NULL)
            return true;
    }
    return false;
}

static enum tide_err ask_container(struct asking *asking, struct tide__s3_credentials **out,
                                   struct tide_diag *diag)
{
    const char *path = variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    const char *token = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN");
    const char *token_file = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
    struct tide_buf content = {0};
    enum tide_err err = TIDE_OK;

    set_text(&asking->url, path != NULL ? CONTAINER_URL : "",
             path != NULL ? path : variable("AWS_CONTAINER_CREDENTIALS_FULL_URI"));
    if (tide_buf_ok(&asking->url) == TIDE_OK && !is_safe((const char *)asking->url.ptr))
        return tide_diag_err(diag, TIDE_ERR_IO,
                             "AWS_CONTAINER_CREDENTIALS_FULL_URI must begin with https://, or name "
                             "this machine");
    if (token_file != NULL) {
        err = read_token(token_file, &content, diag);
        token = (const char *)content.ptr;
    }
    if (err == TIDE_OK && token != NULL) {
        if (strpbrk(token, "\r\n") != NULL)
            err = tide_diag_err(diag, TIDE_ERR_IO,
                                "AWS_CONTAINER_AUTHORIZATION_TOKEN has several lines");
        set_text(&asking->header, "Authorization: ", token);
    }
    tide_buf_deinit(&content);
    if (err == TIDE_OK)
        err = ask(asking, NULL, diag);
    return err == TIDE_OK ? read_json(asking, out, diag) : err;
}

/* Gets an answer that is one word, which ends with the answer's NUL. what names it in errors. */
static enum tide_err ask_word(struct asking *asking, const char *method, const char *what,
                              struct tide_diag *diag)
{
    enum tide_err err = ask(asking, method, diag);

    if (err != TIDE_OK)
        return err;
    trim((char *)asking->response.ptr);
    return is_plain((const char *)asking->response.ptr)
               ? TIDE_OK
               : tide_diag_err(diag, TIDE_ERR_IO, "%s: the answer is not %s",
                               tide_log_url((const char *)asking->url.ptr), what);
}

static enum tide_err ask_machine(struct asking *asking, struct tide__s3_credentials **out,
                                 struct tide_diag *diag)
{
    const char *endpoint = variable("AWS_EC2_METADATA_SERVICE_ENDPOINT");
    enum tide_err err;

    if (endpoint == NULL)
        endpoint = IMDS_URL;
    set_text(&asking->url, endpoint, "/latest/api/token");
    set_text(&asking->header, "X-aws-ec2-metadata-token-ttl-seconds: ", "60");
    err = ask_word(asking, "PUT", "a token", diag);
    if (err != TIDE_OK)
        return err;
    set_text(&asking->url, endpoint, "/latest/meta-data/iam/security-credentials/");
    set_text(&asking->header, "X-aws-ec2-metadata-token: ", (const char *)asking->response.ptr);
    err = ask_word(asking, NULL, "the name of a role", diag);
    if (err != TIDE_OK)
        return err;
    asking->url.len--; /* The name follows in place of the NUL. */
    tide__s3_encode(&asking->url, (const char *)asking->response.ptr, false);
    tide_buf_byte(&asking->url, '\0');
    err = ask(asking, NULL, diag);
    return err == TIDE_OK ? read_json(asking, out, diag) : err;
}

enum tide_err tide__s3_fetch_credentials(struct tide__s3 *s3, struct tide__s3_credentials **out,
                                         struct tide_diag *diag)
{
    struct asking asking = {.s3 = s3};
    enum tide_err err;

    asking.deadline_ms =
        tide_clock_mono_ms() + (s3->role == TIDE__S3_ROLE_WEB_IDENTITY ? STS_MS : METADATA_MS);
    if (s3->role == TIDE__S3_ROLE_WEB_IDENTITY)
        err = ask_sts(&asking, out, diag);
    else if (s3->role == TIDE__S3_ROLE_CONTAINER)
        err = ask_container(&asking, out, diag);
    else
        err = ask_machine(&asking, out, diag);
    deinit(&asking);
    return err;
}
