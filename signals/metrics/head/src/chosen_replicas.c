/* Says which HA replica is chosen when in one series: for its truncation, its deletions and its
 * exemplars. */
#include "query/read_private.h"
#include "query/replicas_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

/* A longer distance beside a lone sample may be a gap, which the other replica must get to fill. */
#define LONE_DISTANCE_MS_MAX 60000

/* All that a series has up to some time, and the choice among it. */
struct series {
    struct tide_head *head;
    uint32_t ref;
    uint32_t refs[TIDE__REPLICAS_MAX];
    struct tide_series_samples samples[TIDE__REPLICAS_MAX];
    struct tide__replica_samples replicas; /* Points to the two arrays. */
    struct tide__chooser chooser;
};

/* cut_ms is that of the flush whose choice is made, or INT64_MIN for all samples. */
static void series_init(struct series *s, struct tide_head *head, int64_t cut_ms)
{
    s->head = head;
    s->replicas = (struct tide__replica_samples){.refs = s->refs, .samples = s->samples};
    s->chooser =
        (struct tide__chooser){.choice = {.mint_ms = INT64_MIN,
                                          .maxt_ms = cut_ms == INT64_MIN ? INT64_MAX : cut_ms - 1,
                                          .margin_ms = TIDE__SLOW_MARGIN_MS,
                                          .cut_ms = cut_ms,
                                          .present_ms = INT64_MAX}};
}

/* Reads the records of a series with replicas. The caller holds the lock. */
static enum tide_err series_read(struct series *s, uint32_t ref, struct tide_batch *batch)
{
    s->ref = ref;
    s->replicas.traits = tide__replica_set(s->head->replicas, ref)->traits;
    s->replicas.count = tide__list_records(s->head, ref, s->refs);
    return tide__head_read_locked(s->head, s->refs, s->replicas.count,
                                  tide__window_max(&s->chooser.choice), batch, s->samples);
}

static enum tide_err series_choose(struct series *s)
{
    bool is_certain = false;

    return tide__choose_samples(s->head, &s->chooser, &s->replicas, &is_certain);
}

/* ---- The end of a flush ---- */

static bool is_marker(const struct series *s, const struct tide__chosen *chosen)
{
    const struct tide_series_samples *samples = &s->samples[chosen->replica];
    const struct tide_histogram *h =
        samples->histograms == NULL ? NULL : samples->histograms[chosen->index];

    return h != NULL ? tide_histogram_is_stale(h)
                     : tide_value_is_stale(samples->values[chosen->index]);
}

/* Returns whether a chosen sample continues the run that ends with the one before it. A gap within
 * a run could never be filled, and gaps nearby make the estimate of the interval too long. So
 * *interval_ms only falls during a run. If a shifted scrape ends it early, the sink joins the two.
 */
static bool continues_run(const struct series *s, const struct tide__chosen *chosen,
                          int64_t *interval_ms)
{
    const int64_t distance_ms = tide__distance(chosen[-1].ts_ms, chosen->ts_ms);

    if (chosen->replica != chosen[-1].replica || is_marker(s, chosen) ||
        tide__is_gap(distance_ms, *interval_ms))
        return false;
    /* At the longest interval, run_interval() would take the shift for the interval. */
    if (*interval_ms < TIDE__INTERVAL_MS_MAX)
        *interval_ms = tide_min_i64(*interval_ms, distance_ms);
    return true;
}

/* Returns when the run begins whose first sample is not the first chosen one. It includes the
 * sample before, if that was left out for being near the last chosen one. Otherwise that would seem
 * to fill a gap when it is sent again, although it may have been a false reset. */
static int64_t run_begin(const struct series *s, const struct tide__chosen *chosen)
{
    struct tide__chosen before = *chosen;
    int64_t interval_ms;

    if (chosen->index == 0)
        return chosen->ts_ms;
    before.ts_ms = s->samples[before.replica].times_ms[--before.index];
    if (before.ts_ms <= chosen[-1].ts_ms || is_marker(s, &before))
        return chosen->ts_ms;
    interval_ms = tide__interval_at(&s->chooser.choice, before.ts_ms);
    return tide__distance(chosen[-1].ts_ms, before.ts_ms) < interval_ms &&
                   !tide__is_gap(tide__distance(before.ts_ms, chosen->ts_ms), interval_ms)
               ? before.ts_ms
               : chosen->ts_ms;
}

