/* Parses expressions over a span, and checks their types. */
#include "parser_private.h"

#include "tide/base/regex.h"

/* These bound the time and memory for compiling the regular expressions of a query. */
#define REGEX_COUNT_MAX 100u
#define REGEX_INSTRUCTIONS_MAX (1u << 20)

static const char *const type_names[] = {
    [TIDE_TRACEQL_NIL] = "nil",         [TIDE_TRACEQL_BOOL] = "a boolean",
    [TIDE_TRACEQL_INT] = "an integer",  [TIDE_TRACEQL_DURATION] = "a duration",
    [TIDE_TRACEQL_FLOAT] = "a number",  [TIDE_TRACEQL_STRING] = "a string",
    [TIDE_TRACEQL_STATUS] = "a status", [TIDE_TRACEQL_KIND] = "a kind",
    [TIDE_TRACEQL_ANY] = "an attribute"};

static const struct {
    const char *text;
    enum tide__level level;
} operators[] = {
    [TIDE_TRACEQL_AND] = {"&&", TIDE__LEVEL_LOGIC},
    [TIDE_TRACEQL_OR] = {"||", TIDE__LEVEL_LOGIC},
    [TIDE_TRACEQL_EQ] = {"=", TIDE__LEVEL_COMPARISON},
    [TIDE_TRACEQL_NE] = {"!=", TIDE__LEVEL_COMPARISON},
    [TIDE_TRACEQL_LT] = {"<", TIDE__LEVEL_COMPARISON},
    [TIDE_TRACEQL_LE] = {"<=", TIDE__LEVEL_COMPARISON},
    [TIDE_TRACEQL_GT] = {">", TIDE__LEVEL_COMPARISON},
    [TIDE_TRACEQL_GE] = {">=", TIDE__LEVEL_COMPARISON},
    [TIDE_TRACEQL_MATCH] = {"=~", TIDE__LEVEL_COMPARISON},
    [TIDE_TRACEQL_NOT_MATCH] = {"!~", TIDE__LEVEL_COMPARISON},
    [TIDE_TRACEQL_ADD] = {"+", TIDE__LEVEL_SUM},
    [TIDE_TRACEQL_SUBTRACT] = {"-", TIDE__LEVEL_SUM},
    [TIDE_TRACEQL_MULTIPLY] = {"*", TIDE__LEVEL_PRODUCT},
    [TIDE_TRACEQL_DIVIDE] = {"/", TIDE__LEVEL_PRODUCT},
    [TIDE_TRACEQL_MODULO] = {"%", TIDE__LEVEL_PRODUCT},
    [TIDE_TRACEQL_POWER] = {"^", TIDE__LEVEL_POWER},
};

static void fail_too_deep(struct tide__parser *p)
{
    tide__traceql_fail(p, p->token.start, "the query has more than %u levels of operators",
                       TIDE_TRACEQL_DEPTH_MAX);
}

void tide__traceql_descend(struct tide__parser *p)
{
    if (++p->depth > TIDE_TRACEQL_DEPTH_MAX)
        fail_too_deep(p);
}

const struct tide_traceql_node *tide__traceql_node(struct tide__parser *p,
                                                   const struct tide_traceql_node *node)
{
    static const struct tide_traceql_node stand_in = {.op = TIDE_TRACEQL_LITERAL};
    const struct tide_traceql_node *out =
        p->err == TIDE_OK ? tide_traceql_node_new(p->arena, node) : NULL;

    if (out == NULL) {
        tide__traceql_stop(p, TIDE_ERR_NO_MEMORY);
        return &stand_in;
    }
    if (out->height > TIDE_TRACEQL_DEPTH_MAX)
        fail_too_deep(p);
    return out;
}

enum tide__level tide__traceql_operator(const struct tide__parser *p, enum tide_traceql_op *op)
{
    for (*op = TIDE_TRACEQL_AND; *op <= TIDE_TRACEQL_POWER; (*op)++)
        if (tide__traceql_is(p, operators[*op].text))
            return operators[*op].level;
    return TIDE__LEVEL_NONE;
}

