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

bool tide__coverage_eq(const struct coverage *a, const struct coverage *b)
{
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
        if (a->of[signal].whole_index != b->of[signal].whole_index ||
            a->of[signal].index != b->of[signal].index ||
            a->of[signal].cut_ms != b->of[signal].cut_ms)
            return false;
    return a->purged_index == b->purged_index;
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
    return coverage;
}
