/* The calls by which the nodes of a cluster divide series limits into quotas for the shards.
 * src/quota/quota_private.h has the protocol. */
#ifndef TIDE_INGESTER_QUOTAS_H
#define TIDE_INGESTER_QUOTAS_H

#include "tide/base/slice.h"

struct Store__Quotas; /* proto/store.proto */
struct tide_arena;
struct tide_ingester;

struct tide_quotas {
    struct Store__Quotas **list; /* One for each shard. */
    size_t count;
};

/* Lowers or raises the quotas of the requested shards that this node leads, and waits for it. The
 * response has their resulting quotas, allocated in arena; other shards are omitted. Errors with
 * diag: TIDE_ERR_NO_MEMORY; those of the Raft log. */
TIDE_CHECK_RESULT enum tide_err tide_ingester_quotas_update(struct tide_ingester *ingester,
                                                            const struct tide_quotas *request,
                                                            struct tide_arena *arena,
                                                            struct tide_quotas *answer,
                                                            struct tide_diag *diag);
/* Reports that shards need larger quotas. This node then rebalances them. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_ingester_quotas_demand(struct tide_ingester *ingester,
                                                            const struct tide_quotas *request);

#endif
