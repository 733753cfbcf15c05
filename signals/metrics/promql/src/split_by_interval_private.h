/* Splits the steps of a query or a subquery into consecutive intervals if a matrix would be too
 * large, as Mimir's query frontend splits by interval. Each interval selects only the series of its
 * own time, and its memory is freed before the next one begins. So the memory follows the result
 * and the series that exist at one time, not all series of the range multiplied by all steps. */
#ifndef TIDE_PROMQL_SPLIT_BY_INTERVAL_PRIVATE_H
#define TIDE_PROMQL_SPLIT_BY_INTERVAL_PRIVATE_H

#include "eval_private.h"

/* A subquery with more steps is always split, so that a canceled query ends soon. */
#define TIDE__INTERVAL_STEPS_MAX ((size_t)1 << 19)

/* What the evaluation of an interval has found out about its length. The atomic members are
 * relaxed: they are read after the worker threads have finished. */
struct tide__interval {
    /* By which factor the interval is longer than it should be, in thousandths. Below 1000, it
     * could be longer. */
    _Atomic uint32_t load;
    _Atomic bool is_too_long; /* The evaluation has failed for this reason alone. */
    size_t steps_max;         /* More than twice as many steps are too many, whatever the series. */
    bool may_retry;           /* If memory runs out, a shorter interval will be tried. */
};

/* Evaluates a vector or a scalar that is the whole query at the steps of eval->grid. A scalar is
 * returned as one row. Pushes subexpressions down if there is a plan, and uses the results cache.
 * If the steps were split, the matrix is sparse and belongs to the query. Errors: as
 * tide_engine_query(). */
TIDE_CHECK_RESULT enum tide_err tide__eval_intervals(struct tide__eval *eval,
                                                     const struct tide_expr *expr,
                                                     struct tide__matrix **out);
/* Does the same for the inner expression of a subquery, at the steps of `grid`. eval->grid has the
 * outer steps. */
TIDE_CHECK_RESULT enum tide_err tide__subquery_intervals(struct tide__eval *eval,
                                                         const struct tide_expr *expr,
                                                         const struct tide__grid *grid,
                                                         struct tide__matrix **out);

/* The size of a matrix, or of the groups of an aggregation, while it is being filled. */
struct tide__size {
    size_t step_count;
    uint64_t rows;
    uint64_t points;
    uint64_t step_bytes; /* Memory that the rows have for their steps. */
    double done;         /* The fraction of its input that it has. Above 0. */
};
/* Checks that a value is small enough for one interval. Errors: TIDE_ERR_LIMIT, which the caller
 * must pass on: tide__eval_intervals() then tries fewer steps. Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide__interval_check(struct tide__eval *eval,
                                                     const struct tide__size *size);
/* Does the same for the number of steps of eval->grid. */
TIDE_CHECK_RESULT enum tide_err tide__interval_check_steps(struct tide__eval *eval);
/* Fails in the same way because another process has found this load (struct tide__interval). 0
 * means that it has run out of memory. */
enum tide_err tide__interval_too_long(struct tide__eval *eval, uint32_t load);
/* Returns the size below which no value splits an interval. */
uint64_t tide__interval_small_bytes(const struct tide__eval *eval);
/* Returns whether an error of the evaluation is for the query's limit on memory. */
bool tide__is_memory_limit(const struct tide__eval *eval, enum tide_err err);

#endif
