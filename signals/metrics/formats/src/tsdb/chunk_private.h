/* Constants shared by the encoder and the decoder of Prometheus' chunks. */
#ifndef TIDE_FORMATS_TSDB_CHUNK_PRIVATE_H
#define TIDE_FORMATS_TSDB_CHUNK_PRIVATE_H

#include "tide/formats/tsdb_block.h"
#include "tide/formats/tsdb_chunk.h"

/* Widths of integers in histograms. A number is written as n ones, a zero, and width[n - 1] bits; a
 * single zero bit means 0, and eight ones mean 64 bits. */
static const unsigned tide__tsdb_number_widths[] = {3, 6, 9, 12, 18, 25, 56};
#define TSDB_NUMBER_WIDTHS 7u

/* Flags after the number of samples of a histogram chunk: whether there was a reset before it. */
enum {
    TSDB_RESET_YES = 0x80,
    TSDB_RESET_NO = 0x40,
    TSDB_RESET_GAUGE = 0xc0,
    TSDB_RESET_MASK = 0xc0
};

/* A zero threshold that is a power of two takes one byte: its exponent plus this. */
#define TSDB_THRESHOLD_BIAS 243

/* Returns whether the counts of h are lower than those of the previous histogram, so that there was
 * a reset. before may be NULL. */
bool tide__histogram_shows_reset(const struct tide_histogram *before,
                                 const struct tide_histogram *h);

/* The encoding of chunks in Thanos' downsampled blocks. */
#define TSDB_AGGREGATE_ENCODING 0xffu
/* Appends the windows of such a chunk, or of an ordinary one. Errors: those of
 * tide_tsdb_chunk_decode(). */
TIDE_CHECK_RESULT enum tide_err tide__tsdb_windows_decode(unsigned encoding, struct tide_slice data,
                                                          struct tide_tsdb_windows *windows,
                                                          struct tide_diag *diag);
/* Decodes the XOR chunk with Thanos' counter, which repeats timestamps. They are not checked. */
TIDE_CHECK_RESULT enum tide_err tide__tsdb_counter_decode(struct tide_slice data,
                                                          struct tide_arena *arena,
                                                          struct tide_series_samples *out,
                                                          struct tide_diag *diag);

#endif
