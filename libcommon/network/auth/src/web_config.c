/* Parses and validates the web configuration file. */
#include "auth_private.h"

#include "tide/base/ascii.h"
#include "tide/base/number.h"
#include "tide/labels/policy.h"
#include "tide/tenant/tenant.h"

#include <stddef.h>
#include <stdio.h>

/* Most users, and of issuers of signed tokens. */
#define USERS_MAX 100000u
#define JWTS_MAX 64u
#define NAME_BYTES_MAX 256u

/* The parts of the file. */
struct sections {
    const struct yaml_node_s *tls, *http, *basic_auth_users, *rate_limit, *users, *jwt;
};

static enum tide_err no_control(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                struct tide_slice text)
{
    for (size_t i = 0; i < text.len; i++)
        if (text.ptr[i] < 0x20 || text.ptr[i] == 0x7f)
            return tide_yaml_fail(yaml, node, "the text has a control character");
    return TIDE_OK;
}

/* ---- Rights and tenants ---- */

static enum tide_err read_rights(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    struct tide_yaml_strings names = {0};
    enum tide_err err = tide_yaml_list(yaml, node, &names);

    for (size_t i = 0; i < names.count && err == TIDE_OK; i++)
        if (!tide__right_add(names.list[i], out))
            return tide_yaml_fail(
                yaml, node, "rights: \"%.*s\" is not one of read, write, rules, dashboards, admin",
                TIDE_SLICE_ARGS(names.list[i]));
    return err;
}

static enum tide_err read_tenants(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    struct tide_yaml_strings *tenants = out;
    enum tide_err err = tide_yaml_list(yaml, node, tenants);

    for (size_t i = 0; i < tenants->count && err == TIDE_OK; i++) {
        struct tide_diag why = {{0}};

        if (!tide_slice_eq(tenants->list[i], TIDE_SLICE("*")) &&
            tide_tenant_check("tenants", tenants->list[i], &why) != TIDE_OK)
            return tide_yaml_fail(yaml, node, "%s", why.text);
    }
    return err;
}

/* ---- Label policies ---- */

/* Reads a list of selectors as an encoded policy. An empty list is an error, because a template
 * with an unset variable must not show everything. */
static enum tide_err read_selectors(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                    void *out)
{
    struct tide_slice *policy = out;
    struct tide_yaml_strings selectors = {0};
    struct tide_buf encoded = {0};
    struct tide_diag why = {{0}};
    enum tide_err err = tide_yaml_list(yaml, node, &selectors);

    if (err != TIDE_OK)
        return err;
    err = tide_policy_encode(selectors.list, selectors.count, &encoded, &why);
    if (err == TIDE_OK) {
        *policy = tide_arena_copy(yaml->arena, tide_buf_view(&encoded));
        err = policy->ptr == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    }
    tide_buf_deinit(&encoded);
    return err == TIDE_ERR_INVALID ? tide_yaml_fail(yaml, node, "selectors: %s", why.text) : err;
}

/* An empty name is an error for the same reason. */
static enum tide_err read_selectors_claim(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                          void *out)
{
    struct tide_slice *name = out;
    const enum tide_err err = tide_yaml_string(yaml, node, name);

    if (err == TIDE_OK && name->len == 0)
        return tide_yaml_fail(yaml, node, "selectors_claim: expected the name of a claim");
    return err;
}

static enum tide_err read_policy_header(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                        void *out)
{
    enum tide_policy_header *use = out;
    struct tide_slice text = {0};
    const enum tide_err err = tide_yaml_string(yaml, node, &text);

    if (err != TIDE_OK)
        return err;
    if (tide_slice_eq(text, TIDE_SLICE("required")))
        *use = TIDE_POLICY_HEADER_REQUIRED;
    else if (tide_slice_eq(text, TIDE_SLICE("optional")))
        *use = TIDE_POLICY_HEADER_OPTIONAL;
    else
        return tide_yaml_fail(yaml, node, "label_policy_header: expected required or optional");
    return TIDE_OK;
}

/* ---- Users ---- */

