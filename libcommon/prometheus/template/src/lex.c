#include "lex_private.h"

#include "tide/base/ascii.h"
#include "tide/base/hex.h"
#include "tide/base/number.h"
#include "tide/base/utf8.h"

#include <ctype.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

enum tide_err tide__template_fail(struct tide__scan *lexer, const char *format, ...)
{
    char text[256];
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    return tide_diag_err(lexer->diag, TIDE_ERR_INVALID, "template: line %u: %s", lexer->line, text);
}

static struct tide_slice rest_of(const struct tide__scan *lexer)
{
    return (struct tide_slice){lexer->text.ptr + lexer->at, lexer->text.len - lexer->at};
}

static bool looking_at(const struct tide__scan *lexer, struct tide_slice text)
{
    return tide_slice_starts(rest_of(lexer), text);
}

static void advance(struct tide__scan *lexer, size_t bytes)
{
    for (size_t i = 0; i < bytes; i++)
        lexer->line += lexer->text.ptr[lexer->at + i] == '\n';
    lexer->at += bytes;
}

static bool is_word(uint8_t c)
{
    return isalnum(c) || c == '_' || c >= 0x80;
}

/* ---- Text between actions ---- */

/* Skips a comment after {{ or {{-. Returns false if there is none, or if it is not closed. */
static bool skip_comment(struct tide__scan *lexer)
{
    size_t close;

    if (!looking_at(lexer, TIDE_SLICE("/*")))
        return false;
    close = tide_slice_find(rest_of(lexer), TIDE_SLICE("*/"));
    if (close == SIZE_MAX)
        return false;
    advance(lexer, close + 2);
    lexer->trims = lexer->at < lexer->text.len && tide_is_space(lexer->text.ptr[lexer->at]);
    if (lexer->trims) {
        advance(lexer, 1);
        if (!looking_at(lexer, TIDE_SLICE("-}}")))
            return false;
        advance(lexer, 1);
    }
    if (!looking_at(lexer, TIDE_SLICE("}}")))
        return false;
    advance(lexer, 2);
    return true;
}

struct tide_slice tide__template_text(struct tide__scan *lexer, enum tide__after_text *after)
{
    struct tide_slice text;
    size_t open;

    if (lexer->trims)
        while (lexer->at < lexer->text.len && tide_is_space(lexer->text.ptr[lexer->at]))
            advance(lexer, 1);
    lexer->trims = false;
    text = rest_of(lexer);
    open = tide_slice_find(text, TIDE_SLICE("{{"));
    *after = open != SIZE_MAX ? TIDE__AFTER_ACTION : TIDE__AFTER_END;
    if (open != SIZE_MAX)
        text.len = open;
    advance(lexer, text.len);
    if (open == SIZE_MAX)
        return text;
    advance(lexer, 2);
    if (lexer->at + 1 < lexer->text.len && lexer->text.ptr[lexer->at] == '-' &&
        tide_is_space(lexer->text.ptr[lexer->at + 1])) {
        advance(lexer, 2);
        while (text.len > 0 && tide_is_space(text.ptr[text.len - 1]))
            text.len--;
    }
    if (skip_comment(lexer))
        *after = TIDE__AFTER_COMMENT;
    return text;
}

/* ---- Strings and numbers ---- */

static struct tide__token error_token(struct tide__scan *lexer, const char *reason)
{
    (void)tide__template_fail(lexer, "%s", reason);
    return (struct tide__token){.kind = TIDE__TOKEN_ERROR};
}

/* Reads `digits` digits of the base. Returns false if there are fewer. */
static bool digits_of(struct tide_slice *from, size_t digits, unsigned base, uint32_t *out)
{
    uint32_t value = 0;

    if (from->len < digits)
        return false;
    for (size_t i = 0; i < digits; i++) {
        const unsigned digit = (unsigned)tide_hex_digit(from->ptr[i]);

        if (digit >= base)
            return false;
        value = value * base + digit;
    }
    *from = (struct tide_slice){from->ptr + digits, from->len - digits};
    *out = value;
    return true;
}

/* Reads one escape of Go's string literals, which stands behind its backslash. Returns the number
 * of bytes written, or 0 if it is invalid. */
