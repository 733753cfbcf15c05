/* Keeps the heads of a reader in step with the manifests that it adopts.
 *
 * A reader replays for as long as it runs, and never flushes. So it has to do two things that the
 * writer's log does for the writer: delete in its heads, and drop what blocks have by now. Segments
 * and manifests arrive in any order, so its heads may have records from after a deletion or a flush
 * when it learns of that. */
#include "archive_parts_private.h"

#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"

/* Heads drop flushed items by their time. So one old item that arrives after each flush would keep
 * all of them there. If it is older by this much, so many times in a row, all items of that age are
 * dropped, and the unflushed ones are replayed again.
 */
#define HELD_MS INT64_C(3600000)
#define HELD_FLUSHES_MAX 3u

/* Drops the items of a signal before a time from the heads. It drops nothing if clients have
 * written to them, because only this installation has those items. */
static enum tide_err truncate_heads(struct tide_ingester *ingester, const struct target *target,
                                    enum tide_signal_id signal, int64_t before_ms)
{
    Archive__Change change = ARCHIVE__CHANGE__INIT;
    Archive__Truncation truncation = ARCHIVE__TRUNCATION__INIT;
    struct backlog backlog;

    tide__backlog_copy(target->state, signal, false, &backlog);
    if (backlog.has_client_writes) {
        tide_log(TIDE_LOG_WARN, "ingester",
                 "a reader has accepted writes, so its heads keep all that it has replayed; repeat "
                 "the deletions that it has missed after a takeover",
                 "shard=%u signal=%s", target->shard, tide_signal_name(signal));
        return TIDE_OK;
    }
    truncation.signal = signal;
    truncation.before_ms = before_ms;
    change.what_case = ARCHIVE__CHANGE__WHAT_TRUNCATION;
    change.truncation = &truncation;
    return tide__archive_propose(ingester, target->shard, &change);
}

/* ---- Deletions ---- */

/* Makes a target replay the periods again that have records from after a tombstone, because it has
 * deleted their items, too. Returns the newest time of its signal in any period, or INT64_MAX if
 * there is none. */
static int64_t repeat_later(struct target *target, const struct archive_listing *listing,
                            const struct tide_tombstone *tombstone)
{
    int64_t newest_ms = INT64_MIN;

    for (size_t i = 0; i < listing->count; i++) {
        const struct period *period = &listing->periods[i];

        for (size_t k = 0; period->summary != NULL && k < period->summary->n_totals; k++) {
            const struct extent total = tide__extent_from_message(period->summary->totals[k]);

            if (total.signal != tombstone->signal ||
                !tide__extent_overlaps(&total, &target->state->range))
                continue;
            newest_ms = tide_max_i64(newest_ms, total.times.max_ms);
            if (total.last_index >= tombstone->index && total.times.min_ms <= tombstone->max_ms &&
                total.times.max_ms >= tombstone->min_ms)
                tide__target_repeat(target, period->id, 0);
        }
    }
    return newest_ms == INT64_MIN ? INT64_MAX : newest_ms;
}

static enum tide_err delete_in_heads(struct tide_ingester *ingester, struct target *target,
                                     const struct archive_listing *listing,
                                     struct tide_tombstone tombstone)
{
    const int64_t newest_ms = repeat_later(target, listing, &tombstone);
    struct tide_shard *shard = tide__shard_use(ingester, target->shard);
    enum tide_err err = TIDE_OK;

    if (shard == NULL)
        return TIDE_ERR_NOT_LEADER;
    TIDE_CODE_PROBE("archive: a reader deletes in its heads");
    if (!target->is_reader) /* It has taken over, and the newer items are its own. */
        tombstone.max_ms = tide_min_i64(tombstone.max_ms, newest_ms);
    if (tombstone.min_ms <= tombstone.max_ms)
        err = tide__delete_in_heads(shard, &tombstone);
    tide__shard_release(shard);
    return err;
}

/* Tombstones below the floor may have come and gone while the reader did not look. Blocks and
 * segments have all that they have left, so it empties its heads and replays again. */
static enum tide_err restart_replay(struct tide_ingester *ingester, struct target *target)
{
    struct time_range all[TIDE_SIGNALS];
    enum tide_err err;

    TIDE_CODE_PROBE("archive: a reader may have missed tombstones");
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
        target->incomplete[signal] = all[signal] = TIDE__TIMES_ALL;
    err = tide__target_report(ingester, target, all, false, NULL);
    tide__target_forget_unlisted(target, &(struct archive_listing){.count = 0});
    for (enum tide_signal_id signal = 0; err == TIDE_OK && signal < TIDE_SIGNALS; signal++)
        err = truncate_heads(ingester, target, signal, INT64_MAX);
    return err;
}

