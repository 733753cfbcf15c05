/* The lenient JSON parser: recursive descent, for the texts that simdjson does not take. It also
 * says where a text is invalid. */
#include "json_reader_private.h"

#include "tide/base/hex.h"
#include "tide/base/number.h"
#include "tide/base/utf8.h"

#define ESCAPE_BYTES 6u /* \uXXXX */

struct parser {
    struct tide_json_reader *reader;
    struct tide_slice text;
    size_t at;
    struct tide_diag *diag;
};

static enum tide_err fail(const struct parser *p, const char *why)
{
    return tide_diag_err(p->diag, TIDE_ERR_INVALID, "invalid JSON at byte %zu: %s", p->at, why);
}

/* Skips white space, and returns the next byte, or -1 at the end. */
static int peek(struct parser *p)
{
    for (; p->at < p->text.len; p->at++) {
        const uint8_t c = p->text.ptr[p->at];

        if (c != ' ' && c != '\n' && c != '\r' && c != '\t')
            return c;
    }
    return -1;
}

static bool accept(struct parser *p, int c)
{
    if (peek(p) != c)
        return false;
    p->at++;
    return true;
}

/* ---- Strings ---- */

/* Reads \uXXXX, if it is next and from first to last. */
static bool accept_code_unit(struct parser *p, uint32_t first, uint32_t last, uint32_t *out)
{
    const uint8_t *at = p->text.ptr + p->at;
    uint64_t unit;

    if (p->text.len - p->at < ESCAPE_BYTES || at[0] != '\\' || at[1] != 'u' ||
        !tide_hex_parse_u64((struct tide_slice){at + 2, 4}, &unit) || unit < first || unit > last)
        return false;
    p->at += ESCAPE_BYTES;
    *out = (uint32_t)unit;
    return true;
}

/* Reads an escape, and returns how many bytes it has written: no more than it has read. */
static size_t unescape(struct parser *p, uint8_t *to)
{
    static const uint8_t meanings[256] = {['"'] = '"',  ['\\'] = '\\', ['/'] = '/',  ['b'] = '\b',
                                          ['f'] = '\f', ['n'] = '\n',  ['r'] = '\r', ['t'] = '\t'};
    const uint8_t meaning = p->at + 1 < p->text.len ? meanings[p->text.ptr[p->at + 1]] : 0;
    uint32_t rune, low;

    if (meaning == 0 && accept_code_unit(p, 0, 0xffff, &rune)) {
        if (rune >= 0xd800 && rune <= 0xdbff && accept_code_unit(p, 0xdc00, 0xdfff, &low))
            rune = 0x10000 + ((rune - 0xd800) << 10) + (low - 0xdc00);
        return tide_utf8_encode(rune, to);
    }
    *to = meaning != 0 ? meaning : '\\';
    p->at += meaning != 0 ? 2 : 1;
    return 1;
}

/* Reads a string after its first quotation mark. `strings` has room for the whole text. */
static enum tide_err read_string(struct parser *p)
{
    struct tide_json_reader *reader = p->reader;
    uint8_t *const start = reader->strings.ptr + reader->strings.len;
    uint8_t *to = start;
    const uint8_t *const end = p->text.ptr + p->text.len;
    enum tide_err err;

    for (;;) {
        const uint8_t *from = p->text.ptr + p->at;

        while (from < end && *from != '"' && *from != '\\')
            *to++ = *from++;
        p->at = (size_t)(from - p->text.ptr);
        if (from == end)
            return fail(p, "a string has no end");
        if (*from == '"')
            break;
        to += unescape(p, to);
    }
    p->at++;
    reader->strings.len += (size_t)(to - start);
    err = tide__json_value_add(reader, TIDE_JSON_STRING);
    if (err == TIDE_OK)
        reader->values[reader->count - 1].as.text =
            (struct tide_slice){start, (size_t)(to - start)};
    return err;
}

/* ---- Values ---- */

static bool is_in_word(uint8_t c)
{
    return ((c | 0x20) >= 'a' && (c | 0x20) <= 'z') || (c >= '0' && c <= '9') || c == '+' ||
           c == '-' || c == '.';
}

/* Reads a number, `true`, `false` or `null`. */
static enum tide_err read_word(struct parser *p)
{
    struct tide_slice word = {p->text.ptr + p->at, 0};
    struct tide_json_value value = {.span = 1};
    enum tide_err err;

    while (p->at + word.len < p->text.len && is_in_word(word.ptr[word.len]))
        word.len++;
    if (tide_number_parse_i64(word, &value.as.integer)) {
        value.type = TIDE_JSON_INTEGER;
    } else if (tide_number_parse(word, &value.as.real)) {
        value.type = TIDE_JSON_REAL;
    } else if (tide_slice_eq(word, TIDE_SLICE("true")) ||
               tide_slice_eq(word, TIDE_SLICE("false"))) {
        value.type = TIDE_JSON_BOOL;
        value.as.boolean = word.ptr[0] == 't';
    } else if (!tide_slice_eq(word, TIDE_SLICE("null"))) {
        return fail(p, "expected a value");
    }
    p->at += word.len;
    err = tide__json_value_add(p->reader, value.type);
    if (err == TIDE_OK)
        p->reader->values[p->reader->count - 1] = value;
    return err;
}

static enum tide_err read_value(struct parser *p, unsigned depth);

static enum tide_err read_key(struct parser *p)
{
    const enum tide_err err = accept(p, '"') ? read_string(p) : fail(p, "expected a key");

    return err != TIDE_OK || accept(p, ':') ? err : fail(p, "expected a colon");
}

/* Reads an array or an object after its opening bracket. */
static enum tide_err read_container(struct parser *p, enum tide_json_type type, unsigned depth)
{
    const size_t index = p->reader->count;
    const int closing = type == TIDE_JSON_OBJECT ? '}' : ']';
    enum tide_err err = depth == TIDE_JSON_READER_DEPTH_MAX
                            ? fail(p, "values are nested too deeply")
                            : tide__json_value_add(p->reader, type);

    if (err != TIDE_OK || accept(p, closing))
        return err;
    do {
        if (type == TIDE_JSON_OBJECT)
            err = read_key(p);
        if (err == TIDE_OK)
            err = read_value(p, depth + 1);
    } while (err == TIDE_OK && accept(p, ','));
    if (err == TIDE_OK && !accept(p, closing))
        err = fail(p, "expected a comma or a closing bracket");
    p->reader->values[index].span = (uint32_t)(p->reader->count - index);
    return err;
}

static enum tide_err read_value(struct parser *p, unsigned depth)
{
    if (peek(p) < 0)
        return fail(p, "expected a value");
    if (accept(p, '"'))
        return read_string(p);
    if (accept(p, '['))
        return read_container(p, TIDE_JSON_ARRAY, depth);
    return accept(p, '{') ? read_container(p, TIDE_JSON_OBJECT, depth) : read_word(p);
}

enum tide_err tide__json_read_lenient(struct tide_json_reader *reader, struct tide_slice text,
                                      struct tide_diag *diag)
{
    struct parser p = {.reader = reader, .text = text, .diag = diag};
    enum tide_err err;

    tide_buf_reset(&reader->strings);
    if (tide_buf_reserve(&reader->strings, text.len + 1) == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = read_value(&p, 0);
    return err != TIDE_OK || peek(&p) < 0 ? err : fail(&p, "there is more after the value");
}
