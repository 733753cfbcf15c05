/* Serves reads by other processes. It handles streams, fairness between tenants and limits.
 * The signal of a request produces the data (tide/signal/read_ops.h). Protocol:
 * docs/format/read-rpc.md. */
#ifndef TIDE_SHARDRPC_READ_SERVER_H
#define TIDE_SHARDRPC_READ_SERVER_H

#include "tide/rpc/rpc.h"
#include "tide/signal/read_ops.h"

struct tide_read_server;

struct tide_read_service {
    const struct tide_read_ops *ops; /* NULL: requests for the signal get TIDE_ERR_UNSUPPORTED. */
    const void *source;              /* Passed to ops->open. Borrowed until free. */
};

struct tide_read_server_options {
    struct tide_read_service services[TIDE_SIGNALS];
    uint32_t threads;          /* 0: one for each core. Up to 1024 requests wait for them. */
    uint64_t memory_bytes_max; /* Limit for all clients together. 0: none. */
    /* While it returns true, liveness probes fail, so that queriers turn to other replicas. It must
     * not wait. May be NULL. */
    bool (*is_stalled)(void *context);
    void *context;
};
/* Serves "/tide.Read/Stream" and "/tide.Read/Alive". Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_read_serve(struct tide_rpc_server *server,
                                                const struct tide_read_server_options *options,
                                                struct tide_read_server **out);
/* Frees the server. The RPC server must have stopped. NULL is allowed. */
void tide_read_server_free(struct tide_read_server *server);

#endif
