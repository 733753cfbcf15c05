/* TCP streams: messages of two processes on a TCP connection of their own, without gRPC. */
#ifndef TIDE_RPC_TCP_TCP_PRIVATE_H
#define TIDE_RPC_TCP_TCP_PRIVATE_H

#include "rpc_private.h"

#include <openssl/ssl.h>

/* A ticket is random, works once, and names the method that its owner may open. */
#define TIDE__TICKET_BYTES 16
/* How long a ticket is valid. Both sides wait as long for the handshake. */
#define TIDE__TICKET_MS 5000
/* Length of the greeting, which a client sends first: the magic number and its ticket. */
#define TIDE__GREETING_BYTES (4 + TIDE__TICKET_BYTES)

struct tide__tcp_stream;

/* Something that waits for a socket. ready() runs on the loop's thread. */
struct tide__tcp_socket {
    void (*ready)(struct tide__tcp_socket *socket, uint32_t events);
    int fd; /* -1: none yet. */
};

/* ---- The thread that waits for sockets: event_loop.c ---- */

struct tide__tcp_loop {
    int epoll;
    int event; /* Wakes the thread. */
    pthread_t thread;
    int64_t tick_ms;
    size_t unfinished_bytes;          /* The sum of those of its streams. */
    struct tide__tcp_stream *streams; /* Only the thread uses this and the two lines above. */

    pthread_mutex_t lock; /* Guards what follows. No other lock is taken under it. */
    struct tide__tcp_stream *kicked;
    uint64_t turns;
    pthread_cond_t turned;
    bool stopping;
};

TIDE_CHECK_RESULT enum tide_err tide__tcp_loop_new(struct tide__tcp_loop **out);
void tide__tcp_loop_free(struct tide__tcp_loop *loop);
/* Waits until the thread has handled all events that it may have received before this call. */
void tide__tcp_loop_wait(struct tide__tcp_loop *loop);
/* Lets the thread look at a stream soon. */
void tide__tcp_schedule(struct tide__tcp_stream *stream);

/* ---- One stream: stream_receive.c ---- */

enum tide__tcp_state {
    TIDE__TCP_AWAITING_TICKET, /* Client: waits for a ticket. */
    TIDE__TCP_CONNECTING,      /* Client. */
    TIDE__TCP_TLS_HANDSHAKE,   /* TLS. */
    TIDE__TCP_GREETING,        /* Server: waits for a ticket. */
    TIDE__TCP_OPEN,
    TIDE__TCP_FAILED, /* Will be closed by the loop's thread. */
};

/* Does what is due for the owner of a carrier (multiplexer.c). The loop's thread calls it with the
 * stream's context after each of its events, and at least once a second. */
typedef void (*tide__tcp_work_fn)(void *context, int64_t now_ms);

struct tide__tcp_stream {
    struct tide_rpc_stream base;
    struct tide__tcp_loop *loop;             /* Changed by the loop's thread, under `lock`. */
    tide__tcp_work_fn work;                  /* NULL unless it is a carrier. */
    struct tide__tcp_route *route;           /* Client. */
    struct tide__tcp_listener *tcp_listener; /* Server. */
    struct tide__rpc_method *method;         /* Server: once it is open. */
    const struct tide_rpc_stream_handler *handler;
    void *context;
    struct tide__tcp_streams *owner;
    struct tide__tcp_stream *next_owned, *prev_owned; /* Guarded by the owner's lock. */
    struct tide__tcp_stream *next_kicked; /* Guarded by the loop's lock, like is_kicked. */
    bool is_kicked;
    char peer[TIDE__RPC_ADDRESS_BYTES]; /* Client: IP address of the server. */
    struct tide__tcp_socket socket;

    /* Only the loop's thread uses these. */
    struct tide__tcp_stream *prev, *next;
    struct tide__tcp_loop *next_loop; /* The stream is to move there. NULL: it stays. */
    struct tide_buf in;               /* Received bytes that are not handled yet. */
    size_t unfinished_bytes;          /* How many of them count against the limit of all streams. */
    int64_t received_ms;
    int message_bytes_max;
    bool listed;
    bool closed; /* closed() was called. */
    bool drops;  /* All bytes received from now on are dropped. */

