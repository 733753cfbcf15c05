/* What the handlers in tide/shardrpc/request_table.h get, and those that have files of their own.
 */
#ifndef TIDE_INGESTER_SERVICE_SHARD_REQUESTS_PRIVATE_H
#define TIDE_INGESTER_SERVICE_SHARD_REQUESTS_PRIVATE_H

#include "service_private.h"

#include "tide/ingester/shard_service.h"

#include "shard.pb-c.h"

/* What only a process with the RPC service has. */
struct rpc_state {
    const struct tide_shard_compactor *compactor; /* NULL while the process starts. */
    struct tide__usage_totals *usages;
};

/* A request that is being executed. Its handler checks the fields of the request that it needs,
 * fills the response, and explains an error in diag. It may block. Threads: several handlers run at
 * a time, also for one shard. */
struct request_call {
    struct tide_ingester *ingester;
    const struct rpc_state *rpc;   /* It may be NULL unless the request is RPC_ONLY. */
    const Shard__Request *request; /* Its shard may not exist, or not be on this node. */
    Shard__Response *response;
    /* The response may borrow from these two, which begin empty and are freed when it is encoded.
     */
    struct tide_arena *arena;
    struct tide_buf bytes;
    struct tide_diag *diag;
};

/* Executes a request, and appends the encoded response. rpc is NULL in a process without a cluster.
 * Errors with diag: TIDE_ERR_UNSUPPORTED for an unknown request; those of its handler. */
TIDE_CHECK_RESULT enum tide_err tide__request_execute(struct tide_ingester *ingester,
                                                      const struct rpc_state *rpc,
                                                      const Shard__Request *request,
                                                      struct tide_buf *response,
                                                      struct tide_diag *diag);

/* idle_check.c. It does not wait. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__handle_check_idle(struct request_call *call);
/* owner_report.c. Errors: those of tide_ingester_pin() and of the Raft log; TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__handle_owner_usage(struct request_call *call);
TIDE_CHECK_RESULT enum tide_err tide__handle_owner_changes(struct request_call *call);
/* usage_totals.c. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__handle_usage(struct request_call *call);

#endif
