/* Estimates how long this node will copy its missing blocks, from how fast it has copied others. */
#include "repair_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/number.h"

#include <math.h>

/* The rate is that of about the last ten minutes of copying, since the load of the nodes changes.
 */
#define MEASURED_MS_MAX 600000.0
/* The log gets no estimate from a shorter time, in which a few small blocks would decide it. */
#define LOGGED_MEASURED_MS_MIN 10000.0
#define LOG_INTERVAL_MS 60000

struct repair_totals tide__repair_totals(const struct repair *repair)
{
    const uint64_t bytes_per_s =
        atomic_load_explicit(&repair->progress.bytes_per_s, memory_order_relaxed);
    struct repair_totals totals = {0};

    for (uint32_t i = 0; i < atomic_load(&repair->ingester->shard_count); i++) {
        struct tide_shard *shard = tide__shard_use(repair->ingester, i);
        const struct repair_part *part;

        if (shard == NULL)
            continue;
        part = shard->repair_part;
        totals.missing_blocks += atomic_load_explicit(&part->missing_blocks, memory_order_relaxed);
        totals.missing_bytes += atomic_load_explicit(&part->missing_bytes, memory_order_relaxed);
        totals.lost_blocks += atomic_load_explicit(&part->lost_blocks, memory_order_relaxed);
        tide__shard_release(shard);
    }
    if (bytes_per_s > 0)
        totals.remaining_s = (totals.missing_bytes + bytes_per_s - 1) / bytes_per_s;
    return totals;
}

static void log_estimate(struct repair *repair, uint64_t bytes_per_s)
{
    const struct repair_totals totals = tide__repair_totals(repair);
    char remaining[65];

    if (totals.missing_blocks == 0)
        return;
    remaining[tide_duration_format(tide_seconds_to_ms((double)totals.remaining_s), remaining)] =
        '\0';
    repair->progress.next_log_ms = tide_clock_mono_ms() + LOG_INTERVAL_MS;
    tide_log(TIDE_LOG_INFO, "ingester", "copying missing blocks from other replicas",
             "blocks=%llu bytes=%llu bytes_per_second=%llu remaining=%s",
             (unsigned long long)totals.missing_blocks, (unsigned long long)totals.missing_bytes,
             (unsigned long long)bytes_per_s, remaining);
}

void tide__repair_note_copied(struct repair *repair, uint64_t bytes, int64_t took_ms)
{
    struct repair_progress *progress = &repair->progress;
    double bytes_per_s;

    if (progress->measured_ms > MEASURED_MS_MAX) {
        progress->measured_ms /= 2;
        progress->measured_bytes /= 2;
    }
    progress->measured_ms += fmax((double)took_ms, 1);
    progress->measured_bytes += (double)bytes;
    /* The pauses that keep the rate limit lie between the copies, and so are not in took_ms. */
    bytes_per_s = fmin(1000 * progress->measured_bytes / progress->measured_ms,
                       (double)repair->copy_bytes_per_s);
    atomic_store_explicit(&progress->bytes_per_s, (uint64_t)bytes_per_s, memory_order_relaxed);
    if (progress->measured_ms >= LOGGED_MEASURED_MS_MIN &&
        tide_clock_mono_ms() >= progress->next_log_ms)
        log_estimate(repair, (uint64_t)bytes_per_s);
}
