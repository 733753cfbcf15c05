/* Calls by which the nodes of a cluster divide limits of series among the shards. The process that
 * divides makes them; src/quota/quota_private.h explains how. */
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

/* Takes or gives quotas in the shards of request that this node leads, and waits for it. answer
 * gets what these shards have then, in memory of arena; others are left out. Errors with diag:
 * TIDE_ERR_NO_MEMORY; those of the log. */
TIDE_CHECK_RESULT enum tide_err tide_ingester_quotas_update(struct tide_ingester *ingester,
                                                            const struct tide_quotas *request,
                                                            struct tide_arena *arena,
                                                            struct tide_quotas *answer,
                                                            struct tide_diag *diag);
/* Notes that shards need more than their quotas. Only for the node that leads shard 0. Errors:
 * TIDE_ERR_NOT_LEADER, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_ingester_quotas_demand(struct tide_ingester *ingester,
                                                            const struct tide_quotas *request);

#endif
