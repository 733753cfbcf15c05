#include "tide/signal/tenant_routing.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

enum tide_err tide_tenant_routing_init(struct tide_routing routing, struct tide_slice tenant,
                                       struct tide_tenant_routing *out)
{
    const uint32_t tenant_hash = tide_tenant_hash(tenant);
    uint32_t shards[TIDE_SHARDS_MAX], count;

    *out = (struct tide_tenant_routing){.version = routing.shard_count};
    if (routing.shard_count == 0)
        return TIDE_ERR_UNAVAILABLE;
    TIDE_ASSERT(routing.shard_count <= TIDE_SHARDS_MAX);
    count = tide_routing_tenant_shards(&routing, tenant_hash, shards);
    out->shards = tide_mem_array(count, sizeof(*out->shards));
    if (out->shards == NULL)
        return TIDE_ERR_NO_MEMORY;
    out->count = count;
    for (uint32_t i = 0; i < count; i++) {
        const struct tide_shard_range range = tide_routing_range(&routing, shards[i]);

        out->shards[i] =
            (struct tide_tenant_shard){shards[i], tide_shard_range_keys(&range, tenant_hash)};
    }
    return TIDE_OK;
}

void tide_tenant_routing_deinit(struct tide_tenant_routing *routing)
{
    tide_mem_free(routing->shards);
    *routing = (struct tide_tenant_routing){.count = 0};
}

uint32_t tide_tenant_routing_find(const struct tide_tenant_routing *routing, uint32_t key)
{
    size_t low = 0, high = routing->count - 1;

    TIDE_SEARCH(low, high, middle, routing->shards[middle].keys.last < key);
    return (uint32_t)low;
}

uint32_t tide_tenant_routing_index(const struct tide_tenant_routing *routing, uint32_t shard)
{
    uint32_t i = 0;

    while (i < routing->count && routing->shards[i].shard != shard)
        i++;
    TIDE_ASSERT(i < routing->count);
    return i;
}
