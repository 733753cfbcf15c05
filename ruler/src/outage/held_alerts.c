/* After an outage, samples are missing until the senders have caught up, and those of the outage
 * itself may never come. Alerts must not begin, fire or end because of that. So for a grace period,
 * before an alert changes, the ruler looks at the series that influence it, also through recording
 * rules. The alert is held if one of them lags, and if fewer samples can cause such a change.
 * Without an outage, a firing alert is held in the same way for the series of silent targets. */
#include "influence_private.h"
#include "labels_private.h"
#include "logs/logs_private.h"
#include "ruler_private.h"
#include "silent_targets_private.h"

#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/text.h"
#include "tide/logengine/engine.h"
#include "tide/tenant/tenant.h"

/* Maximum number of rules whose input is looked at for one alerting rule. */
#define INPUTS_MAX 64u
/* A series has ended if it has missed this many samples before an outage. */
#define MISSED_MAX 3

TIDE_COUNTER(held_evaluations, "tide_ruler_rule_evaluations_suppressed_total", "",
             "Rule evaluations that left an alert unchanged because senders had not caught up.");

/* An alert that would begin, fire or end. An entry of tide__rule_state.held, by its labels' hash.
 */
struct change {
    struct tide_map_node node;
    struct tide__alert *alert; /* Only valid during one check. */
    bool ends;
    int64_t pending_ms; /* If it would fire: since when it is pending. Else INT64_MAX. */
    int64_t held_ms;    /* It is held up to this time. All times are those of the data. */
    int64_t first_ms;   /* It would have changed since this time. */
};

/* The alerting rule, or a recording rule whose results it reads. */
struct input {
    const struct input *reader;      /* NULL for the alerting rule. */
    const struct tide__group *group; /* These two are only compared, since they may be gone. */
    const struct tide__rule *rule;
    struct tide_promql query;
    struct tide__influence influence; /* This is the influence on the root of the query. */
    int64_t delay_ms; /* How long other groups may need to pass its input on to the alerts. */
};

struct check {
    const struct tide__eval_context *env;
    const struct tide__group_state *state;
    int64_t data_ms;
    int64_t start_ms; /* No series lags since an earlier time. */
    const struct tide_map
        *silent; /* The targets whose series may lag. NULL: there was an outage. */
    struct tide_map changes;
    /* Data explains none of the changes unless its `begins` has one of these bits. */
    unsigned begins_mask;
    unsigned unread; /* The `begins` of all data from the first read on that failed. It may lag. */
    enum tide_err read_err; /* The error of that read. */
    struct tide_arena *arena;
    struct input inputs[INPUTS_MAX];
    size_t input_count;
};

/* Returns the times whose samples an outage may have delayed. Senders may be as late as the offset
 * of the group, but have only the grace period to deliver what is older than the outage. */
static struct tide__time_range outage_at(const struct check *check, size_t i)
{
    const int64_t offset_ms = check->state->group->offset_ms;
    struct tide__time_range outage = check->state->outages[i];

    if (check->data_ms + offset_ms < outage.to_ms + check->env->ruler->settings->grace_ms)
        outage.from_ms -= offset_ms;
    return outage;
}

/* ---- Series ---- */

/* Returns how many samples are before a time. */
static size_t count_before(const struct tide_series_samples *s, int64_t time_ms)
{
    size_t count = s->count;

    while (count > 0 && s->times_ms[count - 1] >= time_ms)
        count--;
    return count;
}

/* Returns since when a series lacks samples at time_ms because of an outage, or INT64_MIN if it
 * lacks none. Two recent ones are needed, because rate() has no result with fewer.
 * is_unread  Samples within the outage count as missing. */