/* Checks the form of a bcrypt hash: $2y$10$ and 53 characters. */
static bool is_bcrypt(struct tide_slice hash)
{
    if (hash.len != 60 || hash.ptr[0] != '$' || hash.ptr[1] != '2' ||
        !tide_is_one_of(hash.ptr[2], "aby") || hash.ptr[3] != '$' || hash.ptr[6] != '$')
        return false;
    for (size_t i = 4; i < hash.len; i++) {
        const uint8_t c = hash.ptr[i];
        const bool is_digit = c >= '0' && c <= '9';

        if (i == 6)
            continue;
        if (!is_digit &&
            (i < 6 || !((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '.' || c == '/')))
            return false;
    }
    return (hash.ptr[4] - '0') * 10 + hash.ptr[5] - '0' >= 4;
}

static bool is_sha256(struct tide_slice text)
{
    for (size_t i = 0; i < text.len; i++)
        if (!tide_is_one_of(text.ptr[i], "0123456789abcdef"))
            return false;
    return text.len == 2 * (size_t)TIDE__DIGEST_BYTES;
}

/* Reads one secret, or a list of them. */
static enum tide_err read_secrets(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    struct tide_yaml_strings *secrets = out;
    enum tide_err err;

    if (!tide_yaml_scalar(node, NULL)) {
        err = tide_yaml_list(yaml, node, secrets);
        return err == TIDE_OK && secrets->count > TIDE__SECRETS_MAX
                   ? tide_yaml_fail(yaml, node, "expected at most %u secrets", TIDE__SECRETS_MAX)
                   : err;
    }
    secrets->list = tide_arena_new_array(yaml->arena, 1, sizeof(*secrets->list));
    if (secrets->list == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_yaml_string(yaml, node, secrets->list);
    secrets->count = secrets->list->len > 0;
    return err;
}

static bool are_all(const struct tide_yaml_strings *secrets, bool (*is_valid)(struct tide_slice))
{
    for (size_t i = 0; i < secrets->count; i++)
        if (!is_valid(secrets->list[i]))
            return false;
    return true;
}

static enum tide_err check_user(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                const struct tide__user_settings *user)
{
    const struct tide_slice name = user->username;

    if (name.len == 0 || name.len > NAME_BYTES_MAX || memchr(name.ptr, ':', name.len) != NULL)
        return tide_yaml_fail(yaml, node, "username: expected 1 to %u bytes without \":\"",
                              NAME_BYTES_MAX);
    if (!are_all(&user->password, is_bcrypt))
        return tide_yaml_fail(yaml, node,
                              "the password of \"%.*s\" is not a bcrypt hash, such as $2y$10$…",
                              TIDE_SLICE_ARGS(name));
    if (!are_all(&user->bearer_token, is_sha256))
        return tide_yaml_fail(yaml, node,
                              "the bearer_token of \"%.*s\" is not a SHA-256 hash of 64 "
                              "hexadecimal digits in lower case",
                              TIDE_SLICE_ARGS(name));
    if (user->password.count + user->bearer_token.count + user->certificate.len == 0)
        return tide_yaml_fail(yaml, node,
                              "user \"%.*s\" has no password, bearer_token or certificate",
                              TIDE_SLICE_ARGS(name));
    if (user->rights == 0 || user->tenants.count == 0)
        return tide_yaml_fail(yaml, node, "user \"%.*s\" has no %s", TIDE_SLICE_ARGS(name),
                              user->rights == 0 ? "rights" : "tenants");
    if (user->selectors.len > 0 && user->rights != TIDE_RIGHT_READ)
        return tide_yaml_fail(yaml, node,
                              "user \"%.*s\" has selectors, and so can only have the right read",
                              TIDE_SLICE_ARGS(name));
    if (user->selectors.len > 0 && user->label_policy_header != TIDE_POLICY_HEADER_REFUSED)
        return tide_yaml_fail(
            yaml, node, "user \"%.*s\" can have selectors or label_policy_header, but not both",
            TIDE_SLICE_ARGS(name));
    return no_control(yaml, node, name);
}

static enum tide_err read_users(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                size_t count, struct tide__settings *out)
{
#define KEY(name, reader)                                                                          \
    {                                                                                              \
#name, reader, offsetof(struct tide__user_settings, name)                                  \
    }
    static const struct tide_yaml_key keys[] = {
        KEY(username, tide_yaml_string), KEY(password, read_secrets),
        KEY(bearer_token, read_secrets), KEY(certificate, tide_yaml_string),
        KEY(tenants, read_tenants),      KEY(rights, read_rights),
        KEY(selectors, read_selectors),  KEY(label_policy_header, read_policy_header)};
#undef KEY
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        const struct yaml_node_s *item = tide_yaml_item(yaml, node, i);
        struct tide__user_settings *user = &out->users[out->user_count++];

        err = tide_yaml_keys(yaml, item, keys, sizeof(keys) / sizeof(keys[0]), user);
        if (err == TIDE_OK)
            err = check_user(yaml, item, user);
    }
    return err;
}

/* Reads Prometheus' own users, who may do everything. */
static enum tide_err read_basic_users(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                      size_t count, struct tide__settings *out)
{
    static struct tide_slice all = {(const uint8_t *)"*", 1};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        const struct yaml_node_s *name;
        const struct yaml_node_s *password = tide_yaml_pair(yaml, node, i, &name);
        struct tide__user_settings *user = &out->users[out->user_count++];

        user->tenants = (struct tide_yaml_strings){&all, 1};
        user->rights = TIDE_RIGHTS_ALL;
        err = tide_yaml_string(yaml, name, &user->username);
        if (err == TIDE_OK)
            err = read_secrets(yaml, password, &user->password);
        if (err == TIDE_OK)
            err = check_user(yaml, name, user);
    }
    return err;
}

