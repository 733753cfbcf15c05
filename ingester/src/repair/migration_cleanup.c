/* Deletes the local blocks after the cluster has migrated to another object store: those that are
 * in that store, and those that their shard has marked or abandoned. Any other file may be the only
 * copy of its data, such as one from a salvaged disk. It stays, and is reported. */
#include "repair_state_private.h"

#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/search.h"
#include "tide/object/migration.h"

#include <stdlib.h>

TIDE_GAUGE(kept, "tide_ingester_store_migration_leftover_blocks", "",
           "Blocks that stay on this ingester's disk after a migration, because the new object "
           "store lacks them and no shard has marked them.");

struct leftovers {
    struct files files;
    bool is_store;  /* The folder has a mark. */
    bool *is_there; /* For each file: the store in use has it, too. */
};

static bool see_file(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct leftovers *left = context;
    uint32_t shard;

    (void)modified_ms;
    left->is_store =
        left->is_store || tide_slice_starts(tide_slice_str(name), TIDE_SLICE("store/identity-"));
    return !tide_block_name_shard(name, &shard) ||
           tide__files_add(&left->files, tide_slice_str(name), size, shard) == TIDE_OK;
}

static bool is_abandoned(struct tide_shard *shard, const char *name)
{
    struct shard_state *state = tide__shard_state(shard);
    const enum upload_state upload = tide__state_upload(state, tide_upload_id_of(name));

    tide__state_unref(state);
    return upload == UPLOAD_ABANDONED;
}

/* Returns what the shard says about a file. A replica that is behind may not know it yet. */
static struct block_facts facts_of(struct repair *repair, const struct file *file)
{
    struct tide_shard *shard = tide__shard_use(repair->ingester, file->shard);
    struct block_record block = {.facts.status = BLOCK_UNKNOWN};

    if (shard == NULL)
        return block.facts;
    if (!shard->is_discarded && tide__repair_is_current(shard))
        tide__block_lookup(repair->ingester, file->shard, file->name, &block);
    if (block.facts.status == BLOCK_UNLISTED && is_abandoned(shard, file->name))
        block.facts.status = BLOCK_ABANDONED;
    tide__shard_release(shard);
    return block.facts;
}

/* Compares a file with an object of the store in use, which has only the targets of links. */
static int compare_target(const struct file *file, const char *object)
{
    struct tide_block_name target;

    (void)tide_block_name_target(tide_slice_str(file->name), &target);
    return strcmp(target.text, object);
}

static int by_target(const void *a, const void *b)
{
    struct tide_block_name target;

    (void)tide_block_name_target(tide_slice_str(((const struct file *)b)->name), &target);
    return compare_target(a, target.text);
}

/* Receives the objects of the store in use. */
static bool see_object(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct leftovers *left = context;
    const struct file *files = left->files.list;
    size_t at = 0, high = left->files.count;

    (void)modified_ms;
    TIDE_SEARCH(at, high, mid, compare_target(&files[mid], name) < 0);
    for (; at < left->files.count && compare_target(&files[at], name) == 0; at++)
        left->is_there[at] = files[at].bytes == size;
    return true;
}

/* Returns whether there is a newer cluster map, after which the files may be needed again. */
static bool is_outdated(const struct repair *repair)
{
    struct tide_cluster_map *newer = tide__map_newer(repair->ingester, repair->map);
    const bool outdated = newer != NULL;

    tide_cluster_map_free(newer);
    return outdated;
}

/* Removes the files that are no longer needed, and reports the others. Returns false if it could
 * not decide about all. */
static bool remove_files(struct repair *repair, const struct leftovers *left)
{
    const char *first_kept = NULL;
    size_t kept_count = 0;
    bool is_done = true;

    for (size_t i = 0; i < left->files.count; i++) {
        const struct file *file = &left->files.list[i];
        struct block_facts facts = facts_of(repair, file);
        struct tide_diag diag = {{0}};
        enum tide_err err;

        if (is_outdated(repair) || tide_worker_stopping(repair->worker))
            return false;
        facts.place = PLACE_RETIRED;
        facts.homes_have_it = left->is_there[i];
        err = tide__block_delete(repair->folder, file->name, &facts, &diag);
        if (err == TIDE_OK)
            continue;
        if (err != TIDE_END) {
            tide_log(TIDE_LOG_WARN, "ingester", "failed to delete a migrated local block",
                     "block=%s error=%s", file->name, diag.text);
            return true; /* A failing disk is not worth listing the store again soon. */
        } else if (facts.status == BLOCK_UNKNOWN && tide__repair_holds(repair, file->shard)) {
            is_done = false;
        } else if (kept_count++ == 0) {
            first_kept = file->name;
        }
    }
    tide_metric_set(&kept, (int64_t)kept_count);
    if (is_done && kept_count > 0)
        tide_log(TIDE_LOG_WARN, "ingester",
                 "this node has blocks that were not migrated, and that no shard has marked; they "
                 "stay until their files are removed (docs/reference/object-stores.md)",
                 "blocks=%zu first=blocks/%s", kept_count, first_kept);
    return is_done;
}

/* Finds out which files the store in use has. Returns false if that is not known. The store changes
 * at another moment than the map, and the peer store would list these very files. */
static bool find_copies(struct tide_objects *objects, struct leftovers *left)
{
    const uint64_t generation = tide_objects_generation(objects);
    struct tide_objects *store = tide_objects_current(objects);

    left->is_there = tide_mem_array(left->files.count, sizeof(bool));
    if (left->is_there == NULL || tide_objects_is_peerstore(store))
        return false;
    qsort(left->files.list, left->files.count, sizeof(left->files.list[0]), by_target);
    return tide_objects_list(store, "", see_object, left, NULL) == TIDE_OK &&
           !tide_objects_is_peerstore(store) && generation == tide_objects_generation(objects);
}

bool tide__repair_cleanup(struct repair *repair)
{
    struct leftovers left = {.is_store = false};
    bool is_done = true;
    enum tide_err err;

    /* A reader may be attached to a backup, which lacks the newest blocks in the folder. */
    if (tide__stores_are_read_only(repair->ingester))
        return true;
    err = tide_objects_list(repair->folder, "", see_file, &left, NULL);
    /* A folder with a mark is the store that is in use, or belongs to another owner. */
    if (err == TIDE_OK && !left.is_store && left.files.count > 0)
        is_done =
            find_copies(repair->ingester->options.objects, &left) && remove_files(repair, &left);
    else if (err == TIDE_OK)
        tide__repair_cleanup_reset();
    tide_mem_free(left.is_there);
    tide__files_clear(&left.files);
    return is_done;
}

void tide__repair_cleanup_reset(void)
{
    tide_metric_set(&kept, 0);
}
