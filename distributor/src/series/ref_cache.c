#include "ref_cache_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/knobs.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"
#include "tide/base/metrics.h"

#include <pthread.h>
#include <stdatomic.h>

TIDE_COUNTER(evictions, "tide_distributor_reference_cache_overflows_total", "outcome=\"evicted\"",
             "Series that found the reference cache full: they evicted another, or were left out.");
TIDE_COUNTER(left_out, "tide_distributor_reference_cache_overflows_total", "outcome=\"left_out\"",
             "Series that found the reference cache full: they evicted another, or were left out.");

/* A used entry that is drawn for eviction loses its mark once in so many times. */
#define AGING_PART 8u

/* tag 0 is an empty slot; else it is the high half of the key, which also chooses the slot. packed:
 * 19 bits of the low half, one that says whether the series was looked up lately, 12 of the shard,
 * 32 of the reference. A slot that gets another key loses its tag first. So a reader that sees the
 * same tag before and after the packed word has the word of that key. If the key has left and
 * come back in between, the 19 bits still tell the words apart. */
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
    bool spares_reserve;
    uint64_t draw_count;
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
    atomic_init(&cache->table, table_new(tide_knobs.ref_cache_slots_min));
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

void tide__ref_cache_spare_reserve(struct tide_ref_cache *cache)
{
    cache->spares_reserve = true;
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
        /* Both acquires pair with the releases in slot_set(). */
        uint64_t seen = atomic_load_explicit(&table->slots[i].tag, memory_order_acquire);

        *slot = &table->slots[i];
        if (seen == 0)
            return false;
        if (seen != tag)
            continue;
        *packed = atomic_load_explicit(&table->slots[i].packed, memory_order_acquire);
        if (((*packed ^ key.lo) & CHECK_MASK) == 0 &&
            atomic_load_explicit(&table->slots[i].tag, memory_order_relaxed) == tag)
            return true;
    }
}

/* Writes a slot that readers may be probing. To them it may look empty meanwhile, which is only a
 * miss. */
static void slot_set(struct slot *slot, uint64_t tag, uint64_t packed)
{
    if (atomic_load_explicit(&slot->tag, memory_order_relaxed) != tag)
        atomic_store_explicit(&slot->tag, 0, memory_order_relaxed);
    atomic_store_explicit(&slot->packed, packed, memory_order_release);
    atomic_store_explicit(&slot->tag, tag, memory_order_release);
}

bool tide__ref_cache_get(const struct tide_ref_cache *cache, struct tide_hash128 key,
                         uint32_t *shard, uint32_t *ref)
{
    struct slot *slot;
    uint64_t packed;

    if (!find(table_of(cache), key, &slot, &packed))
        return false;
    *shard = (uint32_t)(packed >> 32) & (TIDE_REF_CACHE_SHARDS_MAX - 1);
    *ref = (uint32_t)packed;
    /* This comes last: if the slot has changed, `packed` gets the word of another series. */
    if ((packed & USED) == 0)
        (void)atomic_compare_exchange_strong_explicit(&slot->packed, &packed, packed | USED,
                                                      memory_order_relaxed, memory_order_relaxed);
    return true;
}

