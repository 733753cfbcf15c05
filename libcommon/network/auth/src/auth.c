#include "auth_private.h"

#include "tide/base/ascii.h"
#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/text.h"
#include "tide/base/user_text.h"
#include "tide/base/worker.h"

#include <openssl/crypto.h>

#define WATCH_MS 1000
#define CREDENTIALS_BYTES_MAX 16384u
/* How long a password that was right stays so: until the file changes. */
#define FOR_EVER_S (INT64_MAX / 2)
#define WRONG_PASSWORD "wrong user name or password"

TIDE_GAUGE(invalid, "tide_auth_config_invalid", "",
           "1 if the web configuration file was invalid when it was last read, else 0.");
TIDE_COUNTER(wrong, "tide_auth_failures_total", "reason=\"invalid_credentials\"",
             "Requests that failed authentication, by reason.");
TIDE_COUNTER(slowed, "tide_auth_failures_total", "reason=\"too_many_attempts\"",
             "Requests that failed authentication, by reason.");

/* The settings of one version of the file. Immutable except for the two caches. */
struct state {
    atomic_uint refs;
    struct tide_arena *arena;
    struct tide__settings settings;
    struct tide__tls tls;
    uint64_t version; /* From 1, higher with each change. */
    struct tide__users users;
    struct tide__issuer *issuers; /* settings.jwt_count items. */
    struct tide__login_cache *logins;
    /* The guesses that were wrong, each with the identity `nobody`. Repeating one tells nothing
     * new, so it does not count. Otherwise a client with a secret that was withdrawn would lock out
     * those with the new one. */
    struct tide__login_cache *wrong_guesses;
    struct tide_identity *nobody;
};

struct tide_auth {
    char *path;
    tide_auth_downloader download; /* May be NULL. */
    struct tide__login_throttle *throttle;
    struct tide_worker *worker;
    atomic_int_fast64_t rate_ns; /* When the requests so far will have used up their share. */

    pthread_mutex_t reload_lock; /* One reload at a time. Guards `files`. */
    struct tide__files *files;   /* The files that were read last. */

    pthread_mutex_t lock; /* Guards `state`; no lock else is taken under it. */
    struct state *state;
};

/* ---- One version of the file ---- */

static void state_unref(struct state *state)
{
    if (state == NULL || atomic_fetch_sub_explicit(&state->refs, 1, memory_order_acq_rel) > 1)
        return;
    tide__tls_deinit(&state->tls);
    tide__login_cache_free(state->logins);
    tide__login_cache_free(state->wrong_guesses);
    tide_identity_unref(state->nobody);
    tide__users_deinit(&state->users);
    for (size_t i = 0; i < state->settings.jwt_count && state->issuers != NULL; i++) {
        tide__keys_deinit(&state->issuers[i].keys);
        tide__provider_unref(state->issuers[i].provider);
    }
    tide_arena_free(state->arena);
    tide_mem_free(state);
}

/* Returns whether a text is what issuers publish. With it as a secret, anybody could sign. */
static bool is_public(struct tide_slice text)
{
    return tide_slice_starts(text, TIDE_SLICE("-----BEGIN ")) ||
           tide_slice_find(text, TIDE_SLICE("\"keys\"")) != SIZE_MAX;
}

/* An issuer may sign with the text of the file, or with its bytes, which may be random ones. So
 * both are keys. */
static enum tide_err read_secret(struct tide_slice file, struct tide_arena *arena,
                                 struct tide__keys *out, struct tide_diag *diag)
{
    const struct tide_slice bytes = tide_slice_trim(file);
    struct tide_slice text = file;
    const char *why = tide_user_text(&text);

    /* Random bytes can begin like UTF-16, but do not go on like it. */
    if (why != NULL && file.len > 5 && file.ptr[2] * file.ptr[3] + file.ptr[4] * file.ptr[5] == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "%s", why);
    while (text.len > 0 && tide_is_one_of(text.ptr[text.len - 1], "\r\n"))
        text.len--;
    text = tide_slice_trim(text);
    if (is_public(text))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the file holds a PEM key or a JWK set, not a secret: use keys_file");
    if (bytes.len < TIDE__DIGEST_BYTES)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the secret has less than %u bytes",
                             TIDE__DIGEST_BYTES);
    out->list = tide_arena_new_array(arena, 2, sizeof(*out->list));
    if (out->list == NULL)
        return TIDE_ERR_NO_MEMORY;
    out->list[0].secret = tide_arena_copy(arena, bytes);
    out->list[1].secret = tide_arena_copy(arena, text);
    if (out->list[0].secret.len != bytes.len || out->list[1].secret.len != text.len)
        return TIDE_ERR_NO_MEMORY;
    out->count = text.len < bytes.len && text.len >= TIDE__DIGEST_BYTES ? 2 : 1;
    return TIDE_OK;
}

