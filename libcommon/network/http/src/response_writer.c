/* Sends responses: the head, then the body as a whole or in chunks. */
#include "event_loop_private.h"

#include "tide/base/clock.h"

#include <time.h>

/* ---- The head ---- */

static const char *reason_of(int status)
{
    static const struct {
        int status;
        const char *text;
    } reasons[] = {
        {101, "Switching Protocols"},
        {200, "OK"},
        {204, "No Content"},
        {302, "Found"},
        {400, "Bad Request"},
        {401, "Unauthorized"},
        {403, "Forbidden"},
        {404, "Not Found"},
        {405, "Method Not Allowed"},
        {408, "Request Timeout"},
        {413, "Content Too Large"},
        {414, "URI Too Long"},
        {415, "Unsupported Media Type"},
        {417, "Expectation Failed"},
        {422, "Unprocessable Content"},
        {429, "Too Many Requests"},
        {431, "Request Header Fields Too Large"},
        {500, "Internal Server Error"},
        {501, "Not Implemented"},
        {503, "Service Unavailable"},
        {505, "HTTP Version Not Supported"},
    };

    for (size_t i = 0; i < sizeof(reasons) / sizeof(reasons[0]); i++)
        if (reasons[i].status == status)
            return reasons[i].text;
    return ""; /* Clients ignore this text (RFC 9112, section 4). */
}

/* Returns the Date header (RFC 9110, section 5.6.7). It is created once per second. */
static const char *date_now(struct tide__http_loop *loop)
{
    const int64_t now_s = tide_clock_wall_ms() / 1000;
    const time_t time = (time_t)now_s;
    struct tm parts;

    if (now_s != loop->date_s && gmtime_r(&time, &parts) != NULL) {
        strftime(loop->date, sizeof(loop->date), "%a, %d %b %Y %H:%M:%S GMT", &parts);
        loop->date_s = now_s;
    }
    return loop->date;
}

static bool has_body(int status)
{
    return status != 204 && status != 304;
}

void tide__http_head_write(struct tide_http_exchange *x, int status, struct tide_buf *out)
{
    tide_buf_printf(out, "HTTP/1.1 %d %s\r\nDate: %s\r\n", status, reason_of(status),
                    date_now(x->loop));
    tide_buf_slice(out, tide_buf_view(&x->headers));
    if (x->server->options.auth != NULL)
        tide_auth_headers(x->server->options.auth, tide_buf_view(&x->headers), out);
    tide__http_count_response(x, status);
}

/* Creates the head of a response. */
static void begin(struct tide_http_exchange *x, bool in_pieces)
{
    struct tide_buf *text = &x->text;
    const bool draining =
        atomic_load_explicit(&x->server->draining_since_ms, memory_order_relaxed) > 0;

    if (x->headers.failed || x->response.failed) { /* There was no memory for headers or body. */
        tide_buf_deinit(&x->headers);
        tide_buf_deinit(&x->response);
        x->status = 503;
        tide_buf_str(&x->headers, "Retry-After: 1\r\n");
    }
    if (in_pieces && x->head.is_1_0)
        x->closes = true; /* In HTTP/1.0 the response ends with the connection. */
    tide__http_head_write(x, x->status, text);
    if (in_pieces && !x->head.is_1_0)
        tide_buf_str(text, "Transfer-Encoding: chunked\r\n");
    else if (!in_pieces && has_body(x->status))
        tide_buf_printf(text, "Content-Length: %zu\r\n", x->response.len);
    if (x->closes || draining)
        tide_buf_str(text, "Connection: close\r\n");
    else if (x->head.is_1_0)
        tide_buf_str(text, "Connection: keep-alive\r\n");
    tide_buf_str(text, "\r\n");
    x->begun = true;
}

/* ---- Choosing what to send next ---- */

enum next { NEXT_READY, NEXT_LATER, NEXT_NONE, NEXT_BROKEN };

static bool is_head(const struct tide_http_exchange *x)
{
    return tide_slice_eq(x->head.method, TIDE_SLICE("HEAD"));
}

static enum next next_whole(struct tide_http_exchange *x)
{
    if (x->last)
        return NEXT_NONE;
    if (!x->begun)
        begin(x, false);
    if (!is_head(x) && has_body(x->status)) {
        x->sending = x->response;
        x->response = (struct tide_buf){0};
    }
    x->last = true;
    return NEXT_READY;
}

/* Takes over what the handler has written so far. */
static void take_pending_locked(struct tide_http_exchange *x)
{
    struct tide_buf empty = x->sending;

    x->sending = x->pending;
    x->sending_at = 0;
    empty.len = 0;
    x->pending = empty;
}

