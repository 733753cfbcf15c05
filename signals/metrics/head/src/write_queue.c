#include "head_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* A larger chunk stays on the heap. Only a histogram with very many buckets can make one. */
#define CHUNK_BYTES_MAX ((size_t)1 << 20)
/* A batch ends with the chunk that reaches this size. */
#define BATCH_BYTES ((size_t)256 << 10)
#define ALIGNMENT 8u
static_assert(BATCH_BYTES + CHUNK_BYTES_MAX +
                      TIDE_KNOB_MAX(head_mapping_batch_chunks) * ALIGNMENT <=
                  TIDE__EXTENT_BYTES_MAX,
              "a batch is one extent");

/* ---- Extents ---- */

bool tide__mapping_release(struct tide_head *head, const void *memory)
{
    struct tide__extent *extent = tide__extent_of(&head->mapping, memory);

    if (extent == NULL)
        return false;
    TIDE_ASSERT(extent->chunks > 0);
    if (--extent->chunks == 0)
        tide__chunk_file_release(head->options.chunk_file, extent);
    return true;
}

/* Inserts an extent, for which there is room. Removes the released ones first, because it may have
 * their address. */
static void extent_add(struct tide__mapping *mapping, const struct tide__extent *extent)
{
    size_t kept = 0, at;

    for (size_t i = 0; i < mapping->extent_count; i++)
        if (mapping->extents[i].chunks > 0)
            mapping->extents[kept++] = mapping->extents[i];
    mapping->extent_count = kept;
    at = tide__extent_from(mapping, (uintptr_t)extent->memory);
    memmove(&mapping->extents[at + 1], &mapping->extents[at], (kept - at) * sizeof(*extent));
    mapping->extents[at] = *extent;
    mapping->extent_count++;
}

void tide_head_verify(struct tide_head *head)
{
    const struct tide__mapping *mapping = &head->mapping;

    for (uintptr_t next = 0; next != UINTPTR_MAX;) {
        size_t at;

        tide__head_lock_read(head);
        at = tide__extent_from(mapping, next);
        next = UINTPTR_MAX;
        if (at < mapping->extent_count) {
            if (mapping->extents[at].chunks > 0)
                tide__extent_verify(&mapping->extents[at]);
            next = (uintptr_t)mapping->extents[at].memory + mapping->extents[at].bytes;
        }
        tide__head_unlock(head);
    }
}

/* ---- Finding a queued chunk ---- */

/* These return where the head points to a chunk, or NULL if the chunk was freed. If another one has
 * its address and size now, they find that one, which can be mapped just as well. */

static void *slab_pointer(const struct tide__slab_pool *slab_pool, const struct tide__pending *p)
{
    struct tide__slab *slab = p->id < slab_pool->slab_count ? &slab_pool->slabs[p->id] : NULL;

    if (slab == NULL || slab->memory != p->memory || slab->bytes != p->bytes)
        return NULL;
    return slab->partition->slab == p->id ? NULL : &slab->memory; /* The newest still grows. */
}

static void *ooo_pointer(const struct tide_head *head, const struct tide__pending *p)
{
    const struct tide__ooo *ooo = tide__ooo_at(&head->ooo, p->id);

    for (size_t i = ooo == NULL ? 0 : ooo->chunk_count; i-- > 0;)
        if (ooo->chunks[i] == p->memory)
            return tide__ooo_chunk_bytes(ooo->chunks[i]) == p->bytes ? &ooo->chunks[i] : NULL;
    return NULL;
}

static void *histogram_pointer(const struct tide_head *head, const struct tide__pending *p)
{
    const struct tide__histograms *series = tide__histograms_find(&head->histograms, p->id);

    for (size_t i = series == NULL ? 0 : series->count; i-- > 0;)
        if (series->chunks[i] == p->memory)
            return tide__histogram_chunk_bytes(series->chunks[i]) == p->bytes ? &series->chunks[i]
                                                                              : NULL;
    return NULL;
}

static void *pointer_to(const struct tide_head *head, const struct tide__slab_pool *slab_pool,
                        const struct tide__pending *p)
{
    if (p->kind == TIDE__KIND_SLAB)
        return slab_pointer(slab_pool, p);
    return p->kind == TIDE__KIND_OOO ? ooo_pointer(head, p) : histogram_pointer(head, p);
}

/* ---- The queue ---- */

static void schedule_if_due(struct tide_head *head)
{
    if (head->mapping.queue.bytes >= tide_knobs.head_mapping_queue_bytes_min &&
        head->mapping.task.run != NULL)
        tide__chunk_file_schedule(head->options.chunk_file, &head->mapping.task);
}

