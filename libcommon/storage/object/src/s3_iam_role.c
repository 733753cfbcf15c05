/* Fetches temporary keys from the services that Amazon's pods, containers and machines have.
 * Sources: AWS SDKs and Tools Reference Guide, "Standardized credential providers"; AWS STS API
 * Reference, "AssumeRoleWithWebIdentity"; Amazon EC2 User Guide, "Retrieve security credentials
 * from instance metadata". */
#include "bucket_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"

#include <jansson.h>
#include <strings.h>

#define IMDS_URL "http://169.254.169.254"
#define CONTAINER_URL "http://169.254.170.2"

/* Returns an environment variable, or NULL if it is empty or not set. */
static const char *variable(const char *name)
{
    return tide__setting(NULL, name, NULL);
}

/* Source: AWS General Reference, "Service endpoints". */
const char *tide__s3_domain(const char *region)
{
    const struct tide_slice name = tide_slice_str(region);

    if (tide_slice_starts(name, TIDE_SLICE("cn-")))
        return "amazonaws.com.cn";
    return tide_slice_starts(name, TIDE_SLICE("eusc-")) ? "amazonaws.eu" : "amazonaws.com";
}

/* Returns whether the store is Amazon's. */
static bool is_amazon(const struct tide__bucket *s3)
{
    const char *host = strstr(s3->url, "://") + 3;
    const struct tide_slice name = {(const uint8_t *)host, strcspn(host, ":/")};
    const struct tide_slice ends[] = {TIDE_SLICE(".amazonaws.com"), TIDE_SLICE(".amazonaws.com.cn"),
                                      TIDE_SLICE(".amazonaws.eu")};

    for (size_t i = 0; i < sizeof(ends) / sizeof(ends[0]); i++) {
        if (name.len > ends[i].len &&
            memcmp(name.ptr + name.len - ends[i].len, ends[i].ptr, ends[i].len) == 0)
            return true;
    }
    return false;
}

enum tide__s3_role tide__s3_find_role(const struct tide__bucket *s3)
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

/* ---- Checking what was received ---- */

static enum tide_err make_keys(const struct tide__fetch *fetch, const char *access_key,
                               const char *secret_key, const char *token, const char *expires,
                               struct tide__credentials **out, struct tide_diag *diag)
{
    const char *url = tide_log_url((const char *)fetch->url.ptr);
    int64_t expires_ms, left_ms;

    if (!tide__token_is_plain(access_key) || !tide__token_is_plain(secret_key) ||
        !tide__token_is_plain(token) || expires == NULL ||
        !tide__read_time(tide_slice_str(expires), &expires_ms))
        return tide_diag_err(diag, TIDE_ERR_IO, "%s: the response has no valid keys", url);
    left_ms = expires_ms - tide_clock_wall_ms();
    if (left_ms <= 0)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                             "%s: the received keys have already expired, or the clock is wrong",
                             url);
    if (left_ms > TIDE__KEYS_LIFETIME_MS_MAX)
        left_ms = TIDE__KEYS_LIFETIME_MS_MAX;
    return tide__credentials_new(access_key, secret_key, token, tide_clock_mono_ms() + left_ms,
                                 out);
}

