/* Handles one connection: reads its requests of HTTP/1.1, one at a time, and passes them to their
 * pools. http2.c takes over connections for gRPC after their handshake. */
#include "event_loop_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#include <unistd.h>

/* A refused body is read and discarded up to this size, so that the connection can be used
 * again. */
#define DISCARD_BYTES_MAX ((size_t)1 << 20)
/* Maximum number of bytes that a client may send ahead while its previous request is running. */
#define AHEAD_BYTES_MAX ((size_t)16 << 10)
/* Number of reads from one connection before others get their turn. */
#define READS_AT_ONCE 8
/* Maximum number of bytes of a body in one read. Memory for them is reserved first. */
#define BODY_BYTES_AT_ONCE ((size_t)128 << 10)
/* How long a client has to notice that the connection is ending. */
#define LINGER_MS 2000
/* A handler learns only after this time that its client has disconnected, because most respond
 * sooner. */
#define DISCONNECT_MS 100
/* A client has this much time for the handshake of TLS. */
#define HANDSHAKE_MS 10000

/* ---- Responses ---- */

/* Reads what TLS has received already, because the socket will not report it. */
static void read_rest(struct tide__http_conn *conn)
{
    if (conn->tls != NULL && conn->reads && tide__http_tls_has_more(conn))
        event_active(&conn->readable, EV_READ, 0);
}

static void watch_reads(struct tide__http_conn *conn, bool wanted)
{
    if (conn->reads == wanted || conn->ended)
        return;
    if (wanted)
        event_add(&conn->readable, NULL);
    else
        event_del(&conn->readable);
    conn->reads = wanted;
    read_rest(conn);
}

/* Returns whether the bytes that the client sends have to wait. */
static bool is_waiting(const struct tide__http_conn *conn)
{
    return conn->phase == TIDE__HTTP_RESPONSE || conn->phase == TIDE__HTTP_LOGIN ||
           conn->phase == TIDE__HTTP_TURN;
}

static void end_reads(struct tide__http_conn *conn)
{
    watch_reads(conn, false);
    conn->ended = true;
}

/* Closes the socket. The caller must call settle() in the end. */
static void cut(struct tide__http_conn *conn)
{
    if (conn->phase == TIDE__HTTP_CLOSED)
        return;
    end_reads(conn);
    if (conn->blocked)
        event_del(&conn->writable);
    conn->blocked = false;
    tide__http2_close(conn);
    tide__http_io_close(conn);
    tide__http_loop_enter(conn, TIDE__HTTP_CLOSED);
    if (conn->x != NULL && conn->x->dispatched) {
        tide__http_exchange_disconnected(conn->x);
    } else if (conn->x != NULL) {
        tide__http_exchange_free(conn->x);
        conn->x = NULL;
    }
}

/* Sends nothing more, and waits until the client has noticed. */
static void linger(struct tide__http_conn *conn)
{
    tide__http_io_end(conn);
    tide__http_loop_enter(conn, TIDE__HTTP_LINGER);
    watch_reads(conn, true);
}

/* Ends the exchange: continues with the next request, or ends the connection. */
static void finish(struct tide__http_conn *conn)
{
    const bool closes =
        conn->x->closes || (conn->ended && conn->in.len == 0) ||
        atomic_load_explicit(&conn->loop->server->draining_since_ms, memory_order_relaxed) > 0;

    tide__http_exchange_free(conn->x);
    conn->x = NULL;
    if (!closes) {
        tide__http_loop_enter(conn, TIDE__HTTP_IDLE);
        watch_reads(conn, true);
        return;
    }
    if (conn->ended) {
        cut(conn);
        return;
    }
    linger(conn);
}

static void send_on(struct tide__http_conn *conn)
{
    switch (tide__http_send(conn)) {
    case TIDE__HTTP_SENT_BROKEN:
        cut(conn);
        break;
    case TIDE__HTTP_SENT_ALL:
        if (!conn->x->dispatched)
            finish(conn);
        break;
    default:
        break;
    }
}