static enum tide_err read_keys(struct state *state, struct tide__files *files, size_t i,
                               struct tide_diag *diag)
{
    const struct tide__jwt_settings *settings = &state->settings.jwts[i];
    struct tide__issuer *issuer = &state->issuers[i];
    const bool has_secret = settings->secret_file.len > 0;
    const struct tide_slice path = has_secret ? settings->secret_file : settings->keys_file;
    struct tide_buf text = {0};
    struct tide_diag cause = {{0}};
    enum tide_err err = tide__files_read(files, path, &text, &cause);

    issuer->settings = settings;
    if (err == TIDE_OK && has_secret) {
        err = read_secret(tide_buf_view(&text), state->arena, &issuer->keys, &cause);
    } else if (err == TIDE_OK) {
        struct tide_slice keys = tide_buf_view(&text);
        const char *why = tide_user_text(&keys);

        err = why != NULL ? tide_diag_err(&cause, TIDE_ERR_INVALID, "%s", why)
                          : tide__keys_read(keys, state->arena, &issuer->keys, &cause);
    }
    if (text.len > 0)
        OPENSSL_cleanse(text.ptr, text.len);
    tide_buf_deinit(&text);
    return err == TIDE_OK ? TIDE_OK
                          : tide_diag_err(diag, err, "jwt: %s: %.*s: %s",
                                          has_secret ? "secret_file" : "keys_file",
                                          TIDE_SLICE_ARGS(path), cause.text);
}

/* Keeps the provider of the previous version of the file, whose keys are known even if it is down.
 * auth is NULL if the file is only checked. */
static enum tide_err follow_provider(const struct tide_auth *auth, struct state *state,
                                     struct tide__files *files, size_t i, struct tide_diag *diag)
{
    const struct tide__jwt_settings *jwt = &state->settings.jwts[i];
    const struct state *before = auth == NULL ? NULL : auth->state;
    struct tide__provider *provider = NULL;
    struct tide_buf ca = {0};
    const enum tide_err err =
        jwt->ca_file.len == 0 ? TIDE_OK : tide__files_read(files, jwt->ca_file, &ca, diag);

    if (err == TIDE_OK) {
        provider = tide__provider_find(state->issuers, i, jwt->issuer, tide_buf_view(&ca));
        if (provider == NULL && before != NULL)
            provider = tide__provider_find(before->issuers, before->settings.jwt_count, jwt->issuer,
                                           tide_buf_view(&ca));
        if (provider == NULL)
            provider = tide__provider_new(jwt->issuer, tide_buf_view(&ca),
                                          auth == NULL ? NULL : auth->download);
    }
    state->issuers[i] = (struct tide__issuer){.settings = jwt, .provider = provider};
    tide_buf_deinit(&ca);
    return err == TIDE_OK && provider == NULL ? TIDE_ERR_NO_MEMORY : err;
}

static enum tide_err fill(const struct tide_auth *auth, struct state *state, const char *path,
                          struct tide__files *files, struct tide_diag *diag)
{
    struct tide_buf text = {0};
    enum tide_err err = tide__files_read(files, tide_slice_str(path), &text, diag);

    if (err == TIDE_OK)
        err = tide__settings_read(tide_buf_view(&text), state->arena, &state->settings, diag);
    tide_buf_deinit(&text);
    if (err == TIDE_OK && state->settings.has_tls)
        err = tide__tls_init(&state->settings.tls, files, &state->tls, diag);
    if (err == TIDE_OK)
        err = tide__users_new(&state->settings, state->arena, &state->users, diag);
    if (err != TIDE_OK)
        return err;
    state->issuers =
        tide_arena_new_array(state->arena, state->settings.jwt_count + 1, sizeof(*state->issuers));
    state->logins = tide__login_cache_new();
    state->wrong_guesses = tide__login_cache_new();
    state->nobody =
        tide__identity_new(TIDE_SLICE(""), 0, &(struct tide_yaml_strings){0}, TIDE_SLICE(""));
    if (state->issuers == NULL || state->logins == NULL || state->wrong_guesses == NULL ||
        state->nobody == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < state->settings.jwt_count && err == TIDE_OK; i++)
        err = state->settings.jwts[i].oidc_discovery ? follow_provider(auth, state, files, i, diag)
                                                     : read_keys(state, files, i, diag);
    return err;
}

