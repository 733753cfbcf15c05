/* The replicated part of the WAL archive (docs/design/wal-archive.md): what flushes have covered,
 * how far a replay is, and the item ARCHIVE. */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"

/* A higher index in a segment is corrupt. The limit is that of manifests. */
#define INDEX_MAX (UINT64_C(1) << 59)

static void incomplete_set(struct archive_state *archive, const struct time_range *ranges)
{
    bool is_incomplete = false;

    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++) {
        const bool is_empty = ranges[signal].min_ms > ranges[signal].max_ms;

        archive->incomplete[signal] = is_empty ? TIDE__TIMES_NONE : ranges[signal];
        is_incomplete = is_incomplete || !is_empty;
    }
    atomic_store(&archive->is_incomplete, is_incomplete);
}

static void incomplete_set_all(struct archive_state *archive, struct time_range range)
{
    struct time_range ranges[TIDE_SIGNALS];

    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
        ranges[signal] = range;
    incomplete_set(archive, ranges);
}

static void incomplete_set_from_messages(struct archive_state *archive,
                                         Archive__TimeRange *const *messages, size_t count)
{
    struct time_range ranges[TIDE_SIGNALS];

    for (size_t i = 0; i < TIDE_SIGNALS; i++)
        ranges[i] = i < count ? (struct time_range){messages[i]->min_ms, messages[i]->max_ms}
                              : TIDE__TIMES_NONE;
    incomplete_set(archive, ranges);
}

Archive__TimeRange **tide__time_ranges_to_messages(const struct time_range ranges[TIDE_SIGNALS],
                                                   struct time_ranges_message *room)
{
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++) {
        room->list[signal] = &room->ranges[signal];
        archive__time_range__init(room->list[signal]);
        room->list[signal]->min_ms = ranges[signal].min_ms;
        room->list[signal]->max_ms = ranges[signal].max_ms;
    }
    return room->list;
}

void tide__archive_state_init(struct archive_state *archive)
{
    incomplete_set_all(archive, TIDE__TIMES_NONE);
    pthread_mutex_init(&archive->backlog_lock, NULL);
}

/* Makes the shard keep its tombstones for the archive from now on. Under state->lock. */
static void keep_tombstones(struct shard_state *state)
{
    state->marked.archive_floor = tide_max_u64(state->marked.archive_floor, 1);
}

/* ---- What other items do ---- */

void tide__archive_note_flush(struct shard_state *state)
{
    struct archive_state *archive = &state->archive;
    struct signal_coverage *flushed = &archive->coverage.of[state->seal.signal];
    const uint64_t index = state->blocks.reserved_index;

    TIDE_ASSERT(index != 0);
    if (archive->replay != 0 || index < archive->replayed_index)
        return; /* The heads have lacked some of the earlier records. */
    flushed->index = index;
    flushed->cut_ms = state->seal.open_ms != 0 ? state->seal.open_ms : state->seal.cut_ms;
    if (flushed->cut_ms == INT64_MAX) {
        flushed->whole_index = index;
        tide__backlog_note_whole_flush(state, state->seal.signal);
    }
}

/* Returns whether the archive may get records from before now. A backlog that has overflowed into a
 * gap counts, too, because that of the leader may still have them. */
static bool may_upload_earlier(struct shard_state *state)
{
    if (tide__backlog_first_index(state) != UINT64_MAX)
        return true;
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++) {
        struct backlog backlog;

        tide__backlog_copy(state, signal, false, &backlog);
        if (backlog.gap.log_index != 0 && atomic_load(&state->ingester->archives))
            return true;
    }
    return false;
}

void tide__archive_note_deletion(struct shard_state *state)
{
    if (!may_upload_earlier(state))
        return;
    pthread_rwlock_wrlock(&state->lock);
    keep_tombstones(state);
    pthread_rwlock_unlock(&state->lock);
}

void tide__archive_adopt(struct shard_state *state, const Archive__Coverage *coverage)
{
    state->archive.coverage = tide__coverage_from_message(coverage);
    state->marked.archive_floor = coverage == NULL ? 0 : coverage->floor_index;
    if (atomic_load(&state->is_attaching))
        return;
    /* The indexes of its own records mean nothing among those of the manifest. */
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
        tide__backlog_drop(state, signal);
}

