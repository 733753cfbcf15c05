/* Reads series as queries see them: with the chosen samples of their HA replicas.
 *
 * The choice needs the samples a few scrape intervals beyond the time range, but the interval is
 * known only from those. So a slice of series is read in passes, each of which costs more for a
 * series and is needed for fewer:
 *
 *   1. The values of the first replica and the timestamps of the others, with a margin that fits
 *      the latest interval. That shows that most series have no gap, and simply are that replica.
 *   2. The values of all replicas, with the same margin.
 *   3. The same with the longest margin, for series whose interval was longer than it seemed.
 *   4. All samples from the beginning, for series that stay with a replica. That can be far more
 *      than the result, so they are read one series at a time, into memory that is used again. */
#include "read_private.h"
#include "replicas_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/format.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

/* The most series of a slice, and the most records that are read together. */
#define SLICE_MAX TIDE_KNOB_MAX(head_read_slice_series)
static_assert(SLICE_MAX >= TIDE__REPLICAS_MAX, "the records of a series are read together");
/* Margins are this times a power of two: a little more than three of the usual intervals. There are
 * few of them, because the reader forgets the timestamps that series share at each change. */
#define MARGIN_MS_MIN 12000
/* From this length of a time range on, the longest margin adds little to the cost. */
#define LONG_RANGE_MS (8 * TIDE__MARGIN_MS_MAX)

/* A slice ends after so many series that are read from the beginning, because it holds the lock. */
#define STICKY_SERIES_MAX 16u

enum pass { PASS_STEADY, PASS_NARROW, PASS_WIDE, PASS_STICKY, PASS_NONE };

struct slice {
    struct tide__reader *rd;
    const uint32_t *refs;
    size_t count;
    struct tide_series_samples *out;
    uint8_t passes[SLICE_MAX]; /* For each series, the enum pass that it needs next. */
    int64_t margin_ms;         /* That of the first two passes. */
    struct tide__chooser chooser;

    /* The records that are read together. Those of a series follow each other. */
    uint32_t records[SLICE_MAX];
    bool begins_series[SLICE_MAX];
    struct tide_series_samples samples[SLICE_MAX];
};

static uint32_t traits_of(const struct tide_head *head, uint32_t ref)
{
    const struct tide__replica_set *set = tide__replica_set(head->replicas, ref);

    return set == NULL ? 0 : set->traits;
}

/* Returns the margin for the latest interval of a series with replicas. */
static int64_t margin_for(const struct tide_head *head, uint32_t ref, int64_t range_ms)
{
    const struct tide__replica *replica =
        tide__replica(head->replicas, tide__first_replica(head->replicas, ref));
    int64_t margin_ms = MARGIN_MS_MIN, interval_s;

    TIDE_ASSERT(replica != NULL);
    /* The two distances are rounded up, and one of them may be a gap. */
    interval_s = tide_min_i64(replica->distances_s[0], replica->distances_s[1]);
    if (range_ms >= LONG_RANGE_MS || interval_s == 0)
        return TIDE__MARGIN_MS_MAX;
    while (margin_ms < (interval_s - 1) * 1000 * TIDE__CONTEXT_SAMPLES + MARGIN_MS_MIN / 4)
        margin_ms *= 2;
    return margin_ms < TIDE__MARGIN_MS_MAX ? margin_ms : TIDE__MARGIN_MS_MAX;
}

/* ---- The result for one series ---- */

/* Gets the samples of the time range without copying them. Returns false if it would begin or end
 * with a histogram that stands in for one that was not decoded (tide_batch.edges). */
static bool cut(const struct tide__choice *choice, const struct tide_series_samples *all,
                struct tide_series_samples *out)
{
    const struct tide_histogram *const *histograms = all->histograms;
    size_t first = 0, end = all->count;

