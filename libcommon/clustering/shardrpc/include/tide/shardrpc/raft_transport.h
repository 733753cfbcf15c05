/* The transport of Raft between ingesters. Two nodes have one stream in each direction, which
 * carries the frames of all groups. Frames may be lost, repeated or late; Raft allows that. Layout:
 * docs/format/peers-rpc.md. */
#ifndef TIDE_SHARDRPC_RAFT_TRANSPORT_H
#define TIDE_SHARDRPC_RAFT_TRANSPORT_H

#include "tide/cluster/view.h"
#include "tide/raft/node.h"

struct tide_raft_rpc;

/* Takes a frame from a node of the same cluster, and its bytes. Called on an RPC poller, never
 * twice at once for one node. Must not block. */
typedef void (*tide_raft_rpc_receive_func)(void *context, uint32_t from, struct tide_buf *frame);

/* Borrows env and view until free. No frame is taken or sent before tide_raft_rpc_transport().
 */
TIDE_CHECK_RESULT enum tide_err tide_raft_rpc_new(struct tide_rpc_env *env,
                                                  struct tide_cluster_view *view,
                                                  tide_raft_rpc_receive_func receive, void *context,
                                                  struct tide_raft_rpc **out);
/* Serves "/tide.Raft/Frames". Nodes of other clusters, and those that mean another node, are
 * refused. */
TIDE_CHECK_RESULT enum tide_err tide_raft_rpc_serve(struct tide_rpc_server *server,
                                                    struct tide_raft_rpc *peers);
/* Makes this process the given node of the view's cluster. Returns the transport, which lives as
 * long as peers. Once 16 MiB wait for one node, further frames are dropped, and so is what
 * waits when a connection breaks. */
struct tide_raft_transport tide_raft_rpc_transport(struct tide_raft_rpc *peers, uint32_t node);
/* Gets what the wall clock of another node shows now. Nodes that exchange frames send it once a
 * second. Returns false if the node has sent nothing for ten seconds. Threads: any. */
bool tide_raft_rpc_clock(struct tide_raft_rpc *peers, uint32_t node, int64_t *clock_ms);
/* Frees peers, after the RPC server was stopped and the last frame was sent. peers may be NULL. */
void tide_raft_rpc_free(struct tide_raft_rpc *peers);

#endif