static void respond_refusal(struct tide__http_conn *conn)
{
    tide__http_loop_enter(conn, TIDE__HTTP_RESPONSE);
    tide__http_respond_refusal(conn->x);
    send_on(conn);
}

/* Refuses a malformed or incomplete request, and ends the connection. */
static void reject(struct tide__http_conn *conn, int status, const char *why)
{
    if (conn->x == NULL) {
        conn->x = tide__http_exchange_new(conn, (struct tide_slice){NULL, 0});
        if (conn->x == NULL) {
            cut(conn);
            return;
        }
    }
    conn->x->refused = 0;
    conn->x->why.len = 0;
    conn->x->closes = true;
    tide__http_refuse(conn->x, status, "%s", why);
    respond_refusal(conn);
}

/* ---- Requests ---- */

/* Passes a complete request to its pool, or responds to it if it was refused. */
static void dispatch(struct tide__http_conn *conn)
{
    if (tide__http_request_queue(conn->x))
        tide__http_loop_enter(conn, TIDE__HTTP_RESPONSE);
    else
        respond_refusal(conn);
}

static void begin_body(struct tide__http_conn *conn)
{
    struct tide_http_exchange *x = conn->x;

    tide__http_loop_enter(conn, TIDE__HTTP_BODY);
    if (!x->head.is_chunked && x->body_left == 0) {
        dispatch(conn);
    } else if (x->refused != 0 && (x->body_left > DISCARD_BYTES_MAX || x->head.expects_continue)) {
        /* Short bodies are read first, so that the connection can be used again. */
        x->closes = true;
        respond_refusal(conn);
    } else if (x->head.expects_continue && !x->head.is_1_0 && !tide__http_send_continue(conn)) {
        cut(conn);
    }
}

/* Receives the body of a request whose sender is known, as soon as it has its turn. */
static void receive(struct tide__http_conn *conn)
{
    tide__http_request_check(conn->x);
    if (tide__http_turn_take(conn->x, conn->x->started_ms))
        begin_body(conn);
    else
        tide__http_loop_enter(conn, TIDE__HTTP_TURN);
}

/* Begins an exchange when the head of a request is complete. */
static void begin(struct tide__http_conn *conn, struct tide_slice text)
{
    struct tide_http_exchange *x =
        tide__http_tls_admits(conn) ? tide__http_exchange_new(conn, text) : NULL;
    struct tide_diag diag = {""};
    int status;

    if (x == NULL) {
        cut(conn);
        return;
    }
    conn->x = x;
    if (conn->phase == TIDE__HTTP_HEAD)
        x->started_ms = conn->since_ms;
    status = tide__http_head_parse(tide__http_exchange_text(x), &x->head, &diag);
    if (status != 0) {
        reject(conn, status, diag.text);
        return;
    }
    x->closes = !x->head.keeps_alive;
    x->body_left = x->head.body_bytes;
    tide__http_route(x);
    /* The credentials are checked before anything else of the request is read. */
    if (!tide__http_identify(x) && tide__http_request_log_in(x))
        tide__http_loop_enter(conn, TIDE__HTTP_LOGIN);
    else
        receive(conn);
}

/* Takes a request head from the beginning of bytes. Returns its length, or 0 if it is
 * incomplete. */
static size_t take_head(struct tide__http_conn *conn, struct tide_slice bytes)
{
    const size_t len = tide__http_head_end(bytes, &conn->seen);

    if (len > TIDE__HTTP_HEAD_BYTES_MAX || (len == 0 && bytes.len > TIDE__HTTP_HEAD_BYTES_MAX)) {
        const bool in_line = memchr(bytes.ptr, '\n', TIDE__HTTP_HEAD_BYTES_MAX) == NULL;

        reject(conn, in_line ? 414 : 431,
               in_line ? "the request line is longer than 1 MiB: send the parameters with POST"
                       : "the request head is longer than 1 MiB");
        return bytes.len;
    }
    if (len > 0) {
        conn->seen = 0;
        begin(conn, (struct tide_slice){bytes.ptr, len});
    } else if (conn->phase == TIDE__HTTP_IDLE) {
        tide__http_loop_enter(conn, TIDE__HTTP_HEAD);
    }
    return len;
}

