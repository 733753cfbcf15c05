#include "queue/batches_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"

/* Each batch takes 700 bytes of memory and a file, however small it is. During an outage there are
 * at least two a second, so this is enough for nine hours. */
#define BATCHES_MAX 65536u
#define DISK_RETRY_MS 1000

TIDE_GAUGE(memory_gauge, "tide_scraper_queue_bytes", "",
           "Memory of scraped samples that are not written yet.");
TIDE_GAUGE(disk_gauge, "tide_scraper_queue_disk_bytes", "",
           "Size of the files with scraped samples that are not written yet.");
TIDE_COUNTER(spill_failures, "tide_scraper_spill_failures_total", "",
             "Failed attempts to save scraped samples on the disk. They stay in memory.");
TIDE_COUNTER(dropped, "tide_scraper_dropped_samples_total", "",
             "Scraped samples that were lost before they could be written.");

uint32_t tide__shard_set_next(const struct tide_shard_set *set, uint32_t shard)
{
    while (shard < TIDE_SHARDS_MAX && !tide_shard_set_has(set, shard)) {
        const bool is_word_done = set->words[shard / 64] >> shard % 64 == 0;

        shard = is_word_done ? shard / 64 * 64 + 64 : shard + 1;
    }
    return shard;
}

/* ---- Lists and counts ---- */

static struct tide__batch *unsaved_of(struct tide_list_node *node)
{
    return TIDE_CONTAINER_OF(node, struct tide__batch, unsaved_node);
}

static struct tide_list *list_of(struct tide__queue *q, const struct tide__batch *b)
{
    return b->is_backlog ? &q->backlog : &q->fresh;
}

/* Adds a batch to its list. Its place is usually at the end. */
static void insert_locked(struct tide__queue *q, struct tide__batch *b)
{
    struct tide_list *list = list_of(q, b);
    struct tide_list_node *next = NULL, *before = list->last;

    while (before != NULL && tide__batch_of(before)->added_ms > b->added_ms) {
        next = before;
        before = before->prev;
    }
    tide_list_insert(list, &b->node, next);
}

/* Adds a batch to the backlogs of its shards, or takes it out of them. */
static void count_backlog_locked(struct tide__queue *q, const struct tide__batch *b, bool waits)
{
    const struct tide_shard_set *shards = &b->header.shards;

    for (uint32_t i = tide__shard_set_next(shards, 0); i < TIDE_SHARDS_MAX;
         i = tide__shard_set_next(shards, i + 1)) {
        uint32_t *count = &q->shards[i].backlog_count;

        TIDE_ASSERT(waits || *count > 0);
        *count = waits ? *count + 1 : *count - 1;
        if (*count > 0)
            tide_shard_set_add(&q->backlogged, i);
        else
            tide_shard_set_remove(&q->backlogged, i);
    }
}

/* Frees a buffer of a batch, and moves another one into its place unless that is NULL. */
static void replace_locked(struct tide__queue *q, struct tide_buf *buffer, struct tide_buf *by)
{
    TIDE_ASSERT(q->memory_bytes >= buffer->capacity);
    q->memory_bytes -= buffer->capacity;
    tide_buf_deinit(buffer);
    if (by == NULL)
        return;
    *buffer = *by;
    *by = (struct tide_buf){0};
    q->memory_bytes += buffer->capacity;
}

/* Keeps only the smallest copy of the records, if nobody reads the others. */
static void trim_locked(struct tide__queue *q, struct tide__batch *b)
{
    if (b->is_taken || b->is_spilling)
        return;
    if (b->is_saved || b->content.len > 0)
        replace_locked(q, &b->body, NULL);
    if (b->is_saved)
        replace_locked(q, &b->content, NULL);
}