/* Returns the scrape interval at the end of the run from `first` to end - 1, or 0. */
static int64_t run_interval(const struct series *s, size_t first, size_t end)
{
    const struct tide__chosen *chosen = s->chooser.chosen;
    /* At the very end of a series, the estimate would have the fewest distances. */
    const size_t at = end < TIDE__CONTEXT_SAMPLES ? 0 : end - TIDE__CONTEXT_SAMPLES;
    const int64_t interval_ms = tide__interval_at(&s->chooser.choice, chosen[at].ts_ms);

    /* The estimate is also that long if it has fewer than two distances. */
    if (interval_ms < TIDE__INTERVAL_MS_MAX)
        return interval_ms;
    if (end - first < 2) { /* The deferred samples may show it, and must not count as too near. */
        const int64_t distance_ms =
            tide_min_i64(tide__shortest_distance(s->head->replicas, s->ref), TIDE__INTERVAL_MS_MAX);

        return distance_ms <= LONE_DISTANCE_MS_MAX ? distance_ms : 0;
    }
    return tide_min_i64(tide__distance(chosen[end - 2].ts_ms, chosen[end - 1].ts_ms), interval_ms);
}

/* Gives the sink the runs of the chosen samples. */
static enum tide_err report_runs(const struct series *s, const struct tide_head_run_sink *sink)
{
    const struct tide__chosen *chosen = s->chooser.chosen;
    const size_t count = s->chooser.chosen_count;
    enum tide_err err = TIDE_OK;

    for (size_t first = 0, end; err == TIDE_OK && first < count; first = end) {
        struct tide_head_run run = {.replica =
                                        tide__replica_id(s->head, s->refs[chosen[first].replica]),
                                    .first_ms = chosen[first].ts_ms};

        end = first + 1;
        if (is_marker(s, &chosen[first]))
            continue;
        run.interval_ms = tide__interval_at(&s->chooser.choice, run.first_ms);
        while (end < count && continues_run(s, &chosen[end], &run.interval_ms))
            end++;
        run.last_ms = chosen[end - 1].ts_ms;
        run.samples = end - first;
        run.interval_ms = run_interval(s, first, end);
        if (first > 0)
            run.first_ms = run_begin(s, &chosen[first]);
        err = sink->add(sink->context, &run);
    }
    return err;
}

static size_t count_before(const struct tide_series_samples *samples, int64_t cut_ms)
{
    return tide_search_times(samples->times_ms, samples->count, cut_ms);
}

/* Makes the choice that the flush has made, and reports its runs. */
static enum tide_err repeat_choice(struct series *s, int64_t cut_ms,
                                   const struct tide_head_run_sink *sink)
{
    const struct tide_series_samples *samples;
    struct tide__steady steady;
    struct tide_head_run run;
    size_t count;
    enum tide_err err;

    if (!tide__find_steady(s->head, &s->chooser, &s->replicas, &steady)) {
        err = series_choose(s);
        return err == TIDE_OK ? report_runs(s, sink) : err;
    }
    samples = &s->samples[steady.replica];
    count = count_before(samples, cut_ms);
    if (count == 0)
        return TIDE_OK;
    run = (struct tide_head_run){.replica = tide__replica_id(s->head, s->refs[steady.replica]),
                                 .first_ms = samples->times_ms[0],
                                 .last_ms = samples->times_ms[count - 1],
                                 .samples = count,
                                 .interval_ms = steady.interval_ms};
    return sink->add(sink->context, &run);
}

