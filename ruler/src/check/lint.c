/* Finds rules that cannot do what they are meant to do, by querying the stored data. A rule that
 * has a result now is right. For others, lint looks for the smallest part of the expression that
 * has none. */
#include "config_snapshot_private.h"
#include "logs/logs_private.h"

#include "tide/base/number.h"
#include "tide/promql/parse.h"

#include <math.h>
#include <stdarg.h>
#include <stdio.h>

/* A metric without samples for this long counts as missing. */
#define RECENT "1d"

struct lint {
    const struct tide_lint_source *store;
    const struct tide__rule_set *set;
    const struct tide__group *group;
    size_t rule_index;
    struct tide_arena *arena; /* Memory for one rule. */
    struct tide_buf expr;     /* The text of the next query. */
    struct tide_buf *report;
    size_t group_start; /* Where the report of this group begins. */
    uint64_t faults;
    enum tide_err err; /* The first failure; no query is sent after it. */
    struct tide_diag *diag;
};

/* ---- Reports ---- */

enum severity {
    NOTE, /* It may be as it should be. */
    FAULT /* The rule cannot work. */
};

TIDE_PRINTF(3, 4)
static void add_line(struct lint *l, enum severity severity, const char *format, ...)
{
    const struct tide__rule *rule = &l->group->rules[l->rule_index];
    struct tide_slice said = tide_buf_view(l->report);
    char why[500], text[512];
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(why, sizeof(why), format, arguments);
    va_end(arguments);
    (void)snprintf(text, sizeof(text), " %s\n", why);
    said = (struct tide_slice){said.ptr + l->group_start, said.len - l->group_start};
    if (tide_slice_find(said, tide_slice_str(text)) != SIZE_MAX)
        return; /* Rules of a group often have the same selectors. */
    tide_buf_printf(l->report, "%.*s: group \"%.*s\", rule %zu, \"%.*s\":%s%s",
                    TIDE_SLICE_ARGS(l->group->file), TIDE_SLICE_ARGS(l->group->name),
                    l->rule_index + 1, TIDE_SLICE_ARGS(rule->name),
                    severity == FAULT ? "" : " note:", text);
    l->faults += severity == FAULT;
}

/* ---- Queries ---- */

/* Sends the query in l->expr, and empties it. An error of the query itself is TIDE_ERR_EXECUTION.
 */
static enum tide_err ask(struct lint *l, struct tide_lint_result *out, struct tide_diag *why)
{
    enum tide_err err = l->err != TIDE_OK ? l->err : tide_buf_ok(&l->expr);

    *out = (struct tide_lint_result){.count = 0};
    if (err == TIDE_OK)
        err = l->store->query(l->store->context, tide__read_tenants(l->group),
                              tide_buf_view(&l->expr), l->arena, out, why);
    tide_buf_reset(&l->expr);
    if (err != TIDE_OK && err != TIDE_ERR_EXECUTION && l->err == TIDE_OK) {
        l->err = err;
        *l->diag = *why;
    }
    return err;
}

/* Returns whether the vector in l->expr has series. After an error the response is yes, so that
 * nothing is reported. */
static bool has_any(struct lint *l)
{
    struct tide_buf inner = l->expr;
    struct tide_lint_result result;
    struct tide_diag why = {{0}};
    enum tide_err err;

    l->expr = (struct tide_buf){0};
    tide_buf_str(&l->expr, "count(");
    tide_buf_slice(&l->expr, tide_buf_view(&inner));
    tide_buf_str(&l->expr, ")");
    tide_buf_deinit(&inner);
    err = ask(l, &result, &why);
    return err != TIDE_OK || result.count > 0;
}

static bool has_result(struct lint *l, const struct tide_expr *expr)
{
    tide_promql_print(expr, &l->expr);
    return has_any(l);
}

/* ---- Selectors ---- */

/* Writes a selector for the metric with one more matcher, which may be NULL. */
static void select_metric(struct lint *l, const struct tide_selector *selector,
                          const struct tide_matcher *matcher)
{
    tide_buf_byte(&l->expr, '{');
    tide_promql_print_matcher(&selector->matchers[selector->matcher_count - 1], &l->expr);
    if (matcher != NULL) {
        tide_buf_byte(&l->expr, ',');
        tide_promql_print_matcher(matcher, &l->expr);
    }
    tide_buf_byte(&l->expr, '}');
}