static int64_t lags_since(const struct tide_series_samples *s, struct tide__time_range outage,
                          int64_t time_ms, bool is_unread)
{
    const size_t count = count_before(s, time_ms + 1);
    const size_t before = time_ms < outage.to_ms ? count : count_before(s, outage.to_ms);
    int64_t interval_ms;

    if (time_ms <= outage.from_ms || before < 2 || tide_samples_is_stale(s, count - 1))
        return INT64_MIN;
    interval_ms = tide__interval_of(s, before);
    if (outage.from_ms - s->times_ms[before - 1] > MISSED_MAX * interval_ms + TIDE__JITTER_MS)
        return INT64_MIN; /* It had ended before. */
    if (count > before + 1 || (count > before && time_ms - s->times_ms[before] >= 2 * interval_ms))
        return INT64_MIN; /* Its sender has been back, so what is missing now has another reason. */
    if (time_ms - s->times_ms[count - 2] < 2 * interval_ms &&
        !(is_unread && time_ms < outage.to_ms))
        return INT64_MIN;
    return s->times_ms[before - 1] + interval_ms;
}

/* The lagging series that influence the same alerts. */
struct lag {
    struct tide_map_node node; /* By tide__influence_key(). */
    int64_t since_ms;          /* The latest time since which one of them lags. */
    int64_t held_ms;
};

struct scan {
    const struct check *check;
    const struct tide__influence *influence;
    int64_t time_ms;  /* The series should have samples up to this time. */
    int64_t delay_ms; /* See struct input. */
    struct tide_map lags;
};

static void raise_to(int64_t *time_ms, int64_t min_ms)
{
    if (*time_ms < min_ms)
        *time_ms = min_ms;
}

static enum tide_err see_series(void *context, struct tide_labels labels,
                                const struct tide_series_samples *s)
{
    struct scan *scan = context;
    const struct tide__group_state *state = scan->check->state;
    int64_t since_ms = INT64_MIN, held_ms = scan->check->data_ms;
    struct lag *lag;
    uint64_t key;

    if (scan->check->silent != NULL && tide__is_silent(s, scan->time_ms) &&
        tide__silent_targets_have(scan->check->silent, labels))
        since_ms = s->times_ms[s->count - 1];
    /* Another group may have caught up on the outage before its samples arrived. */
    for (size_t i = 0; i < state->outage_count; i++)
        raise_to(&since_ms,
                 lags_since(s, outage_at(scan->check, i), scan->time_ms, scan->delay_ms > 0));
    if (since_ms != INT64_MIN)
        held_ms += scan->delay_ms;
    /* Its last result may be from before the sender was back. */
    for (size_t i = 0; i < state->outage_count && scan->delay_ms > 0; i++)
        raise_to(&since_ms,
                 lags_since(s, outage_at(scan->check, i), scan->time_ms - scan->delay_ms, false));
    if (since_ms == INT64_MIN || !tide__influence_selects(scan->influence, labels))
        return TIDE_OK;
    key = tide__influence_key(scan->influence, labels);
    lag = tide_map_get(&scan->lags, TIDE_MAP_KEY(key));
    if (lag == NULL)
        lag = tide_map_add(&scan->lags, TIDE_MAP_KEY(key), sizeof(*lag));
    if (lag == NULL)
        return TIDE_ERR_NO_MEMORY;
    raise_to(&lag->since_ms, since_ms);
    raise_to(&lag->held_ms, held_ms);
    return TIDE_OK;
}

/* Returns whether a series that lags since a time could explain a change. An alert that was pending
 * by then may be kept so by the last value of the series. `begins` is that of its influence. */
static bool explains(const struct check *check, unsigned begins, int64_t since_ms,
                     const struct change *change)
{
    return (begins & (change->ends ? TIDE__APPEARS : TIDE__VANISHES)) != 0 ||
           change->pending_ms <= since_ms + check->state->group->interval_ms;
}

static enum tide_err check_series(struct scan *scan, const struct tide_selector *selector)
{
    const struct check *check = scan->check;
    const struct tide__group_state *state = check->state;
    const int64_t start_ms = check->start_ms;
    const struct tide_select select = {
        .tenant = tide__read_tenants(state->group),
        .matchers = selector->matchers,
        .matcher_count = selector->matcher_count,
        .mint_ms = start_ms - MISSED_MAX * tide_engine_lookback_ms(check->env->engine),
        .maxt_ms = scan->time_ms,
        .any_order = true};
    struct tide_query_limits limits = {0};
    enum tide_err err;

