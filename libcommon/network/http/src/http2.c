/* One connection of HTTP/2. nghttp2 implements the protocol. It gets one whole frame at a time, so
 * that reading can pause after any frame: while a password is checked, and while the client does
 * not read its responses. */
#include "http2_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"

#define FRAME_HEAD_BYTES 9u
/* Longest payload of a frame: the default of HTTP/2. */
#define FRAME_BYTES_MAX ((size_t)16 << 10)
/* Maximum number of CONTINUATION frames of one head. */
#define CONTINUATIONS_MAX 8
/* Memory that a head may take until its last frame arrives. The client's address pays for it. */
#define OPEN_HEAD_BYTES ((size_t)128 << 10)
/* Streams that a client may reset at once, and in each further second (CVE-2023-44487). */
#define RESETS_BURST 1000
#define RESETS_PER_S 100
/* Bytes that a client may send ahead. They wait in the network, not in this process. */
#define STREAM_WINDOW_BYTES (4 << 20)
#define CONNECTION_WINDOW_BYTES (16 << 20)
/* No frame is read while this many bytes wait for the socket. */
#define OUT_BYTES_MAX ((size_t)16 << 10)
/* Number of reads from one connection before others get their turn. */
#define READS_AT_ONCE 8
/* Others also get their turn after headers of this size, because one byte of HPACK can stand for
 * 4 KiB. Each header counts more than its text, as in RFC 7541, section 4.1. */
#define DECODED_BYTES_AT_ONCE ((size_t)128 << 10)
#define HEADER_OVERHEAD_BYTES 32u

/* ---- Streams ---- */

static void stream_free(struct tide__http_stream *stream)
{
    stream->link.prev->next = stream->link.next;
    stream->link.next->prev = stream->link.prev;
    stream->h2->stream_count--;
    if (stream->x != NULL)
        tide__http_exchange_free(stream->x);
    tide_mem_free(stream);
}

/* Frees a stream, or notifies its handler that the client no longer waits for the response. */
static void stream_close(struct tide__http_stream *stream)
{
    stream->id = 0;
    if (stream->x != NULL && stream->x->dispatched)
        tide__http_exchange_disconnected(stream->x);
    else
        stream_free(stream);
}

static void forget_head(struct tide__http2 *h2)
{
    tide_buf_deinit(&h2->path);
    tide_buf_deinit(&h2->fields);
    h2->has_host = h2->is_post = false;
}

/* ---- Calls from nghttp2 ---- */

static bool is_request_head(const nghttp2_frame *frame)
{
    return frame->hd.type == NGHTTP2_HEADERS && frame->headers.cat == NGHTTP2_HCAT_REQUEST;
}

static int on_begin_headers(nghttp2_session *session, const nghttp2_frame *frame, void *context)
{
    struct tide__http2 *h2 = context;
    struct tide__http_stream *stream;

    if (!is_request_head(frame))
        return 0;
    forget_head(h2);
    stream = h2->stream_count < TIDE__HTTP2_STREAMS_MAX ? tide_mem_new(sizeof(*stream)) : NULL;
    if (stream == NULL) /* This error tells the client that it may retry the call. */
        return nghttp2_submit_rst_stream(session, 0, frame->hd.stream_id, NGHTTP2_REFUSED_STREAM);
    stream->h2 = h2;
    stream->id = frame->hd.stream_id;
    stream->link = (struct tide__http_link){h2->streams.prev, &h2->streams};
    stream->link.prev->next = h2->streams.prev = &stream->link;
    h2->stream_count++;
    return nghttp2_session_set_stream_user_data(session, stream->id, stream);
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name,
                     size_t name_len, const uint8_t *value, size_t value_len, uint8_t flags,
                     void *context)
{
    struct tide__http2 *h2 = context;

    (void)session;
    (void)flags;
    h2->decoded_bytes += name_len + value_len + HEADER_OVERHEAD_BYTES;
    /* Requests of gRPC have no trailers, and nghttp2 would decode any amount of them. */
    return is_request_head(frame) && tide__grpc_header(h2, (struct tide_slice){name, name_len},
                                                       (struct tide_slice){value, value_len})
               ? 0
               : NGHTTP2_ERR_CALLBACK_FAILURE;
}

static int on_data(nghttp2_session *session, uint8_t flags, int32_t id, const uint8_t *bytes,
                   size_t len, void *context)
{
    struct tide__http_stream *stream = nghttp2_session_get_stream_user_data(session, id);

    (void)flags;
    (void)context;
    if (stream != NULL)
        tide__grpc_data(stream, (struct tide_slice){bytes, len});
    return 0;
}

