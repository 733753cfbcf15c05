/* Opens TCP streams. The client first requests a port and a ticket over gRPC. So a client gets a
 * TCP stream only if it may call the method over gRPC. Servers without TCP streams do not
 * know this call, and then the stream goes over gRPC. */
#define _GNU_SOURCE /* accept4() */

#include "method_private.h"
#include "tcp_private.h"

#include "tide/base/clock.h"
#include "tide/base/listen.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/random.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/crypto.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

/* Timeout of the connection. It delays the first messages if a firewall drops all packets. */
#define CONNECT_MS 1000
#define TICKETS_MAX 256
/* Most connections that have not sent a ticket yet. */
#define GREETING_MAX 64

static const uint8_t magic[4] = {'T', 'D', 'S', 1};

struct ticket {
    uint8_t bytes[TIDE__TICKET_BYTES];
    struct tide__rpc_method *method; /* NULL: not in use. */
    int64_t until_ms;
};

/* Accepts the TCP streams of a server. */
struct tide__tcp_listener {
    struct tide__tcp_socket socket;
    struct tide_rpc_env *env;
    uint16_t port;
    struct tide__tcp_streams streams;

    pthread_mutex_t lock; /* Guards what follows. */
    struct ticket tickets[TICKETS_MAX];
    int greeting;
};

/* ---- The streams of a channel or a server ---- */

void tide__tcp_streams_init(struct tide__tcp_streams *streams)
{
    pthread_mutex_init(&streams->lock, NULL);
    pthread_cond_init(&streams->idle, NULL);
}

static void streams_add(struct tide__tcp_streams *streams, struct tide__tcp_stream *stream)
{
    pthread_mutex_lock(&streams->lock);
    stream->owner = streams;
    stream->next_owned = streams->first;
    if (stream->next_owned != NULL)
        stream->next_owned->prev_owned = stream;
    streams->first = stream;
    pthread_mutex_unlock(&streams->lock);
}

static void streams_remove(struct tide__tcp_stream *stream)
{
    struct tide__tcp_streams *streams = stream->owner;

    pthread_mutex_lock(&streams->lock);
    if (stream->prev_owned != NULL)
        stream->prev_owned->next_owned = stream->next_owned;
    else
        streams->first = stream->next_owned;
    if (stream->next_owned != NULL)
        stream->next_owned->prev_owned = stream->prev_owned;
    if (streams->first == NULL)
        pthread_cond_broadcast(&streams->idle);
    pthread_mutex_unlock(&streams->lock);
}

void tide__tcp_streams_cancel(struct tide__tcp_streams *streams)
{
    pthread_mutex_lock(&streams->lock);
    for (struct tide__tcp_stream *stream = streams->first; stream != NULL;
         stream = stream->next_owned)
        tide_rpc_stream_cancel(&stream->base);
    pthread_mutex_unlock(&streams->lock);
}

void tide__tcp_streams_deinit(struct tide__tcp_streams *streams)
{
    tide__tcp_streams_cancel(streams);
    pthread_mutex_lock(&streams->lock);
    while (streams->first != NULL)
        pthread_cond_wait(&streams->idle, &streams->lock);
    pthread_mutex_unlock(&streams->lock);
    pthread_cond_destroy(&streams->idle);
    pthread_mutex_destroy(&streams->lock);
}

/* ---- Client ---- */

struct tide__tcp_stream *tide__tcp_client_new(struct tide__tcp_route *route,
                                              const struct tide_rpc_stream_handler *handler,
                                              void *context, tide__tcp_work_fn work)
{
    struct tide__tcp_stream *stream = tide__tcp_new(route->env);

    if (stream == NULL)
        return NULL;
    if (work != NULL)
        stream->loop = route->env->carriers;
    stream->work = work;
    stream->route = route;
    stream->handler = handler;
    stream->context = context;
    stream->awaits_ticket = true;
    stream->deadline_ms = INT64_MAX; /* The request for the ticket has a limit of its own. */
    streams_add(&route->streams, stream);
    tide__rpc_count_stream(TIDE__RPC_CLIENT, 1);
    return stream;
}

