/* A call to one node. Messages are kept as they arrive; the thread that sent the request decodes
 * them. */
#include "read_client_private.h"

#include "tide/base/clock.h"
#include "tide/base/cond.h"
#include "tide/base/mem.h"
#include "tide/rpc/link.h"

#include <stdio.h>

/* Most bytes of page requests that wait to be sent. */
#define REQUESTS_BYTES_MAX ((size_t)1 << 20)
/* A waiting thread wakes this often to check the deadline and whether the query was canceled. */
#define POLL_MS 20
#define TIMEOUT_MS_DEFAULT 3600000
#define PROBE_EVERY_MS 1000
#define PROBE_TIMEOUT_MS 200
/* A probe waits for no query, so a node that takes longer than this hardly gets to run. */
#define PROBE_LATE_MS 100

/* ---- Sessions ---- */

struct tide_read_session *tide__read_session_new(void)
{
    struct tide_read_session *session = tide_mem_new(sizeof(*session));

    if (session == NULL)
        return NULL;
    pthread_mutex_init(&session->lock, NULL);
    tide_cond_init(&session->moved);
    session->refs = 1;
    return session;
}

/* Releases the lock and drops one reference. */
static void session_unlock_unref(struct tide_read_session *session)
{
    const bool last = --session->refs == 0;

    pthread_mutex_unlock(&session->lock);
    if (!last)
        return;
    pthread_cond_destroy(&session->moved);
    pthread_mutex_destroy(&session->lock);
    tide_mem_free(session);
}

void tide__read_session_leave(struct tide_read_session *session)
{
    if (session == NULL)
        return;
    pthread_mutex_lock(&session->lock);
    session_unlock_unref(session);
}

void tide_read_session_lock(struct tide_read_session *session)
{
    pthread_mutex_lock(&session->lock);
}

void tide_read_session_unlock(struct tide_read_session *session)
{
    pthread_mutex_unlock(&session->lock);
}

void tide_read_session_wait_locked(struct tide_read_session *session)
{
    tide_cond_wait_ms(&session->moved, &session->lock, POLL_MS);
}

/* ---- Messages ---- */

void tide__read_messages_free(struct tide__read_message *first)
{
    while (first != NULL) {
        struct tide__read_message *next = first->next;

        tide_buf_deinit(&first->bytes);
        tide_mem_free(first);
        first = next;
    }
}

/* ---- Pages ---- */

void *tide_read_call_state(struct tide_read_call *call)
{
    return call->state;
}

/* Returns why a closed stream has no more pages. */
static enum tide_err closed_error(const struct tide_read_call *call)
{
    return call->err == TIDE_OK ? TIDE_ERR_UNAVAILABLE : call->err;
}

enum tide_err tide_read_call_send_locked(struct tide_read_call *call, struct tide_buf *request)
{
    const enum tide_err err = call->stream == NULL
                                  ? closed_error(call)
                                  : tide_rpc_stream_send(call->stream, request, REQUESTS_BYTES_MAX);

    tide_buf_deinit(request);
    return err;
}

/* ---- The stream ---- */

static void call_free(struct tide_read_call *call)
{
    if (call->handler->state_deinit != NULL)
        call->handler->state_deinit(call->state);
    tide__read_messages_free(call->first);
    tide_mem_free(call->shards);
    tide_mem_free(call);
}

/* Releases the session's lock and drops one reference to call. */
static void call_unlock_unref(struct tide_read_call *call)
{
    struct tide_read_session *session = call->session;

    if (--call->refs == 0) {
        call_free(call);
        session_unlock_unref(session);
    } else {
        pthread_mutex_unlock(&session->lock);
    }
}

/* Keeps a message that precedes the pages, and takes over its bytes. */
static enum tide_err keep_locked(struct tide_read_call *call, struct tide_buf *bytes)
{
    struct tide__read_message *message;
    enum tide_err err;

    if (bytes->len == 0 || call->opened)
        return TIDE_ERR_CORRUPT;
    err = tide_query_memory_charge(&call->memory, bytes->len);
    if (err != TIDE_OK)
        return err;
    message = tide_mem_alloc(sizeof(*message));
    if (message == NULL)
        return TIDE_ERR_NO_MEMORY;
    call->opened = bytes->ptr[0] == TIDE__READ_OPENED || bytes->ptr[0] == TIDE__READ_SMALL;
    if (call->opened)
        call->done_ms = tide_clock_mono_ms();
    *message = (struct tide__read_message){.bytes = *bytes};
    *bytes = (struct tide_buf){0};
    *(call->last != NULL ? &call->last->next : &call->first) = message;
    call->last = message;
    return TIDE_OK;
}

static void on_message(void *context, struct tide_rpc_stream *stream, struct tide_buf *bytes)
{
    struct tide_read_call *call = context;
    enum tide_err err = TIDE_OK;
    bool wakes;

    pthread_mutex_lock(&call->session->lock);
    call->heard_ms = tide_clock_mono_ms();
    call->is_silent = call->is_lagging = false;
    if (call->err != TIDE_OK) /* A message was lost, so later ones must not complete the call. */
        err = call->err;
    else if (call->is_abandoned)
        err = TIDE_ERR_CANCELED;
    else if (bytes->len == 1 && bytes->ptr[0] == TIDE__READ_WAITING)
        call->is_waiting = call->session->should_yield = true;
    else if (bytes->len == 0 || bytes->ptr[0] != TIDE__READ_PAGE)
        err = keep_locked(call, bytes);
    else if (call->handler->page == NULL)
        err = TIDE_ERR_CORRUPT;
    else
        err = call->handler->page(call, (struct tide_slice){bytes->ptr + 1, bytes->len - 1}, bytes);
    if (err != TIDE_OK && call->err == TIDE_OK) {
        call->err = err;
        tide_rpc_stream_cancel(stream);
    }
    /* Results are of no use to the caller before the stream has closed. */
    wakes = call->opened || call->err != TIDE_OK || call->session->should_yield;
    pthread_mutex_unlock(&call->session->lock);
    if (wakes) /* The stream's reference keeps the session. */
        pthread_cond_broadcast(&call->session->moved);
    tide_buf_deinit(bytes);
}