    if (scan->time_ms <= start_ms || (scan->influence->begins & check->begins_mask) == 0)
        return TIDE_OK;
    err = tide__rule_query_begin(check->env, &limits, NULL);
    if (err == TIDE_OK)
        err = tide_source_read_series(check->env->source, &select, &limits, see_series, scan, NULL);
    tide__rule_query_end(&limits, NULL);
    TIDE_MAP_EACH (struct change, change, &check->changes) {
        const uint64_t key = tide__influence_key(scan->influence, change->alert->labels);
        const struct lag *lag = tide_map_get(&scan->lags, TIDE_MAP_KEY(key));

        if (lag != NULL &&
            explains(check, scan->influence->begins, lag->since_ms + scan->delay_ms, change) &&
            tide__influence_reaches(scan->influence, selector, change->alert->labels))
            raise_to(&change->held_ms, lag->held_ms);
    }
    tide_map_clear(&scan->lags, tide_mem_free);
    return err;
}

/* ---- Logs ---- */

/* Gets whether the streams of a selector have a line at from_ms or later. */
static enum tide_err find_line(const struct check *check, struct tide_slice selector,
                               int64_t from_ms, bool *found)
{
    const struct tide_logs_params params = {.tenant = tide__read_tenants(check->state->group),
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

/* Returns false if a label of an alert shows that it comes from other streams. */
static bool may_come_from(const struct tide_logql_log *streams,
                          const struct tide__influence *influence, struct tide_labels alert)
{
    for (size_t i = 0; i < streams->matcher_count; i++) {
        const struct tide_matcher *matcher = &streams->matchers[i];
        const struct tide_label label = {matcher->name, tide_labels_get(alert, matcher->name)};

        if (label.value.len > 0 &&
            tide__influence_key(influence, (struct tide_labels){&label, 1}) != 0 &&
            !tide_matcher_match(matcher, label.value))
            return false;
    }
    return true;
}

/* Holds the alerts that would end, or the others, if the streams of a range aggregation lag.
 * Streams have no interval, so they lag together: if they had a line shortly before an outage, and
 * have none since it, or since the time that is evaluated. But their last lines may be the cause of
 * a new alert, which would be lost by waiting. So that is only held while the range is empty. */
static enum tide_err check_range(const struct scan *scan, const struct tide_logql_range *range,
                                 bool ends)
{
    const struct check *check = scan->check;
    const struct tide__group_state *state = check->state;
    const int64_t start_ms = check->start_ms;
    const int64_t end_ms = state->outages[0].to_ms;
    const struct tide_logql_log streams = {.matchers = range->log.matchers,
                                           .matcher_count = range->log.matcher_count};
    const int64_t needed_ms = check->data_ms - range->offset_ns / TIDE_NS_PER_MS -
                              (ends ? 0 : range->range_ns / TIDE_NS_PER_MS);
    struct tide_buf selector = {0};
    bool is_back = false, lags = false;
    enum tide_err err;

    tide_logql_print_log(&streams, &selector);
    err = tide_buf_ok(&selector);
    if (err == TIDE_OK)
        err = find_line(check, tide_buf_view(&selector), needed_ms < end_ms ? needed_ms : end_ms,
                        &is_back);
    if (err == TIDE_OK && !is_back)
        err = find_line(check, tide_buf_view(&selector),
                        start_ms - tide_engine_lookback_ms(check->env->engine), &lags);
    tide_buf_deinit(&selector);
    TIDE_MAP_EACH (struct change, change, &check->changes)
        if (lags && change->ends == ends &&
            may_come_from(&streams, scan->influence, change->alert->labels))
            raise_to(&change->held_ms, check->data_ms + scan->delay_ms);
    return err;
}

static enum tide_err check_ranges(const struct scan *scan, const struct tide_logql_expr *expr)
{
    const struct tide_logql_expr *operand;
    enum tide_err err = TIDE_OK;

    for (int ends = 0; ends < 2 && err == TIDE_OK && expr->kind == TIDE_LOGQL_RANGE; ends++)
        err = check_range(scan, &expr->u.range, ends);
    for (size_t i = 0; err == TIDE_OK && (operand = tide__logql_operand(expr, i)) != NULL; i++)
        err = check_ranges(scan, operand);
    return err;
}

static enum tide_err check_logs(const struct scan *scan, struct tide_slice text)
{
    struct tide_logql query;
    enum tide_err err = tide_logql_parse(text, NULL, scan->check->arena, &query, NULL);

    if (err == TIDE_OK)
        err = check_ranges(scan, query.root);
    tide_logql_release(&query);
    return err;
}

/* ---- Rules ---- */

/* Returns whether a template only repeats the label of the result: `a: "{{ $labels.a }}"`. */
static bool repeats_label(const struct tide__named_text *label)
{
    const struct tide_slice prefix = TIDE_SLICE("$labels.");
    struct tide_slice text = label->text;

    if (label->t == NULL || !tide_slice_starts(text, TIDE_SLICE("{{")) ||
        !tide_slice_ends(text, TIDE_SLICE("}}")))
        return false;
    text = tide_slice_trim((struct tide_slice){text.ptr + 2, text.len - 4});
    return tide_slice_starts(text, prefix) &&
           tide_slice_eq(tide_slice_from(text, prefix.len), label->name);
}

/* Appends an input, with copies of the expression and of the labels that its rule sets. */
static enum tide_err add_input(struct check *check, struct input input)
{
    const struct tide__rule *rule = input.rule;
    const struct tide_slice text = tide_arena_copy(check->arena, rule->query);
    struct tide_slice *names =
        tide_arena_new_array(check->arena, rule->label_count + 1, sizeof(*names));
    enum tide_err err = text.ptr == NULL || names == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; i < rule->label_count && err == TIDE_OK; i++) {
        if (repeats_label(&rule->labels[i]))
            continue;
        names[i] = tide_arena_copy(check->arena, rule->labels[i].name);
        err = names[i].ptr == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    }
    input.influence.labels = names;
    input.influence.label_count = rule->label_count;
    if (err == TIDE_OK)
        err = tide_promql_parse(text, check->arena, &input.query, NULL);
    if (err == TIDE_OK)
        check->inputs[check->input_count++] = input;
    return err;
}

/* Returns whether a selector may read the results of a rule that is not on the path to it. */
static bool is_new_input(const struct input *reader, const struct tide_selector *selector,
                         const struct tide__rule *rule)
{
    for (; reader != NULL; reader = reader->reader)
        if (reader->rule == rule)
            return false;
    for (size_t i = 0; i < selector->matcher_count; i++) {
        const struct tide_slice value = tide__rule_label(rule, selector->matchers[i].name);

        if (value.len > 0 && !tide_matcher_match(&selector->matchers[i], value))
            return false;
    }
    return !rule->alerts;
}

/* Appends the rules of a tenant that record what a selector reads. Raises *delay_ms to the longest
 * time by which their results are usually behind. */
static enum tide_err add_recorders(struct check *check, struct tide_slice tenant,
                                   const struct input *reader, const struct tide_selector *selector,
                                   const struct tide__influence *influence, int64_t *delay_ms)
{
    struct tide_ruler *ruler = check->env->ruler;
    enum tide_err err = TIDE_OK;
    uint64_t metric;
    size_t end;

    if (!tide__selector_metric(selector, &metric))
        return TIDE_OK;
    tide__ruler_read_begin(ruler);
    for (size_t i = tide__rule_set_named(&ruler->set, tenant, metric, &end);
         i < end && check->input_count < INPUTS_MAX && err == TIDE_OK; i++) {
        const struct tide__group *group = ruler->set.groups[ruler->set.named[i].group];
        const int64_t behind_ms =
            group == reader->group ? 0 : group->interval_ms + group->offset_ms;
        const struct input input = {
            .reader = reader,
            .group = group,
            .rule = ruler->set.named[i].rule,
            .influence = {.parent = influence, .begins = influence->begins, .selector = selector},
            .delay_ms = reader->delay_ms + behind_ms};

        if (!is_new_input(reader, selector, input.rule))
            continue;
        raise_to(delay_ms, input.delay_ms);
        err = add_input(check, input);
    }
    tide__ruler_read_end(ruler);
    return err;
}

/* Checks the data that is read below a node, and appends the rules that record it. */
static enum tide_err check_expr(struct check *check, const struct input *input,
                                const struct tide_expr *expr,
                                const struct tide__influence *influence)
{
    struct scan scan = {.check = check, .influence = influence, .delay_ms = input->delay_ms};
    const struct tide_expr *child;
    struct tide_slice logql;
    enum tide_err err = TIDE_OK;

    if (tide__is_logql_call(expr, &logql)) {
        if (check->env->logs == NULL || check->silent != NULL)
            return TIDE_OK;
        if (check->read_err == TIDE_OK)
            check->read_err = check_logs(&scan, logql);
        if (check->read_err != TIDE_OK)
            check->unread |= TIDE__APPEARS | TIDE__VANISHES;
        return TIDE_OK;
    }
    if (expr->kind == TIDE_EXPR_SELECTOR) {
        struct tide_slice rest = tide__read_tenants(check->state->group), tenant;
        int64_t behind_ms = 0;

        while (err == TIDE_OK && tide_tenant_next(&rest, &tenant))
            err = add_recorders(check, tenant, input, &expr->u.selector, influence, &behind_ms);
        raise_to(&behind_ms, expr->u.selector.shift.offset_ms);
        scan.time_ms = check->data_ms - behind_ms;
        if (check->read_err == TIDE_OK)
            check->read_err = check_series(&scan, &expr->u.selector);
        if (check->read_err != TIDE_OK)
            check->unread |= influence->begins;
        return err;
    }
    for (size_t i = 0; err == TIDE_OK && (child = tide_expr_child(expr, i)) != NULL; i++) {
        struct tide__influence *below = tide_arena_new_array(check->arena, 1, sizeof(*below));

        if (below == NULL)
            return TIDE_ERR_NO_MEMORY;
        *below = tide__influence_of_child(influence, expr, i);
        err = check_expr(check, input, child, below);
    }
    return err;
}

static enum tide_err check_rule(struct check *check, const struct tide__rule *rule)
{
    const struct input first = {
        .group = check->state->group, .rule = rule, .influence = {.begins = TIDE__APPEARS}};
    enum tide_err err;

    check->arena = tide_arena_new(0);
    err = check->arena == NULL ? TIDE_ERR_NO_MEMORY : add_input(check, first);
    for (const struct input *input = check->inputs;
         input < check->inputs + check->input_count && err == TIDE_OK; input++)
        err = check_expr(check, input, input->query.root, &input->influence);
    for (size_t i = 0; i < check->input_count; i++)
        tide_promql_release(&check->inputs[i].query);
    tide_arena_free(check->arena);
    return err;
}

/* ---- Alerts ---- */

static enum tide_err add_change(struct check *check, const struct tide__rule_state *rule,
                                struct tide__alert *alert, bool ends, int64_t pending_ms)
{
    const struct tide_hash128 key = tide_labels_identity(check->state->group->tenant, alert->labels,
                                                         check->env->store.identity_seed);
    const struct change *last = tide_map_get(&rule->held, TIDE_MAP_KEY(key));
    struct change *change = tide_map_add(&check->changes, TIDE_MAP_KEY(key), sizeof(*change));

    if (change == NULL)
        return TIDE_ERR_NO_MEMORY;
    *change = (struct change){change->node,
                              alert,
                              ends,
                              pending_ms,
                              last != NULL ? last->held_ms : INT64_MIN,
                              last != NULL ? last->first_ms : check->data_ms};
    check->begins_mask |= pending_ms != INT64_MAX ? ~0u : ends ? TIDE__APPEARS : TIDE__VANISHES;
    return TIDE_OK;
}

static enum tide_err find_changes(struct check *check, size_t i, int64_t eval_time_ns,
                                  struct tide__alerts *found)
{
    const struct tide__group *group = check->state->group;
    const struct tide__rule_state *rule = &check->state->rules[i];
    enum tide_err err = TIDE_OK;

    for (size_t k = 0; k < found->count && err == TIDE_OK; k++) {
        const struct tide__alert *old = tide__alerts_get(&rule->alerts, found->list[k].labels);

        if (old == NULL || old->state == TIDE__ALERT_INACTIVE)
            err = add_change(check, rule, &found->list[k], false, INT64_MAX);
        else if (tide__alert_is_due(old, &group->rules[i], eval_time_ns))
            err = add_change(check, rule, &found->list[k], false,
                             tide__data_ms(group, old->active_ns));
    }
    for (size_t k = 0; k < rule->alerts.count && err == TIDE_OK; k++) {
        struct tide__alert *old = &rule->alerts.list[k];

        if (old->state != TIDE__ALERT_INACTIVE && tide__alerts_get(found, old->labels) == NULL)
            err = add_change(check, rule, old, true, INT64_MAX);
    }
    return err;
}

/* Forgets the outages whose grace period is over at time_ms. Later outages do not count towards it,
 * since senders cannot catch up in them. */
static void expire_outages(struct tide__group_state *state, int64_t grace_ms, int64_t time_ms)
{
    const size_t count = state->outage_count;
    struct tide__time_range *past = &state->past_outages;

    for (size_t i = 0; i < state->outage_count; i++) {
        const struct tide__time_range outage = state->outages[i];

        grace_ms -= time_ms > outage.to_ms ? time_ms - outage.to_ms : 0;
        time_ms = time_ms < outage.from_ms ? time_ms : outage.from_ms;
        if (grace_ms <= 0)
            state->outage_count = i;
    }
    if (state->outage_count == count)
        return;
    if (past->to_ms < state->outages[count - 1].from_ms - TIDE_ARRIVALS_DELAY_MS_MAX)
        past->from_ms = state->outages[count - 1].from_ms;
    past->to_ms = state->outages[state->outage_count].to_ms;
}

/* Returns the error of a check's read if the evaluation should be retried. A shard may have gone
 * just after the rule's query, and the retry waits for it. But if old samples stay unreadable while
 * the query works, more retries would stop the whole group, so its alerts are held instead. */
static enum tide_err retry_once(struct tide__rule_state *rule, enum tide_err read_err)
{
    const bool had_failed = rule->has_failed_lag_check;

    rule->has_failed_lag_check = read_err != TIDE_OK;
    return !had_failed && tide__rule_error_is_transient(read_err) ? read_err : TIDE_OK;
}

static enum tide_err hold(struct tide__group_state *state, size_t i,
                          const struct tide__eval_context *env, int64_t eval_time_ns,
                          struct tide__alerts *found)
{
    const int64_t start_ms = state->outages[state->outage_count - 1].from_ms;
    struct tide__eval_context of_reads = *env;
    struct check check = {
        .env = &of_reads, .state = state, .data_ms = tide__data_ms(state->group, eval_time_ns)};
    enum tide_err err = find_changes(&check, i, eval_time_ns, found);
    bool holds = false;

    of_reads.deadline_mono_ms = tide__rule_deadline(env); /* For all of them together. */
    check.start_ms = outage_at(&check, state->outage_count - 1).from_ms;
    if (err == TIDE_OK && check.changes.count > 0)
        err = check_rule(&check, &state->group->rules[i]);
    if (err == TIDE_OK)
        err = retry_once(&state->rules[i], check.read_err);
    tide_map_clear(err == TIDE_OK ? &state->rules[i].held : &check.changes, tide_mem_free);
    if (err != TIDE_OK)
        return err;
    state->rules[i].held = check.changes;
    TIDE_MAP_EACH (const struct change, change, &check.changes) {
        change->alert->is_held =
            check.data_ms <= change->held_ms ||
            (check.unread != 0 && explains(&check, check.unread, start_ms, change));
        holds = holds || change->alert->is_held;
    }
    tide_metric_add(&held_evaluations, holds);
    return TIDE_OK;
}

/* Keeps the firing alerts from ending that the series of silent targets influence. Targets may fall
 * silent all the time, so each alert waits only for the grace period. If data cannot be read, its
 * end stands, since the rule's own query has worked. */
static void hold_for_silent_targets(struct tide__group_state *state, size_t i,
                                    const struct tide__eval_context *env, int64_t eval_time_ns,
                                    const struct tide__alerts *found)
{
    struct tide__rule_state *rule = &state->rules[i];
    const int64_t grace_ms = env->ruler->settings->grace_ms;
    const int64_t data_ms = tide__data_ms(state->group, eval_time_ns);
    struct tide_map silent = {0};
    struct check check = {.env = env,
                          .state = state,
                          .data_ms = data_ms,
                          .start_ms = data_ms - grace_ms,
                          .silent = &silent};
    enum tide_err err = TIDE_OK;
    bool holds = false;

    for (size_t k = 0; k < rule->alerts.count && err == TIDE_OK; k++) {
        struct tide__alert *old = &rule->alerts.list[k];

        if (old->state == TIDE__ALERT_FIRING && tide__alerts_get(found, old->labels) == NULL)
            err = add_change(&check, rule, old, true, INT64_MAX);
    }
    if (err == TIDE_OK && check.changes.count > 0)
        err = tide__silent_targets_find(
            env, tide__read_tenants(state->group),
            (struct tide__time_range){check.start_ms - tide_engine_lookback_ms(env->engine),
                                      data_ms},
            &silent);
    if (err == TIDE_OK && silent.count > 0)
        (void)!check_rule(&check, &state->group->rules[i]);
    tide_map_clear(&silent, tide_mem_free);
    tide_map_clear(&rule->held, tide_mem_free);
    rule->held = check.changes;
    TIDE_MAP_EACH (const struct change, change, &check.changes) {
        change->alert->is_held =
            data_ms <= change->held_ms && data_ms < change->first_ms + grace_ms;
        holds = holds || change->alert->is_held;
    }
    tide_metric_add(&held_evaluations, holds);
}

/* Keeps the alerts that an evaluation has not found from ending. */
static void hold_ends(struct tide__alerts *alerts, const struct tide__alerts *found)
{
    for (size_t k = 0; k < alerts->count; k++) {
        struct tide__alert *old = &alerts->list[k];

        old->is_held =
            old->state != TIDE__ALERT_INACTIVE && tide__alerts_get(found, old->labels) == NULL;
    }
}

/* Returns whether an alert would end while another group cannot compute what its rule reads. */
static bool ends_for_lack_of_input(const struct tide__group_state *state, size_t i,
                                   const struct tide__eval_context *env,
                                   const struct tide__alerts *found)
{
    const struct tide__alerts *alerts = &state->rules[i].alerts;

    for (size_t k = 0; k < alerts->count && env->input_is_unreachable != NULL; k++)
        if (alerts->list[k].state == TIDE__ALERT_FIRING &&
            tide__alerts_get(found, alerts->list[k].labels) == NULL)
            return env->input_is_unreachable(env->ruler, state->group, &state->group->rules[i]);
    return false;
}

enum tide_err tide__outage_hold_alerts(struct tide__group_state *state, size_t i,
                                       const struct tide__eval_context *env, int64_t eval_time_ns,
                                       struct tide__alerts *found)
{
    if (state->outage_count > 0)
        expire_outages(state, env->ruler->settings->grace_ms,
                       tide__data_ms(state->group, eval_time_ns));
    /* A group that has asked for partial responses does not wait while shards are unavailable. Its
     * grace period begins when they are back. */
    if (state->outage_count > 0 && !tide__rule_lacks_shards(env))
        return hold(state, i, env, eval_time_ns, found);
    /* Nobody has asked that for the built-in alerts, and a change of leaders must not reset them.
     */
    if ((state->group->is_builtin && tide__rule_lacks_shards(env)) ||
        ends_for_lack_of_input(state, i, env, found)) {
        hold_ends(&state->rules[i].alerts, found);
    } else if (env->ruler != NULL && state->outage_count == 0 && !state->group->is_builtin) {
        hold_for_silent_targets(state, i, env, eval_time_ns, found);
        return TIDE_OK;
    }
    tide_map_clear(&state->rules[i].held, tide_mem_free);
    return TIDE_OK;
}
