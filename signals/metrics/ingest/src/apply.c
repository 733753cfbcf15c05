/* Applies a push to the head of its tenant. */
#include "ingest_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/model/push_compression.h"

/* Rules wait at least this long for a scraper, even if it has died. */
#define SCRAPE_AWAITED_MS 4000

TIDE_COUNTER(applied_samples, "tide_ingester_samples_applied_total", "",
             "Samples applied from the Raft log, including duplicate and rejected ones.");

TIDE_COUNTER(applied_rejects, "tide_ingester_samples_refused_total", "",
             "Samples rejected when applied: duplicate timestamp with another value, too old, or "
             "over a limit.");

TIDE_COUNTER(dropped_metadata, "tide_ingester_metadata_dropped_total", "",
             "Metadata records that were dropped: too many metrics, or a name that is too long.");

/* 2100-01-01. Later timestamps have a wrong unit, whatever the clock shows. */
#define SENSIBLE_MS_MAX INT64_C(4102444800000)

/* ---- Appliers ---- */

enum tide_err tide__applier_new(void *context, struct tide_shard *shard, void **out)
{
    struct applier *applier = tide_mem_new(sizeof(*applier));

    if (applier != NULL)
        applier->arena = tide_arena_new(TIDE__APPLY_BYTES_MAX);
    if (applier == NULL || applier->arena == NULL) {
        tide_mem_free(applier);
        return TIDE_ERR_NO_MEMORY;
    }
    applier->ingest = context;
    applier->shard = shard;
    *out = applier;
    return TIDE_OK;
}

void tide__applier_free(void *context)
{
    struct applier *applier = context;

    tide_arena_free(applier->arena);
    tide_buf_deinit(&applier->ref_column);
    tide_buf_deinit(&applier->new_refs);
    tide_buf_deinit(&applier->new_whys);
    tide_buf_deinit(&applier->duplicate_indexes);
    tide_buf_deinit(&applier->explanation);
    tide_push_builder_deinit(&applier->record);
    tide_buf_deinit(&applier->skipped_indexes);
    tide_mem_free(applier->rejects.items);
    tide_mem_free(applier);
}

/* ---- Decoding ---- */

static bool any_between(const int64_t *times_ms, size_t count, int64_t after_ms, int64_t to_ms)
{
    for (size_t i = 0; i < count; i++)
        if (times_ms[i] > after_ms && times_ms[i] <= to_ms)
            return true;
    return false;
}

/* Returns whether the push has a sample or histogram after after_ms and up to to_ms. */
static bool has_between(const struct tide_push *push, int64_t after_ms, int64_t to_ms)
{
    return any_between(push->times_ms, push->sample_count, after_ms, to_ms) ||
           any_between(push->histogram_times_ms, push->histogram_count, after_ms, to_ms);
}

static bool is_backfill(const struct tide_push *push, int64_t backfill_ms)
{
    return push->sample_count + push->histogram_count > 0 && backfill_ms != INT64_MIN &&
           !has_between(push, backfill_ms - 1, INT64_MAX);
}

/* The state of single series cannot be rejected, so the whole push is. */
static enum tide_err check_states(const struct tide_push *push, struct tide_apply *apply)
{
    const enum tide_err err = tide__series_states_check(push);

    if (err == TIDE_ERR_NO_MEMORY)
        return err;
    if (err != TIDE_OK)
        apply->result.err = TIDE_ERR_INVALID;
    else if (apply->no_new_series)
        apply->result.err = TIDE_ERR_UNAVAILABLE;
    return TIDE_OK;
}

enum tide_err tide__decode(void *context, struct tide_apply *apply)
{
    struct applier *applier = context;
    const struct tide_push *push = &applier->push;
    const struct tide_push_bounds *bounds = &applier->bounds;
    enum tide_err err;

    tide_arena_reset(applier->arena);
    err = tide_push_decode(apply->push, applier->arena, &applier->push);
    if (err != TIDE_OK)
        return err;
    applier->bounds =
        tide_shard_bounds(applier->shard, TIDE_SIGNAL_METRICS, push->tenant, push->now_ms);
    if (apply->is_replayed) /* Its samples were accepted once, by another clock. */
        applier->bounds.newest_ms = SENSIBLE_MS_MAX;
    apply->tenant = push->tenant;
    apply->keys = tide__push_keys(applier->ingest, push);
    apply->is_derived = push->results && !push->replaces;
    apply->is_backfill = is_backfill(push, bounds->backfill_ms);

