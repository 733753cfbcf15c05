#ifndef TIDE_COMPACTOR_DOWNSAMPLE_PRIVATE_H
#define TIDE_COMPACTOR_DOWNSAMPLE_PRIVATE_H

#include "compaction_policy_private.h"

/* Returns true if blocks[at], which is not downsampled yet, should be downsampled. It must be the
 * only large block of its time range, and no merge may be planned for it. `blocks` are all raw
 * blocks of the tenant, after tide__plan(). */
bool tide__downsample_is_due(const struct tide__plan_block *blocks, size_t count, size_t at,
                             const struct tide__plan_options *options);

#endif