static int on_frame_received(nghttp2_session *session, const nghttp2_frame *frame, void *context)
{
    struct tide__http_stream *stream =
        nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
    bool goes_on = true;

    if (stream == NULL || (frame->hd.type != NGHTTP2_HEADERS && frame->hd.type != NGHTTP2_DATA))
        return 0;
    stream->ended = (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
    if (is_request_head(frame)) {
        goes_on = tide__grpc_begin(stream);
        forget_head(context);
    } else if (stream->ended) {
        tide__grpc_end(stream);
    }
    return goes_on ? 0 : NGHTTP2_ERR_CALLBACK_FAILURE;
}

static int on_stream_close(nghttp2_session *session, int32_t id, uint32_t error, void *context)
{
    struct tide__http_stream *stream = nghttp2_session_get_stream_user_data(session, id);

    (void)error;
    (void)context;
    if (stream != NULL)
        stream_close(stream);
    return 0;
}

/* Called for each frame just before nghttp2_session_mem_send() returns it. */
static int on_frame_sent(nghttp2_session *session, const nghttp2_frame *frame, void *context)
{
    (void)context;
    /* Tells the client not to send the rest of a refused request (RFC 9113, section 8.1). */
    if (frame->hd.type == NGHTTP2_HEADERS && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0 &&
        nghttp2_session_get_stream_remote_close(session, frame->hd.stream_id) == 0)
        return nghttp2_submit_rst_stream(session, 0, frame->hd.stream_id, NGHTTP2_NO_ERROR);
    return 0;
}

/* ---- The session ---- */

static bool session_new(struct tide__http2 *h2)
{
    static const nghttp2_settings_entry settings[] = {
        {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, TIDE__HTTP2_STREAMS_MAX},
        {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, TIDE__GRPC_HEAD_BYTES_MAX},
        {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, STREAM_WINDOW_BYTES}};
    nghttp2_session_callbacks *callbacks = NULL;
    nghttp2_option *options = NULL;
    nghttp2_session *session = NULL;

    if (nghttp2_session_callbacks_new(&callbacks) == 0 && nghttp2_option_new(&options) == 0) {
        nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, on_begin_headers);
        nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
        nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
        nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame_received);
        nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, on_frame_sent);
        nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_stream_close);
        nghttp2_option_set_no_closed_streams(options, 1);
        nghttp2_option_set_max_deflate_dynamic_table_size(options, 0);
        nghttp2_option_set_max_continuations(options, CONTINUATIONS_MAX);
        nghttp2_option_set_stream_reset_rate_limit(options, RESETS_BURST, RESETS_PER_S);
        if (nghttp2_session_server_new2(&session, callbacks, h2, options) == 0)
            h2->session = session;
    }
    nghttp2_option_del(options);
    nghttp2_session_callbacks_del(callbacks);
    return h2->session != NULL &&
           nghttp2_submit_settings(session, 0, settings, sizeof(settings) / sizeof(settings[0])) ==
               0 &&
           nghttp2_session_set_local_window_size(session, 0, 0, CONNECTION_WINDOW_BYTES) == 0;
}

static bool open_connection(struct tide__http_conn *conn)
{
    struct tide__http2 *h2 = tide_mem_new(sizeof(*h2));

    if (h2 == NULL)
        return false;
    conn->h2 = h2;
    h2->conn = conn;
    h2->streams.prev = h2->streams.next = &h2->streams;
    return session_new(h2);
}

/* Frees the state of a connection that has ended, unless a handler still has a call of it. */
static void free_if_unused(struct tide__http2 *h2)
{
    if (h2->session != NULL || h2->stream_count > 0)
        return;
    h2->conn->h2 = NULL;
    tide_mem_free(h2);
}

/* ---- Sending ---- */

/* Appends the frames that nghttp2 wants to send to `out`. Returns false after an error. */
static bool collect(struct tide__http2 *h2)
{
    const uint8_t *bytes;
    ssize_t len;

    if (h2->out.len == 0)
        h2->sent_ms = tide_clock_mono_ms();
    while ((len = nghttp2_session_mem_send(h2->session, &bytes)) > 0)
        tide_buf_add(&h2->out, bytes, (size_t)len);
    return len == 0 && !h2->out.failed;
}

