/* The repair worker: follows the cluster map, and runs comparisons, copies, scrubs and handoffs. */
#include "repair_state_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/idle.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/thread.h"

#include "cluster.pb-c.h"

#include <stdio.h>

#define POLL_MS 200

#define BYTES_PER_S_DEFAULT ((uint64_t)1 << 30)

#define LOOK_SOON_MS 1000

#define LOOK_SHARE 20

/* The pause before the cleanup after a migration tries again to judge the files that are left. */
#define CLEANUP_RETRY_MS 10000

struct listing {
    struct repair *repair;
    struct files *files;
};

/* Returns whether this node is in touch with its cluster, so that its map is not hours old. */
static bool has_current_replica(const struct repair *repair)
{
    bool is_current = false;

    for (uint32_t i = 0; !is_current && i < repair->map->shard_count; i++) {
        struct tide_shard *shard = tide__shard_use(repair->ingester, i);

        if (shard == NULL)
            continue;
        is_current = tide__repair_is_current(shard);
        tide__shard_release(shard);
    }
    return is_current;
}

/* Returns whether the folder may have manifests of a shard. Then the shard has existed, in a
 * cluster from before an attach. */
static bool may_have_manifests(const struct repair *repair, uint32_t shard)
{
    struct tide_manifest_list manifests = {0};
    const enum tide_err err = tide_manifests_list(repair->folder, shard, &manifests, NULL);

    tide_mem_free(manifests.list);
    return err != TIDE_OK || manifests.count > 0;
}

/* Returns whether a file is a link for a split that was canceled. Its shard does not exist, so no
 * log can mark it. But it has no data of its own: a split makes it as a second name for a block of
 * the parent, and the parent keeps its own name until it marks that block. The file's age proves
 * nothing. It only leaves the link alone while the map with a new split is on its way here. */
static bool is_of_canceled_split(struct repair *repair, const char *name, uint32_t shard,
                                 int64_t modified_ms)
{
    struct tide_block_name target;
    struct tide_cluster_map *newer;
    bool is_current;

    if (shard != repair->map->shard_count || repair->map->planned_split != 0 ||
        modified_ms >= tide_clock_wall_ms() - TIDE_BLOCK_UNREFERENCED_MS ||
        !tide_block_name_target(tide_slice_str(name), &target) || may_have_manifests(repair, shard))
        return false;
    newer = tide__map_newer(repair->ingester, repair->map);
    is_current = newer == NULL && has_current_replica(repair);
    tide_cluster_map_free(newer);
    return is_current;
}

static bool see_file(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    const struct listing *listing = context;
    struct block_facts facts = {.status = BLOCK_UNKNOWN};
    uint32_t shard;

    if (!tide_block_name_shard(name, &shard))
        return true;
    if (is_of_canceled_split(listing->repair, name, shard, modified_ms))
        facts = (struct block_facts){.status = BLOCK_ABANDONED, .place = PLACE_RETIRED};
    if (tide__block_delete(listing->repair->folder, name, &facts, NULL) == TIDE_OK)
        return true;
    return tide__files_add(listing->files, tide_slice_str(name), size, shard) == TIDE_OK;
}

/* Looks at all files: some may have vanished, it may be time to read some again, and some may be
 * there for other nodes. */
static void look(struct repair *repair)
{
    const int64_t began_ms = tide_clock_mono_ms();
    struct files files = {0};
    struct tide_diag diag = {{0}};
    int64_t took_ms, again_ms = tide_knobs.repair_listing_ms;

    for (uint32_t i = 0; began_ms >= repair->compare_all_ms && i < repair->map->shard_count; i++)
        repair->repairs[i].compare_ms = began_ms;
    if (began_ms >= repair->compare_all_ms)
        repair->compare_all_ms = began_ms + tide_knobs.repair_listing_ms;
    if (tide_objects_list(repair->folder, "", see_file, &(struct listing){repair, &files}, &diag) ==
        TIDE_OK) {
        tide__scrub_plan(repair, &files);
        if (tide__handoff(repair, &files))
            again_ms = LOOK_SOON_MS;
    } else {
        again_ms = LOOK_SOON_MS;
        tide_log(TIDE_LOG_WARN, "ingester", "failed to list the local blocks; will retry",
                 "error=%s", diag.text);
    }
    tide__files_clear(&files);
    took_ms = tide_clock_mono_ms() - began_ms;
    repair->look_ms =
        began_ms + (again_ms > LOOK_SHARE * took_ms ? again_ms : LOOK_SHARE * took_ms);
}

/* Adds lists for the shards that are not in the last map. Returns false if there is no memory. */
static bool repairs_grow(struct repair *repair, uint32_t shard_count)
{
    const uint32_t before = repair->map == NULL ? 0 : repair->map->shard_count;
    struct repair_list *repairs;

    TIDE_ASSERT(shard_count >= before);
    if (shard_count == before)
        return true;
    repairs = tide_mem_realloc(repair->repairs, shard_count * sizeof(*repairs));
    if (repairs == NULL)
        return false;
    /* A node that was down during a split lacks the blocks of the new shard. */
    for (uint32_t i = before; i < shard_count; i++)
        repairs[i] = (struct repair_list){.compare_ms = tide_clock_mono_ms()};
    repair->repairs = repairs;
    return true;
}

