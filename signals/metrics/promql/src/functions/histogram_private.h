/* The histogram functions. classic_histogram.c handles classic buckets; histogram.c has the
 * functions for classic and native histograms. */
#ifndef TIDE_PROMQL_FUNCTIONS_HISTOGRAM_PRIVATE_H
#define TIDE_PROMQL_FUNCTIONS_HISTOGRAM_PRIVATE_H

#include "histogram/hist_private.h"
#include "labels_private.h"

#include "tide/base/number.h"

/* The label that holds a bucket's upper bound. */
#define LE "le"

/* ---- One histogram at one step ---- */

struct tide__bucket {
    double bound; /* Upper bound, inclusive. */
    double count; /* The number of observations up to the bound. */
};

/* How decreasing counts were corrected. */
struct tide__forced {
    bool is_forced;
    double bound_min; /* The lowest and highest bound of the raised buckets. */
    double bound_max;
    double difference_max;
};

/* Returns the value below which the share q of all observations lies. Interpolates linearly within
 * a bucket. The first bucket starts at 0 if its bound is above 0.
 * Returns NaN if there are no observations, no bucket up to +Inf, or only that one; returns -Inf or
 * +Inf if q is outside [0, 1].
 * buckets  Sorted by bound, duplicates allowed. Changed by the call. */
double tide__bucket_quantile(double q, struct tide__bucket *buckets, size_t count,
                             struct tide__forced *forced);
/* Returns the share of observations above `lower` and up to `upper`, with the same interpolation.
 * Returns NaN in the same cases and for NaN bounds. */
double tide__bucket_fraction(double lower, double upper, struct tide__bucket *buckets,
                             size_t count);
/* Parses a value of the label `le`. Returns false if it is malformed. */
bool tide__le_parse(struct tide_slice text, double *out);

/* ---- The histograms of a matrix ---- */

struct tide__bucket_row {
    double bound;
    const struct tide__row *row;
    size_t histogram; /* Index into tide__histograms.items. */
};

struct tide__histogram {
    struct tide_labels labels;           /* With the metric name. Classic: without `le`. */
    const struct tide__bucket_row *rows; /* Sorted by bound. */
    size_t row_count;
    /* The row that has native histograms, or NULL. */
    const struct tide__row *native;
};

/* The histograms in a matrix. Their memory belongs to the query. */
struct tide__histograms {
    struct tide__eval *eval;
    struct tide__histogram *items; /* In the order of their first rows. */
    size_t count;
    struct tide__bucket *scratch; /* Has room for the buckets of any histogram. */

    /* Private to classic_histogram.c. */
    struct tide__bucket_row *rows;
};

/* Groups the rows of argument `arg` by their labels without `le`. Adds a warning for each row whose
 * `le` is not a number, and ignores the row. */
TIDE_CHECK_RESULT enum tide_err tide__histograms_group(const struct tide__call *call, size_t arg,
                                                       struct tide__histograms *h);
/* Gets the buckets that are present at a step. Returns their number. */
size_t tide__histogram_at(const struct tide__histogram *histogram, size_t step,
                          struct tide__bucket *buckets);

/* ---- The functions ---- */

/* Adds the infos about decreasing counts that the intervals of a query have collected. */
void tide__forced_infos_report(struct tide__eval *eval);

#endif
