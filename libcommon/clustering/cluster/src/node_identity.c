/* The files are text. Each line has a key and a value, and the last one is the checksum of those
 * before it. */
#include "node_identity_private.h"

#include "tide/base/file.h"
#include "tide/base/hex.h"
#include "tide/base/random.h"

#include <stdio.h>
#include <unistd.h>

#define FILE_BYTES_MAX 4096u

static void path_of(const char *dir, const char *name, char out[TIDE__PATH_BYTES])
{
    snprintf(out, TIDE__PATH_BYTES, "%s/%s", dir, name);
}

enum tide_err tide__identity_load(const char *dir, struct tide__identity *out,
                                  struct tide_diag *diag)
{
    char path[TIDE__PATH_BYTES], id[33];
    struct tide_buf text = {0};
    struct tide__identity identity = {{0}, 0, 0};
    unsigned version, node;
    unsigned long long token;
    enum tide_err err;

    path_of(dir, "cluster.identity", path);
    err = tide_file_read_checksummed(path, FILE_BYTES_MAX, &text, diag);
    if (err == TIDE_OK) {
        /* NOLINTNEXTLINE(cert-err34-c): what is read is covered by the checksum. */
        if (sscanf((const char *)text.ptr,
                   "tidemark-node %9u\ncluster %32[0-9a-f]\nnode %9u\ntoken %16llx\n", &version, id,
                   &node, &token) != 4 ||
            !tide_hex_decode(tide_slice_str(id), identity.cluster_id,
                             sizeof(identity.cluster_id)) ||
            node == 0)
            err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s: cannot read the identity", path);
        else if (version != 1)
            err = tide_diag_err(diag, TIDE_ERR_INVALID, "%s: version %u, this program reads 1",
                                path, version);
    }
    tide_buf_deinit(&text);
    if (err != TIDE_OK)
        return err;
    identity.node = node;
    identity.token = token;
    *out = identity;
    return TIDE_OK;
}

enum tide_err tide__identity_save(const char *dir, const struct tide__identity *identity,
                                  struct tide_diag *diag)
{
    char path[TIDE__PATH_BYTES], id[33];
    struct tide_buf text = {0};
    enum tide_err err;

    path_of(dir, "cluster.identity", path);
    tide_hex_encode(identity->cluster_id, sizeof(identity->cluster_id), id);
    tide_buf_printf(&text, "tidemark-node 1\ncluster %s\nnode %u\ntoken %016llx\n", id,
                    identity->node, (unsigned long long)identity->token);
    err = tide_file_save_checksummed(path, &text, diag);
    tide_buf_deinit(&text);
    return err;
}

enum tide_err tide__identity_token(const char *dir, uint64_t *out, struct tide_diag *diag)
{
    char path[TIDE__PATH_BYTES];
    struct tide_buf text = {0};
    struct tide_diag missing = {""};
    unsigned long long token = 0;
    enum tide_err err;

    path_of(dir, "cluster.joining", path);
    err = tide_file_read_checksummed(path, FILE_BYTES_MAX, &text, &missing);
    if (err == TIDE_OK) {
        /* NOLINTNEXTLINE(cert-err34-c): what is read is covered by the checksum. */
        if (sscanf((const char *)text.ptr, "tidemark-joining 1\ntoken %16llx\n", &token) != 1 ||
            token == 0)
            err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s: cannot read the token", path);
    } else if (err == TIDE_ERR_NOT_FOUND) {
        text.len = 0;
        err = tide_random_bytes(&token, sizeof(token), diag);
        token |= 1; /* Never 0. */
        if (err == TIDE_OK) {
            tide_buf_printf(&text, "tidemark-joining 1\ntoken %016llx\n", token);
            err = tide_file_save_checksummed(path, &text, diag);
        }
    } else {
        tide_diag_set(diag, "%s", missing.text);
    }
    tide_buf_deinit(&text);
    if (err == TIDE_OK)
        *out = token;
    return err;
}

void tide__identity_cleanup(const char *dir)
{
    char path[TIDE__PATH_BYTES];

    path_of(dir, "cluster.founding", path);
    (void)unlink(path); /* It may not exist, and if it stays it does no harm. */
}

bool tide__identity_is_joining(const char *dir)
{
    char path[TIDE__PATH_BYTES];

    path_of(dir, "cluster.joining", path);
    return access(path, F_OK) == 0;
}

void tide__identity_finish_joining(const char *dir)
{
    char path[TIDE__PATH_BYTES];

    path_of(dir, "cluster.joining", path);
    (void)unlink(path); /* If it stays, the next start only checks more before it is ready. */
}
