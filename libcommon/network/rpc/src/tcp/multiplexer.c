/* Multiplexed streams: docs/format/tcp-transport.md has their frames.
 *
 * A short stream over gRPC costs each side several packets, and as many threads that wake. Here it
 * costs one message of a lasting TCP stream, the carrier, in each direction.
 *
 * Sending. Each stream has a queue of frames. The carrier takes a frame only when the socket has
 * taken the one before, and the streams take turns. So a peer that does not read fills the queues,
 * whose bounds then slow the senders, and a stream with much data delays another one by only one
 * message at a time. A receiver cannot pause a single stream, so no windows are needed.
 *
 * Callbacks. They all run on the thread of the carrier's loop, without the lock. Other threads put
 * a stream on the list `due`, and that thread then calls drained() or closed().
 *
 * Lifetime. A stream is freed when closed() has returned and its last frame has left. Only the
 * loop's thread calls closed(), so it may use a stream that has not ended without the lock. */
#include "multiplexer_private.h"

#include "method_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"

/* A client sends further streams over gRPC. */
#define CLIENT_STREAMS_MAX 2048u
/* A server closes a carrier with more. It also counts refused streams until the refusal has left,
 * so this bounds the memory for a client that does not read. */
#define SERVER_STREAMS_MAX ((size_t)4 * CLIENT_STREAMS_MAX)
/* A client closes a carrier that has had no stream for this long, because it costs keepalives. */
#define IDLE_MS 30000
/* The pauses before a new carrier: after the last one has broken, and after an attempt that has
 * failed because of an old server or a firewall. */
#define PAUSE_MS 1000
#define PAUSE_UNSUPPORTED_MS 10000
/* The deadlines of all streams are checked at most this often. */
#define DEADLINE_CHECK_MS 100

TIDE_COUNTER(multiplexed, "tide_rpc_multiplexed_streams_total", "",
             "Streams that this process has opened on a shared TCP connection, without gRPC.");

struct frame {
    struct tide_list_node node;
    struct tide_buf bytes; /* With the trailer. */
};

struct stream {
    struct tide_map_node node; /* The key is `id`. */
    struct tide_rpc_stream base;
    struct tide__mux *mux;
    uint64_t id;
    const struct tide_rpc_stream_handler *handler; /* NULL: the server has refused it. */
    void *context;
    int64_t deadline_ms; /* INT64_MAX: none. Only clients have one. */

    /* The lock of the multiplexer guards the rest. */
    struct tide_list frames;
    size_t queued_bytes, queue_bytes_max;
    struct tide_list_node ready_node; /* In `ready` while the stream has frames. */
    struct tide_list_node due_node;
    bool is_due;
    bool is_announced; /* The peer may know the stream. */
    bool wants_drained;
    bool is_finishing; /* No more messages are taken for sending. */
    bool has_peer_finished;
    bool has_ended; /* closed() is due, or has been called. */
    bool is_closed; /* It has returned. */
    enum tide_err err;
    char detail[TIDE__RPC_DETAIL_BYTES_MAX + 1];
};

struct tide__mux {
    size_t message_bytes_max;
    /* The streams of a server have this method. NULL on a client. */
    struct tide__rpc_method *method;
    uint32_t node; /* That of the server when it accepted the carrier. */

    pthread_mutex_t lock;             /* Guards the rest. Then those of the carrier. */
    struct tide__tcp_stream *carrier; /* NULL: there is none. */
    bool is_open;                     /* A client may open streams. */
    struct tide_map streams;
    struct tide_list ready, due;
    uint64_t last_id;
    int64_t used_ms;    /* When a client last had a stream. */
    int64_t retry_ms;   /* A client opens no carrier before this time. */
    int64_t checked_ms; /* When deadlines were last checked. */
};

static const struct tide__rpc_stream_kind stream_kind;

static bool is_server(const struct tide__mux *mux)
{
    return mux->method != NULL;
}

/* ---- Streams and their queues ---- */

/* Returns NULL if there is no memory. */
static struct stream *stream_new_locked(struct tide__mux *mux, uint64_t id)
{
    struct stream *stream = tide_mem_new(sizeof(*stream));

