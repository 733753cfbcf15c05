/* Reads stored series, such as those that a rule wrote before a restart or a failover. */
#include "alert_labels_private.h"
#include "group_private.h"
#include "labels_private.h"

#include "tide/base/clock.h"

bool tide__alert_series(const struct tide__rule *rule, const struct tide__alert *alert,
                        bool for_state, struct tide_arena *arena, struct tide_labels *out)
{
    struct tide_label_builder edit;

    if (!tide_label_builder_init(alert->labels, rule->label_count + 3, arena, &edit))
        return false;
    /* A label whose template gives nothing shows its template, as in Prometheus. */
    for (size_t i = 0; i < rule->label_count; i++)
        if (tide_labels_get(alert->labels, rule->labels[i].name).len == 0 &&
            !tide__is_type_or_unit(rule->labels[i].name))
            tide_label_builder_set(&edit, rule->labels[i].name, rule->labels[i].text);
    tide_label_builder_set(&edit, TIDE_SLICE(TIDE_LABEL_METRIC),
                           for_state ? TIDE_SLICE("ALERTS_FOR_STATE") : TIDE_SLICE("ALERTS"));
    tide_label_builder_set(&edit, TIDE_SLICE("alertname"), rule->name);
    if (!for_state)
        tide_label_builder_set(&edit, TIDE_SLICE("alertstate"),
                               alert->state == TIDE__ALERT_FIRING ? TIDE_SLICE("firing")
                                                                  : TIDE_SLICE("pending"));
    *out = (struct tide_labels){edit.pairs, edit.count};
    return true;
}

static bool is_template(const struct tide__named_text *label)
{
    return tide_slice_find(label->text, TIDE_SLICE("{{")) != SIZE_MAX;
}

/* Selects what a rule has written: the metric, or ALERTS and ALERTS_FOR_STATE, with its labels. */
static enum tide_err make_matchers(const struct tide__rule *rule, struct tide_arena *arena,
                                   struct tide_matcher *out, size_t *count, struct tide_diag *diag)
{
    const struct tide_slice metric = TIDE_SLICE(TIDE_LABEL_METRIC);
    enum tide_err err =
        rule->alerts ? tide_matcher_init(&out[0], TIDE_MATCH_RE, metric,
                                         TIDE_SLICE("ALERTS|ALERTS_FOR_STATE"), arena, diag)
                     : tide_matcher_init(&out[0], TIDE_MATCH_EQ, metric, rule->name, arena, diag);

    *count = err == TIDE_OK;
    if (err == TIDE_OK && rule->alerts) {
        err = tide_matcher_init(&out[1], TIDE_MATCH_EQ, TIDE_SLICE("alertname"), rule->name, arena,
                                diag);
        *count += err == TIDE_OK;
    }
    for (size_t i = 0; i < rule->label_count && err == TIDE_OK; i++) {
        /* The name of the rule goes before a label `alertname`. */
        if (rule->alerts &&
            (is_template(&rule->labels[i]) || tide__is_type_or_unit(rule->labels[i].name) ||
             tide_slice_eq(rule->labels[i].name, TIDE_SLICE("alertname"))))
            continue;
        err = tide_matcher_init(&out[*count], TIDE_MATCH_EQ, rule->labels[i].name,
                                rule->labels[i].text, arena, diag);
        *count += err == TIDE_OK;
    }
    return err;
}

enum tide_err tide__results_read(const struct tide__group *group, const struct tide__rule *rule,
                                 const struct tide__eval_context *env,
                                 struct tide__time_range times, tide_series_visitor take,
                                 void *context, struct tide_diag *diag)
{
    struct tide_query_limits limits = {.deadline_mono_ms = tide_clock_mono_ms() + env->timeout_ms,
                                       .whole = env->whole};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_matcher *matchers =
        arena == NULL ? NULL
                      : tide_arena_new_array(arena, rule->label_count + 2, sizeof(*matchers));
    struct tide_select select = {.tenant = group->tenant,
                                 .matchers = matchers,
                                 .mint_ms = times.from_ms,
                                 .maxt_ms = times.to_ms - 1,
                                 .any_order = true};
    enum tide_err err = matchers == NULL
                            ? TIDE_ERR_NO_MEMORY
                            : make_matchers(rule, arena, matchers, &select.matcher_count, diag);

    tide__rule_allow_partial(env, &limits);
    if (err == TIDE_OK)
        err = tide_source_read_series(env->source, &select, &limits, take, context, diag);
    tide_matchers_release(matchers, select.matcher_count);
    tide_arena_free(arena);
    return err;
}

/* ---- After a restart ---- */

struct restoring {
    struct tide__outputs *outputs;
    const struct tide__appender *store;
    struct tide_slice tenant;
};

static enum tide_err remember(void *context, struct tide_labels labels,
                              const struct tide_series_samples *samples)
{
    const struct restoring *r = context;

    if (tide_samples_is_stale(samples, 0) || !tide__names_cover(&r->outputs->names, labels))
        return TIDE_OK;
    return tide__outputs_remember(r->outputs, r->store, r->tenant, labels);
}

bool tide__rules_may_share(const struct tide__rule *a, const struct tide__rule *b)
{
    if (a->alerts != b->alerts || !tide_slice_eq(a->name, b->name))
        return false;
    for (size_t i = 0, k = 0; i < a->label_count && k < b->label_count;) {
        const int order = tide_slice_cmp(a->labels[i].name, b->labels[k].name);

        if (order == 0 && !is_template(&a->labels[i]) && !is_template(&b->labels[k]) &&
            !tide_slice_eq(a->labels[i].text, b->labels[k].text))
            return false;
        i += order <= 0;
        k += order >= 0;
    }
    return true;
}

/* Returns whether it is known that a series with the name and the labels of this rule was written
 * by it. Otherwise no series are restored, since a staleness marker of one rule could come before a
 * value of the other. */
static bool is_sole_writer(const struct tide__group *group, size_t i)
{
    for (size_t k = 0; k < group->rule_count; k++)
        if (k != i && tide__rules_may_share(&group->rules[k], &group->rules[i]))
            return false;
    return true;
}

enum tide_err tide__rule_group_restore_series(struct tide__group_state *state,
                                              const struct tide__eval_context *env,
                                              struct tide_diag *diag)
{
    const struct tide__group *group = state->group;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < group->rule_count && err == TIDE_OK; i++) {
        const int64_t time_ms = tide__data_ms(group, state->rules[i].stored_ns);
        struct restoring r = {&state->rules[i].outputs, &env->store, group->tenant};

        if (state->rules[i].stored_ns != 0 && is_sole_writer(group, i))
            err = tide__results_read(group, &group->rules[i], env,
                                     (struct tide__time_range){time_ms, time_ms + 1}, remember, &r,
                                     diag);
    }
    state->series_restored = err == TIDE_OK;
    return err;
}
