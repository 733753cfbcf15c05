/* Writes the operators above range aggregations as PromQL. Both languages agree on them, except
 * that PromQL rejects some modifiers which LogQL ignores. */
#include "engine_private.h"

#include "range/leaf_private.h"

#include "tide/base/number.h"
#include "tide/base/text.h"

#include <inttypes.h>

struct translator {
    bool instant;
    const struct tide__leaf_sink *sink;
    struct tide_buf *out;
    struct tide_buf leaf;
    struct tide_diag *diag;
    enum tide_err err; /* The first error. */
};

static void write_expr(struct translator *t, const struct tide_logql_expr *expr);

static void write_number(struct translator *t, const char *function, double number)
{
    char text[TIDE_NUMBER_TEXT_MAX];

    tide_buf_printf(t->out, "%s(%.*s)", function, (int)tide_number_format_g(number, text), text);
}

/* Writes a keyword with its labels, except for those that `on` has already. */
static void write_names(struct translator *t, const char *keyword, const struct tide_slice *names,
                        size_t count, const struct tide_matching *on)
{
    tide_buf_printf(t->out, " %s (", keyword);
    for (size_t i = 0; i < count; i++) {
        if (on != NULL && tide_slices_contain(on->labels, on->label_count, names[i]))
            continue;
        tide_print_quoted(t->out, names[i]);
        tide_buf_byte(t->out, ',');
    }
    tide_buf_str(t->out, ") ");
}

static void write_aggregation(struct translator *t, const struct tide_logql_aggregation *agg)
{
    const struct tide_logql_grouping *grouping = &agg->grouping;
    const bool is_approximate = agg->op == TIDE_LOGQL_APPROX_TOPK;

    if (is_approximate && !t->instant && t->err == TIDE_OK)
        t->err = tide_diag_err(t->diag, TIDE_ERR_INVALID,
                               "approx_topk is only supported on instant queries");
    tide_buf_str(t->out, tide_logql_vector_op_text(is_approximate ? TIDE_LOGQL_TOPK : agg->op));
    if (grouping->written && agg->op != TIDE_LOGQL_SORT && agg->op != TIDE_LOGQL_SORT_DESC)
        write_names(t, grouping->without ? "without" : "by", grouping->labels,
                    grouping->label_count, NULL);
    tide_buf_byte(t->out, '(');
    if (agg->op >= TIDE_LOGQL_TOPK)
        tide_buf_printf(t->out, "%" PRId64 ", ", agg->k < INT32_MAX ? agg->k : INT32_MAX);
    write_expr(t, agg->expr);
    tide_buf_byte(t->out, ')');
}

static void write_binary(struct translator *t, const struct tide_logql_binary *binary)
{
    const struct tide_matching *matching = &binary->matching;

    tide_buf_byte(t->out, '(');
    write_expr(t, binary->lhs);
    tide_buf_printf(t->out, " %s ", tide_binary_op_text(binary->op));
    if (binary->return_bool && tide_binary_op_is_comparison(binary->op))
        tide_buf_str(t->out, "bool ");
    if (binary->has_matching && binary->lhs->kind != TIDE_LOGQL_NUMBER &&
        binary->rhs->kind != TIDE_LOGQL_NUMBER) {
        write_names(t, matching->on ? "on" : "ignoring", matching->labels, matching->label_count,
                    NULL);
        if (matching->card != TIDE_CARD_ONE_TO_ONE && !tide_binary_op_is_set(binary->op))
            write_names(t, matching->card == TIDE_CARD_MANY_TO_ONE ? "group_left" : "group_right",
                        matching->include, matching->include_count, matching->on ? matching : NULL);
    }
    write_expr(t, binary->rhs);
    tide_buf_byte(t->out, ')');
}

static void write_label_replace(struct translator *t, const struct tide_logql_label_replace *call)
{
    const struct tide_slice args[] = {call->destination, call->replacement, call->source,
                                      call->regex};

    tide_buf_str(t->out, "label_replace(");
    write_expr(t, call->expr);
    for (size_t i = 0; i < sizeof(args) / sizeof(args[0]); i++) {
        tide_buf_str(t->out, ", ");
        tide_print_quoted(t->out, args[i]);
    }
    tide_buf_byte(t->out, ')');
}

static void write_leaf(struct translator *t, const struct tide_logql_expr *expr)
{
    tide_buf_reset(&t->leaf);
    tide_logql_print(expr, &t->leaf);
    if (t->err == TIDE_OK)
        t->err = tide_buf_ok(&t->leaf);
    if (t->err == TIDE_OK && t->sink != NULL)
        t->err = t->sink->take(t->sink->context, expr, tide_buf_view(&t->leaf));
    tide_buf_str(t->out, "logql(");
    tide_print_quoted(t->out, tide_buf_view(&t->leaf));
    tide_buf_byte(t->out, ')');
}

static void write_expr(struct translator *t, const struct tide_logql_expr *expr)
{
    struct tide__leaf leaf;

    if (tide__leaf_of(expr, &leaf))
        write_leaf(t, expr);
    else if (expr->kind == TIDE_LOGQL_AGGREGATION)
        write_aggregation(t, &expr->u.aggregation);
    else if (expr->kind == TIDE_LOGQL_BINARY)
        write_binary(t, &expr->u.binary);
    else if (expr->kind == TIDE_LOGQL_LABEL_REPLACE)
        write_label_replace(t, &expr->u.label_replace);
    else if (expr->kind == TIDE_LOGQL_NUMBER || expr->kind == TIDE_LOGQL_VECTOR)
        write_number(t, expr->kind == TIDE_LOGQL_VECTOR ? "vector" : "", expr->u.number);
    else if (t->err == TIDE_OK)
        t->err = tide_diag_err(t->diag, TIDE_ERR_INVALID,
                               "logql() needs a metric query, such as count_over_time({…}[5m])");
}

enum tide_err tide__translate(const struct tide_logql_expr *expr, bool instant,
                              const struct tide__leaf_sink *sink, struct tide_buf *out,
                              struct tide_diag *diag)
{
    struct translator t = {.instant = instant, .sink = sink, .out = out, .diag = diag};

    write_expr(&t, expr);
    tide_buf_deinit(&t.leaf);
    return t.err == TIDE_OK ? tide_buf_ok(out) : t.err;
}
