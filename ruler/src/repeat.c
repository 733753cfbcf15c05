/* Repeats the evaluations of a group that have missed data (docs/design/late-data.md). It works in
 * the pauses between regular evaluations, a batch at a time: first the results, and then the
 * alerts, which may read them. */
#include "ruler_private.h"

#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/base/metrics.h"

/* A group looks for arrivals at least this often, and more often while it owes something. */
#define CHECK_MS 30000
#define OWING_CHECK_MS 2000
#define RETRY_MS 10000
/* A batch has so much work, by what single evaluations take. A range query is cheaper. */
#define BATCH_NS UINT64_C(4000000000)

TIDE_COUNTER(repeated, "tide_ruler_group_evaluations_repeated_total", "",
             "Rule group evaluations that were repeated because data arrived late, or a block was "
             "unreachable.");

static unsigned kinds_read_by(struct tide_ruler *ruler, const struct tide__group *group)
{
    unsigned kinds = group->reads_logs ? 1u << TIDE_ARRIVAL_LINES : 0;

    for (size_t i = 0; i < group->rule_count; i++)
        if (group->rules[i].metric_count > 0 || group->rules[i].any_metric)
            kinds |= 1u << TIDE_ARRIVAL_SAMPLES;
    return tide__reads_other_groups(ruler, group) ? kinds | 1u << TIDE_ARRIVAL_RESULTS : kinds;
}

/* Returns whether two groups have an evaluation for the same time of data. */
static bool coincide(const struct tide__group *a, const struct tide__group *b, int64_t time_ms)
{
    int64_t divisor = a->interval_ms;

    for (int64_t rest = b->interval_ms; rest != 0;) {
        const int64_t next = divisor % rest;

        divisor = rest;
        rest = next;
    }
    return (tide__first_data_ms(a, time_ms) - tide__first_data_ms(b, time_ms)) % divisor == 0;
}

/* Returns whether a rule of another group may write a series of this one at the same times. */
static bool shares_series(struct tide_ruler *ruler, const struct tide__group *group,
                          int64_t time_ms)
{
    const struct tide__rule_set *set = &ruler->set;
    bool shares = false;
    size_t end;

    tide__ruler_read_begin(ruler);
    for (const struct tide__rule *rule = group->rules; rule < group->rules + group->rule_count;
         rule++)
        for (size_t i = tide__rule_set_named(set, group->tenant, tide__name_hash(rule->name), &end);
             i < end && !rule->alerts; i++) {
            const struct tide__group *other = set->groups[set->named[i].group];

            shares |= other != group && tide__rules_may_share(rule, set->named[i].rule) &&
                      coincide(group, other, time_ms);
        }
    tide__ruler_read_end(ruler);
    return shares;
}

/* Returns how many evaluations a batch may have, so that the next regular one is hardly delayed. */
static size_t steps_of(const struct tide__group_state *state)
{
    return (size_t)tide_min_u64(1 + BATCH_NS / (state->took_ns + 1), TIDE__BACKFILL_STEPS_MAX);
}

static enum tide_err repeat_results(struct tide_ruler *ruler, struct tide__run *run,
                                    const struct tide__eval_context *env, struct tide_diag *diag)
{
    struct tide__group_state *state = &run->state;
    const int64_t from_ms = tide__first_data_ms(state->group, state->repeat.results_ms);
    struct tide__backfill job = {
        .times = {from_ms, tide__data_ms(state->group, state->eval_time_ns) + 1},
        .steps = run->repeat.steps,
        .repeats = true,
        .shares_series = shares_series(ruler, state->group, from_ms)};
    const enum tide_err err = tide__backfill_batch(&job, state, env, diag);

    run->repeat.steps = job.steps;
    run->repeat.covered_ms += job.times.from_ms - from_ms;
    tide_metric_add(&repeated, (job.times.from_ms - from_ms) / state->group->interval_ms);
    state->repeat.results_ms =
        tide__backfill_is_pending(&job) ? job.times.from_ms : TIDE__NOTHING_OWED;
    return err;
}

