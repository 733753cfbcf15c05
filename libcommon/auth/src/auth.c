#include "auth_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/worker.h"

#include <openssl/crypto.h>

#define WATCH_MS 1000
#define CREDENTIALS_BYTES_MAX 16384u
/* How long a password that was right stays so: until the file changes. */
#define FOR_EVER_S (INT64_MAX / 2)

TIDE_GAUGE(invalid, "tide_access_file_invalid", "",
           "1 if the web configuration file was invalid when it was last read, else 0.");
TIDE_COUNTER(wrong, "tide_access_refused_total", "why=\"credentials\"",
             "Requests refused by access control.");
TIDE_COUNTER(slowed, "tide_access_refused_total", "why=\"attempts\"",
             "Requests refused by access control.");

/* The settings of one version of the file. Immutable except for logins. */
struct ward {
    atomic_uint refs;
    struct tide_arena *arena;
    struct tide__settings settings;
    struct tide__tls tls;
    uint64_t version; /* From 1, higher with each change. */
    struct tide__users users;
    struct tide__issuer *issuers; /* settings.jwt_count items. */
    struct tide__logins *logins;
};

struct tide_access {
    char *path;
    struct tide__attempts *attempts;
    struct tide_worker *worker;
    atomic_int_fast64_t rate_ns; /* When the requests so far will have used up their share. */

    pthread_mutex_t reload_lock; /* One reload at a time. Guards `files`. */
    struct tide__files *files;   /* The files that were read last. */

    pthread_mutex_t lock; /* Guards `ward`, nothing else is taken under it. */
    struct ward *ward;
};

/* ---- One version of the file ---- */

static void ward_unref(struct ward *ward)
{
    if (ward == NULL || atomic_fetch_sub_explicit(&ward->refs, 1, memory_order_acq_rel) > 1)
        return;
    tide__tls_deinit(&ward->tls);
    tide__logins_free(ward->logins);
    tide__users_deinit(&ward->users);
    for (size_t i = 0; i < ward->settings.jwt_count && ward->issuers != NULL; i++)
        tide__keys_deinit(&ward->issuers[i].keys);
    tide_arena_free(ward->arena);
    tide_mem_free(ward);
}

/* Returns whether a text is what issuers publish. With it as a secret, anybody could sign. */
static bool is_public(struct tide_slice text)
{
    return tide_slice_starts(text, TIDE_SLICE("-----BEGIN ")) ||
           tide_slice_find(text, TIDE_SLICE("\"keys\"")) != SIZE_MAX;
}

static enum tide_err read_keys(struct ward *ward, struct tide__files *files, size_t i,
                               struct tide_diag *diag)
{
    const struct tide__jwt_settings *settings = &ward->settings.jwts[i];
    struct tide__issuer *issuer = &ward->issuers[i];
    const bool has_secret = settings->secret_file.len > 0;
    const struct tide_slice path = has_secret ? settings->secret_file : settings->keys_file;
    struct tide_buf text = {0};
    struct tide_diag cause = {{0}};
    enum tide_err err = tide__files_read(files, path, &text, &cause);

    issuer->settings = settings;
    if (err == TIDE_OK && has_secret) {
        issuer->keys.list = tide_arena_new_array(ward->arena, 1, sizeof(*issuer->keys.list));
        if (issuer->keys.list == NULL)
            return TIDE_ERR_NO_MEMORY;
        issuer->keys.list[0].secret =
            tide_arena_copy(ward->arena, tide_slice_trim(tide_buf_view(&text)));
        issuer->keys.count = 1;
        if (is_public(issuer->keys.list[0].secret))
            err = tide_diag_err(&cause, TIDE_ERR_INVALID,
                                "this is no secret, but a key in PEM or a JWK set: use keys_file");
        else if (issuer->keys.list[0].secret.len < TIDE__DIGEST_BYTES)
            err = tide_diag_err(&cause, TIDE_ERR_INVALID, "the secret has less than %u bytes",
                                TIDE__DIGEST_BYTES);
    } else if (err == TIDE_OK) {
        err = tide__keys_read(tide_buf_view(&text), ward->arena, &issuer->keys, &cause);
    }
    if (text.len > 0)
        OPENSSL_cleanse(text.ptr, text.len);
    tide_buf_deinit(&text);
    return err == TIDE_OK ? TIDE_OK
                          : tide_diag_err(diag, err, "jwt: %s: %.*s: %s",
                                          has_secret ? "secret_file" : "keys_file",
                                          TIDE_SLICE_ARGS(path), cause.text);
}

