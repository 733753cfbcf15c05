/* Offers the source of this process to others. Each stream is one call. Its messages are queued for
 * threads of their own, since a source may block. */
#include "tide/shardrpc/read.h"

#include "compress_private.h"
#include "error_codes_private.h"
#include "read_queue_private.h"
#include "read_wire_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/thread.h"
#include "tide/tracing/trace.h"

#include <pthread.h>
#include <stdio.h>
#include <unistd.h>

#define MEMORY_BYTES_MAX_DEFAULT ((uint64_t)1 << 30)
/* Longest time a call may take, so that the set of a client that hangs is freed some day. */
#define TIMEOUT_MS_MAX 3600000
/* Bytes that may wait for a slow client, beside one message. */
#define QUEUE_BYTES_MAX ((size_t)8 << 20)
/* Answers and label sets are gathered until they take this many bytes, and then sent. */
#define CHUNK_BYTES ((size_t)1 << 20)
/* A selection of so many series is sent in one message. */
#define SMALL_SERIES 256u
/* Series that are read at once, even if a range has more. */
#define READ_SERIES_MAX 1024u
/* Listed series are read one by one. This many earlier ones are searched for equal timestamps,
 * which are then sent once. */
#define SHARED_SERIES_BACK 64u
#define THREADS_MAX 64u

TIDE_COUNTER(calls_total, "tide_shardrpc_reads_served_total", "",
             "Selections and other reads by other processes.");
TIDE_COUNTER(batches_total, "tide_shardrpc_read_batches_served_total", "",
             "Batches of samples sent to other processes.");
TIDE_COUNTER(refused_total, "tide_shardrpc_reads_refused_total", "",
             "Reads by other processes that were refused because the queue was full.");
TIDE_GAUGE(calls_open, "tide_shardrpc_reads_in_flight", "",
           "Reads by other processes that are in progress. A selection counts until it is freed.");

struct tide_read_server {
    struct tide_read_server_options options;
    struct tide_query_budget budget;

    pthread_mutex_t lock; /* Guards the fields up to the blank line. */
    struct tide__read_queue queue;
    uint64_t call_count;
    bool stopping;

    pthread_cond_t work; /* A task came, or the server stops. */
    pthread_cond_t idle; /* The last call was freed. */
    uint32_t tenant_max; /* Threads that one tenant may use. One is left for the others. */
    uint32_t thread_count;
    pthread_t threads[THREADS_MAX];
};

/* One stream. It is freed once the stream is closed and all its tasks are done. */
struct call {
    struct tide_read_server *server;
    struct tide_query_limits limits;

    pthread_mutex_t lock; /* Guards the fields up to the blank line. */
    pthread_cond_t drained;
    struct tide_rpc_stream *stream; /* NULL once it is closed. */
    uint32_t tasks;
    bool asked;    /* The request has come. */
    bool selected; /* set may be read. */
    uint32_t lane; /* Lane of the tenant, once the request has arrived. */
    bool failed;

    struct tide_series_set *set;
    struct tide_arena *arena; /* Holds the question. */
    struct tide_source_request question;
    struct tide_read_consistency read_consistency;
    struct tide_trace_span span; /* Below that of the querier. */
};

/* Buffers that a thread uses again for each range. */
struct reader {
    struct tide_batch batch;
    struct tide_buf out;
};

/* ---- Calls ---- */

static void end_span(const struct call *call)
{
    const struct tide_label tenant = {TIDE_SLICE("tenant"), call->question.select.tenant};

    if (tide_trace_is_recorded(&call->span.trace))
        tide_trace_end(&call->span,
                       call->question.kind == TIDE_REQUEST_PUSHDOWN ? "evaluate parts of a query"
                       : call->question.kind == TIDE_REQUEST_SERIES ? "read series"
                                                                    : "answer a question",
                       TIDE_TRACE_SERVER, call->failed, (struct tide_labels){&tenant, 1});
}

