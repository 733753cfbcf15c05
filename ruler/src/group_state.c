/* Encodes and decodes the state of a rule group (proto/ruler.proto). */
#include "group_private.h"

#include "tide/base/assert.h"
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

struct tide_slice tide__rule_message_name(const Ruler__Rule *message)
{
    struct tide_reader key = tide_reader(tide_proto_slice(message->key));

    (void)tide_get_byte(&key);
    return tide_get_bytes(&key);
}

static bool write_ranges(const struct tide__time_ranges *spans, struct tide_arena *arena,
                         Ruler__TimeRange ***out, size_t *count)
{
    Ruler__TimeRange *list = tide_arena_new_array(arena, TIDE__TIME_RANGES_MAX, sizeof(*list));

    *out = tide_arena_new_array(arena, TIDE__TIME_RANGES_MAX, sizeof(Ruler__TimeRange *));
    if (list == NULL || *out == NULL)
        return false;
    *count = spans->count;
    for (size_t i = 0; i < spans->count; i++) {
        ruler__time_range__init(&list[i]);
        list[i].from_ms = spans->list[i].from_ms;
        list[i].to_ms = spans->list[i].to_ms;
        (*out)[i] = &list[i];
    }
    return true;
}

static void read_ranges(Ruler__TimeRange *const *from, size_t count, struct tide__time_ranges *out)
{
    for (size_t i = 0; i < count; i++)
        tide__time_ranges_add(out, from[i]->from_ms, from[i]->to_ms);
}

static enum tide_err write_rule(const struct tide__rule *rule, const struct tide__rule_state *state,
                                bool annotations, struct tide_arena *arena, Ruler__Rule *out)
{
    struct tide_buf key = {0};
    struct tide_slice copy;

    ruler__rule__init(out);
    write_key(rule, &key);
    copy = tide_arena_copy(arena, tide_buf_view(&key));
    out->key = tide_proto_bytes(copy);
    tide_buf_deinit(&key);
    if (copy.ptr == NULL)
        return TIDE_ERR_NO_MEMORY;
    out->error = tide_proto_bytes(tide_slice_str(state->error));
    out->evaluated_ns = state->evaluated_ns;
    out->took_ns = state->took_ns;
    out->stored_ns = state->stored_ns;
    out->expr_hash = tide_hash64(rule->expr, 0);
    out->since_ms = state->since_ms;
    out->names = tide_proto_bytes(tide_buf_view(&state->outputs.names));
    if (!write_ranges(&state->outdated, arena, &out->outdated, &out->n_outdated) ||
        !write_ranges(&state->foreign, arena, &out->foreign, &out->n_foreign))
        return TIDE_ERR_NO_MEMORY;
    return tide__alerts_write(&state->alerts, annotations, arena, &out->alerts, &out->n_alerts);
}

enum tide_err tide__rule_group_write(const struct tide__group_state *state, uint64_t owner,
                                     bool annotations, struct tide_buf *out)
{
    const struct tide__group *group = state->group;
    struct tide_arena *arena = tide_arena_new(0);
    Ruler__Rule *rules =
        arena == NULL ? NULL : tide_arena_new_array(arena, group->rule_count + 1, sizeof(*rules));
    Ruler__Rule **list =
        rules == NULL ? NULL
                      : tide_arena_new_array(arena, group->rule_count + 1, sizeof(Ruler__Rule *));
    Ruler__Group message;
    enum tide_err err = list == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    ruler__group__init(&message);
    message.tenant = tide_proto_bytes(group->tenant);
    message.file = tide_proto_bytes(group->file);
    message.name = tide_proto_bytes(group->name);
    message.eval_time_ns = state->eval_time_ns;
    message.evaluated_ns = state->evaluated_ns;
    message.took_ns = state->took_ns;
    message.owner = owner;
    message.late_seen = state->late_seen;
    message.interval_ms = group->interval_ms;
    message.offset_ms = group->offset_ms;
    message.is_managed = group->is_managed;
    message.is_logql = group->is_logql;
    message.is_retired = state->is_retired;
    message.outage_start_ms = state->outage.start_ms;
    message.outage_end_ms = state->outage.end_ms;
    message.outage_extends_ms = state->outage.extends_ms;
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

/* Returns whether the group continues at the same evaluation times as the stored one, without a
 * break. */
static bool continues(const struct tide__group *group, const Ruler__Group *stored)
{
    return !stored->is_retired && stored->interval_ms == group->interval_ms &&
           stored->offset_ms == group->offset_ms &&
           tide_slice_eq(tide_proto_slice(stored->file), group->file) &&
           tide_slice_eq(tide_proto_slice(stored->name), group->name);
}

enum tide_err tide__rule_state_read(struct tide__group_state *state, size_t i,
                                    const Ruler__Group *group, const Ruler__Rule *message)
{
    struct tide__rule_state *rule = &state->rules[i];

    TIDE_ASSERT(i < state->group->rule_count && !rule->alerts_changed);
    tide__alerts_deinit(&rule->alerts);
    tide__outputs_deinit(&rule->outputs);
    *rule = (struct tide__rule_state){.evaluated_ns = message->evaluated_ns,
                                      .took_ns = message->took_ns,
                                      .stored_ns = message->stored_ns,
                                      .is_known = true};
    (void)snprintf(rule->error, sizeof(rule->error), "%.*s",
                   TIDE_SLICE_ARGS(tide_proto_slice(message->error)));
    tide_buf_slice(&rule->outputs.names, tide_proto_slice(message->names));
    /* Otherwise the stored results are history, which is never recomputed. */
    if (continues(state->group, group) && tide__rule_has_expr(&state->group->rules[i], message)) {
        rule->since_ms = message->since_ms;
        read_ranges(message->outdated, message->n_outdated, &rule->outdated);
        read_ranges(message->foreign, message->n_foreign, &rule->foreign);
    }
    return tide__alerts_read(&rule->alerts, message->alerts, message->n_alerts);
}

void tide__rule_group_resume(struct tide__group_state *state, const Ruler__Group *message)
{
    state->eval_time_ns = message->eval_time_ns;
    state->evaluated_ns = message->evaluated_ns;
    state->took_ns = message->took_ns;
    state->owner = message->owner;
    state->late_seen = message->late_seen;
    state->is_retired = message->is_retired;
    state->outage = (struct tide__outage){message->outage_start_ms, message->outage_end_ms,
                                          message->outage_extends_ms};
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
            err = tide__rule_state_read(state, i, message, message->rules[k]);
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
    if (err == TIDE_OK)
        tide__rule_group_resume(state, message);
    tide_arena_free(arena);
    return err;
}