static void push(struct tide__map_queue *queue, struct tide__pending pending)
{
    if (tide_mem_grow((void **)&queue->items, &queue->capacity, queue->count + 1,
                      sizeof(*queue->items)) != TIDE_OK)
        return;
    queue->items[queue->count++] = pending;
    queue->bytes += pending.bytes;
}

static void enqueue(struct tide_head *head, struct tide__map_queue *queue, enum tide__kind kind,
                    uint32_t id, void *memory, size_t bytes)
{
    if (head->options.chunk_file == NULL || bytes > CHUNK_BYTES_MAX)
        return;
    push(queue, (struct tide__pending){memory, id, bytes & 0x3fffffff, kind & 3});
    if (queue == &head->mapping.queue)
        schedule_if_due(head);
}

void tide__map_later(struct tide_head *head, enum tide__kind kind, uint32_t id, void *memory,
                     size_t bytes)
{
    enqueue(head, &head->mapping.queue, kind, id, memory, bytes);
}

void tide__map_slab_later(struct tide_head *head, const struct tide__slab_pool *slab_pool,
                          struct tide__map_queue *queue)
{
    const uint32_t number = slab_pool->filled;

    if (number != 0)
        enqueue(head, queue, TIDE__KIND_SLAB, number, slab_pool->slabs[number].memory,
                slab_pool->slabs[number].bytes);
}

enum tide_err tide__unmap_slab(struct tide_head *head, uint32_t number)
{
    struct tide__slab *slab = &head->slab_pool.slabs[number];
    uint8_t *copy;

    if (!tide__is_mapped(&head->mapping, slab->memory))
        return TIDE_OK;
    copy = tide__head_reserve_deferred(head, 1) == TIDE_OK ? tide_mem_alloc(slab->bytes) : NULL;
    if (copy == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide__extent_verify(tide__extent_of(&head->mapping, slab->memory));
    memcpy(copy, slab->memory, slab->bytes);
    tide__head_defer_free_chunk(head, slab->memory, slab->bytes, &head->slab_pool.mapped);
    slab->memory = copy;
    tide__map_later(head, TIDE__KIND_SLAB, number, copy, slab->bytes);
    return TIDE_OK;
}

static void queue_deinit(struct tide__map_queue *queue)
{
    tide_mem_free(queue->items);
    *queue = (struct tide__map_queue){0};
}

void tide__map_queue_adopt(struct tide_head *head, struct tide__map_queue *queue)
{
    for (size_t i = 0; i < queue->count; i++)
        push(&head->mapping.queue, queue->items[i]);
    queue_deinit(queue);
    schedule_if_due(head);
}

void tide__map_queue_prune(struct tide_head *head)
{
    struct tide__map_queue *queue = &head->mapping.queue;
    size_t kept = 0;

    for (size_t i = 0; i < queue->count; i++) {
        if (pointer_to(head, &head->slab_pool, &queue->items[i]) != NULL)
            queue->items[kept++] = queue->items[i];
        else
            queue->bytes -= queue->items[i].bytes;
    }
    queue->count = kept;
    if (kept == 0)
        queue_deinit(queue);
}

/* ---- Batches ---- */

/* Chunks that were taken from a queue, and copies of them: the originals may be freed while the
 * batch is being written. */
struct batch {
    struct tide__pending chunks[TIDE_KNOB_MAX(head_mapping_batch_chunks)];
    size_t count;
    struct tide_buf bytes;
};

static size_t aligned(size_t bytes)
{
    return (bytes + ALIGNMENT - 1) / ALIGNMENT * ALIGNMENT;
}

/* Takes chunks from the end of the queue, so that no others have to move. */
static void take_locked(const struct tide_head *head, const struct tide__slab_pool *slab_pool,
                        struct tide__map_queue *queue, struct batch *batch)
{
    static const uint8_t padding[ALIGNMENT] = {0};
    size_t first = queue->count, bytes = 0;

