/* The results cache, in memory. incremental_eval.c explains how it is used. */
#ifndef TIDE_PROMQL_CACHE_RESULTS_CACHE_PRIVATE_H
#define TIDE_PROMQL_CACHE_RESULTS_CACHE_PRIVATE_H

#include "context/eval_private.h"

#include "tide/base/hash.h"
#include "tide/base/map.h"

/* The states of a node (partial_private.h) at the steps of one query, as of one epoch
 * (tide/signal/changes.h). Reference-counted, and never changed once it is in the cache. */
struct tide__cached_result {
    struct tide_map_node node; /* Private, like the last two fields. */
    atomic_uint_fast32_t refs;
    struct tide_hash128 key;
    uint64_t tenant; /* A hash of its name. */
    uint64_t epoch;
    int64_t start_ms;
    size_t step_count;
    struct tide_buf pieces; /* Each piece follows its length (tide_buf_bytes()). */
    struct tide__annotations annotations;
    int64_t annotations_ms; /* A step that has all these annotations on its own. */

    /* private to results_cache.c, and guarded by the lock of the cache. */
    struct tide_list_node lru; /* In the list of its share. */
    struct tide__results_cache_share *share;
};

/* Returns an empty result with one reference, or NULL. */
struct tide__cached_result *tide__cached_result_new(void);
void tide__cached_result_unref(struct tide__cached_result *cached); /* NULL is allowed. */

/* Threads: any. */
struct tide__results_cache;
TIDE_CHECK_RESULT enum tide_err tide__results_cache_new(uint64_t bytes_max,
                                                        struct tide__results_cache **out);
void tide__results_cache_free(struct tide__results_cache *cache); /* NULL is allowed. */
/* Returns the size up to which a result is cached. */
uint64_t tide__results_cache_item_bytes_max(const struct tide__results_cache *cache);
/* Returns a reference to the result with this key, or NULL. */
struct tide__cached_result *tide__results_cache_get(struct tide__results_cache *cache,
                                                    struct tide_hash128 key);
/* Inserts a result, replacing the one with the same key, and takes ownership of the reference. If
 * the cache is full, it evicts the least recently used result of the tenant that uses the most
 * memory. */
void tide__results_cache_put(struct tide__results_cache *cache, struct tide__cached_result *cached);
/* Removes all results. */
void tide__results_cache_clear(struct tide__results_cache *cache);

#endif
