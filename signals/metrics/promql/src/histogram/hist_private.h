/* Arithmetic on native histograms. A struct tide_histogram is never changed. Sums use the mutable
 * struct tide__hist_sum, which has sorted lists of buckets instead of spans. Source: Prometheus
 * documentation, "Native Histograms" specification. */
#ifndef TIDE_PROMQL_HISTOGRAM_HIST_PRIVATE_H
#define TIDE_PROMQL_HISTOGRAM_HIST_PRIVATE_H

#include "tide/model/histogram.h"
#include "tide/model/sample.h"
#include "tide/promql/parse.h"

static inline bool tide__hist_is_stale(const struct tide_histogram *h)
{
    return tide_value_is_stale(h->sum);
}

/* ---- Buckets (buckets.c) ---- */

struct tide__hist_bucket {
    double lower;
    double upper;
    double count;
    bool is_zero; /* True for the zero bucket. */
    bool lower_inclusive;
    bool upper_inclusive;
};

/* The position in the buckets of one side. It can move in both directions. */
struct tide__hist_side {
    const struct tide_bucket_span *spans;
    uint32_t span_count;
    const double *counts;
    uint32_t count;
    uint32_t span; /* The span of bucket `at`, and the position in that span. */
    uint32_t within;
    int64_t index; /* The bucket's index in the schema. */
    uint32_t at;   /* Index into `counts`. Equal to `count` past the end. */
};

/* Moves to the first, last, next or previous bucket. Returns false if there is none. */
bool tide__hist_side_first(const struct tide_histogram *h, bool positive,
                           struct tide__hist_side *side);
static inline bool tide__hist_side_next(struct tide__hist_side *side)
{
    if (++side->at >= side->count)
        return false;
    side->index++;
    side->within++;
    while (side->within >= side->spans[side->span].length) {
        side->within = 0;
        side->index += side->spans[++side->span].offset;
    }
    return true;
}
/* Returns the bounds of a bucket. They may overlap with the zero bucket. */
struct tide__hist_bucket tide__hist_bucket_at(const struct tide_histogram *h, bool positive,
                                              int64_t index, double count);

/* Iterates over all buckets in increasing or decreasing order of bounds. Returns empty buckets too,
 * except for the zero bucket. */
struct tide__hist_iter {
    const struct tide_histogram *h;
    bool falling;
    int phase;
    bool started;
    struct tide__hist_side side;
    /* Set this after tide__hist_iter_init() to get the buckets as Prometheus prints them, not as in
     * its JSON: buckets may overlap with the zero bucket, which may have a negative count. */
    bool printed;
};
void tide__hist_iter_init(struct tide__hist_iter *it, const struct tide_histogram *h, bool falling);
bool tide__hist_iter_next(struct tide__hist_iter *it, struct tide__hist_bucket *out);

/* Returns true if two histograms are equal bit for bit, empty buckets included. The reset hint and
 * the division into spans are ignored. */
bool tide__hist_equal(const struct tide_histogram *a, const struct tide_histogram *b);

/* ---- Sums (sum.c, align.c) ---- */

/* Buckets in increasing order of index, without duplicates. `lost` has the rounding errors, or is
 * NULL if they are not tracked. */
struct tide__hist_list {
    int32_t *index;
    double *count;
    double *lost;
    uint32_t used;
    uint32_t room;
};

struct tide__hist_sum {
    struct tide_arena *arena;
    /* Temporary memory for additions. NULL means that they use `arena`. */
    struct tide_arena *scratch;
    bool compensated;
    enum tide_counter_reset reset;
    int32_t schema;
    double zero_threshold;
    double zero_count, zero_lost;
    double count, count_lost;
    double sum, sum_lost;
    struct tide__hist_list positive;
    struct tide__hist_list negative;
    const double *custom_values;
    uint32_t custom_count;
};

/* Additional results of an addition. */
struct tide__hist_outcome {
    /* One histogram has exponential and one custom buckets. The sum was not changed. */
    bool incompatible;
    /* One has the hint of a counter reset and the other the hint that there was none. */
    bool collision;
    bool reconciled; /* The custom bounds differed. Only the common ones were kept. */
};

/* The functions below return false if there is no memory. They allocate arrays in `arena`. */
bool tide__hist_sum_init(struct tide__hist_sum *sum, struct tide_arena *arena, bool compensated,
                         const struct tide_histogram *h);
/* Adds sign (1 or -1) times h. The result has the coarser schema and the wider zero bucket of the
 * two. */
bool tide__hist_sum_add(struct tide__hist_sum *sum, const struct tide_histogram *h, double sign,
                        struct tide__hist_outcome *outcome);
void tide__hist_sum_multiply(struct tide__hist_sum *sum, double factor);
/* Division by zero removes all buckets. */
void tide__hist_sum_divide(struct tide__hist_sum *sum, double divisor);
/* Makes a histogram from a sum: adds the rounding errors and omits empty buckets. The result is
 * allocated in `arena` and shares nothing with the sum. Returns NULL if there is no memory. */
