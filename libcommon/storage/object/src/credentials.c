/* Keeps the keys that sign requests, and renews those that expire. The thread that notices that new
 * keys are due fetches them, so an idle store sends no requests. */
#include "bucket_private.h"

#include "tide/base/backoff.h"
#include "tide/base/cond.h"
#include "tide/base/log.h"

/* Keys are renewed this long before they expire, or when a quarter of their time is left. */
#define RENEW_BEFORE_MS 300000
/* Time between two tries to fetch keys, which doubles from MIN to MAX after each failure. */
#define RETRY_MIN_MS 1000
#define RETRY_MAX_MS 30000
/* If the server also refuses new keys, they are not the reason, and are not renewed again for this
 * long. */
#define REFUSED_MS 10000

enum tide_err tide__credentials_new(const char *access_key, const char *secret_key,
                                    const char *token, int64_t expires_ms,
                                    struct tide__credentials **out)
{
    struct tide_arena *strings = tide_arena_new(0);
    struct tide__credentials *keys =
        strings != NULL ? tide_arena_new_array(strings, 1, sizeof(*keys)) : NULL;

    if (keys != NULL) {
        keys->uses = 1;
        keys->expires_ms = expires_ms;
        keys->strings = strings;
        keys->access_key = tide_arena_printf(strings, "%s", access_key);
        keys->secret_key = tide_arena_printf(strings, "%s", secret_key);
        if (token != NULL)
            keys->token_header = tide_arena_printf(strings, "x-amz-security-token: %s", token);
    }
    if (keys == NULL || keys->access_key == NULL || keys->secret_key == NULL ||
        (token != NULL && keys->token_header == NULL)) {
        tide_arena_free(strings);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = keys;
    return TIDE_OK;
}

static void give_locked(struct tide__credentials *keys)
{
    if (keys != NULL && --keys->uses == 0)
        tide_arena_free(keys->strings);
}

void tide__credentials_release(struct tide__bucket *bucket, struct tide__credentials *keys)
{
    pthread_mutex_lock(&bucket->keys_lock);
    give_locked(keys);
    pthread_mutex_unlock(&bucket->keys_lock);
}

static void replace_locked(struct tide__bucket *bucket, struct tide__credentials *keys)
{
    const int64_t now_ms = tide_clock_mono_ms();
    const int64_t left_ms = keys->expires_ms - now_ms;
    int64_t wait_ms =
        left_ms / 4 < RENEW_BEFORE_MS ? left_ms - left_ms / 4 : left_ms - RENEW_BEFORE_MS;

    /* A service may give out the same keys until shortly before they expire. */
    if (wait_ms < RETRY_MIN_MS)
        wait_ms = RETRY_MIN_MS;
    give_locked(bucket->keys);
    bucket->keys = keys;
    bucket->renew_ms = now_ms + wait_ms;
    bucket->keys_failures = 0;
}

/* Fetches new keys. Releases the lock meanwhile. */
static void renew_locked(struct tide__bucket *bucket)
{
    const bool had_keys = bucket->keys != NULL;
    struct tide__credentials *keys = NULL;
    struct tide_diag why = {""};
    enum tide_err err;

    bucket->renewing = true;
    pthread_mutex_unlock(&bucket->keys_lock);
    err = tide__fetch_credentials(bucket, &keys, &why);
    if (err != TIDE_OK && had_keys &&
        !atomic_load_explicit(&bucket->canceled, memory_order_relaxed))
        tide_log(TIDE_LOG_WARN, "object",
                 "failed to refresh the credentials of a bucket, using the old ones",
                 "store=%s error=%s", bucket->place,
                 why.text[0] != '\0' ? why.text : tide_err_text(err));
    pthread_mutex_lock(&bucket->keys_lock);
    bucket->renewing = false;
    if (err == TIDE_OK) {
        replace_locked(bucket, keys);
    } else {
        bucket->renew_ms = tide_clock_mono_ms() +
                           tide_backoff_ms(bucket->keys_failures++, RETRY_MIN_MS, RETRY_MAX_MS);
        bucket->keys_err = err;
        bucket->keys_why = why;
    }
    pthread_cond_broadcast(&bucket->keys_fetched);
}

static bool usable_locked(const struct tide__bucket *bucket)
{
    return bucket->keys != NULL && tide_clock_mono_ms() < bucket->keys->expires_ms;
}

enum tide_err tide__credentials_get(struct tide__bucket *bucket, int64_t deadline_ms,
                                    struct tide__credentials **out, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&bucket->keys_lock);
    while (bucket->renewing && !usable_locked(bucket) && tide_clock_mono_ms() < deadline_ms)
        tide_cond_wait_until(&bucket->keys_fetched, &bucket->keys_lock, deadline_ms);
    if (!bucket->renewing && tide_clock_mono_ms() >= bucket->renew_ms)
        renew_locked(bucket);
    /* Expired keys are used if there are no others, because the clock may be wrong. */
    if (bucket->keys != NULL) {
        bucket->keys->uses++;
        *out = bucket->keys;
    } else if (bucket->renewing) {
        err = tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "timed out fetching the credentials");
    } else {
        err = bucket->keys_err;
        tide_diag_set(diag, "no access key is configured, and none can be fetched: %s",
                      bucket->keys_why.text[0] != '\0' ? bucket->keys_why.text
                                                       : tide_err_text(err));
    }
    pthread_mutex_unlock(&bucket->keys_lock);
    return err;
}

bool tide__credentials_refused(struct tide__bucket *bucket, struct tide__credentials *keys)
{
    const int64_t now_ms = tide_clock_mono_ms();
    bool others;

    if (bucket->fetch_keys == NULL)
        return false;
    pthread_mutex_lock(&bucket->keys_lock);
    others = keys != bucket->keys || bucket->renewing;
    if (!others && (bucket->refused_ms == 0 || now_ms >= bucket->refused_ms + REFUSED_MS)) {
        bucket->refused_ms = bucket->renew_ms = now_ms;
        others = true;
    }
    if (keys == bucket->keys && others)
        keys->expires_ms = now_ms; /* So that other threads wait for the new ones. */
    pthread_mutex_unlock(&bucket->keys_lock);
    return others;
}

bool tide__credentials_are_late(struct tide__bucket *bucket, struct tide_diag *diag)
{
    const struct tide_diag refusal = *diag;
    bool is_late;

    pthread_mutex_lock(&bucket->keys_lock);
    is_late = bucket->keys_failures > 0 && bucket->keys_err == TIDE_ERR_UNAVAILABLE;
    if (is_late) {
        diag->text[0] = '\0';
        tide_diag_set(diag, "the credentials cannot be renewed: %s. The old ones get %s",
                      bucket->keys_why.text, refusal.text);
    }
    pthread_mutex_unlock(&bucket->keys_lock);
    return is_late;
}
