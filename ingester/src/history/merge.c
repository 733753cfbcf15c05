/* Merges the history of a shard with a manifest that another copy of the shard has written.
 *
 * Usually the other copy continued from where this one stands: the volume was rolled back, the
 * replica missed some entries before a recovery, or the shard is new and empty. The manifest is
 * then simply right, and is taken as it is. Three things make it a merge.
 *
 * 1. This copy may have blocks that the manifest does not know. Either the other copy has compacted
 *    and deleted them long ago, or this copy has added them. Their objects tell: one that still
 *    exists stays. Having data twice costs only space, because readers drop duplicates.
 * 2. Indexes order blocks and tombstones, and both copies have counted on from the same index. What
 *    this copy has done since its last manifest gets an offset, and so comes after all of the
 * other.
 * 3. A manifest in the cold store also lists hot blocks, which were on the disks of the other copy.
 *    They may be gone. If they were made from cold blocks that still exist, those come back. */
#include "history_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/mem.h"

static const struct mark no_mark = {.state = MARK_NONE};

void tide__merge_deinit(struct merge *merge)
{
    tide__history_deinit(&merge->merged);
    tide__catalog_deinit(&merge->lost);
}

/* Returns whether a block is on the disks of one copy, so that the other has no say about it. */
static bool is_private(const struct merge *merge, const struct tide_block_entry *entry)
{
    return merge->tier == TIER_COLD && tide__tier_of(entry->name) == TIER_HOT;
}

static bool is_merged(const struct merge *merge, struct tide_slice name)
{
    return tide__catalog_has(&merge->merged.live, name) ||
           tide__catalog_has(&merge->merged.marked, name);
}

/* Returns an index of this copy as it is after the offset, and raises the last index to it. */
static uint64_t shifted(struct merge *merge, uint64_t index)
{
    const uint64_t offset = merge->foreign->live.last;

    TIDE_ASSERT(offset % 2 == 0); /* Indexes of compactions stay odd. */
    merge->merged.live.last = merge->own->live.last + offset;
    return index + offset;
}

/* ---- The blocks of the manifest ---- */

static enum tide_err take_live(struct merge *merge, const struct tide_block_entry *entry)
{
    const bool is_known = tide__catalog_has(&merge->own->live, entry->name);
    bool exists = true;
    enum tide_err err = TIDE_OK;

    if (is_private(merge, entry) &&
        (is_known || tide__catalog_has(&merge->own->marked, entry->name)))
        return TIDE_OK;
    /* A follower keeps its last state until the next one is complete. An attach has none. */
    if (!is_known &&
        (is_private(merge, entry) || (merge->is_read_only && merge->own->live.count > 0)))
        err = merge->exists(merge->context, entry->name, &exists);
    if (err != TIDE_OK)
        return err;
    if (exists)
        return tide__catalog_put(&merge->merged.live, entry, no_mark);
    return is_private(merge, entry) ? tide__catalog_put(&merge->lost, entry, no_mark)
                                    : TIDE_ERR_UNAVAILABLE;
}

/* Returns whether a marked block may have data that is lost otherwise. A downsampled block whose
 * raw block has survived is no loss, because it is made again. */
static bool overlaps_lost(const struct merge *merge, const struct tide_block_entry *entry)
{
    for (size_t i = 0; i < merge->lost.count; i++) {
        const struct tide_block_entry *lost = tide__catalog_at(&merge->lost, i);

        if (tide__blocks_overlap(entry, lost) &&
            tide__catalog_raw_block(&merge->merged.live, lost) == NULL)
            return true;
    }
    return false;
}

static enum tide_err take_marked(struct merge *merge, const struct block *block)
{
    const enum mark_reason reason = block->mark.reason;
    bool comes_back = false;
    enum tide_err err = TIDE_OK;