const struct tide_histogram *tide__hist_sum_finish(const struct tide__hist_sum *sum,
                                                   struct tide_arena *arena);
/* Returns true if a count or the sum of observations is infinite. */
bool tide__hist_sum_overflows(const struct tide__hist_sum *sum);
/* Returns true if an addition could overflow. The sum of two histograms for which this is false
 * does not overflow, so an average needs no backup copy. */
bool tide__hist_sum_is_large(const struct tide__hist_sum *sum);
bool tide__hist_is_large(const struct tide_histogram *h);
bool tide__hist_sum_copy(struct tide__hist_sum *to, const struct tide__hist_sum *from);

/* For sum.c and align.c. */
bool tide__hist_list_make(struct tide__hist_list *list, struct tide_arena *arena, uint32_t room,
                          bool compensated);
/* Changes both to the finest schema, zero threshold and custom bounds that they can have in
 * common. */
bool tide__hist_align(struct tide__hist_sum *a, struct tide__hist_sum *b, bool *reconciled);
/* Returns the zero count that h would have with a larger threshold. Buckets with observations are
 * never split, so *threshold may be raised. */
double tide__hist_zero_count(const struct tide__hist_sum *h, double *threshold);
/* Raises the zero threshold, and moves the buckets below it to the zero bucket. */
void tide__hist_widen_zero(struct tide__hist_sum *h, double threshold);
/* Returns the index of an exponential bucket in a schema that is `steps` levels coarser. */
int32_t tide__hist_coarser_index(int32_t index, int32_t steps);
/* Merges the buckets of an exponential histogram to a coarser schema. */
void tide__hist_coarsen(struct tide__hist_sum *h, int32_t schema);

/* ---- One histogram (arithmetic.c) ---- */

const struct tide_histogram *tide__hist_copy(const struct tide_histogram *h,
                                             struct tide_arena *arena);
/* Returns a copy with another reset hint. It shares the arrays. */
const struct tide_histogram *tide__hist_with_reset(const struct tide_histogram *h,
                                                   enum tide_counter_reset reset,
                                                   struct tide_arena *arena);
const struct tide_histogram *tide__hist_multiply(const struct tide_histogram *h, double factor,
                                                 struct tide_arena *arena);
const struct tide_histogram *tide__hist_divide(const struct tide_histogram *h, double divisor,
                                               struct tide_arena *arena);
/* Computes a + sign * b. *out is NULL if the two are incompatible. Returns false if there is no
 * memory. */
bool tide__hist_add(const struct tide_histogram *a, const struct tide_histogram *b, double sign,
                    struct tide_arena *arena, struct tide__hist_outcome *outcome,
                    const struct tide_histogram **out);
/* Interpolates linearly between two histograms; `part` is 0 at `before` and 1 at `after`. *out is
 * NULL if the two are incompatible. Returns false if there is no memory. */
bool tide__hist_between(const struct tide_histogram *before, const struct tide_histogram *after,
                        double part, struct tide_arena *arena, struct tide__hist_outcome *outcome,
                        const struct tide_histogram **out);
/* Returns true if the counter was reset between `before` and h. Uses the hint of h, or, if it is
 * unknown, whether a count decreased. May wrongly return true if there is no memory in
 * `scratch`. */
bool tide__hist_is_reset(const struct tide_histogram *h, const struct tide_histogram *before,
                         struct tide_arena *scratch);

/* ---- The increase of a counter without resets (increase.c) ---- */

/* Returns whether a bucket lies within the zero bucket. */
bool tide__hist_has_hidden_buckets(const struct tide_histogram *h);

enum tide__buckets_wanted { TIDE__BUCKETS_NONE, TIDE__BUCKETS_POPULATED, TIDE__BUCKETS_ANY };
/* Computes (last - first) * factor as a sum would, but faster. Both have the same bounds, `first`
 * has no hidden buckets, and factor is finite. The result is a gauge that may share arrays with
 * `last`. *out is NULL if `first` has spans that `last` lacks. Returns false if there is no memory.
 */
bool tide__hist_increase(const struct tide_histogram *first, const struct tide_histogram *last,
                         double factor, enum tide__buckets_wanted wanted, struct tide_arena *arena,
                         const struct tide_histogram **out);

/* ---- Statistics (statistics.c) ---- */

/* Returns the value below which the share q of observations lies. Interpolates logarithmically in
 * exponential buckets, and linearly in custom buckets and the zero bucket. */
double tide__hist_quantile(const struct tide_histogram *h, double q);
/* Returns the share of observations in (lower, upper). */
double tide__hist_fraction(const struct tide_histogram *h, double lower, double upper);
double tide__hist_variance(const struct tide_histogram *h);
/* Removes the observations above `at` if `upper` is set, otherwise those below it. The bucket that
 * contains `at` is divided by interpolation. Returns NULL if there is no memory. */
const struct tide_histogram *tide__hist_trim(const struct tide_histogram *h, double at, bool upper,
                                             struct tide_arena *arena);

#endif
