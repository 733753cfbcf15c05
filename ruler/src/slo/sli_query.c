/* Analyzes and rewrites the queries of service level indicators. */
#include "labels_private.h"
#include "slo_private.h"

#include "tide/promql/parse.h"

/* Stands for the window where events are counted: no other range is written as a plain number. */
#define MINUTE "60"
/* Drops NaN, which a window without events may give and which would spoil all sums. */
#define NOT_NAN " > -Inf"

/* ---- {{.window}} ---- */

/* Appends the text with a window in place of each {{.window}}. Blanks after it keep the length, so
 * that positions are those of the text. Sets *count to the number of places. */
static enum tide_err fill_window(struct tide_slice text, const char *window, struct tide_buf *out,
                                 size_t *count, struct tide_diag *diag)
{
    *count = 0;
    for (;;) {
        const size_t start = tide_slice_find(text, TIDE_SLICE("{{"));
        const size_t len =
            start == SIZE_MAX
                ? SIZE_MAX
                : tide_slice_find((struct tide_slice){text.ptr + start, text.len - start},
                                  TIDE_SLICE("}}"));

        if (start == SIZE_MAX)
            break;
        if (len == SIZE_MAX ||
            !tide_slice_eq(tide_slice_trim((struct tide_slice){text.ptr + start + 2, len - 2}),
                           TIDE_SLICE(".window")))
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "\"{{\" is only allowed in \"{{.window}}\"");
        tide_buf_add(out, text.ptr, start);
        tide_buf_printf(out, "%-*s", (int)len + 2, window);
        text = (struct tide_slice){text.ptr + start + len + 2, text.len - start - len - 2};
        (*count)++;
    }
    tide_buf_slice(out, text);
    return tide_buf_ok(out);
}

/* Parses a query for a window. The caller releases it. */
static enum tide_err parse(struct tide_slice text, const char *window, struct tide_arena *arena,
                           struct tide_promql *out, size_t *windows, struct tide_diag *diag)
{
    struct tide_buf filled = {0};
    enum tide_err err = fill_window(text, window, &filled, windows, diag);

    *out = (struct tide_promql){.root = NULL};
    if (err == TIDE_OK)
        err = tide_promql_parse(tide_buf_view(&filled), arena, out, diag);
    tide_buf_deinit(&filled);
    if (err == TIDE_OK && out->root->type != TIDE_PROMQL_VECTOR) {
        tide_promql_release(out);
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the query does not return an instant vector");
    }
    return err;
}

/* ---- Reading ---- */

static bool has_range(const struct tide_expr *expr)
{
    const struct tide_expr *child;

    if (expr->kind == TIDE_EXPR_MATRIX || expr->kind == TIDE_EXPR_SUBQUERY)
        return true;
    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++)
        if (has_range(child))
            return true;
    return false;
}

/* Returns whether an expression selects buckets of a classic histogram by their bound. */
static bool reads_buckets(const struct tide_expr *expr)
{
    const struct tide_expr *child;

    for (size_t i = 0; expr->kind == TIDE_EXPR_SELECTOR && i < expr->u.selector.matcher_count; i++)
        if (tide_slice_eq(expr->u.selector.matchers[i].name, TIDE_SLICE("le")))
            return true;
    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++)
        if (reads_buckets(child))
            return true;
    return false;
}

/* Appends the text with a rate around each selector. */
static void add_rates(struct tide_slice text, const struct tide_promql *query, const char *by,
                      struct tide_buf *out)
{
    const bool is_selector = tide_expr_unparen(query->root)->kind == TIDE_EXPR_SELECTOR;
    size_t at = 0;

    if (is_selector)
        tide_buf_printf(out, "sum%s(", by);
    for (size_t i = 0; i < query->selector_count; i++) {
        const struct tide_promql_range pos = query->selectors[i]->pos;

        tide_buf_add(out, text.ptr + at, pos.start - at);
        tide_buf_str(out, "rate(");
        tide_buf_add(out, text.ptr + pos.start, pos.end - pos.start);
        tide_buf_str(out, "[{{.window}}])");
        at = pos.end;
    }
    tide_buf_add(out, text.ptr + at, text.len - at);
    tide_buf_str(out, is_selector ? ")" : "");
}

enum tide_err tide__sli_events(struct tide_slice text, const char *by, struct tide_arena *arena,
                               struct tide_slice *out, struct tide_diag *diag)
{
    struct tide_promql query;
    struct tide_buf made = {0};
    size_t windows;
    enum tide_err err = parse(text, "5m", arena, &query, &windows, diag);

