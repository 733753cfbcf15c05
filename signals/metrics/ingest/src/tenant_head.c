/* All that one tenant has in the memory of one shard: what the ingester knows as a head. */
#include "ingest_private.h"

#include "tide/base/mem.h"

struct tenant *tide__tenant_alloc(const struct tide_head_spec *spec)
{
    struct tenant *tenant = tide_mem_new(sizeof(*tenant));

    if (tenant == NULL)
        return NULL;
    tenant->ingest = spec->context;
    tenant->name = spec->tenant;
    tenant->ref_base = spec->ref_base;
    tenant->keys = spec->keys;
    tenant->tables[TABLE_HA].type = &tide__ha_series_type;
    tenant->tables[TABLE_DELTAS].type = &tide__deltas_type;
    tenant->tables[TABLE_IDLE].type = &tide__idle_type;
    tenant->tables[TABLE_EXEMPT].type = &tide__exempt_type;
    tenant->tables[TABLE_DEFERRED].type = &tide__deferred_type;
    pthread_mutex_init(&tenant->exempt.lock, NULL);
    pthread_mutex_init(&tenant->known.lock, NULL);
    return tenant;
}

enum tide_err tide__tenant_new(const struct tide_head_spec *spec, void **out)
{
    const struct tide_head_options options = tide__ingest_head_options(spec->context);
    struct tenant *tenant = tide__tenant_alloc(spec);
    const enum tide_err err =
        tenant == NULL ? TIDE_ERR_NO_MEMORY : tide_head_new(&options, &tenant->head);

    if (err == TIDE_OK)
        *out = tenant;
    else
        tide_mem_free(tenant);
    return err;
}

void tide__tenant_free(void *head)
{
    struct tenant *tenant = head;

    tide_head_free(tenant->head);
    tide_exemplars_free(atomic_load(&tenant->exemplars));
    tide_metadata_table_free(atomic_load(&tenant->metadata));
    tide__deferred_unref(tenant->deferred);
    tide_mem_free(tenant->vacuum);
    for (size_t i = 0; i < TENANT_TABLES; i++)
        tide__series_table_deinit(&tenant->tables[i]);
    tide_sparse_deinit(&tenant->owner_slots);
    tide_map_clear(&tenant->evicted, tide_mem_free);
    tide_map_clear(&tenant->exempt.metrics, tide_mem_free);
    pthread_mutex_destroy(&tenant->exempt.lock);
    pthread_mutex_destroy(&tenant->known.lock);
    tide_mem_free(tenant);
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

/* ---- Splitting ---- */

static bool owns_series(void *context, struct tide_labels series)
{
    const struct tenant *tenant = context;
    struct tide_hash128 identity;

    (void)tide__exemplars_take_replica(&series);
    identity = tide_labels_identity(tenant->name, series, tenant->ingest->identity_seed);
    return tide_keys_have(tenant->keys, tide_identity_key(identity));
}

/* Removes the series of other shards, also those without samples, so that their references are
 * rejected. HA deduplication, sums of deltas and idle series go with them. */
static enum tide_err keep_series(struct tenant *tenant)
{
    struct tide_buf others = {0}; /* uint32_t */
    enum tide_err err;

    for (uint32_t ref = 0; tide_head_next(tenant->head, &ref); ref++)
        if (!tide_keys_have(tenant->keys, tide_head_order_key(tenant->head, ref)))
            tide_buf_add(&others, &ref, sizeof(ref));
    err = tide_buf_ok(&others);
    if (err == TIDE_OK)
        err = tide__tenant_remove(tenant, (const uint32_t *)(const void *)others.ptr,
                                  others.len / sizeof(uint32_t));
    tide_buf_deinit(&others);
    /* A restricted snapshot has left out series, but not their items in the tables. */
    tide__tenant_prune(tenant);
    return err == TIDE_OK ? tide_head_repack(tenant->head) : err;
}

static enum tide_err keep_exemplars(struct tenant *tenant)
{
    struct tide_exemplars *all = atomic_exchange(&tenant->exemplars, NULL), *kept;
    enum tide_err err = all == NULL ? TIDE_OK : tide__tenant_exemplars(tenant, &kept);

    if (all != NULL && err == TIDE_OK)
        err = tide_exemplars_copy(all, owns_series, tenant, kept);
    tide_exemplars_free(all);
    return err;
}

static bool owns_metadata(void *context, struct tide_slice metric)
{
    const struct tenant *tenant = context;

    return tide_keys_have(tenant->keys, tide__metadata_key(tenant->ingest, tenant->name, metric));
}

enum tide_err tide__tenant_split(void *head, uint32_t key, bool upper)
{
    struct tenant *tenant = head;
    const struct tide_key_range low =
        key == 0 ? TIDE_KEYS_NONE : (struct tide_key_range){0, key - 1};
    enum tide_err err;

    tenant->keys =
        tide_keys_intersect(tenant->keys, upper ? (struct tide_key_range){key, UINT32_MAX} : low);
    tide__unseal(tenant); /* A split ends a flush. */
    tide_metadata_table_filter(atomic_load(&tenant->metadata), owns_metadata, tenant);
    tide__evicted_split(tenant, upper ? low : (struct tide_key_range){key, UINT32_MAX});
    err = keep_series(tenant);
    return err == TIDE_OK ? keep_exemplars(tenant) : err;
}
