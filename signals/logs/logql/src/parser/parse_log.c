/* Parses selectors and pipelines, and compiles the arguments of stages. */
#include "match/match_private.h"
#include "parser_private.h"

#include "tide/base/compare.h"
#include "tide/base/regex_groups.h"
#include "tide/base/units.h"
#include "tide/logql/pipeline.h"
#include "tide/template/log_template.h"

#include <stdlib.h>

/* Most stages of a pipeline, and most arguments of a stage. Each is work for every line. */
#define STAGES_MAX 1000u
#define PARAMS_MAX 1000u

#define BAD_REGEX "error parsing regexp: "

const char *const tide__logql_match_ops[] = {
    [TIDE_MATCH_EQ] = "=", [TIDE_MATCH_NE] = "!=", [TIDE_MATCH_RE] = "=~", [TIDE_MATCH_NRE] = "!~"};
const char *const tide__logql_line_ops[][2] = {{"|=", "!="}, {"|~", "!~"}, {"|>", "!>"}};
const char *const tide__logql_stage_names[] = {
    [TIDE_LOGQL_JSON] = "json",
    [TIDE_LOGQL_LOGFMT] = "logfmt",
    [TIDE_LOGQL_REGEXP] = "regexp",
    [TIDE_LOGQL_PATTERN] = "pattern",
    [TIDE_LOGQL_UNPACK] = "unpack",
    [TIDE_LOGQL_LINE_FORMAT] = "line_format",
    [TIDE_LOGQL_LABEL_FORMAT] = "label_format",
    [TIDE_LOGQL_DECOLORIZE] = "decolorize",
    [TIDE_LOGQL_DROP] = "drop",
    [TIDE_LOGQL_KEEP] = "keep",
    [TIDE_LOGQL_UNWRAP] = "unwrap",
};
const char *const tide__logql_conversions[] = {NULL, "bytes", "duration", "duration_seconds"};

static struct tide_slice parse_name(struct tide__parser *p)
{
    return tide__logql_expect_kind(p, TIDE__TOKEN_IDENTIFIER).text;
}

static struct tide__token parse_string(struct tide__parser *p)
{
    return tide__logql_expect_kind(p, TIDE__TOKEN_STRING);
}

/* Fails if two of the names, which are `stride` bytes apart, are equal and not empty. */
static void check_unique(struct tide__parser *p, const struct tide_slice *names, size_t count,
                         size_t stride, size_t start, const char *message)
{
    struct tide_slice *sorted = tide__logql_new(p, count * sizeof(*sorted));

    if (sorted == NULL)
        return;
    for (size_t i = 0; i < count; i++)
        memcpy(&sorted[i], (const uint8_t *)names + i * stride, sizeof(*sorted));
    qsort(sorted, count, sizeof(*sorted), tide_compare_slices);
    for (size_t i = 1; i < count; i++)
        if (sorted[i].len > 0 && tide_slice_eq(sorted[i - 1], sorted[i]))
            tide__logql_fail(p, start, "%s '%.*s'", message, TIDE_SLICE_ARGS(sorted[i]));
}

/* ---- Matchers ---- */

/* Returns the operator of a matcher that the current token is, or -1. */
static int current_match_op(const struct tide__parser *p)
{
    for (int op = TIDE_MATCH_EQ; op <= TIDE_MATCH_NRE; op++)
        if (tide__logql_is(p, tide__logql_match_ops[op]))
            return op;
    return -1;
}

static void compile_matcher(struct tide__parser *p, int op, struct tide_slice name,
                            struct tide__token value, struct tide_matcher *out)
{
    struct tide_diag why = {{0}};

    if (p->err != TIDE_OK)
        return;
    tide__logql_check(
        p, tide_matcher_init(out, (enum tide_match_op)op, name, value.text, p->arena, &why),
        value.start, BAD_REGEX, &why);
    tide__logql_own_regex(p, out->regex);
    out->borrows_regex = true;
}

void tide__logql_check_regex(struct tide__parser *p, struct tide_slice pattern, size_t start)
{
    struct tide_matcher unused = {0};

    compile_matcher(p, TIDE_MATCH_RE, TIDE_SLICE(""),
                    (struct tide__token){.start = start, .text = pattern}, &unused);
}

/* Parses the operator and the value of a matcher. */
static void parse_matcher(struct tide__parser *p, struct tide_slice name, struct tide_matcher *out)
{
    const int op = current_match_op(p);

    if (op < 0)
        tide__logql_unexpected(p, "= or != or =~ or !~");
    (void)tide__logql_next(p);
    compile_matcher(p, op, name, parse_string(p), out);
}

