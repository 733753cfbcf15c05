/* After an outage, samples are missing until the senders have caught up, and those of the outage
 * itself may never come. Alerts must not begin or end because of that. So for a grace period,
 * before the alerts of a rule change, the ruler looks at the series that the rule reads, also
 * through recording rules. If one that had regular samples before the outage lacks them now, the
 * alerts stay as they are. Log streams have no interval, so for them it looks at whole selectors.
 */
#include "logs/logs_private.h"
#include "ruler_private.h"

#include "tide/base/metrics.h"
#include "tide/logengine/engine.h"

/* Series that are read at once. They may have a backlog of hours. */
#define BATCH 64u
/* Maximum number of rules whose input is looked at for one alerting rule. */
#define INPUTS_MAX 64u
/* The interval of a series is the longest of this many steps before the outage. */
#define STEPS 3
/* How much later than its interval a sample may be, on a busy machine. */
#define JITTER_MS 2000

TIDE_COUNTER(held_evaluations, "tide_ruler_rule_evaluations_suppressed_total", "",
             "Rule evaluations that left alerts unchanged because senders had not caught up after "
             "an outage.");

void tide__outage_note(struct tide__group_state *state, int64_t grace_ms, int64_t start_ms,
                       int64_t now_ms)
{
    struct tide__outage *outage = &state->outage;
    const int64_t last_ms = state->eval_time_ns / 1000000;

    /* Series that still lag behind since the last outage would otherwise count as ended. */
    if (start_ms > last_ms)
        start_ms = last_ms;
    if (start_ms >= outage->extends_ms)
        outage->start_ms = start_ms;
    if (start_ms <= outage->start_ms)
        outage->extends_ms = now_ms + grace_ms;
    outage->end_ms = now_ms;
    for (size_t i = 0; i < state->group->rule_count; i++)
        state->rules[i].caught_up_ms = 0;
}

/* ---- Series ---- */

/* Returns whether a series lacks samples because of the outage. s has those up to data_ms. Two
 * recent ones are needed, because rate() has no result with fewer. */
static bool series_lags(const struct tide_series_samples *s, const struct tide__outage *outage,
                        int64_t data_ms)
{
    size_t before = 0;
    int64_t interval_ms = 0, last_ms, second_ms;

    while (before < s->count && s->times_ms[before] <= outage->start_ms)
        before++;
    if (before < 2 || tide__sample_is_marker(s, s->count - 1))
        return false;
    for (size_t i = before - 1; i > 0 && i + STEPS >= before; i--)
        if (s->times_ms[i] - s->times_ms[i - 1] > interval_ms)
            interval_ms = s->times_ms[i] - s->times_ms[i - 1];
    if (outage->start_ms - s->times_ms[before - 1] > STEPS * interval_ms + JITTER_MS)
        return false; /* It had ended before. */
    last_ms = s->times_ms[s->count - 1];
    second_ms = s->times_ms[s->count - 2];
    if (second_ms >= outage->end_ms ||
        (last_ms >= outage->end_ms && data_ms - last_ms >= 2 * interval_ms))
        return false; /* Its sender has been back, so what is missing now has another reason. */
    return data_ms - second_ms >= 2 * interval_ms;
}

struct check {
    const struct tide__eval_context *env;
    const struct tide__group_state *state;
    int64_t data_ms;
    bool is_firing; /* The rule has a firing alert. */
    bool lags;
};

static enum tide_err check_selector(struct check *check, const struct tide_selector *selector)
{
    const struct tide__eval_context *env = check->env;
    const struct tide__outage *outage = &check->state->outage;
    const struct tide_select select = {.tenant = check->state->group->tenant,
                                       .matchers = selector->matchers,
                                       .matcher_count = selector->matcher_count,
                                       .mint_ms = outage->start_ms -
                                                  STEPS * tide_engine_lookback_ms(env->engine),
                                       .maxt_ms = check->data_ms,
                                       .any_order = true};
    struct tide_query_limits limits = {.deadline_mono_ms = tide__rule_deadline(env),
                                       .whole = env->whole,
                                       .memory_bytes_max = env->memory_bytes_max,
                                       .budget = env->budget};
    struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = true};
    struct tide_series_set *set = NULL;
    enum tide_err err = batch.arena == NULL ? TIDE_ERR_NO_MEMORY
                                            : env->source->select(env->source->context, &select,
                                                                  &limits, &set, NULL);

    for (size_t first = 0; err == TIDE_OK && first < set->count && !check->lags; first += BATCH) {
        const size_t count = set->count - first < BATCH ? set->count - first : BATCH;

        batch.ahead = set->count - first - count;
        err = set->ops->read(set, first, count, select.mint_ms, select.maxt_ms, &batch);
        for (size_t i = 0; i < count && err == TIDE_OK && !check->lags; i++)
            check->lags = series_lags(&batch.series[i], outage, check->data_ms);
    }
    tide_batch_end(&batch);
    tide_arena_free(batch.arena);
    if (set != NULL)
        set->ops->free(set);
    tide__rule_query_end(&limits, NULL);
    return err;
}

