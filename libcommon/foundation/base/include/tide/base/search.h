/* Binary search. */
#ifndef TIDE_BASE_SEARCH_H
#define TIDE_BASE_SEARCH_H

#include <stddef.h>
#include <stdint.h>

/* NOLINTBEGIN(bugprone-macro-parentheses): mid is a name that is declared here. */
/* Moves low to the first index before high for which is_before is false; to high if there is none.
 * is_before is an expression with the index mid. It must not be true again after it was false. */
#define TIDE_SEARCH(low, high, mid, is_before)                                                     \
    while ((low) < (high)) {                                                                       \
        const typeof(low) mid = (low) + ((high) - (low)) / 2;                                      \
                                                                                                   \
        if (is_before)                                                                             \
            (low) = mid + 1;                                                                       \
        else                                                                                       \
            (high) = mid;                                                                          \
    }                                                                                              \
    static_assert(sizeof(low) == sizeof(high), "both are indices")

/* Sets the size_t `at` to the index of a wanted item among count sorted ones, or to SIZE_MAX.
 * order is an expression that compares the item at `at` with the wanted one, as strcmp() does. */
#define TIDE_FIND(at, count, order)                                                                \
    for (size_t low_ = 0, high_ = (count);                                                         \
         (at = low_ < high_ ? low_ + (high_ - low_) / 2 : SIZE_MAX) != SIZE_MAX;) {                \
        const int order_ = (order);                                                                \
                                                                                                   \
        if (order_ == 0)                                                                           \
            break;                                                                                 \
        if (order_ < 0)                                                                            \
            low_ = at + 1;                                                                         \
        else                                                                                       \
            high_ = at;                                                                            \
    }                                                                                              \
    static_assert(sizeof(at) == sizeof(size_t), "it is an index")
/* NOLINTEND(bugprone-macro-parentheses) */

/* Returns the first index whose time is at_ms or later, or count. The times must not decrease. */
static inline size_t tide_search_times(const int64_t *times_ms, size_t count, int64_t at_ms)
{
    size_t low = 0;

    TIDE_SEARCH(low, count, mid, times_ms[mid] < at_ms);
    return low;
}

/* Does the same, but without a search if the distances are equal, as between a query's steps. */
static inline size_t tide_search_steps(const int64_t *times_ms, size_t count, int64_t at_ms)
{
    if (count == 0 || times_ms[0] >= at_ms)
        return 0;
    if (times_ms[count - 1] < at_ms)
        return count;
    if (times_ms[1] > times_ms[0]) {
        const uint64_t before = ((uint64_t)at_ms - (uint64_t)times_ms[0] - 1) /
                                ((uint64_t)times_ms[1] - (uint64_t)times_ms[0]);

        if (before < count - 1 && times_ms[before] < at_ms && times_ms[before + 1] >= at_ms)
            return (size_t)before + 1;
    }
    return tide_search_times(times_ms, count, at_ms);
}

#endif