static enum tide_err read_all_users(struct tide_yaml *yaml, const struct sections *in,
                                    struct tide__settings *out)
{
    size_t basic, own;
    enum tide_err err = tide_yaml_pairs(yaml, in->basic_auth_users, &basic);

    if (err == TIDE_OK)
        err = tide_yaml_items(yaml, in->users, &own);
    if (err != TIDE_OK)
        return err;
    if (basic + own > USERS_MAX)
        return tide_yaml_fail(yaml, in->users != NULL ? in->users : in->basic_auth_users,
                              "there are more than %u users", USERS_MAX);
    out->users = tide_arena_new_array(yaml->arena, basic + own + 1, sizeof(*out->users));
    if (out->users == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = read_basic_users(yaml, in->basic_auth_users, basic, out);
    return err == TIDE_OK ? read_users(yaml, in->users, own, out) : err;
}

/* ---- Signed tokens ---- */

static enum tide_err check_jwt(struct tide_yaml *yaml, const struct yaml_node_s *node,
                               const struct tide__jwt_settings *jwt)
{
    if ((jwt->keys_file.len > 0) + (jwt->secret_file.len > 0) + jwt->oidc_discovery != 1)
        return tide_yaml_fail(yaml, node,
                              "expected either keys_file or secret_file or oidc_discovery");
    /* A template with an unset variable must not admit everybody. */
    if (jwt->group.len == 0 && tide_yaml_member(yaml, node, "group") != NULL)
        return tide_yaml_fail(yaml, node, "expected the name of a group");
    if (!jwt->oidc_discovery)
        return jwt->ca_file.len == 0 ? TIDE_OK
                                     : tide_yaml_fail(yaml, node, "ca_file needs oidc_discovery");
    if (!tide__is_secure_url(jwt->issuer))
        return tide_yaml_fail(yaml, node,
                              "oidc_discovery needs an issuer that begins with https://");
    if (jwt->audience.len == 0)
        return tide_yaml_fail(yaml, node,
                              "oidc_discovery needs an audience, because a provider signs the "
                              "tokens of other applications, too");
    return TIDE_OK;
}

static enum tide_err read_jwts(struct tide_yaml *yaml, const struct yaml_node_s *node,
                               struct tide__settings *out)
{
#define KEY(name, reader)                                                                          \
    {                                                                                              \
#name, reader, offsetof(struct tide__jwt_settings, name)                                   \
    }
    static const struct tide_yaml_key keys[] = {KEY(keys_file, tide_yaml_string),
                                                KEY(secret_file, tide_yaml_string),
                                                KEY(issuer, tide_yaml_string),
                                                KEY(audience, tide_yaml_string),
                                                KEY(tenants_claim, tide_yaml_string),
                                                KEY(rights_claim, tide_yaml_string),
                                                KEY(oidc_discovery, tide_yaml_bool),
                                                KEY(ca_file, tide_yaml_string),
                                                KEY(username_claim, tide_yaml_string),
                                                KEY(groups_claim, tide_yaml_string),
                                                KEY(group, tide_yaml_string),
                                                KEY(selectors, read_selectors),
                                                KEY(selectors_claim, read_selectors_claim),
                                                KEY(tenants, read_tenants),
                                                KEY(rights, read_rights)};
#undef KEY
    size_t count;
    enum tide_err err = tide_yaml_items(yaml, node, &count);