    *out = text;
    if (err == TIDE_OK && by[0] != '\0' &&
        tide_expr_unparen(query.root)->kind != TIDE_EXPR_SELECTOR)
        err = tide_diag_err(diag, TIDE_ERR_INVALID,
                            "with `by`, each query must be a plain selector; in other queries, "
                            "write `sum by (...)`");
    if (err != TIDE_OK || windows > 0) {
        tide_promql_release(&query);
        return err;
    }
    if (has_range(query.root)) {
        tide_promql_release(&query);
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the range must be [{{.window}}]");
    }
    add_rates(text, &query, by, &made);
    tide_promql_release(&query);
    err = tide__text_keep(&made, arena, out);
    if (err == TIDE_OK) /* A selector may have had an offset. */
        err = parse(*out, "5m", arena, &query, &windows, diag);
    tide_promql_release(&query);
    return err;
}

enum tide_err tide__sli_good(struct tide_slice good, struct tide_arena *arena,
                             struct tide__sli *sli, struct tide_diag *diag)
{
    struct tide_buf errors = {0};
    struct tide_slice events;
    struct tide_promql query;
    size_t windows;
    enum tide_err err = tide__sli_events(good, "", arena, &events, diag);

    if (err == TIDE_OK)
        err = parse(events, "5m", arena, &query, &windows, diag);
    if (err != TIDE_OK)
        return err;
    /* Without a series of good events all have failed, unless that is a bucket which is missing. */
    tide_buf_printf(&errors, "(%.*s) - %s(%.*s)", TIDE_SLICE_ARGS(sli->total),
                    reads_buckets(query.root) ? "" : "fill_right(0) ", TIDE_SLICE_ARGS(events));
    tide_promql_release(&query);
    return tide__text_keep(&errors, arena, &sli->errors);
}

/* Returns the division that an expression is, or NULL. Sets *is_good if it is subtracted from 1. */
static const struct tide_binary *division_of(const struct tide_expr *expr, bool *is_good)
{
    const struct tide_binary *binary = &expr->u.binary;

    *is_good = expr->kind == TIDE_EXPR_BINARY && binary->op == TIDE_OP_SUB &&
               binary->lhs->kind == TIDE_EXPR_NUMBER && binary->lhs->u.number == 1;
    if (*is_good) {
        expr = tide_expr_unparen(binary->rhs);
        binary = &expr->u.binary;
    }
    /* Clauses like `on` would be lost. */
    return expr->kind == TIDE_EXPR_BINARY && binary->op == TIDE_OP_DIV && binary->has_matching &&
                   !binary->matching.on && binary->matching.label_count == 0 &&
                   binary->matching.card == TIDE_CARD_ONE_TO_ONE &&
                   !binary->matching.has_fill_left && !binary->matching.has_fill_right
               ? binary
               : NULL;
}

static struct tide_slice text_of(struct tide_slice text, const struct tide_expr *expr)
{
    return (struct tide_slice){text.ptr + expr->pos.start, expr->pos.end - expr->pos.start};
}

enum tide_err tide__sli_ratio(struct tide_slice text, struct tide_arena *arena,
                              struct tide__sli *out, struct tide_diag *diag)
{
    const struct tide_binary *division;
    struct tide_promql query;
    size_t windows;
    bool is_good;
    enum tide_err err = parse(text, "5m", arena, &query, &windows, diag);

    if (err != TIDE_OK)
        return err;
    *out = (struct tide__sli){.errors = text};
    division = division_of(tide_expr_unparen(query.root), &is_good);
    if (windows == 0)
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "the query has no {{.window}}");
    if (err == TIDE_OK && division != NULL) {
        out->total = text_of(text, division->rhs);
        out->errors = text_of(text, division->lhs);
        if (is_good)
            err = tide__sli_good(out->errors, arena, out, diag);
    }
    tide_promql_release(&query);
    return err;
}

/* ---- Additive queries ---- */

/* What an expression says about the events in its window. */
enum unit {
    NOT_ADDITIVE,
    ZERO, /* It is always 0, which fits both units. */
    EVENTS,
    EVENTS_PER_SECOND
};

/* Returns whether a range or the range of a subquery is the placeholder for the minute that is
 * counted. */
static bool is_minute(const struct tide_duration *range)
{
    return range->op == TIDE_DURATION_NUMBER && !range->is_duration && range->seconds == 60;
}

static bool is_number(const struct tide_expr *expr)
{
    return tide_expr_unparen(expr)->kind == TIDE_EXPR_NUMBER;
}

static bool is_zero(const struct tide_expr *expr)
{
    return is_number(expr) && tide_expr_unparen(expr)->u.number == 0;
}

static enum unit common_unit(enum unit a, enum unit b)
{
    return a == ZERO ? b : b == ZERO || a == b ? a : NOT_ADDITIVE;
}

/* Returns the unit of an expression, and adds the windows that it has counted to *windows. */
static enum unit unit_of(const struct tide_expr *expr, size_t *windows);

