/* Warns of samples of HA replicas that come too late for the choice, because their time is in
 * blocks already (docs/reference/known-limits.md). Nothing here changes a head. */
#include "ingest_private.h"

#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/rfc3339.h"

/* A series that is not in memory counts as new if its samples are at most so late. That is far less
 * than the time until it expires, because evictions and deletions can remove it sooner. */
#define NEW_SERIES_DELAY_MS 600000

static void warn(struct tide_log_limits *limits, const struct tenant *tenant, const char *message,
                 int64_t ts_ms)
{
    char time[TIDE_RFC3339_TEXT_MAX];

    if (tide_log_is_due_for(limits, tenant->name, TIDE__WARNING_INTERVAL_MS))
        tide_log(TIDE_LOG_WARN, "ingester", message, "tenant=%.*s sample_time=%s",
                 TIDE_SLICE_ARGS(tenant->name), tide_rfc3339_write(ts_ms, 1000, 0, time));
}

void tide__ha_warn_if_preferred(const struct tenant *tenant, uint32_t ref, uint32_t replica,
                                int64_t ts_ms)
{
    static struct tide_log_limits limits;
    const struct tide__ha_series *m = tide__series_table_find(&tenant->tables[TABLE_HA], ref);

    if (m == NULL || m->newest.last == TIDE__HA_UNNAMED || m->newest.last <= replica)
        return;
    /* Only the replica of the newest flushed sample is known. A backlog gets there in the end. */
    if (ts_ms > m->newest.to_ms - tide__ha_reach(m))
        warn(&limits, tenant,
             "the preferred HA replica was behind during a flush, so some series keep the scrape "
             "of the other one; sums and percentiles may be wrong around this time",
             ts_ms);
}

void tide__ha_warn_if_gaps_are_lost(const struct tenant *tenant, uint32_t ref, int64_t ts_ms)
{
    static struct tide_log_limits limits;
    const struct tide__ha_series *m = tide__series_table_find(&tenant->tables[TABLE_HA], ref);

    if (m != NULL && (m->older_count == TIDE__HA_SERIES_GAPS_MAX ||
                      ts_ms < m->newest.to_ms - TIDE__HA_SHORT_GAP_AGE_MS))
        warn(&limits, tenant,
             "samples of an HA replica count as duplicates, but are so late that their series may "
             "have forgotten a short gap that they would fill",
             ts_ms);
}

void tide__ha_warn_if_forgotten(const struct applier *applier, const struct tenant *tenant,
                                const struct tide_head_replica_samples *samples)
{
    static struct tide_log_limits limits;
    /* A replay may have begun without any series. */
    const int64_t before_ms = applier->is_replayed
                                  ? INT64_MAX
                                  : tide_max_i64(applier->push.now_ms, 0) - NEW_SERIES_DELAY_MS;
    int64_t oldest_ms = INT64_MAX;

    for (size_t i = 0; i < samples->count; i++) {
        const int64_t ts_ms = samples->times_ms[i];
        /* A sample that does not count as usage may be stored all the same. */
        const bool is_accepted = samples->whys[i] == TIDE_OK || samples->whys[i] == TIDE_ERR_EXISTS;

        if (ts_ms < before_ms && ts_ms < oldest_ms && is_accepted &&
            tide__series_table_find(&tenant->tables[TABLE_HA], samples->refs[i]) == NULL)
            oldest_ms = ts_ms;
    }
    if (oldest_ms != INT64_MAX &&
        oldest_ms < tide_shard_unflushed_since(applier->shard, TIDE_SIGNAL_METRICS, tenant->name))
        warn(&limits, tenant,
             "old or replayed samples of an HA replica are of a series that is not in memory; if "
             "blocks have those of another replica, both count, and in a series that has ended, "
             "one that fills a gap may be taken for a duplicate",
             oldest_ms);
}

static void warn_if_flushed(const struct tenant *tenant, const uint32_t *refs,
                            const int64_t *times_ms, size_t count)
{
    static struct tide_log_limits limits;

    for (size_t i = 0; i < count; i++) {
        if (!tide__ha_is_flushed(&tenant->tables[TABLE_HA], refs[i], TIDE__HA_UNNAMED, times_ms[i]))
            continue;
        warn(&limits, tenant,
             "samples without a replica label have times that are flushed for an HA pair; both "
             "count, unless their timestamps are equal",
             times_ms[i]);
        return;
    }
}

void tide__ha_warn_if_unnamed(const struct tenant *tenant, const struct tide_push *push,
                              const struct tide__resolved *refs)
{
    if (tenant->tables[TABLE_HA].items.count == 0 || push->replaces)
        return;
    warn_if_flushed(tenant, refs->samples, push->times_ms, push->sample_count);
    warn_if_flushed(tenant, refs->histograms, push->histogram_times_ms, push->histogram_count);
}
