/* TCP streams: receiving and closing. Both happen on the loop's thread, which also calls the
 * handler. Each message is a frame: docs/format/tcp-transport.md. */
#include "tcp_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/rpc/link.h"

#include <errno.h>
#include <openssl/err.h>
#include <stddef.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#define READ_BYTES ((size_t)64 << 10)
/* The unfinished messages of all streams may take as much memory as this many of the longest. */
#define UNFINISHED_MESSAGES_MAX 6u
/* The loop reads a stream at most this often before it turns to the next one. */
#define READS_MAX 16
/* A connection is dead if nothing has arrived for this long, because the other side pings once a
 * second. */
#define SILENCE_MS (TIDE__RPC_KEEPALIVE_MS + TIDE__RPC_KEEPALIVE_TIMEOUT_MS)
/* If a server cannot be reached on its TCP port, new streams to it go over gRPC for this long. */
#define BLOCKED_MS 600000
/* The same if the failure came at once and so delayed nothing. The server may be of an old version,
 * and come back as a new one shortly afterwards. */
#define REFUSED_MS 10000

/* ---- Receiving; on the loop's thread ---- */

static void fail(struct tide__tcp_stream *stream, enum tide_err err, const char *detail)
{
    pthread_mutex_lock(&stream->lock);
    tide__tcp_fail_locked(stream, err, detail);
    pthread_mutex_unlock(&stream->lock);
}

static enum tide__tcp_state state_of(struct tide__tcp_stream *stream)
{
    enum tide__tcp_state state;

    pthread_mutex_lock(&stream->lock);
    state = stream->state;
    pthread_mutex_unlock(&stream->lock);
    return state;
}

/* Returns whether the user takes messages now. */
static bool may_read(struct tide__tcp_stream *stream)
{
    bool may;

    pthread_mutex_lock(&stream->lock);
    /* A server that has finished needs no more messages. */
    if (stream->finishing && stream->route == NULL)
        stream->drops = true;
    may = !stream->paused && stream->state == TIDE__TCP_OPEN && !stream->drops;
    pthread_mutex_unlock(&stream->lock);
    return may;
}

enum tide_err tide__tcp_status_read(struct tide_slice bytes,
                                    char detail[TIDE__RPC_DETAIL_BYTES_MAX + 1])
{
    const uint8_t *nul = bytes.len == 0 ? NULL : memchr(bytes.ptr, '\0', bytes.len);
    const size_t len = nul == NULL ? bytes.len : (size_t)(nul - bytes.ptr);

    memset(detail, 0, TIDE__RPC_DETAIL_BYTES_MAX + 1);
    if (nul != NULL && bytes.len - len - 1 <= TIDE__RPC_DETAIL_BYTES_MAX)
        memcpy(detail, nul + 1, bytes.len - len - 1);
    return len == 0 ? TIDE_OK : tide__rpc_err_of_name((struct tide_slice){bytes.ptr, len});
}

/* Handles the frame with which the other side ends the stream. */
static void take_end(struct tide__tcp_stream *stream, struct tide_slice bytes)
{
    char detail[TIDE__RPC_DETAIL_BYTES_MAX + 1];
    const enum tide_err err = tide__tcp_status_read(bytes, detail);

    stream->drops = true;
    if (stream->route == NULL) {
        if (stream->handler->end != NULL)
            stream->handler->end(stream->context, &stream->base);
        return;
    }
    fail(stream, err, detail);
}

/* Returns whether the stream only tests that the server can be reached: see tide__tcp_open(). */
static bool is_probe(const struct tide__tcp_stream *stream)
{
    return stream->route != NULL && stream->handler->message == NULL;
}

