/* An array with 32-bit indexes that takes memory only for the items in use. It is made for state
 * that is indexed by series reference: references rise and are never used again, so after some
 * churn or a split most of them have no series.
 *
 * Indexes are divided into pages. A page stores its items side by side, in the order of their
 * offsets, which are their indexes counted from the start of the page. It finds the place of an
 * item in one of three ways, none of which touches another item:
 *   - If the offsets are consecutive, it subtracts the first one.
 *   - If there are few, it searches a sorted list of them.
 *   - Otherwise it has a bitmap of them, and the place is the number of earlier bits: the rank
 *     (Jacobson, "Space-efficient static trees and graphs", FOCS 1989).
 *
 * An item whose bytes are all zero is unused. Removing an item only zeroes it; when a sixteenth of
 * a page has been removed, the other items move together. So a removal copies 16 items on average.
 *
 * A page takes 24 bytes, and at most 5 for each item beside the item itself. A page without items
 * takes one pointer, which makes 4 KiB for a million indexes.
 *
 * Threads: any number may read while none writes. */
#ifndef TIDE_BASE_SPARSE_ARRAY_H
#define TIDE_BASE_SPARSE_ARRAY_H

#include "tide/base/err.h"

#include <stddef.h>
#include <stdint.h>

#define TIDE_SPARSE_PAGE_ITEMS 2048u
#define TIDE_SPARSE_PAGE_WORDS (TIDE_SPARSE_PAGE_ITEMS / 64)
/* A page with more items has a bitmap instead of a list. Searching so many takes six steps. */
#define TIDE_SPARSE_LIST_MAX 64u

/* Says at which offsets a page has an item. */
struct tide_sparse_bitmap {
    uint64_t words[TIDE_SPARSE_PAGE_WORDS];
    uint16_t ranks[TIDE_SPARSE_PAGE_WORDS]; /* The number of bits in all earlier words. */
};

struct tide_sparse_page {
    uint8_t *items;
    /* NULL if the offsets are consecutive. Otherwise `count` sorted uint16_t if that is at most
     * TIDE_SPARSE_LIST_MAX, or else a struct tide_sparse_bitmap. */
    void *offsets;
    uint16_t first; /* The first of consecutive offsets. */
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

/* Returns the number of offsets in a list, which is not empty, that are below an offset. The steps
 * do not branch on the comparison, because its result cannot be predicted. */
static inline uint32_t tide_sparse_search(const uint16_t *list, uint32_t count, uint32_t offset)
{
    uint32_t low = 0;

    while (count > 1) {
        const uint32_t half = count / 2;

        low += list[low + half - 1] < offset ? half : 0;
        count -= half;
    }
    return low + (list[low] < offset);
}

/* Returns the item with this index. If there is none in use, it returns NULL or a zeroed item. */
static inline void *tide_sparse_find(const struct tide_sparse_array *array, uint32_t index,
                                     size_t item_bytes)
{
    const size_t number = index / TIDE_SPARSE_PAGE_ITEMS;
    const uint32_t offset = index % TIDE_SPARSE_PAGE_ITEMS;
    const struct tide_sparse_page *page = number < array->page_count ? array->pages[number] : NULL;
    uint32_t place;

    if (page == NULL)
        return NULL;
    if (page->offsets == NULL) {
        place = offset - page->first; /* Wraps for an offset before the first. */
        if (place >= page->count)
            return NULL;
    } else if (page->count <= TIDE_SPARSE_LIST_MAX) {
        const uint16_t *list = page->offsets;

        place = tide_sparse_search(list, page->count, offset);
        if (place == page->count || list[place] != offset)
            return NULL;
    } else {
        const struct tide_sparse_bitmap *bitmap = page->offsets;

        if ((bitmap->words[offset / 64] >> offset % 64 & 1) == 0)
            return NULL;
        place = tide_sparse_rank(bitmap, offset);
    }
    return page->items + place * item_bytes;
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
