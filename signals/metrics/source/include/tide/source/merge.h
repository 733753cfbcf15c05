/* Merges several sets of series of one tenant into one: heads and blocks for queries, several
 * blocks for the compactor. */
#ifndef TIDE_SOURCE_MERGE_H
#define TIDE_SOURCE_MERGE_H

#include "tide/model/source.h"

#define TIDE_MERGE_RESOLUTION_MS_MAX tide_resolutions_ms[TIDE_RESOLUTIONS - 1]

enum tide_merge_order {
    /* By order key, then by labels. Inputs in another order are sorted, which takes memory for each
     * of their series, and scatters the reads of a block over its file. */
    TIDE_MERGE_BY_IDENTITY,
    TIDE_MERGE_BY_LABELS, /* As tide_series_cmp() says. All inputs must be in this order. */
    /* Whichever is fastest. Inputs that are sorted by labels keep their order, if there is at most
     * one other input and it has `reorder`. */
    TIDE_MERGE_ANY_ORDER
};

struct tide_merge_input {
    struct tide_series_set *set; /* Ownership is transferred, also when merging fails. */
    bool by_labels;              /* The set is in the order of tide_series_cmp(). */
    /* The range of its order keys, both inclusive; both 0 if it is not known. Inputs whose ranges
     * do not overlap, such as those of different shards, are not compared with each other. */
    uint32_t min_key, max_key;
    /* Only with by_labels: what set->ops->hashes gives for all its series, if the caller has that
     * already; or both NULL. Borrowed during tide_merge_sets(). */
    const uint32_t *keys;
    const uint64_t *fingerprints;
    bool is_remote; /* Its samples are in a remote store, and the set has `prefetch`. */
    /* Tombstones of this shard with a higher index delete its samples. UINT64_MAX and UINT32_MAX:
     * none does. */
    uint64_t index;
    uint32_t shard;
    /* The set already lacks the series of each tombstone that deletes this whole time range. */
    bool omits_deleted;
    int64_t deleted_min_ms, deleted_max_ms;
    /* The time range of all its samples, both inclusive. The input is not read for other times.
     * Both 0: the range is not known. */
    int64_t min_ms, max_ms;
    /* Above 0: the set is downsampled to this resolution (tide/model/downsample.h), from raw
     * samples between min_ms and samples_max_ms. If a series has data for an interval, inputs with
     * a lower precedence add nothing to that interval, so that no sample counts twice. Only several
     * raw samples take the interval for themselves. The set must be readable for
     * TIDE_MERGE_RESOLUTION_MS_MAX beyond both ends of what is read. */
    int64_t resolution_ms, samples_max_ms;
    /* Its raw samples exist, but are not read. Other raw samples are then only late ones, and take
     * no interval. */
    bool stands_in;
    uint32_t precedence; /* Above 0 for downsampled data, 0 for raw samples. */
    bool present; /* All its series have samples in the range of tide_merge_options.present. */
};

struct tide_merge_options {
    struct tide_slice tenant;
    uint64_t identity_seed; /* The seed of the cluster. */
    enum tide_merge_order order;
    /* Copied. Those of other tenants and shards are ignored. */
    const struct tide_tombstone *tombstones;
    size_t tombstone_count;
    struct tide_query_limits *limits; /* Borrowed by the set; may be NULL. */
    /* Omits series without a sample between mint_ms and maxt_ms that no tombstone deletes. Then the
     * set is only for labels; reading samples may fail with TIDE_ERR_UNSUPPORTED. */
    bool present;
    int64_t mint_ms, maxt_ms; /* This range is also what remote inputs prefetch. */
    bool is_cold; /* Selecting had to wait for a remote store, so prefetching begins at once. */
};

/* Makes a set with each series once, and the samples of all inputs that have it in time order. Of
 * several samples at one time, that with the highest revision stays, or else the one that
 * tide_sample_wins() chooses; equal samples keep the latest start timestamp. The result depends on
 * the samples alone, not on which input has them. Inputs in the order of their time are read
 * fastest. A series whose samples are all deleted stays, without samples.
 *
 * Reading is fast with batch->keeps: samples that only one input has are then passed through
 * without a copy. Series that share timestamps in their inputs share them in the merged set, too.
 * The inputs count samples towards the limits; series are not counted. A set of one input without
 * tombstones is that input itself, in its own order.
 *
 * The set takes 16 bytes for each input and each 64 merged series of which that input has any.
 *
 * Errors: TIDE_ERR_NO_MEMORY, TIDE_ERR_LIMIT, TIDE_ERR_TIMEOUT, TIDE_ERR_CANCELED, and those of the
 * inputs; TIDE_ERR_CORRUPT: an input is not sorted by identity, but should be; TIDE_ERR_INVALID: an
 * input lacks by_labels for TIDE_MERGE_BY_LABELS. */
TIDE_CHECK_RESULT enum tide_err tide_merge_sets(const struct tide_merge_options *options,
                                                const struct tide_merge_input *inputs, size_t count,
                                                struct tide_series_set **out);

#endif
