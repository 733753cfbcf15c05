/* All that one tenant has in the memory of one shard: what the ingester knows as a head. */
#include "ingest_private.h"

#include "tide/base/mem.h"

struct tide_head_options tide__ingest_head_options(const struct ingest *ingest)
{
    struct tide_head_options options = tide_head_options_default;

    options.series_max = UINT32_MAX; /* Each push with new series sets the limit. */
    options.chunk_file = ingest->chunk_file;
    return options;
}

struct tenant *tide__tenant_alloc(const struct tide_head_owner *owner)
{
    struct tenant *tenant = tide_mem_new(sizeof(*tenant));

    if (tenant == NULL)
        return NULL;
    tenant->ingest = owner->context;
    tenant->name = owner->tenant;
    tenant->ref_base = owner->ref_base;
    tenant->tables[TABLE_HA].type = &tide__ha_series_type;
    tenant->tables[TABLE_DELTAS].type = &tide__deltas_type;
    tenant->tables[TABLE_IDLE].type = &tide__idle_type;
    return tenant;
}

enum tide_err tide__tenant_new(const struct tide_head_owner *owner, void **out)
{
    const struct tide_head_options options = tide__ingest_head_options(owner->context);
    struct tenant *tenant = tide__tenant_alloc(owner);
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
    for (size_t i = 0; i < TENANT_TABLES; i++)
        tide__series_table_deinit(&tenant->tables[i]);
    tide_mem_free(tenant);
}

enum tide_err tide__tenant_exemplars(struct tenant *tenant, struct tide_exemplars **out)
{
    const struct ingest *ingest = tenant->ingest;
    enum tide_err err = TIDE_OK;

    *out = atomic_load(&tenant->exemplars);
    if (*out == NULL)
        err = tide_exemplars_new(
            ingest->exemplars_max / tide_ingester_shard_count(ingest->ingester) + 1, out);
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

/* ---- Splitting ---- */

/* Replaces the exemplars by those of the series with one of these keys. */
static enum tide_err keep_exemplars(struct tenant *tenant, struct tide_key_range keys)
{
    struct tide_exemplars *all = atomic_exchange(&tenant->exemplars, NULL), *kept;
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_series_exemplars *found = NULL;
    size_t count = 0;
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY
                                      : tide_exemplars_collect(all, NULL, 0, INT64_MIN, INT64_MAX,
                                                               NULL, arena, &found, &count);

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        const uint32_t key = (uint32_t)(tide_labels_identity(tenant->name, found[i].series,
                                                             tenant->ingest->identity_seed)
                                            .hi >>
                                        32);

        if (key < keys.first || key > keys.last)
            continue;
        err = tide__tenant_exemplars(tenant, &kept);
        for (size_t k = 0; err == TIDE_OK && k < found[i].count; k++)
            err = tide_exemplars_add(kept, found[i].series, &found[i].exemplars[k]);
    }
    tide_arena_free(arena);
    tide_exemplars_free(all);
    return err;
}

/* Both halves keep the metadata, since it belongs to no series. */
enum tide_err tide__tenant_split(void *head, uint32_t key, bool upper)
{
    struct tenant *tenant = head;
    const struct tide_key_range high = {key, UINT32_MAX};
    const struct tide_key_range low =
        key == 0 ? (struct tide_key_range){1, 0} : (struct tide_key_range){0, key - 1};
    const struct tide_tombstone all = {
        .tenant = tenant->name, .min_ms = INT64_MIN, .max_ms = INT64_MAX};
    const enum tide_err err = tide__delete_step(
        tenant,
        &(struct tide_deletion){.tombstone = &all, .items = true, .keys = upper ? low : high});

    return err == TIDE_OK ? keep_exemplars(tenant, upper ? high : low) : err;
}