    if (stream == NULL)
        return NULL;
    stream->base.kind = &stream_kind;
    stream->mux = mux;
    stream->id = id;
    stream->deadline_ms = INT64_MAX;
    stream->is_announced = is_server(mux);
    if (tide_map_insert(&mux->streams, &stream->node, TIDE_MAP_KEY(stream->id)) == TIDE_OK)
        return stream;
    tide_mem_free(stream);
    return NULL;
}

static void stream_free_locked(struct stream *stream)
{
    TIDE_ASSERT(stream->frames.first == NULL);
    TIDE_ASSERT(!stream->is_due);
    tide_map_remove(&stream->mux->streams, &stream->node);
    tide_mem_free(stream);
}

/* Queues a frame, and takes over its bytes. Errors, which leave them as they are:
 * TIDE_ERR_NO_MEMORY. */
static enum tide_err enqueue_locked(struct stream *stream, uint8_t flags, struct tide_buf *bytes)
{
    struct frame *frame;

    if (bytes->failed)
        return TIDE_ERR_NO_MEMORY;
    if (tide_buf_reserve(bytes, TIDE__MUX_TRAILER_BYTES) == NULL) {
        bytes->failed = false;
        return TIDE_ERR_NO_MEMORY;
    }
    frame = tide_mem_new(sizeof(*frame));
    if (frame == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_buf_u64(bytes, stream->id);
    tide_buf_byte(bytes, flags);
    frame->bytes = *bytes;
    *bytes = (struct tide_buf){0};
    if (stream->frames.first == NULL)
        tide_list_push_back(&stream->mux->ready, &stream->ready_node);
    tide_list_push_back(&stream->frames, &frame->node);
    stream->queued_bytes += frame->bytes.len;
    return TIDE_OK;
}

/* Removes the first frame of a stream, and returns its bytes. The stream's turn is over. */
static struct tide_buf dequeue_locked(struct stream *stream)
{
    struct frame *frame = TIDE_CONTAINER_OF(stream->frames.first, struct frame, node);
    const struct tide_buf bytes = frame->bytes;

