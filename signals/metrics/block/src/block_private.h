/* An open block and its header: docs/format/block.md. */
#ifndef TIDE_BLOCK_BLOCK_PRIVATE_H
#define TIDE_BLOCK_BLOCK_PRIVATE_H

#include "page_table_private.h"

#include "tide/block/block.h"
#include "tide/block/values.h"
#include "tide/blockfile/file.h"
#include "tide/blockfile/index.h"

static_assert(TIDE_VALUES_PAD <= TIDE_PAGE_PADDING, "values are decoded in their pages");

/* The entry points of a block, each in the format of its reader. */
struct tide__roots {
    struct tide_slice samples, columns, index;
    struct tide_slice exemplars, summaries; /* Empty: the block has none. */
};
void tide__header_write(const struct tide_block_info *info, const struct tide__roots *roots,
                        struct tide_buf *out);

struct tide_block {
    struct tide_blockfile file;
    struct tide_block_info info;
    struct tide__table_node *samples, *columns;     /* The roots of both page tables. */
    struct tide__table_node *exemplars, *summaries; /* Those of two more, or NULL. */
};

/* Returns the error that a caller of the library gets for err, and logs it if the block caused
 * it. */
enum tide_err tide__index_result(const struct tide_block_index_reader *reader, enum tide_err err);

#endif
