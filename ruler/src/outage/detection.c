/* Finds the times in which senders may not have reached the store. */
#include "ruler_private.h"

#include "tide/base/clock.h"

#define NS_MS INT64_C(1000000)
/* If a group is evaluated later than this, the store may have been away. */
#define OUTAGE_NS (5000 * NS_MS)
/* A group that stalls after more evaluation times in a row is just slow, or its ruler is
 * overloaded. Its outage would never end. */
#define STALLS_MAX 3u
/* The end of an outage of the distributors is known to about this time. */
#define WRITE_OUTAGE_LAG_MS 2000

void tide__outage_note(struct tide__group_state *state, int64_t start_ms, int64_t end_ms)
{
    struct tide__time_range *newest = state->outages;

    if (start_ms > state->eval_time_ns / NS_MS)
        start_ms = state->eval_time_ns / NS_MS;
    if (state->outage_count > 0 && start_ms <= newest->to_ms) {
        newest->from_ms = start_ms < newest->from_ms ? start_ms : newest->from_ms;
        newest->to_ms = end_ms > newest->to_ms ? end_ms : newest->to_ms;
        return;
    }
    memmove(newest + 1, newest, (TIDE__OUTAGES_MAX - 1) * sizeof(*newest));
    *newest = (struct tide__time_range){start_ms, end_ms};
    state->outage_count += state->outage_count < TIDE__OUTAGES_MAX;
}

/* Returns whether rulers have reached the store all the time since a group was evaluated. */
static bool is_handover(struct tide_ruler *ruler, const struct tide__group_state *state,
                        int64_t now_ms)
{
    struct tide__time_range available;

    pthread_mutex_lock(&ruler->lock);
    available = ruler->available;
    pthread_mutex_unlock(&ruler->lock);
    return available.from_ms <= state->evaluated_ns / NS_MS &&
           now_ms - available.to_ms <= TIDE__RULER_GONE_MS;
}

/* Returns whether the group has stood still in this ruler, during its last attempt or after it: the
 * process was suspended, or shards were away. */
static bool has_stalled(const struct tide_ruler *ruler, const struct tide__run *run, int64_t now_ns)
{
    const int64_t usual_ns = run->state.group->interval_ms * NS_MS + OUTAGE_NS;

    /* The monotonic clock stands still while the machine sleeps. */
    return tide_clock_mono_ns() - run->tried_ns > usual_ns ||
           (run->state.evaluator == ruler->id && !run->waits_for_inputs &&
            now_ns - run->state.evaluated_ns > usual_ns);
}

/* Records an outage of the distributors since the group's last evaluation. One that lasts longer
 * than the grace period is not prolonged, because alerts about missing data may be the only sign of
 * it.
 */
static void note_write_outage(const struct tide_ruler *ruler, struct tide__run *run, int64_t now_ms)
{
    const struct tide_ruler_options *options = &ruler->options;
    const int64_t grace_ms = ruler->settings->grace_ms, mono_ms = tide_clock_mono_ms();
    int64_t start_ms, end_ms;

    if (options->write_outage != NULL &&
        options->write_outage(options->context, &start_ms, &end_ms) &&
        end_ms - start_ms <= grace_ms &&
        mono_ms - end_ms <= run->state.group->interval_ms + WRITE_OUTAGE_LAG_MS)
        tide__outage_note(&run->state, now_ms - (mono_ms - start_ms), now_ms);
}

void tide__outage_detect(struct tide_ruler *ruler, struct tide__run *run, int64_t late_ns,
                         int64_t now_ns)
{
    struct tide__group_state *state = &run->state;
    const bool is_stalled = state->evaluated_ns != 0 && has_stalled(ruler, run, now_ns);

    if (run->stalled_ns != state->eval_time_ns)
        run->stalls = is_stalled ? run->stalls + 1 : 0;
    if (is_stalled)
        run->stalled_ns = state->eval_time_ns;
    if (state->evaluator != ruler->id && !is_handover(ruler, state, now_ns / NS_MS))
        tide__outage_note(state, INT64_MAX, state->loaded_ms);
    if (is_stalled && late_ns > OUTAGE_NS && run->stalls <= STALLS_MAX)
        tide__outage_note(state, INT64_MAX, now_ns / NS_MS);
    /* A group with partial responses does not stall, but senders could not write to the shards that
     * its last evaluation lacked. These were still there one interval before it. */
    if (run->lacked_shards)
        tide__outage_note(state, state->eval_time_ns / NS_MS - state->group->interval_ms,
                          now_ns / NS_MS);
    note_write_outage(ruler, run, now_ns / NS_MS);
}
