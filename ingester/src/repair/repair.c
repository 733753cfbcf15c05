#include "repair_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/thread.h"

#include "cluster.pb-c.h"

#include <stdio.h>

#define POLL_MS 200
/* The folder is compared this long after a change of a shard's list. Until then the leader may
 * still be sending a new block. */
#define SETTLE_MS 1000
/* How often the folder is listed: in any case, and while other nodes may need blocks of it. But
 * listing never takes more than one part of LOOK_SHARE of the time. */
#define LOOK_MS 600000
#define LOOK_SOON_MS 1000
#define LOOK_SHARE 20
/* Entries that a replica may lack and still know which blocks its shard has. */
#define LAG_MAX 100u
#define RATE_DEFAULT ((uint64_t)32 << 20)

/* ---- Lists of files ---- */

enum tide_err tide__files_add(struct files *files, struct tide_slice name, uint64_t bytes,
                              uint32_t shard)
{
    enum tide_err err = tide_mem_grow((void **)&files->list, &files->capacity, files->count + 1,
                                      sizeof(*files->list));
    const char *copy;

    if (err == TIDE_OK && files->names == NULL)
        files->names = tide_arena_new(0);
    if (err != TIDE_OK || files->names == NULL)
        return TIDE_ERR_NO_MEMORY;
    copy = tide_arena_printf(files->names, "%.*s", TIDE_SLICE_ARGS(name));
    if (copy == NULL)
        return TIDE_ERR_NO_MEMORY;
    files->list[files->count++] = (struct file){copy, bytes, shard};
    return TIDE_OK;
}

void tide__files_clear(struct files *files)
{
    tide_arena_free(files->names);
    tide_mem_free(files->list);
    *files = (struct files){0};
}

/* ---- What a shard should have ---- */

struct gathering {
    struct wants *wants;
    size_t capacity;
    enum tide_err err;
};

/* Implements tide_catalog_sink.block. */
static void gather(void *context, const struct tide_block_entry *block)
{
    struct gathering *g = context;
    struct wants *wants = g->wants;
    const char *name;

    if (g->err == TIDE_OK)
        g->err = tide_mem_grow((void **)&wants->list, &g->capacity, wants->count + 1,
                               sizeof(*wants->list));
    if (g->err != TIDE_OK)
        return;
    name = tide_arena_printf(wants->names, "%.*s", TIDE_SLICE_ARGS(block->name));
    if (name == NULL)
        g->err = TIDE_ERR_NO_MEMORY;
    else
        wants->list[wants->count++] = (struct want){
            .name = tide_slice_str(name), .bytes = block->bytes, .newest_ms = block->max_ms};
}

static void wants_clear(struct wants *wants)
{
    tide_mem_free(wants->list);
    tide_arena_free(wants->names);
    *wants = (struct wants){0};
}

/* Gets all blocks of the shard. */
static enum tide_err wants_all(struct tide_shard *shard, struct wants *out)
{
    struct gathering g = {.wants = out, .err = TIDE_OK};
    const struct tide_catalog_sink sink = {&g, gather, NULL};
    struct shard_state *state;

    out->names = tide_arena_new(0);
    if (out->names == NULL)
        return TIDE_ERR_NO_MEMORY;
    state = tide__shard_state(shard);
    pthread_rwlock_rdlock(&state->lock);
    tide__catalog_list(&state->blocks, &sink);
    pthread_rwlock_unlock(&state->lock);
    tide__state_unref(state);
    return g.err;
}

bool tide__repair_has(struct tide_objects *folder, const char *name, uint64_t bytes)
{
    struct tide_blob blob;
    bool has;

    if (tide_objects_get(folder, name, &blob, NULL) != TIDE_OK)
        return false;
    has = blob.size == bytes;
    tide_blob_close(&blob);
    return has;
}

/* Leaves only the blocks that the folder lacks or has damaged. Takes over from before what is known
 * about them. Both lists are sorted by name. */
