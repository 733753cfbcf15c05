/* The series quotas of one shard, and the commands that change them. */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/base/text.h"

/* Quotas of metrics are only added to the list while it is shorter than this. */
#define METRICS_MAX 100000u
/* One part in so many of a tenant's limit is kept for its small owners. */
#define RESERVE_PARTS 10u
/* An owner is always small if it has less than one part in so many of a shard's share of that
 * limit, or fewer series in the shard than the second number. */
#define SMALL_PARTS 100u
#define SMALL_SERIES 8u

struct quota {
    struct quota_key key;
    uint32_t series;
};

/* ---- Keys ---- */

enum quota_kind { QUOTA_TENANT, QUOTA_METRIC, QUOTA_OWNER, QUOTA_LARGE_OWNERS };

static enum quota_kind kind_of(const struct quota_key *key)
{
    if (key->name.len == 0)
        return QUOTA_TENANT;
    if (tide_slice_eq(key->name, TIDE_SLICE(TIDE_LABEL_METRIC)))
        return QUOTA_METRIC;
    return key->value.len > 0 ? QUOTA_OWNER : QUOTA_LARGE_OWNERS;
}

static int quota_key_cmp(const struct quota_key *a, const struct quota_key *b)
{
    int order = tide_slice_cmp(a->tenant, b->tenant);

    if (order == 0)
        order = tide_slice_cmp(a->name, b->name);
    return order != 0 ? order : tide_slice_cmp(a->value, b->value);
}

struct tide_hash128 tide__quota_key_id(const struct quota_key *key, uint32_t number)
{
    return tide_hash128(key->value, tide_hash64(key->name, tide_hash_keyed(key->tenant) + number));
}

struct quota_key tide__quota_key(const Store__Quota *message)
{
    return (struct quota_key){tide_proto_slice(message->tenant), tide_proto_slice(message->name),
                              tide_proto_slice(message->value)};
}

void tide__quota_message(const struct quota_key *key, Store__Quota *out)
{
    store__quota__init(out);
    out->tenant = tide_proto_bytes(key->tenant);
    out->name = tide_proto_bytes(key->name);
    out->value = tide_proto_bytes(key->value);
}

size_t tide__quota_key_bytes(const struct quota_key *key)
{
    return key->tenant.len + key->name.len + key->value.len;
}

struct quota_key tide__quota_key_copy(const struct quota_key *key, uint8_t *bytes)
{
    struct quota_key copied;

    copied.tenant = tide_slice_copy_to(&bytes, key->tenant);
    copied.name = tide_slice_copy_to(&bytes, key->name);
    copied.value = tide_slice_copy_to(&bytes, key->value);
    return copied;
}

/* ---- The list ---- */

/* Returns the index of the first quota whose key is not below this one. */
static size_t find(const struct quotas *quotas, const struct quota_key *key)
{
    size_t low = 0, high = quotas->count;

    TIDE_SEARCH(low, high, middle, quota_key_cmp(&quotas->list[middle]->key, key) < 0);
    return low;
}

/* Returns the quota of this key, or NULL if it is not in the list. */
static struct quota *quota_of(const struct quotas *quotas, const struct quota_key *key)
{
    const size_t at = find(quotas, key);

    return at < quotas->count && quota_key_cmp(&quotas->list[at]->key, key) == 0 ? quotas->list[at]
                                                                                 : NULL;
}

static enum tide_err insert(struct quotas *quotas, const struct quota_key *key, uint32_t series)
{
    const size_t at = find(quotas, key);
    struct quota *quota = tide_mem_alloc(sizeof(*quota) + tide__quota_key_bytes(key));
    void *list = quotas->list;
    enum tide_err err = quota == NULL ? TIDE_ERR_NO_MEMORY
                                      : tide_mem_grow(&list, &quotas->capacity, quotas->count + 1,
                                                      sizeof(struct quota *));

