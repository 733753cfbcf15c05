/* Which deletions are in force, and how an undelete ends some.
 *
 * A tombstone is live while it hides data of a live block. Then it is kept with the marked blocks
 * while it hides data of one of those. Either list may lose it, but the history also remembers how
 * it has ended: an undelete has reverted it, or its work was done. Only that decides whether the
 * deletion is in force, and tide__deletion_is_in_force() is the one place that asks. A tombstone
 * enters a list only through tide__deletion_place(), so none comes back that was reverted.
 *
 * All functions here are pure. */
#include "history_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"

/* The uptime advances once a minute, so an age may seem that much higher than it is. */
#define UPTIME_STEP_MS 60000

static bool has_tombstone(const struct history *history, const struct tombstone *stone)
{
    return tide__tombstones_have(&history->live, stone->id) ||
           tide__tombstones_have(&history->marked, stone->id);
}

bool tide__deletion_is_in_force(const struct history *history, const struct tombstone *stone)
{
    const struct ended_tombstone *ended =
        tide__ended_find(&history->marked.ended, stone->tombstone.index, stone->id);

    return ended != NULL ? !ended->is_reverted : has_tombstone(history, stone);
}

enum tide_err tide__deletion_place(const struct history *truth, const struct tombstone *stone,
                                   const struct catalog *added, struct history *out)
{
    const bool is_live = tide__tombstones_have(&truth->live, stone->id) ||
                         tide__tombstone_needed(added, &stone->tombstone);

    if (!tide__deletion_is_in_force(truth, stone) || has_tombstone(out, stone))
        return TIDE_OK;
    if (!is_live && !tide__tombstone_needed(&out->marked, &stone->tombstone))
        return TIDE_OK;
    return tide__tombstones_copy(is_live ? &out->live : &out->marked, stone,
                                 stone->tombstone.index);
}

/* ---- Undeleting ---- */

static bool is_of_tenant(const struct undelete *request, struct tide_slice tenant)
{
    return request->tenant.len == 0 || tide_slice_eq(request->tenant, tenant);
}

static bool is_selected(const struct history *history, const struct undelete *request,
                        struct tide_slice tenant, int64_t uptime_ms)
{
    return is_of_tenant(request, tenant) &&
           tide_wrapping_sub(history->live.uptime_ms, uptime_ms) <=
               tide_saturating_add(request->within_ms, UPTIME_STEP_MS);
}

/* Tombstones with a step hide results of rules that were computed again. No user asked for them. */
static bool reverts(const struct history *history, const struct undelete *request,
                    const struct tombstone *stone)
{
    if (request->deletion != 0)
        return stone->tombstone.deletion == request->deletion &&
               is_of_tenant(request, stone->tombstone.tenant);
    if (!request->of_deletions || stone->tombstone.step_ms != 0)
        return false;
    if (stone->tombstone.deletion == 0) /* It is from before format level 10. */
        return is_selected(history, request, stone->tombstone.tenant, stone->added_ms);
    return is_of_tenant(request, stone->tombstone.tenant) &&
           request->now_ms - tide_deletion_latest_ms(stone->tombstone.deletion) <=
               request->within_ms;
}

static bool reverts_one_of(const struct history *history, const struct undelete *request,
                           const struct catalog *list, const struct tide_block_entry *entry)
{
    for (size_t i = 0; i < list->tombstone_count; i++)
        if (reverts(history, request, list->tombstones[i]) &&
            tide__tombstone_hides(&list->tombstones[i]->tombstone, entry))
            return true;
    return false;
}

/* Retention by selector and of traces erases data in compactions, so those blocks come back, too.
 * What users have deleted in them stays hidden by its tombstones. */
bool tide__undelete_wants(const struct history *history, const struct undelete *request,
                          const struct block *block)
{
    if (block->mark.state != MARK_RESTORABLE)
        return false;
    if (!request->of_deletions)
        return is_selected(history, request, block->entry.tenant, block->mark.marked_ms);
    return block->mark.reason == MARK_ERASED &&
           (reverts_one_of(history, request, &history->live, &block->entry) ||
            reverts_one_of(history, request, &history->marked, &block->entry));
}

/* Reverts the tombstones of one list of `before`, or else puts them into `after`. */
static enum tide_err place_or_revert(const struct history *before, const struct catalog *list,
                                     const struct undelete *request, const struct catalog *restored,
                                     struct history *after, uint64_t *reverted)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < list->tombstone_count; i++) {
        const struct tombstone *stone = list->tombstones[i];

        if (reverts(before, request, stone)) {
            err = tide__tombstone_note_end(&after->marked, stone, true);
            /* One that only the WAL archive needs has hidden nothing that comes back. */
            *reverted +=
                list == &before->live || tide__tombstone_hides_some(list, &stone->tombstone);
        } else {
            err = tide__deletion_place(before, stone, restored, after);
        }
    }
    return err;
}

static void remove_tombstones(struct catalog *list)
{
    while (list->tombstone_count > 0)
        tide__tombstones_remove(list, list->tombstone_count - 1);
}

enum tide_err tide__undelete_apply(const struct history *before, const struct undelete *request,
                                   const struct catalog *restored, struct history *after,
                                   uint64_t *reverted)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < restored->count; i++) {
        const struct tide_block_entry *entry = tide__catalog_at(restored, i);

        err = tide__catalog_put(&after->live, entry, (struct mark){.state = MARK_NONE});
        (void)tide__catalog_remove(&after->marked, entry->name);
    }
    remove_tombstones(&after->live);
    remove_tombstones(&after->marked);
    if (err == TIDE_OK)
        err = place_or_revert(before, &before->live, request, restored, after, reverted);
    if (err == TIDE_OK)
        err = place_or_revert(before, &before->marked, request, restored, after, reverted);
    /* An undelete only adds: no block leaves, and no deletion comes into force. */
    TIDE_ASSERT(after->live.count >= before->live.count);
    for (size_t i = 0; i < after->live.tombstone_count; i++)
        TIDE_ASSERT(tide__deletion_is_in_force(before, after->live.tombstones[i]));
    return err;
}

/* Returns whether a downsampled block has the data of a raw block, but no longer its index. */
static bool is_detached_from(const struct catalog *live, const struct tide_block_entry *entry,
                             const struct tide_block_entry *raw)
{
    return tide_level_resolution_ms(raw->level) == 0 &&
           tide_level_resolution_ms(entry->level) > 0 && entry->min_ms == raw->min_ms &&
           entry->max_ms == raw->max_ms && tide__blocks_overlap(entry, raw) &&
           tide__catalog_raw_block(live, entry) == NULL;
}

enum tide_err tide__undelete_drop_detached(const struct history *before,
                                           const struct catalog *restored, struct history *after)
{
    const struct mark mark = {MARK_FINAL, MARK_COMPACTED, after->live.uptime_ms};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < restored->count; i++) {
        const struct tide_block_entry *raw = tide__catalog_at(restored, i);

        if (tide__catalog_block(&before->marked, raw->name)->mark.reason != MARK_RETENTION)
            continue;
        for (size_t k = after->live.count; err == TIDE_OK && k-- > 0;) {
            const struct tide_block_entry *entry = tide__catalog_at(&after->live, k);

            if (!is_detached_from(&after->live, entry, raw))
                continue;
            err = tide__catalog_put(&after->marked, entry, mark);
            if (err == TIDE_OK)
                (void)tide__catalog_remove(&after->live, entry->name);
        }
    }
    return err;
}
