/* Finds the series that a rule wrote before a restart or a failover. */
#include "group_private.h"
#include "labels_private.h"

#include "tide/base/clock.h"

/* Series that are read at once. */
#define BATCH 256u

bool tide__alert_series(const struct tide__rule *rule, const struct tide__alert *alert,
                        bool for_state, struct tide_arena *arena, struct tide_labels *out)
{
    struct tide__label_edit edit;

    if (!tide__labels_edit(alert->labels, rule->label_count + 3, arena, &edit))
        return false;
    /* A label whose template gives nothing shows its template, as in Prometheus. */
    for (size_t i = 0; i < rule->label_count; i++)
        if (tide_labels_get(alert->labels, rule->labels[i].name).len == 0)
            tide__label_set(&edit, rule->labels[i].name, rule->labels[i].text);
    tide__label_set(&edit, TIDE_SLICE(TIDE_LABEL_METRIC),
                    for_state ? TIDE_SLICE("ALERTS_FOR_STATE") : TIDE_SLICE("ALERTS"));
    tide__label_set(&edit, TIDE_SLICE("alertname"), rule->name);
    if (!for_state)
        tide__label_set(&edit, TIDE_SLICE("alertstate"),
                        alert->state == TIDE__ALERT_FIRING ? TIDE_SLICE("firing")
                                                           : TIDE_SLICE("pending"));
    *out = (struct tide_labels){edit.pairs, edit.count};
    return true;
}

/* Remembers those series of a set that have a sample at this time, and that the rule has written.
 */
static enum tide_err remember_set(const struct tide__group *group, struct tide__rule_state *state,
                                  const struct tide__eval_context *env, struct tide_series_set *set,
                                  int64_t time_ms, struct tide_arena *arena)
{
    enum tide_err err = TIDE_OK;

    for (size_t first = 0; first < set->count && err == TIDE_OK; first += BATCH) {
        const size_t count = set->count - first < BATCH ? set->count - first : BATCH;
        struct tide_batch batch = {.arena = tide_arena_new(0)};

        err = batch.arena == NULL ? TIDE_ERR_NO_MEMORY
                                  : set->ops->read(set, first, count, time_ms, time_ms, &batch);
        for (size_t i = 0; i < count && err == TIDE_OK; i++) {
            struct tide_labels labels;

            if (batch.series[i].count == 0 || tide_value_is_stale(batch.series[i].values[0]))
                continue;
            tide_arena_reset(arena);
            err = set->ops->labels(set, first + i, arena, &labels);
            if (err == TIDE_OK && tide__names_find_unknown(&state->outputs.names, labels) == NULL)
                err = tide__outputs_remember(&state->outputs, &env->store, group->tenant, labels);
        }
        tide_batch_end(&batch);
        tide_arena_free(batch.arena);
    }
    return err;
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
        if (rule->alerts && (is_template(&rule->labels[i]) ||
                             tide_slice_eq(rule->labels[i].name, TIDE_SLICE("alertname"))))
            continue;
        err = tide_matcher_init(&out[*count], TIDE_MATCH_EQ, rule->labels[i].name,
                                rule->labels[i].text, arena, diag);
        *count += err == TIDE_OK;
    }
    return err;
}

enum tide_err tide__written_open(struct tide__written *written, const struct tide__group *group,
                                 const struct tide__rule *rule,
                                 const struct tide__eval_context *env, int64_t mint_ms,
                                 int64_t maxt_ms, struct tide_diag *diag)
{
    struct tide_select select = {
        .tenant = group->tenant, .mint_ms = mint_ms, .maxt_ms = maxt_ms, .any_order = true};
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    *written = (struct tide__written){
        .arena = tide_arena_new(0),
        .limits = {.deadline_mono_ms = tide_clock_mono_ms() + env->timeout_ms}};
    if (written->arena != NULL)
        written->matchers =
            tide_arena_new_array(written->arena, rule->label_count + 2, sizeof(*written->matchers));
    if (written->matchers != NULL)
        err = make_matchers(rule, written->arena, written->matchers, &written->matcher_count, diag);
    select.matchers = written->matchers;
    select.matcher_count = written->matcher_count;
    return err == TIDE_OK ? env->source->select(env->source->context, &select, &written->limits,
                                                &written->set, diag)
                          : err;
}

void tide__written_close(struct tide__written *written)
{
    if (written->set != NULL)
        written->set->ops->free(written->set);
    if (written->matchers != NULL)
        tide_matchers_release(written->matchers, written->matcher_count);
    tide_arena_free(written->arena);
}

bool tide__may_have_written(const struct tide__group *group, const struct tide__rule *rule,
                            const struct tide__eval_context *env, int64_t time_ms)
{
    struct tide__written written;
    struct tide_diag diag = {{0}};
    bool found = tide__written_open(&written, group, rule, env, time_ms, time_ms, &diag) != TIDE_OK;

    for (size_t first = 0; !found && first < written.set->count; first += BATCH) {
        const size_t left = written.set->count - first, count = left < BATCH ? left : BATCH;
        struct tide_batch batch = {.arena = tide_arena_new(0)};

        found = batch.arena == NULL || written.set->ops->read(written.set, first, count, time_ms,
                                                              time_ms, &batch) != TIDE_OK;
        for (size_t i = 0; i < count && !found; i++)
            found = batch.series[i].count > 0;
        tide_batch_end(&batch);
        tide_arena_free(batch.arena);
    }
    tide__written_close(&written);
    return found;
}

static enum tide_err restore_rule(const struct tide__group *group, const struct tide__rule *rule,
                                  struct tide__rule_state *state,
                                  const struct tide__eval_context *env, struct tide_arena *arena,
                                  struct tide_diag *diag)
{
    const int64_t time_ms = (state->stored_ns - group->offset_ms * 1000000) / 1000000;
    struct tide__written written;
    enum tide_err err = tide__written_open(&written, group, rule, env, time_ms, time_ms, diag);

    if (err == TIDE_OK)
        err = remember_set(group, state, env, written.set, time_ms, arena);
    tide__written_close(&written);
    return err;
}

/* Returns whether two rules may write the same series: kind and name are the same, and no label
 * distinguishes them. */
static bool may_share(const struct tide__rule *a, const struct tide__rule *b)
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

bool tide__rule_is_sole_writer(const struct tide__group *group, size_t i)
{
    for (size_t k = 0; k < group->rule_count; k++)
        if (k != i && may_share(&group->rules[k], &group->rules[i]))
            return false;
    return true;
}

enum tide_err tide__rule_group_restore_series(struct tide__group_state *state,
                                              const struct tide__eval_context *env,
                                              struct tide_diag *diag)
{
    const struct tide__group *group = state->group;
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; i < group->rule_count && err == TIDE_OK; i++)
        if (state->rules[i].stored_ns != 0 && tide__rule_is_sole_writer(group, i))
            err = restore_rule(group, &group->rules[i], &state->rules[i], env, arena, diag);
    tide_arena_free(arena);
    state->series_restored = err == TIDE_OK;
    return err;
}
