#include "owner_totals_private.h"

#include "shard/shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"

/* An idle owner expires after this time, so that a daily job keeps its counters. If its entry may
 * be needed for another, TIDE__OWNER_IDLE_MS_MIN is enough. */
#define IDLE_MS_MAX (25 * INT64_C(3600000))

struct owner_total {
    struct tide_map_node node; /* The key is the name. */
    struct tide_owner_usage usage;
    uint64_t weights[TIDE_SIGNALS];
    int64_t idle_ms;        /* The shortest time in any shard. */
    uint32_t confirmations; /* The shards in which it is confirmed. */
    bool has_override;
};

void tide__owner_totals_deinit(struct owner_totals *totals)
{
    TIDE_MAP_EACH (struct tenant_totals, tenant, &totals->tenants)
        tide_map_clear(&tenant->owners, NULL);
    tide_map_clear(&totals->tenants, NULL);
}

/* ---- Adding up ---- */

/* Returns the entry of a map in the arena, which is zeroed if it is new. NULL: there is no memory.
 */
static void *find_or_add(struct tide_map *map, struct tide_slice key, size_t entry_bytes,
                         struct tide_arena *arena)
{
    struct tide_map_node *entry = tide_map_get(map, key);

    if (entry != NULL)
        return entry;
    entry = tide_arena_new_array(arena, 1, entry_bytes);
    key = tide_arena_copy(arena, key);
    if (entry == NULL || key.ptr == NULL || tide_map_insert(map, entry, key) != TIDE_OK)
        return NULL;
    return entry;
}

/* Returns NULL if there is no memory. */
static struct owner_total *owner_for(struct tenant_totals *tenant, struct tide_slice name,
                                     struct tide_arena *arena)
{
    struct owner_total *owner = find_or_add(&tenant->owners, name, sizeof(*owner), arena);

    if (owner != NULL && owner->usage.name.len == 0) {
        owner->usage.name = owner->node.key;
        owner->idle_ms = INT64_MAX;
    }
    return owner;
}

static void add_usage(struct tide_owner_usage *sum, const struct tide_owner_usage *more)
{
    sum->series += more->series;
    sum->limited_series += more->limited_series;
    sum->series_day_ago += more->series_day_ago;
    sum->new_series += more->new_series;
    for (size_t signal = 0; signal < TIDE_SIGNALS; signal++)
        sum->items[signal] += more->items[signal];
}

static void add_weights(struct owner_total *sum, const uint64_t weights[TIDE_SIGNALS])
{
    for (size_t signal = 0; signal < TIDE_SIGNALS; signal++)
        sum->weights[signal] += weights[signal];
}

/* Keeps the finding of the shard in which most of the newest series have one metric. */
static enum tide_err add_growth(struct tide_owner_growth *best, const Shard__OwnerUsage *report,
                                struct tide_arena *arena)
{
    if (report->growing_series <= best->series)
        return TIDE_OK;
    best->series = report->growing_series;
    best->metric = tide_arena_copy(arena, tide_proto_slice(report->growing_metric));
    best->label = tide_arena_copy(arena, tide_proto_slice(report->growing_label));
    return best->metric.ptr == NULL || best->label.ptr == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static enum tide_err add_owner(struct tenant_totals *tenant, const Shard__OwnerUsage *report,
                               struct tide_arena *arena)
{
    const struct tide_slice name = tide_proto_slice(report->name);
    struct tide_owner_usage usage = {.series = report->series,
                                     .limited_series = report->limited_series,
                                     .series_day_ago = report->series_day_ago,
                                     .new_series = report->new_series};
    struct owner_total *owner;

    if (!tide_owner_name_is_valid(name) || report->n_items != TIDE_SIGNALS ||
        report->n_weights != TIDE_SIGNALS)
        return TIDE_ERR_CORRUPT;
    owner = owner_for(tenant, name, arena);
    if (owner == NULL)
        return TIDE_ERR_NO_MEMORY;
    memcpy(usage.items, report->items, sizeof(usage.items));
    add_usage(&owner->usage, &usage);
    add_weights(owner, report->weights);
    owner->usage.series_max = report->series_max;
    owner->idle_ms = tide_min_i64(owner->idle_ms, report->idle_ms);
    owner->confirmations += report->is_confirmed != 0;
    owner->has_override = owner->has_override || report->has_override;
    return add_growth(&owner->usage.growth, report, arena);
}

enum tide_err tide__owner_totals_add(struct owner_totals *totals, const Shard__TenantOwners *report)
{
    const struct tide_slice label = tide_proto_slice(report->label);
    struct tenant_totals *tenant;
    struct tide_tenant_owners *result;
    enum tide_err err = TIDE_OK;

