/* The rules API has no rename: a client adds a rule to one group and removes it from another, in
 * either order. So a new alerting rule takes a copy of the alerts of the same rule in another group
 * of its tenant. And before a rule is removed, its alerts are copied to one KV entry of the tenant,
 * which has a series of messages Group, each with its length, the newest first.
 *
 * Unlike orphaned_state.c, this never reads the states of other tenants, because clients may change
 * their groups all the time. */
#include "ruler_private.h"

#include "tide/base/clock.h"
#include "tide/proto/proto.h"

#include <stdio.h>

#define REMOVED_PREFIX "ruler/removed_alerts/"
/* The size of a tenant's entry. That is about 10,000 alerts, since annotations are left out. */
#define REMOVED_BYTES_MAX ((size_t)2 << 20)
/* Clients remove several groups at the same time, through several processes. */
#define ATTEMPTS_MAX 8

static void removed_key(struct tide_slice tenant, char key[TIDE_KV_KEY_BYTES_MAX])
{
    (void)snprintf(key, TIDE_KV_KEY_BYTES_MAX, REMOVED_PREFIX "%.*s", TIDE_SLICE_ARGS(tenant));
}

/* Returns the message, or NULL if it is unreadable or too old. The caller frees *arena. */
static Ruler__Group *read_recent(struct tide_slice bytes, struct tide_arena **arena)
{
    enum tide_err err;
    Ruler__Group *group = tide_proto_read_new(&ruler__group__descriptor, bytes, arena, &err);

    return group != NULL &&
                   group->evaluated_ns > tide_clock_wall_ms() * 1000000 - TIDE__ORPHAN_AGE_NS_MAX
               ? group
               : NULL;
}

static bool is_recent(struct tide_slice bytes)
{
    struct tide_arena *arena;
    const bool recent = read_recent(bytes, &arena) != NULL;

    tide_arena_free(arena);
    return recent;
}

/* ---- Removed rules ---- */

static bool has_rule(const struct tide__group *group, const Ruler__Rule *message)
{
    for (size_t i = 0; group != NULL && i < group->rule_count; i++)
        if (tide__rule_has_key(&group->rules[i], message))
            return true;
    return false;
}

/* Appends a stored state with only the alerting rules that `replacement` lacks, if it has any.
 * Those without alerts count, too, because they outdate an earlier copy. */
static void write_lost(struct tide_slice state, const struct tide__group *replacement,
                       struct tide_buf *out)
{
    struct tide_arena *arena;
    Ruler__Group *group = read_recent(state, &arena);
    size_t count = 0;

    for (size_t i = 0; group != NULL && i < group->n_rules; i++) {
        Ruler__Rule *rule = group->rules[i];

        if (!tide__rule_message_alerts(rule) || has_rule(replacement, rule))
            continue;
        for (size_t k = 0; k < rule->n_alerts; k++)
            rule->alerts[k]->n_annotations = 0; /* The next evaluation sets them again. */
        group->rules[count++] = rule;
    }
    if (count > 0) {
        group->n_rules = count;
        tide_proto_write(group, out);
    }
    tide_arena_free(arena);
}

/* Adds a message to the tenant's entry, and drops the oldest ones that do not fit. */
static enum tide_err add_removed(const struct tide_ruler *ruler, const char *key,
                                 struct tide_slice message)
{
    const struct tide_kv *kv = ruler->options.kv;
    struct tide_buf value = {0};
    struct tide__kv_copy old;
    enum tide_err err = tide__kv_read(ruler->options.kv, key, &old, NULL);

    tide_buf_bytes(&value, message);
    for (struct tide_reader r = tide_reader(tide_buf_view(&old.value)); r.rest.len > 0;) {
        const struct tide_slice next = tide_get_bytes(&r);

        if (value.len + next.len <= REMOVED_BYTES_MAX && is_recent(next))
            tide_buf_bytes(&value, next);
    }
    if (err == TIDE_OK)
        err = tide_buf_ok(&value);
    if (err == TIDE_OK)
        err = kv->put(kv->context, tide_slice_str(key), tide_buf_view(&value), old.version,
                      &old.version, NULL);
    tide_buf_deinit(&old.value);
    tide_buf_deinit(&value);
    return err;
}

void tide__moved_alerts_keep(const struct tide_ruler *ruler, const Ruler__Managed *group,
                             const struct tide__group *replacement)
{
    const struct tide__group names = {.tenant = tide_proto_slice(group->tenant),
                                      .file = tide_proto_slice(group->file),
                                      .name = tide_proto_slice(group->name),
                                      .is_logql = group->is_logql};
    char key[TIDE_KV_KEY_BYTES_MAX];
    struct tide_buf lost = {0};
    struct tide__kv_copy state;

    tide__state_key(&names, key);
    if (tide__kv_read(ruler->options.kv, key, &state, NULL) == TIDE_OK)
        write_lost(tide_buf_view(&state.value), replacement, &lost);
    tide_buf_deinit(&state.value);
    removed_key(names.tenant, key);
    if (!lost.failed && lost.len > 0 && lost.len <= REMOVED_BYTES_MAX)
        for (int i = 0; i < ATTEMPTS_MAX; i++)
            if (add_removed(ruler, key, tide_buf_view(&lost)) != TIDE_ERR_CONFLICT)
                break;
    tide_buf_deinit(&lost);
}

