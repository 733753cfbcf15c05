/* Finds out which changes of a selector's series can make an alert begin.
 *
 * An alert begins when a series appears in the result of its expression. From there, this works
 * down the syntax tree. Each node turns the changes of its result that matter into the changes of
 * an operand that can cause them:
 *
 *   sum(up) < 3     the alert begins if a series APPEARS here,
 *   sum(up)         so if one APPEARS or FALLS here,
 *   up              so if one APPEARS, FALLS or VANISHES here.
 *
 * Samples that are missing after an outage can therefore begin this alert. They cannot begin one
 * for sum(up) > 3, for which a series would have to appear or rise.
 *
 * Each node also notes which labels it passes on. Those that reach the root connect a series with
 * the alerts that it can influence. */
#include "influence_private.h"

#include "tide/base/hash.h"
#include "tide/base/text.h"

#define PRESENCE (TIDE__APPEARS | TIDE__VANISHES)
#define VALUE (TIDE__RISES | TIDE__FALLS)
#define ANY (PRESENCE | VALUE)

/* ---- From the changes of a node that matter to those of its operand ---- */

static unsigned when(unsigned changes, unsigned any_of, unsigned then)
{
    return (changes & any_of) != 0 ? then : 0;
}

/* For sums and maxima, which grow with their input. Values are assumed not to be negative. */
static unsigned growing(unsigned changes)
{
    return changes | when(changes, TIDE__RISES, TIDE__APPEARS) |
           when(changes, TIDE__FALLS, TIDE__VANISHES);
}

static unsigned shrinking(unsigned changes)
{
    return changes | when(changes, TIDE__RISES, TIDE__VANISHES) |
           when(changes, TIDE__FALLS, TIDE__APPEARS);
}

static unsigned negated(unsigned changes)
{
    return when(changes, TIDE__APPEARS, TIDE__VANISHES) |
           when(changes, TIDE__VANISHES, TIDE__APPEARS);
}

/* For operations that have a result where they have input, with any value. */
static unsigned unordered(unsigned changes)
{
    return changes | when(changes, VALUE, ANY);
}

/* For operations that compute each value from one value. */
static unsigned pointwise(unsigned changes)
{
    return changes | when(changes, VALUE, VALUE);
}

/* ---- Nodes ---- */

static void match_by(struct tide__influence *child, bool on, const struct tide_slice *labels,
                     size_t count)
{
    child->on = on;
    child->labels = labels;
    child->label_count = count;
}

static unsigned through_trend(const struct tide_call *call, unsigned changes)
{
    switch (tide_fn_properties(call->fn)->trend) {
    case TIDE_TREND_FOLLOWS:
        return changes;
    case TIDE_TREND_POINTWISE:
        return pointwise(changes);
    case TIDE_TREND_COUNTS:
        return growing(changes) | pointwise(changes); /* A fall counts as a reset. */
    case TIDE_TREND_ADDS:
        /* A subquery repeats the last value of a series that lags. */
        return tide_expr_unparen(call->args[0])->kind == TIDE_EXPR_SUBQUERY ? unordered(changes)
                                                                            : growing(changes);
    case TIDE_TREND_HIGHEST:
        return growing(changes);
    case TIDE_TREND_LOWEST:
        return shrinking(changes);
    case TIDE_TREND_ANY:
        break;
    }
    return unordered(changes);
}

static unsigned through_call(const struct tide_call *call, unsigned changes,
                             struct tide__influence *child)
{
    static const struct tide_slice bound = {(const uint8_t *)"le", 2};

    switch (tide_fn_properties(call->fn)->series) {
    case TIDE_SERIES_ABSENT:
        match_by(child, true, NULL, 0);
        child->is_absent = true;
        return negated(changes);
    case TIDE_SERIES_ONE:
    case TIDE_SERIES_JOINED:
    case TIDE_SERIES_FANNED_OUT:
        match_by(child, true, NULL, 0);
        return ANY;
    case TIDE_SERIES_BY_BUCKETS:
        match_by(child, false, &bound, 1);
        break;
    case TIDE_SERIES_RELABELED:
        match_by(child, false, &tide_expr_unparen(call->args[1])->u.string, 1);
        break;
    case TIDE_SERIES_EACH:
    case TIDE_SERIES_NAMED:
    case TIDE_SERIES_SORTED:
    case TIDE_SERIES_NO_INPUT:
        break;
    }
    return through_trend(call, changes);
}

static unsigned through_aggregation(const struct tide_aggregation *aggregation, unsigned changes,
                                    struct tide__influence *child)
{
    match_by(child, !aggregation->without, aggregation->labels, aggregation->label_count);
    switch (aggregation->op) {
    case TIDE_AGG_SUM:
    case TIDE_AGG_MAX:
        return growing(changes);
    case TIDE_AGG_COUNT:
    case TIDE_AGG_GROUP:
        return growing(changes) & PRESENCE;
    case TIDE_AGG_MIN:
        return shrinking(changes);
    case TIDE_AGG_COUNT_VALUES:
        match_by(child, true, NULL, 0);
        return ANY;
    default:
        return ANY;
    }
}

/* Returns whether an operand has the same value at all times. Sets *may_be_negative if it may be
 * so. */
static bool is_constant(const struct tide_expr *expr, bool *may_be_negative)
{
    expr = tide_expr_unparen(expr);
    if (expr->kind == TIDE_EXPR_BINARY) {
        *may_be_negative |= expr->u.binary.op == TIDE_OP_SUB;
        return is_constant(expr->u.binary.lhs, may_be_negative) &&
               is_constant(expr->u.binary.rhs, may_be_negative);
    }
    *may_be_negative |= expr->kind == TIDE_EXPR_NUMBER && expr->u.number < 0;
    return expr->kind == TIDE_EXPR_NUMBER;
}