/* Returns the tail that record i has after the flush. */
static struct tide__tail next_tail(const struct series *s, size_t i, int64_t cut_ms)
{
    const struct tide__choice *choice = &s->chooser.choice;
    const size_t end = count_before(&s->samples[i], cut_ms);
    const size_t first = end < TIDE__CONTEXT_SAMPLES ? 0 : end - TIDE__CONTEXT_SAMPLES;
    const struct tide__tail *tail = tide__tail(s->head->replicas, s->refs[i]);
    struct tide__point points[2 * TIDE__CONTEXT_SAMPLES];
    const size_t count =
        tide__points_of(&s->samples[i], first, end, tail, s->replicas.traits, points);
    bool leads = choice->is_sticky && choice->leader == i;

    /* An earlier flush had a later cut, so this choice has not reached the end of the tails. */
    if (tail != NULL && tail->last_ms >= cut_ms)
        leads = tail->leads;
    return tide__tail_of(points, count, leads);
}

/* Copies the deferred samples of a record into arena, except those that the blocks make needless.
 * `all` has them among the others. */
static enum tide_err keep_deferred(struct series *s, uint32_t ref, struct tide_series_samples all,
                                   const struct tide_head_run_sink *sink,
                                   struct tide_arena *scratch, struct tide_arena *arena,
                                   struct tide_series_samples *out)
{
    const uint32_t id = tide__replica_id(s->head, ref);
    struct tide_series_samples kept;
    struct tide__chosen *chosen;
    size_t count = 0;
    enum tide_err err =
        tide__filter_deferred(s->head, ref, s->head->truncation->cut_ms, true, scratch, &all);

    if (err != TIDE_OK || all.count == 0)
        return err;
    chosen = tide_arena_new_array(scratch, all.count, sizeof(*chosen));
    if (chosen == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < all.count; i++)
        if (!sink->covers(sink->context, id, all.times_ms[i]))
            chosen[count++] = (struct tide__chosen){.ts_ms = all.times_ms[i], .index = (uint32_t)i};
    err = tide__gather(&all, 1, chosen, count, scratch, &kept);
    if (err != TIDE_OK || count == 0)
        return err;
    return tide_batch_copy(&(struct tide_batch){.series = out, .count = 1, .arena = arena}, 0,
                           &(struct tide_batch){.series = &kept, .count = 1});
}

static enum tide_err prepare(struct series *s, const struct tide_head_run_sink *sink,
                             struct tide_arena *scratch, struct tide_arena *arena,
                             struct tide_head_remains *out)
{
    const int64_t cut_ms = s->head->truncation->cut_ms;
    struct tide_series_samples all[TIDE__REPLICAS_MAX];
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < out->count; i++) {
        all[i] = s->samples[i];
        err = tide__filter_deferred(s->head, s->refs[i], cut_ms, false, scratch, &s->samples[i]);
    }
    if (err == TIDE_OK)
        err = repeat_choice(s, cut_ms, sink);
    for (size_t i = 0; err == TIDE_OK && i < out->count; i++) {
        out->records[i].ref = s->refs[i];
        out->records[i].tail = next_tail(s, i, cut_ms);
        err = keep_deferred(s, s->refs[i], all[i], sink, scratch, arena, &out->records[i].kept);
    }
    return err;
}

enum tide_err tide_head_prepare_truncation(struct tide_head *head,
                                           const struct tide_head_run_sink *sink,
                                           struct tide_batch *scratch, struct tide_arena *arena,
                                           struct tide_head_truncated *series, uint64_t *samples)
{
    struct tide_head_remains *remains;
    struct series s;
    enum tide_err err;

    TIDE_ASSERT(tide_head_awaits_truncation(head, series->ref));
    *samples = 0;
    if (tide__replica_set(head->replicas, series->ref) == NULL)
        return TIDE_OK;
    series_init(&s, head, head->truncation->cut_ms);
    s.chooser.choice.caps_interval = sink->caps_interval;
    tide__head_lock_read(head); /* Keeps chunks from being mapped meanwhile. */
    err = series_read(&s, series->ref, scratch);
    tide__head_unlock(head);
    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < s.replicas.count; i++)
        *samples += s.samples[i].count;
    remains = tide_arena_new_array(
        arena, 1, sizeof(*remains) + s.replicas.count * sizeof(remains->records[0]));
    if (remains == NULL)
        return TIDE_ERR_NO_MEMORY;
    remains->count = s.replicas.count;
    series->remains = remains;
    err = prepare(&s, sink, scratch->arena, arena, remains);
    tide__chooser_deinit(&s.chooser);
    return err;
}

