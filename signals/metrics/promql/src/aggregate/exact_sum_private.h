/* Exact sums of doubles. The result is the real sum of all values, rounded once, so it does not
 * depend on the order of the additions or on how they were divided among threads and processes. */
#ifndef TIDE_PROMQL_AGGREGATE_EXACT_SUM_PRIVATE_H
#define TIDE_PROMQL_AGGREGATE_EXACT_SUM_PRIVATE_H

#include "fixed_point_private.h"

#include <math.h>

/* Doubles for each sum. Six hold every sum whose values and their last bits span 318 bits. */
#define TIDE__EXACT_LEVELS 6

/* An array of sums, for example one for each step of a query. The real value of a sum is that of
 * its doubles in all levels plus its wide sum: level 0 has the rounded sum of the values, level 1
 * the sum of the rounding errors of level 0, and so on. */
struct tide__exact {
    struct tide_arena *arena;
    size_t count;
    double *level[TIDE__EXACT_LEVELS]; /* The first two always exist. NULL means that all are 0. */
    struct tide__wide **wide; /* The rest, beyond the levels. NULL, also for each sum, means 0. */
    uint8_t *special;         /* The infinities and NaN that were added. NULL means none. */
};

/* The functions below return false if there is no memory. */

/* Creates `count` sums of 0. Their memory comes from `arena`, also later. */
bool tide__exact_init(struct tide__exact *sums, struct tide_arena *arena, size_t count);
/* Adds a value to one sum. */
bool tide__exact_add(struct tide__exact *sums, size_t at, double v);
/* Adds one value to each of the sums [at, at + count). */
bool tide__exact_add_each(struct tide__exact *sums, size_t at, const double *values, size_t count);
/* Adds the exact squares of the values. */
bool tide__exact_add_squares(struct tide__exact *sums, size_t at, const double *values,
                             size_t count);
/* Adds the sums [from, from + count) of `other` to those from `at` on. */
bool tide__exact_merge(struct tide__exact *sums, size_t at, const struct tide__exact *other,
                       size_t from, size_t count);

/* Appends one sum to `out`. */
void tide__exact_write(const struct tide__exact *sums, size_t at, struct tide_buf *out);
/* Reads a sum and adds it. If `sums` is NULL, only reads it. Corrupt bytes make `in` fail or change
 * the value. */
bool tide__exact_read(struct tide__exact *sums, size_t at, struct tide_reader *in);

/* Which steps of a column are used, and where to: step `first` of its `count` steps is added to
 * step `at` of an accumulator, and so on until `end` - 1. */
struct tide__column {
    size_t count;
    size_t first, end;
    size_t at;
};
/* Returns whether all sums are in the levels, so that they can be written as columns. */
static inline bool tide__exact_has_columns(const struct tide__exact *sums)
{
    return sums->wide == NULL && sums->special == NULL;
}
/* Appends the sums [at, at + count) as columns: one for each level that is not 0 everywhere. */
void tide__exact_write_columns(const struct tide__exact *sums, size_t at, size_t count,
                               struct tide_buf *out);
/* Reads columns and adds the steps that are used. Corrupt bytes make `in` fail or change the
 * value. */
bool tide__exact_read_columns(struct tide__exact *sums, const struct tide__column *column,
                              struct tide_reader *in);

/* Returns the sum divided by n, correctly rounded; the sum itself if n is 1. n is an integer from 1
 * to 2^32 - 1. */
double tide__exact_mean(const struct tide__exact *sums, size_t at, double n);
/* Returns the population variance of n values, correctly rounded, from their sum and the sum of
 * their squares. Returns NaN if a value is infinite or NaN. */
double tide__exact_variance(const struct tide__exact *sums, const struct tide__exact *squares,
                            size_t at, double n);

#endif
