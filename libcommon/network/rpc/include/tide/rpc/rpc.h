/* Calls between processes over gRPC (HTTP/2): unary calls and streams of messages, plain or with
 * mutual TLS. A message is a sequence of bytes, which this library does not look into. No gRPC type
 * is seen outside this library. Source: gRPC 1.51 C core.
 *
 * The error of a server reaches its client unchanged.
 *
 * Threads: callbacks run on poller threads, never two at once for one call or stream. They must not
 * block: long work is handed to another thread. All functions may be called from any thread and
 * from callbacks, unless they say otherwise. */
#ifndef TIDE_RPC_RPC_H
#define TIDE_RPC_RPC_H

#include "tide/base/slice.h"
#include "tide/tls/tls.h"

/* ---- Environment ---- */

/* Reads the files of tide_rpc_options.tls and checks them. Returns TIDE_OK if an environment could
 * use them. Errors with diag, which names the file: TIDE_ERR_INVALID, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_rpc_tls_check(const struct tide_tls_config *config,
                                                   struct tide_diag *diag);

/* The steps by which processes turn TLS on. Each works together with the one before it, and the
 * first with processes that have no TLS. */
enum tide_rpc_tls_mode {
    TIDE_RPC_TLS_REQUIRE, /* The last step: all connections use TLS. */
    TIDE_RPC_TLS_PREFER,  /* Connects with TLS, and also accepts plaintext. */
    TIDE_RPC_TLS_ALLOW    /* The first step: connects in plaintext, and accepts both. */
};

struct tide_rpc_options {
    uint32_t pollers;           /* Number of poller threads, 1 to 16; 0: 1. */
    uint32_t message_bytes_max; /* Longest message received; 0: 80 MiB. */
    /* A CA, a certificate and a key: either all three, or all zeros. With them every connection
     * uses mutual TLS, in which both sides must have a certificate signed by the authorities. Every
     * ten seconds the files are checked for changes; new connections use the new ones. Copied. */
    struct tide_tls_config tls;
    enum tide_rpc_tls_mode tls_mode; /* Ignored without TLS. */
    uint16_t tcp_port;               /* Port of a server for TCP streams; 0: any free one. */
    bool tcp_port_optional;          /* If it is in use, take a free one rather than none. */
    /* Secrets that all processes share, one in a line: the first is sent with every call, and
     * servers refuse calls that have none of them. Copied. NULL: none. */
    const char *tokens;
    bool token_optional; /* Calls without any token are admitted, too. */
    /* Decides whether a caller with these names in its certificate, each followed by a NUL, may use
     * a method. Called for each call and stream with TLS, by any thread. NULL: all may. */
    bool (*admits)(void *context, const char *method, struct tide_slice names);
    void *admits_context;
};

struct tide_rpc_env;
/* Starts the poller threads. Errors with diag: TIDE_ERR_INVALID, a TLS file cannot be used;
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_rpc_env_new(const struct tide_rpc_options *options,
                                                 struct tide_rpc_env **out, struct tide_diag *diag);
/* Frees env, after all its servers and channels. env may be NULL. */
void tide_rpc_env_free(struct tide_rpc_env *env);

/* ---- Streams: both sides ---- */

struct tide_rpc_stream;

/* The callbacks of a stream. */
struct tide_rpc_stream_handler {
    /* Takes one message. Messages come in the order sent. To keep the bytes, move them and empty
     * *message. */
    void (*message)(void *context, struct tide_rpc_stream *stream, struct tide_buf *message);
    /* Only on a server: the client sends no more messages. The server then usually calls
     * tide_rpc_stream_finish(). May be NULL. */
    void (*end)(void *context, struct tide_rpc_stream *stream);
    /* There is room for messages again: after a message was refused or more than half of
     * queue_bytes_max waited, only half of it or less does. May be NULL. */
    void (*drained)(void *context, struct tide_rpc_stream *stream);
    /* The last callback: the stream has ended and is freed when this returns. err is TIDE_OK, the
     * server's error, or TIDE_ERR_UNAVAILABLE (no connection), TIDE_ERR_TIMEOUT or
     * TIDE_ERR_CANCELED. detail is never NULL. */
    void (*closed)(void *context, enum tide_err err, const char *detail);
};

