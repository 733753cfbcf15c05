/* The flush policy for bulk signals, such as logs. Their heads hold pushes that nothing is appended
 * to, so waiting gains nothing but larger blocks. A head is flushed whole: the larger ones as soon
 * as the shard has used its part of the memory, and all at a fixed interval. */
#include "blocks_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"

/* Heads are flushed when all shards together would take this part of the share. The rest is for
 * pushes that arrive while the flusher works through the shards. */
#define FLUSH_DIVISOR 2u
/* While memory is short, the share shrinks by this factor. */
#define SHORT_DIVISOR 8u
/* No bulk signal is flushed into a catalog with this many blocks, unless few of them are its own.
 * The rest is for other signals. */
#define BLOCKS_MAX ((size_t)TIDE__BLOCKS_MAX / 4 * 3)
#define FEW_BLOCKS ((size_t)TIDE__BLOCKS_MAX / 16)
#define WARNING_INTERVAL_MS 60000

uint64_t tide__bulk_share(const struct tide_ingester *ingester, enum tide_signal_id signal)
{
    const struct tide_ingester_options *options = &ingester->options;
    const enum tide_memory_pressure pressure = tide__memory(ingester).pressure;
    const uint64_t bytes_max = options->bulk[signal].memory_bytes_max;
    const bool flushes = options->objects != NULL && tide_objects_is_configured(options->objects);

    if (pressure >= TIDE_PRESSURE_CRITICAL)
        return 0;
    if (pressure >= TIDE_PRESSURE_HIGH)
        return flushes ? bytes_max / SHORT_DIVISOR : 0;
    return flushes && bytes_max > 0 ? bytes_max : UINT64_MAX;
}

uint64_t tide__bulk_flush_bytes(const struct tide_ingester *ingester, enum tide_signal_id signal)
{
    const uint32_t shards = atomic_load_explicit(&ingester->local_count, memory_order_relaxed);

    return tide__bulk_share(ingester, signal) / FLUSH_DIVISOR / (shards == 0 ? 1 : shards);
}

/* Returns whether the catalog takes more blocks of a bulk signal, and logs it if not. */
static bool has_room(const struct tide_shard *shard, struct shard_state *state,
                     const struct tide_signal *signal)
{
    static struct tide_log_limit warnings;
    const size_t count = tide__state_summary(state).block_count;

    if (count < BLOCKS_MAX || tide__state_count_blocks(state, signal->id) < FEW_BLOCKS)
        return true;
    if (tide_log_is_due(&warnings, WARNING_INTERVAL_MS))
        tide_log(TIDE_LOG_ERROR, "ingester",
                 "a shard has too many blocks to flush a signal, whose pushes will be rejected: "
                 "shorten its retention",
                 "shard=%u blocks=%zu signal=%s", shard->id, count, signal->name);
    return false;
}

bool tide__bulk_is_due(struct tide_shard *shard, const struct tide_signal *signal,
                       uint64_t *head_bytes_min)
{
    const int64_t wanted_ms = shard->ingester->options.bulk[signal->id].flush_interval_ms;
    struct shard_state *state = tide__shard_state(shard);
    const int64_t now_ms = atomic_load_explicit(&state->now_ms, memory_order_relaxed);
    const int64_t published_ms =
        atomic_load_explicit(&state->published_ms[signal->id], memory_order_relaxed);
    const struct head_totals totals = tide__state_head_totals(state, signal->id);
    const bool may_flush = totals.heads_with_items > 0 && has_room(shard, state, signal);

    tide__state_unref(state);
    *head_bytes_min = 0;
    if (!may_flush)
        return false;
    /* If the time was set back, the last flush counts as very long ago. */
    if (now_ms != INT64_MIN && published_ms != INT64_MIN &&
        (published_ms > now_ms ||
         now_ms - published_ms >= (wanted_ms > 0 ? wanted_ms : signal->partition_ms)))
        return true;
    /* One busy tenant must not cause a tiny block for each of the others every few seconds. The
     * heads below half of the mean have less than half of the bytes together. */
    *head_bytes_min = totals.bytes / totals.heads_with_items / 2;
    return totals.bytes >= tide__bulk_flush_bytes(shard->ingester, signal->id);
}
