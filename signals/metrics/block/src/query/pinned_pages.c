/* Holds the pages that a reader works on, so that it needs one cache lookup for all series of a
 * group. */
#include "samples_private.h"

#include "tide/base/knobs.h"
#include "tide/base/mem.h"

#define SLOTS_MIN 8u

void tide__pins_init(struct tide__pins *pins, struct tide_block *block)
{
    *pins = (struct tide__pins){.mint_ms = INT64_MIN,
                                .maxt_ms = INT64_MAX,
                                .samples = {.block = block, .root = block->samples},
                                .columns = {.block = block, .root = block->columns}};
}

static void unpin(struct tide__pins *pins, struct tide_cached_page *page)
{
    pins->bytes -= page->memory_bytes;
    tide_page_unref(page);
}

static void group_release(struct tide__pins *pins)
{
    while (pins->page_count > 0)
        if (pins->pages[--pins->page_count].page != NULL)
            unpin(pins, &pins->pages[pins->page_count].page->base);
    pins->series = 0;
}

static void displaced_release(struct tide__pins *pins)
{
    while (pins->displaced_count > 0)
        unpin(pins, pins->displaced[--pins->displaced_count]);
}

static void slots_release(struct tide__pins *pins)
{
    for (size_t i = 0; i < pins->slot_count; i++) {
        if (pins->slots[i].page != NULL)
            unpin(pins, &pins->slots[i].page->base);
        pins->slots[i].page = NULL;
    }
}

void tide__pins_release(struct tide__pins *pins)
{
    group_release(pins);
    displaced_release(pins);
    slots_release(pins);
    tide__table_release(&pins->samples);
    tide__table_release(&pins->columns);
}

void tide__pins_deinit(struct tide__pins *pins)
{
    tide__pins_release(pins);
    tide_mem_free(pins->pages);
    tide_mem_free(pins->slots);
    tide_mem_free(pins->displaced);
}

static enum tide_err load(struct tide__pins *pins, const struct tide_page_type *type,
                          struct tide_extent extent, struct tide_cached_page **out,
                          struct tide_diag *diag)
{
    enum tide_err err;

    *out = tide_page_find(&pins->samples.block->file, type, extent);
    if (*out != NULL)
        return TIDE_OK;
    err = pins->missed == NULL ? TIDE_OK : pins->missed(pins->context, diag);
    return err == TIDE_OK ? tide_page_load(&pins->samples.block->file, type, extent, out, diag)
                          : err;
}

/* ---- Samples ---- */

/* Returns how many sets have read a page, including this one. The threads of a query may each pin
 * the page, but together they decode it only once. */
static unsigned readers_add(struct tide__page *page, uint64_t set_id)
{
    const uint64_t bit = UINT64_C(1) << (set_id * UINT64_C(0x9e3779b97f4a7c15) >> 58);

    return (unsigned)__builtin_popcountll(
        atomic_fetch_or_explicit(&page->readers, bit, memory_order_relaxed) | bit);
}

/* Returns the page in the form that is fastest to read, if it is read often. */
static struct tide__page *converted(const struct tide__pins *pins, struct tide__page *page)
{
    struct tide_block *block = pins->samples.block;
    struct tide__page *other;

    if (page->is_converted || readers_add(page, pins->set_id) < tide_knobs.page_conversion_uses ||
        tide__page_convert(page, &other) != TIDE_OK) /* Without memory, it stays as it is. */
        return page;
    tide_page_replace(&block->file, &page->base, &other->base);
    tide_page_unref(&page->base);
    return other;
}

/* Prefetches where a series of the page probably has its chunks, their columns and their values.
 * Following the references to them would miss the processor's cache four times in a row. Always
 * inlined, like tide__chunk_range_fetch(). */
static inline __attribute__((always_inline)) void series_fetch(const struct tide__page *page,
                                                               uint32_t series)
{
    const uint64_t index = series - page->first_series;
    const struct tide__chunk *chunk = &page->chunks[index * page->chunk_count / page->series];

    __builtin_prefetch(&page->first_chunks[index]);
    __builtin_prefetch(chunk);
    __builtin_prefetch(&page->columns[index * page->column_count / page->series]);
    __builtin_prefetch(page->content + index * page->content_bytes / page->series);
}

