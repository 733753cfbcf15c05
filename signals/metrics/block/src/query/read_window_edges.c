/* Reads only the samples of a series that are at the edges of windows (struct tide_window_edges).
 * Which these are depends on timestamps, so it is found once for all series that share them. Where
 * the values of a counter fall or are NaN, all samples of the chunk are kept. */
#include "read_private.h"

#include "tide/base/search.h"

#define WORDS ((TIDE_VALUES_MAX + 63) / 64)

/* Returns an upper bound for the number of needed samples: for each time within the chunk ranges
 * the one before it, and for counters the one after it, and one or both ends of each range. */
static size_t samples_max(const struct tide_window_edges *edges,
                          const struct tide__chunk_ranges *ranges)
{
    const int64_t min_ms = ranges->taken[0].column->min_ms,
                  max_ms = ranges->taken[ranges->count - 1].column->max_ms;
    size_t count = tide_search_steps(edges->end_ms, edges->count, max_ms) -
                   tide_search_steps(edges->end_ms, edges->count, min_ms) + ranges->count;

    if (edges->start_ms == NULL)
        return count;
    count += tide_search_steps(edges->start_ms, edges->count, max_ms) -
             tide_search_steps(edges->start_ms, edges->count, min_ms);
    return 2 * count;
}

bool tide__edges_are_cheaper(const struct tide_window_edges *edges,
                             const struct tide__chunk_ranges *ranges, size_t samples)
{
    return samples_max(edges, ranges) < samples / 2;
}

/* ---- Timestamps ---- */

/* A column for which samples are chosen. */
struct column {
    const struct tide__column *of;
    const int64_t *times_ms; /* NULL if the distance of neighbours is always the same. */
    uint32_t low, high;      /* The samples to choose from. */
    uint64_t chosen[WORDS];  /* A bit for each sample. */
};

static void choose(struct column *c, uint32_t i)
{
    if (i >= c->low && i < c->high)
        c->chosen[i / 64] |= UINT64_C(1) << i % 64;
}

/* Returns how many samples the column has up to a time that lies between its first and last one. */
static uint32_t samples_until(const struct column *c, int64_t at_ms)
{
    const uint64_t distance_ms = (uint64_t)at_ms - (uint64_t)c->of->min_ms,
                   step_ms = c->of->step_ms;
    size_t low = 0, high = c->of->count;

    if (c->times_ms != NULL) {
        TIDE_SEARCH(low, high, mid, c->times_ms[mid] <= at_ms);
        return (uint32_t)low;
    }
    if ((distance_ms | step_ms) <= UINT32_MAX) /* A division of 32 bits is much faster. */
        return (uint32_t)distance_ms / (uint32_t)step_ms + 1;
    return (uint32_t)(distance_ms / step_ms + 1);
}

/* Chooses the sample before each time, and the one after it if `after` is set. *next is the first
 * time that may lie in the column. Times i > 0 that equal known_ms[i - 1] are omitted. */
static void choose_near(struct column *c, const int64_t *times_ms, size_t count, bool after,
                        const int64_t *known_ms, size_t *next)
{
    size_t i = *next;

    if (i < count && times_ms[i] < c->of->min_ms)
        i += tide_search_times(times_ms + i, count - i, c->of->min_ms);
    for (; i < count && times_ms[i] < c->of->max_ms; i++) {
        uint32_t until;

        if (known_ms != NULL && i > 0 && times_ms[i] == known_ms[i - 1])
            continue;
        until = samples_until(c, times_ms[i]);
        choose(c, until - 1);
        if (after)
            choose(c, until);
    }
    *next = i;
}

