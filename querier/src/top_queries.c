/* Remembers which queries took the most time, also after they have ended. */
#include "querier_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/top_k.h"

/* Queries that are remembered, of all tenants together. With their texts they take at most 5 MiB.
 */
#define TOP_QUERIES_MAX 256

struct cost {
    uint64_t count;
    uint64_t samples;
    uint64_t memory_peak_bytes;
    int64_t ns;
    int64_t ns_max;
    int64_t last_wall_ms;
    size_t path_len; /* The key is the path of the call, and after it the query. */
    bool is_asked;   /* It has come at least once without the parameter `browse`. */
    struct tide__query_origin slowest;
};

enum tide_err tide__top_queries_init(struct tide_querier *querier)
{
    pthread_mutex_init(&querier->top_queries_lock, NULL);
    querier->top_queries = tide_top_k_new(TOP_QUERIES_MAX, sizeof(struct cost));
    return querier->top_queries == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

void tide__top_queries_deinit(struct tide_querier *querier)
{
    tide_top_k_free(querier->top_queries);
    pthread_mutex_destroy(&querier->top_queries_lock);
}

static void log_slow(const struct call *call, int64_t ns, uint64_t samples, uint64_t peak)
{
    const struct tide_slice about = tide_buf_view(&call->about);
    const struct tide_slice path = {about.ptr + call->about_tenant,
                                    call->about_path - call->about_tenant};
    const struct tide_slice query = {about.ptr + call->about_path, about.len - call->about_path};
    const struct tide__query_origin *origin = &call->origin;

    if (call->bounds.slow_ms == 0 || ns / 1000000 <= call->bounds.slow_ms)
        return;
    tide_log(
        TIDE_LOG_INFO, "querier", "slow query",
        "seconds=%.3f user=%s address=%s grafana_user=%s dashboard=%s panel=%s start=%s end=%s "
        "step=%s tenant=%.*s call=%.*s samples=%llu memory_bytes=%llu query=%.*s",
        (double)ns / 1e9, origin->values[TIDE__ORIGIN_USER], origin->values[TIDE__ORIGIN_ADDRESS],
        origin->values[TIDE__ORIGIN_GRAFANA_USER], origin->values[TIDE__ORIGIN_DASHBOARD],
        origin->values[TIDE__ORIGIN_PANEL], origin->values[TIDE__ORIGIN_START],
        origin->values[TIDE__ORIGIN_END], origin->values[TIDE__ORIGIN_STEP],
        (int)call->about_tenant, (const char *)about.ptr, TIDE_SLICE_ARGS(path),
        (unsigned long long)samples, (unsigned long long)peak, TIDE_SLICE_ARGS(query));
}

void tide__top_queries_add(const struct call *call)
{
    const struct tide_slice about = tide_buf_view(&call->about);
    const struct tide_slice tenant = {about.ptr, call->about_tenant};
    const struct tide_slice key = {about.ptr + tenant.len, about.len - tenant.len};
    const int64_t ns = tide_clock_mono_ns() - call->begun_mono_ns;
    const uint64_t peak =
        atomic_load_explicit(&call->limits.memory_peak_bytes, memory_order_relaxed);
    const uint64_t samples = atomic_load_explicit(&call->limits.samples, memory_order_relaxed);
    struct tide_querier *querier = call->querier;
    struct cost *cost;

    log_slow(call, ns, samples, peak);
    pthread_mutex_lock(&querier->top_queries_lock);
    cost = tide_top_k_add(querier->top_queries, tenant, key, (double)ns);
    if (cost != NULL) { /* Without memory this query is missing in the list. */
        cost->count++;
        cost->samples += samples;
        cost->ns += ns;
        if (ns >= cost->ns_max) {
            cost->ns_max = ns;
            cost->slowest = call->origin;
        }
        if (peak > cost->memory_peak_bytes)
            cost->memory_peak_bytes = peak;
        cost->is_asked = cost->is_asked || !call->is_browsing;
        cost->last_wall_ms = call->begun_wall_ms;
        cost->path_len = call->about_path - call->about_tenant;
    }
    pthread_mutex_unlock(&querier->top_queries_lock);
}

static void write_cost(const struct tide_querier *querier, struct tide_json *json,
                       struct tide_slice tenant, struct tide_slice key, const struct cost *cost)
{
    tide_json_object_begin(json);
    tide__process_write(querier, json);
    tide_json_field_string(json, "tenant", tenant);
    tide_json_field_string(json, "endpoint", (struct tide_slice){key.ptr, cost->path_len});
    tide_json_field_string(json, "query",
                           (struct tide_slice){key.ptr + cost->path_len, key.len - cost->path_len});
    tide__query_origin_write(&cost->slowest, json);
    tide_json_field_u64(json, "count", cost->count);
    tide_json_field_number(json, "totalSeconds", (double)cost->ns / 1e9);
    tide_json_field_number(json, "maxSeconds", (double)cost->ns_max / 1e9);
    tide_json_field_u64(json, "samples", cost->samples);
    tide_json_field_u64(json, "memoryPeakBytes", cost->memory_peak_bytes);
    if (!cost->is_asked)
        tide_json_field_bool(json, "browse", true);
    tide_json_key_str(json, "last");
    tide_json_timestamp(json, cost->last_wall_ms);
    tide_json_object_end(json);
}

void tide__top_queries_write(struct tide_querier *querier, struct tide_slice tenant,
                             struct tide_json *json)
{
    struct tide_slice owner, key;
    const struct cost *cost;

    pthread_mutex_lock(&querier->top_queries_lock);
    for (size_t n = 0; (cost = tide_top_k_at(querier->top_queries, n, &owner, &key)) != NULL; n++)
        if (tide__list_covers(tenant, owner) && tide__list_has_room(json))
            write_cost(querier, json, owner, key, cost);
    pthread_mutex_unlock(&querier->top_queries_lock);
}
