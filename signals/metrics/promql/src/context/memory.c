/* Allocates the memory of a query, and charges it to the query's limits. */
#include "eval_private.h"

/* Memory that a query charges before it allocates it. Smaller pieces are counted afterwards. */
#define ALLOC_PRECHARGE_BYTES ((size_t)1 << 20)

static void *alloc_in(struct tide_query_memory *memory, size_t bytes)
{
    void *block;

    /* Charge first: a query of another process may have billions of steps. */
    if (bytes > ALLOC_PRECHARGE_BYTES) {
        if (tide_query_memory_charge(memory, bytes) != TIDE_OK)
            return NULL;
        tide_query_memory_release(memory, bytes);
    }
    block = tide_arena_alloc(memory->arena, bytes);
    return tide_query_memory_charge(memory, 0) == TIDE_OK ? block : NULL;
}

void *tide__eval_alloc(struct tide__eval *eval, size_t bytes)
{
    return alloc_in(&eval->memory, bytes);
}

void *tide__eval_alloc_lasting(struct tide__eval *eval, size_t bytes)
{
    if (eval->lasting.arena == NULL)
        eval->lasting.arena = tide_arena_new(0);
    return eval->lasting.arena == NULL ? NULL : alloc_in(&eval->lasting, bytes);
}

bool tide__eval_over_limit(struct tide__eval *eval)
{
    return atomic_load_explicit(&eval->limits->refused_bytes, memory_order_relaxed) > 0;
}

struct tide_arena *tide__arena_new(const struct tide__eval *eval)
{
    return tide_arena_new((size_t)eval->limits->memory_bytes_max);
}

struct tide_query_memory tide__memory_new(const struct tide__eval *eval)
{
    return (struct tide_query_memory){.limits = eval->limits, .arena = tide__arena_new(eval)};
}

enum tide_err tide__arena_no_memory(struct tide__eval *eval, const struct tide_arena *arena)
{
    uint64_t most = eval->limits->memory_bytes_max;

    /* The arena is limited to the query's whole limit. If it already holds a large part of that,
     * the limit is the cause, because a single allocation is small and chunks at most double. */
    if (most != 0 && arena != NULL && tide_arena_bytes(arena) >= most / 4)
        return TIDE_ERR_LIMIT;
    return TIDE_ERR_NO_MEMORY;
}

struct tide_arena *tide__slot_arena(struct tide__eval *eval, unsigned slot)
{
    if (eval->slot_memory[slot].arena == NULL)
        eval->slot_memory[slot] = tide__memory_new(eval);
    return eval->slot_memory[slot].arena;
}

static bool exceeds(const _Atomic uint64_t *count, uint64_t max)
{
    return max != 0 && atomic_load(count) > max;
}

bool tide__is_memory_limit(const struct tide__eval *eval, enum tide_err err)
{
    const struct tide_query_limits *limits = eval->limits;

    if (err == TIDE_ERR_NO_MEMORY)
        return atomic_load(&limits->refused_bytes) > 0;
    return err == TIDE_ERR_LIMIT && !exceeds(&limits->series, limits->series_max) &&
           !exceeds(&limits->samples, limits->samples_max);
}
