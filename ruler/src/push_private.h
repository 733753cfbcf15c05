/* Sends results of rules to the shards. */
#ifndef TIDE_RULER_PUSH_PRIVATE_H
#define TIDE_RULER_PUSH_PRIVATE_H

#include "tide/model/push.h"
#include "tide/signal/push_group.h"
#include "tide/signal/tenant_routing.h"

/* The store to which rules write. */
struct tide__appender {
    const struct tide_push_sink *sink;
    uint64_t identity_seed;
};

/* Gets the shards of a tenant. Errors: those of tide_tenant_routing_init(). */
TIDE_CHECK_RESULT enum tide_err tide__push_routing(const struct tide_push_sink *sink,
                                                   struct tide_slice tenant,
                                                   struct tide_tenant_routing *out);

/* Sends what the builders have, one for each shard of the routing, and waits for all responses.
 * late    The results replace earlier ones, and rules that have missed them are evaluated again.
 * Errors: those of pushes. Then some may be stored. TIDE_ERR_STALE_ROUTING means that there is a
 *         newer routing, with which the caller must make the pushes again. */
TIDE_CHECK_RESULT enum tide_err tide__push_all(const struct tide__appender *store,
                                               struct tide_slice tenant,
                                               const struct tide_tenant_routing *routing, bool late,
                                               struct tide_push_builder *builders,
                                               tide_push_applied take, void *context);

/* Sends an encoded push of any signal, whose bytes it takes over, to the shard of a key, and waits
 * for the response. Errors: those of pushes. */
TIDE_CHECK_RESULT enum tide_err tide__push_one(const struct tide_push_sink *sink,
                                               struct tide_slice tenant, uint32_t key,
                                               struct tide_buf *bytes);

/* Returns whether the store may accept a sample later that it rejects for this reason: new series
 * sometimes have to wait. */
static inline bool tide__push_error_is_transient(enum tide_err why)
{
    return why == TIDE_ERR_MEMORY_SHORT || why == TIDE_ERR_SERIES_SCARCE;
}

#endif
