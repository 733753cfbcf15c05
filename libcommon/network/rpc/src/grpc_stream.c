/* Streams. A stream has up to three batches of gRPC operations under way: it sends a message,
 * receives a message, and receives the final status. The initial metadata goes with the first
 * message, and the client's close or the server's status with the last one, if the stream was
 * finished by then: each batch costs a system call and an event. The status comes after all
 * messages were received, or at once if the connection breaks.
 *
 * Each completed operation is an event on the poller of the call. After the status no new operation
 * is started, and after the last event the stream is closed and freed. */
#include "rpc_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

struct message {
    struct message *next;
    struct tide_buf bytes;
};

struct call_stream {
    struct tide_rpc_stream base;
    struct tide__rpc_outgoing outgoing; /* On a server only its field call is used. */
    bool is_client;
    gpr_timespec deadline;
    const struct tide_rpc_stream_handler *handler; /* NULL: a server's method refused it. */
    void *context;
    void (*over_fn)(void *context); /* Server. */
    void *over_context;

    struct tide__rpc_tag send_tag;
    struct tide__rpc_tag receive_tag;
    struct tide__rpc_tag status_tag;

    /* gRPC writes these during their operations. They are read only afterwards. */
    grpc_metadata_array initial;
    grpc_metadata_array trailing;
    grpc_status_code code;
    grpc_slice message;
    int canceled;
    grpc_byte_buffer *sent;
    grpc_byte_buffer *received;

    pthread_mutex_t lock; /* Guards the fields below. */
    struct message *first;
    struct message *last;
    size_t queued;     /* Bytes of the queued messages. */
    size_t queued_max; /* The bound given with the last message. */
    bool refused;      /* A message was refused; drained() must be called when there is room. */
    bool begun;        /* The initial metadata is sent. */
    bool sending;
    bool receiving; /* A message is being received or handed on. */
    bool paused;
    bool peer_ended;
    bool finishing; /* No more messages are taken for sending. */
    bool finished;  /* The close or status is being sent. */
    bool broken;    /* Nothing can be sent any more. */
    bool over;      /* The status has come. */
    int out;        /* Number of operations that have not completed. */
    enum tide_err err;
    char detail[TIDE__RPC_DETAIL_BYTES_MAX + 1];
};

/* ---- Starting operations ---- */

static void start_locked(struct call_stream *stream, const grpc_op *ops, size_t count,
                         struct tide__rpc_tag *tag)
{
    stream->out++;
    tide__rpc_start(stream->outgoing.call, ops, count, tag);
}

static void receive_locked(struct call_stream *stream)
{
    const grpc_op op = {.op = GRPC_OP_RECV_MESSAGE,
                        .data.recv_message.recv_message = &stream->received};

    if (stream->receiving || stream->paused || stream->peer_ended || stream->over)
        return;
    stream->receiving = true;
    start_locked(stream, &op, 1, &stream->receive_tag);
}

/* Takes the next message from the queue for sending. */
static grpc_op next_message_locked(struct call_stream *stream)
{
    struct message *message = stream->first;

    stream->first = message->next;
    if (stream->first == NULL)
        stream->last = NULL;
    stream->queued -= message->bytes.len;
    stream->sent = tide__rpc_wrap(&message->bytes);
    tide_mem_free(message);
    return (grpc_op){.op = GRPC_OP_SEND_MESSAGE, .data.send_message.send_message = stream->sent};
}

/* Sends the next message, the end of the stream, or both. */
static void send_locked(struct call_stream *stream)
{
    struct tide__rpc_status status;
    grpc_op ops[3];
    size_t count = 0;

    if (stream->sending || stream->finished || stream->broken || stream->over ||
        (stream->first == NULL && !stream->finishing && stream->begun))
        return;
    if (!stream->begun)
        ops[count++] = stream->is_client ? tide__rpc_first_op(&stream->outgoing)
                                         : (grpc_op){.op = GRPC_OP_SEND_INITIAL_METADATA};
    if (stream->first != NULL)
        ops[count++] = next_message_locked(stream);
    stream->begun = true;
    stream->sending = true;
    stream->finished = stream->finishing && stream->first == NULL;
    if (!stream->finished || stream->is_client) {
        if (stream->finished)
            ops[count++] = (grpc_op){.op = GRPC_OP_SEND_CLOSE_FROM_CLIENT};
        start_locked(stream, ops, count, &stream->send_tag);
        return;
    }
    tide__rpc_status_init(&status, stream->err, stream->detail);
    ops[count++] = status.op;
    start_locked(stream, ops, count, &stream->send_tag);
    tide__rpc_status_deinit(&status);
}