void tide__ref_cache_prefetch(const struct tide_ref_cache *cache, struct tide_hash128 key)
{
    const struct table *table = table_of(cache);

    __builtin_prefetch(&table->slots[(size_t)tag_of(key) & table->mask]);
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

enum keep { KEEP_USED, KEEP_ALL };

/* Replaces the table by one of another size, which drops what does not fit. The table stays as it
 * is if there is no memory. */
static void replace_locked(struct tide_ref_cache *cache, size_t slot_count, enum keep keep)
{
    struct table *old = table_of(cache), *table = table_new(slot_count);
    size_t count = 0;

    if (table == NULL)
        return;
    for (size_t i = 0; i <= old->mask && !is_crowded(table, count); i++) {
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

/* Returns whether so many more bytes would reach into the reserve for new series. */
static bool takes_reserve(uint64_t bytes)
{
    const struct tide_memory_decision memory = tide_memory_budget_decision();

    return memory.write_limit_bytes > 0 &&
           memory.pinned_bytes + bytes > memory.write_limit_bytes / 100 * TIDE_MEMORY_HIGH_PERCENT;
}

/* Doubles the table if the process has room for that. */
static void grow_locked(struct tide_ref_cache *cache)
{
    const struct table *table = table_of(cache);
    const size_t doubled = (table->mask + 1) * 2;
    const uint64_t bytes = doubled * sizeof(table->slots[0]);

    if (bytes <= tide_memory_room() && !(cache->spares_reserve && takes_reserve(bytes))) {
        TIDE_CODE_PROBE("references: the cache grows");
        replace_locked(cache, doubled, KEEP_ALL);
    }
}

/* Empties a slot, and moves later entries back so that no probe ends before its key (Knuth, TAOCP
 * 3, 6.4, algorithm R). */
static void remove_locked(struct tide_ref_cache *cache, size_t hole)
{
    struct table *table = table_of(cache);

    for (size_t i = (hole + 1) & table->mask;; i = (i + 1) & table->mask) {
        const uint64_t tag = atomic_load_explicit(&table->slots[i].tag, memory_order_relaxed);
        const size_t from_home = (i - (size_t)tag) & table->mask;
        const size_t from_hole = (i - hole) & table->mask;

        if (tag == 0)
            break;
        if (from_home < from_hole)
            continue;
        slot_set(&table->slots[hole], tag,
                 atomic_load_explicit(&table->slots[i].packed, memory_order_relaxed));
        hole = i;
    }
    slot_set(&table->slots[hole], 0, 0);
    cache->count--;
}

/* Returns the next of a fixed sequence of random numbers. */
static uint64_t draw_locked(struct tide_ref_cache *cache)
{
    cache->draw_count++;
    return tide_hash64(TIDE_MAP_KEY(cache->draw_count), 0);
}

/* Tries to make room for a key in a full cache, and returns whether there is room now.
 *
 * Senders repeat all their series in turn. If there are more than fit, evicting the least recently
 * used one would evict each series just before it comes again, and nothing would ever be found. So
 * entries that are in use stay, and the cache serves as many series as it holds.
 *
 * The candidate is drawn at random, because a hand that sweeps the table would leave long clusters
 * ahead of it. It gets a second chance as in the CLOCK algorithm, but loses its mark only now and
 * then. A live series is nearly always marked again before it is drawn next; an ended one is not.
 */
static bool evict_locked(struct tide_ref_cache *cache)
{
    struct table *table = table_of(cache);
    size_t at;

    if (cache->count == 0)
        return false;
    do
        at = (size_t)draw_locked(cache) & table->mask;
    while (atomic_load_explicit(&table->slots[at].tag, memory_order_relaxed) == 0);
    if ((atomic_load_explicit(&table->slots[at].packed, memory_order_relaxed) & USED) == 0) {
        remove_locked(cache, at);
        tide_metric_add(&evictions, 1);
        return true;
    }
    if (draw_locked(cache) % AGING_PART == 0)
        atomic_fetch_and_explicit(&table->slots[at].packed, ~USED, memory_order_relaxed);
    tide_metric_add(&left_out, 1);
    return false;
}

/* Returns whether a key can be added, after growing the table or evicting an entry if necessary. */
static bool make_room_locked(struct tide_ref_cache *cache)
{
    if (cache->count < cache->count_max && is_crowded(table_of(cache), cache->count))
        grow_locked(cache);
    /* A table that could not grow is full, too, since its probes would become long. */
    if (cache->count < cache->count_max && !is_crowded(table_of(cache), cache->count))
        return true;
    return evict_locked(cache);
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
    size_t used = 0, slot_count = tide_knobs.ref_cache_slots_min;

    pthread_mutex_lock(&cache->insert_lock);
    table = table_of(cache);
    for (size_t i = 0; i <= table->mask; i++)
        used += (atomic_load_explicit(&table->slots[i].packed, memory_order_relaxed) & USED) != 0;
    /* More of them may be used while the new table is filled. */
    while (slot_count < used * 2)
        slot_count *= 2;
    if (table->older == NULL && (cache->count - used) * UNUSED_PART > cache->count) {
        TIDE_CODE_PROBE("references: unused ones are evicted");
        replace_locked(cache, slot_count, KEEP_USED);
    } else {
        for (size_t i = 0; i <= table->mask; i++)
            atomic_fetch_and_explicit(&table->slots[i].packed, ~USED, memory_order_relaxed);
    }
    pthread_mutex_unlock(&cache->insert_lock);
}

void tide__ref_cache_put(struct tide_ref_cache *cache, struct tide_hash128 key, uint32_t shard,
                         uint32_t ref)
{
    struct slot *slot;
    uint64_t packed;
    bool has_slot;

    TIDE_ASSERT(shard < TIDE_REF_CACHE_SHARDS_MAX);
    pthread_mutex_lock(&cache->insert_lock);
    has_slot = find(table_of(cache), key, &slot, &packed);
    if (!has_slot && make_room_locked(cache)) {
        (void)find(table_of(cache), key, &slot, &packed); /* Entries may have moved. */
        cache->count++;
        has_slot = true;
    }
    if (has_slot)
        slot_set(slot, tag_of(key), (key.lo & CHECK_MASK) | USED | ((uint64_t)shard << 32) | ref);
    free_older(table_of(cache), &cache->readers);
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