/* Sends message, or queues it while another is being sent. Takes over its bytes. With
 * queue_bytes_max 0 nothing is queued, and drained() is called when the message was sent. Must not
 * be called after closed(); callers need a lock of their own for that. Errors, which leave message
 * as it is: TIDE_ERR_LIMIT, more than queue_bytes_max would wait (a message that need not wait is
 * always taken); TIDE_ERR_UNAVAILABLE, the stream is ending. */
TIDE_CHECK_RESULT enum tide_err tide_rpc_stream_send(struct tide_rpc_stream *stream,
                                                     struct tide_buf *message,
                                                     size_t queue_bytes_max);
/* Sends message like tide_rpc_stream_send(), and finishes the stream with TIDE_OK. This is cheaper
 * than tide_rpc_stream_finish() afterwards. */
TIDE_CHECK_RESULT enum tide_err tide_rpc_stream_send_last(struct tide_rpc_stream *stream,
                                                          struct tide_buf *message,
                                                          size_t queue_bytes_max);
/* Returns whether a message is being sent. drained() follows only then. */
bool tide_rpc_stream_sending(struct tide_rpc_stream *stream);
/* Returns how many bytes wait to be sent, without the message that is being sent. */
size_t tide_rpc_stream_queued(const struct tide_rpc_stream *stream);
/* Stops receiving messages, which slows the peer, until tide_rpc_stream_resume(). One more message
 * may still come. */
void tide_rpc_stream_pause(struct tide_rpc_stream *stream);
void tide_rpc_stream_resume(struct tide_rpc_stream *stream);
/* Client: sends no more messages. Server: ends the stream with err after all messages were sent. */
void tide_rpc_stream_finish(struct tide_rpc_stream *stream, enum tide_err err, const char *detail);
/* Ends the stream at once and drops what waits. closed() is called next. */
void tide_rpc_stream_cancel(struct tide_rpc_stream *stream);

/* ---- Server ---- */

struct tide_rpc_server;
struct tide_rpc_call;

TIDE_CHECK_RESULT enum tide_err tide_rpc_server_new(struct tide_rpc_env *env,
                                                    struct tide_rpc_server **out);

/* A unary method, "/tide.Service/Method". handle() must cause exactly one tide_rpc_reply(), now or
 * later; it may keep the bytes of the request. Calls beyond in_flight_max at a time are refused
 * with TIDE_ERR_LIMIT. Add methods before tide_rpc_server_start(). */
struct tide_rpc_unary {
    const char *method;
    void (*handle)(void *context, struct tide_rpc_call *call, struct tide_buf *request);
    void *context;
    uint32_t in_flight_max; /* 0: 256. */
};
TIDE_CHECK_RESULT enum tide_err tide_rpc_server_unary(struct tide_rpc_server *server,
                                                      const struct tide_rpc_unary *unary);
/* Responds to the call and ends it. The caller gets err and detail. response is sent only with
 * TIDE_OK; it is taken over, and may be NULL or empty. detail is a text for people of at most 400
 * bytes, or NULL. */
void tide_rpc_reply(struct tide_rpc_call *call, enum tide_err err, const char *detail,
                    struct tide_buf *response);
/* Returns how many milliseconds are left until the caller gives up; INT64_MAX: it does not. */
int64_t tide_rpc_call_left_ms(const struct tide_rpc_call *call);

/* A streaming method. open() returns the context for the callbacks of a new stream and sets
 * *handler to them. If it returns NULL, the stream is refused with TIDE_ERR_LIMIT. */
struct tide_rpc_streaming {
    const char *method;
    void *(*open)(void *context, struct tide_rpc_stream *stream,
                  const struct tide_rpc_stream_handler **handler);
    void *context;
    uint32_t open_max; /* 0: 1024. */
    /* Clients may open the stream on a connection of its own, without gRPC. Then queue_bytes_max
     * must be 0 for all its messages. */
    bool tcp;
    /* Clients may open the stream with tide_rpc_stream_open_multiplexed(). tide_rpc_options.admits
     * is then asked about the method with the suffix "/Multiplexed". Such a stream must not be
     * paused, and its closed() may come up to a second after the server has finished it. */
    bool multiplexed;
};
TIDE_CHECK_RESULT enum tide_err
tide_rpc_server_streaming(struct tide_rpc_server *server,
                          const struct tide_rpc_streaming *streaming);
/* Listens on HOST:PORT, or with :PORT on all addresses, and starts to serve. Port 0 chooses a free
 * port. Calls of unknown methods get TIDE_ERR_UNSUPPORTED. Errors with diag: TIDE_ERR_IO, the
 * address is in use or not one of this machine; TIDE_ERR_INVALID. */