void tide__logql_parse_selector(struct tide__parser *p, struct tide_logql_log *out)
{
    const size_t start = p->token.start;
    bool selects = (p->flags & TIDE_LOGQL_ANY_MATCHERS) != 0;

    tide__logql_expect(p, "{");
    for (bool more = !tide__logql_is(p, "}"); more; more = tide__logql_take(p, ",")) {
        struct tide_matcher *matcher;

        out->matchers = tide__logql_grow(p, out->matchers, out->matcher_count, sizeof(*matcher));
        if (out->matchers == NULL)
            return;
        matcher = &out->matchers[out->matcher_count++];
        parse_matcher(p, parse_name(p), matcher);
        selects = selects || (p->err == TIDE_OK && !tide_matcher_matches_empty(matcher));
    }
    if (!tide__logql_take(p, "}"))
        tide__logql_unexpected(p, "} or ,");
    if (!selects)
        tide__logql_fail(
            p, start,
            "queries require at least one regexp or equality matcher that does not have an "
            "empty-compatible value: write app=~\".+\" instead of app=~\".*\"");
}

/* ---- Line filters ---- */

/* Parses a pattern for parts of a text. Returns NULL after a failure. */
static const struct tide_regex *compile_search(struct tide__parser *p, struct tide__token pattern)
{
    struct tide_regex *regex = NULL;
    struct tide_diag why = {{0}};

    if (p->err == TIDE_OK)
        tide__logql_check(p, tide_regex_new_search(pattern.text, &regex, &why), pattern.start,
                          BAD_REGEX, &why);
    tide__logql_own_regex(p, regex);
    return p->err == TIDE_OK ? regex : NULL;
}

static const struct tide_logql_pattern *compile_pattern(struct tide__parser *p,
                                                        struct tide__token text, bool is_filter)
{
    struct tide_logql_pattern *pattern = tide__logql_new(p, sizeof(*pattern));
    struct tide_diag why = {{0}};

    if (pattern != NULL)
        tide__logql_check(p, tide__pattern_init(pattern, text.text, is_filter, p->arena, &why),
                          text.start, "invalid pattern: ", &why);
    return p->err == TIDE_OK ? pattern : NULL;
}

/* Parses `("range")`, behind the word ip. */
static const struct tide_logql_ip_range *parse_ip(struct tide__parser *p, struct tide_slice *text)
{
    struct tide_logql_ip_range *range = tide__logql_new(p, sizeof(*range));
    struct tide__token token;

    tide__logql_expect(p, "(");
    token = parse_string(p);
    tide__logql_expect(p, ")");
    if (range != NULL && !tide__ip_range_parse(token.text, range))
        tide__logql_fail(p, token.start, "ip: invalid pattern: \"%.*s\"",
                         TIDE_SLICE_ARGS(token.text));
    *text = token.text;
    return range;
}

static void parse_term(struct tide__parser *p, enum tide_logql_line_op op,
                       struct tide_logql_line_term *out)
{
    struct tide_logql_line_matcher *matcher = tide__logql_new(p, sizeof(*matcher));
    struct tide__token token = p->token;

    if (matcher == NULL)
        return;
    out->compiled = matcher;
    out->is_ip = tide__logql_take(p, "ip");
    if (out->is_ip) {
        if (op != TIDE_LOGQL_LINE_CONTAINS)
            tide__logql_fail(p, token.start, "ip: invalid operation: only |= and != take ip()");
        matcher->range = parse_ip(p, &out->text);
    } else {
        out->text = parse_string(p).text;
        if (op == TIDE_LOGQL_LINE_REGEX)
            matcher->regex = compile_search(p, token);
        else if (op == TIDE_LOGQL_LINE_PATTERN)
            matcher->pattern = compile_pattern(p, token, true);
    }
    if (p->err == TIDE_OK)
        tide__logql_check(p, tide__line_matcher_init(matcher, out->text, p->arena), 0, "", NULL);
}

/* Moves past the operator of a line filter. Returns false if there is none. */
static bool take_line_op(struct tide__parser *p, struct tide_logql_line_filter *out)
{
    for (int op = TIDE_LOGQL_LINE_CONTAINS; op <= TIDE_LOGQL_LINE_PATTERN; op++)
        for (int negated = 0; negated < 2; negated++)
            if (tide__logql_take(p, tide__logql_line_ops[op][negated])) {
                out->op = (enum tide_logql_line_op)op;
                out->negated = negated == 1;
                return true;
            }
    return false;
}

