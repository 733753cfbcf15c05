#include "tide/http/client_config.h"

#include "tide/base/ascii.h"
#include "tide/base/hash.h"
#include "tide/http/client.h"

#define SECRET_BYTES_MAX ((size_t)1 << 20)
#define HEADERS_MAX TIDE_HTTP_CONFIG_HEADERS_MAX
#define AT(member) offsetof(struct tide_http_client_config, member)

static const struct {
    const char *key;
    size_t offset;
} secrets[] = {{"username", AT(username)},       {"password", AT(password)},
               {"credentials", AT(credentials)}, {"ca", AT(tls.ca)},
               {"cert", AT(tls.cert)},           {"key", AT(tls.key)}};
#define SECRET_COUNT (sizeof(secrets) / sizeof(secrets[0]))

const struct tide_http_client_config tide_http_yaml_defaults = {.follow_redirects = true,
                                                                .ignore_proxy_environment = true};

/* ---- Copies and hashes ---- */

#define TEXTS_MAX (2 * SECRET_COUNT + (size_t)3 * HEADERS_MAX + 6)

/* Gets all texts of a config, and returns their number. */
static size_t texts_of(struct tide_http_client_config *c, struct tide_slice *out[TEXTS_MAX])
{
    size_t count = 0;

    for (size_t i = 0; i < SECRET_COUNT; i++) {
        struct tide_secret *secret = (void *)((char *)c + secrets[i].offset);

        out[count++] = &secret->text;
        out[count++] = &secret->path;
    }
    for (size_t i = 0; i < c->header_count; i++) {
        out[count++] = &c->headers[i].name;
        out[count++] = &c->headers[i].value.text;
        out[count++] = &c->headers[i].value.path;
    }
    out[count++] = &c->authorization_type;
    out[count++] = &c->tls.server_name;
    out[count++] = &c->proxy_url;
    out[count++] = &c->no_proxy;
    if (c->oauth2 != NULL) {
        out[count++] = &c->oauth2->token_url;
        out[count++] = &c->oauth2->form;
    }
    return count;
}

/* Returns a copy in arena, or NULL if there is no memory. */
static void *copy_of(const void *from, size_t bytes, struct tide_arena *arena)
{
    void *copy = tide_arena_alloc(arena, bytes);

    return copy == NULL ? NULL : memcpy(copy, from, bytes);
}

/* Copies the structures that a config points to, so that it may change them. */
static enum tide_err copy_parts(struct tide_http_client_config *c, struct tide_arena *arena)
{
    if (c->header_count > 0) {
        void *headers = copy_of(c->headers, c->header_count * sizeof(*c->headers), arena);

        if (headers == NULL)
            return TIDE_ERR_NO_MEMORY;
        c->headers = headers;
    }
    if (c->oauth2 != NULL) {
        void *oauth2 = copy_of(c->oauth2, sizeof(*c->oauth2), arena);

        if (oauth2 == NULL)
            return TIDE_ERR_NO_MEMORY;
        c->oauth2 = oauth2;
    }
    return TIDE_OK;
}

enum tide_err tide_http_client_config_copy(struct tide_http_client_config *config,
                                           struct tide_arena *arena)
{
    struct tide_slice *texts[TEXTS_MAX];
    enum tide_err err = copy_parts(config, arena);

    for (size_t i = texts_of(config, texts); i-- > 0 && err == TIDE_OK;) {
        *texts[i] = tide_arena_copy(arena, *texts[i]);
        err = texts[i]->ptr == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    }
    if (err == TIDE_OK && config->oauth2 != NULL)
        err = tide_http_client_config_copy(&config->oauth2->http, arena);
    return err;
}

uint64_t tide_http_client_config_hash(const struct tide_http_client_config *config)
{
    struct tide_http_client_config c = *config;
    const uint32_t numbers[] = {c.tls_min,          c.tls_max,       c.insecure_skip_verify,
                                c.follow_redirects, c.disable_http2, c.ignore_proxy_environment};
    struct tide_slice *texts[TEXTS_MAX];
    uint64_t hash = c.oauth2 != NULL ? tide_http_client_config_hash(&c.oauth2->http) : 0;

    hash = tide_hash64((struct tide_slice){(const uint8_t *)numbers, sizeof(numbers)}, hash);
    for (size_t i = texts_of(&c, texts); i-- > 0;)
        hash = tide_hash64(*texts[i], hash);
    return hash;
}

