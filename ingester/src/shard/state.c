#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

/* ---- Life ---- */

/* Implements blocks.changed. A tenant has no head before its first push, but it may have blocks
 * from a backup. Then the results of all tenants count as old. */
static void blocks_changed(void *context, struct tide_slice tenant, int64_t min_ms, int64_t max_ms)
{
    struct shard_state *state = context;
    const struct tenant *here = tide__state_tenant(state, tenant);

    if (here != NULL)
        tide_head_mark_changed(here->head, min_ms, max_ms);
    else
        atomic_store_explicit(&state->moment, tide_epoch_current(), memory_order_relaxed);
}

enum tide_err tide__state_new(const struct tide_ingester *ingester, struct shard_state **out)
{
    struct shard_state *state = tide_mem_new(sizeof(*state));

    if (state == NULL)
        return TIDE_ERR_NO_MEMORY;
    atomic_init(&state->refs, 1);
    state->exemplars_max = ingester->options.exemplars_max / ingester->shard_count + 1;
    state->chunk_file = ingester->chunk_file;
    /* These rules apply until the log has others. */
    state->rules = (struct shard_rules){.tenants_max = TIDE__TENANTS_MAX_NONE,
                                        .series_max = tide_head_options_default.series_max};
    state->time = TIDE__TIME_NONE;
    atomic_init(&state->now_ms, INT64_MIN);
    atomic_init(&state->moment, tide_epoch_current());
    state->blocks.changed = blocks_changed;
    state->blocks.changed_context = state;
    state->standing_ms = INT64_MIN;
    state->truncated_ms = INT64_MIN;
    atomic_init(&state->published_ms, INT64_MIN);
    atomic_init(&state->full_before_ms, INT64_MIN);
    pthread_rwlock_init(&state->tenants_lock, NULL);
    *out = state;
    return TIDE_OK;
}

struct tenant *tide__tenant_ref(struct tenant *tenant)
{
    /* Relaxed: the caller has a reference already, or holds the lock of the list. */
    atomic_fetch_add_explicit(&tenant->refs, 1, memory_order_relaxed);
    return tenant;
}

void tide__tenant_unref(struct tenant *tenant)
{
    /* acq_rel: the thread that drops the last reference sees what all others wrote. */
    if (tenant == NULL || atomic_fetch_sub_explicit(&tenant->refs, 1, memory_order_acq_rel) > 1)
        return;
    tide_head_free(tenant->head);
    tide_exemplars_free(atomic_load(&tenant->exemplars));
    tide_metadata_table_free(atomic_load(&tenant->metadata));
    tide__deferred_unref(tenant->deferred);
    for (size_t i = 0; i < TENANT_TABLES; i++)
        tide__series_table_deinit(&tenant->tables[i]);
    tide_mem_free(tenant);
}

struct shard_state *tide__state_ref(struct shard_state *state)
{
    /* Relaxed: the caller has a reference already, or holds the lock of the pointer. */
    atomic_fetch_add_explicit(&state->refs, 1, memory_order_relaxed);
    return state;
}

void tide__state_unref(struct shard_state *state)
{
    uint_fast32_t before;

    if (state == NULL)
        return;
    /* acq_rel: the thread that drops the last reference sees what all others wrote. */
    before = atomic_fetch_sub_explicit(&state->refs, 1, memory_order_acq_rel);
    TIDE_ASSERT(before > 0);
    if (before > 1)
        return;
    for (size_t i = 0; i < TENANT_BUCKETS; i++) {
        while (state->tenants[i] != NULL) {
            struct tenant *tenant = state->tenants[i];

            state->tenants[i] = tenant->next;
            tide__tenant_unref(tenant);
        }
    }
    tide__catalog_deinit(&state->blocks);
    tide__kv_deinit(&state->documents);
    tide__quotas_deinit(&state->quotas);
    tide__shard_settings_deinit(&state->rules);
    tide__shard_settings_deinit(&state->grace.previous);
    pthread_rwlock_destroy(&state->tenants_lock);
    tide_mem_free(state);
}

/* ---- Tenants ---- */

struct tide_head_options tide__state_head_options(const struct shard_state *state)
{
    struct tide_head_options options = tide_head_options_default;

    options.series_max = state->rules.series_max;
    options.chunk_file = state->chunk_file;
    return options;
}

static size_t bucket_of(struct tide_slice name)
{
    return tide_hash64(name, 0) % TENANT_BUCKETS;
}

struct tenant *tide__state_tenant(struct shard_state *state, struct tide_slice name)
{
    struct tenant *tenant = state->tenants[bucket_of(name)];

    while (tenant != NULL && !tide_slice_eq(tenant->name, name))
        tenant = tenant->next;
    return tenant;
}

struct tenant *tide__state_tenant_use(struct shard_state *state, struct tide_slice name)
{
    struct tenant *tenant;

    pthread_rwlock_rdlock(&state->tenants_lock);
    tenant = tide__state_tenant(state, name);
    if (tenant != NULL)
        tide__tenant_ref(tenant);
    pthread_rwlock_unlock(&state->tenants_lock);
    return tenant;
}

