/* Compiles a query to the conditions that each matching trace has a span for. A condition may let
 * through more than the query does, so NULL is always correct (docs/design/predicates.md).
 *
 * An expression has three outcomes: true, false, and anything else, such as nil. A filter wants the
 * first. compile() passes the set of wanted outcomes down through `!`, `&&` and `||`, which moves
 * negations to the leaves. An expression on one field becomes a leaf that accepts the values with a
 * wanted outcome. If it is a comparison with a literal, the leaf also gets an operator, which
 * indexes can answer. */
#include "evaluator_private.h"

#include "tide/base/compare.h"
#include "tide/labels/matcher.h"

#include <math.h>

struct compiler {
    struct tide_predicate_builder builder;
    struct tide_query_limits *limits;
};

/* What a trace has if an expression has a wanted outcome for one of its spans. */
struct implied {
    const struct tide_predicate *span;  /* That span satisfies it. */
    const struct tide_predicate *other; /* Some span does, such as the root. */
};

/* The costs of leaves, by what a chunk decodes for them. */
enum { COST_TABLE, COST_OPERATIONS, COST_TIMES, COST_SOME_VALUES, COST_ALL_VALUES, COST_IDS };

/* The fields of TraceQL that storage has. For the others, the source is 0. */
static const struct stored_field {
    unsigned source;
    unsigned cost;
} stored_fields[TIDE_TRACEQL_SOURCES] = {
    [TIDE_TRACEQL_UNSCOPED] = {1u << TIDE_PLACE_SPAN | 1u << TIDE_PLACE_RESOURCE, COST_ALL_VALUES},
    [TIDE_TRACEQL_RESOURCE] = {1u << TIDE_PLACE_RESOURCE, COST_SOME_VALUES},
    [TIDE_TRACEQL_SPAN] = {1u << TIDE_PLACE_SPAN, COST_ALL_VALUES},
    [TIDE_TRACEQL_EVENT] = {1u << TIDE_PLACE_EVENTS, COST_ALL_VALUES},
    [TIDE_TRACEQL_LINK] = {1u << TIDE_PLACE_LINKS, COST_ALL_VALUES},
    [TIDE_TRACEQL_INSTRUMENTATION] = {1u << TIDE_PLACE_SCOPE, COST_OPERATIONS},
    [TIDE_TRACEQL_SPAN_NAME] = {TIDE_SPAN_FIELD_NAME, COST_OPERATIONS},
    [TIDE_TRACEQL_SPAN_DURATION] = {TIDE_SPAN_FIELD_DURATION, COST_TIMES},
    [TIDE_TRACEQL_SPAN_KIND] = {TIDE_SPAN_FIELD_KIND, COST_OPERATIONS},
    [TIDE_TRACEQL_SPAN_STATUS] = {TIDE_SPAN_FIELD_STATUS, COST_TABLE},
    [TIDE_TRACEQL_SPAN_STATUS_MESSAGE] = {TIDE_SPAN_FIELD_STATUS_MESSAGE, COST_SOME_VALUES},
    [TIDE_TRACEQL_SPAN_ID] = {TIDE_SPAN_FIELD_ID, COST_IDS},
    [TIDE_TRACEQL_SPAN_PARENT_ID] = {TIDE_SPAN_FIELD_PARENT_ID, COST_IDS},
    [TIDE_TRACEQL_NESTED_SET_PARENT] = {TIDE_SPAN_FIELD_PARENT_ID, COST_IDS},
    [TIDE_TRACEQL_TRACE_ID] = {TIDE_SPAN_FIELD_TRACE_ID, COST_TABLE},
    [TIDE_TRACEQL_TRACE_DURATION] = {TIDE_SPAN_FIELD_TRACE_DURATION, COST_TIMES},
    [TIDE_TRACEQL_TRACE_ROOT_NAME] = {TIDE_SPAN_FIELD_NAME, COST_OPERATIONS},
    [TIDE_TRACEQL_TRACE_ROOT_SERVICE] = {TIDE_SPAN_FIELD_SERVICE, COST_OPERATIONS},
    [TIDE_TRACEQL_EVENT_NAME] = {TIDE_SPAN_FIELD_EVENT_NAME, COST_ALL_VALUES},
    [TIDE_TRACEQL_EVENT_TIME_SINCE_START] = {TIDE_SPAN_FIELD_EVENT_NAME, COST_ALL_VALUES},
    [TIDE_TRACEQL_LINK_TRACE_ID] = {TIDE_SPAN_FIELD_LINK_TRACE_ID, COST_ALL_VALUES},
    [TIDE_TRACEQL_LINK_SPAN_ID] = {TIDE_SPAN_FIELD_LINK_SPAN_ID, COST_ALL_VALUES},
    [TIDE_TRACEQL_INSTRUMENTATION_NAME] = {TIDE_SPAN_FIELD_SCOPE_NAME, COST_OPERATIONS},
    [TIDE_TRACEQL_INSTRUMENTATION_VERSION] = {TIDE_SPAN_FIELD_SCOPE_VERSION, COST_OPERATIONS},
};

