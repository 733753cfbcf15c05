/* Schedules evaluations by the arrival of samples, and recomputes results after late samples. */
#include "ruler_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"

#define NS_MS INT64_C(1000000)
/* While shards do not say how samples arrive, rules are evaluated all the same. */
#define ASK_TIMEOUT_MS 2000
/* If an alert has lacked samples within this time, it probably lacks them again. */
#define INCOMPLETE_NS (60000 * NS_MS)
/* After this time other groups may need the thread. */
#define RECOMPUTE_MS_MAX 1000

TIDE_COUNTER(partial_evaluations, "tide_ruler_group_evaluations_partial_total", "",
             "Rule group evaluations that ran before all samples could have arrived.");

TIDE_COUNTER(
    moved_evaluations, "tide_ruler_group_evaluations_retried_total", "",
    "Rule group evaluations retried before changing alerts, because more samples had arrived.");

static int64_t data_ms(const struct tide__group *group, int64_t eval_time_ns)
{
    return eval_time_ns / NS_MS - group->offset_ms;
}

enum tide_err tide__run_track_arrivals(const struct tide_ruler *ruler, struct tide__run *run)
{
    struct tide__group_state *state = &run->state;
    const struct tide__group *group = state->group;
    const int64_t next_ms = data_ms(group, state->eval_time_ns) + 1;

