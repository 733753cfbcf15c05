/* Appends the samples of HA replicas, each to the record of its replica. Nothing is chosen here. */
#include "head_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"

/* Samples whose memory is prefetched together. */
#define GROUP_SAMPLES 64u

/* ---- Replica records ---- */

static size_t count_colons(struct tide_slice name)
{
    size_t colons = 0;

    for (size_t i = 0; i < name.len; i++)
        colons += name.ptr[i] == ':';
    return colons;
}

static bool has_label(const struct tide_index *index, uint32_t ref, const char *name)
{
    return tide_index_label(index, ref, tide_slice_str(name)).len > 0;
}

/* Returns whether a series is the result of a rule, by the conventions of Prometheus. A scraped
 * series has a job and an instance, and a rule's name has the form level:metric:operations. Some
 * exporters have one colon in their names. */
static bool is_rule_result(const struct tide_index *index, uint32_t ref, struct tide_slice name)
{
    const size_t colons = count_colons(name);

    if (colons >= 2 || tide_slice_eq(name, TIDE_SLICE("ALERTS")) ||
        tide_slice_eq(name, TIDE_SLICE("ALERTS_FOR_STATE")))
        return true;
    return !has_label(index, ref, "instance") && (colons == 1 || !has_label(index, ref, "job"));
}

static uint32_t traits_of(struct tide_head *head, uint32_t ref)
{
    const struct tide_index *index = tide__head_index(head);
    const struct tide_slice name = tide_index_label(index, ref, TIDE_SLICE(TIDE_LABEL_METRIC));
    uint32_t traits = 0;

    if (tide_metric_is_counter(name))
        traits |= TIDE__TRAIT_COUNTER;
    if (tide_slice_eq(name, TIDE_SLICE("up")) ||
        tide_slice_eq(name, TIDE_SLICE("scrape_samples_scraped")) ||
        tide_slice_eq(name, TIDE_SLICE("scrape_samples_post_metric_relabeling")))
        traits |= TIDE__TRAIT_UP;
    /* The buckets of a histogram must never stay with different replicas. */
    if (is_rule_result(index, ref, name) && !has_label(index, ref, "le"))
        traits |= TIDE__TRAIT_STICKY;
    return traits;
}

enum tide_err tide__head_reserve_ref(struct tide_head *head, uint32_t *ref)
{
    const enum tide_err err = tide_index_reserve(tide__head_index(head), ref);

    tide__index_changed(head);
    return err == TIDE_OK ? tide__zone_begin(&head->zones, *ref) : err;
}

enum tide_err tide__replica_record_add(struct tide_head *head, uint32_t series, uint32_t id,
                                       uint32_t *ref)
{
    enum tide_err err;

    if (tide__replicas_count(head->replicas, series) == TIDE_HEAD_REPLICAS_MAX)
        return TIDE_ERR_LIMIT;
    err = tide__head_reserve_ref(head, ref);
    if (err == TIDE_OK)
        err = tide__head_record_add(head, *ref);
    if (err == TIDE_OK)
        err = tide__replicas_add(&head->replicas, series, traits_of(head, series), id, *ref);
    if (err != TIDE_OK)
        return err;
    tide__record(&head->records, *ref)->open.owner |= TIDE__IS_REPLICA;
    tide__record(&head->records, series)->open.owner |= TIDE__HAS_REPLICAS;
    return TIDE_OK;
}

/* Returns the record of a replica in a series, or 0 if it has none. */
static uint32_t find_record(const struct tide__replica_table *table, uint32_t series, uint32_t id)
{
    uint32_t ref = tide__first_replica(table, series);

    while (ref != 0) {
        const struct tide__replica *replica = tide__replica(table, ref);

        if (replica->id == id)
            break;
        ref = replica->next;
    }
    return ref;
}

/* ---- One sample ---- */

