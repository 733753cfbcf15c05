/* Exact sums as columns, for partial results. */
#ifndef TIDE_PROMQL_AGGREGATE_EXACT_SUM_PRIVATE_H
#define TIDE_PROMQL_AGGREGATE_EXACT_SUM_PRIVATE_H

#include "fixed_point_private.h"

#include "tide/promql/exact_sum.h"

#include <math.h>

/* Which steps of a column are used, and where to: step `first` of its `count` steps is added to
 * step `at` of an accumulator, and so on until `end` - 1. */
struct tide__column {
    size_t count;
    size_t first, end;
    size_t at;
};
/* Returns whether all sums are in the levels, so that they can be written as columns. */
static inline bool tide__exact_has_columns(const struct tide_exact *sums)
{
    return sums->wide == NULL && sums->special == NULL;
}
/* Appends the sums [at, at + count) as columns: one for each level that is not 0 everywhere. */
void tide__exact_write_columns(const struct tide_exact *sums, size_t at, size_t count,
                               struct tide_buf *out);
/* Reads columns and adds the steps that are used. Corrupt bytes make `in` fail or change the
 * value. */
bool tide__exact_read_columns(struct tide_exact *sums, const struct tide__column *column,
                              struct tide_reader *in);

#endif