void tide__queue_unlock(struct tide__queue *q)
{
    struct tide__batch *b = tide__batch_of(q->removed.first);

    q->removed = (struct tide_list){0};
    tide_metric_set(&memory_gauge, (int64_t)q->memory_bytes);
    tide_metric_set(&disk_gauge, (int64_t)q->disk_bytes);
    pthread_mutex_unlock(&q->lock);
    while (b != NULL) {
        struct tide__batch *next = tide__batch_of(b->node.next);

        if (b->file_bytes > 0)
            tide__batch_file_remove(q->options, b->number);
        tide_mem_free(b);
        b = next;
    }
}

/* ---- The life of a batch ---- */

static enum tide_err add_file_locked(void *queue, const struct tide__batch_file *file)
{
    struct tide__queue *q = queue;
    struct tide__batch *b = tide_mem_new(sizeof(*b));
    const int64_t now_ms = tide_clock_wall_ms();

    if (b == NULL)
        return TIDE_ERR_NO_MEMORY;
    b->header = file->header;
    b->number = file->number;
    b->added_ms = tide_clock_mono_ms() - tide_max_i64(now_ms - b->header.ts_ms, TIDE__SPILL_MS);
    b->is_saved = true;
    b->file_bytes = file->bytes;
    b->file_record_count = b->header.record_count;
    b->is_backlog = tide__shard_set_next(&b->header.shards, 0) < TIDE_SHARDS_MAX;
    insert_locked(q, b);
    count_backlog_locked(q, b, true);
    q->batch_count++;
    q->disk_bytes += b->file_bytes;
    return TIDE_OK;
}

enum tide_err tide__batches_load_locked(struct tide__queue *q)
{
    enum tide_err err;

    if (q->options->queue_dir == NULL)
        return TIDE_OK;
    err = tide__batch_files_list(q->options, add_file_locked, q, &q->last_number);
    if (q->batch_count > 0)
        tide_log(TIDE_LOG_INFO, "scraper", "replaying scraped samples from the disk",
                 "files=%zu bytes=%llu", q->batch_count, (unsigned long long)q->disk_bytes);
    return err;
}

struct tide__batch *tide__batch_add_locked(struct tide__queue *q,
                                           const struct tide__batch_header *header,
                                           int64_t added_ms, struct tide_buf *body)
{
    struct tide__batch *b = body->failed ? NULL : tide_mem_new(sizeof(*b));

    if (b == NULL)
        return NULL;
    b->header = *header;
    b->number = ++q->last_number;
    b->added_ms = added_ms;
    replace_locked(q, &b->body, body);
    insert_locked(q, b);
    tide_list_push_back(&q->unsaved, &b->unsaved_node);
    q->batch_count++;
    tide_worker_wake(q->writers);
    tide_worker_wake(q->spiller);
    return b;
}

void tide__batch_close_locked(struct tide__queue *q, struct tide__batch *b)
{
    if (b == NULL || !b->is_open)
        return;
    TIDE_ASSERT(q->open == b);
    b->is_open = false;
    q->open = NULL;
}

void tide__batch_take_locked(struct tide__queue *q, struct tide__batch *b)
{
    TIDE_ASSERT(!b->is_taken);
    tide__batch_close_locked(q, b);
    count_backlog_locked(q, b, false);
    b->is_taken = true;
}

void tide__batch_return_locked(struct tide__queue *q, struct tide__batch *b,
                               const struct tide_shard_set *shards, struct tide__records *rest)
{
    TIDE_ASSERT(b->is_taken);
    TIDE_ASSERT(!b->is_spilling);
    if (rest != NULL) {
        replace_locked(q, &b->body, &rest->body);
        replace_locked(q, &b->content, NULL);
        b->header.record_count = rest->count;
        if (b->is_saved)
            tide_list_push_back(&q->unsaved, &b->unsaved_node);
        b->is_saved = false;
        tide_worker_wake(q->spiller);
    }
    if (shards != NULL) {
        TIDE_ASSERT(tide__shard_set_next(shards, 0) < TIDE_SHARDS_MAX);
        b->header.shards = *shards;
    }
    if (shards != NULL && !b->is_backlog) {
        tide_list_remove(&q->fresh, &b->node);
        b->is_backlog = true;
        insert_locked(q, b);
    }
    b->is_taken = false;
    count_backlog_locked(q, b, true);
    trim_locked(q, b);
}

