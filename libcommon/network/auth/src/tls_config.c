/* Makes what OpenSSL needs for connections from tls_server_config. Its names are those of Go, for
 * which Prometheus' documentation refers to the package crypto/tls. */
#include "auth_private.h"

#include "tide/base/mem.h"

#include <arpa/inet.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <stdio.h>

/* Maximum number of names of a client certificate that are compared. */
#define NAMES_MAX 256

/* ---- Names in certificates ---- */

struct names_sink {
    void *context;
    void (*take)(void *context, struct tide_slice name);
};

/* Passes on a name unless it has a NUL, with which it would look like another one. */
static void pass_on(struct tide_slice name, const struct names_sink *sink)
{
    if (name.len > 0 && memchr(name.ptr, '\0', name.len) == NULL)
        sink->take(sink->context, name);
}

/* Passes on an alternative name: a DNS name, an address, an e-mail address or a URI. */
static void pass_alternative(const GENERAL_NAME *name, const struct names_sink *sink)
{
    int type;
    const ASN1_STRING *value = GENERAL_NAME_get0_value(name, &type);
    struct tide_slice bytes;
    char address[INET6_ADDRSTRLEN];

    if (type != GEN_DNS && type != GEN_EMAIL && type != GEN_URI && type != GEN_IPADD)
        return;
    bytes = (struct tide_slice){ASN1_STRING_get0_data(value), (size_t)ASN1_STRING_length(value)};
    if (type != GEN_IPADD)
        pass_on(bytes, sink);
    else if ((bytes.len == 4 || bytes.len == 16) &&
             inet_ntop(bytes.len == 4 ? AF_INET : AF_INET6, bytes.ptr, address, sizeof(address)) !=
                 NULL)
        pass_on(tide_slice_str(address), sink);
}

static void alternative_names(const X509 *certificate, const struct names_sink *sink)
{
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
    const int count = names == NULL ? 0 : sk_GENERAL_NAME_num(names);

    for (int i = 0; i < count && i < NAMES_MAX; i++)
        pass_alternative(sk_GENERAL_NAME_value(names, i), sink);
    GENERAL_NAMES_free(names);
}

static void common_name(const X509 *certificate, const struct names_sink *sink)
{
    X509_NAME *subject = X509_get_subject_name(certificate);
    const int at = X509_NAME_get_index_by_NID(subject, NID_commonName, -1);
    const ASN1_STRING *name =
        at < 0 ? NULL : X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at));

    if (name != NULL)
        pass_on((struct tide_slice){ASN1_STRING_get0_data(name), (size_t)ASN1_STRING_length(name)},
                sink);
}

/* ---- Client certificates ---- */

/* How clients are checked. It belongs to an SSL_CTX. */
struct client_rules {
    bool verifies; /* Their certificate must come from an authority of client_ca. */
    size_t san_bytes;
    char sans[]; /* Allowed names, each followed by a NUL. None: all. */
};

static int rules_index = -1; /* Identifies the rules in an SSL_CTX. */

static void free_rules(void *parent, void *rules, CRYPTO_EX_DATA *data, int index, long a, void *b)
{
    (void)parent;
    (void)data;
    (void)index;
    (void)a;
    (void)b;
    tide_mem_free(rules);
}

static void make_index(void)
{
    rules_index = SSL_CTX_get_ex_new_index(0, NULL, NULL, NULL, free_rules);
}

struct search {
    const struct client_rules *rules;
    bool found;
};

static void look_for(void *context, struct tide_slice name)
{
    struct search *search = context;
    const char *end = search->rules->sans + search->rules->san_bytes;

    for (const char *at = search->rules->sans; at < end; at += strlen(at) + 1)
        search->found = search->found || tide_slice_eq(name, tide_slice_str(at));
}

/* Decides about a client's certificate in place of OpenSSL. */
static int check_client(X509_STORE_CTX *context, void *argument)
{
    struct search search = {.rules = argument};
    const struct names_sink sink = {&search, look_for};

    if (search.rules->verifies && X509_verify_cert(context) <= 0)
        return 0;
    if (search.rules->san_bytes == 0)
        return 1;
    alternative_names(X509_STORE_CTX_get0_cert(context), &sink);
    if (!search.found)
        X509_STORE_CTX_set_error(context, X509_V_ERR_APPLICATION_VERIFICATION);
    return search.found;
}

static enum tide_err set_rules(SSL_CTX *ctx, bool verifies, const struct tide_yaml_strings *sans)
{
    struct client_rules *rules;
    size_t bytes = 0;
    char *to;

