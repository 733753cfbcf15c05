/* Encodes and decodes the state of a rule group (proto/ruler.proto). */
#include "group_private.h"
#include "labels_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/proto/proto.h"

#include <stdio.h>

/* Writes what distinguishes a rule from the others of its group: kind, name and labels. */
static void write_key(const struct tide__rule *rule, struct tide_buf *out)
{
    tide_buf_byte(out, rule->alerts ? 'a' : 'r');
    tide_buf_bytes(out, rule->name);
    for (size_t i = 0; i < rule->label_count; i++) {
        tide_buf_bytes(out, rule->labels[i].name);
        tide_buf_bytes(out, rule->labels[i].text);
    }
}

bool tide__rule_same(const struct tide__rule *a, const struct tide__rule *b)
{
    bool same = a->alerts == b->alerts && a->label_count == b->label_count &&
                tide_slice_eq(a->name, b->name);

    for (size_t i = 0; i < a->label_count && same; i++)
        same = tide_slice_eq(a->labels[i].name, b->labels[i].name) &&
               tide_slice_eq(a->labels[i].text, b->labels[i].text);
    return same;
}

bool tide__rule_has_key(const struct tide__rule *rule, const Ruler__Rule *message)
{
    struct tide_reader key = tide_reader(tide_proto_slice(message->key));
    bool same = tide_get_byte(&key) == (rule->alerts ? 'a' : 'r') &&
                tide_slice_eq(tide_get_bytes(&key), rule->name);

    for (size_t i = 0; i < rule->label_count && same; i++)
        same = tide_slice_eq(tide_get_bytes(&key), rule->labels[i].name) &&
               tide_slice_eq(tide_get_bytes(&key), rule->labels[i].text);
    return same && key.rest.len == 0;
}

bool tide__rule_has_expr(const struct tide__rule *rule, const Ruler__Rule *message)
{
    return tide_hash64(rule->expr, 0) == message->expr_hash;
}

bool tide__rule_message_alerts(const Ruler__Rule *message)
{
    return tide_slice_starts(tide_proto_slice(message->key), TIDE_SLICE("a"));
}

struct tide_slice tide__rule_message_name(const Ruler__Rule *message)
{
    struct tide_reader key = tide_reader(tide_proto_slice(message->key));

    (void)tide_get_byte(&key);
    return tide_get_bytes(&key);
}

