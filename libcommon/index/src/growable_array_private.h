/* An array whose items never move. It consists of segments, each twice as large as the one before.
 * So readers can use items they know of while the writer adds others, growing copies nothing, and
 * an array of three items takes the memory of four. Large segments take memory only for the pages
 * in use. */
#ifndef TIDE_INDEX_GROWABLE_ARRAY_PRIVATE_H
#define TIDE_INDEX_GROWABLE_ARRAY_PRIVATE_H

#include "tide/base/mem.h"

/* Enough for 2^32 items, even if the first segment has only 2. */
#define TIDE__VEC_SEGMENTS 32u
#define TIDE__VEC_NEAR 3u

/* A zeroed array is empty. All calls for one array must pass the same shift and item_bytes. The
 * first segment has 1 << shift items. */
struct tide__vec {
    uint8_t *near[TIDE__VEC_NEAR];
    uint8_t **far; /* The other segments. NULL until one of them is needed; then it stays. */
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
/* Returns the memory of a segment, or NULL if it has none yet. */
static inline uint8_t *tide__vec_memory(const struct tide__vec *vec, unsigned segment)
{
    if (segment < TIDE__VEC_NEAR)
        return vec->near[segment];
    return vec->far == NULL ? NULL : vec->far[segment - TIDE__VEC_NEAR];
}
static inline void *tide__vec_at(const struct tide__vec *vec, uint32_t item, unsigned shift,
                                 size_t item_bytes)
{
    const unsigned segment = tide__vec_segment(item, shift);
    uint8_t *memory =
        segment < TIDE__VEC_NEAR ? vec->near[segment] : vec->far[segment - TIDE__VEC_NEAR];

    return memory + (item - tide__vec_start(segment, shift)) * item_bytes;
}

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
/* Returns by how many bytes memory grows when `item` is used and no item from `end` on was. Large
 * segments grow by pages, so skipped items cost nothing. */
uint64_t tide__vec_growth(uint32_t end, uint32_t item, unsigned shift, size_t item_bytes);
void tide__vec_deinit(struct tide__vec *vec);

#endif
