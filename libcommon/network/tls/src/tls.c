#include "tide/tls/tls.h"

#include "tide/base/assert.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>

/* Far more than the bundle of all public authorities, which has about 200 KiB. */
#define PEM_BYTES_MAX ((size_t)16 << 20)

enum tide_err tide_tls_config_copy(struct tide_tls_config *config, struct tide_arena *arena)
{
    struct tide_slice *const texts[] = {&config->ca.text,    &config->ca.path,  &config->cert.text,
                                        &config->cert.path,  &config->key.text, &config->key.path,
                                        &config->server_name};

    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        *texts[i] = tide_arena_copy(arena, *texts[i]);
        if (texts[i]->ptr == NULL)
            return TIDE_ERR_NO_MEMORY;
    }
    return TIDE_OK;
}

/* ---- PEM ---- */

/* Returns a reader of a text without its NUL, or NULL if there is no memory. */
static BIO *reader_of(const struct tide_buf *pem)
{
    TIDE_ASSERT(pem->len > 0);
    TIDE_ASSERT(pem->ptr[pem->len - 1] == '\0');
    return BIO_new_mem_buf(pem->ptr, (int)pem->len - 1);
}

/* These return the next item of a text, or NULL. The reader may be NULL. */

static X509 *next_certificate(BIO *reader)
{
    return reader == NULL ? NULL : PEM_read_bio_X509(reader, NULL, NULL, NULL);
}

/* The certificate of this side may also be a "TRUSTED CERTIFICATE", as for OpenSSL's own servers.
 */
static X509 *next_own_certificate(BIO *reader)
{
    return reader == NULL ? NULL : PEM_read_bio_X509_AUX(reader, NULL, NULL, NULL);
}

static X509 *first_certificate(const struct tide_buf *pem, X509 *(*next)(BIO *reader))
{
    BIO *reader = reader_of(pem);
    X509 *certificate = next(reader);

    BIO_free(reader);
    return certificate;
}

static EVP_PKEY *private_key(const struct tide_buf *pem)
{
    /* With an empty pass phrase, OpenSSL does not prompt for one if the key is encrypted. */
    char pass_phrase[] = "";
    BIO *reader = reader_of(pem);
    EVP_PKEY *key =
        reader == NULL ? NULL : PEM_read_bio_PrivateKey(reader, NULL, NULL, pass_phrase);

    BIO_free(reader);
    return key;
}

/* ---- Loading ---- */

static enum tide_err read_pem(const struct tide_secret *secret, const char *key,
                              struct tide_buf *out, struct tide_diag *diag)
{
    struct tide_diag cause = {{0}};
    enum tide_err err;

    if (!tide_secret_is_set(secret))
        return TIDE_OK;
    err = tide_secret_read(secret, PEM_BYTES_MAX, out, &cause);
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "%s_file: %s", key, cause.text);
    tide_buf_byte(out, '\0');
    return tide_buf_ok(out);
}

static enum tide_err invalid(const struct tide_secret *secret, const char *key, const char *why,
                             struct tide_diag *diag)
{
    if (secret->text.len > 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "%s: %s", key, why);
    return tide_diag_err(diag, TIDE_ERR_INVALID, "%s_file: %.*s: %s", key,
                         TIDE_SLICE_ARGS(secret->path), why);
}

/* Checks the texts now, because gRPC accepts anything and then fails at each handshake. */
static enum tide_err check(const struct tide_tls_config *config, const char *ca_key,
                           const struct tide_tls_pems *pems, struct tide_diag *diag)
{
    const bool has_ca = pems->ca.len > 0;
    X509 *ca = has_ca ? first_certificate(&pems->ca, next_certificate) : NULL;
    X509 *cert = first_certificate(&pems->cert, next_own_certificate);
    EVP_PKEY *key = private_key(&pems->key);
    enum tide_err err = TIDE_OK;

    if (has_ca && ca == NULL)
        err = invalid(&config->ca, ca_key, "no certificate in PEM", diag);
    else if (cert == NULL)
        err = invalid(&config->cert, "cert", "no certificate in PEM", diag);
    else if (key == NULL)
        err = invalid(&config->key, "key", "no unencrypted private key in PEM", diag);
    else if (X509_check_private_key(cert, key) != 1)
        err = invalid(&config->key, "key", "not the key of the certificate", diag);
    X509_free(ca);
    X509_free(cert);
    EVP_PKEY_free(key);
    ERR_clear_error();
    return err;
}

enum tide_err tide_tls_load(const struct tide_tls_config *config, const char *ca_key,
                            struct tide_tls_pems *out, struct tide_diag *diag)
{
    struct tide_tls_pems pems = {0};
    enum tide_err err;

