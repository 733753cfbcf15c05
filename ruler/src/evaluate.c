/* Evaluates all rules of a group at one evaluation time. */
#include "alert_labels_private.h"
#include "labels_private.h"
#include "rule_batch_private.h"
#include "template_queries_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/signal/query_memory.h"

#include <stdio.h>

/* The query of an alerting rule runs so often at most, while its result keeps changing. */
#define TRIES_MAX 3
/* Results of more rules or series than this are not kept until the end of the group. */
#define WAITING_RULES_MAX 256u
/* The metadata of a recording rule is repeated so often, like that of a scraped target. */
#define METADATA_INTERVAL_MS 600000
#define WAITING_SERIES_MAX 50000u
#define WARNING_INTERVAL_MS 3600000

TIDE_COUNTER(evaluations, "tide_ruler_rule_evaluations_total", "", "Rule evaluations.");
TIDE_COUNTER(evaluation_failures, "tide_ruler_rule_evaluation_failures_total", "",
             "Rule evaluations that failed.");
TIDE_COUNTER(refused_samples, "tide_ruler_refused_samples_total", "",
             "Samples of rule results that the ingesters rejected.");

/* Longest annotations of all alerts of a rule together, so that the state of its group can be
 * stored with them. A list of all that is down, in each of as many alerts, would otherwise take the
 * memory when it is needed most. */
#define ANNOTATIONS_BYTES_MAX (12u << 20)
/* Longest labels that a rule adds to all its alerts together. */
#define LABELS_BYTES_MAX (64u << 20)
/* Annotations that are not short may fill only this percentage of a tenant's quota, so that they
 * displace no alerts. */
#define ANNOTATIONS_PERCENT 50u
#define SHORT_BYTES_MAX 128u
/* An alert has its labels this many times: itself, and in two series. */
#define LABEL_COPIES 3u

/* One evaluation of a rule. */
struct evaluation {
    const struct tide__eval_context *env;
    const struct tide__group *group;
    struct tide__group_state *group_state;
    const struct tide__rule *rule;
    struct tide__rule_state *state;
    int64_t eval_time_ns;
    int64_t data_ms; /* The time whose data is read, and that results get. */
    /* When the evaluation began, or last stored results, by tide_clock_mono_ns(). Its queries must
     * see the writes before that time, so one confirmation of each replica serves them all. */
    int64_t read_begun_ns;
    struct tide__rule_batch batch;
    const struct tide_source *batch_source; /* For the rule's first query. NULL: there is none. */
    /* Results that are not stored yet: those of rules that no later rule has read. */
    struct tide__rule_state *waiting[WAITING_RULES_MAX];
    uint64_t waiting_metrics[WAITING_RULES_MAX];
    size_t waiting_count;
    size_t waiting_series;
    bool has_deferred;    /* Results could not be stored, and are left to the backfill. */
    bool has_unreachable; /* A rule is, so the evaluation will be repeated. */
    struct tide__template_queries queries; /* To queries of the rule's templates. */
    size_t label_bytes;      /* The rule has added this much to the labels of all its alerts, */
    size_t annotation_bytes; /* and this much to their annotations. */
    bool drops_annotations;  /* There is no room for more. */
    uint64_t bytes;          /* What its alerts or results take so far. */
    struct tide_arena *arena;
    struct tide_diag *diag;
};

/* ---- State ---- */