    run->tracker = tide__arrival_tracker_of(ruler->trackers, group->tenant);
    if (run->tracker == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (state->owner != ruler->id)
        state->late_seen = tide__arrivals_recent(run->tracker);
    /* After a start the first evaluation waits for senders. Before the first request, shards do not
     * record which metrics arrive, so imported results would be mistaken for those of the rules. If
     * this fails, tide__run_begin() retries. */
    if (!state->series_restored && state->owner != ruler->id)
        (void)!tide__arrivals_begin(run->tracker, ruler->environment.source, next_ms - 1,
                                    ASK_TIMEOUT_MS, NULL);
    run->is_trimmed = false;
    for (size_t i = 0; i < group->rule_count; i++) {
        struct tide__rule_state *rule = &state->rules[i];

        if (group->rules[i].alerts || rule->since_ms != 0)
            continue;
        /* Without a past, the long windows of a new objective would only have its first minutes. */
        rule->since_ms =
            next_ms -
            (group->is_slo && !rule->is_known ? ruler->environment.backfill_window_ms : 0);
        tide__time_ranges_add(&rule->outdated, rule->since_ms, next_ms);
        rule->foreign = rule->outdated;
        rule->edited_ms = data_ms(group, tide_clock_wall_ms() * NS_MS);
    }
    return TIDE_OK;
}

int64_t tide__run_due_ns(const struct tide_ruler *ruler, const struct tide__run *run,
                         int64_t eval_time_ns, int64_t now_ns)
{
    const int64_t offset_ms = run->state.group->offset_ms;
    bool is_partial;
    /* Shards do not measure the delay of logs, which most senders batch for some seconds. */
    const int64_t wait_ms =
        run->state.group->reads_logs
            ? ruler->settings->wait_ms
            : tide__arrivals_wait_ms(run->tracker, ruler->settings->wait_ms, &is_partial);
    const int64_t due_ns = eval_time_ns + (wait_ms > offset_ms ? wait_ms - offset_ms : 0) * NS_MS;
    const int64_t pause_ms =
        tide__arrivals_pause_ms(run->tracker, data_ms(run->state.group, eval_time_ns));

    return due_ns > now_ns || pause_ms == 0 ? due_ns : now_ns + pause_ms * NS_MS;
}

/* Records that all recording rules have to be evaluated again from from_ms until before to_ms. */
static void mark_outdated(struct tide__group_state *state, int64_t from_ms, int64_t to_ms)
{
    for (size_t i = 0; i < state->group->rule_count; i++) {
        struct tide__rule_state *rule = &state->rules[i];

        if (!state->group->rules[i].alerts)
            tide__time_ranges_add(&rule->outdated,
                                  from_ms > rule->since_ms ? from_ms : rule->since_ms, to_ms);
    }
}

void tide__rule_group_recheck_logs(struct tide__group_state *state, int64_t delay_ms,
                                   int64_t eval_time_ns)
{
    const struct tide__group *group = state->group;
    const int64_t last_ms = data_ms(group, state->eval_time_ns);
    const int64_t next_ms = data_ms(group, eval_time_ns);
    const int64_t back_ms = state->outage.end_ms - group->offset_ms;
    int64_t from_ms, to_ms;

    if (delay_ms == 0)
        return;
    /* The results of one delay are recomputed together, so that each line is read only once. */
    from_ms = (last_ms / delay_ms - 1) * delay_ms;
    to_ms = (next_ms / delay_ms - 1) * delay_ms;
    /* Evaluations that were caught up after an outage ran before senders had sent their buffers. */
    if (from_ms <= back_ms && back_ms < to_ms) {
        const int64_t away_ms = state->outage.start_ms - group->offset_ms;
        const int64_t oldest_ms = back_ms - TIDE__CATCH_UP_NS / NS_MS;
        const int64_t first_ms = away_ms > oldest_ms ? away_ms : oldest_ms;

        from_ms = first_ms < from_ms ? first_ms : from_ms;
    }
    if (to_ms > last_ms + 1)
        to_ms = last_ms + 1;
    for (size_t i = 0; i < group->rule_count; i++) {
        struct tide__rule_state *rule = &state->rules[i];

        if (!group->rules[i].alerts && group->rules[i].logql.len > 0)
            tide__time_ranges_add(&rule->outdated,
                                  from_ms > rule->since_ms ? from_ms : rule->since_ms, to_ms);
    }
}

enum tide_err tide__run_begin(const struct tide_ruler *ruler, struct tide__run *run,
                              int64_t eval_time_ns)
{
    const struct tide__eval_context *env = &ruler->environment;
    const struct tide__group *group = run->state.group;
    const int64_t time_ms = data_ms(group, eval_time_ns);
    struct tide_buf late = {0};
    const struct tide_late_samples *list;
    size_t count;
    bool is_partial;
    enum tide_err err;

    /* If this fails, rules are evaluated all the same: some of them may be alerts about the reason.
     */
    if (tide__arrivals_begin(run->tracker, env->source, time_ms, ASK_TIMEOUT_MS, NULL) != TIDE_OK) {
        run->untracked_ms = run->untracked_ms != 0 ? run->untracked_ms : time_ms;
    } else if (run->untracked_ms != 0) {
        mark_outdated(&run->state, run->untracked_ms, time_ms);
        run->untracked_ms = 0;
    }
    (void)tide__arrivals_wait_ms(run->tracker, ruler->settings->wait_ms, &is_partial);
    tide_metric_add(&partial_evaluations, is_partial);
    tide__arrivals_late(run->tracker, &run->state.late_seen, &late);
    list = (const struct tide_late_samples *)(const void *)late.ptr;
    count = late.len / sizeof(*list);
    for (size_t i = 0; i < count; i++) /* It may reach back to before the first sample. */
        run->is_trimmed = run->is_trimmed && list[i].metric != 0;
    err = tide_buf_ok(&late);
    if (err == TIDE_OK)
        err = tide__rule_group_late(&run->state, env, list, count);
    tide__rule_group_recheck_logs(&run->state, ruler->settings->logs_delay_ms, eval_time_ns);
    /* The store keeps the results that it has. They are compared with new ones afterwards. */
    if (run->repeats)
        mark_outdated(&run->state, time_ms, time_ms + 1);
    for (size_t i = 0; i < group->rule_count; i++) {
        struct tide__rule_state *rule = &run->state.rules[i];

        rule->is_incomplete =
            is_partial && rule->late_ns != 0 && eval_time_ns - rule->late_ns <= INCOMPLETE_NS;
    }
    run->new_samples_seen = run->state.late_seen;
    tide_buf_deinit(&late);
    return err;
}

/* Returns whether rules of the group read the samples when they are evaluated for this time. */
static bool sees(const struct tide__group_state *state, const struct tide_late_samples *late,
                 int64_t time_ms)
{
    bool sees = false;

    for (size_t i = 0; i < state->group->rule_count; i++) {
        const struct tide__rule *rule = &state->group->rules[i];

        if (late->metric == tide__rule_metric(rule))
            return false; /* It is a result of the group itself. */
        sees = sees || tide__rule_depends_on_late(rule, &state->reads->rules[i], late, time_ms);
    }
    return sees;
}

bool tide__run_has_new_samples(void *context, const struct tide__eval_context *env, int64_t time_ms)
{
    struct tide__run *run = context;
    struct tide_buf late = {0};
    bool moved = false;

    if (tide__arrivals_refresh(run->tracker, env->source, ASK_TIMEOUT_MS, NULL) != TIDE_OK)
        return false;
    tide__arrivals_late(run->tracker, &run->new_samples_seen, &late);
    for (size_t i = 0; i < late.len && !moved; i += sizeof(struct tide_late_samples))
        moved = sees(&run->state, (const struct tide_late_samples *)(const void *)(late.ptr + i),
                     time_ms);
    tide_buf_deinit(&late);
    tide_metric_add(&moved_evaluations, moved);
    return moved;
}

/* ---- Recomputations ---- */

static bool take_stats(void *context, const union tide_source_response *answer)
{
    tide_source_stats_add(context, &answer->stats);
    return true;
}

/* Keeps the backfill of an objective from times before the first sample of the tenant. Rules such
 * as `vector(1)` would have results there. */
static enum tide_err trim(const struct tide_ruler *ruler, struct tide__run *run,
                          struct tide_diag *diag)
{
    const struct tide_source *source = ruler->environment.source;
    const struct tide_source_request source_request = {
        .kind = TIDE_REQUEST_STATS,
        .select = {.tenant = run->state.group->tenant, .mint_ms = INT64_MIN, .maxt_ms = INT64_MAX}};
    struct tide_query_limits limits = {.deadline_mono_ms = tide_clock_mono_ms() + ASK_TIMEOUT_MS};
    struct tide_source_stats stats = TIDE_SOURCE_STATS_NONE;
    enum tide_err err = source->request(source->context, &source_request, &limits,
                                        (struct tide_response_sink){&stats, take_stats}, diag);

