/* A shard into which this node replays: which records it needs, and which it has got.
 *
 * Only this process knows its progress. The next leader begins again, which costs time but changes
 * no result. */
#include "archive_parts_private.h"

#include "tide/base/integer.h"
#include "tide/base/mem.h"

/* ---- The copy of its state ---- */

struct copying {
    struct target *target;
    enum tide_err err;
};

static enum tide_err copy_tombstones(struct target *target, const struct catalog *list)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < list->tombstone_count; i++) {
        const struct tide_tombstone *tombstone = &list->tombstones[i]->tombstone;

        /* Records have no index below the floor. But a reader's heads may have had theirs. */
        if (tombstone->step_ms != 0 ||
            (tombstone->index <= target->floor_index &&
             (target->deleted_index == 0 || tombstone->index <= target->deleted_index)))
            continue;
        err = tide_tombstone_copy(target->arena, tombstone,
                                  &target->tombstones[target->tombstone_count]);
        target->tombstone_count += err == TIDE_OK;
    }
    return err;
}

static void copy_state(void *context, const struct shard_state *state)
{
    struct copying *copying = context;
    struct target *target = copying->target;

    target->coverage = state->archive.coverage;
    target->floor_index = state->marked.archive_floor;
    target->deleted_index = state->archive.deleted_index;
    target->own_sequence = target->is_reader ? 0 : state->archive.own_sequence;
    memcpy(target->incomplete, state->archive.incomplete, sizeof(target->incomplete));
    target->has_recent = state->archive.has_recent;
    target->tombstones = tide_arena_new_array(
        target->arena, state->blocks.tombstone_count + state->marked.tombstone_count + 1,
        sizeof(*target->tombstones));
    copying->err =
        target->tombstones == NULL ? TIDE_ERR_NO_MEMORY : copy_tombstones(target, &state->blocks);
    if (copying->err == TIDE_OK)
        copying->err = copy_tombstones(target, &state->marked);
}

enum tide_err tide__target_begin_turn(struct target *target, struct shard_state *state)
{
    struct copying copying = {target, TIDE_ERR_NO_MEMORY};

    target->state = state;
    target->arena = tide_arena_new(0);
    atomic_store(&target->push_err, TIDE_OK);
    if (target->arena != NULL)
        tide__state_read(state, copy_state, &copying);
    return copying.err;
}

void tide__target_end_turn(struct target *target)
{
    for (size_t i = 0; i < target->tombstone_count; i++)
        tide_tombstone_release(&target->tombstones[i]);
    tide_arena_free(target->arena);
    tide__state_unref(target->state);
    target->tombstone_count = 0;
    target->arena = NULL;
    target->state = NULL;
}

static void progress_free(void *context)
{
    struct progress *progress = context;

    tide_buf_deinit(&progress->done);
    tide_mem_free(progress);
}

void tide__target_free(struct target *target)
{
    if (target == NULL)
        return;
    tide__target_end_turn(target);
    tide_map_clear(&target->periods, progress_free);
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
        tide_mem_free(target->truncations[signal].replayed);
    tide_mem_free(target);
}

/* ---- What it needs ---- */

bool tide__target_needs(const struct target *target, const struct extent *extent)
{
    const struct tide_signal *signal = tide__signal(target->state->ingester, extent->signal);

    return signal != NULL && signal->archive != NULL &&
           tide__extent_is_needed(extent, &target->state->range, &target->coverage,
                                  target->floor_index);
}

/* An equal number does not prove it, because a leader that has stepped down kept its last one. */
bool tide__target_has_had(const struct target *target, const Archive__Header *header)
{
    bool has_had = target->own_sequence != 0;

    for (size_t i = 0; has_had && i < header->n_totals; i++) {
        const struct extent total = tide__extent_from_message(header->totals[i]);

        has_had = total.sequence < target->own_sequence ||
                  !tide__extent_overlaps(&total, &target->state->range);
    }
    return has_had;
}

uint8_t tide__target_signals(const struct target *target, const struct period *period,
                             struct time_range *times)
{
    uint8_t signals = 0;

