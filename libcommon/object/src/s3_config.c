/* Determines the settings of an S3 store from options and environment. */
#include "s3_private.h"

#include "tide/base/cond.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

#include <stdlib.h>

#define DEADLINE_MS 60000
#define STALL_MS 15000
#define PART_BYTES ((size_t)16 << 20)

/* Returns the first of these that is not empty: the given value, the environment variable, the
 * default. */
static const char *given_or(const char *given, const char *variable, const char *other)
{
    if (given == NULL)
        given = getenv(variable);
    return given != NULL && given[0] != '\0' ? given : other;
}

/* Copies the first len bytes of text. Returns NULL if there is no memory. */
static const char *copy(const struct tide__s3 *s3, const char *text, size_t len)
{
    return tide_arena_printf(s3->strings, "%.*s", (int)len, text);
}

static size_t len_without_slashes(const char *text)
{
    size_t len = strlen(text);

    while (len > 0 && text[len - 1] == '/')
        len--;
    return len;
}

/* Fails because of a URL. One with keys, as other programs have them, is not repeated. */
static enum tide_err bad_url(struct tide_diag *diag, const char *url, const char *why)
{
    if (strchr(url, '@') != NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the URL of an S3 store must not have keys: they are settings of "
                             "their own");
    return tide_diag_err(diag, TIDE_ERR_INVALID, "%s: %s", url, why);
}

