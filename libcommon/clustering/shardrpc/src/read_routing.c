/* Finds the shards that a read needs. They divide the keys of its tenants among them, and a replica
 * responds only if it has exactly the keys that are expected of it. If a shard is split before it
 * has responded, its parts take its place. So each key is read once, and the read never restarts.
 */
#include "read_round_private.h"

#include "tide/base/mem.h"
#include "tide/labels/policy.h"
#include "tide/tenant/tenant.h"

struct list {
    struct tide__read_shard *items;
    size_t count, capacity;
};

static enum tide_err list_add(struct list *list, const struct tide__read_shard *item)
{
    const enum tide_err err =
        tide_mem_grow((void **)&list->items, &list->capacity, list->count + 1, sizeof(*item));

    if (err == TIDE_OK)
        list->items[list->count++] = *item;
    return err;
}

/* A restricted tenant has the shards of its name. */
static uint32_t hash_of(struct tide_slice tenant)
{
    return tide_tenant_hash(tide_policy_tenant_name(tenant));
}

/* Adds the shards that now have keys of one tenant in the range of a shard without a response. */
static enum tide_err add_parts(const struct tide_read_fanout *fan,
                               const struct tide_routing *routing, uint32_t tenant_hash,
                               const struct tide_shard_range *whole, struct list *out)
{
    struct tide_key_range keys = tide_shard_range_keys(whole, tenant_hash);
    enum tide_err err = TIDE_OK;

    if (fan->key != NULL)
        keys = tide_keys_intersect(keys, (struct tide_key_range){*fan->key, *fan->key});
    for (uint64_t key = keys.first; err == TIDE_OK && key <= keys.last;) {
        const uint32_t shard = tide_routing_shard(routing, tenant_hash, (uint32_t)key);
        const struct tide__read_shard part = {.shard = shard,
                                              .range = tide_routing_range(routing, shard)};
        const struct tide_key_range own = tide_shard_range_keys(&part.range, tenant_hash);

        /* Only a map with a split outside of its parent could fail this. */
        err = tide_keys_have(own, (uint32_t)key) ? list_add(out, &part) : TIDE_ERR_CORRUPT;
        key = (uint64_t)own.last + 1;
    }
    return err;
}

static int by_shard(const void *a, const void *b)
{
    const uint32_t x = ((const struct tide__read_shard *)a)->shard;
    const uint32_t y = ((const struct tide__read_shard *)b)->shard;

    return (x > y) - (x < y);
}

/* Makes the wanted shards those of a list, with the ones without a response in a newer routing. */
static enum tide_err route(struct tide__read_round *round, struct tide_routing routing,
                           const struct tide__read_shard *before, size_t before_count)
{
    struct tide_slice rest = round->fan->tenant, tenant;
    struct list list = {0};
    uint32_t *scratch = NULL;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < before_count; i++)
        if (before[i].answered)
            err = list_add(&list, &before[i]);
    while (err == TIDE_OK && tide_tenant_next(&rest, &tenant))
        for (size_t i = 0; err == TIDE_OK && i < before_count; i++)
            if (!before[i].answered)
                err = add_parts(round->fan, &routing, hash_of(tenant), &before[i].range, &list);
    if (err == TIDE_OK && (scratch = tide_mem_array(list.count, sizeof(*scratch))) == NULL)
        err = TIDE_ERR_NO_MEMORY;
    if (err != TIDE_OK) {
        tide_mem_free(list.items);
        return err;
    }
    tide_sort(list.items, list.count, sizeof(*list.items), by_shard);
    tide_mem_free(round->wanted);
    tide_mem_free(round->shards);
    round->wanted = list.items;
    round->wanted_count = 0;
    for (size_t i = 0; i < list.count; i++) /* Tenants share shards. */
        if (i == 0 || list.items[i].shard != list.items[round->wanted_count - 1].shard)
            list.items[round->wanted_count++] = list.items[i];
    round->shards = scratch;
    round->routing_version = routing.shard_count;
    return TIDE_OK;
}

static bool is_requested(const struct tide_read_fanout *fan, uint32_t shard)
{
    for (size_t i = 0; fan->shards != NULL && i < fan->shard_count; i++)
        if (fan->shards[i] == shard)
            return true;
    return fan->shards == NULL;
}

enum tide_err tide__read_route(struct tide__read_round *round)
{
    const struct tide_read_fanout *fan = round->fan;
    const struct tide_routing routing = tide_cluster_view_routing(fan->view);
    const struct tide_read_consistency *consistency =
        fan->limits != NULL ? fan->limits->read_consistency : NULL;
    size_t kept = 0;
    enum tide_err err;

    if (routing.shard_count == 0)
        return tide_diag_err(fan->diag, TIDE_ERR_UNAVAILABLE, "no cluster map is known");
    /* A replica of the parent that has not applied the split would respond without the write. */
    if (consistency != NULL && consistency->consistency != TIDE_CONSISTENCY_STRONG &&
        consistency->after_count > 0 &&
        consistency->after[consistency->after_count - 1].shard >= routing.shard_count)
        return tide_diag_err(fan->diag, TIDE_ERR_UNAVAILABLE,
                             "shard %u of the consistency token is not known here yet",
                             consistency->after[consistency->after_count - 1].shard);
    err = route(round, routing, &(struct tide__read_shard){.range = {0, UINT64_MAX, TIDE_KEYS_ALL}},
                1);
    for (size_t i = 0; i < round->wanted_count; i++)
        if (is_requested(fan, round->wanted[i].shard))
            round->wanted[kept++] = round->wanted[i];
    round->wanted_count = kept;
    return err;
}

enum tide_err tide__read_reroute(struct tide__read_round *round)
{
    const struct tide_routing routing = tide_cluster_view_routing(round->fan->view);

    return routing.shard_count == round->routing_version
               ? TIDE_OK
               : route(round, routing, round->wanted, round->wanted_count);
}

static int by_keys(const void *a, const void *b)
{
    const uint32_t x = ((const struct tide_key_range *)a)->first;
    const uint32_t y = ((const struct tide_key_range *)b)->first;

    return (x > y) - (x < y);
}

enum tide_err tide__read_ranges_set(const struct tide__read_round *round)
{
    struct tide_read_fanout *fan = round->fan;

    fan->ranges = tide_mem_array(round->wanted_count, sizeof(*fan->ranges));
    if (fan->ranges == NULL)
        return TIDE_ERR_NO_MEMORY;
    fan->range_count = round->wanted_count;
    for (size_t i = 0; i < round->wanted_count; i++)
        fan->ranges[i] = tide_shard_range_keys(&round->wanted[i].range, hash_of(fan->tenant));
    tide_sort(fan->ranges, fan->range_count, sizeof(*fan->ranges), by_keys);
    return TIDE_OK;
}
