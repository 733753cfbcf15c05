/* A multiplexer carries many streams of one method on one TCP stream, its carrier. */
#ifndef TIDE_RPC_TCP_MULTIPLEXER_PRIVATE_H
#define TIDE_RPC_TCP_MULTIPLEXER_PRIVATE_H

#include "tcp_private.h"

/* The method of a carrier is that of its streams with this suffix. */
#define TIDE__MUX_SUFFIX "/Multiplexed"
#define TIDE__MUX_METHOD_BYTES 128

/* Each message of a carrier is a frame. It ends with the id of its stream and these flags. */
#define TIDE__MUX_TRAILER_BYTES 9
enum {
    TIDE__MUX_OPEN = 1,    /* From a client: the stream begins. */
    TIDE__MUX_MESSAGE = 2, /* The bytes before the trailer are a message. */
    TIDE__MUX_END = 4,     /* The sender has finished. Without a message, the bytes say why. */
    TIDE__MUX_CANCEL = 8,  /* From a client: the stream ends at once. */
};

struct tide__mux;

/* ---- Client. Threads: any. ---- */

/* Returns a multiplexer without a carrier, or NULL if there is no memory. */
struct tide__mux *tide__mux_new(struct tide_rpc_env *env);
/* Frees a multiplexer whose carrier has closed. */
void tide__mux_free(struct tide__mux *mux);
/* Returns a new carrier, for which the caller must request a ticket. Returns NULL if there is one
 * already, or if it is too early for another attempt. */
struct tide__tcp_stream *tide__mux_connect(struct tide__mux *mux, struct tide__tcp_route *route);
/* Opens a stream like tide_rpc_stream_open(). Returns false, and leaves `first` as it is, if the
 * server has not responded on the carrier yet or the stream cannot use it. */
TIDE_CHECK_RESULT bool tide__mux_stream_open(struct tide__mux *mux, int64_t timeout_ms,
                                             const struct tide_rpc_stream_handler *handler,
                                             void *context, struct tide_buf *first, bool last,
                                             struct tide_rpc_stream **out);

/* ---- Server ---- */

/* Implements tide_rpc_streaming.open for carriers. `method` is the struct tide__rpc_method of their
 * streams. */
void *tide__mux_accept(void *method, struct tide_rpc_stream *stream,
                       const struct tide_rpc_stream_handler **handler);

#endif