static void wants_reduce(struct keeper *keeper, struct wants *wants, const struct wants *before)
{
    size_t kept = 0, old = 0;

    for (size_t i = 0; i < wants->count; i++) {
        struct want *want = &wants->list[i];
        const struct want *same = NULL;

        while (old < before->count && tide_slice_cmp(before->list[old].name, want->name) < 0)
            old++;
        if (old < before->count && tide_slice_eq(before->list[old].name, want->name))
            same = &before->list[old];
        if ((same == NULL || !same->damaged) &&
            tide__repair_has(keeper->folder, (const char *)want->name.ptr, want->bytes))
            continue;
        if (same != NULL) {
            want->retry_ms = same->retry_ms;
            want->failures = same->failures;
            want->damaged = same->damaged;
            want->lost = same->lost;
        }
        wants->list[kept++] = *want;
    }
    wants->count = kept;
}

/* Tells reports how much the shard lacks. */
static void wants_tell(struct keeper *keeper, uint32_t id)
{
    const struct wants *wants = &keeper->wants[id];
    struct tide_shard *shard = tide__shard_use(keeper->ingester, id);
    uint64_t bytes = 0, lost = 0, before;

    if (shard == NULL)
        return;
    for (size_t i = 0; i < wants->count; i++) {
        bytes += wants->list[i].bytes;
        lost += wants->list[i].lost;
    }
    atomic_store_explicit(&shard->lacking_bytes, bytes, memory_order_relaxed);
    atomic_store_explicit(&shard->lost_blocks, lost, memory_order_relaxed);
    before = atomic_exchange_explicit(&shard->lacking_blocks, wants->count, memory_order_relaxed);
    tide__shard_changed(shard);
    tide__shard_release(shard);
    if ((before == 0) != (wants->count == 0))
        tide_log(TIDE_LOG_INFO, "ingester",
                 before == 0 ? "copying blocks from other nodes: this node lacks some"
                             : "this node has all blocks of the shard again",
                 "shard=%u blocks=%zu bytes=%llu", id, wants->count, (unsigned long long)bytes);
}

void tide__repair_copy_done(struct keeper *keeper, uint32_t shard, size_t at, bool copied)
{
    struct wants *wants = &keeper->wants[shard];

    if (copied) {
        wants->count--;
        memmove(&wants->list[at], &wants->list[at + 1],
                (wants->count - at) * sizeof(wants->list[0]));
    }
    wants_tell(keeper, shard);
}

void tide__repair_corrupted(struct keeper *keeper, uint32_t shard, const char *name)
{
    struct wants *wants = &keeper->wants[shard];
    const struct tide_slice text = tide_slice_str(name);
    struct want *list;
    size_t at = 0;

    while (at < wants->count && tide_slice_cmp(wants->list[at].name, text) < 0)
        at++;
    if (at == wants->count || !tide_slice_eq(wants->list[at].name, text)) {
        if (wants->names == NULL)
            wants->names = tide_arena_new(0);
        name = wants->names == NULL ? NULL : tide_arena_printf(wants->names, "%s", name);
        list =
            name == NULL ? NULL : tide_mem_realloc(wants->list, (wants->count + 1) * sizeof(*list));
        if (list == NULL)
            return; /* The next check finds the damage again. */
        memmove(&list[at + 1], &list[at], (wants->count++ - at) * sizeof(*list));
        list[at] = (struct want){.name = tide_slice_str(name)};
        wants->list = list;
    }
    wants->list[at].damaged = true;
    wants->compare_ms = tide_clock_mono_ms(); /* The comparison learns its size. */
}

/* ---- Comparing ---- */

bool tide__repair_is_current(const struct tide_shard *shard)
{
    struct tide_raft_group_stats stats;

    tide_raft_group_stats(shard->group, &stats);
    return stats.leader != 0 && !stats.fetching && !stats.lost && stats.stopped_index == 0 &&
           stats.applied_index + LAG_MAX >= stats.commit_index;
}

