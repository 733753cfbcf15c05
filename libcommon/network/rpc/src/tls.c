/* Mutual TLS between processes: keeps the newest certificates, and gives them to gRPC and to the
 * sessions of TCP streams. */
#include "rpc_private.h"

#include "tide/base/log.h"
#include "tide/base/mem.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <sys/socket.h>

struct tide__rpc_tls {
    struct tide_arena *arena; /* Holds what the next two point to. */
    struct tide_tls_config config;
    const char *server_name; /* That of the config, with a NUL. NULL if it has none. */

    pthread_mutex_t lock; /* Guards the fields below; last in the order of locks. Taken during
                             gRPC's handshakes, so nothing is taken under it. */
    struct tide_tls_pems pems;
    uint64_t generation;
};

/* Returns whether gRPC, which takes C strings, would see only a part of a text. */
static bool has_inner_nul(const struct tide_buf *pem)
{
    return strlen((const char *)pem->ptr) + 1 < pem->len;
}

/* The caller frees out, also after an error. */
static enum tide_err load(const struct tide__rpc_tls *tls, struct tide_tls_pems *out,
                          struct tide_diag *diag)
{
    const enum tide_err err = tide_tls_load(&tls->config, "ca", out, diag);

    if (err != TIDE_OK)
        return err == TIDE_ERR_NO_MEMORY ? err : TIDE_ERR_INVALID;
    if (has_inner_nul(&out->ca) || has_inner_nul(&out->cert) || has_inner_nul(&out->key))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "ca_file, cert_file or key_file has a NUL byte, so it is not PEM");
    return TIDE_OK;
}

static enum tide_err copy_config(struct tide__rpc_tls *tls, const struct tide_tls_config *config)
{
    enum tide_err err;

    tls->arena = tide_arena_new(0);
    if (tls->arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    tls->config = *config;
    err = tide_tls_config_copy(&tls->config, tls->arena);
    if (err != TIDE_OK || config->server_name.len == 0)
        return err;
    tls->server_name = tide_arena_printf(tls->arena, "%.*s", TIDE_SLICE_ARGS(config->server_name));
    return tls->server_name == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

enum tide_err tide__rpc_tls_new(const struct tide_tls_config *config, struct tide__rpc_tls **out,
                                struct tide_diag *diag)
{
    struct tide__rpc_tls *tls;
    enum tide_err err;

    if (!tide_secret_is_set(&config->ca) || !tide_secret_is_set(&config->cert) ||
        !tide_secret_is_set(&config->key))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "TLS between processes needs a CA file, a certificate and a key");
    tls = tide_mem_new(sizeof(*tls));
    if (tls == NULL)
        return tide_diag_err(diag, TIDE_ERR_NO_MEMORY, "no memory for TLS");
    pthread_mutex_init(&tls->lock, NULL);
    tls->generation = 1;
    err = copy_config(tls, config);
    if (err == TIDE_OK)
        err = load(tls, &tls->pems, diag);
    if (err != TIDE_OK) {
        tide__rpc_tls_free(tls);
        return err;
    }
    *out = tls;
    return TIDE_OK;
}

void tide__rpc_tls_free(struct tide__rpc_tls *tls)
{
    if (tls == NULL)
        return;
    tide_tls_pems_deinit(&tls->pems);
    pthread_mutex_destroy(&tls->lock);
    tide_arena_free(tls->arena);
    tide_mem_free(tls);
}

enum tide_err tide_rpc_tls_check(const struct tide_tls_config *config, struct tide_diag *diag)
{
    struct tide__rpc_tls *tls = NULL;
    enum tide_err err = tide__rpc_tls_new(config, &tls, diag);

