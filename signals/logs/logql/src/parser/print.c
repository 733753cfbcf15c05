/* Prints syntax trees, with the fewest parentheses that keep their shape. */
#include "parser_private.h"

#include "tide/base/number.h"
#include "tide/base/text.h"
#include "tide/base/unicode.h"

#include <inttypes.h>
#include <math.h>

/* tide_logql_format() splits what is longer than this. */
#define LINE_BYTES_MAX 100
/* The indentation of something that is printed on one line. */
#define ONE_LINE SIZE_MAX
/* Deeper levels are not indented further, or the spaces could be a hundred times the query. */
#define INDENT_MAX 12u

const char *tide_logql_range_op_text(enum tide_logql_range_op op)
{
    static const char *const names[TIDE_LOGQL_RANGE_OPS] = {
        "count_over_time",    "bytes_over_time", "bytes_rate",       "rate",
        "absent_over_time",   "rate_counter",    "sum_over_time",    "avg_over_time",
        "min_over_time",      "max_over_time",   "stdvar_over_time", "stddev_over_time",
        "quantile_over_time", "first_over_time", "last_over_time"};

    return names[op];
}

const char *tide_logql_vector_op_text(enum tide_logql_vector_op op)
{
    static const char *const names[TIDE_LOGQL_VECTOR_OPS] = {
        "sum",    "avg",  "count",     "min",  "max",     "stddev",
        "stdvar", "sort", "sort_desc", "topk", "bottomk", "approx_topk"};

    return names[op];
}

/* ---- Literals ---- */

static void print_string(struct tide_slice text, struct tide_buf *out)
{
    tide_unicode_quote(text, false, out);
}

static void print_ip(struct tide_slice text, struct tide_buf *out)
{
    tide_buf_str(out, "ip(");
    print_string(text, out);
    tide_buf_byte(out, ')');
}

/* LogQL has no words for NaN and infinity, but the parser's arithmetic can produce them. */
static void print_number(double v, struct tide_buf *out)
{
    if (isfinite(v))
        tide_buf_number(out, v, tide_number_format_api);
    else
        tide_buf_str(out, isnan(v) ? "(0 / 0)" : v > 0 ? "(2 ^ 1024)" : "(-2 ^ 1025)");
}

/* Only Go's units can be negative or shorter than a millisecond. */
static void print_duration(int64_t ns, struct tide_buf *out)
{
    char text[64];

    if (ns % 1000000 != 0)
        tide_buf_printf(out, "%" PRId64 "ns", ns);
    else if (ns >= 0)
        tide_buf_add(out, text, tide_duration_format(ns / 1000000, text));
    else if (ns % 1000000000 != 0)
        tide_buf_printf(out, "%" PRId64 "ms", ns / 1000000);
    else
        tide_buf_printf(out, "%" PRId64 "s", ns / 1000000000);
}

static void print_labels(const char *word, const struct tide_slice *labels, size_t count,
                         struct tide_buf *out)
{
    tide_buf_printf(out, " %s (", word);
    for (size_t i = 0; i < count; i++) {
        tide_buf_str(out, i > 0 ? ", " : "");
        tide_buf_slice(out, labels[i]);
    }
    tide_buf_byte(out, ')');
}

static void print_grouping(const struct tide_logql_grouping *grouping, struct tide_buf *out)
{
    if (grouping->written)
        print_labels(grouping->without ? "without" : "by", grouping->labels, grouping->label_count,
                     out);
}

/* Begins a new line, or appends `instead` if everything is on one line. */
static void line_break(size_t indent, const char *instead, struct tide_buf *out)
{
    if (indent == ONE_LINE)
        tide_buf_str(out, instead);
    else
        tide_buf_printf(out, "\n%*s", (int)(2 * indent), "");
}

static size_t deeper(size_t indent)
{
    return indent >= INDENT_MAX ? indent : indent + 1;
}

/* ---- Log queries ---- */

static void print_matcher(const struct tide_matcher *matcher, struct tide_buf *out)
{
    tide_buf_slice(out, matcher->name);
    tide_buf_str(out, tide__logql_match_ops[matcher->op]);
    print_string(matcher->value, out);
}

static void print_filter(const struct tide_logql_filter *filter, bool in_parentheses,
                         struct tide_buf *out)
{
    const bool is_and = filter->kind == TIDE_LOGQL_FILTER_AND;

