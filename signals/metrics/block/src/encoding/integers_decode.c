/* Decodes integer sequences, one mini-block at a time. */
#include "integers_private.h"

#include "tide/base/assert.h"

/* ---- Decoding one mini-block ---- */

static enum tide_err mini_decode(const struct tide__kernels *kernels, struct tide_reader *r,
                                 size_t count, unsigned layer, uint64_t *out);

/* Reads a bitmap of count bits, at most TIDE__MINI, into two words. Errors: TIDE_ERR_CORRUPT, bytes
 * are missing, or bits past the end are set. */
static enum tide_err bitmap_read(struct tide_reader *r, size_t count, uint64_t words[2])
{
    const struct tide_slice bytes = tide_get_slice(r, (count + 7) / 8);

    if (r->failed)
        return TIDE_ERR_CORRUPT;
    words[0] = words[1] = 0;
    for (size_t i = 0; i < bytes.len; i++)
        words[i / 8] |= (uint64_t)bytes.ptr[i] << (8 * (i % 8));
    return count % 64 != 0 && words[count / 64] >> count % 64 != 0 ? TIDE_ERR_CORRUPT : TIDE_OK;
}

static size_t bits_set(uint64_t word)
{
    /* Adds up groups of 2, 4 and 8 bits, then all bytes. Not every processor has an instruction for
     * this. */
    word -= word >> 1 & UINT64_C(0x5555555555555555);
    word = (word & UINT64_C(0x3333333333333333)) + (word >> 2 & UINT64_C(0x3333333333333333));
    word = (word + (word >> 4)) & UINT64_C(0x0f0f0f0f0f0f0f0f);
    return (size_t)(word * UINT64_C(0x0101010101010101) >> 56);
}

/* Adds the high parts of patched integers, whose indexes are listed. */
static enum tide_err listed_add(struct tide_slice places, const uint64_t *highs, size_t count,
                                unsigned width, uint64_t *out)
{
    for (size_t i = 0; i < places.len; i++) {
        if (places.ptr[i] >= count)
            return TIDE_ERR_CORRUPT;
        out[places.ptr[i]] += highs[i] << width;
    }
    return TIDE_OK;
}

/* Adds the high parts of patched integers, whose bits are set in words. */
static void set_add(const uint64_t words[2], const uint64_t *highs, unsigned width, uint64_t *out)
{
    size_t at = 0;

    for (size_t i = 0; i < 2; i++)
        for (uint64_t bits = words[i]; bits != 0; bits &= bits - 1)
            out[i * 64 + (size_t)__builtin_ctzll(bits)] += highs[at++] << width;
}

static enum tide_err patches_apply(const struct tide__kernels *kernels, struct tide_reader *r,
                                   size_t count, unsigned width, unsigned layer, uint64_t *out)
{
    uint64_t highs[TIDE__MINI + 32], words[2] = {0, 0};
    struct tide_slice places = {NULL, 0};
    const uint8_t patches = tide_get_byte(r);
    enum tide_err err = TIDE_OK;

    if (patches < 1 || patches > count || width > 56 || layer + 1 >= TIDE__LAYERS_MAX)
        return TIDE_ERR_CORRUPT;
    if (patches > (count + 7) / 8) {
        err = bitmap_read(r, count, words);
    } else {
        places = tide_get_slice(r, patches);
        err = tide_get_ok(r);
    }
    if (err == TIDE_OK && places.len == 0 && bits_set(words[0]) + bits_set(words[1]) != patches)
        err = TIDE_ERR_CORRUPT;
    if (err == TIDE_OK)
        err = mini_decode(kernels, r, patches, layer + 1, highs);
    if (err != TIDE_OK)
        return err;
    if (places.len > 0)
        return listed_add(places, highs, count, width, out);
    set_add(words, highs, width, out);
    return TIDE_OK;
}

static enum tide_err sparse_decode(const struct tide__kernels *kernels, struct tide_reader *r,
                                   unsigned width, size_t count, uint64_t base, uint64_t *out)
{
    uint64_t packed[TIDE__MINI + 32], words[2];
    struct tide_slice bytes;
    size_t set;
    enum tide_err err = bitmap_read(r, count, words);

    if (err != TIDE_OK)
        return err;
    set = bits_set(words[0]) + bits_set(words[1]);
    bytes = tide_get_slice(r, (set * width + 7) / 8);
    if (r->failed)
        return TIDE_ERR_CORRUPT;
    kernels->unpack(bytes.ptr, width, set, 0, packed);
    for (size_t i = 0; i < count; i++)
        out[i] = base;
    set_add(words, packed, 0, out);
    return TIDE_OK;
}

