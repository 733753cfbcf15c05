/* Metrics, log lines and tide_compactor_status(). */
#include "compactor_private.h"

#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"

#include <stdio.h>

#define MERGES_HELP "Compactions by outcome."
TIDE_COUNTER(merges_done, "tide_compactor_compactions_total", "outcome=\"success\"", MERGES_HELP);
TIDE_COUNTER(merges_needless, "tide_compactor_compactions_total", "outcome=\"skipped\"",
             MERGES_HELP);
TIDE_COUNTER(merges_conflicted, "tide_compactor_compactions_total", "outcome=\"conflict\"",
             MERGES_HELP);
TIDE_COUNTER(merges_failed, "tide_compactor_compactions_total", "outcome=\"failed\"", MERGES_HELP);
TIDE_COUNTER(read_bytes, "tide_compactor_read_bytes_total", "",
             "Bytes read from source blocks by compactions.");
TIDE_COUNTER(written_bytes, "tide_compactor_written_bytes_total", "",
             "Bytes of blocks written by compactions.");
TIDE_COUNTER(written_samples, "tide_compactor_written_samples_total", "",
             "Samples in blocks written by compactions.");
TIDE_COUNTER(conflicting_samples, "tide_compactor_conflicting_samples_total", "",
             "Samples dropped by compactions because another block had a different value for the "
             "same timestamp.");
TIDE_HISTOGRAM_SECONDS(merge_seconds, "tide_compactor_compaction_duration_seconds", "",
                       "Duration of compactions.");
TIDE_GAUGE(waiting_merges, "tide_compactor_pending_compactions", "",
           "Planned compactions, including running ones.");
TIDE_GAUGE(waiting_bytes, "tide_compactor_pending_bytes", "",
           "Size of the source blocks of pending compactions.");

/* ---- One merge ---- */

void tide__status_begin(struct tide__slot *slot, const struct tide__shard *shard,
                        const struct tide__job *job)
{
    struct tide_compactor_merge merge = {.shard = shard->number,
                                         .blocks = (uint32_t)job->count,
                                         .min_ms = INT64_MAX,
                                         .max_ms = INT64_MIN,
                                         .bytes = job->bytes,
                                         .since_ms = tide_clock_wall_ms()};

    snprintf(merge.tenant, sizeof(merge.tenant), "%.*s", TIDE_SLICE_ARGS(job->tenant));
    for (size_t i = 0; i < job->count; i++) {
        const struct tide_block_entry *entry = &shard->planner.blocks[job->blocks[i]].entry;

        merge.min_ms = entry->min_ms < merge.min_ms ? entry->min_ms : merge.min_ms;
        merge.max_ms = entry->max_ms > merge.max_ms ? entry->max_ms : merge.max_ms;
    }
    atomic_store_explicit(&slot->bytes_read, 0, memory_order_relaxed);
    pthread_mutex_lock(&slot->compactor->lock);
    slot->merge = merge;
    pthread_mutex_unlock(&slot->compactor->lock);
}

static struct tide_metric *outcome_of(enum tide_err err, bool from_catalog)
{
    if (err == TIDE_OK)
        return &merges_done;
    if (err == TIDE_END)
        return &merges_needless;
    return err == TIDE_ERR_CONFLICT && from_catalog ? &merges_conflicted : &merges_failed;
}

/* Writes are not compared with blocks, so no sender has been told of these samples. */
static void report_conflicts(const struct tide_compactor_merge *merge,
                             const struct tide_conflicts *conflicts)
{
    if (conflicts->count == 0)
        return;
    tide_metric_add(&conflicting_samples, (int64_t)conflicts->count);
    tide_log(TIDE_LOG_WARN, "compactor",
             "dropped samples with the same timestamp as others; the larger values stay",
             "tenant=%s shard=%u samples=%llu first_ms=%lld first_series=%s", merge->tenant,
             (unsigned)merge->shard, (unsigned long long)conflicts->count,
             (long long)conflicts->first_ms, conflicts->first_series);
}

void tide__status_end(struct tide__slot *slot, const struct tide__job_result *result,
                      enum tide_err err)
{
    const struct tide_compactor_merge merge = slot->merge; /* No other thread changes it. */
    const int64_t took_ms = tide_clock_wall_ms() - merge.since_ms;
    const uint64_t read = atomic_load_explicit(&slot->bytes_read, memory_order_relaxed);
    uint64_t bytes = 0, samples = 0;
    bool downsampled = result->skipped_resolutions > 0;