    if (err != TIDE_OK)
        return err;
    if (count > JWTS_MAX)
        return tide_yaml_fail(yaml, node, "there are more than %u issuers", JWTS_MAX);
    out->jwts = tide_arena_new_array(yaml->arena, count + 1, sizeof(*out->jwts));
    if (out->jwts == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        const struct yaml_node_s *item = tide_yaml_item(yaml, node, i);
        struct tide__jwt_settings *jwt = &out->jwts[out->jwt_count++];

        jwt->tenants_claim = TIDE_SLICE("tenants");
        jwt->rights_claim = TIDE_SLICE("rights");
        jwt->groups_claim = TIDE_SLICE("groups");
        err = tide_yaml_keys(yaml, item, keys, sizeof(keys) / sizeof(keys[0]), jwt);
        if (err == TIDE_OK)
            err = check_jwt(yaml, item, jwt);
    }
    return err;
}

/* ---- tls_server_config ---- */

static enum tide_err read_tls(struct tide_yaml *yaml, const struct yaml_node_s *node,
                              struct tide__settings *out)
{
#define AT(member) offsetof(struct tide__tls_settings, member)
    static const struct tide_yaml_key keys[] = {
        {"cert", tide_yaml_string, AT(config.cert.text)},
        {"cert_file", tide_yaml_string, AT(config.cert.path)},
        {"key", tide_yaml_string, AT(config.key.text)},
        {"key_file", tide_yaml_string, AT(config.key.path)},
        {"client_ca", tide_yaml_string, AT(config.ca.text)},
        {"client_ca_file", tide_yaml_string, AT(config.ca.path)},
        {"client_auth_type", tide_yaml_string, AT(client_auth_type)},
        {"min_version", tide_yaml_string, AT(min_version)},
        {"max_version", tide_yaml_string, AT(max_version)},
        {"client_allowed_sans", tide_yaml_list, AT(client_allowed_sans)},
        {"cipher_suites", tide_yaml_list, AT(cipher_suites)},
        {"curve_preferences", tide_yaml_list, AT(curve_preferences)},
        {"prefer_server_cipher_suites", tide_yaml_bool, AT(prefer_server_cipher_suites)},
    };
#undef AT
    struct tide__tls_settings *tls = &out->tls;
    size_t count;
    enum tide_err err = tide_yaml_pairs(yaml, node, &count);

    if (err != TIDE_OK || count == 0)
        return err;
    out->has_tls = true;
    tls->prefer_server_cipher_suites = true;
    err = tide_yaml_keys(yaml, node, keys, sizeof(keys) / sizeof(keys[0]), tls);
    if (err != TIDE_OK)
        return err;
    if ((tls->config.cert.text.len > 0) == (tls->config.cert.path.len > 0))
        return tide_yaml_fail(yaml, node, "expected either cert_file or cert");
    if ((tls->config.key.text.len > 0) == (tls->config.key.path.len > 0))
        return tide_yaml_fail(yaml, node, "expected either key_file or key");
    if (tls->config.ca.text.len > 0 && tls->config.ca.path.len > 0)
        return tide_yaml_fail(yaml, node, "expected either client_ca_file or client_ca");
    return TIDE_OK;
}

/* ---- http_server_config ---- */

/* Appends a header line to *lines. */
static enum tide_err add_header(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                struct tide_slice value, const char *name, struct tide_slice *lines)
{
    char *text;
    enum tide_err err = no_control(yaml, node, value);