static enum tide_err write_rule(const struct tide__rule *rule, const struct tide__rule_state *state,
                                bool annotations, struct tide_arena *arena, Ruler__Rule *out)
{
    struct tide_buf key = {0};
    struct tide_slice copy;

    ruler__rule__init(out);
    write_key(rule, &key);
    if (tide__text_keep(&key, arena, &copy) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    out->key = tide_proto_bytes(copy);
    out->error = tide_proto_bytes(tide_slice_str(state->error));
    out->evaluated_ns = state->evaluated_ns;
    out->took_ns = state->took_ns;
    out->is_unreachable = state->is_unreachable;
    out->stored_ns = state->stored_ns;
    out->expr_hash = tide_hash64(rule->expr, 0);
    out->names = tide_proto_bytes(tide_buf_view(&state->outputs.names));
    return tide__alerts_write(&state->alerts, annotations, arena, &out->alerts, &out->n_alerts);
}

/* Returns a hash of all that decides the results and the alerts of a group. */
static uint64_t definition_of(const struct tide__group *group)
{
    const int64_t numbers[] = {group->interval_ms, group->offset_ms, group->is_aligned,
                               group->phase_ms, group->limit};
    uint64_t hash = tide_hash64(TIDE_MAP_KEY(numbers), tide_hash64(group->sources, 0));

    for (const struct tide__rule *rule = group->rules; rule < group->rules + group->rule_count;
         rule++) {
        hash = tide_hash64(rule->query, tide_hash64(rule->name, hash + rule->alerts));
        hash = tide_hash64(TIDE_MAP_KEY(rule->for_ms), hash);
        for (size_t i = 0; i < rule->label_count; i++)
            hash = tide_hash64(rule->labels[i].text, tide_hash64(rule->labels[i].name, hash));
    }
    return hash;
}

static void write_plan(const struct tide__group_state *state, Ruler__RepeatPlan *out)
{
    ruler__repeat_plan__init(out);
    out->definition = definition_of(state->group);
    out->since_ms = state->repeat.since_ms;
    out->checked_ms = state->repeat.checked_ms;
    out->slack_ms = state->repeat.slack_ms;
    out->results_ms = state->repeat.results_ms;
    out->alerts_ms = state->repeat.alerts_ms;
}

/* Takes over the plan of a stored group, if that has run as this one will. */
static void read_plan(struct tide__group_state *state, const Ruler__Group *message)
{
    const Ruler__RepeatPlan *plan = message->repeat;
    const int64_t now_ms = tide_clock_wall_ms();

    if (plan != NULL && !message->is_retired && plan->definition == definition_of(state->group) &&
        plan->checked_ms > 0 && plan->checked_ms <= now_ms)
        state->repeat = (struct tide__repeat_plan){.since_ms = plan->since_ms,
                                                   .checked_ms = plan->checked_ms,
                                                   .slack_ms = plan->slack_ms,
                                                   .results_ms = plan->results_ms,
                                                   .alerts_ms = plan->alerts_ms,
                                                   .owed_since_ms = now_ms,
                                                   .found_ms = now_ms,
                                                   .open_ms = plan->alerts_ms};
}

enum tide_err tide__rule_group_write(const struct tide__group_state *state, bool annotations,
                                     struct tide_buf *out)
{
    const struct tide__group *group = state->group;
    struct tide_arena *arena = tide_arena_new(0);
    Ruler__Rule *rules =
        arena == NULL ? NULL : tide_arena_new_array(arena, group->rule_count + 1, sizeof(*rules));
    Ruler__Rule **list =
        rules == NULL ? NULL
                      : tide_arena_new_array(arena, group->rule_count + 1, sizeof(Ruler__Rule *));
    Ruler__TimeRange outages[TIDE__OUTAGES_MAX], *earlier[TIDE__OUTAGES_MAX];
    Ruler__RepeatPlan plan;
    Ruler__Group message;
    enum tide_err err = list == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    ruler__group__init(&message);
    message.tenant = tide_proto_bytes(group->tenant);
    message.file = tide_proto_bytes(group->file);
    message.name = tide_proto_bytes(group->name);
    message.eval_time_ns = state->eval_time_ns;
    message.evaluated_ns = state->evaluated_ns;
    message.took_ns = state->took_ns;
    message.evaluator = state->evaluator;
    message.interval_ms = group->interval_ms;
    message.offset_ms = group->offset_ms;
    message.is_managed = group->is_managed;
    message.is_logql = group->is_logql;
    message.is_retired = state->is_retired;
    write_plan(state, &plan);
    message.repeat = &plan;
    message.wait_ms = state->wait_ms;
    message.takeover_ms = state->takeover_ms;
    message.backfill_from_ms = state->backfill.times.from_ms;
    message.backfill_to_ms = state->backfill.times.to_ms;
    message.outage_start_ms = state->outage_count > 0 ? state->outages[0].from_ms : 0;
    message.outage_end_ms = state->outage_count > 0 ? state->outages[0].to_ms : 0;
    message.earlier_outages = earlier;
    for (size_t i = 1; i < state->outage_count; i++) {
        ruler__time_range__init(&outages[i]);
        outages[i].from_ms = state->outages[i].from_ms;
        outages[i].to_ms = state->outages[i].to_ms;
        earlier[message.n_earlier_outages++] = &outages[i];
    }
    for (size_t i = 0; i < group->rule_count && err == TIDE_OK; i++) {
        err = write_rule(&group->rules[i], &state->rules[i], annotations, arena, &rules[i]);
        list[i] = &rules[i];
    }
    message.rules = list;
    message.n_rules = group->rule_count;
    if (err == TIDE_OK) {
        tide_proto_write(&message, out);
        err = tide_buf_ok(out);
    }
    tide_arena_free(arena);
    return err;
}

enum tide_err tide__rule_state_read(struct tide__group_state *state, size_t i,
                                    const Ruler__Rule *message)
{
    struct tide__rule_state *rule = &state->rules[i];

    TIDE_ASSERT(i < state->group->rule_count);
    tide__alerts_deinit(&rule->alerts);
    tide_map_clear(&rule->held, tide_mem_free);
    tide__outputs_deinit(&rule->outputs);
    *rule = (struct tide__rule_state){.evaluated_ns = message->evaluated_ns,
                                      .took_ns = message->took_ns,
                                      .stored_ns = message->stored_ns,
                                      .keeps_alerts = message->is_unreachable,
                                      .is_unreachable = message->is_unreachable,
                                      .is_known = true};
    rule->is_unedited = tide__rule_has_expr(&state->group->rules[i], message);
    (void)snprintf(rule->error, sizeof(rule->error), "%.*s",
                   TIDE_SLICE_ARGS(tide_proto_slice(message->error)));
    tide_buf_slice(&rule->outputs.names, tide_proto_slice(message->names));
    return tide__alerts_read(&rule->alerts, message->alerts, message->n_alerts);
}

void tide__rule_group_resume(struct tide__group_state *state, const Ruler__Group *message)
{
    state->eval_time_ns = message->eval_time_ns;
    state->evaluated_ns = message->evaluated_ns;
    state->took_ns = message->took_ns;
    state->evaluator = message->evaluator;
    state->is_retired = message->is_retired;
    state->wait_ms = message->wait_ms;
    state->takeover_ms = message->takeover_ms;
    state->backfill.times =
        (struct tide__time_range){message->backfill_from_ms, message->backfill_to_ms};
    state->outages[0] = (struct tide__time_range){message->outage_start_ms, message->outage_end_ms};
    state->outage_count = message->outage_end_ms != 0;
    for (size_t i = 0; i < message->n_earlier_outages && i + 1 < TIDE__OUTAGES_MAX; i++)
        state->outages[state->outage_count++] = (struct tide__time_range){
            message->earlier_outages[i]->from_ms, message->earlier_outages[i]->to_ms};
}

/* Gives each rule that has no state yet the first one with its key that is not taken.
 * needs_expr  The expression must be the same, too. */
static enum tide_err read_rules(struct tide__group_state *state, const Ruler__Group *message,
                                bool needs_expr, bool *taken)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < state->group->rule_count && err == TIDE_OK; i++) {
        const struct tide__rule *rule = &state->group->rules[i];

        for (size_t k = 0; k < message->n_rules && !state->rules[i].is_known; k++) {
            if (taken[k] || !tide__rule_has_key(rule, message->rules[k]) ||
                (needs_expr && !tide__rule_has_expr(rule, message->rules[k])))
                continue;
            taken[k] = true; /* Two equal rules get a state each. */
            err = tide__rule_state_read(state, i, message->rules[k]);
        }
    }
    return err;
}

enum tide_err tide__rule_group_read(struct tide__group_state *state, struct tide_slice bytes)
{
    struct tide_arena *arena;
    enum tide_err err;
    const Ruler__Group *message =
        tide_proto_read_new(&ruler__group__descriptor, bytes, &arena, &err);
    bool *taken =
        message == NULL ? NULL : tide_arena_new_array(arena, message->n_rules + 1, sizeof(*taken));

    if (taken == NULL) {
        tide_arena_free(arena);
        return message == NULL ? err : TIDE_ERR_NO_MEMORY;
    }
    err = read_rules(state, message, true, taken);
    if (err == TIDE_OK)
        err = read_rules(state, message, false, taken);
    if (err == TIDE_OK) {
        tide__rule_group_resume(state, message);
        read_plan(state, message);
    }
    /* A group that comes back after long would fire for conditions that nobody has watched. */
    if (message->is_retired &&
        message->evaluated_ns < tide_clock_wall_ms() * 1000000 - TIDE__ORPHAN_AGE_NS_MAX)
        for (size_t i = 0; i < state->group->rule_count; i++)
            tide__alerts_deinit(&state->rules[i].alerts);
    tide_arena_free(arena);
    return err;
}
