/* Accepts the connections of a gRPC server, and bounds them. gRPC 1.51 does not: it stops accepting
 * permanently after one failure (CVE-2023-4785), takes any number of connections, and keeps a
 * header of any length (CVE-2023-33953). A connection is untrusted until one of its calls has been
 * admitted. The listener keeps a second descriptor of each socket, to watch it and to shut it down.
 */
#define _GNU_SOURCE /* accept4() */

#include "tcp/tcp_private.h"

#include "tide/base/listen.h"
#include "tide/base/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/tcp.h>
#include <netdb.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/timerfd.h>
#include <unistd.h>

/* More connections are closed at once. A process has only a few to each other one. */
#define CONNECTIONS_MAX 8192u
/* Most untrusted connections. A new one replaces the oldest, so that they keep no member out. */
#define UNTRUSTED_MAX 256u
#define UNTRUSTED_OF_ADDRESS_MAX 64u
/* An untrusted connection gets a strike at each tick at which gRPC has read this much of it since
 * the last strike, and is closed at the last one. The first ones are for members whose first
 * message is long, and is read before their call is handled. A pause of this process adds no
 * strike. All strikes together are more than a piece of a block, the longest first message, so a
 * member is not closed however slow this machine is. */
#define STRIKE_BYTES ((int64_t)512 << 10)
#define STRIKES_MAX 3
/* Time until the next tick: after untrusted bytes or a failed accept, and otherwise while there are
 * untrusted connections. */
#define TICK_MS 20
#define QUIET_TICK_MS 900
/* Number of connections accepted before the streams of the loop get their turn. */
#define ACCEPTS_AT_ONCE 64

struct connection {
    struct tide__tcp_socket socket; /* Must be the first member. */
    struct tide__rpc_listener *listener;
    struct connection *next; /* The next older one. */
    char address[TIDE__RPC_ADDRESS_BYTES];
    char port[8];
    bool is_untrusted;      /* False also once it is shut down. */
    bool awaits_first_byte; /* gRPC does not have it yet. For the loop's thread only. */
    int strikes;
    int64_t strike_bytes; /* What gRPC had read at the last strike. */
};

struct tide__rpc_listener {
    struct tide__tcp_socket socket; /* Must be the first member. */
    struct tide__tcp_socket timer;
    struct tide__tcp_loop *loop;
    void *acceptor, *plaintext_acceptor;
    atomic_bool is_shut; /* The acceptors may be gone. */

    pthread_mutex_t lock; /* Guards what follows, and is_untrusted of the connections. */
    struct connection *newest;
    uint32_t count;
    atomic_uint untrusted; /* Also read without the lock, to skip the search for a connection. */
};

static bool watch(const struct tide__rpc_listener *listener, int operation,
                  struct tide__tcp_socket *socket, uint32_t events)
{
    struct epoll_event event = {.events = events, .data.ptr = socket};

    return epoll_ctl(listener->loop->epoll, operation, socket->fd, &event) == 0;
}

/* Makes the timer tick within so many milliseconds, which are less than a second. */
static void tick_within(const struct tide__rpc_listener *listener, long ms)
{
    const struct itimerspec once = {.it_value.tv_nsec = ms * 1000000};
    struct itimerspec left;

    if (timerfd_gettime(listener->timer.fd, &left) != 0 || left.it_value.tv_nsec == 0 ||
        left.it_value.tv_nsec > once.it_value.tv_nsec)
        (void)timerfd_settime(listener->timer.fd, 0, &once, NULL);
}

/* ---- Connections ---- */

static void forget_untrusted_locked(struct connection *connection)
{
    if (connection->is_untrusted)
        atomic_fetch_sub(&connection->listener->untrusted, 1);
    connection->is_untrusted = false;
}