/* Returns whether the argument of a function is the window, and counts it then. */
static bool is_window(const struct tide_expr *expr, bool may_be_subquery, size_t *windows)
{
    bool is = false;

    if (expr->kind == TIDE_EXPR_MATRIX) {
        const struct tide_selector *selector = &expr->u.matrix.selector->u.selector;

        is = is_minute(expr->u.matrix.range) && selector->shift.at == TIDE_AT_NONE &&
             !selector->smoothed;
    } else if (expr->kind == TIDE_EXPR_SUBQUERY && may_be_subquery) {
        is = is_minute(expr->u.subquery.range) && expr->u.subquery.shift.at == TIDE_AT_NONE;
    }
    *windows += is;
    return is;
}

static enum unit unit_of_call(const struct tide_call *call, size_t *windows)
{
    switch (tide_fn_properties(call->fn)->events) {
    case TIDE_EVENTS_RATE:
        return is_window(call->args[0], false, windows) ? EVENTS_PER_SECOND : NOT_ADDITIVE;
    case TIDE_EVENTS_INCREASE:
        return is_window(call->args[0], false, windows) ? EVENTS : NOT_ADDITIVE;
    case TIDE_EVENTS_TOTAL:
        return is_window(call->args[0], true, windows) ? EVENTS : NOT_ADDITIVE;
    case TIDE_EVENTS_INPUT:
        return unit_of(call->args[0], windows);
    case TIDE_EVENTS_NONE:
        break;
    }
    return call->fn == TIDE_FN_VECTOR && is_zero(call->args[0]) ? ZERO : NOT_ADDITIVE;
}

/* Returns whether a sum or a difference has a result in each minute in which it has events. It has
 * none while one side lacks a series, although the whole window may have both. */
static bool has_both_sides(const struct tide_binary *binary)
{
    const struct tide_matching *m = &binary->matching;

    if (!binary->has_matching || m->card != TIDE_CARD_ONE_TO_ONE ||
        (m->has_fill_left && m->fill_left != 0) || (m->has_fill_right && m->fill_right != 0))
        return false;
    if (binary->op == TIDE_OP_SUB) /* The right side is a part of the left one. */
        return m->has_fill_right || reads_buckets(binary->rhs);
    return m->has_fill_left && m->has_fill_right;
}

static enum unit unit_of_binary(const struct tide_binary *binary, size_t *windows)
{
    const enum unit lhs = unit_of(binary->lhs, windows), rhs = unit_of(binary->rhs, windows);

    switch (binary->op) {
    case TIDE_OP_ADD:
    case TIDE_OP_SUB:
        return has_both_sides(binary) ? common_unit(lhs, rhs) : NOT_ADDITIVE;
    case TIDE_OP_MUL:
        return is_number(binary->lhs) ? rhs : is_number(binary->rhs) ? lhs : NOT_ADDITIVE;
    case TIDE_OP_DIV:
        return is_number(binary->rhs) ? lhs : NOT_ADDITIVE;
    case TIDE_OP_GT: /* It only drops minutes without events. */
        return is_zero(binary->rhs) && !binary->return_bool ? lhs : NOT_ADDITIVE;
    case TIDE_OP_OR:
        return rhs == ZERO ? lhs : NOT_ADDITIVE;
    default:
        return NOT_ADDITIVE;
    }
}

static enum unit unit_of(const struct tide_expr *expr, size_t *windows)
{
    expr = tide_expr_unparen(expr);
    if (expr->kind == TIDE_EXPR_CALL)
        return unit_of_call(&expr->u.call, windows);
    if (expr->kind == TIDE_EXPR_BINARY)
        return unit_of_binary(&expr->u.binary, windows);
    if (expr->kind == TIDE_EXPR_AGGREGATE && expr->u.aggregation.op == TIDE_AGG_SUM)
        return unit_of(expr->u.aggregation.expr, windows);
    return NOT_ADDITIVE;
}

/* Returns whether errors without a result are unknown, and not 0: the buckets of a histogram exist
 * from its first event on, and a difference also has no result if all events have failed. */
static bool must_have_result(const struct tide_expr *expr)
{
    expr = tide_expr_unparen(expr);
    return reads_buckets(expr) ||
           (expr->kind == TIDE_EXPR_BINARY && expr->u.binary.op == TIDE_OP_SUB &&
            !(expr->u.binary.has_matching && expr->u.binary.matching.has_fill_right));
}

static enum tide_err analyze_query(struct tide_slice text, struct tide_arena *arena,
                                   enum unit *unit, bool *needs_result, struct tide_diag *diag)
{
    struct tide_promql query;
    size_t windows, counted = 0;
    const enum tide_err err = parse(text, MINUTE, arena, &query, &windows, diag);

