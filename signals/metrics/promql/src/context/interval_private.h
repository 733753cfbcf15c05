/* How code that fills a matrix tells the operator `split` that the steps are too many. That
 * operator (split/split.c) then evaluates consecutive intervals of them. */
#ifndef TIDE_PROMQL_CONTEXT_INTERVAL_PRIVATE_H
#define TIDE_PROMQL_CONTEXT_INTERVAL_PRIVATE_H

#include "eval_private.h"

/* A subquery with more steps is always split, so that a canceled query ends soon. */
#define TIDE__INTERVAL_STEPS_MAX ((size_t)1 << 19)
/* Whether downsampled data is used depends on the distance of the steps, so an interval needs two.
 */
#define TIDE__INTERVAL_STEPS_MIN ((size_t)2)
/* A long interval has at least this many times the steps of the windows before it, whose samples
 * are read twice. */
#define TIDE__INTERVAL_WINDOWS_MIN 8
/* The load that an interval should have. */
#define TIDE__INTERVAL_LOAD_WANTED 800.0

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

/* The size of a matrix, or of the groups of an aggregation, while it is being filled. */
struct tide__size {
    size_t step_count;
    uint64_t rows;
    uint64_t points;
    uint64_t step_bytes; /* Memory that the rows have for their steps. */
    double done;         /* The fraction of its input that it has. Above 0. */
};
/* Checks that a value is small enough for one interval. Errors: TIDE_ERR_LIMIT, which the caller
 * must pass on, so that fewer steps are tried. Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide__interval_check(struct tide__eval *eval,
                                                     const struct tide__size *size);
/* Does the same for the number of steps of eval->grid. */
TIDE_CHECK_RESULT enum tide_err tide__interval_check_steps(struct tide__eval *eval);
/* Raises the load of an interval to at least this. Threads: any. */
void tide__interval_raise_load(struct tide__interval *interval, double load);
/* Does the same, marks the interval as too long, and returns TIDE_ERR_LIMIT. */
enum tide_err tide__interval_too_long(struct tide__interval *interval, double load);
/* Returns the size below which no value splits an interval. */
uint64_t tide__interval_small_bytes(const struct tide__eval *eval);

#endif
