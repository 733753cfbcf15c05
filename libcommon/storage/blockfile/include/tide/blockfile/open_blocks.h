/* The blocks of one signal that are open for queries. */
#ifndef TIDE_BLOCKFILE_OPEN_BLOCKS_H
#define TIDE_BLOCKFILE_OPEN_BLOCKS_H

#include "tide/blockfile/file.h"
#include "tide/object/object.h"

/* Open blocks by the names of their objects. Any number may be in use; the others are bounded.
 * After a change of the object store (tide_objects_generation()), no block counts as open, but
 * references stay valid. */
struct tide_open_blocks;
/* The blocks share a page cache of cache_bytes_max. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_open_blocks_new(const struct tide_block_format *format,
                                                     struct tide_objects *objects,
                                                     uint64_t cache_bytes_max,
                                                     struct tide_open_blocks **out);
void tide_open_blocks_free(struct tide_open_blocks *blocks); /* NULL is allowed. */
/* Returns a reference to the block if it is open, else NULL. Threads: any. */
struct tide_blockfile *tide_open_blocks_find(struct tide_open_blocks *blocks,
                                             struct tide_slice name);
/* Gets a reference to the block, and opens it if necessary, once for all concurrent callers. The
 * name of the entry is NUL-terminated. Errors: those of tide_objects_get(), tide_blockfile_open()
 * and tide_waiter_check(). Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide_open_blocks_get(struct tide_open_blocks *blocks,
                                                     const struct tide_block_entry *entry,
                                                     struct tide_blockfile **out,
                                                     struct tide_diag *diag);
/* Closes unused blocks if there are too many, or if their files were deleted, and those that a
 * lookup has found to be from before a change of the store. A timer does this, too. Threads: any.
 */
void tide_open_blocks_trim(struct tide_open_blocks *blocks);

/* Returns the error of a query that failed to read a block with `err`, and names the block in diag.
 * `why` may be empty, and limits NULL. A block that is not found gives TIDE_ERR_UNAVAILABLE at
 * first, so that the query is retried, and later TIDE_ERR_IO. If the block is the cause and
 * limits->missing is set, that gets its shard, and the result is TIDE_OK. Threads: any. */
enum tide_err tide_block_failure(const struct tide_block_entry *entry, enum tide_err err,
                                 const char *why, struct tide_query_limits *limits,
                                 struct tide_diag *diag);

#endif
