/* Splits the steps of a query or a subquery into consecutive intervals if a matrix would be too
 * large, as Mimir's query frontend splits by interval. Each interval selects only the series of its
 * own time, and its memory is freed before the next one begins. So the memory follows the result
 * and the series that exist at one time, not all series of the range multiplied by all steps. */
#ifndef TIDE_PROMQL_SPLIT_SPLIT_PRIVATE_H
#define TIDE_PROMQL_SPLIT_SPLIT_PRIVATE_H

#include "operators/operators_private.h"

/* The operator `split`. If the steps were split, the matrix is sparse and belongs to the query. So
 * it may only be the root or the input of a subquery. */
tide__evaluate_fn tide__split_evaluate;

#endif