    for (size_t i = 0; i < sans->count; i++)
        bytes += sans->list[i].len + 1;
    rules = tide_mem_new(sizeof(*rules) + bytes);
    if (rules == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (SSL_CTX_set_ex_data(ctx, rules_index, rules) != 1) {
        tide_mem_free(rules);
        return TIDE_ERR_NO_MEMORY;
    }
    rules->verifies = verifies;
    rules->san_bytes = bytes;
    to = rules->sans;
    for (size_t i = 0; i < sans->count; i++) {
        tide_copy(to, sans->list[i].ptr, sans->list[i].len);
        to += sans->list[i].len + 1;
    }
    SSL_CTX_set_cert_verify_callback(ctx, check_client, rules);
    return TIDE_OK;
}

static enum tide_err set_client_auth(SSL_CTX *ctx, const struct tide__tls_settings *settings,
                                     struct tide_diag *diag)
{
    static const struct {
        const char *name;
        int mode;
        bool verifies;
    } types[] = {
        {"", SSL_VERIFY_NONE, false},
        {"NoClientCert", SSL_VERIFY_NONE, false},
        {"RequestClientCert", SSL_VERIFY_PEER, false},
        {"RequireAnyClientCert", SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, false},
        {"RequireClientCert", SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, false},
        {"VerifyClientCertIfGiven", SSL_VERIFY_PEER, true},
        {"RequireAndVerifyClientCert", SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, true}};
    const bool has_authorities = tide_secret_is_set(&settings->config.ca);
    size_t i = 0;

    while (i < sizeof(types) / sizeof(types[0]) &&
           !tide_slice_eq(settings->client_auth_type, tide_slice_str(types[i].name)))
        i++;
    if (i == sizeof(types) / sizeof(types[0]))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "tls_server_config: client_auth_type: \"%.*s\" is unknown",
                             TIDE_SLICE_ARGS(settings->client_auth_type));
    if (has_authorities && types[i].mode == SSL_VERIFY_NONE)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "tls_server_config: client_ca_file has no effect without "
                             "client_auth_type");
    if (!has_authorities && types[i].verifies)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "tls_server_config: client_auth_type %s needs client_ca_file",
                             types[i].name);
    if (settings->client_allowed_sans.count > 0 &&
        (types[i].mode & SSL_VERIFY_FAIL_IF_NO_PEER_CERT) == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "tls_server_config: client_allowed_sans needs client_auth_type "
                             "RequireAndVerifyClientCert or RequireAnyClientCert");
    SSL_CTX_set_verify(ctx, types[i].mode, NULL);
    return set_rules(ctx, types[i].verifies, &settings->client_allowed_sans);
}

/* ---- Versions, ciphers and curves ---- */

/* Reads "TLS12". Returns 0 if the name is unknown. */
static int version_of(struct tide_slice name, enum tide_tls_version fallback)
{
    enum tide_tls_version version = fallback;

    return name.len == 0 || tide_tls_version_parse(name, &version) ? (int)version : 0;
}

static enum tide_err set_versions(SSL_CTX *ctx, const struct tide__tls_settings *settings,
                                  struct tide_diag *diag)
{
    const int min = version_of(settings->min_version, TIDE_TLS_1_2);
    const int max = version_of(settings->max_version, TIDE_TLS_1_3);

    if (min == 0 || max == 0 || min > max)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "tls_server_config: %s: expected TLS10, TLS11, TLS12 or TLS13, and "
                             "min_version must not exceed max_version",
                             min == 0 ? "min_version" : "max_version");
    /* OpenSSL does not offer the old versions at its usual level of security. */
    if (min < TLS1_2_VERSION)
        SSL_CTX_set_security_level(ctx, 0);
    SSL_CTX_set_min_proto_version(ctx, min);
    SSL_CTX_set_max_proto_version(ctx, max);
    return TIDE_OK;
}

/* Returns OpenSSL's name of a cipher suite, or NULL if it is unknown. */
static const char *cipher_name(struct tide_slice name)
{
    char text[128];
    const char *found;

    snprintf(text, sizeof(text), "%.*s", TIDE_SLICE_ARGS(name));
    found = OPENSSL_cipher_name(text);
    if (strcmp(found, "(NONE)") != 0)
        return found;
    /* Go also has the names of two suites without their hash. */
    snprintf(text, sizeof(text), "%.*s_SHA256", TIDE_SLICE_ARGS(name));
    found = OPENSSL_cipher_name(text);
    return strcmp(found, "(NONE)") != 0 ? found : NULL;
}

