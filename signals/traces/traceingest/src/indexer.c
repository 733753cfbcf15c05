/* The thread that keeps the index of trace ids up to date, for leaders and followers alike. */
#include "traceingest_private.h"

#include "tide/base/clock.h"
#include "tide/base/thread.h"
#include "tide/base/waiter.h"

/* Flushes, compactions and scans wake the thread. This is for restores, new replicas and retries.
 */
#define POLL_MS 15000
/* The entries of a shard stay this long without a replica, which may only be catching up. */
#define ABSENT_MS INT64_C(3600000)

static void list(void *pinned, struct tide_slice tenant, const struct tide_catalog_sink *sink)
{
    if (((const struct tide_pinned *)pinned)->count > 0)
        tide_pinned_list(pinned, 0, tenant, sink);
}

/* A replica that is still replaying its log is skipped, because its catalog is of the past. */
static enum tide_err update_shard(struct traces *traces, uint32_t shard)
{
    const struct tide_read_consistency any = {.consistency = TIDE_CONSISTENCY_ANY};
    const struct tide_query_limits limits = {.read_consistency = &any};
    const struct tide_pin_request request = {
        .signal = TIDE_SIGNAL_TRACES, .shards = &shard, .shard_count = 1};
    int64_t *absent_ms = &traces->absent_ms[shard];
    struct tide_pinned pinned;
    enum tide_err err = TIDE_OK;

    if (tide_ingester_pin(traces->ingester, &request, &limits, &pinned, NULL) == TIDE_OK)
        *absent_ms = 0;
    else if (*absent_ms == 0)
        *absent_ms = tide_clock_mono_ms();
    if (*absent_ms == 0 || tide_clock_mono_ms() - *absent_ms >= ABSENT_MS)
        err = tide_traces_index_update(
            traces->index,
            &(struct tide_traces_catalog){.shard = shard, .context = &pinned, .list = list}, NULL);
    tide_pinned_release(&pinned);
    return err;
}

static enum tide_err check_stopping(const void *worker, bool stalled)
{
    (void)stalled;
    return tide_worker_stopping(worker) ? TIDE_ERR_CANCELED : TIDE_OK;
}

int64_t tide__indexer_turn(void *context)
{
    struct traces *traces = context;
    const uint32_t count = tide_ingester_shard_count(traces->ingester);
    bool more = false;
    enum tide_err err = TIDE_OK;

    tide_thread_lower_priority(); /* Not the lowest, because queries are slower meanwhile. */
    (void)tide_waiter_set(
        (struct tide_waiter){.check = check_stopping, .context = traces->indexer});
    /* The index logs its failures. */
    for (uint32_t i = 0; err == TIDE_OK && i < count; i++) {
        err = update_shard(traces, i);
        more = more || err == TIDE_ERR_BUSY;
        err = err == TIDE_ERR_BUSY ? TIDE_OK : err;
    }
    return tide_traces_index_maintain(traces->index, false) || more ? 0 : POLL_MS;
}
