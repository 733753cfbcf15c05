/* The proofs that a rule of the optimizer changes no value and hides no error. They are about the
 * lineage of a node (plan_private.h). Only tide__can_filter_by() may be used once the plan has
 * wrappers. */
#ifndef TIDE_PROMQL_PLAN_PROOFS_PRIVATE_H
#define TIDE_PROMQL_PLAN_PROOFS_PRIVATE_H

#include "plan_private.h"

/* Most guards for one application of a rule. Each costs a lookup in the index. */
#define TIDE__GUARDS_MAX 8u

/* Returns whether each row of a node depends only on those series of its scan that have the row's
 * value of a label. The lineage must end at a scan. */
bool tide__lineage_keeps(struct tide__node *node, struct tide_slice label);
/* Returns whether a matcher for a label can exclude unmatched rows from an input of a join. Its
 * lineage must end at a scan. */
bool tide__can_filter_by(const struct tide__node *join, struct tide__node *input,
                         struct tide_slice label);

/* A proof holds if the series of these scans lack these labels. Begin with only `options` set. The
 * functions below return false if they find no proof, and add guards otherwise. */
struct tide__proof {
    const struct tide__plan_options *options;
    struct {
        struct tide__node *scan;
        struct tide_slice label;
    } guards[TIDE__GUARDS_MAX];
    size_t guard_count;
};
/* Proves that a join cannot fail for duplicates in its lookup side. */
bool tide__prove_lookup_unique(struct tide__proof *proof, struct tide__node *join);
/* Proves that a node cannot fail because two rows of its input get the same labels. */
bool tide__prove_input_unique(struct tide__proof *proof, struct tide__node *node);
/* Proves that the lineage of a node ends at a scan whose series can be omitted without hiding an
 * error or an annotation about a parameter, and that no other part of the query uses its values. */
bool tide__prove_filterable(struct tide__proof *proof, struct tide__node *node);

#endif
