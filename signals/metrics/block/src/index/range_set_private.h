/* Sets of 32-bit numbers, such as series or label pairs, as sorted ranges. */
#ifndef TIDE_BLOCK_INDEX_RANGE_SET_PRIVATE_H
#define TIDE_BLOCK_INDEX_RANGE_SET_PRIVATE_H

#include "tide/model/source.h"

/* The numbers first … end-1. */
struct tide__range {
    uint32_t first, end;
};

/* Empty if all fields but limits are zero. Functions that add to it fail with TIDE_ERR_LIMIT or
 * TIDE_ERR_NO_MEMORY. */
struct tide__ranges {
    struct tide_query_limits *limits; /* Charged for the memory. May be NULL. */
    uint64_t *items;                  /* first << 32 | end. */
    size_t count, capacity;
    uint64_t numbers; /* Sum of the lengths. */
};

void tide__ranges_deinit(struct tide__ranges *ranges);
static inline void tide__ranges_clear(struct tide__ranges *ranges)
{
    ranges->count = 0;
    ranges->numbers = 0;
}
static inline struct tide__range tide__ranges_at(const struct tide__ranges *ranges, size_t i)
{
    return (struct tide__range){(uint32_t)(ranges->items[i] >> 32), (uint32_t)ranges->items[i]};
}
/* Frees `to`, gives it the content of `from`, and leaves that empty. */
void tide__ranges_move(struct tide__ranges *to, struct tide__ranges *from);

/* Appends a range, which may be empty. If it does not lie after all others, call
 * tide__ranges_sort() before the functions below. */
TIDE_CHECK_RESULT enum tide_err tide__ranges_add(struct tide__ranges *ranges, uint32_t first,
                                                 uint32_t end);
/* Sorts the ranges, and joins those that overlap or touch. */
TIDE_CHECK_RESULT enum tide_err tide__ranges_sort(struct tide__ranges *ranges);

/* Sorts any number of items above 0 by their upper halves. spare has room for as many. */
void tide__items_sort(uint64_t *items, uint64_t *spare, size_t count);

/* Returns the index of the first range, from index `from` on, that ends after number; or count. */
size_t tide__ranges_find(const struct tide__ranges *ranges, size_t from, uint64_t number);
bool tide__ranges_contain(const struct tide__ranges *ranges, uint32_t number);
TIDE_CHECK_RESULT enum tide_err tide__ranges_subtract(struct tide__ranges *ranges,
                                                      const struct tide__ranges *other);

#endif
