/* Fetches a file from another node. An RPC poller queues the messages; the calling thread checks
 * and writes them. When a connection breaks, another one fetches the rest. */
#include "fetch_private.h"

#include "file_transfer_wire_private.h"

#include "tide/base/clock.h"
#include "tide/base/cond.h"
#include "tide/base/file.h"
#include "tide/base/metrics.h"
#include "tide/object/backend.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>

#define METHOD "/tide.Files/Fetch"
/* When this many messages wait to be written, the stream is paused. */
#define QUEUE_MAX 8
/* Pause between two attempts. */
#define PAUSE_MS 200
/* After a delay, at most this much time is made up for. */
#define BURST_NS 20000000
/* How often *stop is checked. */
#define POLL_MS 50

TIDE_COUNTER(received_bytes, "tide_file_transfer_received_bytes_total", "",
             "Bytes of files fetched from other nodes.");
TIDE_COUNTER(broken, "tide_file_transfer_interruptions_total", "",
             "File transfers interrupted by a broken connection.");

/* One file, which may take several streams. */
struct fetch {
    struct tide__fetch_request request; /* Its offset is the number of bytes written so far. */
    uint32_t node;
    bool size_known;
    uint64_t size;
    struct tide_file_writer *writer;
    int64_t next_ns; /* The next piece is taken at this time, by tide_clock_mono_ns(). */
};

/* One stream. */
struct attempt {
    pthread_mutex_t lock; /* Guards what follows; then the stream's own lock. */
    pthread_cond_t changed;
    struct tide_rpc_stream *stream; /* NULL: closed. */
    struct tide_buf
        queue[QUEUE_MAX + 1]; /* One more message may come after the stream was paused. */
    uint32_t queue_first;
    uint32_t queue_count;
    bool paused;
    enum tide_err err; /* Why the stream was closed. */
    char detail[512];
};

/* ---- The stream ---- */

static void on_message(void *context, struct tide_rpc_stream *stream, struct tide_buf *message)
{
    struct attempt *a = context;

    pthread_mutex_lock(&a->lock);
    if (a->queue_count <= QUEUE_MAX) {
        a->queue[(a->queue_first + a->queue_count++) % (QUEUE_MAX + 1)] = *message;
        *message = (struct tide_buf){0};
    }
    if (a->queue_count >= QUEUE_MAX) {
        tide_rpc_stream_pause(stream);
        a->paused = true;
    }
    pthread_cond_signal(&a->changed);
    pthread_mutex_unlock(&a->lock);
}

static void on_closed(void *context, enum tide_err err, const char *detail)
{
    struct attempt *a = context;

    pthread_mutex_lock(&a->lock);
    a->stream = NULL;
    a->err = err;
    snprintf(a->detail, sizeof(a->detail), "%s", detail);
    pthread_cond_signal(&a->changed);
    pthread_mutex_unlock(&a->lock);
}

/* Waits for the next message. Returns TIDE_END if the stream has ended (a->err says why),
 * TIDE_ERR_TIMEOUT if nothing came for stall_ms, and TIDE_ERR_CANCELED if *stop was set. */
static enum tide_err next_message(struct attempt *a, int64_t stall_ms, const _Atomic bool *stop,
                                  struct tide_buf *out)
{
    const int64_t until = tide_clock_mono_ms() + stall_ms;
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&a->lock);
    while (err == TIDE_OK && a->queue_count == 0 && a->stream != NULL) {
        tide_cond_wait_ms(&a->changed, &a->lock, POLL_MS);
        if (atomic_load_explicit(stop, memory_order_relaxed))
            err = TIDE_ERR_CANCELED;
        else if (tide_clock_mono_ms() >= until)
            err = TIDE_ERR_TIMEOUT;
    }
    if (a->queue_count > 0) {
        err = TIDE_OK;
        *out = a->queue[a->queue_first];
        a->queue_first = (a->queue_first + 1) % (QUEUE_MAX + 1);
        a->queue_count--;
        if (a->paused && a->queue_count <= QUEUE_MAX / 2 && a->stream != NULL) {
            a->paused = false;
            tide_rpc_stream_resume(a->stream);
        }
    } else if (err == TIDE_OK) {
        err = TIDE_END;
    }
    pthread_mutex_unlock(&a->lock);
    return err;
}

/* ---- What comes ---- */

static enum tide_err take_size(struct fetch *f, struct tide_slice message, struct tide_diag *diag)
{
    uint64_t size;

