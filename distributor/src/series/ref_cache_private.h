/* Remembers which shard and reference a series has, keyed by a 128-bit hash, so that its labels are
 * neither parsed nor sent again. A missing or outdated entry costs one lookup by the leader; a
 * false hit would store a sample in the wrong series: 83 bits of a keyed hash are compared, so
 * among 10 million series one is expected in 2e11 such tables.
 *
 * A table of 16-byte slots with linear probing. Many readers look up without a lock of their own
 * between tide__ref_cache_begin() and _end(), while one inserter at a time stores slots. When the
 * table grows, no thread waits: readers continue with the new one, and the old one is freed
 * later. */
#ifndef TIDE_DISTRIBUTOR_SERIES_REF_CACHE_PRIVATE_H
#define TIDE_DISTRIBUTOR_SERIES_REF_CACHE_PRIVATE_H

#include "tide/base/hash.h"
#include "tide/signal/routing.h"

/* Shards fit 12 bits of a slot. */
#define TIDE_REF_CACHE_SHARDS_MAX 4096u
static_assert(TIDE_SHARDS_MAX <= TIDE_REF_CACHE_SHARDS_MAX, "a slot has no room for the shard");
/* Stands in place of a reference if relabeling drops the series. References have 31 bits. */
#define TIDE__REF_DROPPED UINT32_MAX

struct tide_ref_cache;

/* Makes a cache for at most series_max series. It is also full if the memory budget has no room
 * for a larger table. */
TIDE_CHECK_RESULT enum tide_err tide__ref_cache_new(uint32_t series_max,
                                                    struct tide_ref_cache **out);
/* Keeps a cache that outlives its requests from growing into the reserve for new series. A miss
 * only costs time, but a series without room is refused. Call it before the cache is used. */
void tide__ref_cache_spare_reserve(struct tide_ref_cache *cache);
void tide__ref_cache_free(struct tide_ref_cache *cache);

void tide__ref_cache_begin(struct tide_ref_cache *cache);
void tide__ref_cache_end(struct tide_ref_cache *cache);
/* Gets the shard and the reference of a series. Returns false if the cache does not have it. Call
 * it between begin and end. */
bool tide__ref_cache_get(const struct tide_ref_cache *cache, struct tide_hash128 key,
                         uint32_t *shard, uint32_t *ref);
/* Fetches the slot's cache line, a few lookups ahead of the get. */
void tide__ref_cache_prefetch(const struct tide_ref_cache *cache, struct tide_hash128 key);
/* Adds a series. Never waits for readers. If the cache is full, the series replaces one that was
 * not used lately, or is left out. */
void tide__ref_cache_put(struct tide_ref_cache *cache, struct tide_hash128 key, uint32_t shard,
                         uint32_t ref);
/* Removes the series that were neither put nor looked up since the last call, if there are many. So
 * the table does not keep every series that there ever was. */
void tide__ref_cache_evict_unused(struct tide_ref_cache *cache);
/* Frees older tables. Returns false if readers still use one. */
bool tide__ref_cache_reclaim(struct tide_ref_cache *cache);
size_t tide__ref_cache_bytes(struct tide_ref_cache *cache);
size_t tide__ref_cache_count(struct tide_ref_cache *cache);

#endif
