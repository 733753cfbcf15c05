/* What compaction and resharding share: their open input blocks, and their output. */
#ifndef TIDE_COMPACT_INPUT_BLOCKS_PRIVATE_H
#define TIDE_COMPACT_INPUT_BLOCKS_PRIVATE_H

#include "tide/compact/block_ops.h"
#include "tide/source/block_merge.h"

#define TIDE__PATH_BYTES (TIDE_BLOCK_TEMP_PREFIX_BYTES_MAX + 32u)

struct tide__input {
    const struct tide_block_entry *entries;
    size_t count;
    int64_t resolution_ms;  /* 0 for raw blocks. */
    int64_t min_ms, max_ms; /* Time range of all entries. */
    struct tide_block_cache *cache;
    struct tide_block_merge_source *sources; /* The block of each entry. */
    /* The tombstones that apply. For downsampled blocks they hide whole intervals. */
    struct tide_tombstone *tombstones;
    size_t tombstone_count, tombstone_capacity;
};

/* Opens the blocks. Call tide__input_close() also after an error. Errors with diag: see
 * tide_block_ops.compact, also for *bad. */
TIDE_CHECK_RESULT enum tide_err tide__input_open(const struct tide_block_input *from,
                                                 uint64_t cache_bytes, struct tide__input *out,
                                                 const struct tide_block_entry **bad,
                                                 struct tide_diag *diag);
void tide__input_close(struct tide__input *input);

/* Gets the path of the output file with a number. */
void tide__output_path(const struct tide_block_output *output, size_t number,
                       char out[TIDE__PATH_BYTES]);
/* Finishes and frees a builder, and passes its file at `path` to the output. Returns TIDE_END, and
 * leaves no file, if it has no samples. Unless `opened` is NULL, the block there is dropped and
 * replaced by the new one. */
TIDE_CHECK_RESULT enum tide_err tide__output_finish(const struct tide_block_output *output,
                                                    const struct tide__input *input,
                                                    struct tide_block_builder *builder,
                                                    const char *path, struct tide_block **opened,
                                                    struct tide_diag *diag);

/* These implement struct tide_block_ops. */
enum tide_err tide__compact(const struct tide_compaction *compaction,
                            const struct tide_block_entry **bad, struct tide_diag *diag);
enum tide_err tide__reshard(const struct tide_reshard *reshard, struct tide_diag *diag);

#endif
