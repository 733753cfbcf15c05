#include "tide/signal/query_memory.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

/* Memory is charged in multiples of this, because all threads share the counters of a query. */
#define CHARGE_BYTES ((uint64_t)16 << 10)

enum tide_err tide_query_memory_init(struct tide_query_memory *memory,
                                     struct tide_query_limits *limits)
{
    *memory = (struct tide_query_memory){.limits = limits, .arena = tide_arena_new(0)};
    return memory->arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static void give_back(struct tide_query_memory *memory, uint64_t bytes)
{
    const enum tide_err err = tide_query_charge(memory->limits, -(int64_t)bytes);

    TIDE_ASSERT(err == TIDE_OK);
    memory->charged -= bytes;
}

void tide_query_memory_deinit(struct tide_query_memory *memory)
{
    tide_arena_free(memory->arena);
    give_back(memory, memory->charged);
    *memory = (struct tide_query_memory){0};
}

/* Charges what is in use, and `more` bytes. */
static enum tide_err reserve(struct tide_query_memory *memory, uint64_t more)
{
    const uint64_t needed = memory->heap_bytes + tide_arena_bytes(memory->arena) + more;
    uint64_t bytes;
    enum tide_err err;

    if (more > INT64_MAX / 2)
        return TIDE_ERR_LIMIT;
    if (needed <= memory->charged)
        return TIDE_OK;
    bytes = (needed - memory->charged + CHARGE_BYTES - 1) / CHARGE_BYTES * CHARGE_BYTES;
    err = tide_query_charge(memory->limits, (int64_t)bytes);
    if (err == TIDE_OK)
        memory->charged += bytes;
    return err;
}

enum tide_err tide_query_memory_charge(struct tide_query_memory *memory, uint64_t bytes)
{
    const enum tide_err err = reserve(memory, bytes);

    if (err == TIDE_OK)
        memory->heap_bytes += bytes;
    return err;
}

void tide_query_memory_release(struct tide_query_memory *memory, uint64_t bytes)
{
    uint64_t needed;

    TIDE_ASSERT(bytes <= memory->heap_bytes);
    memory->heap_bytes -= bytes;
    needed = memory->heap_bytes + tide_arena_bytes(memory->arena) + CHARGE_BYTES;
    if (memory->charged > needed + CHARGE_BYTES)
        give_back(memory, memory->charged - needed);
}

void *tide_query_memory_array(struct tide_query_memory *memory, size_t count, size_t bytes_each,
                              enum tide_err *err)
{
    size_t bytes;
    void *array;

    if (*err == TIDE_OK)
        *err = __builtin_mul_overflow(count, bytes_each, &bytes) ? TIDE_ERR_LIMIT
                                                                 : reserve(memory, bytes);
    if (*err != TIDE_OK)
        return NULL;
    array = tide_arena_new_array(memory->arena, count, bytes_each);
    *err = array == NULL ? TIDE_ERR_NO_MEMORY : reserve(memory, 0);
    return *err == TIDE_OK ? array : NULL;
}

enum tide_err tide_query_memory_grow(struct tide_query_memory *memory, void **array,
                                     size_t *capacity, size_t count, size_t item_bytes)
{
    const size_t wanted = count > 2 * *capacity ? count : 2 * *capacity;
    const uint64_t more = (uint64_t)(wanted - *capacity) * item_bytes;
    void *grown;
    enum tide_err err;

    if (count <= *capacity)
        return TIDE_OK;
    err = tide_query_memory_charge(memory, more);
    if (err != TIDE_OK)
        return err;
    grown = tide_mem_realloc(*array, wanted * item_bytes);
    if (grown == NULL) {
        tide_query_memory_release(memory, more);
        return TIDE_ERR_NO_MEMORY;
    }
    *array = grown;
    *capacity = wanted;
    return TIDE_OK;
}

void *tide_query_memory_entry(struct tide_query_memory *memory, struct tide_map *map,
                              struct tide_slice key, size_t entry_bytes, enum tide_err *err)
{
    uint8_t *entry = tide_map_get(map, key);

    *err = TIDE_OK;
    if (entry != NULL)
        return entry;
    *err = tide_query_memory_charge(memory, 2 * sizeof(struct tide_map_node *)); /* Its buckets. */
    entry = tide_query_memory_array(memory, 1, entry_bytes + key.len, err);
    if (entry == NULL)
        return NULL;
    if (key.len > 0)
        memcpy(entry + entry_bytes, key.ptr, key.len);
    *err = tide_map_insert(map, (struct tide_map_node *)(void *)entry,
                           (struct tide_slice){entry + entry_bytes, key.len});
    return *err == TIDE_OK ? entry : NULL;
}
