/* Takes the checkpoints that are due (checkpoint_policy.c) or requested, within the memory budget.
 */
#include "blocks_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/idle.h"
#include "tide/base/log.h"
#include "tide/base/memory_budget.h"

/* A checkpoint waits so long for other work to end, which may hang in a store. */
#define CHECKPOINT_MEMORY_WAIT_MS 30000
/* Compressed labels take long to replay for their size. So this part of their decompressed size
 * counts as log, too. With more, a distributor's restart would cause checkpoints. */
#define DECOMPRESSED_PART 8u

/* Removes files that a checkpoint of another replica has replaced, fragments that were still being
 * sent to another node, and a fetched state that is no longer needed. */
static void leftovers_sweep(struct tide_shard *shard)
{
    struct shard_state *unused = NULL;
    struct tide_raft_group_stats stats;
    bool leftovers;

    if (shard->ingester->replicas == NULL)
        return;
    tide_raft_group_stats(shard->group, &stats);
    pthread_mutex_lock(&shard->files_lock);
    leftovers = shard->leftovers;
    if (!stats.fetching) {
        unused = shard->prepared;
        shard->prepared = NULL;
    }
    pthread_mutex_unlock(&shard->files_lock);
    tide__state_unref(unused);
    if (leftovers)
        tide__checkpoint_cleanup(shard, false);
}

static enum checkpoint_due checkpoint_due(struct tide_shard *shard)
{
    const uint64_t decompressed =
        atomic_load_explicit(&shard->decompressed_bytes, memory_order_relaxed);
    struct tide_raft_group_stats stats;

    if (shard->blocks_part->growth.waiting_ms != 0)
        return CHECKPOINT_NOW;
    tide_raft_group_stats(shard->group, &stats);
    return tide__checkpoint_due(shard, stats.log_bytes + decompressed / DECOMPRESSED_PART,
                                shard->ingester->options.checkpoint_log_bytes,
                                tide_clock_mono_ms());
}

/* Takes a checkpoint within the memory budget. One that may wait returns TIDE_ERR_BUSY while other
 * work has the memory, because this thread must go on writing the time. */
static enum tide_err checkpoint_within_budget(struct tide_shard *shard, bool may_wait,
                                              struct tide_diag *diag)
{
    struct shard_state *state = tide__shard_state(shard);
    const uint64_t bytes = tide__checkpoint_memory_bytes(state);
    struct log_growth *growth = &shard->blocks_part->growth;
    struct tide_memory_consumer memory;
    enum tide_err err = TIDE_OK;

    tide__state_unref(state);
    tide_memory_consumer_begin(&memory, TIDE_MEMORY_FLUSH, NULL);
    if (growth->waiting_ms == 0)
        growth->waiting_ms = tide_clock_mono_ms();
    if (!may_wait || tide_clock_mono_ms() - growth->waiting_ms >= CHECKPOINT_MEMORY_WAIT_MS)
        tide_memory_reserve_wait(&memory, bytes, 0, NULL);
    else if (tide_memory_reserve(&memory, bytes) != TIDE_MEMORY_GRANTED)
        err = TIDE_ERR_BUSY;
    if (err == TIDE_OK) {
        growth->waiting_ms = 0;
        err = tide__checkpoint_take(shard, diag);
    }
    tide_memory_consumer_end(&memory);
    return err;
}

static enum tide_err checkpoint_all(struct tide_ingester *ingester, bool due_only,
                                    struct tide_diag *diag)
{
    struct dirty_tracker *dirty = &ingester->blocks->checkpoint_dirty;
    enum tide_err first = TIDE_OK;

    tide__dirty_begin(dirty);
    for (uint32_t i = 0; i < ingester->shard_count; i++) {
        struct tide_shard *shard =
            due_only ? tide__dirty_use(dirty, ingester, i) : tide__shard_use(ingester, i);
        struct tide_diag cause = {{0}};
        enum checkpoint_due due;
        enum tide_err err = TIDE_OK;

        if (shard == NULL)
            continue;
        due = due_only ? checkpoint_due(shard) : CHECKPOINT_NOW;
        if (due == CHECKPOINT_NOW && !tide__shard_has_stopped(shard))
            err = checkpoint_within_budget(shard, due_only, &cause);
        if (err != TIDE_OK)
            tide_idle_note_busy("shard %u: %s", i, tide_err_text(err));
        if (err != TIDE_OK || due == CHECKPOINT_WHEN_IDLE)
            dirty->seen[i] = 0;
        leftovers_sweep(shard);
        tide__shard_release(shard);
        if (err == TIDE_OK || (due_only && err == TIDE_ERR_BUSY))
            continue;
        TIDE_CODE_PROBE("checkpoint: it fails");
        tide_log(TIDE_LOG_WARN, "ingester", "checkpoint failed", "shard=%u error=%s", i,
                 cause.text[0] != '\0' ? cause.text : tide_err_text(err));
        if (first == TIDE_OK)
            first = tide_diag_err(diag, err, "%s", cause.text);
    }
    return first;
}

enum tide_err tide_ingester_checkpoint(struct tide_ingester *ingester, struct tide_diag *diag)
{
    enum tide_err err;

    pthread_mutex_lock(&ingester->lock);
    err = checkpoint_all(ingester, false, diag);
    pthread_mutex_unlock(&ingester->lock);
    return err;
}

void tide__checkpoints_take_due(struct tide_ingester *ingester)
{
    /* A failure was logged, and the log is still there: it is retried at the next turn. */
    (void)!checkpoint_all(ingester, true, NULL);
}
