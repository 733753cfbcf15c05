#include "event_loop_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sched.h>
#include <sys/socket.h>
#include <unistd.h>

/* Intervals in which timeouts are checked: while a request is in progress, and otherwise. */
#define TICK_MS 100
#define QUIET_TICK_MS 1000
/* Number of connections accepted before existing ones get their turn. */
#define ACCEPTS_AT_ONCE 64
/* Refused connections are logged at most once in this time. */
#define LOG_INTERVAL_MS 60000
/* A process with less memory than this gives each connection a receive buffer of a fixed size,
 * which the kernel doubles for its own data. A connection still carries some MB a second over a
 * round trip of 50 ms. */
#define SMALL_PROCESS_BYTES ((uint64_t)2 << 30)
#define SMALL_RECEIVE_BUFFER_BYTES (208 << 10)

/* Sets the interval of the ticks. Returns false, and leaves the old one, if there is no memory. */
static bool tick_each(struct tide__http_loop *loop, int interval_ms)
{
    const struct timeval interval = {interval_ms / 1000, interval_ms % 1000 * 1000L};

    if (loop->tick_ms != interval_ms && event_add(loop->ticks, &interval) != 0)
        return false;
    loop->tick_ms = interval_ms;
    return true;
}

/* ---- Rings ---- */

static void ring_init(struct tide__http_link *head)
{
    head->prev = head->next = head;
}

void tide__http_loop_enter(struct tide__http_conn *conn, enum tide__http_phase phase)
{
    struct tide__http_link *link = &conn->link;
    struct tide__http_link *ring = phase == TIDE__HTTP_IDLE ? &conn->loop->idle : &conn->loop->busy;

    if (link->next != NULL) {
        link->prev->next = link->next;
        link->next->prev = link->prev;
    }
    link->prev = ring->prev;
    link->next = ring;
    ring->prev->next = link;
    ring->prev = link;
    conn->phase = phase;
    conn->since_ms = tide_clock_mono_ms();
    if (phase != TIDE__HTTP_IDLE)
        (void)tick_each(conn->loop, TICK_MS);
}

/* ---- New clients ---- */

/* Returns the part of an address that limits apply to. For IPv6 this is the network, because one
 * machine may use all its addresses. */
static struct tide_slice address_of(const struct sockaddr_storage *peer)
{
    const struct sockaddr_in *in = (const struct sockaddr_in *)(const void *)peer;
    const struct sockaddr_in6 *in6 = (const struct sockaddr_in6 *)(const void *)peer;

    if (peer->ss_family == AF_INET)
        return (struct tide_slice){(const uint8_t *)&in->sin_addr, 4};
    if (peer->ss_family != AF_INET6)
        return (struct tide_slice){NULL, 0};
    if (IN6_IS_ADDR_V4MAPPED(&in6->sin6_addr))
        return (struct tide_slice){in6->sin6_addr.s6_addr + 12, 4};
    return (struct tide_slice){in6->sin6_addr.s6_addr, 8};
}

static void log_refused(struct tide_http_server *server, const char *message)
{
    tide_metric_add(&tide__http_connections_refused, 1);
    if (tide_log_is_due(&server->refusals, LOG_INTERVAL_MS))
        tide_log(TIDE_LOG_WARN, "http", message, "connections=%u connections_max=%u",
                 atomic_load_explicit(&server->connections, memory_order_relaxed),
                 server->options.connections_max);
}

/* Counts a new connection. Returns false if it exceeds a limit. */
static bool admit(struct tide_http_server *server, uint32_t address)
{
    const uint32_t max = server->options.connections_max;
    const uint32_t of_address =
        atomic_fetch_add_explicit(&server->addresses[address], 1, memory_order_relaxed);
    const uint32_t all = atomic_fetch_add_explicit(&server->connections, 1, memory_order_relaxed);

    if (all < max && of_address < max - max / 4)
        return true;
    log_refused(server,
                all >= max
                    ? "refused a connection: http.max_connections is reached"
                    : "refused a connection: one client may use only 75% of http.max_connections");
    atomic_fetch_sub_explicit(&server->addresses[address], 1, memory_order_relaxed);
    atomic_fetch_sub_explicit(&server->connections, 1, memory_order_relaxed);
    return false;
}