void tide__batch_defer_locked(struct tide__queue *q, struct tide__batch *b)
{
    TIDE_ASSERT(!b->is_taken);
    TIDE_ASSERT(!b->is_spilling);
    count_backlog_locked(q, b, false);
    tide_list_remove(list_of(q, b), &b->node);
    b->header.shards = (struct tide_shard_set){{0}};
    b->is_backlog = false;
    b->is_deferred = true;
    insert_locked(q, b);
}

void tide__batch_remove_locked(struct tide__queue *q, struct tide__batch *b)
{
    TIDE_ASSERT(!b->is_spilling);
    tide__batch_close_locked(q, b);
    if (!b->is_taken)
        count_backlog_locked(q, b, false);
    if (!b->is_saved)
        tide_list_remove(&q->unsaved, &b->unsaved_node);
    tide_list_remove(list_of(q, b), &b->node);
    replace_locked(q, &b->body, NULL);
    replace_locked(q, &b->content, NULL);
    q->batch_count--;
    q->disk_bytes -= b->file_bytes;
    if (q->backlog.first == NULL && q->batch_count <= 1)
        q->is_dropping = false;
    tide_list_push_back(&q->removed, &b->node);
}

/* ---- Dropping ---- */

void tide__queue_drop_locked(struct tide__queue *q, uint32_t count)
{
    if (!q->is_dropping)
        tide_log(TIDE_LOG_ERROR, "scraper", "dropping scraped samples that the store has not taken",
                 "memory_bytes=%zu disk_bytes=%llu", q->memory_bytes,
                 (unsigned long long)q->disk_bytes);
    q->is_dropping = true;
    tide_metric_add(&dropped, count);
}

enum shortage { SHORT_OF_MEMORY, SHORT_OF_DISK, SHORT_OF_BATCHES };

/* Returns the better one to drop of two batches. `best` may be NULL. Parts of large scrapes go
 * first, because one target could otherwise displace the samples of all. Then the oldest go. */
static struct tide__batch *better_victim(struct tide__batch *best, struct tide__batch *b,
                                         enum shortage shortage)
{
    if (b->is_open || b->is_taken || b->is_spilling ||
        (shortage == SHORT_OF_MEMORY && b->is_saved) ||
        (shortage == SHORT_OF_DISK && b->file_bytes == 0))
        return best;
    if (best == NULL)
        return b;
    if (b->header.is_part != best->header.is_part)
        return b->header.is_part ? b : best;
    return b->added_ms < best->added_ms ? b : best;
}

/* Returns the memory of the parts of large scrapes that writers have. */
static size_t taken_part_bytes_locked(const struct tide__queue *q)
{
    const struct tide_list *const lists[] = {&q->fresh, &q->backlog};
    size_t bytes = 0;

    for (size_t i = 0; i < 2; i++)
        for (struct tide_list_node *node = lists[i]->first; node != NULL; node = node->next) {
            const struct tide__batch *b = tide__batch_of(node);

            if (b->header.is_part && b->is_taken)
                bytes += b->body.capacity + b->content.capacity;
        }
    return bytes;
}

/* Drops one batch. Returns false if all that would help are in use. */
static bool drop_one_locked(struct tide__queue *q, enum shortage shortage)
{
    struct tide__batch *victim = NULL;

    for (struct tide_list_node *node = q->backlog.first; node != NULL; node = node->next)
        victim = better_victim(victim, tide__batch_of(node), shortage);
    for (struct tide_list_node *node = q->fresh.first; node != NULL; node = node->next)
        victim = better_victim(victim, tide__batch_of(node), shortage);
    if (victim == NULL)
        return false;
    /* Those parts can be dropped when they come back, so other scrapes do not go in their place. */
    if (shortage == SHORT_OF_MEMORY && !victim->header.is_part &&
        q->memory_bytes - taken_part_bytes_locked(q) <= q->options->buffer_bytes_max)
        return false;
    tide__queue_drop_locked(q, victim->header.record_count);
    tide__batch_remove_locked(q, victim);
    return true;
}