/* ---- Secrets ---- */

static enum tide_err load_secret(struct tide_secret *secret, struct tide_arena *arena,
                                 struct tide_diag *diag)
{
    const bool is_file = secret->text.len == 0;
    const char *blanks = is_file ? " \t\r\n" : "\r\n";
    struct tide_buf content = {0};
    struct tide_slice text;
    const char *copy = NULL;
    enum tide_err err;

    if (!tide_secret_is_set(secret))
        return TIDE_OK;
    err = tide_secret_read(secret, SECRET_BYTES_MAX, &content, diag);
    text = tide_buf_view(&content);
    while (text.len > 0 && strchr(blanks, text.ptr[text.len - 1]) != NULL)
        text.len--;
    while (is_file && text.len > 0 && strchr(blanks, text.ptr[0]) != NULL)
        text = (struct tide_slice){text.ptr + 1, text.len - 1};
    if (err == TIDE_OK)
        copy = text.len == 0 ? "" : tide_arena_printf(arena, "%.*s", TIDE_SLICE_ARGS(text));
    tide_buf_deinit(&content);
    if (copy == NULL)
        return err != TIDE_OK ? err : TIDE_ERR_NO_MEMORY;
    secret->text = tide_slice_str(copy);
    return TIDE_OK;
}

enum tide_err tide_http_client_config_load(struct tide_http_client_config *config,
                                           struct tide_arena *arena, struct tide_diag *diag)
{
    enum tide_err err = copy_parts(config, arena);

    for (size_t i = 0; i < config->header_count && err == TIDE_OK; i++)
        err = load_secret(&config->headers[i].value, arena, diag);
    for (size_t i = 0; i < SECRET_COUNT && err == TIDE_OK; i++)
        err = load_secret((void *)((char *)config + secrets[i].offset), arena, diag);
    if (err == TIDE_OK && config->oauth2 != NULL)
        err = tide_http_client_config_load(&config->oauth2->http, arena, diag);
    return err;
}

/* ---- YAML ---- */

enum tide_err tide_http_yaml_basic_auth(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                        void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"username", tide_yaml_string, AT(username.text)},
        {"username_file", tide_yaml_path, AT(username.path)},
        {"password", tide_yaml_string, AT(password.text)},
        {"password_file", tide_yaml_path, AT(password.path)},
    };

    return tide_yaml_keys(yaml, node, keys, sizeof(keys) / sizeof(keys[0]), out);
}

enum tide_err tide_http_yaml_authorization(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                           void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"type", tide_yaml_string, AT(authorization_type)},
        {"credentials", tide_yaml_string, AT(credentials.text)},
        {"credentials_file", tide_yaml_path, AT(credentials.path)},
    };

    return tide_yaml_keys(yaml, node, keys, sizeof(keys) / sizeof(keys[0]), out);
}

static enum tide_err read_tls_version(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                      void *out)
{
    struct tide_slice text = {0};
    const enum tide_err err = tide_yaml_string(yaml, node, &text);

    if (err != TIDE_OK || tide_tls_version_parse(text, out))
        return err;
    return tide_yaml_fail(yaml, node, "expected TLS10, TLS11, TLS12 or TLS13");
}

enum tide_err tide_http_yaml_tls_config(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                        void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"ca", tide_yaml_string, AT(tls.ca.text)},
        {"ca_file", tide_yaml_path, AT(tls.ca.path)},
        {"cert", tide_yaml_string, AT(tls.cert.text)},
        {"cert_file", tide_yaml_path, AT(tls.cert.path)},
        {"key", tide_yaml_string, AT(tls.key.text)},
        {"key_file", tide_yaml_path, AT(tls.key.path)},
        {"server_name", tide_yaml_string, AT(tls.server_name)},
        {"insecure_skip_verify", tide_yaml_bool, AT(insecure_skip_verify)},
        {"min_version", read_tls_version, AT(tls_min)},
        {"max_version", read_tls_version, AT(tls_max)},
    };

    return tide_yaml_keys(yaml, node, keys, sizeof(keys) / sizeof(keys[0]), out);
}

enum tide_err tide_http_yaml_negated(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                     void *out)
{
    const enum tide_err err = tide_yaml_bool(yaml, node, out);

