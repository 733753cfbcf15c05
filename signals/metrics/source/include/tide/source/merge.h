/* Merges several sets of series of one tenant into one: heads and blocks for queries, several
 * blocks for the compactor. */
#ifndef TIDE_SOURCE_MERGE_H
#define TIDE_SOURCE_MERGE_H

#include "tide/model/source.h"

#define TIDE_MERGE_RESOLUTION_MS_MAX tide_resolutions_ms[TIDE_RESOLUTIONS - 1]

enum tide_merge_order {
    /* By order key, then by labels. Parts in another order are sorted, which takes memory for each
     * of their series, and scatters the reads of a block over its file. */
    TIDE_MERGE_BY_IDENTITY,
    TIDE_MERGE_BY_LABELS, /* As tide_series_cmp() says. All parts must be in this order. */
    /* Whichever is fastest. Parts that are sorted by labels keep their order, if there is at most
     * one other part and it has `reorder`. */
    TIDE_MERGE_ANY_ORDER
};

struct tide_merge_input {
    struct tide_series_set *set; /* Taken over, also when merging fails. */
    bool by_labels;              /* The set is in the order of tide_series_cmp(). */
    /* The range of its order keys, both inclusive; both 0 if it is not known. Parts whose ranges do
     * not overlap, such as those of different shards, are not compared with each other. */
    uint32_t min_key, max_key;
    /* Above 0 if its samples are in a remote store. When a reader has had to wait for the store,
     * this many next series of the set are prefetched, together with those of other parts. */
    size_t prefetch_series;
    /* Tombstones of this shard with a higher index hide its samples. UINT64_MAX and UINT32_MAX:
     * none does. */
    uint64_t index;
    uint32_t shard;
    /* The time range of all its samples, both inclusive. The part is not read for other times. Both
     * 0: the range is not known. */
    int64_t min_ms, max_ms;
    /* Above 0: its samples stand for rows of this length (tide/model/downsample.h), which were made
     * of samples from min_ms to samples_max_ms. If a series has such a row, no part with a lower
     * precedence adds anything to the time of that row, so that no sample counts twice. The set
     * must be readable for TIDE_MERGE_RESOLUTION_MS_MAX beyond both ends of what is read. */
    int64_t resolution_ms, samples_max_ms;
    uint32_t precedence; /* Above 0 for rows, 0 for samples. */
    bool present; /* All its series have samples in the range of tide_merge_options.present. */
};

struct tide_merge_options {
    struct tide_slice tenant;
    uint64_t identity_seed; /* The store's. */
    enum tide_merge_order order;
    const struct tide_tombstone *tombstones; /* Copied. Those of other tenants and shards are
                                                ignored. */
    size_t tombstone_count;
    struct tide_query_limits *limits; /* Borrowed by the set; may be NULL. */
    /* Leaves out series without a sample between mint_ms and maxt_ms that no tombstone hides. Then
     * the set is only for labels; reading samples may fail with TIDE_ERR_UNSUPPORTED. */
    bool present;
    int64_t mint_ms, maxt_ms;
};

/* Makes a set with each series once, and the samples of all parts that have it in rising time. Of
 * several samples at one time tide_sample_wins() chooses one; equal samples keep the latest start
 * timestamp. The result depends on the samples alone, not on which part has them. Parts in the
 * order of their time are read fastest. A series whose samples are all hidden stays, without
 * samples.
 *
 * Reading is fast with batch->keeps: samples that only one part has are then handed on without a
 * copy. Series that share timestamps in their parts share them in the merged set, too. The parts
 * count samples towards the limits; series are not counted. A set of one part without tombstones is
 * that part itself, in its own order.
 *
 * The set takes 16 bytes for each part and each 64 merged series of which that part has any.
 *
 * Errors: TIDE_ERR_NO_MEMORY, TIDE_ERR_LIMIT, TIDE_ERR_TIMEOUT, TIDE_ERR_CANCELED, and those of the
 * parts; TIDE_ERR_CORRUPT: a part is not sorted by identity, but should be; TIDE_ERR_INVALID: a
 * part lacks by_labels for TIDE_MERGE_BY_LABELS. */
TIDE_CHECK_RESULT enum tide_err tide_merge_sets(const struct tide_merge_options *options,
                                                const struct tide_merge_input *parts, size_t count,
                                                struct tide_series_set **out);

#endif
