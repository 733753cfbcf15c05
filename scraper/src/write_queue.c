#include "write_queue_private.h"

#include "tide/base/backoff.h"
#include "tide/base/clock.h"
#include "tide/base/list.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"
#include "tide/base/worker.h"
#include "tide/codec/protobuf.h"
#include "tide/http/client.h"

#include <pthread.h>

/* Each write costs a sync of the WAL, so a batch waits for more scrapes until it has this size or
 * age. A scrape is only cut if it is larger, because queries would see a part of it. */
#define BATCH_BYTES ((size_t)2 << 20)
#define BATCH_MS 200
/* The writers mostly wait for the shards. */
#define WRITERS 4u
#define BACKOFF_MS_MIN 100
#define BACKOFF_MS_MAX 2000

TIDE_GAUGE(queue_bytes, "tide_scraper_queue_bytes", "",
           "Memory of scraped samples that are not written yet.");
TIDE_COUNTER(retries, "tide_scraper_write_retries_total", "",
             "Writes of scraped samples that were retried.");
TIDE_COUNTER(dropped, "tide_scraper_dropped_samples_total", "",
             "Scraped samples that were lost before they could be written.");

struct batch {
    struct tide_list_node node;
    struct tide_buf body;
    enum tide_write_encoding encoding;
    int64_t begun_ms; /* Monotonic clock. */
    int64_t record_count;
    bool is_sealed, is_taken;
    bool is_part; /* It is all from one scrape, which was cut. */
};

struct tide__write_queue {
    const struct tide_scraper_options *options;
    struct tide_worker *writers;

    pthread_mutex_t lock;     /* Guards the fields below, and the batches that are not taken. */
    struct tide_list batches; /* Oldest first. */
    size_t count, bytes;
    bool is_dropping;
};

static struct batch *batch_of(struct tide_list_node *node)
{
    return TIDE_CONTAINER_OF(node, struct batch, node);
}

static struct batch *oldest_waiting_locked(const struct tide__write_queue *q)
{
    struct batch *b = batch_of(q->batches.first);

    while (b != NULL && b->is_taken)
        b = batch_of(b->node.next);
    return b;
}

static void drop_locked(struct tide__write_queue *q, int64_t count)
{
    if (!q->is_dropping)
        tide_log(TIDE_LOG_ERROR, "scraper", "dropping scraped samples that the store has not taken",
                 "queue_bytes=%zu", q->bytes);
    q->is_dropping = true;
    tide_metric_add(&dropped, count);
}

static void remove_locked(struct tide__write_queue *q, struct batch *b, bool is_written)
{
    if (!is_written)
        drop_locked(q, b->record_count);
    tide_list_remove(&q->batches, &b->node);
    q->count--;
    q->bytes -= b->body.capacity;
    q->is_dropping &= q->count > 0;
    tide_metric_set(&queue_bytes, (int64_t)q->bytes);
    tide_buf_deinit(&b->body);
    tide_mem_free(b);
}

static void seal_locked(struct tide__write_queue *q, struct batch *b)
{
    struct tide_buf packed = {0};
    uint8_t *copy = NULL;

    b->is_sealed = true;
    if (q->count > WRITERS && tide_write_compress(tide_buf_view(&b->body), &packed) == TIDE_OK)
        copy = tide_mem_alloc(packed.len);
    if (copy != NULL) {
        q->bytes = q->bytes - b->body.capacity + packed.len;
        tide_buf_deinit(&b->body);
        b->body =
            (struct tide_buf){memcpy(copy, packed.ptr, packed.len), packed.len, packed.len, false};
        b->encoding = TIDE_ENCODING_SNAPPY;
    }
    tide_buf_deinit(&packed);
}

/* Returns the batch to drop from a full queue, or NULL. Parts of large scrapes go first, because
 * one target could otherwise displace the samples of all. */
static struct batch *victim_locked(const struct tide__write_queue *q)
{
    struct batch *oldest = oldest_waiting_locked(q);

    for (struct batch *b = oldest; b != NULL; b = batch_of(b->node.next))
        if (b->is_part)
            return b;
    return oldest != NULL && oldest->is_sealed ? oldest : NULL;
}

