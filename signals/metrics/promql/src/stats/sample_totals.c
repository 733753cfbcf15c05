/* Computes how many samples Prometheus would load for a query, from the counts of its nodes. Equal
 * nodes were evaluated once, but count each time. What a step of a subquery loads counts for each
 * outer step in whose window it is. */
#include "stats_private.h"

struct sum {
    struct tide__eval *eval;
    uint64_t *loaded; /* By step of the query, or of the innermost subquery. */
    size_t step_count;
    /* The only step of the node counts for all steps, because its value is always the same. */
    bool is_fixed;
};

static enum tide_err add_node(struct sum *sum, const struct tide__node *node);

/* Adds what a node has read itself. */
static void load(struct sum *sum, const struct tide__node *node)
{
    const struct tide__sample_stats *counts =
        tide__sample_stats_find(sum->eval, node, sum->eval->grid);

    for (size_t s = 0; counts != NULL && s < sum->step_count; s++)
        sum->loaded[s] += counts->loaded[sum->is_fixed ? 0 : s];
}

static enum tide_err add_step_invariant(struct sum *sum, const struct tide__node *input)
{
    const struct tide__grid *grid = sum->eval->grid;
    struct tide__grid first = *grid;
    struct sum fixed = *sum;
    enum tide_err err;

    first.step_count = first.word_count = 1;
    fixed.is_fixed = true;
    sum->eval->grid = &first;
    err = add_node(&fixed, input);
    sum->eval->grid = grid;
    return err;
}

/* Adds what the steps of a subquery have loaded to the outer steps. */
static void load_windows(struct sum *sum, const struct tide_subquery *subquery,
                         const struct tide__grid *inner, const uint64_t *loaded)
{
    uint64_t in_window = 0;

    for (size_t s = 0, low = 0, high = 0; s < sum->step_count; s++) {
        const int64_t end_ms =
            tide__shifted(&subquery->shift, sum->eval->grid->times_ms[sum->is_fixed ? 0 : s]);

        while (high < inner->step_count && inner->times_ms[high] <= end_ms)
            in_window += loaded[high++];
        while (low < high && end_ms - inner->times_ms[low] >= subquery->range_ms)
            in_window -= loaded[low++];
        sum->loaded[s] += in_window;
    }
}

static enum tide_err add_subquery(struct sum *sum, const struct tide__node *node)
{
    const struct tide_subquery *subquery = &node->expr->u.subquery;
    const struct tide__grid *outer = sum->eval->grid, *inner = NULL;
    struct tide_query_memory memory = {.limits = sum->eval->limits};
    struct sum own = {.eval = sum->eval};
    enum tide_err err = tide__subquery_grid(sum->eval, subquery, &inner);

    if (err != TIDE_OK || inner == NULL)
        return err;
    own.step_count = inner->step_count;
    own.loaded = tide_query_memory_calloc(&memory, own.step_count, sizeof(*own.loaded), &err);
    if (own.loaded == NULL)
        return err;
    sum->eval->grid = inner;
    err = add_node(&own, node->inputs[0]);
    sum->eval->grid = outer;
    load_windows(sum, subquery, inner, own.loaded);
    tide_query_memory_deinit(&memory);
    return err;
}

static enum tide_err add_node(struct sum *sum, const struct tide__node *node)
{
    enum tide_err err = tide__eval_check(sum->eval);

    if (err != TIDE_OK)
        return err;
    switch (node->op) {
    case TIDE__PLAN_SCAN:
    case TIDE__PLAN_RANGE: /* It is the whole query. */
        load(sum, node);
        return TIDE_OK;
    case TIDE__PLAN_INFO: /* Its own counts are those of the info series. */
        load(sum, node);
        return add_node(sum, node->inputs[0]);
    case TIDE__PLAN_SUBQUERY:
        return add_subquery(sum, node);
    case TIDE__PLAN_STEP_INVARIANT:
        return add_step_invariant(sum, node->inputs[0]);
    default:
        break;
    }
    for (uint32_t i = 0; err == TIDE_OK && i < node->input_count; i++) {
        if (node->inputs[i]->op == TIDE__PLAN_RANGE) /* The function reads its samples. */
            load(sum, node);
        else
            err = add_node(sum, node->inputs[i]);
    }
    return err;
}

enum tide_err tide__sample_stats_sum(struct tide__eval *eval, const struct tide__plan *plan,
                                     struct tide_engine_stats *out)
{
    const size_t steps = eval->grid->step_count;
    struct sum sum = {.eval = eval,
                      .step_count = steps,
                      .loaded = tide__eval_alloc(eval, steps * sizeof(uint64_t))};
    enum tide_err err;

    if (sum.loaded == NULL)
        return tide__eval_no_memory(eval);
    memset(sum.loaded, 0, steps * sizeof(*sum.loaded));
    err = add_node(&sum, plan->root);
    if (err != TIDE_OK)
        return err;
    out->loaded_steps = sum.loaded;
    out->loaded = 0;
    for (size_t s = 0; s < steps; s++)
        out->loaded += sum.loaded[s];
    return TIDE_OK;
}
