/* Gathers scrapes in batches, and writes them so that no shard waits for another one.
 *
 * A fresh batch goes to all shards that work and have no backlog. What is not stored then stays in
 * the batch, which joins the backlog of those shards. A shard whose write has failed is paused:
 * writes skip it, except for one probe at a time. When a probe succeeds, the batches that wait for
 * the shard are replayed, oldest first. */
#include "queue/batches_private.h"

#include "tide/base/assert.h"
#include "tide/base/backoff.h"
#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/base/metrics.h"

/* Each write costs a sync of the WAL, so a batch waits for more scrapes until it has this size or
 * age. A scrape is only cut if it is larger, because queries would see a part of it. */
#define BATCH_BYTES ((size_t)2 << 20)
#define BATCH_MS 200
/* While a shard is paused, each batch also costs a file. */
#define PAUSED_BATCH_MS 500
/* The writers mostly wait for the shards. One of them is kept for fresh batches. */
#define WRITERS 4u
#define BACKOFF_MS_MIN 100
#define BACKOFF_MS_MAX 2000
#define DEFERRED_MS 1000
/* A file is given up after so many I/O errors, which take about half a minute. */
#define READ_FAILURES_MAX 20u

TIDE_COUNTER(retries, "tide_scraper_write_retries_total", "",
             "Writes of scraped samples that were retried.");

/* ---- Adding ---- */

/* Returns the open batch after making sure that it has room for so many bytes. NULL: there is no
 * memory. */
static struct tide__batch *open_batch_locked(struct tide__queue *q, size_t bytes)
{
    const struct tide__batch_header header = {.ts_ms = INT64_MAX, .is_part = bytes >= BATCH_BYTES};
    struct tide_buf body = {0};

    if (q->open != NULL && q->open->body.len + bytes <= BATCH_BYTES)
        return q->open;
    tide__batch_close_locked(q, q->open);
    if (tide_buf_reserve(&body, bytes > BATCH_BYTES ? bytes : BATCH_BYTES) == NULL)
        return NULL;
    q->open = tide__batch_add_locked(q, &header, tide_clock_mono_ms(), &body);
    tide_buf_deinit(&body);
    if (q->open != NULL)
        q->open->is_open = true;
    return q->open;
}

/* Adds records that stay together. */
static void add_piece(struct tide__queue *q, const struct tide__scraped *piece, uint32_t count)
{
    struct tide__batch *b;

    pthread_mutex_lock(&q->lock);
    b = open_batch_locked(q, piece->records.len + piece->reports.len +
                                 (size_t)2 * TIDE__SECTION_BYTES);
    if (b == NULL) {
        tide__queue_drop_locked(q, count);
    } else {
        tide__records_add_section(&b->body, piece->target, false, piece->records);
        tide__records_add_section(&b->body, piece->target, true, piece->reports);
        b->header.record_count += count;
        b->header.ts_ms = tide_min_i64(b->header.ts_ms, piece->ts_ms);
        if (b->header.is_part)
            tide__batch_close_locked(q, b);
    }
    tide__queue_make_room_locked(q);
    tide__queue_unlock(q);
}

void tide__queue_add(struct tide__queue *q, const struct tide__scraped *scraped)
{
    struct tide_slice records = scraped->records, reports = scraped->reports;

    while (records.len > 0 || reports.len > 0) {
        struct tide__scraped piece = {.target = scraped->target, .ts_ms = scraped->ts_ms};
        uint32_t count = 0, report_count = 0;

        if (records.len > 0)
            piece.records = tide__records_cut(&records, BATCH_BYTES, &count);
        /* Reports stay out of the large parts, which a full queue drops first. */
        if (piece.records.len < BATCH_BYTES && reports.len > 0)
            piece.reports = tide__records_cut(&reports, SIZE_MAX, &report_count);
        add_piece(q, &piece, count + report_count);
    }
}

struct tide__queue_head tide__queue_head(struct tide__queue *q)
{
    const struct tide_list *const lists[] = {&q->fresh, &q->backlog};
    struct tide__queue_head head = {INT64_MAX, INT64_MAX};

    pthread_mutex_lock(&q->lock);
    for (size_t i = 0; i < 2; i++)
        for (struct tide_list_node *node = lists[i]->first; node != NULL; node = node->next) {
            head.ts_ms = tide_min_i64(head.ts_ms, tide__batch_of(node)->header.ts_ms);
            head.added_ms = tide_min_i64(head.added_ms, tide__batch_of(node)->added_ms);
        }
    pthread_mutex_unlock(&q->lock); /* Its callers must not wait for the removal of files. */
    return head;
}

/* ---- Choosing the next write ---- */

