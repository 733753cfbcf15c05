#include "ref_cache_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"

#include <pthread.h>
#include <stdatomic.h>

#define SLOTS_MIN 1024u

/* tag 0 is an empty slot; else it is the high half of the key, which also chooses the slot. packed:
 * 19 bits of the low half, one that says whether the series was looked up lately, 12 of the shard,
 * 32 of the reference. A slot is written packed first, then tag with release, and never given to
 * another key, so a reader that sees the tag sees a packed word of that same key. */
struct slot {
    atomic_uint_fast64_t tag;
    atomic_uint_fast64_t packed;
};

struct table {
    struct table *older; /* The table before this one, which readers may still probe; or NULL. */
    size_t mask;
    struct slot slots[];
};

struct tide_ref_cache {
    _Atomic(struct table *) table;
    /* Read lock: tables may be probed. Write lock: no reader probes an older table. */
    pthread_rwlock_t readers;

    pthread_mutex_t insert_lock; /* One inserter at a time. */
    size_t count;
    size_t count_max;
};

static uint64_t tag_of(struct tide_hash128 key)
{
    return key.hi != 0 ? key.hi : 1;
}

/* The 19 bits of the low half that a slot keeps. */
#define CHECK_MASK (UINT64_MAX << 45)
#define USED ((uint64_t)1 << 44)
/* Entries are removed only if more than 1/UNUSED_PART of them are unused. */
#define UNUSED_PART 8

/* Returns the table in use. Acquire pairs with the release in grow_locked(). */
static struct table *table_of(const struct tide_ref_cache *cache)
{
    return atomic_load_explicit(&cache->table, memory_order_acquire);
}

static struct table *table_new(size_t slot_count)
{
    struct table *table = tide_mem_new_table(sizeof(*table) + slot_count * sizeof(table->slots[0]));

    if (table != NULL)
        table->mask = slot_count - 1;
    return table;
}

static void tables_free(struct table *table)
{
    while (table != NULL) {
        struct table *older = table->older;

        tide_mem_free(table);
        table = older;
    }
}

enum tide_err tide__ref_cache_new(uint32_t series_max, struct tide_ref_cache **out)
{
    struct tide_ref_cache *cache = tide_mem_new(sizeof(*cache));

    if (cache == NULL)
        return TIDE_ERR_NO_MEMORY;
    atomic_init(&cache->table, table_new(SLOTS_MIN));
    if (table_of(cache) == NULL) {
        tide_mem_free(cache);
        return TIDE_ERR_NO_MEMORY;
    }
    cache->count_max = series_max;
    pthread_rwlock_init(&cache->readers, NULL);
    pthread_mutex_init(&cache->insert_lock, NULL);
    *out = cache;
    return TIDE_OK;
}

void tide__ref_cache_free(struct tide_ref_cache *cache)
{
    if (cache == NULL)
        return;
    pthread_mutex_destroy(&cache->insert_lock);
    pthread_rwlock_destroy(&cache->readers);
    tables_free(table_of(cache));
    tide_mem_free(cache);
}

void tide__ref_cache_begin(struct tide_ref_cache *cache)
{
    pthread_rwlock_rdlock(&cache->readers);
}

void tide__ref_cache_end(struct tide_ref_cache *cache)
{
    pthread_rwlock_unlock(&cache->readers);
}

/* Finds the slot of the key, and sets *packed to the value that it had when its tag was read. If
 * the key is missing, returns false and the empty slot where it would go. Another key may take that
 * slot at any time, so readers must not look at it again. The table is never full. */
static bool find(struct table *table, struct tide_hash128 key, struct slot **slot, uint64_t *packed)
{
    const uint64_t tag = tag_of(key);

    for (size_t i = (size_t)tag & table->mask;; i = (i + 1) & table->mask) {
        /* Acquire pairs with the release in put(): packed belongs to the tag that was seen. */
        uint64_t seen = atomic_load_explicit(&table->slots[i].tag, memory_order_acquire);

        *slot = &table->slots[i];
        if (seen == 0)
            return false;
        if (seen != tag)
            continue;
        *packed = atomic_load_explicit(&table->slots[i].packed, memory_order_relaxed);
        if (((*packed ^ key.lo) & CHECK_MASK) == 0)
            return true;
    }
}

bool tide__ref_cache_get(const struct tide_ref_cache *cache, struct tide_hash128 key,
                         uint32_t *shard, uint32_t *ref)
{
    struct slot *slot;
    uint64_t packed;

    if (!find(table_of(cache), key, &slot, &packed))
        return false;
    /* Fails if the entry is being replaced; the new one is marked anyway. */
    if ((packed & USED) == 0)
        (void)atomic_compare_exchange_strong_explicit(&slot->packed, &packed, packed | USED,
                                                      memory_order_relaxed, memory_order_relaxed);
    *shard = (uint32_t)(packed >> 32) & (TIDE_REF_CACHE_SHARDS_MAX - 1);
    *ref = (uint32_t)packed;
    return true;
}

void tide__ref_cache_prefetch(const struct tide_ref_cache *cache, struct tide_hash128 key)
{
    const struct table *table = table_of(cache);

    __builtin_prefetch(&table->slots[(size_t)tag_of(key) & table->mask]);
}

static bool is_full(const struct tide_ref_cache *cache)
{
    return cache->count >= cache->count_max;
}

/* Frees the older tables if no reader probes them now. */
static void free_older(struct table *table, pthread_rwlock_t *readers)
{
    if (table->older == NULL || pthread_rwlock_trywrlock(readers) != 0)
        return;
    pthread_rwlock_unlock(readers);
    tables_free(table->older); /* Readers that began since then use the new table. */
    table->older = NULL;
}

