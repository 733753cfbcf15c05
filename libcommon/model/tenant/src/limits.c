#include "tide/tenant/limits.h"

#include "tide/base/mem.h"
#include "tide/base/regex.h"
#include "tide/base/search.h"
#include "tide/tenant/owner_shares.h"

#include <pthread.h>

/* A table with its memory. */
struct content {
    struct tide_limits_table table;
    struct tide_arena *arena; /* Holds the lists. NULL: there are none. */
    struct compiled *compiled;
};

/* A regular expression of the table, which has to be freed. */
struct compiled {
    struct compiled *next;
    struct tide_regex *regex;
};

struct tide_limits {
    pthread_rwlock_t lock; /* Level 5 in docs/design/locks.md. Guards what follows. */
    struct content content;
};

static const struct tide_limits_override *find(const struct tide_limits_table *table,
                                               struct tide_slice tenant)
{
    size_t at;

    TIDE_FIND(at, table->count, tide_slice_cmp(table->tenants[at].tenant, tenant));
    return at == SIZE_MAX ? NULL : &table->tenants[at];
}

const struct tide_tenant_limits *tide_limits_find(const struct tide_limits_table *table,
                                                  struct tide_slice tenant)
{
    const struct tide_limits_override *found = find(table, tenant);

    return found == NULL ? &table->others : &found->limits;
}

struct tide_cost_attribution tide_limits_attribution(const struct tide_limits_table *table,
                                                     struct tide_slice tenant)
{
    const struct tide_limits_override *found = find(table, tenant);
    struct tide_cost_attribution attribution =
        found == NULL ? table->attribution : found->attribution;

    if (attribution.override_count == 0) {
        attribution.overrides = table->attribution.overrides;
        attribution.override_count = table->attribution.override_count;
    }
    return attribution;
}

enum tide_err tide_limits_new(struct tide_limits **out)
{
    struct tide_limits *limits = tide_mem_new(sizeof(*limits));

    if (limits == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_rwlock_init(&limits->lock, NULL);
    *out = limits;
    return TIDE_OK;
}

static void content_deinit(struct content *content)
{
    for (struct compiled *c = content->compiled; c != NULL; c = c->next)
        tide_regex_free(c->regex);
    tide_arena_free(content->arena);
}

void tide_limits_free(struct tide_limits *limits)
{
    if (limits == NULL)
        return;
    pthread_rwlock_destroy(&limits->lock);
    content_deinit(&limits->content);
    tide_mem_free(limits);
}

/* ---- Copying ---- */

static enum tide_err compile(struct content *content, struct tide_blocked_query *query)
{
    struct compiled *c = tide_arena_new_array(content->arena, 1, sizeof(*c));
    enum tide_err err =
        c == NULL ? TIDE_ERR_NO_MEMORY : tide_regex_new_search(query->pattern, &c->regex, NULL);

    if (err != TIDE_OK)
        return err;
    query->regex = c->regex;
    c->next = content->compiled;
    content->compiled = c;
    return TIDE_OK;
}

static enum tide_err copy_blocked(struct content *content, struct tide_blocked_queries *blocked)
{
    struct tide_blocked_query *list =
        tide_arena_new_array(content->arena, blocked->count, sizeof(*list));
    enum tide_err err = list == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < blocked->count; i++) {
        list[i].is_regex = blocked->list[i].is_regex;
        list[i].pattern = tide_arena_copy(content->arena, blocked->list[i].pattern);
        if (list[i].pattern.ptr == NULL)
            err = TIDE_ERR_NO_MEMORY;
        else if (list[i].is_regex)
            err = compile(content, &list[i]);
    }
    blocked->list = list;
    return err;
}

/* Most tenants have the list of all others, which then is copied once. */
static bool is_common(const struct tide_blocked_queries *blocked,
                      const struct tide_limits_table *table)
{
    return blocked->list == table->blocked.list && blocked->count == table->blocked.count;
}

static enum tide_err copy(const struct tide_limits_table *table, struct content *out)
{
    struct tide_limits_override *tenants;
    enum tide_err err;

