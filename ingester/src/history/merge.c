/* Makes the history in a store that of a shard: after a takeover or a recovery, or for a reader.
 *
 * The manifest is the truth. Its blocks and marks are taken as they are, and it alone says which
 * deletions are in force. So this never deletes anything, and it has only three more things to do.
 *
 * 1. The shard may have flushed blocks that no manifest has got, and its heads no longer have their
 *    data. Their objects tell: one that still exists stays. It gets an index after all of the
 *    manifest, so that no deletion of the other copy applies to it. Having data twice costs only
 *    space, because readers drop duplicates.
 * 2. In a repair, blocks of the manifest may be lost. If they were made from blocks that still
 *    exist, those come back.
 * 3. What the shorter retention of the other copy has marked comes back. */
#include "history_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"

static const struct mark no_mark = {.state = MARK_NONE};

void tide__merge_deinit(struct merge *merge)
{
    tide__history_deinit(&merge->merged);
    tide__catalog_deinit(&merge->added);
    tide__catalog_deinit(&merge->lost);
}

static bool is_downsampled(const struct tide_block_entry *entry)
{
    return tide_level_resolution_ms(entry->level) > 0;
}

static bool is_merged(const struct merge *merge, struct tide_slice name)
{
    return tide__catalog_has(&merge->merged.live, name) ||
           tide__catalog_has(&merge->merged.marked, name);
}

/* Makes a block live that is not live in the manifest. */
static enum tide_err add_live(struct merge *merge, const struct tide_block_entry *entry)
{
    const enum tide_err err = tide__catalog_put(&merge->added, entry, no_mark);

    return err == TIDE_OK ? tide__catalog_put(&merge->merged.live, entry, no_mark) : err;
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

enum tide_err tide__merge_find_lost(struct merge *merge)
{
    const struct catalog *listed = &merge->foreign->live;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < listed->count; i++) {
        const struct tide_block_entry *entry = tide__catalog_at(listed, i);
        bool exists = true;

        if (!tide__catalog_has(&merge->own->live, entry->name))
            err = merge->exists(merge->context, entry->name, &exists);
        if (err == TIDE_OK && !exists)
            err = tide__catalog_put(&merge->lost, entry, no_mark);
    }
    return err;
}

enum tide_err tide__merge_revive_expired(struct merge *merge)
{
    const struct catalog *marked = &merge->foreign->marked;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < marked->count; i++) {
        const struct block *block = marked->list[i];
        bool exists = false;

        if (block->mark.reason == MARK_RETENTION && block->mark.state == MARK_RESTORABLE)
            err = merge->exists(merge->context, block->entry.name, &exists);
        if (err == TIDE_OK && exists)
            err = add_live(merge, &block->entry);
    }
    return err;
}

/* Returns whether a marked block may have data that is lost otherwise. A downsampled block whose
 * raw block has survived is no loss, because it is made again.
 *
 * Queries read a downsampled block without its raw block in place of all samples of its time. So
 * such a block only replaces one of its own kind. */
static bool replaces_lost(const struct merge *merge, const struct tide_block_entry *entry)
{
    const bool lacks_raw =
        is_downsampled(entry) && tide__catalog_raw_block(&merge->merged.live, entry) == NULL;

    for (size_t i = 0; i < merge->lost.count; i++) {
        const struct tide_block_entry *lost = tide__catalog_at(&merge->lost, i);

        if (!tide__blocks_overlap(entry, lost) ||
            tide__catalog_raw_block(&merge->merged.live, lost) != NULL)
            continue;
        if (!lacks_raw ||
            (is_downsampled(lost) && tide__catalog_raw_block(&merge->lost, lost) == NULL))
            return true;
    }
    return false;
}

static enum tide_err take_marked(struct merge *merge, const struct block *block)
{
    const enum mark_reason reason = block->mark.reason;
    bool comes_back = false;
    enum tide_err err = TIDE_OK;

