/* Parses what is outside of braces. Span sets, aggregates, numbers and series share operators and
 * parentheses, so one grammar reads all of them, and each operator checks what its operands are. */
#include "tide/traceql/parse.h"

#include "parser_private.h"

#include <ctype.h>

#define FIELDS_MAX 64u /* Limits the fields of a select() or a grouping. */
#define QUANTILES_MAX 16u
#define COMPARE_VALUES 10
#define COMPARE_VALUES_MAX 1000

/* A parsed expression. */
struct term {
    const struct tide_traceql_node *node;
    size_t start;
    bool is_stage; /* It can be an operand only in parentheses. */
};

static struct term parse_pipeline(struct tide__parser *p);
static struct term parse_operators(struct tide__parser *p, enum tide__level level);

static bool is_sets(struct term term)
{
    return term.node->op >= TIDE_TRACEQL_FILTER && !tide_traceql_is_series(term.node);
}

static bool is_number(struct term term)
{
    return term.node->op == TIDE_TRACEQL_LITERAL;
}

static bool is_aggregate(struct term term)
{
    return term.node->op == TIDE_TRACEQL_AGGREGATE;
}

static void need_sets(struct tide__parser *p, struct term term)
{
    if (is_aggregate(term))
        tide__traceql_fail(
            p, term.start,
            "an aggregate must be compared with a number, as in count() > 1; using it "
            "outside of its pipeline is not supported");
    else if (!is_sets(term))
        tide__traceql_fail(p, term.start, "expected span sets, not %s",
                           is_number(term) ? "a number" : "series");
}

static void need_series(struct tide__parser *p, size_t at, const struct tide_traceql_node *node)
{
    if (!tide_traceql_is_series(node))
        tide__traceql_fail(p, at, "this needs series, as in {} | rate()");
    else if (node->function == TIDE_TRACEQL_COMPARE)
        tide__traceql_fail(p, at, "nothing can be applied to the result of compare()");
}

/* ---- Arguments ---- */

static bool has_field(const struct tide_traceql_node *node)
{
    return node != NULL &&
           (node->op == TIDE_TRACEQL_FIELD || has_field(node->left) || has_field(node->right));
}

/* Parses the argument of by() or of an aggregate. */
static const struct tide_traceql_node *parse_argument(struct tide__parser *p, bool is_numeric)
{
    const size_t at = p->token.start;
    const struct tide_traceql_node *node = tide__traceql_value(p, TIDE__LEVEL_LOGIC);

    if (is_numeric && node->type != TIDE_TRACEQL_ANY && !tide_traceql_is_numeric(node->type))
        tide__traceql_fail(p, at, "the argument must be a number");
    if (!has_field(node))
        tide__traceql_fail(p, at, "the argument must use an attribute or an intrinsic");
    return node;
}

/* Parses `(a, b)`. */
static void parse_fields(struct tide__parser *p, struct tide_traceql_node *node)
{
    struct tide_traceql_field *fields = tide_arena_new_array(p->arena, FIELDS_MAX, sizeof(*fields));

    if (fields == NULL) {
        tide__traceql_stop(p, TIDE_ERR_NO_MEMORY);
        return;
    }
    node->fields = fields;
    tide__traceql_expect(p, "(");
    do {
        if (p->token.kind != TIDE__TOKEN_FIELD)
            tide__traceql_unexpected(p, "an attribute or an intrinsic");
        else if (node->field_count == FIELDS_MAX)
            tide__traceql_fail(p, p->token.start, "a list has more than %u fields", FIELDS_MAX);
        else
            fields[node->field_count++] = p->token.field;
        tide__traceql_next(p);
    } while (tide__traceql_take(p, ","));
    tide__traceql_expect(p, ")");
}

static int64_t parse_integer(struct tide__parser *p, int64_t min, int64_t max)
{
    const struct tide_traceql_value value = p->token.value;

    if (value.type != TIDE_TRACEQL_INT)
        tide__traceql_unexpected(p, "an integer that is not negative");
    else if (value.integer < min || value.integer > max)
        tide__traceql_fail(p, p->token.start, "the number must be at %s %lld",
                           value.integer < min ? "least" : "most",
                           (long long)(value.integer < min ? min : max));
    tide__traceql_next(p);
    return value.integer;
}