static enum tide_err state_new(const struct tide_auth *auth, const char *path,
                               struct tide__files *files, struct state **out,
                               struct tide_diag *diag)
{
    struct state *state = tide_mem_new(sizeof(*state));
    struct tide_diag cause = {{0}};
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    if (state == NULL)
        return TIDE_ERR_NO_MEMORY;
    atomic_init(&state->refs, 1);
    state->arena = tide_arena_new(0);
    if (state->arena != NULL)
        err = fill(auth, state, path, files, &cause);
    if (err == TIDE_OK) {
        *out = state;
        return TIDE_OK;
    }
    state_unref(state);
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

static struct state *current(struct tide_auth *auth)
{
    struct state *state;

    pthread_mutex_lock(&auth->lock);
    state = auth->state;
    atomic_fetch_add_explicit(&state->refs, 1, memory_order_relaxed);
    pthread_mutex_unlock(&auth->lock);
    return state;
}

static bool has_identities(const struct state *state)
{
    return state->users.count > 0 || state->settings.jwt_count > 0;
}

/* Returns whether the settings keep strangers out: by users, or by certificates of clients. */
static bool requires_auth(const struct state *state)
{
    return has_identities(state) || (state->tls.ctx != NULL && tide__tls_needs_client(&state->tls));
}

bool tide_auth_is_required(struct tide_auth *auth)
{
    struct state *state = auth == NULL ? NULL : current(auth);
    const bool is_required = state != NULL && requires_auth(state);

    state_unref(state);
    return is_required;
}

/* Without identities, each certificate of the authority has all rights. */
static bool opens_access(const struct state *before, const struct state *after)
{
    return (requires_auth(before) && !requires_auth(after)) ||
           (has_identities(before) && !has_identities(after));
}

/* Reads the file. After an error the old settings stay in force. They also do if the file has
 * become empty, or ends early, while it is being written or because the disk is full: that must not
 * disable authentication. */
static enum tide_err load_locked(struct tide_auth *auth, struct tide_diag *diag)
{
    struct tide__files *files = files_new(auth->path);
    struct state *state = NULL, *before;
    enum tide_err err;

