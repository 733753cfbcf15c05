/* Writes groups, rules and alerts for the API. Their states come from the KV store, so every
 * process can list those of all rulers. */
#include "api_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/base/text.h"
#include "tide/labels/policy.h"
#include "tide/promql/parse.h"
#include "tide/proto/proto.h"
#include "tide/tenant/tenant.h"

/* A group that is less late is on time: it may wait this long for a slow scrape. */
#define BEHIND_MS_MIN 15000

/* ---- Parts ---- */

static void field_texts(struct tide_json *json, const char *key,
                        const struct tide__named_text *texts, size_t count)
{
    tide_json_field_object(json, key);
    for (size_t i = 0; i < count; i++) {
        tide_json_key(json, texts[i].name);
        tide_json_string(json, texts[i].text);
    }
    tide_json_object_end(json);
}

static void field_pairs(struct tide_json *json, const char *key, Ruler__Pair *const *pairs,
                        size_t count)
{
    tide_json_field_object(json, key);
    for (size_t i = 0; i < count; i++) {
        tide_json_key(json, tide_proto_slice(pairs[i]->name));
        tide_json_string(json, tide_proto_slice(pairs[i]->value));
    }
    tide_json_object_end(json);
}

static const char *state_name(Ruler__Alert__State state)
{
    return state == RULER__ALERT__STATE__FIRING    ? "firing"
           : state == RULER__ALERT__STATE__PENDING ? "pending"
                                                   : "inactive";
}

/* ---- Alerts ---- */

static void write_alert(struct tide_json *json, const Ruler__Alert *alert)
{
    char value[TIDE_NUMBER_TEXT_MAX];

    tide_json_object_begin(json);
    field_pairs(json, "labels", alert->labels, alert->n_labels);
    field_pairs(json, "annotations", alert->annotations, alert->n_annotations);
    tide_json_field_str(json, "state", state_name(alert->state));
    tide__json_field_time(json, "activeAt", alert->active_ns);
    if (alert->keep_since_ns != 0)
        tide__json_field_time(json, "keepFiringSince", alert->keep_since_ns);
    tide_json_field_string(
        json, "value",
        (struct tide_slice){(const uint8_t *)value, tide_number_format_e(alert->value, value)});
    tide_json_object_end(json);
}

static void write_alerts(struct tide_json *json, const Ruler__Rule *rule)
{
    for (size_t i = 0; rule != NULL && i < rule->n_alerts; i++)
        if (rule->alerts[i]->state != RULER__ALERT__STATE__INACTIVE)
            write_alert(json, rule->alerts[i]);
}

static const char *worst_state(const Ruler__Rule *rule)
{
    Ruler__Alert__State worst = RULER__ALERT__STATE__INACTIVE;

    for (size_t i = 0; rule != NULL && i < rule->n_alerts; i++)
        if (rule->alerts[i]->state > worst)
            worst = rule->alerts[i]->state;
    return state_name(worst);
}

/* ---- Label policies. A restricted user sees an alert if it could see its series ALERTS. ---- */

/* Implements tide_policy_test. */
static bool test_alert(const void *item, const struct tide_matcher *matcher)
{
    const Ruler__Alert *alert = item;

    if (tide_slice_eq(matcher->name, TIDE_SLICE(TIDE_LABEL_METRIC)))
        return tide_matcher_match(matcher, TIDE_SLICE("ALERTS"));
    for (size_t i = 0; i < alert->n_labels; i++)
        if (tide_slice_eq(tide_proto_slice(alert->labels[i]->name), matcher->name))
            return tide_matcher_match(matcher, tide_proto_slice(alert->labels[i]->value));
    return tide_matcher_matches_empty(matcher);
}

/* Implements tide_policy_test for the labels that a rule adds. A template may have any value, so it
 * fails each matcher. */
