/* Finds the alerts that a repeat of evaluations would have fired (docs/design/late-data.md). A
 * range query gives the runs of times in which a condition held. The state machine of alerts then
 * sees only the first time of a run, and the one at which it would fire. */
#include "group_private.h"

#include "tide/base/integer.h"
#include "tide/base/mem.h"

#define NS_MS INT64_C(1000000)
/* An alert that is over fires at least this long, which exceeds Alertmanager's usual group_wait. */
#define KEPT_MS_MIN 60000

/* The search in one rule. All times are those of the data. */
struct search {
    struct tide__group_state *state;
    size_t rule;
    const struct tide__eval_context *env;
    struct tide__time_range times;
    int64_t first_ms; /* The query begins here, early enough to see the start of each run. */
    struct tide_diag *diag;

    struct tide__group_state scratch; /* It has the alert of one run at a time. */
    struct tide_arena *arena;
    bool has_read_history;
    struct tide_map history; /* struct firing, by the identity of its series ALERTS. */
    bool has_fired;
};

struct firing {
    struct tide_map_node node;
    int64_t last_ms;
};

/* The points first to last of a series, which are one interval apart. */
struct run {
    const struct tide_result_series *series;
    size_t first, last;
};

static int64_t eval_time_of(const struct search *s, int64_t data_ms)
{
    const struct tide__group *group = s->state->group;

    return tide__rule_group_eval_time(group, (data_ms + group->offset_ms + 1) * NS_MS - 1);
}

/* ---- What has fired ---- */

static enum tide_err see_firing(void *context, struct tide_labels labels,
                                const struct tide_series_samples *samples)
{
    struct search *s = context;
    const struct tide_hash128 identity = tide_labels_identity(TIDE_SLICE(""), labels, 0);
    size_t count = samples->count;
    struct firing *firing;

    while (count > 0 && tide_samples_is_stale(samples, count - 1))
        count--;
    if (count == 0 ||
        !tide_slice_eq(tide_labels_get(labels, TIDE_SLICE("alertstate")), TIDE_SLICE("firing")))
        return TIDE_OK;
    firing = tide_map_add(&s->history, TIDE_MAP_KEY(identity), sizeof(*firing));
    if (firing == NULL)
        return TIDE_ERR_NO_MEMORY;
    firing->last_ms = samples->times_ms[count - 1];
    return TIDE_OK;
}

/* Sets *out to whether an alert with the labels of this firing one has fired since that began. */
static enum tide_err has_fired_since(struct search *s, const struct tide__alert *alert, bool *out)
{
    const struct tide__group *group = s->state->group;
    const struct tide__alert *known =
        tide__alerts_get(&s->state->rules[s->rule].alerts, alert->labels);
    const struct firing *firing;
    struct tide_hash128 identity;
    struct tide_labels labels;

    *out = known != NULL &&
           (known->state == TIDE__ALERT_FIRING || known->resolved_ns > alert->active_ns);
    if (*out)
        return TIDE_OK;
    if (!s->has_read_history) {
        const struct tide__time_range times = {s->first_ms,
                                               tide__data_ms(group, s->state->eval_time_ns) + 1};
        const enum tide_err err = tide__results_read(group, &group->rules[s->rule], s->env, times,
                                                     see_firing, s, s->diag);

        if (err != TIDE_OK)
            return err;
        s->has_read_history = true;
    }
    tide_arena_reset(s->arena);
    if (!tide__alert_series(&group->rules[s->rule], alert, false, s->arena, &labels))
        return TIDE_ERR_NO_MEMORY;
    identity = tide_labels_identity(TIDE_SLICE(""), labels, 0);
    firing = tide_map_get(&s->history, TIDE_MAP_KEY(identity));
    *out = firing != NULL && firing->last_ms >= tide__data_ms(group, alert->active_ns);
    return TIDE_OK;
}

/* ---- One run ---- */

/* Gives the scratch state the outages that had begun at a time, so that it holds the same alerts
 * back as the group did. */
static void recall_outages(struct search *s, int64_t data_ms)
{
    const struct tide__group_state *state = s->state;
    struct tide__group_state *scratch = &s->scratch;

    scratch->outage_count = 0;
    for (size_t i = 0; i < state->outage_count; i++)
        if (state->outages[i].from_ms <= data_ms)
            scratch->outages[scratch->outage_count++] = state->outages[i];
    if (state->past_outages.to_ms != 0 && state->past_outages.from_ms <= data_ms &&
        scratch->outage_count < TIDE__OUTAGES_MAX)
        scratch->outages[scratch->outage_count++] = state->past_outages;
}

/* Evaluates the rule in the scratch state as if its result were point i of a series. */
static enum tide_err step(struct search *s, const struct tide_result_series *series, size_t i)
{
    const struct tide_result_series point = {
        .labels = series->labels,
        .times_ms = &series->times_ms[i],
        .values = &series->values[i],
        .histograms = series->histograms == NULL ? NULL : &series->histograms[i],
        .count = 1};
    const struct tide_engine_result result = {
        .kind = TIDE_RESULT_VECTOR, .series = &point, .series_count = 1};

    recall_outages(s, series->times_ms[i]);
    return tide__rule_step_alerts(&s->scratch, s->rule, s->env,
                                  eval_time_of(s, series->times_ms[i]), &result, s->diag);
}

/* Gives an alert whose condition still holds its true start, so that it fires when it would have.
 */
static enum tide_err backdate(struct search *s, struct tide__alerts *found)
{
    struct tide__alerts *alerts = &s->state->rules[s->rule].alerts;
    struct tide__alert *known = tide__alerts_get(alerts, found->list[0].labels);

