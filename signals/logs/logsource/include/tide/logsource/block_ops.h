/* The operations on blocks of logs, for tide_signal.blocks. */
#ifndef TIDE_LOGSOURCE_BLOCK_OPS_H
#define TIDE_LOGSOURCE_BLOCK_OPS_H

#include "tide/signal/block_ops.h"

/* A merge writes one block. If an input of level 0 spans days, it cuts at UTC days instead, as
 * tide_logs_view_flush() does. Its inputs need not be neighbours in the order of arrival. There is
 * no downsampling. */
extern const struct tide_block_ops tide_logs_block_ops;

#endif
