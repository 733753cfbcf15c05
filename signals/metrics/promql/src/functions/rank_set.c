#include "rank_set_private.h"

#include "tide/base/assert.h"
#include "tide/base/sort.h"
#include "tide/model/sample.h"

#include <math.h>

/* With 64 words in a block, the windows of some weeks have about as many blocks. */
#define BLOCK_WORDS 64u
#define BLOCK_RANKS ((size_t)BLOCK_WORDS * 64)

/* Returns a number that has the order of the value. */
static uint64_t order_of(double value)
{
    const uint64_t bits = tide_value_bits(value), sign = UINT64_C(1) << 63;

    if (isnan(value))
        return 0;
    return (bits & sign) != 0 ? ~bits : bits | sign;
}

void tide__rank_set_init(struct tide__rank_set *set, const double *values, size_t count,
                         void *scratch)
{
    const size_t words = count / 64 + 1, blocks = count / BLOCK_RANKS + 1;
    uint64_t *sorted = scratch, *spare = sorted + count, *bits = spare + count;
    uint32_t *ranks = (uint32_t *)(void *)(bits + words);

    /* The sort is stable and has keys of 32 bits, so it takes the lower half first. */
    for (size_t i = 0; i < count; i++)
        sorted[i] = order_of(values[i]) << 32 | i;
    tide_sort_by_key(sorted, spare, count);
    for (size_t i = 0; i < count; i++) {
        const uint32_t index = (uint32_t)sorted[i];

        sorted[i] = order_of(values[index]) >> 32 << 32 | index;
    }
    tide_sort_by_key(sorted, spare, count);
    for (size_t i = 0; i < count; i++)
        ranks[(uint32_t)sorted[i]] = (uint32_t)i;
    *set = (struct tide__rank_set){.values = values,
                                   .count = count,
                                   .sorted = sorted,
                                   .ranks = ranks,
                                   .bits = bits,
                                   .block_counts = ranks + count};
    memset(set->bits, 0, words * sizeof(*set->bits));
    memset(set->block_counts, 0, blocks * sizeof(*set->block_counts));
}

void tide__rank_set_move(struct tide__rank_set *set, uint32_t lo, uint32_t hi)
{
    TIDE_ASSERT(lo >= set->lo);
    TIDE_ASSERT(hi >= set->hi);
    for (uint32_t i = set->lo; i < lo && i < set->hi; i++) {
        set->bits[set->ranks[i] / 64] &= ~(UINT64_C(1) << set->ranks[i] % 64);
        set->block_counts[set->ranks[i] / BLOCK_RANKS]--;
    }
    for (uint32_t i = set->hi > lo ? set->hi : lo; i < hi; i++) {
        set->bits[set->ranks[i] / 64] |= UINT64_C(1) << set->ranks[i] % 64;
        set->block_counts[set->ranks[i] / BLOCK_RANKS]++;
    }
    set->lo = lo;
    set->hi = hi;
}

double tide__rank_set_select(const struct tide__rank_set *set, size_t k)
{
    size_t block = 0, word;
    uint64_t bits;

    TIDE_ASSERT(k < set->hi - set->lo);
    while (k >= set->block_counts[block])
        k -= set->block_counts[block++];
    for (word = block * BLOCK_WORDS;; word++) {
        const size_t in_word = (size_t)__builtin_popcountll(set->bits[word]);

        if (k < in_word)
            break;
        k -= in_word;
    }
    for (bits = set->bits[word]; k > 0; k--)
        bits &= bits - 1; /* This clears the lowest bit. */
    return set->values[(uint32_t)set->sorted[word * 64 + (size_t)__builtin_ctzll(bits)]];
}

size_t tide__rank_set_select_work(const struct tide__rank_set *set)
{
    return set->count / BLOCK_RANKS + BLOCK_WORDS + 64;
}