    *out = (struct content){.table = *table, .arena = tide_arena_new(0)};
    if (out->arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    tenants = tide_arena_new_array(out->arena, table->count + 1, sizeof(*tenants));
    out->table.dimensions = tide_arena_copy(out->arena, table->dimensions);
    if (tenants == NULL || out->table.dimensions.ptr == NULL ||
        !tide_cost_attribution_copy(&out->table.attribution, out->arena))
        return TIDE_ERR_NO_MEMORY;
    err = copy_blocked(out, &out->table.blocked);
    for (size_t i = 0; err == TIDE_OK && i < table->count; i++) {
        tenants[i] = table->tenants[i];
        tenants[i].tenant = tide_arena_copy(out->arena, table->tenants[i].tenant);
        tenants[i].dimensions = tide_arena_copy(out->arena, table->tenants[i].dimensions);
        if (tenants[i].tenant.ptr == NULL || tenants[i].dimensions.ptr == NULL ||
            !tide_cost_attribution_copy(&tenants[i].attribution, out->arena))
            err = TIDE_ERR_NO_MEMORY;
        else if (is_common(&tenants[i].blocked, table))
            tenants[i].blocked = out->table.blocked;
        else
            err = copy_blocked(out, &tenants[i].blocked);
    }
    out->table.tenants = tenants;
    return err;
}

enum tide_err tide_limits_set(struct tide_limits *limits, const struct tide_limits_table *table)
{
    struct content content, before;
    const enum tide_err err = copy(table, &content);

    if (err != TIDE_OK) {
        content_deinit(&content);
        return err;
    }
    pthread_rwlock_wrlock(&limits->lock);
    before = limits->content;
    limits->content = content;
    pthread_rwlock_unlock(&limits->lock);
    content_deinit(&before);
    return TIDE_OK;
}

/* ---- Lookups ---- */

struct tide_tenant_limits tide_limits_get(struct tide_limits *limits, struct tide_slice tenant)
{
    struct tide_tenant_limits found = {0};

    if (limits == NULL)
        return found;
    pthread_rwlock_rdlock(&limits->lock);
    found = *tide_limits_find(&limits->content.table, tenant);
    pthread_rwlock_unlock(&limits->lock);
    return found;
}

struct tide_slice tide_limits_dimensions(struct tide_limits *limits, struct tide_slice tenant,
                                         struct tide_arena *arena)
{
    const struct tide_limits_override *found;
    struct tide_slice dimensions;

    if (limits == NULL)
        return TIDE_SLICE("");
    pthread_rwlock_rdlock(&limits->lock);
    found = find(&limits->content.table, tenant);
    dimensions = tide_arena_copy(arena, found == NULL ? limits->content.table.dimensions
                                                      : found->dimensions);
    pthread_rwlock_unlock(&limits->lock);
    return dimensions;
}

void tide_limits_owner_label(struct tide_limits *limits, struct tide_slice tenant,
                             struct tide_buf *out)
{
    if (limits == NULL)
        return;
    pthread_rwlock_rdlock(&limits->lock);
    tide_buf_slice(out, tide_limits_attribution(&limits->content.table, tenant).label);
    pthread_rwlock_unlock(&limits->lock);
}

static const struct tide_blocked_queries *blocked_of(const struct tide_limits *limits,
                                                     struct tide_slice tenant)
{
    const struct tide_limits_override *found = find(&limits->content.table, tenant);

    return found == NULL ? &limits->content.table.blocked : &found->blocked;
}

bool tide_limits_has_blocked_queries(struct tide_limits *limits, struct tide_slice tenant)
{
    bool some;

    if (limits == NULL)
        return false;
    pthread_rwlock_rdlock(&limits->lock);
    some = blocked_of(limits, tenant)->count > 0;
    pthread_rwlock_unlock(&limits->lock);
    return some;
}

static bool matches(const struct tide_blocked_query *blocked, struct tide_slice query)
{
    return blocked->regex == NULL ? tide_slice_eq(blocked->pattern, query)
                                  : tide_regex_found(blocked->regex, query);
}

bool tide_limits_is_query_blocked(struct tide_limits *limits, struct tide_slice tenant,
                                  struct tide_slice query, struct tide_diag *diag)
{
    const struct tide_blocked_queries *blocked;
    bool found = false;

    pthread_rwlock_rdlock(&limits->lock);
    blocked = blocked_of(limits, tenant);
    for (size_t i = 0; !found && i < blocked->count; i++) {
        found = matches(&blocked->list[i], query);
        if (found)
            tide_diag_set(diag, "%.*s", TIDE_SLICE_ARGS(blocked->list[i].pattern));
    }
    pthread_rwlock_unlock(&limits->lock);
    return found;
}
