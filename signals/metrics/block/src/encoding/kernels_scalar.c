/* The reference implementation of the kernels, for any processor. */
#include "kernels_private.h"

#include "tide/base/binary.h"

/* Eight values take `width` bytes, so each group of eight begins at a byte. If the compiler knows
 * the width, all shifts are constant. */
__attribute__((always_inline)) static inline void
unpack_groups(const uint8_t *in, unsigned width, size_t count, uint64_t base, uint64_t *out)
{
    const uint64_t mask = width == 64 ? UINT64_MAX : (UINT64_C(1) << width) - 1;

    for (size_t i = 0; i < count; i += 8, in += width)
        for (unsigned k = 0; k < 8; k++)
            out[i + k] = base + (tide_load_le64(in + k * width / 8) >> (k * width % 8) & mask);
}

#define CASE(w)                                                                                    \
    case w:                                                                                        \
        unpack_groups(in, w, count, base, out);                                                    \
        break;
#define CASES_8(w)                                                                                 \
    CASE(w)                                                                                        \
    CASE((w) + 1)                                                                                  \
    CASE((w) + 2)                                                                                  \
    CASE((w) + 3)                                                                                  \
    CASE((w) + 4)                                                                                  \
    CASE((w) + 5)                                                                                  \
    CASE((w) + 6)                                                                                  \
    CASE((w) + 7)

static void unpack(const uint8_t *in, unsigned width, size_t count, uint64_t base, uint64_t *out)
{
    switch (width) {
        CASES_8(1)
        CASES_8(9)
        CASES_8(17)
        CASES_8(25)
        CASES_8(33)
        CASES_8(41)
        CASES_8(49)
        CASE(64)
    default: /* Width 0. */
        for (size_t i = 0; i < count; i++)
            out[i] = base;
    }
}

static void sums(uint64_t *x, size_t count, uint64_t first, uint64_t multiplier)
{
    uint64_t sum = first;

    if (multiplier == 1) {
        for (size_t i = 0; i < count; i++)
            x[i] = sum += x[i];
    } else {
        for (size_t i = 0; i < count; i++)
            x[i] = sum += multiplier * x[i];
    }
}

static void decimals(const uint64_t *x, size_t count, double divisor, uint64_t *out)
{
    if (divisor == 1) { /* Division takes longer than all other steps together. */
        for (size_t i = 0; i < count; i++) {
            double v = (double)(int64_t)x[i];

            memcpy(out + i, &v, sizeof(v));
        }
        return;
    }
    for (size_t i = 0; i < count; i++) {
        double v = (double)(int64_t)x[i] / divisor;

        memcpy(out + i, &v, sizeof(v));
    }
}

const struct tide__kernels tide__kernels_scalar = {unpack, sums, decimals};