static void await_replay(struct shard_state *state, bool is_reader)
{
    incomplete_set_all(&state->archive, TIDE__TIMES_ALL);
    state->archive.has_recent = false;
    state->archive.own_sequence = 0;
    state->archive.counts_again = false;
    if (!is_reader)
        state->archive.replay = state->next_index;
}

void tide__archive_begin_replay(struct shard_state *state, bool is_reader)
{
    /* What is left was accepted during an attach, and so after all that the manifest has. */
    tide__backlog_renumber(state, 0, state->blocks.last);
    await_replay(state, is_reader);
}

/* ---- The item ---- */

static enum tide_err apply_progress(struct tide_shard *shard, const Archive__Progress *progress)
{
    struct shard_state *state = shard->state;
    struct archive_state *archive = &state->archive;

    if (progress->index_end >= INDEX_MAX)
        return TIDE_ERR_CORRUPT;
    if (progress->replay != archive->replay)
        return TIDE_OK;
    pthread_rwlock_wrlock(&state->lock);
    incomplete_set_from_messages(archive, progress->incomplete, progress->n_incomplete);
    archive->has_recent = progress->has_recent;
    if (progress->is_done) {
        /* The lost installation may have been ahead of its last manifest. Later flushes and
         * deletions must come after all of its records. */
        state->blocks.last =
            tide_max_u64(state->blocks.last, progress->index_end + progress->index_end % 2);
        archive->replayed_index = tide__catalog_next_index(&state->blocks);

        archive->replay = 0;
        archive->deleted_index = 0;
        archive->own_sequence = 0;
        archive->counts_again = false;
        archive->sequence = tide_max_u64(archive->sequence, progress->sequence);
    }
    if (progress->is_done && progress->index_end != 0) {
        keep_tombstones(state);
        tide__backlog_note_replayed(state, state->blocks.last);
    }
    pthread_rwlock_unlock(&state->lock);
    return TIDE_OK;
}

static enum tide_err apply_truncation(struct shard_state *state,
                                      const Archive__Truncation *truncation)
{
    struct backlog backlog;
    enum tide_err err = TIDE_OK;

    if (truncation->signal >= TIDE_SIGNALS)
        return TIDE_ERR_CORRUPT;
    tide__backlog_copy(state, (enum tide_signal_id)truncation->signal, false, &backlog);
    if (backlog.has_client_writes) /* They have come since the leader has looked. */
        return TIDE_OK;
    TIDE__EACH_HEAD (head, state)
        if (err == TIDE_OK && head->signal->id == truncation->signal)
            err = head->signal->deletions->truncate(head->data, truncation->before_ms);
    if (err == TIDE_OK)
        tide__state_prune(state);
    return err;
}

/* Flushes since the rollback have not had the missing records, and must not cover them. Under
 * state->lock. */
static void apply_rollback(struct shard_state *state, const Archive__Rollback *rollback)
{
    struct archive_state *archive = &state->archive;

    if (archive->replay != 0) /* One has begun since the leader has looked. */
        return;
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++) {
        struct signal_coverage *flushed = &archive->coverage.of[signal];

        flushed->whole_index = tide_min_u64(flushed->whole_index, rollback->index);
        flushed->index = tide_min_u64(flushed->index, rollback->index);
    }
    await_replay(state, false);
    archive->own_sequence = archive->sequence;
    archive->counts_again = rollback->counts_again;
    archive->sequence = tide_max_u64(archive->sequence, rollback->sequence);
}

/* Applies the changes that only set numbers. Under state->lock. */
static void apply_numbers(struct shard_state *state, const Archive__Change *change)
{
    uint64_t *floor = &state->marked.archive_floor;

    if (change->what_case == ARCHIVE__CHANGE__WHAT_UPLOADED) {
        keep_tombstones(state);
    } else if (change->what_case == ARCHIVE__CHANGE__WHAT_FLOOR_INDEX) {
        *floor = tide_max_u64(*floor, change->floor_index);
        tide__tombstones_expire(&state->marked);
    } else if (change->what_case == ARCHIVE__CHANGE__WHAT_DELETED_INDEX) {
        state->archive.deleted_index = change->deleted_index;
    } else if (change->what_case == ARCHIVE__CHANGE__WHAT_PURGE) {
        state->archive.coverage.purged_index = tide__catalog_next_index(&state->blocks);
    } else if (change->what_case == ARCHIVE__CHANGE__WHAT_SEQUENCE) {
        state->archive.sequence = tide_max_u64(state->archive.sequence, change->sequence);
    } else if (change->what_case == ARCHIVE__CHANGE__WHAT_ROLLBACK) {
        apply_rollback(state, change->rollback);
    }
}

