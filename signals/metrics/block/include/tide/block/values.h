/* Encodes the values of a chunk: lossless, compact, and decoded with vector instructions. A chunk
 * is either constant, or decimals (v = x / 10^e with integers x, if necessary with a correction in
 * units of the last place), or raw bits mapped to integers in the same order. The integers are
 * taken relative to the first or to the previous one, divided by their common divisor, and
 * bit-packed in small groups, with a few large ones stored separately. Source: Lemire and Boytsov,
 * "Decoding billions of integers per second through vectorization" (2015), for packing and
 * exceptions; Afroozeh, Kuffo and Boncz, "ALP: Adaptive Lossless floating-Point Compression"
 * (2023), for decimals. Layout: docs/format/block-values.md.
 * Threads: any. All processors decode the same bytes to the same bits. */
#ifndef TIDE_BLOCK_VALUES_H
#define TIDE_BLOCK_VALUES_H

#include "tide/base/slice.h"

/* Maximum number of values in a chunk: 2 h at 15 s. */
#define TIDE_VALUES_MAX 480
/* Number of readable bytes that must follow encoded data, because whole vectors are loaded. Their
 * content does not matter. */
#define TIDE_VALUES_PAD 64

/* Appends a chunk with count float64 values, given as bits. 1 <= count <= TIDE_VALUES_MAX. */
void tide_values_encode(const uint64_t *bits, size_t count, struct tide_buf *out);

/* Decodes the chunk of count values at the beginning of in, and sets *used to its length.
 * TIDE_VALUES_PAD readable bytes must follow in; bits must have room for count values. Safe with
 * any content, but damage may go unnoticed, so check a checksum first. Errors: TIDE_ERR_CORRUPT,
 * and the content of bits is undefined. */
TIDE_CHECK_RESULT enum tide_err tide_values_decode(struct tide_slice in, size_t count,
                                                   uint64_t *bits, size_t *used);
/* The values to decode: those at the indexes places[i] - first (modulo 2^32), which rise. */
struct tide_value_picks {
    const uint32_t *places;
    size_t count;
    uint32_t first;
};
/* Decodes only some values of the chunk, which takes all of in. If rises is not NULL, sets it to
 * whether no value of the chunk is NaN or less than the one before it. Otherwise like
 * tide_values_decode(). */
TIDE_CHECK_RESULT enum tide_err tide_values_pick(struct tide_slice in, size_t count,
                                                 const struct tide_value_picks *picks,
                                                 uint64_t *picked, bool *rises);
/* Returns whether the encoding of a chunk rules out NaN. If false, there may or may not be one. The
 * chunk must have been decoded before. */
bool tide_values_have_no_nan(struct tide_slice in);

#endif
