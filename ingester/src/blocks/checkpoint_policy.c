/* Decides when a replica takes a checkpoint. Restoring samples is about ten times as fast as
 * replaying them, and they take less than half of the space. */
#include "blocks_state_private.h"

#include "tide/base/code_probe.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"

/* Recent samples need only this part of the threshold, but at least
 * tide_knobs.checkpoint_samples_log_bytes_min. */
#define SAMPLES_PART 4u
/* A shard is idle if its log has grown by less than 1/IDLE_GROWTH in tide_knobs.checkpoint_idle_ms.
 * Steady writes add more than that, because the log has at most an hour. */
#define IDLE_GROWTH 1024u
/* An idle shard needs only this part of the threshold, but at least
 * tide_knobs.checkpoint_idle_log_bytes_min. */
#define IDLE_PART 16u

/* Returns whether an early checkpoint is worth its cost. That of a backfill is soon obsolete, and
 * that of a bulk signal has the same pushes as the log. */
static bool has_recent_samples(struct tide_shard *shard)
{
    struct shard_state *state = tide__shard_state(shard);
    const int64_t now_ms = atomic_load_explicit(&state->now_ms, memory_order_relaxed);
    uint64_t all = 0, backfilled = 0;
    bool has_bulk = false;

    for (enum tide_signal_id id = 0; id < TIDE_SIGNALS; id++) {
        const struct tide_signal *signal = tide__signal(shard->ingester, id);
        uint64_t items, old_items;

        if (tide__state_head_count(state, id) == 0)
            continue;
        has_bulk = has_bulk || tide__is_bulk(signal);
        if (has_bulk || now_ms == INT64_MIN)
            continue;
        /* The counts are those of whole partitions, and the last of a backfill has recent samples
         * too. */
        (void)tide__state_count_before(
            state, id,
            tide__backfill_before(shard->ingester, signal, now_ms - signal->partition_ms),
            &old_items);
        (void)tide__state_count_before(state, id, INT64_MAX, &items);
        backfilled += old_items;
        all += items;
    }
    tide__state_unref(state);
    return !has_bulk && backfilled <= all / 2;
}

/* The log may grow to the size of the last checkpoint: then all checkpoints together cost about as
 * many writes as the log itself, however large the heads are, and a restart replays at most as much
 * as it restores. While old samples are about to go into blocks, the log may grow twice as long,
 * because the checkpoint after that is small. One is due after a split, which restarts and new
 * replicas would otherwise repeat. */
static bool log_is_long(struct tide_shard *shard, uint64_t log_bytes, uint64_t due)
{
    pthread_mutex_lock(&shard->files_lock);
    if (due < shard->checkpoint_bytes)
        due = shard->checkpoint_bytes;
    if (shard->split_index > shard->checkpoint_index) {
        TIDE_CODE_PROBE("checkpoint: one is due after a split");
        due = 0;
    }
    pthread_mutex_unlock(&shard->files_lock);
    return log_bytes >= due && (log_bytes / 2 >= due || !tide__flush_is_near(shard));
}

static bool is_idle(struct log_growth *growth, uint64_t log_bytes, int64_t mono_ms)
{
    if (log_bytes < growth->bytes || log_bytes - growth->bytes > log_bytes / IDLE_GROWTH) {
        growth->bytes = log_bytes;
        growth->changed_ms = mono_ms;
    }
    return mono_ms - growth->changed_ms >= tide_knobs.checkpoint_idle_ms;
}

enum checkpoint_due tide__checkpoint_due(struct tide_shard *shard, uint64_t log_bytes,
                                         uint64_t threshold, int64_t mono_ms)
{
    const bool idle = is_idle(&shard->blocks_part->growth, log_bytes, mono_ms);

    if (log_is_long(shard, log_bytes, threshold))
        return CHECKPOINT_NOW;
    if (log_is_long(
            shard, log_bytes,
            tide_max_u64(threshold / SAMPLES_PART, tide_knobs.checkpoint_samples_log_bytes_min))) {
        TIDE_CODE_PROBE("checkpoint: recent samples may make one due early");
        return has_recent_samples(shard) ? CHECKPOINT_NOW : CHECKPOINT_NOT_DUE;
    }
    if (log_bytes < tide_max_u64(threshold / IDLE_PART, tide_knobs.checkpoint_idle_log_bytes_min) ||
        mono_ms < shard->blocks_part->growth.again_ms)
        return CHECKPOINT_NOT_DUE;
    if (!idle) {
        TIDE_CODE_PROBE("checkpoint: one waits for an idle shard");
        return CHECKPOINT_WHEN_IDLE;
    }
    if (tide__flush_is_near(shard) || !has_recent_samples(shard))
        return CHECKPOINT_NOT_DUE;
    shard->blocks_part->growth.again_ms = mono_ms + tide_knobs.checkpoint_idle_again_ms;
    return CHECKPOINT_NOW;
}
