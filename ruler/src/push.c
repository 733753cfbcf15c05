#include "push_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"

enum tide_err tide__pushes_init(struct tide__pushes *pushes, const struct tide_push_sink *sink,
                                struct tide_slice tenant)
{
    enum tide_err err;

    *pushes = (struct tide__pushes){.sink = sink, .tenant = tenant};
    err = tide_tenant_routing_init(sink->routing(sink->context), tenant, &pushes->routing);
    if (err != TIDE_OK)
        return err;
    pushes->builders = tide_mem_array(pushes->routing.count, sizeof(*pushes->builders));
    return pushes->builders == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

void tide__pushes_deinit(struct tide__pushes *pushes)
{
    for (uint32_t s = 0; pushes->builders != NULL && s < pushes->routing.count; s++)
        tide_push_builder_deinit(&pushes->builders[s]);
    tide_mem_free(pushes->builders);
    tide_tenant_routing_deinit(&pushes->routing);
}

enum tide_err tide__pushes_send(struct tide__pushes *pushes, tide_push_applied take, void *context)
{
    const struct tide_tenant_routing *routing = &pushes->routing;
    struct tide_push_builder *builders = pushes->builders;
    const int64_t now_ms = tide_clock_wall_ms();
    struct tide_push_group group;
    enum tide_err err = TIDE_OK, failure;

    tide_push_group_begin(&group, pushes->sink);
    for (uint32_t s = 0; s < routing->count && err == TIDE_OK; s++) {
        struct tide_buf bytes = {0};

        if (tide_push_builder_empty(&builders[s]))
            continue;
        builders[s].results = true;
        err = tide_push_encode(&builders[s], pushes->tenant, now_ms, &bytes);
        if (err == TIDE_OK)
            tide_push_group_send(&group, routing->shards[s].shard, &bytes, take, context);
        else
            tide_buf_deinit(&bytes);
    }
    failure = tide_push_group_wait(&group);
    if (failure == TIDE_ERR_STALE_ROUTING &&
        !tide_push_await_routing(pushes->sink, routing->version))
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

static void ignore_result(void *, uint32_t, const struct tide_push_result *)
{
}

enum tide_err tide__push_metadata(const struct tide__appender *store, struct tide_slice tenant,
                                  const struct tide_metadata *const *list, size_t count)
{
    struct tide__pushes pushes;
    enum tide_err err = tide__pushes_init(&pushes, store->sink, tenant);

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        const struct tide_label name = {TIDE_SLICE(TIDE_LABEL_METRIC), list[i]->metric};
        const struct tide_hash128 identity =
            tide_labels_identity(tenant, (struct tide_labels){&name, 1}, store->identity_seed);

        tide_push_add_metadata(&pushes.builders[tide__pushes_find(&pushes, identity)], list[i]);
    }
    if (err == TIDE_OK)
        err = tide__pushes_send(&pushes, ignore_result, nullptr);
    tide__pushes_deinit(&pushes);
    return err;
}