/* Reads keys as containers and machines get them. */
static enum tide_err read_json(const struct tide__fetch *fetch, struct tide__credentials **out,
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

static enum tide_err call_sts(struct tide__fetch *fetch, struct tide__credentials **out,
                              struct tide_diag *diag)
{
#define CREDENTIALS "AssumeRoleWithWebIdentityResponse/AssumeRoleWithWebIdentityResult/Credentials/"
    const char *arn = variable("AWS_ROLE_ARN");
    const char *session = variable("AWS_ROLE_SESSION_NAME");
    const char *endpoint = variable("AWS_ENDPOINT_URL_STS");
    struct tide_buf token = {0};
    char access_key[256] = "", secret_key[256] = "", session_token[8192] = "", expires[64] = "";
    enum tide_err err = tide__token_read(variable("AWS_WEB_IDENTITY_TOKEN_FILE"), &token, diag);

    if (endpoint == NULL)
        endpoint = variable("AWS_ENDPOINT_URL");
    if (endpoint != NULL) {
        tide__fetch_text(&fetch->url, endpoint, "");
    } else {
        tide_buf_printf(&fetch->url, "https://sts.%s.%s/", fetch->bucket->region,
                        tide__s3_domain(fetch->bucket->region));
        tide_buf_byte(&fetch->url, '\0');
    }
    if (err == TIDE_OK) {
        tide_buf_str(&fetch->form, "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=");
        tide__bucket_encode(&fetch->form, arn, false);
        tide_buf_str(&fetch->form, "&RoleSessionName=");
        tide__bucket_encode(&fetch->form, session != NULL ? session : "tidemark", false);
        tide_buf_str(&fetch->form, "&WebIdentityToken=");
        tide__bucket_encode(&fetch->form, (const char *)token.ptr, false);
        tide__fetch_hide(fetch, (const char *)token.ptr);
        err = tide__fetch_call(fetch, "POST", diag);
    }
    tide_buf_deinit(&token);
    if (err == TIDE_OK) {
        const struct tide_slice xml = {fetch->response.ptr, fetch->response.len - 1};

        tide__xml_element(xml, CREDENTIALS "AccessKeyId", access_key, sizeof(access_key));
        tide__xml_element(xml, CREDENTIALS "SecretAccessKey", secret_key, sizeof(secret_key));
        tide__xml_element(xml, CREDENTIALS "SessionToken", session_token, sizeof(session_token));
        tide__xml_element(xml, CREDENTIALS "Expiration", expires, sizeof(expires));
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

static enum tide_err call_container(struct tide__fetch *fetch, struct tide__credentials **out,
                                    struct tide_diag *diag)
{
    const char *path = variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    const char *token = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN");
    const char *token_file = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
    struct tide_buf content = {0};
    enum tide_err err = TIDE_OK;

    tide__fetch_text(&fetch->url, path != NULL ? CONTAINER_URL : "",
                     path != NULL ? path : variable("AWS_CONTAINER_CREDENTIALS_FULL_URI"));
    if (tide_buf_ok(&fetch->url) == TIDE_OK && !is_safe((const char *)fetch->url.ptr))
        return tide_diag_err(diag, TIDE_ERR_IO,
                             "AWS_CONTAINER_CREDENTIALS_FULL_URI must begin with https://, or name "
                             "this machine");
    if (token_file != NULL) {
        err = tide__token_read(token_file, &content, diag);
        token = (const char *)content.ptr;
    }
    if (err == TIDE_OK && token != NULL) {
        if (strpbrk(token, "\r\n") != NULL)
            err = tide_diag_err(diag, TIDE_ERR_IO,
                                "AWS_CONTAINER_AUTHORIZATION_TOKEN has several lines");
        tide__fetch_text(&fetch->header, "Authorization: ", token);
        tide__fetch_hide(fetch, token);
    }
    tide_buf_deinit(&content);
    if (err == TIDE_OK)
        err = tide__fetch_call(fetch, "GET", diag);
    return err == TIDE_OK ? read_json(fetch, out, diag) : err;
}

/* Gets a response that is one word, NUL-terminated. what names it in errors. */
static enum tide_err call_word(struct tide__fetch *fetch, const char *method, const char *what,
                               struct tide_diag *diag)
{
    enum tide_err err = tide__fetch_call(fetch, method, diag);

    if (err != TIDE_OK)
        return err;
    tide__token_trim((char *)fetch->response.ptr);
    return tide__token_is_plain((const char *)fetch->response.ptr)
               ? TIDE_OK
               : tide_diag_err(diag, TIDE_ERR_IO, "%s: the response is not %s",
                               tide_log_url((const char *)fetch->url.ptr), what);
}

static enum tide_err call_machine(struct tide__fetch *fetch, struct tide__credentials **out,
                                  struct tide_diag *diag)
{
    const char *endpoint = variable("AWS_EC2_METADATA_SERVICE_ENDPOINT");
    enum tide_err err;

    if (endpoint == NULL)
        endpoint = IMDS_URL;
    tide__fetch_text(&fetch->url, endpoint, "/latest/api/token");
    tide__fetch_text(&fetch->header, "X-aws-ec2-metadata-token-ttl-seconds: ", "60");
    err = call_word(fetch, "PUT", "a token", diag);
    if (err != TIDE_OK)
        return err;
    tide__fetch_text(&fetch->url, endpoint, "/latest/meta-data/iam/security-credentials/");
    tide__fetch_text(&fetch->header,
                     "X-aws-ec2-metadata-token: ", (const char *)fetch->response.ptr);
    err = call_word(fetch, "GET", "the name of a role", diag);
    if (err != TIDE_OK)
        return err;
    fetch->url.len--; /* The name follows in place of the NUL. */
    tide__bucket_encode(&fetch->url, (const char *)fetch->response.ptr, false);
    tide_buf_byte(&fetch->url, '\0');
    err = tide__fetch_call(fetch, "GET", diag);
    return err == TIDE_OK ? read_json(fetch, out, diag) : err;
}

enum tide_err tide__s3_fetch_keys(struct tide__fetch *fetch, struct tide__credentials **out,
                                  struct tide_diag *diag)
{
    if (fetch->bucket->role == TIDE__S3_ROLE_WEB_IDENTITY)
        return call_sts(fetch, out, diag);
    return fetch->bucket->role == TIDE__S3_ROLE_CONTAINER ? call_container(fetch, out, diag)
                                                          : call_machine(fetch, out, diag);
}
