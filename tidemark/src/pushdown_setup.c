#include "pushdown_setup.h"

#include "process.h"
#include "tide/base/mem.h"
#include "tide/model/tenant_federation.h"
#include "tide/promql/pushdown.h"

struct pushdown {
    struct tide_storage *storage;
    struct tide_source samples; /* The samples of one tenant. */
    struct tide_source tenants;
    struct tide_engine *engine;
    struct tide_pushdown *parts;
};

enum tide_err pushdown_open(const struct tide_config *config,
                            struct cluster_settings *cluster_settings,
                            const struct tide_source *heads, struct pushdown **out)
{
    const struct tide_engine_options engine = {.threads = config->query_threads,
                                               .cache_bytes_max = config->query_cache_bytes_max};
    struct tide_storage_options storage = process_source_options(config, cluster_settings);
    struct tide_pushdown_options parts = {.others = heads};
    struct pushdown *pushdown = tide_mem_new(sizeof(*pushdown));
    enum tide_err err;

    if (pushdown == NULL)
        return TIDE_ERR_NO_MEMORY;
    storage.recent = heads;
    err = tide_storage_new(&storage, &pushdown->storage);
    if (err == TIDE_OK)
        err = tide_engine_new(&engine, &pushdown->engine);
    if (err == TIDE_OK) {
        pushdown->samples = tide_storage_source(pushdown->storage);
        parts.engine = pushdown->engine;
        pushdown->tenants = tide_tenant_federation_source(&pushdown->samples);
        parts.samples = &pushdown->tenants;
        err = tide_pushdown_new(&parts, &pushdown->parts);
    }
    if (err != TIDE_OK) {
        pushdown_close(pushdown);
        return err;
    }
    *out = pushdown;
    return TIDE_OK;
}

void pushdown_identity_seed_set(struct pushdown *pushdown, uint64_t identity_seed)
{
    tide_storage_identity_seed_set(pushdown->storage, identity_seed);
}

void pushdown_close(struct pushdown *pushdown)
{
    if (pushdown == NULL)
        return;
    tide_pushdown_free(pushdown->parts);
    tide_engine_free(pushdown->engine);
    tide_storage_free(pushdown->storage);
    tide_mem_free(pushdown);
}

const struct tide_source *pushdown_source(const struct pushdown *pushdown)
{
    return tide_pushdown_source(pushdown->parts);
}

struct tide_engine *pushdown_engine(const struct pushdown *pushdown)
{
    return pushdown->engine;
}
