/* Shared by the files of this library. Only they include gRPC.
 *
 * Every operation given to gRPC has a tag. When the operation completes, the tag comes out of the
 * completion queue of its call. One thread polls each queue, so no two events of a call are handled
 * at the same time.
 *
 * Locks: no two locks of this library are held at once, and gRPC's own locks come after them. None
 * is held during a callback. Starting an operation may write to the socket while a stream's lock is
 * held; that never blocks. */
#ifndef TIDE_RPC_PRIVATE_H
#define TIDE_RPC_PRIVATE_H

#include "proxy_private.h"

#include "tide/base/metrics.h"

#include <grpc/grpc.h>
#include <grpc/grpc_security.h>
#include <pthread.h>
#include <stdatomic.h>

#define TIDE__RPC_POLLERS_MAX 16
#define TIDE__RPC_ADDRESS_BYTES 46u /* The longest IP address, with its NUL. */
/* Clients with open calls, and both sides of a TCP stream, ping a silent connection once a
 * second, and close it if no response comes within the timeout. So a stopped peer is noticed
 * within 2.5 s. A shorter timeout would close connections of peers that are only slow. */
#define TIDE__RPC_KEEPALIVE_MS 1000
/* The same for a gRPC server. It can take longer to notice a stopped client, because it then only
 * frees memory. */
#define TIDE__RPC_KEEPALIVE_SERVER_MS 3000
#define TIDE__RPC_KEEPALIVE_TIMEOUT_MS 1500
/* Longest text that is sent with an error. */
#define TIDE__RPC_DETAIL_BYTES_MAX 400

/* ---- Tags and pollers: grpc_runtime.c ---- */

struct tide__rpc_tag {
    void (*fn)(void *owner, bool ok);
    void *owner;
    /* Incremented with release when gRPC gets the tag, and read with acquire when the tag comes
     * back. gRPC orders these as well, but thread sanitizers cannot see that. */
    atomic_uint_fast32_t turns;
};

/* Call it each time before gRPC gets the tag. */
static inline void tide__rpc_tag_release(struct tide__rpc_tag *tag)
{
    atomic_fetch_add_explicit(&tag->turns, 1, memory_order_release);
}

struct tide__rpc_poller {
    struct tide_rpc_env *env;
    grpc_completion_queue *queue;
    pthread_t thread;
};

struct tide_rpc_env {
    struct tide__tcp_loop *tcp;
    /* The carriers of multiplexed streams have a thread of their own, so that the responses to
     * queries delay neither pushes nor Raft frames. */
    struct tide__tcp_loop *carriers;
    struct tide__rpc_poller pollers[TIDE__RPC_POLLERS_MAX];
    uint32_t poller_count;
    int message_bytes_max;
    uint16_t tcp_port; /* See tide_rpc_options. */
    bool tcp_port_optional;
    struct tide__rpc_tls *tls; /* NULL: no TLS. */
    bool connects_with_tls;
    bool detects_tls; /* Servers accept TLS and plaintext, and tell them apart by the first byte. */
    grpc_resource_quota *quota; /* Bounds the memory of servers. */
    /* Copied from the options. */
    bool (*admits)(void *context, const char *method, struct tide_slice names);
    void *admits_context;
    /* The accepted tokens, one in a line, and the token that is sent. */
    bool has_token, token_optional;
    grpc_slice tokens;
    grpc_metadata token;
    atomic_int_fast64_t refused_ms; /* When a refused call was last logged. Relaxed. */
    atomic_uint_fast32_t next;      /* Relaxed: only spreads calls over the pollers. */
    atomic_uint_fast32_t
        in_use; /* Servers and channels; relaxed, only asserted to be 0 at the end. */
};

/* Returns the poller for a new call. */
struct tide__rpc_poller *tide__rpc_poller(struct tide_rpc_env *env);
/* Appends the arguments that clients and servers share. args must have room for TIDE__RPC_ARGS_MAX.
 */
#define TIDE__RPC_ARGS_MAX 32
void tide__rpc_arg(grpc_channel_args *args, const char *key, int value);
void tide__rpc_args_common(const struct tide_rpc_env *env, bool is_server, grpc_channel_args *args);
/* Returns the time that is timeout_ms from now. INT64_MAX means no deadline. */
gpr_timespec tide__rpc_deadline(int64_t timeout_ms);
int64_t tide__rpc_left_ms(gpr_timespec deadline);
/* Starts operations. gRPC refuses them only if this library has a defect, which is asserted. */
void tide__rpc_start(grpc_call *call, const grpc_op *ops, size_t count, struct tide__rpc_tag *tag);

