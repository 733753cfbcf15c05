#include "distributor_private.h"
#include "logs/repeats_private.h"

#include "logs/log_request_private.h"
#include "traces/trace_request_private.h"

#include "tide/base/clock.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

#define IN_FLIGHT_BYTES_MAX_DEFAULT ((uint64_t)64 << 20)
#define RECLAIM_MS 1000
/* Limits the streams of all tenants together, at about 100 bytes each. Only tenants with a limit on
 * streams have theirs remembered. */
#define ACTIVE_STREAMS_MAX 1000000u
#define UNDATED_DOCUMENTS_MAX 100000u

/* Takes the first request out of the queue whose time has come. Otherwise returns NULL, and sets
 * *wait_ms to the time until then. */
static struct tide__request *slow_take(struct tide_distributor *distributor, int64_t *wait_ms)
{
    const int64_t now_ms = tide_clock_mono_ms();
    struct tide__request *before = NULL, *request;

    *wait_ms = TIDE_WORKER_IDLE;
    pthread_mutex_lock(&distributor->lock);
    for (request = distributor->slow_first; request != NULL;
         before = request, request = request->slow_next) {
        const int64_t left_ms = request->due_ms - now_ms;

        if (left_ms <= 0)
            break;
        if (left_ms < *wait_ms)
            *wait_ms = left_ms;
    }
    if (request != NULL) {
        struct tide__request *next = request->slow_next;

        if (before == NULL)
            distributor->slow_first = next;
        else
            before->slow_next = next;
        if (next == NULL)
            distributor->slow_last = before;
    }
    pthread_mutex_unlock(&distributor->lock);
    return request;
}

/* Removes unused memory of the cache. Returns after how many milliseconds to call this again. */
static int64_t cache_maintain(struct tide_distributor *distributor)
{
    const int64_t now_ms = tide_clock_mono_ms();

    if (!tide__ref_cache_reclaim(distributor->cache))
        return RECLAIM_MS;
    if (distributor->evict_ms == 0)
        distributor->evict_ms = now_ms + tide_knobs.ref_cache_evict_ms;
    if (now_ms < distributor->evict_ms)
        return distributor->evict_ms - now_ms;
    tide__ref_cache_evict_unused(distributor->cache);
    distributor->evict_ms = now_ms + tide_knobs.ref_cache_evict_ms;
    return RECLAIM_MS;
}

/* Naming a rejected sample means reading its body again. The thread that completes pushes applies
 * the log too and must not wait for that. The queue holds exchanges in flight, which the HTTP
 * server bounds. */
static int64_t slow_turn(void *context)
{
    int64_t wait_ms, cache_ms;
    struct tide__request *request = slow_take(context, &wait_ms);

    if (request == NULL) {
        cache_ms = cache_maintain(context);
        return cache_ms < wait_ms ? cache_ms : wait_ms;
    }
    request->kind->resume(request);
    return 0;
}

enum tide_err tide_distributor_new(const struct tide_distributor_options *options,
                                   struct tide_distributor **out)
{
    struct tide_distributor *distributor;
    enum tide_err err;

    if (options->sink->routing(options->sink->context).shard_count == 0)
        return TIDE_ERR_INVALID;
    distributor = tide_mem_new(sizeof(*distributor));
    if (distributor == NULL)
        return TIDE_ERR_NO_MEMORY;
    distributor->options = *options;
    tide_memory_consumer_begin(&distributor->memory, TIDE_MEMORY_WRITE, NULL);
    pthread_mutex_init(&distributor->lock, NULL);
    pthread_mutex_init(&distributor->large_decode, NULL);
    tide__recent_keys_init(&distributor->active_streams, ACTIVE_STREAMS_MAX);
    tide__recent_keys_init(&distributor->undated_documents, UNDATED_DOCUMENTS_MAX);
    tide__logs_seen_init(&distributor->seen_entries);
    tide__accounting_init(&distributor->accounting);
    tide__client_error_log_init(&distributor->error_log);
    if (options->in_flight_bytes_max == 0)
        distributor->options.in_flight_bytes_max = IN_FLIGHT_BYTES_MAX_DEFAULT;
    distributor->senders = tide__sender_stats_new();
    err = distributor->senders == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    for (int i = 0; i < TIDE_SIGNALS && err == TIDE_OK; i++)
        err =
            tide__inflight_new(distributor->options.in_flight_bytes_max, &distributor->inflight[i]);
    if (err == TIDE_OK)
        err = tide__ref_cache_new(options->cache_series_max, &distributor->cache);
    if (err == TIDE_OK)
        tide__ref_cache_spare_reserve(distributor->cache);
    if (err == TIDE_OK)
        err = tide__stagers_new(
            &(struct tide__stage_options){.cache = distributor->cache,
                                          .identity_seed = options->identity_seed,
                                          .limits = options->limits,
                                          .tenant_limits = options->tenant_limits,
                                          .tenant_relabel = options->tenant_relabel,
                                          .otlp = options->otlp},
            &distributor->stagers);
    if (err == TIDE_OK)
        err = tide_worker_new(slow_turn, distributor, 1, &distributor->slow_worker);
    if (err != TIDE_OK) {
        tide_distributor_free(distributor);
        return err;
    }
    tide_metrics_register("tide_distributor_");
    tide__client_error_metrics_register();
    if (options->exports_accounting)
        tide_metrics_collector_add(tide__accounting_collect, &distributor->accounting);
    *out = distributor;
    return TIDE_OK;
}

void tide_distributor_limits_set(struct tide_distributor *distributor,
                                 const struct tide_write_limits *limits)
{
    tide__stagers_limits_set(distributor->stagers, limits);
}

void tide_distributor_relabel_set(struct tide_distributor *distributor,
                                  struct tide_tenant_relabel *tenant_relabel)
{
    tide__stagers_relabel_set(distributor->stagers, tenant_relabel);
}

static void free_idle_batches(struct tide_distributor *distributor,
                              const struct tide__bulk_signal *signal)
{
    for (struct tide__bulk_batch *batch = distributor->idle_batches[signal->id], *next;
         batch != NULL; batch = next) {
        next = batch->next_idle;
        signal->batch_free(batch);
    }
}

void tide_distributor_free(struct tide_distributor *distributor)
{
    if (distributor == NULL)
        return;
    tide_worker_free(distributor->slow_worker);
    tide__stagers_free(distributor->stagers);
    tide__ref_cache_free(distributor->cache);
    for (int i = 0; i < TIDE_SIGNALS; i++)
        tide__inflight_free(distributor->inflight[i]);
    free_idle_batches(distributor, &tide__bulk_logs);
    free_idle_batches(distributor, &tide__bulk_traces);
    tide_memory_consumer_end(&distributor->memory);
    pthread_mutex_destroy(&distributor->lock);
    pthread_mutex_destroy(&distributor->large_decode);
    tide__recent_keys_deinit(&distributor->active_streams);
    tide__recent_keys_deinit(&distributor->undated_documents);
    tide__recent_slots_deinit(&distributor->seen_entries.slots);
    tide_metrics_collector_remove(tide__accounting_collect, &distributor->accounting);
    tide__accounting_deinit(&distributor->accounting);
    tide__client_error_log_deinit(&distributor->error_log);
    tide__sender_stats_free(distributor->senders);
    tide_mem_free(distributor);
}
