/* Each stream is one call. Its messages are queued for dedicated threads, because a signal's
 * operations may block. A task that waits for a bucket yields: another thread takes its place. */
#include "tide/shardrpc/read_server.h"

#include "lz4_compression_private.h"
#include "read_queue_private.h"
#include "read_wire_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/hash.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"
#include "tide/base/memory_limit.h"
#include "tide/base/metrics.h"
#include "tide/base/thread.h"
#include "tide/base/worker.h"
#include "tide/signal/query_memory.h"
#include "tide/tracing/trace.h"

#include <pthread.h>

/* Longest time a call may take, so that the set of a client that hangs is freed some day. */
#define TIMEOUT_MS_MAX 3600000
#define THREADS_MAX 64u

TIDE_COUNTER(calls_total, "tide_shardrpc_reads_served_total", "",
             "Selections and other reads by other processes.");
TIDE_COUNTER(batches_total, "tide_shardrpc_read_batches_served_total", "",
             "Batches of samples sent to other processes.");
TIDE_COUNTER(refused_total, "tide_shardrpc_reads_refused_total", "",
             "Reads by other processes that were refused because the queue was full.");
TIDE_GAUGE(calls_open, "tide_shardrpc_reads_in_flight", "",
           "Reads by other processes that are in progress. A selection counts until it is freed.");

/* When a request of a read with several ones has arrived. See read_process in read.proto. */
struct arrival {
    uint64_t process, number;
    int64_t mono_ns;
};

struct tide_read_server {
    struct tide_read_server_options options;
    struct tide_query_budget budget;

    pthread_mutex_t lock; /* Guards the fields up to the blank line. */
    struct tide__read_queue queue;
    uint64_t call_count;
    bool stopping;
    uint32_t thread_count;
    /* Arenas for pages that no task uses now. */
    struct tide_arena *scratch[THREADS_MAX + TIDE__READ_YIELDED_MAX];
    uint32_t scratch_count;
    struct arrival arrivals[TIDE_KNOB_MAX(read_arrivals)]; /* By a hash of the read. */

    pthread_cond_t idle; /* The last call was freed. */
    uint32_t tenant_max; /* Threads that one tenant may use. One is left for the others. */
    struct tide_worker *worker;
};

/* One stream. What its read holds is released once the stream has ended and all its tasks are done.
 * The rest is freed when the stream is closed as well, which may be much later. */
struct call {
    struct tide_read_server *server;
    struct tide_query_limits limits;
    struct tide_memory_consumer consumer; /* In use once `limits` points to it. */

    pthread_mutex_t lock; /* Guards the fields up to the blank line. */
    pthread_cond_t drained;
    struct tide_rpc_stream *stream; /* NULL once it is closed. */
    uint32_t tasks;
    bool asked;    /* The request has come. */
    bool opened;   /* Pages may be requested. */
    uint32_t lane; /* Lane of the tenant, once the request has arrived. */
    bool failed;
    bool is_finished; /* This side has ended the stream, and takes no more tasks. */
    bool is_released;

    struct tide__read_task *opening; /* The first task, while it runs. Under the server's lock. */
    atomic_bool announces_waiting; /* The client accepts TIDE__READ_WAITING, and has not got it. */

    const struct tide_read_ops *ops;
    struct tide_read_cursor cursor;
    struct tide_arena *arena; /* Holds the request. */
    struct tide_slice tenant;
    struct tide_read_consistency read_consistency;
    struct tide_trace_span span; /* Below that of the querier. */
};

/* ---- Calls ---- */

static void end_span(const struct call *call)
{
    const struct tide_label tenant = {TIDE_SLICE("tenant"), call->tenant};

    if (tide_trace_is_recorded(&call->span.trace))
        tide_trace_end(&call->span, call->cursor.operation, TIDE_TRACE_SERVER, call->failed,
                       (struct tide_labels){&tenant, 1});
}