    if (tide__fetch_size_read(message, &size) != TIDE_OK || f->request.offset > size ||
        (f->size_known && size != f->size))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "%s from node %u: the size is missing or wrong at offset %llu",
                             f->request.name, f->node, (unsigned long long)f->request.offset);
    f->size = size;
    f->size_known = true;
    return TIDE_OK;
}

static enum tide_err take_piece(struct fetch *f, struct tide_slice message, struct tide_diag *diag)
{
    uint64_t offset;
    struct tide_slice piece;
    enum tide_err err = tide__fetch_piece_read(message, &offset, &piece);

    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "%s from node %u: wrong checksum at %llu", f->request.name,
                             f->node, (unsigned long long)f->request.offset);
    if (offset != f->request.offset || piece.len > f->size - offset)
        return tide_diag_err(
            diag, TIDE_ERR_CORRUPT,
            "%s from node %u: unexpected piece of %llu bytes at %llu after %llu of %llu bytes",
            f->request.name, f->node, (unsigned long long)piece.len, (unsigned long long)offset,
            (unsigned long long)f->request.offset, (unsigned long long)f->size);
    err = tide_file_writer_add(f->writer, piece, diag);
    if (err != TIDE_OK)
        return err;
    f->request.offset += piece.len;
    tide_metric_add(&received_bytes, (int64_t)piece.len);
    return TIDE_OK;
}

/* ---- Attempts ---- */

/* Decides what the end of a stream means for the file. Returns TIDE_ERR_UNAVAILABLE if another
 * attempt may succeed; *diag then says what stopped this one. */
static enum tide_err check_attempt(const struct fetch *f, enum tide_err err, const char *detail,
                                   struct tide_diag *diag)
{
    switch (err) {
    case TIDE_OK:
        if (f->size_known && f->request.offset == f->size)
            return TIDE_OK;
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s from node %u: ends at %llu of %llu",
                             f->request.name, f->node, (unsigned long long)f->request.offset,
                             (unsigned long long)f->size);
    case TIDE_ERR_UNAVAILABLE:
    case TIDE_ERR_TIMEOUT:
    case TIDE_ERR_CANCELED:
    case TIDE_ERR_LIMIT:
    case TIDE_ERR_NO_MEMORY:
        err = TIDE_ERR_UNAVAILABLE;
        break;
    default:
        break;
    }
    return tide_diag_err(diag, err, "%s from node %u at %llu: %s", f->request.name, f->node,
                         (unsigned long long)f->request.offset,
                         detail[0] != '\0' ? detail : tide_err_text(err));
}

/* Sleeps until the time has come or *stop is set. */
static void sleep_until(int64_t until_ms, const _Atomic bool *stop)
{
    int64_t left_ms = until_ms - tide_clock_mono_ms();

    for (; left_ms > 0 && !atomic_load_explicit(stop, memory_order_relaxed);
         left_ms = until_ms - tide_clock_mono_ms()) {
        tide_clock_sleep_ms(left_ms < POLL_MS ? left_ms : POLL_MS);
    }
}

/* Waits after a piece of this many bytes, so that the whole file keeps the rate. */
static void throttle(struct fetch *f, uint64_t bytes, uint64_t bytes_per_s,
                     const _Atomic bool *stop)
{
    const int64_t now_ns = tide_clock_mono_ns();

    if (bytes_per_s == 0)
        return;
    if (f->next_ns < now_ns - BURST_NS)
        f->next_ns = now_ns - BURST_NS;
    f->next_ns += (int64_t)((double)bytes * 1e9 / (double)bytes_per_s);
    sleep_until(f->next_ns / 1000000, stop);
}

static enum tide_err take_messages(struct fetch *f, struct attempt *a,
                                   const struct tide__fetch_limits *limits,
                                   const _Atomic bool *stop, struct tide_diag *diag)
{
    bool first = true;

    for (;;) {
        const uint64_t before = f->request.offset;
        struct tide_buf message = {0};
        enum tide_err err = next_message(a, limits->stall_ms, stop, &message);

        if (err == TIDE_END)
            return check_attempt(f, a->err, a->detail, diag);
        if (err == TIDE_ERR_TIMEOUT)
            return check_attempt(f, err, "no data received", diag);
        if (err != TIDE_OK)
            return tide_diag_err(diag, err, "canceled");
        err = first ? take_size(f, tide_buf_view(&message), diag)
                    : take_piece(f, tide_buf_view(&message), diag);
        tide_buf_deinit(&message);
        if (err != TIDE_OK)
            return err;
        first = false;
        throttle(f, f->request.offset - before, limits->bytes_per_s, stop);
    }
}