    tide_list_remove(&stream->frames, &frame->node);
    tide_mem_free(frame);
    stream->queued_bytes -= bytes.len;
    tide_list_remove(&stream->mux->ready, &stream->ready_node);
    if (stream->frames.first != NULL)
        tide_list_push_back(&stream->mux->ready, &stream->ready_node);
    return bytes;
}

static void drop_frames_locked(struct stream *stream)
{
    while (stream->frames.first != NULL) {
        struct tide_buf bytes = dequeue_locked(stream);

        tide_buf_deinit(&bytes);
    }
}

/* Makes the loop's thread call the stream's handler when it next looks at the carrier. */
static void make_due_locked(struct stream *stream)
{
    if (!stream->is_due)
        tide_list_push_back(&stream->mux->due, &stream->due_node);
    stream->is_due = true;
}

static void wake_loop_locked(struct tide__mux *mux)
{
    pthread_mutex_lock(&mux->carrier->lock); /* The carrier may be moving to another loop. */
    tide__tcp_schedule(mux->carrier);
    pthread_mutex_unlock(&mux->carrier->lock);
}

/* Ends a stream on this side, and drops what it has not sent. */
static void end_locked(struct stream *stream, enum tide_err err, const char *detail)
{
    TIDE_ASSERT(!stream->has_ended);
    drop_frames_locked(stream);
    stream->has_ended = true;
    stream->err = err;
    tide__rpc_detail(stream->detail, detail);
    make_due_locked(stream);
}

/* ---- Sending ---- */

static bool is_half_full(const struct tide__rpc_method *method)
{
    return atomic_load_explicit(&method->in_flight, memory_order_relaxed) > method->max / 2;
}

static void frame_sent_locked(struct stream *stream)
{
    const bool is_empty = stream->frames.first == NULL;

    stream->is_announced = true;
    if (stream->has_ended) {
        if (stream->is_closed && is_empty)
            stream_free_locked(stream);
    } else if (stream->is_finishing) {
        if (!is_empty || !is_server(stream->mux))
            return;
        stream->has_ended = true;
        make_due_locked(stream);
        /* Waking the loop only for closed() costs as much as receiving the request. But until then
         * the stream counts against the bound of its method. */
        if (is_half_full(stream->mux->method))
            wake_loop_locked(stream->mux);
    } else if (stream->wants_drained && stream->queued_bytes <= stream->queue_bytes_max / 2) {
        stream->wants_drained = false;
        make_due_locked(stream);
        wake_loop_locked(stream->mux);
    }
}

/* Passes frames to the carrier until it has to wait. Its drained() continues from there. */
static void flush_locked(struct tide__mux *mux)
{
    while (mux->ready.first != NULL && !tide_rpc_stream_sending(&mux->carrier->base)) {
        struct stream *stream = TIDE_CONTAINER_OF(mux->ready.first, struct stream, ready_node);
        struct tide_buf bytes = dequeue_locked(stream);

        /* No later frame may arrive after one that was lost. */
        if (tide_rpc_stream_send(&mux->carrier->base, &bytes, 0) != TIDE_OK)
            tide_rpc_stream_cancel(&mux->carrier->base);
        tide_buf_deinit(&bytes);
        frame_sent_locked(stream);
    }
}

/* Sends the frame that ends a stream. Without it the peer would wait forever, so the carrier ends
 * if there is no memory for it. */
static void send_end_locked(struct stream *stream, uint8_t flags)
{
    struct tide__mux *mux = stream->mux;
    struct tide_buf bytes = {0};

    if (is_server(mux))
        tide__tcp_status_write(stream->err, stream->detail, &bytes);
    if (enqueue_locked(stream, flags, &bytes) != TIDE_OK)
        tide_rpc_stream_cancel(&mux->carrier->base);
    tide_buf_deinit(&bytes);
    flush_locked(mux);
}

/* Ends a stream at once, on both sides. */
static void abort_locked(struct stream *stream, enum tide_err err, const char *detail)
{
    if (stream->has_ended) /* All streams have when the carrier is gone. */
        return;
    end_locked(stream, err, detail);
    if (stream->is_announced)
        send_end_locked(stream, is_server(stream->mux) ? TIDE__MUX_END : TIDE__MUX_CANCEL);
    wake_loop_locked(stream->mux);
}

/* The peer would close the carrier for a longer message, and with it all other streams. */
static bool is_too_long(const struct tide__mux *mux, const struct tide_buf *message)
{
    return message->len + TIDE__MUX_TRAILER_BYTES > mux->message_bytes_max;
}

/* ---- The functions of a stream ---- */

static struct stream *stream_of(const struct tide_rpc_stream *base)
{
    return TIDE_CONTAINER_OF((struct tide_rpc_stream *)(uintptr_t)base, struct stream, base);
}

static enum tide_err send_locked(struct stream *stream, struct tide_buf *message, bool last)
{
    const size_t queued = stream->queued_bytes, most = stream->queue_bytes_max;
    enum tide_err err;

