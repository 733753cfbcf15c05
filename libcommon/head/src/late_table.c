#include "late_private.h"

#include "starts_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

#include <stdlib.h>

#define PAGE_BYTES (TIDE__LATE_PAGE * sizeof(struct tide__late))

struct tide__late *tide__late_from(const struct tide__late_table *table, uint32_t ref)
{
    uint32_t i = ref % TIDE__LATE_PAGE;

    for (size_t page = ref / TIDE__LATE_PAGE; page < table->page_count; page++, i = 0)
        for (; table->pages[page] != NULL && i < TIDE__LATE_PAGE; i++)
            if (table->pages[page][i].leaves != NULL)
                return &table->pages[page][i];
    return NULL;
}

enum tide_err tide__late_get(struct tide__late_table *table, uint32_t ref, struct tide__late **out)
{
    const size_t page = ref / TIDE__LATE_PAGE;
    struct tide__late *late;

    if (page >= table->page_count) {
        enum tide_err err =
            tide__pages_grow((void **)&table->pages, &table->page_count, &table->bytes, page);

        if (err != TIDE_OK)
            return err;
    }
    if (table->pages[page] == NULL) {
        table->pages[page] = tide_mem_new(PAGE_BYTES);
        if (table->pages[page] == NULL)
            return TIDE_ERR_NO_MEMORY;
        table->bytes += PAGE_BYTES;
    }
    *out = late = &table->pages[page][ref % TIDE__LATE_PAGE];
    if (late->leaves == NULL) {
        *late = (struct tide__late){.leaves = &late->only_leaf, .leaf_capacity = 1, .ref = ref};
        table->count++;
    }
    return TIDE_OK;
}

static void free_arrays(struct tide__late *late)
{
    if (late->leaves != &late->only_leaf)
        tide_mem_free(late->leaves);
    tide_mem_free(late->chunks);
}

void tide__late_remove(struct tide__late_table *table, struct tide__late *late)
{
    struct tide__late **page = &table->pages[late->ref / TIDE__LATE_PAGE];

    TIDE_ASSERT(late->chunk_count == 0 && late->leaf_count == 0);
    free_arrays(late);
    late->leaves = NULL;
    table->count--;
    /* Entries are usually removed in rising order, so the last one is most likely in use. */
    for (size_t i = TIDE__LATE_PAGE; i-- > 0;)
        if ((*page)[i].leaves != NULL)
            return;
    tide_mem_free(*page);
    *page = NULL;
    table->bytes -= PAGE_BYTES;
    if (table->count == 0)
        tide__late_deinit(table);
}

size_t tide__late_chunk_at(const struct tide__late *late, int64_t start_ms)
{
    size_t low = 0, high = late->chunk_count;

    TIDE_SEARCH(low, high, mid, late->chunks[mid]->start_ms < start_ms);
    return low;
}

size_t tide__late_chunk_bytes(const struct tide__late_chunk *chunk)
{
    return sizeof(*chunk) + chunk->bytes + TIDE_CHUNK_PAD;
}

enum tide_err tide__late_encode(struct tide_segments *segments, int64_t start_ms,
                                const struct tide_sample *samples, size_t count,
                                struct tide__late_chunk **out)
{
    struct tide_chunk_open open = {0};
    struct tide_chunk_clock clock = {0};
    struct tide__late_chunk *chunk;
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

void tide__late_reach(struct tide__late_table *table, int64_t ts_ms)
{
    if (ts_ms > table->last_ms)
        table->last_ms = ts_ms;
}

enum tide_err tide__late_add_chunk(struct tide__late_table *table, struct tide__late *late,
                                   struct tide__late_chunk *chunk)
{
    size_t capacity = late->chunk_capacity;
    enum tide_err err = tide_mem_grow((void **)&late->chunks, &capacity, late->chunk_count + 1,
                                      sizeof(struct tide__late_chunk *));

    if (err != TIDE_OK)
        return err;
    late->chunk_capacity = (uint32_t)capacity;
    late->chunks[late->chunk_count++] = chunk;
    tide__late_reach(table, chunk->start_ms + chunk->last);
    table->chunks++;
    table->samples += chunk->count;
    table->bytes += tide__late_chunk_bytes(chunk);
    return TIDE_OK;
}

static int compare_samples(const void *a, const void *b)
{
    int64_t x = ((const struct tide_sample *)a)->ts_ms, y = ((const struct tide_sample *)b)->ts_ms;

    return (x > y) - (x < y);
}

void tide__late_sort(struct tide_sample *samples, size_t count)
{
    for (size_t i = 1; i < count; i++)
        if (samples[i - 1].ts_ms > samples[i].ts_ms) {
            qsort(samples, count, sizeof(*samples), compare_samples);
            return;
        }
}

void tide__late_deinit(struct tide__late_table *table)
{
    for (struct tide__late *late = tide__late_from(table, 0); late != NULL;
         late = tide__late_from(table, late->ref + 1)) {
        for (size_t k = 0; k < late->chunk_count; k++)
            tide_mem_free(late->chunks[k]);
        for (size_t k = 0; k < late->leaf_count; k++)
            tide_mem_free(late->leaves[k]);
        free_arrays(late);
    }
    for (size_t page = 0; page < table->page_count; page++)
        tide_mem_free(table->pages[page]);
    tide_mem_free(table->pages);
    *table = (struct tide__late_table){0};
}
