#include "tide/base/sort.h"
#include "tide/base/slice.h"

#include <string.h>

#define RADIX_BITS 11u
#define RADIX ((size_t)1 << RADIX_BITS)

/* Sorts by the least significant digit first. */
void tide_sort_by_key(uint64_t *items, uint64_t *spare, size_t count)
{
    uint64_t *from = items, *to = spare;

    if (count < 2)
        return;
    for (unsigned shift = 32; shift < 64; shift += RADIX_BITS) {
        size_t starts[RADIX] = {0};
        size_t sum = 0;
        uint64_t *swap;

        for (size_t i = 0; i < count; i++)
            starts[from[i] >> shift & (RADIX - 1)]++;
        /* All items share this digit, as keys of one shard do in their leading bits. */
        if (starts[from[0] >> shift & (RADIX - 1)] == count)
            continue;
        for (size_t digit = 0; digit < RADIX; digit++) {
            size_t here = starts[digit];

            starts[digit] = sum;
            sum += here;
        }
        for (size_t i = 0; i < count; i++)
            to[starts[from[i] >> shift & (RADIX - 1)]++] = from[i];
        swap = from;
        from = to;
        to = swap;
    }
    if (from != items)
        memcpy(items, from, count * sizeof(*items));
}
