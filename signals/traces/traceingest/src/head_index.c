/* Finds the pushes of a trace in a head, and lists the head's operations. Records are known by
 * their positions, which stay the same within a generation. */
#include "traceingest_private.h"

#include "tide/base/assert.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"

#define SLOTS_MIN 256u
/* Once the operations take this much, those of later pushes are decoded for each query. */
#define OPERATIONS_BYTES_MAX ((size_t)256 << 10)

/* A fragment. Entries are numbered from 1. */
struct entry {
    struct tide_trace_id id;
    uint32_t record;
    uint32_t previous;           /* The entry before it with the same id, or 0. */
    _Atomic uint32_t absent_tag; /* Set under the read lock. Relaxed: it orders nothing. */
};

struct head_index {
    atomic_uint refs;
    uint64_t generation;

    pthread_rwlock_t ids_lock; /* A leaf. Guards the fields up to the blank line. */
    size_t id_records;         /* How many records have been added. */
    struct entry *entries;
    size_t count, capacity;
    uint32_t *slots;             /* The last entry of each id, or 0. Linear probing. */
    size_t slot_count, id_count; /* The first is a power of two, and at least twice the second. */
    struct tide_traces_filter **filters; /* For each added record; NULL until a query builds it. */
    size_t filter_capacity;
    uint64_t tag_digest;
    uint32_t tag;

    pthread_mutex_t operations_lock; /* A leaf. Guards the rest. */
    size_t operation_records;
    struct tide_map operations; /* The keys are the service, the name and the kind. */
    size_t operation_bytes;
    struct tide_buf key;
};

void tide__head_index_unref(struct head_index *index)
{
    unsigned before;

    if (index == NULL)
        return;
    /* acq_rel: the thread that drops the last reference comes after all others. */
    before = atomic_fetch_sub_explicit(&index->refs, 1, memory_order_acq_rel);
    TIDE_ASSERT(before > 0); /* Else a reference was dropped twice. */
    if (before > 1)
        return;
    for (size_t i = 0; i < index->id_records; i++)
        tide_mem_free(index->filters[i]);
    tide_mem_free(index->filters);
    tide_mem_free(index->entries);
    tide_mem_free(index->slots);
    tide_map_clear(&index->operations, tide_mem_free);
    tide_buf_deinit(&index->key);
    pthread_rwlock_destroy(&index->ids_lock);
    pthread_mutex_destroy(&index->operations_lock);
    tide_mem_free(index);
}

static struct head_index *index_ref(struct head_index *index)
{
    atomic_fetch_add_explicit(&index->refs, 1, memory_order_relaxed);
    return index;
}

struct head_index *tide__head_index_get(struct trace_head *head,
                                        const struct tide_push_snapshot *snapshot)
{
    struct head_index *index, *old = NULL;

    pthread_mutex_lock(&head->pushes.lock);
    TIDE_ASSERT(snapshot->generation <= head->pushes.generation); /* It is of this head. */
    if (head->index != NULL && head->index->generation == snapshot->generation) {
        index = index_ref(head->index);
    } else if ((index = tide_mem_new(sizeof(*index))) != NULL) {
        atomic_init(&index->refs, 1);
        index->generation = snapshot->generation;
        pthread_rwlock_init(&index->ids_lock, NULL);
        pthread_mutex_init(&index->operations_lock, NULL);
        if (snapshot->generation == head->pushes.generation) {
            old = head->index;
            head->index = index_ref(index);
        }
    }
    pthread_mutex_unlock(&head->pushes.lock);
    tide__head_index_unref(old);
    return index;
}

void tide__head_index_drop(struct trace_head *head)
{
    struct head_index *index;

    pthread_mutex_lock(&head->pushes.lock);
    index = head->index;
    head->index = NULL;
    pthread_mutex_unlock(&head->pushes.lock);
    tide__head_index_unref(index);
}

/* ---- Trace ids ---- */

/* Returns the slot that has the id, or the empty one that would. */
static uint32_t *slot_of(const struct head_index *index, struct tide_trace_id id)
{
    size_t at = (size_t)tide_hash_keyed(TIDE_MAP_KEY(id));

    for (;; at++) {
        uint32_t *slot = &index->slots[at & (index->slot_count - 1)];

        if (*slot == 0 || tide_trace_id_eq(index->entries[*slot - 1].id, id))
            return slot;
    }
}

