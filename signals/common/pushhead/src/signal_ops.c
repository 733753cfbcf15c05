/* The operations of a signal on pushes, deletions and flushes. */
#include "pushhead_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/signal/push_start.h"

/* A sequence is at least the push's clock, shifted by this many bits. So sequences also rise past
 * those in restored blocks. Clocks after the year 2107 count as that time. */
#define SEQUENCE_SHIFT 10
#define CLOCK_MS_MAX ((INT64_C(1) << 42) - (INT64_C(1) << 36))
/* A retry is recognized among so many pushes of a shard. Searching them takes a microsecond. */
#define RECENT_PUSHES 2048u
/* The counters of owners are replicated, so they recognize a retry only in the head, among so many
 * records. That takes a cache miss for each. */
#define RECENT_RECORDS 256u
/* A push that is applied later than this after it was sent is being replayed. */
#define REPLAY_MS 60000
/* The same for a push from the WAL archive, behind which a reader always lags. With more, a tail
 * would repeat more lines when a new leader begins the replay again. */
#define ARCHIVE_REPLAY_MS 600000
/* Most deletions that wait in a head for its flush. Each query reads them. */
#define TOMBSTONES_MAX 2500u

/* ---- Pushes ---- */

uint64_t tide_push_heads_bulk_bytes(void *context)
{
    return atomic_load_explicit(&((struct tide_push_heads *)context)->bytes, memory_order_relaxed);
}

struct applier {
    const struct tide_record_format *format;
    struct tide_shard *shard;
    struct tide_push_header push; /* From `decode`. */
    size_t push_count;
    uint64_t recent_hashes[RECENT_PUSHES]; /* A ring. Not replicated. */
};

/* Returns whether a push equals a recent one. This only feeds statistics: the push is stored all
 * the same, and readers remove duplicates item by item. */
static bool is_retry(struct applier *applier, struct tide_slice push)
{
    const uint64_t hash = tide_push_hash(push);

    for (size_t i = 0; i < applier->push_count && i < RECENT_PUSHES; i++)
        if (applier->recent_hashes[i] == hash)
            return true;
    applier->recent_hashes[applier->push_count++ % RECENT_PUSHES] = hash;
    return false;
}

enum tide_err tide_push_head_applier_new(void *context, struct tide_shard *shard, void **out)
{
    struct applier *applier = tide_mem_new(sizeof(*applier));

    if (applier == NULL)
        return TIDE_ERR_NO_MEMORY;
    applier->format = ((const struct tide_push_heads *)context)->format;
    applier->shard = shard;
    *out = applier;
    return TIDE_OK;
}

enum tide_err tide_push_head_decode(void *context, struct tide_apply *apply)
{
    struct applier *applier = context;

    if (!applier->format->read(apply->push, &applier->push))
        return TIDE_ERR_CORRUPT;
    apply->tenant = applier->push.tenant;
    apply->keys = applier->push.keys;
    return TIDE_OK;
}

bool tide_push_head_is_retry(const void *applier, const struct tide_push_head *head,
                             const struct tide_apply *apply)
{
    const struct tide_push_header *header = &((const struct applier *)applier)->push;
    const struct tide_slice push = apply->push;
    /* A replay begins again with each leader, so it may repeat any push. */
    const size_t back_max = apply->was_rolled_back ? SIZE_MAX : RECENT_RECORDS;

    /* No lock: only the applier changes the list. */
    for (size_t back = 1; back <= head->count && back <= back_max; back++) {
        const struct tide_push_record *record = head->records[head->count - back];

        if (record->items == header->items && record->min_ns == header->min_ns &&
            record->max_ns == header->max_ns && record->kind == TIDE_RECORD_PUSH &&
            record->len == push.len &&
            tide_push_hash(tide_push_record_bytes(record)) == tide_push_hash(push))
            return true;
    }
    return false;
}