static void parse_quantiles(struct tide__parser *p, struct tide_traceql_node *node)
{
    double *quantiles = tide_arena_new_array(p->arena, QUANTILES_MAX, sizeof(*quantiles));

    if (quantiles == NULL) {
        tide__traceql_stop(p, TIDE_ERR_NO_MEMORY);
        return;
    }
    node->quantiles = quantiles;
    tide__traceql_expect(p, ",");
    do {
        const double quantile = tide_traceql_value_sample(p->token.value);
        size_t at = 0;

        while (at < node->quantile_count && quantiles[at] != quantile)
            at++;
        if (!(quantile >= 0 && quantile <= 1) || p->token.value.type == TIDE_TRACEQL_DURATION)
            tide__traceql_unexpected(p, "a quantile from 0 to 1");
        else if (at == QUANTILES_MAX)
            tide__traceql_fail(p, p->token.start, "there are more than %u quantiles",
                               QUANTILES_MAX);
        else if (at == node->quantile_count)
            quantiles[node->quantile_count++] = quantile;
        tide__traceql_next(p);
    } while (tide__traceql_take(p, ","));
}

static void parse_compare(struct tide__parser *p, struct tide_traceql_node *node)
{
    node->right = tide__traceql_filter(p);
    node->count =
        tide__traceql_take(p, ",") ? parse_integer(p, 1, COMPARE_VALUES_MAX) : COMPARE_VALUES;
    if (!tide__traceql_take(p, ","))
        return;
    node->start_ns = parse_integer(p, 0, INT64_MAX);
    tide__traceql_expect(p, ",");
    node->end_ns = parse_integer(p, node->start_ns, INT64_MAX);
}

/* ---- Operands ---- */

/* Parses by(), select(), coalesce() or an aggregate. */
static const struct tide_traceql_node *parse_call(struct tide__parser *p)
{
    static const char *const aggregates[] = {"count", "min", "max", "sum", "avg"};
    const size_t start = p->token.start;
    struct tide_traceql_node node = {.op = TIDE_TRACEQL_AGGREGATE};

    if (tide__traceql_take(p, "select")) {
        node.op = TIDE_TRACEQL_SELECT;
        parse_fields(p, &node);
        return tide__traceql_node(p, &node);
    }
    if (tide__traceql_take(p, "by")) {
        node.op = TIDE_TRACEQL_BY;
    } else if (tide__traceql_take(p, "coalesce")) {
        node.op = TIDE_TRACEQL_COALESCE;
    } else {
        while (node.function <= TIDE_TRACEQL_AVG &&
               !tide__traceql_take(p, aggregates[node.function]))
            node.function++;
        if (node.function > TIDE_TRACEQL_AVG)
            tide__traceql_unexpected(p, "{, (, a number or a function");
    }
    tide__traceql_expect(p, "(");
    if (node.op == TIDE_TRACEQL_BY || node.function != TIDE_TRACEQL_COUNT)
        node.left = parse_argument(p, node.op == TIDE_TRACEQL_AGGREGATE);
    tide__traceql_expect(p, ")");
    node.text = (struct tide_slice){p->text.ptr + start, p->previous_end - start};
    return tide__traceql_node(p, &node);
}

static const struct tide_traceql_node *number(struct tide__parser *p,
                                              struct tide_traceql_value value)
{
    return tide__traceql_node(p, &(struct tide_traceql_node){.op = TIDE_TRACEQL_LITERAL,
                                                             .type = value.type,
                                                             .value = value});
}

static struct term parse_operand(struct tide__parser *p)
{
    struct term term = {.start = p->token.start};

    if (tide__traceql_is(p, "{")) {
        term.node = tide__traceql_filter(p);
    } else if (tide__traceql_take(p, "(")) {
        term.node = parse_pipeline(p).node;
        tide__traceql_expect(p, ")");
    } else if (tide__traceql_take(p, "-")) {
        const struct term operand = parse_operators(p, TIDE__LEVEL_POWER);

        if (!is_number(operand))
            tide__traceql_fail(p, term.start, "a sign is supported only for numbers");
        term.node = number(p, tide_traceql_negate(operand.node->value));
    } else if (tide_traceql_is_numeric(p->token.value.type)) {
        term.node = number(p, p->token.value);
        tide__traceql_next(p);
    } else {
        term.node = parse_call(p);
        term.is_stage = true;
    }
    return term;
}

