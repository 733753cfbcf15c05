/* The files that make a data directory that of one node: docs/format/cluster-map.md. */
#ifndef TIDE_CLUSTER_NODE_IDENTITY_PRIVATE_H
#define TIDE_CLUSTER_NODE_IDENTITY_PRIVATE_H

#include "tide/base/slice.h"

#define TIDE__PATH_BYTES 4096

struct tide__identity {
    uint8_t cluster_id[16];
    uint32_t node;
    uint64_t token; /* 0: the node is one of the initial nodes. */
};
/* Reads the identity of a directory. Errors with diag: TIDE_ERR_NOT_FOUND: it has none;
 * TIDE_ERR_CORRUPT; TIDE_ERR_INVALID; TIDE_ERR_IO. */
TIDE_CHECK_RESULT enum tide_err tide__identity_load(const char *dir, struct tide__identity *out,
                                                    struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err
tide__identity_save(const char *dir, const struct tide__identity *identity, struct tide_diag *diag);
/* Returns the token that this node joins with. It is drawn once and kept in the directory until
 * tide__identity_finish_joining(). */
TIDE_CHECK_RESULT enum tide_err tide__identity_token(const char *dir, uint64_t *out,
                                                     struct tide_diag *diag);
/* Deletes the file that was needed only until the node had an identity. */
void tide__identity_cleanup(const char *dir);
/* Returns whether the directory still has the token with which the node has joined. */
bool tide__identity_is_joining(const char *dir);
void tide__identity_finish_joining(const char *dir);

#endif