static void drop_queue_locked(struct call_stream *stream)
{
    while (stream->first != NULL) {
        struct message *message = stream->first;

        stream->first = message->next;
        tide_buf_deinit(&message->bytes);
        tide_mem_free(message);
    }
    stream->last = NULL;
    stream->queued = 0;
}

/* Allocates the queue's entry for a message that can be sent. */
static enum tide_err message_new(const struct tide_buf *bytes, struct message **out)
{
    enum tide_err err = tide_buf_ok(bytes);

    if (err != TIDE_OK)
        return err;
    *out = tide_mem_new(sizeof(**out));
    return *out == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

/* Takes over the bytes. */
static void queue_locked(struct call_stream *stream, struct message *message,
                         struct tide_buf *bytes)
{
    message->bytes = *bytes;
    *bytes = (struct tide_buf){0};
    if (stream->last == NULL)
        stream->first = message;
    else
        stream->last->next = message;
    stream->last = message;
    stream->queued += message->bytes.len;
}

/* ---- The end ---- */

static enum tide_err server_result(const struct call_stream *stream, struct tide_diag *detail)
{
    if (stream->canceled == 0 && stream->finished) {
        tide_diag_set(detail, "%s", stream->detail);
        return stream->err;
    }
    if (tide__rpc_left_ms(stream->deadline) == 0)
        return tide_diag_err(detail, TIDE_ERR_TIMEOUT, "deadline exceeded");
    return tide_diag_err(detail, TIDE_ERR_CANCELED, "canceled, or the client disconnected");
}

static void close_stream(struct call_stream *stream)
{
    struct tide_diag detail = {0};
    enum tide_err err;

    if (!stream->is_client)
        err = server_result(stream, &detail);
    else if (stream->err != TIDE_OK) /* This side has canceled the stream. */
        err = tide_diag_err(&detail, stream->err, "%s", stream->detail);
    else
        err = tide__rpc_status_read(stream->code, &stream->trailing, stream->message, &detail);
    if (stream->is_client && strcmp(detail.text, TIDE_RPC_WRONG_NODE) == 0)
        tide__rpc_channel_suspect(stream->outgoing.channel);
    tide__rpc_count_stream(stream->is_client ? TIDE__RPC_CLIENT : TIDE__RPC_SERVER, -1);
    if (stream->handler != NULL)
        stream->handler->closed(stream->context, err, detail.text);

    drop_queue_locked(stream); /* No other thread uses the stream any more. */
    grpc_metadata_array_destroy(&stream->initial);
    grpc_metadata_array_destroy(&stream->trailing);
    grpc_slice_unref(stream->message);
    pthread_mutex_destroy(&stream->lock);
    if (stream->is_client) {
        tide__rpc_outgoing_end(&stream->outgoing);
    } else {
        grpc_call_unref(stream->outgoing.call);
        stream->over_fn(stream->over_context);
    }
    tide_mem_free(stream);
}

/* Ends the handling of an event. Unlocks the stream, and closes it after the last event. */
static void back_unlock(struct call_stream *stream)
{
    bool last = --stream->out == 0;

    pthread_mutex_unlock(&stream->lock);
    if (last)
        close_stream(stream);
}

/* ---- Events ---- */

static void sent(void *owner, bool ok)
{
    struct call_stream *stream = owner;
    bool drained = false;

    pthread_mutex_lock(&stream->lock);
    stream->sending = false;
    if (stream->sent != NULL)
        grpc_byte_buffer_destroy(stream->sent);
    stream->sent = NULL;
    if (!ok) {
        stream->broken = true;
        drop_queue_locked(stream);
    } else {
        size_t half = stream->queued_max / 2;
        size_t before = stream->queued;

        send_locked(stream);
        if (stream->queued <= half &&
            (stream->refused || before > half || stream->queued_max == 0)) {
            drained = !stream->finishing;
            stream->refused = false;
        }
    }
    pthread_mutex_unlock(&stream->lock);
    if (drained && stream->handler != NULL && stream->handler->drained != NULL)
        stream->handler->drained(stream->context, &stream->base);
    pthread_mutex_lock(&stream->lock);
    back_unlock(stream);
}

/* Ends the stream because of an error on this side. */
static void fail_locked(struct call_stream *stream, enum tide_err err, const char *detail)
{
    stream->broken = true;
    if (stream->is_client && !stream->over) {
        stream->err = err;
        tide__rpc_detail(stream->detail, detail);
    }
    grpc_call_cancel(stream->outgoing.call, NULL);
}

static void received(void *owner, bool ok)
{
    struct call_stream *stream = owner;
    struct tide_buf message = {0};
    enum tide_err err = TIDE_OK;
    bool wanted;
    bool ended = !ok || stream->received == NULL;

    if (stream->received != NULL)
        err = tide__rpc_unwrap(stream->received, &message);
    stream->received = NULL;
    pthread_mutex_lock(&stream->lock);
    /* A server that has finished needs no more messages. A client that has finished still receives
     * some. */
    wanted = stream->handler != NULL && (stream->is_client || !stream->finishing);
    if (ended)
        stream->peer_ended = true;
    if (err != TIDE_OK)
        fail_locked(stream, err, "malformed message");
    pthread_mutex_unlock(&stream->lock);

    if (wanted && !ended && err == TIDE_OK)
        stream->handler->message(stream->context, &stream->base, &message);
    else if (wanted && ended && ok && !stream->is_client && stream->handler->end != NULL)
        stream->handler->end(stream->context, &stream->base);
    tide_buf_deinit(&message);

    pthread_mutex_lock(&stream->lock);
    stream->receiving = false;
    if (err == TIDE_OK)
        receive_locked(stream);
    back_unlock(stream);
}

static void status_came(void *owner, bool ok)
{
    struct call_stream *stream = owner;

    (void)ok;
    pthread_mutex_lock(&stream->lock);
    stream->over = true;
    drop_queue_locked(stream);
    back_unlock(stream);
}

/* ---- Functions for the user of the stream ---- */

static struct call_stream *of_base(struct tide_rpc_stream *base)
{
    return (struct call_stream *)(void *)base;
}

static enum tide_err call_send(struct tide_rpc_stream *base, struct tide_buf *message,
                               size_t queue_bytes_max, bool last)
{
    struct call_stream *stream = of_base(base);
    struct message *queued;
    enum tide_err err = message_new(message, &queued);

    if (err != TIDE_OK)
        return err;
    pthread_mutex_lock(&stream->lock);
    if (stream->finishing || stream->broken || stream->over) {
        err = TIDE_ERR_UNAVAILABLE;
    } else if (stream->sending && (stream->queued > queue_bytes_max ||
                                   message->len > queue_bytes_max - stream->queued)) {
        stream->refused = true;
        stream->queued_max = queue_bytes_max;
        err = TIDE_ERR_LIMIT;
    } else {
        queue_locked(stream, queued, message);
        stream->queued_max = queue_bytes_max;
        stream->finishing = last;
        queued = NULL;
        send_locked(stream);
    }
    pthread_mutex_unlock(&stream->lock);
    tide_mem_free(queued);
    return err;
}

static bool call_sending(struct tide_rpc_stream *base)
{
    struct call_stream *stream = of_base(base);
    bool sending;

    pthread_mutex_lock(&stream->lock);
    sending = stream->sending;
    pthread_mutex_unlock(&stream->lock);
    return sending;
}

static size_t call_queued(const struct tide_rpc_stream *base)
{
    struct call_stream *stream = (struct call_stream *)(uintptr_t)base;
    size_t queued;

    pthread_mutex_lock(&stream->lock);
    queued = stream->queued;
    pthread_mutex_unlock(&stream->lock);
    return queued;
}

static void call_pause(struct tide_rpc_stream *base)
{
    struct call_stream *stream = of_base(base);

    pthread_mutex_lock(&stream->lock);
    stream->paused = true;
    pthread_mutex_unlock(&stream->lock);
}

static void call_resume(struct tide_rpc_stream *base)
{
    struct call_stream *stream = of_base(base);

    pthread_mutex_lock(&stream->lock);
    stream->paused = false;
    if (stream->handler != NULL) /* Otherwise it is still being opened. */
        receive_locked(stream);
    pthread_mutex_unlock(&stream->lock);
}

static void call_finish(struct tide_rpc_stream *base, enum tide_err err, const char *detail)
{
    struct call_stream *stream = of_base(base);

    pthread_mutex_lock(&stream->lock);
    if (!stream->finishing) {
        stream->finishing = true;
        if (!stream->is_client) {
            stream->err = err;
            tide__rpc_detail(stream->detail, detail);
        }
        send_locked(stream);
    }
    pthread_mutex_unlock(&stream->lock);
}

static void call_cancel(struct tide_rpc_stream *base)
{
    struct call_stream *stream = of_base(base);

    pthread_mutex_lock(&stream->lock);
    if (!stream->over) {
        stream->broken = true;
        drop_queue_locked(stream);
        grpc_call_cancel(stream->outgoing.call, NULL);
    }
    pthread_mutex_unlock(&stream->lock);
}

static const struct tide__rpc_stream_kind call_kind = {.send = call_send,
                                                       .sending = call_sending,
                                                       .queued = call_queued,
                                                       .pause = call_pause,
                                                       .resume = call_resume,
                                                       .finish = call_finish,
                                                       .cancel = call_cancel};

static struct call_stream *stream_new(bool is_client)
{
    struct call_stream *stream = tide_mem_new(sizeof(*stream));