/* Finds out which blocks of the shard the folder lacks. */
static enum tide_err compare(struct keeper *keeper, struct tide_shard *shard)
{
    struct wants now = {0}, *wants = &keeper->wants[shard->id];
    enum tide_err err = wants_all(shard, &now);

    if (err != TIDE_OK) {
        wants_clear(&now);
        return err;
    }
    wants_reduce(keeper, &now, wants);
    wants_clear(wants);
    if (now.count == 0)
        wants_clear(&now);
    *wants = now;
    wants_tell(keeper, shard->id);
    return TIDE_OK;
}

/* Compares the shards whose lists have changed. A replica that is behind may still list blocks that
 * are gone, so it waits. */
static void compare_changed(struct keeper *keeper)
{
    tide__dirty_begin(&keeper->looks);
    for (uint32_t i = 0; i < keeper->map->shard_count; i++) {
        struct wants *wants = &keeper->wants[i];
        const bool due = tide__dirty_check(&keeper->looks, keeper->ingester, i);
        struct tide_shard *shard;
        int64_t now_ms;

        if (!due && wants->compare_ms == 0)
            continue;
        shard = tide__shard_use(keeper->ingester, i);
        now_ms = tide_clock_mono_ms();
        if (shard == NULL || shard->doomed) {
            wants_clear(wants);
        } else {
            if (atomic_exchange_explicit(&shard->blocks_changed, false, memory_order_relaxed) &&
                wants->compare_ms == 0)
                wants->compare_ms = now_ms + SETTLE_MS;
            if (wants->compare_ms != 0 && now_ms >= wants->compare_ms &&
                tide__repair_is_current(shard) && compare(keeper, shard) != TIDE_OK)
                wants->compare_ms = now_ms + SETTLE_MS; /* There was no memory. */
        }
        if (shard != NULL)
            tide__shard_release(shard);
    }
}

/* ---- Listing the folder ---- */

static bool see_file(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct files *files = context;
    uint32_t shard;

    (void)modified_ms;
    return !tide_block_name_shard(name, &shard) ||
           tide__files_add(files, tide_slice_str(name), size, shard) == TIDE_OK;
}

bool tide__repair_holds(const struct keeper *keeper, uint32_t id)
{
    struct tide_shard *shard = tide__shard_use(keeper->ingester, id);

    if (shard != NULL)
        tide__shard_release(shard);
    return shard != NULL ||
           (id < keeper->map->shard_count &&
            tide_cluster_shard_replica_on(&keeper->map->shards[id],
                                          keeper->ingester->replicas->cluster.node) != NULL);
}

bool tide__repair_stays(const struct keeper *keeper, uint32_t id)
{
    const struct tide_cluster_replica *replica = tide_cluster_shard_replica_on(
        &keeper->map->shards[id], keeper->ingester->replicas->cluster.node);

    return replica != NULL && replica->state != TIDE_REPLICA_LEAVING;
}

/* Looks at all files: some may have vanished, it may be time to read some again, and some may be
 * there for other nodes. */
static void look(struct keeper *keeper)
{
    const int64_t began_ms = tide_clock_mono_ms();
    struct files files = {0};
    struct tide_diag diag = {{0}};
    int64_t took_ms, again_ms = LOOK_MS;

    for (uint32_t i = 0; began_ms >= keeper->compare_all_ms && i < keeper->map->shard_count; i++)
        keeper->wants[i].compare_ms = began_ms;
    if (began_ms >= keeper->compare_all_ms)
        keeper->compare_all_ms = began_ms + LOOK_MS;
    if (tide_objects_list(keeper->folder, "", see_file, &files, &diag) == TIDE_OK) {
        tide__scrub_plan(keeper, &files);
        if (tide__handoff(keeper, &files))
            again_ms = LOOK_SOON_MS;
    } else {
        again_ms = LOOK_SOON_MS;
        tide_log(TIDE_LOG_WARN, "ingester", "cannot list the blocks of this node, trying again",
                 "error=%s", diag.text);
    }
    tide__files_clear(&files);
    took_ms = tide_clock_mono_ms() - began_ms;
    keeper->look_ms =
        began_ms + (again_ms > LOOK_SHARE * took_ms ? again_ms : LOOK_SHARE * took_ms);
}

