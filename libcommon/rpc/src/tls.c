/* Loads, checks and reloads the certificates for mutual TLS. */
#include "rpc_private.h"

#include "tide/base/file.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <sys/socket.h>

#define PEM_BYTES_MAX ((size_t)1 << 20)

/* PEM texts, each with a NUL at its end. */
struct pems {
    struct tide_buf ca;
    struct tide_buf cert;
    struct tide_buf key;
};

struct tide__rpc_tls {
    char *ca_path;
    char *cert_path;
    char *key_path;
    char *server_name;

    pthread_mutex_t lock; /* Guards the fields below; last in the order of locks. Taken during
                             gRPC's handshakes, so nothing is taken under it. */
    struct pems pems;
    uint64_t generation;
};

static void pems_deinit(struct pems *pems)
{
    if (pems->key.len > 0)
        OPENSSL_cleanse(pems->key.ptr, pems->key.len);
    tide_buf_deinit(&pems->ca);
    tide_buf_deinit(&pems->cert);
    tide_buf_deinit(&pems->key);
}

static bool pems_eq(const struct pems *a, const struct pems *b)
{
    return tide_slice_eq(tide_buf_view(&a->ca), tide_buf_view(&b->ca)) &&
           tide_slice_eq(tide_buf_view(&a->cert), tide_buf_view(&b->cert)) &&
           tide_slice_eq(tide_buf_view(&a->key), tide_buf_view(&b->key));
}

static enum tide_err read_pem(const char *path, struct tide_buf *out, struct tide_diag *diag)
{
    enum tide_err err = tide_file_read(path, PEM_BYTES_MAX, out, diag);

    if (err == TIDE_ERR_NO_MEMORY)
        return err;
    if (err != TIDE_OK)
        return TIDE_ERR_INVALID;
    if (memchr(out->ptr, '\0', out->len) != NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "%s: not a PEM file", path);
    tide_buf_byte(out, '\0');
    return tide_buf_ok(out);
}

static X509 *first_certificate(const struct tide_buf *pem)
{
    BIO *bio = BIO_new_mem_buf(pem->ptr, (int)pem->len - 1);
    X509 *certificate = bio == NULL ? NULL : PEM_read_bio_X509(bio, NULL, NULL, NULL);

    BIO_free(bio);
    return certificate;
}

static EVP_PKEY *private_key(const struct tide_buf *pem)
{
    BIO *bio = BIO_new_mem_buf(pem->ptr, (int)pem->len - 1);
    /* With an empty pass phrase OpenSSL does not prompt for one on the terminal if the key is
     * encrypted. */
    EVP_PKEY *key =
        bio == NULL ? NULL : PEM_read_bio_PrivateKey(bio, NULL, NULL, (void *)(uintptr_t) "");

    BIO_free(bio);
    return key;
}

/* Checks the files first, because gRPC accepts anything and then fails at each handshake. */
static enum tide_err check(const struct tide__rpc_tls *tls, const struct pems *pems,
                           struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;
    X509 *ca = first_certificate(&pems->ca);
    X509 *cert = first_certificate(&pems->cert);
    EVP_PKEY *key = private_key(&pems->key);

    if (ca == NULL)
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "%s: no certificate in PEM", tls->ca_path);
    else if (cert == NULL)
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "%s: no certificate in PEM", tls->cert_path);
    else if (key == NULL)
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "%s: no unencrypted private key in PEM",
                            tls->key_path);
    else if (X509_check_private_key(cert, key) != 1)
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "%s: not the key of the certificate in %s",
                            tls->key_path, tls->cert_path);
    X509_free(ca);
    X509_free(cert);
    EVP_PKEY_free(key);
    ERR_clear_error();
    return err;
}

static enum tide_err load(const struct tide__rpc_tls *tls, struct pems *out, struct tide_diag *diag)
{
    enum tide_err err = read_pem(tls->ca_path, &out->ca, diag);

    if (err == TIDE_OK)
        err = read_pem(tls->cert_path, &out->cert, diag);
    if (err == TIDE_OK)
        err = read_pem(tls->key_path, &out->key, diag);
    if (err == TIDE_OK)
        err = check(tls, out, diag);
    return err;
}