    while (first > 0 && bytes < BATCH_BYTES &&
           queue->count - first < tide_knobs.head_mapping_batch_chunks)
        bytes += queue->items[--first].bytes;
    (void)tide_buf_reserve(&batch->bytes, bytes + (queue->count - first) * ALIGNMENT);
    for (size_t i = first; i < queue->count; i++) {
        const struct tide__pending *p = &queue->items[i];

        if (pointer_to(head, slab_pool, p) == NULL) {
            TIDE_CODE_PROBE("head: a queued chunk is gone before it is mapped");
            continue;
        }
        batch->chunks[batch->count++] = *p;
        tide_buf_add(&batch->bytes, p->memory, p->bytes);
        tide_buf_add(&batch->bytes, padding, aligned(p->bytes) - p->bytes);
    }
    queue->count = first;
    queue->bytes -= bytes;
    if (first == 0)
        queue_deinit(queue);
}

/* Replaces the chunks of a batch that still exist by their copies in the extent, which belongs to
 * the head then. Errors: TIDE_ERR_NO_MEMORY, and the extent is released. */
static enum tide_err replace_locked(struct tide_head *head, struct tide__slab_pool *slab_pool,
                                    const struct batch *batch, struct tide__extent extent)
{
    struct tide__mapping *mapping = &head->mapping;
    uint64_t *const mapped_bytes[] = {[TIDE__KIND_SLAB] = &slab_pool->mapped,
                                      [TIDE__KIND_OOO] = &head->ooo.mapped,
                                      [TIDE__KIND_HISTOGRAMS] = &head->histograms.mapped};
    size_t offset = 0;
    enum tide_err err = tide_mem_grow((void **)&mapping->extents, &mapping->extent_capacity,
                                      mapping->extent_count + 1, sizeof(extent));

    if (err == TIDE_OK)
        err = tide__head_reserve_deferred(head, batch->count);
    for (size_t i = 0; err == TIDE_OK && i < batch->count; i++) {
        const struct tide__pending *p = &batch->chunks[i];
        void *pointer = pointer_to(head, slab_pool, p), *mapped = extent.memory + offset;

        /* The chunk may have changed, or its address been used again, meanwhile. */
        if (pointer != NULL && memcmp(p->memory, batch->bytes.ptr + offset, p->bytes) == 0) {
            memcpy(pointer, &mapped, sizeof(mapped));
            tide__head_defer_free(head, p->memory);
            *mapped_bytes[p->kind] += p->bytes;
            extent.chunks++;
        }
        offset += aligned(p->bytes);
    }
    if (extent.chunks > 0)
        extent_add(mapping, &extent);
    else
        tide__chunk_file_release(head->options.chunk_file, &extent);
    return err;
}

enum tide_err tide__map_batch(struct tide_head *head, struct tide__slab_pool *slab_pool,
                              struct tide__map_queue *queue, bool waits)
{
    struct batch batch;
    struct tide__extent extent = {0};
    enum tide_err err;

    batch.count = 0;
    batch.bytes = (struct tide_buf){0};
    tide__head_lock_write(head);
    take_locked(head, slab_pool, queue, &batch);
    tide__head_unlock(head);
    err = tide_buf_ok(&batch.bytes);
    if (err == TIDE_OK && batch.count > 0) {
        TIDE_CODE_PROBE("head: chunks move to the mapped file");
        err = tide__chunk_file_write(head->options.chunk_file, tide_buf_view(&batch.bytes), waits,
                                     &extent);
    }
    tide__head_lock_write(head);
    if (err == TIDE_OK && batch.count > 0)
        err = replace_locked(head, slab_pool, &batch, extent);
    for (size_t i = 0; err != TIDE_OK && i < batch.count; i++)
        push(queue, batch.chunks[i]);
    schedule_if_due(head);
    tide__head_unlock(head);
    tide_buf_deinit(&batch.bytes);
    return err;
}

void tide__map_ahead(struct tide_head *head, struct tide__slab_pool *slab_pool,
                     struct tide__map_queue *queue)
{
    while (queue->bytes >= BATCH_BYTES && !queue->has_failed)
        queue->has_failed = tide__map_batch(head, slab_pool, queue, false) != TIDE_OK;
}

/* ---- Starting and stopping ---- */

static bool run(struct tide__chunk_task *task)
{
    struct tide_head *head = (void *)((char *)task - offsetof(struct tide_head, mapping.task));

    return tide__map_batch(head, &head->slab_pool, &head->mapping.queue, true) == TIDE_OK;
}

void tide__mapping_start(struct tide_head *head)
{
    head->mapping.task.run = run;
    schedule_if_due(head);
}

void tide__mapping_stop(struct tide_head *head)
{
    if (head->options.chunk_file != NULL)
        tide__chunk_file_cancel(head->options.chunk_file, &head->mapping.task);
}

void tide__mapping_deinit(struct tide_head *head)
{
    for (size_t i = 0; i < head->mapping.extent_count; i++)
        if (head->mapping.extents[i].chunks > 0)
            tide__chunk_file_release(head->options.chunk_file, &head->mapping.extents[i]);
    tide_mem_free(head->mapping.extents);
    queue_deinit(&head->mapping.queue);
}
