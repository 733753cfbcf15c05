/* Throttles backfills while queries run. No user waits for the samples of an import, or of a client
 * that was away for hours, but a user waits for each query. So those clients get their responses
 * later, and send less.
 *
 * Throttled pushes go to their shards in batches. Each batch is followed by a pause that is a
 * multiple of its duration. So backfills get the same share of an idle machine and of a busy one.
 */
#include "service_state_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

/* A pause is this many times as long as the batch before it, but at most PAUSE_NS_MAX. */
#define PAUSE_TIMES 6
#define PAUSE_NS_MAX (INT64_C(200) * 1000000)
/* No push waits longer than this. */
#define WAIT_MS_MAX 1000
/* Queries often follow one another. So old samples wait briefly after the last one, too. */
#define AFTER_QUERY_MS 50
/* Pushes are searched for old samples until none have come for this time. */
#define OLD_MS 60000
#define POLL_MS 5

TIDE_COUNTER(held_total, "tide_ingester_pushes_throttled_total", "",
             "Pushes of old samples delayed in favour of running queries.");

/* A push that waits, or that was released and has not completed yet. */
struct held {
    struct held *next;
    struct throttle *throttle;
    struct write write; /* Its callback is answered(), which calls the next two. */
    tide_push_done done;
    void *done_context;
    int64_t since_ms;
};

struct throttle {
    struct tide_ingester *ingester;
    struct tide_worker *worker;
    /* Old samples wait until then, even if no query runs any more. By tide_clock_mono_ms().
     * Relaxed: a hint. */
    _Atomic int64_t until_ms;

    pthread_mutex_t lock; /* Guards the rest. No other lock is taken under it. */
    bool stopped;         /* No push waits any more. */
    struct held *first, **end;
    size_t bytes;      /* The waiting pushes have this size. */
    uint32_t released; /* Pushes of this batch that have not completed yet. */
    int64_t begun_ns;  /* When the batch began. */
    int64_t next_ns;   /* No batch begins before this time. */
};

/* ---- Which pushes wait ---- */

/* Returns whether queries are running, or were very recently. */
static bool are_queries(struct throttle *throttle, int64_t now_ms)
{
    if (tide__readers_any(&throttle->ingester->readers))
        atomic_store_explicit(&throttle->until_ms, now_ms + AFTER_QUERY_MS, memory_order_relaxed);
    return now_ms < atomic_load_explicit(&throttle->until_ms, memory_order_relaxed);
}

/* Returns whether the push has items, all of which are old enough to be flushed. */
static bool is_backfill(const struct tide_ingester *ingester, struct write *write)
{
    const struct tide_push_summary *summary = &write->summary;

    return tide__write_check(ingester, write, NULL) == TIDE_OK &&
           summary->min_ms <= summary->max_ms &&
           summary->max_ms < tide__backfill_before(ingester, write->signal, summary->clock_ms);
}

bool tide__throttle_hold(struct tide_ingester *ingester, struct write *write)
{
    struct throttle *throttle = ingester->service->throttle;
    const int64_t now_ms = tide_clock_mono_ms();
    const int64_t backfill_ms = atomic_load_explicit(&ingester->backfill_ms, memory_order_relaxed);
    struct held *held;
    bool fits;

    if (backfill_ms == 0 || now_ms - backfill_ms > OLD_MS || !are_queries(throttle, now_ms) ||
        !is_backfill(ingester, write))
        return false;
    held = tide_mem_new(sizeof(*held));
    if (held == NULL)
        return false;
    *held = (struct held){.throttle = throttle,
                          .write = *write,
                          .done = write->done,
                          .done_context = write->done_context,
                          .since_ms = now_ms};
    pthread_mutex_lock(&throttle->lock);
    fits = !throttle->stopped &&
           throttle->bytes + write->bytes.len <= tide_knobs.backfill_held_bytes_max;
    if (fits) {
        throttle->bytes += write->bytes.len;
        *throttle->end = held;
        throttle->end = &held->next;
    }
    pthread_mutex_unlock(&throttle->lock);
    if (!fits) {
        tide_mem_free(held);
        return false;
    }

    tide_metric_add(&held_total, 1);
    tide_worker_wake(throttle->worker);
    return true;
}

