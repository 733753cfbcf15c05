/* A head is the list of its pushes and deletions, in the order of the Raft log. Nothing in it is
 * decompressed or changed, so readers, flushes and checkpoints all work on snapshots of the list.
 */
#include "logingest_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

/* Adds a record to the totals, or subtracts it if sign is -1. */
static void count_locked(struct log_head *head, const struct record *record, int sign)
{
    const uint64_t factor = (uint64_t)(int64_t)sign;
    const uint64_t bytes = factor * record->weight;

    head->bytes += bytes;
    head->lines += factor * record->lines;
    head->tombstone_count += record->kind == RECORD_TOMBSTONE ? (size_t)factor : 0;
    atomic_fetch_add_explicit(&head->logs->head_bytes, bytes, memory_order_relaxed);
    atomic_fetch_add_explicit(&head->logs->head_lines, factor * record->lines,
                              memory_order_relaxed);
}

enum tide_err tide__log_head_new(const struct tide_head_owner *owner, void **out)
{
    struct log_head *head = tide_mem_new(sizeof(*head));

    if (head == NULL)
        return TIDE_ERR_NO_MEMORY;
    head->logs = owner->context;
    head->tenant = owner->tenant;
    pthread_mutex_init(&head->lock, NULL);
    tide_changes_init(&head->changes);
    *out = head;
    return TIDE_OK;
}

void tide__log_head_free(void *context)
{
    struct log_head *head = context;

    for (size_t i = 0; i < head->count; i++) {
        count_locked(head, head->records[i], -1);
        tide__record_unref(head->records[i]);
    }
    tide_mem_free(head->records);
    tide__flushed_forget(head);
    tide_changes_deinit(&head->changes);
    pthread_mutex_destroy(&head->lock);
    tide_mem_free(head);
}

enum tide_err tide__log_head_append(struct log_head *head, struct record *record, bool deferred)
{
    enum tide_err err;

    TIDE_ASSERT(record->sequence > head->last_sequence);
    TIDE_ASSERT(record->kind == RECORD_PUSH || head->count > 0);
    pthread_mutex_lock(&head->lock);
    err = tide_mem_grow((void **)&head->records, &head->capacity, head->count + 1,
                        sizeof(struct record *));
    if (err == TIDE_OK) {
        head->records[head->count++] = record;
        head->last_sequence = record->sequence;
        if (deferred && head->deferred_sequence == 0)
            head->deferred_sequence = record->sequence;
        count_locked(head, record, 1);
        if (record->min_ns <= record->max_ns)
            tide_changes_mark(&head->changes, tide_logs_ms(record->min_ns),
                              tide_logs_ms(record->max_ns));
    }
    pthread_mutex_unlock(&head->lock);
    if (err != TIDE_OK)
        tide__record_unref(record);
    return err;
}

void tide__log_head_drop(struct log_head *head,
                         bool (*drops)(const struct record *record, const void *context),
                         const void *context)
{
    size_t kept = 0;

    pthread_mutex_lock(&head->lock);
    for (size_t i = 0; i < head->count; i++) {
        struct record *record = head->records[i];

        if (!drops(record, context) && (record->kind == RECORD_PUSH || kept > 0)) {
            head->records[kept++] = record;
            continue;
        }
        count_locked(head, record, -1);
        tide__record_unref(record);
    }
    head->count = kept;
    if (kept == 0) { /* An idle tenant keeps its head for as long as it has blocks. */
        tide_mem_free(head->records);
        head->records = NULL;
        head->capacity = 0;
    }
    pthread_mutex_unlock(&head->lock);
}

void tide__log_head_invalidate(void *context, int64_t min_ms, int64_t max_ms)
{
    struct log_head *head = context;

    pthread_mutex_lock(&head->lock);
    tide_changes_mark(&head->changes, min_ms, max_ms);
    pthread_mutex_unlock(&head->lock);
}

/* ---- Snapshots ---- */

enum tide_err tide__snapshot_take(struct log_head *head, const struct tide_logs_select *select,
                                  struct snapshot *out)
{
    pthread_mutex_lock(&head->lock);
    *out = (struct snapshot){.records = tide_mem_array(head->count, sizeof(struct record *)),
                             .last_sequence = head->last_sequence,
                             .deferred_sequence = head->deferred_sequence};
    for (size_t i = 0; out->records != NULL && i < head->count; i++) {
        if (select == NULL || tide__record_is_selected(head->records[i], select))
            out->records[out->count++] = tide__record_ref(head->records[i]);
    }
    pthread_mutex_unlock(&head->lock);
    return out->records == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

void tide__snapshot_deinit(struct snapshot *snapshot)
{
    for (size_t i = 0; i < snapshot->count; i++)
        tide__record_unref(snapshot->records[i]);
    tide_mem_free(snapshot->records);
    *snapshot = (struct snapshot){.records = NULL};
}

struct filling {
    struct tide_logs_view *view;
    uint32_t shard;
    uint64_t sequence;
};

static void fill_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    const struct filling *filling = context;
    struct tide_tombstone placed = *tombstone;

    placed.shard = filling->shard;
    placed.index = filling->sequence;
    tide_logs_view_add_tombstone(filling->view, &placed);
}

enum tide_err tide__snapshot_fill(const struct snapshot *snapshot, size_t count, uint32_t shard,
                                  struct tide_logs_view *view)
{
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(count <= snapshot->count);
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        const struct record *record = snapshot->records[i];
        struct filling filling = {view, shard, record->sequence};

        if (record->kind == RECORD_TOMBSTONE)
            err = tide_catalog_decode(tide__record_bytes(record),
                                      &(struct tide_catalog_sink){&filling, NULL, fill_tombstone});
        else
            tide_logs_view_add_push(
                view, &(struct tide_logs_head_push){.bytes = tide__record_bytes(record),
                                                    .sequence = record->sequence,
                                                    .min_ns = record->min_ns,
                                                    .max_ns = record->max_ns,
                                                    .shard = shard});
    }
    return err;
}
