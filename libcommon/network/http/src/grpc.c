/* One unary gRPC call: makes a request of its head and its message, and sends the handler's
 * response as a message and a status. */
#include "http2_private.h"

#include "tide/base/ascii.h"
#include "tide/base/clock.h"

#include <stdio.h>

/* Longest text of an error, before it is percent-encoded. */
#define TEXT_BYTES_MAX 1000u

enum grpc_status {
    GRPC_INVALID_ARGUMENT = 3,
    GRPC_PERMISSION_DENIED = 7,
    GRPC_RESOURCE_EXHAUSTED = 8,
    GRPC_UNIMPLEMENTED = 12,
    GRPC_UNAVAILABLE = 14,
    GRPC_UNAUTHENTICATED = 16
};

/* ---- Responses ---- */

/* Returns the status of a call that has failed. Clients retry only after UNAVAILABLE. */
static enum grpc_status status_of(const struct tide_http_exchange *x)
{
    switch (x->status) {
    case 401:
        return GRPC_UNAUTHENTICATED;
    case 403:
        return GRPC_PERMISSION_DENIED;
    case 404:
    case 405:
    case 415:
        return GRPC_UNIMPLEMENTED;
    case 408:
        return GRPC_UNAVAILABLE;
    case 413:
        return GRPC_RESOURCE_EXHAUSTED;
    case 429: /* The server's own rate limit is over soon; the limit of a handler is not. */
        return x->refused != 0 ? GRPC_UNAVAILABLE : GRPC_RESOURCE_EXHAUSTED;
    default:
        return x->status >= 500 ? GRPC_UNAVAILABLE : GRPC_INVALID_ARGUMENT;
    }
}

/* Borrows both texts. nghttp2 copies them, although it does not declare them const. */
static nghttp2_nv header(const char *name, const char *value)
{
    return (nghttp2_nv){(uint8_t *)(uintptr_t)name, (uint8_t *)(uintptr_t)value, strlen(name),
                        strlen(value), NGHTTP2_NV_FLAG_NONE};
}

/* Gives nghttp2 the next part of the response's message, and the status after the last one. */
static ssize_t read_response(nghttp2_session *session, int32_t id, uint8_t *to, size_t room,
                             uint32_t *flags, nghttp2_data_source *source, void *context)
{
    struct tide__http_stream *stream = source->ptr;
    const struct tide_buf *message = &stream->x->response;
    const uint8_t prefix[TIDE__GRPC_PREFIX_BYTES] = {
        0, (uint8_t)(message->len >> 24), (uint8_t)(message->len >> 16),
        (uint8_t)(message->len >> 8), (uint8_t)message->len};
    const size_t left = sizeof(prefix) + message->len - stream->sent;
    const size_t len = left < room ? left : room;
    const nghttp2_nv trailer = header("grpc-status", "0");
    size_t at = 0;

    (void)context;
    for (; at < len && stream->sent + at < sizeof(prefix); at++)
        to[at] = prefix[stream->sent + at];
    if (at < len)
        memcpy(to + at, message->ptr + (stream->sent + at - sizeof(prefix)), len - at);
    stream->sent += len;
    if (len < left)
        return (ssize_t)len;
    *flags |= NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
    return nghttp2_submit_trailer(session, id, &trailer, 1) == 0 ? (ssize_t)len
                                                                 : NGHTTP2_ERR_CALLBACK_FAILURE;
}

/* Writes the value of grpc-message: percent-encoded, with a NUL at its end. */
static void encode_text(struct tide_slice text, char out[3 * TEXT_BYTES_MAX + 1])
{
    text = tide_slice_trim(tide_slice_cut_utf8(text, TEXT_BYTES_MAX));
    for (size_t i = 0; i < text.len; i++)
        if (text.ptr[i] >= ' ' && text.ptr[i] <= '~' && text.ptr[i] != '%')
            *out++ = (char)text.ptr[i];
        else
            out += snprintf(out, 4, "%%%02X", (unsigned)text.ptr[i]);
    *out = '\0';
}

static bool is_grpc(const struct tide_http_exchange *x)
{
    struct tide_slice type = tide_http_header(x, "Content-Type");

    type = tide__http_list_next(&type, ';');
    return tide_equal_fold(type, TIDE_SLICE("application/grpc")) ||
           tide_equal_fold(type, TIDE_SLICE("application/grpc+proto"));
}