    pthread_mutex_t lock; /* Guards what follows. */
    SSL *ssl;
    struct tide_buf out; /* Frames that are being sent. */
    size_t out_at;       /* Number of bytes in `out` that the socket has taken. */
    size_t first_end;    /* End of the first frame in `out`. */
    size_t queue_max;    /* The bound given with the last message. */
    int64_t sent_ms;
    int64_t deadline_ms; /* The stream fails if it is not open by then. */
    enum tide__tcp_state state;
    bool refused;       /* A message was refused; drained() must be called when there is room. */
    bool waits_out;     /* Waits until the socket takes more bytes. */
    bool awaits_ticket; /* The client has requested a ticket, and has no response yet. */
    bool responded;     /* The other side has sent a frame. */
    bool detects_tls;   /* Server: the first byte will show whether `ssl` is needed. */
    bool paused;
    bool resumed;
    bool finishing; /* Nothing is sent after out. */
    enum tide_err err;
    char detail[TIDE__RPC_DETAIL_BYTES_MAX + 1];
};

#define TIDE__FRAME_HEAD_BYTES 5
enum { TIDE__FRAME_MESSAGE = 1, TIDE__FRAME_PING = 2, TIDE__FRAME_END = 3 };

/* Returns a new stream. The caller starts it with tide__tcp_schedule(). NULL: no memory. */
struct tide__tcp_stream *tide__tcp_new(struct tide_rpc_env *env);
void tide__tcp_opened_locked(struct tide__tcp_stream *stream);
void tide__tcp_fail_locked(struct tide__tcp_stream *stream, enum tide_err err, const char *detail);
/* Does what is due for a stream, such as timeouts and pings, and frees it if it has ended. The loop
 * calls this after tide__tcp_schedule(), and regularly for all streams. */
void tide__tcp_work(struct tide__tcp_stream *stream, int64_t now_ms);

/* Returns the error in the bytes of tide__tcp_status_write(), and copies its detail, if any. */
enum tide_err tide__tcp_status_read(struct tide_slice bytes,
                                    char detail[TIDE__RPC_DETAIL_BYTES_MAX + 1]);

/* ---- Sending: stream_send.c ---- */

extern const struct tide__rpc_stream_kind tide__tcp_kind;

/* Appends how a stream has ended: the name of an error, or nothing, and its detail. */
void tide__tcp_status_write(enum tide_err err, const char *detail, struct tide_buf *out);
/* Tells epoll what the stream waits for. */
void tide__tcp_watch_locked(struct tide__tcp_stream *stream);
/* Receives like recv() without waiting, also over TLS. */
ssize_t tide__tcp_read(struct tide__tcp_stream *stream, uint8_t *room, size_t len);
/* Returns how many bytes wait behind the frame that is being sent. */
size_t tide__tcp_waiting_locked(const struct tide__tcp_stream *stream);
/* Sends what the socket takes. */
void tide__tcp_flush_locked(struct tide__tcp_stream *stream);
/* Sends a keepalive if nothing else was sent for a while. */
void tide__tcp_ping_locked(struct tide__tcp_stream *stream, int64_t now_ms);

/* ---- Opening: connect_and_accept.c ---- */

/* Returns a new stream of a client, which waits for its ticket. With `work` it is a carrier. NULL:
 * no memory. */
struct tide__tcp_stream *tide__tcp_client_new(struct tide__tcp_route *route,
                                              const struct tide_rpc_stream_handler *handler,
                                              void *context, tide__tcp_work_fn work);
/* Takes the response with the port and the ticket, and begins to connect. context is the stream. */
void tide__tcp_ticket_received(void *context, enum tide_err err, const char *detail,
                               struct tide_buf *answer);
/* Opens the stream for which the client has a ticket. Returns false if it has none. */
TIDE_CHECK_RESULT bool tide__tcp_admit(struct tide__tcp_stream *stream,
                                       const uint8_t greeting[TIDE__GREETING_BYTES]);
/* Removes the stream from its channel or server, which may be freed before this returns. */
void tide__tcp_leave(struct tide__tcp_stream *stream);

#endif