/* Begins to connect to an IP address. Returns the socket, or -1 and sets errno. */
static int connect_to(const char address[TIDE__RPC_ADDRESS_BYTES], uint16_t port)
{
    const struct addrinfo hints = {.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV,
                                   .ai_socktype = SOCK_STREAM};
    struct addrinfo *found = NULL;
    const int one = 1;
    char service[8];
    int fd;

    snprintf(service, sizeof(service), "%u", (unsigned)port);
    if (getaddrinfo(address, service, &hints, &found) != 0) {
        errno = EADDRNOTAVAIL;
        return -1;
    }
    fd = socket(found->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd >= 0 && connect(fd, found->ai_addr, found->ai_addrlen) != 0 && errno != EINPROGRESS) {
        (void)close(fd);
        fd = -1;
    }
    freeaddrinfo(found);
    if (fd >= 0)
        (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));
    return fd;
}

/* Puts the greeting before the first message of the stream. */
static void greet_first(struct tide__tcp_stream *stream, const uint8_t ticket[TIDE__TICKET_BYTES])
{
    struct tide_buf *out = &stream->out;

    if (tide_buf_reserve(out, TIDE__GREETING_BYTES) == NULL)
        return;
    memmove(out->ptr + TIDE__GREETING_BYTES, out->ptr, out->len);
    memcpy(out->ptr, magic, sizeof(magic));
    memcpy(out->ptr + sizeof(magic), ticket, TIDE__TICKET_BYTES);
    out->len += TIDE__GREETING_BYTES;
    stream->first_end += TIDE__GREETING_BYTES;
}

void tide__tcp_ticket_received(void *context, enum tide_err err, const char *detail,
                               struct tide_buf *answer)
{
    struct tide__tcp_stream *stream = context;
    struct tide_reader r = tide_reader(tide_buf_view(answer));
    const struct tide_slice ticket = tide_get_slice(&r, TIDE__TICKET_BYTES);
    const uint32_t port = tide_get_u32(&r);
    const struct tide__tcp_route *route = stream->route;

    pthread_mutex_lock(&stream->lock);
    stream->awaits_ticket = false;
    /* The server has no free ticket, or its response is of a later version. */
    if (err == TIDE_ERR_LIMIT || (err == TIDE_OK && (r.failed || port > UINT16_MAX)))
        err = TIDE_ERR_UNSUPPORTED;
    if (err == TIDE_ERR_TIMEOUT) /* The stream itself has no deadline. */
        err = TIDE_ERR_UNAVAILABLE;
    if (err == TIDE_OK && stream->state == TIDE__TCP_AWAITING_TICKET) {
        struct epoll_event event = {.events = EPOLLIN | EPOLLOUT, .data.ptr = &stream->socket};

        greet_first(stream, ticket.ptr);
        stream->state = TIDE__TCP_CONNECTING;
        stream->deadline_ms = tide_clock_mono_ms() + CONNECT_MS;
        stream->waits_out = true;
        stream->socket.fd = connect_to(stream->peer, (uint16_t)port);
        detail = stream->socket.fd < 0 ? strerror(errno) : "cannot set up the connection";
        if (route->env->connects_with_tls)
            stream->ssl = tide__rpc_tls_session(route->env->tls, route->host);
        if (stream->socket.fd < 0 || stream->out.failed ||
            (route->env->connects_with_tls &&
             (stream->ssl == NULL || SSL_set_fd(stream->ssl, stream->socket.fd) != 1)) ||
            epoll_ctl(stream->loop->epoll, EPOLL_CTL_ADD, stream->socket.fd, &event) != 0)
            err = TIDE_ERR_UNSUPPORTED;
    }
    if (err != TIDE_OK)
        tide__tcp_fail_locked(stream, err, detail);
    tide__tcp_schedule(stream); /* With the lock, because the stream may be gone afterwards. */
    pthread_mutex_unlock(&stream->lock);
}

/* ---- Server ---- */

enum tide_err tide__tcp_ticket_issue(struct tide__tcp_listener *tcp_listener,
                                     struct tide__rpc_method *method, struct tide_buf *answer)
{
    const int64_t now_ms = tide_clock_mono_ms();
    struct ticket *ticket = NULL;
    enum tide_err err = TIDE_ERR_LIMIT;

    pthread_mutex_lock(&tcp_listener->lock);
    for (size_t i = 0; i < TICKETS_MAX && ticket == NULL; i++)
        if (tcp_listener->tickets[i].method == NULL || now_ms >= tcp_listener->tickets[i].until_ms)
            ticket = &tcp_listener->tickets[i];
    if (ticket != NULL)
        err = tide_random_bytes(ticket->bytes, TIDE__TICKET_BYTES, NULL);
    if (err == TIDE_OK) {
        ticket->method = method;
        ticket->until_ms = now_ms + TIDE__TICKET_MS;
        tide_buf_add(answer, ticket->bytes, TIDE__TICKET_BYTES);
        tide_buf_u32(answer, tcp_listener->port);
    }
    pthread_mutex_unlock(&tcp_listener->lock);
    return err;
}