enum tide_err tide__reader_delete(struct tide_ingester *ingester, struct target *target,
                                  const struct archive_listing *listing)
{
    Archive__Change change = ARCHIVE__CHANGE__INIT;
    const uint64_t done_index = target->deleted_index;
    enum tide_err err = TIDE_OK;

    if (done_index == 0 && !target->is_reader)
        return TIDE_OK;
    change.what_case = ARCHIVE__CHANGE__WHAT_DELETED_INDEX;
    change.deleted_index = tide_max_u64(done_index, tide_max_u64(target->floor_index, 1));
    if (done_index != 0 && done_index < target->floor_index)
        err = restart_replay(ingester, target);
    for (size_t i = 0; err == TIDE_OK && i < target->tombstone_count; i++) {
        const struct tide_tombstone *tombstone = &target->tombstones[i];

        change.deleted_index = tide_max_u64(change.deleted_index, tombstone->index);
        if (done_index != 0 && tombstone->index > done_index) /* Otherwise nothing was replayed. */
            err = delete_in_heads(ingester, target, listing, *tombstone);
        /* Only a flush frees the tombstones of a head. A new replay applies all of them itself. */
        if (err == TIDE_ERR_LIMIT && target->is_reader)
            err = restart_replay(ingester, target);
    }
    if (err != TIDE_OK || change.deleted_index == done_index)
        return err;
    return tide__archive_propose(ingester, target->shard, &change);
}

/* ---- Flushes ---- */

enum tide_err tide__reader_note_section(struct target *target, const struct extent *extent)
{
    struct truncation *truncation = &target->truncations[extent->signal];

    for (size_t i = truncation->count; i-- > 0;) {
        struct replayed *replayed = &truncation->replayed[i];

        if (replayed->index == extent->last_index) {
            replayed->min_ms = tide_min_i64(replayed->min_ms, extent->times.min_ms);
            return TIDE_OK;
        }
    }
    if (tide_mem_grow((void **)&truncation->replayed, &truncation->capacity, truncation->count + 1,
                      sizeof(*truncation->replayed)) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    truncation->replayed[truncation->count++] =
        (struct replayed){extent->last_index, extent->times.min_ms};
    return TIDE_OK;
}

/* Returns the time before which blocks have all that was replayed. It forgets the records from
 * before the flush, whose later items stay because of its cut. */
static int64_t flushed_before(struct truncation *truncation)
{
    int64_t before_ms = truncation->seen.cut_ms;
    size_t kept = 0;

    for (size_t i = 0; i < truncation->count; i++) {
        const struct replayed replayed = truncation->replayed[i];

        if (replayed.index < truncation->seen.index)
            continue;
        before_ms = tide_min_i64(before_ms, replayed.min_ms);
        truncation->replayed[kept++] = replayed;
    }
    truncation->count = kept;
    return before_ms;
}

/* Drops the items of a signal before a time, flushed or not. The replay then brings back those that
 * are not. Newer items stay, because running queries would not know that they have gone. */
static enum tide_err replay_older(struct tide_ingester *ingester, struct target *target,
                                  enum tide_signal_id signal, int64_t before_ms)
{
    struct time_range *incomplete = &target->incomplete[signal];
    struct backlog backlog;
    enum tide_err err;

    tide__backlog_copy(target->state, signal, false, &backlog);
    if (backlog.has_client_writes)
        return TIDE_OK;
    /* INT64_MIN would say that the shard has not listed the archive yet. */
    incomplete->min_ms = tide_min_i64(incomplete->min_ms, INT64_MIN + 1);
    incomplete->max_ms = tide_max_i64(incomplete->max_ms, before_ms);
    err = tide__target_report(ingester, target, target->incomplete, target->has_recent, NULL);
    tide__target_repeat_signals(target, (uint8_t)(1u << signal));
    return err == TIDE_OK ? truncate_heads(ingester, target, signal, before_ms) : err;
}

static enum tide_err drop_flushed(struct tide_ingester *ingester, struct target *target,
                                  enum tide_signal_id signal)
{
    struct truncation *truncation = &target->truncations[signal];
    const int64_t before_ms = flushed_before(truncation);
    const int64_t covered_ms = tide_min_i64(truncation->seen.cut_ms, tide_clock_wall_ms());
    const bool is_held = covered_ms > INT64_MIN + HELD_MS && before_ms < covered_ms - HELD_MS;

    if (truncation->seen.index == 0)
        return TIDE_OK;
    truncation->held_flushes = is_held ? truncation->held_flushes + 1 : 0;
    if (truncation->held_flushes < HELD_FLUSHES_MAX)
        return truncate_heads(ingester, target, signal, before_ms);
    truncation->held_flushes = 0;
    return replay_older(ingester, target, signal, covered_ms - HELD_MS);
}

enum tide_err tide__reader_truncate(struct tide_ingester *ingester, struct target *target)
{
    enum tide_err err = TIDE_OK;

    for (enum tide_signal_id signal = 0; err == TIDE_OK && signal < TIDE_SIGNALS; signal++) {
        struct truncation *truncation = &target->truncations[signal];
        const struct signal_coverage *flushed = &target->coverage.of[signal];

        if (truncation->due_ms == 0 && (flushed->index != truncation->seen.index ||
                                        flushed->cut_ms != truncation->seen.cut_ms)) {
            truncation->seen = *flushed;
            /* Queries that have begun before the adoption do not read the new blocks. */
            truncation->due_ms = tide_clock_mono_ms() + ingester->options.query_timeout_ms + 1;
        }
        if (truncation->due_ms == 0 || tide_clock_mono_ms() < truncation->due_ms)
            continue;
        TIDE_CODE_PROBE("archive: a reader drops flushed items");
        err = drop_flushed(ingester, target, signal);
        if (err == TIDE_OK)
            truncation->due_ms = 0;
    }
    return err;
}
