/* A binary heap in the caller's array. The functions are always inlined, so that the compiler
 * knows the size of an item and the comparison. */
#ifndef TIDE_BASE_HEAP_H
#define TIDE_BASE_HEAP_H

#include <string.h>

/* Returns whether item a belongs nearer to the root than item b. */
typedef bool tide_heap_order(const void *context, const void *a, const void *b);

/* Adds a copy of *item to a heap of count items. The array must have room for one more. */
__attribute__((always_inline)) static inline void
tide_heap_push(void *items, size_t count, const void *item, size_t bytes_each,
               tide_heap_order *is_above, const void *context)
{
    char *base = items;
    size_t at = count;

    for (; at > 0 && is_above(context, item, base + (at - 1) / 2 * bytes_each); at = (at - 1) / 2)
        memcpy(base + at * bytes_each, base + (at - 1) / 2 * bytes_each, bytes_each);
    memcpy(base + at * bytes_each, item, bytes_each);
}

/* Overwrites the item at index `at` with a copy of *item, and sifts it down. *item must not be one
 * of the count items. To remove the root, decrease count and replace it with items[count]. */
__attribute__((always_inline)) static inline void
tide_heap_replace(void *items, size_t count, size_t at, const void *item, size_t bytes_each,
                  tide_heap_order *is_above, const void *context)
{
    char *base = items;

    for (size_t child; (child = 2 * at + 1) < count; at = child) {
        child += child + 1 < count &&
                 is_above(context, base + (child + 1) * bytes_each, base + child * bytes_each);
        if (!is_above(context, base + child * bytes_each, item))
            break;
        memcpy(base + at * bytes_each, base + child * bytes_each, bytes_each);
    }
    memmove(base + at * bytes_each, item, bytes_each); /* The same place if count is 0. */
}

#endif
