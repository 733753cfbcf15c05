/* Sends files to other nodes. One worker serves all transfers in turn, one piece at a time. It
 * skips transfers whose stream has no room, and waits when it is ahead of the rate. */
#include "fetch_private.h"

#include "file_transfer_wire_private.h"
#include "transfer_rate_private.h"

#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/thread.h"
#include "tide/base/worker.h"

#include <pthread.h>

#define METHOD "/tide.Files/Fetch"
#define TRANSFERS_MAX 16
/* Bytes that may wait in a stream, so that the next piece is ready when one was sent. */
#define STREAM_BYTES_MAX (2 * tide_knobs.fetch_piece_bytes)
/* After a pause, at most this much time is made up for. */
#define BURST_NS 20000000
/* After so long without a transfer, the last rate says nothing about what is idle now. */
#define RATE_KEPT_MS 600000

TIDE_COUNTER(sent_bytes, "tide_file_transfer_sent_bytes_total", "",
             "Bytes of files read to be sent to other nodes.");

struct transfer {
    struct transfer *next;
    struct tide_fetch_server *server;
    struct tide_rpc_stream *stream; /* NULL: closed. */
    struct tide__fetch_request request;
    bool asked;
    bool blocked;                      /* The stream had no room for piece; on_drained comes. */
    bool done;                         /* The stream is finished and will be closed. */
    struct tide_buf piece;             /* The next message to send; empty: none is ready. */
    struct tide_fragment_reader *file; /* NULL: not open yet. */
    uint64_t size;
    uint64_t offset; /* Where the next piece is read. */
};

struct tide_fetch_server {
    tide_fetch_open_func open;
    tide_fetch_response_func response;
    void *context;
    struct tide_worker *worker;

    /* For the worker alone. The times are monotonic. */
    struct tide__transfer_rate rate;
    int64_t next_ns;     /* When the rate lets the next piece be read. */
    int64_t step_ms;     /* When the rate was last adapted, */
    uint64_t step_bytes; /* and what was read since. */

    pthread_mutex_t lock;   /* Guards what follows. A stream's own lock is taken under it. */
    struct transfer *first; /* All transfers, in the order of their turns. */
    struct transfer *last;
    uint64_t bytes_per_s_max; /* 0: only the rate limits the transfers. */
};

/* ---- The list ---- */

static void append_locked(struct transfer *t)
{
    struct tide_fetch_server *server = t->server;

    t->next = NULL;
    if (server->last == NULL)
        server->first = t;
    else
        server->last->next = t;
    server->last = t;
}

/* Removes the first transfer with something to do from the list. Returns NULL if there is none. */
static struct transfer *take_locked(struct tide_fetch_server *server)
{
    struct transfer *before = NULL;

    for (struct transfer *t = server->first; t != NULL; before = t, t = t->next) {
        if (t->stream != NULL && (!t->asked || t->blocked || t->done))
            continue;
        if (before == NULL)
            server->first = t->next;
        else
            before->next = t->next;
        if (server->last == t)
            server->last = before;
        return t;
    }
    return NULL;
}

static void transfer_free(struct transfer *t)
{
    tide_fragment_reader_close(t->file);
    tide_buf_deinit(&t->piece);
    tide_mem_free(t);
}

/* ---- One turn ---- */

static enum tide_err open_file(struct transfer *t, struct tide_diag *diag)
{
    struct tide_fetch_server *server = t->server;
    struct tide_fragment_reader *file = NULL;
    const enum tide_err err =
        server->open(server->context, t->request.shard, t->request.name, &file);

    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "%s of shard %u: %s", t->request.name, t->request.shard,
                             tide_err_text(err));
    t->file = file;
    t->size = tide_fragment_reader_bytes(file);
    if (t->request.offset > t->size)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "%s of shard %u has no byte %llu",
                             t->request.name, t->request.shard,
                             (unsigned long long)t->request.offset);
    t->offset = t->request.offset;
    tide__fetch_size_write(&t->piece, t->size);
    return tide_buf_ok(&t->piece);
}

