/* Takes the samples of one series' replicas to the choice, and its result back to samples. */
#include "replicas_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#include <math.h>

size_t tide__list_records(const struct tide_head *head, uint32_t ref,
                          uint32_t out[TIDE__REPLICAS_MAX])
{
    const struct tide__replica_table *table = head->replicas;
    const struct tide__record *r = tide__record(&head->records, ref);
    size_t count = 0;

    if (r == NULL || (r->open.owner & TIDE__HAS_REPLICAS) == 0) {
        out[0] = ref;
        return 1;
    }
    if (tide__record_has_samples(r) || tide__tail(table, ref) != NULL)
        out[count++] = ref;
    for (uint32_t next = tide__first_replica(table, ref); next != 0;
         next = tide__next_replica(table, next))
        out[count++] = next;
    return count;
}

/* ---- Copying samples ---- */

/* The columns of a copy. Those that none of its sources has are NULL. */
struct columns {
    int64_t *times_ms;
    double *values;
    const struct tide_histogram **histograms;
    int64_t *starts_ms;
};

static enum tide_err columns_new(const struct tide_series_samples *sources, size_t source_count,
                                 size_t count, struct tide_arena *arena, struct columns *out)
{
    bool has_values = false, has_histograms = false, has_starts = false;

    for (size_t i = 0; i < source_count; i++) {
        has_values = has_values || sources[i].values != NULL;
        has_histograms = has_histograms || sources[i].histograms != NULL;
        has_starts = has_starts || sources[i].starts_ms != NULL;
    }
    *out = (struct columns){.times_ms = tide_arena_alloc(arena, count * sizeof(int64_t))};
    if (has_values)
        out->values = tide_arena_alloc(arena, count * sizeof(double));
    if (has_histograms)
        out->histograms = tide_arena_new_array(arena, count, sizeof(struct tide_histogram *));
    if (has_starts)
        out->starts_ms = tide_arena_new_array(arena, count, sizeof(int64_t));
    if (out->times_ms == NULL || (has_values && out->values == NULL) ||
        (has_histograms && out->histograms == NULL) || (has_starts && out->starts_ms == NULL))
        return TIDE_ERR_NO_MEMORY;
    return TIDE_OK;
}

static void columns_set(const struct columns *to, size_t at, const struct tide_series_samples *from,
                        size_t i)
{
    to->times_ms[at] = from->times_ms[i];
    if (to->values != NULL) /* An assignment could change the bits of a stale marker. */
        memcpy(&to->values[at], &from->values[i], sizeof(double));
    if (to->histograms != NULL && from->histograms != NULL)
        to->histograms[at] = from->histograms[i];
    if (to->starts_ms != NULL && from->starts_ms != NULL)
        to->starts_ms[at] = from->starts_ms[i];
}

static struct tide_series_samples columns_view(const struct columns *columns, size_t count)
{
    struct tide_series_samples samples = {
        .times_ms = columns->times_ms, .values = columns->values, .count = count};

    for (size_t i = 0; i < count; i++) {
        if (columns->histograms != NULL && columns->histograms[i] != NULL)
            samples.histograms = columns->histograms;
        if (columns->starts_ms != NULL && columns->starts_ms[i] != 0)
            samples.starts_ms = columns->starts_ms;
    }
    return samples;
}

enum tide_err tide__filter_deferred(const struct tide_head *head, uint32_t ref, int64_t cut_ms,
                                    bool keeps_deferred, struct tide_arena *arena,
                                    struct tide_series_samples *samples)
{
    const struct tide__deferred_times *times = tide__deferred_times(head->replicas, ref);
    struct columns kept;
    size_t count = 0;
    enum tide_err err;

    if (times == NULL || samples->count == 0) {
        if (keeps_deferred)
            *samples = (struct tide_series_samples){0};
        return TIDE_OK;
    }
    err = columns_new(samples, 1, samples->count, arena, &kept);
    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < samples->count; i++) {
        const int64_t ts_ms = samples->times_ms[i];

        if ((ts_ms < cut_ms && tide__is_deferred(times, ts_ms)) == keeps_deferred)
            columns_set(&kept, count++, samples, i);
    }
    *samples = columns_view(&kept, count);
    return TIDE_OK;
}

/* Removes a hint about a counter reset, because it refers to a sample that was not chosen. */
static enum tide_err forget_reset_hint(const struct tide_histogram **histogram,
                                       struct tide_arena *arena)
{
    struct tide_histogram *copy;