/* Returns the leaf that a field exists. */
static struct tide_predicate leaf_of(const struct tide_traceql_field *field)
{
    return (struct tide_predicate){.source = stored_fields[field->source].source,
                                   .name = field->key,
                                   .cost = stored_fields[field->source].cost};
}

static const struct tide_predicate *is_root(struct compiler *c)
{
    return tide_predicate_absent(
        &c->builder, leaf_of(&(struct tide_traceql_field){.source = TIDE_TRACEQL_SPAN_PARENT_ID}));
}

/* A resource without this attribute has a service all the same. */
static bool may_be_service(const struct tide_traceql_field *field)
{
    return field->source <= TIDE_TRACEQL_RESOURCE &&
           tide_slice_eq(field->key, TIDE_SLICE("service.name"));
}

/* ---- Tests of values ---- */

/* An expression on one field. It is the context of a leaf. */
struct test {
    const struct tide_traceql_node *node;
    const struct tide_traceql_field *field;
    struct tide_query_limits *limits;
    unsigned wanted; /* A set of tide__outcome. */
};

static bool passes(const struct test *test, struct tide_traceql_value value)
{
    return (tide__traceql_outcome(test->node, test->limits, value) & test->wanted) != 0;
}

static bool accepts(const void *context, const void *stored)
{
    const struct test *test = context;
    struct tide_traceql_value value = tide_traceql_value_of(stored);

    if (test->field->source == TIDE_TRACEQL_SPAN_KIND ||
        test->field->source == TIDE_TRACEQL_SPAN_STATUS)
        value.type = tide_traceql_sources[test->field->source].type;
    return passes(test, value);
}

static void accepts_set(struct compiler *c, const struct test *test, struct tide_predicate *leaf)
{
    struct test *copy = tide_predicate_array(&c->builder, 1, sizeof(*copy));

    if (copy != NULL)
        *copy = *test;
    leaf->accepts = accepts;
    leaf->context = copy;
}

/* ---- Operators of leaves ---- */

/* Gives a leaf the range of numbers for which `field op number` may be true. */
static void range_set(enum tide_traceql_op op, double number, struct tide_predicate *leaf)
{
    if (op == TIDE_TRACEQL_NE)
        return;
    leaf->op = TIDE_PREDICATE_RANGE;
    leaf->min = op == TIDE_TRACEQL_LT || op == TIDE_TRACEQL_LE ? -(double)INFINITY : number;
    leaf->max = op == TIDE_TRACEQL_GT || op == TIDE_TRACEQL_GE ? (double)INFINITY : number;
}

static void texts_set(const struct tide_matcher *regex, struct tide_predicate *leaf)
{
    if (regex->kind == TIDE_MATCH_LITERALS) {
        leaf->op = TIDE_PREDICATE_IN;
        leaf->texts = regex->literals;
        leaf->text_count = regex->literal_count;
    } else if (regex->prefix.len > 0) {
        const bool is_prefix = regex->kind == TIDE_MATCH_PREFIX || regex->kind == TIDE_MATCH_REGEX;

        leaf->op = is_prefix ? TIDE_PREDICATE_PREFIX : TIDE_PREDICATE_CONTAINS;
        leaf->texts = &regex->prefix;
        leaf->text_count = 1;
    }
}

