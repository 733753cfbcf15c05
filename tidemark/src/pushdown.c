#include "pushdown.h"

#include "memory.h"
#include "process.h"
#include "tide/base/mem.h"
#include "tide/model/tenant_federation.h"
#include "tide/promql/pushdown.h"

struct evaluator {
    struct tide_tier *tier;
    struct tide_source samples; /* The samples of one tenant. */
    struct tide_source tenants;
    struct tide_engine *engine;
    struct tide_parts *parts;
};

enum tide_err evaluator_open(const struct config *config, struct common *common,
                             const struct tide_source *heads, struct evaluator **out)
{
    const struct tide_engine_options engine = {.threads = config->query_threads,
                                               .cache_bytes_max = config->query_cache_bytes_max};
    struct tide_tier_options tier = process_tier_options(config, common);
    struct tide_parts_options parts = {.others = heads};
    struct evaluator *evaluator = tide_mem_new(sizeof(*evaluator));
    enum tide_err err;

    if (evaluator == NULL)
        return TIDE_ERR_NO_MEMORY;
    tier.recent = heads; /* Its sets know the order of series, so the tier needs no seed. */
    err = tide_tier_new(&tier, &evaluator->tier);
    if (err == TIDE_OK)
        err = tide_engine_new(&engine, &evaluator->engine);
    if (err == TIDE_OK) {
        memory_relief_add(process_forget_results, evaluator->engine);
        evaluator->samples = tide_tier_source(evaluator->tier);
        parts.engine = evaluator->engine;
        evaluator->tenants = tide_tenants_source(&evaluator->samples);
        parts.samples = &evaluator->tenants;
        err = tide_parts_new(&parts, &evaluator->parts);
    }
    if (err != TIDE_OK) {
        evaluator_close(evaluator);
        return err;
    }
    *out = evaluator;
    return TIDE_OK;
}

void evaluator_close(struct evaluator *evaluator)
{
    if (evaluator == NULL)
        return;
    tide_parts_free(evaluator->parts);
    memory_relief_remove(evaluator->engine);
    tide_engine_free(evaluator->engine);
    tide_tier_free(evaluator->tier);
    tide_mem_free(evaluator);
}

const struct tide_source *evaluator_source(const struct evaluator *evaluator)
{
    return tide_parts_source(evaluator->parts);
}