static bool test_rule(const void *item, const struct tide_matcher *matcher)
{
    const struct tide__rule *rule = item;

    if (tide_slice_eq(matcher->name, TIDE_SLICE(TIDE_LABEL_METRIC)))
        return tide_matcher_match(matcher, rule->alerts ? TIDE_SLICE("ALERTS") : rule->name);
    for (size_t i = 0; i < rule->label_count; i++)
        if (tide_slice_eq(rule->labels[i].name, matcher->name))
            return tide_slice_find(rule->labels[i].text, TIDE_SLICE("{{")) == SIZE_MAX &&
                   tide_matcher_match(matcher, rule->labels[i].text);
    return tide_matcher_matches_empty(matcher);
}

/* Leaves only the active alerts that a policy allows in the state of a group. It also drops how the
 * evaluations went: they read all series, and their errors quote labels. */
static void restrict_state(const struct tide_policy *policy, Ruler__Group *state)
{
    state->took_ns = 0;
    for (size_t r = 0; r < state->n_rules; r++) {
        Ruler__Rule *rule = state->rules[r];
        size_t kept = 0;

        for (size_t i = 0; i < rule->n_alerts; i++)
            if (rule->alerts[i]->state != RULER__ALERT__STATE__INACTIVE &&
                tide_policy_allows(policy, test_alert, rule->alerts[i]))
                rule->alerts[kept++] = rule->alerts[i];
        rule->n_alerts = kept;
        rule->evaluated_ns = 0;
    }
}

/* ---- Filters, which need no state ---- */

static bool is_among(struct tide_slice text, const struct tide_slice *list, size_t count)
{
    return count == 0 || tide_slices_contain(list, count, text);
}

/* Returns whether one of the selectors matches the labels of a rule. Labels that are templates have
 * no value yet. */
static bool selects(const struct tide__rules_filter *filter, const struct tide__rule *rule,
                    struct tide_arena *arena)
{
    struct tide_label *pairs = tide_arena_new_array(arena, rule->label_count + 1, sizeof(*pairs));
    size_t count = 0;

    if (filter->selector_count == 0)
        return true;
    for (size_t i = 0; i < rule->label_count && pairs != NULL; i++)
        if (tide_slice_find(rule->labels[i].text, TIDE_SLICE("{{")) == SIZE_MAX)
            pairs[count++] = (struct tide_label){rule->labels[i].name, rule->labels[i].text};
    for (size_t i = 0; i < filter->selector_count && pairs != NULL; i++) {
        const struct tide_selector *selector = &filter->selectors[i].root->u.selector;

        if (tide_matchers_match(selector->matchers, selector->matcher_count,
                                (struct tide_labels){pairs, count}))
            return true;
    }
    return false;
}

static bool passes_rule(const struct tide__rules_filter *filter, const struct tide__rule *rule,
                        struct tide_arena *arena)
{
    return (rule->alerts ? filter->alerting : filter->recording) &&
           is_among(rule->name, filter->names, filter->name_count) && selects(filter, rule, arena);
}

static bool may_show_group(const struct tide__rules_filter *filter, const struct tide__group *group,
                           struct tide_arena *arena)
{
    if (!is_among(group->name, filter->groups, filter->group_count) ||
        !is_among(group->file, filter->files, filter->file_count))
        return false;
    for (size_t i = 0; i < group->rule_count; i++)
        if (passes_rule(filter, &group->rules[i], arena))
            return true;
    /* Without a filter for rules, empty groups are shown as well. */
    return group->rule_count == 0 && filter->alerting && filter->recording &&
           filter->name_count == 0 && filter->selector_count == 0;
}

/* ---- States ---- */

struct state_entry {
    struct tide_map_node node; /* By the key of its KV entry. */
    const struct tide__group *group;
    const Ruler__Group *state; /* NULL: it was never evaluated. */
};

struct states {
    struct tide_arena *arena;
    struct tide_map entries; /* One for each group of the tenant, in the order of the set. */
    struct tide_policy policy;
    const struct tide__rules_filter *filter; /* NULL: all alerts are listed. */
    bool is_missing;                         /* There is no ruler. */
    enum tide_err err;
};

/* A state that was stored before its group was edited has other rules, or another order. Gives it
 * one for each rule of the group, or NULL for a new one. Returns false if there is no memory. */
static bool align_rules(Ruler__Group *state, const struct tide__group *group,
                        struct tide_arena *arena)
{
    Ruler__Rule **rules = tide_arena_new_array(arena, group->rule_count + 1, sizeof(Ruler__Rule *));
    size_t first = 0; /* Those before it are taken. */

