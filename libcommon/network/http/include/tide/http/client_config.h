/* Credentials, TLS and proxy settings of outgoing HTTP requests, and their YAML form. Source:
 * Prometheus documentation, "Configuration", http_config and tls_config. */
#ifndef TIDE_HTTP_CLIENT_CONFIG_H
#define TIDE_HTTP_CLIENT_CONFIG_H

#include "tide/codec/yaml.h"
#include "tide/tls/tls.h"

#define TIDE_HTTP_CONFIG_HEADERS_MAX 64u

struct tide_http_config_header {
    struct tide_slice name;
    struct tide_secret value;
};

/* A zeroed config has no credentials, trusts the system's certificate authorities, follows no
 * redirects, and uses the proxy that the environment names. All slices are borrowed. The files of
 * secrets are read again for each request, so that they can be rotated. */
struct tide_http_client_config {
    struct tide_secret username, password; /* Basic authentication. */
    struct tide_slice authorization_type;  /* Empty: Bearer. */
    struct tide_secret credentials;        /* For the Authorization header. */
    struct tide_oauth2_config *oauth2;     /* NULL: none. It replaces the three above. */

    struct tide_tls_config tls; /* Its CA replaces the system's authorities. */
    const char *ca_bundle_path; /* Replaces only the system's bundle file. May be NULL. */
    enum tide_tls_version tls_min, tls_max;
    bool insecure_skip_verify;

    /* Up to 10, with the same method and body. Once a redirect has led to another host, or from
     * HTTPS to HTTP, no credentials, client certificate or `headers` are sent. */
    bool follow_redirects;
    bool disable_http2;
    /* Uses the next two fields instead of the environment. An empty proxy_url means no proxy. */
    bool ignore_proxy_environment;
    struct tide_slice proxy_url, no_proxy;

    struct tide_http_config_header *headers; /* For each request. */
    size_t header_count;
};

/* The client credentials grant of OAuth 2.0 (RFC 6749, section 4.4). All requests of the process
 * with equal settings share one token. */
struct tide_oauth2_config {
    struct tide_slice token_url;
    struct tide_slice form; /* The body of the request for a token, without the credentials. */
    /* For that request. Its username and password are the id and the secret of the client. */
    struct tide_http_client_config http;
};

/* Reads the files of all secrets into their texts, without the white space around them. Inline
 * secrets lose trailing line breaks. The texts are in arena. Errors with diag: those of
 * tide_file_read(). */
TIDE_CHECK_RESULT enum tide_err tide_http_client_config_load(struct tide_http_client_config *config,
                                                             struct tide_arena *arena,
                                                             struct tide_diag *diag);

/* Moves all that a config borrows into arena, except ca_bundle_path. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_http_client_config_copy(struct tide_http_client_config *config,
                                                             struct tide_arena *arena);
/* Returns a hash of the same settings. */
uint64_t tide_http_client_config_hash(const struct tide_http_client_config *config);

/* ---- For tide_yaml_key.read. `out` is a struct tide_http_client_config. ---- */

enum tide_err tide_http_yaml_basic_auth(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                        void *out);
enum tide_err tide_http_yaml_authorization(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                           void *out);
enum tide_err tide_http_yaml_tls_config(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                        void *out);
tide_yaml_reader tide_http_yaml_headers, tide_http_yaml_oauth2;
tide_yaml_reader tide_http_yaml_negated; /* `out` is a bool. */

/* The rows of struct tide_yaml_key for all of http_config, and the config before they are read. */
/* clang-format off */
#define TIDE_HTTP_YAML_AT(at, member) ((at) + offsetof(struct tide_http_client_config, member))
#define TIDE_HTTP_YAML_KEYS(at) \
    {"basic_auth", tide_http_yaml_basic_auth, at}, \
    {"authorization", tide_http_yaml_authorization, at}, \
    {"oauth2", tide_http_yaml_oauth2, at}, \
    {"bearer_token", tide_yaml_string, TIDE_HTTP_YAML_AT(at, credentials.text)}, \
    {"bearer_token_file", tide_yaml_path, TIDE_HTTP_YAML_AT(at, credentials.path)}, \
    {"tls_config", tide_http_yaml_tls_config, at}, \
    {"http_headers", tide_http_yaml_headers, at}, \
    {"follow_redirects", tide_yaml_bool, TIDE_HTTP_YAML_AT(at, follow_redirects)}, \
    {"enable_http2", tide_http_yaml_negated, TIDE_HTTP_YAML_AT(at, disable_http2)}, \
    {"proxy_url", tide_yaml_string, TIDE_HTTP_YAML_AT(at, proxy_url)}, \
    {"no_proxy", tide_yaml_string, TIDE_HTTP_YAML_AT(at, no_proxy)}, \
    {"proxy_from_environment", tide_http_yaml_negated, \
     TIDE_HTTP_YAML_AT(at, ignore_proxy_environment)}
/* clang-format on */
extern const struct tide_http_client_config tide_http_yaml_defaults;

/* Checks that the settings read from a node do not contradict each other. Errors with the diag of
 * yaml: TIDE_ERR_INVALID. */
TIDE_CHECK_RESULT enum tide_err
tide_http_client_config_validate(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                 const struct tide_http_client_config *config);

#endif
