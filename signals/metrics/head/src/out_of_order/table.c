/* The table of a head's series with out-of-order samples, and their chunks. */
#include "ooo_private.h"

#include "start_timestamps_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

#include <stdlib.h>

#define PAGE_GROUPS_MIN 3u
#define PAGE_GROUPS_MAX (TIDE__OOO_PAGE / TIDE__OOO_GROUP)
#define GROUP_BYTES (TIDE__OOO_GROUP * sizeof(struct tide__ooo))

static size_t page_bytes(uint32_t capacity)
{
    return sizeof(struct tide__ooo_page) + capacity * sizeof(struct tide__ooo *);
}

struct tide__ooo *tide__ooo_from(const struct tide__ooo_table *table, uint32_t ref)
{
    uint32_t i = ref % TIDE__OOO_PAGE;

    for (size_t number = ref / TIDE__OOO_PAGE; number < table->page_count; number++, i = 0) {
        const struct tide__ooo_page *page = table->pages[number];

        for (; page != NULL && i / TIDE__OOO_GROUP < page->capacity; i++) {
            struct tide__ooo *group = page->groups[i / TIDE__OOO_GROUP];

            if (group != NULL && group[i % TIDE__OOO_GROUP].leaves != NULL)
                return &group[i % TIDE__OOO_GROUP];
        }
    }
    return NULL;
}

/* Gives the table a slot for this reference. */
static enum tide_err add_slot(struct tide__ooo_table *table, uint32_t ref)
{
    const size_t number = ref / TIDE__OOO_PAGE;
    struct tide__ooo_page *page;
    uint32_t had, capacity = PAGE_GROUPS_MIN;

    if (number >= table->page_count) {
        enum tide_err err =
            tide__pages_grow((void **)&table->pages, &table->page_count, &table->bytes, number);

        if (err != TIDE_OK)
            return err;
    }
    had = table->pages[number] == NULL ? 0 : table->pages[number]->capacity;
    while (capacity <= ref % TIDE__OOO_PAGE / TIDE__OOO_GROUP)
        capacity = capacity * 2 + 1; /* With the header, the size is a power of two. */
    capacity = capacity < PAGE_GROUPS_MAX ? capacity : PAGE_GROUPS_MAX;
    page = tide_mem_realloc(table->pages[number], page_bytes(capacity));
    if (page == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (had == 0)
        page->used = 0;
    page->capacity = capacity;
    memset(&page->groups[had], 0, (capacity - had) * sizeof(struct tide__ooo *));
    table->bytes += page_bytes(capacity) - (had == 0 ? 0 : page_bytes(had));
    table->pages[number] = page;
    return TIDE_OK;
}

enum tide_err tide__ooo_get(struct tide__ooo_table *table, uint32_t ref, struct tide__ooo **out)
{
    struct tide__ooo *ooo = tide__ooo_at(table, ref);

    if (ooo == NULL) {
        struct tide__ooo *group = tide_mem_new(GROUP_BYTES);
        struct tide__ooo_page *page;

        if (group == NULL ||
            (tide__ooo_slot(table, ref) == NULL && add_slot(table, ref) != TIDE_OK)) {
            tide_mem_free(group);
            return TIDE_ERR_NO_MEMORY;
        }
        page = table->pages[ref / TIDE__OOO_PAGE];
        page->groups[ref % TIDE__OOO_PAGE / TIDE__OOO_GROUP] = group;
        page->used++;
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
    struct tide__ooo_page **page = &table->pages[ooo->ref / TIDE__OOO_PAGE];
    struct tide__ooo **group = &(*page)->groups[ooo->ref % TIDE__OOO_PAGE / TIDE__OOO_GROUP];

    TIDE_ASSERT(ooo->chunk_count == 0 && ooo->leaf_count == 0);
    entry_deinit(ooo);
    table->count--;
    for (size_t i = 0; i < TIDE__OOO_GROUP; i++)
        if ((*group)[i].leaves != NULL)
            return;
    tide_mem_free(*group);
    *group = NULL;
    table->bytes -= GROUP_BYTES;
    if (--(*page)->used == 0) {
        table->bytes -= page_bytes((*page)->capacity);
        tide_mem_free(*page);
        *page = NULL;
    }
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
    for (const struct tide__ooo *ooo = tide__ooo_from(table, 0); ooo != NULL;
         ooo = tide__ooo_from(table, ooo->ref + 1))
        for (size_t k = 0; k < ooo->chunk_count; k++)
            if (!tide__is_mapped(mapping, ooo->chunks[k]))
                tide_mem_free(ooo->chunks[k]);
    for (size_t number = 0; number < table->page_count; number++) {
        struct tide__ooo_page *page = table->pages[number];

        for (uint32_t i = 0; page != NULL && i < page->capacity; i++) {
            for (size_t k = 0; page->groups[i] != NULL && k < TIDE__OOO_GROUP; k++)
                entry_deinit(&page->groups[i][k]);
            tide_mem_free(page->groups[i]);
        }
        tide_mem_free(page);
    }
    tide_mem_free(table->pages);
    *table = (struct tide__ooo_table){0};
}
