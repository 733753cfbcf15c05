/* The bounds of each call: those of the process, or of the tenant if it has its own. */
#include "querier_private.h"

#include "tide/base/clock.h"

#include <inttypes.h>

/* ---- The bounds of the process ---- */

void tide_querier_limits_set(struct tide_querier *querier, const struct tide_querier_limits *bounds)
{
    pthread_mutex_lock(&querier->active_lock);
    querier->bounds = *bounds;
    pthread_mutex_unlock(&querier->active_lock);
}

struct tide_querier_limits tide__process_limits(struct tide_querier *querier)
{
    struct tide_querier_limits bounds;

    pthread_mutex_lock(&querier->active_lock);
    bounds = querier->bounds;
    pthread_mutex_unlock(&querier->active_lock);
    return bounds;
}

/* ---- The bounds of a tenant ---- */

#define BOUND(own, bound)                                                                          \
    {                                                                                              \
        offsetof(struct tide_tenant_limits, own), sizeof(((struct tide_tenant_limits *)0)->own),   \
            offsetof(struct tide_querier_limits, bound)                                            \
    }

/* The limits of a tenant, which have 32 or 64 bits, and the bounds that they set, which have 64. */
static const struct bound {
    size_t own_offset, own_bytes, offset;
} BOUNDS[] = {
    BOUND(query_memory_bytes_max, memory_bytes_max),
    BOUND(query_samples_max, samples_max),
    BOUND(query_series_max, series_max),
    BOUND(query_range_max_ms, range_max_ms),
    BOUND(query_threads, threads_max),
    BOUND(logs_query_entries_max, entries_max),
    BOUND(logs_tails_max, tails_max),
    BOUND(traces_search_max, traces_max),
    BOUND(spans_per_trace_max, per_trace.spans_max),
    BOUND(bytes_per_trace_max, per_trace.bytes_max),
};

static uint64_t member_of(const void *limits, size_t offset, size_t bytes)
{
    const void *member = (const char *)limits + offset;

    return bytes == sizeof(uint32_t) ? *(const uint32_t *)member : *(const uint64_t *)member;
}

struct tide_querier_limits tide__tenant_query_limits(struct tide_querier *querier,
                                                     struct tide_slice tenants)
{
    const struct tide_querier_limits common = tide__process_limits(querier);
    struct tide_querier_limits bounds = common;
    struct tide_slice tenant;

    for (bool is_first = true; tide_tenant_next(&tenants, &tenant); is_first = false) {
        const struct tide_tenant_limits own =
            tide_limits_get(querier->options.tenant_limits, tenant);

        for (const struct bound *b = BOUNDS; b < BOUNDS + sizeof(BOUNDS) / sizeof(*b); b++) {
            uint64_t *lowest = (void *)((char *)&bounds + b->offset);
            uint64_t max = member_of(&own, b->own_offset, b->own_bytes);

            if (max == 0)
                max = member_of(&common, b->offset, sizeof(max));
            else if (max == UINT64_MAX)
                max = 0; /* The tenant has no limit. */
            if (is_first || *lowest == 0 || (max != 0 && max < *lowest))
                *lowest = max;
        }
    }
    return bounds;
}

uint32_t tide_querier_concurrent_max(void *context, struct tide_slice tenant)
{
    const struct tide_querier *querier = context;

    return tide_limits_get(querier->options.tenant_limits, tenant).query_concurrent_max;
}

/* ---- Errors ---- */

/* Returns the key that has set a bound, own_key if it is not that of the process. */
static const char *key_of(struct call *call, uint64_t bound, uint64_t common, const char *own_key,
                          const char *common_key)
{
    static const char prefix[] = "limits.tenants.";

    if (bound == common)
        return common_key;
    call->refused_by = own_key + sizeof(prefix) - 1;
    return own_key;
}

const char *tide__memory_limit_name(struct call *call)
{
    return key_of(call, call->bounds.memory_bytes_max,
                  tide__process_limits(call->querier).memory_bytes_max,
                  "limits.tenants.max_memory_per_query", "query.max_memory_per_query");
}

static void add_exceeded(struct call *call, const char *what, uint64_t max, const char *key)
{
    const struct tide_diag why = call->diag;

    call->diag.text[0] = '\0';
    tide_diag_set(&call->diag, "%s: the limit is %" PRIu64 " %s (%s)", why.text, max, what, key);
}

static bool exceeds(const _Atomic uint64_t *used, uint64_t max)
{
    return max > 0 && atomic_load_explicit(used, memory_order_relaxed) > max;
}

void tide__limits_explain(struct call *call)
{
    const struct tide_querier_limits common = tide__process_limits(call->querier);
    const struct tide_query_limits *limits = &call->limits;
    struct tide_slice tenants = call->tenant_names, payer;

    if (exceeds(&limits->samples, limits->samples_max))
        add_exceeded(call, "samples", limits->samples_max,
                     key_of(call, call->bounds.samples_max, common.samples_max,
                            "limits.tenants.max_samples_per_query", "query.max_samples"));
    if (exceeds(&limits->series, limits->series_max))
        add_exceeded(call, "series", limits->series_max,
                     key_of(call, call->bounds.series_max, common.series_max,
                            "limits.tenants.max_fetched_series_per_query",
                            "query.max_fetched_series_per_query"));
    if (call->refused_by != NULL && call->querier->options.tenant_usage != NULL &&
        tide_tenant_next(&tenants, &payer))
        tide_usage_reject(call->querier->options.tenant_usage, payer, call->refused_by, 1,
                          call->diag.text, tide_clock_mono_ms());
}
