/* Derives conditions that every matching trace satisfies. Leaving one out is always correct. */
#include "evaluator_private.h"

#include "tide/labels/matcher.h"

#include <math.h>

/* A source checks each of them for each part that it may skip. */
#define CONDITIONS_MAX 8u
#define ATTRIBUTES_MAX 16u
/* A query with more keys reads all attributes. */
#define KEYS_MAX 16u

/* The context of a test's function. */
struct predicate {
    const struct tide_traceql_node *node;
    struct tide_query_limits *limits;
};

struct hints {
    struct tide_span_condition conditions[CONDITIONS_MAX];
    struct tide_attribute_test attributes[CONDITIONS_MAX][ATTRIBUTES_MAX];
    struct predicate predicates[CONDITIONS_MAX][ATTRIBUTES_MAX];
    size_t count;
    struct tide_trace_id id;
    struct tide_query_limits *limits;
    struct tide_slice keys[KEYS_MAX];
    size_t key_count, filter_count;
    bool needs_all_keys;
    bool needs_whole_trace; /* The value of a field depends on other spans. */
};

/* ---- Attributes ---- */

static bool accepts(const void *context, const struct tide_attribute_value *value)
{
    const struct predicate *predicate = context;

    return tide__traceql_accepts(predicate->node, predicate->limits, tide_traceql_value_of(value));
}

/* Says which values can have the text of a Jaeger tag. An array is also shown as JSON. */
static void bound_by_tag(struct tide_attribute_test *test, struct tide_slice text)
{
    struct tide_traceql_value keyword;
    double number = 0;

    if (tide_traceql_keyword(text, &keyword) && keyword.type == TIDE_TRACEQL_BOOL) {
        test->has_range = true;
        number = (double)keyword.integer;
    } else {
        test->has_range = tide_number_parse(text, &number);
    }
    test->text = text;
    test->min = test->max = number;
    test->has_text = !isnan(number) && !tide_slice_starts(text, TIDE_SLICE("["));
    test->has_range &= test->has_text;
}

/* Says which values can make a comparison with a literal true. */
static void bound_by_literal(struct tide_attribute_test *test, enum tide_traceql_op op,
                             bool is_field_left, struct tide_traceql_value literal)
{
    const bool is_below = (op == TIDE_TRACEQL_LT || op == TIDE_TRACEQL_LE) == is_field_left;

    if (literal.type == TIDE_TRACEQL_STRING) {
        test->has_text = op == TIDE_TRACEQL_EQ;
        test->text = literal.bytes;
    } else if (literal.type == TIDE_TRACEQL_BOOL || tide_traceql_is_numeric(literal.type)) {
        const double number =
            literal.type == TIDE_TRACEQL_FLOAT ? literal.number : (double)literal.integer;

        test->has_range = tide_traceql_is_comparison(op) && op != TIDE_TRACEQL_NE;
        test->min = op != TIDE_TRACEQL_EQ && is_below ? -(double)INFINITY : number;
        test->max = op != TIDE_TRACEQL_EQ && !is_below ? (double)INFINITY : number;
    }
}

/* Adds an alternative for a node that is true only if `operand` is an attribute of the span.
 * `other` is what it is compared with, or NULL. Returns whether it was added. */
static bool add_test(struct hints *hints, const struct tide_traceql_node *node,
                     const struct tide_traceql_node *operand, const struct tide_traceql_node *other)
{
    static const unsigned places[] = {[TIDE_TRACEQL_UNSCOPED] =
                                          1u << TIDE_PLACE_SPAN | 1u << TIDE_PLACE_RESOURCE,
                                      [TIDE_TRACEQL_RESOURCE] = 1u << TIDE_PLACE_RESOURCE,
                                      [TIDE_TRACEQL_SPAN] = 1u << TIDE_PLACE_SPAN,
                                      [TIDE_TRACEQL_EVENT] = 1u << TIDE_PLACE_EVENTS,
                                      [TIDE_TRACEQL_LINK] = 1u << TIDE_PLACE_LINKS,
                                      [TIDE_TRACEQL_INSTRUMENTATION] = 1u << TIDE_PLACE_SCOPE};
    const struct tide_traceql_field *field = &operand->field;
    const bool is_tag = node->op == TIDE_TRACEQL_TAG;
    const bool has_literal = other != NULL && other->op == TIDE_TRACEQL_LITERAL;
    size_t *count = &hints->conditions[hints->count].attribute_count;
    struct tide_attribute_test *test;

    if ((!is_tag && operand->op != TIDE_TRACEQL_FIELD) ||
        !tide_traceql_is_attribute(field->source) || *count == ATTRIBUTES_MAX)
        return false;
    /* A resource without this attribute has a name all the same. */
    if (tide_slice_eq(field->key, TIDE_SLICE("service.name")) &&
        (!has_literal ||
         tide__traceql_accepts(node, hints->limits,
                               tide_traceql_string(tide_span_service(TIDE_SLICE(""))))))
        return false;
    hints->predicates[hints->count][*count] = (struct predicate){node, hints->limits};
    test = &hints->attributes[hints->count][*count];
    *test = (struct tide_attribute_test){
        .key = field->key,
        .accepts = is_tag || has_literal ? accepts : NULL,
        .context = &hints->predicates[hints->count][*count],
        .ignored_places =
            is_tag && field->source != TIDE_TRACEQL_RESOURCE ? 0 : ~places[field->source],
        .or_next = true};
    if (is_tag)
        bound_by_tag(test, node->value.bytes);
    else if (node->op == TIDE_TRACEQL_MATCH)
        test->substring = node->regex->prefix;
    else if (has_literal)
        bound_by_literal(test, node->op, operand == node->left, other->value);
    ++*count;
    return true;
}

