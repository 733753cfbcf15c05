/* A k-way merge of blocks for compaction, downsampling and restore. It returns one series after the
 * other, in the order of tide_series_cmp(). Its memory grows with the number of blocks, not with
 * their series or samples. Threads: one at a time. */
#ifndef TIDE_SOURCE_BLOCK_MERGE_H
#define TIDE_SOURCE_BLOCK_MERGE_H

#include "tide/block/block.h"
#include "tide/signal/block_ops.h"

struct tide_block_merge;

struct tide_block_merge_source {
    struct tide_block *block;
    /* Tombstones of this shard with a higher index delete its samples. */
    uint32_t shard;
    uint64_t index;
    const struct tide_key_range *keys; /* Only series with these keys are read. NULL: all. */
};

/* All that the members point to is borrowed until the merge is freed. */
struct tide_block_merge_options {
    const struct tide_block_merge_source *sources; /* Blocks of one tenant. */
    size_t source_count;
    struct tide_select select;               /* Only its matchers and its times count. */
    const struct tide_tombstone *tombstones; /* Those of the tenant. */
    size_t tombstone_count;
    /* Above 0: reads return all aggregates at this resolution instead of raw samples
     * (downsampled.h). */
    int64_t resolution_ms;
    /* A series whose samples take more memory than this is read in several batches. 0: no limit. */
    uint64_t read_bytes_max;
    /* Batches end at a multiple of this time where they can, as chunks do. 0: anywhere. */
    int64_t slice_ms;
    struct tide_query_limits *limits; /* To cancel the merge. May be NULL. */
    struct tide_conflicts *conflicts; /* Reads add the samples that lose. May be NULL. */
};

/* Errors of all functions, with a message in diag: TIDE_ERR_NO_MEMORY; TIDE_ERR_CORRUPT; those of
 * reading a block and of tide_query_check(). After an error the merge can only be freed. */

TIDE_CHECK_RESULT enum tide_err tide_block_merge_new(const struct tide_block_merge_options *options,
                                                     struct tide_block_merge **out,
                                                     struct tide_diag *diag);
void tide_block_merge_free(struct tide_block_merge *merge); /* NULL is allowed. */

/* Moves to the next series, and gets its labels and the top 32 bits of its identity. The labels are
 * valid until the next call. Returns TIDE_END after the last series. */
TIDE_CHECK_RESULT enum tide_err tide_block_merge_next(struct tide_block_merge *merge,
                                                      struct tide_labels *labels, uint32_t *key,
                                                      struct tide_diag *diag);
/* Gets the next samples of the series: at least one, and later than those before. They are merged
 * as by tide_merge_sets(), and are valid until the next call. Returns TIDE_END if none are left,
 * which may be at once if tombstones delete all. */
TIDE_CHECK_RESULT enum tide_err tide_block_merge_read(struct tide_block_merge *merge,
                                                      struct tide_series_samples *out,
                                                      struct tide_diag *diag);
/* Adds the samples of the last read to the current series of a builder. Chunks that have not
 * changed are copied without being encoded again. Errors: those of tide_block_builder_add(). */
TIDE_CHECK_RESULT enum tide_err tide_block_merge_add(const struct tide_block_merge *merge,
                                                     const struct tide_series_samples *samples,
                                                     struct tide_block_builder *builder,
                                                     struct tide_diag *diag);
/* Adds the exemplars of the series to the current series of a builder, after its samples: those
 * from min_ms to max_ms that no tombstone deletes. Errors: also those of
 * tide_block_builder_add_exemplars(). */
TIDE_CHECK_RESULT enum tide_err tide_block_merge_add_exemplars(struct tide_block_merge *merge,
                                                               int64_t min_ms, int64_t max_ms,
                                                               struct tide_block_builder *builder,
                                                               struct tide_diag *diag);

/* Receives an exemplar, which is borrowed during the call. Returns false to stop. */
typedef bool (*tide_block_exemplar_sink)(void *context, struct tide_labels series,
                                         const struct tide_exemplar *exemplar);
/* Passes all selected exemplars that no tombstone deletes to sink. Reads no samples. */
TIDE_CHECK_RESULT enum tide_err
tide_block_merge_each_exemplar(const struct tide_block_merge_options *options,
                               tide_block_exemplar_sink sink, void *context,
                               struct tide_diag *diag);

#endif