    tide__rpc_tls_free(tls);
    return err;
}

void tide__rpc_tls_reload(struct tide__rpc_tls *tls)
{
    struct tide_tls_pems fresh = {0};
    struct tide_tls_pems old = {0};
    struct tide_diag diag = {0};
    bool changed = false;
    enum tide_err err = load(tls, &fresh, &diag);

    if (err != TIDE_OK) {
        /* Perhaps only some of the files have been replaced yet; the next check decides. */
        tide_log(TIDE_LOG_WARN, "rpc", "failed to reload TLS certificates; keeping the old ones",
                 "error=%s", diag.text);
        tide_tls_pems_deinit(&fresh);
        return;
    }
    pthread_mutex_lock(&tls->lock);
    if (!tide_tls_pems_eq(&fresh, &tls->pems)) {
        old = tls->pems;
        tls->pems = fresh;
        fresh = (struct tide_tls_pems){0};
        tls->generation++;
        changed = true;
    }
    pthread_mutex_unlock(&tls->lock);
    tide_tls_pems_deinit(&fresh);
    tide_tls_pems_deinit(&old);
    if (changed)
        tide_log(TIDE_LOG_INFO, "rpc", "reloaded TLS certificates", "path=%.*s",
                 TIDE_SLICE_ARGS(tls->config.cert.path));
}

uint64_t tide__rpc_tls_generation(struct tide__rpc_tls *tls)
{
    uint64_t generation;

    pthread_mutex_lock(&tls->lock);
    generation = tls->generation;
    pthread_mutex_unlock(&tls->lock);
    return generation;
}

bool tide__rpc_tls_detect(int fd, bool *is_tls)
{
    uint8_t first;

    if (recv(fd, &first, 1, MSG_PEEK) != 1)
        return false;
    *is_tls = first == SSL3_RT_HANDSHAKE; /* HTTP/2 begins with 'P', and a TCP stream with 'T'. */
    return true;
}

const char *tide__rpc_tls_server_name(const struct tide__rpc_tls *tls)
{
    return tls->server_name;
}

grpc_channel_credentials *tide__rpc_tls_client(struct tide__rpc_tls *tls, uint64_t *generation)
{
    grpc_channel_credentials *credentials;
    grpc_ssl_pem_key_cert_pair pair;

    pthread_mutex_lock(&tls->lock);
    pair = (grpc_ssl_pem_key_cert_pair){.private_key = (const char *)tls->pems.key.ptr,
                                        .cert_chain = (const char *)tls->pems.cert.ptr};
    credentials = grpc_ssl_credentials_create_ex((const char *)tls->pems.ca.ptr, &pair, NULL, NULL);
    *generation = tls->generation;
    pthread_mutex_unlock(&tls->lock);
    return credentials;
}

static grpc_ssl_server_certificate_config *config_of(const struct tide_tls_pems *pems)
{
    grpc_ssl_pem_key_cert_pair pair = {.private_key = (const char *)pems->key.ptr,
                                       .cert_chain = (const char *)pems->cert.ptr};

    return grpc_ssl_server_certificate_config_create((const char *)pems->ca.ptr, &pair, 1);
}

grpc_ssl_server_certificate_config *tide__rpc_tls_server(struct tide__rpc_tls *tls,
                                                         uint64_t *generation)
{
    grpc_ssl_server_certificate_config *config = NULL;

    pthread_mutex_lock(&tls->lock);
    if (*generation != tls->generation) {
        config = config_of(&tls->pems);
        *generation = tls->generation;
    }
    pthread_mutex_unlock(&tls->lock);
    return config;
}

/* ---- Sessions of TCP streams ---- */

/* Lets the client check that the certificate of the server is for this name or address. */
static bool expect(SSL *ssl, const char *host)
{
    X509_VERIFY_PARAM *param = SSL_get0_param(ssl);

    return X509_VERIFY_PARAM_set1_ip_asc(param, host) == 1 ||
           (X509_VERIFY_PARAM_set1_host(param, host, 0) == 1 &&
            SSL_set_tlsext_host_name(ssl, host) == 1);
}

SSL *tide__rpc_tls_session(struct tide__rpc_tls *tls, const char *host)
{
    SSL_CTX *ctx = SSL_CTX_new(host != NULL ? TLS_client_method() : TLS_server_method());
    const char *name = tls->server_name != NULL ? tls->server_name : host;
    SSL *ssl = NULL;
    bool good;

    if (ctx == NULL)
        return NULL;
    SSL_CTX_set_min_proto_version(ctx, TLS1_2_VERSION);
    SSL_CTX_set_options(ctx, SSL_OP_NO_RENEGOTIATION);
    SSL_CTX_set_mode(ctx, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    SSL_CTX_set_session_cache_mode(ctx, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_num_tickets(ctx, 0);
    SSL_CTX_set_read_ahead(ctx, 1);
    SSL_CTX_set_verify(ctx, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, NULL);
    /* gRPC also trusts authorities that have not signed themselves. */
    X509_STORE_set_flags(SSL_CTX_get_cert_store(ctx), X509_V_FLAG_PARTIAL_CHAIN);
    pthread_mutex_lock(&tls->lock);
    good = tide_tls_use(&tls->pems, false, ctx, NULL) == TIDE_OK;
    pthread_mutex_unlock(&tls->lock);
    if (good)
        ssl = SSL_new(ctx);
    SSL_CTX_free(ctx); /* The session holds its own reference. */
    if (ssl != NULL && host == NULL)
        SSL_set_accept_state(ssl);
    if (ssl != NULL && host != NULL)
        SSL_set_connect_state(ssl);
    if (ssl != NULL && host != NULL && !expect(ssl, name)) {
        SSL_free(ssl);
        ssl = NULL;
    }
    ERR_clear_error();
    return ssl;
}