/* Adds tests of which one holds if an expression is true. Returns false, and adds none, if it finds
 * no such tests. */
static bool add_alternatives(struct hints *hints, const struct tide_traceql_node *node)
{
    size_t *count = &hints->conditions[hints->count].attribute_count;
    const size_t before = *count;

    switch (node->op) {
    case TIDE_TRACEQL_OR:
        if (!add_alternatives(hints, node->left) || !add_alternatives(hints, node->right))
            *count = before;
        return *count > before;
    case TIDE_TRACEQL_AND:
        return add_alternatives(hints, node->left) || add_alternatives(hints, node->right);
    case TIDE_TRACEQL_TAG:
    case TIDE_TRACEQL_FIELD:
        return add_test(hints, node, node, NULL);
    case TIDE_TRACEQL_EXISTS:
        return add_test(hints, node, node->left, NULL);
    default:
        return node->op >= TIDE_TRACEQL_EQ && node->op <= TIDE_TRACEQL_NOT_MATCH &&
               (add_test(hints, node, node->left, node->right) ||
                add_test(hints, node, node->right, node->left));
    }
}

/* ---- Conditions ---- */

/* Adds `operand op other` if a condition has a member for it, and returns whether it has. */
static bool need_operand(struct hints *hints, const struct tide_traceql_node *operand,
                         const struct tide_traceql_node *other, bool is_equal, bool is_at_least)
{
    const struct tide_traceql_value nil = {0};
    const struct tide_traceql_value value = other->op == TIDE_TRACEQL_LITERAL ? other->value : nil;
    const bool is_string = is_equal && value.type == TIDE_TRACEQL_STRING;
    const enum tide_traceql_source source = operand->field.source;
    struct tide_span_condition *condition = &hints->conditions[hints->count];
    struct tide_trace_id id;

    if (operand->op != TIDE_TRACEQL_FIELD)
        return false;
    if (tide_traceql_is_service(&operand->field) && is_string)
        condition->service = value.bytes;
    else if (source == TIDE_TRACEQL_SPAN_NAME && is_string)
        condition->name = value.bytes;
    else if (source == TIDE_TRACEQL_TRACE_ID && is_string && tide_trace_id_parse(value.bytes, &id))
        hints->id = id;
    else if (source == TIDE_TRACEQL_SPAN_STATUS && is_equal && value.type == TIDE_TRACEQL_STATUS)
        condition->is_error |= value.integer == TIDE_SPAN_STATUS_ERROR;
    else if (source == TIDE_TRACEQL_SPAN_DURATION && (is_equal || is_at_least) &&
             (value.type == TIDE_TRACEQL_DURATION || value.type == TIDE_TRACEQL_INT) &&
             value.integer > condition->duration_min_ns)
        condition->duration_min_ns = value.integer;
    else
        return false;
    return true;
}

