#include "lineage_private.h"

#include "stream/stream_private.h"

#include "tide/base/text.h"
#include "tide/model/tenant_federation.h"

/* ---- Inputs ---- */

bool tide__is_label_function(const struct tide_expr *expr)
{
    return expr->kind == TIDE_EXPR_CALL &&
           tide_call_properties(expr)->series == TIDE_SERIES_RELABELED;
}

bool tide__is_row_function(enum tide_fn fn)
{
    const enum tide_fn_series series = tide_fn_properties(fn)->series;

    return series == TIDE_SERIES_EACH || series == TIDE_SERIES_NAMED;
}

static const struct tide_slice *string_argument(const struct tide_expr *call, size_t i)
{
    return &tide_expr_unparen(call->u.call.args[i])->u.string;
}

static const struct tide_expr *input_of_join(const struct tide_binary *binary)
{
    const struct tide_matching *matching = &binary->matching;

    if (binary->op == TIDE_OP_OR || matching->has_fill_left || matching->has_fill_right)
        return NULL;
    for (size_t i = 0; i < matching->include_count; i++)
        if (tide__is_metadata_label(matching->include[i]))
            return NULL;
    return tide_expr_unparen(matching->card == TIDE_CARD_ONE_TO_MANY ? binary->rhs : binary->lhs);
}

/* No lineage passes `or` or a node that sets the metric name. So either all rows of a node are
 * marked to lose their names or none, and tide__matrix_merge_named() cannot fail. */
const struct tide_expr *tide__input_of(const struct tide_expr *expr)
{
    const struct tide_expr *child;

    if (tide__is_join(expr))
        return input_of_join(&expr->u.binary);
    if (expr->kind == TIDE_EXPR_AGGREGATE && expr->u.aggregation.op == TIDE_AGG_COUNT_VALUES)
        return NULL;
    if (tide__is_label_function(expr)
            ? tide__is_metadata_label(*string_argument(expr, 1))
            : expr->kind == TIDE_EXPR_CALL && !tide__is_row_function(expr->u.call.fn))
        return NULL;
    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++)
        if (child->type == TIDE_PROMQL_VECTOR || child->type == TIDE_PROMQL_MATRIX)
            return tide_expr_unparen(child);
    return NULL;
}

const struct tide_expr *tide__lookup_of(const struct tide_expr *join)
{
    const struct tide_binary *binary = &join->u.binary;

    return tide_expr_unparen(binary->matching.card == TIDE_CARD_ONE_TO_MANY ? binary->lhs
                                                                            : binary->rhs);
}

const struct tide_expr *tide__lineage_selector(const struct tide_expr *expr)
{
    for (size_t i = 0; expr != NULL && i < TIDE__LINEAGE_NODES_MAX; i++) {
        if (expr->kind == TIDE_EXPR_SELECTOR)
            return expr;
        expr = tide__input_of(expr);
    }
    return NULL;
}

/* ---- Labels ---- */

/* A set of label names. */
struct key {
    const struct tide_slice *names;
    size_t count;
    bool is_listed;           /* The set has `names`. Otherwise it has all other names. */
    bool lacks_metadata;      /* Whatever `names` has. */
    const struct key *within; /* The set has only names that this one has, too. May be NULL. */
};

static bool key_has(const struct key *key, struct tide_slice label)
{
    for (; key != NULL; key = key->within)
        if (tide_slices_contain(key->names, key->count, label) != key->is_listed ||
            (key->lacks_metadata && tide__is_metadata_label(label)))
            return false;
    return true;
}

/* Returns whether a key has all names of `part`, which is within no other key. */
static bool key_covers(const struct key *key, const struct key *part)
{
    for (size_t i = 0; part->is_listed && i < part->count; i++)
        if (!key_has(key, part->names[i]))
            return false;
    for (; !part->is_listed && key != NULL; key = key->within) {
        if (key->is_listed || (key->lacks_metadata && !part->lacks_metadata))
            return false;
        for (size_t i = 0; i < key->count; i++)
            if (key_has(part, key->names[i]))
                return false;
    }
    return true;
}

static struct key match_key(const struct tide_expr *join)
{
    const struct tide_matching *matching = &join->u.binary.matching;

    return (struct key){matching->labels, matching->label_count, matching->on, true, NULL};
}

/* Returns the labels that a node takes unchanged from its input, and across which it combines
 * nothing. */
