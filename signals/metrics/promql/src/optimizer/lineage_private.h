/* What the syntax tree tells about the rows of a node. Their labels usually come from one operand,
 * the node's input. The inputs of inputs form the lineage of the node, which may end at a selector.
 * All functions take and return nodes without parentheses. */
#ifndef TIDE_PROMQL_OPTIMIZER_LINEAGE_PRIVATE_H
#define TIDE_PROMQL_OPTIMIZER_LINEAGE_PRIVATE_H

#include "optimizer_private.h"

/* Rules do not look further down a lineage. */
#define TIDE__LINEAGE_NODES_MAX 16u
/* Most guards for one application of a rule. Each costs a lookup in the index. */
#define TIDE__GUARDS_MAX 8u

static inline bool tide__is_join(const struct tide_expr *expr)
{
    return expr->kind == TIDE_EXPR_BINARY && expr->u.binary.has_matching;
}
bool tide__is_label_function(const struct tide_expr *expr);
/* Returns whether a function computes each row from one row of its argument, with its labels. */
bool tide__is_row_function(enum tide_fn fn);

/* Returns the input of a node, or NULL. That of a join is its "many" side, or else its left one. */
const struct tide_expr *tide__input_of(const struct tide_expr *expr);
/* Returns the other operand of a join that has an input. */
const struct tide_expr *tide__lookup_of(const struct tide_expr *join);
/* Returns the selector at the end of a lineage, or NULL. */
const struct tide_expr *tide__lineage_selector(const struct tide_expr *expr);

/* Returns whether each row of a node depends only on those series of its selector that have the
 * row's value of a label. The lineage must end at a selector. */
bool tide__lineage_keeps(const struct tide_expr *expr, struct tide_slice label);
/* Returns whether a matcher for a label can exclude unmatched rows from an operand of a join. Its
 * lineage must end at a selector. */
bool tide__can_filter_by(const struct tide_expr *join, const struct tide_expr *operand,
                         struct tide_slice label);
bool tide__is_same_matcher(const struct tide_matcher *a, const struct tide_matcher *b);

/* A proof holds if the series of these selectors lack these labels. Begin with only `eval` set. The
 * functions below return false if they find no proof, and add guards otherwise. */
struct tide__proof {
    const struct tide__eval *eval;
    struct {
        const struct tide_expr *selector;
        struct tide_slice label;
    } guards[TIDE__GUARDS_MAX];
    size_t guard_count;
};
/* Proves that a join cannot fail for duplicates in its lookup side. */
bool tide__prove_lookup_unique(struct tide__proof *proof, const struct tide_expr *join);
/* Proves that a node cannot fail because two rows of its input get the same labels. */
bool tide__prove_input_unique(struct tide__proof *proof, const struct tide_expr *expr);
/* Proves that the lineage of a node ends at a selector whose series can be omitted without hiding
 * an error, or an annotation about floats, and that no other part of the query uses its values. */
bool tide__prove_filterable(struct tide__proof *proof, const struct tide_expr *expr);

#endif
