/* Finds out whether other shards still use the object of a marked block. After a split, several
 * shards list one object, under its own name or under links. Stores other than the peer store have
 * only that object, so the last shard that gives it up deletes it.
 *
 * Nothing is counted. Only a split creates a link, and only from an entry of the parent. So if no
 * present or former shard of the tenant has one, and none of them has been split meanwhile, there
 * will never be one again. If a shard cannot be listed, the block stays. */
#include "history_private.h"

#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/log.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"

/* After this time in failed requests, no further shard is asked. Manifests wait meanwhile. */
#define FAILED_MS_MAX 10000

enum listing { NOT_LISTED, LISTED, LISTING_FAILED };

/* An object, and the shards that list it. */
struct target {
    struct tide_map_node node;
    /* The first shard that was seen to list it in this way, plus 1; MANY; or 0 for none. */
    uint32_t live_user, pending_user;
};
#define MANY UINT32_MAX

struct links {
    struct tide_ingester *ingester;
    const _Atomic bool *stop;
    struct tide_routing routing;
    /* The live blocks and the pending marks of the shards that were listed. */
    struct tide_map targets;
    uint32_t listed_shard; /* The one that is being listed. */
    bool lacks_memory;
    int64_t failed_ms;
    enum listing listings[TIDE_SHARDS_MAX];
};

struct links *tide__links_new(struct tide_ingester *ingester, const _Atomic bool *stop)
{
    struct links *links = tide_mem_new(sizeof(*links));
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

static void add_user(struct links *links, const struct tide_block_entry *block, bool is_live)
{
    struct tide_block_name name;
    struct target *target;
    uint32_t *user;

    (void)tide_block_name_target(block->name, &name);
    target = tide_map_get(&links->targets, tide_slice_str(name.text));
    if (target == NULL)
        target = tide_map_add(&links->targets, tide_slice_str(name.text), sizeof(*target));
    if (target == NULL) {
        links->lacks_memory = true;
        return;
    }
    user = is_live ? &target->live_user : &target->pending_user;
    *user = *user == 0 ? links->listed_shard + 1 : MANY;
}

static void add_live(void *context, const struct tide_block_entry *block)
{
    add_user(context, block, true);
}

static void add_pending(void *context, const struct tide_block_entry *block)
{
    add_user(context, block, false);
}

static void skip_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    (void)context, (void)tombstone;
}

static enum listing list_shard(struct links *links, uint32_t shard)
{
    const struct tide_catalog_sink live = {links, add_live, skip_tombstone};
    const struct tide_catalog_sink pending = {links, add_pending, skip_tombstone};
    const int64_t began_ms = tide_clock_mono_ms();
    struct tide_diag diag = {{0}};
    uint32_t epoch = 0;
    enum tide_err err;

    if (*links->stop || links->failed_ms >= FAILED_MS_MAX)
        return LISTING_FAILED;
    links->listed_shard = shard;
    err = tide__history_list_blocks(links->ingester, shard, &live, &pending, &epoch, &diag);
    if (err == TIDE_OK)
        return epoch == tide_routing_epoch(&links->routing, shard) ? LISTED : LISTING_FAILED;
    if (err == TIDE_ERR_NOT_LEADER) {
        TIDE_CODE_PROBE("gc: another shard has no leader");
        return LISTING_FAILED;
    }
    links->failed_ms += tide_clock_mono_ms() - began_ms;
    tide_log(TIDE_LOG_WARN, "ingester",
             "failed to list the blocks of a shard; unused objects of its tenants stay for now",
             "shard=%u error=%s", shard, diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    return LISTING_FAILED;
}

static bool has_other_user(uint32_t user, uint32_t shard)
{
    return user != 0 && user != shard + 1;
}

/* Lists a shard and its ancestors, except `asker`, and returns whether all have responded. Only
 * `origin`, which has written the object, and its descendants can have it. An ancestor may have no
 * key of the tenant any more, but it keeps a mark until its manifests no longer list the block. */
static bool list_lineage(struct links *links, uint32_t shard, uint32_t origin, uint32_t asker)
{
    for (; shard >= origin; shard = tide_routing_split(&links->routing, shard).parent) {
        if (shard != asker && links->listings[shard] == NOT_LISTED)
            links->listings[shard] = list_shard(links, shard);
        if (shard != asker && links->listings[shard] != LISTED)
            return false;
        if (shard < links->routing.initial_count)
            break;
    }
    return true;
}

enum link_use tide__links_find(struct links *links, uint32_t shard, uint32_t routing_epoch,
                               const char *name)
{
    uint32_t shards[TIDE_SHARDS_MAX], count, origin;
    const struct target *target;

    if (links == NULL || shard >= links->routing.shard_count ||
        routing_epoch != tide_routing_epoch(&links->routing, shard) ||
        !tide_block_name_shard(name, &origin))
        return LINK_PENDING;
    count = tide_routing_tenant_shards(&links->routing, tide_block_name_tenant_hash(name), shards);
    for (uint32_t i = 0; i < count; i++)
        if (!list_lineage(links, shards[i], origin, shard))
            return LINK_PENDING;
    target = tide_map_get(&links->targets, tide_slice_str(name));
    if (target != NULL && has_other_user(target->live_user, shard)) {
        TIDE_CODE_PROBE("gc: another shard lists a block");
        return LINK_LIVE;
    }
    if (links->lacks_memory || (target != NULL && has_other_user(target->pending_user, shard))) {
        TIDE_CODE_PROBE("gc: another shard has a pending mark");
        return LINK_PENDING;
    }
    return LINK_UNUSED;
}
