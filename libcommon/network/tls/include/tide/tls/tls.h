/* The settings of one side of TLS connections, and its certificates. Threads: any. */
#ifndef TIDE_TLS_TLS_H
#define TIDE_TLS_TLS_H

#include "tide/base/secret.h"

struct ssl_ctx_st; /* OpenSSL's SSL_CTX. */

/* The three secrets are in PEM format. Everything is borrowed, and may be empty. */
struct tide_tls_config {
    struct tide_secret ca;   /* The authorities that sign the certificates of peers. */
    struct tide_secret cert; /* The certificate of this side, and then intermediate ones. */
    struct tide_secret key;  /* Its private key, not encrypted. */
    /* For clients: the name in the server's certificate, if that is not its host. */
    struct tide_slice server_name;
};

/* Moves all that a configuration borrows into arena. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_tls_config_copy(struct tide_tls_config *config,
                                                     struct tide_arena *arena);

/* The PEM texts of a configuration at one time. Each ends with a NUL that its length includes, for
 * gRPC. `ca` is empty if none is configured. */
struct tide_tls_pems {
    struct tide_buf ca, cert, key;
};

/* Reads the texts, and checks that each has what it should and that the key belongs to the
 * certificate. So a reload fails while only some of the files have been replaced.
 *
 * config   Its cert and key must be set.
 * ca_key   The configuration key of the CA in messages, without "_file": "ca" or "client_ca".
 * out      Set on TIDE_OK only. The caller calls tide_tls_pems_deinit().
 *
 * Errors with diag, which names the key and the file: TIDE_ERR_INVALID; those of tide_file_read().
 */
TIDE_CHECK_RESULT enum tide_err tide_tls_load(const struct tide_tls_config *config,
                                              const char *ca_key, struct tide_tls_pems *out,
                                              struct tide_diag *diag);
/* Overwrites the key, and frees the texts. */
void tide_tls_pems_deinit(struct tide_tls_pems *pems);
bool tide_tls_pems_eq(const struct tide_tls_pems *a, const struct tide_tls_pems *b);

/* Makes a context present the certificate, and trust the authorities. It does not turn on the
 * verification of peers: the caller does that.
 *
 * announces_cas  A server tells its clients the names of the authorities, so that a browser can
 *                choose among its certificates.
 *
 * Errors with diag: TIDE_ERR_INVALID, for example if the key is too short for the security level of
 * the context. */
TIDE_CHECK_RESULT enum tide_err tide_tls_use(const struct tide_tls_pems *pems, bool announces_cas,
                                             struct ssl_ctx_st *ctx, struct tide_diag *diag);

/* The values are those of the protocol, which OpenSSL uses, too. */
enum tide_tls_version {
    TIDE_TLS_DEFAULT = 0,
    TIDE_TLS_1_0 = 0x0301,
    TIDE_TLS_1_1 = 0x0302,
    TIDE_TLS_1_2 = 0x0303,
    TIDE_TLS_1_3 = 0x0304
};
/* Reads "TLS10" to "TLS13", as Prometheus spells them. Returns false for any other name. */
bool tide_tls_version_parse(struct tide_slice name, enum tide_tls_version *out);

#endif