/* Gets a comparison as `field op literal`. Returns NULL if it has another form. */
static const struct tide_traceql_value *literal_of(const struct tide_traceql_node *node,
                                                   enum tide_traceql_op *op)
{
    static const enum tide_traceql_op mirrored[] = {
        [TIDE_TRACEQL_EQ] = TIDE_TRACEQL_EQ, [TIDE_TRACEQL_NE] = TIDE_TRACEQL_NE,
        [TIDE_TRACEQL_LT] = TIDE_TRACEQL_GT, [TIDE_TRACEQL_LE] = TIDE_TRACEQL_GE,
        [TIDE_TRACEQL_GT] = TIDE_TRACEQL_LT, [TIDE_TRACEQL_GE] = TIDE_TRACEQL_LE};

    if (!tide_traceql_is_comparison(node->op))
        return NULL;
    *op = node->left->op == TIDE_TRACEQL_FIELD ? node->op : mirrored[node->op];
    if (node->left->op == TIDE_TRACEQL_FIELD && node->right->op == TIDE_TRACEQL_LITERAL)
        return &node->right->value;
    if (node->left->op == TIDE_TRACEQL_LITERAL && node->right->op == TIDE_TRACEQL_FIELD)
        return &node->left->value;
    return NULL;
}

/* Gives a leaf an operator that allows all values with a wanted outcome, if there is one. */
static void operator_set(const struct test *test, struct tide_predicate *leaf)
{
    static const enum tide_traceql_op opposite[] = {
        [TIDE_TRACEQL_EQ] = TIDE_TRACEQL_NE, [TIDE_TRACEQL_NE] = TIDE_TRACEQL_EQ,
        [TIDE_TRACEQL_LT] = TIDE_TRACEQL_GE, [TIDE_TRACEQL_LE] = TIDE_TRACEQL_GT,
        [TIDE_TRACEQL_GT] = TIDE_TRACEQL_LE, [TIDE_TRACEQL_GE] = TIDE_TRACEQL_LT};
    const struct tide_traceql_node *node = test->node;
    const bool wants_true = test->wanted == TIDE__OUTCOME_TRUE;
    enum tide_traceql_op op = node->op;
    const struct tide_traceql_value *literal = literal_of(node, &op);
    double number;

    if (wants_true && op == TIDE_TRACEQL_MATCH && node->left->op == TIDE_TRACEQL_FIELD)
        texts_set(node->regex, leaf);
    if (literal == NULL)
        return;
    if (wants_true && op == TIDE_TRACEQL_EQ && literal->type == TIDE_TRACEQL_STRING) {
        leaf->op = TIDE_PREDICATE_IN;
        leaf->texts = &literal->bytes;
        leaf->text_count = 1;
    }
    if (literal->type != TIDE_TRACEQL_BOOL && !tide_traceql_is_numeric(literal->type))
        return;
    number = literal->type == TIDE_TRACEQL_FLOAT ? literal->number : (double)literal->integer;
    if (wants_true)
        range_set(op, number, leaf);
    /* Only between two numbers is a comparison false exactly if its opposite is true. */
    else if ((test->wanted & TIDE__OUTCOME_TRUE) == 0 && literal->type != TIDE_TRACEQL_BOOL &&
             !isnan(number) &&
             tide_traceql_is_numeric(tide_traceql_sources[test->field->source].type))
        range_set(opposite[op], number, leaf);
}

/* ---- Expressions on one field ---- */

