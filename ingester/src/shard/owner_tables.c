/* The tables of owners of a shard: what settings, time, commands and splits do to them. */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#define HOUR_MS INT64_C(3600000)

/* ---- Tables ---- */

static void table_free(void *entry)
{
    struct owner_table *table = entry;

    tide_owners_deinit(&table->owners);
    tide_mem_free(table);
}

void tide__owner_tables_deinit(struct shard_state *state)
{
    tide_map_clear(&state->owner_tables, table_free);
}

struct owner_table *tide__owner_table(const struct shard_state *state, struct tide_slice tenant)
{
    return tide_map_get(&state->owner_tables, tenant);
}

/* No head may be connected to the table any more. */
static void table_remove(struct shard_state *state, struct owner_table *table)
{
    tide_map_remove(&state->owner_tables, &table->node);
    table_free(table);
}

/* Gets the table of a tenant, and makes it if necessary. *out is NULL if the tenant has no label.
 */
static enum tide_err table_for(struct shard_state *state, struct tide_slice tenant,
                               struct owner_table **out)
{
    const struct tide_cost_attribution rules =
        tide_limits_attribution(&state->settings.series, tenant);
    struct owner_table *table = tide__owner_table(state, tenant);
    enum tide_err err;

    *out = table;
    if (table != NULL || rules.label.len == 0)
        return TIDE_OK;
    table = tide_map_add(&state->owner_tables, tenant, sizeof(*table));
    if (table == NULL)
        return TIDE_ERR_NO_MEMORY;
    table->since_ms = state->time.now_ms;
    err = tide_owners_init(&table->owners, &rules);
    if (err == TIDE_OK)
        *out = table;
    else
        table_remove(state, table);
    return err;
}

/* ---- Heads ---- */

/* Lets a head count for these owners, or for none if they are NULL. */
static enum tide_err connect_head(struct head *head, struct tide_owners *owners)
{
    head->owners = owners;
    return head->signal->owners == NULL ? TIDE_OK
                                        : head->signal->owners->assign_owners(head->data, owners);
}

/* Does that for all heads of a tenant. */
static enum tide_err connect_heads(struct shard_state *state, struct tide_slice tenant,
                                   struct tide_owners *owners)
{
    enum tide_err err = TIDE_OK;

    for (enum tide_signal_id signal = 0; err == TIDE_OK && signal < TIDE_SIGNALS; signal++) {
        struct head *head = tide__state_head_find(state, signal, tenant);

        if (head != NULL)
            err = connect_head(head, owners);
    }
    return err;
}

static bool has_head(const struct shard_state *state, struct tide_slice tenant)
{
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
        if (tide__state_head_find(state, signal, tenant) != NULL)
            return true;
    return false;
}

enum tide_err tide__owners_attach(struct shard_state *state, enum tide_signal_id signal,
                                  struct tide_slice tenant)
{
    struct owner_table *table = NULL;
    const enum tide_err err = table_for(state, tenant, &table);

    return table == NULL
               ? err
               : connect_head(tide__state_head_find(state, signal, tenant), &table->owners);
}

/* Returns whether some series may belong to an owner that has just got an entry, or could get one.
 */
static bool has_overflow(const struct owner_table *table)
{
    return table->owners.slots[TIDE_SLOT_OVERFLOW]->series > 0;
}

/* ---- Settings ---- */

/* Gives a table the rules of the settings, or removes it if these have another label. */
static enum tide_err follow_settings(struct shard_state *state, struct owner_table *table)
{
    const struct tide_slice tenant = table->node.key;
    const struct tide_cost_attribution rules =
        tide_limits_attribution(&state->settings.series, tenant);
    enum tide_err err;

    if (tide_slice_eq(rules.label, table->owners.rules.label)) {
        const bool is_same = tide_cost_attribution_eq(&rules, &table->owners.rules);

        tide_owners_rules_set(&table->owners, &rules);
        return is_same || !has_overflow(table) ? TIDE_OK
                                               : connect_heads(state, tenant, &table->owners);
    }
    err = connect_heads(state, tenant, NULL);
    table_remove(state, table);
    return err;
}

/* Makes the table of a tenant whose heads have no owners yet. Their series are no growth. */
static enum tide_err begin_counting(struct shard_state *state, struct tide_slice tenant)
{
    struct owner_table *table = NULL;
    enum tide_err err = table_for(state, tenant, &table);