enum tide_err tide__apply_archive(struct tide_shard *shard, const Archive__Change *change)
{
    struct shard_state *state = shard->state;

    if (change->what_case == ARCHIVE__CHANGE__WHAT_PROGRESS)
        return apply_progress(shard, change->progress);
    if (change->what_case == ARCHIVE__CHANGE__WHAT_TRUNCATION)
        return apply_truncation(state, change->truncation);
    if (change->what_case == ARCHIVE__CHANGE__WHAT_UPLOADED)
        tide__backlog_note_upload(state, change->uploaded);
    pthread_rwlock_wrlock(&state->lock);
    apply_numbers(state, change);
    pthread_rwlock_unlock(&state->lock);
    if (change->what_case == ARCHIVE__CHANGE__WHAT_IS_LOST ||
        (change->what_case == ARCHIVE__CHANGE__WHAT_PURGE &&
         change->purge == ARCHIVE__CHANGE__PURGE__LEAVES_GAP))
        tide__backlog_lose_archive(state, state->next_index);
    if (change->what_case == ARCHIVE__CHANGE__WHAT_FLOOR_INDEX ||
        change->what_case == ARCHIVE__CHANGE__WHAT_PURGE)
        tide__history_note_change(shard);
    return TIDE_OK;
}

/* ---- Checkpoints ---- */

void tide__archive_state_write(struct shard_state *state, struct tide_buf *out)
{
    const struct archive_state *archive = &state->archive;
    History__State part = HISTORY__STATE__INIT;
    Archive__State message = ARCHIVE__STATE__INIT;
    struct coverage_message coverage;
    struct backlog copies[TIDE_SIGNALS];
    Archive__Gap gaps[TIDE_SIGNALS];
    Archive__Backlog backlogs[TIDE_SIGNALS], *backlog_list[TIDE_SIGNALS];
    struct time_ranges_message incomplete;

    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++) {
        tide__backlog_copy(state, signal, true, &copies[signal]);
        tide__backlog_to_message(&copies[signal], &gaps[signal], &backlogs[signal]);
        backlog_list[signal] = &backlogs[signal];
    }
    message.coverage =
        tide__coverage_to_message(&archive->coverage, state->marked.archive_floor, &coverage);
    message.n_backlogs = message.n_incomplete = TIDE_SIGNALS;
    message.backlogs = backlog_list;
    message.incomplete = tide__time_ranges_to_messages(archive->incomplete, &incomplete);
    message.has_recent = archive->has_recent;
    message.replay = archive->replay;
    message.replayed_index = archive->replayed_index;
    message.deleted_index = archive->deleted_index;
    message.sequence = archive->sequence;
    message.own_sequence = archive->own_sequence;
    message.counts_again = archive->counts_again;
    part.archive = &message;
    tide_proto_write(&part, out);
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++) {
        out->failed = out->failed || copies[signal].records.failed;
        tide_buf_deinit(&copies[signal].records);
    }
}

enum tide_err tide__archive_state_restore(struct shard_state *state, const Archive__State *message)
{
    struct archive_state *archive = &state->archive;
    enum tide_err err = TIDE_OK;

    /* A checkpoint of format level 8 does not say whether clients have written to its heads. */
    if (message == NULL || message->coverage == NULL) {
        const bool was_reader = state->manifest.origin == MANIFEST_FOLLOWED ||
                                state->cold_manifest.origin == MANIFEST_FOLLOWED;

        for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
            archive->backlogs[signal].has_client_writes = !was_reader;
        tide__backlog_lose_archive(state, state->next_index);
        return TIDE_OK;
    }
    archive->coverage = tide__coverage_from_message(message->coverage);
    state->marked.archive_floor = message->coverage->floor_index;
    archive->has_recent = message->has_recent;
    archive->replay = message->replay;
    archive->replayed_index = message->replayed_index;
    archive->deleted_index = message->deleted_index;
    archive->sequence = message->sequence;
    archive->own_sequence = message->own_sequence;
    archive->counts_again = message->counts_again;
    incomplete_set_from_messages(archive, message->incomplete, message->n_incomplete);
    for (size_t i = 0; err == TIDE_OK && i < message->n_backlogs && i < TIDE_SIGNALS; i++)
        err = tide__backlog_restore(state, (enum tide_signal_id)i, message->backlogs[i]);
    return err;
}