    if (block->mark.state == MARK_DELETED || is_merged(merge, block->entry.name))
        return TIDE_OK;
    if ((reason == MARK_COMPACTED || reason == MARK_ERASED || reason == MARK_MOVED) &&
        replaces_lost(merge, &block->entry)) {
        TIDE_CODE_PROBE("manifest: a marked block may replace a lost one");
        err = merge->exists(merge->context, block->entry.name, &comes_back);
    }
    if (err != TIDE_OK)
        return err;
    return comes_back ? add_live(merge, &block->entry)
                      : tide__catalog_put(&merge->merged.marked, &block->entry, block->mark);
}

static enum tide_err take_blocks(struct merge *merge)
{
    const struct history *own = merge->own, *foreign = merge->foreign;
    enum tide_err err = TIDE_OK;

    merge->merged.live.last = tide_max_u64(own->live.last, foreign->live.last);
    merge->merged.live.uptime_ms = foreign->live.uptime_ms;
    merge->merged.coverage = foreign->coverage;
    merge->merged.marked.archive_floor = foreign->marked.archive_floor;
    for (size_t i = 0; err == TIDE_OK && i < foreign->live.count; i++)
        if (!tide__catalog_has(&merge->lost, tide__catalog_at(&foreign->live, i)->name))
            err = tide__catalog_put(&merge->merged.live, tide__catalog_at(&foreign->live, i),
                                    no_mark);
    /* Raw blocks come first, here and below, because their downsampled blocks share their fate. */
    for (size_t i = 0; err == TIDE_OK && i < foreign->marked.count; i++)
        if (!is_downsampled(tide__catalog_at(&foreign->marked, i)))
            err = take_marked(merge, foreign->marked.list[i]);
    for (size_t i = 0; err == TIDE_OK && i < foreign->marked.count; i++)
        if (is_downsampled(tide__catalog_at(&foreign->marked, i)))
            err = take_marked(merge, foreign->marked.list[i]);
    return err;
}

/* ---- The blocks that only this copy has ---- */

/* Returns whether the manifest has given the index of an own block to other blocks of the tenant.
 * Downsampled blocks are found by their index, so these would be taken for each other's. */
static bool collides(const struct merge *merge, const struct tide_block_entry *entry)
{
    const struct catalog *foreign = &merge->foreign->live;

    if (entry->index % 2 == 0)
        return false;
    return tide__catalog_use_index(foreign, entry->tenant, entry->name, entry->index);
}

/* Returns the highest index of which it is certain that both copies have had the same past up to
 * it. A deletion that both have made shows that. The blocks before it keep their indexes, so that
 * it goes on hiding their data. */
static uint64_t common_index(const struct merge *merge)
{
    const struct catalog *own = &merge->own->live;
    uint64_t index = 0;

    for (size_t i = 0; i < own->tombstone_count; i++)
        if (own->tombstones[i]->tombstone.index > index &&
            tide__deletion_is_in_force(merge->foreign, own->tombstones[i]))
            index = own->tombstones[i]->tombstone.index;
    return index;
}

static enum tide_err keep_live(struct merge *merge, struct tide_block_entry entry, uint64_t common)
{
    const struct mark surplus_mark = {MARK_FINAL, MARK_COMPACTED, merge->foreign->live.uptime_ms};
    const struct tide_block_entry own = entry;
    const bool is_listed = tide__catalog_has(&merge->foreign->live, entry.name);
    bool exists = true;
    enum tide_err err = TIDE_OK;

    if (is_merged(merge, entry.name))
        return TIDE_OK;
    err = merge->exists(merge->context, entry.name, &exists);
    if (err != TIDE_OK || !exists)
        return err;
    if ((!is_listed && entry.index > common) || collides(merge, &entry)) {
        TIDE_CODE_PROBE("manifest: an own block gets a later index");
        entry.index = shifted(merge, entry.index);
    }
    /* Queries would read a downsampled block without its raw block in place of the samples. */
    if (tide__catalog_raw_block(&merge->own->live, &own) != NULL &&
        tide__catalog_raw_block(&merge->merged.live, &entry) == NULL)
        return tide__catalog_put(&merge->merged.marked, &own, surplus_mark);
    return add_live(merge, &entry);
}

