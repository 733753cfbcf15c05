/* Copies blocks that this node lacks from other nodes. */
#include "repair_state_private.h"

#include "tide/base/backoff.h"
#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"

/* Pause after a failed attempt to copy a block, doubled each time. */
#define RETRY_MS_MIN 2000
#define RETRY_MS_MAX 60000
/* The same for a block that no node has. */
#define LOST_MS_MAX 600000
/* At most one failure is logged in this time: if one block cannot be copied, others cannot either.
 */
#define LOG_INTERVAL_MS 60000
/* A node that did not respond is skipped for this long. */
#define SILENT_MS 60000

TIDE_COUNTER(copied_bytes, "tide_ingester_repair_copied_bytes_total", "",
             "Bytes of blocks copied from other replicas.");

/* Another node, as the source of a block. */
struct peer {
    struct repair *repair;
    uint32_t node, shard;
};

/* Implements tide_block_source.fetch. */
static enum tide_err fetch_from_peer(void *context, const char *name, const char *path,
                                     struct tide_diag *diag)
{
    const struct peer *peer = context;
    const struct tide_ingester_cluster *cluster = &peer->repair->ingester->cluster;

    return cluster->fetch(cluster->context, peer->node, peer->shard, name, path,
                          &peer->repair->stop, diag);
}

static enum tide_err copy_from(struct peer peer, const struct tide_block_entry *block,
                               struct tide_diag *diag)
{
    const struct tide_block_source source = {.context = &peer, .fetch = fetch_from_peer};

    return tide_mover_copy(&peer.repair->mover, source, block, peer.repair->folder,
                           (const char *)block->name.ptr, diag);
}

/* Makes the block a hard link to a file of this node, if that is an intact copy of it. */
static bool link_from(struct repair *repair, const char *from, const struct tide_block_entry *block)
{
    const char *name = (const char *)block->name.ptr;

    return strcmp(from, name) != 0 &&
           tide_mover_verify(&repair->mover, repair->folder, from, block, NULL) == TIDE_OK &&
           tide_objects_copy(repair->folder, from, name, NULL) == TIDE_OK;
}

/* Returns whether this node had the block for another shard, and now has it for this one, too. */
static bool link_from_any(struct repair *repair, const struct tide_block_entry *block)
{
    struct tide_block_name other;

    if (!tide_block_name_target(block->name, &other) && block->share == 0)
        return false;
    if (link_from(repair, other.text, block))
        return true;
    for (uint32_t i = 0; i < repair->map->shard_count; i++)
        if (tide__repair_holds(repair, i) && tide_block_name_link(block->name, i, &other) &&
            link_from(repair, other.text, block))
            return true;
    return false;
}

/* Tries the nodes one after another: first those with a replica of the shard, then all others,
 * which may have had one. Returns TIDE_ERR_NOT_FOUND if none has a good copy. Updates `unreachable`
 * of the task. */
static enum tide_err copy_from_any(struct repair *repair, uint32_t shard,
                                   const struct tide_block_entry *block,
                                   struct repair_task *repair_task, struct tide_diag *diag)
{
    const struct tide_cluster_map *map = repair->map;
    const uint32_t count = map->node_count;
    bool all_answered = true, replica_lacks = false, failed = false;

    repair_task->unreachable = false;
    for (uint32_t i = 0; i < 2 * count; i++) {
        const uint32_t at = i < count ? i : i - count;
        const struct tide_cluster_node *node = &map->nodes[at];
        enum tide_err err;

        if (node->id == repair->ingester->cluster.node || node->state == TIDE_NODE_REMOVED ||
            (tide_cluster_shard_replica_on(&map->shards[shard], node->id) != NULL) != (i < count))
            continue;
        if (tide_clock_mono_ms() < repair->silent_ms[at]) {
            all_answered = false;
            continue;
        }
        err = copy_from((struct peer){repair, node->id, shard}, block, diag);
        if (err == TIDE_OK || err == TIDE_ERR_DISK_FULL || err == TIDE_ERR_CANCELED)
            return err;
        if (err == TIDE_ERR_CORRUPT)
            tide_log(TIDE_LOG_WARN, "ingester",
                     "the copy of a block on another node is corrupted; trying the next node",
                     "block=%.*s node=%u error=%s", TIDE_SLICE_ARGS(repair_task->name), node->id,
                     diag->text);
        if (err == TIDE_ERR_UNAVAILABLE)
            repair->silent_ms[at] = tide_clock_mono_ms() + SILENT_MS;
        if (tide_mover_is_bad_original(err)) {
            replica_lacks = replica_lacks || i < count;
        } else {
            all_answered = false;
            failed = failed || (err != TIDE_ERR_UNAVAILABLE && err != TIDE_ERR_TIMEOUT);
        }
    }
    if (all_answered)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "no node has an intact copy");
    repair_task->unreachable = (replica_lacks || map->shards[shard].replica_count == 1) && !failed;
    return TIDE_ERR_UNAVAILABLE;
}