static void take_frame(struct tide__tcp_stream *stream, uint8_t kind, struct tide_slice bytes)
{
    struct tide_buf message = {0};

    if (!stream->responded) { /* Only this thread changes it. */
        pthread_mutex_lock(&stream->lock);
        stream->responded = true;
        pthread_mutex_unlock(&stream->lock);
    }
    if (is_probe(stream)) {
        fail(stream, TIDE_OK, "");
    } else if (kind == TIDE__FRAME_END) {
        take_end(stream, bytes);
    } else if (kind == TIDE__FRAME_MESSAGE) {
        tide_buf_slice(&message, bytes);
        if (message.failed) {
            fail(stream, TIDE_ERR_NO_MEMORY, "no memory for a message");
            return;
        }
        tide__rpc_count_received(bytes.len);
        stream->handler->message(stream->context, &stream->base, &message);
        tide_buf_deinit(&message);
    } else if (kind != TIDE__FRAME_PING) {
        fail(stream, TIDE_ERR_CORRUPT, "received a frame of an unknown kind");
    }
}

/* Counts the bytes that a stream holds. Those of one read are not counted, so that a stream with
 * short messages never fails because of others. */
static void count_unfinished(struct tide__tcp_stream *stream, size_t held)
{
    stream->loop->unfinished_bytes -= stream->unfinished_bytes;
    stream->unfinished_bytes = held > READ_BYTES ? held - READ_BYTES : 0;
    stream->loop->unfinished_bytes += stream->unfinished_bytes;
}

/* Handles the frames that are complete, unless the stream is paused. */
static void take_frames(struct tide__tcp_stream *stream)
{
    size_t at = 0;

    while (stream->in.len - at >= TIDE__FRAME_HEAD_BYTES && may_read(stream)) {
        struct tide_reader r =
            tide_reader((struct tide_slice){stream->in.ptr + at, stream->in.len - at});
        const uint32_t len = tide_get_u32(&r);
        const uint8_t kind = tide_get_byte(&r);

        if (len > (uint32_t)stream->message_bytes_max) {
            fail(stream, TIDE_ERR_TOO_LARGE, "received a message that is too long");
            return;
        }
        if (len > r.rest.len)
            break;
        take_frame(stream, kind, (struct tide_slice){r.rest.ptr, len});
        at += TIDE__FRAME_HEAD_BYTES + len;
    }
    if (stream->drops)
        at = stream->in.len;
    count_unfinished(stream, stream->in.len - at);
    if (stream->unfinished_bytes > 0 &&
        stream->loop->unfinished_bytes >
            UNFINISHED_MESSAGES_MAX * (size_t)stream->message_bytes_max)
        fail(stream, TIDE_ERR_UNAVAILABLE, "too many long messages are being received");
    if (at == 0)
        return;
    stream->in.len -= at;
    if (stream->in.len > 0)
        memmove(stream->in.ptr, stream->in.ptr + at, stream->in.len);
    else if (stream->in.capacity > 2 * READ_BYTES)
        tide_buf_deinit(&stream->in);
}

static void greet(struct tide__tcp_stream *stream)
{
    if (stream->in.len < TIDE__GREETING_BYTES)
        return;
    if (!tide__tcp_admit(stream, stream->in.ptr)) {
        fail(stream, TIDE_ERR_DENIED, "no valid ticket");
        return;
    }
    stream->in.len -= TIDE__GREETING_BYTES;
    memmove(stream->in.ptr, stream->in.ptr + TIDE__GREETING_BYTES, stream->in.len);
}

/* Returns whether bytes have arrived that were not read yet. */
static bool has_unread(const struct tide__tcp_stream *stream)
{
    uint8_t byte;

    /* NOLINTNEXTLINE(clang-analyzer-unix.BlockInCriticalSection): it does not wait. */
    return recv(stream->socket.fd, &byte, 1, MSG_PEEK | MSG_DONTWAIT) > 0;
}

/* Receives the bytes that have arrived. The memory grows with them, not with the length that the
 * sender announces. */