enum tide_err tide__rule_group_state_init(struct tide__group_state *state,
                                          const struct tide__group *group)
{
    *state = (struct tide__group_state){
        .group = group,
        .repeat = tide__repeat_plan_new(tide_clock_wall_ms() - group->offset_ms),
        .rules = tide_mem_array(group->rule_count + 1, sizeof(*state->rules))};
    return state->rules == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

void tide__rule_group_state_deinit(struct tide__group_state *state)
{
    for (size_t i = 0; state->rules != NULL && i < state->group->rule_count; i++) {
        tide__alerts_deinit(&state->rules[i].alerts);
        tide_map_clear(&state->rules[i].held, tide_mem_free);
        tide__outputs_deinit(&state->rules[i].outputs);
        tide__charge_lower(&state->rules[i].charge, 0);
    }
    tide_mem_free(state->rules);
    state->rules = NULL;
}

/* ---- Limits ---- */

static enum tide_err fail_quota(const struct evaluation *e)
{
    const struct tide__quota *quota = e->env->quota;
    const unsigned long long mib = quota->bytes_max >> 20;

    if (quota->tenant != NULL)
        return tide_diag_err(e->diag, TIDE_ERR_EXECUTION,
                             "the alerts and results of the namespace %.*s take more than its "
                             "share of the tenant's %llu MiB",
                             TIDE_SLICE_ARGS(quota->node.key), mib);
    return tide_diag_err(e->diag, TIDE_ERR_EXECUTION,
                         "the alerts and results of the tenant's rules take more than %llu MiB",
                         mib);
}

/* Counts memory for the rule's results, if the tenant then has at most `percent` of its quota. */
static bool reserve(struct evaluation *e, uint64_t bytes, unsigned percent)
{
    const bool fits = tide__charge_raise(&e->state->charge, e->bytes + bytes, percent);

    e->bytes += fits ? bytes : 0;
    return fits;
}

/* Returns what an alert takes without annotations. Its notification has the rule's expression in a
 * link, with up to three bytes for each. */
static uint64_t alert_bytes(const struct tide__rule *rule, struct tide_labels labels)
{
    return LABEL_COPIES * tide__labels_bytes(labels) + 3 * rule->expr.len;
}

static uint64_t annotation_bytes(struct tide_label annotation)
{
    return sizeof(annotation) + annotation.name.len + annotation.value.len;
}

/* Counts the alerts of the rule, also those that are resolved or only kept firing. */
static bool reserve_alerts(struct evaluation *e)
{
    const struct tide__alerts *alerts = &e->state->alerts;
    uint64_t bytes = 0;

    for (size_t i = 0; i < alerts->count && e->env->quota != NULL; i++) {
        bytes += alert_bytes(e->rule, alerts->list[i].labels);
        for (size_t k = 0; k < alerts->list[i].annotations.count; k++)
            bytes += annotation_bytes(alerts->list[i].annotations.pairs[k]);
    }
    e->bytes = 0;
    return reserve(e, bytes, 100);
}

/* Keeps alerts whose labels change all the time from piling up. */
static enum tide_err limit_alerts(struct evaluation *e)
{
    if (reserve_alerts(e))
        return TIDE_OK;
    tide__alerts_forget_resolved(&e->state->alerts);
    if (reserve_alerts(e))
        return TIDE_OK;
    tide__alerts_deinit(&e->state->alerts); /* As with the limit of a group. */
    return fail_quota(e);
}

/* ---- Recording rules ---- */

static enum tide_err record(struct evaluation *e, struct tide_labels labels, double value,
                            const struct tide_histogram *histogram)
{
    enum tide_err err;

    tide_arena_reset(e->arena);
    if (!tide__rule_labels(e->rule, labels, e->arena, &labels))
        return TIDE_ERR_NO_MEMORY;
    if (!tide_push_labels_are_valid(labels))
        return tide_diag_err(
            e->diag, TIDE_ERR_EXECUTION,
            "a result has more than 1024 labels, or one that is empty, longer than "
            "65535 bytes or not UTF-8");
    err = histogram == NULL ? TIDE_OK : tide_histogram_check_storable(histogram);
    if (err == TIDE_ERR_CORRUPT)
        return tide_diag_err(
            e->diag, TIDE_ERR_EXECUTION,
            "a result is a histogram that cannot be stored, such as one with more than %u buckets",
            (unsigned)TIDE_HISTOGRAM_BUCKETS_MAX);
    if (err != TIDE_OK)
        return err;
    if (!reserve(e, tide__labels_bytes(labels), 100))
        return fail_quota(e);
    err = tide__outputs_add(&e->state->outputs, &e->env->store, e->group->tenant, labels, value,
                            histogram);
    if (err == TIDE_ERR_EXISTS)
        return tide_diag_err(e->diag, TIDE_ERR_EXECUTION,
                             "vector contains metrics with the same labelset after applying rule "
                             "labels");
    return err;
}

static enum tide_err record_all(struct evaluation *e, const struct tide_engine_result *result)
{
    enum tide_err err = TIDE_OK;

    if (e->group->limit > 0 && result->series_count > e->group->limit)
        return tide_diag_err(e->diag, TIDE_ERR_EXECUTION, "exceeded limit of %u with %zu series",
                             e->group->limit, result->series_count);
    if (result->kind == TIDE_RESULT_SCALAR)
        return record(e, (struct tide_labels){0}, result->scalar, NULL);
    for (size_t i = 0; i < result->series_count && err == TIDE_OK; i++)
        err = record(e, result->series[i].labels, result->series[i].values[0],
                     result->series[i].histograms == NULL ? NULL : result->series[i].histograms[0]);
    return err;
}

/* ---- Alerting rules ---- */

/* Returns the text of a label or an annotation. An error becomes part of the text, so that the
 * alert is sent all the same. TIDE_ERR_TIMEOUT is returned besides such a text. */
static enum tide_err expand(const struct evaluation *e, const struct tide__named_text *text,
                            const struct tide_template_data *data, struct tide_slice *out)
{
    struct tide_buf made = {0};
    struct tide_diag why = {{0}};
    enum tide_err err;

    if (text->t == NULL) { /* There is nothing to replace. */
        *out = text->text;
        return TIDE_OK;
    }
    err = tide_template_run(text->t, data, &made, &why);

    if (err == TIDE_ERR_NO_MEMORY || err == TIDE_ERR_CANCELED) {
        tide_buf_deinit(&made);
        return err;
    }
    if (err != TIDE_OK) {
        tide_buf_reset(&made);
        tide_buf_printf(&made, "<error expanding template: %s>", why.text);
    }
    if (tide__text_keep(&made, e->arena, out) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    return err == TIDE_ERR_TIMEOUT ? err : TIDE_OK;
}

/* Sets the labels that the rule adds to an alert. */
static enum tide_err expand_labels(struct evaluation *e, const struct tide_template_data *data,
                                   struct tide_label_builder *edit)
{
    const struct tide__rule *rule = e->rule;
    uint64_t bytes = 0;

    tide_label_builder_set(edit, TIDE_SLICE(TIDE_LABEL_METRIC), (struct tide_slice){0});
    for (size_t i = 0; i < rule->label_count; i++) {
        struct tide_slice text = {0};
        const enum tide_err err = expand(e, &rule->labels[i], data, &text);

        if (err == TIDE_ERR_TIMEOUT) /* With the error as a label, it would be another alert. */
            return tide_diag_err(e->diag, err, "the templates of its labels take too long");
        if (err != TIDE_OK)
            return err;
        e->label_bytes += text.len;
        bytes += text.len;
        if (e->label_bytes > LABELS_BYTES_MAX)
            return tide_diag_err(e->diag, TIDE_ERR_EXECUTION,
                                 "the labels of its alerts take more than 64 MiB");
        if (!tide__charge_raise(&e->state->charge, e->bytes + bytes, 100))
            return fail_quota(e);
        tide_label_builder_set(edit, rule->labels[i].name, text);
    }
    tide_label_builder_set(edit, TIDE_SLICE(TIDE__LABEL_TYPE), (struct tide_slice){});
    tide_label_builder_set(edit, TIDE_SLICE(TIDE__LABEL_UNIT), (struct tide_slice){});
    tide_label_builder_set(edit, TIDE_SLICE("alertname"), rule->name);
    return reserve(e, alert_bytes(rule, (struct tide_labels){edit->pairs, edit->count}), 100)
               ? TIDE_OK
               : fail_quota(e);
}

static enum tide_err expand_annotation(struct evaluation *e, const struct tide__named_text *text,
                                       const struct tide_template_data *data,
                                       struct tide_label *out)
{
    out->name = text->name;
    if (!e->drops_annotations && e->annotation_bytes <= ANNOTATIONS_BYTES_MAX) {
        const enum tide_err err = expand(e, text, data, &out->value);

        if (err != TIDE_OK && err != TIDE_ERR_TIMEOUT)
            return err;
        e->annotation_bytes += out->value.len;
        if (reserve(e, annotation_bytes(*out),
                    out->value.len > SHORT_BYTES_MAX ? ANNOTATIONS_PERCENT : 100))
            return TIDE_OK;
        e->drops_annotations = true;
    }
    out->value = TIDE_SLICE("<omitted: the annotations of these alerts are too long>");
    return reserve(e, annotation_bytes(*out), 100) ? TIDE_OK : fail_quota(e);
}

/* Makes the link to the runbook of a built-in alert. alerts.yaml cannot have it, because a
 * Prometheus that loads the file would link to itself. */
static enum tide_err link_runbook(const struct evaluation *e, const struct tide__rule *rule,
                                  struct tide_label *out)
{
    struct tide_buf url = {0};

    tide_buf_printf(&url, "%.*s/runbooks/%.*s", TIDE_SLICE_ARGS(e->env->external_url),
                    TIDE_SLICE_ARGS(rule->name));
    *out = (struct tide_label){TIDE_SLICE("runbook_url"),
                               url.failed ? (struct tide_slice){}
                                          : tide_arena_copy(e->arena, tide_buf_view(&url))};
    tide_buf_deinit(&url);
    return out->value.ptr == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static enum tide_err find_alert(struct evaluation *e, const struct tide_result_series *series,
                                struct tide__alerts *found)
{
    const double value = series->values[0];
    struct tide_template_data data = {.labels = series->labels,
                                      .external_labels = e->env->external_labels,
                                      .external_url = e->env->external_url,
                                      .value = value,
                                      .now_ms = e->eval_time_ns / 1000000,
                                      .query = tide__template_query,
                                      .logs = tide__template_logs,
                                      .context = &e->queries,
                                      .canceled = &e->env->whole->canceled,
                                      .deadline_mono_ms = e->queries.env->deadline_mono_ms};
    const struct tide__rule *rule = e->rule;
    struct tide_label_builder edit;
    struct tide_label *notes;
    size_t note_count = rule->annotation_count;
    enum tide_err err;

    tide_arena_reset(e->arena);
    notes = tide_arena_new_array(e->arena, rule->annotation_count + 2, sizeof(*notes));
    if (notes == NULL ||
        !tide_label_builder_init(data.labels, rule->label_count + 1, e->arena, &edit))
        return TIDE_ERR_NO_MEMORY;
    err = tide__template_histogram_of(series, e->arena, &data.histogram);
    if (err == TIDE_OK)
        err = expand_labels(e, &data, &edit);
    for (size_t i = 0; i < rule->annotation_count && err == TIDE_OK; i++)
        err = expand_annotation(e, &rule->annotations[i], &data, &notes[i]);
    if (err == TIDE_OK && e->group->is_builtin)
        err = link_runbook(e, rule, &notes[note_count++]);
    if (e->env->is_repeat)
        notes[note_count++] = (struct tide_label){
            TIDE_SLICE("late"),
            TIDE_SLICE("This alert is sent late, because its data was not there in time.")};
    else if (tide__rule_lacks_shards(e->env))
        notes[note_count++] = (struct tide_label){
            TIDE_SLICE("incomplete_data"),
            TIDE_SLICE("Some shards were unavailable, and their data is missing.")};
    else if (e->env->is_incomplete)
        notes[note_count++] =
            (struct tide_label){TIDE_SLICE("incomplete_data"),
                                TIDE_SLICE("Some samples arrive later than rules wait for them.")};
    if (err == TIDE_OK)
        err = tide__alerts_found(found, (struct tide_labels){edit.pairs, edit.count},
                                 (struct tide_labels){notes, note_count}, value);
    if (err == TIDE_ERR_EXISTS)
        return tide_diag_err(e->diag, TIDE_ERR_EXECUTION,
                             "vector contains metrics with the same labelset after applying alert "
                             "labels");
    return err;
}

/* Adds the series that show the state of the alerts. */
static enum tide_err show_alerts(const struct evaluation *e)
{
    const struct tide__alerts *alerts = &e->state->alerts;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < 2 * alerts->count && err == TIDE_OK; i++) {
        const struct tide__alert *alert = &alerts->list[i / 2];
        const int64_t active_s =
            alert->active_ns / 1000000000; /* Whole seconds, as in Prometheus. */
        const bool for_state = i % 2 == 1;
        struct tide_labels labels;

        if (alert->state == TIDE__ALERT_INACTIVE)
            continue;
        tide_arena_reset(e->arena);
        if (!tide__alert_series(e->rule, alert, for_state, e->arena, &labels))
            return TIDE_ERR_NO_MEMORY;
        if (!tide_push_labels_are_valid(
                labels)) /* Alertmanagers are notified of the alert all the same. */
            continue;
        err = tide__outputs_add(&e->state->outputs, &e->env->store, e->group->tenant, labels,
                                for_state ? (double)active_s : 1, NULL);
        if (err == TIDE_ERR_EXISTS)
            err = TIDE_OK;
    }
    return err;
}

static enum tide_err alert_all(struct evaluation *e, const struct tide_engine_result *result)
{
    struct tide__eval_context of_templates = *e->env;
    double scalar = result->scalar;
    struct tide__alerts found = {0};
    enum tide_err err = TIDE_OK;

    e->label_bytes = e->annotation_bytes = 0;
    e->drops_annotations = false;
    of_templates.deadline_mono_ms = tide__rule_deadline(e->env);
    /* These queries read the data of the evaluation time, without the group's offset, as in
     * Prometheus. */
    e->queries = (struct tide__template_queries){
        .env = &of_templates,
        .tenant = tide__read_tenants(e->group),
        .time_ms = e->eval_time_ns / 1000000,
        .logs = {.logql = e->rule->logql, .data_ms = e->data_ms},
        .arena =
            result->series_count > 1 ? tide_arena_new(TIDE__TEMPLATE_RESULTS_BYTES_MAX) : NULL};
    if (result->kind == TIDE_RESULT_SCALAR)
        err = find_alert(e, &(struct tide_result_series){.values = &scalar}, &found);
    for (size_t i = 0; i < result->series_count && err == TIDE_OK; i++)
        err = find_alert(e, &result->series[i], &found);
    tide_arena_free(e->queries.arena);
    tide__template_logs_deinit(&e->queries.logs);
    e->queries = (struct tide__template_queries){.env = NULL};
    if (err == TIDE_OK)
        err = tide__outage_hold_alerts(e->group_state, (size_t)(e->rule - e->group->rules), e->env,
                                       e->eval_time_ns, &found);
    if (err == TIDE_OK)
        err =
            tide__alerts_step(&e->state->alerts, &found, e->rule, e->eval_time_ns, e->group->limit);
    tide__alerts_deinit(&found);
    if (err == TIDE_ERR_LIMIT)
        return tide_diag_err(e->diag, TIDE_ERR_EXECUTION, "exceeded limit of %u alerts",
                             e->group->limit);
    if (err == TIDE_OK)
        err = limit_alerts(e);
    return err == TIDE_OK ? show_alerts(e) : err;
}

enum tide_err tide__rule_step_alerts(struct tide__group_state *state, size_t i,
                                     const struct tide__eval_context *env, int64_t eval_time_ns,
                                     const struct tide_engine_result *result,
                                     struct tide_diag *diag)
{
    struct evaluation e = {.env = env,
                           .group = state->group,
                           .group_state = state,
                           .rule = &state->group->rules[i],
                           .state = &state->rules[i],
                           .eval_time_ns = eval_time_ns,
                           .data_ms = tide__data_ms(state->group, eval_time_ns),
                           .arena = tide_arena_new(0),
                           .diag = diag};
    const enum tide_err err = e.arena == NULL ? TIDE_ERR_NO_MEMORY : alert_all(&e, result);

    tide_arena_free(e.arena);
    return err;
}

/* ---- Groups ---- */

static size_t rule_index(const struct evaluation *e)
{
    return (size_t)(e->rule - e->group->rules);
}

/* Returns whether what has been done since start_ns can be done again before the deadline. */
static bool has_time(const struct tide__eval_context *env, int64_t start_ns)
{
    return env->deadline_mono_ms == 0 ||
           2 * tide_clock_mono_ms() - start_ns / 1000000 < env->deadline_mono_ms;
}

/* Returns whether a result has other series than the previous one of the rule. */
static bool note_result(struct tide__rule_state *state, const struct tide_engine_result *result)
{
    const uint64_t previous = state->result_hash;

    state->result_hash = 0;
    for (size_t i = 0; i < result->series_count; i++)
        state->result_hash += tide_labels_identity(TIDE_SLICE(""), result->series[i].labels, 0).lo;
    return state->result_hash != previous;
}

/* Runs the query of a rule. A query may see only a part of a write. So before alerts on samples
 * begin or end, it is repeated until it returns the same series twice. */
static enum tide_err query(const struct evaluation *e, struct tide_engine_result **result,
                           struct tide_query_limits *limits)
{
    const struct tide_engine_params params = tide__rule_params(e->group, rule_index(e), e->data_ms);
    struct tide__eval_context env = *e->env;
    const int64_t start_ns = tide_clock_mono_ns();

    /* Only the first query may use the batch and the confirmations of the evaluation. */
    limits->received_mono_ns = e->read_begun_ns;
    if (e->batch_source != NULL)
        env.source = e->batch_source;
    for (int tries = 1;; tries++) {
        const enum tide_err err = tide__rule_query(&env, &params, limits, result, e->diag);

        if (err != TIDE_OK || !e->rule->alerts || e->rule->logql.len > 0 ||
            !note_result(e->state, *result) || tries == TRIES_MAX || !has_time(e->env, start_ns))
            return err;
        tide__rule_query_end(limits, *result);
        *result = NULL;
        *limits = (struct tide_query_limits){0};
        env.source = e->env->source;
    }
}

/* Results and alerts have no place for a warning, such as that they are estimates. */
static void log_warning(const struct evaluation *e, const struct tide_engine_result *result)
{
    if (result->warning_count > 0 && tide_log_is_due(&e->state->warnings, WARNING_INTERVAL_MS))
        tide_log(TIDE_LOG_WARN, "ruler", "the query of a rule has a warning",
                 "tenant=%.*s group=%.*s rule=%.*s warning=%.*s", TIDE_SLICE_ARGS(e->group->tenant),
                 TIDE_SLICE_ARGS(e->group->name), TIDE_SLICE_ARGS(e->rule->name),
                 TIDE_SLICE_ARGS(result->warnings[0]));
}

/* Evaluates the expression of a rule and adds its results to the outputs. */
static enum tide_err evaluate(struct evaluation *e, struct tide_engine_result **result,
                              struct tide_query_limits *limits)
{
    enum tide_err err = tide__sources_check(e->group, e->env, e->diag);

    if (err == TIDE_OK)
        err = query(e, result, limits);
    if (err != TIDE_OK)
        return err;
    if ((*result)->kind != TIDE_RESULT_VECTOR && (*result)->kind != TIDE_RESULT_SCALAR)
        return tide_diag_err(e->diag, TIDE_ERR_EXECUTION, "rule result is not a vector or scalar");
    log_warning(e, *result);
    tide__outputs_begin(&e->state->outputs);
    return e->rule->alerts ? alert_all(e, *result) : record_all(e, *result);
}

static bool has_alerting_rules(const struct tide__group *group)
{
    for (size_t i = 0; i < group->rule_count; i++)
        if (group->rules[i].alerts)
            return true;
    return false;
}

/* Adds the time of the evaluation to the backfill of its group. */
static void defer_results(struct evaluation *e)
{
    struct tide__backfill *backfill = &e->group_state->backfill;

    if (!tide__backfill_is_pending(backfill) || backfill->times.from_ms > e->data_ms)
        backfill->times.from_ms = e->data_ms;
    backfill->times.to_ms = e->data_ms + 1;
    e->has_deferred = true;
}

/* Keeps the time of the newest results. A renamed group has other evaluation times, and may begin
 * before the results of an evaluation that was canceled. A time in the future is from a wrong
 * clock. */
static void note_stored(struct tide__rule_state *state, int64_t eval_time_ns)
{
    if (state->stored_ns < eval_time_ns || state->stored_ns > tide_clock_wall_ms() * 1000000)
        state->stored_ns = eval_time_ns;
}

/* Sends the metadata of the rules that have stored results, if it is new or due again. */
static void store_metadata(struct evaluation *e)
{
    const struct tide_metadata *list[WAITING_RULES_MAX];
    const int64_t now_ms = tide_clock_mono_ms();
    size_t count = 0;

    for (size_t i = 0; i < e->waiting_count; i++) {
        struct tide__rule_state *state = e->waiting[i];
        const struct tide_metadata *m = &e->group->rules[state - e->group_state->rules].metadata;

        if (m->metric.len == 0 || state->outputs.series.count == 0)
            continue;
        const uint64_t hash = tide_hash64(m->help, tide_hash64(m->unit, m->kind));

        if (hash == state->metadata_hash && now_ms - state->metadata_sent_ms < METADATA_INTERVAL_MS)
            continue;
        state->metadata_hash = hash;
        state->metadata_sent_ms = now_ms;
        list[count++] = m;
    }
    /* A failure waits for the next interval, so that a shard that is down delays few evaluations.
     */
    if (count > 0)
        (void)!tide__push_metadata(&e->env->store, e->group->tenant, list, count);
}

/* Stores the results that wait for it. Errors: those of pushes, with diag. */
static enum tide_err store(struct evaluation *e, struct tide_diag *diag)
{
    struct tide__outputs *list[WAITING_RULES_MAX] = {NULL};
    bool records = false;
    uint64_t refused = 0;
    enum tide_err err = TIDE_ERR_UNAVAILABLE;

    for (size_t i = 0; i < e->waiting_count; i++) {
        list[i] = &e->waiting[i]->outputs;
        records = records || !e->group->rules[e->waiting[i] - e->group_state->rules].alerts;
    }
    if (!e->has_deferred) /* Later results may have been computed without their input. */
        err = tide__outputs_write(list, e->waiting_count, &e->env->store, e->group->tenant,
                                  e->data_ms, true, &refused, diag);
    for (size_t i = 0; i < e->waiting_count && err == TIDE_OK; i++)
        note_stored(e->waiting[i], e->eval_time_ns);
    if (err == TIDE_OK)
        store_metadata(e);
    /* A group that goes on without some shards does not wait to write to them either. */
    if (err != TIDE_OK && err != TIDE_ERR_CANCELED && err != TIDE_ERR_NO_MEMORY &&
        !e->has_deferred && tide__rule_lacks_shards(e->env)) {
        tide__outputs_write_available(list, e->waiting_count, &e->env->store, e->group->tenant,
                                      e->data_ms, &refused);
        err = TIDE_OK;
    }
    /* Otherwise the group would stay at this evaluation time, and never find new alerts. */
    if (err != TIDE_OK && records && e->env->defers_results && has_alerting_rules(e->group))
        defer_results(e);
    if (err != TIDE_OK && (e->has_deferred || (!records && e->env->drops_alert_series))) {
        for (size_t i = 0; i < e->waiting_count; i++)
            tide__outputs_abort(list[i]);
        refused += records ? 0 : e->waiting_series;
        err = TIDE_OK;
    }
    e->waiting_count = e->waiting_series = 0;
    e->read_begun_ns = tide_clock_mono_ns();
    tide_metric_add(&refused_samples, (int64_t)refused);
    return err;
}

/* Returns whether the waiting results must be stored before the rule is evaluated. */
static bool must_store(const struct evaluation *e)
{
    for (size_t i = 0; i < e->waiting_count; i++)
        if (tide__rule_reads(e->rule, e->waiting_metrics[i]))
            return true;
    return e->waiting_count == WAITING_RULES_MAX || e->waiting_series > WAITING_SERIES_MAX ||
           tide__rule_has_template_queries(e->rule);
}

static bool has_histograms(const struct tide_engine_result *result)
{
    for (size_t i = 0; i < result->series_count; i++)
        if (result->series[i].histograms != NULL)
            return true;
    return false;
}

/* Sends the requests of the rule and of the next ones, if that is due. Returns by how much the time
 * of the rule must be corrected, so that each rule of a batch has an equal share of its time. */
static int64_t join_batch(struct evaluation *e)
{
    const int64_t start_ns = tide_clock_mono_ns();

    tide__rule_batch_advance(&e->batch, rule_index(e), e->waiting_metrics, e->waiting_count,
                             e->read_begun_ns);
    e->batch_source = tide__rule_batch_source(&e->batch);
    return (e->batch_source != NULL ? (int64_t)e->batch.share_ns : 0) -
           (tide_clock_mono_ns() - start_ns);
}

/* Returns whether the rule reads the results of an earlier one that is unreachable. Without them,
 * its alerts would end. */
static bool reads_unreachable(const struct evaluation *e)
{
    for (size_t i = 0; e->has_unreachable && i < rule_index(e); i++)
        for (size_t m = 0; e->group_state->rules[i].is_unreachable && m < e->rule->metric_count;
             m++)
            if (!e->group->rules[i].alerts &&
                e->rule->metrics[m] == tide__rule_metric(&e->group->rules[i]))
                return true;
    return false;
}

/* Evaluates a rule, and sets whether it is unreachable. The group then goes on without it. */
static enum tide_err evaluate_if_reachable(struct evaluation *e, struct tide_engine_result **result,
                                           struct tide_query_limits *limits)
{
    _Atomic bool *has_stalled = e->env->has_stalled;
    enum tide_err err;

    e->state->is_unreachable = reads_unreachable(e);
    if (e->state->is_unreachable)
        return tide_diag_err(e->diag, TIDE_ERR_IO,
                             "it reads the results of a rule that waits for the object store");
    if (has_stalled != NULL)
        atomic_store(has_stalled, false);
    err = evaluate(e, result, limits);
    if (err == TIDE_OK || err == TIDE_ERR_CANCELED || has_stalled == NULL ||
        !atomic_load(has_stalled))
        return err;
    e->has_unreachable = e->state->is_unreachable = true;
    e->diag->text[0] = '\0';
    return tide_diag_err(e->diag, TIDE_ERR_IO,
                         "it needs a block from the object store, which does not respond");
}

/* Evaluates a rule. Returns an error only if the same evaluation time should be retried. */
static enum tide_err evaluate_rule(struct evaluation *e, struct tide_diag *diag)
{
    struct tide_query_limits limits = {0};
    struct tide_engine_result *result = NULL;
    struct tide_diag why = {{0}};
    const int64_t start_ns = tide_clock_mono_ns();
    const uint64_t charged_bytes = e->state->charge.bytes;
    enum tide_err stored = TIDE_OK;
    int64_t correction_ns;
    enum tide_err err;

    if (must_store(e))
        stored = store(e, diag);
    correction_ns = join_batch(e);
    e->diag = &why;
    e->bytes = 0;
    e->state->charge.quota = e->env->quota;
    err = evaluate_if_reachable(e, &result, &limits);
    e->state->keeps_alerts = e->state->is_unreachable || tide__rule_error_is_transient(err);
    /* After an error, the rule still has what it had before. */
    tide__charge_lower(&e->state->charge, err == TIDE_OK ? e->bytes : charged_bytes);
    if (tide__rule_error_is_transient(err))
        stored =
            tide_diag_err(diag, err, "%s", why.text[0] != '\0' ? why.text : tide_err_text(err));
    if (err == TIDE_OK) {
        TIDE_ASSERT(e->waiting_count < WAITING_RULES_MAX);
        e->waiting_metrics[e->waiting_count] = tide__rule_metric(e->rule);
        e->waiting[e->waiting_count++] = e->state;
        e->waiting_series += e->state->outputs.series.count;
        if (has_histograms(result)) { /* They go with the result. */
            const enum tide_err failure = store(e, diag);

            stored = stored == TIDE_OK ? failure : stored;
        }
    } else {
        tide__outputs_abort(&e->state->outputs);
    }
    tide__rule_query_end(&limits, result);
    e->diag = NULL;
    if (err == TIDE_ERR_CANCELED) /* That says nothing about the health of the rule. */
        return err;
    (void)snprintf(e->state->error, sizeof(e->state->error), "%s",
                   err == TIDE_OK        ? ""
                   : why.text[0] != '\0' ? why.text
                                         : tide_err_text(err));
    e->state->evaluated_ns = tide_clock_wall_ms() * 1000000;
    e->state->took_ns = (uint64_t)(tide_clock_mono_ns() - start_ns + correction_ns);
    tide_metric_add(&evaluations, 1);
    tide_metric_add(&evaluation_failures, err != TIDE_OK);
    return stored;
}

static enum tide_err stop_at_result(void *context, struct tide_labels labels,
                                    const struct tide_series_samples *samples)
{
    const struct tide__rule_state *state = context;

    (void)samples;
    return !state->is_known || tide__names_cover(&state->outputs.names, labels) ? TIDE_END
                                                                                : TIDE_OK;
}

/* Evaluates a rule, unless it was edited and catches up on a time for which the previous expression
 * has stored results. A shard would not reject new ones if the old ones are in a block. */
static enum tide_err evaluate_unless_stored(struct evaluation *e, struct tide_diag *diag)
{
    const struct tide__time_range times = {e->data_ms, e->data_ms + 1};
    enum tide_err err = TIDE_OK;

    if (!e->rule->alerts && !e->state->is_unedited &&
        e->eval_time_ns / 1000000 < e->group_state->loaded_ms)
        err = tide__results_read(e->group, e->rule, e->env, times, stop_at_result, e->state, diag);
    if (err == TIDE_END)
        return TIDE_OK;
    if (err == TIDE_ERR_UNAVAILABLE && e->env->has_stalled != NULL &&
        atomic_load(e->env->has_stalled))
        return TIDE_OK; /* The other rules must not wait for the object store. */
    return tide__rule_error_is_transient(err) ? err : evaluate_rule(e, diag);
}

enum tide_err tide__rule_group_evaluate(struct tide__group_state *state,
                                        const struct tide__eval_context *env, int64_t eval_time_ns,
                                        struct tide_diag *diag)
{
    const struct tide__group *group = state->group;
    const int64_t start_ns = tide_clock_mono_ns(), read_ms = tide_clock_wall_ms();
    struct evaluation e = {.env = env,
                           .group = group,
                           .eval_time_ns = eval_time_ns,
                           .group_state = state,
                           .read_begun_ns = start_ns,
                           .data_ms = tide__data_ms(group, eval_time_ns),
                           .arena = tide_arena_new(0)};
    enum tide_err err = TIDE_OK;

    if (e.arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    e.batch = (struct tide__rule_batch){.env = env, .state = state, .data_ms = e.data_ms};
    /* Also if it fails, because some of its results may be stored. */
    tide__repeat_plan_evaluated(&state->repeat, e.data_ms, read_ms);
    /* If a rule has to wait, the others are evaluated all the same: some of them may be alerts
     * about the reason. */
    for (size_t i = 0; i < group->rule_count && err != TIDE_ERR_CANCELED; i++) {
        enum tide_err failure;

        e.rule = &group->rules[i];
        e.state = &state->rules[i];
        failure = evaluate_unless_stored(&e, diag);
        if (err == TIDE_OK || failure == TIDE_ERR_CANCELED)
            err = failure;
    }
    tide__rule_batch_end(&e.batch);
    if (err != TIDE_ERR_CANCELED) {
        const enum tide_err failure = store(&e, diag);

        err = err == TIDE_OK ? failure : err;
    }
    tide_arena_free(e.arena);
    if (err != TIDE_OK)
        return err;
    if (e.has_unreachable)
        tide__repeat_plan_owe(&state->repeat, e.data_ms, read_ms);
    state->has_deferred = e.has_deferred;
    state->eval_time_ns = eval_time_ns;
    state->evaluated_ns = tide_clock_wall_ms() * 1000000;
    state->took_ns = (uint64_t)(tide_clock_mono_ns() - start_ns);
    return TIDE_OK;
}
