/* Splits a query into tokens, and words the parser's errors. */
#include "parser_private.h"

#include "tide/base/unicode.h"
#include "tide/base/units.h"

#include <math.h>
#include <stdarg.h>
#include <stdio.h>

#define DIGITS "0123456789"
#define LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_"
#define SPACES " \t\r\n"
/* An error quotes at most this much of a token. */
#define QUOTED_BYTES_MAX 40

/* ---- Errors ---- */

void tide__traceql_stop(struct tide__parser *p, enum tide_err err)
{
    if (p->err != TIDE_OK || err == TIDE_OK)
        return;
    p->err = err;
    p->token = (struct tide__token){.start = p->text.len};
}

void tide__traceql_fail(struct tide__parser *p, size_t at, const char *format, ...)
{
    struct tide_diag why;
    size_t line = 1, line_start = 0;
    va_list arguments;

    if (p->err != TIDE_OK)
        return;
    va_start(arguments, format);
    (void)vsnprintf(why.text, sizeof(why.text), format, arguments);
    va_end(arguments);
    for (size_t i = 0; i < at; i++)
        if (p->text.ptr[i] == '\n') {
            line++;
            line_start = i + 1;
        }
    tide_diag_set(
        p->diag, "parse error at line %zu, col %zu: %s", line,
        1 + tide_utf8_count((struct tide_slice){p->text.ptr + line_start, at - line_start}),
        why.text);
    tide__traceql_stop(p, TIDE_ERR_INVALID);
}

void tide__traceql_unexpected(struct tide__parser *p, const char *expected)
{
    const struct tide_slice text = p->token.kind == TIDE__TOKEN_END
                                       ? TIDE_SLICE("end of the query")
                                       : tide_slice_cut_utf8(p->token.text, QUOTED_BYTES_MAX);

    tide__traceql_fail(p, p->token.start, "unexpected %.*s, expecting %s", TIDE_SLICE_ARGS(text),
                       expected);
}

/* ---- Characters ---- */

static struct tide_slice between(const struct tide__parser *p, size_t start, size_t end)
{
    return (struct tide_slice){p->text.ptr + start, end - start};
}

static bool is_at(const struct tide__parser *p, size_t at, const char *set)
{
    return at < p->text.len && p->text.ptr[at] != 0 && strchr(set, p->text.ptr[at]) != NULL;
}

static size_t skip(const struct tide__parser *p, size_t at, const char *set)
{
    while (is_at(p, at, set))
        at++;
    return at;
}

/* Skips white space, and comments as in C. */
static size_t skip_space(struct tide__parser *p, size_t at)
{
    for (at = skip(p, at, SPACES); is_at(p, at, "/") && is_at(p, at + 1, "/*");) {
        const bool is_block = is_at(p, at + 1, "*");
        const struct tide_slice end = is_block ? TIDE_SLICE("*/") : TIDE_SLICE("\n");
        const size_t len = tide_slice_find(between(p, at + 2, p->text.len), end);

        if (len == SIZE_MAX && is_block)
            tide__traceql_fail(p, at, "the comment does not end");
        at = len == SIZE_MAX ? p->text.len : skip(p, at + 2 + len + end.len, SPACES);
    }
    return at;
}

/* Returns the offset behind the quotes that open at `start`. */
static size_t skip_quoted(struct tide__parser *p, size_t start)
{
    const uint8_t quote = p->text.ptr[start];

    for (size_t at = start + 1; at < p->text.len; at++) {
        if (p->text.ptr[at] == quote)
            return at + 1;
        at += quote == '"' && p->text.ptr[at] == '\\';
    }
    tide__traceql_fail(p, start, "the closing %c is missing", quote);
    return p->text.len;
}

/* ---- Tokens. Each function gets a token with its start, and returns its end. ---- */

static size_t lex_string(struct tide__parser *p, struct tide__token *token)
{
    const size_t end = skip_quoted(p, token->start);
    enum tide_err err = p->err;

    token->kind = TIDE__TOKEN_LITERAL;
    token->value.type = TIDE_TRACEQL_STRING;
    if (err == TIDE_OK)
        err = tide_unicode_unquote(between(p, token->start, end), p->arena, &token->value.bytes);
    if (err == TIDE_ERR_INVALID)
        tide__traceql_fail(
            p, token->start,
            "invalid escape or line break in a string; text in backticks has no escapes");
    tide__traceql_stop(p, err);
    return end;
}

static bool parse_duration(struct tide_slice text, int64_t *ns)
{
    int64_t ms;

    if (!tide_duration_parse(text, &ms))
        return tide_units_parse_duration(text, ns);
    *ns = ms * 1000000;
    return true;
}