/* Adds the chosen samples of a column. `place` is that of the sample `low`. */
static void add_chosen(const struct column *c, uint32_t place, int64_t *times_ms, uint32_t *places,
                       size_t *count)
{
    size_t n = *count;

    for (uint32_t w = 0; w < WORDS; w++) {
        for (uint64_t bits = c->chosen[w]; bits != 0; bits &= bits - 1) {
            const uint32_t i = w * 64 + (uint32_t)__builtin_ctzll(bits);

            times_ms[n] = c->times_ms != NULL
                              ? c->times_ms[i]
                              : (int64_t)((uint64_t)c->of->min_ms + i * c->of->step_ms);
            places[n++] = place + (i - c->low);
        }
    }
    *count = n;
}

/* Finds the needed samples of all ranges. */
static enum tide_err times_choose(const struct tide_window_edges *edges,
                                  const struct tide__chunk_ranges *ranges, struct tide_arena *arena,
                                  struct tide__shared_times *out)
{
    const size_t most = samples_max(edges, ranges);
    int64_t *times_ms = tide_arena_alloc(arena, most * sizeof(*times_ms));
    uint32_t *places = tide_arena_alloc(arena, most * sizeof(*places));
    int64_t column_ms[TIDE_VALUES_MAX];
    size_t next_start = 0, next_end = 0;
    uint32_t place = 0;

    if (times_ms == NULL || places == NULL)
        return TIDE_ERR_NO_MEMORY;
    out->count = 0;
    for (size_t i = 0; i < ranges->count; i++) {
        const struct tide__chunk_range *range = &ranges->of[i];
        struct column c = {.of = ranges->taken[i].column, .low = range->low, .high = range->high};

        if (c.of->step_ms == 0) {
            tide__column_decode(c.of, column_ms);
            c.times_ms = column_ms;
        }
        /* Nothing is known about the samples around the range. */
        choose(&c, range->high - 1u);
        if (edges->start_ms != NULL) {
            choose(&c, range->low);
            /* Windows often begin where the one before ends. */
            choose_near(&c, edges->start_ms, edges->count, true, edges->end_ms, &next_start);
        }
        choose_near(&c, edges->end_ms, edges->count, edges->start_ms != NULL, NULL, &next_end);
        add_chosen(&c, place, times_ms, places, &out->count);
        place += tide__chunk_range_samples(range);
    }
    out->times_ms = times_ms;
    out->places = places;
    return TIDE_OK;
}

/* ---- Values ---- */

/* Returns the end of the chosen samples whose place is before `end`. */
static size_t chosen_until(const struct tide__shared_times *times, size_t from, uint32_t end)
{
    while (from < times->count && times->places[from] < end)
        from++;
    return from;
}

/* Decodes the chosen values. Sets falls[i] if range i needs all its samples, and *more to the
 * number of samples that are then added. */
static enum tide_err values_choose(const struct tide__shared_times *times, bool is_counter,
                                   const struct tide__chunk_ranges *ranges, double *values,
                                   bool *falls, size_t *more)
{
    uint32_t place = 0;
    size_t at = 0;
    enum tide_err err = TIDE_OK;

    *more = 0;
    for (size_t i = 0; err == TIDE_OK && i < ranges->count; i++) {
        const struct tide__chunk *chunk = ranges->taken[i].chunk;
        const uint32_t samples = tide__chunk_range_samples(&ranges->of[i]);
        const size_t end = chosen_until(times, at, place + samples);
        const struct tide_value_picks picks = {times->places + at, end - at,
                                               place - ranges->of[i].low};
        bool rises = true;

        tide__chunk_range_fetch(ranges, i + 1);
        if (chunk->is_random_access) {
            tide__random_access_pick(chunk, &picks, values + at);
            rises = chunk->rises;
        } else {
            err = tide_values_pick(chunk->bytes, chunk->count, &picks,
                                   (uint64_t *)(void *)(values + at), is_counter ? &rises : NULL);
        }
        falls[i] = is_counter && !rises;
        if (falls[i])
            *more += samples - (end - at);
        place += samples;
        at = end;
    }
    return err;
}

