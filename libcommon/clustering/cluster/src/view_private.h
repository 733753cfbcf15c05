/* Functions of a view that only the control of an ingester needs. */
#ifndef TIDE_CLUSTER_VIEW_PRIVATE_H
#define TIDE_CLUSTER_VIEW_PRIVATE_H

#include "tide/cluster/broadcast.h"

#include "cluster.pb-c.h"

#include <pthread.h>

/* Keeps maps in dir from now on, if they are not kept yet. Call it before any map is offered. If
 * dir has the identity of a node, the view is pinned to its cluster. Errors: TIDE_ERR_INVALID: the
 * path is too long. */
TIDE_CHECK_RESULT enum tide_err tide__cluster_view_dir(struct tide_cluster_view *view,
                                                       const char *dir);
/* Accepts only maps of this cluster from now on, and drops that of another one. */
void tide__cluster_view_pin(struct tide_cluster_view *view, const uint8_t cluster_id[16]);
/* Sets which node this process is. It then does not watch this node, and counts a map as saved only
 * when it is durable. Otherwise a node could destroy a replica, crash, and open it again, empty, by
 * an older map. */
void tide__cluster_view_self(struct tide_cluster_view *view, uint32_t node);
/* Notes that a node has said just now whether a distributor is connected to it. 0: a seed. */
void tide__cluster_view_distributor(struct tide_cluster_view *view, uint32_t node,
                                    bool is_connected);
/* Notes the time of the cluster that the control leader has just computed; 0: it has none. */
void tide__cluster_view_observe_time(struct tide_cluster_view *view, int64_t cluster_time_ms);
/* Returns the time of the cluster as this process knows it, or 0. */
int64_t tide__cluster_view_time(struct tide_cluster_view *view);
/* Returns what this process reports about itself; its id is 0 if it takes no part in the
 * cluster. */
Cluster__Process tide__cluster_view_process(const struct tide_cluster_view *view);
/* Gets the same with the ingesters that it cannot reach. */
struct tide__process;
void tide__cluster_view_describe(struct tide_cluster_view *view, struct tide__process *out);
/* Implements tide_rpc_resolver. The context is the view. */
struct tide_rpc_channel *tide__cluster_view_resolve(void *context, uint32_t node);
/* Registers fn to be called on the thread of the view after each new map or leader. NULL ends that,
 * and waits for a call that is under way. */
void tide__cluster_view_hook(struct tide_cluster_view *view, void (*fn)(void *context),
                             void *context);
/* Waits for a map of at least this version. Errors: TIDE_ERR_TIMEOUT. */
TIDE_CHECK_RESULT enum tide_err tide__cluster_view_await(struct tide_cluster_view *view,
                                                         uint64_t version, int64_t timeout_ms);
/* Makes this process end: see tide_cluster_view_excluded(). */
void tide__cluster_view_exclude(struct tide_cluster_view *view, const struct tide_diag *why);

/* On the control leader of a large cluster, adds to a keepalive which nodes it hears from, and the
 * leaders that have changed. *relayed is the state of one watcher, and begins at 0. out points into
 * arena. Without memory it names no nodes, and the next call repeats the leaders. */
void tide__cluster_view_relay(struct tide_cluster_view *view, uint64_t *relayed,
                              struct tide_arena *arena, Cluster__WatchResponse *out);

/* Returns a connection to an ingester that all processes watch: the control leader of a large
 * cluster, or else one that this process hears from, or itself if it is one. NULL: there is none.
 * It lives as long as the view. */
struct tide_rpc_channel *tide__cluster_view_contact(struct tide_cluster_view *view);
/* Returns a connection to whichever process has the address, or NULL if there is no memory. It
 * lives as long as the view. */
struct tide_rpc_channel *tide__cluster_view_channel_at(struct tide_cluster_view *view,
                                                       const char *address);

/* ---- broadcast.c ---- */

struct tide__request_handler {
    pthread_mutex_t lock; /* Guards the fields, and is held while a request is handled. */
    tide_cluster_request_handler answer; /* May be NULL. */
    void *context;
};
struct tide__request_handler *tide__cluster_view_request_handler(struct tide_cluster_view *view);
/* Appends the response of this process. */
void tide__broadcast_respond(struct tide_cluster_view *view,
                             const Cluster__ProcessRequest *question, struct tide_buf *out);
/* Handles a request of the ingester behind a channel. */
void tide__broadcast_receive(struct tide_cluster_view *view, struct tide_rpc_channel *channel,
                             const Cluster__ProcessRequest *question);
/* Makes unhealthy nodes suspect, except for this one: its own reads of other replicas would go
 * through the same link and processor. */
void tide__cluster_view_avoid(struct tide_cluster_view *view, const uint32_t *nodes, size_t count);

#endif