static struct key kept_key(const struct tide_expr *expr)
{
    if (expr->kind == TIDE_EXPR_AGGREGATE) {
        const struct tide_aggregation *agg = &expr->u.aggregation;

        return (struct key){agg->labels, agg->label_count, !agg->without, agg->without, NULL};
    }
    if (tide__is_label_function(expr))
        return (struct key){.names = string_argument(expr, 1), .count = 1};
    if (!tide__is_join(expr) || tide_binary_op_is_set(expr->u.binary.op))
        return (struct key){.count = 0};
    if (expr->u.binary.matching.card == TIDE_CARD_ONE_TO_ONE)
        return match_key(expr);
    return (struct key){.names = expr->u.binary.matching.include,
                        .count = expr->u.binary.matching.include_count,
                        .lacks_metadata = true};
}

bool tide__lineage_keeps(const struct tide_expr *expr, struct tide_slice label)
{
    for (; expr != NULL; expr = tide__input_of(expr)) {
        const struct key kept = kept_key(expr);

        if (!key_has(&kept, label))
            return false;
    }
    return true;
}

/* Returns whether one of the matchers allows only one value of a label. */
static bool is_fixed_by(const struct tide_matcher *matchers, size_t count, struct tide_slice label)
{
    for (const struct tide_matcher *m = matchers; m < matchers + count; m++)
        if ((m->op == TIDE_MATCH_EQ || m->op == TIDE_MATCH_RE) && m->kind == TIDE_MATCH_LITERALS &&
            m->literal_count == 1 && tide_slice_eq(m->name, label))
            return true;
    return false;
}

/* Tenant federation adds and renames such labels, so matchers may not see what the rows have. */
static bool is_tenant_label(struct tide_slice label)
{
    return tide_slice_ends(label, TIDE_SLICE(TIDE_LABEL_TENANT));
}

bool tide__can_filter_by(const struct tide_expr *join, const struct tide_expr *operand,
                         struct tide_slice label)
{
    const struct tide_selector *selector = &tide__lineage_selector(operand)->u.selector;
    const struct key key = match_key(join);

    return key_has(&key, label) && !is_tenant_label(label) && tide__lineage_keeps(operand, label) &&
           !is_fixed_by(selector->matchers, selector->matcher_count, label);
}

bool tide__is_same_matcher(const struct tide_matcher *a, const struct tide_matcher *b)
{
    return a->op == b->op && tide_slice_eq(a->name, b->name) && tide_slice_eq(a->value, b->value);
}

/* ---- Uniqueness ---- */

/* Proves that all series that the text of a selector selects have the same value of a label. */
static bool prove_constant(struct tide__proof *proof, const struct tide_expr *selector,
                           struct tide_slice label)
{
    const size_t added = tide__optimized_of(proof->eval, selector)->added_count;
    const struct tide_matcher *matchers = selector->u.selector.matchers + added;
    const size_t count = selector->u.selector.matcher_count - added;

    if (is_tenant_label(label))
        return false;
    if (is_fixed_by(matchers, count, label))
        return true;
    /* A guard would fail for a label that the series seem to have. */
    for (size_t i = 0; i < count; i++)
        if (tide_slice_eq(matchers[i].name, label))
            return false;
    for (size_t i = 0; i < proof->guard_count; i++)
        if (proof->guards[i].selector == selector && tide_slice_eq(proof->guards[i].label, label))
            return true;
    if (tide__is_metric_name(label) || label.len == 0 || proof->guard_count == TIDE__GUARDS_MAX)
        return false;
    proof->guards[proof->guard_count].selector = selector;
    proof->guards[proof->guard_count++].label = label;
    return true;
}

/* Series differ in some label, so they are unique by a key if all other labels are constant. */
static bool prove_series_unique(struct tide__proof *proof, const struct tide_expr *selector,
                                const struct key *key)
{
    for (; key != NULL; key = key->within) {
        if (key->is_listed)
            return false;
        for (size_t i = 0; i < key->count; i++)
            if (!prove_constant(proof, selector, key->names[i]))
                return false;
        if (key->lacks_metadata &&
            !(prove_constant(proof, selector, TIDE_SLICE(TIDE_LABEL_METRIC)) &&
              prove_constant(proof, selector, TIDE_SLICE("__type__")) &&
              prove_constant(proof, selector, TIDE_SLICE("__unit__"))))
            return false;
    }
    return true;
}

static bool is_number_within(const struct tide_expr *expr, double min, double max)
{
    expr = tide_expr_unparen(expr);
    return expr->kind == TIDE_EXPR_NUMBER && expr->u.number >= min && expr->u.number <= max;
}

static bool takes_k_rows(const struct tide_aggregation *agg)
{
    return agg->op == TIDE_AGG_TOPK || agg->op == TIDE_AGG_BOTTOMK || agg->op == TIDE_AGG_LIMITK;
}

