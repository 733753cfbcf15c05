#include "proofs_private.h"

#include "functions/histogram_private.h"

#include "tide/base/text.h"
#include "tide/model/tenant_federation.h"

static const struct tide_slice bucket_label = {(const uint8_t *)LE, sizeof(LE) - 1};

static const struct tide_slice *string_argument(const struct tide__node *call, size_t i)
{
    return &call->inputs[i]->expr->u.string;
}

/* Returns whether a node is a join that combines values, and not `and`, `or` or `unless`. */
static bool is_arithmetic_join(const struct tide__node *node)
{
    return node->op == TIDE__PLAN_JOIN && !tide_binary_op_is_set(node->expr->u.binary.op);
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

static struct key match_key(const struct tide__node *join)
{
    const struct tide_matching *matching = &join->expr->u.binary.matching;

    return (struct key){matching->labels, matching->label_count, matching->on, true, NULL};
}

/* Returns the labels that a node takes unchanged from its input, and across which it combines
 * nothing. */
static struct key kept_key(const struct tide__node *node)
{
    const struct tide_expr *expr = node->expr;

    if (node->op == TIDE__PLAN_AGGREGATE) {
        const struct tide_aggregation *agg = &expr->u.aggregation;

        return (struct key){agg->labels, agg->label_count, !agg->without, agg->without, NULL};
    }
    if (tide__is_label_function(node))
        return (struct key){.names = string_argument(node, 1), .count = 1};
    if (tide__is_bucket_function(node))
        return (struct key){.names = &bucket_label, .count = 1};
    if (!is_arithmetic_join(node))
        return (struct key){.count = 0};
    if (expr->u.binary.matching.card == TIDE_CARD_ONE_TO_ONE)
        return match_key(node);
    return (struct key){.names = expr->u.binary.matching.include,
                        .count = expr->u.binary.matching.include_count,
                        .lacks_metadata = true};
}

bool tide__lineage_keeps(struct tide__node *node, struct tide_slice label)
{
    for (node = tide__unwrap(node); node != NULL; node = tide__input_of(node)) {
        const struct key kept = kept_key(node);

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

bool tide__can_filter_by(const struct tide__node *join, struct tide__node *input,
                         struct tide_slice label)
{
    const struct tide_selector *selector = &tide__lineage_scan(input)->scan->selector;
    const struct key key = match_key(join);

    return key_has(&key, label) && !is_tenant_label(label) && tide__lineage_keeps(input, label) &&
           !is_fixed_by(selector->matchers, selector->matcher_count, label);
}

/* ---- Uniqueness ---- */

/* Returns whether a guard for a label is known or likely to fail. */
static bool is_refuted(const struct tide__plan_options *options, const struct tide__node *scan,
                       struct tide_slice label)
{
    const struct tide_selector *written = &scan->expr->u.selector;

    for (size_t i = 0; i < written->matcher_count; i++)
        if (tide_slice_eq(written->matchers[i].name, label))
            return true;
    if (tide_slice_eq(label, bucket_label) && tide_slice_ends(written->name, TIDE_SLICE("_bucket")))
        return true;
    for (size_t i = 0; i < options->refuted_count; i++)
        if (options->refuted[i] == tide__guard_id(scan, label))
            return true;
    return false;
}

/* Proves that all series that the text of a selector selects have the same value of a label. */
static bool prove_constant(struct tide__proof *proof, struct tide__node *scan,
                           struct tide_slice label)
{
    const struct tide_selector *written = &scan->expr->u.selector;

    if (is_tenant_label(label))
        return false;
    if (is_fixed_by(written->matchers, written->matcher_count, label))
        return true;
    if (is_refuted(proof->options, scan, label))
        return false;
    for (size_t i = 0; i < proof->guard_count; i++)
        if (proof->guards[i].scan == scan && tide_slice_eq(proof->guards[i].label, label))
            return true;
    if (tide__is_metric_name(label) || label.len == 0 || proof->guard_count == TIDE__GUARDS_MAX)
        return false;
    proof->guards[proof->guard_count].scan = scan;
    proof->guards[proof->guard_count++].label = label;
    return true;
}

/* Series differ in some label, so they are unique by a key if all other labels are constant. */
static bool prove_series_unique(struct tide__proof *proof, struct tide__node *scan,
                                const struct key *key)
{
    for (; key != NULL; key = key->within) {
        if (key->is_listed)
            return false;
        for (size_t i = 0; i < key->count; i++)
            if (!prove_constant(proof, scan, key->names[i]))
                return false;
        if (key->lacks_metadata && !(prove_constant(proof, scan, TIDE_SLICE(TIDE_LABEL_METRIC)) &&
                                     prove_constant(proof, scan, TIDE_SLICE("__type__")) &&
                                     prove_constant(proof, scan, TIDE_SLICE("__unit__"))))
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

/* Returns whether the rows of a node are unique by its kept_key(). That is not so for
 * histogram_quantile(), because native histograms keep a label `le`. */
static bool has_one_row_per_group(const struct tide__node *node)
{
    const struct tide_aggregation *agg = &node->expr->u.aggregation;

    if (node->op != TIDE__PLAN_AGGREGATE)
        return is_arithmetic_join(node) &&
               node->expr->u.binary.matching.card == TIDE_CARD_ONE_TO_ONE;
    return takes_k_rows(agg) ? is_number_within(agg->param, 1, 1) : agg->op != TIDE_AGG_LIMIT_RATIO;
}

/* Proves that at each step no two rows of a node agree in all labels of a key. */
static bool prove_unique(struct tide__proof *proof, struct tide__node *node, const struct key *key,
                         size_t depth)
{
    struct tide__node *input = tide__input_of(node);
    const size_t guard_count = proof->guard_count;
    struct key kept = kept_key(node);

    if (node->op == TIDE__PLAN_SCAN)
        return prove_series_unique(proof, node, key);
    /* A subquery brings rows of different steps together. */
    if (input == NULL || node->op == TIDE__PLAN_SUBQUERY || depth == TIDE__LINEAGE_NODES_MAX)
        return false;
    if (has_one_row_per_group(node) && key_covers(key, &kept))
        return true;
    if (node->op == TIDE__PLAN_AGGREGATE)
        return takes_k_rows(&node->expr->u.aggregation) &&
               prove_unique(proof, input, key, depth + 1);
    kept.within = key;
    /* With a guard below it, a common subexpression would be evaluated twice. */
    return prove_unique(proof, input, &kept, depth + 1) &&
           (proof->guard_count == guard_count || !node->is_repeated);
}

bool tide__prove_lookup_unique(struct tide__proof *proof, struct tide__node *join)
{
    const struct key key = match_key(join);

    return !is_arithmetic_join(join) || prove_unique(proof, *tide__lookup_of(join), &key, 0);
}

/* Returns whether a label function reads the label that it sets, which the series then have. */
static bool rewrites_label(const struct tide__node *call)
{
    const size_t end = call->expr->u.call.fn == TIDE_FN_LABEL_JOIN ? call->input_count : 4;

    for (size_t i = 3; i < end; i++)
        if (tide_slice_eq(*string_argument(call, i), *string_argument(call, 1)))
            return true;
    return false;
}

bool tide__prove_input_unique(struct tide__proof *proof, struct tide__node *node)
{
    const struct key kept = kept_key(node);

    if (tide__is_label_function(node))
        return !rewrites_label(node) && prove_unique(proof, tide__input_of(node), &kept, 0);
    return !is_arithmetic_join(node) || prove_unique(proof, tide__input_of(node), &kept, 0);
}

/* ---- Errors and annotations ---- */

static bool call_may_report(const struct tide_expr *call)
{
    switch (tide_call_properties(call)->notes) {
    case TIDE_NOTES_NAME: /* This info is about the series that are read, like most others. */
        return false;
    case TIDE_NOTES_QUANTILE:
        return !is_number_within(call->u.call.args[0], 0, 1);
    case TIDE_NOTES_PARAMETER:
        return true;
    default:
        return false;
    }
}

/* Returns whether a node may fail, or warn about a parameter, merely because it has an input. */
static bool may_report(const struct tide_expr *expr)
{
    const struct tide_aggregation *agg = &expr->u.aggregation;

    switch (expr->kind) {
    case TIDE_EXPR_AGGREGATE:
        return agg->param != NULL &&
               !is_number_within(agg->param, 0, takes_k_rows(agg) ? INT32_MAX : 1);
    case TIDE_EXPR_BINARY:
        return expr->u.binary.op == TIDE_OP_TRIM_UPPER || expr->u.binary.op == TIDE_OP_TRIM_LOWER;
    case TIDE_EXPR_CALL:
        return call_may_report(expr);
    default:
        return false;
    }
}

bool tide__prove_filterable(struct tide__proof *proof, struct tide__node *node)
{
    if (tide__lineage_scan(node) == NULL)
        return false;
    /* The scan of a range has no value that could be shared. */
    for (; node != NULL && node->op != TIDE__PLAN_RANGE; node = tide__input_of(node))
        if (node->is_repeated || may_report(node->expr) || !tide__prove_input_unique(proof, node) ||
            (node->op == TIDE__PLAN_JOIN && !tide__prove_lookup_unique(proof, node)))
            return false;
    return true;
}