/* ---- Locks: locks.cc ---- */

/* Makes gRPC's locks plain ones. As Debian builds them, each of them looks for deadlocks, which
 * takes 4% of the time of a message. */
void tide__rpc_locks_plain(void);

/* ---- Messages and status: grpc_conversion.c ---- */

/* Returns message as gRPC wants it. gRPC frees the bytes after sending them. */
grpc_byte_buffer *tide__rpc_wrap(struct tide_buf *message);
/* Copies received bytes into *out and frees them. Compressed ones are refused. */
TIDE_CHECK_RESULT enum tide_err tide__rpc_unwrap(grpc_byte_buffer *bytes, struct tide_buf *out);
/* The form in which an error is sent: its name is in the trailing metadata, and its detail is the
 * message of the status. */
struct tide__rpc_status {
    grpc_metadata name;
    grpc_slice detail;
    grpc_op op;
};
/* Fills status->op. Call tide__rpc_status_deinit() after the operation was started. */
void tide__rpc_status_init(struct tide__rpc_status *status, enum tide_err err, const char *detail);
void tide__rpc_status_deinit(struct tide__rpc_status *status);
/* Returns the error that a received status stands for, and sets detail. */
enum tide_err tide__rpc_status_read(grpc_status_code code, const grpc_metadata_array *trailing,
                                    grpc_slice message, struct tide_diag *detail);
/* Returns the error with this name; TIDE_ERR_INTERNAL if this version does not know it. */
enum tide_err tide__rpc_err_of_name(struct tide_slice name);
/* Copies text. If it is longer than TIDE__RPC_DETAIL_BYTES_MAX it is cut, but not within a UTF-8
 * sequence. */
void tide__rpc_detail(char out[TIDE__RPC_DETAIL_BYTES_MAX + 1], const char *text);

/* ---- Calls of others: server.c, auth.c ---- */

struct tide__rpc_method;

/* Writes the IP address and the port of the other side of a call as text; "" if it has none. port
 * may be NULL. */
void tide__rpc_peer(grpc_call *call, char out[TIDE__RPC_ADDRESS_BYTES], char port[8]);

/* A call that waits for a client or is under way. */
struct tide_rpc_call {
    struct tide__rpc_method *method;
    struct tide__rpc_poller *poller;
    struct tide__rpc_tag tag;
    bool arm_again; /* There was no memory for the next call, so this one is used again when it has
                       ended. */
    bool counted;
    grpc_call *call;
    gpr_timespec deadline;
    grpc_metadata_array metadata;
    grpc_call_details details;
    grpc_byte_buffer *request;
    grpc_byte_buffer *response;
    int canceled;
};

/* Sets the tokens of an environment: lines, of which the first is sent. */
void tide__rpc_token_set(struct tide_rpc_env *env, const char *tokens);
void tide__rpc_token_deinit(struct tide_rpc_env *env);
/* Returns whether the caller may use a method. Logs refused calls now and then. */
bool tide__rpc_admits(const struct tide_rpc_call *call, const char *method);

/* ---- Connections of a server: grpc_listener.c, acceptor.cc ---- */

struct tide__rpc_listener;

/* Opens the port, and sets *port to its number. Errors with diag: TIDE_ERR_INVALID, TIDE_ERR_IO,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__rpc_listener_new(struct tide_rpc_env *env,
                                                       const char *address, uint16_t *port,
                                                       struct tide__rpc_listener **out,
                                                       struct tide_diag *diag);
/* Passes connections to the acceptor of a started gRPC server. If plaintext_acceptor is not NULL,
 * it gets those that do not begin with a TLS handshake. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__rpc_listener_start(struct tide__rpc_listener *listener,
                                                         void *acceptor, void *plaintext_acceptor);
/* Lifts the limits on the connection of a call that was admitted. */
void tide__rpc_listener_trust(struct tide__rpc_listener *listener, grpc_call *call);
/* Closes the port. Call it before the gRPC server shuts down, which frees its acceptor. */
void tide__rpc_listener_shut(struct tide__rpc_listener *listener);
void tide__rpc_listener_free(struct tide__rpc_listener *listener); /* NULL is allowed. */
/* Gives an accepted, non-blocking socket to gRPC, which closes it. */
void tide__rpc_acceptor_take(void *acceptor, int listener, int fd);

/* ---- TLS: tls.c ---- */

struct tide__rpc_tls;

