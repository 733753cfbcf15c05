/* The storage that queries read: heads and blocks as one source. */
#ifndef TIDE_SOURCE_STORAGE_H
#define TIDE_SOURCE_STORAGE_H

#include "tide/model/source.h"
#include "tide/object/object.h"

struct tide_storage_options {
    /* The heads. It also lists the blocks (tide_select.catalog). Borrowed until free. */
    const struct tide_source *recent;
    struct tide_objects *objects; /* Holds the blocks. Borrowed until free. */
    uint64_t identity_seed;       /* The seed of the cluster. */
    /* For pages of blocks. The headers of open blocks that no query uses take at most a quarter of
     * this in addition. */
    uint64_t cache_bytes_max;
    /* Returns the time before which the exemplars in a tenant's blocks have expired. NULL: none do.
     * Threads: any. */
    int64_t (*oldest_exemplar)(void *context, struct tide_slice tenant);
    void *context;
};

struct tide_storage;
TIDE_CHECK_RESULT enum tide_err tide_storage_new(const struct tide_storage_options *options,
                                                 struct tide_storage **out);
/* Frees the storage. All sets of its source must have been freed. NULL is allowed. */
void tide_storage_free(struct tide_storage *storage);

/* Sets the seed, for a process that learns it only when it joins the cluster. Call it before
 * `recent` first answers. */
void tide_storage_identity_seed_set(struct tide_storage *storage, uint64_t identity_seed);

/* Returns the source, which lives as long as the storage. Each call sees a consistent snapshot of
 * heads and blocks.
 *
 * Selections, labels, statistics, pairs and exemplars are those of heads and blocks; metadata is
 * only in heads. An exemplar may be returned several times. select.catalog must be NULL.
 *
 * Callers that read samples or labels of many series should set select.any_order and go forward
 * through the set. Each block is then read in the order of its file.
 *
 * Errors beside those of recent: TIDE_ERR_UNAVAILABLE: a block has just been replaced; the caller
 * should retry.
 * Errors of reading blocks: diag names the object. If limits->missing is set, it gets the shard of
 * a block that cannot be opened or searched, and the call continues. */
struct tide_source tide_storage_source(struct tide_storage *storage);

#endif