    if (err != TIDE_OK) {
        tide_mem_free(quota);
        return err;
    }
    quota->key = tide__quota_key_copy(key, (uint8_t *)(quota + 1));
    quota->series = series;
    quotas->list = list;
    memmove(quotas->list + at + 1, quotas->list + at,
            (quotas->count - at) * sizeof(struct quota *));
    quotas->list[at] = quota;
    quotas->count++;
    return TIDE_OK;
}

static void take_out(struct quotas *quotas, size_t at)
{
    TIDE_ASSERT(at < quotas->count);
    tide_mem_free(quotas->list[at]);
    quotas->count--;
    memmove(quotas->list + at, quotas->list + at + 1,
            (quotas->count - at) * sizeof(struct quota *));
}

void tide__quotas_deinit(struct quotas *quotas)
{
    for (size_t i = 0; i < quotas->count; i++)
        tide_mem_free(quotas->list[i]);
    tide_mem_free(quotas->list);
}

/* ---- In checkpoints ---- */

Store__Quotas *tide__quotas_to_message(const struct quotas *quotas, struct tide_arena *arena)
{
    Store__Quotas *out = tide_arena_alloc(arena, sizeof(*out));
    Store__Quota *messages = tide_arena_new_array(arena, quotas->count + 1, sizeof(*messages));
    Store__Quota **list = tide_arena_new_array(arena, quotas->count + 1, sizeof(Store__Quota *));

    if (out == NULL || messages == NULL || list == NULL)
        return NULL;
    for (size_t i = 0; i < quotas->count; i++) {
        tide__quota_message(&quotas->list[i]->key, &messages[i]);
        messages[i].series = quotas->list[i]->series;
        list[i] = &messages[i];
    }
    store__quotas__init(out);
    out->round = quotas->round;
    out->listed = quotas->listed;
    out->n_quotas = quotas->count;
    out->quotas = list;
    return out;
}

enum tide_err tide__quotas_restore(struct quotas *quotas, const Store__Quotas *message)
{
    enum tide_err err = TIDE_OK;

    quotas->round = message->round;
    quotas->listed = message->listed;
    for (size_t i = 0; err == TIDE_OK && i < message->n_quotas; i++) {
        const struct quota_key key = tide__quota_key(message->quotas[i]);

        if (i > 0 && quota_key_cmp(&quotas->list[i - 1]->key, &key) >= 0)
            return TIDE_ERR_CORRUPT;
        err = insert(quotas, &key, message->quotas[i]->series);
    }
    return err;
}

/* ---- What they allow ---- */

/* Returns the limit that is divided; 0: there is none. */
static uint32_t limit_in(const struct tide_limits_table *table, const struct quota_key *key)
{
    const struct tide_shard_limits *limits = &tide_limits_find(table, key->tenant)->shard;
    const enum quota_kind kind = kind_of(key);
    struct tide_cost_attribution attribution;

    if (kind == QUOTA_TENANT)
        return limits->series_max;
    if (kind == QUOTA_METRIC)
        return limits->series_per_metric_max;
    attribution = tide_limits_attribution(table, key->tenant);
    if (!tide_slice_eq(key->name, attribution.label))
        return 0;
    return kind == QUOTA_OWNER ? tide_owner_series_max(&attribution, limits, key->value)
                               : limits->series_max - limits->series_max / RESERVE_PARTS;
}

static uint32_t limit_of(const struct shard_settings *settings, const struct quota_key *key)
{
    return limit_in(&settings->series, key);
}

/* Returns the shard's share of a limit. The initial shards have equal shares, and splits divide
 * these by the tenant's keys. The shares add up to the limit exactly. */
