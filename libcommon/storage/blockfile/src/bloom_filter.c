/* Sources: Putze et al., "Cache-, hash- and space-efficient Bloom filters" (2007); Kirsch and
 * Mitzenmacher, "Less hashing, same performance" (2006). */
#include "tide/blockfile/bloom_filter.h"

#include "tide/base/mem.h"

/* 16 bits and 8 probes for an item give one false positive in 1,700 chunks. */
#define ITEM_BYTES 2u
#define PROBES 8u
#define PAGE_BYTES_MIN 32u
#define PAGE_BYTES_MAX 8192u

const struct tide_page_type tide_bloom_page_type = {.name = "a page of a Bloom filter",
                                                    .parse = tide_bytes_page_parse};

/* An item has 16 bits that choose the page, and two hashes of 24 bits for the probes. */
uint64_t tide_bloom_item(uint64_t hash, uint32_t chunk)
{
    uint64_t x = hash + chunk * UINT64_C(0x9e3779b97f4a7c15);

    x = (x ^ x >> 32) * UINT64_C(0xbf58476d1ce4e5b9);
    x = (x ^ x >> 32) * UINT64_C(0x94d049bb133111eb);
    return hash >> 48 << 48 | x >> 16;
}

static uint64_t page_of(uint64_t item, uint32_t pages)
{
    return (item >> 48) * pages >> 16;
}

static size_t bit_of(uint64_t item, uint32_t probe, size_t page_bytes)
{
    return (size_t)(((item + probe * (item >> 24)) & 0xffffff) * page_bytes * 8 >> 24);
}

/* ---- Writing ---- */

enum tide_err tide_bloom_add(struct tide_bloom_items *items, uint64_t item)
{
    uint64_t *recent = &items->recent[item % TIDE_BLOOM_RECENT_ITEMS];

    if (*recent == item && item != 0)
        return TIDE_OK;
    if (items->count == items->capacity && tide_mem_grow((void **)&items->items, &items->capacity,
                                                         items->count + 1, sizeof(item)) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    items->items[items->count++] = *recent = item;
    return TIDE_OK;
}

size_t tide_bloom_bytes(const struct tide_bloom_items *items)
{
    return items->count * ITEM_BYTES < PAGE_BYTES_MIN ? PAGE_BYTES_MIN : items->count * ITEM_BYTES;
}

void tide_bloom_set(uint8_t *page, size_t page_bytes, uint64_t item)
{
    for (uint32_t probe = 0; probe < PROBES; probe++) {
        const size_t bit = bit_of(item, probe, page_bytes);

        page[bit / 8] |= (uint8_t)(1u << bit % 8);
    }
}

enum tide_err tide_bloom_write(struct tide_bloom_items *items, struct tide_page_writer *file,
                               struct tide_bloom_filter *out, struct tide_diag *diag)
{
    const size_t bytes = items->count * ITEM_BYTES;
    const uint32_t pages = (uint32_t)((bytes + PAGE_BYTES_MAX - 1) / PAGE_BYTES_MAX);
    size_t page_bytes;
    uint8_t *bits;
    enum tide_err err = TIDE_OK;

    *out = (struct tide_bloom_filter){.pages = pages};
    if (pages == 0)
        return TIDE_OK;
    page_bytes = tide_bloom_bytes(items) / pages;
    bits = tide_mem_array(pages, page_bytes);
    if (bits == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < items->count; i++)
        tide_bloom_set(bits + page_of(items->items[i], pages) * page_bytes, page_bytes,
                       items->items[i]);
    for (size_t i = 0; err == TIDE_OK && i < pages; i++) {
        struct tide_extent later;

        err = tide_page_writer_add_uncompressed(
            file, (struct tide_slice){bits + i * page_bytes, page_bytes},
            i == 0 ? &out->first : &later, diag);
    }
    tide_mem_free(bits);
    items->count = 0;
    return err;
}

/* ---- Reading ---- */

struct tide_extent tide_bloom_page(const struct tide_bloom_filter *filter, uint64_t item)
{
    return (struct tide_extent){filter->first.offset +
                                    page_of(item, filter->pages) * filter->first.bytes,
                                filter->first.bytes};
}

bool tide_bloom_has(struct tide_slice page, uint64_t item)
{
    for (uint32_t probe = 0; probe < PROBES; probe++) {
        const size_t bit = bit_of(item, probe, page.len);

        if ((page.ptr[bit / 8] >> bit % 8 & 1) == 0)
            return false;
    }
    return true;
}

enum tide_err tide_bloom_test(const struct tide_block_index_reader *reader,
                              const struct tide_bloom_filter *filter, uint64_t item, bool *out)
{
    struct tide_cached_page *page;
    enum tide_err err;

    *out = false;
    if (filter->pages == 0)
        return TIDE_OK;
    err = tide_page_load(reader->block, &tide_bloom_page_type, tide_bloom_page(filter, item), &page,
                         reader->diag);
    if (err != TIDE_OK)
        return err;
    *out = tide_bloom_has(((struct tide_bytes_page *)page)->bytes, item);
    tide_page_unref(page);
    return TIDE_OK;
}

enum tide_err tide_bytes_page_parse(struct tide_slice raw, struct tide_cached_page **out)
{
    struct tide_bytes_page *page;

    if (raw.len == 0)
        return TIDE_ERR_CORRUPT;
    page = tide_mem_alloc(sizeof(*page) + raw.len);
    if (page == NULL)
        return TIDE_ERR_NO_MEMORY;
    page->base.memory_bytes = sizeof(*page) + raw.len;
    page->bytes = (struct tide_slice){memcpy(page + 1, raw.ptr, raw.len), raw.len};
    *out = &page->base;
    return TIDE_OK;
}