    if (err != TIDE_OK || value.len == 0)
        return err;
    text = tide_arena_printf(yaml->arena, "%.*s%s: %.*s\r\n", TIDE_SLICE_ARGS(*lines), name,
                             TIDE_SLICE_ARGS(value));
    if (text == NULL)
        return TIDE_ERR_NO_MEMORY;
    *lines = tide_slice_str(text);
    return TIDE_OK;
}

static enum tide_err read_headers(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    static const struct {
        const char *name;
        const char *values[2]; /* The only ones allowed; none: any. */
    } known[] = {{"Content-Security-Policy", {NULL}},
                 {"X-Frame-Options", {"deny", "sameorigin"}},
                 {"X-Content-Type-Options", {"nosniff", "nosniff"}},
                 {"X-XSS-Protection", {NULL}},
                 {"Strict-Transport-Security", {NULL}}};
    size_t count;
    enum tide_err err = tide_yaml_pairs(yaml, node, &count);

    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        const struct yaml_node_s *key;
        const struct yaml_node_s *item = tide_yaml_pair(yaml, node, i, &key);
        struct tide_slice name, value;
        size_t k = 0;

        err = tide_yaml_string(yaml, key, &name);
        if (err == TIDE_OK)
            err = tide_yaml_string(yaml, item, &value);
        if (err != TIDE_OK)
            return err;
        while (k < sizeof(known) / sizeof(known[0]) &&
               !tide_slice_eq(name, tide_slice_str(known[k].name)))
            k++;
        if (k == sizeof(known) / sizeof(known[0]))
            return tide_yaml_fail(yaml, key, "HTTP header \"%.*s\" can not be configured",
                                  TIDE_SLICE_ARGS(name));
        if (value.len > 0 && known[k].values[0] != NULL &&
            !tide_slice_eq(value, tide_slice_str(known[k].values[0])) &&
            !tide_slice_eq(value, tide_slice_str(known[k].values[1])))
            return tide_yaml_fail(yaml, item, "invalid value for %s: \"%.*s\"", known[k].name,
                                  TIDE_SLICE_ARGS(value));
        err = add_header(yaml, item, value, known[k].name, out);
    }
    return err;
}

static enum tide_err read_http(struct tide_yaml *yaml, const struct yaml_node_s *node,
                               struct tide__settings *out)
{
    struct http {
        bool http2; /* Has no effect: clients agree on HTTP/1.1. */
        struct tide_slice headers;
    } http = {0};
    static const struct tide_yaml_key keys[] = {
        {"http2", tide_yaml_bool, offsetof(struct http, http2)},
        {"headers", read_headers, offsetof(struct http, headers)}};
    enum tide_err err = tide_yaml_keys(yaml, node, keys, 2, &http);

    out->headers = http.headers;
    return err;
}

/* ---- rate_limit ---- */

/* Reads a duration as Go has them: "1s", "500ms", "1m30s", "0". */
static enum tide_err read_interval(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                   void *out)
{
    static const struct {
        const char *name;
        double ns;
    } units[] = {{"ns", 1}, {"us", 1e3}, {"ms", 1e6}, {"s", 1e9}, {"m", 60e9}, {"h", 3600e9}};
    struct tide_slice text = {0};
    double sum_ns = 0;
    size_t at = 0;
    enum tide_err err = tide_yaml_string(yaml, node, &text);

