#include "tide/ingester/last_backup.h"

#include "service_private.h"

#include "tide/base/integer.h"
#include "tide/base/metrics.h"

/* Returns the time that a shard on this node has, or 0. */
static int64_t time_in_shard(struct tide_ingester *ingester, uint32_t id)
{
    struct tide_shard *shard = tide__shard_use(ingester, id);
    struct shard_state *state;
    int64_t time_ms;

    if (shard == NULL)
        return 0;
    state = tide__shard_state(shard);
    time_ms = tide__state_kv_number(state, TIDE_SLICE(TIDE_LAST_BACKUP_KEY));
    tide__state_unref(state);
    tide__shard_release(shard);
    return time_ms;
}

void tide__last_backup_print(struct tide_ingester *ingester, struct tide_buf *out)
{
    int64_t time_ms = 0;

    for (uint32_t i = 0; i < ingester->shard_count; i++)
        time_ms = tide_max_i64(time_ms, time_in_shard(ingester, i));
    tide_metrics_family(out, "tide_backup_last_success_timestamp_seconds", "gauge",
                        "When the last complete backup of all tenants ended; 0 if this ingester "
                        "knows of none.");
    tide_metrics_sample(out, "tide_backup_last_success_timestamp_seconds", "",
                        (double)time_ms / 1000);
}
