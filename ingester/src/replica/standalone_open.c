/* Opens the shards of a process without a cluster. */
#include "replica_state_private.h"

#include "tide/base/mem.h"
#include "tide/base/thread.h"

/* The start fails if a shard applies nothing for so long. Its whole replay may take longer, above
 * all while memory is spilled. */
#define READY_TIMEOUT_MS 600000

struct opening {
    struct tide_shard *shard;
    enum tide_err err;
    struct tide_diag diag;
};

static enum tide_err shard_open(struct tide_shard *shard, struct tide_diag *diag)
{
    const struct tide_raft_group_options group = {.id = shard->id + 1,
                                                  .app = tide__shard_app(shard)};
    struct tide_raft_group_stats stats;
    char dir[4096];
    enum tide_err err;

    tide__shard_path(shard, "", dir, sizeof(dir));
    err = tide_file_mkdirs(dir, diag);
    if (err == TIDE_OK)
        err = tide_raft_group_open(shard->ingester->node, &group, &shard->group, diag);
    if (err != TIDE_OK)
        return err;
    tide_raft_group_stats(shard->group, &stats);
    err = tide__checkpoint_check(shard, stats.last_index, diag);
    if (err != TIDE_OK)
        return err;
    tide__checkpoint_cleanup(shard, false);
    return TIDE_OK;
}

static bool open_one(void *context, size_t index)
{
    struct opening *opening = (struct opening *)context + index;
    const bool was_nofail = tide_mem_nofail(true); /* A start waits for memory. */

    opening->err = shard_open(opening->shard, &opening->diag);
    tide_mem_nofail(was_nofail);
    return true;
}

/* Waits until a shard that was opened has replayed its log. */
static enum tide_err shard_await(const struct tide_shard *shard, struct tide_diag *diag)
{
    struct tide_raft_group_stats stats = {0};
    uint64_t applied_before;
    enum tide_err err;

    do {
        applied_before = stats.applied_index;
        err = tide_raft_group_wait_ready(shard->group, READY_TIMEOUT_MS);
        tide_raft_group_stats(shard->group, &stats);
    } while (err == TIDE_ERR_TIMEOUT && stats.applied_index > applied_before);
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "shard %u cannot be used: %s", shard->id,
                             tide_err_text(err));
    return TIDE_OK;
}

/* Opens all shards, and returns the error of the first one that fails. Each shard reads its own
 * checkpoint, and then replays its part of the log on a loop thread. So the waits for the replays
 * come last, where they delay no other shard. */
static enum tide_err open_all(struct opening *openings, uint32_t count, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    tide_thread_parallel_for(&tide_thread_pool_default, count, open_one, openings);
    for (uint32_t i = 0; i < count; i++) {
        struct opening *opening = &openings[i];

        if (opening->err == TIDE_OK)
            opening->err = shard_await(opening->shard, &opening->diag);
        if (opening->err != TIDE_OK && err == TIDE_OK)
            err = tide_diag_err(diag, opening->err, "%s", opening->diag.text);
    }
    return err;
}

enum tide_err tide__shards_open(struct tide_ingester *ingester, struct tide_diag *diag)
{
    const uint32_t shard_count = ingester->shard_count;
    struct opening *openings = tide_mem_array(shard_count, sizeof(*openings));
    enum tide_err err = openings == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (uint32_t i = 0; err == TIDE_OK && i < shard_count; i++) {
        err = tide__shard_new(ingester, i, &openings[i].shard);
        if (err == TIDE_OK)
            tide__shard_register(openings[i].shard);
    }
    if (err == TIDE_OK)
        err = open_all(openings, shard_count, diag);
    tide_mem_free(openings);
    return err;
}