static enum tide_err read_piece(struct transfer *t, struct tide_diag *diag)
{
    const uint64_t left = t->size - t->offset;
    const size_t len =
        left < tide_knobs.fetch_piece_bytes ? (size_t)left : tide_knobs.fetch_piece_bytes;
    uint8_t *to = tide__fetch_piece_begin(&t->piece, len);
    enum tide_err err;

    if (to == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_fragment_reader_read(t->file, t->offset, to, len, diag);
    /* For a client, TIDE_ERR_CORRUPT means that the transfer has gone wrong, not this disk. */
    if (err != TIDE_OK)
        return err == TIDE_ERR_NO_MEMORY ? err : TIDE_ERR_IO;
    tide__fetch_piece_end(&t->piece, t->offset, len);
    t->offset += len;
    tide_metric_add(&sent_bytes, (int64_t)len);
    return TIDE_OK;
}

/* Prepares the next message in t->piece, which stays empty after the last one. */
static enum tide_err prepare(struct transfer *t, struct tide_diag *diag)
{
    if (t->piece.len > 0)
        return TIDE_OK;
    if (t->file == NULL)
        return open_file(t, diag);
    return t->offset == t->size ? TIDE_OK : read_piece(t, diag);
}

static void send_locked(struct transfer *t, enum tide_err err, const struct tide_diag *diag)
{
    if (err == TIDE_OK && t->piece.len > 0) {
        err = tide_rpc_stream_send(t->stream, &t->piece, STREAM_BYTES_MAX);
        t->blocked = err == TIDE_ERR_LIMIT;
        if (err == TIDE_OK || err == TIDE_ERR_LIMIT)
            return;
    }
    t->done = true; /* The stream is closed next. */
    tide_rpc_stream_finish(t->stream, err, diag->text);
}

/* Serves one transfer. Returns how many bytes of its file were read. The lock is released while the
 * disk works. */
static size_t turn_locked(struct tide_fetch_server *server, struct transfer *t)
{
    const uint64_t before = t->offset;
    const bool was_open = t->file != NULL;
    struct tide_diag diag = {0};
    enum tide_err err;

    if (t->stream == NULL) {
        pthread_mutex_unlock(&server->lock);
        transfer_free(t);
        pthread_mutex_lock(&server->lock);
        return 0;
    }
    pthread_mutex_unlock(&server->lock);
    err = prepare(t, &diag);
    pthread_mutex_lock(&server->lock);
    if (t->stream != NULL)
        send_locked(t, err, &diag);
    append_locked(t);
    return was_open ? (size_t)(t->offset - before) : 0;
}

/* Computes when the next piece may be read, after one of this many bytes. */
static void throttle_locked(struct tide_fetch_server *server, size_t bytes)
{
    const int64_t now_ns = tide_clock_mono_ns();
    uint64_t bytes_per_s = server->rate.bytes_per_s;

    if (bytes == 0)
        return;
    if (server->bytes_per_s_max > 0)
        bytes_per_s = tide_min_u64(bytes_per_s, server->bytes_per_s_max);
    server->step_bytes += bytes;
    if (server->next_ns < now_ns - BURST_NS)
        server->next_ns = now_ns - BURST_NS;
    server->next_ns += (int64_t)((double)bytes * 1e9 / (double)bytes_per_s);
}

/* Adapts the rate if that is due. */
static void adapt_rate(struct tide_fetch_server *server)
{
    const int64_t now_ms = tide_clock_mono_ms(), passed_ms = now_ms - server->step_ms;
    int64_t response_ms;

    if (passed_ms < TIDE__TRANSFER_STEP_MS)
        return;
    if (passed_ms > RATE_KEPT_MS)
        server->rate = tide__transfer_rate_initial();
    if (server->response(server->context, &response_ms))
        tide__transfer_rate_step(&server->rate, server->step_bytes * 1000 / (uint64_t)passed_ms,
                                 response_ms);
    server->step_ms = now_ms;
    server->step_bytes = 0;
}

static int64_t send_piece(void *context)
{
    struct tide_fetch_server *server = context;
    const int64_t early_ns = server->next_ns - tide_clock_mono_ns();
    struct transfer *t;

    tide_thread_lower_priority();
    if (tide_worker_stopping(server->worker))
        return TIDE_WORKER_IDLE;
    if (early_ns > 0)
        return early_ns / 1000000 + 1;
    adapt_rate(server);
    pthread_mutex_lock(&server->lock);
    t = take_locked(server);
    if (t != NULL)
        throttle_locked(server, turn_locked(server, t));
    pthread_mutex_unlock(&server->lock);
    return t == NULL ? TIDE_WORKER_IDLE : 0;
}

/* ---- Streams ---- */

static void message(void *context, struct tide_rpc_stream *stream, struct tide_buf *bytes)
{
    struct transfer *t = context;
    struct tide_fetch_server *server = t->server;
    struct tide__fetch_request request;
    enum tide_err err = tide__fetch_request_read(tide_buf_view(bytes), &request);

    pthread_mutex_lock(&server->lock);
    if (err == TIDE_OK && !t->asked) {
        t->request = request;
        t->asked = true;
        tide_worker_wake(server->worker);
    } else {
        t->done = true;
        tide_rpc_stream_finish(stream, err == TIDE_OK ? TIDE_ERR_INVALID : err,
                               "expected exactly one file request");
    }
    pthread_mutex_unlock(&server->lock);
}

static void drained(void *context, struct tide_rpc_stream *stream)
{
    struct transfer *t = context;

    (void)stream;
    pthread_mutex_lock(&t->server->lock);
    t->blocked = false;
    tide_worker_wake(t->server->worker);
    pthread_mutex_unlock(&t->server->lock);
}

static void closed(void *context, enum tide_err err, const char *detail)
{
    struct transfer *t = context;
    struct tide_fetch_server *server = t->server;

    if (err != TIDE_OK && err != TIDE_ERR_CANCELED)
        tide_log(TIDE_LOG_INFO, "shardrpc", "failed to send a file", "error=%s",
                 detail[0] != '\0' ? detail : tide_err_text(err));
    pthread_mutex_lock(&server->lock);
    t->stream = NULL; /* The worker frees it. */
    tide_worker_wake(server->worker);
    pthread_mutex_unlock(&server->lock);
}

static void *opened(void *context, struct tide_rpc_stream *stream,
                    const struct tide_rpc_stream_handler **handler)
{
    static const struct tide_rpc_stream_handler transfers = {
        .message = message, .drained = drained, .closed = closed};
    struct tide_fetch_server *server = context;
    struct transfer *t = tide_mem_new(sizeof(*t));

    if (t == NULL)
        return NULL;
    t->server = server;
    t->stream = stream;
    pthread_mutex_lock(&server->lock);
    append_locked(t);
    pthread_mutex_unlock(&server->lock);
    *handler = &transfers;
    return t;
}

/* ---- From the outside ---- */

enum tide_err tide_fetch_serve(struct tide_rpc_server *rpc, tide_fetch_open_func open,
                               tide_fetch_response_func response, void *context,
                               struct tide_fetch_server **out)
{
    struct tide_fetch_server *server = tide_mem_new(sizeof(*server));
    const struct tide_rpc_streaming streaming = {
        .method = METHOD, .open = opened, .context = server, .open_max = TRANSFERS_MAX};
    enum tide_err err;

    if (server == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_metrics_register("tide_file_transfer_");
    server->open = open;
    server->context = context;
    server->response = response;
    server->rate = tide__transfer_rate_initial();
    pthread_mutex_init(&server->lock, NULL);
    err = tide_worker_new(send_piece, server, 1, &server->worker);
    if (err == TIDE_OK)
        err = tide_rpc_server_streaming(rpc, &streaming);
    if (err != TIDE_OK) {
        tide_fetch_server_free(server);
        return err;
    }
    *out = server;
    return TIDE_OK;
}

void tide__fetch_server_limit_set(struct tide_fetch_server *server, uint64_t bytes_per_s)
{
    pthread_mutex_lock(&server->lock);
    server->bytes_per_s_max = bytes_per_s;
    pthread_mutex_unlock(&server->lock);
}

void tide_fetch_server_free(struct tide_fetch_server *server)
{
    if (server == NULL)
        return;
    tide_worker_free(server->worker);
    while (server->first != NULL) {
        struct transfer *t = server->first;

        server->first = t->next;
        transfer_free(t);
    }
    pthread_mutex_destroy(&server->lock);
    tide_mem_free(server);
}