TIDE_CHECK_RESULT enum tide_err tide__rpc_tls_new(const struct tide_tls_config *config,
                                                  struct tide__rpc_tls **out,
                                                  struct tide_diag *diag);
void tide__rpc_tls_free(struct tide__rpc_tls *tls);
/* Reads the files again. If they cannot be used, logs the error and keeps the old certificates. */
void tide__rpc_tls_reload(struct tide__rpc_tls *tls);
/* Returns a number that rises with each change of the certificates. */
uint64_t tide__rpc_tls_generation(struct tide__rpc_tls *tls);
/* Looks at the first byte from a client, and leaves it in the socket. Returns false if there is
 * none yet. */
bool tide__rpc_tls_detect(int fd, bool *is_tls);
const char *tide__rpc_tls_server_name(const struct tide__rpc_tls *tls); /* May be NULL. */
grpc_channel_credentials *tide__rpc_tls_client(struct tide__rpc_tls *tls, uint64_t *generation);
/* Returns the current certificates and updates *generation, or returns NULL if they have not
 * changed since *generation. */
grpc_ssl_server_certificate_config *tide__rpc_tls_server(struct tide__rpc_tls *tls,
                                                         uint64_t *generation);

/* Returns a TLS session with the current certificates, or NULL if there is no memory. Each side
 * must have a certificate that the authorities have signed. host: the name that the server's
 * certificate must have; NULL on a server. */
struct ssl_st *tide__rpc_tls_session(struct tide__rpc_tls *tls, const char *host);

/* ---- TCP streams: connect_and_accept.c ---- */

/* The call with which a client requests a ticket for a TCP stream. */
#define TIDE__TICKET_METHOD "/tide.Direct/Ask"

struct tide__tcp_stream;

/* The TCP streams of a channel or a server. */
struct tide__tcp_streams {
    pthread_mutex_t lock; /* Guards what follows. Locks of streams may be taken under it. */
    pthread_cond_t idle;  /* Signalled when the last one is gone. */
    struct tide__tcp_stream *first;
};

void tide__tcp_streams_init(struct tide__tcp_streams *streams);
void tide__tcp_streams_cancel(struct tide__tcp_streams *streams);
/* Cancels them all and waits for their end. */
void tide__tcp_streams_deinit(struct tide__tcp_streams *streams);

struct tide__tcp_listener;
/* Opens the port for TCP streams, on the host of `address`. */
TIDE_CHECK_RESULT enum tide_err tide__tcp_listener_new(struct tide_rpc_env *env,
                                                       const char *address,
                                                       struct tide__tcp_listener **out,
                                                       struct tide_diag *diag);
/* Appends a ticket for one stream of the method, and the port. Errors: TIDE_ERR_LIMIT, all tickets
 * are in use; those of tide_random_bytes(). */
TIDE_CHECK_RESULT enum tide_err tide__tcp_ticket_issue(struct tide__tcp_listener *tcp_listener,
                                                       struct tide__rpc_method *method,
                                                       struct tide_buf *answer);
/* Stops accepting connections. */
void tide__tcp_listener_shut(struct tide__tcp_listener *tcp_listener);
void tide__tcp_listener_cancel(struct tide__tcp_listener *tcp_listener);
void tide__tcp_listener_free(struct tide__tcp_listener *tcp_listener);

/* ---- Client: client_channel.c ---- */

#define TIDE__HOST_BYTES 256
/* The part of a channel that TCP streams use. */
struct tide__tcp_route {
    struct tide_rpc_env *env;
    struct tide__tcp_streams streams;
    atomic_int_fast64_t blocked_ms; /* No TCP stream is tried before this time. Relaxed. */
    char host[TIDE__HOST_BYTES];    /* The name of the other side, for its certificate. */
};

struct tide__tcp_route *tide__tcp_route(struct tide_rpc_channel *channel); /* For tests. */
/* Returns whether a TCP stream to the other side of the channel should be tried. */
bool tide__tcp_should_try(struct tide_rpc_channel *channel);

/* Opens a TCP stream, and takes ownership of `first`, its first message. If the server cannot be
 * reached on its TCP port, closed() gets TIDE_ERR_UNSUPPORTED, and tide__tcp_should_try() returns
 * false for a while. If the handler has no message(), the stream is a probe: closed() gets TIDE_OK
 * as soon as the server has responded. Errors: TIDE_ERR_NO_MEMORY; then no callback is called. */
