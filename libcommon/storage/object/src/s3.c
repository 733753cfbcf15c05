/* Amazon S3 and compatible servers: settings, signatures and listings. */
#include "bucket_private.h"

#include "tide/base/hex.h"

#include <openssl/evp.h>
#include <openssl/hmac.h>

#define SHA256_BYTES 32

/* ---- Settings ---- */

/* Returns whether a bucket's name can be put before this host. IP addresses have no subdomains. */
static bool has_subdomains(const char *host)
{
    return host[0] != '[' && strspn(host, "0123456789.") < strcspn(host, ":/");
}

static enum tide_err set_url(struct tide__bucket *s3, const struct tide_objects_options *options,
                             const struct tide__s3_profile *profile, const char *region,
                             struct tide_diag *diag)
{
    const char *bucket = s3->name;
    const char *endpoint =
        tide__setting(options->endpoint, "AWS_ENDPOINT_URL_S3",
                      tide__setting(NULL, "AWS_ENDPOINT_URL", profile->endpoint));
    const char *scheme;
    const char *host;
    enum tide_err err;

    if (endpoint == NULL)
        endpoint =
            tide_arena_printf(s3->strings, "https://s3.%s.%s", region, tide__s3_domain(region));
    err = tide__bucket_endpoint(s3, &endpoint, diag);
    if (err != TIDE_OK)
        return err;
    scheme = endpoint[4] == 's' ? "https://" : "http://";
    host = endpoint + strlen(scheme);
    /* A certificate for *.HOST does not cover names with another dot. */
    if (options->path_style || !has_subdomains(host) ||
        (scheme[4] == 's' && strchr(bucket, '.') != NULL))
        s3->url = tide_arena_printf(s3->strings, "%s%s/%s/", scheme, host, bucket);
    else
        s3->url = tide_arena_printf(s3->strings, "%s%s.%s/", scheme, bucket, host);
    return s3->url != NULL ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}

/* Takes the keys of a profile, if it has any. One that cannot be used is an error, because the
 * identity of the machine may have other rights. */
static enum tide_err set_keys_of_profile(struct tide__bucket *s3,
                                         const struct tide__s3_profile *profile,
                                         struct tide_diag *diag)
{
    if (profile->is_missing)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "AWS_PROFILE: no readable file of Amazon's tools has the profile %s",
                             profile->name);
    if (profile->unsupported != NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the AWS profile %s has %s, which is not supported: choose one with "
                             "keys by AWS_PROFILE, or set AWS_ACCESS_KEY_ID",
                             profile->name, profile->unsupported);
    if (profile->access_key == NULL && profile->secret_key == NULL)
        return TIDE_OK;
    if (profile->access_key == NULL || profile->secret_key == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the AWS profile %s needs both aws_access_key_id and "
                             "aws_secret_access_key",
                             profile->name);
    s3->role = TIDE__S3_ROLE_NONE;
    return tide__credentials_new(profile->access_key, profile->secret_key, profile->token,
                                 INT64_MAX, &s3->keys);
}

/* The order of the sources is that of Amazon's SDKs. */
static enum tide_err set_keys(struct tide__bucket *s3, const struct tide_objects_options *options,
                              const struct tide__s3_profile *profile, struct tide_diag *diag)
{
    const char *access = tide__setting(options->access_key, "AWS_ACCESS_KEY_ID", NULL);
    const char *secret = tide__setting(options->secret_key, "AWS_SECRET_ACCESS_KEY", NULL);
    const char *token = options->session_token;

    if (access == NULL && secret == NULL) {
        enum tide_err err = TIDE_OK;

        s3->role = tide__s3_find_role(s3);
        if (s3->role != TIDE__S3_ROLE_WEB_IDENTITY)
            err = set_keys_of_profile(s3, profile, diag);
        if (err != TIDE_OK || s3->keys != NULL)
            return err;
    }
    if (s3->role != TIDE__S3_ROLE_NONE) {
        s3->fetch_keys = tide__s3_fetch_keys;
        return TIDE_OK;
    }
    if (access == NULL || secret == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "%s: no %s: neither in the configuration nor as %s in the environment",
                             options->url, access == NULL ? "access key" : "secret key",
                             access == NULL ? "AWS_ACCESS_KEY_ID" : "AWS_SECRET_ACCESS_KEY");
    /* The session token from the environment belongs to the access key from the environment. */
    if (token == NULL && options->access_key == NULL)
        token = tide__setting(NULL, "AWS_SESSION_TOKEN", NULL);
    return tide__credentials_new(access, secret, token, INT64_MAX, &s3->keys);
}

