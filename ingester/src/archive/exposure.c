/* What the store lacks of a shard: its backlog, and the gaps that no flush has closed. */
#include "archive_parts_private.h"

#include "tide/base/integer.h"

struct reading {
    enum tier tier;
    bool counts_purges;
    struct coverage coverage;
};

static void read_coverage(void *context, const struct shard_state *state)
{
    struct reading *reading = context;

    reading->coverage = state->archive.coverage;
    if (!reading->counts_purges)
        reading->coverage.purged_index = 0;
    if (reading->tier == TIER_COLD)
        reading->coverage = tide__coverage_without_hot(reading->coverage, &state->blocks);
}

struct coverage tide__state_coverage(struct shard_state *state, enum tier tier)
{
    struct reading reading = {.tier = tier, .counts_purges = true};

    tide__state_read(state, read_coverage, &reading);
    return reading.coverage;
}

/* Returns a time before which the store has the blocks of a signal. A bulk signal is sealed some
 * time before its blocks are published, but in less than a partition unless the store is away. */
static int64_t unflushed_since(struct shard_state *state, const struct tide_signal *signal,
                               enum tier tier)
{
    const int64_t published_ms =
        atomic_load_explicit(&state->published_ms[signal->id], memory_order_relaxed);
    int64_t since_ms = published_ms;

    if (published_ms != INT64_MIN)
        since_ms = tide__is_bulk(signal)
                       ? published_ms - signal->partition_ms
                       : tide__backfill_before(state->ingester, signal, published_ms);
    if (tier == TIER_COLD)
        since_ms = tide_min_i64(since_ms, tide__state_oldest_hot(state, signal->id));
    return since_ms;
}

/* Returns what is left of a gap. */
static struct gap open_part(struct shard_state *state, enum tide_signal_id id, enum tier tier,
                            struct gap gap)
{
    /* What a purge has given up counts as covered, but is exactly what the store lacks. */
    struct reading reading = {.tier = tier, .counts_purges = false};
    const struct tide_signal *signal = tide__signal(state->ingester, id);

    if (gap.log_index == 0 || signal == NULL)
        return (struct gap){.log_index = 0};
    tide__state_read(state, read_coverage, &reading);
    if (tide__is_covered(&reading.coverage.of[id], gap.index, gap.until_ms))
        return (struct gap){.log_index = 0};
    if (gap.since_ms == 0 || !tide__is_bulk(signal))
        gap.since_ms = tide_max_i64(gap.since_ms, unflushed_since(state, signal, tier));
    gap.since_ms = tide_min_i64(gap.since_ms, gap.until_ms);
    return gap;
}

struct exposure tide__exposure(struct shard_state *state, enum tier tier)
{
    struct exposure exposure = {.backlog_bytes = 0};

    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++) {
        struct backlog backlog;

        tide__backlog_copy(state, signal, false, &backlog);
        exposure.backlog_bytes += backlog.records.len;
        exposure.gaps[signal] = open_part(state, signal, tier, backlog.gap);
        if (backlog.since_ms != 0 &&
            (exposure.since_ms == 0 || backlog.since_ms < exposure.since_ms))
            exposure.since_ms = backlog.since_ms;
    }
    return exposure;
}

enum tide_err tide__archive_propose(struct tide_ingester *ingester, uint32_t shard,
                                    const Archive__Change *change)
{
    return tide__history_propose(ingester, shard, TIDE__ITEM_ARCHIVE, change);
}