/* The kernel lets the receive buffer of a fast sender grow to 6 MiB. Control groups of version 2
 * charge it to the container, where the memory budget does not see it. So a few large requests
 * could get a small process killed. */
static void limit_receive_buffer(int fd)
{
    const uint64_t capacity = tide_memory_budget_stats().capacity_bytes;
    const int bytes = SMALL_RECEIVE_BUFFER_BYTES;

    if (capacity != 0 && capacity < SMALL_PROCESS_BYTES)
        setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &bytes, sizeof(bytes));
}

static bool set_options(int fd)
{
    int one = 1;

    limit_receive_buffer(fd);
    /* Responses are sent whole, so waiting to fill a packet would only delay them. */
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));
    return fcntl(fd, F_SETFD, FD_CLOEXEC) == 0 && fcntl(fd, F_SETFL, O_NONBLOCK) == 0;
}

/* Starts or stops accepting connections on all listeners. */
static void set_accepting(struct tide__http_loop *loop, bool wanted)
{
    loop->accepting = wanted;
    for (int i = 0; i < TIDE__HTTP_LISTENERS; i++) {
        if (loop->accepts[i] != NULL && !wanted)
            event_del(loop->accepts[i]);
        else if (loop->accepts[i] != NULL && event_add(loop->accepts[i], NULL) != 0)
            loop->accepting = false;
    }
}

static void on_client(evutil_socket_t listener, short what, void *context)
{
    struct tide__http_loop *loop = context;
    const bool is_grpc = listener == loop->server->listeners[TIDE__HTTP_LISTENER_GRPC];

    (void)what;
    for (int i = 0; i < ACCEPTS_AT_ONCE; i++) {
        struct sockaddr_storage peer = {0};
        socklen_t peer_len = sizeof(peer);
        const int fd = accept(listener, (struct sockaddr *)&peer, &peer_len);
        uint32_t address;

        if (fd < 0) {
            if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM) {
                log_refused(loop->server,
                            "cannot accept connections: no file descriptors are left");
                /* Otherwise the event would fire all the time. The next tick adds it again. */
                set_accepting(loop, false);
                (void)tick_each(loop, TICK_MS);
            }
            return;
        }
        address = tide__http_quota_bucket(address_of(&peer));
        if (!set_options(fd) || !admit(loop->server, address))
            close(fd);
        else if (!tide__http_conn_open(loop, fd, (struct sockaddr *)&peer, address, is_grpc))
            return;
    }
}

/* ---- Timeouts ---- */

static void check_all(struct tide__http_link *ring, int64_t now_ms)
{
    for (struct tide__http_link *at = ring->next, *next; at != ring; at = next) {
        next = at->next;
        tide__http_conn_check((struct tide__http_conn *)at, now_ms);
    }
}

static void close_all(struct tide__http_link *ring)
{
    for (struct tide__http_link *at = ring->next, *next; at != ring; at = next) {
        next = at->next;
        tide__http_conn_close((struct tide__http_conn *)at);
    }
}

/* The ring is sorted by time. */
static void close_idle(struct tide__http_loop *loop, int64_t now_ms)
{
    const int64_t timeout_ms = (int64_t)loop->server->options.idle_timeout_s * 1000;

    while (loop->idle.next != &loop->idle) {
        struct tide__http_conn *conn = (struct tide__http_conn *)loop->idle.next;

        if (now_ms - conn->since_ms <= timeout_ms)
            return;
        tide__http_conn_close(conn);
    }
}

