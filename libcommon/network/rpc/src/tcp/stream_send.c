/* The sending side of TCP streams, and what their users call. The thread that has a message
 * sends it, so no other thread has to wake. If the socket does not take all bytes at once, the
 * loop's thread sends the rest. */
#include "tcp_private.h"

#include "tide/base/clock.h"

#include <errno.h>
#include <limits.h>
#include <openssl/err.h>
#include <sys/epoll.h>
#include <sys/socket.h>

/* ---- The socket ---- */

void tide__tcp_watch_locked(struct tide__tcp_stream *stream)
{
    const uint32_t events =
        (stream->paused ? 0 : (uint32_t)EPOLLIN) | (stream->waits_out ? (uint32_t)EPOLLOUT : 0);
    struct epoll_event event = {.events = events, .data.ptr = &stream->socket};

    (void)epoll_ctl(stream->loop->epoll, EPOLL_CTL_MOD, stream->socket.fd, &event);
}

/* Converts the result of OpenSSL to that of recv() and send(): -1 with EAGAIN if it has to wait. */
static ssize_t tls_result(const SSL *ssl, int result)
{
    const int error = SSL_get_error(ssl, result);

    ERR_clear_error();
    if (result > 0)
        return result;
    if (error == SSL_ERROR_ZERO_RETURN)
        return 0;
    errno = error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE ? EAGAIN : EPIPE;
    return -1;
}

static ssize_t write_locked(struct tide__tcp_stream *stream, const uint8_t *bytes, size_t len)
{
    if (stream->ssl == NULL)
        return send(stream->socket.fd, bytes, len, MSG_NOSIGNAL | MSG_DONTWAIT);
    return tls_result(stream->ssl,
                      SSL_write(stream->ssl, bytes, len > INT_MAX ? INT_MAX : (int)len));
}

ssize_t tide__tcp_read(struct tide__tcp_stream *stream, uint8_t *room, size_t len)
{
    ssize_t got;

    if (stream->ssl == NULL)
        return recv(stream->socket.fd, room, len, MSG_DONTWAIT);
    pthread_mutex_lock(&stream->lock);
    got = tls_result(stream->ssl, SSL_read(stream->ssl, room, (int)len));
    pthread_mutex_unlock(&stream->lock);
    return got;
}

/* ---- Sending ---- */

size_t tide__tcp_waiting_locked(const struct tide__tcp_stream *stream)
{
    const size_t from = stream->out_at > stream->first_end ? stream->out_at : stream->first_end;

    return stream->out.len - from;
}

void tide__tcp_flush_locked(struct tide__tcp_stream *stream)
{
    const bool waited = stream->waits_out;

    if (stream->state != TIDE__TCP_OPEN)
        return;
    stream->waits_out = false;
    while (stream->out_at < stream->out.len && !stream->waits_out) {
        const ssize_t sent = write_locked(stream, stream->out.ptr + stream->out_at,
                                          stream->out.len - stream->out_at);

        if (sent > 0) {
            stream->out_at += (size_t)sent;
        } else if (sent < 0 && errno == EAGAIN) {
            stream->waits_out = true;
        } else if (sent == 0 || errno != EINTR) {
            tide__tcp_fail_locked(stream, TIDE_ERR_UNAVAILABLE, "the connection broke");
            return;
        }
    }
    if (!stream->waits_out && stream->out.len > 0) {
        tide_buf_deinit(&stream->out);
        stream->out_at = stream->first_end = 0;
        stream->sent_ms = tide_clock_mono_ms();
    }
    if (stream->waits_out != waited)
        tide__tcp_watch_locked(stream);
}

static void put_head(uint8_t *out, size_t len, uint8_t kind)
{
    for (int i = 0; i < 4; i++)
        out[i] = (uint8_t)(len >> (8 * i));
    out[4] = kind;
}

/* Adds a frame to what is being sent. The bytes of a message that need not wait are moved, not
 * copied. */