/* Replaces the strings of a leaf by the ids that they stand for. */
static const struct tide_predicate *ids_leaf(struct compiler *c, struct tide_predicate leaf)
{
    struct tide_trace_id *ids = tide_predicate_array(&c->builder, leaf.text_count, sizeof(*ids));
    struct tide_slice *texts = tide_predicate_array(&c->builder, leaf.text_count, sizeof(*texts));
    size_t count = 0;

    if (ids == NULL || texts == NULL)
        return NULL;
    for (size_t i = 0; i < leaf.text_count; i++) {
        if (!tide_trace_id_parse(leaf.texts[i], &ids[i]))
            continue;
        /* Storage has no parent for a root, where TraceQL has the id 0. */
        if (leaf.source == TIDE_SPAN_FIELD_PARENT_ID && ids[i].hi == 0 && ids[i].lo == 0)
            return NULL;
        texts[count++] = tide_span_id_text(&ids[i]);
    }
    tide_sort(texts, count, sizeof(*texts), tide_compare_slices);
    leaf.texts = texts;
    leaf.text_count = count;
    return tide_predicate_leaf(&c->builder, leaf);
}

static const struct tide_predicate *attribute_tree(struct compiler *c, const struct test *test,
                                                   struct tide_predicate leaf)
{
    struct tide_predicate_builder *b = &c->builder;
    struct tide_predicate service = leaf;

    if (!may_be_service(test->field))
        return tide_predicate_or(b, tide_predicate_leaf(b, leaf),
                                 passes(test, (struct tide_traceql_value){0})
                                     ? tide_predicate_absent(b, leaf)
                                     : &tide_predicate_never);
    service.source = TIDE_SPAN_FIELD_SERVICE;
    service.cost = COST_OPERATIONS;
    leaf.source = 1u << TIDE_PLACE_SPAN;
    return tide_predicate_or(b, tide_predicate_leaf(b, service),
                             test->field->source == TIDE_TRACEQL_UNSCOPED
                                 ? tide_predicate_leaf(b, leaf)
                                 : &tide_predicate_never);
}

static struct implied compile_test(struct compiler *c, const struct test *test)
{
    struct tide_predicate_builder *b = &c->builder;
    const enum tide_traceql_source source = test->field->source;
    const unsigned column = tide_traceql_sources[source].column;
    struct tide_predicate leaf = leaf_of(test->field);
    struct implied result = {NULL, NULL};

    /* That one event or link lacks a field says nothing about the span. */
    if (leaf.source == 0 || ((column & (TIDE_SPAN_COLUMN_EVENTS | TIDE_SPAN_COLUMN_LINKS)) != 0 &&
                             passes(test, (struct tide_traceql_value){0})))
        return result;
    if (source == TIDE_TRACEQL_EVENT_TIME_SINCE_START)
        return (struct implied){.span = tide_predicate_leaf(b, leaf)};
    operator_set(test, &leaf);
    if (source == TIDE_TRACEQL_NESTED_SET_PARENT) {
        /* Only a root has a negative one, and others have at least 0. */
        if (leaf.op == TIDE_PREDICATE_RANGE && leaf.max <= 0 &&
            !passes(test, tide_traceql_integer(TIDE_TRACEQL_INT, 0)))
            result.span = is_root(c);
    } else if (leaf.source >= TIDE_SPAN_FIELD_ID) {
        if (leaf.op == TIDE_PREDICATE_IN)
            result.span = ids_leaf(c, leaf);
    } else if (leaf.source >= TIDE_SPAN_FIELD_DURATION) {
        /* Deletions and truncation may make a trace shorter than it is stored. */
        if (source == TIDE_TRACEQL_TRACE_DURATION)
            leaf.max = (double)INFINITY;
        if (leaf.op == TIDE_PREDICATE_RANGE && (leaf.min > 0 || leaf.max < (double)INFINITY))
            result.span = tide_predicate_leaf(b, leaf);
    } else if (source == TIDE_TRACEQL_TRACE_ROOT_NAME ||
               source == TIDE_TRACEQL_TRACE_ROOT_SERVICE) {
        accepts_set(c, test, &leaf);
        /* These are empty in a trace without a root. */
        if (!passes(test, tide_traceql_string(TIDE_SLICE(""))))
            result.other = tide_predicate_and(b, tide_predicate_leaf(b, leaf), is_root(c));
    } else {
        accepts_set(c, test, &leaf);
        if (leaf.op != TIDE_PREDICATE_EXISTS && leaf.cost == COST_ALL_VALUES)
            leaf.cost = COST_SOME_VALUES;
        result.span = tide_traceql_is_attribute(source) ? attribute_tree(c, test, leaf)
                                                        : tide_predicate_leaf(b, leaf);
    }
    return result;
}