static uint32_t share_of(const struct shard_state *state, struct tide_slice tenant, uint32_t limit)
{
    const uint32_t shards = state->ingester->initial_count;
    const struct tide_key_range initial = state->range.keys, keys = tide__state_keys(state, tenant);
    const uint64_t all = tide_keys_count(initial);
    uint64_t part;

    if (tide_keys_count(keys) == 0)
        return 0;
    TIDE_ASSERT(all > 0 && shards > 0);
    part = limit / shards + (tide_key_shard(initial.first, shards) < limit % shards);
    return (uint32_t)(part * ((uint64_t)keys.last + 1 - initial.first) / all -
                      part * (keys.first - initial.first) / all);
}

/* Returns the quota of a shard that is not in the list, which is usually its share. Tenants that
 * came after a change of limits have none, because another shard may have more than its share of
 * them. That can always be so for owners, which enter and leave the table of a shard. */
static uint32_t part_of(const struct shard_state *state, const struct quota_key *key,
                        uint32_t limit)
{
    const enum quota_kind kind = kind_of(key);

    return kind == QUOTA_OWNER || (kind == QUOTA_TENANT && state->quotas.listed)
               ? 0
               : share_of(state, key->tenant, limit);
}

static uint32_t quota_max(const struct shard_state *state, const struct quota_key *key,
                          uint32_t limit)
{
    const struct quota *quota = quota_of(&state->quotas, key);

    return quota != NULL ? quota->series : part_of(state, key, limit);
}

/* Returns the entry of the owner that a key names, or NULL. */
static const struct tide_owner *owner_of(const struct shard_state *state,
                                         const struct quota_key *key)
{
    const struct owner_table *table = tide__owner_table(state, key->tenant);

    return table == NULL || !tide_slice_eq(table->owners.rules.label, key->name)
               ? NULL
               : tide_map_get(&table->owners.by_name, key->value);
}

static uint32_t count_series(const struct shard_state *state, const struct quota_key *key)
{
    const enum quota_kind kind = kind_of(key);
    struct tide_label label = {{NULL, 0}, {NULL, 0}};

    if (kind == QUOTA_OWNER) {
        const struct tide_owner *owner = owner_of(state, key);

        return owner == NULL ? 0 : tide_owner_limited_series(owner);
    }
    if (kind == QUOTA_METRIC)
        label = (struct tide_label){key->name, key->value};
    return tide__state_series(state, key->tenant, label);
}

const struct tide_shard_limits *tide_shard_limits(const struct tide_shard *shard,
                                                  struct tide_slice tenant)
{
    return &tide_limits_find(&shard->state->settings.series, tenant)->shard;
}

uint32_t tide_shard_quota(const struct tide_shard *shard, struct tide_slice tenant,
                          struct tide_label label)
{
    const struct shard_settings *settings = &shard->state->settings;
    const struct quota_key key = {tenant, label.name, label.value};
    const uint32_t limit = limit_of(settings, &key);
    const uint32_t max = limit == 0 ? UINT32_MAX : quota_max(shard->state, &key, limit);

    return label.name.len > 0 || max < settings->series_max ? max : settings->series_max;
}

/* Returns the series of the owners that are neither confirmed nor have `threshold` series. */
static uint64_t count_provisional(const struct tide_owners *owners, uint32_t threshold)
{
    uint64_t series = 0;

    TIDE_MAP_EACH (const struct tide_owner, owner, &owners->by_name)
        if (owner->slot > TIDE_SLOT_OVERFLOW && !owner->is_confirmed &&
            tide_owner_limited_series(owner) < threshold)
            series += tide_owner_limited_series(owner);
    return series;
}

