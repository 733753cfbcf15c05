/* Compares the samples of a push with those that blocks have for their times, before the leader
 * logs it: docs/design/flushed-times.md. */
#include "ingest_private.h"
#include "pairs/flushed_gaps_private.h"
#include "stored_samples_private.h"

#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/format.h"
#include "tide/base/integer.h"
#include "tide/base/search.h"
#include "tide/model/push_filter.h"
#include "tide/signal/consistency.h"

/* Under memory pressure, flushes follow each other within seconds, and senders are behind them. */
#define KNOWN_SERIES_MS 120000
/* One read covers at most so much time, which bounds its memory. */
#define RUN_MS_MAX INT64_C(86400000)
/* The lock of the head is held for so many series at a time. */
#define SLICE_SERIES 256u

/* ---- Series that need no look ---- */

void tide__known_series_note(struct tenant *tenant, const struct tide_flush_commit *commit)
{
    struct known_series *known = &tenant->known;
    const uint32_t ref_end = tide_head_ref_count(tenant->head);
    const int64_t now_ms = tide_clock_mono_ms();

    pthread_mutex_lock(&known->lock);
    if (tenant->deferred != NULL) { /* A late sample stays as the newest one of its series. */
        known->ref_end = 0;
    } else if (known->ref_end == 0 || known->surprises != commit->surprises ||
               now_ms - known->noted_ms >= KNOWN_SERIES_MS) {
        known->ref_end = ref_end;
        known->since_ms = commit->flushed_before_ms;
        known->surprises = commit->surprises;
        known->noted_ms = now_ms;
    }
    pthread_mutex_unlock(&known->lock);
}

/* An idle series that gets an old sample has that as its newest one in the head. */
static void forget_known_series(struct tenant *tenant)
{
    pthread_mutex_lock(&tenant->known.lock);
    tenant->known.ref_end = 0;
    pthread_mutex_unlock(&tenant->known.lock);
}

/* ---- The items of a push ---- */

/* The samples and then the histograms of a push are its items. */
struct comparing {
    struct tide_comparison *request;
    const struct ingest *ingest;
    struct tenant *tenant; /* NULL: it has no head. */
    uint32_t known_ref_end;
    int64_t known_since_ms;
    struct tide_push push;
    uint32_t item_count;
    uint32_t *head_refs;  /* For each new series, its reference in the head, or TIDE_PUSH_NEW. */
    struct tide_buf runs; /* struct run */
    struct tide_batch head_batch;

    /* These have one element for each item. */
    bool *is_omitted;
    bool *conflicts;    /* An omitted item is no duplicate. */
    int64_t *revisions; /* NULL, unless the items get some. Until then, the highest stored one. */
};

/* Consecutive items of one series and one replica, which are looked up together. */
struct run {
    struct comparing *c;
    uint32_t first, end;
    uint32_t head_ref; /* TIDE_PUSH_NEW: the head does not have the series. */
    struct tide_head_past past;
    bool is_counter;
    int64_t min_ms, max_ms;
};

static uint32_t ref_of(const struct tide_push *push, uint32_t item)
{
    return item < push->sample_count ? push->refs[item]
                                     : push->histogram_refs[item - push->sample_count];
}

static int64_t time_of(const struct tide_push *push, uint32_t item)
{
    return item < push->sample_count ? push->times_ms[item]
                                     : push->histogram_times_ms[item - push->sample_count];
}

struct sample {
    double value;
    const struct tide_histogram *histogram; /* NULL: it is a float. */
    int64_t revision;
};

static enum tide_err item_get(const struct comparing *c, uint32_t item, struct tide_histogram *room,
                              struct sample *out)
{
    const struct tide_push *push = &c->push;
    struct tide_reader reader;

    if (item < push->sample_count) {
        *out = (struct sample){.value = tide_value(push->bits[item])};
        return TIDE_OK;
    }
    reader = tide_reader(push->histograms[item - push->sample_count]);
    *out = (struct sample){.histogram = room};
    return tide_histogram_decode(&reader, c->request->arena, room);
}

