/* The memory in which one request is staged. Each protocol has a reader of bodies that fills
 * it: remote_write.c, handler.c. */
#ifndef TIDE_DISTRIBUTOR_SERIES_PUSH_BUILDER_PRIVATE_H
#define TIDE_DISTRIBUTOR_SERIES_PUSH_BUILDER_PRIVATE_H

#include "stage_private.h"
#include "tide/distributor/otlp.h"
#include "time_unit_private.h"

/* The staged part of a request for one shard. */
struct tide__shard_stage {
    struct tide_push_builder builder;
    struct tide_buf items; /* uint32_t for each sample: the index of its series in the body. */
    struct tide_buf histogram_items; /* The same for each histogram. */
    struct tide_buf keys;   /* struct tide_hash128 for each new series: its key in the cache. */
    struct tide_buf stored; /* struct tide__stored[] */
    bool is_used;           /* It is listed in the stager's `used`. */
};

/* A series whose cache line has been prefetched. */
struct tide__lookup {
    struct tide_hash128 key;
    struct tide_write_skimmed series; /* Borrows from the body. */
};

#define TIDE__LOOKUPS_MAX 16u

/* Stages one request at a time. */
struct tide__stager {
    struct tide__stager *next; /* In the list of idle ones. */
    struct tide__stage_options options;
    uint32_t limits_version;
    uint64_t label_seed; /* wire_seed is derived from it. */
    struct tide_write_scanner *scanner;
    struct tide_buf decoded; /* The body, decompressed. */
    uint32_t shard_count;
    struct tide__shard_stage *stages; /* One for each shard. */
    uint32_t *used;                   /* The shards that the request has touched. */
    uint32_t used_count;
    struct tide__lookup lookups[TIDE__LOOKUPS_MAX];
    unsigned lookup_count;
    /* For OTLP. The pointers are NULL until the first such request. */
    struct tide_otlp_reader *otlp_reader;
    struct tide_buf otlp_message;  /* A JSON body as protobuf. */
    struct tide__otlp_stage *otlp; /* The state of metrics/otlp.c. It owns no memory. */

    /* For the request that is being staged. */
    const struct tide__write_body *body;
    struct tide__write_outcome *outcome;
    struct tide_write_limits stored_limits; /* The tenant's limits. */
    /* The limits for readers of bodies. Those of labels are wider if labels may still change. */
    struct tide_write_limits limits;
    size_t staged_bytes; /* Labels, histograms, exemplars and metadata. */
    uint32_t tenant_hash;
    /* The next series has to be read and passed to tide__stager_add_series(), even if the cache
     * knows it: because the body is sent with labels, or because its meter needs the owner. */
    bool reads_labels;
    /* What the cache says about the next series is enough to stage it. This is one flag, because it
     * is tested for each sample. */
    bool trusts_cache;

    /* Seeds the keys that series have in the cache. It differs for each tenant, and for each
     * version of its relabeling rules, as key_salt does. */
    uint64_t wire_seed;
    uint64_t key_salt;                      /* 0 if neither rules nor a replica label apply. */
    struct tide_tenant_relabel_rules rules; /* Relabeling rules of the tenant. */
    /* The replica label, while no series of the request has had it. `rules` has none meanwhile, and
     * the keys of that time never stand for a series with this label. */
    struct tide_slice awaited_replica_label;
    struct tide_arena *relabelled; /* The labels that rules have made, of one series at a time. */
    struct tide_slice new_metric;  /* The metric name that rules gave the series added last. */
    struct tide_hash128 new_identity; /* The identity of that series, after the rules. */
    struct tide_ref_cache *added;     /* Series of this request that were new. NULL: none yet. */
};

/* Returns where samples for a shard are added. */
static inline struct tide__shard_stage *tide__stager_stage(struct tide__stager *s, uint32_t shard)
{
    if (!s->stages[shard].is_used) {
        s->stages[shard].is_used = true;
        s->used[s->used_count++] = shard;
    }
    return &s->stages[shard];
}
/* Returns whether a reference is among the body's lost_refs, which must not be empty. */
bool tide__stager_is_lost(const struct tide__stager *s, uint32_t shard, uint32_t ref);
/* Gets the shard and the reference of a series from the cache. Returns false if the cache does not
 * have it, has learned it from a shard that is newer than the request's routing, or has a reference
 * that the shard has rejected. */
