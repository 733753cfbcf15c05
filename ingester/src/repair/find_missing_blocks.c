/* Compares the catalog of each shard with the blocks on this node's disk, and lists what needs
 * repair. */
#include "repair_state_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"

#include "cluster.pb-c.h"

#include <stdio.h>

/* The folder is compared this long after a change of a shard's list. Until then the leader may
 * still be sending a new block. */
#define SETTLE_MS 1000
/* Entries that a replica may lack and still know which blocks its shard has. */
#define LAG_MAX 100u
/* How long compaction may take to rewrite the next shared block: to notice it, which takes longer
 * with many shards, and to read it. */
#define REWRITE_MS 15000
#define REWRITE_PER_SHARD_MS 300
#define REWRITE_BYTES_PER_MS 4096u
#define REWRITE_MS_MAX 300000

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
    struct repair_list *repairs;
    size_t capacity;
    enum tide_err err;
};

/* Implements tide__block_sink. */
static void gather(void *context, const struct block *wanted)
{
    const struct tide_block_entry *block = &wanted->entry;
    struct gathering *g = context;
    struct repair_list *repairs = g->repairs;
    const char *name;

    if (g->err == TIDE_OK)
        g->err = tide_mem_grow((void **)&repairs->list, &g->capacity, repairs->count + 1,
                               sizeof(*repairs->list));
    if (g->err != TIDE_OK)
        return;
    name = tide_arena_printf(repairs->names, "%.*s", TIDE_SLICE_ARGS(block->name));
    if (name == NULL)
        g->err = TIDE_ERR_NO_MEMORY;
    else
        repairs->list[repairs->count++] =
            (struct repair_task){.name = tide_slice_str(name),
                                 .bytes = block->bytes,
                                 .newest_ms = block->max_ms,
                                 .restorable = wanted->mark.state == MARK_RESTORABLE,
                                 .shared = block->share > 0};
}

void tide__repair_list_clear(struct repair_list *repairs)
{
    tide_mem_free(repairs->list);
    tide_arena_free(repairs->names);
    *repairs = (struct repair_list){0};
}

static int by_name(const void *a, const void *b)
{
    const struct repair_task *x = a, *y = b;

    return tide_slice_cmp(x->name, y->name);
}

/* Gets all blocks that a replica of the shard has to have. */
static enum tide_err repairs_all(struct tide_shard *shard, struct repair_list *out)
{
    struct gathering g = {.repairs = out, .err = TIDE_OK};
    struct shard_state *state;

