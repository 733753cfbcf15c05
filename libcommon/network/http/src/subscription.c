/* Subscriptions: responses that a handler produces message by message. libwslay reads and writes
 * the frames of a WebSocket. The exchange alternates between its handler, while `dispatched` is
 * set, and the event loop. */
#include "tide/http/subscription.h"

#include "event_loop_private.h"
#include "tide/base/ascii.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/codec/json.h"

#include <openssl/evp.h>
#include <stdio.h>
#include <wslay/wslay.h>

/* Proxies close connections that are silent for 30 s or a minute. */
#define HEARTBEAT_MS 15000
/* Clients have nothing to send but control frames. */
#define RECEIVED_MESSAGE_BYTES_MAX 4096
/* Bytes read from one client before others get their turn. */
#define READ_BYTES_AT_ONCE ((size_t)16 << 10)
/* A control frame has 125 bytes, of which the status code takes two. */
#define REASON_BYTES_MAX 123
#define KEY_BYTES 24
#define CLOSE_TRY_AGAIN_LATER 1013

struct tide__http_subscription {
    void *state;
    void (*free_state)(void *state);
    int64_t pause_ms; /* Set by the handler's side, like the fields above. */

    /* Used by the event loop only. */
    wslay_event_context_ptr websocket; /* NULL: the messages are lines. */
    struct tide_buf out;               /* Sent from out_at on. */
    size_t out_at;
    size_t read_bytes_left;
    int64_t due_ms; /* When to call the handler; monotonic. */
    bool is_ending; /* The connection ends when `out` is sent. */
};

/* ---- The WebSocket ---- */

static ssize_t on_receive(wslay_event_context_ptr websocket, uint8_t *to, size_t len, int flags,
                          void *context)
{
    struct tide_http_exchange *x = context;
    struct tide__http_subscription *s = x->subscription;
    const ssize_t got = s->read_bytes_left < len ? -1 : tide__http_io_read(x->conn, to, len);

    (void)flags;
    if (got > 0) {
        s->read_bytes_left -= (size_t)got;
        return got;
    }
    wslay_event_set_error(websocket, got < 0 ? WSLAY_ERR_WOULDBLOCK : WSLAY_ERR_CALLBACK_FAILURE);
    return -1;
}

static ssize_t on_send(wslay_event_context_ptr websocket, const uint8_t *bytes, size_t len,
                       int flags, void *context)
{
    const struct tide_http_exchange *x = context;

    (void)websocket;
    (void)flags;
    tide_buf_add(&x->subscription->out, bytes, len);
    return (ssize_t)len;
}

static bool header_has(const struct tide_http_exchange *x, const char *name, const char *token)
{
    struct tide_slice rest = tide_http_header(x, name);

    while (rest.len > 0)
        if (tide_equal_fold(tide__http_list_next(&rest, ','), tide_slice_str(token)))
            return true;
    return false;
}

/* Checks the opening handshake, and adds the headers that accept it (RFC 6455, section 4.2). */
static enum tide_err upgrade(struct tide_http_exchange *x, wslay_event_context_ptr *out,
                             struct tide_diag *diag)
{
    static const struct wslay_event_callbacks callbacks = {.recv_callback = on_receive,
                                                           .send_callback = on_send};
    const struct tide_slice key = tide_http_header(x, "Sec-WebSocket-Key");
    unsigned char digest[EVP_MAX_MD_SIZE], accept[32];
    unsigned digest_len;
    char text[64];
    int len;

    if (!header_has(x, "Connection", "upgrade") || key.len != KEY_BYTES ||
        !header_has(x, "Sec-WebSocket-Version", "13"))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "a WebSocket needs the headers Connection: Upgrade, "
                             "Sec-WebSocket-Version: 13 and a Sec-WebSocket-Key of 16 bytes");
    /* Browsers send their credentials along, and show the messages to any page. */
    if (!tide__http_is_own_page(x) && !tide__http_cors_allows(x))
        return tide_diag_err(diag, TIDE_ERR_FORBIDDEN,
                             "WebSockets from %.*s are not allowed (http.cors_origins)",
                             TIDE_SLICE_ARGS(tide_http_header(x, "Origin")));
    len = snprintf(text, sizeof(text), "%.*s258EAFA5-E914-47DA-95CA-C5AB0DC85B11",
                   TIDE_SLICE_ARGS(key));
    if (EVP_Digest(text, (size_t)len, digest, &digest_len, EVP_sha1(), NULL) != 1 ||
        wslay_event_context_server_init(out, &callbacks, x) != 0)
        return TIDE_ERR_NO_MEMORY;
    wslay_event_config_set_max_recv_msg_length(*out, RECEIVED_MESSAGE_BYTES_MAX);
    (void)EVP_EncodeBlock(accept, digest, (int)digest_len);
    tide_http_add_header(x, "Upgrade", "websocket");
    tide_http_add_header(x, "Sec-WebSocket-Accept", (const char *)accept);
    return TIDE_OK;
}

