#ifndef TIDE_BLOCK_BUILD_PRIVATE_H
#define TIDE_BLOCK_BUILD_PRIVATE_H

#include "samples_write_private.h"

/* Works like tide_block_builder_series(), but borrows the labels until the last samples of the
 * series have been added. */
void tide__builder_series_borrowed(struct tide_block_builder *b, struct tide_hash128 identity,
                                   struct tide_labels labels);

/* Sets identity_seed of the builder's options, unless series have been added. */
void tide__builder_seed(struct tide_block_builder *b, uint64_t identity_seed);

#endif