/* One attempt to write a batch. */
struct attempt {
    struct tide__batch *batch;
    bool is_replay, is_probe;
    /* The batch's own memory, which the attempt may read without the lock. Both may be empty. */
    struct tide_slice body, content;
    struct tide_buf decoded;
    struct tide_scraped_write write;
    struct tide__records unstored, exempt;
};

static bool intersect(const struct tide_shard_set *a, const struct tide_shard_set *b)
{
    for (size_t i = 0; i < TIDE_SHARD_SET_WORDS; i++)
        if ((a->words[i] & b->words[i]) != 0)
            return true;
    return false;
}

/* Returns the oldest batch that waits for one of these shards. There must be one. */
static struct tide__batch *oldest_for_locked(const struct tide__queue *q,
                                             const struct tide_shard_set *shards)
{
    struct tide__batch *b = tide__batch_of(q->backlog.first);

    while (b != NULL && (b->is_taken || !intersect(&b->header.shards, shards)))
        b = tide__batch_of(b->node.next);
    TIDE_ASSERT(b != NULL);
    return b;
}

/* Returns the shards that work, and for which batches wait. */
static struct tide_shard_set replayable_locked(const struct tide__queue *q)
{
    struct tide_shard_set ready;

    for (size_t i = 0; i < TIDE_SHARD_SET_WORDS; i++)
        ready.words[i] = q->backlogged.words[i] & ~q->paused.words[i];
    return ready;
}

/* Returns how long the open batch waits for more scrapes. During a replay it will join the backlog,
 * which only ends if the store takes batches faster than they are made. */
static int64_t batch_ms_locked(const struct tide__queue *q)
{
    const struct tide_shard_set ready = replayable_locked(q);

    if (tide__shard_set_next(&ready, 0) < TIDE_SHARDS_MAX)
        return TIDE__SPILL_MS;
    return tide__shard_set_next(&q->paused, 0) < TIDE_SHARDS_MAX ? PAUSED_BATCH_MS : BATCH_MS;
}

/* The three functions below each choose a batch for an attempt. If they have none yet, they return
 * when they will, or INT64_MAX. */

static int64_t choose_fresh_locked(const struct tide__queue *q, int64_t now_ms, struct attempt *a)
{
    const int64_t batch_ms = batch_ms_locked(q);
    int64_t due_ms = INT64_MAX;

    for (struct tide_list_node *node = q->fresh.first; node != NULL; node = node->next) {
        struct tide__batch *b = tide__batch_of(node);
        const int64_t full_ms = b->added_ms + batch_ms;

        if (b->is_open && now_ms < full_ms) {
            due_ms = tide_min_i64(due_ms, full_ms);
        } else if (b->is_deferred && now_ms < q->deferred_ms) {
            due_ms = tide_min_i64(due_ms, q->deferred_ms);
        } else if (!b->is_taken) {
            a->batch = b;
            a->write.skipped = q->paused;
            for (size_t i = 0; i < TIDE_SHARD_SET_WORDS && !b->is_deferred; i++)
                a->write.skipped.words[i] |= q->backlogged.words[i];
            break;
        }
    }
    return due_ms;
}

/* Probes the shard that has been due longest, so that one which stays away starves no other. */
static int64_t choose_probe_locked(const struct tide__queue *q, int64_t now_ms, struct attempt *a)
{
    struct tide_shard_set first = {{0}}, skipped = q->paused;
    int64_t due_ms = INT64_MAX;
    uint32_t first_shard = 0;

    if (q->is_probing)
        return INT64_MAX;
    for (uint32_t i = tide__shard_set_next(&q->paused, 0); i < TIDE_SHARDS_MAX;
         i = tide__shard_set_next(&q->paused, i + 1)) {
        const struct tide__queue_shard *shard = &q->shards[i];

        if (shard->probe_ms <= now_ms)
            tide_shard_set_remove(&skipped, i);
        if (shard->backlog_count > 0 && shard->probe_ms < due_ms) {
            due_ms = shard->probe_ms;
            first_shard = i;
        }
    }
    if (due_ms > now_ms)
        return due_ms;
    tide_shard_set_add(&first, first_shard);
    a->batch = oldest_for_locked(q, &first);
    a->write.skipped = skipped;
    a->is_probe = true;
    return due_ms;
}

static int64_t choose_replay_locked(const struct tide__queue *q, struct attempt *a)
{
    const struct tide_shard_set ready = replayable_locked(q);

    if (tide__shard_set_next(&ready, 0) < TIDE_SHARDS_MAX) {
        a->batch = oldest_for_locked(q, &ready);
        a->write.skipped = q->paused;
    }
    return INT64_MAX;
}