/* Returns whether a rule of the set makes the metric: it may begin to do so only now. */
static bool is_made(const struct lint *l, struct tide_slice name)
{
    if (tide_slice_eq(name, TIDE_SLICE("ALERTS")) ||
        tide_slice_eq(name, TIDE_SLICE("ALERTS_FOR_STATE")))
        return true;
    for (size_t g = 0; g < l->set->group_count; g++)
        for (size_t i = 0; i < l->set->groups[g]->rule_count; i++)
            if (tide_slice_eq(l->set->groups[g]->rules[i].name, name) &&
                !l->set->groups[g]->rules[i].alerts)
                return true;
    return false;
}

/* Bounds of buckets and quantiles do not come and go like other values. */
static bool is_bound(const struct tide_matcher *matcher)
{
    return tide_slice_eq(matcher->name, TIDE_SLICE("le")) ||
           tide_slice_eq(matcher->name, TIDE_SLICE("quantile"));
}

/* Reports a matcher that no series of the metric satisfies. Returns false if there are some. */
static bool explain_matcher(struct lint *l, const struct tide_selector *selector,
                            const struct tide_matcher *matcher)
{
    struct tide_buf text = {0};

    if (tide_matcher_matches_empty(matcher))
        return false;
    select_metric(l, selector, matcher);
    if (has_any(l))
        return false;
    tide_buf_byte(&l->expr, '{');
    tide_promql_print_matcher(&selector->matchers[selector->matcher_count - 1], &l->expr);
    tide_buf_printf(&l->expr, ",\"%.*s\"!=\"\"}", TIDE_SLICE_ARGS(matcher->name));
    tide_promql_print_matcher(matcher, &text);
    if (!has_any(l))
        add_line(l, FAULT, "%.*s has no label \"%.*s\"", TIDE_SLICE_ARGS(selector->name),
                 TIDE_SLICE_ARGS(matcher->name));
    else if (is_bound(matcher))
        add_line(l, FAULT, "%.*s has no series with %.*s", TIDE_SLICE_ARGS(selector->name),
                 TIDE_SLICE_ARGS(tide_buf_view(&text)));
    else
        add_line(l, NOTE, "%.*s has no series with %.*s now", TIDE_SLICE_ARGS(selector->name),
                 TIDE_SLICE_ARGS(tide_buf_view(&text)));
    tide_buf_deinit(&text);
    return true;
}

/* Returns whether a selector has series. If not, reports why. */
static bool explain_selector(struct lint *l, const struct tide_expr *expr)
{
    const struct tide_selector *selector = &expr->u.selector;
    const struct tide_slice name = selector->name;
    struct tide_expr bare = *expr;
    struct tide_buf text = {0};

    bare.u.selector.anchored = bare.u.selector.smoothed = false; /* Only ranges may have these. */
    if (has_result(l, &bare))
        return true;
    if (name.len > 0 && is_made(l, name))
        return false;
    if (name.len > 0) {
        select_metric(l, selector, NULL);
        if (!has_any(l)) {
            tide_buf_str(&l->expr, "last_over_time(");
            select_metric(l, selector, NULL);
            tide_buf_str(&l->expr, "[" RECENT "])");
            if (has_any(l))
                add_line(l, NOTE, "%.*s has no samples now", TIDE_SLICE_ARGS(name));
            else
                add_line(l, FAULT, "there is no metric %.*s", TIDE_SLICE_ARGS(name));
            return false;
        }
        for (size_t i = 0; i + 1 < selector->matcher_count; i++)
            if (explain_matcher(l, selector, &selector->matchers[i]))
                return false;
    }
    tide_promql_print(expr, &text);
    add_line(l, NOTE, "no series matches %.*s now", TIDE_SLICE_ARGS(tide_buf_view(&text)));
    tide_buf_deinit(&text);
    return false;
}

/* ---- Logs ---- */