static void call_release(struct call *call)
{
    end_span(call);
    if (call->cursor.state != NULL)
        call->ops->close(call->cursor.state);
    if (call->limits.consumer != NULL)
        tide_memory_consumer_end(call->limits.consumer);
    tide_arena_free(call->arena);
    tide_metric_add(&calls_open, -1);
}

static void call_free(struct call *call)
{
    struct tide_read_server *server = call->server;

    pthread_cond_destroy(&call->drained);
    pthread_mutex_destroy(&call->lock);
    tide_mem_free(call);
    pthread_mutex_lock(&server->lock);
    if (--server->call_count == 0)
        pthread_cond_broadcast(&server->idle);
    pthread_mutex_unlock(&server->lock);
}

/* Releases the lock, and what the call no longer needs. */
static void call_unlock(struct call *call)
{
    bool last;

    if ((call->stream == NULL || call->is_finished) && call->tasks == 0 && !call->is_released) {
        call->is_released = true;
        call->tasks++; /* Keeps the call if its stream closes meanwhile. */
        pthread_mutex_unlock(&call->lock);
        call_release(call);
        pthread_mutex_lock(&call->lock);
        call->tasks--;
    }
    last = call->stream == NULL && call->tasks == 0;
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
        err =
            last ? tide_rpc_stream_send_last(call->stream, message, tide_knobs.read_queue_bytes_max)
                 : tide_rpc_stream_send(call->stream, message, tide_knobs.read_queue_bytes_max);
        if (err != TIDE_ERR_LIMIT)
            break;
        pthread_cond_wait(&call->drained, &call->lock);
        err = TIDE_ERR_CANCELED;
    }
    call->is_finished = call->is_finished || (last && err == TIDE_OK);
    pthread_mutex_unlock(&call->lock);
    return err;
}

static void call_finish(struct call *call, enum tide_err err, const char *detail)
{
    pthread_mutex_lock(&call->lock);
    if (!call->is_finished) /* Otherwise another thread may be releasing the call. */
        call->failed = err != TIDE_OK;
    call->is_finished = true;
    if (call->stream != NULL)
        tide_rpc_stream_finish(call->stream, err, detail);
    call_unlock(call);
}

/* ---- Responses ---- */

/* Collects what precedes the index. */
struct responses {
    struct call *call;
    struct tide_buf message; /* Starts with TIDE__READ_RESPONSES. */
    struct tide_buf catalog;
};

/* Sends a message, compressed if that pays, and empties it. */
static enum tide_err send_compressed(struct call *call, struct tide_buf *message, bool last)
{
    enum tide_err err = tide_buf_ok(message);

    if (err == TIDE_OK) {
        if (tide__is_compressible(tide_buf_view(message)))
            tide__compress(message, TIDE__READ_COMPRESSED);
        err = call_send(call, message, last);
    }
    tide_buf_deinit(message);
    return err;
}

static void on_missing(void *context, uint32_t shard, enum tide_err why, const char *detail)
{
    tide__read_missing_write(shard, why, detail, &((struct responses *)context)->message);
}

/* Implements tide_read_request.flush. */
static enum tide_err responses_flush(void *context)
{
    struct responses *responses = context;
    enum tide_err err = tide_query_check(&responses->call->limits);

    if (err != TIDE_OK || responses->message.len < tide_knobs.read_message_bytes)
        return err;
    err = send_compressed(responses->call, &responses->message, false);
    tide_buf_byte(&responses->message, TIDE__READ_RESPONSES);
    return err;
}

/* Sends the remaining responses. last: the stream ends with them. */
static enum tide_err responses_send(struct responses *responses, bool last)
{
    if (responses->message.len > 1)
        return send_compressed(responses->call, &responses->message, last);
    if (last)
        call_finish(responses->call, TIDE_OK, NULL);
    return TIDE_OK;
}

/* ---- Cursors ---- */

/* Sends the message after which the client may request pages. */
static enum tide_err send_opened(struct call *call, struct tide_buf *message, bool last)
{
    enum tide_err err = tide_buf_ok(message);

