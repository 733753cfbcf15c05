/* Rewrites the values that SDKs send and jansson rejects, so that they do not cost their whole
 * request. Source: RFC 8259, sections 6 and 8.2, which allow such numbers and escapes. */
#include "json_private.h"

#include "tide/base/hex.h"
#include "tide/base/number.h"

#define REPLACEMENT "\xef\xbf\xbd" /* U+FFFD */
/* An integer with this many characters always fits 64 bits. */
#define SAFE_DIGITS_MAX 18u
#define ESCAPE_BYTES 6u /* \uXXXX */

static struct tide_slice after(struct tide_slice text, size_t len)
{
    return (struct tide_slice){text.ptr + len, text.len - len};
}

enum surrogate { NO_SURROGATE, HIGH, LOW };

/* Returns which half of a UTF-16 surrogate pair is escaped at the start of a text. */
static enum surrogate surrogate_at(struct tide_slice text)
{
    int digit;

    if (text.len < ESCAPE_BYTES || !tide_slice_starts(text, TIDE_SLICE("\\u")) ||
        tide_hex_digit(text.ptr[2]) != 0xd || tide_hex_digit(text.ptr[4]) < 0 ||
        tide_hex_digit(text.ptr[5]) < 0)
        return NO_SURROGATE;
    digit = tide_hex_digit(text.ptr[3]);
    return digit >= 0xc ? LOW : digit >= 8 ? HIGH : NO_SURROGATE;
}

/* Returns the length of the character at the start of a text, or 0 if it is not valid UTF-8. */
static size_t character_len(struct tide_slice text)
{
    for (size_t len = 1; len <= 4 && len <= text.len; len++)
        if (tide_slice_is_utf8((struct tide_slice){text.ptr, len}))
            return len;
    return 0;
}

/* Copies a string, from after its first quotation mark on. Returns the text after it. */
static struct tide_slice copy_string(struct tide_slice text, struct tide_buf *out)
{
    bool was_invalid = false;

    while (text.len > 0 && text.ptr[0] != '"') {
        const enum surrogate half = surrogate_at(text);
        size_t len = text.ptr[0] == '\\' && text.len > 1 ? 2 : character_len(text);

        if (half == HIGH && surrogate_at(after(text, ESCAPE_BYTES)) == LOW) {
            len = (size_t)2 * ESCAPE_BYTES;
            tide_buf_add(out, text.ptr, len);
        } else if (half != NO_SURROGATE) {
            len = ESCAPE_BYTES;
            tide_buf_str(out, "\\ufffd");
        } else if (len > 0) {
            tide_buf_add(out, text.ptr, len);
        } else if (!was_invalid) { /* One for all such bytes in a row, so the text grows little. */
            tide_buf_str(out, REPLACEMENT);
        }
        was_invalid = len == 0;
        text = after(text, len > 0 ? len : 1);
    }
    if (text.len == 0)
        return text;
    tide_buf_byte(out, '"');
    return after(text, 1);
}

static bool is_letter(uint8_t c)
{
    return (c | 0x20) >= 'a' && (c | 0x20) <= 'z';
}

static bool is_in_word(uint8_t c)
{
    return is_letter(c) || (c >= '0' && c <= '9') || c == '+' || c == '-' || c == '.';
}

/* Copies a number, or a word such as `true` or `NaN`. Returns the text after it. */
static struct tide_slice copy_word(struct tide_slice text, struct tide_buf *out)
{
    struct tide_slice word = {text.ptr, 0};
    bool has_letter = false;
    double ignored;

    while (word.len < text.len && is_in_word(text.ptr[word.len]))
        has_letter |= is_letter(text.ptr[word.len++]);
    if ((has_letter || word.len > SAFE_DIGITS_MAX) && tide_number_parse(word, &ignored)) {
        tide_buf_byte(out, '"');
        tide_buf_slice(out, word);
        tide_buf_byte(out, '"');
    } else {
        tide_buf_slice(out, word);
    }
    return after(text, word.len);
}

void tide__otlp_json_repair(struct tide_slice json, struct tide_buf *out)
{
    while (json.len > 0) {
        const uint8_t c = json.ptr[0];

        if (is_in_word(c)) {
            json = copy_word(json, out);
            continue;
        }
        tide_buf_byte(out, c);
        json = c == '"' ? copy_string(after(json, 1), out) : after(json, 1);
    }
}
