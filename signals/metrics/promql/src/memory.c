/* Allocates the memory of a query, and charges it to the query's limits. */
#include "eval_private.h"

#include "tide/base/assert.h"

/* Memory that a query charges before it allocates it. Smaller pieces are counted afterwards. */
#define ALLOC_PRECHARGE_BYTES ((size_t)1 << 20)

enum tide_err tide__charge(struct tide__eval *eval, uint64_t bytes)
{
    enum tide_err err =
        bytes > INT64_MAX ? TIDE_ERR_LIMIT : tide_query_charge(eval->limits, (int64_t)bytes);

    if (err != TIDE_OK)
        return tide__eval_fail(eval, err, "query exceeded the memory limit");
    return TIDE_OK;
}

void tide__release(struct tide__eval *eval, uint64_t bytes)
{
    enum tide_err err = tide_query_charge(eval->limits, -(int64_t)bytes);

    TIDE_ASSERT(err == TIDE_OK); /* A negative charge cannot exceed a limit. */
}

enum tide_err tide__charge_arena(struct tide__eval *eval, const struct tide_arena *arena,
                                 uint64_t *charged)
{
    uint64_t bytes = tide_arena_bytes(arena);

    if (bytes < *charged) {
        tide__release(eval, *charged - bytes);
    } else if (bytes > *charged) {
        enum tide_err err = tide__charge(eval, bytes - *charged);

        if (err != TIDE_OK)
            return err;
    }
    *charged = bytes;
    return TIDE_OK;
}

static void *alloc_in(struct tide__eval *eval, struct tide_arena *arena, uint64_t *charged,
                      size_t bytes)
{
    void *memory;

    /* Charge first: a query of another process may have billions of steps. */
    if (bytes > ALLOC_PRECHARGE_BYTES) {
        if (tide__charge(eval, bytes) != TIDE_OK)
            return NULL;
        tide__release(eval, bytes);
    }
    memory = tide_arena_alloc(arena, bytes);
    if (memory == NULL || tide__charge_arena(eval, arena, charged) != TIDE_OK)
        return NULL;
    return memory;
}

void *tide__eval_alloc(struct tide__eval *eval, size_t bytes)
{
    return alloc_in(eval, eval->arena, &eval->arena_charged, bytes);
}

void *tide__eval_alloc_lasting(struct tide__eval *eval, size_t bytes)
{
    if (eval->lasting == NULL)
        eval->lasting = tide_arena_new(0);
    return eval->lasting == NULL ? NULL
                                 : alloc_in(eval, eval->lasting, &eval->lasting_charged, bytes);
}

bool tide__eval_over_limit(struct tide__eval *eval)
{
    bool limited;

    (void)pthread_mutex_lock(&eval->fail_lock);
    /* A limit error sets the text; an allocation failure does not. */
    limited = eval->diag.text[0] != '\0';
    (void)pthread_mutex_unlock(&eval->fail_lock);
    return limited;
}

struct tide_arena *tide__arena_new(const struct tide__eval *eval)
{
    return tide_arena_new((size_t)eval->limits->memory_bytes_max);
}

enum tide_err tide__arena_no_memory(struct tide__eval *eval, const struct tide_arena *arena)
{
    uint64_t most = eval->limits->memory_bytes_max;

    /* The arena is limited to the query's whole limit. If it already holds a large part of that,
     * the limit is the cause, because a single allocation is small and chunks at most double. */
    if (most != 0 && arena != NULL && tide_arena_bytes(arena) >= most / 4)
        return tide__eval_fail(eval, TIDE_ERR_LIMIT, "query exceeded the memory limit");
    return TIDE_ERR_NO_MEMORY;
}

struct tide_arena *tide__slot_arena(struct tide__eval *eval, unsigned slot)
{
    if (eval->slot_arenas[slot] == NULL)
        eval->slot_arenas[slot] = tide__arena_new(eval);
    return eval->slot_arenas[slot];
}