    TIDE_ASSERT(tide_secret_is_set(&config->cert));
    TIDE_ASSERT(tide_secret_is_set(&config->key));
    err = read_pem(&config->cert, "cert", &pems.cert, diag);
    if (err == TIDE_OK)
        err = read_pem(&config->key, "key", &pems.key, diag);
    if (err == TIDE_OK)
        err = read_pem(&config->ca, ca_key, &pems.ca, diag);
    if (err == TIDE_OK)
        err = check(config, ca_key, &pems, diag);
    if (err != TIDE_OK) {
        tide_tls_pems_deinit(&pems);
        return err;
    }
    /* An empty file must not pass for a configuration without authorities. */
    TIDE_ASSERT((pems.ca.len > 0) == tide_secret_is_set(&config->ca));
    *out = pems;
    return TIDE_OK;
}

void tide_tls_pems_deinit(struct tide_tls_pems *pems)
{
    if (pems->key.len > 0)
        OPENSSL_cleanse(pems->key.ptr, pems->key.len);
    tide_buf_deinit(&pems->ca);
    tide_buf_deinit(&pems->cert);
    tide_buf_deinit(&pems->key);
}

bool tide_tls_pems_eq(const struct tide_tls_pems *a, const struct tide_tls_pems *b)
{
    return tide_slice_eq(tide_buf_view(&a->ca), tide_buf_view(&b->ca)) &&
           tide_slice_eq(tide_buf_view(&a->cert), tide_buf_view(&b->cert)) &&
           tide_slice_eq(tide_buf_view(&a->key), tide_buf_view(&b->key));
}

/* ---- Contexts of OpenSSL ---- */

/* Uses the first certificate for this side, and the others as its chain. */
static bool use_chain(SSL_CTX *ctx, const struct tide_buf *pem)
{
    BIO *reader = reader_of(pem);
    X509 *certificate = next_own_certificate(reader);
    bool good = certificate != NULL && SSL_CTX_use_certificate(ctx, certificate) == 1;

    X509_free(certificate);
    while (good && (certificate = next_certificate(reader)) != NULL) {
        good = SSL_CTX_add1_chain_cert(ctx, certificate) == 1;
        X509_free(certificate);
    }
    BIO_free(reader);
    return good;
}

static bool use_key(SSL_CTX *ctx, const struct tide_buf *pem)
{
    EVP_PKEY *key = private_key(pem);
    const bool good = key != NULL && SSL_CTX_use_PrivateKey(ctx, key) == 1;

    EVP_PKEY_free(key);
    return good;
}

static bool use_authorities(SSL_CTX *ctx, const struct tide_buf *pem, bool announces)
{
    BIO *reader = reader_of(pem);
    X509 *certificate = NULL;
    size_t count = 0;
    bool good = true;

    while (good && (certificate = next_certificate(reader)) != NULL) {
        good = X509_STORE_add_cert(SSL_CTX_get_cert_store(ctx), certificate) == 1;
        if (good && announces)
            good = SSL_CTX_add_client_CA(ctx, certificate) == 1;
        X509_free(certificate);
        count++;
    }
    BIO_free(reader);
    return good && count > 0;
}

enum tide_err tide_tls_use(const struct tide_tls_pems *pems, bool announces_cas, SSL_CTX *ctx,
                           struct tide_diag *diag)
{
    const char *refused = NULL;

    if (!use_chain(ctx, &pems->cert))
        refused = "cert: OpenSSL refuses a certificate, perhaps because it is too weak";
    else if (!use_key(ctx, &pems->key))
        refused = "key: OpenSSL refuses the key";
    else if (pems->ca.len > 0 && !use_authorities(ctx, &pems->ca, announces_cas))
        refused = "OpenSSL refuses the certificate of an authority";
    ERR_clear_error(); /* The end of a text is an error for OpenSSL, too. */
    return refused == NULL ? TIDE_OK : tide_diag_err(diag, TIDE_ERR_INVALID, "%s", refused);
}

/* ---- Versions ---- */

static_assert(TIDE_TLS_1_0 == TLS1_VERSION && TIDE_TLS_1_3 == TLS1_3_VERSION,
              "OpenSSL numbers the versions differently");

bool tide_tls_version_parse(struct tide_slice name, enum tide_tls_version *out)
{
    static const struct {
        const char *name;
        enum tide_tls_version version;
    } versions[] = {{"TLS10", TIDE_TLS_1_0},
                    {"TLS11", TIDE_TLS_1_1},
                    {"TLS12", TIDE_TLS_1_2},
                    {"TLS13", TIDE_TLS_1_3}};

    for (size_t i = 0; i < sizeof(versions) / sizeof(versions[0]); i++) {
        if (tide_slice_eq(name, tide_slice_str(versions[i].name))) {
            *out = versions[i].version;
            return true;
        }
    }
    return false;
}
