#include "slab_pool_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

/* The newest slab of a partition stays on the heap. So from this size on, it is at most one part in
 * SLAB_PARTS of the partition. */
#define SLAB_BYTES_SMALL 4096u
#define SLAB_PARTS 8u

/* Returns the index of the first partition that starts at or after start_ms. */
static size_t lower_bound(const struct tide__store *store, int64_t start_ms)
{
    size_t low = 0, high = store->partition_count;

    TIDE_SEARCH(low, high, mid, store->partitions[mid]->start_ms < start_ms);
    return low;
}

static enum tide_err find_partition(struct tide__store *store, int64_t start_ms,
                                    struct tide__partition **out)
{
    struct tide__partition *partition = store->recent;
    size_t at;
    enum tide_err err;

    if (partition == NULL || partition->start_ms != start_ms) {
        at = lower_bound(store, start_ms);
        if (at == store->partition_count || store->partitions[at]->start_ms != start_ms) {
            err = tide_mem_grow((void **)&store->partitions, &store->partition_capacity,
                                store->partition_count + 1, sizeof(struct tide__partition *));
            if (err != TIDE_OK)
                return err;
            partition = tide_mem_new(sizeof(*partition));
            if (partition == NULL)
                return TIDE_ERR_NO_MEMORY;
            partition->start_ms = start_ms;
            memmove(&store->partitions[at + 1], &store->partitions[at],
                    (store->partition_count - at) * sizeof(struct tide__partition *));
            store->partitions[at] = partition;
            store->partition_count++;
        }
        partition = store->recent = store->partitions[at];
    }
    *out = partition;
    return TIDE_OK;
}

/* Returns the size of the next slab. Slabs grow with the partition, so that a partition with a
 * single old sample takes little memory. */
static size_t slab_bytes(const struct tide__partition *partition, size_t bytes_min)
{
    size_t bytes = TIDE__SLAB_BYTES_MIN;

    while (bytes < SLAB_BYTES_SMALL && bytes < partition->bytes)
        bytes *= 2;
    while (bytes < TIDE__SLAB_BYTES_MAX &&
           (bytes < bytes_min || 2 * bytes <= partition->bytes / SLAB_PARTS))
        bytes *= 2;
    TIDE_ASSERT(bytes >= bytes_min);
    return bytes;
}

