/* Authentication and authorization between the processes of a cluster: the join token, mutual TLS,
 * and what the holder of a certificate may call. */
#include "resolve.h"

#include "tide/base/file.h"
#include "tide/rpc/rpc.h"

#include <stdlib.h>

#define TOKEN_KEY "cluster.join_token_file"
#define TOKEN_FILE_BYTES_MAX 4096u
/* A shorter token could be guessed. */
#define TOKEN_BYTES_MIN 16u

static enum tide_err check_tokens(const struct config *c, struct tide_diag *diag)
{
    const char *text = c->join_tokens;

    if (*text == '\0')
        return config_fail(c->values, TOKEN_KEY, diag, "there is no token");
    while (*text != '\0') {
        const size_t len = strcspn(text, "\n");

        for (size_t i = 0; i < len; i++)
            if (text[i] <= ' ' || text[i] > '~')
                return config_fail(c->values, TOKEN_KEY, diag,
                                   "a token contains a blank or another character that is not "
                                   "allowed");
        if (len < TOKEN_BYTES_MIN)
            return config_fail(c->values, TOKEN_KEY, diag, "a token has less than %u characters",
                               TOKEN_BYTES_MIN);
        text += len + (text[len] == '\n');
    }
    return TIDE_OK;
}

/* Reads the tokens from their file, or from the environment. */
static enum tide_err read_tokens(struct config *c, struct tide_diag *diag)
{
    const char *variable = getenv("TIDEMARK_JOIN_TOKEN");
    struct tide_diag cause = {{0}};
    struct tide_buf text = {0};
    struct tide_slice trimmed;
    enum tide_err err = TIDE_OK;

    if (c->join_token_file != NULL)
        err = tide_file_read(c->join_token_file, TOKEN_FILE_BYTES_MAX, &text, &cause);
    else if (variable != NULL)
        tide_buf_str(&text, variable);
    else
        return TIDE_OK;
    trimmed = tide_slice_trim(tide_buf_view(&text));
    while (trimmed.len > 0 && trimmed.ptr[trimmed.len - 1] == '\n')
        trimmed.len--;
    c->join_tokens =
        trimmed.len == 0 ? "" : tide_arena_printf(c->arena, "%.*s", TIDE_SLICE_ARGS(trimmed));
    tide_buf_deinit(&text);
    if (err != TIDE_OK)
        return config_fail(c->values, TOKEN_KEY, diag, "%s", cause.text);
    return c->join_tokens == NULL ? TIDE_ERR_NO_MEMORY : check_tokens(c, diag);
}

enum tide_err config_resolve_auth(struct config *c, struct tide_diag *diag)
{
    const struct config_tls *tls = &c->tls;
    const struct tide_rpc_tls files = {tls->ca, tls->cert, tls->key, tls->server_name};
    struct tide_diag cause = {{0}};

    if ((tls->ca == NULL) != (tls->cert == NULL) || (tls->ca == NULL) != (tls->key == NULL))
        return config_fail(c->values, "cluster.tls", diag,
                           "ca_file, cert_file and key_file must be set together");
    if (tls->server_name != NULL && tls->ca == NULL)
        return config_fail(c->values, "cluster.tls.server_name", diag,
                           "requires ca_file, cert_file and key_file");
    if (tls->mode != TIDE_RPC_TLS_REQUIRE && tls->ca == NULL)
        return config_fail(c->values, "cluster.tls.mode", diag,
                           "requires ca_file, cert_file and key_file");
    if (tls->ingesters.count + tls->operators.count + tls->others.count > 0 &&
        (tls->ca == NULL || tls->ingesters.count == 0))
        return config_fail(c->values, "cluster.tls.client_names", diag,
                           "requires ca_file, cert_file and key_file, and the names of ingesters");
    if (tls->ca != NULL && tide_rpc_tls_check(&files, &cause) != TIDE_OK)
        return config_fail(c->values, "cluster.tls", diag, "%s", cause.text);
    return read_tokens(c, diag);
}

/* Returns whether one of the names, each followed by a NUL, is in a list. */
static bool is_in(struct tide_slice names, const struct config_strings *list)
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

/* Implements tide_rpc_options.admits. */
static bool admits(void *context, const char *method, struct tide_slice names)
{
    static const char *const for_ingesters[] = {"/tide.Raft/",         "/tide.Files/",
                                                "/tide.Cluster/Hello", "/tide.Cluster/Bootstrap",
                                                "/tide.Cluster/Join",  "/tide.Cluster/Report"};
    const struct config_tls *tls = context;

    if (is_in(names, &tls->ingesters))
        return true;
    for (size_t i = 0; i < sizeof(for_ingesters) / sizeof(for_ingesters[0]); i++)
        if (strncmp(method, for_ingesters[i], strlen(for_ingesters[i])) == 0)
            return false;
    return is_in(names, &tls->operators) ||
           (strncmp(method, "/tide.Cluster/Admin", strlen("/tide.Cluster/Admin")) != 0 &&
            is_in(names, &tls->others));
}

struct tide_rpc_options config_rpc(const struct config *config)
{
    const struct config_tls *tls = &config->tls;

    return (struct tide_rpc_options){.tls = {tls->ca, tls->cert, tls->key, tls->server_name},
                                     .tls_mode = (enum tide_rpc_tls_mode)tls->mode,
                                     .tcp_port = (uint16_t)config->stream_port,
                                     .tokens = config->join_tokens,
                                     .token_optional = config->join_token_optional,
                                     .admits = tls->ingesters.count > 0 ? admits : NULL,
                                     .admits_context = (void *)(uintptr_t)tls};
}