/* Returns whether the streams of a printed selector have lines in a range before now. */
static bool has_lines(struct lint *l, struct tide_slice selector, const char *range)
{
    struct tide_buf text = {0};

    tide_buf_printf(&text, "sum(count_over_time(%.*s[%s]))", TIDE_SLICE_ARGS(selector), range);
    tide__logql_call_print(tide_buf_view(&text), &l->expr);
    l->expr.failed = l->expr.failed || text.failed;
    tide_buf_deinit(&text);
    return has_any(l);
}

/* Reports the stream selectors of an expression that match nothing. */
static void check_streams(struct lint *l, const struct tide_logql_expr *expr)
{
    const struct tide_logql_expr *operand;
    struct tide_buf text = {0};

    for (size_t i = 0; (operand = tide__logql_operand(expr, i)) != NULL; i++)
        check_streams(l, operand);
    if (expr->kind != TIDE_LOGQL_RANGE || expr->u.range.op == TIDE_LOGQL_ABSENT_OVER_TIME)
        return;
    tide_logql_print_log(&(struct tide_logql_log){.matchers = expr->u.range.log.matchers,
                                                  .matcher_count = expr->u.range.log.matcher_count},
                         &text);
    /* The short range usually suffices, and is much cheaper. Unlike a metric, a stream may have a
     * line only when something is wrong. */
    if (!has_lines(l, tide_buf_view(&text), "5m") && !has_lines(l, tide_buf_view(&text), RECENT))
        add_line(l, NOTE, "no stream matches %.*s in the last " RECENT,
                 TIDE_SLICE_ARGS(tide_buf_view(&text)));
    tide_buf_deinit(&text);
}

/* Parses a LogQL expression of a valid rule, so only memory can be missing. */
static bool parse_logql(struct lint *l, struct tide_slice text, struct tide_logql *out)
{
    const enum tide_err err = tide_logql_parse(text, NULL, l->arena, out, l->diag);

    l->err = l->err == TIDE_OK ? err : l->err;
    return err == TIDE_OK;
}

/* Returns whether a call of logql() has a result. It is usual that no line passes its filters. */
static bool explain_logql(struct lint *l, const struct tide_expr *call, struct tide_slice text)
{
    struct tide_logql query;

    if (has_result(l, call))
        return true;
    if (parse_logql(l, text, &query))
        check_streams(l, query.root);
    tide_logql_release(&query);
    return false;
}

/* Returns whether the outermost operator of an expression is a comparison with `bool`. */
static bool returns_bool(struct lint *l, const struct tide_expr *root)
{
    struct tide_slice text;
    struct tide_logql query;
    bool is_bool;

    if (!tide__is_logql_call(root, &text))
        return root->kind == TIDE_EXPR_BINARY && root->u.binary.return_bool;
    is_bool = parse_logql(l, text, &query) && query.root->kind == TIDE_LOGQL_BINARY &&
              query.root->u.binary.return_bool &&
              tide_binary_op_is_comparison(query.root->u.binary.op);
    tide_logql_release(&query);
    return is_bool;
}

/* ---- Expressions ---- */

static bool explain(struct lint *l, const struct tide_expr *expr);

/* Explains a part that may be missing. What it reports counts only if the whole has no result. */
static bool explain_optional(struct lint *l, const struct tide_expr *expr, bool is_optional)
{
    const size_t len = l->report->len;
    const uint64_t faults = l->faults;
    const bool has = explain(l, expr);

    if (!has && is_optional) {
        l->report->len = len;
        l->faults = faults;
    }
    return has;
}

/* Returns the first selector of buckets in an expression, or NULL. */
static const struct tide_expr *find_buckets(const struct tide_expr *expr)
{
    const struct tide_expr *child, *found = NULL;

    if (expr->kind == TIDE_EXPR_SELECTOR)
        return tide_slice_ends(expr->u.selector.name, TIDE_SLICE("_bucket")) ? expr : NULL;
    for (size_t i = 0; found == NULL && (child = tide_expr_child(expr, i)) != NULL; i++)
        found = find_buckets(child);
    return found;
}

/* A quantile of classic buckets is at most the highest finite bound, so a higher limit is never
 * exceeded. */
