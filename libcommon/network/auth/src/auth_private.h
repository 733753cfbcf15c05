/* The structure of this library:
 *
 *   struct tide_auth         one per process; counts failed logins (login_throttle.c)
 *     struct state           one version of the file; immutable, replaced as a whole
 *       users.c              passwords, tokens and certificates of users
 *       jwt.c, jwt_keys.c        signed tokens and the keys that check them
 *       tls_config.c                certificates of the server
 *       login_cache.c        checked credentials, so that each password is hashed once
 *   user_file.c            edits the users in the text of a file
 */
#ifndef TIDE_AUTH_AUTH_PRIVATE_H
#define TIDE_AUTH_AUTH_PRIVATE_H

#include "tide/auth/delegation.h"
#include "tide/auth/label_policy.h"
#include "tide/auth/oidc.h"
#include "tide/codec/yaml.h"
#include "tide/tls/tls.h"

#include <openssl/evp.h>
#include <openssl/ssl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/stat.h>

#define TIDE__DIGEST_BYTES 32u /* SHA-256. */

/* ---- identity.c ---- */

struct tide_identity {
    atomic_uint refs;
    uint32_t rights;
    enum tide_policy_header policy_header;
    bool all_tenants;
    bool is_user; /* It is in the file, and not from a signed token. */
    struct tide_slice name;
    struct tide_slice policy;   /* Encoded by tide_policy_encode(), or empty. */
    struct tide_slice *tenants; /* The texts follow in the same memory. */
    size_t tenant_count;
};
/* Copies all. "*" among the tenants stands for all tenants. Returns NULL if there is no memory. */
struct tide_identity *tide__identity_new(struct tide_slice name, uint32_t rights,
                                         const struct tide_yaml_strings *tenants,
                                         struct tide_slice policy);
/* Returns a copy of the holder of a token with another policy, or NULL if there is no memory. */
struct tide_identity *tide__identity_with_policy(const struct tide_identity *identity,
                                                 struct tide_slice policy);
bool tide__identity_has_tenants_of(const struct tide_identity *identity,
                                   const struct tide_identity *other);
struct tide_identity *tide__identity_ref(struct tide_identity *identity);
/* Reads names of rights, such as "read". Returns false for an unknown one. */
bool tide__right_add(struct tide_slice name, uint32_t *rights);

/* ---- web_config.c: the file ---- */

struct tide__tls_settings {
    struct tide_tls_config config; /* Its CA is client_ca. Paths are as the file has them. */
    struct tide_slice client_auth_type, min_version, max_version;
    struct tide_yaml_strings client_allowed_sans, cipher_suites, curve_preferences;
    bool prefer_server_cipher_suites;
};

/* With two secrets of a kind, one can be replaced without a gap. */
#define TIDE__SECRETS_MAX 2u

struct tide__user_settings {
    struct tide_slice username;
    /* Each has at most TIDE__SECRETS_MAX items, the oldest first. */
    struct tide_yaml_strings password;     /* bcrypt. */
    struct tide_yaml_strings bearer_token; /* SHA-256 in hexadecimal digits. */
    struct tide_slice certificate;         /* A name in a client certificate. */
    struct tide_yaml_strings tenants;
    struct tide_slice selectors; /* An encoded policy, or empty. */
    uint32_t rights;
    enum tide_policy_header label_policy_header;
};

struct tide__jwt_settings {
    struct tide_slice keys_file, secret_file, issuer, audience, tenants_claim, rights_claim;
    struct tide_slice ca_file, username_claim, groups_claim, group, selectors_claim;
    struct tide_yaml_strings tenants; /* For tokens without the claim, like the next two. */
    struct tide_slice selectors;      /* An encoded policy, or empty. */
    uint32_t rights;
    bool oidc_discovery;
};

struct tide__settings {
    struct tide__tls_settings tls;
    bool has_tls;
    struct tide_slice headers; /* Lines that end in CR LF. */
    struct tide__user_settings *users;
    size_t user_count;
    struct tide__jwt_settings *jwts;
    size_t jwt_count;
    int64_t rate_interval_ns; /* 0: no limit. */
    uint32_t rate_burst;
};
/* Reads and checks the text of a file. All slices are in arena. Errors with diag: TIDE_ERR_INVALID,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__settings_read(struct tide_slice text,
                                                    struct tide_arena *arena,
                                                    struct tide__settings *out,
                                                    struct tide_diag *diag);

/* ---- watched_files.c: files that are read, and whether they have changed ---- */