/* ---- Batches ---- */

static void answered(void *context, const struct tide_push_result *result)
{
    struct held *held = context;
    struct throttle *throttle = held->throttle;

    held->done(held->done_context, result);
    tide_mem_free(held);
    pthread_mutex_lock(&throttle->lock);
    TIDE_ASSERT(throttle->released > 0);
    if (--throttle->released == 0) {
        const int64_t now_ns = tide_clock_mono_ns();
        const int64_t pause_ns = PAUSE_TIMES * (now_ns - throttle->begun_ns);

        throttle->next_ns = now_ns + (pause_ns < PAUSE_NS_MAX ? pause_ns : PAUSE_NS_MAX);
    }
    pthread_mutex_unlock(&throttle->lock);
}

/* Takes the pushes that may go to their shards now. */
static struct held *take(struct throttle *throttle, int64_t now_ns)
{
    const int64_t now_ms = now_ns / 1000000;
    const bool all = throttle->stopped || !are_queries(throttle, now_ms);
    const bool next = throttle->released == 0 && now_ns >= throttle->next_ns;
    struct held *first = throttle->first, **end = &first;
    size_t bytes = 0;

    while (*end != NULL && (all || (next && bytes < tide_knobs.backfill_batch_bytes) ||
                            now_ms - (*end)->since_ms >= WAIT_MS_MAX)) {
        if (throttle->released++ == 0)
            throttle->begun_ns = now_ns;
        bytes += (*end)->write.bytes.len;
        end = &(*end)->next;
    }
    throttle->first = *end;
    if (throttle->first == NULL)
        throttle->end = &throttle->first;
    TIDE_ASSERT(throttle->bytes >= bytes);
    throttle->bytes -= bytes;
    *end = NULL;
    return first;
}

static int64_t turn(void *context)
{
    struct throttle *throttle = context;
    const struct tide_ingester_cluster *cluster = &throttle->ingester->cluster;
    struct held *batch;
    bool more;

    pthread_mutex_lock(&throttle->lock);
    batch = take(throttle, tide_clock_mono_ns());
    more = throttle->first != NULL;
    pthread_mutex_unlock(&throttle->lock);
    if (batch != NULL) {
        while (batch != NULL) {
            struct held *held = batch;

            batch = held->next;
            held->write.done = answered;
            held->write.done_context = held;
            tide__write_submit(throttle->ingester, &held->write);
        }
        tide_raft_flush(throttle->ingester->node);
        /* Some may have been rejected at once. */
        if (cluster->answered != NULL)
            cluster->answered(cluster->context);
    }
    return more ? POLL_MS : TIDE_WORKER_IDLE;
}

enum tide_err tide__throttle_start(struct tide_ingester *ingester)
{
    struct throttle *throttle = tide_mem_new(sizeof(*throttle));

    if (throttle == NULL)
        return TIDE_ERR_NO_MEMORY;
    ingester->service->throttle = throttle;
    throttle->ingester = ingester;
    throttle->end = &throttle->first;
    pthread_mutex_init(&throttle->lock, NULL);
    return tide_worker_new(turn, throttle, 1, &throttle->worker);
}

void tide__throttle_stop(struct tide_ingester *ingester)
{
    struct throttle *throttle = ingester->service->throttle;

    if (throttle == NULL)
        return;
    pthread_mutex_lock(&throttle->lock);
    throttle->stopped = true;
    pthread_mutex_unlock(&throttle->lock);
    tide_worker_wake(throttle->worker); /* So that one more turn follows. */
    tide_worker_stop(throttle->worker);
}

void tide__throttle_free(struct tide_ingester *ingester)
{
    struct throttle *throttle = ingester->service->throttle;

    if (throttle == NULL)
        return;
    tide_worker_free(throttle->worker);
    pthread_mutex_destroy(&throttle->lock);
    tide_mem_free(throttle);
}
