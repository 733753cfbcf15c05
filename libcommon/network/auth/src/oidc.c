/* Follows the keys of an OpenID provider. Sources: OpenID Connect Discovery 1.0, section 4; OpenID
 * Connect Core 1.0, section 10.1.1 (rotation). */
#include "auth_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/worker.h"

#include <jansson.h>

#define REFRESH_MS 300000
/* Anybody can send a token with an unknown key, so downloads are at least this far apart. */
#define PAUSE_MS 5000
#define TIMEOUT_MS 10000
/* Logins wait so long for a download that one of them has asked for. */
#define WAIT_MS 2000
#define DOCUMENT_BYTES_MAX ((size_t)1 << 20)

TIDE_COUNTER(failures, "tide_auth_oidc_failures_total", "",
             "Failed attempts to get the keys of an OpenID provider.");

struct tide__provider {
    atomic_uint refs;
    struct tide_buf issuer, ca;
    tide_auth_downloader download;
    struct tide_worker *worker;

    pthread_mutex_t lock;     /* Guards the fields below. */
    struct tide_arena *arena; /* It holds the keys. */
    struct tide__keys keys;
    int64_t pause_until_ms, wait_until_ms; /* Monotonic clock. */
    bool is_failing;
};

bool tide__is_secure_url(struct tide_slice url)
{
    static const char *const local[] = {"http://localhost:", "http://127.0.0.1:", "http://[::1]:"};
    bool is_secure = tide_slice_starts(url, TIDE_SLICE("https://"));

    for (size_t i = 0; i < sizeof(local) / sizeof(local[0]); i++)
        is_secure = is_secure || tide_slice_starts(url, tide_slice_str(local[i]));
    return is_secure && tide_slice_find(url, TIDE_SLICE("@")) == SIZE_MAX;
}

static enum tide_err check_stopping(void *worker, bool has_progressed)
{
    (void)has_progressed;
    return tide_worker_stopping(worker) ? TIDE_ERR_CANCELED : TIDE_OK;
}

static enum tide_err get(struct tide__provider *p, const char *url, struct tide_buf *out,
                         struct tide_diag *diag)
{
    const struct tide_auth_download download = {
        url, tide_buf_view(&p->ca), DOCUMENT_BYTES_MAX, TIMEOUT_MS, check_stopping, p->worker};

    tide_buf_reset(out);
    return url == NULL ? TIDE_ERR_NO_MEMORY : p->download(&download, out, diag);
}

/* Replaces the provider's configuration in `text` by the JWK set that it names. */
static enum tide_err get_key_set(struct tide__provider *p, struct tide_buf *text,
                                 struct tide_diag *diag)
{
    json_t *root = json_loadb((const char *)text->ptr, text->len, JSON_REJECT_DUPLICATES, NULL);
    const char *issuer = json_string_value(json_object_get(root, "issuer"));
    const char *url = json_string_value(json_object_get(root, "jwks_uri"));
    enum tide_err err;

    if (issuer == NULL || url == NULL)
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "its configuration lacks issuer or jwks_uri");
    else if (!tide_slice_eq(tide_slice_str(issuer), tide_buf_view(&p->issuer)))
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "it names another issuer: %s", issuer);
    else if (!tide__is_secure_url(tide_slice_str(url)))
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "its jwks_uri does not use HTTPS");
    else
        err = get(p, url, text, diag);
    json_decref(root);
    return err;
}

static enum tide_err discover(struct tide__provider *p, struct tide_arena *arena,
                              struct tide__keys *out, struct tide_diag *diag)
{
    struct tide_slice base = tide_buf_view(&p->issuer);
    struct tide_buf text = {0};
    enum tide_err err;

    base.len -= base.ptr[base.len - 1] == '/';
    err = get(
        p, tide_arena_printf(arena, "%.*s/.well-known/openid-configuration", TIDE_SLICE_ARGS(base)),
        &text, diag);
    if (err == TIDE_OK)
        err = get_key_set(p, &text, diag);
    if (err == TIDE_OK)
        err = tide__keys_read(tide_buf_view(&text), arena, out, diag);
    for (size_t i = 0; i < out->count && err == TIDE_OK; i++)
        if (out->list[i].public_key == NULL)
            err = tide_diag_err(diag, TIDE_ERR_INVALID,
                                "it publishes a symmetric key, with which anybody could sign");
    tide_buf_deinit(&text);
    return err;
}