/* Returns false if there is no sample at that time. */
static bool sample_at(const struct tide_series_samples *samples, int64_t ts_ms, struct sample *out)
{
    const size_t at = tide_search_times(samples->times_ms, samples->count, ts_ms);

    if (at >= samples->count || samples->times_ms[at] != ts_ms)
        return false;
    *out = (struct sample){
        samples->values[at], samples->histograms == NULL ? NULL : samples->histograms[at],
        samples->starts_ms == NULL ? 0 : tide_sample_revision(samples->starts_ms[at])};
    return true;
}

/* Prometheus sends -0 as 0, but its blocks have -0. So an import must take them for equal. */
static bool are_equal(struct sample a, struct sample b)
{
    if (a.histogram != NULL || b.histogram != NULL)
        return a.histogram != NULL && b.histogram != NULL &&
               tide_histogram_eq(a.histogram, b.histogram);
    return a.value == b.value || tide_value_bits(a.value) == tide_value_bits(b.value);
}

/* ---- Verdicts ---- */

static bool fills_gap(const struct run *run, uint32_t item, struct sample sample,
                      const struct tide_series_samples *stored)
{
    const struct tide_push *push = &run->c->push;
    const uint32_t other = item + 1 < run->end ? item + 1 : item > run->first ? item - 1 : item;
    const int64_t ts_ms = time_of(push, item), other_ms = time_of(push, other);
    const struct tide_histogram *h = sample.histogram;

    return tide__fills_gap(
        stored,
        &(struct tide__late_sample){
            .ts_ms = ts_ms,
            .value = h != NULL ? h->count : sample.value,
            .is_stale = h != NULL ? tide_histogram_is_stale(h) : tide_value_is_stale(sample.value),
            .is_counter = h != NULL || run->is_counter,
            .distance_ms = other_ms > ts_ms ? other_ms - ts_ms : ts_ms - other_ms});
}

/* `unflushed` has the samples of the head, which may have replaced those of the blocks. */
static void compare_values(struct comparing *c, uint32_t item, struct sample sample,
                           const struct tide_series_samples *stored,
                           const struct tide_series_samples *unflushed)
{
    const int64_t ts_ms = time_of(&c->push, item);
    struct sample visible, in_head;

    if (!sample_at(stored, ts_ms, &visible))
        return;
    if (sample_at(unflushed, ts_ms, &in_head) && in_head.revision > visible.revision)
        visible = in_head;
    c->conflicts[item] = !are_equal(sample, visible);
    c->is_omitted[item] = !c->conflicts[item] || !c->push.replaces;
    if (c->revisions != NULL)
        c->revisions[item] = visible.revision;
}

static enum tide_err read_unflushed(const struct run *run, struct tide_series_samples *out)
{
    struct comparing *c = run->c;
    enum tide_err err;

    *out = (struct tide_series_samples){};
    if (run->head_ref == TIDE_PUSH_NEW || run->past.is_idle)
        return TIDE_OK;
    err = tide_head_read_range(c->tenant->head, &run->head_ref, 1, run->min_ms, run->max_ms,
                               &c->head_batch);
    if (err == TIDE_OK)
        *out = c->head_batch.series[0];
    return err;
}

/* Implements tide__lookups.found. */
static enum tide_err compare_run(void *context, const struct tide_series_samples *stored)
{
    const struct run *run = context;
    struct comparing *c = run->c;
    const bool chooses = run->past.is_pair && !c->push.replaces;
    struct tide_series_samples unflushed;
    enum tide_err err = chooses ? TIDE_OK : read_unflushed(run, &unflushed);

    for (uint32_t item = run->first; err == TIDE_OK && item < run->end; item++) {
        struct tide_histogram histogram;
        struct sample sample;

        err = item_get(c, item, &histogram, &sample);
        if (err == TIDE_OK && chooses)
            c->is_omitted[item] = !fills_gap(run, item, sample, stored);
        else if (err == TIDE_OK)
            compare_values(c, item, sample, stored, &unflushed);
    }
    return err;
}

