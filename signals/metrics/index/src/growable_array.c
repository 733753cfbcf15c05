#include "growable_array_private.h"

#include "tide/base/assert.h"

/* From this size on, the system provides memory in pages that cost nothing until they are used. */
#define LAZY_BYTES (64u << 10)
#define PAGE_BYTES 4096u
#define FAR_SEGMENTS (TIDE__VEC_SEGMENTS - TIDE__VEC_NEAR)
#define PARTS (1u << TIDE__VEC_PARTS_SHIFT)

/* Items that are allocated together. */
struct part {
    uint64_t start, count;
    unsigned segment;
    unsigned index; /* Within a large segment. */
};

static struct part part_of(uint64_t item, unsigned shift, size_t item_bytes)
{
    const unsigned segment = tide__vec_segment(item, shift);
    struct part part = {.start = tide__vec_start(segment, shift),
                        .count = UINT64_C(1) << (segment + shift),
                        .segment = segment};

    if (tide__vec_is_large(segment, shift, item_bytes)) {
        TIDE_ASSERT(part.count >= PARTS);
        part.count /= PARTS;
        part.index = (unsigned)((item - part.start) >> (segment + shift - TIDE__VEC_PARTS_SHIFT));
        part.start += part.index * part.count;
    }
    return part;
}

/* Returns the memory of a small segment or the table of a large one, or NULL if it has none yet. */
static void *segment_memory(const struct tide__vec *vec, unsigned segment)
{
    if (segment < TIDE__VEC_NEAR)
        return vec->near[segment];
    return vec->far == NULL ? NULL : vec->far[segment - TIDE__VEC_NEAR];
}

bool tide__vec_has(const struct tide__vec *vec, uint32_t item, unsigned shift, size_t item_bytes)
{
    const unsigned segment = tide__vec_segment(item, shift);
    void *const *memory = segment_memory(vec, segment);
    uint64_t index;

    if (memory == NULL || !tide__vec_is_large(segment, shift, item_bytes))
        return memory != NULL;
    index = (item - tide__vec_start(segment, shift)) >> (segment + shift - TIDE__VEC_PARTS_SHIFT);
    return memory[index] != NULL;
}

enum tide_err tide__vec_reserve(struct tide__vec *vec, uint32_t item, unsigned shift,
                                size_t item_bytes)
{
    struct part part;
    void **memory;

    TIDE_ASSERT(tide__vec_segment(item, shift) < TIDE__VEC_SEGMENTS);
    if (tide__vec_has(vec, item, shift, item_bytes))
        return TIDE_OK;
    part = part_of(item, shift, item_bytes);
    if (part.segment >= TIDE__VEC_NEAR && vec->far == NULL) {
        vec->far = tide_mem_array(FAR_SEGMENTS, sizeof(*vec->far));
        if (vec->far == NULL)
            return TIDE_ERR_NO_MEMORY;
    }
    memory = part.segment < TIDE__VEC_NEAR ? &vec->near[part.segment]
                                           : &vec->far[part.segment - TIDE__VEC_NEAR];
    if (tide__vec_is_large(part.segment, shift, item_bytes)) {
        if (*memory == NULL)
            *memory = tide_mem_array(PARTS, sizeof(void *));
        if (*memory == NULL)
            return TIDE_ERR_NO_MEMORY;
        memory = (void **)*memory + part.index;
    }
    *memory = tide_mem_array(part.count, item_bytes);
    return *memory == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

enum tide_err tide__vec_place(struct tide__vec *vec, uint64_t used, size_t count, unsigned shift,
                              size_t item_bytes, uint32_t *at)
{
    uint64_t place = used;
    struct part part = part_of(place, shift, item_bytes);
    enum tide_err err;

    if (count > UINT32_MAX)
        return TIDE_ERR_LIMIT;
    while (place + count > part.start + part.count) {
        place = part.start + part.count;
        part = part_of(place, shift, item_bytes);
    }
    if (place + count > UINT32_MAX)
        return TIDE_ERR_LIMIT;
    err = tide__vec_reserve(vec, (uint32_t)place, shift, item_bytes);
    if (err == TIDE_OK)
        *at = (uint32_t)place;
    return err;
}

/* Returns the memory that a part holds if the first `used` items of the array are in use. */
static uint64_t part_bytes(const struct part *part, uint64_t used, size_t item_bytes)
{
    const uint64_t bytes = part->count * item_bytes;
    const uint64_t taken = used <= part->start ? 0 : (used - part->start) * item_bytes;

    if (bytes < LAZY_BYTES || taken >= bytes)
        return bytes;
    return (taken + PAGE_BYTES - 1) / PAGE_BYTES * PAGE_BYTES;
}

uint64_t tide__vec_bytes(const struct tide__vec *vec, uint64_t used, unsigned shift,
                         size_t item_bytes)
{
    uint64_t sum = vec->far == NULL ? 0 : FAR_SEGMENTS * sizeof(*vec->far);

    for (unsigned segment = 0; segment < TIDE__VEC_SEGMENTS; segment++) {
        void *const *memory = segment_memory(vec, segment);
        struct part part;

        if (memory == NULL)
            continue;
        part = part_of(tide__vec_start(segment, shift), shift, item_bytes);
        if (!tide__vec_is_large(segment, shift, item_bytes)) {
            sum += part_bytes(&part, used, item_bytes);
            continue;
        }
        for (unsigned i = 0; i < PARTS; i++) {
            sum += memory[i] == NULL ? 0 : part_bytes(&part, used, item_bytes);
            part.start += part.count;
        }
    }
    return sum;
}

void tide__vec_deinit(struct tide__vec *vec, unsigned shift, size_t item_bytes)
{
    for (unsigned segment = 0; segment < TIDE__VEC_SEGMENTS; segment++) {
        void **memory = segment_memory(vec, segment);

        if (memory != NULL && tide__vec_is_large(segment, shift, item_bytes))
            for (unsigned i = 0; i < PARTS; i++)
                tide_mem_free(memory[i]);
        tide_mem_free(memory);
    }
    tide_mem_free(vec->far);
    *vec = (struct tide__vec){.far = NULL};
}