/* Makes gRPC and this listener notice the end of the connection, and close their descriptors. */
static void shut_locked(struct connection *connection)
{
    const struct sockaddr nowhere = {.sa_family = AF_UNSPEC};

    /* This resets the connection. After shutdown() gRPC would still read all that has arrived. */
    if (connect(connection->socket.fd, &nowhere, sizeof(nowhere)) != 0)
        (void)shutdown(connection->socket.fd, SHUT_RDWR);
    forget_untrusted_locked(connection);
}

static void connection_free(struct connection *connection)
{
    /* Closing alone does not end the watch while gRPC has its descriptor. */
    (void)watch(connection->listener, EPOLL_CTL_DEL, &connection->socket, 0);
    (void)close(connection->socket.fd);
    tide_mem_free(connection);
}

static void remove_connection(struct connection *connection)
{
    struct tide__rpc_listener *listener = connection->listener;
    struct connection **at = &listener->newest;

    pthread_mutex_lock(&listener->lock);
    while (*at != connection)
        at = &(*at)->next;
    *at = connection->next;
    listener->count--;
    forget_untrusted_locked(connection);
    pthread_mutex_unlock(&listener->lock);
    connection_free(connection);
}

/* Gives gRPC a second descriptor of a connection. The thread sanitizer does not see gRPC close a
 * descriptor, so it must not see that one being created. */
static void pass_on(struct connection *connection, void *acceptor)
{
    struct tide__rpc_listener *listener = connection->listener;
    const int copy =
        atomic_load(&listener->is_shut) ? -1 : fcntl(connection->socket.fd, F_DUPFD_CLOEXEC, 0);

    connection->awaits_first_byte = false;
    if (copy >= 0) {
        tide__rpc_acceptor_take(acceptor, listener->socket.fd, copy);
        return;
    }
    pthread_mutex_lock(&listener->lock);
    shut_locked(connection);
    pthread_mutex_unlock(&listener->lock);
}

/* Called when bytes arrive on an untrusted connection, and when a connection ends. */
static void on_connection(struct tide__tcp_socket *socket, uint32_t events)
{
    struct connection *connection = (struct connection *)(void *)socket;
    struct tide__rpc_listener *listener = connection->listener;
    bool is_untrusted, is_tls;

    if (events != EPOLLIN) {
        remove_connection(connection);
        return;
    }
    if (connection->awaits_first_byte && tide__rpc_tls_detect(socket->fd, &is_tls))
        pass_on(connection, is_tls ? listener->acceptor : listener->plaintext_acceptor);
    pthread_mutex_lock(&listener->lock);
    is_untrusted = connection->is_untrusted;
    pthread_mutex_unlock(&listener->lock);
    if (is_untrusted)
        tick_within(listener, TICK_MS);
    else
        (void)watch(listener, EPOLL_CTL_MOD, socket, EPOLLRDHUP);
}

/* Makes room for another untrusted connection of this address. */
static void evict_locked(struct tide__rpc_listener *listener, const char *address)
{
    struct connection *oldest = NULL, *oldest_of_address = NULL;
    uint32_t of_address = 0;

    for (struct connection *at = listener->newest; at != NULL; at = at->next) {
        if (!at->is_untrusted)
            continue;
        oldest = at;
        if (strcmp(at->address, address) == 0) {
            oldest_of_address = at;
            of_address++;
        }
    }
    if (of_address >= UNTRUSTED_OF_ADDRESS_MAX)
        shut_locked(oldest_of_address);
    else if (oldest != NULL && atomic_load(&listener->untrusted) >= UNTRUSTED_MAX)
        shut_locked(oldest);
}

/* Writes address and port as gRPC does: IPv4 without the prefix of IPv6, and no scope. */
static bool name_peer(struct connection *connection, const struct sockaddr *peer, socklen_t len)
{
    static const char mapped[] = "::ffff:";
    char host[NI_MAXHOST];
    const char *address = host;

    if (getnameinfo(peer, len, host, sizeof(host), connection->port, sizeof(connection->port),
                    NI_NUMERICHOST | NI_NUMERICSERV) != 0)
        return false;
    if (strncmp(host, mapped, strlen(mapped)) == 0 && strchr(host, '.') != NULL)
        address += strlen(mapped);
    snprintf(connection->address, sizeof(connection->address), "%.*s", (int)strcspn(address, "%"),
             address);
    return true;
}