/* Sends as much as the socket takes. Returns false if the connection is broken. */
static bool flush(struct tide__http2 *h2)
{
    struct tide__http_conn *conn = h2->conn;
    struct tide_buf *out = &h2->out;

    if (!collect(h2))
        return false;
    while (out->len > 0 && !conn->blocked) {
        const ssize_t put =
            tide__http_io_write(conn, tide_buf_view(out), (struct tide_slice){NULL, 0});

        if (put < 0 || (put == 0 && event_add(&conn->writable, NULL) != 0))
            return false;
        conn->blocked = put == 0;
        out->len -= (size_t)put;
        memmove(out->ptr, out->ptr + put, out->len);
        if (put > 0)
            h2->sent_ms = tide_clock_mono_ms();
    }
    if (out->len == 0)
        tide_buf_deinit(out);
    return true;
}

/* ---- Receiving ---- */

/* Reserves memory while a head lacks its last frame. Returns false if there is none. */
static bool account_head(struct tide__http2 *h2, const uint8_t frame[FRAME_HEAD_BYTES])
{
    struct tide__http_conn *conn = h2->conn;

    if (frame[3] != NGHTTP2_HEADERS && frame[3] != NGHTTP2_CONTINUATION)
        return true;
    if ((frame[4] & NGHTTP2_FLAG_END_HEADERS) != 0) {
        h2->head_ms = 0;
        tide__http_reservation_release(&conn->reservation);
        return true;
    }
    if (h2->head_ms == 0)
        h2->head_ms = tide_clock_mono_ms();
    conn->reservation.quota = &conn->loop->server->quotas[TIDE__HTTP_QUOTA_OTHERS];
    conn->reservation.bucket = conn->address;
    return tide__http_reservation_grow(&conn->reservation, OPEN_HEAD_BYTES);
}

/* Passes the first frame of bytes to nghttp2, or the preface that comes before all frames. Returns
 * its length, 0 if it is incomplete, or -1 if the connection has to end. */
static ssize_t take_frame(struct tide__http2 *h2, struct tide_slice bytes)
{
    size_t len = NGHTTP2_CLIENT_MAGIC_LEN;

    if (bytes.len < FRAME_HEAD_BYTES)
        return 0;
    if (h2->has_preface)
        len = FRAME_HEAD_BYTES +
              ((size_t)bytes.ptr[0] << 16 | (size_t)bytes.ptr[1] << 8 | bytes.ptr[2]);
    if (len > FRAME_HEAD_BYTES + FRAME_BYTES_MAX) {
        (void)nghttp2_session_terminate_session(h2->session, NGHTTP2_FRAME_SIZE_ERROR);
        return -1;
    }
    if (bytes.len < len)
        return 0;
    if ((h2->has_preface && !account_head(h2, bytes.ptr)) ||
        nghttp2_session_mem_recv(h2->session, bytes.ptr, len) < 0) {
        (void)nghttp2_session_terminate_session(h2->session, NGHTTP2_ENHANCE_YOUR_CALM);
        return -1;
    }
    h2->has_preface = true;
    return collect(h2) ? (ssize_t)len : -1;
}

static bool may_read(const struct tide__http2 *h2)
{
    return !h2->logs_in && h2->out.len < OUT_BYTES_MAX &&
           h2->decoded_bytes < DECODED_BYTES_AT_ONCE && nghttp2_session_want_read(h2->session) != 0;
}

/* Handles the frames that have arrived, and sends what follows from them. Returns false if the
 * connection has to end. */
static bool take_frames(struct tide__http2 *h2)
{
    struct tide_buf *in = &h2->conn->in;
    size_t at = 0;
    ssize_t used = 1;

    while (used > 0 && at < in->len && may_read(h2)) {
        used = take_frame(h2, (struct tide_slice){in->ptr + at, in->len - at});
        if (used < 0 || (h2->out.len >= OUT_BYTES_MAX && !flush(h2)))
            return false;
        at += (size_t)used;
    }
    in->len -= at;
    if (in->len > 0)
        memmove(in->ptr, in->ptr + at, in->len);
    return flush(h2);
}