    if (table == NULL)
        return err;
    err = connect_heads(state, tenant, &table->owners);
    TIDE_MAP_EACH (struct tide_owner, owner, &table->owners.by_name)
        for (size_t hour = 0; hour < TIDE_OWNER_HOURS; hour++)
            owner->counters.series_by_hour[hour] = owner->series;
    return err;
}

enum tide_err tide__owners_settings_changed(struct shard_state *state)
{
    enum tide_err err = TIDE_OK;

    TIDE_MAP_EACH (struct owner_table, table, &state->owner_tables)
        if (err == TIDE_OK)
            err = follow_settings(state, table);
    TIDE__EACH_HEAD (head, state)
        if (err == TIDE_OK && head->owners == NULL)
            err = begin_counting(state, head->tenant);
    return err;
}

/* ---- Time ---- */

static size_t hour_of(const struct owner_table *table)
{
    return (size_t)(table->age_ms / HOUR_MS % TIDE_OWNER_HOURS);
}

uint32_t tide__owner_series_day_ago(const struct owner_table *table, const struct tide_owner *owner)
{
    return owner->counters.series_by_hour[(hour_of(table) + 1) % TIDE_OWNER_HOURS];
}

/* Takes from the weights the part that an hour is of the retention. They then follow what each
 * owner has written within about one retention period. */
static void decay_weights(struct owner_table *table, enum tide_signal_id signal,
                          int64_t retention_ms)
{
    const uint64_t hours = retention_ms < 2 * HOUR_MS ? 2 : (uint64_t)(retention_ms / HOUR_MS);

    if (retention_ms == 0 || retention_ms == TIDE_RETENTION_FOREVER)
        return;
    TIDE_MAP_EACH (struct tide_owner, owner, &table->owners.by_name)
        owner->counters.weights[signal] -= owner->counters.weights[signal] / hours;
}

static void begin_hour(const struct shard_state *state, struct owner_table *table)
{
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
        decay_weights(
            table, signal,
            tide__shard_settings_retention(&state->settings, signal, table->node.key).time_ms);
    TIDE_MAP_EACH (struct tide_owner, owner, &table->owners.by_name)
        owner->counters.series_by_hour[hour_of(table)] = owner->series;
}

void tide__owners_advance(struct shard_state *state, int64_t passed_ms)
{
    TIDE_ASSERT(passed_ms >= 0);
    TIDE_ASSERT(passed_ms < HOUR_MS); /* So no hour is skipped. */
    TIDE_MAP_EACH (struct owner_table, table, &state->owner_tables) {
        const size_t hour = hour_of(table);
        const bool has_names = table->owners.by_name.count > TIDE_SLOT_OVERFLOW + 1;

        if (!has_names && !has_head(state, table->node.key)) {
            table_remove(state, table);
            continue;
        }
        if (table->since_ms == INT64_MIN)
            table->since_ms = state->time.now_ms;
        table->age_ms += passed_ms;
        TIDE_MAP_EACH (struct tide_owner, owner, &table->owners.by_name)
            owner->idle_ms = owner->series > 0 ? 0 : owner->idle_ms + passed_ms;
        if (hour_of(table) != hour)
            begin_hour(state, table);
    }
}

/* ---- The changes of the coordinator ---- */

static enum tide_err confirm(struct tide_owners *owners, struct tide_slice name)
{
    struct tide_owner *owner = NULL;
    enum tide_err err;

    if (!tide_owner_name_is_valid(name))
        return TIDE_OK;
    err = tide_owners_add(owners, name, &owner);
    if (err == TIDE_OK)
        owner->is_confirmed = true;
    return err == TIDE_ERR_LIMIT ? TIDE_OK : err; /* Folding makes room for the next attempt. */
}

/* Returns the owner with a name if it may be removed, or else NULL. */
static struct tide_owner *removable(const struct tide_owners *owners, ProtobufCBinaryData name)
{
    struct tide_owner *owner = tide_map_get(&owners->by_name, tide_proto_slice(name));

    return owner != NULL && owner->slot > TIDE_SLOT_OVERFLOW ? owner : NULL;
}

/* Removes an owner. What it has stored counts for the overflow from now on. */
static void expire(struct tide_owners *owners, struct tide_owner *owner)
{
    struct tide_owner_counters *rest = &owners->slots[TIDE_SLOT_OVERFLOW]->counters;

    for (size_t signal = 0; signal < TIDE_SIGNALS; signal++)
        rest->weights[signal] += owner->counters.weights[signal];
    tide_owners_remove(owners, owner);
}