    if (*histogram == NULL || (*histogram)->reset == TIDE_RESET_UNKNOWN ||
        (*histogram)->reset == TIDE_RESET_GAUGE)
        return TIDE_OK;
    copy = tide_arena_alloc(arena, sizeof(*copy));
    if (copy == NULL)
        return TIDE_ERR_NO_MEMORY;
    *copy = **histogram;
    copy->reset = TIDE_RESET_UNKNOWN;
    *histogram = copy;
    return TIDE_OK;
}

enum tide_err tide__gather(const struct tide_series_samples *replicas, size_t replica_count,
                           const struct tide__chosen *chosen, size_t count,
                           struct tide_arena *arena, struct tide_series_samples *out)
{
    struct columns columns;
    enum tide_err err;

    *out = (struct tide_series_samples){0};
    if (count == 0)
        return TIDE_OK;
    err = columns_new(replicas, replica_count, count, arena, &columns);
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        columns_set(&columns, i, &replicas[chosen[i].replica], chosen[i].index);
        columns.times_ms[i] = chosen[i].ts_ms;
        if (columns.histograms != NULL && chosen[i].breaks_sequence)
            err = forget_reset_hint(&columns.histograms[i], arena);
    }
    if (err == TIDE_OK)
        *out = columns_view(&columns, count);
    return err;
}

/* ---- Points ---- */

static struct tide__point point_of(const struct tide_series_samples *samples, size_t i,
                                   uint32_t traits)
{
    const struct tide_histogram *h = samples->histograms == NULL ? NULL : samples->histograms[i];
    struct tide__point point = {.ts_ms = samples->times_ms[i],
                                .value = samples->values[i],
                                .index = (uint32_t)i,
                                .type = TIDE__POINT_VALUE,
                                .is_counter = (traits & TIDE__TRAIT_COUNTER) != 0};

    if (h != NULL) {
        point.value = h->count;
        point.is_counter = h->reset != TIDE_RESET_GAUGE;
    }
    if (h != NULL ? tide_histogram_is_stale(h) : tide_value_is_stale(samples->values[i]))
        point.type = TIDE__POINT_MARKER;
    else if ((traits & TIDE__TRAIT_UP) != 0 && h == NULL && point.value == 0)
        point.type = TIDE__POINT_DOWN;
    return point;
}

size_t tide__points_of(const struct tide_series_samples *samples, size_t first, size_t end,
                       const struct tide__tail *tail, uint32_t traits, struct tide__point *out)
{
    struct tide__point flushed[TIDE__CONTEXT_SAMPLES];
    const size_t flushed_count = tail == NULL ? 0 : tide__tail_points(tail, flushed);
    size_t count = 0, next = 0;

    /* Samples that arrive after a flush can be older than the tail, or repeat it. */
    for (size_t i = first; i < end; i++) {
        struct tide__point point = point_of(samples, i, traits);

        while (next < flushed_count && flushed[next].ts_ms < point.ts_ms)
            out[count++] = flushed[next++];
        if (next < flushed_count && flushed[next].ts_ms == point.ts_ms)
            point.leads = flushed[next++].leads;
        out[count++] = point;
    }
    while (next < flushed_count)
        out[count++] = flushed[next++];
    return count;
}

/* Returns the tail of a record if it matters for the choice, or NULL. */
static const struct tide__tail *tail_for(const struct tide_head *head,
                                         const struct tide__choice *choice, uint32_t traits,
                                         uint32_t ref)
{
    const struct tide__tail *tail = tide__tail(head->replicas, ref);

    if (tail == NULL || (traits & TIDE__TRAIT_STICKY) != 0)
        return tail;
    return tail->last_ms >= tide__window_min(choice) ? tail : NULL;
}

void tide__chooser_deinit(struct tide__chooser *chooser)
{
    tide_mem_free(chooser->points);
    tide_mem_free(chooser->chosen);
}

enum tide_err tide__choose_samples(const struct tide_head *head, struct tide__chooser *chooser,
                                   const struct tide__replica_samples *series, bool *is_certain)
{
    struct tide__choice *choice = &chooser->choice;
    size_t room = 0, used = 0;
    enum tide_err err;

    for (size_t i = 0; i < series->count; i++)
        room += series->samples[i].count + TIDE__CONTEXT_SAMPLES;
    err = tide_mem_grow((void **)&chooser->points, &chooser->point_capacity, room,
                        sizeof(*chooser->points));
    if (err == TIDE_OK)
        err = tide_mem_grow((void **)&chooser->chosen, &chooser->chosen_capacity, room,
                            sizeof(*chooser->chosen));
    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < series->count; i++) {
        const struct tide_series_samples *samples = &series->samples[i];
        const struct tide__tail *tail = tail_for(head, choice, series->traits, series->refs[i]);
        struct tide__point *points = chooser->points + used;
        const size_t count =
            tide__points_of(samples, 0, samples->count, tail, series->traits, points);

        choice->replicas[i] = (struct tide__points){points, count};
        used += count;
    }
    choice->replica_count = series->count;
    choice->leader = 0;
    choice->is_sticky = (series->traits & TIDE__TRAIT_STICKY) != 0;
    *is_certain = tide__choose(choice, chooser->chosen, &chooser->chosen_count);
    return TIDE_OK;
}