/* ---- Operators ---- */

/* Reads the next token into *node, and returns its level, if it is a structural operator. */
static enum tide__level structural_operator(const struct tide__parser *p,
                                            struct tide_traceql_node *node)
{
    static const char *const texts[][TIDE_TRACEQL_SIBLING + 1] = {
        [TIDE_TRACEQL_RELATED] = {">", "<", ">>", "<<", "~"},
        [TIDE_TRACEQL_UNRELATED] = {"!>", "!<", "!>>", "!<<", "!~"},
        [TIDE_TRACEQL_UNION] = {"&>", "&<", "&>>", "&<<", "&~"}};

    for (enum tide_traceql_join join = 0; join <= TIDE_TRACEQL_UNION; join++)
        for (enum tide_traceql_relation relation = 0; relation <= TIDE_TRACEQL_SIBLING; relation++)
            if (tide__traceql_is(p, texts[join][relation])) {
                *node = (struct tide_traceql_node){
                    .op = TIDE_TRACEQL_STRUCTURAL, .relation = relation, .join = join};
                return TIDE__LEVEL_COMPARISON;
            }
    return TIDE__LEVEL_NONE;
}

/* Turns `left op right` into an operation on span sets. */
static void join_sets(struct tide__parser *p, size_t at, struct tide_traceql_node *node,
                      struct term left, struct term right)
{
    need_sets(p, left);
    need_sets(p, right);
    if (left.is_stage || right.is_stage)
        tide__traceql_fail(p, at, "a stage of a pipeline needs parentheses to be an operand");
    if (node->op == TIDE_TRACEQL_AND || node->op == TIDE_TRACEQL_OR)
        node->op = node->op == TIDE_TRACEQL_AND ? TIDE_TRACEQL_BOTH : TIDE_TRACEQL_EITHER;
    else if (node->op != TIDE_TRACEQL_STRUCTURAL)
        tide__traceql_fail(p, at, "this operator cannot be applied to span sets");
}

static void compare_aggregate(struct tide__parser *p, size_t at, struct tide_traceql_node *node,
                              struct term left, struct term right)
{
    if (!tide_traceql_is_comparison(node->op))
        tide__traceql_fail(p, at, "calculating with aggregates is not supported: compare them");
    else if (!is_aggregate(left) || !is_number(right))
        tide__traceql_fail(
            p, at, "only the comparison of an aggregate, on the left, with a number is supported");
    *node = (struct tide_traceql_node){.op = TIDE_TRACEQL_AGGREGATE_FILTER,
                                       .inner = node->op,
                                       .left = left.node,
                                       .value = right.node->value};
}

static void calculate(struct tide__parser *p, size_t at, struct tide_traceql_node *node,
                      struct term left, struct term right)
{
    const enum tide_traceql_op op = node->op;

    if (tide_traceql_is_comparison(op)) {
        need_series(p, at, left.node);
        if (!is_number(right))
            tide__traceql_fail(p, at, "series can be compared only with a number");
    } else if (op < TIDE_TRACEQL_ADD || op > TIDE_TRACEQL_DIVIDE) {
        tide__traceql_fail(p, at, "only +, -, * and / are supported for series and numbers");
    } else if (left.node->type == TIDE_TRACEQL_DURATION ||
               right.node->type == TIDE_TRACEQL_DURATION) {
        tide__traceql_fail(p, at, "calculating with durations is supported only in braces");
    }
    if (is_number(left) && is_number(right)) {
        const struct tide_traceql_value value =
            tide_traceql_apply(op, left.node->value, right.node->value);

        if (value.type == TIDE_TRACEQL_NIL)
            tide__traceql_fail(p, at, "division by zero");
        *node = (struct tide_traceql_node){
            .op = TIDE_TRACEQL_LITERAL, .type = value.type, .value = value};
        return;
    }
    if (!is_number(left))
        need_series(p, at, left.node);
    if (!is_number(right))
        need_series(p, at, right.node);
    node->inner = op;
    node->op = TIDE_TRACEQL_SERIES_OPERATION;
}

