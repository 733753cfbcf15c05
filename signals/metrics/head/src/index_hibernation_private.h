/* The index of a small head hibernates while it is unused: the head keeps only the bytes that a
 * checkpoint would have, which take a sixth of the memory. Samples are appended without an index,
 * because distributors remember references. The index is rebuilt on demand from the bytes, with the
 * same ids. So checkpoints do not depend on whether the index has hibernated. */
#ifndef TIDE_HEAD_INDEX_HIBERNATION_PRIVATE_H
#define TIDE_HEAD_INDEX_HIBERNATION_PRIVATE_H

#include "tide/index/index.h"

#include <stdatomic.h>

/* A larger index does not hibernate. */
#define TIDE__HIBERNATION_BYTES_MAX ((uint64_t)64 << 10)
/* An index is made for each read while it hibernates, and the time for that grows with the
 * references that were ever assigned. */
#define TIDE__HIBERNATION_REFS_MAX 16384u

/* An index, as tide_index_write() writes it. */
struct tide__index_bytes {
    uint32_t series_count;
    uint32_t ref_count;
    size_t len;
    uint8_t data[];
};

struct tide__hibernation {
    /* They also stay while the index is awake, until it changes; then this is NULL. Only the writer
     * sets it, under the exclusive lock. */
    struct tide__index_bytes *bytes;
    /* Whether the index was used since the last call of tide_head_hibernate(), except by samples
     * that begin a chunk. Relaxed: nothing depends on it. */
    atomic_bool used;
    /* The following fields are for tide_head_hibernate() alone. */
    bool hibernated;   /* At the last call. */
    uint16_t patience; /* A woken index hibernates again after this many calls without use. */
    uint16_t calls;    /* Calls without use, or during the hibernation. */
};

struct tide_head;
/* Makes the index from its bytes, and keeps it for others. If there is no memory, it waits. The
 * caller is the writer or holds the lock. */
struct tide_index *tide__index_wake(struct tide_head *head);
/* Returns the index for a reader, which holds the lock now and frees the index later. If the index
 * hibernates, the reader gets one of its own, because many small tenants are only read when they
 * are flushed. A second reader before the next push wakes the index. */
struct tide_index *tide__index_hold(struct tide_head *head);
/* Returns whether the index is small enough to hibernate. */
bool tide__index_is_small(const struct tide_index *index);
/* Writes the index and frees it. The caller is the writer, without the lock. Errors:
 * TIDE_ERR_NO_MEMORY, and the index stays. */
TIDE_CHECK_RESULT enum tide_err tide__index_hibernate(struct tide_head *head);
/* Drops the bytes, because the index has changed. The writer holds the exclusive lock. */
void tide__index_changed(struct tide_head *head);
/* Gives the head another index, and takes the lock for that. Readers that use the old one keep it
 * until they are done. */
void tide__index_replace(struct tide_head *head, struct tide_index *index);
/* Removes series from the index. The writer holds the exclusive lock. */
void tide__index_remove(struct tide_head *head, const uint32_t *refs, size_t count);
/* Return counts without waking the index. The caller is the writer or holds the lock. */
uint32_t tide__index_series(const struct tide_head *head);
uint32_t tide__index_refs(const struct tide_head *head);

#endif
