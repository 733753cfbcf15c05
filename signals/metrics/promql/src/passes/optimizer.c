/* The rules of the optimizer, which let joins read fewer series and ingesters do more of the work.
 *
 * A rule applies only if it can neither change a value nor hide an error (proofs.c). Where the
 * proof needs that the series of a selector lack some label, its scan gets a guard, which the index
 * checks. If the guard fails, the engine plans the query again, and that proof is no longer found.
 */
#include "passes_private.h"

#include "plan/proofs_private.h"

static void mark(struct tide__planner *p, struct tide__node *node, enum tide_pass pass)
{
    node->passes |= TIDE_PASS_BIT(pass);
    p->plan->is_optimized = true;
}

static enum tide_err add_guards(struct tide__planner *p, const struct tide__proof *proof)
{
    for (size_t i = 0; i < proof->guard_count; i++) {
        struct tide__scan *scan = proof->guards[i].scan->scan;
        const struct tide__matcher_list *known = scan->guards;
        struct tide__matcher_list *guard;

        while (known != NULL && !tide_slice_eq(known->matcher.name, proof->guards[i].label))
            known = known->next;
        if (known != NULL)
            continue;
        guard = tide__eval_alloc(p->eval, sizeof(*guard));
        if (guard == NULL ||
            tide_matcher_init(&guard->matcher, TIDE_MATCH_NE, proof->guards[i].label,
                              TIDE_SLICE(""), p->eval->memory.arena, NULL) != TIDE_OK)
            return tide__eval_no_memory(p->eval);
        guard->next = scan->guards;
        scan->guards = guard;
        p->has_stale_hashes = true;
    }
    return TIDE_OK;
}

/* Reserves the values of an input's lineage for the node above it. That they are not repeated now
 * is not enough, because more guards may make other nodes equal to them. */
static void add_consumer(struct tide__planner *p, const struct tide__node *node,
                         struct tide__node *input)
{
    tide__lineage_scan(input)->scan->consumers += node->hash.lo;
    p->has_stale_hashes = true;
}

static bool is_join_with_lineage(const struct tide__node *node)
{
    return node->op == TIDE__PLAN_JOIN && node->lineage != TIDE__NO_INPUT;
}

/* ---- matcher_propagation ---- */

/* Returns whether a matcher is likely to exclude many series of a selector. */
static bool narrows(const struct tide_matcher *m, const struct tide_selector *selector)
{
    if (m->op == TIDE_MATCH_NE || m->op == TIDE_MATCH_NRE || m->kind == TIDE_MATCH_NONEMPTY ||
        tide_matcher_matches_empty(m))
        return false;
    for (size_t i = 0; i < selector->matcher_count; i++)
        if (tide__is_same_matcher(m, &selector->matchers[i]))
            return false;
    return true;
}

/* Adds a matcher at the front, because the metric name must remain the last one. */
static enum tide_err add_matcher(struct tide__planner *p, struct tide__scan *scan,
                                 const struct tide_matcher *m)
{
    struct tide_selector *selector = &scan->selector;
    struct tide_matcher *matchers =
        tide__eval_alloc(p->eval, (selector->matcher_count + 1) * sizeof(*matchers));

    if (matchers == NULL)
        return tide__eval_no_memory(p->eval);
    matchers[0] = tide_matcher_like(m, m->op, m->name);
    tide_copy(matchers + 1, selector->matchers, selector->matcher_count * sizeof(*matchers));
    selector->matchers = matchers;
    selector->matcher_count++;
    scan->added_count++;
    p->has_stale_hashes = true;
    return TIDE_OK;
}

/* Copies matchers from one input of a join to the other. The lookup side must be unique in both
 * directions: its duplicates are an error at the steps at which the other side has any row. */
static enum tide_err copy_matchers(struct tide__planner *p, struct tide__node *join,
                                   struct tide__node *from, struct tide__node *to)
{
    const struct tide__node *source = tide__lineage_scan(from);
    const struct tide__node *target = tide__lineage_scan(to);
    struct tide__proof proof = {.options = &p->plan->options};
    enum tide_err err = TIDE_OK;

    if (source == NULL || !tide__prove_filterable(&proof, to) ||
        !tide__prove_lookup_unique(&proof, join))
        return TIDE_OK;
    for (size_t i = source->scan->selector.matcher_count; err == TIDE_OK && i-- > 0;) {
        const struct tide_matcher *m = &source->scan->selector.matchers[i];

        if (target->scan->selector.matcher_count == TIDE__OPTIMIZER_NAMES_MAX ||
            !tide__can_filter_by(join, to, m->name) || !narrows(m, &target->scan->selector) ||
            !tide__lineage_keeps(from, m->name))
            continue;
        mark(p, join, TIDE_PASS_MATCHER_PROPAGATION);
        err = add_matcher(p, target->scan, m);
        if (err == TIDE_OK)
            err = add_guards(p, &proof);
    }
    return err;
}

enum tide_err tide__propagate_matchers(struct tide__planner *p, struct tide__node *node)
{
    struct tide__node *input, *lookup;
    enum tide_err err = TIDE_OK;

    if (!is_join_with_lineage(node))
        return TIDE_OK;
    input = tide__input_of(node);
    lookup = *tide__lookup_of(node);
    if (node->expr->u.binary.op != TIDE_OP_UNLESS)
        err = copy_matchers(p, node, lookup, input);
    return err == TIDE_OK ? copy_matchers(p, node, input, lookup) : err;
}

/* ---- dynamic_filter ---- */