    out->names = tide_arena_new(0);
    if (out->names == NULL)
        return TIDE_ERR_NO_MEMORY;
    state = tide__shard_state(shard);
    tide__blocks_list_wanted(state, gather, &g);
    tide__state_unref(state);
    tide_sort(out->list, out->count, sizeof(*out->list), by_name);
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

/* Leaves only the blocks that the folder lacks or has corrupted. Takes over from before what is
 * known about them. Both lists are sorted by name. */
static void repairs_reduce(struct repair *repair, struct repair_list *repairs,
                           const struct repair_list *before, int64_t due_ms)
{
    size_t kept = 0, old = 0;

    for (size_t i = 0; i < repairs->count; i++) {
        struct repair_task *repair_task = &repairs->list[i];
        const struct repair_task *same = NULL;

        while (old < before->count && tide_slice_cmp(before->list[old].name, repair_task->name) < 0)
            old++;
        if (old < before->count && tide_slice_eq(before->list[old].name, repair_task->name))
            same = &before->list[old];
        if ((same == NULL || !same->damaged) &&
            tide__repair_has(repair->folder, (const char *)repair_task->name.ptr,
                             repair_task->bytes))
            continue;
        repair_task->due_ms = due_ms;
        if (same != NULL) {
            repair_task->due_ms = tide_min_i64(due_ms, same->due_ms);
            repair_task->unreachable = same->unreachable;
            repair_task->retry_ms = same->retry_ms;
            repair_task->failures = same->failures;
            repair_task->damaged = same->damaged;
            repair_task->lost = same->lost;
        }
        repairs->list[kept++] = *repair_task;
    }
    repairs->count = kept;
}

static bool is_checked(const struct tide_shard *shard)
{
    return atomic_load(&shard->repair_part->copying_ms) != 0;
}

/* Publishes for the reports how much of the shard's blocks is missing on this node. */
static void report_missing_blocks(struct repair *repair, uint32_t id, bool compared)
{
    const struct repair_list *repairs = &repair->repairs[id];
    struct tide_shard *shard = tide__shard_use(repair->ingester, id);
    uint64_t count = 0, bytes = 0, lost = 0, before;
    int64_t copying_ms = INT64_MAX, unreachable_ms = INT64_MAX;

    if (shard == NULL)
        return;
    for (size_t i = 0; i < repairs->count; i++) {
        int64_t *due_ms = repairs->list[i].unreachable ? &unreachable_ms : &copying_ms;

        if (repairs->list[i].restorable)
            continue;
        count++;
        if (!repairs->list[i].lost)
            *due_ms = tide_min_i64(*due_ms, repairs->list[i].due_ms);
        bytes += repairs->list[i].bytes;
        lost += repairs->list[i].lost;
    }
    atomic_store_explicit(&shard->repair_part->missing_bytes, bytes, memory_order_relaxed);
    atomic_store_explicit(&shard->repair_part->lost_blocks, lost, memory_order_relaxed);
    before =
        atomic_exchange_explicit(&shard->repair_part->missing_blocks, count, memory_order_relaxed);
    atomic_store(&shard->repair_part->unreachable_ms, unreachable_ms);
    if (compared || is_checked(shard))
        atomic_store(&shard->repair_part->copying_ms, copying_ms);
    tide__shard_changed(shard);
    tide__shard_release(shard);
    if ((before == 0) != (count == 0))
        tide_log(TIDE_LOG_INFO, "ingester",
                 before == 0 ? "blocks are missing on this node; copying them from other nodes"
                             : "this node has all blocks of the shard again",
                 "shard=%u blocks=%llu bytes=%llu", id, (unsigned long long)count,
                 (unsigned long long)bytes);
}

void tide__repair_copy_done(struct repair *repair, uint32_t shard, size_t at, bool copied)
{
    struct repair_list *repairs = &repair->repairs[shard];

    TIDE_ASSERT(at < repairs->count);
    if (copied) {
        repairs->count--;
        memmove(&repairs->list[at], &repairs->list[at + 1],
                (repairs->count - at) * sizeof(repairs->list[0]));
    }
    report_missing_blocks(repair, shard, false);
}

void tide__repair_corrupted(struct repair *repair, uint32_t shard, const char *name)
{
    struct repair_list *repairs = &repair->repairs[shard];
    const struct tide_slice text = tide_slice_str(name);
    struct repair_task *list;
    size_t at = 0;

    while (at < repairs->count && tide_slice_cmp(repairs->list[at].name, text) < 0)
        at++;
    if (at == repairs->count || !tide_slice_eq(repairs->list[at].name, text)) {
        if (repairs->names == NULL)
            repairs->names = tide_arena_new(0);
        name = repairs->names == NULL ? NULL : tide_arena_printf(repairs->names, "%s", name);
        list = name == NULL ? NULL
                            : tide_mem_realloc(repairs->list, (repairs->count + 1) * sizeof(*list));
        if (list == NULL)
            return; /* The next check finds the corruption again. */
        memmove(&list[at + 1], &list[at], (repairs->count++ - at) * sizeof(*list));
        list[at] =
            (struct repair_task){.name = tide_slice_str(name), .due_ms = tide_clock_mono_ms()};
        repairs->list = list;
    }
    repairs->list[at].damaged = true;
    repairs->compare_ms = tide_clock_mono_ms(); /* The comparison learns its size. */
}

/* ---- Comparing ---- */

bool tide__repair_is_current(struct tide_shard *shard)
{
    struct shard_state *state = tide__shard_state(shard);
    /* A shard that a split has made owns nothing until it has its first checkpoint. */
    const bool has_catalog = tide_keys_count(state->range.keys) > 0;
    struct tide_raft_group_stats stats;

    tide__state_unref(state);
    tide_raft_group_stats(shard->group, &stats);
    /* The commit index of a follower says nothing until it has caught up once. */
    return has_catalog && (stats.leads || stats.complete_ms != 0) && stats.leader != 0 &&
           !stats.fetching && !stats.lost && stats.stopped_index == 0 &&
           stats.applied_index + LAG_MAX >= stats.commit_index;
}

/* Returns the number of shared blocks in a list, and raises *bytes_max to the size of each. */
static size_t count_shared(const struct repair_list *repairs, uint64_t *bytes_max)
{
    size_t count = 0;

    for (size_t i = 0; i < repairs->count; i++) {
        count += repairs->list[i].shared;
        if (repairs->list[i].shared && repairs->list[i].bytes > *bytes_max)
            *bytes_max = repairs->list[i].bytes;
    }
    return count;
}

/* Compaction rewrites shared blocks once shards are on different nodes, and sends a new replica
 * only its own keys. Returns how long the replica waits for that: as long as it makes progress. */
static int64_t rewrite_deadline(const struct repair *repair, const struct repair_list *before,
                                const struct repair_list *now)
{
    uint64_t bytes_max = 0;

    if (count_shared(now, &bytes_max) == count_shared(before, &bytes_max))
        return before->rewrite_ms;
    if (tide_cluster_map_is_colocated(repair->map))
        return 0;
    return tide_clock_mono_ms() +
           tide_min_i64(REWRITE_MS + (int64_t)repair->map->shard_count * REWRITE_PER_SHARD_MS +
                            (int64_t)(bytes_max / REWRITE_BYTES_PER_MS),
                        REWRITE_MS_MAX);
}

/* Finds out which blocks of the shard the folder lacks. */
static enum tide_err compare(struct repair *repair, struct tide_shard *shard)
{
    struct repair_list now = {0}, *repairs = &repair->repairs[shard->id];
    enum tide_err err = repairs_all(shard, &now);