static void check_quantile(struct lint *l, const struct tide_binary *binary)
{
    const struct tide_expr *quantile = tide_expr_unparen(binary->lhs);
    const struct tide_expr *limit = tide_expr_unparen(binary->rhs), *buckets;
    struct tide_lint_result result;
    struct tide_diag why = {{0}};
    double highest = -INFINITY;

    if ((binary->op != TIDE_OP_GT && binary->op != TIDE_OP_GE) || limit->kind != TIDE_EXPR_NUMBER ||
        quantile->kind != TIDE_EXPR_CALL || quantile->u.call.fn != TIDE_FN_HISTOGRAM_QUANTILE ||
        (buckets = find_buckets(quantile)) == NULL)
        return;
    tide_buf_str(&l->expr, "count by (le) (");
    tide_promql_print(buckets, &l->expr);
    tide_buf_byte(&l->expr, ')');
    if (ask(l, &result, &why) != TIDE_OK)
        return;
    for (size_t i = 0; i < result.count; i++) {
        double bound;

        if (tide_number_parse(result.values[i], &bound) && isfinite(bound) && bound > highest)
            highest = bound;
    }
    if (isfinite(highest) &&
        (binary->op == TIDE_OP_GT ? highest <= limit->u.number : highest < limit->u.number))
        add_line(
            l, FAULT,
            "the quantile is never %s %g, because the highest bound of the buckets of %.*s is %g",
            binary->op == TIDE_OP_GT ? "above" : "as high as", limit->u.number,
            TIDE_SLICE_ARGS(buckets->u.selector.name), highest);
}

static bool explain_binary(struct lint *l, const struct tide_expr *expr)
{
    const struct tide_binary *binary = &expr->u.binary;
    const struct tide_matching *matching = &binary->matching;
    const bool is_or = binary->op == TIDE_OP_OR;
    const bool fills_left = binary->has_matching && matching->has_fill_left;
    const bool fills_right = binary->has_matching && matching->has_fill_right;
    const size_t len = l->report->len;
    const uint64_t faults = l->faults;
    bool left, right;

    if (binary->op == TIDE_OP_UNLESS)
        return explain(l, binary->lhs);
    left = explain_optional(l, binary->lhs, fills_left);
    right = explain_optional(l, binary->rhs, fills_right || (is_or && left));
    if (is_or && right && !left) {
        l->report->len = len;
        l->faults = faults;
    }
    if (is_or)
        return left || right;
    if (!left || !right)
        return (left && fills_right) || (right && fills_left);
    if (binary->has_matching && !has_result(l, expr)) {
        add_line(l, FAULT,
                 "no series on the left of \"%s\" has the same labels as one on the right",
                 tide_binary_op_text(binary->op));
        return false;
    }
    check_quantile(l, binary);
    return true;
}

static bool explain_call(struct lint *l, const struct tide_expr *expr)
{
    const struct tide_call *call = &expr->u.call;
    struct tide_buf text = {0};
    struct tide_slice logql;
    bool has_range = false;

    if (tide__is_logql_call(expr, &logql))
        return explain_logql(l, expr, logql);
    if (tide_call_properties(expr)->series == TIDE_SERIES_ABSENT ||
        tide_call_properties(expr)->series == TIDE_SERIES_ONE)
        return true;
    for (size_t i = 0; i < call->arg_count; i++) {
        if (!explain(l, call->args[i]))
            return false;
        has_range = has_range || call->args[i]->type == TIDE_PROMQL_MATRIX;
    }
    if (expr->type != TIDE_PROMQL_VECTOR || has_result(l, expr))
        return true;
    tide_promql_print(expr, &text);
    add_line(l, FAULT, "%.*s has no result, although there are series%s",
             TIDE_SLICE_ARGS(tide_buf_view(&text)),
             has_range ? "; is the range shorter than two scrapes?" : "");
    tide_buf_deinit(&text);
    return false;
}

/* Returns whether an expression, whose comparisons do not filter, has a result. If not, reports
 * why. */
