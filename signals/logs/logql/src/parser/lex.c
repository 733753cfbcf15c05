/* Splits a query into tokens, and words the parser's errors. */
#include "parser_private.h"

#include "tide/base/ascii.h"
#include "tide/base/number.h"
#include "tide/base/unicode.h"
#include "tide/base/units.h"

#include <stdarg.h>
#include <stdio.h>
#include <strings.h>

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
/* An error quotes at most this much of a token. */
#define QUOTED_BYTES_MAX 40

/* ---- Errors ---- */

static void stop(struct tide__parser *p, enum tide_err err)
{
    p->err = err;
    p->at = p->text.len;
    p->token = (struct tide__token){.start = p->at};
}

void tide__logql_fail(struct tide__parser *p, size_t start, const char *format, ...)
{
    char text[sizeof(p->diag->text)];
    size_t line = 1, column = 1;
    va_list arguments;

    if (p->err != TIDE_OK)
        return;
    for (size_t i = 0; i < start; i++) {
        line += p->text.ptr[i] == '\n';
        column = p->text.ptr[i] == '\n' ? 1 : column + !tide_utf8_is_continuation(p->text.ptr[i]);
    }
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    stop(p, tide_diag_err(p->diag, TIDE_ERR_INVALID, "parse error at line %zu, col %zu: %s", line,
                          column, text));
}

void tide__logql_check(struct tide__parser *p, enum tide_err err, size_t start, const char *context,
                       const struct tide_diag *why)
{
    if (err == TIDE_ERR_INVALID)
        tide__logql_fail(p, start, "%s%s", context, why == NULL ? "" : why->text);
    else if (err != TIDE_OK && p->err == TIDE_OK)
        stop(p, err);
}

static const char *kind_name(enum tide__token_kind kind)
{
    static const char *const names[] = {"end of the query", "IDENTIFIER", "",      "STRING",
                                        "NUMBER",           "DURATION",   "BYTES", "RANGE"};

    return names[kind];
}

void tide__logql_unexpected(struct tide__parser *p, const char *expected)
{
    const enum tide__token_kind kind = p->token.kind;
    const struct tide_slice text = tide_slice_cut_utf8(
        (struct tide_slice){p->text.ptr + p->token.start, p->at - p->token.start},
        QUOTED_BYTES_MAX);

    tide__logql_fail(p, p->token.start, "syntax error: unexpected %s%s%.*s%s%s", kind_name(kind),
                     kind == TIDE__TOKEN_END || kind == TIDE__TOKEN_WORD ? "" : " ",
                     TIDE_SLICE_ARGS(text), expected == NULL ? "" : ", expecting ",
                     expected == NULL ? "" : expected);
}

/* ---- Characters ---- */

static struct tide_slice rest_of(const struct tide__parser *p, size_t at)
{
    return (struct tide_slice){p->text.ptr + at, p->text.len - at};
}

static uint8_t byte_at(const struct tide__parser *p, size_t at)
{
    return at < p->text.len ? p->text.ptr[at] : 0;
}

/* Returns the offset of the first byte from `at` on that is not in the set. */
static size_t skip_set(const struct tide__parser *p, size_t at, const char *set)
{
    while (byte_at(p, at) != 0 && strchr(set, byte_at(p, at)) != NULL)
        at++;
    return at;
}

static bool is_among(struct tide_slice text, const char *const *words, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (words[i] != NULL && tide_equal_fold_str(text, words[i]))
            return true;
    return false;
}

/* Returns the offset behind white space and comments, which are those of the shell and of C. */
static size_t skip_space(struct tide__parser *p, size_t at)
{
    for (;;) {
        size_t end;

        at = skip_set(p, at, " \t\r\n");
        if (byte_at(p, at) == '#' || tide_slice_starts(rest_of(p, at), TIDE_SLICE("//"))) {
            end = tide_slice_find(rest_of(p, at), TIDE_SLICE("\n"));
            at = end == SIZE_MAX ? p->text.len : at + end;
        } else if (tide_slice_starts(rest_of(p, at), TIDE_SLICE("/*"))) {
            end = tide_slice_find(rest_of(p, at + 2), TIDE_SLICE("*/"));
            if (end == SIZE_MAX)
                tide__logql_fail(p, at, "comment not terminated");
            at = end == SIZE_MAX ? p->text.len : at + end + 4;
        } else {
            return at;
        }
    }
}

/* Returns the offset behind the letters, digits and underscores at `at`. */
static size_t skip_word(const struct tide__parser *p, size_t at)
{
    for (size_t next = at; at < p->text.len; at = next) {
        const uint32_t rune = tide_utf8_decode(p->text, &next);

        if (rune != '_' && !tide_rune_is_alnum(rune))
            break;
    }
    return at;
}

