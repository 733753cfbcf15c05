/* The state of a group is stored under the names of its file and of the group. If one of them
 * changes, or a rule moves to another group, the state of the rule is an orphan: its group no
 * longer has the rule. The rule adopts it in its new place, so that its alerts continue.
 *
 * All states are listed once after the files have changed, before any changed group is evaluated,
 * since a group stores its next state without the rules that it has lost. */
#include "ruler_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/proto/proto.h"

#include <stdlib.h>

struct orphan {
    uint64_t name; /* tide__name_hash() of the rule's name. */
    const Ruler__Group *group;
    const Ruler__Rule *rule;
};

struct tide__orphans {
    _Atomic bool is_invalid; /* The list is not that of the present rules. */

    pthread_mutex_t lock; /* Guards the fields below. Held while the states are listed. */
    enum tide_err err;    /* Of the last listing. */
    struct tide_arena *arena;
    struct orphan *list; /* Sorted by name. */
    size_t count, capacity;
};

enum tide_err tide__orphans_new(struct tide__orphans **out)
{
    *out = tide_mem_new(sizeof(**out));
    if (*out == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&(*out)->lock, NULL);
    return TIDE_OK;
}

void tide__orphans_free(struct tide__orphans *orphans)
{
    if (orphans == NULL)
        return;
    pthread_mutex_destroy(&orphans->lock);
    tide_arena_free(orphans->arena);
    tide_mem_free(orphans->list);
    tide_mem_free(orphans);
}

void tide__orphans_invalidate(struct tide__orphans *orphans)
{
    atomic_store(&orphans->is_invalid, true);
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

static void take_kv_entry(void *context, const struct tide_kv_entry *kv_entry)
{
    const struct tide_ruler *ruler = context;
    struct tide__orphans *orphans = ruler->orphans;
    const Ruler__Group *group = NULL;
    struct tide_slice copy;
    enum tide_err err;

    if (!has_orphans(&ruler->set, kv_entry->value))
        return;
    copy = tide_arena_copy(orphans->arena, kv_entry->value);
    if (copy.ptr != NULL)
        group = tide_proto_read(&ruler__group__descriptor, copy, orphans->arena, &err);
    if (group == NULL ||
        tide_mem_grow((void **)&orphans->list, &orphans->capacity, orphans->count + group->n_rules,
                      sizeof(*orphans->list)) != TIDE_OK) {
        orphans->err = TIDE_ERR_NO_MEMORY;
        return;
    }
    for (size_t i = 0; i < group->n_rules; i++)
        if (is_orphan(&ruler->set, group, group->rules[i]))
            orphans->list[orphans->count++] = (struct orphan){
                tide__name_hash(tide__rule_message_name(group->rules[i])), group, group->rules[i]};
}

static int compare_orphans(const void *a, const void *b)
{
    const struct orphan *x = a, *y = b;

    return (x->name > y->name) - (x->name < y->name);
}

static void list_locked(struct tide_ruler *ruler, struct tide_diag *diag)
{
    const struct tide_kv *kv = ruler->options.kv;
    struct tide__orphans *orphans = ruler->orphans;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    tide_arena_free(orphans->arena);
    orphans->arena = tide_arena_new(0);
    orphans->count = 0;
    orphans->err = TIDE_OK;
    tide__ruler_read_begin(ruler);
    if (orphans->arena != NULL)
        err = kv->list(kv->context, TIDE_SLICE(TIDE__STATES_PREFIX), take_kv_entry, ruler, diag);
    tide__ruler_read_end(ruler);
    if (err != TIDE_OK)
        orphans->err = err;
    if (orphans->count > 0)
        qsort(orphans->list, orphans->count, sizeof(*orphans->list), compare_orphans);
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
    const struct orphan key = {.name = tide__name_hash(state->group->rules[i].name)};
    const struct orphan *at = orphans->count == 0 ? NULL
                                                  : bsearch(&key, orphans->list, orphans->count,
                                                            sizeof(key), compare_orphans);
    const struct orphan *best = NULL;
    int best_fit = 0;

    while (at != NULL && at > orphans->list && at[-1].name == key.name)
        at--;
    for (; at != NULL && at < orphans->list + orphans->count && at->name == key.name; at++) {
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
    struct tide__orphans *orphans = ruler->orphans;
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