/* ---- Deletions ---- */

enum tide_err tide__mark_chosen(struct tide_head *head, uint32_t ref, struct tide_batch *batch,
                                struct tide__marked_samples *out)
{
    struct series s;
    enum tide_err err;

    series_init(&s, head, INT64_MIN);
    err = series_read(&s, ref, batch);
    if (err == TIDE_OK)
        err = series_choose(&s);
    out->count = s.replicas.count;
    for (size_t i = 0; err == TIDE_OK && i < out->count; i++) {
        out->refs[i] = s.refs[i];
        out->samples[i] = s.samples[i];
        out->is_chosen[i] =
            tide_arena_new_array(batch->arena, s.samples[i].count + 1, sizeof(bool));
        if (out->is_chosen[i] == NULL)
            err = TIDE_ERR_NO_MEMORY;
    }
    for (size_t i = 0; err == TIDE_OK && i < s.chooser.chosen_count; i++)
        out->is_chosen[s.chooser.chosen[i].replica][s.chooser.chosen[i].index] = true;
    tide__chooser_deinit(&s.chooser);
    return err;
}

/* ---- Exemplars ---- */

size_t tide_head_replicas(struct tide_head *head, uint32_t ref,
                          uint32_t out[TIDE_HEAD_REPLICAS_MAX])
{
    size_t count = 0;

    for (uint32_t next = tide__first_replica(head->replicas, ref); next != 0;
         next = tide__next_replica(head->replicas, next))
        out[count++] = tide__replica_id(head, next);
    return count;
}

/* Returns what tide_head_find_chosen() says of one time, for the record with this index. */
static bool is_chosen_at(const struct series *s, size_t record, int64_t ts_ms)
{
    const struct tide__tail *tail = tide__tail(s->head->replicas, s->refs[record]);
    const struct tide_series_samples *own = &s->samples[record];
    const struct tide__chosen *chosen = s->chooser.chosen;
    size_t at = 0, last;

    if (tail != NULL && ts_ms <= tail->last_ms)
        return true;
    if (s->chooser.chosen_count == 0)
        return false;
    last = s->chooser.chosen_count - 1;
    TIDE_SEARCH(at, last, mid, chosen[mid].ts_ms < ts_ms);
    return chosen[at].replica == record && chosen[at].index <= count_before(own, ts_ms);
}

static enum tide_err find_chosen_locked(struct series *s, uint32_t ref, uint32_t replica,
                                        const int64_t *times_ms, size_t count, bool *is_chosen)
{
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    enum tide_err err = batch.arena == NULL ? TIDE_ERR_NO_MEMORY : series_read(s, ref, &batch);

    if (err == TIDE_OK)
        err = series_choose(s);
    for (size_t record = 0; err == TIDE_OK && record < s->replicas.count; record++) {
        if (tide__replica_id(s->head, s->refs[record]) != replica)
            continue;
        for (size_t i = 0; i < count; i++)
            is_chosen[i] = is_chosen_at(s, record, times_ms[i]);
    }
    tide_arena_free(batch.arena);
    return err;
}

enum tide_err tide_head_find_chosen(struct tide_head *head, struct tide_hash128 identity,
                                    struct tide_labels labels, uint32_t replica,
                                    const int64_t *times_ms, size_t count, bool *is_chosen)
{
    struct tide_index *index;
    struct series s;
    uint32_t ref = 0;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < count; i++)
        is_chosen[i] = true;
    series_init(&s, head, INT64_MIN);
    tide__head_lock_read(head);
    index = tide__index_hold(head);
    if (tide_index_find(index, identity, labels, &ref) == TIDE_OK &&
        tide__replica_set(head->replicas, ref) != NULL)
        err = find_chosen_locked(&s, ref, replica, times_ms, count, is_chosen);
    tide__head_unlock(head);
    tide_index_unref(index);
    tide__chooser_deinit(&s.chooser);
    return err;
}