    tide_buf_str(out, in_parentheses ? "(" : "");
    if (is_and || filter->kind == TIDE_LOGQL_FILTER_OR) {
        print_filter(filter->lhs, is_and && filter->lhs->kind == TIDE_LOGQL_FILTER_OR, out);
        tide_buf_str(out, is_and ? " and " : " or ");
        print_filter(filter->rhs,
                     filter->rhs->kind == TIDE_LOGQL_FILTER_OR || filter->rhs->kind == filter->kind,
                     out);
    } else if (filter->kind == TIDE_LOGQL_FILTER_STRING) {
        print_matcher(filter->matcher, out);
    } else if (filter->kind == TIDE_LOGQL_FILTER_IP) {
        tide_buf_printf(out, "%.*s%s", TIDE_SLICE_ARGS(filter->name),
                        filter->op == TIDE_OP_EQ ? "=" : "!=");
        print_ip(filter->text, out);
    } else {
        tide_buf_printf(out, "%.*s %s ", TIDE_SLICE_ARGS(filter->name),
                        tide_binary_op_text(filter->op));
        if (filter->kind == TIDE_LOGQL_FILTER_NUMBER)
            print_number(filter->value, out);
        else
            tide_buf_slice(out, filter->text);
    }
    tide_buf_str(out, in_parentheses ? ")" : "");
}

static void print_line_filter(const struct tide_logql_line_filter *filter, struct tide_buf *out)
{
    tide_buf_str(out, tide__logql_line_ops[filter->op][filter->negated]);
    for (size_t i = 0; i < filter->term_count; i++) {
        tide_buf_str(out, i > 0 ? " or " : " ");
        (filter->terms[i].is_ip ? print_ip : print_string)(filter->terms[i].text, out);
    }
}

static void print_param(const struct tide_logql_param *param, enum tide_logql_stage_kind kind,
                        struct tide_buf *out)
{
    if (param->matcher != NULL) {
        print_matcher(param->matcher, out);
        return;
    }
    tide_buf_slice(out, param->name);
    if (param->template != NULL ||
        (param->path != NULL && !tide_slice_eq(param->name, param->value))) {
        tide_buf_byte(out, '=');
        print_string(param->value, out);
    } else if (kind == TIDE_LOGQL_LABEL_FORMAT) {
        tide_buf_printf(out, "=%.*s", TIDE_SLICE_ARGS(param->value));
    }
}

static void print_stage(const struct tide_logql_stage *stage, struct tide_buf *out)
{
    if (stage->kind == TIDE_LOGQL_LINE_FILTER) {
        print_line_filter(&stage->line_filter, out);
        return;
    }
    tide_buf_str(out, "| ");
    if (stage->kind == TIDE_LOGQL_LABEL_FILTER) {
        print_filter(stage->label_filter, false, out);
        return;
    }
    tide_buf_str(out, tide__logql_stage_names[stage->kind]);
    tide_buf_str(out, stage->strict ? " --strict" : "");
    tide_buf_str(out, stage->keep_empty ? " --keep-empty" : "");
    for (size_t i = 0; i < stage->param_count; i++) {
        tide_buf_str(out, i > 0 ? ", " : " ");
        print_param(&stage->params[i], stage->kind, out);
    }
    if (stage->regex != NULL || stage->pattern != NULL || stage->template != NULL) {
        tide_buf_byte(out, ' ');
        print_string(stage->text, out);
    } else if (stage->conversion != TIDE_LOGQL_AS_NUMBER) {
        tide_buf_printf(out, " %s(%.*s)", tide__logql_conversions[stage->conversion],
                        TIDE_SLICE_ARGS(stage->text));
    } else if (stage->kind == TIDE_LOGQL_UNWRAP) {
        tide_buf_printf(out, " %.*s", TIDE_SLICE_ARGS(stage->text));
    }
}

static void print_log(const struct tide_logql_log *log, size_t indent, struct tide_buf *out)
{
    tide_buf_byte(out, '{');
    for (size_t i = 0; i < log->matcher_count; i++) {
        tide_buf_str(out, i > 0 ? ", " : "");
        print_matcher(&log->matchers[i], out);
    }
    tide_buf_byte(out, '}');
    for (size_t i = 0; i < log->stage_count; i++) {
        line_break(deeper(indent), " ", out);
        print_stage(&log->stages[i], out);
    }
}

/* ---- Metric queries ---- */

static void print_expr(const struct tide_logql_expr *expr, size_t indent, struct tide_buf *out);

static void print_range(const struct tide_logql_range *range, size_t indent, struct tide_buf *out)
{
    tide_buf_printf(out, "%s(", tide_logql_range_op_text(range->op));
    line_break(deeper(indent), "", out);
    if (range->op == TIDE_LOGQL_QUANTILE_OVER_TIME) {
        print_number(range->quantile, out);
        tide_buf_byte(out, ',');
        line_break(deeper(indent), " ", out);
    }
    print_log(&range->log, deeper(indent), out);
    tide_buf_str(out, range->log.stage_count > 0 ? " [" : "[");
    print_duration(range->range_ns, out);
    tide_buf_byte(out, ']');
    if (range->offset_ns != 0) {
        tide_buf_str(out, " offset ");
        print_duration(range->offset_ns, out);
    }
    line_break(indent, "", out);
    tide_buf_byte(out, ')');
    print_grouping(&range->grouping, out);
}