static enum tide_err page_pin(struct tide__pins *pins, const struct tide__table_entry *entry,
                              uint32_t series, struct tide__pinned *out, struct tide_diag *diag)
{
    struct tide_cached_page *cached;
    struct tide__page *page;
    enum tide_err err = load(pins, &tide__sample_page_type, entry->extent, &cached, diag);

    if (err != TIDE_OK)
        return err;
    page = converted(pins, (struct tide__page *)cached);
    if (page->first_series != entry->first || page->series != entry->count) {
        tide_page_unref(&page->base);
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "block: the page at offset %llu does not match its page table entry",
                             (unsigned long long)entry->extent.offset);
    }
    pins->bytes += page->base.memory_bytes;
    *out = (struct tide__pinned){page,
                                 entry->min_ms >= pins->mint_ms && entry->max_ms <= pins->maxt_ms};
    series_fetch(page, series);
    return TIDE_OK;
}

enum tide_err tide__pins_page(struct tide__pins *pins, size_t i, uint32_t series,
                              struct tide_diag *diag)
{
    if (pins->pages[i].page != NULL)
        return TIDE_OK;
    return page_pin(pins, &pins->samples.group[i], series, &pins->pages[i], diag);
}

/* Makes room for the columns of a series: about one page for each of its pages of samples. */
static enum tide_err slots_grow(struct tide__pins *pins)
{
    size_t count = SLOTS_MIN;

    while (count < 2 * pins->page_count)
        count *= 2;
    if (count <= pins->slot_count)
        return TIDE_OK;
    slots_release(pins);
    tide_mem_free(pins->slots);
    pins->slots = tide_mem_array(count, sizeof(*pins->slots));
    pins->slot_count = pins->slots == NULL ? 0 : count;
    return pins->slots == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

enum tide_err tide__pins_seek(struct tide__pins *pins, uint32_t series, struct tide_diag *diag)
{
    const struct tide__table_cursor *table = &pins->samples;
    enum tide_err err;

    displaced_release(pins);
    if (tide__pins_are_at(pins, series))
        return TIDE_OK;
    group_release(pins);
    err = tide__table_seek(&pins->samples, series, diag);
    if (err == TIDE_OK)
        err = tide_mem_grow((void **)&pins->pages, &pins->page_capacity, table->group_count,
                            sizeof(*pins->pages));
    for (size_t i = 0; err == TIDE_OK && i < table->group_count; i++) {
        struct tide__pinned *pinned = &pins->pages[pins->page_count];

        if (!pins->is_lazy &&
            (table->group[i].max_ms < pins->mint_ms || table->group[i].min_ms > pins->maxt_ms))
            continue;
        pins->page_count++;
        pinned->page = NULL;
        if (!pins->is_lazy)
            err = page_pin(pins, &table->group[i], series, pinned, diag);
    }
    if (err == TIDE_OK)
        err = slots_grow(pins);
    if (err != TIDE_OK)
        return err;
    pins->first_series = table->group->first;
    pins->series = table->group->count;
    return TIDE_OK;
}

/* ---- Columns ---- */

static enum tide_err slot_fill(struct tide__pins *pins, struct tide__column_slot *slot,
                               uint32_t number, struct tide_diag *diag)
{
    struct tide_cached_page *page;
    enum tide_err err = tide_mem_grow((void **)&pins->displaced, &pins->displaced_capacity,
                                      pins->displaced_count + 1, sizeof(struct tide_cached_page *));

    if (err == TIDE_OK)
        err = tide__table_seek(&pins->columns, number, diag);
    if (err == TIDE_OK)
        err = load(pins, &tide__column_page_type, pins->columns.group->extent, &page, diag);
    if (err != TIDE_OK)
        return err;
    if (slot->page != NULL)
        pins->displaced[pins->displaced_count++] = &slot->page->base;
    pins->bytes += page->memory_bytes;
    *slot = (struct tide__column_slot){(struct tide__column_page *)page, number};
    return TIDE_OK;
}

enum tide_err tide__pins_column(struct tide__pins *pins, const struct tide__column *reference,
                                const struct tide__column **out, struct tide_diag *diag)
{
    const uint32_t number = tide__column_page_of(reference->ref),
                   index = (reference->ref - 1) % TIDE__PAGE_COLUMNS_MAX;
    struct tide__column_slot *slot = &pins->slots[number & (pins->slot_count - 1)];

    if (slot->page == NULL || slot->number != number) {
        const enum tide_err err = slot_fill(pins, slot, number, diag);

        if (err != TIDE_OK)
            return err;
    }
    if (index >= slot->page->count || slot->page->columns[index].count != reference->count)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "block: a chunk refers to a missing timestamp column");
    *out = &slot->page->columns[index];
    return TIDE_OK;
}
