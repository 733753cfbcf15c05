/* The quota worker: sends the demand of this node's shards, and rebalances if it leads shard 0. */
#include "quota_private.h"

static enum tide_err send_demand(struct tide_ingester *ingester, const struct tide_quotas *demand,
                                 struct tide_arena *arena)
{
    const struct replicas *replicas = ingester->replicas;
    const uint32_t node = tide__quotas_leader(ingester, 0);
    struct tide_diag diag = {{0}};
    struct tide_quotas nothing;

    if (node == 0)
        return TIDE_ERR_UNAVAILABLE;
    return replicas == NULL ? tide_ingester_quotas_demand(ingester, demand)
                            : replicas->cluster.quotas(replicas->cluster.context, node, true,
                                                       demand, arena, &nothing, &diag);
}

/* Requests quota for the shards of this node, and rebalances if this node leads shard 0. */
static int64_t turn(void *context)
{
    struct tide_ingester *ingester = context;
    const int64_t needs_ms = tide__quota_demand_send(ingester, send_demand);
    const int64_t rounds_ms = tide__quota_rounds_turn(ingester);

    return needs_ms < rounds_ms ? needs_ms : rounds_ms;
}

enum tide_err tide__quotas_start(struct tide_ingester *ingester)
{
    enum tide_err err = tide__quota_demand_new(&ingester->quota_demand);

    if (err == TIDE_OK)
        ingester->limits_changed = tide__quota_demand_reset;
    if (err == TIDE_OK)
        err = tide__quota_rounds_new(&ingester->quota_rounds);
    return err == TIDE_OK ? tide_worker_new(turn, ingester, 1, &ingester->quota_worker) : err;
}

void tide__quotas_stop(struct tide_ingester *ingester)
{
    tide_worker_stop(ingester->quota_worker);
}

void tide__quotas_free(struct tide_ingester *ingester)
{
    tide_worker_free(ingester->quota_worker);
    tide__quota_rounds_free(ingester->quota_rounds);
    tide__quota_demand_free(ingester->quota_demand);
}
