/* What the store lacks of a shard: its backlog, and the gaps that no flush has closed. */
#include "archive_parts_private.h"

#include "tide/base/integer.h"

static void read_coverage(void *out, const struct shard_state *state)
{
    *(struct coverage *)out = state->archive.coverage;
}

struct coverage tide__state_coverage(struct shard_state *state)
{
    struct coverage coverage;

    tide__state_read(state, read_coverage, &coverage);
    return coverage;
}

/* Returns a time before which the store has the blocks of a signal. A bulk signal is sealed some
 * time before its blocks are published, but in less than a partition unless the store is away. */
static int64_t unflushed_since(struct shard_state *state, const struct tide_signal *signal)
{
    const int64_t published_ms =
        atomic_load_explicit(&state->published_ms[signal->id], memory_order_relaxed);

    if (published_ms == INT64_MIN)
        return INT64_MIN;
    return tide__is_bulk(signal) ? published_ms - signal->partition_ms
                                 : tide__backfill_before(state->ingester, signal, published_ms);
}

/* Returns what is left of a gap. */
static struct gap open_part(struct shard_state *state, enum tide_signal_id id, struct gap gap)
{
    struct coverage coverage;
    const struct tide_signal *signal = tide__signal(state->ingester, id);

    if (gap.log_index == 0 || signal == NULL)
        return (struct gap){.log_index = 0};
    coverage = tide__state_coverage(state);
    if (tide__is_covered(&coverage.of[id], gap.index, gap.until_ms))
        return (struct gap){.log_index = 0};
    if (gap.since_ms == 0 || !tide__is_bulk(signal))
        gap.since_ms = tide_max_i64(gap.since_ms, unflushed_since(state, signal));
    gap.since_ms = tide_min_i64(gap.since_ms, gap.until_ms);
    return gap;
}

struct exposure tide__exposure(struct shard_state *state)
{
    struct exposure exposure = {.backlog_bytes = 0};

    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++) {
        struct backlog backlog;

        tide__backlog_copy(state, signal, false, &backlog);
        exposure.backlog_bytes += backlog.records.len;
        exposure.gaps[signal] = open_part(state, signal, backlog.gap);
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
