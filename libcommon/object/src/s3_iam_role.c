/* Fetches temporary keys from the services that Amazon's pods, containers and machines have.
 * Sources: AWS SDKs and Tools Reference Guide, "Standardized credential providers"; AWS STS API
 * Reference, "AssumeRoleWithWebIdentity"; Amazon EC2 User Guide, "Retrieve security credentials
 * from instance metadata". */
#include "s3_private.h"

#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/log.h"

#include <jansson.h>
#include <stdlib.h>
#include <strings.h>

#define IMDS_URL "http://169.254.169.254"
#define CONTAINER_URL "http://169.254.170.2"
#define RESPONSE_BYTES_MAX 65536u
#define TOKEN_BYTES_MAX 16384u
/* Outside of Amazon's machines nothing responds, and a process should start quickly there. */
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

/* ---- Requests ---- */

struct fetch {
    struct tide__s3 *s3;
    struct tide_http_client *client;
    int64_t deadline_ms;      /* For all requests together. */
    struct tide_buf url;      /* NUL-terminated. */
    struct tide_buf header;   /* Empty, or one header, NUL-terminated. */
    struct tide_buf form;     /* Body of a POST. */
    struct tide_buf response; /* NUL-terminated after call(). */
};

static void deinit(struct fetch *fetch)
{
    tide_http_client_free(fetch->client);
    tide_buf_deinit(&fetch->url);
    tide_buf_deinit(&fetch->header);
    tide_buf_deinit(&fetch->form);
    tide_buf_deinit(&fetch->response);
}

static enum tide_err check_canceled(void *context, bool has_progressed)
{
    const struct tide__s3 *s3 = context;

    (void)has_progressed;
    return atomic_load_explicit(&s3->canceled, memory_order_relaxed) ? TIDE_ERR_CANCELED : TIDE_OK;
}

/* Sends a request and receives its response. Errors name the URL, but only the error code of the
 * response, because it may contain secrets. */
static enum tide_err call(struct fetch *fetch, const char *method, struct tide_diag *diag)
{
    const int64_t left_ms = fetch->deadline_ms - tide_clock_mono_ms();
    /* Services other than STS are on this machine, and a proxy must not see their secrets. */
    const bool is_local = fetch->s3->role != TIDE__S3_ROLE_WEB_IDENTITY;
    const struct tide_http_client_config config = {.ca_bundle_path = fetch->s3->ca_file,
                                                   .ignore_proxy_environment = is_local};
    const char *header = (const char *)fetch->header.ptr;
    const struct tide_http_client_request request = {.method = method,
                                                     .url = (const char *)fetch->url.ptr,
                                                     .headers = &header,
                                                     .header_count = 1,
                                                     .body = tide_buf_view(&fetch->form),
                                                     .config = &config,
                                                     .timeout_ms = left_ms > 0 ? left_ms : 1,
                                                     .connect_timeout_ms =
                                                         is_local ? METADATA_CONNECT_MS : 0,
                                                     .into = &fetch->response,
                                                     .into_bytes_max = RESPONSE_BYTES_MAX,
                                                     .check = check_canceled,
                                                     .context = fetch->s3};
    struct tide_http_client_response response;
    struct tide_diag why = {""};
    char code[64] = "";
    enum tide_err err;

    if (fetch->url.failed || fetch->header.failed || fetch->form.failed)
        return TIDE_ERR_NO_MEMORY;
    fetch->response.len = 0;
    err = tide_http_client_do(fetch->client, &request, &response, &why);
    if (err == TIDE_ERR_NO_MEMORY)
        return err;
    if (err != TIDE_OK)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "%s: %s", tide_log_url(request.url),
                             why.text[0] != '\0' ? why.text : tide_err_text(err));
    if (response.status != 200) {
        tide__s3_read_element(response.error_body, "ErrorResponse/Error/Code", code, sizeof(code));
        err = tide_http_status_is_retryable(response.status) ? TIDE_ERR_UNAVAILABLE : TIDE_ERR_IO;
        return tide_diag_err(diag, err, "%s: HTTP %d%s%s", tide_log_url(request.url),
                             response.status, code[0] != '\0' ? " " : "", code);
    }
    tide_buf_byte(&fetch->response, '\0');
    return tide_buf_ok(&fetch->response);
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

static enum tide_err make_keys(const struct fetch *fetch, const char *access_key,
                               const char *secret_key, const char *token, const char *expires,
                               struct tide__s3_credentials **out, struct tide_diag *diag)
{
    const char *url = tide_log_url((const char *)fetch->url.ptr);
    int64_t expires_ms, left_ms;

    if (!is_plain(access_key) || !is_plain(secret_key) || !is_plain(token) || expires == NULL ||
        !tide__s3_read_time(tide_slice_str(expires), &expires_ms))
        return tide_diag_err(diag, TIDE_ERR_IO, "%s: the response has no valid keys", url);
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
static enum tide_err read_json(const struct fetch *fetch, struct tide__s3_credentials **out,
                               struct tide_diag *diag)
{
    json_t *json = json_loads((const char *)fetch->response.ptr, JSON_REJECT_DUPLICATES, NULL);
    enum tide_err err =
        make_keys(fetch, json_string_value(json_object_get(json, "AccessKeyId")),
                  json_string_value(json_object_get(json, "SecretAccessKey")),
                  json_string_value(json_object_get(json, "Token")),
                  json_string_value(json_object_get(json, "Expiration")), out, diag);

