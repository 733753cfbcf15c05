/* With `blocks.store: cluster`, each replica keeps the manifests of its shard in the folder with
 * its blocks. So that folder describes itself, like any other store. writer.c writes them. This
 * file deals with those that no replica continues: of another installation, of a history that the
 * shard has not adopted, and of shards that have left the node. */
#include "history_private.h"

#include "tide/base/code_probe.h"
#include "tide/base/log.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"

#include <stdio.h>

/* Manifests are moved here if they may be the only ones that list some blocks. */
#define UNUSED_PREFIX "store/unused-manifests/"

/* Returns the number of manifests from `first` on that belong to the same shard. */
static size_t count_of_shard(const struct tide_manifest_list *manifests, size_t first)
{
    size_t end = first + 1;

    while (end < manifests->count && manifests->list[end].shard == manifests->list[first].shard)
        end++;
    return end - first;
}

/* ---- Another installation ---- */

/* Checks the newest snapshot among the manifests of one shard. */
static enum tide_err check_shard(struct tide_objects *folder, uint64_t identity_seed,
                                 const struct tide_manifest_object *manifests, size_t count)
{
    const struct tide_manifest_object *newest = NULL;
    const History__Description *description = NULL;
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
    err = tide__snapshot_description(folder, newest, arena, &description, NULL);
    if (err == TIDE_OK && description->identity_seed != identity_seed)
        err = TIDE_ERR_EXISTS;
    tide_arena_free(arena);
    return err == TIDE_ERR_CORRUPT ? TIDE_OK : err; /* Nobody can use a damaged one. */
}

enum tide_err tide__replica_manifests_check_owner(const struct tide_ingester_cluster *cluster,
                                                  const char *data_dir, struct tide_diag *diag)
{
    struct tide_manifest_list manifests = {0};
    enum tide_err err = TIDE_OK;

    if (cluster->own_blocks != NULL)
        err = tide_manifests_list(cluster->own_blocks, TIDE_MANIFEST_ALL_SHARDS, &manifests, diag);
    for (size_t i = 0; err == TIDE_OK && i < manifests.count; i += count_of_shard(&manifests, i))
        err = check_shard(cluster->own_blocks, cluster->identity_seed, &manifests.list[i],
                          count_of_shard(&manifests, i));
    tide_mem_free(manifests.list);
    if (err == TIDE_ERR_EXISTS)
        tide_diag_set(diag,
                      "%s/blocks has the history of another installation: attach a new cluster to "
                      "it (docs/how-to/disaster-recovery.md), or move it away",
                      data_dir);
    return err;
}

/* ---- A history that was not adopted ---- */

enum tide_err tide__replica_manifests_set_aside(struct tide_objects *folder,
                                                const struct tide_manifest_object *manifests,
                                                size_t count, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    /* The newest goes first, so that what is left after an error is still a chain. */
    for (size_t i = count; err == TIDE_OK && i-- > 0;) {
        char name[TIDE_MANIFEST_NAME_BYTES], new_name[sizeof(UNUSED_PREFIX) + sizeof(name)];

        (void)tide_manifest_name(&manifests[i], name);
        snprintf(new_name, sizeof(new_name), UNUSED_PREFIX "%s",
                 name + strlen(TIDE_MANIFEST_PREFIX));
        err = tide_objects_copy(folder, name, new_name, diag);
        if (err == TIDE_OK)
            err = tide_manifest_remove(folder, &manifests[i], diag);
    }
    if (err == TIDE_OK && count > 0)
        tide_log(TIDE_LOG_WARN, "ingester",
                 "this node has manifests that the shard has not adopted; moved them aside, and "
                 "their blocks stay unreferenced (docs/how-to/disaster-recovery.md)",
                 "shard=%u path=blocks/" UNUSED_PREFIX, manifests[0].shard);
    return err;
}

/* ---- Shards that have left ---- */

/* Compares the blocks of one shard in the folder with what its leader lists. */
struct leftovers {
    uint32_t shard;
    struct tide_map live, marked; /* The names of its blocks. */
    bool lacks_memory;
    bool is_store; /* The folder has an identity: it is an ordinary directory in `blocks.store`. */
    bool has_live, has_unlisted;
};

