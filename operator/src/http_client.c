/* Translates the settings of an HTTP client: credentials, TLS and proxies.
 *
 * Whoever can write an object chooses its targets, and so receives whatever the scraper sends to
 * them. Therefore every key that makes the scraper open a file or a Unix socket is written here or
 * in service_discovery.c, after a call of tide__require_file_access(). No other code copies a field
 * into a place where it could be such a key. */
#include "translation_private.h"

#include "tide/base/ascii.h"
#include "tide/base/text.h"

/* The longest name of an object of Kubernetes. */
#define NAME_BYTES_MAX 253u

/* ---- Files and sockets ---- */

void tide__require_file_access(struct tide__translation *t, const char *field)
{
    if (!t->may_read_files)
        TIDE__REJECT(t,
                     "%s would use the files or the token of the scraper, which the setting "
                     "arbitraryFSAccessThroughSMs does not allow for this namespace",
                     field);
}

/* Returns whether a URL, or a HOST:PORT, leads to a host of the network. */
static bool is_network_url(struct tide_slice url)
{
    const size_t scheme_len = tide_slice_find(url, TIDE_SLICE("://"));
    struct tide_slice scheme = {url.ptr, scheme_len};

    if (scheme_len == SIZE_MAX) /* A path could follow a scheme after a single slash. */
        return tide_slice_find(url, TIDE_SLICE("/")) == SIZE_MAX;
    /* libcurl takes the path in the URL of a SOCKS proxy for that of a Unix socket. */
    if (tide_equal_fold_str(scheme, "socks5"))
        return tide_slice_find(tide_slice_from(url, scheme_len + 3), TIDE_SLICE("/")) == SIZE_MAX;
    return tide_equal_fold_str(scheme, "http") || tide_equal_fold_str(scheme, "https") ||
           tide_equal_fold_str(scheme, "tcp");
}

void tide__require_network_url(struct tide__translation *t, const struct tide_json_value *from,
                               const char *path)
{
    if (!is_network_url(tide__field_text(from, path)))
        tide__require_file_access(t, TIDE__FORMAT(t, "%s, which is not on the network,", path));
}

/* Writes a field of the object that names a file. */
static void write_file(struct tide__translation *t, const struct tide_json_value *from,
                       const char *path, const char *key)
{
    if (!tide__field_is_set(from, path))
        return;
    tide__require_file_access(t, path);
    tide__write_field(t, from, path, key);
}

/* ---- References ---- */

/* The name becomes a part of a field selector, in which other characters have a meaning. */
static bool is_object_name(struct tide_slice name)
{
    for (size_t i = 0; i < name.len; i++)
        if (!tide_is_alnum(name.ptr[i]) && !tide_is_one_of(name.ptr[i], "-."))
            return false;
    return name.len <= NAME_BYTES_MAX;
}

/* Writes the value that a selector of a key refers to. Charts often leave its name empty. */
static void write_reference(struct tide__translation *t, const struct tide_json_value *selector,
                            bool is_secret, const char *key)
{
    const struct tide__reference reference = {.is_secret = is_secret,
                                              .name = tide__field_text(selector, "name"),
                                              .key = tide__field_text(selector, "key")};
    struct tide_diag why = {""};
    struct tide_slice value = {0};
    enum tide_err err;

    if (reference.name.len == 0 || !tide__translation_has_room(t))
        return;
    if (!is_object_name(reference.name)) {
        TIDE__REJECT(t, "\"%.*s\" is not the name of an object in this namespace",
                     TIDE_SLICE_ARGS(reference.name));
        return;
    }
    err = t->in.resolve(t->in.context, &reference, t->arena, &value, &why);
    if (err == TIDE_OK)
        tide_json_field_string(&t->json, key, value);
    else if (err == TIDE_ERR_NO_MEMORY)
        t->err = err;
    else
        tide__translation_fail(t, err, why.text);
}

void tide__write_secret(struct tide__translation *t, const struct tide_json_value *from,
                        const char *path, const char *key)
{
    write_reference(t, tide__field(from, path), true, key);
}

/* Writes a value that may be in a Secret or in a ConfigMap. Returns whether it refers to one. */
static bool write_secret_or_config_map(struct tide__translation *t,
                                       const struct tide_json_value *from, const char *path,
                                       const char *key)
{
    const struct tide_json_value *either = tide__field(from, path);
    const bool is_secret = tide__field_is_set(either, "secret.name");
    const bool is_config_map = tide__field_is_set(either, "configMap.name");

    if (is_secret && is_config_map)
        TIDE__REJECT(t, "%s refers to both a Secret and a ConfigMap", path);
    write_reference(t, tide__field(either, is_secret ? "secret" : "configMap"), is_secret, key);
    return is_secret || is_config_map;
}

/* ---- Parts of a client ---- */

/* Writes the file of a certificate or key. If the object has none at all, that of `defaults`. */
static void write_tls_file(struct tide__translation *t, const struct tide_json_value *own,
                           const struct tide_json_value *defaults, bool has_reference,
                           const char *path, const char *key)
{
    if (tide__field_is_set(own, path))
        write_file(t, own, path, key);
    else if (!has_reference)
        tide__write_field(t, defaults, path, key);
}