static enum tide_err set_ciphers(SSL_CTX *ctx, const struct tide_yaml_strings *names,
                                 struct tide_diag *diag)
{
    struct tide_buf list = {0};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < names->count && err == TIDE_OK; i++) {
        const char *name = cipher_name(names->list[i]);

        if (name == NULL)
            err = tide_diag_err(diag, TIDE_ERR_INVALID,
                                "tls_server_config: cipher_suites: \"%.*s\" is unknown",
                                TIDE_SLICE_ARGS(names->list[i]));
        else if (strncmp(name, "TLS_", 4) != 0) /* Suites of TLS 1.3 are always on, as in Go. */
            tide_buf_printf(&list, "%s%s", list.len > 0 ? ":" : "", name);
    }
    tide_buf_byte(&list, '\0');
    if (err == TIDE_OK)
        err = tide_buf_ok(&list);
    if (err == TIDE_OK && list.len > 1 && SSL_CTX_set_cipher_list(ctx, (char *)list.ptr) != 1)
        err = tide_diag_err(diag, TIDE_ERR_INVALID,
                            "tls_server_config: cipher_suites: none of them is supported");
    /* If only suites of TLS 1.3 are listed, older versions must not fall back to the defaults. */
    if (names->count > 0 && list.len == 1)
        SSL_CTX_set_min_proto_version(ctx, TLS1_3_VERSION);
    tide_buf_deinit(&list);
    return err;
}

static enum tide_err set_curves(SSL_CTX *ctx, const struct tide_yaml_strings *names,
                                struct tide_diag *diag)
{
    static const struct {
        const char *name;
        int id;
    } curves[] = {{"CurveP256", NID_X9_62_prime256v1},
                  {"CurveP384", NID_secp384r1},
                  {"CurveP521", NID_secp521r1},
                  {"X25519", NID_X25519}};
    int ids[16];
    size_t count = 0;

    for (size_t i = 0; i < names->count; i++) {
        size_t c = 0;

        while (c < 4 && !tide_slice_eq(names->list[i], tide_slice_str(curves[c].name)))
            c++;
        if (c == 4 || count == sizeof(ids) / sizeof(ids[0]))
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "tls_server_config: curve_preferences: \"%.*s\" is not one of "
                                 "CurveP256, CurveP384, CurveP521, X25519",
                                 TIDE_SLICE_ARGS(names->list[i]));
        ids[count++] = curves[c].id;
    }
    if (count > 0 && SSL_CTX_set1_groups(ctx, ids, (long)count) != 1)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "tls_server_config: curve_preferences: the curves cannot be used");
    return TIDE_OK;
}

/* ---- All together ---- */

/* Agrees on the one protocol that tide__tls_session() has set (ALPN, RFC 7301). */
static int choose_protocol(SSL *ssl, const unsigned char **out, unsigned char *out_len,
                           const unsigned char *in, unsigned int in_len, void *argument)
{
    const unsigned char *ours = SSL_get_app_data(ssl);
    unsigned char *chosen = NULL;

    (void)argument;
    if (SSL_select_next_proto(&chosen, out_len, ours, ours[0] + 1u, in, in_len) !=
        OPENSSL_NPN_NEGOTIATED)
        return SSL_TLSEXT_ERR_ALERT_FATAL;
    *out = chosen;
    return SSL_TLSEXT_ERR_OK;
}

/* Makes a change of the secret's file, if it has one, reload the web configuration. Replaces the
 * path by one that does not depend on the folder of that configuration. */
static enum tide_err watch(struct tide__files *files, struct tide_secret *secret,
                           struct tide_diag *diag)
{
    const char *resolved = NULL;
    enum tide_err err;

    if (secret->path.len == 0)
        return TIDE_OK;
    err = tide__files_watch(files, secret->path, &resolved, diag);
    if (err == TIDE_OK)
        secret->path = tide_slice_str(resolved);
    return err;
}

static enum tide_err use_certificates(SSL_CTX *ctx, struct tide_tls_config config,
                                      struct tide__files *files, struct tide_diag *diag)
{
    struct tide_tls_pems pems = {0};
    struct tide_diag cause = {{0}};
    enum tide_err err = watch(files, &config.cert, &cause);

