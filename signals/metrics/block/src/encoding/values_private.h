/* The layout of a chunk of values, shared by encoder and decoder. */
#ifndef TIDE_BLOCK_ENCODING_VALUES_PRIVATE_H
#define TIDE_BLOCK_ENCODING_VALUES_PRIVATE_H

#include "integers_private.h"

/* The first byte: bits 0 and 1 are the domain; for constants, bits 2 to 4 are an exponent;
 * otherwise the other bits are flags. */
enum tide__domain { TIDE__CONSTANT = 0, TIDE__DECIMAL = 1, TIDE__BITS = 2, TIDE__DECIMAL_ULPS = 3 };
#define TIDE__DOMAIN_MASK 3u
#define TIDE__CONSTANT_RAW 7u /* Instead of an exponent: the eight bytes of the value follow. */
#define TIDE__EXCEPTIONS 16u
#define TIDE__FLAGS_KNOWN 31u

#define TIDE__EXPONENT_MAX 17u
#define TIDE__DECIMAL_LIMIT ((int64_t)1 << 53)

extern const double tide__powers_of_ten[TIDE__EXPONENT_MAX + 1];

/* Maps the bits of a double to an integer with the same order, and back. */
static inline uint64_t tide__ordered(uint64_t bits)
{
    return bits ^ ((bits >> 63) == 0 ? 0 : UINT64_C(0x7fffffffffffffff));
}

/* Decodes the integers x of a chunk whose values are all (double)x / 10^exponent. x must have room
 * for TIDE__VALUES_ROOM. Returns false if the chunk has other values or is corrupt. */
bool tide__values_integers(struct tide_slice in, size_t count, uint64_t *x, unsigned *exponent);

/* Implements tide_values_decode() with the given kernels. */
enum tide_err tide__values_decode(const struct tide__kernels *kernels, struct tide_slice in,
                                  size_t count, uint64_t *bits, size_t *used);

#endif
