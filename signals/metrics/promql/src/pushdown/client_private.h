/* The operators of pushdown, which run in the querier. */
#ifndef TIDE_PROMQL_PUSHDOWN_CLIENT_PRIVATE_H
#define TIDE_PROMQL_PUSHDOWN_CLIENT_PRIVATE_H

#include "operators/operators_private.h"

/* What these operators share in one query. */
struct tide__pushdown_use {
    const struct tide__plan *plan;
    unsigned disabled_passes;   /* Those that the ingesters must leave out, too. */
    bool defers_subqueries;     /* Each subquery sends its own request, so that it can be split. */
    bool must_defer_subqueries; /* Some subquery has to. */
    bool is_given_up;           /* This process reads the series itself from now on. */
    bool is_unsupported;        /* The reason is an ingester that does not support pushdown. */
    /* If the query has statistics: the nodes that ingesters have evaluated, and by tide_expr.id the
     * index of each plus 1, or 0. */
    struct tide_pushdown_stats *stats;
    size_t stats_count;
    uint32_t *stats_numbers;
};

tide__evaluate_fn tide__exchange_evaluate, tide__remote_evaluate, tide__broadcast_evaluate;
tide__open_fn tide__remote_open;

/* Lets the ingesters report what the whole query would read, and finds out which remote nodes are
 * not worth a request. Errors: as tide_engine_query(); TIDE_ERR_TOO_LARGE and TIDE_ERR_UNSUPPORTED
 * if an ingester declines. */
TIDE_CHECK_RESULT enum tide_err tide__pushdown_explain(struct tide__execution *x,
                                                       struct tide__node *root);

#endif