/* Takes a batch for an attempt. If there is none, returns when to look again, or INT64_MAX. */
static int64_t begin_locked(struct tide__queue *q, int64_t now_ms, struct attempt *a)
{
    const bool may_replay = q->replay_count < WRITERS - 1;
    int64_t due_ms;

    if (now_ms < q->retry_ms)
        return q->retry_ms;
    due_ms = choose_fresh_locked(q, now_ms, a);
    if (a->batch == NULL && may_replay)
        due_ms = tide_min_i64(due_ms, choose_probe_locked(q, now_ms, a));
    if (a->batch == NULL && may_replay)
        due_ms = tide_min_i64(due_ms, choose_replay_locked(q, a));
    if (a->batch == NULL)
        return due_ms;
    tide__batch_take_locked(q, a->batch);
    a->body = tide_buf_view(&a->batch->body);
    a->content = tide_buf_view(&a->batch->content);
    a->is_replay = a->batch->is_backlog;
    q->replay_count += a->is_replay;
    q->is_probing |= a->is_probe;
    return now_ms;
}

/* ---- Writing ---- */

/* Gets the records of the batch, from wherever they are. Errors: TIDE_ERR_CORRUPT, they are lost;
 * any other one may pass. */
static enum tide_err load(const struct tide__queue *q, struct attempt *a)
{
    struct tide_buf file = {0};
    struct tide_diag diag = {""};
    enum tide_err err = TIDE_OK;

    if (a->body.len > 0)
        return TIDE_OK;
    if (a->content.len == 0) {
        err = tide__batch_file_read(q->options, a->batch->number, &file, &diag);
        a->content = tide_buf_view(&file);
    }
    if (err == TIDE_OK)
        err = tide__batch_decode(q->options, a->content, &a->decoded);
    a->body = tide_buf_view(&a->decoded);
    tide_buf_deinit(&file);
    /* A lack of file descriptors looks like a bad sector, so the file gets more chances. */
    if (err == TIDE_OK || err == TIDE_ERR_NO_MEMORY ||
        (err == TIDE_ERR_IO && ++a->batch->read_failures < READ_FAILURES_MAX))
        return err;
    tide__batch_file_discard(q->options, a->batch->number,
                             diag.text[0] != '\0' ? diag.text : "its content is damaged");
    return TIDE_ERR_CORRUPT;
}

/* Writes the batch, and sorts its records. Errors: TIDE_ERR_CORRUPT, they are lost; after any other
 * one, all of them are to be sent again. */
static enum tide_err write_batch(struct tide__queue *q, struct attempt *a)
{
    const struct tide_scraped_sink *sink = &q->options->sink;
    struct tide_scraped_write *write = &a->write;
    const enum tide_err err = load(q, a);

    if (err != TIDE_OK)
        return err;
    write->tenant = q->options->tenant;
    write->body = a->body;
    write->is_exempt = a->batch->header.is_exempt;
    sink->write(sink->context, write);
    if (write->err != TIDE_OK && write->err != TIDE_ERR_INVALID && write->err != TIDE_ERR_TOO_LARGE)
        return TIDE_ERR_UNAVAILABLE;
    return tide__records_sort(write, sink, q->refusals, &a->unstored, &a->exempt);
}

/* Pauses the shards that have failed, and resumes those that work. */
static void note_shards_locked(struct tide__queue *q, const struct tide_scraped_write *write,
                               int64_t now_ms)
{
    for (uint32_t i = tide__shard_set_next(&write->answered, 0); i < TIDE_SHARDS_MAX;
         i = tide__shard_set_next(&write->answered, i + 1)) {
        if (tide_shard_set_has(&write->failed, i))
            continue;
        q->shards[i].failures = 0;
        tide_shard_set_remove(&q->paused, i);
    }
    for (uint32_t i = tide__shard_set_next(&write->failed, 0); i < TIDE_SHARDS_MAX;
         i = tide__shard_set_next(&write->failed, i + 1)) {
        struct tide__queue_shard *shard = &q->shards[i];

        shard->probe_ms =
            now_ms + tide_backoff_ms(shard->failures++, BACKOFF_MS_MIN, BACKOFF_MS_MAX);
        tide_shard_set_add(&q->paused, i);
    }
}

/* Queues the reports that get another chance, in the place in time of their batch. */
static void add_exempt_locked(struct tide__queue *q, struct attempt *a)
{
    const struct tide__batch_header header = {
        .ts_ms = a->batch->header.ts_ms, .record_count = a->exempt.count, .is_exempt = true};

    if (a->exempt.count > 0 &&
        tide__batch_add_locked(q, &header, a->batch->added_ms, &a->exempt.body) == NULL)
        tide__queue_drop_locked(q, a->exempt.count);
}

