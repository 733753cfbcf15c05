/* Binary operators on numbers, on rows and between vectors. */
#ifndef TIDE_PROMQL_BINARY_BINARY_PRIVATE_H
#define TIDE_PROMQL_BINARY_BINARY_PRIVATE_H

#include "matrix/matrix_private.h"

static inline bool tide__is_trim(enum tide_binary_op op)
{
    return op == TIDE_OP_TRIM_UPPER || op == TIDE_OP_TRIM_LOWER;
}

/* Computes an operator on two numbers. A comparison returns the left number and sets *keep to its
 * outcome. */
double tide__binary_number(enum tide_binary_op op, double lhs, double rhs, bool *keep);
/* Computes `vector op scalar` on one row in place, or `scalar op vector` if `swapped`. */
void tide__binary_row(enum tide_binary_op op, bool return_bool, bool swapped, const double *scalar,
                      size_t step_count, double *values, uint64_t *present);
/* Computes `vector op vector`. Both sides are borrowed. */
TIDE_CHECK_RESULT enum tide_err tide__binary_match(struct tide__eval *eval,
                                                   const struct tide_expr *expr,
                                                   const struct tide__matrix *lhs,
                                                   const struct tide__matrix *rhs,
                                                   struct tide__matrix **out);
TIDE_CHECK_RESULT enum tide_err tide__binary_set(struct tide__eval *eval,
                                                 const struct tide_expr *expr,
                                                 const struct tide__matrix *lhs,
                                                 const struct tide__matrix *rhs,
                                                 struct tide__matrix **out);
/* Sets the match group of each row. Rows are in one group if they have equal values for the labels
 * that `matching` uses. */
TIDE_CHECK_RESULT enum tide_err tide__match_groups(struct tide__eval *eval,
                                                   const struct tide_matching *matching,
                                                   const struct tide__matrix *m,
                                                   struct tide__label_map *map, uint32_t *groups);

#endif
