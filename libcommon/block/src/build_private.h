#ifndef TIDE_BLOCK_BUILD_PRIVATE_H
#define TIDE_BLOCK_BUILD_PRIVATE_H

#include "samples_write_private.h"

/* Works like tide_block_builder_series(), but borrows the labels until the last samples of the
 * series have been added. */
void tide__builder_series_borrowed(struct tide_block_builder *b, struct tide_hash128 identity,
                                   struct tide_labels labels);

/* Prefetches the place in the index of a series that the caller adds soon. */
void tide__builder_prefetch(const struct tide_block_builder *b, struct tide_hash128 identity);

#endif
