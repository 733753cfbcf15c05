/* Blocks in a temporary directory, and the operations on them. */
#ifndef TIDE_TRACEBLOCK_SUPPORT_BLOCKS_H
#define TIDE_TRACEBLOCK_SUPPORT_BLOCKS_H

#include "support_spans.h"

#include "tide/traceblock/block.h"
#include "tide/traceblock/block_ops.h"

#define TEST_BLOCKS_MAX 80u

/* A zeroed one is empty. The name of an entry is the path of its file. */
struct test_blocks {
    struct tide_block_entry entries[TEST_BLOCKS_MAX];
    size_t count;
    bool has_large_resources; /* So a trace may be in any chunks. */
};

/* For cmocka. They create and remove the directory, and the second one checks for leaks. */
int test_blocks_setup(void **state);
int test_blocks_teardown(void **state);

/* Flushes spans of the tenant "team" as pushes of `each` spans, and appends the blocks to *out. */
enum tide_err test_blocks_flush(const struct span_model *spans, size_t first, size_t count,
                                size_t each, struct test_blocks *out);
struct tide_block_input test_blocks_input(const struct test_blocks *blocks);
/* Returns an output that appends to *out. */
struct tide_block_output test_blocks_output(struct test_blocks *out);
struct tide_blob test_block_blob(const struct tide_block_entry *entry);
struct tide_blockfile *test_block_open(const struct tide_block_entry *entry);

/* Verifies the blocks, and asserts that they have exactly the spans of a model, which it sorts. It
 * also asserts that a block has each trace in one chunk, or in consecutive pieces. Returns the
 * number of pieces. */
size_t test_blocks_assert(const struct test_blocks *blocks, struct span_model *expected);

#endif