#define TIDE__FILES_MAX 256u

struct tide__file {
    char *path; /* In the arena. */
    struct stat seen;
    bool exists;
};
struct tide__files {
    struct tide_arena *arena;
    const char *main_path; /* Relative paths begin in its folder. */
    struct tide__file list[TIDE__FILES_MAX];
    size_t count;
};
/* Remembers the state of a file that is about to be read, and gets the path by which to open it,
 * which is in the arena. Errors with diag: TIDE_ERR_INVALID, there are too many files;
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__files_watch(struct tide__files *files, struct tide_slice path,
                                                  const char **resolved, struct tide_diag *diag);
/* Reads a file and remembers its state. The caller owns out. Errors with diag: those of
 * tide_file_read(); TIDE_ERR_INVALID, there are too many files. */
TIDE_CHECK_RESULT enum tide_err tide__files_read(struct tide__files *files, struct tide_slice path,
                                                 struct tide_buf *out, struct tide_diag *diag);
bool tide__files_changed(const struct tide__files *files);

/* ---- tls_config.c ---- */

struct tide__tls {
    SSL_CTX *ctx; /* NULL: connections are plain. */
};
/* The caller calls tide__tls_deinit(), also after an error. */
TIDE_CHECK_RESULT enum tide_err tide__tls_init(const struct tide__tls_settings *settings,
                                               struct tide__files *files, struct tide__tls *out,
                                               struct tide_diag *diag);
void tide__tls_deinit(struct tide__tls *tls);
/* Returns whether clients need a certificate that client_ca has signed. */
bool tide__tls_needs_client(const struct tide__tls *tls);
/* Returns the session for a new connection, or NULL if there is no memory. */
SSL *tide__tls_session(const struct tide__tls *tls, bool is_http2);
/* Returns whether these settings admit the client of a connection, which may have been opened with
 * others. Appends the names in its certificate if that is verified, each followed by a NUL. */
bool tide__tls_admits(const struct tide__tls *tls, SSL *connection, struct tide_buf *names);

/* ---- jwt_keys.c: keys that check signatures ---- */

struct tide__key {
    struct tide_slice id; /* "kid" of a JWK; empty if it has none. */
    EVP_PKEY *public_key; /* RSA, P-256 or Ed25519. NULL: an HMAC key. */
    struct tide_slice secret;
};
struct tide__keys {
    struct tide__key *list;
    size_t count;
};
/* Reads a JWK set, or a public key in PEM. Errors with diag: TIDE_ERR_INVALID, TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err tide__keys_read(struct tide_slice text, struct tide_arena *arena,
                                                struct tide__keys *out, struct tide_diag *diag);
void tide__keys_deinit(struct tide__keys *keys);
/* Decodes base64url without padding into arena. Returns false if it is malformed. */
bool tide__base64url(struct tide_slice text, struct tide_arena *arena, struct tide_slice *out);

/* ---- jwt.c ---- */

struct tide__issuer {
    const struct tide__jwt_settings *settings;
    struct tide__keys keys;
    struct tide__provider *provider; /* Has the keys instead. NULL: they are from a file. */
};
struct tide__jwt_result {
    struct tide_identity *identity; /* Owned by the caller. */
    int64_t valid_s;                /* It holds for this long. */
    bool is_signed; /* By a configured key. Set after errors, too: such a token does not count as a
                       guess. */
    /* It names an OpenID provider, whose keys nobody can guess. Sessions outlive a withdrawn key,
     * and as guesses they would lock out everybody behind the same proxy. */
    bool names_provider;
};
/* Checks a signed token at the time now_s. Errors with diag: TIDE_ERR_DENIED, TIDE_ERR_NO_MEMORY;
 * TIDE_ERR_UNAVAILABLE, no key of its OpenID provider is known. */
TIDE_CHECK_RESULT enum tide_err tide__jwt_check(const struct tide__issuer *issuers, size_t count,
                                                struct tide_slice token, int64_t now_s,
                                                struct tide__jwt_result *out,
                                                struct tide_diag *diag);

/* ---- oidc.c: an OpenID provider, which versions of the file share. Threads: any. ---- */

