/* The difference between two catalogs, as a message history.Changes. The same message is the
 * content of a manifest, of an edit in the Raft log, and of the marks in a checkpoint. */
#include "catalog_private.h"

#include "tide/base/assert.h"
#include "tide/base/compare.h"
#include "tide/base/mem.h"

#include "history.pb-c.h"

static_assert((int)MARK_DELETED == HISTORY__BLOCK__STATE__DELETED, "the same numbers");
static_assert((int)MARK_ERASED == HISTORY__BLOCK__REASON__ERASED, "the same numbers");

/* ---- Writing ---- */

void tide__changes_put_block(struct tide_buf *out, const struct tide_block_entry *entry,
                             struct mark mark)
{
    History__Changes changes = HISTORY__CHANGES__INIT;
    History__Block block = HISTORY__BLOCK__INIT, *list = &block;
    Store__BlockEntry message;

    tide_block_entry_to_message(entry, &message);
    block.entry = &message;
    block.state = (History__Block__State)mark.state;
    block.reason = (History__Block__Reason)mark.reason;
    block.marked_ms = mark.marked_ms;
    changes.n_blocks = 1;
    changes.blocks = &list;
    tide_proto_write(&changes, out);
}

void tide__changes_remove_block(struct tide_buf *out, struct tide_slice name)
{
    History__Changes changes = HISTORY__CHANGES__INIT;
    ProtobufCBinaryData bytes = tide_proto_bytes(name);

    changes.n_removed_blocks = 1;
    changes.removed_blocks = &bytes;
    tide_proto_write(&changes, out);
}

static void put_tombstone(struct tide_buf *out, const struct tombstone *stone)
{
    History__Changes changes = HISTORY__CHANGES__INIT;
    History__Tombstone message = HISTORY__TOMBSTONE__INIT, *list = &message;
    struct tide_arena *arena = tide_arena_new(0);

    if (arena != NULL)
        message.tombstone = tide_tombstone_to_message(&stone->tombstone, arena);
    message.added_ms = stone->added_ms;
    changes.n_tombstones = 1;
    changes.tombstones = &list;
    if (message.tombstone != NULL)
        tide_proto_write(&changes, out);
    else
        out->failed = true;
    tide_arena_free(arena);
}

static void remove_tombstone(struct tide_buf *out, uint64_t id)
{
    History__Changes changes = HISTORY__CHANGES__INIT;

    changes.n_removed_tombstones = 1;
    changes.removed_tombstones = &id;
    tide_proto_write(&changes, out);
}

static void put_ended(struct tide_buf *out, const struct ended_tombstone *ended)
{
    History__Changes changes = HISTORY__CHANGES__INIT;
    History__EndedTombstone message = HISTORY__ENDED_TOMBSTONE__INIT, *list = &message;

    message.id = ended->id;
    message.index = ended->index;
    message.is_reverted = ended->is_reverted;
    changes.n_ended_tombstones = 1;
    changes.ended_tombstones = &list;
    tide_proto_write(&changes, out);
}

/* ---- Comparing ---- */

/* Compares two blocks with the same name. The other fields describe the file, which never changes.
 */
static bool is_unchanged(const struct block *a, const struct block *b)
{
    return a->entry.index == b->entry.index && a->entry.share == b->entry.share &&
           a->entry.keys.first == b->entry.keys.first && a->entry.keys.last == b->entry.keys.last &&
           a->entry.skipped_resolutions == b->entry.skipped_resolutions &&
           a->mark.state == b->mark.state && a->mark.reason == b->mark.reason &&
           a->mark.marked_ms == b->mark.marked_ms;
}

/* Both lists are sorted by name, so they are walked like the runs of a merge sort. */
static void diff_blocks(const struct catalog *from, const struct catalog *to, struct tide_buf *out)
{
    size_t old = 0, new = 0;

    while (old < from->count || new < to->count) {
        int order = old == from->count ? 1 : -1;

        if (old < from->count && new < to->count)
            order = tide_slice_cmp(from->list[old]->entry.name, to->list[new]->entry.name);
        if (order < 0)
            tide__changes_remove_block(out, from->list[old]->entry.name);
        else if (order > 0 || !is_unchanged(from->list[old], to->list[new]))
            tide__changes_put_block(out, &to->list[new]->entry, to->list[new]->mark);
        old += order <= 0;
        new += order >= 0;
    }
}

/* Returns the sorted ids of the tombstones, or NULL if there is no memory. */
static uint64_t *tombstone_ids(const struct catalog *blocks)
{
    uint64_t *ids = tide_mem_array(blocks->tombstone_count, sizeof(*ids));

    if (ids == NULL)
        return NULL;
    for (size_t i = 0; i < blocks->tombstone_count; i++)
        ids[i] = blocks->tombstones[i]->id;
    tide_sort(ids, blocks->tombstone_count, sizeof(*ids), tide_compare_u64);
    return ids;
}

static bool has_id(const uint64_t *ids, size_t count, uint64_t id)
{
    return count > 0 && bsearch(&id, ids, count, sizeof(id), tide_compare_u64) != NULL;
}