/* Returns whether an operator takes a type. */
static bool takes(enum tide_traceql_op op, enum tide_traceql_type type)
{
    if (type == TIDE_TRACEQL_ANY)
        return true;
    switch (op) {
    case TIDE_TRACEQL_AND:
    case TIDE_TRACEQL_OR:
    case TIDE_TRACEQL_NOT:
        return type == TIDE_TRACEQL_BOOL;
    case TIDE_TRACEQL_EQ:
    case TIDE_TRACEQL_NE:
        return true;
    case TIDE_TRACEQL_MATCH:
    case TIDE_TRACEQL_NOT_MATCH:
        return type == TIDE_TRACEQL_STRING;
    default:
        return tide_traceql_is_numeric(type) ||
               (type == TIDE_TRACEQL_STRING && tide_traceql_is_comparison(op));
    }
}

static bool types_match(enum tide_traceql_type a, enum tide_traceql_type b)
{
    return a == b || a == TIDE_TRACEQL_ANY || b == TIDE_TRACEQL_ANY ||
           (tide_traceql_is_numeric(a) && tide_traceql_is_numeric(b));
}

/* A pattern that needs no program counts the bytes of its literals. */
static size_t instructions_of(const struct tide_matcher *matcher)
{
    size_t count = matcher->regex != NULL ? tide_regex_instructions(matcher->regex) : 0;

    for (size_t i = 0; i < matcher->literal_count; i++)
        count += 1 + matcher->literals[i].len;
    return count;
}

static const struct tide_matcher *compile(struct tide__parser *p, size_t at,
                                          const struct tide_traceql_node *pattern)
{
    struct tide_traceql_resource *resource = tide_arena_alloc(p->arena, sizeof(*resource));
    struct tide_diag why = {{0}};
    enum tide_err err;

    if (pattern->op != TIDE_TRACEQL_LITERAL)
        tide__traceql_fail(p, at,
                           "a regular expression that is no string literal is not supported");
    if (resource == NULL)
        tide__traceql_stop(p, TIDE_ERR_NO_MEMORY);
    if (resource == NULL || p->err != TIDE_OK)
        return NULL;
    err = tide_matcher_init(&resource->regex, TIDE_MATCH_RE, TIDE_SLICE(""), pattern->value.bytes,
                            p->arena, &why);
    if (err == TIDE_ERR_INVALID)
        tide__traceql_fail(p, at, "invalid regular expression: %s", why.text);
    tide__traceql_stop(p, err);
    if (err != TIDE_OK)
        return NULL;
    resource->next = p->query.resources;
    p->query.resources = resource;
    p->regex_instructions += instructions_of(&resource->regex);
    if (++p->regex_count > REGEX_COUNT_MAX || p->regex_instructions > REGEX_INSTRUCTIONS_MAX)
        tide__traceql_fail(p, at, "the regular expressions of the query are too many or too large");
    if (p->limits != NULL)
        tide__traceql_stop(p, tide_query_check(p->limits));
    return &resource->regex;
}

/* Builds `operand = nil` or `operand != nil`. */
static const struct tide_traceql_node *compare_with_nil(struct tide__parser *p, size_t at,
                                                        enum tide_traceql_op op,
                                                        const struct tide_traceql_node *operand)
{
    struct tide_traceql_node node = {
        .op = TIDE_TRACEQL_EXISTS, .left = operand, .type = TIDE_TRACEQL_BOOL};

    /* As in Tempo, nil = nil is false. */
    if (op == TIDE_TRACEQL_NE || operand->type == TIDE_TRACEQL_NIL)
        return tide__traceql_node(p, &node);
    if (operand->op == TIDE_TRACEQL_FIELD && (!tide_traceql_is_attribute(operand->field.source) ||
                                              tide_traceql_is_service(&operand->field)))
        tide__traceql_fail(p, at, "intrinsics and resource.service.name cannot be nil");
    node.left = tide__traceql_node(p, &node);
    node.op = TIDE_TRACEQL_NOT;
    return tide__traceql_node(p, &node);
}

