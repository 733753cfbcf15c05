/* Has the signal compare a push with the blocks before it is logged, if it has items for a flushed
 * time: docs/design/flushed-times.md. That may wait for a store, so threads of its own do it. */
#include "service_state_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/signal/comparison_ops.h"

/* Senders get a response that makes them retry if a queue has more. */
#define QUEUE_BYTES_MAX ((size_t)64 << 20)
/* A push gets that response if it has waited so long. Its sender may have given up. */
#define WAIT_MS_MAX 15000
#define POLL_MS 1

struct waiting {
    struct waiting *next;
    struct write write;
    struct admitted receiver;
    int64_t since_ms;
};

struct queue {
    struct tide_ingester *ingester;
    struct tide_worker *worker;
    pthread_mutex_t lock; /* Guards the rest. No other lock is taken under it. */
    struct waiting *first, **end;
    size_t bytes;
    bool is_stopped;
};

/* Recent blocks are on the disk of each replica. Their pushes must not wait behind those for which
 * the bucket is read. */
enum { QUEUE_RECENT, QUEUE_OLD, QUEUES };
struct comparisons {
    struct queue queues[QUEUES];
};

/* ---- Comparing ---- */

/* Compares until no flush has ended meanwhile, which would have taken items from the head that the
 * comparison has not seen in the blocks. After TIDE_OK, the caller is one of shard->proposers. */
static enum tide_err compare(struct queue *queue, struct tide_shard *shard,
                             const struct waiting *waiting, struct tide_comparison *out)
{
    const struct tide_signal *signal = waiting->write.signal;

    while (tide_clock_mono_ms() - waiting->since_ms < WAIT_MS_MAX &&
           !tide_worker_stopping(queue->worker)) {
        const uint32_t publications = atomic_load(&shard->publications);
        enum tide_err err;

        if (publications % 2 == 1) {
            TIDE_CODE_PROBE("flushed times: a push waits for the blocks of a flush");
            tide_worker_sleep(queue->worker, POLL_MS);
            continue;
        }
        tide_buf_deinit(&out->rest);
        tide_arena_reset(out->arena);
        *out =
            (struct tide_comparison){.push = tide_buf_view(&waiting->write.bytes),
                                     .shard = shard->id,
                                     .flushed_before_ms = tide__flushed_before(shard, signal->id),
                                     .surprises = atomic_load(&shard->surprises),
                                     .arena = out->arena};
        err = signal->comparisons->compare(queue->ingester->contexts[signal->id], out);
        if (err != TIDE_OK)
            return err;
        atomic_fetch_add(&shard->proposers, 1);
        if (atomic_load(&shard->publications) == publications)
            return TIDE_OK;
        atomic_fetch_sub(&shard->proposers, 1);
    }
    return TIDE_ERR_UNAVAILABLE;
}

static void finish(struct queue *queue, struct waiting *waiting)
{
    struct tide_shard *shard = tide__shard_use(queue->ingester, waiting->write.shard);
    struct tide_comparison comparison = {.arena = tide_arena_new(0)};
    struct tide_buf *bytes = &waiting->write.bytes;
    struct admitted receiver = waiting->receiver;
    enum tide_err err = shard == NULL              ? TIDE_ERR_NOT_LEADER
                        : comparison.arena == NULL ? TIDE_ERR_NO_MEMORY
                                                   : compare(queue, shard, waiting, &comparison);
    const bool is_proposer = err == TIDE_OK;

    if (err == TIDE_OK && comparison.omitted_count > 0)
        err = tide__omission_new(&(struct omitted){.series_count = comparison.series_count,
                                                   .items = comparison.omitted,
                                                   .item_count = comparison.omitted_count},
                                 &receiver);
    if (err != TIDE_OK)
        receiver.done(receiver.done_context, &(struct tide_push_result){.err = err, .rest = bytes});
    else if (comparison.is_empty)
        receiver.done(receiver.done_context, &(struct tide_push_result){.err = TIDE_OK});
    else
        tide__shard_propose_push(shard, comparison.rest.len > 0 ? &comparison.rest : bytes,
                                 receiver.done, receiver.done_context);
    if (is_proposer)
        atomic_fetch_sub(&shard->proposers, 1);
    tide_buf_deinit(&comparison.rest);
    tide_buf_deinit(bytes);
    tide_arena_free(comparison.arena);
    tide_mem_free(waiting);
    if (shard != NULL)
        tide__shard_release(shard);
}

/* ---- The queues ---- */

static struct waiting *take(struct queue *queue)
{
    struct waiting *waiting;

    pthread_mutex_lock(&queue->lock);
    waiting = queue->first;
    if (waiting != NULL) {
        TIDE_ASSERT(queue->bytes >= waiting->write.bytes.len);
        queue->bytes -= waiting->write.bytes.len;
        queue->first = waiting->next;
    }
    if (queue->first == NULL)
        queue->end = &queue->first;
    pthread_mutex_unlock(&queue->lock);
    return waiting;
}