static bool explain(struct lint *l, const struct tide_expr *expr)
{
    switch (expr->kind) {
    case TIDE_EXPR_SELECTOR:
        return explain_selector(l, expr);
    case TIDE_EXPR_MATRIX:
    case TIDE_EXPR_SUBQUERY:
    case TIDE_EXPR_UNARY:
    case TIDE_EXPR_PAREN:
        return explain(l, tide_expr_child(expr, 0));
    case TIDE_EXPR_AGGREGATE:
        return explain(l, expr->u.aggregation.expr);
    case TIDE_EXPR_CALL:
        return explain_call(l, expr);
    case TIDE_EXPR_BINARY:
        return explain_binary(l, expr);
    default:
        return true;
    }
}

/* Makes comparisons return 0 or 1, so that only missing series make a result empty. */
static void stop_filters(struct tide_expr *expr)
{
    struct tide_expr *child;

    if (expr->kind == TIDE_EXPR_BINARY && tide_binary_op_is_comparison(expr->u.binary.op))
        expr->u.binary.return_bool = true;
    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++)
        stop_filters(child);
}

/* ---- Rules ---- */

static void check_texts(struct lint *l, const struct tide__rule *rule, const struct tide_expr *root)
{
    for (size_t i = 0; rule->alerts && rule->for_ms > 0 && i < rule->label_count; i++)
        if (rule->labels[i].t != NULL &&
            (tide_slice_find(rule->labels[i].text, TIDE_SLICE("$value")) != SIZE_MAX ||
             tide_slice_find(rule->labels[i].text, TIDE_SLICE(".Value")) != SIZE_MAX))
            add_line(
                l, FAULT,
                "the label \"%.*s\" depends on the value, so each change creates a new alert and "
                "restarts `for`; use an annotation",
                TIDE_SLICE_ARGS(rule->labels[i].name));
    if (rule->alerts && returns_bool(l, root))
        add_line(l, FAULT,
                 "the alert always fires, because `bool` returns 0 where the comparison is false");
}

static void check_rule(struct lint *l, const struct tide__rule *rule)
{
    struct tide_promql query;
    struct tide_lint_result result;
    struct tide_diag why = {{0}};
    enum tide_err err = tide_promql_parse(rule->expr, l->arena, &query, l->diag);

    if (err != TIDE_OK) {
        l->err = err;
        return;
    }
    check_texts(l, rule, tide_expr_unparen(query.root));
    /* Without its bucket, an expression may have a result that is wrong. */
    for (size_t i = 0; i < query.selector_count; i++)
        for (size_t m = 0; m + 1 < query.selectors[i]->u.selector.matcher_count; m++)
            if (is_bound(&query.selectors[i]->u.selector.matchers[m]))
                (void)explain(l, query.selectors[i]);
    if (query.root->type == TIDE_PROMQL_VECTOR) {
        tide_buf_printf(&l->expr, "count(%.*s)", TIDE_SLICE_ARGS(rule->expr));
        err = ask(l, &result, &why);
        if (err == TIDE_ERR_EXECUTION) {
            add_line(l, FAULT, "the query fails: %s", why.text);
        } else if (err == TIDE_OK && result.count == 0) {
            stop_filters(query.root);
            (void)explain(l, query.root);
        }
    }
    tide_promql_release(&query);
}

enum tide_err tide_ruler_lint(const struct tide_ruler_settings *settings,
                              const struct tide_lint_source *store, struct tide_buf *report,
                              uint64_t *faults, struct tide_diag *diag)
{
    struct tide__rule_set set = {.files = NULL};
    struct lint l = {.store = store, .set = &set, .report = report, .diag = diag};

    l.err = tide__rules_load(settings, &set, diag);
    for (size_t g = 0; l.err == TIDE_OK && g < set.group_count; g++) {
        l.group = set.groups[g];
        l.group_start = report->len;
        for (l.rule_index = 0; l.err == TIDE_OK && l.rule_index < l.group->rule_count;
             l.rule_index++) {
            l.arena = tide_arena_new(0);
            if (l.arena == NULL)
                l.err = TIDE_ERR_NO_MEMORY;
            else
                check_rule(&l, &l.group->rules[l.rule_index]);
            tide_arena_free(l.arena);
        }
    }
    *faults = l.faults;
    tide_buf_deinit(&l.expr);
    tide__rule_set_deinit(&set);
    return l.err == TIDE_OK ? tide_buf_ok(report) : l.err;
}
