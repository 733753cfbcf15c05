/* The state of a group is stored under the names of its file and of the group. If one of them
 * changes, or a rule moves to another group, the state of the rule is an orphan: its group no
 * longer has the rule. The rule adopts it in its new place, so that its alerts continue.
 *
 * All states are listed once after the files have changed, before any changed group is evaluated,
 * since a group stores its next state without the rules that it has lost. */
#include "ruler_private.h"

#include "tide/base/clock.h"
#include "tide/proto/proto.h"

struct orphan {
    struct tide_map_node node; /* By the name of the rule. */
    const struct orphan *next; /* Another one with this name. */
    const Ruler__Group *group;
    const Ruler__Rule *rule;
};

void tide__orphans_clear(struct tide__orphans *orphans)
{
    tide_map_clear(&orphans->by_name, NULL);
    tide_arena_free(orphans->arena);
}

/* ---- Finding them ---- */

static bool is_recent(const Ruler__Group *group)
{
    return group->evaluated_ns > tide_clock_wall_ms() * 1000000 - TIDE__ORPHAN_AGE_NS_MAX;
}

static bool is_orphan(const struct tide__rule_set *set, const Ruler__Group *group,
                      const Ruler__Rule *rule)
{
    const struct tide_slice tenant = tide_proto_slice(group->tenant);
    const size_t at = tide__rule_set_find_stored(set, group);
    size_t end;

    for (size_t i = tide__rule_set_named(set, tenant,
                                         tide__name_hash(tide__rule_message_name(rule)), &end);
         i < end; i++)
        if (set->named[i].group == at && tide__rule_has_key(set->named[i].rule, rule))
            return false;
    return true;
}

static bool has_orphans(const struct tide__rule_set *set, struct tide_slice kv_entry)
{
    struct tide_arena *arena;
    enum tide_err err;
    const Ruler__Group *group =
        tide_proto_read_new(&ruler__group__descriptor, kv_entry, &arena, &err);
    bool has = false;

    if (group != NULL && !group->is_managed && is_recent(group))
        for (size_t i = 0; i < group->n_rules && !has; i++)
            has = is_orphan(set, group, group->rules[i]);
    tide_arena_free(arena);
    return has;
}

static bool add(struct tide__orphans *orphans, const Ruler__Group *group, const Ruler__Rule *rule)
{
    const struct tide_slice name = tide__rule_message_name(rule);
    struct orphan *first = tide_map_get(&orphans->by_name, name);
    struct orphan *orphan = tide_arena_alloc(orphans->arena, sizeof(*orphan));

    if (orphan == NULL)
        return false;
    *orphan = (struct orphan){.next = first, .group = group, .rule = rule};
    if (first != NULL)
        tide_map_replace(&orphans->by_name, &first->node, &orphan->node, name);
    return first != NULL || tide_map_insert(&orphans->by_name, &orphan->node, name) == TIDE_OK;
}

static void take_kv_entry(void *context, const struct tide_kv_entry *kv_entry)
{
    struct tide_ruler *ruler = context;
    struct tide__orphans *orphans = &ruler->orphans;
    const Ruler__Group *group = NULL;
    struct tide_slice copy;
    enum tide_err err;

    if (!has_orphans(&ruler->set, kv_entry->value))
        return;
    copy = tide_arena_copy(orphans->arena, kv_entry->value);
    if (copy.ptr != NULL)
        group = tide_proto_read(&ruler__group__descriptor, copy, orphans->arena, &err);
    if (group == NULL)
        orphans->err = TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; group != NULL && i < group->n_rules; i++)
        if (is_orphan(&ruler->set, group, group->rules[i]) && !add(orphans, group, group->rules[i]))
            orphans->err = TIDE_ERR_NO_MEMORY;
}

static void list_locked(struct tide_ruler *ruler, struct tide_diag *diag)
{
    const struct tide_kv *kv = ruler->options.kv;
    struct tide__orphans *orphans = &ruler->orphans;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    tide__orphans_clear(orphans);
    orphans->arena = tide_arena_new(0);
    orphans->err = TIDE_OK;
    tide__ruler_read_begin(ruler);
    if (orphans->arena != NULL)
        err = kv->list(kv->context, TIDE_SLICE(TIDE__STATES_PREFIX), take_kv_entry, ruler, diag);
    tide__ruler_read_end(ruler);
    if (err != TIDE_OK)
        orphans->err = err;
}

/* ---- Adopting them ---- */

/* Returns how well an orphan fits rule i of a group; 0: it is that of another rule. Rules often
 * share name and labels, so the expression or the name of the group must be the same, too. */
static int fit_of(const struct tide__group_state *state, size_t i, const struct orphan *orphan)
{
    const struct tide__group *group = state->group;
    const bool same_expr = tide__rule_has_expr(&group->rules[i], orphan->rule);

    if (!tide_slice_eq(tide_proto_slice(orphan->group->tenant), group->tenant) ||
        !tide__rule_has_key(&group->rules[i], orphan->rule) || !is_recent(orphan->group))
        return 0;
    /* The rule has a state, but that is outdated if its file had another name in between. */
    if (state->rules[i].is_known &&
        (!same_expr || orphan->group->eval_time_ns <= state->eval_time_ns))
        return 0;
    return 2 * same_expr + tide_slice_eq(tide_proto_slice(orphan->group->name), group->name);
}

/* Returns the orphan that fits rule i best, and of several the newest; NULL if none fits. */
static const struct orphan *find_locked(const struct tide__orphans *orphans,
                                        const struct tide__group_state *state, size_t i)
{
    const struct orphan *at = tide_map_get(&orphans->by_name, state->group->rules[i].name);
    const struct orphan *best = NULL;
    int best_fit = 0;

    for (; at != NULL; at = at->next) {
        const int fit = fit_of(state, i, at);

        if (fit > best_fit || (best != NULL && fit == best_fit &&
                               at->group->eval_time_ns > best->group->eval_time_ns)) {
            best = at;
            best_fit = fit;
        }
    }
    return best;
}

static bool lacks_states(const struct tide__group_state *state)
{
    for (size_t i = 0; i < state->group->rule_count; i++)
        if (!state->rules[i].is_known)
            return true;
    return false;
}

enum tide_err tide__orphans_adopt(struct tide_ruler *ruler, struct tide__group_state *state,
                                  bool *adopted, struct tide_diag *diag)
{
    struct tide__orphans *orphans = &ruler->orphans;
    /* A group that has all states does not wait for a shard that is unavailable. */
    const bool waits = lacks_states(state);
    const Ruler__Group *newest = NULL;
    enum tide_err err;

    pthread_mutex_lock(&orphans->lock);
    if (atomic_exchange(&orphans->is_invalid, false) || (waits && orphans->err != TIDE_OK))
        list_locked(ruler, diag);
    err = waits ? orphans->err : TIDE_OK;
    for (size_t i = 0; i < state->group->rule_count && err == TIDE_OK; i++) {
        const struct orphan *orphan = find_locked(orphans, state, i);

        if (orphan == NULL)
            continue;
        err = tide__rule_state_read(state, i, orphan->rule);
        if (newest == NULL || orphan->group->eval_time_ns > newest->eval_time_ns)
            newest = orphan->group;
    }
    if (newest != NULL && newest->eval_time_ns > state->eval_time_ns)
        tide__rule_group_resume(state, newest);
    *adopted = newest != NULL;
    pthread_mutex_unlock(&orphans->lock);
    return err;
}