static size_t lex_number(struct tide__parser *p, struct tide__token *token)
{
    const size_t integer_end = skip(p, token->start, DIGITS);
    size_t number_end = skip(p, integer_end, DIGITS "."), end;
    struct tide_traceql_value *value = &token->value;
    struct tide_slice text;
    bool is_valid;

    if (is_at(p, number_end, "eE"))
        number_end = skip(p, number_end + 1 + is_at(p, number_end + 1, "+-"), DIGITS);
    end = skip(p, number_end, LETTERS DIGITS ".\xc2\xb5");
    while (end < p->text.len && tide_utf8_is_continuation(p->text.ptr[end]))
        end++;
    text = between(p, token->start, end);
    token->kind = TIDE__TOKEN_LITERAL;
    if (end > number_end) {
        value->type = TIDE_TRACEQL_DURATION;
        is_valid = parse_duration(text, &value->integer);
    } else if (end > integer_end) {
        value->type = TIDE_TRACEQL_FLOAT;
        is_valid = tide_number_parse(text, &value->number) && isfinite(value->number);
    } else {
        value->type = TIDE_TRACEQL_INT;
        is_valid = tide_number_parse_i64(text, &value->integer);
    }
    if (!is_valid)
        tide__traceql_fail(p, token->start, "%.*s is no number or duration, or is too large",
                           TIDE_SLICE_ARGS(tide_slice_cut_utf8(text, QUOTED_BYTES_MAX)));
    return end;
}

/* Reads the key of an attribute from `start` on. Any part of it may be in quotes. */
static size_t lex_key(struct tide__parser *p, size_t start, struct tide__token *token)
{
    size_t end = start, len = 0;
    bool is_quoted = false;
    uint8_t *key;

    while (end < p->text.len && !is_at(p, end, SPACES "{}()=~!<>&|^,"))
        end = is_at(p, end, "\"") ? skip_quoted(p, end) : end + 1;
    if (end == start)
        tide__traceql_fail(p, start, "the name of an attribute is missing");
    key = tide_arena_alloc(p->arena, end - start + 1);
    if (key == NULL) {
        tide__traceql_stop(p, TIDE_ERR_NO_MEMORY);
        return end;
    }
    for (size_t at = start; at < end && p->err == TIDE_OK; at++) {
        if (is_at(p, at, "\"")) {
            is_quoted = !is_quoted;
            continue;
        }
        if (is_quoted && is_at(p, at, "\\") && !is_at(p, ++at, "\\\""))
            tide__traceql_fail(p, at - 1,
                               "only \\\\ and \\\" are escapes in the name of an attribute");
        key[len++] = p->text.ptr[at];
    }
    token->field.key = (struct tide_slice){key, len};
    return end;
}

static size_t lex_word(struct tide__parser *p, struct tide__token *token)
{
    size_t end = skip(p, token->start, LETTERS DIGITS);
    struct tide_slice word = between(p, token->start, end);

    if (tide_slice_eq(word, TIDE_SLICE("parent")))
        tide__traceql_fail(p, token->start,
                           "the scope parent is not supported: use the operator >");
    if (is_at(p, end, "."))
        end++;
    else if (is_at(p, end, ":"))
        end = skip(p, end + 1, LETTERS);
    word = between(p, token->start, end);
    if (tide_traceql_field_of(word, &token->field)) {
        token->kind = TIDE__TOKEN_FIELD;
        return tide_traceql_is_attribute(token->field.source) ? lex_key(p, end, token) : end;
    }
    token->kind =
        tide_traceql_keyword(word, &token->value) ? TIDE__TOKEN_LITERAL : TIDE__TOKEN_WORD;
    return end;
}

static size_t lex_symbol(const struct tide__parser *p, struct tide__token *token)
{
    /* Longer symbols come before those that they begin with. */
    static const char *const symbols[] = {"!>>", "!<<", "&>>", "&<<", "!>", "!<", "!~",
                                          "!=",  "&>",  "&<",  "&~",  "&&", "||", ">>",
                                          "<<",  ">=",  "<=",  "=~",  "=="};
    size_t end = token->start;

    token->kind = TIDE__TOKEN_WORD;
    for (size_t i = 0; i < sizeof(symbols) / sizeof(symbols[0]); i++)
        if (tide_slice_starts(between(p, end, p->text.len), tide_slice_str(symbols[i])))
            return end + strlen(symbols[i]);
    (void)tide_utf8_decode(p->text, &end);
    return end;
}

void tide__traceql_next(struct tide__parser *p)
{
    struct tide__token token = {0};
    size_t end;

    p->previous_end = p->token.start + p->token.text.len;
    end = token.start = skip_space(p, p->previous_end);
    if (is_at(p, end, "\"`"))
        end = lex_string(p, &token);
    else if (is_at(p, end + is_at(p, end, "."), DIGITS))
        end = lex_number(p, &token);
    else if (is_at(p, end, LETTERS "."))
        end = lex_word(p, &token);
    else if (end < p->text.len)
        end = lex_symbol(p, &token);
    token.text = between(p, token.start, end);
    if (p->err == TIDE_OK)
        p->token = token;
}

bool tide__traceql_is(const struct tide__parser *p, const char *word)
{
    return p->token.kind == TIDE__TOKEN_WORD && tide_slice_eq(p->token.text, tide_slice_str(word));
}

bool tide__traceql_take(struct tide__parser *p, const char *word)
{
    const bool is_next = tide__traceql_is(p, word);

    if (is_next)
        tide__traceql_next(p);
    return is_next;
}

void tide__traceql_expect(struct tide__parser *p, const char *word)
{
    if (!tide__traceql_take(p, word))
        tide__traceql_unexpected(p, word);
}
