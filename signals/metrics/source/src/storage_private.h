#ifndef TIDE_SOURCE_STORAGE_PRIVATE_H
#define TIDE_SOURCE_STORAGE_PRIVATE_H

#include "tide/base/map.h"
#include "tide/block/block.h"
#include "tide/blockfile/open_blocks.h"
#include "tide/source/downsampled.h"
#include "tide/source/merge.h"
#include "tide/source/storage.h"

#include <pthread.h>

/* ---- The blocks of a call ---- */

/* The blocks and tombstones of one tenant in a range, copied from a catalog. */
struct tide__block_list {
    struct tide_catalog_sink sink; /* Adds to this list. */
    struct tide_slice tenant;      /* Borrowed. */
    /* The selection has these matchers. Borrowed, and only used by the sink. */
    const struct tide_matcher *matchers;
    size_t matcher_count;
    int64_t mint_ms, maxt_ms;
    struct tide_downsample_hints downsample;
    struct tide_arena *arena;
    struct tide_block_entry *blocks; /* name is NUL-terminated. */
    size_t block_count, block_capacity;
    struct tide_map stand_ins; /* The names of the downsampled blocks that are read in place of
                                  their raw block. */
    struct tide_tombstone *tombstones;
    size_t tombstone_count, tombstone_capacity;
    enum tide_err err;
};
/* list must not move afterwards. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__block_list_init(struct tide__block_list *list,
                                                      const struct tide_select *select);
void tide__block_list_deinit(struct tide__block_list *list);
/* Keeps only the blocks to read, in time order: raw or downsampled ones for each time range.
 * Errors: TIDE_ERR_NO_MEMORY, also of the sink. */
TIDE_CHECK_RESULT enum tide_err tide__block_list_finish(struct tide__block_list *list);

/* Returns tide_merge_input.precedence for a resolution. The coarsest resolution that the reader
 * accepts comes first; after those that it accepts, the finest one. Up to TIDE__PRECEDENCE_RANKS
 * may be added, to rank the blocks of one resolution. */
#define TIDE__PRECEDENCE_RANKS (UINT32_C(1) << 24)
uint32_t tide__resolution_precedence(const struct tide_downsample_hints *use,
                                     int64_t resolution_ms);

/* The shard whose tombstones delete samples of a merged input (tide_merge_input.shard). Heads have
 * none, and downsampled blocks have their own, made by tide__block_list_finish(). */
#define TIDE__RECENT_SHARD UINT32_MAX
static inline uint32_t tide__input_shard(const struct tide_block_entry *entry)
{
    return entry->shard | (tide_level_resolution_ms(entry->level) > 0 ? entry->level : 0);
}

/* ---- select.c, label_values.c, cardinality.c, exemplars.c ---- */

/* Implements tide_source.select; context is the storage. */
enum tide_err tide__storage_select(void *context, const struct tide_select *select,
                                   struct tide_query_limits *limits, struct tide_series_set **out,
                                   struct tide_diag *diag);
/* Serve TIDE_REQUEST_LABELS, TIDE_REQUEST_STATS, TIDE_REQUEST_PAIRS and TIDE_REQUEST_EXEMPLARS. */
TIDE_CHECK_RESULT enum tide_err tide__storage_labels(struct tide_storage *storage,
                                                     const struct tide_source_request *request,
                                                     struct tide_query_limits *limits,
                                                     struct tide_response_sink sink,
                                                     struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err tide__storage_stats(struct tide_storage *storage,
                                                    const struct tide_source_request *request,
                                                    struct tide_query_limits *limits,
                                                    struct tide_response_sink sink,
                                                    struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err tide__storage_pairs(struct tide_storage *storage,
                                                    const struct tide_source_request *request,
                                                    struct tide_query_limits *limits,
                                                    struct tide_response_sink sink,
                                                    struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err tide__storage_exemplars(struct tide_storage *storage,
                                                        const struct tide_source_request *request,
                                                        struct tide_query_limits *limits,
                                                        struct tide_response_sink sink,
                                                        struct tide_diag *diag);

/* ---- The source ---- */

struct tide_storage {
    const struct tide_source *recent;
    struct tide_open_blocks *blocks;
    struct tide_objects *objects;
    uint64_t identity_seed;
    int64_t (*oldest_exemplar)(void *context, struct tide_slice tenant);
    void *context;
};

/* ---- Opening the blocks of a call ---- */

/* One call, and the blocks that it opens. */
struct tide__block_query {
    struct tide_storage *storage;
    struct tide_query_limits *limits;
    struct tide__block_list list;
    struct tide_block **blocks; /* One for each of list. NULL: missing. */
    bool parallel; /* A remote store had to be waited for, so several threads work on the blocks. */

    pthread_mutex_t lock; /* A leaf. Guards the fields below. */
    enum tide_err err;
    /* The first block that failed, whichever was faster: the error is always the same. */
    size_t failed;
    struct tide_diag diag;
};
/* Begins a call. Next, the caller queries recent with list.sink as select.catalog. */
TIDE_CHECK_RESULT enum tide_err tide__block_query_begin(struct tide__block_query *query,
                                                        struct tide_storage *storage,
                                                        const struct tide_select *select,
                                                        struct tide_query_limits *limits);
void tide__block_query_end(struct tide__block_query *query); /* Also after begin has failed. */
/* Opens the blocks. */
TIDE_CHECK_RESULT enum tide_err tide__block_query_open(struct tide__block_query *query,
                                                       struct tide_diag *diag);
/* Calls `call` for each block that is open: on this thread, and on several ones once a remote store
 * had to be waited for. An error makes the call fail, or reports the block's shard as missing. */
TIDE_CHECK_RESULT enum tide_err tide__block_query_each(struct tide__block_query *query,
                                                       enum tide_err (*call)(void *context,
                                                                             size_t i),
                                                       void *context, struct tide_diag *diag);
/* Returns the options for merging the inputs of a selection. They borrow from query. */
struct tide_merge_options tide__block_query_merge_options(const struct tide__block_query *query,
                                                          const struct tide_select *select);
/* Finds the tombstones that delete all samples of block i in the range of the call. Returns their
 * number. out has room for them, or is NULL. */
size_t tide__block_query_deleted(const struct tide__block_query *query, size_t i,
                                 const struct tide_tombstone **out);
/* Finds the tombstones that delete any of those samples. out has room for all of the query. */
size_t tide__block_query_touched(const struct tide__block_query *query, size_t i,
                                 const struct tide_tombstone **out);
/* Returns whether no tombstone deletes a sample of block i in the range of the call, apart from
 * those of tide__block_query_deleted(). Then the block knows which series are present. Downsampled
 * series are assumed to be present, since their times are only as precise as the resolution. */
bool tide__block_query_present(const struct tide__block_query *query, size_t i);

/* Selects the series of block i: one aggregate if it is downsampled, or its raw samples. Threads:
 * any. */
TIDE_CHECK_RESULT enum tide_err tide__input_select(const struct tide__block_query *query, size_t i,
                                                   const struct tide_select *select,
                                                   enum tide_downsample_aggregate aggregate,
                                                   struct tide_merge_input *out);
/* Makes a selection of labels take the series of a downsampled block whatever their times. */
void tide__downsampled_select_all(struct tide_select *select);

#endif