static int64_t refresh(void *context)
{
    struct tide__provider *p = context;
    struct tide_arena *arena = tide_arena_new(0);
    struct tide__keys keys = {0};
    struct tide_diag diag = {{0}};
    const enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : discover(p, arena, &keys, &diag);

    if (err != TIDE_OK && err != TIDE_ERR_CANCELED &&
        !p->is_failing) /* Only this thread sets it. */
        tide_log(
            TIDE_LOG_WARN, "access",
            "failed to get the keys of an OpenID provider; keeping the known ones and retrying",
            "issuer=%.*s error=%s", TIDE_SLICE_ARGS(tide_buf_view(&p->issuer)), diag.text);
    tide_metric_add(&failures, err != TIDE_OK);
    pthread_mutex_lock(&p->lock);
    tide__keys_deinit(err == TIDE_OK ? &p->keys : &keys);
    tide_arena_free(err == TIDE_OK ? p->arena : arena);
    if (err == TIDE_OK) {
        p->keys = keys;
        p->arena = arena;
    }
    p->is_failing = err != TIDE_OK;
    p->wait_until_ms = 0;
    pthread_mutex_unlock(&p->lock);
    return err == TIDE_OK ? REFRESH_MS : PAUSE_MS;
}

void tide__provider_refresh(struct tide__provider *p)
{
    const int64_t now_ms = tide_clock_mono_ms();

    pthread_mutex_lock(&p->lock);
    if (p->worker != NULL && !p->is_failing && now_ms >= p->pause_until_ms) {
        p->pause_until_ms = now_ms + PAUSE_MS;
        p->wait_until_ms = now_ms + WAIT_MS;
        tide_worker_wake(p->worker);
    }
    while (tide_clock_mono_ms() < p->wait_until_ms) {
        pthread_mutex_unlock(&p->lock);
        tide_clock_sleep_ms(10);
        pthread_mutex_lock(&p->lock);
    }
    pthread_mutex_unlock(&p->lock);
}

const struct tide__keys *tide__provider_lock(struct tide__provider *p)
{
    pthread_mutex_lock(&p->lock);
    return &p->keys;
}

void tide__provider_unlock(struct tide__provider *p)
{
    pthread_mutex_unlock(&p->lock);
}

struct tide__provider *tide__provider_new(struct tide_slice issuer, struct tide_slice ca,
                                          tide_auth_downloader download)
{
    struct tide__provider *p = tide_mem_new(sizeof(*p));

    if (p == NULL)
        return NULL;
    atomic_init(&p->refs, 1);
    pthread_mutex_init(&p->lock, NULL);
    p->download = download;
    tide_buf_slice(&p->issuer, issuer);
    tide_buf_slice(&p->ca, ca);
    if (!p->issuer.failed && !p->ca.failed &&
        (download == NULL || tide_worker_new(refresh, p, 1, &p->worker) == TIDE_OK))
        return p;
    tide__provider_unref(p);
    return NULL;
}

struct tide__provider *tide__provider_find(const struct tide__issuer *issuers, size_t count,
                                           struct tide_slice issuer, struct tide_slice ca)
{
    for (size_t i = 0; i < count; i++) {
        struct tide__provider *p = issuers[i].provider;

        if (p != NULL && tide_slice_eq(tide_buf_view(&p->issuer), issuer) &&
            tide_slice_eq(tide_buf_view(&p->ca), ca)) {
            atomic_fetch_add_explicit(&p->refs, 1, memory_order_relaxed);
            return p;
        }
    }
    return NULL;
}

void tide__provider_unref(struct tide__provider *p)
{
    if (p == NULL || atomic_fetch_sub_explicit(&p->refs, 1, memory_order_acq_rel) > 1)
        return;
    tide_worker_free(p->worker);
    tide__keys_deinit(&p->keys);
    tide_arena_free(p->arena);
    tide_buf_deinit(&p->issuer);
    tide_buf_deinit(&p->ca);
    pthread_mutex_destroy(&p->lock);
    tide_mem_free(p);
}