/* Starts to watch a new connection, and then owns fd. Returns false if it must be closed. */
static bool add(struct tide__rpc_listener *listener, int fd, const struct sockaddr *peer,
                socklen_t peer_len)
{
    struct connection *connection = tide_mem_new(sizeof(*connection));
    bool fits;

    if (connection == NULL)
        return false;
    connection->listener = listener;
    connection->socket = (struct tide__tcp_socket){on_connection, fd};
    connection->is_untrusted = true;
    pthread_mutex_lock(&listener->lock);
    fits = listener->count < CONNECTIONS_MAX && name_peer(connection, peer, peer_len) &&
           watch(listener, EPOLL_CTL_ADD, &connection->socket, EPOLLIN | EPOLLRDHUP | EPOLLET);
    if (fits) {
        evict_locked(listener, connection->address);
        connection->next = listener->newest;
        listener->newest = connection;
        listener->count++;
        atomic_fetch_add(&listener->untrusted, 1);
    }
    pthread_mutex_unlock(&listener->lock);
    if (!fits)
        tide_mem_free(connection);
    else if (listener->plaintext_acceptor != NULL)
        connection->awaits_first_byte = true;
    else
        pass_on(connection, listener->acceptor);
    return fits;
}

void tide__rpc_listener_trust(struct tide__rpc_listener *listener, grpc_call *call)
{
    char address[TIDE__RPC_ADDRESS_BYTES], port[8];

    if (atomic_load(&listener->untrusted) == 0)
        return;
    tide__rpc_peer(call, address, port);
    pthread_mutex_lock(&listener->lock);
    for (struct connection *at = listener->newest; at != NULL; at = at->next)
        if (at->is_untrusted && strcmp(at->port, port) == 0 && strcmp(at->address, address) == 0)
            forget_untrusted_locked(at);
    pthread_mutex_unlock(&listener->lock);
}

/* ---- Events; on the loop's thread ---- */

/* Sets what gRPC sets for the sockets that it accepts itself. */
static void set_options(int fd)
{
    const int one = 1, timeout_ms = TIDE__RPC_KEEPALIVE_TIMEOUT_MS;

    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));
    (void)setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &timeout_ms, sizeof(timeout_ms));
}

static void on_client(struct tide__tcp_socket *socket, uint32_t events)
{
    struct tide__rpc_listener *listener = (struct tide__rpc_listener *)(void *)socket;

    (void)events;
    tick_within(listener, TICK_MS);
    for (int i = 0; i < ACCEPTS_AT_ONCE; i++) {
        struct sockaddr_storage peer;
        socklen_t len = sizeof(peer);
        const int fd =
            accept4(socket->fd, (struct sockaddr *)&peer, &len, SOCK_CLOEXEC | SOCK_NONBLOCK);

        if (fd < 0) {
            /* Without free descriptors the event would fire all the time. The timer tries again. */
            if (errno != EAGAIN && errno != EINTR && errno != ECONNABORTED)
                (void)watch(listener, EPOLL_CTL_MOD, socket, 0);
            return;
        }
        set_options(fd);
        if (!add(listener, fd, (struct sockaddr *)&peer, len))
            (void)close(fd);
    }
}

/* Returns how many bytes gRPC has read from a socket. */
static int64_t bytes_read(int fd)
{
    struct tcp_info info = {0};
    socklen_t len = sizeof(info);
    int unread = 0;

    (void)ioctl(fd, FIONREAD, &unread);
    (void)getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len);
    return (int64_t)info.tcpi_bytes_received - unread;
}