    if (err == TIDE_OK)
        err = watch(files, &config.key, &cause);
    if (err == TIDE_OK)
        err = watch(files, &config.ca, &cause);
    if (err == TIDE_OK)
        err = tide_tls_load(&config, "client_ca", &pems, &cause);
    if (err == TIDE_OK)
        err = tide_tls_use(&pems, true, ctx, &cause);
    tide_tls_pems_deinit(&pems);
    if (err == TIDE_OK || err == TIDE_ERR_NO_MEMORY)
        return err;
    return tide_diag_err(diag, err, "tls_server_config: %s", cause.text);
}

enum tide_err tide__tls_init(const struct tide__tls_settings *settings, struct tide__files *files,
                             struct tide__tls *out, struct tide_diag *diag)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    static const unsigned char id[] = "tidemark";
    SSL_CTX *ctx = out->ctx = SSL_CTX_new(TLS_server_method());
    enum tide_err err;

    pthread_once(&once, make_index);
    if (ctx == NULL)
        return TIDE_ERR_NO_MEMORY;
    SSL_CTX_set_options(
        ctx, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION |
                 (settings->prefer_server_cipher_suites ? SSL_OP_CIPHER_SERVER_PREFERENCE : 0));
    /* Idle connections have no buffers. The other two suit responses that are sent in parts. */
    SSL_CTX_set_mode(ctx, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_ENABLE_PARTIAL_WRITE |
                              SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    SSL_CTX_set_session_cache_mode(ctx, SSL_SESS_CACHE_OFF); /* Clients keep their tickets. */
    SSL_CTX_set_session_id_context(ctx, id, sizeof(id) - 1);
    SSL_CTX_set_alpn_select_cb(ctx, choose_protocol, NULL);
    err = set_versions(ctx, settings, diag);
    if (err == TIDE_OK)
        err = use_certificates(ctx, settings->config, files, diag);
    if (err == TIDE_OK)
        err = set_client_auth(ctx, settings, diag);
    if (err == TIDE_OK)
        err = set_ciphers(ctx, &settings->cipher_suites, diag);
    if (err == TIDE_OK)
        err = set_curves(ctx, &settings->curve_preferences, diag);
    ERR_clear_error();
    return err;
}

void tide__tls_deinit(struct tide__tls *tls)
{
    SSL_CTX_free(tls->ctx);
}

bool tide__tls_needs_client(const struct tide__tls *tls)
{
    const struct client_rules *rules = SSL_CTX_get_ex_data(tls->ctx, rules_index);

    return rules->verifies &&
           (SSL_CTX_get_verify_mode(tls->ctx) & SSL_VERIFY_FAIL_IF_NO_PEER_CERT) != 0;
}

SSL *tide__tls_session(const struct tide__tls *tls, bool is_http2)
{
    static unsigned char http1[] = "\x08http/1.1", http2[] = "\x02h2";
    SSL *connection = SSL_new(tls->ctx);

    if (connection != NULL && SSL_set_app_data(connection, is_http2 ? http2 : http1) != 1) {
        SSL_free(connection);
        return NULL;
    }
    return connection;
}

/* Returns whether a handshake with these settings would accept the certificate of a client. */
static bool would_accept(const struct tide__tls *tls, SSL *connection, X509 *certificate)
{
    X509_STORE_CTX *context = X509_STORE_CTX_new();
    const bool accepts = context != NULL &&
                         X509_STORE_CTX_init(context, SSL_CTX_get_cert_store(tls->ctx), certificate,
                                             SSL_get_peer_cert_chain(connection)) == 1 &&
                         X509_STORE_CTX_set_default(context, "ssl_client") == 1 &&
                         check_client(context, SSL_CTX_get_ex_data(tls->ctx, rules_index)) == 1;

    X509_STORE_CTX_free(context);
    ERR_clear_error();
    return accepts;
}

static void append(void *context, struct tide_slice name)
{
    tide_buf_slice(context, name);
    tide_buf_byte(context, '\0');
}

bool tide__tls_admits(const struct tide__tls *tls, SSL *connection, struct tide_buf *names)
{
    const struct client_rules *rules = SSL_CTX_get_ex_data(tls->ctx, rules_index);
    X509 *certificate = SSL_get0_peer_certificate(connection);
    const struct names_sink sink = {names, append};

    if (certificate == NULL)
        return (SSL_CTX_get_verify_mode(tls->ctx) & SSL_VERIFY_FAIL_IF_NO_PEER_CERT) == 0;
    if (SSL_get_SSL_CTX(connection) != tls->ctx && !would_accept(tls, connection, certificate))
        return false;
    if (rules->verifies) {
        common_name(certificate, &sink);
        alternative_names(certificate, &sink);
    }
    return !names->failed;
}