static void call_free(struct call *call)
{
    struct tide_read_server *server = call->server;

    end_span(call);
    if (call->set != NULL)
        call->set->ops->free(call->set);
    tide_matchers_release(call->question.select.matchers, call->question.select.matcher_count);
    tide_arena_free(call->arena);
    pthread_cond_destroy(&call->drained);
    pthread_mutex_destroy(&call->lock);
    tide_mem_free(call);
    tide_metric_add(&calls_open, -1);
    pthread_mutex_lock(&server->lock);
    if (--server->call_count == 0)
        pthread_cond_broadcast(&server->idle);
    pthread_mutex_unlock(&server->lock);
}

static void call_unlock(struct call *call)
{
    const bool last = call->stream == NULL && call->tasks == 0;

    pthread_mutex_unlock(&call->lock);
    if (last)
        call_free(call);
}

/* Sends a message, which is moved. Waits while too many bytes wait for the client. last: the stream
 * ends with it. */
static enum tide_err call_send(struct call *call, struct tide_buf *message, bool last)
{
    enum tide_err err = TIDE_ERR_CANCELED;

    pthread_mutex_lock(&call->lock);
    while (call->stream != NULL) {
        err = last ? tide_rpc_stream_send_last(call->stream, message, QUEUE_BYTES_MAX)
                   : tide_rpc_stream_send(call->stream, message, QUEUE_BYTES_MAX);
        if (err != TIDE_ERR_LIMIT)
            break;
        pthread_cond_wait(&call->drained, &call->lock);
        err = TIDE_ERR_CANCELED;
    }
    pthread_mutex_unlock(&call->lock);
    return err;
}

static void call_finish(struct call *call, enum tide_err err, const char *detail)
{
    pthread_mutex_lock(&call->lock);
    call->failed = call->failed || err != TIDE_OK;
    if (call->stream != NULL)
        tide_rpc_stream_finish(call->stream, err, detail);
    pthread_mutex_unlock(&call->lock);
}

/* ---- Answers ---- */

/* Gathers the answers of a call. */
struct finder {
    struct call *call;
    struct tide_arena *arena;
    struct tide_buf message; /* TIDE__READ_FOUND; empty: nothing was found. */
    struct tide_buf catalog;
    enum tide_err err; /* The first failure. */
};

/* Sends a message, compressed if that pays, and empties it. */
static enum tide_err send_packed(struct call *call, struct tide_buf *message, bool last)
{
    enum tide_err err = tide_buf_ok(message);

    if (err == TIDE_OK) {
        if (tide__is_compressible(tide_buf_view(message)))
            tide__compress(message, TIDE__READ_PACKED);
        err = call_send(call, message, last);
    }
    tide_buf_deinit(message);
    return err;
}

static struct tide_buf *found_message(struct finder *finder)
{
    if (finder->message.len == 0)
        tide_buf_byte(&finder->message, TIDE__READ_FOUND);
    return &finder->message;
}

static void on_missing(void *context, uint32_t shard, enum tide_err why, const char *detail)
{
    Read__Found found = READ__FOUND__INIT;
    Read__Missing missing;

    read__missing__init(
        &missing); /* Its texts point into protobuf-c, which proto/ alone may use. */
    found.found_case = READ__FOUND__FOUND_MISSING;
    found.missing = &missing;
    missing.shard = shard;
    missing.error = tide__error_code(why);
    missing.detail = (char *)(uintptr_t)(detail == NULL ? "" : detail);
    tide_proto_write_sized(&found, found_message(context));
}

static void on_vote(void *context, const struct tide_raft_read_vote *vote)
{
    tide__read_vote_write(vote, found_message(context));
}

static bool take_response(void *context, const union tide_source_response *response)
{
    struct finder *finder = context;
    struct call *call = finder->call;

    if (finder->err == TIDE_OK)
        finder->err = tide_query_check(&call->limits);
    if (finder->err == TIDE_OK)
        finder->err = tide__read_response_write(call->question.kind, response, finder->arena,
                                                found_message(finder));
    tide_arena_reset(finder->arena);
    if (finder->err == TIDE_OK && finder->message.len >= CHUNK_BYTES)
        finder->err = send_packed(call, &finder->message, false);
    return finder->err == TIDE_OK;
}

