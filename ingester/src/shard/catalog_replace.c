/* Changes the list of blocks after a compaction.
 *
 * A compaction takes long, and samples may be deleted meanwhile. So the new blocks do not count as
 * newer than all tombstones, but get the index that the list had when the compaction read it
 * (`seen`). The compaction has erased what earlier tombstones hide, and later ones hide samples of
 * the new blocks as they hid those of the old ones. However often samples are deleted, compactions
 * are not repeated.
 *
 * Blocks of one tenant have the same index only if one change brought them, because downsampled
 * blocks are found by the index of their raw block. Changes take even indexes, and compactions the
 * odd ones between. If two compactions of a tenant read the same list, the second is rejected. */
#include "catalog_private.h"

#include "tide/base/code_probe.h"

enum tide_err tide__catalog_add_all(struct catalog *blocks, uint32_t shard, uint64_t index,
                                    Store__BlockEntry *const *entries, size_t count)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        struct tide_block_entry entry;

        err = tide_block_entry_from_message(entries[i], &entry);
        if (err != TIDE_OK)
            break;
        entry.shard = shard;
        entry.index = index;
        err = tide__catalog_add(blocks, &entry);
        if (err == TIDE_ERR_EXISTS) /* Names are drawn at random: it was published already. */
            err = TIDE_OK;
    }
    return err;
}

/* Returns TIDE_OK if the new blocks can have the index `seen`, and TIDE_END if they have it. */
static enum tide_err check_index(const struct catalog *blocks, const Store__Replace *change)
{
    if (change->seen > blocks->last + 1) /* Deletions to come would not apply to the blocks. */
        return TIDE_ERR_CONFLICT;
    for (size_t i = 0; i < change->n_with; i++) {
        const struct tide_block_entry *entry =
            tide__catalog_find(blocks, tide_proto_slice(change->with[i]->name));

        if (entry != NULL && entry->index == change->seen)
            return TIDE_END;
    }
    if (change->seen < blocks->split_index) { /* Its blocks may have keys of the other half. */
        TIDE_CODE_PROBE("compaction: a result is from before a split");
        return TIDE_ERR_CONFLICT;
    }
    return change->n_with > 0 &&
                   tide__catalog_use_index(blocks, tide_proto_slice(change->with[0]->tenant),
                                           tide_proto_slice(change->with[0]->name), change->seen)
               ? TIDE_ERR_CONFLICT
               : TIDE_OK;
}

static enum tide_err check(const struct catalog *blocks, const Store__Replace *change)
{
    size_t old = 0, new = 0;

    for (size_t i = 0; i < change->n_names; i++)
        old += tide__catalog_has(blocks, tide_proto_slice(change->names[i]));
    for (size_t i = 0; i < change->n_with; i++)
        new += tide__catalog_has(blocks, tide_proto_slice(change->with[i]->name));
    /* A compactor that lost the response retries. If one of its blocks is in the list, its change
     * was made, and it must not delete them. */
    if (old < change->n_names)
        return new > 0 ? TIDE_END : TIDE_ERR_CONFLICT;
    if (change->n_with > change->n_names &&
        change->n_with - change->n_names > TIDE__BLOCKS_MAX - blocks->count)
        return TIDE_ERR_LIMIT;
    return check_index(blocks, change);
}

enum tide_err tide__catalog_change(struct catalog *blocks, uint32_t shard,
                                   const Store__Replace *change)
{
    enum tide_err err = check(blocks, change);

    if (err != TIDE_OK)
        return err;
    if (change->n_names == 1 && change->n_with == 1 &&
        tide_slice_eq(tide_proto_slice(change->with[0]->name),
                      tide_proto_slice(change->names[0])) &&
        change->with[0]->skipped_resolutions ==
            tide__catalog_find(blocks, tide_proto_slice(change->names[0]))->skipped_resolutions) {
        tide__catalog_reindex(blocks, tide_proto_slice(change->names[0]), change->seen);
    } else {
        for (size_t i = 0; i < change->n_names; i++)
            tide__catalog_replace(blocks, tide_proto_slice(change->names[i]),
                                  change->erases ? MARK_ERASED : MARK_COMPACTED);
        /* The new blocks are added afterwards, because a block may be in both lists. */
        err = tide__catalog_add_all(blocks, shard, change->seen, change->with, change->n_with);
    }
    blocks->compactions++;
    (void)tide__catalog_next_index(blocks); /* The next compaction gets another index. */
    tide__tombstones_expire(blocks);
    return err;
}
