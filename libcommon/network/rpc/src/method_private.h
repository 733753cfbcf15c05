/* A server and its methods, with the counts of their calls and streams of both transports. */
#ifndef TIDE_RPC_METHOD_PRIVATE_H
#define TIDE_RPC_METHOD_PRIVATE_H

#include "rpc_private.h"

struct tide__rpc_method {
    struct tide__rpc_method *next;
    struct tide_rpc_server *server;
    char *name;
    bool is_stream;
    struct tide_rpc_unary unary;
    struct tide_rpc_streaming streaming;
    tide_rpc_resolver resolve; /* Set for the method of a proxy. */
    void *handle; /* The method in gRPC. NULL: this entry takes the calls of unknown methods. */
    uint32_t max;
    atomic_uint_fast32_t in_flight; /* Relaxed: the bound need not be exact. */
};

struct tide_rpc_server {
    struct tide_rpc_env *env;
    struct tide__rpc_method *methods;
    struct tide__rpc_method unknown;
    grpc_server *server; /* NULL until started. */
    struct tide__rpc_listener *listener;
    void *acceptor;           /* Set and owned by gRPC. */
    void *plaintext_acceptor; /* The same, beside one with TLS. NULL: there is none. */
    uint16_t port;
    uint64_t tls_generation;                 /* Guarded by gRPC's credentials. */
    struct tide__tcp_listener *tcp_listener; /* NULL: all streams are calls. */
    struct tide__rpc_tag stopped_tag;
    atomic_bool is_stopping; /* Relaxed, like the next one. */
    atomic_uint node;        /* 0: not known. Relaxed: it orders nothing. */

    pthread_mutex_t lock; /* Guards the fields below. */
    pthread_cond_t changed;
    uint64_t live; /* Number of calls, waiting ones included, and of streams. */
    bool stopped;  /* gRPC has closed all connections. */
};

/* Count a call or a stream that the server waits for before it stops. After the end, the server may
 * be gone. */
void tide__rpc_live_begin(struct tide_rpc_server *server);
void tide__rpc_live_end(struct tide_rpc_server *server);

/* Counts a call or a stream of the method, and returns whether it is within the method's bound. */
static inline bool tide__rpc_count_in(struct tide__rpc_method *method)
{
    return atomic_fetch_add_explicit(&method->in_flight, 1, memory_order_relaxed) < method->max;
}

/* Returns the error for a call or a stream beyond the bound. Multiplexed streams are short, so
 * there is soon room again, and their clients should retry. */
static inline enum tide_err tide__rpc_full_err(const struct tide__rpc_method *method)
{
    return method->streaming.multiplexed ? TIDE_ERR_UNAVAILABLE : TIDE_ERR_LIMIT;
}

static inline void tide__rpc_count_out(struct tide__rpc_method *method)
{
    atomic_fetch_sub_explicit(&method->in_flight, 1, memory_order_relaxed);
}

/* Returns the streaming method with this name that clients may open over TCP, or NULL. */
struct tide__rpc_method *tide__rpc_method_find(struct tide_rpc_server *server,
                                               struct tide_slice name);

/* Counts an open stream of the method, and returns false if there are too many. The server waits
 * for tide__rpc_method_end() before it stops. */
TIDE_CHECK_RESULT bool tide__rpc_method_begin(struct tide__rpc_method *method);
void tide__rpc_method_end(struct tide__rpc_method *method);

#endif