/* Completes the message with what was found. */
static enum tide_err found_end(struct finder *finder)
{
    Read__Found found = READ__FOUND__INIT;

    if (finder->catalog.len > 0) {
        found.found_case = READ__FOUND__FOUND_CATALOG;
        found.catalog = tide_proto_bytes(tide_buf_view(&finder->catalog));
        tide_proto_write_sized(&found, found_message(finder));
    }
    if (finder->err == TIDE_OK)
        finder->err = tide_buf_ok(&finder->catalog);
    return finder->err;
}

/* Sends what was found since the last message. last: the stream ends with it. */
static enum tide_err found_send(struct finder *finder, bool last)
{
    enum tide_err err = found_end(finder);

    if (err == TIDE_OK && finder->message.len > 0)
        return send_packed(finder->call, &finder->message, last);
    if (err == TIDE_OK && last)
        call_finish(finder->call, TIDE_OK, NULL);
    return err;
}

static enum tide_err add_labels(struct call *call, struct tide_labels_encoder *encoder, size_t i,
                                struct tide_arena *arena)
{
    struct tide_labels labels;
    enum tide_err err = call->set->ops->labels(call->set, i, arena, &labels);

    if (err == TIDE_OK)
        err = tide_labels_encoder_add(encoder, labels);
    if (i % 64 == 63)
        tide_arena_reset(arena);
    return err;
}

/* Sends a small selection, and what was found, in one message. An empty one is over with it. */
static enum tide_err send_small(struct finder *finder)
{
    struct call *call = finder->call;
    struct tide_labels_encoder *encoder = tide_labels_encoder_new();
    struct tide_slice found = {NULL, 0};
    struct tide_buf message = {0};
    enum tide_err err = encoder == NULL ? TIDE_ERR_NO_MEMORY : found_end(finder);

    for (size_t i = 0; err == TIDE_OK && i < call->set->count; i++)
        err = add_labels(call, encoder, i, finder->arena);
    if (finder->message.len > 0)
        found = (struct tide_slice){finder->message.ptr + 1, finder->message.len - 1};
    tide_buf_byte(&message, TIDE__READ_SMALL);
    tide_buf_bytes(&message, found);
    if (err == TIDE_OK)
        err = tide_labels_encoder_take(encoder, &message);
    if (err == TIDE_OK)
        err = call_send(call, &message, call->set->count == 0);
    tide_buf_deinit(&message);
    tide_labels_encoder_free(encoder);
    return err;
}

static enum tide_err send_labels(struct call *call)
{
    struct tide_labels_encoder *encoder = tide_labels_encoder_new();
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf message = {0};
    enum tide_err err = encoder == NULL || arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < call->set->count; i++) {
        if (i % 1024 == 0)
            err = tide_query_check(&call->limits);
        if (err == TIDE_OK)
            err = add_labels(call, encoder, i, arena);
        if (err == TIDE_OK &&
            (tide_labels_encoder_bytes(encoder) >= CHUNK_BYTES || i + 1 == call->set->count)) {
            tide_buf_byte(&message, TIDE__READ_LABELS);
            err = tide_labels_encoder_take(encoder, &message);
            if (err == TIDE_OK)
                err = send_packed(call, &message, false);
        }
    }
    tide_buf_deinit(&message);
    tide_arena_free(arena);
    tide_labels_encoder_free(encoder);
    return err;
}

/* From now on the client may ask for samples. */
static void call_selected(struct call *call)
{
    pthread_mutex_lock(&call->lock);
    call->selected = true;
    pthread_mutex_unlock(&call->lock);
}