static enum tide_err add_locked(struct tide__tcp_stream *stream, uint8_t kind,
                                struct tide_buf *bytes)
{
    struct tide_buf *out = &stream->out;
    const size_t len = bytes->len;

    if (out->len == 0) {
        if (tide_buf_reserve(bytes, TIDE__FRAME_HEAD_BYTES) == NULL) {
            bytes->failed = false;
            return TIDE_ERR_NO_MEMORY;
        }
        memmove(bytes->ptr + TIDE__FRAME_HEAD_BYTES, bytes->ptr, len);
        bytes->len += TIDE__FRAME_HEAD_BYTES;
        *out = *bytes;
        *bytes = (struct tide_buf){0};
        stream->first_end = out->len;
    } else {
        if (stream->out_at > out->len / 2) { /* Moves at most as many bytes as were sent. */
            out->len -= stream->out_at;
            memmove(out->ptr, out->ptr + stream->out_at, out->len);
            stream->first_end -=
                stream->out_at < stream->first_end ? stream->out_at : stream->first_end;
            stream->out_at = 0;
        }
        if (tide_buf_reserve(out, TIDE__FRAME_HEAD_BYTES + len) == NULL) {
            out->failed = false;
            return TIDE_ERR_NO_MEMORY;
        }
        out->len += TIDE__FRAME_HEAD_BYTES;
        tide_buf_add(out, bytes->ptr, len);
        tide_buf_deinit(bytes);
    }
    put_head(out->ptr + out->len - len - TIDE__FRAME_HEAD_BYTES, len, kind);
    return TIDE_OK;
}

void tide__tcp_status_write(enum tide_err err, const char *detail, struct tide_buf *out)
{
    tide_buf_str(out, err == TIDE_OK ? "" : tide_err_name(err));
    tide_buf_byte(out, '\0');
    tide_buf_str(out, detail);
}

/* Adds the frame that ends the stream. */
static void end_locked(struct tide__tcp_stream *stream, enum tide_err err, const char *detail)
{
    struct tide_buf bytes = {0};

    stream->finishing = true;
    if (stream->route == NULL) {
        stream->err = err;
        tide__rpc_detail(stream->detail, detail);
    }
    tide__tcp_status_write(err, detail == NULL ? "" : stream->detail, &bytes);
    if (bytes.failed || add_locked(stream, TIDE__FRAME_END, &bytes) != TIDE_OK)
        tide__tcp_fail_locked(stream, TIDE_ERR_NO_MEMORY, "no memory");
    tide_buf_deinit(&bytes);
}

static struct tide__tcp_stream *of_base(struct tide_rpc_stream *base)
{
    return (struct tide__tcp_stream *)(void *)base;
}

static enum tide_err tcp_send(struct tide_rpc_stream *base, struct tide_buf *message,
                              size_t queue_bytes_max, bool last)
{
    struct tide__tcp_stream *stream = of_base(base);
    const size_t bytes = message->len;
    enum tide_err err = tide_buf_ok(message);

    if (err == TIDE_OK && bytes > UINT32_MAX)
        err = TIDE_ERR_TOO_LARGE;
    if (err != TIDE_OK)
        return err;
    pthread_mutex_lock(&stream->lock);
    if (stream->finishing || stream->state == TIDE__TCP_FAILED) {
        err = TIDE_ERR_UNAVAILABLE;
    } else if (stream->out.len - stream->out_at > TIDE__FRAME_HEAD_BYTES && /* Not only a ping. */
               (tide__tcp_waiting_locked(stream) > queue_bytes_max ||
                bytes > queue_bytes_max - tide__tcp_waiting_locked(stream))) {
        stream->refused = true;
        err = TIDE_ERR_LIMIT;
    } else {
        err = add_locked(stream, TIDE__FRAME_MESSAGE, message);
    }
    stream->queue_max = queue_bytes_max;
    if (err == TIDE_OK) {
        tide__rpc_count_sent(bytes);
        if (last)
            end_locked(stream, TIDE_OK, NULL);
        if (!stream->waits_out)
            tide__tcp_flush_locked(stream);
    }
    pthread_mutex_unlock(&stream->lock);
    return err;
}