static enum tide_err append_float(struct tide_head *head, uint32_t ref, struct tide__record *r,
                                  const struct tide__journal_entry *sample, enum tide_err *why)
{
    enum tide__outcome outcome = TIDE__CONFLICT;
    bool has_histogram = false;
    enum tide_err err = TIDE_OK;

    if (r->open.owner & TIDE__HISTOGRAMS)
        err = tide__histogram_exists(head, ref, sample->ts_ms, &has_histogram);
    if (err == TIDE_OK && !has_histogram)
        err = tide__sample_append(head, ref, r, sample->ts_ms, sample->bits, &outcome);
    /* Prometheus sends -0 as 0, but its blocks have -0, so an import would conflict with it. */
    if (err == TIDE_OK && !has_histogram && outcome == TIDE__CONFLICT &&
        tide_value(sample->bits) == 0)
        err = tide__sample_append(head, ref, r, sample->ts_ms,
                                  tide_value_bits(-tide_value(sample->bits)), &outcome);
    if (err != TIDE_OK)
        return err;
    *why = outcome == TIDE__DUPLICATE  ? TIDE_ERR_EXISTS
           : outcome == TIDE__CONFLICT ? TIDE_ERR_DUPLICATE_TIMESTAMP
           : outcome == TIDE__FULL     ? TIDE_ERR_LIMIT
                                       : TIDE_OK;
    if (*why != TIDE_OK)
        return TIDE_OK;
    tide__journals_add(head, sample, NULL);
    tide__head_track_sample(head, sample->ts_ms);
    return tide__start_store(head, ref, r, sample->ts_ms, sample->start_ms);
}

enum tide_err tide__replica_append(struct tide_head *head, const struct tide__journal_entry *sample,
                                   const uint8_t *histogram, enum tide_err *why)
{
    struct tide__record *r = tide__record(&head->records, sample->ref);
    const uint32_t series = tide__replica(head->replicas, sample->ref)->series;

    TIDE_ASSERT(r->generation == head->generation);
    tide__zone_extend(tide__zone_of(&head->zones, series), sample->ts_ms);
    if (histogram == NULL)
        return append_float(head, sample->ref, r, sample, why);
    return tide__histogram_take(head, r, sample, histogram, why);
}

/* ---- What a stored sample changes ---- */

/* One call of tide_head_append_replica(). */
struct appending {
    struct tide_head *head;
    struct tide_head_replica_samples *samples;
    struct tide_head_time_range time_range;
    /* Times whose choice may have changed, and which are not marked yet. Empty if min > max. */
    int64_t changed_min_ms, changed_max_ms;
};

static void mark_changed(struct appending *a)
{
    if (a->changed_min_ms <= a->changed_max_ms)
        tide_changes_mark(&a->head->changes, a->changed_min_ms, a->changed_max_ms);
    a->changed_min_ms = INT64_MAX;
    a->changed_max_ms = INT64_MIN;
}

/* Returns the last time whose choice a new sample may change. */
static int64_t changed_until(uint32_t traits, bool is_slow, int64_t ts_ms)
{
    if (traits & TIDE__TRAIT_STICKY)
        return INT64_MAX;
    return ts_ms + (is_slow ? TIDE__SLOW_MARGIN_MS : TIDE__MARGIN_MS_MAX);
}

/* Returns the first such time. */
static int64_t changed_from(bool is_slow, int64_t ts_ms)
{
    return ts_ms -
           TIDE__CONTEXT_SAMPLES * (is_slow ? TIDE_HEAD_INTERVAL_MS_MAX : TIDE__INTERVAL_MS_MAX);
}

void tide__mark_choice_changed(struct tide_head *head, const uint32_t *refs,
                               const int64_t *times_ms, size_t count)
{
    for (size_t i = 0; head->replicas != NULL && i < count; i++) {
        const struct tide__replica_set *set = tide__replica_set(head->replicas, refs[i]);
        const bool is_slow = set != NULL && tide__may_be_slow(head->replicas, refs[i]);

        if (set != NULL && times_ms[i] >= -TIDE_HEAD_TIME_MS_MAX &&
            times_ms[i] <= TIDE_HEAD_TIME_MS_MAX)
            tide_changes_mark(&head->changes, changed_from(is_slow, times_ms[i]),
                              changed_until(set->traits, is_slow, times_ms[i]));
    }
}

/* Notes the times whose choice a new sample may change, for the results cache. They begin at the
 * third sample before it. last_ms is the time of the newest one before; INT64_MIN: none. */
