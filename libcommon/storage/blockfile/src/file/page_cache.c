/* The page cache: parsed pages by block and offset, in shards with a lock each. New pages enter a
 * probationary queue, and only those that are used again move on to the protected one, so a large
 * scan does not evict what dashboards need. A hit changes no list. Source: Yang et al., "FIFO
 * queues are all you need for cache eviction" (2023). */
#include "file_private.h"

#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

#include <limits.h>

TIDE_COUNTER(cache_hits, "tide_block_cache_hits_total", "", "Block pages found in the cache.");
TIDE_COUNTER(cache_misses, "tide_block_cache_misses_total", "",
             "Block pages not found in the cache.");
TIDE_GAUGE(cache_bytes, "tide_block_cache_bytes", "", "Memory used by the block page cache.");

/* Smaller shards could not hold the largest pages. */
#define SHARD_BYTES_MIN ((uint64_t)8 << 20)
/* The probationary queue may keep the size of a shard divided by this. Prefetched pages wait
 * there. */
#define PROBATION_PART 2u
#define BUCKETS_MIN 16u

struct queue {
    struct tide_list pages; /* Oldest first. */
    uint64_t bytes;
};

struct bucket {
    struct tide_cached_page *first;
    uint64_t ghost; /* Hash of the page that was last evicted from probation here. */
};

struct shard {
    pthread_mutex_t lock; /* No other lock is taken while this one is held. */
    struct bucket *buckets;
    size_t bucket_count, count; /* bucket_count is 0 or a power of two. */
    struct queue queues[2];     /* Indexed by is_protected. */
    char apart[64];             /* Keeps the locks in different cache lines. */
};

struct tide_block_cache {
    uint64_t shard_bytes_max;
    size_t reader_count;
    unsigned shard_count; /* A power of two. */
    struct shard shards[TIDE_BLOCK_CACHE_SHARDS_MAX];
};

enum tide_err tide_block_cache_new(uint64_t bytes_max, struct tide_block_cache **out)
{
    struct tide_block_cache *cache = tide_mem_new(sizeof(*cache));

    if (cache == NULL)
        return TIDE_ERR_NO_MEMORY;
    cache->shard_count = TIDE_BLOCK_CACHE_SHARDS_MAX;
    while (cache->shard_count > 1 && bytes_max / cache->shard_count < SHARD_BYTES_MIN)
        cache->shard_count /= 2;
    cache->shard_bytes_max = bytes_max / cache->shard_count;
    for (unsigned i = 0; i < cache->shard_count; i++)
        pthread_mutex_init(&cache->shards[i].lock, NULL);
    tide_metrics_register("tide_block_");
    *out = cache;
    return TIDE_OK;
}

void tide_block_cache_free(struct tide_block_cache *cache)
{
    if (cache == NULL)
        return;
    for (unsigned i = 0; i < cache->shard_count; i++) { /* Blocks took their pages with them. */
        pthread_mutex_destroy(&cache->shards[i].lock);
        tide_mem_free(cache->shards[i].buckets);
    }
    tide_mem_free(cache);
}

void tide_block_cache_set_readers(struct tide_block_cache *cache, size_t count)
{
    cache->reader_count = count;
}

uint64_t tide_block_cache_reader_bytes(const struct tide_block_cache *cache)
{
    return cache->shard_bytes_max * cache->shard_count / tide_max_u64(cache->reader_count, 1);
}

void tide_page_unref(struct tide_cached_page *page)
{
    if (page == NULL || atomic_fetch_sub_explicit(&page->refs, 1, memory_order_acq_rel) != 1)
        return;
    if (page->type->free != NULL)
        page->type->free(page);
    else
        tide_mem_free(page);
}

/* ---- The hash table ---- */

static uint64_t hash_of(const struct tide_block_cache_owner *owner, uint64_t offset)
{
    const uint64_t hash =
        ((uintptr_t)owner * UINT64_C(0x9e3779b97f4a7c15) + offset) * UINT64_C(0xbf58476d1ce4e5b9);

    return hash ^ hash >> 32;
}

static unsigned shard_number(const struct tide_block_cache *cache, uint64_t hash)
{
    return (unsigned)(hash >> 56) & (cache->shard_count - 1);
}