/* ---- Series without gaps ---- */

/* Returns whether all samples are values, and sets *has_nan. */
static bool are_values(const struct tide_series_samples *samples, uint32_t traits, bool *has_nan)
{
    *has_nan = false;
    for (size_t i = 0; i < samples->count; i++)
        *has_nan |= isnan(samples->values[i]) != 0;
    if (!*has_nan && samples->histograms == NULL && (traits & TIDE__TRAIT_UP) == 0)
        return true;
    for (size_t i = 0; i < samples->count; i++)
        if (point_of(samples, i, traits).type != TIDE__POINT_VALUE)
            return false;
    return true;
}

/* Returns whether the last of some samples of a record is known to be a value. */
static bool ends_with_value(const struct tide_head *head, uint32_t ref,
                            const struct tide_series_samples *samples, uint32_t traits)
{
    const struct tide__record *r;

    if (samples->values != NULL)
        return point_of(samples, samples->count - 1, traits).type == TIDE__POINT_VALUE;
    r = tide__record(&head->records, ref);
    return r->open.last != TIDE_STALE_BITS &&
           tide__open_last_ms(head, r) == samples->times_ms[samples->count - 1];
}

/* Summarizes the tail and the samples of a record. Returns false if the tail is not simply the
 * values before the samples. */
static bool summarize_with_tail(const struct tide__tail *tail,
                                const struct tide_series_samples *samples,
                                struct tide__spacing *out)
{
    struct tide__point points[TIDE__CONTEXT_SAMPLES];
    const size_t count = tide__tail_points(tail, points);

    *out = (struct tide__spacing){0};
    for (size_t i = 0; i < count; i++) {
        if (points[i].type != TIDE__POINT_VALUE)
            return false;
        tide__spacing_add(out, &points[i].ts_ms, 1);
    }
    if (samples->count > 0 && samples->times_ms[0] <= tail->last_ms)
        return false;
    tide__spacing_add(out, samples->times_ms, samples->count);
    return true;
}

static struct tide__spacing summarize(struct tide__known_spacing *known,
                                      const struct tide_series_samples *samples)
{
    if (known->times_ms != samples->times_ms || known->spacing.count != samples->count) {
        *known = (struct tide__known_spacing){.times_ms = samples->times_ms};
        tide__spacing_add(&known->spacing, samples->times_ms, samples->count);
    }
    return known->spacing;
}

bool tide__find_steady(const struct tide_head *head, struct tide__chooser *chooser,
                       const struct tide__replica_samples *series, struct tide__steady *out)
{
    struct tide__spacing spacings[TIDE__REPLICAS_MAX];
    int64_t flushed_ms = INT64_MIN; /* The end of the tails of the replicas so far. */
    size_t count = 0;

    chooser->choice.is_sticky = (series->traits & TIDE__TRAIT_STICKY) != 0;
    if (chooser->choice.is_sticky)
        return false;
    for (size_t i = 0; i < series->count; i++) {
        const struct tide_series_samples *samples = &series->samples[i];
        const struct tide__tail *tail =
            tail_for(head, &chooser->choice, series->traits, series->refs[i]);
        struct tide__spacing *spacing = &spacings[count];

        if (samples->count == 0 && tail == NULL)
            continue;
        if (samples->count > 0 && samples->times_ms[0] < flushed_ms)
            return false; /* The sample fills a gap in the blocks. */
        if (tail != NULL && tail->last_ms > flushed_ms)
            flushed_ms = tail->last_ms;
        if (tail == NULL)
            *spacing = summarize(&chooser->known[count % 2], samples);
        else if (!summarize_with_tail(tail, samples, spacing))
            return false;
        if (count++ == 0)
            out->replica = i;
        else
            spacing->ends_with_value =
                samples->count == 0 ||
                ends_with_value(head, series->refs[i], samples, series->traits);
    }
    return count > 0 && series->samples[out->replica].count > 0 &&
           tide__is_steady(spacings, count, &chooser->choice, &out->interval_ms) &&
           are_values(&series->samples[out->replica], series->traits, &out->has_nan);
}
