/* Keeps the shards that are on this node, and counts their users. */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#include <stdio.h>

/* A shard that replays a long log may take this long before it answers. */
#define READY_TIMEOUT_MS 600000

/* ---- Use ---- */

struct shard *tide__shard_use(struct tide_ingester *ingester, uint32_t id)
{
    struct shard *shard = NULL;

    pthread_rwlock_rdlock(&ingester->shards_lock);
    if (id < ingester->shard_count)
        shard = ingester->shards[id];
    /* Relaxed: the lock orders it before the shard is taken away. */
    if (shard != NULL)
        atomic_fetch_add_explicit(&shard->refs, 1, memory_order_relaxed);
    pthread_rwlock_unlock(&ingester->shards_lock);
    return shard;
}

void tide__shard_release(struct shard *shard)
{
    struct tide_ingester *ingester = shard->ingester;
    uint_fast32_t before;

    /* acq_rel: the thread that waits for the last user sees what all users wrote. After this line
     * the shard may be freed. */
    before = atomic_fetch_sub_explicit(&shard->refs, 1, memory_order_acq_rel);
    TIDE_ASSERT(before > 0);
    if (before > 1)
        return;
    pthread_mutex_lock(&ingester->drained_lock);
    pthread_cond_broadcast(&ingester->drained);
    pthread_mutex_unlock(&ingester->drained_lock);
}

void tide__shard_register(struct shard *shard)
{
    struct tide_ingester *ingester = shard->ingester;

    pthread_rwlock_wrlock(&ingester->shards_lock);
    ingester->shards[shard->id] = shard;
    ingester->shards_version++;
    pthread_rwlock_unlock(&ingester->shards_lock);
}

void tide__shard_take_away(struct shard *shard)
{
    struct tide_ingester *ingester = shard->ingester;

    pthread_rwlock_wrlock(&ingester->shards_lock);
    ingester->shards[shard->id] = NULL;
    ingester->shards_version++;
    pthread_rwlock_unlock(&ingester->shards_lock);
    /* This comes after the shard is hidden. Otherwise its group could request another fetch, and
     * this would wait for that one. */
    tide__shard_fetch_cancel(shard);
    pthread_mutex_lock(&ingester->drained_lock);
    while (atomic_load_explicit(&shard->refs, memory_order_acquire) > 0)
        pthread_cond_wait(&ingester->drained, &ingester->drained_lock);
    pthread_mutex_unlock(&ingester->drained_lock);
}

void tide__shards_free(struct tide_ingester *ingester)
{
    const uint32_t shard_count = atomic_load(&ingester->shard_count);

    for (uint32_t i = 0; ingester->shards != NULL && i < shard_count; i++)
        tide__shard_free(ingester->shards[i]);
    tide_mem_free(ingester->shards);
}

/* ---- A store of one process ---- */

struct opening {
    struct shard *shard;
    pthread_t thread;
    bool started;
    enum tide_err err;
    struct tide_diag diag;
};

static enum tide_err shard_open(struct shard *shard, struct tide_diag *diag)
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