    while (first < end && all->times_ms[first] < choice->mint_ms)
        first++;
    while (end > first && all->times_ms[end - 1] > choice->maxt_ms)
        end--;
    *out = (struct tide_series_samples){0};
    if (first == end)
        return true;
    out->count = end - first;
    out->times_ms = all->times_ms + first;
    out->values = all->values + first;
    out->starts_ms = all->starts_ms == NULL ? NULL : all->starts_ms + first;
    for (size_t i = first; histograms != NULL && out->histograms == NULL && i < end; i++)
        if (histograms[i] != NULL)
            out->histograms = histograms + first;
    if (histograms == NULL || out->histograms == NULL)
        return true;
    return (first == 0 || histograms[first] == NULL ||
            histograms[first] != histograms[first - 1]) &&
           (end == 1 || histograms[end - 1] == NULL || histograms[end - 1] != histograms[end - 2]);
}

static bool is_empty(const struct tide__replica_samples *series)
{
    for (size_t i = 0; i < series->count; i++)
        if (series->samples[i].count > 0)
            return false;
    return true;
}

static enum tide_err choose(struct slice *s, const struct tide__replica_samples *series,
                            struct tide_series_samples *out, bool *is_done)
{
    struct tide__reader *rd = s->rd;
    struct tide__chooser *chooser = &s->chooser;
    enum tide_err err = tide__choose_samples(rd->head, chooser, series, is_done);

    if (err != TIDE_OK || !*is_done)
        return err;
    rd->gave_own_times = true;
    err = tide_query_memory_charge(&rd->memory, chooser->chosen_count * 2 * sizeof(double));
    if (err != TIDE_OK)
        return err;
    return tide__gather(series->samples, series->count, chooser->chosen, chooser->chosen_count,
                        rd->arena, out);
}

/* Sets the result of series i, or the pass that it needs next. */
static enum tide_err finish_series(struct slice *s, size_t i,
                                   const struct tide__replica_samples *series)
{
    const struct tide__choice *choice = &s->chooser.choice;
    struct tide__steady steady;
    bool is_done = false;
    enum tide_err err = TIDE_OK;

    if (series->refs[0] == s->refs[i] && series->count == 1) { /* It has no replicas. */
        is_done = cut(choice, &series->samples[0], &s->out[i]);
    } else if (is_empty(series)) {
        s->out[i] = (struct tide_series_samples){0};
        is_done = true;
    } else if (tide__find_steady(s->rd->head, &s->chooser, series, &steady)) {
        is_done = cut(choice, &series->samples[steady.replica], &s->out[i]);
        s->out[i].no_nan = !steady.has_nan && s->out[i].histograms == NULL;
    } else if (s->passes[i] != PASS_STEADY) {
        err = choose(s, series, &s->out[i], &is_done);
    }
    TIDE_ASSERT(err != TIDE_OK || is_done || s->passes[i] < PASS_WIDE);
    s->passes[i] = is_done ? PASS_NONE : (uint8_t)(s->passes[i] + 1);
    return err;
}

/* ---- Passes ---- */

/* Lists the records of the series from `first` on that need a pass, as many as fit. Returns the
 * series after the last of them. */
static size_t list_records(struct slice *s, enum pass pass, size_t first, size_t *count)
{
    size_t end = first;

    *count = 0;
    for (; end < s->count; end++) {
        uint32_t records[TIDE__REPLICAS_MAX];
        size_t more;

        if (s->passes[end] != pass)
            continue;
        more = tide__list_records(s->rd->head, s->refs[end], records);
        if (*count + more > SLICE_MAX)
            break;
        for (size_t k = 0; k < more; k++, ++*count) {
            s->records[*count] = records[k];
            s->begins_series[*count] = k == 0;
        }
    }
    return end;
}

/* Reads the listed records. For a flush, it leaves out their deferred samples. */
static enum tide_err read_listed(struct slice *s, enum pass pass, size_t count)
{
    struct tide__reader *rd = s->rd;
    enum tide_err err = tide__read_records(
        rd, s->records, count, pass == PASS_STEADY ? s->begins_series : NULL, s->samples);