static bool tcp_sending(struct tide_rpc_stream *base)
{
    struct tide__tcp_stream *stream = of_base(base);
    bool sending;

    pthread_mutex_lock(&stream->lock);
    sending = stream->out.len > 0;
    pthread_mutex_unlock(&stream->lock);
    return sending;
}

static size_t tcp_queued(const struct tide_rpc_stream *base)
{
    struct tide__tcp_stream *stream = (struct tide__tcp_stream *)(uintptr_t)base;
    size_t queued;

    pthread_mutex_lock(&stream->lock);
    queued = tide__tcp_waiting_locked(stream);
    pthread_mutex_unlock(&stream->lock);
    return queued;
}

/* ---- The end ---- */

void tide__tcp_fail_locked(struct tide__tcp_stream *stream, enum tide_err err, const char *detail)
{
    if (stream->state == TIDE__TCP_FAILED)
        return;
    /* The server has never responded. Perhaps a firewall or proxy accepts connections but forwards
     * no data, or the server has too many connections. So the next stream goes over gRPC. */
    if (stream->state == TIDE__TCP_OPEN && stream->route != NULL && !stream->responded &&
        err != TIDE_ERR_CANCELED)
        err = TIDE_ERR_UNSUPPORTED;
    stream->state = TIDE__TCP_FAILED;
    if (!stream->finishing || stream->route != NULL) {
        stream->err = err;
        tide__rpc_detail(stream->detail, detail);
    }
    tide__tcp_schedule(stream);
}

static void tcp_cancel(struct tide_rpc_stream *base)
{
    struct tide__tcp_stream *stream = of_base(base);

    pthread_mutex_lock(&stream->lock);
    tide__tcp_fail_locked(stream, TIDE_ERR_CANCELED, "canceled");
    pthread_mutex_unlock(&stream->lock);
}

static void tcp_finish(struct tide_rpc_stream *base, enum tide_err err, const char *detail)
{
    struct tide__tcp_stream *stream = of_base(base);

    pthread_mutex_lock(&stream->lock);
    if (!stream->finishing && stream->state != TIDE__TCP_FAILED) {
        end_locked(stream, err, detail);
        tide__tcp_flush_locked(stream);
    }
    pthread_mutex_unlock(&stream->lock);
}

static void tcp_pause(struct tide_rpc_stream *base)
{
    struct tide__tcp_stream *stream = of_base(base);

    pthread_mutex_lock(&stream->lock);
    stream->paused = true;
    if (stream->state == TIDE__TCP_OPEN)
        tide__tcp_watch_locked(stream);
    pthread_mutex_unlock(&stream->lock);
}

static void tcp_resume(struct tide_rpc_stream *base)
{
    struct tide__tcp_stream *stream = of_base(base);

    pthread_mutex_lock(&stream->lock);
    stream->paused = false;
    stream->resumed = true;
    if (stream->state == TIDE__TCP_OPEN)
        tide__tcp_watch_locked(stream);
    tide__tcp_schedule(stream); /* Some messages may have been received already. */
    pthread_mutex_unlock(&stream->lock);
}

const struct tide__rpc_stream_kind tide__tcp_kind = {.send = tcp_send,
                                                     .sending = tcp_sending,
                                                     .queued = tcp_queued,
                                                     .pause = tcp_pause,
                                                     .resume = tcp_resume,
                                                     .finish = tcp_finish,
                                                     .cancel = tcp_cancel};

void tide__tcp_ping_locked(struct tide__tcp_stream *stream, int64_t now_ms)
{
    struct tide_buf nothing = {0};

    if (stream->state == TIDE__TCP_OPEN && stream->out.len == 0 &&
        now_ms - stream->sent_ms >= TIDE__RPC_KEEPALIVE_MS &&
        add_locked(stream, TIDE__FRAME_PING, &nothing) == TIDE_OK)
        tide__tcp_flush_locked(stream);
}
