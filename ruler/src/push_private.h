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

/* A push for each shard of a tenant. */
struct tide__pushes {
    const struct tide_push_sink *sink;
    struct tide_slice tenant;
    struct tide_tenant_routing routing;
    struct tide_push_builder *builders; /* One for each shard of the routing. */
};

/* The caller calls tide__pushes_deinit(), also after an error. Errors: those of
 * tide_tenant_routing_init(). */
TIDE_CHECK_RESULT enum tide_err tide__pushes_init(struct tide__pushes *pushes,
                                                  const struct tide_push_sink *sink,
                                                  struct tide_slice tenant);
void tide__pushes_deinit(struct tide__pushes *pushes);
/* Returns the index of the builder for a series. */
static inline uint32_t tide__pushes_find(const struct tide__pushes *pushes,
                                         struct tide_hash128 identity)
{
    return tide_tenant_routing_find(&pushes->routing, tide_identity_key(identity));
}
/* Sends what the builders have, and waits for all responses.
 * Errors: those of pushes. Then some may be stored. TIDE_ERR_STALE_ROUTING means that there is a
 *         newer routing, with which the caller must make the pushes again. */
TIDE_CHECK_RESULT enum tide_err tide__pushes_send(struct tide__pushes *pushes,
                                                  tide_push_applied take, void *context);

/* Stores the metadata of metrics, each in the shard of its name, and waits for the responses.
 * Errors: those of pushes. */
TIDE_CHECK_RESULT enum tide_err tide__push_metadata(const struct tide__appender *store,
                                                    struct tide_slice tenant,
                                                    const struct tide_metadata *const *list,
                                                    size_t count);

/* Sends an encoded push of any signal, whose bytes it takes over, to the shard of a key, and waits
 * for the response. Errors: those of pushes. */
TIDE_CHECK_RESULT enum tide_err tide__push_one(const struct tide_push_sink *sink,
                                               struct tide_slice tenant, uint32_t key,
                                               struct tide_buf *bytes);

#endif