/* ---- The handler's side ---- */

enum tide_err tide_http_subscribe(struct tide_http_exchange *x, void *state,
                                  void (*free_state)(void *state), struct tide_diag *diag)
{
    struct tide__http_subscription *s;
    enum tide_err err = tide_http_params_check(x, diag);

    if (err != TIDE_OK)
        return err;
    if (x->head.is_1_0 || !tide_slice_eq(x->head.method, TIDE_SLICE("GET")))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "this endpoint needs GET and HTTP/1.1");
    s = tide_mem_new(sizeof(*s));
    if (s == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (header_has(x, "Upgrade", "websocket"))
        err = upgrade(x, &s->websocket, diag);
    else
        tide_http_add_header(x, "Content-Type", "application/x-ndjson");
    if (err != TIDE_OK) {
        tide_mem_free(s);
        return err;
    }
    s->state = state;
    s->free_state = free_state;
    x->subscription = s;
    return TIDE_OK;
}

void *tide_http_subscription_state(const struct tide_http_exchange *x)
{
    return x->subscription == NULL ? NULL : x->subscription->state;
}

void tide_http_publish(struct tide_http_exchange *x, struct tide_buf *message, int64_t pause_ms)
{
    pthread_mutex_lock(&x->lock);
    x->subscription->pause_ms = pause_ms;
    x->status = 200;
    x->response = *message;
    *message = (struct tide_buf){0};
    x->disconnect_fn = NULL;
    x->state = TIDE__HTTP_RESPONDED;
    tide__http_loop_wake_unlock(x); /* From here on x may have been freed. */
}

void tide__http_subscription_free(struct tide__http_subscription *s)
{
    if (s == NULL)
        return;
    s->free_state(s->state);
    if (s->websocket != NULL)
        wslay_event_context_free(s->websocket);
    tide_buf_deinit(&s->out);
    tide_mem_free(s);
}

/* ---- Messages ---- */

/* Queues a message, or a heartbeat if it is empty. */
static void add_message(struct tide__http_subscription *s, struct tide_slice text)
{
    const struct wslay_event_msg message = {text.len > 0 ? WSLAY_TEXT_FRAME : WSLAY_PING, text.ptr,
                                            text.len};

    if (s->websocket == NULL) {
        tide_buf_printf(&s->out, "%zx\r\n", text.len + 1);
        tide_buf_slice(&s->out, text);
        tide_buf_str(&s->out, "\n\r\n");
    } else if (wslay_event_queue_msg(s->websocket, &message) == WSLAY_ERR_NOMEM) {
        s->out.failed = true;
    }
}

/* Queues the end of the subscription, for the reason that an HTTP status and its text give. */
static void add_end(struct tide__http_subscription *s, int status, struct tide_slice why)
{
    struct tide_buf line = {0};
    struct tide_json json = tide_json(&line);

    s->is_ending = true;
    if (tide_slice_ends(why, TIDE_SLICE("\n")))
        why.len--;
    if (s->websocket != NULL) {
        why = tide_slice_cut_utf8(why, REASON_BYTES_MAX);
        (void)wslay_event_queue_close(s->websocket,
                                      status == 503  ? CLOSE_TRY_AGAIN_LATER
                                      : status < 500 ? WSLAY_CODE_POLICY_VIOLATION
                                                     : WSLAY_CODE_INTERNAL_SERVER_ERROR,
                                      why.ptr, tide_slice_is_utf8(why) ? why.len : 0);
        return;
    }
    tide_json_object_begin(&json);
    tide_json_field_string(&json, "error", why);
    tide_json_object_end(&json);
    if (!line.failed)
        add_message(s, tide_buf_view(&line));
    tide_buf_str(&s->out, "0\r\n\r\n");
    tide_buf_deinit(&line);
}

/* Sends as much as the client takes. Returns false if the connection is broken. */
static bool flush(struct tide__http_conn *conn)
{
    struct tide__http_subscription *s = conn->x->subscription;

    if (s->websocket != NULL) {
        if (wslay_event_send(s->websocket) != 0)
            return false;
        s->is_ending |= wslay_event_get_close_sent(s->websocket) != 0;
    }
    if (s->out.failed)
        return false;
    while (!conn->blocked && s->out_at < s->out.len) {
        const ssize_t put = tide__http_io_write(
            conn, (struct tide_slice){s->out.ptr + s->out_at, s->out.len - s->out_at},
            (struct tide_slice){NULL, 0});

        if (put < 0 || (put == 0 && event_add(&conn->writable, NULL) != 0))
            return false;
        conn->blocked = put == 0;
        if (put > 0)
            conn->since_ms = tide_clock_mono_ms();
        s->out_at += (size_t)put;
    }
    if (!conn->blocked) {
        tide_buf_deinit(&s->out);
        s->out_at = 0;
        tide__http_reservation_shrink(&conn->x->unsent_reservation, 0);
    }
    return true;
}

