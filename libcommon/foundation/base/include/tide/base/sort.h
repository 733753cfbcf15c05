/* Radix sort by a 32-bit key. */
#ifndef TIDE_BASE_SORT_H
#define TIDE_BASE_SORT_H

#include <stddef.h>
#include <stdint.h>

/* Sorts items by their upper 32 bits. The sort is stable. spare must have room for count items.
 * Takes at most three passes whatever the count: it pays off from a few hundred items. */
void tide_sort_by_key(uint64_t *items, uint64_t *spare, size_t count);

#endif
