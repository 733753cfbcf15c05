/* The state of quota/, and what its files call of each other. No other folder includes this. */
#ifndef TIDE_INGESTER_QUOTA_QUOTA_STATE_PRIVATE_H
#define TIDE_INGESTER_QUOTA_QUOTA_STATE_PRIVATE_H

#include "quota_private.h"

struct quota_state {
    struct quota_demand *demand;
    struct quota_rounds *rounds;
    struct tide_worker *worker;
};

/* ---- increase_requests.c ---- */

TIDE_CHECK_RESULT enum tide_err tide__quota_demand_new(struct quota_demand **out);
void tide__quota_demand_free(struct quota_demand *needs); /* NULL is allowed. */
/* Records the response of the node that rebalances the quotas. */
void tide__quota_granted(struct tide_ingester *ingester, uint32_t shard, const Store__Quota *quota);
/* Forgets all such responses for a shard, because its limits have changed. */
void tide__quota_demand_reset(struct tide_ingester *ingester, uint32_t shard);
/* Sends demand to the node that rebalances. */
typedef enum tide_err (*tide__demand_sender)(struct tide_ingester *ingester,
                                             const struct tide_quotas *demand,
                                             struct tide_arena *arena);
/* Sends the demand that is due. Returns when to call it again. For the worker. */
int64_t tide__quota_demand_send(struct tide_ingester *ingester, tide__demand_sender send);

/* ---- rebalance.c ---- */

TIDE_CHECK_RESULT enum tide_err tide__quota_rounds_new(struct quota_rounds **out);
void tide__quota_rounds_free(struct quota_rounds *rounds); /* NULL is allowed. */
/* Rebalances the limits for which shards need more quota. Returns when to call it again. For the
 * worker. */
int64_t tide__quota_rounds_turn(struct tide_ingester *ingester);

/* ---- rpc.c ---- */

/* Calls tide_ingester_quotas_update() on a node. */
TIDE_CHECK_RESULT enum tide_err tide__quotas_call(struct tide_ingester *ingester, uint32_t node,
                                                  const struct tide_quotas *request,
                                                  struct tide_arena *arena,
                                                  struct tide_quotas *answer);

#endif