    if (rules == NULL)
        return false;
    for (size_t i = 0; i < group->rule_count; i++) {
        for (size_t k = first; k < state->n_rules && rules[i] == NULL; k++)
            if (state->rules[k] != NULL && tide__rule_has_key(&group->rules[i], state->rules[k])) {
                rules[i] = state->rules[k];
                state->rules[k] = NULL;
            }
        while (first < state->n_rules && state->rules[first] == NULL)
            first++;
    }
    state->rules = rules;
    state->n_rules = group->rule_count;
    return true;
}

/* Returns NULL, and sets the error of the states, if it fails. */
static Ruler__Group *read_state(struct states *states, struct tide_slice bytes)
{
    struct tide_buf summary = {0};
    Ruler__Group *state = NULL;
    enum tide_err err = TIDE_OK;

    /* A policy decides by the labels of each alert. */
    if (states->filter != NULL && states->filter->exclude_alerts && !states->policy.restricts) {
        err = tide__state_summarize(bytes, &summary);
        bytes = tide_buf_view(&summary);
    }
    if (err == TIDE_OK)
        state = tide_proto_read(&ruler__group__descriptor, bytes, states->arena, &err);
    if (state == NULL)
        states->err = err;
    tide_buf_deinit(&summary);
    return state;
}

static void take_state(void *context, const struct tide_kv_entry *kv_entry)
{
    struct states *states = context;
    struct state_entry *entry = tide_map_get(&states->entries, kv_entry->key);
    Ruler__Group *state;

    if (entry == NULL ||
        (states->filter != NULL && !may_show_group(states->filter, entry->group, states->arena)))
        return;
    state = read_state(states, kv_entry->value);
    if (state != NULL && states->policy.restricts)
        restrict_state(&states->policy, state);
    if (state != NULL && align_rules(state, entry->group, states->arena))
        entry->state = state;
    else if (state != NULL)
        states->err = TIDE_ERR_NO_MEMORY;
}

/* Gets the states of a tenant's groups. Those of other tenants may need much memory. The set stays
 * as it is until states_close(), which the caller also calls after an error. */
static enum tide_err states_open(struct tide_ruler *ruler, struct tide_slice tenant,
                                 const struct tide__rules_filter *filter, struct states *out,
                                 struct tide_diag *diag)
{
    const struct tide_kv *kv = ruler->options.kv;
    const struct tide_slice name = tide_policy_tenant_name(tenant);
    enum tide_err err;

    *out = (struct states){.arena = tide_arena_new(0),
                           .filter = filter,
                           .is_missing = atomic_load(&ruler->is_missing)};
    err = out->arena == NULL ? TIDE_ERR_NO_MEMORY : tide_policy_init(&out->policy, tenant, diag);
    tide__ruler_read_begin(ruler);
    for (size_t i = 0; i < ruler->set.group_count; i++) {
        char key[TIDE__STATE_KEY_BYTES];
        struct state_entry *entry;

        if (!tide_slice_eq(ruler->set.groups[i]->tenant, name))
            continue;
        tide__state_key(ruler->set.groups[i], key);
        entry = tide_map_add(&out->entries, tide_slice_str(key), sizeof(*entry));
        if (entry == NULL)
            return TIDE_ERR_NO_MEMORY;
        entry->group = ruler->set.groups[i];
    }
    if (err == TIDE_OK)
        err = kv->list(kv->context, TIDE_SLICE(TIDE__STATES_PREFIX), take_state, out, diag);
    return err == TIDE_OK ? out->err : err;
}

static void states_close(struct tide_ruler *ruler, struct states *states)
{
    tide__ruler_read_end(ruler);
    tide_map_clear(&states->entries, tide_mem_free);
    tide_policy_deinit(&states->policy);
    tide_arena_free(states->arena);
}

/* ---- Rules ---- */

