/* Runs functions over range vectors in parts, so that the deadline of a query is checked in time. A
 * subquery may have millions of steps with long windows. */
#ifndef TIDE_PROMQL_FUNCTIONS_RANGE_EVAL_PRIVATE_H
#define TIDE_PROMQL_FUNCTIONS_RANGE_EVAL_PRIVATE_H

#include "functions_private.h"

/* Computes all steps of `args`. Returns false if there is no memory. */
typedef bool (*tide__range_kernel)(const struct tide__function *function,
                                   const struct tide__range_args *args);

/* Checks the parameters and calls the function for all steps, in several parts if there is much
 * work. Errors: TIDE_ERR_NO_MEMORY, without a message; TIDE_ERR_EXECUTION, TIDE_ERR_TIMEOUT and
 * TIDE_ERR_CANCELED, with a message. */
TIDE_CHECK_RESULT enum tide_err tide__range_run(const struct tide__function *function,
                                                tide__range_kernel kernel,
                                                const struct tide__range_args *args);

#endif
