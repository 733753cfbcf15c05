#include "growable_array_private.h"

#include "tide/base/assert.h"

/* From this size on, the system provides memory in pages that cost nothing until they are used. */
#define LAZY_BYTES (64u << 10)
#define PAGE_BYTES 4096u
#define FAR_SEGMENTS (TIDE__VEC_SEGMENTS - TIDE__VEC_NEAR)

static size_t segment_bytes(unsigned segment, unsigned shift, size_t item_bytes)
{
    return ((size_t)1 << (segment + shift)) * item_bytes;
}

enum tide_err tide__vec_reserve(struct tide__vec *vec, uint32_t item, unsigned shift,
                                size_t item_bytes)
{
    const unsigned segment = tide__vec_segment(item, shift);
    uint8_t **memory;

    TIDE_ASSERT(segment < TIDE__VEC_SEGMENTS);
    if (segment >= TIDE__VEC_NEAR && vec->far == NULL) {
        vec->far = tide_mem_array(FAR_SEGMENTS, sizeof(*vec->far));
        if (vec->far == NULL)
            return TIDE_ERR_NO_MEMORY;
    }
    memory = segment < TIDE__VEC_NEAR ? &vec->near[segment] : &vec->far[segment - TIDE__VEC_NEAR];
    if (*memory == NULL)
        *memory = tide_mem_new(segment_bytes(segment, shift, item_bytes));
    return *memory == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

enum tide_err tide__vec_place(struct tide__vec *vec, uint64_t used, size_t count, unsigned shift,
                              size_t item_bytes, uint32_t *at)
{
    uint64_t place = used;
    unsigned segment = tide__vec_segment(place, shift);
    enum tide_err err;

    if (count > UINT32_MAX)
        return TIDE_ERR_LIMIT;
    while (place + count > tide__vec_start(segment + 1, shift))
        place = tide__vec_start(++segment, shift);
    if (place + count > UINT32_MAX)
        return TIDE_ERR_LIMIT;
    err = tide__vec_reserve(vec, (uint32_t)place, shift, item_bytes);
    if (err == TIDE_OK)
        *at = (uint32_t)place;
    return err;
}

uint64_t tide__vec_bytes(const struct tide__vec *vec, uint64_t used, unsigned shift,
                         size_t item_bytes)
{
    uint64_t sum = vec->far == NULL ? 0 : FAR_SEGMENTS * sizeof(*vec->far);

    for (unsigned i = 0; i < TIDE__VEC_SEGMENTS; i++) {
        uint64_t bytes = segment_bytes(i, shift, item_bytes);
        uint64_t start = tide__vec_start(i, shift);
        uint64_t taken = used <= start ? 0 : (used - start) * item_bytes;

        if (tide__vec_memory(vec, i) == NULL)
            continue;
        if (bytes >= LAZY_BYTES && taken < bytes)
            bytes = (taken + PAGE_BYTES - 1) / PAGE_BYTES * PAGE_BYTES;
        sum += bytes;
    }
    return sum;
}

uint64_t tide__vec_growth(uint32_t end, uint32_t item, unsigned shift, size_t item_bytes)
{
    const unsigned segment = tide__vec_segment(item, shift);
    const uint64_t start = tide__vec_start(segment, shift);
    const size_t bytes = segment_bytes(segment, shift, item_bytes);
    const bool is_first = end <= start;

    if (bytes < LAZY_BYTES)
        return is_first ? bytes : 0;
    return is_first || (end - 1 - start) * item_bytes / PAGE_BYTES !=
                           (item - start) * item_bytes / PAGE_BYTES
               ? PAGE_BYTES
               : 0;
}

void tide__vec_deinit(struct tide__vec *vec)
{
    for (unsigned i = 0; i < TIDE__VEC_SEGMENTS; i++)
        tide_mem_free(tide__vec_memory(vec, i));
    tide_mem_free(vec->far);
    *vec = (struct tide__vec){.far = NULL};
}