/* ---- Logs ---- */

/* Gets whether the streams of a selector have a line at from_ms or later. */
static enum tide_err find_line(const struct check *check, struct tide_slice selector,
                               int64_t from_ms, bool *found)
{
    const struct tide_logs_params params = {.tenant = check->state->group->tenant,
                                            .expr = selector,
                                            .start_ns = from_ms > 0 ? from_ms * TIDE_NS_PER_MS : 0,
                                            .end_ns = INT64_MAX,
                                            .limit = 1};
    struct tide_query_limits limits = {0};
    struct tide_logs_result *result = NULL;
    enum tide_err err = tide__rule_query_begin(check->env, &limits, NULL);

    if (err == TIDE_OK)
        err = tide_logs_query(check->env->logs, &params, &limits, &result, NULL);
    *found = err == TIDE_OK && result->hit_count > 0;
    tide_logs_result_free(result);
    tide__rule_query_end(&limits, NULL);
    return err;
}

/* The streams of a range aggregation lag if they had a line shortly before the outage, and have
 * none since it, or since the time that is evaluated. But their last lines may be the cause of a
 * new alert, which would be lost by waiting. So unless an alert fires already, they lag only while
 * the whole range is empty. */
static enum tide_err check_range(struct check *check, const struct tide_logql_range *range)
{
    const struct tide__outage *outage = &check->state->outage;
    const struct tide_logql_log streams = {.matchers = range->log.matchers,
                                           .matcher_count = range->log.matcher_count};
    const int64_t needed_ms = check->data_ms - range->offset_ns / TIDE_NS_PER_MS -
                              (check->is_firing ? 0 : range->range_ns / TIDE_NS_PER_MS);
    struct tide_buf selector = {0};
    bool is_back = false;
    enum tide_err err;

    tide_logql_print_log(&streams, &selector);
    err = tide_buf_ok(&selector);
    if (err == TIDE_OK)
        err = find_line(check, tide_buf_view(&selector),
                        needed_ms < outage->end_ms ? needed_ms : outage->end_ms, &is_back);
    if (err == TIDE_OK && !is_back)
        err =
            find_line(check, tide_buf_view(&selector),
                      outage->start_ms - tide_engine_lookback_ms(check->env->engine), &check->lags);
    tide_buf_deinit(&selector);
    return err;
}

static enum tide_err check_ranges(struct check *check, const struct tide_logql_expr *expr)
{
    const struct tide_logql_expr *operand;
    enum tide_err err =
        expr->kind == TIDE_LOGQL_RANGE ? check_range(check, &expr->u.range) : TIDE_OK;

    for (size_t i = 0;
         err == TIDE_OK && !check->lags && (operand = tide__logql_operand(expr, i)) != NULL; i++)
        err = check_ranges(check, operand);
    return err;
}

/* Checks the calls of logql() below a node. */
static enum tide_err check_logs(struct check *check, const struct tide_expr *expr,
                                struct tide_arena *nodes)
{
    const struct tide_expr *child;
    struct tide_slice text;
    struct tide_logql query;
    enum tide_err err = TIDE_OK;

    if (!tide__is_logql_call(expr, &text)) {
        for (size_t i = 0;
             err == TIDE_OK && !check->lags && (child = tide_expr_child(expr, i)) != NULL; i++)
            err = check_logs(check, child, nodes);
        return err;
    }
    err = tide_logql_parse(text, NULL, nodes, &query, NULL);
    if (err == TIDE_OK)
        err = check_ranges(check, query.root);
    tide_logql_release(&query);
    return err;
}

/* ---- Rules ---- */

static enum tide_err check_expr(struct check *check, struct tide_slice expr)
{
    struct tide_arena *nodes = tide_arena_new(0);
    struct tide_promql query;
    enum tide_err err =
        nodes == NULL ? TIDE_ERR_NO_MEMORY : tide_promql_parse(expr, nodes, &query, NULL);

