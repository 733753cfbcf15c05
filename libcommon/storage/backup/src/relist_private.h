/* Combines two lists of a store's blocks, for a backup that finds a listed block compacted.
 *
 * A backup copies its blocks in the order of tenants, and then of shards. A tombstone or a
 * compaction never involves two tenants or two shards, so each such part may be of another time. If
 * the backup took the whole new list, it would have to copy all that was flushed meanwhile, and
 * with enough writes it would never end. */
#ifndef TIDE_BACKUP_RELIST_PRIVATE_H
#define TIDE_BACKUP_RELIST_PRIVATE_H

#include "tide/base/err.h"
#include "tide/base/slice.h"

/* A tenant's part of a shard. */
struct tide__backup_part {
    struct tide_slice tenant;
    uint32_t shard;
};

/* Appends the encoded Backup `newer`, but with the blocks and tombstones of `older` for the parts
 * before `unfinished`. After a split, it takes nothing from `older`. Errors: TIDE_ERR_CORRUPT,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__backup_relist(struct tide_slice older,
                                                    struct tide_slice newer,
                                                    struct tide__backup_part unfinished,
                                                    struct tide_buf *out);

#endif
