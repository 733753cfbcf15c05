/* Receives pushes from other processes and hands them to the sink of this process. Responses are
 * gathered until tide_push_server_flush(), and while a message is being sent. So a process
 * gets few messages, although its pushes went to many shards. */
#include "tide/shardrpc/push.h"

#include "handshake_private.h"
#include "push_wire_private.h"

#include "tide/base/assert.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

#include <pthread.h>

/* When one peer's pending pushes have this many bytes, its stream is not read until some have
 * completed. */
#define UNANSWERED_BYTES_MAX ((size_t)64 << 20)
/* When this many bytes of responses wait for a peer that does not read them, its stream is ended.
 */
#define RESPONSES_BYTES_MAX ((size_t)16 << 20)

TIDE_COUNTER(cut_off, "tide_shardrpc_push_streams_aborted_total", "",
             "Push streams aborted because the client did not read its responses.");

struct tide_push_server {
    const struct tide_push_sink *sink;
    struct tide_cluster_view *view;
    pthread_mutex_t lock;
    pthread_cond_t idle; /* Signalled when the last peer is gone. */
    uint64_t peers;      /* Number of peers whose stream is open or whose pushes are in the sink. */
    struct peer *first;  /* List of peers that have responses to send. */
    struct peer *last;
};

/* One stream. Freed when it is closed and all its pushes have completed. */
struct peer {
    struct tide_push_server *server;
    bool known;  /* It has said hello. Only on_message() uses it. */
    bool places; /* Its responses have the log indexes of pushes. Set before the first push. */
    pthread_mutex_t lock;
    struct tide_rpc_stream *stream; /* NULL: closed. */
    struct tide_buf responses;      /* Not sent yet. */
    uint64_t last_id;               /* Id of the last response in responses. */
    bool sending;                   /* A message is being sent; on_drained() sends the next. */
    bool listed;                    /* It is in the server's list. */
    bool ending;                    /* The stream is canceled; no more responses are kept. */
    struct peer *next;              /* Guarded by the server's lock. */
    bool paused;
    size_t unanswered_bytes;
    uint64_t unanswered;
};

/* A push that is in the sink. */
struct taken {
    struct peer *peer;
    uint64_t id;
    size_t bytes;
};

/* Unlocks the peer, and frees it if nothing refers to it any more. */
static void peer_unlock(struct peer *peer)
{
    struct tide_push_server *server = peer->server;
    const bool last = peer->stream == NULL && peer->unanswered == 0 && !peer->listed;

    pthread_mutex_unlock(&peer->lock);
    if (!last)
        return;
    pthread_mutex_destroy(&peer->lock);
    tide_buf_deinit(&peer->responses);
    tide_mem_free(peer);
    pthread_mutex_lock(&server->lock);
    if (--server->peers == 0)
        pthread_cond_signal(&server->idle);
    pthread_mutex_unlock(&server->lock);
}

/* Ends the stream. The client sends pending pushes again on another one. */
static void end_locked(struct peer *peer)
{
    peer->ending = true;
    tide_buf_deinit(&peer->responses);
    tide_rpc_stream_cancel(peer->stream);
}

/* Sends the responses that wait, unless a message is being sent: then on_drained() does it. */
static void send_responses_locked(struct peer *peer)
{
    enum tide_err err;

    if (peer->stream == NULL || peer->sending || peer->responses.len == 0)
        return;
    err = tide_rpc_stream_send(peer->stream, &peer->responses, 0);
    peer->sending = tide_rpc_stream_sending(peer->stream);
    peer->last_id = 0;
    if (err != TIDE_OK)
        end_locked(peer);
}

/* Puts the peer into the list of those with responses. The peer's lock is held, and taken before
 * the server's. */
static void list_locked(struct peer *peer)
{
    struct tide_push_server *server = peer->server;

    if (peer->listed || peer->sending)
        return; /* In the second case on_drained() sends them. */
    peer->listed = true;
    peer->next = NULL;
    pthread_mutex_lock(&server->lock);
    if (server->last != NULL)
        server->last->next = peer;
    else
        server->first = peer;
    server->last = peer;
    pthread_mutex_unlock(&server->lock);
}

/* Removes the first peer that has responses from the list and returns it; NULL: none has. */
static struct peer *unlist(struct tide_push_server *server)
{
    struct peer *peer;

    pthread_mutex_lock(&server->lock);
    peer = server->first;
    if (peer != NULL)
        server->first = peer->next;
    if (server->first == NULL)
        server->last = NULL;
    pthread_mutex_unlock(&server->lock);
    return peer;
}

void tide_push_server_flush(struct tide_push_server *server)
{
    struct peer *peer;

    while ((peer = unlist(server)) != NULL) {
        pthread_mutex_lock(&peer->lock);
        peer->listed = false;
        send_responses_locked(peer);
        peer_unlock(peer);
    }
}

static void answered(void *context, const struct tide_push_result *result)
{
    struct taken *taken = context;
    struct peer *peer = taken->peer;
    struct tide_push_result told = *result;

    if (!peer->places)
        told.index = 0;
    pthread_mutex_lock(&peer->lock);
    TIDE_ASSERT(peer->unanswered > 0);
    peer->unanswered--;
    peer->unanswered_bytes -= taken->bytes;
    if (peer->stream != NULL && !peer->ending) {
        tide__push_response_add(&peer->responses, &peer->last_id, taken->id, &told);
        if (peer->responses.len > RESPONSES_BYTES_MAX)
            tide_metric_add(&cut_off, 1);
        if (tide_buf_ok(&peer->responses) == TIDE_OK && peer->responses.len <= RESPONSES_BYTES_MAX)
            list_locked(peer);
        else
            end_locked(peer);
    }
    if (peer->stream != NULL) {
        if (peer->paused && peer->unanswered_bytes <= UNANSWERED_BYTES_MAX / 2) {
            peer->paused = false;
            tide_rpc_stream_resume(peer->stream);
        }
    }
    tide_mem_free(taken);
    peer_unlock(peer);
}

