#include "push_private.h"

#include "tide/base/clock.h"

enum tide_err tide__push_routing(const struct tide_push_sink *sink, struct tide_slice tenant,
                                 struct tide_tenant_routing *out)
{
    return tide_tenant_routing_init(sink->routing(sink->context), tenant, out);
}

enum tide_err tide__push_all(const struct tide__appender *store, struct tide_slice tenant,
                             const struct tide_tenant_routing *routing, bool late,
                             struct tide_push_builder *builders, tide_push_applied take,
                             void *context)
{
    const int64_t now_ms = tide_clock_wall_ms();
    struct tide_push_group group;
    enum tide_err err = TIDE_OK, failure;

    tide_push_group_begin(&group, store->sink);
    for (uint32_t s = 0; s < routing->count && err == TIDE_OK; s++) {
        struct tide_buf bytes = {0};

        if (tide_push_builder_empty(&builders[s]))
            continue;
        builders[s].results = true;
        builders[s].replaces = late;
        err = tide_push_encode(&builders[s], tenant, now_ms, &bytes);
        if (err == TIDE_OK)
            tide_push_group_send(&group, routing->shards[s].shard, &bytes, take, context);
        else
            tide_buf_deinit(&bytes);
    }
    failure = tide_push_group_wait(&group);
    if (failure == TIDE_ERR_STALE_ROUTING &&
        !tide_push_await_routing(store->sink, routing->version))
        failure = TIDE_ERR_UNAVAILABLE;
    return err != TIDE_OK ? err : failure;
}

enum tide_err tide__push_one(const struct tide_push_sink *sink, struct tide_slice tenant,
                             uint32_t key, struct tide_buf *bytes)
{
    const struct tide_routing routing = sink->routing(sink->context);
    struct tide_push_group group;

    tide_push_group_begin(&group, sink);
    tide_push_group_send(&group, tide_routing_shard(&routing, tide_tenant_hash(tenant), key), bytes,
                         NULL, NULL);
    return tide_push_group_wait(&group);
}
