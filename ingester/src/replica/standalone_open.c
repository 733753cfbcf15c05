/* Opens the shards of a process without a cluster. */
#include "replica_private.h"

#include "tide/base/mem.h"

/* A shard that replays a long log may take this long before it responds. */
#define READY_TIMEOUT_MS 600000

struct opening {
    struct tide_shard *shard;
    pthread_t thread;
    bool started;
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
    err = tide_raft_group_wait_ready(shard->group, READY_TIMEOUT_MS);
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "shard %u cannot be used: %s", shard->id,
                             tide_err_text(err));
    return TIDE_OK;
}

static void *opening_main(void *context)
{
    struct opening *opening = context;

    tide_mem_nofail(true); /* A start waits for memory. */
    opening->err = shard_open(opening->shard, &opening->diag);
    tide_mem_nofail(false);
    return NULL;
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
    /* All at once: each reads its own checkpoint and replays its own part of the log. */
    for (uint32_t i = 0; err == TIDE_OK && i < shard_count; i++) {
        openings[i].started =
            pthread_create(&openings[i].thread, NULL, opening_main, &openings[i]) == 0;
        if (!openings[i].started)
            opening_main(&openings[i]);
    }
    for (uint32_t i = 0; openings != NULL && i < shard_count; i++) {
        if (openings[i].started)
            pthread_join(openings[i].thread, NULL);
        if (openings[i].err != TIDE_OK && err == TIDE_OK)
            err = tide_diag_err(diag, openings[i].err, "%s", openings[i].diag.text);
    }
    tide_mem_free(openings);
    return err;
}