/* Returns the method that the ticket opens, and makes the ticket invalid. NULL: it has never been
 * valid, or no longer is. */
static struct tide__rpc_method *use_ticket(struct tide__tcp_listener *tcp_listener,
                                           const uint8_t bytes[TIDE__TICKET_BYTES])
{
    const int64_t now_ms = tide_clock_mono_ms();
    struct tide__rpc_method *method = NULL;

    pthread_mutex_lock(&tcp_listener->lock);
    for (size_t i = 0; i < TICKETS_MAX; i++) {
        struct ticket *ticket = &tcp_listener->tickets[i];

        if (ticket->method != NULL && now_ms < ticket->until_ms &&
            CRYPTO_memcmp(ticket->bytes, bytes, TIDE__TICKET_BYTES) == 0) {
            method = ticket->method;
            ticket->method = NULL;
        }
    }
    pthread_mutex_unlock(&tcp_listener->lock);
    return method;
}

/* Counts a connection without a ticket. Returns false if there are too many. */
static bool greeting_begins(struct tide__tcp_listener *tcp_listener)
{
    bool fits;

    pthread_mutex_lock(&tcp_listener->lock);
    fits = tcp_listener->greeting < GREETING_MAX;
    tcp_listener->greeting += fits;
    pthread_mutex_unlock(&tcp_listener->lock);
    return fits;
}

static void greeting_ends(struct tide__tcp_listener *tcp_listener)
{
    pthread_mutex_lock(&tcp_listener->lock);
    tcp_listener->greeting--;
    pthread_mutex_unlock(&tcp_listener->lock);
}

bool tide__tcp_admit(struct tide__tcp_stream *stream, const uint8_t greeting[TIDE__GREETING_BYTES])
{
    struct tide__rpc_method *method =
        memcmp(greeting, magic, sizeof(magic)) == 0
            ? use_ticket(stream->tcp_listener, greeting + sizeof(magic))
            : NULL;
    const struct tide_rpc_streaming *streaming;

    if (method == NULL)
        return false;
    pthread_mutex_lock(&stream->lock);
    if (stream->state == TIDE__TCP_GREETING) {
        tide__tcp_opened_locked(stream);
        tide__tcp_ping_locked(stream,
                              stream->received_ms); /* Tells the client that the stream is open. */
    }
    pthread_mutex_unlock(&stream->lock);
    if (tide__rpc_method_begin(method)) {
        greeting_ends(stream->tcp_listener);
        stream->method = method;
        streaming = &method->streaming;
        stream->context = streaming->open(streaming->context, &stream->base, &stream->handler);
    }
    if (stream->context != NULL) {
        tide__rpc_count_stream(TIDE__RPC_SERVER, 1);
        return true;
    }
    tide__rpc_count_refused();
    stream->handler = NULL;
    stream->drops = true;
    tide_rpc_stream_finish(&stream->base,
                           stream->method == NULL ? tide__rpc_full_err(method) : TIDE_ERR_LIMIT,
                           "refused");
    return true;
}

/* Creates the stream for a new connection, and waits for its ticket. Returns false if there is no
 * memory. */
static bool accept_client(struct tide__tcp_listener *tcp_listener, int fd)
{
    struct tide__tcp_stream *stream = tide__tcp_new(tcp_listener->env);
    struct epoll_event event = {.events = EPOLLIN};
    const int one = 1;

    if (stream == NULL)
        return false;
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));
    stream->socket.fd = fd;
    stream->tcp_listener = tcp_listener;
    stream->state = TIDE__TCP_GREETING;
    if (tcp_listener->env->tls != NULL) {
        stream->state = TIDE__TCP_TLS_HANDSHAKE;
        stream->detects_tls = tcp_listener->env->detects_tls;
        stream->ssl = tide__rpc_tls_session(tcp_listener->env->tls, NULL);
    }
    stream->deadline_ms = tide_clock_mono_ms() + TIDE__TICKET_MS;
    streams_add(&tcp_listener->streams, stream);
    event.data.ptr = &stream->socket;
    if ((tcp_listener->env->tls != NULL &&
         (stream->ssl == NULL || SSL_set_fd(stream->ssl, fd) != 1)) ||
        epoll_ctl(stream->loop->epoll, EPOLL_CTL_ADD, fd, &event) != 0)
        tide_rpc_stream_cancel(&stream->base);
    tide__tcp_schedule(stream);
    return true;
}