static size_t unescape(struct tide_slice *from, uint8_t quote, uint8_t *to)
{
    static const char plain[][2] = {{'a', '\a'}, {'b', '\b'}, {'f', '\f'}, {'n', '\n'},
                                    {'r', '\r'}, {'t', '\t'}, {'v', '\v'}, {'\\', '\\'}};
    uint8_t c = from->len > 0 ? from->ptr[0] : 0;
    size_t digits = c == 'x' ? 2 : c == 'u' ? 4 : c == 'U' ? 8 : 0;
    uint32_t value;

    for (size_t i = 0; i < sizeof(plain) / sizeof(plain[0]); i++) {
        if (c == (uint8_t)plain[i][0] || (c == quote && c != 0)) {
            to[0] = c == quote ? quote : (uint8_t)plain[i][1];
            *from = (struct tide_slice){from->ptr + 1, from->len - 1};
            return 1;
        }
    }
    if (c >= '0' && c <= '7') {
        if (!digits_of(from, 3, 8, &value) || value > 0xff)
            return 0;
        to[0] = (uint8_t)value;
        return 1;
    }
    if (digits == 0)
        return 0;
    *from = (struct tide_slice){from->ptr + 1, from->len - 1};
    if (!digits_of(from, digits, 16, &value))
        return 0;
    if (digits == 2) {
        to[0] = (uint8_t)value;
        return 1;
    }
    if (!tide_rune_is_valid(value))
        return 0;
    return tide_utf8_encode(value, to);
}

static struct tide__token raw_string(struct tide__scan *lexer)
{
    struct tide_slice rest = rest_of(lexer);
    const uint8_t *close = memchr(rest.ptr + 1, '`', rest.len - 1);
    struct tide__token token = {.kind = TIDE__TOKEN_STRING};

    if (close == NULL)
        return error_token(lexer, "unterminated raw quoted string");
    token.text = (struct tide_slice){rest.ptr + 1, (size_t)(close - rest.ptr) - 1};
    advance(lexer, token.text.len + 2);
    return token;
}

/* Returns the length of a text up to its closing quote. No escape is shorter than its bytes. */
static size_t quoted_length(struct tide_slice text)
{
    size_t len = 1;

    while (len < text.len && text.ptr[len] != text.ptr[0])
        len += text.ptr[len] == '\\' ? 2 : 1;
    return len;
}

/* Reads a string in double quotes, or a character in single ones, whose value is an integer. */
static struct tide__token quoted(struct tide__scan *lexer, uint8_t quote)
{
    struct tide_slice rest = rest_of(lexer);
    uint8_t *text = tide_arena_alloc(lexer->arena, quoted_length(rest));
    struct tide__token token = {.kind = TIDE__TOKEN_STRING};
    size_t len = 0;

    lexer->no_memory = text == NULL;
    if (text == NULL)
        return error_token(lexer, "out of memory");
    rest = (struct tide_slice){rest.ptr + 1, rest.len - 1};
    while (rest.len > 0 && rest.ptr[0] != quote && rest.ptr[0] != '\n') {
        uint8_t c = rest.ptr[0];

        rest = (struct tide_slice){rest.ptr + 1, rest.len - 1};
        if (c != '\\') {
            text[len++] = c;
            continue;
        }
        c = (uint8_t)unescape(&rest, quote, text + len);
        if (c == 0)
            return error_token(lexer, "invalid syntax in a quoted string");
        len += c;
    }
    if (rest.len == 0 || rest.ptr[0] != quote)
        return error_token(lexer, "unterminated quoted string");
    advance(lexer, (size_t)(rest.ptr - lexer->text.ptr) + 1 - lexer->at);
    token.text = (struct tide_slice){text, len};
    if (quote == '\'') {
        size_t at = 0;

        if (len == 0)
            return error_token(lexer, "malformed character constant");
        token.kind = TIDE__TOKEN_INT;
        token.integer = tide_utf8_decode(token.text, &at);
        if (len == 1) /* An escape may be any byte. */
            token.integer = text[0];
        if (at != len)
            return error_token(lexer, "malformed character constant");
    }
    return token;
}

/* Reads an integer as Go writes it: with the prefix 0x, 0o, 0 or 0b, or without. */
static bool parse_integer(const char *text, int64_t *out)
{
    const char *digits = text + (text[0] == '+' || text[0] == '-');
    const int letter = digits[0] == '0' ? tolower((uint8_t)digits[1]) : 0;
    const int base = letter == 'b' ? 2 : letter == 'o' ? 8 : 0;
    unsigned long long size;
    char *end;

    digits += base != 0 ? 2 : 0;
    if (!isdigit((uint8_t)digits[0]))
        return false;
    size = strtoull(digits, &end, base);
    *out = (int64_t)(text[0] == '-' ? 0 - size : size);
    return *end == '\0' && size <= (unsigned long long)INT64_MAX + (text[0] == '-');
}

