/* Parses whole queries, and the parts of metric queries. */
#include "tide/logql/parse.h"

#include "match/match_private.h"
#include "parser_private.h"

#include "tide/base/number.h"
#include "tide/base/units.h"

#include <math.h>

/* Limits for all regular expressions of a query. Each may take a MiB while it runs. */
#define REGEX_COUNT_MAX 250u
#define REGEX_INSTRUCTIONS_MAX 2000000u
/* Most names of a grouping or a vector matching. Engines compare such lists with each other. */
#define NAMES_MAX 1000u

static struct tide_logql_expr *parse_expr(struct tide__parser *p, int precedence_min);

/* ---- Helpers ---- */

void *tide__logql_new(struct tide__parser *p, size_t bytes)
{
    void *memory = p->err == TIDE_OK ? tide_arena_new_array(p->arena, 1, bytes) : NULL;

    if (memory == NULL)
        tide__logql_check(p, TIDE_ERR_NO_MEMORY, 0, "", NULL);
    return memory;
}

void *tide__logql_grow(struct tide__parser *p, void *array, size_t count, size_t bytes_each)
{
    void *larger;

    /* The capacity is the next power of two, so that it need not be stored. */
    if ((count & (count - 1)) != 0)
        return p->err == TIDE_OK ? array : NULL;
    larger = tide__logql_new(p, (count == 0 ? 1 : 2 * count) * bytes_each);
    if (larger != NULL && count > 0)
        memcpy(larger, array, count * bytes_each);
    return larger;
}

static void check_depth(struct tide__parser *p, size_t depth)
{
    if (depth > TIDE_LOGQL_DEPTH_MAX)
        tide__logql_fail(p, p->token.start, "the query is nested deeper than %d levels",
                         TIDE_LOGQL_DEPTH_MAX);
}

bool tide__logql_descend(struct tide__parser *p)
{
    check_depth(p, ++p->depth);
    return p->err == TIDE_OK;
}

uint32_t tide__logql_height(struct tide__parser *p, uint32_t a, uint32_t b)
{
    const uint32_t height = (a > b ? a : b) + 1;

    check_depth(p, height);
    return height;
}

void tide__logql_own_regex(struct tide__parser *p, struct tide_regex *regex)
{
    struct tide_logql_resource *resource =
        regex == NULL ? NULL : tide__logql_new(p, sizeof(*resource));

    if (resource == NULL) {
        tide_regex_free(regex);
        return;
    }
    *resource = (struct tide_logql_resource){p->resources, regex};
    p->resources = resource;
    p->regex_instructions += tide_regex_instructions(regex);
    if (++p->regex_count > REGEX_COUNT_MAX)
        tide__logql_fail(p, p->token.start, "the query has more than %u regular expressions",
                         REGEX_COUNT_MAX);
    if (p->regex_instructions > REGEX_INSTRUCTIONS_MAX)
        tide__logql_fail(p, p->token.start, "the regular expressions of the query are too large");
    if (p->limits != NULL)
        tide__logql_check(p, tide_query_check(p->limits), 0, "", NULL);
}

double tide__logql_parse_number(struct tide__parser *p, bool is_signed)
{
    const bool negative = is_signed && !tide__logql_take(p, "+") && tide__logql_take(p, "-");
    const struct tide__token token = tide__logql_expect_kind(p, TIDE__TOKEN_NUMBER);
    double number = 0;

    if (!tide_units_parse_number(token.text, &number))
        tide__logql_fail(p, token.start, "unable to parse literal as a float: %.*s",
                         TIDE_SLICE_ARGS(token.text));
    return negative ? -number : number;
}

