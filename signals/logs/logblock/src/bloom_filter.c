/* Bloom filters that say which chunks may have a pair of metadata. Many chunks share a filter,
 * whose items are a pair together with a chunk. The pair alone chooses the page, so one read
 * answers for all these chunks. Sources: Putze et al., "Cache-, hash- and space-efficient Bloom
 * filters" (2007); Kirsch and Mitzenmacher, "Less hashing, same performance" (2006). */
#include "block_private.h"

#include "tide/base/mem.h"

/* 16 bits and 8 probes for an item give one false positive in 1,700 chunks. */
#define ITEM_BYTES 2u
#define PROBES 8u
#define PAGE_BYTES_MIN 32u
#define PAGE_BYTES_MAX 8192u

const struct tide_page_type tide__logs_filter_page_type = {.name = "a page of a Bloom filter",
                                                           .parse = tide__logs_bytes_parse};

/* An item has 16 bits that choose the page, and two hashes of 24 bits for the probes. */
uint64_t tide__logs_filter_item(const struct tide_label *pair, uint32_t chunk)
{
    const uint64_t hash = tide_label_fingerprint(pair->name, pair->value, 0);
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

enum tide_err tide__logs_pairs_add(struct tide__logs_pairs *pairs, uint32_t chunk,
                                   struct tide_slice metadata)
{
    struct tide_reader r = tide_reader(metadata);
    struct tide_label pair;

    while (tide_logs_metadata_next(&r, &pair)) {
        const uint64_t item = tide__logs_filter_item(&pair, chunk);
        uint64_t *recent = &pairs->recent[item % TIDE__RECENT_PAIRS];

        if (pair.value.len == 0 || (*recent == item && item != 0))
            continue;
        if (pairs->count == pairs->capacity &&
            tide_mem_grow((void **)&pairs->items, &pairs->capacity, pairs->count + 1,
                          sizeof(item)) != TIDE_OK)
            return TIDE_ERR_NO_MEMORY;
        pairs->items[pairs->count++] = *recent = item;
    }
    return TIDE_OK;
}

enum tide_err tide__logs_pairs_add_batch(struct tide__logs_pairs *pairs, uint32_t chunk,
                                         const struct tide_logs_batch *batch)
{
    struct tide_slice last = {NULL, 0};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && batch->metadata != NULL && i < batch->count; i++) {
        const struct tide_slice metadata = tide_logs_batch_entry(batch, i).metadata;

        if (!tide_slice_eq(metadata, last))
            err = tide__logs_pairs_add(pairs, chunk, metadata);
        last = metadata;
    }
    return err;
}

enum tide_err tide__logs_filter_write(struct tide__logs_pairs *pairs, struct tide_page_writer *file,
                                      struct tide_logs_filter *out, struct tide_diag *diag)
{
    const size_t bytes = pairs->count * ITEM_BYTES;
    const uint32_t pages = (uint32_t)((bytes + PAGE_BYTES_MAX - 1) / PAGE_BYTES_MAX);
    size_t page_bytes;
    uint8_t *bits;
    enum tide_err err = TIDE_OK;

    *out = (struct tide_logs_filter){.pages = pages};
    if (pages == 0)
        return TIDE_OK;
    page_bytes = bytes < PAGE_BYTES_MIN ? PAGE_BYTES_MIN : bytes / pages;
    bits = tide_mem_array(pages, page_bytes);
    if (bits == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < pairs->count; i++) {
        uint8_t *page = bits + page_of(pairs->items[i], pages) * page_bytes;

        for (uint32_t probe = 0; probe < PROBES; probe++) {
            const size_t bit = bit_of(pairs->items[i], probe, page_bytes);

            page[bit / 8] |= (uint8_t)(1u << bit % 8);
        }
    }
    for (size_t i = 0; err == TIDE_OK && i < pages; i++) {
        struct tide_extent later;

        err = tide_page_writer_add_uncompressed(
            file, (struct tide_slice){bits + i * page_bytes, page_bytes},
            i == 0 ? &out->first : &later, diag);
    }
    tide_mem_free(bits);
    pairs->count = 0;
    return err;
}

/* ---- Reading ---- */

struct tide_extent tide__logs_filter_page(const struct tide_logs_filter *filter, uint64_t item)
{
    return (struct tide_extent){filter->first.offset +
                                    page_of(item, filter->pages) * filter->first.bytes,
                                filter->first.bytes};
}

enum tide_err tide__logs_filter_test(const struct tide_block_index_reader *reader,
                                     const struct tide_logs_filter *filter, uint64_t item,
                                     bool *out)
{
    struct tide_cached_page *page;
    struct tide_slice bits;
    enum tide_err err;

    *out = false;
    if (filter->pages == 0)
        return TIDE_OK;
    err = tide_page_load(reader->block, &tide__logs_filter_page_type,
                         tide__logs_filter_page(filter, item), &page, reader->diag);
    if (err != TIDE_OK)
        return err;
    bits = ((const struct tide_logs_chunk_page *)page)->bytes;
    *out = true;
    for (uint32_t probe = 0; *out && probe < PROBES; probe++) {
        const size_t bit = bit_of(item, probe, bits.len);

        *out = (bits.ptr[bit / 8] >> bit % 8 & 1) != 0;
    }
    tide_page_unref(page);
    return TIDE_OK;
}