/* ---- The worker ---- */

static bool is_cluster(struct tide_slice settings)
{
    return tide_slice_eq(tide_settings_get(settings, TIDE_SLICE("blocks.store")),
                         TIDE_SLICE("cluster"));
}

/* Forgets what the shards lack, since their blocks are in another store. */
static void wants_forget(struct keeper *keeper)
{
    for (uint32_t i = 0; i < keeper->map->shard_count; i++) {
        if (keeper->wants[i].count == 0)
            continue;
        wants_clear(&keeper->wants[i]);
        wants_tell(keeper, i);
    }
    keeper->compare_all_ms = 0;
}

/* Gets the newest map that this node follows. Returns false if there is none, or if all blocks are
 * in another store. While blocks are copied from one store to another, nothing is compared: the new
 * store lacks many of them. */
static bool follow_map(struct keeper *keeper)
{
    struct tide_cluster_map *map = tide__map_newer(keeper->ingester, keeper->map);
    const int64_t soon_ms = tide_clock_mono_ms() + LOOK_SOON_MS;
    bool now, before;

    if (map != NULL) {
        if (keeper->wants == NULL)
            keeper->wants = tide_mem_array(map->shard_count, sizeof(*keeper->wants));
        tide_cluster_map_free(keeper->map);
        keeper->map = map;
        memset(keeper->silent_ms, 0, sizeof(keeper->silent_ms));
        keeper->look_ms = keeper->look_ms < soon_ms ? keeper->look_ms : soon_ms;
    }
    if (keeper->map == NULL || keeper->wants == NULL)
        return false;
    now = is_cluster(tide_buf_view(&keeper->map->settings));
    atomic_store_explicit(&keeper->here, now, memory_order_relaxed);
    before = keeper->map->previous_store_mark != 0 &&
             is_cluster(tide_buf_view(&keeper->map->previous_store));
    pthread_mutex_lock(&keeper->lock);
    keeper->clearing = !now && !before;
    pthread_mutex_unlock(&keeper->lock);
    if (now && keeper->map->previous_store_mark == 0)
        return true;
    wants_forget(keeper);
    atomic_store_explicit(&keeper->needed, now || before, memory_order_relaxed);
    if (!now && !before && tide_clock_mono_ms() >= keeper->look_ms) {
        tide__repair_cleanup(keeper);
        keeper->look_ms = tide_clock_mono_ms() + LOOK_MS;
    }
    return false;
}

void tide__repair_throttle(struct keeper *keeper, int64_t began_ms, uint64_t bytes)
{
    const uint64_t limit = keeper->ingester->options.copy_bytes_per_s;
    const int64_t until_ms =
        began_ms + (int64_t)(bytes * 1000 / (limit == 0 ? RATE_DEFAULT : limit));

    if (until_ms > keeper->free_ms)
        keeper->free_ms = until_ms;
}

