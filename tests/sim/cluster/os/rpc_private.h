/* tide/rpc/rpc.h in memory, with the timing of the gRPC transport. Packets of a stream arrive in
 * order, and wait while there is a partition. Different streams overtake each other. A unary call
 * is a stream with one message in each direction. The program's own link.c and proxy.c run on top
 * of this. */
#ifndef SIM_RPC_PRIVATE_H
#define SIM_RPC_PRIVATE_H

#include "os_private.h"
#include "proxy_private.h"

#define METHODS_MAX 64

struct method {
    struct tide_rpc_streaming streaming;
    struct tide_rpc_unary unary; /* Zeros for a streaming method. */
    uint32_t open_count;
};

struct tide_rpc_server {
    struct method methods[METHODS_MAX];
    size_t method_count;
    tide_rpc_resolver resolve;
    uint32_t node;
    uint32_t users; /* Streams, and calls without a reply. */
};

struct tide_rpc_channel {
    struct sim_machine *machine;
    struct tide_rpc_channel *proxy; /* If set, it carries all calls. */
    uint32_t node;
    uint32_t users;
    int64_t backoff_us; /* Not 0: there is no connection, and calls fail until retry_us. */
    int64_t retry_us;
};

/* One for each machine. */
struct tide_rpc_env {
    struct process *process; /* NULL: it is closed. */
    struct thread *poller;
    struct tide_list streams, ready, idle_poller;
    struct tide_rpc_server *server; /* NULL: nothing listens. */
};

/* One side of a stream. */
struct tide_rpc_stream {
    struct tide_list_node node, ready_node;
    struct tide_rpc_env *env;
    struct tide_rpc_stream *peer;
    bool is_client;
    int references; /* In the client, for both sides: open sides and timers. */
    char method_name[64];
    char target[TIDE__RPC_TARGET_BYTES]; /* Only a call to a proxy has a target. */
    uint32_t node_wanted;
    struct tide_rpc_channel *channel; /* Only a client has a channel. */
    struct tide_rpc_server *server;   /* These two of a stream that a server has accepted. */
    struct method *method;
    const struct tide_rpc_stream_handler *handler;
    void *context;
    int64_t deadline_us;
    struct tide_list inbox, outbox;
    size_t inbox_bytes, outbox_bytes, outbox_bytes_max;
    int missed_pings;
    bool is_ready, is_sending, is_paused, was_refused, is_finishing, is_finished;
    bool is_ending, is_closed; /* Before and after closed(). */
    enum tide_err err;
    struct tide_diag detail;
};

typeof(tide_rpc_stream_open) sim_tide_rpc_stream_open;
typeof(tide_rpc_stream_send_last) sim_tide_rpc_stream_send_last;
typeof(tide_rpc_stream_finish) sim_tide_rpc_stream_finish;
typeof(tide_rpc_stream_cancel) sim_tide_rpc_stream_cancel;

struct tide_rpc_env *rpc_env_of(const struct sim_machine *machine);
/* Passes a new stream to its method, or finishes it with an error. */
void rpc_accept(struct tide_rpc_server *server, struct tide_rpc_stream *stream);
/* Ends a stream as a broken connection does. */
void rpc_disconnect(struct tide_rpc_stream *stream);
/* Frees and empties a buffer of the running process. NULL is allowed. */
void rpc_buf_free(struct tide_buf *buf);

#endif