/* ---- Spilling ---- */

static bool has_disk(const struct tide__queue *q)
{
    return q->options->queue_dir != NULL && q->options->disk_bytes_max > 0;
}

static void note_disk_locked(struct tide__queue *q, enum tide_err err, const struct tide_diag *diag)
{
    if (err != TIDE_OK && q->disk_retry_ms == 0)
        tide_log(TIDE_LOG_WARN, "scraper",
                 "cannot save scraped samples on the disk; keeping them in memory", "error=%s",
                 diag->text);
    tide_metric_add(&spill_failures, err != TIDE_OK);
    q->disk_retry_ms = err == TIDE_OK ? 0 : tide_clock_mono_ms() + DISK_RETRY_MS;
}

/* Writes the content of a spilling batch to its file, for which it may drop others. Releases the
 * lock meanwhile. */
static void save_locked(struct tide__queue *q, struct tide__batch *b)
{
    const struct tide_slice content = tide_buf_view(&b->content);
    const uint64_t bytes_max = q->options->disk_bytes_max;
    struct tide_diag diag = {""};
    enum tide_err err = TIDE_OK;

    /* The space counts from now on, so that concurrent threads do not plan with it, too. */
    q->disk_bytes += content.len;
    while (err == TIDE_OK && q->disk_bytes - b->file_bytes > bytes_max)
        if (content.len > bytes_max || !drop_one_locked(q, SHORT_OF_DISK))
            err = tide_diag_err(&diag, TIDE_ERR_DISK_FULL, "scraper.queue_disk_size is too small");
    tide__queue_unlock(q);
    if (err == TIDE_OK)
        err = tide__batch_file_save(q->options, b->number, content, &diag);
    pthread_mutex_lock(&q->lock);
    note_disk_locked(q, err, &diag);
    if (err != TIDE_OK) {
        q->disk_bytes -= content.len;
        return;
    }
    q->disk_bytes -= b->file_bytes;
    b->file_bytes = content.len;
    b->file_record_count = b->header.record_count;
    b->is_saved = true;
    tide_list_remove(&q->unsaved, &b->unsaved_node);
}

/* Compresses a batch, and saves it if the disk works. Releases the lock meanwhile. Returns false if
 * there is no memory for that. */
static bool spill_locked(struct tide__queue *q, struct tide__batch *b)
{
    struct tide_buf content = {0};
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(!b->is_saved);
    TIDE_ASSERT(!b->is_spilling);
    tide__batch_close_locked(q, b);
    b->is_spilling = true;
    q->spilling_count++;
    if (b->content.len == 0) {
        tide__queue_unlock(q);
        err = tide__batch_encode(q->options, &b->header, tide_buf_view(&b->body), &content);
        pthread_mutex_lock(&q->lock);
        if (err == TIDE_OK)
            replace_locked(q, &b->content, &content);
        tide_buf_deinit(&content);
    }
    if (err == TIDE_OK && has_disk(q) && tide_clock_mono_ms() >= q->disk_retry_ms)
        save_locked(q, b);
    b->is_spilling = false;
    q->spilling_count--;
    trim_locked(q, b);
    pthread_cond_broadcast(&q->has_spilled);
    return err == TIDE_OK;
}

/* Returns from when on spilling does something for a batch that is not saved, or INT64_MAX. */
static int64_t spillable_at_locked(const struct tide__queue *q, const struct tide__batch *b)
{
    if (b->is_spilling)
        return INT64_MAX;
    if (b->content.len == 0)
        return 0;
    return has_disk(q) ? q->disk_retry_ms : INT64_MAX;
}

/* Returns a batch whose memory can be reduced by spilling it now, or NULL. */
static struct tide__batch *find_spillable_locked(const struct tide__queue *q)
{
    const int64_t now_ms = tide_clock_mono_ms();