/* Reads from the socket and handles what arrives. Returns false if the connection has to end. */
static bool receive(struct tide__http2 *h2)
{
    struct tide_buf *in = &h2->conn->in;
    ssize_t got = TIDE__HTTP_SCRATCH_BYTES;

    if (!h2->conn->blocked)
        h2->decoded_bytes = 0;
    if (!flush(h2) || !take_frames(h2))
        return false;
    for (int i = 0; i < READS_AT_ONCE && got == TIDE__HTTP_SCRATCH_BYTES && may_read(h2); i++) {
        uint8_t *to = tide_buf_reserve(in, TIDE__HTTP_SCRATCH_BYTES);

        got = to != NULL ? tide__http_io_read(h2->conn, to, TIDE__HTTP_SCRATCH_BYTES) : 0;
        if (got > 0)
            in->len += (size_t)got;
        if (got == 0 || !take_frames(h2))
            return false;
    }
    if (in->len == 0)
        tide_buf_deinit(in);
    if (h2->decoded_bytes < DECODED_BYTES_AT_ONCE || h2->conn->blocked)
        return true;
    /* The next turn begins with this event, because the socket may have nothing more to read. */
    h2->conn->blocked = event_add(&h2->conn->writable, NULL) == 0;
    return h2->conn->blocked;
}

/* ---- Calls from the connection ---- */

static bool must_send_goaway(const struct tide__http2 *h2)
{
    return !h2->sent_goaway && atomic_load_explicit(&h2->conn->loop->server->draining_since_ms,
                                                    memory_order_relaxed) > 0;
}

enum tide__http_next tide__http2_serve(struct tide__http_conn *conn)
{
    struct tide__http2 *h2;
    enum tide__http_phase phase;

    if (conn->h2 == NULL && !open_connection(conn))
        return TIDE__HTTP_NEXT_END;
    h2 = conn->h2;
    if (must_send_goaway(h2)) /* The client makes further calls on another connection. */
        h2->sent_goaway = nghttp2_submit_goaway(
                              h2->session, 0, nghttp2_session_get_last_proc_stream_id(h2->session),
                              NGHTTP2_NO_ERROR, NULL, 0) == 0;
    if (!receive(h2) || (nghttp2_session_want_read(h2->session) == 0 && h2->out.len == 0))
        return TIDE__HTTP_NEXT_END;
    phase = h2->stream_count > 0 || h2->head_ms != 0 || conn->blocked ? TIDE__HTTP_STREAMS
                                                                      : TIDE__HTTP_IDLE;
    if (phase != conn->phase)
        tide__http_loop_enter(conn, phase);
    return may_read(h2) ? TIDE__HTTP_NEXT_READ : TIDE__HTTP_NEXT_WAIT;
}

void tide__http2_woken(struct tide_http_exchange *x)
{
    struct tide__http_stream *stream = x->stream;
    struct tide__http2 *h2 = stream->h2;

    if (x->state == TIDE__HTTP_LOGGED_IN)
        h2->logs_in = false;
    if (stream->id != 0) {
        tide__grpc_continue(stream);
        return;
    }
    stream_free(stream);
    free_if_unused(h2);
}

enum tide__http_next tide__http2_check(struct tide__http_conn *conn, int64_t now_ms)
{
    const struct tide_http_options *options = &conn->loop->server->options;
    struct tide__http2 *h2 = conn->h2;
    bool sends = must_send_goaway(h2);

    if ((conn->blocked && now_ms - h2->sent_ms > (int64_t)options->idle_timeout_s * 1000) ||
        (h2->head_ms != 0 && now_ms - h2->head_ms > (int64_t)options->request_timeout_s * 1000))
        return TIDE__HTTP_NEXT_END;
    for (struct tide__http_link *at = h2->streams.next; at != &h2->streams; at = at->next)
        sends = tide__grpc_expire((struct tide__http_stream *)at, now_ms) || sends;
    if (sends)
        return tide__http2_serve(conn);
    return may_read(h2) ? TIDE__HTTP_NEXT_READ : TIDE__HTTP_NEXT_WAIT;
}

void tide__http2_close(struct tide__http_conn *conn)
{
    struct tide__http2 *h2 = conn->h2;

    if (h2 == NULL)
        return;
    /* GOAWAY tells the client which calls it may retry. It is sent only if the socket takes it. */
    if (h2->session != NULL &&
        nghttp2_session_terminate_session(h2->session, NGHTTP2_NO_ERROR) == 0 && collect(h2) &&
        h2->out.len > 0)
        (void)tide__http_io_write(conn, tide_buf_view(&h2->out), (struct tide_slice){NULL, 0});
    nghttp2_session_del(h2->session);
    h2->session = NULL;
    for (struct tide__http_link *at = h2->streams.next, *next; at != &h2->streams; at = next) {
        next = at->next;
        stream_close((struct tide__http_stream *)at);
    }
    forget_head(h2);
    tide_buf_deinit(&h2->out);
    tide_buf_deinit(&conn->in);
    tide__http_reservation_release(&conn->reservation);
    free_if_unused(h2);
}