/* is_missing  There is no ruler. */
static void write_rule(struct tide_json *json, const struct tide__group *group,
                       const struct tide__rule *rule, const Ruler__Rule *state, bool exclude_alerts,
                       bool is_missing)
{
    const bool evaluated = state != NULL && state->evaluated_ns != 0;
    const bool failed = is_missing || (evaluated && state->error.len > 0);

    tide_json_object_begin(json);
    if (rule->alerts)
        tide_json_field_str(json, "state", worst_state(state));
    tide_json_field_string(json, "name", rule->name);
    tide_json_field_string(json, "query", group->is_logql ? rule->logql : rule->expr);
    if (rule->alerts) {
        tide_json_field_number(json, "duration", (double)rule->for_ms / 1000);
        tide_json_field_number(json, "keepFiringFor", (double)rule->keep_firing_ms / 1000);
    }
    if (rule->alerts || rule->label_count > 0)
        field_texts(json, "labels", rule->labels, rule->label_count);
    if (rule->alerts) {
        field_texts(json, "annotations", rule->annotations, rule->annotation_count);
        tide_json_field_array(json, "alerts");
        if (!exclude_alerts)
            write_alerts(json, state);
        tide_json_array_end(json);
    }
    tide_json_field_str(json, "health", failed ? "err" : evaluated ? "ok" : "unknown");
    if (failed)
        tide_json_field_string(json, "lastError",
                               is_missing ? TIDE_SLICE("no process with the role ruler is running")
                                          : tide_proto_slice(state->error));
    tide_json_field_number(json, "evaluationTime", evaluated ? (double)state->took_ns / 1e9 : 0);
    tide__json_field_time(json, "lastEvaluation", evaluated ? state->evaluated_ns : 0);
    tide_json_field_str(json, "type", rule->alerts ? "alerting" : "recording");
    tide_json_object_end(json);
}

/* ---- What a user is shown ---- */

/* Returns whether the user may see a rule of a group: for its labels, or for one of its alerts. */
static bool is_allowed(const struct states *states, const struct state_entry *entry, size_t index)
{
    const Ruler__Rule *state = entry->state == NULL ? NULL : entry->state->rules[index];

    return (state != NULL && state->n_alerts > 0) ||
           tide_policy_allows(&states->policy, test_rule, &entry->group->rules[index]);
}

static bool shows_rule(const struct tide__rules_filter *filter, const struct states *states,
                       const struct state_entry *entry, size_t index)
{
    return passes_rule(filter, &entry->group->rules[index], states->arena) &&
           is_allowed(states, entry, index);
}

static bool shows_group(const struct tide__rules_filter *filter, const struct states *states,
                        const struct state_entry *entry)
{
    if (!may_show_group(filter, entry->group, states->arena))
        return false;
    for (size_t i = 0; states->policy.restricts && i < entry->group->rule_count; i++)
        if (shows_rule(filter, states, entry, i))
            return true;
    return !states->policy.restricts;
}

static void write_sources(struct tide_json *json, struct tide_slice sources)
{
    struct tide_slice tenant, previous = {0};

    tide_json_field_array(json, "sourceTenants");
    for (; tide_tenant_next(&sources, &tenant); previous = tenant)
        if (!tide_slice_eq(tenant, previous))
            tide_json_string(json, tenant);
    tide_json_array_end(json);
}

/* Writes how far a group is behind, and why. A group stores nothing while it waits, so this follows
 * from the age of its state. */
static void write_status(struct tide_json *json, const struct tide__group *group,
                         const Ruler__Group *state)
{
    const int64_t now_ms = tide_clock_wall_ms();
    const int64_t late_ms =
        now_ms - (state->eval_time_ns / 1000000 + group->interval_ms + state->wait_ms);
    const int64_t behind_ms = late_ms > BEHIND_MS_MIN ? late_ms : 0;
    const char *status = state->repeat != NULL && state->repeat->results_ms != TIDE__NOTHING_OWED
                             ? "repeating"
                             : "current";

    if (behind_ms > 0)
        status = now_ms - state->evaluated_ns / 1000000 > BEHIND_MS_MIN ? "waiting" : "catching_up";
    for (size_t i = 0; i < state->n_rules; i++)
        if (state->rules[i] != NULL && state->rules[i]->error.len > 0)
            status = "failing";
    tide_json_field_str(json, "status", status);
    tide_json_field_i64(json, "behindSeconds", behind_ms / 1000);
}

