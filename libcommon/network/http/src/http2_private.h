/* Connections of the port for gRPC: http2.c has the connection and its frames, grpc.c one call.
 * Only the event loop uses them. A call has an exchange like any other request, so it is subject to
 * the same logins, rights, shares of memory and queues.
 * Sources: RFC 9113 (HTTP/2), RFC 7541 (HPACK), and gRPC's document "gRPC over HTTP2". */
#ifndef TIDE_HTTP_HTTP2_PRIVATE_H
#define TIDE_HTTP_HTTP2_PRIVATE_H

#include "event_loop_private.h"

#include <nghttp2/nghttp2.h>

/* Maximum number of calls of a connection at a time. A call that the client has canceled counts
 * until its handler has responded, so resetting streams does not get a client more work done. */
#define TIDE__HTTP2_STREAMS_MAX 512u
/* Longest head of a call. It has room for the longest header Authorization. */
#define TIDE__GRPC_HEAD_BYTES_MAX (32u << 10)
/* A message is preceded by one byte that says whether it is compressed, and by its length. */
#define TIDE__GRPC_PREFIX_BYTES 5u

/* One call. It lives until HTTP/2 has closed its stream and no other thread has its exchange. */
struct tide__http_stream {
    struct tide__http_link link; /* Must be the first member. */
    struct tide__http2 *h2;
    struct tide_http_exchange *x; /* NULL until the head is complete. */
    int32_t id;                   /* 0: the stream is closed. */
    bool ended;                   /* The client has sent all of the request. */
    int64_t responded_ms;         /* When the response was submitted (monotonic); 0: not yet. */
    uint8_t prefix[TIDE__GRPC_PREFIX_BYTES];
    size_t prefix_len; /* Bytes of the request's prefix that have arrived. */
    size_t sent;       /* Bytes of the response's message that were sent, with its prefix. */
};

struct tide__http2 {
    struct tide__http_conn *conn;
    nghttp2_session *session; /* NULL: the connection has ended, but handlers have calls of it. */
    struct tide__http_link streams; /* A ring. */
    uint32_t stream_count;
    /* The head that is being received. HTTP/2 allows only one at a time. */
    struct tide_buf path;
    struct tide_buf fields; /* As lines of HTTP/1.1. */
    bool has_host;
    bool is_post;
    int64_t head_ms;      /* Since when a head lacks its last frame (monotonic); 0: none does. */
    struct tide_buf out;  /* Frames that the socket has not taken yet. */
    int64_t sent_ms;      /* When the socket last took bytes, or had none to take. */
    size_t decoded_bytes; /* Size of the headers that were decoded in this turn. */
    bool has_preface;
    bool logs_in; /* No frame is read until the password of a call has been checked. */
    bool sent_goaway;
};

/* ---- grpc.c ---- */

/* Adds a header to the head that is being received. Returns false if the head gets too long. */
bool tide__grpc_header(struct tide__http2 *h2, struct tide_slice name, struct tide_slice value);
/* Begins a call whose head is complete. Returns false if the connection has to end. */
bool tide__grpc_begin(struct tide__http_stream *stream);
/* Takes the next bytes of the request. */
void tide__grpc_data(struct tide__http_stream *stream, struct tide_slice bytes);
/* Passes the call to its handler, because the request is complete. */
void tide__grpc_end(struct tide__http_stream *stream);
/* Continues a call that is back from the check of its password, or from its handler. */
void tide__grpc_continue(struct tide__http_stream *stream);
/* Ends the call if its request or its response takes too long. Returns whether it did. */
bool tide__grpc_expire(struct tide__http_stream *stream, int64_t now_ms);

#endif
