/* Quantiles of values that are divided into sets. Each set keeps only the values near the wanted
 * rank, and the numbers of values below and above them. Series are divided by hashes of their
 * labels, so the quantile of all values is almost always near that of each set.
 * tide__rank_set_quantile() notices if it is not: the result must lie between kept values of every
 * set. */
#ifndef TIDE_PROMQL_AGGREGATE_PARTIAL_QUANTILE_PRIVATE_H
#define TIDE_PROMQL_AGGREGATE_PARTIAL_QUANTILE_PRIVATE_H

#include "tide/base/slice.h"

/* The kept values of one set, in no order. Each other value is not greater (below) or not less
 * (above) than any of them. */
struct tide__rank_set {
    struct tide__rank_set *next; /* Another set, or NULL. */
    uint32_t below, above, count;
    double values[];
};

/* Makes the set for the quantile q of at least one value. Changes the order of the values. The
 * result is in `arena`; NULL: there is no memory. */
struct tide__rank_set *tide__rank_set_new(double q, double *values, size_t count,
                                          struct tide_arena *arena);

/* Computes the quantile of all sets of a list, at least one. `room` is scratch memory for
 * tide__rank_set_count() values. Returns false if the sets do not have the values at its rank. */
bool tide__rank_set_quantile(double q, const struct tide__rank_set *sets, double *room,
                             double *out);
/* Returns how many values the sets have kept. */
size_t tide__rank_set_count(const struct tide__rank_set *sets);

/* Appends a list of sets to `out`. */
void tide__rank_set_write(const struct tide__rank_set *sets, struct tide_buf *out);
/* Reads a list and puts its sets before *sets. All bytes are checked; the reader keeps a failure.
 * If `sets` is NULL, only reads them. Returns false if there is no memory. */
bool tide__rank_set_read(struct tide__rank_set **sets, struct tide_arena *arena,
                         struct tide_reader *in);

#endif