/* Returns whether a comes before b. */
static bool is_more_urgent(const struct repair_task *a, const struct repair_task *b)
{
    if (a->restorable != b->restorable)
        return b->restorable;
    if (a->damaged != b->damaged)
        return a->damaged;
    return a->newest_ms > b->newest_ms;
}

/* Finds the block to copy next. Returns NULL if there is none now. */
static struct repair_task *choose(struct repair *repair, uint32_t *shard)
{
    const int64_t now_ms = tide_clock_mono_ms();
    struct repair_task *best = NULL;

    for (uint32_t s = 0; s < repair->map->shard_count; s++) {
        struct repair_list *repairs = &repair->repairs[s];

        /* A replica that leaves needs nothing any more. */
        if (repairs->count == 0 || !tide__repair_stays(repair, s))
            continue;
        for (size_t i = 0; i < repairs->count; i++) {
            if (repairs->list[i].shared && !repairs->list[i].damaged &&
                now_ms < repairs->rewrite_ms)
                continue;
            /* Until the next comparison, the size of a block with new corruption is not known. */
            if (repairs->list[i].retry_ms > now_ms || repairs->list[i].bytes == 0 ||
                (best != NULL && !is_more_urgent(&repairs->list[i], best)))
                continue;
            best = &repairs->list[i];
            *shard = s;
        }
    }
    return best;
}

static bool has_lost(const struct repair_list *repairs)
{
    for (size_t i = 0; i < repairs->count; i++)
        if (repairs->list[i].lost && !repairs->list[i].restorable)
            return true;
    return false;
}

static void note_failure(struct repair *repair, struct repair_task *repair_task, uint32_t shard,
                         enum tide_err err, const struct tide_diag *diag)
{
    const int64_t now_ms = tide_clock_mono_ms();
    /* On the first attempt, a compaction may just have replaced the block. */
    const bool lost = err == TIDE_ERR_NOT_FOUND && repair_task->failures > 0;
    const int64_t most_ms = lost ? LOST_MS_MAX : RETRY_MS_MAX;

    repair_task->retry_ms =
        now_ms + tide_backoff_ms(repair_task->failures++, RETRY_MS_MIN, most_ms);
    if (err == TIDE_ERR_DISK_FULL) /* The other blocks would fail, too. */
        tide_mover_note_result(&repair->mover, err);
    if (err == TIDE_ERR_NOT_FOUND && repair_task->restorable) {
        /* A leader may have deleted it at format level 7, without telling its followers. */
        tide_log(TIDE_LOG_DEBUG, "ingester", "no node has a copy of a marked block",
                 "shard=%u block=%.*s", shard, TIDE_SLICE_ARGS(repair_task->name));
    } else if (lost && !has_lost(&repair->repairs[shard])) {
        tide_log(TIDE_LOG_ERROR, "ingester",
                 repair_task->damaged
                     ? "a local block is corrupted and no other node has an intact copy; queries "
                       "that need the corrupted part will fail"
                     : "no node has an intact copy of a block; queries that need it will fail",
                 "shard=%u block=%.*s", shard, TIDE_SLICE_ARGS(repair_task->name));
    } else if (!lost && now_ms >= repair->next_log_ms) {
        repair->next_log_ms = now_ms + LOG_INTERVAL_MS;
        tide_log(TIDE_LOG_WARN, "ingester", "failed to copy a missing block; will retry",
                 "shard=%u block=%.*s error=%s", shard, TIDE_SLICE_ARGS(repair_task->name),
                 diag->text[0] != '\0' ? diag->text : tide_err_text(err));
    }
    repair_task->lost = lost;
}

bool tide__repair_copy(struct repair *repair)
{
    struct tide_diag diag = {{0}};
    struct block_record block;
    uint32_t shard = 0;
    struct repair_task *repair_task = choose(repair, &shard);
    const int64_t began_ms = tide_clock_mono_ms();
    enum tide_err err;

    if (repair_task == NULL)
        return false;
    tide__block_lookup(repair->ingester, shard, (const char *)repair_task->name.ptr, &block);
    if (!tide__block_is_wanted(block.facts) || link_from_any(repair, &block.entry)) {
        tide__repair_copy_done(repair, shard, (size_t)(repair_task - repair->repairs[shard].list),
                               true);
        return true;
    }
    err = copy_from_any(repair, shard, &block.entry, repair_task, &diag);
    if (err == TIDE_ERR_CANCELED)
        return true;
    if (err == TIDE_OK) {
        tide_metric_add(&copied_bytes, (int64_t)repair_task->bytes);
        tide_mover_note_result(&repair->mover, TIDE_OK);
    } else {
        note_failure(repair, repair_task, shard, err, &diag);
    }
    tide__repair_copy_done(repair, shard, (size_t)(repair_task - repair->repairs[shard].list),
                           err == TIDE_OK);
    if (err == TIDE_OK)
        tide__repair_note_copied(repair, block.entry.bytes, tide_clock_mono_ms() - began_ms);
    return true;
}
