/* Finds the k-th smallest value of a window that slides over a series.
 *
 * The series is sorted once, which gives each sample a rank. A window is a set of ranks: a bitmap,
 * with the number of bits in each of its blocks. A sample enters or leaves in constant time. The
 * k-th value is found by adding up the counts of blocks, and then the bits of one block. */
#ifndef TIDE_PROMQL_FUNCTIONS_RANK_SET_PRIVATE_H
#define TIDE_PROMQL_FUNCTIONS_RANK_SET_PRIVATE_H

#include <stddef.h>
#include <stdint.h>

struct tide__rank_set {
    const double *values;
    size_t count;
    const uint64_t *sorted; /* For each rank, the lower 32 bits are the index of its sample. */
    const uint32_t *ranks;  /* For each sample. */
    uint64_t *bits;
    uint32_t *block_counts;
    uint32_t lo, hi; /* The set has the samples from lo to hi - 1. */
};

/* Makes an empty set for fewer than 2^32 values, of which NaN is the smallest. Borrows the values,
 * and `scratch`, which has 32 * count + 64 aligned bytes. */
void tide__rank_set_init(struct tide__rank_set *set, const double *values, size_t count,
                         void *scratch);
/* Makes the set that of the samples from lo to hi - 1. Neither bound may decrease. */
void tide__rank_set_move(struct tide__rank_set *set, uint32_t lo, uint32_t hi);
/* Returns the value that has k smaller ones before it. The set has more than k samples. */
double tide__rank_set_select(const struct tide__rank_set *set, size_t k);
/* Returns how many counts and words that call reads at most. */
size_t tide__rank_set_select_work(const struct tide__rank_set *set);

#endif
