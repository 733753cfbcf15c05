/* Postings: the sorted references of the series that have a label pair. If there is only one
 * series, as for a pod's name, the 4-byte handle itself holds the reference. Up to 32 references
 * are an array, because the smallest bitmap takes 144 bytes; more are a roaring bitmap. */
#ifndef TIDE_INDEX_POSTINGS_PRIVATE_H
#define TIDE_INDEX_POSTINGS_PRIVATE_H

#include "growable_array_private.h"

struct roaring_bitmap_s;

#define TIDE__POSTINGS_ARRAY_MAX 32u
/* If this bit of a handle is set, the other bits are the only reference. Otherwise the handle is 0
 * (no series) or the index of a list plus 1. */
#define TIDE__POSTINGS_ONE 0x80000000u

#define TIDE__LISTS_SHIFT 2
struct tide__list {
    uint32_t count;    /* In a free list: index of the next free one plus 1. */
    uint32_t capacity; /* Room in refs, or 0 if the list is a bitmap. */
    union {
        uint32_t *refs;
        struct roaring_bitmap_s *bitmap;
    } in;
};

/* All lists of one index. A zeroed structure is empty. */
struct tide__postings {
    struct tide__vec lists;
    uint32_t list_count;
    uint32_t free_list; /* Index plus 1, or 0 if there is none. */
};

/* For reading: the references of a handle, in `bitmap` or, if that is NULL, in `refs`. */
struct tide__postings_view {
    const struct roaring_bitmap_s *bitmap;
    const uint32_t *refs;
    uint32_t count;
    uint32_t one; /* refs may point here, so do not copy this structure. */
};

/* Makes room for one more reference, so that tide__postings_append() cannot fail.
 * Errors: TIDE_ERR_LIMIT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__postings_prepare(struct tide__postings *postings,
                                                       uint32_t *handle);
/* Adds a reference, which must be higher than all others. */
void tide__postings_append(struct tide__postings *postings, uint32_t *handle, uint32_t ref);
/* Removes a reference, if it is there. */
void tide__postings_remove(struct tide__postings *postings, uint32_t *handle, uint32_t ref);
uint32_t tide__postings_count(const struct tide__postings *postings, uint32_t handle);
bool tide__postings_contains(const struct tide__postings *postings, uint32_t handle, uint32_t ref);
void tide__postings_view(const struct tide__postings *postings, uint32_t handle,
                         struct tide__postings_view *out);
uint64_t tide__postings_bytes(const struct tide__postings *postings);
void tide__postings_deinit(struct tide__postings *postings);

#endif
