#include "results_cache_private.h"

#include "tide/base/mem.h"
#include "tide/base/metrics.h"

#include <pthread.h>

TIDE_GAUGE(cache_bytes, "tide_promql_cache_bytes", "", "Memory used by the query results cache.");

#define BUCKETS 4096u
/* One result may take at most the size of the cache divided by this. */
#define RESULTS_MIN 8

/* One tenant's share of the cache. */
struct tide__results_cache_share {
    uint64_t tenant;
    uint64_t bytes;
    struct tide__cached_result *newest, *oldest;
    struct tide__results_cache_share *next;
};

struct tide__results_cache {
    pthread_mutex_t lock; /* No other lock is taken while this one is held. */
    uint64_t bytes_max, bytes;
    struct tide__cached_result *buckets[BUCKETS];
    struct tide__results_cache_share *shares;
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

enum tide_err tide__results_cache_new(uint64_t bytes_max, struct tide__results_cache **out)
{
    struct tide__results_cache *cache = tide_mem_new(sizeof(*cache));

    if (cache == NULL)
        return TIDE_ERR_NO_MEMORY;
    (void)pthread_mutex_init(&cache->lock, NULL);
    cache->bytes_max = bytes_max;
    *out = cache;
    return TIDE_OK;
}

void tide__results_cache_free(struct tide__results_cache *cache)
{
    if (cache == NULL)
        return;
    tide__results_cache_clear(cache);
    (void)pthread_mutex_destroy(&cache->lock);
    tide_mem_free(cache);
}

uint64_t tide__results_cache_item_bytes_max(const struct tide__results_cache *cache)
{
    return cache->bytes_max / RESULTS_MIN;
}

/* ---- Under the lock ---- */

static struct tide__cached_result **place_of(struct tide__results_cache *cache,
                                             struct tide_hash128 key)
{
    struct tide__cached_result **place = &cache->buckets[key.lo % BUCKETS];

    while (*place != NULL && !tide_hash128_eq((*place)->key, key))
        place = &(*place)->next;
    return place;
}

static void use_unlink(struct tide__cached_result *cached)
{
    struct tide__results_cache_share *share = cached->share;

    *(cached->newer != NULL ? &cached->newer->older : &share->newest) = cached->older;
    *(cached->older != NULL ? &cached->older->newer : &share->oldest) = cached->newer;
}

static void use_first(struct tide__cached_result *cached)
{
    struct tide__results_cache_share *share = cached->share;

    cached->newer = NULL;
    cached->older = share->newest;
    *(share->newest != NULL ? &share->newest->newer : &share->oldest) = cached;
    share->newest = cached;
}

static struct tide__results_cache_share *share_of(struct tide__results_cache *cache,
                                                  uint64_t tenant)
{
    struct tide__results_cache_share *share = cache->shares;

    while (share != NULL && share->tenant != tenant)
        share = share->next;
    if (share != NULL)
        return share;
    share = tide_mem_new(sizeof(*share));
    if (share == NULL)
        return NULL;
    share->tenant = tenant;
    share->next = cache->shares;
    cache->shares = share;
    return share;
}

static void share_free(struct tide__results_cache *cache, struct tide__results_cache_share *share)
{
    struct tide__results_cache_share **link = &cache->shares;

    while (*link != share)
        link = &(*link)->next;
    *link = share->next;
    tide_mem_free(share);
}

static void drop(struct tide__results_cache *cache, struct tide__cached_result *cached)
{
    struct tide__results_cache_share *share = cached->share;
    const uint64_t bytes = bytes_of(cached);

    *place_of(cache, cached->key) = cached->next;
    use_unlink(cached);
    share->bytes -= bytes;
    cache->bytes -= bytes;
    tide_metric_add(&cache_bytes, -(int64_t)bytes);
    if (share->newest == NULL)
        share_free(cache, share);
    tide__cached_result_unref(cached);
}

static struct tide__results_cache_share *largest_share(const struct tide__results_cache *cache)
{
    struct tide__results_cache_share *largest = cache->shares;

    for (struct tide__results_cache_share *share = largest; share != NULL; share = share->next)
        if (share->bytes > largest->bytes)
            largest = share;
    return largest;
}

/* ---- For queries ---- */

struct tide__cached_result *tide__results_cache_get(struct tide__results_cache *cache,
                                                    struct tide_hash128 key)
{
    struct tide__cached_result *cached;

    (void)pthread_mutex_lock(&cache->lock);
    cached = *place_of(cache, key);
    if (cached != NULL) {
        use_unlink(cached);
        use_first(cached);
        atomic_fetch_add_explicit(&cached->refs, 1, memory_order_relaxed);
    }
    (void)pthread_mutex_unlock(&cache->lock);
    return cached;
}

void tide__results_cache_put(struct tide__results_cache *cache, struct tide__cached_result *cached)
{
    const uint64_t bytes = bytes_of(cached);
    struct tide__cached_result **place;

    (void)pthread_mutex_lock(&cache->lock);
    place = place_of(cache, cached->key);
    if (*place != NULL)
        drop(cache, *place);
    cached->share = share_of(cache, cached->tenant);
    if (cached->share == NULL) {
        (void)pthread_mutex_unlock(&cache->lock);
        tide__cached_result_unref(cached);
        return;
    }
    cached->next = NULL;
    *place_of(cache, cached->key) = cached;
    use_first(cached);
    cached->share->bytes += bytes;
    cache->bytes += bytes;
    tide_metric_add(&cache_bytes, (int64_t)bytes);
    while (cache->bytes > cache->bytes_max)
        drop(cache, largest_share(cache)->oldest);
    (void)pthread_mutex_unlock(&cache->lock);
}

void tide__results_cache_clear(struct tide__results_cache *cache)
{
    (void)pthread_mutex_lock(&cache->lock);
    while (cache->shares != NULL)
        drop(cache, cache->shares->newest);
    (void)pthread_mutex_unlock(&cache->lock);
}