    for (enum tide_signal_id signal = 0; times != NULL && signal < TIDE_SIGNALS; signal++)
        times[signal] = TIDE__TIMES_NONE;
    if (period->summary == NULL ||
        period->summary->identity_seed != target->state->ingester->identity_seed ||
        tide__target_has_had(target, period->summary))
        return 0;
    for (size_t i = 0; i < period->summary->n_totals; i++) {
        const struct extent total = tide__extent_from_message(period->summary->totals[i]);
        int64_t from_ms;

        if (!tide__target_needs(target, &total))
            continue;
        signals |= (uint8_t)(1u << total.signal);
        if (times == NULL)
            continue;
        from_ms = tide__covered_before(&target->coverage.of[total.signal], total.last_index);
        from_ms = tide_max_i64(from_ms, total.times.min_ms);
        times[total.signal].min_ms = tide_min_i64(times[total.signal].min_ms, from_ms);
        times[total.signal].max_ms = tide_max_i64(times[total.signal].max_ms, total.times.max_ms);
    }
    return signals;
}

/* ---- What it has got ---- */

static uint8_t lacking(const struct progress *progress, uint32_t number, uint8_t signals)
{
    return progress == NULL || number >= progress->done.len
               ? signals
               : signals & (uint8_t)~progress->done.ptr[number];
}

uint8_t tide__target_lacks_segment(const struct target *target, const struct segment *segment,
                                   uint8_t signals)
{
    return lacking(tide_map_get(&target->periods, TIDE_MAP_KEY(segment->period)), segment->number,
                   signals);
}

uint8_t tide__target_lacks_period(const struct target *target, const struct period *period,
                                  uint8_t signals)
{
    const struct progress *progress = tide_map_get(&target->periods, TIDE_MAP_KEY(period->id));
    uint8_t found = 0;

    for (size_t i = period->count; found != signals && i-- > 0;)
        found |= lacking(progress, period->segments[i].number, signals);
    return found;
}

struct progress *tide__target_progress(struct target *target, struct period_id period)
{
    struct progress *progress = tide_map_get(&target->periods, TIDE_MAP_KEY(period));

    return progress != NULL
               ? progress
               : tide_map_add(&target->periods, TIDE_MAP_KEY(period), sizeof(*progress));
}

enum tide_err tide__target_note_done(struct target *target, const struct segment *segment,
                                     uint8_t signals)
{
    struct progress *progress = tide__target_progress(target, segment->period);

    while (progress != NULL && !progress->done.failed && progress->done.len <= segment->number)
        tide_buf_byte(&progress->done, 0);
    if (progress == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (progress->done.failed) {
        tide_buf_reset(&progress->done);
        return TIDE_ERR_NO_MEMORY;
    }
    progress->done.ptr[segment->number] |= signals;
    return TIDE_OK;
}

void tide__target_repeat(struct target *target, struct period_id period, uint32_t first)
{
    struct progress *progress = tide_map_get(&target->periods, TIDE_MAP_KEY(period));

    if (progress != NULL && progress->done.len > first)
        progress->done.len = first;
}

void tide__target_repeat_signals(struct target *target, uint8_t signals)
{
    TIDE_MAP_EACH (struct progress, progress, &target->periods)
        for (size_t i = 0; i < progress->done.len; i++)
            progress->done.ptr[i] &= (uint8_t)~signals;
}

void tide__target_forget_unlisted(struct target *target, const struct archive_listing *listing)
{
    TIDE_MAP_EACH (struct progress, progress, &target->periods) {
        struct period_id id;

        memcpy(&id, progress->node.key.ptr, sizeof(id));
        if (tide__listing_find(listing, id) != NULL)
            continue;
        tide_map_remove(&target->periods, &progress->node);
        progress_free(progress);
    }
}

enum tide_err tide__target_report(struct tide_ingester *ingester, const struct target *target,
                                  const struct time_range incomplete[TIDE_SIGNALS], bool has_recent,
                                  const struct archive_end *end)
{
    Archive__Change change = ARCHIVE__CHANGE__INIT;
    Archive__Progress progress = ARCHIVE__PROGRESS__INIT;
    struct time_ranges_message room;

    progress.replay = target->replay;
    progress.n_incomplete = TIDE_SIGNALS;
    progress.incomplete = tide__time_ranges_to_messages(incomplete, &room);
    progress.has_recent = has_recent;
    if (end != NULL) {
        progress.is_done = true;
        progress.index_end = end->index;
        progress.sequence = end->sequence;
    }
    change.what_case = ARCHIVE__CHANGE__WHAT_PROGRESS;
    change.progress = &progress;
    return tide__archive_propose(ingester, target->shard, &change);
}