/* ---- Tokens. Each function gets the token's start, and returns its end. ---- */

/* Returns whether parentheses or a grouping follow. Only then is a function's name reserved. */
static bool is_call(struct tide__parser *p, size_t end)
{
    const size_t at = skip_space(p, end), behind = skip_word(p, at);
    const struct tide_slice word = {p->text.ptr + at, behind - at};

    return byte_at(p, tide_equal_fold_str(word, "by") || tide_equal_fold_str(word, "without")
                          ? skip_space(p, behind)
                          : at) == '(';
}

static size_t lex_word(struct tide__parser *p, size_t start, struct tide__token *out)
{
    static const char *const keywords[] = {"and",         "bool",     "by",     "group_left",
                                           "group_right", "ignoring", "offset", "on",
                                           "or",          "unless",   "without"};
    static const char *const functions[] = {"ip", "label_replace", "vector"};
    const size_t end = skip_word(p, start);
    const struct tide_slice word = {p->text.ptr + start, end - start};
    bool is_function = is_among(word, functions, COUNT(functions)) ||
                       is_among(word, tide__logql_conversions, COUNT(tide__logql_conversions));

    for (int op = 0; op < TIDE_LOGQL_RANGE_OPS; op++)
        is_function =
            is_function ||
            tide_equal_fold_str(word, tide_logql_range_op_text((enum tide_logql_range_op)op));
    for (int op = 0; op < TIDE_LOGQL_VECTOR_OPS; op++)
        is_function =
            is_function ||
            tide_equal_fold_str(word, tide_logql_vector_op_text((enum tide_logql_vector_op)op));
    out->kind = is_among(word, keywords, COUNT(keywords)) ||
                        is_among(word, tide__logql_stage_names, COUNT(tide__logql_stage_names)) ||
                        (is_function && is_call(p, end))
                    ? TIDE__TOKEN_WORD
                    : TIDE__TOKEN_IDENTIFIER;
    return end;
}

static size_t lex_string(struct tide__parser *p, size_t start, struct tide__token *out)
{
    const uint8_t quote = p->text.ptr[start];
    size_t at = start + 1;
    struct tide_slice quoted;

    while (at < p->text.len && p->text.ptr[at] != quote &&
           (quote == '`' || p->text.ptr[at] != '\n'))
        at += quote == '"' && p->text.ptr[at] == '\\' ? 2 : 1;
    if (byte_at(p, at) != quote) {
        tide__logql_fail(p, start, "literal not terminated");
        return start;
    }
    quoted = (struct tide_slice){p->text.ptr + start, at + 1 - start};
    if (!tide_slice_is_utf8(quoted))
        tide__logql_fail(p, start, "invalid UTF-8 in a string");
    tide__logql_check(p, tide_unicode_unquote(quoted, p->arena, &out->text), start,
                      "invalid escape in a string; text in backticks has no escapes", NULL);
    out->kind = TIDE__TOKEN_STRING;
    return at + 1;
}

/* Reads a duration with the units of Prometheus or with those of Go, if one begins at `start` and
 * has a unit from `at` on. Returns its end, or 0. */
static size_t lex_duration(const struct tide__parser *p, size_t start, size_t at,
                           struct tide__token *out)
{
    const size_t end = skip_set(p, at, "0123456789.numshdwy\xc2\xb5");
    const struct tide_slice text = {p->text.ptr + start, end - start};
    int64_t ms;

    if (end == at)
        return 0;
    if (tide_duration_parse(text, &ms))
        out->ns = ms * 1000000;
    else if (!tide_units_parse_duration(text, &out->ns))
        return 0;
    out->kind = TIDE__TOKEN_DURATION;
    return end;
}

/* Returns the end of a number in Go's syntax. Whether LogQL accepts it is decided later. */
static size_t skip_number(const struct tide__parser *p, size_t at)
{
    const uint8_t base = byte_at(p, at) == '0' ? byte_at(p, at + 1) | 0x20 : 0;
    const char *digits = base == 'x' ? "0123456789abcdefABCDEF_" : "0123456789_";

    /* "0B" is a size. */
    if (base == 'x' || ((base == 'o' || base == 'b') && tide_is_digit(byte_at(p, at + 2))))
        at += 2;
    at = skip_set(p, at, digits);
    if (byte_at(p, at) == '.')
        at = skip_set(p, at + 1, digits);
    if ((byte_at(p, at) | 0x20) == (base == 'x' ? 'p' : 'e'))
        at = skip_set(p, at + 1 + (byte_at(p, at + 1) == '+' || byte_at(p, at + 1) == '-'),
                      "0123456789_");
    return at;
}