static enum tide_err run_select(struct finder *finder, struct tide_diag *diag)
{
    struct call *call = finder->call;
    const struct tide_source *source = call->server->options.source;
    struct tide_buf message = {0};
    enum tide_err err =
        source->select(source->context, &call->question.select, &call->limits, &call->set, diag);

    call->limits.missing = NULL; /* Later reads need all shards of the set. */
    if (err != TIDE_OK)
        return err;
    if (call->limits.proven && call->set->count <= SMALL_SERIES) {
        call_selected(call);
        return send_small(finder);
    }
    err = found_send(finder, false);
    if (err == TIDE_OK)
        err = send_labels(call);
    if (err != TIDE_OK)
        return err;
    call_selected(call);
    tide_buf_byte(&message, TIDE__READ_SELECTED);
    err = call_send(call, &message, false);
    tide_buf_deinit(&message);
    return err;
}

static enum tide_err run_question(struct finder *finder, struct tide_diag *diag)
{
    struct call *call = finder->call;
    const struct tide_source *source = call->server->options.source;
    enum tide_err err = source->request(source->context, &call->question, &call->limits,
                                        (struct tide_response_sink){finder, take_response}, diag);

    return err == TIDE_OK ? found_send(finder, true) : err;
}

static void limits_set(struct call *call, const Read__Request *request)
{
    const uint64_t left_ms = request->timeout_ms == 0 || request->timeout_ms > TIMEOUT_MS_MAX
                                 ? TIMEOUT_MS_MAX
                                 : request->timeout_ms;

    call->limits.deadline_mono_ms = tide_clock_mono_ms() + (int64_t)left_ms;
    call->limits.memory_bytes_max = request->memory_bytes_max;
    call->limits.samples_max = request->samples_max;
    call->limits.series_max = request->series_max;
    call->limits.budget = &call->server->budget;
    call->limits.read_consistency = &call->read_consistency;
}

static void begin_span(struct call *call, const Read__Request *request)
{
    const uint64_t *trace = request->trace;

    if (request->n_trace != 3)
        return;
    tide_trace_begin(&call->span,
                     &(struct tide_trace_context){.id = {trace[0], trace[1]}, .span = trace[2]});
}

static void run_open(struct call *call, struct tide_slice message)
{
    struct finder finder = {.call = call, .arena = tide_arena_new(0)};
    const struct tide_catalog_sink catalog = tide_catalog_encoder(&finder.catalog);
    const Read__Request *request;
    struct tide_diag diag = {{0}};
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    tide_metric_add(&calls_total, 1);
    call->arena = tide_arena_new(0);
    if (call->arena != NULL && finder.arena != NULL)
        err = tide__read_request_read(message, call->arena, &call->question, &request, &diag);
    if (err == TIDE_OK)
        err = tide__read_freshness(request, call->arena, &call->read_consistency);
    if (err == TIDE_OK) {
        begin_span(call, request);
        limits_set(call, request);
        call->limits.missing = on_missing;
        call->limits.missing_context = &finder;
        call->limits.anywhere = request->anywhere;
        call->limits.proven = request->votes && call->server->options.votes != NULL;
        if (call->limits.proven) /* Before the source looks at its data. */
            call->server->options.votes(call->server->options.votes_context,
                                        (struct tide_raft_read_vote_sink){&finder, on_vote});
        /* Without any vote the querier takes it that the source proves that it leads. */
        call->limits.proven = finder.message.len > 0;
        call->question.select.catalog = request->catalog ? &catalog : NULL;
        err = call->question.kind == TIDE_REQUEST_SERIES ? run_select(&finder, &diag)
                                                         : run_question(&finder, &diag);
    }
    call->question.select.catalog = NULL;
    tide_arena_free(finder.arena);
    tide_buf_deinit(&finder.message);
    tide_buf_deinit(&finder.catalog);
    if (err != TIDE_OK)
        call_finish(call, err, diag.text[0] != '\0' ? diag.text : tide_err_text(err));
}

/* ---- Samples ---- */