TIDE_CHECK_RESULT enum tide_err tide_rpc_server_start(struct tide_rpc_server *server,
                                                      const char *address, struct tide_diag *diag);
uint16_t tide_rpc_server_port(const struct tide_rpc_server *server);
/* From now on, calls that are meant for another node (tide_rpc_channels_get()) are refused with
 * TIDE_ERR_UNAVAILABLE. Threads: any. */
void tide_rpc_server_set_node(struct tide_rpc_server *server, uint32_t node);
/* Stops and frees a server. It takes no more calls, waits up to grace_ms for those under way, then
 * cancels them. Calls whose handler has not replied yet must still be replied to; this waits for
 * that. server may be NULL. Must not be called from a callback. */
void tide_rpc_server_stop(struct tide_rpc_server *server, int64_t grace_ms);

/* ---- Client ---- */

struct tide_rpc_channel;

/* Makes a channel to address (HOST:PORT). It connects at its first use, and again 0.1 to 2 s after
 * the connection has broken. Channels to the same address share nothing. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_rpc_channel_new(struct tide_rpc_env *env, const char *address,
                                                     struct tide_rpc_channel **out);
/* Cancels all calls and streams of the channel, waits for their end and frees it. channel may be
 * NULL. Must not be called from a callback. */
void tide_rpc_channel_free(struct tide_rpc_channel *channel);

/* Connects at once instead of waiting for the next attempt. Useful when the other side is known to
 * be there. */
void tide_rpc_channel_wake(struct tide_rpc_channel *channel);
/* Call this if the wrong peer has responded. If the address is a name, it cancels all calls and
 * streams, and the next one resolves the name again. */
void tide_rpc_channel_reset(struct tide_rpc_channel *channel);
/* Closes the gRPC connection if it has had no call for idle_ms, because even then it costs pings.
 * The next call opens a new one. */
void tide_rpc_channel_close_idle(struct tide_rpc_channel *channel, int64_t idle_ms);

/* Gets the result of a call, exactly once. err is TIDE_OK, the server's error, or
 * TIDE_ERR_UNAVAILABLE (no connection), TIDE_ERR_TIMEOUT or TIDE_ERR_CANCELED. detail is never
 * NULL. With TIDE_OK response has the message, whose bytes may be kept. */
typedef void (*tide_rpc_done)(void *context, enum tide_err err, const char *detail,
                              struct tide_buf *response);
/* Calls a unary method. Takes over the bytes of request. done may be called before this returns.
 * The call fails at once if there is no connection. */
void tide_rpc_call(struct tide_rpc_channel *channel, const char *method, struct tide_buf *request,
                   int64_t timeout_ms, tide_rpc_done done, void *context);
/* Calls like tide_rpc_call() and waits for the response. The caller owns response; diag gets the
 * detail. Must not be called from a callback. */
TIDE_CHECK_RESULT enum tide_err tide_rpc_call_wait(struct tide_rpc_channel *channel,
                                                   const char *method, struct tide_buf *request,
                                                   int64_t timeout_ms, struct tide_buf *response,
                                                   struct tide_diag *diag);
/* Opens a stream. If there is no connection, closed() is called. timeout_ms 0 means no timeout.
 * first is the first message, whose bytes are taken over, or NULL. It travels with the opening,
 * which is cheaper than to send it afterwards. last: the client sends no more than that. Callbacks
 * may be called before this returns. Errors: TIDE_ERR_NO_MEMORY; then no callback is called. */
TIDE_CHECK_RESULT enum tide_err tide_rpc_stream_open(struct tide_rpc_channel *channel,
                                                     const char *method, int64_t timeout_ms,
                                                     const struct tide_rpc_stream_handler *handler,
                                                     void *context, struct tide_buf *first,
                                                     bool last, struct tide_rpc_stream **out);
/* Does the same on a TCP connection that all such streams of the method share, which takes much
 * less CPU time. Until there is one, and if the server offers none, the stream goes over gRPC. It
 * must not be paused, and its timeout may come up to a second late. method must be static. */
TIDE_CHECK_RESULT enum tide_err
tide_rpc_stream_open_multiplexed(struct tide_rpc_channel *channel, const char *method,
                                 int64_t timeout_ms, const struct tide_rpc_stream_handler *handler,
                                 void *context, struct tide_buf *first, bool last,
                                 struct tide_rpc_stream **out);

#endif
