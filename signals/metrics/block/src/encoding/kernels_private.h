/* Loops over integers and doubles that have a version for each kind of processor. All versions give
 * the same results. */
#ifndef TIDE_BLOCK_ENCODING_KERNELS_PRIVATE_H
#define TIDE_BLOCK_ENCODING_KERNELS_PRIVATE_H

#include "tide/block/values.h"

struct tide__kernels {
    /* Unpacks count integers of width bits (0 to 56, or 64), least significant bit first, and adds
     * base to each. Reads up to 64 bytes past the end, and writes up to 7 integers more. */
    void (*unpack)(const uint8_t *in, unsigned width, size_t count, uint64_t base, uint64_t *out);
    /* Sets x[i] = first + multiplier * (x[0] + … + x[i]), modulo 2^64. May write up to 7 integers
     * more. */
    void (*sums)(uint64_t *x, size_t count, uint64_t first, uint64_t multiplier);
    /* Sets out[i] to the bits of the double (int64_t)x[i] / divisor. */
    void (*decimals)(const uint64_t *x, size_t count, double divisor, uint64_t *out);
};

/* The reference implementation. */
extern const struct tide__kernels tide__kernels_scalar;
/* Returns NULL if the processor lacks the instructions. */
const struct tide__kernels *tide__kernels_avx2(void);
/* Returns the fastest kernels for this processor. */
static inline const struct tide__kernels *tide__kernels(void)
{
    const struct tide__kernels *best = tide__kernels_avx2();

    return best != NULL ? best : &tide__kernels_scalar;
}

#endif
