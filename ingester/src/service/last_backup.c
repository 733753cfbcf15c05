#include "tide/ingester/last_backup.h"

#include "service_private.h"

#include "tide/base/integer.h"
#include "tide/base/metrics.h"
#include "tide/base/number.h"

/* Returns the time that a shard on this node has, or 0. */
static int64_t time_in_shard(struct tide_ingester *ingester, uint32_t id)
{
    struct tide_shard *shard = tide__shard_use(ingester, id);
    const struct kv_entry *entry;
    struct shard_state *state;
    int64_t time_ms = 0;

    if (shard == NULL)
        return 0;
    state = tide__shard_state(shard);
    pthread_rwlock_rdlock(&state->lock);
    entry = tide__kv_find(&state->kv, TIDE_SLICE(TIDE_LAST_BACKUP_KEY));
    if (entry != NULL && !tide_number_parse_i64(entry->value, &time_ms))
        time_ms = 0;
    pthread_rwlock_unlock(&state->lock);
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