/* Hands one push to the sink. */
static enum tide_err take(struct peer *peer, const struct tide__push_frame_item *item)
{
    const struct tide_push_sink *sink = peer->server->sink;
    struct taken *taken = tide_mem_new(sizeof(*taken));
    struct tide_buf bytes = {0};

    tide_buf_slice(&bytes, item->bytes);
    if (taken == NULL || tide_buf_ok(&bytes) != TIDE_OK) {
        tide_mem_free(taken);
        tide_buf_deinit(&bytes);
        return TIDE_ERR_NO_MEMORY;
    }
    *taken = (struct taken){peer, item->id, item->bytes.len};
    pthread_mutex_lock(&peer->lock);
    peer->unanswered++;
    peer->unanswered_bytes += item->bytes.len;
    if (!peer->paused && peer->unanswered_bytes > UNANSWERED_BYTES_MAX) {
        peer->paused = true;
        tide_rpc_stream_pause(peer->stream);
    }
    pthread_mutex_unlock(&peer->lock);
    if (item->shard < TIDE_SHARDS_MAX)
        sink->push(sink->context, item->shard, &bytes, answered, taken);
    else
        answered(taken, &(struct tide_push_result){.err = TIDE_ERR_INVALID});
    tide_buf_deinit(&bytes);
    return TIDE_OK;
}

static void on_message(void *context, struct tide_rpc_stream *stream, struct tide_buf *message)
{
    struct peer *peer = context;
    const struct tide_push_sink *sink = peer->server->sink;
    struct tide__push_frame frame;
    struct tide__push_frame_item item;
    struct tide_diag diag = {{0}};
    enum tide_err err;

    if (!peer->known) {
        struct tide__hello hello = {0};

        err = tide__hello_read(peer->server->view, tide_buf_view(message), &hello, &diag);
        peer->known = err == TIDE_OK;
        peer->places = hello.places;
        if (err != TIDE_OK)
            tide_rpc_stream_finish(stream, err, diag.text);
        return;
    }
    err = tide__push_frame_decompress(message);
    if (err == TIDE_OK)
        err = tide__push_frame_open(tide_buf_view(message), &frame);

    while (err == TIDE_OK && (err = tide__push_frame_next(&frame, &item)) == TIDE_OK)
        err = take(peer, &item);
    if (sink->flush != NULL)
        sink->flush(sink->context);
    tide_push_server_flush(peer->server); /* Some pushes may have been refused at once. */
    if (err == TIDE_END)
        return;
    tide_log(TIDE_LOG_WARN, "shardrpc", "rejected pushes from another process", "error=%s",
             tide_err_name(err));
    tide_rpc_stream_finish(stream, err, "failed to process a frame of pushes");
}

static void on_end(void *context, struct tide_rpc_stream *stream)
{
    (void)context;
    tide_rpc_stream_finish(stream, TIDE_OK, NULL);
}

static void on_drained(void *context, struct tide_rpc_stream *stream)
{
    struct peer *peer = context;

    (void)stream;
    pthread_mutex_lock(&peer->lock);
    peer->sending = false;
    send_responses_locked(peer);
    pthread_mutex_unlock(&peer->lock);
}

static void on_closed(void *context, enum tide_err err, const char *detail)
{
    struct peer *peer = context;

    (void)err;
    (void)detail;
    pthread_mutex_lock(&peer->lock);
    peer->stream = NULL;
    peer_unlock(peer);
}

static const struct tide_rpc_stream_handler handler = {
    .message = on_message, .end = on_end, .drained = on_drained, .closed = on_closed};

static void *on_open(void *context, struct tide_rpc_stream *stream,
                     const struct tide_rpc_stream_handler **out)
{
    struct tide_push_server *server = context;
    struct peer *peer = tide_mem_new(sizeof(*peer));

    if (peer == NULL)
        return NULL;
    peer->server = server;
    peer->stream = stream;
    pthread_mutex_init(&peer->lock, NULL);
    pthread_mutex_lock(&server->lock);
    server->peers++;
    pthread_mutex_unlock(&server->lock);
    *out = &handler;
    return peer;
}

enum tide_err tide_push_serve(struct tide_rpc_server *server, struct tide_cluster_view *view,
                              const struct tide_push_sink *sink, struct tide_push_server **out)
{
    struct tide_push_server *push = tide_mem_new(sizeof(*push));
    struct tide_rpc_streaming streaming = {
        .method = "/tide.Push/Stream", .open = on_open, .context = push, .tcp = true};
    enum tide_err err;

    if (push == NULL)
        return TIDE_ERR_NO_MEMORY;
    push->sink = sink;
    push->view = view;
    pthread_mutex_init(&push->lock, NULL);
    pthread_cond_init(&push->idle, NULL);
    tide_metrics_register("tide_shardrpc_push");
    err = tide_rpc_server_streaming(server, &streaming);
    if (err != TIDE_OK) {
        tide_push_server_free(push);
        return err;
    }
    *out = push;
    return TIDE_OK;
}

void tide_push_server_free(struct tide_push_server *server)
{
    if (server == NULL)
        return;
    tide_push_server_flush(server); /* Peers in the list are not freed. */
    pthread_mutex_lock(&server->lock);
    while (server->peers > 0) /* The sink completes all their pushes. */
        pthread_cond_wait(&server->idle, &server->lock);
    pthread_mutex_unlock(&server->lock);
    pthread_cond_destroy(&server->idle);
    pthread_mutex_destroy(&server->lock);
    tide_mem_free(server);
}