    *(bool *)out = !*(bool *)out;
    return err;
}

/* The values of one header are being read. */
struct header_values {
    struct tide_http_client_config *config;
    struct tide_slice name;
    const struct yaml_node_s *values, *secrets, *files;
};

static enum tide_err add_headers(struct tide_yaml *yaml, const struct header_values *from,
                                 const struct yaml_node_s *list)
{
    struct tide_http_client_config *c = from->config;
    size_t count = 0;
    enum tide_err err = tide_yaml_items(yaml, list, &count);

    if (err == TIDE_OK && count > HEADERS_MAX - c->header_count)
        return tide_yaml_fail(yaml, list, "there are more than %u headers", HEADERS_MAX);
    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        struct tide_http_config_header *header = &c->headers[c->header_count++];
        const struct yaml_node_s *item = tide_yaml_item(yaml, list, i);

        header->name = from->name;
        err = list == from->files ? tide_yaml_path(yaml, item, &header->value.path)
                                  : tide_yaml_string(yaml, item, &header->value.text);
    }
    return err;
}

enum tide_err tide_http_yaml_headers(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                     void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"values", tide_yaml_node, offsetof(struct header_values, values)},
        {"secrets", tide_yaml_node, offsetof(struct header_values, secrets)},
        {"files", tide_yaml_node, offsetof(struct header_values, files)},
    };
    struct tide_http_client_config *c = out;
    size_t count = 0;
    enum tide_err err = tide_yaml_pairs(yaml, node, &count);

    c->headers = tide_arena_new_array(yaml->arena, HEADERS_MAX, sizeof(*c->headers));
    if (c->headers == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        struct header_values from = {.config = c};
        const struct yaml_node_s *name;

        err = TIDE_YAML_KEYS(yaml, tide_yaml_pair(yaml, node, i, &name), keys, &from);
        if (err == TIDE_OK)
            err = tide_yaml_string(yaml, name, &from.name);
        if (err == TIDE_OK && tide_equal_fold_str(from.name, "authorization"))
            err = tide_yaml_fail(yaml, name, "set this header with the key authorization");
        if (err == TIDE_OK)
            err = add_headers(yaml, &from, from.values);
        if (err == TIDE_OK)
            err = add_headers(yaml, &from, from.secrets);
        if (err == TIDE_OK)
            err = add_headers(yaml, &from, from.files);
    }
    return err;
}

/* The keys of `oauth2` are being read. */
struct oauth2_fields {
    struct tide_oauth2_config config;
    struct tide_slice grant_type;
    struct tide_yaml_strings scopes;
    const struct yaml_node_s *parameters;
};

#define OAUTH2_AT(member) offsetof(struct oauth2_fields, member)

static enum tide_err write_parameter(struct tide_yaml *yaml, const struct yaml_node_s *parameters,
                                     size_t index, struct tide_buf *form)
{
    const struct yaml_node_s *key = NULL;
    struct tide_slice name = {0}, value = {0};
    enum tide_err err =
        tide_yaml_string(yaml, tide_yaml_pair(yaml, parameters, index, &key), &value);

    if (err == TIDE_OK)
        err = tide_yaml_string(yaml, key, &name);
    if (form->len > 0)
        tide_buf_byte(form, '&');
    tide_buf_query_escaped(form, name);
    tide_buf_byte(form, '=');
    tide_buf_query_escaped(form, value);
    return err;
}

static enum tide_err write_form(struct tide_yaml *yaml, struct oauth2_fields *from)
{
    struct tide_buf form = {0};
    size_t count = 0;
    enum tide_err err = tide_yaml_pairs(yaml, from->parameters, &count);

    /* As in Prometheus, endpoint_params may name another grant, such as "password". */
    if (err == TIDE_OK && tide_yaml_member(yaml, from->parameters, "grant_type") == NULL)
        tide_buf_str(&form, "grant_type=client_credentials");
    for (size_t i = 0; i < count && err == TIDE_OK; i++)
        err = write_parameter(yaml, from->parameters, i, &form);
    for (size_t i = 0; i < from->scopes.count; i++) {
        tide_buf_str(&form, i == 0 ? "&scope=" : "+");
        tide_buf_query_escaped(&form, from->scopes.list[i]);
    }
    from->config.form = tide_arena_copy(yaml->arena, tide_buf_view(&form));
    if (err == TIDE_OK && (form.failed || from->config.form.ptr == NULL))
        err = TIDE_ERR_NO_MEMORY;
    tide_buf_deinit(&form);
    return err;
}

