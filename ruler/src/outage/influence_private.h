/* How a part of an expression influences the alerts of a rule. Pure. Where this is not known
 * exactly, more influence is assumed. */
#ifndef TIDE_RULER_OUTAGE_INFLUENCE_PRIVATE_H
#define TIDE_RULER_OUTAGE_INFLUENCE_PRIVATE_H

#include "tide/promql/ast.h"

/* Changes of the result of a node. */
enum {
    TIDE__APPEARS = 1,  /* It has more series, or more samples in a range. */
    TIDE__VANISHES = 2, /* It has fewer. */
    TIDE__RISES = 4,
    TIDE__FALLS = 8
};

/* A node on the path from an alerting rule to its data, which may lead through recording rules. */
struct tide__influence {
    const struct tide__influence *parent; /* NULL for the alerting rule. */
    /* The changes that may make an alert begin. Their opposites may end one. */
    unsigned begins;
    /* A series of this node only influences those series of the parent that agree with it on these
     * labels if `on` is set, and else on all others. */
    const struct tide_slice *labels;
    size_t label_count;
    bool on;
    /* The parent is absent(), whose result only has labels that its selector names. */
    bool is_absent;
    /* For the expression of a recording rule: the selector that reads its results. */
    const struct tide_selector *selector;
};

/* Returns the influence of child i of a node that has the influence `parent`. It borrows both. */
struct tide__influence tide__influence_of_child(const struct tide__influence *parent,
                                                const struct tide_expr *expr, size_t i);
/* Returns false if the results that are recorded from this series of a node are not read. */
bool tide__influence_selects(const struct tide__influence *node, struct tide_labels series);
/* Returns false if the labels of an alert show that the node of a selector does not influence it.
 */
bool tide__influence_reaches(const struct tide__influence *node,
                             const struct tide_selector *selector, struct tide_labels alert);
/* Returns a hash that is equal for a series of the node and for each alert that it influences. */
uint64_t tide__influence_key(const struct tide__influence *node, struct tide_labels labels);

#endif