/* Judges the alerts of some times, and ends the repeat after the last ones that are complete. */
static enum tide_err repeat_alerts(struct tide_ruler *ruler, struct tide__run *run,
                                   const struct tide__eval_context *env, struct tide_diag *diag)
{
    struct tide__group_state *state = &run->state;
    const int64_t from_ms = state->repeat.alerts_ms;
    const int64_t end_ms = tide__data_ms(state->group, state->eval_time_ns) + 1;
    const int64_t limit_ms = tide_min_i64(tide_min_i64(end_ms, run->repeat.complete_ms),
                                          tide__input_progress(ruler, state->group).owed_ms);
    bool has_fired = false;
    enum tide_err err = TIDE_OK;

    if (from_ms < limit_ms) {
        const int64_t to_ms =
            tide_min_i64(limit_ms, from_ms + (int64_t)steps_of(state) * state->group->interval_ms);

        err = tide__late_alerts_find(state, env, (struct tide__time_range){from_ms, to_ms},
                                     &has_fired, diag);
        state->repeat.alerts_ms = err == TIDE_OK ? to_ms : from_ms;
    }
    if (state->repeat.alerts_ms >= limit_ms) {
        tide__repeat_plan_spend(&state->repeat, run->repeat.covered_ms, tide_clock_wall_ms());
        run->repeat.is_running = false;
    }
    if (state->repeat.alerts_ms >= end_ms)
        state->repeat.alerts_ms = TIDE__NOTHING_OWED;
    /* Other groups wait for the end, too. A failure is that of the next evaluation as well. */
    if (has_fired || run->repeat.covered_ms > 0 || state->repeat.alerts_ms != from_ms)
        (void)!tide__run_publish(ruler, run, diag);
    return err;
}

/* Checks the arrivals. They may make a repeat that is under way begin again. */
static void check(struct tide_ruler *ruler, struct tide__run *run)
{
    struct tide__repeat_plan *plan = &run->state.repeat;
    const uint64_t set_number = atomic_load(&ruler->set_number);
    const bool owed_results = plan->results_ms != TIDE__NOTHING_OWED;
    struct tide_diag diag = {{0}};

    if (run->repeat.set_number != set_number) {
        run->repeat.kinds = kinds_read_by(ruler, run->state.group);
        run->repeat.set_number = set_number;
    }
    if (run->repeat.kinds == 0) {
        plan->checked_ms = tide_clock_wall_ms();
        return;
    }
    tide__arrivals_check(ruler, &run->state, run->repeat.kinds);
    if (run->repeat.overtaken_ms != 0 &&
        tide__input_progress(ruler, run->state.group).next_ns >= run->state.eval_time_ns) {
        tide__repeat_plan_owe(plan, run->repeat.overtaken_ms, tide_clock_wall_ms());
        run->repeat.overtaken_ms = 0;
    }
    /* The groups that read these results must not judge their alerts yet. */
    if (!owed_results && plan->results_ms != TIDE__NOTHING_OWED)
        (void)!tide__run_publish(ruler, run, &diag);
}

int64_t tide__repeat_turn(struct tide_ruler *ruler, struct tide__run *run, bool only_checks)
{
    struct tide__repeat *repeat = &run->repeat;
    struct tide__repeat_plan *plan = &run->state.repeat;
    struct tide__eval_context env;
    struct tide_diag diag = {{0}};
    enum tide_err err;

    /* Without a check in between, a sender that is always late cannot keep a repeat from ending. */
    if (!repeat->is_running)
        check(ruler, run);
    if (!tide__repeat_plan_owes(plan)) {
        repeat->is_running = false;
        return repeat->overtaken_ms != 0 ? OWING_CHECK_MS : CHECK_MS;
    }
    if (only_checks || !run->loaded)
        return 0;
    if (tide_clock_mono_ms() < repeat->retry_ms)
        return OWING_CHECK_MS;
    if (!repeat->is_running) {
        if (!tide__repeat_plan_is_due(plan, tide_clock_wall_ms(), &repeat->complete_ms))
            return OWING_CHECK_MS;
        repeat->is_running = true;
        repeat->covered_ms = 0;
        repeat->steps = steps_of(&run->state);
    }
    env = tide__run_eval_context(ruler, run);
    err = plan->results_ms != TIDE__NOTHING_OWED ? repeat_results(ruler, run, &env, &diag)
                                                 : repeat_alerts(ruler, run, &env, &diag);
    if (err != TIDE_OK) {
        repeat->is_running = false;
        repeat->retry_ms = tide_clock_mono_ms() + RETRY_MS;
    }
    return repeat->is_running ? 0 : OWING_CHECK_MS;
}
