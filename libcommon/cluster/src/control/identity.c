/* The files that make a data directory that of one node: docs/format/cluster-map.md. They are text.
 * Each line has a key and a value, and the last one is the checksum of those before it. */
#include "control_private.h"

#include "tide/base/file.h"
#include "tide/base/hash.h"
#include "tide/base/random.h"

#include <stdio.h>
#include <unistd.h>

#define FILE_BYTES_MAX 4096u
#define CHECK_KEY "crc32c "

static void path_of(const char *dir, const char *name, char out[TIDE__PATH_BYTES])
{
    snprintf(out, TIDE__PATH_BYTES, "%s/%s", dir, name);
}

/* Appends the checksum to text and saves it as a file. */
static enum tide_err text_save(const char *path, struct tide_buf *text, struct tide_diag *diag)
{
    enum tide_err err;

    tide_buf_printf(text, CHECK_KEY "%08x\n", tide_crc32c(0, tide_buf_view(text)));
    err = tide_buf_ok(text);
    if (err == TIDE_OK)
        err = tide_file_save(path, tide_buf_view(text), diag);
    return err;
}

/* Reads a file and checks its checksum. The text ends with a NUL. */
static enum tide_err text_load(const char *path, struct tide_buf *out, struct tide_diag *diag)
{
    enum tide_err err = tide_file_read(path, FILE_BYTES_MAX, out, diag);
    const char *check;
    unsigned crc;

    if (err != TIDE_OK)
        return err;
    tide_buf_byte(out, 0);
    err = tide_buf_ok(out);
    if (err != TIDE_OK)
        return err;
    check = strstr((const char *)out->ptr, CHECK_KEY);
    /* NOLINTNEXTLINE(cert-err34-c): a number out of range is no valid checksum. */
    if (check == NULL || sscanf(check + sizeof(CHECK_KEY) - 1, "%8x\n", &crc) != 1 ||
        crc != tide_crc32c(0, (struct tide_slice){out->ptr, (size_t)(check - (char *)out->ptr)}))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s: the checksum does not match", path);
    return TIDE_OK;
}

static bool parse_id(const char *text, uint8_t out[16])
{
    for (size_t i = 0; i < 16; i++) {
        unsigned byte;

        /* NOLINTNEXTLINE(cert-err34-c): two digits cannot be out of range. */
        if (sscanf(text + 2 * i, "%2x", &byte) != 1)
            return false;
        out[i] = (uint8_t)byte;
    }
    return true;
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
    err = text_load(path, &text, diag);
    if (err == TIDE_OK) {
        /* NOLINTNEXTLINE(cert-err34-c): what is read is covered by the checksum. */
        if (sscanf((const char *)text.ptr,
                   "tidemark-node %9u\ncluster %32[0-9a-f]\nnode %9u\ntoken %16llx\n", &version, id,
                   &node, &token) != 4 ||
            strlen(id) != 32 || !parse_id(id, identity.cluster_id) || node == 0)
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
    char path[TIDE__PATH_BYTES];
    struct tide_buf text = {0};
    enum tide_err err;

    path_of(dir, "cluster.identity", path);
    tide_buf_str(&text, "tidemark-node 1\ncluster ");
    for (size_t i = 0; i < sizeof(identity->cluster_id); i++)
        tide_buf_printf(&text, "%02x", identity->cluster_id[i]);
    tide_buf_printf(&text, "\nnode %u\ntoken %016llx\n", identity->node,
                    (unsigned long long)identity->token);
    err = text_save(path, &text, diag);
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
    err = text_load(path, &text, &missing);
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
            err = text_save(path, &text, diag);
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

    path_of(dir, "cluster.joining", path);
    (void)unlink(path); /* It may not exist, and if it stays it does no harm. */
    path_of(dir, "cluster.founding", path);
    (void)unlink(path);
}