    if (err != TIDE_OK)
        return err;
    *unit = unit_of(query.root, &counted);
    if (counted != windows) /* The others are offsets, or within subqueries. */
        *unit = NOT_ADDITIVE;
    *needs_result = must_have_result(query.root);
    tide_promql_release(&query);
    return TIDE_OK;
}

enum tide_err tide__sli_analyze(struct tide__sli *sli, struct tide_arena *arena,
                                struct tide_diag *diag)
{
    enum unit errors = NOT_ADDITIVE, total = NOT_ADDITIVE;
    bool ignored;
    enum tide_err err = analyze_query(sli->errors, arena, &errors, &sli->needs_errors, diag);

    if (err == TIDE_OK && sli->total.len > 0)
        err = analyze_query(sli->total, arena, &total, &ignored, diag);
    if (sli->bucket.len >
        0) /* Its queries are made to be additive, whichever side of `or` counts. */
        errors = total = EVENTS_PER_SECOND;
    sli->is_total_additive = total != NOT_ADDITIVE;
    sli->is_additive = sli->is_total_additive && common_unit(errors, total) != NOT_ADDITIVE;
    return err;
}

/* ---- Printing ---- */

/* Returns whether a range is the minute that is counted, and has it printed as 1m then. */
static bool take_minute(struct tide_duration *range)
{
    const bool is = is_minute(range);

    range->is_duration |= is;
    return is;
}

/* Makes functions of counters use the last sample before the minute, so that the increases of all
 * minutes together are that of the counter. Returns whether one of them is a rate. */
static bool count_exactly(struct tide_expr *expr)
{
    struct tide_expr *child;
    bool is_rate = false;

    if (expr->kind == TIDE_EXPR_SUBQUERY)
        (void)take_minute(expr->u.subquery.range);
    if (expr->kind == TIDE_EXPR_CALL && expr->u.call.arg_count == 1 &&
        expr->u.call.args[0]->kind == TIDE_EXPR_MATRIX) {
        const struct tide_matrix *matrix = &expr->u.call.args[0]->u.matrix;
        const enum tide_fn_events events = tide_call_properties(expr)->events;
        const bool is_counted = take_minute(matrix->range);

        is_rate = is_counted && events == TIDE_EVENTS_RATE;
        matrix->selector->u.selector.anchored |=
            is_counted && (events == TIDE_EVENTS_RATE || events == TIDE_EVENTS_INCREASE);
    }
    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++)
        is_rate |= count_exactly(child);
    return is_rate;
}

/* Appends an expression, with parentheses unless it binds tighter than any operator. */
static void print_operand(const struct tide_expr *expr, struct tide_buf *out)
{
    const bool is_open = expr->kind == TIDE_EXPR_BINARY || expr->kind == TIDE_EXPR_UNARY;

    tide_buf_str(out, is_open ? "(" : "");
    tide_promql_print(expr, out);
    tide_buf_str(out, is_open ? ")" : "");
}

static enum tide_err print_query(const struct tide__sli *sli, struct tide_slice text,
                                 const char *window, const char *after, struct tide_arena *arena,
                                 struct tide_buf *out)
{
    struct tide_promql query;
    struct tide_buf printed = {0};
    size_t windows;
    enum tide_err err = parse(text, window, arena, &query, &windows, NULL);

    if (err != TIDE_OK)
        return err;
    if (strcmp(window, MINUTE) == 0 && count_exactly(query.root))
        tide_buf_str(out, "60 * "); /* Events, not events per second. */
    /* The buckets of a latency exist from the first event on. */
    print_operand(query.root, sli->bucket.len > 0 ? out : &printed);
    err = tide_buf_ok(&printed);
    if (err == TIDE_OK && printed.len > 0)
        err = tide__sli_count_new_series(tide_buf_view(&printed), arena, out);
    tide_buf_str(out, after);
    tide_buf_deinit(&printed);
    tide_promql_release(&query);
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}

enum tide_err tide__sli_print_ratio(const struct tide__sli *sli, const char *window,
                                    struct tide_arena *arena, struct tide_buf *out)
{
    enum tide_err err = print_query(sli, sli->errors, window, "", arena, out);

    if (err == TIDE_OK && sli->total.len > 0) {
        tide_buf_printf(out, " %s (", tide__sli_division(sli));
        err = print_query(sli, sli->total, window, " > 0)", arena, out);
    }
    tide_buf_str(out, NOT_NAN);
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}

enum tide_err tide__sli_print_minute(const struct tide__sli *sli, struct tide_slice query,
                                     struct tide_arena *arena, struct tide_buf *out)
{
    return print_query(sli, query, MINUTE, NOT_NAN, arena, out);
}