static struct bucket *bucket_of(const struct shard *shard, uint64_t hash)
{
    return &shard->buckets[hash & (shard->bucket_count - 1)];
}

/* The type is part of the key, because a corrupt file may give an offset two meanings. */
static struct tide_cached_page *lookup(const struct shard *shard, uint64_t hash,
                                       const struct tide_block_cache_owner *owner,
                                       const struct tide_page_type *type, uint64_t offset)
{
    struct tide_cached_page *page = shard->count == 0 ? NULL : bucket_of(shard, hash)->first;

    while (page != NULL && (page->offset != offset || page->owner != owner || page->type != type))
        page = page->next;
    return page;
}

static void bucket_add(struct shard *shard, struct tide_cached_page *page)
{
    struct bucket *bucket = bucket_of(shard, hash_of(page->owner, page->offset));

    page->next = bucket->first;
    bucket->first = page;
}

/* Makes room for another page, and returns whether there is a table. */
static bool buckets_grow(struct shard *shard)
{
    struct bucket *old = shard->buckets, *buckets;
    const size_t old_count = shard->bucket_count, count = old == NULL ? BUCKETS_MIN : old_count * 2;

    if (shard->count < old_count)
        return true;
    buckets = tide_mem_array(count, sizeof(*buckets));
    if (buckets == NULL)
        return old != NULL;
    shard->buckets = buckets;
    shard->bucket_count = count;
    for (size_t i = 0; i < old_count; i++) {
        for (struct tide_cached_page *page = old[i].first, *next; page != NULL; page = next) {
            next = page->next;
            bucket_add(shard, page);
        }
    }
    tide_mem_free(old);
    return true;
}

/* ---- Queues ---- */

static void queue_add(struct shard *shard, struct tide_cached_page *page)
{
    struct queue *queue = &shard->queues[page->is_protected];

    tide_list_push_back(&queue->pages, &page->queued);
    queue->bytes += page->memory_bytes;
}

static void queue_remove(struct shard *shard, struct tide_cached_page *page)
{
    struct queue *queue = &shard->queues[page->is_protected];

    tide_list_remove(&queue->pages, &page->queued);
    queue->bytes -= page->memory_bytes;
}

static void page_add(struct shard *shard, struct tide_cached_page **owned,
                     struct tide_cached_page *page)
{
    atomic_fetch_add_explicit(&page->refs, 1, memory_order_relaxed);
    bucket_add(shard, page);
    queue_add(shard, page);
    page->owner_next = *owned;
    page->owner_link = owned;
    if (*owned != NULL)
        (*owned)->owner_link = &page->owner_next;
    *owned = page;
    shard->count++;
    tide_metric_add(&cache_bytes, (int64_t)page->memory_bytes);
}

static void page_remove(struct shard *shard, struct tide_cached_page *page)
{
    struct tide_cached_page **link = &bucket_of(shard, hash_of(page->owner, page->offset))->first;

    while (*link != page)
        link = &(*link)->next;
    *link = page->next;
    queue_remove(shard, page);
    *page->owner_link = page->owner_next;
    if (page->owner_next != NULL)
        page->owner_next->owner_link = page->owner_link;
    shard->count--;
    tide_metric_add(&cache_bytes, -(int64_t)page->memory_bytes);
    tide_page_unref(page);
}

static void evict(struct shard *shard, uint64_t bytes_max)
{
    const struct queue *probation = &shard->queues[0], *protected = &shard->queues[1];

    while (probation->bytes + protected->bytes > bytes_max) {
        const struct queue *queue =
            probation->bytes > bytes_max / PROBATION_PART ? probation : protected;
        struct tide_cached_page *page =
            TIDE_CONTAINER_OF(queue->pages.first, struct tide_cached_page, queued);
        const uint64_t hash = hash_of(page->owner, page->offset);

        if (page->used_again) {
            queue_remove(shard, page);
            page->used_again = false;
            page->is_protected = true;
            queue_add(shard, page);
            continue;
        }
        /* A page that was only prefetched is still to be used for the first time. */
        if (!page->is_protected && atomic_load_explicit(&page->uses, memory_order_relaxed) > 0)
            bucket_of(shard, hash)->ghost = hash;
        page_remove(shard, page);
    }
}