    if (is_too_long(stream->mux, message))
        abort_locked(stream, TIDE_ERR_TOO_LARGE, "a message is too long");
    if (stream->is_finishing || stream->has_ended)
        return TIDE_ERR_UNAVAILABLE;
    if (queued > 0 && (queued > most || message->len > most - queued)) {
        stream->wants_drained = true;
        return TIDE_ERR_LIMIT;
    }
    err = enqueue_locked(stream, TIDE__MUX_MESSAGE | (last ? TIDE__MUX_END : 0), message);
    if (err != TIDE_OK)
        return err;
    stream->is_finishing = last;
    flush_locked(stream->mux);
    stream->wants_drained = stream->wants_drained || stream->queued_bytes > most / 2;
    return TIDE_OK;
}

static enum tide_err stream_send(struct tide_rpc_stream *base, struct tide_buf *message,
                                 size_t queue_bytes_max, bool last)
{
    struct stream *stream = stream_of(base);
    enum tide_err err;

    pthread_mutex_lock(&stream->mux->lock);
    stream->queue_bytes_max = queue_bytes_max;
    err = send_locked(stream, message, last);
    pthread_mutex_unlock(&stream->mux->lock);
    return err;
}

static size_t stream_queued(const struct tide_rpc_stream *base)
{
    struct stream *stream = stream_of(base);
    size_t bytes;

    pthread_mutex_lock(&stream->mux->lock);
    bytes = stream->queued_bytes;
    pthread_mutex_unlock(&stream->mux->lock);
    return bytes;
}

static bool stream_sending(struct tide_rpc_stream *base)
{
    return stream_queued(base) > 0;
}

/* Implements pause and resume, which the users of multiplexed streams must not call. */
static void stream_forbidden(struct tide_rpc_stream *base)
{
    TIDE_ASSERT(base->kind != &stream_kind);
}

static void stream_finish(struct tide_rpc_stream *base, enum tide_err err, const char *detail)
{
    struct stream *stream = stream_of(base);

    pthread_mutex_lock(&stream->mux->lock);
    if (!stream->is_finishing && !stream->has_ended) {
        stream->is_finishing = true;
        stream->err = err;
        tide__rpc_detail(stream->detail, detail);
        send_end_locked(stream, TIDE__MUX_END);
    }
    pthread_mutex_unlock(&stream->mux->lock);
}

static void stream_cancel(struct tide_rpc_stream *base)
{
    struct stream *stream = stream_of(base);

    pthread_mutex_lock(&stream->mux->lock);
    abort_locked(stream, TIDE_ERR_CANCELED, "canceled");
    pthread_mutex_unlock(&stream->mux->lock);
}

static const struct tide__rpc_stream_kind stream_kind = {.send = stream_send,
                                                         .sending = stream_sending,
                                                         .queued = stream_queued,
                                                         .pause = stream_forbidden,
                                                         .resume = stream_forbidden,
                                                         .finish = stream_finish,
                                                         .cancel = stream_cancel};

/* ---- Notifying; on the loop's thread ---- */

static void notify_closed(const struct stream *stream)
{
    const struct tide__mux *mux = stream->mux;

    if (stream->handler == NULL)
        return;
    tide__rpc_count_stream(is_server(mux) ? TIDE__RPC_SERVER : TIDE__RPC_CLIENT, -1);
    stream->handler->closed(stream->context, stream->err, stream->detail);
    if (is_server(mux))
        tide__rpc_method_end(mux->method);
}

/* Calls the handlers of the streams that are due. Releases the lock meanwhile. */
static void notify_locked(struct tide__mux *mux)
{
    while (mux->due.first != NULL) {
        struct stream *stream = TIDE_CONTAINER_OF(mux->due.first, struct stream, due_node);
        const bool closes = stream->has_ended;

        TIDE_ASSERT(!stream->is_closed);
        tide_list_remove(&mux->due, &stream->due_node);
        stream->is_due = false;
        pthread_mutex_unlock(&mux->lock);
        if (closes)
            notify_closed(stream);
        else if (stream->handler->drained != NULL)
            stream->handler->drained(stream->context, &stream->base);
        pthread_mutex_lock(&mux->lock);
        stream->is_closed = closes;
        if (closes && stream->frames.first == NULL)
            stream_free_locked(stream);
    }
}

/* ---- Receiving; on the loop's thread ---- */

/* Returns whether a server takes no more streams on its carrier. The ticket was issued for the node
 * that the server was then. One that had not joined yet may have become another node. */
static bool is_retiring(const struct tide__mux *mux)
{
    const struct tide_rpc_server *server = mux->method->server;

    return atomic_load_explicit(&server->is_stopping, memory_order_relaxed) ||
           atomic_load_explicit(&server->node, memory_order_relaxed) != mux->node;
}

/* Passes a new stream to its method, or refuses it. */
static void admit(struct stream *stream)
{
    struct tide__rpc_method *method = stream->mux->method;
    const struct tide_rpc_stream_handler *handler = NULL;

    if (is_retiring(stream->mux)) {
        stream_finish(&stream->base, TIDE_ERR_UNAVAILABLE, "the server is closing the connection");
        return;
    }
    if (!tide__rpc_method_begin(method)) {
        stream_finish(&stream->base, tide__rpc_full_err(method), "too many concurrent streams");
        return;
    }
    stream->context = method->streaming.open(method->streaming.context, &stream->base, &handler);
    if (stream->context == NULL) {
        tide__rpc_count_refused();
        tide__rpc_method_end(method);
        stream_finish(&stream->base, TIDE_ERR_LIMIT, "refused");
        return;
    }
    stream->handler = handler;
    tide__rpc_count_stream(TIDE__RPC_SERVER, 1);
}

/* Handles the beginning of a stream. Returns false if the carrier must end. */
static bool take_open(struct tide__mux *mux, uint64_t id)
{
    struct stream *stream = NULL;

    pthread_mutex_lock(&mux->lock);
    notify_locked(mux); /* Streams that have ended make room for this one. */
    if (is_server(mux) && mux->streams.count < SERVER_STREAMS_MAX &&
        tide_map_get(&mux->streams, TIDE_MAP_KEY(id)) == NULL)
        stream = stream_new_locked(mux, id);
    pthread_mutex_unlock(&mux->lock);
    if (stream != NULL)
        admit(stream);
    return stream != NULL;
}

/* Returns a stream that has not ended, or NULL. Frames may cross the end of their stream. */
static struct stream *find_locked(struct tide__mux *mux, uint64_t id)
{
    struct stream *stream = tide_map_get(&mux->streams, TIDE_MAP_KEY(id));