static void receive(struct tide__tcp_stream *stream, int64_t now_ms)
{
    int reads = 0;

    do {
        uint8_t *room = tide_buf_reserve(&stream->in, READ_BYTES);
        ssize_t got;

        if (room == NULL) {
            fail(stream, TIDE_ERR_NO_MEMORY, "no memory for a message");
            return;
        }
        got = tide__tcp_read(stream, room, READ_BYTES);
        if (got == 0 || (got < 0 && errno != EAGAIN && errno != EINTR))
            fail(stream, stream->route != NULL ? TIDE_ERR_UNAVAILABLE : TIDE_ERR_CANCELED,
                 TIDE_RPC_CONNECTION_LOST);
        if (got <= 0)
            return;
        stream->received_ms = now_ms;
        stream->in.len += (size_t)got;
        if (state_of(stream) == TIDE__TCP_GREETING)
            greet(stream);
        take_frames(stream);
        /* OpenSSL may hold more bytes, for which epoll reports no event. So this only stops early
         * if the socket has more, too. */
    } while (stream->ssl != NULL && may_read(stream) &&
             (++reads < READS_MAX || !has_unread(stream)));
}

void tide__tcp_opened_locked(struct tide__tcp_stream *stream)
{
    stream->state = TIDE__TCP_OPEN;
    stream->received_ms = tide_clock_mono_ms();
    stream->waits_out = stream->out.len > 0;
    tide__tcp_watch_locked(stream);
}

/* ---- Events; on the loop's thread ---- */

/* Continues the connection: after the TLS handshake, a client's stream is open, and a server waits
 * for the ticket. */
static void proceed(struct tide__tcp_stream *stream, uint32_t events)
{
    int error = 0;
    socklen_t len = sizeof(error);

    if (stream->state == TIDE__TCP_CONNECTING) {
        (void)getsockopt(stream->socket.fd, SOL_SOCKET, SO_ERROR, &error, &len);
        if (error != 0) {
            tide__tcp_fail_locked(stream, TIDE_ERR_UNSUPPORTED, strerror(error));
            return;
        }
        stream->state = TIDE__TCP_TLS_HANDSHAKE;
        stream->deadline_ms = tide_clock_mono_ms() + TIDE__TICKET_MS;
    }
    if (stream->state != TIDE__TCP_TLS_HANDSHAKE)
        return;
    if (stream->detects_tls) {
        bool is_tls = false;

        /* Without a byte the connection has ended, which the next read finds. */
        if (!tide__rpc_tls_detect(stream->socket.fd, &is_tls) && (events & EPOLLIN) == 0)
            return;
        stream->detects_tls = false;
        if (!is_tls) {
            SSL_free(stream->ssl);
            stream->ssl = NULL;
        }
    }
    if (stream->ssl != NULL) {
        const int result = SSL_do_handshake(stream->ssl);
        const int why = SSL_get_error(stream->ssl, result);

        ERR_clear_error();
        stream->waits_out = why == SSL_ERROR_WANT_WRITE;
        tide__tcp_watch_locked(stream);
        if (why == SSL_ERROR_WANT_READ || why == SSL_ERROR_WANT_WRITE)
            return;
        if (result != 1) {
            tide__tcp_fail_locked(stream, TIDE_ERR_UNSUPPORTED, "the TLS handshake failed");
            return;
        }
    }
    if (stream->route != NULL)
        tide__tcp_opened_locked(stream);
    else
        stream->state = TIDE__TCP_GREETING;
}

/* Returns whether drained() is due after more bytes were sent. */
static bool is_drained_locked(struct tide__tcp_stream *stream, size_t before)
{
    const size_t half = stream->queue_max / 2, after = tide__tcp_waiting_locked(stream);
    const bool drained =
        half == 0 ? stream->out.len == 0 : after <= half && (stream->refused || before > half);

    if (drained)
        stream->refused = false;
    return drained && stream->state == TIDE__TCP_OPEN && !stream->finishing;
}