/* Makes the next report describe the shards, even if they are quiescent. */
static void report_again(struct repair *repair)
{
    for (uint32_t i = 0; i < repair->map->shard_count; i++) {
        struct tide_shard *shard = tide__shard_use(repair->ingester, i);

        if (shard == NULL)
            continue;
        tide__shard_changed(shard);
        tide__shard_release(shard);
    }
}

/* Gets the newest map that this node follows. Returns false if there is none, or if all blocks are
 * in another store. While blocks are copied from one store to another, nothing is compared: the new
 * store lacks many of them. */
static bool follow_map(struct repair *repair)
{
    struct tide_cluster_map *map = tide__map_newer(repair->ingester, repair->map);
    const int64_t soon_ms = tide_clock_mono_ms() + LOOK_SOON_MS;
    bool now, before, paused;

    if (map != NULL && !repairs_grow(repair, map->shard_count)) {
        tide_cluster_map_free(map); /* The next turn gets it again. */
        return false;
    }
    if (map != NULL) {
        tide_cluster_map_free(repair->map);
        repair->map = map;
        memset(repair->silent_ms, 0, sizeof(repair->silent_ms));
        repair->look_ms = repair->look_ms < soon_ms ? repair->look_ms : soon_ms;
    }
    if (repair->map == NULL)
        return false;
    now = tide_slice_eq(tide_cluster_map_store(repair->map), TIDE_SLICE(TIDE_OBJECTS_CLUSTER));
    atomic_store_explicit(&repair->here, now, memory_order_relaxed);
    before = tide_slice_eq(tide_cluster_map_previous_store(repair->map),
                           TIDE_SLICE(TIDE_OBJECTS_CLUSTER));
    pthread_mutex_lock(&repair->lock);
    repair->clearing = !now && !before;
    pthread_mutex_unlock(&repair->lock);
    paused = !now || repair->map->previous_store_id != 0;
    if (atomic_exchange_explicit(&repair->paused, paused, memory_order_relaxed) != paused)
        report_again(repair);
    if (now || before)
        tide__repair_cleanup_reset();
    if (!paused)
        return true;
    tide__repair_forget(repair);
    atomic_store_explicit(&repair->needed, now || before, memory_order_relaxed);
    if (!now && !before && tide_clock_mono_ms() >= repair->look_ms) {
        const bool is_done = tide__repair_cleanup(repair);

        repair->look_ms =
            tide_clock_mono_ms() + (is_done ? tide_knobs.repair_listing_ms : CLEANUP_RETRY_MS);
    }
    return false;
}

/* Tells an idle check what is left. */
static void note_pending(const struct repair *repair)
{
    for (uint32_t i = 0; i < repair->map->shard_count; i++) {
        if (repair->repairs[i].count > 0)
            tide_idle_note_busy("shard %u lacks %zu blocks", i, repair->repairs[i].count);
        if (repair->repairs[i].compare_ms != 0)
            tide_idle_note_busy("shard %u has not been compared with the disk", i);
    }
    if (atomic_load_explicit(&repair->moved_count, memory_order_relaxed) > 0)
        tide_idle_note_busy("blocks wait to be handed off");
}

static int64_t turn(void *context)
{
    struct repair *repair = context;
    int64_t delay_ms;

    tide_thread_background_priority();
    if (tide_worker_stopping(repair->worker))
        return TIDE_WORKER_IDLE;
    if (tide_idle_check() > repair->idle_check) {
        repair->idle_check = tide_idle_check();
        repair->look_ms = 0;
        repair->compare_all_ms = 0;
    }
    if (!follow_map(repair))
        return POLL_MS;
    if (tide__scrub_suspect(repair))
        return 0;
    if (tide_clock_mono_ms() >= repair->look_ms)
        look(repair);
    tide__repair_compare(repair);
    if (tide_idle_check() != 0)
        note_pending(repair);
    delay_ms = tide_mover_delay_ms(&repair->mover);
    if (delay_ms > 0)
        return tide_min_i64(delay_ms, POLL_MS);
    return tide__repair_copy(repair) || tide__scrub_next(repair) ? 0 : POLL_MS;
}

/* ---- From the outside ---- */

