/* Keeps the results of earlier queries in memory. See incremental_eval.c for how they are used
 * again. */
#ifndef TIDE_PROMQL_CACHE_RESULTS_CACHE_PRIVATE_H
#define TIDE_PROMQL_CACHE_RESULTS_CACHE_PRIVATE_H

#include "eval_private.h"

#include "tide/base/hash.h"

/* The states of a node (partial_private.h) at the steps of one query, as they were at one moment
 * (tide/signal/changes.h). Reference-counted, and never changed once it is in the cache. */
struct tide__cached {
    atomic_uint_fast32_t refs;
    struct tide_hash128 key;
    uint64_t tenant; /* A hash of its name. */
    uint64_t moment;
    int64_t start_ms;
    size_t step_count;
    struct tide_buf pieces; /* Each piece follows its length (tide_buf_bytes()). */
    struct tide__notes notes;
    int64_t notes_ms; /* A step that has all these notes on its own. */

    /* private to results_cache.c, and guarded by the lock of the cache. */
    struct tide__cached *next;          /* In the same bucket. */
    struct tide__cached *newer, *older; /* Neighbours in the order of use by the tenant. */
    struct tide__results_share *share;
};

/* Returns an empty result with one reference, or NULL. */
struct tide__cached *tide__cached_new(void);
void tide__cached_unref(struct tide__cached *cached); /* NULL is allowed. */

/* Threads: any. */
struct tide__results;
TIDE_CHECK_RESULT enum tide_err tide__results_new(uint64_t bytes_max, struct tide__results **out);
void tide__results_free(struct tide__results *cache); /* NULL is allowed. */
/* Returns the size up to which the states of one result are kept. */
uint64_t tide__results_item_bytes_max(const struct tide__results *cache);
/* Returns a reference to the result with this key, or NULL. */
struct tide__cached *tide__results_get(struct tide__results *cache, struct tide_hash128 key);
/* Puts a result in the place of the one with the same key, and takes over the reference. If there
 * is no room, the tenant that uses the most memory loses the result that it has not used for the
 * longest time. */
void tide__results_put(struct tide__results *cache, struct tide__cached *cached);
/* Removes all results. */
void tide__results_clear(struct tide__results *cache);

#endif
