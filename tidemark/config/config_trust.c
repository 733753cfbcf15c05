/* Which processes a process of a cluster trusts: those that have the join token, and those whose
 * certificates have the right names. */
#include "config_private.h"

#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/rpc/rpc.h"

#include <stdlib.h>
#include <string.h>

#define TOKEN_FILE_BYTES_MAX 4096u
/* A shorter token could be guessed. */
#define TOKEN_BYTES_MIN 16u

/* Checks the lines of the token file. */
static enum tide_err check_tokens(const char *text, struct tide_diag *diag)
{
    while (*text != '\0') {
        const size_t len = strcspn(text, "\n");

        for (size_t i = 0; i < len; i++)
            if (text[i] <= ' ' || text[i] > '~')
                return tide_diag_err(diag, TIDE_ERR_INVALID,
                                     "cluster.join_token_file: a token has a blank or another "
                                     "character that is not allowed");
        if (len < TOKEN_BYTES_MIN)
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "cluster.join_token_file: a token has less than %u characters",
                                 TOKEN_BYTES_MIN);
        text += len + (text[len] == '\n');
    }
    return TIDE_OK;
}

/* Reads the tokens from their file, or from the environment. */
static enum tide_err read_tokens(const char *path, struct config *c, struct tide_diag *diag)
{
    const char *given = getenv("TIDEMARK_JOIN_TOKEN");
    struct tide_diag cause = {{0}};
    struct tide_buf text = {0};
    struct tide_slice trimmed;
    enum tide_err err = TIDE_OK;

    if (path == NULL && given == NULL)
        return TIDE_OK;
    if (path != NULL)
        err = tide_file_read(path, TOKEN_FILE_BYTES_MAX, &text, &cause);
    else
        tide_buf_str(&text, given);
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "cluster.join_token_file: %s", cause.text);
    trimmed = tide_slice_trim(tide_buf_view(&text));
    while (trimmed.len > 0 && trimmed.ptr[trimmed.len - 1] == '\n')
        trimmed.len--;
    c->join_tokens = tide_mem_new(trimmed.len + 1);
    if (c->join_tokens != NULL && trimmed.len > 0)
        memcpy(c->join_tokens, trimmed.ptr, trimmed.len);
    tide_buf_deinit(&text);
    if (c->join_tokens == NULL)
        return TIDE_ERR_NO_MEMORY;
    return trimmed.len == 0
               ? tide_diag_err(diag, TIDE_ERR_INVALID, "cluster.join_token_file: there is no token")
               : check_tokens(c->join_tokens, diag);
}

enum tide_err config_settle_trust(const struct config_file_cluster *file, struct config *c,
                                  struct tide_diag *diag)
{
    const struct tide_rpc_tls tls = {file->tls.ca, file->tls.cert, file->tls.key,
                                     file->tls.server_name};
    const struct config_file_names *names = &file->tls.client_names;
    struct tide_diag cause = {{0}};
    enum tide_err err;

    c->tls = file->tls;
    if ((tls.ca_path == NULL) != (tls.cert_path == NULL) ||
        (tls.ca_path == NULL) != (tls.key_path == NULL))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "cluster.tls: ca, cert and key go together: give all three or none");
    if (tls.server_name != NULL && tls.ca_path == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "cluster.tls.server_name: means nothing without ca, cert and key");
    if (names->ingester_count + names->operator_count + names->other_count > 0 &&
        (tls.ca_path == NULL || names->ingester_count == 0))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "cluster.tls.client_names: needs ca, cert and key, and the names of "
                             "ingesters");
    err = tls.ca_path == NULL ? TIDE_OK : tide_rpc_tls_check(&tls, &cause);
    return err == TIDE_OK ? read_tokens(file->join_token_file, c, diag)
                          : tide_diag_err(diag, err, "cluster.tls: %s", cause.text);
}

/* ---- Names ---- */

/* Returns whether one of the names, each followed by a NUL, is in a list. */
static bool is_in(struct tide_slice names, char *const *list, unsigned count)
{
    while (names.len > 0) {
        const size_t len = strlen((const char *)names.ptr);

        for (unsigned i = 0; i < count; i++)
            if (strcmp((const char *)names.ptr, list[i]) == 0)
                return true;
        names = (struct tide_slice){names.ptr + len + 1, names.len - len - 1};
    }
    return false;
}

/* Implements tide_rpc_options.admits. */
static bool admits(void *context, const char *method, struct tide_slice names)
{
    static const char *const for_ingesters[] = {"/tide.Raft/",         "/tide.Files/",
                                                "/tide.Cluster/Hello", "/tide.Cluster/Found",
                                                "/tide.Cluster/Join",  "/tide.Cluster/Report"};
    const struct config_file_names *lists = context;

    if (is_in(names, lists->ingester, lists->ingester_count))
        return true;
    for (size_t i = 0; i < sizeof(for_ingesters) / sizeof(for_ingesters[0]); i++)
        if (strncmp(method, for_ingesters[i], strlen(for_ingesters[i])) == 0)
            return false;
    return is_in(names, lists->operator, lists->operator_count) ||
           (strncmp(method, "/tide.Cluster/Admin", strlen("/tide.Cluster/Admin")) != 0 &&
            is_in(names, lists->other, lists->other_count));
}

struct tide_rpc_options config_rpc(const struct config *config)
{
    const struct config_file_names *names = &config->tls.client_names;

    return (struct tide_rpc_options){
        .tls = {config->tls.ca, config->tls.cert, config->tls.key, config->tls.server_name},
        .tcp_port = (uint16_t)config->stream_port,
        .tokens = config->join_tokens,
        .admits = names->ingester_count > 0 ? admits : NULL,
        .admits_context = (void *)(uintptr_t)names};
}
