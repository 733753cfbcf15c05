/* Broadcast joins: the querier evaluates the lookup sides of the joins below an aggregation, and
 * sends their values to the ingesters, which can then evaluate the aggregation. */
#ifndef TIDE_PROMQL_PUSHDOWN_BROADCAST_PRIVATE_H
#define TIDE_PROMQL_PUSHDOWN_BROADCAST_PRIVATE_H

#include "operators/operators_private.h"

/* Evaluates and keeps the lookup sides in the lineage of a node, and writes them to the empty
 * buffer `out`. It stays empty if they are too large. Errors: as tide_engine_query(). */
TIDE_CHECK_RESULT enum tide_err
tide__broadcast_write(struct tide__execution *x, struct tide__node *node, struct tide_buf *out);
/* Reads these values, and keeps them for the steps of eval->grid. Errors: as tide__partial_add().
 */
TIDE_CHECK_RESULT enum tide_err
tide__broadcast_read(struct tide__execution *x, struct tide__node *node, struct tide_slice bytes);

#endif
