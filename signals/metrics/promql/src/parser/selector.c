/* Vector selectors and label lists. */
#include "parse_private.h"

#include "tide/base/unicode.h"

bool tide__token_is_metric_name(const struct tide__token *token)
{
    switch (token->kind) {
    case TOKEN_IDENTIFIER:
    case TOKEN_METRIC_IDENTIFIER:
    case TOKEN_AGGREGATOR:
    case TOKEN_BY:
    case TOKEN_WITHOUT:
    case TOKEN_OFFSET:
    case TOKEN_ANCHORED:
    case TOKEN_SMOOTHED:
    case TOKEN_FILL:
    case TOKEN_FILL_LEFT:
    case TOKEN_FILL_RIGHT:
        return true;
    case TOKEN_OPERATOR:
        return tide_binary_op_is_set((enum tide_binary_op)token->op) ||
               tide_binary_op_is_bitwise((enum tide_binary_op)token->op);
    default:
        return token->kind >= TOKEN_START && token->kind <= TOKEN_MAX_OF;
    }
}

/* Returns true if a token can be a label name in by(…). All keywords can. */
static bool is_label(const struct tide__token *token)
{
    return tide__token_is_metric_name(token) ||
           (token->kind == TOKEN_OPERATOR && token->op == TIDE_OP_ATAN2) ||
           (token->kind >= TOKEN_BOOL && token->kind <= TOKEN_WITHOUT);
}

static bool parse_grouping_label(struct tide__parser *p, struct tide_slice *out)
{
    if (is_label(&p->token)) {
        *out = tide__parse_text(p, p->token.pos);
        tide__parse_advance(p);
        return true;
    }
    if (p->token.kind != TOKEN_STRING) {
        tide__parse_unexpected(p, "grouping opts", "label");
        return false;
    }
    if (tide_unicode_unquote(tide__parse_text(p, p->token.pos), p->arena, out) != TIDE_OK) {
        tide__parse_no_memory(p);
        return false;
    }
    if (out->len == 0 || !tide_slice_is_utf8(*out)) {
        tide__parse_fail(p, p->token.pos, "invalid label name for grouping: %s",
                         tide__parse_quoted(p, *out));
        return false;
    }
    tide__parse_advance(p);
    return true;
}

bool tide__parse_grouping(struct tide__parser *p, struct tide_slice **labels, size_t *count)
{
    struct tide__array array = {0};

    if (!tide__parse_expect(p, TOKEN_LEFT_PAREN, "grouping opts", "\"(\""))
        return false;
    while (p->token.kind != TOKEN_RIGHT_PAREN || array.count == 0) {
        struct tide_slice label;

        if (p->token.kind == TOKEN_RIGHT_PAREN)
            break;
        if (!parse_grouping_label(p, &label) || !tide__parse_push(p, &array, &label, sizeof(label)))
            return false;
        if (p->token.kind == TOKEN_RIGHT_PAREN)
            break;
        if (!tide__parse_expect(p, TOKEN_COMMA, "grouping opts", "\",\" or \")\""))
            return false;
    }
    *labels = array.items;
    *count = array.count;
    tide__parse_advance(p);
    return p->err == TIDE_OK;
}

/* Converts the operator between label and value. */
static bool match_op(const struct tide__token *token, enum tide_match_op *out)
{
    switch (token->kind) {
    case TOKEN_EQUAL:
        *out = TIDE_MATCH_EQ;
        return true;
    case TOKEN_EQUAL_REGEX:
        *out = TIDE_MATCH_RE;
        return true;
    case TOKEN_NOT_REGEX:
        *out = TIDE_MATCH_NRE;
        return true;
    case TOKEN_OPERATOR:
        *out = TIDE_MATCH_NE;
        return token->op == TIDE_OP_NE;
    default:
        return false;
    }
}

/* Finds a matcher whose regular expression was already compiled for this query. Dashboards often
 * repeat the same list of instances. */
static const struct tide_matcher *find_compiled(const struct tide__parser *p,
                                                struct tide_slice pattern)
{
    const struct tide_matcher *compiled = p->regexes.items;

    for (size_t i = 0; i < p->regexes.count; i++)
        if (tide_slice_eq(compiled[i].value, pattern))
            return &compiled[i];
    return NULL;
}

/* Creates a matcher. Compiles its regular expression if it has no simple form, within the limits of
 * one query. */
static bool compile(struct tide__parser *p, struct tide_promql_range pos, enum tide_match_op op,
                    struct tide_slice name, struct tide_slice value, struct tide_matcher *out)
{
    struct tide_diag diag = {0};
    enum tide_err err;