/* Does the same with all its counters, which readers have already added to the overflow. */
static void fold(struct tide_owners *owners, struct tide_owner *owner)
{
    struct tide_owner_counters *rest = &owners->slots[TIDE_SLOT_OVERFLOW]->counters;

    rest->new_series += owner->counters.new_series;
    for (size_t signal = 0; signal < TIDE_SIGNALS; signal++)
        rest->items[signal] += owner->counters.items[signal];
    for (size_t hour = 0; hour < TIDE_OWNER_HOURS; hour++)
        rest->series_by_hour[hour] += owner->counters.series_by_hour[hour];
    expire(owners, owner);
}

static enum tide_err change_table(struct shard_state *state, struct owner_table *table,
                                  const Store__TenantOwnerChanges *changes)
{
    struct tide_owners *owners = &table->owners;
    bool moves_series = has_overflow(table);
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < changes->n_confirmed; i++)
        err = confirm(owners, tide_proto_slice(changes->confirmed[i]));
    for (size_t i = 0; i < changes->n_folded; i++) {
        struct tide_owner *owner = removable(owners, changes->folded[i]);

        if (owner == NULL)
            continue;
        moves_series = moves_series || owner->series > 0;
        fold(owners, owner);
    }
    for (size_t i = 0; i < changes->n_expired; i++) {
        struct tide_owner *owner = removable(owners, changes->expired[i]);

        /* It may have been used since the coordinator has looked. */
        if (owner != NULL && owner->series == 0 && owner->idle_ms >= TIDE__OWNER_IDLE_MS_MIN)
            expire(owners, owner);
    }
    return err == TIDE_OK && moves_series ? connect_heads(state, table->node.key, owners) : err;
}

enum tide_err tide__apply_owner_changes(struct shard_state *state,
                                        const Store__OwnerChanges *changes)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < changes->n_tenants; i++) {
        const Store__TenantOwnerChanges *own = changes->tenants[i];
        const struct tide_slice tenant = tide_proto_slice(own->tenant);
        struct owner_table *table = NULL;

        if (tenant.len == 0 || tide_keys_count(tide__state_keys(state, tenant)) == 0)
            continue; /* A split has moved the tenant away. */
        err = table_for(state, tenant, &table);
        if (table != NULL && tide_slice_eq(table->owners.rules.label, tide_proto_slice(own->label)))
            err = change_table(state, table, own);
    }
    return err;
}

/* ---- Splits ---- */

static void remove_other_tenants(struct shard_state *half)
{
    TIDE_MAP_EACH (struct owner_table, table, &half->owner_tables) {
        if (tide_keys_count(tide__state_keys(half, table->node.key)) > 0)
            continue;
        TIDE_ASSERT(!has_head(half, table->node.key));
        table_remove(half, table);
    }
}

void tide__owners_split(struct shard_state *parent, struct shard_state *child)
{
    remove_other_tenants(parent);
    remove_other_tenants(child);
    TIDE_MAP_EACH (struct owner_table, table, &child->owner_tables) {
        if (tide__owner_table(parent, table->node.key) == NULL)
            continue; /* The whole tenant has moved, and takes its counters along. */
        TIDE_MAP_EACH (struct tide_owner, owner, &table->owners.by_name)
            owner->counters = (struct tide_owner_counters){.new_series = 0};
    }
}

/* ---- In checkpoints ---- */

static int by_key(const void *a, const void *b)
{
    const struct tide_map_node *const *x = a, *const *y = b;

    return tide_slice_cmp((*x)->key, (*y)->key);
}

/* Returns the entries of a map in the order of their keys, which is the same on all replicas. NULL:
 * there is no memory. */
static void **sorted_entries(const struct tide_map *map, struct tide_arena *arena)
{
    void **entries = tide_arena_new_array(arena, map->count + 1, sizeof(void *));
    size_t count = 0;

    if (entries == NULL)
        return NULL;
    TIDE_MAP_EACH (struct tide_map_node, node, map)
        entries[count++] = node;
    tide_sort(entries, count, sizeof(void *), by_key);
    return entries;
}

