/* Keeps the newest pushes of a flush for live tail, which may not have seen them yet: blocks do not
 * know when an entry arrived. This is local to a node, and in no digest or checkpoint. */
#include "logingest_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"

/* Twice the longest pause between two polls. Expired pushes are freed by the next flush. */
#define KEEP_MS 10000
#define BYTES_MAX ((size_t)16 << 20)
/* Limits what one flush adds, so that a busy head does not displace all others. */
#define FLUSH_BYTES_MAX (BYTES_MAX / 8)
/* A tail finds the entries in blocks that were less late than this, by their timestamps. */
#define LATE_MS 2000

struct flushed_record {
    struct tide_push_head *head; /* It forgets its records before it is freed. */
    struct tide_push_record *record;
};

static struct flushed *flushed_of(const struct tide_push_head *head)
{
    return &((struct logs *)head->heads)->flushed;
}

/* So there are at most 16,384 records for a poll to go through. */
static size_t cost(const struct tide_push_record *record)
{
    return record->len + 1024;
}

/* Notes that a tail can no longer get a record of a head. */
static void lose_locked(struct tide_push_head *head, const struct tide_push_record *record)
{
    if (record->kind == TIDE_RECORD_PUSH &&
        tide_logs_ms(record->min_ns) <= record->received_ms - LATE_MS &&
        record->received_ms > head->late_lost_ms)
        head->late_lost_ms = record->received_ms;
}

/* Removes the records of a head, which may be NULL, and the first ones while they have expired or
 * take too much. So a tombstone never goes before the pushes that it applies to. */
static void prune_locked(struct flushed *flushed, const struct tide_push_head *head)
{
    const int64_t oldest_ms = tide_clock_wall_ms() - KEEP_MS;
    size_t kept = 0;

    for (size_t i = 0; i < flushed->count; i++) {
        const struct flushed_record item = flushed->records[i];

        TIDE_ASSERT(item.head != NULL);
        if (item.head != head &&
            (kept > 0 || (item.record->received_ms >= oldest_ms && flushed->bytes <= BYTES_MAX))) {
            flushed->records[kept++] = item;
            continue;
        }
        lose_locked(item.head, item.record);
        flushed->bytes -= cost(item.record);
        tide_push_record_unref(item.record);
    }
    TIDE_ASSERT((flushed->bytes == 0) == (kept == 0)); /* Each record has a cost. */
    TIDE_ASSERT(flushed->bytes <= BYTES_MAX);
    flushed->count = kept;
}

void tide__flushed_keep(struct tide_push_head *head, size_t sealed)
{
    struct flushed *flushed = flushed_of(head);
    const int64_t oldest_ms = tide_clock_wall_ms() - KEEP_MS;
    size_t first = sealed;

    TIDE_ASSERT(sealed <= head->count); /* The head has not dropped the flushed records yet. */
    for (size_t bytes = 0; first > 0 && bytes < FLUSH_BYTES_MAX; first--) {
        const struct tide_push_record *record = head->records[first - 1];

        if (record->kind == TIDE_RECORD_PUSH && record->received_ms < oldest_ms)
            break;
        bytes += cost(record);
    }
    pthread_mutex_lock(&flushed->lock);
    if (first < sealed &&
        tide_mem_grow((void **)&flushed->records, &flushed->capacity,
                      flushed->count + head->count - first, sizeof(*flushed->records)) != TIDE_OK)
        first = sealed;
    for (size_t i = 0; i < first; i++)
        lose_locked(head, head->records[i]);
    if (first < sealed) {
        for (size_t i = first; i < head->count; i++) {
            struct tide_push_record *record = head->records[i];

            if (i >= sealed && record->kind == TIDE_RECORD_PUSH)
                continue;
            flushed->records[flushed->count++] =
                (struct flushed_record){head, tide_push_record_ref(record)};
            flushed->bytes += cost(record);
        }
    }
    prune_locked(flushed, NULL);
    pthread_mutex_unlock(&flushed->lock);
}

void tide__flushed_forget(struct tide_push_head *head)
{
    struct flushed *flushed = flushed_of(head);

    pthread_mutex_lock(&flushed->lock);
    prune_locked(flushed, head);
    pthread_mutex_unlock(&flushed->lock);
}

enum tide_err tide__flushed_take(const struct tide_push_head *head,
                                 const struct tide_push_filter *filter,
                                 struct tide_push_snapshot *snapshot)
{
    struct flushed *flushed = flushed_of(head);
    size_t capacity = snapshot->count;
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&flushed->lock);
    for (size_t i = 0; err == TIDE_OK && i < flushed->count; i++) {
        const struct flushed_record item = flushed->records[i];

        if (item.head != head || !tide_push_record_is_selected(item.record, filter))
            continue;
        err = tide_mem_grow((void **)&snapshot->records, &capacity, snapshot->count + 1,
                            sizeof(struct tide_push_record *));
        if (err == TIDE_OK)
            snapshot->records[snapshot->count++] = tide_push_record_ref(item.record);
    }
    pthread_mutex_unlock(&flushed->lock);
    return err;
}

bool tide__flushed_has_lost(const struct tide_push_head *head, int64_t received_from_ms)
{
    struct flushed *flushed = flushed_of(head);
    bool has_lost;

    pthread_mutex_lock(&flushed->lock);
    has_lost = head->late_lost_ms >= received_from_ms;
    pthread_mutex_unlock(&flushed->lock);
    return has_lost;
}