static enum tide_err set_place(struct tide__s3 *s3, const char *url, struct tide_diag *diag)
{
    static const char bucket_bytes[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";
    const char *bucket = url + strlen("s3://");
    size_t bucket_len = strcspn(bucket, "/");
    const char *prefix = bucket + bucket_len + (bucket[bucket_len] == '/');

    if (bucket_len < 3 || bucket_len > 63 || strspn(bucket, bucket_bytes) < bucket_len)
        return bad_url(diag, url, "invalid bucket name");
    bucket = copy(s3, bucket, bucket_len);
    prefix = copy(s3, prefix, len_without_slashes(prefix));
    if (bucket == NULL || prefix == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (prefix[0] != '\0' && !tide_object_name_ok(prefix))
        return bad_url(diag, url, "invalid prefix for object names");
    s3->prefix = tide_arena_printf(s3->strings, "%s%s", prefix, prefix[0] != '\0' ? "/" : "");
    s3->place = tide_arena_printf(s3->strings, "s3://%s/%s%s", bucket, prefix,
                                  prefix[0] != '\0' ? "/" : "");
    s3->bucket = bucket;
    return s3->prefix != NULL && s3->place != NULL ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}

/* Returns whether a bucket's name can be put before this host. IP addresses have no subdomains. */
static bool has_subdomains(const char *host)
{
    return host[0] != '[' && strspn(host, "0123456789.") < strcspn(host, ":/");
}

static enum tide_err set_url(struct tide__s3 *s3, const struct tide_objects_options *options,
                             const char *bucket, const char *region, struct tide_diag *diag)
{
    const char *endpoint = given_or(options->endpoint, "AWS_ENDPOINT_URL_S3",
                                    given_or(NULL, "AWS_ENDPOINT_URL", NULL));
    const char *scheme;
    const char *host;

    if (endpoint == NULL)
        endpoint = tide_arena_printf(s3->strings, "https://s3.%s.amazonaws.com", region);
    if (endpoint == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (strncmp(endpoint, "https://", 8) == 0)
        scheme = "https://";
    else if (strncmp(endpoint, "http://", 7) == 0)
        scheme = "http://";
    else
        return bad_url(diag, endpoint, "an S3 endpoint must begin with https:// or http://");
    host = endpoint + strlen(scheme);
    host = copy(s3, host, len_without_slashes(host));
    if (host == NULL)
        return TIDE_ERR_NO_MEMORY;
    /* A certificate for *.HOST does not cover names with another dot. */
    if (options->path_style || !has_subdomains(host) ||
        (scheme[4] == 's' && strchr(bucket, '.') != NULL))
        s3->url = tide_arena_printf(s3->strings, "%s%s/%s/", scheme, host, bucket);
    else
        s3->url = tide_arena_printf(s3->strings, "%s%s.%s/", scheme, bucket, host);
    return s3->url != NULL ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}

static enum tide_err set_keys(struct tide__s3 *s3, const struct tide_objects_options *options,
                              struct tide_diag *diag)
{
    const char *access = given_or(options->access_key, "AWS_ACCESS_KEY_ID", NULL);
    const char *secret = given_or(options->secret_key, "AWS_SECRET_ACCESS_KEY", NULL);
    const char *token = options->session_token;

    if (access == NULL && secret == NULL)
        s3->role = tide__s3_find_role(s3);
    if (s3->role != TIDE__S3_ROLE_NONE)
        return TIDE_OK; /* The first request fetches the keys. */
    if (access == NULL || secret == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "%s: no %s: neither in the configuration nor as %s in the environment",
                             options->url, access == NULL ? "access key" : "secret key",
                             access == NULL ? "AWS_ACCESS_KEY_ID" : "AWS_SECRET_ACCESS_KEY");
    /* The session token from the environment belongs to the access key from the environment. */
    if (token == NULL && options->access_key == NULL)
        token = given_or(NULL, "AWS_SESSION_TOKEN", NULL);
    s3->renew_ms = INT64_MAX;
    return tide__s3_credentials_new(access, secret, token, INT64_MAX, &s3->keys);
}

static enum tide_err set_all(struct tide__s3 *s3, const struct tide_objects_options *options,
                             struct tide_diag *diag)
{
    const char *region =
        given_or(options->region, "AWS_REGION", given_or(NULL, "AWS_DEFAULT_REGION", "us-east-1"));
    const char *ca_file = given_or(options->ca_file, "AWS_CA_BUNDLE", NULL);
    enum tide_err err = set_place(s3, options->url, diag);

    if (err == TIDE_OK)
        err = set_url(s3, options, s3->bucket, region, diag);
    if (err == TIDE_OK)
        err = set_keys(s3, options, diag);
    if (err != TIDE_OK)
        return err;
    if (strchr(region, ':') != NULL) /* A colon separates the parts of the signing parameter. */
        return tide_diag_err(diag, TIDE_ERR_INVALID, "%s: invalid region", region);
    s3->region = copy(s3, region, strlen(region));
    s3->signing = tide_arena_printf(s3->strings, "aws:amz:%s:s3", region);
    s3->ca_file = ca_file != NULL ? copy(s3, ca_file, strlen(ca_file)) : NULL;
    s3->deadline_ms = options->deadline_ms > 0 ? options->deadline_ms : DEADLINE_MS;
    s3->stall_ms = options->stall_ms > 0 ? options->stall_ms : STALL_MS;
    s3->part_bytes = options->part_bytes > 0 ? options->part_bytes : PART_BYTES;
    s3->handles_max =
        options->connections_max > 0 ? options->connections_max : TIDE__S3_CONNECTIONS_MAX;
    if (s3->handles_max > TIDE__S3_CONNECTIONS_MAX)
        s3->handles_max = TIDE__S3_CONNECTIONS_MAX;
    return s3->region != NULL && s3->signing != NULL && (ca_file == NULL || s3->ca_file != NULL)
               ? TIDE_OK
               : TIDE_ERR_NO_MEMORY;
}

void tide__s3_free(struct tide__s3 *s3)
{
    for (size_t i = 0; i < s3->idle_count; i++)
        tide_http_client_free(s3->idle[i]);
    if (s3->keys != NULL)
        tide__s3_credentials_release(s3, s3->keys);
    pthread_cond_destroy(&s3->keys_fetched);
    pthread_mutex_destroy(&s3->keys_lock);
    pthread_cond_destroy(&s3->idle_more);
    pthread_cond_destroy(&s3->stopping);
    pthread_mutex_destroy(&s3->lock);
    tide_arena_free(s3->strings);
    tide_mem_free(s3);
}

enum tide_err tide__s3_open(const struct tide_objects_options *options, struct tide_objects **out,
                            struct tide_diag *diag)
{
    struct tide__s3 *s3 = tide_mem_new(sizeof(*s3));
    enum tide_err err;

    if (s3 == NULL)
        return TIDE_ERR_NO_MEMORY;
    s3->objects.kind = &tide__s3_backend;
    pthread_mutex_init(&s3->lock, NULL);
    tide_cond_init(&s3->idle_more);
    tide_cond_init(&s3->stopping);
    pthread_mutex_init(&s3->keys_lock, NULL);
    tide_cond_init(&s3->keys_fetched);
    s3->strings = tide_arena_new(0);
    err = s3->strings != NULL ? set_all(s3, options, diag) : TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK && !options->skip_check)
        err = tide__s3_check_access(s3, diag);
    if (err != TIDE_OK) {
        tide__s3_free(s3);
        return err;
    }
    tide_metrics_register("tide_object_s3_");
    *out = &s3->objects;
    return TIDE_OK;
}
