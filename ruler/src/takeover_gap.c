/* Finds the results that a group lacks after a takeover. The states of groups are lost with the
 * disks, so only the stored results say how far the previous ruler has come. */
#include "group_private.h"

#include "tide/base/integer.h"

/* The search goes back in windows that grow, so it reads little more than the gap. */
#define FIRST_WINDOW_MS 60000
/* Nobody expects the results of an older installation to go on. */
#define GAP_MS_MAX (INT64_C(7) * 24 * 3600 * 1000)
/* The last evaluations may have reached the WAL archive in only some shards. */
#define TORN_MS 60000

struct search {
    const struct tide__group *group;
    int64_t newest_ms;
};

/* Another group or a sender may write the same series, but at other times. */
static enum tide_err see_last(void *context, struct tide_labels,
                              const struct tide_series_samples *samples)
{
    struct search *search = context;

    for (size_t i = samples->count; i-- > 0 && samples->times_ms[i] > search->newest_ms;)
        if (tide__first_data_ms(search->group, samples->times_ms[i]) == samples->times_ms[i])
            search->newest_ms = samples->times_ms[i];
    return TIDE_OK;
}

static enum tide_err find_newest(struct search *search, const struct tide__eval_context *env,
                                 struct tide__time_range times, struct tide_diag *diag)
{
    const struct tide__group *group = search->group;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < group->rule_count; i++)
        if (!group->rules[i].alerts)
            err = tide__results_read(group, &group->rules[i], env, times, see_last, search, diag);
    return err;
}

static void plan_gap(struct tide__group_state *state, struct tide__time_range gap)
{
    struct tide__time_range *times = &state->backfill.times;

    if (tide__backfill_is_pending(&state->backfill))
        *times = (struct tide__time_range){tide_min_i64(times->from_ms, gap.from_ms),
                                           tide_max_i64(times->to_ms, gap.to_ms)};
    else
        *times = gap;
    /* Senders deliver their backlogs for that time, perhaps after the backfill. */
    state->repeat.since_ms = tide_min_i64(state->repeat.since_ms, gap.from_ms);
    if (state->past_outages.to_ms == 0)
        state->past_outages = gap;
}

enum tide_err tide__takeover_gap_find(struct tide__group_state *state,
                                      const struct tide__eval_context *env, struct tide_diag *diag)
{
    const int64_t end_ms = state->takeover_ms;
    struct search search = {state->group, INT64_MIN};
    int64_t searched_ms = 0;

    while (search.newest_ms == INT64_MIN && searched_ms < GAP_MS_MAX) {
        const int64_t reach_ms = tide_min_i64(2 * searched_ms + FIRST_WINDOW_MS, GAP_MS_MAX);
        const enum tide_err err = find_newest(
            &search, env, (struct tide__time_range){end_ms - reach_ms, end_ms - searched_ms}, diag);

        if (err != TIDE_OK)
            return err;
        searched_ms = reach_ms;
    }
    if (search.newest_ms != INT64_MIN)
        plan_gap(state, (struct tide__time_range){search.newest_ms - TORN_MS, end_ms});
    state->takeover_ms = 0;
    return TIDE_OK;
}