/* A tag of Jaeger is a text, which a string, a number, a boolean or an array may be shown as. */
static const struct tide_predicate *compile_tag(struct compiler *c, const struct test *test)
{
    struct tide_predicate_builder *b = &c->builder;
    const struct tide_slice *text = &test->node->value.bytes;
    struct tide_predicate leaf = leaf_of(test->field);
    const struct tide_predicate *as_number = &tide_predicate_never;
    struct tide_traceql_value keyword;
    double number = 0;
    bool is_number = tide_number_parse(*text, &number);

    if (test->field->source != TIDE_TRACEQL_RESOURCE)
        leaf.source = TIDE_SPAN_FIELD_ATTRIBUTE;
    accepts_set(c, test, &leaf);
    if (tide_traceql_keyword(*text, &keyword) && keyword.type == TIDE_TRACEQL_BOOL) {
        is_number = true;
        number = (double)keyword.integer;
    }
    if ((is_number && isnan(number)) || tide_slice_starts(*text, TIDE_SLICE("[")))
        return tide_predicate_leaf(b, leaf);
    if (is_number) {
        range_set(TIDE_TRACEQL_EQ, number, &leaf);
        as_number = tide_predicate_leaf(b, leaf);
    }
    leaf.op = TIDE_PREDICATE_IN;
    leaf.texts = text;
    leaf.text_count = 1;
    return tide_predicate_or(b, tide_predicate_leaf(b, leaf), as_number);
}

/* ---- Expressions ---- */

/* Sets *field, which is NULL at first, to the field of an expression. Returns false if there are
 * several. */
static bool field_find(const struct tide_traceql_node *node,
                       const struct tide_traceql_field **field)
{
    if (node == NULL)
        return true;
    if (node->op != TIDE_TRACEQL_FIELD)
        return node->op != TIDE_TRACEQL_TAG && field_find(node->left, field) &&
               field_find(node->right, field);
    if (*field == NULL)
        *field = &node->field;
    return (*field)->source == node->field.source && tide_slice_eq((*field)->key, node->field.key);
}

/* Returns what follows if a comparison with this operand is true. With nil, none is. */
static const struct tide_predicate *operand_exists(struct compiler *c,
                                                   const struct tide_traceql_node *operand)
{
    return operand->op == TIDE_TRACEQL_FIELD && tide_traceql_is_attribute(operand->field.source) &&
                   !may_be_service(&operand->field)
               ? tide_predicate_leaf(&c->builder, leaf_of(&operand->field))
               : NULL;
}

static struct implied both(struct compiler *c, struct implied a, struct implied b)
{
    return (struct implied){tide_predicate_and(&c->builder, a.span, b.span),
                            a.other != NULL ? a.other : b.other};
}

static struct implied either(struct compiler *c, struct implied a, struct implied b)
{
    struct implied result = {.span = tide_predicate_or(&c->builder, a.span, b.span)};

    if (a.other != NULL || b.other != NULL)
        result.other = tide_predicate_or(&c->builder, a.other != NULL ? a.other : a.span,
                                         b.other != NULL ? b.other : b.span);
    return result;
}

static struct implied compile(struct compiler *c, const struct tide_traceql_node *node,
                              unsigned wanted);

/* `&&` and `||` are true or false, and take all that is not true for false. */
static struct implied compile_connective(struct compiler *c, const struct tide_traceql_node *node,
                                         unsigned wanted)
{
    const bool wants_true = (wanted & TIDE__OUTCOME_TRUE) != 0;
    const unsigned of_operands =
        wants_true ? TIDE__OUTCOME_TRUE : TIDE__OUTCOME_FALSE | TIDE__OUTCOME_OTHER;
    struct implied left, right;

    if (wants_true && (wanted & TIDE__OUTCOME_FALSE) != 0)
        return (struct implied){NULL, NULL};
    left = compile(c, node->left, of_operands);
    right = compile(c, node->right, of_operands);
    return (node->op == TIDE_TRACEQL_AND) == wants_true ? both(c, left, right)
                                                        : either(c, left, right);
}