/* Makes room for that many more entries. */
static enum tide_err reserve(struct head_index *index, size_t more)
{
    size_t slot_count = index->slot_count == 0 ? SLOTS_MIN : index->slot_count;
    uint32_t *slots;

    if (index->count + more >= UINT32_MAX ||
        tide_mem_grow((void **)&index->entries, &index->capacity, index->count + more,
                      sizeof(*index->entries)) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    while (slot_count < 2 * (index->id_count + more))
        slot_count *= 2;
    if (slot_count == index->slot_count)
        return TIDE_OK;
    slots = tide_mem_array(slot_count, sizeof(*slots));
    if (slots == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_mem_free(index->slots);
    index->slots = slots;
    index->slot_count = slot_count;
    for (uint32_t i = 0; i < index->count; i++)
        *slot_of(index, index->entries[i].id) = i + 1;
    return TIDE_OK;
}

static enum tide_err add_ids(struct head_index *index, const struct tide_push_record *record)
{
    struct tide_traces_table table = tide__push_of(record).table;
    struct tide_trace_fragment fragment;
    const enum tide_err err = reserve(index, table.fragment_count);

    for (uint32_t i = 0;
         err == TIDE_OK && i < table.fragment_count && tide_traces_table_next(&table, &fragment);
         i++) {
        uint32_t *slot = slot_of(index, fragment.id);

        index->entries[index->count++] =
            (struct entry){fragment.id, (uint32_t)index->id_records, *slot, 0};
        index->id_count += *slot == 0;
        *slot = (uint32_t)index->count;
    }
    TIDE_ASSERT(2 * index->id_count <= index->slot_count); /* Probing needs free slots to end. */
    return err;
}

enum tide_err tide__head_index_add_ids(struct head_index *index,
                                       const struct tide_push_snapshot *snapshot)
{
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(snapshot->generation == index->generation); /* Else positions have moved. */
    pthread_rwlock_wrlock(&index->ids_lock);
    while (err == TIDE_OK && index->id_records < snapshot->count) {
        err = tide_mem_grow((void **)&index->filters, &index->filter_capacity, snapshot->count,
                            sizeof(struct tide_traces_filter *));
        if (err == TIDE_OK && snapshot->records[index->id_records]->kind == TIDE_RECORD_PUSH)
            err = add_ids(index, snapshot->records[index->id_records]);
        if (err == TIDE_OK)
            index->filters[index->id_records++] = NULL;
    }
    pthread_rwlock_unlock(&index->ids_lock);
    return err;
}

enum tide_err tide__head_index_find(struct head_index *index,
                                    const struct tide_push_snapshot *snapshot,
                                    struct tide_trace_id id,
                                    enum tide_err (*visit)(void *, uint32_t), void *context)
{
    enum tide_err err = TIDE_OK;

    if (snapshot->count == 0)
        return TIDE_OK;
    pthread_rwlock_rdlock(&index->ids_lock);
    TIDE_ASSERT(index->id_records >= snapshot->count); /* Else fragments would be missed. */
    for (uint32_t n = *slot_of(index, id); err == TIDE_OK && n != 0;
         n = index->entries[n - 1].previous)
        if (index->entries[n - 1].record < snapshot->count) /* Later queries have added more. */
            err = visit(context, index->entries[n - 1].record);
    pthread_rwlock_unlock(&index->ids_lock);
    return err;
}

/* ---- What scans have learned ---- */

uint32_t tide__head_index_tag(struct head_index *index, uint64_t digest)
{
    uint32_t tag;

    pthread_rwlock_wrlock(&index->ids_lock);
    if (index->tag == 0 || index->tag_digest != digest) {
        index->tag++;
        index->tag_digest = digest;
    }
    tag = index->tag;
    pthread_rwlock_unlock(&index->ids_lock);
    return tag;
}

void tide__head_index_set_absent(struct head_index *index, struct tide_trace_id id, uint32_t tag)
{
    pthread_rwlock_rdlock(&index->ids_lock);
    atomic_store_explicit(&index->entries[*slot_of(index, id) - 1].absent_tag, tag,
                          memory_order_relaxed);
    pthread_rwlock_unlock(&index->ids_lock);
}

bool tide__head_index_is_absent(struct head_index *index, struct tide_trace_id id, uint32_t tag)
{
    bool is_absent;

    pthread_rwlock_rdlock(&index->ids_lock);
    is_absent = atomic_load_explicit(&index->entries[*slot_of(index, id) - 1].absent_tag,
                                     memory_order_relaxed) == tag;
    pthread_rwlock_unlock(&index->ids_lock);
    return is_absent;
}

const struct tide_traces_filter *tide__head_index_filter(struct head_index *index, uint32_t record)
{
    const struct tide_traces_filter *filter;

    pthread_rwlock_rdlock(&index->ids_lock);
    TIDE_ASSERT(record < index->id_records); /* The view has added its snapshot. */
    filter = index->filters[record];
    pthread_rwlock_unlock(&index->ids_lock);
    return filter;
}

void tide__head_index_set_filter(struct head_index *index, uint32_t record,
                                 struct tide_traces_filter *filter)
{
    pthread_rwlock_wrlock(&index->ids_lock);
    TIDE_ASSERT(record < index->id_records);
    if (index->filters[record] == NULL)
        index->filters[record] = filter;
    else
        tide_mem_free(filter);
    pthread_rwlock_unlock(&index->ids_lock);
}

/* ---- Operations ---- */

/* Returns TIDE_END if there is no room. */
static enum tide_err add_operation(void *context, const struct tide_span_operation *operation)
{
    struct head_index *index = context;

    tide_buf_reset(&index->key);
    tide_buf_bytes(&index->key, operation->service);
    tide_buf_bytes(&index->key, operation->name);
    tide_buf_byte(&index->key, operation->kind);
    if (index->key.failed)
        return TIDE_ERR_NO_MEMORY;
    if (tide_map_get(&index->operations, tide_buf_view(&index->key)) != NULL)
        return TIDE_OK;
    if (index->operation_bytes + index->key.len > OPERATIONS_BYTES_MAX)
        return TIDE_END;
    if (tide_map_add(&index->operations, tide_buf_view(&index->key),
                     sizeof(struct tide_map_node)) == NULL)
        return TIDE_ERR_NO_MEMORY;
    index->operation_bytes += sizeof(struct tide_map_node) + index->key.len;
    return TIDE_OK;
}

static enum tide_err add_operations_locked(struct head_index *index,
                                           const struct tide_push_snapshot *snapshot,
                                           struct tide_traces_decoder *decoder,
                                           struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    /* Else positions have moved. */
    TIDE_ASSERT(snapshot->count == 0 || snapshot->generation == index->generation);
    while (err == TIDE_OK && index->operation_records < snapshot->count) {
        const struct tide_push_record *record = snapshot->records[index->operation_records];

        if (record->kind == TIDE_RECORD_PUSH &&
            (err = tide_traces_decoder_open(decoder, tide__push_of(record).chunk, diag)) == TIDE_OK)
            err = tide_traces_decoder_operations(decoder, add_operation, index, diag);
        index->operation_records += err == TIDE_OK;
    }
    tide_buf_deinit(&index->key);
    return err == TIDE_END ? TIDE_OK : err;
}

enum tide_err tide__head_index_operations(struct head_index *index,
                                          const struct tide_push_snapshot *snapshot,
                                          struct tide_traces_decoder *decoder,
                                          tide_span_operation_sink sink, void *context,
                                          size_t *covered, struct tide_diag *diag)
{
    struct tide_buf copy = {0};
    struct tide_reader keys;
    enum tide_err err;

    pthread_mutex_lock(&index->operations_lock);
    err = add_operations_locked(index, snapshot, decoder, diag);
    TIDE_MAP_EACH (struct tide_map_node, node, &index->operations)
        tide_buf_slice(&copy, node->key);
    *covered = index->operation_records;
    pthread_mutex_unlock(&index->operations_lock);
    if (err == TIDE_OK)
        err = tide_buf_ok(&copy);
    for (keys = tide_reader(tide_buf_view(&copy)); err == TIDE_OK && keys.rest.len > 0;) {
        struct tide_span_operation operation;

        operation.service = tide_get_bytes(&keys);
        operation.name = tide_get_bytes(&keys);
        operation.kind = tide_get_byte(&keys);
        err = sink(context, &operation);
    }
    tide_buf_deinit(&copy);
    return err;
}