uint64_t tide_block_cache_bytes(struct tide_block_cache *cache)
{
    uint64_t bytes = 0;

    for (unsigned i = 0; i < cache->shard_count; i++) {
        struct shard *shard = &cache->shards[i];

        pthread_mutex_lock(&shard->lock);
        bytes += shard->queues[0].bytes + shard->queues[1].bytes;
        pthread_mutex_unlock(&shard->lock);
    }
    return bytes;
}

void tide_block_cache_shrink(struct tide_block_cache *cache, uint64_t bytes_max)
{
    for (unsigned i = 0; i < cache->shard_count; i++) {
        struct shard *shard = &cache->shards[i];

        pthread_mutex_lock(&shard->lock);
        evict(shard, bytes_max / cache->shard_count);
        pthread_mutex_unlock(&shard->lock);
    }
}

/* ---- Finding and adding pages ---- */

struct tide_cached_page *tide_block_cache_get(struct tide_block_cache_owner *owner,
                                              const struct tide_page_type *type, uint64_t offset,
                                              bool is_used)
{
    const uint64_t hash = hash_of(owner, offset);
    struct shard *shard = &owner->cache->shards[shard_number(owner->cache, hash)];
    struct tide_cached_page *page;
    unsigned char uses = 0;

    pthread_mutex_lock(&shard->lock);
    page = lookup(shard, hash, owner, type, offset);
    if (page != NULL)
        atomic_fetch_add_explicit(&page->refs, 1, memory_order_relaxed);
    if (page != NULL && is_used) {
        uses = atomic_load_explicit(&page->uses, memory_order_relaxed);
        page->used_again = uses > 0;
        if (uses < UCHAR_MAX)
            atomic_store_explicit(&page->uses, (unsigned char)(uses + 1), memory_order_relaxed);
    }
    pthread_mutex_unlock(&shard->lock);
    if (uses > 0) /* The first use of a prefetched page has been counted as a miss. */
        tide_metric_add(&cache_hits, 1);
    return page;
}

/* Adds a page if the cache has `replaced` under its key, which may be NULL. */
static void put(struct tide_block_cache_owner *owner, const struct tide_page_type *type,
                uint64_t offset, unsigned char uses, struct tide_cached_page *replaced,
                struct tide_cached_page *page)
{
    struct tide_block_cache *cache = owner->cache;
    const uint64_t hash = hash_of(owner, offset), memory_bytes = page->memory_bytes;
    const unsigned number = shard_number(cache, hash);
    struct shard *shard = &cache->shards[number];

    *page = (struct tide_cached_page){.memory_bytes = memory_bytes,
                                      .type = type,
                                      .refs = 1,
                                      .uses = uses,
                                      .offset = offset,
                                      .owner = owner};
    if (memory_bytes > cache->shard_bytes_max)
        return;
    pthread_mutex_lock(&shard->lock);
    if (lookup(shard, hash, owner, type, offset) == replaced && buckets_grow(shard)) {
        page->is_protected = replaced != NULL || bucket_of(shard, hash)->ghost == hash;
        if (replaced != NULL)
            page_remove(shard, replaced);
        page_add(shard, &owner->first[number], page);
        evict(shard, cache->shard_bytes_max);
    }
    pthread_mutex_unlock(&shard->lock);
}

void tide_block_cache_put(struct tide_block_cache_owner *owner, const struct tide_page_type *type,
                          uint64_t offset, bool is_used, struct tide_cached_page *page)
{
    tide_metric_add(&cache_misses, 1);
    put(owner, type, offset, is_used, NULL, page);
}

void tide_page_replace(struct tide_blockfile *block, struct tide_cached_page *page,
                       struct tide_cached_page *other)
{
    put(&block->owner, page->type, page->offset,
        atomic_load_explicit(&page->uses, memory_order_relaxed), page, other);
}

void tide_block_cache_drop(struct tide_block_cache_owner *owner)
{
    for (unsigned i = 0; i < owner->cache->shard_count; i++) {
        struct shard *shard = &owner->cache->shards[i];

        pthread_mutex_lock(&shard->lock);
        for (struct tide_cached_page *page = owner->first[i], *next; page != NULL; page = next) {
            next = page->owner_next;
            page_remove(shard, page);
        }
        pthread_mutex_unlock(&shard->lock);
    }
}