/* ---- Runs ---- */

/* Sets run->head_ref and run->past. Returns false if applying will reject the reference. */
static bool find_series(const struct comparing *c, struct run *run)
{
    const uint32_t ref = ref_of(&c->push, run->first);
    const bool has_labels = (ref & TIDE_PUSH_NEW) != 0;

    if (c->tenant != NULL)
        run->head_ref = has_labels ? c->head_refs[ref & ~TIDE_PUSH_NEW] : ref - c->tenant->ref_base;
    if (run->head_ref < TIDE_PUSH_NEW && tide_head_past(c->tenant->head, run->head_ref, &run->past))
        return true;
    run->head_ref = TIDE_PUSH_NEW;
    return has_labels;
}

static bool is_flushed(const struct comparing *c, int64_t ts_ms)
{
    return ts_ms < c->request->flushed_before_ms && ts_ms >= -TIDE__HA_SERIES_TIME_MS_MAX;
}

/* Takes the run that begins at *item, and ends at `end` at the latest. */
static struct run next_run(struct comparing *c, uint32_t *item, uint32_t end)
{
    const struct tide_push *push = &c->push;
    const int64_t first_ms = time_of(push, *item);
    struct run run = {
        .c = c, .first = *item, .head_ref = TIDE_PUSH_NEW, .min_ms = first_ms, .max_ms = first_ms};

    for (; *item < end && ref_of(push, *item) == ref_of(push, run.first); ++*item) {
        const int64_t ts_ms = time_of(push, *item);

        if (!is_flushed(c, ts_ms) || ts_ms - run.min_ms > RUN_MS_MAX ||
            run.max_ms - ts_ms > RUN_MS_MAX)
            break;
        run.min_ms = tide_min_i64(run.min_ms, ts_ms);
        run.max_ms = tide_max_i64(run.max_ms, ts_ms);
    }
    run.end = *item;
    return run;
}

/* Adds the runs among some items that blocks may have samples for. */
static void add_runs(struct comparing *c, uint32_t item, uint32_t end, bool has_replica)
{
    while (item < end) {
        struct run run;

        if (!is_flushed(c, time_of(&c->push, item))) {
            item++;
            continue;
        }
        run = next_run(c, &item, end);
        if (!find_series(c, &run) ||
            (run.head_ref < c->known_ref_end && run.min_ms >= c->known_since_ms &&
             run.min_ms > run.past.newest_ms))
            continue;
        run.past.is_pair |= has_replica;
        tide_buf_add(&c->runs, &run, sizeof(run));
    }
}

static enum tide_err find_runs(struct comparing *c)
{
    const struct tide_push *push = &c->push;
    struct tide_push_ha_replica replica = {};

    for (uint32_t i = 0; c->tenant != NULL && i < push->series_count; i += SLICE_SERIES)
        tide_head_find_all(c->tenant->head, &push->series[i],
                           tide_min_u64(push->series_count - i, SLICE_SERIES), &c->head_refs[i]);
    for (uint32_t i = 0; i <= push->ha_replica_count; i++) {
        const struct tide_push_ha_replica next =
            i < push->ha_replica_count
                ? push->ha_replicas[i]
                : (struct tide_push_ha_replica){.first_sample = push->sample_count,
                                                .first_histogram = push->histogram_count};

        add_runs(c, replica.first_sample, next.first_sample, replica.replica.len > 0);
        add_runs(c, push->sample_count + replica.first_histogram,
                 push->sample_count + next.first_histogram, replica.replica.len > 0);
        replica = next;
    }
    return tide_buf_ok(&c->runs);
}

/* Errors: TIDE_ERR_NOT_FOUND, the series has just left the head; TIDE_ERR_NO_MEMORY. */
static enum tide_err lookup_of(const struct comparing *c, struct run *run, struct tide__lookup *out)
{
    const uint32_t ref = ref_of(&c->push, run->first);
    const int64_t margin_ms = run->past.is_pair ? tide__gap_context_ms(run->past.is_frequent) : 0;
    struct tide_push_series series;