    if (report->tenant.len == 0 || label.len == 0 || report->n_stored_bytes != TIDE_SIGNALS)
        return TIDE_ERR_CORRUPT;
    tenant = find_or_add(&totals->tenants, tide_proto_slice(report->tenant), sizeof(*tenant),
                         totals->arena);
    if (tenant == NULL)
        return TIDE_ERR_NO_MEMORY;
    result = &tenant->result;
    if (result->label.len == 0) {
        result->tenant = tenant->node.key;
        result->label = tide_arena_copy(totals->arena, label);
        if (result->label.ptr == NULL)
            return TIDE_ERR_NO_MEMORY;
    }
    tenant->has_other_label = tenant->has_other_label || !tide_slice_eq(result->label, label);
    /* While this setting changes, no owner is folded that one of the values would keep. */
    if (report->owners_max > result->owners_max)
        result->owners_max = report->owners_max;
    result->series_max = report->series_max;
    if (report->since_ms > 0 && (result->since_ms == 0 || report->since_ms < result->since_ms))
        result->since_ms = report->since_ms;
    for (size_t signal = 0; signal < TIDE_SIGNALS; signal++)
        tenant->stored_bytes[signal] += report->stored_bytes[signal];
    for (size_t i = 0; err == TIDE_OK && i < report->n_owners; i++)
        err = add_owner(tenant, report->owners[i], totals->arena);
    return err;
}

/* ---- Choosing the owners ---- */

struct ranking {
    struct owner_total *missing, *overflow;
    struct owner_total **list; /* The others. It has room for these two. */
    size_t count;
    uint32_t shard_count;
    Store__TenantOwnerChanges *changes;
    size_t changes_bytes;
};

static int by_series(const void *a, const void *b)
{
    const struct tide_owner_usage *x = a, *y = b;

    if (x->series != y->series)
        return x->series > y->series ? -1 : 1;
    return tide_slice_cmp(x->name, y->name);
}

/* Confirmed owners come before provisional ones of any size, so that no flood displaces them. */
static int by_rank(const void *a, const void *b)
{
    const struct owner_total *x = *(const struct owner_total *const *)a;
    const struct owner_total *y = *(const struct owner_total *const *)b;

    if ((x->confirmations > 0) != (y->confirmations > 0))
        return x->confirmations > 0 ? -1 : 1;
    return by_series(&x->usage, &y->usage);
}

static enum tide_err ranking_init(struct ranking *ranking, struct tenant_totals *tenant,
                                  struct tide_arena *arena)
{
    Store__TenantOwnerChanges *changes = tide_arena_alloc(arena, sizeof(*changes));
    size_t count;

    ranking->missing = owner_for(tenant, TIDE_SLICE(TIDE_OWNER_MISSING), arena);
    ranking->overflow = owner_for(tenant, TIDE_SLICE(TIDE_OWNER_OVERFLOW), arena);
    if (changes == NULL || ranking->missing == NULL || ranking->overflow == NULL)
        return TIDE_ERR_NO_MEMORY;
    count = tenant->owners.count;
    store__tenant_owner_changes__init(changes);
    changes->tenant = tide_proto_bytes(tenant->result.tenant);
    changes->label = tide_proto_bytes(tenant->result.label);
    changes->confirmed = tide_arena_new_array(arena, count, sizeof(*changes->confirmed));
    changes->folded = tide_arena_new_array(arena, count, sizeof(*changes->folded));
    changes->expired = tide_arena_new_array(arena, count, sizeof(*changes->expired));
    ranking->changes = changes;
    ranking->list = tide_arena_new_array(arena, count, sizeof(struct owner_total *));
    if (changes->confirmed == NULL || changes->folded == NULL || changes->expired == NULL ||
        ranking->list == NULL)
        return TIDE_ERR_NO_MEMORY;

