/* Authentication and authorization between the processes of a cluster: the join token, mutual TLS,
 * and what the holder of a certificate may call. */
#include "resolve_private.h"

#include "tide/base/listen.h"
#include "tide/base/text.h"
#include "tide/base/user_text.h"
#include "tide/rpc/rpc.h"
#include "tide/shardrpc/request_table.h"

#include <stdlib.h>

#define TOKEN_KEY "cluster.join_token_file"
#define TOKEN_FILE_BYTES_MAX 4096u
/* A shorter token could be guessed. */
#define TOKEN_BYTES_MIN 16u

static enum tide_err check_tokens(const struct tide_config *c, struct tide_diag *diag)
{
    const char *text = c->join_tokens;

    if (*text == '\0')
        return tide__config_fail(c->values, TOKEN_KEY, diag, "there is no token");
    while (*text != '\0') {
        const size_t len = strcspn(text, "\n");

        for (size_t i = 0; i < len; i++)
            if (text[i] <= ' ' || text[i] > '~')
                return tide__config_fail(
                    c->values, TOKEN_KEY, diag,
                    "a token contains a blank or another character that is not "
                    "allowed");
        if (len < TOKEN_BYTES_MIN)
            return tide__config_fail(c->values, TOKEN_KEY, diag,
                                     "a token has less than %u characters", TOKEN_BYTES_MIN);
        text += len + (text[len] == '\n');
    }
    return TIDE_OK;
}

/* Appends the lines of a text that are not blank, without their line ends. Each ends with a
 * newline, except the last. */
static void append_lines(struct tide_slice text, struct tide_buf *out)
{
    while (text.len > 0) {
        struct tide_slice line = tide_slice_split(&text, '\n');

        line.len -= line.len > 0 && line.ptr[line.len - 1] == '\r';
        line = tide_slice_trim(line);
        if (line.len > 0 && out->len > 0)
            tide_buf_byte(out, '\n');
        tide_buf_slice(out, line);
    }
}

/* Reads the tokens from their file, or from the environment. */
static enum tide_err read_tokens(struct tide_config *c, struct tide_diag *diag)
{
    const char *variable = getenv("TIDEMARK_JOIN_TOKEN");
    struct tide_diag cause = {{0}};
    struct tide_buf text = {0}, lines = {0};
    enum tide_err err = TIDE_OK;

    if (c->join_token_file != NULL)
        err = tide_user_text_read(c->join_token_file, TOKEN_FILE_BYTES_MAX, &text, &cause);
    else if (variable != NULL)
        tide_buf_str(&text, variable);
    else
        return TIDE_OK;
    append_lines(tide_buf_view(&text), &lines);
    if (!text.failed && !lines.failed)
        c->join_tokens = lines.len == 0 ? ""
                                        : tide_arena_printf(c->arena, "%.*s",
                                                            TIDE_SLICE_ARGS(tide_buf_view(&lines)));
    tide_buf_deinit(&lines);
    tide_buf_deinit(&text);
    if (err != TIDE_OK)
        return tide__config_fail(c->values, TOKEN_KEY, diag, "%s", cause.text);
    return c->join_tokens == NULL ? TIDE_ERR_NO_MEMORY : check_tokens(c, diag);
}

static struct tide_slice slice_or_null(const char *text)
{
    return text != NULL ? tide_slice_str(text) : (struct tide_slice){0};
}

static struct tide_tls_config tls_config_of(const struct tide_config_tls *tls)
{
    return (struct tide_tls_config){.ca.path = slice_or_null(tls->ca),
                                    .cert.path = slice_or_null(tls->cert),
                                    .key.path = slice_or_null(tls->key),
                                    .server_name = slice_or_null(tls->server_name)};
}

enum tide_err tide__config_resolve_auth(struct tide_config *c, struct tide_diag *diag)
{
    const struct tide_config_tls *tls = &c->tls;
    const struct tide_tls_config files = tls_config_of(tls);
    struct tide_diag cause = {{0}};

    if ((tls->ca == NULL) != (tls->cert == NULL) || (tls->ca == NULL) != (tls->key == NULL))
        return tide__config_fail(c->values, "cluster.tls", diag,
                                 "ca_file, cert_file and key_file must be set together");
    if (tls->server_name != NULL && tls->ca == NULL)
        return tide__config_fail(c->values, "cluster.tls.server_name", diag,
                                 "requires ca_file, cert_file and key_file");
    if (tls->mode != TIDE_RPC_TLS_REQUIRE && tls->ca == NULL)
        return tide__config_fail(c->values, "cluster.tls.mode", diag,
                                 "requires ca_file, cert_file and key_file");
    if (tls->ingesters.count + tls->operators.count + tls->distributors.count + tls->rulers.count +
                tls->others.count >
            0 &&
        (tls->ca == NULL || tls->ingesters.count == 0))
        return tide__config_fail(
            c->values, "cluster.tls.client_names", diag,
            "requires ca_file, cert_file and key_file, and the names of ingesters");
    if (tls->ca != NULL && tide_rpc_tls_check(&files, &cause) != TIDE_OK)
        return tide__config_fail(c->values, "cluster.tls", diag, "%s", cause.text);
    return read_tokens(c, diag);
}

