/* Writes the same series into one or more blocks in a single pass. One thread. */
#ifndef TIDE_BLOCK_SPLIT_H
#define TIDE_BLOCK_SPLIT_H

#include "tide/block/block.h"

/* With up to this many samples in a block, the labels of a series cost more than its samples. */
#define TIDE_BLOCK_FEW_SAMPLES 32u

struct tide_block_split;

/* Combines builders that have no series yet. They share the memory for timestamp columns.
 *
 * builders  The array is borrowed. Finish or abort them before the split is freed.
 * base      A borrowed block. A builder that gets samples of exactly its series copies its index.
 * limits    For reading the base. May be NULL.
 *
 * Errors: TIDE_ERR_NO_MEMORY. The builders can then also have the errors of reading the base. */
TIDE_CHECK_RESULT enum tide_err tide_block_split_new(struct tide_block_builder *const *builders,
                                                     size_t count, struct tide_block *base,
                                                     struct tide_query_limits *limits,
                                                     struct tide_block_split **out);
void tide_block_split_free(struct tide_block_split *split); /* NULL is allowed. */
/* Takes the place of tide_block_builder_series() for all builders. key is the top 32 bits of the
 * identity. The labels are borrowed until the samples have been added. Errors: TIDE_ERR_CORRUPT,
 * TIDE_ERR_NO_MEMORY, those of the base's file and of the limits. */
TIDE_CHECK_RESULT enum tide_err tide_block_split_series(struct tide_block_split *split,
                                                        uint32_t key, struct tide_labels labels,
                                                        struct tide_diag *diag);

#endif
