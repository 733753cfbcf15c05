/* Encoding of integers, used for decimals, raw bits and timestamps. The first integer is stored as
 * it is. The others are taken relative to the first or to the previous one, divided by their common
 * divisor, and packed in mini-blocks. All arithmetic is modulo 2^64. Layout:
 * docs/format/block-values.md. */
#ifndef TIDE_BLOCK_ENCODING_INTEGERS_PRIVATE_H
#define TIDE_BLOCK_ENCODING_INTEGERS_PRIVATE_H

#include "kernels_private.h"

/* Flags in the byte that precedes the integers. */
#define TIDE__DELTA 4u /* Integers are relative to the previous one instead of the first. */
#define TIDE__MULTIPLIER 8u

/* Mini-blocks hold up to this many integers. Bits 0 to 5 of their first byte are the width, where
 * 57 stands for 64. */
#define TIDE__MINI 128u
#define TIDE__WIDTH_MASK 63u
#define TIDE__WIDTH_WHOLE 57u
#define TIDE__PATCHED 64u
#define TIDE__SPARSE 128u
/* The high parts of patched values form another mini-block, which may have patches itself, up to
 * this depth. */
#define TIDE__LAYERS_MAX 3u
#define TIDE__MINIS_MAX ((TIDE_VALUES_MAX + TIDE__MINI - 1) / TIDE__MINI)

/* Size of arrays that are written by whole vectors. */
#define TIDE__VALUES_ROOM (TIDE_VALUES_MAX + 32)

/* The plan for writing a mini-block. */
struct tide__mini {
    unsigned width;
    bool sparse;
    int64_t base;
    unsigned patches; /* Number of integers outside [base, base + 2^width). */
    size_t bytes;
};
struct tide__minis {
    struct tide__mini minis[TIDE__MINIS_MAX];
    size_t bytes; /* Size of all mini-blocks. */
};

/* Plan and write the mini-blocks of count integers, at most TIDE_VALUES_MAX. */
void tide__minis_plan(const int64_t *v, size_t count, struct tide__minis *out);
void tide__minis_write(const struct tide__minis *plans, const int64_t *v, size_t count,
                       struct tide_buf *out);

/* Integers prepared for writing. There are residuals for all but the first. */
struct tide__integers {
    int64_t first;
    uint64_t multiplier;
    bool delta;
    int64_t residuals[TIDE_VALUES_MAX];
    struct tide__minis plans;
    size_t bytes;
};

/* Finds the smallest encoding of x, count >= 1. Set powers_of_two for raw bits: then only powers of
 * two are used as common divisor. Otherwise differences of x must not overflow. */
void tide__integers_plan(const int64_t *x, size_t count, bool powers_of_two,
                         struct tide__integers *best);
void tide__integers_write(const struct tide__integers *x, size_t count, struct tide_buf *out);
unsigned tide__integers_flags(const struct tide__integers *x);

/* Decodes one mini-block of count integers. TIDE_VALUES_PAD readable bytes must follow the reader's
 * bytes. May write up to 7 integers more. Errors: TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__mini_decode(const struct tide__kernels *kernels,
                                                  struct tide_reader *r, size_t count,
                                                  uint64_t *out);
/* Decodes count integers to x, which must have room for TIDE__VALUES_ROOM. Errors:
 * TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__integers_decode(const struct tide__kernels *kernels,
                                                      struct tide_reader *r, unsigned flags,
                                                      size_t count, uint64_t *x);
/* Decodes only some of count integers. If rises is not NULL, sets it to whether none is less than
 * the one before it. Errors: TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__integers_pick(const struct tide__kernels *kernels,
                                                    struct tide_reader *r, unsigned flags,
                                                    size_t count,
                                                    const struct tide_value_picks *picks,
                                                    int64_t *picked, bool *rises);

/* Returns whether the integers, taken as signed, never decrease. */
static inline bool tide__integers_rise(const uint64_t *x, size_t count)
{
    for (size_t i = 1; i < count; i++)
        if ((int64_t)x[i] < (int64_t)x[i - 1])
            return false;
    return true;
}

#endif