    for (struct tide_list_node *node = q->unsaved.first; node != NULL; node = node->next) {
        struct tide__batch *b = unsaved_of(node);

        if (!b->is_open && !b->is_taken && spillable_at_locked(q, b) <= now_ms)
            return b;
    }
    return NULL;
}

/* Frees the memory of a batch that has shrunk since it was saved. Its file has the same records,
 * and some that will now be sent twice. Returns false if there is no such batch. */
static bool revert_one_locked(struct tide__queue *q)
{
    for (struct tide_list_node *node = q->unsaved.first; node != NULL; node = node->next) {
        struct tide__batch *b = unsaved_of(node);

        if (b->file_bytes == 0 || b->is_taken || b->is_spilling)
            continue;
        tide_list_remove(&q->unsaved, &b->unsaved_node);
        b->is_saved = true;
        b->header.record_count = b->file_record_count;
        trim_locked(q, b);
        return true;
    }
    return false;
}

void tide__queue_make_room_locked(struct tide__queue *q)
{
    while (q->memory_bytes > q->options->buffer_bytes_max) {
        struct tide__batch *b = find_spillable_locked(q);

        if (b != NULL && spill_locked(q, b))
            continue;
        if (b == NULL && q->spilling_count > 0)
            pthread_cond_wait(&q->has_spilled, &q->lock);
        else if (!revert_one_locked(q) && !drop_one_locked(q, SHORT_OF_MEMORY))
            break;
    }
    while (q->batch_count > BATCHES_MAX && drop_one_locked(q, SHORT_OF_BATCHES))
        continue;
}

int64_t tide__spill_due(void *queue)
{
    struct tide__queue *q = queue;
    struct tide__batch *next = NULL;
    int64_t due_ms = INT64_MAX, wait_ms = TIDE_WORKER_IDLE;

    if (tide_worker_stopping(q->spiller))
        return TIDE_WORKER_IDLE;
    pthread_mutex_lock(&q->lock);
    for (struct tide_list_node *node = q->unsaved.first; node != NULL; node = node->next) {
        struct tide__batch *b = unsaved_of(node);
        const int64_t at_ms = tide_max_i64(b->added_ms + TIDE__SPILL_MS, spillable_at_locked(q, b));

        if (at_ms < due_ms) {
            due_ms = at_ms;
            next = b;
        }
    }
    if (next != NULL)
        wait_ms = due_ms - tide_clock_mono_ms();
    if (next != NULL && wait_ms <= 0)
        wait_ms = spill_locked(q, next) ? 0 : DISK_RETRY_MS;
    else if (q->spilling_count > 0) /* That spill may fail, and nobody would tell this thread. */
        wait_ms = tide_min_i64(wait_ms, DISK_RETRY_MS);
    tide__queue_unlock(q);
    return wait_ms;
}

void tide__batches_close(struct tide__queue *q)
{
    struct tide__batch *b;

    pthread_mutex_lock(&q->lock);
    q->disk_retry_ms = 0;
    while ((b = unsaved_of(q->unsaved.first)) != NULL) {
        if (has_disk(q) && spill_locked(q, b) && b->is_saved)
            continue;
        if (b->file_bytes == 0)
            tide__queue_drop_locked(q, b->header.record_count);
        q->disk_bytes -= b->file_bytes;
        b->file_bytes = 0; /* An older file has these records, too, and must stay. */
        tide__batch_remove_locked(q, b);
    }
    while (q->batch_count > 0) {
        b = tide__batch_of(q->fresh.first != NULL ? q->fresh.first : q->backlog.first);
        q->disk_bytes -= b->file_bytes;
        b->file_bytes = 0; /* The file stays for the next process. */
        tide__batch_remove_locked(q, b);
    }
    TIDE_ASSERT(q->memory_bytes == 0);
    TIDE_ASSERT(q->disk_bytes == 0);
    tide__queue_unlock(q);
}
