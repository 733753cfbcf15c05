/* The stored samples count as those of the preferred replica, and the rules are those of the choice
 * in the head (docs/design/ha-deduplication.md), as far as they need no other sample of the late
 * replica. */
#include "flushed_gaps_private.h"

#include "tide/base/integer.h"
#include "tide/base/search.h"

#define CONTEXT_SAMPLES 3u
/* A longer interval takes two distances that are about equal. */
#define ASSUMED_INTERVAL_MS_MAX INT64_C(300000)

/* A stored sample next to the late one. */
struct neighbour {
    bool is_value;       /* It exists, and is no stale marker. */
    int64_t distance_ms; /* INT64_MAX: it does not exist. */
    double value;
};

static bool is_stale(const struct tide_series_samples *stored, size_t i)
{
    return stored->histograms != NULL && stored->histograms[i] != NULL
               ? tide_histogram_is_stale(stored->histograms[i])
               : tide_value_is_stale(stored->values[i]);
}

/* i may be beyond either end. */
static struct neighbour neighbour_at(const struct tide_series_samples *stored, size_t i,
                                     int64_t ts_ms)
{
    const struct tide_histogram *h;

    if (i >= stored->count)
        return (struct neighbour){.distance_ms = INT64_MAX};
    h = stored->histograms == NULL ? NULL : stored->histograms[i];
    return (struct neighbour){.is_value = !is_stale(stored, i),
                              .distance_ms = stored->times_ms[i] < ts_ms
                                                 ? ts_ms - stored->times_ms[i]
                                                 : stored->times_ms[i] - ts_ms,
                              .value = h != NULL ? h->count : stored->values[i]};
}

/* Returns the scrape interval around place `at`, or 0. A change of replica shortens one distance,
 * so it is the second shortest one. Among fewer than three, that could be a gap. A distance counts
 * as no shorter than a third of how far away it is, since the interval may have changed. */
static int64_t interval_at(const struct tide_series_samples *stored, size_t at,
                           const struct tide__late_sample *sample)
{
    const int64_t own_ms = sample->distance_ms;
    int64_t shortest_ms = own_ms > 0 ? own_ms : INT64_MAX, second_ms = INT64_MAX;
    size_t count = own_ms > 0;

    for (size_t i = at > CONTEXT_SAMPLES ? at - CONTEXT_SAMPLES : 0;
         i + 1 < at + CONTEXT_SAMPLES && i + 1 < stored->count; i++) {
        const int64_t from_ms = stored->times_ms[i], to_ms = stored->times_ms[i + 1];
        const int64_t far_ms = tide_max_i64(sample->ts_ms - from_ms, to_ms - sample->ts_ms);
        const int64_t distance_ms = tide_max_i64(to_ms - from_ms, far_ms / CONTEXT_SAMPLES);

        if (is_stale(stored, i) || is_stale(stored, i + 1))
            continue;
        second_ms = tide_min_i64(second_ms, tide_max_i64(shortest_ms, distance_ms));
        shortest_ms = tide_min_i64(shortest_ms, distance_ms);
        count++;
    }
    if (count == 0)
        return 0;
    /* One long distance is usually a gap. */
    if (shortest_ms > ASSUMED_INTERVAL_MS_MAX && second_ms - shortest_ms > shortest_ms / 16)
        return ASSUMED_INTERVAL_MS_MAX;
    return tide_min_i64(count < 3 ? shortest_ms : second_ms, TIDE_HEAD_INTERVAL_MS_MAX);
}

/* Returns whether a counter would seem to be reset, only because two replicas have read it in the
 * wrong order. */
static bool is_false_reset(struct neighbour before, struct neighbour after, double value,
                           int64_t interval_ms)
{
    if (before.is_value && after.is_value && after.value < before.value)
        return false;
    return (before.is_value && before.distance_ms < interval_ms && value < before.value) ||
           (after.is_value && after.distance_ms < interval_ms && value > after.value);
}

/* Returns whether none of the first distances between the stored samples is shorter. */
static bool is_within_first_distances(const struct tide_series_samples *stored, int64_t distance_ms)
{
    for (size_t i = 1; i < CONTEXT_SAMPLES && i < stored->count; i++)
        if (stored->times_ms[i] - stored->times_ms[i - 1] < distance_ms)
            return false;
    return true;
}

int64_t tide__gap_context_ms(bool is_frequent)
{
    return CONTEXT_SAMPLES * (is_frequent ? ASSUMED_INTERVAL_MS_MAX : TIDE_HEAD_INTERVAL_MS_MAX);
}

bool tide__fills_gap(const struct tide_series_samples *stored,
                     const struct tide__late_sample *sample)
{
    const size_t at = tide_search_times(stored->times_ms, stored->count, sample->ts_ms);
    const struct neighbour before = neighbour_at(stored, at - 1, sample->ts_ms);
    const struct neighbour after = neighbour_at(stored, at, sample->ts_ms);
    const int64_t interval_ms = interval_at(stored, at, sample);
    const int64_t half_ms = interval_ms * 7 / 16;

    if (after.distance_ms == 0)
        return false;
    /* Without an interval, it may be the next sample of the same replica, which must not be lost.
     */
    if (interval_ms == 0)
        return true;
    /* A marker is needed only to end a series that the blocks leave open. */
    if (sample->is_stale)
        return (before.is_value || before.distance_ms > interval_ms) &&
               after.distance_ms > interval_ms + interval_ms / 2;
    if ((before.is_value && before.distance_ms <= half_ms) ||
        (after.is_value && after.distance_ms <= half_ms))
        return false;
    /* The stored replica has missed nothing, or has ended the series at its next scrape. */
    if (before.is_value && after.distance_ms <= interval_ms + interval_ms / 2 - before.distance_ms)
        return false;
    /* One replica always sees a series first, which is no gap. */
    if (before.distance_ms == INT64_MAX && after.is_value &&
        after.distance_ms < interval_ms - interval_ms / 16 &&
        is_within_first_distances(stored, after.distance_ms))
        return false;
    return !sample->is_counter || !is_false_reset(before, after, sample->value, interval_ms);
}