    for (size_t k = 0; err == TIDE_OK && rd->sealed_ms != INT64_MIN && k < count; k++) {
        if (tide__deferred_times(rd->head->replicas, s->records[k]) == NULL)
            continue;
        rd->gave_own_times = true;
        err = tide__filter_deferred(rd->head, s->records[k], rd->sealed_ms, false, rd->arena,
                                    &s->samples[k]);
    }
    return err;
}

/* Returns whether the first record with samples has their values. It may lack them if all samples
 * of a record before it were deferred. */
static bool has_first_values(const struct tide__replica_samples *series)
{
    for (size_t i = 0; i < series->count; i++)
        if (series->samples[i].count > 0)
            return series->samples[i].values != NULL;
    return true;
}

/* Finishes the series from `first` to before `end` that need a pass, with the records just read. */
static enum tide_err finish_listed(struct slice *s, enum pass pass, size_t first, size_t end,
                                   size_t record_count)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = first, at = 0; err == TIDE_OK && i < end; i++) {
        struct tide__replica_samples series = {
            .count = 1, .refs = &s->records[at], .samples = &s->samples[at]};

        if (s->passes[i] != pass)
            continue;
        series.traits = traits_of(s->rd->head, s->refs[i]);
        while (at + series.count < record_count && !s->begins_series[at + series.count])
            series.count++;
        at += series.count;
        if (has_first_values(&series))
            err = finish_series(s, i, &series);
        else
            s->passes[i]++;
    }
    return err;
}

static enum tide_err run_pass(struct slice *s, enum pass pass)
{
    struct tide__choice *choice = &s->chooser.choice;
    enum tide_err err = TIDE_OK;

    choice->margin_ms = pass < PASS_WIDE ? s->margin_ms : TIDE__SLOW_MARGIN_MS;
    for (size_t first = 0, end; err == TIDE_OK && first < s->count; first = end) {
        size_t count = 0;

        end = list_records(s, pass, first, &count);
        if (count == 0)
            break;
        tide__reader_set_range(s->rd, tide__window_min(choice), tide__window_max(choice));
        err = read_listed(s, pass, count);
        if (err == TIDE_OK)
            err = finish_listed(s, pass, first, end, count);
    }
    return err;
}

/* Reads series i into scratch, and copies its result from there. */
static enum tide_err read_sticky(struct slice *s, size_t i, struct tide_arena *scratch)
{
    struct tide__reader *rd = s->rd;
    struct tide_batch to = {.arena = rd->arena, .series = &s->out[i], .count = 1};
    const uint64_t charged_bytes = rd->memory.heap_bytes, arena_bytes = tide_arena_bytes(to.arena);
    struct tide__replica_samples series = {.traits = traits_of(rd->head, s->refs[i]),
                                           .count =
                                               tide__list_records(rd->head, s->refs[i], s->records),
                                           .refs = s->records,
                                           .samples = s->samples};
    struct tide_series_samples chosen;
    enum tide_err err;

    tide_arena_reset(scratch);
    memset(s->chooser.known, 0, sizeof(s->chooser.known)); /* They may point into it. */
    rd->arena = scratch;
    err = read_listed(s, PASS_STICKY, series.count);
    if (err == TIDE_OK)
        err = finish_series(s, i, &series);
    rd->arena = to.arena;
    chosen = s->out[i];
    if (err == TIDE_OK && chosen.count > 0)
        err = tide_batch_copy(&to, 0, &(struct tide_batch){.series = &chosen, .count = 1});
    s->out[i].no_nan = chosen.no_nan;
    rd->gave_own_times = true;
    if (err != TIDE_OK)
        return err;
    return tide_query_memory_hold(&rd->memory,
                                  charged_bytes + tide_arena_bytes(to.arena) - arena_bytes);
}

static enum tide_err run_sticky_pass(struct slice *s)
{
    struct tide_arena *scratch = NULL;
    enum tide_err err = TIDE_OK;

