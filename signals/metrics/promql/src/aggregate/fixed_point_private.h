/* Fixed-point numbers that hold the exact sum of any doubles and of their squares. */
#ifndef TIDE_PROMQL_AGGREGATE_FIXED_POINT_PRIVATE_H
#define TIDE_PROMQL_AGGREGATE_FIXED_POINT_PRIVATE_H

#include "tide/base/slice.h"

/* Digits of 32 bits. The lowest has the weight 2^-2176, because the square of the smallest double
 * is 2^-2148. The highest ones have room for 2^32 squares of the largest double, times 2^32. */
#define TIDE__WIDE_DIGITS 136
#define TIDE__WIDE_FRACTION_DIGITS 68

/* The value is the sum of the digits with their weights. Digits may be negative, and their absolute
 * values are below 2^32. All digits outside [low, high) are 0. A zeroed number is 0. */
struct tide__wide {
    int64_t digit[TIDE__WIDE_DIGITS];
    uint32_t low;
    uint32_t high;
};

/* Adds a finite double, or its square. */
void tide__wide_add(struct tide__wide *w, double v);
void tide__wide_add_square(struct tide__wide *w, double v);
void tide__wide_merge(struct tide__wide *w, const struct tide__wide *other);

/* Appends a number to `out`. */
void tide__wide_write(const struct tide__wide *w, struct tide_buf *out);
/* Reads a number. Makes `in` fail if it is none. */
void tide__wide_read(struct tide__wide *w, struct tide_reader *in);

/* Returns w / n, rounded once to the nearest double, ties to even. */
double tide__wide_mean(const struct tide__wide *w, uint32_t n);
/* Returns the variance of n values from their sum and the sum of their squares, rounded once. */
double tide__wide_variance(const struct tide__wide *sum, const struct tide__wide *squares,
                           uint32_t n);

#endif