/* Returns whether a table with this many entries has to grow before another one is put. */
static bool is_crowded(const struct table *table, size_t count)
{
    return (count + 1) * 4 > (table->mask + 1) * 3;
}

enum keep { KEEP_NONE, KEEP_USED, KEEP_ALL };

/* Replaces the table by one of another size, which drops what does not fit. The table stays as it
 * is if there is no memory. */
static void replace_locked(struct tide_ref_cache *cache, size_t slot_count, enum keep keep)
{
    struct table *old = table_of(cache), *table = table_new(slot_count);
    size_t count = 0;

    if (table == NULL)
        return;
    for (size_t i = 0; keep != KEEP_NONE && i <= old->mask && !is_crowded(table, count); i++) {
        uint64_t tag = atomic_load_explicit(&old->slots[i].tag, memory_order_relaxed);
        uint64_t packed = atomic_load_explicit(&old->slots[i].packed, memory_order_relaxed);
        size_t at = (size_t)tag & table->mask;

        if (tag == 0 || (keep == KEEP_USED && (packed & USED) == 0))
            continue;
        if (keep == KEEP_USED)
            packed &= ~USED;
        while (atomic_load_explicit(&table->slots[at].tag, memory_order_relaxed) != 0)
            at = (at + 1) & table->mask;
        atomic_store_explicit(&table->slots[at].packed, packed, memory_order_relaxed);
        atomic_store_explicit(&table->slots[at].tag, tag, memory_order_relaxed);
        count++;
    }
    table->older = old;
    atomic_store_explicit(&cache->table, table, memory_order_release);
    cache->count = count;
}

/* Doubles the table if the process has room for that. A full one is emptied instead, unless readers
 * keep an older one. */
static void grow_locked(struct tide_ref_cache *cache)
{
    const struct table *table = table_of(cache);
    const size_t doubled = (table->mask + 1) * 2;

    if (!is_full(cache) && doubled * sizeof(table->slots[0]) <= tide_memory_room())
        replace_locked(cache, doubled, KEEP_ALL);
    else if (is_full(cache) && table->older == NULL)
        replace_locked(cache, SLOTS_MIN, KEEP_NONE);
}

bool tide__ref_cache_reclaim(struct tide_ref_cache *cache)
{
    struct table *table;
    bool settled;

    pthread_mutex_lock(&cache->insert_lock);
    table = table_of(cache);
    free_older(table, &cache->readers);
    settled = table->older == NULL;
    pthread_mutex_unlock(&cache->insert_lock);
    return settled;
}

void tide__ref_cache_evict_unused(struct tide_ref_cache *cache)
{
    struct table *table;
    size_t used = 0, slot_count = SLOTS_MIN;

    pthread_mutex_lock(&cache->insert_lock);
    table = table_of(cache);
    for (size_t i = 0; i <= table->mask; i++)
        used += (atomic_load_explicit(&table->slots[i].packed, memory_order_relaxed) & USED) != 0;
    /* More of them may be used while the new table is filled. */
    while (slot_count < used * 2)
        slot_count *= 2;
    if (table->older == NULL && (cache->count - used) * UNUSED_PART > cache->count)
        replace_locked(cache, slot_count, KEEP_USED);
    else
        for (size_t i = 0; i <= table->mask; i++)
            atomic_fetch_and_explicit(&table->slots[i].packed, ~USED, memory_order_relaxed);
    pthread_mutex_unlock(&cache->insert_lock);
}

void tide__ref_cache_put(struct tide_ref_cache *cache, struct tide_hash128 key, uint32_t shard,
                         uint32_t ref)
{
    struct table *table;
    struct slot *slot;
    uint64_t packed;
    bool is_known;

    TIDE_ASSERT(shard < TIDE_REF_CACHE_SHARDS_MAX);
    pthread_mutex_lock(&cache->insert_lock);
    table = table_of(cache);
    if (is_crowded(table, cache->count) || is_full(cache))
        grow_locked(cache);
    table = table_of(cache);
    free_older(table, &cache->readers);
    is_known = find(table, key, &slot, &packed);
    /* A table that could not grow takes no further keys, since its probes would become long. */
    if ((is_known || !is_crowded(table, cache->count)) &&
        !(is_full(cache) && table->older != NULL)) {
        if (!is_known)
            cache->count++;
        atomic_store_explicit(&slot->packed,
                              (key.lo & CHECK_MASK) | USED | ((uint64_t)shard << 32) | ref,
                              memory_order_relaxed);
        /* Release: a thread that sees the tag sees the packed word of the same key. */
        atomic_store_explicit(&slot->tag, tag_of(key), memory_order_release);
    }
    pthread_mutex_unlock(&cache->insert_lock);
}

size_t tide__ref_cache_bytes(struct tide_ref_cache *cache)
{
    size_t bytes = 0;

    pthread_mutex_lock(&cache->insert_lock);
    for (const struct table *table = table_of(cache); table != NULL; table = table->older)
        bytes += (table->mask + 1) * sizeof(table->slots[0]);
    pthread_mutex_unlock(&cache->insert_lock);
    return bytes;
}

size_t tide__ref_cache_count(struct tide_ref_cache *cache)
{
    size_t count;

    pthread_mutex_lock(&cache->insert_lock);
    count = cache->count;
    pthread_mutex_unlock(&cache->insert_lock);
    return count;
}