static enum tide_err fill(struct ward *ward, const char *path, struct tide__files *files,
                          struct tide_diag *diag)
{
    struct tide_buf text = {0};
    enum tide_err err = tide__files_read(files, tide_slice_str(path), &text, diag);

    if (err == TIDE_OK)
        err = tide__settings_read(tide_buf_view(&text), ward->arena, &ward->settings, diag);
    tide_buf_deinit(&text);
    if (err == TIDE_OK && ward->settings.has_tls)
        err = tide__tls_init(&ward->settings.tls, files, &ward->tls, diag);
    if (err == TIDE_OK)
        err = tide__users_new(&ward->settings, ward->arena, &ward->users, diag);
    if (err != TIDE_OK)
        return err;
    ward->issuers =
        tide_arena_new_array(ward->arena, ward->settings.jwt_count + 1, sizeof(*ward->issuers));
    ward->logins = tide__logins_new();
    if (ward->issuers == NULL || ward->logins == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < ward->settings.jwt_count && err == TIDE_OK; i++)
        err = read_keys(ward, files, i, diag);
    return err;
}

static enum tide_err ward_new(const char *path, struct tide__files *files, struct ward **out,
                              struct tide_diag *diag)
{
    struct ward *ward = tide_mem_new(sizeof(*ward));
    struct tide_diag cause = {{0}};
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    if (ward == NULL)
        return TIDE_ERR_NO_MEMORY;
    atomic_init(&ward->refs, 1);
    ward->arena = tide_arena_new(0);
    if (ward->arena != NULL)
        err = fill(ward, path, files, &cause);
    if (err == TIDE_OK) {
        *out = ward;
        return TIDE_OK;
    }
    ward_unref(ward);
    return tide_diag_err(diag, err, "%s%s%s", strstr(cause.text, path) == NULL ? path : "",
                         strstr(cause.text, path) == NULL ? ": " : "",
                         cause.text[0] != '\0' ? cause.text : tide_err_text(err));
}

/* ---- Following the file ---- */

static struct tide__files *files_new(const char *path)
{
    struct tide__files *files = tide_mem_new(sizeof(*files));

    if (files == NULL)
        return NULL;
    files->main_path = path;
    files->arena = tide_arena_new(0);
    if (files->arena != NULL)
        return files;
    tide_mem_free(files);
    return NULL;
}

static void files_free(struct tide__files *files)
{
    if (files == NULL)
        return;
    tide_arena_free(files->arena);
    tide_mem_free(files);
}

static struct ward *current(struct tide_access *access)
{
    struct ward *ward;

    pthread_mutex_lock(&access->lock);
    ward = access->ward;
    atomic_fetch_add_explicit(&ward->refs, 1, memory_order_relaxed);
    pthread_mutex_unlock(&access->lock);
    return ward;
}

/* Returns whether the settings keep strangers out: by users, or by certificates of clients. */
static bool keeps_out(const struct ward *ward)
{
    return ward->users.count > 0 || ward->settings.jwt_count > 0 ||
           (ward->tls.ctx != NULL && tide__tls_needs_client(&ward->tls));
}

/* Reads the file. After an error the old settings stay in force. They also do if the file has
 * become empty, or ends early, while somebody writes it or because the disk is full: that must not
 * let everybody in. */
static enum tide_err load_locked(struct tide_access *access, struct tide_diag *diag)
{
    struct tide__files *files = files_new(access->path);
    struct ward *ward = NULL, *before;
    enum tide_err err;

