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
        const __typeof__(low) mid = (low) + ((high) - (low)) / 2;                                  \
                                                                                                   \
        if (is_before)                                                                             \
            (low) = mid + 1;                                                                       \
        else                                                                                       \
            (high) = mid;                                                                          \
    }                                                                                              \
    _Static_assert(sizeof(low) == sizeof(high), "both are indices")
/* NOLINTEND(bugprone-macro-parentheses) */

/* Returns the first index whose time is at_ms or later, or count. The times must not decrease. If
 * they have equal distances, as the steps of a query do, it is computed without a search. */
static inline size_t tide_search_steps(const int64_t *times_ms, size_t count, int64_t at_ms)
{
    size_t low = 0, high = count;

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
    TIDE_SEARCH(low, high, mid, times_ms[mid] < at_ms);
    return low;
}

#endif
