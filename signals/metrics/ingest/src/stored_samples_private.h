/* Reads what the blocks of a shard have of single series. */
#ifndef TIDE_INGEST_STORED_SAMPLES_PRIVATE_H
#define TIDE_INGEST_STORED_SAMPLES_PRIVATE_H

#include "tide/source/storage.h"

struct tide__lookup {
    struct tide_wanted_series series;
    struct tide_hash128 identity;
    int64_t min_ms, max_ms;
    void *context;
};

struct tide__lookups {
    struct tide_storage *blocks;
    struct tide_slice tenant;
    uint32_t shard;
    uint64_t identity_seed;
    struct tide__lookup *list; /* It gets sorted. A series may be in it several times. */
    size_t count;
    struct tide_arena *arena;
    /* Gets the raw samples that no tombstone hides, unless there are none. A lookup can come again.
     */
    enum tide_err (*found)(void *context, const struct tide_series_samples *stored);
};

/* Blocks that are lost or damaged count as empty, so that their data can be sent again. Errors:
 * those of `found`; TIDE_ERR_UNAVAILABLE; TIDE_ERR_NOT_LEADER; TIDE_ERR_NO_MEMORY. Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide__look_up(const struct tide__lookups *lookups);

#endif
