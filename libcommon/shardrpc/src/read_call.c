/* A call to one node. Messages are kept as they arrive; the thread that asked decodes them. */
#include "read_client_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/cond.h"
#include "tide/base/mem.h"

#include <stdio.h>
#include <time.h>

/* Bound of the ranges that wait to be sent. */
#define RANGES_BYTES_MAX ((size_t)1 << 20)
/* Most series that one Range lists. The rest is asked for when they have come. */
#define LISTED_SERIES_MAX 1024u
#define TIMEOUT_MS_DEFAULT 3600000
#define PROBE_EVERY_MS 1000
#define PROBE_TIMEOUT_MS 200

/* ---- Sessions ---- */

struct tide__read_session *tide__read_session_new(struct tide_query_limits *limits)
{
    struct tide__read_session *session = tide_mem_new(sizeof(*session));

    if (session == NULL)
        return NULL;
    pthread_mutex_init(&session->lock, NULL);
    tide_cond_init(&session->moved);
    session->refs = 1;
    session->limits = limits;
    return session;
}

/* Releases the lock and drops one reference. */
static void session_unlock_unref(struct tide__read_session *session)
{
    const bool last = --session->refs == 0;

    pthread_mutex_unlock(&session->lock);
    if (!last)
        return;
    pthread_cond_destroy(&session->moved);
    pthread_mutex_destroy(&session->lock);
    tide_mem_free(session);
}

void tide__read_session_leave(struct tide__read_session *session)
{
    if (session == NULL)
        return;
    pthread_mutex_lock(&session->lock);
    session->limits = NULL;
    session_unlock_unref(session);
}