static enum tide_err set_creation_headers(struct tide__bucket *s3,
                                          const struct tide_objects_options *options,
                                          struct tide_diag *diag)
{
    static const char *const names[TIDE__REQUEST_HEADERS] = {
        "x-amz-server-side-encryption", "x-amz-server-side-encryption-aws-kms-key-id",
        "x-amz-storage-class"};
    const char *sse = options->sse, *class = options->storage_class;
    const char *const values[TIDE__REQUEST_HEADERS] = {sse, options->sse_kms_key_id, class};
    const bool is_kms =
        sse != NULL && (strcmp(sse, "aws:kms") == 0 || strcmp(sse, "aws:kms:dsse") == 0);

    if (sse != NULL && !is_kms && strcmp(sse, "AES256") != 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "sse: \"%s\" is not AES256, aws:kms or aws:kms:dsse", sse);
    if (options->sse_kms_key_id != NULL && !is_kms)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "sse_kms_key_id needs sse: aws:kms");
    if (class != NULL && (strcmp(class, "GLACIER") == 0 || strcmp(class, "DEEP_ARCHIVE") == 0))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "storage_class: objects in %s cannot be read at once; use GLACIER_IR",
                             class);
    for (size_t i = 0; i < TIDE__REQUEST_HEADERS; i++) {
        if (values[i] == NULL)
            continue;
        if (!tide__token_is_plain(values[i]))
            return tide_diag_err(diag, TIDE_ERR_INVALID, "\"%s\" is not a valid %s", values[i],
                                 names[i]);
        s3->creation_headers[i] = tide_arena_printf(s3->strings, "%s: %s", names[i], values[i]);
        if (s3->creation_headers[i] == NULL)
            return TIDE_ERR_NO_MEMORY;
        if (values[i] != class)
            s3->standard_headers[i] = s3->creation_headers[i];
    }
    s3->keep_ms = options->keep_ms;
    return TIDE_OK;
}

static enum tide_err configure(struct tide__bucket *s3, const struct tide_objects_options *options,
                               struct tide_diag *diag)
{
    const bool has_keys = tide__setting(options->access_key, "AWS_ACCESS_KEY_ID", NULL) != NULL;
    struct tide__s3_profile profile = {0};
    /* Keys from elsewhere must not go to the server or region of a profile that nobody chose. */
    enum tide_err err = has_keys && tide__setting(NULL, "AWS_PROFILE", NULL) == NULL
                            ? TIDE_OK
                            : tide__s3_profile_read(s3->strings, &profile, diag);
    const char *region = tide__setting(options->region, "AWS_REGION",
                                       tide__setting(NULL, "AWS_DEFAULT_REGION", profile.region));

    if (region == NULL)
        region = "us-east-1";
    if (err == TIDE_OK)
        err = set_url(s3, options, &profile, region, diag);
    if (err == TIDE_OK)
        err = set_keys(s3, options, &profile, diag);
    if (err == TIDE_OK)
        err = set_creation_headers(s3, options, diag);
    if (err != TIDE_OK)
        return err;
    if (strpbrk(region, ":/") != NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "%s: invalid region", region);
    s3->list_url = s3->url;
    s3->region = tide_arena_printf(s3->strings, "%s", region);
    return s3->region != NULL ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}

/* ---- Signatures. Source: AWS IAM User Guide, "Create a signed AWS API request". ---- */

static bool sha256_hex(struct tide_slice bytes, char out[2 * SHA256_BYTES + 1])
{
    uint8_t digest[SHA256_BYTES];

    if (EVP_Digest(bytes.ptr, bytes.len, digest, NULL, EVP_sha256(), NULL) != 1)
        return false;
    tide_hex_encode(digest, sizeof(digest), out);
    return true;
}

/* Replaces `hash`, that of the body, by that of the canonical request. Appends the headers' names.
 */
static bool hash_request(const struct tide__message *message, struct tide_buf *names,
                         char hash[2 * SHA256_BYTES + 1])
{
    const char *query = message->request->query;
    struct tide_buf text = {0};
    bool ok;

    for (size_t i = 0; i < message->header_count; i++)
        tide_buf_printf(names, "%s%.*s", i > 0 ? ";" : "", (int)strcspn(message->headers[i], ":"),
                        message->headers[i]);
    tide_buf_printf(&text, "%s\n%.*s\n%s\n", message->request->method,
                    TIDE_SLICE_ARGS(message->path), query != NULL ? query : "");
    tide__message_canonical(message, "", &text);
    tide_buf_byte(&text, '\n');
    tide_buf_slice(&text, tide_buf_view(names));
    tide_buf_printf(&text, "\n%s", hash);
    ok = !names->failed && !text.failed && sha256_hex(tide_buf_view(&text), hash);
    tide_buf_deinit(&text);
    return ok;
}