/* Reads an integer or a float into a token. */
static bool parse_number(struct tide_slice from, struct tide__token *out)
{
    char text[TIDE_NUMBER_TEXT_MAX] = "";
    size_t len = 0;
    char *end;

    if (from.len >= sizeof(text))
        return false;
    /* Underscores may separate digits. */
    for (size_t i = 0; i < from.len; i++)
        if (from.ptr[i] != '_' || i == 0 || i + 1 == from.len || !isalnum(from.ptr[i - 1]) ||
            !isxdigit(from.ptr[i + 1]))
            text[len++] = (char)from.ptr[i];
    text[len] = '\0';
    out->kind = TIDE__TOKEN_INT;
    if (parse_integer(text, &out->integer))
        return true;
    out->kind = TIDE__TOKEN_FLOAT;
    if (strpbrk(text, "xX") == NULL)
        return strpbrk(text, ".eE") != NULL &&
               tide_number_parse(tide_slice_str(text), &out->number) && isfinite(out->number);
    out->number = strtod(text, &end);
    return strpbrk(text, "pP") != NULL && *end == '\0' && isfinite(out->number);
}

static struct tide__token number(struct tide__scan *lexer)
{
    struct tide_slice text = rest_of(lexer);
    struct tide__token token = {.kind = TIDE__TOKEN_INT};
    size_t len = 1;

    for (; len < text.len; len++) {
        const uint8_t c = text.ptr[len];
        const int before = tolower(text.ptr[len - 1]);

        if (!isalnum(c) && c != '.' && c != '_' &&
            ((c != '+' && c != '-') || (before != 'e' && before != 'p')))
            break;
    }
    text.len = len;
    advance(lexer, len);
    if (parse_number(text, &token))
        return token;
    (void)tide__template_fail(lexer, "bad number syntax: \"%.*s\"", TIDE_SLICE_ARGS(text));
    return (struct tide__token){.kind = TIDE__TOKEN_ERROR};
}

/* ---- Tokens ---- */

static struct tide__token word(struct tide__scan *lexer, enum tide__token_kind kind, size_t skip)
{
    struct tide_slice rest = rest_of(lexer);
    struct tide__token token = {.kind = kind};
    size_t len = skip;

    while (len < rest.len && is_word(rest.ptr[len]))
        len++;
    advance(lexer, len);
    token.text = (struct tide_slice){rest.ptr, len};
    if (kind == TIDE__TOKEN_FIELD)
        token.text = (struct tide_slice){rest.ptr + 1, len - 1};
    return token;
}

/* Returns whether the action ends here, and skips its end. */
static bool action_ends(struct tide__scan *lexer, bool spaced)
{
    if (spaced && looking_at(lexer, TIDE_SLICE("-}}"))) {
        advance(lexer, 3);
        lexer->trims = true;
        return true;
    }
    if (!looking_at(lexer, TIDE_SLICE("}}")))
        return false;
    advance(lexer, 2);
    return true;
}

static struct tide__token plain_token(struct tide__scan *lexer)
{
    struct tide_slice rest = rest_of(lexer);
    uint8_t c = rest.ptr[0];
    uint8_t next = rest.len > 1 ? rest.ptr[1] : 0;

    if (c == '`')
        return raw_string(lexer);
    if (c == '"' || c == '\'')
        return quoted(lexer, c);
    if (c == '$')
        return word(lexer, TIDE__TOKEN_VARIABLE, 1);
    if (isdigit(c) || ((c == '+' || c == '-' || c == '.') && isdigit(next)) ||
        ((c == '+' || c == '-') && next == '.'))
        return number(lexer);
    if (c == '.') {
        if (is_word(next))
            return word(lexer, TIDE__TOKEN_FIELD, 1);
        advance(lexer, 1);
        return (struct tide__token){.kind = TIDE__TOKEN_DOT};
    }
    if (is_word(c))
        return word(lexer, TIDE__TOKEN_WORD, 0);
    if (c == ':' && next == '=') {
        advance(lexer, 2);
        return (struct tide__token){.kind = TIDE__TOKEN_SIGN, .sign = ':'};
    }
    if (c != 0 && strchr("()|,=", c) != NULL) {
        advance(lexer, 1);
        return (struct tide__token){.kind = TIDE__TOKEN_SIGN, .sign = (char)c};
    }
    (void)tide__template_fail(lexer, "unexpected character 0x%02x in action", c);
    return (struct tide__token){.kind = TIDE__TOKEN_ERROR};
}

struct tide__token tide__template_token(struct tide__scan *lexer)
{
    struct tide__token token;
    bool spaced = false;

    while (lexer->at < lexer->text.len && tide_is_space(lexer->text.ptr[lexer->at])) {
        advance(lexer, 1);
        spaced = true;
    }
    if (lexer->at == lexer->text.len)
        return error_token(lexer, "unclosed action");
    if (action_ends(lexer, spaced))
        return (struct tide__token){.kind = TIDE__TOKEN_END, .spaced = spaced};
    token = plain_token(lexer);
    token.spaced = spaced;
    return token;
}