    if (files == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = ward_new(access->path, files, &ward, diag);
    TIDE_ASSERT(err != TIDE_OK || ward != NULL);
    if (err == TIDE_OK && access->ward != NULL && keeps_out(access->ward) && !keeps_out(ward)) {
        ward_unref(ward);
        err = tide_diag_err(diag, TIDE_ERR_INVALID,
                            "%s: neither users nor required client certificates are left: only a "
                            "restart lets everybody in",
                            access->path);
    }
    files_free(access->files);
    access->files = files;
    tide_metric_set(&invalid, err != TIDE_OK);
    if (err != TIDE_OK)
        return err;
    pthread_mutex_lock(&access->lock);
    before = access->ward;
    ward->version = before == NULL ? 1 : before->version + 1;
    access->ward = ward;
    pthread_mutex_unlock(&access->lock);
    ward_unref(before);
    return TIDE_OK;
}

static int64_t watch(void *context)
{
    struct tide_access *access = context;
    struct tide_diag diag = {{0}};
    enum tide_err err;

    pthread_mutex_lock(&access->reload_lock);
    if (access->files != NULL && tide__files_changed(access->files)) {
        err = load_locked(access, &diag);
        if (err == TIDE_OK)
            tide_log(TIDE_LOG_INFO, "access", "reloaded the web configuration", "file=%s",
                     access->path);
        else
            tide_log(TIDE_LOG_ERROR, "access",
                     "the web configuration is invalid, keeping the old one", "error=%s",
                     diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    }
    pthread_mutex_unlock(&access->reload_lock);
    return WATCH_MS;
}

enum tide_err tide_access_reload(struct tide_access *access, struct tide_diag *diag)
{
    enum tide_err err;

    pthread_mutex_lock(&access->reload_lock);
    err = load_locked(access, diag);
    pthread_mutex_unlock(&access->reload_lock);
    return err;
}

enum tide_err tide_access_check(const char *path, struct tide_diag *diag)
{
    struct tide__files *files = files_new(path);
    struct ward *ward = NULL;
    enum tide_err err = files == NULL ? TIDE_ERR_NO_MEMORY : ward_new(path, files, &ward, diag);

    ward_unref(ward);
    files_free(files);
    return err;
}

enum tide_err tide_access_open(const char *path, struct tide_access **out, struct tide_diag *diag)
{
    struct tide_access *access = tide_mem_new(sizeof(*access));
    enum tide_err err;

    if (access == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&access->reload_lock, NULL);
    pthread_mutex_init(&access->lock, NULL);
    access->attempts = tide__attempts_new();
    access->path = tide_mem_alloc(strlen(path) + 1);
    if (access->path != NULL)
        memcpy(access->path, path, strlen(path) + 1);
    err = access->path == NULL || access->attempts == NULL ? TIDE_ERR_NO_MEMORY
                                                           : tide_access_reload(access, diag);
    if (err == TIDE_OK)
        err = tide_worker_new(watch, access, 1, &access->worker);
    if (err == TIDE_OK)
        *out = access;
    else
        tide_access_close(access);
    return err;
}

void tide_access_close(struct tide_access *access)
{
    if (access == NULL)
        return;
    tide_worker_free(access->worker);
    ward_unref(access->ward);
    files_free(access->files);
    tide__attempts_free(access->attempts);
    tide_mem_free(access->path);
    pthread_mutex_destroy(&access->lock);
    pthread_mutex_destroy(&access->reload_lock);
    tide_mem_free(access);
}

/* ---- Who it is ---- */

/* The header Authorization, taken apart. */
struct shown {
    struct tide_slice token;
    struct tide_slice user, password;
    bool has_password;
    char room[1024]; /* Holds user and password. */
};

/* Decodes NAME:PASSWORD from base64. */
static bool decode_basic(struct tide_slice text, struct shown *out)
{
    uint8_t *bytes = (uint8_t *)out->room;
    const uint8_t *colon;
    int len;

    if (text.len == 0 || text.len % 4 != 0 || text.len / 4 * 3 > sizeof(out->room))
        return false;
    len = EVP_DecodeBlock(bytes, text.ptr, (int)text.len);
    for (size_t end = text.len; len > 0 && end > 0 && text.ptr[end - 1] == '='; end--)
        len--;
    colon = len > 0 ? memchr(bytes, ':', (size_t)len) : NULL;
    if (colon == NULL)
        return false;
    out->has_password = true;
    out->user = (struct tide_slice){bytes, (size_t)(colon - bytes)};
    out->password = (struct tide_slice){colon + 1, (size_t)len - out->user.len - 1};
    return true;
}

/* Returns the rest of a header value after a scheme such as "Basic", which may have any case. */
static bool has_scheme(struct tide_slice value, const char *scheme, struct tide_slice *rest)
{
    const size_t len = strlen(scheme);

    if (value.len <= len || value.ptr[len] != ' ')
        return false;
    for (size_t i = 0; i < len; i++)
        if ((value.ptr[i] | 0x20) != (scheme[i] | 0x20))
            return false;
    *rest = tide_slice_trim((struct tide_slice){value.ptr + len, value.len - len});
    return true;
}

/* InfluxDB's clients call bearer tokens "Token". For its version 1.8 they send NAME:PASSWORD as
 * the token, so a token with a colon may be either. */
static bool parse(struct tide_slice value, struct shown *out)
{
    struct tide_slice rest;
    size_t colon;

    if (has_scheme(value, "Basic", &rest))
        return decode_basic(rest, out);
    if (!has_scheme(value, "Token", &out->token))
        return has_scheme(value, "Bearer", &out->token);
    colon = tide_slice_find(out->token, TIDE_SLICE(":"));
    if (colon != SIZE_MAX) {
        out->has_password = true;
        out->user = (struct tide_slice){out->token.ptr, colon};
        out->password = (struct tide_slice){out->token.ptr + colon + 1, out->token.len - colon - 1};
    }
    return true;
}

static enum tide_err denied(struct tide_diag *diag, const char *why)
{
    tide_metric_add(&wrong, 1);
    return tide_diag_err(diag, TIDE_ERR_DENIED, "%s", why);
}

static int64_t mono_s(void)
{
    return tide_clock_mono_ms() / 1000;
}

/* Checks a password or a signed token. */
static enum tide_err check(struct tide_access *access, struct ward *ward,
                           const struct tide_credentials *credentials, const struct shown *shown,
                           struct tide_identity **out, struct tide_diag *diag)
{
    const struct tide__user *user = NULL;
    struct tide__verdict verdict = {.holds_s = FOR_EVER_S};
    enum tide_err err = TIDE_OK;

    if (shown->has_password) {
        user = tide__users_by_password(&ward->users, shown->user, shown->password);
        if (user != NULL)
            verdict.identity = tide__identity_ref(user->identity);
        else
            err = denied(diag, "wrong user name or password");
    } else {
        err = tide__jwt_check(ward->issuers, ward->settings.jwt_count, shown->token,
                              tide_clock_wall_ms() / 1000, &verdict, diag);
        tide_metric_add(&wrong, err == TIDE_ERR_DENIED);
    }
    if (err == TIDE_OK)
        tide__logins_add(ward->logins, credentials->authorization, verdict.identity,
                         mono_s() + verdict.holds_s);
    if (err == TIDE_OK || (err == TIDE_ERR_DENIED && !verdict.is_signed))
        tide__attempts_note(access->attempts, credentials->address, shown->user, err == TIDE_OK,
                            tide_clock_mono_ms());
    *out = verdict.identity;
    return err;
}

static enum tide_err may_guess(struct tide_access *access,
                               const struct tide_credentials *credentials, struct tide_slice user,
                               struct tide_diag *diag)
{
    if (tide__attempts_may(access->attempts, credentials->address, user, tide_clock_mono_ms()))
        return TIDE_OK;
    tide_metric_add(&slowed, 1);
    return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                         "too many wrong credentials were sent lately: wait some seconds");
}

/* Looks for a password among those that were right; *out stays NULL if it has to be checked. The
 * cache tells right from wrong as well as the hash does, so each lookup counts as a guess. While
 * one guess waits for its check, further ones wait behind it instead of asking the cache. */
static enum tide_err find_password(struct tide_access *access, struct ward *ward,
                                   const struct tide_credentials *credentials,
                                   struct tide_slice user, bool thorough,
                                   struct tide_identity **out, struct tide_diag *diag)
{
    const enum tide_err err = may_guess(access, credentials, user, diag);
    const int64_t now_ms = tide_clock_mono_ms();