static size_t take_chunks(struct tide__http_conn *conn, struct tide_slice bytes)
{
    struct tide_http_exchange *x = conn->x;
    struct tide_slice data;
    size_t used;

    switch (tide__http_chunks_next(&x->chunks, bytes, &used, &data)) {
    case TIDE__HTTP_CHUNK_DATA:
        tide__http_body_add(x, data);
        break;
    case TIDE__HTTP_CHUNK_END:
        dispatch(conn);
        break;
    case TIDE__HTTP_CHUNK_BAD:
        reject(conn, 400, "malformed chunk in the request body");
        return bytes.len;
    default:
        break;
    }
    return used;
}

/* Takes a part of the body from the beginning of bytes. Returns its length. */
static size_t take_body(struct tide__http_conn *conn, struct tide_slice bytes)
{
    struct tide_http_exchange *x = conn->x;
    size_t used;

    TIDE_ASSERT(x != NULL);
    if (x->head.is_chunked) {
        used = take_chunks(conn, bytes);
    } else {
        used = bytes.len < x->body_left ? bytes.len : (size_t)x->body_left;
        tide__http_body_add(x, (struct tide_slice){bytes.ptr, used});
        x->body_left -= used;
        if (x->body_left == 0)
            dispatch(conn);
    }
    if (conn->phase == TIDE__HTTP_BODY && x->discarded > DISCARD_BYTES_MAX) {
        x->closes = true;
        respond_refusal(conn);
    }
    return used;
}

/* Processes received bytes until a handler must respond. Returns how many were used. */
static size_t take(struct tide__http_conn *conn, struct tide_slice bytes)
{
    size_t used = 0;

    while (used < bytes.len) {
        const struct tide_slice rest = {bytes.ptr + used, bytes.len - used};
        size_t now;

        switch (conn->phase) {
        case TIDE__HTTP_IDLE: /* Some clients send an empty line after a body. */
            now = rest.ptr[0] == '\r' || rest.ptr[0] == '\n' ? 1 : take_head(conn, rest);
            break;
        case TIDE__HTTP_HEAD:
            now = take_head(conn, rest);
            break;
        case TIDE__HTTP_BODY:
            now = take_body(conn, rest);
            break;
        case TIDE__HTTP_LOGIN:
        case TIDE__HTTP_TURN:
        case TIDE__HTTP_RESPONSE:
            return used;
        default:
            return bytes.len;
        }
        if (now == 0)
            return used;
        used += now;
    }
    return used;
}

/* ---- Reading ---- */

/* Processes bytes that were kept from earlier reads. */
static void take_kept(struct tide__http_conn *conn)
{
    const size_t used = conn->in.len > 0 ? take(conn, tide_buf_view(&conn->in)) : 0;

    if (used < conn->in.len) {
        memmove(conn->in.ptr, conn->in.ptr + used, conn->in.len - used);
        conn->in.len -= used;
    } else {
        tide_buf_deinit(&conn->in);
        tide__http_reservation_release(&conn->reservation);
    }
    /* The rest of the request will never arrive. */
    if (conn->ended && !is_waiting(conn))
        cut(conn);
}

/* Goes on reading a request that has waited for a login or for its turn. */
static void read_on(struct tide__http_conn *conn)
{
    take_kept(conn);
    if (conn->phase == TIDE__HTTP_BODY)
        watch_reads(conn, true);
}

/* Reads more bytes after those that were kept. A long head uses the memory share of the client's
 * address, because its tenant is not known yet. */
static ssize_t read_more(struct tide__http_conn *conn, size_t bytes_max)
{
    uint8_t *to;
    ssize_t got;

    conn->reservation.quota = &conn->loop->server->quotas[TIDE__HTTP_QUOTA_OTHERS];
    conn->reservation.bucket = conn->address;
    if (conn->in.len + bytes_max > 2 * TIDE__HTTP_SCRATCH_BYTES &&
        !tide__http_reservation_grow(&conn->reservation, conn->in.len + bytes_max)) {
        reject(conn, 503, "the memory for long requests is used up");
        return -1;
    }
    to = tide_buf_reserve(&conn->in, bytes_max);
    if (to == NULL) {
        cut(conn);
        return -1;
    }
    got = tide__http_io_read(conn, to, bytes_max);
    if (got > 0)
        conn->in.len += (size_t)got;
    return got;
}