/* Parses the operators from a level on that follow an operand. */
static struct term parse_right(struct tide__parser *p, struct term left, enum tide__level level)
{
    for (;;) {
        const size_t at = p->token.start;
        struct tide_traceql_node node = {0};
        enum tide__level own = is_sets(left) ? structural_operator(p, &node) : TIDE__LEVEL_NONE;
        struct term right;

        if (own == TIDE__LEVEL_NONE)
            own = tide__traceql_operator(p, &node.op);
        if (own < level)
            return left;
        tide__traceql_next(p);
        right = parse_operators(p, own + 1);
        node.left = left.node;
        node.right = right.node;
        if (is_sets(left) || is_sets(right))
            join_sets(p, at, &node, left, right);
        else if (is_aggregate(left) || is_aggregate(right))
            compare_aggregate(p, at, &node, left, right);
        else
            calculate(p, at, &node, left, right);
        left.node = tide__traceql_node(p, &node);
        left.is_stage = node.op == TIDE_TRACEQL_AGGREGATE_FILTER;
    }
}

static struct term parse_operators(struct tide__parser *p, enum tide__level level)
{
    struct term term;

    tide__traceql_descend(p);
    term = parse_right(p, parse_operand(p), level);
    p->depth--;
    return term;
}

/* ---- Pipelines ---- */

/* Parses a function over time, or returns NULL if none follows. */
static const struct tide_traceql_node *parse_metric(struct tide__parser *p, struct term spans)
{
    const size_t at = p->token.start;
    struct tide_traceql_node node = {.op = TIDE_TRACEQL_METRIC, .left = spans.node};
    const struct tide_traceql_node *metric;

    while (!tide__traceql_take(p, tide_traceql_metric_names[node.function]))
        if (++node.function == TIDE_TRACEQL_FUNCTIONS)
            return NULL;
    need_sets(p, spans);
    tide__traceql_expect(p, "(");
    if (node.function == TIDE_TRACEQL_COMPARE) {
        parse_compare(p, &node);
    } else if (node.function != TIDE_TRACEQL_COUNT && node.function != TIDE_TRACEQL_RATE) {
        node.right = parse_argument(p, true);
        if (node.right->op != TIDE_TRACEQL_FIELD)
            tide__traceql_fail(p, at,
                               "only an attribute or an intrinsic is supported as the argument");
    }
    if (node.function == TIDE_TRACEQL_QUANTILE)
        parse_quantiles(p, &node);
    tide__traceql_expect(p, ")");
    if (node.function != TIDE_TRACEQL_COMPARE && tide__traceql_take(p, "by"))
        parse_fields(p, &node);
    metric = tide__traceql_node(p, &node);
    if (p->query.metric_count == TIDE_TRACEQL_METRICS_MAX)
        tide__traceql_fail(p, at, "the query has more than %u functions over time",
                           TIDE_TRACEQL_METRICS_MAX);
    else
        p->query.metrics[p->query.metric_count++] = metric;
    return metric;
}

/* Parses topk() or bottomk(), or returns NULL if neither follows. */
static const struct tide_traceql_node *parse_rank(struct tide__parser *p, struct term series)
{
    const size_t at = p->token.start;
    struct tide_traceql_node node = {.op = TIDE_TRACEQL_TOPK, .left = series.node};

    if (tide__traceql_take(p, "bottomk"))
        node.op = TIDE_TRACEQL_BOTTOMK;
    else if (!tide__traceql_take(p, "topk"))
        return NULL;
    need_series(p, at, series.node);
    tide__traceql_expect(p, "(");
    node.count = parse_integer(p, 1, INT64_MAX);
    tide__traceql_expect(p, ")");
    return tide__traceql_node(p, &node);
}