    json_decref(json);
    return err;
}

/* ---- The services ---- */

static enum tide_err call_sts(struct fetch *fetch, struct tide__s3_credentials **out,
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
        set_text(&fetch->url, endpoint, "");
    } else {
        tide_buf_printf(&fetch->url, "https://sts.%s.amazonaws.com/", fetch->s3->region);
        tide_buf_byte(&fetch->url, '\0');
    }
    if (err == TIDE_OK) {
        tide_buf_str(&fetch->form, "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=");
        tide__s3_encode(&fetch->form, arn, false);
        tide_buf_str(&fetch->form, "&RoleSessionName=");
        tide__s3_encode(&fetch->form, session != NULL ? session : "tidemark", false);
        tide_buf_str(&fetch->form, "&WebIdentityToken=");
        tide__s3_encode(&fetch->form, (const char *)token.ptr, false);
        err = call(fetch, "POST", diag);
    }
    tide_buf_deinit(&token);
    if (err == TIDE_OK) {
        const struct tide_slice xml = {fetch->response.ptr, fetch->response.len - 1};

        tide__s3_read_element(xml, CREDENTIALS "AccessKeyId", access_key, sizeof(access_key));
        tide__s3_read_element(xml, CREDENTIALS "SecretAccessKey", secret_key, sizeof(secret_key));
        tide__s3_read_element(xml, CREDENTIALS "SessionToken", session_token,
                              sizeof(session_token));
        tide__s3_read_element(xml, CREDENTIALS "Expiration", expires, sizeof(expires));
        err = make_keys(fetch, access_key, secret_key, session_token, expires, out, diag);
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

static enum tide_err call_container(struct fetch *fetch, struct tide__s3_credentials **out,
                                    struct tide_diag *diag)
{
    const char *path = variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    const char *token = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN");
    const char *token_file = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
    struct tide_buf content = {0};
    enum tide_err err = TIDE_OK;

    set_text(&fetch->url, path != NULL ? CONTAINER_URL : "",
             path != NULL ? path : variable("AWS_CONTAINER_CREDENTIALS_FULL_URI"));
    if (tide_buf_ok(&fetch->url) == TIDE_OK && !is_safe((const char *)fetch->url.ptr))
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
        set_text(&fetch->header, "Authorization: ", token);
    }
    tide_buf_deinit(&content);
    if (err == TIDE_OK)
        err = call(fetch, "GET", diag);
    return err == TIDE_OK ? read_json(fetch, out, diag) : err;
}

/* Gets a response that is one word, NUL-terminated. what names it in errors. */
static enum tide_err call_word(struct fetch *fetch, const char *method, const char *what,
                               struct tide_diag *diag)
{
    enum tide_err err = call(fetch, method, diag);

    if (err != TIDE_OK)
        return err;
    trim((char *)fetch->response.ptr);
    return is_plain((const char *)fetch->response.ptr)
               ? TIDE_OK
               : tide_diag_err(diag, TIDE_ERR_IO, "%s: the response is not %s",
                               tide_log_url((const char *)fetch->url.ptr), what);
}

static enum tide_err call_machine(struct fetch *fetch, struct tide__s3_credentials **out,
                                  struct tide_diag *diag)
{
    const char *endpoint = variable("AWS_EC2_METADATA_SERVICE_ENDPOINT");
    enum tide_err err;

    if (endpoint == NULL)
        endpoint = IMDS_URL;
    set_text(&fetch->url, endpoint, "/latest/api/token");
    set_text(&fetch->header, "X-aws-ec2-metadata-token-ttl-seconds: ", "60");
    err = call_word(fetch, "PUT", "a token", diag);
    if (err != TIDE_OK)
        return err;
    set_text(&fetch->url, endpoint, "/latest/meta-data/iam/security-credentials/");
    set_text(&fetch->header, "X-aws-ec2-metadata-token: ", (const char *)fetch->response.ptr);
    err = call_word(fetch, "GET", "the name of a role", diag);
    if (err != TIDE_OK)
        return err;
    fetch->url.len--; /* The name follows in place of the NUL. */
    tide__s3_encode(&fetch->url, (const char *)fetch->response.ptr, false);
    tide_buf_byte(&fetch->url, '\0');
    err = call(fetch, "GET", diag);
    return err == TIDE_OK ? read_json(fetch, out, diag) : err;
}

enum tide_err tide__s3_fetch_credentials(struct tide__s3 *s3, struct tide__s3_credentials **out,
                                         struct tide_diag *diag)
{
    struct fetch fetch = {.s3 = s3};
    enum tide_err err = tide_http_client_new(&fetch.client);

    if (err != TIDE_OK)
        return err;
    fetch.deadline_ms =
        tide_clock_mono_ms() + (s3->role == TIDE__S3_ROLE_WEB_IDENTITY ? STS_MS : METADATA_MS);
    if (s3->role == TIDE__S3_ROLE_WEB_IDENTITY)
        err = call_sts(&fetch, out, diag);
    else if (s3->role == TIDE__S3_ROLE_CONTAINER)
        err = call_container(&fetch, out, diag);
    else
        err = call_machine(&fetch, out, diag);
    deinit(&fetch);
    return err;
}
