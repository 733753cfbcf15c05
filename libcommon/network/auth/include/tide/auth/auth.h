/* Authentication and authorization: loads the web configuration file with certificates, users and
 * their rights, authenticates requests, and reloads the file when it changes. Source: Prometheus'
 * documentation, "HTTPS and authentication". docs/how-to/security.md describes the file. Threads:
 * any, for all functions. */
#ifndef TIDE_AUTH_AUTH_H
#define TIDE_AUTH_AUTH_H

#include "tide/base/slice.h"

/* Rights of a user to the data of its tenants. */
enum tide_right {
    TIDE_RIGHT_READ = 1,
    TIDE_RIGHT_WRITE = 2,
    TIDE_RIGHT_RULES = 4,       /* Change recording and alerting rules. */
    TIDE_RIGHT_ADMIN = 8,       /* Delete data. */
    TIDE_RIGHT_DASHBOARDS = 16, /* Upload and delete dashboards. */
    TIDE_RIGHTS_ALL = 31
};

/* A user of the file, or the holder of a signed token. Immutable and reference-counted. */
struct tide_identity;
void tide_identity_unref(struct tide_identity *identity); /* NULL is allowed. */
struct tide_slice tide_identity_name(const struct tide_identity *identity);
bool tide_identity_has_right(const struct tide_identity *identity, enum tide_right right);
bool tide_identity_has_all_tenants(const struct tide_identity *identity);
/* Returns the tenants that it names, which are borrowed, and stores their number in *count. */
const struct tide_slice *tide_identity_tenants(const struct tide_identity *identity, size_t *count);

/* Resolves the tenant of a request. named is its X-Scope-OrgID, such as "a" or "a|b", or empty. An
 * identity with a single tenant need not name it. identity is NULL if there are no users.
 * must_name: there is no default tenant. *out borrows from named or identity. Returns
 * TIDE_ERR_FORBIDDEN with diag if the tenant must be named or belongs to others. It is not
 * TIDE_ERR_DENIED, because browsers forget the password after status 401, and prompt for it
 * again. */
TIDE_CHECK_RESULT enum tide_err tide_auth_tenant(const struct tide_identity *identity,
                                                 struct tide_slice named, bool must_name,
                                                 struct tide_slice *out, struct tide_diag *diag);

/* ---- The file ---- */

struct tide_auth;

/* Reads a web configuration file, and then polls it and the files that it names every second. An
 * invalid change is logged, and the old configuration stays in effect. Errors with diag, which
 * names the key: TIDE_ERR_INVALID, TIDE_ERR_NOT_FOUND, TIDE_ERR_IO, TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err tide_auth_open(const char *path, struct tide_auth **out,
                                               struct tide_diag *diag);
void tide_auth_close(struct tide_auth *auth); /* NULL is allowed. */
/* Reads the file now. Errors as above; the old configuration stays in effect. */
TIDE_CHECK_RESULT enum tide_err tide_auth_reload(struct tide_auth *auth, struct tide_diag *diag);
/* Checks a file and what it names. Errors as above. */
TIDE_CHECK_RESULT enum tide_err tide_auth_check(const char *path, struct tide_diag *diag);

/* Returns whether the file keeps strangers out, by users or by certificates of clients. Once it
 * does, it does so until the process ends. auth may be NULL. */
bool tide_auth_is_required(struct tide_auth *auth);

/* ---- Requests ---- */

/* The credentials that a client sends with a request. All slices may be empty. */
struct tide_credentials {
    struct tide_slice authorization; /* The value of the header Authorization. */
    /* The names in its verified certificate, each followed by a NUL. */
    struct tide_slice certificate;
    struct tide_slice address; /* The client's IP address as text. Failed logins are counted per
                                  address, or per IPv6 /64. */
};

/* Authenticates a request within microseconds. *out is NULL if the file names no users:
 * then all requests are allowed. Otherwise the caller calls tide_identity_unref().
 * Returns TIDE_END if a slow check is needed: call tide_auth_login() then.
 * Errors with diag: TIDE_ERR_DENIED, the credentials are missing or wrong; TIDE_ERR_UNAVAILABLE,
 * this address or user has too many recent failed logins. */
TIDE_CHECK_RESULT enum tide_err tide_auth_identify(struct tide_auth *auth,
                                                   const struct tide_credentials *credentials,
                                                   struct tide_identity **out,
                                                   struct tide_diag *diag);
/* Does the same, and also checks passwords and signatures, which takes up to a second. */
TIDE_CHECK_RESULT enum tide_err tide_auth_login(struct tide_auth *auth,
                                                const struct tide_credentials *credentials,
                                                struct tide_identity **out, struct tide_diag *diag);
/* Returns the value of the header WWW-Authenticate that requests credentials. */
const char *tide_auth_challenge(struct tide_auth *auth);
/* Returns whether rate_limit of the file allows another request now. */
bool tide_auth_rate_limit_allows(struct tide_auth *auth);
/* Appends the headers of http_server_config for a response, except for those in `present`. */
void tide_auth_headers(struct tide_auth *auth, struct tide_slice present, struct tide_buf *out);

/* ---- TLS ---- */

struct ssl_st;

/* Returns whether the file has a tls_server_config. */
bool tide_auth_has_tls(struct tide_auth *auth);
/* Returns the TLS session for a new connection, which negotiates HTTP/2 or HTTP/1.1. The caller
 * calls SSL_free(). Returns NULL if the file has no tls_server_config, or if there is no memory. */
struct ssl_st *tide_auth_tls_new(struct tide_auth *auth, bool is_http2);

/* What is known about the client of a connection. Zeroed at first. */
struct tide_auth_peer {
    uint64_t version; /* The version of the file that has admitted it. */
    /* For tide_credentials, if its certificate was verified: the common name, and the DNS names,
     * addresses, e-mail addresses and URIs. The caller frees it. */
    struct tide_buf names;
};
/* Returns whether the file still admits the client of a connection, and updates *peer. Call it for
 * each request. After a change of the file it checks the client's certificate again, as a handshake
 * would. connection has finished its handshake; NULL stands for a plain connection. */
bool tide_auth_admits(struct tide_auth *auth, struct ssl_st *connection,
                      struct tide_auth_peer *peer);

#endif