static const struct tide_traceql_node *pipe_of(struct tide__parser *p, struct term left,
                                               struct term right)
{
    need_sets(p, left);
    need_sets(p, right);
    return tide__traceql_node(p, &(struct tide_traceql_node){.op = TIDE_TRACEQL_PIPE,
                                                             .left = left.node,
                                                             .right = right.node});
}

static struct term parse_pipeline(struct tide__parser *p)
{
    struct term term = parse_operators(p, TIDE__LEVEL_LOGIC);

    if (term.node->op == TIDE_TRACEQL_COALESCE)
        tide__traceql_fail(p, term.start, "a pipeline cannot begin with coalesce()");
    while (tide__traceql_take(p, "|")) {
        const struct tide_traceql_node *series = parse_metric(p, term);
        enum tide_traceql_op op;
        enum tide__level level;

        if (series == NULL)
            series = parse_rank(p, term);
        if (series == NULL) {
            term.node = pipe_of(p, term, parse_operators(p, TIDE__LEVEL_LOGIC));
            continue;
        }
        term.node = series;
        level = tide__traceql_operator(p, &op);
        if (level > TIDE__LEVEL_COMPARISON)
            tide__traceql_fail(p, p->token.start, "a pipeline needs parentheses to be an operand");
        term = parse_right(p, term, TIDE__LEVEL_COMPARISON);
    }
    return term;
}

/* Parses `(a = 1, b = true)`. Most hints allow shortcuts, which need not be taken. */
static void parse_hints(struct tide__parser *p)
{
    tide__traceql_expect(p, "(");
    do {
        const bool is_exemplars = tide__traceql_is(p, "exemplars");
        const bool is_extrapolate = tide__traceql_is(p, "extrapolate");
        struct tide_traceql_value value;

        if (p->token.kind != TIDE__TOKEN_WORD || !isalpha(p->token.text.ptr[0]))
            tide__traceql_unexpected(p, "the name of a hint");
        tide__traceql_next(p);
        tide__traceql_expect(p, "=");
        value = p->token.value;
        if (p->token.kind != TIDE__TOKEN_LITERAL)
            tide__traceql_unexpected(p, "a value");
        else if (is_exemplars && (value.type == TIDE_TRACEQL_INT ||
                                  (value.type == TIDE_TRACEQL_BOOL && value.integer == 0)))
            p->query.exemplars_max = value.integer;
        else if (is_extrapolate && value.type == TIDE_TRACEQL_BOOL)
            p->query.extrapolates = value.integer != 0;
        tide__traceql_next(p);
    } while (tide__traceql_take(p, ","));
    tide__traceql_expect(p, ")");
}

enum tide_err tide_traceql_parse(struct tide_slice text, const struct tide_query_limits *limits,
                                 struct tide_arena *arena, struct tide_traceql *out,
                                 struct tide_diag *diag)
{
    struct tide__parser p = {.text = text.len > 0 ? text : TIDE_SLICE(""),
                             .arena = arena,
                             .limits = limits,
                             .diag = diag,
                             .query.exemplars_max = -1};
    struct term term;

    if (text.len > TIDE_TRACEQL_BYTES_MAX)
        tide__traceql_fail(&p, 0, "the query is longer than %u bytes", TIDE_TRACEQL_BYTES_MAX);
    else if (!tide_slice_is_utf8(text))
        tide__traceql_fail(&p, 0, "the query is not valid UTF-8");
    tide__traceql_next(&p);
    term = parse_pipeline(&p);
    p.query.body_bytes = tide__traceql_is(&p, "with") ? p.token.start : text.len;
    while (tide__traceql_take(&p, "with"))
        parse_hints(&p);
    if (p.token.kind != TIDE__TOKEN_END)
        tide__traceql_unexpected(&p, "an operator, | or the end of the query");
    if (!tide_traceql_is_series(term.node))
        need_sets(&p, term);
    p.query.root = term.node;
    if (p.err != TIDE_OK)
        tide_traceql_release(&p.query);
    *out = p.query;
    return p.err;
}

void tide_traceql_release(struct tide_traceql *query)
{
    for (const struct tide_traceql_resource *it = query->resources; it != NULL; it = it->next)
        tide_matchers_release(&it->regex, 1);
    *query = (struct tide_traceql){0};
}
