/* An array with 32-bit indexes that takes memory only for the items in use. It is made for state
 * that is indexed by series reference: references rise and are never used again, so after some
 * churn or a split most of them have no series.
 *
 * Indexes are divided into pages. A page stores its items side by side, in the order of their
 * indexes. While these are consecutive, the place of an item is a subtraction. Otherwise the page
 * has a bitmap of its indexes, and the place is the number of bits before that of the item: its
 * rank (Jacobson, "Space-efficient static trees and graphs", FOCS 1989). Either way a lookup
 * touches no other item.
 *
 * An item whose bytes are all zero is unused. Removing an item only zeroes it; when a sixteenth of
 * a page has been removed, the other items move together. So a removal copies 16 items on average.
 *
 * Beside its items, a page takes 24 bytes, and 320 more with a bitmap. A page without items takes
 * one pointer, which makes 4 KiB for a million indexes.
 *
 * Threads: any number may read while none writes. */
#ifndef TIDE_BASE_SPARSE_ARRAY_H
#define TIDE_BASE_SPARSE_ARRAY_H

#include "tide/base/err.h"

#include <stddef.h>
#include <stdint.h>

#define TIDE_SPARSE_PAGE_ITEMS 2048u
#define TIDE_SPARSE_PAGE_WORDS (TIDE_SPARSE_PAGE_ITEMS / 64)

/* Says for which offsets, counted from the start of a page, the page has an item. */
struct tide_sparse_bitmap {
    uint64_t words[TIDE_SPARSE_PAGE_WORDS];
    uint16_t ranks[TIDE_SPARSE_PAGE_WORDS]; /* The number of bits in all earlier words. */
};

struct tide_sparse_page {
    uint8_t *items;
    struct tide_sparse_bitmap *bitmap; /* NULL: the offsets are consecutive, from `first` on. */
    uint16_t first;
    uint16_t count; /* At least 1. */
    uint16_t capacity;
    uint16_t removals; /* Since the items last moved together. */
};

/* A zeroed array is empty. All calls for one array must pass the same item_bytes. Adding or
 * removing an item may move the others, so keep indexes across these calls, not pointers. */
struct tide_sparse_array {
    struct tide_sparse_page **pages; /* NULL for a page without items. */
    size_t page_count;
    size_t page_capacity;
    size_t count; /* Items in the pages, some of which may be unused. */
    size_t bytes; /* All memory of the array. */
};

/* Returns the number of bits before an offset. */
static inline uint32_t tide_sparse_rank(const struct tide_sparse_bitmap *bitmap, uint32_t offset)
{
    const uint64_t earlier = bitmap->words[offset / 64] & ((UINT64_C(1) << offset % 64) - 1);

    return bitmap->ranks[offset / 64] + (uint32_t)__builtin_popcountll(earlier);
}

/* Returns the item with this index. If there is none in use, it returns NULL or a zeroed item. */
static inline void *tide_sparse_find(const struct tide_sparse_array *array, uint32_t index,
                                     size_t item_bytes)
{
    const size_t number = index / TIDE_SPARSE_PAGE_ITEMS;
    const uint32_t offset = index % TIDE_SPARSE_PAGE_ITEMS;
    const struct tide_sparse_page *page = number < array->page_count ? array->pages[number] : NULL;

    if (page == NULL)
        return NULL;
    if (page->bitmap == NULL) {
        const uint32_t place = offset - page->first; /* Wraps for an offset before the first. */

        return place < page->count ? page->items + place * item_bytes : NULL;
    }
    if ((page->bitmap->words[offset / 64] >> offset % 64 & 1) == 0)
        return NULL;
    return page->items + tide_sparse_rank(page->bitmap, offset) * item_bytes;
}

/* Returns the first item from *index on, which may be a zeroed one, and sets *index to its index.
 * Returns NULL if there is none. Items may be added and removed between two calls. */
void *tide_sparse_next(const struct tide_sparse_array *array, uint32_t *index, size_t item_bytes);

/* Gets the item with this index, which is zeroed if it was not in use. Adding in the order of the
 * indexes takes constant time; otherwise the later items of the page are moved.
 * index  Below UINT32_MAX, so that a loop over tide_sparse_next() can step past it.
 * Errors: TIDE_ERR_NO_MEMORY, and the array has the same items as before. */
TIDE_CHECK_RESULT enum tide_err tide_sparse_add(struct tide_sparse_array *array, uint32_t index,
                                                size_t item_bytes, void **out);

/* Removes an item, which tide_sparse_find() must find. */
void tide_sparse_remove(struct tide_sparse_array *array, uint32_t index, size_t item_bytes);

/* Copies the array into the empty *out. The caller frees *out even after a failure. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_sparse_copy(const struct tide_sparse_array *array,
                                                 size_t item_bytes, struct tide_sparse_array *out);

void tide_sparse_deinit(struct tide_sparse_array *array);

#endif
