/* The catalog entries of blocks with samples. */
#ifndef TIDE_BLOCK_NAME_H
#define TIDE_BLOCK_NAME_H

#include "tide/block/block.h"
#include "tide/signal/block_name.h"

/* Returns the catalog entry of a block. It borrows the tenant from info, and name, which may be
 * NULL. Its index is 0 until the shard's log sets it. */
struct tide_block_entry tide_block_entry_of(const struct tide_block_info *info,
                                            const struct tide_block_name *name);
/* Calls tide_block_name_new() for such an entry. */
TIDE_CHECK_RESULT enum tide_err tide_block_name_of(const struct tide_block_info *info,
                                                   struct tide_block_name *out,
                                                   struct tide_diag *diag);

#endif
