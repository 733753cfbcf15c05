/* Deletes the local blocks after the cluster has migrated to another object store. */
#include "repair_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/search.h"
#include "tide/object/migration.h"

#include <stdlib.h>

TIDE_COUNTER(
    cleared, "tide_ingester_store_migration_deleted_blocks_total", "",
    "Blocks deleted from this ingester's disk after their migration to another object store.");

struct leftovers {
    struct files files;
    int64_t before_ms; /* Younger files stay. */
    bool is_store;     /* The folder has a mark. */
    bool *is_there;    /* For each file: the store in use has it, too. */
};

static bool see_file(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct leftovers *left = context;
    uint32_t shard;

    left->is_store =
        left->is_store || tide_slice_starts(tide_slice_str(name), TIDE_SLICE("store/identity-"));
    return modified_ms >= left->before_ms || !tide_block_name_shard(name, &shard) ||
           tide__files_add(&left->files, tide_slice_str(name), size, shard) == TIDE_OK;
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

/* Removes the files that are no longer needed. */
static void remove_files(struct repair *repair, const struct leftovers *left)
{
    for (size_t i = 0; i < left->files.count && !is_outdated(repair); i++) {
        const struct file *file = &left->files.list[i];
        struct block_facts facts = facts_of(repair, file);
        struct tide_diag diag = {{0}};
        enum tide_err err;

        if (tide_worker_stopping(repair->worker))
            break;
        facts.place = PLACE_RETIRED;
        facts.homes_have_it = left->is_there[i];
        err = tide__block_delete(repair->folder, file->name, &facts, &diag);
        if (err == TIDE_END)
            continue;
        if (err != TIDE_OK) {
            tide_log(TIDE_LOG_WARN, "ingester", "failed to delete a migrated local block",
                     "block=%s error=%s", file->name, diag.text);
            break;
        }
        tide_metric_add(&cleared, 1);
    }
}

void tide__repair_cleanup(struct repair *repair)
{
    struct tide_objects *store = tide_objects_current(repair->ingester->options.objects);
    /* The cluster may just have begun to use the folder again: then its new files must stay. */
    struct leftovers left = {.before_ms = tide_clock_wall_ms() - TIDE_BLOCK_UNREFERENCED_MS};

    /* A reader may be attached to a backup, which lacks the newest blocks in the folder. */
    if (tide__stores_are_read_only(repair->ingester))
        return;
    /* A folder with a mark is the store that is in use, or belongs to another owner. */
    if (tide_objects_list(repair->folder, "", see_file, &left, NULL) == TIDE_OK && !left.is_store &&
        left.files.count > 0)
        left.is_there = tide_mem_array(left.files.count, sizeof(bool));
    if (left.is_there != NULL) {
        qsort(left.files.list, left.files.count, sizeof(left.files.list[0]), by_target);
        if (tide_objects_list(store, "", see_object, &left, NULL) == TIDE_OK)
            remove_files(repair, &left);
    }
    tide_mem_free(left.is_there);
    tide__files_clear(&left.files);
}