    if (err != TIDE_OK)
        return err;
    pthread_mutex_lock(&call->lock);
    call->opened = true;
    pthread_mutex_unlock(&call->lock);
    return call_send(call, message, last);
}

/* Sends the responses and the whole index in one message. An empty cursor ends with it. */
static enum tide_err send_small(struct responses *responses)
{
    struct call *call = responses->call;
    struct tide_buf message = {0};
    enum tide_err err;

    tide_buf_byte(&message, TIDE__READ_SMALL);
    tide_buf_bytes(&message,
                   (struct tide_slice){responses->message.ptr + 1, responses->message.len - 1});
    err = call->ops->index(call->cursor.state, true, &message);
    TIDE_ASSERT(err != TIDE_OK); /* The index was requested as a whole. */
    if (err == TIDE_END)
        err = send_opened(call, &message, call->cursor.count == 0);
    tide_buf_deinit(&message);
    return err;
}

static enum tide_err send_index(struct responses *responses)
{
    struct call *call = responses->call;
    struct tide_buf message = {0};
    bool more = call->cursor.count > 0;
    enum tide_err err = responses_send(responses, false);

    while (err == TIDE_OK && more) {
        tide_buf_byte(&message, TIDE__READ_INDEX);
        err = call->ops->index(call->cursor.state, false, &message);
        more = err == TIDE_OK;
        if (err == TIDE_OK || err == TIDE_END)
            err = send_compressed(call, &message, false);
    }
    if (err == TIDE_OK) {
        tide_buf_byte(&message, TIDE__READ_OPENED);
        err = send_opened(call, &message, false);
    }
    tide_buf_deinit(&message);
    return err;
}

/* ---- Tasks ---- */

/* Returns when the read of a request has first reached this process, as far as that is known.
 * received_ns is when the request itself has. */
static int64_t first_arrival_ns(struct tide_read_server *server, const Read__Request *request,
                                int64_t received_ns)
{
    const struct arrival own = {request->read_process, request->read_number, received_ns};
    const struct tide_slice number = {(const uint8_t *)&own.number, sizeof(own.number)};
    struct arrival *first =
        &server->arrivals[tide_hash64(number, own.process) % tide_knobs.read_arrivals];
    int64_t first_ns;

    if (own.number == 0)
        return received_ns;
    pthread_mutex_lock(&server->lock);
    if (first->process != own.process || first->number != own.number)
        *first = own;
    first_ns = first->mono_ns;
    pthread_mutex_unlock(&server->lock);
    return first_ns;
}

/* Implements tide_query_limits.yield. Only the task that opens a call reads blocks. */
static void yield_thread(void *context)
{
    struct call *call = context;
    struct tide_read_server *server = call->server;

    pthread_mutex_lock(&server->lock);
    if (call->opening != NULL && !call->opening->has_yielded && !server->stopping &&
        tide__read_queue_yield(&server->queue, call->opening)) {
        /* Without another thread, tasks wait for one of those that there are. */
        if (server->thread_count < server->tenant_max + 1 + server->queue.yielded_count &&
            tide_worker_add_thread(server->worker) == TIDE_OK)
            server->thread_count++;
        tide_worker_wake_one(server->worker);
    }
    pthread_mutex_unlock(&server->lock);
    if (atomic_exchange(&call->announces_waiting, false)) {
        struct tide_buf message = {0};

        tide_buf_byte(&message, TIDE__READ_WAITING);
        /* This must not wait for a slow client, because others may wait for the thread's fetches.
         */
        pthread_mutex_lock(&call->lock);
        if (!message.failed && call->stream != NULL)
            (void)!tide_rpc_stream_send(call->stream, &message, SIZE_MAX);
        pthread_mutex_unlock(&call->lock);
        tide_buf_deinit(&message);
    }
}