/* Makes the columns of a series in which some ranges need all their samples. */
static enum tide_err samples_add(const struct tide__shared_times *times,
                                 const struct tide__chunk_ranges *ranges, const double *values,
                                 const bool *falls, size_t count, struct tide_arena *times_arena,
                                 struct tide_arena *arena, struct tide_series_samples *out)
{
    int64_t *times_ms = tide_arena_alloc(times_arena, count * sizeof(*times_ms));
    uint32_t *places = tide_arena_alloc(times_arena, count * sizeof(*places));
    double *all = tide_arena_alloc(arena, count * sizeof(*all));
    uint32_t place = 0;
    size_t at = 0, to = 0;

    if (times_ms == NULL || places == NULL || all == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < ranges->count; i++) {
        const struct tide__chunk_range *range = &ranges->of[i];
        const struct tide__chunk *chunk = ranges->taken[i].chunk;
        const uint32_t samples = tide__chunk_range_samples(range);
        const size_t end = chosen_until(times, at, place + samples);

        if (falls[i]) {
            uint64_t bits[TIDE_VALUES_MAX];
            size_t used;
            enum tide_err err = tide__floats_decode(chunk, bits, &used);

            if (err != TIDE_OK)
                return err;
            memcpy(all + to, bits + range->low, samples * sizeof(*all));
            tide__chunk_range_times(ranges, i, times_ms + to);
            for (uint32_t k = 0; k < samples; k++)
                places[to + k] = place + k;
            to += samples;
        } else {
            memcpy(all + to, values + at, (end - at) * sizeof(*all));
            memcpy(times_ms + to, times->times_ms + at, (end - at) * sizeof(*times_ms));
            memcpy(places + to, times->places + at, (end - at) * sizeof(*places));
            to += end - at;
        }
        place += samples;
        at = end;
    }
    out->times_ms = times_ms;
    out->places = places;
    out->values = all;
    out->count = count;
    return TIDE_OK;
}

enum tide_err tide__edges_times(const struct tide_window_edges *edges,
                                const struct tide__chunk_ranges *ranges,
                                struct tide__times_memo *memo, struct tide__shared_times **out)
{
    enum tide_err err = tide__times_find(memo, ranges, false, out);

    if (err != TIDE_OK || (*out)->range_count > 0)
        return err;
    err = times_choose(edges, ranges, memo->arena, *out);
    return err == TIDE_OK ? tide__times_keep(memo, ranges, *out) : err;
}

enum tide_err tide__edges_read(const struct tide_window_edges *edges,
                               const struct tide__chunk_ranges *ranges, size_t samples,
                               struct tide__times_memo *memo, struct tide_arena *arena,
                               struct tide_series_samples *out)
{
    const bool is_counter = edges->start_ms != NULL;
    struct tide__shared_times *times;
    size_t more = 0;
    double *values;
    bool *falls, rises = is_counter;
    enum tide_err err = tide__edges_times(edges, ranges, memo, &times);

    if (err != TIDE_OK)
        return err;
    values = tide_arena_alloc(arena, times->count * sizeof(*values));
    falls = tide_arena_alloc(arena, ranges->count * sizeof(*falls));
    if (values == NULL || falls == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = values_choose(times, is_counter, ranges, values, falls, &more);
    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < ranges->count; i++) /* Also if nothing has to be added for it. */
        rises = rises && !falls[i];
    *out = (struct tide_series_samples){.times_ms = times->times_ms,
                                        .values = values,
                                        .count = times->count,
                                        .no_nan = rises,
                                        .places = times->places,
                                        .all_count = samples};
    if (more == 0)
        return TIDE_OK;
    if (times->count + more > samples / 2) { /* Sharing timestamps with other series saves more. */
        *out = (struct tide_series_samples){.count = 0};
        return TIDE_OK;
    }
    return samples_add(times, ranges, values, falls, times->count + more, memo->arena, arena, out);
}
