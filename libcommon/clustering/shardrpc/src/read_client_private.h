/* The client of "/tide.Read/Stream": calls to single nodes (read_node_request.c). */
#ifndef TIDE_SHARDRPC_READ_CLIENT_PRIVATE_H
#define TIDE_SHARDRPC_READ_CLIENT_PRIVATE_H

#include "read_wire_private.h"

#include "tide/signal/query_memory.h"

#include <pthread.h>
#include <stddef.h>

/* A session lives until the caller has left and all streams are closed. */
struct tide_read_session {
    pthread_mutex_t lock; /* Guards the fields below and all calls. */
    pthread_cond_t moved; /* An index or a page has arrived, or a stream has closed. */
    uint32_t refs;
    bool should_yield; /* A call has begun to wait for a bucket since the query last yielded. */
};
struct tide_read_session *tide__read_session_new(void);
void tide__read_session_leave(struct tide_read_session *session);

struct tide__read_message {
    struct tide__read_message *next;
    struct tide_buf bytes;
};

struct tide_read_call {
    struct tide_read_session *session;
    const struct tide_read_handler *handler;
    uint32_t refs;
    struct tide_rpc_channel *channel;
    struct tide_rpc_stream *stream; /* NULL once it is closed. */
    int64_t probed_ms;              /* When the node was last probed for liveness. */
    int64_t heard_ms;               /* When the request was sent, or the last message came. */
    int64_t begun_ms, done_ms;      /* When the request was sent, and when the response ended. */
    uint32_t node;
    uint32_t *shards; /* In ascending order. */
    size_t shard_count;
    bool opened;                       /* The whole index of a cursor has arrived. */
    bool over;                         /* The stream is closed. */
    bool is_abandoned;                 /* Its shards are requested from other nodes. */
    bool is_silent;                    /* The node has not responded to the last liveness probe. */
    bool is_lagging;                   /* It has not responded to that in good time. */
    bool is_waiting;                   /* The node has had to wait for a bucket. */
    struct tide_read_call *primary;    /* The slow call that this one hedges, or NULL. */
    bool is_hedged;                    /* Other calls request its shards, too. */
    struct tide_read_call *next_aside; /* See tide__read_set_aside(). */
    bool loses;                        /* The other side of the hedge has responded first. */
    enum tide_err err;
    char detail[256];
    struct tide_query_memory memory;         /* First for the messages, later for the index. */
    struct tide__read_message *first, *last; /* All messages except pages. */
    max_align_t state[];                     /* Belongs to the handler. */
};

/* Sends a request to a node. It sets options.timeout_ms itself. Errors: TIDE_ERR_NO_MEMORY,
 * TIDE_ERR_UNAVAILABLE. */
TIDE_CHECK_RESULT enum tide_err tide__read_call_open(const struct tide_read_fanout *fanout,
                                                     struct tide_rpc_channel *channel,
                                                     uint32_t node,
                                                     struct tide__read_call_options options,
                                                     struct tide_read_call **out);
/* Sends a liveness probe to the node, unless it was probed less than a second ago. Releases the
 * lock meanwhile. */
void tide__read_call_probe_locked(struct tide_read_call *call);
/* Ends the call, even while the node is responding. */
void tide__read_call_release(struct tide_read_call *call);
void tide__read_messages_free(struct tide__read_message *first);

#endif