enum tide_err tide__rpc_tls_new(const struct tide_rpc_tls *paths, struct tide__rpc_tls **out,
                                struct tide_diag *diag)
{
    struct tide__rpc_tls *tls;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    if (paths->ca_path == NULL || paths->cert_path == NULL || paths->key_path == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "TLS between processes needs a CA file, a certificate and a key");
    tls = tide_mem_new(sizeof(*tls));
    if (tls == NULL)
        return tide_diag_err(diag, TIDE_ERR_NO_MEMORY, "no memory for TLS");
    pthread_mutex_init(&tls->lock, NULL);
    tls->ca_path = tide_strdup(paths->ca_path);
    tls->cert_path = tide_strdup(paths->cert_path);
    tls->key_path = tide_strdup(paths->key_path);
    if (paths->server_name != NULL)
        tls->server_name = tide_strdup(paths->server_name);
    tls->generation = 1;
    if (tls->ca_path != NULL && tls->cert_path != NULL && tls->key_path != NULL &&
        (paths->server_name == NULL || tls->server_name != NULL))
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
    pems_deinit(&tls->pems);
    pthread_mutex_destroy(&tls->lock);
    tide_mem_free(tls->ca_path);
    tide_mem_free(tls->cert_path);
    tide_mem_free(tls->key_path);
    tide_mem_free(tls->server_name);
    tide_mem_free(tls);
}

enum tide_err tide_rpc_tls_check(const struct tide_rpc_tls *files, struct tide_diag *diag)
{
    struct tide__rpc_tls *tls = NULL;
    enum tide_err err = tide__rpc_tls_new(files, &tls, diag);

    tide__rpc_tls_free(tls);
    return err;
}

void tide__rpc_tls_reload(struct tide__rpc_tls *tls)
{
    struct pems fresh = {0};
    struct pems old = {0};
    struct tide_diag diag = {0};
    bool changed = false;
    enum tide_err err = load(tls, &fresh, &diag);

    if (err != TIDE_OK) {
        /* Perhaps only some of the files have been replaced yet; the next check decides. */
        tide_log(TIDE_LOG_WARN, "rpc", "failed to reload TLS certificates; keeping the old ones",
                 "error=%s", diag.text);
        pems_deinit(&fresh);
        return;
    }
    pthread_mutex_lock(&tls->lock);
    if (!pems_eq(&fresh, &tls->pems)) {
        old = tls->pems;
        tls->pems = fresh;
        fresh = (struct pems){0};
        tls->generation++;
        changed = true;
    }
    pthread_mutex_unlock(&tls->lock);
    pems_deinit(&fresh);
    pems_deinit(&old);
    if (changed)
        tide_log(TIDE_LOG_INFO, "rpc", "reloaded TLS certificates", "path=%s", tls->cert_path);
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

static grpc_ssl_server_certificate_config *config_of(const struct pems *pems)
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

/* Calls use() for each certificate in a PEM text. Returns whether there is one, and all can be
 * used. */
static bool each_certificate(const struct tide_buf *pem, SSL_CTX *ctx,
                             bool (*use)(SSL_CTX *ctx, X509 *certificate, int at))
{
    BIO *bio = BIO_new_mem_buf(pem->ptr, (int)pem->len - 1);
    X509 *certificate = NULL;
    bool good = bio != NULL;
    int count = 0;

    while (good && (certificate = PEM_read_bio_X509(bio, NULL, NULL, NULL)) != NULL) {
        good = use(ctx, certificate, count++);
        X509_free(certificate);
    }
    BIO_free(bio);
    return good && count > 0;
}

static bool trust(SSL_CTX *ctx, X509 *certificate, int at)
{
    (void)at;
    return X509_STORE_add_cert(SSL_CTX_get_cert_store(ctx), certificate) == 1;
}

/* The first certificate is that of this process, and the others are intermediate ones. */
static bool show(SSL_CTX *ctx, X509 *certificate, int at)
{
    return (at == 0 ? SSL_CTX_use_certificate(ctx, certificate)
                    : SSL_CTX_add1_chain_cert(ctx, certificate)) == 1;
}

static bool use_pems(SSL_CTX *ctx, const struct pems *pems)
{
    EVP_PKEY *key = private_key(&pems->key);
    const bool good = key != NULL && each_certificate(&pems->ca, ctx, trust) &&
                      each_certificate(&pems->cert, ctx, show) &&
                      SSL_CTX_use_PrivateKey(ctx, key) == 1;

    EVP_PKEY_free(key);
    return good;
}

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
    good = use_pems(ctx, &tls->pems);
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