/* Returns whether the next bytes can be read directly into the body, without copying. */
static bool reads_body_directly(const struct tide__http_conn *conn)
{
    if (conn->phase != TIDE__HTTP_BODY)
        return false;
    TIDE_ASSERT(conn->x != NULL);
    return !conn->x->head.is_chunked && conn->x->refused == 0 && conn->in.len == 0;
}

static ssize_t read_body(struct tide__http_conn *conn, size_t *wanted)
{
    struct tide_http_exchange *x = conn->x;
    ssize_t got;

    if (x->body.len == x->body.capacity && !tide__http_body_room(x, 1))
        return -1; /* The request was refused, so the next read discards its body. */
    *wanted = x->body.capacity - x->body.len;
    if (*wanted > BODY_BYTES_AT_ONCE)
        *wanted = BODY_BYTES_AT_ONCE;
    if (*wanted > x->body_left)
        *wanted = (size_t)x->body_left;
    if (!tide__http_body_room(x, *wanted))
        return -1;
    got = tide__http_io_read(conn, x->body.ptr + x->body.len, *wanted);
    if (got <= 0)
        return got;
    x->body.len += (size_t)got;
    x->body_left -= (size_t)got;
    if (x->body_left == 0)
        dispatch(conn);
    return got;
}

static ssize_t read_some(struct tide__http_conn *conn, size_t *wanted)
{
    struct tide__http_loop *loop = conn->loop;
    ssize_t got;

    if (reads_body_directly(conn))
        return read_body(conn, wanted);
    *wanted = TIDE__HTTP_SCRATCH_BYTES;
    if (conn->in.len > 0) {
        got = read_more(conn, *wanted);
        if (got > 0)
            take_kept(conn);
        return got;
    }
    got = tide__http_io_read(conn, loop->scratch, *wanted);
    if (got > 0) {
        const size_t used = take(conn, (struct tide_slice){loop->scratch, (size_t)got});

        tide_buf_add(&conn->in, loop->scratch + used, (size_t)got - used);
        if (tide_buf_ok(&conn->in) != TIDE_OK)
            cut(conn);
    }
    return got;
}

/* Frees a connection that is closed and not used by any handler. */
static void free_if_closed(struct tide__http_conn *conn)
{
    struct tide_http_server *server = conn->loop->server;

    if (conn->phase != TIDE__HTTP_CLOSED || conn->x != NULL || conn->h2 != NULL)
        return;
    conn->link.prev->next = conn->link.next;
    conn->link.next->prev = conn->link.prev;
    tide_buf_deinit(&conn->in);
    tide_buf_deinit(&conn->client.names);
    tide__http_reservation_release(&conn->reservation);
    atomic_fetch_sub_explicit(&server->addresses[conn->address], 1, memory_order_relaxed);
    atomic_fetch_sub_explicit(&server->connections, 1, memory_order_relaxed);
    tide_metric_add(&tide__http_connections, -1);
    tide_mem_free(conn);
}

/* Continues the handshake of TLS. Returns whether it is complete. */
static bool continue_handshake(struct tide__http_conn *conn)
{
    if (conn->blocked) /* The client has sent something before it received all. */
        event_del(&conn->writable);
    conn->blocked = false;
    switch (tide__http_tls_handshake(conn)) {
    case TIDE__HTTP_HANDSHAKE_DONE:
        tide__http_loop_enter(conn, TIDE__HTTP_IDLE);
        return true;
    case TIDE__HTTP_HANDSHAKE_WRITES:
        conn->blocked = event_add(&conn->writable, NULL) == 0;
        return false;
    case TIDE__HTTP_HANDSHAKE_READS:
        return false;
    case TIDE__HTTP_HANDSHAKE_PLAIN:
        linger(conn);
        return false;
    default:
        tide_metric_add(&tide__http_handshakes_failed, 1);
        cut(conn);
        return false;
    }
}

