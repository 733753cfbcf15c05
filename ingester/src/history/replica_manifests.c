/* With `blocks.store: cluster`, each replica keeps the manifests of its shard in the folder with
 * its blocks. So that folder describes itself, like any other store. writer.c writes them, and this
 * file deletes those of the shards that have left the node.
 *
 * They stay as long as the folder has a block of their shard, and until the shard is served
 * elsewhere. A cluster that is attaching, or a recovery, may have no others. */
#include "history_private.h"

#include "tide/base/log.h"
#include "tide/base/mem.h"

enum tide_err tide__replica_manifests_check_owner(const struct tide_ingester *ingester,
                                                  const struct tide_manifest_object *manifests,
                                                  size_t count, struct tide_diag *diag)
{
    struct tide_objects *folder = ingester->replicas->cluster.own_blocks;
    const struct tide_manifest_object *newest = NULL;
    const History__Description *description = NULL;
    const History__Manifest *snapshot = NULL;
    struct tide_arena *arena;
    enum tide_err err;

    for (size_t i = 0; i < count; i++)
        if (manifests[i].is_snapshot)
            newest = &manifests[i];
    if (newest == NULL)
        return TIDE_OK;
    arena = tide_arena_new(0);
    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_manifest_get(folder, newest, arena, &snapshot, NULL);
    if (err == TIDE_OK)
        err = tide_manifest_description(snapshot, arena, &description);
    if (err == TIDE_OK && description->identity_seed != ingester->identity_seed)
        err = tide_diag_err(diag, TIDE_ERR_EXISTS,
                            "%s/blocks has manifests of another installation: attach a new cluster "
                            "to them, or empty the directory (docs/disaster-recovery.md)",
                            ingester->data_dir);
    tide_arena_free(arena);
    return err == TIDE_ERR_CORRUPT ? TIDE_OK : err; /* Nobody can use a damaged one. */
}

/* ---- Shards that have left ---- */

/* What the folder has apart from manifests. */
struct content {
    bool is_store; /* It has an identity: it is an ordinary directory in `blocks.store`. */
    bool has_blocks[TIDE_SHARDS_MAX];
};

static bool see_file(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct content *content = context;
    uint32_t shard;

    (void)size, (void)modified_ms;
    if (tide_slice_starts(tide_slice_str(name), TIDE_SLICE("store/identity-")))
        content->is_store = true;
    if (tide_block_name_shard(name, &shard) && shard < TIDE_SHARDS_MAX)
        content->has_blocks[shard] = true;
    return true;
}

static void skip_block(void *context, const struct tide_block_entry *block)
{
    (void)context, (void)block;
}

static void skip_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    (void)context, (void)tombstone;
}

static bool is_served(struct tide_ingester *ingester, uint32_t shard)
{
    const struct tide_catalog_sink sink = {NULL, skip_block, skip_tombstone};
    struct tide_diag unused = {{0}};
    uint32_t epoch;

    return shard < ingester->complete_count &&
           tide__history_list_blocks(ingester, shard, &sink, NULL, &epoch, &unused) == TIDE_OK;
}

/* Returns whether a replica on this node writes manifests of the shard into the folder. */
static bool is_written(struct tide_ingester *ingester, uint32_t shard)
{
    return tide__tier_is_replicated(ingester, TIER_HOT) && tide__history_holds(ingester, shard);
}

/* The newest goes first, so that what is left after an error is still a chain. */
static void remove_all(struct tide_ingester *ingester, const struct tide_manifest_object *manifests,
                       size_t count)
{
    struct tide_objects *folder = ingester->replicas->cluster.own_blocks;

    for (size_t i = count; i-- > 0;)
        if (is_written(ingester, manifests[i].shard) ||
            tide_manifest_remove(folder, &manifests[i], NULL) != TIDE_OK)
            return;
    tide_log(TIDE_LOG_INFO, "ingester",
             "deleted the local manifests of a shard whose blocks have left this node", "shard=%u",
             manifests[0].shard);
}

/* Returns the number of manifests from `first` on that belong to the same shard. */
static size_t count_of_shard(const struct tide_manifest_list *manifests, size_t first)
{
    size_t end = first + 1;

    while (end < manifests->count && manifests->list[end].shard == manifests->list[first].shard)
        end++;
    return end - first;
}

static bool has_unwritten(struct tide_ingester *ingester,
                          const struct tide_manifest_list *manifests)
{
    for (size_t i = 0; i < manifests->count; i += count_of_shard(manifests, i))
        if (!is_written(ingester, manifests->list[i].shard))
            return true;
    return false;
}

void tide__replica_manifests_sweep(struct tide_ingester *ingester, const _Atomic bool *stop)
{
    struct tide_objects *folder =
        ingester->replicas == NULL ? NULL : ingester->replicas->cluster.own_blocks;
    struct tide_manifest_list manifests = {0};
    struct content content = {.is_store = false};

    /* After an error, the next sweep tries again. */
    if (folder == NULL ||
        tide_manifests_list(folder, TIDE_MANIFEST_ALL_SHARDS, &manifests, NULL) != TIDE_OK ||
        !has_unwritten(ingester, &manifests) ||
        tide_objects_list(folder, "", see_file, &content, NULL) != TIDE_OK || content.is_store)
        manifests.count = 0;
    for (size_t i = 0; i < manifests.count && !*stop; i += count_of_shard(&manifests, i)) {
        const struct tide_manifest_object *first = &manifests.list[i];
        const size_t count = count_of_shard(&manifests, i);

        if (is_written(ingester, first->shard) || content.has_blocks[first->shard])
            continue;
        if (tide__replica_manifests_check_owner(ingester, first, count, NULL) == TIDE_OK &&
            is_served(ingester, first->shard))
            remove_all(ingester, first, count);
    }
    tide_mem_free(manifests.list);
}
