#ifndef TIDE_BLOCK_WRITE_BUILDER_PRIVATE_H
#define TIDE_BLOCK_WRITE_BUILDER_PRIVATE_H

#include "samples_write_private.h"

#include "tide/blockfile/index_writer.h"

/* Works like tide_block_builder_series(), but borrows the labels until the last samples of the
 * series have been added. */
void tide__builder_series_borrowed(struct tide_block_builder *b, struct tide_hash128 identity,
                                   struct tide_labels labels);

/* Makes a builder without series one of the `count` builders of a split. */
void tide__builder_join(struct tide_block_builder *b, struct tide_block_index_base *base,
                        size_t count);
/* Sets identity_seed of the builder's options, unless series have been added. */
void tide__builder_seed(struct tide_block_builder *b, uint64_t identity_seed);
/* Works like tide_block_builder_add(). For sources, see tide__samples_add(). */
TIDE_CHECK_RESULT enum tide_err tide__builder_add(struct tide_block_builder *b,
                                                  const struct tide_series_samples *samples,
                                                  struct tide__source_chunks *sources,
                                                  size_t source_count, struct tide_diag *diag);

#endif