    if (files == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = state_new(auth, auth->path, files, &state, diag);
    TIDE_ASSERT(err != TIDE_OK || state != NULL);
    if (err == TIDE_OK && auth->state != NULL && opens_access(auth->state, state)) {
        state_unref(state);
        err = tide_diag_err(diag, TIDE_ERR_INVALID,
                            "%s: the file no longer has users or requires client certificates: "
                            "disabling authentication requires a restart",
                            auth->path);
    }
    files_free(auth->files);
    auth->files = files;
    tide_metric_set(&invalid, err != TIDE_OK);
    if (err != TIDE_OK)
        return err;
    pthread_mutex_lock(&auth->lock);
    before = auth->state;
    state->version = before == NULL ? 1 : before->version + 1;
    auth->state = state;
    pthread_mutex_unlock(&auth->lock);
    state_unref(before);
    return TIDE_OK;
}

static int64_t watch(void *context)
{
    struct tide_auth *auth = context;
    struct tide_diag diag = {{0}};
    enum tide_err err;

    pthread_mutex_lock(&auth->reload_lock);
    if (auth->files != NULL && tide__files_changed(auth->files)) {
        err = load_locked(auth, &diag);
        if (err == TIDE_OK)
            tide_log(TIDE_LOG_INFO, "access", "reloaded the web configuration", "file=%s",
                     auth->path);
        else
            tide_log(TIDE_LOG_ERROR, "access",
                     "the web configuration is invalid, keeping the old one", "error=%s",
                     diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    }
    pthread_mutex_unlock(&auth->reload_lock);
    return WATCH_MS;
}

enum tide_err tide_auth_reload(struct tide_auth *auth, struct tide_diag *diag)
{
    enum tide_err err;

    pthread_mutex_lock(&auth->reload_lock);
    err = load_locked(auth, diag);
    pthread_mutex_unlock(&auth->reload_lock);
    return err;
}

enum tide_err tide_auth_check(const char *path, struct tide_diag *diag)
{
    struct tide__files *files = files_new(path);
    struct state *state = NULL;
    enum tide_err err =
        files == NULL ? TIDE_ERR_NO_MEMORY : state_new(NULL, path, files, &state, diag);

    state_unref(state);
    files_free(files);
    return err;
}

enum tide_err tide_auth_open(const char *path, struct tide_auth **out, struct tide_diag *diag)
{
    return tide_auth_open_with_oidc(path, NULL, out, diag);
}

enum tide_err tide_auth_open_with_oidc(const char *path, tide_auth_downloader download,
                                       struct tide_auth **out, struct tide_diag *diag)
{
    struct tide_auth *auth = tide_mem_new(sizeof(*auth));
    enum tide_err err;

    if (auth == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&auth->reload_lock, NULL);
    pthread_mutex_init(&auth->lock, NULL);
    auth->throttle = tide__login_throttle_new();
    auth->download = download;
    auth->path = tide_strdup(path);
    err = auth->path == NULL || auth->throttle == NULL ? TIDE_ERR_NO_MEMORY
                                                       : tide_auth_reload(auth, diag);
    if (err == TIDE_OK)
        err = tide_worker_new(watch, auth, 1, &auth->worker);
    if (err == TIDE_OK)
        *out = auth;
    else
        tide_auth_close(auth);
    return err;
}

void tide_auth_close(struct tide_auth *auth)
{
    if (auth == NULL)
        return;
    tide_worker_free(auth->worker);
    state_unref(auth->state);
    files_free(auth->files);
    tide__login_throttle_free(auth->throttle);
    tide_mem_free(auth->path);
    pthread_mutex_destroy(&auth->lock);
    pthread_mutex_destroy(&auth->reload_lock);
    tide_mem_free(auth);
}

/* ---- Who it is ---- */

/* The header Authorization, taken apart. */
struct header {
    struct tide_slice token;
    struct tide_slice user, password;
    bool has_password;
    char room[1024]; /* Holds user and password. */
};

/* Decodes NAME:PASSWORD from base64. */
static bool decode_basic(struct tide_slice text, struct header *out)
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
static bool parse(struct tide_slice value, struct header *out)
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

static bool was_wrong(struct state *state, const struct tide_credentials *credentials)
{
    struct tide_identity *found =
        tide__login_cache_find(state->wrong_guesses, credentials->authorization, mono_s());
    const bool is_found = found != NULL;

    tide_identity_unref(found);
    return is_found;
}

/* Counts a guess that was wrong, unless it has been made before. */
static void count_wrong(struct tide_auth *auth, struct state *state,
                        const struct tide_credentials *credentials, struct tide_slice user)
{
    const bool is_new = !was_wrong(state, credentials);

    if (is_new)
        tide__login_cache_add(state->wrong_guesses, credentials->authorization, state->nobody,
                              FOR_EVER_S);
    /* A guess that was paid for in advance must not stay pending. */
    if (is_new || tide__login_throttle_is_pending(auth->throttle, credentials->address, user))
        tide__login_throttle_record(auth->throttle, credentials->address, user, false,
                                    tide_clock_mono_ms());
}

/* Checks a password or a signed token. */
static enum tide_err check(struct tide_auth *auth, struct state *state,
                           const struct tide_credentials *credentials, const struct header *header,
                           struct tide_identity **out, struct tide_diag *diag)
{
    const struct tide__user *user = NULL;
    struct tide__jwt_result verdict = {.valid_s = FOR_EVER_S};
    enum tide_err err = TIDE_OK;

    if (header->has_password) {
        user = tide__users_by_password(&state->users, header->user, header->password);
        if (user != NULL)
            verdict.identity = tide__identity_ref(user->identity);
        else
            err = denied(diag, WRONG_PASSWORD);
    } else {
        err = tide__jwt_check(state->issuers, state->settings.jwt_count, header->token,
                              tide_clock_wall_ms() / 1000, &verdict, diag);
        tide_metric_add(&wrong, err == TIDE_ERR_DENIED);
    }
    if (err == TIDE_OK) {
        tide__login_cache_add(state->logins, credentials->authorization, verdict.identity,
                              mono_s() + verdict.valid_s);
        tide__login_throttle_record(auth->throttle, credentials->address, header->user, true,
                                    tide_clock_mono_ms());
    } else if (err == TIDE_ERR_DENIED && !verdict.is_signed && !verdict.names_provider) {
        count_wrong(auth, state, credentials, header->user);
    }
    *out = verdict.identity;
    return err;
}

static enum tide_err may_attempt(struct tide_auth *auth, const struct tide_credentials *credentials,
                                 struct tide_slice user, struct tide_diag *diag)
{
    if (tide__login_throttle_allows(auth->throttle, credentials->address, user,
                                    tide_clock_mono_ms()))
        return TIDE_OK;
    tide_metric_add(&slowed, 1);
    return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                         "too many failed login attempts: retry in a few seconds");
}

/* Looks for a password among those that were right; *out stays NULL if it has to be checked. The
 * cache distinguishes right from wrong passwords as well as the hash does, so each lookup counts as
 * a guess. While one guess waits for its check, further ones wait behind it instead of using the
 * cache. */
static enum tide_err find_password(struct tide_auth *auth, struct state *state,
                                   const struct tide_credentials *credentials,
                                   struct tide_slice user, bool thorough,
                                   struct tide_identity **out, struct tide_diag *diag)
{
    const int64_t now_ms = tide_clock_mono_ms();
    enum tide_err err;