static unsigned through_scalar(const struct tide_binary *binary, bool is_left, unsigned changes)
{
    const enum tide_binary_op op = binary->op;
    const bool is_above = (op == TIDE_OP_GT || op == TIDE_OP_GE) == is_left;
    bool may_be_negative = false;

    if (!is_constant(is_left ? binary->rhs : binary->lhs, &may_be_negative))
        return ANY;
    if (binary->return_bool || (may_be_negative && (op == TIDE_OP_MUL || op == TIDE_OP_DIV)))
        return pointwise(changes);
    switch (op) {
    case TIDE_OP_GT:
    case TIDE_OP_GE:
    case TIDE_OP_LT:
    case TIDE_OP_LE:
        return changes | when(changes, TIDE__APPEARS, is_above ? TIDE__RISES : TIDE__FALLS) |
               when(changes, TIDE__VANISHES, is_above ? TIDE__FALLS : TIDE__RISES);
    case TIDE_OP_ADD:
    case TIDE_OP_MUL:
        return changes;
    case TIDE_OP_SUB:
    case TIDE_OP_DIV:
        return is_left ? changes : changes | VALUE;
    default:
        return changes | VALUE;
    }
}

static unsigned through_binary(const struct tide_binary *binary, bool is_left, unsigned changes,
                               struct tide__influence *child)
{
    const struct tide_matching *matching = &binary->matching;
    /* This side of a set operator only passes its own series on. */
    const bool passes = tide_binary_op_is_set(binary->op) && is_left != (binary->op == TIDE_OP_OR);
    const bool fills = matching->has_fill_left || matching->has_fill_right;

    if (passes)
        return changes;
    if (!binary->has_matching)
        return through_scalar(binary, is_left, changes);
    if (matching->card == (is_left ? TIDE_CARD_MANY_TO_ONE : TIDE_CARD_ONE_TO_MANY) && !fills)
        match_by(child, false, matching->include, matching->include_count);
    else
        match_by(child, matching->on, matching->labels, matching->label_count);
    switch (binary->op) {
    case TIDE_OP_AND:
        return changes & PRESENCE;
    case TIDE_OP_UNLESS:
        return negated(changes);
    case TIDE_OP_OR: /* The right side takes the place of a series that vanishes. */
        return matching->on || matching->label_count > 0 ? ANY : unordered(changes);
    case TIDE_OP_ADD:
    case TIDE_OP_MUL: /* As with a sum, a side that lags can only explain a result that is low. */
        return fills || (changes & TIDE__FALLS) != 0 ? ANY : changes;
    default: /* One side may stand still while the other one goes on. */
        return ANY;
    }
}

struct tide__influence tide__influence_of_child(const struct tide__influence *parent,
                                                const struct tide_expr *expr, size_t i)
{
    struct tide__influence child = {.parent = parent, .begins = parent->begins};

    if (expr->kind == TIDE_EXPR_CALL)
        child.begins = through_call(&expr->u.call, parent->begins, &child);
    else if (expr->kind == TIDE_EXPR_AGGREGATE)
        child.begins = through_aggregation(&expr->u.aggregation, parent->begins, &child);
    else if (expr->kind == TIDE_EXPR_BINARY)
        child.begins = through_binary(&expr->u.binary, i == 0, parent->begins, &child);
    else if (expr->kind == TIDE_EXPR_UNARY)
        child.begins = pointwise(parent->begins);
    return child;
}

/* ---- Labels ---- */

/* Returns whether a label goes unchanged from a node to its ancestor `end`. NULL means the alert.
 */
static bool keeps(const struct tide__influence *node, const struct tide__influence *end,
                  struct tide_slice name)
{
    for (; node != end; node = node->parent)
        if (tide_slices_contain(node->labels, node->label_count, name) != node->on)
            return false;
    return !tide_slice_starts(name, TIDE_SLICE("__")) &&
           !tide_slice_eq(name, TIDE_SLICE("alertname"));
}

bool tide__influence_selects(const struct tide__influence *node, struct tide_labels series)
{
    for (const struct tide__influence *at = node; at != NULL; at = at->parent)
        for (size_t i = 0; at->selector != NULL && i < at->selector->matcher_count; i++) {
            const struct tide_matcher *matcher = &at->selector->matchers[i];

            if (keeps(node, at->parent, matcher->name) &&
                !tide_matcher_match(matcher, tide_labels_get(series, matcher->name)))
                return false;
        }
    return true;
}

bool tide__influence_reaches(const struct tide__influence *node,
                             const struct tide_selector *selector, struct tide_labels alert)
{
    for (; node != NULL && !node->is_absent; node = node->parent)
        selector = node->selector != NULL ? node->selector : selector;
    for (size_t i = 0; node != NULL && i < alert.count; i++) {
        bool fits = !keeps(node->parent, NULL, alert.pairs[i].name);

        for (size_t k = 0; k < selector->matcher_count && !fits; k++)
            fits = tide_slice_eq(selector->matchers[k].name, alert.pairs[i].name) &&
                   tide_slice_eq(selector->matchers[k].value, alert.pairs[i].value);
        if (!fits)
            return false;
    }
    return true;
}

uint64_t tide__influence_key(const struct tide__influence *node, struct tide_labels labels)
{
    uint64_t key = 0;

    for (size_t i = 0; i < labels.count; i++)
        if (keeps(node, NULL, labels.pairs[i].name))
            key = tide_hash64(labels.pairs[i].value, tide_hash64(labels.pairs[i].name, key));
    return key;
}
