/* Exact sums of doubles. The result is the real sum of all values, rounded once, so it does not
 * depend on the order of the additions or on how they were divided among threads and processes. */
#ifndef TIDE_PROMQL_EXACT_SUM_H
#define TIDE_PROMQL_EXACT_SUM_H

#include "tide/base/slice.h"

struct tide__wide;

/* Doubles for each sum. Six hold every sum whose values and their last bits span 318 bits. */
#define TIDE_EXACT_LEVELS 6

/* An array of sums, for example one for each step of a query. The real value of a sum is that of
 * its doubles in all levels plus its wide sum: level 0 has the rounded sum of the values, level 1
 * the sum of the rounding errors of level 0, and so on. Callers do not use the members. Threads:
 * one at a time for all sums of an arena. */
struct tide_exact {
    struct tide_arena *arena;
    size_t count;
    double *level[TIDE_EXACT_LEVELS]; /* The first two always exist. NULL means that all are 0. */
    struct tide__wide **wide; /* The rest, beyond the levels. NULL, also for each sum, means 0. */
    uint8_t *special;         /* The infinities and NaN that were added. NULL means none. */
};

/* The functions below return false if there is no memory. */

/* Creates `count` sums of 0. Their memory comes from `arena`, also later. */
bool tide_exact_init(struct tide_exact *sums, struct tide_arena *arena, size_t count);
/* Sets one sum to 0, and keeps its memory. */
void tide_exact_clear(struct tide_exact *sums, size_t at);
/* Adds a value to one sum. */
bool tide_exact_add(struct tide_exact *sums, size_t at, double v);
/* Adds one value to each of the sums [at, at + count). */
bool tide_exact_add_each(struct tide_exact *sums, size_t at, const double *values, size_t count);
/* Adds the exact squares of the values. */
bool tide_exact_add_squares(struct tide_exact *sums, size_t at, const double *values, size_t count);
/* Adds the sums [from, from + count) of `other` to those from `at` on. */
bool tide_exact_merge(struct tide_exact *sums, size_t at, const struct tide_exact *other,
                      size_t from, size_t count);

/* Appends one sum to `out`. */
void tide_exact_write(const struct tide_exact *sums, size_t at, struct tide_buf *out);
/* Reads a sum and adds it. If `sums` is NULL, only reads it. Corrupt bytes make `in` fail or change
 * the value. */
bool tide_exact_read(struct tide_exact *sums, size_t at, struct tide_reader *in);

/* Returns the sum divided by n, correctly rounded; the sum itself if n is 1. n is an integer from 1
 * to 2^32 - 1. */
double tide_exact_mean(const struct tide_exact *sums, size_t at, double n);
/* Returns the population variance of n values, correctly rounded, from their sum and the sum of
 * their squares. Returns NaN if a value is infinite or NaN. */
double tide_exact_variance(const struct tide_exact *sums, const struct tide_exact *squares,
                           size_t at, double n);

#endif
