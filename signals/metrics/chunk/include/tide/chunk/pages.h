/* An array that grows by pages, so that growing does not copy it. Only the first page begins with a
 * few items and is copied to grow, so that small arrays take little memory. */
#ifndef TIDE_CHUNK_PAGES_H
#define TIDE_CHUNK_PAGES_H

#include "tide/base/slice.h"

#define TIDE_PAGE_ITEMS 2048u

/* A zeroed array is empty. All calls for one array must pass the same item_bytes. Refer to items by
 * index, not by address, because the first page moves when it grows. */
struct tide_pages {
    uint8_t **pages;
    size_t page_count;
    size_t page_capacity;
    uint32_t first_capacity; /* Number of items that pages[0] has room for. */
    uint32_t count;
};

static inline void *tide_pages_at(const struct tide_pages *array, uint32_t index, size_t item_bytes)
{
    return array->pages[index / TIDE_PAGE_ITEMS] + index % TIDE_PAGE_ITEMS * item_bytes;
}

/* Adds an uninitialised item at index count. Errors: TIDE_ERR_NO_MEMORY, also if there are
 * UINT32_MAX items; the array is unchanged. */
TIDE_CHECK_RESULT enum tide_err tide_pages_add(struct tide_pages *array, size_t item_bytes);
/* Copies the array into the empty *out, without spare room. The caller frees *out even after a
 * failure. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_pages_copy(const struct tide_pages *array, size_t item_bytes,
                                                struct tide_pages *out);
size_t tide_pages_bytes(const struct tide_pages *array, size_t item_bytes);
void tide_pages_deinit(struct tide_pages *array);

#endif