void tide__read_session_wait_locked(struct tide__read_session *session)
{
    tide_cond_wait_ms(&session->moved, &session->lock, TIDE__READ_POLL_MS);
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

static void message_add(struct tide__read_message **first, struct tide__read_message **last,
                        struct tide__read_message *message)
{
    if (*last != NULL)
        (*last)->next = message;
    else
        *first = message;
    *last = message;
}

/* ---- Pieces ---- */

static void piece_free(struct tide__read_piece *piece)
{
    tide__read_messages_free(piece->first);
    tide_mem_free(piece);
}

static void piece_complete(struct tide__read_call *call, struct tide__read_piece *piece,
                           enum tide_err err)
{
    for (struct tide__read_piece **at = &call->pieces;; at = &(*at)->next) {
        if (*at == piece) {
            *at = piece->next;
            break;
        }
    }
    piece->complete = true;
    piece->err = err;
    if (piece->abandoned)
        piece_free(piece);
}

static enum tide_err send_range(struct tide__read_call *call, const Read__Range *range)
{
    struct tide_buf message = {0};
    Read__Range sent = *range;
    enum tide_err err;

    if (call->stream == NULL)
        return call->err == TIDE_OK ? TIDE_ERR_UNAVAILABLE : call->err;
    if (call->order != NULL) {
        sent.series = call->order + range->first;
        sent.n_series = range->count < LISTED_SERIES_MAX ? (size_t)range->count : LISTED_SERIES_MAX;
        sent.first = sent.count = 0;
    }
    tide_proto_write(&sent, &message);
    err = tide_rpc_stream_send(call->stream, &message, RANGES_BYTES_MAX);
    tide_buf_deinit(&message);
    return err;
}

enum tide_err tide__read_piece_start_locked(struct tide__read_call *call, size_t first,
                                            size_t count, int64_t mint_ms, int64_t maxt_ms,
                                            struct tide__read_piece **out)
{
    struct tide__read_piece *piece = tide_mem_new(sizeof(*piece));
    enum tide_err err;

    if (piece == NULL)
        return TIDE_ERR_NO_MEMORY;
    read__range__init(&piece->range);
    piece->range.id = call->next_id++;
    piece->range.first = first;
    piece->range.count = count;
    piece->range.min_ms = mint_ms;
    piece->range.max_ms = maxt_ms;
    err = send_range(call, &piece->range);
    if (err != TIDE_OK) {
        tide_mem_free(piece);
        return err;
    }
    piece->next = call->pieces;
    call->pieces = piece;
    *out = piece;
    return TIDE_OK;
}

void tide__read_piece_drop_locked(struct tide__read_piece *piece)
{
    if (piece->complete)
        piece_free(piece);
    else
        piece->abandoned = true;
}

/* Adds a message with samples to its piece. Takes over message. */
static enum tide_err on_batch_locked(struct tide__read_call *call,
                                     struct tide__read_message *message)
{
    const struct tide_slice bytes = {message->bytes.ptr + 1, message->bytes.len - 1};
    struct tide__read_piece *piece = call->pieces;
    struct tide__read_samples response;
    enum tide_err err = tide__read_samples_open(bytes, &response);

    while (err == TIDE_OK && piece != NULL && piece->range.id != response.id)
        piece = piece->next;
    if (err == TIDE_OK && (piece == NULL || response.series_count > piece->range.count))
        err = TIDE_ERR_CORRUPT;
    if (err != TIDE_OK) {
        tide__read_messages_free(message);
        return err;
    }
    message_add(&piece->first, &piece->last, message);
    piece->range.first += response.series_count;
    piece->range.count -= response.series_count;
    if (piece->range.count > 0)
        err = send_range(call, &piece->range);
    if (err != TIDE_OK || piece->range.count == 0)
        piece_complete(call, piece, err);
    return TIDE_OK;
}

/* ---- The stream ---- */

static void call_free(struct tide__read_call *call)
{
    TIDE_ASSERT(call->pieces == NULL);
    tide__read_messages_free(call->first);
    tide_label_table_deinit(&call->table);
    tide_mem_free(call->order);
    tide_mem_free(call->shards);
    tide_mem_free(call);
}

/* Releases the session's lock and drops one reference to call. */
static void call_unlock_unref(struct tide__read_call *call)
{
    struct tide__read_session *session = call->session;

    if (--call->refs == 0) {
        call_free(call);
        session_unlock_unref(session);
    } else {
        pthread_mutex_unlock(&session->lock);
    }
}

/* Keeps a message that comes before any samples. Takes over message. */
static enum tide_err on_other_locked(struct tide__read_call *call,
                                     struct tide__read_message *message)
{
    enum tide_err err = TIDE_ERR_CORRUPT;

    if (message->bytes.len > 0 && !call->selected) {
        call->selected = message->bytes.ptr[0] == TIDE__READ_SELECTED ||
                         message->bytes.ptr[0] == TIDE__READ_SMALL;
        if (call->selected)
            call->done_ms = tide_clock_mono_ms();
        err = tide_query_charge(call->session->limits, (int64_t)message->bytes.len);
    }
    if (err != TIDE_OK) {
        tide__read_messages_free(message);
        return err;
    }
    if (call->session->limits != NULL)
        call->bytes += message->bytes.len;
    message_add(&call->first, &call->last, message);
    return TIDE_OK;
}

static void on_message(void *context, struct tide_rpc_stream *stream, struct tide_buf *bytes)
{
    struct tide__read_call *call = context;
    struct tide__read_message *message = tide_mem_new(sizeof(*message));
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    pthread_mutex_lock(&call->session->lock);
    if (message != NULL) {
        message->bytes = *bytes;
        *bytes = (struct tide_buf){0};
        if (message->bytes.len > 0 && message->bytes.ptr[0] == TIDE__READ_SAMPLES)
            err = on_batch_locked(call, message);
        else
            err = on_other_locked(call, message);
    }
    if (err != TIDE_OK && call->err == TIDE_OK) {
        call->err = err;
        tide_rpc_stream_cancel(stream);
    }
    pthread_cond_broadcast(&call->session->moved);
    pthread_mutex_unlock(&call->session->lock);
}

static void on_closed(void *context, enum tide_err err, const char *detail)
{
    struct tide__read_call *call = context;

    pthread_mutex_lock(&call->session->lock);
    call->stream = NULL;
    call->over = true;
    if (!call->selected)
        call->done_ms = tide_clock_mono_ms();
    if (call->err == TIDE_OK) {
        call->err = err;
        snprintf(call->detail, sizeof(call->detail), "%s", detail);
    }
    while (call->pieces != NULL)
        piece_complete(call, call->pieces, call->err == TIDE_OK ? TIDE_ERR_UNAVAILABLE : call->err);
    pthread_cond_broadcast(&call->session->moved);
    call_unlock_unref(call);
}

static void probed(void *context, enum tide_err err, const char *detail, struct tide_buf *response)
{
    struct tide__read_call *call = context;

    (void)detail;
    (void)response;
    pthread_mutex_lock(&call->session->lock);
    /* Any answer shows that it is alive. Old versions do not know the method. */
    if ((err == TIDE_ERR_TIMEOUT || err == TIDE_ERR_UNAVAILABLE) && call->first == NULL) {
        call->is_abandoned = true;
        pthread_cond_broadcast(&call->session->moved);
    }
    call_unlock_unref(call);
}

void tide__read_call_probe_locked(struct tide__read_call *call)
{
    const int64_t now_ms = tide_clock_mono_ms();
    struct tide_buf request = {0};

    if (now_ms - call->probed_ms < PROBE_EVERY_MS)
        return;
    call->probed_ms = now_ms;
    call->refs++;
    /* The answer may come before this returns, and needs the lock. */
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

enum tide_err tide__read_call_open(struct tide__read_session *session,
                                   struct tide_rpc_channel *channel, uint32_t node,
                                   const struct tide_source_request *question,
                                   struct tide__read_call_options call_options,
                                   struct tide__read_call **out)
{
    const size_t shards_bytes = question->select.shard_count * sizeof(uint32_t);
    const int64_t timeout_ms = timeout_of(session->limits);
    struct tide__read_call *call = tide_mem_new(sizeof(*call));
    struct tide_buf message = {0};
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    if (call == NULL)
        return err;
    call->shards = tide_mem_alloc(shards_bytes);
    if (call->shards != NULL) {
        memcpy(call->shards, question->select.shards, shards_bytes);
        call_options.timeout_ms = (uint64_t)timeout_ms;
        err = tide__read_request_write(question, session->limits, &call_options, &message);
    }
    call->shard_count = question->select.shard_count;
    call->session = session;
    call->channel = channel;
    call->node = node;
    call->refs = 2; /* The caller's and the stream's. */
    call->begun_ms = tide_clock_mono_ms();
    pthread_mutex_lock(&session->lock);
    if (err == TIDE_OK)
        err = tide_rpc_stream_open(channel, "/tide.Read/Stream", timeout_ms, &handler, call,
                                   &message, question->kind != TIDE_REQUEST_SERIES, &call->stream);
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

void tide__read_call_release(struct tide__read_call *call)
{
    struct tide__read_session *session = call->session;

    pthread_mutex_lock(&session->lock);
    if (call->stream != NULL)
        tide_rpc_stream_cancel(call->stream);
    if (session->limits != NULL) {
        enum tide_err err = tide_query_charge(session->limits, -(int64_t)call->bytes);

        TIDE_ASSERT(err == TIDE_OK);
    }
    call->bytes = 0;
    call_unlock_unref(call);
}