/* Removes the batch of a write that has worked, or keeps what its shards have not stored. */
static void settle_locked(struct tide__queue *q, struct attempt *a, int64_t now_ms)
{
    const struct tide_scraped_write *write = &a->write;
    const bool has_shrunk = a->unstored.body.len < write->body.len;

    q->failures = 0;
    note_shards_locked(q, write, now_ms);
    add_exempt_locked(q, a);
    if (a->unstored.body.len == 0) {
        tide__batch_remove_locked(q, a->batch);
        return;
    }
    /* A shard that works has put exempt records off until it has written its blocks. That may take
     * hours, in which they must not stand in front of its other samples. */
    if (write->is_exempt && intersect(&write->unstored, &write->answered)) {
        tide__batch_return_locked(q, a->batch, NULL, has_shrunk ? &a->unstored : NULL);
        tide__batch_defer_locked(q, a->batch);
        q->deferred_ms = now_ms + DEFERRED_MS;
        return;
    }
    /* A record can be left although its shard was tried and has not failed, as after a split. */
    if (!has_shrunk && !intersect(&write->unstored, &write->skipped) &&
        !intersect(&write->unstored, &write->failed))
        q->retry_ms = now_ms + BACKOFF_MS_MIN;
    tide__batch_return_locked(q, a->batch, &write->unstored, has_shrunk ? &a->unstored : NULL);
}

static void end_locked(struct tide__queue *q, struct attempt *a, enum tide_err err)
{
    const bool had_backlog = q->backlog.first != NULL;
    int64_t now_ms;

    while (a->batch->is_spilling)
        pthread_cond_wait(&q->has_spilled, &q->lock);
    now_ms = tide_clock_mono_ms();
    q->replay_count -= a->is_replay;
    if (a->is_probe)
        q->is_probing = false;
    if (err == TIDE_OK) {
        settle_locked(q, a, now_ms);
    } else if (err == TIDE_ERR_CORRUPT) {
        tide__queue_drop_locked(q, a->batch->header.record_count);
        tide__batch_remove_locked(q, a->batch);
    } else {
        q->retry_ms = now_ms + tide_backoff_ms(q->failures++, BACKOFF_MS_MIN, BACKOFF_MS_MAX);
        tide__batch_return_locked(q, a->batch, NULL, NULL);
    }
    if (q->failures > 0 || tide__shard_set_next(&a->write.failed, 0) < TIDE_SHARDS_MAX)
        tide_metric_add(&retries, 1);
    if (had_backlog || q->backlog.first != NULL)
        tide_worker_wake(q->writers); /* There may be work for several of them now. */
}

static int64_t write_next(void *queue)
{
    struct tide__queue *q = queue;
    struct attempt a = {0};
    int64_t now_ms, due_ms;
    enum tide_err err;

    if (tide_worker_stopping(q->writers))
        return TIDE_WORKER_IDLE;
    pthread_mutex_lock(&q->lock);
    now_ms = tide_clock_mono_ms();
    due_ms = begin_locked(q, now_ms, &a);
    tide__queue_unlock(q);
    if (a.batch == NULL)
        return due_ms == INT64_MAX ? TIDE_WORKER_IDLE : due_ms - now_ms;

    err = write_batch(q, &a);
    pthread_mutex_lock(&q->lock);
    end_locked(q, &a, err);
    tide__queue_unlock(q);
    tide_buf_deinit(&a.decoded);
    tide_buf_deinit(&a.write.rejects);
    tide_buf_deinit(&a.unstored.body);
    tide_buf_deinit(&a.exempt.body);
    return 0;
}

/* ---- Life ---- */

enum tide_err tide__queue_new(const struct tide_scraper_options *options,
                              struct tide__refusals *refusals, struct tide__queue **out)
{
    struct tide__queue *q = tide_mem_new(sizeof(*q));
    enum tide_err err;

    if (q == NULL)
        return TIDE_ERR_NO_MEMORY;
    q->options = options;
    q->refusals = refusals;
    pthread_mutex_init(&q->lock, NULL);
    pthread_cond_init(&q->has_spilled, NULL);
    pthread_mutex_lock(&q->lock);
    err = tide__batches_load_locked(q);
    tide__queue_unlock(q);
    if (err != TIDE_OK) {
        tide__queue_free(q);
        return err;
    }
    *out = q;
    return TIDE_OK;
}

enum tide_err tide__queue_start(struct tide__queue *q)
{
    enum tide_err err = TIDE_OK;

    /* The writers wake the spiller, so it has to exist first. */
    if (q->spiller == NULL)
        err = tide_worker_new(tide__spill_due, q, 1, &q->spiller);
    if (err == TIDE_OK && q->writers == NULL)
        err = tide_worker_new(write_next, q, WRITERS, &q->writers);
    return err;
}

void tide__queue_free(struct tide__queue *q)
{
    if (q == NULL)
        return;
    tide_worker_stop(q->writers);
    tide_worker_stop(q->spiller);
    tide__batches_close(q);
    tide_worker_free(q->writers);
    tide_worker_free(q->spiller);
    pthread_cond_destroy(&q->has_spilled);
    pthread_mutex_destroy(&q->lock);
    tide_mem_free(q);
}
