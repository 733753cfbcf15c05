#include "http_login.h"

#include "tide/base/file.h"
#include "tide/codec/yaml.h"

#include <stddef.h>
#include <stdlib.h>

#define FILE_BYTES_MAX 65536u

/* The file as it is written. */
struct basic_auth {
    struct tide_slice username, password, password_file;
};
struct authorization {
    struct tide_slice type, credentials, credentials_file;
};
struct tls_config {
    struct tide_slice ca_file, cert_file, key_file;
    bool insecure_skip_verify;
};
struct sections {
    const struct yaml_node_s *basic_auth, *authorization, *tls_config;
};

#define KEY(structure, member)                                                                     \
    {                                                                                              \
#member, tide_yaml_string, offsetof(struct structure, member)                              \
    }

/* Returns a path as the process can open it: relative ones begin in the folder of the file that
 * names them. NULL if there is none. */
static const char *resolve(struct http_login *login, const char *from, struct tide_slice path)
{
    const char *slash = strrchr(from, '/');

    if (path.len == 0)
        return NULL;
    if (path.ptr[0] == '/' || slash == NULL)
        return tide_arena_printf(login->arena, "%.*s", TIDE_SLICE_ARGS(path));
    return tide_arena_printf(login->arena, "%.*s/%.*s", (int)(slash - from), from,
                             TIDE_SLICE_ARGS(path));
}

/* Gets a secret from the setting itself, or from a file without the blanks at its ends. */
static enum tide_err secret_of(struct http_login *login, const char *from, struct tide_slice text,
                               struct tide_slice path, const char **out, struct tide_diag *diag)
{
    const char *file = resolve(login, from, path);
    struct tide_buf bytes = {0};
    enum tide_err err = TIDE_OK;

    if (file != NULL)
        err = tide_file_read(file, FILE_BYTES_MAX, &bytes, diag);
    if (err == TIDE_OK) {
        const struct tide_slice secret =
            file != NULL ? tide_slice_trim(tide_buf_view(&bytes)) : text;
        size_t len = secret.len;

        while (len > 0 && (secret.ptr[len - 1] == '\n' || secret.ptr[len - 1] == '\r'))
            len--;
        *out = tide_arena_printf(login->arena, "%.*s", (int)len, (const char *)secret.ptr);
        err = *out == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    }
    tide_buf_deinit(&bytes);
    return err;
}

static enum tide_err read_credentials(struct tide_yaml *yaml, const struct sections *sections,
                                      const char *path, struct http_login *out)
{
    static const struct tide_yaml_key basic_keys[] = {
        KEY(basic_auth, username), KEY(basic_auth, password), KEY(basic_auth, password_file)};
    static const struct tide_yaml_key other_keys[] = {KEY(authorization, type),
                                                      KEY(authorization, credentials),
                                                      KEY(authorization, credentials_file)};
    struct basic_auth basic = {{0}, {0}, {0}};
    struct authorization other = {TIDE_SLICE("Bearer"), {0}, {0}};
    const char *secret = NULL;
    enum tide_err err = tide_yaml_keys(yaml, sections->basic_auth, basic_keys, 3, &basic);

    if (err == TIDE_OK)
        err = tide_yaml_keys(yaml, sections->authorization, other_keys, 3, &other);
    if (err == TIDE_OK && basic.username.len > 0) {
        out->username = tide_arena_printf(out->arena, "%.*s", TIDE_SLICE_ARGS(basic.username));
        err = secret_of(out, path, basic.password, basic.password_file, &out->password, yaml->diag);
    }
    if (err == TIDE_OK && other.credentials.len + other.credentials_file.len > 0) {
        err = secret_of(out, path, other.credentials, other.credentials_file, &secret, yaml->diag);
        if (err == TIDE_OK)
            out->authorization = tide_arena_printf(out->arena, "Authorization: %.*s %s",
                                                   TIDE_SLICE_ARGS(other.type), secret);
    }
    return err;
}

static enum tide_err read_tls(struct tide_yaml *yaml, const struct sections *sections,
                              const char *path, struct http_login *out)
{
    static const struct tide_yaml_key keys[] = {
        KEY(tls_config, ca_file),
        KEY(tls_config, cert_file),
        KEY(tls_config, key_file),
        {"insecure_skip_verify", tide_yaml_bool,
         offsetof(struct tls_config, insecure_skip_verify)}};
    struct tls_config tls = {{0}, {0}, {0}, false};
    const enum tide_err err = tide_yaml_keys(yaml, sections->tls_config, keys, 4, &tls);

    out->ca_file = resolve(out, path, tls.ca_file);
    out->cert_file = resolve(out, path, tls.cert_file);
    out->key_file = resolve(out, path, tls.key_file);
    out->skips_verification = tls.insecure_skip_verify;
    return err;
}

static enum tide_err read_file(const char *path, struct http_login *out, struct tide_diag *diag)
{
#define SECTION(name)                                                                              \
    {                                                                                              \
#name, tide_yaml_node, offsetof(struct sections, name)                                     \
    }
    static const struct tide_yaml_key keys[] = {SECTION(basic_auth), SECTION(authorization),
                                                SECTION(tls_config)};
#undef SECTION
    struct tide_diag cause = {{0}};
    struct tide_yaml yaml = {.arena = out->arena, .diag = &cause};
    struct sections sections = {NULL, NULL, NULL};
    const struct yaml_node_s *root;
    struct tide_buf text = {0};
    enum tide_err err = tide_file_read(path, FILE_BYTES_MAX, &text, diag);

    if (err != TIDE_OK)
        return err;
    err = tide_yaml_open(&yaml, tide_buf_view(&text), &root);
    if (err == TIDE_OK)
        err = tide_yaml_keys(&yaml, root, keys, 3, &sections);
    if (err == TIDE_OK)
        err = read_credentials(&yaml, &sections, path, out);
    if (err == TIDE_OK)
        err = read_tls(&yaml, &sections, path, out);
    tide_yaml_close(&yaml);
    tide_buf_deinit(&text);
    return err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, err, "%s: %s", path, cause.text);
}

enum tide_err http_login_read(const char *path, struct http_login *out, struct tide_diag *diag)
{
    const char *token = getenv("TIDEMARK_TOKEN"), *user = getenv("TIDEMARK_USER");
    const char *password = getenv("TIDEMARK_PASSWORD");

    *out = (struct http_login){.arena = tide_arena_new(0)};
    if (out->arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (path != NULL)
        return read_file(path, out, diag);
    if (token != NULL) {
        out->authorization = tide_arena_printf(out->arena, "Authorization: Bearer %s", token);
    } else if (user != NULL) {
        out->username = user;
        out->password = password != NULL ? password : "";
    }
    return TIDE_OK;
}

void http_login_deinit(struct http_login *login)
{
    tide_arena_free(login->arena);
    login->arena = NULL;
}