static const struct tide_traceql_node *binary(struct tide__parser *p, size_t at,
                                              enum tide_traceql_op op,
                                              const struct tide_traceql_node *left,
                                              const struct tide_traceql_node *right)
{
    struct tide_traceql_node node = {.op = op, .left = left, .right = right};

    if ((op == TIDE_TRACEQL_EQ || op == TIDE_TRACEQL_NE) &&
        (left->type == TIDE_TRACEQL_NIL || right->type == TIDE_TRACEQL_NIL))
        return compare_with_nil(p, at, op, left->type == TIDE_TRACEQL_NIL ? right : left);
    if (!takes(op, left->type) || !takes(op, right->type) || !types_match(left->type, right->type))
        tide__traceql_fail(p, at, "%s cannot be applied to %s and %s", operators[op].text,
                           type_names[left->type], type_names[right->type]);
    if (op == TIDE_TRACEQL_MATCH || op == TIDE_TRACEQL_NOT_MATCH)
        node.regex = compile(p, at, right);
    node.type = op < TIDE_TRACEQL_ADD ? TIDE_TRACEQL_BOOL : TIDE_TRACEQL_FLOAT;
    return tide__traceql_node(p, &node);
}

static const struct tide_traceql_node *parse_operand(struct tide__parser *p)
{
    const size_t at = p->token.start;
    const bool is_not = tide__traceql_is(p, "!");
    struct tide_traceql_node node = {.field = p->token.field, .value = p->token.value};

    if (tide__traceql_take(p, "(")) {
        const struct tide_traceql_node *inner = tide__traceql_value(p, TIDE__LEVEL_LOGIC);

        tide__traceql_expect(p, ")");
        return inner;
    }
    if (tide__traceql_take(p, "!") || tide__traceql_take(p, "-")) {
        node.op = is_not ? TIDE_TRACEQL_NOT : TIDE_TRACEQL_NEGATE;
        node.left = tide__traceql_value(p, TIDE__LEVEL_POWER);
        node.type = is_not ? TIDE_TRACEQL_BOOL : TIDE_TRACEQL_FLOAT;
        if (!takes(node.op, node.left->type))
            tide__traceql_fail(p, at, "%s cannot be applied to %s", is_not ? "!" : "-",
                               type_names[node.left->type]);
        return tide__traceql_node(p, &node);
    }
    if (p->token.kind == TIDE__TOKEN_FIELD) {
        node.op = TIDE_TRACEQL_FIELD;
        node.type = tide_traceql_sources[node.field.source].type;
    } else if (p->token.kind == TIDE__TOKEN_LITERAL) {
        node.op = TIDE_TRACEQL_LITERAL;
        node.type = node.value.type;
    } else {
        tide__traceql_unexpected(p, "a value, an intrinsic, or an attribute such as span.a or .a");
    }
    tide__traceql_next(p);
    return tide__traceql_node(p, &node);
}

const struct tide_traceql_node *tide__traceql_value(struct tide__parser *p, enum tide__level level)
{
    const struct tide_traceql_node *left;
    enum tide_traceql_op op;

    tide__traceql_descend(p);
    left = parse_operand(p);
    for (enum tide__level own; (own = tide__traceql_operator(p, &op)) >= level;) {
        const size_t at = p->token.start;

        tide__traceql_next(p);
        left = binary(p, at, op, left,
                      tide__traceql_value(p, own == TIDE__LEVEL_POWER ? own : own + 1));
    }
    p->depth--;
    return left;
}

const struct tide_traceql_node *tide__traceql_filter(struct tide__parser *p)
{
    struct tide_traceql_node node = {.op = TIDE_TRACEQL_FILTER};
    size_t at;

    tide__traceql_expect(p, "{");
    at = p->token.start;
    if (!tide__traceql_is(p, "}"))
        node.left = tide__traceql_value(p, TIDE__LEVEL_LOGIC);
    if (!tide__traceql_take(p, "}"))
        tide__traceql_unexpected(p, "an operator or }");
    if (node.left != NULL && !takes(TIDE_TRACEQL_NOT, node.left->type))
        tide__traceql_fail(p, at, "a filter must be a boolean, not %s",
                           type_names[node.left->type]);
    return tide__traceql_node(p, &node);
}
