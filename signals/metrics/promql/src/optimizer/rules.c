/* The rules of the optimizer, and the order in which they are applied. */
#include "lineage_private.h"

/* Larger queries are evaluated as written, because rules compare each name with each other one. */
#define TEXT_BYTES_MAX (64u << 10)
#define NODES_MAX 1024u
#define NAMES_MAX 32u /* Matchers, labels or arguments of one node. */

struct optimizer {
    struct tide__eval *eval;
    size_t ordered_joins;
    bool has_applied;
    bool has_stale_hashes; /* A selector has got a matcher, a guard or a consumer. */
};

const char *tide_optimizer_rule_name(enum tide_optimizer_rule rule)
{
    static const char *const names[TIDE_OPTIMIZER_RULES] = {
        [TIDE_OPTIMIZER_MATCHER_PROPAGATION] = "matcher_propagation",
        [TIDE_OPTIMIZER_DYNAMIC_FILTER] = "dynamic_filter",
        [TIDE_OPTIMIZER_BROADCAST_JOIN] = "broadcast_join",
        [TIDE_OPTIMIZER_LABEL_FUNCTION_PUSHDOWN] = "label_function_pushdown",
        [TIDE_OPTIMIZER_COMMON_SUBEXPRESSION] = "common_subexpression",
    };

    return names[rule];
}

const struct tide__optimized *tide__optimized_of(const struct tide__eval *eval,
                                                 const struct tide_expr *expr)
{
    static const struct tide__optimized as_written;

    return eval->optimized == NULL ? &as_written : &eval->optimized[expr->id];
}

static void mark(struct optimizer *o, const struct tide_expr *expr, enum tide_optimizer_rule rule)
{
    o->eval->optimized[expr->id].rules |= 1u << rule;
    o->has_applied = true;
}

static enum tide_err add_guards(struct optimizer *o, const struct tide__proof *proof)
{
    for (size_t i = 0; i < proof->guard_count; i++) {
        struct tide__optimized *node = &o->eval->optimized[proof->guards[i].selector->id];
        const struct tide__matcher_list *known = node->guards;
        struct tide__matcher_list *guard;

        while (known != NULL && !tide_slice_eq(known->matcher.name, proof->guards[i].label))
            known = known->next;
        if (known != NULL)
            continue;
        guard = tide__eval_alloc(o->eval, sizeof(*guard));
        if (guard == NULL ||
            tide_matcher_init(&guard->matcher, TIDE_MATCH_NE, proof->guards[i].label,
                              TIDE_SLICE(""), o->eval->memory.arena, NULL) != TIDE_OK)
            return tide__eval_no_memory(o->eval);
        guard->next = node->guards;
        node->guards = guard;
        o->has_stale_hashes = true;
    }
    return TIDE_OK;
}

/* Reserves the values of an operand's lineage for the node above it. That they are not shared now
 * is not enough, because more guards may make other nodes equal to them. */
