/* Shared by the scalar and the AVX2 code for unpacking. */
#ifndef TIDE_CHUNK_PACK_PRIVATE_H
#define TIDE_CHUNK_PACK_PRIVATE_H

#include "tide/chunk/chunk.h"

/* Widest field that a load of eight bytes always contains, at any bit position. */
#define TIDE__PACK_WIDTH_MAX 57u
/* Adding this converts an integer of magnitude below 2^51 to a double and back: it ends up in the
 * low bits of the sum. */
#define TIDE__PACK_MAGIC 6755399441055744.0 /* 1.5 * 2^52 */

/* Fields of integers, and how to convert them to values. */
struct tide__packed {
    const uint8_t *fields; /* TIDE_CHUNK_PAD readable bytes follow. */
    unsigned width;        /* At most TIDE__PACK_WIDTH_MAX. */
    bool is_differences;   /* Field plus step is the difference to the previous integer. */
    uint64_t base;         /* With differences: the integer before the first field. */
    uint64_t step;
    double divisor;
};

/* Unpacks most of n fields, four at a time, beginning at bit *pos. Returns how many, or 0 if the
 * processor lacks AVX2. Moves *pos, and with differences also `base`, to the next field. The
 * results equal those of the scalar code in pack.c. */
size_t tide__unpack_avx2(struct tide__packed *p, size_t *pos, size_t n, double *values);

#endif