/* docs/design/cost-attribution.md, "Room for small owners", explains the threshold. */
bool tide_shard_owner_is_small(const struct tide_shard *shard, struct tide_slice tenant,
                               const struct tide_owner *owner)
{
    const struct shard_state *state = shard->state;
    const uint32_t share = share_of(state, tenant, tide_shard_limits(shard, tenant)->series_max);
    const uint32_t used = count_series(state, &(struct quota_key){.tenant = tenant});
    uint32_t threshold = share > used ? share - used : 0;

    if (threshold < share / SMALL_PARTS)
        threshold = share / SMALL_PARTS;
    if (threshold < SMALL_SERIES)
        threshold = SMALL_SERIES;
    if (owner->slot == TIDE_SLOT_OVERFLOW || tide_owner_limited_series(owner) >= threshold)
        return false;
    if (owner->is_confirmed || owner->has_override || owner->slot == TIDE_SLOT_MISSING)
        return true;
    return count_provisional(&tide__owner_table(state, tenant)->owners, threshold) < threshold;
}

uint32_t tide__quota_limit_desired(struct tide_ingester *ingester, const struct quota_key *key)
{
    struct desired_settings *desired = tide__desired_settings_use(ingester);
    const uint32_t limit = limit_in(&desired->options.limits, key);

    tide__desired_settings_unref(desired);
    return limit;
}

/* ---- In the log ---- */

/* Sets the quota of a shard. */
static enum tide_err set(struct tide_shard *shard, const struct quota_key *key, uint32_t series)
{
    struct shard_state *state = shard->state;
    struct quota *quota = quota_of(&state->quotas, key);
    const bool is_part = series == part_of(state, key, limit_of(&state->settings, key));
    enum tide_err err = TIDE_OK;

    pthread_rwlock_wrlock(&state->lock);
    if (quota != NULL && is_part)
        take_out(&state->quotas, find(&state->quotas, key));
    else if (quota != NULL)
        quota->series = series;
    else if (!is_part && (kind_of(key) != QUOTA_METRIC || state->quotas.count < METRICS_MAX))
        err = insert(&state->quotas, key, series);
    pthread_rwlock_unlock(&state->lock);
    return err;
}

enum tide_err tide__apply_quotas(struct tide_shard *shard, const Store__Quotas *quotas)
{
    struct shard_state *state = shard->state;
    const bool gives = quotas->step == STORE__QUOTAS__STEP__GIVE;
    enum tide_err err = TIDE_OK;

    if (gives ? quotas->round != state->quotas.round : quotas->round <= state->quotas.round)
        return TIDE_OK;
    state->quotas.round = quotas->round;
    for (size_t i = 0; err == TIDE_OK && i < quotas->n_quotas; i++) {
        const struct quota_key key = tide__quota_key(quotas->quotas[i]);
        const uint32_t limit = limit_of(&state->settings, &key);
        const uint32_t series = quotas->quotas[i]->series;
        const uint32_t max = quota_max(state, &key, limit);
        const uint32_t used = count_series(state, &key);

        if (limit == 0 || limit != quotas->quotas[i]->series_max)
            continue; /* Other settings are in force here than where the limit is divided. */
        if (tide_keys_count(tide__state_keys(state, key.tenant)) == 0)
            continue; /* A split has moved the tenant away. */
        if (gives)
            err = set(shard, &key, max > UINT32_MAX - series ? UINT32_MAX : max + series);
        else if (max < used || max - used > series)
            err = set(shard, &key, max < used ? used : used + series);
    }
    return err;
}

Store__Quotas *tide__quotas_report(const struct tide_shard *shard, const Store__Quotas *request,
                                   struct tide_arena *arena)
{
    const struct shard_state *state = shard->state;
    Store__Quotas *out = tide_arena_alloc(arena, sizeof(*out));
    Store__Quota *quotas = tide_arena_new_array(arena, request->n_quotas + 1, sizeof(*quotas));
    Store__Quota **list =
        tide_arena_new_array(arena, request->n_quotas + 1, sizeof(Store__Quota *));