/* Returns whether a range has series, and the selection has them all. */
static bool is_selected(const Read__Range *range, size_t count)
{
    for (size_t i = 0; i < range->n_series; i++)
        if (range->series[i] >= count)
            return false;
    return range->n_series > 0 ||
           (range->count > 0 && range->first < count && range->count <= count - range->first);
}

/* Makes series i of a batch share the timestamps of a series shortly before it, if they are equal.
 */
static void times_share(struct tide_batch *batch, size_t i)
{
    struct tide_series_samples *s = &batch->series[i];

    for (size_t back = 1; s->count > 0 && back <= i && back <= SHARED_SERIES_BACK; back++) {
        const struct tide_series_samples *other = s - back;

        if (other->count == s->count && other->times_ms[0] == s->times_ms[0] &&
            memcmp(other->times_ms, s->times_ms, s->count * sizeof(*s->times_ms)) == 0) {
            s->times_ms = other->times_ms;
            return;
        }
    }
}

/* Reads the first series that a range lists. The list is in the batch's arena. */
static enum tide_err listed_read(struct tide_series_set *set, const Read__Range *range,
                                 struct tide_batch *batch)
{
    const size_t count = range->n_series < READ_SERIES_MAX ? range->n_series : READ_SERIES_MAX;
    struct tide_batch one = {.arena = tide_arena_new(0), .keeps = true};
    enum tide_err err = TIDE_OK;

    batch->series = tide_arena_new_array(batch->arena, count, sizeof(*batch->series));
    if (one.arena == NULL || batch->series == NULL)
        err = TIDE_ERR_NO_MEMORY;
    for (batch->count = 0; err == TIDE_OK && batch->count < count; batch->count++) {
        err =
            set->ops->read(set, range->series[batch->count], 1, range->min_ms, range->max_ms, &one);
        if (err == TIDE_OK)
            err = tide_batch_copy(batch, batch->count, &one);
        if (err == TIDE_OK)
            times_share(batch, batch->count);
    }
    tide_batch_end(&one);
    tide_arena_free(one.arena);
    return err;
}

static void run_range(struct call *call, struct tide_slice message, struct reader *reader)
{
    const Read__Range *request = NULL;
    Read__Range range;
    size_t done;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    if (reader->batch.arena == NULL)
        reader->batch.arena = tide_arena_new(0);
    if (reader->batch.arena != NULL)
        request = tide_proto_read(&read__range__descriptor, message, reader->batch.arena, &err);
    if (request == NULL) {
        call_finish(call, err, tide_err_text(err));
        return;
    }
    if (!is_selected(request, call->set->count)) {
        call_finish(call, TIDE_ERR_CORRUPT, "a range that the selection does not have");
        return;
    }
    range = *request; /* Reading resets the arena. */
    if (range.count > READ_SERIES_MAX)
        range.count = READ_SERIES_MAX;
    err = tide_query_check(&call->limits);
    if (err == TIDE_OK && range.n_series > 0)
        err = listed_read(call->set, &range, &reader->batch);
    else if (err == TIDE_OK)
        err = call->set->ops->read(call->set, (size_t)range.first, (size_t)range.count,
                                   range.min_ms, range.max_ms, &reader->batch);
    if (err == TIDE_OK)
        err = tide__read_batch_encode(range.id, &reader->batch, &reader->out, &done);
    if (err == TIDE_OK)
        err = call_send(call, &reader->out, false);
    tide_metric_add(&batches_total, err == TIDE_OK);
    tide_buf_deinit(&reader->out);
    if (err != TIDE_OK)
        call_finish(call, err, tide_err_text(err));
}

static void run_task(struct tide__read_task *task, struct reader *reader)
{
    if (task->opens)
        run_open(task->call, tide_buf_view(&task->message));
    else
        run_range(task->call, tide_buf_view(&task->message), reader);
}