static inline bool tide__stager_cached(const struct tide__stager *s, struct tide_hash128 key,
                                       uint32_t *shard, uint32_t *ref)
{
    return tide__ref_cache_get(s->options.cache, key, shard, ref) && *shard < s->shard_count &&
           (s->body->lost_ref_count == 0 || !tide__stager_is_lost(s, *shard, *ref));
}
/* Returns the key for the cache of a series that is found by its identity before relabeling. */
static inline struct tide_hash128 tide__stager_key(const struct tide__stager *s,
                                                   struct tide_hash128 identity)
{
    identity.hi ^= s->key_salt;
    return identity;
}
/* Returns what a reference from the cache means: TIDE_END, relabeling drops the series; else
 * TIDE_OK. */
static inline enum tide_err tide__stager_known(uint32_t ref)
{
    return ref == TIDE__REF_DROPPED ? TIDE_END : TIDE_OK;
}

/* Gets the shard and the reference of a series that the cache knows, or that this request has added
 * before. Returns false if there is none, or if the meter needs the owner of the series.
 * ask_cache  Whether to look into the cache. */
bool tide__stager_find(const struct tide__stager *s, struct tide_hash128 key, bool ask_cache,
                       uint32_t *shard, uint32_t *ref);
/* Adds a series, which tide__stager_find() does not know under this key. Applies the tenant's
 * relabeling rules first. Sets the shard, and the reference for its samples. labels must have been
 * checked. Returns TIDE_END if a rule drops the series; the cache will know that. Errors:
 * TIDE_ERR_INVALID, the rules make labels that cannot be stored, as diag says; TIDE_ERR_LIMIT, the
 * owner of the series is above its share, and the item has been counted as refused;
 * TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err
tide__stager_add_series(struct tide__stager *s, struct tide_hash128 key,
                        struct tide_hash128 identity, struct tide_labels labels,
                        const struct tide__metered_item *item, uint32_t *shard, uint32_t *ref,
                        struct tide_diag *diag);
/* Gets how often the request has counted a key before. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__stager_count(struct tide__stager *s, struct tide_hash128 key,
                                                   uint32_t *earlier);
/* Adds this key to the cache once the push is stored. */
void tide__stager_stored(struct tide__shard_stage *stage, struct tide_hash128 key, uint32_t ref);
/* Rejects the request if it has grown too large. Call it after each addition, so that a request
 * that does not fit is rejected before much memory is spent on it. Samples of known series need no
 * call, because they take about as much memory as they had in the body; all pushes are checked at
 * the end. Errors: TIDE_ERR_TOO_LARGE. */
TIDE_CHECK_RESULT enum tide_err tide__stager_fits(struct tide__stager *s,
                                                  const struct tide__shard_stage *stage);
/* Stages metadata. If key is not NULL, the cache will have it once the metadata is stored. Errors:
 * TIDE_ERR_TOO_LARGE. */
TIDE_CHECK_RESULT enum tide_err tide__stager_metadata(struct tide__stager *s,
                                                      const struct tide_metadata *metadata,
                                                      const struct tide_hash128 *key);
/* Returns whether a sample has a start timestamp that can be stored. 0 means that it has none, and
 * the earliest of all times mean something else in downsampled blocks. index is the place of its
 * series in the body. */
bool tide__stager_has_start(struct tide__stager *s, uint32_t index, int64_t start_ms);

/* Rejects and counts a sample whose timestamp is in the wrong unit, and returns true then with the
 * reason in `why`. Call it only for times that are not tide__time_is_ordinary(). unit_ns is the
 * protocol's unit. */
bool tide__stager_rejects_time(struct tide__stager *s, int64_t ts_ms, int64_t unit_ns,
                               struct tide_diag *why);

/* Makes the rest of the request look for HA replicas, which costs a look at each series' labels.
 * Call it before a series with awaited_replica_label is added. All keys change. */
void tide__stager_begin_pairs(struct tide__stager *s);

#endif