    if ((ref & TIDE_PUSH_NEW) != 0) {
        series = c->push.series[ref & ~TIDE_PUSH_NEW];
    } else {
        const enum tide_err err =
            tide_head_labels(c->tenant->head, run->head_ref, c->request->arena, &series.labels);

        if (err != TIDE_OK)
            return err;
        series.identity =
            tide_labels_identity(c->push.tenant, series.labels, c->ingest->identity_seed);
    }
    *out = (struct tide__lookup){
        .series = {tide_labels_get(series.labels, TIDE_SLICE(TIDE_LABEL_METRIC)),
                   tide_identity_key(series.identity), series.labels},
        .identity = series.identity,
        .min_ms = run->min_ms - margin_ms,
        .max_ms = run->max_ms + margin_ms,
        .context = run};
    run->is_counter = tide_metric_is_counter(out->series.metric);
    return TIDE_OK;
}

static enum tide_err compare_runs(struct comparing *c)
{
    struct run *runs = (struct run *)(void *)c->runs.ptr;
    const size_t count = c->runs.len / sizeof(*runs);
    struct tide__lookups lookups = {
        .blocks = c->ingest->blocks,
        .tenant = c->push.tenant,
        .shard = c->request->shard,
        .identity_seed = c->ingest->identity_seed,
        .list = tide_arena_new_array(c->request->arena, count, sizeof(*lookups.list)),
        .arena = c->request->arena,
        .found = compare_run};
    enum tide_err err = lookups.list == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        err = lookup_of(c, &runs[i], &lookups.list[lookups.count]);
        lookups.count += err == TIDE_OK;
        if (err == TIDE_ERR_NOT_FOUND)
            err = TIDE_OK;
    }
    if (err == TIDE_OK && lookups.count > 0) {
        TIDE_CODE_PROBE("flushed times: samples are compared with blocks");
        err = tide__look_up(&lookups);
    }
    for (size_t i = 0; i < count; i++)
        if (runs[i].past.is_idle && !runs[i].past.is_pair &&
            runs[i].min_ms < runs[i].past.newest_ms - 1000)
            forget_known_series(c->tenant);
    return err;
}

/* ---- The rest of the push ---- */

/* Gives each item a revision above the stored one. It follows the clock where it can, so that the
 * replay of an archive finds the order of replacements that were never flushed. */
static void add_revisions(struct comparing *c)
{
    const int64_t clock_ms = tide_max_i64(c->push.now_ms, 1);

    for (uint32_t i = 0; i < c->item_count; i++)
        c->revisions[i] =
            TIDE_REVISION_BASE +
            tide_min_i64(tide_max_i64(c->revisions[i] + 1, clock_ms), TIDE_REVISION_MAX);
    c->push.starts_ms = c->revisions;
    c->push.histogram_starts_ms = c->revisions + c->push.sample_count;
}

static enum tide_err make_rest(struct comparing *c)
{
    struct tide_comparison *request = c->request;
    uint8_t kind = request->push.ptr[0];
    enum tide_err err;

    request->omitted =
        tide_arena_new_array(request->arena, c->item_count, sizeof(*request->omitted));
    if (request->omitted == NULL)
        return TIDE_ERR_NO_MEMORY;
    request->series_count = c->push.series_count;
    for (uint32_t i = 0; i < c->item_count; i++)
        if (c->is_omitted[i])
            request->omitted[request->omitted_count++] = (struct tide_push_reject){
                i, c->conflicts[i] ? TIDE_ERR_DUPLICATE_TIMESTAMP : TIDE_OK};
    if (c->revisions != NULL)
        add_revisions(c);
    if (kind == TIDE_PUSH_HA_KEPT && c->runs.len > 0 && tide_format() >= TIDE_FORMAT_0_5)
        kind = TIDE_PUSH_HA_COMPARED;
    if (request->omitted_count == 0 && c->revisions == NULL && kind == request->push.ptr[0])
        return TIDE_OK;
    err = tide_push_filter(&c->push, kind, (struct tide_push_omissions){.items = c->is_omitted},
                           &request->rest);
    request->is_empty = err == TIDE_END;
    return request->is_empty ? TIDE_OK : err;
}