static enum tide_err add_slab(struct tide__store *store, struct tide__partition *partition,
                              size_t bytes_min)
{
    const size_t bytes = slab_bytes(partition, bytes_min);
    uint32_t number = store->free;
    struct tide__slab *slab;
    uint8_t *memory;
    enum tide_err err;

    if (number == 0) {
        if (store->slab_count >= TIDE__SLABS_MAX)
            return TIDE_ERR_NO_MEMORY;
        err = tide_mem_grow((void **)&store->slabs, &store->slab_capacity, store->slab_count + 2,
                            sizeof(*store->slabs));
        if (err != TIDE_OK)
            return err;
        if (store->slab_count == 0)
            store->slabs[store->slab_count++] = (struct tide__slab){0};
    }
    memory = tide_mem_alloc(bytes);
    if (memory == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (number == 0)
        number = (uint32_t)store->slab_count++;
    else
        store->free = store->slabs[number].next;
    store->filled = partition->slab;
    slab = &store->slabs[number];
    *slab = (struct tide__slab){.memory = memory,
                                .partition = partition,
                                .next = partition->slab,
                                .bytes = (uint32_t)bytes};
    partition->slab = number;
    partition->used = 0;
    partition->bytes += bytes;
    store->bytes += bytes;
    return TIDE_OK;
}

bool tide__store_accepts(const struct tide__store *store)
{
    return store->free != 0 || store->slab_count < TIDE__SLABS_FILL_MAX;
}

bool tide__store_wants(const struct tide__store *store, int64_t start_ms, uint32_t count)
{
    size_t at;

    if (store->partition_count < TIDE__PARTITIONS_FREE ||
        (store->partition_count < TIDE__PARTITIONS_MAX && count >= TIDE__PARTITION_SAMPLES_MIN))
        return true;
    at = lower_bound(store, start_ms);
    return at < store->partition_count && store->partitions[at]->start_ms == start_ms;
}

/* Returns the space that a chunk takes, rounded up to a multiple of 8. Padding is not
 * initialised. */
static size_t room_of(size_t bytes)
{
    return (sizeof(struct tide__sealed) + bytes + 7) & ~(size_t)7;
}

enum tide_err tide__store_add(struct tide__store *store, int64_t start_ms, size_t bytes,
                              uint32_t count, uint32_t older, uint32_t *id)
{
    size_t need = room_of(bytes);
    struct tide__partition *partition = NULL;
    struct tide__sealed *chunk;
    enum tide_err err = find_partition(store, start_ms, &partition);

    if (err != TIDE_OK)
        return err;
    store->filled = 0;
    if (partition->slab == 0 ||
        need + TIDE_CHUNK_PAD > store->slabs[partition->slab].bytes - partition->used) {
        err = add_slab(store, partition, need + TIDE_CHUNK_PAD);
        if (err != TIDE_OK)
            return err;
    }
    *id = partition->slab << TIDE__SLAB_OFFSET_BITS | partition->used / 8;
    partition->used += (uint32_t)need;
    partition->samples += count;
    partition->chunks++;
    store->samples += count;
    store->chunks++;
    chunk = tide__store_at(store, *id);
    *chunk =
        (struct tide__sealed){.older = older, .count = (uint16_t)count, .bytes = (uint16_t)bytes};
    return TIDE_OK;
}

void tide__store_remove(struct tide__store *store, uint32_t id)
{
    struct tide__partition *partition = tide__store_slab(store, id)->partition;
    const struct tide__sealed *chunk = tide__store_at(store, id);
    const size_t room = room_of(chunk->bytes);

    partition->samples -= chunk->count;
    partition->chunks--;
    partition->removed += room;
    store->samples -= chunk->count;
    store->chunks--;
    store->removed += room;
}

enum tide_err tide__store_copy(struct tide__store *store, const struct tide__store *from,
                               uint32_t from_id, uint32_t older, uint32_t *id)
{
    const struct tide__sealed *chunk = tide__store_at(from, from_id);
    struct tide__sealed *copy;
    enum tide_err err = tide__store_add(store, tide__store_start(from, from_id), chunk->bytes,
                                        chunk->count, older, id);

    if (err != TIDE_OK)
        return err;
    copy = tide__store_at(store, *id);
    memcpy(copy, chunk, sizeof(*chunk) + chunk->bytes);
    copy->older = older;
    return TIDE_OK;
}

enum tide_err tide__store_drop(struct tide__store *store, int64_t cut_ms, struct tide__slab **slabs,
                               size_t *count)
{
    size_t partitions = lower_bound(store, cut_ms), capacity = 0, n = 0;
    struct tide__slab *dropped = NULL;
    enum tide_err err;

    for (size_t i = 0; i < partitions; i++)
        for (uint32_t s = store->partitions[i]->slab; s != 0; s = store->slabs[s].next)
            n++;
    err = tide_mem_grow((void **)&dropped, &capacity, n + 1, sizeof(*dropped));
    if (err != TIDE_OK)
        return err;
    n = 0;
    for (size_t i = 0; i < partitions; i++) {
        struct tide__partition *partition = store->partitions[i];
        uint32_t next;

        for (uint32_t s = partition->slab; s != 0; s = next) {
            next = store->slabs[s].next;
            dropped[n++] = store->slabs[s];
            store->slabs[s] = (struct tide__slab){.next = store->dead};
            store->dead = s;
            store->dead_count++;
        }
        store->bytes -= partition->bytes;
        store->removed -= partition->removed;
        store->samples -= partition->samples;
        store->chunks -= partition->chunks;
        tide_mem_free(partition);
    }
    store->partition_count -= partitions;
    if (partitions > 0)
        memmove(store->partitions, &store->partitions[partitions],
                store->partition_count * sizeof(struct tide__partition *));
    store->recent = NULL;
    *slabs = dropped;
    *count = n;
    return TIDE_OK;
}

void tide__store_revive(struct tide__store *store)
{
    uint32_t next;

    for (uint32_t s = store->dead; s != 0; s = next) {
        next = store->slabs[s].next;
        store->slabs[s].next = store->free;
        store->free = s;
    }
    store->dead = 0;
    store->dead_count = 0;
}

void tide__store_deinit(struct tide__store *store)
{
    for (size_t i = 0; i < store->slab_count; i++)
        tide_mem_free(store->slabs[i].memory);
    for (size_t i = 0; i < store->partition_count; i++)
        tide_mem_free(store->partitions[i]);
    tide_mem_free(store->partitions);
    tide_mem_free(store->slabs);
    *store = (struct tide__store){0};
}
