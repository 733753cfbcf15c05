#include "results_cache_private.h"

#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"
#include "tide/base/metrics.h"

#include <pthread.h>

TIDE_GAUGE(cache_bytes, "tide_promql_cache_bytes", "", "Memory used by the query results cache.");

/* One result may take at most the size of the cache divided by this. */
#define RESULTS_MIN 8

/* One tenant's share of the cache. */
struct tide__results_cache_share {
    struct tide_map_node node;
    uint64_t bytes;
    struct tide_list lru; /* Least recently used first. */
};

struct tide__results_cache {
    pthread_mutex_t lock; /* No other lock is taken while this one is held. */
    uint64_t bytes_max, bytes;
    struct tide_map results; /* By key. */
    struct tide_map shares;  /* By tenant. */

    struct tide_memory_cache reclaimable; /* Lets the memory budget shrink the cache. */
};

struct tide__cached_result *tide__cached_result_new(void)
{
    struct tide__cached_result *cached = tide_mem_new(sizeof(*cached));

    if (cached == NULL)
        return NULL;
    atomic_init(&cached->refs, 1);
    tide__annotations_init(&cached->annotations);
    return cached;
}

void tide__cached_result_unref(struct tide__cached_result *cached)
{
    /* acq_rel: the thread that drops the last reference sees what all others wrote. */
    if (cached == NULL || atomic_fetch_sub_explicit(&cached->refs, 1, memory_order_acq_rel) > 1)
        return;
    tide_buf_deinit(&cached->pieces);
    tide__annotations_deinit(&cached->annotations);
    tide_mem_free(cached);
}

static uint64_t bytes_of(const struct tide__cached_result *cached)
{
    uint64_t bytes = sizeof(*cached) + cached->pieces.capacity;

    for (size_t i = 0; i < cached->annotations.count; i++)
        bytes += sizeof(struct tide__annotation) + cached->annotations.list[i]->len;
    return bytes;
}

uint64_t tide__results_cache_item_bytes_max(const struct tide__results_cache *cache)
{
    return cache->bytes_max / RESULTS_MIN;
}

/* ---- Under the lock ---- */

static void drop(struct tide__results_cache *cache, struct tide__cached_result *cached)
{
    struct tide__results_cache_share *share = cached->share;
    const uint64_t bytes = bytes_of(cached);

    tide_map_remove(&cache->results, &cached->node);
    tide_list_remove(&share->lru, &cached->lru);
    share->bytes -= bytes;
    cache->bytes -= bytes;
    tide_metric_add(&cache_bytes, -(int64_t)bytes);
    if (share->lru.first == NULL) {
        tide_map_remove(&cache->shares, &share->node);
        tide_mem_free(share);
    }
    tide__cached_result_unref(cached);
}

/* Evicts the least recently used result of the tenant that has the most memory. */
static void evict(struct tide__results_cache *cache)
{
    const struct tide__results_cache_share *largest = tide_map_first(&cache->shares);

    TIDE_MAP_EACH (const struct tide__results_cache_share, share, &cache->shares)
        if (share->bytes > largest->bytes)
            largest = share;
    drop(cache, TIDE_CONTAINER_OF(largest->lru.first, struct tide__cached_result, lru));
}

/* Returns false if there is no memory. */
static bool add(struct tide__results_cache *cache, struct tide__cached_result *cached)
{
    const struct tide_slice tenant = TIDE_MAP_KEY(cached->tenant);
    const uint64_t bytes = bytes_of(cached);

    if (tide_map_insert(&cache->results, &cached->node, TIDE_MAP_KEY(cached->key)) != TIDE_OK)
        return false;
    cached->share = tide_map_get(&cache->shares, tenant);
    if (cached->share == NULL)
        cached->share = tide_map_add(&cache->shares, tenant, sizeof(*cached->share));
    if (cached->share == NULL) {
        tide_map_remove(&cache->results, &cached->node);
        return false;
    }
    tide_list_push_back(&cached->share->lru, &cached->lru);
    cached->share->bytes += bytes;
    cache->bytes += bytes;
    tide_metric_add(&cache_bytes, (int64_t)bytes);
    return true;
}

/* ---- For queries ---- */

struct tide__cached_result *tide__results_cache_get(struct tide__results_cache *cache,
                                                    struct tide_hash128 key)
{
    struct tide__cached_result *cached;

    (void)pthread_mutex_lock(&cache->lock);
    cached = tide_map_get(&cache->results, TIDE_MAP_KEY(key));
    if (cached != NULL) {
        tide_list_move_to_back(&cached->share->lru, &cached->lru);
        atomic_fetch_add_explicit(&cached->refs, 1, memory_order_relaxed);
    }
    (void)pthread_mutex_unlock(&cache->lock);
    return cached;
}

void tide__results_cache_put(struct tide__results_cache *cache, struct tide__cached_result *cached)
{
    struct tide__cached_result *old;

    (void)pthread_mutex_lock(&cache->lock);
    old = tide_map_get(&cache->results, TIDE_MAP_KEY(cached->key));
    if (old != NULL)
        drop(cache, old);
    if (!add(cache, cached))
        tide__cached_result_unref(cached);
    while (cache->bytes > cache->bytes_max)
        evict(cache);
    (void)pthread_mutex_unlock(&cache->lock);
}

void tide__results_cache_clear(struct tide__results_cache *cache)
{
    (void)pthread_mutex_lock(&cache->lock);
    TIDE_MAP_EACH (struct tide__cached_result, cached, &cache->results)
        drop(cache, cached);
    (void)pthread_mutex_unlock(&cache->lock);
}

/* ---- For the memory budget ---- */

static uint64_t cached_bytes(void *context)
{
    struct tide__results_cache *cache = context;
    uint64_t bytes;

    (void)pthread_mutex_lock(&cache->lock);
    bytes = cache->bytes;
    (void)pthread_mutex_unlock(&cache->lock);
    return bytes;
}

static void shrink(void *context, uint64_t bytes_max)
{
    struct tide__results_cache *cache = context;

    (void)pthread_mutex_lock(&cache->lock);
    while (cache->bytes > bytes_max)
        evict(cache);
    (void)pthread_mutex_unlock(&cache->lock);
}

/* ---- Creating and freeing ---- */

enum tide_err tide__results_cache_new(uint64_t bytes_max, struct tide__results_cache **out)
{
    struct tide__results_cache *cache = tide_mem_new(sizeof(*cache));

    if (cache == NULL)
        return TIDE_ERR_NO_MEMORY;
    (void)pthread_mutex_init(&cache->lock, NULL);
    cache->bytes_max = bytes_max;
    cache->reclaimable =
        (struct tide_memory_cache){.bytes = cached_bytes, .shrink = shrink, .context = cache};
    tide_memory_cache_add(&cache->reclaimable);
    *out = cache;
    return TIDE_OK;
}

void tide__results_cache_free(struct tide__results_cache *cache)
{
    if (cache == NULL)
        return;
    tide_memory_cache_remove(&cache->reclaimable);
    tide__results_cache_clear(cache);
    (void)pthread_mutex_destroy(&cache->lock);
    tide_mem_free(cache);
}