    while (err == TIDE_OK && at < text.len && !tide_slice_eq(text, TIDE_SLICE("0"))) {
        size_t unit = at, end, u = 0;
        double value;

        while (unit < text.len && tide_is_one_of(text.ptr[unit], "0123456789."))
            unit++;
        for (end = unit; end < text.len && !tide_is_one_of(text.ptr[end], "0123456789.");)
            end++;
        while (u < 6 && !tide_slice_eq((struct tide_slice){text.ptr + unit, end - unit},
                                       tide_slice_str(units[u].name)))
            u++;
        if (u == 6 || !tide_number_parse((struct tide_slice){text.ptr + at, unit - at}, &value))
            return tide_yaml_fail(yaml, node, "\"%.*s\" is not a duration, such as 500ms",
                                  TIDE_SLICE_ARGS(text));
        sum_ns += value * units[u].ns;
        at = end;
    }
    if (sum_ns > 3600e9)
        return tide_yaml_fail(yaml, node, "expected a duration of at most one hour");
    *(int64_t *)out = (int64_t)sum_ns;
    return err;
}

static enum tide_err read_rate(struct tide_yaml *yaml, const struct yaml_node_s *node,
                               struct tide__settings *out)
{
    static const struct tide_yaml_key keys[] = {
        {"interval", read_interval, offsetof(struct tide__settings, rate_interval_ns)},
        {"burst", tide_yaml_number, offsetof(struct tide__settings, rate_burst)}};
    enum tide_err err = tide_yaml_keys(yaml, node, keys, 2, out);

    if (err == TIDE_OK && out->rate_interval_ns > 0 && out->rate_burst == 0)
        return tide_yaml_fail(yaml, node, "burst: expected at least 1");
    return err;
}

/* ---- The file ---- */

/* Reads a section. Messages about mistakes in it begin with its name. */
static enum tide_err
read_section(struct tide_yaml *yaml, const char *name, const struct yaml_node_s *node,
             enum tide_err (*read)(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                   struct tide__settings *out),
             struct tide__settings *out)
{
    enum tide_err err;

    snprintf(yaml->where, sizeof(yaml->where), "%s: ", name);
    err = read(yaml, node, out);
    yaml->where[0] = '\0';
    return err;
}

static enum tide_err read_sections(struct tide_yaml *yaml, const struct sections *in,
                                   struct tide__settings *out)
{
    enum tide_err err = read_section(yaml, "tls_server_config", in->tls, read_tls, out);

    if (err == TIDE_OK)
        err = read_section(yaml, "http_server_config", in->http, read_http, out);
    if (err == TIDE_OK)
        err = read_section(yaml, "rate_limit", in->rate_limit, read_rate, out);
    if (err == TIDE_OK)
        err = read_section(yaml, "jwt", in->jwt, read_jwts, out);
    return err == TIDE_OK ? read_all_users(yaml, in, out) : err;
}

enum tide_err tide__settings_read(struct tide_slice text, struct tide_arena *arena,
                                  struct tide__settings *out, struct tide_diag *diag)
{
#define KEY(name, member)                                                                          \
    {                                                                                              \
        name, tide_yaml_node, offsetof(struct sections, member)                                    \
    }
    static const struct tide_yaml_key keys[] = {KEY("tls_server_config", tls),
                                                KEY("http_server_config", http),
                                                KEY("basic_auth_users", basic_auth_users),
                                                KEY("rate_limit", rate_limit),
                                                KEY("users", users),
                                                KEY("jwt", jwt)};
#undef KEY
    struct tide_yaml yaml = {.arena = arena, .diag = diag};
    struct sections sections = {0};
    const struct yaml_node_s *root;
    enum tide_err err = tide_yaml_open(&yaml, text, &root);

    *out = (struct tide__settings){0};
    if (err == TIDE_OK && yaml.ignored_line != 0) /* It might have the users. */
        err = tide_diag_err(diag, TIDE_ERR_INVALID,
                            "%zu:1: the file must have only one YAML document", yaml.ignored_line);
    if (err == TIDE_OK)
        err = tide_yaml_keys(&yaml, root, keys, sizeof(keys) / sizeof(keys[0]), &sections);
    if (err == TIDE_OK)
        err = read_sections(&yaml, &sections, out);
    tide_yaml_close(&yaml);
    return err;
}
