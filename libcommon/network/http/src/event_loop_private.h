/* Event loops and their connections. A connection belongs to one loop, and only that loop's thread
 * uses it. Handlers reach it only through tide__http_loop_wake(). */
#ifndef TIDE_HTTP_EVENT_LOOP_PRIVATE_H
#define TIDE_HTTP_EVENT_LOOP_PRIVATE_H

#include "server_private.h"
#include "tide/base/map.h"

#include <event2/event.h>
#include <event2/event_struct.h>
#include <sys/types.h>

/* Longest request head. Go's server has the same limit, and clients rely on it. */
#define TIDE__HTTP_HEAD_BYTES_MAX ((size_t)1 << 20)
/* Size of a read buffer that all connections of a loop share. */
#define TIDE__HTTP_SCRATCH_BYTES ((size_t)16 << 10)

/* Priorities of events. Libevent gives new ones that in the middle of the range. */
enum { TIDE__HTTP_PRIORITY_NORMAL = 1, TIDE__HTTP_PRIORITY_LOW, TIDE__HTTP_PRIORITIES };

/* Phases of a connection: IDLE -> HEAD -> BODY -> RESPONSE -> IDLE, or RESPONSE -> LINGER ->
 * CLOSED. Between HEAD and BODY there may be LOGIN and TURN. With TLS, HANDSHAKE comes first. A
 * connection for gRPC alternates between IDLE and STREAMS. Any phase may go to CLOSED. */
enum tide__http_phase {
    TIDE__HTTP_HANDSHAKE,  /* Agrees on keys with the client. */
    TIDE__HTTP_IDLE,       /* Waits for the first byte of a request. */
    TIDE__HTTP_HEAD,       /* Has received a part of a head. */
    TIDE__HTTP_LOGIN,      /* Waits until a password has been checked. */
    TIDE__HTTP_TURN,       /* Waits until earlier writes of its tenant have been answered. */
    TIDE__HTTP_BODY,       /* Receives the body; the exchange is READING. */
    TIDE__HTTP_RESPONSE,   /* A handler is working, or its response is being sent. */
    TIDE__HTTP_STREAMS,    /* HTTP/2: calls are open. */
    TIDE__HTTP_SUBSCRIBED, /* Follows RESPONSE if that is a subscription. */
    TIDE__HTTP_LINGER,     /* The response is sent, and what the client still sends is discarded.
                              Closing    at once could destroy the response on its way. */
    TIDE__HTTP_CLOSED      /* The socket is closed. A handler may still use the exchange. */
};

struct tide__http_link {
    struct tide__http_link *prev;
    struct tide__http_link *next;
};

struct tide__http_conn {
    /* Must be the first member. Links the connection into loop->idle or loop->busy. */
    struct tide__http_link link;
    struct tide__http_loop *loop;
    struct event readable;
    struct event writable;
    int fd;
    uint32_t address;            /* Index in server->addresses. */
    char peer[INET6_ADDRSTRLEN]; /* Returned by tide_http_peer(). Constant after accept. */
    enum tide__http_phase phase;
    bool is_grpc; /* The client has connected to the port for gRPC. */
    bool reads;   /* The event `readable` is active. */
    bool blocked; /* The event `writable` is active, because the client must receive bytes first. */
    bool ended;   /* The client has closed its side. */
    /* Monotonic time at which the phase began or the client last received bytes. */
    int64_t since_ms;
    size_t seen; /* Number of bytes in `in` that were searched for the end of the head. */
    struct tide_buf in;
    struct tide__http_reservation
        reservation;              /* Memory reserved for a long head in `in`, or for a handshake. */
    struct tide_http_exchange *x; /* HTTP/1.1 only. */
    struct tide__http2 *h2;       /* gRPC only. NULL until the client sends something. */
    struct ssl_st *tls;           /* NULL: the connection is plain. */
    struct tide_auth_peer client; /* Constant while a password is checked. */

    /* These are guarded by the lock in open_connections.c. */
    struct tide_map_node in_open; /* The key is `number`. */
    uint32_t number;              /* 0: no handler has asked for it. */
    bool is_closing;
    int64_t active_ms;
};

/* Takes a connection out of open_connections.c. Call it before its socket is closed. */
void tide__http_forget_open(struct tide__http_conn *conn);

