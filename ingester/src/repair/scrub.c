/* The scrubber verifies the blocks on this node's disk in a cycle, so that corruption is found
 * while other nodes still have intact copies. */
#include "repair_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/hash.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"

/* Unlike repair, scrubbing is not urgent. At this rate it reads 20 TB in its cycle of a week. */
#define SCRUB_BYTES_PER_S_MAX ((uint64_t)32 << 20)

TIDE_COUNTER(checked_bytes, "tide_ingester_scrubbed_bytes_total", "",
             "Bytes of blocks read to verify their checksums.");
TIDE_COUNTER(damaged, "tide_ingester_blocks_corrupted_total", "",
             "Corrupted blocks found on this ingester's disk.");

/* Reads a block of this node, and has it copied again if it is corrupted. */
static void check(struct repair *repair, uint32_t shard, const char *name)
{
    struct tide_diag diag = {{0}};
    struct block_record block;
    struct tide_blob file;
    enum tide_err err;

    if (tide_objects_get(repair->folder, name, &file, NULL) != TIDE_OK)
        return; /* It was removed, or the next comparison finds that it is missing. */
    tide_metric_add(&checked_bytes, (int64_t)file.size);
    tide_blob_close(&file);
    tide__block_lookup(repair->ingester, shard, name, &block);
    repair->mover.bytes_per_s = tide_min_u64(repair->copy_bytes_per_s, SCRUB_BYTES_PER_S_MAX);
    err = tide_mover_verify(&repair->mover, repair->folder, name,
                            block.has_entry ? &block.entry : NULL, &diag);
    repair->mover.bytes_per_s = repair->copy_bytes_per_s;
    if (err != TIDE_ERR_CORRUPT && err != TIDE_ERR_IO)
        return;
    tide_metric_add(&damaged, 1);
    TIDE_CODE_PROBE("repair: a local block is corrupted");
    tide_log(TIDE_LOG_ERROR, "ingester", "a local block is corrupted; copying it from another node",
             "shard=%u block=%s error=%s", shard, name, diag.text);
    if (shard < repair->map->shard_count)
        tide__repair_corrupted(repair, shard, name);
}

/* ---- Blocks whose turn has come ---- */

void tide__scrub_plan(struct repair *repair, const struct files *files)
{
    const int64_t now_ms = tide_clock_wall_ms();

    /* Each block has its time in the cycle, which follows from its name. So nothing need be written
     * down, and a restart makes no block wait longer than two cycles. A clock that jumps only makes
     * blocks be read sooner or later. */
    if (repair->due_ms == 0 || repair->due_ms > now_ms)
        repair->due_ms = now_ms;
    if (repair->due.count > 0)
        return; /* The disk is too slow for the cycle, so that it takes longer. */
    tide__files_clear(&repair->due);
    for (size_t i = 0; i < files->count; i++) {
        const int64_t at_ms = (int64_t)(tide_hash64(tide_slice_str(files->list[i].name), 0) %
                                        (uint64_t)tide_knobs.scrub_cycle_ms);
        const int64_t passed_ms = (now_ms - at_ms) % tide_knobs.scrub_cycle_ms;

        if (passed_ms < now_ms - repair->due_ms &&
            tide__files_add(&repair->due, tide_slice_str(files->list[i].name), files->list[i].bytes,
                            files->list[i].shard) != TIDE_OK)
            return;
    }
    repair->due_ms = now_ms;
}

bool tide__scrub_next(struct repair *repair)
{
    const struct file *file;

    if (repair->due.count == 0)
        return false;
    file = &repair->due.list[--repair->due.count];
    check(repair, file->shard, file->name);
    return true;
}

/* ---- Blocks that readers have found corrupted ---- */

void tide_ingester_block_suspect(struct tide_ingester *ingester, const char *name)
{
    struct repair *repair = ingester->repair;
    bool known = strlen(name) > TIDE_BLOCK_NAME_BYTES_MAX;

    if (repair == NULL)
        return;
    pthread_mutex_lock(&repair->lock);
    for (uint32_t i = 0; i < repair->suspect_count; i++)
        known = known || strcmp(repair->suspects[i], name) == 0;
    if (!known && repair->suspect_count < SUSPECTS_MAX) {
        TIDE_CODE_PROBE("repair: a reader reports a block");
        memcpy(repair->suspects[repair->suspect_count++], name, strlen(name) + 1);
    }
    pthread_mutex_unlock(&repair->lock);
    tide_worker_wake(repair->worker);
}

bool tide__scrub_suspect(struct repair *repair)
{
    char name[TIDE_BLOCK_NAME_BYTES_MAX + 1];
    bool some;
    uint32_t shard;

    pthread_mutex_lock(&repair->lock);
    some = repair->suspect_count > 0;
    if (some)
        memcpy(name, repair->suspects[--repair->suspect_count], sizeof(name));
    pthread_mutex_unlock(&repair->lock);
    if (some && tide_block_name_shard(name, &shard))
        check(repair, shard, name);
    return some;
}