static enum tide_err check_oauth2(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                  const struct oauth2_fields *from)
{
    const struct tide_oauth2_config *c = &from->config;

    if (from->grant_type.len > 0 &&
        !tide_slice_eq(from->grant_type, TIDE_SLICE("client_credentials")))
        return tide_yaml_fail(yaml, node,
                              "oauth2: only the grant_type client_credentials is supported: let "
                              "another program keep the token in authorization.credentials_file");
    if (c->http.username.text.len == 0)
        return tide_yaml_fail(yaml, node, "oauth2: client_id is missing");
    if (!tide_slice_starts(c->token_url, TIDE_SLICE("http://")) &&
        !tide_slice_starts(c->token_url, TIDE_SLICE("https://")))
        return tide_yaml_fail(yaml, node, "oauth2: token_url must begin with http:// or https://");
    if (c->http.password.text.len > 0 && c->http.password.path.len > 0)
        return tide_yaml_fail(yaml, node,
                              "only one of client_secret and client_secret_file may be set");
    return tide_http_client_config_validate(yaml, node, &c->http);
}

enum tide_err tide_http_yaml_oauth2(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                    void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"client_id", tide_yaml_string, OAUTH2_AT(config.http.username.text)},
        {"client_secret", tide_yaml_string, OAUTH2_AT(config.http.password.text)},
        {"client_secret_file", tide_yaml_path, OAUTH2_AT(config.http.password.path)},
        {"token_url", tide_yaml_string, OAUTH2_AT(config.token_url)},
        {"grant_type", tide_yaml_string, OAUTH2_AT(grant_type)},
        {"scopes", tide_yaml_list, OAUTH2_AT(scopes)},
        {"endpoint_params", tide_yaml_node, OAUTH2_AT(parameters)},
        {"tls_config", tide_http_yaml_tls_config, OAUTH2_AT(config.http)},
        {"proxy_url", tide_yaml_string, OAUTH2_AT(config.http.proxy_url)},
        {"no_proxy", tide_yaml_string, OAUTH2_AT(config.http.no_proxy)},
        {"proxy_from_environment", tide_http_yaml_negated,
         OAUTH2_AT(config.http.ignore_proxy_environment)},
    };
    struct tide_http_client_config *c = out;
    struct oauth2_fields from = {.config.http.ignore_proxy_environment = true};
    enum tide_err err;

    if (tide_yaml_is_null(node))
        return TIDE_OK;
    err = TIDE_YAML_KEYS(yaml, node, keys, &from);
    if (err == TIDE_OK)
        err = check_oauth2(yaml, node, &from);
    if (err == TIDE_OK)
        err = write_form(yaml, &from);
    if (err != TIDE_OK)
        return err;
    c->oauth2 = copy_of(&from.config, sizeof(from.config), yaml->arena);
    return c->oauth2 == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

enum tide_err tide_http_client_config_validate(struct tide_yaml *yaml,
                                               const struct yaml_node_s *node,
                                               const struct tide_http_client_config *config)
{
    for (size_t i = 0; i < SECRET_COUNT; i++) {
        const struct tide_secret *secret = (const void *)((const char *)config + secrets[i].offset);

        if (secret->text.len > 0 && secret->path.len > 0)
            return tide_yaml_fail(yaml, node, "only one of %s and %s_file may be set",
                                  secrets[i].key, secrets[i].key);
    }
    if (tide_secret_is_set(&config->username) && tide_secret_is_set(&config->credentials))
        return tide_yaml_fail(yaml, node, "only one of basic_auth and authorization may be set");
    if (config->oauth2 != NULL &&
        (tide_secret_is_set(&config->username) || tide_secret_is_set(&config->credentials)))
        return tide_yaml_fail(yaml, node, "oauth2 cannot be set with basic_auth or authorization");
    if (tide_secret_is_set(&config->tls.cert) != tide_secret_is_set(&config->tls.key))
        return tide_yaml_fail(yaml, node, "cert and key must be set together");
    return TIDE_OK;
}
