/* The quota worker: sends the demand of this node's shards, and rebalances for the demand that it
 * gets. */
#include "quota_state_private.h"

#include "tide/base/mem.h"

/* Sends demand to the leader of the first shard that has one. If that node fails, this one
 * rebalances: concurrent rounds are safe, and only have to be repeated more often. */
static enum tide_err send_demand(struct tide_ingester *ingester, const struct tide_quotas *demand,
                                 struct tide_arena *arena)
{
    const struct tide_ingester_cluster *cluster = &ingester->cluster;
    struct tide_diag diag = {{0}};
    struct tide_quotas nothing;
    uint32_t node = 0;

    for (uint32_t s = 0; ingester->replicas != NULL && node == 0 && s < ingester->shard_count; s++)
        node = tide__quotas_leader(ingester, s);
    if (node != 0 &&
        cluster->quotas(cluster->context, node, true, demand, arena, &nothing, &diag) == TIDE_OK)
        return TIDE_OK;
    return tide_ingester_quotas_demand(ingester, demand);
}

/* Requests quota for the shards of this node, and rebalances. */
static int64_t turn(void *context)
{
    struct tide_ingester *ingester = context;
    const int64_t needs_ms = tide__quota_demand_send(ingester, send_demand);
    const int64_t rounds_ms = tide__quota_rounds_turn(ingester);

    return needs_ms < rounds_ms ? needs_ms : rounds_ms;
}

enum tide_err tide__quotas_start(struct tide_ingester *ingester)
{
    enum tide_err err;

    ingester->quota = tide_mem_new(sizeof(*ingester->quota));
    if (ingester->quota == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide__quota_demand_new(&ingester->quota->demand);
    if (err == TIDE_OK)
        ingester->listeners.limits_changed = tide__quota_demand_reset;
    if (err == TIDE_OK)
        err = tide__quota_rounds_new(&ingester->quota->rounds);
    return err == TIDE_OK ? tide_worker_new(turn, ingester, 1, &ingester->quota->worker) : err;
}

void tide__quotas_stop(struct tide_ingester *ingester)
{
    if (ingester->quota != NULL)
        tide_worker_stop(ingester->quota->worker);
}

void tide__quotas_free(struct tide_ingester *ingester)
{
    if (ingester->quota == NULL)
        return;
    tide_worker_free(ingester->quota->worker);
    tide__quota_rounds_free(ingester->quota->rounds);
    tide__quota_demand_free(ingester->quota->demand);
    tide_mem_free(ingester->quota);
}
