/* Follows how far the senders of this node are behind.
 *
 * That a series has had no sample for some time says nothing while its sender is held up. It has
 * ended only if newer samples have arrived without it. So whatever waits for the samples of live
 * series measures its time by the slowest sender, and not by the clock
 * (docs/design/series-admission.md). A push tells the progress of its sender even if it is refused.
 *
 * Senders have no identity here, so one that is silent while others write cannot be told from one
 * that has ended. Source: the low watermark of Akidau and others, "MillWheel" (VLDB 2013). */
#include "blocks_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/integer.h"

/* A late push counts for one to two such periods. Senders retry at least once a minute. */
#define PERIOD_MS 60000
/* Any tenant can send late samples, and so make the whole node wait. This bounds that wait. */
#define BEHIND_MS_MAX (INT64_C(20) * 60 * 1000)

void tide__progress_note(struct sender_progress *progress, int64_t now_ms, int64_t late_ms)
{
    /* The first sender that is back after a silence does not speak for the others. */
    const int64_t silent_ms = progress->noted_ms == 0 ? 0 : now_ms - progress->noted_ms;

    if (now_ms - progress->period_began_ms >= PERIOD_MS) {
        progress->period_began_ms = now_ms;
        progress->late_before_ms = progress->late_ms;
        progress->late_ms = 0;
    }
    progress->late_ms = tide_max_i64(progress->late_ms, tide_max_i64(late_ms, silent_ms));
    progress->noted_ms = tide_max_i64(progress->noted_ms, now_ms);
}

int64_t tide__progress_behind_ms(const struct sender_progress *progress, int64_t now_ms)
{
    const int64_t late_ms = tide_max_i64(progress->late_ms, progress->late_before_ms);

    if (progress->noted_ms == 0)
        return 0;
    return tide_min_i64(tide_max_i64(now_ms - progress->noted_ms, 0) + late_ms, BEHIND_MS_MAX);
}

void tide__senders_note(struct tide_ingester *ingester, int64_t now_ms, int64_t late_ms)
{
    struct census_state *census = &ingester->blocks->census;

    pthread_mutex_lock(&census->lock);
    tide__progress_note(&census->progress, now_ms, late_ms);
    pthread_mutex_unlock(&census->lock);
}

int64_t tide__senders_behind_ms(const struct tide_ingester *ingester, int64_t now_ms)
{
    struct census_state *census = &ingester->blocks->census;
    const bool is_plentiful = tide__memory(ingester).pressure < TIDE_PRESSURE_MODERATE;
    int64_t behind_ms;

    pthread_mutex_lock(&census->lock);
    /* Nobody looks at pushes while memory is plentiful, and that must not count as silence. */
    if (is_plentiful && census->live_evicted_ms == 0)
        census->progress = (struct sender_progress){0};
    behind_ms = tide__progress_behind_ms(&census->progress, now_ms);
    pthread_mutex_unlock(&census->lock);
    return behind_ms;
}

static void read_is_replaying(void *is_replaying, const struct shard_state *state)
{
    *(bool *)is_replaying = state->archive.replay != 0;
}

/* Returns how far the senders are behind. A replay does not wait for them: it needs the room of its
 * own series, and may have no senders at all. */
static int64_t senders_behind_ms(const struct tide_shard *shard, struct shard_state *state)
{
    bool is_replaying;

    tide__state_read(state, read_is_replaying, &is_replaying);
    return is_replaying ? 0 : tide__senders_behind_ms(shard->ingester, tide_clock_mono_ms());
}

int64_t tide__live_since(const struct tide_shard *shard, struct shard_state *state)
{
    const int64_t clock_ms = tide__clock_now(shard);
    const int64_t now_ms = clock_ms != INT64_MIN
                               ? clock_ms
                               : atomic_load_explicit(&state->now_ms, memory_order_relaxed);

    /* Without a time, only stale markers end series. */
    return now_ms == INT64_MIN
               ? 1
               : tide_max_i64(now_ms - senders_behind_ms(shard, state) - TIDE__ACTIVE_MS, 1);
}
