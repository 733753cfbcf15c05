/* The server's side of a proxy. On the wire a unary call is a stream with one message in each
 * direction, so both are forwarded alike. A stream is not read while its last message waits, which
 * bounds the memory and passes backpressure on. */
#include "rpc_private.h"

#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/rpc/authorize.h"

#include <stdio.h>
#include <stdlib.h>

TIDE_COUNTER(forwarded, "tide_rpc_proxied_bytes_total", "",
             "Bytes forwarded between processes that cannot reach each other.");

struct side {
    struct tunnel *tunnel;
    struct side *other;
    struct tide_rpc_stream *stream; /* NULL: it is closed. */
    struct tide_buf pending;        /* The next message for this stream, if has_pending. */
    bool has_pending;
};

/* Freed when both streams are closed. */
struct tunnel {
    pthread_mutex_t lock; /* Guards both sides. */
    struct side caller, target;
};

static void flush_locked(struct side *side, size_t queue_bytes_max)
{
    enum tide_err err;

    if (!side->has_pending || side->stream == NULL)
        return;
    err = tide_rpc_stream_send(side->stream, &side->pending, queue_bytes_max);
    if (err == TIDE_ERR_LIMIT) /* on_drained() follows. */
        return;
    if (err != TIDE_OK && err != TIDE_ERR_UNAVAILABLE) /* One that is ending keeps its status. */
        tide_rpc_stream_cancel(side->stream);
    tide_buf_deinit(&side->pending);
    side->has_pending = false;
    if (side->other->stream != NULL)
        tide_rpc_stream_resume(side->other->stream);
}

static void on_message(void *context, struct tide_rpc_stream *stream, struct tide_buf *message)
{
    const struct side *side = context;

    tide_metric_add(&forwarded, (int64_t)message->len);
    pthread_mutex_lock(&side->tunnel->lock);
    if (side->other->stream != NULL) {
        tide_rpc_stream_pause(stream); /* Within this callback it takes effect at once. */
        side->other->pending = *message;
        side->other->has_pending = true;
        *message = (struct tide_buf){0};
        flush_locked(side->other, 0);
    }
    pthread_mutex_unlock(&side->tunnel->lock);
}

static void on_drained(void *context, struct tide_rpc_stream *stream)
{
    struct side *side = context;

    (void)stream;
    pthread_mutex_lock(&side->tunnel->lock);
    flush_locked(side, 0);
    pthread_mutex_unlock(&side->tunnel->lock);
}

static void on_end(void *context, struct tide_rpc_stream *stream)
{
    const struct side *side = context;

    (void)stream;
    pthread_mutex_lock(&side->tunnel->lock);
    if (side->other->stream != NULL)
        tide_rpc_stream_finish(side->other->stream, TIDE_OK, NULL);
    pthread_mutex_unlock(&side->tunnel->lock);
}

static void finish_caller_locked(struct side *caller, enum tide_err err, const char *detail)
{
    flush_locked(caller, SIZE_MAX);
    /* The caller would take these for faults of its own connection. */
    if (err == TIDE_ERR_CANCELED || strcmp(detail, TIDE_RPC_WRONG_NODE) == 0)
        tide_rpc_stream_finish(caller->stream, TIDE_ERR_UNAVAILABLE,
                               "the proxy cannot reach the node");
    else
        tide_rpc_stream_finish(caller->stream, err, detail);
}

static void on_closed(void *context, enum tide_err err, const char *detail)
{
    struct side *side = context;
    struct tunnel *tunnel = side->tunnel;
    bool is_last;

    pthread_mutex_lock(&tunnel->lock);
    side->stream = NULL;
    tide_buf_deinit(&side->pending);
    is_last = side->other->stream == NULL;
    if (!is_last) {
        tide_rpc_stream_resume(side->other->stream); /* Its status follows its messages. */
        if (side == &tunnel->caller)
            tide_rpc_stream_cancel(tunnel->target.stream);
        else
            finish_caller_locked(&tunnel->caller, err, detail);
    }
    pthread_mutex_unlock(&tunnel->lock);
    if (is_last) {
        pthread_mutex_destroy(&tunnel->lock);
        tide_mem_free(tunnel);
    }
}

static const struct tide_rpc_stream_handler handler = {
    .message = on_message, .end = on_end, .drained = on_drained, .closed = on_closed};

static enum tide_err open_target_locked(struct side *target,
                                        const struct tide__rpc_proxy_request *request,
                                        struct tide_diag *diag)
{
    const struct tide_slice header = tide__rpc_header(request->call, TIDE__RPC_TARGET_KEY);
    const int64_t left_ms = tide_rpc_call_left_ms(request->call);
    char text[TIDE__RPC_TARGET_BYTES] = "", *method;
    struct tide_rpc_channel *channel;
    struct tide_buf names = {0};
    unsigned long long node;
    enum tide_err err;

    if (header.len < sizeof(text))
        tide_copy(text, header.ptr, header.len);
    node = strtoull(text, &method, 10);
    if (node == 0 || node > UINT32_MAX || method[0] != '/' ||
        strcmp(method, TIDE__RPC_PROXY_METHOD) == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the call has no valid target");
    if (!tide_rpc_call_admits(request->call, method))
        return tide_diag_err(diag, TIDE_ERR_DENIED, "the certificate does not allow this method");
    channel = request->resolve(request->context, (uint32_t)node);
    if (channel == NULL)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "the proxy has no route to node %llu",
                             node);
    tide__rpc_caller_names(request->call, &names);
    err = tide_buf_ok(&names);
    if (err == TIDE_OK)
        err = tide__rpc_stream_open_for(tide_buf_view(&names), channel, method,
                                        left_ms > 0 ? left_ms : 1, &handler, target, NULL, false,
                                        &target->stream);
    tide_buf_deinit(&names);
    return err;
}

void *tide__rpc_proxy_open(void *request, struct tide_rpc_stream *stream,
                           const struct tide_rpc_stream_handler **out)
{
    struct tunnel *tunnel = tide_mem_new(sizeof(*tunnel));
    struct tide_diag diag = {""};
    enum tide_err err;

    if (tunnel == NULL)
        return NULL;
    tunnel->caller = (struct side){.tunnel = tunnel, .other = &tunnel->target, .stream = stream};
    tunnel->target = (struct side){.tunnel = tunnel, .other = &tunnel->caller};
    pthread_mutex_init(&tunnel->lock, NULL);
    pthread_mutex_lock(&tunnel->lock);
    err = open_target_locked(&tunnel->target, request, &diag);
    if (err != TIDE_OK)
        tide_rpc_stream_finish(stream, err, diag.text);
    pthread_mutex_unlock(&tunnel->lock);
    *out = &handler;
    return &tunnel->caller;
}
