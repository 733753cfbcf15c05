/* The table of a head's series with out-of-order samples, and their chunks. */
#include "ooo_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

#include <stdlib.h>

#define GROUP_BYTES (TIDE__OOO_GROUP * sizeof(struct tide__ooo))

struct tide__ooo *tide__ooo_from(const struct tide__ooo_table *table, uint32_t ref)
{
    struct tide__ooo *const *slot;

    for (uint32_t number = ref / TIDE__OOO_GROUP;
         (slot = tide_sparse_next(&table->groups, &number, sizeof(void *))) != NULL; number++) {
        for (size_t i = 0; *slot != NULL && i < TIDE__OOO_GROUP; i++) {
            struct tide__ooo *ooo = &(*slot)[i];

            if (ooo->leaves != NULL && ooo->ref >= ref)
                return ooo;
        }
    }
    return NULL;
}

enum tide_err tide__ooo_get(struct tide__ooo_table *table, uint32_t ref, struct tide__ooo **out)
{
    struct tide__ooo *ooo = tide__ooo_at(table, ref);

    if (ooo == NULL) {
        struct tide__ooo *group = tide_mem_new(GROUP_BYTES);
        void *slot;

        if (group == NULL || tide_sparse_add(&table->groups, ref / TIDE__OOO_GROUP, sizeof(void *),
                                             &slot) != TIDE_OK) {
            tide_mem_free(group);
            return TIDE_ERR_NO_MEMORY;
        }
        *(struct tide__ooo **)slot = group;
        table->bytes += GROUP_BYTES;
        ooo = &group[ref % TIDE__OOO_GROUP];
    }
    if (ooo->leaves == NULL) {
        *ooo = (struct tide__ooo){.leaves = &ooo->only_leaf, .leaf_capacity = 1, .ref = ref};
        table->count++;
    }
    *out = ooo;
    return TIDE_OK;
}

/* Frees what an entry points to, which leaves it unused. */
static void entry_deinit(struct tide__ooo *ooo)
{
    for (size_t k = 0; k < ooo->leaf_count; k++)
        tide_mem_free(ooo->leaves[k]);
    if (ooo->leaves != &ooo->only_leaf)
        tide_mem_free(ooo->leaves);
    tide_mem_free(ooo->chunks);
    *ooo = (struct tide__ooo){0};
}

void tide__ooo_remove(struct tide__ooo_table *table, struct tide__ooo *ooo)
{
    const uint32_t ref = ooo->ref;
    struct tide__ooo *group = ooo - ref % TIDE__OOO_GROUP;

    TIDE_ASSERT(ooo->chunk_count == 0 && ooo->leaf_count == 0);
    entry_deinit(ooo);
    table->count--;
    for (size_t i = 0; i < TIDE__OOO_GROUP; i++)
        if (group[i].leaves != NULL)
            return;
    tide_mem_free(group);
    table->bytes -= GROUP_BYTES;
    tide_sparse_remove(&table->groups, ref / TIDE__OOO_GROUP, sizeof(void *));
    if (table->count == 0)
        tide__ooo_deinit(table, NULL);
}

size_t tide__ooo_chunk_at(const struct tide__ooo *ooo, int64_t start_ms)
{
    size_t low = 0, high = ooo->chunk_count;

    TIDE_SEARCH(low, high, mid, ooo->chunks[mid]->start_ms < start_ms);
    return low;
}

size_t tide__ooo_chunk_bytes(const struct tide__ooo_chunk *chunk)
{
    return sizeof(*chunk) + chunk->bytes + TIDE_CHUNK_PAD;
}

enum tide_err tide__ooo_encode(struct tide_segments *segments, int64_t start_ms,
                               const struct tide_sample *samples, size_t count,
                               struct tide__ooo_chunk **out)
{
    struct tide_chunk_open open = {0};
    struct tide_chunk_clock clock = {0};
    struct tide__ooo_chunk *chunk;
    size_t bytes;

    TIDE_ASSERT(count > 0);
    for (size_t i = 0; i < count; i++) {
        enum tide_err err = tide_chunk_append_timed(
            segments, &open, &clock, (uint32_t)(samples[i].ts_ms - start_ms), samples[i].bits);

        if (err != TIDE_OK) {
            tide_chunk_drop(segments, &open);
            return err;
        }
    }
    bytes = tide_chunk_bytes(&open);
    chunk = tide_mem_new(sizeof(*chunk) + bytes + TIDE_CHUNK_PAD);
    if (chunk != NULL) {
        chunk->start_ms = start_ms;
        chunk->first = (uint32_t)(samples[0].ts_ms - start_ms);
        chunk->last = clock.last;
        chunk->count = (uint32_t)count;
        chunk->bytes = (uint32_t)bytes;
        (void)tide_chunk_copy(segments, &open, chunk->data, bytes);
    }
    tide_chunk_drop(segments, &open);
    if (chunk == NULL)
        return TIDE_ERR_NO_MEMORY;
    *out = chunk;
    return TIDE_OK;
}

void tide__ooo_reach(struct tide__ooo_table *table, int64_t ts_ms)
{
    if (ts_ms > table->last_ms)
        table->last_ms = ts_ms;
}

enum tide_err tide__ooo_add_chunk(struct tide__ooo_table *table, struct tide__ooo *ooo,
                                  struct tide__ooo_chunk *chunk)
{
    size_t capacity = ooo->chunk_capacity;
    enum tide_err err = tide_mem_grow((void **)&ooo->chunks, &capacity, ooo->chunk_count + 1,
                                      sizeof(struct tide__ooo_chunk *));

    if (err != TIDE_OK)
        return err;
    ooo->chunk_capacity = (uint32_t)capacity;
    ooo->chunks[ooo->chunk_count++] = chunk;
    tide__ooo_reach(table, chunk->start_ms + chunk->last);
    table->chunks++;
    table->samples += chunk->count;
    table->bytes += tide__ooo_chunk_bytes(chunk);
    return TIDE_OK;
}

static int compare_samples(const void *a, const void *b)
{
    int64_t x = ((const struct tide_sample *)a)->ts_ms, y = ((const struct tide_sample *)b)->ts_ms;

    return (x > y) - (x < y);
}

void tide__ooo_sort(struct tide_sample *samples, size_t count)
{
    for (size_t i = 1; i < count; i++)
        if (samples[i - 1].ts_ms > samples[i].ts_ms) {
            qsort(samples, count, sizeof(*samples), compare_samples);
            return;
        }
}

void tide__ooo_deinit(struct tide__ooo_table *table, const struct tide__mapping *mapping)
{
    struct tide__ooo *const *slot;

    for (const struct tide__ooo *ooo = tide__ooo_from(table, 0); ooo != NULL;
         ooo = tide__ooo_from(table, ooo->ref + 1))
        for (size_t k = 0; k < ooo->chunk_count; k++)
            if (!tide__is_mapped(mapping, ooo->chunks[k]))
                tide_mem_free(ooo->chunks[k]);
    for (uint32_t number = 0;
         (slot = tide_sparse_next(&table->groups, &number, sizeof(void *))) != NULL; number++) {
        for (size_t k = 0; *slot != NULL && k < TIDE__OOO_GROUP; k++)
            entry_deinit(&(*slot)[k]);
        tide_mem_free(*slot);
    }
    tide_sparse_deinit(&table->groups);
    *table = (struct tide__ooo_table){0};
}