static bool speaks_http2(const struct tide__http_conn *conn)
{
    return conn->is_grpc && (conn->phase == TIDE__HTTP_IDLE || conn->phase == TIDE__HTTP_STREAMS);
}

/* Does what a connection of HTTP/2 needs next. */
static void follow_http2(struct tide__http_conn *conn, enum tide__http_next next)
{
    if (next != TIDE__HTTP_NEXT_END) {
        watch_reads(conn, next == TIDE__HTTP_NEXT_READ);
        read_rest(conn);
    } else if (conn->blocked) {
        cut(conn);
    } else {
        tide__http2_close(conn);
        linger(conn);
    }
}

/* Serves a connection in phase SUBSCRIBED. */
static void follow_subscription(struct tide__http_conn *conn, bool is_readable)
{
    const enum tide__http_next next = tide__http_subscription_serve(conn, is_readable);

    if (next == TIDE__HTTP_NEXT_CUT) {
        cut(conn);
    } else if (next == TIDE__HTTP_NEXT_END && !conn->x->dispatched) {
        conn->x->closes = true;
        finish(conn);
    } else {
        if (next == TIDE__HTTP_NEXT_END) /* The handler must return first. */
            tide__http_exchange_disconnected(conn->x);
        watch_reads(conn, next == TIDE__HTTP_NEXT_READ);
        read_rest(conn);
    }
}

/* Reads bodies with logs only while the loop has nothing else to do. Otherwise each other request
 * would wait for a MiB from each sender of logs. Returns whether the priority was lowered now. */
static bool update_priority(struct tide__http_conn *conn)
{
    const bool is_low =
        conn->phase == TIDE__HTTP_BODY && tide__http_body_quota(conn->x) == TIDE__HTTP_QUOTA_LOGS;
    const int priority = is_low ? TIDE__HTTP_PRIORITY_LOW : TIDE__HTTP_PRIORITY_NORMAL;

    /* A connection that lingers discards the rest of the same body. */
    if (conn->phase == TIDE__HTTP_LINGER || event_get_priority(&conn->readable) == priority)
        return false;
    return event_priority_set(&conn->readable, priority) == 0 && is_low;
}

static void on_readable(evutil_socket_t fd, short what, void *context)
{
    struct tide__http_conn *conn = context;

    (void)fd;
    (void)what;
    if (conn->phase == TIDE__HTTP_HANDSHAKE && !continue_handshake(conn)) {
        free_if_closed(conn);
        return;
    }
    if (speaks_http2(conn)) {
        follow_http2(conn, tide__http2_serve(conn));
        free_if_closed(conn);
        return;
    }
    if (conn->phase == TIDE__HTTP_SUBSCRIBED) {
        follow_subscription(conn, true);
        free_if_closed(conn);
        return;
    }
    for (int i = 0; i < READS_AT_ONCE && conn->reads; i++) {
        size_t wanted = 0;
        const ssize_t got = read_some(conn, &wanted);

        if (got == 0 && conn->phase != TIDE__HTTP_CLOSED) {
            end_reads(conn);
            if (!is_waiting(conn))
                cut(conn);
        }
        if (is_waiting(conn) && conn->in.len >= AHEAD_BYTES_MAX)
            watch_reads(conn, false);
        if (update_priority(conn) || got <= 0 || (size_t)got < wanted)
            break;
    }
    read_rest(conn);
    free_if_closed(conn);
}

/* ---- Calls from the event loop ---- */

static void on_writable(evutil_socket_t fd, short what, void *context)
{
    struct tide__http_conn *conn = context;

    (void)fd;
    (void)what;
    conn->blocked = false;
    if (conn->phase == TIDE__HTTP_HANDSHAKE || conn->phase == TIDE__HTTP_SUBSCRIBED ||
        conn->is_grpc) {
        on_readable(fd, what, context);
        return;
    }
    send_on(conn);
    take_kept(conn);
    free_if_closed(conn);
}