static void limits_set(struct call *call, const Read__Request *request)
{
    const uint64_t left_ms = request->timeout_ms == 0 || request->timeout_ms > TIMEOUT_MS_MAX
                                 ? TIMEOUT_MS_MAX
                                 : request->timeout_ms;

    call->limits.deadline_mono_ms = tide_clock_mono_ms() + (int64_t)left_ms;
    call->limits.received_mono_ns =
        first_arrival_ns(call->server, request, call->limits.received_mono_ns);
    call->limits.memory_bytes_max = request->memory_bytes_max;
    call->limits.samples_max = request->samples_max;
    call->limits.series_max = request->series_max;
    call->limits.budget = &call->server->budget;
    call->limits.yield = yield_thread;
    call->limits.yield_context = call;
    call->announces_waiting = request->accepts_waiting;
    call->limits.read_consistency = &call->read_consistency;
    tide_memory_consumer_begin(&call->consumer,
                               request->is_rule ? TIDE_MEMORY_RULE : TIDE_MEMORY_QUERY,
                               &call->limits.canceled);
    call->limits.consumer = &call->consumer;
}

static void begin_span(struct call *call, const Read__Request *request)
{
    const uint64_t *trace = request->trace;

    if (request->n_trace != 3)
        return;
    tide_trace_begin(&call->span,
                     &(struct tide_trace_context){.id = {trace[0], trace[1]}, .span = trace[2]});
}

/* Passes a request to its signal. */
static enum tide_err signal_open(struct responses *responses, const Read__Request *request,
                                 struct tide_slice message, struct tide_diag *diag)
{
    struct call *call = responses->call;
    const struct tide_read_server_options *options = &call->server->options;
    const struct tide_catalog_sink catalog = tide_catalog_encoder(&responses->catalog);
    const struct tide_read_request read = {.message = message,
                                           .arena = call->arena,
                                           .tenant = call->tenant,
                                           .shards = request->shards,
                                           .shard_count = request->n_shards,
                                           .limits = &call->limits,
                                           .catalog = request->catalog ? &catalog : NULL,
                                           .results = &responses->message,
                                           .context = responses,
                                           .flush = responses_flush};
    const uint32_t signal = request->signal;
    enum tide_err err;

    if (signal >= TIDE_SIGNALS || options->services[signal].ops == NULL)
        return tide_diag_err(diag, TIDE_ERR_UNSUPPORTED, "unknown signal %u", signal);
    call->ops = options->services[signal].ops;
    call->limits.anywhere = request->anywhere;
    tide_buf_byte(&responses->message, TIDE__READ_RESPONSES);
    call->limits.missing = on_missing;
    call->limits.missing_context = responses;
    err = call->ops->open(options->services[signal].source, &read, &call->cursor, diag);
    call->limits.missing = NULL; /* Pages need all shards of the cursor. */
    /* The shards that a canceled query has missed must not be requested from other replicas. */
    if (err == TIDE_OK && tide_memory_verdict(&call->consumer) != TIDE_MEMORY_GRANTED)
        err = TIDE_ERR_CANCELED;
    if (err == TIDE_OK && atomic_load(&call->limits.is_incomplete))
        tide__read_incomplete_write(&responses->message);
    if (err == TIDE_OK && responses->catalog.len > 0)
        tide__read_catalog_write(tide_buf_view(&responses->catalog), &responses->message);
    if (err == TIDE_OK)
        err = tide_buf_ok(&responses->catalog);
    return err == TIDE_OK ? tide_buf_ok(&responses->message) : err;
}

static enum tide_err run_open(struct call *call, struct tide_slice message, struct tide_diag *diag)
{
    struct responses responses = {.call = call};
    const Read__Request *request = NULL;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    tide_metric_add(&calls_total, 1);
    call->arena = tide_arena_new(0);
    if (call->arena != NULL)
        err = tide__read_request_read(message, call->arena, &request, &call->read_consistency);
    if (err == TIDE_OK)
        err = tide__read_expected(request, call->arena, &call->limits.expected);
    if (err != TIDE_OK)
        return err;
    call->tenant = tide_proto_slice(request->tenant);
    call->cursor.operation = "read";
    begin_span(call, request);
    limits_set(call, request);
    tide_memory_work_for(&call->consumer); /* Until the end of run_task(). */
    err = signal_open(&responses, request, message, diag);
    if (err == TIDE_OK && call->cursor.state == NULL)
        err = responses_send(&responses, true);
    else if (err == TIDE_OK && call->cursor.count <= tide_knobs.read_small_cursor_entries)
        err = send_small(&responses);
    else if (err == TIDE_OK)
        err = send_index(&responses);
    tide_buf_deinit(&responses.message);
    tide_buf_deinit(&responses.catalog);
    return err;
}

