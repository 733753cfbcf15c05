/* Finds the LogQL expressions of a rule, and the lines behind their results. */
#include "logs_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

bool tide__is_logql_call(const struct tide_expr *expr, struct tide_slice *argument)
{
    if (expr->kind != TIDE_EXPR_CALL || expr->u.call.fn != TIDE_FN_LOGQL)
        return false;
    *argument = tide_expr_unparen(expr->u.call.args[0])->u.string;
    return true;
}

void tide__logql_call_print(struct tide_slice argument, struct tide_buf *out)
{
    tide_buf_str(out, "logql(");
    tide_print_quoted(out, argument);
    tide_buf_byte(out, ')');
}

const struct tide_logql_expr *tide__logql_operand(const struct tide_logql_expr *expr, size_t i)
{
    switch (expr->kind) {
    case TIDE_LOGQL_AGGREGATION:
        return i == 0 ? expr->u.aggregation.expr : NULL;
    case TIDE_LOGQL_LABEL_REPLACE:
        return i == 0 ? expr->u.label_replace.expr : NULL;
    case TIDE_LOGQL_BINARY:
        return i == 0 ? expr->u.binary.lhs : i == 1 ? expr->u.binary.rhs : NULL;
    default:
        return NULL;
    }
}

const struct tide_logql_range *tide__logql_first_range(const struct tide_logql_expr *expr)
{
    const struct tide_logql_range *found = expr->kind == TIDE_LOGQL_RANGE ? &expr->u.range : NULL;
    const struct tide_logql_expr *operand;

    for (size_t i = 0; found == NULL && (operand = tide__logql_operand(expr, i)) != NULL; i++)
        found = tide__logql_first_range(operand);
    return found;
}

/* ---- The lines behind a series ---- */

/* Returns whether a label of the input of an aggregation is in its result. */
static bool keeps_label(const struct tide_logql_grouping *grouping, struct tide_slice name)
{
    for (size_t i = 0; i < grouping->label_count; i++)
        if (tide_slice_eq(grouping->labels[i], name))
            return !grouping->without;
    return !grouping->written || grouping->without;
}

/* Returns whether a label of the result may come unchanged from the lines of a range aggregation
 * in the expression. Others were made by label_replace(), or joined from metrics. */
static bool is_from_lines(const struct tide_logql_expr *expr, const struct tide_logql_range *range,
                          struct tide_slice name)
{
    const struct tide_logql_expr *operand;

    if (expr->kind == TIDE_LOGQL_RANGE)
        return &expr->u.range == range && keeps_label(&range->grouping, name);
    if (expr->kind == TIDE_LOGQL_LABEL_REPLACE &&
        tide_slice_eq(expr->u.label_replace.destination, name))
        return false;
    /* sort() and topk() keep all labels. */
    if (expr->kind == TIDE_LOGQL_AGGREGATION && expr->u.aggregation.op < TIDE_LOGQL_SORT &&
        !(expr->u.aggregation.grouping.written && keeps_label(&expr->u.aggregation.grouping, name)))
        return false;
    for (size_t i = 0; (operand = tide__logql_operand(expr, i)) != NULL; i++)
        if (is_from_lines(operand, range, name))
            return true;
    return false;
}

/* Appends a selector and its pipeline. A log query cannot have the stage unwrap. */
static void print_without_unwrap(struct tide_logql_log log, struct tide_buf *out)
{
    struct tide_logql_stage *stages = tide_mem_array(log.stage_count + 1, sizeof(*stages));
    size_t count = 0;

    if (stages == NULL) {
        out->failed = true;
        return;
    }
    for (size_t i = 0; i < log.stage_count; i++)
        if (log.stages[i].kind != TIDE_LOGQL_UNWRAP)
            stages[count++] = log.stages[i];
    log.stages = stages;
    log.stage_count = count;
    tide_logql_print_log(&log, out);
    tide_mem_free(stages);
}

/* Returns whether a label filter can have this name. Keywords and names with dots cannot. */
static bool is_identifier(struct tide_slice name)
{
    struct tide_arena *arena = tide_arena_new(0);
    const char *text =
        arena == NULL ? NULL : tide_arena_printf(arena, "{} | %.*s=\"\"", TIDE_SLICE_ARGS(name));
    struct tide_logql query = {.root = NULL};
    const bool is_valid = text != NULL &&
                          tide_logql_parse_log(tide_slice_str(text), TIDE_LOGQL_ANY_MATCHERS, NULL,
                                               arena, &query, NULL) == TIDE_OK &&
                          query.root->u.log.stage_count == 1 &&
                          query.root->u.log.stages->kind == TIDE_LOGQL_LABEL_FILTER &&
                          tide_slice_eq(query.root->u.log.stages->label_filter->name, name);

    tide_logql_release(&query);
    tide_arena_free(arena);
    return is_valid;
}

static void print_filter(struct tide_slice name, const char *op, struct tide_slice value,
                         struct tide_buf *out)
{
    tide_buf_printf(out, " | %.*s%s", TIDE_SLICE_ARGS(name), op);
    tide_print_quoted(out, value);
}

void tide__logql_print_source(const struct tide_logql_expr *expr, struct tide_labels series,
                              struct tide_buf *out)
{
    const struct tide_logql_range *range = tide__logql_first_range(expr);

    TIDE_ASSERT(range != NULL);
    print_without_unwrap(range->log, out);
    for (size_t i = 0; i < range->log.stage_count; i++)
        if (range->log.stages[i].kind == TIDE_LOGQL_UNWRAP) /* It skips lines without the label. */
            print_filter(range->log.stages[i].text, "!=", TIDE_SLICE(""), out);
    for (size_t i = 0; i < series.count; i++) {
        const struct tide_label label = series.pairs[i];

        if (!tide_slice_eq(label.name, TIDE_SLICE(TIDE_LABEL_METRIC)) &&
            is_from_lines(expr, range, label.name) && is_identifier(label.name))
            print_filter(label.name, "=", label.value, out);
    }
}