/* ---- The operations ---- */

static bool peek_oldest(struct tide_slice push, int64_t *oldest_ms)
{
    switch (push.ptr[0]) {
    case TIDE_PUSH_REPLACES:
        *oldest_ms = tide_format() >= TIDE_FORMAT_0_5 ? INT64_MIN : INT64_MAX;
        return true;
    case TIDE_PUSH_SAMPLES:
    case TIDE_PUSH_RULE_RESULTS:
    case TIDE_PUSH_SCRAPED:
    case TIDE_PUSH_HA_KEPT:
        return tide_push_peek_oldest(push, oldest_ms);
    default: /* Among samples that raise others, the larger one wins in blocks, too. */
        *oldest_ms = INT64_MAX;
        return true;
    }
}

static enum tide_err prepare(struct comparing *c)
{
    struct tide_arena *arena = c->request->arena;
    const bool gets_revisions = c->push.replaces && !c->request->is_replayed;

    c->item_count = c->push.sample_count + c->push.histogram_count;
    c->head_refs = tide_arena_new_array(arena, c->push.series_count, sizeof(*c->head_refs));
    c->is_omitted = tide_arena_new_array(arena, c->item_count, sizeof(*c->is_omitted));
    c->conflicts = tide_arena_new_array(arena, c->item_count, sizeof(*c->conflicts));
    c->revisions =
        gets_revisions ? tide_arena_new_array(arena, c->item_count, sizeof(*c->revisions)) : NULL;
    c->head_batch.arena = tide_arena_new(0);
    if (c->head_refs == NULL || c->is_omitted == NULL || c->conflicts == NULL ||
        (gets_revisions && c->revisions == NULL) || c->head_batch.arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (c->tenant != NULL) {
        pthread_mutex_lock(&c->tenant->known.lock);
        if (c->tenant->known.surprises == c->request->surprises)
            c->known_ref_end = c->tenant->known.ref_end;
        c->known_since_ms = c->tenant->known.since_ms;
        pthread_mutex_unlock(&c->tenant->known.lock);
    }
    return TIDE_OK;
}

static enum tide_err compare(void *context, struct tide_comparison *request)
{
    const struct tide_read_consistency any = {.consistency = TIDE_CONSISTENCY_ANY};
    const struct tide_query_limits limits = {.read_consistency = &any};
    struct comparing c = {.request = request, .ingest = context};
    struct tide_pinned pinned;
    enum tide_err err = tide_push_decode(request->push, request->arena, &c.push);

    /* A replayed sample that replaces others has its revision already. */
    if (err != TIDE_OK || (c.push.replaces && request->is_replayed))
        return err;
    err = tide_ingester_pin(c.ingest->ingester,
                            &(struct tide_pin_request){.signal = TIDE_SIGNAL_METRICS,
                                                       .tenant = c.push.tenant,
                                                       .shards = &request->shard,
                                                       .shard_count = 1},
                            &limits, &pinned, NULL);
    if (err != TIDE_OK)
        return err == TIDE_ERR_NO_MEMORY ? err : TIDE_ERR_NOT_LEADER;
    c.tenant = pinned.count == 0 ? NULL : tide_pinned_head(&pinned, 0);
    err = prepare(&c);
    if (err == TIDE_OK && c.ingest->blocks != NULL)
        err = find_runs(&c);
    if (err == TIDE_OK)
        err = compare_runs(&c);
    tide_pinned_release(&pinned);
    if (err == TIDE_OK)
        err = make_rest(&c);
    tide_buf_deinit(&c.runs);
    tide_arena_free(c.head_batch.arena);
    return err;
}

const struct tide_comparison_ops tide__comparison_ops = {
    .peek_oldest = peek_oldest,
    .compare = compare,
};
