#include "tide/http/client_config.h"

#include "tide/base/file.h"

#define SECRET_BYTES_MAX ((size_t)1 << 20)
#define AT(member) offsetof(struct tide_http_client_config, member)

static const struct {
    const char *key;
    size_t offset;
} secrets[] = {{"username", AT(username)},
               {"password", AT(password)},
               {"credentials", AT(credentials)},
               {"ca", AT(ca)},
               {"cert", AT(cert)},
               {"key", AT(key)}};
#define SECRET_COUNT (sizeof(secrets) / sizeof(secrets[0]))

/* ---- Secrets ---- */

static enum tide_err load_secret(struct tide_http_secret *secret, struct tide_arena *arena,
                                 struct tide_diag *diag)
{
    const bool is_file = secret->text.len == 0;
    const char *blanks = is_file ? " \t\r\n" : "\r\n";
    struct tide_slice text = secret->text;
    struct tide_buf content = {0};
    const char *copy = NULL;
    enum tide_err err = TIDE_OK;

    if (!tide_http_secret_is_set(secret))
        return TIDE_OK;
    if (is_file) {
        const char *path = tide_arena_printf(arena, "%.*s", TIDE_SLICE_ARGS(secret->path));

        err = path == NULL ? TIDE_ERR_NO_MEMORY
                           : tide_file_read(path, SECRET_BYTES_MAX, &content, diag);
        text = tide_buf_view(&content);
    }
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
    enum tide_err err = TIDE_OK;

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
    static const char *const versions[] = {"TLS10", "TLS11", "TLS12", "TLS13"};
    struct tide_slice text = {0};
    const enum tide_err err = tide_yaml_string(yaml, node, &text);

    if (err != TIDE_OK)
        return err;
    for (uint32_t i = 0; i < sizeof(versions) / sizeof(versions[0]); i++)
        if (tide_slice_eq(text, tide_slice_str(versions[i]))) {
            *(uint32_t *)out = 10 + i;
            return TIDE_OK;
        }
    return tide_yaml_fail(yaml, node, "expected TLS10, TLS11, TLS12 or TLS13");
}

enum tide_err tide_http_yaml_tls_config(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                        void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"ca", tide_yaml_string, AT(ca.text)},
        {"ca_file", tide_yaml_path, AT(ca.path)},
        {"cert", tide_yaml_string, AT(cert.text)},
        {"cert_file", tide_yaml_path, AT(cert.path)},
        {"key", tide_yaml_string, AT(key.text)},
        {"key_file", tide_yaml_path, AT(key.path)},
        {"server_name", tide_yaml_string, AT(server_name)},
        {"insecure_skip_verify", tide_yaml_bool, AT(insecure_skip_verify)},
        {"min_version", read_tls_version, AT(tls_min)},
        {"max_version", read_tls_version, AT(tls_max)},
    };

    return tide_yaml_keys(yaml, node, keys, sizeof(keys) / sizeof(keys[0]), out);
}

enum tide_err tide_http_client_config_validate(struct tide_yaml *yaml,
                                               const struct yaml_node_s *node,
                                               const struct tide_http_client_config *config)
{
    for (size_t i = 0; i < SECRET_COUNT; i++) {
        const struct tide_http_secret *secret =
            (const void *)((const char *)config + secrets[i].offset);

        if (secret->text.len > 0 && secret->path.len > 0)
            return tide_yaml_fail(yaml, node, "only one of %s and %s_file may be set",
                                  secrets[i].key, secrets[i].key);
    }
    if (tide_http_secret_is_set(&config->username) && tide_http_secret_is_set(&config->credentials))
        return tide_yaml_fail(yaml, node, "only one of basic_auth and authorization may be set");
    if (tide_http_secret_is_set(&config->cert) != tide_http_secret_is_set(&config->key))
        return tide_yaml_fail(yaml, node, "cert and key must be set together");
    return TIDE_OK;
}
