/* Prefetches what the next series of a reader need, in three rounds of parallel requests: the page
 * table, the pages of samples, and the pages of the columns that these refer to. */
#include "samples_private.h"

#include "tide/base/compare.h"
#include "tide/base/mem.h"

#include <stdlib.h>

/* Expected size of a page of columns. */
#define COLUMN_PAGE_BYTES 4096u
/* Number of pages of columns that are recognised when they are needed again. */
#define RECENT 512u

struct ahead {
    struct tide_block *block;
    struct tide__table_cursor table;
    int64_t mint_ms, maxt_ms;
    struct tide_prefetch_buffer *buffer; /* NULL: the pages go into the cache. */
    uint64_t bytes_max;
    struct tide_extent *extents;
    size_t extent_count, extent_capacity;
    uint32_t *numbers; /* Pages of columns. */
    size_t number_count, number_capacity;
    uint32_t recent[RECENT]; /* Numbers plus 1, indexed by their low bits. */
    struct tide_diag *diag;
};

static enum tide_err extent_add(struct ahead *a, struct tide_extent extent)
{
    const enum tide_err err = tide_mem_grow((void **)&a->extents, &a->extent_capacity,
                                            a->extent_count + 1, sizeof(*a->extents));

    if (err == TIDE_OK)
        a->extents[a->extent_count++] = extent;
    return err;
}

static bool in_range(const struct ahead *a, const struct tide__table_entry *entry)
{
    return entry->max_ms >= a->mint_ms && entry->min_ms <= a->maxt_ms;
}

/* Moves to the group of series[0], and sets *taken to the number of next series that are in it. */
static enum tide_err group_seek(struct ahead *a, const uint32_t *series, size_t count,
                                size_t *taken)
{
    const enum tide_err err = tide__table_seek(&a->table, series[0], a->diag);
    size_t n = 1;

    while (err == TIDE_OK && n < count && series[n] - a->table.group->first < a->table.group->count)
        n++;
    *taken = n;
    return err;
}

static enum tide_err samples_prefetch(struct ahead *a, const uint32_t *series, size_t *count)
{
    uint64_t bytes = 0;
    size_t done = 0, taken;
    enum tide_err err = tide__table_prefetch(&a->table, series, count, a->diag);

    for (; err == TIDE_OK && done < *count && bytes <= a->bytes_max; done += taken) {
        err = group_seek(a, series + done, *count - done, &taken);
        for (size_t i = 0; err == TIDE_OK && i < a->table.group_count; i++) {
            if (!in_range(a, &a->table.group[i]))
                continue;
            bytes += a->table.group[i].extent.bytes;
            err = extent_add(a, a->table.group[i].extent);
        }
    }
    if (err != TIDE_OK)
        return err;
    *count = done;
    return tide_prefetch_buffer_fill(a->buffer, &a->block->file, &tide__sample_page_type,
                                     a->extents, a->extent_count, a->diag);
}

/* Collects the pages of columns that a series needs for a page of samples. */
static enum tide_err columns_collect(struct ahead *a, const struct tide__page *page,
                                     uint32_t series)
{
    const uint32_t index = series - page->first_series;

    if (index >= page->series)
        return TIDE_OK; /* The reader reports it. */
    for (uint32_t i = page->first_chunks[index]; i < page->first_chunks[index + 1]; i++) {
        const struct tide__chunk *chunk = &page->chunks[i];
        uint32_t number;
        enum tide_err err;

        if ((chunk->kind & TIDE__CHUNK_HISTOGRAMS) != 0 || page->columns[chunk->column].ref == 0)
            continue;
        number = tide__column_page_of(page->columns[chunk->column].ref);
        if (a->recent[number % RECENT] == number + 1)
            continue;
        a->recent[number % RECENT] = number + 1;
        err = tide_mem_grow((void **)&a->numbers, &a->number_capacity, a->number_count + 1,
                            sizeof(*a->numbers));
        if (err != TIDE_OK)
            return err;
        a->numbers[a->number_count++] = number;
    }
    return TIDE_OK;
}

static enum tide_err columns_find(struct ahead *a, const uint32_t *series, size_t *count)
{
    size_t done = 0, taken;
    enum tide_err err = TIDE_OK;

    for (; err == TIDE_OK && done < *count && a->number_count * COLUMN_PAGE_BYTES <= a->bytes_max;
         done += taken) {
        err = group_seek(a, series + done, *count - done, &taken);
        for (size_t i = 0; err == TIDE_OK && i < a->table.group_count; i++) {
            const struct tide__table_entry *entry = &a->table.group[i];
            struct tide_cached_page *page =
                in_range(a, entry)
                    ? tide_page_peek(&a->block->file, &tide__sample_page_type, entry->extent)
                    : NULL;

            for (size_t k = 0; err == TIDE_OK && page != NULL && k < taken; k++)
                err = columns_collect(a, (const struct tide__page *)page, series[done + k]);
            tide_page_unref(page);
        }
    }
    *count = done;
    return err;
}

static enum tide_err columns_prefetch(struct ahead *a)
{
    enum tide_err err = TIDE_OK;

    tide__table_release(&a->table);
    a->table.root = a->block->columns;
    a->extent_count = 0;
    qsort(a->numbers, a->number_count, sizeof(*a->numbers), tide_compare_u32);
    for (size_t i = 0, located = 0; err == TIDE_OK && i < a->number_count; i++) {
        if (i == located) {
            size_t count = a->number_count - i;

            err = tide__table_prefetch(&a->table, a->numbers + i, &count, a->diag);
            located += count;
        }
        if (err == TIDE_OK)
            err = tide__table_seek(&a->table, a->numbers[i], a->diag);
        if (err == TIDE_OK)
            err = extent_add(a, a->table.group->extent);
    }
    if (err != TIDE_OK)
        return err;
    return tide_prefetch_buffer_fill(a->buffer, &a->block->file, &tide__column_page_type,
                                     a->extents, a->extent_count, a->diag);
}

enum tide_err tide__samples_prefetch(struct tide_block *block, const uint32_t *series,
                                     size_t *count, struct tide_series_prefetch prefetch,
                                     uint64_t cache_bytes_max, struct tide_diag *diag)
{
    /* The columns of a page are known only once it has been fetched. */
    const bool finds_columns =
        block->columns->count > 0 && (prefetch.buffer == NULL || !prefetch.buffer->is_dry_run);
    struct ahead a = {.block = block,
                      .table = {.block = block, .root = block->samples},
                      .mint_ms = prefetch.mint_ms,
                      .maxt_ms = prefetch.maxt_ms,
                      .buffer = prefetch.buffer,
                      .bytes_max = prefetch.buffer != NULL ? UINT64_MAX : cache_bytes_max,
                      .diag = diag};
    enum tide_err err = samples_prefetch(&a, series, count);

    if (err == TIDE_OK && finds_columns)
        err = columns_find(&a, series, count);
    if (err == TIDE_OK && a.number_count > 0)
        err = columns_prefetch(&a);
    tide__table_release(&a.table);
    tide_mem_free(a.extents);
    tide_mem_free(a.numbers);
    return err;
}
