/* The encoding of partial results: docs/format/pushdown.md. partial_encode.c writes and
 * partial_merge.c reads them. */
#ifndef TIDE_PROMQL_PUSHDOWN_PARTIAL_FORMAT_PRIVATE_H
#define TIDE_PROMQL_PUSHDOWN_PARTIAL_FORMAT_PRIVATE_H

#include "aggregate/aggregate_private.h"
#include "partial_private.h"

/* The first byte of a piece. */
#define TIDE__FORM_GROUPS 2u
#define TIDE__FORM_ROWS 3u

/* The flags of a group. */
#define TIDE__GROUP_DROPS_NAME 1u
#define TIDE__GROUP_BY_STEP 2u /* One state for each step follows, in place of columns. */

/* The flags of a row. */
#define TIDE__ROW_DROPS_NAME 1u
#define TIDE__ROW_HAS_HISTOGRAMS 2u
/* The kinds of points in a row with histograms. */
enum tide__point { TIDE__POINT_FLOAT, TIDE__POINT_HISTOGRAM, TIDE__POINT_AS_BEFORE, TIDE__POINTS };

_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "values are copied as they stand");

/* Returns whether the states of a node are groups. */
static inline bool tide__has_group_states(const struct tide_expr *expr)
{
    return expr->kind == TIDE_EXPR_AGGREGATE && tide__has_groups(expr->u.aggregation.op);
}

/* Passes the states of groups to sink, as tide__partial_eval() does. */
TIDE_CHECK_RESULT enum tide_err tide__groups_write(struct tide__eval *eval,
                                                   const struct tide_expr *expr,
                                                   struct tide__group **groups, size_t count,
                                                   struct tide__partial_sink sink);

#endif
