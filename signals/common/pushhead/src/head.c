/* The list of records, and snapshots of it. */
#include "pushhead_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

/* Adds a record to the totals, or subtracts it if sign is -1. */
static void count_locked(struct tide_push_head *head, const struct tide_push_record *record,
                         int sign)
{
    const uint64_t factor = (uint64_t)(int64_t)sign;
    const uint64_t bytes = factor * record->weight;

    TIDE_ASSERT(sign > 0 || head->bytes >= record->weight); /* Only counted records leave. */
    TIDE_ASSERT(sign > 0 || head->items >= record->items);
    head->bytes += bytes;
    head->items += factor * record->items;
    head->tombstone_count += record->kind == TIDE_RECORD_TOMBSTONE ? (size_t)factor : 0;
    atomic_fetch_add_explicit(&head->heads->bytes, bytes, memory_order_relaxed);
    atomic_fetch_add_explicit(&head->heads->items, factor * record->items, memory_order_relaxed);
}

void tide_push_head_init(struct tide_push_head *head, const struct tide_head_spec *spec)
{
    *head = (struct tide_push_head){.heads = spec->context, .tenant = spec->tenant};
    pthread_mutex_init(&head->lock, NULL);
    tide_changes_init(&head->changes);
}

void tide_push_head_deinit(struct tide_push_head *head)
{
    for (size_t i = 0; i < head->count; i++) {
        count_locked(head, head->records[i], -1);
        tide_push_record_unref(head->records[i]);
    }
    TIDE_ASSERT(head->bytes == 0); /* A rest would count towards the memory limit forever. */
    TIDE_ASSERT(head->items == 0);
    tide_mem_free(head->records);
    tide_changes_deinit(&head->changes);
    pthread_mutex_destroy(&head->lock);
}

enum tide_err tide__push_head_append(struct tide_push_head *head, struct tide_push_record *record,
                                     bool deferred)
{
    enum tide_err err;

    TIDE_ASSERT(record->sequence > head->last_sequence);
    TIDE_ASSERT(record->kind == TIDE_RECORD_PUSH || head->count > 0);
    /* Empty pushes are not kept: a checkpoint with one could not be read. */
    TIDE_ASSERT((record->items > 0) == (record->kind == TIDE_RECORD_PUSH));
    pthread_mutex_lock(&head->lock);
    err = tide_mem_grow((void **)&head->records, &head->capacity, head->count + 1,
                        sizeof(struct tide_push_record *));
    if (err == TIDE_OK) {
        head->records[head->count++] = record;
        head->last_sequence = record->sequence;
        if (deferred && head->deferred_sequence == 0)
            head->deferred_sequence = record->sequence;
        count_locked(head, record, 1);
        if (record->min_ns <= record->max_ns)
            tide_changes_mark(&head->changes, record->min_ns / TIDE_NS_PER_MS,
                              record->max_ns / TIDE_NS_PER_MS);
    }
    pthread_mutex_unlock(&head->lock);
    if (err != TIDE_OK)
        tide_push_record_unref(record);
    return err;
}

void tide__push_head_drop(struct tide_push_head *head,
                          bool (*drops)(const struct tide_push_record *record, const void *context),
                          const void *context)
{
    size_t kept = 0;

    pthread_mutex_lock(&head->lock);
    for (size_t i = 0; i < head->count; i++) {
        struct tide_push_record *record = head->records[i];

        if (!drops(record, context) && (record->kind == TIDE_RECORD_PUSH || kept > 0)) {
            head->records[kept++] = record;
            continue;
        }
        count_locked(head, record, -1);
        tide_push_record_unref(record);
    }
    TIDE_ASSERT(head->tombstone_count <= kept);
    TIDE_ASSERT((head->bytes == 0) == (kept == 0)); /* Flushes are triggered by the bytes. */
    head->generation += kept < head->count;
    head->count = kept;
    if (kept == 0) { /* An idle tenant keeps its head for as long as it has blocks. */
        tide_mem_free(head->records);
        head->records = NULL;
        head->capacity = 0;
    }
    pthread_mutex_unlock(&head->lock);
}

void tide_push_head_invalidate(void *context, int64_t min_ms, int64_t max_ms)
{
    struct tide_push_head *head = context;

    pthread_mutex_lock(&head->lock);
    tide_changes_mark(&head->changes, min_ms, max_ms);
    pthread_mutex_unlock(&head->lock);
}

/* ---- Snapshots ---- */

enum tide_err tide_push_snapshot_take(struct tide_push_head *head,
                                      const struct tide_push_filter *filter,
                                      struct tide_push_snapshot *out)
{
    pthread_mutex_lock(&head->lock);
    *out = (struct tide_push_snapshot){
        .records = tide_mem_array(head->count, sizeof(struct tide_push_record *)),
        .last_sequence = head->last_sequence,
        .deferred_sequence = head->deferred_sequence,
        .generation = head->generation};
    for (size_t i = 0; out->records != NULL && i < head->count; i++) {
        if (filter == NULL || tide_push_record_is_selected(head->records[i], filter))
            out->records[out->count++] = tide_push_record_ref(head->records[i]);
    }
    pthread_mutex_unlock(&head->lock);
    return out->records == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

void tide_push_snapshot_deinit(struct tide_push_snapshot *snapshot)
{
    for (size_t i = 0; i < snapshot->count; i++)
        tide_push_record_unref(snapshot->records[i]);
    tide_mem_free(snapshot->records);
    *snapshot = (struct tide_push_snapshot){.records = NULL};
}