static void note_changed(struct appending *a, const struct tide__replica *replica, int64_t ts_ms,
                         int64_t last_ms)
{
    const uint32_t traits = tide__replica_set(a->head->replicas, replica->series)->traits;
    const bool is_slow = replica->distances_s[0] == 0 ||
                         replica->distances_s[0] > TIDE__INTERVAL_MS_MAX / 1000 ||
                         (last_ms < ts_ms && last_ms < ts_ms - TIDE__INTERVAL_MS_MAX);
    const int64_t max_ms = changed_until(traits, is_slow, ts_ms);
    int64_t min_ms = changed_from(is_slow, ts_ms);

    if (last_ms < ts_ms && last_ms > min_ms && replica->distances_s[1] > 0) {
        const int64_t earlier_ms =
            INT64_C(1000) * (replica->distances_s[0] + replica->distances_s[1]);

        min_ms = tide_max_i64(min_ms, last_ms - earlier_ms);
    } else if (last_ms < ts_ms && (last_ms == INT64_MIN || last_ms > min_ms)) {
        /* Most of these are new series, which change nothing before their beginning. That takes a
         * walk through all chunks, so it is left out if the series is known to begin earlier. */
        struct tide_head_extent extent;

        tide__series_extent(a->head, replica->series, &extent);
        min_ms = tide_max_i64(min_ms, extent.first_ms);
    }
    if (min_ms > a->changed_max_ms || max_ms < a->changed_min_ms)
        mark_changed(a);
    a->changed_min_ms = tide_min_i64(a->changed_min_ms, min_ms);
    a->changed_max_ms = tide_max_i64(a->changed_max_ms, max_ms);
}

/* Returns whether a stored sample counts as usage. Whether it is chosen is not known yet, so one
 * sample counts for each interval: the first that arrives when the next one is due. */
static bool counts_as_usage(struct tide__replica_set *set, const struct tide__replica *replica,
                            bool is_alone, int64_t ts_ms, int64_t distance_ms)
{
    int64_t interval_ms = tide_min_i64(distance_ms, TIDE__INTERVAL_MS_MAX), slack_ms;

    if (distance_ms == 0) {
        if (!is_alone && ts_ms - TIDE__INTERVAL_MS_MAX < set->due_ms)
            return false;
        set->due_ms = tide_max_i64(set->due_ms, ts_ms);
        return true;
    }
    if (replica->distances_s[0] > 0) /* This distance may be a gap. */
        interval_ms = tide_min_i64(interval_ms, INT64_C(1000) * replica->distances_s[0]);
    slack_ms = interval_ms / 8;
    if (!is_alone && ts_ms + slack_ms < set->due_ms)
        return false;
    /* The due time keeps its phase, or each change of the first replica would skip a sample. */
    if (is_alone || ts_ms - interval_ms + slack_ms >= set->due_ms)
        set->due_ms = ts_ms;
    set->due_ms += interval_ms;
    return true;
}

static void note_distance(struct tide__replica *replica, int64_t distance_ms)
{
    replica->distances_s[1] = replica->distances_s[0];
    replica->distances_s[0] = (uint16_t)tide_min_i64((distance_ms + 999) / 1000, UINT16_MAX);
}

/* newest_ms is that of the record before it got the sample; INT64_MIN: it had none. */
static enum tide_err note_deferred(struct appending *a, uint32_t ref, int64_t ts_ms,
                                   int64_t newest_ms)
{
    struct tide__replica_table *table = a->head->replicas;
    struct tide__deferred_times *times = NULL;
    const enum tide_err err = tide__deferred_times_begin(table, ref, newest_ms + 1, &times);

    TIDE_CODE_PROBE("head: a sample of an HA replica arrives while its time is flushed");
    if (err != TIDE_OK || ts_ms >= times->from_ms)
        return err;
    a->samples->late_count++;
    return tide__deferred_times_add_late(table, times, ts_ms);
}

/* Does all that follows from a stored sample, and sets *why to whether it counts as usage. */
static enum tide_err note_stored(struct appending *a, uint32_t ref, int64_t ts_ms,
                                 int64_t newest_ms, enum tide_err *why)
{
    const struct tide__replica_table *table = a->head->replicas;
    struct tide__replica *replica = tide__replica(table, ref);
    struct tide__replica_set *set = tide__replica_set(table, replica->series);
    const struct tide__tail *tail = newest_ms == INT64_MIN ? tide__tail(table, ref) : NULL;
    const int64_t last_ms = tail != NULL ? tail->last_ms : newest_ms;
    const int64_t distance_ms =
        last_ms != INT64_MIN && last_ms < ts_ms ? tide__distance(last_ms, ts_ms) : 0;
    const bool is_alone = set->first == ref && replica->next == 0;

    note_changed(a, replica, ts_ms, last_ms);
    if (!counts_as_usage(set, replica, is_alone, ts_ms, distance_ms))
        *why = TIDE_ERR_EXISTS;

    if (distance_ms > 0)
        note_distance(replica, distance_ms);
    return ts_ms < a->samples->sealed_ms ? note_deferred(a, ref, ts_ms, newest_ms) : TIDE_OK;
}

