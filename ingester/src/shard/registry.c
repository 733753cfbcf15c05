/* The table of the shards on this node, with a reference count for each. */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

/* ---- Use ---- */

uint32_t tide_ingester_shard_count(const struct tide_ingester *ingester)
{
    return atomic_load(&ingester->shard_count);
}

struct tide_routing tide_ingester_routing(const struct tide_ingester *ingester)
{
    const uint32_t shard_count = atomic_load(&ingester->shard_count);

    return (struct tide_routing){ingester->splits, shard_count == 0 ? 0 : ingester->initial_count,
                                 shard_count};
}

struct tide_shard *tide__shard_use(struct tide_ingester *ingester, uint32_t id)
{
    struct tide_shard *shard = NULL;

    pthread_rwlock_rdlock(&ingester->shards_lock);
    if (id < ingester->shard_count)
        shard = ingester->shards[id];
    /* Relaxed: the lock orders it before the shard is taken away. */
    if (shard != NULL)
        atomic_fetch_add_explicit(&shard->refs, 1, memory_order_relaxed);
    pthread_rwlock_unlock(&ingester->shards_lock);
    return shard;
}

void tide__shard_release(struct tide_shard *shard)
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

void tide__shard_register(struct tide_shard *shard)
{
    struct tide_ingester *ingester = shard->ingester;

    pthread_rwlock_wrlock(&ingester->shards_lock);
    TIDE_ASSERT(ingester->shards[shard->id] == NULL); /* A node has one replica of a shard. */
    ingester->shards[shard->id] = shard;
    ingester->shards_version++;
    atomic_fetch_add_explicit(&ingester->local_count, 1, memory_order_relaxed);
    pthread_rwlock_unlock(&ingester->shards_lock);
}

void tide__shard_unregister(struct tide_shard *shard)
{
    struct tide_ingester *ingester = shard->ingester;

    pthread_rwlock_wrlock(&ingester->shards_lock);
    TIDE_ASSERT(ingester->shards[shard->id] == shard);
    ingester->shards[shard->id] = NULL;
    ingester->shards_version++;
    atomic_fetch_sub_explicit(&ingester->local_count, 1, memory_order_relaxed);
    pthread_rwlock_unlock(&ingester->shards_lock);
}

void tide__shard_drain(struct tide_shard *shard)
{
    struct tide_ingester *ingester = shard->ingester;

    pthread_mutex_lock(&ingester->drained_lock);
    while (atomic_load_explicit(&shard->refs, memory_order_acquire) > 0)
        pthread_cond_wait(&ingester->drained, &ingester->drained_lock);
    pthread_mutex_unlock(&ingester->drained_lock);
}

void tide__shards_free(struct tide_ingester *ingester)
{
    /* A split that has failed may have left a shard beyond shard_count. */
    for (uint32_t i = 0; ingester->shards != NULL && i < TIDE_SHARDS_MAX; i++)
        tide__shard_free(ingester->shards[i]);
    tide_mem_free(ingester->shards);
}