static void add_name(struct leftovers *leftovers, struct tide_map *names, struct tide_slice name)
{
    if (tide_map_get(names, name) == NULL &&
        tide_map_add(names, name, sizeof(struct tide_map_node)) == NULL)
        leftovers->lacks_memory = true;
}

static void add_live(void *context, const struct tide_block_entry *block)
{
    struct leftovers *leftovers = context;

    add_name(leftovers, &leftovers->live, block->name);
}

static void add_marked(void *context, const struct tide_block_entry *block)
{
    struct leftovers *leftovers = context;

    add_name(leftovers, &leftovers->marked, block->name);
}

static void skip_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    (void)context, (void)tombstone;
}

static bool see_file(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct leftovers *leftovers = context;
    const struct tide_slice text = tide_slice_str(name);
    uint32_t shard;

    (void)size, (void)modified_ms;
    if (tide_slice_starts(text, TIDE_SLICE("store/identity-")))
        leftovers->is_store = true;
    if (!tide_block_name_shard(name, &shard) || shard != leftovers->shard)
        return true;
    if (tide_map_get(&leftovers->live, text) != NULL)
        leftovers->has_live = true;
    else if (tide_map_get(&leftovers->marked, text) == NULL)
        leftovers->has_unlisted = true;
    return !leftovers->has_live;
}

/* Returns whether a replica on this node writes manifests of the shard into the folder. */
static bool is_written(struct tide_ingester *ingester, uint32_t shard)
{
    return tide__store_is_replicated(ingester) && tide__history_holds(ingester, shard);
}

/* The manifests stay while the shard is not served elsewhere, because an attach or a recovery may
 * have no others, and until its live blocks are handed off. Later they would only mislead a
 * recovery. After an error, the next sweep tries again. */
static void sweep_shard(struct tide_ingester *ingester, struct tide_objects *folder,
                        const struct tide_manifest_object *manifests, size_t count)
{
    struct leftovers leftovers = {.shard = manifests[0].shard};
    const struct tide_catalog_sink live = {&leftovers, add_live, skip_tombstone};
    const struct tide_catalog_sink marked = {&leftovers, add_marked, skip_tombstone};
    struct tide_diag unused = {{0}};
    uint32_t epoch;
    enum tide_err err =
        tide__history_list_blocks(ingester, leftovers.shard, &live, &marked, &epoch, &unused);

    if (err == TIDE_OK)
        err = tide_objects_list(folder, "", see_file, &leftovers, NULL);
    tide_map_clear(&leftovers.live, tide_mem_free);
    tide_map_clear(&leftovers.marked, tide_mem_free);
    if (err != TIDE_OK || leftovers.lacks_memory || leftovers.is_store || leftovers.has_live)
        return;
    if (leftovers.has_unlisted) {
        (void)!tide__replica_manifests_set_aside(folder, manifests, count, NULL);
        return;
    }
    for (size_t i = count; err == TIDE_OK && i-- > 0;)
        err = tide_manifest_remove(folder, &manifests[i], NULL);
    if (err == TIDE_OK) {
        TIDE_CODE_PROBE("manifest: those of a shard that has left are deleted");
        tide_log(TIDE_LOG_INFO, "ingester",
                 "deleted the local manifests of a shard whose blocks have left this node",
                 "shard=%u", leftovers.shard);
    }
}

void tide__replica_manifests_sweep(struct tide_ingester *ingester, const _Atomic bool *stop)
{
    struct tide_objects *folder = ingester->replicas == NULL ? NULL : ingester->cluster.own_blocks;
    struct tide_manifest_list manifests = {0};

    if (folder == NULL || tide__stores_are_read_only(ingester))
        return;
    if (tide_manifests_list(folder, TIDE_MANIFEST_ALL_SHARDS, &manifests, NULL) != TIDE_OK)
        manifests.count = 0;
    for (size_t i = 0; i < manifests.count && !*stop; i += count_of_shard(&manifests, i)) {
        const uint32_t shard = manifests.list[i].shard;

        if (shard < ingester->complete_count && !is_written(ingester, shard))
            sweep_shard(ingester, folder, &manifests.list[i], count_of_shard(&manifests, i));
    }
    tide_mem_free(manifests.list);
}