static void ready(struct tide__tcp_socket *socket, uint32_t events)
{
    struct tide__tcp_stream *stream =
        (struct tide__tcp_stream *)(void *)((char *)socket -
                                            offsetof(struct tide__tcp_stream, socket));
    const int64_t now_ms = tide_clock_mono_ms();
    bool drained = false, reads;

    pthread_mutex_lock(&stream->lock);
    proceed(stream, events);
    /* What has arrived before a reset can still be read. But the client has given it up and repeats
     * it by another route, so after a stall it could bring back what was deleted meanwhile. */
    if (stream->route == NULL && stream->state == TIDE__TCP_OPEN &&
        (events & (EPOLLERR | EPOLLHUP)) != 0)
        tide__tcp_fail_locked(stream, TIDE_ERR_CANCELED, TIDE_RPC_CONNECTION_LOST);
    if (stream->state == TIDE__TCP_OPEN && stream->waits_out) {
        const size_t before = tide__tcp_waiting_locked(stream);

        tide__tcp_flush_locked(stream);
        drained = is_drained_locked(stream, before);
    }
    reads = (stream->state == TIDE__TCP_OPEN || stream->state == TIDE__TCP_GREETING) &&
            ((events & ~(uint32_t)EPOLLOUT) != 0 || stream->ssl != NULL);
    pthread_mutex_unlock(&stream->lock);
    if (drained && stream->handler->drained != NULL)
        stream->handler->drained(stream->context, &stream->base);
    if (reads)
        receive(stream, now_ms);
    tide__tcp_work(stream, now_ms);
}

/* ---- Lifecycle ---- */

struct tide__tcp_stream *tide__tcp_new(struct tide_rpc_env *env)
{
    struct tide__tcp_stream *stream = tide_mem_new(sizeof(*stream));

    if (stream == NULL)
        return NULL;
    stream->base.kind = &tide__tcp_kind;
    stream->socket.ready = ready;
    stream->socket.fd = -1;
    stream->loop = env->tcp;
    stream->message_bytes_max = env->message_bytes_max;
    pthread_mutex_init(&stream->lock, NULL);
    return stream;
}

/* Notifies the user that the stream has ended. From then on, only the loop's thread uses it. */
static void notify_closed(struct tide__tcp_stream *stream)
{
    if (stream->closed)
        return;
    stream->closed = true;
    /* A server may offer TCP streams and no carriers, so their failure says nothing of others. */
    if (stream->route != NULL && stream->err == TIDE_ERR_UNSUPPORTED && stream->work == NULL) {
        struct tide__tcp_route *route = stream->route;
        const int64_t now_ms = tide_clock_mono_ms();

        atomic_store_explicit(&route->blocked_ms,
                              now_ms + (now_ms < stream->deadline_ms ? REFUSED_MS : BLOCKED_MS),
                              memory_order_relaxed);
        if (!is_probe(stream))
            tide_log(
                TIDE_LOG_INFO, "rpc",
                "TCP transport to a node is unavailable; falling back to gRPC, which uses more CPU",
                "host=%s reason=%s", route->host, stream->detail);
    }
    if (stream->handler != NULL)
        stream->handler->closed(stream->context, stream->err, stream->detail);
    if (stream->handler != NULL)
        tide__rpc_count_stream(stream->route != NULL ? TIDE__RPC_CLIENT : TIDE__RPC_SERVER, -1);
}

/* After an ordinary close(), the kernel goes on sending. But a client repeats the pushes of a
 * failed stream by another route, so the first copies would arrive after their acknowledgement,
 * when a partition ends, and could bring back what was deleted meanwhile. */
static void close_socket(const struct tide__tcp_stream *stream)
{
    const struct linger discard_unsent = {.l_onoff = 1, .l_linger = 0};

    if (stream->route != NULL && stream->err != TIDE_OK)
        (void)setsockopt(stream->socket.fd, SOL_SOCKET, SO_LINGER, &discard_unsent,
                         sizeof(discard_unsent));
    (void)close(stream->socket.fd);
}