    if (out == NULL || quotas == NULL || list == NULL)
        return NULL;
    store__quotas__init(out);
    out->shard = shard->id;
    out->round = state->quotas.round;
    out->quotas = list;
    out->n_quotas = request->n_quotas;
    for (size_t i = 0; i < request->n_quotas; i++) {
        const struct quota_key key = tide__quota_key(request->quotas[i]);

        tide__quota_message(&key, &quotas[i]);
        quotas[i].series_max = limit_of(&state->settings, &key);
        quotas[i].series = quota_max(state, &key, quotas[i].series_max);
        quotas[i].used = count_series(shard->state, &key);
        quotas[i].other_keys = tide_keys_count(state->range.keys) -
                               tide_keys_count(tide__state_keys(state, key.tenant));
        list[i] = &quotas[i];
    }
    return out;
}

void tide__quotas_forget_owners(struct shard_state *state)
{
    struct quotas *quotas = &state->quotas;
    size_t kept = 0;

    pthread_rwlock_wrlock(&state->lock);
    for (size_t i = 0; i < quotas->count; i++) {
        struct quota *quota = quotas->list[i];

        if (kind_of(&quota->key) == QUOTA_OWNER && owner_of(state, &quota->key) == NULL)
            tide_mem_free(quota);
        else
            quotas->list[kept++] = quota;
    }
    quotas->count = kept;
    pthread_rwlock_unlock(&state->lock);
}

/* ---- Other settings ---- */

/* Gives the quotas in the list that a change concerns no more than they use. */
static void settle_listed(struct tide_shard *shard, const struct shard_settings *before)
{
    struct shard_state *state = shard->state;

    for (size_t i = 0; i < state->quotas.count;) {
        struct quota *quota = state->quotas.list[i];
        const uint32_t limit = limit_of(&state->settings, &quota->key);

        if (limit != limit_of(before, &quota->key))
            quota->series = count_series(state, &quota->key);
        if (limit == 0)
            take_out(&state->quotas, i);
        else
            i++;
    }
}

/* Does the same for a tenant that is not in the list yet. */
static enum tide_err settle_tenant(struct tide_shard *shard, struct tide_slice tenant,
                                   const struct shard_settings *before)
{
    struct shard_state *state = shard->state;
    const struct quota_key key = {.tenant = tenant};
    const uint32_t limit = limit_of(&state->settings, &key);

    if (limit == 0 || quota_of(&state->quotas, &key) != NULL)
        return TIDE_OK;
    return insert(&state->quotas, &key,
                  limit == limit_of(before, &key) ? part_of(state, &key, limit)
                                                  : count_series(state, &key));
}

static bool same_limits(const struct tide_limits_table *a, const struct tide_limits_table *b)
{
    bool same = a->count == b->count && tide_limits_quotas_eq(&a->others.shard, &b->others.shard) &&
                tide_cost_attribution_eq(&a->attribution, &b->attribution);

    for (size_t i = 0; same && i < a->count; i++)
        same = tide_slice_eq(a->tenants[i].tenant, b->tenants[i].tenant) &&
               tide_limits_quotas_eq(&a->tenants[i].limits.shard, &b->tenants[i].limits.shard) &&
               tide_cost_attribution_eq(&a->tenants[i].attribution, &b->tenants[i].attribution);
    return same;
}

enum tide_err tide__quotas_settings_changed(struct tide_shard *shard,
                                            const struct shard_settings *before)
{
    struct shard_state *state = shard->state;
    enum tide_err err = TIDE_OK;

    if (before->tenants_max == TIDE__TENANTS_MAX_NONE ||
        same_limits(&before->series, &state->settings.series))
        return TIDE_OK;
    pthread_rwlock_wrlock(&state->lock);
    settle_listed(shard, before);
    TIDE__EACH_HEAD (head, state)
        if (err == TIDE_OK && head->signal->series != NULL)
            err = settle_tenant(shard, head->tenant, before);
    state->quotas.listed = true;
    pthread_rwlock_unlock(&state->lock);
    if (shard->ingester->listeners.limits_changed != NULL)
        shard->ingester->listeners.limits_changed(shard->ingester, shard->id);
    return err;
}

