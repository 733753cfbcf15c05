/* Pushes to the shards of other processes. The client is a tide_push_sink, and the server hands
 * pushes to one. One stream for each pair of processes carries the pushes of all shards that the
 * other process leads. Layout: docs/format/push-rpc.md. */
#ifndef TIDE_SHARDRPC_PUSH_H
#define TIDE_SHARDRPC_PUSH_H

#include "tide/cluster/view.h"
#include "tide/signal/push_sink.h"

/* ---- Client ---- */

struct tide_push_client;

struct tide_push_client_options {
    struct tide_cluster_view *view; /* Borrowed until free, as is local. */
    /* The shards of this process, if it is an ingester too. Pushes to shards that it leads go there
     * directly. May be NULL. */
    const struct tide_push_sink *local;
    uint32_t local_node;
    /* Appends the form of a push that follows TIDE_PUSH_ABBREVIATED, or returns false if it has
     * none. NULL: pushes are always sent whole. */
    bool (*abbreviate)(struct tide_slice push, struct tide_buf *out);
    int64_t timeout_ms; /* A push that no leader has taken by then fails with TIDE_ERR_UNAVAILABLE;
                           0: 10 s. */
    uint64_t in_flight_bytes_max; /* When this many bytes are in flight, further pushes fail with
                                     TIDE_ERR_UNAVAILABLE at once; 0: 256 MiB. */
};

/* Opens no connection yet. The view must have a map. Errors: TIDE_ERR_UNAVAILABLE, it has none;
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_push_client_new(const struct tide_push_client_options *options,
                                                     struct tide_push_client **out);
/* Makes all pushes, including later ones, stop waiting for a leader wait_ms from now. Call it when
 * the process stops. */
void tide_push_client_shutdown(struct tide_push_client *sink, int64_t wait_ms);
/* Fails all pending pushes with TIDE_ERR_UNAVAILABLE, then frees sink, which may be NULL. */
void tide_push_client_free(struct tide_push_client *sink);
/* Returns the push interface, which lives as long as sink. A push is sent to its shard's leader,
 * and sent again when the leader has changed, the connection has broken or no response has come.
 * Applying a push twice changes nothing. done() gets the last response. */
const struct tide_push_sink *tide_push_client_sink(const struct tide_push_client *sink);

/* ---- Server ---- */

struct tide_push_server;
/* Serves "/tide.Push/Stream": hands pushes to sink, which returns TIDE_ERR_NOT_LEADER for shards it
 * does not lead. Borrows view and sink until free. Peers of another cluster are refused with
 * TIDE_ERR_INVALID, and all peers with TIDE_ERR_UNAVAILABLE while view has no map. A peer may have
 * 64 MiB of pending pushes; then its stream is not read until there is room. The stream of a peer
 * that does not read 16 MiB of responses is ended. */
TIDE_CHECK_RESULT enum tide_err tide_push_serve(struct tide_rpc_server *server,
                                                struct tide_cluster_view *view,
                                                const struct tide_push_sink *sink,
                                                struct tide_push_server **out);
/* Sends the responses that have gathered. Call it after the sink has completed pushes, unless that
 * was during a call of the sink. It never waits. Threads: any. */
void tide_push_server_flush(struct tide_push_server *server);
void tide_push_server_free(struct tide_push_server *server); /* The RPC server must have stopped. */

#endif
