/* Finds the time before which the store has all writes that a shard has acknowledged.
 *
 * Each header has that time for the shards of its writer, but assumes that the store still has all
 * earlier segments. So if one of those is lost, only the headers from before the loss count. */
#include "archive_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"

/* ---- Losses ---- */

void tide__period_note_loss(struct period *period, uint32_t number)
{
    TIDE_ASSERT(number < TIDE__PERIOD_SEGMENTS_MAX);
    if (period->loss.exists && period->loss.number <= number)
        return;
    tide_arena_free(period->loss.arena);
    period->loss = (struct loss){.exists = true, .number = number};
}

/* Implements the sink of tide__period_each_hole(). */
static void note_hole(void *period, const struct hole *hole)
{
    tide__period_note_loss(period, hole->first.number);
}

/* Reads the last intact header before the loss of a period, if there is one. */
static enum tide_err read_before_loss(const struct archive_listing *listing, struct period *period,
                                      struct tide_diag *diag)
{
    struct period before = {.id = period->id, .segments = period->segments};
    enum tide_err err;

    while (before.count < period->count &&
           period->segments[before.count].number < period->loss.number)
        before.count++;
    err = tide__period_summarize(listing, &before, diag);
    period->loss.before = before.summary;
    period->loss.arena = before.arena;
    return err;
}

enum tide_err tide__listing_find_losses(struct archive_listing *listing, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < listing->count; i++) {
        struct period *period = &listing->periods[i];

        TIDE_ASSERT(period->is_summarized);
        tide__period_each_hole(listing, period, note_hole, period);
        if (period->summarized_count < period->count) /* The later headers are damaged. */
            tide__period_note_loss(period, period->segments[period->summarized_count].number);
        if (period->loss.exists && period->loss.before == NULL)
            err = read_before_loss(listing, period, diag);
    }
    return err;
}

/* Returns whether a shard may need some records that a period has lost. */
static bool may_need_lost(const struct archive_listing *listing, const struct period *period,
                          const struct recovering_shard *shard)
{
    if (!period->loss.exists)
        return false;
    if (!tide__period_is_described(listing, period))
        return true;
    for (size_t i = 0; i < period->summary->n_totals; i++) {
        const struct extent total = tide__extent_from_message(period->summary->totals[i]);

        if (tide__extent_is_needed(&total, &shard->range, shard->coverage, shard->floor_index))
            return true;
    }
    return false;
}

/* ---- Points ---- */

/* Returns what a header of a period says about a shard, or else INT64_MIN. header may be NULL. */
static int64_t point_in(const struct period *period, const Archive__Header *header, uint32_t shard)
{
    for (size_t i = 0; header != NULL && i < header->n_points; i++)
        if (header->points[i]->shard == shard)
            return tide__period_time_ms(period, header->points[i]->complete_ms);
    return INT64_MIN;
}

/* Returns what the newest summary up to a time says about a shard, or else INT64_MIN. */
static int64_t newest_point(const struct archive_listing *listing, uint32_t shard, int64_t until_ms)
{
    int64_t newest_ms = INT64_MIN, complete_ms = INT64_MIN;

    for (size_t i = 0; i < listing->count; i++) {
        const struct period *period = &listing->periods[i];
        const int64_t point_ms = point_in(period, period->summary, shard);
        int64_t taken_ms;

        /* The first segment of a period is taken just before its start, so both times count. */
        if (point_ms == INT64_MIN || period->summary->taken_ms > until_ms ||
            period->id.start_ms >= until_ms)
            continue;
        taken_ms = tide__period_time_ms(period, period->summary->taken_ms);
        if (taken_ms < newest_ms)
            continue;
        newest_ms = taken_ms;
        complete_ms = point_ms;
    }
    return complete_ms;
}

/* Returns the point of a shard at the time before a period lost a segment, or else INT64_MIN. */
static int64_t point_before_loss(const struct archive_listing *listing, const struct period *period,
                                 uint32_t shard)
{
    const Archive__Header *before = period->loss.before;
    const int64_t point_ms = point_in(period, before, shard);

    if (point_ms != INT64_MIN)
        return point_ms;
    /* The lost segment was the first of its period, or its writer had only just got the shard. */
    return newest_point(listing, shard, before == NULL ? period->id.start_ms : before->taken_ms);
}

int64_t tide__recovery_point(const struct archive_listing *listing,
                             const struct recovering_shard *shard)
{
    int64_t complete_ms = newest_point(listing, shard->id, INT64_MAX);

    for (size_t i = 0; i < listing->count; i++) {
        const struct period *period = &listing->periods[i];

        if (may_need_lost(listing, period, shard))
            complete_ms = tide_min_i64(complete_ms, point_before_loss(listing, period, shard->id));
    }
    return complete_ms;
}
