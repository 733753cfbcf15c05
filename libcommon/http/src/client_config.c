#include "tide/http/client_config.h"

#include "tide/base/ascii.h"
#include "tide/base/hash.h"

#define SECRET_BYTES_MAX ((size_t)1 << 20)
#define HEADERS_MAX 64u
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

#define TEXTS_MAX (2 * SECRET_COUNT + (size_t)3 * HEADERS_MAX + 5)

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
    out[count++] = &c->unix_socket;
    return count;
}

static enum tide_err copy_headers(struct tide_http_client_config *c, struct tide_arena *arena)
{
    const struct tide_slice bytes = {(const uint8_t *)c->headers,
                                     c->header_count * sizeof(*c->headers)};
    void *copy;

    if (bytes.len == 0)
        return TIDE_OK;
    copy = tide_arena_alloc(arena, bytes.len);
    if (copy == NULL)
        return TIDE_ERR_NO_MEMORY;
    c->headers = memcpy(copy, bytes.ptr, bytes.len);
    return TIDE_OK;
}

enum tide_err tide_http_client_config_copy(struct tide_http_client_config *config,
                                           struct tide_arena *arena)
{
    struct tide_slice *texts[TEXTS_MAX];
    enum tide_err err = copy_headers(config, arena);

    for (size_t i = texts_of(config, texts); i-- > 0 && err == TIDE_OK;) {
        *texts[i] = tide_arena_copy(arena, *texts[i]);
        err = texts[i]->ptr == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    }
    return err;
}

uint64_t tide_http_client_config_hash(const struct tide_http_client_config *config)
{
    struct tide_http_client_config c = *config;
    const uint32_t numbers[] = {c.tls_min,           c.tls_max,       c.insecure_skip_verify,
                                c.follow_redirects,  c.disable_http2, c.ignore_proxy_environment,
                                c.has_secret_headers};
    struct tide_slice *texts[TEXTS_MAX];
    uint64_t hash = tide_hash64((struct tide_slice){(const uint8_t *)numbers, sizeof(numbers)}, 0);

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
    enum tide_err err = copy_headers(config, arena);

    for (size_t i = 0; i < config->header_count && err == TIDE_OK; i++)
        err = load_secret(&config->headers[i].value, arena, diag);
    for (size_t i = 0; i < SECRET_COUNT && err == TIDE_OK; i++)
        err = load_secret((void *)((char *)config + secrets[i].offset), arena, diag);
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
        c->has_secret_headers |= list != from->values;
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
    if (tide_secret_is_set(&config->tls.cert) != tide_secret_is_set(&config->tls.key))
        return tide_yaml_fail(yaml, node, "cert and key must be set together");
    return TIDE_OK;
}