static void parse_terms(struct tide__parser *p, struct tide_logql_line_filter *out)
{
    do {
        out->terms = tide__logql_grow(p, out->terms, out->term_count, sizeof(*out->terms));
        if (out->terms != NULL)
            parse_term(p, out->op, &out->terms[out->term_count++]);
    } while (tide__logql_take(p, "or"));
}

/* ---- Label filters ---- */

static struct tide_logql_filter *parse_filter(struct tide__parser *p,
                                              enum tide_logql_filter_kind kind);

static void compile_string_filter(struct tide__parser *p, int op, struct tide_logql_filter *out)
{
    struct tide_matcher *matcher = tide__logql_new(p, sizeof(*matcher));
    struct tide_logql_prefilter *prefilter;

    out->kind = TIDE_LOGQL_FILTER_STRING;
    out->matcher = matcher;
    if (matcher == NULL)
        return;
    compile_matcher(p, op, out->name, parse_string(p), matcher);
    prefilter = matcher->kind == TIDE_MATCH_REGEX ? tide__logql_new(p, sizeof(*prefilter)) : NULL;
    if (prefilter != NULL)
        tide__logql_check(p, tide__prefilter_of_regex(matcher->value, p->arena, prefilter), 0, "",
                          NULL);
    out->prefilter = prefilter;
}

/* Parses the number, duration or size of a comparison. */
static void parse_quantity(struct tide__parser *p, struct tide_logql_filter *out)
{
    const struct tide__token token = p->token;

    out->text = token.text;
    if (token.kind == TIDE__TOKEN_DURATION || token.kind == TIDE__TOKEN_BYTES) {
        out->kind =
            token.kind == TIDE__TOKEN_BYTES ? TIDE_LOGQL_FILTER_BYTES : TIDE_LOGQL_FILTER_DURATION;
        out->value =
            token.kind == TIDE__TOKEN_BYTES ? (double)token.bytes : tide_units_seconds(token.ns);
        (void)tide__logql_next(p);
    } else {
        out->kind = TIDE_LOGQL_FILTER_NUMBER;
        out->value = tide__logql_parse_number(p, true);
    }
}

/* Parses `name operator operand`. */
static void parse_comparison(struct tide__parser *p, struct tide_logql_filter *out)
{
    int match_op, op = TIDE_OP_EQ;

    out->depth = 1;
    out->name = parse_name(p);
    match_op = current_match_op(p);
    while (match_op != TIDE_MATCH_EQ && op <= TIDE_OP_LE &&
           !tide__logql_is(p, tide_binary_op_text((enum tide_binary_op)op)))
        op++;
    if (match_op < 0 && op > TIDE_OP_LE)
        tide__logql_unexpected(p, "a comparison such as = or >");
    (void)tide__logql_next(p);
    if (op > TIDE_OP_LE || (match_op >= 0 && p->token.kind == TIDE__TOKEN_STRING)) {
        compile_string_filter(p, match_op, out);
        return;
    }
    out->op = (enum tide_binary_op)op;
    if (match_op >= 0 && tide__logql_take(p, "ip")) {
        out->kind = TIDE_LOGQL_FILTER_IP;
        out->range = parse_ip(p, &out->text);
    } else {
        parse_quantity(p, out);
    }
}

/* Parses an operand of `or` or of `and`. Returns NULL after a failure. */
static struct tide_logql_filter *parse_filter_operand(struct tide__parser *p,
                                                      enum tide_logql_filter_kind of)
{
    struct tide_logql_filter *filter;

    if (of == TIDE_LOGQL_FILTER_OR)
        return parse_filter(p, TIDE_LOGQL_FILTER_AND);
    if (tide__logql_take(p, "(")) {
        filter = tide__logql_descend(p) ? parse_filter(p, TIDE_LOGQL_FILTER_OR) : NULL;
        p->depth--;
        tide__logql_expect(p, ")");
    } else {
        filter = tide__logql_new(p, sizeof(*filter));
        if (filter != NULL)
            parse_comparison(p, filter);
    }
    return p->err == TIDE_OK ? filter : NULL;
}

/* Moves past the operator of this kind. A comma means `and`, and so does nothing at all. */
static bool take_filter_op(struct tide__parser *p, enum tide_logql_filter_kind kind)
{
    if (kind == TIDE_LOGQL_FILTER_OR)
        return tide__logql_take(p, "or");
    return tide__logql_take(p, "and") || tide__logql_take(p, ",") || tide__logql_is(p, "(") ||
           p->token.kind == TIDE__TOKEN_IDENTIFIER;
}