/* Parses `(a, b)` or `()`. */
static void parse_labels(struct tide__parser *p, struct tide_slice **labels, size_t *count)
{
    tide__logql_expect(p, "(");
    if (tide__logql_take(p, ")"))
        return;
    do {
        if (*count == NAMES_MAX)
            tide__logql_fail(p, p->token.start, "a list has more than %u labels", NAMES_MAX);
        *labels = tide__logql_grow(p, *labels, *count, sizeof(**labels));
        if (*labels == NULL)
            return;
        (*labels)[(*count)++] = tide__logql_expect_kind(p, TIDE__TOKEN_IDENTIFIER).text;
    } while (tide__logql_take(p, ","));
    tide__logql_expect(p, ")");
}

static void parse_grouping(struct tide__parser *p, struct tide_logql_grouping *out)
{
    out->without = tide__logql_take(p, "without");
    out->written = out->without || tide__logql_take(p, "by");
    if (out->written)
        parse_labels(p, &out->labels, &out->label_count);
}

/* Parses an operand that must not be a log query. Returns NULL after a failure. */
static struct tide_logql_expr *parse_metric(struct tide__parser *p, struct tide_logql_expr *parent)
{
    const size_t start = p->token.start;
    struct tide_logql_expr *expr = parse_expr(p, 0);

    if (expr != NULL && expr->kind == TIDE_LOGQL_LOG)
        tide__logql_fail(
            p, start,
            "syntax error: unexpected log query, expecting a metric query such as rate(… [5m])");
    if (expr != NULL)
        parent->depth = tide__logql_height(p, expr->depth, 0);
    return p->err == TIDE_OK ? expr : NULL;
}

/* ---- Range aggregations ---- */

/* Parses a selector with its range. The pipeline stands before or behind the range. */
static void parse_log_range(struct tide__parser *p, struct tide_logql_range *out)
{
    size_t open = 0, stages_before;
    bool closed;

    while (tide__logql_take(p, "("))
        open++;
    tide__logql_parse_selector(p, &out->log);
    out->has_unwrap = tide__logql_parse_stages(p, true, &out->log);
    stages_before = out->log.stage_count;
    closed = open > 0 && tide__logql_take(p, ")");
    out->range_ns = tide__logql_expect_kind(p, TIDE__TOKEN_RANGE).ns;
    if (tide__logql_take(p, "offset"))
        out->offset_ns = tide__logql_expect_kind(p, TIDE__TOKEN_DURATION).ns;
    if (stages_before == 0) {
        const size_t start = p->token.start;

        out->has_unwrap = tide__logql_parse_stages(p, true, &out->log);
        if (p->err == TIDE_OK && closed && out->log.stage_count > 0 &&
            out->log.stages[0].kind != TIDE_LOGQL_UNWRAP)
            tide__logql_fail(p, start,
                             "syntax error: the pipeline must be inside of the parentheses");
    }
    for (open -= closed; open > 0; open--)
        tide__logql_expect(p, ")");
}

static void parse_range(struct tide__parser *p, enum tide_logql_range_op op,
                        struct tide_logql_range *out)
{
    const size_t start = tide__logql_next(p).start;
    const char *name = tide_logql_range_op_text(op);
    bool has_parameter;

    out->op = op;
    tide__logql_expect(p, "(");
    has_parameter = p->token.kind == TIDE__TOKEN_NUMBER;
    if (has_parameter) {
        out->quantile = tide__logql_parse_number(p, false);
        tide__logql_expect(p, ",");
    }
    parse_log_range(p, out);
    tide__logql_expect(p, ")");
    parse_grouping(p, &out->grouping);
    if (has_parameter != (op == TIDE_LOGQL_QUANTILE_OVER_TIME))
        tide__logql_fail(p, start, "parameter %s for operation %s",
                         has_parameter ? "not supported" : "required", name);
    if (out->grouping.written && op < TIDE_LOGQL_AVG_OVER_TIME)
        tide__logql_fail(p, start, "grouping not allowed for %s aggregation", name);
    if (out->has_unwrap ? op < TIDE_LOGQL_RATE : op >= TIDE_LOGQL_RATE_COUNTER)
        tide__logql_fail(p, start, "invalid aggregation %s %s unwrap", name,
                         out->has_unwrap ? "with" : "without");
}

/* ---- Functions of vectors ---- */