/* *scratch is an arena that is used again for later pages. It is created if it is NULL. */
static enum tide_err run_page(struct call *call, struct tide_slice request,
                              struct tide_arena **scratch, struct tide_diag *diag)
{
    struct tide_buf message = {0};
    enum tide_err err = tide_query_check(&call->limits);

    tide_memory_work_for(&call->consumer); /* Until the end of run_task(). */
    if (*scratch == NULL)
        *scratch = tide_arena_new(0);
    if (*scratch == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_buf_byte(&message, TIDE__READ_PAGE);
    if (err == TIDE_OK)
        err = call->ops->page(call->cursor.state, request, *scratch, &message, diag);
    if (err == TIDE_OK)
        err = call_send(call, &message, false);
    tide_metric_add(&batches_total, err == TIDE_OK);
    tide_buf_deinit(&message);
    tide_arena_reset(*scratch);
    return err;
}

static void run_task(struct tide__read_task *task, struct tide_arena **scratch)
{
    const struct tide_slice message = tide_buf_view(&task->message);
    struct call *call = task->call;
    struct tide_diag diag = {""};
    enum tide_err err =
        task->opens ? run_open(call, message, &diag) : run_page(call, message, scratch, &diag);

    tide_memory_work_for(NULL);
    err = tide_query_memory_explain(&call->limits, err, "an ingester", &diag);
    if (err != TIDE_OK)
        call_finish(call, err, diag.text[0] != '\0' ? diag.text : tide_err_text(err));
}

/* Runs the next task. Implements tide_worker_fn. */
static int64_t run_next(void *context)
{
    struct tide_read_server *server = context;
    struct tide_arena *scratch = NULL;
    struct tide__read_task *task;
    struct call *call;

    tide_thread_lower_priority(); /* Writes come first. */
    pthread_mutex_lock(&server->lock);
    task = tide__read_queue_take(&server->queue, server->tenant_max);
    if (task == NULL) {
        pthread_mutex_unlock(&server->lock);
        return TIDE_WORKER_IDLE;
    }
    if (server->queue.tasks.count > 0) /* Another thread may take a task that had to wait. */
        tide_worker_wake_one(server->worker);
    if (server->scratch_count > 0)
        scratch = server->scratch[--server->scratch_count];
    call = task->call;
    if (task->opens)
        call->opening = task;
    pthread_mutex_unlock(&server->lock);

    run_task(task, &scratch);

    pthread_mutex_lock(&server->lock);
    if (task->opens)
        call->opening = NULL;
    tide__read_queue_done(&server->queue, task);
    if (scratch != NULL) {
        TIDE_ASSERT(server->scratch_count < server->thread_count); /* Each has at most one. */
        server->scratch[server->scratch_count++] = scratch;
    }
    pthread_mutex_unlock(&server->lock);

    tide_buf_deinit(&task->message);
    tide_mem_free(task);
    pthread_mutex_lock(&call->lock);
    call->tasks--;
    call_unlock(call);
    return 0;
}

/* ---- Streams ---- */

static bool task_add(struct tide_read_server *server, struct tide__read_task *task)
{
    bool fits;

    pthread_mutex_lock(&server->lock);
    fits = !server->stopping && tide__read_queue_add(&server->queue, task);
    if (fits)
        tide_worker_wake_one(server->worker);
    pthread_mutex_unlock(&server->lock);
    return fits;
}

static void on_message(void *context, struct tide_rpc_stream *stream, struct tide_buf *message)
{
    struct call *call = context;
    struct tide__read_task *task = tide_mem_new(sizeof(*task));
    enum tide_err err = TIDE_OK;

    (void)stream;
    if (task == NULL) {
        call_finish(call, TIDE_ERR_NO_MEMORY, NULL);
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
    if (call->is_finished || (!task->opens && !call->opened))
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
    call_finish(call, err,
                err == TIDE_ERR_UNAVAILABLE ? "too many reads are queued" : "no cursor is open");
    tide_buf_deinit(&task->message);
    tide_mem_free(task);
}

/* The client has half-closed the stream. That ends a cursor; other calls end after their last
 * result. */
static void on_end(void *context, struct tide_rpc_stream *stream)
{
    struct call *call = context;
    bool ends;

    (void)stream;
    pthread_mutex_lock(&call->lock);
    ends = call->opened || !call->asked;
    pthread_mutex_unlock(&call->lock);
    if (ends)
        call_finish(call, TIDE_OK, NULL);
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
    call->limits.received_mono_ns = tide_clock_mono_ns();
    pthread_mutex_init(&call->lock, NULL);
    pthread_cond_init(&call->drained, NULL);
    tide_metric_add(&calls_open, 1);
    pthread_mutex_lock(&server->lock);
    server->call_count++;
    pthread_mutex_unlock(&server->lock);
    *out = &handler;
    return call;
}

/* Responds at once, however long the reads take. */
static void alive(void *context, struct tide_rpc_call *call, struct tide_buf *request)
{
    const struct tide_read_server_options *options = &((struct tide_read_server *)context)->options;
    const bool is_stalled = options->is_stalled != NULL && options->is_stalled(options->context);

    (void)request;
    tide_rpc_reply(call, is_stalled ? TIDE_ERR_UNAVAILABLE : TIDE_OK, NULL, NULL);
}

/* ---- Creating and freeing ---- */

enum tide_err tide_read_serve(struct tide_rpc_server *server,
                              const struct tide_read_server_options *options,
                              struct tide_read_server **out)
{
    struct tide_read_server *read = tide_mem_new(sizeof(*read));
    struct tide_rpc_streaming streaming = {
        .method = "/tide.Read/Stream", .open = on_open, .context = read, .multiplexed = true};
    const uint32_t wanted = options->threads != 0 ? options->threads : tide_cpu_count();
    enum tide_err err;

    if (read == NULL)
        return TIDE_ERR_NO_MEMORY;
    read->options = *options;
    read->budget.memory_bytes_max = options->memory_bytes_max;
    pthread_mutex_init(&read->lock, NULL);
    pthread_cond_init(&read->idle, NULL);
    read->tenant_max = wanted < THREADS_MAX ? wanted : THREADS_MAX - 1;
    read->thread_count = read->tenant_max + 1;
    err = tide_worker_new(run_next, read, read->thread_count, &read->worker);
    tide_metrics_register("tide_shardrpc_read");
    if (err == TIDE_OK)
        err = tide_rpc_server_streaming(server, &streaming);
    if (err == TIDE_OK)
        err = tide_rpc_server_unary(server, &(struct tide_rpc_unary){.method = "/tide.Read/Alive",
                                                                     .handle = alive,
                                                                     .context = read});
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
    pthread_mutex_lock(&server->lock);
    server->stopping = true;
    pthread_mutex_unlock(&server->lock);
    tide_worker_free(server->worker); /* It runs the tasks that are queued. */
    for (uint32_t i = 0; i < server->scratch_count; i++)
        tide_arena_free(server->scratch[i]);
    pthread_mutex_lock(&server->lock);
    while (server->call_count > 0)
        pthread_cond_wait(&server->idle, &server->lock);
    pthread_mutex_unlock(&server->lock);
    pthread_cond_destroy(&server->idle);
    pthread_mutex_destroy(&server->lock);
    tide_mem_free(server);
}