    for (size_t i = 0; i < run->state.group->rule_count && err == TIDE_OK; i++)
        tide__time_ranges_remove(&run->state.rules[i].outdated, INT64_MIN, stats.min_ms);
    run->is_trimmed = err == TIDE_OK;
    return err;
}

void tide__run_recompute(const struct tide_ruler *ruler, struct tide__run *run, int64_t pause_ms)
{
    const int64_t until_ms =
        tide_clock_mono_ms() + (pause_ms < RECOMPUTE_MS_MAX ? pause_ms : RECOMPUTE_MS_MAX);
    const struct tide__eval_context env = tide__run_eval_context(ruler, run);
    struct tide_diag diag = {{0}};
    enum tide_err err = TIDE_OK;

    if (!run->is_trimmed && run->state.group->is_slo)
        err = trim(ruler, run, &diag);
    if (err == TIDE_OK)
        err = tide__rule_group_recompute(&run->state, &env, until_ms, &diag);
    run->recomputes = err == TIDE_OK && tide__rule_group_is_outdated(&run->state);
    if (err != TIDE_OK && err != TIDE_ERR_CANCELED)
        tide_log(TIDE_LOG_DEBUG, "ruler", "failed to recompute past rule results; retrying",
                 "file=%.*s group=%.*s error=%s", TIDE_SLICE_ARGS(run->state.group->file),
                 TIDE_SLICE_ARGS(run->state.group->name),
                 diag.text[0] != '\0' ? diag.text : tide_err_text(err));
}
