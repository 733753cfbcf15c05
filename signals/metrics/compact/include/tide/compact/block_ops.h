/* Compaction, downsampling, verification and resharding of the blocks of metrics. */
#ifndef TIDE_COMPACT_BLOCK_OPS_H
#define TIDE_COMPACT_BLOCK_OPS_H

#include "tide/signal/block_ops.h"

extern const struct tide_block_ops tide_metrics_block_ops;

#endif
