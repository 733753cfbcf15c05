/* The shards of one tenant in one version of the routing (routing.h). With it, the cost of a write
 * or a query follows the number of the tenant's shards, and not that of all shards.
 *
 * Threads: any number may read one. */
#ifndef TIDE_SIGNAL_TENANT_ROUTING_H
#define TIDE_SIGNAL_TENANT_ROUTING_H

#include "tide/signal/routing.h"

struct tide_tenant_shard {
    uint32_t shard;
    struct tide_key_range keys; /* The tenant's keys in the shard. Not empty. */
};

struct tide_tenant_routing {
    struct tide_tenant_shard *shards; /* In the order of their keys. They cover all keys. */
    uint32_t count;
    uint32_t version; /* The shard_count of the routing. */
};

/* *out is set in any case, and may be deinitialised. Errors: TIDE_ERR_UNAVAILABLE, the routing is
 * not known yet; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_tenant_routing_init(struct tide_routing routing,
                                                         struct tide_slice tenant,
                                                         struct tide_tenant_routing *out);
void tide_tenant_routing_deinit(struct tide_tenant_routing *routing);
/* Returns the index in `shards` of the shard that owns a key. */
uint32_t tide_tenant_routing_find(const struct tide_tenant_routing *routing, uint32_t key);
/* Returns the index in `shards` of one of the tenant's shards. */
uint32_t tide_tenant_routing_index(const struct tide_tenant_routing *routing, uint32_t shard);

#endif