/* Parses operands that are joined by `or`, or by `and`. Returns NULL after a failure. */
static struct tide_logql_filter *parse_filter(struct tide__parser *p,
                                              enum tide_logql_filter_kind kind)
{
    struct tide_logql_filter *lhs = parse_filter_operand(p, kind);

    while (lhs != NULL && take_filter_op(p, kind)) {
        struct tide_logql_filter *rhs = parse_filter_operand(p, kind);
        struct tide_logql_filter *both = tide__logql_new(p, sizeof(*both));

        if (rhs == NULL || both == NULL)
            return NULL;
        *both = (struct tide_logql_filter){.kind = kind,
                                           .depth = tide__logql_height(p, lhs->depth, rhs->depth),
                                           .lhs = lhs,
                                           .rhs = rhs};
        lhs = both;
    }
    return lhs;
}

/* ---- Other stages ---- */

static const struct tide_template *compile_template(struct tide__parser *p, struct tide__token text)
{
    struct tide_template *template = NULL;
    struct tide_diag why = {{0}};

    if (p->err == TIDE_OK)
        tide__logql_check(p, tide_template_new_for_logs(text.text, p->arena, &template, &why),
                          text.start, "invalid template: ", &why);
    return template;
}

/* Parses what follows the name in an argument of json or logfmt. */
static void parse_extraction(struct tide__parser *p, bool is_json, struct tide__token name,
                             struct tide_logql_param *out)
{
    const struct tide__token text = tide__logql_take(p, "=") ? parse_string(p) : name;
    struct tide_logql_path *path = tide__logql_new(p, sizeof(*path));
    const enum tide_err err =
        path == NULL ? TIDE_OK : tide__path_init(path, text.text, is_json, p->arena);

    if (err == TIDE_ERR_INVALID)
        tide__logql_fail(p, text.start, "cannot parse expression [%.*s]",
                         TIDE_SLICE_ARGS(text.text));
    tide__logql_check(p, err, 0, "", NULL);
    out->value = text.text;
    out->path = path;
}

static void parse_param(struct tide__parser *p, enum tide_logql_stage_kind kind,
                        struct tide_logql_param *out)
{
    const struct tide__token name = tide__logql_expect_kind(p, TIDE__TOKEN_IDENTIFIER);

    out->name = name.text;
    if (kind == TIDE_LOGQL_JSON || kind == TIDE_LOGQL_LOGFMT) {
        parse_extraction(p, kind == TIDE_LOGQL_JSON, name, out);
    } else if (kind == TIDE_LOGQL_LABEL_FORMAT) {
        if (tide_slice_eq(name.text, TIDE_SLICE(TIDE_LOGQL_LABEL_ERROR)))
            tide__logql_fail(p, name.start, TIDE_LOGQL_LABEL_ERROR " cannot be formatted");
        tide__logql_expect(p, "=");
        out->value = p->token.text;
        if (p->token.kind == TIDE__TOKEN_STRING)
            out->template = compile_template(p, parse_string(p));
        else
            (void)parse_name(p);
    } else if (current_match_op(p) >= 0) {
        struct tide_matcher *matcher = tide__logql_new(p, sizeof(*matcher));

        if (matcher != NULL)
            parse_matcher(p, name.text, matcher);
        out->matcher = matcher;
    }
}

static void parse_params(struct tide__parser *p, struct tide_logql_stage *out)
{
    const size_t start = p->token.start;

    do {
        if (out->param_count == PARAMS_MAX)
            tide__logql_fail(p, start, "a stage has more than %u arguments", PARAMS_MAX);
        out->params = tide__logql_grow(p, out->params, out->param_count, sizeof(*out->params));
        if (out->params == NULL)
            return;
        parse_param(p, out->kind, &out->params[out->param_count++]);
    } while (tide__logql_take(p, ","));
    if (out->kind == TIDE_LOGQL_LABEL_FORMAT)
        check_unique(p, &out->params[0].name, out->param_count, sizeof(*out->params), start,
                     "label_format has several values for the label");
}

static void compile_regexp(struct tide__parser *p, struct tide__token pattern,
                           struct tide_logql_stage *out)
{
    struct tide_slice *names;
    size_t count, named = 0;

    out->regex = compile_search(p, pattern);
    count = out->regex == NULL ? 0 : tide_regex_group_count(out->regex);
    if (count > PARAMS_MAX)
        tide__logql_fail(p, pattern.start, "the regular expression has more than %u groups",
                         PARAMS_MAX);
    names = tide__logql_new(p, count * sizeof(*names));
    if (names == NULL)
        return;
    for (size_t i = 0; i < count; i++) {
        names[i] = tide_regex_group_name(out->regex, i);
        named += names[i].len > 0;
    }
    if (named == 0)
        tide__logql_fail(p, pattern.start,
                         "at least one named capture must be supplied, such as (?P<name>…)");
    check_unique(p, names, count, sizeof(*names), pattern.start, "duplicate extracted label name");
    out->group_names = names;
}