    return stream == NULL || stream->has_ended ? NULL : stream;
}

/* Returns a stream whose handler takes messages, or NULL. is_last: none follow. */
static struct stream *find_receiver(struct tide__mux *mux, uint64_t id, bool is_last)
{
    struct stream *stream;

    pthread_mutex_lock(&mux->lock);
    stream = find_locked(mux, id);
    /* A server that has finished needs no more messages. */
    if (stream != NULL && (stream->has_peer_finished || (is_server(mux) && stream->is_finishing)))
        stream = NULL;
    if (stream != NULL)
        stream->has_peer_finished = is_last;
    pthread_mutex_unlock(&mux->lock);
    return stream;
}

/* Ends a stream because its peer has. */
static void take_close(struct tide__mux *mux, uint64_t id, enum tide_err err, const char *detail)
{
    struct stream *stream;

    pthread_mutex_lock(&mux->lock);
    stream = find_locked(mux, id);
    if (stream != NULL)
        end_locked(stream, err, detail);
    pthread_mutex_unlock(&mux->lock);
}

static void take_end(struct tide__mux *mux, uint64_t id, struct tide_slice status)
{
    char detail[TIDE__RPC_DETAIL_BYTES_MAX + 1] = "";
    struct stream *stream;

    if (!is_server(mux)) {
        const enum tide_err err = tide__tcp_status_read(status, detail);

        take_close(mux, id, err, detail);
        return;
    }
    stream = find_receiver(mux, id, true);
    if (stream != NULL && stream->handler->end != NULL)
        stream->handler->end(stream->context, &stream->base);
}

static void take_message(struct tide__mux *mux, uint64_t id, struct tide_buf *message)
{
    struct stream *stream = find_receiver(mux, id, false);

    if (stream != NULL)
        stream->handler->message(stream->context, &stream->base, message);
}

/* Returns false if the frame is malformed. */
static bool take_frame(struct tide__mux *mux, struct tide_buf *frame)
{
    const unsigned allowed = TIDE__MUX_MESSAGE | TIDE__MUX_END |
                             (is_server(mux) ? TIDE__MUX_OPEN | TIDE__MUX_CANCEL : 0);
    struct tide_reader trailer;
    uint64_t id;
    unsigned flags;

    if (frame->len < TIDE__MUX_TRAILER_BYTES)
        return false;
    frame->len -= TIDE__MUX_TRAILER_BYTES;
    trailer = tide_reader((struct tide_slice){frame->ptr + frame->len, TIDE__MUX_TRAILER_BYTES});
    id = tide_get_u64(&trailer);
    flags = tide_get_byte(&trailer);
    if ((flags & ~allowed) != 0)
        return false;
    if ((flags & TIDE__MUX_OPEN) != 0 && !take_open(mux, id))
        return false;
    if ((flags & TIDE__MUX_MESSAGE) != 0)
        take_message(mux, id, frame);
    if ((flags & TIDE__MUX_END) != 0)
        take_end(mux, id, (flags & TIDE__MUX_MESSAGE) != 0 ? TIDE_SLICE("") : tide_buf_view(frame));
    if ((flags & TIDE__MUX_CANCEL) != 0)
        take_close(mux, id, TIDE_ERR_CANCELED, "canceled by the client");
    return true;
}

/* ---- Events of the carrier; on the loop's thread ---- */

/* Returns a stream whose deadline has passed, or NULL. */
static struct stream *find_expired_locked(const struct tide__mux *mux, int64_t now_ms)
{
    TIDE_MAP_EACH (struct stream, stream, &mux->streams)
        if (!stream->has_ended && now_ms >= stream->deadline_ms)
            return stream;
    return NULL;
}

static void client_work_locked(struct tide__mux *mux, int64_t now_ms)
{
    if (mux->streams.count > 0)
        mux->used_ms = now_ms;
    mux->is_open = mux->carrier->responded && now_ms - mux->used_ms < IDLE_MS;
    if (now_ms - mux->used_ms >= IDLE_MS)
        tide_rpc_stream_cancel(&mux->carrier->base);
    if (now_ms - mux->checked_ms < DEADLINE_CHECK_MS)
        return;
    mux->checked_ms = now_ms;
    /* The search restarts each time, because aborting one stream may free others. */
    for (struct stream *stream; (stream = find_expired_locked(mux, now_ms)) != NULL;)
        abort_locked(stream, TIDE_ERR_TIMEOUT, "deadline exceeded");
}

/* Implements tide__tcp_stream.work. */
static void on_work(void *context, int64_t now_ms)
{
    struct tide__mux *mux = context;

    pthread_mutex_lock(&mux->lock);
    if (!is_server(mux))
        client_work_locked(mux, now_ms);
    notify_locked(mux);
    if (is_server(mux) && mux->streams.count == 0 && is_retiring(mux))
        tide_rpc_stream_finish(&mux->carrier->base, TIDE_ERR_UNAVAILABLE,
                               "the server has closed the connection");
    pthread_mutex_unlock(&mux->lock);
}

static void on_frame(void *context, struct tide_rpc_stream *carrier, struct tide_buf *frame)
{
    if (!take_frame(context, frame))
        tide_rpc_stream_cancel(carrier);
}

static void on_drained(void *context, struct tide_rpc_stream *carrier)
{
    struct tide__mux *mux = context;

    (void)carrier;
    pthread_mutex_lock(&mux->lock);
    flush_locked(mux);
    pthread_mutex_unlock(&mux->lock);
}

/* Clients never finish a carrier, and no frame could cancel their streams afterwards. */
static void on_end(void *context, struct tide_rpc_stream *carrier)
{
    (void)context;
    tide_rpc_stream_cancel(carrier);
}

static void on_closed(void *context, enum tide_err err, const char *detail)
{
    struct tide__mux *mux = context;
    /* Whatever has ended the carrier, its streams have only lost their connection. */
    const enum tide_err why =
        is_server(mux) || err == TIDE_ERR_CANCELED ? TIDE_ERR_CANCELED : TIDE_ERR_UNAVAILABLE;

    pthread_mutex_lock(&mux->lock);
    mux->carrier = NULL;
    mux->is_open = false;
    mux->retry_ms =
        tide_clock_mono_ms() + (err == TIDE_ERR_UNSUPPORTED ? PAUSE_UNSUPPORTED_MS : PAUSE_MS);
    TIDE_MAP_EACH (struct stream, stream, &mux->streams) {
        drop_frames_locked(stream);
        if (stream->is_closed)
            stream_free_locked(stream);
        else if (!stream->has_ended)
            end_locked(stream, why, detail);
    }
    notify_locked(mux);
    pthread_mutex_unlock(&mux->lock);
    if (is_server(mux))
        tide__mux_free(mux);
}

static const struct tide_rpc_stream_handler carrier_handler = {
    .message = on_frame, .end = on_end, .drained = on_drained, .closed = on_closed};

/* ---- Opening and freeing ---- */

struct tide__mux *tide__mux_new(struct tide_rpc_env *env)
{
    struct tide__mux *mux = tide_mem_new(sizeof(*mux));