    if (push->states != NULL)
        return check_states(push, apply);
    if (bounds->clock_is_behind && has_between(push, bounds->newest_ms, SENSIBLE_MS_MAX))
        apply->result.err = TIDE_ERR_CLOCK;
    else if (push->deltas && has_between(push, INT64_MIN, bounds->unreplayed_ms))
        apply->result.err = TIDE_ERR_UNAVAILABLE; /* The WAL archive may have their sums already. */
    else if (bounds->defer_is_full && tide__has_sealed(applier, push))
        apply->result.err = TIDE_ERR_OVERLOADED;
    else
        apply->result.err = tide__overwrite_check(applier, push);
    return TIDE_OK;
}

/* ---- Applying ---- */

/* Stores metadata. What does not fit is dropped, since it is only informational. */
static enum tide_err apply_metadata(struct tenant *tenant, const struct tide_push *push)
{
    static struct tide_log_limits warnings;
    struct tide_metadata_table *store = NULL;
    enum tide_err err = TIDE_OK;

    if (push->metadata_count > 0)
        err = tide__tenant_metadata(tenant, &store);
    for (uint32_t i = 0; err != TIDE_ERR_NO_MEMORY && i < push->metadata_count; i++) {
        err = tide_metadata_table_set(store, &push->metadata[i]);
        if (err != TIDE_OK)
            tide_metric_add(&dropped_metadata, 1);
        if (err == TIDE_ERR_LIMIT &&
            tide_log_is_due_for(&warnings, tenant->name, TIDE__WARNING_INTERVAL_MS))
            tide_log(TIDE_LOG_WARN, "ingester",
                     "a tenant has metadata of too many metrics; that of further ones is dropped",
                     "tenant=%.*s metrics_in_shard=%u", TIDE_SLICE_ARGS(tenant->name),
                     TIDE_METADATA_COUNT_MAX);
    }
    return err == TIDE_ERR_NO_MEMORY ? err : TIDE_OK;
}

/* Appends the samples and exemplars of a push that names no senders. */
static enum tide_err append_all(struct applier *applier, struct tenant *tenant,
                                const struct tide_push *push, const struct tide__resolved *refs,
                                const struct tide_head_time_range *range,
                                struct tide_push_result *result)
{
    enum tide_err err = push->deltas ? tide__deltas_append(applier, tenant, push, refs, range)
                                     : tide__append(applier, tenant, push, refs, range);

    if (err == TIDE_OK && push->replaces)
        err = tide__overwrite(applier, tenant, push, refs->samples, refs->histograms);
    if (err == TIDE_OK)
        err = tide__exemplars_append(applier, tenant, push, *range, &result->exemplar_reject_count);
    return err;
}

/* Returns the newest time of a push that is not after max_ms, or INT64_MIN. */
static int64_t newest_until(const struct tide_push *push, int64_t max_ms)
{
    int64_t newest_ms = INT64_MIN;

    for (uint32_t i = 0; i < push->sample_count; i++)
        if (push->times_ms[i] > newest_ms && push->times_ms[i] <= max_ms)
            newest_ms = push->times_ms[i];
    for (uint32_t i = 0; i < push->histogram_count; i++)
        if (push->histogram_times_ms[i] > newest_ms && push->histogram_times_ms[i] <= max_ms)
            newest_ms = push->histogram_times_ms[i];
    return newest_ms;
}

/* Returns the oldest time of a push that is not before min_ms, or INT64_MAX. */
static int64_t oldest_since(const struct tide_push *push, int64_t min_ms)
{
    int64_t oldest_ms = INT64_MAX;

    for (uint32_t i = 0; i < push->sample_count; i++)
        if (push->times_ms[i] < oldest_ms && push->times_ms[i] >= min_ms)
            oldest_ms = push->times_ms[i];
    for (uint32_t i = 0; i < push->histogram_count; i++)
        if (push->histogram_times_ms[i] < oldest_ms && push->histogram_times_ms[i] >= min_ms)
            oldest_ms = push->histogram_times_ms[i];
    return oldest_ms;
}

/* Says what has arrived for rules, after the push has been applied. They wait for span metrics and
 * for scrapers by themselves. Duplicates count, since a leader that is gone may have applied the
 * original. */