static void *thread_main(void *context)
{
    struct tide_read_server *server = context;
    struct reader reader = {.batch.arena = NULL};

    tide_thread_lower_priority(); /* Writes come first. */
    pthread_mutex_lock(&server->lock);
    for (;;) {
        struct tide__read_task *task = tide__read_queue_take(&server->queue, server->tenant_max);
        struct call *call;
        uint32_t lane;

        if (task == NULL && server->stopping)
            break;
        if (task == NULL) {
            pthread_cond_wait(&server->work, &server->lock);
            continue;
        }
        if (server->queue.tasks.count > 0) /* Another thread may take a task that had to wait. */
            pthread_cond_signal(&server->work);
        pthread_mutex_unlock(&server->lock);
        call = task->call;
        lane = task->lane;
        run_task(task, &reader);
        if (reader.batch.arena != NULL)
            tide_arena_reset(reader.batch.arena);
        tide_buf_deinit(&task->message);
        tide_mem_free(task);
        pthread_mutex_lock(&call->lock);
        call->tasks--;
        call_unlock(call);
        pthread_mutex_lock(&server->lock);
        tide__read_queue_done(&server->queue, lane);
    }
    pthread_mutex_unlock(&server->lock);
    tide_buf_deinit(&reader.out);
    tide_arena_free(reader.batch.arena);
    return NULL;
}

/* ---- Streams ---- */

static bool task_add(struct tide_read_server *server, struct tide__read_task *task)
{
    bool fits;

    pthread_mutex_lock(&server->lock);
    fits = !server->stopping && tide__read_queue_add(&server->queue, task);
    if (fits)
        pthread_cond_signal(&server->work);
    pthread_mutex_unlock(&server->lock);
    return fits;
}

static void on_message(void *context, struct tide_rpc_stream *stream, struct tide_buf *message)
{
    struct call *call = context;
    struct tide__read_task *task = tide_mem_new(sizeof(*task));
    enum tide_err err = TIDE_OK;

    if (task == NULL) {
        tide_rpc_stream_finish(stream, TIDE_ERR_NO_MEMORY, NULL);
        return;
    }
    *task = (struct tide__read_task){.call = call, .message = *message};
    *message = (struct tide_buf){0};
    pthread_mutex_lock(&call->lock);
    task->opens = !call->asked;
    call->asked = true;
    if (task->opens)
        call->lane = tide__read_lane_of(tide_buf_view(&task->message));
    task->lane = call->lane;
    if (!task->opens && !call->selected)
        err = TIDE_ERR_CORRUPT;
    else
        call->tasks++;
    pthread_mutex_unlock(&call->lock);
    if (err == TIDE_OK && !task_add(call->server, task)) {
        tide_metric_add(&refused_total, 1);
        pthread_mutex_lock(&call->lock);
        call->tasks--;
        pthread_mutex_unlock(&call->lock);
        err = TIDE_ERR_UNAVAILABLE;
    }
    if (err == TIDE_OK)
        return;
    tide_rpc_stream_finish(stream, err,
                           err == TIDE_ERR_UNAVAILABLE ? "too many reads wait" : "not selected");
    tide_buf_deinit(&task->message);
    tide_mem_free(task);
}

/* The client sends no more. That ends a selection; other calls end after their last answer. */
static void on_end(void *context, struct tide_rpc_stream *stream)
{
    struct call *call = context;
    bool selected;

    pthread_mutex_lock(&call->lock);
    selected = call->selected || !call->asked;
    pthread_mutex_unlock(&call->lock);
    if (selected)
        tide_rpc_stream_finish(stream, TIDE_OK, NULL);
}

static void on_drained(void *context, struct tide_rpc_stream *stream)
{
    struct call *call = context;

    (void)stream;
    pthread_mutex_lock(&call->lock);
    pthread_cond_broadcast(&call->drained);
    pthread_mutex_unlock(&call->lock);
}