static void on_closed(void *context, enum tide_err err, const char *detail)
{
    struct tide_read_call *call = context;

    pthread_mutex_lock(&call->session->lock);
    call->stream = NULL;
    call->over = true;
    if (!call->opened)
        call->done_ms = tide_clock_mono_ms();
    if (call->err == TIDE_OK) {
        call->err = err;
        snprintf(call->detail, sizeof(call->detail), "%s", detail);
        if (strcmp(detail, TIDE_RPC_CONNECTION_LOST) == 0)
            tide_query_note_lost(call->memory.limits, call->node);
    }
    if (call->handler->closed != NULL)
        call->handler->closed(call->state, closed_error(call));
    /* A thread that is woken while the lock is held often has to sleep again. */
    pthread_mutex_unlock(&call->session->lock);
    pthread_cond_broadcast(&call->session->moved);
    pthread_mutex_lock(&call->session->lock);
    call_unlock_unref(call);
}

static void probed(void *context, enum tide_err err, const char *detail, struct tide_buf *response)
{
    struct tide_read_call *call = context;

    (void)detail;
    (void)response;
    pthread_mutex_lock(&call->session->lock);
    /* Any other error is a response, and shows that the node is alive. */
    if (call->heard_ms < call->probed_ms) {
        call->is_silent = err == TIDE_ERR_TIMEOUT || err == TIDE_ERR_UNAVAILABLE;
        call->is_lagging = tide_clock_mono_ms() - call->probed_ms > PROBE_LATE_MS;
        pthread_cond_broadcast(&call->session->moved);
    }
    call_unlock_unref(call);
}

void tide__read_call_probe_locked(struct tide_read_call *call)
{
    const int64_t now_ms = tide_clock_mono_ms();
    struct tide_buf request = {0};

    if (now_ms - call->probed_ms < PROBE_EVERY_MS)
        return;
    call->probed_ms = now_ms;
    call->refs++;
    /* The response may come before this returns, and needs the lock. */
    pthread_mutex_unlock(&call->session->lock);
    tide_rpc_call(call->channel, "/tide.Read/Alive", &request, PROBE_TIMEOUT_MS, probed, call);
    pthread_mutex_lock(&call->session->lock);
}

static const struct tide_rpc_stream_handler handler = {.message = on_message, .closed = on_closed};

/* Returns how long a call may take. */
static int64_t timeout_of(const struct tide_query_limits *limits)
{
    int64_t left_ms;

    if (limits == NULL || limits->deadline_mono_ms == 0)
        return TIMEOUT_MS_DEFAULT;
    left_ms = limits->deadline_mono_ms - tide_clock_mono_ms();
    return left_ms < 1 ? 1 : left_ms;
}

enum tide_err tide__read_call_open(const struct tide_read_fanout *fanout,
                                   struct tide_rpc_channel *channel, uint32_t node,
                                   struct tide__read_call_options options,
                                   struct tide_read_call **out)
{
    struct tide_read_session *session = fanout->session;
    const size_t shards_bytes = options.shard_count * sizeof(uint32_t);
    const int64_t timeout_ms = timeout_of(fanout->limits);
    struct tide_read_call *call = tide_mem_new(sizeof(*call) + fanout->handler->state_bytes);
    struct tide_buf message = {0};
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    if (call == NULL)
        return err;
    call->shards = tide_mem_alloc(shards_bytes);
    if (call->shards != NULL) {
        memcpy(call->shards, options.shards, shards_bytes);
        options.timeout_ms = (uint64_t)timeout_ms;
        err = tide__read_request_write(fanout, &options, &message);
    }
    call->shard_count = options.shard_count;
    call->session = session;
    call->memory.limits = fanout->limits;
    call->handler = fanout->handler;
    call->channel = channel;
    call->node = node;
    call->refs = 2; /* The caller's and the stream's. */
    call->begun_ms = call->heard_ms = tide_clock_mono_ms();
    pthread_mutex_lock(&session->lock);
    if (err == TIDE_OK)
        err = tide_rpc_stream_open_multiplexed(channel, "/tide.Read/Stream", timeout_ms, &handler,
                                               call, &message, fanout->handler->index == NULL,
                                               &call->stream);
    if (err == TIDE_OK)
        session->refs++;
    pthread_mutex_unlock(&session->lock);
    tide_buf_deinit(&message);
    if (err != TIDE_OK) {
        call_free(call);
        return err;
    }
    *out = call;
    return TIDE_OK;
}

void tide__read_call_release(struct tide_read_call *call)
{
    struct tide_read_session *session = call->session;

    pthread_mutex_lock(&session->lock);
    if (call->stream != NULL)
        tide_rpc_stream_cancel(call->stream);
    tide_query_memory_deinit(&call->memory);
    call->memory.limits = NULL; /* Messages may still arrive, even after the query has ended. */
    call_unlock_unref(call);
}