/* Cancels the stream if it is open, and waits until it is closed. */
static void attempt_end(struct attempt *a)
{
    pthread_mutex_lock(&a->lock);
    if (a->stream != NULL)
        tide_rpc_stream_cancel(a->stream);
    while (a->stream != NULL)
        pthread_cond_wait(&a->changed, &a->lock);
    pthread_mutex_unlock(&a->lock);
    for (; a->queue_count > 0; a->queue_count--) {
        tide_buf_deinit(&a->queue[a->queue_first]);
        a->queue_first = (a->queue_first + 1) % (QUEUE_MAX + 1);
    }
    pthread_cond_destroy(&a->changed);
    pthread_mutex_destroy(&a->lock);
}

static enum tide_err try_once(struct fetch *f, struct tide_rpc_channel *channel,
                              const struct tide__fetch_limits *limits, const _Atomic bool *stop,
                              struct tide_diag *diag)
{
    static const struct tide_rpc_stream_handler handler = {.message = on_message,
                                                           .closed = on_closed};
    struct attempt a = {.err = TIDE_OK};
    struct tide_buf request = {0};
    enum tide_err err;

    if (channel == NULL)
        return check_attempt(f, TIDE_ERR_UNAVAILABLE, "no such node", diag);
    pthread_mutex_init(&a.lock, NULL);
    tide_cond_init(&a.changed);
    tide__fetch_request_write(&request, &f->request);
    pthread_mutex_lock(&a.lock);
    err = tide_rpc_stream_open(channel, METHOD, 0, &handler, &a, &request, false, &a.stream);
    pthread_mutex_unlock(&a.lock);
    tide_buf_deinit(&request);
    if (err == TIDE_OK)
        err = take_messages(f, &a, limits, stop, diag);
    else
        err = check_attempt(f, err, "", diag);
    attempt_end(&a);
    return err;
}

static enum tide_err fetch_with_retries(struct fetch *f, struct tide_cluster_view *view,
                                        const struct tide__fetch_limits *limits,
                                        const _Atomic bool *stop, struct tide_diag *diag)
{
    int64_t progress_ms = tide_clock_mono_ms();

    for (;;) {
        const uint64_t before = f->request.offset;
        struct tide_diag why = {0};
        enum tide_err err =
            try_once(f, tide_cluster_view_channel(view, f->node), limits, stop, &why);

        if (f->request.offset > before)
            progress_ms = tide_clock_mono_ms();
        if (err == TIDE_ERR_UNAVAILABLE) {
            /* Before the first byte, nothing is lost if the caller turns to another node. */
            const int64_t give_up_ms =
                f->request.offset == 0 ? limits->stall_ms : limits->give_up_ms;

            tide_metric_add(&broken, 1);
            sleep_until(tide_clock_mono_ms() + PAUSE_MS, stop);
            if (atomic_load_explicit(stop, memory_order_relaxed))
                err = TIDE_ERR_CANCELED;
            else if (tide_clock_mono_ms() - progress_ms < give_up_ms)
                continue;
        }
        if (err != TIDE_OK)
            tide_diag_set(diag, "%s", why.text[0] != '\0' ? why.text : tide_err_text(err));
        return err;
    }
}

enum tide_err tide__fetch(struct tide_cluster_view *view, uint32_t node, uint32_t shard,
                          const char *name, const char *path,
                          const struct tide__fetch_limits *limits, const _Atomic bool *stop,
                          struct tide_diag *diag)
{
    struct fetch f = {.node = node, .request.shard = shard};
    enum tide_err err;

    if (!tide_object_name_ok(name))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "%s: invalid file name", name);
    memcpy(f.request.name, name, strlen(name));
    err = tide_file_writer_begin(path, &f.writer, diag);
    if (err != TIDE_OK)
        return err;
    err = fetch_with_retries(&f, view, limits, stop, diag);
    if (err == TIDE_OK)
        return tide_file_writer_commit(f.writer, diag);
    tide_file_writer_abort(f.writer);
    return err;
}

enum tide_err tide_fetch(struct tide_cluster_view *view, uint32_t node, uint32_t shard,
                         const char *name, const char *path, uint64_t bytes_per_s,
                         const _Atomic bool *stop, struct tide_diag *diag)
{
    const struct tide__fetch_limits limits = {
        .stall_ms = 10000, .give_up_ms = 60000, .bytes_per_s = bytes_per_s};

    return tide__fetch(view, node, shard, name, path, &limits, stop, diag);
}