    if (err != TIDE_OK ||
        (!thorough && tide__attempts_is_pending(access->attempts, credentials->address, user)))
        return err;
    *out = tide__logins_find(ward->logins, credentials->authorization, mono_s());
    if (*out != NULL)
        tide__attempts_note(access->attempts, credentials->address, user, true, now_ms);
    else if (!thorough)
        tide__attempts_begin(access->attempts, credentials->address, user, now_ms);
    return TIDE_OK;
}

static enum tide_err find(struct tide_access *access, struct ward *ward,
                          const struct tide_credentials *credentials, bool thorough,
                          struct tide_identity **out, struct tide_diag *diag)
{
    const struct tide__user *user;
    struct shown shown = {.has_password = false};
    enum tide_err err;

    if (credentials->authorization.len == 0) {
        user = tide__users_by_certificate(&ward->users, credentials->certificate);
        if (user == NULL)
            return denied(diag, "credentials are needed");
        *out = tide__identity_ref(user->identity);
        return TIDE_OK;
    }
    if (credentials->authorization.len > CREDENTIALS_BYTES_MAX)
        return denied(diag, "the header Authorization is too long");
    if (!parse(credentials->authorization, &shown))
        return denied(diag, "the header Authorization has neither Basic nor Bearer credentials");
    user = shown.token.len == 0 ? NULL : tide__users_by_token(&ward->users, shown.token);
    if (user != NULL) {
        *out = tide__identity_ref(user->identity);
        return TIDE_OK;
    }
    if (shown.has_password) {
        err = find_password(access, ward, credentials, shown.user, thorough, out, diag);
    } else { /* A signed token cannot be guessed, so one that was right is never delayed. */
        *out = tide__logins_find(ward->logins, credentials->authorization, mono_s());
        err = *out != NULL ? TIDE_OK : may_guess(access, credentials, shown.user, diag);
    }
    if (err == TIDE_OK && *out == NULL)
        err = thorough ? check(access, ward, credentials, &shown, out, diag) : TIDE_END;
    OPENSSL_cleanse(shown.room, sizeof(shown.room));
    return err;
}

static enum tide_err who(struct tide_access *access, const struct tide_credentials *credentials,
                         bool thorough, struct tide_identity **out, struct tide_diag *diag)
{
    struct ward *ward = current(access);
    enum tide_err err = TIDE_OK;

    *out = NULL;
    if (ward->users.count > 0 || ward->settings.jwt_count > 0)
        err = find(access, ward, credentials, thorough, out, diag);
    ward_unref(ward);
    return err;
}

enum tide_err tide_access_identify(struct tide_access *access,
                                   const struct tide_credentials *credentials,
                                   struct tide_identity **out, struct tide_diag *diag)
{
    return who(access, credentials, false, out, diag);
}

enum tide_err tide_access_login(struct tide_access *access,
                                const struct tide_credentials *credentials,
                                struct tide_identity **out, struct tide_diag *diag)
{
    return who(access, credentials, true, out, diag);
}

/* ---- What else the file says ---- */

const char *tide_access_challenge(struct tide_access *access)
{
    struct ward *ward = current(access);
    const bool has_passwords = ward->users.has_passwords;

    ward_unref(ward);
    return has_passwords ? "Basic realm=\"Tidemark\", charset=\"UTF-8\""
                         : "Bearer realm=\"Tidemark\"";
}

bool tide_access_has_room(struct tide_access *access)
{
    struct ward *ward = current(access);
    const int64_t interval_ns = ward->settings.rate_interval_ns;
    const int64_t burst_ns = interval_ns * ((int64_t)ward->settings.rate_burst - 1);
    const int64_t now_ns = tide_clock_mono_ns();
    int64_t before = atomic_load_explicit(&access->rate_ns, memory_order_relaxed), begin;

    ward_unref(ward);
    if (interval_ns == 0)
        return true;
    do {
        begin = before > now_ns ? before : now_ns;
        if (begin - now_ns > burst_ns)
            return false;
    } while (!atomic_compare_exchange_weak(&access->rate_ns, &before, begin + interval_ns));
    return true;
}

void tide_access_headers(struct tide_access *access, struct tide_slice present,
                         struct tide_buf *out)
{
    struct ward *ward = current(access);
    struct tide_slice rest = ward->settings.headers;