TIDE_CHECK_RESULT enum tide_err tide__tcp_open(struct tide_rpc_channel *channel, const char *method,
                                               const struct tide_rpc_stream_handler *handler,
                                               void *context, struct tide_buf *first,
                                               struct tide_rpc_stream **out);

/* Does the same as tide_rpc_call(), and writes the IP address of the other side to peer before
 * done() is called. */
void tide__rpc_call(struct tide_rpc_channel *channel, const char *method, struct tide_buf *request,
                    int64_t timeout_ms, tide_rpc_done done, void *context,
                    char peer[TIDE__RPC_ADDRESS_BYTES]);

/* One connection of a channel. It is replaced when the certificates change, and freed after its
 * last call. */
struct tide__rpc_connection {
    grpc_channel *channel;
    uint64_t generation;
    atomic_uint_fast32_t refs;
};

/* One call or stream under way. */
struct tide__rpc_outgoing {
    struct tide__rpc_outgoing *prev;
    struct tide__rpc_outgoing *next;
    struct tide_rpc_channel *channel;
    struct tide__rpc_connection *connection;
    grpc_call *call;
    grpc_metadata metadata[4]; /* That of the channel, which is borrowed, and then its own. */
    size_t metadata_count;
};

TIDE_CHECK_RESULT enum tide_err tide__rpc_outgoing_begin(struct tide_rpc_channel *channel,
                                                         const char *method, gpr_timespec deadline,
                                                         struct tide__rpc_outgoing *out);
/* Adds metadata to a call that has not sent any yet. The key is static, and the value is copied. */
void tide__rpc_outgoing_header(struct tide__rpc_outgoing *outgoing, const char *key,
                               struct tide_slice value);
/* Returns the first operation of a call, which sends its metadata. */
grpc_op tide__rpc_first_op(struct tide__rpc_outgoing *outgoing);
/* Releases the call. After the last call of a channel, the channel may be freed at any time. */
void tide__rpc_outgoing_end(struct tide__rpc_outgoing *outgoing);

/* The metadata with the node that a call is meant for. */
#define TIDE__RPC_NODE_KEY "tide-node"
#define TIDE__RPC_NODE_BYTES sizeof("4294967295")
/* Names the node in all calls of a new channel. */
void tide__rpc_channel_set_node(struct tide_rpc_channel *channel, uint32_t node);
/* Makes later calls resolve the name again, because the peer may be the wrong one. */
void tide__rpc_channel_suspect(struct tide_rpc_channel *channel);

/* ---- Streams: stream_api.c ---- */

/* A stream is a call of gRPC (grpc_stream.c), has a connection of its own (stream_receive.c), or
 * shares one (multiplexer.c). Each kind contains this. */
struct tide_rpc_stream {
    const struct tide__rpc_stream_kind *kind;
};

/* The implementation of the functions tide_rpc_stream_*(). */
struct tide__rpc_stream_kind {
    enum tide_err (*send)(struct tide_rpc_stream *stream, struct tide_buf *message,
                          size_t queue_bytes_max, bool last);
    bool (*sending)(struct tide_rpc_stream *stream);
    size_t (*queued)(const struct tide_rpc_stream *stream);
    void (*pause)(struct tide_rpc_stream *stream);
    void (*resume)(struct tide_rpc_stream *stream);
    void (*finish)(struct tide_rpc_stream *stream, enum tide_err err, const char *detail);
    void (*cancel)(struct tide_rpc_stream *stream);
};

/* ---- Streams of gRPC: grpc_stream.c ---- */

/* A stream that a client has opened. Accepting it takes over call and calls the open() of the
 * method. over() is called at the end, after closed(). */
struct tide__rpc_accepted {
    grpc_call *call;
    gpr_timespec deadline;
    const struct tide_rpc_streaming *streaming;
    void (*over)(void *context);
    void *over_context;
};
/* Starts the stream. Errors: TIDE_ERR_NO_MEMORY; then call still belongs to the caller. */
TIDE_CHECK_RESULT enum tide_err tide__rpc_stream_accept(const struct tide__rpc_accepted *accepted);

/* ---- Metrics: metrics.c ---- */

enum tide__rpc_side { TIDE__RPC_CLIENT, TIDE__RPC_SERVER, TIDE__RPC_SIDES };

void tide__rpc_metrics_register(void);
void tide__rpc_count_call(enum tide__rpc_side side, enum tide_err err);
void tide__rpc_count_sent(size_t bytes);
void tide__rpc_count_received(size_t bytes);
void tide__rpc_count_stream(enum tide__rpc_side side, int delta);
void tide__rpc_count_refused(void);

#endif