/* Parses the string of regexp, pattern or line_format. */
static void parse_argument(struct tide__parser *p, struct tide_logql_stage *out)
{
    const struct tide__token text = parse_string(p);

    out->text = text.text;
    if (out->kind == TIDE_LOGQL_REGEXP) {
        compile_regexp(p, text, out);
    } else if (out->kind == TIDE_LOGQL_LINE_FORMAT) {
        out->template = compile_template(p, text);
    } else {
        out->pattern = compile_pattern(p, text, false);
        if (out->pattern != NULL)
            check_unique(p, &out->pattern->captures[0].name, out->pattern->capture_count,
                         sizeof(*out->pattern->captures), text.start, "duplicate capture name");
    }
}

static void parse_unwrap(struct tide__parser *p, struct tide_logql_stage *out)
{
    for (int i = TIDE_LOGQL_AS_BYTES; i <= TIDE_LOGQL_AS_DURATION_SECONDS; i++)
        if (tide__logql_take(p, tide__logql_conversions[i])) {
            out->conversion = (enum tide_logql_conversion)i;
            tide__logql_expect(p, "(");
            out->text = parse_name(p);
            tide__logql_expect(p, ")");
            return;
        }
    out->text = parse_name(p);
}

static void parse_logfmt_flags(struct tide__parser *p, struct tide_logql_stage *out)
{
    for (;;)
        if (tide__logql_take(p, "--strict"))
            out->strict = true;
        else if (tide__logql_take(p, "--keep-empty"))
            out->keep_empty = true;
        else
            return;
}

/* Parses a stage behind its bar. Kinds above `kind_max` are not allowed. */
static void parse_stage(struct tide__parser *p, int kind_max, struct tide_logql_stage *out)
{
    out->kind = TIDE_LOGQL_LABEL_FILTER;
    for (int kind = TIDE_LOGQL_JSON; kind <= kind_max && out->kind == TIDE_LOGQL_LABEL_FILTER;
         kind++)
        if (tide__logql_take(p, tide__logql_stage_names[kind]))
            out->kind = (enum tide_logql_stage_kind)kind;
    switch (out->kind) {
    case TIDE_LOGQL_LABEL_FILTER:
        out->label_filter = parse_filter(p, TIDE_LOGQL_FILTER_OR);
        break;
    case TIDE_LOGQL_JSON:
    case TIDE_LOGQL_LOGFMT:
        if (out->kind == TIDE_LOGQL_LOGFMT)
            parse_logfmt_flags(p, out);
        if (p->token.kind == TIDE__TOKEN_IDENTIFIER)
            parse_params(p, out);
        break;
    case TIDE_LOGQL_REGEXP:
    case TIDE_LOGQL_PATTERN:
    case TIDE_LOGQL_LINE_FORMAT:
        parse_argument(p, out);
        break;
    case TIDE_LOGQL_LABEL_FORMAT:
    case TIDE_LOGQL_DROP:
    case TIDE_LOGQL_KEEP:
        parse_params(p, out);
        break;
    case TIDE_LOGQL_UNWRAP:
        parse_unwrap(p, out);
        break;
    default:
        break;
    }
}

bool tide__logql_parse_stages(struct tide__parser *p, bool allows_unwrap,
                              struct tide_logql_log *out)
{
    const int kind_max = allows_unwrap ? TIDE_LOGQL_UNWRAP : TIDE_LOGQL_KEEP;
    bool has_unwrap = false;

    for (;;) {
        struct tide_logql_stage stage = {.kind = TIDE_LOGQL_LINE_FILTER};

        if (!has_unwrap && take_line_op(p, &stage.line_filter))
            parse_terms(p, &stage.line_filter);
        else if (tide__logql_take(p, "|"))
            parse_stage(p, has_unwrap ? TIDE_LOGQL_LABEL_FILTER : kind_max, &stage);
        else
            return has_unwrap;
        if (out->stage_count == STAGES_MAX)
            tide__logql_fail(p, p->token.start, "the pipeline has more than %u stages", STAGES_MAX);
        out->stages = tide__logql_grow(p, out->stages, out->stage_count, sizeof(stage));
        if (out->stages == NULL)
            return false;
        out->stages[out->stage_count++] = stage;
        has_unwrap = has_unwrap || stage.kind == TIDE_LOGQL_UNWRAP;
    }
}