    if ((op == TIDE_MATCH_RE || op == TIDE_MATCH_NRE) && !tide__parse_may_go_on(p))
        return false;
    err = tide_matcher_init(out, op, name, value, p->arena, &diag);
    if (err == TIDE_ERR_NO_MEMORY) {
        tide__parse_no_memory(p);
        return false;
    }
    if (err != TIDE_OK) {
        tide__parse_fail(p, pos, "error parsing regexp: %s", diag.text);
        return false;
    }
    if (out->kind != TIDE_MATCH_REGEX)
        return true;
    p->regex_instructions += tide_regex_instructions(out->regex);
    if (p->regexes.count >= TIDE__REGEXES_MAX)
        tide__parse_fail(p, pos, "more than %d regular expressions in one query",
                         TIDE__REGEXES_MAX);
    else if (p->regex_instructions > TIDE__REGEX_INSTRUCTIONS_MAX)
        tide__parse_fail(p, pos,
                         "the total size of the regular expressions in the query is too large");
    else
        (void)tide__parse_push(p, &p->regexes, out, sizeof(*out)); /* Sets p->err on failure. */
    if (p->err != TIDE_OK)
        tide_matcher_release(out);
    return p->err == TIDE_OK;
}

/* Adds a matcher to the array, which then owns it. */
static bool add_matcher(struct tide__parser *p, struct tide__array *matchers,
                        struct tide_promql_range pos, enum tide_match_op op, struct tide_slice name,
                        struct tide_slice value)
{
    const struct tide_matcher *like = NULL;
    struct tide_matcher matcher;

    if (op == TIDE_MATCH_RE || op == TIDE_MATCH_NRE)
        like = find_compiled(p, value);
    if (like != NULL)
        matcher = tide_matcher_like(like, op, name);
    else if (!compile(p, pos, op, name, value, &matcher))
        return false;
    if (tide__parse_push(p, matchers, &matcher, sizeof(matcher)))
        return true;
    tide_matcher_release(&matcher);
    return false;
}

/* Parses `label="value"`, `"label"="value"` or `"metric"`. */
static bool parse_matcher(struct tide__parser *p, struct tide__array *matchers)
{
    bool quoted = p->token.kind == TOKEN_STRING;
    struct tide_promql_range pos = p->token.pos;
    struct tide_slice name = tide__parse_text(p, pos);
    struct tide_slice value;
    enum tide_match_op op;

    if (!quoted && p->token.kind != TOKEN_IDENTIFIER) {
        tide__parse_unexpected(p, "label matching", "identifier or \"}\"");
        return false;
    }
    if (quoted && tide_unicode_unquote(name, p->arena, &name) != TIDE_OK) {
        tide__parse_no_memory(p);
        return false;
    }
    tide__parse_advance(p);
    if (!match_op(&p->token, &op)) {
        if (quoted)
            return add_matcher(p, matchers, pos, TIDE_MATCH_EQ, TIDE_SLICE(TIDE_LABEL_METRIC),
                               name);
        tide__parse_unexpected(p, "label matching", "label matching operator");
        return false;
    }
    tide__parse_advance(p);
    if (p->token.kind != TOKEN_STRING) {
        tide__parse_unexpected(p, "label matching", "string");
        return false;
    }
    if (tide_unicode_unquote(tide__parse_text(p, p->token.pos), p->arena, &value) != TIDE_OK) {
        tide__parse_no_memory(p);
        return false;
    }
    pos.end = p->token.pos.end;
    tide__parse_advance(p);
    return add_matcher(p, matchers, pos, op, name, value);
}

/* Parses all matchers with both braces. */
static bool parse_matchers(struct tide__parser *p, struct tide__array *matchers)
{
    tide__parse_advance(p);
    while (p->token.kind != TOKEN_RIGHT_BRACE) {
        if (!parse_matcher(p, matchers))
            return false;
        if (p->token.kind == TOKEN_RIGHT_BRACE)
            break;
        if (!tide__parse_expect(p, TOKEN_COMMA, "label matching", "\",\" or \"}\""))
            return false;
    }
    tide__parse_advance(p);
    return p->err == TIDE_OK;
}

struct tide_expr *tide__parse_selector(struct tide__parser *p,
                                       const struct tide_promql_range *name_pos)
{
    struct tide_promql_range pos = name_pos != NULL ? *name_pos : p->token.pos;
    struct tide_expr *expr = tide__parse_node(p, TIDE_EXPR_SELECTOR, pos);
    struct tide__array matchers = {0};
    struct tide_selector *selector;
    bool ok;

    /* Add the selector to the list first, so that its matchers are released on any error. */
    if (expr == NULL || !tide__parse_push(p, &p->selectors, &expr, sizeof(struct tide_expr *)))
        return NULL;
    expr->type = TIDE_PROMQL_VECTOR;
    selector = &expr->u.selector;
    ok = p->token.kind != TOKEN_LEFT_BRACE || parse_matchers(p, &matchers);
    if (ok && name_pos != NULL) {
        selector->name = tide__parse_text(p, *name_pos);
        ok = add_matcher(p, &matchers, pos, TIDE_MATCH_EQ, TIDE_SLICE(TIDE_LABEL_METRIC),
                         selector->name);
    }
    expr->pos.end = p->consumed_end;
    selector->matchers = matchers.items;
    selector->matcher_count = matchers.count;
    return ok && p->err == TIDE_OK ? expr : NULL;
}