/* Sends the response of the exchange. An error has no message, so flow control cannot delay it. */
static void respond(struct tide__http_stream *stream)
{
    struct tide_http_exchange *x = stream->x;
    nghttp2_session *session = stream->h2->session;
    const nghttp2_data_provider message = {.source.ptr = stream, .read_callback = read_response};
    char status[16], text[3 * TEXT_BYTES_MAX + 1];
    /* Other clients would take 200 for a success. */
    nghttp2_nv headers[5] = {header(":status", x->status != 415 || is_grpc(x) ? "200" : "415"),
                             header("content-type", "application/grpc"),
                             header("grpc-accept-encoding", "identity,gzip,deflate,snappy,zstd")};
    size_t count = 3;

    if (x->response.failed)
        x->status = 503;
    if (x->status != 200) {
        snprintf(status, sizeof(status), "%d", (int)status_of(x));
        encode_text(x->response.failed ? TIDE_SLICE("out of memory") : tide_buf_view(&x->response),
                    text);
        headers[count++] = header("grpc-status", status);
        headers[count++] = header("grpc-message", text);
    }
    stream->responded_ms = tide_clock_mono_ms();
    tide__http_count_response(x, x->status);
    if (nghttp2_submit_response(session, stream->id, headers, count,
                                x->status == 200 ? &message : NULL) != 0)
        (void)nghttp2_submit_rst_stream(session, 0, stream->id, NGHTTP2_INTERNAL_ERROR);
}

static void respond_if_refused(struct tide__http_stream *stream)
{
    if (stream->x->refused == 0)
        return;
    tide__http_respond_refusal(stream->x);
    respond(stream);
}

/* ---- Requests ---- */

bool tide__grpc_header(struct tide__http2 *h2, struct tide_slice name, struct tide_slice value)
{
    const bool is_host =
        tide_slice_eq(name, TIDE_SLICE(":authority")) || tide_slice_eq(name, TIDE_SLICE("host"));

    if (h2->path.len + h2->fields.len + name.len + value.len > TIDE__GRPC_HEAD_BYTES_MAX)
        return false;
    if (tide_slice_eq(name, TIDE_SLICE(":method"))) {
        h2->is_post = tide_slice_eq(value, TIDE_SLICE("POST"));
    } else if (tide_slice_eq(name, TIDE_SLICE(":path"))) {
        tide_buf_slice(&h2->path, value);
    } else if (is_host ? !h2->has_host : !tide_slice_starts(name, TIDE_SLICE(":"))) {
        /* nghttp2 has checked that neither name nor value has a line break. */
        tide_buf_slice(&h2->fields, is_host ? TIDE_SLICE("host") : name);
        tide_buf_str(&h2->fields, ": ");
        tide_buf_slice(&h2->fields, value);
        tide_buf_str(&h2->fields, "\r\n");
        h2->has_host = h2->has_host || is_host;
    }
    return true;
}

/* Creates the exchange for the head that was received. The head is written as HTTP/1.1, so that one
 * parser decides about repeated headers. Returns NULL if there is no memory. */
static struct tide_http_exchange *exchange_new(const struct tide__http2 *h2)
{
    struct tide_http_exchange *x = NULL;
    struct tide_buf text = {0};

    tide_buf_str(&text, TIDE_HTTP_GRPC " ");
    tide_buf_slice(&text, tide_buf_view(&h2->path));
    tide_buf_str(&text, " HTTP/1.1\r\n");
    tide_buf_slice(&text, tide_buf_view(&h2->fields));
    tide_buf_str(&text, "\r\n");
    if (!text.failed && !h2->path.failed && !h2->fields.failed)
        x = tide__http_exchange_new(h2->conn, tide_buf_view(&text));
    tide_buf_deinit(&text);
    return x;
}

static bool is_receiving(const struct tide__http_stream *stream)
{
    return stream->x != NULL && !stream->x->dispatched && stream->responded_ms == 0;
}

/* Receives the message of a call whose sender is known. */
static void receive(struct tide__http_stream *stream)
{
    tide__http_request_check(stream->x);
    respond_if_refused(stream);
    if (stream->ended)
        tide__grpc_end(stream);
}

