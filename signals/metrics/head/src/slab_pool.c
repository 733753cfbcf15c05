#include "slab_pool_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

/* The newest slab of a partition stays on the heap. So from this size on, it is at most
 * 1/SLAB_PARTS of the partition. */
#define SLAB_BYTES_SMALL 4096u
#define SLAB_PARTS 8u

/* Returns the index of the first partition that starts at or after start_ms. */
static size_t lower_bound(const struct tide__slab_pool *slab_pool, int64_t start_ms)
{
    size_t low = 0, high = slab_pool->partition_count;

    TIDE_SEARCH(low, high, mid, slab_pool->partitions[mid]->start_ms < start_ms);
    return low;
}

static enum tide_err find_partition(struct tide__slab_pool *slab_pool, int64_t start_ms,
                                    struct tide__partition **out)
{
    struct tide__partition *partition = slab_pool->recent;
    size_t at;
    enum tide_err err;

    if (partition == NULL || partition->start_ms != start_ms) {
        at = lower_bound(slab_pool, start_ms);
        if (at == slab_pool->partition_count || slab_pool->partitions[at]->start_ms != start_ms) {
            err = tide_mem_grow((void **)&slab_pool->partitions, &slab_pool->partition_capacity,
                                slab_pool->partition_count + 1, sizeof(struct tide__partition *));
            if (err != TIDE_OK)
                return err;
            partition = tide_mem_new(sizeof(*partition));
            if (partition == NULL)
                return TIDE_ERR_NO_MEMORY;
            partition->start_ms = start_ms;
            memmove(&slab_pool->partitions[at + 1], &slab_pool->partitions[at],
                    (slab_pool->partition_count - at) * sizeof(struct tide__partition *));
            slab_pool->partitions[at] = partition;
            slab_pool->partition_count++;
        }
        partition = slab_pool->recent = slab_pool->partitions[at];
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

static enum tide_err add_slab(struct tide__slab_pool *slab_pool, struct tide__partition *partition,
                              size_t bytes_min)
{
    const size_t bytes = slab_bytes(partition, bytes_min);
    uint32_t number = slab_pool->free;
    struct tide__slab *slab;
    uint8_t *memory;
    enum tide_err err;

    if (number == 0) {
        if (slab_pool->slab_count >= TIDE__SLABS_MAX)
            return TIDE_ERR_NO_MEMORY;
        err = tide_mem_grow((void **)&slab_pool->slabs, &slab_pool->slab_capacity,
                            slab_pool->slab_count + 2, sizeof(*slab_pool->slabs));
        if (err != TIDE_OK)
            return err;
        if (slab_pool->slab_count == 0)
            slab_pool->slabs[slab_pool->slab_count++] = (struct tide__slab){0};
    }
    memory = tide_mem_alloc(bytes);
    if (memory == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (number == 0)
        number = (uint32_t)slab_pool->slab_count++;
    else
        slab_pool->free = slab_pool->slabs[number].next;
    slab_pool->filled = partition->slab;
    slab = &slab_pool->slabs[number];
    *slab = (struct tide__slab){.memory = memory,
                                .partition = partition,
                                .next = partition->slab,
                                .bytes = (uint32_t)bytes};
    partition->slab = number;
    partition->used = 0;
    partition->bytes += bytes;
    slab_pool->bytes += bytes;
    return TIDE_OK;
}

bool tide__slab_pool_accepts(const struct tide__slab_pool *slab_pool)
{
    return slab_pool->free != 0 || slab_pool->slab_count < TIDE__SLABS_FILL_MAX;
}

bool tide__slab_pool_wants(const struct tide__slab_pool *slab_pool, int64_t start_ms,
                           uint32_t count)
{
    size_t at;

    if (slab_pool->partition_count < TIDE__PARTITIONS_FREE ||
        (slab_pool->partition_count < TIDE__PARTITIONS_MAX && count >= TIDE__PARTITION_SAMPLES_MIN))
        return true;
    at = lower_bound(slab_pool, start_ms);
    return at < slab_pool->partition_count && slab_pool->partitions[at]->start_ms == start_ms;
}

/* Returns the space that a chunk takes, rounded up to a multiple of 8. Padding is not
 * initialised. */
static size_t room_of(size_t bytes)
{
    return (sizeof(struct tide__sealed) + bytes + 7) & ~(size_t)7;
}

enum tide_err tide__slab_pool_add(struct tide__slab_pool *slab_pool, int64_t start_ms, size_t bytes,
                                  uint32_t count, uint32_t older, uint32_t *id)
{
    size_t need = room_of(bytes);
    struct tide__partition *partition = NULL;
    struct tide__sealed *chunk;
    enum tide_err err = find_partition(slab_pool, start_ms, &partition);

    if (err != TIDE_OK)
        return err;
    slab_pool->filled = 0;
    if (partition->slab == 0 ||
        need + TIDE_CHUNK_PAD > slab_pool->slabs[partition->slab].bytes - partition->used) {
        err = add_slab(slab_pool, partition, need + TIDE_CHUNK_PAD);
        if (err != TIDE_OK)
            return err;
    }
    *id = partition->slab << TIDE__SLAB_OFFSET_BITS | partition->used / 8;
    partition->used += (uint32_t)need;
    partition->samples += count;
    partition->chunks++;
    slab_pool->samples += count;
    slab_pool->chunks++;
    chunk = tide__slab_pool_at(slab_pool, *id);
    *chunk =
        (struct tide__sealed){.older = older, .count = (uint16_t)count, .bytes = (uint16_t)bytes};
    return TIDE_OK;
}

void tide__slab_pool_remove(struct tide__slab_pool *slab_pool, uint32_t id)
{
    struct tide__partition *partition = tide__slab_pool_slab(slab_pool, id)->partition;
    const struct tide__sealed *chunk = tide__slab_pool_at(slab_pool, id);
    const size_t room = room_of(chunk->bytes);

    partition->samples -= chunk->count;
    partition->chunks--;
    partition->removed += room;
    slab_pool->samples -= chunk->count;
    slab_pool->chunks--;
    slab_pool->removed += room;
}

enum tide_err tide__slab_pool_copy(struct tide__slab_pool *slab_pool,
                                   const struct tide__slab_pool *from, uint32_t from_id,
                                   uint32_t older, uint32_t *id)
{
    const struct tide__sealed *chunk = tide__slab_pool_at(from, from_id);
    struct tide__sealed *copy;
    enum tide_err err = tide__slab_pool_add(slab_pool, tide__slab_pool_start(from, from_id),
                                            chunk->bytes, chunk->count, older, id);

    if (err != TIDE_OK)
        return err;
    copy = tide__slab_pool_at(slab_pool, *id);
    memcpy(copy, chunk, sizeof(*chunk) + chunk->bytes);
    copy->older = older;
    return TIDE_OK;
}

void tide__slab_pool_retire(struct tide__slab_pool *slab_pool, int64_t cut_ms)
{
    const size_t count = lower_bound(slab_pool, cut_ms);

    for (size_t i = 0; i < count; i++) {
        struct tide__partition *partition = slab_pool->partitions[i];

        partition->is_retired = true;
        partition->next_retired = slab_pool->retired;
        slab_pool->retired = partition;
        for (uint32_t s = partition->slab; s != 0; s = slab_pool->slabs[s].next)
            slab_pool->retired_slabs++;
    }
    slab_pool->partition_count -= count;
    if (count > 0)
        memmove(slab_pool->partitions, &slab_pool->partitions[count],
                slab_pool->partition_count * sizeof(struct tide__partition *));
    slab_pool->recent = NULL;
}

enum tide_err tide__slab_pool_drop_retired(struct tide__slab_pool *slab_pool,
                                           struct tide__slab **slabs, size_t *count)
{
    struct tide__slab *dropped = tide_mem_array(slab_pool->retired_slabs, sizeof(*dropped));
    size_t n = 0;

    if (dropped == NULL)
        return TIDE_ERR_NO_MEMORY;
    while (slab_pool->retired != NULL) {
        struct tide__partition *partition = slab_pool->retired;
        uint32_t next;

        for (uint32_t s = partition->slab; s != 0; s = next) {
            next = slab_pool->slabs[s].next;
            dropped[n++] = slab_pool->slabs[s];
            slab_pool->slabs[s] = (struct tide__slab){.next = slab_pool->dead};
            slab_pool->dead = s;
            slab_pool->dead_count++;
        }
        slab_pool->bytes -= partition->bytes;
        slab_pool->removed -= partition->removed;
        slab_pool->samples -= partition->samples;
        slab_pool->chunks -= partition->chunks;
        slab_pool->retired = partition->next_retired;
        tide_mem_free(partition);
    }
    TIDE_ASSERT(n == slab_pool->retired_slabs);
    slab_pool->retired_slabs = 0;
    *slabs = dropped;
    *count = n;
    return TIDE_OK;
}

void tide__slab_pool_recycle(struct tide__slab_pool *slab_pool)
{
    uint32_t next;

    for (uint32_t s = slab_pool->dead; s != 0; s = next) {
        next = slab_pool->slabs[s].next;
        slab_pool->slabs[s].next = slab_pool->free;
        slab_pool->free = s;
    }
    slab_pool->dead = 0;
    slab_pool->dead_count = 0;
}

void tide__slab_pool_deinit(struct tide__slab_pool *slab_pool)
{
    for (size_t i = 0; i < slab_pool->slab_count; i++)
        tide_mem_free(slab_pool->slabs[i].memory);
    for (size_t i = 0; i < slab_pool->partition_count; i++)
        tide_mem_free(slab_pool->partitions[i]);
    for (struct tide__partition *at = slab_pool->retired, *next; at != NULL; at = next) {
        next = at->next_retired;
        tide_mem_free(at);
    }
    tide_mem_free(slab_pool->partitions);
    tide_mem_free(slab_pool->slabs);
    *slab_pool = (struct tide__slab_pool){0};
}
