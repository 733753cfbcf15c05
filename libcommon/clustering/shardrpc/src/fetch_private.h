#ifndef TIDE_SHARDRPC_FETCH_PRIVATE_H
#define TIDE_SHARDRPC_FETCH_PRIVATE_H

#include "tide/shardrpc/fetch.h"

/* The time that a client takes. */
struct tide__fetch_limits {
    int64_t stall_ms;   /* A connection that brings nothing for this long is replaced. */
    int64_t give_up_ms; /* The fetch fails when no connection has brought anything for this long. */
    uint64_t bytes_per_s; /* Not faster than this. 0: no limit. */
};

TIDE_CHECK_RESULT enum tide_err tide__fetch(struct tide_cluster_view *view, uint32_t node,
                                            uint32_t shard, const char *name, const char *path,
                                            const struct tide__fetch_limits *limits,
                                            const _Atomic bool *stop, struct tide_diag *diag);

/* Limits the bytes a second that all files together may take, for tests. 0 removes the limit, which
 * is the default. Threads: any. */
void tide__fetch_server_limit_set(struct tide_fetch_server *server, uint64_t bytes_per_s);

#endif