static enum tide_err keep_marked(struct merge *merge, const struct block *block)
{
    struct mark mark = block->mark;
    bool exists = true;
    enum tide_err err = TIDE_OK;

    if (is_merged(merge, block->entry.name))
        return TIDE_OK;
    err = merge->exists(merge->context, block->entry.name, &exists);
    if (err != TIDE_OK || !exists)
        return err;
    /* The shard takes over the uptime of the manifest, and the mark keeps its age. */
    mark.marked_ms += merge->foreign->live.uptime_ms - merge->own->live.uptime_ms;
    return tide__catalog_put(&merge->merged.marked, &block->entry, mark);
}

static bool is_any(const struct tide_block_entry *)
{
    return true;
}

/* The object of a shared block says nothing: another shard may be what keeps it. */
static bool is_unshared(const struct tide_block_entry *entry)
{
    return !tide__block_is_shared(entry);
}

static enum tide_err keep_own_blocks(struct merge *merge,
                                     bool (*is_chosen)(const struct tide_block_entry *))
{
    const struct catalog *live = &merge->own->live, *marked = &merge->own->marked;
    const uint64_t common = common_index(merge);
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < live->count; i++)
        if (is_chosen(tide__catalog_at(live, i)) && !is_downsampled(tide__catalog_at(live, i)))
            err = keep_live(merge, *tide__catalog_at(live, i), common);
    for (size_t i = 0; err == TIDE_OK && i < live->count; i++)
        if (is_chosen(tide__catalog_at(live, i)) && is_downsampled(tide__catalog_at(live, i)))
            err = keep_live(merge, *tide__catalog_at(live, i), common);
    for (size_t i = 0; err == TIDE_OK && i < marked->count; i++)
        err = keep_marked(merge, marked->list[i]);
    return err;
}

/* ---- Tombstones ---- */

static enum tide_err place_all(struct merge *merge, const struct catalog *list)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < list->tombstone_count; i++)
        err = tide__deletion_place(merge->foreign, list->tombstones[i], &merge->added,
                                   &merge->merged);
    return err;
}

/* The shard's own tombstones count only where the manifest is done with them, because the other
 * copy has not erased the data of a block that it does not list. */
static enum tide_err place_tombstones(struct merge *merge)
{
    const struct history *own = merge->own, *foreign = merge->foreign;
    const struct catalog *const lists[] = {&foreign->live, &foreign->marked, &own->live,
                                           &own->marked};
    enum tide_err err = tide__ended_put_all(&merge->merged.marked.ended, &foreign->marked.ended);

    for (size_t i = 0; err == TIDE_OK && i < sizeof(lists) / sizeof(lists[0]); i++)
        err = place_all(merge, lists[i]);
    for (size_t i = 0; i < own->live.tombstone_count; i++)
        merge->dropped_deletions += own->live.tombstones[i]->tombstone.step_ms <= 0 &&
                                    !tide__deletion_is_in_force(foreign, own->live.tombstones[i]);
    for (size_t i = 0; i < merge->merged.marked.count; i++) /* Else a live block is deleted. */
        TIDE_ASSERT(!tide__catalog_has(&merge->merged.live,
                                       tide__catalog_at(&merge->merged.marked, i)->name) ||
                    err != TIDE_OK);
    return err;
}

/* ---- The steps of each role ---- */

enum tide_err tide__merge_as_reader(struct merge *merge)
{
    const enum tide_err err = take_blocks(merge);

    return err == TIDE_OK ? place_tombstones(merge) : err;
}

enum tide_err tide__merge_as_writer(struct merge *merge)
{
    enum tide_err err = take_blocks(merge);

    if (err == TIDE_OK)
        err = keep_own_blocks(merge, is_unshared);
    return err == TIDE_OK ? place_tombstones(merge) : err;
}

enum tide_err tide__merge_as_repair(struct merge *merge)
{
    enum tide_err err = tide__merge_find_lost(merge);

    if (err == TIDE_OK)
        err = take_blocks(merge);
    if (err == TIDE_OK)
        err = keep_own_blocks(merge, is_any);
    return err == TIDE_OK ? place_tombstones(merge) : err;
}
