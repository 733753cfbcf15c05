/* Hands off the blocks of shards that have moved away: they stay until all new replicas have them.
 * Also reports to other nodes which blocks this one has. */
#include "repair_state_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

/* ---- Responses to other nodes ---- */

static bool is_clearing(struct repair *repair)
{
    bool clearing;

    pthread_mutex_lock(&repair->lock);
    clearing = repair->clearing;
    pthread_mutex_unlock(&repair->lock);
    return clearing;
}

enum tide_err tide_ingester_blocks_status(struct tide_ingester *ingester, uint32_t id,
                                          const struct tide_block_file *files, size_t count,
                                          enum tide_block_presence *claims, struct tide_diag *diag)
{
    struct repair *repair = ingester->repair;
    struct tide_shard *shard = repair == NULL ? NULL : tide__shard_use(ingester, id);

    if (shard == NULL || shard->is_discarded || !tide__repair_is_current(shard) ||
        is_clearing(repair)) {
        if (shard != NULL)
            tide__shard_release(shard);
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                             "shard %u: this node has no up-to-date replica, or stores no blocks",
                             id);
    }
    pthread_mutex_lock(&repair->lock);
    for (size_t i = 0; i < count; i++) {
        struct block_record block;

        tide__block_lookup(ingester, id, files[i].name, &block);
        if (tide__repair_has(repair->folder, files[i].name, files[i].bytes)) {
            claims[i] = TIDE_BLOCK_PRESENT;
        } else if (tide__block_is_wanted(block.facts)) {
            TIDE_CODE_PROBE("repair: a new replica still lacks a block");
            claims[i] = TIDE_BLOCK_MISSING;
        } else {
            claims[i] = TIDE_BLOCK_UNLISTED;
        }
    }
    pthread_mutex_unlock(&repair->lock);
    tide__shard_release(shard);
    return TIDE_OK;
}

/* ---- Requests to other nodes ---- */

static int by_shard(const void *a, const void *b)
{
    const uint32_t first = ((const struct file *)a)->shard,
                   second = ((const struct file *)b)->shard;

    return (first > second) - (first < second);
}

/* The responses of all replicas about some blocks, taken together. */
struct verdict {
    struct tide_block_file files[TIDE_BLOCKS_STATUS_MAX];
    enum tide_block_presence claims[TIDE_BLOCKS_STATUS_MAX];
    bool everywhere[TIDE_BLOCKS_STATUS_MAX]; /* Every replica has it. */
    bool needed[TIDE_BLOCKS_STATUS_MAX];     /* Some replica lacks it, or may lack it. */
};

/* Requests the status of count blocks from all replicas of the shard. */
static void ask(const struct repair *repair, uint32_t id, struct verdict *v, size_t count)
{
    const struct tide_ingester_cluster *cluster = &repair->ingester->cluster;
    const struct tide_cluster_shard *shard = &repair->map->shards[id];
    uint32_t asked = 0;

    for (size_t i = 0; i < count; i++) {
        v->everywhere[i] = true;
        v->needed[i] = false;
    }
    for (uint32_t r = 0; r < shard->replica_count; r++) {
        enum tide_err err;

        if (shard->replicas[r].state == TIDE_REPLICA_LEAVING)
            continue;
        asked++;
        err = cluster->blocks_status(cluster->context, TIDE_RAFT_NODE_OF(shard->replicas[r].id), id,
                                     v->files, count, v->claims, NULL);
        for (size_t i = 0; i < count; i++) {
            v->everywhere[i] =
                v->everywhere[i] && err == TIDE_OK && v->claims[i] == TIDE_BLOCK_PRESENT;
            v->needed[i] = v->needed[i] || err != TIDE_OK || v->claims[i] == TIDE_BLOCK_MISSING;
        }
    }
    for (size_t i = 0; i < count && asked == 0; i++) {
        v->everywhere[i] = false;
        v->needed[i] = true;
    }
}

/* Deletes a block of a shard that has moved away, if that is allowed. A replica may have come back
 * to this node since the others were asked. */
static void hand_off(struct repair *repair, const struct file *file, bool homes_have_it)
{
    struct block_facts facts = {.status = BLOCK_UNKNOWN, .homes_have_it = homes_have_it};
    struct tide_diag diag = {{0}};
    enum tide_err err;

    pthread_mutex_lock(&repair->lock);
    facts.place = tide__repair_holds(repair, file->shard) ? PLACE_HOME : PLACE_AWAY;
    err = tide__block_delete(repair->folder, file->name, &facts, &diag);
    pthread_mutex_unlock(&repair->lock);
    if (err != TIDE_OK && err != TIDE_END)
        tide_log(TIDE_LOG_WARN, "ingester",
                 "failed to delete a block that was handed off to other nodes", "block=%s error=%s",
                 file->name, diag.text);
}

static uint32_t count_held(const struct repair *repair)
{
    uint32_t count = 0;

    for (uint32_t shard = 0; shard < repair->map->shard_count; shard++)
        count += tide__repair_holds(repair, shard);
    return count;
}

bool tide__handoff(struct repair *repair, struct files *files)
{
    struct verdict *v = NULL;
    uint64_t kept = 0, kept_bytes = 0;
    /* This comes first: the blocks of a replica that closes meanwhile may not be looked at. */
    const uint32_t held = count_held(repair);

    tide_sort(files->list, files->count, sizeof(*files->list), by_shard);
    for (size_t i = 0, n; i < files->count; i += n) {
        const struct file *first = &files->list[i];

        for (n = 1;
             n < TIDE_BLOCKS_STATUS_MAX && i + n < files->count && first[n].shard == first->shard;
             n++)
            ;
        if (first->shard >= repair->map->shard_count || tide__repair_holds(repair, first->shard))
            continue;
        if (v == NULL)
            v = tide_mem_alloc(sizeof(*v));
        if (v == NULL)
            return true;
        for (size_t j = 0; j < n; j++)
            v->files[j] = (struct tide_block_file){first[j].name, first[j].bytes};
        ask(repair, first->shard, v, n);
        for (size_t j = 0; j < n; j++) {
            TIDE_ASSERT(!v->everywhere[j] || !v->needed[j]);
            hand_off(repair, &first[j], v->everywhere[j]);
            kept += v->needed[j];
            kept_bytes += v->needed[j] ? first[j].bytes : 0;
        }
    }
    tide_mem_free(v);
    atomic_store_explicit(&repair->moved_count, kept, memory_order_relaxed);
    atomic_store_explicit(&repair->moved_bytes, kept_bytes, memory_order_relaxed);
    atomic_store_explicit(&repair->needed, held > 0 || kept > 0, memory_order_relaxed);
    return kept > 0 || count_held(repair) != held;
}