    pthread_mutex_lock(&slot->compactor->lock);
    slot->merge.blocks = 0;
    pthread_mutex_unlock(&slot->compactor->lock);
    tide_metric_add(&read_bytes, (int64_t)read);
    if (err == TIDE_ERR_CANCELED)
        return;
    tide_metric_add(outcome_of(err, result->from_catalog), 1);
    tide_metric_observe(&merge_seconds, (double)took_ms / 1000);
    if (err != TIDE_OK)
        return;
    for (size_t i = 0; i < result->count; i++) {
        bytes += result->blocks[i].entry.bytes;
        samples += result->blocks[i].entry.samples;
        downsampled = downsampled || tide_level_resolution_ms(result->blocks[i].entry.level) > 0;
    }
    report_conflicts(&merge, &result->conflicts);
    tide_metric_add(&written_bytes, (int64_t)bytes);
    tide_metric_add(&written_samples, (int64_t)samples);
    tide_log(TIDE_LOG_INFO, "compactor", downsampled ? "downsampled a block" : "merged blocks",
             "tenant=%s shard=%u blocks=%u into=%zu from_ms=%lld to_ms=%lld bytes=%llu "
             "read_bytes=%llu into_bytes=%llu samples=%llu took_ms=%lld",
             merge.tenant, (unsigned)merge.shard, (unsigned)merge.blocks, result->count,
             (long long)merge.min_ms, (long long)merge.max_ms, (unsigned long long)merge.bytes,
             (unsigned long long)read, (unsigned long long)bytes, (unsigned long long)samples,
             (long long)took_ms);
}

/* ---- All of them ---- */

void tide__status_failure(struct tide_compactor *compactor, uint32_t shard,
                          struct tide_slice tenant, const char *text)
{
    struct tide_compactor_failure *failure;

    TIDE_CODE_PROBE("compaction: it fails");
    tide_log(TIDE_LOG_WARN, "compactor", "compaction failed, will retry",
             "tenant=%.*s shard=%u error=%s", TIDE_SLICE_ARGS(tenant), (unsigned)shard, text);
    pthread_mutex_lock(&compactor->lock);
    failure = &compactor->failures[compactor->failure_count++ % TIDE_COMPACTOR_FAILURES_KEPT];
    failure->at_ms = tide_clock_wall_ms();
    failure->shard = shard;
    snprintf(failure->tenant, sizeof(failure->tenant), "%.*s", TIDE_SLICE_ARGS(tenant));
    snprintf(failure->text, sizeof(failure->text), "%s", text);
    pthread_mutex_unlock(&compactor->lock);
}

static void waiting_sum_locked(const struct tide_compactor *compactor, uint64_t *merges,
                               uint64_t *bytes)
{
    *merges = *bytes = 0;
    for (uint32_t i = 0; i < compactor->shard_count; i++) {
        *merges += compactor->shards[i]->waiting_merges;
        *bytes += compactor->shards[i]->waiting_bytes;
    }
}

void tide__status_waiting_locked(const struct tide_compactor *compactor)
{
    uint64_t merges, bytes;

    waiting_sum_locked(compactor, &merges, &bytes);
    tide_metric_set(&waiting_merges, (int64_t)merges);
    tide_metric_set(&waiting_bytes, (int64_t)bytes);
}

void tide_compactor_status(struct tide_compactor *compactor, struct tide_compactor_status *out)
{
    uint64_t kept;

    memset(out, 0, sizeof(*out));
    out->on_demand = compactor->options.on_demand != NULL &&
                     compactor->options.on_demand(compactor->options.on_demand_context);
    pthread_mutex_lock(&compactor->lock);
    for (unsigned i = 0; i < TIDE_COMPACTOR_THREADS_MAX; i++) {
        struct tide__slot *slot = &compactor->slots[i];

        if (slot->merge.blocks == 0)
            continue;
        out->running[out->running_count] = slot->merge;
        out->running[out->running_count++].bytes_read =
            atomic_load_explicit(&slot->bytes_read, memory_order_relaxed);
    }
    waiting_sum_locked(compactor, &out->waiting_merges, &out->waiting_bytes);
    kept = compactor->failure_count < TIDE_COMPACTOR_FAILURES_KEPT ? compactor->failure_count
                                                                   : TIDE_COMPACTOR_FAILURES_KEPT;
    for (; out->failure_count < kept; out->failure_count++)
        out->failures[out->failure_count] =
            compactor->failures[(compactor->failure_count - 1 - out->failure_count) %
                                TIDE_COMPACTOR_FAILURES_KEPT];
    pthread_mutex_unlock(&compactor->lock);
}
