/* Decides which records of the WAL archive are still needed. Replays skip the others, and garbage
 * collection deletes them, so both ask here. */
#include "archive_records_private.h"

#include "tide/base/integer.h"

int64_t tide__covered_before(const struct signal_coverage *flushed, uint64_t index)
{
    if (index < flushed->whole_index)
        return INT64_MAX;
    return index < flushed->index ? flushed->cut_ms : INT64_MIN;
}

bool tide__is_covered(const struct signal_coverage *flushed, uint64_t index, int64_t max_ms)
{
    const int64_t before_ms = tide__covered_before(flushed, index);

    return before_ms == INT64_MAX || max_ms < before_ms;
}

struct time_range tide__hot_times(const struct catalog *live, enum tide_signal_id signal)
{
    struct time_range times = TIDE__TIMES_NONE;

    for (size_t i = 0; i < live->count; i++) {
        const struct tide_block_entry *entry = tide__catalog_at(live, i);

        /* A downsampled block is made again from its raw block. */
        if (entry->signal == signal && !tide_block_name_is_cold(entry->name) &&
            tide_level_resolution_ms(entry->level) == 0) {
            times.min_ms = tide_min_i64(times.min_ms, entry->min_ms);
            times.max_ms = tide_max_i64(times.max_ms, entry->max_ms);
        }
    }
    return times;
}

/* A compacted block does not say from which flushes it comes, but it does say which times it has.
 * So a flushed item counts as safe if it is older than all hot blocks. */
struct coverage tide__coverage_without_hot(struct coverage coverage, const struct catalog *live)
{
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++) {
        struct signal_coverage *flushed = &coverage.of[signal];
        const int64_t hot_ms = tide__hot_times(live, signal).min_ms;

        if (hot_ms == INT64_MAX)
            continue;
        flushed->whole_index =
            coverage.purged_ms != 0 ? 0 : tide_min_u64(flushed->whole_index, coverage.purged_index);
        flushed->cut_ms = tide_min_i64(flushed->cut_ms, hot_ms);
    }
    return coverage;
}

bool tide__coverage_eq(const struct coverage *a, const struct coverage *b)
{
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
        if (a->of[signal].whole_index != b->of[signal].whole_index ||
            a->of[signal].index != b->of[signal].index ||
            a->of[signal].cut_ms != b->of[signal].cut_ms)
            return false;
    return a->purged_index == b->purged_index && a->purged_ms == b->purged_ms;
}

Archive__Coverage *tide__coverage_to_message(const struct coverage *coverage, uint64_t floor_index,
                                             struct coverage_message *room)
{
    archive__coverage__init(&room->message);
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++) {
        Archive__Flushed *flushed = &room->flushed[signal];

        archive__flushed__init(flushed);
        flushed->whole_index = coverage->of[signal].whole_index;
        flushed->index = coverage->of[signal].index;
        flushed->cut_ms = coverage->of[signal].cut_ms;
        room->list[signal] = flushed;
    }
    room->message.n_flushed = TIDE_SIGNALS;
    room->message.flushed = room->list;
    room->message.floor_index = floor_index;
    room->message.purged_index = coverage->purged_index;
    room->message.purged_ms = coverage->purged_ms;
    return &room->message;
}

struct coverage tide__coverage_from_message(const Archive__Coverage *message)
{
    struct coverage coverage = {.purged_index = 0};

    if (message == NULL)
        return coverage;
    for (size_t i = 0; i < message->n_flushed && i < TIDE_SIGNALS; i++)
        coverage.of[i] =
            (struct signal_coverage){message->flushed[i]->whole_index, message->flushed[i]->index,
                                     message->flushed[i]->cut_ms};
    coverage.purged_index = message->purged_index;
    coverage.purged_ms = message->purged_ms;
    return coverage;
}