static int64_t turn(void *context)
{
    struct queue *queue = context;
    const struct tide_ingester_cluster *cluster = &queue->ingester->cluster;

    for (struct waiting *waiting; (waiting = take(queue)) != NULL;) {
        finish(queue, waiting);
        tide_raft_flush(queue->ingester->node);
        if (cluster->answered != NULL) /* It may have been answered at once. */
            cluster->answered(cluster->context);
    }
    return TIDE_WORKER_IDLE;
}

static enum tide_err enqueue(struct queue *queue, const struct write *write,
                             struct admitted receiver)
{
    struct waiting *waiting = tide_mem_alloc(sizeof(*waiting));
    bool fits;

    if (waiting == NULL)
        return TIDE_ERR_NO_MEMORY;
    *waiting =
        (struct waiting){.write = *write, .receiver = receiver, .since_ms = tide_clock_mono_ms()};
    pthread_mutex_lock(&queue->lock);
    fits = !queue->is_stopped && queue->bytes < QUEUE_BYTES_MAX;
    if (fits) {
        queue->bytes += write->bytes.len;
        *queue->end = waiting;
        queue->end = &waiting->next;
    }
    pthread_mutex_unlock(&queue->lock);
    if (!fits) {
        tide_mem_free(waiting);
        return TIDE_ERR_OVERLOADED;
    }
    tide_worker_wake(queue->worker);
    return TIDE_OK;
}

/* Gets the queue of a push, or NULL if it needs no comparison. */
static enum tide_err choose_queue(struct tide_shard *shard, struct write *write, struct queue **out)
{
    const struct tide_comparison_ops *ops = write->signal->comparisons;
    const bool is_publishing = atomic_load(&shard->publications) % 2 == 1;
    const int64_t flushed_before_ms =
        tide_max_i64(is_publishing ? atomic_load(&shard->publishing_before_ms) : INT64_MIN,
                     tide__flushed_before(shard, write->signal->id));
    int64_t oldest_ms;
    const bool is_known = ops->peek_oldest(tide_buf_view(&write->bytes), &oldest_ms);
    enum tide_err err;

    *out = NULL;
    if (is_known ? oldest_ms > INT64_MIN && oldest_ms >= flushed_before_ms
                 : flushed_before_ms == INT64_MIN)
        return TIDE_OK;
    err = tide__write_check(shard->ingester, write, NULL);
    if (err == TIDE_OK && (is_known || write->summary.min_ms < flushed_before_ms))
        *out =
            &shard->ingester->service->comparisons
                 ->queues[tide__time_is_recent(write->summary.min_ms) ? QUEUE_RECENT : QUEUE_OLD];
    return err;
}

enum tide_err tide__propose_compared(struct tide_shard *shard, struct write *write,
                                     struct admitted receiver)
{
    struct queue *queue = NULL;
    struct tide_buf bytes = write->bytes; /* The callback may free the write. */
    enum tide_err err;

    if (write->signal->comparisons == NULL) {
        tide__shard_propose_push(shard, &bytes, receiver.done, receiver.done_context);
        return TIDE_OK;
    }
    /* A new leader knows all blocks only once it has applied the entries of earlier ones. */
    if (!tide__shard_proposes(shard))
        return TIDE_ERR_NOT_LEADER;
    atomic_fetch_add(&shard->proposers, 1);
    err = choose_queue(shard, write, &queue);
    if (err == TIDE_OK && queue == NULL)
        tide__shard_propose_push(shard, &bytes, receiver.done, receiver.done_context);
    atomic_fetch_sub(&shard->proposers, 1);
    return err == TIDE_OK && queue != NULL ? enqueue(queue, write, receiver) : err;
}

enum tide_err tide__comparisons_start(struct tide_ingester *ingester)
{
    struct comparisons *comparisons = tide_mem_new(sizeof(*comparisons));
    enum tide_err err = TIDE_OK;

    if (comparisons == NULL)
        return TIDE_ERR_NO_MEMORY;
    ingester->service->comparisons = comparisons;
    for (struct queue *queue = comparisons->queues; queue < comparisons->queues + QUEUES; queue++) {
        queue->ingester = ingester;
        queue->end = &queue->first;
        pthread_mutex_init(&queue->lock, NULL);
        if (err == TIDE_OK)
            err = tide_worker_new(turn, queue, 1, &queue->worker);
    }
    return err;
}

void tide__comparisons_stop(struct tide_ingester *ingester)
{
    for (size_t i = 0; ingester->service->comparisons != NULL && i < QUEUES; i++) {
        struct queue *queue = &ingester->service->comparisons->queues[i];

        pthread_mutex_lock(&queue->lock);
        queue->is_stopped = true;
        pthread_mutex_unlock(&queue->lock);
        tide_worker_wake(queue->worker); /* So that one more turn follows. */
        tide_worker_stop(queue->worker);
    }
}

void tide__comparisons_free(struct tide_ingester *ingester)
{
    struct comparisons *comparisons = ingester->service->comparisons;

    for (size_t i = 0; comparisons != NULL && i < QUEUES; i++) {
        TIDE_ASSERT(comparisons->queues[i].first == NULL);
        tide_worker_free(comparisons->queues[i].worker);
        pthread_mutex_destroy(&comparisons->queues[i].lock);
    }
    tide_mem_free(comparisons);
}