static void on_tick(evutil_socket_t fd, short what, void *context)
{
    struct tide__http_loop *loop = context;
    struct tide_http_server *server = loop->server;
    const int64_t now_ms = tide_clock_mono_ms();

    (void)fd;
    (void)what;
    if (!loop->accepting &&
        atomic_load_explicit(&server->draining_since_ms, memory_order_relaxed) == 0)
        set_accepting(loop, true);
    close_idle(loop, now_ms);
    check_all(&loop->busy, now_ms);
    tide__http_pool_expire(server);
    if (loop->accepting && loop->busy.next == &loop->busy)
        (void)tick_each(loop, QUIET_TICK_MS);
}

/* ---- Signals from handlers ---- */

void tide__http_loop_poke(struct tide__http_loop *loop)
{
    /* If the pipe is full, the loop will wake up anyway. */
    (void)!write(loop->wake_fds[1], "", 1);
}

/* Puts an exchange on the list of its loop. Returns whether the loop must be poked, because the
 * list was empty. */
static bool list_add(struct tide_http_exchange *x)
{
    struct tide__http_loop *loop = x->loop;
    bool was_empty;

    pthread_mutex_lock(&loop->lock);
    was_empty = loop->woken == NULL;
    if (!x->woken) {
        x->woken = true;
        x->woken_next = NULL;
        if (was_empty)
            loop->woken = x;
        else
            loop->woken_last->woken_next = x;
        loop->woken_last = x;
    }
    pthread_mutex_unlock(&loop->lock);
    return was_empty;
}

void tide__http_loop_wake(struct tide_http_exchange *x)
{
    if (list_add(x))
        tide__http_loop_poke(x->loop);
}

void tide__http_loop_wake_unlock(struct tide_http_exchange *x)
{
    struct tide__http_loop *loop = x->loop;
    const bool pokes = list_add(x);

    if (pokes)
        atomic_fetch_add_explicit(&loop->pokes, 1, memory_order_relaxed);
    pthread_mutex_unlock(&x->lock); /* From here on x may have been freed. */
    if (!pokes)
        return;
    tide__http_loop_poke(loop);
    atomic_fetch_sub_explicit(&loop->pokes, 1, memory_order_release);
}

static struct tide_http_exchange *next_woken(struct tide__http_loop *loop)
{
    struct tide_http_exchange *x;

    pthread_mutex_lock(&loop->lock);
    x = loop->woken;
    if (x != NULL) {
        loop->woken = x->woken_next;
        x->woken = false;
    }
    pthread_mutex_unlock(&loop->lock);
    return x;
}

/* Returns whether the handler is done with x, and x is not on the list of woken exchanges. */
static bool is_last(struct tide__http_loop *loop, struct tide_http_exchange *x)
{
    bool last;

    pthread_mutex_lock(&x->lock);
    last = x->state == TIDE__HTTP_RESPONDED || x->state == TIDE__HTTP_LOGGED_IN || x->ended;
    pthread_mutex_lock(&loop->lock);
    last = last && !x->woken;
    pthread_mutex_unlock(&loop->lock);
    pthread_mutex_unlock(&x->lock);
    return last;
}

static void stop_if_requested(struct tide__http_loop *loop)
{
    struct tide_http_server *server = loop->server;

    if (atomic_load_explicit(&server->draining_since_ms, memory_order_relaxed) == 0)
        return;
    set_accepting(loop, false);
    if (atomic_load_explicit(&server->closing, memory_order_relaxed))
        close_all(&loop->busy);
    if (atomic_load_explicit(&server->ending, memory_order_relaxed)) {
        close_all(&loop->idle);
        event_base_loopbreak(loop->base);
    }
}

static void on_wake(evutil_socket_t fd, short what, void *context)
{
    struct tide__http_loop *loop = context;
    struct tide_http_exchange *x;
    char bytes[64];

    (void)what;
    (void)!read(fd, bytes, sizeof(bytes));
    while ((x = next_woken(loop)) != NULL)
        tide__http_conn_woken(x, is_last(loop, x));
    stop_if_requested(loop);
}