    if (mux == NULL)
        return NULL;
    mux->message_bytes_max = (size_t)env->message_bytes_max;
    pthread_mutex_init(&mux->lock, NULL);
    return mux;
}

void tide__mux_free(struct tide__mux *mux)
{
    TIDE_ASSERT(mux->carrier == NULL);
    TIDE_ASSERT(mux->streams.count == 0);
    tide_map_clear(&mux->streams, NULL);
    pthread_mutex_destroy(&mux->lock);
    tide_mem_free(mux);
}

struct tide__tcp_stream *tide__mux_connect(struct tide__mux *mux, struct tide__tcp_route *route)
{
    const int64_t now_ms = tide_clock_mono_ms();
    struct tide__tcp_stream *carrier = NULL;

    pthread_mutex_lock(&mux->lock);
    if (mux->carrier == NULL && now_ms >= mux->retry_ms) {
        carrier = tide__tcp_client_new(route, &carrier_handler, mux, on_work);
        mux->carrier = carrier;
        mux->used_ms = now_ms;
    }
    pthread_mutex_unlock(&mux->lock);
    return carrier;
}

bool tide__mux_stream_open(struct tide__mux *mux, int64_t timeout_ms,
                           const struct tide_rpc_stream_handler *handler, void *context,
                           struct tide_buf *first, bool last, struct tide_rpc_stream **out)
{
    const uint8_t flags =
        TIDE__MUX_OPEN | (first != NULL ? TIDE__MUX_MESSAGE : 0) | (last ? TIDE__MUX_END : 0);
    const int64_t now_ms = tide_clock_mono_ms();
    struct tide_buf nothing = {0};
    struct tide_buf *bytes = first != NULL ? first : &nothing;
    struct stream *stream = NULL;

