/* Predicts when memory will be full, for a process without an object store. */
#include "service_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/metrics.h"

/* Forecasts of more than a year are not reported. */
#define FORESEEN_MS ((int64_t)365 * 24 * 3600 * 1000)

TIDE_GAUGE(full_time, "tide_memory_full_timestamp_seconds", "",
           "Predicted Unix time at which the memory limit is reached; 0 if not expected, or if an "
           "object store is configured.");

static uint64_t heads_bytes(struct tide_ingester *ingester)
{
    uint64_t bytes = 0;

    for (uint32_t i = 0; i < ingester->shard_count; i++) {
        struct tide_shard *shard = tide__shard_use(ingester, i);
        struct shard_state *state;

        if (shard == NULL)
            continue;
        state = tide__shard_state(shard);
        for (enum tide_signal_id id = 0; id < TIDE_SIGNALS; id++)
            bytes += tide__state_head_totals(state, id).bytes;
        tide__state_unref(state);
        tide__shard_release(shard);
    }
    return bytes;
}

/* Returns the longest retention of all tenants; 0: some keep their samples forever. */
static int64_t longest_retention(struct tide_ingester *ingester)
{
    struct desired_settings *desired = tide__desired_settings_use(ingester);
    const struct tide_ingester_options *options = &desired->options;
    int64_t longest_ms = options->retention.of[TIDE_SIGNAL_METRICS].time_ms;

    for (size_t i = 0; i < options->tenant_count && longest_ms > 0; i++) {
        const int64_t time_ms = options->tenants[i].retention.of[TIDE_SIGNAL_METRICS].time_ms;

        longest_ms = time_ms == 0 || time_ms > longest_ms ? time_ms : longest_ms;
    }
    tide__desired_settings_unref(desired);
    return longest_ms;
}

/* Returns how long it takes until room_bytes more are in use, if samples never leave memory but by
 * retention. */
static int64_t full_in_ms(struct tide_ingester *ingester, uint64_t room_bytes)
{
    struct tide_growth growth = {.ends_in_ms = longest_retention(ingester)};

    if (tide_forecast_due(&ingester->service->memory.heads, tide_clock_mono_ms()))
        tide_forecast_observe(&ingester->service->memory.heads, tide_clock_mono_ms(),
                              heads_bytes(ingester));
    growth.bytes_per_ms = tide_forecast_growth(&ingester->service->memory.heads);
    if (growth.ends_in_ms > 0)
        growth.ending_per_ms = growth.bytes_per_ms;
    return tide_growth_fills_in_ms(&growth, room_bytes);
}

void tide__memory_forecast_update(struct tide_ingester *ingester)
{
    const struct tide_ingester_options *options = &ingester->options;
    int64_t in_ms = INT64_MAX, full_ms = 0;

    if (options->memory == NULL)
        return;
    if (options->objects != NULL && tide_objects_is_configured(options->objects))
        ingester->service->memory.heads = (struct tide_forecast){0};
    else
        in_ms = full_in_ms(ingester, tide__memory(ingester).write_room_bytes);
    if (in_ms < FORESEEN_MS)
        full_ms = tide_clock_wall_ms() + in_ms;
    atomic_store_explicit(&ingester->service->memory.full_ms, full_ms, memory_order_relaxed);
    tide_metric_set(&full_time, full_ms / 1000);
}