/* ---- Many samples ---- */

/* Appends sample i. ref is its replica record, or 0 if that has not been found before. */
static enum tide_err append_one(struct appending *a, size_t i, uint32_t ref)
{
    struct tide_head *head = a->head;
    const struct tide_head_replica_samples *s = a->samples;
    const uint8_t *histogram = s->histograms == NULL ? NULL : s->histograms[i].ptr;
    struct tide__journal_entry sample = {.ts_ms = s->times_ms[i]};
    enum tide_err *why = &s->whys[i];
    int64_t newest_ms = INT64_MIN;
    enum tide_err err = TIDE_OK;

    *why = ref != 0 || tide_head_contains(head, s->refs[i])
               ? tide_head_time_range_check(&a->time_range, sample.ts_ms)
               : TIDE_ERR_NOT_FOUND;
    if (*why != TIDE_OK)
        return TIDE_OK;
    if (ref == 0) /* An earlier sample of the group may have added it. */
        ref = find_record(head->replicas, s->refs[i], s->replica);
    if (ref == 0) {
        TIDE_ASSERT(!tide_head_awaits_truncation(head, s->refs[i]));
        err = tide__replica_record_add(head, s->refs[i], s->replica, &ref);
    }
    if (err == TIDE_ERR_LIMIT) {
        const bool is_full =
            tide__replicas_count(head->replicas, s->refs[i]) == TIDE_HEAD_REPLICAS_MAX;

        *why = is_full ? TIDE_ERR_UNSUPPORTED : err;
        return TIDE_OK;
    }
    if (err != TIDE_OK)
        return err;

    sample.ref = ref;
    sample.start_ms = s->starts_ms == NULL ? 0 : s->starts_ms[i];
    if (histogram == NULL)
        sample.bits = s->bits[i];
    else
        sample.histogram_bytes = (uint32_t)s->histograms[i].len;
    (void)tide__newest_ms(head, ref, tide__record(&head->records, ref), &newest_ms);
    err = tide__replica_append(head, &sample, histogram, why);
    if (err != TIDE_OK || *why != TIDE_OK)
        return err;
    return note_stored(a, ref, sample.ts_ms, newest_ms, why);
}

/* Finds the records of a group of samples in passes, so that their cache misses overlap. */
static void find_records(const struct appending *a, size_t first, size_t count, uint32_t *refs)
{
    const struct tide_head *head = a->head;
    const struct tide__replica_table *table = head->replicas;
    const uint32_t *series = a->samples->refs + first;

    for (size_t i = 0; table != NULL && i < count; i++)
        __builtin_prefetch(
            tide_sparse_find(&table->sets, series[i], sizeof(struct tide__replica_set)), 1);
    for (size_t i = 0; i < count; i++) {
        refs[i] = find_record(table, series[i], a->samples->replica);
        __builtin_prefetch(tide__record(&head->records, refs[i]), 1);
    }
}

static enum tide_err append_slice(struct appending *a, size_t first, size_t end)
{
    uint32_t refs[GROUP_SAMPLES];
    enum tide_err err = TIDE_OK;

    for (size_t i = first; i < end && err == TIDE_OK; i++) {
        const size_t at = (i - first) % GROUP_SAMPLES;

        if (at == 0)
            find_records(a, i, end - i < GROUP_SAMPLES ? end - i : GROUP_SAMPLES, refs);
        if (a->samples->whys[i] == TIDE_OK)
            err = append_one(a, i, refs[at]);
    }
    mark_changed(a);
    return err;
}

enum tide_err tide_head_append_replica(struct tide_head *head,
                                       struct tide_head_replica_samples *samples,
                                       const struct tide_head_time_range *time_range)
{
    struct appending a = {.head = head,
                          .samples = samples,
                          .time_range = tide__head_time_range(time_range),
                          .changed_min_ms = INT64_MAX,
                          .changed_max_ms = INT64_MIN};
    const size_t count = samples->count;
    /* A float costs less than a histogram, but several times what it does without a replica. */
    const size_t slice = tide_knobs.head_append_slice_histograms;
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(samples->replica != 0);
    for (size_t first = 0; first < count && err == TIDE_OK; first += slice) {
        tide__head_lock_write(head);
        err = append_slice(&a, first, count - first < slice ? count : first + slice);
        tide__head_unlock(head);
    }
    return err;
}

void tide_head_unseal(struct tide_head *head)
{
    tide__head_lock_write(head);
    tide__deferred_times_clear(head->replicas);
    tide__head_unlock(head);
}
