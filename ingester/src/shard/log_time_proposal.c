/* Writes the time into the log of each shard that this node leads; log_time_private.h says how it
 * is used. In a cluster this is the latest time that the clocks of most replicas have reached, so
 * that one wrong clock changes nothing, even that of the leader. */
#include "shard_private.h"

#include "tide/base/clock.h"
#include "tide/base/format.h"
#include "tide/base/log.h"

#define TELL_MS 60000
/* The same for a shard without samples in memory, so that its group can become quiescent. Retention
 * deletes blocks in steps of this length anyway. */
#define TELL_EMPTY_MS ((int64_t)TIDE__RETENTION_STEP_MS)
/* Smallest jump of the wall clock that is logged. */
#define JUMP_MS 60000

int64_t tide__clock_now(const struct tide_shard *shard)
{
    const struct tide_ingester_options *options = &shard->ingester->options;
    int64_t offset_ms;

    if (shard->ingester->replicas == NULL)
        return options->clock_ms == NULL ? tide_clock_wall_ms() : options->clock_ms();
    offset_ms = atomic_load_explicit(&shard->clock_offset_ms, memory_order_relaxed);
    return offset_ms == INT64_MIN ? INT64_MIN : offset_ms + tide_clock_mono_ms();
}

void tide__clock_watch(int64_t *last_offset_ms)
{
    const int64_t offset_ms = tide_clock_wall_ms() - tide_clock_mono_ms();
    const int64_t jump_ms = *last_offset_ms == 0 ? 0 : offset_ms - *last_offset_ms;

    *last_offset_ms = offset_ms;
    if (jump_ms > JUMP_MS)
        tide_log(TIDE_LOG_WARN, "ingester", "the system clock jumped forward",
                 "seconds=%lld next=the retention uses it after an hour",
                 (long long)(jump_ms / 1000));
    else if (jump_ms < -JUMP_MS)
        tide_log(TIDE_LOG_WARN, "ingester", "the system clock jumped backward",
                 "seconds=%lld next=samples that seem to be in the future get 503",
                 (long long)(-jump_ms / 1000));
}

/* Logs the time that the clocks showed ago_ms before now. After a failure, the next reading follows
 * in a minute. */
static void tell(struct tide_shard *shard, int64_t passed_ms, int64_t ago_ms)
{
    Store__Clock clock = STORE__CLOCK__INIT;
    struct tide_buf item = {0};

    clock.clock_ms = tide__clock_now(shard);
    if (clock.clock_ms != INT64_MIN)
        clock.clock_ms -= ago_ms;
    clock.passed_ms = passed_ms;
    tide__item_write(tide_format() > TIDE_FORMAT_LAST ? TIDE__ITEM_NEXT : TIDE__ITEM_CLOCK, &clock,
                     &item);
    if (clock.clock_ms != INT64_MIN && tide_buf_ok(&item) == TIDE_OK)
        tide__shard_propose_background(shard, &item, NULL, NULL);
    tide_buf_deinit(&item);
}

void tide__clock_propose(struct tide_shard *shard, int64_t passed_ms)
{
    tell(shard, passed_ms, 0);
}

bool tide__clock_propose_due(struct tide_shard *shard, bool now)
{
    const int64_t mono_ms = tide_clock_mono_ms();
    const uint64_t term = atomic_load_explicit(&shard->term, memory_order_relaxed);
    const bool first = shard->clock_told_ms == 0 || shard->clock_term != term;
    const int64_t now_ms = tide__clock_now(shard);
    /* The node has measured no time before it became leader. */
    int64_t passed_ms = first ? 0 : mono_ms - shard->clock_told_ms;

    if (!tide__shard_proposes(shard))
        return true;
    if (now_ms == INT64_MIN)
        return !first;
    /* A clock that was set back is written to the log at once. Until then, new samples that go into
     * blocks are deleted if they are older than the retention according to the previous time. */
    if (!first && !now && now_ms - mono_ms >= shard->clock_lead_ms - JUMP_MS &&
        (passed_ms < TELL_MS || (passed_ms < TELL_EMPTY_MS && tide__shard_is_empty(shard))))
        return true;
    /* An entry counts for at most TIDE__TIME_STEP_MS_MAX, so a longer time needs several. If even
     * more time has passed, this process was halted. */
    for (; passed_ms > TIDE__TIME_STEP_MS_MAX && passed_ms < 2 * TELL_EMPTY_MS;
         passed_ms -= TELL_MS)
        tell(shard, TELL_MS, passed_ms - TELL_MS);
    tell(shard, passed_ms, 0);
    shard->clock_told_ms = mono_ms;
    shard->clock_term = term;
    shard->clock_lead_ms = now_ms - mono_ms;
    return true;
}