/* Returns whether a node keeps only rows with certain values, as the conditions of alerts do. */
static bool has_condition(struct tide__node *node)
{
    for (size_t i = 0; node != NULL && i < TIDE__LINEAGE_NODES_MAX; i++) {
        const struct tide_expr *expr = node->expr;

        if (expr->kind == TIDE_EXPR_BINARY && tide_binary_op_is_comparison(expr->u.binary.op) &&
            !expr->u.binary.return_bool)
            return true;
        node = tide__input_of(node);
    }
    return false;
}

/* Returns whether a part of a lineage is evaluated at other steps than the node itself. Such values
 * are kept and cached on their own, so they must not depend on a join above. */
static bool changes_steps(struct tide__node *node)
{
    for (; node != NULL; node = tide__input_of(node))
        if (node->op == TIDE__PLAN_SUBQUERY || node->is_step_invariant)
            return true;
    return false;
}

/* Returns whether `on` names a label that can filter an input. */
static bool has_open_label(const struct tide__node *join, struct tide__node *probe)
{
    const struct tide_matching *matching = &join->expr->u.binary.matching;

    for (size_t i = 0; matching->on && i < matching->label_count; i++)
        if (tide__can_filter_by(join, probe, matching->labels[i]))
            return true;
    return false;
}

/* Sizes are unknown here. A side is taken to be small if it has a condition, or else if many rows
 * may match each of its rows. */
enum tide_err tide__plan_dynamic_filter(struct tide__planner *p, struct tide__node *node)
{
    const struct tide_binary *binary = &node->expr->u.binary;
    struct tide__proof proof = {.options = &p->plan->options};
    struct tide__node *build, *probe;

    if (!is_join_with_lineage(node) || p->ordered_joins == TIDE__ORDERED_JOINS_MAX)
        return TIDE_OK;
    build = tide__input_of(node);
    probe = *tide__lookup_of(node);
    if (!has_condition(build) || !tide__prove_lookup_unique(&proof, node)) {
        if (binary->op == TIDE_OP_UNLESS)
            return TIDE_OK;
        build = probe;
        probe = tide__input_of(node);
        proof.guard_count = 0;
    }
    if (!tide__prove_filterable(&proof, probe) || changes_steps(probe))
        return TIDE_OK;
    if (!has_condition(build) &&
        (binary->matching.card == TIDE_CARD_ONE_TO_ONE || !has_open_label(node, probe)))
        return TIDE_OK;
    node->probe = probe == node->inputs[0] ? 0 : 1;
    p->ordered_joins++;
    add_consumer(p, node, probe);
    mark(p, node, TIDE_PASS_DYNAMIC_FILTER);
    return add_guards(p, &proof);
}

/* ---- broadcast_join and label_function_pushdown ---- */

/* Returns whether a join treats each row of its input on its own, and may have a small lookup side.
 */
static bool can_broadcast(const struct tide__node *join)
{
    const struct tide_matching *matching = &join->expr->u.binary.matching;

    return matching->card != TIDE_CARD_ONE_TO_ONE && (matching->on || matching->label_count > 0) &&
           (join->probe == TIDE__NO_INPUT || join->probe == join->lineage);
}

/* Returns whether ingesters may evaluate a node of a lineage, if its rows are unique. */
static bool may_push_through(const struct tide__plan *plan, const struct tide__node *node)
{
    if (node->op == TIDE__PLAN_JOIN)
        return tide__is_enabled(plan, TIDE_PASS_BROADCAST_JOIN) && can_broadcast(node);
    if (tide__is_label_function(node))
        return tide__is_enabled(plan, TIDE_PASS_LABEL_FUNCTION_PUSHDOWN);
    return node->op != TIDE__PLAN_AGGREGATE && !tide__is_bucket_function(node);
}

/* Marks the joins and label functions between an aggregation and its scan. No process then sees all
 * of their rows, so these must be proven to be unique. */
enum tide_err tide__widen_pushdown(struct tide__planner *p, struct tide__node *node)
{
    struct tide__proof proof = {.options = &p->plan->options};
    struct tide__node *operand = tide__input_of(node);
    bool has_join = false, is_repeated = false;

    if (node->op != TIDE__PLAN_AGGREGATE || node->expr->u.aggregation.op == TIDE_AGG_LIMIT_RATIO ||
        tide__lineage_scan(node) == NULL)
        return TIDE_OK;
    for (struct tide__node *n = operand; n != NULL && n->op != TIDE__PLAN_RANGE;
         n = tide__input_of(n)) {
        if (!may_push_through(p->plan, n) || !tide__prove_input_unique(&proof, n))
            return TIDE_OK;
        has_join = has_join || n->op == TIDE__PLAN_JOIN;
        is_repeated = is_repeated || n->is_repeated;
    }
    if (has_join &&
        (is_repeated || changes_steps(operand) || p->ordered_joins == TIDE__ORDERED_JOINS_MAX))
        return TIDE_OK;
    if (has_join) { /* An ingester has only its own part of the input, but whole lookup sides. */
        p->ordered_joins++;
        add_consumer(p, node, operand);
    }
    for (struct tide__node *n = operand; n != NULL; n = tide__input_of(n)) {
        if (n->op == TIDE__PLAN_JOIN)
            mark(p, n, TIDE_PASS_BROADCAST_JOIN);
        else if (tide__is_label_function(n))
            mark(p, n, TIDE_PASS_LABEL_FUNCTION_PUSHDOWN);
    }
    return add_guards(p, &proof);
}