enum tide_err tide__state_tenant_add(struct shard_state *state, struct tide_slice name,
                                     struct tide_head *head, struct tenant **out)
{
    const struct tide_head_options head_options = tide__state_head_options(state);
    const size_t bucket = bucket_of(name);
    struct tenant *tenant;
    enum tide_err err = TIDE_OK;

    tenant = tide_mem_new(sizeof(*tenant) + name.len);
    if (tenant == NULL)
        return TIDE_ERR_NO_MEMORY;
    atomic_init(&tenant->refs, 1);
    tenant->tables[TABLE_MERGED].type = &tide__ha_series_type;
    tenant->tables[TABLE_DELTAS].type = &tide__deltas_type;
    tenant->tables[TABLE_IDLE].type = &tide__idle_type;
    tenant->ref_base = state->ref_bases[bucket];
    memcpy(tenant + 1, name.ptr, name.len);
    tenant->name = (struct tide_slice){(const uint8_t *)(tenant + 1), name.len};
    if (head == NULL)
        err = tide_head_new(&head_options, &tenant->head);
    if (err != TIDE_OK) {
        tide__tenant_unref(tenant);
        return err;
    }
    if (head != NULL)
        tenant->head = head;
    pthread_rwlock_wrlock(&state->tenants_lock);
    tenant->next = state->tenants[bucket];
    state->tenants[bucket] = tenant;
    state->tenant_count++;
    pthread_rwlock_unlock(&state->tenants_lock);
    *out = tenant;
    return TIDE_OK;
}

enum tide_err tide__tenant_exemplars(const struct shard_state *state, struct tenant *tenant,
                                     struct tide_exemplars **out)
{
    enum tide_err err = TIDE_OK;

    *out = atomic_load(&tenant->exemplars);
    if (*out == NULL)
        err = tide_exemplars_new(state->exemplars_max, out);
    if (err == TIDE_OK)
        atomic_store(&tenant->exemplars, *out);
    return err;
}

enum tide_err tide__tenant_metadata(struct tenant *tenant, struct tide_metadata_table **out)
{
    enum tide_err err = TIDE_OK;

    *out = atomic_load(&tenant->metadata);
    if (*out == NULL)
        err = tide_metadata_table_new(out);
    if (err == TIDE_OK)
        atomic_store(&tenant->metadata, *out);
    return err;
}

/* ---- Tenants that have nothing left ---- */

static void see_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    (void)context;
    (void)tombstone;
}

struct in_blocks {
    struct shard_state *state;
    struct tenant *last; /* Blocks of a tenant follow each other. */
};

static void mark_in_blocks(void *context, const struct tide_block_entry *block)
{
    struct in_blocks *in = context;

    if (in->last == NULL || !tide_slice_eq(in->last->name, block->tenant))
        in->last = tide__state_tenant(in->state, block->tenant);
    if (in->last != NULL)
        in->last->in_blocks = true;
}

/* The metadata of a metric is kept by one shard, whose samples of the tenant may all be elsewhere.
 * So it stays, unless places are short. */
static bool is_gone(const struct tenant *tenant, bool short_of_places)
{
    return !tenant->in_blocks && tenant->deferred == NULL &&
           tide_head_series_count(tenant->head) == 0 &&
           tide_exemplars_count(atomic_load(&tenant->exemplars)) == 0 &&
           (short_of_places || tide_metadata_table_count(atomic_load(&tenant->metadata)) == 0) &&
           tide_head_ref_count(tenant->head) <= TIDE__REF_BASE_MAX - tenant->ref_base;
}

void tide__state_prune(struct shard_state *state)
{
    struct in_blocks in = {.state = state};
    const struct tide_catalog_sink sink = {&in, mark_in_blocks, see_tombstone};
    const bool short_of_places = state->tenant_count > state->rules.tenants_max / 2;

    for (size_t i = 0; i < TENANT_BUCKETS; i++)
        for (struct tenant *tenant = state->tenants[i]; tenant != NULL; tenant = tenant->next)
            tenant->in_blocks = false;
    tide__catalog_list(&state->blocks, (struct tide_slice){NULL, 0}, INT64_MIN, INT64_MAX, &sink);
    for (size_t i = 0; i < TENANT_BUCKETS; i++) {
        for (struct tenant **link = &state->tenants[i]; *link != NULL;) {
            struct tenant *tenant = *link;
            uint32_t used;

            if (!is_gone(tenant, short_of_places)) {
                link = &tenant->next;
                continue;
            }
            used = tenant->ref_base + tide_head_ref_count(tenant->head);
            if (used > state->ref_bases[i])
                state->ref_bases[i] = used;
            pthread_rwlock_wrlock(&state->tenants_lock);
            *link = tenant->next;
            state->tenant_count--;
            atomic_store_explicit(&state->moment, tide_epoch_current(), memory_order_relaxed);
            pthread_rwlock_unlock(&state->tenants_lock);
            tide__tenant_unref(tenant);
        }
    }
}