    s->chooser.choice.margin_ms = TIDE__SLOW_MARGIN_MS;
    for (size_t i = 0; err == TIDE_OK && i < s->count; i++) {
        if (s->passes[i] != PASS_STICKY)
            continue;
        if (scratch == NULL)
            scratch = tide_arena_new(0);
        tide__reader_set_range(s->rd, INT64_MIN, tide__window_max(&s->chooser.choice));
        err = scratch == NULL ? TIDE_ERR_NO_MEMORY : read_sticky(s, i, scratch);
    }
    tide_arena_free(scratch);
    return err;
}

/* Sets the first pass of each series, and the margin. It may shorten the slice. Returns whether any
 * series has replicas. */
static bool plan_passes(struct slice *s)
{
    const struct tide_head *head = s->rd->head;
    const struct tide__choice *choice = &s->chooser.choice;
    const int64_t range_ms = tide__distance(choice->mint_ms, choice->maxt_ms);
    size_t sticky_count = 0;
    bool has_replicas = false;

    s->margin_ms = 0;
    for (size_t i = 0; i < s->count; i++) {
        __builtin_prefetch(tide__record(&head->records, s->refs[i]));
        __builtin_prefetch(
            tide_sparse_find(&head->replicas->sets, s->refs[i], sizeof(struct tide__replica_set)));
    }
    for (size_t i = 0; i < s->count; i++) {
        const struct tide__replica_set *set = tide__replica_set(head->replicas, s->refs[i]);

        s->passes[i] = PASS_STEADY;
        if (set == NULL)
            continue;
        has_replicas = true;
        __builtin_prefetch(tide__replica(head->replicas, set->first));
        if (set->traits & TIDE__TRAIT_STICKY) {
            s->passes[i] = PASS_STICKY;
            if (++sticky_count == STICKY_SERIES_MAX)
                s->count = i + 1;
        } else if (s->margin_ms == 0 || s->margin_ms == TIDE__MARGIN_MS_MAX) {
            s->margin_ms = margin_for(head, s->refs[i], range_ms);
        }
    }
    return has_replicas;
}

/* One sender with a wrong clock must not move the present. */
static int64_t present_of(const struct tide_head *head)
{
    return tide_min_i64(tide_max_i64(head->max_ms, -TIDE_HEAD_TIME_MS_MAX), tide_clock_wall_ms());
}

enum tide_err tide__read_chosen_slice(struct tide__reader *rd,
                                      const struct tide__read_request *read, size_t *done)
{
    const struct tide_window_edges *edges = rd->edges;
    /* A series of a pair has two records. */
    const size_t series_max = (tide_knobs.head_read_slice_series + 1) / 2;
    struct slice *s;
    enum tide_err err = TIDE_OK;

    if (tide__replicas_total(rd->head->replicas) == 0)
        return tide__read_stored_slice(rd, read, done);
    s = tide_mem_alloc(sizeof(*s));
    if (s == NULL)
        return TIDE_ERR_NO_MEMORY;
    s->rd = rd;
    s->refs = read->refs;
    s->count = read->count < series_max ? read->count : series_max;
    s->out = read->out;
    s->chooser = (struct tide__chooser){
        .choice = {.mint_ms = read->mint_ms,
                   .maxt_ms = read->maxt_ms,
                   .cut_ms = rd->sealed_ms,
                   .present_ms = rd->sealed_ms != INT64_MIN ? INT64_MAX : present_of(rd->head),
                   .caps_interval = rd->sealed_ms != INT64_MIN && tide_format() < TIDE_FORMAT_0_5}};
    if (plan_passes(s)) {
        *done = s->count;
        for (enum pass pass = PASS_STEADY; err == TIDE_OK && pass < PASS_STICKY; pass++) {
            rd->edges = pass == PASS_STEADY ? edges : NULL;
            err = run_pass(s, pass);
        }
        if (err == TIDE_OK)
            err = run_sticky_pass(s);
        rd->edges = edges;
    } else {
        struct tide__read_request stored = *read;

        stored.count = s->count;
        err = tide__read_stored_slice(rd, &stored, done);
    }
    tide__chooser_deinit(&s->chooser);
    tide_mem_free(s);
    return err;
}