static void add_consumer(struct optimizer *o, const struct tide_expr *expr,
                         const struct tide_expr *operand)
{
    o->eval->optimized[tide__lineage_selector(operand)->id].consumers +=
        o->eval->hashes[expr->id].lo;
    o->has_stale_hashes = true;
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
static enum tide_err add_matcher(struct optimizer *o, const struct tide_expr *expr,
                                 const struct tide_matcher *m)
{
    struct tide_selector *selector = (struct tide_selector *)(uintptr_t)&expr->u.selector;
    struct tide_matcher *matchers =
        tide__eval_alloc(o->eval, (selector->matcher_count + 1) * sizeof(*matchers));

    if (matchers == NULL)
        return tide__eval_no_memory(o->eval);
    matchers[0] = tide_matcher_like(m, m->op, m->name);
    tide_copy(matchers + 1, selector->matchers, selector->matcher_count * sizeof(*matchers));
    selector->matchers = matchers;
    selector->matcher_count++;
    o->eval->optimized[expr->id].added_count++;
    o->has_stale_hashes = true;
    return TIDE_OK;
}

/* Copies matchers from one operand of a join to the other. The lookup side must be unique in both
 * directions: its duplicates are an error at the steps at which the input has any row. */
static enum tide_err copy_matchers(struct optimizer *o, const struct tide_expr *join,
                                   const struct tide_expr *from, const struct tide_expr *to)
{
    const struct tide_expr *source = tide__lineage_selector(from);
    const struct tide_expr *target = tide__lineage_selector(to);
    struct tide__proof proof = {.eval = o->eval};
    enum tide_err err = TIDE_OK;

    if (source == NULL || !tide__prove_filterable(&proof, to) ||
        !tide__prove_lookup_unique(&proof, join))
        return TIDE_OK;
    for (size_t i = source->u.selector.matcher_count; err == TIDE_OK && i-- > 0;) {
        const struct tide_matcher *m = &source->u.selector.matchers[i];

        if (target->u.selector.matcher_count == NAMES_MAX ||
            !tide__can_filter_by(join, to, m->name) || !narrows(m, &target->u.selector) ||
            !tide__lineage_keeps(from, m->name))
            continue;
        mark(o, join, TIDE_OPTIMIZER_MATCHER_PROPAGATION);
        err = add_matcher(o, target, m);
        if (err == TIDE_OK)
            err = add_guards(o, &proof);
    }
    return err;
}

static enum tide_err propagate_matchers(struct optimizer *o, const struct tide_expr *expr)
{
    const struct tide_expr *input = tide__is_join(expr) ? tide__input_of(expr) : NULL;
    enum tide_err err = TIDE_OK;

    if (input == NULL)
        return TIDE_OK;
    if (expr->u.binary.op != TIDE_OP_UNLESS)
        err = copy_matchers(o, expr, tide__lookup_of(expr), input);
    return err == TIDE_OK ? copy_matchers(o, expr, input, tide__lookup_of(expr)) : err;
}

/* ---- dynamic_filter ---- */

/* Returns whether a node keeps only rows with certain values, as the conditions of alerts do. */
static bool has_condition(const struct tide_expr *expr)
{
    for (size_t i = 0; expr != NULL && i < TIDE__LINEAGE_NODES_MAX; i++) {
        if (expr->kind == TIDE_EXPR_BINARY && tide_binary_op_is_comparison(expr->u.binary.op) &&
            !expr->u.binary.return_bool)
            return true;
        expr = tide__input_of(expr);
    }
    return false;
}

/* Returns whether a part of a lineage is evaluated at other steps than the node itself. Such values
 * are kept and cached on their own, so they must not depend on a join above. */
static bool changes_steps(const struct tide__eval *eval, const struct tide_expr *expr)
{
    for (; expr != NULL; expr = tide__input_of(expr))
        if (expr->kind == TIDE_EXPR_SUBQUERY || eval->is_fixed[expr->id])
            return true;
    return false;
}

/* Returns whether `on` names a label that can filter an operand. */
static bool has_open_label(const struct tide_expr *join, const struct tide_expr *probe)
{
    const struct tide_matching *matching = &join->u.binary.matching;

    for (size_t i = 0; matching->on && i < matching->label_count; i++)
        if (tide__can_filter_by(join, probe, matching->labels[i]))
            return true;
    return false;
}

/* Sizes are unknown here. A side is taken to be small if it has a condition, or else if many rows
 * may match each of its rows. */
static enum tide_err plan_dynamic_filter(struct optimizer *o, const struct tide_expr *expr)
{
    const struct tide_expr *input = tide__is_join(expr) ? tide__input_of(expr) : NULL;
    const struct tide_expr *build = input, *probe;
    struct tide__proof proof = {.eval = o->eval};

    if (input == NULL || o->ordered_joins == TIDE__ORDERED_JOINS_MAX)
        return TIDE_OK;
    probe = tide__lookup_of(expr);
    if (!has_condition(input) || !tide__prove_lookup_unique(&proof, expr)) {
        if (expr->u.binary.op == TIDE_OP_UNLESS)
            return TIDE_OK;
        build = probe;
        probe = input;
        proof.guard_count = 0;
    }
    if (!tide__prove_filterable(&proof, probe) || changes_steps(o->eval, probe))
        return TIDE_OK;
    if (!has_condition(build) &&
        (expr->u.binary.matching.card == TIDE_CARD_ONE_TO_ONE || !has_open_label(expr, probe)))
        return TIDE_OK;
    o->eval->optimized[expr->id].build = build;
    o->eval->optimized[expr->id].probe = probe;
    o->ordered_joins++;
    add_consumer(o, expr, probe);
    mark(o, expr, TIDE_OPTIMIZER_DYNAMIC_FILTER);
    return add_guards(o, &proof);
}

/* ---- broadcast_join and label_function_pushdown ---- */

/* Returns whether a join treats each row of its input on its own, and may have a small lookup side.
 */
static bool can_broadcast(const struct tide__eval *eval, const struct tide_expr *join)
{
    const struct tide_matching *matching = &join->u.binary.matching;

    return matching->card != TIDE_CARD_ONE_TO_ONE && (matching->on || matching->label_count > 0) &&
           tide__optimized_of(eval, join)->build != tide__input_of(join);
}

/* Marks the joins and label functions between an aggregation and its selector. No process then sees
 * all of their rows, so these must be proven to be unique. */
static enum tide_err plan_pushdown(struct optimizer *o, const struct tide_expr *expr)
{
    struct tide__proof proof = {.eval = o->eval};
    const struct tide_expr *operand;
    bool has_join = false, is_shared = false;

    if (expr->kind != TIDE_EXPR_AGGREGATE || expr->u.aggregation.op == TIDE_AGG_LIMIT_RATIO ||
        tide__lineage_selector(expr) == NULL)
        return TIDE_OK;
    operand = tide__input_of(expr);
    for (const struct tide_expr *e = operand; e != NULL && e->kind != TIDE_EXPR_MATRIX;
         e = tide__input_of(e)) {
        if (e->kind == TIDE_EXPR_AGGREGATE || (tide__is_join(e) && !can_broadcast(o->eval, e)) ||
            !tide__prove_input_unique(&proof, e))
            return TIDE_OK;
        has_join = has_join || tide__is_join(e);
        is_shared = is_shared || o->eval->is_shared[e->id];
    }
    if (has_join && (is_shared || changes_steps(o->eval, operand) ||
                     o->ordered_joins == TIDE__ORDERED_JOINS_MAX))
        return TIDE_OK;
    if (has_join) { /* An ingester has only its own part of the input, but whole lookup sides. */
        o->ordered_joins++;
        add_consumer(o, expr, operand);
    }
    for (const struct tide_expr *e = operand; e != NULL; e = tide__input_of(e)) {
        if (tide__is_join(e))
            mark(o, e, TIDE_OPTIMIZER_BROADCAST_JOIN);
        else if (tide__is_label_function(e))
            mark(o, e, TIDE_OPTIMIZER_LABEL_FUNCTION_PUSHDOWN);
    }
    return add_guards(o, &proof);
}

/* ---- The stage ---- */

struct pass {
    enum tide_err (*rule)(struct optimizer *o, const struct tide_expr *expr);
    bool is_bottom_up;
    bool needs_cluster;
};

static const struct pass passes[] = {
    /* Matchers travel up to outer joins, and from there down to other inner ones. */
    {.rule = propagate_matchers, .is_bottom_up = true},
    {.rule = propagate_matchers},
    {.rule = plan_dynamic_filter},
    {.rule = plan_pushdown, .needs_cluster = true},
};

static enum tide_err apply(struct optimizer *o, const struct pass *pass,
                           const struct tide_expr *expr)
{
    const struct tide_expr *child;
    enum tide_err err = tide__is_join(expr) ? tide__eval_check(o->eval) : TIDE_OK;

    if (err == TIDE_OK && !pass->is_bottom_up)
        err = pass->rule(o, expr);
    for (size_t i = 0; err == TIDE_OK && (child = tide_expr_child(expr, i)) != NULL; i++)
        err = apply(o, pass, child);
    return err == TIDE_OK && pass->is_bottom_up ? pass->rule(o, expr) : err;
}

static bool has_long_list(const struct tide_expr *expr)
{
    const struct tide_expr *child;

    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++)
        if (i == NAMES_MAX || has_long_list(child))
            return true;
    if (tide__is_join(expr))
        return expr->u.binary.matching.label_count + expr->u.binary.matching.include_count >
               NAMES_MAX;
    if (expr->kind == TIDE_EXPR_AGGREGATE)
        return expr->u.aggregation.label_count > NAMES_MAX;
    return expr->kind == TIDE_EXPR_SELECTOR && expr->u.selector.matcher_count > NAMES_MAX;
}

enum tide_err tide__optimize(struct tide__eval *eval, bool is_distributed)
{
    const struct tide_promql *query = &eval->query;
    struct optimizer o = {.eval = eval};
    enum tide_err err = TIDE_OK;

    if (query->text.len > TEXT_BYTES_MAX || query->node_count > NODES_MAX ||
        has_long_list(query->root))
        return TIDE_OK;
    eval->optimized =
        tide_query_memory_array(&eval->memory, query->node_count, sizeof(*eval->optimized), &err);
    for (size_t i = 0; err == TIDE_OK && i < sizeof(passes) / sizeof(passes[0]); i++) {
        if (is_distributed || !passes[i].needs_cluster)
            err = apply(&o, &passes[i], query->root);
        if (err == TIDE_OK && o.has_stale_hashes) /* Finds the common subexpressions again. */
            err = tide__expr_info(eval);
        o.has_stale_hashes = false;
    }
    if (!o.has_applied)
        eval->optimized = NULL;
    return err;
}