static void parse_k(struct tide__parser *p, struct tide_logql_aggregation *out)
{
    const char *name = tide_logql_vector_op_text(out->op);
    const struct tide__token k = tide__logql_next(p);

    if (k.kind != TIDE__TOKEN_NUMBER)
        tide__logql_fail(p, k.start, "parameter required for operation %s", name);
    else if (!tide_number_parse_i64(k.text, &out->k) || out->k <= 0)
        tide__logql_fail(p, k.start,
                         "invalid parameter of %s: it must be an integer greater than 0", name);
    tide__logql_expect(p, ",");
}

static void parse_aggregation(struct tide__parser *p, enum tide_logql_vector_op op,
                              struct tide_logql_expr *expr)
{
    struct tide_logql_aggregation *out = &expr->u.aggregation;
    const size_t start = tide__logql_next(p).start;

    out->op = op;
    parse_grouping(p, &out->grouping);
    tide__logql_expect(p, "(");
    if (op >= TIDE_LOGQL_TOPK)
        parse_k(p, out);
    out->expr = parse_metric(p, expr);
    tide__logql_expect(p, ")");
    if (!out->grouping.written)
        parse_grouping(p, &out->grouping);
    if (op == TIDE_LOGQL_APPROX_TOPK ? out->grouping.written
                                     : (op == TIDE_LOGQL_SORT || op == TIDE_LOGQL_SORT_DESC) &&
                                           out->grouping.label_count > 0)
        tide__logql_fail(p, start, "grouping not allowed for %s aggregation",
                         tide_logql_vector_op_text(op));
}

static void parse_label_replace(struct tide__parser *p, struct tide_logql_expr *expr)
{
    struct tide_logql_label_replace *out = &expr->u.label_replace;
    struct tide_slice *const arguments[] = {&out->destination, &out->replacement, &out->source,
                                            &out->regex};
    size_t start = 0;

    tide__logql_expect(p, "(");
    out->expr = parse_metric(p, expr);
    for (size_t i = 0; i < 4; i++) {
        tide__logql_expect(p, ",");
        start = p->token.start;
        *arguments[i] = tide__logql_expect_kind(p, TIDE__TOKEN_STRING).text;
    }
    tide__logql_check_regex(p, out->regex, start);
    tide__logql_expect(p, ")");
}

/* Parses a call of a function into `expr`. */
static void parse_call(struct tide__parser *p, struct tide_logql_expr *expr)
{
    for (int op = 0; op < TIDE_LOGQL_RANGE_OPS; op++)
        if (tide__logql_is(p, tide_logql_range_op_text((enum tide_logql_range_op)op))) {
            expr->kind = TIDE_LOGQL_RANGE;
            parse_range(p, (enum tide_logql_range_op)op, &expr->u.range);
            return;
        }
    for (int op = 0; op < TIDE_LOGQL_VECTOR_OPS; op++)
        if (tide__logql_is(p, tide_logql_vector_op_text((enum tide_logql_vector_op)op))) {
            expr->kind = TIDE_LOGQL_AGGREGATION;
            parse_aggregation(p, (enum tide_logql_vector_op)op, expr);
            return;
        }
    if (tide__logql_take(p, "label_replace")) {
        expr->kind = TIDE_LOGQL_LABEL_REPLACE;
        parse_label_replace(p, expr);
    } else if (tide__logql_take(p, "vector")) {
        expr->kind = TIDE_LOGQL_VECTOR;
        tide__logql_expect(p, "(");
        expr->u.number = tide__logql_parse_number(p, false);
        tide__logql_expect(p, ")");
    } else {
        tide__logql_unexpected(p, "a selector in braces, a function or a number");
    }
}

/* Parses what can stand beside a binary operator. Returns NULL after a failure. */
static struct tide_logql_expr *parse_operand(struct tide__parser *p)
{
    struct tide_logql_expr *expr;

