/* Broadcasts a request to all processes with a role, for state that is local to each, such as its
 * active queries. Only ingesters serve RPCs, but every process has a watch stream to each ingester.
 * An ingester therefore relays the request over these streams, and collects responses for a second.
 */
#ifndef TIDE_CLUSTER_BROADCAST_H
#define TIDE_CLUSTER_BROADCAST_H

#include "tide/cluster/view.h"

struct tide_cluster_request {
    /* The role of the processes that receive the request, such as "querier". "" stands for all
     * processes. Not set in a
     * received request. */
    const char *role;
    const char *about; /* The name of a list or an action, such as "top_queries". */
    struct tide_slice tenant;
    struct tide_slice item; /* The id of one item; empty: all items. */
};

/* This request changes what rulers send, so the certificate of a distributor does not allow it. */
#define TIDE_CLUSTER_ABOUT_SILENCES "silences"

/* Handles a request: appends at most TIDE_CLUSTER_RESPONSE_BYTES_MAX, since longer responses are
 * dropped. Runs on a thread of the RPC library, so it must not block. */
typedef void (*tide_cluster_request_handler)(void *context,
                                             const struct tide_cluster_request *question,
                                             struct tide_buf *out);
#define TIDE_CLUSTER_RESPONSE_BYTES_MAX (1u << 20)

/* Sets the function that handles requests from now on. NULL: they get empty responses, and this
 * function waits until a running call has ended. Threads: any. */
void tide_cluster_set_request_handler(struct tide_cluster_view *view,
                                      tide_cluster_request_handler answer, void *context);

struct tide_cluster_responses {
    const struct tide_slice *texts;
    size_t text_count;
    const char *const *silent; /* Addresses of processes whose response is missing. */
    size_t silent_count;
};

/* Sends a request to all other processes with the role. done is called once, from any thread, and
 * within two seconds. It borrows the responses; after an error, which diag explains, there are
 * none. */
void tide_cluster_broadcast(struct tide_cluster_view *view,
                            const struct tide_cluster_request *question,
                            void (*done)(void *context, enum tide_err err,
                                         const struct tide_diag *diag,
                                         const struct tide_cluster_responses *answers),
                            void *context);

#endif