static void print_aggregation(const struct tide_logql_aggregation *aggregation, size_t indent,
                              struct tide_buf *out)
{
    tide_buf_str(out, tide_logql_vector_op_text(aggregation->op));
    print_grouping(&aggregation->grouping, out);
    tide_buf_str(out, aggregation->grouping.written ? " (" : "(");
    line_break(deeper(indent), "", out);
    if (aggregation->op >= TIDE_LOGQL_TOPK) {
        tide_buf_printf(out, "%" PRId64 ",", aggregation->k);
        line_break(deeper(indent), " ", out);
    }
    print_expr(aggregation->expr, deeper(indent), out);
    line_break(indent, "", out);
    tide_buf_byte(out, ')');
}

static void print_label_replace(const struct tide_logql_label_replace *call, size_t indent,
                                struct tide_buf *out)
{
    const struct tide_slice arguments[] = {call->destination, call->replacement, call->source,
                                           call->regex};

    tide_buf_str(out, "label_replace(");
    line_break(deeper(indent), "", out);
    print_expr(call->expr, deeper(indent), out);
    for (size_t i = 0; i < 4; i++) {
        tide_buf_byte(out, ',');
        line_break(deeper(indent), " ", out);
        print_string(arguments[i], out);
    }
    line_break(indent, "", out);
    tide_buf_byte(out, ')');
}

/* Prints one side of an operator. It needs parentheses if its own precedence is below the given. */
static void print_side(const struct tide_logql_expr *side, int precedence_min, size_t indent,
                       struct tide_buf *out)
{
    const bool in_parentheses = side->kind == TIDE_LOGQL_BINARY &&
                                tide__logql_precedence(side->u.binary.op) < precedence_min;

    tide_buf_str(out, in_parentheses ? "(" : "");
    print_expr(side, in_parentheses ? deeper(indent) : indent, out);
    tide_buf_str(out, in_parentheses ? ")" : "");
}

static void print_binary(const struct tide_logql_binary *binary, size_t indent,
                         struct tide_buf *out)
{
    const struct tide_matching *matching = &binary->matching;
    const int precedence = tide__logql_precedence(binary->op);

    print_side(binary->lhs, precedence + (binary->op == TIDE_OP_POW), indent, out);
    line_break(indent, " ", out);
    tide_buf_str(out, tide_binary_op_text(binary->op));
    tide_buf_str(out, binary->return_bool ? " bool" : "");
    if (binary->has_matching)
        print_labels(matching->on ? "on" : "ignoring", matching->labels, matching->label_count,
                     out);
    if (matching->card != TIDE_CARD_ONE_TO_ONE)
        print_labels(matching->card == TIDE_CARD_MANY_TO_ONE ? "group_left" : "group_right",
                     matching->include, matching->include_count, out);
    line_break(indent, " ", out);
    print_side(binary->rhs, precedence + (binary->op != TIDE_OP_POW), indent, out);
}

static void print_node(const struct tide_logql_expr *expr, size_t indent, struct tide_buf *out)
{
    switch (expr->kind) {
    case TIDE_LOGQL_LOG:
        print_log(&expr->u.log, indent, out);
        break;
    case TIDE_LOGQL_RANGE:
        print_range(&expr->u.range, indent, out);
        break;
    case TIDE_LOGQL_AGGREGATION:
        print_aggregation(&expr->u.aggregation, indent, out);
        break;
    case TIDE_LOGQL_BINARY:
        print_binary(&expr->u.binary, indent, out);
        break;
    case TIDE_LOGQL_LABEL_REPLACE:
        print_label_replace(&expr->u.label_replace, indent, out);
        break;
    case TIDE_LOGQL_NUMBER:
        print_number(expr->u.number, out);
        break;
    case TIDE_LOGQL_VECTOR:
        tide_buf_str(out, "vector(");
        print_number(expr->u.number, out);
        tide_buf_byte(out, ')');
        break;
    }
}

static void print_expr(const struct tide_logql_expr *expr, size_t indent, struct tide_buf *out)
{
    const size_t start = out->len;

    /* A tree that is this high cannot fit. Not to try keeps the time from growing quadratically. */
    if (indent == ONE_LINE || expr->depth < LINE_BYTES_MAX / 4) {
        print_node(expr, ONE_LINE, out);
        if (indent == ONE_LINE || out->len - start <= LINE_BYTES_MAX)
            return;
        out->len = start;
    }
    print_node(expr, indent, out);
}

void tide_logql_print(const struct tide_logql_expr *expr, struct tide_buf *out)
{
    print_expr(expr, ONE_LINE, out);
}

void tide_logql_print_log(const struct tide_logql_log *log, struct tide_buf *out)
{
    print_log(log, ONE_LINE, out);
}

void tide_logql_format(const struct tide_logql_expr *expr, struct tide_buf *out)
{
    print_expr(expr, 0, out);
}