bool tide__grpc_begin(struct tide__http_stream *stream)
{
    struct tide__http2 *h2 = stream->h2;
    struct tide_http_exchange *x = tide__http_tls_admits(h2->conn) ? exchange_new(h2) : NULL;
    struct tide_diag diag = {""};
    int status;

    if (x == NULL)
        return false;
    stream->x = x;
    x->stream = stream;
    status = tide__http_head_parse(tide__http_exchange_text(x), &x->head, &diag);
    x->head.body_bytes = 0; /* The prefix of the message has its length. */
    x->head.lacks_length = false;
    if (status != 0)
        tide__http_refuse(x, status, "%s", diag.text);
    else if (!is_grpc(x))
        tide__http_refuse(x, 415, "this port only accepts the content type application/grpc");
    else if (!h2->is_post)
        tide__http_refuse(x, 405, "gRPC calls must use the method POST");
    else
        tide__http_route(x);
    h2->logs_in = !tide__http_identify(x) && tide__http_request_log_in(x);
    if (!h2->logs_in)
        receive(stream);
    return true;
}

static void read_prefix(struct tide__http_stream *stream)
{
    struct tide_http_exchange *x = stream->x;
    const struct tide_slice encoding = tide_http_header(x, "grpc-encoding");

    for (size_t i = 1; i < TIDE__GRPC_PREFIX_BYTES; i++)
        x->head.body_bytes = x->head.body_bytes << 8 | stream->prefix[i];
    x->body_left = x->head.body_bytes;
    if (stream->prefix[0] > 1 || (stream->prefix[0] == 1 && encoding.len == 0))
        tide__http_refuse(x, 400, "the message has the compression flag %u%s",
                          (unsigned)stream->prefix[0],
                          encoding.len == 0 ? ", and the header grpc-encoding is missing" : "");
    if (stream->prefix[0] == 1)
        x->message_encoding = encoding;
    tide__http_body_check_length(x);
}

void tide__grpc_data(struct tide__http_stream *stream, struct tide_slice bytes)
{
    struct tide_http_exchange *x = stream->x;

    if (!is_receiving(stream))
        return;
    while (bytes.len > 0 && stream->prefix_len < TIDE__GRPC_PREFIX_BYTES) {
        stream->prefix[stream->prefix_len++] = bytes.ptr[0];
        bytes = (struct tide_slice){bytes.ptr + 1, bytes.len - 1};
        if (stream->prefix_len == TIDE__GRPC_PREFIX_BYTES)
            read_prefix(stream);
    }
    if (bytes.len > x->body_left) {
        tide__http_refuse(x, 400, "the call has more than one message");
    } else if (bytes.len > 0) {
        tide__http_body_add(x, bytes);
        x->body_left -= bytes.len;
    }
    respond_if_refused(stream);
}

void tide__grpc_end(struct tide__http_stream *stream)
{
    if (!is_receiving(stream))
        return;
    if (stream->prefix_len < TIDE__GRPC_PREFIX_BYTES || stream->x->body_left > 0)
        tide__http_refuse(stream->x, 400, "the call has ended before its message was complete");
    if (!tide__http_request_queue(stream->x))
        respond_if_refused(stream);
}

void tide__grpc_continue(struct tide__http_stream *stream)
{
    if (stream->x->state == TIDE__HTTP_LOGGED_IN)
        receive(stream);
    else
        respond(stream);
}

bool tide__grpc_expire(struct tide__http_stream *stream, int64_t now_ms)
{
    const struct tide__http_conn *conn = stream->h2->conn;
    const int64_t idle_ms = (int64_t)conn->loop->server->options.idle_timeout_s * 1000;
    const char *why;
    int status;

    if (stream->responded_ms != 0 && now_ms - stream->responded_ms > idle_ms) {
        stream->responded_ms = now_ms;
        return nghttp2_submit_rst_stream(stream->h2->session, 0, stream->id, NGHTTP2_CANCEL) == 0;
    }
    if (!is_receiving(stream))
        return false;
    status = tide__http_request_timeout(conn, stream->x, now_ms, &why);
    if (status == 0)
        return false;
    tide__http_refuse(stream->x, status, "%s", why);
    respond_if_refused(stream);
    return true;
}

struct tide_slice tide_http_grpc_encoding(const struct tide_http_exchange *x)
{
    return x->message_encoding;
}
