/* Follows the lineage of a node. build.c has chosen the inputs that belong to it. */
#include "plan_private.h"

#include "tide/base/assert.h"

struct tide__node *tide__input_of(struct tide__node *node)
{
    node = tide__unwrap(node);
    return node->lineage == TIDE__NO_INPUT ? NULL : tide__unwrap(node->inputs[node->lineage]);
}

struct tide__node **tide__lookup_of(struct tide__node *join)
{
    TIDE_ASSERT(join->op == TIDE__PLAN_JOIN);
    return &join->inputs[join->expr->u.binary.matching.card == TIDE_CARD_ONE_TO_MANY ? 0 : 1];
}

struct tide__node *tide__lineage_scan(struct tide__node *node)
{
    node = tide__unwrap(node);
    for (size_t i = 0; node != NULL && i < TIDE__LINEAGE_NODES_MAX; i++) {
        if (node->op == TIDE__PLAN_SCAN)
            return node;
        node = tide__input_of(node);
    }
    return NULL;
}

const struct tide__matcher_list *tide__lineage_filters(struct tide__node *node)
{
    const struct tide__node *scan = tide__lineage_scan(node);

    return scan == NULL ? NULL : scan->scan->filters;
}

static bool has_series(const struct tide__node *node, enum tide_fn_series series)
{
    return node->expr->kind == TIDE_EXPR_CALL && tide_call_properties(node->expr)->series == series;
}

bool tide__is_row_function(const struct tide__node *node)
{
    return has_series(node, TIDE_SERIES_EACH) || has_series(node, TIDE_SERIES_NAMED);
}

bool tide__is_label_function(const struct tide__node *node)
{
    return has_series(node, TIDE_SERIES_RELABELED);
}

bool tide__is_bucket_function(const struct tide__node *node)
{
    return has_series(node, TIDE_SERIES_BY_BUCKETS);
}
