/* Bloom filters that say which chunks of a block may have a value. Many chunks share a filter,
 * whose items are a value together with a chunk. The value alone chooses the page, so one read
 * answers for all these chunks. Layout: docs/format/log-block.md. Threads: any. */
#ifndef TIDE_BLOCKFILE_BLOOM_FILTER_H
#define TIDE_BLOCKFILE_BLOOM_FILTER_H

#include "tide/blockfile/btree.h"

/* `pages` adjacent pages of the same size. */
struct tide_bloom_filter {
    struct tide_extent first;
    uint32_t pages; /* 0: there are no items. */
};

/* Returns the item that says that a chunk has a value with this hash. */
uint64_t tide_bloom_item(uint64_t hash, uint32_t chunk);

/* ---- Writing ---- */

#define TIDE_BLOOM_RECENT_ITEMS 4096u

/* The items of a filter. A zeroed one is empty. The caller frees `items`. */
struct tide_bloom_items {
    uint64_t *items;
    size_t count, capacity;
    uint64_t recent[TIDE_BLOOM_RECENT_ITEMS]; /* Keeps out most repetitions. */
};

/* Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_bloom_add(struct tide_bloom_items *items, uint64_t item);
/* Writes a filter of the items, and removes them. Errors: those of tide_page_writer_add(). */
TIDE_CHECK_RESULT enum tide_err tide_bloom_write(struct tide_bloom_items *items,
                                                 struct tide_page_writer *file,
                                                 struct tide_bloom_filter *out,
                                                 struct tide_diag *diag);

/* Returns the size of a filter of the items that is one page, in memory. */
size_t tide_bloom_bytes(const struct tide_bloom_items *items);
/* Sets the bits of an item in a page. */
void tide_bloom_set(uint8_t *page, size_t page_bytes, uint64_t item);

/* ---- Reading ---- */

/* Returns whether the bytes of a page may have the item. */
bool tide_bloom_has(struct tide_slice page, uint64_t item);
/* Returns the only page that may have an item. The filter has pages. */
struct tide_extent tide_bloom_page(const struct tide_bloom_filter *filter, uint64_t item);
/* Gets whether the filter may have an item. Errors: those of tide_page_load(). */
TIDE_CHECK_RESULT enum tide_err tide_bloom_test(const struct tide_block_index_reader *reader,
                                                const struct tide_bloom_filter *filter,
                                                uint64_t item, bool *out);
extern const struct tide_page_type tide_bloom_page_type;

/* A page that is used as it is. */
struct tide_bytes_page {
    struct tide_cached_page base;
    struct tide_slice bytes; /* Not empty. */
};

/* The `parse` of types with such pages. */
enum tide_err tide_bytes_page_parse(struct tide_slice raw, struct tide_cached_page **out);

#endif