    if (err != TIDE_OK) {
        tide__repair_list_clear(&now);
        return err;
    }
    repairs_reduce(repair, &now, repairs,
                   tide_clock_mono_ms() + (is_checked(shard) ? tide_knobs.repair_new_block_ms : 0));
    now.rewrite_ms = rewrite_deadline(repair, repairs, &now);
    tide__repair_list_clear(repairs);
    if (now.count == 0)
        tide__repair_list_clear(&now);
    *repairs = now;
    report_missing_blocks(repair, shard->id, true);
    return TIDE_OK;
}

void tide__repair_compare(struct repair *repair)
{
    tide__dirty_begin(&repair->dirty);
    for (uint32_t i = 0; i < repair->map->shard_count; i++) {
        struct repair_list *repairs = &repair->repairs[i];
        const bool due = tide__dirty_check(&repair->dirty, repair->ingester, i);
        struct tide_shard *shard;
        int64_t now_ms;

        if (!due && repairs->compare_ms == 0)
            continue;
        shard = tide__shard_use(repair->ingester, i);
        now_ms = tide_clock_mono_ms();
        if (shard == NULL || shard->is_discarded) {
            tide__repair_list_clear(repairs);
        } else {
            if (atomic_exchange_explicit(&shard->blocks_changed, false, memory_order_relaxed) &&
                repairs->compare_ms == 0)
                repairs->compare_ms = now_ms + SETTLE_MS;
            if (!is_checked(shard)) /* Readiness waits for the first comparison. */
                repairs->compare_ms = now_ms;
            if (repairs->compare_ms != 0 && now_ms >= repairs->compare_ms &&
                tide__repair_is_current(shard) && compare(repair, shard) != TIDE_OK)
                repairs->compare_ms = now_ms + SETTLE_MS; /* There was no memory. */
        }
        if (shard != NULL)
            tide__shard_release(shard);
    }
}

/* ---- For the other steps of the worker ---- */

bool tide__repair_holds(const struct repair *repair, uint32_t id)
{
    struct tide_shard *shard = tide__shard_use(repair->ingester, id);

    if (shard != NULL)
        tide__shard_release(shard);
    return shard != NULL || (id < repair->map->shard_count &&
                             tide_cluster_shard_replica_on(&repair->map->shards[id],
                                                           repair->ingester->cluster.node) != NULL);
}

bool tide__repair_stays(const struct repair *repair, uint32_t id)
{
    const struct tide_cluster_replica *replica =
        tide_cluster_shard_replica_on(&repair->map->shards[id], repair->ingester->cluster.node);

    return replica != NULL && replica->state != TIDE_REPLICA_LEAVING;
}

void tide__repair_forget(struct repair *repair)
{
    for (uint32_t i = 0; i < repair->map->shard_count; i++) {
        if (repair->repairs[i].count == 0)
            continue;
        tide__repair_list_clear(&repair->repairs[i]);
        report_missing_blocks(repair, i, false);
    }
    repair->compare_all_ms = 0;
}