static void add_locked(struct tide__write_queue *q, struct tide_slice records, int64_t count)
{
    struct batch *b = batch_of(q->batches.last);

    if (b != NULL && !b->is_sealed && b->body.len + records.len > BATCH_BYTES)
        seal_locked(q, b);
    if (b == NULL || b->is_sealed) {
        b = tide_mem_new(sizeof(*b));
        if (b == NULL ||
            tide_buf_reserve(&b->body, records.len > BATCH_BYTES ? records.len : BATCH_BYTES) ==
                NULL) {
            tide_mem_free(b);
            drop_locked(q, count);
            return;
        }
        b->encoding = TIDE_ENCODING_IDENTITY;
        b->is_part = records.len >= BATCH_BYTES;
        b->begun_ms = tide_clock_mono_ms();
        tide_list_push_back(&q->batches, &b->node);
        q->count++;
        q->bytes += b->body.capacity;
        tide_metric_set(&queue_bytes, (int64_t)q->bytes);
        tide_worker_wake(q->writers);
    }
    tide_buf_slice(&b->body, records);
    b->record_count += count;
    while (q->bytes > q->options->buffer_bytes_max && (b = victim_locked(q)) != NULL)
        remove_locked(q, b, false);
}

void tide__write_queue_add(struct tide__write_queue *q, struct tide_slice request)
{
    for (struct tide_wire w = tide_wire_of(request); w.at < w.end && w.why == NULL;) {
        const uint8_t *start = w.at;
        int64_t count = 0;

        for (uint32_t tag; w.at < w.end && (size_t)(w.at - start) < BATCH_BYTES &&
                           tide_wire_tag(&w, &tag) && tide_wire_skip(&w, tag);)
            count += TIDE_WIRE_FIELD(tag) == 1; /* A series, and not metadata. */
        pthread_mutex_lock(&q->lock);
        add_locked(q, (struct tide_slice){start, (size_t)(w.at - start)}, count);
        pthread_mutex_unlock(&q->lock);
    }
}

/* Returns false if the queue is stopped first. The distributor reports the samples that it rejects.
 */
static bool write_batch(struct tide__write_queue *q, const struct batch *b)
{
    const struct tide_scraper_options *o = q->options;

    for (uint32_t failures = 0; !tide_worker_stopping(q->writers); failures++) {
        if (!tide_http_status_is_retryable(
                o->write(o->context, o->tenant, tide_buf_view(&b->body), b->encoding)))
            return true;
        tide_metric_add(&retries, 1);
        tide_worker_sleep(q->writers, tide_backoff_ms(failures, BACKOFF_MS_MIN, BACKOFF_MS_MAX));
    }
    return false;
}

static int64_t write_next(void *context)
{
    struct tide__write_queue *q = context;
    struct batch *b;
    int64_t wait_ms = TIDE_WORKER_IDLE;
    bool is_written;

    pthread_mutex_lock(&q->lock);
    b = oldest_waiting_locked(q);
    if (b != NULL)
        wait_ms = b->is_sealed ? 0 : b->begun_ms + BATCH_MS - tide_clock_mono_ms();
    if (wait_ms <= 0)
        b->is_sealed = b->is_taken = true;
    pthread_mutex_unlock(&q->lock);
    if (wait_ms > 0)
        return wait_ms;
    is_written = write_batch(q, b);
    pthread_mutex_lock(&q->lock);
    remove_locked(q, b, is_written);
    pthread_mutex_unlock(&q->lock);
    return 0;
}

bool tide__write_queue_is_flushed(struct tide__write_queue *q, int64_t age_ms)
{
    const struct batch *oldest;
    bool is_flushed;

    pthread_mutex_lock(&q->lock);
    oldest = batch_of(q->batches.first);
    is_flushed = oldest == NULL || tide_clock_mono_ms() - oldest->begun_ms < age_ms;
    pthread_mutex_unlock(&q->lock);
    return is_flushed;
}

enum tide_err tide__write_queue_new(const struct tide_scraper_options *options,
                                    struct tide__write_queue **out)
{
    struct tide__write_queue *q = tide_mem_new(sizeof(*q));

    if (q == NULL)
        return TIDE_ERR_NO_MEMORY;
    q->options = options;
    pthread_mutex_init(&q->lock, NULL);
    if (tide_worker_new(write_next, q, WRITERS, &q->writers) != TIDE_OK) {
        tide__write_queue_free(q);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = q;
    return TIDE_OK;
}

void tide__write_queue_free(struct tide__write_queue *q)
{
    if (q == NULL)
        return;
    tide_worker_free(q->writers);
    while (q->batches.first != NULL)
        remove_locked(q, batch_of(q->batches.first), false);
    pthread_mutex_destroy(&q->lock);
    tide_mem_free(q);
}