/* ---- Splits ---- */

struct halves {
    struct shard_state *parent, *child;
    struct tide_slice tenant; /* The one whose labels are being visited. */
    enum tide_err err;
};

/* Divides a quota between the halves: each gets what it uses, and a part of the rest by its keys.
 */
static void divide(const struct halves *halves, const struct quota_key *key, uint32_t quota,
                   uint32_t *parent, uint32_t *child)
{
    const uint64_t parent_keys = tide_keys_count(tide__state_keys(halves->parent, key->tenant));
    const uint64_t child_keys = tide_keys_count(tide__state_keys(halves->child, key->tenant));
    uint64_t used, spare, child_spare;

    *parent = count_series(halves->parent, key);
    *child = count_series(halves->child, key);
    used = (uint64_t)*parent + *child;
    spare = quota > used ? quota - used : 0;
    child_spare = child_keys == 0 ? 0 : spare * child_keys / (parent_keys + child_keys);
    *parent += (uint32_t)(spare - child_spare);
    *child += (uint32_t)child_spare;
}

/* Lists the quota of a label if a half has more series than its part. Otherwise the other half
 * could fill its own part, and the two would exceed the limit. */
static void list_if_uneven(void *context, struct tide_label label)
{
    struct halves *halves = context;
    const struct quota_key key = {halves->tenant, label.name, label.value};
    const uint32_t limit = limit_of(&halves->parent->settings, &key);
    uint32_t parent = part_of(halves->parent, &key, limit),
             child = part_of(halves->child, &key, limit);

    if (halves->err != TIDE_OK || limit == 0 || quota_of(&halves->parent->quotas, &key) != NULL ||
        (count_series(halves->parent, &key) <= parent &&
         count_series(halves->child, &key) <= child))
        return;
    divide(halves, &key, parent + child, &parent, &child);
    halves->err = insert(&halves->parent->quotas, &key, parent);
    if (halves->err == TIDE_OK)
        halves->err = insert(&halves->child->quotas, &key, child);
}

/* Does that for all limits of the tenants in `state` that also have keys in `other`. */
static void list_uneven(struct halves *halves, const struct shard_state *state,
                        const struct shard_state *other)
{
    TIDE__EACH_HEAD (head, state) {
        enum tide_err err = TIDE_OK;

        if (head->signal->series == NULL ||
            tide_keys_count(tide__state_keys(other, head->tenant)) == 0)
            continue;
        halves->tenant = head->tenant;
        list_if_uneven(halves, (struct tide_label){0});
        if (tide_limits_find(&state->settings.series, head->tenant)->shard.series_per_metric_max !=
            0)
            err = head->signal->series->each_limited_label(head->data, list_if_uneven, halves);
        halves->err = halves->err != TIDE_OK ? halves->err : err;
    }
}

static void remove_other_tenants(struct shard_state *state)
{
    struct quotas *quotas = &state->quotas;
    size_t kept = 0;

    for (size_t i = 0; i < quotas->count; i++)
        if (tide_keys_count(tide__state_keys(state, quotas->list[i]->key.tenant)) > 0)
            quotas->list[kept++] = quotas->list[i];
        else
            tide_mem_free(quotas->list[i]);
    quotas->count = kept;
}

enum tide_err tide__quotas_split(struct shard_state *parent, struct shard_state *child)
{
    struct halves halves = {.parent = parent, .child = child};

    TIDE_ASSERT(parent->quotas.count == child->quotas.count);
    for (size_t i = 0; i < parent->quotas.count; i++) {
        struct quota *quota = parent->quotas.list[i];

        divide(&halves, &quota->key, quota->series, &quota->series, &child->quotas.list[i]->series);
    }
    list_uneven(&halves, parent, child);
    list_uneven(&halves, child, parent);
    remove_other_tenants(parent);
    remove_other_tenants(child);
    return halves.err;
}