    if (was_wrong(state, credentials)) {
        if (thorough)
            count_wrong(auth, state, credentials, user);
        return denied(diag, WRONG_PASSWORD);
    }
    err = may_attempt(auth, credentials, user, diag);
    if (err != TIDE_OK ||
        (!thorough && tide__login_throttle_is_pending(auth->throttle, credentials->address, user)))
        return err;
    *out = tide__login_cache_find(state->logins, credentials->authorization, mono_s());
    if (*out != NULL)
        tide__login_throttle_record(auth->throttle, credentials->address, user, true, now_ms);
    else if (!thorough)
        tide__login_throttle_begin(auth->throttle, credentials->address, user, now_ms);
    return TIDE_OK;
}

/* Returns the user whose token a header has, or NULL. A token also serves as the password of its
 * user, because browsers can send nothing else. */
static const struct tide__user *find_token(const struct state *state, const struct header *header)
{
    const struct tide__user *user =
        header->token.len == 0 ? NULL : tide__users_by_token(&state->users, header->token);

    if (user != NULL || header->password.len == 0)
        return user;
    user = tide__users_by_token(&state->users, header->password);
    return user != NULL && tide_slice_eq(user->settings->username, header->user) ? user : NULL;
}

static enum tide_err find(struct tide_auth *auth, struct state *state,
                          const struct tide_credentials *credentials, bool thorough,
                          struct tide_identity **out, struct tide_diag *diag)
{
    const struct tide__user *user;
    struct header header = {.has_password = false};
    enum tide_err err;

    if (credentials->authorization.len == 0) {
        user = tide__users_by_certificate(&state->users, credentials->certificate);
        if (user == NULL)
            return denied(diag, "authentication is required");
        *out = tide__identity_ref(user->identity);
        return TIDE_OK;
    }
    if (credentials->authorization.len > CREDENTIALS_BYTES_MAX)
        return denied(diag, "the header Authorization is too long");
    if (!parse(credentials->authorization, &header))
        return denied(diag, "the header Authorization has neither Basic nor Bearer credentials");
    user = find_token(state, &header);
    if (user != NULL) {
        *out = tide__identity_ref(user->identity);
        err = TIDE_OK;
    } else if (header.has_password) {
        err = find_password(auth, state, credentials, header.user, thorough, out, diag);
    } else { /* A signed token cannot be guessed, so one that was right is never delayed. */
        *out = tide__login_cache_find(state->logins, credentials->authorization, mono_s());
        err = *out != NULL ? TIDE_OK : may_attempt(auth, credentials, header.user, diag);
    }
    if (err == TIDE_OK && *out == NULL)
        err = thorough ? check(auth, state, credentials, &header, out, diag) : TIDE_END;
    OPENSSL_cleanse(header.room, sizeof(header.room));
    return err;
}

static enum tide_err authenticate(struct tide_auth *auth,
                                  const struct tide_credentials *credentials, bool thorough,
                                  struct tide_identity **out, struct tide_diag *diag)
{
    struct state *state = current(auth);
    enum tide_err err = TIDE_OK;