struct tide__http_loop {
    struct tide_http_server *server;
    struct event_base *base;
    struct event *accepts[TIDE__HTTP_LISTENERS]; /* NULL for a listener that is not used. */
    struct event *ticks;
    struct event *wakes;
    int wake_fds[2];   /* A pipe. */
    atomic_uint pokes; /* Handlers that write to it without holding an exchange. */
    pthread_t thread;
    bool runs;
    bool accepting;
    int tick_ms; /* The present interval of ticks. */
    uint8_t *scratch;
    struct tide__http_link idle; /* Ring of connections in phase IDLE, the oldest first. */
    struct tide__http_link busy; /* Ring of all other connections. */
    char date[32];               /* Date header of the current second. */
    int64_t date_s;

    pthread_mutex_t lock;             /* Guards the following fields. */
    struct tide_http_exchange *woken; /* List of exchanges to look at, in order of arrival. */
    struct tide_http_exchange *woken_last;
};

/* ---- event_loop.c ---- */

/* Starts a zeroed loop. After an error, call tide__http_loop_stop() to clean up. */
TIDE_CHECK_RESULT enum tide_err tide__http_loop_start(struct tide__http_loop *loop,
                                                      struct tide_http_server *server);
/* Makes the loop check the flags of the server. Threads: any. */
void tide__http_loop_poke(struct tide__http_loop *loop);
/* Waits for the thread to end. The caller has set server->ending and called
 * tide__http_loop_poke(). */
void tide__http_loop_stop(struct tide__http_loop *loop);
/* Makes the event loop look at an exchange. Called by the handler's side only, under x->lock. */
void tide__http_loop_wake(struct tide_http_exchange *x);
/* Does the same for an exchange that the handler is done with, and releases x->lock. The loop often
 * wakes at once on another processor, and would have to wait for the lock. */
void tide__http_loop_wake_unlock(struct tide_http_exchange *x);
/* Changes the phase of a connection, and moves it to the end of the right ring. */
void tide__http_loop_enter(struct tide__http_conn *conn, enum tide__http_phase phase);

/* ---- connection.c ---- */

/* Takes over fd, which must be non-blocking. Returns false, and closes fd, if there is no
 * memory. */
bool tide__http_conn_open(struct tide__http_loop *loop, int fd, const struct sockaddr *peer,
                          uint32_t address, bool is_grpc);
/* Called when a handler has responded or has more to send. last: the handler is done with the
 * exchange. */
void tide__http_conn_woken(struct tide_http_exchange *x, bool last);
/* Checks the timeouts of a connection. May free conn. */
void tide__http_conn_check(struct tide__http_conn *conn, int64_t now_ms);
/* Closes the socket, and notifies the handler if there is one. May free conn. */
void tide__http_conn_close(struct tide__http_conn *conn);

/* ---- request_admission.c: the same for HTTP/1.1 and gRPC ---- */

/* Passes a request to a thread that checks its password. Returns false if it was refused instead.
 */
TIDE_CHECK_RESULT bool tide__http_request_log_in(struct tide_http_exchange *x);
/* Refuses a request whose sender is known, if it lacks rights or memory, or is too long. */
void tide__http_request_check(struct tide_http_exchange *x);
/* Returns whether the body of a checked request may be read now. If not, call it again later. This
 * is for HTTP/1.1 only. */
bool tide__http_turn_take(struct tide_http_exchange *x, int64_t now_ms);
/* Gives up the turn of a request, or its wait for one, if it has either. Threads: any. */
void tide__http_turn_end(struct tide_http_exchange *x);
/* Passes a complete request to its pool. Returns false if it is refused. */
TIDE_CHECK_RESULT bool tide__http_request_queue(struct tide_http_exchange *x);
/* Returns 0, or the status and the reason for refusing a request that takes too long to arrive. x
 * is NULL while the head is incomplete. */
int tide__http_request_timeout(const struct tide__http_conn *conn, struct tide_http_exchange *x,
                               int64_t now_ms, const char **why);
/* Refuses the request if head.body_bytes is too much. */
void tide__http_body_check_length(struct tide_http_exchange *x);
/* Makes room for len more bytes, and reserves memory for them. Grows with what has actually
 * arrived. Returns false if the request had to be refused. */
bool tide__http_body_room(struct tide_http_exchange *x, size_t len);
/* Appends to the body, or discards the bytes if the request is refused. */
void tide__http_body_add(struct tide_http_exchange *x, struct tide_slice bytes);