static void owner_to_message(struct tide_owner *owner, Store__Owner *out)
{
    store__owner__init(out);
    out->name = tide_proto_bytes(owner->node.key);
    out->is_confirmed = owner->is_confirmed;
    out->idle_ms = owner->idle_ms;
    out->new_series = owner->counters.new_series;
    out->n_items = out->n_weights = TIDE_SIGNALS;
    out->items = owner->counters.items;
    out->weights = owner->counters.weights;
    out->n_series_by_hour = TIDE_OWNER_HOURS;
    out->series_by_hour = owner->counters.series_by_hour;
}

/* Returns NULL if there is no memory. */
static Store__OwnerTable *table_to_message(const struct owner_table *table,
                                           struct tide_arena *arena)
{
    const size_t count = table->owners.by_name.count;
    void **owners = sorted_entries(&table->owners.by_name, arena);
    Store__OwnerTable *out = tide_arena_alloc(arena, sizeof(*out));
    Store__Owner *messages = tide_arena_new_array(arena, count, sizeof(*messages));
    Store__Owner **list = tide_arena_new_array(arena, count, sizeof(Store__Owner *));

    if (owners == NULL || out == NULL || messages == NULL || list == NULL)
        return NULL;
    for (size_t i = 0; i < count; i++) {
        owner_to_message(owners[i], &messages[i]);
        list[i] = &messages[i];
    }
    store__owner_table__init(out);
    out->tenant = tide_proto_bytes(table->node.key);
    out->since_ms = table->since_ms;
    out->age_ms = table->age_ms;
    out->n_owners = count;
    out->owners = list;
    return out;
}

bool tide__owner_tables_to_message(const struct shard_state *state, struct tide_arena *arena,
                                   Store__State *out)
{
    const size_t count = state->owner_tables.count;
    void **tables;

    if (count == 0)
        return true;
    tables = sorted_entries(&state->owner_tables, arena);
    out->owner_tables = tide_arena_new_array(arena, count, sizeof(Store__OwnerTable *));
    if (tables == NULL || out->owner_tables == NULL)
        return false;
    for (size_t i = 0; i < count; i++) {
        out->owner_tables[i] = table_to_message(tables[i], arena);
        if (out->owner_tables[i] == NULL)
            return false;
        out->n_owner_tables++;
    }
    return true;
}

static enum tide_err restore_owner(struct tide_owners *owners, const Store__Owner *message)
{
    const struct tide_slice name = tide_proto_slice(message->name);
    struct tide_owner *owner = NULL;
    enum tide_err err;

    if (!tide_owner_name_is_valid(name) || message->n_items != TIDE_SIGNALS ||
        message->n_weights != TIDE_SIGNALS || message->n_series_by_hour != TIDE_OWNER_HOURS ||
        message->idle_ms < 0 || message->idle_ms > INT64_MAX / 2)
        return TIDE_ERR_CORRUPT;
    err = tide_owners_add(owners, name, &owner);
    if (err != TIDE_OK)
        return err == TIDE_ERR_LIMIT ? TIDE_ERR_CORRUPT : err;
    owner->is_confirmed = message->is_confirmed;
    owner->idle_ms = message->idle_ms;
    owner->counters.new_series = message->new_series;
    memcpy(owner->counters.items, message->items, sizeof(owner->counters.items));
    memcpy(owner->counters.weights, message->weights, sizeof(owner->counters.weights));
    memcpy(owner->counters.series_by_hour, message->series_by_hour,
           sizeof(owner->counters.series_by_hour));
    return TIDE_OK;
}

static enum tide_err restore_table(struct shard_state *state, const Store__OwnerTable *message)
{
    const struct tide_slice tenant = tide_proto_slice(message->tenant);
    struct owner_table *table = NULL;
    enum tide_err err;

    if (tenant.len == 0 || message->age_ms < 0 || message->age_ms > INT64_MAX / 2)
        return TIDE_ERR_CORRUPT;
    err = table_for(state, tenant, &table);
    if (table == NULL)
        return err == TIDE_OK ? TIDE_ERR_CORRUPT : err;
    table->since_ms = message->since_ms;
    table->age_ms = message->age_ms;
    for (size_t i = 0; err == TIDE_OK && i < message->n_owners; i++)
        err = restore_owner(&table->owners, message->owners[i]);
    return err;
}

enum tide_err tide__owner_tables_restore(struct shard_state *state, const Store__State *message)
{
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(state->head_count == 0);
    for (size_t i = 0; err == TIDE_OK && i < message->n_owner_tables; i++)
        err = restore_table(state, message->owner_tables[i]);
    return err;
}
