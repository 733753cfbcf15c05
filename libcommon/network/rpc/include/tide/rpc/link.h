/* A link keeps one stream to another node open: it opens a new one when the last has ended. It
 * sends one message at a time. The owner keeps the data that waits, and a callback fetches the next
 * message when the last one was sent. So data that gathers in the meantime is sent as one message.
 *
 * Threads: a lock of the owner guards the link. Hold it when you call the functions below. It is
 * also held during the owner's callbacks, except message(). */
#ifndef TIDE_RPC_LINK_H
#define TIDE_RPC_LINK_H

#include "tide/rpc/rpc.h"

#include <pthread.h>

/* The callbacks of a link's owner. context is the one given to tide_rpc_link_init(). */
struct tide_rpc_link_owner {
    const char *method;
    bool tcp; /* The stream may have a connection of its own: see struct tide_rpc_streaming. */
    /* Returns a connection to the node's current address, and writes the first message of the
     * stream. Returns NULL if the stream cannot be opened yet. */
    struct tide_rpc_channel *(*open)(void *context, struct tide_buf *hello);
    /* Writes the next message. Writes nothing if there is nothing to send. */
    void (*next)(void *context, struct tide_buf *out);
    /* Handles a received message, and may keep its bytes. Called without the lock. Any other result
     * than TIDE_OK ends the stream. */
    enum tide_err (*message)(void *context, struct tide_buf *message);
    /* The stream has ended. Messages that were sent on it may be lost. May be NULL. */
    void (*closed)(void *context, enum tide_err err, const char *detail);
};

/* Set it to zeros, then call tide_rpc_link_init(). */
struct tide_rpc_link {
    const struct tide_rpc_link_owner *owner;
    void *context;
    pthread_mutex_t *lock;
    uint32_t node; /* Node number for log lines. 0: lost streams are not logged. */

    struct tide_rpc_stream *stream;   /* NULL: none is open. */
    struct tide_rpc_channel *channel; /* The connection of the last stream. */
    bool tcp;                         /* The stream has a connection of its own. */
    struct tide_rpc_stream *probe;    /* Probes the TCP transport. NULL: no probe runs. */
    int64_t probe_ms;                 /* No probe begins before this monotonic time. */
    bool busy;                        /* A message is being sent. */
    int64_t retry_ms;                 /* No stream is opened before this monotonic time. */
    int64_t logged_ms;                /* Monotonic time when a lost stream was last logged. */
    enum tide_err logged_err;
    pthread_cond_t closed;
};

void tide_rpc_link_init(struct tide_rpc_link *link, const struct tide_rpc_link_owner *owner,
                        void *context, pthread_mutex_t *lock, uint32_t node);
/* Ends the stream and waits until it is closed. The lock is released while waiting. */
void tide_rpc_link_deinit(struct tide_rpc_link *link);
/* Returns whether a stream is open. Opens one if there is none, but only after a short pause since
 * the last one ended. If a stream that may use TCP goes over gRPC, this tries the TCP transport now
 * and then, and ends the stream when that works. If such a stream goes through a proxy, it is ended
 * when open() returns another channel. */
bool tide_rpc_link_open(struct tide_rpc_link *link);
/* Sends the next message, unless one is being sent or no stream is open. */
void tide_rpc_link_flush(struct tide_rpc_link *link);
/* Ends the stream; closed() follows. */
void tide_rpc_link_cancel(struct tide_rpc_link *link);
/* Ends the pause before the next stream. Call it when the node is known to be reachable. */
void tide_rpc_link_wake(struct tide_rpc_link *link);

/* ---- Connections by address ---- */

/* The details of errors begin with these if another node has responded, or a name was not found. */
#define TIDE_RPC_WRONG_NODE "the address belongs to another node"
/* This is the detail if an open connection has ended without a word, as when a process dies. */
#define TIDE_RPC_CONNECTION_LOST "the peer closed the connection"
#define TIDE_RPC_UNRESOLVED "DNS resolution failed"

/* Connections by address, shared by several links. All are kept until tide_rpc_channels_free(),
 * because links may still use them. Threads: any. */
struct tide_rpc_channels;

TIDE_CHECK_RESULT enum tide_err tide_rpc_channels_new(struct tide_rpc_env *env,
                                                      struct tide_rpc_channels **out);
/* Returns the connection to address, or NULL if there is no memory for it. Unless node is 0,
 * the servers of other nodes refuse its calls, and it then resolves the address again. */
struct tide_rpc_channel *tide_rpc_channels_get(struct tide_rpc_channels *channels,
                                               const char *address, uint32_t node);
/* Cancels all calls and streams of the connections, and frees them. channels may be NULL. Must not
 * be called from a callback. */
void tide_rpc_channels_free(struct tide_rpc_channels *channels);

#endif
