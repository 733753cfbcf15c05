/* Finds what a query reads, and what a source may skip for it. */
#include "evaluator_private.h"

#include "tide/base/assert.h"

/* A query with more keys reads all attributes. */
#define KEYS_MAX 16u

struct hints {
    struct tide__conditions conditions;
    struct tide_slice keys[KEYS_MAX];
    size_t key_count, filter_count;
    bool needs_all_keys;
    bool needs_whole_trace; /* The value of a field depends on other spans. */
};

/* ---- The ids of traces ---- */

/* Adds an id, unless it is there already. Returns false if there is no room. */
static bool id_add(struct tide_traceql_ids *ids, struct tide_slice text)
{
    for (size_t i = 0; i < ids->count; i++)
        if (tide_slice_eq(tide_span_id_text(&ids->items[i]), text))
            return true;
    if (ids->count == TIDE_TRACEQL_IDS_MAX)
        return false;
    TIDE_ASSERT(text.len == sizeof(*ids->items));
    memcpy(&ids->items[ids->count++], text.ptr, text.len);
    return true;
}

/* Adds the ids of all traces that can satisfy a tree. Returns false, and adds none, if they are not
 * known or too many. */
static bool ids_add(struct tide_traceql_ids *ids, const struct tide_predicate *tree)
{
    const size_t before = ids->count;
    bool is_known = tree->op == TIDE_PREDICATE_OR ||
                    (tree->op == TIDE_PREDICATE_IN && tree->source == TIDE_SPAN_FIELD_TRACE_ID);

    for (size_t i = 0; tree->op == TIDE_PREDICATE_AND && i < tree->child_count; i++)
        if (ids_add(ids, tree->children[i]))
            return true;
    for (size_t i = 0; is_known && i < tree->child_count; i++)
        is_known = ids_add(ids, tree->children[i]);
    for (size_t i = 0; is_known && i < tree->text_count; i++)
        is_known = id_add(ids, tree->texts[i]);
    if (!is_known)
        ids->count = before;
    return is_known;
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
                                 struct tide_traces_hints *out, struct tide_traceql_ids *ids)
{
    struct hints *hints = tide_arena_new_array(arena, 1, sizeof(*hints));

    if (hints == NULL || !tide__traceql_conditions(node, limits, arena, &hints->conditions))
        return TIDE_ERR_NO_MEMORY;
    note_fields(hints, node);
    *out = (struct tide_traces_hints){.columns = node->columns,
                                      .conditions = hints->conditions.items,
                                      .condition_count = hints->conditions.count,
                                      .keys = hints->keys,
                                      .key_count = hints->key_count,
                                      .ignores_other_spans = hints->conditions.count == 1 &&
                                                             hints->filter_count == 1 &&
                                                             !hints->needs_whole_trace};
    if (!hints->needs_all_keys && (out->columns & TIDE_SPAN_COLUMN_ATTRIBUTES) != 0)
        out->columns ^= node->op == TIDE_TRACEQL_METRIC && node->function == TIDE_TRACEQL_COMPARE
                            ? TIDE_SPAN_COLUMN_CODED
                            : TIDE_SPAN_COLUMN_ATTRIBUTES | TIDE_SPAN_COLUMN_NAMED;
    ids->count = 0;
    ids->are_known = false;
    for (size_t i = 0; i < out->condition_count && !ids->are_known; i++)
        ids->are_known = ids_add(ids, out->conditions[i]);
    return TIDE_OK;
}