static struct implied compile(struct compiler *c, const struct tide_traceql_node *node,
                              unsigned wanted)
{
    const bool wants_true = wanted == TIDE__OUTCOME_TRUE;
    struct test test = {.node = node, .limits = c->limits, .wanted = wanted};
    struct implied result = {NULL, NULL};

    if (node->op == TIDE_TRACEQL_AND || node->op == TIDE_TRACEQL_OR)
        return compile_connective(c, node, wanted);
    if (node->op == TIDE_TRACEQL_NOT)
        return compile(c, node->left,
                       (wanted & TIDE__OUTCOME_OTHER) |
                           ((wanted & TIDE__OUTCOME_TRUE) != 0 ? TIDE__OUTCOME_FALSE : 0u) |
                           ((wanted & TIDE__OUTCOME_FALSE) != 0 ? TIDE__OUTCOME_TRUE : 0u));
    if (node->op == TIDE_TRACEQL_TAG) {
        test.field = &node->field;
        result.span = wants_true ? compile_tag(c, &test) : NULL;
    } else if (!field_find(node, &test.field)) {
        if (wants_true && tide_traceql_is_comparison(node->op)) {
            result.span = operand_exists(c, node->left);
            result.span =
                tide_predicate_and(&c->builder, result.span, operand_exists(c, node->right));
        }
    } else if (test.field != NULL) {
        result = compile_test(c, &test);
    } else if (!passes(&test, (struct tide_traceql_value){0})) {
        result.span = &tide_predicate_never;
    }
    return result;
}

/* ---- Span sets ---- */

static void condition_add(struct tide__conditions *list, const struct tide_predicate *condition)
{
    if (condition != NULL && list->count < TIDE__CONDITIONS_MAX)
        list->items[list->count++] = condition;
}

static void compile_sets(struct compiler *c, const struct tide_traceql_node *node,
                         struct tide__conditions *out);

/* (a and b) or c is (a or c) and (b or c). */
static void compile_either(struct compiler *c, const struct tide_traceql_node *node,
                           struct tide__conditions *out)
{
    struct tide__conditions left = {.count = 0}, right = {.count = 0};

    compile_sets(c, node->left, &left);
    compile_sets(c, node->right, &right);
    for (size_t i = 0; i < left.count; i++)
        for (size_t k = 0; k < right.count && out->count < TIDE__CONDITIONS_MAX; k++)
            condition_add(out, tide_predicate_or(&c->builder, left.items[i], right.items[k]));
}

/* Adds what a trace needs for a query to yield spans. */
static void compile_sets(struct compiler *c, const struct tide_traceql_node *node,
                         struct tide__conditions *out)
{
    struct implied implied;

    switch (node->op) {
    case TIDE_TRACEQL_FILTER:
        if (node->left == NULL)
            break;
        implied = compile(c, node->left, TIDE__OUTCOME_TRUE);
        condition_add(out, implied.span);
        condition_add(out, implied.other);
        break;
    case TIDE_TRACEQL_METRIC:
        compile_sets(c, node->left, out);
        break;
    case TIDE_TRACEQL_EITHER:
        compile_either(c, node, out);
        break;
    case TIDE_TRACEQL_BOTH:
    case TIDE_TRACEQL_PIPE:
    case TIDE_TRACEQL_STRUCTURAL:
        if (node->join != TIDE_TRACEQL_UNRELATED)
            compile_sets(c, node->left, out);
        compile_sets(c, node->right, out);
        break;
    default:
        break;
    }
}

bool tide__traceql_conditions(const struct tide_traceql_node *query,
                              struct tide_query_limits *limits, struct tide_arena *arena,
                              struct tide__conditions *out)
{
    struct compiler c = {.builder.arena = arena, .limits = limits};

    out->count = 0;
    compile_sets(&c, query, out);
    return !c.builder.failed;
}