static void collect(void *context, struct tide_buf *out)
{
    static const struct {
        const char *name, *help;
    } gauges[] = {
        {"tide_ingester_blocks_under_replicated",
         "Blocks that this ingester should have and has not copied from other replicas yet."},
        {"tide_ingester_blocks_under_replicated_bytes", "Size of the under-replicated blocks."},
        {"tide_ingester_repair_remaining_seconds",
         "Estimated time until the under-replicated blocks are copied."},
        {"tide_ingester_blocks_lost", "Under-replicated blocks of which no ingester has an intact "
                                      "copy. Queries that need one fail."},
        {"tide_ingester_handoff_pending_blocks", "Blocks of moved shards that this ingester keeps "
                                                 "until the new replicas have copied them."},
        {"tide_ingester_handoff_pending_bytes", "Size of the blocks pending handoff."}};
    struct repair *repair = context;
    const struct repair_totals totals = tide__repair_totals(repair);
    const uint64_t values[] = {totals.missing_blocks,
                               totals.missing_bytes,
                               totals.remaining_s,
                               totals.lost_blocks,
                               atomic_load_explicit(&repair->moved_count, memory_order_relaxed),
                               atomic_load_explicit(&repair->moved_bytes, memory_order_relaxed)};

    for (size_t i = 0; i < sizeof(gauges) / sizeof(gauges[0]); i++) {
        tide_metrics_family(out, gauges[i].name, "gauge", gauges[i].help);
        tide_metrics_sample(out, gauges[i].name, "", (double)values[i]);
    }
}

bool tide__repair_has_blocks(const struct tide_ingester *ingester)
{
    return ingester->repair != NULL &&
           atomic_load_explicit(&ingester->repair->here, memory_order_relaxed);
}

uint64_t tide__repair_missing_bytes(const struct tide_shard *shard)
{
    return atomic_load_explicit(&shard->repair_part->missing_bytes, memory_order_relaxed);
}

void tide__repair_report_shard(const struct tide_shard *shard, Cluster__ShardReport *out)
{
    const struct repair *repair = shard->ingester->repair;
    const int64_t now_ms = tide_clock_mono_ms(),
                  copying_ms = atomic_load(&shard->repair_part->copying_ms);

    if (repair == NULL || atomic_load_explicit(&repair->paused, memory_order_relaxed))
        return;
    out->blocks_under_replicated =
        atomic_load_explicit(&shard->repair_part->missing_blocks, memory_order_relaxed);
    out->blocks_under_replicated_bytes =
        atomic_load_explicit(&shard->repair_part->missing_bytes, memory_order_relaxed);
    if (copying_ms == 0)
        out->blocks = CLUSTER__SHARD_REPORT__BLOCKS__UNCHECKED;
    else if (now_ms >= copying_ms)
        out->blocks = CLUSTER__SHARD_REPORT__BLOCKS__COPYING;
    else if (now_ms >= atomic_load(&shard->repair_part->unreachable_ms))
        out->blocks = CLUSTER__SHARD_REPORT__BLOCKS__UNREACHABLE;
}

void tide__repair_report(const struct tide_ingester *ingester, Cluster__Report *out)
{
    const struct repair *repair = ingester->repair;

    if (repair == NULL)
        return;
    out->blocks_needed = atomic_load_explicit(&repair->needed, memory_order_relaxed);
    out->blocks_moved = atomic_load_explicit(&repair->moved_count, memory_order_relaxed);
    out->blocks_moved_bytes = atomic_load_explicit(&repair->moved_bytes, memory_order_relaxed);
}

const size_t tide__repair_part_bytes = sizeof(struct repair_part);

enum tide_err tide__repair_start(struct tide_ingester *ingester)
{
    struct repair *repair;
    enum tide_err err;

    if (ingester->replicas == NULL || ingester->cluster.own_blocks == NULL)
        return TIDE_OK;
    repair = tide_mem_new(sizeof(*repair));
    if (repair == NULL)
        return TIDE_ERR_NO_MEMORY;
    repair->ingester = ingester;
    repair->folder = ingester->cluster.own_blocks;
    atomic_init(&repair->needed, true);
    snprintf(repair->copy_path, sizeof(repair->copy_path), "%s/copied-block", ingester->data_dir);
    repair->mover = (struct tide_mover){.signals = &ingester->options.signals,
                                        .temp_path = repair->copy_path,
                                        .reserve_bytes = ingester->options.disk_free_bytes_min,
                                        .stop = &repair->stop};
    repair->copy_bytes_per_s = ingester->options.copy_bytes_per_s;
    if (repair->copy_bytes_per_s == 0)
        repair->copy_bytes_per_s = BYTES_PER_S_DEFAULT;
    repair->mover.bytes_per_s = repair->copy_bytes_per_s;
    pthread_mutex_init(&repair->lock, NULL);
    ingester->repair = repair;
    tide_metrics_collector_add(collect, repair);
    err = tide_worker_new(turn, repair, 1, &repair->worker);
    tide_worker_watch(repair->worker, "repair");
    return err;
}

void tide__repair_stop(struct tide_ingester *ingester)
{
    struct repair *repair = ingester->repair;

    if (repair == NULL)
        return;
    atomic_store_explicit(&repair->stop, true, memory_order_relaxed);
    tide_metrics_collector_remove(collect, repair);
    tide_worker_free(repair->worker);
    for (uint32_t i = 0; repair->repairs != NULL && i < repair->map->shard_count; i++)
        tide__repair_list_clear(&repair->repairs[i]);
    tide_mem_free(repair->repairs);
    tide__files_clear(&repair->due);
    tide_cluster_map_free(repair->map);
    pthread_mutex_destroy(&repair->lock);
    tide_mem_free(repair);
    ingester->repair = NULL;
}