    if (known != NULL && known->state != TIDE__ALERT_INACTIVE) {
        known->active_ns = tide_min_i64(known->active_ns, found->list[0].active_ns);
        return TIDE_OK;
    }
    found->list[0].state = TIDE__ALERT_PENDING;
    found->list[0].fired_ns = 0;
    return tide__alerts_adopt(alerts, found);
}

static enum tide_err judge(struct search *s, struct run run)
{
    const struct tide__group *group = s->state->group;
    const int64_t *times_ms = run.series->times_ms;
    const size_t due =
        run.first +
        (size_t)((group->rules[s->rule].for_ms + group->interval_ms - 1) / group->interval_ms);
    const bool fires = due <= run.last && times_ms[due] >= s->times.from_ms;
    const bool goes_on = times_ms[run.last] == tide__data_ms(group, s->state->eval_time_ns);
    struct tide__alerts *found = &s->scratch.rules[s->rule].alerts;
    bool is_known = true;
    enum tide_err err;

    if (!fires && !goes_on)
        return TIDE_OK;
    tide__alerts_deinit(found);
    tide__outputs_deinit(&s->scratch.rules[s->rule].outputs);
    err = step(s, run.series, run.first);
    if (err == TIDE_OK && fires && due > run.first)
        err = step(s, run.series, due);
    if (err != TIDE_OK || found->count != 1)
        return err;
    if (fires && found->list[0].state == TIDE__ALERT_FIRING)
        err = has_fired_since(s, &found->list[0], &is_known);
    if (err != TIDE_OK || is_known)
        return err == TIDE_OK && goes_on ? backdate(s, found) : err;
    found->list[0].kept_until_ns =
        s->state->eval_time_ns +
        tide_max_i64(goes_on ? 0 : times_ms[run.last] - times_ms[due] + group->interval_ms,
                     KEPT_MS_MIN) *
            NS_MS;
    s->has_fired = true;
    return tide__alerts_adopt(&s->state->rules[s->rule].alerts, found);
}

/* ---- Rules ---- */

static enum tide_err judge_runs(struct search *s, const struct tide_result_series *series)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < series->count && err == TIDE_OK; i++) {
        struct run run = {series, i, i};

        if (!tide_result_has(series, i))
            continue;
        while (i + 1 < series->count && tide_result_has(series, i + 1) &&
               series->times_ms[i + 1] - series->times_ms[i] == s->state->group->interval_ms)
            run.last = ++i;
        err = judge(s, run);
    }
    return err;
}

/* Runs the query from first_ms on. With `judges`, looks at its runs. Returns TIDE_END if it has no
 * result. */
static enum tide_err search_from(struct search *s, int64_t first_ms, bool judges)
{
    const struct tide__group *group = s->state->group;
    const struct tide_engine_params params = {.expr = group->rules[s->rule].query,
                                              .tenant = tide__read_tenants(group),
                                              .start_ms = first_ms,
                                              .end_ms = s->times.to_ms - 1,
                                              .step_ms = group->interval_ms,
                                              .no_cache = true};
    struct tide_query_limits limits = {0};
    struct tide_engine_result *result = NULL;
    enum tide_err err = tide__rule_query(s->env, &params, &limits, &result, s->diag);

    if (err != TIDE_OK)
        return err;
    err = result->series_count == 0 ? TIDE_END : TIDE_OK;
    for (size_t i = 0; judges && i < result->series_count && err == TIDE_OK; i++)
        err = judge_runs(s, &result->series[i]);
    tide__rule_query_end(&limits, result);
    return err;
}

static enum tide_err search_rule(struct search *s)
{
    const struct tide__group *group = s->state->group;
    const int64_t before_ms = group->rules[s->rule].for_ms + 2 * group->interval_ms;
    enum tide_err err;

    s->first_ms = tide__first_data_ms(
        group, tide_max_i64(s->times.from_ms - before_ms, s->state->repeat.since_ms));
    /* Most rules have no result, which is much cheaper to see without the times of a long `for`. */
    err = search_from(s, s->times.from_ms, false);
    if (err == TIDE_OK)
        err = search_from(s, s->first_ms, true);
    tide_map_clear(&s->history, tide_mem_free);
    s->has_read_history = false;
    if (tide__rule_error_is_transient(err))
        return err;
    s->diag->text[0] = '\0'; /* The rule would have failed in time, too. */
    return TIDE_OK;
}

enum tide_err tide__late_alerts_find(struct tide__group_state *state,
                                     const struct tide__eval_context *env,
                                     struct tide__time_range times, bool *has_fired,
                                     struct tide_diag *diag)
{
    const struct tide__group *group = state->group;
    struct tide__eval_context own = *env;
    struct search s = {
        .state = state, .env = &own, .times = times, .diag = diag, .arena = tide_arena_new(0)};
    enum tide_err err =
        s.arena == NULL ? TIDE_ERR_NO_MEMORY : tide__rule_group_state_init(&s.scratch, group);

    own.is_repeat = true;
    own.quota = NULL; /* The next evaluation counts the alerts that the group has then. */
    s.times.from_ms = tide__first_data_ms(group, times.from_ms);
    if (err == TIDE_OK)
        err = tide__sources_check(group, env, diag);
    for (; s.rule < group->rule_count && s.times.from_ms < s.times.to_ms && err == TIDE_OK;
         s.rule++)
        if (group->rules[s.rule].alerts && !tide__rule_reads_query_times(&group->rules[s.rule]))
            err = search_rule(&s);
    tide__rule_group_state_deinit(&s.scratch);
    tide_arena_free(s.arena);
    *has_fired |= s.has_fired;
    return err;
}
