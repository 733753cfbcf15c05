/* An array whose items never move. It consists of segments, each twice as large as the one before.
 * So readers can use items they know of while the writer adds others, growing copies nothing, and
 * an array of three items takes the memory of four. Large segments take memory only for the pages
 * in use.
 *
 * A large segment is a table of equal *parts*, which are allocated one by one. So an array never
 * has much memory that it has yet to touch. The process could not spill that memory when it runs
 * short (docs/design/memory.md). A small segment is its own only part. */
#ifndef TIDE_INDEX_GROWABLE_ARRAY_PRIVATE_H
#define TIDE_INDEX_GROWABLE_ARRAY_PRIVATE_H

#include "tide/base/mem.h"

/* Enough for 2^32 items, even if the first segment has only 2. */
#define TIDE__VEC_SEGMENTS 32u
#define TIDE__VEC_NEAR 3u
/* A segment of this size or more has 1 << TIDE__VEC_PARTS_SHIFT parts. */
#define TIDE__VEC_LARGE_BYTES ((size_t)128 << 10)
#define TIDE__VEC_PARTS_SHIFT 4u

/* A zeroed array is empty. All calls for one array must pass the same shift and item_bytes. The
 * first segment has 1 << shift items. */
struct tide__vec {
    void *near[TIDE__VEC_NEAR];
    void **far; /* The other segments. NULL until one of them is needed; then it stays. */
};

static inline unsigned tide__vec_segment(uint64_t item, unsigned shift)
{
    /* Segment k begins at item (2^k - 1) * first. */
    return 63u - (unsigned)__builtin_clzll((item >> shift) + 1);
}
static inline uint64_t tide__vec_start(unsigned segment, unsigned shift)
{
    return ((UINT64_C(1) << segment) - 1) << shift;
}
static inline bool tide__vec_is_large(unsigned segment, unsigned shift, size_t item_bytes)
{
    return item_bytes << (segment + shift) >= TIDE__VEC_LARGE_BYTES;
}
static inline void *tide__vec_at(const struct tide__vec *vec, uint32_t item, unsigned shift,
                                 size_t item_bytes)
{
    const unsigned segment = tide__vec_segment(item, shift);
    void *memory =
        segment < TIDE__VEC_NEAR ? vec->near[segment] : vec->far[segment - TIDE__VEC_NEAR];
    uint64_t place = item - tide__vec_start(segment, shift);

    if (tide__vec_is_large(segment, shift, item_bytes)) {
        const unsigned part_shift = segment + shift - TIDE__VEC_PARTS_SHIFT;
        void *const *parts = memory;

        memory = parts[place >> part_shift];
        place &= (UINT64_C(1) << part_shift) - 1;
    }
    return (uint8_t *)memory + place * item_bytes;
}

/* Returns whether there is memory for an item. */
bool tide__vec_has(const struct tide__vec *vec, uint32_t item, unsigned shift, size_t item_bytes);
/* Makes room for an item, which is zeroed if it is new. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__vec_reserve(struct tide__vec *vec, uint32_t item,
                                                  unsigned shift, size_t item_bytes);
/* Reserves space for count adjacent items after the first `used` ones, and sets *at to its
 * position. Errors: TIDE_ERR_LIMIT, more than 2^32 items; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__vec_place(struct tide__vec *vec, uint64_t used, size_t count,
                                                unsigned shift, size_t item_bytes, uint32_t *at);
/* Returns the memory held for the first `used` items. */
uint64_t tide__vec_bytes(const struct tide__vec *vec, uint64_t used, unsigned shift,
                         size_t item_bytes);
void tide__vec_deinit(struct tide__vec *vec, unsigned shift, size_t item_bytes);

#endif
