/* Narrows the lists of a shard to a part of its range: for the halves of a split, and for a
 * manifest from before one. */
#include "catalog_private.h"

struct tide_key_range tide__block_keys_in(const struct tide_block_entry *entry,
                                          const struct tide_shard_range *range)
{
    return tide_keys_intersect(tide_block_keys(entry),
                               tide_shard_range_keys(range, tide_tenant_hash(entry->tenant)));
}

bool tide__split_block_name(struct tide_slice name, uint32_t shard, bool links,
                            struct tide_block_name *out)
{
    return links ? tide_block_name_link(name, shard, out)
                 : tide_block_name_in_shard(name, shard, out);
}

/* Adds the part of a block that has keys in the new range to a list. */
static enum tide_err keep_part(const struct block *block, const struct catalog_cut *cut,
                               struct catalog *out)
{
    struct tide_block_entry entry = block->entry;
    const struct tide_key_range keys = tide__block_keys_in(&entry, &cut->to);
    const uint64_t kept = tide_keys_count(keys),
                   before = tide_keys_count(tide__block_keys_in(&entry, &cut->from));
    struct tide_block_name name;

    if (kept < before) {
        const uint64_t share =
            (entry.share == 0 ? TIDE_BLOCK_SHARE_WHOLE : entry.share) * kept / before;

        entry.share = share == 0 ? 1 : (uint32_t)share;
        entry.keys = keys;
    }
    if (cut->shard != entry.shard) {
        if (!tide__split_block_name(entry.name, cut->shard, cut->links, &name))
            return TIDE_ERR_CORRUPT;
        entry.name = tide_slice_str(name.text);
        entry.shard = cut->shard;
    }
    return tide__catalog_put(out, &entry, block->mark);
}

static enum tide_err cut_blocks(const struct catalog *from, const struct catalog_cut *cut,
                                int64_t uptime_ms, struct catalog *out, struct catalog *marked_out)
{
    const struct mark given_away = {MARK_FINAL, MARK_SPLIT, uptime_ms};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < from->count; i++) {
        const struct block *block = from->list[i];
        const bool is_own = block->entry.shard == cut->shard;

        if (block->mark.state == MARK_DELETED) /* Only its own shard has had a file. */
            err = is_own ? tide__catalog_put(out, &block->entry, block->mark) : TIDE_OK;
        else if (tide_keys_count(tide__block_keys_in(&block->entry, &cut->to)) > 0)
            err = keep_part(block, cut, out);
        else if (is_own)
            err = tide__catalog_put(marked_out, &block->entry, given_away);
    }
    return err;
}

static enum tide_err copy_tombstones(const struct catalog *from, uint32_t shard,
                                     struct catalog *out)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < from->tombstone_count; i++) {
        struct tombstone stone = *from->tombstones[i];

        stone.tombstone.shard = shard;
        err = tide__tombstones_copy(out, &stone, stone.tombstone.index);
    }
    return err;
}

enum tide_err tide__catalog_cut(const struct catalog *live, const struct catalog *marked,
                                const struct catalog_cut *cut, struct catalog *live_out,
                                struct catalog *marked_out)
{
    struct catalog *const successor = live_out->marked;
    enum tide_err err = cut_blocks(live, cut, live->uptime_ms, live_out, marked_out);

    if (err == TIDE_OK)
        err = cut_blocks(marked, cut, live->uptime_ms, marked_out, marked_out);
    if (err == TIDE_OK)
        err = copy_tombstones(live, cut->shard, live_out);
    if (err == TIDE_OK)
        err = copy_tombstones(marked, cut->shard, marked_out);
    if (err == TIDE_OK)
        err = tide__ended_put_all(&marked_out->ended, &marked->ended);
    marked_out->archive_floor = marked->archive_floor;
    live_out->marked = marked_out;
    tide__tombstones_expire(live_out);
    live_out->marked = successor;
    tide__tombstones_expire(marked_out);
    return err;
}
