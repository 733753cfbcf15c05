/* Bounds how long deleted or expired data stays in checkpoints and in the Raft log, however little
 * is written. Once an hour, each replica takes a checkpoint without the entries from before the
 * previous round, and then the files of the log are replaced. This does not depend on deletions, so
 * it needs no state that a restart, a split or a copied checkpoint could lose. */
#include "service_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"

/* No further checkpoint begins after this part of a turn, so that the worker's other duties go on.
 */
#define TURN_MS 200
/* A round waits so long for a vacuum, which allows no checkpoint. One without a leader never ends.
 */
#define VACUUM_WAIT_MS 120000

TIDE_COUNTER(purges, "tide_ingester_wal_purges_total", "",
             "Hourly rounds that remove deleted data from checkpoints and from the Raft log.");

/* Returns false if the shard must be tried again, which it may ask for only if may_wait is set. */
static bool purge_shard(struct tide_shard *shard, bool may_wait)
{
    struct tide_diag diag = {{0}};
    const enum tide_err err =
        tide__shard_has_stopped(shard) ? TIDE_OK : tide__checkpoint_take(shard, &diag);

    if (err == TIDE_ERR_BUSY && may_wait)
        return false;
    if (err != TIDE_OK)
        tide_log(TIDE_LOG_WARN, "ingester",
                 "checkpoint failed; deleted data may stay on disk for another hour",
                 "shard=%u error=%s", shard->id,
                 diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    tide_raft_expire_entries(shard->group);
    return true;
}

void tide__wal_purge_turn(struct tide_ingester *ingester)
{
    struct wal_purge *purge = &ingester->service->purge;
    const int64_t now_ms = tide_clock_mono_ms();

    if (purge->due_ms == 0) {
        purge->due_ms = now_ms + tide_knobs.wal_purge_interval_ms;
        tide_metric_add(&purges, 0);
    }
    if (now_ms < purge->due_ms)
        return;
    for (; purge->shard < ingester->shard_count; purge->shard++) {
        struct tide_shard *shard;
        bool is_purged;

        if (tide_clock_mono_ms() - now_ms > TURN_MS)
            return;
        shard = tide__shard_use(ingester, purge->shard);
        if (shard == NULL)
            continue;
        if (purge->busy_ms == 0)
            purge->busy_ms = now_ms;
        is_purged = purge_shard(shard, now_ms - purge->busy_ms < VACUUM_WAIT_MS);
        tide__shard_release(shard);
        if (!is_purged)
            return;
        purge->busy_ms = 0;
    }
    tide_raft_purge(ingester->node);
    purge->shard = 0;
    purge->due_ms = now_ms + tide_knobs.wal_purge_interval_ms;
    tide_metric_add(&purges, 1);
}