/* Replaces `hash`, that of the canonical request, by the signature. Each HMAC is the next one's
 * key. */
static bool sign(struct tide_arena *arena, const char *secret, const char *region, const char *now,
                 char hash[2 * SHA256_BYTES + 1])
{
    const char *first = tide_arena_printf(arena, "AWS4%s", secret);
    const char *const steps[] = {
        tide_arena_printf(arena, "%.8s", now), region, "s3", "aws4_request",
        tide_arena_printf(arena, "AWS4-HMAC-SHA256\n%s\n%.8s/%s/s3/aws4_request\n%s", now, now,
                          region, hash)};
    uint8_t macs[2][SHA256_BYTES];
    struct tide_slice key;

    if (first == NULL)
        return false;
    key = tide_slice_str(first);
    for (size_t i = 0; i < sizeof(steps) / sizeof(steps[0]); i++) {
        if (steps[i] == NULL || HMAC(EVP_sha256(), key.ptr, (int)key.len, (const uint8_t *)steps[i],
                                     strlen(steps[i]), macs[i % 2], NULL) == NULL)
            return false;
        key = (struct tide_slice){macs[i % 2], SHA256_BYTES};
    }
    tide_hex_encode(key.ptr, key.len, hash);
    return true;
}

static void add_copy_source(const struct tide__bucket *s3, struct tide__message *message)
{
    struct tide_buf path = {0};

    tide__bucket_encode(&path, s3->prefix, true);
    tide__bucket_encode(&path, message->request->copy_source, true);
    if (path.failed)
        message->failed = true;
    else
        TIDE__HEADER(message, "x-amz-copy-source: /%s/%.*s", s3->name,
                     TIDE_SLICE_ARGS(tide_buf_view(&path)));
    tide_buf_deinit(&path);
}

/* S3 compares both digests of the body with what it receives. */
static enum tide_err authorize(const struct tide__bucket *s3, const struct tide__credentials *keys,
                               struct tide__message *message)
{
    char now[32] = "", hash[2 * SHA256_BYTES + 1];
    struct tide_buf names = {0};
    bool ok;

    if (!sha256_hex(message->request->body, hash))
        return TIDE_ERR_NO_MEMORY;
    (void)strftime(now, sizeof(now), "%Y%m%dT%H%M%SZ", &message->time);
    TIDE__HEADER(message, "host: %.*s", TIDE_SLICE_ARGS(message->host));
    TIDE__HEADER(message, "x-amz-content-sha256: %s", hash);
    TIDE__HEADER(message, "x-amz-date: %s", now);
    if (message->md5 != NULL)
        TIDE__HEADER(message, "content-md5: %s", message->md5);
    if (keys->token_header != NULL)
        tide__message_add(message, keys->token_header);
    if (message->request->copy_source != NULL)
        add_copy_source(s3, message);
    ok = !message->failed && hash_request(message, &names, hash) &&
         sign(message->arena, keys->secret_key, s3->region, now, hash);
    if (ok)
        TIDE__HEADER(message,
                     "authorization: AWS4-HMAC-SHA256 Credential=%s/%.8s/%s/s3/aws4_request, "
                     "SignedHeaders=%.*s, Signature=%s",
                     keys->access_key, now, s3->region, TIDE_SLICE_ARGS(tide_buf_view(&names)),
                     hash);
    tide_buf_deinit(&names);
    return ok ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}

/* ---- The service ---- */

static void page_query(const char *prefix, const char *token, int objects_max, struct tide_buf *out)
{
    if (token[0] != '\0')
        tide_buf_printf(out, "continuation-token=%s&", token);
    tide_buf_printf(out, "list-type=2&max-keys=%d&prefix=%s", objects_max, prefix);
}

const struct tide__service tide__s3_service = {.scheme = "s3://",
                                               .ca_variable = "AWS_CA_BUNDLE",
                                               .configure = configure,
                                               .authorize = authorize,
                                               .stat = tide__bucket_head,
                                               .read = tide__bucket_send,
                                               .page_query = page_query,
                                               .read_page = tide__s3_read_page,
                                               .put = tide__s3_put,
                                               .copy = tide__s3_copy};
