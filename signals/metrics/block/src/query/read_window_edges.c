/* Reads only the samples of a series that are at the edges of windows (struct tide_window_edges).
 * Which these are depends on timestamps, so it is found once for all series that share them. Each
 * stands for the samples that were omitted before it, and has their minimum, maximum or sum if the
 * reader needs that. Where values are NaN, or those of a counter fall, all samples of the chunk are
 * kept. */
#include "summary_private.h"

#include "tide/base/assert.h"
#include "tide/base/search.h"

#include <math.h>

#define WORDS ((TIDE_VALUES_MAX + 63) / 64)
/* Reducing a run takes about as long as passing on this many samples as they are. */
#define REDUCED_RUN_SAMPLES_MIN 8u

/* Returns whether the reader needs the first sample of each window, and not only its last one. */
static bool needs_firsts(const struct tide_window_edges *edges)
{
    return edges->start_ms != NULL && !tide_window_edges_reduce(edges);
}

/* Returns an upper bound for the number of needed samples: for each time within the chunk ranges
 * the one before it, and maybe the one after it, one or both ends of each range, and the very
 * first sample. */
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
    return needs_firsts(edges) ? 2 * count : count + 1;
}

bool tide__edges_are_cheaper(const struct tide_window_edges *edges,
                             const struct tide__chunk_ranges *ranges, size_t samples)
{
    /* Proving that a sum is exact takes longer than the reader needs to add each sample once. */
    if (edges->summary == TIDE_WINDOW_SUM && edges->count > 1 &&
        edges->start_ms[1] >= edges->end_ms[0])
        return false;
    return samples_max(edges, ranges) <
           samples / (tide_window_edges_reduce(edges) ? REDUCED_RUN_SAMPLES_MIN : 2);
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

/* The samples next to an edge. */
enum side { BEFORE = 1, AFTER = 2 };

/* Chooses the samples on some sides of an edge that lies in the column. */
static inline void choose_at(struct column *c, int64_t edge_ms, unsigned sides)
{
    const uint32_t until = samples_until(c, edge_ms);

    if ((sides & BEFORE) != 0)
        choose(c, until - 1);
    if ((sides & AFTER) != 0)
        choose(c, until);
}

/* Moves *next to the first time that may lie in the column. */
static void skip_earlier(const struct column *c, const int64_t *times_ms, size_t count,
                         size_t *next)
{
    if (*next < count && times_ms[*next] < c->of->min_ms)
        *next += tide_search_times(times_ms + *next, count - *next, c->of->min_ms);
}

/* The first start and end of a window that may lie in the next column. */
struct next_edges {
    size_t start, end;
};

/* Chooses the samples next to the edges in a column. A counter needs only the first and the last
 * sample of each window. Other readers add up weights, so a run must end at each edge. */
static void choose_near_edges(struct column *c, const struct tide_window_edges *edges,
                              struct next_edges *next)
{
    const int64_t *starts = edges->start_ms, *ends = edges->end_ms;
    const unsigned at_start =
        (needs_firsts(edges) ? AFTER : 0) | (tide_window_edges_find_resets(edges) ? 0 : BEFORE);
    size_t i;

    /* Windows often begin where the one before ends. One search then serves both. */
    if (starts != NULL) {
        skip_earlier(c, starts, edges->count, &next->start);
        for (i = next->start; i < edges->count && starts[i] < c->of->max_ms; i++)
            if (i == 0 || starts[i] != ends[i - 1])
                choose_at(c, starts[i], at_start);
        next->start = i;
    }
    skip_earlier(c, ends, edges->count, &next->end);
    for (i = next->end; i < edges->count && ends[i] < c->of->max_ms; i++) {
        const bool is_start = starts != NULL && i + 1 < edges->count && starts[i + 1] == ends[i];

        choose_at(c, ends[i], BEFORE | (is_start ? at_start : 0));
    }
    next->end = i;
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
    uint32_t *weights = tide_arena_alloc(arena, most * sizeof(*weights));
    int64_t column_ms[TIDE_VALUES_MAX];
    struct next_edges next = {0, 0};
    uint32_t place = 0;

    if (times_ms == NULL || places == NULL || weights == NULL)
        return TIDE_ERR_NO_MEMORY;
    out->count = 0;
    for (size_t i = 0; i < ranges->count; i++) {
        const struct tide__chunk_range *range = &ranges->of[i];
        struct column c = {.of = ranges->taken[i].column, .low = range->low, .high = range->high};

        /* A run has the time of its last sample. The merge must see where the samples begin, or it
         * would miss another block that overlaps only the first run. */
        if (i == 0 && tide_window_edges_reduce(edges))
            choose(&c, range->low);
        if (c.of->step_ms == 0) {
            tide__column_decode(c.of, column_ms);
            c.times_ms = column_ms;
        }
        /* Nothing is known about the samples around the range. */
        choose(&c, range->high - 1u);
        if (needs_firsts(edges))
            choose(&c, range->low);
        choose_near_edges(&c, edges, &next);
        add_chosen(&c, place, times_ms, places, &out->count);
        place += tide__chunk_range_samples(range);
    }
    for (size_t i = 0; i < out->count; i++)
        weights[i] = i == 0 ? places[0] + 1 : places[i] - places[i - 1];
    out->times_ms = times_ms;
    out->places = places;
    out->weights = weights;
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

/* The values of the chosen samples of a series, while they are decoded. */
struct chosen_values {
    const struct tide_window_edges *edges;
    double *values;
    bool *keeps_all; /* For each range, whether all its samples are needed. */
    size_t more;     /* The samples that these ranges add. */
    double sum;      /* This adds up all values so far, for TIDE_WINDOW_SUM. */
    bool is_rounded; /* That sum is not exact, so it cannot be added up from runs. */
};

static bool have_nan(const double *values, size_t count)
{
    bool found = false;

    for (size_t i = 0; i < count; i++)
        found |= isnan(values[i]) != 0;
    return found;
}

/* Returns the value of the point for a run of values, none of which is NaN. */
static double run_value(enum tide_window_summary summary, const double *values, size_t count)
{
    const enum tide__summary_column column = tide__summary_column_for(summary);
    double result;

    if (column == TIDE__SUMMARY_COLUMNS)
        return values[count - 1];
    result = tide__summary_reduce(column, values, count);
    /* 0 and -0 are equal. As in PromQL, the first of them is the extreme. */
    for (size_t i = 0; result == 0 && column != TIDE__SUMMARY_SUM && i < count; i++)
        if (values[i] == 0)
            return values[i];
    return result;
}

/* Decodes all values of range i, and reduces the runs that end with the chosen samples from `at` to
 * end - 1. */
static enum tide_err range_reduce(const struct tide__shared_times *times,
                                  const struct tide__chunk_ranges *ranges, size_t i, size_t at,
                                  size_t end, struct chosen_values *out)
{
    const struct tide__chunk *chunk = ranges->taken[i].chunk;
    const uint32_t samples = tide__chunk_range_samples(&ranges->of[i]);
    double decoded[TIDE_VALUES_MAX];
    const double *run = decoded + ranges->of[i].low;
    size_t used;
    const enum tide_err err = tide__floats_decode(chunk, (uint64_t *)(void *)decoded, &used);

    if (err != TIDE_OK || used != chunk->bytes.len)
        return TIDE_ERR_CORRUPT;
    if (out->edges->summary == TIDE_WINDOW_SUM)
        out->is_rounded = !tide_values_add_exactly(run, samples, &out->sum);
    out->keeps_all[i] = !chunk->is_random_access && !tide_values_have_no_nan(chunk->bytes) &&
                        have_nan(run, samples);
    if (out->is_rounded)
        return TIDE_OK;
    if (out->keeps_all[i]) { /* These values are used if all samples are chosen anyway. */
        memcpy(out->values + at, run, (end - at) * sizeof(*run));
        return TIDE_OK;
    }
    for (; at < end; at++) {
        out->values[at] = run_value(out->edges->summary, run, times->weights[at]);
        run += times->weights[at];
    }
    TIDE_ASSERT(run == decoded + ranges->of[i].high); /* The last sample is always chosen. */
    return TIDE_OK;
}

/* Decodes only the chosen values of a chunk. Sets *keeps_all if that is not enough. */
static enum tide_err chunk_pick(const struct tide_window_edges *edges,
                                const struct tide__chunk *chunk,
                                const struct tide_value_picks *picks, double *values,
                                bool *keeps_all)
{
    const bool is_counter = tide_window_edges_find_resets(edges);
    bool rises = true;
    enum tide_err err = TIDE_OK;

    if (chunk->is_random_access) {
        tide__random_access_pick(chunk, picks, values);
        rises = chunk->rises;
    } else {
        err = tide_values_pick(chunk->bytes, chunk->count, picks, (uint64_t *)(void *)values,
                               is_counter ? &rises : NULL);
    }
    *keeps_all = is_counter && !rises;
    return err;
}

/* Fills *out, unless a sum turns out to be rounded. */
static enum tide_err values_choose(const struct tide__shared_times *times,
                                   const struct tide__chunk_ranges *ranges,
                                   struct chosen_values *out)
{
    const struct tide_window_edges *edges = out->edges;
    uint32_t place = 0;
    size_t at = 0;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && !out->is_rounded && i < ranges->count; i++) {
        const struct tide__chunk *chunk = ranges->taken[i].chunk;
        const uint32_t samples = tide__chunk_range_samples(&ranges->of[i]);
        const size_t end = chosen_until(times, at, place + samples);
        const struct tide_value_picks picks = {times->places + at, end - at,
                                               place - ranges->of[i].low};
        bool needs_values = tide_window_edges_reduce(edges);

        tide__chunk_range_fetch(ranges, i + 1);
        if (!needs_values)
            err = chunk_pick(edges, chunk, &picks, out->values + at, &out->keeps_all[i]);
        /* Stale markers do not count as samples, so none may be omitted. */
        if (err == TIDE_OK && edges->summary == TIDE_WINDOW_COUNT)
            needs_values = !chunk->is_random_access && !tide_values_have_no_nan(chunk->bytes);
        if (err == TIDE_OK && needs_values)
            err = range_reduce(times, ranges, i, at, end, out);
        if (err == TIDE_OK && out->keeps_all[i])
            out->more += samples - (end - at);
        place += samples;
        at = end;
    }
    return err;
}

/* Makes the columns of a series in which some ranges need all their samples. */
static enum tide_err samples_add(const struct tide__shared_times *times,
                                 const struct tide__chunk_ranges *ranges, const double *values,
                                 const bool *keeps_all, size_t count,
                                 struct tide_arena *times_arena, struct tide_arena *arena,
                                 struct tide_series_samples *out)
{
    int64_t *times_ms = tide_arena_alloc(times_arena, count * sizeof(*times_ms));
    uint32_t *weights = tide_arena_alloc(times_arena, count * sizeof(*weights));
    double *all = tide_arena_alloc(arena, count * sizeof(*all));
    uint32_t place = 0;
    size_t at = 0, to = 0;

    if (times_ms == NULL || weights == NULL || all == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < ranges->count; i++) {
        const struct tide__chunk_range *range = &ranges->of[i];
        const struct tide__chunk *chunk = ranges->taken[i].chunk;
        const uint32_t samples = tide__chunk_range_samples(range);
        const size_t end = chosen_until(times, at, place + samples);

        if (keeps_all[i]) {
            uint64_t bits[TIDE_VALUES_MAX];
            size_t used;
            enum tide_err err = tide__floats_decode(chunk, bits, &used);

            if (err != TIDE_OK)
                return err;
            memcpy(all + to, bits + range->low, samples * sizeof(*all));
            tide__chunk_range_times(ranges, i, times_ms + to);
            for (uint32_t k = 0; k < samples; k++)
                weights[to + k] = 1;
            to += samples;
        } else {
            memcpy(all + to, values + at, (end - at) * sizeof(*all));
            memcpy(times_ms + to, times->times_ms + at, (end - at) * sizeof(*times_ms));
            memcpy(weights + to, times->weights + at, (end - at) * sizeof(*weights));
            to += end - at;
        }
        place += samples;
        at = end;
    }
    out->times_ms = times_ms;
    out->weights = weights;
    out->values = all;
    out->count = count;
    out->omitted = place - (uint32_t)count;
    return TIDE_OK;
}

/* Finds the samples that are needed. */
static enum tide_err times_find(const struct tide_window_edges *edges,
                                const struct tide__chunk_ranges *ranges,
                                struct tide__times_memo *memo, struct tide__shared_times **out)
{
    enum tide_err err = tide__times_find(memo, ranges, false, out);

    if (err != TIDE_OK || (*out)->range_count > 0)
        return err;
    err = times_choose(edges, ranges, memo->arena, *out);
    return err == TIDE_OK ? tide__times_keep(memo, ranges, *out) : err;
}

/* Returns whether the first chunk of a series already shows that its sums would be rounded. That
 * spares most such series the search for their edges. */
static bool begins_rounded(const struct tide__chunk_ranges *ranges)
{
    double values[TIDE_VALUES_MAX], sum = 0;
    size_t used;

    /* An error comes again when the chunk is read. */
    return tide__floats_decode(ranges->taken[0].chunk, (uint64_t *)(void *)values, &used) ==
               TIDE_OK &&
           !tide_values_add_exactly(values + ranges->of[0].low,
                                    tide__chunk_range_samples(&ranges->of[0]), &sum);
}

enum tide_err tide__edges_read(const struct tide_window_edges *edges,
                               const struct tide__chunk_ranges *ranges, size_t samples,
                               struct tide__times_memo *memo, struct tide_arena *arena,
                               struct tide_series_samples *out)
{
    struct chosen_values chosen = {.edges = edges};
    struct tide__shared_times *times;
    bool no_nan = edges->start_ms != NULL;
    enum tide_err err;

    *out = (struct tide_series_samples){.count = 0};
    if (edges->summary == TIDE_WINDOW_SUM && begins_rounded(ranges))
        return TIDE_OK;
    err = times_find(edges, ranges, memo, &times);
    if (err != TIDE_OK)
        return err;
    chosen.values = tide_arena_alloc(arena, times->count * sizeof(*chosen.values));
    chosen.keeps_all = tide_arena_alloc(arena, ranges->count * sizeof(*chosen.keeps_all));
    if (chosen.values == NULL || chosen.keeps_all == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = values_choose(times, ranges, &chosen);
    /* If most samples are needed, sharing timestamps with other series saves more. */
    if (err != TIDE_OK || chosen.is_rounded || times->count + chosen.more > samples / 2)
        return err;
    if (chosen.more > 0)
        return samples_add(times, ranges, chosen.values, chosen.keeps_all,
                           times->count + chosen.more, memo->arena, arena, out);
    for (size_t i = 0; i < ranges->count; i++)
        no_nan = no_nan && !chosen.keeps_all[i];
    *out = (struct tide_series_samples){.times_ms = times->times_ms,
                                        .values = chosen.values,
                                        .count = times->count,
                                        .weights = times->weights,
                                        .omitted = (uint32_t)(samples - times->count),
                                        .no_nan = no_nan};
    return TIDE_OK;
}
