/* Exact sums of native histograms. As with floats, the result depends neither on the order of the
 * additions nor on how they were divided. */
#ifndef TIDE_PROMQL_AGGREGATE_EXACT_SUM_HISTOGRAM_PRIVATE_H
#define TIDE_PROMQL_AGGREGATE_EXACT_SUM_HISTOGRAM_PRIVATE_H

#include "exact_sum_private.h"
#include "histogram/hist_private.h"

/* The common layout of the histograms in a sum: the coarsest schema, or the bounds of all. */
struct tide__exact_layout {
    int32_t schema;
    uint32_t bound_count;
    const double *bounds;
    /* The smallest and the largest zero threshold. If they differ, tide__exact_hist_finish() moves
     * buckets to the zero bucket, because only then all populated buckets are known. */
    double zero_min;
    double zero_max;
};

/* The buckets of one side in increasing order of index, without duplicates. */
struct tide__exact_side {
    int32_t *index;
    struct tide_exact counts;
};

/* The sum of n histograms. Zeroed, except for the arena, it is the sum of none. */
struct tide__exact_hist {
    struct tide_arena *arena;
    double n;
    uint8_t resets; /* Bit 1 << r is set if a histogram has the hint r (enum tide_counter_reset). */
    bool incompatible; /* Exponential and custom buckets were mixed. There is no sum. */
    bool reconciled;   /* The custom bounds differed. Only the common ones were kept. */
    struct tide__exact_layout layout;
    struct tide_exact totals;         /* The zero count, the count and the sum of observations. */
    struct tide__exact_side sides[2]; /* Negative and positive buckets. */
};

/* The functions that return bool return false if there is no memory. `scratch` has memory that is
 * not used after the call. */

bool tide__exact_hist_add(struct tide__exact_hist *sum, const struct tide_histogram *h,
                          struct tide_arena *scratch);
bool tide__exact_hist_merge(struct tide__exact_hist *sum, const struct tide__exact_hist *other,
                            struct tide_arena *scratch);
/* Returns the sum, or the mean if `is_mean`, in `arena`. Returns NULL if there is no memory. The
 * sum must not be empty or incompatible. */
const struct tide_histogram *tide__exact_hist_finish(const struct tide__exact_hist *sum,
                                                     bool is_mean, struct tide_arena *arena);

void tide__exact_hist_write(const struct tide__exact_hist *sum, struct tide_buf *out);
/* Reads a sum to *out, with memory from `arena`. Makes `in` fail if the bytes are corrupt. */
bool tide__exact_hist_read(struct tide__exact_hist *out, struct tide_arena *arena,
                           struct tide_reader *in);

#endif
