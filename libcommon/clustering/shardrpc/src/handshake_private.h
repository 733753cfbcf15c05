/* The first message of a stream of pushes or Raft frames: push.Hello in proto/push.proto. */
#ifndef TIDE_SHARDRPC_HANDSHAKE_PRIVATE_H
#define TIDE_SHARDRPC_HANDSHAKE_PRIVATE_H

#include "tide/cluster/view.h"

struct tide__hello {
    uint32_t from, to;
    bool places; /* The sender reads the log indexes of pushes in responses. */
};

/* Writes a hello. from is the node of this process (0: it is not an ingester), and to is the node
 * that it wants to reach. Returns false if the view has no map yet. */
bool tide__hello_write(struct tide_cluster_view *view, uint32_t from, uint32_t to,
                       struct tide_buf *out);
/* Reads a hello, and checks that it comes from the view's cluster. Errors with diag:
 * TIDE_ERR_UNAVAILABLE, the view has no map yet; TIDE_ERR_INVALID, another cluster;
 * TIDE_ERR_CORRUPT; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__hello_read(struct tide_cluster_view *view,
                                                 struct tide_slice bytes, struct tide__hello *out,
                                                 struct tide_diag *diag);

#endif
