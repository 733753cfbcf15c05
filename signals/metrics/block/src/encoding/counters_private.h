/* Encodes a column of integers that never fall, so that single ones can be decoded. It takes about
 * 2 + log2(mean increase) bits for each; if most stay the same, as many for each increase by 1.
 * Columns with bursts are encoded like floats.
 * Source: S. Vigna, "Quasi-Succinct Indices" (2013), for the Elias-Fano representation. Layout:
 * docs/format/histogram.md. */
#ifndef TIDE_BLOCK_ENCODING_COUNTERS_PRIVATE_H
#define TIDE_BLOCK_ENCODING_COUNTERS_PRIVATE_H

#include "tide/block/values.h"

/* Appends 2 to TIDE_VALUES_MAX integers of at most 2^53. */
void tide__counter_encode(const uint64_t *values, size_t count, struct tide_buf *out);

/* The rows to decode, the same for many columns. */
struct tide__counter_picks {
    uint16_t row_count; /* The columns have so many rows: 2 to TIDE_VALUES_MAX. */
    uint16_t count;
    uint16_t rows[TIDE_VALUES_MAX];   /* They rise. */
    uint16_t before[TIDE_VALUES_MAX]; /* For each row, the number of picks before it. */
};
/* Sets `before` from the other fields. */
void tide__counter_picks_finish(struct tide__counter_picks *picks);

/* Reads a column, and writes pick i to out[i * stride]. TIDE_VALUES_PAD readable bytes must follow
 * those of the reader. Corrupt bytes make it fail, or give other values. */
void tide__counter_pick(struct tide_reader *r, const struct tide__counter_picks *picks, double *out,
                        size_t stride);

#endif