static bool is_exposed_ingester(const struct tide_config *c)
{
    return c->in_cluster && (c->roles & TIDE_CONFIG_ROLE_INGESTER) != 0 &&
           !tide_address_is_loopback(c->rpc_listen);
}

bool tide_config_rpc_is_open(const struct tide_config *c)
{
    const bool requires_certificate = c->tls.ca != NULL && c->tls.mode == TIDE_RPC_TLS_REQUIRE;
    const bool requires_token = c->join_tokens != NULL && !c->join_token_optional;

    return is_exposed_ingester(c) && !requires_certificate && !requires_token;
}

/* Optional credentials pass, because a running cluster needs that step to get them. */
enum tide_err tide_config_check_rpc(const struct tide_config *c, struct tide_diag *diag)
{
    if (!is_exposed_ingester(c) || c->join_tokens != NULL || c->tls.ca != NULL)
        return TIDE_OK;
    return tide_diag_err(
        diag, TIDE_ERR_INVALID,
        "an ingester on %s needs a join token or TLS: give all processes the same "
        "TIDEMARK_JOIN_TOKEN or cluster.join_token_file, such as the output of `openssl rand -hex "
        "32`. A running cluster first gets it with cluster.join_token_optional=true "
        "(docs/how-to/cluster-security.md)",
        c->rpc_listen);
}

/* Returns whether one of the names, each followed by a NUL, is in a list. */
static bool is_in(struct tide_slice names, const struct tide_config_strings *list)
{
    while (names.len > 0) {
        const size_t len = strlen((const char *)names.ptr);

        for (size_t i = 0; i < list->count; i++)
            if (strcmp((const char *)names.ptr, list->items[i]) == 0)
                return true;
        names = (struct tide_slice){names.ptr + len + 1, names.len - len - 1};
    }
    return false;
}

/* Each role may do all that those before it may. */
enum role { ROLE_DISTRIBUTOR, ROLE_RULER, ROLE_OTHER, ROLE_OPERATOR, ROLE_INGESTER, ROLES };

struct rule {
    const char *method;
    enum role role;
};

/* Returns the first role that may use a method, or a kind of request to a shard. */
static enum role role_for(const char *method)
{
#define REQUEST(name, handler, scope, role, transport, waiting, audit)                             \
    {"/tide.Shard/Ask/" #name, ROLE_##role},
    static const struct rule requests[] = {TIDE_SHARD_REQUESTS(REQUEST)};
#undef REQUEST
    /* These are prefixes, of which the first that matches decides. */
    static const struct rule rules[] = {
        {"/tide.Cluster/Watch", ROLE_DISTRIBUTOR},
        {"/tide.Cluster/Status", ROLE_DISTRIBUTOR},
        {"/tide.Cluster/Gather/SILENCES", ROLE_RULER},
        {"/tide.Cluster/Gather", ROLE_DISTRIBUTOR},
        {"/tide.Cluster/Answer", ROLE_DISTRIBUTOR},
        {"/tide.Cluster/Admin", ROLE_OPERATOR},
        {"/tide.Direct/", ROLE_DISTRIBUTOR}, /* The method of the stream is checked, too. */
        {"/tide.Proxy/", ROLE_DISTRIBUTOR},  /* The same. */
        {"/tide.Push/", ROLE_DISTRIBUTOR},
        {"/tide.Read/", ROLE_RULER},
        {"/tide.Blocks/Read", ROLE_RULER},
        {"/tide.Blocks/Suspect", ROLE_RULER},
        {"/tide.Blocks/", ROLE_OTHER},
        {"/tide.Shard/Ask/", ROLE_OTHER},      /* An unknown request, which gets UNSUPPORTED. */
        {"/tide.Shard/Ask", ROLE_DISTRIBUTOR}, /* The kind of the request is checked, too. */
    };

    for (size_t i = 0; i < sizeof(requests) / sizeof(requests[0]); i++)
        if (strcmp(method, requests[i].method) == 0)
            return requests[i].role;
    for (size_t i = 0; i < sizeof(rules) / sizeof(rules[0]); i++)
        if (strncmp(method, rules[i].method, strlen(rules[i].method)) == 0)
            return rules[i].role;
    return ROLE_INGESTER;
}

/* Implements tide_rpc_options.admits. */
static bool admits(void *context, const char *method, struct tide_slice names)
{
    const struct tide_config_tls *tls = context;
    const struct tide_config_strings *const lists[ROLES] = {
        &tls->distributors, &tls->rulers, &tls->others, &tls->operators, &tls->ingesters};

    for (size_t role = role_for(method); role < ROLES; role++)
        if (is_in(names, lists[role]))
            return true;
    return false;
}

struct tide_rpc_options tide_config_rpc(const struct tide_config *config)
{
    const struct tide_config_tls *tls = &config->tls;

    return (struct tide_rpc_options){
        .tls = tls_config_of(tls),
        .tls_mode = (enum tide_rpc_tls_mode)tls->mode,
        .tcp_port = (uint16_t)config->tcp_port,
        .tcp_port_optional = tide__config_given(config->values, "cluster.tcp_port") == NULL,
        .tokens = config->join_tokens,
        .token_optional = config->join_token_optional,
        .admits = tls->ingesters.count > 0 ? admits : NULL,
        .admits_context = (void *)(uintptr_t)tls};
}