    if (stream == NULL)
        return NULL;
    stream->base.kind = &call_kind;
    stream->is_client = is_client;
    stream->message = grpc_empty_slice();
    stream->send_tag.fn = sent;
    stream->send_tag.owner = stream;
    stream->receive_tag.fn = received;
    stream->receive_tag.owner = stream;
    stream->status_tag.fn = status_came;
    stream->status_tag.owner = stream;
    grpc_metadata_array_init(&stream->initial);
    grpc_metadata_array_init(&stream->trailing);
    pthread_mutex_init(&stream->lock, NULL);
    return stream;
}

/* ---- Opening ---- */

enum tide_err tide_rpc_stream_open(struct tide_rpc_channel *channel, const char *method,
                                   int64_t timeout_ms,
                                   const struct tide_rpc_stream_handler *handler, void *context,
                                   struct tide_buf *first, bool last, struct tide_rpc_stream **out)
{
    return tide__rpc_stream_open_for((struct tide_slice){0}, channel, method, timeout_ms, handler,
                                     context, first, last, out);
}

enum tide_err tide__rpc_stream_open_for(struct tide_slice caller, struct tide_rpc_channel *channel,
                                        const char *method, int64_t timeout_ms,
                                        const struct tide_rpc_stream_handler *handler,
                                        void *context, struct tide_buf *first, bool last,
                                        struct tide_rpc_stream **out)
{
    struct message *message = NULL;
    struct call_stream *stream = NULL;
    gpr_timespec deadline = tide__rpc_deadline(timeout_ms == 0 ? INT64_MAX : timeout_ms);
    enum tide_err err = first == NULL ? TIDE_OK : message_new(first, &message);