    pthread_mutex_lock(&mux->lock);
    if (mux->is_open && mux->streams.count < CLIENT_STREAMS_MAX && !is_too_long(mux, bytes))
        stream = stream_new_locked(mux, ++mux->last_id);
    if (stream != NULL && enqueue_locked(stream, flags, bytes) != TIDE_OK) {
        stream_free_locked(stream);
        stream = NULL;
    }
    if (stream != NULL) {
        stream->handler = handler;
        stream->context = context;
        stream->is_finishing = last;
        if (timeout_ms != 0 && timeout_ms < INT64_MAX - now_ms)
            stream->deadline_ms = now_ms + timeout_ms;
        *out = &stream->base;
        tide__rpc_count_stream(TIDE__RPC_CLIENT, 1);
        tide_metric_add(&multiplexed, 1);
        flush_locked(mux);
    }
    pthread_mutex_unlock(&mux->lock);
    tide_buf_deinit(&nothing);
    return stream != NULL;
}

void *tide__mux_accept(void *method, struct tide_rpc_stream *stream,
                       const struct tide_rpc_stream_handler **handler)
{
    const struct tide_rpc_server *server = ((struct tide__rpc_method *)method)->server;
    struct tide__mux *mux;

    if (stream->kind != &tide__tcp_kind) /* Somebody has called the method over gRPC. */
        return NULL;
    mux = tide__mux_new(server->env);
    if (mux == NULL)
        return NULL;
    mux->method = method;
    mux->node = atomic_load_explicit(&server->node, memory_order_relaxed);
    mux->carrier = TIDE_CONTAINER_OF(stream, struct tide__tcp_stream, base);
    mux->carrier->work = on_work;
    mux->carrier->next_loop = server->env->carriers;
    *handler = &carrier_handler;
    return mux;
}