enum tide_err tide_push_head_apply(void *context, void *to, struct tide_apply *apply)
{
    struct applier *applier = context;
    const struct tide_push_header *push = &applier->push;
    const int64_t clock_ms = push->clock_ms < 0              ? 0
                             : push->clock_ms > CLOCK_MS_MAX ? CLOCK_MS_MAX
                                                             : push->clock_ms;
    const uint64_t by_clock = (uint64_t)clock_ms << SEQUENCE_SHIFT;
    const int64_t now_ms = tide_clock_wall_ms();
    const int64_t late_ms = apply->is_replayed ? ARCHIVE_REPLAY_MS : REPLAY_MS;
    const struct tide_push_bounds bounds =
        tide_shard_bounds(applier->shard, applier->format->signal, push->tenant, clock_ms);
    struct tide_push_head *head = to;
    struct tide_push_record *record;

    /* The push reaches a head of its own signal and tenant. */
    TIDE_ASSERT(head->heads->format == applier->format);
    TIDE_ASSERT_SLOW(tide_slice_eq(head->tenant, push->tenant));
    if (push->items == 0)
        return TIDE_OK;
    record = tide__record_of_push(apply->push, push);
    if (record == NULL)
        return TIDE_ERR_NO_MEMORY;
    apply->newest_ms = push->max_ns / TIDE_NS_PER_MS;
    if (applier->format->signal == TIDE_SIGNAL_LOGS &&
        apply->newest_ms >= clock_ms - TIDE_ARRIVALS_DELAY_MS_MAX)
        apply->arrival = TIDE_ARRIVAL_LINES;
    apply->earliest_ms = apply->oldest_ms = push->min_ns / TIDE_NS_PER_MS;
    apply->clock_ms = clock_ms;
    if (is_retry(applier, apply->push))
        apply->result.duplicate_count = (uint32_t)push->items;
    record->sequence = by_clock > head->last_sequence ? by_clock : head->last_sequence + 1;
    record->received_ms = now_ms < clock_ms + late_ms ? now_ms : clock_ms + late_ms;
    return tide__push_head_append(head, record, bounds.sealed_ms != INT64_MIN);
}

/* ---- Heads ---- */

void tide_push_head_usage(void *context, struct tide_head_usage *out)
{
    struct tide_push_head *head = context;

    pthread_mutex_lock(&head->lock);
    *out = (struct tide_head_usage){.items = head->items, .bytes = head->bytes};
    pthread_mutex_unlock(&head->lock);
}

bool tide_push_head_is_empty(void *head, bool keeps_metadata, bool keeps_exemplars)
{
    (void)keeps_metadata, (void)keeps_exemplars;
    return ((struct tide_push_head *)head)->count == 0;
}

bool tide_push_head_count_before(void *context, int64_t before_ms, bool exact, uint64_t *items)
{
    struct tide_push_head *head = context;

    (void)exact;
    *items = 0;
    pthread_mutex_lock(&head->lock);
    for (size_t i = 0; i < head->count; i++)
        *items +=
            head->records[i]->min_ns / TIDE_NS_PER_MS < before_ms ? head->records[i]->items : 0;
    pthread_mutex_unlock(&head->lock);
    return *items > 0;
}

/* ---- Retention and deletion ---- */

static bool is_expired(const struct tide_push_record *record, const void *before_ms)
{
    return record->kind == TIDE_RECORD_PUSH &&
           record->max_ns / TIDE_NS_PER_MS < *(const int64_t *)before_ms;
}

enum tide_err tide_push_head_truncate(void *head, int64_t before_ms)
{
    tide__push_head_drop(head, is_expired, &before_ms);
    return TIDE_OK;
}

enum tide_err tide_push_head_delete_step(void *context, const struct tide_deletion *deletion)
{
    struct tide_push_head *head = context;
    struct tide_push_record *record;

    if (!deletion->items || head->count == 0)
        return TIDE_OK;
    record = tide__record_of_tombstone(deletion->tombstone);
    if (record == NULL)
        return TIDE_ERR_NO_MEMORY;
    record->sequence = head->last_sequence + 1;
    /* A flush that has begun may miss it. The catalog has a tombstone for the blocks of that. */
    return tide__push_head_append(head, record, false);
}