static bool diff_tombstones(const struct catalog *from, const struct catalog *to,
                            struct tide_buf *out)
{
    uint64_t *old_ids = tombstone_ids(from), *new_ids = tombstone_ids(to);
    bool removes = false;

    out->failed = out->failed || old_ids == NULL || new_ids == NULL;
    for (size_t i = 0; !out->failed && i < from->tombstone_count; i++) {
        if (has_id(new_ids, to->tombstone_count, old_ids[i]))
            continue;
        remove_tombstone(out, old_ids[i]);
        removes = true;
    }
    for (size_t i = 0; !out->failed && i < to->tombstone_count; i++)
        if (!has_id(old_ids, from->tombstone_count, to->tombstones[i]->id))
            put_tombstone(out, to->tombstones[i]);
    tide_mem_free(old_ids);
    tide_mem_free(new_ids);
    return removes;
}

/* Removals need no change, because whoever applies the additions forgets the same entries. */
static void diff_ended(const struct ended_tombstones *from, const struct ended_tombstones *to,
                       struct tide_buf *out)
{
    for (size_t i = 0; i < to->count; i++) {
        const struct ended_tombstone *new = &to->list[i];
        const struct ended_tombstone *old = tide__ended_find(from, new->index, new->id);

        if (old == NULL || old->is_reverted != new->is_reverted)
            put_ended(out, new);
    }
}

bool tide__catalog_diff(const struct catalog *from, const struct catalog *to, struct tide_buf *out)
{
    diff_blocks(from, to, out);
    diff_ended(&from->ended, &to->ended, out);
    return diff_tombstones(from, to, out);
}

/* ---- Applying ---- */

static bool is_valid(const History__Changes *changes, bool are_marks)
{
    for (size_t i = 0; i < changes->n_blocks; i++) {
        const History__Block *block = changes->blocks[i];
        struct tide_block_entry entry;

        if (block->entry == NULL ||
            tide_block_entry_from_message(block->entry, &entry) != TIDE_OK ||
            (unsigned)block->state > MARK_DELETED || (unsigned)block->reason > MARK_ERASED ||
            (block->state != HISTORY__BLOCK__STATE__LIVE) != are_marks)
            return false;
    }
    for (size_t i = 0; i < changes->n_tombstones; i++)
        if (changes->tombstones[i]->tombstone == NULL)
            return false;
    return true;
}

static enum tide_err put_block(struct catalog *blocks, uint32_t shard, const History__Block *block)
{
    const struct mark mark = {.state = (enum mark_state)block->state,
                              .reason = (enum mark_reason)block->reason,
                              .marked_ms = block->marked_ms};
    struct tide_block_entry entry;
    const enum tide_err err = tide_block_entry_from_message(block->entry, &entry);

    TIDE_ASSERT(err == TIDE_OK); /* is_valid() has checked it. */
    entry.shard = shard;
    return tide__catalog_put(blocks, &entry, mark);
}

static enum tide_err apply(struct catalog *blocks, uint32_t shard, History__Changes *changes)
{
    enum tide_err err = TIDE_OK;

    /* Additions come first, so that an error never leaves a block without its tombstone. */
    for (size_t i = 0; err == TIDE_OK && i < changes->n_tombstones; i++) {
        const History__Tombstone *stone = changes->tombstones[i];

        err = tide__tombstones_add_at(blocks, stone->tombstone, shard, stone->tombstone->index,
                                      stone->added_ms);
    }
    for (size_t i = 0; err == TIDE_OK && i < changes->n_blocks; i++)
        err = put_block(blocks, shard, changes->blocks[i]);
    for (size_t i = 0; err == TIDE_OK && i < changes->n_ended_tombstones; i++) {
        const History__EndedTombstone *ended = changes->ended_tombstones[i];

        err = tide__ended_put(
            &blocks->ended, (struct ended_tombstone){ended->index, ended->id, ended->is_reverted});
    }
    if (err != TIDE_OK)
        return err;
    /* They are sorted by name. Going backwards moves the fewest entries of the list. */
    for (size_t i = changes->n_removed_blocks; i-- > 0;)
        (void)tide__catalog_remove(blocks, tide_proto_slice(changes->removed_blocks[i]));
    tide_sort(changes->removed_tombstones, changes->n_removed_tombstones, sizeof(uint64_t),
              tide_compare_u64);
    for (size_t i = blocks->tombstone_count; i-- > 0;)
        if (has_id(changes->removed_tombstones, changes->n_removed_tombstones,
                   blocks->tombstones[i]->id))
            tide__tombstones_remove(blocks, i);
    return TIDE_OK;
}

enum tide_err tide__catalog_apply(struct catalog *blocks, uint32_t shard, struct tide_slice bytes,
                                  bool are_marks)
{
    struct tide_arena *arena;
    enum tide_err err;
    History__Changes *changes =
        tide_proto_read_new(&history__changes__descriptor, bytes, &arena, &err);

    if (changes != NULL)
        err = is_valid(changes, are_marks) ? apply(blocks, shard, changes) : TIDE_ERR_CORRUPT;
    tide_arena_free(arena);
    return err;
}
