#ifndef TIDE_SOURCE_STORAGE_PRIVATE_H
#define TIDE_SOURCE_STORAGE_PRIVATE_H

#include "tide/block/block.h"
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
    struct tide_downsample_hints rows;
    struct tide_arena *arena;
    struct tide_block_entry *blocks; /* name is NUL-terminated. */
    size_t block_count, block_capacity;
    struct tide_tombstone *tombstones;
    size_t tombstone_count, tombstone_capacity;
    enum tide_err err;
};
/* list must not move afterwards. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__block_list_init(struct tide__block_list *list,
                                                      const struct tide_select *select);
void tide__block_list_deinit(struct tide__block_list *list);
/* Leaves the blocks to read, in the order of their time: samples or rows for each span of it.
 * Errors: TIDE_ERR_NO_MEMORY, also of the sink. */
TIDE_CHECK_RESULT enum tide_err tide__block_list_finish(struct tide__block_list *list);

/* Returns tide_merge_input.precedence for rows of this length. The longest rows that the reader
 * accepts come first; after those, the shortest ones. */
uint32_t tide__rows_precedence(const struct tide_downsample_hints *use, int64_t resolution_ms);

/* The shard whose tombstones hide samples of a merged part (tide_merge_input.shard). Heads have
 * none, and blocks of rows have their own, made by tide__block_list_finish(). */
#define TIDE__RECENT_SHARD UINT32_MAX
static inline uint32_t tide__part_shard(const struct tide_block_entry *entry)
{
    return entry->shard | (tide_level_resolution_ms(entry->level) > 0 ? entry->level : 0);
}

/* ---- select.c, label_values.c, cardinality.c ---- */

/* Implements tide_source.select; context is the tier. */
enum tide_err tide__tier_select(void *context, const struct tide_select *select,
                                struct tide_query_limits *limits, struct tide_series_set **out,
                                struct tide_diag *diag);
/* Answer TIDE_REQUEST_LABELS, TIDE_REQUEST_STATS and TIDE_REQUEST_PAIRS. */
TIDE_CHECK_RESULT enum tide_err tide__tier_labels(struct tide_storage *tier,
                                                  const struct tide_source_request *question,
                                                  struct tide_query_limits *limits,
                                                  struct tide_response_sink sink,
                                                  struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err tide__tier_stats(struct tide_storage *tier,
                                                 const struct tide_source_request *question,
                                                 struct tide_query_limits *limits,
                                                 struct tide_response_sink sink,
                                                 struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err tide__tier_pairs(struct tide_storage *tier,
                                                 const struct tide_source_request *question,
                                                 struct tide_query_limits *limits,
                                                 struct tide_response_sink sink,
                                                 struct tide_diag *diag);

/* ---- Open blocks ---- */

/* Open blocks by the names of their objects. Any number may be in use; the others are bounded. */
struct tide__open_blocks;
TIDE_CHECK_RESULT enum tide_err tide__open_blocks_new(struct tide_objects *objects,
                                                      uint64_t cache_bytes_max,
                                                      struct tide__open_blocks **out);
void tide__open_blocks_free(struct tide__open_blocks *blocks); /* NULL is allowed. */
/* Returns a reference to the block if it is open, else NULL. Threads: any. */
struct tide_block *tide__open_blocks_find(struct tide__open_blocks *blocks, struct tide_slice name);
/* Gives a reference to the block, which is opened first if need be, once for all who wait. The name
 * of the entry is NUL-terminated. Errors: those of tide_objects_get(), tide_block_open_entry() and
 * tide_waiter_check(). Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide__open_blocks_get(struct tide__open_blocks *blocks,
                                                      const struct tide_block_entry *entry,
                                                      struct tide_block **out,
                                                      struct tide_diag *diag);
/* Closes unused blocks if there are too many, or if their files were deleted. Threads: any. */
void tide__open_blocks_trim(struct tide__open_blocks *blocks);

/* ---- The source ---- */

struct tide_storage {
    const struct tide_source *recent;
    struct tide__open_blocks *blocks;
    struct tide_objects *objects;
    uint64_t identity_seed;
    uint64_t cache_bytes_max;
};

/* ---- Opening the blocks of a call ---- */

/* One call, and the blocks that it opens. */
struct tide__asking {
    struct tide_storage *tier;
    struct tide_query_limits *limits;
    struct tide__block_list list;
    struct tide_block **blocks; /* One for each of list. NULL: missing. */
    bool parallel; /* A remote store had to be waited for, so several threads work on the blocks. */

    pthread_mutex_t lock; /* A leaf. Guards the fields below. */
    enum tide_err err;
    size_t failed; /* The first block that failed, whichever was faster: the error is always the
                      same. */
    struct tide_diag diag;
};
/* Begins a call. Next, recent is asked with list.sink as select.catalog. */
TIDE_CHECK_RESULT enum tide_err tide__asking_begin(struct tide__asking *asking,
                                                   struct tide_storage *tier,
                                                   const struct tide_select *select,
                                                   struct tide_query_limits *limits);
void tide__asking_end(struct tide__asking *asking); /* Also after begin has failed. */
/* Opens the blocks. */
TIDE_CHECK_RESULT enum tide_err tide__asking_open(struct tide__asking *asking,
                                                  struct tide_diag *diag);
/* Calls `call` for each block that is open: on this thread, and on several ones once a remote store
 * had to be waited for. An error makes the call fail, or reports the block's shard as missing. */
TIDE_CHECK_RESULT enum tide_err tide__asking_each(struct tide__asking *asking,
                                                  enum tide_err (*call)(void *context, size_t i),
                                                  void *context, struct tide_diag *diag);
/* Returns how many of the open blocks are read over a network. */
size_t tide__asking_remote(const struct tide__asking *asking);
/* Returns the options for merging the parts of a selection. They borrow from asking. */
struct tide_merge_options tide__asking_merge_options(const struct tide__asking *asking,
                                                     const struct tide_select *select);
/* Finds the tombstones that hide all samples of block i in the range of the call. Returns their
 * number. out has room for them, or is NULL. */
size_t tide__asking_hidden(const struct tide__asking *asking, size_t i,
                           const struct tide_tombstone **out);
/* Returns whether no tombstone hides a sample of block i in the range of the call, apart from those
 * of tide__asking_hidden(). Then the block knows which series are present. Rows are assumed to be,
 * since they only know times to the length of a row. */
bool tide__asking_present(const struct tide__asking *asking, size_t i);

/* Selects the series of block i: one lane of its rows, or its samples. Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide__part_select(const struct tide__asking *asking, size_t i,
                                                  const struct tide_select *select,
                                                  enum tide_downsample_aggregate lane,
                                                  struct tide_merge_input *out);
/* Makes a selection of labels take the series of a block of rows whatever their times. */
void tide__rows_select_all(struct tide_select *select);

#endif
