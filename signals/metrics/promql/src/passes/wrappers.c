/* The passes that only decide where a wrapper goes. The input of a range and of `sample_time` never
 * gets one, because these read the samples of the scan and not its value. */
#include "passes_private.h"

#include "tide/promql/sample_range.h"

enum tide_err tide__pass_wrap(struct tide__planner *p, enum tide_pass pass,
                              struct tide__node **place, enum tide__operator op)
{
    const enum tide_err err = tide__plan_wrap(p->eval, place, op);

    if (err == TIDE_OK)
        (*place)->passes = TIDE_PASS_BIT(pass);
    return err;
}

static bool reads_samples(const struct tide__node *node)
{
    return node->op == TIDE__PLAN_RANGE || node->op == TIDE__PLAN_SAMPLE_TIME;
}

/* Calls place() for the input of each subquery. */
static enum tide_err each_subquery(struct tide__planner *p,
                                   enum tide_err (*place)(struct tide__planner *p,
                                                          struct tide__node **input))
{
    enum tide_err err = TIDE_OK;

    for (uint32_t id = 0; p->plan->has_subqueries && err == TIDE_OK && id < p->plan->node_count;
         id++)
        if (p->plan->nodes[id].op == TIDE__PLAN_SUBQUERY)
            err = place(p, &p->plan->nodes[id].inputs[0]);
    return err;
}

/* ---- step_invariant ---- */

static enum tide_err place_step_invariant(struct tide__planner *p, struct tide__node **place,
                                          bool has_one_step)
{
    struct tide__node *node = tide__unwrap(*place);
    enum tide_err err = TIDE_OK;

    if (!has_one_step && node->is_step_invariant && node->expr->type == TIDE_PROMQL_VECTOR) {
        err = tide__plan_wrap(p->eval, place, TIDE__PLAN_STEP_INVARIANT);
        has_one_step = true;
    }
    if (node->op == TIDE__PLAN_SUBQUERY)
        has_one_step = false;
    for (uint32_t i = 0; err == TIDE_OK && !reads_samples(node) && i < node->input_count; i++)
        err = place_step_invariant(p, &node->inputs[i], has_one_step);
    return err;
}

enum tide_err tide__place_step_invariant(struct tide__planner *p)
{
    return place_step_invariant(p, &p->plan->root, p->eval->settings.instant);
}

/* ---- results_cache ---- */

/* Returns whether a node may have annotations that summarize several steps, with their times. Then
 * none of its steps can be taken from the cache. */
static bool joins_annotations(struct tide__node *node)
{
    node = tide__unwrap(node);
    if (node->expr->kind == TIDE_EXPR_CALL &&
        tide_call_properties(node->expr)->notes == TIDE_NOTES_ALL_STEPS)
        return true;
    for (uint32_t i = 0; i < node->input_count; i++)
        if (joins_annotations(node->inputs[i]))
            return true;
    return false;
}

/* Caches a node, or else the highest nodes below it that can be cached. */
static enum tide_err place_cache(struct tide__planner *p, struct tide__node **place)
{
    struct tide__node *node = tide__unwrap(*place);
    struct tide_promql_sample_range needs;
    /* Each call walks all nodes below, which takes long in a query that is both deep and large. */
    enum tide_err err = tide__eval_check(p->eval);

    if (err != TIDE_OK || node->expr->type != TIDE_PROMQL_VECTOR)
        return err;
    if (joins_annotations(node)) {
        for (uint32_t i = 0; err == TIDE_OK && i < node->input_count; i++)
            err = place_cache(p, &node->inputs[i]);
        return err;
    }
    if (!tide_promql_sample_range(node->expr, p->eval->settings.lookback_ms, &needs))
        return TIDE_OK;
    return tide__pass_wrap(p, TIDE_PASS_RESULTS_CACHE, place, TIDE__PLAN_CACHE);
}

enum tide_err tide__place_cache(struct tide__planner *p)
{
    const enum tide_err err = place_cache(p, &p->plan->root);

    return err == TIDE_OK ? each_subquery(p, place_cache) : err;
}

/* ---- Values that are kept ---- */

/* A querier needs the lookup side of a broadcast join again if it turns out to be too large. An
 * ingester finds the value that it has received in the same way. */
enum tide_err tide__keep_lookups(struct tide__planner *p)
{
    enum tide_err err = TIDE_OK;

    for (uint32_t id = 0; p->plan->is_optimized && err == TIDE_OK && id < p->plan->node_count; id++)
        if (tide__has_pass(&p->plan->nodes[id], TIDE_PASS_BROADCAST_JOIN))
            err = tide__pass_wrap(p, TIDE_PASS_BROADCAST_JOIN, tide__lookup_of(&p->plan->nodes[id]),
                                  TIDE__PLAN_MATERIALIZE);
    return err;
}

/* Returns whether a node takes the rows of an input one at a time, as they are read. Computing them
 * again is then better than holding them all. */
static bool streams(const struct tide__node *node, const struct tide__node *input)
{
    return node->op == TIDE__PLAN_AGGREGATE && node->expr->u.aggregation.op < TIDE_AGG_TOPK &&
           (input->op == TIDE__PLAN_SCAN || input->op == TIDE__PLAN_SAMPLE_TIME ||
            input->op == TIDE__PLAN_WINDOW || input->op == TIDE__PLAN_MAP);
}

static enum tide_err keep_repeated_inputs(struct tide__planner *p, struct tide__node *node)
{
    for (uint32_t i = 0; i < node->input_count; i++) {
        struct tide__node *input = tide__unwrap(node->inputs[i]);
        enum tide_err err = TIDE_OK;

        if (!input->is_repeated || reads_samples(node) || streams(node, input))
            continue;
        input->passes |= TIDE_PASS_BIT(TIDE_PASS_COMMON_SUBEXPRESSION);
        if (node->inputs[i]->op != TIDE__PLAN_MATERIALIZE)
            err = tide__pass_wrap(p, TIDE_PASS_COMMON_SUBEXPRESSION, &node->inputs[i],
                                  TIDE__PLAN_MATERIALIZE);
        if (err != TIDE_OK)
            return err;
    }
    return TIDE_OK;
}

enum tide_err tide__keep_repeated(struct tide__planner *p)
{
    enum tide_err err = TIDE_OK;

    for (uint32_t id = 0; err == TIDE_OK && id < p->plan->node_count; id++)
        err = keep_repeated_inputs(p, &p->plan->nodes[id]);
    return err;
}

/* ---- split_by_interval ---- */

static enum tide_err place_split(struct tide__planner *p, struct tide__node **place)
{
    return tide__pass_wrap(p, TIDE_PASS_SPLIT_BY_INTERVAL, place, TIDE__PLAN_SPLIT);
}

enum tide_err tide__place_split(struct tide__planner *p)
{
    const enum tide_promql_type type = p->plan->root->expr->type;
    const enum tide_err err = each_subquery(p, place_split);

    /* One step cannot be split. But an ingester may only ask for fewer steps of a subquery if the
     * request comes from within an interval. */
    if (err != TIDE_OK || (type != TIDE_PROMQL_VECTOR && type != TIDE_PROMQL_SCALAR) ||
        (p->eval->settings.instant && !p->plan->has_subqueries))
        return err;
    return place_split(p, &p->plan->root);
}
