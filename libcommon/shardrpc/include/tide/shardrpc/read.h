/* Reads between processes. The client is a tide_source over all shards of the cluster; the server
 * offers the source of an ingester. Messages: proto/read.proto.
 *
 * The client asks each shard once, at the node that leads it. With their answers the nodes send
 * their votes, which prove that the others still lead. If the votes do not suffice, the client asks
 * again, and the source there proves that it leads before it answers. While a shard has no leader
 * that answers, the client asks again: for half of the time that the deadline leaves, at most 5 s.
 * Then it goes on without the shard if limits->missing is set. Otherwise it fails with
 * TIDE_ERR_UNAVAILABLE or TIDE_ERR_NOT_LEADER, and diag names the shard. If a leader is lost after
 * select(), later reads of the set fail, and the caller evaluates the query again. */
#ifndef TIDE_SHARDRPC_READ_H
#define TIDE_SHARDRPC_READ_H

#include "tide/cluster/view.h"
#include "tide/model/source.h"
#include "tide/raft/read_vote.h"

/* ---- Client ---- */

struct tide_cluster_source;

struct tide_cluster_source_options {
    struct tide_cluster_view *view; /* Borrowed until free, like local. */
    /* The source of this process, if it is an ingester too. It answers for the shards that this
     * process leads. May be NULL. */
    const struct tide_source *local;
    uint32_t local_node;
};

TIDE_CHECK_RESULT enum tide_err
tide_cluster_source_new(const struct tide_cluster_source_options *options,
                        struct tide_cluster_source **out);
/* Frees the source. All its sets must have been freed. NULL is allowed. */
void tide_cluster_source_free(struct tide_cluster_source *source);
const struct tide_source *tide_cluster_source(const struct tide_cluster_source *source);

/* ---- Server ---- */

struct tide_read_server;
struct tide_read_server_options {
    const struct tide_source *source; /* Borrowed until free. */
    /* Passes the votes of all replicas of this process to sink, with the number of the shard as
     * group. NULL: the source always proves that it leads. */
    void (*votes)(void *context, struct tide_raft_read_vote_sink sink);
    void *votes_context;
    uint32_t threads; /* Number of threads that read; 0: one for each core. Up to 1024 requests wait
                         for them. */
    uint64_t memory_bytes_max; /* Limit for all clients together; 0: 1 GiB. */
};
/* Serves "/tide.Read/Stream" and "/tide.Read/Alive". */
TIDE_CHECK_RESULT enum tide_err tide_read_serve(struct tide_rpc_server *server,
                                                const struct tide_read_server_options *options,
                                                struct tide_read_server **out);
/* Frees the server. The RPC server must have stopped. NULL is allowed. */
void tide_read_server_free(struct tide_read_server *server);

#endif
