/* Sets of 32-bit numbers, such as series or label pairs, as sorted ranges. */
#ifndef TIDE_BLOCKFILE_RANGE_SET_H
#define TIDE_BLOCKFILE_RANGE_SET_H

#include "tide/signal/query_memory.h"

/* The numbers first … end-1. */
struct tide_range {
    uint32_t first, end;
};

/* Empty if all fields but memory.limits are zero. Functions that add to it fail with TIDE_ERR_LIMIT
 * or TIDE_ERR_NO_MEMORY. */
struct tide_ranges {
    struct tide_query_memory memory;
    uint64_t *items; /* first << 32 | end. */
    size_t count, capacity;
    uint64_t numbers; /* Sum of the lengths. */
};

void tide_ranges_deinit(struct tide_ranges *ranges);
static inline void tide_ranges_clear(struct tide_ranges *ranges)
{
    ranges->count = 0;
    ranges->numbers = 0;
}
static inline struct tide_range tide_ranges_at(const struct tide_ranges *ranges, size_t i)
{
    return (struct tide_range){(uint32_t)(ranges->items[i] >> 32), (uint32_t)ranges->items[i]};
}
/* Frees `to`, gives it the content of `from`, and leaves that empty. */
void tide_ranges_move(struct tide_ranges *to, struct tide_ranges *from);

/* Appends a range, which may be empty. If it does not lie after all others, call
 * tide_ranges_sort() before the functions below. */
TIDE_CHECK_RESULT enum tide_err tide_ranges_add(struct tide_ranges *ranges, uint32_t first,
                                                uint32_t end);
/* Sorts the ranges, and joins those that overlap or touch. */
TIDE_CHECK_RESULT enum tide_err tide_ranges_sort(struct tide_ranges *ranges);

/* Sorts any number of items above 0 by their upper halves. spare has room for as many. */
void tide_ranges_sort_items(uint64_t *items, uint64_t *spare, size_t count);

/* Returns the index of the first range, from index `from` on, that ends after number; or count. */
size_t tide_ranges_find(const struct tide_ranges *ranges, size_t from, uint64_t number);
bool tide_ranges_contain(const struct tide_ranges *ranges, uint32_t number);
TIDE_CHECK_RESULT enum tide_err tide_ranges_subtract(struct tide_ranges *ranges,
                                                     const struct tide_ranges *other);

#endif
