/* Event loops and their connections. A connection belongs to one loop, and only that loop's thread
 * uses it. Handlers reach it only through tide__http_loop_wake(). */
#ifndef TIDE_HTTP_LOOP_PRIVATE_H
#define TIDE_HTTP_LOOP_PRIVATE_H

#include "server_private.h"

#include <event2/event.h>
#include <event2/event_struct.h>
#include <sys/types.h>

/* Longest request head. Go's server has the same limit, and clients rely on it. */
#define TIDE__HTTP_HEAD_BYTES_MAX ((size_t)1 << 20)
/* Size of a read buffer that all connections of a loop share. */
#define TIDE__HTTP_SCRATCH_BYTES ((size_t)16 << 10)

/* Phases of a connection: IDLE -> HEAD -> BODY -> ANSWER -> IDLE, or ANSWER -> LINGER -> CUT.
 * Between HEAD and BODY there may be LOGIN. With TLS, HANDSHAKE comes first. Any phase may go to
 * CUT. */
enum tide__http_phase {
    TIDE__HTTP_HANDSHAKE, /* Agrees on keys with the client. */
    TIDE__HTTP_IDLE,      /* Waits for the first byte of a request. */
    TIDE__HTTP_HEAD,      /* Has received a part of a head. */
    TIDE__HTTP_LOGIN,     /* Waits until a password has been checked. */
    TIDE__HTTP_BODY,      /* Receives the body; the exchange is READING. */
    TIDE__HTTP_ANSWER,    /* A handler is working, or its answer is being sent. */
    TIDE__HTTP_LINGER, /* The answer is sent, and what the client still sends is discarded. Closing
                          at once could destroy the answer on its way. */
    TIDE__HTTP_CUT     /* The socket is closed. A handler may still use the exchange. */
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
    bool reads;   /* The event `readable` is active. */
    bool blocked; /* The event `writable` is active, because the client must receive bytes first. */
    bool ended;   /* The client has closed its side. */
    /* Monotonic time at which the phase began or the client last received bytes. */
    int64_t since_ms;
    size_t seen; /* Number of bytes in `in` that were searched for the end of the head. */
    struct tide_buf in;
    struct tide__http_share
        share; /* Memory reserved for a long head in `in`, or for a handshake. */
    struct tide_http_exchange *x;
    struct ssl_st *tls;          /* NULL: the connection is plain. */
    struct tide_buf certificate; /* The client's names. Constant after the handshake. */
};

struct tide__http_loop {
    struct tide_http_server *server;
    struct event_base *base;
    struct event *accepts;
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

/* ---- loop.c ---- */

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

/* ---- conn.c ---- */

/* Takes over fd, which must be non-blocking. Returns false, and closes fd, if there is no
 * memory. */
bool tide__http_conn_open(struct tide__http_loop *loop, int fd, const struct sockaddr *peer,
                          uint32_t address);
/* Called when a handler has answered or has more to send. last: the handler is done with the
 * exchange. */
void tide__http_conn_woken(struct tide__http_conn *conn, bool last);
/* Checks the timeouts of a connection. May free conn. */
void tide__http_conn_check(struct tide__http_conn *conn, int64_t now_ms);
/* Closes the socket, and tells the handler if there is one. May free conn. */
void tide__http_conn_cut(struct tide__http_conn *conn);

/* ---- send.c ---- */

enum tide__http_sent {
    /* More will follow, or the client must receive some bytes first. */
    TIDE__HTTP_SENT_ALL,
    TIDE__HTTP_SENT_SOME,
    TIDE__HTTP_SENT_BROKEN
};

/* Sends as much of an answer as possible. The connection must be in phase ANSWER, and the exchange
 * must have an answer. */
enum tide__http_sent tide__http_send(struct tide__http_conn *conn);
/* Sends "100 Continue", which asks the client for the body. */
bool tide__http_send_continue(struct tide__http_conn *conn);

/* ---- io.c ---- */

/* Reads from the socket. Returns the number of bytes, 0 if the client will send nothing more, or -1
 * if there is nothing to read now. */
ssize_t tide__http_io_read(struct tide__http_conn *conn, void *to, size_t bytes_max);
/* Sends a, then b. Returns the number of bytes sent, 0 if the client must receive some first, or -1
 * if it has disconnected. */
ssize_t tide__http_io_write(struct tide__http_conn *conn, struct tide_slice a, struct tide_slice b);
/* Tells the client that nothing more will be sent. */
void tide__http_io_end(struct tide__http_conn *conn);
void tide__http_io_close(struct tide__http_conn *conn);

/* ---- tls.c ---- */

enum tide__http_shake {
    TIDE__HTTP_SHAKE_DONE,
    TIDE__HTTP_SHAKE_READS,  /* The client has to send more, */
    TIDE__HTTP_SHAKE_WRITES, /* or to receive more. */
    TIDE__HTTP_SHAKE_PLAIN,  /* It does not use TLS, and has been told. */
    TIDE__HTTP_SHAKE_BROKEN
};
/* Returns whether new connections use TLS. */
bool tide__http_tls_wanted(const struct tide_http_server *server);
/* Continues the handshake, as soon as the client has sent something. */
enum tide__http_shake tide__http_tls_shake(struct tide__http_conn *conn);
/* Return the same as tide__http_io_read() and tide__http_io_write(). */
ssize_t tide__http_tls_read(struct tide__http_conn *conn, void *to, size_t bytes_max);
ssize_t tide__http_tls_write(struct tide__http_conn *conn, struct tide_slice a,
                             struct tide_slice b);
/* Returns whether there are received bytes that the socket does not report any more. */
bool tide__http_tls_has_more(const struct tide__http_conn *conn);
void tide__http_tls_end(struct tide__http_conn *conn);
void tide__http_tls_free(struct tide__http_conn *conn);

#endif
