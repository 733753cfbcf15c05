/* Reads of series between processes, on top of tide/shardrpc/read_client.h and read_server.h.
 * Messages: proto/series.proto and docs/format/read-rpc.md. */
#ifndef TIDE_READRPC_READRPC_H
#define TIDE_READRPC_READRPC_H

#include "tide/cluster/view.h"
#include "tide/model/source.h"
#include "tide/signal/read_ops.h"

/* The server's side. Its source is a const struct tide_source. */
extern const struct tide_read_ops tide_metrics_read_ops;

/* The client's side: a tide_source over all shards of a cluster. If a leader is lost after
 * select(), later reads of the set fail, and the caller evaluates the query again. */
struct tide_cluster_source;

struct tide_cluster_source_options {
    struct tide_cluster_view *view; /* Borrowed until free, like local. */
    /* The source of this process if it is an ingester, too. It is used for the shards that this
     * process leads. May be NULL. */
    const struct tide_source *local;
    uint32_t local_node;
};

/* Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide_cluster_source_new(const struct tide_cluster_source_options *options,
                        struct tide_cluster_source **out);
/* Frees the source. All its sets must have been freed. NULL is allowed. */
void tide_cluster_source_free(struct tide_cluster_source *source);
const struct tide_source *tide_cluster_source(const struct tide_cluster_source *source);

#endif
