/* Derives conditions that every matching trace satisfies. Leaving one out is always correct. */
#include "tide/traceql/ast.h"

/* A source checks each of them for each part that it may skip. */
#define CONDITIONS_MAX 8u
#define ATTRIBUTES_MAX 8u

struct hints {
    struct tide_span_condition conditions[CONDITIONS_MAX];
    struct tide_attribute attributes[CONDITIONS_MAX][ATTRIBUTES_MAX];
    size_t count;
    struct tide_trace_id id;
};

/* The span has an attribute. `equal` is the value that it must have, or nil. */
static void need_attribute(struct hints *hints, const struct tide_traceql_field *field,
                           struct tide_traceql_value equal)
{
    struct tide_span_condition *condition = &hints->conditions[hints->count];
    struct tide_attribute attribute = {.key = field->key};

    if (tide_traceql_is_service(field) && equal.type == TIDE_TRACEQL_STRING)
        condition->service = equal.bytes;
    /* A resource without this attribute has a name all the same. */
    if (tide_slice_eq(field->key, TIDE_SLICE("service.name")) ||
        condition->attribute_count == ATTRIBUTES_MAX)
        return;
    if (equal.type == TIDE_TRACEQL_STRING)
        attribute.value =
            (struct tide_attribute_value){TIDE_ATTRIBUTE_STRING, .bytes = equal.bytes};
    hints->attributes[hints->count][condition->attribute_count++] = attribute;
}

/* Adds `operand op other`. */
static void need_operand(struct hints *hints, const struct tide_traceql_node *operand,
                         const struct tide_traceql_node *other, bool is_equal, bool is_at_least)
{
    const struct tide_traceql_value nil = {0};
    const struct tide_traceql_value value = other->op == TIDE_TRACEQL_LITERAL ? other->value : nil;
    const bool is_string = is_equal && value.type == TIDE_TRACEQL_STRING;
    const enum tide_traceql_source source = operand->field.source;
    struct tide_span_condition *condition = &hints->conditions[hints->count];
    struct tide_trace_id id;

    if (operand->op != TIDE_TRACEQL_FIELD)
        return;
    if (tide_traceql_is_attribute(source))
        need_attribute(hints, &operand->field, is_equal ? value : nil);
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
}

/* Adds what a span needs for an expression to be true. */
static void need_true(struct hints *hints, const struct tide_traceql_node *node)
{
    const enum tide_traceql_op op = node->op;

    if (op == TIDE_TRACEQL_AND) {
        need_true(hints, node->left);
        need_true(hints, node->right);
    } else if (op == TIDE_TRACEQL_TAG) {
        need_attribute(hints, &node->field, node->value);
    } else if (op == TIDE_TRACEQL_FIELD || op == TIDE_TRACEQL_EXISTS) {
        need_operand(hints, op == TIDE_TRACEQL_FIELD ? node : node->left, node, false, false);
    } else if (op >= TIDE_TRACEQL_EQ && op <= TIDE_TRACEQL_NOT_MATCH) {
        need_operand(hints, node->left, node->right, op == TIDE_TRACEQL_EQ,
                     op == TIDE_TRACEQL_GT || op == TIDE_TRACEQL_GE);
        need_operand(hints, node->right, node->left, op == TIDE_TRACEQL_EQ,
                     op == TIDE_TRACEQL_LT || op == TIDE_TRACEQL_LE);
    }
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

enum tide_err tide_traceql_hints(const struct tide_traceql_node *node, struct tide_arena *arena,
                                 struct tide_traces_hints *out, struct tide_trace_id *id)
{
    struct hints *hints = tide_arena_new_array(arena, 1, sizeof(*hints));

    if (hints == NULL)
        return TIDE_ERR_NO_MEMORY;
    need_spans(hints, node);
    *out = (struct tide_traces_hints){node->columns, hints->conditions, hints->count};
    *id = hints->id;
    return TIDE_OK;
}
