/* Finds out whether other shards have links to a block that its own shard no longer lists. Stores
 * other than the peer store have only the target of a link, so it must stay that long.
 *
 * Nothing is counted. Only a split creates a link, and only from an entry of the parent. So if no
 * shard of the tenant has one, and none of them has been split meanwhile, there will never be one
 * again. If a shard cannot be listed, the block stays. */
#include "blocks_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"

/* After this time in failed requests, no further shard is asked. Flushes wait meanwhile. */
#define FAILED_MS_MAX 10000

enum listing { NOT_LISTED, LISTED, LISTING_FAILED };

struct links {
    struct tide_ingester *ingester;
    const _Atomic bool *stop;
    struct tide_routing routing;
    struct tide_map targets; /* Of the links in the shards that were listed. */
    bool lacks_memory;
    int64_t failed_ms;
    enum listing listings[TIDE_SHARDS_MAX];
};

struct links *tide__links_new(struct tide_ingester *ingester, const _Atomic bool *stop)
{
    struct links *links = ingester->replicas == NULL ? NULL : tide_mem_new(sizeof(*links));
    const uint32_t complete_count = ingester->complete_count;

    if (links == NULL)
        return NULL;
    links->ingester = ingester;
    links->stop = stop;
    links->routing = tide_ingester_routing(ingester);
    links->routing.shard_count = complete_count;
    return links;
}

void tide__links_free(struct links *links)
{
    if (links != NULL)
        tide_map_clear(&links->targets, tide_mem_free);
    tide_mem_free(links);
}

static void add_target(void *context, const struct tide_block_entry *block)
{
    struct links *links = context;
    struct tide_block_name target;

    if (tide_block_name_target(block->name, &target) &&
        tide_map_get(&links->targets, tide_slice_str(target.text)) == NULL &&
        tide_map_add(&links->targets, tide_slice_str(target.text), sizeof(struct tide_map_node)) ==
            NULL)
        links->lacks_memory = true;
}

static void skip_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    (void)context, (void)tombstone;
}

static enum listing list_shard(struct links *links, uint32_t shard)
{
    const struct tide_ingester_cluster *cluster = &links->ingester->replicas->cluster;
    const struct tide_catalog_sink sink = {links, add_target, skip_tombstone};
    const int64_t began_ms = tide_clock_mono_ms();
    struct tide_diag diag = {{0}};
    uint32_t epoch = 0;
    enum tide_err err;

    if (*links->stop || links->failed_ms >= FAILED_MS_MAX ||
        cluster->leader(cluster->context, shard) == 0)
        return LISTING_FAILED;
    err = cluster->list_blocks(cluster->context, shard, &sink, &epoch, &diag);
    if (err == TIDE_OK)
        return epoch == tide_routing_epoch(&links->routing, shard) ? LISTED : LISTING_FAILED;
    links->failed_ms += tide_clock_mono_ms() - began_ms;
    tide_log(TIDE_LOG_WARN, "ingester",
             "failed to list the blocks of a shard; unused objects of its tenants stay for now",
             "shard=%u error=%s", shard, diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    return LISTING_FAILED;
}

bool tide__links_may_exist(struct links *links, uint32_t shard, uint32_t routing_epoch,
                           const char *name)
{
    uint32_t shards[TIDE_SHARDS_MAX], count;

    if (links == NULL || shard >= links->routing.shard_count ||
        routing_epoch != tide_routing_epoch(&links->routing, shard))
        return true;
    count = tide_routing_tenant_shards(&links->routing, tide_block_name_tenant_hash(name), shards);
    for (uint32_t i = 0; i < count; i++) {
        if (shards[i] <= shard) /* It is no descendant. */
            continue;
        if (links->listings[shards[i]] == NOT_LISTED)
            links->listings[shards[i]] = list_shard(links, shards[i]);
        if (links->listings[shards[i]] != LISTED)
            return true;
    }
    return links->lacks_memory || tide_map_get(&links->targets, tide_slice_str(name)) != NULL;
}