/* Appends the key and the version of an entry whose newest alerts are too old. */
static void note_expired(void *expired, const struct tide_kv_entry *kv_entry)
{
    struct tide_reader r = tide_reader(kv_entry->value);

    if (is_recent(tide_get_bytes(&r)))
        return;
    tide_buf_bytes(expired, kv_entry->key);
    tide_buf_u64(expired, kv_entry->version);
}

void tide__moved_alerts_find_expired(const struct tide_ruler *ruler, struct tide_buf *out)
{
    const struct tide_kv *kv = ruler->options.kv;

    (void)!kv->list(kv->context, TIDE_SLICE(REMOVED_PREFIX), note_expired, out, NULL);
}

/* ---- New rules ---- */

static bool is_new_alert(const struct tide__group_state *state, size_t i)
{
    return state->group->rules[i].alerts && !state->rules[i].is_known;
}

/* Counts the alerts of a rule against the tenant's quota, or drops them. Otherwise a client could
 * multiply them with groups that are not evaluated for a long time. */
static void charge_alerts(struct tide__rule_state *rule, struct tide__quota *quota)
{
    uint64_t bytes = 0;

    for (size_t k = 0; k < rule->alerts.count; k++)
        bytes += tide__labels_bytes(rule->alerts.list[k].labels) +
                 tide__labels_bytes(rule->alerts.list[k].annotations);
    rule->charge.quota = quota;
    if (!tide__charge_raise(&rule->charge, bytes, 100))
        tide__alerts_deinit(&rule->alerts);
}

/* Gives the new rules the alerts that they have in the message of another group. */
static enum tide_err adopt_from(struct tide__run *run, struct tide_slice bytes, bool *adopted)
{
    struct tide__group_state *state = &run->state;
    struct tide_arena *arena;
    const Ruler__Group *source = read_recent(bytes, &arena);
    enum tide_err err = TIDE_OK;

    for (size_t k = 0; source != NULL && k < source->n_rules; k++)
        for (size_t i = 0; i < state->group->rule_count && err == TIDE_OK; i++) {
            if (!is_new_alert(state, i) ||
                !tide__rule_has_key(&state->group->rules[i], source->rules[k]) ||
                !tide__rule_has_expr(&state->group->rules[i], source->rules[k]))
                continue;
            err = tide__rule_state_read(state, i, source->rules[k]);
            charge_alerts(&state->rules[i], run->quota);
            *adopted = true;
        }
    tide_arena_free(arena);
    return err;
}

/* Adds the other groups that have a rule. */
static void add_sources(const struct tide__rule_set *set, const struct tide__group *group,
                        const struct tide__rule *rule, struct tide__state_keys *sources)
{
    size_t end;

    for (size_t i = tide__rule_set_named(set, group->tenant, tide__name_hash(rule->name), &end);
         i < end; i++) {
        const struct tide__group *other = set->groups[set->named[i].group];

        if (other != group && tide_slice_eq(other->tenant, group->tenant) &&
            tide__rule_same(set->named[i].rule, rule) &&
            tide_slice_eq(set->named[i].rule->expr, rule->expr))
            tide__state_keys_add(sources, other);
    }
}

enum tide_err tide__moved_alerts_adopt(struct tide_ruler *ruler, struct tide__run *run,
                                       bool *adopted, struct tide_diag *diag)
{
    const struct tide__group *group = run->state.group;
    struct tide__state_keys sources = {.count = 0};
    char key[TIDE_KV_KEY_BYTES_MAX];
    struct tide__kv_copy entry;
    bool has_new = false;
    enum tide_err err = TIDE_OK;

    tide__ruler_read_begin(ruler);
    for (size_t i = 0; i < group->rule_count; i++)
        if (is_new_alert(&run->state, i)) {
            has_new = true;
            add_sources(&ruler->set, group, &group->rules[i], &sources);
        }
    tide__ruler_read_end(ruler);
    for (size_t i = 0; i < sources.count && err == TIDE_OK; i++) {
        err = tide__kv_read(ruler->options.kv, sources.keys[i], &entry, diag);
        if (err == TIDE_OK)
            err = adopt_from(run, tide_buf_view(&entry.value), adopted);
        tide_buf_deinit(&entry.value);
    }
    if (err != TIDE_OK || !has_new)
        return err;
    /* This comes last, because one of those groups may have been removed meanwhile. */
    removed_key(group->tenant, key);
    err = tide__kv_read(ruler->options.kv, key, &entry, diag);
    for (struct tide_reader r = tide_reader(tide_buf_view(&entry.value));
         err == TIDE_OK && r.rest.len > 0;)
        err = adopt_from(run, tide_get_bytes(&r), adopted);
    tide_buf_deinit(&entry.value);
    return err;
}