    if (tide__logql_take(p, "(")) {
        expr = parse_expr(p, 0);
        tide__logql_expect(p, ")");
        return p->err == TIDE_OK ? expr : NULL;
    }
    expr = tide__logql_new(p, sizeof(*expr));
    if (expr == NULL)
        return NULL;
    expr->depth = 1;
    if (tide__logql_is(p, "{")) {
        expr->kind = TIDE_LOGQL_LOG;
        tide__logql_parse_selector(p, &expr->u.log);
        (void)tide__logql_parse_stages(p, false, &expr->u.log);
    } else if (p->token.kind == TIDE__TOKEN_NUMBER || tide__logql_is(p, "+") ||
               tide__logql_is(p, "-")) {
        expr->kind = TIDE_LOGQL_NUMBER;
        expr->u.number = tide__logql_parse_number(p, true);
    } else {
        parse_call(p, expr);
    }
    return p->err == TIDE_OK ? expr : NULL;
}

/* ---- Binary operators ---- */

int tide__logql_precedence(enum tide_binary_op op)
{
    if (tide_binary_op_is_set(op))
        return op == TIDE_OP_OR ? 1 : 2;
    if (tide_binary_op_is_comparison(op))
        return 3;
    if (op == TIDE_OP_ADD || op == TIDE_OP_SUB)
        return 4;
    return op == TIDE_OP_POW ? 6 : 5;
}

/* Returns the operator that the current token is, or TIDE_OP_COUNT. The lexer knows none of those
 * that only PromQL has. */
static enum tide_binary_op current_operator(const struct tide__parser *p)
{
    int op = 0;

    while (op < TIDE_OP_COUNT && !tide__logql_is(p, tide_binary_op_text((enum tide_binary_op)op)))
        op++;
    return (enum tide_binary_op)op;
}

static void parse_modifiers(struct tide__parser *p, struct tide_logql_binary *out)
{
    struct tide_matching *matching = &out->matching;

    out->return_bool = tide__logql_take(p, "bool");
    matching->on = tide__logql_take(p, "on");
    out->has_matching = matching->on || tide__logql_take(p, "ignoring");
    if (!out->has_matching)
        return;
    parse_labels(p, &matching->labels, &matching->label_count);
    if (tide__logql_take(p, "group_left"))
        matching->card = TIDE_CARD_MANY_TO_ONE;
    else if (tide__logql_take(p, "group_right"))
        matching->card = TIDE_CARD_ONE_TO_MANY;
    if (matching->card != TIDE_CARD_ONE_TO_ONE && tide__logql_is(p, "("))
        parse_labels(p, &matching->include, &matching->include_count);
}

static double calculate(enum tide_binary_op op, double a, double b)
{
    switch (op) {
    case TIDE_OP_ADD:
        return a + b;
    case TIDE_OP_SUB:
        return a - b;
    case TIDE_OP_MUL:
        return a * b;
    case TIDE_OP_DIV:
        return b == 0 ? (double)NAN : a / b;
    case TIDE_OP_MOD:
        return fmod(a, b);
    case TIDE_OP_POW:
        return pow(a, b);
    default:
        return tide__logql_compare(op, a, b);
    }
}

/* Parses an operator and its right side. Returns NULL after a failure. */
static struct tide_logql_expr *parse_binary(struct tide__parser *p, enum tide_binary_op op,
                                            struct tide_logql_expr *lhs)
{
    const size_t start = tide__logql_next(p).start;
    struct tide_logql_expr *expr = tide__logql_new(p, sizeof(*expr));
    struct tide_logql_expr *rhs;