static void write_tls(struct tide__translation *t, const struct tide_json_value *own,
                      const struct tide_json_value *defaults)
{
    static const struct tide__mapping options[] = {
        {"insecureSkipVerify", "insecure_skip_verify", TIDE__COPY},
        {"serverName", "server_name", TIDE__COPY},
        {"minVersion", "min_version", TIDE__COPY},
        {"maxVersion", "max_version", TIDE__COPY},
        {0}};
    const bool has_own = tide__field_is_set(own, "");
    bool has_ca, has_cert;

    if (!has_own && !tide__field_is_set(defaults, ""))
        return;
    tide_json_field_object(&t->json, "tls_config");
    tide__write_fields(t, has_own ? own : defaults, options);
    has_ca = write_secret_or_config_map(t, own, "ca", "ca");
    has_cert = write_secret_or_config_map(t, own, "cert", "cert");
    tide__write_secret(t, own, "keySecret", "key");
    write_tls_file(t, own, defaults, has_ca, "caFile", "ca_file");
    write_tls_file(t, own, defaults, has_cert, "certFile", "cert_file");
    write_tls_file(t, own, defaults, tide__field_is_set(own, "keySecret.name"), "keyFile",
                   "key_file");
    tide_json_object_end(&t->json);
}

static void write_authorization(struct tide__translation *t, const struct tide_json_value *own,
                                const struct tide_json_value *defaults)
{
    const struct tide_json_value *typed = tide__field_is_set(own, "") ? own : defaults;
    const struct tide_slice type = tide_slice_trim(tide__field_text(typed, "type"));

    if (!tide__field_is_set(typed, ""))
        return;
    tide_json_field_object(&t->json, "authorization");
    tide_json_field_string(&t->json, "type", type.len > 0 ? type : TIDE_SLICE("Bearer"));
    if (tide__field_is_set(own, "credentials.name"))
        tide__write_secret(t, own, "credentials", "credentials");
    else
        tide__write_field(t, defaults, "credentialsFile", "credentials_file");
    tide_json_object_end(&t->json);
}

static void write_basic_auth(struct tide__translation *t, const struct tide_json_value *from)
{
    if (!tide__field_is_set(from, ""))
        return;
    tide_json_field_object(&t->json, "basic_auth");
    tide__write_secret(t, from, "username", "username");
    tide__write_secret(t, from, "password", "password");
    tide_json_object_end(&t->json);
}

static void write_oauth2(struct tide__translation *t, const struct tide_json_value *from)
{
    static const struct tide__mapping fields[] = {{"tokenUrl", "token_url", TIDE__COPY},
                                                  {"scopes", "scopes", TIDE__COPY},
                                                  {"endpointParams", "endpoint_params", TIDE__COPY},
                                                  {0}};

    if (!tide__field_is_set(from, ""))
        return;
    tide__require_network_url(t, from, "tokenUrl");
    tide_json_field_object(&t->json, "oauth2");
    write_secret_or_config_map(t, from, "clientId", "client_id");
    tide__write_secret(t, from, "clientSecret", "client_secret");
    tide__write_fields(t, from, fields);
    tide__write_proxy(t, from);
    write_tls(t, tide__field(from, "tlsConfig"), NULL);
    tide_json_object_end(&t->json);
}

void tide__write_proxy(struct tide__translation *t, const struct tide_json_value *from)
{
    static const struct tide__mapping fields[] = {
        {"proxyUrl", "proxy_url", TIDE__COPY},
        {"noProxy", "no_proxy", TIDE__COPY},
        {"proxyFromEnvironment", "proxy_from_environment", TIDE__COPY},
        {0}};

    if (tide__field_is_set(from, "proxyConnectHeader"))
        TIDE__REJECT(t, "proxyConnectHeader is not supported: put the user and the password into "
                        "proxyUrl");
    tide__require_network_url(t, from, "proxyUrl");
    tide__write_fields(t, from, fields);
}

void tide__write_http_client(struct tide__translation *t, const struct tide_json_value *from,
                             const struct tide_json_value *defaults)
{
    /* The kinds differ in how they spell HTTP/2. */
    static const struct tide__mapping options[] = {
        {"followRedirects", "follow_redirects", TIDE__COPY},
        {"enableHttp2", "enable_http2", TIDE__COPY},
        {"enableHTTP2", "enable_http2", TIDE__COPY},
        {0}};
    static const char *const credentials[] = {"authorization", "basicAuth", "oauth2",
                                              "bearerTokenSecret.name", "bearerTokenFile"};
    size_t credentials_count = 0;

    for (size_t i = 0; i < sizeof(credentials) / sizeof(credentials[0]); i++)
        credentials_count += tide__field_is_set(from, credentials[i]);
    if (credentials_count > 1)
        TIDE__REJECT(t, "only one of authorization, basicAuth, oauth2, bearerTokenSecret and "
                        "bearerTokenFile may be set");
    tide__write_fields(t, from, options);
    tide__write_proxy(t, from);
    write_tls(t, tide__field(from, "tlsConfig"), tide__field(defaults, "tlsConfig"));
    tide__write_secret(t, from, "bearerTokenSecret", "bearer_token");
    write_file(t, from, "bearerTokenFile", "bearer_token_file");
    write_basic_auth(t, tide__field(from, "basicAuth"));
    write_oauth2(t, tide__field(from, "oauth2"));
    /* A job can have only one kind of credentials, so another kind replaces the default. */
    if (credentials_count == 0 || tide__field_is_set(from, "authorization"))
        write_authorization(t, tide__field(from, "authorization"),
                            tide__field(defaults, "authorization"));
}