static size_t lex_number(const struct tide__parser *p, size_t start, struct tide__token *out)
{
    const size_t at = skip_number(p, start);
    size_t end = lex_duration(p, start, at, out);

    if (end > 0)
        return end;
    end = skip_set(p, at, "0123456789.BikKMGTP");
    out->kind = end > at && tide_units_parse_bytes(
                                (struct tide_slice){p->text.ptr + start, end - start}, &out->bytes)
                    ? TIDE__TOKEN_BYTES
                    : TIDE__TOKEN_NUMBER;
    return out->kind == TIDE__TOKEN_BYTES ? end : at;
}

static size_t lex_range(struct tide__parser *p, size_t start, struct tide__token *out)
{
    struct tide_slice text = rest_of(p, start + 1);
    int64_t ms = 0;

    text.len = tide_slice_find(text, TIDE_SLICE("]"));
    if (text.len == SIZE_MAX) {
        tide__logql_fail(p, start, "missing closing ']' in duration");
        return start;
    }
    if (!tide_duration_parse(text, &ms))
        tide__logql_fail(p, start, "not a valid duration string: \"%.*s\"",
                         TIDE_SLICE_ARGS(tide_slice_cut_utf8(text, QUOTED_BYTES_MAX)));
    else if (ms == 0)
        tide__logql_fail(p, start, "a range must be longer than 0");
    out->kind = TIDE__TOKEN_RANGE;
    out->ns = ms * 1000000;
    return start + text.len + 2;
}

static size_t lex_symbol(struct tide__parser *p, size_t start, struct tide__token *out)
{
    /* Longer symbols come before those that they begin with. */
    static const char *const symbols[] = {"--keep-empty",
                                          "--strict",
                                          "!=",
                                          "!~",
                                          "!>",
                                          "=~",
                                          "==",
                                          "|=",
                                          "|~",
                                          "|>",
                                          ">=",
                                          "<=",
                                          "=",
                                          "|",
                                          ">",
                                          "<",
                                          "{",
                                          "}",
                                          "(",
                                          ")",
                                          ",",
                                          "+",
                                          "-",
                                          "*",
                                          "/",
                                          "%",
                                          "^"};
    const struct tide_slice rest = rest_of(p, start);
    const size_t len = tide_utf8_sequence_len(rest);

    out->kind = TIDE__TOKEN_WORD;
    for (size_t i = 0; i < COUNT(symbols); i++)
        if (tide_slice_starts(rest, tide_slice_str(symbols[i])))
            return start + strlen(symbols[i]);
    if (len == 0 || rest.ptr[0] < ' ')
        tide__logql_fail(p, start, "syntax error: unexpected byte 0x%02x", rest.ptr[0]);
    else
        tide__logql_fail(p, start, "syntax error: unexpected character %.*s", (int)len,
                         (const char *)rest.ptr);
    return start;
}

static size_t lex(struct tide__parser *p, size_t start, struct tide__token *out)
{
    const uint8_t c = p->text.ptr[start];
    const size_t negative_end = c == '-' ? lex_duration(p, start, start + 1, out) : 0;

    /* "-0" is a duration for Go, but a number here. */
    if (negative_end > 0 && !tide_is_digit(p->text.ptr[negative_end - 1]))
        return negative_end;
    if (c == '"' || c == '`')
        return lex_string(p, start, out);
    if (c == '[')
        return lex_range(p, start, out);
    if (tide_is_digit(c) || (c == '.' && tide_is_digit(byte_at(p, start + 1))))
        return lex_number(p, start, out);
    return skip_word(p, start) > start ? lex_word(p, start, out) : lex_symbol(p, start, out);
}

struct tide__token tide__logql_next(struct tide__parser *p)
{
    const struct tide__token previous = p->token;
    struct tide__token token = {.start = skip_space(p, p->at)};
    const size_t end = token.start < p->text.len ? lex(p, token.start, &token) : token.start;

    if (token.kind != TIDE__TOKEN_STRING)
        token.text = (struct tide_slice){p->text.ptr + token.start, end - token.start};
    if (p->err == TIDE_OK) {
        p->token = token;
        p->at = end;
    }
    return previous;
}

bool tide__logql_is(const struct tide__parser *p, const char *word)
{
    return p->token.kind == TIDE__TOKEN_WORD && tide_equal_fold_str(p->token.text, word);
}

bool tide__logql_take(struct tide__parser *p, const char *word)
{
    if (!tide__logql_is(p, word))
        return false;
    (void)tide__logql_next(p);
    return true;
}

void tide__logql_expect(struct tide__parser *p, const char *word)
{
    if (!tide__logql_take(p, word))
        tide__logql_unexpected(p, word);
}

struct tide__token tide__logql_expect_kind(struct tide__parser *p, enum tide__token_kind kind)
{
    if (p->token.kind != kind)
        tide__logql_unexpected(p, kind_name(kind));
    return tide__logql_next(p);
}
