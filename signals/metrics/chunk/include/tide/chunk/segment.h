/* A pool of 32-byte segments. The stream of an open chunk is a chain of them, so a million slowly
 * growing chunks waste no room, and growing never copies. */
#ifndef TIDE_CHUNK_SEGMENT_H
#define TIDE_CHUNK_SEGMENT_H

#include "tide/chunk/pages.h"

#define TIDE_SEGMENT_DATA_BYTES 28

struct tide_segment {
    uint32_t next; /* Id of the next segment, or 0. */
    uint8_t data[TIDE_SEGMENT_DATA_BYTES];
};
static_assert(sizeof(struct tide_segment) == 32, "two segments fill a cache line");

/* A zeroed pool is empty. Ids begin with 1. Threads: one at a time may change the pool; others may
 * read segments only while no thread changes it. */
struct tide_segments {
    struct tide_pages pages;
    uint32_t free; /* First of the chain of free segments, or 0. */
    uint32_t used; /* Number of segments that are not in that chain. */
};

static inline struct tide_segment *tide_segment_at(const struct tide_segments *pool, uint32_t id)
{
    return tide_pages_at(&pool->pages, id - 1, sizeof(struct tide_segment));
}

/* Takes a segment from the pool. Its `next` is 0. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_segments_take(struct tide_segments *pool, uint32_t *id);
/* Returns a chain of segments to the pool. first may be 0. */
void tide_segments_give(struct tide_segments *pool, uint32_t first);
/* Copies all segments with their ids into the empty *out. The caller frees *out even after a
 * failure. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_segments_copy(const struct tide_segments *pool,
                                                   struct tide_segments *out);
size_t tide_segments_bytes(const struct tide_segments *pool);
void tide_segments_deinit(struct tide_segments *pool);

#endif