static void on_tick(struct tide__tcp_socket *timer, uint32_t events)
{
    struct tide__rpc_listener *listener =
        (struct tide__rpc_listener *)(void *)((char *)timer -
                                              offsetof(struct tide__rpc_listener, timer));
    uint64_t ticks;

    (void)events;
    (void)!read(timer->fd, &ticks, sizeof(ticks));
    (void)watch(listener, EPOLL_CTL_MOD, &listener->socket, EPOLLIN);
    pthread_mutex_lock(&listener->lock);
    for (struct connection *at = listener->newest; at != NULL; at = at->next) {
        const int64_t bytes = at->is_untrusted ? bytes_read(at->socket.fd) : 0;

        if (bytes - at->strike_bytes < STRIKE_BYTES)
            continue;
        at->strike_bytes = bytes;
        if (++at->strikes == STRIKES_MAX)
            shut_locked(at);
    }
    pthread_mutex_unlock(&listener->lock);
    if (atomic_load(&listener->untrusted) > 0)
        tick_within(listener, QUIET_TICK_MS);
}

/* ---- Starting and stopping ---- */

enum tide_err tide__rpc_listener_new(struct tide_rpc_env *env, const char *address, uint16_t *port,
                                     struct tide__rpc_listener **out, struct tide_diag *diag)
{
    struct tide__rpc_listener *listener = tide_mem_new(sizeof(*listener));
    enum tide_err err;

    if (listener == NULL)
        return tide_diag_err(diag, TIDE_ERR_NO_MEMORY, "no memory to listen on %s", address);
    listener->loop = env->tcp;
    listener->socket = (struct tide__tcp_socket){on_client, -1};
    listener->timer = (struct tide__tcp_socket){
        on_tick, timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK)};
    pthread_mutex_init(&listener->lock, NULL);
    err = listener->timer.fd >= 0 ? tide_listen(address, &listener->socket.fd, port, diag)
                                  : tide_diag_err(diag, TIDE_ERR_IO, "cannot listen on %s: %s",
                                                  address, strerror(errno));
    if (err == TIDE_OK)
        *out = listener;
    else
        tide__rpc_listener_free(listener);
    return err == TIDE_ERR_BUSY ? TIDE_ERR_IO : err;
}

enum tide_err tide__rpc_listener_start(struct tide__rpc_listener *listener, void *acceptor,
                                       void *plaintext_acceptor)
{
    listener->acceptor = acceptor;
    listener->plaintext_acceptor = plaintext_acceptor;
    return watch(listener, EPOLL_CTL_ADD, &listener->timer, EPOLLIN) &&
                   watch(listener, EPOLL_CTL_ADD, &listener->socket, EPOLLIN)
               ? TIDE_OK
               : TIDE_ERR_NO_MEMORY;
}

void tide__rpc_listener_shut(struct tide__rpc_listener *listener)
{
    if (listener->socket.fd < 0)
        return;
    atomic_store(&listener->is_shut, true);
    (void)watch(listener, EPOLL_CTL_DEL, &listener->socket, 0);
    (void)watch(listener, EPOLL_CTL_DEL, &listener->timer, 0);
    tide__tcp_loop_wait(listener->loop); /* Its thread may be accepting a connection. */
    (void)close(listener->socket.fd);
    listener->socket.fd = -1;
}

void tide__rpc_listener_free(struct tide__rpc_listener *listener)
{
    if (listener == NULL)
        return;
    tide__rpc_listener_shut(listener);
    pthread_mutex_lock(&listener->lock);
    for (struct connection *at = listener->newest; at != NULL; at = at->next)
        (void)watch(listener, EPOLL_CTL_DEL, &at->socket, 0);
    pthread_mutex_unlock(&listener->lock);
    tide__tcp_loop_wait(listener->loop); /* Its thread may be in on_connection(). */
    for (struct connection *at = listener->newest, *next; at != NULL; at = next) {
        next = at->next;
        connection_free(at);
    }
    if (listener->timer.fd >= 0)
        (void)close(listener->timer.fd);
    pthread_mutex_destroy(&listener->lock);
    tide_mem_free(listener);
}