/* What a connection of HTTP/2 or with a subscription needs next. */
enum tide__http_next {
    TIDE__HTTP_NEXT_READ, /* The connection takes more bytes. */
    TIDE__HTTP_NEXT_WAIT, /* It waits for a login, or until the client has received more. */
    TIDE__HTTP_NEXT_END,
    TIDE__HTTP_NEXT_CUT /* Subscriptions only: the client has disconnected or stalled. */
};

/* ---- subscription.c ---- */

/* Takes back the exchange from its handler or from a login, and queues what it has published. */
void tide__http_subscription_woken(struct tide_http_exchange *x);
/* Sends and receives what is possible without waiting, and calls the handler if that is due. */
enum tide__http_next tide__http_subscription_serve(struct tide__http_conn *conn, bool is_readable);
void tide__http_subscription_free(struct tide__http_subscription *s); /* NULL is allowed. */

/* ---- http2.c ---- */

/* Sends and receives what is possible without waiting. Sets the phase to IDLE or STREAMS. */
enum tide__http_next tide__http2_serve(struct tide__http_conn *conn);
/* Checks the timeouts of a connection in phase STREAMS. */
enum tide__http_next tide__http2_check(struct tide__http_conn *conn, int64_t now_ms);
/* Takes back the exchange of a call from another thread. May free x. */
void tide__http2_woken(struct tide_http_exchange *x);
/* Ends all calls, if there are any. conn->h2 becomes NULL when their handlers have responded. */
void tide__http2_close(struct tide__http_conn *conn);

/* ---- response_writer.c ---- */

enum tide__http_sent {
    /* More will follow, or the client must receive some bytes first. */
    TIDE__HTTP_SENT_ALL,
    TIDE__HTTP_SENT_SOME,
    TIDE__HTTP_SENT_BROKEN
};

/* Sends as much of a response as possible. The connection must be in phase RESPONSE, and the
 * exchange must have a response. */
enum tide__http_sent tide__http_send(struct tide__http_conn *conn);
/* Appends the status line and the headers of a response, except for those about its framing and the
 * connection, and counts the response. */
void tide__http_head_write(struct tide_http_exchange *x, int status, struct tide_buf *out);
/* Sends "100 Continue", which requests the body from the client. */
bool tide__http_send_continue(struct tide__http_conn *conn);

/* ---- socket_io.c ---- */

/* Reads from the socket. Returns the number of bytes, 0 if the client will send nothing more, or -1
 * if there is nothing to read now. */
ssize_t tide__http_io_read(struct tide__http_conn *conn, void *to, size_t bytes_max);
/* Sends a, then b. Returns the number of bytes sent, 0 if the client must receive some first, or -1
 * if it has disconnected. */
ssize_t tide__http_io_write(struct tide__http_conn *conn, struct tide_slice a, struct tide_slice b);
/* Signals to the client that nothing more will be sent. */
void tide__http_io_end(struct tide__http_conn *conn);
/* Sets whether closing the socket resets the connection, also if the process is killed. */
void tide__http_io_set_abortive_close(struct tide__http_conn *conn, bool is_abortive);
void tide__http_io_close(struct tide__http_conn *conn);

/* ---- tls.c ---- */

enum tide__http_handshake {
    TIDE__HTTP_HANDSHAKE_DONE,
    TIDE__HTTP_HANDSHAKE_READS,  /* The client has to send more, */
    TIDE__HTTP_HANDSHAKE_WRITES, /* or to receive more. */
    TIDE__HTTP_HANDSHAKE_PLAIN,  /* It does not use TLS, and has been sent an error. */
    TIDE__HTTP_HANDSHAKE_BROKEN
};
/* Returns whether new connections use TLS. */
bool tide__http_tls_wanted(const struct tide_http_server *server);
/* Returns whether the present settings for TLS allow another request on this connection. If not,
 * the connection must be closed; the client learns the reason in its next handshake. */
bool tide__http_tls_admits(struct tide__http_conn *conn);
/* Continues the handshake, as soon as the client has sent something. */
enum tide__http_handshake tide__http_tls_handshake(struct tide__http_conn *conn);
/* Return the same as tide__http_io_read() and tide__http_io_write(). */
ssize_t tide__http_tls_read(struct tide__http_conn *conn, void *to, size_t bytes_max);
ssize_t tide__http_tls_write(struct tide__http_conn *conn, struct tide_slice a,
                             struct tide_slice b);
/* Returns whether there are received bytes that the socket does not report any more. */
bool tide__http_tls_has_more(const struct tide__http_conn *conn);
void tide__http_tls_end(struct tide__http_conn *conn);
void tide__http_tls_free(struct tide__http_conn *conn);

#endif