static void on_closed(void *context, enum tide_err err, const char *detail)
{
    struct call *call = context;

    (void)err;
    (void)detail;
    atomic_store_explicit(&call->limits.canceled, true, memory_order_relaxed);
    pthread_mutex_lock(&call->lock);
    call->stream = NULL;
    pthread_cond_broadcast(&call->drained);
    call_unlock(call);
}

static const struct tide_rpc_stream_handler handler = {
    .message = on_message, .end = on_end, .drained = on_drained, .closed = on_closed};

static void *on_open(void *context, struct tide_rpc_stream *stream,
                     const struct tide_rpc_stream_handler **out)
{
    struct tide_read_server *server = context;
    struct call *call = tide_mem_new(sizeof(*call));

    if (call == NULL)
        return NULL;
    call->server = server;
    call->stream = stream;
    pthread_mutex_init(&call->lock, NULL);
    pthread_cond_init(&call->drained, NULL);
    tide_metric_add(&calls_open, 1);
    pthread_mutex_lock(&server->lock);
    server->call_count++;
    pthread_mutex_unlock(&server->lock);
    *out = &handler;
    return call;
}

/* Answers at once, however long the reads take. */
static void alive(void *context, struct tide_rpc_call *call, struct tide_buf *request)
{
    (void)context;
    (void)request;
    tide_rpc_reply(call, TIDE_OK, NULL, NULL);
}

/* ---- Life ---- */

static void threads_stop(struct tide_read_server *server)
{
    pthread_mutex_lock(&server->lock);
    server->stopping = true;
    pthread_cond_broadcast(&server->work);
    pthread_mutex_unlock(&server->lock);
    for (uint32_t i = 0; i < server->thread_count; i++)
        pthread_join(server->threads[i], NULL);
}

enum tide_err tide_read_serve(struct tide_rpc_server *server,
                              const struct tide_read_server_options *options,
                              struct tide_read_server **out)
{
    struct tide_read_server *read = tide_mem_new(sizeof(*read));
    struct tide_rpc_streaming streaming = {
        .method = "/tide.Read/Stream", .open = on_open, .context = read};
    const long cores = sysconf(_SC_NPROCESSORS_ONLN);
    uint32_t wanted = options->threads != 0 ? options->threads : cores < 1 ? 1 : (uint32_t)cores;
    enum tide_err err = TIDE_OK;

    if (read == NULL)
        return TIDE_ERR_NO_MEMORY;
    read->options = *options;
    read->budget.memory_bytes_max =
        options->memory_bytes_max == 0 ? MEMORY_BYTES_MAX_DEFAULT : options->memory_bytes_max;
    pthread_mutex_init(&read->lock, NULL);
    pthread_cond_init(&read->work, NULL);
    pthread_cond_init(&read->idle, NULL);
    read->tenant_max = wanted < THREADS_MAX ? wanted : THREADS_MAX - 1;
    while (err == TIDE_OK && read->thread_count <= read->tenant_max) {
        if (pthread_create(&read->threads[read->thread_count], NULL, thread_main, read) == 0)
            read->thread_count++;
        else
            err = TIDE_ERR_NO_MEMORY;
    }
    tide_metrics_register("tide_shardrpc_read");
    if (err == TIDE_OK)
        err = tide_rpc_server_streaming(server, &streaming);
    if (err == TIDE_OK)
        err = tide_rpc_server_unary(
            server, &(struct tide_rpc_unary){.method = "/tide.Read/Alive", .handle = alive});
    if (err != TIDE_OK) {
        tide_read_server_free(read);
        return err;
    }
    *out = read;
    return TIDE_OK;
}

void tide_read_server_free(struct tide_read_server *server)
{
    if (server == NULL)
        return;
    threads_stop(server);
    pthread_mutex_lock(&server->lock);
    while (server->call_count > 0)
        pthread_cond_wait(&server->idle, &server->lock);
    pthread_mutex_unlock(&server->lock);
    pthread_cond_destroy(&server->idle);
    pthread_cond_destroy(&server->work);
    pthread_mutex_destroy(&server->lock);
    tide_mem_free(server);
}
