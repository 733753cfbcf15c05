/* Fans a read out to the shards of a tenant. The signal encodes the query and decodes the
 * responses; tide/signal/read_ops.h explains results, cursors, indexes and pages.
 *
 * A read goes to few nodes, and each gets one request for all shards that it serves. Any voter may
 * serve a shard; it confirms by itself that it is up to date. Nodes in the zone of this process are
 * preferred, and those that have failed lately are avoided. Shards without a response are retried
 * at other replicas for
 * half of the time until the deadline, at most 5 s. Then the read continues without them if
 * limits->missing is set. Otherwise it fails with TIDE_ERR_UNAVAILABLE or TIDE_ERR_NOT_LEADER, and
 * diag names the shard. If a node is lost later, requests for its pages fail. */
#ifndef TIDE_SHARDRPC_READ_CLIENT_H
#define TIDE_SHARDRPC_READ_CLIENT_H

#include "tide/cluster/view.h"
#include "tide/signal/catalog.h"
#include "tide/signal/query_limits.h"

struct tide_read_call;    /* The stream to one node. */
struct tide_read_session; /* The lock and the condition variable that all calls of a read share. */

/* The part of a read that this process serves itself. It has its own limits, so that a shard that
 * is missing here is retried elsewhere before the caller gets an error. */
struct tide_read_local {
    struct tide_query_limits limits;
    uint32_t *shards;                /* In ascending order. */
    struct tide_shard_range *ranges; /* For limits.expected. */
    size_t shard_count;
    void *cursor;     /* Set by the signal. */
    bool has_results; /* Set by the signal: it has passed results on, so a retry would repeat them.
                       */
    struct tide_read_local *next;
};

/* The signal's side of a read. `state` is the zeroed memory that each call has for it. */
struct tide_read_handler {
    /* Reads shards of this process. */
    enum tide_err (*run_local)(void *context, struct tide_read_local *local,
                               struct tide_diag *diag);
    /* Decodes one result. The results of a node are passed on only after it has sent all of them,
     * so none is passed twice. arena is reset afterwards. */
    enum tide_err (*result)(void *context, struct tide_slice result, struct tide_arena *arena);

    /* The other members are for reads that open a cursor, and NULL or 0 for the others. */

    size_t state_bytes;
    /* Decodes the next part of the index, and sets *bytes to the memory that all parts take. */
    enum tide_err (*index)(void *state, struct tide_slice part, uint64_t *bytes);
    /* Receives a page, which lies within *message, and may take that buffer over. An error ends the
     * stream. Runs on an RPC poller, with the session locked. */
    enum tide_err (*page)(struct tide_read_call *call, struct tide_slice page,
                          struct tide_buf *message);
    /* No more pages will come. err is never TIDE_OK. Runs like `page`. */
    void (*closed)(void *state, enum tide_err err);
    void (*state_deinit)(void *state); /* Runs on any thread, possibly after the read is gone. */
    void (*local_free)(void *cursor);
};

struct tide_read_fanout {
    /* Borrowed until deinit. The handler must be static. */
    struct tide_cluster_view *view;
    const struct tide_read_handler *handler;
    struct tide_query_limits *limits; /* May be NULL. */

    /* Borrowed during tide_read_fanout_run(). */
    uint32_t local_node; /* The node of this process. 0: it is not an ingester. */
    bool has_local;      /* Its shards are read with handler->run_local, and not by RPC. */
    enum tide_signal_id signal;
    struct tide_slice tenant; /* A read without a cursor may have a list such as "a|b". */
    const uint32_t *shards;   /* NULL: all shards of the tenant. Others are ignored. */
    size_t shard_count;
    const uint32_t *key;     /* Unless it is NULL, only the shard that owns this key is read. */
    struct tide_slice query; /* The signal's fields of a read.Request, encoded. */
    const struct tide_catalog_sink *catalog; /* Receives the blocks of the shards. May be NULL. */
    /* Reads with the same affinity go to the same replicas, whose caches know them. 0: reads take
     * turns among the replicas. */
    uint64_t affinity;
    /* How long ago the earliest time is that the nodes read. If data of that age may be in a
     * bucket, each shard is read on the replica that caches its blocks, whatever `affinity` is. */
    int64_t age_ms;
    bool prefers_leaders; /* Other replicas serve the read only if the leader is slow or fails. */
    bool leaders_only;    /* No other replica may serve the read. */
    bool no_hedging; /* The shards of a slow node are not requested from other replicas, too. */
    void *context;   /* For the handler. */
    struct tide_diag *diag;

    /* The nodes that have responded. Zero at first. The structure may be moved after the run. */
    struct tide_read_session *session;
    struct tide_read_call **calls;
    size_t call_count, call_capacity;
    struct tide_read_local *locals;
    /* The keys of each shard that was read, in ascending order. Only for reads that open a cursor.
     */
    struct tide_key_range *ranges;
    size_t range_count;
};

/* Runs a read until all shards have sent their results and indexes. Call deinit also after an
 * error. Errors: see above; those of the handler, of the nodes and of tide_query_check(). */
TIDE_CHECK_RESULT enum tide_err tide_read_fanout_run(struct tide_read_fanout *fanout);
/* Closes all cursors. */
void tide_read_fanout_deinit(struct tide_read_fanout *fanout);

/* ---- Pages. Threads: any. ---- */

void *tide_read_call_state(struct tide_read_call *call);
/* Sends a request for a page, and takes over its bytes. The session must be locked. Errors:
 * TIDE_ERR_LIMIT if too many requests are queued; the error that has ended the stream. */
TIDE_CHECK_RESULT enum tide_err tide_read_call_send_locked(struct tide_read_call *call,
                                                           struct tide_buf *request);

void tide_read_session_lock(struct tide_read_session *session);
void tide_read_session_unlock(struct tide_read_session *session);
/* Waits until a message has arrived or a stream has closed, but at most 20 ms, so that the caller
 * can check whether the query was canceled. */
void tide_read_session_wait_locked(struct tide_read_session *session);

#endif