    *out = NULL;
    if (state->users.count > 0 || state->settings.jwt_count > 0)
        err = find(auth, state, credentials, thorough, out, diag);
    state_unref(state);
    return err;
}

enum tide_err tide_auth_identify(struct tide_auth *auth, const struct tide_credentials *credentials,
                                 struct tide_identity **out, struct tide_diag *diag)
{
    return authenticate(auth, credentials, false, out, diag);
}

enum tide_err tide_auth_login(struct tide_auth *auth, const struct tide_credentials *credentials,
                              struct tide_identity **out, struct tide_diag *diag)
{
    return authenticate(auth, credentials, true, out, diag);
}

/* ---- What else the file says ---- */

enum tide_err tide_auth_find_user(struct tide_auth *auth, struct tide_slice name,
                                  struct tide_identity **out, struct tide_diag *diag)
{
    struct state *state = auth == NULL ? NULL : current(auth);
    const bool has_logins =
        state != NULL && (state->users.count > 0 || state->settings.jwt_count > 0);
    const struct tide__user *user =
        has_logins && name.len > 0 ? tide__users_by_name(&state->users, name) : NULL;

    *out = user == NULL ? NULL : tide__identity_ref(user->identity);
    state_unref(state);
    if (name.len == 0 && has_logins)
        return tide_diag_err(diag, TIDE_ERR_FORBIDDEN,
                             "there were no users then, but now there are");
    if (name.len > 0 && *out == NULL)
        return tide_diag_err(diag, TIDE_ERR_FORBIDDEN,
                             "user \"%.*s\" is not in the web configuration of this process",
                             TIDE_SLICE_ARGS(name));
    return TIDE_OK;
}

const char *tide_auth_challenge(struct tide_auth *auth)
{
    struct state *state = current(auth);
    /* With single sign-on, a browser must not ask people for the token of a program. */
    const bool asks_people = state->users.passwords_max > 0 ||
                             (state->users.token_count > 0 && state->settings.jwt_count == 0);

    state_unref(state);
    return asks_people ? "Basic realm=\"Tidemark\", charset=\"UTF-8\""
                       : "Bearer realm=\"Tidemark\"";
}

bool tide_auth_rate_limit_allows(struct tide_auth *auth)
{
    struct state *state = current(auth);
    const int64_t interval_ns = state->settings.rate_interval_ns;
    const int64_t burst_ns = interval_ns * ((int64_t)state->settings.rate_burst - 1);
    const int64_t now_ns = tide_clock_mono_ns();
    int64_t before = atomic_load_explicit(&auth->rate_ns, memory_order_relaxed), begin;

    state_unref(state);
    if (interval_ns == 0)
        return true;
    do {
        begin = before > now_ns ? before : now_ns;
        if (begin - now_ns > burst_ns)
            return false;
    } while (!atomic_compare_exchange_weak(&auth->rate_ns, &before, begin + interval_ns));
    return true;
}

void tide_auth_headers(struct tide_auth *auth, struct tide_slice present, struct tide_buf *out)
{
    struct state *state = current(auth);
    struct tide_slice rest = state->settings.headers;

    while (rest.len > 0) {
        const size_t len = tide_slice_find(rest, TIDE_SLICE("\r\n")) + 2;
        const size_t name = tide_slice_find(rest, TIDE_SLICE(":"));

        if (tide_slice_find(present, (struct tide_slice){rest.ptr, name + 1}) == SIZE_MAX)
            tide_buf_add(out, rest.ptr, len);
        rest = (struct tide_slice){rest.ptr + len, rest.len - len};
    }
    state_unref(state);
}

/* ---- TLS ---- */

bool tide_auth_has_tls(struct tide_auth *auth)
{
    struct state *state = current(auth);
    const bool has_tls = state->tls.ctx != NULL;

    state_unref(state);
    return has_tls;
}

SSL *tide_auth_tls_new(struct tide_auth *auth, bool is_http2)
{
    struct state *state = current(auth);
    SSL *connection = state->tls.ctx != NULL ? tide__tls_session(&state->tls, is_http2) : NULL;

    state_unref(state);
    return connection;
}

bool tide_auth_admits(struct tide_auth *auth, SSL *connection, struct tide_auth_peer *peer)
{
    struct state *state = current(auth);
    bool admits = true;

    if (peer->version != state->version) {
        tide_buf_reset(&peer->names);
        admits = state->tls.ctx == NULL ||
                 (connection != NULL && tide__tls_admits(&state->tls, connection, &peer->names));
        peer->version = admits ? state->version : 0;
    }
    state_unref(state);
    return admits;
}