/* Returns whether a URL uses HTTPS or stays on this machine. */
bool tide__is_secure_url(struct tide_slice url);
/* Starts to follow a provider, unless download is NULL. Returns NULL if there is no memory. */
struct tide__provider *tide__provider_new(struct tide_slice issuer, struct tide_slice ca,
                                          tide_auth_downloader download);
/* Returns a new reference to the provider with these settings, or NULL. */
struct tide__provider *tide__provider_find(const struct tide__issuer *issuers, size_t count,
                                           struct tide_slice issuer, struct tide_slice ca);
void tide__provider_unref(struct tide__provider *provider); /* NULL is allowed. */
/* Downloads the keys again, unless that was just done. Blocks for up to two seconds. */
void tide__provider_refresh(struct tide__provider *provider);
/* Returns the keys, which are valid until tide__provider_unlock(). */
const struct tide__keys *tide__provider_lock(struct tide__provider *provider);
void tide__provider_unlock(struct tide__provider *provider);

/* ---- users.c ---- */

struct tide__user {
    const struct tide__user_settings *settings;
    struct tide_identity *identity;
};
struct tide__token {
    uint8_t digest[TIDE__DIGEST_BYTES];
    const struct tide__user *user;
};
struct tide__users {
    struct tide__user *list; /* By rising name. */
    size_t count;
    struct tide__token *tokens;               /* By rising digest. */
    const struct tide__user **by_certificate; /* The users with one, by its name. */
    size_t token_count, certificate_count;
    char unknown[64];     /* A hash that no password has, as costly as the costliest of a user. */
    size_t passwords_max; /* The most that one user has. */
};
/* Errors with diag: TIDE_ERR_INVALID, a name occurs twice; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__users_new(const struct tide__settings *settings,
                                                struct tide_arena *arena, struct tide__users *out,
                                                struct tide_diag *diag);
void tide__users_deinit(struct tide__users *users);
/* Return the user with a name, a token or a certificate, or NULL. */
const struct tide__user *tide__users_by_name(const struct tide__users *users,
                                             struct tide_slice name);
const struct tide__user *tide__users_by_token(const struct tide__users *users,
                                              struct tide_slice token);
const struct tide__user *tide__users_by_certificate(const struct tide__users *users,
                                                    struct tide_slice names);
/* Returns the user if the password is right, or NULL. Takes as long for an unknown name. */
const struct tide__user *tide__users_by_password(const struct tide__users *users,
                                                 struct tide_slice name,
                                                 struct tide_slice password);

/* ---- login_cache.c: credentials that were checked ---- */

struct tide__login_cache;
struct tide__login_cache *tide__login_cache_new(void);
void tide__login_cache_free(struct tide__login_cache *logins);
/* Returns the identity that presented these credentials before, or NULL. Times are those of the
 * monotonic clock, so that a wrong wall clock does not extend them. */
struct tide_identity *tide__login_cache_find(struct tide__login_cache *logins,
                                             struct tide_slice credentials, int64_t now_s);
void tide__login_cache_add(struct tide__login_cache *logins, struct tide_slice credentials,
                           struct tide_identity *identity, int64_t until_s);

/* ---- login_throttle.c: wrong credentials ---- */

struct tide__login_throttle;
struct tide__login_throttle *tide__login_throttle_new(void);
void tide__login_throttle_free(struct tide__login_throttle *throttle);
/* Returns whether this client may try a password for this user now. An empty user stands for
 * credentials that name none. */
bool tide__login_throttle_allows(struct tide__login_throttle *throttle, struct tide_slice address,
                                 struct tide_slice user, int64_t now_ms);
/* Counts a password as wrong before it is checked, because its sender may not wait for the check.
 * It is pending until tide__login_throttle_record(), and the limit of the user does not prevent
 * that check.
 */
void tide__login_throttle_begin(struct tide__login_throttle *throttle, struct tide_slice address,
                                struct tide_slice user, int64_t now_ms);
bool tide__login_throttle_is_pending(struct tide__login_throttle *throttle,
                                     struct tide_slice address, struct tide_slice user);
/* Counts the result of a check. */
void tide__login_throttle_record(struct tide__login_throttle *throttle, struct tide_slice address,
                                 struct tide_slice user, bool right, int64_t now_ms);

/* ---- sha256.c ---- */

/* Computes SHA-256 of a followed by b. */
void tide__sha256(struct tide_slice a, struct tide_slice b, uint8_t out[TIDE__DIGEST_BYTES]);

#endif