    TIDE_MAP_EACH (struct owner_total, owner, &tenant->owners)
        if (owner != ranking->missing && owner != ranking->overflow)
            ranking->list[ranking->count++] = owner;
    tide_sort(ranking->list, ranking->count, sizeof(struct owner_total *), by_rank);
    return TIDE_OK;
}

/* Appends an owner to one of the lists of the changes. */
static void request_change(struct ranking *ranking, const struct owner_total *owner,
                           ProtobufCBinaryData *list, size_t *count)
{
    if (ranking->changes_bytes >= tide_knobs.owner_tenant_changes_bytes)
        return;
    list[(*count)++] = tide_proto_bytes(owner->usage.name);
    ranking->changes_bytes += owner->usage.name.len + 3;
}

static bool is_full(const struct ranking *ranking, uint32_t owners_max)
{
    size_t counted = 0;

    for (size_t i = 0; i < ranking->count; i++)
        counted += !ranking->list[i]->has_override;
    return counted >= owners_max;
}

/* Leaves in the list the owners that keep their entries, and adds the others to the overflow as the
 * shards will when they have applied the changes. */
static void choose(struct ranking *ranking, uint32_t owners_max)
{
    const int64_t idle_ms_max =
        is_full(ranking, owners_max) ? TIDE__OWNER_IDLE_MS_MIN : IDLE_MS_MAX;
    Store__TenantOwnerChanges *changes = ranking->changes;
    size_t kept = 0, counted = 0;

    for (size_t i = 0; i < ranking->count; i++) {
        struct owner_total *owner = ranking->list[i];

        if (owner->idle_ms >= (owner->has_override ? IDLE_MS_MAX : idle_ms_max)) {
            add_weights(ranking->overflow, owner->weights);
            request_change(ranking, owner, changes->expired, &changes->n_expired);
        } else if (!owner->has_override && counted >= owners_max) {
            add_weights(ranking->overflow, owner->weights);
            add_usage(&ranking->overflow->usage, &owner->usage);
            request_change(ranking, owner, changes->folded, &changes->n_folded);
        } else {
            ranking->list[kept++] = owner;
            counted += !owner->has_override;
            if (owner->confirmations < ranking->shard_count)
                request_change(ranking, owner, changes->confirmed, &changes->n_confirmed);
        }
    }
    ranking->count = kept;
}

/* ---- The result ---- */

/* Divides the bytes of a signal by the weights. Rounding the running sum makes the parts add up. */
static void divide_bytes(const struct ranking *ranking, size_t signal, uint64_t bytes)
{
    double all_weights = 0, weights = 0;
    uint64_t given = 0;

    for (size_t i = 0; i < ranking->count; i++)
        all_weights += (double)ranking->list[i]->weights[signal];
    if (all_weights == 0) { /* All was written before the owners were counted. */
        ranking->missing->usage.stored_bytes[signal] = bytes;
        return;
    }
    for (size_t i = 0; i < ranking->count; i++) {
        uint64_t so_far;

        weights += (double)ranking->list[i]->weights[signal];
        so_far =
            weights < all_weights ? (uint64_t)((double)bytes * (weights / all_weights)) : bytes;
        ranking->list[i]->usage.stored_bytes[signal] = so_far - given;
        given = so_far;
    }
}

static bool is_unused(const struct tide_owner_usage *usage)
{
    uint64_t any = usage->series | usage->series_day_ago | usage->new_series;

    for (size_t signal = 0; signal < TIDE_SIGNALS; signal++)
        any |= usage->items[signal] | usage->stored_bytes[signal];
    return any == 0;
}

enum tide_err tide__tenant_totals_finish(struct tenant_totals *tenant, uint32_t shard_count,
                                         struct tide_arena *arena)
{
    struct ranking ranking = {.shard_count = shard_count};
    const enum tide_err err = ranking_init(&ranking, tenant, arena);
    struct tide_owner_usage *usages;
    size_t count = 0;

    TIDE_ASSERT(tenant->result.owners == NULL);
    if (err != TIDE_OK)
        return err;
    choose(&ranking, tenant->result.owners_max);
    ranking.list[ranking.count++] = ranking.missing;
    ranking.list[ranking.count++] = ranking.overflow;
    for (size_t signal = 0; signal < TIDE_SIGNALS; signal++)
        divide_bytes(&ranking, signal, tenant->stored_bytes[signal]);

    usages = tide_arena_new_array(arena, ranking.count, sizeof(*usages));
    if (usages == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < ranking.count; i++) {
        const struct owner_total *owner = ranking.list[i];
        const bool is_fixed = owner == ranking.missing || owner == ranking.overflow;

        if (!is_fixed || !is_unused(&owner->usage))
            usages[count++] = owner->usage;
    }
    tide_sort(usages, count, sizeof(*usages), by_series);
    tenant->result.owners = usages;
    tenant->result.count = count;
    tenant->changes = ranking.changes_bytes > 0 ? ranking.changes : NULL;
    tenant->changes_bytes = ranking.changes_bytes;
    return TIDE_OK;
}