    if (is_private(merge, &block->entry) || block->mark.state == MARK_DELETED ||
        is_merged(merge, block->entry.name))
        return TIDE_OK;
    if ((reason == MARK_COMPACTED || reason == MARK_ERASED) &&
        overlaps_lost(merge, &block->entry)) {
        TIDE_CODE_PROBE("manifest: a marked block may replace a lost one");
        err = merge->exists(merge->context, block->entry.name, &comes_back);
    }
    if (err != TIDE_OK)
        return err;
    return comes_back ? tide__catalog_put(&merge->merged.live, &block->entry, no_mark)
                      : tide__catalog_put(&merge->merged.marked, &block->entry, block->mark);
}

/* ---- The blocks that only this copy has ---- */

static bool is_downsampled(const struct tide_block_entry *entry)
{
    return tide_level_resolution_ms(entry->level) > 0;
}

/* Returns whether the manifest has given the index of an own block to other blocks of the tenant.
 * Downsampled blocks are found by their index, so these would be taken for each other's. */
static bool collides(const struct merge *merge, const struct tide_block_entry *entry)
{
    const struct catalog *foreign = &merge->foreign->live;

    if (entry->index % 2 == 0 || is_private(merge, entry))
        return false;
    return tide__catalog_use_index(foreign, entry->tenant, entry->name, entry->index);
}

/* Returns whether the merged catalog has the file of an own block under another name. Each copy of
 * the shard gives a block a name of its own when it moves the block to the cold store. */
static bool has_twin(const struct merge *merge, struct tide_slice name,
                     const struct tide_map *moved)
{
    struct tide_block_name room;
    const struct tide_slice hot_name = tide_block_name_hot(name, &room);

    return tide_map_get(moved, hot_name) != NULL ||
           (merge->tier == TIER_HOT && tide__catalog_has(&merge->merged.live, hot_name));
}

static enum tide_err keep_live(struct merge *merge, struct tide_block_entry entry,
                               const struct tide_map *moved)
{
    const struct mark moved_mark = {MARK_FINAL, MARK_MOVED, merge->foreign->live.uptime_ms};
    const struct mark surplus_mark = {MARK_FINAL, MARK_COMPACTED, merge->foreign->live.uptime_ms};
    const struct tide_block_entry own = entry;
    const bool is_published = entry.index <= merge->published_index ||
                              tide__catalog_has(&merge->foreign->live, entry.name);
    bool exists = true;
    enum tide_err err = TIDE_OK;

    if (is_merged(merge, entry.name))
        return TIDE_OK;
    if (!is_private(merge, &entry)) {
        /* The object of a shared block says nothing: another shard may be what keeps it. */
        if (is_published && (merge->is_read_only || tide__block_is_shared(&entry)))
            return TIDE_OK;
        err = merge->exists(merge->context, entry.name, &exists);
    }
    if (err != TIDE_OK || !exists)
        return err;
    if (has_twin(merge, entry.name, moved)) {
        TIDE_CODE_PROBE("manifest: an own block has moved in the other copy");
        return tide__catalog_put(&merge->merged.marked, &entry, moved_mark);
    }
    if (!is_published || collides(merge, &entry)) {
        TIDE_CODE_PROBE("manifest: an own block gets a later index");
        entry.index = shifted(merge, entry.index);
    }
    /* Queries would read a downsampled block without its raw block in place of the samples. */
    if (tide__catalog_raw_block(&merge->own->live, &own) != NULL &&
        tide__catalog_raw_block(&merge->merged.live, &entry) == NULL)
        return tide__catalog_put(&merge->merged.marked, &own, surplus_mark);
    return tide__catalog_put(&merge->merged.live, &entry, no_mark);
}

static enum tide_err keep_marked(struct merge *merge, const struct block *block)
{
    struct mark mark = block->mark;
    bool exists = true;
    enum tide_err err = TIDE_OK;