/* Accepts all connections that wait. If the process has too many open files, they wait until the
 * next connection arrives. */
static void enter(struct tide__tcp_socket *socket, uint32_t events)
{
    struct tide__tcp_listener *tcp_listener = (struct tide__tcp_listener *)(void *)socket;
    int fd;

    (void)events;
    while ((fd = accept4(socket->fd, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK)) >= 0) {
        const bool fits = greeting_begins(tcp_listener);

        if (fits && accept_client(tcp_listener, fd))
            continue;
        (void)close(fd);
        if (fits)
            greeting_ends(tcp_listener);
    }
}

void tide__tcp_leave(struct tide__tcp_stream *stream)
{
    struct tide__tcp_listener *tcp_listener = stream->tcp_listener;

    if (stream->method != NULL)
        tide__rpc_method_end(stream->method);
    if (tcp_listener != NULL && stream->method == NULL)
        greeting_ends(tcp_listener);
    streams_remove(stream);
}

enum tide_err tide__tcp_listener_new(struct tide_rpc_env *env, const char *address,
                                     struct tide__tcp_listener **out, struct tide_diag *diag)
{
    struct tide__tcp_listener *tcp_listener = tide_mem_new(sizeof(*tcp_listener));
    struct epoll_event event = {.events = EPOLLIN | EPOLLET};
    char listen[256 + 8];
    const char *colon = strrchr(address, ':');
    enum tide_err err;

    if (tcp_listener == NULL)
        return TIDE_ERR_NO_MEMORY;
    tcp_listener->env = env;
    tcp_listener->socket = (struct tide__tcp_socket){.ready = enter, .fd = -1};
    tide__tcp_streams_init(&tcp_listener->streams);
    pthread_mutex_init(&tcp_listener->lock, NULL);
    snprintf(listen, sizeof(listen), "%.*s:%u", (int)(colon - address), address,
             (unsigned)env->tcp_port);
    err = tide_listen(listen, &tcp_listener->socket.fd, &tcp_listener->port, diag);
    if (err != TIDE_OK && env->tcp_port_optional) {
        tide_log(TIDE_LOG_INFO, "rpc",
                 "the default of cluster.tcp_port is in use; taking a free port", "address=%s",
                 listen);
        snprintf(listen, sizeof(listen), "%.*s:0", (int)(colon - address), address);
        err = tide_listen(listen, &tcp_listener->socket.fd, &tcp_listener->port, diag);
    }
    event.data.ptr = &tcp_listener->socket;
    if (err == TIDE_OK &&
        epoll_ctl(env->tcp->epoll, EPOLL_CTL_ADD, tcp_listener->socket.fd, &event) != 0)
        err = TIDE_ERR_NO_MEMORY;
    if (err != TIDE_OK) {
        tide__tcp_listener_free(tcp_listener);
        return err;
    }
    *out = tcp_listener;
    return TIDE_OK;
}

void tide__tcp_listener_shut(struct tide__tcp_listener *tcp_listener)
{
    if (tcp_listener == NULL || tcp_listener->socket.fd < 0)
        return;
    (void)epoll_ctl(tcp_listener->env->tcp->epoll, EPOLL_CTL_DEL, tcp_listener->socket.fd, NULL);
    /* The loop's thread may be accepting a connection. */
    tide__tcp_loop_wait(tcp_listener->env->tcp);
    (void)close(tcp_listener->socket.fd);
    tcp_listener->socket.fd = -1;
}

void tide__tcp_listener_cancel(struct tide__tcp_listener *tcp_listener)
{
    if (tcp_listener != NULL)
        tide__tcp_streams_cancel(&tcp_listener->streams);
}

void tide__tcp_listener_free(struct tide__tcp_listener *tcp_listener)
{
    if (tcp_listener == NULL)
        return;
    tide__tcp_listener_shut(tcp_listener);
    tide__tcp_streams_deinit(&tcp_listener->streams);
    pthread_mutex_destroy(&tcp_listener->lock);
    tide_mem_free(tcp_listener);
}