bool tide__http_conn_open(struct tide__http_loop *loop, int fd, const struct sockaddr *peer,
                          uint32_t address, bool is_grpc)
{
    struct tide__http_conn *conn = tide_mem_new(sizeof(*conn));

    if (conn == NULL) {
        atomic_fetch_sub_explicit(&loop->server->addresses[address], 1, memory_order_relaxed);
        atomic_fetch_sub_explicit(&loop->server->connections, 1, memory_order_relaxed);
        close(fd);
        return false;
    }
    conn->loop = loop;
    conn->fd = fd;
    conn->address = address;
    conn->is_grpc = is_grpc;
    tide__http_address_text(peer, conn->peer);
    tide_metric_add(&tide__http_connections, 1);
    event_assign(&conn->readable, loop->base, fd, EV_READ | EV_PERSIST, on_readable, conn);
    event_assign(&conn->writable, loop->base, fd, EV_WRITE, on_writable, conn);
    tide__http_loop_enter(conn, tide__http_tls_wanted(loop->server) ? TIDE__HTTP_HANDSHAKE
                                                                    : TIDE__HTTP_IDLE);
    watch_reads(conn, true);
    return true;
}

void tide__http_conn_woken(struct tide_http_exchange *x, bool last)
{
    struct tide__http_conn *conn = x->conn;

    if (last)
        x->dispatched = false;
    if (conn->is_grpc) {
        TIDE_ASSERT(last); /* A call has no streamed response. */
        tide__http2_woken(x);
        if (speaks_http2(conn))
            follow_http2(conn, tide__http2_serve(conn));
    } else if (conn->phase == TIDE__HTTP_LOGIN) {
        receive(conn);
        read_on(conn);
    } else if (last && x->subscription != NULL && conn->phase != TIDE__HTTP_CLOSED) {
        if (conn->phase != TIDE__HTTP_SUBSCRIBED)
            tide__http_loop_enter(conn, TIDE__HTTP_SUBSCRIBED);
        tide__http_subscription_woken(x);
        follow_subscription(conn, false);
    } else if (conn->phase != TIDE__HTTP_CLOSED) {
        send_on(conn);
        take_kept(conn);
    } else if (last) {
        tide__http_exchange_free(conn->x);
        conn->x = NULL;
    }
    free_if_closed(conn);
}

void tide__http_conn_close(struct tide__http_conn *conn)
{
    cut(conn);
    free_if_closed(conn);
}

/* Refuses a request that takes too long to arrive. */
static void check_reading(struct tide__http_conn *conn, int64_t now_ms)
{
    const char *why;
    const int status = tide__http_request_timeout(conn, conn->x, now_ms, &why);

    if (status != 0)
        reject(conn, status, why);
}

void tide__http_conn_check(struct tide__http_conn *conn, int64_t now_ms)
{
    const int64_t idle_ms = (int64_t)conn->loop->server->options.idle_timeout_s * 1000;

    switch (conn->phase) {
    case TIDE__HTTP_HANDSHAKE:
        if (now_ms - conn->since_ms > HANDSHAKE_MS) {
            tide_metric_add(&tide__http_handshakes_failed, 1);
            cut(conn);
        }
        break;
    case TIDE__HTTP_HEAD:
    case TIDE__HTTP_BODY:
        check_reading(conn, now_ms);
        break;
    case TIDE__HTTP_TURN:
        if (tide__http_turn_take(conn->x, now_ms)) {
            begin_body(conn);
            read_on(conn);
        }
        break;
    case TIDE__HTTP_RESPONSE:
        if (conn->blocked && now_ms - conn->since_ms > idle_ms)
            cut(conn);
        else if (conn->ended && conn->x->dispatched &&
                 now_ms - conn->x->queued_ns / 1000000 > DISCONNECT_MS)
            tide__http_exchange_disconnected(conn->x);
        break;
    case TIDE__HTTP_STREAMS:
        follow_http2(conn, tide__http2_check(conn, now_ms));
        break;
    case TIDE__HTTP_SUBSCRIBED:
        follow_subscription(conn, false);
        break;
    case TIDE__HTTP_LINGER:
        if (now_ms - conn->since_ms > LINGER_MS)
            cut(conn);
        break;
    default:
        break;
    }
    free_if_closed(conn);
}