bool tide_push_head_has_items(void *context, const struct tide_tombstone *tombstone)
{
    struct tide_push_head *head = context;
    bool has = false;

    pthread_mutex_lock(&head->lock);
    for (size_t i = 0; !has && i < head->count; i++) {
        const struct tide_push_record *record = head->records[i];

        has = record->kind == TIDE_RECORD_PUSH &&
              record->min_ns / TIDE_NS_PER_MS <= tombstone->max_ms &&
              record->max_ns / TIDE_NS_PER_MS >= tombstone->min_ms;
    }
    pthread_mutex_unlock(&head->lock);
    return has;
}

enum tide_err tide_push_head_delete_plan(void *context, const struct tide_tombstone *tombstone,
                                         const struct tide_deletion_sink *sink)
{
    struct tide_push_head *head = context;
    bool is_full;

    pthread_mutex_lock(&head->lock);
    is_full = head->tombstone_count >= TOMBSTONES_MAX;
    pthread_mutex_unlock(&head->lock);
    if (is_full)
        return TIDE_ERR_LIMIT;
    /* With regular expressions, the last step leaves heads out. Here they cost the applier nothing.
     */
    if (!tide_tombstone_has_regex(tombstone))
        return TIDE_OK;
    return sink->step(
        sink->context,
        &(struct tide_deletion){.tombstone = tombstone, .items = true, .keys = TIDE_KEYS_ALL});
}

/* ---- Flushes ---- */

static bool is_sealed(const struct tide_push_record *record, const void *deferred_sequence)
{
    const uint64_t end = *(const uint64_t *)deferred_sequence;

    return end == 0 || record->sequence < end;
}

static size_t sealed_count(struct tide_push_record *const *records, size_t count,
                           uint64_t deferred_sequence)
{
    size_t sealed = 0;

    while (sealed < count && is_sealed(records[sealed], &deferred_sequence))
        sealed++;
    return sealed;
}

enum tide_err tide_push_head_flush(struct tide_push_head *head, const struct tide_flush *flush,
                                   tide_push_write_fn write, struct tide_diag *diag)
{
    struct tide_push_snapshot all, sealed;
    uint64_t bytes = 0;
    enum tide_err err = tide_push_snapshot_take(head, NULL, &all);

    TIDE_ASSERT(flush->cut_ms == INT64_MAX); /* The heads of a bulk signal are flushed whole. */
    sealed = all;
    sealed.count = sealed_count(all.records, all.count, all.deferred_sequence);
    /* `write` relies on this. */
    TIDE_ASSERT(sealed.count == 0 || sealed.records[0]->kind == TIDE_RECORD_PUSH);
    for (size_t i = 0; i < sealed.count; i++)
        bytes += sealed.records[i]->weight;
    if (bytes >= tide_knobs.flush_serial_bytes)
        pthread_mutex_lock(flush->large);
    if (sealed.count > 0)
        err = write(head, &sealed, flush, diag);
    if (bytes >= tide_knobs.flush_serial_bytes)
        pthread_mutex_unlock(flush->large);
    tide_push_snapshot_deinit(&all);
    return err;
}

size_t tide_push_head_sealed_count(const struct tide_push_head *head)
{
    return sealed_count(head->records, head->count, head->deferred_sequence);
}

enum tide_err tide_push_head_flush_commit(void *context, const struct tide_flush_commit *commit)
{
    struct tide_push_head *head = context;
    const uint64_t items = head->items;

    (void)commit;
    tide__push_head_drop(head, is_sealed, &head->deferred_sequence);
    atomic_fetch_add_explicit(&head->heads->flushed_items, items - head->items,
                              memory_order_relaxed);
    return TIDE_OK;
}

void tide_push_head_unseal(void *context)
{
    struct tide_push_head *head = context;

    pthread_mutex_lock(&head->lock);
    head->deferred_sequence = 0;
    pthread_mutex_unlock(&head->lock);
}