    if (err != TIDE_OK)
        return err;
    stream = stream_new(true);
    if (stream != NULL)
        err = tide__rpc_outgoing_begin(channel, method, deadline, &stream->outgoing);
    if (stream == NULL || err != TIDE_OK) {
        if (stream != NULL)
            pthread_mutex_destroy(&stream->lock);
        tide_mem_free(stream);
        tide_mem_free(message);
        return stream == NULL ? TIDE_ERR_NO_MEMORY : err;
    }
    if (caller.len > 0)
        tide__rpc_outgoing_header(&stream->outgoing, TIDE__RPC_CALLER_KEY, caller);
    stream->handler = handler;
    stream->context = context;
    tide__rpc_count_stream(TIDE__RPC_CLIENT, 1);
    *out = &stream->base;
    {
        const grpc_op ends[] = {
            {.op = GRPC_OP_RECV_INITIAL_METADATA,
             .data.recv_initial_metadata.recv_initial_metadata = &stream->initial},
            {.op = GRPC_OP_RECV_STATUS_ON_CLIENT,
             .data.recv_status_on_client = {.trailing_metadata = &stream->trailing,
                                            .status = &stream->code,
                                            .status_details = &stream->message}},
        };

        pthread_mutex_lock(&stream->lock);
        start_locked(stream, ends, 2, &stream->status_tag);
        if (message != NULL)
            queue_locked(stream, message, first);
        stream->finishing = last;
        send_locked(stream);
        receive_locked(stream);
        pthread_mutex_unlock(&stream->lock);
    }
    return TIDE_OK;
}

enum tide_err tide__rpc_stream_accept(const struct tide__rpc_accepted *accepted)
{
    struct call_stream *stream = stream_new(false);
    const struct tide_rpc_stream_handler *handler = NULL;

    if (stream == NULL)
        return TIDE_ERR_NO_MEMORY;
    stream->outgoing.call = accepted->call;
    stream->deadline = accepted->deadline;
    stream->over_fn = accepted->over;
    stream->over_context = accepted->over_context;
    tide__rpc_count_stream(TIDE__RPC_SERVER, 1);
    {
        const grpc_op status = {.op = GRPC_OP_RECV_CLOSE_ON_SERVER,
                                .data.recv_close_on_server.cancelled = &stream->canceled};

        pthread_mutex_lock(&stream->lock);
        start_locked(stream, &status, 1, &stream->status_tag);
        pthread_mutex_unlock(&stream->lock);
    }
    /* No event of this stream is handled meanwhile: they come on this thread. */
    stream->context =
        accepted->streaming->open(accepted->streaming->context, &stream->base, &handler);
    if (stream->context == NULL) {
        tide__rpc_count_refused();
        call_finish(&stream->base, TIDE_ERR_LIMIT, "refused");
        return TIDE_OK;
    }
    TIDE_ASSERT(handler != NULL);
    pthread_mutex_lock(&stream->lock);
    stream->handler = handler;
    receive_locked(stream);
    pthread_mutex_unlock(&stream->lock);
    return TIDE_OK;
}