static void frame(struct tide_http_exchange *x, bool first)
{
    if (x->head.is_1_0)
        return;
    if (!first)
        tide_buf_str(&x->text, "\r\n");
    if (x->last)
        tide_buf_str(&x->text, "0\r\n\r\n");
    else
        tide_buf_printf(&x->text, "%zx\r\n", x->sending.len);
}

static enum next next_piece(struct tide__http_conn *conn)
{
    struct tide_http_exchange *x = conn->x;
    const bool first = !x->begun;
    bool ended;

    if (x->last)
        return NEXT_NONE;
    pthread_mutex_lock(&x->lock);
    ended = x->ended;
    if (x->pending.len > 0)
        take_pending_locked(x);
    else if (!ended)
        x->waiting = true;
    pthread_mutex_unlock(&x->lock);
    if (x->sending.len == 0 && !ended)
        return NEXT_LATER;
    if (first)
        begin(x, true);
    x->last = x->sending.len == 0 && x->complete;
    /* In HTTP/1.0, which nginx uses by default, only a reset tells an incomplete response from a
     * complete one (RFC 9112, section 8). */
    if (x->head.is_1_0 && (first || x->last))
        tide__http_io_set_abortive_close(conn, !x->last);
    if (x->sending.len == 0 && !x->complete)
        return NEXT_BROKEN;
    frame(x, first);
    return NEXT_READY;
}

/* Responds to a HEAD request for a stream before its handler is done. The handler then sees a
 * disconnect. */
static enum next next_of_head(struct tide_http_exchange *x)
{
    if (x->last)
        return NEXT_NONE;
    begin(x, true);
    x->last = true;
    tide__http_exchange_disconnected(x);
    return NEXT_READY;
}

static enum next next_of(struct tide__http_conn *conn)
{
    struct tide_http_exchange *x = conn->x;
    bool streams;

    tide_buf_deinit(&x->text);
    x->text_at = 0;
    x->sending.len = x->sending_at = 0;
    pthread_mutex_lock(&x->lock);
    streams = x->state == TIDE__HTTP_STREAMING;
    pthread_mutex_unlock(&x->lock);
    if (!streams)
        return next_whole(x);
    return is_head(x) ? next_of_head(x) : next_piece(conn);
}

/* ---- Sending ---- */

static struct tide_slice rest_of(const struct tide_buf *buf, size_t at)
{
    return (struct tide_slice){at == 0 ? buf->ptr : buf->ptr + at, buf->len - at};
}

/* Updates the counts when the client has received bytes, and wakes a blocked writer. */
static void account(struct tide_http_exchange *x, size_t bytes)
{
    const size_t of_text = x->text.len - x->text_at;
    const size_t of_body = bytes > of_text ? bytes - of_text : 0;

    x->text_at += bytes - of_body;
    x->sending_at += of_body;
    pthread_mutex_lock(&x->lock);
    if (x->state == TIDE__HTTP_STREAMING && of_body > 0) {
        x->unsent -= of_body;
        tide__http_reservation_shrink(&x->unsent_reservation, x->unsent);
        pthread_cond_signal(&x->drained);
    }
    pthread_mutex_unlock(&x->lock);
}

enum tide__http_sent tide__http_send(struct tide__http_conn *conn)
{
    struct tide_http_exchange *x = conn->x;

    while (!conn->blocked) {
        ssize_t put;

        if (x->text_at == x->text.len && x->sending_at == x->sending.len) {
            const enum next next = next_of(conn);

            if (next == NEXT_NONE)
                return TIDE__HTTP_SENT_ALL;
            if (next == NEXT_LATER)
                return TIDE__HTTP_SENT_SOME;
            if (next == NEXT_BROKEN || x->text.failed)
                return TIDE__HTTP_SENT_BROKEN;
        }
        put = tide__http_io_write(conn, rest_of(&x->text, x->text_at),
                                  rest_of(&x->sending, x->sending_at));
        if (put < 0)
            return TIDE__HTTP_SENT_BROKEN;
        if (put > 0) {
            conn->since_ms = tide_clock_mono_ms();
            account(x, (size_t)put);
        } else {
            conn->blocked = event_add(&conn->writable, NULL) == 0;
            if (!conn->blocked)
                return TIDE__HTTP_SENT_BROKEN;
        }
    }
    return TIDE__HTTP_SENT_SOME;
}

bool tide__http_send_continue(struct tide__http_conn *conn)
{
    static const struct tide_slice text = {(const uint8_t *)"HTTP/1.1 100 Continue\r\n\r\n", 25};

    /* If these few bytes do not fit, the client has not read earlier responses. */
    return tide__http_io_write(conn, text, (struct tide_slice){NULL, 0}) == (ssize_t)text.len;
}