static void write_group(struct tide_json *json, const struct state_entry *entry,
                        const struct tide__rules_filter *filter, const struct states *states)
{
    const struct tide__group *group = entry->group;

    tide_json_object_begin(json);
    tide_json_field_string(json, "name", group->name);
    tide_json_field_string(json, "file", group->file);
    if (group->is_logql)
        tide_json_field_str(json, "language", "logql");
    tide_json_field_array(json, "rules");
    for (size_t i = 0; i < group->rule_count; i++)
        if (shows_rule(filter, states, entry, i))
            write_rule(json, group, &group->rules[i],
                       entry->state == NULL ? NULL : entry->state->rules[i], filter->exclude_alerts,
                       states->is_missing);
    tide_json_array_end(json);
    tide_json_field_number(json, "interval", (double)group->interval_ms / 1000);
    tide_json_field_u64(json, "limit", group->limit);
    if (entry->state != NULL && !entry->state->is_retired && !states->policy.restricts)
        write_status(json, group, entry->state);
    if (group->sources.len > 0)
        write_sources(json, group->sources);
    tide_json_field_number(json, "evaluationTime",
                           entry->state == NULL ? 0 : (double)entry->state->took_ns / 1e9);
    tide__json_field_time(json, "lastEvaluation",
                          entry->state == NULL ? 0 : entry->state->evaluated_ns);
    tide_json_object_end(json);
}

/* ---- Pages ---- */

/* Returns the token that continues a list after this group. */
static struct tide_slice token_of(const struct state_entry *entry)
{
    return tide_slice_from(entry->node.key, strlen(TIDE__STATES_PREFIX));
}

static enum tide_err write_groups(struct tide_json *json, const struct states *states,
                                  const struct tide__rules_filter *filter, struct tide_diag *diag)
{
    const struct state_entry *entry = tide_map_first(&states->entries), *last = NULL;
    bool has_begun = filter->next_token.len == 0;
    uint64_t shown = 0;

    /* The token of a hidden group must not tell that the group exists. */
    for (; entry != NULL && !has_begun; entry = tide_map_next(entry))
        has_begun = tide_slice_eq(token_of(entry), filter->next_token) &&
                    (!states->policy.restricts || shows_group(filter, states, entry));
    if (!has_begun)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "invalid group_next_token: there is no such "
                             "group any more");
    tide_json_object_begin(json);
    tide_json_field_array(json, "groups");
    for (; entry != NULL; entry = tide_map_next(entry)) {
        if (!shows_group(filter, states, entry))
            continue;
        if (last != NULL && shown == filter->groups_max)
            break;
        write_group(json, entry, filter, states);
        last = entry;
        shown++;
    }
    tide_json_array_end(json);
    if (entry != NULL)
        tide_json_field_string(json, "groupNextToken", token_of(last));
    tide_json_object_end(json);
    return tide_buf_ok(json->out);
}

enum tide_err tide__rules_write_json(struct tide_ruler *ruler,
                                     const struct tide__rules_filter *filter,
                                     struct tide_json *json, struct tide_diag *diag)
{
    struct states states;
    enum tide_err err = states_open(ruler, filter->tenant, filter, &states, diag);

    if (err == TIDE_OK)
        err = write_groups(json, &states, filter, diag);
    states_close(ruler, &states);
    return err;
}

enum tide_err tide__alerts_write_json(struct tide_ruler *ruler, struct tide_slice tenant,
                                      struct tide_json *json, struct tide_diag *diag)
{
    struct states states;
    enum tide_err err = states_open(ruler, tenant, NULL, &states, diag);

    if (err == TIDE_OK) {
        tide_json_object_begin(json);
        tide_json_field_array(json, "alerts");
        TIDE_MAP_EACH (const struct state_entry, entry, &states.entries)
            for (size_t r = 0; entry->state != NULL && r < entry->state->n_rules; r++)
                write_alerts(json, entry->state->rules[r]);
        tide_json_array_end(json);
        tide_json_object_end(json);
        err = tide_buf_ok(json->out);
    }
    states_close(ruler, &states);
    return err;
}