static int64_t turn(void *context)
{
    struct keeper *keeper = context;
    int64_t now_ms;

    tide_thread_background_priority();
    if (tide_worker_stopping(keeper->worker))
        return TIDE_WORKER_IDLE;
    if (!follow_map(keeper))
        return POLL_MS;
    if (tide__scrub_suspect(keeper))
        return 0;
    if (tide_clock_mono_ms() >= keeper->look_ms)
        look(keeper);
    compare_changed(keeper);
    now_ms = tide_clock_mono_ms();
    if (now_ms < keeper->free_ms)
        return keeper->free_ms - now_ms < POLL_MS ? keeper->free_ms - now_ms : POLL_MS;
    return tide__repair_copy(keeper) || tide__scrub_next(keeper) ? 0 : POLL_MS;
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
        {"tide_ingester_blocks_lost", "Under-replicated blocks of which no ingester has an intact "
                                      "copy. Queries that need one fail."},
        {"tide_ingester_handoff_pending_blocks", "Blocks of moved shards that this ingester keeps "
                                                 "until the new replicas have copied them."},
        {"tide_ingester_handoff_pending_bytes", "Size of the blocks pending handoff."}};
    struct keeper *keeper = context;
    uint64_t values[5] = {[3] = atomic_load_explicit(&keeper->moved_count, memory_order_relaxed),
                          [4] = atomic_load_explicit(&keeper->moved_bytes, memory_order_relaxed)};

    for (uint32_t i = 0; i < atomic_load(&keeper->ingester->shard_count); i++) {
        struct tide_shard *shard = tide__shard_use(keeper->ingester, i);

        if (shard == NULL)
            continue;
        values[0] += atomic_load_explicit(&shard->lacking_blocks, memory_order_relaxed);
        values[1] += atomic_load_explicit(&shard->lacking_bytes, memory_order_relaxed);
        values[2] += atomic_load_explicit(&shard->lost_blocks, memory_order_relaxed);
        tide__shard_release(shard);
    }
    for (size_t i = 0; i < sizeof(gauges) / sizeof(gauges[0]); i++) {
        tide_metrics_family(out, gauges[i].name, "gauge", gauges[i].help);
        tide_metrics_sample(out, gauges[i].name, "", (double)values[i]);
    }
}

bool tide__repair_has_blocks(const struct tide_ingester *ingester)
{
    return ingester->keeper != NULL &&
           atomic_load_explicit(&ingester->keeper->here, memory_order_relaxed);
}

void tide__repair_report(const struct tide_ingester *ingester, Cluster__Report *out)
{
    const struct keeper *keeper = ingester->keeper;

    if (keeper == NULL)
        return;
    out->blocks_needed = atomic_load_explicit(&keeper->needed, memory_order_relaxed);
    out->blocks_moved = atomic_load_explicit(&keeper->moved_count, memory_order_relaxed);
    out->blocks_moved_bytes = atomic_load_explicit(&keeper->moved_bytes, memory_order_relaxed);
}

enum tide_err tide__repair_start(struct tide_ingester *ingester)
{
    struct keeper *keeper;

    if (ingester->replicas == NULL || ingester->replicas->cluster.own_blocks == NULL)
        return TIDE_OK;
    keeper = tide_mem_new(sizeof(*keeper));
    if (keeper == NULL)
        return TIDE_ERR_NO_MEMORY;
    keeper->ingester = ingester;
    keeper->folder = ingester->replicas->cluster.own_blocks;
    atomic_init(&keeper->needed, true);
    snprintf(keeper->copy_path, sizeof(keeper->copy_path), "%s/copied-block", ingester->data_dir);
    pthread_mutex_init(&keeper->lock, NULL);
    ingester->keeper = keeper;
    tide_metrics_collector_add(collect, keeper);
    return tide_worker_new(turn, keeper, 1, &keeper->worker);
}

void tide__repair_stop(struct tide_ingester *ingester)
{
    struct keeper *keeper = ingester->keeper;

    if (keeper == NULL)
        return;
    atomic_store_explicit(&keeper->stop, true, memory_order_relaxed);
    tide_metrics_collector_remove(collect, keeper);
    tide_worker_free(keeper->worker);
    for (uint32_t i = 0; keeper->wants != NULL && i < keeper->map->shard_count; i++)
        wants_clear(&keeper->wants[i]);
    tide_mem_free(keeper->wants);
    tide__files_clear(&keeper->due);
    tide_cluster_map_free(keeper->map);
    pthread_mutex_destroy(&keeper->lock);
    tide_mem_free(keeper);
    ingester->keeper = NULL;
}