    if (err == TIDE_OK) {
        for (size_t i = 0; i < query.selector_count && err == TIDE_OK && !check->lags; i++)
            err = check_selector(check, &query.selectors[i]->u.selector);
        if (err == TIDE_OK && !check->lags && check->env->logs != NULL)
            err = check_logs(check, query.root, nodes);
        tide_promql_release(&query);
    }
    tide_arena_free(nodes);
    return err;
}

/* A rule whose input matters for the alerts. */
struct input {
    const struct tide__group *group; /* These two are only valid while the set is read. */
    const struct tide__rule *rule;
    struct tide_slice expr;
    int64_t delay_ms; /* How long other groups may need to pass its input on to the alerts. */
};

struct inputs {
    struct input list[INPUTS_MAX];
    size_t count;
};

static bool has_input(const struct inputs *inputs, const struct tide__rule *rule)
{
    for (size_t i = 0; i < inputs->count; i++)
        if (inputs->list[i].rule == rule)
            return true;
    return false;
}

/* Adds the rules that record a metric which a rule reads. */
static void add_recorders(const struct tide__rule_set *set, const struct input *reader,
                          uint64_t metric, struct inputs *inputs)
{
    size_t end;

    for (size_t i = tide__rule_set_named(set, reader->group->tenant, metric, &end);
         i < end && inputs->count < INPUTS_MAX; i++) {
        const struct tide__group *group = set->groups[set->named[i].group];
        const struct tide__rule *rule = set->named[i].rule;

        if (!rule->alerts && !has_input(inputs, rule))
            inputs->list[inputs->count++] = (struct input){
                .group = group,
                .rule = rule,
                .delay_ms = reader->delay_ms +
                            (group == reader->group ? 0 : group->interval_ms + group->offset_ms)};
    }
}

/* Adds to the first input all recording rules that it depends on. Their expressions are copied to
 * arena, since the set may change during the check. Errors: TIDE_ERR_NO_MEMORY. */
static enum tide_err find_inputs(struct tide_ruler *ruler, struct tide_arena *arena,
                                 struct inputs *inputs)
{
    enum tide_err err = TIDE_OK;

    tide__ruler_read_begin(ruler);
    for (size_t i = 0; i < inputs->count && err == TIDE_OK; i++) {
        struct input *input = &inputs->list[i];

        for (size_t m = 0; m < input->rule->metric_count; m++)
            add_recorders(&ruler->set, input, input->rule->metrics[m], inputs);
        input->expr = tide_arena_copy(arena, input->rule->query);
        err = input->expr.ptr == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    }
    tide__ruler_read_end(ruler);
    return err;
}

enum tide_err tide__outage_holds(struct tide_ruler *ruler, struct tide__group_state *state,
                                 const struct tide__eval_context *env, size_t i, int64_t data_ms,
                                 bool *holds)
{
    const int64_t grace_ms = ruler->settings->grace_ms;
    struct tide__rule_state *rule = &state->rules[i];
    struct check check = {.env = env, .state = state, .data_ms = data_ms};
    struct inputs inputs = {.list = {{.group = state->group, .rule = &state->group->rules[i]}},
                            .count = 1};
    struct tide_arena *arena;
    int64_t delay_ms = 0;
    enum tide_err err;

    *holds = false;
    if (grace_ms == 0 || data_ms <= state->outage.start_ms ||
        data_ms - grace_ms >= state->outage.end_ms)
        return TIDE_OK;
    for (size_t k = 0; k < rule->alerts.count; k++)
        check.is_firing = check.is_firing || rule->alerts.list[k].state == TIDE__ALERT_FIRING;
    arena = tide_arena_new(0);
    err = arena == NULL ? TIDE_ERR_NO_MEMORY : find_inputs(ruler, arena, &inputs);
    for (size_t k = 0; k < inputs.count && err == TIDE_OK && !check.lags; k++) {
        err = check_expr(&check, inputs.list[k].expr);
        delay_ms = inputs.list[k].delay_ms > delay_ms ? inputs.list[k].delay_ms : delay_ms;
    }
    tide_arena_free(arena);
    if (tide__rule_error_is_transient(err))
        return err;
    if (err != TIDE_OK || check.lags)
        rule->caught_up_ms = 0;
    else if (rule->caught_up_ms == 0)
        rule->caught_up_ms = data_ms;
    *holds = rule->caught_up_ms == 0 || data_ms - rule->caught_up_ms < delay_ms;
    tide_metric_add(&held_evaluations, *holds);
    return TIDE_OK;
}