    if (expr == NULL)
        return NULL;
    expr->kind = TIDE_LOGQL_BINARY;
    parse_modifiers(p, &expr->u.binary);
    rhs = parse_expr(p, tide__logql_precedence(op) + (op != TIDE_OP_POW));
    if (rhs == NULL)
        return NULL;
    if (lhs->kind == TIDE_LOGQL_LOG || rhs->kind == TIDE_LOGQL_LOG)
        tide__logql_fail(p, start,
                         "unexpected type for %s leg of binary operation (%s): a log query",
                         lhs->kind == TIDE_LOGQL_LOG ? "left" : "right", tide_binary_op_text(op));
    if (tide_binary_op_is_set(op) &&
        (lhs->kind == TIDE_LOGQL_NUMBER || rhs->kind == TIDE_LOGQL_NUMBER))
        tide__logql_fail(
            p, start, "unexpected literal for %s leg of logical/set binary operation (%s)",
            lhs->kind == TIDE_LOGQL_NUMBER ? "left" : "right", tide_binary_op_text(op));
    if (lhs->kind == TIDE_LOGQL_NUMBER && rhs->kind == TIDE_LOGQL_NUMBER) {
        lhs->u.number = calculate(op, lhs->u.number, rhs->u.number);
        expr = lhs;
    } else {
        expr->u.binary.op = op;
        expr->u.binary.lhs = lhs;
        expr->u.binary.rhs = rhs;
        expr->depth = tide__logql_height(p, lhs->depth, rhs->depth);
    }
    return p->err == TIDE_OK ? expr : NULL;
}

/* Parses by precedence climbing. Returns NULL after a failure. */
static struct tide_logql_expr *parse_expr(struct tide__parser *p, int precedence_min)
{
    struct tide_logql_expr *expr = tide__logql_descend(p) ? parse_operand(p) : NULL;

    while (expr != NULL) {
        const enum tide_binary_op op = current_operator(p);

        if (op == TIDE_OP_COUNT || tide__logql_precedence(op) < precedence_min)
            break;
        expr = parse_binary(p, op, expr);
    }
    p->depth--;
    return expr;
}

/* ---- Queries ---- */

static enum tide_err parse(struct tide__parser *p, struct tide_slice text, bool only_log,
                           struct tide_logql *out)
{
    struct tide_logql_expr *root;

    *out = (struct tide_logql){0};
    if (text.len > TIDE_LOGQL_BYTES_MAX)
        return tide_diag_err(p->diag, TIDE_ERR_INVALID,
                             "parse error: the query has %zu bytes, at most %u are accepted",
                             text.len, TIDE_LOGQL_BYTES_MAX);
    p->text = tide_arena_copy(p->arena, text);
    if (p->text.ptr == NULL)
        return TIDE_ERR_NO_MEMORY;
    (void)tide__logql_next(p);
    root = parse_expr(p, 0);
    if (p->token.kind != TIDE__TOKEN_END)
        tide__logql_unexpected(p, NULL);
    if (root != NULL && only_log && root->kind != TIDE_LOGQL_LOG)
        tide__logql_fail(p, 0, "only a log query is accepted here");
    else if (root != NULL && (p->flags & TIDE_LOGQL_NO_PIPELINE) != 0 &&
             root->u.log.stage_count > 0)
        tide__logql_fail(p, 0, "only label matchers are accepted here");
    *out =
        (struct tide_logql){p->err == TIDE_OK ? root : NULL, p->resources, p->regex_instructions};
    if (p->err != TIDE_OK)
        tide_logql_release(out);
    return p->err;
}

enum tide_err tide_logql_parse(struct tide_slice text, const struct tide_query_limits *limits,
                               struct tide_arena *arena, struct tide_logql *out,
                               struct tide_diag *diag)
{
    return parse(&(struct tide__parser){.arena = arena, .limits = limits, .diag = diag}, text,
                 false, out);
}

enum tide_err tide_logql_parse_log(struct tide_slice text, unsigned flags,
                                   const struct tide_query_limits *limits, struct tide_arena *arena,
                                   struct tide_logql *out, struct tide_diag *diag)
{
    return parse(
        &(struct tide__parser){.flags = flags, .arena = arena, .limits = limits, .diag = diag},
        text, true, out);
}

void tide_logql_release(struct tide_logql *query)
{
    for (; query->resources != NULL; query->resources = query->resources->next)
        tide_regex_free(query->resources->regex);
}