/* Adds what a span needs for an expression to be true. */
static void need_true(struct hints *hints, const struct tide_traceql_node *node)
{
    const enum tide_traceql_op op = node->op;

    if (op == TIDE_TRACEQL_AND) {
        need_true(hints, node->left);
        need_true(hints, node->right);
        return;
    }
    if (tide_traceql_is_comparison(op) &&
        (need_operand(hints, node->left, node->right, op == TIDE_TRACEQL_EQ,
                      op == TIDE_TRACEQL_GT || op == TIDE_TRACEQL_GE) ||
         need_operand(hints, node->right, node->left, op == TIDE_TRACEQL_EQ,
                      op == TIDE_TRACEQL_LT || op == TIDE_TRACEQL_LE)))
        return;
    if (add_alternatives(hints, node))
        hints->attributes[hints->count][hints->conditions[hints->count].attribute_count - 1]
            .or_next = false;
}

static void need_filter(struct hints *hints, const struct tide_traceql_node *filter)
{
    struct tide_span_condition *condition;

    if (filter->left == NULL || hints->count == CONDITIONS_MAX)
        return;
    condition = &hints->conditions[hints->count];
    condition->attributes = hints->attributes[hints->count];
    need_true(hints, filter->left);
    if (condition->service.len > 0 || condition->name.len > 0 || condition->duration_min_ns > 0 ||
        condition->is_error || condition->attribute_count > 0)
        hints->count++;
}

/* Adds what a trace needs for a query to yield spans. */
static void need_spans(struct hints *hints, const struct tide_traceql_node *node)
{
    switch (node->op) {
    case TIDE_TRACEQL_FILTER:
        need_filter(hints, node);
        break;
    case TIDE_TRACEQL_METRIC:
        need_spans(hints, node->left);
        break;
    case TIDE_TRACEQL_BOTH:
    case TIDE_TRACEQL_PIPE:
    case TIDE_TRACEQL_STRUCTURAL:
        if (node->join != TIDE_TRACEQL_UNRELATED)
            need_spans(hints, node->left);
        need_spans(hints, node->right);
        break;
    default:
        break;
    }
}

/* ---- What a query reads ---- */

static void note_field(struct hints *hints, const struct tide_traceql_field *field)
{
    hints->needs_whole_trace |= field->source >= TIDE_TRACEQL_SPAN_CHILD_COUNT &&
                                field->source <= TIDE_TRACEQL_TRACE_ROOT_SERVICE;
    if (tide_traceql_sources[field->source].column != TIDE_SPAN_COLUMN_ATTRIBUTES)
        return;
    for (size_t i = 0; i < hints->key_count; i++)
        if (tide_slice_eq(hints->keys[i], field->key))
            return;
    if (hints->key_count == KEYS_MAX)
        hints->needs_all_keys = true;
    else
        hints->keys[hints->key_count++] = field->key;
}

static void note_fields(struct hints *hints, const struct tide_traceql_node *node)
{
    if (node == NULL)
        return;
    hints->filter_count += node->op == TIDE_TRACEQL_FILTER;
    /* A stage before the filter sees the other spans. */
    hints->needs_whole_trace |=
        node->op == TIDE_TRACEQL_PIPE && node->right->op == TIDE_TRACEQL_FILTER;
    if (node->op == TIDE_TRACEQL_FIELD || node->op == TIDE_TRACEQL_TAG)
        note_field(hints, &node->field);
    for (size_t i = 0; i < node->field_count; i++)
        note_field(hints, &node->fields[i]);
    note_fields(hints, node->left);
    note_fields(hints, node->right);
}

enum tide_err tide_traceql_hints(const struct tide_traceql_node *node,
                                 struct tide_query_limits *limits, struct tide_arena *arena,
                                 struct tide_traces_hints *out, struct tide_trace_id *id)
{
    struct hints *hints = tide_arena_new_array(arena, 1, sizeof(*hints));

    if (hints == NULL)
        return TIDE_ERR_NO_MEMORY;
    hints->limits = limits;
    need_spans(hints, node);
    note_fields(hints, node);
    *out = (struct tide_traces_hints){.columns = node->columns,
                                      .conditions = hints->conditions,
                                      .condition_count = hints->count,
                                      .keys = hints->keys,
                                      .key_count = hints->key_count,
                                      .ignores_other_spans = hints->count == 1 &&
                                                             hints->filter_count == 1 &&
                                                             !hints->needs_whole_trace};
    if (!hints->needs_all_keys && (out->columns & TIDE_SPAN_COLUMN_ATTRIBUTES) != 0)
        out->columns ^= node->op == TIDE_TRACEQL_METRIC && node->function == TIDE_TRACEQL_COMPARE
                            ? TIDE_SPAN_COLUMN_CODED
                            : TIDE_SPAN_COLUMN_ATTRIBUTES | TIDE_SPAN_COLUMN_NAMED;
    *id = hints->id;
    return TIDE_OK;
}