    if (is_merged(merge, block->entry.name) || merge->is_read_only)
        return TIDE_OK;
    if (!is_private(merge, &block->entry))
        err = merge->exists(merge->context, block->entry.name, &exists);
    if (err != TIDE_OK || !exists)
        return err;
    /* The shard takes over the uptime of the manifest, and the mark keeps its age. */
    mark.marked_ms += merge->foreign->live.uptime_ms - merge->own->live.uptime_ms;
    return tide__catalog_put(&merge->merged.marked, &block->entry, mark);
}

/* Collects the names that the merged cold blocks had in the hot store. */
static enum tide_err find_moved(const struct merge *merge, struct tide_map *out)
{
    for (size_t i = 0; i < merge->merged.live.count; i++) {
        const struct tide_slice name = tide__catalog_at(&merge->merged.live, i)->name;
        struct tide_block_name room;
        const struct tide_slice hot_name = tide_block_name_hot(name, &room);

        if (tide__tier_of(name) == TIER_COLD && tide_map_get(out, hot_name) == NULL &&
            tide_map_add(out, hot_name, sizeof(struct tide_map_node)) == NULL)
            return TIDE_ERR_NO_MEMORY;
    }
    return TIDE_OK;
}

static enum tide_err merge_blocks(struct merge *merge)
{
    const struct history *own = merge->own, *foreign = merge->foreign;
    struct tide_map moved = {0};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < foreign->live.count; i++)
        err = take_live(merge, tide__catalog_at(&foreign->live, i));
    for (size_t i = 0; err == TIDE_OK && i < foreign->marked.count; i++)
        err = take_marked(merge, foreign->marked.list[i]);
    if (err == TIDE_OK)
        err = find_moved(merge, &moved);
    /* Raw blocks come first, because their downsampled blocks share their fate. */
    for (size_t i = 0; err == TIDE_OK && i < own->live.count; i++)
        if (!is_downsampled(tide__catalog_at(&own->live, i)))
            err = keep_live(merge, *tide__catalog_at(&own->live, i), &moved);
    for (size_t i = 0; err == TIDE_OK && i < own->live.count; i++)
        if (is_downsampled(tide__catalog_at(&own->live, i)))
            err = keep_live(merge, *tide__catalog_at(&own->live, i), &moved);
    for (size_t i = 0; err == TIDE_OK && i < own->marked.count; i++)
        err = keep_marked(merge, own->marked.list[i]);
    tide_map_clear(&moved, tide_mem_free);
    return err;
}

/* ---- Tombstones ---- */

static bool has_tombstone(const struct history *history, const struct tombstone *stone)
{
    return tide__tombstones_have(&history->live, stone->id) ||
           tide__tombstones_have(&history->marked, stone->id);
}

/* Returns whether a tombstone hides data of a merged live block that the manifest does not list. */
static bool hides_unlisted(const struct merge *merge, const struct tombstone *stone)
{
    for (size_t i = 0; i < merge->merged.live.count; i++) {
        const struct tide_block_entry *entry = tide__catalog_at(&merge->merged.live, i);

        if (tide__tombstone_hides(&stone->tombstone, entry) &&
            !tide__catalog_has(&merge->foreign->live, entry->name))
            return true;
    }
    return false;
}

/* Returns whether the other copy has undeleted what a tombstone hides. */
static bool is_reverted(const struct merge *merge, const struct tombstone *stone)
{
    const struct ended_tombstone *ended =
        tide__ended_find(&merge->foreign->marked.ended, stone->tombstone.index, stone->id);

    return ended != NULL && ended->is_reverted;
}

/* Returns whether the other copy has, or has had, a tombstone. If its list may have dropped the
 * entry, the answer is yes, because to repeat a deletion can lose data. */
static bool was_known(const struct merge *merge, const struct tombstone *stone)
{
    const struct ended_tombstones *ended = &merge->foreign->marked.ended;
    const uint64_t index = stone->tombstone.index;

    return has_tombstone(merge->foreign, stone) ||
           tide__ended_find(ended, index, stone->id) != NULL ||
           tide__ended_may_have_forgotten(ended, index);
}