static enum tide_err mini_decode(const struct tide__kernels *kernels, struct tide_reader *r,
                                 size_t count, unsigned layer, uint64_t *out)
{
    const uint8_t head = tide_get_byte(r);
    const int64_t base = tide_get_varint(r);
    struct tide_slice bytes;
    unsigned width = head & TIDE__WIDTH_MASK;

    if (width > TIDE__WIDTH_WHOLE)
        return TIDE_ERR_CORRUPT;
    if (width == TIDE__WIDTH_WHOLE)
        width = 64;
    if ((head & TIDE__SPARSE) != 0)
        return (head & TIDE__PATCHED) != 0
                   ? TIDE_ERR_CORRUPT
                   : sparse_decode(kernels, r, width, count, (uint64_t)base, out);
    bytes = tide_get_slice(r, (count * width + 7) / 8);
    if (r->failed)
        return TIDE_ERR_CORRUPT;
    kernels->unpack(bytes.ptr, width, count, (uint64_t)base, out);
    return (head & TIDE__PATCHED) != 0 ? patches_apply(kernels, r, count, width, layer, out)
                                       : TIDE_OK;
}

enum tide_err tide__mini_decode(const struct tide__kernels *kernels, struct tide_reader *r,
                                size_t count, uint64_t *out)
{
    return mini_decode(kernels, r, count, 0, out);
}

/* ---- Decoding the integers of a chunk ---- */

struct scale {
    uint64_t first, multiplier;
};

/* Decodes what is stored for each integer, 0 for the first one, and how to compute the integers. */
static enum tide_err residuals_decode(const struct tide__kernels *kernels, struct tide_reader *r,
                                      unsigned flags, size_t count, uint64_t *x,
                                      struct scale *scale)
{
    enum tide_err err;

    scale->first = (uint64_t)tide_get_varint(r);
    scale->multiplier = (flags & TIDE__MULTIPLIER) != 0 ? tide_get_uvarint(r) : 1;
    err = tide_get_ok(r);
    x[0] = 0;
    for (size_t at = 1; err == TIDE_OK && at < count; at += TIDE__MINI)
        err = tide__mini_decode(kernels, r, count - at < TIDE__MINI ? count - at : TIDE__MINI,
                                x + at);
    return err;
}

/* Computes modulo 2^64. */
enum tide_err tide__integers_decode(const struct tide__kernels *kernels, struct tide_reader *r,
                                    unsigned flags, size_t count, uint64_t *x)
{
    struct scale scale;
    enum tide_err err = residuals_decode(kernels, r, flags, count, x, &scale);

    if (err != TIDE_OK)
        return err;
    if ((flags & TIDE__DELTA) != 0)
        kernels->sums(x, count, scale.first, scale.multiplier);
    else if (scale.multiplier == 1)
        for (size_t i = 0; i < count; i++)
            x[i] += scale.first;
    else
        for (size_t i = 0; i < count; i++)
            x[i] = scale.first + scale.multiplier * x[i];
    return TIDE_OK;
}

/* ---- Decoding some of them ---- */

/* Adds up residuals, and combines the bits of all in *any. */
static uint64_t residuals_sum(const uint64_t *x, size_t count, uint64_t *any)
{
    uint64_t sum = 0, bits = 0;

    for (size_t i = 0; i < count; i++) {
        /* NOLINTNEXTLINE(clang-analyzer-core.uninitialized.Assign): residuals_decode() sets all. */
        sum += x[i];
        bits |= x[i];
    }
    *any |= bits;
    return sum;
}

enum tide_err tide__integers_pick(const struct tide__kernels *kernels, struct tide_reader *r,
                                  unsigned flags, size_t count,
                                  const struct tide_value_picks *picks, int64_t *picked,
                                  bool *rises)
{
    uint64_t x[TIDE__VALUES_ROOM], sum = 0, any = 0;
    struct scale scale;
    size_t at = 0;
    enum tide_err err = residuals_decode(kernels, r, flags, count, x, &scale);

    if (err != TIDE_OK)
        return err;
    if ((flags & TIDE__DELTA) == 0) {
        for (size_t i = 0; i < picks->count; i++)
            picked[i] =
                (int64_t)(scale.first + scale.multiplier * x[picks->places[i] - picks->first]);
        if (rises != NULL)
            *rises = tide__integers_rise(x, count);
        return TIDE_OK;
    }
    for (size_t i = 0; i < picks->count; i++) { /* Faster than the sums of all. */
        const size_t end = picks->places[i] - picks->first + 1u;

        TIDE_ASSERT(end <= count);
        sum += residuals_sum(x + at, end - at, &any);
        at = end;
        picked[i] = (int64_t)(scale.first + scale.multiplier * sum);
    }
    if (rises != NULL) {
        (void)residuals_sum(x + at, count - at, &any);
        *rises = any >> 63 == 0;
    }
    return TIDE_OK;
}