/* ---- Starting and stopping ---- */

static void *loop_main(void *context)
{
    struct tide__http_loop *loop = context;

    event_base_dispatch(loop->base);
    return NULL;
}

/* Libevent needs no locks, because only one thread uses the base. */
static struct event_base *new_base(void)
{
    struct event_config *config = event_config_new();
    struct event_base *base = NULL;

    /* After each event with a low priority, the loop looks for others that have arrived. */
    if (config != NULL && event_config_set_flag(config, EVENT_BASE_FLAG_NOLOCK) == 0 &&
        event_config_set_max_dispatch_interval(config, NULL, 1, TIDE__HTTP_PRIORITY_LOW) == 0)
        base = event_base_new_with_config(config);
    if (config != NULL)
        event_config_free(config);
    if (base == NULL || event_base_priority_init(base, TIDE__HTTP_PRIORITIES) == 0)
        return base;
    event_base_free(base);
    return NULL;
}

static bool open_pipe(int fds[2])
{
    if (pipe(fds) != 0) {
        fds[0] = fds[1] = -1;
        return false;
    }
    for (int i = 0; i < 2; i++)
        if (fcntl(fds[i], F_SETFD, FD_CLOEXEC) != 0 || fcntl(fds[i], F_SETFL, O_NONBLOCK) != 0)
            return false;
    return true;
}

enum tide_err tide__http_loop_start(struct tide__http_loop *loop, struct tide_http_server *server)
{
    loop->server = server;
    ring_init(&loop->idle);
    ring_init(&loop->busy);
    pthread_mutex_init(&loop->lock, NULL);
    loop->scratch = tide_mem_alloc(TIDE__HTTP_SCRATCH_BYTES);
    loop->base = new_base();
    if (!open_pipe(loop->wake_fds) || loop->scratch == NULL || loop->base == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (int i = 0; i < TIDE__HTTP_LISTENERS; i++) {
        if (server->listeners[i] < 0)
            continue;
        loop->accepts[i] =
            event_new(loop->base, server->listeners[i], EV_READ | EV_PERSIST, on_client, loop);
        if (loop->accepts[i] == NULL)
            return TIDE_ERR_NO_MEMORY;
    }
    set_accepting(loop, true);
    loop->wakes = event_new(loop->base, loop->wake_fds[0], EV_READ | EV_PERSIST, on_wake, loop);
    loop->ticks = event_new(loop->base, -1, EV_PERSIST, on_tick, loop);
    if (!loop->accepting || loop->wakes == NULL || loop->ticks == NULL ||
        event_add(loop->wakes, NULL) != 0 || !tick_each(loop, TICK_MS))
        return TIDE_ERR_NO_MEMORY;
    if (pthread_create(&loop->thread, NULL, loop_main, loop) != 0)
        return TIDE_ERR_NO_MEMORY;
    loop->runs = true;
    return TIDE_OK;
}

static void free_event(struct event *event)
{
    if (event != NULL)
        event_free(event);
}

void tide__http_loop_stop(struct tide__http_loop *loop)
{
    if (loop->server == NULL) /* The loop was never started. */
        return;
    if (loop->runs)
        pthread_join(loop->thread, NULL);
    while (atomic_load_explicit(&loop->pokes, memory_order_acquire) > 0)
        sched_yield(); /* A handler whose exchange has ended is still in tide__http_loop_poke(). */
    for (int i = 0; i < TIDE__HTTP_LISTENERS; i++)
        free_event(loop->accepts[i]);
    free_event(loop->wakes);
    free_event(loop->ticks);
    if (loop->base != NULL)
        event_base_free(loop->base);
    for (int i = 0; i < 2; i++)
        if (loop->wake_fds[i] >= 0)
            close(loop->wake_fds[i]);
    tide_mem_free(loop->scratch);
    pthread_mutex_destroy(&loop->lock);
}