/* A volume may have been copied between a deletion and its manifest. A tombstone that both copies
 * know shows that they have the same past up to its index. Nothing of that past gets an offset, so
 * the tombstone hides the same blocks as before, and no later ones. */
static void find_common_past(struct merge *merge)
{
    for (size_t i = 0; i < merge->own->live.tombstone_count; i++) {
        const struct tombstone *stone = merge->own->live.tombstones[i];

        if (stone->tombstone.index > merge->published_index && was_known(merge, stone))
            merge->published_index = stone->tombstone.index;
    }
}

/* Keeps a tombstone for marked blocks, and also makes it live if a live block needs it. */
static enum tide_err keep_retained(struct merge *merge, const struct tombstone *stone)
{
    struct history *merged = &merge->merged;
    const bool is_live = hides_unlisted(merge, stone) && !is_reverted(merge, stone);

    if (has_tombstone(merged, stone))
        return TIDE_OK;
    return tide__tombstones_copy(is_live ? &merged->live : &merged->marked, stone,
                                 stone->tombstone.index);
}

static enum tide_err keep_tombstone(struct merge *merge, const struct tombstone *stone)
{
    struct history *merged = &merge->merged;
    const uint64_t index = stone->tombstone.index;
    enum tide_err err;

    if (has_tombstone(merged, stone) || is_reverted(merge, stone))
        return TIDE_OK;
    if (index <= merge->published_index) { /* The other copy has applied it. */
        TIDE_CODE_PROBE("manifest: the other copy has applied a tombstone");
        return hides_unlisted(merge, stone) ? tide__tombstones_copy(&merged->live, stone, index)
                                            : TIDE_OK;
    }
    /* A new index gives it a new id, but the same volume may be restored again. */
    err = tide__tombstone_note_end(&merged->marked, stone, false);
    return err != TIDE_OK ? err
                          : tide__tombstones_copy(&merged->live, stone, shifted(merge, index));
}

static enum tide_err merge_tombstones(struct merge *merge)
{
    const struct history *own = merge->own, *foreign = merge->foreign;
    enum tide_err err = tide__ended_put_all(&merge->merged.marked.ended, &own->marked.ended);

    if (err == TIDE_OK)
        err = tide__ended_put_all(&merge->merged.marked.ended, &foreign->marked.ended);
    for (size_t i = 0; err == TIDE_OK && i < foreign->live.tombstone_count; i++)
        err = tide__tombstones_copy(&merge->merged.live, foreign->live.tombstones[i],
                                    foreign->live.tombstones[i]->tombstone.index);
    for (size_t i = 0; err == TIDE_OK && i < foreign->marked.tombstone_count; i++)
        err = keep_retained(merge, foreign->marked.tombstones[i]);
    for (size_t i = 0; err == TIDE_OK && i < own->live.tombstone_count; i++)
        err = keep_tombstone(merge, own->live.tombstones[i]);
    for (size_t i = 0; err == TIDE_OK && !merge->is_read_only && i < own->marked.tombstone_count;
         i++)
        err = keep_retained(merge, own->marked.tombstones[i]);
    tide__tombstones_expire(&merge->merged.marked);
    return err;
}

enum tide_err tide__merge(struct merge *merge)
{
    const uint64_t own_last = merge->own->live.last, foreign_last = merge->foreign->live.last;
    enum tide_err err;

    find_common_past(merge);
    merge->merged.live.last = own_last > foreign_last ? own_last : foreign_last;
    merge->merged.live.uptime_ms = merge->foreign->live.uptime_ms;
    err = merge_blocks(merge);
    if (err == TIDE_OK)
        err = merge_tombstones(merge);
    for (size_t i = 0; i < merge->merged.marked.count; i++) /* Else a live block is deleted. */
        TIDE_ASSERT(!tide__catalog_has(&merge->merged.live,
                                       tide__catalog_at(&merge->merged.marked, i)->name) ||
                    err != TIDE_OK);
    return err;
}