/* Returns whether the rows of a node are unique by its kept_key(). */
static bool has_one_row_per_group(const struct tide_expr *expr)
{
    const struct tide_aggregation *agg = &expr->u.aggregation;

    if (expr->kind != TIDE_EXPR_AGGREGATE)
        return tide__is_join(expr) && !tide_binary_op_is_set(expr->u.binary.op) &&
               expr->u.binary.matching.card == TIDE_CARD_ONE_TO_ONE;
    return takes_k_rows(agg) ? is_number_within(agg->param, 1, 1) : agg->op != TIDE_AGG_LIMIT_RATIO;
}

/* Proves that at each step no two rows of a node agree in all labels of a key. */
static bool prove_unique(struct tide__proof *proof, const struct tide_expr *expr,
                         const struct key *key, size_t depth)
{
    const struct tide_expr *input = tide__input_of(expr);
    const size_t guard_count = proof->guard_count;
    struct key kept = kept_key(expr);

    if (expr->kind == TIDE_EXPR_SELECTOR)
        return prove_series_unique(proof, expr, key);
    /* A subquery brings rows of different steps together. */
    if (input == NULL || expr->kind == TIDE_EXPR_SUBQUERY || depth == TIDE__LINEAGE_NODES_MAX)
        return false;
    if (has_one_row_per_group(expr) && key_covers(key, &kept))
        return true;
    if (expr->kind == TIDE_EXPR_AGGREGATE)
        return takes_k_rows(&expr->u.aggregation) && prove_unique(proof, input, key, depth + 1);
    kept.within = key;
    /* With a guard below it, a common subexpression would be evaluated twice. */
    return prove_unique(proof, input, &kept, depth + 1) &&
           (proof->guard_count == guard_count || !proof->eval->is_shared[expr->id]);
}

bool tide__prove_lookup_unique(struct tide__proof *proof, const struct tide_expr *join)
{
    const struct key key = match_key(join);

    return tide_binary_op_is_set(join->u.binary.op) ||
           prove_unique(proof, tide__lookup_of(join), &key, 0);
}

/* Returns whether a label function reads the label that it sets, which the series then have. */
static bool rewrites_label(const struct tide_expr *call)
{
    const size_t end = call->u.call.fn == TIDE_FN_LABEL_JOIN ? call->u.call.arg_count : 4;

    for (size_t i = 3; i < end; i++)
        if (tide_slice_eq(*string_argument(call, i), *string_argument(call, 1)))
            return true;
    return false;
}

bool tide__prove_input_unique(struct tide__proof *proof, const struct tide_expr *expr)
{
    const struct key kept = kept_key(expr);

    if (tide__is_label_function(expr))
        return !rewrites_label(expr) && prove_unique(proof, tide__input_of(expr), &kept, 0);
    return !tide__is_join(expr) || tide_binary_op_is_set(expr->u.binary.op) ||
           prove_unique(proof, tide__input_of(expr), &kept, 0);
}

/* ---- Errors and annotations ---- */

/* Returns whether a node may fail or be annotated merely because it has an input of floats. */
static bool may_report(const struct tide_expr *expr, const struct tide_selector *selector)
{
    const struct tide_aggregation *agg = &expr->u.aggregation;
    const struct tide_call *call = &expr->u.call;

    switch (expr->kind) {
    case TIDE_EXPR_AGGREGATE:
        return agg->param != NULL &&
               !is_number_within(agg->param, 0, takes_k_rows(agg) ? INT32_MAX : 1);
    case TIDE_EXPR_BINARY:
        return expr->u.binary.op == TIDE_OP_TRIM_UPPER || expr->u.binary.op == TIDE_OP_TRIM_LOWER;
    case TIDE_EXPR_CALL:
        if (tide_call_properties(expr)->notes == TIDE_NOTES_NAME)
            return selector->name.len == 0 || !tide__is_counter_name(selector->name);
        if (tide_call_properties(expr)->notes == TIDE_NOTES_QUANTILE)
            return !is_number_within(call->args[0], 0, 1);
        return tide_call_properties(expr)->notes == TIDE_NOTES_PARAMETER;
    default:
        return false;
    }
}

bool tide__prove_filterable(struct tide__proof *proof, const struct tide_expr *expr)
{
    const struct tide_expr *selector = tide__lineage_selector(expr);

    if (selector == NULL)
        return false;
    /* The selector of a range has no value that could be shared. */
    for (; expr != NULL && expr->kind != TIDE_EXPR_MATRIX; expr = tide__input_of(expr))
        if (proof->eval->is_shared[expr->id] || may_report(expr, &selector->u.selector) ||
            !tide__prove_input_unique(proof, expr) ||
            (tide__is_join(expr) && !tide__prove_lookup_unique(proof, expr)))
            return false;
    return true;
}
