/* Finds the tombstones that may match a series without trying all of them. Most name one value of
 * one label, such as a user or a pod. Threads: any number may search at once. */
#ifndef TIDE_SOURCE_MERGE_TOMBSTONE_INDEX_PRIVATE_H
#define TIDE_SOURCE_MERGE_TOMBSTONE_INDEX_PRIVATE_H

#include "tide/base/arena.h"
#include "tide/signal/catalog.h"

/* A tombstone matches only series with the label of one of its keys. */
struct tide__tombstone_key {
    struct tide_label label; /* Empty: it may match any series. */
    uint64_t hash;
    const struct tide_tombstone *tombstone;
};

struct tide__tombstone_index {
    struct tide__tombstone_key *keys; /* Sorted by the hash of their label. */
    size_t key_count;
    struct tide_slice *names; /* The distinct names of their labels. */
    size_t name_count;
};

/* The index borrows the tombstones, and lives in the arena. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__tombstone_index_init(const struct tide_tombstone *const *tombstones, size_t count,
                           struct tide_arena *arena, struct tide__tombstone_index *out);

/* Appends the tombstones with this key to `out`, which has room for all. Returns the new end. A
 * series is looked up once for each name of the index, with an empty value for the empty name. */
const struct tide_tombstone **tide__tombstone_index_find(const struct tide__tombstone_index *index,
                                                         struct tide_label label,
                                                         const struct tide_tombstone **out);

#endif
