/* The order of the passes, and their names. */
#include "passes_private.h"

/* The optimizer leaves larger queries alone. */
#define TEXT_BYTES_MAX (64u << 10)
#define NODES_MAX 1024u

static const char *const names[TIDE_PASSES] = {
    [TIDE_PASS_MATCHER_PROPAGATION] = "matcher_propagation",
    [TIDE_PASS_DYNAMIC_FILTER] = "dynamic_filter",
    [TIDE_PASS_BROADCAST_JOIN] = "broadcast_join",
    [TIDE_PASS_LABEL_FUNCTION_PUSHDOWN] = "label_function_pushdown",
    [TIDE_PASS_COMMON_SUBEXPRESSION] = "common_subexpression",
    [TIDE_PASS_SUMMARIES] = "summaries",
    [TIDE_PASS_DOWNSAMPLING] = "downsampling",
    [TIDE_PASS_PUSHDOWN] = "pushdown",
    [TIDE_PASS_RESULTS_CACHE] = "results_cache",
    [TIDE_PASS_SPLIT_BY_INTERVAL] = "split_by_interval",
};

const char *tide_pass_name(enum tide_pass pass)
{
    return names[pass];
}

bool tide_pass_find(struct tide_slice name, enum tide_pass *out)
{
    for (enum tide_pass pass = 0; pass < TIDE_PASSES; pass++) {
        if (tide_slice_eq(name, tide_slice_str(names[pass]))) {
            *out = pass;
            return true;
        }
    }
    return false;
}

/* ---- The optimizer, which changes scans and so the hashes of nodes ---- */

struct rule {
    enum tide_err (*apply)(struct tide__planner *p, struct tide__node *node);
    unsigned passes; /* It runs if one of these is enabled. */
    bool is_bottom_up;
};

static const struct rule rules[] = {
    /* Matchers travel up to outer joins, and from there down to other inner ones. */
    {tide__propagate_matchers, TIDE_PASS_BIT(TIDE_PASS_MATCHER_PROPAGATION), true},
    {tide__propagate_matchers, TIDE_PASS_BIT(TIDE_PASS_MATCHER_PROPAGATION), false},
    {tide__plan_dynamic_filter, TIDE_PASS_BIT(TIDE_PASS_DYNAMIC_FILTER), false},
    {tide__widen_pushdown, TIDE_PASSES_WIDER_PUSHDOWN, false},
};

static enum tide_err apply(struct tide__planner *p, const struct rule *rule,
                           struct tide__node *node)
{
    enum tide_err err = node->op == TIDE__PLAN_JOIN ? tide__eval_check(p->eval) : TIDE_OK;

    if (err == TIDE_OK && !rule->is_bottom_up)
        err = rule->apply(p, node);
    for (uint32_t i = 0; err == TIDE_OK && i < node->input_count; i++)
        err = apply(p, rule, node->inputs[i]);
    return err == TIDE_OK && rule->is_bottom_up ? rule->apply(p, node) : err;
}

/* Returns the number of matchers, labels or arguments of a node. */
static size_t names_of(const struct tide__node *node)
{
    const struct tide_expr *expr = node->expr;

    switch (node->op) {
    case TIDE__PLAN_SCAN:
        return node->scan->selector.matcher_count;
    case TIDE__PLAN_JOIN:
        return expr->u.binary.matching.label_count + expr->u.binary.matching.include_count;
    case TIDE__PLAN_AGGREGATE:
        return expr->u.aggregation.label_count;
    default:
        return node->input_count;
    }
}

/* Returns whether a query has nodes that the rules are about, and is small enough for them. */
static bool is_for_optimizer(const struct tide__planner *p)
{
    bool has_candidate = false;

    if (p->eval->settings.text.len > TEXT_BYTES_MAX || p->plan->node_count > NODES_MAX)
        return false;
    for (uint32_t id = 0; id < p->plan->node_count; id++) {
        const struct tide__node *node = &p->plan->nodes[id];

        if (node->expr == NULL)
            continue;
        if (names_of(node) > TIDE__OPTIMIZER_NAMES_MAX)
            return false;
        if (node->op == TIDE__PLAN_JOIN || tide__is_label_function(node))
            has_candidate = true;
    }
    return has_candidate;
}

static enum tide_err optimize(struct tide__planner *p)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < sizeof(rules) / sizeof(rules[0]); i++) {
        if ((rules[i].passes & ~p->plan->options.disabled_passes) == 0)
            continue;
        err = apply(p, &rules[i], p->plan->root);
        if (err == TIDE_OK && p->has_stale_hashes)
            err = tide__plan_hash(p->plan);
        p->has_stale_hashes = false;
    }
    return err;
}

/* ---- The other passes ---- */

/* Stands for a stage that cannot be disabled. */
#define ALWAYS TIDE_PASSES

/* Where several stages wrap the same node, the wrapper of the later one is further up. */
static const struct stage {
    enum tide_err (*run)(struct tide__planner *p);
    enum tide_pass pass;
} stages[] = {
    {tide__choose_summaries, TIDE_PASS_SUMMARIES},
    {tide__choose_resolution, TIDE_PASS_DOWNSAMPLING},
    {tide__place_remote, TIDE_PASS_PUSHDOWN},
    {tide__place_step_invariant, ALWAYS},
    {tide__place_cache, TIDE_PASS_RESULTS_CACHE},
    {tide__keep_lookups, TIDE_PASS_BROADCAST_JOIN},
    {tide__keep_repeated, TIDE_PASS_COMMON_SUBEXPRESSION},
    {tide__place_split, TIDE_PASS_SPLIT_BY_INTERVAL},
};

enum tide_err tide__passes_run(struct tide__eval *eval, struct tide__plan *plan)
{
    struct tide__planner p = {.eval = eval, .plan = plan};
    enum tide_err err = is_for_optimizer(&p) ? optimize(&p) : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < sizeof(stages) / sizeof(stages[0]); i++)
        if (stages[i].pass == ALWAYS || tide__is_enabled(plan, stages[i].pass))
            err = stages[i].run(&p);
    return err;
}