static void describe_arrival(const struct tide_push *push, struct tide_apply *apply)
{
    if ((push->results && (!push->replaces || push->raises)) ||
        apply->result.reject_count >= push->sample_count + push->histogram_count)
        return;
    apply->clock_ms = tide_min_i64(tide_max_i64(push->now_ms, 0), SENSIBLE_MS_MAX);
    apply->oldest_ms = oldest_since(push, apply->clock_ms - TIDE_ARRIVALS_DELAY_MS_MAX);
    if (apply->oldest_ms < (push->scraped ? apply->clock_ms - SCRAPE_AWAITED_MS : INT64_MAX))
        apply->arrival = push->results ? TIDE_ARRIVAL_RESULTS : TIDE_ARRIVAL_SAMPLES;
}

void tide__observe_arrival(struct tide_head *head, const struct tide_push *push)
{
    if (!push->results && (push->sample_count > 0 || push->histogram_count > 0))
        tide_head_observe_arrival(head, push->now_ms, newest_until(push, INT64_MAX));
}

enum tide_err tide__apply(void *context, void *head, struct tide_apply *apply)
{
    struct applier *applier = context;
    struct tenant *tenant = head;
    const struct tide_push *push = &applier->push;
    const struct tide_head_time_range range = {.oldest_ms = applier->bounds.oldest_ms,
                                               .newest_ms = applier->bounds.newest_ms};
    struct tide_push_result *result = &apply->result;
    struct tide__resolved refs;
    enum tide_err err;

    TIDE_ASSERT(tide_slice_eq(tenant->name, push->tenant));
    TIDE_ASSERT(tenant->owners == apply->owners);

    applier->duplicates = 0;
    applier->is_replayed = apply->is_replayed;
    applier->is_archived = apply->is_archived;
    tide_push_builder_deinit(&applier->record); /* The backlog may have had no room for the last. */
    tide_buf_reset(&applier->skipped_indexes);
    if (!push->results && !push->scraped && !apply->is_replayed) {
        tide_head_observe_delays(tenant->head, push->now_ms, push->times_ms, push->sample_count);
        tide_head_observe_delays(tenant->head, push->now_ms, push->histogram_times_ms,
                                 push->histogram_count);
    }
    if (!apply->is_replayed)
        tide__observe_arrival(tenant->head, push);
    apply->newest_ms = newest_until(push, tide_min_i64(range.newest_ms, SENSIBLE_MS_MAX));
    apply->earliest_ms = oldest_since(push, range.oldest_ms);
    err = push->states != NULL ? tide__series_states_restore(tenant, push) : TIDE_OK;
    if (err == TIDE_OK)
        err = tide__resolve(applier, tenant, push, range, apply->no_new_series, &refs);
    if (err == TIDE_OK)
        err = tide__vacuum_ahead(tenant, refs.samples, push->sample_count);
    if (err == TIDE_OK)
        err = tide__vacuum_ahead(tenant, refs.histograms, push->histogram_count);
    if (err == TIDE_OK)
        err = push->ha_replica_count > 0 ? tide__ha_append(applier, tenant, push, &refs, &range,
                                                           &result->exemplar_reject_count)
                                         : append_all(applier, tenant, push, &refs, &range, result);
    if (err == TIDE_OK)
        err = apply_metadata(tenant, push);
    if (err != TIDE_OK)
        return err;
    tide_head_hibernate(tenant->head);
    tide__resolved_answer(applier, tenant, push, range, &refs);
    /* Only the leader explains, so a failure must not stop the shard. The sender then gets the text
     * of the error alone. */
    if (apply->has_client && tenant->owners != NULL && applier->rejects.count > 0)
        (void)!tide__explain_refusal(applier, tenant, result);
    result->new_refs = (const uint32_t *)(const void *)applier->new_refs.ptr;
    result->new_ref_count = push->series_count;
    result->rejects = applier->rejects.items;
    result->reject_count = (uint32_t)applier->rejects.count;
    result->duplicate_count = (uint32_t)applier->duplicates;
    describe_arrival(push, apply);
    tide_metric_add(&applied_samples, (int64_t)push->sample_count + push->histogram_count);
    tide_metric_add(&applied_rejects, (int64_t)applier->rejects.count);

    return TIDE_OK;
}
