/* Opens a bucket: finds its service, and reads what all services have in their options. */
#include "bucket_private.h"

#include "tide/base/cond.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

#include <stdlib.h>

#define DEADLINE_MS 60000
#define STALL_MS 15000

static const struct tide__service *const services[] = {&tide__s3_service, &tide__azure_service,
                                                       &tide__gcs_service};

const char *tide__setting(const char *given, const char *variable, const char *other)
{
    if (given == NULL)
        given = getenv(variable);
    return given != NULL && given[0] != '\0' ? given : other;
}

/* Returns a copy without the slashes at its end, or NULL if there is no memory. */
static const char *without_slashes(const struct tide__bucket *bucket, const char *text)
{
    size_t len = strlen(text);

    while (len > 0 && text[len - 1] == '/')
        len--;
    return tide_arena_printf(bucket->strings, "%.*s", (int)len, text);
}

/* Fails because of a URL. One with keys, as other programs have them, is not repeated. */
static enum tide_err bad_url(struct tide_diag *diag, const char *url, const char *why)
{
    if (strchr(url, '@') != NULL)
        return tide_diag_err(
            diag, TIDE_ERR_INVALID,
            "the URL of a store must not have keys: they are settings of their own");
    return tide_diag_err(diag, TIDE_ERR_INVALID, "%s: %s", url, why);
}

enum tide_err tide__bucket_endpoint(struct tide__bucket *bucket, const char **endpoint,
                                    struct tide_diag *diag)
{
    const char *url = *endpoint == NULL ? NULL : without_slashes(bucket, *endpoint);

    if (url == NULL)
        return TIDE_ERR_NO_MEMORY;
    if ((strncmp(url, "https://", 8) != 0 && strncmp(url, "http://", 7) != 0) ||
        strchr(url, '@') != NULL)
        return bad_url(diag, url, "an endpoint must begin with https:// or http://");
    *endpoint = url;
    return TIDE_OK;
}

/* Takes the name of a bucket or an account, and the slash after it. Errors: TIDE_ERR_INVALID,
 * TIDE_ERR_NO_MEMORY. */
static enum tide_err take_name(struct tide__bucket *bucket, const char **rest, const char **out)
{
    static const char allowed[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";
    const size_t len = strcspn(*rest, "/");

    if (len < 3 || len > 63 || strspn(*rest, allowed) < len)
        return TIDE_ERR_INVALID;
    *out = tide_arena_printf(bucket->strings, "%.*s", (int)len, *rest);
    *rest += len + ((*rest)[len] == '/');
    return *out != NULL ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}

static enum tide_err set_place(struct tide__bucket *bucket, const char *url, struct tide_diag *diag)
{
    const bool has_account = bucket->service->has_account;
    const char *place = without_slashes(bucket, url + strlen(bucket->service->scheme)),
               *rest = place;
    enum tide_err err = TIDE_OK;

    if (place == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (has_account)
        err = take_name(bucket, &rest, &bucket->account);
    if (err == TIDE_OK)
        err = take_name(bucket, &rest, &bucket->name);
    if (err == TIDE_ERR_INVALID)
        return bad_url(diag, url,
                       has_account ? "expected ACCOUNT/CONTAINER" : "invalid bucket name");
    if (err != TIDE_OK)
        return err;
    if (rest[0] != '\0' && !tide_object_name_ok(rest))
        return bad_url(diag, url, "invalid prefix for object names");
    bucket->prefix = tide_arena_printf(bucket->strings, "%s%s", rest, rest[0] != '\0' ? "/" : "");
    bucket->place = tide_arena_printf(bucket->strings, "%s%s/", bucket->service->scheme, place);
    return bucket->prefix != NULL && bucket->place != NULL ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}

static enum tide_err set_all(struct tide__bucket *bucket,
                             const struct tide_objects_options *options, struct tide_diag *diag)
{
    const char *ca_file;
    enum tide_err err;

    for (size_t i = 0; i < sizeof(services) / sizeof(services[0]); i++)
        if (strncmp(options->url, services[i]->scheme, strlen(services[i]->scheme)) == 0)
            bucket->service = services[i];
    if (bucket->service == NULL)
        return tide_diag_err(diag, TIDE_ERR_UNSUPPORTED,
                             "%s: an object store must be a directory, s3://BUCKET, "
                             "azure://ACCOUNT/CONTAINER or gs://BUCKET",
                             options->url);
    bucket->deadline_ms = options->deadline_ms > 0 ? options->deadline_ms : DEADLINE_MS;
    bucket->stall_ms = options->stall_ms > 0 ? options->stall_ms : STALL_MS;
    bucket->part_bytes = tide_knobs.upload_part_bytes;
    bucket->handles_max = options->connections_max;
    if (bucket->handles_max == 0 || bucket->handles_max > TIDE__CONNECTIONS_MAX)
        bucket->handles_max = TIDE__CONNECTIONS_MAX;
    ca_file = tide__setting(options->ca_file, bucket->service->ca_variable, NULL);
    if (ca_file != NULL &&
        (bucket->ca_file = tide_arena_printf(bucket->strings, "%s", ca_file)) == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = set_place(bucket, options->url, diag);
    if (err == TIDE_OK)
        err = bucket->service->configure(bucket, options, diag);
    if (bucket->fetch_keys == NULL) /* Otherwise the first request fetches the keys. */
        bucket->renew_ms = INT64_MAX;
    return err;
}

void tide__bucket_free(struct tide__bucket *bucket)
{
    tide__bucket_clear_failure(bucket);
    for (size_t i = 0; i < bucket->idle_count; i++)
        tide_http_client_free(bucket->idle[i].client);
    if (bucket->keys != NULL)
        tide__credentials_release(bucket, bucket->keys);
    pthread_cond_destroy(&bucket->keys_fetched);
    pthread_mutex_destroy(&bucket->keys_lock);
    pthread_cond_destroy(&bucket->idle_more);
    pthread_cond_destroy(&bucket->stopping);
    pthread_mutex_destroy(&bucket->lock);
    tide_arena_free(bucket->strings);
    tide_mem_free(bucket);
}

enum tide_err tide__bucket_open(const struct tide_objects_options *options,
                                struct tide_objects **out, struct tide_diag *diag)
{
    struct tide__bucket *bucket = tide_mem_new(sizeof(*bucket));
    enum tide_err err;

    if (bucket == NULL)
        return TIDE_ERR_NO_MEMORY;
    bucket->objects.kind = &tide__bucket_backend;
    pthread_mutex_init(&bucket->lock, NULL);
    tide_cond_init(&bucket->idle_more);
    tide_cond_init(&bucket->stopping);
    pthread_mutex_init(&bucket->keys_lock, NULL);
    tide_cond_init(&bucket->keys_fetched);
    bucket->strings = tide_arena_new(0);
    err = bucket->strings != NULL ? set_all(bucket, options, diag) : TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK && !options->skip_check)
        err = tide__bucket_check_access(bucket, diag);
    if (err != TIDE_OK) {
        tide__bucket_free(bucket);
        return err;
    }
    tide_metrics_register("tide_object_s3_");
    tide__failing_stores_register();
    *out = &bucket->objects;
    return TIDE_OK;
}