/* Reads what the client has sent. Returns false if it has disconnected. */
static bool receive(struct tide__http_conn *conn)
{
    struct tide__http_subscription *s = conn->x->subscription;

    if (s->websocket == NULL || !wslay_event_want_read(s->websocket))
        return tide__http_io_read(conn, conn->loop->scratch, TIDE__HTTP_SCRATCH_BYTES) != 0;
    s->read_bytes_left = READ_BYTES_AT_ONCE;
    return wslay_event_recv(s->websocket) == 0;
}

/* ---- Calls of the handler ---- */

/* Passes the exchange of an authenticated client to its pool, or ends the subscription. */
static void dispatch(struct tide_http_exchange *x)
{
    if (x->refused == 0)
        tide__http_authorize(x);
    if (!tide__http_request_queue(x))
        add_end(x->subscription, x->refused, tide_buf_view(&x->why));
}

static void call_handler(struct tide_http_exchange *x)
{
    if (!tide__http_tls_admits(x->conn)) {
        add_end(x->subscription, 403, TIDE_SLICE("the TLS settings do not admit this client"));
    } else if (tide__http_identify_again(x)) {
        dispatch(x);
    } else {
        x->dispatched = true;
        if (!tide__http_log_in(x)) /* It is tried again at the next tick. */
            x->dispatched = false;
    }
}

static void begin(struct tide_http_exchange *x)
{
    struct tide__http_subscription *s = x->subscription;

    tide__http_head_write(x, s->websocket != NULL ? 101 : 200, &s->out);
    tide_buf_str(&s->out, s->websocket != NULL
                              ? "Connection: Upgrade\r\n\r\n"
                              : "Transfer-Encoding: chunked\r\nConnection: close\r\n\r\n");
    s->out.failed |= x->headers.failed;
    x->begun = true;
    x->unsent_reservation.quota = &x->server->quotas[TIDE__HTTP_QUOTA_RESPONSES];
    x->unsent_reservation.bucket = x->reservation.bucket;
}

void tide__http_subscription_woken(struct tide_http_exchange *x)
{
    struct tide__http_subscription *s = x->subscription;

    if (!x->begun)
        begin(x);
    if (s->is_ending) /* The client has closed the WebSocket meanwhile. */
        return;
    if (x->state == TIDE__HTTP_LOGGED_IN) {
        dispatch(x);
        return;
    }
    if (x->status != 200)
        add_end(s, x->status, tide_buf_view(&x->response));
    else if (x->response.failed ||
             (x->response.len > TIDE__HTTP_STREAM_BYTES_MIN &&
              !tide__http_reservation_grow(&x->unsent_reservation, x->response.len)))
        add_end(s, 503, TIDE_SLICE("the memory for responses is used up"));
    else if (x->response.len > 0)
        add_message(s, tide_buf_view(&x->response));
    tide_buf_deinit(&x->response);
    s->due_ms = tide_clock_mono_ms() + s->pause_ms;
}

enum tide__http_next tide__http_subscription_serve(struct tide__http_conn *conn, bool is_readable)
{
    struct tide_http_exchange *x = conn->x;
    struct tide__http_subscription *s = x->subscription;
    const int64_t now_ms = tide_clock_mono_ms();
    const int64_t silent_ms = now_ms - conn->since_ms;

    if (conn->ended || (is_readable && !receive(conn)) || !flush(conn))
        return TIDE__HTTP_NEXT_CUT;
    if (!s->is_ending && atomic_load_explicit(&x->server->draining_since_ms, memory_order_relaxed))
        add_end(s, 503, TIDE_SLICE("shutting down"));
    if (!s->is_ending && !conn->blocked && silent_ms > HEARTBEAT_MS)
        add_message(s, TIDE_SLICE(""));
    if (!s->is_ending && !conn->blocked && !x->dispatched && now_ms >= s->due_ms)
        call_handler(x);
    if (!flush(conn))
        return TIDE__HTTP_NEXT_CUT;
    /* Nothing is read meanwhile, so a client cannot pile up pongs. */
    if (conn->blocked)
        return now_ms - conn->since_ms > (int64_t)x->server->options.idle_timeout_s * 1000
                   ? TIDE__HTTP_NEXT_CUT
                   : TIDE__HTTP_NEXT_WAIT;
    return s->is_ending ? TIDE__HTTP_NEXT_END : TIDE__HTTP_NEXT_READ;
}