static void stream_free(struct tide__tcp_stream *stream)
{
    if (stream->socket.fd >= 0)
        close_socket(stream);
    tide__tcp_leave(stream);
    SSL_free(stream->ssl);
    count_unfinished(stream, 0);
    tide_buf_deinit(&stream->in);
    tide_buf_deinit(&stream->out);
    pthread_mutex_destroy(&stream->lock);
    tide_mem_free(stream);
}

/* Removes a stream from the list of its loop. */
static void unlist(struct tide__tcp_stream *stream)
{
    if (!stream->listed)
        return;
    if (stream->prev != NULL)
        stream->prev->next = stream->next;
    else
        stream->loop->streams = stream->next;
    if (stream->next != NULL)
        stream->next->prev = stream->prev;
    stream->prev = stream->next = NULL;
    stream->listed = false;
}

/* Hands a stream to the thread of its next loop, after which this thread must not use it. A server
 * learns only from the ticket which loop that is. If the stream is scheduled here, it stays until
 * this thread has come back to it. */
static void move_to_next_loop(struct tide__tcp_stream *stream)
{
    struct tide__tcp_loop *loop = stream->loop;
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = &stream->socket};
    bool is_kicked;

    pthread_mutex_lock(&stream->lock);
    pthread_mutex_lock(&loop->lock);
    is_kicked = stream->is_kicked;
    pthread_mutex_unlock(&loop->lock);
    if (!is_kicked) {
        unlist(stream);
        count_unfinished(stream, 0);
        (void)epoll_ctl(loop->epoll, EPOLL_CTL_DEL, stream->socket.fd, NULL);
        stream->loop = stream->next_loop;
        stream->next_loop = NULL;
        if (epoll_ctl(stream->loop->epoll, EPOLL_CTL_ADD, stream->socket.fd, &event) != 0)
            tide__tcp_fail_locked(stream, TIDE_ERR_NO_MEMORY, "cannot wait for the socket");
        tide__tcp_watch_locked(stream);
        tide__tcp_schedule(stream);
    }
    pthread_mutex_unlock(&stream->lock);
}

void tide__tcp_work(struct tide__tcp_stream *stream, int64_t now_ms)
{
    struct tide__tcp_loop *loop = stream->loop;
    bool over, awaits_ticket, resumed;

    pthread_mutex_lock(&stream->lock);
    resumed = stream->resumed && stream->state == TIDE__TCP_OPEN;
    stream->resumed = false;
    if (resumed) /* While the stream was paused, no keepalives were read. */
        stream->received_ms = now_ms;
    if (stream->state != TIDE__TCP_OPEN && stream->state != TIDE__TCP_FAILED &&
        now_ms >= stream->deadline_ms)
        tide__tcp_fail_locked(stream, TIDE_ERR_UNSUPPORTED, "timed out waiting for a response");
    if (stream->state == TIDE__TCP_OPEN && !stream->paused &&
        now_ms - stream->received_ms > SILENCE_MS && !has_unread(stream))
        tide__tcp_fail_locked(stream, TIDE_ERR_UNAVAILABLE, "keepalive timed out");
    tide__tcp_ping_locked(stream, now_ms);
    over = stream->state == TIDE__TCP_FAILED;
    awaits_ticket = stream->awaits_ticket;
    pthread_mutex_unlock(&stream->lock);
    if (!over && !stream->listed) {
        stream->listed = true;
        stream->next = loop->streams;
        if (stream->next != NULL)
            stream->next->prev = stream;
        loop->streams = stream;
    }
    if (resumed) {
        take_frames(stream);
        receive(stream, now_ms);
    }
    if (!over) {
        if (stream->work != NULL)
            stream->work(stream->context, now_ms);
        if (stream->next_loop != NULL)
            move_to_next_loop(stream);
        return;
    }
    notify_closed(stream);
    pthread_mutex_lock(&loop->lock);
    over = !stream->is_kicked && !awaits_ticket;
    pthread_mutex_unlock(&loop->lock);
    if (!over)
        return; /* The loop comes back to it. */
    unlist(stream);
    stream_free(stream);
}