    while (rest.len > 0) {
        const size_t len = tide_slice_find(rest, TIDE_SLICE("\r\n")) + 2;
        const size_t name = tide_slice_find(rest, TIDE_SLICE(":"));

        if (tide_slice_find(present, (struct tide_slice){rest.ptr, name + 1}) == SIZE_MAX)
            tide_buf_add(out, rest.ptr, len);
        rest = (struct tide_slice){rest.ptr + len, rest.len - len};
    }
    ward_unref(ward);
}

/* ---- TLS ---- */

bool tide_access_has_tls(struct tide_access *access)
{
    struct ward *ward = current(access);
    const bool has_tls = ward->tls.ctx != NULL;

    ward_unref(ward);
    return has_tls;
}

SSL *tide_access_tls_new(struct tide_access *access, bool is_http2)
{
    struct ward *ward = current(access);
    SSL *connection = ward->tls.ctx != NULL ? tide__tls_session(&ward->tls, is_http2) : NULL;

    ward_unref(ward);
    return connection;
}

bool tide_access_admits(struct tide_access *access, SSL *connection, struct tide_access_peer *peer)
{
    struct ward *ward = current(access);
    bool admits = true;

    if (peer->version != ward->version) {
        tide_buf_reset(&peer->names);
        admits = ward->tls.ctx == NULL ||
                 (connection != NULL && tide__tls_admits(&ward->tls, connection, &peer->names));
        peer->version = admits ? ward->version : 0;
    }
    ward_unref(ward);
    return admits;
}
